/* A member whose saves do not complete: node/replica/stall.c.  An election
 * timeout is ten ticks, and one second. */

#include <string.h>

#include "tests/node/rig.h"

static void stalled_tick(struct rig *r)
{
    r->clock.now_ns += 100 * INT64_C(1000000);
    replica_tick(r->replica);
    rig_turn(r);
}

static bool is_stalled(struct rig *r)
{
    struct kv_status status;
    kv_status(r->kv, &status);
    return status.disk_stalled;
}

static void acknowledge(struct rig *r, uint64_t member, uint64_t index)
{
    rig_hear(r, (struct raft_message){.type = RAFT_MSG_APPEND_RESPONSE,
                                      .from = member,
                                      .term = 1,
                                      .index = index});
}

/* Returns the tick in which the leader transferred its leadership, or 0. */
static int lead_stalled(uint64_t index_of_9)
{
    struct rig r = {.of_three = true};
    struct rig_put p;
    int transferred = 0;
    rig_start(&r);
    rig_settle(&r);
    rig_elect(&r);
    rig_put(&r, &p, "/a", "x");
    rig_turn(&r);
    for (int tick = 1; tick <= 30 && transferred == 0; tick++) {
        acknowledge(&r, 8, 2);
        acknowledge(&r, 9, index_of_9);
        stalled_tick(&r);
        transferred = strstr(rig_sent(&r), "MsgTimeoutNow") != NULL ? tick : 0;
    }
    EXPECT(is_stalled(&r));
    rig_settle(&r);
    rig_pass(&r, 1);
    EXPECT(!is_stalled(&r));
    rig_end(&r);
    return transferred;
}

TEST(stall, a_leader_hands_over_within_two_election_timeouts)
{
    const int tick = lead_stalled(2);
    EXPECT(tick >= 10 && tick <= 20);
}

/* Danger: no leader can be elected, and reads and renewals fail too. */
TEST(stall, a_leader_stays_if_the_others_are_no_quorum)
{
    EXPECT_INT(lead_stalled(1), 0);
}

TEST(stall, a_lease_outlasts_the_stall_of_the_only_member_and_then_expires)
{
    struct rig r = {0};
    struct rig_put p;
    struct rig_lease l;
    rig_start(&r);
    rig_settle(&r);
    rig_lease(&r, &l, KV_LEASE_GRANT, 7, 2);
    rig_settle(&r);
    rig_put(&r, &p, "/a", "x");
    rig_turn(&r);
    for (int i = 0; i < 40; i++) {
        stalled_tick(&r);
    }
    rig_settle(&r);
    (void)rig_trace(&r);
    rig_lease(&r, &l, KV_LEASE_KEEPALIVE, 7, 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "keepalive 7 OK ttl 2\n");
    rig_pass(&r, 22);
    rig_lease(&r, &l, KV_LEASE_KEEPALIVE, 7, 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "keepalive 7 OK ttl 0\n");
    rig_end(&r);
}

TEST(stall, a_follower_starts_no_election_until_its_disk_returns)
{
    struct rig r = {.of_three = true};
    rig_start(&r);
    rig_settle(&r);
    rig_hear(&r, (struct raft_message){
                     .type = RAFT_MSG_HEARTBEAT, .from = 8, .term = 1});
    for (int i = 0; i < 40; i++) {
        stalled_tick(&r); /* the new term is not saved */
    }
    EXPECT(strstr(rig_sent(&r), "MsgPreVote") == NULL);
    rig_settle(&r);
    rig_pass(&r, 1);
    EXPECT(strstr(rig_sent(&r), "MsgPreVote") != NULL);
    rig_end(&r);
}

TEST(stall, a_slow_save_does_not_restart_the_only_members_election)
{
    for (int slow = 0; slow < 3; slow++) {
        struct rig r = {0};
        rig_start(&r);
        rig_turn(&r);
        for (int i = 0; i < slow && replica_has_save(r.replica); i++) {
            rig_save_one(&r);
        }
        for (int i = 0; i < 3; i++) {
            stalled_tick(&r);
        }
        rig_settle(&r);
        EXPECT(rig_leads(&r));
        EXPECT_INT(r.hard.term, 1);
        rig_end(&r);
    }
}

TEST(stall, a_flush_that_blocks_no_write_gets_five_seconds)
{
    struct rig r = {0};
    rig_start(&r);
    rig_settle(&r);
    for (int tick = 1; tick <= 55; tick++) {
        replica_set_store_stuck(r.replica, true);
        rig_pass(&r, 1);
        EXPECT(is_stalled(&r) == (tick > 50));
    }
    rig_end(&r);
}
