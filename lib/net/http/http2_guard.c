/* Clients that ask too often, and connections that are dead.
 *
 * Pings, as gRPC's servers police them (grpc proposal A8 and grpc-go): one that
 * comes sooner than the least interval after the one before is a strike, unless
 * headers or data were sent in between; without streams that interval is two
 * hours. The third strike ends the connection with "too_many_pings". */

#include "lib/base/must.h"
#include "lib/net/http/http2_glitches.h"
#include "lib/net/http/http2_internal.h"

#define STRIKES_MAX          2
#define NS_PER_MS            1000000
#define WITHOUT_STREAMS_MS   (2 * 3600 * (int64_t)1000)
#define DRAIN_MS             1000
#define IDLE_FRAMES_BURST    1000
#define IDLE_FRAMES_A_SECOND 100

static const uint8_t ping_alive[8] = "alive?";
static const uint8_t ping_drain[8] = "drain";

/* Names the last stream that the owner was given. nghttp2's own count includes
 * those that were ignored after an earlier GOAWAY was queued. */
static void goaway(struct http2 *h, uint32_t code, const char *why)
{
    must(nghttp2_submit_goaway(h->session, NGHTTP2_FLAG_NONE, h->last_id, code,
                               (const uint8_t *)why, strlen(why)) == 0);
}

void http2_fail(struct http2 *h, uint32_t code, const char *why)
{
    if (h->failed) {
        return;
    }
    h->failed = true;
    if (code == HTTP2_ENHANCE_YOUR_CALM) {
        h->ops->limited(h->owner, why);
    }
    goaway(h, code, why);
}

/* It is weak, because the library can be newer or older than its headers. */
extern void nghttp2_option_set_glitch_rate_limit(nghttp2_option *option,
                                                 uint64_t burst, uint64_t rate)
    __attribute__((weak));

void http2_allow_glitches(nghttp2_option *option)
{
    if (nghttp2_option_set_glitch_rate_limit != NULL) {
        nghttp2_option_set_glitch_rate_limit(option, UINT32_MAX, UINT32_MAX);
    }
}

/* --- the end, orderly --- */

void http2_last_goaway(struct http2 *h)
{
    if (h->draining && !h->drained) {
        h->drained = true;
        goaway(h, HTTP2_NO_ERROR, "");
    }
}

/* Requests that are on their way when the first GOAWAY is sent are taken: it
 * names no last stream. The answer to the ping, or a second, tells that the
 * client has read it. */
void http2_drain(struct http2 *h, int64_t now_ns)
{
    if (h->draining || h->failed) {
        return;
    }
    h->draining = true;
    h->draining_ns = now_ns;
    must(nghttp2_submit_shutdown_notice(h->session) == 0);
}

/* nghttp2 would send a ping that was submitted earlier ahead of the GOAWAY. */
void http2_guard_goaway_sent(struct http2 *h)
{
    if (h->draining && !h->drained && !h->failed) {
        must(nghttp2_submit_ping(h->session, NGHTTP2_FLAG_NONE, ping_drain) ==
             0);
    }
}

/* --- pings --- */

void http2_guard_init(struct http2 *h)
{
    h->pinged_ns = INT64_MIN / 2;
    h->heard_ns = h->now_ns;
    h->idle_frames = (struct http2_bucket){IDLE_FRAMES_BURST, h->now_ns};
}

void http2_guard_ping(struct http2 *h)
{
    const int64_t before_ns = h->pinged_ns;
    h->pinged_ns = h->now_ns;
    if (h->sent_since || h->is_sending) {
        h->sent_since = false;
        h->strikes = 0;
        return;
    }
    const int64_t least_ms = h->streams_count == 0
                                 ? WITHOUT_STREAMS_MS
                                 : h->options.ping_interval_min_ms;
    if (h->now_ns - before_ns < least_ms * NS_PER_MS &&
        ++h->strikes > STRIKES_MAX) {
        http2_fail(h, HTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
    }
}

void http2_guard_pong(struct http2 *h, const uint8_t opaque[8])
{
    if (memcmp(opaque, ping_drain, sizeof ping_drain) == 0) {
        http2_last_goaway(h);
    } else {
        h->ping_sent_ns = 0;
    }
}

void http2_guard_idle_frame(struct http2 *h)
{
    struct http2_bucket *b = &h->idle_frames;
    const int64_t step_ns = 1000000000 / IDLE_FRAMES_A_SECOND;
    const int64_t new = (h->now_ns - b->filled_ns) / step_ns;
    if (new > 0) {
        b->filled_ns += new *step_ns;
        b->level = new >= IDLE_FRAMES_BURST - (int64_t)b->level
                       ? IDLE_FRAMES_BURST
                       : b->level + (uint32_t) new;
    }
    if (b->level == 0) {
        http2_fail(h, HTTP2_ENHANCE_YOUR_CALM, "too many idle frames");
        return;
    }
    b->level--;
}

bool http2_tick(struct http2 *h, int64_t now_ns)
{
    h->now_ns = now_ns;
    if (now_ns - h->draining_ns >= DRAIN_MS * NS_PER_MS) {
        http2_last_goaway(h);
    }
    if (h->ping_sent_ns != 0) {
        return now_ns - h->ping_sent_ns <
               h->options.keepalive_timeout_ms * NS_PER_MS;
    }
    if (h->options.keepalive_ms > 0 && !h->failed &&
        now_ns - h->heard_ns >= h->options.keepalive_ms * NS_PER_MS) {
        must(nghttp2_submit_ping(h->session, NGHTTP2_FLAG_NONE, ping_alive) ==
             0);
        h->ping_sent_ns = now_ns;
    }
    return true;
}
