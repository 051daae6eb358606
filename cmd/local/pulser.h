/* Sends a mount-only machine's pulses (admin/status/pulse.h) from the event
 * loop. They replace its periodic renewals for as long as a member counts them
 * and finds nothing to renew. */
#ifndef CMD_LOCAL_PULSER_H
#define CMD_LOCAL_PULSER_H

#include "admin/status/pulse.h"
#include "client/client.h"

/* renew() is called on the loop when the machine must call the enrollment port.
 * `started_ns` is when the mount began. */
struct pulser *pulser_new(struct loop *loop, struct client *client,
                          int64_t started_ns, void (*renew)(void *arg),
                          void *arg);
void pulser_free(struct pulser *p);

/* Any thread may call the following functions. */

/* Takes the result of a renewal. The pulses pause if its `files` is 0. */
void pulser_follow(struct pulser *p, const struct pulse *renewal,
                   int64_t interval_s);
/* Returns the time between two pulses, or 0 while they pause. */
int64_t pulser_interval_s(struct pulser *p);
/* Sets whether the pulses report that no enrollment port can be reached. They
 * stop doing so after a renewal, or if the client port fails too. */
void pulser_set_blocked(struct pulser *p, bool is_blocked);

#endif
