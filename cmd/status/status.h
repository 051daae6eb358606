/* `keelfs status`, and the machines' states for `keelfs machine list`. */
#ifndef CMD_STATUS_STATUS_H
#define CMD_STATUS_STATUS_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

extern const struct ctl_flag ctl_status_flags[];
int ctl_status(const struct args *a);

/* Asks the members, and checks the local mount. The caller frees *ret. */
void status_collect(const struct args *a, struct overview *ret);
/* Asks the members once. Returns false, with an empty overview, if this machine
 * is not set up. */
bool status_glance(struct overview *ret);
/* For `keelfs join`: see elections_check_missing(). */
void status_warn_of_elections(const struct machine *m);

#endif
