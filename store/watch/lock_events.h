/* Produces the events about lock records for watches that set
 * kv_watch.with_locks. */
#ifndef STORE_WATCH_LOCK_EVENTS_H
#define STORE_WATCH_LOCK_EVENTS_H

#include "store/internal.h"

/* The lock records of one file before and after a revision. Zero-initialize
 * it. */
struct lock_change {
    bool is_read;
    struct kv_range_result before, after;
};

/* Reads all lock records of one file twice: as they were just before
 * `revision`, and just after it. `key` is the key of a lock record that changed
 * in `revision`, and identifies the file. The items are allocated in the
 * arena. */
enum status lock_change_read(const struct store *s, struct arena *a,
                             struct bytes key, int64_t revision,
                             struct lock_change *ret) MUST_USE;
/* Whether the file name in any of these lock records lies in `scope`, the range
 * of keys that a mount shows. */
bool lock_records_are_in(const struct kv_range_result *records,
                         const struct kv_keys *scope);
/* Returns an event for the lock record at `revision`: a put if `is_visible`,
 * meaning that the watcher now starts to receive this record, and otherwise a
 * deletion. */
struct kv_event lock_event_of(const struct kv_item *record, int64_t revision,
                              bool is_visible);

#endif
