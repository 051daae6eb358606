/* Declares `keelfs mount`, for the command table. */
#ifndef CMD_MOUNT_COMMANDS_H
#define CMD_MOUNT_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(mount);
CTL_FLAGS(mount);

#endif
