/* Speeds up long scans: prefetches leaves into the processor's cache, and reads
 * runs of rows straight from them. */

#include "store/backend/page_walk.h"
#include "store/backend/stalls.h"

#define CACHE_LINE   64u
#define LEAVES_AHEAD 3u

void glance_warm_leaf(const struct glance *g, size_t row_bytes)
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
    __asm__ volatile(""); /* as in glance_warm_leaf() */
}

uint32_t glance_warm(struct glance *g, const struct file_map *m, uint64_t root,
                     struct bytes key, size_t row_bytes)
{
    bool exact;
    if (g->depth == 0 && m != NULL && m->base != NULL) {
        g->map = m;
        (void)glance_descend(g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact);
    }
    if (m == NULL || g->depth < 2) {
        return UINT32_MAX;
    }
    const struct glance_level leaf = g->levels[g->depth - 1];
    g->levels[g->depth - 1].at = leaf.count;
    if (!glance_move(g, g->depth, true) || g->depth < 2) {
        return UINT32_MAX;
    }
    glance_warm_leaf(g, row_bytes);
    /* The previous call has loaded the numbers of these overflow pages. */
    warm_overflow_pages(m, &leaf);
    return leaf.at < leaf.count ? leaf.count - leaf.at : 1;
}

/* Returns the start of the data of the leaf's node, or NULL if its first 8
 * bytes are out of bounds or not resident, or after a stall. */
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
    return page != NULL && !stalls_peek(m, 1) &&
                   (m->memory == NULL || file_map_is_resident(m, page, 1))
               ? page + PAGE_HEAD
               : NULL;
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
        !glance_descend(&g, root, GLANCE_DEPTH_MAX, SIDE_KEY, key, &exact) ||
        !exact) {
        return 0;
    }
    for (uint32_t i = g.levels[g.depth - 1].at + 1;; i = 0) {
        const struct glance_level leaf = g.levels[g.depth - 1];
        const uint8_t *last = node_at(m, leaf.page, leaf.count - 1);
        g.levels[g.depth - 1].at = leaf.count;
        if (last == NULL || stalls_peek(m, 1) ||
            (end.size > 0 && bytes_compare(key_of(last), end) >= 0) ||
            !glance_move(&g, g.depth, true) || g.depth < 2) {
            return rows;
        }
        glance_warm_leaf(&g, key.size + 8);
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
