/* Proposing large values (node/replica/large_values.c). */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"
#include "tests/node/rig.h"

#define SIZE 60000u /* more than four of the rig's chunks */

/* Returns a string of that size, which the caller frees. */
static char *text_of(size_t size, char first)
{
    char *text = xmalloc(size + 1);
    for (size_t i = 0; i < size; i++) {
        text[i] = (char)('a' + (i * 7 + i / 997) % 26);
    }
    text[0] = first;
    text[size] = '\0';
    return text;
}

static void start(struct rig *r)
{
    *r = (struct rig){.large_bytes_min = 1000};
    rig_start(r);
    rig_settle(r);
}

static void expect_stored(struct rig *r, const char *key, const char *value)
{
    struct kv_item item;
    struct store_results *results = store_results_new();
    struct kv_range_result got;
    struct fault fault;
    const struct kv_range_spec spec = {.keys.key = bytes_of(key)};
    EXPECT(kv_peek(r->kv, bytes_of(key), &item));
    EXPECT_INT(item.value_size, strlen(value));
    EXPECT_INT(store_range(r->store, &spec, results, &got, &fault), ST_OK);
    EXPECT(bytes_equal(got.items[0].value, bytes_of(value)));
    store_results_free(results);
}

static size_t largest_entry(const struct rig *r)
{
    size_t largest = 0;
    for (size_t i = 0; i < r->disk.count; i++) {
        const struct payload *p = r->disk.list[i].payload;
        largest = p != NULL && p->size > largest ? p->size : largest;
    }
    return largest;
}

/* Danger: one entry of 64 MiB delays all other entries, and heartbeats. */
TEST(large, a_value_comes_in_pieces_and_at_one_revision)
{
    struct rig r;
    struct rig_put large, small;
    char *value = text_of(SIZE, 'A');
    start(&r);
    rig_put(&r, &large, "/large", value);
    rig_put(&r, &small, "/small", "1");
    rig_turn(&r);
    /* One sync covers the chunk and the small write. */
    EXPECT_INT(replica_calls(r.replica), 3);
    EXPECT_INT(replica_stagings(r.replica), 1);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /small OK @2\nput /large OK @3\n");
    EXPECT(largest_entry(&r) < 11000);
    expect_stored(&r, "/large", value);
    rig_crash(&r);
    rig_start(&r);
    rig_settle(&r);
    expect_stored(&r, "/large", value);
    free(value);
    rig_end(&r);
}

/* Puts a large value whose first chunk takes took_ns, while another client is
 * active. */
static void put_beside_another(struct rig *r, struct rig_put *large,
                               const char *value, int64_t took_ns)
{
    struct rig_put small;
    start(r);
    rig_put(r, large, "/large", value);
    rig_put(r, &small, "/small", "1");
    rig_turn(r);
    r->clock.now_ns += took_ns;
    rig_settle(r);
    EXPECT_TEXT(rig_trace(r), "put /small OK @2\n");
}

/* Danger: each step of another client's operation waits for a chunk. That made
 * writing a small file thirty times slower during a large write. */
TEST(large, others_have_their_turn_between_two_pieces)
{
    static const int64_t took_ns = 2000000;
    struct rig r;
    struct rig_put large;
    char *value = text_of(SIZE, 'A');
    put_beside_another(&r, &large, value, took_ns);
    EXPECT_INT(replica_stagings(r.replica), 1);
    EXPECT_INT(replica_next_deadline(r.replica), r.clock.now_ns + took_ns);
    r.clock.now_ns += took_ns;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /large OK @3\n");

    rig_put(&r, &large, "/large",
            value + 1); /* much later, without other clients */
    r.clock.now_ns += 1000000000;
    rig_turn(&r);
    r.clock.now_ns += took_ns;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /large OK @4\n");
    free(value);
    rig_end(&r);
}

/* Danger: on a fast disk, another client's write waits for a chunk's sync and
 * then for its own. */
TEST(large, a_piece_goes_along_with_another_write)
{
    static const int64_t took_ns = 500000;
    struct rig r;
    struct rig_put large, small;
    char *value = text_of(SIZE, 'A');
    put_beside_another(&r, &large, value, took_ns);
    const size_t entries = r.disk.count;
    r.clock.now_ns = replica_next_deadline(r.replica) - 1;
    rig_settle(&r);
    EXPECT_INT(r.disk.count, entries);
    rig_put(&r, &small, "/small", "2");
    rig_turn(&r);
    EXPECT_INT(replica_calls(r.replica), 3); /* one of them is the chunk */
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /small OK @3\nput /large OK @4\n");
    expect_stored(&r, "/large", value);
    free(value);
    rig_end(&r);
}

/* Danger: two large writes mistake each other's chunks for other clients'
 * calls, and both pause. */
TEST(large, two_do_not_wait_for_each_other)
{
    struct rig r;
    struct rig_put puts[2];
    char *value = text_of(SIZE, 'A');
    start(&r);
    rig_put(&r, &puts[0], "/1", value);
    rig_put(&r, &puts[1], "/2", value);
    rig_turn(&r);
    r.clock.now_ns += 2000000;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /1 OK @2\nput /2 OK @3\n");
    free(value);
    rig_end(&r);
}

/* Danger: after the disk stalled for seconds during a chunk, the pause is
 * equally long, and the call times out before the next chunk. */
TEST(large, a_rest_is_short)
{
    struct rig r;
    struct rig_put large;
    char *value = text_of(SIZE, 'A');
    put_beside_another(&r, &large, value, 3000000000);
    r.clock.now_ns += 100000000;
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /large OK @3\n");
    free(value);
    rig_end(&r);
}

/* Danger: both splices are based on the old value, and the second one gets its
 * tail from the first. */
TEST(large, two_that_change_one_value_at_once)
{
    struct rig r;
    struct rig_put one, two;
    char *first = text_of(5000, 'A');
    char *second = text_of(4000, 'B');
    char *third = text_of(4500, 'C');
    start(&r);
    rig_put(&r, &one, "/k", first);
    rig_settle(&r);
    rig_put(&r, &one, "/k", second);
    rig_put(&r, &two, "/k", third);
    rig_settle(&r);
    EXPECT_TEXT(rig_trace(&r), "put /k OK @2\nput /k OK @3\nput /k OK @4\n");
    expect_stored(&r, "/k", third);
    free(first);
    free(second);
    free(third);
    rig_end(&r);
}

/* Danger: writing a large file times out after a minute, because its chunks
 * wait for a flush that the full disk refuses. */
TEST(large, a_full_disk_is_said_to_who_waits_for_the_next_piece)
{
    struct rig r;
    struct rig_put put;
    struct fault fault;
    char key[16];
    char *value = text_of(SIZE, 'A');
    start(&r);
    rig_put(&r, &put, "/small", "1");
    rig_settle(&r);
    struct store_flush *f = replica_flush_begin(r.replica, true);
    EXPECT(f != NULL);
    for (int i = 0; strstr(rig_trace(&r), " OK @") != NULL; i++) {
        EXPECT(i < 200);
        (void)snprintf(key, sizeof key, "/%d", i);
        rig_put(&r, &put, key, value);
        rig_settle(&r);
    }
    EXPECT_INT(replica_stagings(r.replica), 1); /* one waits for the flush */
    replica_set_disk_full(r.replica, true);
    rig_settle(&r);
    EXPECT(strstr(rig_trace(&r), " NO_SPACE @") != NULL);
    replica_set_disk_full(r.replica, false);
    EXPECT_INT(store_flush_run(f, &fault), ST_OK);
    EXPECT_INT(store_flush_end(r.store, f, &fault), ST_OK);
    rig_put(&r, &put, "/later", value);
    rig_settle(&r);
    EXPECT(strstr(rig_trace(&r), " OK @") != NULL);
    free(value);
    rig_end(&r);
}

/* A canceled call leaves staged chunks that have no owner. */
TEST(large, what_was_given_up_goes)
{
    struct rig r;
    struct rig_put put;
    struct store_staging left;
    char *value = text_of(SIZE, 'A');
    start(&r);
    rig_put(&r, &put, "/k", value);
    rig_turn(&r);
    rig_save_one(&r);
    rig_save_one(&r);
    kv_cancel(r.kv, &put.txn.call);
    rig_settle(&r);
    free(value);
    EXPECT_TEXT(rig_trace(&r), "put /k CANCELED @0\n");
    EXPECT(store_idlest_staging(r.store, &left));
    EXPECT(left.size < SIZE);
    rig_pass(&r, 300);
    EXPECT(!store_idlest_staging(r.store, &left));
    EXPECT_INT(store_revision(r.store), 1);
    rig_end(&r);
}

/* Danger: abandoned values are dropped too slowly, and fill the store. */
TEST(large, all_that_was_given_up_goes)
{
    struct rig r;
    struct rig_put put;
    struct store_staging left;
    char *value = text_of(SIZE, 'A');
    start(&r);
    for (int i = 0; i < 5; i++) {
        rig_put(&r, &put, "/k", value);
        rig_turn(&r);
        rig_save_one(&r);
        rig_save_one(&r);
        kv_cancel(r.kv, &put.txn.call);
        rig_settle(&r);
        rig_pass(&r, 10);
    }
    free(value);
    EXPECT(store_idlest_staging(r.store, &left));
    rig_pass(&r, 420);
    EXPECT(!store_idlest_staging(r.store, &left));
    rig_end(&r);
}

/* Appends to the value that has that revision. */
static void append(struct rig *r, struct rig_put *p, const char *more,
                   int64_t revision, uint64_t size)
{
    static struct kv_compare same;
    same = (struct kv_compare){.keys.key = bytes_of("/k"),
                               .target = KV_COMPARE_MOD,
                               .number = revision};
    rig_put(r, p, "/k", more);
    p->op.put.behind = revision;
    p->op.put.behind_size = size;
    p->txn.spec.compares = &same;
    p->txn.spec.compares_count = 1;
}

/* Danger: appending a line to a log file costs as much as writing the whole
 * file. */
TEST(large, what_is_appended_is_all_that_is_sent)
{
    struct rig r;
    struct rig_put put;
    char *value = text_of(SIZE, 'A');
    char *whole = xmalloc(SIZE + 6);
    start(&r);
    struct kv_status status;
    kv_status(r.kv, &status);
    EXPECT_INT(status.behind_min, 1000);
    rig_put(&r, &put, "/k", value);
    rig_settle(&r);
    append(&r, &put, "line\n", 2, SIZE);
    rig_settle(&r);
    EXPECT(put.txn.result.succeeded);
    EXPECT(r.disk.list[r.disk.count - 1].payload->size < 150);
    (void)snprintf(whole, SIZE + 6, "%sline\n", value);
    expect_stored(&r, "/k", whole);
    append(&r, &put, "late\n", 2, SIZE); /* it has changed since */
    rig_settle(&r);
    EXPECT(!put.txn.result.succeeded);
    expect_stored(&r, "/k", whole);
    rig_crash(&r);
    rig_start(&r);
    rig_settle(&r);
    expect_stored(&r, "/k", whole);
    free(value);
    free(whole);
    rig_end(&r);
}

/* Danger: two distant changes cost all the bytes between them. The second time,
 * the new bytes are too many for one entry. */
TEST(large, distant_changes_are_all_that_is_sent)
{
    struct rig r;
    struct rig_put put;
    char *value = text_of(SIZE, 'A');
    start(&r);
    rig_put(&r, &put, "/k", value);
    rig_settle(&r);
    value[5] = value[SIZE / 2] = value[SIZE - 5] = '!';
    rig_put(&r, &put, "/k", value);
    rig_settle(&r);
    EXPECT(r.disk.list[r.disk.count - 1].payload->size < 150);
    expect_stored(&r, "/k", value);
    memset(value + 1000, '?', 21000);
    memset(value + SIZE / 2, '?', 21000);
    const size_t entries = r.disk.count;
    rig_put(&r, &put, "/k", value);
    rig_settle(&r);
    EXPECT_INT(r.disk.count - entries, 5 + 1);
    rig_crash(&r);
    rig_start(&r);
    rig_settle(&r);
    expect_stored(&r, "/k", value);
    free(value);
    rig_end(&r);
}
