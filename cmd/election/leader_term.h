/* One machine's term as the leader of an elected service: starts the service,
 * watches it, and stops it when it has failed or a signal has arrived. */
#ifndef CMD_ELECTION_LEADER_TERM_H
#define CMD_ELECTION_LEADER_TERM_H

#include "cmd/election/elected_unit.h"

struct term_health {
    const char *command; /* "" if there is no check */
    int64_t fall;        /* failures in a row that end the term */
    int64_t grace_s;     /* after a start, until the check first passes */
};

void term_run(struct elected_unit *u, struct service *c,
              struct term_health health);

#endif
