/* Sends a request to several members in parallel (lib/net/peer/peer_ask.h),
 * before this member has started.
 *
 * Members that start together query each other, and would deadlock if each
 * responded only after getting its own responses. So this member serves
 * requests while it waits.
 *
 * The call blocks. It uses its own event loop and threads, which end before it
 * returns. */
#ifndef NODE_BOOTSTRAP_PROBE_PEERS_H
#define NODE_BOOTSTRAP_PROBE_PEERS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/net/peer/peer.h"

struct asked {
    const char *addresses; /* "host:port,…"; borrowed */
    struct buf answer;     /* the member's response; the caller frees it */
    enum status status;    /* the result of peer_ask() */
    struct fault fault;
};

struct ask_self {
    uint64_t cluster_id, member_id;
    const char *listen; /* "host:port,…" */
    void (*answer)(void *arg, struct bytes request, struct buf *to);
    void *arg;
    int64_t least_ms; /* serve requests for at least this long; may be 0 */
};

/* Sends the request to each member in `list`, and stores the results there. If
 * `self` is NULL, no requests are served. `tls` applies in both directions.
 * Fails if it cannot listen or start a thread. */
enum status ask_all(struct bytes request, struct asked *list, size_t count,
                    const struct ask_self *self, const struct peer_tls *tls,
                    struct fault *reterr) MUST_USE;

#endif
