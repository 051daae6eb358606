#include "cmd/share/rules/entry.h"

/* The mask is stored above the mode's bits, where release 0.12.0 ignores it. */
#define MODE_BITS 12

uint64_t hash_finish(struct sha256 *hash)
{
    uint8_t all[SHA256_SIZE];
    sha256_end(hash, all);
    return get_u64_be(all);
}

uint64_t hash_of(struct bytes data)
{
    uint8_t all[SHA256_SIZE];
    sha256(data, all);
    return get_u64_be(all);
}

uint64_t entry_fingerprint(const char *key, const struct entry *e)
{
    scoped_buf all = {0};
    struct entry portable = *e;
    portable.uid = portable.gid = portable.acl_mask = 0;
    write_sized(&all, bytes_of(key));
    entry_write(&all, &portable);
    return hash_of(buf_bytes(&all)) | 1;
}

void entry_write(struct buf *to, const struct entry *e)
{
    write_u8(to, (uint8_t)e->kind);
    if (e->kind != ENTRY_NONE) {
        write_varint(to, e->mode | (uint32_t)e->acl_mask << MODE_BITS);
        write_varint(to, e->uid);
        write_varint(to, e->gid);
    }
    if (entry_has_contents(e)) {
        write_varint(to, e->size);
        buf_append(to, (struct bytes){e->hash, SHA256_SIZE});
    }
}

void entry_read(struct reader *r, struct entry *ret)
{
    *ret = (struct entry){.kind = read_u8(r) % (ENTRY_LINK + 1)};
    if (ret->kind != ENTRY_NONE) {
        const uint64_t access = read_varint(r);
        ret->mode = access & 07777;
        ret->acl_mask = access >> MODE_BITS & (MASK_PRESENT | MASK_RIGHTS);
        ret->uid = (uint32_t)read_varint(r);
        ret->gid = (uint32_t)read_varint(r);
    }
    if (entry_has_contents(ret)) {
        ret->size = read_varint(r);
        const struct bytes hash = read_bytes(r, SHA256_SIZE);
        if (reader_ok(r)) {
            memcpy(ret->hash, hash.data, SHA256_SIZE);
        }
    }
}
