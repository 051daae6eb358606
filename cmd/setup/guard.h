/* `keelfs guard`, which the systemd units run (docs/operations/OUTAGES.md). */
#ifndef CMD_SETUP_GUARD_H
#define CMD_SETUP_GUARD_H

#include "cmd/local/local_machine.h"

/* Unmounts the service's mounts that no process serves, and clears the
 * immutable attribute of its mount points. */
void guard_remove(const struct machine *m, const char *unit);

#endif
