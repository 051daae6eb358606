/* The bookkeeping of bins, and the conversion of a file to them. */

#include "lib/base/prng.h"
#include "store/backend/bins.h"
#include "store/backend/defragment.h"
#include "store/internal.h"
#include "store/layout.h"
#include "tests/store/rig.h"

#define PAGE_ROOM 4080u

static void put(struct rig *r, struct prng *chance, unsigned number,
                size_t size)
{
    static uint8_t value[9000];
    char key[32];
    (void)snprintf(key, sizeof key, "/%05u", number);
    prng_fill(chance, value, size);
    const struct kv_op op = {.type = KV_OP_PUT,
                             .put = {.key = bytes_of(key),
                                     .value = {value, size},
                                     .keep_lease = number % 3 == 0}};
    EXPECT_INT(rig_op(r, &op), ST_OK);
}

static void compact(struct rig *r, int64_t revision)
{
    EXPECT_INT(rig_compact(r, revision), ST_OK);
    rig_deliver(r);
    rig_settle(r);
}

static uint64_t charged_bytes(const struct rig *r)
{
    struct store_stats stats;
    store_stats(r->store, &stats);
    return stats.charged_bytes;
}

/* Returns the number of rows with a place, and checks the tree's total. */
static size_t count_places(const struct store *s, int tree)
{
    struct tree_cursor c = {0};
    size_t count = 0;
    uint64_t bytes = 0;
    EXPECT_INT(tree_cursor_open(&c, &s->view.trees[tree], NULL), ST_OK);
    EXPECT_INT(tree_cursor_seek(&c, BYTES_NONE, NULL), ST_OK);
    while (!c.at_end) {
        struct row row = c.row, from_map = c.row;
        count += row.place != 0;
        bytes += row.place != 0 ? row.value.size - sizeof row.place : 0;
        EXPECT_INT(row_take_value(&s->view.bins, &row, BINS_VERIFY, NULL),
                   ST_OK);
        EXPECT_INT(row_take_value(&s->view.bins, &from_map, BINS_READ, NULL),
                   ST_OK);
        EXPECT(from_map.value.data == row.value.data);
        EXPECT_INT(tree_cursor_next(&c, NULL), ST_OK);
    }
    tree_cursor_close(&c);
    EXPECT_INT(s->state.local.bins.bytes[tree], bytes);
    return count;
}

/* Checks store-S50, and returns the number of values in bins. */
static size_t check_bins(const struct store *s)
{
    size_t entries = 0, live_before = PAGE_ROOM;
    struct bin b = {.number = 0};
    for (;;) {
        EXPECT_INT(bin_seek(&s->view.bins, b.number + 1, BIN_FROM, &b, NULL),
                   ST_OK);
        if (b.number == 0) {
            break;
        }
        size_t live = 0;
        for (size_t at = 0; at < b.entries.size; at += BIN_ENTRY_SIZE) {
            live += bin_entry_at(&b, at).size;
            entries++;
        }
        EXPECT(live_before + live > PAGE_ROOM);
        live_before = live;
    }
    EXPECT_INT(entries, count_places(s, TREE_CURRENT) +
                            count_places(s, TREE_HISTORY) +
                            count_places(s, TREE_LEASES));
    return entries;
}

TEST(bins, list_exactly_the_values_of_the_rows_and_stay_half_full)
{
    static const size_t largest[] = {300, 1500, 9000};
    struct rig r;
    struct prng chance;
    prng_init(&chance, test_seed());
    rig_begin(&r);
    r.format = STORE_FORMAT_MAX;
    for (unsigned round = 1; round <= 45; round++) {
        for (unsigned i = 0; i < 40; i++) {
            put(&r, &chance, (unsigned)prng_below(&chance, 200),
                prng_below(&chance, largest[round % count_of(largest)]));
        }
        (void)rig_do(&r, "del /%05u", (unsigned)prng_below(&chance, 200));
        rig_flush(&r);
        if (round % 4 == 0) {
            compact(&r, store_revision(r.store) - 50);
            rig_restart(&r);
        }
        EXPECT(check_bins(r.store) > 0);
    }
    (void)rig_do(&r, "del / to=+");
    compact(&r, store_revision(r.store));
    EXPECT_INT(check_bins(r.store), 0);
    rig_end(&r);
}

TEST(bins, are_found_when_they_outnumber_the_slots_of_the_cache)
{
    struct rig r;
    struct prng chance;
    prng_init(&chance, test_seed());
    rig_begin(&r);
    const unsigned count = count_of(r.store->view.bin_cache.slots) + 100;
    for (unsigned i = 0; i < count; i++) {
        put(&r, &chance, 3 * i + 1, PAGE_ROOM - 100);
    }
    rig_flush(&r);
    EXPECT_INT(check_bins(r.store), count);
    rig_end(&r);
}

/* Calls `meanwhile` between the copy and the switch. */
static void defragment(struct rig *r, bool converts,
                       void (*meanwhile)(struct rig *r))
{
    struct store_defragment *d;
    EXPECT_INT(store_defragment_begin(r->store, &d, &r->fault), ST_OK);
    if (converts) {
        store_defragment_convert(d);
    }
    EXPECT_INT(store_defragment_copy(d, &r->fault), ST_OK);
    if (meanwhile != NULL) {
        meanwhile(r);
    }
    while (store_defragment_take(d)) {
        EXPECT_INT(store_defragment_follow(d, &r->fault), ST_OK);
    }
    const uint32_t hash = rig_hash(r);
    EXPECT_INT(store_defragment_switch(d, &r->fault), ST_OK);
    store_defragment_free(d);
    EXPECT_INT(rig_hash(r), hash);
}

static void rewrite_some(struct rig *r)
{
    struct prng chance;
    prng_init(&chance, r->index);
    for (unsigned i = 0; i < 50; i++) {
        put(r, &chance, i, 600);
    }
    compact(r, store_revision(r->store) - 10);
}

TEST(bins, only_a_conversion_changes_the_layout_of_a_file)
{
    struct rig r;
    rig_begin_binned(&r, 0);
    rewrite_some(&r);
    r.options.binned_size_min = STORE_BINNED_SIZE_MIN;
    rig_restart(&r);
    EXPECT(!store_is_blank(r.store));
    defragment(&r, false, rewrite_some);
    EXPECT_INT(check_bins(r.store), 0);

    defragment(&r, true, rewrite_some);
    EXPECT_INT(check_bins(r.store), 60); /* 50 keys, and 10 old versions */
    r.options.binned_size_min = 0;
    rig_restart(&r);
    defragment(&r, false, rewrite_some);
    EXPECT_INT(check_bins(r.store), 60);
    rig_end(&r);
}

/* A defragmented file without bins is as small as that layout gets. */
TEST(bins, a_conversion_takes_no_more_of_the_quota)
{
    static const size_t sizes[] = {128, 600, 1900, 2100, 4000, 4100};
    struct prng chance;
    prng_init(&chance, test_seed());
    for (size_t k = 0; k < count_of(sizes); k++) {
        struct rig r;
        rig_begin_binned(&r, 0);
        r.format = STORE_FORMAT_MAX;
        for (unsigned i = 0; i < 500; i++) {
            put(&r, &chance, i, sizes[k]);
        }
        rig_flush(&r);
        defragment(&r, false, NULL);
        const uint64_t before = charged_bytes(&r);
        defragment(&r, true, NULL);
        EXPECT_INT(check_bins(r.store), 500);
        EXPECT(charged_bytes(&r) <= before);
        rig_end(&r);
    }
}

/* With fourfold flushes, a burst of large writes takes over 300 MiB. */
TEST(bins, flushes_grow_only_with_enough_memory)
{
    const uint64_t mib = 1 << 20, keys = 100000, room = 2048 * mib;
    EXPECT_INT(flush_scale_for(keys, room, 256 * mib), 1);
    EXPECT_INT(flush_scale_for(keys, room, 1024 * mib), 2);
    EXPECT_INT(flush_scale_for(keys, room, 8192 * mib), 4);
    EXPECT_INT(flush_scale_for(keys, 100 * mib, 8192 * mib), 1);
    EXPECT_INT(flush_scale_for(1000, room, 8192 * mib), 1);
}
