/* Asking other members before this one is one (lib/net/peer/peer_ask.h), all at
 * once.
 *
 * Those who start at the same time ask each other, and none would answer before
 * it has its own answers.  So whoever asks this member meanwhile is answered.
 *
 * Blocks; makes a loop and threads of its own, which are gone when it returns.
 */
#ifndef NODE_BOOTSTRAP_PROBE_PEERS_H
#define NODE_BOOTSTRAP_PROBE_PEERS_H

#include "lib/base/buf.h"
#include "lib/base/fault.h"
#include "lib/net/peer/peer.h"

struct asked {
    const char *addresses; /* "host:port,…"; borrowed */
    struct buf answer;     /* the caller's to free */
    enum status status;    /* as peer_ask() */
    struct fault fault;
};

struct ask_self {
    uint64_t cluster_id, member_id;
    const char *listen; /* "host:port,…" */
    void (*answer)(void *arg, struct bytes question, struct buf *to);
    void *arg;
    int64_t least_ms; /* it goes on answering for so long; 0 */
};

/* Fills in the rest of the list; `self` NULL: nobody is answered.  tls: of
 * both.  Fails as listening does, and when a thread cannot be started. */
enum status ask_all(struct bytes question, struct asked *list, size_t count,
                    const struct ask_self *self, const struct peer_tls *tls,
                    struct fault *reterr) MUST_USE;

#endif
