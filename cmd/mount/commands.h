/* Declares `keelfs mount`, for the command table. */
#ifndef CMD_MOUNT_COMMANDS_H
#define CMD_MOUNT_COMMANDS_H

#include "cmd/ctl/commands.h"

/* The start of the mount's last error if the cluster refuses its credentials.
 */
#define MOUNT_REFUSED "access to the cluster was refused"

/* With --volume, a mount responds to SIGUSR2 with this field in a notification.
 * The value is "ok", or the reason why the cluster refuses the mount. */
#define MOUNT_ACCESS "X_ACCESS"
/* The name under which such a mount stores the descriptor of its cache. */
#define MOUNT_CACHE "cache"

CTL_COMMAND(mount);
CTL_FLAGS(mount);

#endif
