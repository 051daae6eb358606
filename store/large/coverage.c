/* See coverage.h. */

#include "store/large/coverage.h"

#include <stdlib.h>

#include "lib/base/hash/crc32c.h"
#include "store/backend/record.h"

struct span {
    uint32_t from, to;
};

struct covered {
    struct hmap_node node;
    uint64_t id;
    struct span *spans; /* sorted, and not touching; none for a nested list */
    size_t count, capacity;
};

void coverage_fini(struct coverage *c)
{
    hmap_fini(&c->chunks);
    arena_fini(&c->arena);
}

static struct covered *find(const struct coverage *c, uint64_t id)
{
    for (struct hmap_node *n = hmap_first(&c->chunks, hash_u64(id)); n != NULL;
         n = hmap_next(n)) {
        struct covered *chunk = container_of(n, struct covered, node);
        if (chunk->id == id) {
            return chunk;
        }
    }
    return NULL;
}

static struct covered *insert(struct coverage *c, uint64_t id)
{
    struct covered *chunk = arena_get_zeroed(&c->arena, sizeof *chunk);
    chunk->id = id;
    hmap_insert(&c->chunks, &chunk->node, hash_u64(id));
    return chunk;
}

static void add_span(struct arena *a, struct covered *chunk, struct span s)
{
    size_t first = 0;
    for (size_t end = chunk->count; first < end;) {
        const size_t middle = first + (end - first) / 2;
        if (chunk->spans[middle].to < s.from) {
            first = middle + 1;
        } else {
            end = middle;
        }
    }
    size_t last = first; /* the spans [first, last) become part of `s` */
    for (; last < chunk->count && chunk->spans[last].from <= s.to; last++) {
        const struct span old = chunk->spans[last];
        s.from = old.from < s.from ? old.from : s.from;
        s.to = old.to > s.to ? old.to : s.to;
    }
    if (first == last) {
        chunk->spans = arena_grow(a, chunk->spans, chunk->count,
                                  &chunk->capacity, sizeof s);
    }
    if (last != first + 1) {
        memmove(chunk->spans + first + 1, chunk->spans + last,
                (chunk->count - last) * sizeof s);
    }
    chunk->spans[first] = s;
    chunk->count = chunk->count + 1 - (last - first);
}

/* Returns the ID of the list's nested list, if that is new; otherwise 0. */
static uint64_t add_list(struct coverage *c, struct bytes list)
{
    struct reader r = reader_of(list);
    struct piece p;
    uint64_t nested = 0;
    while (pieces_read(&r, &p)) {
        struct covered *chunk = find(c, p.id);
        if (chunk == NULL) {
            chunk = insert(c, p.id);
            nested = p.is_list ? p.id : nested;
        }
        if (!p.is_list) {
            add_span(&c->arena, chunk,
                     (struct span){p.offset, p.offset + (uint32_t)p.size});
        }
    }
    return nested;
}

enum status coverage_add(struct coverage *c, const struct tree *chunks,
                         const struct row *version, struct fault *reterr)
{
    uint64_t nested =
        record_is_pieced(version->head) ? add_list(c, version->value) : 0;
    enum status st = ST_OK;
    while (st == ST_OK && nested != 0) {
        struct row row;
        st = piece_row_find(chunks, nested, &row, reterr);
        st = st == ST_OK ? row_check_value(&row, reterr) : st;
        nested = st == ST_OK ? add_list(c, row.value) : 0;
    }
    return st;
}

void coverage_clear_unused(const struct coverage *c, const struct row *row,
                           uint8_t *image)
{
    enum piece_row kind;
    uint64_t id;
    const struct covered *chunk =
        piece_key_read(row->key, &kind, &id) && kind == PIECE_DATA ? find(c, id)
                                                                   : NULL;
    const size_t size = row->value.size;
    if (chunk == NULL || chunk->count == 0 ||
        chunk->spans[0].to - chunk->spans[0].from >= size) {
        return;
    }
    uint8_t *used = xcalloc(1, size);
    for (size_t i = 0; i < chunk->count && chunk->spans[i].from < size; i++) {
        const struct span s = chunk->spans[i];
        memcpy(used + s.from, row->value.data + s.from,
               (s.to < size ? s.to : size) - s.from);
    }
    struct row cleared = *row;
    cleared.value = (struct bytes){used, size};
    cleared.value_crc = crc32c(0, cleared.value);
    row_write(image, TREE_LEASES, &cleared);
    free(used);
}
