/* Leases of local caches (lib/kv/kv.h, struct kv_cache). */

#include "node/replica/reads/cache_leases.h"
#include "tests/node/rig.h"

struct cache {
    struct kv_cache kv;
    struct rig *rig;
    bool holds; /* it delays the revocations that it is asked for */
};

static bool revoke(struct kv_cache *kv, const struct kv_change *change)
{
    struct cache *c = container_of(kv, struct cache, kv);
    if (change == NULL) {
        rig_say(c->rig, "revoke all");
    } else {
        const struct kv_keys *k = &change->keys;
        rig_say(c->rig, "revoke%s%s %.*s%s%.*s", change->puts ? " put" : "",
                change->deletes ? " delete" : "", (int)k->key.size, k->key.data,
                k->end.size > 0 ? " to " : "", (int)k->end.size,
                k->end.size > 0 ? (const char *)k->end.data : "");
    }
    return !c->holds;
}

static int64_t left_ns(struct cache *c, const char *key)
{
    const struct kv_change unless = {{.key = bytes_of(key)}, true, true};
    const int64_t until_ns = kv_cache_until(c->rig->kv, &c->kv, &unless);
    return until_ns == 0 ? 0 : until_ns - c->rig->clock.now_ns;
}

static void start(struct rig *r, struct cache *c)
{
    *c = (struct cache){.kv.revoke = revoke, .rig = r};
    rig_start(r);
    rig_settle(r);
}

static void txn_done(struct kv_call *call)
{
    EXPECT_INT(call->status, ST_OK);
}

TEST(cache, a_write_waits_for_its_revocation)
{
    struct rig r = {0};
    struct cache c;
    struct rig_put p;
    start(&r, &c);
    rig_put(&r, &p, "/a", "1");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /a OK @2\n"); /* nothing was cached */
    EXPECT_INT(left_ns(&c, "/a"), CACHE_LEASE_ALONE_NS);
    c.holds = true;
    rig_put(&r, &p, "/a", "2");
    rig_turn(&r);
    EXPECT_TEXT(rig_trace(&r), "revoke put /a\n"); /* before the sync */
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "");
    kv_cache_revoked(r.kv, &c.kv);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /a OK @3\n");
    rig_end(&r);
}

TEST(cache, only_keys_of_unapplied_entries_are_refused)
{
    struct rig r = {0};
    struct cache c;
    struct rig_put p;
    const struct kv_change directory = {.keys = {bytes_of("/"), bytes_of("0")},
                                        .deletes = true};
    start(&r, &c);
    rig_put(&r, &p, "/a", "1");
    rig_turn(&r);
    EXPECT_INT(left_ns(&c, "/a"), 0);
    EXPECT(left_ns(&c, "/b") > 0);
    EXPECT(kv_cache_until(r.kv, &c.kv, &directory) > 0);
    rig_settle(&r);
    EXPECT(left_ns(&c, "/a") > 0);
    rig_end(&r);
}

TEST(cache, both_branches_moves_and_the_keys_of_a_lease_are_revoked)
{
    struct rig r = {0};
    struct cache c;
    struct rig_lease l;
    start(&r, &c);
    EXPECT(left_ns(&c, "/a") > 0);
    rig_lease(&r, &l, KV_LEASE_GRANT, 7, 10);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "grant 7 OK ttl 10\n");
    const struct kv_op success = {.type = KV_OP_PUT,
                                  .put = {.key = bytes_of("/k"), .lease = 7}};
    const struct kv_op move = {.type = KV_OP_MOVE,
                               .move = {.from = bytes_of("/d/"),
                                        .to = bytes_of("/e/"),
                                        .prefix = true}};
    const struct kv_txn_spec nested = {.success = &move, .success_count = 1};
    const struct kv_op failure = {.type = KV_OP_TXN, .txn = &nested};
    struct kv_txn txn = {.call.done = txn_done,
                         .spec = {.success = &success,
                                  .success_count = 1,
                                  .failure = &failure,
                                  .failure_count = 1}};
    kv_txn(r.kv, &txn);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "revoke put delete /k\n"
                               "revoke delete /d/ to /d0\n"
                               "revoke put delete /e/ to /e0\n");
    rig_lease(&r, &l, KV_LEASE_REVOKE, 7, 0);
    rig_turn(&r);
    EXPECT_INT(left_ns(&c, "/k"), 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "revoke delete /k\nrevoke 7 OK @3\n");
    rig_end(&r);
}

/* The lease has no keys yet when its revocation is logged. */
TEST(cache, a_key_that_is_put_and_revoked_at_once_counts_as_deleted)
{
    struct rig r = {0};
    struct cache c;
    struct rig_lease l;
    const struct kv_change directory = {
        .keys = {bytes_of("/d/"), bytes_of("/d0")}, .deletes = true};
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {.key = bytes_of("/d/k"), .lease = 7}};
    struct kv_txn txn = {.call.done = txn_done,
                         .spec = {.success = &put, .success_count = 1}};
    start(&r, &c);
    rig_lease(&r, &l, KV_LEASE_GRANT, 7, 10);
    rig_settle(&r);
    (void)rig_trace(&r);
    EXPECT(kv_cache_until(r.kv, &c.kv, &directory) > 0);
    kv_txn(r.kv, &txn);
    rig_lease(&r, &l, KV_LEASE_REVOKE, 7, 0);
    rig_turn(&r);
    EXPECT_INT(kv_cache_until(r.kv, &c.kv, &directory), 0);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "revoke put delete /d/k\nrevoke 7 OK @3\n");
    rig_end(&r);
}

TEST(cache, a_refused_lease_does_not_delay_the_next_start)
{
    struct rig r = {0};
    struct cache c;
    struct rig_put p;
    start(&r, &c);
    rig_put(&r, &p, "/a", "1");
    rig_turn(&r);
    EXPECT_INT(left_ns(&c, "/a"), 0);
    rig_settle(&r);
    kv_cache_close(r.kv, &c.kv, true);
    rig_crash(&r);
    start(&r, &c);
    rig_put(&r, &p, "/a", "2");
    rig_settle(&r);
    EXPECT_INT(p.calls, 1);
    rig_end(&r);
}

TEST(cache, an_idle_cache_is_asked_no_more)
{
    struct rig r = {0};
    struct cache c;
    struct rig_put p;
    start(&r, &c);
    EXPECT(left_ns(&c, "/a") > 0);
    rig_pass(&r, 40);
    rig_put(&r, &p, "/a", "1");
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "revoke all\nput /a OK @2\n");
    rig_end(&r);
}

TEST(cache, after_a_crash_writes_wait_for_the_leases_and_reads_do_not)
{
    struct rig r = {0};
    struct cache c;
    struct rig_put p;
    struct rig_get g;
    start(&r, &c);
    EXPECT(left_ns(&c, "/a") > 0);
    rig_put(&r, &p, "/b", "1");
    rig_pass(&r, 5);
    rig_crash(&r);
    start(&r, &c);
    rig_get(&r, &g, "/b", false);
    rig_put(&r, &p, "/a", "1");
    rig_pass(&r, 14);
    EXPECT_TEXT(rig_trace(&r), "get /b OK '1'\n");
    rig_pass(&r, 1);
    EXPECT_TEXT(rig_trace(&r), "put /a OK @3\n");
    rig_end(&r);
}

TEST(cache, a_restart_waits_only_if_the_cache_was_not_emptied)
{
    for (int is_empty = 0; is_empty < 2; is_empty++) {
        struct rig r = {0};
        struct cache c;
        struct rig_put p;
        start(&r, &c);
        EXPECT(left_ns(&c, "/a") > 0);
        kv_cache_close(r.kv, &c.kv, is_empty);
        rig_crash(&r);
        start(&r, &c);
        rig_put(&r, &p, "/a", "1");
        rig_settle(&r);
        EXPECT_INT(p.calls, is_empty);
        rig_end(&r);
    }
}

TEST(cache, nothing_is_cached_in_a_cluster_without_read_leases)
{
    struct rig r = {.of_three = true};
    struct cache c;
    start(&r, &c);
    rig_elect(&r);
    EXPECT_INT(left_ns(&c, "/a"), 0);
    rig_end(&r);
}
