/* Patches of large values, which share slices of chunks (store/large/slices.c).
 */

#include "lib/base/hash/crc32c.h"
#include "lib/base/prng.h"
#include "lib/kv/patch.h"
#include "store/backend/defragment.h"
#include "store/internal.h"
#include "store/snapshot/transfer.h"
#include "tests/store/rig.h"

#define KB ((size_t)1 << 10)
#define MB ((size_t)1 << 20)

static struct rig r;
static struct prng prng;
static struct buf value;

static size_t below(size_t max)
{
    return (size_t)prng_below(&prng, max);
}

static void add_random(struct buf *to, size_t size)
{
    prng_fill(&prng, buf_extend(to, size), size);
}

/* Writes `value` as a member does. The first `staged` new bytes are staged. */
static void write_staged(size_t staged)
{
    struct kv_patch patch = {0};
    struct store_splice splice;
    struct kv_op op = {
        .type = KV_OP_PUT,
        .put = {.key = bytes_of("k"), .value = buf_bytes(&value)}};
    EXPECT_INT(store_find_splice(r.store, &op.put, &patch, &splice, &r.fault),
               ST_OK);
    struct bytes fresh =
        patch.kept > 0 ? buf_bytes(&patch.fresh)
                       : (struct bytes){value.data + splice.head,
                                        value.size - splice.head - splice.tail};
    if (staged > 0 && staged <= fresh.size) {
        EXPECT_INT(rig_stage(&r, 1, 0, (struct bytes){fresh.data, staged}),
                   ST_OK);
        splice.member = 7;
        splice.staged = 1;
        splice.staged_size = staged;
        fresh = bytes_after(fresh, staged);
    }
    op.put.value = fresh;
    op.put.splice = &splice;
    EXPECT_INT(rig_op(&r, &op), ST_OK);
    kv_patch_fini(&patch);
}

static void write_value(void)
{
    write_staged(0);
}

static void begin(size_t size)
{
    rig_begin(&r);
    r.format = STORE_PATCH_FORMAT;
    prng_init(&prng, test_seed());
    add_random(&value, size);
    write_value();
}

static void end(void)
{
    buf_fini(&value);
    value = (struct buf){0};
    rig_end(&r);
}

static void expect_stored(const struct buf *expected, int64_t revision)
{
    struct kv_range_result got;
    const struct kv_range_spec spec = {.keys.key = bytes_of("k"),
                                       .revision = revision};
    store_results_clear(r.results);
    EXPECT_INT(store_range(r.store, &spec, r.results, &got, &r.fault), ST_OK);
    EXPECT(bytes_equal(got.items[0].value, buf_bytes(expected)));
    EXPECT_INT(got.items[0].value_sum, crc32c(0, buf_bytes(expected)));
}

static uint64_t used(void)
{
    struct store_stats s;
    rig_settle(&r);
    store_stats(r.store, &s);
    return s.used_bytes - s.memtable_bytes;
}

static void compact(void)
{
    EXPECT_INT(rig_compact(&r, store_revision(r.store)), ST_OK);
    rig_deliver(&r);
    rig_settle(&r);
}

static void defragment(void)
{
    struct store_defragment *d;
    EXPECT_INT(store_defragment_begin(r.store, &d, &r.fault), ST_OK);
    EXPECT_INT(store_defragment_copy(d, &r.fault), ST_OK);
    EXPECT_INT(store_defragment_switch(d, &r.fault), ST_OK);
    store_defragment_free(d);
}

/* Danger: the list grows with each edit, or the value is rewritten to shorten
 * it, or overwritten bytes keep their chunks for ever. */
TEST(slices, the_cost_of_an_edit_stays_small)
{
    begin(MB);
    uint64_t before = used();
    for (int i = 1; i <= 200; i++) {
        value.data[24]++;
        for (int page = 0; page < 3; page++) {
            prng_fill(&prng, value.data + below(MB / 4096) * 4096, 4096);
        }
        write_value();
        if (i % 4 == 0) {
            const uint64_t now = used();
            EXPECT(now - before < 4 * 128 * KB);
            before = now;
        }
    }
    EXPECT(before < 200 * 64 * KB);
    compact();
    EXPECT(used() < 5 * MB / 2);
    expect_stored(&value, 0);
    end();
}

static void edit_randomly(const struct buf *old)
{
    buf_clear(&value);
    const size_t edits = below(4) == 0 ? 0 : 1 + below(20);
    for (size_t at = 0; at < old->size;) {
        const size_t same =
            edits == 0 ? old->size : below(2 * old->size / edits);
        const size_t left = old->size - at;
        buf_append(&value,
                   (struct bytes){old->data + at, same < left ? same : left});
        add_random(&value, 1 + below(3000));
        at += same + below(3000);
    }
}

/* Appends among the edits make chunks grow, and put slices in nested lists. */
TEST(slices, all_versions_survive_flushes_restarts_and_defragmentation)
{
    struct buf old = {0};
    begin(300 * KB);
    for (int i = 1; i <= 80; i++) {
        const int64_t before = store_revision(r.store);
        buf_clear(&old);
        buf_append(&old, buf_bytes(&value));
        edit_randomly(&old);
        write_staged(below(2) * below(6000));
        if (i % 7 == 0) {
            rig_flush(&r);
        }
        if (i % 17 == 0) {
            EXPECT_INT(rig_compact(&r, before), ST_OK);
            rig_settle(&r);
            defragment();
        }
        if (i % 25 == 0) {
            rig_restart(&r);
        }
        expect_stored(&value, 0);
        expect_stored(&old, before);
    }
    (void)rig_do(&r, "del k");
    (void)rig_do(&r, "put other 1");
    compact();
    EXPECT(used() < 100 * KB);
    buf_fini(&old);
    end();
}

static bool export_has(const char *text)
{
    struct store_export *e;
    struct buf stream = {0};
    EXPECT_INT(store_export_begin(r.store, MB, &e, &r.fault), ST_OK);
    for (bool done = false; !done;) {
        EXPECT_INT(store_export_next(e, &stream, &done, &r.fault), ST_OK);
    }
    store_export_free(e);
    const bool has =
        memmem(stream.data, stream.size, text, strlen(text)) != NULL;
    buf_fini(&stream);
    return has;
}

TEST(slices, a_snapshot_lacks_overwritten_bytes_after_a_compaction)
{
    begin(300 * KB);
    memcpy(value.data + 50000, "password", 8);
    (void)rig_do(&r, "del k");
    write_value();
    memset(value.data + 50000, 0, 8);
    write_value();
    add_random(&value, 100);
    write_value(); /* only a nested list refers to the slices now */
    rig_settle(&r);
    EXPECT(export_has("password"));
    compact();
    EXPECT(!export_has("password"));
    defragment();
    expect_stored(&value, 0);
    end();
}

/* Danger: a reader takes slices of one chunk for the same bytes. */
TEST(slices, a_reader_skips_only_bytes_that_it_has)
{
    struct kv_range_result got;
    begin(300 * KB);
    const struct kv_range_spec spec = {.keys.key = bytes_of("k"),
                                       .value_max = 1000,
                                       .value_base = store_revision(r.store)};
    memmove(value.data, value.data + 10, value.size -= 10);
    write_value();
    EXPECT_INT(store_range(r.store, &spec, r.results, &got, &r.fault), ST_OK);
    EXPECT_INT(got.value_offset, 0);
    EXPECT(bytes_equal(got.items[0].value, (struct bytes){value.data, 1000}));
    end();
}

TEST(slices, a_patch_is_refused_unless_it_fits_the_current_value)
{
    begin(10);
    struct store_splice splice = {.base = store_revision(r.store),
                                  .head = 9,
                                  .ranges = bytes_of("\1\2\11")};
    const struct kv_op op = {.type = KV_OP_PUT,
                             .put = {.key = bytes_of("k"),
                                     .value = bytes_of("x"),
                                     .splice = &splice}};
    EXPECT_INT(rig_op(&r, &op), ST_INVALID);
    splice.ranges = bytes_of("\2\1\11");
    EXPECT_INT(rig_op(&r, &op), ST_INVALID);
    splice.ranges = bytes_of("\1\1\11");
    EXPECT_INT(rig_op(&r, &op), ST_OK);
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);
    value.data[0] = 'x';
    expect_stored(&value, 0);
    end();
}
