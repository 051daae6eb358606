/* How messages and commands name a share that has a path and no service.
 * cmd/local/share_name.h derives such a share's name. */
#ifndef ADMIN_STATUS_SHARE_ARGUMENT_H
#define ADMIN_STATUS_SHARE_ARGUMENT_H

#include "lib/base/buf.h"

#define SHARE_PATH_PREFIX "path--"

/* Whether this is the name of a share without a service, as "path--etc-hosts".
 */
bool share_name_is_path(const char *name);
/* Appends what a user types for this share: its path, or else its name. Returns
 * the text of `to`. */
const char *share_name_put_argument(const char *name, struct buf *to);

#endif
