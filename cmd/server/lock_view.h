/* The holders and waiters of locks, for `keelfs locks` and the web page. */
#ifndef CMD_SERVER_LOCK_VIEW_H
#define CMD_SERVER_LOCK_VIEW_H

#include "api/view.h"

/* Appends a keelfspb.ViewResponse with the claims that the caller may see, and
 * at most `limit` of them unless that is 0. */
enum status lock_view_write(struct api_view *v, size_t limit,
                            struct buf *to) MUST_USE;

#endif
