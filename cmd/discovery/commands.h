/* Declares this folder's commands, for the command table. */
#ifndef CMD_DISCOVERY_COMMANDS_H
#define CMD_DISCOVERY_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(leader);
CTL_COMMAND(lock_or_fence);
CTL_COMMAND(locks);
CTL_COMMAND(register);
CTL_FLAGS(register);
CTL_COMMAND(render);
CTL_FLAGS(render);

#endif
