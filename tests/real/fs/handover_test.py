#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real handover" tier=quick seconds=240
"""Programs on a member's mounts do not notice a reload (SIGUSR2). Each program starts before the reload, and is
checked after it."""

import contextlib
import fcntl
import os
import signal
import socket
import subprocess
import threading
import time

from harness import calls, cluster, rig, tap
from harness.handover import hand_over
from harness.inotify import Watcher
from harness.locks import wait_for_waiter
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test


def node_of(base, **more):
    peer, client = free_ports(2)
    return Member(base=base, arguments=["--listen-peer-urls", "http://127.0.0.1:%d" % peer,
                                        "--listen-client-urls", "http://127.0.0.1:%d" % client], **more)


def started(base, **more):
    node = node_of(base, **more)
    node.start()
    return node


def finish(node):
    expect_equal(node.stop(), 0, "the last process's status")
    expect_equal([m for m in node.mounts if rig.mounts_at(m)], [], "what is left mounted")


@test(limit=60)
def programs_keep_their_state(base):
    node = started(base)
    a, b = node.mounts
    os.makedirs(a + "/d/sub")
    calls.put(a + "/d/read", b"0123456789")
    calls.put(a + "/d/gone", b"deleted")
    for n in range(300):
        calls.put(a + "/d/sub/%03d" % n, b"")
    here = os.open(a + "/d", os.O_RDONLY | os.O_DIRECTORY)
    reads = os.open(a + "/d/read", os.O_RDONLY)
    expect_equal(os.read(reads, 4), b"0123")
    gone = os.open(a + "/d/gone", os.O_RDONLY)
    os.unlink(a + "/d/gone")
    writes = os.open(a + "/d/written", os.O_WRONLY | os.O_CREAT)
    os.write(writes, b"half ")
    names = os.scandir(a + "/d/sub")
    seen = [next(names).name for _ in range(10)]
    inside = subprocess.Popen(["sh", "-c", "read line; cat read; echo; ls sub | wc -l"], cwd=a + "/d",
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    watcher = Watcher()
    watcher.add(b + "/d", "directory")
    watcher.add(b + "/d/read", "file")
    for n in range(3):
        tap.note("handed over in %.0f ms" % (1000 * hand_over(node)))
        os.write(writes, b"%d" % n)
    expect_equal(os.read(reads, 100), b"456789", "read on")
    expect_equal(os.read(gone, 100), b"deleted", "a deleted file")
    expect_equal(inside.communicate(b"go\n")[0], b"0123456789\n300\n", "who works in the directory")
    seen += [entry.name for entry in names]
    expect_equal(sorted(seen), ["%03d" % n for n in range(300)], "a directory that was half read")
    os.close(writes)
    expect_equal(calls.read(b + "/d/written"), b"half 012", "an unfinished file")
    calls.put(a + "/d/read", b"new")
    found = watcher.until(lambda e: e.watch == "file" and "MODIFY" in e.kind, 5)
    expect(found is not None, "the watch on the file hears nothing: %r" % watcher.seen)
    calls.put(a + "/d/more", b"new")
    found = watcher.until(lambda e: e.name == "more" and "CREATE" in e.kind, 5)
    expect(found is not None, "the watch on the directory hears nothing: %r" % watcher.seen)
    expect(os.fstat(here).st_nlink > 0, "the open directory")
    finish(node)


@test(limit=60)
def locks_are_kept_and_waiters_get_them(base):
    node = started(base)
    a, b = node.mounts
    calls.put(a + "/f", b"")
    holds = os.open(a + "/f", os.O_RDWR)
    fcntl.flock(holds, fcntl.LOCK_EX)
    other = os.open(b + "/f", os.O_RDWR)
    waits = subprocess.Popen(["flock", b + "/f", "echo", "mine"], stdout=subprocess.PIPE)
    wait_for_waiter(b, waits.pid)
    for _ in range(2):
        hand_over(node)
        try:
            fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
            raise tap.Failure("another has the lock too")
        except BlockingIOError:
            pass
    time.sleep(11 if tap.SOAK else 0)  # longer than a lease lasts without renewal
    expect(waits.poll() is None, "who waits has it before it is free")
    fcntl.flock(holds, fcntl.LOCK_UN)
    expect_equal(waits.communicate()[0], b"mine\n")
    finish(node)


class Load(threading.Thread):
    """Makes all kinds of file calls continuously."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.over = False
        self.count, self.slowest, self.failures = 0, 0, []

    def timed(self, call, *words):
        began = time.monotonic()
        try:
            return call(*words)
        except OSError as error:
            self.failures.append("%s%r: %s" % (call.__name__, words, error))
            return None
        finally:
            self.slowest = max(self.slowest, time.monotonic() - began)
            self.count += 1

    def run(self):
        n = 0
        while not self.over and len(self.failures) < 10:
            n += 1
            path = "%s/%d" % (self.folder, n % 20)
            value = b"%d" % n * 50
            fd = self.timed(os.open, path, os.O_RDWR | os.O_CREAT | os.O_TRUNC)
            if fd is None:
                continue
            self.timed(os.write, fd, value)
            self.timed(os.close, fd)
            self.timed(os.stat, path)
            if self.timed(calls.read, path) != value:
                self.failures.append("%s is not what was written" % path)
            if str(n % 20) not in (self.timed(os.listdir, self.folder) or []):
                self.failures.append("%s is not listed" % path)
            if n % 3 == 0:
                self.timed(os.unlink, path)


def let_run(loads, soak_seconds):
    """Waits until each load has made some more calls."""
    for load, count in [(load, load.count + 20) for load in loads]:
        tap.wait_until(lambda: load.count >= count or not load.is_alive(), 30, "more calls in " + load.folder)
    time.sleep(soak_seconds if tap.SOAK else 0)


@test(limit=120)
def a_load_sees_no_error(base):
    node = started(base)
    a, b = node.mounts
    os.mkdir(a + "/0")
    os.mkdir(a + "/1")
    calls.put(a + "/log", b"")
    out = os.path.join(base, "tail")
    with open(out, "wb") as to:
        tail = subprocess.Popen(["tail", "-n", "+1", "-F", b + "/log"], stdout=to, stderr=subprocess.PIPE)
    loads = [Load(a + "/0"), Load(b + "/1")]
    for load in loads:
        load.start()
    wanted, rounds = b"", 10 if tap.SOAK else 3
    for n in range(rounds):
        with open(a + "/log", "ab") as f:
            f.write(b"line %d\n" % n)
        wanted += b"line %d\n" % n
        let_run(loads, 0.2)
        hand_over(node)
    for load in loads:
        load.over = True
        load.join()
    tap.wait_until(lambda: calls.read(out) == wanted, 15, "all lines of the log, once")
    tail.kill()
    expect_equal(tail.communicate()[1], b"", "what tail complains of")
    expect_equal([f for load in loads for f in load.failures], [], "failures")
    tap.note("%d calls during %d handovers, the slowest %.0f ms"
             % (sum(load.count for load in loads), rounds, 1000 * max(load.slowest for load in loads)))
    finish(node)


@test(limit=150)
def members_of_a_cluster_hand_over_one_after_the_other(base):
    """That includes the leader. Changes made by others meanwhile still raise events."""
    with cluster.Cluster(base, options=cluster.patient()) as c:
        first = c.members[0].root
        for n in range(len(c.members)):
            os.mkdir("%s/%d" % (first, n))
        c.agree()
        watcher = Watcher()
        watcher.add(c.members[1].root + "/0", "")
        inside = [os.open(m.root + "/0", os.O_RDONLY | os.O_DIRECTORY) for m in c.members]
        loads = [Load("%s/%d" % (m.root, n)) for n, m in enumerate(c.members)]
        for load in loads:
            load.start()
        for member in c.members:
            hand_over(member)
            let_run(loads, 0.5)
        expect(any("transferring the leadership" in m.output() for m in c.members), "no leader has stepped down first")
        calls.put(first + "/0/last", b"")
        found = watcher.until(lambda e: e.name == "last" and "CREATE" in e.kind, 10)
        expect(found is not None, "the watch on another member hears nothing")
        for load in loads:
            load.over = True
            load.join()
        expect_equal([f for load in loads for f in load.failures], [], "failures")
        for fd in inside:
            expect("last" in os.listdir(fd), "the open directory does not show what is new")
            os.close(fd)
        tap.note("%d calls during 3 handovers, the slowest %.0f ms"
                 % (sum(load.count for load in loads), 1000 * max(load.slowest for load in loads)))
        c.stop()


@test(limit=30)
def a_service_manager_is_notified_of_the_new_process(base):
    place = os.path.join(base, "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(place)
        manager.settimeout(10 * tap.SLOW)
        node = started(base, wrap=["env", "NOTIFY_SOCKET=" + place])
        expect_equal(manager.recv(100), b"READY=1")
        hand_over(node)
        expect_equal({manager.recv(100), manager.recv(100)}, {b"READY=1", b"MAINPID=%d" % node.pid})
        finish(node)


def program_of(pid):
    try:
        return os.readlink("/proc/%d/exe" % pid)
    except OSError:
        return None  # it has ended


@test(limit=60, soak="sends signals at chosen moments of a handover")
def a_stop_in_the_middle_stops_both(base):
    """That holds even if the new process has begun to take over the mounts, and gets no signal."""
    for n, pause in enumerate((0, 0.005, 0.03, 0.06, 0.1, 0.2)):
        node = started(os.path.join(base, str(n)))
        calls.put(node.mounts[0] + "/f", b"text")
        os.kill(node.pid, signal.SIGUSR2)
        time.sleep(pause)
        for pid in tap.session_processes(os.getsid(0)):
            if pid == node.pid or (n > 1 and program_of(pid) == rig.keelfs()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGTERM)
        expect_equal(node.process.wait(), 0, "the old process's status after %g s" % pause)
        tap.wait_until(lambda: not any(rig.mounts_at(m) for m in node.mounts), 20, "the end of the mounts")


@test(limit=60)
def the_old_process_continues_when_the_new_one_fails(base):
    """The new program first exits at once, and then after it has received the mounts."""
    program = os.path.join(base, "keelfs")
    calls.put(program, calls.read(rig.keelfs()))
    os.chmod(program, 0o755)
    node = node_of(base)
    node.binary = program
    node.start()
    a = node.mounts[0]
    calls.put(a + "/f", b"text")
    fd = os.open(a + "/f", os.O_RDONLY)
    for script in ("#!/bin/sh\nexit 3\n",
                   # reports that it is ready, receives the mounts, and exits
                   "#!/bin/sh\nprintf r >&3\nhead -c 1 <&3 >/dev/null\nexit 3\n"):
        os.unlink(program)
        calls.put(program, script.encode())
        os.chmod(program, 0o755)
        pid, said = node.pid, node.output().count("the old server process keeps running")
        os.kill(pid, signal.SIGUSR2)
        tap.wait_until(lambda: node.output().count("the old server process keeps running") > said, 10, "the word that it goes on")
        expect_equal(os.pread(fd, 10, 0), b"text", "an open file")
        calls.put(a + "/g", b"written")
        expect(node.alive(), "the old process has ended")
    finish(node)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
