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

/* The same without waiting for a problem to pass. Returns false if systemd does
 * not respond. Appends the names of the services that the rows depend on, each
 * ended by a NUL. */
bool services_look(const struct machine *m, struct overview *o,
                   struct buf *daemons);
/* Returns the rows of this machine's mounts, followed by o->services. */
struct service_row *services_with_mounts(const struct machine *m,
                                         struct overview *o, size_t *ret_count);
/* Whether no machine reports anything, as in a cluster without systemd. */
bool services_are_unreported(const struct overview *o);
/* Prints o->groups, or without any, o->services. */
void services_print(const struct overview *o);

#endif
