/* See write_id.h. */

#include "lib/kv/write_id.h"

#include "lib/base/codec.h"
#include "lib/base/must.h"

void kv_write_id_write(const struct kv_write_id *id, struct buf *to)
{
    write_u64(to, id->writer);
    write_varint(to, id->number);
    write_varint(to, id->oldest);
    write_varint(to, id->abandoned);
    write_svarint(to, id->since);
}

struct kv_write_id kv_write_id_read(struct reader *r)
{
    struct kv_write_id id;
    id.writer = read_u64(r);
    id.number = read_varint(r);
    id.oldest = read_varint(r);
    id.abandoned = read_varint(r);
    id.since = read_svarint(r);
    r->failed |= id.writer == 0 || id.number == 0 || id.oldest > id.number;
    return id;
}

void kv_writer_init(struct kv_writer *w, uint64_t id)
{
    must(id != 0);
    *w = (struct kv_writer){.id = id};
    list_init(&w->open);
}

struct kv_write_id kv_writer_begin(struct kv_writer *w,
                                   struct kv_open_write *write, int64_t since)
{
    must(write->number == 0);
    write->number = ++w->last;
    list_init(&write->link);
    list_push(&w->open, &write->link);
    const struct kv_open_write *oldest =
        container_of(w->open.next, struct kv_open_write, link);
    return (struct kv_write_id){.writer = w->id,
                                .number = write->number,
                                .oldest = oldest->number,
                                .abandoned = w->abandoned,
                                .since = since};
}

void kv_writer_end(struct kv_writer *w, struct kv_open_write *write,
                   enum status outcome)
{
    if (write->number == 0) {
        return;
    }
    if (kv_outcome_is_unknown(outcome) && write->number > w->abandoned) {
        w->abandoned = write->number;
    }
    list_remove(&write->link);
    write->number = 0;
}
