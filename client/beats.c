/* Receives the member's status without polling for it: a keelfs member
 * sends it on a stream, at the interval that the polls would have.
 *
 * A beat may wait behind a download on a slow link. So it counts as late only
 * if nothing at all has arrived for longer than the interval. The client then
 * polls (member.c), as it does while there is no stream or no leader. */

#include "client/internal.h"
#include "lib/proto/extension.h"
#include "lib/proto/wire.h"

static bool is_open(const struct client *c)
{
    return c->beats.stream.call.client != NULL;
}

static int64_t late_ns(const struct client *c)
{
    return channel_received_ns(&c->channel) +
           (c->beats.seconds * 1000 + SILENCE_PROBE_MS + c->slack_ms) *
               NS_PER_MS;
}

void beats_check(void *client)
{
    struct client *c = client;
    if (is_open(c) && loop_now_ns() < late_ns(c)) {
        loop_timer_at(c->beats.timer, late_ns(c));
    } else {
        silence_note_late_beat(c);
        member_resume_polls(c);
    }
}

/* An empty beat repeats the previous one. */
static void beat_received(struct grpc_client_call *call, struct bytes message)
{
    struct client *c = container_of(call, struct client, beats.stream.call);
    struct channel_call *q = &c->beats.stream;
    if (!channel_is_open(&c->channel)) {
        channel_next(&c->channel); /* it has run out of stream IDs */
        return;
    }
    if (message.size > 0) {
        buf_clear(&q->reply);
        buf_append(&q->reply, message);
    }
    loop_skip_spin(c->loop);
    member_take_status(c, q);
}

/* The next beat will be late, and the poll that follows opens a new stream. */
static void stream_ended(struct grpc_client_call *call,
                         const struct grpc_outcome *how)
{
    struct client *c = container_of(call, struct client, beats.stream.call);
    (void)how; /* a poll meets the same error, unless it concerns only beats */
    c->beats.are_refused = c->beats.stream.reply.size == 0;
}

static void open_stream(struct client *c)
{
    struct grpc_client_call *call = &c->beats.stream.call;
    *call = (struct grpc_client_call){.on_message = beat_received,
                                      .on_end = stream_ended};
    buf_clear(&c->beats.stream.reply);
    channel_start(&c->channel, call, "/keelfspb.Mount/Beats", 0, false);
    wire_add_number(grpc_client_begin_message(call), EXTENSION_BEAT_SECONDS,
                    (uint64_t)c->beats.seconds);
    grpc_client_end_message(call);
    grpc_client_half_close(call);
}

void beats_reset(struct client *c)
{
    grpc_client_cancel(&c->beats.stream.call);
    loop_timer_clear(c->beats.timer);
    c->beats.are_refused = false;
}

bool beats_expect(struct client *c)
{
    const int64_t status_ms = stall_status_ms(c);
    const int64_t members_ms = channel_members_ms(&c->channel);
    const int64_t ms = members_ms < status_ms ? members_ms : status_ms;
    const int64_t seconds = c->status_members_hash != 0 ? ms / 1000 : 0;
    if (seconds != c->beats.seconds) {
        beats_reset(c); /* the number of endpoints has changed */
        c->beats.seconds = seconds;
    }
    const bool are_offered = !c->is_proxied && !c->beats.are_refused;
    if (!is_open(c) && are_offered && seconds > 0 &&
        channel_is_open(&c->channel)) {
        open_stream(c);
    }
    if (is_open(c)) {
        loop_timer_at(c->beats.timer, late_ns(c));
    }
    return is_open(c);
}
