/* `move-leader` transfers the leadership to another member. */

#include <inttypes.h>
#include <stdio.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/endpoint.h"
#include "cmd/ctl/commands/member_name.h"
#include "cmd/ctl/rpc.h"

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
    }
    ctl_fail(CTL_BAD_ARGS,
             "no leader endpoint given at [%s]: none of these endpoints is the "
             "leader; add the leader to --endpoints ('keelfs endpoint status' "
             "shows it)",
             args_text(a, "endpoints"));
}
