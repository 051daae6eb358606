#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real stall" tier=ci seconds=600 disk release=timing
"""A disk that has stalled: a frozen filesystem on a loop device."""

import concurrent.futures
import contextlib
import fcntl
import glob
import json
import os
import subprocess
import time
import urllib.error
import urllib.request

from harness import calls, cluster, disks, handover, remote, rig, served, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

TTL = 3 * tap.SLOW


def post(member, path, **request):
    with urllib.request.urlopen(member.url + "/v3/" + path, json.dumps(request).encode(), 20 * tap.SLOW) as answer:
        return json.loads(answer.readline())


def readiness(member, path="/readyz"):
    try:
        with urllib.request.urlopen(member.url + path, timeout=20 * tap.SLOW):
            return 200, ""
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def identity(member):
    return post(member, "maintenance/status")["header"]["member_id"]


def leader(member):
    return post(member, "maintenance/status").get("leader")


def renew(member, lease):
    expect_equal(post(member, "lease/keepalive", ID=lease)["result"].get("TTL"), str(int(TTL)), "the renewed TTL")


@contextlib.contextmanager
def three(base):
    """The first member has a disk of its own."""
    disk = disks.Disk(base)
    members = cluster.members_of(base, 3)
    members[0].data = disk.path + "/data"
    with contextlib.closing(disk), cluster.running(members):
        yield disk, members


def make_leader(members, wanted):
    def has_moved():
        for m in members:
            if leader(m) == identity(m) and m is not wanted:
                with contextlib.suppress(urllib.error.HTTPError):
                    post(m, "maintenance/transfer-leadership", targetID=identity(wanted))
        return leader(wanted) == identity(wanted)
    tap.wait_until(has_moved, 30, "the transfer of the leadership", pause=0.05)


@test(limit=120, needs=("fsfreeze",))
def a_stalled_leader_hands_over_and_renewed_leases_live_on(base):
    with three(base) as (disk, members):
        stalled, healthy, _ = members
        make_leader(members, stalled)
        leases = {m: post(m, "lease/grant", TTL=int(TTL))["ID"] for m in (stalled, healthy)}
        with disk.frozen():
            began = time.monotonic()
            post(healthy, "kv/put", key="YQ==")
            tap.wait_until(lambda: leader(healthy) not in (None, identity(stalled)), 20, "another leader", pause=0.05)
            tap.expect_timely(time.monotonic() - began < 2, "the transfer took longer than two election timeouts")
            post(healthy, "kv/put", key="Yg==")
            while time.monotonic() - began < TTL + 2:
                for member, lease in leases.items():
                    renew(member, lease)
                time.sleep(0.2)
            code, text = readiness(stalled)
            expect(code == 503 and "disk has stalled" in text, "/readyz: %d %s" % (code, text))
            expect("disk has stalled" in stalled.output(), stalled.output())
        tap.wait_until(lambda: readiness(stalled)[0] == 200, 20, "the member's recovery", pause=0.05)
        for member, lease in leases.items():
            renew(member, lease)


@test(limit=120, needs=("fsfreeze",))
def a_probe_that_is_waiting_reports_the_stall(base):
    with three(base) as (disk, members), concurrent.futures.ThreadPoolExecutor() as pool:
        stalled, healthy, _ = members
        make_leader(members, healthy)
        with disk.frozen():
            for key in ("YQ==", "Yg=="):
                post(healthy, "kv/put", key=key)
            began = time.monotonic()
            for code, text in pool.map(lambda path: readiness(stalled, path), ("/readyz", "/health")):
                expect(code == 503 and "disk has stalled" in text, "%d %s" % (code, text))
            tap.expect_timely(time.monotonic() - began < 2, "the probes took longer than two seconds")
            expect_equal(readiness(stalled, "/livez")[0], 200, "/livez")
            code, out, err = served.keelfs("endpoint", "health", "--endpoints", stalled.url)
            expect(code == 1 and "disk has stalled" in out + err, "endpoint health: " + out + err)


@test(limit=120, needs=("fsfreeze", "flock"))
def a_stalled_members_mount_keeps_its_locks_and_renews_leases_by_id(base):
    disk = disks.Disk(base)
    members = stalled, healthy, _ = cluster.members_of(base, 3, ["--mount-options=timeout=%ds" % (5 * tap.SLOW)])
    stalled.data = disk.path + "/data"
    here, there = stalled.base + "/m", healthy.base + "/m"
    for member, root in ((stalled, here), (healthy, there)):
        member.add_mount(root)
    with contextlib.closing(disk), cluster.running(members), open(here + "/lock", "w") as holder:
        make_leader(members, stalled)
        for operation in (fcntl.LOCK_EX, fcntl.LOCK_UN, fcntl.LOCK_EX):  # the mount records the last ones later
            fcntl.flock(holder, operation)
        (lock_lease,) = [entry["ID"] for entry in post(healthy, "lease/leases")["leases"]]
        calls.put(here + "/service", b"address")
        os.setxattr(here + "/service", "user.keelfs.ttl", b"%d" % TTL)
        lease = here + "/.keelfs/leases/" + os.getxattr(here + "/service", "user.keelfs.lease").decode()
        with disk.frozen():
            post(healthy, "kv/put", key="YQ==")
            tap.wait_until(lambda: leader(healthy) not in (None, identity(stalled)), 20, "another leader", pause=0.05)
            rival = subprocess.Popen(["flock", "-w", str(30 * tap.SLOW), there + "/lock", "true"])
            began, left, ends = time.monotonic(), [], []

            def both_were_renewed():
                os.utime(lease)
                passed = time.monotonic() - began
                left.append(int(post(healthy, "lease/timetolive", ID=lock_lease).get("TTL", 0)))
                ends.append(passed + left[-1])
                return passed > TTL + 2 and left[-1] > 0 and ends[-1] > ends[0] + 3
            tap.wait_until(both_were_renewed, 30, "renewals for longer than the TTL", pause=0.2)
            expect_equal(calls.read(there + "/service"), b"address")
            expect_equal(rival.poll(), None, "the status of flock while the lock is held")
            fcntl.flock(holder, fcntl.LOCK_UN)
            expect_equal(rival.wait(), 0, "the status of flock after the unlock")
        tap.wait_until(lambda: readiness(stalled)[0] == 200, 20, "the member's recovery", pause=0.05)


@test(limit=120, needs=("fsfreeze",))
def a_mount_that_only_reads_leaves_a_stalled_member(base):
    with three(base) as (disk, members):
        stalled, healthy, _ = members
        make_leader(members, healthy)
        post(healthy, "kv/put", key="L2E=", value="MQ==")  # /a
        mount = remote.Remote(base, stalled.url + "," + healthy.url, mount_options="noopen")
        with contextlib.closing(mount):
            def has_chosen_it():
                mount.close()
                mount.start()
                return stalled.url[len("http://"):] in mount.output().rsplit("connected to", 1)[1]
            tap.wait_until(has_chosen_it, 60, "a connection to the first member")
            expect_equal(calls.read(mount.root + "/a"), b"1")
            with disk.frozen():
                post(healthy, "kv/put", key="L2E=", value="Mg==")
                began = time.monotonic()
                tap.wait_until(lambda: calls.read(mount.root + "/a") == b"2", 20, "the change", pause=0.05)
                tap.expect_timely(time.monotonic() - began < 5, "the mount took longer than its timeout")


@test(limit=60, needs=("fsfreeze",))
def the_only_member_answers_reads_while_a_write_waits(base):
    disk = disks.Disk(base)
    node = Member(base, mounts=("m",), data=disk.path + "/data", mount_options="timeout=60s")
    root = node.mounts[0]
    with contextlib.closing(disk), contextlib.closing(node):
        node.start()
        calls.put(root + "/file", b"value")
        with disk.frozen():
            writer = subprocess.Popen(["mkdir", root + "/directory"])

            def is_unhealthy():
                expect_equal(calls.read(root + "/file"), b"value")
                os.statvfs(root)
                return b"disk has stalled" in calls.read(root + "/.keelfs/health")
            tap.wait_until(is_unhealthy, 20, "a report of the stall", pause=0.05)
        expect_equal(tap.ended(writer), 0, "the status of the write")


@test(limit=120, needs=("fsfreeze",))
def a_stalled_backup_disk_delays_neither_a_reload_nor_a_stop(base):
    def helper_waits():
        with contextlib.suppress(OSError):
            children = [pid for path in glob.glob("/proc/%d/task/*/children" % node.pid)
                        for pid in calls.read(path).split()]
            tasks = glob.glob("/proc/%d/task/*" % node.pid) + ["/proc/%d" % int(pid) for pid in children]
            return any(b"percpu_rwsem" in calls.read(task + "/wchan") for task in tasks)

    disk = disks.Disk(base)
    node = Member(base, mounts=("m",), arguments=["--backup-dir", disk.path + "/backups", "--backup-interval", "1s"])
    with contextlib.closing(disk), contextlib.closing(node):
        node.start()
        tap.wait_until(lambda: "saved backup" in node.output(), 20, "a backup", pause=0.05)
        with disk.frozen():
            tap.wait_until(helper_waits, 20, "a blocked backup", pause=0.05)
            tap.expect_timely(handover.hand_over(node) < 3, "the reload was delayed")
            calls.put(node.mounts[0] + "/file", b"value")
            tap.wait_until(helper_waits, 20, "a blocked backup of the new process", pause=0.05)
            expect_equal(node.stop(), 0, "exit status")
        tap.wait_until(lambda: not glob.glob(disk.path + "/backups/*.part"), 20, "the removal of partial files")


if __name__ == "__main__":
    rig.keelfs()
    rig.need_fuse()
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
