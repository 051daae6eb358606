/* What hashes.c and hash_kv.c share. */
#ifndef STORE_HASH_HASH_INTERNAL_H
#define STORE_HASH_HASH_INTERNAL_H

#include <stdatomic.h>

#include "lib/base/codec.h"
#include "store/hash/hash_compacted.h"
#include "store/hash/hashes.h"
#include "store/internal.h"
#include "store/snapshot/scan_compacted.h"
#include "store/watch/events.h"

struct store_hasher {
    enum store_hash_kind kind;
    struct store *shadow;
    int64_t revision, compact_revision;
    atomic_bool stop;
    struct compacted compacted; /* to: 0, or revision: what it took away */
    uint32_t crc;
    uint64_t size;    /* of all that it is of */
    struct buf row;   /* scratch */
    size_t older_max; /* as in struct older */
};

/* ST_CANCELED once the hash is not wanted any more. */
enum status hasher_go_on(struct store_hasher *h, struct fault *reterr) MUST_USE;
enum status hasher_kv(struct store_hasher *h, struct fault *reterr) MUST_USE;
/* Goes on with the changes from *next up to h->revision; *next is the first
 * that was left. */
enum status hasher_add_changes(struct store_hasher *h,
                               struct changes_bounds bounds, int64_t *next,
                               struct fault *reterr) MUST_USE;

#endif
