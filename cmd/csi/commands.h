/* The commands of this folder, for the command table. */
#ifndef CMD_CSI_COMMANDS_H
#define CMD_CSI_COMMANDS_H

#include "cmd/ctl/commands.h"

CTL_COMMAND(csi);
CTL_FLAGS(csi);
CTL_COMMAND(keep);
CTL_FLAGS(keep);
CTL_COMMAND(secret);
CTL_FLAGS(secret);

#endif
