/* etcdserverpb.Watch: the requests of one stream. */

#include "api/services/watch.h"

#include <stdio.h>
#include <stdlib.h>

#include "lib/proto/rpc.pb-c.h"

#define NO_ID (-1)

static struct api *api_of(const struct watch_stream *s)
{
    return s->method->api;
}

/* --- watchers --- */

static uint64_t hash_of(int64_t id)
{
    return hash_u64((uint64_t)id);
}

struct watcher *watch_find(const struct watch_stream *s, int64_t id)
{
    for (struct hmap_node *n = hmap_first(&s->watchers, hash_of(id)); n != NULL;
         n = hmap_next(n)) {
        struct watcher *w = container_of(n, struct watcher, node);
        if (w->id == id) {
            return w;
        }
    }
    return NULL;
}

void watch_drop(struct watcher *w)
{
    struct watch_stream *s = w->stream;
    struct api *a = api_of(s);
    if (w->parked) {
        list_remove(&w->parked_link);
        a->counts.watchers_parked--;
    } else {
        kv_unwatch(a->kv, &w->watch);
    }
    grpc_claim_release(&w->claim);
    hmap_remove(&s->watchers, &w->node);
    s->feed = s->feed == w ? NULL : s->feed;
    a->counts.watchers--;
    api_identity_drop(&w->identity);
    free(w);
}

/* As etcd: the next number that is free, also of those that clients chose. */
static int64_t free_id(struct watch_stream *s)
{
    while (watch_find(s, s->next_id) != NULL) {
        s->next_id++;
    }
    return s->next_id++;
}

static struct watcher *watcher_new(struct watch_stream *s,
                                   const Etcdserverpb__WatchCreateRequest *q)
{
    const struct bytes key = {q->key.data, q->key.len};
    const struct bytes end = {q->range_end.data, q->range_end.len};
    struct watcher *w = xcalloc(1, sizeof *w + key.size + end.size);
    list_init(&w->parked_link);
    if (key.size > 0) {
        memcpy(w->keys, key.data, key.size);
    }
    if (end.size > 0) {
        memcpy(w->keys + key.size, end.data, end.size);
    }
    w->stream = s;
    w->watch.keys =
        (struct kv_keys){{w->keys, key.size}, {w->keys + key.size, end.size}};
    w->watch.prev_kv = q->prev_kv;
    w->start_revision = w->next_revision = q->start_revision;
    w->fragment = q->fragment;
    w->extended = q->extended;
    w->authors = q->authors;
    w->watch.no_values = q->no_values;
    w->watch.no_large_values = q->no_large_values;
    w->watch.with_locks = q->with_locks;
    /* A filter could drop the part that tells the client that a revision is
     * complete. */
    w->watch.splits = q->splits && q->n_filters == 0 && !q->feed;
    w->watch.last = q->n_filters == 0 ? q->last : 0; /* it counts all kinds */
    s->feed = q->feed ? w : s->feed;
    w->progress = w->progress_due = q->progress_notify;
    for (size_t i = 0; i < q->n_filters; i++) {
        w->no_put |= (int)q->filters[i] == 0;
        w->no_delete |= (int)q->filters[i] == 1;
    }
    w->watch.no_puts = w->no_put;
    return w;
}

static void refuse(struct watch_stream *s, const char *reason)
{
    const int64_t revision = api_status(api_of(s))->header.revision;
    watch_send(s,
               &(struct kv_watch_response){.header = watch_header(s, revision),
                                           .id = NO_ID,
                                           .created = true,
                                           .canceled = true,
                                           .cancel_reason = reason});
}

static void record(struct watch_stream *s,
                   const Etcdserverpb__WatchCreateRequest *q,
                   struct api_error how)
{
    const struct kv_watch watch = {
        .keys = {{q->key.data, q->key.len},
                 {q->range_end.data, q->range_end.len}},
        .start_revision = q->start_revision,
        .prev_kv = q->prev_kv,
        .no_values = q->no_values};
    API_RECORD(watch, s->method, s->grpc, &watch, how);
}

/* --- permissions --- */

#define REASON_SIZE 160

/* As Go's gRPC prints an error. */
static const char *reason_of(enum status st, char text[REASON_SIZE])
{
    const char *code =
        status_grpc(st) == GRPC_UNAUTHENTICATED     ? "Unauthenticated"
        : status_grpc(st) == GRPC_PERMISSION_DENIED ? "PermissionDenied"
                                                    : "InvalidArgument";
    (void)snprintf(text, REASON_SIZE, "rpc error: code = %s desc = %s", code,
                   status_text(st));
    return text;
}

static bool may_create(struct watch_stream *s,
                       const Etcdserverpb__WatchCreateRequest *q)
{
    char text[REASON_SIZE];
    struct api_identity who = {.session = NULL};
    /* The range as it was asked for: its "\0" is no empty end. */
    const struct kv_keys keys = {{q->key.data, q->key.len},
                                 {q->range_end.data, q->range_end.len}};
    api_identify(api_of(s), s->grpc, &who);
    const enum status st = api_auth_may_read(api_of(s), &who, &keys);
    api_identity_drop(&who);
    if (st != ST_OK) {
        record(s, q, api_error_of(st));
        refuse(s, reason_of(st, text));
    }
    return st == ST_OK;
}

static void check(struct watcher *w)
{
    char text[REASON_SIZE];
    struct watch_stream *s = w->stream;
    struct api *a = api_of(s);
    const enum status st =
        api_auth_may_continue(a, &w->identity, &w->watch.keys);
    if (st == ST_OK) {
        return;
    }
    API_RECORD(watch, s->method, s->grpc, &w->watch, api_error_of(st));
    const int64_t id = w->id;
    watch_drop(w);
    const int64_t revision = api_status(a)->header.revision;
    watch_send(
        s, &(struct kv_watch_response){.header = watch_header(s, revision),
                                       .id = id,
                                       .canceled = true,
                                       .cancel_reason = reason_of(st, text)});
}

void watch_check_all(struct api *a)
{
    list_each (link, &a->watch_streams) {
        struct watch_stream *s = container_of(link, struct watch_stream, link);
        struct hmap all = s->watchers; /* each goes back when it may stay */
        struct hmap_node *node;
        s->watchers = (struct hmap){.buckets = NULL};
        while ((node = hmap_any(&all)) != NULL) {
            hmap_remove(&all, node);
            hmap_insert(&s->watchers, node, node->hash);
            check(container_of(node, struct watcher, node));
        }
        hmap_fini(&all);
    }
}

static bool is_empty(const Etcdserverpb__WatchCreateRequest *q)
{
    static const uint8_t zero[1] = {0};
    const struct bytes end = {q->range_end.data, q->range_end.len};
    const struct bytes key = q->key.len > 0
                                 ? (struct bytes){q->key.data, q->key.len}
                                 : (struct bytes){zero, 1};
    const bool open = end.size == 1 && end.data[0] == 0;
    return end.size > 0 && !open && bytes_compare(key, end) >= 0;
}

static void create(struct watch_stream *s,
                   const Etcdserverpb__WatchCreateRequest *q)
{
    struct api *a = api_of(s);
    if (!may_create(s, q)) {
        return;
    }
    const char *error = NULL;
    if (q->start_revision < 0) {
        error = status_text(ST_COMPACTED);
    } else if (is_empty(q)) {
        error = "mvcc: watcher range is empty";
    } else if (q->watch_id != 0 && watch_find(s, q->watch_id) != NULL) {
        error = "mvcc: duplicate watch ID provided on the WatchStream";
    }
    record(s, q,
           API_ERROR(error != NULL ? GRPC_INVALID_ARGUMENT : GRPC_OK, error));
    if (error != NULL) {
        refuse(s, error);
        return;
    }
    struct watcher *w = watcher_new(s, q);
    w->id = q->watch_id != 0 ? q->watch_id : free_id(s);
    api_identify(a, s->grpc, &w->identity);
    hmap_insert(&s->watchers, &w->node, hash_of(w->id));
    a->counts.watchers++;
    const int64_t revision = api_fresh_status(a)->header.revision;
    if (w->next_revision == 0) {
        w->next_revision = revision + 1;
    }
    /* Not the revision after it: that may be in the future, and progress
     * requests are not answered until a watcher has reached its start. */
    int64_t before;
    if (q->since_ns != 0 && !api_fresh_status(a)->times_go_back &&
        kv_revision_at(a->kv, q->since_ns, &before) == ST_OK &&
        before > w->next_revision) {
        w->start_revision = w->next_revision = before;
    }
    if (w->progress) {
        watch_want_notices(s);
    }
    watch_send(s,
               &(struct kv_watch_response){.header = watch_header(s, revision),
                                           .id = w->id,
                                           .created = true});
    watch_feed(w);
}

/* An id that is not known is nobody's, and nothing is said about it. */
static void cancel(struct watch_stream *s, int64_t id)
{
    struct watcher *w = watch_find(s, id);
    if (w == NULL) {
        return;
    }
    watch_drop(w);
    const int64_t revision = api_status(api_of(s))->header.revision;
    watch_send(s,
               &(struct kv_watch_response){.header = watch_header(s, revision),
                                           .id = id,
                                           .canceled = true});
}

/* --- the stream --- */

void watch_make_busy(struct watch_stream *s)
{
    api_work_later(api_of(s), &s->work);
}

void watch_free(struct watch_stream *s)
{
    struct hmap_node *node;
    while ((node = hmap_any(&s->watchers)) != NULL) {
        watch_drop(container_of(node, struct watcher, node));
    }
    hmap_fini(&s->watchers);
    watch_backlog_free(s->backlog);
    api_early_drop(&s->early);
    loop_timer_free(s->progress_timer);
    list_remove(&s->link);
    list_remove(&s->work.link);
    api_of(s)->counts.watch_streams--;
    free(s);
}

void watch_end(struct watch_stream *s, struct api_error why)
{
    struct api_method *m = s->method;
    struct grpc_call *grpc = s->grpc;
    if (s->backlog != NULL) {
        watch_backlog_end(s->backlog, why);
        return;
    }
    watch_free(s);
    api_finish(m, grpc, why);
}

static void take(struct grpc_call *grpc, struct bytes message)
{
    struct watch_stream *s = grpc_call_state(grpc);
    if (api_early_keep(api_of(s), &s->early, grpc, message, take)) {
        return;
    }
    const struct proto_limits limits = api_proto_limits(api_of(s));
    struct proto_budget budget;
    ProtobufCMessage *m;
    struct fault fault;
    const enum status st =
        proto_unpack(&etcdserverpb__watch_request__descriptor, message, &limits,
                     &budget, &m, &fault);
    if (st != ST_OK) {
        watch_end(s, API_ERROR(GRPC_INTERNAL, fault.text));
        return;
    }
    const Etcdserverpb__WatchRequest *q = (const Etcdserverpb__WatchRequest *)m;
    /* A client that does not read can cancel its watchers, which limits the
     * responses. Of its other requests, only one is taken. */
    if (s->full &&
        q->request_union_case !=
            ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST) {
        grpc_pause_reading(grpc);
    }
    switch (q->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        create(s, q->create_request);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        cancel(s, q->cancel_request->watch_id);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        s->wants_progress = true;
        watch_make_busy(s);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__NOT_SET:
    case _ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__CASE_IS_INT_SIZE:
        break; /* nothing is asked */
    }
    proto_free(&budget, m);
}

static void on_message(struct grpc_call *grpc, struct bytes message)
{
    struct watch_stream *s = grpc_call_state(grpc);
    s->method->received++;
    take(grpc, message);
}

static void on_writable(struct grpc_call *grpc)
{
    struct watch_stream *s = grpc_call_state(grpc);
    if (!watch_send_backlog(s)) {
        return;
    }
    s->full = false;
    grpc_resume_reading(grpc);
    if (!list_is_empty(&s->parked) || s->owes_notices) {
        watch_make_busy(s);
    }
}

static void on_cancel(struct grpc_call *grpc)
{
    struct watch_stream *s = grpc_call_state(grpc);
    s->method->handled[GRPC_CANCELLED]++;
    watch_free(s);
}

/* A client that has said all it wants goes on hearing what it asked for, so its
 * half-close is nothing to act upon. */
static const struct grpc_handler handler = {.on_message = on_message,
                                            .on_writable = on_writable,
                                            .on_cancel = on_cancel};

const struct grpc_handler *api_watch_begin(struct api_method *m,
                                           struct grpc_call *c)
{
    struct api *a = m->api;
    struct watch_stream *s = xcalloc(1, sizeof *s);
    s->method = m;
    s->grpc = c;
    s->wants_leader = api_wants_leader(c);
    s->work.run = watch_work;
    list_init(&s->work.link);
    list_init(&s->parked);
    list_push(&a->watch_streams, &s->link);
    a->counts.watch_streams++;
    if (s->wants_leader) {
        api_leader_timer_start(a);
    }
    grpc_call_set_state(c, s);
    return &handler;
}
