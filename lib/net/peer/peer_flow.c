#include "lib/net/peer/peer_flow.h"

#define LARGE_BYTES    16384 /* a backlog that is worth overtaking */
#define CHOKED_BYTE_NS 3200  /* 2.5 Mbit/s */
#define CHOKED_NS      (5 * INT64_C(1000000000))

void peer_flow_restart(struct peer_flow *f, int64_t now_ns)
{
    f->flowed_ns = now_ns;
    f->delivered = 0;
}

void peer_flow_reconnect(struct peer_flow *f, int64_t now_ns)
{
    if (f->flowed_ns == 0) {
        peer_flow_restart(f, now_ns);
    }
    f->backlog = SIZE_MAX; /* the first measurement cannot find it cleared */
}

void peer_flow_queue(struct peer_flow *f, size_t frame_size)
{
    f->has_large |= frame_size >= LARGE_BYTES;
}

void peer_flow_measure(struct peer_flow *f, uint64_t delivered, size_t backlog,
                       int64_t now_ns)
{
    f->delivered += delivered;
    /* If a round trip exceeds the interval, even a trickle leaves a backlog. */
    const bool is_trickle =
        delivered > 0 && f->backlog < LARGE_BYTES && backlog < LARGE_BYTES;
    const bool is_cleared = delivered >= f->backlog || is_trickle;
    const bool is_fast =
        f->delivered >= (uint64_t)(now_ns - f->flowed_ns) / CHOKED_BYTE_NS;
    if (is_cleared || is_fast) {
        peer_flow_restart(f, now_ns);
    }
    f->backlog = backlog;
    f->has_large = false;
}

bool peer_flow_has_backlog(const struct peer_flow *f)
{
    return f->has_large || f->backlog >= LARGE_BYTES;
}

bool peer_flow_is_choked(const struct peer_flow *f, int64_t now_ns)
{
    return now_ns - f->flowed_ns > CHOKED_NS;
}
