/* Reading files of bbolt, the B+tree store that etcd keeps its state in.
 *
 * A file has buckets; a bucket has keys in order, each with a value.  Nothing
 * in the file is believed: every offset, count and order is checked, and what
 * is not as it should be is ST_CORRUPT with the number of the page.
 *
 * Memory   the pages on the way to the present key: some of the file's page
 *          size, unless values are large; BOLT_PAGE_MAX is the limit of one
 * Threads  none; a file may be read by several cursors
 */
#ifndef STORE_ETCD_BOLT_READ_H
#define STORE_ETCD_BOLT_READ_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"

/* A row, and a page with all that belongs to it, at most. */
#define BOLT_ROW_MAX   ((uint64_t)1 << 30)
#define BOLT_PAGE_MAX  (BOLT_ROW_MAX + ((uint64_t)64 << 20))
#define BOLT_DEPTH_MAX 32u

/* Where the bytes come from. */
struct bolt_source {
    /* Exactly so many bytes, all of them before `size`. */
    enum status (*read)(void *arg, uint64_t at, uint8_t *to, size_t size,
                        struct fault *reterr);
    void *arg;
    uint64_t size;
};

struct bolt_file {
    struct bolt_source source;
    uint32_t page_size;
    uint64_t root;        /* page of the list of buckets */
    uint64_t pages_count; /* those behind were never used */
    uint64_t txn;
};

/* Reads both meta pages; the newer one that is whole counts.
 *   ST_CORRUPT  neither is, or the file is shorter than it says
 *   others      the source's                                                 */
enum status bolt_open(struct bolt_file *ret, const struct bolt_source *source,
                      struct fault *reterr) MUST_USE;

struct bolt_bucket {
    uint64_t root;   /* 0: it is small, and here: */
    struct buf page; /* as it is in the file */
};

/* *ret_found false: there is no such bucket, and *ret is an empty one. */
enum status bolt_find(const struct bolt_file *f, struct bytes name,
                      bool *ret_found, struct bolt_bucket *ret,
                      struct fault *reterr) MUST_USE;
void bolt_bucket_fini(struct bolt_bucket *b); /* a zeroed one is fine */

struct bolt_item {
    struct bytes key, value; /* borrowed until the cursor moves */
    bool is_bucket;          /* and the value says where it is */
};

struct bolt_level {
    struct buf page;
    uint32_t count, next; /* elements; the one that comes next */
    bool is_leaf;
};

struct bolt_cursor {
    const struct bolt_file *file;
    struct bolt_level levels[BOLT_DEPTH_MAX];
    unsigned depth;      /* levels in use; 0: at the end */
    uint64_t pages_read; /* a tree has each once */
    struct buf last;     /* the key before */
    bool any;
};

/* The bucket is not needed after that; NULL: the list of buckets itself. */
enum status bolt_cursor_begin(struct bolt_cursor *c, const struct bolt_file *f,
                              const struct bolt_bucket *b,
                              struct fault *reterr) MUST_USE;
/* In order of keys; *ret_found false at the end. */
enum status bolt_cursor_next(struct bolt_cursor *c, bool *ret_found,
                             struct bolt_item *ret,
                             struct fault *reterr) MUST_USE;
void bolt_cursor_end(struct bolt_cursor *c); /* a zeroed one is fine */

#endif
