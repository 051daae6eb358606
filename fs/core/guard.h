/* Guards a change that requires its directory to still exist.
 *
 * A name created in a directory that was just removed or renamed would recreate
 * that directory, or end up in another one that now has its name. So the change
 * is nested in two transactions. One tests whether the directory was removed:
 * it has no key. The other tests whether it was replaced: all its keys were
 * created after the last revision that the mount has received. The change runs
 * only if both tests are false. They are phrased this way round for speed: the
 * store stops reading at the first key that makes a test false. */
#ifndef FS_CORE_GUARD_H
#define FS_CORE_GUARD_H

#include "fs/core/internal.h"

struct fs_guard_layer {
    struct kv_txn_spec inner;
    struct kv_op otherwise;
    struct kv_compare refuses;
};

struct fs_guard {
    struct buf below, end; /* the directory's key range */
    uint64_t directory;    /* its inode ID, or 0 to omit the second compare */
    struct fs_guard_layer layers[2]; /* the innermost first */
    /* FS_GUARD_MISSED means that the directory was gone, so the change did not
     * run. */
    enum { FS_GUARD_NONE, FS_GUARD_SET, FS_GUARD_MISSED } state;
};

/* Nests `change` in a transaction that compares the create revisions of `keys`
 * with `revision`, using the operator `result`. The change runs only if that
 * compare fails. */
void fs_guard_wrap(struct fs_guard_layer *layer, struct kv_keys keys,
                   enum kv_compare_result result, int64_t revision,
                   struct kv_txn_spec *change);
/* Replaces the response of a wrapping transaction by the response of the change
 * inside it, which must have run. */
void fs_guard_unwrap(struct kv_txn_result *response);

/* Wraps the change in the guard. `below` is the directory's key prefix. Does
 * nothing if the directory cannot be removed, or exists without any key. */
void fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change);
/* Replaces the guarded transaction's response by that of the change inside it.
 * If the directory was gone, sets g->state to FS_GUARD_MISSED instead. Returns
 * false if the guard blocked the change although the directory was neither
 * removed nor replaced; the caller must then resend the change. */
bool fs_guard_take(struct fs *fs, struct fs_guard *g, struct kv_txn *txn);
void fs_guard_fini(struct fs_guard *g);

#endif
