/* Carries the time of the last run of a timer with Persistent=yes from one
 * leader to the next.
 *
 * systemd keeps that time in a stamp file, and makes up a missed run when the
 * timer starts. On a standby, the timer elapses too, and sets its stamp
 * although the service is skipped. So the leader copies its stamp into the
 * cluster, and a new leader restarts its timer with that copy. */
#ifndef CMD_ELECTION_TIMER_STAMP_H
#define CMD_ELECTION_TIMER_STAMP_H

#include "cmd/election/elected_unit.h"

struct timer_stamp {
    const char *timer; /* the unit's name; NULL if there is no such timer */
    enum { STAMP_UNREAD, STAMP_FOLLOWED, STAMP_DENIED } state;
    int64_t stored_ns; /* the Unix time in the cluster's copy, or 0 */
};

/* Call this from the beginning of a term to its end. A request that fails is
 * repeated in the next call, unless it was denied. `has_run` says that the
 * service has started in this term, which is too late to make up a run. */
void timer_stamp_sync(struct timer_stamp *s, const struct elected_unit *u,
                      struct service *cluster, bool has_run);

#endif
