/* Changes that need a directory to be there still.
 *
 * A name made in a directory that was removed or renamed meanwhile would bring
 * the old one back.  So the change is made inside a transaction that first asks
 * for the directory; asking whether there is nothing ends at the first key, so
 * nothing is the outer transaction's success, and the change its failure. */
#ifndef FS_CORE_GUARD_H
#define FS_CORE_GUARD_H

#include "fs/core/internal.h"

struct fs_call;

struct fs_guard {
    struct buf below, end; /* of the directory */
    struct kv_txn_spec inner;
    struct kv_op change;
    struct kv_compare nothing;
    void (*next)(struct fs_call *c); /* fs_call_ask_within() */
};

/* Puts the guard around the change; `below` is the directory's beginning.
 * False: it cannot go, or needs no key to be there. */
bool fs_guard_put(struct fs *fs, struct fs_guard *g, struct bytes below,
                  struct kv_txn_spec *change);
/* Takes it off the answer.  False: the directory was not there, and nothing was
 * done. */
bool fs_guard_take(struct kv_txn_result *answer) MUST_USE;
void fs_guard_fini(struct fs_guard *g);

#endif
