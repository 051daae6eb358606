#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mmap_takeover" tier=quick seconds=600
"""Shared memory and its files pass from one machine to another, after a close or a failure."""

import contextlib
import os
import random
import subprocess
import time
from signal import SIGCONT, SIGKILL, SIGSTOP

from harness import cluster, remote, rig, tap
from harness.calls import put, read
from harness.mapper import Program, need_shared_mappings, wait_until_unmapped
from harness.mapping_faults import SMALL_STORE, ctl, end_leases, full_store, member, new_file, served
from harness.tap import expect, expect_equal, test

NO_TIMER = rig.PATIENT + ",publish_idle=0"
JOIN = "m = shared(); fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB, 1)"
TEST_LOCK = "from harness import locks; fcntl.fcntl(fd, fcntl.F_GETLK, locks.lock_struct(fcntl.F_WRLCK, 0, 1))"
CLOSE = "m.close(); os.close(fd)"


@test(limit=60)
def peers_read_a_log_that_another_machine_created_at_the_same_time(base):
    """SQLite creates its WAL before it has a lock on the index."""
    with member(base, NO_TIMER, mounts=("a", "b")) as node:
        path = new_file(node.mounts[0])
        with Program(path) as creator, Program(path) as p:
            for program in (creator, p):
                program("log = os.open(path + '-log', os.O_RDWR | os.O_CREAT); m = shared(); m[0]")
            put(node.mounts[1] + "/f-log", b"theirs")
            p("fcntl.flock(fd, fcntl.LOCK_EX)")
            expect_equal(p("[os.pread(log, 9, 0) for _ in range(3)], os.fstat(log).st_size"), ([b"theirs"] * 3, 6))
            p("os.pwrite(log, b'!', 6)")
            expect_equal([program("os.pread(log, 9, 0)") for program in (p, creator)], [b"theirs!"] * 2)


@test(limit=60)
def a_file_that_is_opened_under_a_lock_shows_the_previous_holders_writes(base):
    with member(base, NO_TIMER, mounts=("a", "b")) as node:
        a, b = node.mounts
        for name, edit, expected in (("/clean", "", b"theirs"), ("/dirty", "os.write(early, b'T')", b"Theirs")):
            with Program(a + name) as p:
                p("early = os.open(path, os.O_RDWR | os.O_CREAT); " + edit)
                put(b + name, b"theirs")
                p("fcntl.flock(os.open(path + '.lock', os.O_RDWR | os.O_CREAT), fcntl.LOCK_EX)")
                expect_equal(p("os.read(os.open(path, os.O_RDONLY), 9)"), expected, name)


@contextlib.contextmanager
def started_together(base, flags=()):
    """Programs on two mounts have a shared lock, and the first has written. Yields the node, both, and the first's lease."""
    with member(base, mounts=("a", "b", "c"), flags=flags) as node, \
            Program(new_file(node.mounts[0])) as first, Program(node.mounts[1] + "/f") as second:
        first(JOIN)
        lease = ctl(node, "lease", "list").split()[-1]
        second(JOIN)
        first("m[:1] = b'1'; m.flush()")
        tap.wait_until(lambda: b"has mmap write" in read(node.mounts[1] + "/.keelfs/locks"), 20, "the mapping lock")
        yield node, first, second, lease


def expect_no_access_until_it_ends(node, second):
    for root in node.mounts:
        with Program(root + "/f") as newcomer:
            expect_equal(newcomer.attempt(JOIN), "EAGAIN", "a new shared lock")
    expect_equal(second.attempt("fcntl.lockf(fd, fcntl.LOCK_EX, 1, 1)"), "EBUSY", "a lock that would wait for its own process")
    expect_equal(second.attempt("m[:1]"), "SIGBUS", "the outdated memory")
    wait_until_unmapped(node.mounts[2])
    with Program(node.mounts[1] + "/f") as p:
        p("m = shared(); fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB); m[:1] = b'3'; m.flush()")


@test(limit=120)
def shared_memory_of_a_dead_machine_is_unusable_until_all_its_users_have_left(base):
    with started_together(base) as (node, first, second, lease):
        first("m[:1] = b'2'")
        ctl(node, "lease", "revoke", lease)
        node.service.reload()
        expect_no_access_until_it_ends(node, second)


@test(limit=120)
def shared_memory_that_was_closed_in_a_full_store_is_unusable_too(base):
    with started_together(base, SMALL_STORE) as (node, first, second, _):
        with full_store(node):
            expect_equal(first.attempt("m[:1] = b'2'; m.flush()"), "ENOSPC")
            first.attempt("os.kill(os.getpid(), signal.SIGKILL)")
            expect_equal(read(node.mounts[0] + "/f")[:1], b"1")
        expect_no_access_until_it_ends(node, second)


@test(limit=120)
def a_program_that_saw_the_lock_of_a_lost_mapping_cannot_join(base):
    """SQLite looks for a lock with F_GETLK, and LMDB with an exclusive request."""
    with member(base, mounts=("a", "b")) as node:
        for root, crashes in ((node.mounts[0], False), (node.mounts[1], False), (node.mounts[0], True)):
            with Program(new_file(node.mounts[0])) as first, Program(root + "/f") as sqlite, Program(root + "/f") as lmdb:
                first(JOIN)
                sqlite("m = shared(os.O_RDONLY); " + TEST_LOCK)
                expect_equal(lmdb.attempt("m = shared(); fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1)"), "EAGAIN")
                first("m[:1] = b'1'; os.listdir(os.path.dirname(path))")  # by that reply, the journal is written
                if crashes:
                    node.service.restart(SIGKILL)
                end_leases(node)
                errors = (sqlite.attempt("fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB, 1)"),
                          lmdb.attempt("fcntl.lockf(fd, fcntl.LOCK_SH, 1)"))
                # A failed write-back ends every O_RDWR descriptor on its mount.
                expect(errors in (("EAGAIN", "EBUSY"), ("EAGAIN", "EIO")), "the shared locks gave %s and %s" % errors)
            os.unlink(root + "/f")


@test(limit=120)
def shared_memory_is_unusable_even_if_no_lost_change_was_written_back(base):
    with started_together(base) as (node, first, second, _):
        first(CLOSE)
        wait_until_unmapped(node.mounts[2])
        leases = set(ctl(node, "lease", "list").splitlines()[1:])
        with Program(node.mounts[2] + "/f") as third:
            third(JOIN + "; m[:1] = b'2'")
            ctl(node, "lease", "revoke", *set(ctl(node, "lease", "list").splitlines()[1:]) - leases)
        expect_no_access_until_it_ends(node, second)


@test(limit=120)
def a_stopped_readers_lock_does_not_make_lost_memory_look_current(base):
    with member(base, mounts=("a", "b")) as node, \
            served(remote.Remote(base + "/remote", node.endpoint, "m", rig.PATIENT)) as slow:
        a, b = node.mounts
        with Program(new_file(a)) as first, Program(slow.root + "/f") as reader, Program(b + "/f") as p:
            first(JOIN)
            lease = ctl(node, "lease", "list").split()[-1]
            reader("m = shared(os.O_RDONLY); fcntl.lockf(fd, fcntl.LOCK_SH, 1)")
            first("m[:1] = b'1'; m.flush()")
            tap.wait_until(lambda: read(b + "/.keelfs/locks").count(b"has mmap") == 2, 20, "the reader's guard")
            os.kill(slow.process.pid, SIGSTOP)
            try:
                ctl(node, "lease", "revoke", lease)
                p("m = shared(); " + TEST_LOCK)
                end_leases(node)
                expect_equal(p.attempt("fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB, 1)"), "EAGAIN")
            finally:
                os.kill(slow.process.pid, SIGCONT)


@test(limit=120)
def shared_memory_passes_to_the_next_machine_after_a_close(base):
    with started_together(base) as (node, first, second, _):
        node.service.reload()
        first("fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 1); m[:1] = b'2'; " + CLOSE)
        wait_until_unmapped(node.mounts[2])
        expect_equal(second("m[:1]"), b"2")
        second(CLOSE)
        tap.wait_until(lambda: not ctl(node, "lease", "list").splitlines()[1:], 60, "the removal of all lock records")


@test(limit=60)
def a_waiter_that_is_killed_does_not_stall_the_others(base):
    """Both waiters of one mount defer to an earlier one, whose machine is stopped."""
    with member(base, mounts=("a", "b")) as node, \
            served(remote.Remote(base + "/remote", node.endpoint, "m", rig.PATIENT)) as slow:
        path, take = new_file(node.mounts[0]), "fd = os.open(path, os.O_RDWR); fcntl.flock(fd, fcntl.LOCK_EX)"
        with Program(path) as holder, Program(slow.root + "/f") as earlier, Program(path) as killed, Program(path) as p:
            holder(take)
            for count, waiter in enumerate((earlier, killed, p), 1):
                waiter.send(take + "; os.close(fd)")
                tap.wait_until(lambda: read(node.mounts[1] + "/.keelfs/locks").count(b"waits") == count, 20, "the waiter")
            os.kill(slow.process.pid, SIGSTOP)
            try:
                holder("fcntl.flock(fd, fcntl.LOCK_UN)")
                os.kill(killed.pid, SIGKILL)
                while killed.receive() != "SIGKILL":
                    pass
                p.receive()
                expect(b"waits" in read(node.mounts[1] + "/.keelfs/locks"), "only the end of a lease woke the waiter")
            finally:
                os.kill(slow.process.pid, SIGCONT)


@test(limit=120)
def an_unlock_publishes_writes_that_were_added_to_a_retained_buffer(base):
    with member(base, NO_TIMER, flags=SMALL_STORE) as node, Program(new_file(node.mounts[0])) as p:
        p("m = shared(); m[0]; fcntl.flock(fd, fcntl.LOCK_EX); os.write(fd, b'one')")
        with full_store(node):
            p("fcntl.flock(fd, fcntl.LOCK_UN)")
        p("fcntl.flock(fd, fcntl.LOCK_EX); os.write(fd, b'two'); fcntl.flock(fd, fcntl.LOCK_UN)")
        expect_equal(ctl(node, "get", "--print-value-only", "/f")[:7], "onetwo.")


@test(limit=300, soak="the programs race")
def sqlite_keeps_the_rows_of_machines_that_start_together(base):
    need_shared_mappings()
    chance, end = random.Random(os.environ.get("SEED", "1")), time.monotonic() + 90
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        roots = [follower.root for follower in c.followers()[1]]
        while time.monotonic() < end:
            name = "/%d" % chance.getrandbits(60)

            def start(sql):
                return subprocess.Popen(["sqlite3", chance.choice(roots) + name, ".timeout 20000", ".log stdout", sql],
                                        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)

            start("pragma journal_mode=wal; create table t (x primary key)").communicate()
            endings = chance.choices(["", "vacuum", "pragma wal_checkpoint(truncate)"], k=8)
            programs = [start("insert into t values (%d); select 'done'; %s" % each) for each in enumerate(endings)]
            outputs = [p.communicate()[0] for p in programs]
            rows = {str(row) for row, output in enumerate(outputs) if "done" in output.splitlines()}
            expect("(522)" not in "".join(outputs), "SQLITE_IOERR_SHORT_READ")
            expect(rows, "every machine was refused")
            found = start("select x from t; pragma integrity_check").communicate()[0].split()
            expect_equal((rows | {"ok"}) - set(found), set(), "lost rows")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
