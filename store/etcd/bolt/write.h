/* Writes a bbolt file sequentially, so that it can be streamed (store-B3).
 *
 * The first pages of a file point to everything else, so the layout is planned
 * from an upper bound on each bucket's size. Unused space is left empty, and
 * bbolt treats it as free pages. Small buckets are passed whole. Large buckets
 * are passed row by row, and may be interleaved.
 *
 * The writer keeps one page (about 48 KiB, or one row) in memory for each level
 * of each large bucket. */
#ifndef STORE_ETCD_BOLT_WRITE_H
#define STORE_ETCD_BOLT_WRITE_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define BOLT_BUCKETS_MAX   32u
#define BOLT_ROWS_MAX      65534u /* the most rows in a small bucket */
#define BOLT_KEY_MAX       32768u /* bbolt's limit; a key is never empty */
#define BOLT_LARGE_KEY_MAX 256u   /* the longest key in a large bucket */

struct bolt_row {
    struct bytes key, value;
};

struct bolt_plan {
    const char *name; /* the bucket's name; plans must be sorted by it */
    /* For a small bucket, its rows in key order. NULL for a large bucket. */
    const struct bolt_row *rows;
    size_t rows_count;
    /* For a large bucket, upper bounds on the number of rows, on the total size
     * of keys and values, and on the size of a key. */
    uint64_t rows_max, bytes_max;
    size_t key_max;
    /* The largest size of a key plus its value, and a lower bound on the number
     * of rows. They determine the space reserved for the root, which holds the
     * row itself if the bucket has only one. */
    uint64_t row_max, rows_min;
};

struct bolt_writer;

/* Appends the start of the file to `to`. The plans need not outlive this
 * call. */
struct bolt_writer *bolt_writer_new(const struct bolt_plan *plans, size_t count,
                                    struct buf *to);
void bolt_writer_free(struct bolt_writer *w); /* accepts NULL */
/* Returns the size of the finished file. */
uint64_t bolt_writer_size(const struct bolt_writer *w);

/* Adds a row to a large bucket; keys must ascend. `plan` is the bucket's index
 * in the plans given to bolt_writer_new(). Appends full pages to `to`. Returns
 * false if the row would exceed a bound in that plan. */
bool bolt_writer_put(struct bolt_writer *w, size_t plan, struct bytes key,
                     struct bytes value, struct buf *to) MUST_USE;
/* After the last row, call this repeatedly until *ret_done. Returns false if
 * the rows exceeded the bounds in their bucket's bolt_plan. */
bool bolt_writer_end(struct bolt_writer *w, struct buf *to,
                     bool *ret_done) MUST_USE;

#endif
