/* The host: carries out on threads, disk and loop what the replica asks for.
 *
 *   loop       replica_turn() at the end of every turn
 *   WAL thread append and sync of everything saved since the last sync
 *   store thread  one flush at a time
 *
 * While a WAL job is out, saves gather behind it and share the next sync.
 */

#include "node/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/log.h"
#include "lib/base/must.h"
#include "lib/base/path.h"
#include "lib/pki/files.h"
#include "node/admin/upkeep.h"
#include "node/auth.h"
#include "node/node_internal.h"
#include "node/peer/cluster_clock.h"
#include "node/prefetch.h"
#include "raft/wal/wal.h"

void node_options_default(struct node_options *ret)
{
    *ret = (struct node_options){
        .name = "default",
        .cluster_token = "etcd-cluster",
        .initial_cluster = "default=http://localhost:2380",
        .listen_peer_urls = "http://localhost:2380",
        .heartbeat_ms = 100,
        .election_ms = 1000,
        .txn_ops_max = 128,
        .request_bytes_max = 1536 * 1024,
        .value_bytes_max = UINT64_C(64) << 20,
        .log_keep_entries = 5000,
        .proposals_max = 8192,
        .advertise_peer_urls = "http://localhost:2380",
        .advertise_client_urls = "",
        .strict_reconfig = true,
        .learners_max = 1,
        .bcrypt_cost = 10,
    };
}

void node_fail(struct node *n, enum status why, const struct fault *fault)
{
    if (n->broken) {
        return;
    }
    n->broken = true;
    witness_channel_free(n->witness_channel);
    n->witness_channel = NULL;
    if (!n->stopping) { /* else all that has been done */
        loop_timer_clear(n->tick);
        loop_timer_clear(n->wake);
        replica_stop(n->replica);
        node_auth_stop(n->auth);
        upkeep_stop(n->upkeep);
    }
    n->failed(n->arg, why, fault);
}

static struct replica_clock clock_now(struct node *n)
{
    struct timespec wall;
    must(clock_gettime(CLOCK_REALTIME, &wall) == 0);
    const int64_t now_ns = loop_now_ns();
    const int64_t wall_ns = wall.tv_sec * INT64_C(1000000000) + wall.tv_nsec;
    return (struct replica_clock){
        .now_ns = now_ns,
        .wall_ns = cluster_clock_read(n->clock, now_ns, wall_ns)};
}

int64_t node_time_ns(struct node *n)
{
    return clock_now(n).wall_ns;
}

int64_t node_clock_error_s(const struct node *n)
{
    return cluster_clock_error_s(n->clock);
}

bool node_peer_is_outdated(struct node *n, uint64_t member)
{
    return n->peers != NULL && peers_is_outdated(n->peers, member);
}

void node_witness_status(const struct node *n, struct witness_status *ret)
{
    replica_witness_status(n->replica, ret);
}

void node_set_witness_members(struct node *n,
                              const struct witness_members *members)
{
    witness_channel_set_members(n->witness_channel, members);
}

/* --- the loop's part --- */

static bool turn(void *arg)
{
    struct node *n = arg;
    if (n->broken) {
        /* Late submissions are answered as everything else was. */
        replica_stop(n->replica);
        upkeep_stop(n->upkeep);
        return false;
    }
    const struct replica_clock clock = clock_now(n);
    struct fault fault;
    bool more;
    fetcher_turn(n->fetcher, n->store, clock.now_ns);
    loop_does_since(n->loop, LOOP_CONSENSUS, clock.now_ns);
    const enum status st = replica_turn(n->replica, &clock, &more, &fault);
    if (st != ST_OK) {
        node_fail(n, st, &fault);
        return false;
    }
    if (replica_members_changed(n->replica)) {
        node_link_members(n);
        witness_channel_update(n->witness_channel);
    }
    node_links_turn(n);
    more |= upkeep_turn(n->upkeep);
    more |= node_compare(n);
    more |= node_repair(n);
    more |= node_save(n);
    if (n->broken) {
        return false;
    }
    node_update_markers(n);
    node_measure_space(n, clock.now_ns);
    if (!upkeep_holds_flushes(n->upkeep)) {
        node_flush(n, upkeep_wants_flush(n->upkeep));
    }
    if (!n->was_ready && !n->promoting.wanted && replica_is_ready(n->replica)) {
        n->was_ready = true;
        if (replica_has_not_joined(n->replica)) {
            log_error("%s", KV_NOT_JOINED_TEXT);
        }
        n->ready(n->arg);
    }
    const int64_t deadline = replica_next_deadline(n->replica);
    if (deadline != n->wake_at) {
        n->wake_at = deadline;
        if (deadline == INT64_MAX) {
            loop_timer_clear(n->wake);
        } else {
            loop_timer_at(n->wake, deadline);
        }
    }
    return more && !n->broken;
}

/* The turn that follows every event does the work. */
static void woken(void *arg)
{
    struct node *n = arg;
    n->wake_at = INT64_MAX;
}

static void tick(void *arg)
{
    struct node *n = arg;
    const int64_t now_ns = loop_now_ns();
    if (n->broken) {
        return;
    }
    n->late_heartbeats += n->ticked_ns != 0 &&
                          now_ns - n->ticked_ns > 2 * n->heartbeat_ns &&
                          replica_leads(n->replica);
    n->ticked_ns = now_ns;
    replica_set_store_stuck(n->replica,
                            worker_is_stuck(n->store_worker) ||
                                worker_is_stuck(n->cache_record.lane.worker));
    replica_tick(n->replica);
    node_links_tick(n);
    upkeep_tick(n->upkeep);
    node_promote(n, loop_now_ns());
    loop_timer_at(n->tick, loop_now_ns() + n->heartbeat_ns);
}

/* By one of those who remain.  That this member knows it is not enough: with
 * it the others may lack the quorum to learn it. */
void node_was_removed(struct node *n)
{
    const struct fault fault = {
        "this member was removed from the cluster, and its data directory "
        "cannot be reused; to rejoin, add a new member and start it with an "
        "empty data directory"};
    n->was_removed = true;
    node_fail(n, ST_MEMBER_NOT_FOUND, &fault);
}

enum status node_describe_contradiction(uint64_t member, uint64_t by,
                                        struct fault *reterr)
{
    return fault_set(
        reterr, ST_INVALID,
        "member %llx was in this cluster before, but member %llx shows that "
        "its data was emptied or reset. Check --data-dir and its disk. If the "
        "other members have a quorum, move this directory away, run 'member "
        "remove %llx' there, and add this member again. To continue with this "
        "data as a single node, run 'keelfs recover', or start once with "
        "--force-new-cluster",
        (unsigned long long)member, (unsigned long long)by,
        (unsigned long long)member);
}

bool node_must_migrate(const struct node *n)
{
    return n->save.origin.state == ETCD_ORIGIN_OUTDATED;
}

/* --- starting and stopping --- */

static void fetched(void *arg, uint64_t number)
{
    const struct node *n = arg;
    replica_fetched(n->replica, number);
}

static enum status start_threads(struct node *n, struct fault *reterr)
{
    loop_ask_for_short_turns(); /* threads inherit it from who makes them */
    const enum status st =
        worker_new(n->loop, "keelfs-wal", &n->wal_worker, reterr);
    return st == ST_OK
               ? worker_new(n->loop, "keelfs-store", &n->store_worker, reterr)
               : st;
}

static enum status open_all(struct node *n, const struct node_options *o,
                            struct fault *reterr)
{
    enum status st = node_open_data(n, o, reterr);
    if (st == ST_OK) {
        st = start_threads(n, reterr);
    }
    if (st == ST_OK && o->pki_dir != NULL) {
        char key_file[PATH_MAX];
        st = witness_channel_new(n->loop, n->replica,
                                 path_join(o->pki_dir, PKI_KEY, key_file),
                                 &n->witness_channel, reterr);
    }
    return st == ST_OK ? node_start_links(n, o, reterr) : st;
}

static void free_all(struct node *n)
{
    node_free_links(n);
    witness_channel_free(n->witness_channel);
    cluster_clock_free(n->clock);
    fetcher_free(n->fetcher);
    node_auth_free(n->auth);
    upkeep_free(n->upkeep);
    worker_free(n->wal_worker);
    worker_free(n->store_worker);
    node_save_fini(n);
    buf_fini(&n->markers.directories);
    replica_free(n->replica);
    cache_record_close(&n->cache_record);
    wal_close(n->wal);
    store_close(n->store);
    free(n);
}

enum status node_start(struct loop *loop, const struct node_options *options,
                       void (*ready)(void *arg),
                       void (*failed)(void *arg, enum status why,
                                      const struct fault *fault),
                       void *arg, struct node **ret, struct fault *reterr)
{
    must(options->heartbeat_ms > 0 &&
         options->election_ms > options->heartbeat_ms);
    struct node *n = xcalloc(1, sizeof *n);
    n->loop = loop;
    n->ready = ready;
    n->failed = failed;
    n->arg = arg;
    n->heartbeat_ns = options->heartbeat_ms * INT64_C(1000000);
    n->election_ms = options->election_ms;
    n->wake_at = INT64_MAX;
    cache_record_init(&n->cache_record, loop);
    n->upkeep = upkeep_new(n, options);
    n->auth = node_auth_new(n, options->bcrypt_cost);
    n->clock = cluster_clock_new(node_send_clock, n);
    n->fetcher = fetcher_new(loop, fetched, n);
    /* Before the links', so that what a turn sends leaves in that turn. */
    n->hook = (struct loop_hook){.run = turn, .arg = n};
    loop_hook_add(loop, &n->hook);
    const enum status st = open_all(n, options, reterr);
    if (st != ST_OK) {
        loop_hook_remove(&n->hook);
        free_all(n);
        return st;
    }
    n->log_syncs = n->store_commits = times_of(1000000, 15);
    n->tick = loop_timer_new(loop, tick, n);
    n->wake = loop_timer_new(loop, woken, n);
    loop_timer_at(n->tick, loop_now_ns() + n->heartbeat_ns);
    loop_hook_want(&n->hook); /* alone, it elects itself at once */
    *ret = n;
    return ST_OK;
}

void node_write_others(const struct node *n, struct buf *to)
{
    const struct membership *m = replica_membership(n->replica);
    const char *comma = "";
    for (size_t i = 0; i < m->count; i++) {
        const struct membership_member *one = &m->members[i];
        for (const char *at = one->peer_urls;
             one->id != n->member_id && *at != '\0';) {
            char entry[MEMBERSHIP_URLS_MAX + 32];
            const size_t size = strcspn(at, ",");
            (void)snprintf(entry, sizeof entry, "%s%llx=%.*s", comma,
                           (unsigned long long)one->id, (int)size, at);
            buf_append(to, bytes_of(entry));
            comma = ",";
            at += size + (at[size] == ',');
        }
    }
    buf_append_byte(to, '\0');
}

const char *node_peer_urls(const struct node *n)
{
    const struct membership_member *self =
        membership_find(replica_membership(n->replica), n->member_id);
    return self != NULL ? self->peer_urls : "";
}

uint64_t node_unused_bytes(const struct node *n)
{
    struct store_stats s;
    store_stats(n->store, &s);
    return s.size_bytes > s.occupied_bytes ? s.size_bytes - s.occupied_bytes
                                           : 0;
}

struct kv *node_kv(struct node *n)
{
    return replica_kv(n->replica);
}

bool node_step_down(struct node *n)
{
    return !n->broken && replica_step_down(n->replica);
}

void node_record_stop(struct node *n)
{
    /* Otherwise it would serve its own history after every restart. */
    struct fault fault;
    if ((n->contradicted_by != 0 &&
         data_dir_set_contradicted(&n->dir, n->contradicted_by, &fault) !=
             ST_OK) ||
        (n->was_removed &&
         data_dir_set_flag(&n->dir, DATA_DIR_REMOVED, true, &fault) != ST_OK)) {
        log_error("%s; do not start this member again", fault.text);
    }
}

void node_stop(struct node *n)
{
    if (n == NULL) {
        return;
    }
    n->stopping = true;
    loop_hook_remove(&n->hook);
    loop_timer_free(n->tick);
    loop_timer_free(n->wake);
    if (replica_end_read_leases(n->replica) && n->peers != NULL) {
        peers_flush(n->peers);
    }
    replica_leave_witness(n->replica);
    replica_stop(n->replica);
    node_auth_stop(n->auth);
    upkeep_stop(n->upkeep);
    node_stop_install(n);
    node_free_links(n);
    node_flush_finish(n);
    node_record_stop(n);
    struct fault fault;
    if (node_must_migrate(n) &&
        etcd_origin_save(&n->save.origin, &n->dir, &fault) != ST_OK) {
        log_error("%s", fault.text);
    }
    free_all(n);
}
