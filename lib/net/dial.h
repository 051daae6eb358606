/* Connects a socket to an address: resolves the host name, and tries each of
 * its addresses in turn.
 *
 * A running lookup cannot be canceled, and it occupies a thread of libuv's
 * shared pool.  If it times out, the next attempt therefore waits for it
 * instead of starting another.  When a lookup fails, the addresses from the
 * last successful one are tried.
 *
 * Threads: only the event loop may use a dial. */
#ifndef LIB_NET_DIAL_H
#define LIB_NET_DIAL_H

#include "lib/net/peer/peer_address.h"

enum dial_state { DIAL_IDLE, DIAL_RESOLVING, DIAL_CONNECTING, DIAL_FAILED };

struct dial {
    /* Set by the owner.  done() receives ownership of a non-blocking socket, or
     * -1 on failure (see `error`).  It is never called from inside
     * dial_start(). */
    void (*done)(struct dial *d, int fd);
    /* Timeouts of the lookup, and of connecting to each address; 0: none. */
    int64_t lookup_ms, connect_ms;
    /* Points to a count of running lookups, which several dials share to limit
     * their total. May be NULL. */
    size_t *lookups;
    bool is_direct; /* dial_start() ignores the routes (routes.h) */

    enum dial_state state;
    int error;        /* errno from the last address tried; 0: see `why` */
    struct fault why; /* describes a failed lookup or a timeout */
    char tried[PEER_ADDRESS_TEXT_SIZE]; /* the last address tried, or "" */

    /* The fields below are private to dial.c. */
    struct loop *loop;
    struct loop_timer *timer;
    /* The name lookup. It may still be running after the connection attempt
     * that started it has timed out. */
    struct dial_lookup *lookup;
    union peer_socket_address candidates[PEER_LOOKUP_MAX];
    size_t count, next;
    struct loop_poll *poll; /* polls `fd`; NULL: there is no socket */
    int fd;
};

/* Makes the next dial of this process yield this connected, non-blocking
 * socket, whatever its address. All later dials are refused. */
void dial_use_only_socket(int fd);

void dial_init(struct dial *d, struct loop *l);
/* Releases the dial's resources. done() is not called after this. */
void dial_fini(struct dial *d);
void dial_start(struct dial *d, const struct peer_address *to);
/* Like dial_start(), for an address that is already resolved. */
void dial_start_at(struct dial *d, const union peer_socket_address *to);
/* Discards the running lookup and the cached addresses. An attempt that is
 * waiting for that lookup ends without calling done(). */
void dial_forget(struct dial *d);
/* Returns the cause of the failure, such as "connection refused" or "timed
 * out". */
const char *dial_why(const struct dial *d);

#endif
