#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real restart" tier=ci seconds=900 release=timing
"""Under a service manager with a descriptor store, a mount outlives a restart and a crash of its process."""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from signal import SIGKILL, SIGTERM

from harness import calls, cluster, release, remote, rig, tap
from harness.calls import errno_of, put, read
from harness.delays import injected
from harness.inotify import MASKS, Watcher
from harness.locks import wait_for_waiter
from harness.member import Member, standalone
from harness.ports import free_ports
from harness.service import Service
from harness.shares import Share
from harness.tap import expect, expect_equal, test

NAMES = sum(MASKS[name] for name in ("CREATE", "CLOSE_WRITE", "DELETE", "MOVED_FROM", "MOVED_TO"))
LOST = "%=events-lost"


def options(*more):
    return ",".join(filter(None, (rig.PATIENT, *more)))


def member(base, mount_options=None, mounts=("a",), data=None):
    peer, client = free_ports(2)
    node = Member(base=base, mounts=mounts, data=data, mount_options=options(mount_options), arguments=[
        "--listen-peer-urls", "http://127.0.0.1:%d" % peer, "--listen-client-urls", "http://127.0.0.1:%d" % client])
    node.endpoint = "127.0.0.1:%d" % client
    return node


def ctl(node, *words):
    subprocess.run([rig.keelfs(), *words, "--endpoints", node.endpoint], check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def running(node):
    try:
        node.start()
        yield node
        expect_equal(node.stop(), 0, "the exit status")
    finally:
        node.close()


def start_with(node, binary):
    """Starts this binary, if there is one. Later starts use the current binary."""
    node.binary = binary
    node.start()
    expect(os.path.samefile("/proc/%d/exe" % node.pid, binary or rig.keelfs()), "another binary runs")
    node.binary = None


@contextlib.contextmanager
def member_service(base, mount_options=None, first=None):
    """Yields the service, and a context in which another mount can change the keys while the service is down."""
    with Service(member(base, mount_options)) as service:
        start_with(service.node, first)
        yield service, lambda: running(member(base + "/other", data=service.node.data))


@contextlib.contextmanager
def remote_service(base, mount_options=None, kind="keelfs", first=None):
    server = standalone(base, kind)

    @contextlib.contextmanager
    def other():
        with running(remote.Remote(base, server.endpoint, "other", options())) as node:
            node.endpoint = server.endpoint
            yield node
    try:
        server.start()
        with Service(remote.Remote(base, server.endpoint, mount_options=options(mount_options))) as service:
            service.server = server
            start_with(service.node, first)
            yield service, other
    finally:
        server.close()


def watch(*paths):
    watcher = Watcher()
    for path in paths:
        watcher.add(path, os.path.basename(path), NAMES)
    return watcher


def expect_events(watcher, *wanted):
    for text in wanted:
        expect(watcher.until(lambda e: "%s: %r" % (e.watch, e) == text, 20),
               "no event '%s' among %s" % (text, ["%s: %r" % (e.watch, e) for e in watcher.seen]))


def directory_fd(path):
    return os.open(path, os.O_RDONLY | os.O_DIRECTORY)


def read_at(directory, name):
    with open(os.open(name, os.O_RDONLY, dir_fd=directory), "rb") as f:
        return f.read()


def in_thread(body):
    """Returns a function that waits for the result."""
    result = []
    thread = threading.Thread(target=lambda: result.append(body()), daemon=True)
    thread.start()
    return lambda: thread.join() or result[0]


# --- open files ---

def survive_a_restart(service):
    root = service.node.mounts[0]
    os.mkdir(root + "/d")
    put(root + "/d/read", b"0123456789")
    put(root + "/d/lock", b"")
    waiter = subprocess.Popen(["sh", "-c", 'read _; exec flock "$0" true', root + "/d/lock"], stdin=subprocess.PIPE)
    here, watcher = directory_fd(root + "/d"), watch(root + "/d")
    reads = os.open(root + "/d/read", os.O_RDONLY)
    expect_equal(os.read(reads, 4), b"0123")
    locked = os.open(root + "/d/lock", os.O_RDWR)
    fcntl.flock(locked, fcntl.LOCK_EX)
    waiter.stdin.close()
    wait_for_waiter(root, waiter.pid)
    writes = os.open(root + "/d/written", os.O_WRONLY | os.O_CREAT)
    os.write(writes, b"half ")
    for _ in range(2):
        service.end(SIGTERM)
        meanwhile = in_thread(lambda: read_at(here, "read"))
        service.node.start()
        expect_equal(meanwhile(), b"0123456789", "a read that began while no process ran")
    expect_equal(os.read(reads, 100), b"456789")
    os.write(writes, b"and half")
    os.close(writes)
    expect_equal(read_at(here, "written"), b"half and half")
    expect_events(watcher, "d: CLOSE_WRITE written")
    os.write(locked, b"still held")
    expect(waiter.poll() is None, "the second flock has ended while the lock was held")
    os.close(locked)
    expect_equal(waiter.wait(), 0, "the status of the waiting flock")
    expect_equal(sorted(name.split("-")[-1] for name in service.ask("names")), ["device", "journal"])


@test(limit=60, needs=["flock"])
def a_restart_of_a_member_is_invisible(base):
    with member_service(base, "publish_idle=0") as (service, _):
        survive_a_restart(service)


@test(limit=60, needs=["flock"])
def a_restart_of_a_remote_mount_is_invisible(base):
    with remote_service(base, "publish_idle=0") as (service, _):
        survive_a_restart(service)


@test(limit=60)
def a_chmod_of_unpublished_writes_raises_attrib_after_a_restart(base):
    with Service(member(base, "publish_idle=0,publish_max=1h", mounts=("a", "b"))) as service:
        service.node.start()
        here, there = service.node.mounts
        put(here + "/f", b"old")
        watcher = Watcher()
        watcher.add(there, "b", MASKS["ATTRIB"] | MASKS["CLOSE_WRITE"])
        fd = os.open(here + "/f", os.O_WRONLY)
        os.write(fd, b"new")
        os.fchmod(fd, 0o600)
        service.restart(SIGTERM)
        os.close(fd)
        expect_events(watcher, "b: ATTRIB f")


def survive_a_crash(service):
    root = service.node.mounts[0]
    for name in ("read", "edited", "log", "synced", "lock", "guarded"):
        put(root + "/" + name, b"0123456789")
    listing = directory_fd(root)
    reads = os.open(root + "/read", os.O_RDONLY)
    expect_equal(os.read(reads, 4), b"0123")
    ctl(getattr(service, "server", service.node), "put", "/read", "another value")
    log = os.open(root + "/log", os.O_WRONLY | os.O_APPEND)
    synced = os.open(root + "/synced", os.O_RDWR)
    os.write(synced, b"ab")
    os.fsync(synced)
    status = os.open(root + "/.keelfs/status", os.O_RDONLY)
    edited = os.open(root + "/edited", os.O_RDWR | os.O_TRUNC)
    os.write(edited, b"lost")
    created = os.open(root + "/created", os.O_WRONLY | os.O_CREAT)
    os.write(created, b"lost")
    service.restart(SIGKILL)
    fresh = [os.open(root + "/read", os.O_RDONLY) for _ in range(10)]  # they must not get the old numbers
    for then in (lambda: None, lambda: service.restart(SIGTERM), lambda: service.restart(SIGKILL)):
        then()
        for fd in (edited, created):
            expect_equal([errno_of(os.write, fd, b"x"), errno_of(os.fsync, fd), errno_of(os.ftruncate, fd, 1),
                          errno_of(os.posix_fallocate, fd, 0, 9), errno_of(fcntl.flock, fd, fcntl.LOCK_EX)],
                         ["EIO"] * 5, "calls on a descriptor that lost writes")
        expect_equal(errno_of(os.read, status, 10), "EIO", "a read of an open control file")
    expect_equal([errno_of(os.close, fd) for fd in (edited, created, status)], ["EIO"] * 3)
    expect_equal(read(root + "/edited"), b"0123456789")
    expect_equal(os.read(reads, 100), b"456789", "the rest of the value that was being read")
    expect_equal({os.read(fd, 100) for fd in fresh}, {b"another value"})
    os.write(log, b" more")
    os.write(synced, b"cd")
    os.close(log)
    os.close(synced)
    expect_equal([read(root + "/log"), read(root + "/synced")], [b"0123456789 more", b"abcd456789"])
    expect_equal(sorted(os.listdir(listing)), ["edited", "guarded", "lock", "log", "read", "synced"])

    locked = os.open(root + "/lock", os.O_RDWR)
    fcntl.flock(locked, fcntl.LOCK_SH)  # the holder of an exclusive lock would be killed
    service.restart(SIGKILL)
    expect_equal([errno_of(os.read, locked, 1), errno_of(os.write, locked, b"x"),
                  errno_of(put, root + "/guarded", b"without the lock")], ["EIO"] * 3, "calls under a lost lock")
    fcntl.flock(locked, fcntl.LOCK_UN)
    expect_equal(read(root + "/guarded"), b"0123456789")
    put(root + "/guarded", b"after the unlock")


@test(limit=90)
def a_crash_of_a_member_fails_only_descriptors_that_lost_something(base):
    with member_service(base, "publish_idle=0") as (service, _):
        survive_a_crash(service)


@test(limit=90)
def a_crash_of_a_remote_mount_fails_only_descriptors_that_lost_something(base):
    with remote_service(base, "publish_idle=0") as (service, _):
        survive_a_crash(service)


def by_sendfile(fd):
    with open(os.memfd_create("out"), "rb") as out:
        return os.pread(out.fileno(), os.sendfile(out.fileno(), fd, 0, 99), 0)


@test(limit=120)
def after_a_crash_a_descriptor_gives_its_version_or_eio(base):
    with member_service(base) as (service, _):
        root = service.node.mounts[0]
        for name in ("compacted", "renamed", "removed"):
            put(root + "/" + name, b"old " + name.encode())
        ctl(service.node, "compaction", str(calls.revision(root)))
        readers = {name: os.open(root + "/" + name, os.O_RDONLY) for name in ("compacted", "renamed")}
        lost = [os.open(root, os.O_TMPFILE | os.O_RDWR), os.open(root + "/removed", os.O_RDWR)]
        os.unlink(root + "/removed")
        for fd in lost:
            os.write(fd, b"new")
            os.fsync(fd)
        for fd in readers.values():
            os.read(fd, 4)
        service.restart(SIGKILL)
        os.rename(root + "/renamed", root + "/moved")
        for name in ("compacted", "moved"):
            ctl(service.node, "put", "/" + name, "another value")
        expect_equal({name: os.read(fd, 99) for name, fd in readers.items()}, {name: name.encode() for name in readers})
        expect_equal([errno_of(call, fd) for fd in lost for call in (by_sendfile, lambda fd: os.pread(fd, 99, 0))], ["EIO"] * 4)


@test(limit=60, needs=["flock"])
def a_crash_kills_lock_holders_on_request_and_fails_waiters(base):
    with member_service(base, "lost_locks=kill") as (service, _):
        lock = service.node.mounts[0] + "/lock"
        holder = subprocess.Popen(["flock", "-F", lock, "sh", "-c", "echo; exec sleep 1000"], stdout=subprocess.PIPE)
        holder.stdout.readline()
        waiter = subprocess.Popen(["flock", lock, "true"], stderr=subprocess.DEVNULL)
        wait_for_waiter(service.node.mounts[0], waiter.pid)
        service.restart(SIGTERM)  # the waiting request passes through the store
        service.restart(SIGKILL)
        expect_equal(holder.wait(), -SIGKILL, "the holder's status")
        expect(waiter.wait() != 0, "the waiting flock has succeeded")
        tap.wait_until(lambda: "lost_locks=kill)" in service.node.output(), 10, "the log's line")
        service.restart(SIGTERM)
        put(lock, b"the new process serves")
        expect("lost_locks=kill)" not in service.node.output(), "the next process has logged the kill again")


@test(limit=60)
def local_names_of_plain_keys_survive_a_crash(base):
    with member_service(base, "keys=plain") as (service, _):
        root = service.node.mounts[0]
        os.makedirs(root + "/d/empty", 0o750)
        put(root + "/d/f", b"saved")
        put(root + "/d/.f.swp", b"swap")
        swap = os.open(root + "/d/.f.swp", os.O_RDONLY)
        os.rename(root + "/d/f", root + "/d/f~")
        for _ in range(2):
            service.restart(SIGKILL)
            expect_equal(sorted(os.listdir(root + "/d")), [".f.swp", "empty", "f~"])
        expect_equal([os.read(swap, 9), read(root + "/d/f~")], [b"swap", b"saved"])
        expect_equal(os.stat(root + "/d/empty").st_mode & 0o777, 0o750)
        os.rename(root + "/d/.f.swp", root + "/d/f")
        service.restart(signal.SIGINT)
        expect_equal([read(root + "/d/f"), errno_of(read, root + "/d/.f.swp")], [b"swap", "ENOENT"])


@test(limit=120)
def the_journal_frees_the_memory_of_removed_files(base):
    with member_service(base, "keys=plain") as (service, _):
        root = service.node.mounts[0]
        kept = {}
        for size in (30_000, 100_000, 400_000):
            names = ["%s/.%d-%d.swp" % (root, size, n) for n in range(3_000_000 // size)]
            for name in names:
                put(name, bytes(size))
            kept["%s/.%d.swp" % (root, size)] = os.urandom(2000)
            for name, value in kept.items():
                put(name, value)
            for name in names:
                os.unlink(name)
        used = service.ask("memory", "journal")
        expect(used < 1_500_000, "the journal takes %d bytes" % used)
        service.restart(SIGKILL)
        expect_equal({e.path: read(e.path) for e in os.scandir(root)}, kept)


@test(limit=120)
def a_close_without_the_cluster_is_reported_after_a_crash(base):
    with remote_service(base, "timeout=1s") as (service, other), other() as observer:
        watcher = watch(observer.root)
        fd = cluster.retry(os.open, service.node.root + "/f", os.O_WRONLY | os.O_CREAT)
        cluster.retry(os.write, fd, b"value")
        cluster.retry(os.fsync, fd)
        expect_events(watcher, "other: CREATE f")
        service.server.stop()
        os.close(fd)
        for _ in range(1 + tap.SOAK):
            service.restart(SIGKILL)
        service.server.start()
        expect_events(watcher, "other: CLOSE_WRITE f")


# --- changes during the outage ---

def miss_changes(service, other, number, has_events=True):
    root, top = service.node.mounts[0], "/top%d" % number
    service.end(SIGTERM)
    with other() as node:
        for name in ("/stays", "/moves/sub", "/goes"):
            os.makedirs(node.mounts[0] + top + name)
        for name in ("/stays/changed", "/stays/deleted", "/stays/old", "/moves/sub/f"):
            put(node.mounts[0] + top + name, b"before")
    service.node.start()
    tap.wait_until(lambda: calls.read_or_none(root + top + "/moves/sub/f") == b"before", 20, "the last file")
    watcher = watch(root + top, root + top + "/stays", root + top + "/moves/sub")
    stays, moves, goes = (directory_fd(root + top + name) for name in ("/stays", "/moves/sub", "/goes"))
    expect_equal([read_at(stays, name) for name in ("changed", "deleted", "old")], [b"before"] * 3)
    old = os.open(root + top + "/stays/old", os.O_PATH)
    numbers = [os.fstat(fd).st_ino for fd in (stays, moves, old)]
    service.end(number)
    with other() as node:
        there = node.mounts[0] + top
        put(there + "/stays/changed", b"after the outage")
        put(there + "/stays/created", b"new")
        os.unlink(there + "/stays/deleted")
        os.rename(there + "/stays/old", there + "/stays/new")
        for n in range(5):  # so that the move's event has to wait
            os.mkdir("%s/%d" % (there, n))
        os.rename(there + "/moves", there + "/moved")
        os.rmdir(there + "/goes")
        os.mkdir(there + "/goes")
        put(there + "/goes/other", b"")
        put(there + "/moved/sub/last", b"last")
    service.node.start()
    if has_events:
        expect_events(watcher, "stays: CREATE created", "stays: DELETE deleted", "stays: MOVED_TO new",
                      top[1:] + ": MOVED_TO|ISDIR moved", top[1:] + ": DELETE|ISDIR goes", "sub: CREATE last")
        names = [e.name for e in watcher.seen]
        expect(names.index("moved") < names.index("last"), "a change in a moved directory was reported before the move")
        expect(any(e.name == "changed" for e in watcher.seen), "no event for the changed file")
        expect(all(e.name != LOST for e in watcher.seen), "events were reported as lost")
    expect_equal([read_at(stays, "changed"), read_at(moves, "last")], [b"after the outage", b"last"])
    expect_equal(sorted(os.listdir(stays)), ["changed", "created", "new"])
    expect(errno_of(read_at, goes, "other") != "ok", "a removed directory shows its successor's file")
    expect_equal([os.stat(root + top + name).st_ino for name in ("/stays", "/moved/sub", "/stays/new")], numbers)
    for fd in (stays, moves, goes, old):
        os.close(fd)


@test(limit=120)
def watchers_of_a_member_get_the_changes_that_they_missed(base):
    with member_service(base) as (service, other):
        miss_changes(service, other, SIGTERM)
        miss_changes(service, other, SIGKILL)


@test(limit=240)
def a_crash_is_survived_with_each_mount_option(base):
    rig.need_root("noopen")
    for n, option in enumerate(("consistency=serializable", "noopen", "keys=plain", "events=off",
                                "noopen,consistency=linearizable") +
                               ("consistency=available", "data=pages", "events=rename", "ro") * tap.SOAK):
        with member_service("%s/%d" % (base, n), option) as (service, other):
            miss_changes(service, other, SIGKILL, option != "events=off")


@test(limit=120)
def watchers_of_a_remote_mount_get_the_changes_that_they_missed(base):
    for n, option in enumerate((None, "consistency=available,cache_dir=%s/cache" % base)):
        os.mkdir("%s/%d" % (base, n))
        with remote_service("%s/%d" % (base, n), option) as (service, other):
            miss_changes(service, other, SIGKILL)


@test(limit=120, needs=["etcd"])
def watchers_of_a_mount_of_etcd_get_the_changes_that_they_missed(base):
    with remote_service(base, kind="etcd") as (service, other):
        miss_changes(service, other, SIGKILL)


def miss_compacted_changes(service, other):
    root = service.node.mounts[0]
    for name in ("/d", "/goes"):
        os.mkdir(root + name)
    for name in ("/d/changed", "/d/deleted"):
        put(root + name, b"before")
    # Only files in use get events. Without these descriptors, the kernel could evict the inodes.
    for name in ("/d/changed", "/d/deleted", "/goes"):
        os.open(root + name, os.O_PATH)
    watcher, here = watch(root, root + "/d"), directory_fd(root + "/d")
    service.end(SIGKILL)
    with other() as node:
        there = node.mounts[0]
        put(there + "/d/changed", b"after")
        os.unlink(there + "/d/deleted")
        os.rmdir(there + "/goes")
        put(there + "/d/created", b"")
        ctl(node, "compaction", str(calls.revision(there)))
    service.node.start()
    expect_events(watcher, "d: CLOSE_WRITE changed", "d: DELETE deleted", "d: CREATE " + LOST,
                  os.path.basename(root) + ": DELETE|ISDIR goes")
    expect_equal([sorted(os.listdir(here)), read_at(here, "changed")], [["changed", "created"], b"after"])
    ctl(getattr(service, "server", service.node), "put", "/d/later", "x")
    expect_events(watcher, "d: CREATE later")


@test(limit=90)
def compacted_changes_are_reported_as_lost_and_watches_stay(base):
    with member_service(base + "/member") as (service, other):
        miss_compacted_changes(service, other)
    with remote_service(base) as (service, other):
        miss_compacted_changes(service, other)


@test(limit=240)
def kills_under_load_lose_no_event_and_change_no_file(base):
    """Local and remote writers share a directory, so workers are killed while they wait for its lock."""
    with Service(member(base, mounts=("a", "b"))) as service:
        service.node.start()
        a, b = service.node.mounts
        os.mkdir(a + "/d")
        watcher = Watcher()
        watcher.add(a + "/d", "d", MASKS["CREATE"])
        stops, written = threading.Event(), []

        def write(root, prefix):
            for n in range(1 << 30):
                if stops.is_set():
                    return
                if errno_of(put, "%s/d/%s%d" % (root, prefix, n), b"x") == "ok":
                    written.append("%s%d" % (prefix, n))
        writers = [in_thread(lambda r=root, p=prefix: write(r, p)) for root, prefix in zip((a, a, b, b), "wxyz")]
        for turn in range(40 if tap.SOAK else 6):
            count = len(written)
            tap.wait_until(lambda: len(written) > count + 40, 30, "further writes")
            watcher.until(lambda _: False, 0.01)
            service.restart(SIGTERM if turn % 3 == 2 else SIGKILL)
        stops.set()
        for writer in writers:
            writer()
        put(b + "/d/last", b"")
        expect_events(watcher, "d: CREATE last")
        names = set(os.listdir(b + "/d"))
        expect_equal(set(written) - names, set(), "acknowledged files that are missing")
        expect_equal(names - {e.name for e in watcher.seen}, set(), "files without an event")
        expect_equal({read(a + "/d/" + name) for name in written}, {b"x"})


@test(limit=240)
def a_watch_that_is_added_during_a_crash_works_or_fails(base):
    with remote_service(base, "cache_dir=%s/cache" % base) as (service, other), other() as writer:
        here, there = service.node.root, writer.root
        parent, watcher, results = watch(here), Watcher(), {}

        def add_watches(names):
            for name in names:
                if parent.until(lambda e: e.name == name, 20):
                    results[name] = errno_of(watcher.add, here + "/" + name, name, MASKS["CREATE"])
        for turn in range(40 if tap.SOAK else 4):
            names = ["%d-%d" % (turn, n) for n in range(6)]
            threads = in_thread(lambda: add_watches(names)), in_thread(lambda: [os.mkdir(there + "/" + n) for n in names])
            tap.wait_until(lambda: names[turn % 4] in results, 30, "a watch", pause=0.001)
            service.restart(SIGKILL)
            for thread in threads:
                thread()
            expect_equal({results.get(name, "no event") for name in names} - {"ok", "ECONNABORTED"}, set(), "other results")
        for name in (name for name in results if results[name] == "ok"):
            put("%s/%s/f" % (there, name), b"")
            expect_events(watcher, name + ": CREATE f")


@test(limit=90, needs=["strace"])
def a_share_watches_a_directory_whose_listing_was_aborted(base):
    """A crash of keelfs fails the calls in flight. Here, that hits the first list of keys after a new directory."""
    with running(member(base)) as node:
        root = node.mounts[0]
        os.makedirs(root + "/draft/sub")
        os.mkdir(root + "/conf")
        put(root + "/conf/first", b"x")
        with Share(base, root, root + "/conf", base + "/etc") as share:
            share.settle()
            with injected(share.process.pid, base + "/trace", "read", "error=ECONNABORTED:when=1",
                          "-P", root + "/.keelfs/log/conf/%keys"):
                os.rename(root + "/draft", root + "/conf/new")
                share.reload("a new directory")
            expect(b"ECONNABORTED" in read(base + "/trace"), "no listing was aborted")
            ctl(node, "put", "/conf/new/sub/f", "x")
            share.reload("a change below that directory")
            expect_equal(share.read("new/sub/f"), b"x")


@test(limit=60, needs=["mount"])
def bind_mounts_and_several_mounts_survive(base):
    rig.need_root("a bind mount")
    with Service(member(base, mounts=("a", "b"))) as service:
        service.node.start()
        a, b = service.node.mounts
        parent = watch(b)
        os.mkdir(a + "/d")
        expect(parent.until(lambda e: e.name == "d", 20), "no event")  # until then, binding can fail (P2)
        os.mkdir(base + "/bound")
        subprocess.run(["mount", "--bind", b + "/d", base + "/bound"], check=True)
        watcher = watch(base + "/bound")
        for number in (SIGKILL, SIGTERM):
            service.restart(number)
            put("%s/d/%d" % (a, number), b"value")
            expect_events(watcher, "bound: CREATE %d" % number)
            expect_equal(read("%s/bound/%d" % (base, number)), b"value")
        rig.unmount(base + "/bound")


# --- the end of a mount ---

def expect_new_mount(service, change, reason):
    root = service.node.mounts[0]
    old = directory_fd(root)
    service.end(SIGTERM)
    waiting = in_thread(lambda: errno_of(os.mkdir, "new", dir_fd=old))
    change()
    service.node.start()
    tap.wait_until(lambda: "cannot keep the previous process's mount '%s', because %s" % (root, reason)
                   in service.node.output(), 20, "the warning")
    waiting()
    tap.wait_until(lambda: "survives restarts" in service.node.output(), 20, "the new mount")
    expect_equal(errno_of(os.mkdir, "newer", dir_fd=old), "ENOTCONN", "a call on the old mount")
    put(service.node.mounts[0] + "/works", b"")
    expect_equal([len(rig.mounts_below(service.node.base)), len(service.ask("names"))], [1, 2], "mounts, descriptors")


@test(limit=120)
def a_mount_that_cannot_be_kept_is_replaced(base):
    with member_service(base) as (service, _):
        node = service.node

        def restore():  # into the same directory
            for name in os.listdir(node.data):
                subprocess.run(["rm", "-r", os.path.join(node.data, name)], check=True)
            shutil.copytree(base + "/copy", node.data, dirs_exist_ok=True)

        def move():
            os.mkdir(base + "/elsewhere")
            node.mounts = [base + "/elsewhere"]
        service.end(SIGTERM)
        shutil.copytree(node.data, base + "/copy")
        node.start()
        for change, reason in (
                (lambda: node.arguments.append(node.arguments.pop() + ",noexec"), "the mount options"),
                (restore, "the store was restored"),
                (lambda: setattr(node, "data", base + "/copy"), "the data directory is a different one"),
                (lambda: service.ask("overwrite", "journal", 4, b"\xff"), "its state was saved by an unknown version"),
                (lambda: service.ask("overwrite", "journal", 64, b"\xff" * 4096), "its saved state is damaged"),
                (lambda: service.ask("drop", "journal"), "its saved state is missing"),
                (node.unhang, "it was unmounted or aborted"),
                (move, "it is no longer mounted at a path")):
            expect_new_mount(service, change, reason)


@test(limit=60)
def a_remote_mount_of_a_restored_cluster_is_replaced(base):
    with remote_service(base) as (service, _):
        put(service.node.root + "/f", b"")

        def empty():
            service.server.stop()
            shutil.rmtree(service.server.data)
            service.server.start()
        expect_new_mount(service, empty, "the store was restored")


@test(limit=60)
def only_sigterm_with_a_store_leaves_the_mount(base):
    for name, number, more in (("int", signal.SIGINT, {}), ("none", SIGTERM, {"capacity": 0}),
                               ("unknown", SIGTERM, {"announces": False})):
        with Service(member(base + "/" + name), **more) as service:
            service.node.start()
            service.end(number)
            expect_equal([rig.mounts_below(base), service.ask("names")], [[], []], "what is left")


@test(limit=60)
def a_failed_start_keeps_the_mount_until_the_store_is_closed(base):
    with member_service(base) as (service, _):
        node = service.node
        here = directory_fd(node.mounts[0])
        service.end(SIGTERM)
        node.arguments += ["--cert-file", base + "/missing", "--key-file", base + "/missing"]
        node.spawn()
        expect(node.reap() != 0, "the start has succeeded")
        del node.arguments[-4:]
        node.start()
        os.mkdir("d", dir_fd=here)
        service.end(SIGTERM)
        waiting = in_thread(lambda: errno_of(os.mkdir, "e", dir_fd=here))
        service.ask("drop")
        expect(waiting() in ("ENOTCONN", "ECONNABORTED"), "the waiting call has not failed")
        node.start()
        expect_equal(os.listdir(node.mounts[0]), ["d"])


@test(limit=60)
def a_start_never_touches_its_waiting_mount(base):
    with member_service(base, "consistency=serializable") as (service, _):
        node, root = service.node, service.node.mounts[0]
        here = directory_fd(root)
        os.symlink(root, base + "/link")
        for spelling in (root + "/", root + "/.", base + "/link"):
            node.mounts = [spelling]
            service.restart(SIGTERM)
            os.mkdir(str(node.pid), dir_fd=here)
        node.mounts = [root]
        service.end(SIGTERM)
        node.arguments += ["--wal-dir", root + "/wal"]
        node.spawn()
        expect_equal(node.reap(), 1, "the exit status")
        expect("is inside the mount point" in node.output(), "no error names the cause")


# --- with reloads, and without the cluster ---

@test(limit=60)
def a_crash_after_a_reload_is_survived(base):
    with member_service(base) as (service, _):
        root = service.node.mounts[0]
        service.reload()
        os.mkdir(root + "/d")
        watcher = watch(root + "/d")
        for number in (SIGKILL, SIGTERM):
            service.reload()
            service.restart(number)
            ctl(service.node, "put", "/d/%d" % number, "x")
            expect_events(watcher, "d: CREATE %d" % number)
        expect_equal(len(service.ask("names")), 2, "stored descriptors")


@test(limit=900, needs=["flock"])
def the_mount_of_the_previous_release_is_taken_over_at_a_restart(base):
    for name, start in (("member", member_service), ("remote", remote_service)):
        for survive in (survive_a_restart, survive_a_crash):
            os.mkdir(place := "%s/%s-%s" % (base, name, survive.__name__))
            with start(place, "publish_idle=0,publish_max=1h", first=release.build()) as (service, _):
                survive(service)


@test(limit=900)
def the_unpublished_writes_of_several_processes_are_taken_over_from_the_previous_release(base):
    script = "import os, sys; fd = os.open(sys.argv[1], %d); os.pwrite(fd, b'%s', %d); print(flush=True); input(); os.close(fd)"
    with member_service(base, "publish_idle=0,publish_max=1h", first=release.build()) as (service, _):
        root, writers = service.node.mounts[0], []
        for name in ("edited", "replaced"):
            put(root + "/" + name, b"0123456789")
        for name, *edit in (("edited", os.O_RDWR, "ab", 1), ("edited", os.O_RDWR, "cd", 5),
                            ("edited", os.O_WRONLY | os.O_APPEND, "end", 0), ("replaced", os.O_WRONLY | os.O_TRUNC, "new", 0)):
            writers.append(subprocess.Popen([sys.executable, "-c", script % tuple(edit), root + "/" + name],
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            writers[-1].stdout.readline()
        service.restart(SIGTERM)
        expect_equal(read(root + "/replaced"), b"0123456789", "the value during its replacement")
        for writer in writers:
            writer.communicate(b"\n")
            expect_equal(writer.returncode, 0, "a writer's exit status")
        expect_equal([read(root + "/edited"), read(root + "/replaced")], [b"0ab34cd789end", b"new"])


@test(limit=180)
def a_takeover_without_a_quorum_survives_a_crash(base):
    group = cluster.Cluster(base, options={1: "timeout=1s"})
    first, second, third = group.members
    with Service(first) as service, group:
        os.mkdir(second.root + "/d")
        put(second.root + "/d/f", b"before")
        cluster.retry(os.stat, first.root + "/d/f")
        watcher, here = watch(first.root + "/d"), directory_fd(first.root + "/d")
        for _ in range(50):  # so that the kernel gets a lease for the name
            errno_of(os.stat, first.root + "/d/f")
        service.end(SIGKILL)
        cluster.retry(put, second.root + "/d/f", b"after the crash")
        size = in_thread(lambda: errno_of(os.stat, first.root + "/d/f"))
        second.stop()
        third.stop()
        first.spawn()
        tap.wait_until(lambda: "waiting for a leader" in first.output(), 20, "the takeover")
        service.end(SIGKILL)
        first.spawn()
        expect(size() != "ok", "a stat was answered from the dead process's lease, or without a quorum")
        group.start([second, third])
        first.wait_ready(30)
        expect_events(watcher, "d: CLOSE_WRITE f")
        expect_equal(cluster.retry(read_at, here, "f"), b"after the crash")


@test(limit=120)
def a_remote_mount_is_taken_over_without_the_cluster(base):
    with remote_service(base, "timeout=1s") as (service, _):
        root = service.node.root
        cluster.retry(os.makedirs, root + "/d", 0o755, True)
        watcher, here = watch(root + "/d"), directory_fd(root + "/d")
        service.end(SIGKILL)
        ctl(service.server, "put", "/d/missed", "x")
        service.server.stop()
        service.node.start()
        expect(errno_of(read_at, here, "missed") not in ("ok", "ENOENT"), "a read was answered without the cluster")
        service.server.start()
        tap.wait_until(lambda: errno_of(read_at, here, "missed") == "ok", 30, "the reconnection")
        expect(watcher.until(lambda e: e.name in ("missed", LOST), 20), "no event")


@test(limit=1800, soak="it writes a million keys")
def recovery_takes_no_longer_with_a_million_keys(base):
    with member_service(base) as (service, _):
        root = service.node.mounts[0]
        for n in range(int(os.environ.get("KEYS", "1000000")) // 100):
            with open(root + "/.keelfs/txn", "r+b", buffering=0) as txn:
                txn.write(b"\n" + b"".join(b"put /%d/%d x\n" % (n, i) for i in range(100)) + b"\n\n")
                txn.read()
        here = directory_fd(root + "/7")
        service.restart(SIGTERM)  # so that the next start has no log to replay
        began = time.monotonic()
        service.restart(SIGKILL)
        expect_equal(read_at(here, "7"), b"x")
        tap.expect_timely(time.monotonic() - began < 3, "the recovery took %g s" % (time.monotonic() - began))
        tap.note("recovery: %.2f s" % (time.monotonic() - began))


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
