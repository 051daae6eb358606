/* The commands `auth enable`, `disable` and `status`. */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"

/* Creates the root role and grants it to the root user, as `auth enable`
 * requires. */
static void make_root(void)
{
    Etcdserverpb__AuthRoleAddRequest add = {0};
    Etcdserverpb__AuthUserGrantRoleRequest grant = {0};
    char root[] = "root";
    const char *why;
    add.name = grant.user = grant.role = root;
    (void)rpc_try_role_add(add, &why);
    (void)rpc_user_grant_role(grant);
}

int ctl_auth_enable(const struct args *a)
{
    const char *why;
    ctl_expect_arguments(a, 0,
                         "auth enable command does not accept any arguments");
    session_begin(a);
    if (RPC_TRY(&why, auth_enable, 0) == NULL) {
        if (session_error().status != ST_NO_ROOT_ROLE) {
            ctl_fail(CTL_ERROR, "%s", why);
        }
        make_root();
        (void)RPC(auth_enable, 0);
    }
    (void)puts("Authentication Enabled");
    return 0;
}

int ctl_auth_disable(const struct args *a)
{
    ctl_expect_arguments(a, 0,
                         "auth disable command does not accept any arguments");
    session_begin(a);
    (void)RPC(auth_disable, 0);
    (void)puts("Authentication Disabled");
    return 0;
}

int ctl_auth_status(const struct args *a)
{
    ctl_expect_arguments(a, 0,
                         "auth status command does not accept any arguments");
    session_begin(a);
    const Etcdserverpb__AuthStatusResponse *r = RPC(auth_status, 0);
    print_done(a, &r->base, r->header,
               "Authentication Status: %s\nAuthRevision: %" PRIu64,
               r->enabled ? "true" : "false", r->authrevision);
    return 0;
}
