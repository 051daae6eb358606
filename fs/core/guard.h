/* Changes that need a directory to be there still.
 *
 * A name made in a directory that was removed or renamed meanwhile would bring
 * the old one back, or land in another that has its name by now.  So the change
 * is made inside transactions that ask two things first: whether there is no
 * key, and whether all keys are newer than what the mount has seen, as they are
 * after a move.  The change runs when both compares fail, because the store
 * can stop reading at the first key that fails one. */
#ifndef FS_CORE_GUARD_H
#define FS_CORE_GUARD_H

#include "fs/core/internal.h"

struct fs_guard_layer {
    struct kv_txn_spec inner;
    struct kv_op otherwise;
    struct kv_compare refuses;
};

struct fs_guard {
    struct buf below, end; /* of the directory */
    uint64_t directory;    /* its inode; 0: whether keys are new is not asked */
    struct fs_guard_layer layers[2]; /* the innermost first */
    /* MISSED: the directory was not there, and nothing was done. */
    enum { FS_GUARD_NONE, FS_GUARD_SET, FS_GUARD_MISSED } state;
};

/* The change is made unless the create revisions of all keys compare so. */
void fs_guard_wrap(struct fs_guard_layer *layer, struct kv_keys keys,
                   enum kv_compare_result result, int64_t revision,
                   struct kv_txn_spec *change);
/* The response of a change that its layer has let pass. */
void fs_guard_unwrap(struct kv_txn_result *answer);

/* Puts the guard around the change; `below` is the directory's beginning.
 * Does nothing if the directory cannot go, or needs no key to be there. */
void fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change);
/* Makes the response that of the change alone, or sets FS_GUARD_MISSED. False:
 * nothing was done although the directory is the same, so send it again. */
bool fs_guard_take(struct fs *fs, struct fs_guard *g, struct kv_txn *txn);
void fs_guard_fini(struct fs_guard *g);

#endif
