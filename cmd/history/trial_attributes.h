/* Recognizes the attributes of a share's trial (lib/kv/trial.h), which the
 * history ignores. */
#ifndef CMD_HISTORY_TRIAL_ATTRIBUTES_H
#define CMD_HISTORY_TRIAL_ATTRIBUTES_H

#include "cmd/ctl/past_events.h"
#include "cmd/history/changeset.h"
#include "lib/kv/attr_record.h"

bool xattrs_have_trial(struct bytes set);
bool xattrs_equal_without_trial(struct bytes a, struct bytes b);
void xattrs_without_trial(struct bytes set, struct buf *to);
/* Appends the set `old`, but with the trial attributes of `now`. The exception
 * is KV_TRIAL_EARLIER, which belongs to a file's contents and rights. */
void xattrs_keep_trial(struct bytes old, struct bytes now, struct buf *to);

/* Returns true if a directory's marker with this record stores nothing but a
 * trial, which creates the marker if there is none. */
bool record_is_only_for_trial(const struct fs_record *r);
/* Returns true if the key is a marker, and only a trial sets the two versions
 * apart. Either may be absent. */
bool versions_differ_only_in_trial(struct bytes key, struct key_version a,
                                   struct key_version b);
/* Returns true if the event changed only a trial. It may read the version that
 * the event replaced, unless it is called for a key's events in their order. */
bool change_is_trial(const struct change *c);

/* Visits each marker that had a trial in the last event of it that
 * change_is_trial() has seen. */
void trials_each_seen(void (*visit)(struct bytes key, struct bytes xattrs,
                                    void *arg),
                      void *arg);

/* Returns false if the version cannot be read. The result is never freed. */
bool key_version_read(struct bytes key, int64_t revision,
                      struct key_version *ret);

#endif
