#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real failover" tier=quick seconds=400 release=timing
"""How soon a lost leader is replaced, and how soon a remote mount leaves a frozen member."""

import re
import time

from harness import calls, cluster, rig, tap
from harness.remote import Remote
from harness.tap import expect, expect_equal, test


def seconds_of(call, *arguments):
    began = tap.clock()
    call(*arguments)
    return tap.clock() - began


@test(limit=240)
def a_killed_leader_is_replaced_without_waiting_for_the_election_timeout(base):
    """An overloaded machine can split the vote, which does cost a timeout. So there are three attempts."""
    timeout = 10
    with cluster.Cluster(base, options=cluster.PATIENT, arguments=["--election-timeout=%d" % (timeout * 1000)]) as c:
        for _ in range(3):
            leader, (follower, _) = c.followers()
            c.agree()
            leader.kill()
            seconds = seconds_of(calls.put, follower.root + "/f", b"x")
            tap.note("the write took %.2f s" % seconds)
            tap.expect_timely(seconds < .6 * tap.SLOW, "the write took %.2f s" % seconds)
            if seconds < timeout / 2:
                return
            leader.start(30)
        raise tap.Failure("every write waited for the election timeout")


@test(limit=120, soak="a busy machine prolongs the stalls")
def a_frozen_leader_is_replaced_right_after_the_election_timeout_and_no_sooner(base):
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        leader, (follower, _) = c.followers()
        term = calls.attribute(follower.root, "raft_term")
        for _ in range(10):
            leader.freeze()
            time.sleep(.9 * cluster.ELECTION)
            leader.thaw()
            time.sleep(.33)
        expect_equal(calls.attribute(follower.root, "raft_term"), term, "the term after short stalls")
        leader.freeze()
        seconds = seconds_of(calls.put, follower.root + "/f", b"x")
        leader.thaw()
        expect(seconds < 1.3 * cluster.ELECTION * tap.SLOW, "the write took %.2f s" % seconds)


@test(limit=120)
def a_remote_mount_leaves_a_frozen_member_and_its_write_is_applied_once(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3"])
        with Remote(base, ",".join(m.url for m in g.all), "r", "timeout=100s") as mount:
            port = tap.wait_until(lambda: re.findall(r"connected to \S+:(\d+)", mount.output()), 20, "its member")[-1]
            member, leader, _ = sorted(g.all, key=lambda m: m.port != int(port))
            g.led_by(leader)
            calls.put(mount.root + "/log", b"one\n")
            with open(mount.root + "/log", "ab", buffering=0) as log:
                log.write(b"two\n")
                member.freeze()
                seconds = seconds_of(log.close)
            member.thaw()
            tap.note("the write took %.2f s" % seconds)
            expect(seconds < 20, "the write waited for a fifth of the timeout")
            tap.expect_timely(seconds < tap.SLOW, "the write took %.2f s" % seconds)
            calls.put(member.root + "/later", b"")
            expect_equal(calls.read(member.root + "/log"), b"one\ntwo\n")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
