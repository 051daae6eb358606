/* Names and keys in etcd's buckets, and in the one that is ours
 * (docs/internals/FORMATS.md, "Snapshot files"). */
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

/* Returns the size. */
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

/* Rows of "meta" that etcd ignores: the store's records of these settings. */
#define ETCD_META_BUDGET      "keelfsBudget"
#define ETCD_META_READ_LEASES "keelfsReadLeases"

/* --- rows of "keelfs", which etcd leaves alone --- */

#define KEPT_BUCKET "keelfs"
#define KEPT_FORMAT 1u

enum kept_row {
    KEPT_HEAD = 0,    /* nothing behind it */
    KEPT_VERSION = 1, /* a revision, as in "key"; the value begins with
                         kept_sum() */
    KEPT_GROUP = 2    /* u64 BE: a number */
};

/* CRC-32C of a row of "key" and of what is kept of it. */
static inline uint32_t kept_sum(struct bytes revision, struct bytes key_value,
                                struct bytes kept)
{
    return crc32c(crc32c(crc32c(0, revision), key_value), kept);
}

#define KEPT_HEAD_SIZE 68u /* written */

struct kept_head {
    uint64_t cluster_id, member_id; /* of the member that made it */
    uint64_t index, term;
    int64_t made_ns; /* Unix time */
    uint64_t ino_next;
    int64_t lease_clock_ms;
    uint64_t keys_count; /* live ones */
};

static inline void kept_head_write(struct buf *to, const struct kept_head *h)
{
    write_u32(to, KEPT_FORMAT);
    write_u64(to, h->cluster_id);
    write_u64(to, h->member_id);
    write_u64(to, h->index);
    write_u64(to, h->term);
    write_u64(to, (uint64_t)h->made_ns);
    write_u64(to, h->ino_next);
    write_u64(to, (uint64_t)h->lease_clock_ms);
    write_u64(to, h->keys_count);
}

/* Later formats may have more behind it. */
static inline bool kept_head_read(struct bytes from, struct kept_head *ret)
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
    return reader_ok(&r) && format == KEPT_FORMAT && ret->lease_clock_ms >= 0 &&
           ret->lease_clock_ms <= INT64_MAX / 2; /* leases end after it */
}

#endif
