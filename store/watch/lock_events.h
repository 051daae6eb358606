/* The lock events of a watcher that has kv_watch.with_locks. */
#ifndef STORE_WATCH_LOCK_EVENTS_H
#define STORE_WATCH_LOCK_EVENTS_H

#include "store/internal.h"

/* The lock records of one file before and after a revision. Zero-initialize
 * it. */
struct lock_change {
    bool is_read;
    struct kv_range_result before, after;
};

/* Reads the change. `key` is a lock record that `revision` has changed. The
 * items are allocated in the arena. */
enum status lock_change_read(const struct store *s, struct arena *a,
                             struct bytes key, int64_t revision,
                             struct lock_change *ret) MUST_USE;
/* Whether one of a file's records names a key in the scope. */
bool lock_records_are_in(const struct kv_range_result *records,
                         const struct kv_keys *scope);
/* Returns the event that reveals a record to a watcher at that revision, or
 * that hides it from the watcher. */
struct kv_event lock_event_of(const struct kv_item *record, int64_t revision,
                              bool is_visible);

#endif
