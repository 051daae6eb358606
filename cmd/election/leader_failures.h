/* The records from which `keelfs status` learns that an elected service fails
 * (admin/deploy/leaders.h). They share a lease, which is renewed only while a
 * machine pauses after a failure, or leads without a success so far. They
 * therefore vanish when the election ends. The election itself does not depend
 * on them, so these functions return no errors. */
#ifndef CMD_ELECTION_LEADER_FAILURES_H
#define CMD_ELECTION_LEADER_FAILURES_H

#include "cmd/election/elected_unit.h"

#define FAILURES_RENEW_NS (4 * SECOND_NS)

/* Renews the service's records, and returns whether it may have any. */
bool failures_renew(const struct elected_unit *u, struct service *c);
/* Records this machine's last failure. */
void failures_add(const struct elected_unit *u, struct service *c,
                  const char *text);
enum failures_scope { FAILURES_OWN, FAILURES_ALL };
void failures_delete(const struct elected_unit *u, struct service *c,
                     enum failures_scope scope);

#endif
