/* The limits of a mount's own transactions (kv_txn.large). */
#ifndef STORE_MOUNT_LIMITS_H
#define STORE_MOUNT_LIMITS_H

#include "store/store.h"

/* Like store_check_txn(), with kv_mount_ops_max() in place of --max-txn-ops. */
enum status store_check_mount_txn(const struct store *s,
                                  const struct kv_txn_spec *txn,
                                  uint64_t bytes_max) MUST_USE;

#endif
