/* The layout of bbolt's pages on little-endian machines
 * (store/snapshot/FORMAT.md, "Snapshot files"). */
#ifndef STORE_ETCD_BOLT_FORMAT_H
#define STORE_ETCD_BOLT_FORMAT_H

#include "lib/base/codec.h"

#define BOLT_MAGIC        0xED0CDAEDu
#define BOLT_VERSION      2u
#define BOLT_HEAD_SIZE    16u
#define BOLT_ELEMENT_SIZE 16u
#define BOLT_META_SIZE    64u /* the meta fields after the page header */
#define BOLT_BUCKET_SIZE  16u /* a bucket's root page and sequence number */
#define BOLT_ELEMENTS_MAX 0xfffeu
#define BOLT_NO_FREELIST  UINT64_MAX
#define BOLT_IS_BUCKET    1u

enum bolt_page_type {
    BOLT_BRANCH = 1,
    BOLT_LEAF = 2,
    BOLT_META = 4,
};

/* Returns the checksum of a meta page: 64-bit FNV-1a. */
static inline uint64_t bolt_meta_sum(const uint8_t *meta)
{
    uint64_t sum = UINT64_C(14695981039346656037);
    for (unsigned i = 0; i < BOLT_META_SIZE - 8; i++) {
        sum = (sum ^ meta[i]) * UINT64_C(1099511628211);
    }
    return sum;
}

#endif
