/* The reads from which api_options.view computes a view of the web page.
 *
 * That function runs on a fiber, so a read waits without blocking the loop. If
 * the client has gone, every read fails with ST_CANCELED. */
#ifndef API_VIEW_H
#define API_VIEW_H

#include "lib/kv/kv.h"

struct api_view;

/* Names the keys that the view may reveal, for the access log. Call it first.
 */
void api_view_announce(struct api_view *v, struct kv_keys keys);
/* From now on, the reads have the member's rights instead of the caller's. The
 * view must then show only what api_view_may_read() allows. */
void api_view_use_own_rights(struct api_view *v);
/* Fails with ST_DENIED, or with the reason why the caller is not known. */
enum status api_view_may_read(struct api_view *v, struct kv_keys keys) MUST_USE;
bool api_view_is_root(struct api_view *v);

/* The results are borrowed until the next read. */
enum status api_view_range(struct api_view *v, struct kv_range_spec spec,
                           struct kv_range_result *ret,
                           int64_t *ret_revision) MUST_USE;
/* With the ID 0, lists all leases in a linearizable read. Otherwise it lists
 * the keys of that lease, as this member's replica has them. */
enum status api_view_lease(struct api_view *v, int64_t id,
                           struct kv_lease_result *ret) MUST_USE;

#endif
