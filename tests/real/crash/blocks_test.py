#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real blocks" tier=ci seconds=1800 disk
"""Whole blocks of a member's store or WAL turn into garbage, or fail with EIO."""

import collections
import contextlib
import fcntl
import glob
import os
import random
import shutil
import signal
import struct
import subprocess

from harness import calls, cluster, disks, gateway, rig, served, tap
from harness.tap import expect, expect_equal, test

BLOCK = 4096
FICLONERANGE = 0x4020940D
P_BRANCH, P_LEAF, P_LEAF2 = 0x01, 0x02, 0x20  # LMDB's page flags
OLD = b"." * 9000 + b"only-in-the-history" + b"." * 9000
VALUES = {"/d%d/key%02d" % (n % 3, n): b"value %02d " % n * (1000 if n == 7 else 60) for n in range(20)}


def overwrite(path, block, data):
    with open(path, "r+b") as f:
        os.pwrite(f.fileno(), data, block * BLOCK)


def garbage(path, block):
    overwrite(path, block, random.Random("%d %d" % (tap.SEED, block)).randbytes(BLOCK))


def zeros(path, block):
    overwrite(path, block, bytes(BLOCK))


def endless_leaf(path, block, kind=P_LEAF):
    """The node table ends before it begins, so LMDB counts 2^31 keys. With P_LEAF2 it reads no memory for them."""
    overwrite(path, block, struct.pack("<QHHH", block, 0, kind | P_LEAF2, 2))


def endless_branch(path, block):
    endless_leaf(path, block, P_BRANCH)


@contextlib.contextmanager
def failing_disk(base):
    """Yields a directory on btrfs, and a function that clones a block with a wrong checksum into a file there."""
    with contextlib.closing(disks.Disk(base, "btrfs", 2048)) as disk:
        bad, content = disk.path + "/bad", random.Random(1).randbytes(BLOCK)
        calls.put(bad, content)
        disk.unmount()
        with open(disk.image, "r+b") as f:
            at = 0
            while os.pread(f.fileno(), BLOCK, at) != content:
                at = os.lseek(f.fileno(), at + BLOCK, os.SEEK_DATA)
            os.pwrite(f.fileno(), b"flipped", at)
        disk.mount()

        def eio(path, block):
            with open(bad, "rb") as source, open(path, "r+b") as f:
                os.fsync(f.fileno())
                fcntl.ioctl(f, FICLONERANGE, struct.pack("qQQQ", source.fileno(), 0, BLOCK, block * BLOCK))
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                expect_equal(calls.errno_of(os.pread, f.fileno(), 1, block * BLOCK), "EIO", "a read of the block")
        yield disk.path, eio


def store_of(m):
    return os.path.join(m.data, "store", "data.mdb")


def segments_of(m):
    return sorted(glob.glob(m.data + "/wal/*.wal"))


def block_with(path, text):
    return calls.read(path).index(text) // BLOCK


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", "--reflink=auto", source, target], check=True)


def populate(m, old=OLD, values=VALUES):
    """`old` is at revision 2."""
    for key, value in [("/d0/key00", old), *values.items()]:
        expect(gateway.put(m, key, value), "a write")
    tap.wait_until(lambda: len(segments_of(m)) == 2, 60, "the spare segment")


def readable(m, values=VALUES):
    """Counts the values that can be read. None may be wrong or missing."""
    got = {key: gateway.get(m, key) for key in values}
    for key, value in got.items():
        expect(value in (None, values[key]), "%s has a wrong value" % key)
    return sum(value is not None for value in got.values())


def is_whole(m):
    """A defragmentation verifies every row."""
    count, old = readable(m), gateway.get(m, "/d0/key00", revision=2)
    expect(old in (None, OLD), "the history has a wrong value")
    return gateway.put(m, "/new", b"1") and gateway.post(m, "maintenance/defragment") and count == len(VALUES) and old


def starts(m):
    m.spawn()
    tap.wait_until(lambda: m.is_ready() or not m.alive(), 30, "the start")
    return m.alive()


def each_block(m, damages, reset, outcome, step=11):
    """The soak takes every block, whatever the step."""
    count = os.path.getsize(store_of(m)) // BLOCK
    for damage in damages:
        counts = collections.Counter()
        for block in range(0, count, 1 if tap.SOAK else step):
            reset()
            damage(store_of(m), block)
            try:
                counts[outcome()] += 1
            except tap.Failure as failure:
                raise tap.Failure("%s in block %d: %s\n%s" % (damage.__name__, block, failure, m.output()[-1500:]))
            m.kill()
        tap.note("%s in %d of %d blocks: %s" % (damage.__name__, sum(counts.values()), count, dict(counts)))


@test(limit=900)
def each_bad_block_of_a_store_is_repaired_or_harmless_in_a_cluster(base):
    members = cluster.members_of(base, 3)
    m = members[0]

    def reset():
        os.unlink(store_of(m))
        calls.put(store_of(m), intact)  # the WAL has every later entry

    def outcome():
        expect(starts(m), "the member does not start")
        tap.wait_until(lambda: is_whole(m), 30, "an intact store", pause=0.2)
        if "the store is repaired" not in m.output():
            return "harmless"
        tap.settle(2.2)  # or the leader takes the next repair for a retry, and backs off
        return "repaired"

    with failing_disk(base) as (path, eio):
        m.data = path + "/data"
        with cluster.running(members):
            populate(m)
            m.stop()
            intact = calls.read(store_of(m))
            each_block(m, (garbage, eio, endless_leaf), reset, outcome)


@contextlib.contextmanager
def single_node(base, **contents):
    """Yields a stopped node, and the function that makes a block unreadable."""
    with failing_disk(base) as (path, eio):
        m = cluster.members_of(base, 1)[0]
        m.data = path + "/data"
        with cluster.running([m]):
            populate(m, **contents)
            m.stop()
            yield m, eio


@test(limit=900)
def no_bad_block_of_a_store_crashes_or_hangs_a_single_node(base):
    def reset():
        copy(m.data + ".intact", m.data)

    def outcome():
        if not starts(m):
            expect_equal(m.reap(), 1, "the exit status")
            expect("data.mdb" in m.output() or "store" in m.output(), "the message")
            return "refuses to start"
        before = readable(m)
        if is_whole(m):
            return "harmless"
        expect(m.alive(), "the node has stopped")
        expect_equal(readable(m), before, "readable values after the damage was met")
        return "serves " + ("all values" if before == len(VALUES) else "the intact values" if before else "no value")

    with single_node(base) as (m, eio):
        copy(m.data, m.data + ".intact")
        each_block(m, (endless_leaf, endless_branch), reset, outcome, step=1)
        each_block(m, (garbage, eio), reset, outcome)


@test(limit=120)
def a_single_node_outlives_unreadable_history_and_a_compaction_heals_it(base):
    # The kernel fails all pages of a large folio for one bad block, so the bad blocks lie far inside their values.
    old, values = OLD.center(60000, b"."), VALUES | {"/d1/key07": b"value 07 " * 6900}
    with single_node(base, old=old, values=values) as (m, eio):
        for block in (block_with(store_of(m), b"only-in-the-history"), block_with(store_of(m), b"value 07") + 7):
            eio(store_of(m), block)
        eio(m.data + "/store/lock.mdb", 0)
        m.mounts = [os.path.join(base, "m")]
        os.mkdir(m.mounts[0])
        m.start(30)
        tap.wait_until(lambda: "the store is damaged: a value" in m.output(), 30, "the background check")
        expect_equal(readable(m, values), len(values) - 1, "readable values")
        served.ctl(m, "del", "/d1/key07")
        calls.put(m.mounts[0] + "/d1/key07", values["/d1/key07"])
        served.ctl(m, "compaction", "--physical", str(served.status(m)["header"]["revision"]))
        served.ctl(m, "defrag")
        tap.wait_until(lambda: not served.status(m).get("errors"), 10, "a healthy status")
        expect_equal(readable(m, values), len(values), "readable values")


@test(limit=120)
def a_single_node_starts_if_only_applied_wal_entries_are_damaged(base):
    with single_node(base) as (m, eio):
        copy(m.data, m.data + ".stopped")
        m.start(30)
        for value in (b"." * 9000 + b"not-applied" * 2 + b"." * 9000, b"last"):
            gateway.put(m, "/late", value)
        m.kill()
        copy(m.data, m.data + ".killed")
        for state, damage, segment, block in (("stopped", eio, 0, 2), ("killed", eio, 0, 2), ("killed", zeros, 0, 0),
                                              ("killed", eio, 0, 900), ("killed", eio, 1, 0)):
            copy(m.data + "." + state, m.data)
            damage(segments_of(m)[segment], block)
            for _ in range(2):
                m.start(30)
                expect_equal(readable(m), len(VALUES), "readable values")
                expect_equal(gateway.get(m, "/late"), b"last" if state == "killed" else b"", "the last write")
                m.kill()
        for text in (b"not-applied", b"last"):
            copy(m.data + ".killed", m.data)
            eio(segments_of(m)[0], block_with(segments_of(m)[0], text))
            expect(not starts(m) and "the WAL is damaged" in m.output(), m.output()[-1500:])
            m.reap()


@test(limit=120)
def a_bad_block_of_a_wal_is_repaired_in_a_cluster(base):
    members = cluster.members_of(base, 3)
    m = members[0]
    with failing_disk(base) as (path, eio):
        m.data = path + "/data"
        with cluster.running(members):
            for damage, block in ((zeros, 0), (eio, 0), (eio, 3)):
                populate(m)
                m.kill()
                damage(segments_of(m)[0], block)
                m.start(30)
                tap.wait_until(lambda: "has recovered all the Raft log entries" in m.output(), 30, "the repair")
                expect_equal(readable(m), len(VALUES), "readable values")


@test(limit=60)
def a_crash_outside_the_store_is_not_taken_for_damage(base):
    rig.skip_with_asan("a deliberate crash")
    with cluster.running(cluster.members_of(base, 1)) as (m,):
        rig.crash(m.pid, signal.SIGSEGV)
        expect(m.reap() != 0, "it has survived")
        expect(not os.path.exists(m.data + "/store/damaged"), "the store is marked as damaged")


@test(limit=60)
def a_store_file_is_verified_and_restored(base):
    def restore(name):
        code, out, err = served.keelfs("snapshot", "restore", source, "--data-dir", os.path.join(base, name))
        expect_equal(os.path.exists(os.path.join(base, name)), code == 0, "whether the directory exists")
        return out + err

    with cluster.running(cluster.members_of(base, 1)) as (m,):
        populate(m)
        source = store_of(m)
        expect("running member" in restore("early"), "a file in use was accepted")
        m.stop()
        before, said = calls.read(source), restore("new")
        expect("reaches up to revision %d;" % (len(VALUES) + 2) in said, said)
        expect(calls.read(source) == before, "the source has changed")
        m.data = os.path.join(base, "new")
        m.start(30)
        expect(is_whole(m), "the restored store")
        garbage(source, block_with(source, b"only-in-the-history"))
        expect("damaged" in restore("bad"), "a damaged file was accepted")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
