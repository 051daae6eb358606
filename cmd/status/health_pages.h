/* Asks the members' /health pages. A member can know a leader and still serve
 * no request, and etcd's Status does not show that. */
#ifndef CMD_STATUS_HEALTH_PAGES_H
#define CMD_STATUS_HEALTH_PAGES_H

#include "admin/status/overview.h"

/* Asks each voter that is up and has the field "pages_at" in its report. */
void health_pages_check(struct overview *o, int64_t timeout_ms);

#endif
