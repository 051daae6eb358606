/* The event loop's interface to the child process that accesses the cache file
 * (database.h). Only one request may be in progress at a time. */
#ifndef CLIENT_CACHE_WRITER_H
#define CLIENT_CACHE_WRITER_H

#include <sys/types.h>

#include "client/cache/database.h"
#include "lib/net/loop.h"

struct cache_writer {
    struct loop *loop;
    int directory;
    uint64_t size_max;
    /* Called when a request ends. `error` is NULL on success; after an error
     * the cache file has been erased. */
    void (*done)(struct cache_writer *w, const char *error);

    /* A request is in progress. Callers must not change this field. */
    bool is_busy;
    /* The remaining fields are private, and must start as zero. */
    pid_t pid; /* 0: there is no process */
    int socket;
    struct loop_poll *poll;
    struct buf request, response;
    size_t sent;
    bool has_crashed;
};

/* Reads the cache file, blocking, and does not call done(). *ret is the
 * response to CACHE_READ without its cache_outcome byte. After a failure the
 * file has been erased. */
enum status cache_writer_read(struct cache_writer *w, struct buf *ret,
                              struct fault *reterr) MUST_USE;
/* Begins a request, and returns the buffer to which its body is appended. */
struct buf *cache_writer_begin(struct cache_writer *w, enum cache_op op);
/* Sends the request. If the child process cannot be started, it erases the
 * cache file and returns false, and done() is not called. */
bool cache_writer_submit(struct cache_writer *w) MUST_USE;
/* Ends the child process and waits for it, without calling done(). With
 * `erases`, it then deletes the cache file. */
void cache_writer_end(struct cache_writer *w, bool erases);

#endif
