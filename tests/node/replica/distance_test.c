/* Large writes between distant members (node/replica/pace.h). The test plays
 * the other members. */

#include <stdlib.h>

#include "node/replica/replica_internal.h"
#include "tests/node/rig.h"

#define MS INT64_C(1000000)

static int64_t distance_ns;
static uint64_t backlogs[2]; /* of the links to members 8 and 9 */

static int64_t round_trip_ns(void *host, uint64_t member, int64_t *ret_least_ns)
{
    (void)host;
    (void)member;
    *ret_least_ns = distance_ns;
    return distance_ns;
}

static uint64_t backlog(void *host, uint64_t member)
{
    (void)host;
    return backlogs[member - 8];
}

static void begin(struct rig *r, int64_t round_trip_ms)
{
    *r = (struct rig){.of_three = true, .memtable_bytes_max = 256 << 20};
    rig_start(r);
    rig_settle(r);
    distance_ns = round_trip_ms * MS;
    backlogs[0] = backlogs[1] = UINT64_MAX;
    r->replica->options.round_trip_ns = round_trip_ns;
    r->replica->options.backlog = backlog;
    r->replica->pending.count_max = 1000;
}

static void hear_heartbeat(struct rig *r, uint64_t slowest_next)
{
    rig_hear(r, (struct raft_message){.type = RAFT_MSG_HEARTBEAT,
                                      .from = 8,
                                      .term = 1,
                                      .vote = slowest_next});
}

/* Member 8 leads term 1. */
static void follow(struct rig *r, int64_t round_trip_ms)
{
    begin(r, round_trip_ms);
    hear_heartbeat(r, 0);
    rig_settle(r);
    (void)rig_sent(r);
}

static size_t count_of_list(const struct list *l)
{
    size_t count = 0;
    list_each (link, l) {
        count++;
    }
    return count;
}

static size_t count_unlogged(const struct rig *r)
{
    return count_of_list(&r->replica->pending.proposed);
}

/* The leader appends the oldest proposal that is not in the log. */
static void append_next(struct rig *r, bool commits)
{
    const struct list *proposed = &r->replica->pending.proposed;
    EXPECT(!list_is_empty(proposed));
    const struct pending *p =
        container_of(proposed->next, struct pending, link);
    const uint64_t last = raft_last_index(r->replica->raft);
    const struct raft_entry e = {
        .term = 1, .index = last + 1, .payload = p->command};
    struct raft_message m = {.type = RAFT_MSG_APPEND,
                             .from = 8,
                             .term = 1,
                             .index = last,
                             .log_term = last > 0 ? 1 : 0,
                             .commit = commits ? e.index : 0};
    raft_entries_add(&m.entries, &e, 1);
    rig_hear(r, m);
}

/* --- pacing --- */

static void put_burst(struct rig *r, struct rig_put *puts, size_t count)
{
    static char value[30000 + 1];
    memset(value, 'x', sizeof value - 1);
    r->replica->options.large_bytes_min = 2 * sizeof value;
    for (size_t i = 0; i < count; i++) {
        rig_put(r, &puts[i], "/burst", value);
    }
    rig_turn(r);
}

#define SENT "to 8: MsgProp index 0 commit 0 +1\n"

TEST(pace, a_distant_follower_starts_with_two_writes_in_separate_messages)
{
    struct rig r;
    struct rig_put burst[20], small;
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    EXPECT_TEXT(rig_sent(&r), SENT SENT);
    rig_put(&r, &small, "/a", "1");
    rig_turn(&r);
    EXPECT_TEXT(rig_sent(&r), SENT);
    rig_end(&r);
}

TEST(pace, a_near_follower_sends_a_burst_at_once)
{
    struct rig r;
    struct rig_put burst[20];
    follow(&r, 1);
    put_burst(&r, burst, count_of(burst));
    EXPECT_TEXT(rig_sent(&r), "to 8: MsgProp index 0 commit 0 +20\n");
    rig_end(&r);
}

/* A slow disk is no thin link. */
TEST(pace, a_followers_window_grows_before_anything_is_synced)
{
    struct rig r;
    struct rig_put burst[20];
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    for (size_t i = 1; i <= 6; i++) {
        append_next(&r, false);
        EXPECT_INT(count_unlogged(&r), 2 + i);
    }
    EXPECT_INT(r.disk.count, 0);
    rig_end(&r);
}

TEST(pace, the_window_shrinks_while_little_arrives)
{
    struct rig r;
    struct rig_put burst[20];
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    append_next(&r, false);
    append_next(&r, false);
    EXPECT_INT(count_unlogged(&r), 4);
    for (int i = 0; i < 15; i++) {
        rig_pass(&r, 1);
        hear_heartbeat(&r, 0);
    }
    append_next(&r, false);
    EXPECT_INT(count_unlogged(&r), 3);
    rig_end(&r);
}

TEST(pace, writes_that_were_abandoned_and_lost_do_not_close_the_window)
{
    struct rig r;
    struct rig_put burst[4];
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    kv_cancel(r.kv, &burst[0].txn.call);
    kv_cancel(r.kv, &burst[1].txn.call);
    rig_turn(&r);
    EXPECT_INT(count_unlogged(&r), 0);
    rig_pass(&r, 1);
    EXPECT_INT(count_unlogged(&r), 2);
    rig_end(&r);
}

TEST(pace, the_default_timeout_starts_again_when_a_waiting_write_leaves)
{
    struct rig r;
    struct rig_put burst[4];
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    burst[3].txn.call.timeout_ms = 5000;
    r.clock.now_ns += 4000 * MS;
    append_next(&r, false);
    r.clock.now_ns += 2000 * MS;
    rig_turn(&r);
    EXPECT_INT(burst[1].txn.call.status, ST_TIMEOUT);
    EXPECT_INT(burst[2].calls, 0);
    EXPECT_INT(burst[3].txn.call.status, ST_TIMEOUT);
    r.clock.now_ns += 3000 * MS;
    rig_turn(&r);
    EXPECT_INT(burst[2].txn.call.status, ST_TIMEOUT);
    rig_end(&r);
}

TEST(pace, a_write_that_is_proposed_again_gets_no_further_timeout)
{
    struct rig r;
    struct rig_put burst[5];
    follow(&r, 40);
    put_burst(&r, burst, count_of(burst));
    r.clock.now_ns += 4000 * MS;
    append_next(&r, false);
    const struct pending *p = burst[2].txn.call.state;
    EXPECT_INT(p->place, PENDING_PROPOSED);
    const int64_t deadline_ns = p->deadline.at;

    /* A new leader lacks the proposals, which wait for the window again. */
    const struct raft_entry first = {.term = 2, .index = 1};
    struct raft_message m = {
        .type = RAFT_MSG_APPEND, .from = 9, .term = 2, .commit = 1};
    raft_entries_add(&m.entries, &first, 1);
    rig_hear(&r, m);
    rig_settle(&r);
    EXPECT_INT(p->place, PENDING_QUEUED);
    for (size_t i = 0; i < count_of(burst); i++) {
        if (i != 2) {
            kv_cancel(r.kv, &burst[i].txn.call);
        }
    }
    rig_pass(&r, 2);
    EXPECT_INT(p->place, PENDING_PROPOSED);
    EXPECT_INT(p->deadline.at, deadline_ns);
    rig_end(&r);
}

TEST(pace, a_leaders_window_follows_the_links_to_a_quorum)
{
    struct rig r;
    struct rig_put burst[20];
    begin(&r, 40);
    rig_elect(&r);
    put_burst(&r, burst, count_of(burst));
    const struct list *logged = &r.replica->pending.logged;
    EXPECT_INT(count_of_list(logged), 2);
    backlogs[0] = 100000;
    rig_turn(&r);
    EXPECT_INT(count_of_list(logged), 2);
    backlogs[0] = 0; /* although member 8 has synced nothing */
    rig_turn(&r);
    EXPECT(count_of_list(logged) >= 6);
    rig_end(&r);
}

/* --- uploads --- */

#define UPLOAD_BYTES 300000 /* thirty of the rig's chunks */

struct upload {
    struct rig rig;
    struct rig_put put;
    char value[UPLOAD_BYTES + 1];
    size_t most; /* chunks that were in flight at once */
};

static struct upload *upload_begin(int64_t round_trip_ms)
{
    struct upload *u = xcalloc(1, sizeof *u);
    for (size_t i = 0; i < UPLOAD_BYTES; i++) {
        u->value[i] = (char)('a' + (i * 7 + i / 997) % 26);
    }
    follow(&u->rig, round_trip_ms);
    u->rig.replica->options.large_bytes_min = 1000;
    u->rig.replica->options.request_bytes_max = 2 * UPLOAD_BYTES;
    rig_put(&u->rig, &u->put, "/large", u->value);
    rig_turn(&u->rig);
    return u;
}

/* Commits up to `count` entries, one in each `step_ms`. */
static void upload_run(struct upload *u, int count, int64_t step_ms,
                       uint64_t slowest_next)
{
    struct rig *r = &u->rig;
    for (int i = 0; i < count && u->put.calls == 0; i++) {
        hear_heartbeat(r, slowest_next);
        const size_t out = count_unlogged(r);
        u->most = out > u->most ? out : u->most;
        r->clock.now_ns += step_ms * MS;
        append_next(r, true);
        rig_settle(r);
    }
}

/* Checks the stored value. Returns the most chunks that were in flight. */
static size_t upload_end(struct upload *u)
{
    struct store_results *results = store_results_new();
    const struct kv_range_spec spec = {.keys.key = bytes_of("/large")};
    struct kv_range_result got;
    struct fault fault;
    EXPECT_TEXT(rig_trace(&u->rig), "put /large OK @2\n");
    EXPECT_INT(store_range(u->rig.store, &spec, results, &got, &fault), ST_OK);
    EXPECT(bytes_equal(got.items[0].value, bytes_of(u->value)));
    store_results_free(results);
    rig_end(&u->rig);
    const size_t most = u->most;
    free(u);
    return most;
}

#define ALL_KEEP_UP UINT64_MAX

static size_t most_in_flight(int64_t round_trip_ms, int64_t step_ms,
                             uint64_t slowest_next)
{
    struct upload *u = upload_begin(round_trip_ms);
    upload_run(u, 100, step_ms, slowest_next);
    return upload_end(u);
}

TEST(upload, only_distant_members_have_several_chunks_in_flight)
{
    EXPECT_INT(most_in_flight(80, 20, ALL_KEEP_UP), 8);
    EXPECT_INT(most_in_flight(1, 20, ALL_KEEP_UP), 1);
}

/* A chunk takes 0.5 s at 2 Mbit/s, so two would delay heartbeats too long. */
TEST(upload, a_thin_link_carries_one_chunk_at_a_time)
{
    EXPECT_INT(most_in_flight(40, 500, ALL_KEEP_UP), 1);
}

TEST(upload, a_leader_of_an_older_release_gets_one_chunk_at_a_time)
{
    EXPECT_INT(most_in_flight(80, 20, 0), 1);
}

TEST(upload, a_member_that_lags_slows_an_upload_but_does_not_stop_it)
{
    struct upload *u = upload_begin(80);
    upload_run(u, 10, 20, 1);
    EXPECT(u->most > 1);
    u->most = 0;
    upload_run(u, 100, 20, 1);
    EXPECT_INT(upload_end(u), 1);
}

TEST(upload, chunks_that_overtake_a_lost_one_are_sent_again)
{
    struct upload *u = upload_begin(80);
    upload_run(u, 10, 20, ALL_KEEP_UP);
    struct pending_table *t = &u->rig.replica->pending;
    EXPECT(count_unlogged(&u->rig) > 2);
    /* As if the oldest had been lost, and resent after the others. */
    pending_set_sent(t, container_of(t->proposed.next, struct pending, link),
                     u->rig.clock.now_ns);
    upload_run(u, 100, 20, ALL_KEEP_UP);
    (void)upload_end(u);
}

TEST(upload, a_canceled_upload_ends_with_its_chunks)
{
    struct upload *u = upload_begin(80);
    struct rig *r = &u->rig;
    upload_run(u, 10, 20, ALL_KEEP_UP);
    kv_cancel(r->kv, &u->put.txn.call);
    rig_turn(r);
    EXPECT_INT(u->put.txn.call.status, ST_CANCELED);
    for (size_t left = count_unlogged(r); left > 0; left--) {
        append_next(r, true);
        rig_settle(r);
    }
    rig_turn(r);
    EXPECT_INT(replica_calls(r->replica), 0);
    EXPECT(list_is_empty(&r->replica->larges));
    rig_end(r);
    free(u);
}

TEST(upload, a_leader_reports_its_slowest_connected_follower)
{
    struct rig r;
    begin(&r, 80);
    rig_elect(&r); /* only member 8 has acknowledged entry 1 */
    struct raft_message m = {.type = RAFT_MSG_HEARTBEAT};
    replica_note_sending(r.replica, &m);
    EXPECT_INT(m.vote, 1);
    r.linked_ns = -1;
    replica_note_sending(r.replica, &m);
    EXPECT_INT(m.vote, 2);
    rig_end(&r);
}
