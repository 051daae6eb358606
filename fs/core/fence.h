/* The locks under which a change is made.
 *
 * A change must not take place once one of them is lost. The mount may learn of
 * the loss too late, so the transaction compares that a lock record still
 * exists. One record is enough, because all records of a mount have one lease.
 * fs/lock/fence.c knows which process runs under which lock. */
#ifndef FS_CORE_FENCE_H
#define FS_CORE_FENCE_H

#include "fs/core/guard.h"

struct fs_request;

/* A zeroed struct is an empty fence. */
struct fs_fence {
    /* Filled in by fs_hooks.note_locks. */
    struct buf locks;
    uint32_t thread; /* the last one noted, and its process */
    uint32_t process;
    uint64_t grants; /* the mount's counters at that time; 0: never noted */
    uint64_t losses;
    bool is_lost;

    /* The record to compare, as fs_hooks.check_locks has chosen it. */
    struct buf key;
    int64_t revision;
    int64_t refused; /* the last revision that the store did not find */

    /* A user of the store may be denied the compare. The store then authorizes
     * the change without making it, and the mount makes it in its own name. */
    enum { FS_FENCE_AS_USER, FS_FENCE_AUTHORIZES, FS_FENCE_AS_MOUNT } step;
    struct fs_guard_layer layer;
    struct buf author;
};

/* Returns a compare that is true while the lock record exists. */
struct kv_compare fs_fence_compare(const struct fs_fence *f);
/* Wraps the request's transaction in the fence, just before it is sent. */
void fs_fence_put(struct fs_fence *f, struct fs_request *r);
/* Unwraps the transaction and its response. Returns false if nothing was
 * changed; the caller then checks the locks and resends it. */
bool fs_fence_take(struct fs_fence *f, struct fs_request *r);
void fs_fence_fini(struct fs_fence *f);

#endif
