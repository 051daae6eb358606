/* Random transactions with hard links, and a table of inodes that says what
 * they must lead to. The tests of the store and of the mount share it. */
#ifndef TESTS_LIB_KV_LINK_MODEL_H
#define TESTS_LIB_KV_LINK_MODEL_H

#include "lib/base/prng.h"
#include "lib/kv/types.h"

#define LINK_STEPS   1500 /* the most transactions for one table */
#define LINK_OPS_MAX 3
#define LINK_KEYS    8

extern const char *const link_keys[LINK_KEYS];
extern const uint8_t link_zeros[5000]; /* every value is a prefix of this */

struct link_model {
    size_t inode[LINK_KEYS]; /* 0: the name does not exist */
    size_t size[LINK_STEPS * LINK_OPS_MAX + 1];
    size_t inodes;
};

/* Whether the store accepts the transaction. */
typedef bool link_model_check(const void *store, const struct kv_txn_spec *txn);

/* Fills `ops` with a transaction that the store accepts, applies it to the
 * table, and returns the number of operations. */
size_t link_model_step(struct link_model *t, link_model_check *accepts,
                       const void *store, struct prng *p,
                       struct kv_op ops[LINK_OPS_MAX]);

#endif
