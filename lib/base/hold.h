/* Decides whether the holder of a lock may run. A mount, a lock keeper, `keelfs
 * lock` and an elected unit all ask this one function. Each has its own way to
 * find the holder's processes, and to pause or end them.
 *
 *     RUNNING <-> EXCUSED -> PAUSED -> RUNNING       any state -> LOST
 *     RUNNING -> PAUSED
 *
 * The module reads no clock. All times are by one that counts a suspension. */
#ifndef LIB_BASE_HOLD_H
#define LIB_BASE_HOLD_H

#include <stdint.h>

#include "lib/base/time_units.h"

/* How long a job may take to set up addresses and routes, after it has brought
 * an interface up again. */
#define HOLD_GRACE_NS (10 * SECOND_NS)

enum hold_state {
    HOLD_RUNNING, /* the lease is certain to be valid */
    /* The lease may expire, but the holder runs on, because it may be the job
     * that has taken the network down and will bring it up again. */
    HOLD_EXCUSED,
    HOLD_PAUSED, /* until the lease is renewed, or known to be lost */
    HOLD_LOST    /* the holder must be ended */
};

struct hold_rules {
    int64_t margin_ns; /* the holder stops this long before the lease can end */
    int64_t grace_ns;  /* HOLD_GRACE_NS, or 0 if nothing excuses the holder */
    bool pauses;       /* otherwise the holder is ended */
};

struct hold_lease {
    /* When the last confirmed renewal was sent. The reply's time would be too
     * late, since the cluster has counted from some moment in between. */
    int64_t sent_ns;
    int64_t ttl_ns;
};

struct hold_facts {
    int64_t now_ns;
    struct hold_lease lease;
    bool is_offline; /* on purpose (offline.h) */
    bool is_lost;    /* the cluster has said so */
};

struct hold {
    enum hold_state state;
    /* While the holder may run: when it must stop, unless a fact changes. The
     * caller may leave that to a timer in another process, so a holder counts
     * as stopped from then on. */
    int64_t stops_ns;
    int64_t excused_until_ns;
};

/* The state of a holder that has just got its lock, or that another process has
 * looked after so far. */
static inline struct hold hold_start(bool is_paused)
{
    return (struct hold){.state = is_paused ? HOLD_PAUSED : HOLD_RUNNING,
                         .stops_ns = INT64_MAX};
}

static inline bool hold_may_run(struct hold h)
{
    return h.state == HOLD_RUNNING || h.state == HOLD_EXCUSED;
}

/* Call it whenever a fact has changed, and at h.stops_ns. */
struct hold hold_next(struct hold h, struct hold_rules r, struct hold_facts f);

#endif
