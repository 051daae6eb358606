/* Default endpoints and certificates for client commands, from
 * /etc/keelfs/client.env, which only root can read. */
#ifndef CMD_LOCAL_CLIENT_DEFAULTS_H
#define CMD_LOCAL_CLIENT_DEFAULTS_H

#include "cmd/flags/args.h"
#include "lib/base/buf.h"

/* Sets from client.env each flag that neither the command line nor the
 * environment has set. Does nothing if that file cannot be read. */
void defaults_apply(struct args *a);

/* Returns true if the command uses the certificate of a mount-only machine, and
 * the directory with this key is above the prefix that the machine mounts. */
bool defaults_is_above_prefix(struct bytes key);

#endif
