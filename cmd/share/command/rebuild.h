/* Turns the cluster's definitions into commands. */
#ifndef CMD_SHARE_COMMAND_REBUILD_H
#define CMD_SHARE_COMMAND_REBUILD_H

#include "cmd/share/cluster/definition.h"

/* Appends a space and the flag that gives the setting this value. */
void rebuild_put_flag(struct buf *to, const struct recorded_setting *setting,
                      const char *value);
/* Appends a space, the flag and its value. */
void rebuild_put_text(struct buf *to, const char *flag, const char *value);
/* Prints the commands that give this machine the cluster's shares. They go to
 * stderr, because scripts search the output for this machine's shares. */
void rebuild_print(void);

#endif
