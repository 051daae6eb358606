/* Declares `keelfs share` and `keelfs sharing`, for the command table. */
#ifndef CMD_SHARE_COMMANDS_H
#define CMD_SHARE_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(share);
CTL_FLAGS(share);
CTL_COMMAND(sharing);

#endif
