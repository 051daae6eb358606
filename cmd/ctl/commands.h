/* Declares each command's function and flags, for the command table. A command
 * is defined in the file with its name or its group's name; `get`, `put` and
 * `del` are in commands/keys.c. */
#ifndef CMD_CTL_COMMANDS_H
#define CMD_CTL_COMMANDS_H

#include "cmd/flags/args.h"

#define CTL_COMMAND(name) int ctl_##name(const struct args *a)
#define CTL_FLAGS(name)   extern const struct ctl_flag ctl_##name##_flags[]

CTL_COMMAND(init);
CTL_FLAGS(init);
CTL_COMMAND(join);
CTL_FLAGS(join);
CTL_COMMAND(move);
CTL_FLAGS(move);
CTL_COMMAND(recover);
CTL_FLAGS(recover);
CTL_COMMAND(leave);
CTL_FLAGS(leave);
CTL_COMMAND(install);
CTL_COMMAND(uninstall);
CTL_FLAGS(uninstall);
CTL_COMMAND(guard);
CTL_COMMAND(token_create);
CTL_FLAGS(token_create);
CTL_COMMAND(token_list);
CTL_COMMAND(token_revoke);
CTL_COMMAND(machine_list);
CTL_COMMAND(machine_remove);
CTL_COMMAND(machine_replace);
CTL_FLAGS(machine_replace);
CTL_COMMAND(start);
CTL_COMMAND(cluster_create);
CTL_COMMAND(cluster_restore);
CTL_FLAGS(cluster_restore);
CTL_COMMAND(machine_set);
CTL_FLAGS(machine_set);
CTL_COMMAND(cert_issue);
CTL_FLAGS(cert_issue);
CTL_COMMAND(ca_rotate);
CTL_FLAGS(ca_rotate);
CTL_COMMAND(restore);
CTL_FLAGS(restore);
CTL_COMMAND(recovery_key_create);
CTL_FLAGS(recovery_key_create);
CTL_COMMAND(recovery_key_check);

CTL_COMMAND(ui);
CTL_FLAGS(ui);

CTL_COMMAND(get);
CTL_FLAGS(get);
CTL_COMMAND(put);
CTL_FLAGS(put);
CTL_COMMAND(del);
CTL_FLAGS(del);
CTL_COMMAND(compaction);
CTL_FLAGS(compaction);

CTL_COMMAND(quota_set);
CTL_COMMAND(quota_list);
CTL_COMMAND(quota_remove);

CTL_COMMAND(closed);
CTL_FLAGS(closed);
CTL_COMMAND(owners);
CTL_COMMAND(history_budget);
CTL_FLAGS(history_budget);

CTL_COMMAND(erase_history);
CTL_FLAGS(erase_history);

CTL_COMMAND(txn);
CTL_FLAGS(txn);

CTL_COMMAND(watch);
CTL_FLAGS(watch);

CTL_COMMAND(log);
CTL_FLAGS(log);
CTL_COMMAND(diff);
CTL_FLAGS(diff);
CTL_COMMAND(revert);
CTL_FLAGS(revert);
CTL_COMMAND(changes);
CTL_FLAGS(changes);
CTL_COMMAND(undo);
CTL_FLAGS(undo);
CTL_COMMAND(page_task);

CTL_COMMAND(make_mirror);
CTL_FLAGS(make_mirror);

CTL_COMMAND(standby_status);
CTL_COMMAND(standby_promote);
CTL_FLAGS(standby);

CTL_COMMAND(lease_grant);
CTL_COMMAND(lease_revoke);
CTL_COMMAND(lease_timetolive);
CTL_FLAGS(lease_ttl);
CTL_COMMAND(lease_list);
CTL_COMMAND(lease_keep_alive);
CTL_FLAGS(lease_keep);

CTL_COMMAND(lock);
CTL_FLAGS(lock);
CTL_COMMAND(elect);
CTL_FLAGS(elect);

CTL_COMMAND(member_list);
CTL_FLAGS(member_list);
CTL_COMMAND(member_add);
CTL_FLAGS(member_add);
CTL_COMMAND(member_remove);
CTL_COMMAND(member_update);
CTL_FLAGS(member_update);
CTL_COMMAND(member_promote);
CTL_FLAGS(member_promote);
CTL_COMMAND(member_change);
CTL_FLAGS(member_change);

CTL_COMMAND(endpoint_health);
CTL_COMMAND(endpoint_status);
CTL_COMMAND(defrag);
CTL_FLAGS(endpoint);
CTL_COMMAND(endpoint_hashkv);
CTL_FLAGS(hashkv);
CTL_COMMAND(move_leader);
CTL_COMMAND(alarm_list);
CTL_COMMAND(alarm_disarm);

CTL_COMMAND(top);
CTL_FLAGS(top);

CTL_COMMAND(downgrade_validate);
CTL_COMMAND(downgrade_enable);
CTL_COMMAND(downgrade_cancel);

CTL_COMMAND(snapshot_save);
CTL_FLAGS(snapshot_save);

CTL_COMMAND(check_perf);
CTL_FLAGS(check_perf);
CTL_COMMAND(check_datascale);
CTL_FLAGS(check_datascale);

CTL_COMMAND(user_add);
CTL_FLAGS(user_add);
CTL_COMMAND(user_get);
CTL_FLAGS(user_get);
CTL_COMMAND(user_list);
CTL_COMMAND(user_delete);
CTL_COMMAND(user_passwd);
CTL_FLAGS(user_passwd);
CTL_COMMAND(user_grant);
CTL_COMMAND(user_revoke);
CTL_COMMAND(role_add);
CTL_COMMAND(role_get);
CTL_COMMAND(role_list);
CTL_COMMAND(role_delete);
CTL_COMMAND(role_grant);
CTL_COMMAND(role_revoke);
CTL_FLAGS(permission);
CTL_COMMAND(auth_enable);
CTL_COMMAND(auth_disable);
CTL_COMMAND(auth_status);

#endif
