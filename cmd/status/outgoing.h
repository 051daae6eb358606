/* Tests those connections from this machine to the members that no report
 * covers. */
#ifndef CMD_STATUS_OUTGOING_H
#define CMD_STATUS_OUTGOING_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

/* A closed client port is only a note, unless the list `endpoints` has it. */
void outgoing_check(const struct machine *m, const char *endpoints,
                    struct overview *o);

#endif
