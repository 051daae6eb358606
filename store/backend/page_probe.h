/* Which pages of the store's file a look-up is going to read, found without
 * reading any that memory lacks.
 *
 * LMDB reads through a map of its file: what is not in memory holds whoever
 * reads until the disk has answered.  Who must not be held asks the trees here
 * first (store.h: struct store_memory), in LMDB's own order of pages.  A glance
 * decides nothing: what it finds odd it calls present, and LMDB and the
 * checksums of rows judge it.
 */
#ifndef STORE_BACKEND_PAGE_PROBE_H
#define STORE_BACKEND_PAGE_PROBE_H

#include "store/backend/lmdb_env.h"
#include "store/store.h"

/* Deeper trees are looked at no further. */
#define GLANCE_DEPTH_MAX 10

/* The file as a view has it. */
struct file_map {
    struct store_memory *memory; /* NULL: whoever reads may be held */
    unsigned ahead;              /* pages to ask for beside a missing one */
    const uint8_t *base;         /* NULL: not known */
    uint64_t pages;              /* how many there are */
    size_t page_size;
};

/* A place among the rows: a page of each level, and where it stands there. */
struct glance {
    const struct file_map *map;
    unsigned depth; /* 0: nowhere */
    struct glance_level {
        const uint8_t *page;
        uint32_t at, count;
    } levels[GLANCE_DEPTH_MAX];
};

/* Whether memory has what lies there. Bytes that are not the map's it has. */
bool file_map_has(const struct file_map *m, struct bytes bytes);

/* To the first row at or behind the key, as LMDB has keys.  False: memory lacks
 * something of it, or of the row before it where the key has none. */
bool glance_seek(struct glance *g, const struct file_map *m, uint64_t root,
                 struct bytes key);
/* To the next row; likewise. */
bool glance_next(struct glance *g);

#endif
