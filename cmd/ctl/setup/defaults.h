/* Default endpoints and certificates for client commands, from
 * /etc/keelfs/client.env, which only root can read. */
#ifndef CMD_CTL_SETUP_DEFAULTS_H
#define CMD_CTL_SETUP_DEFAULTS_H

#include "cmd/flags/args.h"

/* Sets from client.env each flag that neither the command line nor the
 * environment has set. Does nothing if that file cannot be read. */
void defaults_apply(struct args *a);

#endif
