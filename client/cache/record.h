/* The encoding of a saved state (docs/internals/FORMATS.md).  Decoded fields
 * borrow from the input. */
#ifndef CLIENT_CACHE_RECORD_H
#define CLIENT_CACHE_RECORD_H

#include "lib/base/buf.h"
#include "lib/base/must.h"
#include "lib/kv/types.h"

struct cache_head {
    struct bytes owner, endpoints;
    uint64_t cluster_id;
    int64_t revision;
    bool plain;
};

void cache_write_head(struct buf *to, const struct cache_head *head);
bool cache_read_head(struct bytes from, struct cache_head *ret) MUST_USE;
void cache_write_item(struct buf *to, const struct kv_item *item);
bool cache_read_item(struct bytes from, struct kv_item *ret) MUST_USE;

#endif
