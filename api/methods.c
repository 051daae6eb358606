/* Every rpc there is, and who may call it while authentication is on
 * (api/auth/auth.h). */

#include "api/internal.h"

#define UNARY(access, path, run)                                               \
    {                                                                          \
        path, false, false, false, API_ACCESS_##access, run, NULL              \
    }
/* A learner answers it too, or decides by what is asked. */
#define UNARY_ANYWHERE(access, path, run)                                      \
    {                                                                          \
        path, false, false, true, API_ACCESS_##access, run, NULL               \
    }
#define STREAM_OUT(access, path, run)                                          \
    {                                                                          \
        path, false, true, false, API_ACCESS_##access, run, NULL               \
    }
#define STREAM_OUT_ANYWHERE(access, path, run)                                 \
    {                                                                          \
        path, false, true, true, API_ACCESS_##access, run, NULL                \
    }
#define STREAMS(access, path, begin)                                           \
    {                                                                          \
        path, true, true, false, API_ACCESS_##access, NULL, begin              \
    }

const struct api_rpc api_rpcs[] = {
    UNARY_ANYWHERE(CHECKED, "/etcdserverpb.KV/Range", api_range),
    STREAM_OUT(CHECKED, "/etcdserverpb.KV/RangeStream", api_range_stream),
    UNARY(CHECKED, "/etcdserverpb.KV/Put", api_put),
    UNARY(CHECKED, "/etcdserverpb.KV/DeleteRange", api_delete),
    UNARY(CHECKED, "/etcdserverpb.KV/Txn", api_txn),
    UNARY(ROOT, "/etcdserverpb.KV/Compact", api_compact),
    UNARY(CHECKED, "/keelfspb.Mount/Range", api_mount_range),
    UNARY(CHECKED, "/keelfspb.Mount/Txn", api_mount_txn),

    STREAMS(CHECKED, "/etcdserverpb.Watch/Watch", api_watch_begin),

    UNARY(CHECKED, "/etcdserverpb.Lease/LeaseGrant", api_lease_grant),
    UNARY(CHECKED, "/etcdserverpb.Lease/LeaseRevoke", api_lease_revoke),
    STREAMS(CHECKED, "/etcdserverpb.Lease/LeaseKeepAlive", api_keepalive_begin),
    UNARY(CONFIRMED, "/etcdserverpb.Lease/LeaseTimeToLive", api_lease_ttl),
    UNARY(CHECKED, "/etcdserverpb.Lease/LeaseLeases", api_lease_leases),

    UNARY(ROOT, "/etcdserverpb.Cluster/MemberAdd", api_member_add),
    UNARY(ROOT, "/etcdserverpb.Cluster/MemberRemove", api_member_remove),
    UNARY(ROOT, "/etcdserverpb.Cluster/MemberUpdate", api_member_update),
    UNARY(USER, "/etcdserverpb.Cluster/MemberList", api_member_list),
    UNARY(ROOT, "/etcdserverpb.Cluster/MemberPromote", api_member_promote),
    UNARY(ROOT, "/keelfspb.Cluster/MemberChange", api_member_change),

    UNARY(CONFIRMED, "/etcdserverpb.Maintenance/Alarm", api_alarm),
    UNARY_ANYWHERE(USER, "/etcdserverpb.Maintenance/Status", api_status_rpc),
    UNARY(ROOT_LOCAL, "/etcdserverpb.Maintenance/Defragment", api_defragment),
    UNARY(ROOT_LOCAL, "/etcdserverpb.Maintenance/Hash", api_hash),
    UNARY(ROOT_LOCAL, "/etcdserverpb.Maintenance/HashKV", api_hash_kv),
    STREAM_OUT_ANYWHERE(ROOT_LOCAL, "/etcdserverpb.Maintenance/Snapshot",
                        api_snapshot),
    UNARY(ROOT, "/etcdserverpb.Maintenance/MoveLeader", api_move_leader),
    UNARY(ROOT, "/etcdserverpb.Maintenance/Downgrade", api_downgrade),
    UNARY(ROOT, "/keelfspb.Maintenance/HistoryBudget", api_history_budget),
    UNARY(ROOT, "/keelfspb.Maintenance/Quota", api_quota),
    UNARY_ANYWHERE(ROOT_LOCAL, "/keelfspb.Maintenance/Erase", api_erase),
    UNARY_ANYWHERE(ROOT_LOCAL, "/keelfspb.Maintenance/Overview", api_overview),

    UNARY(CHECKED, "/etcdserverpb.Auth/AuthEnable", api_auth_enable),
    UNARY(CHECKED, "/etcdserverpb.Auth/AuthDisable", api_auth_disable),
    UNARY(ALL, "/etcdserverpb.Auth/AuthStatus", api_auth_status),
    UNARY(ALL, "/etcdserverpb.Auth/Authenticate", api_authenticate),
    UNARY(CHECKED, "/etcdserverpb.Auth/UserAdd", api_user_add),
    UNARY(CONFIRMED, "/etcdserverpb.Auth/UserGet", api_user_get),
    UNARY(CONFIRMED, "/etcdserverpb.Auth/UserList", api_user_list),
    UNARY(CHECKED, "/etcdserverpb.Auth/UserDelete", api_user_delete),
    UNARY(CHECKED, "/etcdserverpb.Auth/UserChangePassword",
          api_user_change_password),
    UNARY(CHECKED, "/etcdserverpb.Auth/UserGrantRole", api_user_grant_role),
    UNARY(CHECKED, "/etcdserverpb.Auth/UserRevokeRole", api_user_revoke_role),
    UNARY(CHECKED, "/etcdserverpb.Auth/RoleAdd", api_role_add),
    UNARY(CONFIRMED, "/etcdserverpb.Auth/RoleGet", api_role_get),
    UNARY(CONFIRMED, "/etcdserverpb.Auth/RoleList", api_role_list),
    UNARY(CHECKED, "/etcdserverpb.Auth/RoleDelete", api_role_delete),
    UNARY(CHECKED, "/etcdserverpb.Auth/RoleGrantPermission",
          api_role_grant_permission),
    UNARY(CHECKED, "/etcdserverpb.Auth/RoleRevokePermission",
          api_role_revoke_permission),

    UNARY(CHECKED, "/v3lockpb.Lock/Lock", api_lock),
    UNARY(CHECKED, "/v3lockpb.Lock/Unlock", api_unlock),

    UNARY(CHECKED, "/v3electionpb.Election/Campaign", api_campaign),
    UNARY(CHECKED, "/v3electionpb.Election/Proclaim", api_proclaim),
    UNARY(CHECKED, "/v3electionpb.Election/Leader", api_leader),
    STREAM_OUT(CHECKED, "/v3electionpb.Election/Observe", api_observe),
    UNARY(CHECKED, "/v3electionpb.Election/Resign", api_resign),

    UNARY_ANYWHERE(ALL, "/grpc.health.v1.Health/Check", api_health_check),
    STREAM_OUT_ANYWHERE(ALL, "/grpc.health.v1.Health/Watch", api_health_watch),
};

const size_t api_rpcs_count = count_of(api_rpcs);
