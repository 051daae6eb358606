/* Prints the commands that give a machine back the services that it last
 * reported (admin/status/service_report.h). */
#ifndef CMD_SETUP_FORMER_SERVICES_H
#define CMD_SETUP_FORMER_SERVICES_H

#include "cmd/setup/provision.h"

/* For the replacement of a removed machine. */
void former_services_print(const char *report);

/* For the other members after a restore on `i`, each with a new token. See
 * struct restoration for `members`. Returns false if there are none. */
bool former_members_print(const struct provision *i, const struct buf *members,
                          int64_t token_ttl_s);

#endif
