/* In-process gRPC calls.  They have no HTTP/2 stream, and responses go directly
 * to the caller's callbacks; see grpc.h. */

#include <stdlib.h>

#include "lib/base/codec.h"
#include "lib/base/must.h"
#include "lib/net/grpc/grpc_internal.h"

struct grpc_call *grpc_local_new(const struct grpc_method *m,
                                 const struct grpc_local *to)
{
    struct grpc_call *c = xcalloc(1, sizeof *c);
    must(to->on_end != NULL);
    list_init(&c->parked);
    list_init(&c->throttled);
    list_init(&c->spare);
    c->method = m;
    c->local = *to;
    c->stream.responded = true; /* there are no headers to be sent */
    return c;
}

void grpc_local_add_metadata(struct grpc_call *c, struct bytes name,
                             struct bytes value)
{
    write_sized(&c->metadata, name);
    write_sized(&c->metadata, value);
}

void grpc_local_set_client(struct grpc_call *c,
                           const struct grpc_http_request *r)
{
    c->local_address = r->session->address;
    c->local_session = r->session;
    c->local_output = r->call != NULL ? &r->call->output : &r->session->output;
}

void grpc_local_begin(struct grpc_call *c)
{
    const struct grpc_handler *handler = c->method->begin(c->method->arg, c);
    must(handler != NULL || c->finished);
    if (!c->finished) {
        c->handler = handler;
    }
}

bool grpc_local_takes(const struct grpc_call *c)
{
    return !c->finished && !c->paused;
}

void grpc_local_message(struct grpc_call *c, struct bytes message)
{
    must(grpc_local_takes(c));
    must(c->method->client_streams || c->messages == 0);
    c->messages++;
    c->handler->on_message(c, message);
}

void grpc_local_half_close(struct grpc_call *c)
{
    must(grpc_local_takes(c));
    must(!c->half_closed);
    c->half_closed = true;
    if (c->handler->on_half_close != NULL) {
        c->handler->on_half_close(c);
    }
}

void grpc_local_writable(struct grpc_call *c)
{
    if (!c->finished && c->handler->on_writable != NULL) {
        c->handler->on_writable(c);
    }
}

void grpc_local_free(struct grpc_call *c)
{
    if (!c->finished) {
        const struct grpc_handler *handler = c->handler;
        c->finished = true;
        c->handler = NULL;
        if (handler->on_cancel != NULL) {
            handler->on_cancel(c);
        }
    }
    buf_fini(&c->metadata);
    buf_fini(&c->stream.body);
    free(c);
}

/* --- passing the service's responses to the caller --- */

bool grpc_local_answer(struct grpc_call *c)
{
    struct buf *body = http2_body(&c->stream);
    const bool more = c->local.on_answer(
        c->local.arg,
        bytes_after(buf_bytes(body), c->message_at + GRPC_PREFIX_SIZE));
    buf_fini(body);
    return more;
}

void grpc_local_end(struct grpc_call *c, int code, const char *text)
{
    c->finished = true;
    c->handler = NULL;
    c->local.on_end(c->local.arg, code, text);
}

void grpc_local_pause(struct grpc_call *c, bool pause)
{
    const bool resumed = c->paused && !pause;
    c->paused = pause;
    if (resumed) {
        c->local.on_resume(c->local.arg);
    }
}
