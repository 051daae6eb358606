/* Names and keys in etcd's buckets, and in the bucket "keelfs"
 * (store/snapshot/FORMAT.md, "Snapshot files"). */
#ifndef STORE_ETCD_NAMES_H
#define STORE_ETCD_NAMES_H

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"

/* --- rows of "key": revisions --- */

#define ETCD_REVISION_SIZE     17u
#define ETCD_REVISION_SIZE_MAX 18u

struct etcd_revision {
    int64_t main;
    uint64_t sub;
    bool tombstone;
};

/* Returns the number of bytes written. */
static inline size_t etcd_revision_write(uint8_t *to,
                                         const struct etcd_revision *r)
{
    put_u64_be(to, (uint64_t)r->main);
    to[8] = '_';
    put_u64_be(to + 9, r->sub);
    to[17] = 't';
    return r->tombstone ? ETCD_REVISION_SIZE_MAX : ETCD_REVISION_SIZE;
}

static inline bool etcd_revision_read(struct bytes from,
                                      struct etcd_revision *ret)
{
    const bool is_one =
        (from.size == ETCD_REVISION_SIZE ||
         (from.size == ETCD_REVISION_SIZE_MAX && from.data[17] == 't')) &&
        from.data[8] == '_';
    if (is_one) {
        *ret = (struct etcd_revision){.main = (int64_t)get_u64_be(from.data),
                                      .sub = get_u64_be(from.data + 9),
                                      .tombstone =
                                          from.size == ETCD_REVISION_SIZE_MAX};
    }
    return is_one && ret->main >= 0;
}

/* The field of a row's KeyValue that holds store_load_version.author_rest. etcd
 * and earlier releases ignore it. */
#define ETCD_FIELD_AUTHOR_REST 1010

/* Keys in "meta" that hold keelfs's cluster settings. etcd ignores them. */
#define ETCD_META_BUDGET      "keelfsBudget"
#define ETCD_META_OWNERS      "keelfsOwners"
#define ETCD_META_GAPS        "keelfsGaps"
#define ETCD_META_QUOTAS      "keelfsQuotas"
#define ETCD_META_READ_LEASES "keelfsReadLeases"
/* Present if the saved store could apply patches (store_load_start). */
#define ETCD_META_PATCHES "keelfsPatches"

/* --- rows of "keelfs", which etcd leaves alone --- */

#define METADATA_BUCKET "keelfs"
#define METADATA_FORMAT 1u

enum metadata_row {
    METADATA_HEADER = 0, /* the key has no further bytes */
    /* This byte is followed by a key of the bucket "key". The value begins with
     * metadata_sum(). */
    METADATA_VERSION = 1,
    METADATA_GROUP = 2 /* followed by a u64 BE sequence number */
};

/* Returns the CRC-32C of a row of "key" and of keelfs's metadata for it. */
static inline uint32_t metadata_sum(struct bytes revision,
                                    struct bytes key_value,
                                    struct bytes metadata)
{
    return crc32c(crc32c(crc32c(0, revision), key_value), metadata);
}

#define METADATA_HEADER_SIZE 68u /* encoded size */

struct metadata_header {
    uint64_t cluster_id, member_id; /* of the member that saved the file */
    uint64_t index, term;
    int64_t made_ns; /* Unix time */
    uint64_t ino_next;
    int64_t lease_clock_ms;
    uint64_t keys_count; /* live keys */
};

static inline void metadata_header_write(struct buf *to,
                                         const struct metadata_header *h)
{
    write_u32(to, METADATA_FORMAT);
    write_u64(to, h->cluster_id);
    write_u64(to, h->member_id);
    write_u64(to, h->index);
    write_u64(to, h->term);
    write_u64(to, (uint64_t)h->made_ns);
    write_u64(to, h->ino_next);
    write_u64(to, (uint64_t)h->lease_clock_ms);
    write_u64(to, h->keys_count);
}

/* Ignores trailing bytes, which later formats may add. */
static inline bool metadata_header_read(struct bytes from,
                                        struct metadata_header *ret)
{
    struct reader r = reader_of(from);
    const uint32_t format = read_u32(&r);
    ret->cluster_id = read_u64(&r);
    ret->member_id = read_u64(&r);
    ret->index = read_u64(&r);
    ret->term = read_u64(&r);
    ret->made_ns = (int64_t)read_u64(&r);
    ret->ino_next = read_u64(&r);
    ret->lease_clock_ms = (int64_t)read_u64(&r);
    ret->keys_count = read_u64(&r);
    return reader_ok(&r) && format == METADATA_FORMAT &&
           ret->lease_clock_ms >= 0 &&
           /* Bound the lease clock, so that lease deadlines cannot overflow. */
           ret->lease_clock_ms <= INT64_MAX / 2;
}

#endif
