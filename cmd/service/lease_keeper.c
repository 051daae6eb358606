#include "cmd/service/lease_keeper.h"

#include "cmd/common/job.h"
#include "cmd/ctl/message.h"

#define RETRY_NS (200 * MS_NS)

static void schedule(struct lease_keeper *k)
{
    const int64_t left_ns = k->confirmed_ns + k->period_ns - job_now_ns();
    loop_timer_at(k->timer, loop_now_ns() + (left_ns > 0 ? left_ns : 0));
}

static void renewed(struct kv_call *call)
{
    struct lease_keeper *k =
        container_of(call, struct lease_keeper, renewal.call);
    const int64_t sent_ns = k->sent_ns;
    const enum status st = call->status == ST_OK && k->renewal.result.ttl_s <= 0
                               ? ST_LEASE_NOT_FOUND
                               : call->status;
    k->sent_ns = 0;
    loop_stop(k->service->loop);
    if (k->timer == NULL) {
        return;
    }
    if (st == ST_OK) {
        k->confirmed_ns = sent_ns;
        schedule(k);
    } else if (st == ST_LEASE_NOT_FOUND) {
        k->id = 0;
    } else {
        loop_timer_at(k->timer, loop_now_ns() + RETRY_NS);
        if (!k->has_warned) {
            ctl_warn("cannot renew the lease: %s", status_text(st));
        }
    }
    k->has_warned = st != ST_OK;
    k->on_renewal(k, st);
}

static void renew(void *arg)
{
    struct lease_keeper *k = arg;
    k->sent_ns = job_now_ns();
    k->renewal = (struct kv_lease){
        .call = {.timeout_ms = k->timeout_ms, .done = renewed},
        .op = KV_LEASE_KEEPALIVE,
        .id = k->id};
    kv_lease(k->service->kv, &k->renewal);
}

enum status lease_keeper_start(struct lease_keeper *k, struct fault *reterr)
{
    enum status st = ST_OK;
    lease_keeper_stop(k);
    if (k->id == 0) {
        k->confirmed_ns = job_now_ns();
        st = service_lease(
            k->service,
            (struct kv_lease){.op = KV_LEASE_GRANT, .ttl_s = k->ttl_s}, &k->id,
            reterr);
    }
    if (st == ST_OK) {
        k->timer = loop_timer_new(k->service->loop, renew, k);
        schedule(k);
    }
    return st;
}

bool lease_keeper_is_running(const struct lease_keeper *k)
{
    return k->id != 0 && k->timer != NULL;
}

void lease_keeper_stop(struct lease_keeper *k)
{
    loop_timer_free(k->timer);
    k->timer = NULL;
    while (k->sent_ns != 0) {
        kv_cancel(k->service->kv, &k->renewal.call);
        service_wait(k->service, NEVER_NS);
    }
}

enum status lease_keeper_revoke(struct lease_keeper *k, struct fault *reterr)
{
    int64_t id;
    lease_keeper_stop(k);
    const struct kv_lease request = {.op = KV_LEASE_REVOKE, .id = k->id};
    const enum status st =
        k->id != 0 ? service_lease(k->service, request, &id, reterr) : ST_OK;
    if (st != ST_OK && st != ST_LEASE_NOT_FOUND) {
        return st;
    }
    k->id = 0;
    return ST_OK;
}
