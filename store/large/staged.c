/* Staged values: large values that are uploaded through the log chunk by chunk,
 * before their transaction.
 *
 * The record `staged` has an entry for each staged value: u64 member, varint
 * ID, varint size, u32 checksum, sized chunk list. The most recently extended
 * value comes last. */

#include "lib/base/codec.h"
#include "lib/base/hash/crc32c.h"
#include "store/apply.h"
#include "store/large/refcount.h"

#define RECORD "staged"

bool staged_read(struct reader *r, struct staged *ret)
{
    if (r->left.size == 0) {
        return false;
    }
    ret->member = read_u64(r);
    ret->id = read_varint(r);
    ret->size = read_varint(r);
    ret->crc = read_u32(r);
    ret->list = read_sized(r);
    return reader_ok(r);
}

static void write_staged(struct buf *to, const struct staged *s)
{
    write_u64(to, s->member);
    write_varint(to, s->id);
    write_varint(to, s->size);
    write_u32(to, s->crc);
    write_sized(to, s->list);
}

bool staged_count(const struct state_records *records, struct counted *c)
{
    const struct buf *record = state_records_find(records, RECORD);
    struct reader r =
        reader_of(record == NULL ? BYTES_NONE : buf_bytes(record));
    struct staged s;
    while (staged_read(&r, &s)) {
        if (!pieces_are_valid(s.list, s.size) || !counted_add(c, s.list, 1)) {
            return false;
        }
    }
    return reader_done(&r);
}

bool staged_find(const struct store *s, uint64_t member, uint64_t id,
                 struct staged *ret)
{
    struct reader r = reader_of(store_record(s, RECORD));
    while (staged_read(&r, ret)) {
        if (ret->member == member && ret->id == id) {
            return true;
        }
    }
    return false;
}

/* Stores `now` in place of the entry that has the same member and ID. If
 * now->size is 0, only removes that entry. */
static enum status replace(struct store *s, const struct staged *now)
{
    struct reader r = reader_of(store_record(s, RECORD));
    scoped_buf record = {0};
    struct staged old;
    while (staged_read(&r, &old)) {
        if (old.member != now->member || old.id != now->id) {
            write_staged(&record, &old);
        }
    }
    if (now->size > 0) {
        write_staged(&record, now);
    }
    return state_records_set(&s->state.records, RECORD, buf_bytes(&record));
}

void staged_remove(struct store *s, uint64_t member, uint64_t id)
{
    struct staged old;
    if (staged_find(s, member, id, &old)) {
        memtable_add_naming(s->active, old.list, -1);
        const enum status st =
            replace(s, &(struct staged){.member = member, .id = id});
        must(st == ST_OK); /* cannot fail: the record only shrinks */
    }
}

static enum status add(struct store *s, const struct command *c)
{
    struct staged staged;
    if (!staged_find(s, c->staged_member, c->staged, &staged)) {
        staged = (struct staged){.member = c->staged_member, .id = c->staged};
    }
    if (c->staged == 0 || c->more.size == 0 || c->more.size > PIECE_SIZE_MAX) {
        return ST_INVALID;
    }
    if (staged.size != c->staged_at) {
        return ST_BUSY;
    }
    const struct piece p = {.id = (s->state.numbers.index + 1) << 20,
                            .size = c->more.size,
                            .crc = crc32c(0, c->more)};
    scoped_buf list = {0}, one = {0};
    pieces_write(&one, &p);
    buf_append(&list, staged.list);
    buf_append(&list, buf_bytes(&one));
    staged.crc = crc32c(staged.crc, c->more);
    staged.size += p.size;
    staged.list = buf_bytes(&list);
    const enum status st = replace(s, &staged);
    if (st == ST_OK) {
        memtable_add_piece(s->active, p.id, false, 0, c->more);
        memtable_add_naming(s->active, buf_bytes(&one), 1);
    }
    return st == ST_OK ? ST_OK : ST_TOO_MANY; /* too many uploads at once */
}

enum status staged_apply(struct store *s, const struct command *c)
{
    if (c->type == COMMAND_STAGE) {
        return add(s, c);
    }
    staged_remove(s, c->staged_member, c->staged);
    return ST_OK;
}

uint64_t store_staged(const struct store *s, uint64_t member, uint64_t id)
{
    struct staged staged;
    return staged_find(s, member, id, &staged) ? staged.size : 0;
}

bool store_idlest_staging(const struct store *s, struct store_staging *ret)
{
    struct reader r = reader_of(store_record(s, RECORD));
    struct staged staged;
    struct piece last = {0};
    if (!staged_read(&r, &staged)) {
        return false;
    }
    for (struct reader list = reader_of(staged.list);
         pieces_read(&list, &last);) {
    }
    *ret = (struct store_staging){.member = staged.member,
                                  .id = staged.id,
                                  .size = staged.size,
                                  .index = last.id >> 20};
    return true;
}
