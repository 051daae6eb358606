/* Grants a lease, and renews it whenever the event loop runs, even while
 * another request waits. */
#ifndef CMD_SERVICE_LEASE_KEEPER_H
#define CMD_SERVICE_LEASE_KEEPER_H

#include "cmd/service/service.h"

struct lease_keeper {
    /* Set by the caller. `timeout_ms` limits one renewal. on_renewal() gets the
     * result of each: ST_LEASE_NOT_FOUND if the lease has ended. */
    struct service *service;
    int64_t ttl_s, period_ns, timeout_ms;
    void (*on_renewal)(struct lease_keeper *k, enum status st);

    int64_t id; /* 0 if there is no lease */
    /* When the last acknowledged request was sent, by job_now_ns(). */
    int64_t confirmed_ns;

    /* The fields below are private to lease_keeper.c. */
    struct kv_lease renewal;
    struct loop_timer *timer;
    int64_t sent_ns; /* 0 unless a renewal is in flight */
    bool has_warned;
};

/* Grants a lease unless there is one, and renews it from now on. */
enum status lease_keeper_start(struct lease_keeper *k,
                               struct fault *reterr) MUST_USE;
bool lease_keeper_is_running(const struct lease_keeper *k);
/* Ends the renewals. Call this or the next function before service_close(). */
void lease_keeper_stop(struct lease_keeper *k);
/* Ends the renewals, and revokes the lease if there is one. */
enum status lease_keeper_revoke(struct lease_keeper *k,
                                struct fault *reterr) MUST_USE;

#endif
