/* The items of a long range in the order that was asked for: kept as they come,
 * sorted and given back in steps, so that nothing here takes much longer than
 * a slice.
 *
 *   add --step until true--> add ... --step(last) until true--> next, next ...
 *
 * Items that compare equal stay in the order in which they came.  With a limit
 * no more than twice that is kept, in number and in bytes, and two slices or
 * 8 MiB; and never more than 32 MiB beside it.
 */
#ifndef API_SERVICES_SORTED_H
#define API_SERVICES_SORTED_H

#include "lib/kv/types.h"

struct api_sorted;

/* Of asked: the order, the limit, keys_only. */
struct api_sorted *api_sorted_new(const struct kv_range_spec *asked);
/* Copies them. */
void api_sorted_add(struct api_sorted *s, const struct kv_item *items,
                    size_t count);
/* False: call it again. last: nothing will be added. */
bool api_sorted_step(struct api_sorted *s, bool last);
/* The limit has cut something off. */
bool api_sorted_has_cut(const struct api_sorted *s);
/* Of the keys, values and attributes that are kept. */
uint64_t api_sorted_bytes(const struct api_sorted *s);
/* False: that was all.  Its bytes are there until the next call. */
bool api_sorted_next(struct api_sorted *s, struct kv_item *ret);
void api_sorted_free(struct api_sorted *s); /* NULL is fine */

#endif
