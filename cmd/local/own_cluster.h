/* Keeps a command that can act only on this machine's cluster from doing so
 * when --endpoints names another one. */
#ifndef CMD_LOCAL_OWN_CLUSTER_H
#define CMD_LOCAL_OWN_CLUSTER_H

#include "cmd/flags/args.h"

/* Ends the process unless the endpoints belong to this machine's cluster.
 * Endpoints that this machine's files list need no request. */
void own_cluster_check(const struct args *a);

#endif
