/* Large writes between distant members (node/replica/pace.h). The test plays
 * the other members. */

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
