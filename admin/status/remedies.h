/* The fixes of problems are written for a host with systemd. */
#ifndef ADMIN_STATUS_REMEDIES_H
#define ADMIN_STATUS_REMEDIES_H

#include "admin/status/overview.h"

/* In the container image, returns the fix with the steps for a container or a
 * pod. For a cluster that was set up by hand, it has that cluster's steps.
 * Otherwise this returns `fix`. */
const char *remedy_adapt(struct overview *o, const char *fix);

#endif
