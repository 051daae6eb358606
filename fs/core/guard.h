/* Changes that need a directory to be there still.
 *
 * A name made in a directory that was removed or renamed meanwhile would bring
 * the old one back.  So the change is made inside a transaction that first asks
 * for the directory; asking whether there is nothing ends at the first key, so
 * nothing is the outer transaction's success, and the change its failure. */
#ifndef FS_CORE_GUARD_H
#define FS_CORE_GUARD_H

#include "fs/core/internal.h"

struct fs_guard {
    struct buf below, end; /* of the directory */
    struct kv_txn_spec inner;
    struct kv_op change;
    struct kv_compare nothing;
    /* MISSED: the directory was not there, and nothing was done. */
    enum { FS_GUARD_NONE, FS_GUARD_SET, FS_GUARD_MISSED } state;
};

/* Puts the guard around the change; `below` is the directory's beginning.
 * Does nothing if the directory cannot go, or needs no key to be there. */
void fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change);
/* Makes the response that of the change alone, or sets FS_GUARD_MISSED. */
void fs_guard_take(struct fs_guard *g, struct kv_txn_result *answer);
void fs_guard_fini(struct fs_guard *g);

#endif
