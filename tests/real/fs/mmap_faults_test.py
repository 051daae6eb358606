#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mmap_faults" tier=ci seconds=600
"""Writable shared mappings while their mount reloads, restarts, crashes or loses its lease."""

import contextlib
import glob
import os
import random
import shlex
import subprocess
import time
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

from harness import cluster, remote, rig, tap
from harness.calls import put, read
from harness.mapper import PAGE, Program, need_shared_mappings, wait_until_unmapped
from harness.mapping_faults import SMALL_STORE, ctl, end_leases, full_store, member, new_file, served
from harness.tap import expect, expect_equal, test

RUNS_ON = rig.PATIENT + ",lost_locks=error"  # for programs that lose an exclusive lock of a whole file


def until_pages_are_lost(scenario):
    """The kernel may write a page back at any time. The scenario returns False if that came before its fault."""
    def repeated(*arguments):
        expect(any(scenario(*arguments) for _ in range(8)), "msync never failed")
    return repeated


def keep_dirty_pages(node, *interruptions):
    root = node.mounts[0]
    with Program(new_file(root)) as p:
        p("m = shared()")
        for at, interrupt in enumerate(interruptions):
            p("m[%d] = ord('x')" % at)
            interrupt()
            p("m.flush()")
            expect_equal(read(root + "/f")[:at + 2], b"x" * (at + 1) + b".")
            expect(b"has mmap write" in read(root + "/.keelfs/locks"), "the mapping lock has ended")
    wait_until_unmapped(root)


@test(limit=120)
def dirty_pages_survive_a_reload_and_a_restart(base):
    with member(base) as node:
        keep_dirty_pages(node, node.service.reload, lambda: node.service.restart(SIGTERM))


@test(limit=120)
def dirty_pages_survive_a_restart_of_a_remote_mount(base):
    with member(base) as server, served(remote.Remote(base + "/remote", server.endpoint, "m", rig.PATIENT)) as node:
        keep_dirty_pages(node, lambda: node.service.restart(SIGTERM))


@until_pages_are_lost
def crash(node):
    path = new_file(node.mounts[0])
    with Program(path) as p, Program(path) as reader, Program(path) as later:
        reader("m = shared(os.O_RDONLY)")
        p("m = shared(); m[:1] = b'a'; m.flush(); m[1:2] = b'b'")
        node.service.restart(SIGKILL)
        error, kept = p.attempt("m.flush()"), read(path)[:2]
        expect(error in ("EIO", "ECONNABORTED") and kept in (b"a.", b"ab"), "msync gave %s, and the file has %r" % (error, kept))
        tap.wait_until(lambda: reader("m[:2]") == kept, 20, "the return to the committed value")
        end_leases(node)
        wait_until_unmapped(node.mounts[0])
        later("m = shared(); m[2:3] = b'c'; m.flush()")
    expect_equal(read(path)[:4], kept + b"c.")
    return kept == b"a."


@test(limit=120)
def a_crash_reports_the_loss_of_dirty_pages(base):
    with member(base) as node:
        crash(node)


@test(limit=60)
def an_api_put_shows_in_a_mapping_and_is_kept(base):
    with member(base) as node, Program(new_file(node.mounts[0])) as p:
        p("m = shared(); m[:1] = b'a'; m.flush(); m[1:2] = b'b'")
        ctl(node, "put", "/f", "0123")
        p("m.flush()")
        # The kernel may have written the page back before the put.
        expect(read(node.mounts[0] + "/f") in (b"0b23", b"0123"), "the put is lost")
        tap.wait_until(lambda: p("m[:1], m[2:5]") == (b"0", b"23\0"), 10, "the update of the mapping")


@test(limit=60)
def a_mapped_file_gets_its_new_size_after_a_lazy_unmount(base):
    """No worker can reach the file to drop its pages."""
    rig.need_root("umount")
    with member(base) as node, Program(new_file(node.mounts[0])) as p:
        p("os.chdir(os.path.dirname(path)); m = shared(os.O_RDONLY); m[0]")
        subprocess.run(["umount", "-l", node.mounts[0]], check=True)
        for size in (2 * PAGE, 3 * PAGE, 10):
            ctl(node, "put", "/f", "x" * size)
            p("os.stat('f'); fd = os.open('f', os.O_RDONLY)")
            expect_equal(p("len(sent(4 * PAGE))"), size, "the size")


@test(limit=60)
def readers_get_a_new_size_while_the_page_workers_are_stalled(base):
    with member(base) as node, Program(new_file(node.mounts[0])) as p:
        p("m = shared(os.O_RDONLY); m[0]")
        workers = int(b"".join(map(read, glob.glob("/proc/%d/task/*/children" % node.process.pid))))
        os.kill(workers, SIGSTOP)
        try:
            for value in ("short", "a longer value"):
                ctl(node, "put", "/f", value)
                p("fd = os.open(path, os.O_RDONLY)")
                expect_equal(p("sent(PAGE)"), value.encode())
        finally:
            os.kill(workers, SIGCONT)


@until_pages_are_lost
def lose_the_lock(a, b, cut, heal):
    with Program(new_file(a)) as p, Program(b + "/f") as q:
        p("m = shared(); m[:1] = b'a'; m.flush(); m[1:3] = b'aa'")
        cut()
        q("m = shared(); fcntl.flock(fd, fcntl.LOCK_EX); m[1:2] = b'b'; m.flush()")
        was_dirty = q("m[2:3]") == b"."
        heal()
        if not was_dirty:
            return False
        expect_equal(p.attempt("m.flush()"), "EIO", "msync without the lock")
        tap.wait_until(lambda: p.attempt("m[0]") == "SIGBUS", 20, "the end of the mapping")
    expect_equal(read(b + "/f")[:4], b"ab..")
    return True


@test(limit=60)
def a_mount_that_lost_its_lease_cannot_write_back(base):
    with member(base, mounts=("a", "b")) as node:
        lose_the_lock(*node.mounts, lambda: end_leases(node), lambda: None)


@test(limit=120, soak="it waits for a lease to expire")
def a_stopped_machine_loses_its_mapping(base):
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        _, (a, b) = c.followers()
        lose_the_lock(a.root, b.root, a.freeze, a.thaw)


@test(limit=120, soak="it waits for a lease to expire")
def sqlite_recovers_the_rows_of_a_dead_machine(base):
    need_shared_mappings()
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        _, (a, b) = c.followers()
        with Program(a.root + "/db") as p, Program(b.root + "/db") as q:
            p("sql('pragma journal_mode=wal'), sql('create table t (x)'), sql('insert into t values (1)')")
            a.kill()
            tap.wait_until(lambda: q.attempt("sql('insert into t values (2)')") == [], 40, "the takeover")
            expect_equal(q("sql('select x from t')"), [(1,), (2,)])


@test(limit=60)
def a_reader_cannot_map_for_writing_and_takes_no_lock(base):
    rig.need_root("another user")
    os.chmod(base, 0o755)
    with member(base, "timeout=60s,allow_other") as node, Program(new_file(node.mounts[0])) as p:
        root = node.mounts[0]
        p("os.chdir(os.path.dirname(path)); path = 'f'; os.setgid(1234); os.setuid(1234)")
        expect_equal((p.attempt("shared()"), p("shared(os.O_RDONLY)[:1]")), ("EACCES", b"."))
        expect_equal(read(root + "/.keelfs/locks"), b"", "a reader's locks")


@test(limit=120)
def a_mapped_write_without_the_role_ends_the_mapping_lock(base):
    with member(base) as server:
        root = server.mounts[0]
        new_file(root)
        for line in ("user add root:p", "user grant-role root root", "user add u:p", "role add r",
                     "role grant-permission r --prefix read ''", "role grant-permission r --prefix readwrite /other/",
                     "role grant-permission r readwrite /f", "user grant-role u r", "auth enable"):
            ctl(server, *shlex.split(line))
        client = remote.Remote(base + "/remote", server.endpoint, "m", rig.PATIENT, ["--user", "u:p"])
        with contextlib.closing(client), Program(client.root + "/f") as p:
            client.start()
            p("reader = os.open(path, os.O_RDONLY); m = shared(); m[:1] = b'z'")
            ctl(server, "--user=root:p", "role", "revoke-permission", "r", "/f")
            expect(p.attempt("m.flush()") in ("EACCES", "EIO"), "msync succeeded")
            wait_until_unmapped(root)
            p("fd = os.open(path, os.O_RDONLY)")
            expect_equal(p("sent(2), os.read(reader, 2)"), (b"..", b".."))


@test(limit=120)
def an_sqlite_reader_that_exits_in_a_full_store_loses_no_row(base):
    need_shared_mappings()
    with member(base, flags=SMALL_STORE) as node:
        path = node.mounts[0] + "/db"
        with Program(path) as p, Program(path) as reader, Program(path) as later:
            p("sql('pragma journal_mode=wal'), sql('create table t (x)')")
            reader("sql('select x from t')")
            p("sql('insert into t values (1)')")
            with full_store(node):
                expect_equal(reader("sql('select x from t'), database.close()")[0], [(1,)])
                node.service.reload()
            expect_equal(later("sql('select x from t'), database.close()")[0], [(1,)])
            expect_equal(p("sql('select x from t'), database.close()")[0], [(1,)])


@test(limit=120)
def writes_that_shared_memory_refers_to_outlast_a_failed_unlock(base):
    """A database commits like this if it does not sync its log. A file with a lock of its own is not such a log."""
    with member(base, rig.PATIENT + ",publish_idle=0", flags=SMALL_STORE) as node:
        path = new_file(node.mounts[0])
        put(path + "-log", b"old")
        put(path + "-own", b"old")
        with Program(path) as peer, Program(path) as p:
            for program in (peer, p):
                program("m = shared(); m[0]; log, own = (os.open(path + s, os.O_RDWR) for s in ('-log', '-own'))")
            p("fcntl.flock(own, fcntl.LOCK_EX); fcntl.flock(fd, fcntl.LOCK_EX); os.write(log, b'new'); os.write(own, b'new')")
            with full_store(node):
                expect_equal(p.attempt("m[:1] = b'n'; fcntl.flock(fd, fcntl.LOCK_UN)"), "ENOSPC")
                expect_equal(p.attempt("os.kill(os.getpid(), signal.SIGKILL)"), "SIGKILL")
                peer("fcntl.flock(fd, fcntl.LOCK_EX)")
                expect_equal(peer("m[:1], os.pread(log, 3, 0), os.pread(own, 3, 0)"), (b"n", b"new", b"old"))
            peer.attempt("m.flush()")  # the kernel reports the failed write-back once
            peer("m.flush(); os.close(log)")
            expect_equal([ctl(node, "get", "--print-value-only", key)[:3] for key in ("/f", "/f-log")], ["n..", "new"])


@test(limit=120)
def an_unlock_succeeds_if_its_writes_are_retained(base):
    with member(base, rig.PATIENT + ",publish_idle=0", flags=SMALL_STORE) as node, Program(new_file(node.mounts[0])) as p:
        p("m = shared(); m[0]; fcntl.flock(fd, fcntl.LOCK_EX); os.write(fd, b'new')")
        with full_store(node):
            p("fcntl.flock(fd, fcntl.LOCK_UN)")
            expect_equal(p.attempt("os.fsync(fd)"), "ENOSPC")
        p("os.fsync(fd)")
        expect_equal(ctl(node, "get", "--print-value-only", "/f")[:4], "new.")


@test(limit=120)
def a_mapping_stays_readable_while_its_changes_cannot_be_published(base):
    with member(base, flags=SMALL_STORE) as node, Program(new_file(node.mounts[0])) as p:
        p("m = shared(); m[0]; os.read(fd, 1)")
        ctl(node, "put", "/f", "0123")
        tap.wait_until(lambda: p("m[:4]") == b"0123", 10, "the update of the mapping")
        with full_store(node):
            expect_equal(p.attempt("m[:1] = b'a'; m.flush()"), "ENOSPC")
            expect_equal(p("os.open(path, os.O_RDONLY), m[:4]")[1], b"a123")  # the open drops the pages


@test(limit=120)
def a_downgrade_fails_if_it_cannot_publish(base):
    """SQLite empties an outdated WAL index like this. It trusts the index once any process has the shared lock."""
    with member(base, rig.PATIENT + ",publish_idle=0", flags=SMALL_STORE) as node:
        path = new_file(node.mounts[0])
        with Program(path) as p, Program(path) as q:
            q("fd = os.open(path, os.O_RDWR)")
            p("fd = os.open(path, os.O_RDWR); fcntl.lockf(fd, fcntl.LOCK_EX); os.ftruncate(fd, 3)")
            with full_store(node):
                expect_equal([x.attempt("fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)") for x in (p, q)], ["ENOSPC", "EAGAIN"])


@test(limit=120)
def a_former_holders_mapping_cannot_change_the_next_holders_pages(base):
    with member(base, RUNS_ON) as node:
        for crashes in (False, True):
            path = new_file(node.mounts[0])
            with Program(path) as former, Program(path) as p:
                take = "m = shared(); fcntl.flock(fd, fcntl.LOCK_EX); m[:3] = %r; m.flush()"
                former(take % b"one")
                if crashes:
                    node.service.restart(SIGKILL)
                end_leases(node)
                wait_until_unmapped(node.mounts[0])
                p(take % b"two")
                former.attempt("m[:3] = b'old'")
                p("m[3:4] = b'!'; m.flush()")
                expect_equal(ctl(node, "get", "--print-value-only", "/f")[:5], "two!.")
            os.unlink(path)


@test(limit=120)
def a_crash_does_not_let_a_program_join_outdated_shared_memory(base):
    with member(base, RUNS_ON) as node, Program(new_file(node.mounts[0])) as p, Program(node.mounts[0] + "/f") as q:
        first = "m = shared(); fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)"
        p(first + "; m[:1] = b'a'")
        with served(remote.Remote(base + "/remote", node.endpoint, "m", rig.PATIENT)) as client:
            expect_equal(q.attempt("path = %r; %s" % (client.root + "/f", first)), "EAGAIN")
            os.listdir(client.root)  # by its reply, the refusal is in the journal
            client.service.restart(SIGKILL)
            end_leases(node)
            expect_equal(q.attempt("fcntl.lockf(fd, fcntl.LOCK_SH)"), "EBUSY")


@test(limit=120, soak="the lease must end while a non-blocking request waits")
def an_earlier_waiter_does_not_make_shared_memory_look_initialized(base):
    first = "fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)"
    with member(base, RUNS_ON, mounts=("a", "b")) as node, \
            served(remote.Remote(base + "/remote", node.endpoint, "m", RUNS_ON)) as slow:
        a, b = node.mounts
        with Program(new_file(a)) as dead, Program(slow.root + "/f") as earlier, Program(b + "/f") as p:
            dead("m = shared(); %s; m[:1] = b'a'; m.flush(); fcntl.lockf(fd, fcntl.LOCK_SH)" % first)
            lease = ctl(node, "lease", "list").split()[-1]
            earlier.send("m = shared(); fcntl.lockf(fd, fcntl.LOCK_EX)")
            tap.wait_until(lambda: b"waits" in read(b + "/.keelfs/locks"), 20, "the first waiter")
            os.kill(slow.process.pid, SIGSTOP)
            try:
                p.send("m = shared(); " + first)
                time.sleep(0.05)
                ctl(node, "lease", "revoke", lease)
                if p.receive() is not None:
                    expect_equal(p.attempt("fcntl.lockf(fd, fcntl.LOCK_SH)"), "EBUSY", "the shared lock")
            finally:
                os.kill(slow.process.pid, SIGCONT)


@test(limit=900, soak="the kernel decides when pages are written back")
def sqlite_keeps_its_rows_under_random_faults(base):
    need_shared_mappings()
    chance, programs, rows = random.Random(os.environ.get("SEED", "1")), {}, set()

    def end(slot):
        program = programs.pop(slot)
        if program.pid is not None:
            program.attempt("os.kill(os.getpid(), signal.SIGKILL)")

    def work(steps):
        for slot in chance.choices(range(3), k=steps):
            p = programs[slot] = programs.get(slot) or Program(node.mounts[0] + "/db")
            row = chance.getrandbits(60)
            insert = "sql('insert into t values (%d)')" % row
            select, close = "sql('select x from t')", "database and database.close()"
            order = chance.choice([insert, insert, select, select, close, "sql('pragma wal_checkpoint')"])
            result = p.attempt(order)
            if isinstance(result, str) or order == close or chance.random() < 0.05:
                end(slot)
            if result == [] and order == insert:
                rows.add((row,))
            if isinstance(result, list) and order == select:
                expect_equal(rows - set(result), set(), "lost rows")

    with member(base, flags=SMALL_STORE) as node, Program(node.mounts[0] + "/db") as checker:
        checker("sql('pragma journal_mode=wal'), sql('create table t (x)'); database = database.close()")
        try:
            for _ in range(20):
                work(10)
                chance.choice([node.service.reload, lambda: end_leases(node),
                               lambda: (node.service.restart(SIGKILL), end_leases(node))])()
                work(10)
                with full_store(node):
                    work(3)
        finally:
            for slot in list(programs):
                end(slot)
        expect(len(rows) > 20, "only %d rows were acknowledged" % len(rows))
        expect_equal(rows - set(checker("sql('select x from t')")), set(), "lost rows")
        expect_equal(checker("sql('pragma integrity_check')"), [("ok",)])


def modes_after_writes(directory, uid):
    """The modes of a setuid and setgid file of user 1234 after each kind of write by `uid`."""
    store, write = "m[0] += 1", "os.pwrite(fd, b'w', 9)"
    path, modes = new_file(directory), []
    os.chown(path, 1234, 1234)
    os.chmod(path, 0o777)
    with Program(path) as p:
        p(f"os.chdir(os.path.dirname(path)); os.setgid({uid}); os.setuid({uid})")
        p("import mmap; fd = os.open('f', os.O_RDWR); m = mmap.mmap(fd, 0)")
        for steps in ([store], [store, write], [store], [write, store], [store]):
            os.chmod(path, 0o6777)
            p("; ".join(steps + ["m.flush()", "os.fsync(fd)"]))
            modes.append(oct(os.stat(path).st_mode))
    os.unlink(path)
    return modes


@test(limit=60)
def mapped_writes_treat_setuid_and_setgid_as_a_local_disk_does(base):
    rig.need_root("other users")
    os.chmod(base, 0o755)
    with member(base, "timeout=60s,allow_other") as node:
        for uid in (1234, 1235, 0):
            expect_equal(modes_after_writes(node.mounts[0], uid), modes_after_writes(base, uid), f"modes of user {uid}")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
