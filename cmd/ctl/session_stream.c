/* Streams, and reopening them. */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/error.h"
#include "cmd/ctl/session_internal.h"

#define REOPEN_MS     200
#define REOPEN_MAX_MS 1000

/* A member that has no leader for this long may be cut off from the others. */
#define LEADERLESS_NS INT64_C(2000000000)

struct stream_message {
    struct list link;
    struct buf bytes;
};

static void stream_message(struct grpc_client_call *call, struct bytes message)
{
    struct stream *s = container_of(call, struct stream, call);
    struct stream_message *m = xcalloc(1, sizeof *m);
    struct cluster *c = s->cluster;
    c->leaderless_ns = 0;
    c->streams = STREAMS_WORK;
    if (c->state == CONNECTION_LOST && channel_is_ready(&c->channel)) {
        connection_up(&c->state, c->channel.endpoints[c->channel.endpoint]);
    }
    buf_append(&m->bytes, message);
    list_push(&s->messages, &m->link);
    s->backlog_bytes += message.size;
    if (s->backlog_bytes_max > 0 && s->backlog_bytes > s->backlog_bytes_max) {
        grpc_client_cancel(call);
        s->open = false;
        s->code = GRPC_UNAVAILABLE;
    }
    session.has_event = true;
}

static void stream_ended(struct grpc_client_call *call,
                         const struct grpc_outcome *how)
{
    struct stream *s = container_of(call, struct stream, call);
    s->open = false;
    s->code = how->code;
    (void)snprintf(s->why, sizeof s->why, "%.*s", (int)how->text.size,
                   (const char *)how->text.data);
    session.has_event = true;
    struct cluster *c = s->cluster;
    if (!how->answered && how->code == GRPC_UNAVAILABLE) {
        session_expect_error(c, s->why, session_explain_loss);
    }
    if (status_of_text(how->text, ST_IO) != ST_NO_LEADER) {
        return;
    }
    if (c->leaderless_ns == 0) {
        c->leaderless_ns = loop_now_ns();
    } else if (loop_now_ns() - c->leaderless_ns > LEADERLESS_NS) {
        c->leaderless_ns = loop_now_ns();
        connection_lost(&c->state, "the member has no leader, so there may be "
                                   "no quorum: see 'keelfs status'");
        if (channel_is_ready(&c->channel) && c->channel.endpoints_count > 1) {
            channel_skip(&c->channel);
        }
    }
}

bool stream_try(struct stream *s, const char *path, bool needs_leader)
{
    *s = (struct stream){
        .call = {.on_message = stream_message, .on_end = stream_ended},
        .cluster = session.cluster};
    list_init(&s->messages);
    s->code = session_prepare(s->why, sizeof s->why);
    if (s->code != GRPC_OK) {
        return false;
    }
    s->open = true;
    s->has_token = session.cluster->credentials.token.size > 0;
    channel_start(&session.cluster->channel, &s->call, path, 0, needs_leader);
    return true;
}

static void back_off(struct backoff *b, int64_t first_ms)
{
    (void)backoff_next(b, loop_now_ns(), first_ms * 1000000,
                       REOPEN_MAX_MS * INT64_C(1000000));
    session_wait(NULL, b->delay_ns / 1000000);
}

void stream_open(struct stream *s, const char *path)
{
    struct backoff backoff = {0};
    while (!stream_try(s, path, !session.reads_locally)) {
        /* Retry only if the connection is up and the error is temporary, as
         * when the login failed because the cluster has no leader. */
        if (!channel_is_ready(&session.cluster->channel) ||
            !stream_is_lost(s) || session_interrupted) {
            ctl_fail(CTL_ERROR, "%s", s->why);
        }
        back_off(&backoff, RETRY_MS);
    }
}

void stream_reopen(struct stream *s, const char *path)
{
    struct backoff backoff = {0};
    /* With the wrong TLS flags, each connection opens and is closed at once. */
    const bool is_tls =
        session.cluster->lacks_tls || strstr(s->why, PLAIN_HINT) != NULL;
    if (is_tls && session.cluster->streams == STREAMS_UNTRIED) {
        session.cluster->streams = STREAMS_REFUSED;
        ctl_warn("%s; retrying", s->why);
        ctl_explain(s->why);
    }
    do {
        back_off(&backoff, REOPEN_MS);
    } while (!session_interrupted && !stream_try(s, path, true) &&
             stream_is_lost(s));
}

void stream_send(struct stream *s, const ProtobufCMessage *message)
{
    if (s->open) {
        session_pack(grpc_client_begin_message(&s->call), message);
        grpc_client_end_message(&s->call);
    }
}

void session_watch(struct grpc_client_call *call,
                   Etcdserverpb__WatchCreateRequest *create)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    if (create != NULL) {
        request.request_union_case =
            ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
        request.create_request = create;
    } else {
        request.request_union_case =
            ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
        request.progress_request = &progress;
    }
    session_pack(grpc_client_begin_message(call), &request.base);
    grpc_client_end_message(call);
}

void stream_watch(struct stream *s, Etcdserverpb__WatchCreateRequest *create)
{
    if (s->open) {
        session_watch(&s->call, create);
    }
}

void stream_half_close(struct stream *s)
{
    if (s->open) {
        grpc_client_half_close(&s->call);
    }
}

/* Ends the stream if the message cancels a watch because of a stale token. A
 * stream cannot change its token, so it must be reopened. */
static bool end_with_token(struct stream *s, const ProtobufCMessage *message)
{
    const Etcdserverpb__WatchResponse *r = (const void *)message;
    if (message->descriptor != &etcdserverpb__watch_response__descriptor ||
        !r->canceled || session.cluster->credentials.user == NULL ||
        !credentials_ended_watch(s->has_token,
                                 channel_reason(bytes_of(r->cancel_reason)))) {
        return false;
    }
    stream_end(s);
    s->code = GRPC_UNAUTHENTICATED;
    (void)snprintf(s->why, sizeof s->why, "%s", r->cancel_reason);
    return true;
}

void *stream_next(struct stream *s, const ProtobufCMessageDescriptor *type,
                  const bool *until)
{
    while (list_is_empty(&s->messages) && s->open &&
           !(until != NULL && *until) && !session_interrupted) {
        session_run_until_event(until);
    }
    struct list *link = list_pop(&s->messages);
    if (link == NULL) {
        return NULL;
    }
    struct stream_message *m = container_of(link, struct stream_message, link);
    void *message = session_unpack(type, buf_bytes(&m->bytes));
    s->backlog_bytes -= m->bytes.size;
    buf_fini(&m->bytes);
    free(m);
    if (message == NULL) {
        ctl_fail(CTL_ERROR, "cannot decode the server's response");
    }
    if (end_with_token(s, message)) {
        protobuf_c_message_free_unpacked(message, NULL);
        return NULL;
    }
    return message;
}

void stream_end(struct stream *s)
{
    struct list *link;
    while ((link = list_pop(&s->messages)) != NULL) {
        struct stream_message *m =
            container_of(link, struct stream_message, link);
        buf_fini(&m->bytes);
        free(m);
    }
    if (s->open) {
        grpc_client_cancel(&s->call);
        s->open = false;
    }
}

bool stream_is_lost(const struct stream *s)
{
    return !s->open && (s->code == GRPC_UNAVAILABLE ||
                        session_drop_stale_login(s->code, s->why));
}
