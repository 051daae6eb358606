/* Reads files of bbolt, the B+tree store in which etcd keeps its state.
 *
 * A file has buckets, and a bucket has sorted keys with values. Nothing in the
 * file is trusted: every offset, count and key order is checked, and a
 * violation returns ST_CORRUPT with the page number (store-B1).
 *
 * A cursor keeps only the pages on the path to its current key in memory. A
 * page with large values can have up to BOLT_PAGE_MAX bytes. Several cursors
 * may read one file. No threads are used. */
#ifndef STORE_ETCD_BOLT_READ_H
#define STORE_ETCD_BOLT_READ_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* The maximum sizes of a row, and of a page with its overflow pages. */
#define BOLT_ROW_MAX   ((uint64_t)1 << 30)
#define BOLT_PAGE_MAX  (BOLT_ROW_MAX + ((uint64_t)64 << 20))
#define BOLT_DEPTH_MAX 32u

/* The source of the file's bytes. */
struct bolt_source {
    /* Reads exactly `size` bytes at offset `at`, all within the source. */
    enum status (*read)(void *arg, uint64_t at, uint8_t *to, size_t size,
                        struct fault *reterr);
    void *arg;
    uint64_t size;
};

struct bolt_file {
    struct bolt_source source;
    uint32_t page_size;
    uint64_t root;        /* root page of the tree that lists the buckets */
    uint64_t pages_count; /* pages from this number on are unused */
    uint64_t txn;
};

/* Reads both meta pages, and uses the newer valid one.
 *   ST_CORRUPT  both are invalid, or the file is truncated
 *   other       an error of the source */
enum status bolt_open(struct bolt_file *ret, const struct bolt_source *source,
                      struct fault *reterr) MUST_USE;

struct bolt_bucket {
    uint64_t root;   /* the root's page number; 0 for an inline bucket */
    struct buf page; /* an inline bucket's page */
};

/* If there is no such bucket, *ret_found is false and *ret is an empty
 * bucket. */
enum status bolt_find(const struct bolt_file *f, struct bytes name,
                      bool *ret_found, struct bolt_bucket *ret,
                      struct fault *reterr) MUST_USE;
void bolt_bucket_fini(struct bolt_bucket *b); /* accepts a zeroed struct */

struct bolt_item {
    struct bytes key, value; /* borrowed until the cursor moves */
    bool is_bucket;          /* the value describes a nested bucket */
};

struct bolt_level {
    struct buf page;
    uint32_t count, next; /* number of elements; index of the next */
    bool is_leaf;
};

struct bolt_cursor {
    const struct bolt_file *file;
    struct bolt_level levels[BOLT_DEPTH_MAX];
    unsigned depth;      /* levels in use; 0: at the end */
    uint64_t pages_read; /* must not exceed the file's page count */
    struct buf last;     /* the previous key */
    bool any;
};

/* The bucket need not outlive this call. With b NULL, the cursor iterates over
 * the list of buckets. */
enum status bolt_cursor_begin(struct bolt_cursor *c, const struct bolt_file *f,
                              const struct bolt_bucket *b,
                              struct fault *reterr) MUST_USE;
/* Returns the next item in key order. *ret_found is false at the end. */
enum status bolt_cursor_next(struct bolt_cursor *c, bool *ret_found,
                             struct bolt_item *ret,
                             struct fault *reterr) MUST_USE;
void bolt_cursor_end(struct bolt_cursor *c); /* accepts a zeroed struct */

#endif
