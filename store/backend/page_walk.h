/* Walks LMDB's pages (format 1 of LMDB 0.9) without calling LMDB.
 *
 * A page has these fields, by offset:
 *   0   u64 page number
 *   10  u16 flags
 *   12  u16 end of the node table
 *   16  the node table: a u16 offset for each node
 *
 * A node has these:
 *   0   u32 data size
 *   4   u16 flags
 *   6   u16 key size
 *   8   the key, then the data
 *
 * In a branch page, a node's first six bytes are a child's page number, and the
 * first key sorts below all others. With NODE_BIG, the data is the number of
 * the first overflow page. */
#ifndef STORE_BACKEND_PAGE_WALK_H
#define STORE_BACKEND_PAGE_WALK_H

#include "lib/base/codec.h"
#include "store/backend/page_probe.h"

#define PAGE_HEAD 16u
#define NODE_HEAD 8u

#define PAGE_BRANCH 1u
#define PAGE_LEAF   2u
#define NODE_BIG    1u

static inline uint32_t get_u16(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8;
}

static inline bool file_map_is_resident(const struct file_map *m,
                                        const uint8_t *at, size_t size)
{
    const bool all =
        m->memory->has(m->memory, at, (uint64_t)(at - m->base), size);
    m->memory->lacked |= !all;
    m->memory->misses += !all;
    m->memory->progress += !m->memory->lacked;
    return all;
}

/* Returns NULL if there is no such page. */
static inline const uint8_t *page_at(const struct file_map *m, uint64_t number)
{
    return number < m->pages ? m->base + number * m->page_size : NULL;
}

/* Returns NULL if the node lies outside its page. */
static inline const uint8_t *node_at(const struct file_map *m,
                                     const uint8_t *page, uint32_t i)
{
    const size_t at = get_u16(page + PAGE_HEAD + 2 * (size_t)i);
    return at + NODE_HEAD <= m->page_size &&
                   at + NODE_HEAD + get_u16(page + at + 6) <= m->page_size
               ? page + at
               : NULL;
}

static inline struct bytes key_of(const uint8_t *node)
{
    return (struct bytes){node + NODE_HEAD, get_u16(node + 6)};
}

/* As bytes_compare(). Short keys of one size, as those of bins, need no call:
 * two overlapping numbers cover them. */
static inline int key_compare(struct bytes a, struct bytes b)
{
    const size_t word = sizeof(uint64_t);
    if (a.size != b.size || a.size < word || a.size > 2 * word) {
        return bytes_compare(a, b);
    }
    const size_t at = memcmp(a.data, b.data, word) == 0 ? a.size - word : 0;
    const uint64_t x = get_u64_be(a.data + at), y = get_u64_be(b.data + at);
    return (x > y) - (x < y);
}

static inline uint64_t child_of(const uint8_t *node)
{
    return get_u32(node) | (uint64_t)get_u16(node + 4) << 32;
}

enum side { SIDE_KEY, SIDE_FIRST, SIDE_LAST };

/* Descends from page `number`, at most to depth_max. `side` selects the first
 * row at or after the key, the first row or the last row. Returns false if a
 * page is not resident. */
bool glance_descend(struct glance *g, uint64_t number, unsigned depth_max,
                    enum side side, struct bytes key, bool *ret_exact);

/* Moves to the next or previous node at depth_max, climbing up and descending
 * again where a page ends. Returns false if a page is not resident. */
bool glance_move(struct glance *g, unsigned depth_max, bool forward);

/* Returns the row at the cursor, or the next one if the cursor is past the end
 * of its leaf, and steps past that row. Returns false if there is none, or if
 * it lies outside the file. The map must not probe its pages. */
bool glance_take(struct glance *g, struct bytes *ret_key,
                 struct bytes *ret_data);

/* Prefetches the first row_bytes of each row in the cursor's leaf into the
 * processor's cache, and the node table of a later leaf. */
void glance_warm_leaf(const struct glance *g, size_t row_bytes);

#endif
