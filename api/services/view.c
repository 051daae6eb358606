/* keelfspb.Page/View (lib/proto/overview.proto). */

#include "api/view.h"

#include <stdlib.h>

#include "api/auth/internal.h"
#include "lib/base/fiber.h"
#include "lib/proto/overview.pb-c.h"

/* A view needs a stack, and that of the locks reads the keys of all leases. */
#define VIEWS_COST_MAX 256
#define LOCKS_COST     32

enum view_state { VIEW_READS_RANGE, VIEW_READS_LEASE, VIEW_DONE };

struct api_view {
    struct api_call *call; /* NULL once the client has gone */
    const Keelfspb__ViewRequest *request;
    struct fiber *fiber;
    size_t cost;
    enum view_state state;
    enum status status; /* of the last read, and finally of the view */
    struct buf response;
};

/* --- on the fiber --- */

static void run(void *arg)
{
    struct api_view *v = arg;
    const struct api_options *o = &v->call->api->options;
    v->status = o->view(o->slow_arg, v, v->request->service, v->request->limit,
                        &v->response);
    v->state = VIEW_DONE;
    fiber_wait();
    must_not_reach("a finished view was resumed");
}

static enum status await(struct api_view *v, enum view_state state)
{
    v->state = state;
    fiber_wait();
    return v->call != NULL ? v->status : ST_CANCELED;
}

void api_view_announce(struct api_view *v, struct kv_keys keys)
{
    v->call->range = (struct kv_range){.spec.keys = keys};
    API_RECORD(range, v->call);
}

void api_view_use_own_rights(struct api_view *v)
{
    v->call->is_authorized = true;
}

enum status api_view_may_read(struct api_view *v, struct kv_keys keys)
{
    return api_auth_may_read(v->call->api, &v->call->identity, &keys);
}

bool api_view_is_root(struct api_view *v)
{
    const struct api_auth *u = v->call->api->auth;
    struct auth_facts facts = {.enabled = false};
    if (u != NULL) {
        auth_facts(u->auth, v->call->identity.caller.user, &facts);
    }
    return !facts.enabled || facts.is_root;
}

enum status api_view_range(struct api_view *v, struct kv_range_spec spec,
                           struct kv_range_result *ret, int64_t *ret_revision)
{
    *ret = (struct kv_range_result){.items = NULL};
    if (v->call == NULL) {
        return ST_CANCELED;
    }
    v->call->range = (struct kv_range){.spec = spec};
    const enum status st = await(v, VIEW_READS_RANGE);
    if (st == ST_OK) {
        *ret = v->call->range.result;
        *ret_revision = v->call->range.call.header.revision;
    }
    return st;
}

enum status api_view_lease(struct api_view *v, int64_t id,
                           struct kv_lease_result *ret)
{
    *ret = (struct kv_lease_result){.id = 0};
    if (v->call == NULL) {
        return ST_CANCELED;
    }
    v->call->lease =
        (struct kv_lease){.op = id != 0 ? KV_LEASE_TTL : KV_LEASE_LIST,
                          .id = id,
                          .with_keys = true,
                          .serializable = id != 0};
    const enum status st = await(v, VIEW_READS_LEASE);
    if (st == ST_OK) {
        *ret = v->call->lease.result;
    }
    return st;
}

/* --- on the loop --- */

static void on_range(struct kv_call *call);
static void on_lease(struct kv_call *call);

/* The requests are submitted here, because the fiber's stack is small. */
static void advance(struct api_call *c)
{
    struct api_view *v = c->own;
    fiber_go(v->fiber);
    if (v->state == VIEW_READS_RANGE) {
        api_submit_range(c, on_range);
    } else if (v->state == VIEW_READS_LEASE) {
        api_submit_lease(c, on_lease);
    } else if (v->status != ST_OK) {
        api_fail_status(c, v->status);
    } else {
        buf_append(api_begin(c), buf_bytes(&v->response));
        api_send_end(c);
    }
}

static void on_result(struct api_call *c, const struct kv_call *call)
{
    if (api_call_returned(c)) {
        ((struct api_view *)c->own)->status = call->status;
        advance(c);
    }
}

static void on_range(struct kv_call *call)
{
    on_result(container_of(call, struct api_call, range.call), call);
}

static void on_lease(struct kv_call *call)
{
    on_result(container_of(call, struct api_call, lease.call), call);
}

/* An unfinished view runs to its end, so that it frees what it has. */
static void free_view(void *own)
{
    struct api_view *v = own;
    v->call->api->views_cost -= v->cost;
    v->call = NULL;
    if (v->state != VIEW_DONE) {
        fiber_go(v->fiber);
    }
    fiber_free(v->fiber);
    buf_fini(&v->response);
    free(v);
}

void api_page_view(struct api_call *c, struct bytes message)
{
    const Keelfspb__ViewRequest *request =
        api_unpack(c, &keelfspb__view_request__descriptor, message);
    if (request == NULL) {
        return;
    }
    if (c->api->options.view == NULL) {
        api_fail(c, API_NOT_SUPPORTED);
        return;
    }
    const size_t cost = request->service[0] == '\0' ? LOCKS_COST : 1;
    if (c->api->views_cost + cost > VIEWS_COST_MAX) {
        api_fail_status(c, ST_TOO_MANY);
        return;
    }
    c->api->views_cost += cost;
    struct api_view *v = xcalloc(1, sizeof *v);
    *v = (struct api_view){.call = c,
                           .request = request,
                           .cost = cost,
                           .fiber = fiber_new(run, v)};
    c->own = v;
    c->free_own = free_view;
    advance(c);
}
