/* The last known state of a remote mount (lib/kv/kv.h, "Without a quorum").
 *
 * A cache makes its mirror keep every value, and decides when the cluster is
 * unreachable. If it has a directory, it saves each change there before the
 * mirror applies the change. See client/README.md.
 *
 * Threads: only the event loop may use a cache. A child process writes the
 * cache file. */
#ifndef CLIENT_CACHE_CACHE_H
#define CLIENT_CACHE_CACHE_H

#include "client/mirror/mirror.h"
#include "lib/base/buf.h"

struct cache;

struct cache_options {
    int directory;     /* from cache_open_directory(); -1: memory only */
    uint64_t size_max; /* limit for the total size of keys and values */
    /* `owner` is the mount's user and key prefix; `endpoints` is a
     * comma-separated list. The cache file is loaded only if it was saved with
     * the same owner and at least one of these endpoints. Both strings are
     * borrowed. */
    struct bytes owner, endpoints;
    /* If true, `owner` alone identifies the cluster, so the endpoints are not
     * compared. */
    bool is_owner_unique;
    void (*log)(bool is_warning, const char *text);
    /* Returns true if the cluster's refusal of the user may end without
     * intervention; the saved state is then not erased. May be NULL. */
    bool (*awaits_renewal)(void *arg);
    void *arg;
};

/* Creates the directory with mode 0700, and locks it. *ret is its descriptor;
 * closing that releases the lock. */
enum status cache_open_directory(const char *path, int *ret,
                                 struct fault *reterr) MUST_USE;

/* Creates a cache, and reads the saved state into the mirror. Call it before
 * the event loop runs. The mirror must be new, and have a client and exactly
 * one key range. */
struct cache *cache_new(struct mirror *m, const struct cache_options *options);
/* Call it after the client has stopped, and before mirror_free(). It accepts
 * NULL. */
void cache_free(struct cache *c);

/* Returns true if the mirror has a state that it may serve, even one that has
 * not been verified against the cluster. */
bool cache_has_state(const struct cache *c);
bool cache_is_stale(const struct cache *c);
/* Erases the saved state. Call it when the cluster has refused the user. */
void cache_refuse(struct cache *c);
/* Appends a warning for .keelfs/health if the state is too large for the cache,
 * or cannot be written to disk. */
void cache_warnings(const struct cache *c, struct buf *to);

#endif
