/* Tests those connections from this machine to the members that no report
 * covers. */
#ifndef CMD_STATUS_OUTGOING_H
#define CMD_STATUS_OUTGOING_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

void outgoing_check(const struct machine *m, struct overview *o);

#endif
