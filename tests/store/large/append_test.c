/* Appends in format 3: their cost, and that every version stays readable. */

#include "lib/base/prng.h"
#include "store/backend/defragment.h"
#include "store/hash/hashes.h"
#include "store/large/chunks.h"
#include "tests/store/rig.h"

#define OVERHEAD_MAX 300

static void begin(struct rig *r)
{
    rig_begin(r);
    r->format = 3;
}

static void grow(struct buf *value, size_t size)
{
    struct prng prng;
    prng_init(&prng, value->size + 1);
    prng_fill(&prng, buf_extend(value, size), size);
}

static struct kv_op put_of(const char *key, struct bytes value)
{
    return (struct kv_op){
        .type = KV_OP_PUT,
        .put = {.key = bytes_of(key), .value = value, .keep_lease = true}};
}

/* Appends `size` bytes to the key and to `value`, the expected contents. */
static void append(struct rig *r, const char *key, struct buf *value,
                   size_t size)
{
    struct kv_item item;
    EXPECT(store_peek(r->store, bytes_of(key), &item));
    const struct store_splice splice = {.base = item.mod_revision,
                                        .head = value->size};
    grow(value, size);
    struct kv_op op = put_of(key, bytes_after(buf_bytes(value), splice.head));
    op.put.splice = &splice;
    EXPECT_INT(rig_op(r, &op), ST_OK);
}

static void put(struct rig *r, const char *key, const struct buf *value)
{
    const struct kv_op op = put_of(key, buf_bytes(value));
    EXPECT_INT(rig_op(r, &op), ST_OK);
}

static void expect_bytes(struct rig *r, const char *key, struct bytes value,
                         int64_t revision)
{
    struct kv_range_result got;
    const struct kv_range_spec spec = {.keys.key = bytes_of(key),
                                       .revision = revision};
    store_results_clear(r->results);
    EXPECT_INT(store_range(r->store, &spec, r->results, &got, &r->fault),
               ST_OK);
    EXPECT_INT(got.items_count, 1);
    EXPECT(bytes_equal(got.items[0].value, value));
}

static uint64_t used(struct rig *r)
{
    struct store_stats stats;
    rig_settle(r);
    store_stats(r->store, &stats);
    return stats.used_bytes;
}

static void compact(struct rig *r, int64_t revision)
{
    if (revision > store_compact_revision(r->store)) {
        EXPECT_INT(rig_compact(r, revision), ST_OK);
    }
    rig_deliver(r);
}

/* The copy is an import, which checks every piece against its count. */
static void defragment(struct rig *r)
{
    struct store_defragment *d;
    rig_settle(r);
    EXPECT_INT(store_defragment_begin(r->store, &d, &r->fault), ST_OK);
    EXPECT_INT(store_defragment_copy(d, &r->fault), ST_OK);
    EXPECT_INT(store_defragment_switch(d, &r->fault), ST_OK);
    store_defragment_free(d);
}

static void expect_cost(size_t size, size_t line, int lines_per_flush)
{
    static const char key[] = "/var/log/app/server.log";
    const int lines = 500;
    struct rig r;
    struct buf value = {0};
    begin(&r);
    /* Later history rows, so that the log's are inserted in the middle. */
    (void)rig_do(&r, "put /z 1");
    (void)rig_do(&r, "put /z 2");
    grow(&value, size);
    put(&r, key, &value);
    const uint64_t before = used(&r);
    for (int i = 1; i <= lines; i++) {
        append(&r, key, &value, line);
        if (i % lines_per_flush == 0) {
            rig_flush(&r);
        }
    }
    const uint64_t each = (used(&r) - before) / lines;
    if (each > line + OVERHEAD_MAX - 50) { /* leaves space for attributes */
        fail_msg("%zu bytes appended to %zu cost %llu", line, size,
                 (unsigned long long)each);
    }
    expect_bytes(&r, key, buf_bytes(&value), 0);
    buf_fini(&value);
    rig_end(&r);
}

TEST(append, costs_the_line_at_every_size)
{
    expect_cost(1, 80, 1000);
    expect_cost(1, 80, 7);
    expect_cost(2000, 1, 100);
    expect_cost(60000, 3000, 100);
    expect_cost(20 << 20, 80, 100);
}

/* How LMDB splits a page depends on the number of rows that it holds. */
TEST(append, costs_the_line_at_every_key_length)
{
    struct rig r;
    char key[71] = {0};
    begin(&r);
    for (size_t length = 4; length < sizeof key; length += 3) {
        struct buf value = {0};
        memset(key, 'z' - (int)length, length); /* before the previous one */
        grow(&value, 1);
        put(&r, key, &value);
        const uint64_t before = used(&r);
        for (int i = 0; i < 1000; i++) {
            append(&r, key, &value, 1);
        }
        const uint64_t each = (used(&r) - before) / 1000;
        if (each > 110 + 3 * length / 2) {
            fail_msg("%llu bytes for a key of %zu", (unsigned long long)each,
                     length);
        }
        buf_fini(&value);
    }
    rig_end(&r);
}

TEST(append, a_version_lists_two_pieces_and_compaction_frees_them_all)
{
    struct rig r;
    struct buf value = {0};
    struct version v;
    struct piece p;
    bool found;
    size_t count = 0;
    begin(&r);
    const uint64_t empty = used(&r);
    grow(&value, 1);
    put(&r, "k", &value);
    for (int i = 0; i < 100; i++) {
        append(&r, "k", &value, 30000);
    }
    compact(&r, store_revision(r.store));
    EXPECT(used(&r) < empty + value.size + (64 << 10));
    expect_bytes(&r, "k", buf_bytes(&value), 0);
    EXPECT_INT(find_live(r.store, bytes_of("k"), store_revision(r.store),
                         &found, &v, &r.fault),
               ST_OK);
    for (struct reader list = reader_of(v.value); pieces_read(&list, &p);) {
        count++;
    }
    EXPECT_INT(count, 2);
    (void)rig_do(&r, "put k 1");
    compact(&r, store_revision(r.store));
    EXPECT(used(&r) < empty + (32 << 10));
    buf_fini(&value);
    rig_end(&r);
}

TEST(append, short_appends_to_many_files_ask_for_a_flush)
{
    struct rig r;
    struct buf value = {0};
    char key[8];
    begin(&r);
    r.options.memtable_bytes_max = 256 << 10;
    rig_restart(&r);
    grow(&value, 60000);
    for (int pass = 0; pass < 2; pass++) {
        rig_settle(&r);
        for (int i = 0; i < 80; i++) {
            (void)snprintf(key, sizeof key, "%d", i);
            if (pass == 0) {
                put(&r, key, &value);
            } else {
                append(&r, key, &value, 1);
                value.size--;
            }
        }
    }
    EXPECT(store_wants_flush(r.store));
    buf_fini(&value);
    rig_end(&r);
}

/* Two stores that flush and sweep at different times, and the expected value.
 */
struct pair {
    struct rig busy, lazy;
    struct buf value;
    const char *key;
};

static void edit(struct rig *r, const char *key, struct bytes value)
{
    struct store_splice splice;
    struct kv_op op = put_of(key, value);
    EXPECT_INT(store_find_splice(r->store, &op.put, NULL, &splice, &r->fault),
               ST_OK);
    op.put.value.data += splice.head;
    op.put.value.size -= splice.head + splice.tail;
    op.put.splice = &splice;
    EXPECT_INT(rig_op(r, &op), ST_OK);
}

static void change_both(struct pair *p, struct prng *prng)
{
    const uint64_t choice = prng_below(prng, 20);
    const size_t size = p->value.size;
    if (choice == 0) {
        const char *to = p->key[0] == 'a' ? "b" : "a";
        (void)rig_do(&p->busy, "move %s %s", p->key, to);
        (void)rig_do(&p->lazy, "move %s %s", p->key, to);
        p->key = to;
    } else if (choice <= 2) {
        const size_t at = (size_t)prng_below(prng, size);
        if (choice == 1) {
            p->value.size = at + 1;
        } else {
            p->value.data[at] ^= 1;
        }
        edit(&p->busy, p->key, buf_bytes(&p->value));
        edit(&p->lazy, p->key, buf_bytes(&p->value));
    } else {
        const size_t more = 1 + prng_below(prng, choice < 9 ? 90000 : 200);
        append(&p->busy, p->key, &p->value, more);
        p->value.size = size;
        append(&p->lazy, p->key, &p->value, more);
    }
}

TEST(append, random_changes_survive_flushes_restarts_and_compactions)
{
    struct pair p = {.key = "a"};
    struct prng prng;
    struct buf old = {0};
    struct store_flush *flush = NULL;
    prng_init(&prng, test_seed());
    begin(&p.busy);
    begin(&p.lazy);
    grow(&p.value, 10);
    put(&p.busy, p.key, &p.value);
    put(&p.lazy, p.key, &p.value);
    for (int i = 0; i < 400; i++) {
        const int64_t revision = store_revision(p.busy.store);
        const char *old_key = p.key;
        buf_clear(&old);
        buf_append(&old, buf_bytes(&p.value));
        change_both(&p, &prng);
        expect_bytes(&p.busy, p.key, buf_bytes(&p.value), 0);
        const uint64_t choice = prng_below(&prng, 30);
        if (flush != NULL) { /* the change was applied over a frozen memtable */
            EXPECT_INT(store_flush_run(flush, &p.busy.fault), ST_OK);
            EXPECT_INT(store_flush_end(p.busy.store, flush, &p.busy.fault),
                       ST_OK);
            flush = NULL;
        } else if (choice < 6) {
            flush = store_flush_begin(p.busy.store);
        } else if (choice < 8) {
            compact(&p.busy, revision);
            compact(&p.lazy, revision);
        } else if (choice == 8) {
            rig_restart(&p.busy);
        } else if (choice == 9) {
            defragment(&p.busy);
        }
        expect_bytes(&p.busy, old_key, buf_bytes(&old), revision);
        if (flush != NULL && i == 399) {
            EXPECT_INT(store_flush_run(flush, &p.busy.fault), ST_OK);
            EXPECT_INT(store_flush_end(p.busy.store, flush, &p.busy.fault),
                       ST_OK);
        }
    }
    EXPECT_INT(rig_hash(&p.busy), rig_hash(&p.lazy));
    defragment(&p.lazy);
    expect_bytes(&p.lazy, p.key, buf_bytes(&p.value), 0);
    buf_fini(&old);
    buf_fini(&p.value);
    rig_end(&p.busy);
    rig_end(&p.lazy);
}

static uint32_t hash_kv(struct rig *r)
{
    struct store_hasher *h;
    struct store_hash got = {0};
    rig_settle(r);
    EXPECT_INT(store_hasher_begin(r->store, STORE_HASH_KV, 0, &h, &r->fault),
               ST_OK);
    EXPECT_INT(store_hasher_run(h, &got, &r->fault), ST_OK);
    store_hasher_free(h);
    return got.hash;
}

TEST(append, watches_and_hashes_equal_those_of_whole_puts)
{
    struct rig r, whole;
    struct rig_watch watch, whole_watch;
    struct buf value = {0};
    begin(&r);
    rig_begin(&whole);
    rig_watch(&r, &watch, "k", "", 0, true);
    rig_watch(&whole, &whole_watch, "k", "", 0, true);
    grow(&value, 10);
    put(&r, "k", &value);
    put(&whole, "k", &value);
    for (int i = 0; i < 8; i++) {
        append(&r, "k", &value, 20000);
        put(&whole, "k", &value);
        rig_deliver(&r);
        rig_deliver(&whole);
    }
    EXPECT(watch.text.size > value.size);
    EXPECT(bytes_equal(buf_bytes(&watch.text), buf_bytes(&whole_watch.text)));
    EXPECT_INT(hash_kv(&r), hash_kv(&whole));
    rig_unwatch(&r, &watch);
    rig_unwatch(&whole, &whole_watch);
    buf_fini(&value);
    rig_end(&r);
    rig_end(&whole);
}

TEST(append, is_found_only_in_format_3_and_under_a_matching_compare)
{
    struct rig r;
    struct buf value = {0};
    struct store_splice splice;
    struct store_stamp stamp = {.format = 3};
    begin(&r);
    grow(&value, 100);
    put(&r, "k", &value);
    (void)rig_do(&r, "put k later");
    grow(&value, 10);
    const struct kv_op op = put_of("k", buf_bytes(&value));
    struct kv_compare compare = {
        .keys.key = bytes_of("k"), .target = KV_COMPARE_MOD, .number = 2};
    const struct kv_txn_spec txn = {.compares = &compare,
                                    .compares_count = 1,
                                    .success = &op,
                                    .success_count = 1};
    EXPECT(store_find_append(r.store, &stamp, &txn, &splice));
    EXPECT_INT(splice.base, 2);
    EXPECT_INT(splice.head, 100);
    value.data[99] ^= 1;
    EXPECT(!store_find_append(r.store, &stamp, &txn, &splice));
    value.data[99] ^= 1;
    compare.result = KV_COMPARE_GREATER;
    EXPECT(!store_find_append(r.store, &stamp, &txn, &splice));
    compare.result = KV_COMPARE_EQUAL;
    stamp.format = 2;
    EXPECT(!store_find_append(r.store, &stamp, &txn, &splice));
    buf_fini(&value);
    rig_end(&r);
}

/* A member of 0.2.0 applies the same commands, and its hash must be equal. */
TEST(append, format_2_commands_extend_no_piece)
{
    struct rig r;
    struct buf value = {0};
    struct version v;
    bool found;
    rig_begin(&r);
    r.format = 2;
    grow(&value, 5000);
    put(&r, "k", &value);
    EXPECT_INT(find_live(r.store, bytes_of("k"), 2, &found, &v, &r.fault),
               ST_OK);
    EXPECT(!v.pieced);
    append(&r, "k", &value, 10);
    append(&r, "k", &value, 1);
    for (const struct mem_piece *p = memtable_pieces(r.store->active);
         p != NULL; p = p->next) {
        EXPECT(!p->is_list && (p->size == 5010 || p->size == 1));
    }
    EXPECT_INT(store_format(r.store), 2);
    buf_fini(&value);
    rig_end(&r);
}

static struct kv_range_result read_part(struct rig *r, uint64_t offset,
                                        int64_t base)
{
    struct kv_range_result got;
    const struct kv_range_spec spec = {.keys.key = bytes_of("f"),
                                       .value_max = 100000,
                                       .value_offset = offset,
                                       .value_base = base};
    store_results_clear(r->results);
    EXPECT_INT(store_range(r->store, &spec, r->results, &got, &r->fault),
               ST_OK);
    EXPECT_INT(got.items_count, 1);
    return got;
}

TEST(append, a_value_is_read_in_parts_without_what_the_reader_has)
{
    static const size_t sizes[] = {5, 3000, 1, 200000, 70, 131008, 9};
    struct rig r;
    struct buf value = {0};
    begin(&r);
    grow(&value, 5000);
    put(&r, "f", &value);
    for (size_t i = 0; i < count_of(sizes); i++) {
        const int64_t base = store_revision(r.store);
        const size_t had = value.size;
        append(&r, "f", &value, sizes[i]);
        if (i % 2 == 0) {
            rig_flush(&r);
        }
        EXPECT_INT(read_part(&r, 0, base).value_offset, had);
        for (size_t at = 0; at <= value.size;
             at += at < had ? 77777 : 1 << 30) {
            const struct kv_range_result got = read_part(&r, at, 0);
            struct bytes expected = bytes_after(buf_bytes(&value), at);
            expected.size = expected.size < 100000 ? expected.size : 100000;
            EXPECT_INT(got.value_offset, at);
            EXPECT_INT(got.items[0].value_size, value.size);
            EXPECT(bytes_equal(got.items[0].value, expected));
        }
    }
    EXPECT_INT(read_part(&r, UINT64_MAX, 0).items[0].value.size, 0);
    EXPECT_INT(read_part(&r, 0, INT64_MAX).value_offset, 0);
    const int64_t base = store_revision(r.store);
    value.data[0]++;
    put(&r, "f", &value);
    EXPECT_INT(read_part(&r, 0, base).value_offset, 0);
    buf_fini(&value);
    rig_end(&r);
}
