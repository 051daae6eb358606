#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_cluster" tier=quick seconds=500 release=timing
"""Locks in a cluster whose members crash, pause and lose the quorum.

--seconds N: how long counters are incremented under faults (default 45)."""

import errno
import fcntl
import multiprocessing
import os
import random
import signal
import subprocess
import sys
import time

from harness import calls, cluster, rig, tap
from harness.locks import WRITER, all_well, child, refused, wait_for_waiter
from harness.member import Member
from harness.tap import expect, expect_equal, test

LEASE = 15  # seconds after which a dead member's locks are released, at the latest

OPTIONS = None


def more(parser):
    parser.add_argument("--seconds", type=float, default=45)


def count(root: str, kind: str, end: float, path: str) -> bool:
    """Repeatedly increments a counter under a lock. It logs "+n" if that was acknowledged, and "?n" if the outcome is
    unknown."""
    with open(path, "w", encoding="ascii") as log:
        while tap.clock() < end:
            value = fd = None
            try:
                fd = os.open("%s/%s.lock" % (root, kind), os.O_RDWR | os.O_CREAT, 0o644)
                (fcntl.flock if kind == "flock" else fcntl.lockf)(fd, fcntl.LOCK_EX)
                value = int(calls.read("%s/%s" % (root, kind))) + 1
                calls.put("%s/%s" % (root, kind), b"%d\n" % value)
                log.write("+%d\n" % value)
            except OSError as error:
                if error.errno not in cluster.PASSING | {errno.ENOENT}:
                    raise
                if value is not None:
                    log.write("?%d\n" % value)
                time.sleep(0.05)
            finally:
                log.flush()
                if fd is not None:
                    try:
                        os.close(fd)
                    except OSError:
                        pass
    return True


def faults(c, chance, end: float) -> None:
    """Injects one fault at a time, so that there is a quorum most of the time."""
    while tap.clock() < end - 12:
        victim, kind = chance.choice(c.members), chance.choice(("kill", "sleep", "alone"))
        tap.note("%s: %s" % (victim.name, kind))
        if kind == "kill":
            victim.kill()
            time.sleep(chance.uniform(0.1, 3))
            victim.start(40)
        elif kind == "sleep":
            victim.freeze()
            time.sleep(chance.choice((2, 17)))
            victim.thaw()
        else:
            for m in c.others(victim):
                m.freeze()
            time.sleep(chance.uniform(1, 6))
            for m in c.others(victim):
                m.thaw()
        time.sleep(chance.uniform(1, 4))


@test(limit=240, soak="45 seconds of faults")
def counters_are_exact_while_nodes_die_sleep_and_are_alone(base):
    tap.note("seed %d" % tap.SEED)
    chance = random.Random(tap.SEED)
    with cluster.Cluster(base, options=dict.fromkeys((1, 2, 3), "lost_locks=error")) as c:
        kinds = ("flock", "fcntl")
        for kind in kinds:
            calls.put("%s/%s" % (c.members[0].root, kind), b"0\n")
        end = tap.clock() + OPTIONS.seconds
        logs = {kind: [] for kind in kinds}
        pids = []
        for m in c.members:
            for kind in kinds:
                logs[kind].append("%s/%s-%s.log" % (base, m.name, kind))
                pids.append(child(lambda m=m, kind=kind: count(m.root, kind, end, logs[kind][-1])))
        faults(c, chance, end)
        all_well(pids)
        for kind in kinds:
            sure, perhaps = [], set()
            for path in logs[kind]:
                with open(path, encoding="ascii") as f:
                    for line in f:
                        (sure.append if line[0] == "+" else perhaps.add)(int(line[1:]))
            final = int(calls.read("%s/%s" % (c.members[0].root, kind)))
            tap.note("%s: %d, %d acknowledged, %d perhaps" % (kind, final, len(sure), len(perhaps)))
            expect_equal(len(set(sure)), len(sure), "numbers written once under %s" % kind)
            missing = set(range(1, final + 1)) - set(sure) - perhaps
            expect_equal(missing, set(), "numbers nobody wrote")
            expect(final >= max(sure), "%d is less than %d" % (final, max(sure)))
            tap.expect_rate(len(sure) > 20, "only %d increments" % len(sure))


@test(limit=120, needs=("flock",), soak="measures the lifetime of a lease")
def a_dead_node_s_lock_is_others_when_its_lease_has_ended(base):
    """The lock is not released earlier: a lost quorum, a new leader or a short pause loses no lock."""
    with cluster.Cluster(base) as c:
        leader, (holder, other) = c.followers()
        held = subprocess.Popen(["flock", holder.root + "/lock", "sleep", "1000"],
                                start_new_session=True)
        tap.wait_until(lambda: subprocess.run(
            ["flock", "-n", other.root + "/lock", "true"],
            check=False).returncode == 1, 10, "the lock")
        leader.freeze()
        other.freeze()
        time.sleep(6)
        leader.thaw()
        other.thaw()
        fd = os.open(other.root + "/lock", os.O_RDWR)
        expect(refused(fcntl.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB), "lost in six seconds")
        leader.kill()
        leader.start(40)
        expect(refused(fcntl.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB), "lost with a leader")
        began, late = time.monotonic(), tap.late()
        holder.kill()
        os.killpg(held.pid, signal.SIGKILL)
        held.wait()
        fcntl.flock(fd, fcntl.LOCK_EX)
        took, late = time.monotonic() - began, tap.late() - late
        tap.note("granted %.1f s after the holder's node was killed" % took)
        expect(took > 5, "it took %.1f s" % took)
        tap.expect_timely(took < (LEASE + 2) * tap.SLOW + late, "it took %.1f s" % took)


@test(limit=120)
def who_lost_the_lock_changes_nothing(base):
    """The holder's member was paused for too long, so its write would undo the new holder's work."""
    with cluster.Cluster(base, options=dict.fromkeys((1, 2, 3), "timeout=60s,lost_locks=error")) as c:
        _, (sleeper, other) = c.followers()
        calls.put(other.root + "/data", b"0")
        gate, opens = os.pipe()
        ready, says = os.pipe()

        def holder():
            fd = os.open(sleeper.root + "/lock", os.O_RDWR | os.O_CREAT, 0o644)
            fcntl.flock(fd, fcntl.LOCK_EX)
            data = os.open(sleeper.root + "/data", os.O_RDWR)
            os.write(says, b"x")
            os.close(opens)
            os.read(gate, 1)
            try:
                os.pwrite(data, b"old", 0)
                os.fsync(data)
                return False
            except OSError as error:
                expect_equal(error.errno, errno.EIO, "the write's errno")
            try:
                os.read(fd, 1)
                return False
            except OSError as error:
                expect_equal(error.errno, errno.EIO, "a read of the locked file")
            fcntl.flock(fd, fcntl.LOCK_UN)  # after unlocking it may lock again
            fcntl.flock(fd, fcntl.LOCK_EX)
            data = os.open(sleeper.root + "/data", os.O_RDWR)
            return os.pwrite(data, b"again", 0) == 5 and os.fsync(data) is None

        pid = child(holder)
        os.read(ready, 1)
        sleeper.freeze()
        fd = os.open(other.root + "/lock", os.O_RDWR)
        fcntl.flock(fd, fcntl.LOCK_EX)
        calls.put(other.root + "/data", b"new")
        fcntl.flock(fd, fcntl.LOCK_UN)
        sleeper.thaw()
        os.close(opens)
        all_well([pid])
        expect_equal(calls.read(other.root + "/data"), b"again", "the file")


@test(limit=60)
def waiting_is_in_order_and_circles_are_told_across_nodes(base):
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        roots = [m.root for m in c.members]
        calls.put(roots[0] + "/f", b"x" * 10)
        fd = os.open(roots[0] + "/f", os.O_RDWR)
        fcntl.flock(fd, fcntl.LOCK_EX)
        order, says = os.pipe()

        def waits(root, name):
            mine = os.open(root + "/f", os.O_RDWR)
            fcntl.flock(mine, fcntl.LOCK_EX)
            os.write(says, name)
            time.sleep(0.6)  # the queue must outlast a waiter's turn of one second
            os.close(mine)
            return True

        pids = []
        for i in range(6):
            pids.append(child(lambda i=i: waits(roots[(i + 1) % 3], b"%d" % i)))
            # Another member lists it once it is committed.
            wait_for_waiter(roots[1 if (i + 1) % 3 == 0 else 0], pids[-1])
        fcntl.flock(fd, fcntl.LOCK_UN)
        all_well(pids)
        expect_equal(os.read(order, 10), b"012345", "the order")
        all_hold = multiprocessing.Barrier(3)

        def circle(i):
            mine = os.open(roots[i] + "/f", os.O_RDWR)
            fcntl.lockf(mine, fcntl.LOCK_EX, 1, i)
            all_hold.wait()
            try:
                fcntl.lockf(mine, fcntl.LOCK_EX, 1, (i + 1) % 3)
                return os.write(says, b"g") == 1
            except OSError as error:
                return error.errno == errno.EDEADLK and os.write(says, b"d") == 1

        all_well([child(lambda i=i: circle(i)) for i in range(3)])
        expect_equal(sorted(os.read(order, 10)), sorted(b"dgg"), "one of three is told")


@test(limit=60)
def without_a_quorum_waiting_can_be_ended(base):
    with cluster.Cluster(base) as c:
        _, (here, other) = c.followers()
        cluster.retry(calls.put, here.root + "/f", b"x")
        cluster.retry(calls.put, here.root + "/g", b"x")
        mine, free = (cluster.retry(os.open, "%s/%s" % (here.root, name), os.O_RDWR) for name in "fg")
        theirs = subprocess.Popen(["flock", other.root + "/f", "sleep", "1000"],
                                  start_new_session=True)
        tap.wait_until(lambda: refused(fcntl.flock, mine, fcntl.LOCK_EX | fcntl.LOCK_NB)
                       or fcntl.flock(mine, fcntl.LOCK_UN), 10, "the lock")
        for m in c.others(here):
            m.freeze()
        began = tap.clock()
        try:
            fcntl.flock(free, fcntl.LOCK_EX | fcntl.LOCK_NB)
            raise tap.Failure("granted without a quorum")
        except OSError as error:
            expect_equal(error.errno, errno.ETIMEDOUT, "the errno of who may not wait")
        tap.expect_timely(tap.clock() - began < 8 * tap.SLOW, "it took too long")
        pid = child(lambda: fcntl.flock(mine, fcntl.LOCK_EX) is None)
        tap.settle(0.5)
        os.kill(pid, signal.SIGTERM)
        began = tap.clock()
        os.waitpid(pid, 0)
        tap.expect_timely(tap.clock() - began < 1 * tap.SLOW, "a signal ended it late")
        for m in c.others(here):
            m.thaw()
        os.killpg(theirs.pid, signal.SIGKILL)
        theirs.wait()
        fcntl.flock(free, fcntl.LOCK_EX)
        fcntl.flock(mine, fcntl.LOCK_EX)


@test(limit=60)
def locking_needs_no_free_space(base):
    node = Member(base=base, mounts=("m",), arguments=["--quota-backend-bytes", str(16 << 20)])
    node.start()
    try:
        root = node.mounts[0]
        calls.put(root + "/lock", b"")
        try:
            for i in range(1000):
                calls.put("%s/%d" % (root, i), b"x" * 100000)
            raise tap.Failure("the store is never full")
        except OSError as error:
            expect_equal(error.errno, errno.ENOSPC, "the errno of a full store")
        fd = os.open(root + "/lock", os.O_RDONLY)
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.close(fd)
        expect_equal(node.stop(), 0, "status")
    finally:
        node.close()


@test(limit=60, needs=("flock",))
def holders_are_killed_before_others_can_have_the_lock(base):
    """One file is locked only on this member. The other is also locked on the third member, which kills no
    holders."""
    options = {1: "lost_locks=kill,timeout=60s", 2: "lost_locks=kill,timeout=60s", 3: "timeout=60s"}
    with cluster.Cluster(base, options=options) as c:
        here, third = c.followers()[1][0], c.members[2]
        for name in ("shared", "own", "probe"):
            calls.put("%s/%s" % (here.root, name), b"x")
        elsewhere = os.open(third.root + "/shared", os.O_RDONLY)
        fcntl.flock(elsewhere, fcntl.LOCK_SH)
        before_lease = time.monotonic()
        holders = [subprocess.Popen(["bash", "-c", "exec 9<%s; flock %s 9; echo ready; sleep 1000 & wait" % how],
                                    cwd=here.root, stdout=subprocess.PIPE, start_new_session=True)
                   for how in (("shared", "-s"), ("own", "-x"))]
        for held in holders:
            held.stdout.readline()
        bystander = subprocess.Popen(["flock", here.root + "/shared", "true"], start_new_session=True)
        wait_for_waiter(here.root, bystander.pid)
        successor = subprocess.Popen(["flock", here.root + "/own", "true"], start_new_session=True)
        wait_for_waiter(here.root, successor.pid)
        for m in c.others(here):
            m.freeze()
        began, late = time.monotonic(), tap.late()
        for held in holders:
            expect_equal(held.wait(), -signal.SIGKILL, "the holder's status")
        took, late = time.monotonic() - began, tap.late() - late
        for held in holders:
            held.stdout.read()  # ends with the last process that has it
        tap.note("killed after %.1f s" % took)
        expect(began + took - before_lease > 10, "killed although a lock outlasts a disconnection of ten seconds")
        tap.expect_timely(10 < took < 14 + late,  # the lease lasts 14 s
                          "the holder was killed after %.1f s" % took)
        tap.settle(1)
        expect_equal(bystander.poll(), None, "who only waits lives")
        expect_equal(successor.poll(), None, "status of the process that waits for the killed holder's lock")
        for m in c.others(here):
            m.thaw()
        # Until the lease is renewed, holders are killed every half second.
        probe = ["flock", here.root + "/probe", "sleep", "0.7"]
        tap.wait_until(lambda: subprocess.run(probe, check=False).returncode == 0, 30, "a lock that is kept")
        os.close(elsewhere)
        expect_equal(bystander.wait(), 0, "who waited has it")
        successor.wait()


@test(limit=200, needs=("sqlite3",))
def sqlite_on_two_nodes_at_once(base):
    with cluster.Cluster(base, options=cluster.PATIENT) as c:
        roots = [m.root for m in c.members]
        calls.put(roots[0] + "/x.db", b"")
        subprocess.run(["sqlite3", roots[0] + "/x.db", "create table t(who text, n int);"
                        "create table total(n int); insert into total values(0);"], check=True)
        rows = 15 if tap.SOAK else 5
        running = [subprocess.Popen(
            [sys.executable, "-c", WRITER, root + "/x.db", str(i), "delete", str(rows)])
                   for i, root in enumerate(roots[:2])]
        for p in running:
            expect_equal(p.wait(), 0, "a writer's status")
        for root in roots:
            said = subprocess.run(
                ["sqlite3", root + "/x.db", "select count(*) from t; select n from total;"
                 "pragma integrity_check"], check=True, capture_output=True, text=True)
            expect_equal(said.stdout.split(), [str(2 * rows), str(2 * rows), "ok"], "rows")


def surroundings(options):
    global OPTIONS
    OPTIONS = options
    return rig.NoNode()


if __name__ == "__main__":
    tap.main(__doc__, surroundings, more)
