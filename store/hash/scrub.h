/* Verifies every row of the store's file, including history and values that
 * nobody reads, a slice at a time. Each slice has a short read transaction of
 * its own, so a pass may take hours without making the file grow. */
#ifndef STORE_HASH_SCRUB_H
#define STORE_HASH_SCRUB_H

#include "store/store.h"

/* A zeroed one is at the start of a pass. */
struct store_scrub {
    int tree; /* the next slice begins here */
    struct buf key;
    struct store *view; /* during a slice */
};

/* Begins and ends a slice, on the loop. Neither touches the disk. */
void store_scrub_begin(struct store_scrub *c, struct store *s);
void store_scrub_end(struct store_scrub *c);
/* Reads about that many bytes; on any thread. Returns true if the pass is over,
 * because all rows were read or one cannot be: see store_damage(). */
bool store_scrub_run(struct store_scrub *c, uint64_t bytes);
void store_scrub_fini(struct store_scrub *c);

#endif
