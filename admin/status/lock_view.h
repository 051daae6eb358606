/* The holders and waiters of locks, for `keelfs locks` and the web page. */
#ifndef ADMIN_STATUS_LOCK_VIEW_H
#define ADMIN_STATUS_LOCK_VIEW_H

#include "admin/status/lock_claims.h"
#include "admin/status/view_reader.h"

/* Adds all claims. It sets is_partial if it leaves out those that the reader
 * may not read, or file locks that would take too much memory. */
enum status lock_view_read(struct view_reader from,
                           struct lock_claims *claims) MUST_USE;
/* Appends a keelfspb.ViewResponse with the settled claims, and at most `limit`
 * of them unless that is 0. */
void lock_view_write(const struct lock_claims *claims, size_t limit,
                     struct buf *to);

#endif
