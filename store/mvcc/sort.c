/* Orders of items. Items that compare equal stay in key order. */

#include "store/mvcc/sort.h"

#include "lib/base/must.h"
#include "store/mvcc/steps.h"

bool sort_is_needed(enum kv_sort_target target, enum kv_sort_order order)
{
    return target != KV_SORT_KEY || order == KV_SORT_DESCEND;
}

static int by_number(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int compare(enum kv_sort_target target, const struct kv_item *x,
                   const struct kv_item *y)
{
    switch (target) {
    case KV_SORT_KEY:
        return bytes_compare(x->key, y->key);
    case KV_SORT_VERSION:
        return by_number(x->version, y->version);
    case KV_SORT_CREATE:
        return by_number(x->create_revision, y->create_revision);
    case KV_SORT_MOD:
        return by_number(x->mod_revision, y->mod_revision);
    case KV_SORT_VALUE:
        return bytes_compare(x->value, y->value);
    }
    must_not_reach("check_txn() knows all targets");
}

/* Merge sort: items come in key order, and equal ones stay in it. */
struct kv_item *sort_items(const struct store *s, struct arena *a,
                           struct kv_item *items, size_t count,
                           const struct kv_range_spec *spec)
{
    const enum kv_sort_target by = spec->sort_target;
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
                     (descends ? compare(by, &from[right], &from[left])
                               : compare(by, &from[left], &from[right])) <= 0);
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
