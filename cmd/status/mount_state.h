/* What this machine's mounts have left in their state directories: the data of
 * failed saves, and the holders of locks that they have paused or killed. */
#ifndef CMD_STATUS_MOUNT_STATE_H
#define CMD_STATUS_MOUNT_STATE_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

void mount_state_check(const struct machine *m, struct overview *o);
/* Names the processes that a dead keelfs has left paused. It needs no state
 * directory. */
void mount_state_check_abandoned(struct overview *o);

#endif
