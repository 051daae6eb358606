/* HTTP/1.1 on a session: one request at a time, pipelined ones wait. */

#include "lib/base/must.h"
#include "lib/net/grpc/grpc_internal.h"

#define NS_PER_MS 1000000
/* Answers to pipelined requests before they are sent. */
#define OUT_MAX ((size_t)64 << 10)
/* A request has to come with so much in grpc_limits.handshake_ms, or whole. */
#define PROGRESS_SIZE ((size_t)32 << 10)

static struct http1_limits limits_of(const struct grpc_session *s)
{
    const struct grpc_limits *l = &s->host->limits;
    return (struct http1_limits){l->http_head_max, l->http_body_max};
}

static void drop(struct grpc_session *s, size_t used)
{
    must(used <= s->in.size);
    if (used > 0) {
        s->in.size -= used;
        memmove(s->in.data, s->in.data + used, s->in.size);
    }
    if (s->in.size == 0) {
        buf_fini(&s->in); /* the answer may last, and what comes be small */
    }
    grpc_http_count(s);
}

void grpc_http_count(struct grpc_session *s)
{
    const size_t size = s->in.size + s->request.body.size;
    s->host->receiving = s->host->receiving - s->receiving + size;
    s->receiving = size;
}

/* The request is over. If its body is not, no other request can follow. */
static void end_body(struct grpc_session *s)
{
    s->closing |= s->request.body_open;
    s->request.body_open = false;
    buf_fini(&s->request.body);
    grpc_http_count(s);
}

static void report_limit(const struct grpc_session *s, int status)
{
    const char *why = status == 413   ? "the request body is too large; send "
                                        "less data, or raise --max-request-bytes"
                      : status == 414 ? "the URL is too long"
                      : status == 431
                          ? "the HTTP request's header fields are too large"
                          : NULL;
    if (why != NULL) {
        grpc_session_report(
            s, status == 413 ? GRPC_LIMIT_REQUEST_SIZE : GRPC_LIMIT_PROTOCOL,
            "refused an HTTP request with %d: %s", status, why);
    }
}

static void refuse(struct grpc_session *s, int status)
{
    char text[] = "000\n";
    text[0] = (char)('0' + status / 100);
    text[1] = (char)('0' + status / 10 % 10);
    text[2] = (char)('0' + status % 10);
    const struct http1_answer answer = {.status = status,
                                        .content_type =
                                            "text/plain; charset=utf-8",
                                        .body = bytes_of(text)};
    report_limit(s, status);
    http1_answer(&s->out, &answer);
    s->closing = true;
    grpc_session_wake(s);
}

static void give(struct grpc_session *s, const struct http1_request *request,
                 bool body_open)
{
    struct grpc_http_request *r = &s->request;
    const struct grpc_http *http = s->http;
    struct bytes body = request->body;
    if (request->chunked &&
        !body_open) { /* joined where they lie, which is ours */
        body.size = http1_join(s->in.data + (request->body.data - s->in.data),
                               body.size);
    }
    *r = (struct grpc_http_request){
        .session = s,
        .active = true,
        .keep_alive = request->keep_alive && !s->draining,
        .is_head = request->is_head,
        .chunked = !request->v1_0,
        .body_open = body_open,
        .decoder = {.chunked = request->chunked, .left = request->length},
        .asked = request->fields};
    s->since_ns = s->now_ns;
    s->continued = false;
    if (http->on_request == NULL) {
        grpc_http_answer(r, 404, "text/plain; charset=utf-8",
                         bytes_of("404 page not found\n"));
    } else {
        http->on_request(http->arg, r, request->method, request->target, body);
    }
}

/* False: no more requests are to be taken now. */
static bool take(struct grpc_session *s, struct bytes in, size_t *ret_used)
{
    const struct http1_limits limits = limits_of(s);
    struct http1_request request;
    int status;
    const struct grpc_http *http = s->http;
    const enum http1_outcome outcome =
        http1_parse(in, &limits, &request, ret_used, &status);
    if (outcome == HTTP1_INCOMPLETE && request.expects_continue &&
        !s->continued) {
        s->continued = true;
        buf_append(&s->out, bytes_of("HTTP/1.1 100 Continue\r\n\r\n"));
        grpc_session_wake(s);
    }
    if (outcome != HTTP1_REQUEST && request.head_size > 0 &&
        http->streams_body != NULL &&
        http->streams_body(http->arg, request.method, request.target)) {
        *ret_used = request.head_size;
        give(s, &request, true);
        return true;
    }
    switch (outcome) {
    case HTTP1_INCOMPLETE:
        return false;
    case HTTP1_BAD:
        refuse(s, status);
        return false;
    case HTTP1_FOREIGN:
        s->closing = true; /* it would not understand an answer */
        return false;
    case HTTP1_REQUEST:
        give(s, &request, false);
        return true;
    }
    must_not_reach("an outcome of parsing");
}

/* Decodes more of a streamed body; returns how many bytes of `in` that took. */
static size_t take_body(struct grpc_session *s, struct bytes in)
{
    struct grpc_http_request *r = &s->request;
    const struct http1_limits limits = limits_of(s);
    struct bytes left = in;
    if (r->body.size == 0) {
        s->since_ns = s->now_ns;
    }
    const enum http1_outcome outcome =
        http1_read_body(&r->decoder, &left, &limits, &r->body);
    if (outcome == HTTP1_BAD || r->body.size > limits.body_max) {
        grpc_http_abort(r, outcome == HTTP1_BAD ? 400 : 413);
        return in.size;
    }
    r->body_open = outcome == HTTP1_INCOMPLETE;
    if (left.size < in.size) {
        s->http->on_body(s->http->arg, r);
    }
    return in.size - left.size;
}

void grpc_http_run(struct grpc_session *s)
{
    size_t at = 0;
    s->work = false;
    while (!s->request.active && !s->closing && at < s->in.size) {
        if (s->out.size > OUT_MAX) {
            s->work = true; /* the rest waits until that has been sent */
            break;
        }
        size_t used = 0;
        if (!take(s, bytes_after(buf_bytes(&s->in), at), &used)) {
            break;
        }
        at += used;
    }
    if (s->request.body_open && at < s->in.size) {
        at += take_body(s, bytes_after(buf_bytes(&s->in), at));
    }
    drop(s, at);
}

void grpc_http_progress(struct grpc_session *s)
{
    if (s->in.size >= s->since_size + PROGRESS_SIZE) {
        s->since_ns = s->now_ns;
        s->since_size = s->in.size;
    } else if (s->in.size < s->since_size) {
        s->since_size = s->in.size; /* another request */
    }
}

void grpc_http_shed(struct grpc_session *s)
{
    if (s->request.body_open || s->request.body.size > 0) {
        grpc_http_abort(&s->request, 503);
    } else if (s->request.active) {
        s->closing = true; /* what is pipelined behind it */
    } else {
        refuse(s, 503);
    }
    drop(s, s->in.size);
}

void grpc_http_discard(struct grpc_session *s)
{
    grpc_http_gone(s);
    buf_fini(&s->out);
    s->out_at = 0;
    s->closing = s->is_discarded = true;
    grpc_session_wake(s);
}

void grpc_http_sent(struct grpc_session *s)
{
    struct grpc_http_request *r = &s->request;
    if (r->active && r->throttled) {
        r->throttled = false;
        s->http->on_writable(s->http->arg, r);
    }
}

void grpc_http_gone(struct grpc_session *s)
{
    struct grpc_http_request *r = &s->request;
    if (r->active) {
        r->active = false;
        if (s->http->on_gone != NULL) {
            s->http->on_gone(s->http->arg, r);
        }
        buf_fini(&r->added_text);
        end_body(s);
    }
}

void grpc_http_abort(struct grpc_http_request *r, int status)
{
    struct grpc_session *s = r->session;
    if (r->call != NULL) {
        grpc_page_gone(r->call);
        grpc_receive_clear(r->call);
        if (!r->streaming) {
            r->added_count = 0;
            grpc_page_answer(r->call, status, NULL, BYTES_NONE);
        } else if (!r->call->stream.over) {
            http2_reset(&r->call->stream, HTTP2_CANCEL);
        }
    } else {
        grpc_http_gone(s);
        s->closing = true;
        if (!r->streaming) {
            refuse(s, status);
        }
    }
    grpc_session_wake(s);
}

bool grpc_http_tick(struct grpc_session *s)
{
    const struct grpc_limits *l = &s->host->limits;
    struct grpc_http_request *r = &s->request;
    const int64_t idle_ns = s->now_ns - s->since_ns;
    /* A streamed body may pause, but not inside its first message. */
    if (r->body_open && !r->streaming && r->body.size > 0 &&
        idle_ns >= l->handshake_ms * NS_PER_MS) {
        grpc_http_abort(r, 408);
    }
    if (r->active || s->closing) {
        return true;
    }
    if (s->out.size > 0 || s->slow_ticks > 0) {
        s->since_ns = s->now_ns; /* it is not idle during a response */
    } else if (s->in.size > 0 && idle_ns >= l->handshake_ms * NS_PER_MS) {
        refuse(s, 408);
    } else if (idle_ns >= l->http_idle_ms * NS_PER_MS) {
        return false;
    }
    return true;
}

void grpc_http_set_state(struct grpc_http_request *r, void *state)
{
    r->state = state;
}

void *grpc_http_state(const struct grpc_http_request *r)
{
    return r->state;
}

bool grpc_http_body_is_open(const struct grpc_http_request *r)
{
    return r->body_open;
}

struct bytes grpc_http_body(const struct grpc_http_request *r)
{
    return buf_bytes(r->call != NULL ? &r->call->in : &r->body);
}

void grpc_http_drop_body(struct grpc_http_request *r, size_t size)
{
    if (size == 0) {
        return;
    }
    if (r->call != NULL) {
        grpc_receive_drop(r->call, size);
        return;
    }
    must(size <= r->body.size);
    r->body.size -= size;
    memmove(r->body.data, r->body.data + size, r->body.size);
    if (r->body.size == 0) {
        buf_fini(&r->body);
    }
    grpc_http_count(r->session);
}

bool grpc_http_is_secure(const struct grpc_http_request *r)
{
    return r->session->secure;
}

const char *grpc_http_peer_name(const struct grpc_http_request *r)
{
    return r->session->peer_name != NULL ? r->session->peer_name : "";
}

struct bytes grpc_http_field(const struct grpc_http_request *r,
                             const char *name)
{
    return r->call != NULL ? grpc_call_metadata(r->call, name)
                           : http1_field_of(r->asked, name);
}

void grpc_http_add_field(struct grpc_http_request *r, const char *name,
                         struct bytes value)
{
    must(r->active);
    must(r->added_count < GRPC_HTTP_FIELDS_MAX);
    /* Where the text is can change until the answer. */
    r->added[r->added_count++] = (struct http1_field){name, {NULL, value.size}};
    buf_append(&r->added_text, value);
}

static void place_added(struct grpc_http_request *r)
{
    size_t at = 0;
    for (size_t i = 0; i < r->added_count; i++) {
        r->added[i].value.data = r->added_text.data + at;
        at += r->added[i].value.size;
    }
}

void grpc_http_begin(struct grpc_http_request *r, int status,
                     const char *content_type)
{
    struct grpc_session *s = r->session;
    must(r->active);
    must(!r->streaming);
    r->streaming = true;
    place_added(r);
    if (r->call != NULL) {
        grpc_page_open(r->call, status, content_type);
    } else {
        r->keep_alive &= r->chunked; /* else only its end tells the answer's */
        const struct http1_answer answer = {.status = status,
                                            .content_type = content_type,
                                            .fields = r->added,
                                            .fields_count = r->added_count,
                                            .in_pieces = true,
                                            .chunked = r->chunked,
                                            .keep_alive = r->keep_alive};
        http1_answer(&s->out, &answer);
        grpc_session_wake(s);
    }
    buf_fini(&r->added_text);
    r->added_text = (struct buf){0};
}

bool grpc_http_add(struct grpc_http_request *r, struct bytes piece)
{
    struct grpc_session *s = r->session;
    must(r->active);
    must(r->streaming);
    if (r->call != NULL) {
        return grpc_page_add(r->call, piece);
    }
    if (piece.size > 0) { /* an empty chunk would be the end */
        http1_piece(&s->out, piece, r->chunked);
    }
    r->throttled = s->out.size >= s->host->limits.call_send_max;
    grpc_session_wake(s);
    return !r->throttled;
}

void grpc_http_end(struct grpc_http_request *r)
{
    struct grpc_session *s = r->session;
    must(r->active);
    must(r->streaming);
    r->active = false;
    if (r->call != NULL) {
        grpc_page_end(r->call);
        return;
    }
    http1_piece(&s->out, BYTES_NONE, r->chunked);
    s->since_ns = s->now_ns;
    s->closing |= !r->keep_alive;
    end_body(s);
    grpc_session_wake(s);
}

void grpc_http_answer(struct grpc_http_request *r, int status,
                      const char *content_type, struct bytes body)
{
    struct grpc_session *s = r->session;
    must(r->active);
    must(!r->streaming);
    r->active = false;
    report_limit(s, status);
    r->is_head |= status == 304; /* the fields are of what the client has */
    place_added(r);
    if (r->call != NULL) {
        grpc_page_answer(r->call, status, content_type, body);
    } else {
        r->keep_alive &= !r->body_open;
        const struct http1_answer answer = {.status = status,
                                            .content_type = content_type,
                                            .fields = r->added,
                                            .fields_count = r->added_count,
                                            .body = body,
                                            .head_only = r->is_head,
                                            .keep_alive = r->keep_alive};
        http1_answer(&s->out, &answer);
        s->since_ns = s->now_ns;
        s->closing |= !r->keep_alive;
        end_body(s);
        grpc_session_wake(s);
    }
    buf_fini(&r->added_text);
}
