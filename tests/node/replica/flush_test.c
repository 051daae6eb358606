/* A single node's flushes by age. A tick is 100 ms. */

#include "store/snapshot/transfer.h"
#include "tests/node/rig.h"

static void put(struct rig *r)
{
    struct rig_put p;
    rig_put(r, &p, "/k", "v");
    rig_settle(r);
    EXPECT_INT(p.calls, 1);
}

/* Lets time pass, and returns the number of flushes in it. */
static unsigned flushes_in(struct rig *r, unsigned ticks)
{
    unsigned count = 0;
    for (unsigned i = 0; i < ticks; i++) {
        struct fault fault;
        rig_pass(r, 1);
        struct store_flush *f = replica_flush_begin(r->replica, false);
        if (f != NULL) {
            EXPECT_INT(store_flush_run(f, &fault), ST_OK);
            EXPECT_INT(store_flush_end(r->store, f, &fault), ST_OK);
            count++;
        }
    }
    return count;
}

static void start_flushed(struct rig *r)
{
    rig_start(r);
    rig_settle(r);
    rig_flush(r);
}

TEST(flush, a_single_node_flushes_two_seconds_after_a_write)
{
    struct rig r = {0};
    start_flushed(&r);
    EXPECT_INT(flushes_in(&r, 400), 0);
    put(&r);
    EXPECT_INT(flushes_in(&r, 10), 0);
    put(&r); /* does not postpone the flush */
    EXPECT_INT(flushes_in(&r, 9), 0);
    EXPECT_INT(flushes_in(&r, 1), 1);
    EXPECT_INT(store_durable_index(r.store), store_applied_index(r.store));
    EXPECT_INT(flushes_in(&r, 400), 0);
    rig_end(&r);
}

static unsigned flushes_with_puts(struct rig *r, unsigned seconds)
{
    unsigned count = 0;
    for (unsigned i = 0; i < seconds; i++) {
        put(r);
        count += flushes_in(r, 10);
    }
    return count;
}

TEST(flush, steady_writes_are_flushed_every_thirty_seconds)
{
    struct rig r = {0};
    start_flushed(&r);
    EXPECT_INT(flushes_with_puts(&r, 10), 3);
    for (int i = 0; i < 3; i++) {
        EXPECT_INT(flushes_with_puts(&r, 30), 1);
    }
    EXPECT_INT(flushes_in(&r, 300), 1); /* for the last writes */
    EXPECT_INT(flushes_in(&r, 6000), 0);
    EXPECT_INT(flushes_with_puts(&r, 10), 3); /* a pause saves up no more */
    rig_end(&r);
}

TEST(flush, an_open_snapshot_postpones_the_flush)
{
    struct rig r = {0};
    struct store_export *export;
    struct fault fault;
    start_flushed(&r);
    EXPECT_INT(
        store_export_begin(r.store, STORE_EXPORT_BLOCK_BYTES, &export, &fault),
        ST_OK);
    EXPECT_INT(flushes_with_puts(&r, 40), 0);
    store_export_free(export);
    EXPECT_INT(flushes_in(&r, 1), 1);
    rig_end(&r);
}

TEST(flush, a_damaged_store_is_not_flushed_by_age)
{
    struct rig r = {0};
    start_flushed(&r);
    put(&r);
    store_note_damage(r.store, &(struct fault){"the store is damaged"});
    EXPECT_INT(flushes_in(&r, 400), 0);
    rig_end(&r);
}

TEST(flush, a_member_of_a_cluster_does_not_flush_by_age)
{
    struct rig r = {.of_three = true};
    rig_start(&r);
    rig_elect(&r);
    EXPECT(store_durable_index(r.store) < store_applied_index(r.store));
    EXPECT_INT(flushes_in(&r, 400), 0);
    rig_end(&r);
}
