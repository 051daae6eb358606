#include "store/backend/page_walk.h"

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
        const int order = node == NULL ? 0 : key_compare(key_of(node), key);
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
        *ret_exact = order == 0;
    }
    return high < low ? low : high;
}

/* Ends the probe at the end of the tree, or at a page that looks damaged.
 * Returns true ("resident"), so that LMDB performs the lookup and reports any
 * error. */
static bool stop_probe(struct glance *g)
{
    g->depth = 0;
    return true;
}

bool glance_descend(struct glance *g, uint64_t number, unsigned depth_max,
                    enum side side, struct bytes key, bool *ret_exact)
{
    const struct file_map *m = g->map;
    *ret_exact = false;
    for (;;) {
        const uint8_t *page = page_at(m, number);
        if (page == NULL || g->depth == GLANCE_DEPTH_MAX) {
            return stop_probe(g);
        }
        if (m->memory != NULL && !file_map_is_resident(m, page, m->page_size)) {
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

bool glance_move(struct glance *g, unsigned depth_max, bool forward)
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
                            : glance_descend(g, child_of(node), depth_max,
                                             forward ? SIDE_FIRST : SIDE_LAST,
                                             BYTES_NONE, &exact);
    }
    return stop_probe(g);
}

bool glance_take(struct glance *g, struct bytes *ret_key,
                 struct bytes *ret_data)
{
    const struct file_map *m = g->map;
    if (g->depth > 0 &&
        g->levels[g->depth - 1].at >= g->levels[g->depth - 1].count) {
        (void)glance_move(g, g->depth, true);
    }
    if (g->depth == 0) {
        return false;
    }
    struct glance_level *leaf = &g->levels[g->depth - 1];
    const uint8_t *node = node_at(m, leaf->page, leaf->at++);
    if (node == NULL) {
        return false;
    }
    *ret_key = key_of(node);
    *ret_data = (struct bytes){ret_key->data + ret_key->size, get_u32(node)};
    const size_t room = (size_t)(leaf->page + m->page_size - ret_data->data);
    if ((get_u16(node + 4) & NODE_BIG) == 0) {
        return ret_data->size <= room;
    }
    const uint64_t number =
        room < sizeof number ? m->pages : get_u64(ret_data->data);
    if (number >= m->pages) {
        return false;
    }
    ret_data->data = page_at(m, number) + PAGE_HEAD;
    return PAGE_HEAD + ret_data->size <= (m->pages - number) * m->page_size;
}
