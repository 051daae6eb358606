/* Sorts the items of a long range. Items are added slice by slice, and are
 * sorted and returned in steps, so that no call takes much longer than reading
 * a slice. The calls come in this order:
 *
 * add, step until true, add, ..., step(last) until true, next, next, ...
 *
 * The sort is stable. With a limit, the sorter retains at most twice the
 * result's items plus two slices, and at most twice the result's bytes plus 8
 * MiB. It never retains more than 32 MiB beyond the result. */
#ifndef API_SERVICES_SORTED_H
#define API_SERVICES_SORTED_H

#include "lib/kv/types.h"

struct api_sorted;

/* Uses the spec's sort target, sort order, limit and keys_only. */
struct api_sorted *api_sorted_new(const struct kv_range_spec *spec);
/* Copies the items. */
void api_sorted_add(struct api_sorted *s, const struct kv_item *items,
                    size_t count);
/* Does a bounded amount of work, and returns false if it must be called again.
 * `last` means that no more items will be added. */
bool api_sorted_step(struct api_sorted *s, bool last);
/* Returns true if items were dropped because of the limit. */
bool api_sorted_has_cut(const struct api_sorted *s);
/* Returns the size of the retained keys, values and attributes. */
uint64_t api_sorted_bytes(const struct api_sorted *s);
/* Returns the next item, or false at the end. The item's bytes are valid until
 * the next call. */
bool api_sorted_next(struct api_sorted *s, struct kv_item *ret);
void api_sorted_free(struct api_sorted *s); /* accepts NULL */

#endif
