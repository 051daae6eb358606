/* Sorting a range's items as etcd's requests ask for it. */
#ifndef STORE_MVCC_SORT_H
#define STORE_MVCC_SORT_H

#include "lib/base/arena.h"
#include "lib/kv/types.h"

struct store;

/* Whether key order, in which items are found, is not what was asked for.
 * Another target with no order means ascending. */
bool sort_is_needed(enum kv_sort_target target, enum kv_sort_order order);
/* Items come in key order; equal ones stay in it, whichever way is sorted, so
 * that every node answers the same (and as etcd does for a few items).  What is
 * returned lies where they were, or in the arena. */
struct kv_item *sort_items(const struct store *s, struct arena *a,
                           struct kv_item *items, size_t count,
                           const struct kv_range_spec *spec);

#endif
