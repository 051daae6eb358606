/* The last known state of a remote mount (lib/kv/kv.h, "Without a quorum").
 *
 * A cache makes its mirror keep every value, decides when the cluster is
 * unreachable, and, given a directory, saves each change there before the
 * mirror applies it.  See README.md.
 *
 * Threads: all of it belongs to the loop.  A child process writes the file. */
#ifndef CLIENT_CACHE_CACHE_H
#define CLIENT_CACHE_CACHE_H

#include "client/mirror/mirror.h"
#include "lib/base/buf.h"

struct cache;

struct cache_options {
    int directory;     /* from cache_open_directory(); -1: memory only */
    uint64_t size_max; /* of all keys and values */
    /* A saved state is used only for the same owner (the user and the prefix),
     * and if the comma-separated endpoints have one in common.  Borrowed. */
    struct bytes owner, endpoints;
    /* No other cluster has this owner, so the endpoints are not compared. */
    bool is_owner_unique;
    void (*log)(bool is_warning, const char *text);
    /* Returns true if the cluster's refusal may end by itself; the saved
     * state is then not erased. May be NULL. */
    bool (*awaits_renewal)(void *arg);
    void *arg;
};

/* Creates the directory with mode 0700, and locks it until *ret is closed. */
enum status cache_open_directory(const char *path, int *ret,
                                 struct fault *reterr) MUST_USE;

/* Call it before the loop runs: it reads the saved state into the mirror, which
 * must be new and have a client and one range. */
struct cache *cache_new(struct mirror *m, const struct cache_options *options);
/* Call it after the client has stopped, and before mirror_free(). It accepts
 * NULL. */
void cache_free(struct cache *c);

/* Whether the mirror has a state that it may serve, verified or not. */
bool cache_has_state(const struct cache *c);
bool cache_is_stale(const struct cache *c);
/* The cluster has refused the user: erases the saved state. */
void cache_refuse(struct cache *c);
/* Appends a line for .keelfs/health if the state is not being kept. */
void cache_warnings(const struct cache *c, struct buf *to);

#endif
