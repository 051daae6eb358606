/* `keelfs status`, and the machines' states for `keelfs machine list`. */
#ifndef CMD_STATUS_STATUS_H
#define CMD_STATUS_STATUS_H

#include "admin/status/overview.h"
#include "cmd/flags/args.h"

extern const struct ctl_flag ctl_status_flags[];
int ctl_status(const struct args *a);

/* Asks the members, and checks the local mount. The caller frees *ret. */
void status_collect(const struct args *a, struct overview *ret);
/* Returns the state of the machine whose ID begins the line. */
enum machine_state status_of_machine(const struct overview *o,
                                     const char *line);

#endif
