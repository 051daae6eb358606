/* The `role` commands. */

#include <stdio.h>
#include <string.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/commands/key_mistakes.h"
#include "cmd/ctl/commands/keys.h"
#include "cmd/ctl/commands/role.h"
#include "cmd/ctl/print.h"
#include "cmd/ctl/rpc.h"
#include "lib/base/bytes.h"

const struct ctl_flag ctl_permission_flags[] = {
    {"prefix", 0, CTL_BOOL, "false",
     "Grant or revoke the permission for all keys that start with KEY"},
    {"from-key", 0, CTL_BOOL, "false",
     "Grant or revoke the permission for KEY and all keys that sort after it "
     "in byte order"},
    {0},
};

int ctl_role_add(const struct args *a)
{
    ctl_expect_arguments(a, 1,
                         "role add command requires role name as its argument");
    session_begin(a);
    const Etcdserverpb__AuthRoleAddResponse *r =
        RPC(role_add, .name = (char *)a->words[0]);
    print_done(a, &r->base, r->header, "Role %s created", a->words[0]);
    return 0;
}

int ctl_role_delete(const struct args *a)
{
    ctl_expect_arguments(
        a, 1, "role delete command requires role name as its argument");
    session_begin(a);
    const Etcdserverpb__AuthRoleDeleteResponse *r =
        RPC(role_delete, .role = (char *)a->words[0]);
    print_done(a, &r->base, r->header, "Role %s deleted", a->words[0]);
    return 0;
}

int ctl_role_list(const struct args *a)
{
    ctl_expect_arguments(a, 0, "role list command requires no arguments");
    session_begin(a);
    const Etcdserverpb__AuthRoleListResponse *r = RPC(role_list, 0);
    if (print_encoded(a, &r->base)) {
        return 0;
    }
    const bool fields = print_form(a) == FORM_FIELDS;
    if (fields) {
        print_header(r->header);
        (void)fputs("\"Roles\" :", stdout);
    }
    for (size_t i = 0; i < r->n_roles; i++) {
        (void)printf(fields ? " \"%s\"" : "%s\n", r->roles[i]);
    }
    (void)fputs(fields ? "\n" : "", stdout);
    return 0;
}

static void print_permission(const Authpb__Permission *p)
{
    const bool open = p->range_end.len == 1 && p->range_end.data[0] == 0;
    const struct bytes key = {p->key.data, p->key.len};
    const struct bytes end = {p->range_end.data, p->range_end.len};
    (void)fputs(end.size > 0 ? "\t[" : "\t", stdout);
    (void)fwrite(key.data, 1, key.size, stdout);
    if (end.size > 0 && open) {
        (void)fputs(", <open ended>", stdout);
    } else if (end.size > 0) {
        (void)fputs(", ", stdout);
        (void)fwrite(end.data, 1, end.size, stdout);
        (void)putchar(')');
    }
    const ProtobufCBinaryData all = keys_prefix_end(p->key);
    if (key.size > 0 && end.size > 0 &&
        bytes_equal(end, (struct bytes){all.data, all.len})) {
        (void)fputs(" (prefix ", stdout);
        (void)fwrite(key.data, 1, key.size, stdout);
        (void)putchar(')');
    }
    (void)putchar('\n');
}

void role_print(const struct args *a, const char *name)
{
    const Etcdserverpb__AuthRoleGetResponse *r =
        RPC(role_get, .role = (char *)name);
    static const char *const types[] = {"READ", "WRITE", "READWRITE"};
    if (print_encoded(a, &r->base)) {
        return;
    }
    if (print_form(a) == FORM_FIELDS) {
        print_header(r->header);
        for (size_t i = 0; i < r->n_perm; i++) {
            const Authpb__Permission *p = r->perm[i];
            (void)printf("\"PermType\" :  %s\n\"Key\" : ",
                         (unsigned)p->permtype < count_of(types)
                             ? types[p->permtype]
                             : "?");
            print_quoted((struct bytes){p->key.data, p->key.len});
            (void)fputs("\n\"RangeEnd\" : ", stdout);
            print_quoted((struct bytes){p->range_end.data, p->range_end.len});
            (void)putchar('\n');
        }
        return;
    }
    (void)printf("Role %s\nKV Read:\n", name);
    for (size_t i = 0; i < r->n_perm; i++) {
        if (r->perm[i]->permtype != AUTHPB__PERMISSION__TYPE__WRITE) {
            print_permission(r->perm[i]);
        }
    }
    (void)puts("KV Write:");
    for (size_t i = 0; i < r->n_perm; i++) {
        if (r->perm[i]->permtype != AUTHPB__PERMISSION__TYPE__READ) {
            print_permission(r->perm[i]);
        }
    }
}

int ctl_role_get(const struct args *a)
{
    ctl_expect_arguments(a, 1,
                         "role get command requires role name as its argument");
    session_begin(a);
    role_print(a, a->words[0]);
    return 0;
}

/* Builds a permission's key range from words[at], words[at + 1] and the
 * flags. */
static void permission_keys(const struct args *a, size_t at,
                            ProtobufCBinaryData *key, ProtobufCBinaryData *end)
{
    const bool prefix = args_bool(a, "prefix");
    const bool from_key = args_bool(a, "from-key");
    if (prefix && from_key) {
        ctl_fail(CTL_BAD_ARGS, "--from-key and --prefix flags are mutually "
                               "exclusive");
    }
    if (a->words_count > at + 1 && (prefix || from_key)) {
        ctl_fail(CTL_BAD_ARGS, "unexpected endkey argument with --%s flag",
                 prefix ? "prefix" : "from-key");
    }
    mistakes_check_key(a->words[at]);
    keys_range(a, at, key, end);
}

int ctl_role_grant(const struct args *a)
{
    static const char *const types[] = {"read", "write", "readwrite"};
    Etcdserverpb__AuthRoleGrantPermissionRequest request = {0};
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    size_t type = 0;
    if (a->words_count < 3) {
        ctl_fail(CTL_BAD_ARGS, "role grant command requires role name, "
                               "permission type, and key [endkey] as its "
                               "argument");
    }
    while (type < count_of(types) && strcmp(types[type], a->words[1]) != 0) {
        type++;
    }
    if (type == count_of(types)) {
        ctl_fail(CTL_BAD_ARGS, "invalid permission type: %s", a->words[1]);
    }
    permission_keys(a, 2, &permission.key, &permission.range_end);
    permission.permtype = (Authpb__Permission__Type)type;
    request.name = (char *)a->words[0];
    request.perm = &permission;
    session_begin(a);
    const Etcdserverpb__AuthRoleGrantPermissionResponse *r =
        rpc_role_grant_permission(request);
    print_done(a, &r->base, r->header, "Role %s updated", request.name);
    return 0;
}

int ctl_role_revoke(const struct args *a)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest request = {0};
    if (a->words_count < 2) {
        ctl_fail(CTL_BAD_ARGS, "role revoke-permission command requires role "
                               "name and key [endkey] as its argument");
    }
    permission_keys(a, 1, &request.key, &request.range_end);
    request.role = (char *)a->words[0];
    session_begin(a);
    const Etcdserverpb__AuthRoleRevokePermissionResponse *r =
        rpc_role_revoke_permission(request);
    const ProtobufCBinaryData end = request.range_end;
    if (end.len == 0) {
        print_done(a, &r->base, r->header,
                   "Permission of key %s is revoked from role %s", a->words[1],
                   request.role);
    } else if (end.len == 1 && end.data[0] == 0) {
        print_done(a, &r->base, r->header,
                   "Permission of range [%s, <open ended> is revoked from role "
                   "%s",
                   a->words[1], request.role);
    } else {
        print_done(a, &r->base, r->header,
                   "Permission of range [%s, %.*s) is revoked from role %s",
                   a->words[1], (int)end.len, (const char *)end.data,
                   request.role);
    }
    return 0;
}
