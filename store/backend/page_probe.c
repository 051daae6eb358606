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

#include "store/backend/page_probe.h"

#include "lib/base/codec.h"

#define PAGE_HEAD 16u
#define NODE_HEAD 8u

#define PAGE_BRANCH 1u
#define PAGE_LEAF   2u
#define NODE_BIG    1u

/* How many bytes of an overflow value are prefetched if its first page is not
 * resident. */
#define BIG_BYTES ((size_t)128 << 10)

#define CACHE_LINE   64u
#define LEAVES_AHEAD 3u

static uint32_t get_u16(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8;
}

/* --- accessing the pages of the mapped file --- */

static bool is_resident(const struct file_map *m, const uint8_t *at,
                        size_t size)
{
    const bool all =
        m->memory->has(m->memory, at, (uint64_t)(at - m->base), size);
    m->memory->lacked |= !all;
    return all;
}

bool file_map_has(const struct file_map *m, struct bytes bytes)
{
    if (m->memory == NULL || m->base == NULL || bytes.size < m->page_size / 4) {
        /* A small value lies in its row's page, which was already probed. */
        return true;
    }
    const uint64_t offset = (uintptr_t)bytes.data - (uintptr_t)m->base;
    const uint64_t end = m->pages * m->page_size;
    return offset >= end || bytes.size > end - offset ||
           is_resident(m, bytes.data, bytes.size);
}

/* Returns NULL if there is no such page. */
static const uint8_t *page_at(const struct file_map *m, uint64_t number)
{
    return number < m->pages ? m->base + number * m->page_size : NULL;
}

/* --- B-tree nodes --- */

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

static uint64_t child_of(const uint8_t *node)
{
    return get_u32(node) | (uint64_t)get_u16(node + 4) << 32;
}

/* Returns the index of the first node in [from, count) whose key is not less
 * than `key`, or `count`. */
static uint32_t find(const struct file_map *m, const uint8_t *page,
                     uint32_t from, uint32_t count, struct bytes key,
                     bool *ret_exact)
{
    uint32_t low = from;
    uint32_t high = count;
    *ret_exact = false;
    while (low < high && !*ret_exact) {
        const uint32_t middle = low + (high - low) / 2;
        const uint8_t *node = node_at(m, page, middle);
        const int order =
            node == NULL
                ? 0
                : bytes_compare(
                      (struct bytes){node + NODE_HEAD, get_u16(node + 6)}, key);
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
        *ret_exact = order == 0;
    }
    return high < low ? low : high;
}

/* Whether the first size_max bytes of a node's overflow pages are resident.
 * Returns true for data that is stored in the node itself. */
static bool data_is_resident(const struct file_map *m, const uint8_t *page,
                             uint32_t i, size_t size_max)
{
    const uint8_t *node = node_at(m, page, i);
    if (node == NULL || (get_u16(node + 4) & NODE_BIG) == 0) {
        return true;
    }
    const uint8_t *at = node + NODE_HEAD + get_u16(node + 6);
    if (at + 8 > page + m->page_size) {
        return true;
    }
    const uint64_t number = get_u64(at);
    const uint8_t *data = page_at(m, number);
    if (data == NULL) {
        return true;
    }
    const uint64_t left = (m->pages - number) * m->page_size;
    size_t size = PAGE_HEAD + (size_t)get_u32(node);
    size = size < size_max ? size : size_max;
    return is_resident(m, data, size < left ? size : left);
}

/* --- moving the cursor --- */

/* Ends the probe at the end of the tree, or at a page that looks damaged.
 * Returns true ("resident"), so that LMDB performs the lookup and reports any
 * error. */
static bool stop_probe(struct glance *g)
{
    g->depth = 0;
    return true;
}

enum side { SIDE_KEY, SIDE_FIRST, SIDE_LAST };

/* Descends from page `number`, at most to depth_max. `side` selects the first
 * row at or after the key, the first row or the last row. Returns false if a
 * page is not resident. */
static bool descend(struct glance *g, uint64_t number, unsigned depth_max,
                    enum side side, struct bytes key, bool *ret_exact)
{
    const struct file_map *m = g->map;
    *ret_exact = false;
    for (;;) {
        const uint8_t *page = page_at(m, number);
        if (page == NULL || g->depth == GLANCE_DEPTH_MAX) {
            return stop_probe(g);
        }
        if (m->memory != NULL && !is_resident(m, page, m->page_size)) {
            return false;
        }
        const uint32_t table = get_u16(page + 12);
        const uint32_t flags = get_u16(page + 10);
        const bool is_leaf = (flags & PAGE_LEAF) != 0;
        if (get_u64(page) != number || table < PAGE_HEAD + 2 ||
            table > m->page_size || (flags & (PAGE_LEAF | PAGE_BRANCH)) == 0) {
            return stop_probe(g);
        }
        struct glance_level *l = &g->levels[g->depth++];
        *l = (struct glance_level){page, 0, (table - PAGE_HEAD) / 2};
        if (side == SIDE_LAST) {
            l->at = l->count - 1;
        } else if (side == SIDE_KEY) {
            bool exact;
            l->at = find(m, page, is_leaf ? 0 : 1, l->count, key, &exact);
            l->at -= !is_leaf && !exact;
            *ret_exact = is_leaf && exact;
        }
        if (is_leaf || g->depth == depth_max) {
            return true;
        }
        const uint8_t *node = node_at(m, page, l->at);
        if (node == NULL) {
            return stop_probe(g);
        }
        number = child_of(node);
    }
}

/* Moves to the next or previous node at depth_max, climbing up and descending
 * again where a page ends. Returns false if a page is not resident. */
static bool move_sideways(struct glance *g, unsigned depth_max, bool forward)
{
    bool exact;
    for (; g->depth > 0; g->depth--) {
        struct glance_level *l = &g->levels[g->depth - 1];
        if (forward ? l->at + 1 >= l->count : l->at == 0) {
            continue;
        }
        l->at = forward ? l->at + 1 : l->at - 1;
        if (g->depth == depth_max) {
            return true;
        }
        const uint8_t *node = node_at(g->map, l->page, l->at);
        return node == NULL ? stop_probe(g)
                            : descend(g, child_of(node), depth_max,
                                      forward ? SIDE_FIRST : SIDE_LAST,
                                      BYTES_NONE, &exact);
    }
    return stop_probe(g);
}

/* Prefetches the pages that follow a non-resident page. The cursor must be at
 * that page's parent. */
static void read_ahead(struct glance *g)
{
    const struct file_map *m = g->map;
    const unsigned parents = g->depth;
    for (unsigned i = 0; i < m->ahead; i++) {
        if (!move_sideways(g, parents, true) || g->depth == 0) {
            return;
        }
        const struct glance_level *l = &g->levels[g->depth - 1];
        const uint8_t *node = node_at(m, l->page, l->at);
        const uint8_t *page = node == NULL ? NULL : page_at(m, child_of(node));
        if (page != NULL) {
            (void)is_resident(m, page, m->page_size);
        }
    }
}

/* Returns true if the header of the current row is resident in memory.
 * Otherwise prefetches that row, and the following rows in case a range is
 * being read, and returns false. The cursor's position is then undefined. */
static bool row_is_resident(struct glance *g)
{
    const struct file_map *m = g->map;
    const struct glance_level *l = &g->levels[g->depth - 1];
    if (data_is_resident(m, l->page, l->at, PAGE_HEAD + 1)) {
        return true;
    }
    for (unsigned i = 0; i <= m->ahead && g->depth > 0; i++) {
        l = &g->levels[g->depth - 1];
        (void)data_is_resident(m, l->page, l->at, BIG_BYTES);
        if (!move_sideways(g, g->depth, true)) {
            read_ahead(g);
            break;
        }
    }
    return false;
}

/* If the cursor is past the end of a leaf, moves it to the next leaf. Returns
 * whether the current row is resident. */
static bool probe_row(struct glance *g)
{
    if (g->depth == 0) {
        return true;
    }
    const struct glance_level *leaf = &g->levels[g->depth - 1];
    if (leaf->at >= leaf->count && !move_sideways(g, g->depth, true)) {
        read_ahead(g);
        return false;
    }
    return g->depth == 0 || row_is_resident(g);
}

bool glance_seek(struct glance *g, const struct file_map *m, uint64_t root,
                 struct bytes key)
{
    bool exact;
    g->map = m;
    g->depth = 0;
    if (m->memory == NULL || m->base == NULL || root == UINT64_MAX) {
        return true;
    }
    if (!descend(g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact)) {
        read_ahead(g);
        return false;
    }
    struct glance before;
    if (!exact) {
        before = *g;
    }
    if (!probe_row(g)) {
        return false;
    }
    if (exact || before.depth == 0) {
        return true;
    }
    /* To verify that a key is absent, the reader checks that the rows before
     * and after it are linked (store-S10), so the previous row must be resident
     * too. */
    return move_sideways(&before, before.depth, false) &&
           (before.depth == 0 || row_is_resident(&before));
}

/* Prefetches the first row_bytes of each row in the cursor's leaf into the
 * processor's cache, and the node table of a later leaf. */
static void warm_leaf(const struct glance *g, size_t row_bytes)
{
    const struct file_map *m = g->map;
    const struct glance_level *l = &g->levels[g->depth - 1], *parent = l - 1;
    const uint32_t ahead = parent->at + LEAVES_AHEAD;
    const uint8_t *later =
        ahead < parent->count ? node_at(m, parent->page, ahead) : NULL;
    if (later != NULL) {
        __builtin_prefetch(page_at(m, child_of(later)));
    }
    const size_t average = m->page_size / l->count;
    const size_t size =
        NODE_HEAD + row_bytes < average ? NODE_HEAD + row_bytes : average;
    for (size_t i = 0; i < l->count; i++) {
        const uint8_t *node = l->page + get_u16(l->page + PAGE_HEAD + 2 * i);
        for (size_t at = 0; at < size; at += CACHE_LINE) {
            __builtin_prefetch(node + at);
        }
        __builtin_prefetch(node + size - 1);
    }
    /* GCC drops a call to a function that does nothing but prefetch. */
    __asm__ volatile("");
}

static void warm_overflow_pages(const struct file_map *m,
                                const struct glance_level *leaf)
{
    for (uint32_t i = leaf->at; i < leaf->count; i++) {
        const uint8_t *node = node_at(m, leaf->page, i);
        if (node != NULL && (get_u16(node + 4) & NODE_BIG) != 0) {
            const uint8_t *at = node + NODE_HEAD + get_u16(node + 6);
            if (at + 8 <= leaf->page + m->page_size) {
                __builtin_prefetch(page_at(m, get_u64(at)));
            }
        }
    }
    __asm__ volatile(""); /* as in warm_leaf() */
}

bool glance_next(struct glance *g, size_t row_bytes)
{
    if (g->depth == 0 || g->map->memory == NULL) {
        return true;
    }
    if (g->levels[g->depth - 1].at++ == 0 && g->depth > 1) {
        warm_leaf(g, row_bytes);
    }
    return probe_row(g);
}

uint32_t glance_warm(struct glance *g, const struct file_map *m, uint64_t root,
                     struct bytes key, size_t row_bytes)
{
    bool exact;
    if (g->depth == 0 && m != NULL && m->base != NULL) {
        g->map = m;
        (void)descend(g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact);
    }
    if (m == NULL || g->depth < 2) {
        return UINT32_MAX;
    }
    const struct glance_level leaf = g->levels[g->depth - 1];
    g->levels[g->depth - 1].at = leaf.count;
    if (!move_sideways(g, g->depth, true) || g->depth < 2) {
        return UINT32_MAX;
    }
    warm_leaf(g, row_bytes);
    /* The previous call has loaded the numbers of these overflow pages. */
    warm_overflow_pages(m, &leaf);
    return leaf.at < leaf.count ? leaf.count - leaf.at : 1;
}

/* Returns the start of the data of the leaf's node, or NULL if its first 8
 * bytes are out of bounds or not resident. */
static const uint8_t *data_of(const struct file_map *m, const uint8_t *leaf,
                              const uint8_t *node)
{
    const uint8_t *at = node + NODE_HEAD + get_u16(node + 6);
    if (at + 8 > leaf + m->page_size) {
        return NULL;
    }
    if ((get_u16(node + 4) & NODE_BIG) == 0) {
        return at;
    }
    const uint8_t *page = page_at(m, get_u64(at));
    return page != NULL && (m->memory == NULL || is_resident(m, page, 1))
               ? page + PAGE_HEAD
               : NULL;
}

static struct bytes key_of(const uint8_t *node)
{
    return (struct bytes){node + NODE_HEAD, get_u16(node + 6)};
}

uint32_t glance_rows(const struct file_map *m, uint64_t root, struct bytes key,
                     struct bytes end, uint32_t rows_max,
                     bool (*visit)(void *arg, struct bytes key,
                                   const uint8_t *data),
                     void *arg)
{
    struct glance g = {.map = m};
    bool exact;
    uint32_t rows = 0;
    if (m == NULL || m->base == NULL ||
        !descend(&g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact) || !exact) {
        return 0;
    }
    for (uint32_t i = g.levels[g.depth - 1].at + 1;; i = 0) {
        const struct glance_level leaf = g.levels[g.depth - 1];
        const uint8_t *last = node_at(m, leaf.page, leaf.count - 1);
        g.levels[g.depth - 1].at = leaf.count;
        if (last == NULL ||
            (end.size > 0 && bytes_compare(key_of(last), end) >= 0) ||
            !move_sideways(&g, g.depth, true) || g.depth < 2) {
            return rows;
        }
        warm_leaf(&g, key.size + 8);
        if ((get_u16(last + 4) & NODE_BIG) != 0) {
            warm_overflow_pages(m, &leaf);
        }
        for (; i < leaf.count; i++, rows++) {
            const uint8_t *node = node_at(m, leaf.page, i);
            const uint8_t *data = node != NULL && rows < rows_max
                                      ? data_of(m, leaf.page, node)
                                      : NULL;
            if (data == NULL || !visit(arg, key_of(node), data)) {
                return rows;
            }
        }
    }
}
