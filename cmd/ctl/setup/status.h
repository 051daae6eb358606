/* `keelfs status`, and the machines' states for `keelfs machine list`. */
#ifndef CMD_CTL_SETUP_STATUS_H
#define CMD_CTL_SETUP_STATUS_H

#include "cmd/flags/args.h"

extern const struct ctl_flag ctl_status_flags[];
int ctl_status(const struct args *a);

/* Prints lines that each begin with a machine's ID. The line of a machine with
 * a problem gets its state as a further column. */
void status_print_list(const struct args *a, const char *lines);

#endif
