/* From an address to a connected socket: looks the name up and tries its
 * addresses in turn.
 *
 * A lookup cannot be stopped once it runs, and it blocks a thread that others
 * need, so the next attempt waits for one that timed out.  When a lookup fails,
 * the addresses of the last one are tried.
 *
 * Threads: all of it belongs to the loop.
 */
#ifndef LIB_NET_DIAL_H
#define LIB_NET_DIAL_H

#include "lib/net/peer/peer_address.h"

enum dial_state { DIAL_IDLE, DIAL_RESOLVING, DIAL_CONNECTING, DIAL_FAILED };

struct dial {
    /* Set by the owner.  done() takes the socket, which does not block; -1:
     * see `error`.  It is never called from inside dial_start(). */
    void (*done)(struct dial *d, int fd);
    int64_t lookup_ms, connect_ms; /* the latter for each address; 0: none */
    size_t *lookups; /* counts those of a group, to limit them; may be NULL */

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
/* To an address that is resolved already. */
void dial_start_at(struct dial *d, const union peer_socket_address *to);
/* Drops the lookup and the known addresses; an attempt that waits for the
 * lookup ends without done(). */
void dial_forget(struct dial *d);
/* Why it failed: "connection refused", "timed out", "cannot look up …". */
const char *dial_why(const struct dial *d);

#endif
