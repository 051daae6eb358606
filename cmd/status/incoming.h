/* A machine cannot see its own firewall, so other members try to open a new
 * connection to this member's peer port. */
#ifndef CMD_STATUS_INCOMING_H
#define CMD_STATUS_INCOMING_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

/* Asks them in the background. The result belongs to the overview's arena. */
struct incoming *incoming_start(const struct machine *m, struct overview *o);
/* Waits for them, and warns of each one that cannot connect. */
void incoming_finish(struct incoming *first, struct overview *o);

#endif
