#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real edits" tier=quick seconds=400
"""A small edit of a large file stores and transfers little, and leaves the bytes that it leaves on a local disk."""

import contextlib
import os
import random
import shutil
import socket
import sqlite3
import subprocess
import sys
import threading

from harness import calls, metrics, remote, rig, tap
from harness.member import standalone
from harness.tap import expect, expect_equal, test

KB = 1 << 10
SIZE = 2 << 20


class Meter:
    """Forwards connections to a port, and counts the bytes in each direction."""

    def __init__(self, port):
        self.port, self.bytes = port, [0, 0]
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            ends = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))
            for way in 0, 1:
                ends[way].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward, args=(ends[way], ends[1 - way], way), daemon=True).start()

    def forward(self, source, target, way):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                self.bytes[way] += len(data)
                target.sendall(data)


@contextlib.contextmanager
def mounts(base):
    """Yields a server, the meter of the first mount, and the roots of two remote mounts."""
    with contextlib.ExitStack() as stack:
        server = standalone(base)
        meter = Meter(server.port)
        both = [remote.Remote(base, to.endpoint, name, rig.PATIENT) for to, name in ((meter, "a"), (server, "b"))]
        for process in (server, *both):
            stack.callback(process.close)
            process.start()
        yield server, meter, both[0].root, both[1].root


def keelfs(server, *words):
    return remote.run("--endpoints", server.endpoint, "--command-timeout=60s", *words, check=True).stdout


def stored(server):
    keelfs(server, "endpoint", "hashkv")  # flushes
    return int(metrics.value(server.endpoint, "etcd_mvcc_db_total_size_in_use_in_bytes"))


def write_scattered(path, flags=os.O_WRONLY):
    fd = os.open(path, flags)
    for at in range(5000, SIZE - 100 * KB, 150 * KB):
        os.pwrite(fd, b"%d" % flags, at)
    os.utime(fd, (5, 6))
    os.close(fd)
    expect_equal(os.stat(path).st_mtime, 6)


def write_readable(path):
    write_scattered(path, os.O_RDWR)


def read_and_write(path):
    calls.put(path + ".journal", b"a later revision")
    with open(path, "r+b") as file:
        file.write(file.read(9)[::-1])


def truncate(path):
    os.truncate(path, SIZE - 70000)
    fd = os.open(path, os.O_WRONLY)
    os.ftruncate(fd, SIZE - 80000)
    os.ftruncate(fd, SIZE - 75000)
    os.close(fd)


def change_attributes(path):
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT))  # as touch does
    os.utime(path)
    os.chmod(path, 0o640)
    os.rename(path, path + ".new")
    os.rename(path + ".new", path)


def append(path):
    with open(path, "ab") as file:
        file.write(b"line\n")


def rewrite(path):
    data = calls.read(path)
    calls.put(path, b"new" + data[:500000] + data[500100:1500000] + b"inserted" + data[1500000:-9])


def write_mapped(path):
    """In another process, because a page fault would stop the meter's threads."""
    subprocess.run([sys.executable, "-c", """if True:
        import mmap, sys
        with open(sys.argv[1], "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            for at in range(77, len(mapped), 300000):
                mapped[at] ^= 1
            mapped.flush()""", path], check=True)


@test(limit=200)
def each_kind_of_edit_costs_about_its_size(base):
    """The mount may fetch the value only once, for the first read. The file has a second name."""
    local = base + "/local"
    calls.put(local, random.Random(tap.SEED).randbytes(SIZE))
    with mounts(base) as (server, meter, a, b):
        shutil.copy(local, b + "/f")
        os.link(b + "/f", b + "/link")
        edits = [write_scattered, truncate, change_attributes, append, write_readable, rewrite, read_and_write]
        fetches_at = edits.index(rewrite)
        has_shared_mappings = tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 6)
        for n, edit in enumerate(edits + [write_mapped] * has_shared_mappings + [rewrite]):
            before, (up, down) = stored(server), meter.bytes
            edit(a + "/f")
            edit(local)
            costs = stored(server) - before, meter.bytes[0] - up, meter.bytes[1] - down
            tap.note("%s: %d bytes stored, %d sent, %d received" % (edit.__name__, *costs))
            may_fetch = SIZE if n == fetches_at else 0
            expect(costs[0] < 128 * KB and costs[1] < 64 * KB and costs[2] < 64 * KB + may_fetch, edit.__name__)
            for name in "/f", "/link":
                expect(calls.read(b + name) == calls.read(local), "other bytes after " + edit.__name__)


def with_crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82f63b78 if crc & 1 else 0)
    return data + (crc ^ 0xffffffff).to_bytes(4, "little")


@test(limit=200)
def a_rewrite_is_not_a_patch_of_an_older_value_with_the_same_checksum(base):
    """A record that ends in its CRC-32C, such as ext4's superblock, can change without changing the file's."""
    rest = random.Random(tap.SEED).randbytes(256 * KB)
    old, new = (with_crc32c(label) + rest for label in (b"old", b"new"))
    with mounts(base) as (_, meter, a, b):
        calls.put(a + "/f", old)
        expect(calls.read(a + "/f") == old, "the first value")
        calls.put(b + "/f", new)
        calls.put(a + "/f", old)
        expect(calls.read(b + "/f") == old, "the other mount's edit has survived the rewrite")
        os.chmod(b + "/f", 0o600)
        up = meter.bytes[0]
        calls.put(a + "/f", new)
        expect(meter.bytes[0] - up < 64 * KB, "a change of attributes has made the cached value useless")
        expect(calls.read(b + "/f") == new, "the last value")


@test(limit=200)
def a_removed_file_stays_readable_if_it_is_older_than_the_last_compaction(base):
    value = random.Random(tap.SEED).randbytes(256 * KB)
    with mounts(base) as (server, _, a, b), contextlib.ExitStack() as files:
        for name in "removed", "replaced", "appended", "path":
            calls.put(b + "/" + name, value)
        os.symlink("target", b + "/link")
        unread = [files.enter_context(open(a + "/" + name, "r+b")) for name in ("removed", "replaced", "appended")]
        path, link = (os.open(a + name, os.O_PATH | os.O_NOFOLLOW) for name in ("/path", "/link"))
        files.callback(os.close, path)
        files.callback(os.close, link)
        with open(b + "/appended", "ab") as f:
            f.write(b"more")
        calls.put(b + "/new", b"new")
        keelfs(server, "compaction", "--physical", str(calls.revision(b)))
        os.unlink(a + "/removed")
        os.rename(b + "/new", b + "/replaced")
        for name in "appended", "path", "link":
            os.unlink(b + "/" + name)
        expect_equal(os.listdir(a), ["replaced"])
        expect([f.read(len(value)) for f in unread] == [value] * 3, "the values of the open files")
        expect(calls.read("/proc/self/fd/%d" % path) == value, "the value of the O_PATH descriptor")
        expect_equal(os.readlink("", dir_fd=link), "target")


@test(limit=200)
def rows_of_a_database_cost_little_also_after_a_restore(base):
    rows = 10
    with contextlib.closing(sqlite3.connect(base + "/local")) as db:
        db.executescript("create table t (a); create index i on t (a); with recursive n(i) as (select 1 union select i + 1 "
                         "from n where i < 8000) insert into t select randomblob(100) from n")
    with mounts(base) as (server, meter, a, b):
        shutil.copy(base + "/local", a + "/db")
        before, up = stored(server), meter.bytes[0]
        with contextlib.closing(sqlite3.connect(a + "/db")) as db:
            for _ in range(rows):
                db.executescript("insert into t values (randomblob(100))")
        original = stored(server)
        tap.note("each row: %d bytes stored, %d sent" % ((original - before) // rows, (meter.bytes[0] - up) // rows))
        expect(original - before < rows * 128 * KB and meter.bytes[0] - up < rows * 128 * KB, "a row costs too much")
        with contextlib.closing(sqlite3.connect(b + "/db")) as db:
            expect_equal(db.execute("pragma integrity_check").fetchall(), [("ok",)])
            expect_equal(db.execute("select count(*) from t").fetchall(), [(8000 + rows,)])
        at = "--rev=%d" % int(calls.read(b + "/.keelfs/revision"))
        hashed = keelfs(server, "endpoint", "hashkv", at).split(",")[1]
        keelfs(server, "snapshot", "save", base + "/default.db")
        keelfs(server, "snapshot", "save", "--compact", base + "/compact.db")
    flags = [word for flag in ("--name", "--initial-cluster", "--initial-advertise-peer-urls")
             for word in server.arguments[server.arguments.index(flag):][:2]]
    for name in "default.db", "compact.db":
        shutil.rmtree(server.data, ignore_errors=True)
        remote.run("snapshot", "restore", os.path.join(base, name), "--data-dir", server.data, *flags, check=True)
        with contextlib.closing(server):
            server.start()
            expect(stored(server) < original * 1.2, "the store that %s restores is larger" % name)
            expect_equal(keelfs(server, "endpoint", "hashkv", at).split(",")[1], hashed, "HashKV")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
