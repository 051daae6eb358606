/* Puts values into bins (bins.h), and removes them, within one transaction. */
#ifndef STORE_BACKEND_BINS_WRITE_H
#define STORE_BACKEND_BINS_WRITE_H

#include "lib/base/arena.h"
#include "store/backend/bins.h"

struct packer {
    struct tree bins;
    struct bin_totals *totals;
    struct new_bin *list;
    size_t count, capacity;
    /* One for each tree, or an old version that soon goes would share a page
     * with a current one. */
    struct shelf *shelves;
    struct arena copies;
    uint64_t *drops; /* places */
    size_t drops_count, drops_capacity;
};

void packer_begin(struct packer *p, const struct lmdb_env *e, MDB_txn *txn,
                  struct bin_totals *totals);
/* Gives a place to the value of a row for this tree, unless it should stay in
 * the row. The value is borrowed until packer_write(). */
void packer_add(struct packer *p, int tree, struct row *row);
/* The same for a value that does not last so long. */
void packer_add_copy(struct packer *p, int tree, struct row *row);
/* Writes the new bins. Their values cannot be read before. */
enum status packer_write(struct packer *p, struct fault *reterr) MUST_USE;
/* The row moves from `current` to `history`. */
void packer_retire(struct packer *p, const struct row *row);
/* The row is deleted from this tree. */
void packer_drop(struct packer *p, int tree, const struct row *row);
/* At the end of a flush: removes the dropped values, and merges their bins. */
enum status packer_end(struct packer *p, struct fault *reterr) MUST_USE;
void packer_fini(struct packer *p); /* a zeroed one is fine */

#endif
