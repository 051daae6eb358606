/* Detects a member that hangs, early enough to retry its requests on another.
 *
 * A slow request alone is no reason to switch members: the request may be
 * large, and a new connection makes a mirror verify its copy. So when a request
 * has waited for a fifth of the timeout, the client requests the member's
 * status. It switches if no status arrives within another fifth, or if two in a
 * row report no leader. It stays while responses are arriving, because the
 * status then only waits behind them. Events and beats (beats.c) are no reason
 * to stay: they also come from a member that receives nothing.
 *
 * A member whose disk has stalled still responds, and a client that only
 * watches has no request that could be slow.  So the status also arrives
 * every fifth of the timeout.  If the member has committed entries and applies
 * none of them in that time, scouts (scout.c) look for a member that has
 * applied more. If it has no leader, they look for a member that has one, and
 * if its store is damaged, for one that is intact. */

#include "client/internal.h"
#include "client/message.h"
#include "lib/proto/extension.h"

/* The number of checks within one request timeout. */
#define INTERVALS       5
#define INTERVAL_MS_MIN 100
#define STRIKES_MAX     2
/* Slack leaves a request this long for its retry at another member. */
#define RETRY_MS 1000
/* The search for a better member restarts after this time. */
#define SEARCH_NS (5000 * NS_PER_MS)

static int64_t interval_ns(const struct client *c)
{
    const int64_t ms = c->options.request_ms / INTERVALS;
    return (ms > INTERVAL_MS_MIN ? ms : INTERVAL_MS_MIN) * NS_PER_MS;
}

/* A member is left after two waits. A short timeout has no room for slack. */
void stall_set_slack(struct client *c, uint64_t ms)
{
    const int64_t room_ms =
        (c->options.request_ms - RETRY_MS) / 2 - interval_ns(c) / NS_PER_MS;
    const int64_t wanted_ms =
        ms < EXTENSION_SLACK_MS_MAX ? (int64_t)ms : EXTENSION_SLACK_MS_MAX;
    c->slack_ms = room_ms < 0 ? 0 : room_ms < wanted_ms ? room_ms : wanted_ms;
}

static int64_t wait_ns(const struct client *c)
{
    return interval_ns(c) + c->slack_ms * NS_PER_MS;
}

static void check_after(struct client *c, int64_t since_ns)
{
    c->stall_timer_is_set = true;
    loop_timer_at(c->stall_timer, since_ns + wait_ns(c));
}

void stall_watch(struct client_request *r)
{
    struct client *c = r->client;
    r->sent_ns = loop_now_ns();
    silence_watch(c);
    if (!c->stall_timer_is_set && c->channel.endpoints_count > 1) {
        check_after(c, r->sent_ns);
    }
}

void stall_reset(struct client *c)
{
    grpc_client_cancel(&c->stall_probe.call);
    loop_timer_clear(c->stall_timer);
    c->stall_timer_is_set = false;
    c->stall_strikes = 0;
}

/* Returns when the oldest request on the current connection was sent, or
 * INT64_MAX. */
static int64_t oldest_ns(struct client *c, struct list *requests)
{
    list_each (link, requests) {
        const struct client_request *r =
            container_of(link, struct client_request, link);
        if (r->conn == c->channel.conn) {
            return r->sent_ns;
        }
    }
    return INT64_MAX;
}

/* Returns a number that changes when part of a response arrives. */
static uint64_t response_bytes(struct client *c)
{
    uint64_t bytes = c->response_bytes;
    list_each (link, &c->sent) {
        bytes += container_of(link, struct client_request, link)->call.in.size;
    }
    return bytes;
}

static void probe_ended(struct channel_call *q)
{
    struct client *c = container_of(q, struct client, stall_probe);
    struct message_status status;
    const bool has_no_leader =
        status_read(c, q, &status) && status.facts.leader == 0;
    c->stall_strikes = has_no_leader ? c->stall_strikes + 1 : 0;
    if (c->stall_strikes >= STRIKES_MAX) {
        member_suspect(c);
    }
}

void stall_check(void *client)
{
    struct client *c = client;
    const int64_t now_ns = loop_now_ns();
    const int64_t request_ns = oldest_ns(c, &c->sent);
    const int64_t keepalive_ns = oldest_ns(c, &c->keepalives);
    const int64_t since_ns =
        request_ns < keepalive_ns ? request_ns : keepalive_ns;
    if (since_ns == INT64_MAX || !channel_is_ready(&c->channel)) {
        stall_reset(c);
    } else if (now_ns - since_ns < wait_ns(c)) {
        stall_reset(c); /* the slow request has ended */
        check_after(c, since_ns);
    } else if (c->stall_probe.call.client != NULL) {
        const uint64_t before = c->stall_bytes;
        c->stall_bytes = response_bytes(c);
        check_after(c, now_ns);
        if (c->stall_bytes == before) {
            member_suspect(c);
        }
    } else {
        check_after(c, now_ns);
        c->stall_bytes = response_bytes(c);
        c->stall_probe.done = probe_ended;
        status_request(c, &c->stall_probe, 0);
    }
}

int64_t stall_status_ms(const struct client *c)
{
    const int64_t ms = interval_ns(c) / NS_PER_MS;
    return c->channel.endpoints_count > 1 && ms < c->options.status_ms
               ? ms
               : c->options.status_ms;
}

void stall_note_status(struct client *c, uint64_t commit_index)
{
    const int64_t now_ns = loop_now_ns();
    /* etcd 3.3 always reports an applied index of 0. */
    const uint64_t applied = c->facts.applied;
    const bool lags = applied > 0 && applied < commit_index;
    const bool is_cut_off = c->facts.leader == 0;
    const bool is_stuck =
        is_cut_off || c->member_is_damaged ||
        (lags && c->stuck_ns != 0 && applied == c->stuck_index);
    if (c->channel.state == CHANNEL_READY &&
        (!is_stuck || now_ns - c->stuck_ns > SEARCH_NS)) {
        scouts_end(c);
        c->stuck_ns = now_ns;
    }
    c->stuck_index = applied;
    if (!is_stuck) {
        c->stuck_ns = lags ? now_ns : 0;
    } else if (c->channel.state == CHANNEL_READY) {
        scouts_replace(c);
    }
}
