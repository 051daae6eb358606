/* Large values, stored in chunks that the versions of a key share. */

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "store/backend/defragment.h"
#include "store/hash/hashes.h"
#include "store/internal.h"
#include "tests/store/rig.h"

#define MB ((size_t)1 << 20)

static void fill(struct buf *to, size_t size)
{
    struct prng prng;
    prng_init(&prng, to->size + 1);
    uint8_t *at = buf_extend(to, size);
    prng_fill(&prng, at, size);
}

static struct kv_put put_of(const char *key, const struct buf *value)
{
    return (struct kv_put){.key = bytes_of(key), .value = buf_bytes(value)};
}

/* Writes a value as the replica does, logging only the new bytes. Returns their
 * number. */
static size_t write_value(struct rig *r, const char *key,
                          const struct buf *value)
{
    struct store_splice splice;
    struct kv_op op = {.type = KV_OP_PUT, .put = put_of(key, value)};
    EXPECT_INT(store_find_splice(r->store, &op.put, NULL, &splice, &r->fault),
               ST_OK);
    op.put.value.data += splice.head;
    op.put.value.size -= splice.head + splice.tail;
    op.put.splice = &splice;
    EXPECT_INT(rig_op(r, &op), ST_OK);
    return op.put.value.size;
}

static void expect_whole(struct rig *r, const char *key,
                         const struct buf *value, int64_t revision)
{
    struct kv_range_result got;
    const struct kv_range_spec spec = {.keys.key = bytes_of(key),
                                       .revision = revision};
    store_results_clear(r->results);
    EXPECT_INT(store_range(r->store, &spec, r->results, &got, &r->fault),
               ST_OK);
    EXPECT_INT(got.items_count, 1);
    EXPECT_INT(got.items[0].value_size, value->size);
    EXPECT(bytes_equal(got.items[0].value, buf_bytes(value)));
}

/* Returns the bytes used by all databases, without free pages. */
static uint64_t used(struct rig *r)
{
    struct store_stats s;
    rig_settle(r);
    store_stats(r->store, &s);
    return s.used_bytes - s.memtable_bytes;
}

/* Danger: each line appended to a log file costs the whole file's size. */
TEST(pieces, an_append_costs_what_it_appends)
{
    struct rig r;
    struct buf value = {0};
    rig_begin(&r);
    fill(&value, MB);
    (void)write_value(&r, "log", &value);
    const uint64_t before = used(&r);
    for (int i = 0; i < 30; i++) {
        fill(&value, 100);
        EXPECT_INT(write_value(&r, "log", &value), 100);
        if (i % 10 == 9) {
            rig_flush(&r);
        }
    }
    const uint64_t grown = used(&r) - before;
    if (grown > 100 << 10) {
        fail_msg("3000 bytes were appended, the file has %llu more",
                 (unsigned long long)grown);
    }
    expect_whole(&r, "log", &value, 0);
    value.size = MB + 500;
    expect_whole(&r, "log", &value, store_revision(r.store) - 25);
    buf_fini(&value);
    rig_end(&r);
}

/* A value of many chunks is edited at random places. Its current and past
 * versions must be right in memory, in the file and after a restart. */
TEST(pieces, edits_of_a_large_value)
{
    struct rig r;
    struct prng prng;
    struct buf value = {0}, old = {0};
    prng_init(&prng, test_seed());
    rig_begin(&r);
    fill(&value, MB);
    (void)write_value(&r, "k", &value);
    for (int i = 0; i < 60; i++) {
        const int64_t before = store_revision(r.store);
        buf_clear(&old);
        buf_append(&old, buf_bytes(&value));
        const size_t at = (size_t)prng_below(&prng, value.size);
        const size_t more = (size_t)prng_below(&prng, 9000);
        const size_t less = (size_t)prng_below(&prng, 9000);
        const size_t end = at + less < value.size ? at + less : value.size;
        value.size = at;
        fill(&value, more);
        buf_append(&value, bytes_after(buf_bytes(&old), end));
        EXPECT(write_value(&r, "k", &value) <= more);
        expect_whole(&r, "k", &value, 0);
        expect_whole(&r, "k", &old, before);
        if (i % 9 == 0) {
            rig_flush(&r);
            expect_whole(&r, "k", &old, before);
        }
        if (i % 20 == 0) {
            rig_restart(&r);
        }
    }
    expect_whole(&r, "k", &value, 0);
    buf_fini(&value);
    buf_fini(&old);
    rig_end(&r);
}

static void stage(struct rig *r, uint64_t id, struct bytes value)
{
    for (size_t at = 0; at < value.size;) {
        const size_t left = value.size - at;
        const size_t size = left < STORE_PIECE_MAX ? left : STORE_PIECE_MAX;
        EXPECT_INT(store_staged(r->store, 7, id), at);
        EXPECT_INT(rig_stage(r, id, at, (struct bytes){value.data + at, size}),
                   ST_OK);
        at += size;
    }
}

/* Staged chunks belong to no key and survive flushes and restarts. They become
 * a value at one revision, or are dropped completely. */
TEST(pieces, staged_values)
{
    struct rig r;
    struct buf value = {0};
    struct store_staging idlest;
    rig_begin(&r);
    fill(&value, 3 * MB);
    const uint64_t before = used(&r);
    stage(&r, 5, buf_bytes(&value));
    EXPECT_INT(store_revision(r.store), 1);
    EXPECT(used(&r) > before + 3 * MB);
    rig_restart(&r);
    EXPECT_INT(store_staged(r.store, 7, 5), value.size);
    EXPECT_INT(rig_stage(&r, 5, 7, bytes_of("not there")), ST_BUSY);

    struct store_splice splice = {
        .member = 7, .staged = 5, .staged_size = value.size - 1};
    const struct kv_op op = {.type = KV_OP_PUT,
                             .put = {.key = bytes_of("k"), .splice = &splice}};
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);
    splice.staged_size++;
    EXPECT_INT(rig_op(&r, &op), ST_OK);
    EXPECT_INT(store_revision(r.store), 2);
    EXPECT_INT(store_staged(r.store, 7, 5), 0);
    expect_whole(&r, "k", &value, 0);
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);

    stage(&r, 6, buf_bytes(&value));
    EXPECT_INT(rig_stage(&r, 8, 0, bytes_of("a")), ST_OK);
    EXPECT(store_idlest_staging(r.store, &idlest));
    EXPECT_INT(idlest.id, 6);
    EXPECT_INT(idlest.size, value.size);
    EXPECT_INT(rig_unstage(&r, 8), ST_OK);
    rig_flush(&r);
    EXPECT_INT(rig_unstage(&r, 6), ST_OK);
    (void)rig_do(&r, "del k");
    (void)rig_do(&r, "put other 1");
    (void)rig_do(&r, "compact %lld", (long long)store_revision(r.store));
    rig_deliver(&r);
    EXPECT(used(&r) < before + (64 << 10));
    buf_fini(&value);
    rig_end(&r);
}

/* Danger: an entry that no correct member would propose aborts the process. */
TEST(pieces, what_is_staged_is_there_once)
{
    struct rig r;
    struct buf command = {0};
    rig_begin(&r);
    const struct store_splice none = {.member = 7, .staged = 9};
    const struct kv_op empty = {.type = KV_OP_PUT,
                                .put = {.key = bytes_of("k"), .splice = &none}};
    EXPECT_INT(rig_op(&r, &empty), ST_BUSY);

    EXPECT_INT(rig_stage(&r, 5, 0, bytes_of("abc")), ST_OK);
    const struct store_splice once = {
        .member = 7, .staged = 5, .staged_size = 3};
    const struct kv_op ops[] = {
        {.type = KV_OP_PUT, .put = {.key = bytes_of("a"), .splice = &once}},
        {.type = KV_OP_PUT, .put = {.key = bytes_of("b"), .splice = &once}}};
    store_encode_txn(&(struct store_stamp){.member = 7},
                     &(struct kv_txn_spec){.success = ops, .success_count = 2},
                     &command);
    EXPECT_INT(store_apply(r.store, r.index, 1, buf_bytes(&command), &r.outcome,
                           &r.fault),
               ST_CORRUPT);
    EXPECT(strstr(r.fault.text, "part of a large file") != NULL);
    buf_fini(&command);
    rig_end(&r);
}

/* A splice that is based on another version of the value changes nothing. */
TEST(pieces, a_splice_of_another_version_is_refused)
{
    struct rig r;
    rig_begin(&r);
    (void)rig_do(&r, "put k 12345678");
    struct store_splice splice = {.base = 2, .head = 4, .tail = 2};
    const struct kv_op op = {.type = KV_OP_PUT,
                             .put = {.key = bytes_of("k"),
                                     .value = bytes_of("-"),
                                     .splice = &splice}};
    EXPECT_INT(rig_op(&r, &op), ST_OK);
    EXPECT_TEXT(rig_do(&r, "get k"), "k=1234-78 c2 m3 v2; count 1");
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);
    splice = (struct store_splice){.base = 3, .head = 6, .tail = 2};
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);
    splice = (struct store_splice){.base = 3, .head = UINT64_MAX, .tail = 2};
    EXPECT_INT(rig_op(&r, &op), ST_BUSY);
    EXPECT_INT(store_revision(r.store), 3);
    rig_end(&r);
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

/* etcd's hash, watches and compares all use whole values, however those are
 * stored. */
TEST(pieces, others_see_whole_values)
{
    struct rig r, plain;
    struct buf value = {0};
    struct rig_watch w;
    rig_begin(&r);
    rig_begin(&plain);
    rig_watch(&r, &w, "k", "", 0, false);
    for (int i = 0; i < 4; i++) {
        fill(&value, 200000);
        (void)write_value(&r, "k", &value);
        const struct kv_op op = {.type = KV_OP_PUT, .put = put_of("k", &value)};
        EXPECT_INT(rig_op(&plain, &op), ST_OK);
        if (i == 1) {
            (void)rig_do(&r, "compact 3");
            (void)rig_do(&plain, "compact 3");
        }
    }
    rig_deliver(&r);
    EXPECT(strlen(rig_heard(&w)) > 0);
    rig_deliver(&plain);
    EXPECT_INT(hash_kv(&r), hash_kv(&plain));
    const struct kv_compare same = {.keys.key = bytes_of("k"),
                                    .target = KV_COMPARE_VALUE,
                                    .value = buf_bytes(&value)};
    const struct kv_txn_spec txn = {.compares = &same, .compares_count = 1};
    EXPECT_INT(rig_txn(&r, &txn), ST_OK);
    EXPECT(r.outcome.txn->succeeded);
    rig_unwatch(&r, &w);
    buf_fini(&value);
    rig_end(&r);
    rig_end(&plain);
}

/* Danger: compacting a file that grew line by line reads it once per line, and
 * delays other flushes. */
TEST(pieces, a_compaction_reads_lists)
{
    struct rig r;
    struct buf value = {0};
    rig_begin(&r);
    fill(&value, MB);
    for (int i = 0; i < 200; i++) {
        fill(&value, 10);
        (void)write_value(&r, "log", &value);
    }
    rig_deliver(&r);
    rig_flush(&r);
    EXPECT_INT(rig_compact(&r, store_revision(r.store)), ST_OK);
    rig_flush(&r);
    EXPECT_INT(store_swept_revision(r.store), store_revision(r.store));
    expect_whole(&r, "log", &value, 0);
    buf_fini(&value);
    rig_end(&r);
}

/* Flips one bit of the value in the store's file. */
static void damage(const struct rig *r, const struct buf *value)
{
    char path[600];
    struct buf file = {0};
    (void)snprintf(path, sizeof path, "%s/data.mdb", r->path);
    const int fd = open(path, O_RDWR | O_CLOEXEC);
    const off_t size = lseek(fd, 0, SEEK_END);
    must(size > 0);
    must(pread(fd, buf_extend(&file, (size_t)size), (size_t)size, 0) == size);
    const uint8_t *at =
        memmem(file.data, file.size, value->data + value->size / 2, 64);
    must(at != NULL);
    const uint8_t byte = at[0] ^ 1;
    must(pwrite(fd, &byte, 1, at - file.data) == 1);
    must(close(fd) == 0);
    buf_fini(&file);
}

/* Danger: hashes use only the stored checksums of large values, and never read
 * their bytes. */
TEST(pieces, every_hash_finds_a_damaged_piece)
{
    static const enum store_hash_kind kinds[] = {
        STORE_HASH_KV, STORE_HASH_KV_AT, STORE_HASH_STATE, STORE_HASH_ALL};
    struct rig r;
    struct buf value = {0};
    rig_begin(&r);
    fill(&value, MB);
    (void)write_value(&r, "k", &value);
    rig_settle(&r);
    damage(&r, &value);
    for (size_t i = 0; i < count_of(kinds); i++) {
        struct store_hasher *h;
        struct store_hash got;
        EXPECT_INT(store_hasher_begin(r.store, kinds[i], 0, &h, &r.fault),
                   ST_OK);
        EXPECT_INT(store_hasher_run(h, &got, &r.fault), ST_CORRUPT);
        store_hasher_free(h);
    }
    buf_fini(&value);
    rig_end(&r);
}

/* A move copies no chunks. Unreferenced chunks are freed, even during a
 * defragmentation. */
TEST(pieces, moves_deletions_and_smaller_files)
{
    struct rig r;
    struct buf value = {0};
    struct store_defragment *d;
    rig_begin(&r);
    const uint64_t empty = used(&r);
    fill(&value, 2 * MB);
    (void)write_value(&r, "a", &value);
    const uint64_t before = used(&r);
    EXPECT_INT(store_defragment_begin(r.store, &d, &r.fault), ST_OK);
    (void)rig_do(&r, "move a b");
    fill(&value, 10);
    (void)write_value(&r, "b", &value);
    rig_flush(&r);
    EXPECT_INT(store_defragment_copy(d, &r.fault), ST_OK);
    (void)rig_do(&r, "move b c");
    rig_flush(&r);
    while (store_defragment_take(d)) {
        EXPECT_INT(store_defragment_follow(d, &r.fault), ST_OK);
    }
    EXPECT_INT(store_defragment_switch(d, &r.fault), ST_OK);
    store_defragment_free(d);
    EXPECT(used(&r) < before + (64 << 10));
    expect_whole(&r, "c", &value, 0);
    const uint32_t hash = rig_hash(&r);
    rig_restart(&r);
    EXPECT_INT(rig_hash(&r), hash);
    (void)rig_do(&r, "del c");
    (void)rig_do(&r, "put d 1");
    (void)rig_do(&r, "compact %lld", (long long)store_revision(r.store));
    rig_deliver(&r);
    EXPECT(used(&r) < empty + (64 << 10));
    buf_fini(&value);
    rig_end(&r);
}
