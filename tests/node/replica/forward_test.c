/* A forwarded write becomes exactly one entry, even if it is lost, refused or
 * duplicated. The test simulates the other members. */

#include <stdlib.h>

#include "node/replica/replica_internal.h"
#include "tests/node/rig.h"

#define MS INT64_C(1000000)

static void begin(struct rig *r)
{
    *r = (struct rig){.of_three = true};
    rig_start(r);
    rig_settle(r);
}

/* Member 8 leads term 1. */
static void follow(struct rig *r)
{
    begin(r);
    rig_hear(r, (struct raft_message){
                    .type = RAFT_MSG_HEARTBEAT, .from = 8, .term = 1});
    rig_settle(r);
    (void)rig_sent(r);
}

/* Runs that many ticks, with heartbeats from the leader. Those of 0.10.0 never
 * say that it takes all proposals. */
static void hear_heartbeats(struct rig *r, int ticks, bool takes_all)
{
    for (int i = 0; i < ticks; i++) {
        (void)rig_sent(r);
        rig_pass(r, 1);
        rig_hear(r, (struct raft_message){.type = RAFT_MSG_HEARTBEAT,
                                          .from = 8,
                                          .term = 1,
                                          .reject = takes_all});
    }
}

static void pass(struct rig *r, int ticks)
{
    hear_heartbeats(r, ticks, true);
}

#define HEARD "to 8: MsgHeartbeatResp index 0 commit 0\n"
#define SENT  "to 8: MsgProp index 0 commit 0 +1\n"

/* Danger: a write made while the leader is being connected is lost, and times
 * out after seconds. */
TEST(forward, a_write_waits_for_the_way_to_the_leader)
{
    struct rig r;
    struct rig_put p;
    follow(&r);
    r.linked_ns = -1;
    rig_put(&r, &p, "/a", "1");
    pass(&r, 3);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    r.linked_ns = r.clock.now_ns;
    rig_turn(&r);
    EXPECT_TEXT(rig_sent(&r), SENT);
    rig_end(&r);
}

/* A write lost with a connection is resent on the next one. */
TEST(forward, a_write_that_a_connection_took_along_is_sent_on_the_next)
{
    struct rig r;
    struct rig_put p;
    follow(&r);
    rig_put(&r, &p, "/a", "1");
    rig_turn(&r);
    EXPECT_TEXT(rig_sent(&r), SENT);
    r.linked_ns = -1;
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    r.linked_ns = r.clock.now_ns + 50 * MS;
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD);
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    rig_end(&r);
}

/* A leader that is transferring leadership drops proposals silently. */
TEST(forward, a_write_that_nobody_took_is_sent_again)
{
    struct rig r;
    struct rig_put p;
    follow(&r);
    rig_put(&r, &p, "/a", "1");
    rig_turn(&r);
    pass(&r, 4);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD);
    pass(&r, 4);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD);
    rig_end(&r);
}

/* 37,500 bytes take 0.3 s at 1 Mbit/s. */
TEST(forward, a_large_write_gets_time_to_cross_a_slow_link)
{
    static char value[37500 + 1];
    struct rig r;
    struct rig_put p;
    memset(value, 'x', sizeof value - 1);
    follow(&r);
    rig_put(&r, &p, "/a", value);
    rig_turn(&r);
    for (int i = 0; i < 7; i++) {
        pass(&r, 1);
        EXPECT_TEXT(rig_sent(&r), HEARD);
    }
    pass(&r, 1);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD);
    rig_end(&r);
}

/* A mount's call times out after 5 s. */
TEST(forward, a_large_write_that_nobody_took_is_resent_several_times)
{
    static char value[500000 + 1];
    struct rig r;
    struct rig_put p;
    int copies = 0;
    memset(value, 'x', sizeof value - 1);
    follow(&r);
    r.replica->options.request_bytes_max = 4 * sizeof value;
    r.replica->options.entry_bytes_max = 4 * sizeof value;
    rig_put(&r, &p, "/a", value);
    rig_turn(&r);
    for (int i = 0; i < 48; i++) {
        pass(&r, 1);
        copies += strstr(rig_sent(&r), SENT) != NULL;
    }
    EXPECT(copies >= 3);
    rig_end(&r);
}

static struct payload *command_of(struct rig *r, uint64_t member,
                                  uint64_t ticket, const char *key)
{
    const struct kv_op op = {
        .type = KV_OP_PUT,
        .put = {.key = bytes_of(key), .value = bytes_of("1")}};
    const struct kv_txn_spec txn = {.success = &op, .success_count = 1};
    const struct store_stamp stamp = {
        .time_ns = r->clock.wall_ns, .ticket = ticket, .member = member};
    struct buf command = {0};
    store_encode_txn(&stamp, &txn, &command);
    struct payload *p = payload_copy_of(buf_bytes(&command));
    buf_fini(&command);
    return p;
}

/* An entry that the leader has logged but cannot commit is not lost. Resending
 * it would only add load. */
TEST(forward, a_write_that_is_in_the_log_is_not_sent_again)
{
    struct rig r;
    struct rig_put p;
    follow(&r);
    rig_put(&r, &p, "/a", "1");
    rig_turn(&r);
    const struct raft_entry e = {
        .term = 1,
        .index = 1,
        .payload = command_of(&r, 7, r.replica->pending.ticket_last, "/a")};
    struct raft_message m = {.type = RAFT_MSG_APPEND, .from = 8, .term = 1};
    raft_entries_add(&m.entries, &e, 1);
    payload_drop(e.payload);
    rig_hear(&r, m);
    pass(&r, 20);
    EXPECT_TEXT(rig_sent(&r), HEARD);
    EXPECT_TEXT(rig_trace(&r), "");
    EXPECT_INT(p.calls, 0);
    rig_end(&r);
}

/* --- bursts --- */

static void put_burst(struct rig *r, struct rig_put *puts, size_t count,
                      size_t size)
{
    static char value[1500000 + 1];
    memset(value, 'x', size);
    value[size] = '\0';
    r->replica->options.request_bytes_max = 2 * sizeof value;
    r->replica->options.entry_bytes_max = 2 * sizeof value;
    r->replica->options.large_bytes_min = 2 * sizeof value;
    r->replica->pending.count_max = 1000;
    for (size_t i = 0; i < count; i++) {
        rig_put(r, &puts[i], "/burst", value);
    }
    rig_turn(r);
}

TEST(forward, a_burst_waits_and_a_small_write_passes_it)
{
    struct rig r;
    struct rig_put burst[40], small;
    follow(&r);
    put_burst(&r, burst, count_of(burst), 1000000);
    EXPECT_TEXT(rig_sent(&r), "to 8: MsgProp index 0 commit 0 +5\n");
    rig_put(&r, &small, "/a", "1");
    rig_turn(&r);
    EXPECT_TEXT(rig_sent(&r), SENT);
    EXPECT_TEXT(rig_trace(&r), "");
    rig_end(&r);
}

/* Otherwise each timeout would send the next write, which is about to time out
 * too, and the whole burst would fill the link. */
TEST(forward, an_abandoned_write_keeps_its_part_of_the_window_for_a_while)
{
    struct rig r;
    struct rig_put burst[10];
    follow(&r);
    put_burst(&r, burst, count_of(burst), 1000000);
    (void)rig_sent(&r);
    kv_cancel(r.kv, &burst[0].txn.call);
    rig_turn(&r);
    EXPECT_TEXT(rig_sent(&r), "");
    pass(&r, 7);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD);
    rig_end(&r);
}

TEST(forward, an_abandoned_write_leaves_the_window_when_it_is_applied)
{
    struct rig r = {.memtable_bytes_max = 256 << 20};
    struct rig_put burst[10];
    rig_start(&r);
    rig_settle(&r);
    put_burst(&r, burst, count_of(burst), 1000000);
    for (size_t i = 0; i < 9; i++) { /* the whole window */
        kv_cancel(r.kv, &burst[i].txn.call);
    }
    rig_settle(&r);
    EXPECT_INT(burst[0].txn.call.status, ST_CANCELED);
    EXPECT_INT(burst[9].calls, 1);
    EXPECT_INT(burst[9].txn.call.header.revision, 11);
    rig_end(&r);
}

/* The last write exceeds the window by nearly its whole size. */
TEST(forward, the_fullest_window_is_resent_before_a_mount_times_out)
{
    struct rig r;
    struct rig_put burst[4];
    int ticks;
    follow(&r);
    put_burst(&r, burst, 3, 1390000);
    put_burst(&r, &burst[3], 1, 1500000);
    (void)rig_sent(&r);
    for (ticks = 0; ticks < 50 && !strstr(rig_sent(&r), "MsgProp"); ticks++) {
        pass(&r, 1);
    }
    EXPECT(ticks <= 45); /* which leaves half a second for the write */
    rig_end(&r);
}

static int64_t distance_ns, queueing_ns;

static int64_t round_trip_ns(void *host, uint64_t member, int64_t *ret_least_ns)
{
    (void)host;
    (void)member;
    *ret_least_ns = distance_ns;
    return *ret_least_ns + queueing_ns;
}

/* At 20 Mbit/s, 5 MB take 4 s to reach the leader and return. */
TEST(forward, a_burst_is_not_resent_while_it_crosses_a_slow_link)
{
    struct rig r;
    struct rig_put burst[5], small;
    int ticks;
    follow(&r);
    r.replica->options.round_trip_ns = round_trip_ns;
    distance_ns = 80 * MS;
    queueing_ns = 20 * MS;
    put_burst(&r, burst, count_of(burst), 1000000);
    rig_put(&r, &small, "/a", "1");
    rig_turn(&r);
    pass(&r, 5);
    EXPECT_TEXT(rig_sent(&r), SENT HEARD); /* only the small one */
    kv_cancel(r.kv, &small.txn.call);
    for (ticks = 5; ticks < 50 && !strstr(rig_sent(&r), "MsgProp"); ticks++) {
        pass(&r, 1);
    }
    EXPECT(ticks > 40);
    EXPECT(ticks < 50); /* before a mount's call times out */
    rig_end(&r);
}

/* A leader drops proposals while its disk is behind. */
TEST(forward, a_burst_is_resent_soon_to_a_near_leader)
{
    struct rig r;
    struct rig_put burst[4];
    follow(&r);
    r.replica->options.round_trip_ns = round_trip_ns;
    distance_ns = queueing_ns = MS;
    put_burst(&r, burst, count_of(burst), 1000000);
    pass(&r, 15);
    EXPECT_TEXT(rig_sent(&r), "to 8: MsgProp index 0 commit 0 +4\n" HEARD);
    rig_end(&r);
}

/* Returns whether a distant follower resends large writes after 1.5 s, as
 * 0.10.0 does, if that many heartbeats have left room for a drop. */
static bool resends_soon(size_t writes, int64_t queueing_ms, int doubts)
{
    struct rig r;
    struct rig_put burst[2];
    follow(&r);
    r.replica->options.round_trip_ns = round_trip_ns;
    distance_ns = 80 * MS;
    queueing_ns = queueing_ms * MS;
    hear_heartbeats(&r, 1, false); /* a drop before the writes does not count */
    put_burst(&r, burst, writes, 1000000);
    hear_heartbeats(&r, doubts, false);
    pass(&r, 15 - doubts);
    const bool is_resent = strstr(rig_sent(&r), "MsgProp") != NULL;
    rig_end(&r);
    return is_resent;
}

TEST(forward, a_large_write_is_resent_soon_if_the_leader_may_have_dropped_it)
{
    EXPECT(!resends_soon(1, 1, 0));
    EXPECT(resends_soon(1, 1, 15)); /* a leader of 0.10.0 */
    EXPECT(resends_soon(2, 1, 15));
    EXPECT(resends_soon(1, 20, 2)); /* beside other traffic */
    EXPECT(!resends_soon(2, 20, 2));
}

TEST(forward, a_burst_of_small_writes_waits_too)
{
    static struct rig_put burst[400];
    struct rig r;
    follow(&r);
    put_burst(&r, burst, count_of(burst), 16000);
    const long sent = strtol(strchr(rig_sent(&r), '+'), NULL, 10);
    EXPECT_INT(sent * 16000 / 1000000, 4);
    EXPECT_TEXT(rig_trace(&r), "");
    rig_end(&r);
}

/* No time passes, so applying one window must be enough to send the next. */
TEST(forward, every_write_of_a_burst_is_applied_once_and_in_order)
{
    struct rig r = {.memtable_bytes_max = 256 << 20};
    struct rig_put burst[20];
    rig_start(&r);
    rig_settle(&r);
    put_burst(&r, burst, count_of(burst), 1000000);
    rig_settle(&r);
    for (size_t i = 0; i < count_of(burst); i++) {
        EXPECT_INT(burst[i].calls, 1);
        EXPECT_INT(burst[i].txn.call.status, ST_OK);
        EXPECT_INT(burst[i].txn.call.header.revision, 2 + i);
    }
    rig_end(&r);
}

/* --- the leader --- */

static struct raft_message proposal(struct rig *r, uint64_t ticket,
                                    size_t count)
{
    struct raft_message m = {
        .type = RAFT_MSG_PROPOSE, .from = 8, .log_term = 1};
    for (size_t i = 0; i < count; i++) {
        const struct raft_entry e = {.payload =
                                         command_of(r, 8, ticket + i, "/a")};
        raft_entries_add(&m.entries, &e, 1);
        payload_drop(e.payload);
    }
    return m;
}

static uint64_t last_index(const struct rig *r)
{
    struct raft_status s;
    raft_status(replica_raft(r->replica), &s);
    return s.last_index;
}

/* Danger: a proposal that the network duplicates or a follower resends is
 * applied twice. */
TEST(forward, a_leader_takes_a_proposal_once)
{
    struct rig r;
    begin(&r);
    rig_elect(&r);
    rig_hear(&r, proposal(&r, 5, 2));
    EXPECT_INT(last_index(&r), 3);
    rig_hear(&r, proposal(&r, 5, 2));
    EXPECT_INT(last_index(&r), 3);
    rig_hear(&r, proposal(&r, 4, 4)); /* two of them are new */
    EXPECT_INT(last_index(&r), 5);
    rig_settle(&r);
    rig_hear(&r, proposal(&r, 7, 1)); /* even long after it was applied */
    EXPECT_INT(last_index(&r), 5);
    rig_end(&r);
}

/* A refused proposal does not count as seen, so its next copy is accepted. */
TEST(forward, a_leader_that_kept_its_place_takes_what_it_refused)
{
    struct rig r;
    struct rig_put own;
    begin(&r);
    rig_elect(&r);
    raft_transfer_leader(r.replica->raft, 9);
    const struct raft_message m = proposal(&r, 5, 1);
    struct raft_message copy = m;
    copy.to = 7;
    EXPECT_INT(replica_take_proposals(r.replica, &copy), ST_NO_LEADER);
    rig_put(&r, &own, "/own", "1"); /* the leader's own write waits too */
    rig_turn(&r);
    EXPECT_INT(last_index(&r), 1);
    while (raft_heir(r.replica->raft) != RAFT_NONE) {
        rig_hear(&r, (struct raft_message){.type = RAFT_MSG_HEARTBEAT_RESPONSE,
                                           .from = 8,
                                           .term = 1});
        rig_pass(&r, 1);
    }
    EXPECT_INT(last_index(&r), 2);
    EXPECT_TEXT(rig_trace(&r), "");
    rig_hear(&r, m);
    EXPECT_INT(last_index(&r), 3);
    rig_end(&r);
}

static bool says_that_it_takes_all(struct rig *r)
{
    struct raft_message m = {.type = RAFT_MSG_HEARTBEAT, .to = 8};
    replica_note_sending(r->replica, &m);
    return m.reject;
}

TEST(forward, heartbeats_report_a_dropped_proposal_for_an_election_timeout)
{
    struct rig r;
    struct rig_put own;
    begin(&r);
    rig_elect(&r);
    rig_put(&r, &own, "/own", "1"); /* member 8 never acknowledges it */
    rig_hear(&r, proposal(&r, 4, 1));
    rig_hear(&r, proposal(&r, 4, 1)); /* a duplicate is not lost */
    EXPECT(says_that_it_takes_all(&r));
    raft_transfer_leader(r.replica->raft, 9);
    rig_hear(&r, proposal(&r, 5, 1));
    for (unsigned i = 0; i < r.replica->options.election_ticks; i++) {
        EXPECT(!says_that_it_takes_all(&r));
        rig_hear(&r, (struct raft_message){.type = RAFT_MSG_HEARTBEAT_RESPONSE,
                                           .from = 8,
                                           .term = 1});
        rig_pass(&r, 1);
    }
    EXPECT(says_that_it_takes_all(&r));
    rig_end(&r);
}

/* Makes a write, and returns the store's format afterwards. */
static unsigned format_after_write(struct rig *r, const char *key)
{
    struct rig_put p;
    const uint64_t index = last_index(r);
    rig_put(r, &p, key, "1");
    rig_settle(r);
    rig_hear(r, (struct raft_message){.type = RAFT_MSG_APPEND_RESPONSE,
                                      .from = 8,
                                      .term = raft_term(r->replica->raft),
                                      .index = index + 1});
    rig_settle(r);
    EXPECT_INT(store_applied_index(r->replica->store), index + 1);
    return store_format(r->replica->store);
}

TEST(forward, a_format_starts_once_every_member_supports_it)
{
    struct rig r;
    begin(&r);
    rig_elect(&r);
    r.versions_behind = STORE_FORMAT_MAX; /* not connected */
    EXPECT_INT(format_after_write(&r, "/a"), REPLICA_FORMAT_MIN);
    for (unsigned version = REPLICA_FORMAT_MIN; version <= STORE_FORMAT_MAX;
         version++) {
        r.versions_behind = STORE_FORMAT_MAX - version;
        EXPECT_INT(format_after_write(&r, "/a"), 8); /* 9 waits for `owners` */
    }
    r.versions_behind = STORE_FORMAT_MAX;
    EXPECT_INT(replica_format(r.replica), 8);
    rig_end(&r);
}

TEST(forward, bins_wait_for_every_member)
{
    struct rig r;
    begin(&r);
    r.versions_behind = STORE_FORMAT_MAX; /* not connected */
    EXPECT(!replica_allows_bins(r.replica));
    r.versions_behind = STORE_FORMAT_MAX - 9;
    EXPECT(!replica_allows_bins(r.replica));
    r.versions_behind = 0;
    EXPECT(replica_allows_bins(r.replica));
    rig_end(&r);
}

static void owners_done(struct kv_call *call)
{
    (void)call;
}

TEST(forward, the_setting_of_owners_waits_for_every_member)
{
    struct rig r;
    struct admin_owners call = {.call.done = owners_done, .by_name = true};
    begin(&r);
    rig_elect(&r);
    r.versions_behind = STORE_FORMAT_MAX - 8;
    replica_owners(r.replica, &call);
    EXPECT_INT(format_after_write(&r, "/a"), 8);
    EXPECT_INT(call.call.status, ST_OLD_MEMBER);
    r.versions_behind = 0;
    call = (struct admin_owners){.call.done = owners_done, .by_name = true};
    replica_owners(r.replica, &call);
    rig_settle(&r);
    rig_hear(&r, (struct raft_message){.type = RAFT_MSG_APPEND_RESPONSE,
                                       .from = 8,
                                       .term = raft_term(r.replica->raft),
                                       .index = last_index(&r)});
    rig_settle(&r);
    EXPECT_INT(store_format(r.replica->store), 9);
    EXPECT_INT(call.call.status, ST_OK);
    rig_end(&r);
}
