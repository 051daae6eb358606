/* The `user` commands. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/role.h"
#include "cmd/ctl/password.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"
#include "lib/proto/extension.h"

const struct ctl_flag ctl_user_add_flags[] = {
    {"interactive", 0, CTL_BOOL, "true",
     "Prompt for the new password; with --interactive=false, read the password "
     "from standard input instead"},
    {"new-user-password", 0, CTL_SECRET, "",
     "<PASSWORD> Set the new user's password"},
    {"no-password", 0, CTL_BOOL, "false",
     "Create the user without a password, so that the user can authenticate "
     "only with a TLS client certificate"},
    {0},
};
const struct ctl_flag ctl_user_passwd_flags[] = {
    {"interactive", 0, CTL_BOOL, "true",
     "Prompt for the new password; with --interactive=false, read the password "
     "from standard input instead"},
    {0},
};
const struct ctl_flag ctl_user_get_flags[] = {
    {"detail", 0, CTL_BOOL, "false",
     "Also print the permissions that each of the user's roles grants"},
    {0},
};

int ctl_user_add(const struct args *a)
{
    Etcdserverpb__AuthUserAddRequest request = {0};
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    ctl_expect_arguments(a, 1,
                         "user add command requires user name as its argument");
    char *name = strdup(a->words[0]);
    char *colon = strchr(name, ':');
    ctl_warn_ignored(a, "no-password", "new-user-password");
    options.no_password = args_bool(a, "no-password");
    request.options = &options;
    if (options.no_password || args_given(a, "new-user-password")) {
        request.password = strdup(
            options.no_password ? "" : args_text(a, "new-user-password"));
    } else if (colon != NULL) {
        request.password = args_hide(a->words[0] + (colon + 1 - name));
        *colon = '\0';
    }
    if (name[0] == '\0') {
        ctl_fail(CTL_BAD_ARGS, "empty user name is not allowed");
    }
    if (!options.no_password && colon == NULL &&
        !args_given(a, "new-user-password")) {
        request.password = args_bool(a, "interactive") ? password_ask_new(name)
                                                       : password_read();
    }
    request.name = name;
    session_begin(a);
    const Etcdserverpb__AuthUserAddResponse *r = rpc_user_add(request);
    print_done(a, &r->base, r->header, "User %s created", name);
    return 0;
}

int ctl_user_delete(const struct args *a)
{
    ctl_expect_arguments(
        a, 1, "user delete command requires user name as its argument");
    session_begin(a);
    const Etcdserverpb__AuthUserDeleteResponse *r =
        RPC(user_delete, .name = (char *)a->words[0]);
    print_done(a, &r->base, r->header, "User %s deleted", a->words[0]);
    return 0;
}

int ctl_user_passwd(const struct args *a)
{
    Etcdserverpb__AuthUserChangePasswordRequest request = {0};
    ctl_expect_arguments(
        a, 1, "user passwd command requires user name as its argument");
    request.name = (char *)a->words[0];
    request.password = args_bool(a, "interactive")
                           ? password_ask_new(request.name)
                           : password_read();
    session_begin(a);
    const Etcdserverpb__AuthUserChangePasswordResponse *r =
        rpc_user_change_password(request);
    if (r->base.n_unknown_fields > 0 &&
        r->base.unknown_fields[0].tag == EXTENSION) {
        ctl_fail(CTL_ERROR,
                 "user %s was created without a password, and cannot get one: "
                 "log in with a certificate, or create another user with "
                 "'keelfs user add'",
                 request.name);
    }
    print_done(a, &r->base, r->header, "Password updated");
    return 0;
}

int ctl_user_grant(const struct args *a)
{
    ctl_expect_arguments(
        a, 2,
        "user grant command requires user name and role name as its argument");
    session_begin(a);
    const Etcdserverpb__AuthUserGrantRoleResponse *r =
        RPC(user_grant_role, .user = (char *)a->words[0],
            .role = (char *)a->words[1]);
    print_done(a, &r->base, r->header, "Role %s is granted to user %s",
               a->words[1], a->words[0]);
    return 0;
}

int ctl_user_revoke(const struct args *a)
{
    ctl_expect_arguments(
        a, 2,
        "user revoke-role requires user name and role name as its "
        "argument");
    session_begin(a);
    const Etcdserverpb__AuthUserRevokeRoleResponse *r =
        RPC(user_revoke_role, .name = (char *)a->words[0],
            .role = (char *)a->words[1]);
    print_done(a, &r->base, r->header, "Role %s is revoked from user %s",
               a->words[1], a->words[0]);
    return 0;
}

int ctl_user_list(const struct args *a)
{
    ctl_expect_arguments(a, 0, "user list command requires no arguments");
    session_begin(a);
    const Etcdserverpb__AuthUserListResponse *r = RPC(user_list, 0);
    if (print_form(a) == FORM_FIELDS) {
        print_unsupported(a);
    }
    if (!print_encoded(a, &r->base)) {
        for (size_t i = 0; i < r->n_users; i++) {
            (void)puts(r->users[i]);
        }
    }
    return 0;
}

int ctl_user_get(const struct args *a)
{
    ctl_expect_arguments(a, 1,
                         "user get command requires user name as its argument");
    session_begin(a);
    const Etcdserverpb__AuthUserGetResponse *r =
        RPC(user_get, .name = (char *)a->words[0]);
    if (args_bool(a, "detail")) {
        (void)printf("User: %s\n", a->words[0]);
        for (size_t i = 0; i < r->n_roles; i++) {
            (void)putchar('\n');
            role_print(a, r->roles[i]);
        }
        return 0;
    }
    if (print_form(a) == FORM_FIELDS) {
        print_unsupported(a);
    }
    if (!print_encoded(a, &r->base)) {
        (void)printf("User: %s\nRoles:", a->words[0]);
        for (size_t i = 0; i < r->n_roles; i++) {
            (void)printf(" %s", r->roles[i]);
        }
        (void)putchar('\n');
    }
    return 0;
}
