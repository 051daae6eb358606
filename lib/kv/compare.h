/* Evaluates a transaction's compare against one key. */
#ifndef LIB_KV_COMPARE_H
#define LIB_KV_COMPARE_H

#include "lib/kv/types.h"

static inline bool compare_order_holds(enum kv_compare_result wanted, int order)
{
    switch (wanted) {
    case KV_COMPARE_EQUAL:
        return order == 0;
    case KV_COMPARE_GREATER:
        return order > 0;
    case KV_COMPARE_LESS:
        return order < 0;
    case KV_COMPARE_NOT_EQUAL:
        return order != 0;
    }
    return false;
}

static inline bool compare_holds(const struct kv_compare *c,
                                 const struct kv_item *item)
{
    int64_t number = 0;
    switch (c->target) {
    case KV_COMPARE_VERSION:
        number = item->version;
        break;
    case KV_COMPARE_CREATE:
        number = item->create_revision;
        break;
    case KV_COMPARE_MOD:
        number = item->mod_revision;
        break;
    case KV_COMPARE_VALUE:
        return compare_order_holds(c->result,
                                   bytes_compare(item->value, c->value));
    case KV_COMPARE_LEASE:
        number = item->lease;
        break;
    }
    return compare_order_holds(c->result,
                               number < c->number ? -1 : number > c->number);
}

/* A missing key compares as if all its numbers were zero.  Every compare of its
 * value fails. */
static inline bool compare_holds_absent(const struct kv_compare *c)
{
    static const struct kv_item zeros;
    return c->target != KV_COMPARE_VALUE && compare_holds(c, &zeros);
}

#endif
