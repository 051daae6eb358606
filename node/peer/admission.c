#include "node/peer/admission.h"

bool admission_has_others(const struct replica *r, const struct directories *d)
{
    const struct membership *m = replica_membership(r);
    return m->count > 1 || membership_find(m, d->member_id) == NULL;
}

bool admission_listens(const struct replica *r, const struct directories *d,
                       bool has_peer_urls)
{
    return has_peer_urls || admission_has_others(r, d);
}

bool admission_is_sole_voter(const struct replica *r,
                             const struct directories *d)
{
    const struct membership_conf *c = &replica_membership(r)->conf;
    return c->voters_count == 1 && c->voters[0] == d->member_id &&
           c->outgoing_count == 0;
}

/* Once this holds for a sole voter, no member has a newer member list. */
static bool has_applied_all(const struct replica *r)
{
    struct raft_status s;
    raft_status(replica_raft(r), &s);
    return s.soft.role == RAFT_LEADER && s.committed_in_term &&
           s.applied >= s.hard.commit;
}

/* A sole voter meets a member that it has never heard of. */
static enum admission check_stranger(const struct replica *r,
                                     const struct directories *d,
                                     struct peer_directories presented)
{
    if (!has_applied_all(r)) {
        return ADMISSION_UNDECIDED;
    }
    const bool has_met = presented.receiver != 0;
    if (directories_are_deliberate(d)) {
        return has_met ? ADMISSION_CONTRADICTED : ADMISSION_FOREIGN;
    }
    /* Before 0.6.0, --force-new-cluster kept the directory's ID. A peer that
     * has lost its record presents no ID. */
    const bool was_forced = replica_membership(r)->ignored_index != 0;
    return !was_forced && (has_met || presented.sender == 0)
               ? ADMISSION_CONTRADICTED
               : ADMISSION_FOREIGN;
}

enum admission admission_check(const struct replica *r, struct directories *d,
                               uint64_t peer, struct peer_directories presented)
{
    const struct membership *m = replica_membership(r);
    if (replica_has_left(r, peer)) {
        return ADMISSION_PEER_REMOVED;
    }
    switch (directories_check(d, peer, presented)) {
    case DIRECTORIES_PEER_EMPTIED:
        return ADMISSION_PEER_EMPTIED;
    case DIRECTORIES_SELF_EMPTIED:
        /* If it has run among others with this directory, two clusters disagree
         * about which is the real one, and must not stop each other. */
        return d->count > 0 || directories_are_deliberate(d)
                   ? ADMISSION_FOREIGN
                   : ADMISSION_CONTRADICTED;
    case DIRECTORIES_MATCH:
        break;
    }
    return admission_is_sole_voter(r, d) && membership_find(m, peer) == NULL &&
                   !membership_was_removed(m, peer)
               ? check_stranger(r, d, presented)
               : ADMISSION_GRANTED;
}

bool admission_is_contradicted_by(const struct replica *r,
                                  const struct directories *d,
                                  const struct raft_message *m)
{
    return (m->type == RAFT_MSG_PRE_VOTE || m->type == RAFT_MSG_VOTE ||
            m->type == RAFT_MSG_HEARTBEAT || m->type == RAFT_MSG_APPEND) &&
           admission_is_sole_voter(r, d) &&
           membership_is_learner(replica_membership(r), m->from) &&
           has_applied_all(r);
}

/* A restored member may have an ID that its former cluster has removed. */
bool admission_accepts_removal(const struct replica *r,
                               const struct directories *d, uint64_t peer)
{
    return !directories_are_deliberate(d) || replica_was_removed(r) ||
           directories_for(d, peer).receiver != 0;
}
