#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real hidden_close" tier=quick seconds=400
"""keelfs runs in a pid namespace of its own, so it cannot see which close is the last. A close that succeeds still means
that the file is stored, as on a local disk."""

import contextlib
import os

from harness import remote, rig, tap
from harness.calls import errno_of, put, read, read_or_none
from harness.hidden import PID_NAMESPACE, Sidecar, append
from harness.member import Member, standalone
from harness.tap import expect, expect_equal, test


@contextlib.contextmanager
def member(base, *arguments):
    """Yields a member and its own mount, which sees all processes."""
    rig.need_root("for a pid namespace")
    server = standalone(base, arguments=("--mount-options", rig.PATIENT, *arguments))
    server.mounts.append(base + "/member")
    os.mkdir(server.mounts[0])
    with server:
        yield server, server.mounts[0]


@test(limit=60)
def close_commits_new_files_and_edits_in_place(base):
    with member(base) as (server, other), Sidecar(server) as sidecar:
        for turn in range(5):
            name = "/%d" % turn
            put(sidecar.root + name, b"x" * 300_000)
            expect_equal(len(read(other + name)), 300_000, "a new file")
            with open(sidecar.root + name, "r+b", buffering=0) as file:
                file.truncate(3)
            expect_equal(read(other + name), b"xxx", "an edit")


@test(limit=60)
def a_replacement_stays_atomic_across_the_closes_of_copies(base):
    with member(base) as (server, other), Sidecar(server) as sidecar:
        put(other + "/f", b"old")
        fd = os.open(sidecar.root + "/f", os.O_WRONLY | os.O_TRUNC)
        for part in (b"", b"a", b"b"):
            os.write(fd, part)
            os.close(os.dup(fd))
            expect_equal(read(other + "/f"), b"old")
        os.close(fd)
        expect_equal([read(sidecar.root + "/f"), read(other + "/f")], [b"ab", b"ab"])


@test(limit=60)
def other_writers_follow_a_closed_replacement(base):
    with member(base) as (server, _), Sidecar(server) as sidecar:
        path = sidecar.root + "/f"
        put(path, b"old\n")
        with open(path, "wb", buffering=0) as first:
            log = os.open(path, os.O_WRONLY | os.O_APPEND)
            first.write(b"first\n")
            os.write(log, b"a line\n")
        put(path, b"second\n")
        expect_equal(read(path), b"second\n")
        os.write(log, b"the last line\n")
        os.close(log)
        expect_equal(read(path), b"second\nthe last line\n")
        with open(path, "r+b", buffering=0) as mailbox:
            put(path, b"x" * 300_000)
            expect_equal(mailbox.seek(0, os.SEEK_END), 300_000)


@test(limit=120)
def a_full_store_fails_the_close_of_each_file_that_it_loses(base):
    for size, is_new in ((300_000, True), (300_000, False), (1_500_000, False)):
        with member(rig.directory(base), "--quota-backend-bytes", "4000000") as (server, other), \
                Sidecar(server) as sidecar:
            names, value = ["/%d" % i for i in range(20)], os.urandom(size)
            for name in () if is_new else names:
                put(other + name, b"old")
            results = {name: errno_of(put, sidecar.root + name, value) for name in names}
            expect("ENOSPC" in results.values(), "the store never filled")
            for name, result in results.items():
                read_or_none(sidecar.root + name)  # waits for a publication after the close
                stored = read_or_none(other + name)
                expect(stored == value if result == "ok" else stored in (b"old", b"", None),
                       "%s of %d bytes: %s, and %s bytes are stored" % (name, size, result, stored and len(stored)))


@test(limit=60)
def close_reports_a_role_that_may_not_write(base):
    with member(base) as (server, other):
        os.mkdir(other + "/app")
        put(other + "/app/f", b"old")
        for command in ("user add root:r", "user grant-role root root", "role add reader", "user add web:w",
                        "role grant-permission reader read /app/ --prefix", "user grant-role web reader", "auth enable"):
            expect_equal(remote.run("--endpoints", server.endpoint, *command.split()).returncode, 0, command)
        with Sidecar(server, options="prefix=/app/," + rig.PATIENT, arguments=("--user", "web:w")) as sidecar:
            expect_equal([errno_of(put, sidecar.root + name, value) for name in ("/f", "/new") for value in (b"new", b"")] +
                         [errno_of(append, sidecar.root + "/f", b"more")], ["EACCES"] * 5)
            expect_equal([read(sidecar.root + "/f"), read_or_none(sidecar.root + "/new")], [b"old", None])


@test(limit=60)
def close_reports_a_lost_cluster(base):
    with member(base) as (server, other), Sidecar(server, options="timeout=1s") as sidecar:
        put(other + "/f", b"old")
        opened = []
        tap.wait_until(lambda: errno_of(lambda: opened.append(os.open(sidecar.root + "/f", os.O_WRONLY | os.O_TRUNC))) == "ok",
                       20, "the open")
        os.write(opened[0], b"new")
        server.stop()
        expect(errno_of(os.close, opened[0]) in ("ETIMEDOUT", "EROFS"), "the close succeeded without a cluster")


@test(limit=60)
def later_changes_do_not_overtake_a_closed_file(base):
    def revision(name):
        return int(os.getxattr(other + name, "user.keelfs.mod_revision"))
    with member(base) as (server, other), Sidecar(server) as sidecar:
        for name in ("/data", "/ready"):
            put(other + name, b"old")
        for turn, signal in enumerate((lambda path: put(path, b"go"), lambda path: os.chmod(path, 0o600),
                                       lambda path: append(path, b"line\n"))):
            put(sidecar.root + "/data", bytes([turn]) * 3_000_000)
            signal(sidecar.root + "/ready")
            read(sidecar.root + "/ready")
            read(sidecar.root + "/data")
            expect(revision("/data") < revision("/ready"), "change %d overtook the closed file" % turn)


@test(limit=120)
def a_stop_and_an_unmount_finish_closed_files(base):
    value = os.urandom(6_000_000)
    with member(base) as (server, other):
        for name, end in (("stop", lambda node: node.stop()), ("unmount", lambda node: (rig.unmount(node.root), node.reap()))):
            put(other + "/f", b"old")
            with Sidecar(server, name) as sidecar:
                put(sidecar.root + "/f", value + name.encode())
                end(sidecar)
            expect(read(other + "/f") == value + name.encode(), "the %s lost a closed file" % name)
    with Member(rig.directory(base), wrap=PID_NAMESPACE, mount_options=rig.PATIENT) as node:
        put(node.mounts[0] + "/f", b"old")
        put(node.mounts[0] + "/f", value)
        node.stop()
        node.start()
        expect(read(node.mounts[0] + "/f") == value, "a member's stop lost a closed file")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
