/* Scans and hashes of data that a full disk keeps from being flushed must equal
 * those after the flush. */

#include "tests/store/rig.h"

#include "lib/base/codec.h"
#include "lib/base/prng.h"
#include "store/hash/hashes.h"
#include "store/snapshot/scan.h"

static void write_large(struct rig *r, unsigned key, struct prng *prng)
{
    static uint8_t value[STORE_LARGE_MIN + 100];
    char name[16];
    struct store_splice splice;
    (void)snprintf(name, sizeof name, "large/%u", key % 2);
    prng_fill(prng, value + sizeof value - 50, 50);
    struct kv_op op = {
        .type = KV_OP_PUT,
        .put = {.key = bytes_of(name), .value = {value, sizeof value}}};
    EXPECT_INT(store_find_splice(r->store, &op.put, NULL, &splice, &r->fault),
               ST_OK);
    op.put.value.data += splice.head;
    op.put.value.size -= splice.head + splice.tail;
    op.put.splice = &splice;
    EXPECT_INT(rig_op(r, &op), ST_OK);
}

static void change(struct rig *r, struct prng *prng)
{
    for (uint64_t left = prng_below(prng, 25); left > 0; left--) {
        const unsigned n = (unsigned)prng_below(prng, 12);
        switch (prng_below(prng, 10)) {
        case 0:
            (void)rig_do(r, "del d%u/ to=+", n % 4);
            break;
        case 1:
            (void)rig_do(r, "grant %u 100", 1 + n % 3);
            break;
        case 2:
            (void)rig_do(r, "revoke %u", 1 + n % 3);
            break;
        case 3:
            (void)rig_do(r, "put leased%u v lease=%u", n, 1 + n % 3);
            break;
        case 4:
            (void)rig_do(r, "compact %lld",
                         (long long)store_revision(r->store) - n);
            break;
        case 5:
            write_large(r, n, prng);
            break;
        default:
            (void)rig_do(r, "put d%u/k%u %u", n % 4, n, (unsigned)left);
        }
    }
    rig_deliver(r);
}

static void measure(void *arg, const struct store_load_version *v)
{
    *(int64_t *)arg +=
        (int64_t)(v->key.size + v->value.size + v->metadata.size);
}

/* Appends all the contents of a snapshot, and frees the scan. */
static void read_scan(struct rig *r, struct store_scan *scan, struct buf *to)
{
    struct store_scan_info info;
    struct store_load_version v;
    struct bytes name, metadata;
    struct store_lease leases[4];
    size_t count;
    int64_t measured = 0, used = 0;
    bool found;
    store_scan_info(scan, &info);
    write_u64(to, info.index);
    write_u64(to, info.keys_count);
    EXPECT_INT(store_scan_measure(scan, measure, &measured, &r->fault), ST_OK);
    do {
        EXPECT_INT(store_scan_version(scan, &found, &v, &r->fault), ST_OK);
        if (found) {
            measure(&used, &v);
            write_sized(to, v.key);
            write_sized(to, v.value);
            write_sized(to, v.metadata);
        }
    } while (found);
    EXPECT(used <= measured);
    for (int pass = 0; pass < 2; pass += !found) { /* it begins again */
        EXPECT_INT(store_scan_group(scan, &found, &name, &metadata, &r->fault),
                   ST_OK);
        if (found) {
            write_sized(to, name);
            write_sized(to, metadata);
        }
    }
    EXPECT_INT(store_leases(store_scan_store(scan), 0, leases, count_of(leases),
                            &count, &r->fault),
               ST_OK);
    for (size_t i = 0; i < count; i++) {
        write_u64(to, (uint64_t)leases[i].id);
    }
    store_scan_free(scan);
}

static void read_hashes(struct rig *r, bool unflushed, struct buf *to)
{
    for (int i = STORE_HASH_KV; i <= STORE_HASH_ALL; i++) {
        const enum store_hash_kind kind = (enum store_hash_kind)i;
        const int64_t at =
            kind == STORE_HASH_KV_AT ? store_compact_revision(r->store) : 0;
        struct store_hasher *h;
        struct store_hash got;
        EXPECT_INT(unflushed
                       ? store_hasher_begin_unflushed(r->store, kind, at, &h,
                                                      &r->fault)
                       : store_hasher_begin(r->store, kind, at, &h, &r->fault),
                   ST_OK);
        EXPECT_INT(store_hasher_run(h, &got, &r->fault), ST_OK);
        write_u32(to, got.hash);
        store_hasher_free(h);
    }
}

TEST(unflushed, scans_and_hashes_have_what_is_in_both_memtables)
{
    struct rig r;
    struct prng prng;
    prng_init(&prng, test_seed());
    rig_begin(&r);
    for (int round = 0; round < 40; round++) {
        struct buf before = {0}, after = {0};
        struct store_scan *early, *late;
        change(&r, &prng);
        struct store_flush *stuck = store_flush_begin(r.store);
        change(&r, &prng);
        read_hashes(&r, true, &before);
        EXPECT_INT(store_scan_begin(r.store, true, &early, &r.fault), ST_OK);

        /* Space becomes available and the memtables are flushed while the scan
         * is open. */
        if (stuck != NULL) {
            EXPECT_INT(store_flush_run(stuck, &r.fault), ST_OK);
            EXPECT_INT(store_flush_end(r.store, stuck, &r.fault), ST_OK);
        }
        rig_settle(&r);
        read_scan(&r, early, &before);
        read_hashes(&r, false, &after);
        EXPECT_INT(store_scan_begin(r.store, false, &late, &r.fault), ST_OK);
        read_scan(&r, late, &after);
        EXPECT(bytes_equal(buf_bytes(&before), buf_bytes(&after)));
        buf_fini(&before);
        buf_fini(&after);
    }
    rig_end(&r);
}
