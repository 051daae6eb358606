/* Applies a patch (lib/kv/patch.h) to a value, from data format 5 on.
 *
 * The new version refers to slices of the chunks that the patch splits, so only
 * the new bytes are stored. Two kinds of copying keep that from degrading a
 * value over many edits (store-S22). Small neighbors are joined when the list
 * gets too long, and the rest of a chunk is copied when less than half of it is
 * in use. Both grow with the size of the edit, not with that of the value. */

#include "lib/base/hash/crc32c.h"
#include "lib/kv/patch.h"
#include "store/apply.h"
#include "store/large/refcount.h"

#define TAG_TIMES 5 /* store/FORMAT.md */

/* A part of the new value, of at most PIECE_SIZE_MAX bytes. */
struct part {
    struct piece in;     /* the entry that has it; its ID is 0 if `data` has */
    const uint8_t *data; /* bytes that are in no chunk */
    size_t skip, size;   /* within that entry or those bytes */
    bool is_copied;
    /* For the first of several parts that are joined: their size together, and
     * the index of the part that follows them. */
    size_t joined_size, next;
};

/* A string that consists of a list of chunks, followed by plain bytes. */
struct source {
    struct reader list;
    struct bytes plain;
    struct piece entry; /* the current one */
    size_t used;        /* bytes of it */
};

struct builder {
    struct apply *a;
    struct part *parts;
    size_t count, capacity;
    uint64_t size;
    struct piece loaded; /* the entry whose bytes were read last */
    struct bytes loaded_bytes;
    struct buf copied; /* bytes that are not yet in a chunk */
    struct buf list;
    uint32_t crc;
};

/* --- dividing the new value into parts --- */

/* Consumes up to `max` bytes. The part is empty at the end of the source. */
static struct part next_part(struct source *s, uint64_t max)
{
    struct piece entry;
    if (s->used == s->entry.size && pieces_read(&s->list, &entry)) {
        s->entry = entry;
        s->used = 0;
    }
    const bool is_plain = s->used == s->entry.size;
    const size_t left = is_plain ? s->plain.size : s->entry.size - s->used;
    max = max < PIECE_SIZE_MAX ? max : PIECE_SIZE_MAX;
    struct part p = {.size = left < max ? left : (size_t)max};
    if (is_plain) {
        p.data = s->plain.data;
        p.is_copied = true;
        s->plain = bytes_after(s->plain, p.size);
    } else {
        p.in = s->entry;
        p.skip = s->used;
        s->used += p.size;
    }
    return p;
}

/* Adds the next bytes of the source to `b`, or skips them if that is NULL. */
static void take(struct builder *b, struct source *s, uint64_t size)
{
    for (struct part p; (p = next_part(s, size)).size > 0; size -= p.size) {
        if (b != NULL) {
            b->parts = arena_grow(b->a->arena, b->parts, b->count, &b->capacity,
                                  sizeof p);
            p.joined_size = p.size;
            p.next = b->count + 1;
            b->parts[b->count++] = p;
            b->size += p.size;
        }
    }
}

static void divide(struct builder *b, struct bytes ranges, struct source old,
                   struct source fresh)
{
    struct reader r = reader_of(ranges);
    struct kv_patch_range range = {0};
    for (uint64_t at = 0; kv_patch_next(&r, &range);
         at = range.from + range.size) {
        take(b, &fresh, range.fresh);
        take(NULL, &old, range.from - at);
        take(b, &old, range.size);
    }
    take(b, &fresh, UINT64_MAX);
}

/* --- choosing the parts to copy --- */

/* Every version stores its list, and a longer one makes joins cheaper. */
static size_t entries_max(uint64_t size)
{
    const uint64_t small = size >> 13;
    return (size_t)(64 + (small < 1024 ? small : 1024) + (size >> 15));
}

/* Joins the smallest neighbors until the list is short enough. Returns how many
 * bytes of chunks that copies. */
static uint64_t join_small_parts(struct builder *b)
{
    const size_t wanted = entries_max(b->size);
    size_t entries = b->count;
    uint64_t copied = 0;
    for (size_t max = 256; entries > wanted && max <= PIECE_SIZE_MAX;
         max += max / 2) {
        for (size_t i = 0; entries > wanted && b->parts[i].next < b->count;) {
            struct part *p = &b->parts[i], *q = &b->parts[p->next];
            if (p->joined_size + q->joined_size > max) {
                i = p->next;
                continue;
            }
            copied +=
                (p->is_copied ? 0 : p->size) + (q->is_copied ? 0 : q->size);
            p->is_copied = q->is_copied = true;
            p->joined_size += q->joined_size;
            p->next = q->next;
            entries--;
        }
    }
    return copied;
}

/* Copies up to `budget` bytes out of chunks that are mostly unused. Later edits
 * take care of the other such chunks. */
static void leave_sparse_chunks(struct builder *b, uint64_t budget)
{
    struct counted used = {0};
    for (size_t i = 0; i < b->count; i++) {
        const struct part *p = &b->parts[i];
        if (!p->is_copied) {
            counted_get(&used, p->in.id)->count += (int64_t)p->size;
        }
    }
    for (size_t i = 0; i < b->count; i++) {
        struct part *p = &b->parts[i];
        if (p->is_copied) {
            continue;
        }
        struct counted_piece *chunk = counted_get(&used, p->in.id);
        const uint64_t size = (uint64_t)chunk->count;
        if (2 * size < piece_chunk_size(&p->in) && size <= budget) {
            budget -= size;
            chunk->count = 0;
        }
        p->is_copied = chunk->count == 0;
    }
    counted_fini(&used);
}

/* --- writing the list --- */

static void add_entry(struct builder *b, const struct piece *p)
{
    pieces_write(&b->list, p);
    b->crc = crc32c_join(b->crc, p->crc, p->size);
}

static void close_chunk(struct builder *b)
{
    const struct bytes bytes = buf_bytes(&b->copied);
    if (bytes.size > 0) {
        const struct piece p = {.id = apply_piece_id(b->a),
                                .size = bytes.size,
                                .crc = crc32c(0, bytes)};
        memtable_add_piece(b->a->s->active, p.id, false, 0, bytes);
        add_entry(b, &p);
        buf_clear(&b->copied);
    }
}

static enum status read_part(struct builder *b, const struct part *p,
                             struct bytes *ret)
{
    if (p->in.id != 0 &&
        (p->in.id != b->loaded.id || p->in.offset != b->loaded.offset ||
         p->in.size != b->loaded.size)) {
        const enum status st = piece_find(b->a->s, b->a->arena, &p->in,
                                          &b->loaded_bytes, b->a->reterr);
        if (st != ST_OK) {
            return st;
        }
        b->loaded = p->in;
    }
    const uint8_t *data = p->in.id != 0 ? b->loaded_bytes.data : p->data;
    *ret = (struct bytes){data + p->skip, p->size};
    return ST_OK;
}

static enum status write_part(struct builder *b, const struct part *p)
{
    struct bytes bytes;
    if (!p->is_copied || b->copied.size + p->joined_size > PIECE_SIZE_MAX) {
        close_chunk(b);
    }
    if (!p->is_copied && p->size == p->in.size) {
        add_entry(b, &p->in);
        return ST_OK;
    }
    const enum status st = read_part(b, p, &bytes);
    if (st == ST_OK && p->is_copied) {
        buf_append(&b->copied, bytes);
    } else if (st == ST_OK) {
        add_entry(b, &(struct piece){.id = p->in.id,
                                     .size = p->size,
                                     .crc = crc32c(0, bytes),
                                     .offset = p->in.offset + (uint32_t)p->skip,
                                     .chunk_size = piece_chunk_size(&p->in)});
    }
    return st;
}

static enum status write_parts(struct builder *b)
{
    enum status st = ST_OK;
    for (size_t i = 0, next = 0; st == ST_OK && i < b->count; i++) {
        struct part *p = &b->parts[i];
        if (i == next) {
            next = p->next;
        } else {
            p->joined_size = 0; /* the first joined part has made space */
        }
        st = write_part(b, p);
    }
    close_chunk(b);
    return st;
}

enum status value_patch(struct apply *a, const struct kv_put *put,
                        struct version prev, const struct staged *staged,
                        struct version *ret)
{
    struct builder b = {.a = a};
    enum status st =
        prev.pieced ? value_flatten(a->s, a->arena, put->key, &prev, a->reterr)
                    : ST_OK;
    if (st != ST_OK) {
        return st;
    }
    const struct source old = {
        .list = reader_of(prev.pieced ? prev.value : BYTES_NONE),
        .plain = prev.pieced ? BYTES_NONE : prev.value};
    const struct source fresh = {
        .list = reader_of(staged != NULL ? staged->list : BYTES_NONE),
        .plain = put->value};
    divide(&b, put->splice->ranges, old, fresh);
    const uint64_t dropped =
        prev.value_size - put->splice->head + join_small_parts(&b);
    const uint64_t one_chunk = PIECE_SIZE_MAX / 2;
    leave_sparse_chunks(&b, dropped > one_chunk ? dropped : one_chunk);
    st = write_parts(&b);
    ret->pieced = true;
    ret->value = arena_copy(a->arena, buf_bytes(&b.list));
    ret->value_size = b.size;
    ret->whole_crc = b.crc;
    buf_fini(&b.list);
    buf_fini(&b.copied);
    return st;
}

void version_set_times_sum(struct apply *a, struct version *v)
{
    uint8_t *attrs = arena_get(a->arena, v->attrs.size);
    memcpy(attrs, v->attrs.data, v->attrs.size);
    v->attrs.data = attrs;
    struct reader r = reader_of(v->attrs);
    const bool is_record = read_u8(&r) == 1;
    while (is_record && reader_ok(&r) && r.left.size > 0) {
        const uint64_t tag = read_varint(&r);
        const struct bytes field = read_sized(&r);
        if (reader_ok(&r) && tag == TAG_TIMES && field.size >= 4) {
            put_u32(attrs + v->attrs.size - r.left.size - 4, v->whole_crc);
        }
    }
}
