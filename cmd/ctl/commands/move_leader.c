/* `move-leader` transfers the leadership to another member. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/advice.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/endpoint.h"
#include "cmd/ctl/commands/member_name.h"
#include "cmd/ctl/rpc.h"

static uint64_t leader; /* as the endpoints report it, or 0 */

static void explain_follower(struct advice *ret)
{
    const char *why;
    const Etcdserverpb__MemberListResponse *r = RPC_TRY(&why, member_list, 0);
    for (size_t i = 0; r != NULL && i < r->n_members; i++) {
        const Etcdserverpb__Member *m = r->members[i];
        if (m->id == leader && m->n_clienturls > 0) {
            (void)snprintf(ret->fix, sizeof ret->fix,
                           "run the command on %s, or add --endpoints %s",
                           m->name, m->clienturls[0]);
        }
    }
}

int ctl_move_leader(const struct args *a)
{
    Etcdserverpb__MoveLeaderRequest request = {0};
    char text[256];
    const char *why;
    ctl_expect_arguments(a, 1, "move-leader command needs 1 argument");
    session_begin(a);
    if (!member_name_resolve(a->words[0], &request.targetid, text)) {
        ctl_fail(CTL_BAD_ARGS, "%s", text);
    }
    for (size_t i = 0; i < session_endpoints(); i++) {
        session_use(i);
        const Etcdserverpb__StatusResponse *r = RPC_TRY(&why, status, 0);
        if (r != NULL && endpoint_is_leader(r)) {
            (void)rpc_move_leader(request);
            (void)printf("Leadership transferred from %16" PRIx64
                         " to %16" PRIx64 "\n",
                         r->leader, request.targetid);
            return 0;
        }
        leader = r != NULL ? r->leader : leader;
    }
    if (leader != 0) {
        ctl_expect_error("no leader endpoint", explain_follower);
    }
    ctl_fail(CTL_BAD_ARGS,
             "no leader endpoint given at [%s]: none of these endpoints is the "
             "leader; add the leader to --endpoints ('keelfs endpoint status' "
             "shows it)",
             args_text(a, "endpoints"));
}
