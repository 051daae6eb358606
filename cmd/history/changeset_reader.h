/* Reads the changesets of a path, newest first. It reads a window of the
 * history, and a wider one whenever a changeset may begin earlier. All results
 * stay valid, except in a list. */
#ifndef CMD_HISTORY_CHANGESET_READER_H
#define CMD_HISTORY_CHANGESET_READER_H

#include "cmd/ctl/prefetch.h"
#include "cmd/history/event_window.h"
#include "lib/kv/attr_record.h"

/* A search that the user did not ask for ends at a window of this size. */
#define CHANGESET_SEARCH_EVENTS 100000

struct changeset_reader {
    /* The readable ones of the key "a" and the prefix "a/". */
    struct selection parts[2];
    struct event_window windows[2];
    size_t parts_count;
    struct history history; /* the settings for reading events */
    struct bytes directory; /* names are shown relative to this prefix */
    int64_t now;
    int64_t compacted; /* the oldest remaining revision, or 0 */

    /* The caller may set these seven. Numbers range from `lowest` to `highest`.
     * Once the window has patience_events, a cut changeset is returned as it
     * is. */
    int64_t lowest, highest;
    size_t patience_events;
    size_t events_max; /* the search ends at this window; 0: never */
    int64_t since_ns;  /* older changesets are not needed */
    void (*before_reading)(struct changeset_reader *r); /* which can be slow */
    /* If set, the caller lists up to this many changesets, and needs none of
     * them after before_reading(). The window then moves instead of growing. */
    int64_t list_length;

    /* The window lies around these revisions, or at the end of the history. */
    int64_t focus_first, focus_last;
    size_t after_max;   /* events after focus_last */
    size_t window;      /* its nominal size, in events */
    int64_t start, end; /* as in struct event_window */
    bool is_lent;       /* results point into the windows */
    /* Those who wrote shortly before revision writers_start. */
    struct omap writers;
    int64_t writers_start;
    struct changesets all;
    struct changeset *next;
    struct arena *versions; /* the older ones that were read for `all` */
    /* A list reads those ahead, for the changesets down to this number. */
    struct prefetch prefetch;
    int64_t prefetched_number;
};

/* Ends the process if the user may read nothing of the selection. */
struct changeset_reader changeset_reader_of(const struct selection *s);
bool changeset_reader_covers(const struct changeset_reader *r,
                             struct bytes key);
/* Sets `lowest` and `highest`, and spares a new reader the later history. */
void changeset_reader_focus(struct changeset_reader *r, int64_t lowest,
                            int64_t highest);
/* Returns the next older changeset, without the files on which it had no net
 * effect. Returns NULL after the last. */
struct changeset *changeset_next(struct changeset_reader *r);
/* Returns the changeset that has this revision, or NULL. The reader must be
 * new. */
const struct changeset *changeset_around(struct changeset_reader *r,
                                         int64_t revision);

/* These skip the parts without a net effect. The first returns the number of
 * the part that `set` may continue, or 0. The second moves the reader to that
 * part. */
int64_t changeset_earlier_number(const struct changeset_reader *r,
                                 const struct changeset *set);
const struct changeset *
changeset_read_earlier_part(struct changeset_reader *r,
                            const struct changeset *set);
const struct changeset *changeset_later_part(const struct changeset_reader *r,
                                             const struct changeset *set);
/* Does not examine the parts in between, each of which can cost a request. */
const struct changeset *changeset_last_part(const struct changeset_reader *r,
                                            const struct changeset *set);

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

struct fs_record key_version_record(struct key_version v);
/* Compares type, mode, owner and extended attributes, but not times or a
 * share's trial. */
bool versions_have_same_attributes(struct key_version a, struct key_version b);

#endif
