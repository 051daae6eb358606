/* The overview of a cluster that has no enrollment port, from etcd's API. */
#ifndef CMD_STATUS_API_OVERVIEW_H
#define CMD_STATUS_API_OVERVIEW_H

#include "admin/status/overview.h"
#include "cmd/flags/args.h"

/* Ends the process if nothing can be checked. Without --endpoints, only a
 * local keelfs server counts. */
void api_overview_collect(const struct args *a, int64_t timeout_ms,
                          struct overview *ret);

#endif
