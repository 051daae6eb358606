#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real large" tier=quick seconds=400 disk alone release=timing
"""Large files are written completely or not at all, on every member, and cost only as much as what changed."""

import glob
import os
import random
import struct
import subprocess
import threading
import time

from harness import calls, cluster, etcdctl, metrics, rig, tap
from harness.tap import expect, expect_equal, test

MB = 1 << 20
MOST = 64 * MB  # the default of --max-value-bytes


def some(size, seed=1):
    """Bytes that do not repeat."""
    tap.note("seed %d" % tap.SEED)
    block = random.Random(tap.SEED).randbytes(min(size, MB))
    return b"".join(b"%08d" % (seed * 1000 + n) + block[8:] for n in range(-(-size // MB)))[:size]


def serving(base, size):
    return cluster.Cluster(base, size, cluster.patient()).serve_clients()


def written(m):
    """The bytes written to the member's WAL."""
    return metrics.value(m.url, "etcd_disk_wal_write_bytes_total")


def settled(m):
    """The same, once the member has prepared its spare segments."""
    last = -1
    while last != written(m):
        last = written(m)
        time.sleep(1)
    return last


def begin(c, writer, data):
    """Starts writing a file through one member, and waits until all members have received part of it. Returns the
    thread, and the list that gets the outcome."""
    calls.put(writer.root + "/first", data[:MB])
    c.agree()
    name = "etcd_mvcc_db_total_size_in_use_in_bytes"
    before = [metrics.value(m.url, name) for m in c.members]
    outcome = []
    thread = threading.Thread(target=lambda: outcome.append(calls.errno_of(calls.put, writer.root + "/big", data)),
                              daemon=True)
    thread.start()
    tap.wait_until(lambda: all(metrics.value(m.url, name) > b + 3 * MB for m, b in zip(c.members, before)), 30,
                   "some of it on all members")
    expect_equal(outcome, [])
    return thread, outcome


@test(limit=200, needs=("etcdctl",), soak="60 MB on three members")
def a_file_of_60_mb_is_the_same_everywhere(base):
    """It is also the same through the API, after a restart and under another name, and a watcher receives it
    whole."""
    data = some(60 * MB)
    with serving(base, 3) as c:
        one, two, three = c.members
        calls.put(one.root + "/big", data)
        c.agree()
        for m in (two, three):
            expect(calls.read(m.root + "/big") == data, "%s has other bytes" % m.name)
        os.rename(two.root + "/big", two.root + "/renamed")
        expect(etcdctl.run(c.members[0].url, "get", "/renamed", "--print-value-only", text=False) == data + b"\n",
               "the API gives other bytes")
        three.kill()
        three.start(30)
        expect(calls.read(three.root + "/renamed") == data, "other bytes after a restart")
        expect_equal(calls.errno_of(calls.put, one.root + "/more", data + data[:5 * MB]), "EFBIG")


@test(limit=100)
def a_new_large_file_fits_in_a_subdirectory(base):
    data = some(3 * MB)
    with serving(base, 3) as c:
        os.mkdir(c.members[0].root + "/d")
        calls.put(c.members[0].root + "/first", data)
        for m in c.members:  # the leader, and followers
            with open("%s/d/%s" % (m.root, m.name), "wb") as file:
                file.write(data)
        for m in c.members:
            for writer in c.members:
                expect(calls.read("%s/d/%s" % (m.root, writer.name)) == data, "%s has other bytes" % m.name)


@test(limit=100)
def lines_appended_to_a_log_cost_only_their_size(base):
    """Thirty lines appended to a log of 1 MB made the data directory grow by
    25 MB."""
    line = b"Dec 22 02:50:01 host daemon[123]: a line of the log, of about a hundred bytes, as programs write\n"
    with serving(base, 1) as c:
        m = c.members[0]
        log = m.root + "/log"
        data = some(MB)
        calls.put(log, data)
        # The metric includes the preparation of segments, which load can pause for longer than settled() waits.
        for rounds in range(1, 2 if tap.SOAK else 6):
            before = settled(m)
            for _ in range(30):
                with open(log, "ab") as f:
                    f.write(line)
            grown = written(m) - before
            if grown <= 30 * 2048:
                break
        expect(calls.read(log) == data + rounds * 30 * line, "other bytes")
        tap.note("30 lines of %d bytes: %d bytes in the log" % (len(line), grown))
        expect(grown <= 30 * 2048, "%d bytes were written for %d" % (grown, 30 * len(line)))


def entry_sizes(m):
    """Index -> bytes of the entries in its WAL, with their identifiers (docs/internals/FORMATS.md)."""
    sizes = {}
    for path in glob.glob(m.data + "/**/*.wal", recursive=True):
        with open(path, "rb") as f:
            while any((sector := f.read(512))[:16]):
                kind, _, count = struct.unpack_from("<III", sector, 20)
                if sector[3] & 0x80 and kind == 2:
                    for n in range(min(count, 13)):
                        index, _, size = struct.unpack_from("<QQI", sector, 108 + 28 * n)
                        sizes[index] = size + 28
    return sizes


def stored(m):
    """Bytes of its store in use, after a flush."""
    keelfs("--endpoints", m.url, "--command-timeout=60s", "endpoint", "hashkv")
    return metrics.value(m.url, "etcd_mvcc_db_total_size_in_use_in_bytes")


def keelfs(*words):
    return subprocess.run([rig.keelfs(), *words], check=True, capture_output=True, text=True).stdout


def append_lines(path, count):
    """Returns the lines, of 100 bytes each."""
    lines = [b"%099d\n" % n for n in range(count)]
    for line in lines:
        with open(path, "ab") as f:
            f.write(line)
    return b"".join(lines)


@test(limit=400, soak="3,200 synced appends on three members")
def an_append_costs_300_bytes_more_than_the_line_at_every_size(base):
    count = 400
    with serving(base, 3) as c:
        os.makedirs(c.members[0].root + "/var/log")
        for role, m in (("leader", c.leader()), ("follower", c.followers()[0])):
            for size in (0, 1000, 55000, 20 * MB):
                name = ("/var/log/%s-%d" % (role, size)).ljust(36, "_") + ".log"  # 40 bytes
                calls.put(m.root + name, some(size))
                before, index = stored(m), max(entry_sizes(m))
                lines = append_lines(m.root + name, count)
                in_store = (stored(m) - before) // count - 100
                in_log = max(n for i, n in entry_sizes(m).items() if i > index) - 100
                tap.note("%s, %d bytes: %d more in the store, %d in the log" % (role, size, in_store, in_log))
                expect(in_store <= 280 and 0 < in_log <= 280, "an append to %s costs too much" % name)
                expect(calls.read(c.others(m)[0].root + name) == some(size) + lines, "other bytes")


@test(limit=100)
def both_snapshot_formats_restore_a_store_of_the_same_size(base):
    with serving(base, 1) as c:
        m = c.members[0]
        calls.put(m.root + "/log", some(100000))
        data = some(100000) + append_lines(m.root + "/log", 50)
        os.rename(m.root + "/log", m.root + "/log.1")
        os.chmod(m.root + "/log.1", 0o600)
        data = b"edit" + data[4:]
        calls.put(m.root + "/log.1", data)
        small = append_lines(m.root + "/log", 200)
        original, hashed = stored(m), keelfs("--endpoints", m.url, "endpoint", "hashkv")
        keelfs("--endpoints", m.url, "snapshot", "save", base + "/default.db")
        keelfs("--endpoints", m.url, "snapshot", "save", "--compact", base + "/compact.db")
        expect(os.path.getsize(base + "/compact.db") <= original, "the compact snapshot exceeds the store")
        expect_equal(*(keelfs("snapshot", "status", base + name).split(",")[1:3]
                       for name in ("/compact.db", "/default.db")), "revision and keys")
        flags = [word for flag in ("--name", "--initial-cluster", "--initial-advertise-peer-urls")
                 for word in m.arguments[m.arguments.index(flag):][:2]]
        for name in ("default.db", "compact.db"):
            c.stop()
            os.rename(m.data, "%s.before-%s" % (m.data, name))
            keelfs("snapshot", "restore", os.path.join(base, name), "--data-dir", m.data, *flags)
            c.start()
            tap.note("%s: %d bytes, restored %d, original %d" % (
                name, os.path.getsize(os.path.join(base, name)), stored(m), original))
            expect(stored(m) < original * 1.2, "the restored store is larger")
            expect_equal(keelfs("--endpoints", m.url, "endpoint", "hashkv"), hashed, "HashKV")
            for path, old in (("/log.1", data), ("/log", small)):
                more = append_lines(m.root + path, 2)
                expect(calls.read(m.root + path) == old + more, "other bytes in " + path)


@test(limit=200, soak="waits until the pieces are dropped, and races with the writer")
def an_interrupted_large_file_leaves_nothing(base):
    """The member through which it is written dies midway. Its chunks are later removed."""
    data = some(40 * MB)
    with serving(base, 3) as c:
        leader, others = c.followers()
        writer = others[0]
        calls.put(leader.root + "/big", b"old\n")
        thread, _ = begin(c, writer, data)
        writer.kill()
        thread.join()
        expect_equal(calls.read(leader.root + "/big"), b"old\n")
        writer.start(30)
        expect_equal(calls.read(writer.root + "/big"), b"old\n")
        tap.wait_until(lambda: "discarding a partly received large value" in leader.output(), 60,
                       "the end of what nobody goes on with", 0.2)


@test(limit=200, soak="40 MB on three members, and races with the writer")
def a_large_file_survives_a_new_leader(base):
    """Its chunks were sent to the old leader."""
    data = some(40 * MB)
    with serving(base, 3) as c:
        leader, others = c.followers()
        writer = others[0]
        thread, outcome = begin(c, writer, data)
        leader.kill()
        thread.join()
        expect_equal(outcome, ["ok"])
        expect(calls.read(writer.root + "/big") == data, "other bytes")
        leader.start(30)
        c.agree()
        expect(calls.read(leader.root + "/big") == data, "other bytes on the old leader")


@test(limit=100)
def other_writes_continue_while_a_large_file_is_written(base):
    """Small files are written concurrently."""
    data = some(MOST if tap.SOAK else 16 * MB)
    with serving(base, 1) as c:
        root = c.members[0].root
        times, over = [], threading.Event()

        def write():
            while not times or not over.is_set():
                began = time.monotonic()
                calls.put(root + "/small", b"%f\n" % began)
                times.append(time.monotonic() - began)

        def p99(work):
            del times[:]
            over.clear()
            thread = threading.Thread(target=write)
            thread.start()
            work()
            over.set()
            thread.join()
            return 1000 * sorted(times)[len(times) * 99 // 100]

        alone = p99(lambda: time.sleep(3 if tap.SOAK else 0))
        calls.put(base + "/data", data)  # from a pipe this process would feed it, and have its own threads wait
        for name in ("first", "second"):  # during the first, a new member also creates a WAL segment
            command = ["dd", "if=" + base + "/data", "of=%s/%s" % (root, name), "bs=1M", "status=none"]
            beside = p99(lambda: subprocess.run(command, check=True))
            tap.note("p99 of another writer: %.2f ms alone, %.2f ms beside the %s %d MiB" % (
                alone, beside, name, len(data) // MB))
            tap.expect_timely(max(times) < 3 * tap.SLOW, "a small file took %.1f s" % max(times))
        expect(calls.read(root + "/first") == data == calls.read(root + "/second"), "other bytes")


def txn(root, text):
    fd = os.open(root + "/.keelfs/txn", os.O_RDWR)
    try:
        os.write(fd, text.encode())
        return os.read(fd, 65536).decode()
    finally:
        os.close(fd)


@test(limit=200, soak="20,000 files, listed in three loops")
def a_large_directory_is_moved_and_removed_atomically(base):
    """Members apply that in steps, and serve others between them."""
    count = 20000
    options = {1: "timeout=60s", 2: "timeout=60s,consistency=serializable", 3: "timeout=60s"}
    with cluster.Cluster(base, 3, options, ["--max-txn-ops", str(count)]) as c:
        root = c.members[0].root
        for first in range(0, count, 5000):
            puts = "".join("put /many/%d x\n" % n for n in range(first, first + 5000))
            expect(txn(root, "\n" + puts + "\n\n").startswith("SUCCESS"), "the files are not made")
        c.agree()
        seen, over = [], threading.Event()

        def look(member):
            while not over.is_set():
                for name in ("many", "moved"):
                    try:
                        seen.append(len(os.listdir("%s/%s" % (member.root, name))))
                    except FileNotFoundError:
                        seen.append(0)

        threads = [threading.Thread(target=look, args=(m,)) for m in c.members]
        for t in threads:
            t.start()
        os.rename(root + "/many", root + "/moved")
        expect(len(os.listdir(root + "/moved")) == count, "not all files have moved")
        expect(txn(root, "\ndel /moved/ --prefix\n\n\n").startswith("SUCCESS\n\n%d" % count), "not all files are gone")
        c.agree()
        over.set()
        for t in threads:
            t.join()
        expect(set(seen) <= {0, count}, "somebody saw a part: %s" % sorted(set(seen)))


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
