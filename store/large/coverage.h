/* Tracks which bytes of each chunk the versions of a store refer to.
 *
 * A chunk that was split keeps the bytes that an edit has overwritten, even
 * after a compaction. An export replaces them by zeros, so that neither a
 * snapshot nor a defragmented store has them (store-S23). */
#ifndef STORE_LARGE_COVERAGE_H
#define STORE_LARGE_COVERAGE_H

#include "store/large/chunks.h"

/* A zeroed struct is empty. */
struct coverage {
    struct hmap chunks;
    struct arena arena;
};
void coverage_fini(struct coverage *c);

/* Adds the references of a version's verified row. `chunks` is the database
 * that has its nested lists. Adding a row again changes nothing. */
enum status coverage_add(struct coverage *c, const struct tree *chunks,
                         const struct row *version,
                         struct fault *reterr) MUST_USE;

/* Called for a verified row of the database `leases`, after all versions were
 * added. `image` is a copy of the whole row. If that is a chunk which versions
 * refer to, its other bytes become zeros. */
void coverage_clear_unused(const struct coverage *c, const struct row *row,
                           uint8_t *image);

#endif
