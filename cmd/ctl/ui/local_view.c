#include "cmd/ctl/ui/local_view.h"

#include <stdlib.h>

#include "admin/status/deployment_view.h"
#include "admin/status/lock_view.h"
#include "client/error.h"
#include "client/message.h"
#include "lib/base/fiber.h"

enum view_state { VIEW_RUNS, VIEW_CANCELED, VIEW_DONE };

/* The view runs on a fiber, which waits for one read at a time. */
struct local_view {
    struct channel *channel;
    local_view_done *done;
    void *arg;
    struct buf service;
    size_t limit;
    struct fiber *fiber;
    enum view_state state;
    enum status status; /* once it is done */
    struct buf response;

    const char *method; /* of the current read */
    struct buf request;
    struct channel_call call;
    struct arena results;
};

/* --- on the fiber --- */

/* Sends v->request, and waits for v->call to end. */
static enum status await(struct local_view *v, const char *method)
{
    v->method = method;
    if (v->state == VIEW_RUNS) {
        fiber_wait();
    }
    buf_clear(&v->request);
    arena_fini(&v->results);
    v->results = (struct arena){0};
    if (v->state == VIEW_CANCELED) {
        return ST_CANCELED;
    }
    return v->call.code == GRPC_OK
               ? ST_OK
               : status_of_text(bytes_of(v->call.why), ST_IO);
}

static enum status read_range(void *arg, struct kv_range_spec spec,
                              struct kv_range_result *ret,
                              int64_t *ret_revision)
{
    struct local_view *v = arg;
    struct kv_header header = {0};
    /* Unlike in a member, no earlier read has made the replica current. */
    spec.serializable = false;
    message_write_range(&v->request, &spec, false);
    enum status st = await(v, "/etcdserverpb.KV/Range");
    const struct bytes reply = buf_bytes(&v->call.reply);
    st = st == ST_OK ? message_read_header(reply, &header) : st;
    st = st == ST_OK ? message_read_range(&v->results, reply, &spec, ret) : st;
    if (st != ST_OK) {
        *ret = (struct kv_range_result){.items = NULL};
    }
    *ret_revision = header.revision;
    return st;
}

static enum status read_lease(void *arg, int64_t id,
                              struct kv_lease_result *ret)
{
    struct local_view *v = arg;
    const bool is_list = id == 0;
    *ret = (struct kv_lease_result){.id = 0};
    wire_add_number(&v->request, 1, (uint64_t)id);
    wire_add_number(&v->request, 2, !is_list); /* with its keys */
    enum status st = await(v, is_list ? "/etcdserverpb.Lease/LeaseLeases"
                                      : "/etcdserverpb.Lease/LeaseTimeToLive");
    if (st == ST_OK) {
        st = message_read_lease(&v->results, buf_bytes(&v->call.reply),
                                is_list ? KV_LEASE_LIST : KV_LEASE_TTL, ret);
    }
    if (st != ST_OK) {
        *ret = (struct kv_lease_result){.id = 0};
    }
    return st;
}

static enum status write_locks(struct local_view *v, struct view_reader from)
{
    struct lock_claims claims = {0};
    const enum status st = lock_view_read(from, &claims);
    lock_claims_settle(&claims);
    lock_view_write(&claims, v->limit, &v->response);
    arena_fini(&claims.arena);
    return st;
}

static enum status write_deployment(struct local_view *v,
                                    struct view_reader from)
{
    const char *service = buf_text(&v->service);
    if (!record_is_name(service)) {
        return ST_INVALID;
    }
    struct deployment d;
    const enum status st = deployment_view_read(from, service, &d);
    if (st == ST_OK) {
        deployment_view_write(&d, &v->response);
    }
    deployment_fini(&d);
    return st;
}

static void run(void *arg)
{
    struct local_view *v = arg;
    const struct view_reader from = {read_range, read_lease, v};
    v->status =
        v->service.size == 0 ? write_locks(v, from) : write_deployment(v, from);
    v->state = VIEW_DONE;
    fiber_wait();
    must_not_reach("a finished view was resumed");
}

/* --- on the loop --- */

static void finish(struct local_view *v)
{
    struct grpc_outcome how = {.code = v->call.code,
                               .text = bytes_of(v->call.why),
                               .answered = v->call.answered};
    const bool has_failed_read = v->status != ST_OK && how.code != GRPC_OK;
    if (!has_failed_read) {
        how = (struct grpc_outcome){.code = status_grpc(v->status),
                                    .text = bytes_of(status_text(v->status)),
                                    .answered = true};
    }
    v->done(v->arg, &how, buf_bytes(&v->response));
}

/* The reads are sent here, because the fiber's stack is small. */
static void advance(struct channel_call *call)
{
    struct local_view *v = container_of(call, struct local_view, call);
    fiber_go(v->fiber);
    if (v->state == VIEW_DONE) {
        finish(v);
    } else if (channel_is_open(v->channel)) {
        channel_ask_with_leader(v->channel, call, v->method, 0,
                                buf_bytes(&v->request));
    } else {
        v->done(v->arg, &(struct grpc_outcome){.code = GRPC_UNAVAILABLE},
                BYTES_NONE);
    }
}

struct local_view *local_view_new(struct channel *ch, struct bytes service,
                                  size_t limit, local_view_done *done,
                                  void *arg)
{
    struct local_view *v = xcalloc(1, sizeof *v);
    *v = (struct local_view){.channel = ch,
                             .done = done,
                             .arg = arg,
                             .limit = limit,
                             .fiber = fiber_new(run, v),
                             .call.done = advance};
    buf_append(&v->service, service);
    return v;
}

void local_view_start(struct local_view *v)
{
    advance(&v->call);
}

/* An unfinished view runs to its end, so that it frees what it has. */
void local_view_free(struct local_view *v)
{
    if (v == NULL) {
        return;
    }
    grpc_client_cancel(&v->call.call);
    if (v->state == VIEW_RUNS) {
        v->state = VIEW_CANCELED;
        fiber_go(v->fiber);
    }
    fiber_free(v->fiber);
    buf_fini(&v->service);
    buf_fini(&v->response);
    buf_fini(&v->request);
    buf_fini(&v->call.reply);
    arena_fini(&v->results);
    free(v);
}
