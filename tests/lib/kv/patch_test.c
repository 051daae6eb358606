/* Finding, checking and applying patches. */

#include <stdio.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "lib/kv/patch.h"
#include "tests/support/test.h"

#define MB ((size_t)1 << 20)

static struct prng prng;
static struct buf old, value;

static void add_random(struct buf *to, size_t size)
{
    prng_fill(&prng, buf_extend(to, size), size);
}

static void add_old(size_t from, size_t to)
{
    buf_append(&value, (struct bytes){old.data + from, to - from});
}

static void begin(size_t size)
{
    prng_init(&prng, test_seed());
    add_random(&old, size);
}

/* Returns the number of new bytes in the patch, which must give `value`. */
static size_t finish(void)
{
    struct kv_patch p = {0};
    struct buf got = {0};
    size_t fresh = value.size;
    if (kv_patch_find(buf_bytes(&old), buf_bytes(&value), &p)) {
        fresh = p.fresh.size;
        EXPECT(kv_patch_fits(buf_bytes(&p.ranges),
                             (struct kv_patch_sizes){old.size, fresh, p.kept}));
        kv_patch_apply(buf_bytes(&p.ranges), buf_bytes(&old),
                       buf_bytes(&p.fresh), &got);
        EXPECT(bytes_equal(buf_bytes(&got), buf_bytes(&value)));
    }
    kv_patch_fini(&p);
    buf_fini(&got);
    buf_fini(&old);
    buf_fini(&value);
    old = value = (struct buf){0};
    return fresh;
}

TEST(patch, distant_changes_cost_their_bytes)
{
    begin(MB);
    add_old(0, MB);
    for (size_t at = 24; at < MB; at += 100000) {
        value.data[at] ^= 1;
    }
    EXPECT(finish() <= 24 + 11);
}

TEST(patch, insertions_and_deletions_cost_their_bytes)
{
    begin(MB);
    add_random(&value, 7);
    add_old(0, 100000);
    add_old(100333, 500000);
    add_random(&value, 40000);
    add_old(500000, 600000);
    add_old(900000, 990000);
    add_random(&value, 1);
    EXPECT(finish() <= 40008);
}

/* Danger: a short match far ahead makes everything before it unusable. */
TEST(patch, a_moved_block_costs_only_itself)
{
    begin(MB);
    add_old(0, 100000);
    add_old(900000, 930000);
    add_old(100000, 900000);
    add_old(930000, MB);
    EXPECT(finish() <= 30000);
}

TEST(patch, text_with_similar_lines)
{
    char line[80];
    for (unsigned i = 0; i < 20000; i++) {
        const int size = snprintf(line, sizeof line,
                                  "host-%u.example.org IN A 10.0.0.1\n", i);
        const struct bytes text = {(const uint8_t *)line, (size_t)size};
        buf_append(&old, text);
        buf_append(&value, i % 3000 == 7 ? bytes_of("; removed\n") : text);
    }
    EXPECT(finish() < 1000);
}

TEST(patch, unrelated_values_have_none)
{
    begin(MB);
    add_random(&value, MB);
    EXPECT_INT(finish(), MB);
}

/* Random pieces of a value that has runs of zeros, in any order. */
TEST(patch, any_patch_gives_the_value)
{
    for (unsigned round = 0; round < 100; round++) {
        prng_init(&prng, test_seed() + round);
        for (int i = 0; i < 8; i++) {
            add_random(&old, 1 + (size_t)prng_below(&prng, 9000));
            buf_resize(&old, old.size + (size_t)prng_below(&prng, 3000));
        }
        for (int i = 0; i < 12; i++) {
            const size_t from = (size_t)prng_below(&prng, old.size);
            add_old(from,
                    from + (size_t)prng_below(&prng, old.size - from) / 4);
            add_random(&value, 1 + (size_t)prng_below(&prng, 50));
        }
        (void)finish();
    }
}

TEST(patch, ranges_must_fit)
{
    static const struct {
        const char *ranges;
        struct kv_patch_sizes sizes;
        bool fits;
    } cases[] = {
        {"\1\2\3\4\5\6", {16, 5, 9}, true},
        {"\1\2\3\4\5\6", {15, 5, 9}, false},
        {"\1\2\3\4\5\6", {16, 4, 9}, false},
        {"\1\2\3\4\5\6", {16, 5, 8}, false},
        {"\1\2\3\4\5", {16, 5, 3}, false},
        {"", {16, 5, 0}, false},
        {"\1\xff\xff\xff\xff\xff\xff\xff\xff\xff\1\2", {16, 5, 2}, false},
    };
    for (size_t i = 0; i < count_of(cases); i++) {
        EXPECT_INT(kv_patch_fits(bytes_of(cases[i].ranges), cases[i].sizes),
                   cases[i].fits);
    }
    struct kv_patch p = {0};
    for (uint64_t i = 0; i <= KV_PATCH_RANGES_MAX; i++) {
        kv_patch_keep(&p, 2 * i, 1);
        if (i + 1 >= KV_PATCH_RANGES_MAX) {
            EXPECT_INT(kv_patch_fits(buf_bytes(&p.ranges),
                                     (struct kv_patch_sizes){MB, 0, p.kept}),
                       i < KV_PATCH_RANGES_MAX);
        }
    }
    kv_patch_fini(&p);
}
