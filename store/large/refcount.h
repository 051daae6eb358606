/* Counts references to chunks: the changes in one flush, or the totals in an
 * imported snapshot. */
#ifndef STORE_LARGE_REFCOUNT_H
#define STORE_LARGE_REFCOUNT_H

#include "store/backend/flush.h"
#include "store/large/chunks.h"

struct counted_piece {
    struct hmap_node node;
    struct counted_piece *next; /* the next entry in the list counted.all */
    struct piece piece;         /* the chunk's longest referenced prefix */
    uint64_t slices_end;        /* the largest end of a referenced slice */
    struct piece row; /* in an import: what the chunk's row contains */
    /* True if this chunk holds a list of other chunks, and its references to
     * them have already been subtracted from their counts. */
    bool released;
    int64_t count; /* references added; negative if removed */
    unsigned rows; /* the chunk's rows found so far (enum piece_row bits) */
};

/* The reference counts of a set of chunks. A zeroed struct is empty. */
struct counted {
    struct hmap by_id;
    struct counted_piece *all;
    struct arena arena;
};
void counted_fini(struct counted *c);
/* Returns NULL if the chunk has no entry. */
struct counted_piece *counted_find(const struct counted *c, uint64_t id);
/* Returns the chunk's entry, and creates it if it is missing. */
struct counted_piece *counted_get(struct counted *c, uint64_t id);
/* Adds `count` references to each chunk of the list. Returns false if the list
 * is malformed, or contradicts an earlier reference to the same chunk. */
bool counted_add(struct counted *c, struct bytes list, int count);

/* Counts the references of staged values (staged.c). Returns false if their
 * record is malformed. */
bool staged_count(const struct state_records *records, struct counted *c);

/* Subtracts the references of a version row that is being deleted. */
enum status counted_forget(struct counted *c, const struct tree *t,
                           const struct row *row,
                           struct fault *reterr) MUST_USE;

/* Both run in the flush's transaction. counted_write_new() writes the new
 * chunks that are referenced. counted_settle() runs after all references are
 * counted: it writes the counts, and deletes the unreferenced chunks. */
enum status counted_write_new(struct store_flush *f,
                              struct fault *reterr) MUST_USE;
enum status counted_settle(struct store_flush *f,
                           struct fault *reterr) MUST_USE;

#endif
