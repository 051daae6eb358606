/* The elections in `keelfs status`. */
#ifndef CMD_STATUS_ELECTIONS_H
#define CMD_STATUS_ELECTIONS_H

#include "admin/status/overview.h"
#include "cmd/local/local_machine.h"

/* Warns of each election that is enabled here but has no candidate. */
void elections_check(const struct machine *m, struct overview *o);
/* Warns of each service that runs here without the election that other machines
 * hold for it. */
void elections_check_missing(const struct machine *m, struct overview *o);
void elections_print(const struct overview *o);

#endif
