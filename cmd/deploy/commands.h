/* Declares `keelfs deploy` and `keelfs agent`, for the command table. */
#ifndef CMD_DEPLOY_COMMANDS_H
#define CMD_DEPLOY_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(deploy);
CTL_FLAGS(deploy);
CTL_COMMAND(agent_add);
CTL_FLAGS(agent_add);
CTL_COMMAND(agent_run);
CTL_FLAGS(agent_run);
CTL_COMMAND(agent_remove);

#endif
