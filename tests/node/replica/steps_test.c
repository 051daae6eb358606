/* Large entries, which are applied in steps while other work continues. */

#include "store/store.h"
#include "tests/node/rig.h"

struct large {
    struct kv_txn txn;
    struct kv_op op;
    struct rig *rig;
};

static void done(struct kv_call *call)
{
    struct large *l = container_of(call, struct large, txn.call);
    rig_say(l->rig, "done %s @%lld", status_name(call->status),
            (long long)call->header.revision);
}

static void submit(struct rig *r, struct large *l, struct kv_op op)
{
    *l = (struct large){.rig = r, .op = op, .txn = {.call = {.done = done}}};
    l->txn.spec = (struct kv_txn_spec){.success = &l->op, .success_count = 1};
    kv_txn(r->kv, &l->txn);
}

static void submit_deletion(struct rig *r, struct large *l)
{
    submit(r, l,
           (struct kv_op){
               .type = KV_OP_DELETE_RANGE,
               .delete_range = {.keys = {bytes_of("/"), bytes_of("0")}}});
}

/* Submits a large deletion and starts to replicate it. */
static void begin_deletion(struct rig *r, struct large *l)
{
    submit_deletion(r, l);
    rig_turn(r);
}

static bool turn(struct rig *r)
{
    struct fault fault;
    bool more;
    EXPECT_INT(replica_turn(r->replica, &r->clock, &more, &fault), ST_OK);
    return more;
}

TEST(steps, a_large_entry_holds_up_only_what_must_see_it)
{
    struct rig r = {.apply_keys_max = 1};
    struct rig_put a, b, c;
    struct rig_get before, after;
    struct large l;
    rig_start(&r);
    rig_settle(&r);
    rig_put(&r, &a, "/a", "1");
    rig_settle(&r);
    rig_put(&r, &b, "/b", "2");
    rig_settle(&r);
    (void)rig_trace(&r);
    begin_deletion(&r, &l);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    EXPECT(replica_flush_begin(r.replica, true) == NULL);

    r.clock.now_ns += 3600 * INT64_C(1000000000); /* it has no timeout now */
    rig_put(&r, &c, "/c", "3");
    rig_get(&r, &before, "/b", true);
    rig_get(&r, &after, "/b", false);
    EXPECT(turn(&r));
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    EXPECT_TEXT(rig_trace(&r), "get /b OK '2'\n");

    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "done OK @4\nget /b OK ''\nput /c OK @5\n");
    rig_end(&r);
}

static unsigned reads_done;

static void count_read(struct kv_call *call)
{
    EXPECT_INT(call->status, ST_OK);
    reads_done++;
}

/* Each transaction returns more than a turn can afford. */
TEST(steps, many_large_reads_take_many_turns)
{
    static char value[60000];
    struct rig r = {0};
    struct rig_put put;
    struct kv_op ops[2][40];
    struct kv_txn reads[4];
    memset(value, 'v', sizeof value - 1);
    rig_start(&r);
    rig_settle(&r);
    rig_put(&r, &put, "/large", value);
    rig_settle(&r);
    for (size_t i = 0; i < count_of(ops[0]); i++) {
        ops[0][i] = ops[1][i] = (struct kv_op){
            .type = KV_OP_RANGE, .range.keys.key = bytes_of("/large")};
        ops[1][i].range.serializable = true;
    }
    for (size_t i = 0; i < count_of(reads); i++) {
        reads[i] = (struct kv_txn){
            .call.done = count_read,
            .spec = {.success = ops[i % 2], .success_count = count_of(ops[0])}};
        kv_txn(r.kv, &reads[i]);
    }
    for (bool more = true; more;) {
        const unsigned before = reads_done;
        more = turn(&r);
        EXPECT(reads_done - before <= 1);
    }
    EXPECT_INT(reads_done, count_of(reads));
    rig_end(&r);
}

/* Danger: the log drops entries that Raft still considers unapplied, and the
 * next election aborts the process. */
TEST(steps, raft_knows_what_is_applied_before_a_large_entry)
{
    struct rig r = {.apply_keys_max = 1};
    struct rig_put a, b;
    struct large l;
    struct raft_status s;
    rig_start(&r);
    rig_settle(&r);
    rig_put(&r, &a, "/a", "1");
    rig_put(&r, &b, "/b", "2");
    begin_deletion(&r, &l); /* in one write with them, and one commit */
    const uint64_t before = store_applied_index(r.store);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    EXPECT_INT(store_applied_index(r.store), before + 2);
    raft_status(replica_raft(r.replica), &s);
    EXPECT_INT(s.applied, before + 2);
    rig_settle(&r);
    raft_status(replica_raft(r.replica), &s);
    EXPECT_INT(s.applied, before + 3);
    rig_end(&r);
}

/* Danger: an entry interrupted by a crash is half applied after the restart, or
 * leaks its memory. */
TEST(steps, a_large_entry_may_be_cut_short_and_begins_anew)
{
    struct rig r = {.apply_keys_max = 1};
    struct rig_put a;
    struct rig_get g;
    struct large l;
    rig_start(&r);
    rig_settle(&r);
    rig_put(&r, &a, "/a", "1");
    rig_settle(&r);
    begin_deletion(&r, &l);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    rig_crash(&r);

    rig_start(&r);
    rig_settle(&r);
    rig_get(&r, &g, "/a", false);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "get /a OK ''\n");
    rig_end(&r);
}

static void put_many(struct rig *r, int count)
{
    for (int i = 0; i < count; i++) {
        struct rig_put p;
        char key[16];
        (void)snprintf(key, sizeof key, "/%03d", i);
        rig_put(r, &p, key, "x");
        rig_settle(r);
    }
    (void)rig_trace(r);
}

/* Danger: a lease expires because it cannot be renewed while a large entry is
 * applied. */
TEST(steps, leases_live_on_beside_a_large_entry)
{
    struct rig r = {.apply_keys_max = 1};
    struct rig_lease grant, keep, ttl;
    struct large l;
    rig_start(&r);
    rig_settle(&r);
    put_many(&r, 10);
    rig_lease(&r, &grant, KV_LEASE_GRANT, 7, 3);
    rig_settle(&r);
    begin_deletion(&r, &l);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    rig_lease(&r, &keep, KV_LEASE_KEEPALIVE, 7, 0);
    for (int i = 0; i < 5; i++) {
        r.clock.now_ns +=
            900 * INT64_C(1000000); /* too short to count as a pause */
        EXPECT(turn(&r));
        EXPECT(store_is_applying(r.store));
    }
    rig_settle(&r);
    rig_pass(&r, 15);
    rig_lease(&r, &ttl, KV_LEASE_TTL, 7, 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "grant 7 OK ttl 3\ndone OK @12\n"
                               "keepalive 7 OK ttl 3\n"
                               "ttl 7 OK ttl 1 of 3\n");
    rig_pass(&r, 20);
    rig_lease(&r, &ttl, KV_LEASE_TTL, 7, 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "ttl 7 OK ttl -1 of 0\n");
    rig_end(&r);
}

/* Danger: a mount times out a rename after five seconds, and reports a failure
 * while it is being applied. */
TEST(steps, who_gives_up_what_is_being_applied_hears_how_it_ended)
{
    struct rig r = {.apply_keys_max = 1};
    struct large l;
    rig_start(&r);
    rig_settle(&r);
    put_many(&r, 3);
    begin_deletion(&r, &l);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    kv_cancel(r.kv, &l.txn.call);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    EXPECT_TEXT(rig_trace(&r), "");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "done OK @5\n");
    rig_end(&r);
}

/* Danger: a call has no deadline while its entry is applied. If the entry has
 * no effect and is retried, the call waits forever. */
TEST(steps, who_begins_again_does_not_wait_for_ever)
{
    struct rig r = {.apply_keys_max = 1, .large_bytes_min = 1000};
    static char value[2001];
    struct rig_put a, b;
    const struct kv_compare any = {.keys = {bytes_of("/"), bytes_of("0")},
                                   .target = KV_COMPARE_VERSION,
                                   .result = KV_COMPARE_GREATER};
    rig_start(&r);
    rig_settle(&r);
    memset(value, 'x', sizeof value - 1);
    rig_put(&r, &a, "/a", value);
    rig_settle(&r);
    value[0] = 'y';
    rig_put(&r, &a, "/a", value);
    rig_put(&r, &b, "/a", value); /* based on the previous value */
    b.txn.spec.compares = &any;
    b.txn.spec.compares_count = 1;
    (void)rig_trace(&r);
    rig_turn(&r);
    rig_save_one(&r);
    EXPECT_TEXT(rig_trace(&r), "put /a OK @3\n");
    r.clock.now_ns += 3600 * INT64_C(1000000000); /* its log is stuck */
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "put /a TIMEOUT @0\n");
    rig_end(&r);
}

/* Danger: a thousand entries just below the threshold for steps block the
 * loop. */
TEST(steps, what_is_done_in_a_turn_is_bounded_over_all_entries)
{
    struct rig r = {.apply_keys_max = 14};
    struct large l[3];
    rig_start(&r);
    rig_settle(&r);
    put_many(&r, 6);
    for (int i = 0; i < 3; i++) {
        submit_deletion(
            &r, &l[i]); /* scans six keys; the first deletion removes them */
    }
    rig_turn(&r);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "done OK @8\ndone OK @8\ndone OK @8\n");
    rig_end(&r);
}

/* Danger: renaming a directory of files just below the large size copies each
 * one, and blocks the loop. */
TEST(steps, values_that_are_moved_count_by_their_size)
{
    struct rig r = {.apply_keys_max = 20};
    static char value[40001];
    struct rig_put p;
    struct kv_op op = {.type = KV_OP_MOVE,
                       .move = {.from = bytes_of("/a/"),
                                .to = bytes_of("/b/"),
                                .prefix = true}};
    struct large l;
    rig_start(&r);
    rig_settle(&r);
    memset(value, 'x', sizeof value - 1);
    rig_put(&r, &p, "/a/1", value);
    rig_settle(&r);
    rig_put(&r, &p, "/a/2", value);
    rig_settle(&r);
    rig_put(&r, &p, "/a/3", value);
    rig_settle(&r);
    submit(&r, &l, op);
    rig_turn(&r);
    rig_keep_one(&r);
    EXPECT(turn(&r));
    EXPECT(store_is_applying(r.store));
    rig_settle(&r);
    rig_end(&r);
}
