/* `keelfs share --stop`. It ends a share on this machine, or with --directory
 * some of its paths. The files stay. */
#ifndef CMD_SHARE_COMMAND_STOP_H
#define CMD_SHARE_COMMAND_STOP_H

#include "cmd/flags/args.h"

void stop_share(const struct args *a, const char *name);

#endif
