/* The table of commands. Dispatch, help, completion and the manual's table are
 * all derived from it. */

#include "cmd/dispatch/table.h"

#include <string.h>
#include <unistd.h>

#include "cmd/ctl/commands.h"
#include "cmd/ctl/setup/status.h"
#include "cmd/deploy/commands.h"
#include "cmd/dispatch/help.h"
#include "cmd/mount/commands.h"
#include "cmd/server/options/help.h"
#include "cmd/server/options/server_flags.h"
#include "cmd/server/server.h"
#include "cmd/server/snapshot.h"

static int run_server(int argc, char *const *argv)
{
    return server_main(argc, argv, environ);
}

static const struct flag *flags_of_server(size_t *ret_count)
{
    *ret_count = server_flags_count;
    return server_flags;
}

static const struct ctl_command serving[] = {
    {.name = "server",
     .words = "--data-dir DIR --mount DIR",
     .help = "Run a cluster member and mount its keys as files",
     .main = run_server,
     .main_flags = flags_of_server},
    {.name = "mount",
     .words = "ENDPOINTS DIR",
     .help = "Mount a remote keelfs or etcd cluster",
     .run = ctl_mount,
     .flags = ctl_mount_flags},
    {.name = "guard",
     .words = "prepare|run|remove UNIT",
     .help = "Protect a systemd service's mount points",
     .run = ctl_guard,
     .is_exact = true},
};

static const struct ctl_command setup[] = {
    {.name = "init",
     .words = "",
     .help = "Create a cluster with this machine as its first member",
     .run = ctl_init,
     .flags = ctl_init_flags,
     .is_exact = true},
    {.name = "join",
     .words = "ADDRESS TOKEN",
     .help = "Join a cluster as a member or as a mount-only machine",
     .run = ctl_join,
     .flags = ctl_join_flags,
     .is_exact = true},
    {.name = "move",
     .words = "",
     .help = "Give this member a new address, or find members that have moved",
     .run = ctl_move,
     .flags = ctl_move_flags,
     .is_exact = true},
    {.name = "leave",
     .words = "",
     .help = "Remove this machine from its cluster",
     .run = ctl_leave,
     .flags = ctl_leave_flags,
     .is_exact = true},
    {.name = "status",
     .words = "",
     .help = "Show the cluster's machines, and each problem with its fix",
     .run = ctl_status,
     .flags = ctl_status_flags,
     .is_exact = true},
    {.name = "token create",
     .words = "",
     .help = "Create a token that lets one machine join the cluster",
     .run = ctl_token_create,
     .flags = ctl_token_create_flags,
     .is_exact = true},
    {.name = "token list",
     .words = "",
     .help = "List the unused join tokens",
     .run = ctl_token_list,
     .is_exact = true},
    {.name = "token revoke",
     .words = "ID",
     .help = "Revoke an unused join token",
     .run = ctl_token_revoke,
     .is_exact = true},
    {.name = "machine list",
     .words = "",
     .help = "List the cluster's members and mount-only machines",
     .run = ctl_machine_list,
     .is_exact = true},
    {.name = "machine remove",
     .words = "ID|NAME",
     .help = "Remove a machine from the cluster and block its access",
     .run = ctl_machine_remove,
     .is_exact = true},
    {.name = "cert issue",
     .words = "USER DIR",
     .help = "Issue or renew a client's TLS certificate",
     .run = ctl_cert_issue,
     .flags = ctl_cert_issue_flags,
     .is_exact = true},
    {.name = "ca rotate",
     .words = "",
     .help = "Replace the cluster's CA without downtime",
     .run = ctl_ca_rotate,
     .flags = ctl_ca_rotate_flags,
     .is_exact = true},
    {.name = "restore",
     .words = "FILE",
     .help = "Restore a cluster from a backup, with this machine as its first "
             "member",
     .run = ctl_restore,
     .flags = ctl_restore_flags,
     .is_exact = true},
    {.name = "recovery-key create",
     .words = "",
     .help = "Create the key that restores the cluster's CA from a backup",
     .run = ctl_recovery_key_create,
     .flags = ctl_recovery_key_create_flags,
     .is_exact = true},
    {.name = "recovery-key check",
     .words = "FILE",
     .help = "Check that a file holds the cluster's current recovery key",
     .run = ctl_recovery_key_check,
     .is_exact = true},
};

static const struct ctl_command deploying[] = {
    {.name = "deploy",
     .words = "NAME [DIRECTORY]",
     .help = "Deploy a directory in checked stages, with automatic rollback",
     .run = ctl_deploy,
     .flags = ctl_deploy_flags,
     .is_exact = true},
    {.name = "agent add",
     .words = "NAME --directory DIR",
     .help = "Make this machine receive a service's deployments",
     .run = ctl_agent_add,
     .flags = ctl_agent_add_flags,
     .is_exact = true},
    {.name = "agent run",
     .words = "NAME",
     .help = "Check, install and watch a service's releases on this machine",
     .run = ctl_agent_run,
     .flags = ctl_agent_run_flags,
     .is_exact = true},
    {.name = "agent remove",
     .words = "NAME",
     .help = "Stop receiving a service's deployments, and keep its files",
     .run = ctl_agent_remove,
     .is_exact = true},
};

static const struct ctl_command keys[] = {
    {.name = "put",
     .words = "KEY VALUE",
     .help = "Set a key to VALUE, or to the data on standard input",
     .run = ctl_put,
     .flags = ctl_put_flags},
    {.name = "get",
     .words = "KEY [END]",
     .help = "Print a key or a range of keys",
     .run = ctl_get,
     .flags = ctl_get_flags},
    {.name = "del",
     .words = "KEY [END]",
     .help = "Delete a key or a range of keys",
     .run = ctl_del,
     .flags = ctl_del_flags},
    {.name = "txn",
     .words = "",
     .help = "Read a transaction from standard input and run it",
     .run = ctl_txn,
     .flags = ctl_txn_flags},
    {.name = "watch",
     .words = "[KEY [END]] [-- COMMAND]",
     .help = "Watch keys, and print each change or run COMMAND on it",
     .run = ctl_watch,
     .flags = ctl_watch_flags},
    {.name = "log",
     .words = "KEY|PATH",
     .help = "Show the history of a key, file or directory, newest first",
     .run = ctl_log,
     .flags = ctl_log_flags},
    {.name = "diff",
     .words = "REV [REV] PREFIX|PATH",
     .help = "Show how keys or files differ between two revisions",
     .run = ctl_diff,
     .flags = ctl_diff_flags},
    {.name = "revert",
     .words = "KEY|PATH --to REV",
     .help = "Restore a key, file or directory to an earlier revision",
     .run = ctl_revert,
     .flags = ctl_revert_flags},
    {.name = "compaction",
     .words = "REV",
     .help = "Discard the history before a revision",
     .run = ctl_compaction,
     .flags = ctl_compaction_flags},
    {.name = "make-mirror",
     .words = "ENDPOINTS",
     .help = "Copy keys and their changes to another cluster",
     .run = ctl_make_mirror,
     .flags = ctl_make_mirror_flags},
};

static const struct ctl_command leases[] = {
    {.name = "lease grant",
     .words = "SECONDS",
     .help = "Create a lease",
     .run = ctl_lease_grant},
    {.name = "lease revoke",
     .words = "ID",
     .help = "Revoke a lease and delete its keys",
     .run = ctl_lease_revoke},
    {.name = "lease timetolive",
     .words = "ID",
     .help = "Print the time left until a lease expires",
     .run = ctl_lease_timetolive,
     .flags = ctl_lease_ttl_flags},
    {.name = "lease list",
     .words = "",
     .help = "List the leases",
     .run = ctl_lease_list},
    {.name = "lease keep-alive",
     .words = "ID",
     .help = "Renew a lease until interrupted",
     .run = ctl_lease_keep_alive,
     .flags = ctl_lease_keep_flags},
    {.name = "lock",
     .words = "NAME [COMMAND]",
     .help = "Hold a lock until interrupted, or while COMMAND runs",
     .run = ctl_lock,
     .flags = ctl_lock_flags},
    {.name = "elect",
     .words = "NAME [PROPOSAL]",
     .help = "Campaign in a leader election, or observe it",
     .run = ctl_elect,
     .flags = ctl_elect_flags},
};

static const struct ctl_command cluster[] = {
    {.name = "member list",
     .words = "",
     .help = "List the members",
     .run = ctl_member_list,
     .flags = ctl_member_list_flags},
    {.name = "member add",
     .words = "NAME --peer-urls URLS",
     .help = "Add a member to the cluster",
     .run = ctl_member_add,
     .flags = ctl_member_add_flags},
    {.name = "member remove",
     .words = "ID",
     .help = "Remove a member from the cluster",
     .run = ctl_member_remove},
    {.name = "member update",
     .words = "ID --peer-urls URLS",
     .help = "Change a member's peer URLs",
     .run = ctl_member_update,
     .flags = ctl_member_update_flags},
    {.name = "member promote",
     .words = "ID",
     .help = "Promote a learner to a voting member",
     .run = ctl_member_promote,
     .flags = ctl_member_promote_flags},
    {.name = "member change",
     .words = "",
     .help = "Apply several membership changes atomically",
     .run = ctl_member_change,
     .flags = ctl_member_change_flags},
    {.name = "top",
     .words = "",
     .help = "Monitor the cluster's request rates, latency and size",
     .run = ctl_top,
     .flags = ctl_top_flags},
    {.name = "ui",
     .words = "",
     .help = "Print a one-time link that opens the web page with your rights",
     .run = ctl_ui,
     .flags = ctl_ui_flags,
     .is_exact = true},
    {.name = "endpoint health",
     .words = "",
     .help = "Check the health of each endpoint",
     .run = ctl_endpoint_health,
     .flags = ctl_endpoint_flags},
    {.name = "endpoint status",
     .words = "",
     .help = "Print each endpoint's version, size and Raft status",
     .run = ctl_endpoint_status,
     .flags = ctl_endpoint_flags},
    {.name = "endpoint hashkv",
     .words = "",
     .help = "Print a hash of each member's data, to compare members",
     .run = ctl_endpoint_hashkv,
     .flags = ctl_hashkv_flags},
    {.name = "move-leader",
     .words = "ID",
     .help = "Transfer leadership to another member",
     .run = ctl_move_leader},
    {.name = "alarm list",
     .words = "",
     .help = "List the cluster's active alarms, such as NOSPACE",
     .run = ctl_alarm_list},
    {.name = "alarm disarm",
     .words = "",
     .help = "Clear all alarms",
     .run = ctl_alarm_disarm},
    {.name = "history-budget",
     .words = "[on|off]",
     .help = "Show or set whether old revisions are compacted automatically "
             "when the store nears its quota",
     .run = ctl_history_budget,
     .flags = ctl_history_budget_flags},
    {.name = "defrag",
     .words = "",
     .help = "Defragment the store to release unused disk space",
     .run = ctl_defrag,
     .flags = ctl_endpoint_flags},
    {.name = "snapshot save",
     .words = "FILE",
     .help = "Save a snapshot of the store to a file",
     .run = ctl_snapshot_save,
     .flags = ctl_snapshot_save_flags},
    {.name = "snapshot status",
     .words = "FILE",
     .help = "Verify a snapshot file and print its summary",
     .main = snapshot_status_main,
     .main_flags = snapshot_status_flags},
    {.name = "snapshot restore",
     .words = "FILE --data-dir DIR",
     .help = "Create a new cluster's data directory from a snapshot",
     .main = snapshot_restore_main,
     .main_flags = snapshot_restore_flags},
    {.name = "downgrade validate",
     .words = "VERSION",
     .help = "Check whether an etcd cluster can downgrade to VERSION",
     .run = ctl_downgrade_validate},
    {.name = "downgrade enable",
     .words = "VERSION",
     .help = "Start downgrading a cluster to VERSION (works only on etcd "
             "servers, not on keelfs servers)",
     .run = ctl_downgrade_enable},
    {.name = "downgrade cancel",
     .words = "",
     .help = "Cancel the downgrade of an etcd cluster",
     .run = ctl_downgrade_cancel},
    {.name = "check perf",
     .words = "",
     .help = "Test the cluster's write throughput and latency",
     .run = ctl_check_perf,
     .flags = ctl_check_perf_flags},
    {.name = "check datascale",
     .words = "",
     .help = "Write many test keys and measure the memory they use",
     .run = ctl_check_datascale,
     .flags = ctl_check_datascale_flags},
};

static const struct ctl_command users[] = {
    {.name = "user add",
     .words = "NAME[:PASSWORD]",
     .help = "Create a user",
     .run = ctl_user_add,
     .flags = ctl_user_add_flags},
    {.name = "user get",
     .words = "NAME",
     .help = "Print a user's roles",
     .run = ctl_user_get,
     .flags = ctl_user_get_flags},
    {.name = "user list",
     .words = "",
     .help = "List the users",
     .run = ctl_user_list},
    {.name = "user delete",
     .words = "NAME",
     .help = "Delete a user",
     .run = ctl_user_delete},
    {.name = "user passwd",
     .words = "NAME",
     .help = "Change a user's password",
     .run = ctl_user_passwd,
     .flags = ctl_user_passwd_flags},
    {.name = "user grant-role",
     .words = "NAME ROLE",
     .help = "Grant a role to a user",
     .run = ctl_user_grant},
    {.name = "user revoke-role",
     .words = "NAME ROLE",
     .help = "Revoke a role from a user",
     .run = ctl_user_revoke},
    {.name = "role add",
     .words = "NAME",
     .help = "Create a role",
     .run = ctl_role_add},
    {.name = "role get",
     .words = "NAME",
     .help = "Print a role's permissions",
     .run = ctl_role_get},
    {.name = "role list",
     .words = "",
     .help = "List the roles",
     .run = ctl_role_list},
    {.name = "role delete",
     .words = "NAME",
     .help = "Delete a role",
     .run = ctl_role_delete},
    {.name = "role grant-permission",
     .words = "NAME read|write|readwrite KEY [END]",
     .help = "Grant a role access to a key or a range of keys",
     .run = ctl_role_grant,
     .flags = ctl_permission_flags},
    {.name = "role revoke-permission",
     .words = "NAME KEY [END]",
     .help = "Revoke a role's access to a key or a range of keys",
     .run = ctl_role_revoke,
     .flags = ctl_permission_flags},
    {.name = "auth enable",
     .words = "",
     .help = "Enable authentication",
     .run = ctl_auth_enable},
    {.name = "auth disable",
     .words = "",
     .help = "Disable authentication",
     .run = ctl_auth_disable},
    {.name = "auth status",
     .words = "",
     .help = "Print whether authentication is enabled",
     .run = ctl_auth_status},
};

static const struct ctl_command others[] = {
    {.name = "version",
     .words = "",
     .help = "Print the keelfs version and the etcd API version",
     .run = ctl_version},
    {.name = "completion",
     .words = "bash|zsh",
     .help = "Print a shell completion script",
     .run = ctl_completion},
    {.name = "options",
     .words = "",
     .help = "Print the global flags",
     .run = ctl_options},
    {.name = "help",
     .words = "[COMMAND]",
     .help = "Print this list, or a command's flags",
     .run = ctl_help},
};

const struct ctl_group ctl_groups[] = {
    {"Serving", serving, count_of(serving)},
    {"Setting up", setup, count_of(setup)},
    {"Deploying", deploying, count_of(deploying)},
    {"Keys", keys, count_of(keys)},
    {"Leases and locks", leases, count_of(leases)},
    {"Cluster", cluster, count_of(cluster)},
    {"Users", users, count_of(users)},
    {"Help", others, count_of(others)},
};
const size_t ctl_groups_count = count_of(ctl_groups);

/* --- finding a command by name --- */

/* Returns how well the arguments match the command's name: 0 for no match, 1
 * for an abbreviation and 2 for an exact match. */
static int rank(const struct ctl_command *c, const char *first,
                const char *second)
{
    const size_t size = strcspn(c->name, " ");
    const char *rest = c->name[size] == ' ' ? c->name + size + 1 : NULL;
    if (strncmp(c->name, first, strlen(first)) != 0 || strlen(first) > size) {
        return 0;
    }
    const int full = strlen(first) == size ? 2 : 1;
    if (rest == NULL) {
        return full;
    }
    if (second == NULL || strncmp(rest, second, strlen(second)) != 0) {
        return 0;
    }
    return full == 2 && strlen(rest) == strlen(second) ? 2 : 1;
}

static const struct ctl_command *best(const char *first, const char *second)
{
    const struct ctl_command *found = NULL;
    int found_rank = 0;
    bool is_unambiguous = true;
    for (size_t g = 0; g < ctl_groups_count; g++) {
        for (size_t i = 0; i < ctl_groups[g].count; i++) {
            const struct ctl_command *c = &ctl_groups[g].commands[i];
            const int r = rank(c, first, second);
            if (r == 1 && c->is_exact) {
                continue;
            }
            if (r > found_rank) {
                found = c;
                found_rank = r;
                is_unambiguous = true;
            } else if (r != 0 && r == found_rank) {
                is_unambiguous = false;
            }
        }
    }
    return is_unambiguous ? found : NULL;
}

/* Returns the index of the next argument that is neither a flag nor a flag's
 * value. */
static int next_word(int argc, char **argv, int at)
{
    while (at < argc && argv[at][0] == '-' && argv[at][1] != '\0') {
        at += args_takes_next(ctl_global_flags, argv[at]) ? 2 : 1;
    }
    return at;
}

static void remove_argument(int *argc, char **argv, int at)
{
    memmove(argv + at, argv + at + 1, (size_t)(*argc - at) * sizeof argv[0]);
    (*argc)--;
}

const struct ctl_command *ctl_find(int *argc, char **argv,
                                   const char **ret_word)
{
    const int first = next_word(*argc, argv, 0);
    const int second = next_word(*argc, argv, first + 1);
    *ret_word = first < *argc ? argv[first] : NULL;
    if (first >= *argc) {
        return NULL;
    }
    const struct ctl_command *c =
        best(argv[first], second < *argc ? argv[second] : NULL);
    if (c != NULL) {
        if (strchr(c->name, ' ') != NULL) {
            remove_argument(argc, argv, second);
        }
        remove_argument(argc, argv, first);
    }
    return c;
}
