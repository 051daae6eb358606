/* Lets long work on the store's file notice that it waits for the disk.
 *
 * Slices are sized for pages in memory, and take seconds if each page faults.
 * Probing the pages (page_probe.h) would slow down a warm store. So the work
 * only counts the pages that it may have touched, and now and then asks the
 * host whether faults have blocked it: a stall. */
#ifndef STORE_BACKEND_STALLS_H
#define STORE_BACKEND_STALLS_H

#include "store/backend/page_probe.h"

#define STALL_POLL_PAGES   16u /* between two calls of has_stalled() */
#define STALL_LOOKUP_PAGES 8u  /* for one version of a key, in two trees */

/* Counts the pages, and returns true if there is a stall. The stall stays, for
 * the caller that can yield. */
static inline bool stalls_peek(const struct file_map *map, unsigned pages)
{
    struct store_memory *m = map->stalls;
    if (m == NULL) {
        return false;
    }
    m->unpolled_pages += pages;
    if (m->unpolled_pages >= STALL_POLL_PAGES) {
        m->unpolled_pages = 0;
        m->is_stalled |= m->has_stalled(m);
    }
    return m->is_stalled;
}

/* Like stalls_peek(), but ends the stall. */
static inline bool stalls_take(const struct file_map *map, unsigned pages)
{
    if (!stalls_peek(map, pages)) {
        return false;
    }
    map->stalls->is_stalled = false;
    return true;
}

#endif
