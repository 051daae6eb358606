/* The size of LMDB's map, and its growth (store-S31). */

#include "store/backend/defragment.h"
#include "store/internal.h"
#include "tests/store/snapshot/transfer_rig.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

static uint64_t map_bytes(const struct rig *r)
{
    MDB_envinfo info;
    EXPECT_INT(mdb_env_info(r->store->env.env, &info), 0);
    return info.me_mapsize;
}

static void begin_with_small_reserve(struct rig *r)
{
    rig_begin(r);
    r->options.map_reserve_bytes = MIB;
    rig_restart(r);
    EXPECT(map_bytes(r) < 2 * MIB);
}

/* Writes new keys of 64 KiB each. */
static void put_keys(struct rig *r, int count)
{
    static uint8_t value[64 << 10];
    for (int i = 0; i < count; i++) {
        char key[32];
        (void)snprintf(key, sizeof key, "k%llu", (unsigned long long)r->index);
        memset(value, (int)r->index, sizeof value);
        const struct kv_op put = {
            .type = KV_OP_PUT,
            .put = {.key = bytes_of(key), .value = {value, sizeof value}}};
        EXPECT_INT(rig_op(r, &put), ST_OK);
    }
}

static void grow_by_flushes(struct rig *r, int count)
{
    for (int i = 0; i < count; i++) {
        put_keys(r, 4);
        rig_flush(r);
    }
}

TEST(map, follows_the_quota)
{
    static const uint64_t quotas[] = {MIB, 2 * GIB, UINT64_MAX};
    static const uint64_t gibibytes[] = {4, 16, 64};
    struct rig r;
    rig_begin(&r);
    for (size_t i = 0; i < count_of(quotas); i++) {
        store_options_default(&r.options);
        r.options.quota_bytes = quotas[i];
        rig_restart(&r);
        EXPECT_INT(map_bytes(&r) / GIB, gibibytes[i]);
    }
    rig_end(&r);
}

TEST(map, grows_before_a_flush_fails)
{
    struct rig r;
    begin_with_small_reserve(&r);
    grow_by_flushes(&r, 32);
    EXPECT(map_bytes(&r) > 8 * MIB);
    const uint32_t digest = transfer_digest(&r);
    rig_restart(&r);
    EXPECT_INT(transfer_digest(&r), digest);
    rig_end(&r);
}

/* Danger: the map moves under a snapshot's cursor. */
TEST(map, stays_in_place_until_a_snapshot_ends)
{
    struct rig r;
    struct store_export *e;
    struct buf expected = {0}, stream = {0};
    bool is_over;
    begin_with_small_reserve(&r);
    grow_by_flushes(&r, 2);
    transfer_send(&r, 1000, &expected);
    EXPECT_INT(store_export_begin(r.store, 1000, &e, &r.fault), ST_OK);
    for (int i = 0; i < 3; i++) {
        EXPECT_INT(store_export_next(e, &stream, &is_over, &r.fault), ST_OK);
    }
    const uint64_t before = map_bytes(&r);
    put_keys(&r, 64);
    const uint32_t digest = transfer_digest(&r);
    struct store_flush *f = store_flush_begin(r.store);
    EXPECT_INT(store_flush_run(f, &r.fault), ST_NO_SPACE);
    EXPECT(strstr(r.fault.text, "no snapshot or backup") != NULL);
    EXPECT_INT(store_flush_grow_map(r.store, &r.fault), ST_OK);
    EXPECT_INT(map_bytes(&r), before);

    transfer_rest(e, &stream);
    store_export_free(e);
    EXPECT_BYTES(buf_bytes(&stream), buf_bytes(&expected));
    EXPECT_INT(store_flush_grow_map(r.store, &r.fault), ST_OK);
    EXPECT_INT(transfer_digest(&r), digest);
    EXPECT_INT(store_flush_run(f, &r.fault), ST_OK);
    EXPECT_INT(store_flush_end(r.store, f, &r.fault), ST_OK);
    EXPECT_INT(transfer_digest(&r), digest);
    buf_fini(&expected);
    buf_fini(&stream);
    rig_end(&r);
}

TEST(map, of_a_defragmented_copy_grows_too)
{
    struct rig r;
    struct store_defragment *d;
    begin_with_small_reserve(&r);
    grow_by_flushes(&r, 12);
    EXPECT_INT(store_defragment_begin(r.store, &d, &r.fault), ST_OK);
    EXPECT_INT(store_defragment_copy(d, &r.fault), ST_OK);
    grow_by_flushes(&r, 12);
    const uint32_t digest = transfer_digest(&r);
    EXPECT(store_defragment_take(d));
    EXPECT_INT(store_defragment_follow(d, &r.fault), ST_OK);
    EXPECT_INT(store_defragment_switch(d, &r.fault), ST_OK);
    store_defragment_free(d);
    EXPECT_INT(transfer_digest(&r), digest);
    grow_by_flushes(&r, 12);
    EXPECT_TEXT(rig_do(&r, "get k to=l count"), "count 144");
    rig_end(&r);
}
