/* Ordinary requests over HTTP/2: what says nothing of gRPC in its content type,
 * and is not the path of a call, asks for what HTTP/1.1 serves.  It is given to
 * the service when it is whole, unless the service streams its body. */

#include <inttypes.h>
#include <stdio.h>

#include "lib/base/must.h"
#include "lib/net/grpc/grpc_internal.h"
#include "lib/net/grpc/grpc_text.h"

#define CONTENT_TYPE "text/plain; charset=utf-8"

bool grpc_page_is_asked(const struct grpc_call *c)
{
    return !c->is_grpc && c->method == NULL && !c->too_large;
}

static bool is_method(const struct grpc_call *c, const char *method)
{
    return bytes_equal(buf_bytes(&c->http_method), bytes_of(method));
}

static struct bytes method_of(const struct grpc_call *c)
{
    return c->is_post ? bytes_of("POST") : buf_bytes(&c->http_method);
}

void grpc_page_begin(struct grpc_call *c)
{
    const struct grpc_http *http = c->session->http;
    c->page = (struct grpc_http_request){.session = c->session,
                                         .call = c,
                                         .active = true,
                                         .is_head = is_method(c, "HEAD")};
    if (http->streams_body != NULL &&
        http->streams_body(http->arg, method_of(c), buf_bytes(&c->path))) {
        c->page.given = c->page.body_open = true;
        http->on_request(http->arg, &c->page, method_of(c), buf_bytes(&c->path),
                         BYTES_NONE);
    }
}

static void stream_data(struct grpc_call *c, struct bytes data)
{
    const struct grpc_host *host = c->session->host;
    if (c->in.size + data.size > host->limits.http_body_max) {
        grpc_http_abort(&c->page, 413);
    } else if (!grpc_receive_keep(c, data)) {
        grpc_http_abort(&c->page, 503);
    } else {
        c->session->http->on_body(c->session->http->arg, &c->page);
    }
}

void grpc_page_data(struct grpc_call *c, struct bytes data)
{
    if (c->page.active && c->page.body_open) {
        stream_data(c, data);
        return;
    }
    if (!c->page.active || c->page.given) {
        return;
    }
    if (c->in.size + data.size > c->session->host->limits.http_body_max) {
        grpc_http_answer(&c->page, 413, CONTENT_TYPE, bytes_of("413\n"));
    } else if (!grpc_receive_keep(c, data)) {
        grpc_http_answer(&c->page, 503, CONTENT_TYPE, bytes_of("503\n"));
    } else {
        return;
    }
    grpc_receive_clear(c);
}

void grpc_page_give(struct grpc_call *c)
{
    const struct grpc_http *http = c->session->http;
    if (!c->page.active) {
        return;
    }
    if (c->page.body_open) {
        c->page.body_open = false;
        http->on_body(http->arg, &c->page);
        return;
    }
    c->page.given = true;
    if (http->on_request == NULL) {
        grpc_http_answer(&c->page, 404, CONTENT_TYPE,
                         bytes_of("404 page not found\n"));
    } else {
        http->on_request(http->arg, &c->page, method_of(c), buf_bytes(&c->path),
                         buf_bytes(&c->in));
        grpc_receive_clear(c);
    }
}

/* length: -1, not known. */
static void respond(struct grpc_call *c, int status, const char *content_type,
                    int64_t length, bool end)
{
    char status_text[GRPC_NUMBER_SIZE], length_text[24];
    struct http2_field fields[3 + GRPC_HTTP_FIELDS_MAX] = {
        {bytes_of(":status"), grpc_text_number(status, status_text)}};
    size_t count = 1;
    if (length >= 0) {
        (void)snprintf(length_text, sizeof length_text, "%" PRId64, length);
        fields[count++] = (struct http2_field){bytes_of("content-length"),
                                               bytes_of(length_text)};
    }
    if (content_type != NULL) {
        fields[count++] = (struct http2_field){bytes_of("content-type"),
                                               bytes_of(content_type)};
    }
    for (size_t i = 0; i < c->page.added_count; i++) {
        fields[count++] = (struct http2_field){bytes_of(c->page.added[i].name),
                                               c->page.added[i].value};
    }
    http2_respond(&c->stream, fields, count, end);
}

void grpc_page_answer(struct grpc_call *c, int status, const char *content_type,
                      struct bytes body)
{
    if (c->stream.over) {
        return; /* the client has reset it, or broken a rule */
    }
    const bool empty = c->page.is_head || body.size == 0;
    respond(c, status, content_type, (int64_t)body.size, empty);
    if (!empty) {
        buf_append(http2_body(&c->stream), body);
        http2_body_ready(&c->stream);
        http2_end(&c->stream, NULL, 0);
        grpc_call_count_waiting(c);
    }
    grpc_session_wake(c->session);
}

void grpc_page_open(struct grpc_call *c, int status, const char *content_type)
{
    if (!c->stream.over) {
        respond(c, status, content_type, -1, false);
        grpc_session_wake(c->session);
    }
}

bool grpc_page_add(struct grpc_call *c, struct bytes piece)
{
    if (c->stream.over) {
        return true; /* on_gone is near */
    }
    buf_append(http2_body(&c->stream), piece);
    return grpc_call_grown(c);
}

void grpc_page_end(struct grpc_call *c)
{
    list_remove(&c->throttled);
    if (!c->stream.over) {
        http2_end(&c->stream, NULL, 0);
        grpc_session_wake(c->session);
    }
}

void grpc_page_writable(struct grpc_call *c)
{
    const struct grpc_http *http = c->session->http;
    http->on_writable(http->arg, &c->page);
}

void grpc_page_gone(struct grpc_call *c)
{
    const struct grpc_http *http = c->session->http;
    const bool waits = c->page.active && c->page.given;
    list_remove(&c->throttled);
    c->page.active = false;
    if (waits && http->on_gone != NULL) {
        http->on_gone(http->arg, &c->page);
    }
    buf_fini(&c->page.added_text);
}
