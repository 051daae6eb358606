/* Appends to a value without storing its old bytes again (from data format 3
 * on).
 *
 * The appended bytes extend the value's last chunk; older versions refer to a
 * prefix of that chunk. All earlier chunks are reached through one nested list,
 * which is written whenever a chunk becomes full. A version's chunk list
 * therefore has at most two entries, whatever the value's size, and a read
 * looks up two rows for each full chunk, however many appends there were. */

#include "lib/base/hash/crc32c.h"
#include "store/apply.h"
#include "store/large/chunks.h"

/* The maximum size of a chunk that grows by appends. It is lower than for other
 * chunks, because a flush rewrites the whole chunk after an append. With the
 * row's overhead, this size fills whole pages. */
#define GROWING_SIZE_MAX (((size_t)64 << 10) - 64)

struct appender {
    struct apply *a;
    struct buf front; /* the chunk list without its last entry */
    size_t front_count;
    struct piece last; /* the last entry; its size is 0 if there is none */
    uint64_t size;
    uint32_t crc;
};

static void add_entry(struct appender *m, const struct piece *p)
{
    if (m->last.size > 0) {
        pieces_write(&m->front, &m->last);
        m->front_count++;
    }
    m->last = *p;
}

static void add_entries(struct appender *m, struct bytes list, uint64_t size,
                        uint32_t crc)
{
    struct reader r = reader_of(list);
    struct piece p;
    while (pieces_read(&r, &p)) {
        add_entry(m, &p);
    }
    m->crc = m->size == 0 ? crc : crc32c_join(m->crc, crc, size);
    m->size += size;
}

/* Whether the value's last chunk can grow. It cannot if it is full or split, or
 * if another value that shares it has already extended it. */
static enum status can_grow(const struct appender *m, bool *ret)
{
    size_t length = 0;
    *ret = false;
    if (m->last.size == 0 || m->last.size >= GROWING_SIZE_MAX ||
        piece_is_slice(&m->last)) {
        return ST_OK;
    }
    const enum status st =
        piece_length(m->a->s, m->last.id, &length, m->a->reterr);
    *ret = length == m->last.size;
    return st;
}

static enum status add_bytes(struct appender *m, struct bytes more)
{
    m->crc = crc32c(m->crc, more);
    m->size += more.size;
    while (more.size > 0) {
        bool grows;
        const enum status st = can_grow(m, &grows);
        if (st != ST_OK) {
            return st;
        }
        if (!grows) {
            add_entry(m, &(struct piece){.id = apply_piece_id(m->a)});
        }
        const size_t from = (size_t)m->last.size;
        const size_t space = GROWING_SIZE_MAX - from;
        const struct bytes next = {more.data,
                                   more.size < space ? more.size : space};
        memtable_add_piece(m->a->s->active, m->last.id, false, from, next);
        m->last.size += next.size;
        m->last.crc = crc32c(m->last.crc, next);
        more = bytes_after(more, next.size);
    }
    return ST_OK;
}

static void nest_front(struct appender *m)
{
    const struct piece list = {.id = apply_piece_id(m->a),
                               .size = m->size - m->last.size,
                               .crc = crc32c(0, buf_bytes(&m->front)),
                               .is_list = true};
    memtable_add_piece(m->a->s->active, list.id, true, 0, buf_bytes(&m->front));
    buf_clear(&m->front);
    pieces_write(&m->front, &list);
}

enum status value_append(struct apply *a, const struct version *prev,
                         const struct staged *staged, struct bytes more,
                         struct version *ret)
{
    struct appender m = {.a = a};
    enum status st = ST_OK;
    if (prev->pieced) {
        add_entries(&m, prev->value, prev->value_size, prev->whole_crc);
    } else {
        st = add_bytes(&m, prev->value);
    }
    if (staged != NULL) {
        add_entries(&m, staged->list, staged->size, staged->crc);
    }
    if (st == ST_OK) {
        st = add_bytes(&m, more);
    }
    if (m.front_count > 1) {
        nest_front(&m);
    }
    if (m.last.size > 0) {
        pieces_write(&m.front, &m.last);
    }
    ret->pieced = true;
    ret->value = arena_copy(a->arena, buf_bytes(&m.front));
    ret->value_size = m.size;
    ret->whole_crc = m.crc;
    buf_fini(&m.front);
    return st;
}
