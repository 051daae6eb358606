/* Followers that are behind: the log that their leader retains for them, and
 * what they answer meanwhile. */

#include "node/replica/replica_internal.h"
#include "tests/node/rig.h"

#define SECOND INT64_C(1000000000)

static void hear(struct rig *r, enum raft_message_type type, uint64_t from,
                 uint64_t index)
{
    rig_hear(r, (struct raft_message){
                    .type = type, .from = from, .term = 1, .index = index});
    rig_settle(r);
}

static uint64_t first_index(const struct rig *r)
{
    return raft_memory_storage_first_index(r->replica->log);
}

/* Commits 100 entries with member 8, and flushes them; returns the last. */
static uint64_t grow(struct rig *r, size_t value_size)
{
    static char value[60000];
    memset(value, 'v', value_size);
    value[value_size] = '\0';
    for (int i = 0; i < 100; i++) {
        struct rig_put p;
        rig_put(r, &p, "/a", value);
        rig_settle(r);
        hear(r, RAFT_MSG_APPEND_RESPONSE, 8, raft_last_index(r->replica->raft));
        EXPECT_INT(p.calls, 1);
        (void)rig_sent(r);
        (void)rig_trace(r);
    }
    rig_flush(r);
    rig_turn(r);
    return raft_last_index(r->replica->raft);
}

/* Leads, and has begun to send member 9 a snapshot; returns its index. */
static uint64_t begin_transfer(struct rig *r)
{
    *r = (struct rig){.of_three = true};
    rig_start(r);
    rig_elect(r);
    const uint64_t index = grow(r, 1);
    hear(r, RAFT_MSG_HEARTBEAT_RESPONSE, 9, 0);
    EXPECT(strstr(rig_sent(r), "to 9: MsgSnap") != NULL);
    return index;
}

TEST(catch_up, the_log_after_a_snapshot_stays_until_the_follower_has_it)
{
    struct rig r;
    const uint64_t snapshot = begin_transfer(&r);
    const uint64_t middle = grow(&r, 1);
    r.clock.now_ns += 60 * SECOND; /* a long transfer */
    rig_turn(&r);
    replica_report_snapshot(r.replica, 9, true);
    const uint64_t last = grow(&r, 1);
    EXPECT_INT(first_index(&r), snapshot + 1);
    hear(&r, RAFT_MSG_APPEND_RESPONSE, 9, snapshot);
    EXPECT(strstr(rig_sent(&r), "MsgSnap") == NULL);
    hear(&r, RAFT_MSG_APPEND_RESPONSE, 9, middle);
    EXPECT_INT(first_index(&r), middle + 1);
    hear(&r, RAFT_MSG_APPEND_RESPONSE, 9, last);
    const uint64_t later = grow(&r, 1); /* it is an ordinary follower again */
    EXPECT_INT(first_index(&r), later + 1);
    rig_end(&r);
}

TEST(catch_up, the_log_is_not_retained_for_a_follower_that_gets_nowhere)
{
    enum { FAILED, SILENT, TOO_SLOW, WAYS };
    for (int way = 0; way < WAYS; way++) {
        struct rig r;
        (void)begin_transfer(&r);
        if (way != TOO_SLOW) {
            replica_report_snapshot(r.replica, 9, way == SILENT);
        }
        r.clock.now_ns += way == SILENT ? 31 * SECOND : 0;
        const uint64_t last = grow(&r, way == TOO_SLOW ? 50000 : 1);
        EXPECT_INT(first_index(&r), last + 1);
        rig_end(&r);
    }
}

/* --- a follower --- */

static struct kv_status status_of(struct rig *r)
{
    struct kv_status s;
    kv_status(r->kv, &s);
    return s;
}

/* Entry `index` comes from the leader, which has committed up to `commit`. */
static void receive_entry(struct rig *r, uint64_t index, uint64_t commit)
{
    struct raft_message m = {.type = RAFT_MSG_APPEND,
                             .from = 8,
                             .term = 1,
                             .index = index - 1,
                             .log_term = index > 1,
                             .commit = commit};
    const struct raft_entry e = {.term = 1, .index = index};
    raft_entries_add(&m.entries, &e, 1);
    rig_hear(r, m);
    rig_settle(r);
    (void)rig_sent(r);
}

TEST(catch_up, a_member_without_state_answers_no_serializable_read)
{
    struct rig r = {.of_three = true};
    struct rig_get g;
    rig_start(&r);
    rig_get(&r, &g, "/a", true);
    rig_turn(&r);
    EXPECT(status_of(&r).no_state);
    r.clock.now_ns += 6 * SECOND;
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a TIMEOUT ''\n");
    receive_entry(&r, 1, 1);
    EXPECT(!status_of(&r).no_state);
    rig_get(&r, &g, "/a", true);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a OK ''\n");
    rig_end(&r);
}

TEST(catch_up, a_follower_is_behind_while_it_lags_by_seconds)
{
    struct rig r = {.of_three = true};
    uint64_t index = 0;
    rig_start(&r);
    for (int i = 0; i < 100; i++) { /* an entry a tick, and 1 s of lag */
        index++;
        receive_entry(&r, index, index + 10);
        replica_tick(r.replica);
        EXPECT(!status_of(&r).behind);
    }
    for (int i = 0; i < 200; i++) { /* 5 s of lag */
        index++;
        receive_entry(&r, index, index + 50);
        replica_tick(r.replica);
        EXPECT(i < 45 || status_of(&r).behind);
    }
    receive_entry(&r, index + 1, index + 1);
    replica_tick(r.replica);
    EXPECT(!status_of(&r).behind);
    rig_end(&r);
}

TEST(catch_up, a_follower_that_needs_a_snapshot_is_behind_at_once)
{
    struct rig leader, r = {.of_three = true};
    struct raft_message m = {.type = RAFT_MSG_HEARTBEAT, .from = 8, .term = 1};
    (void)begin_transfer(&leader);
    replica_note_sending(leader.replica, &m);
    EXPECT(!status_of(&leader).behind);
    rig_end(&leader);
    rig_start(&r);
    receive_entry(&r, 1, 1);
    EXPECT(!status_of(&r).behind);
    rig_hear(&r, m);
    EXPECT(status_of(&r).behind);
    rig_end(&r);
}

static bool is_catching_up(struct rig *r)
{
    struct admin_status s;
    replica_admin_status(r->replica, &s);
    return s.is_catching_up;
}

TEST(catch_up, a_member_is_catching_up_from_its_start)
{
    struct rig r = {.of_three = true};
    rig_start(&r);
    EXPECT(is_catching_up(&r));
    for (uint64_t index = 1; index < 20; index++) { /* writes continue */
        receive_entry(&r, index, index + 10);
        replica_tick(r.replica);
        EXPECT_INT(is_catching_up(&r), index < 11);
        EXPECT(!status_of(&r).behind); /* which would stop backups */
    }
    rig_end(&r);
}
