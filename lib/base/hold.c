#include "lib/base/hold.h"

#include "lib/base/must.h"

struct hold hold_next(struct hold h, struct hold_rules r, struct hold_facts f)
{
    must(r.margin_ns >= 0 && r.grace_ns >= 0);
    const bool has_stopped = !hold_may_run(h) || f.now_ns >= h.stops_ns;
    const bool was_ended = h.state == HOLD_LOST || (has_stopped && !r.pauses);
    if (was_ended || f.is_lost) {
        return (struct hold){.state = HOLD_LOST};
    }
    const int64_t safe_ns = f.lease.sent_ns + f.lease.ttl_ns - r.margin_ns;
    /* A holder that has stopped has not taken the network down. */
    const bool may_be_excused = r.grace_ns > 0 && !has_stopped;
    const int64_t excused_ns = !may_be_excused ? 0
                               : f.is_offline  ? f.now_ns + r.grace_ns
                                               : h.excused_until_ns;
    const int64_t stops_ns = excused_ns > safe_ns ? excused_ns : safe_ns;
    if (f.now_ns >= stops_ns) {
        return (struct hold){.state = r.pauses ? HOLD_PAUSED : HOLD_LOST};
    }
    return (struct hold){.state =
                             f.now_ns < safe_ns ? HOLD_RUNNING : HOLD_EXCUSED,
                         .stops_ns = stops_ns,
                         .excused_until_ns = excused_ns};
}
