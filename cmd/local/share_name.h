/* The name of a share that has a path and no service. It is "path--" and what
 * `systemd-escape --path` prints: /etc/hosts has path--etc-hosts. */
#ifndef CMD_LOCAL_SHARE_NAME_H
#define CMD_LOCAL_SHARE_NAME_H

#include "admin/status/share_argument.h"

/* Appends the name. Returns false for "/", for a path with "." or "..", and for
 * one that is too long for a unit's name. */
bool share_name_of_path(const char *path, struct buf *to);

#endif
