/* Sorted ranges, compared with qsort() for many sizes, step counts and
 * limits. */

#include "api/services/sorted.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/must.h"
#include "lib/base/prng.h"
#include "tests/support/test.h"

struct made {
    struct kv_item item;
    char key[24], value[24];
    enum kv_sort_target target;
    bool descending;
};

static int compare(const void *a, const void *b)
{
    const struct made *x = a, *y = b;
    const struct kv_item *i = &x->item, *j = &y->item;
    int64_t order = 0;
    switch (x->target) {
    case KV_SORT_KEY:
        order = strcmp(x->key, y->key);
        break;
    case KV_SORT_VERSION:
        order = i->version - j->version;
        break;
    case KV_SORT_CREATE:
        order = i->create_revision - j->create_revision;
        break;
    case KV_SORT_MOD:
        order = i->mod_revision - j->mod_revision;
        break;
    case KV_SORT_VALUE:
        order = bytes_compare(bytes_of(x->value), bytes_of(y->value));
        break;
    }
    order = x->descending ? -order : order;
    order = order == 0 ? strcmp(x->key, y->key) : order;
    return (order > 0) - (order < 0);
}

/* Values agree in their first eight bytes, or are shorter. */
static void make(struct made *m, size_t at, struct prng *p)
{
    (void)snprintf(m->key, sizeof m->key, "key%07zu", at);
    (void)snprintf(m->value, sizeof m->value,
                   prng_below(p, 4) == 0 ? "%u" : "\xff\x01same%06u",
                   (unsigned)prng_below(p, 1000));
    m->item = (struct kv_item){.version = (int64_t)prng_below(p, 5),
                               .create_revision = -(int64_t)at,
                               .mod_revision = (int64_t)prng_below(p, 100000)};
}

/* Feeds slices of random size and runs steps between them, as
 * api/services/range.c does. */
static void run(const struct kv_range_spec *asked, size_t count, uint64_t seed)
{
    struct prng p;
    prng_init(&p, seed);
    struct made *list = xcalloc(count + 1, sizeof *list);
    struct kv_item *items = xcalloc(count + 1, sizeof *items);
    for (size_t i = 0; i < count; i++) {
        make(&list[i], i, &p);
        list[i].target = asked->sort_target;
        list[i].descending = asked->sort_order == KV_SORT_DESCEND;
        items[i] = list[i].item;
        items[i].key = bytes_of(list[i].key);
        items[i].value = bytes_of(list[i].value);
    }
    struct api_sorted *s = api_sorted_new(asked);
    for (size_t at = 0, size; at < count; at += size) {
        size = 1 + prng_below(&p, 2048);
        size = size < count - at ? size : count - at;
        api_sorted_add(s, &items[at], size);
        while (!api_sorted_step(s, false)) {
        }
        EXPECT(asked->limit == 0 || asked->limit == INT64_MAX ||
               api_sorted_bytes(s) <=
                   (2 * (uint64_t)asked->limit + 2 * 2048) * 32);
    }
    while (!api_sorted_step(s, true)) {
    }
    qsort(list, count, sizeof *list, compare);
    const size_t limit = asked->limit > 0 ? (size_t)asked->limit : count;
    EXPECT(api_sorted_has_cut(s) == (count > limit));
    for (size_t i = 0; i < count && i < limit; i++) {
        struct kv_item got;
        EXPECT(api_sorted_next(s, &got));
        EXPECT(bytes_equal(got.key, bytes_of(list[i].key)));
        EXPECT(bytes_equal(got.value, asked->keys_only
                                          ? BYTES_NONE
                                          : bytes_of(list[i].value)));
    }
    struct kv_item none;
    EXPECT(!api_sorted_next(s, &none));
    EXPECT_INT(api_sorted_bytes(s), 0);
    api_sorted_free(s);
    free(items);
    free(list);
}

TEST(sorted, is_what_qsort_says)
{
    static const size_t counts[] = {0, 1, 2, 3, 1000, 2049, 40000};
    static const int64_t limits[] = {0, 1, 2, 999, 1000, 3000, INT64_MAX};
    uint64_t seed = 1;
    for (int target = KV_SORT_KEY; target <= KV_SORT_VALUE; target++) {
        for (size_t c = 0; c < count_of(counts); c++) {
            for (size_t l = 0; l < count_of(limits); l++, seed++) {
                const struct kv_range_spec asked = {
                    .sort_target = (enum kv_sort_target)target,
                    .sort_order =
                        seed % 2 == 0 ? KV_SORT_DESCEND : KV_SORT_ASCEND,
                    .keys_only = seed % 3 == 0,
                    .limit = limits[l]};
                run(&asked, counts[c], seed);
            }
        }
    }
}

/* A request for a few of many large values must succeed, without holding all
 * the others in memory. */
static void ask_for_last(int64_t limit, uint64_t kept_max)
{
    static uint8_t value[512 << 10];
    const struct kv_range_spec asked = {.sort_target = KV_SORT_MOD,
                                        .sort_order = KV_SORT_DESCEND,
                                        .limit = limit};
    struct api_sorted *s = api_sorted_new(&asked);
    for (int i = 1; i <= 500; i++) {
        const struct kv_item item = {.value = {value, sizeof value},
                                     .mod_revision = i};
        api_sorted_add(s, &item, 1);
        while (!api_sorted_step(s, false)) {
        }
        EXPECT(api_sorted_bytes(s) <= kept_max);
    }
    while (!api_sorted_step(s, true)) {
    }
    struct kv_item got;
    EXPECT(api_sorted_next(s, &got));
    EXPECT_INT(got.mod_revision, 500);
    for (int64_t i = 1; i < limit; i++) {
        EXPECT(api_sorted_next(s, &got));
    }
    EXPECT(!api_sorted_next(s, &got));
    api_sorted_free(s);
}

TEST(sorted, large_values_beyond_the_limit_are_not_kept)
{
    ask_for_last(1, 10 << 20);
    ask_for_last(128, (64 + 33) << 20);
}

/* A client that disconnects leaves the sort half done. */
TEST(sorted, can_be_dropped_at_any_time)
{
    static struct kv_item items[20000];
    const struct kv_range_spec asked = {.sort_target = KV_SORT_MOD,
                                        .limit = 2000};
    for (int steps = 0; steps < 30; steps++) {
        struct api_sorted *s = api_sorted_new(&asked);
        api_sorted_add(s, items, count_of(items));
        for (int i = 0; i < steps; i++) {
            (void)api_sorted_step(s, true);
        }
        api_sorted_free(s);
    }
}
