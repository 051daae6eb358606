/* Writers that outrun the flush (node/replica/throttle.h), on virtual time. */

#include <stdio.h>

#include "node/replica/throttle.h"
#include "tests/node/rig.h"

#define MS      INT64_C(1000000)
#define WRITERS 4
#define PARTS   5

/* Each writer begins its next put a millisecond after the last one ended.  That
 * fills a memtable in about 100 ms. */
struct load {
    struct rig rig;
    struct rig_put puts[WRITERS];
    char keys[WRITERS][16];
    int64_t began_ns[WRITERS];
    int started;
};

/* What the writers saw during one flush. */
struct seen {
    int done[PARTS]; /* puts in each fifth of it */
    int64_t longest_ms;
    bool stopped; /* the memtable reached its limit */
};

static void load_start(struct load *l)
{
    *l = (struct load){.rig = {.memtable_bytes_max = 100 * 1024}};
    rig_start(&l->rig);
    rig_settle(&l->rig);
}

/* One millisecond; returns the number of puts that ended. */
static int step(struct load *l, struct seen *seen)
{
    struct rig *r = &l->rig;
    int done = 0;
    r->clock.now_ns += MS;
    for (int i = 0; i < WRITERS; i++) {
        if (l->puts[i].rig == NULL) {
            (void)snprintf(l->keys[i], sizeof l->keys[i], "k%d", l->started++);
            rig_put(r, &l->puts[i], l->keys[i], "value");
            l->began_ns[i] = r->clock.now_ns;
        }
    }
    rig_settle(r);
    (void)rig_trace(r);
    for (int i = 0; i < WRITERS; i++) {
        const int64_t ms = (r->clock.now_ns - l->began_ns[i]) / MS;
        seen->longest_ms = ms > seen->longest_ms ? ms : seen->longest_ms;
        if (l->puts[i].calls > 0) {
            EXPECT_INT(l->puts[i].txn.call.status, ST_OK);
            l->puts[i].rig = NULL;
            done++;
        }
    }
    seen->stopped |= store_is_full(r->store);
    return done;
}

static struct store_flush *begin_flush(struct load *l)
{
    struct seen ignored = {.stopped = false};
    struct store_flush *f;
    while ((f = replica_flush_begin(l->rig.replica, false)) == NULL) {
        EXPECT_INT(step(l, &ignored), WRITERS);
    }
    return f;
}

static void end_flush(struct load *l, struct store_flush *f)
{
    struct fault fault;
    struct seen ignored = {.stopped = false};
    EXPECT_INT(store_flush_run(f, &fault), ST_OK);
    EXPECT_INT(store_flush_end(l->rig.store, f, &fault), ST_OK);
    EXPECT_INT(step(l, &ignored), WRITERS); /* no delay outlasts the flush */
}

static struct seen flush_in(struct load *l, int ms)
{
    struct seen seen = {.stopped = false};
    struct store_flush *f = begin_flush(l);
    for (int at = 0; at < ms; at++) {
        seen.done[at * PARTS / ms] += step(l, &seen);
    }
    end_flush(l, f);
    return seen;
}

TEST(throttle, writers_that_outrun_the_flush_are_slowed_and_not_stopped)
{
    struct load l;
    load_start(&l);
    const struct seen first = flush_in(&l, 1000);
    EXPECT(!first.stopped);
    EXPECT(first.longest_ms < 150);
    for (int i = 0; i < PARTS; i++) {
        EXPECT(first.done[i] > 0);
    }
    /* Now the flush's duration is known: an even rate after the first burst. */
    const struct seen second = flush_in(&l, 1000);
    EXPECT(!second.stopped);
    EXPECT(second.longest_ms <= 10);
    for (int i = 1; i < PARTS; i++) {
        EXPECT(second.done[i] >= 20 * WRITERS);
        EXPECT(second.done[i] * 4 <= second.done[1] * 5);
        EXPECT(second.done[i] * 5 >= second.done[1] * 4);
    }
    /* A flush that takes three times as long as expected stops nobody. */
    const struct seen third = flush_in(&l, 3000);
    EXPECT(!third.stopped);
    for (int i = 0; i < PARTS; i++) {
        EXPECT(third.done[i] > 0);
    }
    rig_end(&l.rig);
}

TEST(throttle, writers_are_not_delayed_while_the_flush_keeps_up)
{
    struct load l;
    load_start(&l);
    EXPECT_INT(flush_in(&l, 80).longest_ms, 0);
    EXPECT_INT(flush_in(&l, 80).longest_ms, 0);
    /* One slow flush delays writers during the next flush, and no further. */
    EXPECT(flush_in(&l, 1000).longest_ms > 0);
    EXPECT(flush_in(&l, 80).longest_ms > 0);
    EXPECT_INT(flush_in(&l, 80).longest_ms, 0);
    rig_end(&l.rig);
}

/* There may be no other event that wakes the loop to propose the write. */
TEST(throttle, a_delayed_write_sets_the_replicas_deadline)
{
    struct load l;
    struct seen seen = {.stopped = false};
    load_start(&l);
    (void)flush_in(&l, 1000);
    struct store_flush *f = begin_flush(&l);
    while (step(&l, &seen) > 0) {
    }
    EXPECT(replica_delays_writes(l.rig.replica));
    const int64_t deadline_ns = replica_next_deadline(l.rig.replica);
    EXPECT(deadline_ns > l.rig.clock.now_ns);
    l.rig.clock.now_ns = deadline_ns - 1;
    rig_settle(&l.rig);
    EXPECT_INT(l.puts[0].calls, 0);
    l.rig.clock.now_ns = deadline_ns;
    rig_settle(&l.rig);
    EXPECT_INT(l.puts[0].calls, 1);
    (void)step(&l, &seen);
    end_flush(&l, f);
    rig_end(&l.rig);
}

/* The memtable also grows by writes that other members propose. */
TEST(throttle, no_delay_is_longer_than_the_limit)
{
    const int64_t minute_ns = 60000 * MS;
    struct throttle t = {.is_flushing = false};
    throttle_flush_began(&t, 0);
    EXPECT(throttle_admit(&t, minute_ns));
    throttle_update(&t, true, STORE_FULL_PPM - 1, minute_ns);
    EXPECT(!throttle_admit(&t, minute_ns + THROTTLE_DELAY_MAX_NS - 1));
    EXPECT(throttle_admit(&t, minute_ns + THROTTLE_DELAY_MAX_NS));
}

/* --- writes of other members' clients --- */

#define OTHERS_MEMTABLE_BYTES (8 * 1024)
#define OTHERS_WRITES         400 /* enough for twenty memtables */

/* Member 8 sends its n-th put, to be appended at that index or proposed. */
static void hear_put(struct rig *r, enum raft_message_type type, uint64_t n)
{
    static const uint8_t value[1024];
    char key[24];
    (void)snprintf(key, sizeof key, "k%llu", (unsigned long long)n);
    const struct kv_op op = {
        .type = KV_OP_PUT,
        .put = {.key = bytes_of(key), .value = {value, sizeof value}}};
    const struct store_stamp stamp = {
        .time_ns = r->clock.wall_ns, .ticket = n, .member = 8};
    struct buf command = {0};
    store_encode_txn(&stamp,
                     &(struct kv_txn_spec){.success = &op, .success_count = 1},
                     &command);
    struct raft_entry e = {.payload = payload_copy_of(buf_bytes(&command))};
    struct raft_message m = {.type = type, .from = 8, .log_term = 1};
    if (type == RAFT_MSG_APPEND) {
        e.term = m.term = 1;
        e.index = m.commit = n;
        m.index = n - 1;
        m.log_term = n > 1 ? 1 : 0;
    }
    raft_entries_add(&m.entries, &e, 1);
    payload_drop(e.payload);
    buf_fini(&command);
    rig_hear(r, m);
    rig_settle(r);
    if (type == RAFT_MSG_PROPOSE) {
        rig_hear(r, (struct raft_message){
                        .type = RAFT_MSG_APPEND_RESPONSE,
                        .from = 8,
                        .term = 1,
                        .index = raft_last_index(replica_raft(r->replica))});
        rig_settle(r);
    }
    (void)rig_sent(r);
}

static void expect_bounded_memory(struct rig *r, enum raft_message_type type)
{
    const struct raft *raft = replica_raft(r->replica);
    struct store_flush *f = NULL;
    struct fault fault;
    for (uint64_t n = 1; n <= OTHERS_WRITES; n++) {
        hear_put(r, type, n);
        f = f != NULL ? f : replica_flush_begin(r->replica, false);
    }
    const uint64_t last = raft_last_index(raft);
    EXPECT(store_is_full(r->store)); /* its own clients stop first */
    EXPECT(last < OTHERS_WRITES / 2);
    EXPECT_INT(store_flush_run(f, &fault), ST_OK);
    EXPECT_INT(store_flush_end(r->store, f, &fault), ST_OK);
    hear_put(r, type, last + 1); /* the retry */
    EXPECT_INT(store_applied_index(r->store), last + 1);
    rig_end(r);
}

TEST(throttle, a_follower_falls_behind_rather_than_outrun_its_flush)
{
    struct rig r = {.of_three = true,
                    .memtable_bytes_max = OTHERS_MEMTABLE_BYTES};
    rig_start(&r);
    rig_settle(&r);
    expect_bounded_memory(&r, RAFT_MSG_APPEND);
}

TEST(throttle, a_leader_does_not_let_forwarded_writes_outrun_its_flush)
{
    struct rig r = {.of_three = true,
                    .memtable_bytes_max = OTHERS_MEMTABLE_BYTES};
    rig_start(&r);
    rig_settle(&r);
    rig_elect(&r);
    expect_bounded_memory(&r, RAFT_MSG_PROPOSE);
}

/* --- the size of flushes in a burst --- */

#define BURST_KEYS 6000 /* more than fit if each takes a page */

static void put_keys(struct rig *r, const char *value)
{
    for (int i = 0; i < BURST_KEYS; i++) {
        struct rig_put put;
        char key[16];
        (void)snprintf(key, sizeof key, "k%d", i);
        rig_put(r, &put, key, value);
        rig_settle(r);
        (void)rig_trace(r);
        EXPECT_INT(put.calls, 1);
        EXPECT_INT(put.txn.call.status, ST_OK);
    }
}

static void begin_burst(struct rig *r, const char *old_value)
{
    r->memtable_bytes_max = 1280 * 1024;
    r->log_unflushed_max = UINT64_MAX;
    rig_start(r);
    rig_settle(r);
    for (int version = 0; version < 2; version++) {
        put_keys(r, old_value);
        rig_flush(r);
    }
    put_keys(r, "new");
}

static void expect_flush(struct load *l)
{
    struct store_flush *f = replica_flush_begin(l->rig.replica, false);
    EXPECT(f != NULL);
    end_flush(l, f);
}

TEST(burst, keys_that_share_pages_wait_a_second_for_more)
{
    struct load l = {.started = 0};
    begin_burst(&l.rig, "small");
    l.rig.clock.now_ns += 999 * MS;
    rig_turn(&l.rig);
    EXPECT(replica_flush_begin(l.rig.replica, false) == NULL);
    l.rig.clock.now_ns += MS;
    rig_turn(&l.rig);
    expect_flush(&l);
    rig_end(&l.rig);
}

TEST(burst, keys_with_pages_of_their_own_are_flushed_at_once)
{
    struct load l = {.rig.has_no_bins = true};
    char value[3900] = "";
    memset(value, 'v', sizeof value - 1);
    begin_burst(&l.rig, value);
    expect_flush(&l);
    rig_end(&l.rig);
}
