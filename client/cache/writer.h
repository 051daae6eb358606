/* The event loop's side of the process that database.h describes. It handles
 * one request at a time. */
#ifndef CLIENT_CACHE_WRITER_H
#define CLIENT_CACHE_WRITER_H

#include <sys/types.h>

#include "client/cache/database.h"
#include "lib/net/loop.h"

struct cache_writer {
    struct loop *loop;
    int directory;
    uint64_t size_max;
    /* `error` is NULL on success. Otherwise the file has been erased. */
    void (*done)(struct cache_writer *w, const char *error);

    bool is_busy; /* read-only */
    /* Private; zeroed. */
    pid_t pid; /* 0: there is no process */
    int socket;
    struct loop_poll *poll;
    struct buf request, response;
    size_t sent;
    bool has_crashed;
};

/* Blocks, and does not call done().  *ret is the response to CACHE_READ after
 * its first byte.  After a failure the file has been erased. */
enum status cache_writer_read(struct cache_writer *w, struct buf *ret,
                              struct fault *reterr) MUST_USE;
/* Returns the buffer for the rest of the request. */
struct buf *cache_writer_begin(struct cache_writer *w, enum cache_op op);
/* False: no process can be started; the file is erased, and done() not called.
 */
bool cache_writer_submit(struct cache_writer *w) MUST_USE;
/* Blocks until the process has ended.  done() is not called. */
void cache_writer_end(struct cache_writer *w, bool erases);

#endif
