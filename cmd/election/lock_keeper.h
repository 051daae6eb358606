/* The command that keeps the file locks of a stopped mount. */
#ifndef CMD_ELECTION_LOCK_KEEPER_H
#define CMD_ELECTION_LOCK_KEEPER_H

#include "cmd/ctl/commands.h"

extern const struct ctl_flag ctl_lock_keeper_flags[];
int ctl_lock_keeper(const struct args *a);

#endif
