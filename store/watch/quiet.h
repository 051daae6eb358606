/* Lets watchers that catch up share their pass over the history.
 *
 * A window has the keys that changed in a run of revisions, sorted. With it, a
 * watcher skips to its first change there, and then reads its events as usual.
 * Windows are kept for a while, because clients resume their watches one by
 * one. A window is built only once slices without events have cost as much as
 * it does, so windows that nobody uses at most double the work. */
#ifndef STORE_WATCH_QUIET_H
#define STORE_WATCH_QUIET_H

#include "lib/kv/kv.h"

#define QUIET_WINDOWS_MAX 64u

struct quiet {
    struct quiet_window *windows[QUIET_WINDOWS_MAX]; /* a ring */
    size_t built;          /* windows, including those that were replaced */
    uint32_t empty_slices; /* since the last window was built */
    uint32_t idle_deliveries;
};

/* Returns `from`, or a later revision up to `last` if none of the keys changed
 * in between. */
int64_t quiet_skip(struct quiet *q, const struct kv_keys *keys, int64_t from,
                   int64_t last);
/* Notes that the slice from this revision on had nothing for its watcher. */
struct store;
void quiet_note_empty_slice(struct store *s, int64_t from);
/* Call this once per delivery. It frees windows that are no longer used. */
void quiet_age(struct quiet *q);
void quiet_clear(struct quiet *q);

#endif
