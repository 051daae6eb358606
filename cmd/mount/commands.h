/* Declares `keelfs mount`, for the command table. */
#ifndef CMD_MOUNT_COMMANDS_H
#define CMD_MOUNT_COMMANDS_H

#include "cmd/ctl/commands.h"

/* The start of the mount's last error if the cluster refuses its credentials.
 */
#define MOUNT_REFUSED "access to the cluster was refused"

CTL_COMMAND(mount);
CTL_FLAGS(mount);

#endif
