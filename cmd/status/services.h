/* Accounts for each share, election, agent, registration and rendered file that
 * is enabled or running on this machine.
 *
 * All facts come from `systemctl show`. A running process reports through its
 * status text (cmd/common/systemd.h). An empty text means no known fault,
 * because processes outlive an upgrade. Nothing is stored, so a warning ends
 * with its cause. */
#ifndef CMD_STATUS_SERVICES_H
#define CMD_STATUS_SERVICES_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

/* Fills o->services, and adds their problems. */
void services_check(const struct machine *m, struct overview *o);
void services_print(const struct overview *o);

#endif
