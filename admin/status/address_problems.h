/* The problems in which a member's address is at fault, and no firewall. A
 * result is true if the function has added one. */
#ifndef ADMIN_STATUS_ADDRESS_PROBLEMS_H
#define ADMIN_STATUS_ADDRESS_PROBLEMS_H

#include "admin/status/overview.h"

/* For a member that gives this machine no report. */
bool address_explains_absence(struct overview *o, const struct machine_row *m);
/* For a running member to which the members in the list `names` cannot connect.
 * With `is_still_open`, an older connection hides that until a restart. */
bool address_explains_link(struct overview *o, const struct machine_row *m,
                           const char *names, bool is_still_open);

/* Warns if this member advertises one of the machine's addresses, but listens
 * only on others. */
void address_check_listener(struct overview *o, const char *advertised_urls,
                            const char *listen_urls);

#endif
