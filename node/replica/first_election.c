/* Speeds up the first election after a start.
 *
 * Members that start together need not wait a whole election timeout. A member
 * campaigns once it can reach a quorum and no heartbeat has arrived for a few
 * ticks. Members campaign in the order of their IDs, to avoid split votes. Each
 * does so only once, and pre-vote keeps it from disturbing an existing
 * leader. */

#include "node/replica/replica_internal.h"

/* The ticks without a heartbeat before the first member campaigns, and between
 * the campaigns of successive members. */
#define QUIET_TICKS 2

/* Returns the number of reachable voters, including this one. *ret_before is
 * the number of them with a lower ID. */
static size_t count_reachable(const struct replica *r, size_t *ret_before)
{
    const struct membership_conf *c = &r->membership->conf;
    const uint64_t self = r->options.member_id;
    size_t reachable = 0;
    *ret_before = 0;
    for (size_t i = 0; i < c->voters_count; i++) {
        const uint64_t id = c->voters[i];
        if (id == self || r->options.connected_ms(r->options.host, id) >= 0) {
            reachable++;
            *ret_before += id < self;
        }
    }
    return reachable;
}

void replica_hasten(struct replica *r)
{
    size_t before;
    if (r->leader_was_known || raft_leader(r->raft) != RAFT_NONE ||
        r->options.connected_ms == NULL || replica_awaits_witness(r) ||
        !membership_is_voter(r->membership, r->options.member_id)) {
        return;
    }
    if (count_reachable(r, &before) <= r->membership->conf.voters_count / 2) {
        r->quiet_ticks = 0;
        return;
    }
    /* Do not restart a campaign in progress: it may just be waiting for a slow
     * disk. */
    if (++r->quiet_ticks == QUIET_TICKS * (1 + before) &&
        raft_role(r->raft) != RAFT_CANDIDATE) {
        raft_campaign(r->raft);
    }
}
