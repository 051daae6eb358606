/* The first election after a start.
 *
 * Members that start together need not wait for a leader that may be alive: as
 * soon as each has a quorum around it, and has heard of none for as long as a
 * leader takes to say something, it asks for votes, one after the other by
 * their ids, so that they do not split them.  Who asks beside a leader harms
 * nobody (raft's pre-vote), and asks once. */

#include "node/replica/replica_internal.h"

#define QUIET_TICKS 2 /* without a leader's heartbeat; likewise between two */

/* Voters that can be reached, this one included; before it by their ids. */
static size_t count_around(const struct replica *r, size_t *ret_before)
{
    const struct membership_conf *c = &r->membership->conf;
    const uint64_t self = r->options.member_id;
    size_t around = 0;
    *ret_before = 0;
    for (size_t i = 0; i < c->voters_count; i++) {
        const uint64_t id = c->voters[i];
        if (id == self || r->options.connected_ms(r->options.host, id) >= 0) {
            around++;
            *ret_before += id < self;
        }
    }
    return around;
}

void replica_hasten(struct replica *r)
{
    size_t before;
    if (r->leader_was_known || raft_leader(r->raft) != RAFT_NONE ||
        r->options.connected_ms == NULL ||
        !membership_is_voter(r->membership, r->options.member_id)) {
        return;
    }
    if (count_around(r, &before) <= r->membership->conf.voters_count / 2) {
        r->quiet_ticks = 0;
        return;
    }
    /* A candidate may only be waiting for a slow disk. */
    if (++r->quiet_ticks == QUIET_TICKS * (1 + before) &&
        raft_role(r->raft) != RAFT_CANDIDATE) {
        raft_campaign(r->raft);
    }
}
