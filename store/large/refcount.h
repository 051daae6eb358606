/* How often pieces are named: what a flush changes, or what an incoming state
 * has. */
#ifndef STORE_LARGE_REFCOUNT_H
#define STORE_LARGE_REFCOUNT_H

#include "store/backend/flush.h"
#include "store/large/chunks.h"

struct counted_piece {
    struct hmap_node node;
    struct counted_piece *next; /* of all */
    struct piece piece;         /* the longest prefix that is named */
    struct piece row;           /* of an incoming state: what its row holds */
    bool released;              /* a list whose entries are no longer counted */
    int64_t count;              /* named more often by so many; less: below 0 */
    unsigned rows;              /* of enum piece_row: those that were seen */
};

/* A zeroed one is empty. */
struct counted {
    struct hmap by_id;
    struct counted_piece *all;
    struct arena arena;
};
void counted_fini(struct counted *c);
/* NULL: not named. */
struct counted_piece *counted_find(const struct counted *c, uint64_t id);
/* Adds it if it is missing. */
struct counted_piece *counted_get(struct counted *c, uint64_t id);
/* All pieces of a list; false: it names one as another than before. */
bool counted_add(struct counted *c, struct bytes list, int count);

/* Those of stagings (staged.c); false: the record cannot be read. */
bool staged_count(const struct state_records *records, struct counted *c);

/* The version in this row goes. */
enum status counted_forget(struct counted *c, const struct tree *t,
                           const struct row *row,
                           struct fault *reterr) MUST_USE;

/* Within the flush's transaction: the pieces that are new and named are
 * written; later, when all is counted, the counts are, and what nobody names
 * goes. */
enum status counted_write_new(struct store_flush *f,
                              struct fault *reterr) MUST_USE;
enum status counted_settle(struct store_flush *f,
                           struct fault *reterr) MUST_USE;

#endif
