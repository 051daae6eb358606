/* Calls of one request: from its message to kv or admin, and the answer back.
 *
 *   begun --message--> running --submitted--> waiting --done--> answered
 *                         |                   ^  |  |
 *                         +--refused--> answered |  +--no leader--> held --+
 *                                             +--|-------------------------+
 *                                                +--client gone--> cancelled,
 *                                                   released by done
 *
 * A call is released when the client has been answered, or has gone and nothing
 * is waited for. */

#include <stdlib.h>

#include "api/auth/internal.h"
#include "api/auth/marking.h"

#define POOL_MAX        1024
#define RECORD_KEPT_MAX 512 /* bytes of access log buffer in a pooled call */

static struct api_call *call_new(struct api_method *m, struct grpc_call *grpc)
{
    struct api *a = m->api;
    struct api_call *c;
    struct list *node = list_pop(&a->pool);
    if (node != NULL) {
        c = container_of(node, struct api_call, link);
        a->pool_count--;
    } else {
        c = xcalloc(1, sizeof *c);
        list_init(&c->link);
        list_init(&c->hold_link);
    }
    c->api = a;
    c->method = m;
    c->grpc = grpc;
    c->began_ns = loop_now_ns();
    list_push(&a->calls, &c->link);
    return c;
}

void api_release(struct api_call *c)
{
    struct api *a = c->api;
    must(c->grpc == NULL);
    must(c->waiting == NULL);
    if (c->free_own != NULL) {
        c->free_own(c->own);
    }
    if (c->unpacked != NULL) {
        proto_free(&c->budget, c->unpacked);
    }
    kv_request_memory_fini(&c->memory);
    api_identity_drop(&c->identity);
    api_early_drop(&c->early);
    buf_fini(&c->unconfirmed);
    if (c->record.fields.capacity > RECORD_KEPT_MAX ||
        a->pool_count == POOL_MAX) {
        buf_fini(&c->record.fields);
    }
    buf_clear(&c->record.fields);
    c->record = (struct api_record){.fields = c->record.fields};
    free(c->large);
    c->large = NULL;
    c->unpacked = NULL;
    c->own = NULL;
    c->free_own = NULL;
    c->resume = c->gone = c->again = NULL;
    c->since_ns = 0;
    c->extended = c->authors = false;
    c->author.size = 0;
    c->is_authorized = false;
    list_remove(&c->hold_link);
    list_remove(&c->link);
    if (a->pool_count == POOL_MAX) {
        free(c);
        return;
    }
    a->pool_count++;
    /* The one used last is the one still in the cache. */
    list_insert_before(a->pool.next, &c->link);
}

/* --- from the client --- */

static void after_barrier(struct kv_call *call)
{
    struct api_call *c = container_of(call, struct api_call, members.call);
    if (call->status == ST_TIMEOUT &&
        c->method->rpc->access == API_ACCESS_ROOT_LOCAL) {
        if (api_call_returned(c)) {
            api_fail(c, API_TOKEN_UNCONFIRMED);
        }
    } else if (api_call_back(c) && api_auth_admit(c)) {
        struct buf message = c->unconfirmed; /* run() may release the call */
        c->unconfirmed = (struct buf){0};
        c->method->rpc->run(c, buf_bytes(&message));
        buf_fini(&message);
    }
}

static void take(struct grpc_call *grpc, struct bytes message)
{
    struct api_call *c = grpc_call_state(grpc);
    if (api_early_keep(c->api, &c->early, grpc, message, take) ||
        !api_auth_admit(c)) {
        return;
    }
    if (!api_auth_needs_barrier(c)) {
        c->method->rpc->run(c, message);
        return;
    }
    /* The barrier is a linearizable member list, which no alarm refuses. */
    buf_append(&c->unconfirmed, message);
    c->members =
        (struct admin_members){.op = ADMIN_MEMBER_LIST, .linearizable = true};
    if (api_submit_admin(c, &c->members.call, after_barrier)) {
        admin_members(c->api->admin, &c->members);
    }
}

static void on_message(struct grpc_call *grpc, struct bytes message)
{
    struct api_call *c = grpc_call_state(grpc);
    c->method->received++;
    c->record.has_request = true;
    if (c->api->is_learner && !c->method->rpc->for_learners) {
        api_fail_status(c, ST_LEARNER);
        return;
    }
    take(grpc, message);
}

static void on_writable(struct grpc_call *grpc)
{
    struct api_call *c = grpc_call_state(grpc);
    if (c->resume != NULL) {
        c->resume(c);
    }
}

static void note_time(const struct api_call *c, bool has_succeeded)
{
    const struct api_options *o = &c->api->options;
    const int64_t took_ns = loop_now_ns() - c->began_ns;
    times_note(&c->method->durations[has_succeeded], took_ns);
    if (o->times) {
        api_times_note(&c->method->times, took_ns);
    }
    /* Who has `gone` waits for others. */
    if (o->slow != NULL && took_ns > o->slow_ms * NS_PER_MS &&
        c->gone == NULL && !c->method->rpc->server_streams) {
        char client[API_CLIENT_SIZE];
        o->slow(o->slow_arg, c->method->rpc->path, api_client_text(c, client),
                took_ns / NS_PER_MS);
    }
}

static void on_cancel(struct grpc_call *grpc)
{
    struct api_call *c = grpc_call_state(grpc);
    grpc_claim_release(&c->claim);
    c->method->handled[GRPC_CANCELLED]++;
    note_time(c, false);
    API_RECORD(end, c, api_error_of(ST_CANCELED));
    c->grpc = NULL;
    if (c->gone != NULL) {
        c->gone(c);
    } else if (c->waiting == NULL) {
        api_release(c);
    } else {
        api_cancel_waiting(c);
    }
}

const struct grpc_handler api_call_handler = {.on_message = on_message,
                                              .on_writable = on_writable,
                                              .on_cancel = on_cancel};

const struct grpc_handler *api_call_begin(struct api_method *m,
                                          struct grpc_call *grpc)
{
    grpc_call_set_state(grpc, call_new(m, grpc));
    return &api_call_handler;
}

/* --- the request --- */

struct bytes api_keep(struct api_call *c, struct bytes message)
{
    uint8_t *to = c->small;
    must(c->large == NULL);
    if (message.size > sizeof c->small) {
        to = c->large = xmalloc(message.size);
    }
    if (message.size > 0) {
        memcpy(to, message.data, message.size);
    }
    return c->message = (struct bytes){to, message.size};
}

void *api_unpack(struct api_call *c, const ProtobufCMessageDescriptor *type,
                 struct bytes message)
{
    const struct proto_limits limits = api_proto_limits(c->api);
    struct fault fault;
    const enum status st =
        proto_unpack(type, message, &limits, &c->budget, &c->unpacked, &fault);
    if (st != ST_OK) {
        c->unpacked = NULL;
        api_fail(c, API_ERROR(st == ST_TOO_LARGE ? GRPC_RESOURCE_EXHAUSTED
                                                 : GRPC_INTERNAL,
                              fault.text));
        return NULL;
    }
    return c->unpacked;
}

/* --- to kv, auth and admin --- */

static void again_auth(struct api_call *c)
{
    auth_submit(c->api->auth->auth, &c->auth);
}

static void submit(struct api_call *c, struct kv_call *call,
                   void (*done)(struct kv_call *),
                   void (*again)(struct api_call *c))
{
    must(c->waiting == NULL);
    call->done = done;
    /* Anew each time: a lock may be waited for longer than a token lives. */
    api_identify(c->api, c->grpc, &c->identity);
    call->caller = c->is_authorized ? NULL : &c->identity.caller;
    c->waiting = call;
    c->waiting_admin = again == NULL;
    c->waiting_auth = again == again_auth;
    c->again = again;
    c->since_ns = 0;
    c->api->held++;
    if (again != NULL) {
        again(c);
    }
}

static void again_range(struct api_call *c)
{
    kv_range(c->api->kv, &c->range);
}

static void again_txn(struct api_call *c)
{
    api_marking_submit(c);
}

static void again_compact(struct api_call *c)
{
    kv_compact(c->api->kv, &c->compact);
}

static void again_lease(struct api_call *c)
{
    kv_lease(c->api->kv, &c->lease);
}

void api_submit_range(struct api_call *c, void (*done)(struct kv_call *))
{
    API_RECORD(range, c);
    submit(c, &c->range.call, done, again_range);
}

void api_submit_txn(struct api_call *c, void (*done)(struct kv_call *))
{
    API_RECORD(txn, c);
    c->txn.call.author = api_author(c);
    submit(c, &c->txn.call, done, again_txn);
}

void api_submit_compact(struct api_call *c, void (*done)(struct kv_call *))
{
    API_RECORD(compact, c);
    submit(c, &c->compact.call, done, again_compact);
}

void api_submit_lease(struct api_call *c, void (*done)(struct kv_call *))
{
    if (c->api->kv->ops->lease == NULL) {
        api_fail(c, API_NOT_SUPPORTED);
        return;
    }
    c->lease.call.author = api_author(c);
    API_RECORD(lease, c);
    submit(c, &c->lease.call, done, again_lease);
}

void api_submit_auth(struct api_call *c, void (*done)(struct kv_call *))
{
    if (c->api->auth == NULL) {
        api_fail(c, API_NOT_SUPPORTED);
        return;
    }
    API_RECORD(auth, c);
    submit(c, &c->auth.call, done, again_auth);
}

/* --- without a leader --- */

/* etcd's time for a request: 5 s and two elections. */
static int64_t patience_ns(const struct api *a)
{
    return (5000 + 2 * a->options.election_ms) * NS_PER_MS;
}

#define RETRY_NS (20 * NS_PER_MS)

static void retry(void *arg)
{
    struct api *a = arg;
    const bool has_leader = api_fresh_status(a)->leader != 0;
    const int64_t now_ns = loop_now_ns();
    struct list all;
    list_init(&all);
    list_splice(&all, &a->leaderless_calls);
    struct list *node;
    while ((node = list_pop(&all)) != NULL) {
        struct api_call *c = container_of(node, struct api_call, hold_link);
        const bool late = now_ns - c->since_ns >= patience_ns(a);
        if (has_leader || late) {
            a->held++;
            if (!late) {
                api_identify(a, c->grpc, &c->identity);
                c->again(c);
                continue;
            }
            c->waiting->status = ST_TIMEOUT;
            c->waiting->done(c->waiting);
        } else {
            list_push(&a->leaderless_calls, &c->hold_link);
        }
    }
    if (!list_is_empty(&a->leaderless_calls)) {
        loop_timer_at(a->retry_timer, now_ns + RETRY_NS);
    }
}

bool api_call_hold(struct api_call *c, const struct kv_call *call)
{
    struct api *a = c->api;
    /* Users or roles changed while it was in flight, and it did nothing.  A
     * client with a certificate has no login that it could repeat. */
    const bool is_outdated = call->status == ST_AUTH_OLD_REVISION &&
                             api_identity_is_certificate(&c->identity);
    if ((call->status != ST_NO_LEADER && !is_outdated) || c->again == NULL ||
        c->grpc == NULL) {
        return false;
    }
    if (c->since_ns == 0) {
        c->since_ns = loop_now_ns();
    }
    a->held--; /* nothing was done, and nothing will be */
    list_push(&a->leaderless_calls, &c->hold_link);
    if (a->retry_timer == NULL) {
        a->retry_timer = loop_timer_new(a->loop, retry, a);
    }
    loop_timer_at(a->retry_timer, loop_now_ns() + RETRY_NS);
    return true;
}

bool api_call_is_held(const struct api_call *c)
{
    return !list_is_empty(&c->hold_link);
}

/* The client of a call that is held has gone: there is nothing to cancel. */
static void answer_held(struct api_call *c)
{
    list_remove(&c->hold_link);
    c->api->held++;
    c->waiting->status = ST_CANCELED;
    c->waiting->done(c->waiting);
}

void api_cancel_waiting(struct api_call *c)
{
    must(c->waiting != NULL);
    if (api_call_is_held(c)) {
        answer_held(c);
    } else if (c->waiting_admin) {
        admin_cancel(c->api->admin, c->waiting);
    } else if (c->waiting_auth) {
        auth_cancel(c->api->auth->auth, &c->auth);
    } else {
        kv_cancel(c->api->kv, c->waiting);
    }
}

bool api_submit_admin(struct api_call *c, struct kv_call *call,
                      void (*done)(struct kv_call *))
{
    if (c->api->admin == NULL) {
        api_fail(c, API_NOT_SUPPORTED);
        return false;
    }
    if (done != after_barrier) {
        API_RECORD(admin, c);
    }
    submit(c, call, done, NULL);
    return true;
}

bool api_call_returned(struct api_call *c)
{
    must(c->waiting != NULL);
    if (api_call_hold(c, c->waiting)) {
        return false;
    }
    API_RECORD(result, c, c->again == again_txn);
    c->waiting = NULL;
    c->api->held--;
    if (c->grpc == NULL) {
        api_release(c);
        return false;
    }
    return true;
}

bool api_call_back(struct api_call *c)
{
    const struct kv_call *call = c->waiting;
    if (!api_call_returned(c)) {
        return false;
    }
    if (call->status != ST_OK) {
        c->api->counts.writes_failed +=
            call->status == ST_TIMEOUT && c->again != again_range;
        api_fail_status(c, call->status);
        return false;
    }
    return true;
}

bool api_call_back_from_disk(struct api_call *c)
{
    if (c->waiting->status != ST_NO_SPACE) {
        return api_call_back(c);
    }
    if (api_call_returned(c)) {
        api_fail(c, API_DISK_FULL);
    }
    return false;
}

/* --- answers --- */

struct buf *api_begin(struct api_call *c)
{
    return grpc_begin_message(c->grpc);
}

bool api_send(struct api_call *c)
{
    API_RECORD(response, c);
    c->method->sent++;
    return grpc_end_message(c->grpc);
}

static void finish(struct api_call *c, struct api_error how)
{
    struct grpc_call *grpc = c->grpc;
    grpc_claim_release(&c->claim);
    note_time(c, how.code == GRPC_OK);
    API_RECORD(end, c, how);
    c->grpc = NULL;
    if (how.code != GRPC_OK) {
        grpc_call_set_user(grpc, c->identity.caller.user);
    }
    api_finish_recorded(c->method, grpc, how);
    api_release(c);
}

void api_end(struct api_call *c)
{
    finish(c, API_ERROR(GRPC_OK, NULL));
}

void api_send_end(struct api_call *c)
{
    if (grpc_message_size(c->grpc) > API_MESSAGE_MAX) {
        grpc_drop_message(c->grpc);
        api_fail(c, API_MESSAGE_TOO_LARGE);
        return;
    }
    (void)api_send(c); /* nothing comes after it that could pause */
    api_end(c);
}

void api_fail(struct api_call *c, struct api_error why)
{
    must(why.code != GRPC_OK);
    finish(c, why);
}

void api_fail_status(struct api_call *c, enum status st)
{
    api_fail(c, api_error_of(st));
}

void api_refuse(struct api_call *c, enum status st, const struct fault *fault)
{
    if (st == ST_INVALID) {
        api_fail(c, API_ERROR(GRPC_INTERNAL, fault->text));
    } else {
        api_fail_status(c, st);
    }
}
