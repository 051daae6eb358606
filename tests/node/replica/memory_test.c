/* A read that waits for pages of the store's file must not delay other
 * calls. */

#include "lib/base/must.h"
#include "tests/node/rig.h"

static bool lacks;
static unsigned questions;
static unsigned resident; /* the first questions, which `lacks` spares */
static unsigned wasted;   /* pages that are read ahead of each missing one */

static bool has(struct store_memory *m, const void *at, uint64_t offset,
                size_t size)
{
    (void)at;
    (void)offset;
    (void)size;
    questions++;
    const bool is_resident = !lacks || questions <= resident;
    m->misses += is_resident ? 0 : wasted;
    return is_resident;
}

static struct store_memory memory = {.has = has};

/* Starts a replica with /a flushed to the file. */
static void begin(struct rig *r)
{
    struct rig_put a;
    *r = (struct rig){.memory = &memory};
    lacks = false;
    questions = resident = wasted = 0;
    rig_start(r);
    rig_settle(r);
    rig_put(r, &a, "/a", "1");
    rig_settle(r);
    rig_flush(r);
    (void)rig_trace(r);
}

static size_t waiting(const struct rig *r)
{
    return r->fetches.size / sizeof(uint64_t);
}

/* Danger: with a store larger than memory all clients wait for each other's
 * reads from the disk. */
TEST(memory, a_read_that_waits_for_the_disk_holds_nobody)
{
    struct rig r;
    struct rig_get cold, hot;
    struct rig_put b, c;
    begin(&r);
    lacks = true;
    rig_get(&r, &cold, "/a", false);
    rig_turn(&r);
    EXPECT_INT(waiting(&r), 1);
    EXPECT_TEXT(rig_trace(&r), "");
    lacks = false;
    rig_get(&r, &hot, "/a", false);
    rig_put(&r, &b, "/b", "2");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a OK '1'\nput /b OK @3\n");
    rig_put(&r, &c, "/a", "3");
    rig_settle(&r);
    rig_flush(&r); /* this replaces the read transaction */
    (void)rig_trace(&r);
    (void)rig_fetched(&r);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r),
                "get /a OK '3'\n"); /* the value at the time of the retry */
    EXPECT_INT(cold.range.call.header.revision, 4);
    EXPECT_INT(waiting(&r), 0);
    rig_end(&r);
}

TEST(memory, who_gives_up_or_waits_too_long_is_answered_once)
{
    struct rig r;
    struct rig_get cancelled, late, last;
    begin(&r);
    lacks = true;
    rig_get(&r, &cancelled, "/a", false);
    rig_get(&r, &late, "/a", true);
    rig_turn(&r);
    EXPECT_INT(waiting(&r), 2);
    kv_cancel(r.kv, &cancelled.range.call);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a CANCELED ''\n");
    r.clock.now_ns += 5001 * INT64_C(1000000);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a TIMEOUT ''\n");
    rig_get(&r, &last, "/a", false);
    rig_turn(&r);
    (void)rig_fetched(&r);
    (void)rig_fetched(&r);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    replica_stop(r.replica);
    EXPECT_TEXT(rig_trace(&r), "get /a STOPPED ''\n");
    (void)rig_fetched(&r);
    EXPECT_INT(cancelled.calls + late.calls + last.calls, 3);
    rig_end(&r);
}

TEST(memory, a_scan_waits_for_a_slow_disk_without_timing_out)
{
    struct rig r;
    struct rig_get scan;
    begin(&r);
    lacks = true;
    rig_get(&r, &scan, "/a", false);
    scan.range.spec.keys.end = bytes_of("/b");
    rig_turn(&r);
    r.clock.now_ns += 5001 * INT64_C(1000000);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    EXPECT(scan.range.call.progress > 0); /* extends a mount's deadline */
    lacks = false;
    (void)rig_fetched(&r);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a OK '1'\n");
    rig_end(&r);
}

static unsigned answers;

static void count_answer(struct kv_call *call)
{
    (void)call;
    answers++;
}

/* Returns the number of fetches. */
static unsigned run_many_gets(unsigned wasted_pages)
{
    enum { GETS = 100 };
    struct rig r;
    struct kv_op ops[GETS];
    for (size_t i = 0; i < GETS; i++) {
        ops[i] = (struct kv_op){.type = KV_OP_RANGE,
                                .range.keys.key = bytes_of("/a")};
    }
    struct kv_txn txn = {.call.done = count_answer,
                         .spec = {.success = ops, .success_count = GETS}};
    begin(&r);
    lacks = true;
    wasted = wasted_pages;
    answers = 0;
    kv_txn(r.kv, &txn);
    rig_turn(&r);
    while (answers == 0) { /* each attempt gets one page further */
        questions = 0;
        resident++;
        r.clock.now_ns += 100 * INT64_C(1000000);
        (void)rig_fetched(&r);
        rig_turn(&r);
    }
    EXPECT_INT(txn.call.status, ST_OK);
    rig_end(&r);
    return resident;
}

TEST(memory, a_transaction_of_many_gets_waits_for_a_slow_disk_too)
{
    EXPECT(run_many_gets(0) >= 100);
}

/* Danger: a list at an old revision reads the whole history from the disk. */
TEST(memory, a_read_that_wastes_its_read_ahead_stops_prefetching)
{
    EXPECT(run_many_gets(255) < 10);
}

/* Danger: pages are evicted as fast as they are loaded, and a read never
 * finishes. */
TEST(memory, what_memory_cannot_hold_is_read_all_the_same)
{
    struct rig r;
    struct rig_get g;
    unsigned rounds = 0;
    begin(&r);
    lacks = true;
    rig_get(&r, &g, "/a", false);
    rig_turn(&r);
    while (g.calls == 0) {
        EXPECT(++rounds < 100);
        (void)rig_fetched(&r);
        rig_turn(&r);
    }
    EXPECT_TEXT(rig_trace(&r), "get /a OK '1'\n");
    EXPECT(rounds > 3);
    rig_end(&r);
}

/* Danger: applying a write to pages that are not resident delays all other
 * calls. */
TEST(memory, what_a_write_will_need_is_fetched_while_the_log_is_written)
{
    struct rig r;
    struct rig_put a, b;
    begin(&r);
    lacks = true;
    rig_put(&r, &a, "/a", "2");
    rig_put(&r, &b, "/b", "3");
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), ""); /* it is not in the log yet */
    EXPECT_INT(waiting(&r), 1);     /* for both */
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /a OK @3\nput /b OK @4\n");
    EXPECT_INT(rig_fetched(&r), 0);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    rig_end(&r);
}

/* Danger: each get costs system calls even when no page is ever missing. */
TEST(memory, nobody_asks_where_there_is_no_need)
{
    struct rig r;
    struct rig_get g;
    begin(&r);
    r.memory = NULL;
    rig_get(&r, &g, "/a", false);
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a OK '1'\n");
    EXPECT_INT(questions, 0);
    rig_end(&r);
}
