/* Tells mounts in advance whether the store would accept a write. */
#ifndef NODE_REPLICA_FORECAST_H
#define NODE_REPLICA_FORECAST_H

#include "lib/kv/kv.h"

struct replica;

/* Implements kv_ops.encode_forecast. */
void replica_encode_forecast(struct kv *kv, const struct kv_caller *caller,
                             struct buf *to);
/* Implements kv_ops.forecast. A member's own mount knows all but the standbys.
 */
struct kv_forecast replica_forecast(struct kv *kv, struct bytes key);
/* Like replica_check_room(), for kv_txn.probe_bytes. */
enum status replica_check_probe(struct replica *r, uint64_t size) MUST_USE;

#endif
