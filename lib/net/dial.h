/* Connects a socket to an address: resolves the host name, and tries each of
 * its addresses in turn.
 *
 * A running lookup cannot be canceled, and it occupies a thread of libuv's
 * shared pool.  If it times out, the next attempt therefore waits for it
 * instead of starting another.  When a lookup fails, the addresses from the
 * last successful one are tried.
 *
 * Threads: all of it belongs to the loop. */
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
    /* A count of running lookups that several dials share to limit them; may be
     * NULL. */
    size_t *lookups;

    enum dial_state state;
    int error;        /* errno of the last address; 0: see `why` */
    struct fault why; /* of a lookup that failed, or a timeout */
    char tried[PEER_ADDRESS_TEXT_SIZE]; /* the last address; "": none */

    /* Private. */
    struct loop *loop;
    struct loop_timer *timer;
    struct dial_lookup *lookup; /* may outlive its attempt */
    union peer_socket_address candidates[PEER_LOOKUP_MAX];
    size_t count, next;
    struct loop_poll *poll; /* of fd; NULL: no socket */
    int fd;
};

void dial_init(struct dial *d, struct loop *l);
/* done() is not called after this. */
void dial_fini(struct dial *d);
void dial_start(struct dial *d, const struct peer_address *to);
/* Like dial_start(), for an address that is already resolved. */
void dial_start_at(struct dial *d, const union peer_socket_address *to);
/* Drops the lookup and the known addresses; an attempt that waits for the
 * lookup ends without done(). */
void dial_forget(struct dial *d);
/* Returns the cause of the failure, such as "connection refused" or "timed
 * out". */
const char *dial_why(const struct dial *d);

#endif
