/* Keeps a copy of a machine from acting as the original (lib/pki/copy.h). */
#ifndef CMD_CTL_SETUP_ORIGINAL_H
#define CMD_CTL_SETUP_ORIGINAL_H

#include "cmd/ctl/setup/machine.h"

/* Ends the process if this machine belongs to a cluster, and another machine
 * with the same key is running. */
void original_check(const struct machine *m);

#endif
