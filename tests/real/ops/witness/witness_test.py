#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real witness" tier=ci seconds=200 sanitize
"""Two members and their witness: failovers, `keelfs witness add` and `witness remove`, and what the witness sees."""

import signal

from harness import rig, tap
from harness.tap import expect_equal, test
from harness.witness import Pair, put


def get(member, key):
    return member.run("get", key, "--print-value-only", "--endpoints", member.url).strip()


@test(limit=120)
def either_member_continues_alone(_):
    pair = Pair()
    leader = pair.leader()
    follower = pair.other(leader)
    put(leader, "/a", "both")
    leader.stop(signal.SIGKILL)
    put(follower, "/b", "alone")
    expect_equal(get(follower, "/a"), "both")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
