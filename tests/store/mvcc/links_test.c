/* Hard links in the store (store-S21). */

#include "lib/kv/links.h"
#include "lib/kv/locks.h"
#include "store/budget.h"
#include "store/mvcc/link_cost.h"
#include "tests/lib/kv/link_model.h"
#include "tests/store/snapshot/transfer_rig.h"

static void begin(struct rig *r)
{
    rig_begin(r);
    r->format = STORE_FORMAT_MAX;
}

/* The item has version 0 if the key does not exist. */
static struct kv_item get(struct rig *r, const char *key)
{
    const struct kv_range_spec spec = {.keys = {.key = bytes_of(key)}};
    struct kv_range_result found;
    EXPECT_INT(store_range(r->store, &spec, r->results, &found, &r->fault),
               ST_OK);
    return found.items_count > 0 ? found.items[0]
                                 : (struct kv_item){.version = 0};
}

static uint32_t names_of(struct rig *r, const char *key)
{
    const struct kv_item item = get(r, key);
    const uint32_t count = kv_item_link(&item).count;
    return count > 0 ? count : item.version > 0;
}

TEST(links, a_write_is_one_revision_for_all_names)
{
    struct rig r;
    struct rig_watch w;
    begin(&r);
    (void)rig_do(&r, "put a 1");
    (void)rig_do(&r, "move a b link");
    rig_watch(&r, &w, "a", "z", 0, false);
    (void)rig_do(&r, "put b 2 keep");
    rig_deliver(&r);
    const char *heard = rig_heard(&w);
    EXPECT(strstr(heard, "4 put b=2") != NULL);
    EXPECT(strstr(heard, "4 put a=2") != NULL);
    rig_unwatch(&r, &w);
    rig_end(&r);
}

TEST(links, a_lease_belongs_to_one_name)
{
    struct rig r;
    begin(&r);
    (void)rig_do(&r, "grant 5 10");
    (void)rig_do(&r, "put a 1 lease=5");
    (void)rig_do(&r, "move a b link");
    (void)rig_do(&r, "put b 2 keep");
    EXPECT_TEXT(rig_do(&r, "leases"), "5 clock 0 count 1");
    (void)rig_do(&r, "revoke 5");
    EXPECT_INT(names_of(&r, "a"), 0);
    EXPECT_INT(names_of(&r, "b"), 1);
    rig_end(&r);
}

TEST(links, names_are_limited)
{
    struct rig r;
    begin(&r);
    (void)rig_do(&r, "put a 1");
    for (int i = 1; i <= KV_LINKS_MAX; i++) {
        (void)rig_do(&r, "move a n%d link", i);
        EXPECT_INT(r.outcome.txn->results[0].move.moved, i < KV_LINKS_MAX);
    }
    EXPECT_INT(names_of(&r, "n1"), KV_LINKS_MAX);
    (void)rig_do(&r, "move a d/ link");
    EXPECT_INT(r.outcome.status, ST_INVALID);
    (void)rig_do(&r, "del n to=+");
    EXPECT_INT(names_of(&r, "a"), 1);
    rig_end(&r);
}

static unsigned pauses;

static void count_pause(struct rig *r)
{
    (void)r;
    pauses++;
}

TEST(links, the_size_of_all_names_is_limited_and_counted)
{
    static const uint8_t value[17 << 20];
    struct kv_op put = {
        .type = KV_OP_PUT,
        .put = {bytes_of("a"), {value, 8 << 20}, .keep_lease = true}};
    struct rig r;
    begin(&r);
    r.format = 4;
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    for (int names = 2; names <= 128; names++) { /* 128 times 8 MiB are 1 GiB */
        (void)rig_do(&r, "move a n%d link", names);
        EXPECT_INT(r.outcome.status, names < 128 ? ST_OK : ST_TOO_LARGE);
    }
    put.put.value.size = sizeof value;
    EXPECT_INT(rig_op(&r, &put), ST_TOO_LARGE);

    /* A small value is written for each name, which takes quota and steps. */
    put.put.value.size = 2000;
    const struct kv_txn_spec txn = {.success = &put, .success_count = 1};
    EXPECT(store_txn_room(r.store, &txn) > 127 * put.put.value.size);
    r.options.apply_keys_max = 8;
    rig_restart(&r);
    r.between = count_pause;
    EXPECT_INT(rig_txn(&r, &txn), ST_OK);
    EXPECT(pauses > 0);
    rig_end(&r);
}

TEST(links, one_file_at_its_limit_blocks_no_other_from_format_5_on)
{
    static const uint8_t value[17 << 20];
    struct kv_op put = {
        .type = KV_OP_PUT,
        .put = {bytes_of("a"), {value, 8 << 20}, .keep_lease = true}};
    struct rig r;
    begin(&r);
    r.format = 4;
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    put.put.key = bytes_of("b");
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    for (int names = 2; names < 128; names++) {
        (void)rig_do(&r, "move a a%d link", names);
    }
    (void)rig_do(&r, "move b c link");
    EXPECT_INT(r.outcome.status, ST_TOO_LARGE);
    r.format = 5;
    for (int names = 2; names <= 128; names++) {
        (void)rig_do(&r, "move b b%d link", names);
        EXPECT_INT(r.outcome.status, names < 128 ? ST_OK : ST_TOO_LARGE);
    }
    put.put.value.size = 16 << 20;
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    put.put.value.size = sizeof value;
    EXPECT_INT(rig_op(&r, &put), ST_TOO_LARGE);
    const uint32_t hash = rig_hash(&r);
    rig_restart(&r);
    EXPECT_INT(rig_hash(&r), hash);
    EXPECT_INT(names_of(&r, "c"), 0); /* the old entry is refused again */
    rig_end(&r);
}

static uint64_t bytes_in_use(struct rig *r)
{
    struct store_stats stats;
    rig_settle(r);
    store_stats(r->store, &stats);
    return stats.used_bytes;
}

/* Returns the space that a file takes while it gets 100 names and loses them.
 */
static uint64_t space_for_names(size_t size, uint8_t format_of_links)
{
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {bytes_of("a"), {link_zeros, size}}};
    struct rig r;
    begin(&r);
    r.format = format_of_links;
    EXPECT_INT(rig_op(&r, &put), ST_OK);
    for (int i = 1; i < 100; i++) {
        (void)rig_do(&r, "move a n%d link", i);
    }
    const uint64_t before = format_of_links < 5 ? bytes_in_use(&r) : 0;
    r.format = 5;
    for (int i = 1; i < 100; i++) {
        (void)rig_do(&r, "del n%d", i);
    }
    EXPECT(bytes_equal(get(&r, "a").value, put.put.value));
    const uint64_t after = bytes_in_use(&r);
    rig_end(&r);
    return after - before;
}

TEST(links, a_small_value_is_stored_once)
{
    const uint64_t most = UINT64_C(10000) * 200; /* for 10,000 versions */
    EXPECT(space_for_names(LINKED_PIECED_MIN - 1, 5) < most);
    EXPECT(space_for_names(LINKED_PIECED_MIN, 5) < most);
    EXPECT(space_for_names(200, 5) < most);
    EXPECT(space_for_names(1500, 5) < most);
    EXPECT(space_for_names(1500, 4) < most / 2);
}

TEST(links, a_copied_record_does_not_join_the_file)
{
    struct rig r;
    begin(&r);
    (void)rig_do(&r, "put a 1");
    (void)rig_do(&r, "move a b link");
    const struct kv_op copy = {.type = KV_OP_PUT,
                               .put = {.key = bytes_of("c"),
                                       .keep_lease = true,
                                       .set_attrs = true,
                                       .attrs = get(&r, "a").attrs}};
    EXPECT_INT(rig_op(&r, &copy), ST_OK);
    (void)rig_do(&r, "put c 2 keep");
    EXPECT_INT(names_of(&r, "c"), 1);
    EXPECT(bytes_equal(get(&r, "a").value, bytes_of("1")));
    rig_end(&r);
}

/* --- random transactions, compared with a table of inodes --- */

static void expect_table(struct rig *r, const struct link_model *t)
{
    uint64_t bytes = 0;
    for (size_t x = 0; x < LINK_KEYS; x++) {
        const struct kv_item a = get(r, link_keys[x]);
        const uint64_t number = kv_lock_file_number(a.ino, a.attrs);
        uint32_t count = 0;
        EXPECT(bytes_equal(a.value,
                           (struct bytes){link_zeros, t->size[t->inode[x]]}));
        for (size_t y = 0; y < LINK_KEYS && t->inode[x] != 0; y++) {
            const struct kv_item b = get(r, link_keys[y]);
            count += t->inode[x] == t->inode[y];
            EXPECT_INT(number == kv_lock_file_number(b.ino, b.attrs),
                       t->inode[x] == t->inode[y]);
        }
        EXPECT_INT(names_of(r, link_keys[x]), count);
        bytes += count > 1 ? a.value.size + a.attrs.size : 0;
    }
    EXPECT_INT(linked_bytes(r->store), bytes);
    store_results_clear(r->results);
}

/* A restart and a transfer must both reproduce the state, with the index. */
static void expect_durable(struct rig *r)
{
    struct rig copy;
    struct buf stream = {0};
    const uint32_t hash = rig_hash(r);
    rig_restart(r);
    EXPECT_INT(rig_hash(r), hash);
    transfer_settle(r, 1);
    transfer_send(r, 4096, &stream);
    transfer_rig_begin(&copy);
    EXPECT_INT(transfer_receive(&copy, buf_bytes(&stream), 4096, 2), ST_OK);
    transfer_open(&copy);
    EXPECT_INT(rig_hash(&copy), hash);
    rig_end(&copy);
    buf_fini(&stream);
}

static bool accepts(const void *store, const struct kv_txn_spec *txn)
{
    return store_check_txn(store, txn, UINT32_MAX) == ST_OK;
}

TEST(links, random_transactions_agree_with_a_table_of_inodes)
{
    static struct link_model now;
    struct rig r;
    struct prng p;
    prng_init(&p, test_seed());
    begin(&r);
    for (int step = 1; step <= LINK_STEPS; step++) {
        struct kv_op ops[LINK_OPS_MAX];
        const struct kv_txn_spec txn = {
            .success = ops,
            .success_count = link_model_step(&now, accepts, r.store, &p, ops)};
        EXPECT_INT(rig_txn(&r, &txn), ST_OK);
        if (step % 40 == 0) {
            (void)rig_compact(&r, r.outcome.header.revision);
            rig_flush(&r);
        }
        if (step % 470 == 0) {
            expect_durable(&r);
        }
        expect_table(&r, &now);
    }
    rig_end(&r);
}
