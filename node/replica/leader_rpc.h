/* Requests to the leader (struct question): lease renewals, TTL queries and
 * membership changes (called "orders" in identifiers).
 *
 *   local   queued -> forwarded to the leader -> answered -> done
 *                  -> in the leader's own list, if this member leads
 *   remote  in the leader's own list -> response frame
 *
 * A request without a response is resent at once in each new term, until the
 * call's deadline. So a leader may receive a request that an earlier leader has
 * already served:
 *
 * - A lease request is served from the current state, and is also resent after
 *   a timeout. The response is delivered once the requester has applied as
 *   many entries as the leader had.
 * - A membership change is validated once per term, when all earlier entries
 *   are applied, and cannot take effect twice. The requester sees success when
 *   it applies the change. A refusal may mean that an earlier leader made the
 *   change, so it is delivered only once this member has applied everything
 *   committed by then (replica_confirm()).
 *
 * Only the event loop calls these functions. */
#ifndef NODE_REPLICA_LEADER_RPC_H
#define NODE_REPLICA_LEADER_RPC_H

#include "node/replica/pending.h"
#include "node/replica/replica.h"

/* The kind of a membership frame (TOPIC_ORDERS), stored in its second byte. */
enum order_frame { ORDER_ASKED = 1, ORDER_REFUSED = 2 };

#define QUESTIONS_REFUSALS_MAX 64

struct questions {
    struct list queued;    /* local requests that are yet to be sent */
    struct list forwarded; /* local lease requests; resent at again_ns */
    int64_t again_ns;
    struct list ordered; /* local membership requests made in `term` */
    uint64_t term;
    int64_t order_again_ns; /* when to resend `ordered` to a remote leader */
    /* This member's requests that have a response, and wait until it may be
     * delivered to the caller. */
    struct list answered;
    struct list replies; /* unsent responses to other members */
    size_t others_count; /* other members' requests that wait here */
    /* The latest refusals of other members' membership requests. If such a
     * request is resent in the same term, it gets the same refusal. */
    struct refusal {
        uint64_t term, from, number;
        enum status why;
    } refusals[QUESTIONS_REFUSALS_MAX];
    size_t refusals_count; /* refusals recorded so far, even overwritten ones */
};

void questions_init(struct questions *t);
/* Call this before the leases are freed. */
void questions_fini(struct replica *r);

/* Queues p->question for the leader. */
void question_ask(struct replica *r, struct pending *p);
/* Returns the call that made the request, which must be this member's own. */
struct pending *question_call(struct question *q);
/* In each loop iteration, sends the queued requests to the leader. On the
 * leader it moves them to r->leases.asked or r->orders instead. */
void questions_route(struct replica *r);
/* Responds to a lease request with the TTLs stored in `q`. This and
 * question_refuse() end the request. */
void question_answer(struct replica *r, struct question *q);
void question_refuse(struct replica *r, struct question *q, enum status st);
/* Call this when the requested membership change is in the log. */
void question_granted(struct replica *r, struct question *q);
void questions_send_replies(struct replica *r);
/* Completes the requests whose responses are due. Returns true if there were
 * any. */
bool questions_finish(struct replica *r);

#endif
