/* A fence: the file locks under which a change is made.
 *
 * A change must not be committed once one of those locks is lost. The mount may
 * detect the loss too late, so the transaction checks that a lock record still
 * exists. One record is enough, because all lock records of a mount share one
 * lease. fs/lock/fence.c determines which process runs under which lock. */
#ifndef FS_CORE_FENCE_H
#define FS_CORE_FENCE_H

#include "fs/core/guard.h"

struct fs_request;

/* A zeroed struct is an empty fence. */
struct fs_fence {
    /* The locks under which the change is made, as recorded by
     * fs_hooks.note_locks. */
    struct buf locks;
    /* The last thread whose locks were added to `locks`. */
    uint32_t thread;
    uint32_t process;
    /* The mount's counts of granted and lost locks (struct fs_locks) when
     * `locks` was last filled in. `grants` is 0 if it was never filled in. */
    uint64_t grants;
    uint64_t losses;
    bool is_lost;

    /* The lock record that the transaction checks, chosen by
     * fs_hooks.check_locks. */
    struct buf key;
    int64_t revision;
    /* The value of `revision` when a transaction last found that the lock
     * record `key` no longer existed. */
    int64_t refused;

    /* The store user who makes the change may lack permission to read the lock
     * record. The mount then sends the change twice: first as that user, only
     * to check the user's permissions, and then with the mount's own
     * permissions, to commit it. */
    enum { FS_FENCE_AS_USER, FS_FENCE_AUTHORIZES, FS_FENCE_AS_MOUNT } step;
    struct fs_guard_layer layer;
    struct buf author;
};

/* Returns a compare that is true while the lock record exists. */
struct kv_compare fs_fence_compare(const struct fs_fence *f);
/* Wraps the request's transaction in the fence, just before it is sent. */
void fs_fence_put(struct fs_fence *f, struct fs_request *r);
/* Removes the fence from the transaction and its response. Returns false if the
 * change did not run; the caller then checks the locks and resends it. */
bool fs_fence_take(struct fs_fence *f, struct fs_request *r);
void fs_fence_fini(struct fs_fence *f);

#endif
