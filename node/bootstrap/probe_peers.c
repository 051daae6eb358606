/* Runs one thread per request, and a peer hub that serves other members'
 * requests. */

#include "node/bootstrap/probe_peers.h"

#include <stdlib.h>
#include <time.h>

#include "lib/base/must.h"
#include "lib/net/peer/peer.h"
#include "lib/net/peer/peer_ask.h"
#include "node/worker.h"

#define LIMIT_MS 2000 /* timeout of a request to one address */

struct probe {
    struct loop *loop;
    const struct ask_self *self;
    const struct peer_tls *tls;
    size_t open;
};

struct probe_job {
    struct probe *probe;
    struct asked *asked;
    struct bytes request;
    struct worker *worker;
    struct worker_job job;
};

/* --- outgoing requests --- */

static void run(struct worker_job *job)
{
    const struct probe_job *o = container_of(job, struct probe_job, job);
    struct asked *a = o->asked;
    a->status = peer_ask(a->addresses, o->request, LIMIT_MS,
                         o->probe->tls->there, &a->answer, &a->fault);
}

/* A job that only sleeps, so that the loop keeps serving requests for
 * least_ms. */
static void wait_a_while(struct worker_job *job)
{
    const int64_t ms =
        container_of(job, struct probe_job, job)->probe->self->least_ms;
    const struct timespec t = {.tv_sec = ms / 1000,
                               .tv_nsec = ms % 1000 * 1000000};
    (void)nanosleep(&t, NULL); /* an interrupted sleep does no harm */
}

static void done(struct worker_job *job)
{
    struct probe *all = container_of(job, struct probe_job, job)->probe;
    if (--all->open == 0) {
        loop_stop(all->loop);
    }
}

static enum status ask(struct probe *all, struct bytes request,
                       struct asked *list, size_t count, struct fault *reterr)
{
    const bool waits = all->self != NULL && all->self->least_ms > 0;
    const size_t asked = count;
    count += waits;
    struct probe_job *jobs = xcalloc(count, sizeof *jobs);
    enum status st = ST_OK;
    for (size_t i = 0; i < count && st == ST_OK; i++) {
        jobs[i] = (struct probe_job){
            .probe = all,
            .asked = i < asked ? &list[i] : NULL,
            .request = request,
            .job = {.run = i < asked ? run : wait_a_while, .done = done}};
        st = worker_new(all->loop, "keelfs-ask", &jobs[i].worker, reterr);
        if (st == ST_OK) {
            all->open++;
            worker_run(jobs[i].worker, &jobs[i].job);
        }
    }
    if (st == ST_OK && count > 0) {
        loop_run(all->loop);
    }
    for (size_t i = 0; i < count; i++) {
        worker_free(jobs[i].worker);
    }
    free(jobs);
    return st;
}

/* --- incoming requests --- */

static void on_message(void *arg, uint64_t from, enum peer_stream stream,
                       struct bytes frame)
{
    (void)arg;
    (void)from;
    (void)stream;
    /* No message ever arrives, because may_join() refuses every peer. */
    (void)frame;
}

static enum status may_join(void *arg, uint64_t from, const char *addresses,
                            struct fault *reterr)
{
    (void)arg;
    (void)from;
    (void)addresses;
    return fault_set(reterr, ST_BUSY,
                     "this member has not finished starting; retry later");
}

static void on_query(void *arg, struct bytes request, struct buf *to)
{
    const struct probe *all = arg;
    all->self->answer(all->self->arg, request, to);
}

static struct peer_hub *start_hub(struct probe *all)
{
    static const struct peer_hub_callbacks callbacks = {
        .on_message = on_message, .may_join = may_join, .on_query = on_query};
    struct peer_hub_options o;
    peer_hub_options_default(&o);
    o.cluster_id = all->self->cluster_id;
    o.member_id = all->self->member_id;
    o.tls = *all->tls;
    return peer_hub_new(all->loop, &o, &callbacks, all);
}

enum status ask_all(struct bytes request, struct asked *list, size_t count,
                    const struct ask_self *self, const struct peer_tls *tls,
                    struct fault *reterr)
{
    struct probe all = {.self = self, .tls = tls};
    struct peer_hub *hub = NULL;
    const struct loop_options options = {.spin_us = 0};
    enum status st = loop_new(&options, &all.loop, reterr);
    if (st == ST_OK && self != NULL) {
        hub = start_hub(&all);
        st = peer_hub_listen_all(hub, self->listen, reterr);
    }
    if (st == ST_OK) {
        st = ask(&all, request, list, count, reterr);
    }
    peer_hub_free(hub);
    loop_free(all.loop);
    return st;
}
