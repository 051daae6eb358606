/* Finds the directories in which mounts show a role's keys to all local users
 * (lib/kv/role_keys.h). */
#ifndef CMD_STATUS_EXPOSED_H
#define CMD_STATUS_EXPOSED_H

#include "cmd/service/service.h"

/* Appends a line for each such directory at, above or below the prefix. It
 * reads the roles, so it needs the role root. */
enum status exposed_list(struct service *c, const struct args *a,
                         struct bytes prefix, struct buf *to,
                         struct fault *reterr) MUST_USE;

#endif
