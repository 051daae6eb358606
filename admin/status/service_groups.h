/* The services of all machines, merged from their reports (service_report.h).
 */
#ifndef ADMIN_STATUS_SERVICE_GROUPS_H
#define ADMIN_STATUS_SERVICE_GROUPS_H

#include "admin/status/overview.h"
#include "lib/base/omap.h"

/* The code of the problems that service_groups_diagnose() adds. */
#define SERVICE_FAILED_CODE "service_failed"

/* The machines that report the same row. */
struct service_group {
    struct omap_node node;
    struct service_row row;
    const struct machine_row **machines;
    size_t count, capacity;
    /* These are "" unless the row is a failure. */
    const char *text, *fix;
    const char *placed_fix; /* it also says on which machines to act */
};

/* Fills o->groups. Those of a service are adjacent, and failures come first. */
void service_groups_gather(struct overview *o);
/* Adds a problem for each failure on machines other than `except`, which may be
 * NULL. */
void service_groups_diagnose(struct overview *o, enum severity severity,
                             const struct machine_row *except);
bool service_groups_match(const struct service_group *a,
                          const struct service_group *b);
/* Appends at most o->names_max names, and returns the number of machines. */
size_t service_group_names(const struct overview *o,
                           const struct service_group *g,
                           const struct machine_row *except, struct buf *to);

/* Words a row's state, as in "possibly failing". */
const char *service_state_text(const char *state);
/* Words a row's code, as in "has failed to reload". */
const char *service_failure_verb(const char *code);

#endif
