#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real kernel_cache" tier=quick seconds=600
"""The kernel's cache on linearizable mounts: the requests that it saves, and what it shows when its member dies, stops or
reloads."""

import contextlib
import fcntl
import itertools
import os
import subprocess
import time

from harness import cached, calls, cluster, metrics, rig, tap
from harness.cached import figures, requests_of, warm
from harness.handover import hand_over
from harness.tap import expect, expect_equal, test

NAME = "etc/app/config"
OLD, NEW = b"old", b"a new value"


def prepare(root, api):
    api.put(NAME, OLD)
    warm(root, f"{root}/{NAME}")
    return f"{root}/{NAME}"


def read_once(path):
    fd = os.open(path, os.O_RDONLY)
    os.read(fd, 4096)
    os.close(fd)


def expect_few_requests(root, path):
    warm(root, path)
    tap.wait_until(lambda: requests_of(root, lambda: read_once(path)) == 4, 60, "only OPEN, READ, FLUSH and RELEASE")


def expect_not_old(directory):
    """The member is dead, so the kernel has no other source than its cache."""
    expect_equal(calls.errno_of(os.stat, NAME, dir_fd=directory), "ENOTCONN", "a stat on the dead mount")


@test(limit=120)
def unchanged_files_need_few_requests(base):
    with cached.single(base, options="") as node:
        root = node.mounts[0]
        expect_few_requests(root, prepare(root, node.api))


@test(limit=120)
def a_leased_file_is_opened_without_a_store_read_and_is_not_stale(base):
    def store_reads():
        return metrics.value(root, "etcd_mvcc_range_total")

    def is_kept(value):
        before = store_reads()
        for _ in range(50):
            expect_equal(calls.read(path), value, "the value")
        return store_reads() - before < 25

    with cached.single(base) as node:
        root = node.mounts[0]
        path = prepare(root, node.api)
        tap.wait_until(lambda: is_kept(OLD), 60, "opens without reads from the store")
        with open(path, "rb"):
            held = metrics.of_mount(root)["open_files_bytes"]
            expect_equal(held, len(OLD), "the bytes of an open file that shares the kept value")
        for value, write in ((b"api", lambda v: node.api.put(NAME, v)), (b"own", lambda v: calls.put(path, v))):
            write(value)
            warm(root, path)
            tap.wait_until(lambda: is_kept(value), 60, "opens without reads from the store")


@test(limit=120)
def a_file_with_many_readers_is_cached_unless_one_is_outdated(base):
    with cached.single(base) as node:
        root = node.mounts[0]
        node.api.put(NAME, OLD)
        path = f"{root}/{NAME}"
        old = os.open(path, os.O_RDONLY)
        os.read(old, 1)
        warm(root, path)
        node.api.put(NAME, NEW)
        fds = [os.open(path, os.O_RDONLY) for _ in range(200)]
        expect(requests_of(root, lambda: os.stat(path)) > 0, "the file is cached although a reader is outdated")
        os.close(old)
        warm(root, path)
        for fd in fds:
            os.close(fd)


@test(limit=120)
def a_file_that_a_lease_would_rarely_serve_gets_none(base):
    with cached.single(base, options="") as node:
        root = node.mounts[0]
        node.api.put("file", OLD)
        for _ in range(4):
            time.sleep(0.5)  # a quarter of a lease
            os.stat(root + "/file")
        expect_equal(figures(root)["cache_grants_total"], 0, "leases")


@test(limit=120)
def an_option_turns_it_off(base):
    with cached.single(base, options=cached.EAGER + ",kernel_cache=off") as node:
        root = node.mounts[0]
        node.api.put(NAME, OLD)
        expect(requests_of(root, lambda: os.stat(f"{root}/{NAME}")) >= 3, "a name was not looked up")
        expect_equal(figures(root)["cache_grants_total"], 0, "leases")


@test(limit=120, needs=("prlimit",))
def pins_are_bounded_and_unused_names_are_not_renewed(base):
    with cached.single(base, wrap=("prlimit", "--nofile=128")) as node:
        root = node.mounts[0]
        os.mkdir(root + "/d")
        for n in range(150):
            os.mknod(f"{root}/d/{n}")

        def visit():
            for n in range(150):
                os.stat(f"{root}/d/{n}")
            return figures(root)["cached_names"]
        tap.wait_until(lambda: visit() > 50, 60, "cached names")
        expect(max(visit() for _ in range(3)) < 128, "more leases than descriptors")
        tap.wait_until(lambda: figures(root)["cached_names"] == 0, 60, "the end of all leases", pause=0.2)

        def pins():
            tasks = f"/proc/{node.pid}/task"
            thread = next(t for t in os.listdir(tasks) if calls.read(f"{tasks}/{t}/comm") == b"keelfs-cache\n")
            links = f"{tasks}/{thread}/fd"
            with contextlib.suppress(FileNotFoundError):
                return [fd for fd in os.listdir(links) if int(fd) > 2 and "pipe:" not in os.readlink(f"{links}/{fd}")]
            return ["one was closed just now"]
        tap.wait_until(lambda: not pins(), 60, "the close of all pins", pause=0.2)


@test(limit=120)
def an_open_that_a_writer_overtakes_reads_the_whole_value(base):
    """A walk through cached names sends no LOOKUP, and its OPEN may arrive after a writer's. O_PATH separates the two steps."""
    with cached.single(base) as node:
        path = prepare(node.mounts[0], node.api)
        walked = os.open(path, os.O_PATH)
        with subprocess.Popen(["sh", "-c", 'exec 3>"$0"; echo; read line', path],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
            writer.stdout.readline()
            os.fstat(walked)
            expect_equal(calls.read(f"/proc/self/fd/{walked}"), OLD, "the value while another process rewrites it")
        os.close(walked)


@test(limit=120)
def locks_of_a_cached_file_end_with_its_close(base):
    with cached.single(base) as node:
        root, other = node.mounts
        path = prepare(root, node.api)
        expect_few_requests(root, path)

        def is_free():
            with open(f"{other}/{NAME}", "r+b") as f:
                return calls.errno_of(fcntl.lockf, f, fcntl.LOCK_EX | fcntl.LOCK_NB) == "ok"
        for _ in range(50):
            read_once(path)
        earlier = os.open(path, os.O_RDONLY)
        with open(path, "rb") as f:
            fcntl.lockf(f, fcntl.LOCK_SH)
            os.close(earlier)
            expect(is_free(), "the close of an earlier descriptor did not end the lock")
        with open(path, "rb") as f:
            fcntl.lockf(f, fcntl.LOCK_SH)
            expect(not is_free(), "the lock is not held")
        tap.wait_until(is_free, 30, "the end of the lock")
        for _ in range(50):
            read_once(path)
        with open(path, "rb") as f:
            fcntl.lockf(f, fcntl.LOCK_SH)
            read_once(path)
            expect(is_free(), "the close of another descriptor did not end the lock")


@test(limit=120)
def unmounting_is_not_delayed_or_refused(base):
    with cached.single(base) as node:
        first, second = node.mounts
        prepare(first, node.api)
        expect_equal(rig.libc.umount2(first.encode(), 0), 0, "the result of umount")
        tap.wait_until(lambda: "was unmounted" in node.output(), 30, "the end of the session")
        prepare(second, node.api)
        inside = os.open(second, os.O_PATH)
        rig.unmount(second)
        node.api.put(NAME, NEW)
        expect_equal(os.stat(NAME, dir_fd=inside).st_size, len(NEW), "the size after a lazy unmount")
        os.close(inside)


@test(limit=120)
def bind_mounts_and_submounts_are_kept(base):
    with cached.single(base) as node:
        root = node.mounts[0]
        prepare(root, node.api)
        os.mkdir(base + "/bound")
        os.mkdir(root + "/etc/sub")
        os.mknod(root + "/etc/sub/f")
        warm(root, root + "/etc/sub/f")
        try:
            subprocess.run(["mount", "--bind", root + "/etc/app", base + "/bound"], check=True)
            subprocess.run(["mount", "-t", "tmpfs", "none", root + "/etc/sub"], check=True)
            warm(root, base + "/bound/config")
            os.chmod(node.mounts[1] + "/etc", 0o775)  # revokes everything below
            warm(root, base + "/bound/config")
            node.api.put(NAME, NEW)
            expect_equal(os.stat(base + "/bound/config").st_size, len(NEW), "the size in the bind mount")
            expect(rig.mounts_at(root + "/etc/sub"), "the submount was detached")
        finally:
            rig.unmount(base + "/bound")
            rig.unmount(root + "/etc/sub")


@test(limit=120)
def the_mount_of_a_killed_or_ended_member_is_not_stale(base):
    with cached.single(base) as node:
        root = node.mounts[0]
        for end in (node.kill, node.stop):
            old_mount = os.open(root, os.O_PATH)  # as a container has it
            prepare(root, node.api)
            end()
            node.start()
            node.api.put(NAME, NEW)
            expect_not_old(old_mount)
            os.close(old_mount)


@test(limit=120)
def a_reload_is_not_stale(base):
    with cached.single(base) as node:
        root = node.mounts[0]
        path = prepare(root, node.api)
        hand_over(node)
        node.api.put(NAME, NEW)
        expect_equal(os.stat(path).st_size, len(NEW), "the size after the reload")
        warm(root, path)
        node.api.delete(NAME)
        expect_equal(calls.errno_of(os.stat, path), "ENOENT", "a stat after the deletion")
        expect_equal(node.stop(), 0, "the new process's status")


def is_blocked_or_over(pid):
    state = calls.read(f"/proc/{pid}/stat").rsplit(b")", 1)[1].split()[0]
    return state == b"Z" or (state in b"SD" and b"request" in calls.read(f"/proc/{pid}/wchan"))


@test(limit=240)
def a_first_stat_on_three_members_is_one_request_and_leaves_nothing_stale(base):
    def first_stats(member, directory):
        names = [str(next(numbers)) for _ in range(60)]
        for name in names:
            member.api.put("d/" + name, OLD)
        return requests_of(member.root, lambda: os.stat(names.pop(), dir_fd=directory), len(names))

    numbers = itertools.count()
    with cached.three(base) as group:
        leader, followers = group.followers()
        os.mkdir(leader.root + "/d")
        for member in (followers[0], leader):
            directory = os.open(member.root + "/d", os.O_PATH)
            tap.wait_until(lambda: first_stats(member, directory) == 1, 60, "a stat without GETATTR")
            writer = group.others(member)[0].api
            for name in map(str, itertools.islice(numbers, 30)):
                writer.put("d/" + name, OLD)
                fd = os.open(name, os.O_PATH, dir_fd=directory)
                writer.put("d/" + name, NEW)
                expect_equal(os.fstat(fd).st_size, len(NEW), "the size after a write at another member")
                os.close(fd)
            os.close(directory)


@test(limit=240)
def a_stopped_or_killed_member_of_three_is_not_stale(base):
    with cached.three(base) as group:
        for victim in ("follower", "leader", "killed"):
            leader, followers = group.followers()
            member = leader if victim == "leader" else followers[0]
            writer = group.others(member)[0]
            old_mount = os.open(member.root, os.O_PATH)
            path = prepare(member.root, writer.api)
            expect_few_requests(member.root, path)
            warm(member.root, path)
            member.kill() if victim == "killed" else member.freeze()
            cluster.retry(calls.put, f"{writer.root}/{NAME}", NEW)
            if victim == "killed":
                expect_not_old(old_mount)
                break
            reader = calls.in_child(lambda: expect_equal(os.stat(path).st_size, len(NEW), "the size at the " + victim))
            tap.wait_until(lambda: is_blocked_or_over(reader), 30, "the reader's stat")
            member.thaw()
            expect_equal(calls.join(reader), 0, "readers that failed")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
