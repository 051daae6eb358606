#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_limits" tier=ci seconds=420 sanitize
"""Locks exclude other mounts at every size of their records, and fail with ENOLCK past their limits."""

import base64
import contextlib
import fcntl
import json
import os
import urllib.request

from harness import calls, rig, tap
from harness.locks import all_well, child, ofd, refused
from harness.member import Member, standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

LARGE = 64 << 10  # from this size, the store keeps a value in chunks
FAR = 1 << 60


@contextlib.contextmanager
def two_mounts(base, kind):
    """Yields the server and the two mount points. With "member", the server has the mounts itself."""
    os.makedirs(os.path.join(base, kind))
    server = standalone(base=os.path.join(base, kind), kind="etcd" if kind == "etcd" else "keelfs")
    remotes = [Remote(server.base, server.endpoint, name, rig.PATIENT) for name in "ab"]
    if kind == "member":
        server.mounts = [r.root for r in remotes]
        server.arguments += ["--mount-options", rig.PATIENT]
    processes = [server] if kind == "member" else [server, *remotes]
    try:
        for process in processes:
            process.start()
        yield server, remotes[0].root, remotes[1].root
    finally:
        for process in reversed(processes):
            process.close()


def largest_record(server):
    keys = {"key": b"\0keelfs/locks/", "range_end": b"\0keelfs/locks0"}
    request = json.dumps({name: base64.b64encode(key).decode() for name, key in keys.items()}).encode()
    with urllib.request.urlopen("http://%s/v3/kv/range" % server.endpoint, request) as response:
        return max(len(base64.b64decode(kv["value"])) for kv in json.load(response)["kvs"])


def cross_the_sizes(server, a, b):
    calls.put(a + "/db", b"")
    holder, other = os.open(a + "/db", os.O_RDWR), os.open(b + "/db", os.O_RDWR)
    count = 0

    def take(more):
        nonlocal count
        for _ in range(more):
            ofd(holder, fcntl.F_WRLCK, FAR + 2 * count, 1)
            count += 1

    def expect_exact(what):
        for i in (0, count - 1):
            expect(refused(ofd, other, fcntl.F_RDLCK, FAR + 2 * i, 1), "range %d is free %s" % (i, what))
        ofd(other, fcntl.F_WRLCK, FAR + 1, 1)  # a gap; it keeps the file shared, so each lock is recorded

    take(800)
    expect_exact("with 800 ranges")
    # Each further digit in the end of one of these ranges adds a byte to the record.
    fillers = [os.open(a + "/db", os.O_RDWR) for _ in range(8)]
    for fd in fillers:
        ofd(fd, fcntl.F_RDLCK, 0, 1)
    steps = [(fd, 16 ** digits + 1) for fd in fillers for digits in range(1, 15)]
    while largest_record(server) < LARGE - 100:
        take(1)
    sizes = []
    for fd, size in steps:
        ofd(fd, fcntl.F_RDLCK, 0, size)
        sizes.append(largest_record(server))
        if abs(sizes[-1] - LARGE) <= 1:
            expect_exact("at %d bytes" % sizes[-1])
    expect({LARGE - 1, LARGE, LARGE + 1} <= set(sizes), "sizes of the record: %s" % sizes)
    for fd in (*fillers, holder, other):
        os.close(fd)

    calls.put(a + "/twice", b"")
    holder, other = os.open(a + "/twice", os.O_RDWR), os.open(b + "/twice", os.O_RDWR)
    count = 0
    take(1900)
    expect_exact("with 1900 ranges")
    expect(largest_record(server) > 2 * LARGE, "the record is too small")
    if tap.LONG:
        calls.put(a + "/most", b"")
        holder, other = os.open(a + "/most", os.O_RDWR), os.open(b + "/most", os.O_RDWR)
        count = 0
        take(8192)
        for i in range(8192, 2 * 8192):
            expect_equal(calls.errno_of(ofd, holder, fcntl.F_WRLCK, FAR + 2 * i, 1), "ENOLCK")
        expect_exact("with 8192 ranges")
    os.close(holder)
    ofd(other, fcntl.F_WRLCK, wait=True)
    os.close(other)


@test(limit=120)
def ranges_exclude_a_member_s_mount_at_every_record_size(base):
    with two_mounts(base, "member") as mounts:
        cross_the_sizes(*mounts)


@test(limit=120)
def ranges_exclude_a_remote_mount_at_every_record_size(base):
    with two_mounts(base, "remote") as mounts:
        cross_the_sizes(*mounts)


@test(limit=120, needs=("etcd",), soak="repeats another test")
def ranges_exclude_a_mount_of_etcd_at_every_record_size(base):
    with two_mounts(base, "etcd") as mounts:
        cross_the_sizes(*mounts)


@test(limit=60)
def a_user_without_permission_cannot_lock_a_file(base):
    rig.need_root("to run as another user")
    os.chmod(base, 0o755)
    node = Member(base=base, mounts=("m",), mount_options="allow_other," + rig.PATIENT)
    node.start()
    try:
        os.chdir(node.mounts[0])
        calls.put("secret", b"x")
        os.chmod("secret", 0o711)

        def stranger():
            os.setgroups([])
            os.setgid(4001)
            os.setuid(4001)
            fd = os.open("secret", os.O_PATH)
            expect_equal(calls.errno_of(fcntl.flock, fd, fcntl.LOCK_SH), "EBADF")
            expect_equal(calls.errno_of(fcntl.lockf, fd, fcntl.LOCK_SH), "EBADF")
            expect_equal(calls.errno_of(os.lockf, fd, os.F_TEST, 0), "EBADF")
            expect_equal(calls.errno_of(os.getxattr, "secret", "user.keelfs.lock_revision"), "ENODATA")
            kernel_exec_flag = 0x20
            for path in ("secret", "/proc/self/fd/%d" % fd):
                for flags in (os.O_RDONLY, os.O_WRONLY, os.O_ACCMODE, os.O_CREAT, kernel_exec_flag):
                    expect_equal(calls.errno_of(os.open, path, flags), "EACCES", "open with flags %#x" % flags)
            return True

        all_well([child(stranger)])
        expect_equal(calls.read(".keelfs/locks"), b"", "the locks")
    finally:
        os.chdir("/")
        node.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
