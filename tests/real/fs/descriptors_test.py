#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real descriptors" tier=quick seconds=120
"""Descriptors that stay open, bind mounts, programs and mappings, while their file changes."""

import contextlib
import mmap
import os
import resource
import signal
import subprocess
import tempfile

from harness import calls, cluster, etcdctl, inotify, ports, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test


@contextlib.contextmanager
def opened(path, flags=os.O_RDONLY):
    fd = os.open(path, flags, 0o644)
    try:
        yield fd
    finally:
        os.close(fd)


@contextlib.contextmanager
def own_node(**options):
    node = Member(**options)
    try:
        node.start()
        yield node
        expect_equal(node.stop(), 0, "exit status")
    finally:
        node.close()


def by_sendfile(fd, size, offset=0):
    with tempfile.TemporaryFile() as out:
        return os.pread(out.fileno(), os.sendfile(out.fileno(), fd, offset, size), 0)


def by_pread(fd, size):
    return os.pread(fd, size, 0)


def cpu_us(node, call):
    """Returns the CPU time that the member's event loop needs for the call, in the best of five rounds."""
    def one_round():
        before = int(calls.read("/proc/%d/schedstat" % node.pid).split()[0])
        for _ in range(200):
            call()
        return (int(calls.read("/proc/%d/schedstat" % node.pid).split()[0]) - before) / 200_000
    return min(one_round() for _ in range(5))


@test(limit=600, soak="it measures CPU time")
def calls_cost_the_same_with_ten_thousand_descriptors(_tree):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < 11_000:
        raise tap.Skip("the limit on open files is below 11,000")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    # Waking a process on another core doubles the cost of a cheap request.
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    slow = []
    with own_node(mount_options="kernel_cache=off,publish_idle=0", arguments=["--loop-spin", "0"]) as node:
        for kind, flags in (("readers", os.O_RDONLY), ("writers", os.O_RDWR), ("rewriters", os.O_RDWR | os.O_TRUNC)):
            path = node.mounts[0] + "/" + kind
            calls.put(path, b"value")
            fds = [os.open(path, flags)]
            jobs = {"open and close": lambda: os.close(os.open(path, flags)), "read": lambda: os.pread(fds[-1], 9, 0),
                    "stat": lambda: os.stat(path), "fstat": lambda: os.fstat(fds[-1])}
            few = {name: cpu_us(node, job) for name, job in jobs.items()}
            fds += [os.open(path, flags) for _ in range(9_999)]
            for name, job in jobs.items():
                many = cpu_us(node, job)
                tap.note("%s, %s: %.1f us with one descriptor, %.1f us with 10,000" % (kind, name, few[name], many))
                slow += [(kind, name)] * (many > 2 * few[name])
            for fd in fds:
                os.close(fd)
    tap.expect_rate(not slow, "calls that take more than twice as long: %s" % slow)


@test(plain=True)
def a_read_only_open_truncates(tree):
    a, b = tree.fresh("truncate")
    calls.put(a + "/f", b"value")
    with opened(a + "/f", os.O_RDONLY | os.O_TRUNC) as fd:
        expect_equal((os.fstat(fd).st_size, os.read(fd, 10)), (0, b""))
        expect_equal(calls.errno_of(os.write, fd, b"x"), "EBADF")
    expect_equal(calls.read(b + "/f"), b"", "after the close")


@test(plain=True)
def a_rename_replaces_a_file_that_is_still_being_created(tree):
    a, b = tree.fresh("replace")
    with opened(a + "/f", os.O_WRONLY | os.O_CREAT) as fd:
        calls.put(a + "/g", b"moved")
        os.rename(a + "/g", a + "/f")
        os.write(fd, b"lost")
    expect_equal(calls.read(b + "/f"), b"moved")


@test(plain=True)
def copies_see_unpublished_writes(tree):
    a, _ = tree.fresh("unpublished")
    calls.put(a + "/f", b"x")
    with opened(a + "/f", os.O_RDWR) as fd, opened(a + "/copy", os.O_RDWR | os.O_CREAT) as copy:
        for value in (b"a" * 70, b"b" * 90):
            os.pwrite(fd, value, 0)
            calls.errno_of(os.mkdir, a + "/f")  # its look-up gives the kernel a size
            expect_equal(by_sendfile(fd, 100), value, "sendfile")
            calls.errno_of(os.mkdir, a + "/f")
            expect_equal(os.copy_file_range(fd, copy, 100, 0, 0), len(value), "copy_file_range")


@test(plain=True)
def a_descriptor_read_to_its_exact_end_moves_on(tree):
    a, b = tree.fresh("exact")
    for read in (by_pread, by_sendfile):
        for by_name in (True, False):
            calls.put(a + "/f", b"aaaa")
            with opened(b + "/f") as fd:
                read(fd, 4)
                for value in (b"bbbb", b"c" * 9000, b"dd", b"ee"):
                    calls.put(a + "/f", value)
                    size = os.stat(b + "/f" if by_name else fd).st_size
                    expect_equal(read(fd, size), value, "%s, by name: %s" % (read.__name__, by_name))


@test(plain=True)
def a_reader_that_seeks_to_the_end_for_the_size_moves_on(tree):
    a, b = tree.fresh("seek")
    calls.put(a + "/f", b"")
    with opened(b + "/f") as fd:
        for value in (b"", b"aaaa", b"bbbb", b"c" * 9000, b"dd") * 60:  # so that some seeks overlap a replay
            calls.put(a + "/f", value)
            size = os.lseek(fd, 0, os.SEEK_END)
            os.lseek(fd, 0, os.SEEK_SET)
            expect_equal(os.read(fd, size), value)


@test()
def a_reader_that_relies_on_the_old_size_gets_a_whole_value(tree):
    a, b = tree.fresh("whole")
    calls.put(a + "/f", b"aaaa")
    with opened(b + "/f") as fd:
        by_pread(fd, os.fstat(fd).st_size)
        for value, wanted in ((b"bbbb", b"bbbb"), (b"cccccccc", b"bbbb"), (b"dd", b"bbbb")):
            calls.put(a + "/f", value)
            expect_equal(by_pread(fd, 4), wanted, "after a change to %r" % value)
        calls.put(a + "/f", b"eeeeeeee")
        os.stat(b + "/f")
        expect_equal(os.pread(fd, 100, 4), b"", "a check for the end, after a stat by name")
        expect_equal(by_pread(fd, 8), b"eeeeeeee", "the next pass")


@test(limit=60, needs=("etcdctl", "mount", "umount"))
def a_bind_mounted_file_stays_readable(_tree):
    if os.geteuid() != 0:
        raise tap.Skip("bind mounts need root")
    url = "http://127.0.0.1:%d" % ports.free_ports(1)[0]
    with own_node(arguments=rig.client_flags(url)) as node:
        a, b = node.mounts
        inside = node.base + "/inside"
        calls.put(inside, b"")
        for end in (lambda: os.rename(a + "/new", a + "/f"), lambda: os.unlink(a + "/f"), lambda: os.unlink(b + "/f")):
            calls.put(a + "/f", b"old")
            calls.put(a + "/new", b"newer")
            subprocess.run(["mount", "--bind", b + "/f", inside], check=True)
            try:
                end()
                expect_equal((os.stat(inside).st_size, calls.read(inside)), (3, b"old"))
                tap.settle(0.2)  # the mount fetches the last value after a delay
                calls.put(a + "/other", b"x")
                etcdctl.run(url, "compaction", str(calls.revision(a)))
                expect_equal(calls.read(inside), b"old", "after a compaction")
                expect(calls.errno_of(os.open, inside, os.O_WRONLY) != "ok", "a write would be lost")
            finally:
                subprocess.run(["umount", inside], check=True)


@test(limit=60)
def a_write_to_a_removed_bind_mounted_file_is_refused_or_kept(tree):
    if os.geteuid() != 0:
        raise tap.Skip("bind mounts need root")
    a, b = tree.fresh("bound")
    for value in (b"", b"old"):
        calls.put(a + "/f", value)
        with tempfile.NamedTemporaryFile() as point:
            subprocess.run(["mount", "--bind", b + "/f", point.name], check=True)
            try:
                with opened(point.name, os.O_WRONLY | os.O_APPEND) as fd:
                    os.unlink(b + "/f")
                    os.write(fd, b"more")
                expect_equal(calls.read(point.name), value + b"more")
                tap.wait_until(lambda: calls.errno_of(os.truncate, point.name, len(value) + 4) == "ESTALE", 10, "the refusal")
                expect_equal(calls.errno_of(os.open, point.name, os.O_WRONLY | os.O_TRUNC), "ESTALE")
                expect_equal(calls.read(point.name), value + b"more")
            finally:
                subprocess.run(["umount", point.name], check=True)


@test(limit=60)
def a_script_runs_at_once_on_another_mount(tree):
    a, b = tree.fresh("script")
    calls.put(a + "/hook", b"#!/bin/sh\n")
    os.chmod(a + "/hook", 0o755)
    watcher = inotify.Watcher()
    watcher.add(b)
    for number in range(2000 if tap.SOAK else 150):
        watcher.seen.clear()
        calls.put(a + "/hook", b"#!/bin/sh\nexit %d\n" % (number % 100))
        pid = os.posix_spawn((b, b, a)[number % 3] + "/hook", ["hook"], {})
        expect_equal(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), number % 100, "round %d" % number)
        expect(watcher.until(lambda e: e.kind == "CLOSE_WRITE", 10), "no CLOSE_WRITE: %r" % watcher.seen)
    watcher.close()


@test(limit=60)
def read_only_shared_mappings_work_with_data_pages(_tree):
    with own_node(mount_options="data=pages") as node:
        a, b = node.mounts
        for mount in (a, b):
            calls.put(a + "/f", b"a" * 9000)
            with opened(mount + "/f") as fd, mmap.mmap(fd, 0, access=mmap.ACCESS_READ) as old:
                expect_equal(old[:], b"a" * 9000, "just written")
                calls.put(a + "/f", b"b" * 9000)
                tap.wait_until(lambda: old[:] == b"b" * 9000, 10, "a change in place")
                calls.put(a + "/new", b"c" * 10)
                os.rename(a + "/new", a + "/f")
                with opened(mount + "/f") as other, mmap.mmap(other, 0, access=mmap.ACCESS_READ) as new:
                    expect_equal((old[:], new[:]), (b"b" * 9000, b"c" * 10), "after a rename over it")
        with opened(b + "/f") as fd:
            os.read(fd, 100)
            calls.put(a + "/f", b"c" * 10 + b"more")
            expect_equal(os.read(fd, 100), b"more", "reading on, as tail does")


@test(limit=60)
def discarded_writes_leave_other_processes_mappings(_tree):
    with own_node(mount_options="data=pages") as node:
        path = node.mounts[0] + "/f"
        calls.put(path, b"committed")
        with opened(path) as fd, mmap.mmap(fd, 0, access=mmap.ACCESS_READ) as mapped:
            expect_equal(mapped[:], b"committed")
            if os.fork() == 0:
                os.write(os.open(path, os.O_WRONLY | os.O_TRUNC), b"discarded")
                os.read(os.open(path, os.O_RDONLY), 100)
                os.kill(os.getpid(), signal.SIGKILL)
            os.wait()
            tap.wait_until(lambda: mapped[:] == b"committed", 10, "the committed value")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
