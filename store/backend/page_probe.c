/* LMDB's pages (format 1 of LMDB 0.9), looked at beside it.
 *
 * A page:  0 u64 its number;  10 u16 what it is;  12 u16 the end of the table
 *          that follows the head: u16 16.., where in the page each node is
 * A node:  0 u32 size of the data;  4 u16 flags;  6 u16 size of the key;  8 the
 *          key, the data.  In a branch the first six bytes are a page's number,
 *          and the first key counts as less than all others.
 * Data that is BIG is the number of the first of the pages that have it.
 */

#include "store/backend/page_probe.h"

#include "lib/base/codec.h"

#define PAGE_HEAD 16u
#define NODE_HEAD 8u

#define PAGE_BRANCH 1u
#define PAGE_LEAF   2u
#define NODE_BIG    1u

/* Asked for at once when the beginning of large data is missing. */
#define BIG_BYTES ((size_t)128 << 10)

static uint32_t get_u16(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8;
}

/* --- the map --- */

static bool has(const struct file_map *m, const uint8_t *at, size_t size)
{
    const bool all =
        m->memory->has(m->memory, at, (uint64_t)(at - m->base), size);
    m->memory->lacked |= !all;
    return all;
}

bool file_map_has(const struct file_map *m, struct bytes bytes)
{
    if (m->memory == NULL || m->base == NULL || bytes.size < m->page_size / 4) {
        return true; /* what is small has been seen with its row */
    }
    const uint64_t offset = (uintptr_t)bytes.data - (uintptr_t)m->base;
    const uint64_t end = m->pages * m->page_size;
    return offset >= end || bytes.size > end - offset ||
           has(m, bytes.data, bytes.size);
}

/* NULL: there is no such page. */
static const uint8_t *page_at(const struct file_map *m, uint64_t number)
{
    return number < m->pages ? m->base + number * m->page_size : NULL;
}

/* --- nodes --- */

/* NULL: it lies outside its page. */
static const uint8_t *node_at(const struct file_map *m, const uint8_t *page,
                              uint32_t i)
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

/* Of the nodes from `from` on, how many there are before the key. */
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

/* Whether memory has the beginning of a node's large data, so many bytes of it
 * at most; small data is in the page. */
static bool has_data(const struct file_map *m, const uint8_t *page, uint32_t i,
                     size_t size_max)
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
    return has(m, data, size < left ? size : left);
}

/* --- places --- */

/* There is nothing more to say: an end, or what LMDB has to judge. */
static bool lose(struct glance *g)
{
    g->depth = 0;
    return true;
}

enum side { SIDE_KEY, SIDE_FIRST, SIDE_LAST };

/* From that page down to a row: the first at or behind the key, the first of
 * all, or the last; or no deeper than that. */
static bool go_down(struct glance *g, uint64_t number, unsigned depth_max,
                    enum side side, struct bytes key, bool *ret_exact)
{
    const struct file_map *m = g->map;
    *ret_exact = false;
    for (;;) {
        const uint8_t *page = page_at(m, number);
        if (page == NULL || g->depth == GLANCE_DEPTH_MAX) {
            return lose(g);
        }
        if (!has(m, page, m->page_size)) {
            return false;
        }
        const uint32_t table = get_u16(page + 12);
        const uint32_t flags = get_u16(page + 10);
        const bool is_leaf = (flags & PAGE_LEAF) != 0;
        if (get_u64(page) != number || table <= PAGE_HEAD ||
            table > m->page_size || (flags & (PAGE_LEAF | PAGE_BRANCH)) == 0) {
            return lose(g);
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
            return lose(g);
        }
        number = child_of(node);
    }
}

/* To the next place of that level, or the one before; to the first or last one
 * below it. */
static bool go_aside(struct glance *g, unsigned depth_max, bool forward)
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
        return node == NULL ? lose(g)
                            : go_down(g, child_of(node), depth_max,
                                      forward ? SIDE_FIRST : SIDE_LAST,
                                      BYTES_NONE, &exact);
    }
    return lose(g);
}

/* It stands above a page that is missing: asks for those behind that. */
static void ask_ahead(struct glance *g)
{
    const struct file_map *m = g->map;
    const unsigned parents = g->depth;
    for (unsigned i = 0; i < m->ahead; i++) {
        if (!go_aside(g, parents, true) || g->depth == 0) {
            return;
        }
        const struct glance_level *l = &g->levels[g->depth - 1];
        const uint8_t *node = node_at(m, l->page, l->at);
        const uint8_t *page = node == NULL ? NULL : page_at(m, child_of(node));
        if (page != NULL) {
            (void)has(m, page, m->page_size);
        }
    }
}

/* Whether memory has the head of the row there.  If not, it is asked for all
 * that whoever reads on will want, and the place is lost. */
static bool has_row(struct glance *g)
{
    const struct file_map *m = g->map;
    const struct glance_level *l = &g->levels[g->depth - 1];
    if (has_data(m, l->page, l->at, PAGE_HEAD + 1)) {
        return true;
    }
    for (unsigned i = 0; i <= m->ahead && g->depth > 0; i++) {
        l = &g->levels[g->depth - 1];
        (void)has_data(m, l->page, l->at, BIG_BYTES);
        if (!go_aside(g, g->depth, true)) {
            ask_ahead(g);
            break;
        }
    }
    return false;
}

/* Behind the last row of a leaf stands the first one of the next. */
static bool settle(struct glance *g)
{
    if (g->depth == 0) {
        return true;
    }
    const struct glance_level *leaf = &g->levels[g->depth - 1];
    if (leaf->at >= leaf->count && !go_aside(g, g->depth, true)) {
        ask_ahead(g);
        return false;
    }
    return g->depth == 0 || has_row(g);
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
    if (!go_down(g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact)) {
        ask_ahead(g);
        return false;
    }
    struct glance before;
    if (!exact) {
        before = *g;
    }
    if (!settle(g)) {
        return false;
    }
    if (exact || before.depth == 0) {
        return true;
    }
    /* Rows are linked: that a key has none is seen from its neighbours. */
    return go_aside(&before, before.depth, false) &&
           (before.depth == 0 || has_row(&before));
}

bool glance_next(struct glance *g)
{
    if (g->depth == 0 || g->map->memory == NULL) {
        return true;
    }
    g->levels[g->depth - 1].at++;
    return settle(g);
}
