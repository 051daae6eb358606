/* Orders of items. Items that compare equal stay in key order. */

#include "store/mvcc/sort.h"

#include "lib/base/must.h"
#include "store/mvcc/steps.h"

bool sort_is_needed(enum kv_sort_target target, enum kv_sort_order order)
{
    return target != KV_SORT_KEY || order == KV_SORT_DESCEND;
}

static int by_key(const void *a, const void *b)
{
    const struct kv_item *x = a;
    const struct kv_item *y = b;
    return bytes_compare(x->key, y->key);
}

static int by_number(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int by_version(const void *a, const void *b)
{
    const struct kv_item *x = a;
    const struct kv_item *y = b;
    return by_number(x->version, y->version);
}

static int by_create(const void *a, const void *b)
{
    const struct kv_item *x = a;
    const struct kv_item *y = b;
    return by_number(x->create_revision, y->create_revision);
}

static int by_mod(const void *a, const void *b)
{
    const struct kv_item *x = a;
    const struct kv_item *y = b;
    return by_number(x->mod_revision, y->mod_revision);
}

static int by_value(const void *a, const void *b)
{
    const struct kv_item *x = a;
    const struct kv_item *y = b;
    return bytes_compare(x->value, y->value);
}

static int (*comparison(enum kv_sort_target target))(const void *, const void *)
{
    switch (target) {
    case KV_SORT_KEY:
        return by_key;
    case KV_SORT_VERSION:
        return by_version;
    case KV_SORT_CREATE:
        return by_create;
    case KV_SORT_MOD:
        return by_mod;
    case KV_SORT_VALUE:
        return by_value;
    }
    unreachable("check_txn() knows all targets");
}

/* Merge sort: items come in key order, and equal ones stay in it. */
struct kv_item *sort_items(const struct store *s, struct arena *a,
                           struct kv_item *items, size_t count,
                           const struct kv_range_spec *spec)
{
    int (*const compare)(const void *, const void *) =
        comparison(spec->sort_target);
    const bool descends = spec->sort_order == KV_SORT_DESCEND;
    struct kv_item *from = items;
    struct kv_item *to = count < 2 ? NULL : arena_get(a, count * sizeof *items);
    for (size_t width = 1; width < count; width *= 2) {
        for (size_t low = 0; low < count; low += 2 * width) {
            const size_t middle = low + width < count ? low + width : count;
            const size_t high =
                low + 2 * width < count ? low + 2 * width : count;
            size_t left = low;
            size_t right = middle;
            for (size_t i = low; i < high; i++) {
                const bool take_left =
                    left < middle &&
                    (right == high ||
                     (descends ? compare(&from[right], &from[left])
                               : compare(&from[left], &from[right])) <= 0);
                to[i] = from[take_left ? left++ : right++];
                (void)!steps_pass(s, i % 8 == 0);
            }
        }
        struct kv_item *swap = from;
        from = to;
        to = swap;
    }
    return from;
}
