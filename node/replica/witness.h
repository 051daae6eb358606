/* A member's dealings with the witness: it turns Raft's messages into requests,
 * sends probes, and acts on the record that each response carries. */
#ifndef NODE_REPLICA_WITNESS_H
#define NODE_REPLICA_WITNESS_H

#include "node/replica/replica.h"

struct witness_link {
    uint64_t id; /* the witness that the next fields are about; 0: none */
    enum witness_contact contact;
    struct raft_witness_response response; /* the last one */
    enum raft_witness_role probed_role;    /* in the last probe */
    int64_t probed_ns;
    bool has_left; /* this member is stopping */

    /* When the other voter was last known to have this member's revision. */
    int64_t shared_wall_ns, shared_revision;
    bool was_alone, was_outdated; /* as last logged */
};

/* Sends one of Raft's messages to another member, or to the witness. */
void replica_send(struct replica *r, struct raft_message *take);
void replica_tick_witness(struct replica *r);
void replica_turn_witness(struct replica *r);

/* Whether the witness has reported a committed entry that this log lacks. */
bool replica_is_outdated(const struct replica *r);
/* Whether a peer's message must be dropped: it asks for a vote with such a log,
 * or it claims to come from the witness. */
bool replica_ignores_for_witness(const struct replica *r,
                                 const struct raft_message *m);
/* Whether the witness is in use, and has neither responded nor failed to. */
bool replica_awaits_witness(const struct replica *r);
/* Whether the witness would elect this member, or has not said otherwise. */
bool replica_may_get_witness(const struct replica *r);

#endif
