/* Checks that the systemd units of a deployed service run. */
#ifndef CMD_DEPLOY_AGENT_UNIT_HEALTH_H
#define CMD_DEPLOY_AGENT_UNIT_HEALTH_H

#include "cmd/local/units.h"
#include "lib/base/fault.h"

/* A zeroed struct is ready for use. */
struct unit_health {
    struct units daemons; /* as of the last check */
    /* Their runs at that time, if the check has passed. Otherwise empty. */
    struct buf runs;
    struct arena arena;
};
void unit_health_fini(struct unit_health *h);

/* Asks systemd about the units, whose names are separated by spaces. ST_BUSY
 * means that one is starting or stopping. */
enum status unit_health_check(struct unit_health *h, const char *names,
                              struct fault *reterr) MUST_USE;
/* Whether the last check has passed, and no unit has ended or started since.
 * This starts no process. */
bool unit_health_is_unchanged(const struct unit_health *h);

/* Appends the names of the service's units that are in use now. Fails if there
 * is none. */
enum status unit_health_choose(const char *service, struct buf *to,
                               struct fault *reterr) MUST_USE;

#endif
