/* The cache's LMDB file, in a process of its own: LMDB trusts its pages, so a
 * damaged or truncated file can crash whatever maps it.
 *
 * Each message on the socket is a u64 size and that many bytes.  A request
 * begins with a cache_op, a response with a cache_outcome.  "Sized" is
 * write_sized(). */
#ifndef CLIENT_CACHE_DATABASE_H
#define CLIENT_CACHE_DATABASE_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define CACHE_FILE "cache.mdb"

enum cache_op {
    CACHE_READ,    /* response: the sized head and records, or nothing */
    CACHE_UPDATE,  /* the sized head, then pairs of sized key and record; an
                      empty record deletes.  One synced transaction */
    CACHE_REPLACE, /* the same, starting from an empty state */
    CACHE_ERASE
};

/* After a failure the file has been erased, and a text follows. */
enum cache_outcome { CACHE_DONE, CACHE_FAILED };

/* Serves requests in the current directory until the socket is closed. */
void cache_database_serve(int socket, uint64_t size_max);
/* Blocks.  False: the socket was closed, or has timed out. */
bool cache_receive(int socket, struct buf *ret) MUST_USE;

#endif
