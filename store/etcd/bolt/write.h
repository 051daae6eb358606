/* Writing a bbolt file from its beginning to its end, for streams.
 *
 * The first pages of a file say where everything is, so the places are laid out
 * from what each bucket will have at most; what it has less is left empty.
 * bbolt takes such pages for free ones.  Small buckets are given whole, large
 * ones row by row, in turn with each other as it suits.
 *
 * Memory   a page (some 48 KiB, or a row) for each level of each large bucket
 */
#ifndef STORE_ETCD_BOLT_WRITE_H
#define STORE_ETCD_BOLT_WRITE_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define BOLT_BUCKETS_MAX   32u
#define BOLT_ROWS_MAX      65534u /* of a small one */
#define BOLT_KEY_MAX       32768u /* bbolt's limit; a key is never empty */
#define BOLT_LARGE_KEY_MAX 256u   /* in a large bucket */

struct bolt_row {
    struct bytes key, value;
};

struct bolt_plan {
    const char *name; /* buckets come in order of their names */
    /* A small one: its rows, in order of keys; or NULL: */
    const struct bolt_row *rows;
    size_t rows_count;
    /* A large one: at most so many rows, with so many bytes of keys and values
     * in all, and no key longer than that. */
    uint64_t rows_max, bytes_max;
    size_t key_max;
    /* Its longest key and value together, and the rows that it has for certain.
     * A single row must be in the root, whose size is set in advance. */
    uint64_t row_max, rows_min;
};

struct bolt_writer;

/* Appends the file's beginning. The plans are not needed afterwards. */
struct bolt_writer *bolt_writer_new(const struct bolt_plan *plans, size_t count,
                                    struct buf *to);
void bolt_writer_free(struct bolt_writer *w); /* NULL is fine */
/* Bytes of the whole file. */
uint64_t bolt_writer_size(const struct bolt_writer *w);

/* The next row of the plan's bucket, by the plan's number, with a key that is
 * greater than the one before.  Pages that are full are appended.  False: there
 * is more than was planned. */
bool bolt_writer_put(struct bolt_writer *w, size_t plan, struct bytes key,
                     struct bytes value, struct buf *to) MUST_USE;
/* After the last row, again and again until *ret_done.  False as above. */
bool bolt_writer_end(struct bolt_writer *w, struct buf *to,
                     bool *ret_done) MUST_USE;

#endif
