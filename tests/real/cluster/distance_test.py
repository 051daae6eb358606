#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real distance" tier=ci seconds=240
"""Members that are far apart, behind a thin link, or at a new address."""

import contextlib
import os
import subprocess
import time

from harness import calls, remote, rig, tap
from harness.tap import expect, test
from torture.wires import run, sites

TIMED = "a busy machine would add delays of its own"


@test(limit=120)
def a_member_that_missed_a_new_peer_url_makes_a_quorum_with_its_owner(base):
    with sites(base) as (net, group):
        moved, witness, absent = group.members
        url = "http://%s:2390" % net.address(1)
        absent.stop()
        calls.put(moved.root + "/f", b"1")
        command = [rig.keelfs(), "--endpoints", moved.url, "member", "update", calls.attribute(moved.root, "member_id"),
                   "--peer-urls", url]
        tap.wait_until(lambda: subprocess.run(command, stdout=subprocess.DEVNULL).returncode == 0, 30, "the update", pause=0.1)
        moved.stop()
        witness.stop()
        moved.arguments += ["--listen-peer-urls", url]
        group.start([moved, absent])
        calls.put(absent.root + "/f", b"2")
        expect(calls.read(moved.root + "/f") == b"2", "the write is missing")


@test(limit=120, soak=TIMED)
def a_follower_80_ms_away_gets_a_read_lease(base):
    with sites(base, 80) as (_, group):
        leader, (follower, _) = group.followers()
        calls.put(leader.root + "/f", b"1")

        def has_lease():
            calls.read(follower.root + "/f")
            return b"\nkeelfs_read_lease_held 1\n" in calls.read(follower.root + "/.keelfs/metrics")
        tap.wait_until(has_lease, 15, "the follower's read lease")


@test(limit=120, soak=TIMED)
def large_writes_on_links_of_5_mbit_cause_no_election(base):
    with sites(base, 40, 5) as (_, group):
        leader, (follower, witness) = group.followers()
        term = calls.attribute(leader.root, "raft_term")
        for writer in leader, follower:
            value = os.urandom(1400000)
            calls.put(writer.root + "/f", value)
            expect(calls.read(witness.root + "/f") == value, "the value differs")
        expect(calls.attribute(leader.root, "raft_term") == term, "there was an election")


@test(limit=120, soak=TIMED)
def a_follower_80_ms_away_saves_12_mb_within_7_s(base):
    with sites(base, 80, 50) as (_, group):
        leader, (follower, _) = group.followers()
        value, began = os.urandom(12000000), time.monotonic()
        calls.put(follower.root + "/f", value)
        took = time.monotonic() - began
        expect(took < 7, "the save took %.1f s" % took)
        expect(calls.read(leader.root + "/f") == value, "the value differs")


@test(limit=120, soak=TIMED)
def a_remote_mount_prefers_a_near_member_to_one_200_ms_away(base):
    with sites(base, 200) as (net, group):
        for _ in range(8):  # each begins at a random member
            mount = remote.Remote(rig.directory(), ",".join(m.url for m in group.members), "remote", rig.PATIENT)
            command = [*net.wrap(1), *mount.command()]
            mount.command = command.copy
            with mount:
                expect("connected to " + net.address(1) in mount.output(), mount.output())


@test(limit=120, soak=TIMED)
def a_remote_mount_keeps_its_member_during_a_slow_upload(base):
    with sites(base) as (net, group):
        # BBR, if the kernel has it, lets the socket's buffer grow fastest.
        with contextlib.suppress(OSError):
            run("ip", "-n", net.name(4), "route", "replace", net.address(0) + "/24", "dev", "eth", "congctl", "bbr")
        mount = remote.Remote(base, ",".join(m.url for m in group.members), "remote", "publish_max=1h")
        command = [*net.wrap(4), *mount.command()]
        mount.command = lambda: command
        with mount, net.throttled(4, "5mbit"):
            for name in "/a", "/b", "/c":
                value = os.urandom(1400000)
                calls.put(mount.mounts[0] + name, value)
                expect(calls.read(group.members[0].root + name) == value, "the value differs")
            expect(mount.output().count("connected to") == 1, "the mount changed its member:\n" + mount.output())


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
