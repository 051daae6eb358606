/* Prefix quotas in the store (store-S25, store-S26). */

#include "lib/base/codec.h"
#include "lib/kv/prefix.h"
#include "store/quota/quota.h"
#include "tests/store/snapshot/transfer_rig.h"

static void begin(struct rig *r)
{
    rig_begin(r);
    r->format = STORE_QUOTAS_FORMAT;
}

static uint64_t used(struct rig *r, const char *key)
{
    return quota_covering(r->store, bytes_of(key)).used_bytes;
}

static enum status run(struct rig *r, const char *line)
{
    (void)rig_do(r, "%s", line);
    return r->outcome.status;
}

TEST(quota, counts_keys_and_values_and_refuses_only_growth)
{
    struct rig r;
    begin(&r);
    EXPECT_INT(run(&r, "put a/1 1234567"), ST_OK);
    EXPECT_INT(rig_quota(&r, "a/", 20), ST_OK);
    EXPECT_INT(used(&r, "a/"), 10);
    EXPECT_INT(run(&r, "put a/2 12345678"), ST_QUOTA);
    EXPECT_INT(run(&r, "put a/2 1234567"), ST_OK);
    EXPECT_INT(run(&r, "put a0 outside"), ST_OK);
    EXPECT_INT(run(&r, "move a/2 a/22"), ST_QUOTA);
    EXPECT_INT(run(&r, "move a0 a/3 link"), ST_QUOTA);
    EXPECT_INT(store_revision(r.store), 4);

    EXPECT_INT(rig_quota(&r, "a/", 1), ST_OK);
    EXPECT_INT(run(&r, "put a/1 7654321"), ST_OK);
    EXPECT_INT(run(&r, "put a/1 1"), ST_OK);
    EXPECT_INT(run(&r, "move a/2 a/3"), ST_OK);
    EXPECT_INT(run(&r, "move a/3 b"), ST_OK);
    EXPECT_INT(used(&r, "a/"), 4);
    EXPECT_INT(rig_quota(&r, "a/", 0), ST_OK);
    EXPECT(!store_has_quotas(r.store));
    EXPECT_INT(run(&r, "move b a/3"), ST_OK);
    rig_end(&r);
}

TEST(quota, quotas_do_not_nest_and_their_number_is_limited)
{
    static char prefix[KV_QUOTA_PREFIX_MAX + 1];
    struct rig r;
    begin(&r);
    EXPECT_INT(rig_quota(&r, "t/a/", 9), ST_OK);
    EXPECT_INT(rig_quota(&r, "t/", 9), ST_QUOTA_NESTED);
    EXPECT_INT(rig_quota(&r, "t/a/b", 9), ST_QUOTA_NESTED);
    EXPECT_INT(rig_quota(&r, "t/a/b", 0), ST_NOT_FOUND);
    EXPECT_INT(rig_quota(&r, "t/a/", 0), ST_OK);
    for (int i = 0; i <= KV_QUOTAS_MAX; i++) {
        (void)snprintf(prefix, sizeof prefix, "%-*d", KV_QUOTA_PREFIX_MAX, i);
        EXPECT_INT(rig_quota(&r, prefix, 9),
                   i < KV_QUOTAS_MAX ? ST_OK : ST_QUOTA_COUNT);
    }
    rig_end(&r);
}

TEST(quota, a_refused_upload_frees_its_chunks)
{
    struct store_splice splice = {.member = 7, .staged = 1, .staged_size = 5};
    const struct kv_op put = {.type = KV_OP_PUT,
                              .put = {.key = bytes_of("a"), .splice = &splice}};
    struct rig r;
    begin(&r);
    for (uint64_t limit = 5; limit <= 6; limit++) {
        EXPECT_INT(rig_quota(&r, "a", limit), ST_OK);
        EXPECT_INT(rig_stage(&r, 1, 0, bytes_of("12345")), ST_OK);
        EXPECT_INT(rig_op(&r, &put), limit == 5 ? ST_QUOTA : ST_OK);
        EXPECT_INT(store_staged(r.store, 7, 1), 0);
        rig_flush(&r);
    }
    EXPECT_INT(used(&r, "a"), 6);
    rig_end(&r);
}

TEST(quota, attributes_beyond_the_ordinary_ones_count)
{
    static const struct {
        const char *attrs;
        uint64_t charge;
    } cases[] = {{"\1\2\1x\3\1y", 0}, /* mode and owner */
                 {"\1\2\1x\2\1y", 3}, /* a repeated field */
                 {"\1\10\3abc", 5},   /* extended attributes */
                 {"\1\77\1x", 3},     /* an unknown field */
                 {"\1\2\77abc", 5}};  /* a damaged record */
    struct rig r;
    begin(&r);
    EXPECT_INT(rig_quota(&r, "a", 100), ST_OK);
    for (size_t i = 0; i < count_of(cases); i++) {
        const struct kv_op put = {.type = KV_OP_PUT,
                                  .put = {.key = bytes_of("a"),
                                          .set_attrs = true,
                                          .attrs = bytes_of(cases[i].attrs)}};
        EXPECT_INT(rig_op(&r, &put), ST_OK);
        EXPECT_INT(used(&r, "a"), 1 + cases[i].charge);
    }
    rig_end(&r);
}

/* --- random transactions, compared with a store that has no quotas --- */

static const char *const prefixes[] = {"p/", "qq/"};
static const char *const keys[] = {"p/",  "p/a",  "p/bb",  "p/d/c", "qq/a",
                                   "qq/", "qq/b", "qq/d/", "x/a",   "x/d/c"};
static const char *const directories[] = {"p/", "p/d/", "qq/", "qq/d/", "x/"};
#define PICK(p, list) bytes_of((list)[prng_next(p) % count_of(list)])

static struct kv_op random_op(struct prng *p, struct arena *a)
{
    static const uint8_t value[3000];
    static const char *const attrs[] = {"\1\2\1m", "\1\10\1x", "\1\10\5xxxxx"};
    const struct bytes key = PICK(p, keys), other = PICK(p, keys);
    const struct bytes directory = PICK(p, directories);
    const uint64_t kind = prng_next(p) % 16;
    if (kind < 7) {
        const size_t size = prng_next(p) % (kind == 0 ? sizeof value : 40);
        return (struct kv_op){.type = KV_OP_PUT,
                              .put = {.key = key,
                                      .value = {value, kind == 6 ? 0 : size},
                                      .ignore_value = kind == 6,
                                      .keep_lease = kind < 4,
                                      .lease = kind == 4,
                                      .set_attrs = kind >= 5,
                                      .attrs = PICK(p, attrs)}};
    }
    if (kind < 9) {
        const struct kv_keys below = {directory, prefix_end(a, directory)};
        return (struct kv_op){.type = KV_OP_DELETE_RANGE,
                              .delete_range.keys =
                                  kind == 7 && prng_chance(p, 1, 3)
                                      ? below
                                      : (struct kv_keys){.key = key}};
    }
    return (struct kv_op){
        .type = KV_OP_MOVE,
        .move = {.from = kind == 9 ? directory : key,
                 .to = kind == 9 ? PICK(p, directories) : other,
                 .prefix = kind == 9,
                 .exchange = kind == 10,
                 .link = kind > 11}};
}

/* Adds up what a client gets when it reads the prefix. */
static uint64_t measure(struct rig *r, const char *prefix)
{
    uint8_t end[8];
    const struct kv_range_spec spec = {
        .keys = {bytes_of(prefix),
                 {end, prefix_end_write(end, bytes_of(prefix))}}};
    struct kv_range_result all;
    uint64_t sum = 0;
    EXPECT_INT(store_range(r->store, &spec, r->results, &all, &r->fault),
               ST_OK);
    for (size_t i = 0; i < all.items_count; i++) {
        struct reader attrs = reader_of(all.items[i].attrs);
        sum += all.items[i].key.size + all.items[i].value.size;
        for ((void)read_u8(&attrs); attrs.left.size > 0;) {
            const bool is_xattrs = read_varint(&attrs) == 8;
            const size_t size = read_sized(&attrs).size;
            sum += is_xattrs ? 2 + size : 0;
        }
    }
    store_results_clear(r->results);
    return sum;
}

/* Between the steps of a command, the usage is still that of the old keys. */
static void expect_counted(struct rig *r)
{
    for (size_t i = 0; i < count_of(prefixes); i++) {
        const struct kv_quota q =
            quota_covering(r->store, bytes_of(prefixes[i]));
        EXPECT(q.limit_bytes == 0 || q.used_bytes == measure(r, prefixes[i]));
    }
}

/* The transaction must fail if a prefix that grows lacks one byte, and succeed
 * if each has exactly what it needs. A prefix that does not grow needs none. */
static void expect_exact(struct rig *r, struct rig *plain,
                         const struct kv_txn_spec *txn)
{
    const enum status outcome = rig_txn(plain, txn);
    for (size_t i = 0; i < count_of(prefixes); i++) {
        const uint64_t needs = measure(plain, prefixes[i]);
        const bool grows = needs > measure(r, prefixes[i]);
        EXPECT_INT(rig_quota(r, prefixes[i], grows ? needs : 1), ST_OK);
    }
    for (size_t i = 0; i < count_of(prefixes); i++) {
        const uint64_t needs = measure(plain, prefixes[i]);
        if (needs > measure(r, prefixes[i])) {
            EXPECT_INT(rig_quota(r, prefixes[i], needs - 1), ST_OK);
            EXPECT_INT(rig_txn(r, txn), ST_QUOTA);
            EXPECT_INT(rig_quota(r, prefixes[i], needs), ST_OK);
        }
    }
    EXPECT_INT(rig_txn(r, txn), outcome);
    EXPECT_INT(store_revision(r->store), store_revision(plain->store));
}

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
    EXPECT_INT(rig_quota(r, prefixes[0], 12345), ST_OK);
    EXPECT(rig_hash(r) != hash);
    rig_end(&copy);
    buf_fini(&stream);
}

TEST(quota, random_transactions_are_refused_exactly_beyond_the_limit)
{
    struct rig r, plain;
    struct arena arena = {0};
    struct prng p;
    prng_init(&p, test_seed());
    begin(&r);
    begin(&plain);
    r.options.apply_keys_max = 2;
    rig_restart(&r);
    r.between = expect_counted;
    for (int step = 0; step < 8000; step++) {
        struct kv_op ops[4];
        for (size_t i = 0; i < count_of(ops); i++) {
            ops[i] = random_op(&p, &arena);
        }
        const struct kv_txn_spec inner = {
            .success = ops, .success_count = 1 + prng_next(&p) % 4};
        const struct kv_op nested = {.type = KV_OP_TXN, .txn = &inner};
        const struct kv_txn_spec outer = {.success = &nested,
                                          .success_count = 1};
        if (step % 50 == 0) {
            EXPECT_INT(rig_revoke(&r, 1, 0), rig_revoke(&plain, 1, 0));
            EXPECT_INT(rig_grant(&r, 1, 10), rig_grant(&plain, 1, 10));
        }
        expect_exact(&r, &plain, step % 4 == 0 ? &outer : &inner);
        expect_counted(&r);
        if (step % 500 == 0) {
            rig_flush(&r);
        }
        if (step % 3000 == 2900) {
            expect_durable(&r);
        }
        arena_clear(&arena);
    }
    arena_fini(&arena);
    rig_end(&r);
    rig_end(&plain);
}
