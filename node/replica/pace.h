/* Paces a member's large writes by what its links carry.
 *
 * Every later write waits in the log for the large ones before it, and so do
 * reads at a member that has not received them. So only two large writes may be
 * in transit, plus as many bytes as have arrived in the last half second. On a
 * thin link that window holds little time, and on a fast one it doubles with
 * each round trip.
 *
 * A write has arrived when it has crossed the network, not when it is synced,
 * because a slow disk needs large batches. A follower sees its write return in
 * the leader's append. A leader sees the backlog of its links shrink. */
#ifndef NODE_REPLICA_PACE_H
#define NODE_REPLICA_PACE_H

#include <stdint.h>

struct pending;
struct replica;

/* All in bytes of this member's own large writes. */
struct pace {
    uint64_t unapplied;  /* proposed in this term */
    uint64_t in_transit; /* of those */
    uint64_t arrived;    /* recently; it decays with each tick */
    uint64_t last_write; /* the size of the last one that joined a batch */
};

/* Whether a round trip to that member is so short that it is near, and that
 * nothing waits on the link. Writes on such links are not paced. */
bool pace_link_is_quick(const struct replica *r, uint64_t member);

/* Whether another large write may follow a batch of that size. */
bool pace_admits(const struct replica *r, uint64_t batched);
/* Whether a follower must send its batch before it adds more. */
bool pace_ends_message(const struct replica *r, uint64_t batched);
/* A write that has waited for the window gets a whole timeout to cross a slow
 * link, unless its caller has set one, as a mount does. */
void pace_restart_timeout(struct replica *r, struct pending *p);

/* For each of this member's own commands, of any size. */
void pace_note_batched(struct replica *r, uint64_t size);
void pace_note_proposed(struct replica *r, uint64_t size);
void pace_note_logged(struct replica *r, uint64_t size);
void pace_note_applied(struct replica *r, uint64_t size);
/* The proposals of earlier terms are applied or lost. */
void pace_begin_term(struct pace *p);

void pace_turn(struct replica *r); /* before writes are proposed */
void pace_tick(struct pace *p, int64_t tick_ns);

#endif
