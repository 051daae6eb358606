/* The number of operations in a mount's own transactions (kv_txn.large). */
#ifndef LIB_KV_MOUNT_OPS_H
#define LIB_KV_MOUNT_OPS_H

#include <stdint.h>

/* Nested transactions can have 4,096 operations anyway. */
static inline uint32_t kv_mount_ops_max(uint32_t txn_ops_max)
{
    return txn_ops_max > 4096 ? txn_ops_max : 4096;
}

#endif
