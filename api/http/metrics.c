/* The text of /metrics: Prometheus' exposition format 0.0.4, with etcd's names
 * where they mean the same. */

#include <inttypes.h>
#include <stdio.h>

#include "api/auth/internal.h"
#include "api/http/process.h"
#include "lib/base/text.h"

static void head(struct buf *b, const char *name, const char *type,
                 const char *help)
{
    buf_printf(b, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void number(struct buf *b, const char *name, const char *type,
                   const char *help, uint64_t value)
{
    head(b, name, type, help);
    buf_printf(b, "%s %" PRIu64 "\n", name, value);
}

#define gauge(b, name, value, help)   number(b, name, "gauge", help, value)
#define counter(b, name, value, help) number(b, name, "counter", help, value)

static void add_limits(const struct api *a, struct buf *b,
                       const struct grpc_counts *counts)
{
    static const char *const names[GRPC_LIMITS] = {
        [GRPC_LIMIT_CONNECTIONS] = "connections",
        [GRPC_LIMIT_PROTOCOL] = "protocol",
        [GRPC_LIMIT_REQUEST_SIZE] = "request_size",
        [GRPC_LIMIT_REQUEST_MEMORY] = "request_memory",
        [GRPC_LIMIT_RESPONSE_SIZE] = "response_size",
        [GRPC_LIMIT_RESPONSE_MEMORY] = "response_memory",
        [GRPC_LIMIT_STALLED_RESPONSE] = "stalled_response",
        [GRPC_LIMIT_QUOTA] = "quota",
        [GRPC_LIMIT_REQUESTS] = "requests",
    };
    struct grpc_counts more = {0};
    if (a->metrics_server != NULL) {
        grpc_server_counts(a->metrics_server, &more);
    }
    head(b, "keelfs_client_limited_total", "counter",
         "Times that a limit delayed, refused or ended a request or "
         "connection.");
    for (size_t i = 0; i < GRPC_LIMITS; i++) {
        buf_printf(b, "keelfs_client_limited_total{limit=\"%s\"} %" PRIu64 "\n",
                   names[i], counts->limits[i] + more.limits[i]);
    }
    gauge(b, "keelfs_client_connections", counts->connections,
          "Open connections on the client ports.");
    gauge(b, "keelfs_client_response_bytes", counts->response_bytes,
          "Memory that unsent responses hold or have reserved.");
    gauge(b, "keelfs_client_waiting_requests", counts->waiting_requests,
          "Requests and watchers that wait for memory for their responses.");
}

/* --- the member --- */

static void add_server(struct api *a, struct buf *b)
{
    const struct kv_status *s = api_fresh_status(a);
    const char *version = a->options.server_version;
    head(b, "etcd_cluster_version", "gauge",
         "Always 1; the label cluster_version holds the etcd version that the "
         "cluster reports.");
    buf_printf(b, "etcd_cluster_version{cluster_version=\"%.3s\"} 1\n",
               a->options.cluster_version);
    head(b, "etcd_server_version", "gauge",
         "Always 1; the label server_version holds the etcd version that this "
         "member reports.");
    buf_printf(b, "etcd_server_version{server_version=\"%s\"} 1\n", version);
    head(b, "etcd_server_id", "gauge",
         "Always 1; the label server_id holds the ID of this member.");
    buf_printf(b, "etcd_server_id{server_id=\"%" PRIx64 "\"} 1\n",
               s->header.member_id);
    gauge(b, "etcd_server_has_leader", s->leader != 0,
          "1 if this member knows which member is the cluster's leader, "
          "otherwise 0.");
    gauge(b, "etcd_server_is_leader", s->role == KV_LEADER,
          "1 if this member is the cluster's leader, otherwise 0.");
    gauge(b, "etcd_server_is_learner", a->is_learner,
          "1 if this member is a learner (a non-voting member), otherwise 0.");
    counter(b, "etcd_server_leader_changes_seen_total",
            a->counts.leader_changes,
            "Number of leader changes that this member has seen.");
    gauge(b, "etcd_server_proposals_applied_total", s->applied,
          "Index of the last Raft log entry that this member has applied to "
          "its store.");
    counter(b, "etcd_server_proposals_failed_total", a->counts.writes_failed,
            "Number of client write requests that timed out on this member.");
    gauge(b, "etcd_server_quota_backend_bytes", s->quota_bytes,
          "Size limit (quota) of the store in bytes; a store above this limit "
          "refuses writes but accepts deletes.");
    counter(b, "etcd_server_health_success", a->counts.health_success,
            "Health checks that passed.");
    counter(b, "etcd_server_health_failures", a->counts.health_failures,
            "Health checks that failed.");
}

/* label: NULL for none. */
static void add_rows(struct buf *b, const char *name, const char *label,
                     const char *value, const struct times *t)
{
    char inner[96] = "";
    char whole[96] = "";
    uint64_t below = 0;
    if (label != NULL) {
        (void)snprintf(inner, sizeof inner, "%s=\"%s\",", label, value);
        (void)snprintf(whole, sizeof whole, "{%s=\"%s\"}", label, value);
    }
    for (unsigned row = 0; row < t->rows; row++) {
        below += t->counts[row];
        if (row < t->rows - 1) {
            buf_printf(b, "%s_bucket{%sle=\"%g\"} %" PRIu64 "\n", name, inner,
                       (double)(t->first_ns << row) / 1e9, below);
        } else {
            buf_printf(b, "%s_bucket{%sle=\"+Inf\"} %" PRIu64 "\n", name, inner,
                       below);
        }
    }
    buf_printf(b, "%s_sum%s %.9g\n", name, whole, (double)t->sum_ns / 1e9);
    buf_printf(b, "%s_count%s %" PRIu64 "\n", name, whole, below);
}

static void add_durations(struct buf *b, const char *name, const char *help,
                          const struct times *t)
{
    head(b, name, "histogram", help);
    add_rows(b, name, NULL, NULL, t);
}

static void add_leases(struct buf *b, const struct admin_lease_figures *f)
{
    static const char name[] = "etcd_debugging_lease_ttl_total";
    uint64_t below = 0;
    counter(b, "etcd_debugging_lease_granted_total", f->granted,
            "Leases granted.");
    counter(b, "etcd_debugging_lease_revoked_total", f->revoked,
            "Leases revoked, including expired ones.");
    counter(b, "etcd_debugging_lease_renewed_total", f->renewed,
            "Lease renewals that this member handled as the leader.");
    counter(b, "etcd_debugging_server_lease_expired_total", f->expired,
            "Leases that expired while this member was the leader.");
    head(b, name, "histogram", "TTL of each granted lease, in seconds.");
    for (size_t row = 0; row + 1 < count_of(f->ttls); row++) {
        below += f->ttls[row];
        buf_printf(b, "%s_bucket{le=\"%u\"} %" PRIu64 "\n", name, 1U << row,
                   below);
    }
    buf_printf(b, "%s_bucket{le=\"+Inf\"} %" PRIu64 "\n", name, f->granted);
    buf_printf(b, "%s_sum %" PRIu64 "\n", name, f->ttl_sum_s);
    buf_printf(b, "%s_count %" PRIu64 "\n", name, f->granted);
}

static void add_figures(struct buf *b, const struct admin_figures *f)
{
    counter(b, "etcd_mvcc_range_total", f->ranges, "Range requests served.");
    counter(b, "etcd_mvcc_put_total", f->puts, "Puts applied.");
    counter(b, "etcd_mvcc_delete_total", f->deletes, "Deletes applied.");
    counter(b, "etcd_mvcc_txn_total", f->txns,
            "Number of transactions that ran more than one operation.");
    counter(b, "etcd_debugging_mvcc_db_compaction_keys_total", f->swept,
            "Key versions removed by compaction.");
    gauge(b, "keelfs_defragmented_bytes", f->defragmented,
          "Number of bytes that the running defragmentation of the store has "
          "copied so far.");
    gauge(b, "keelfs_defragmented_bytes_of", f->to_defragment,
          "Estimated total number of bytes that the running defragmentation of "
          "the store must copy.");
    counter(b, "etcd_server_slow_apply_total", f->slow_applies,
            "Number of Raft log entries that took over 100 ms to apply to the "
            "store.");
    counter(b, "etcd_server_slow_read_indexes_total", f->slow_reads,
            "Number of linearizable reads that timed out while waiting for the "
            "leader to confirm that this member is up to date.");
    if (f->lease_waits.rows > 0) { /* it takes part */
        counter(
            b, "keelfs_read_lease_reads_total", f->leased_reads,
            "Number of linearizable reads that this member answered without "
            "contacting other members, because it held a read lease.");
        gauge(b, "keelfs_read_lease_held", f->has_read_lease,
              "1 if this member holds a read lease (permission to answer "
              "linearizable reads without contacting other members), otherwise "
              "0.");
        add_durations(b, "keelfs_read_lease_wait_seconds",
                      "Seconds by which read leases delayed writes. A follower "
                      "with a read lease answers reads by itself, so each "
                      "write must wait for that follower.",
                      &f->lease_waits);
        counter(b, "keelfs_range_leases_total", f->range_leases,
                "Number of range leases that this member granted as the "
                "leader. A range lease lets a remote mount read a directory "
                "without a round trip.");
        counter(b, "keelfs_range_lease_delayed_writes_total",
                f->range_delayed_writes,
                "Number of writes that this member delayed as the leader, "
                "because a remote mount had a range lease on their keys.");
    }
    gauge(b, "etcd_server_proposals_pending", f->proposed,
          "Number of writes that this member has submitted to Raft and that "
          "have not completed yet.");
    counter(b, "etcd_server_heartbeat_send_failures_total", f->late_heartbeats,
            "Number of Raft heartbeats that this member sent late while it was "
            "the leader.");
    add_durations(
        b, "etcd_disk_wal_fsync_duration_seconds",
        "Seconds taken by each sync of the write-ahead log (WAL) to disk.",
        &f->log_syncs);
    add_durations(b, "etcd_disk_backend_commit_duration_seconds",
                  "Seconds taken to write and commit each batch of changes to "
                  "the store's file.",
                  &f->store_commits);
}

/* --- other members --- */

enum link_figure {
    LINK_ACTIVE,
    LINK_LOSSES,
    LINK_SENT,
    LINK_RECEIVED,
    LINK_FAILURES,
    LINK_ROUND_TRIPS
};

static const struct {
    const char *name, *type, *help;
    const char *label; /* of the other member; beside it "Local" where it is
                          "Remote" */
} link_rows[] = {
    [LINK_ACTIVE] = {"etcd_network_active_peers", "gauge",
                     "1 if this member is connected to the member named in the "
                     "Remote label, otherwise 0.",
                     "Remote"},
    [LINK_LOSSES] = {"etcd_network_disconnected_peers_total", "counter",
                     "Peer connections lost.", "Remote"},
    [LINK_SENT] = {"etcd_network_peer_sent_bytes_total", "counter",
                   "Bytes sent to a peer.", "To"},
    [LINK_RECEIVED] = {"etcd_network_peer_received_bytes_total", "counter",
                       "Bytes received from a peer.", "From"},
    [LINK_FAILURES] = {"etcd_network_peer_sent_failures_total", "counter",
                       "Number of messages that this member could not send to "
                       "the member named in the To label.",
                       "To"},
    [LINK_ROUND_TRIPS] = {"etcd_network_peer_round_trip_time_seconds",
                          "histogram",
                          "Round-trip time, in seconds, of heartbeats from "
                          "this member to the member named in the To label.",
                          "To"},
};

static void add_link(struct buf *b, enum link_figure what, uint64_t self,
                     uint64_t member, const struct admin_link *l)
{
    const char *name = link_rows[what].name;
    const char *label = link_rows[what].label;
    const uint64_t values[] = {[LINK_ACTIVE] = l->connected,
                               [LINK_LOSSES] = l->losses,
                               [LINK_SENT] = l->bytes_sent,
                               [LINK_RECEIVED] = l->bytes_received,
                               [LINK_FAILURES] = l->failures};
    char other[24];
    (void)snprintf(other, sizeof other, "%" PRIx64, member);
    if (what == LINK_ROUND_TRIPS) {
        add_rows(b, name, label, other, l->round_trips);
        return;
    }
    buf_printf(b, "%s{", name);
    if (label[0] == 'R') {
        buf_printf(b, "Local=\"%" PRIx64 "\",", self);
    }
    buf_printf(b, "%s=\"%s\"} %" PRIu64 "\n", label, other, values[what]);
}

static void add_links(struct api *a, struct buf *b)
{
    const struct kv_status *s = api_status(a);
    const uint64_t self = s->header.member_id;
    for (enum link_figure what = 0; what < count_of(link_rows); what++) {
        head(b, link_rows[what].name, link_rows[what].type,
             link_rows[what].help);
        for (size_t i = 0; i < s->members_count; i++) {
            struct admin_link l;
            if (admin_link(a->admin, s->members[i].id, &l)) {
                add_link(b, what, self, s->members[i].id, &l);
            }
        }
    }
}

/* A negative age stands for an event that has never happened. */
static void add_age(struct buf *b, const char *name, int64_t age_s,
                    const char *help)
{
    head(b, name, "gauge", help);
    if (age_s < 0) {
        buf_printf(b, "%s +Inf\n", name);
    } else {
        buf_printf(b, "%s %" PRId64 "\n", name, age_s);
    }
}

static void add_backups(struct buf *b, const struct admin_backups *s)
{
    add_age(b, "keelfs_backup_age_seconds", s->last_s != 0 ? s->age_s : -1,
            "Seconds since the last successful scheduled backup; +Inf if no "
            "backup has succeeded.");
    if (s->copies != ADMIN_COPIES_OFF) {
        add_age(b, "keelfs_backup_copy_age_seconds",
                s->copies == ADMIN_COPIES_MADE ? s->copy_age_s : -1,
                "Age of the last backup that was copied to another machine; "
                "+Inf if no copy has succeeded.");
    }
    counter(b, "keelfs_backup_failures_total", s->failures,
            "Scheduled backups that failed.");
    gauge(b, "keelfs_backup_failing", s->error[0] != '\0',
          "1 if the last scheduled backup failed, otherwise 0.");
    gauge(b, "keelfs_backup_interval_seconds", (uint64_t)s->interval_s,
          "Seconds between scheduled backups.");
    gauge(b, "keelfs_backup_shares_data_disk", s->shares_disk,
          "1 if the backups are on the same filesystem as this member's data, "
          "otherwise 0.");
}

static void add_ca(struct buf *b, enum admin_backup_ca ca)
{
    gauge(b, "keelfs_backup_has_ca", ca != ADMIN_CA_UNSEALED,
          "0 if backups lack the cluster's CA because the cluster has no "
          "recovery key, otherwise 1.");
    gauge(b, "keelfs_ca_retired", ca == ADMIN_CA_RETIRED,
          "1 if this member runs on a CA that the cluster has retired, "
          "otherwise 0.");
}

static void add_upkeep(struct api *a, struct buf *b)
{
    if (a->admin == NULL) {
        return;
    }
    struct admin_status s;
    admin_status(a->admin, &s);
    gauge(b, "etcd_server_proposals_committed_total", s.raft_index,
          "Index of the last Raft log entry that this member knows to be "
          "committed.");
    head(b, "etcd_debugging_server_alarms", "gauge",
         "1 for each active alarm; the labels name the member and the type of "
         "alarm.");
    for (size_t i = 0; i < s.alarms_count; i++) {
        buf_printf(b,
                   "etcd_debugging_server_alarms{server_id=\"%" PRIx64
                   "\",alarm_type=\"%s\"} 1\n",
                   s.alarms[i].member,
                   s.alarms[i].type == ADMIN_ALARM_NOSPACE ? "NOSPACE"
                                                           : "CORRUPT");
    }
    gauge(
        b, "keelfs_store_damaged", s.kv.damaged,
        "1 while this member's store has failed a check and is not repaired.");
    counter(b, "keelfs_store_repairs_total", s.figures.repairs,
            "Damaged stores that this member has replaced with a snapshot.");
    gauge(b, "keelfs_witness_used", s.uses_witness,
          "1 if the cluster has two voting members and a witness.");
    gauge(b, "keelfs_witness_would_grant", s.witness_would_grant,
          "1 if the witness would let this member continue alone.");
    gauge(b, "keelfs_leads_alone", s.leads_alone,
          "1 while this member works alone, so that writes are on one disk.");
    add_figures(b, &s.figures);
    add_leases(b, &s.figures.leases);
    gauge(b, "etcd_disk_defrag_inflight", s.figures.is_defragmenting,
          "1 while the store is being defragmented, otherwise 0.");
    add_durations(b, "etcd_disk_backend_defrag_duration_seconds",
                  "Seconds taken by each defragmentation of the store.",
                  &s.figures.defragmentations);
    if (s.backups.scheduled) {
        add_backups(b, &s.backups);
    }
    if (s.backups.ca != ADMIN_CA_UNKNOWN) {
        add_ca(b, s.backups.ca);
    }
    add_durations(b, "etcd_disk_backend_snapshot_duration_seconds",
                  "Seconds taken to send a snapshot of the store to a client.",
                  &a->snapshots);
    add_links(a, b);
}

static void add_store(struct api *a, struct buf *b)
{
    const struct kv_status *s = api_status(a);
    gauge(
        b, "etcd_mvcc_db_total_size_in_bytes", s->size_bytes,
        "Size of this member's database file in bytes, including free pages.");
    gauge(b, "etcd_mvcc_db_total_size_in_use_in_bytes", s->used_bytes,
          "Number of bytes in use in this member's database file, excluding "
          "free pages.");
    gauge(b, "etcd_disk_wal_write_bytes_total", s->log_written_bytes,
          "Bytes written to the WAL.");
    gauge(b, "keelfs_log_size_in_bytes", s->log_bytes,
          "Total size of this member's write-ahead log (WAL) files in bytes.");
    gauge(b, "keelfs_log_entries", s->log_entries,
          "Number of Raft log entries retained in the write-ahead log (WAL).");
    gauge(b, "keelfs_history_budget", s->history.budget,
          "1 if old revisions are compacted automatically when the store nears "
          "its size limit, otherwise 0.");
    gauge(b, "etcd_debugging_mvcc_keys_total", s->keys_count,
          "Keys in the store.");
    if (a->auth != NULL) {
        struct auth_facts facts;
        auth_facts(a->auth->auth, BYTES_NONE, &facts);
        gauge(b, "etcd_debugging_auth_revision", facts.revision,
              "Revision of the authentication settings; it increases whenever "
              "a user or role changes.");
    }
    gauge(b, "etcd_debugging_mvcc_current_revision",
          (uint64_t)s->header.revision, "Current revision of the store.");
    gauge(b, "etcd_debugging_mvcc_compact_revision",
          (uint64_t)s->compact_revision, "Revision of the last compaction.");
    gauge(b, "etcd_debugging_mvcc_watch_stream_total", a->counts.watch_streams,
          "Open watch streams.");
    gauge(b, "etcd_debugging_mvcc_watcher_total", a->counts.watchers,
          "Active watchers.");
    gauge(b, "etcd_debugging_mvcc_slow_watcher_total",
          a->counts.watchers_parked,
          "Number of watches that lag because their client reads events too "
          "slowly.");
    counter(b, "etcd_debugging_mvcc_events_total", a->counts.events,
            "Events sent to watchers.");
}

/* --- rpcs --- */

static const char *type_of(const struct api_rpc *r)
{
    return r->client_streams && r->server_streams ? "bidi_stream"
           : r->server_streams                    ? "server_stream"
           : r->client_streams                    ? "client_stream"
                                                  : "unary";
}

/* {grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary" */
static void add_rpc(struct buf *b, const char *name, const struct api_rpc *r)
{
    const char *method = strrchr(r->path, '/');
    must(method != NULL);
    buf_printf(b, "%s{", name);
    buf_printf(b, "grpc_method=\"%s\",grpc_service=\"%.*s\",grpc_type=\"%s\"",
               method + 1, (int)(method - r->path - 1), r->path + 1,
               type_of(r));
}

static const char *const code_names[GRPC_CODES_COUNT] = {"OK",
                                                         "Canceled",
                                                         "Unknown",
                                                         "InvalidArgument",
                                                         "DeadlineExceeded",
                                                         "NotFound",
                                                         "AlreadyExists",
                                                         "PermissionDenied",
                                                         "ResourceExhausted",
                                                         "FailedPrecondition",
                                                         "Aborted",
                                                         "OutOfRange",
                                                         "Unimplemented",
                                                         "Internal",
                                                         "Unavailable",
                                                         "DataLoss",
                                                         "Unauthenticated"};

static void add_handled(struct api *a, struct buf *b)
{
    static const char name[] = "grpc_server_handled_total";
    head(b, name, "counter",
         "Number of gRPC calls that this member has completed, successfully or "
         "not.");
    for (size_t i = 0; i < api_rpcs_count; i++) {
        for (int code = 0; code < GRPC_CODES_COUNT; code++) {
            add_rpc(b, name, a->methods[i].rpc);
            buf_printf(b, ",grpc_code=\"%s\"} %" PRIu64 "\n", code_names[code],
                       a->methods[i].handled[code]);
        }
    }
}

const double api_times_s[API_TIMES_COUNT - 1] = {
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10};

void api_times_note(struct api_times *t, int64_t took_ns)
{
    const double took_s = (double)took_ns / 1e9;
    size_t row = 0;
    while (row < API_TIMES_COUNT - 1 && took_s > api_times_s[row]) {
        row++;
    }
    t->counts[row]++;
    t->sum_s += took_s;
}

/* For calls that there were: there are fourteen lines for each. */
static void add_times(struct api *a, struct buf *b)
{
    static const char name[] = "grpc_server_handling_seconds";
    head(b, name, "histogram",
         "Seconds taken to handle each non-streaming gRPC call.");
    for (size_t i = 0; i < api_rpcs_count; i++) {
        const struct api_times *t = &a->methods[i].times;
        uint64_t count = 0;
        for (size_t row = 0; row < API_TIMES_COUNT; row++) {
            count += t->counts[row];
        }
        if (count == 0) {
            continue;
        }
        uint64_t below = 0;
        for (size_t row = 0; row < API_TIMES_COUNT; row++) {
            below += t->counts[row];
            add_rpc(b, "grpc_server_handling_seconds_bucket",
                    a->methods[i].rpc);
            if (row < API_TIMES_COUNT - 1) {
                buf_printf(b, ",le=\"%g\"} %" PRIu64 "\n", api_times_s[row],
                           below);
            } else {
                buf_printf(b, ",le=\"+Inf\"} %" PRIu64 "\n", below);
            }
        }
        add_rpc(b, "grpc_server_handling_seconds_sum", a->methods[i].rpc);
        buf_printf(b, "} %g\n", t->sum_s);
        add_rpc(b, "grpc_server_handling_seconds_count", a->methods[i].rpc);
        buf_printf(b, "} %" PRIu64 "\n", count);
    }
}

/* The label "type" is the method's name, with the start of its path replaced.
 * As in etcd, only requests to the store are included. */
static void add_request(struct buf *b, const char *name,
                        const struct api_method *m)
{
    static const char *const types[][2] = {
        {"/etcdserverpb.KV/Compact", "Compaction"},
        {"/etcdserverpb.KV/", ""},
        {"/etcdserverpb.Lease/", ""},
        {"/etcdserverpb.Maintenance/Alarm", "Alarm"},
        {"/etcdserverpb.Auth/Auth", "Auth"},
        {"/etcdserverpb.Auth/", "Auth"},
        {"/keelfspb.Mount/", "Mount"}};
    static const char *const labels[] = {"success=\"false\",type",
                                         "success=\"true\",type"};
    char type[48] = "";
    for (size_t i = 0; i < count_of(types) && type[0] == '\0'; i++) {
        const size_t size = strlen(types[i][0]);
        if (strncmp(m->rpc->path, types[i][0], size) == 0) {
            (void)snprintf(type, sizeof type, "%s%s", types[i][1],
                           m->rpc->path + size);
        }
    }
    for (size_t i = 0; i < count_of(labels) && type[0] != '\0'; i++) {
        if (m->durations[i].sum_ns > 0) {
            add_rows(b, name, labels[i], type, &m->durations[i]);
        }
    }
}

static void add_requests(const struct api *a, struct buf *b)
{
    static const char name[] = "etcd_server_request_duration_seconds";
    head(b, name, "histogram", "Seconds taken by each request, by its type.");
    for (size_t i = 0; i < api_rpcs_count; i++) {
        add_request(b, name, &a->methods[i]);
    }
}

static void add_messages(struct api *a, struct buf *b, const char *name,
                         const char *help, size_t offset)
{
    head(b, name, "counter", help);
    for (size_t i = 0; i < api_rpcs_count; i++) {
        uint64_t value;
        memcpy(&value, (const uint8_t *)&a->methods[i] + offset, sizeof value);
        add_rpc(b, name, a->methods[i].rpc);
        buf_printf(b, "} %" PRIu64 "\n", value);
    }
}

static void add_rpcs(struct api *a, struct buf *b)
{
    add_messages(a, b, "grpc_server_started_total", "RPCs started.",
                 offsetof(struct api_method, started));
    add_handled(a, b);
    add_requests(a, b);
    if (a->options.times) {
        add_times(a, b);
    }
    add_messages(a, b, "grpc_server_msg_received_total",
                 "gRPC messages received.",
                 offsetof(struct api_method, received));
    add_messages(a, b, "grpc_server_msg_sent_total", "gRPC messages sent.",
                 offsetof(struct api_method, sent));
    if (a->server != NULL) {
        struct grpc_counts counts;
        grpc_server_counts(a->server, &counts);
        counter(b, "etcd_network_client_grpc_received_bytes_total",
                counts.bytes_received, "Bytes received from clients.");
        counter(b, "etcd_network_client_grpc_sent_bytes_total",
                counts.bytes_sent, "Bytes sent to clients.");
        add_limits(a, b, &counts);
    }
}

/* --- the process --- */

void api_metrics_process(struct buf *b)
{
    struct process_facts p;
    process_facts(&p);
    head(b, "process_cpu_seconds_total", "counter",
         "Total user and system CPU time used by this process, in seconds.");
    buf_printf(b, "process_cpu_seconds_total %.2f\n", p.cpu_s);
    head(b, "process_start_time_seconds", "gauge",
         "Start time of this process, in seconds since the Unix epoch.");
    buf_printf(b, "process_start_time_seconds %.2f\n", p.start_s);
    gauge(b, "process_resident_memory_bytes", p.resident_bytes,
          "Resident memory in bytes.");
    gauge(b, "process_virtual_memory_bytes", p.virtual_bytes,
          "Virtual memory in bytes.");
    gauge(b, "process_open_fds", p.open_fds, "Open file descriptors.");
    gauge(b, "process_max_fds", p.max_fds, "Limit on open file descriptors.");
    gauge(b, "os_fd_used", p.open_fds, "Open file descriptors.");
    gauge(b, "os_fd_limit", p.max_fds, "Limit on open file descriptors.");
}

/* What a turn does keeps all others waiting. */
static void add_turns(struct api *a, struct buf *b)
{
    static const char name[] = "keelfs_loop_turn_duration_seconds";
    const char *part;
    const struct times *t;
    head(b, name, "histogram",
         "Duration, in seconds, of each iteration of the server's event loop; "
         "the label 'part' names the subsystem that took the most time in that "
         "iteration.");
    for (size_t i = 0; loop_turns(a->loop, i, &part, &t); i++) {
        add_rows(b, name, "part", part, t);
    }
}

void api_metrics(struct api *a, struct buf *to)
{
    add_server(a, to);
    add_upkeep(a, to);
    add_store(a, to);
    add_rpcs(a, to);
    add_turns(a, to);
    api_metrics_process(to);
    if (a->options.metrics != NULL) {
        a->options.metrics(a->options.slow_arg, to);
    }
}
