#include "cmd/ctl/ui/local_view.h"

#include <stdlib.h>

#include "admin/status/deployment_view.h"
#include "admin/status/lock_view.h"
#include "admin/status/share_view.h"
#include "client/error.h"
#include "client/message.h"
#include "lib/base/fiber.h"

#define READS_MAX       64    /* at a time */
#define LEASES_MAX      10000 /* the page asks again every few seconds */
#define TOO_MANY_LEASES "the server has over 10,000 leases; run 'keelfs locks'"

enum view_state { VIEW_RUNS, VIEW_CANCELED, VIEW_DONE };

struct read {
    struct local_view *view;
    const char *method;
    struct buf request;
    struct channel_call call;
};

/* The view runs on a fiber, which waits for one batch of reads at a time. */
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

    struct read single, ahead[READS_MAX];
    struct read *batch; /* one of those two */
    size_t batch_count, pending_count;
    const struct channel_call *failed; /* the last read, if it has failed */
    struct arena results;              /* of the last read */
    struct buf ids;                    /* of all leases, as int64_t */
    size_t leases_taken;
    const struct bytes *keys; /* that were announced */
    size_t keys_count, keys_taken;
};

/* --- on the fiber --- */

static struct buf *begin_read(struct read *r, const char *method)
{
    r->method = method;
    buf_clear(&r->request);
    return &r->request;
}

static void await(struct local_view *v, struct read *batch, size_t count)
{
    v->batch = batch;
    v->batch_count = count;
    if (v->state == VIEW_RUNS) {
        fiber_wait();
    }
}

/* Ends the life of the previous read's results. */
static enum status take_reply(struct local_view *v, const struct read *r,
                              struct bytes *ret)
{
    arena_fini(&v->results);
    v->results = (struct arena){0};
    if (v->state == VIEW_CANCELED) {
        return ST_CANCELED;
    }
    *ret = buf_bytes(&r->call.reply);
    v->failed = r->call.code != GRPC_OK ? &r->call : NULL;
    return v->failed == NULL ? ST_OK
                             : status_of_text(bytes_of(r->call.why), ST_IO);
}

static void announce(void *arg, const struct bytes *keys, size_t count)
{
    struct local_view *v = arg;
    v->keys = keys;
    v->keys_count = count;
    v->keys_taken = 0;
}

static void write_range(struct read *r, const struct kv_range_spec *spec)
{
    message_write_range(begin_read(r, "/etcdserverpb.KV/Range"), spec, false);
}

/* Announced keys are read in batches. */
static const struct read *await_range(struct local_view *v,
                                      struct kv_range_spec spec)
{
    if (v->keys_taken == v->keys_count) {
        write_range(&v->single, &spec);
        await(v, &v->single, 1);
        return &v->single;
    }
    const size_t at = v->keys_taken++;
    must(bytes_equal(spec.keys.key, v->keys[at]));
    if (at % READS_MAX == 0) {
        size_t count = 0;
        for (; count < READS_MAX && at + count < v->keys_count; count++) {
            spec.keys.key = v->keys[at + count];
            write_range(&v->ahead[count], &spec);
        }
        await(v, v->ahead, count);
    }
    return &v->ahead[at % READS_MAX];
}

static enum status read_range(void *arg, struct kv_range_spec spec,
                              struct kv_range_result *ret,
                              int64_t *ret_revision)
{
    struct local_view *v = arg;
    struct kv_header header = {0};
    struct bytes reply = BYTES_NONE;
    /* Unlike in a member, no earlier read has made the replica current. */
    spec.serializable = false;
    enum status st = take_reply(v, await_range(v, spec), &reply);
    st = st == ST_OK ? message_read_header(reply, &header) : st;
    st = st == ST_OK ? message_read_range(&v->results, reply, &spec, ret) : st;
    if (st != ST_OK) {
        *ret = (struct kv_range_result){.items = NULL};
    }
    *ret_revision = header.revision;
    return st;
}

static enum status list_leases(struct local_view *v,
                               struct kv_lease_result *ret)
{
    struct bytes reply = BYTES_NONE;
    (void)begin_read(&v->single, "/etcdserverpb.Lease/LeaseLeases");
    await(v, &v->single, 1);
    enum status st = take_reply(v, &v->single, &reply);
    st = st == ST_OK
             ? message_read_lease(&v->results, reply, KV_LEASE_LIST, ret)
             : st;
    if (st != ST_OK) {
        return st;
    }
    buf_append(&v->ids, (struct bytes){(const uint8_t *)ret->ids,
                                       ret->ids_count * sizeof *ret->ids});
    return ret->ids_count > LEASES_MAX ? ST_TOO_MANY : ST_OK;
}

static size_t leases_count(const struct local_view *v)
{
    return v->ids.size / sizeof(int64_t);
}

/* The following leases are read with it, which saves their round trips. */
static enum status read_next_lease(struct local_view *v,
                                   struct kv_lease_result *ret)
{
    const int64_t *ids = (const void *)v->ids.data;
    const size_t at = v->leases_taken++;
    struct bytes reply = BYTES_NONE;
    must(at < leases_count(v));
    if (at % READS_MAX == 0) {
        size_t count = 0;
        for (; count < READS_MAX && at + count < leases_count(v); count++) {
            struct buf *request = begin_read(
                &v->ahead[count], "/etcdserverpb.Lease/LeaseTimeToLive");
            wire_add_number(request, 1, (uint64_t)ids[at + count]);
            wire_add_number(request, 2, true); /* with its keys */
        }
        await(v, v->ahead, count);
    }
    const enum status st = take_reply(v, &v->ahead[at % READS_MAX], &reply);
    return st == ST_OK
               ? message_read_lease(&v->results, reply, KV_LEASE_TTL, ret)
               : st;
}

static enum status read_lease(void *arg, int64_t id,
                              struct kv_lease_result *ret)
{
    *ret = (struct kv_lease_result){.id = 0};
    const enum status st =
        id == 0 ? list_leases(arg, ret) : read_next_lease(arg, ret);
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
    const struct view_reader from = {.range = read_range,
                                     .lease = read_lease,
                                     .announce = announce,
                                     .arg = v};
    const char *service = buf_text(&v->service);
    v->status = service[0] == '\0' ? write_locks(v, from)
                : service[0] == '/'
                    ? share_view_write(from, service, &v->response)
                    : write_deployment(v, from);
    v->state = VIEW_DONE;
    fiber_wait();
    must_not_reach("a finished view was resumed");
}

/* --- on the loop --- */

static void finish(struct local_view *v)
{
    struct grpc_outcome how = {.code = status_grpc(v->status),
                               .text = bytes_of(status_text(v->status)),
                               .answered = true};
    if (v->status != ST_OK && v->failed != NULL) {
        how = (struct grpc_outcome){.code = v->failed->code,
                                    .text = bytes_of(v->failed->why),
                                    .answered = v->failed->answered};
    } else if (leases_count(v) > LEASES_MAX) {
        how.text = bytes_of(TOO_MANY_LEASES);
    }
    v->done(v->arg, &how, buf_bytes(&v->response));
}

static void advance(struct local_view *v);

static void on_read(struct channel_call *call)
{
    struct local_view *v = container_of(call, struct read, call)->view;
    if (--v->pending_count == 0) {
        advance(v);
    }
}

/* The reads are sent here, because the fiber's stack is small. */
static void advance(struct local_view *v)
{
    fiber_go(v->fiber);
    if (v->state == VIEW_DONE) {
        finish(v);
        return;
    }
    if (!channel_is_open(v->channel)) {
        v->done(v->arg, &(struct grpc_outcome){.code = GRPC_UNAVAILABLE},
                BYTES_NONE);
        return;
    }
    v->pending_count = v->batch_count;
    for (struct read *r = v->batch; r < v->batch + v->batch_count; r++) {
        r->view = v;
        r->call.done = on_read;
        channel_ask_with_leader(v->channel, &r->call, r->method, 0,
                                buf_bytes(&r->request));
    }
}

struct local_view *local_view_new(struct channel *ch, struct bytes service,
                                  size_t limit, local_view_done *done,
                                  void *arg)
{
    struct local_view *v = xcalloc(1, sizeof *v);
    v->channel = ch;
    v->done = done;
    v->arg = arg;
    v->limit = limit;
    v->fiber = fiber_new(run, v);
    buf_append(&v->service, service);
    return v;
}

void local_view_start(struct local_view *v)
{
    advance(v);
}

static void read_fini(struct read *r)
{
    grpc_client_cancel(&r->call.call);
    buf_fini(&r->request);
    buf_fini(&r->call.reply);
}

/* An unfinished view runs to its end, so that it frees what it has. */
void local_view_free(struct local_view *v)
{
    if (v == NULL) {
        return;
    }
    if (v->state == VIEW_RUNS) {
        v->state = VIEW_CANCELED;
        fiber_go(v->fiber);
    }
    fiber_free(v->fiber);
    read_fini(&v->single);
    for (size_t i = 0; i < READS_MAX; i++) {
        read_fini(&v->ahead[i]);
    }
    buf_fini(&v->service);
    buf_fini(&v->response);
    buf_fini(&v->ids);
    arena_fini(&v->results);
    free(v);
}
