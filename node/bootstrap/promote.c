/* A voter of etcd's cluster that came to the member that was taken over first
 * (migrate_etcd.h) votes again as soon as it has the state: it asks for that
 * itself until it does.  Until then it is not ready: a learner refuses
 * requests. */

#include "lib/base/must.h"
#include "node/admin/upkeep.h"

#define AGAIN_NS INT64_C(1000000000)

static void done(struct kv_call *call)
{
    struct admin_members *m = container_of(call, struct admin_members, call);
    struct promoting *p = container_of(m, struct promoting, call);
    p->is_out = false;
    p->next_ns = loop_now_ns() + AGAIN_NS; /* if not in sync yet, say */
}

void node_promote(struct node *n, int64_t now_ns)
{
    struct promoting *p = &n->promoting;
    if (!p->wanted || p->is_out || !replica_is_ready(n->replica)) {
        return;
    }
    if (membership_is_voter(replica_membership(n->replica), n->member_id)) {
        p->is_voter = true;
    } else if (now_ns >= p->next_ns) {
        p->is_out = true;
        p->call = (struct admin_members){.call = {.done = done},
                                         .op = ADMIN_MEMBER_PROMOTE,
                                         .id = n->member_id};
        admin_members(node_admin(n), &p->call);
    }
}
