/* Values that lie outside their rows, in a file that has bins (store/layout.h).
 *
 * Such a value is written once, into a bin: a numbered page in the database
 * `meta`. The row of its version or chunk has only its place, so moving that
 * row to `history` or relinking it copies no value.
 *
 * Small values share a bin, and a value larger than a page has its own. A bin
 * is two rows: a list of its live values, and their bytes. Neighbours whose
 * live values fit into one page are merged under the later number. A value is
 * therefore in the first bin from its place on, and its place never changes.
 *
 * The row proves that the value must exist, and has its checksum. Places belong
 * to one file, and never leave it. */
#ifndef STORE_BACKEND_BINS_H
#define STORE_BACKEND_BINS_H

#include "lib/base/codec.h"
#include "store/backend/state.h"
#include "store/backend/tree.h"

static inline bool bins_take(const struct bin_totals *t, uint64_t value_size)
{
    return t->size_min > 0 && value_size >= t->size_min;
}

/* The database `meta` in a transaction. */
struct tree bins_of(const struct lmdb_env *e, MDB_txn *txn);

enum bins_access {
    BINS_READ,
    BINS_PROBE,  /* ST_BUSY if a page that leads to the bin is not in memory */
    BINS_VERIFY, /* also compares the checksum of the bin's list */
};

/* Sets value->data for a value of that size. The caller verifies the bytes. */
enum status bins_find(const struct tree *bins, uint64_t place,
                      enum bins_access access, struct bytes *value,
                      struct fault *reterr) MUST_USE;
/* Finds and verifies the value of any row, and clears the row's place. */
enum status row_take_value(const struct tree *bins, struct row *row,
                           enum bins_access access,
                           struct fault *reterr) MUST_USE;

/* --- for bins_write.c and view.c; store/FORMAT.md has the layout --- */

#define BIN_SLOTS      32u /* a place is a bin's number times this, plus a slot */
#define BIN_KEY_SIZE   10u
#define BIN_LIST_HEAD  4u
#define BIN_ENTRY_SIZE 12u

enum bin_part { BIN_LIST, BIN_BYTES };

/* A bin in the file. Its bytes are borrowed until the next write. */
struct bin {
    uint64_t number; /* 0: there is none */
    struct bytes entries, bytes;
};

/* The bins that the lookups of one read transaction have found, which saves
 * later ones the descent from the root. Each has the number that was asked for,
 * and lies in the slot that this number selects. */
struct bin_cache {
    struct bin slots[1024];
};

struct bin_entry {
    uint64_t place;
    size_t offset, size; /* the size is at most UINT16_MAX */
};

static inline struct bin_entry bin_entry_at(const struct bin *b, size_t at)
{
    const uint8_t *entry = b->entries.data + at;
    const uint32_t both = get_u32(entry + sizeof(uint64_t));
    return (struct bin_entry){get_u64(entry), both & UINT16_MAX, both >> 16};
}

MDB_val bin_key(uint8_t to[BIN_KEY_SIZE], uint64_t number, enum bin_part part);
uint32_t bin_list_crc(uint64_t number, struct bytes entries);
/* Reports damage. */
enum status bin_corrupt(const struct tree *bins, struct fault *reterr) MUST_USE;

enum bin_side { BIN_FROM, BIN_BEFORE };
/* The first bin from this number on, or the last before it, with a verified
 * list. */
enum status bin_seek(const struct tree *bins, uint64_t number,
                     enum bin_side side, struct bin *ret,
                     struct fault *reterr) MUST_USE;

#endif
