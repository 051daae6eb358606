/* Leaves a member that hangs while its requests still have time for another.
 *
 * A slow request alone is no reason to leave: it may be large, and a new
 * connection makes a mirror verify its copy.  So when a request has waited for
 * a fifth of the timeout, the member is asked for its status.  It is left if it
 * does not respond within another fifth, or twice in a row knows no leader. */

#include "client/internal.h"
#include "client/message.h"

#define INTERVALS       5 /* in the timeout of a request */
#define INTERVAL_MS_MIN 100
#define STRIKES_MAX     2

static int64_t interval_ns(const struct client *c)
{
    const int64_t ms = c->options.request_ms / INTERVALS;
    return (ms > INTERVAL_MS_MIN ? ms : INTERVAL_MS_MIN) * NS_PER_MS;
}

static void check_after(struct client *c, int64_t since_ns)
{
    c->stall_timer_is_set = true;
    loop_timer_at(c->stall_timer, since_ns + interval_ns(c));
}

void stall_watch(struct client_request *r)
{
    struct client *c = r->client;
    r->sent_ns = loop_now_ns();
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

/* When the oldest request on the present connection was sent, or INT64_MAX. */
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

static void probe_ended(struct channel_call *q)
{
    struct client *c = container_of(q, struct client, stall_probe);
    struct message_status status;
    const bool has_no_leader =
        q->code == GRPC_OK &&
        message_read_status(buf_bytes(&q->reply), &status) == ST_OK &&
        status.facts.leader == 0;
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
    } else if (now_ns - since_ns < interval_ns(c)) {
        stall_reset(c); /* the slow request has ended */
        check_after(c, since_ns);
    } else if (c->stall_probe.call.client != NULL) {
        check_after(c, now_ns);
        member_suspect(c);
    } else {
        check_after(c, now_ns);
        c->stall_probe.done = probe_ended;
        channel_ask(&c->channel, &c->stall_probe,
                    "/etcdserverpb.Maintenance/Status", 0, BYTES_NONE);
    }
}
