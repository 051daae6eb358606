#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real clock" tier=ci seconds=300 uninstrumented
"""A wrong clock harms only its own machine, and only until it is corrected."""

import datetime
import glob
import json
import os
import time

from harness import calls, cluster, joined, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

YEAR = 365 * 86400


class Clock:
    """A wall clock that only the processes with its environment see."""

    def __init__(self, path, error=0):
        found = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not found:
            raise tap.Skip("libfaketime is missing")
        rig.skip_with_asan("libfaketime")
        self.path = path
        self.environment = dict(LD_PRELOAD=found[0], FAKETIME_TIMESTAMP_FILE=path, FAKETIME_NO_CACHE="1",
                                FAKETIME_DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1")
        self.wrap = ["env"] + ["%s=%s" % pair for pair in self.environment.items()]
        self.set(error)

    def set(self, error):
        calls.put(self.path + ".new", b"%+d\n" % error)
        os.rename(self.path + ".new", self.path)


def moment():
    return datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def expect_present(path, since):
    found = os.stat(path)
    for what, when in ("mtime", found.st_mtime), ("ctime", found.st_ctime):
        expect(since - 1 <= when <= time.time() + 1, "the %s of %s is %+d s off" % (what, path, when - since))


def members_with_clocks(base, errors):
    members = cluster.members_of(base, len(errors), ["--mount-options", rig.PATIENT])
    for m, error in zip(members, errors):
        m.add_mount("m")
        m.wrap = Clock(m.base + "/clock", error).wrap if error else []
    return members


@test()
def a_corrected_clock_gives_present_times_and_a_true_history(base):
    clock = Clock(base + "/clock", 3600)
    member = Member(base, mounts=["m"], wrap=clock.wrap, mount_options=rig.PATIENT,
                    arguments=["--listen-client-urls", "unix://" + base + "/socket"])
    root = member.mounts[0]
    history = {}
    with cluster.running([member]):
        os.mkdir(root + "/d")
        for error in YEAR, -YEAR:
            clock.set(error)
            for name in "written", "touched", "busy":
                calls.put("%s/d/%s" % (root, name), b"wrong")
            clock.set(0)
            since = time.time()
            calls.put(root + "/d/written", b"right")
            os.utime(root + "/d/touched")
            calls.put(root + "/d/new%d" % error, b"")
            for name in "written", "touched", "":
                expect_present(root + "/d/" + name, since)
            for n in range(5):
                calls.put(root + "/d/busy", b"%d %d" % (error, n))
                history[moment()] = b"%d %d" % (error, n)
        for when, value in history.items():
            expect_equal(calls.read("%s/.keelfs/at/%s/d/busy" % (root, when)), value, when)
        expect_equal(calls.read(root + "/.keelfs/at/@-0s/d/busy"), value)


@test(limit=90)
def members_minutes_apart_share_one_history_and_keep_the_order_of_writes(base):
    members = members_with_clocks(base, [240, 0, -240])
    fast, right, slow = (m.mounts[0] for m in members)
    with cluster.running(members):
        for m in members[0], members[2]:
            tap.wait_until(lambda: "this machine's clock is" in m.output(), 30, "a warning", pause=0.05)
        before = moment()
        for n, root in enumerate((fast, slow, right, slow, fast)):
            calls.put(root + "/busy", b"%d" % n)
        for root in slow, right:
            calls.put(fast + "/target", b"")
            calls.put(root + "/source", b"")
            expect(os.stat(fast + "/source").st_mtime_ns > os.stat(fast + "/target").st_mtime_ns, "make would skip it")
        expect_equal(calls.read("%s/.keelfs/at/%s/busy" % (right, moment())), b"4")
        expect(not os.path.exists("%s/.keelfs/at/%s/busy" % (right, before)), "a write of the slow member came early")
        expect("this machine's clock" not in members[1].output(), "the right clock is called wrong")


@test(limit=120)
def status_names_the_machines_whose_clocks_are_off(base):
    n1, n2, n3, web = joined.machines("n1", "n2", "n3", "web")
    clocks = [Clock(base + "/member"), Clock(base + "/mount")]
    n3.environment.update(clocks[0].environment)
    web.environment.update(clocks[1].environment)
    for member, token in zip((n2, n3), n1.init()):
        member.join(n1, token)
    web.join(n1, n1.token("--mount-only"), "--mount-only")

    def warning():
        problems = json.loads(n1.attempt("status", "-w", "json").stdout)["problems"]
        return "".join(json.dumps(p) for p in problems if p["code"] == "clock_wrong")
    clocks[0].set(330)
    clocks[1].set(210)
    tap.wait_until(lambda: "on n3 (5 min ahead), web (3 min ahead)" in warning(), 40, "the warning", pause=0.3)
    for clock in clocks:
        clock.set(0)
    tap.wait_until(lambda: warning() == "", 40, "the end of the warning", pause=0.3)


if __name__ == "__main__":
    rig.keelfs()
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
