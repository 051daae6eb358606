/* The shares of a directory, for the web page. They are read from the verdicts
 * and records on that directory (lib/kv/trial.h), so the view works in any
 * cluster, and for each user who may read the directory. */
#ifndef ADMIN_STATUS_SHARE_VIEW_H
#define ADMIN_STATUS_SHARE_VIEW_H

#include "admin/status/view_reader.h"

/* Appends a keelfspb.ViewResponse. `directory` is a key that ends with "/". */
enum status share_view_write(struct view_reader from, const char *directory,
                             struct buf *to) MUST_USE;

#endif
