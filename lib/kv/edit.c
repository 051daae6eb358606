/* Encodes edits, and applies them to values. */

#include "lib/kv/edit.h"

#include "lib/kv/xattr_codec.h"

/* Larger than any value, and small enough that no sum overflows. */
#define NUMBER_MAX (UINT64_C(1) << 40)

static void write_record(struct buf *to, const struct fs_record *r)
{
    struct buf record = {0};
    fs_record_write(r, &record);
    write_sized(to, buf_bytes(&record));
    buf_fini(&record);
}

void kv_edit_write(const struct kv_edit *e, struct buf *to)
{
    write_u8(to, (uint8_t)e->flags);
    write_varint(to, e->ino);
    write_u8(to, (uint8_t)e->checked);
    write_record(to, &e->expected);
    write_record(to, &e->change);
    write_varint(to, e->kept);
    write_varint(to, e->size_min);
    write_varint(to, e->size_max);
    write_sized(to, e->spans);
}

static bool spans_are_valid(struct bytes spans)
{
    struct reader r = reader_of(spans);
    for (size_t i = 0; i < KV_EDIT_SPANS_MAX && r.left.size > 0; i++) {
        const uint64_t distance = read_varint(&r);
        const uint64_t size = read_varint(&r);
        if (size == 0 || (distance | size) > NUMBER_MAX) {
            return false;
        }
    }
    return reader_done(&r);
}

static bool xattrs_are_valid(struct bytes changes)
{
    struct reader r = reader_of(changes);
    struct fs_xattr x;
    for (size_t i = 0; i < KV_EDIT_XATTRS_MAX && fs_xattrs_next(&r, &x); i++) {
    }
    return reader_done(&r);
}

bool kv_edit_read(struct bytes from, struct kv_edit *ret)
{
    struct reader r = reader_of(from);
    ret->flags = read_u8(&r);
    ret->ino = read_varint(&r);
    ret->checked = read_u8(&r);
    const struct bytes expected = read_sized(&r);
    const struct bytes change = read_sized(&r);
    ret->kept = read_varint(&r);
    ret->size_min = read_varint(&r);
    ret->size_max = read_varint(&r);
    ret->spans = read_sized(&r);
    return reader_done(&r) && ret->flags <= KV_EDIT_FLAGS &&
           ret->checked < FS_GIVEN_TIMES && ret->size_min <= NUMBER_MAX &&
           fs_record_read(expected, &ret->expected) &&
           fs_record_read(change, &ret->change) &&
           spans_are_valid(ret->spans) && xattrs_are_valid(ret->change.xattrs);
}

const struct kv_put *kv_txn_edit(const struct kv_txn_spec *txn)
{
    while (txn->success_count == 0 && txn->failure_count == 1 &&
           txn->failure[0].type == KV_OP_TXN) {
        txn = txn->failure[0].txn;
    }
    const struct kv_op *op = txn->success;
    return txn->success_count > 0 && op->type == KV_OP_PUT &&
                   op->put.edit.size > 0 && txn->compares_count > 0 &&
                   keys_single(&txn->compares[0].keys) &&
                   bytes_equal(txn->compares[0].keys.key, op->put.key)
               ? &op->put
               : NULL;
}

/* --- the value --- */

struct builder {
    struct kv_patch *patch;
    struct bytes fresh;  /* the put's bytes that are not placed yet */
    uint64_t old_end;    /* of what the truncation has left */
    uint64_t size;       /* of the new value so far */
    uint64_t zeros_left; /* that may still be added */
};

static void add_fresh(struct builder *b, size_t size)
{
    if (b->fresh.data != NULL) {
        buf_append(&b->patch->fresh, (struct bytes){b->fresh.data, size});
        b->fresh.data += size;
    }
    b->fresh.size -= size;
    b->size += size;
}

/* Continues the new value up to `end`, with old bytes and then with zeros. */
static bool fill(struct builder *b, uint64_t end)
{
    struct kv_patch *p = b->patch;
    const uint64_t old_end = end < b->old_end ? end : b->old_end;
    if (b->size < old_end) {
        /* Old bytes keep their offsets, so as many are skipped as are new. */
        write_varint(&p->ranges, b->size - p->old_end);
        write_varint(&p->ranges, b->size - p->old_end);
        write_varint(&p->ranges, old_end - b->size);
        p->kept += old_end - b->size;
        b->size = p->old_end = old_end;
    }
    const uint64_t zeros = end > b->size ? end - b->size : 0;
    if (zeros > b->zeros_left) {
        return false;
    }
    buf_resize(&p->fresh, p->fresh.size + (size_t)zeros);
    b->zeros_left -= zeros;
    b->size += zeros;
    return true;
}

enum status kv_edit_patch(const struct kv_edit *e, uint64_t old_size,
                          struct bytes fresh, struct kv_patch *ret)
{
    const bool cuts = (e->flags & KV_EDIT_TRUNCATES) != 0 && e->kept < old_size;
    const bool lacks_bytes = fresh.data == NULL && fresh.size > 0;
    struct builder b = {.patch = ret,
                        .fresh = fresh,
                        .old_end = cuts ? e->kept : old_size,
                        .zeros_left = lacks_bytes ? 0 : KV_EDIT_ZEROS_MAX};
    for (struct reader r = reader_of(e->spans); r.left.size > 0;) {
        const uint64_t from = b.size + read_varint(&r);
        const uint64_t size = read_varint(&r);
        if (!reader_ok(&r) || size > b.fresh.size) {
            return ST_INVALID;
        }
        if (!fill(&b, from)) {
            return KV_EDIT_REFUSED;
        }
        add_fresh(&b, (size_t)size);
    }
    if (!fill(&b, e->size_min > b.old_end ? e->size_min : b.old_end)) {
        return KV_EDIT_REFUSED;
    }
    add_fresh(&b, b.fresh.size);
    return b.size > e->size_max ? ST_TOO_LARGE : ST_OK;
}
