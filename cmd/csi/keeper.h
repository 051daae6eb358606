/* The keeper holds copies of supervisors' descriptors, so that their mounts
 * outlive them. It never uses a descriptor, and so needs no privilege. */
#ifndef CMD_CSI_KEEPER_H
#define CMD_CSI_KEEPER_H

#include <stdint.h>

/* Serves DIR/keeper.sock until a termination signal, and after that for as long
 * as it has the only copy of a set. It closes a set that no supervisor has
 * claimed for timeout_ns. A failure to start ends the process. */
void keeper_run(const char *dir, int64_t timeout_ns);

#endif
