/* Decides how long a server that stops waits for its clients. */

#include <linux/sockios.h>
#include <sys/ioctl.h>

#include "lib/base/must.h"
#include "lib/net/grpc/grpc_internal.h"
#include "lib/net/grpc/grpc_server.h"
#include "lib/net/listener.h"

/* How long a drain waits for a client that neither confirms its GOAWAY nor
 * reads. The port is closed meanwhile. */
#define GRACE_NS       240000000
#define DRAIN_TICK_NS  5000000
#define PROGRESS_BYTES 1024 /* more than a drain's own frames */
/* A response with more unsent bytes is a download, which can be repeated. */
#define OUTCOME_BYTES_MAX 16384

/* TCP drops these bytes if data arrives after close(). */
static int kernel_unsent(const struct grpc_socket *c)
{
    int size = 0;
    (void)ioctl(c->fd, SIOCOUTQNSD, &size);
    return size;
}

void grpc_drain_note_output(struct grpc_socket *c)
{
    if (c->session->h2 == NULL) {
        return;
    }
    const struct http2_outcomes outcomes = http2_outcomes(c->session->h2);
    const uint64_t end = c->written + c->unsent.size - c->unsent_at;
    if (outcomes.responses != c->responses) {
        c->responses = outcomes.responses;
        c->responses_end = end;
    }
    if (outcomes.has_last_goaway && c->goaway_end == 0) {
        c->goaway_end = end;
    }
}

static bool has_short_response(struct http2_stream *stream)
{
    return stream->ended && !stream->over &&
           stream->waiting <= OUTCOME_BYTES_MAX;
}

/* Whether the client's machine has yet to acknowledge a response, or the GOAWAY
 * that lets it repeat a request. */
static bool owes_outcome(const struct grpc_socket *c)
{
    struct http2 *h2 = c->session->h2;
    /* A lingering socket no longer parses the requests that arrive. */
    const bool needs_goaway = h2 == NULL || http2_outcomes(h2).has_refusals;
    if (h2 != NULL && ((needs_goaway && c->goaway_end == 0) ||
                       http2_any(h2, has_short_response))) {
        return true;
    }
    int unsent = 0, unacknowledged = 0;
    /* A unix socket, which has no SIOCOUTQNSD, loses nothing at close(). */
    if (ioctl(c->fd, SIOCOUTQNSD, &unsent) == 0) {
        (void)ioctl(c->fd, SIOCOUTQ, &unacknowledged);
    }
    const int64_t delivered = (int64_t)c->written - unacknowledged;
    /* An idle client's delayed acknowledgment must not prolong the stop. */
    const bool is_backed_up = unsent > 0 || c->unsent.size > 0;
    return delivered < (int64_t)c->responses_end ||
           (needs_goaway && is_backed_up && delivered < (int64_t)c->goaway_end);
}

static void check_progress(struct grpc_socket *c, int64_t now_ns)
{
    const int queued = kernel_unsent(c);
    const int64_t sent = (int64_t)c->written - queued;
    const bool is_idle = queued == 0 && c->unsent.size == 0 &&
                         !grpc_session_has_unsent(c->session) &&
                         !owes_outcome(c);
    if (c->progress_ns == 0 || sent >= c->progress_bytes + PROGRESS_BYTES ||
        is_idle) {
        c->progress_ns = now_ns;
        c->progress_bytes = sent;
    }
    c->session->is_unread = now_ns - c->progress_ns >= GRACE_NS;
}

static void drain_tick_fired(void *arg)
{
    struct grpc_server *s = arg;
    const int64_t now_ns = loop_now_ns();
    const bool ends_grace = s->grace_ns != 0 && now_ns >= s->grace_ns;
    s->grace_ns = ends_grace ? 0 : s->grace_ns;
    list_each (link, &s->conns) {
        struct grpc_socket *c = container_of(link, struct grpc_socket, link);
        check_progress(c, now_ns);
        if (ends_grace) {
            grpc_session_drain(c->session);
            grpc_socket_mark(c);
        }
    }
    loop_timer_at(s->drain_tick, loop_now_ns() + DRAIN_TICK_NS);
}

void grpc_server_drain(struct grpc_server *s)
{
    must(!s->draining);
    listeners_accept(&s->listeners);
    listeners_close(&s->listeners);
    s->draining = true;
    s->grace_ns = loop_now_ns() + GRACE_NS;
    s->drain_tick = loop_timer_new(s->loop, drain_tick_fired, s);
    loop_timer_at(s->drain_tick, loop_now_ns());
    list_each (link, &s->conns) {
        struct grpc_socket *c = container_of(link, struct grpc_socket, link);
        grpc_session_announce_end(c->session, loop_now_ns());
        grpc_socket_mark(c);
    }
}

bool grpc_server_is_draining(const struct grpc_server *s)
{
    const int64_t began_ns = s->grace_ns - GRACE_NS;
    list_each (link, &s->conns) {
        struct grpc_socket *c = container_of(link, struct grpc_socket, link);
        if (s->grace_ns != 0 &&
            grpc_session_may_get_requests(c->session, began_ns - GRACE_NS)) {
            return true;
        }
    }
    list_each (link, &s->conns) {
        struct grpc_socket *c = container_of(link, struct grpc_socket, link);
        if (!c->session->is_unread &&
            grpc_session_owes_response(c->session, c->unsent.size > 0 ||
                                                       kernel_unsent(c) > 0)) {
            return true;
        }
    }
    return grpc_server_is_delivering(s);
}

bool grpc_server_is_delivering(const struct grpc_server *s)
{
    list_each (link, &s->conns) {
        const struct grpc_socket *c =
            container_of(link, struct grpc_socket, link);
        if (!c->session->is_unread && owes_outcome(c)) {
            return true;
        }
    }
    return false;
}
