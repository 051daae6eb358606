/* Guards a change that requires its directory to still exist.
 *
 * A name created in a directory that was just removed or renamed would recreate
 * that directory, or end up in another one that now has its name. So the change
 * is nested in transactions with two compares: that the directory has no key,
 * and that all its keys were created after the last revision that the mount has
 * received, as they are after a move. The change runs when both compares fail,
 * because the store can stop reading at the first key that fails one. */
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
/* Unwraps the response, or sets FS_GUARD_MISSED. Returns false if the change
 * did not run although the directory is the same; the caller then resends
 * it. */
bool fs_guard_take(struct fs *fs, struct fs_guard *g, struct kv_txn *txn);
void fs_guard_fini(struct fs_guard *g);

#endif
