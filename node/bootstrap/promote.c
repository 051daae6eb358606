/* After a migration (migrate_etcd.h), a former etcd voter that joined as a
 * learner requests its own promotion until that succeeds. It is not ready
 * before then, because a learner refuses requests. */

#include "lib/base/must.h"
#include "node/admin/upkeep.h"

#define RETRY_NS INT64_C(1000000000)

static void done(struct kv_call *call)
{
    struct admin_members *m = container_of(call, struct admin_members, call);
    struct promoting *p = container_of(m, struct promoting, call);
    p->is_out = false;
    /* Schedule a retry: the promotion fails while the learner still lags. */
    p->next_ns = loop_now_ns() + RETRY_NS;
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
