/* A member's views of locks, shares and deployments, with the caller's rights.
 */
#ifndef CMD_SERVER_VIEWS_H
#define CMD_SERVER_VIEWS_H

#include "admin/status/overview_cache.h"
#include "api/view.h"

/* Each appends a keelfspb.ViewResponse. */

/* Lists at most `limit` claims, unless that is 0. */
enum status views_write_locks(struct api_view *v, size_t limit,
                              struct buf *to) MUST_USE;
enum status views_write_shares(struct api_view *v, const char *directory,
                               struct buf *to) MUST_USE;
/* `overview` may be NULL. */
enum status views_write_deployment(struct api_view *v,
                                   struct overview_cache *overview,
                                   const char *service,
                                   struct buf *to) MUST_USE;

#endif
