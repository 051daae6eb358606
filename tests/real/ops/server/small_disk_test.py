#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real small_disk" tier=ci seconds=500 disk
"""Members on disks that are smaller than their quota."""

import concurrent.futures
import contextlib
import json
import os
import random
import subprocess
import urllib.request

from harness import calls, cluster, gateway, joined, release, remote, rig, served, tap
from harness.tap import expect, expect_equal, test

SIZE = 500000


def resize(m, megabytes):
    subprocess.run(["mount", "-o", "remount,size=%dm" % megabytes, m.data], check=True)


@contextlib.contextmanager
def on_disks(base, megabytes, arguments=(), binary=None):
    """Of 64 MiB, the WAL takes half, and the reserve a quarter."""
    rig.need_root("mounting a tmpfs")
    members = cluster.members_of(base, len(megabytes), arguments)
    with contextlib.ExitStack() as stack:
        for m, size in zip(members, megabytes):
            m.binary = binary
            os.makedirs(m.data, exist_ok=True)
            if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm,mode=700" % size, "disk", m.data]).returncode:
                raise tap.Skip("a tmpfs cannot be mounted")
            stack.callback(rig.unmount, m.data)
        yield stack.enter_context(cluster.running(members))


def write(m, count, key=lambda n: "/file"):
    """Returns how many writes succeeded before the first failure."""
    return next((n for n in range(count) if not gateway.put(m, key(n), os.urandom(SIZE))), count)


def revision(m):
    return served.status(m)["header"]["revision"]


@test(limit=120)
def the_budget_compacts_only_what_a_small_disk_needs(base):
    with on_disks(base, [64]) as (m,):
        expect_equal(write(m, 70), 70, "writes")
        expect(gateway.get(m, "/file", revision=revision(m) - 20), "two thirds of what fits were not kept")
        expect("compacted the history of revisions 1 to " in m.output(), m.output()[-1500:])
        with urllib.request.urlopen(m.url + "/health") as response:
            expect(b"running out of space" in response.read(), "the warning")
        count = write(m, 100, lambda n: "/live/%d" % n)
        expect(25 < count < 40, "%d files fit into 16 MiB" % count)
        served.ctl(m, "del", "--prefix", "/live/")
        expect_equal(write(m, 10), 10, "writes after the deletion")


def leave_history(m):
    expect_equal(write(m, 16), 16, "writes")
    served.ctl(m, "endpoint", "hashkv")  # which flushes the store


def await_short_disk(m):
    tap.wait_until(lambda: "running out of space" in m.output(), 20, "the warning")


@test(limit=120)
def history_stays_if_other_files_leave_no_space_to_compact_it(base):
    with on_disks(base, [96]) as (m,):
        leave_history(m)
        subprocess.run(["cp", "/dev/zero", m.data + "/other"], stderr=subprocess.DEVNULL)
        await_short_disk(m)
        expect_equal(write(m, 1), 0, "writes")
        expect(gateway.get(m, "/file", revision=2), "the history was compacted in vain")
        os.remove(m.data + "/other")
        tap.wait_until(lambda: write(m, 1), 20, "a write")


@test(limit=120, needs=("mkfs.ext4", "setpriv"), soak="waits for several measurements of the disk")
def root_uses_its_reserve_on_a_disk_that_another_user_has_filled(base):
    rig.need_root("mounting an ext4")
    m, = cluster.members_of(base, 1)
    os.makedirs(m.data, exist_ok=True)
    script = "truncate -s 20G $0.img; mkfs.ext4 -q -N 2000 -J size=16 $0.img; mount -o loop $0.img $0"
    if subprocess.run(["sh", "-ec", script, m.data]).returncode:
        raise tap.Skip("an ext4 cannot be mounted")
    with contextlib.ExitStack() as stack:
        stack.callback(rig.unmount, m.data)
        stack.enter_context(cluster.running([m]))
        leave_history(m)
        with open(m.data + "/other", "w") as other:
            os.fchmod(other.fileno(), 0o666)
            subprocess.run(["setpriv", "--reuid=5000", "--regid=5000", "--clear-groups", "fallocate", "-l", "20G",
                            "/dev/stdout"], stdout=other, stderr=subprocess.DEVNULL)
        expect_equal(os.statvfs(m.data).f_bavail, 0, "the blocks for other users")
        tap.settle(3)
        expect_equal(write(m, 10), 10, "writes")
        expect(gateway.get(m, "/file", revision=2), "the history was compacted")


@test(limit=120, needs=("mkfs.ext4", "setpriv"))
def a_member_rewrites_the_record_of_its_read_leases_on_a_full_disk(base):
    """An upgrade does that too. Another user has taken the reserved blocks, so a freed block does not come back."""
    rig.need_root("mounting an ext4")
    m, = cluster.members_of(base, 1)
    m.wrap = ["setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"]
    os.makedirs(m.data, exist_ok=True)
    script = "truncate -s 128M $0.img; mkfs.ext4 -q -b 4096 $0.img; mount -o loop,resuid=5000 $0.img $0"
    if subprocess.run(["sh", "-ec", script, m.data]).returncode:
        raise tap.Skip("an ext4 cannot be mounted")
    with contextlib.ExitStack() as stack:
        stack.callback(rig.unmount, m.data)
        stack.enter_context(cluster.running([m]))
        gateway.put(m, "/file", b"kept")
        m.stop()
        with open(m.data + "/other", "w") as other:
            subprocess.run(["cat", "/dev/zero"], stdout=other, stderr=subprocess.DEVNULL, user=5000)
        m.arguments += ["--heartbeat-interval", "90"]
        m.start(30)
        expect_equal(served.ctl(m, "get", "/file").split(), ["/file", "kept"])


@test(limit=120)
def the_reserve_lets_a_full_member_delete_and_compact(base):
    with on_disks(base, [64], ["--history-min-age", "1h"]) as (m,):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            expect(sum(pool.map(lambda n: write(m, 20, lambda _: "/%d" % n), range(8))) < 60, "no write was refused")
        expect(gateway.get(m, "/0", revision=2) is not None, "history below the minimum age was compacted")
        m.kill()
        m.start(30)
        served.ctl(m, "del", "/0")
        served.ctl(m, "compaction", "--physical", str(revision(m)))
        served.ctl(m, "defrag")
        expect_equal(write(m, 15), 15, "writes after the compaction")


@test(limit=120)
def a_file_that_exceeds_the_disk_fails_before_its_close(base):
    rig.need_fuse()
    os.mkdir(base + "/local")
    with on_disks(base, [53], ["--mount", base + "/local"]) as (m,), contextlib.closing(remote.Remote(base, m.url)) as far:
        m.mounts = [base + "/local"]
        far.start(30)
        for root in (m.mounts[0], far.root):
            fd = os.open(root + "/large", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
            try:
                errors = [calls.errno_of(os.write, fd, os.urandom(1 << 20)) for _ in range(7)]
            finally:
                calls.errno_of(os.close, fd)
            expect(errors[:3] == ["ok"] * 3 and errors[-1] == "ENOSPC", "%s: %s" % (root, errors))
            calls.errno_of(os.unlink, root + "/large")
            calls.put(root + "/small", b"1")


@test(limit=120)
def status_notes_a_small_disk_and_warns_when_it_runs_short(base):
    rig.need_root("mounting a tmpfs")
    n1, = joined.machines("n1")
    disk = n1.root + "/var/lib"
    os.makedirs(disk)
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=53m,mode=755", "disk", disk]).returncode:
        raise tap.Skip("a tmpfs cannot be mounted")

    def await_codes(*expected):
        def codes():
            problems = json.loads(n1.attempt("status", "-w", "json").stdout)["problems"]
            return tuple(p["code"] for p in problems if p["code"].startswith("disk"))
        tap.wait_until(lambda: codes() == expected, 40, "the codes %s" % (expected,), pause=0.5)
    n1.init()
    await_codes("disk_below_quota")
    calls.put(n1.mount + "/large", os.urandom(4200000))
    await_codes("disk_nearly_full")
    subprocess.run(["mount", "-o", "remount,size=16g", disk], check=True)
    await_codes()
    n1.stop()


@test(limit=600, soak="writes 400 MB")
def a_small_volume_of_an_earlier_release_still_takes_writes(base):
    def fill(m, numbers):
        for n in numbers:
            puts = [{"request_put": {"key": b"/%d/%d" % (n, i), "value": bytes(32000)}} for i in range(32)]
            expect(gateway.post(m, "kv/txn", success=puts), "MiB %d: %s" % (n, m.output()[-1500:]))
    for size, used in ((256, 80), (512, 260)):
        with on_disks("%s/%d" % (base, size), [size], binary=release.build("0.5.0")) as (m,):
            fill(m, range(used))
            m.stop()
            m.binary = None
            m.start(30)
            fill(m, range(used, used + 15))
            served.ctl(m, "del", "--prefix", "/1")
            served.ctl(m, "compaction", "--physical", str(revision(m)))
            fill(m, range(15))


@test(limit=300, soak="writes 100,000 keys")
def scattered_small_writes_stay_within_the_reserve(base):
    """Each key of a flush makes LMDB copy a page."""
    chance = random.Random(tap.SEED)
    with on_disks(base, [64]) as (m,):
        for _ in range(800):
            puts = [{"request_put": {"key": b"/%d" % n, "value": bytes(200)}} for n in chance.sample(range(10000), 125)]
            expect(gateway.post(m, "kv/txn", success=puts), m.output()[-1500:])
        served.ctl(m, "del", "--prefix", "/")
        served.ctl(m, "compaction", "--physical", str(revision(m)))
        tap.note("the store's file has %d of 32 MiB" % (os.path.getsize(m.data + "/store/data.mdb") >> 20))
        expect("compacted" in m.output() and "the store is out of space" not in m.output(), m.output()[-1500:])


@test(limit=300, soak="writes 60 MB to each of three members")
def only_the_disks_of_a_quorum_compact_history(base):
    with on_disks(base, [64, 150, 150]) as (small, shrunk, large):
        expect_equal(write(small, 40), 40, "writes beyond the capacity of one member")
        expect(gateway.get(large, "/file", revision=2), "a minority has compacted the history")
        resize(shrunk, 64)
        tap.wait_until(lambda: gateway.put(large, "/tiny", b"1") and not gateway.get(large, "/file", revision=2), 20,
                       "the compaction", pause=0.2)
        expect_equal(write(large, 80), 80, "writes")
        expect(small.alive() and shrunk.alive(), "a member has stopped")


@test(limit=120)
def a_repair_waits_for_space_and_catches_up_with_the_writes_during_its_transfer(base):
    with on_disks(base, [50, 150, 150]) as (m, other, _):
        gateway.put(m, "/victim", b"precious")
        expect_equal(write(m, 20), 20, "writes")
        m.stop()
        path = m.data + "/store/data.mdb"
        calls.put(path, calls.read(path).replace(b"precious", b"qrecious"))
        m.start(30)
        expect_equal(gateway.get(m, "/victim"), None, "the damaged value")
        tap.wait_until(lambda: "cannot repair the damaged store" in m.output(), 20, "the message")
        expect("downloading" not in m.output(), "a transfer has begun")
        resize(m, 150)

        def is_repaired():
            value = os.urandom(8)
            expect(gateway.put(other, "/intact", value), "a write")
            expect_equal(gateway.get(m, "/intact"), value, "a read at the damaged member")
            return "the store is repaired" in m.output()
        tap.wait_until(is_repaired, 30, "the repair", pause=0.005)
        expect_equal(m.output().count("downloading"), 1, "transfers")
        m.kill()
        m.start(30)
        expect_equal(gateway.get(m, "/victim"), b"precious", "the repaired value")
        expect_equal(served.hash_of(m), served.hash_of(other), "the hash")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
