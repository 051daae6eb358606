/* Declares this folder's commands, for the command table. */
#ifndef CMD_ENABLE_COMMANDS_H
#define CMD_ENABLE_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(enable);
CTL_FLAGS(enable);
CTL_COMMAND(disable);

#endif
