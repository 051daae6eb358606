/* Bounds the work and the memory that hard links can cause.
 *
 * A linked file's value is stored once, but ranges, watches and etcd-format
 * snapshots contain it once for each name. The quota therefore does not bound
 * their size. So the store limits a file's linked bytes: the size of its value
 * and attribute record, times the number of its names. */
#ifndef STORE_MVCC_LINK_COST_H
#define STORE_MVCC_LINK_COST_H

#include "store/internal.h"

/* The limit on one file's linked bytes. New links are refused beyond half of
 * the limit, so that the file can still grow. */
#define LINKED_BYTES_MAX (UINT64_C(2) << 30)
/* Before this format, the limit applies to all files together, and a linked
 * value shorter than FILE_PIECED_MIN is stored once for each name. */
#define FORMAT_LINKS_PER_FILE 5
/* A shorter value takes no more space than a reference to a chunk. */
#define LINKED_PIECED_MIN 16U

/* The estimated cost that hard links add to a transaction. It covers the
 * operations on single keys, in all branches. */
struct link_cost {
    uint64_t written; /* size of the new versions of hard-linked keys */
    uint64_t growth;  /* increase of the linked bytes of all files */
    bool adds_names;
    bool exceeds; /* a file grows beyond its own limit */
};

enum status link_cost_of(const struct store *s, const struct kv_txn_spec *txn,
                         struct link_cost *ret, struct fault *reterr) MUST_USE;
bool link_cost_fits(const struct store *s, const struct link_cost *cost);
/* Returns link_cost.written, or 0 if the store cannot be read. */
uint64_t link_cost_written(const struct store *s,
                           const struct kv_txn_spec *txn);

/* Returns the size from which the names of a file share its value. */
size_t linked_pieced_min(const struct store *s);

/* Returns how much one hard link with this version counts towards
 * LINKED_BYTES_MAX. */
static inline uint64_t linked_bytes_of(const struct version *v)
{
    return (v->pieced ? v->value_size : v->value.size) + v->attrs.size;
}
/* Returns the linked bytes of all files together. */
uint64_t linked_bytes(const struct store *s);
enum status linked_bytes_change(struct store *s, uint64_t removed,
                                uint64_t added, struct fault *reterr) MUST_USE;

#endif
