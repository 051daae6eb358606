/* The name of a share that has a path and no service. It is "path--" and what
 * `systemd-escape --path` prints: /etc/hosts has path--etc-hosts. */
#ifndef CMD_LOCAL_SHARE_NAME_H
#define CMD_LOCAL_SHARE_NAME_H

#include "lib/base/buf.h"

/* Appends the name. Returns false for "/", for a path with "." or "..", and for
 * one that is too long for a unit's name. */
bool share_name_of_path(const char *path, struct buf *to);
bool share_name_is_path(const char *name);
/* Appends what a user types for this share: its path, or else its name. Returns
 * the text of `to`. */
const char *share_name_put_argument(const char *name, struct buf *to);

#endif
