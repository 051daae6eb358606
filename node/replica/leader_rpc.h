/* Questions to the leader: about a lease, or for a change of the members.
 *
 *   ours      queued -> forwarded, to another that leads -> answered -> done
 *                    -> in the leader's own list, when that is this member
 *   others'   -> in the leader's own list -> answered in a frame
 *
 * What is not answered is asked again at once in each new term, until the
 * call's own deadline.  So a leader may be asked for what another has answered:
 *
 * - About a lease it answers as of now, and is asked again after a while, too.
 *   The answer counts when as much is applied here as was there.
 * - A change of members is judged once in a term, when all before it is
 *   applied, however often it is asked for; and none can be made twice.  Who
 *   asked sees it when it is applied here.  A refusal may mean that a leader
 *   before has made it: so it counts when all that was committed by then is
 *   applied here (replica_confirm()).
 *
 * Threads: the loop's. */
#ifndef NODE_REPLICA_LEADER_RPC_H
#define NODE_REPLICA_LEADER_RPC_H

#include "node/replica/pending.h"
#include "node/replica/replica.h"

/* Second in frames of TOPIC_ORDERS. */
enum order_frame { ORDER_ASKED = 1, ORDER_REFUSED = 2 };

#define QUESTIONS_REFUSALS_MAX 64

struct questions {
    struct list queued;    /* ours, to be sent somewhere */
    struct list forwarded; /* ours, asked again then: */
    int64_t again_ns;
    struct list ordered; /* changes that were asked for in this term: */
    uint64_t term;
    int64_t order_again_ns; /* by a leader elsewhere: asked again then */
    struct list answered;   /* ours, until they count */
    struct list replies;    /* to other members, being written */
    size_t others_count;    /* not answered yet */
    /* Others' changes of members that were refused last, in which term: who
     * asks again has not heard it. */
    struct refusal {
        uint64_t term, from, number;
        enum status why;
    } refusals[QUESTIONS_REFUSALS_MAX];
    size_t refusals_count; /* so far */
};

void questions_init(struct questions *t);
/* Before the leases' end. */
void questions_fini(struct replica *r);

/* The leader is asked what p->question says. */
void question_ask(struct replica *r, struct pending *p);
struct pending *question_call(struct question *q); /* of ours */
/* In each turn: those queued go to who can answer them, and those that this
 * member can, to the lists of its own: leases.asked, orders. */
void questions_route(struct replica *r);
/* Answers: about a lease, what the question says by now; the leader forgets it.
 */
void question_answer(struct replica *r, struct question *q);
void question_refuse(struct replica *r, struct question *q, enum status st);
/* A change of members is in the log. */
void question_granted(struct replica *r, struct question *q);
void questions_send_replies(struct replica *r);
/* Ends those whose answers count by now; true: any. */
bool questions_finish(struct replica *r);

#endif
