/* See record.h. */

#include "client/cache/record.h"

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"

#define VERSION      1
#define REVISION_MAX (INT64_MAX / 2)

void cache_write_head(struct buf *to, const struct cache_head *head)
{
    write_u8(to, VERSION);
    write_sized(to, head->owner);
    write_sized(to, head->endpoints);
    write_u64(to, head->cluster_id);
    write_svarint(to, head->revision);
    write_u8(to, head->plain);
}

bool cache_read_head(struct bytes from, struct cache_head *ret)
{
    struct reader r = reader_of(from);
    const uint8_t version = read_u8(&r);
    ret->owner = read_sized(&r);
    ret->endpoints = read_sized(&r);
    ret->cluster_id = read_u64(&r);
    ret->revision = read_svarint(&r);
    ret->plain = read_u8(&r) != 0;
    return reader_done(&r) && version == VERSION && ret->revision > 0 &&
           ret->revision < REVISION_MAX;
}

void cache_write_item(struct buf *to, const struct kv_item *item)
{
    write_sized(to, item->key);
    write_svarint(to, item->create_revision);
    write_svarint(to, item->mod_revision);
    write_svarint(to, item->version);
    write_svarint(to, item->lease);
    write_varint(to, item->ino);
    write_svarint(to, item->mtime_ns);
    write_svarint(to, item->written_ns);
    write_svarint(to, item->changed_ns);
    write_u8(to, item->attrs_older);
    write_sized(to, item->attrs);
    write_u32(to, item->value_sum);
    write_sized(to, item->value);
}

bool cache_read_item(struct bytes from, struct kv_item *ret)
{
    struct reader r = reader_of(from);
    *ret = (struct kv_item){.key = read_sized(&r)};
    ret->create_revision = read_svarint(&r);
    ret->mod_revision = read_svarint(&r);
    ret->version = read_svarint(&r);
    ret->lease = read_svarint(&r);
    ret->ino = read_varint(&r);
    ret->mtime_ns = read_svarint(&r);
    ret->written_ns = read_svarint(&r);
    ret->changed_ns = read_svarint(&r);
    ret->attrs_older = read_u8(&r) != 0;
    ret->attrs = read_sized(&r);
    ret->value_sum = read_u32(&r);
    ret->value = read_sized(&r);
    ret->value_size = ret->value.size;
    return reader_done(&r) && ret->value_sum == crc32c(0, ret->value) &&
           ret->key.size > 0 && ret->mod_revision > 0 &&
           ret->mod_revision < REVISION_MAX;
}
