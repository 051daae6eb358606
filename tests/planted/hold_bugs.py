"""Bugs planted in the decision whether a lock's holder runs, for the checks of tests/lib/base/hold_test.c.

The rows are those of bugs.py.
"""

HOLD = "lib/base/hold.c"

HOLD_BUGS = [
    ("hold-no-margin", "a holder runs until its lease ends", HOLD,
     "f.lease.ttl_ns - r.margin_ns;", "f.lease.ttl_ns - (BUG ? 0 : r.margin_ns);"),
    ("hold-renewed-by-asking", "a running holder's lease counts as renewed", HOLD,
     "safe_ns = f.lease.sent_ns +", "safe_ns = (BUG && !has_stopped ? f.now_ns : f.lease.sent_ns) +"),
    ("hold-loss-ignored", "a holder outlasts the report of its loss", HOLD,
     "if (was_ended || f.is_lost) {", "if (was_ended || (!BUG && f.is_lost)) {"),
    ("hold-timer-forgotten", "a late decision ignores that the timer has stopped the holder", HOLD,
     "!hold_may_run(h) || f.now_ns >= h.stops_ns;", "!hold_may_run(h) || (!BUG && f.now_ns >= h.stops_ns);"),
    ("hold-late-renewal-revives", "a renewal revives a holder that the fence has ended", HOLD,
     "(has_stopped && !r.pauses);", "(!BUG && has_stopped && !r.pauses);"),
    ("hold-paused-is-excused", "a paused holder continues when the network is taken down", HOLD,
     "r.grace_ns > 0 && !has_stopped;", "r.grace_ns > 0 && (BUG || !has_stopped);"),
    ("hold-excuse-never-ends", "a holder that was excused once runs on", HOLD,
     "f.is_offline ", "f.is_offline || (BUG && h.state == HOLD_EXCUSED) "),
    ("hold-no-grace", "a job is paused as soon as its interface is up again", HOLD,
     ": h.excused_until_ns;", ": BUG ? 0 : h.excused_until_ns;"),
    ("hold-pause-kills", "a holder is ended where it should be paused", HOLD,
     "r.pauses ? HOLD_PAUSED", "!BUG && r.pauses ? HOLD_PAUSED"),
]
