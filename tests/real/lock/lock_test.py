#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock" tier=quick seconds=500 release=timing
"""Locks of flock(2) and fcntl(2), as programs use them. These tests must also pass on any other filesystem, where
the two mounts are one directory."""

import errno
import fcntl
import multiprocessing
import os
import signal
import socket
import struct
import subprocess
import sys
import time

from harness import calls, rig, tap
from harness.locks import F_OFD_GETLK, WRITER, all_well, child, lock_struct, ofd, refused, wait_for_waiter
from harness.tap import expect, expect_equal, test


def waiting(tree, pid):
    """Returns the pid once its request waits on the second mount."""
    if tree.node:
        wait_for_waiter(tree.b, pid)
    else:
        tap.settle(0.4)
    return pid


@test(limit=60, needs=("flock", "bash"), plain=True)
def a_counter_under_flock_is_exact(tree):
    """The lock on the file itself, on another, and held by the whole script."""
    a, b = tree.fresh("flock")
    calls.put(a + "/itself", b"0\n")
    calls.put(a + "/other", b"0\n")
    script = """
        for i in 1 2 3 4 5 6 7 8 9 10; do
            ( flock 9; read -r n <&9; echo $((n + 1)) >itself ) 9<>itself
            flock lock sh -c 'read -r n <other; echo $((n + 1)) >other'
        done"""
    running = [subprocess.Popen(["bash", "-c", script], cwd=d) for d in (a, a, b)]
    for p in running:
        expect_equal(p.wait(), 0, "a script's status")
    expect_equal(calls.read(a + "/itself"), b"30\n", "30 increments under the file's own lock")
    expect_equal(calls.read(b + "/other"), b"30\n", "30 increments under another file's lock")


@test(limit=60, plain=True)
def a_counter_under_fcntl_is_exact(tree):
    """One descriptor is used throughout, so its handle must move to the newest revision at each grant. Also locks
    one byte of a file whose other bytes are locked by others."""
    a, b = tree.fresh("fcntl")
    calls.put(a + "/n", b"%08d" % 0)

    def count(d):
        fd = os.open(d + "/n", os.O_RDWR)
        for _ in range(25):
            fcntl.lockf(fd, fcntl.LOCK_EX, 1, 7)
            value = int(os.pread(fd, 8, 0))
            expect_equal(os.fstat(fd).st_size, 8, "size")
            os.pwrite(fd, b"%08d" % (value + 1), 0)
            fcntl.lockf(fd, fcntl.LOCK_UN, 1, 7)
        return True

    all_well([child(lambda d=d: count(d)) for d in (a, b, a, b)])
    expect_equal(int(calls.read(a + "/n")), 100, "increments under fcntl")


@test(limit=120, plain=True)
def a_reopened_lock_file_does_not_inherit_the_closed_lock(tree):
    a, _ = tree.fresh("reopened")

    def count(take):
        fd = os.open(a + "/n", os.O_RDWR)
        for _ in range(200):
            lock = os.open(a + "/lock", os.O_RDWR | os.O_CREAT)
            take(lock)
            os.pwrite(fd, b"%08d" % (int(os.pread(fd, 9, 0)) + 1), 0)
            os.close(lock)
        return True

    for take in (lambda fd: fcntl.flock(fd, fcntl.LOCK_EX), lambda fd: ofd(fd, fcntl.F_WRLCK, wait=True)):
        calls.put(a + "/n", b"%08d" % 0)
        all_well([child(lambda: count(take)) for _ in range(3)])
        expect_equal(int(calls.read(a + "/n")), 600, "increments")


@test(limit=60, plain=True)
def a_lock_file_updates_partly_read_descriptors(tree):
    a, b = tree.fresh("partly")
    calls.put(a + "/f", b"0000")
    fds = [os.open(a + "/f", flags) for flags in [os.O_RDWR] + [os.O_RDONLY] * 5]
    writer, locked, again, skips, stats, continues = fds
    fcntl.flock(locked, fcntl.LOCK_SH)
    for fd in fds:
        os.read(fd, 1)
    calls.put(b + "/f", b"11111")
    with open(a + "/lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        expect_equal([os.read(writer, 1), os.read(locked, 1), os.pread(again, 1, 0), os.pread(skips, 1, 2)], [b"1"] * 4)
        expect_equal(os.lseek(stats, 0, os.SEEK_END), 5)
        if tree.node:
            expect_equal(os.read(continues, 9), b"000", "the rest of a value")
    for fd in fds:
        os.close(fd)


@test(plain=True)
def ranges_are_exact_and_independent_of_flock(tree):
    a, b = tree.fresh("ranges")
    calls.put(a + "/f", b"x" * 100)
    one, two = os.open(a + "/f", os.O_RDWR), os.open(b + "/f", os.O_RDWR)
    ofd(one, fcntl.F_WRLCK, 10, 10)
    ofd(two, fcntl.F_WRLCK, 0, 10)
    ofd(two, fcntl.F_WRLCK, 20, 0)
    expect(refused(ofd, two, fcntl.F_RDLCK, 0, 11), "byte 10 is locked")
    ofd(one, fcntl.F_UNLCK, 12, 2)
    ofd(two, fcntl.F_RDLCK, 12, 2)
    expect(refused(ofd, two, fcntl.F_RDLCK, 14, 1), "byte 14 still is")
    asked = lock_struct(fcntl.F_RDLCK, 13, 50)
    there = struct.unpack("hhqqi4x", fcntl.fcntl(two, F_OFD_GETLK, asked))
    expect_equal((there[0], there[2], there[3]), (fcntl.F_WRLCK, 14, 6), "what F_GETLK names")
    fcntl.flock(one, fcntl.LOCK_EX | fcntl.LOCK_NB)  # the two kinds do not conflict
    expect(refused(fcntl.flock, two, fcntl.LOCK_SH | fcntl.LOCK_NB), "flock")
    os.close(one)  # ends both
    fcntl.flock(two, fcntl.LOCK_EX | fcntl.LOCK_NB)
    ofd(two, fcntl.F_WRLCK)
    os.close(two)


@test(plain=True)
def any_close_drops_a_process_s_locks_on_that_file_alone(tree):
    a, b = tree.fresh("close")
    for name in "fg":
        calls.put("%s/%s" % (a, name), b"x")
    held = [os.open("%s/%s" % (a, name), os.O_RDWR) for name in "fg"]
    for fd in held:
        fcntl.lockf(fd, fcntl.LOCK_EX)
    others = [os.open("%s/%s" % (b, name), os.O_RDWR) for name in "fg"]
    expect(all(refused(ofd, fd, fcntl.F_RDLCK) for fd in others), "both are locked")
    os.close(os.open(a + "/f", os.O_RDONLY))  # another descriptor, and only read
    ofd(others[0], fcntl.F_WRLCK)
    expect(refused(ofd, others[1], fcntl.F_RDLCK), "the other file's lock stays")


@test(needs=("flock",), plain=True)
def a_lock_belongs_to_the_open_file_description(tree):
    """The description is shared with a child that takes the lock, and over a socket. The lock ends with the last
    descriptor."""
    a, b = tree.fresh("handed")
    fd = os.open(a + "/lock", os.O_RDONLY | os.O_CREAT, 0o644)
    subprocess.run(["flock", str(fd)], pass_fds=[fd], check=True)  # locks and exits
    other = os.open(b + "/lock", os.O_RDONLY)
    expect(refused(fcntl.flock, other, fcntl.LOCK_SH | fcntl.LOCK_NB),
           "the asker has ended, the lock has not")
    left, right = socket.socketpair()
    gate, opens = os.pipe()

    def keeper():
        got = socket.recv_fds(right, 1, 1)[1][0]
        os.close(fd)
        right.send(b"x")
        os.close(opens)
        os.read(gate, 1)
        os.close(got)
        return True

    pid = child(keeper)
    socket.send_fds(left, [b"x"], [fd])
    left.recv(1)
    os.close(fd)
    os.close(gate)
    tap.settle(0.1)
    expect(refused(fcntl.flock, other, fcntl.LOCK_SH | fcntl.LOCK_NB),
           "another process has the descriptor")
    os.close(opens)
    all_well([pid])
    fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)


@test(plain=True)
def conversions(tree):
    """flock releases the old lock first, so two upgraders get the lock in turn. fcntl converts atomically, so the
    second upgrader gets EDEADLK."""
    a, b = tree.fresh("convert")
    calls.put(a + "/f", b"x")
    fds = [os.open(d + "/f", os.O_RDWR) for d in (a, b)]
    for fd in fds:
        fcntl.flock(fd, fcntl.LOCK_SH)

    def more(fd):
        fcntl.flock(fd, fcntl.LOCK_EX)
        fcntl.flock(fd, fcntl.LOCK_UN)
        return True

    all_well([child(lambda fd=fd: more(fd)) for fd in fds])
    ready, go = os.pipe()
    both_hold = multiprocessing.Barrier(2)

    def upgrade(d):
        fd = os.open(d + "/f", os.O_RDWR)
        fcntl.lockf(fd, fcntl.LOCK_SH)
        os.write(go, b"x")
        both_hold.wait()
        try:
            fcntl.lockf(fd, fcntl.LOCK_EX)
            return os.write(go, b"g") == 1
        except OSError as error:
            return error.errno == errno.EDEADLK and os.write(go, b"d") == 1

    pids = [child(lambda d=d: upgrade(d)) for d in (a, b)]
    all_well(pids)
    expect_equal(sorted(os.read(ready, 10)), sorted(b"xxgd"), "one is granted, one told")


@test(limit=60, needs=("flock", "timeout"), plain=True)
def waiting_ends_with_a_signal_and_keeps_its_place(tree):
    a, b = tree.fresh("signals")
    fd = os.open(a + "/lock", os.O_RDWR | os.O_CREAT, 0o644)
    fcntl.flock(fd, fcntl.LOCK_EX)
    began, late = time.monotonic(), tap.late()
    done = subprocess.run(["flock", "-w", "0.5", b + "/lock", "true"], check=False)
    expect_equal(done.returncode, 1, "flock -w 0.5")
    took, late = time.monotonic() - began, tap.late() - late
    expect(took > 0.4, "it took %g s" % took)
    tap.expect_timely(took < 10 * tap.SLOW + late, "it took %g s" % took)
    handled, handles = os.pipe()
    os.set_blocking(handles, False)
    order, says = os.pipe()

    def waiter(name, restarts):
        def body():
            if restarts:
                signal.signal(signal.SIGUSR1, lambda *_: None)
                signal.siginterrupt(signal.SIGUSR1, False)
                signal.set_wakeup_fd(handles)
            mine = os.open(b + "/lock", os.O_RDWR)
            fcntl.flock(mine, fcntl.LOCK_EX)
            return os.write(says, name) == 1
        return body

    first = waiting(tree, child(waiter(b"1", True)))
    second = waiting(tree, child(waiter(b"2", False)))
    if tree.node:  # a local disk keeps no place
        os.kill(first, signal.SIGUSR1)
        os.read(handled, 1)
        waiting(tree, first)
    killed = waiting(tree, child(waiter(b"3", False)))
    os.kill(killed, signal.SIGKILL)
    expect_equal(os.waitpid(killed, 0)[1], signal.SIGKILL, "the killed waiter's status")
    fcntl.flock(fd, fcntl.LOCK_UN)
    all_well([first, second])
    expect_equal(os.read(order, 10), b"12", "order")


@test(plain=True)
def a_waiter_blocks_no_compatible_request(tree):
    """Otherwise a nested `flock -s` would hang forever."""
    a, b = tree.fresh("nested")
    fds = [os.open(d + "/lock", os.O_RDWR | os.O_CREAT, 0o644) for d in (a, b, a)]
    fcntl.flock(fds[0], fcntl.LOCK_SH)
    pid = waiting(tree, child(lambda: fcntl.flock(fds[1], fcntl.LOCK_EX) is None))
    fcntl.flock(fds[2], fcntl.LOCK_SH)  # the nested one
    fcntl.flock(fds[2], fcntl.LOCK_UN)
    fcntl.flock(fds[0], fcntl.LOCK_UN)
    all_well([pid])


@test(needs=("flock",), plain=True)
def a_lock_that_was_closed_is_free(tree):
    """RELEASE arrives after close has returned, but a nonblocking request must still find the lock free."""
    a, b = tree.fresh("late")
    for _ in range(100):
        fd = os.open(a + "/lock", os.O_RDWR | os.O_CREAT, 0o644)
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.close(fd)


@test(needs=("flock", "getfattr"))
def holders_can_be_seen_and_have_a_number_that_grows(tree):
    a, b = tree.fresh("shown")
    calls.put(a + "/lock", b"")
    number = "exec 9<lock; flock 9; getfattr --only-values -n user.keelfs.lock_revision lock"
    numbers = []
    for d in (a, b, a):
        text = subprocess.run(["bash", "-c", number], cwd=d, check=True, capture_output=True).stdout
        numbers.append(int(text))
        calls.put(d + "/any", text)
    expect(numbers == sorted(set(numbers)), "the numbers are %s" % numbers)
    fd = os.open(a + "/lock", os.O_RDWR)
    fcntl.lockf(fd, fcntl.LOCK_EX, 10, 5)
    waiter = subprocess.Popen(["flock", b + "/lock", "sleep", "3600"])

    def shown():
        text = calls.read(tree.b + "/.keelfs/locks").decode()
        return sorted(line for line in text.splitlines() if "shown" in line)

    wanted = ["has fcntl write 5-14 default %d shown/lock" % os.getpid(),
              "has flock write 0- default %d shown/lock" % waiter.pid]
    tap.wait_until(lambda: shown() == wanted, 15, "\n".join(wanted))
    waiter.kill()
    waiter.wait()


@test(limit=200, needs=("sqlite3",), plain=True)
def sqlite_keeps_every_committed_row(tree):
    """Several of Python's sqlite3 and the command-line tool run at once, in every journal mode that needs no shared
    memory."""
    a, b = tree.fresh("sqlite")
    for mode in ("delete", "truncate", "persist"):
        name = "/%s.db" % mode
        calls.put(a + name, b"")
        subprocess.run(["sqlite3", a + name, "create table t(who text, n int);"
                        "create table total(n int); insert into total values(0);"], check=True)
        count = 12 if tap.SOAK else 3
        running = [subprocess.Popen(
            [sys.executable, "-c", WRITER, d + name, str(i), mode, str(count)])
                   for i, d in enumerate((a, b, a))]
        tool = subprocess.Popen(["bash", "-c", """
            for i in $(seq %d); do
                sqlite3 -cmd '.timeout %d' "$0" "pragma journal_mode=%s; begin immediate;
                    insert into t values('tool', $i); update total set n = n + 1; commit" || exit 1
            done""" % (count, 50000 * tap.SLOW, mode), b + name], stdout=subprocess.DEVNULL)
        for p in running + [tool]:
            expect_equal(p.wait(), 0, "a writer's status with journal_mode=%s" % mode)
        for d in (a, b):
            said = subprocess.run(
                ["sqlite3", d + name, "select count(*), count(distinct who || '-' || n) from t;"
                 "select n from total; pragma integrity_check"],
                check=True, capture_output=True, text=True).stdout.split()
            all_of = 4 * count
            expect_equal(said, ["%d|%d" % (all_of, all_of), str(all_of), "ok"], mode)


@test(limit=60, needs=("sqlite3",), plain=True)
def sqlite_rolls_a_killed_writer_back(tree):
    """The next reader rolls back its hot journal, even while another reader starts. If ranges were not exact, that
    other reader would hide the journal."""
    import sqlite3
    a, b = tree.fresh("hot")
    db = a + "/hot.db"
    calls.put(db, b"")
    c = sqlite3.connect(db, isolation_level=None)
    c.execute("create table t(id integer primary key, v text)")
    c.execute("begin")
    c.executemany("insert into t(v) values(?)", [("old" + "x" * 500,)] * 400)
    c.execute("commit")
    c.close()

    def dies():
        c = sqlite3.connect(db, isolation_level=None)
        c.execute("pragma cache_size=3")
        c.execute("begin")
        c.execute("update t set v='NEW'||substr(v,4)")
        os.kill(os.getpid(), signal.SIGKILL)

    os.waitpid(child(dies), 0)
    expect(os.path.getsize(db + "-journal") > 0, "a hot journal is left")
    what = "select substr(v, 1, 3), count(*) from t group by 1"
    beginning = os.open(b + "/hot.db", os.O_RDONLY)
    ofd(beginning, fcntl.F_RDLCK, 0x40000002, 510)  # sqlite's SHARED
    said = subprocess.run(["sqlite3", b + "/hot.db", what],
                          check=False, capture_output=True, text=True)
    expect("NEW" not in said.stdout, "the second reader saw %r" % said.stdout)
    os.close(beginning)
    for d in (b, a):
        said = subprocess.run(["sqlite3", d + "/hot.db", what],
                              check=True, capture_output=True, text=True)
        expect_equal(said.stdout, "old|400\n", "rows")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.TwoMounts())
