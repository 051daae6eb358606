/* Reads the changesets of a path, newest first. It reads the end of the
 * history, and more of it whenever a changeset may begin earlier. Nothing is
 * freed, so all results stay valid. */
#ifndef CMD_HISTORY_CHANGESET_READER_H
#define CMD_HISTORY_CHANGESET_READER_H

#include "cmd/ctl/past_events.h"
#include "cmd/history/changeset.h"
#include "cmd/history/selection.h"

struct changeset_reader {
    /* The readable ones of the key "a" and the prefix "a/". */
    struct selection parts[2];
    struct history histories[2];
    size_t parts_count;
    struct bytes directory; /* names are shown relative to this prefix */
    int64_t now;
    int64_t compacted; /* the oldest remaining revision, or 0 */

    /* The caller may set these five. Numbers range from `lowest` to `highest`.
     * Once the window has patience_events, a cut changeset is returned as it
     * is. */
    int64_t lowest, highest;
    size_t patience_events;
    size_t events_max; /* the search ends at this window; 0: never */
    int64_t since_ns;  /* older changesets are not needed */

    size_t window; /* the number of events that were requested */
    struct changesets all;
    struct changeset *next;
};

/* Ends the process if the user may read nothing of the selection. */
struct changeset_reader changeset_reader_of(const struct selection *s);
bool changeset_reader_covers(const struct changeset_reader *r,
                             struct bytes key);
/* Returns the next older changeset, without the files on which it had no net
 * effect. Returns NULL after the last. */
struct changeset *changeset_next(struct changeset_reader *r);
/* Reads the events around these revisions into `all`, for the widest directory
 * above r's path that the user may read. */
struct changeset_reader changeset_surroundings(const struct changeset_reader *r,
                                               int64_t first, int64_t last);

static inline struct key_version
key_version_at(const Etcdserverpb__RangeResponse *r, size_t i)
{
    return (struct key_version){r->kvs[i],
                                i < r->n_extras ? r->extras[i] : NULL};
}

/* Compares type, mode, owner and extended attributes, but not times. */
bool versions_have_same_attributes(struct key_version a, struct key_version b);

#endif
