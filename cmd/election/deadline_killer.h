/* A process that kills the elected service a twentieth of the TTL after the
 * fence's deadline. It needs neither systemd nor the election's other
 * processes. systemd ends it with them, so each step that may have to stop the
 * service starts its own. */
#ifndef CMD_ELECTION_DEADLINE_KILLER_H
#define CMD_ELECTION_DEADLINE_KILLER_H

#include <sys/types.h>

#include "cmd/election/elected_unit.h"

/* Call this before any thread starts, and before this process becomes a
 * subreaper. `fence` is the process that renews the lock, or 0 if it has ended.
 * Returns a descriptor for killer_release(), or -1 after a warning. */
int killer_start(struct elected_unit *u, pid_t fence);
/* Lets the process end once the service has stopped. */
void killer_release(const struct elected_unit *u, int killer);
/* How much later than that twentieth the kill may come. */
int64_t killer_delay_ns(const struct elected_unit *u);

#endif
