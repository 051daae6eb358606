#include "store/mvcc/link_index.h"

#include "lib/base/codec.h"
#include "store/lease.h"

struct bytes link_id(const struct kv_link *link, uint8_t to[LINK_ID_SIZE])
{
    memcpy(to, LINK_ROWS.data, LINK_ROWS.size);
    put_u64_be(to + LINK_ROWS.size, (uint64_t)link->since);
    put_u64_be(to + LINK_ROWS.size + sizeof(uint64_t), link->number);
    return (struct bytes){to, LINK_ID_SIZE};
}

static struct buf row_name(const struct kv_link *link, struct bytes key)
{
    struct buf name = {.size = 0};
    (void)link_id(link, buf_extend(&name, LINK_ID_SIZE));
    buf_append(&name, key);
    return name;
}

void link_index_set(struct apply *a, const struct kv_link *link,
                    struct bytes key, bool live)
{
    const struct lease_row row = {.live = live, .is_key = true};
    struct buf name = row_name(link, key);
    memtable_set_lease(a->s->active, buf_bytes(&name), &row, a->revision);
    buf_fini(&name);
}

enum status link_index_find(const struct store *s, struct bytes key,
                            const struct version *v, struct kv_link *ret,
                            struct fault *reterr)
{
    const struct kv_link link = kv_link_of(v->attrs, v->mod_revision);
    struct lease_row row = {.live = false};
    enum status st = ST_OK;
    if (link.count > 1) {
        struct buf name = row_name(&link, key);
        st = lease_row_find(s, buf_bytes(&name), &row, reterr);
        buf_fini(&name);
    }
    *ret = row.live ? link : (struct kv_link){.count = 0};
    return st;
}

enum status link_index_names(const struct store *s, const struct kv_link *link,
                             int64_t revision, struct arena *arena,
                             struct link_names *ret, struct fault *reterr)
{
    uint8_t bytes[LINK_ID_SIZE];
    const struct bytes id = link_id(link, bytes);
    struct lease_scan scan = {0};
    size_t capacity = 0;
    bool found = true;
    enum status st = lease_scan_open(&scan, s, id, reterr);
    scan.prefix = id;
    scan.revision = revision;
    *ret = (struct link_names){.count = 0};
    while (st == ST_OK && found) {
        struct lease_row row;
        struct bytes name;
        st = lease_scan_next(&scan, &found, &name, &row, reterr);
        if (st == ST_OK && found) {
            ret->keys = arena_grow(arena, ret->keys, ret->count, &capacity,
                                   sizeof *ret->keys);
            ret->keys[ret->count++] = bytes_after(name, LINK_ID_SIZE);
        }
    }
    lease_scan_close(&scan);
    return st;
}
