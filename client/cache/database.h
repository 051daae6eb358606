/* The child process that accesses the cache's LMDB file. It is a separate
 * process because LMDB does not validate its pages, so a damaged or truncated
 * file can crash the process that maps it.
 *
 * Each message on the socket is a u64 size followed by that many bytes. A
 * request begins with a cache_op, and a response with a cache_outcome. Below,
 * "sized" means encoded by write_sized(). record.h defines heads and
 * records. */
#ifndef CLIENT_CACHE_DATABASE_H
#define CLIENT_CACHE_DATABASE_H

#include "lib/base/buf.h"
#include "lib/base/must.h"

#define CACHE_FILE "cache.mdb"

enum cache_op {
    /* The response contains the head record and then the keys' records, each
     * prefixed by its size. It is empty if there is no cache file. */
    CACHE_READ,
    /* The request is the head record and then pairs of a key and its record,
     * all prefixed by their sizes. An empty record deletes the key. The request
     * is committed as one synced transaction. */
    CACHE_UPDATE,
    /* Like CACHE_UPDATE, but first deletes all rows. */
    CACHE_REPLACE,
    CACHE_ERASE
};

/* CACHE_FAILED is followed by an error message, and the file has been
 * erased. */
enum cache_outcome { CACHE_DONE, CACHE_FAILED };

/* Serves requests in the current directory until the socket is closed. */
void cache_database_serve(int socket, uint64_t size_max);
/* Waits for one message. Returns false if the socket was closed or timed
 * out. */
bool cache_receive(int socket, struct buf *ret) MUST_USE;

#endif
