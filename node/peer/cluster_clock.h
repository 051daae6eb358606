/* The cluster's clock, from which commit times come: the median of the members'
 * wall clocks. A minority with wrong clocks therefore has no effect on the
 * history.
 *
 * Each member asks the others for their time once per second. It uses its own
 * clock unless more than half of all members are known to be ahead of it, or
 * more than half to be behind it.
 *
 *   TOPIC_CLOCK_REQUEST   u64 the sender's monotonic clock, in nanoseconds
 *   TOPIC_CLOCK_RESPONSE  u64 as in the request, u64 Unix time in nanoseconds
 *
 * This file reads no clock. All functions use the time that was last passed to
 * cluster_clock_read(). */
#ifndef NODE_PEER_CLUSTER_CLOCK_H
#define NODE_PEER_CLUSTER_CLOCK_H

#include "lib/base/buf.h"
#include "node/peer/topic.h"

struct cluster_clock;

/* send() returns false if the member cannot receive the message now. */
struct cluster_clock *cluster_clock_new(bool (*send)(void *arg, uint64_t to,
                                                     struct buf *take),
                                        void *arg);
void cluster_clock_free(struct cluster_clock *c); /* NULL is fine */

/* Returns the cluster's Unix time, given this machine's monotonic clock and
 * wall clock. */
int64_t cluster_clock_read(struct cluster_clock *c, int64_t now_ns,
                           int64_t wall_ns);
/* Call this regularly, with the IDs of all other members. */
void cluster_clock_tick(struct cluster_clock *c, const uint64_t *others,
                        size_t count);
/* Ignores a malformed message. */
void cluster_clock_receive(struct cluster_clock *c, uint64_t from, enum topic t,
                           struct bytes body);
/* See node_clock_error_s(). */
int64_t cluster_clock_error_s(const struct cluster_clock *c);

#endif
