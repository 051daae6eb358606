/* The fixes of problems are written for a host with systemd. */
#ifndef ADMIN_STATUS_REMEDIES_H
#define ADMIN_STATUS_REMEDIES_H

#include "lib/base/arena.h"

/* In the container image, returns the fix with the steps for a container or a
 * pod. Elsewhere it returns `fix`. */
const char *remedy_adapt(struct arena *arena, const char *fix);

#endif
