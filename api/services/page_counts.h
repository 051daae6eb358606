/* Remembers how many keys follow the last pages that were returned.
 *
 * A RangeResponse counts all keys of its range, whatever the limit. A client
 * that lists a range page by page, as Kubernetes does, would therefore make the
 * member count the rest of the range for each page. But the next page starts
 * after the last key of the previous one, at the same revision, so its count is
 * already known. */
#ifndef API_SERVICES_PAGE_COUNTS_H
#define API_SERVICES_PAGE_COUNTS_H

#include "api/internal.h"

/* Notes that `rest` keys of the range follow the key `last` at that revision.
 * Does nothing unless `spec` is a request for a page. */
void api_page_counts_add(struct api *a, const struct kv_range_spec *spec,
                         int64_t revision, struct bytes last, int64_t rest);
/* Returns the number of keys in the range of a page, or 0 if unknown. */
int64_t api_page_counts_find(const struct api *a,
                             const struct kv_range_spec *spec) MUST_USE;
void api_page_counts_free(struct api *a);

#endif
