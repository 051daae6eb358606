/* The table of commands. Dispatch, help, completion and the manual's reference
 * are all derived from it. */

#include "cmd/dispatch/table.h"

#include <string.h>
#include <unistd.h>

#include "cmd/csi/commands.h"
#include "cmd/ctl/commands.h"
#include "cmd/ctl/message.h"
#include "cmd/deploy/commands.h"
#include "cmd/discovery/commands.h"
#include "cmd/dispatch/help.h"
#include "cmd/local/departure.h"
#include "cmd/mount/commands.h"
#include "cmd/server/options/help.h"
#include "cmd/server/options/server_flags.h"
#include "cmd/server/server.h"
#include "cmd/server/snapshot.h"
#include "cmd/status/status.h"

#define ETCDCTL_FORMATS  (CTL_JSON | CTL_FIELDS | CTL_PROTOBUF | CTL_STRICT)
#define ENDPOINT_FORMATS (CTL_JSON | CTL_FIELDS | CTL_TABLE | CTL_STRICT)

static int run_server(int argc, char *const *argv)
{
    bool names_cluster = false;
    for (int i = 0; i < argc; i++) {
        names_cluster |= strstr(argv[i], "-initial-cluster") != NULL;
    }
    const char *obstacle = names_cluster ? NULL : departure_start_obstacle();
    if (obstacle != NULL) {
        ctl_error("not starting an empty cluster, because %s", obstacle);
        return 2; /* systemd does not retry after this status */
    }
    return server_main(argc, argv, environ);
}

static const struct flag *flags_of_server(size_t *ret_count)
{
    *ret_count = server_flags_count;
    return server_flags;
}

static const struct ctl_command everyday[] = {
    {.name = "init",
     .help = "Create a cluster with this machine as its first member",
     .example = "--address 10.0.0.1",
     .connection = CTL_NO_CLUSTER,
     .output = CTL_RESULT,
     .run = ctl_init,
     .flags = ctl_init_flags,
     .is_exact = true},
    {.name = "join",
     .words = "ADDRESS[,ADDRESS...] TOKEN",
     .help = "Join a cluster as a member or as a mount-only machine",
     .example = "10.0.0.1:2381 --token-file token.txt",
     .connection = CTL_NO_CLUSTER,
     .output = CTL_RESULT,
     .run = ctl_join,
     .flags = ctl_join_flags,
     .is_exact = true},
    {.name = "status",
     .help = "Show the cluster's machines, and each problem with its fix",
     .example = "--all",
     .connection = CTL_MACHINE,
     .output = CTL_JSON | CTL_TABLE | CTL_STRICT,
     .globals = "command-timeout",
     .run = ctl_status,
     .flags = ctl_status_flags,
     .is_exact = true},
    {.name = "mount",
     .words = "ENDPOINTS|BACKUP DIR",
     .help = "Mount a keelfs or etcd cluster, or a backup",
     .example = "10.0.0.1:2379 /cluster -o prefix=/app/",
     .connection = CTL_MOUNT,
     .run = ctl_mount,
     .flags = ctl_mount_flags},
    {.name = "get",
     .words = "KEY [END]",
     .help = "Print a key or a range of keys",
     .example = "--prefix /app/",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .run = ctl_get,
     .flags = ctl_get_flags},
    {.name = "put",
     .words = "KEY VALUE",
     .help = "Set a key to VALUE, or to the data on standard input",
     .example = "/app/timeout 30s",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .ignores_extra_words = true,
     .run = ctl_put,
     .flags = ctl_put_flags},
    {.name = "changes",
     .words = "[KEY|PATH]",
     .help = "List who changed which files, and when, newest first",
     .example = "/cluster/app --since today --diff",
     .output = CTL_RESULT,
     .globals = "no-pager",
     .run = ctl_changes,
     .flags = ctl_changes_flags,
     .is_exact = true},
    {.name = "undo",
     .words = "KEY|PATH [NUMBER|FIRST..LAST]",
     .help = "Take back the last change to a path, or a change by its number",
     .example = "/cluster/app 615 --dry-run",
     .output = CTL_RESULT,
     .run = ctl_undo,
     .flags = ctl_undo_flags,
     .is_exact = true},
    {.name = "log",
     .words = "KEY|PATH",
     .help = "Show the history of a key, file or directory, newest first",
     .example = "--authors --since 7d /cluster/app",
     .output = CTL_JSON,
     .globals = "hex,no-pager",
     .run = ctl_log,
     .flags = ctl_log_flags},
    {.name = "revert",
     .words = "KEY|PATH --to REV|TIME",
     .help = "Restore a key, file or directory to an earlier revision or time",
     .example = "/cluster/app --to yesterday --dry-run",
     .output = CTL_RESULT,
     .run = ctl_revert,
     .flags = ctl_revert_flags},
    {.name = "deploy",
     .words = "NAME [DIRECTORY]",
     .help = "Deploy a directory in checked stages, with automatic rollback",
     .example = "nginx ./conf --dry-run",
     .connection = CTL_CLIENT,
     .output = CTL_RESULT,
     .run = ctl_deploy,
     .flags = ctl_deploy_flags,
     .is_exact = true},
    {.name = "snapshot save",
     .words = "FILE",
     .help = "Save a snapshot of the store to a file; - is standard output",
     .example = "backup.db",
     .run = ctl_snapshot_save,
     .flags = ctl_snapshot_save_flags},
    {.name = "restore",
     .words = "FILE",
     .help = "Restore a cluster from a backup, starting with this machine",
     .example = "backup.db --recovery-key-file key.txt",
     .connection = CTL_NO_CLUSTER,
     .output = CTL_RESULT,
     .run = ctl_restore,
     .flags = ctl_restore_flags,
     .is_exact = true},
    {.name = "ui",
     .help = "Print a one-time link that opens the web page with your rights",
     .example = "--ttl 10m",
     .output = CTL_RESULT,
     .is_long_running = true,
     .run = ctl_ui,
     .flags = ctl_ui_flags,
     .is_exact = true},
};

static const struct ctl_command setup[] = {
    {.name = "server",
     .words = "--data-dir DIR --mount DIR",
     .help = "Run a cluster member and mount its keys as files",
     .example = "--data-dir /var/lib/keelfs --mount /cluster",
     .connection = CTL_NO_CLUSTER,
     .main = run_server,
     .main_flags = flags_of_server},
    {.name = "move",
     .help = "Give this member a new address, or find members that have moved",
     .example = "--address 10.0.0.7",
     .connection = CTL_MACHINE,
     .run = ctl_move,
     .flags = ctl_move_flags,
     .is_exact = true},
    {.name = "recover",
     .words = "[-- SERVER-FLAG...]",
     .help =
         "Continue with this member alone after the quorum is lost for good",
     .example = "--yes",
     .connection = CTL_NO_CLUSTER,
     .output = CTL_RESULT,
     .run = ctl_recover,
     .flags = ctl_recover_flags,
     .is_exact = true},
    {.name = "leave",
     .help = "Remove this machine from its cluster",
     .connection = CTL_MACHINE,
     .run = ctl_leave,
     .flags = ctl_leave_flags,
     .is_exact = true},
    {.name = "install",
     .help = "Install or upgrade this program and its systemd units",
     .connection = CTL_MACHINE,
     .run = ctl_install,
     .is_exact = true},
    {.name = "token create",
     .help = "Create a token that lets machines join the cluster",
     .example = "--mount-only --prefix /app/ --ttl 7d",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_token_create,
     .flags = ctl_token_create_flags,
     .is_exact = true},
    {.name = "token list",
     .help = "List the join tokens",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_token_list,
     .is_exact = true},
    {.name = "token revoke",
     .words = "ID",
     .help = "Revoke a join token",
     .example = "3f9a61c07be2",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_token_revoke,
     .is_exact = true},
    {.name = "machine list",
     .help = "List the cluster's members and mount-only machines",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .globals = "command-timeout",
     .run = ctl_machine_list,
     .is_exact = true},
    {.name = "machine set",
     .words = "ID|NAME",
     .help = "Change the prefixes and services of a mount-only machine",
     .example = "web1 --prefix /app/ --agent nginx",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_machine_set,
     .flags = ctl_machine_set_flags,
     .is_exact = true},
    {.name = "machine remove",
     .words = "ID|NAME",
     .help = "Remove a machine from the cluster and block its access",
     .example = "web1",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_machine_remove,
     .is_exact = true},
    {.name = "machine replace",
     .words = "NAME",
     .help = "Admit a waiting container in place of the member of that name",
     .example = "n3",
     .connection = CTL_MACHINE,
     .run = ctl_machine_replace,
     .flags = ctl_machine_replace_flags,
     .is_exact = true},
    {.name = "cluster create",
     .help = "Create a cluster of the containers that wait in 'keelfs start'",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_cluster_create,
     .is_exact = true},
    {.name = "cluster restore",
     .help = "Restore waiting containers from a backup on standard input",
     .example = "--bump-revision 1000000",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_cluster_restore,
     .flags = ctl_cluster_restore_flags,
     .is_exact = true},
    {.name = "cert issue",
     .words = "USER DIR",
     .help = "Issue or renew a client's TLS certificate",
     .example = "alice /home/alice/keelfs --lifetime 90d",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_cert_issue,
     .flags = ctl_cert_issue_flags,
     .is_exact = true},
    {.name = "secret",
     .words = "NAMESPACE/NAME",
     .help = "Print a Kubernetes Secret with which pods can mount a prefix",
     .example = "shop/config --prefix /shop/ --read-only",
     .connection = CTL_MACHINE,
     .run = ctl_secret,
     .flags = ctl_secret_flags,
     .is_exact = true},
    {.name = "ca rotate",
     .help = "Replace the cluster's CA without downtime",
     .example = "--timeout 10m",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_ca_rotate,
     .flags = ctl_ca_rotate_flags,
     .is_exact = true},
    {.name = "recovery-key create",
     .help = "Create the key that restores the cluster's CA from a backup",
     .example = "--replace",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_recovery_key_create,
     .flags = ctl_recovery_key_create_flags,
     .is_exact = true},
    {.name = "recovery-key check",
     .words = "FILE",
     .help = "Check that a file holds the cluster's current recovery key",
     .example = "key.txt",
     .connection = CTL_MACHINE,
     .output = CTL_RESULT,
     .run = ctl_recovery_key_check,
     .is_exact = true},
};

static const struct ctl_command deploying[] = {
    {.name = "agent add",
     .words = "NAME --directory DIR",
     .help = "Make this machine receive a service's deployments",
     .example = "nginx --directory /etc/nginx",
     .connection = CTL_CLIENT,
     .run = ctl_agent_add,
     .flags = ctl_agent_add_flags,
     .is_exact = true},
    {.name = "agent remove",
     .words = "NAME",
     .help = "Stop receiving a service's deployments, and keep its files",
     .example = "nginx",
     .connection = CTL_CLIENT,
     .run = ctl_agent_remove,
     .is_exact = true},
};

static const struct ctl_command discovery[] = {
    {.name = "register",
     .words = "KEY VALUE [-- COMMAND]",
     .help = "Keep a key while a service runs and is healthy",
     .example = "/services/web/n1 10.0.0.1:80 --ttl 10s",
     .connection = CTL_CLIENT,
     .run = ctl_register,
     .flags = ctl_register_flags,
     .is_exact = true},
    {.name = "render",
     .words = "PREFIX --to FILE",
     .help = "Keep a local file current with the keys of a directory",
     .example = "/services/web/ --to web.conf --each 'server {value};'",
     .connection = CTL_CLIENT,
     .run = ctl_render,
     .flags = ctl_render_flags,
     .is_exact = true},
};

static const struct ctl_command keys[] = {
    {.name = "del",
     .words = "KEY [END]",
     .help = "Delete a key or a range of keys",
     .example = "--prefix /app/old/",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .run = ctl_del,
     .flags = ctl_del_flags},
    {.name = "txn",
     .help = "Read a transaction from standard input and run it",
     .example = "--interactive",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .run = ctl_txn,
     .flags = ctl_txn_flags},
    {.name = "watch",
     .words = "[KEY [END]] [-- COMMAND]",
     .help = "Watch keys, and print each change or run COMMAND on it",
     .example = "--prefix /app/",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .is_long_running = true,
     .run = ctl_watch,
     .flags = ctl_watch_flags},
    {.name = "diff",
     .words = "REV|TIME [REV|TIME] PREFIX|PATH",
     .help = "Show how keys or files differ between two revisions or times",
     .example = "2d /cluster/app",
     .output = CTL_RESULT,
     .globals = "hex,no-pager",
     .run = ctl_diff,
     .flags = ctl_diff_flags},
    {.name = "compaction",
     .words = "REV",
     .help = "Discard the history before a revision",
     .example = "1200",
     .run = ctl_compaction,
     .flags = ctl_compaction_flags},
    {.name = "make-mirror",
     .words = "ENDPOINTS",
     .help = "Copy keys and their changes to another cluster",
     .example = "--prefix /app/ 10.1.0.1:2379",
     .output = CTL_JSON,
     .is_long_running = true,
     .run = ctl_make_mirror,
     .flags = ctl_make_mirror_flags},
    {.name = "standby status",
     .help = "Show how far a standby lags behind its source",
     .example = "--prefix /app/",
     .output = CTL_JSON,
     .run = ctl_standby_status,
     .flags = ctl_standby_flags},
    {.name = "standby promote",
     .help = "Stop make-mirror from changing a standby",
     .example = "--prefix /app/",
     .output = CTL_JSON,
     .run = ctl_standby_promote,
     .flags = ctl_standby_flags},
};

static const struct ctl_command leases[] = {
    {.name = "lease grant",
     .words = "SECONDS|TIME",
     .help = "Create a lease",
     .example = "60",
     .output = ETCDCTL_FORMATS,
     .run = ctl_lease_grant},
    {.name = "lease revoke",
     .words = "ID",
     .help = "Revoke a lease and delete its keys",
     .example = "694d7a3c1b2e4f05",
     .output = ETCDCTL_FORMATS,
     .run = ctl_lease_revoke},
    {.name = "lease timetolive",
     .words = "ID",
     .help = "Print the time left until a lease expires",
     .example = "694d7a3c1b2e4f05 --keys",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .run = ctl_lease_timetolive,
     .flags = ctl_lease_ttl_flags},
    {.name = "lease list",
     .help = "List the leases",
     .output = ETCDCTL_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_lease_list},
    {.name = "lease keep-alive",
     .words = "ID",
     .help = "Renew a lease until interrupted",
     .example = "694d7a3c1b2e4f05",
     .output = ETCDCTL_FORMATS,
     .is_long_running = true,
     .run = ctl_lease_keep_alive,
     .flags = ctl_lease_keep_flags},
    {.name = "lock",
     .words = "NAME [COMMAND]",
     .help = "Hold a lock until interrupted, or while COMMAND runs",
     .example = "backup ./backup.sh",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .is_long_running = true,
     .run = ctl_lock_or_fence,
     .flags = ctl_lock_flags},
    {.name = "elect",
     .words = "NAME [PROPOSAL]",
     .help = "Campaign in a leader election, or observe it",
     .example = "scheduler web1",
     .output = ETCDCTL_FORMATS,
     .globals = "hex",
     .is_long_running = true,
     .run = ctl_elect,
     .flags = ctl_elect_flags},
};

static const struct ctl_command cluster[] = {
    {.name = "member list",
     .help = "List the members",
     .example = "-w table",
     .output = ETCDCTL_FORMATS | CTL_TABLE,
     .ignores_extra_words = true,
     .run = ctl_member_list,
     .flags = ctl_member_list_flags},
    {.name = "member add",
     .words = "NAME --peer-urls URLS",
     .help = "Add a member to the cluster",
     .example = "n4 --learner --peer-urls https://10.0.0.4:2380",
     .output = ETCDCTL_FORMATS,
     .run = ctl_member_add,
     .flags = ctl_member_add_flags},
    {.name = "member remove",
     .words = "ID|NAME",
     .help = "Remove a member from the cluster",
     .example = "n3",
     .output = ETCDCTL_FORMATS,
     .run = ctl_member_remove},
    {.name = "member update",
     .words = "ID|NAME --peer-urls URLS",
     .help = "Change a member's peer URLs",
     .example = "n3 --peer-urls https://10.0.0.7:2380",
     .output = ETCDCTL_FORMATS,
     .run = ctl_member_update,
     .flags = ctl_member_update_flags},
    {.name = "member promote",
     .words = "ID|NAME",
     .help = "Promote a learner to a voting member",
     .example = "n4 --wait",
     .output = ETCDCTL_FORMATS,
     .run = ctl_member_promote,
     .flags = ctl_member_promote_flags},
    {.name = "member change",
     .help = "Apply several membership changes atomically",
     .example = "--promote n4 --remove n3",
     .output = CTL_RESULT,
     .run = ctl_member_change,
     .flags = ctl_member_change_flags},
    {.name = "top",
     .help = "Monitor the cluster's request rates, latency and size",
     .example = "--interval 5s",
     .output = CTL_JSON | CTL_STRICT,
     .is_long_running = true,
     .run = ctl_top,
     .flags = ctl_top_flags},
    {.name = "endpoint health",
     .help = "Check the health of each endpoint",
     .example = "--cluster",
     .output = ENDPOINT_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_endpoint_health,
     .flags = ctl_endpoint_flags},
    {.name = "endpoint status",
     .help = "Print each endpoint's version, size and Raft status",
     .example = "--cluster -w table",
     .output = ENDPOINT_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_endpoint_status,
     .flags = ctl_endpoint_flags},
    {.name = "endpoint hashkv",
     .help = "Print a hash of each member's data, to compare members",
     .example = "--cluster",
     .output = ENDPOINT_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_endpoint_hashkv,
     .flags = ctl_hashkv_flags},
    {.name = "move-leader",
     .words = "ID|NAME",
     .help = "Transfer leadership to another member",
     .example = "n2",
     .run = ctl_move_leader},
    {.name = "alarm list",
     .help = "List the cluster's active alarms, such as NOSPACE",
     .output = ETCDCTL_FORMATS,
     .run = ctl_alarm_list},
    {.name = "alarm disarm",
     .help = "Clear all alarms",
     .output = ETCDCTL_FORMATS,
     .run = ctl_alarm_disarm},
    {.name = "history-budget",
     .words = "[on|off]",
     .help = "Show or set whether old revisions are compacted automatically "
             "when the store nears its quota",
     .example = "on --min-age 7d",
     .output = CTL_JSON | CTL_STRICT,
     .run = ctl_history_budget,
     .flags = ctl_history_budget_flags},
    {.name = "quota set",
     .words = "PREFIX SIZE",
     .help = "Limit the size of the keys and values below a prefix",
     .example = "/teams/a/ 100MiB",
     .output = CTL_RESULT,
     .run = ctl_quota_set,
     .is_exact = true},
    {.name = "quota list",
     .help = "List the prefix quotas and their usage",
     .output = CTL_RESULT,
     .run = ctl_quota_list,
     .is_exact = true},
    {.name = "quota remove",
     .words = "PREFIX",
     .help = "Remove a prefix's quota",
     .example = "/teams/a/",
     .output = CTL_RESULT,
     .run = ctl_quota_remove,
     .is_exact = true},
    {.name = "erase-history",
     .help = "Discard all history, and remove deleted values from every "
             "member's data directory",
     .example = "--yes",
     .output = CTL_RESULT,
     .is_exact = true,
     .run = ctl_erase_history,
     .flags = ctl_erase_history_flags},
    {.name = "defrag",
     .help = "Defragment the store to release unused disk space",
     .example = "--cluster",
     .ignores_extra_words = true,
     .run = ctl_defrag,
     .flags = ctl_endpoint_flags},
    {.name = "snapshot status",
     .words = "FILE",
     .help = "Verify a snapshot file and print its summary",
     .example = "backup.db -w table",
     .connection = CTL_NO_CLUSTER,
     .output = ENDPOINT_FORMATS,
     .main = snapshot_status_main,
     .main_flags = snapshot_status_flags},
    {.name = "snapshot restore",
     .words = "FILE --data-dir DIR",
     .help = "Create a new cluster's data directory from a snapshot",
     .example = "backup.db --data-dir /var/lib/keelfs",
     .connection = CTL_NO_CLUSTER,
     .main = snapshot_restore_main,
     .main_flags = snapshot_restore_flags},
    {.name = "downgrade validate",
     .words = "VERSION",
     .help = "Check whether an etcd cluster can downgrade to VERSION",
     .example = "3.5",
     .output = ETCDCTL_FORMATS,
     .run = ctl_downgrade_validate},
    {.name = "downgrade enable",
     .words = "VERSION",
     .help = "Start downgrading a cluster to VERSION (works only on etcd "
             "servers, not on keelfs servers)",
     .example = "3.5",
     .output = ETCDCTL_FORMATS,
     .run = ctl_downgrade_enable},
    {.name = "downgrade cancel",
     .help = "Cancel the downgrade of an etcd cluster",
     .output = ETCDCTL_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_downgrade_cancel},
    {.name = "check perf",
     .help = "Test the cluster's write throughput and latency",
     .example = "--load m",
     .ignores_extra_words = true,
     .run = ctl_check_perf,
     .flags = ctl_check_perf_flags},
    {.name = "check datascale",
     .help = "Write many test keys and measure the memory they use",
     .example = "--load m",
     .ignores_extra_words = true,
     .run = ctl_check_datascale,
     .flags = ctl_check_datascale_flags},
};

static const struct ctl_command users[] = {
    {.name = "user add",
     .words = "NAME[:PASSWORD]",
     .help = "Create a user",
     .example = "alice",
     .output = ETCDCTL_FORMATS,
     .run = ctl_user_add,
     .flags = ctl_user_add_flags},
    {.name = "user get",
     .words = "NAME",
     .help = "Print a user's roles",
     .example = "alice --detail",
     .output = CTL_JSON | CTL_PROTOBUF | CTL_STRICT,
     .run = ctl_user_get,
     .flags = ctl_user_get_flags},
    {.name = "user list",
     .help = "List the users",
     .output = CTL_JSON | CTL_PROTOBUF | CTL_STRICT,
     .run = ctl_user_list},
    {.name = "user delete",
     .words = "NAME",
     .help = "Delete a user",
     .example = "alice",
     .output = ETCDCTL_FORMATS,
     .run = ctl_user_delete},
    {.name = "user passwd",
     .words = "NAME",
     .help = "Change a user's password",
     .example = "alice",
     .output = ETCDCTL_FORMATS,
     .run = ctl_user_passwd,
     .flags = ctl_user_passwd_flags},
    {.name = "user grant-role",
     .words = "NAME ROLE",
     .help = "Grant a role to a user",
     .example = "alice app",
     .output = ETCDCTL_FORMATS,
     .run = ctl_user_grant},
    {.name = "user revoke-role",
     .words = "NAME ROLE",
     .help = "Revoke a role from a user",
     .example = "alice app",
     .output = ETCDCTL_FORMATS,
     .run = ctl_user_revoke},
    {.name = "role add",
     .words = "NAME",
     .help = "Create a role",
     .example = "app",
     .output = ETCDCTL_FORMATS,
     .run = ctl_role_add},
    {.name = "role get",
     .words = "NAME",
     .help = "Print a role's permissions",
     .example = "app",
     .output = ETCDCTL_FORMATS,
     .run = ctl_role_get},
    {.name = "role list",
     .help = "List the roles",
     .output = ETCDCTL_FORMATS,
     .run = ctl_role_list},
    {.name = "role delete",
     .words = "NAME",
     .help = "Delete a role",
     .example = "app",
     .output = ETCDCTL_FORMATS,
     .run = ctl_role_delete},
    {.name = "role grant-permission",
     .words = "NAME read|write|readwrite KEY [END]",
     .help = "Grant a role access to a key or a range of keys",
     .example = "app readwrite --prefix /app/",
     .output = ETCDCTL_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_role_grant,
     .flags = ctl_permission_flags},
    {.name = "role revoke-permission",
     .words = "NAME KEY [END]",
     .help = "Revoke a role's access to a key or a range of keys",
     .example = "app --prefix /app/",
     .output = ETCDCTL_FORMATS,
     .ignores_extra_words = true,
     .run = ctl_role_revoke,
     .flags = ctl_permission_flags},
    {.name = "auth enable",
     .help = "Enable authentication",
     .run = ctl_auth_enable},
    {.name = "auth disable",
     .help = "Disable authentication",
     .example = "--user root",
     .run = ctl_auth_disable},
    {.name = "auth status",
     .help = "Print whether authentication is enabled",
     .output = ETCDCTL_FORMATS,
     .run = ctl_auth_status},
};

static const struct ctl_command others[] = {
    {.name = "version",
     .help = "Print the keelfs version and the etcd API version",
     .connection = CTL_NO_CLUSTER,
     .output = CTL_RESULT,
     .ignores_extra_words = true,
     .run = ctl_version},
    {.name = "completion",
     .words = "bash|zsh",
     .help = "Print a shell completion script",
     .example = "bash",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_completion},
    {.name = "options",
     .help = "Print the global flags, which variables such as "
             "ETCDCTL_ENDPOINTS can also set",
     .connection = CTL_NO_CLUSTER,
     .ignores_extra_words = true,
     .run = ctl_options},
    {.name = "help",
     .words = "[COMMAND]",
     .help = "Print this list, or a command's flags",
     .example = "token create",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_help},
};

static const struct ctl_command internal[] = {
    {.name = "start",
     .help = "Run a container's member or mount from its volume and variables",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_start,
     .is_exact = true},
    {.name = "agent run",
     .words = "NAME",
     .help = "Check, install and watch a service's releases on this machine",
     .example = "nginx",
     .connection = CTL_CLIENT,
     .run = ctl_agent_run,
     .flags = ctl_agent_run_flags,
     .is_exact = true},
    {.name = "guard",
     .words = "prepare|run|remove UNIT",
     .help = "Protect a systemd service's mount points",
     .example = "prepare keelfs.service",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_guard,
     .is_exact = true},
    {.name = "leader",
     .words = "prepare|elect|run|end SERVICE",
     .help = "Run a systemd service on one machine, for keelfs-leader@",
     .example = "elect redis-server",
     .connection = CTL_CLIENT,
     .run = ctl_leader,
     .is_exact = true},
    {.name = "csi",
     .words = "ENDPOINTS",
     .help = "Give Kubernetes pods volumes with a cluster's keys",
     .example = "https://10.0.0.1:2379,https://10.0.0.2:2379",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_csi,
     .flags = ctl_csi_flags,
     .is_exact = true},
    {.name = "keep",
     .words = "DIR [NAME -- COMMAND]",
     .help = "Keep mounts alive across restarts without systemd",
     .example = "/run/keelfs-keep",
     .connection = CTL_NO_CLUSTER,
     .run = ctl_keep,
     .flags = ctl_keep_flags,
     .is_exact = true},
};

const struct ctl_group ctl_groups[] = {
    {"Everyday commands", everyday, count_of(everyday)},
    {"Setting up", setup, count_of(setup)},
    {"Deploying", deploying, count_of(deploying)},
    {"Discovery", discovery, count_of(discovery)},
    {"Keys", keys, count_of(keys)},
    {"Leases and locks", leases, count_of(leases)},
    {"Cluster", cluster, count_of(cluster)},
    {"Users", users, count_of(users)},
    {"Help", others, count_of(others)},
    {"Run by systemd units and containers", internal, count_of(internal)},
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

/* Returns the index of the next argument that is neither a flag of the command
 * nor a flag's value. Clears *all_known if it skips an unknown flag. */
static int next_word(const struct ctl_command *c, int argc, char **argv, int at,
                     bool *all_known)
{
    while (at < argc && argv[at][0] == '-' && argv[at][1] != '\0') {
        const int size = args_flag_size(c, argv[at]);
        *all_known &= size > 0;
        at += size > 0 ? size : 1;
    }
    return at;
}

struct match {
    const struct ctl_command *command; /* NULL if none or several match */
    int rank, first, second;
    bool knows_flags; /* that precede the command's name */
};

/* Where the name stands depends on the command: a flag such as --prefix has a
 * value in one, and none in another. */
static struct match match(const struct ctl_command *c, int argc, char **argv)
{
    struct match m = {.command = c, .knows_flags = true};
    m.first = next_word(c, argc, argv, 0, &m.knows_flags);
    m.second = strchr(c->name, ' ') != NULL
                   ? next_word(c, argc, argv, m.first + 1, &m.knows_flags)
                   : argc;
    const int r = m.first < argc ? rank(c, argv[m.first],
                                        m.second < argc ? argv[m.second] : NULL)
                                 : 0;
    m.rank = r > c->is_exact ? r + 2 * m.knows_flags : 0;
    return m;
}

static struct match best(int argc, char **argv)
{
    struct match found = {0};
    for (size_t g = 0; g < ctl_groups_count; g++) {
        for (size_t i = 0; i < ctl_groups[g].count; i++) {
            const struct match m =
                match(&ctl_groups[g].commands[i], argc, argv);
            if (m.rank > found.rank) {
                found = m;
            } else if (m.rank == found.rank) {
                found.command = NULL;
            }
        }
    }
    return found;
}

bool ctl_is_server_line(int argc, char **argv)
{
    static const struct ctl_command server = {.main_flags = flags_of_server};
    bool is_valid = true;
    return argc > 0 && argv[0][0] == '-' && args_find_global(argv[0]) == NULL &&
           (next_word(&server, argc, argv, 0, &is_valid) >= argc ||
            !best(argc, argv).knows_flags);
}

static void remove_argument(int *argc, char **argv, int at)
{
    memmove(argv + at, argv + at + 1, (size_t)(*argc - at) * sizeof argv[0]);
    (*argc)--;
}

const struct ctl_command *ctl_find(int *argc, char **argv,
                                   const char **ret_word)
{
    struct match m = best(*argc, argv);
    const int first = next_word(NULL, *argc, argv, 0, &m.knows_flags);
    *ret_word = first < *argc ? argv[first] : NULL;
    if (m.command != NULL) {
        if (m.second < *argc) {
            remove_argument(argc, argv, m.second);
        }
        remove_argument(argc, argv, m.first);
    }
    return m.command;
}
