/* The limits of a mount's own transactions (kv_txn.large). */
#ifndef STORE_MOUNT_LIMITS_H
#define STORE_MOUNT_LIMITS_H

#include "store/store.h"

/* Nested transactions can have 4,096 operations anyway. */
static inline uint32_t store_mount_ops_max(uint32_t txn_ops_max)
{
    return txn_ops_max > 4096 ? txn_ops_max : 4096;
}

/* Like store_check_txn(), with that limit in place of --max-txn-ops. */
enum status store_check_mount_txn(const struct store *s,
                                  const struct kv_txn_spec *txn,
                                  uint64_t bytes_max) MUST_USE;

#endif
