#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "torture" tier=soak seconds=240 greedy args="--tap --seconds 40"
# test: "torture with a witness" tier=soak seconds=240 greedy args="--tap --seconds 40 --witness"
"""torture.py [--minutes M | --seconds S] [--members N] [--seed N] [--round-trip MS] [--mbit N] [--old PROGRAM]
           [--mount-at MS]... [--think MS] [--witness] [--tap]

A cluster of real processes, each in a network namespace of its own and on a disk
of its own, is killed, stopped, cut off, starved of space and robbed of power,
bits flip in its stores and its wall clocks jump, while workers call it through
the API and through the mounts, and jobs run under locks.  Afterwards everything heals, the members must
agree, and every answer is judged.
"""

import argparse
import contextlib
import glob
import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

from harness import cluster, handover

HERE = os.path.dirname(os.path.abspath(__file__))

import jobs  # noqa: E402
import witnessed  # noqa: E402
import workers  # noqa: E402
from harness import calls, disks, remote, rig, tap  # noqa: E402
from harness.member import Member  # noqa: E402
from judge import Append, Call, Hold, Wrong, judge, judge_appends, judge_jobs, judge_locks  # noqa: E402
from wires import Wires  # noqa: E402

CALL_LIMIT = 5 + 2 * 1.0  # seconds: what a call may take at a node that runs
FAKETIME = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
LOCK_LASTS = 15  # seconds without a renewal
YEAR = 365 * 24 * 3600


class FaultyMember(Member):
    def __init__(self, base, number, size, wires):
        self.number = number
        self.network = wires.wrap(number)
        self.disk = disks.Disk(base, "ext4", 1024)
        peer = "http://%s:2380"
        self.clock_file, self.last_pid = os.path.join(base, "clock"), None
        self.set_clock(0)
        # Only this process sees the wrong clock. It reads the file once a second.
        clock = ("env", "LD_PRELOAD=" + FAKETIME[0], "FAKETIME_TIMESTAMP_FILE=" + self.clock_file,
                 "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1")
        super().__init__(base=base, mounts=("m",), data=os.path.join(self.disk.path, "data"),
                         wrap=self.network + clock, arguments=["--initial-cluster-token", "torture"],
                         name="n%d" % number, peer_url=peer % Wires.address(number))
        self.knows(",".join("n%d=%s" % (n, peer % Wires.address(n)) for n in range(1, size + 1)))
        self.address = "%s:2379" % Wires.address(number)
        self.serve_clients("http://" + self.address)

    def set_clock(self, seconds):
        with open(self.clock_file + ".new", "w") as f:
            f.write("%+d" % seconds)
        os.rename(self.clock_file + ".new", self.clock_file)

    def remove_clock_memory(self):
        """libfaketime leaves it behind when its process is killed."""
        for name in ("faketime_shm_%s", "sem.faketime_sem_%s"):
            with contextlib.suppress(FileNotFoundError):
                os.unlink("/dev/shm/" + name % self.last_pid)

    def spawn(self):
        self.remove_clock_memory()
        super().spawn()
        self.last_pid = self.process.pid

    def flip_bits(self, chance, count):
        """In rows of the workers' keys and values, many of which are stale copies. It aims at no
        page header, where damage can make LMDB itself crash."""
        with contextlib.suppress(FileNotFoundError), open(os.path.join(self.data, "store", "data.mdb"), "r+b", 0) as f:
            rows = [found.span() for found in re.finditer(rb"/t/k\d.{24}|\d\.\d+:\d+:", f.read(), re.DOTALL)]
            for start, end in chance.sample(rows, min(count, len(rows))):
                at = chance.randrange(start, end)
                os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 1 << chance.randrange(8)]), at)

    def is_intact(self):
        try:
            return self.is_ready() and b"store is damaged" not in calls.read(self.root + "/.keelfs/health")
        except OSError:
            return False

    def restart(self):
        if not self.alive():
            if self.process is not None:
                self.reap()
            self.spawn()

    def reload(self):
        self.pid = self.server()
        handover.hand_over(self)

    def reap(self, limit=20):
        """Every end but a clean stop passes here."""
        jobs.note_crash(os.path.dirname(self.base), self.name)
        return super().reap(limit)

    def server(self):
        """The server's process; None while there is none, or it is only begun."""
        return (self.pid or self._server_under_wrapper()) if self.alive() else None

    def forget(self):
        """Its data is lost; the next start is that of a member that was added."""
        shutil.rmtree(self.data)
        if "--initial-cluster-state" not in self.arguments:
            self.arguments += ["--initial-cluster-state", "existing"]

    def close(self):
        super().close()
        self.remove_clock_memory()
        self.disk.close()


class EnrolledMember(FaultyMember):
    def command(self):
        return witnessed.server_command(self)


class Watcher(threading.Thread):
    """Follows everything from revision 1, at one node after the other."""

    def __init__(self, addresses, seed):
        super().__init__(daemon=True)
        self.addresses, self.random = addresses, random.Random(seed)
        self.changes, self.next, self.stop, self.resumed, self.wrong = [], 1, False, 0, None

    def run(self):
        from harness.etcd_api import rpc, schema
        while not self.stop:
            client = rpc.Client(self.random.choice(self.addresses))
            stream = client.stream("etcdserverpb.Watch/Watch")
            request = schema.pb.WatchRequest()
            request.create_request.key = workers.FOLDER
            request.create_request.range_end = b"/t0"
            request.create_request.start_revision = self.next
            stream.send(request)
            end = time.monotonic() + self.random.uniform(1, 10)
            at = 0
            while not self.stop and time.monotonic() < end and stream.ended is None:
                stream.wait(lambda got: len(got) > at, 0.2)
                while at < len(stream.received):
                    self.take(stream.received[at])
                    at += 1
            stream.cancel()
            while at < len(stream.received):
                self.take(stream.received[at])
                at += 1
            client.channel.close()
            self.resumed += 1

    def take(self, response):
        if response.canceled and "corrupt" not in response.cancel_reason:  # then it resumes elsewhere
            self.wrong = self.wrong or "a watch was cancelled: %s" % response
        for e in response.events:
            revision = e.kv.mod_revision
            if revision < self.next - 1 or (revision < self.next and (
                    not self.changes or self.changes[-1][0] != revision)):
                self.wrong = self.wrong or "revision %d came again" % revision
            self.changes.append((revision, e.kv.key[len(workers.FOLDER):].decode(),
                                 None if e.type == 1 else workers.name_of(e.kv.value)))
            self.next = revision + 1


class Torture:
    MEMBER = FaultyMember

    def __init__(self, options):
        self.o = options
        self.random = random.Random(options.seed)
        self.base = rig.directory()
        self.wires = self.make_wires()
        self.members, self.faults, self.hung, self.pids, self.runners = [], {}, [], [], []
        self.remotes, self.relays = [], []
        self.chosen = [f for f in self.FAULTS if not options.only or f.__name__ in options.only]
        for n in range(1, options.members + 1):
            base = os.path.join(self.base, str(n))
            os.makedirs(base)
            self.members.append(self.MEMBER(base, n, options.members, self.wires))
        for m in self.members[1::2]:
            m.binary = options.old

    def make_wires(self):
        return Wires(self.o.members, self.o.round_trip, self.o.mbit)

    def close(self):
        for pid in self.pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        for pid in self.runners:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
        for m in self.remotes + self.members:
            m.close()
        for relay in self.relays:
            relay.communicate()
        self.wires.close()

    # --- faults: each lasts a while and heals ---

    def some(self):
        """A minority, or one of two."""
        return self.random.sample(self.members, self.random.randint(1, max(1, (len(self.members) - 1) // 2)))

    def leader(self):
        for m in self.members:
            try:
                if m.alive() and calls.attribute(m.root, "leader") == calls.attribute(m.root, "member_id"):
                    return [m]
            except OSError:
                pass
        return self.some()

    def lasts(self, least=0.3, most=3.0):
        time.sleep(self.random.uniform(least, most))

    def kill(self, members):
        for m in members:
            m.kill()
        self.lasts(0.0, 2.0)
        for m in members:
            m.restart()

    def kill_one(self):
        self.kill(self.some())

    def kill_leader(self):
        self.kill(self.leader())

    def kill_all(self):
        self.kill(self.members)

    def pause(self):
        chosen = self.leader() if self.random.random() < 0.5 else self.some()
        pids = {m: m.server() for m in chosen if m.server() is not None}
        for pid in pids.values():
            os.kill(pid, signal.SIGSTOP)
        self.lasts()
        for m, pid in pids.items():
            self.try_to_leave(m)
            os.kill(pid, signal.SIGCONT)

    def try_to_leave(self, m):
        """A call at a stopped node can be interrupted. It looks up no name: the kernel makes a lookup wait
        uninterruptibly for a worker's lookup in the same directory."""
        child = subprocess.Popen(["stat", "-f", m.root], stdout=subprocess.DEVNULL,
                                 stderr=subprocess.DEVNULL)
        time.sleep(0.1)
        child.kill()
        try:
            child.wait(3 * tap.SLOW)
        except subprocess.TimeoutExpired:
            self.hung.append("a call at a stopped %s could not be interrupted in %s"
                             % (m.name, calls.read("/proc/%d/wchan" % child.pid).decode()))

    def isolate(self):
        for m in self.some():
            self.cut(m, True, True)
        self.lasts()
        self.wires.heal()

    def lasts_as_long_as_a_lock(self):
        """From before a holder is paused until after its successor has begun."""
        self.lasts(LOCK_LASTS - 7, LOCK_LASTS + 7)

    def holder(self):
        """The member whose job has last run under one of the locks."""
        name = jobs.last_machine(self.base, self.random.choice(jobs.LOCKS))
        return next((m for m in self.members if m.name == name), self.members[0])

    def long_cut(self):
        """In a third of the cases no member reaches another."""
        for m in self.members if self.random.random() < 1 / 3 else [self.holder()]:
            self.cut(m, True, True)
        self.lasts_as_long_as_a_lock()
        self.wires.heal()

    def reload_in_cut(self):
        """The holder's member is reloaded, mostly while its jobs are paused."""
        m = self.holder()
        is_serving = m.alive() and m.is_ready() and m.binary is None
        for other in self.members if self.random.random() < 1 / 3 else [m]:
            self.cut(other, True, True)
        self.lasts(LOCK_LASTS - 5, LOCK_LASTS + 3)
        if is_serving and m.alive():
            m.reload()
        self.lasts()
        self.wires.heal()

    def long_stop(self):
        """A clean stop. In half of the cases, the member's machine is cut off too."""
        m = self.holder()
        if m.alive() and m.is_ready():
            m.stop(60)
        if self.random.random() < 0.5:
            self.cut(m, True, True)
        self.lasts_as_long_as_a_lock()
        self.wires.heal()
        m.restart()

    def one_way(self):
        m = self.random.choice(self.members)
        into = self.random.random() < 0.5
        self.cut(m, into, not into)
        self.lasts()
        self.wires.heal()

    def cut(self, m, into, out):
        others = [x for x in self.members if x is not m]
        if into:
            self.wires.filter(m.number, [self.wires.from_node(x.number) for x in others])
        if out:
            for x in others:
                self.wires.filter(x.number, [self.wires.from_node(m.number)])

    def lose_packets(self):
        for m in self.members:
            self.wires.filter(m.number, ["ip saddr 10.77.0.0/28 numgen random mod 100 < 30 drop"])
        self.lasts(1.0, 4.0)
        self.wires.heal()

    def slow_link(self):
        """In half of the cases, the member is also stopped cleanly while its sockets are full."""
        m = self.random.choice(self.members)
        with self.wires.throttled(m.number, self.random.choice(("250kbit", "1mbit", "10mbit"))):
            self.lasts(2.0, 8.0)
            if self.random.random() < 0.5 and m.alive() and m.is_ready():
                m.stop(60)
        m.restart()

    def slow_disk(self):
        chosen = self.random.choice((self.leader(), self.some(), self.members))
        delay = "inject=fdatasync,fsync:delay_enter=" + self.random.choice(("100ms", "1s", "7s"))
        tracers = [subprocess.Popen(["strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e", delay, "-p", str(pid)],
                                    stderr=subprocess.DEVNULL) for m in chosen if (pid := m.server()) is not None]
        self.lasts(2.0, 8.0)
        for tracer in tracers:
            tracer.terminate()
            tracer.wait(10 * tap.SLOW)

    def fill_disk(self):
        m = self.random.choice(self.members)
        m.disk.fill(200 * 1024)
        self.lasts(1.0, 4.0)
        m.disk.make_room()
        m.restart()

    def power_cut(self):
        m = self.random.choice(self.members)
        m.disk.power_cut()
        self.lasts(0.2, 1.5)
        m.kill()
        m.disk.power_back()
        m.restart()

    def failed_sync(self):
        m = self.random.choice(self.members)
        pid = m.server()
        if pid is None:
            return
        tracer = subprocess.Popen(["strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e",
                                   "inject=fdatasync:error=EIO:when=3", "-p", str(pid)],
                                  stderr=subprocess.DEVNULL)
        end = time.monotonic() + 5
        while m.alive() and time.monotonic() < end:
            time.sleep(0.05)
        tracer.terminate()
        tracer.wait(10)
        if not m.alive():
            m.restart()

    def flip_bits(self):
        m = self.random.choice(self.leader() if self.random.random() < 0.3 else self.members)
        self.read_store(m)  # which flushes it
        m.flip_bits(self.random, self.random.choice((1, 5, 50)))
        self.lasts(0.0, 1.0)
        self.await_intact(m)

    def read_store(self, m):
        from harness.etcd_api import schema
        return self.ask("Maintenance/Hash", schema.pb.HashRequest(), 10, [m]) is not None

    def await_intact(self, m):
        """Damage in all members at once would be beyond repair."""
        def is_intact():
            m.restart()
            return self.read_store(m) and m.is_intact()
        tap.wait_until(is_intact, 60, "the repair of " + m.name, pause=0.1)

    def step_clock(self):
        """The clock stays wrong through the faults that follow."""
        for m in self.leader() if self.random.random() < 0.3 else self.some():
            m.set_clock(self.random.choice((0, 3, -3, 600, -600, YEAR, -YEAR)))
        self.lasts(1.0, 2.0)

    # --- what operators do meanwhile ---

    def ask(self, name, request, limit=10, members=None):
        """A call at a member of choice: the answer, or None."""
        from harness.etcd_api import rpc
        m = self.random.choice(members or self.members)
        client = rpc.Client(m.address)
        answer = client.call("etcdserverpb." + name, request, limit)
        client.close()
        if self.o.verbose and isinstance(answer, rpc.Error):
            print("# %s at %s: %s" % (name, m.name, answer), flush=True)
        return None if isinstance(answer, rpc.Error) else answer

    def until(self, name, request_of, members, what, limit=60):
        """Asks until it is done: request_of() is None when it was."""
        end = time.monotonic() + limit * tap.SLOW
        while (request := request_of()) is not None:
            if self.ask(name, request, 10, members) is not None:
                return
            if time.monotonic() > end:
                raise Wrong("%s was not possible within %d s" % (what, limit))
            time.sleep(0.2)

    def members_known(self, members):
        from harness.etcd_api import schema
        answer = self.ask("Cluster/MemberList", schema.pb.MemberListRequest(linearizable=True), 5, members)
        return None if answer is None else {m.peerURLs[0]: m.ID for m in answer.members}

    def replace_member(self):
        """One member loses its data; it is removed, and added anew, while (of
        five) another one is cut off."""
        from harness.etcd_api import schema
        m = self.random.choice(self.members)
        others = [x for x in self.members if x is not m]
        for other in others:  # one that an earlier fault has ended would cost the quorum
            self.await_intact(other)
        m.kill()
        m.forget()
        away = self.random.choice(others) if len(self.members) > 3 else None
        if away is not None:
            self.cut(away, self.random.random() < 0.7, True)
            others.remove(away)

        def removal():
            known = self.members_known(others)
            if known is None:
                return schema.pb.MemberRemoveRequest(ID=1)
            return schema.pb.MemberRemoveRequest(ID=known[m.peer_url]) if m.peer_url in known else None

        def addition():
            known = self.members_known(others)
            return None if known is not None and m.peer_url in known else schema.pb.MemberAddRequest(peerURLs=[m.peer_url])
        self.until("Cluster/MemberRemove", removal, others, "removing a member that is gone")
        if away is not None:
            self.lasts()
            self.wires.heal()  # a voter that is not connected forbids additions
        self.until("Cluster/MemberAdd", addition, others, "adding a member")
        self.start_anew(m)

    @staticmethod
    def start_anew(m):
        """Whoever it asks may be behind, and know it as the one that lost its data:
        then it says so and ends, and is started again."""
        end = time.monotonic() + 60 * tap.SLOW
        while True:
            m.spawn()
            try:
                m.wait_ready(60)
                return
            except tap.Failure:
                if "was in this cluster before" not in m.output() or time.monotonic() > end:
                    raise
                m.reap()
                time.sleep(0.5)

    def compact(self):
        """No watch is further behind than what goes."""
        from harness.etcd_api import schema
        revision = min(w.next for w in self.watchers) - 1 - self.random.choice((0, 50, 1000))
        if revision > 1:
            self.ask("KV/Compact", schema.pb.CompactionRequest(
                revision=revision, physical=self.random.random() < 0.5))

    def defragment(self):
        from harness.etcd_api import schema
        self.ask("Maintenance/Defragment", schema.pb.DefragmentRequest(), 20)

    FAULTS = [kill_one, kill_leader, kill_leader, kill_all, pause, pause, isolate, isolate, one_way, one_way,
              lose_packets, fill_disk, power_cut, failed_sync, replace_member, compact, compact, defragment,
              flip_bits, flip_bits, step_clock, step_clock, slow_link, slow_disk, long_cut, long_stop,
              reload_in_cut]

    # --- a run ---

    def save(self, history, changes):
        """What there is to look at when the judgement was bad."""
        import pickle
        os.makedirs(self.o.keep, exist_ok=True)
        with open(os.path.join(self.o.keep, "history"), "wb") as f:
            pickle.dump((history, changes), f)

    def save_logs(self):
        os.makedirs(self.o.keep, exist_ok=True)
        for m in self.members:
            shutil.copy(m.log, os.path.join(self.o.keep, m.name + ".log"))
        for path in glob.glob(jobs.log_of(self.base, "*")) + glob.glob(os.path.join(self.base, "jobs.err")):
            shutil.copy(path, self.o.keep)

    def form(self):
        cluster.start_together(self.members)

    def start(self):
        self.form()
        os.makedirs(os.path.join(self.members[0].root, "t"), exist_ok=True)
        calls.put(os.path.join(self.members[0].root, "t", "%"), b"first:0:")  # the directory stays
        os.mkdir(os.path.join(self.members[0].root, jobs.FOLDER))
        for number, round_trip in enumerate(self.o.mount_at):
            self.mount_at(round_trip, os.path.join(self.base, "remote%d" % number))

    def mount_at(self, round_trip, base):
        self.relays.append(subprocess.Popen(
            [sys.executable, os.path.join(HERE, "delay_relay.py"), str(round_trip), *(m.address for m in self.members)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        os.makedirs(base)
        self.remotes.append(remote.Remote(base, self.relays[-1].stdout.readline().strip()))
        self.remotes[-1].spawn()
        self.remotes[-1].wait_ready(30)

    def start_workers(self):
        stop = os.path.join(self.base, "stop")
        addresses, roots = [m.address for m in self.members], [m.root for m in self.members]
        kinds = [(workers.ByApi, (n, addresses, self.o.seed * 100 + n)) for n in range(3)]
        kinds += [(workers.ByMount, (n, roots, self.o.seed * 100 + n)) for n in range(3, 6)]
        kinds += [(workers.ByLock, (n, addresses, self.o.seed * 100 + n)) for n in range(6, 9)]
        kinds += [(workers.ByDistantMount, (n, [m.root], self.o.seed * 100 + n)) for n, m in enumerate(self.remotes, 9)]
        self.paths = [os.path.join(self.base, "history-%d" % i) for i in range(len(kinds))]
        self.pids = [calls.in_child(workers.work, kind, arguments, stop, path, self.o.think / 1000, bool(self.remotes))
                     for (kind, arguments), path in zip(kinds, self.paths)]
        # An old release may let a job run on without its lock.
        self.runners = [calls.in_child(jobs.run, self.base, lock, m, ",".join(addresses), stop, self.o.seed)
                        for lock in jobs.LOCKS for m in self.members if m.binary is None]
        return stop

    def collect(self, stop):
        import pickle
        open(stop, "w").close()
        history, slowest = [], 0.0
        end = time.monotonic() + 20 * tap.SLOW
        for pid, path in zip(list(self.pids), self.paths):
            while not os.path.exists(path) and time.monotonic() < end:
                time.sleep(0.02)
            if not os.path.exists(path):
                self.hung.append("worker %d hangs in a call" % pid)
                os.kill(pid, signal.SIGKILL)
                continue
            os.waitpid(pid, 0)
            self.pids = [p for p in self.pids if p != pid]
            with open(path, "rb") as f:
                calls_made, took = pickle.load(f)
            history += calls_made
            slowest = max(slowest, took)
        return history, slowest

    def await_jobs(self):
        """No job stays paused, and none waits for a lock that nobody holds."""
        def have_ended():
            self.runners = [pid for pid in self.runners if os.waitpid(pid, os.WNOHANG)[0] == 0]
            return not self.runners
        tap.wait_until(have_ended, 4 * LOCK_LASTS, "the end of the jobs", pause=0.1)
        tap.wait_until(lambda: not jobs.paused(self.base), LOCK_LASTS, "the end of all pauses", pause=0.1)

    def heal(self):
        self.wires.heal()
        for m in self.members:
            m.set_clock(0)
            if not m.alive():
                m.restart()
        for m in self.members:
            m.wait_ready(60)
            self.await_intact(m)

    def agree(self):
        def same():
            try:
                revisions = {calls.revision(m.root) for m in self.members}
            except OSError:
                return None
            return revisions.pop() if len(revisions) == 1 else None
        return tap.wait_until(same, 60, "one revision on all members", pause=0.05)

    def appended(self):
        """The lines of each file that was appended to."""
        files, folder = {}, os.path.join(self.random.choice(self.members).root, "t")
        prefix = workers.APPENDED.split("%")[0]
        for name in os.listdir(folder):
            if name.startswith(prefix):
                text = calls.read(os.path.join(folder, name)).decode()
                files[name] = text.split("\n")
                if files[name].pop() != "":
                    raise Wrong("%s ends within a line: %r" % (name, text[-60:]))
        return files

    def trouble(self, end):
        while time.monotonic() < end:
            fault = self.random.choice(self.chosen)
            name = fault.__name__.replace("_", " ")
            self.faults[name] = self.faults.get(name, 0) + 1
            if self.o.verbose:
                print("# %s" % name, flush=True)
            fault(self)
            time.sleep(self.random.uniform(0.2, 1.5))

    def run(self):
        self.start()
        stop = self.start_workers()  # forks: before there are threads
        watchers = [Watcher([m.address for m in self.members], self.o.seed * 7 + i) for i in range(2)]
        self.watchers = watchers
        for w in watchers:
            w.start()
        began = time.monotonic()
        self.trouble(began + self.o.seconds)
        self.heal()
        time.sleep(2)
        history, slowest = self.collect(stop)
        self.await_jobs()
        for lock in jobs.LOCKS:
            judge_jobs(lock, jobs.events(self.base, lock))
        self.agree()
        calls.put(os.path.join(self.members[0].root, "t", "last"), b"last:0:")  # the jobs' revisions are not watched
        for w in watchers:
            tap.wait_until(lambda: w.wrong or any(change[1:] == ("last", "last") for change in w.changes), 30,
                           "a watch that has all revisions", pause=0.1)
            w.stop = True
            w.join(30)
            if w.wrong:
                raise Wrong(w.wrong)
        changes = watchers[0].changes
        if changes != watchers[1].changes:
            raise Wrong("two watches of the same differ")
        if self.o.keep:
            self.save(history, changes)
        holds = [h for h in history if isinstance(h, Hold)]
        judge([c for c in history if isinstance(c, Call)],
              [c for c in changes if c[1] in workers.KEYS])
        judge_appends([a for a in history if isinstance(a, Append)], self.appended())
        judge_locks(holds, changes, workers.LOCK, workers.GUARDED)
        for m in self.members:
            if b"alarm CORRUPT" in calls.read(m.log):
                raise Wrong("%s has seen the alarm CORRUPT" % m.name)
        if self.hung:
            raise Wrong("; ".join(self.hung))
        return history, slowest, time.monotonic() - began


class WitnessTorture(Torture):
    """Two members, and a distant witness that fails too. The faults of Torture cut only the link between the members."""

    MEMBER = EnrolledMember

    def __init__(self, options):
        super().__init__(options)
        self.witness = witnessed.FaultyWitness(os.path.join(self.base, "witness"), self.wires)
        self.nodes = [*self.members, self.witness]

    def make_wires(self):
        return Wires(3, witnessed.WITNESS_ROUND_TRIP_MS, distant=witnessed.WITNESS)

    def form(self):
        witnessed.form(*self.members, self.witness)

    def close(self):
        self.witness.close()
        super().close()

    def save_logs(self):
        super().save_logs()
        shutil.copy(self.witness.log, os.path.join(self.o.keep, "witness.log"))

    def drop(self, directions):
        """Drops the packets of these pairs of a sender and a receiver, and no others."""
        for to in self.nodes:
            self.wires.filter(to.number, [self.wires.from_node(a.number) for a, b in directions if b is to])

    def kill_witness(self):
        self.kill([self.witness])

    def kill_two(self):
        self.kill(self.random.sample(self.nodes, 2))

    def kill_three(self):
        self.kill(self.nodes)

    def kill_in_turn(self):
        """The second one dies while it works alone. The first returns before it, and must not lead."""
        first, second = self.random.sample(self.members, 2)
        for step in first.kill, second.kill, first.restart, second.restart:
            step()
            self.lasts(1.5, 4.0)

    def pause_witness(self):
        """A member dies meanwhile in half of the cases, so the witness gets requests that are out of date."""
        pid = self.witness.server()
        if pid is None:
            return
        os.kill(pid, signal.SIGSTOP)
        if self.random.random() < 0.5:
            self.kill_one()
        self.lasts()
        os.kill(pid, signal.SIGCONT)

    def cut_node_off(self):
        """Any of the three loses both links. In a third of the cases, that outlasts a lock."""
        node = self.random.choice(self.nodes)
        self.drop([pair for pair in itertools.permutations(self.nodes, 2) if node in pair])
        if self.random.random() < 1 / 3:
            self.lasts_as_long_as_a_lock()
        self.lasts()
        self.wires.heal()

    def shift_cuts(self):
        """Each direction of each link fails at random, four times in a row."""
        for _ in range(4):
            self.drop([pair for pair in itertools.permutations(self.nodes, 2) if self.random.random() < 0.4])
            self.lasts(0.5, 3.0)
        self.wires.heal()

    def reload_in_cut(self):
        m = self.holder()
        self.cut(m, True, True)
        self.lasts(LOCK_LASTS - 5, LOCK_LASTS + 3)
        # A lone leader refuses a reload unless the witness would elect it again.
        if m.alive() and m.is_ready() and (witnessed.is_ready(m) or not witnessed.leads_alone(m)):
            m.reload()
        self.lasts()
        self.wires.heal()

    def rest(self):
        """Lets a lone leader return to ordinary terms, which takes longer after each relapse."""
        end = time.monotonic() + 40
        while time.monotonic() < end and not all(map(witnessed.is_in_step, self.members)):
            time.sleep(0.2)

    # Certificates rule out steps of the clocks, and a replacement would need authentication.
    FAULTS = [Torture.kill_one, Torture.kill_leader, Torture.kill_leader, Torture.kill_all, Torture.pause, Torture.pause,
              Torture.isolate, Torture.one_way, Torture.lose_packets, Torture.power_cut, Torture.failed_sync,
              Torture.slow_disk, Torture.compact, Torture.long_cut, Torture.long_stop, reload_in_cut, kill_witness, kill_two,
              kill_three, kill_in_turn, pause_witness, cut_node_off, cut_node_off, shift_cuts, shift_cuts, *[rest] * 6]

    def heal(self):
        self.witness.restart()
        super().heal()


def report(t, history, slowest, took):
    by = {}
    holds = [h for h in history if isinstance(h, Hold)]
    for c in history:
        by[c.state] = by.get(c.state, 0) + 1
    writes = [state for h in holds for _, state, _ in h.writes]
    print("# %d operations on %d members in %.0f s: %s; slowest call %.1f s"
          % (len(history), t.o.members, took, ", ".join("%d %s" % (n, s) for s, n in sorted(by.items())), slowest))
    print("# the lock: taken %d times of %d, with %d writes under it, of which %d came after it was lost"
          % (sum(h.state == "ok" for h in holds), len(holds), len(writes), writes.count("never")))
    for lock in jobs.LOCKS:
        events = jobs.events(t.base, lock)
        ran = {job for event, job, _ in events if event == "step"}
        print("# %s: %d jobs ran, of which %d failed or were killed"
              % (lock, len(ran), sum(event == "failure" and job in ran for event, job, _ in events)))
    print("# %d faults: %s" % (sum(t.faults.values()), ", ".join(
        "%d %s" % (n, f) for f, n in sorted(t.faults.items()))))
    for m, round_trip in zip(t.remotes, t.o.mount_at):
        reads = [c.end - c.begin for c in history if isinstance(c, Call) and (c.where, c.kind, c.state) == (m.root, "read", "ok")]
        print("# the mount %d ms away: %d reads, of which %d took no round trip"
              % (round_trip, len(reads), sum(ns < round_trip * 1e6 for ns in reads)))
    if t.o.witness:
        print("# terms that the witness granted: " + ", ".join(
            "%d to %s" % (calls.read(m.log).count(witnessed.LEADS_ALONE), m.name) for m in t.members))
    print("# %d stores were repaired" % sum(calls.read(m.log).count(b"the previous store is kept") for m in t.members))


def main():
    flags = argparse.ArgumentParser()
    flags.add_argument("--minutes", type=float)
    flags.add_argument("--seconds", type=float, default=60)
    flags.add_argument("--members", type=int, default=3, choices=(3, 5))
    flags.add_argument("--seed", type=int, default=tap.SEED)
    flags.add_argument("--round-trip", type=int, default=0, metavar="MS", help="delay the packets between members")
    flags.add_argument("--mbit", type=int, default=0, metavar="N", help="limit each link between members to N Mbit/s")
    flags.add_argument("--mount-at", type=int, action="append", default=[], metavar="MS",
                       help="add a remote mount with this round trip")
    flags.add_argument("--old", type=os.path.abspath, metavar="PROGRAM", help="run this keelfs on every second member")
    flags.add_argument("--think", type=int, default=0, metavar="MS", help="let each worker rest between its calls")
    flags.add_argument("--witness", action="store_true", help="run two members and a distant witness")
    flags.add_argument("--tap", action="store_true")
    flags.add_argument("--keep", metavar="DIR", help="the histories and the members' logs go there")
    flags.add_argument("--only", action="append", choices=sorted({f.__name__ for f in Torture.FAULTS + WitnessTorture.FAULTS}),
                       help="these faults and no others")
    flags.add_argument("--verbose", action="store_true")
    o = flags.parse_args()
    if o.witness and (o.members != 3 or o.round_trip or o.mbit or o.old):
        flags.error("--witness cannot be combined with --members, --round-trip, --mbit or --old")
    o.members = 2 if o.witness else o.members
    tap.start_clock()
    o.seconds = o.minutes * 60 if o.minutes else o.seconds
    if o.tap:
        print("TAP version 13\n1..1", flush=True)
    replay = "./dev torture --seed %d --seconds %g" % (o.seed, o.seconds)
    replay += " --witness" if o.witness else " --members %d" % o.members
    replay += " --round-trip %d" % o.round_trip if o.round_trip else ""
    replay += " --mbit %d" % o.mbit if o.mbit else ""
    replay += " --think %d" % o.think if o.think else ""
    replay += "".join(" --mount-at %d" % ms for ms in o.mount_at)
    replay += " --old " + o.old if o.old else ""
    try:
        if os.geteuid() != 0:
            raise tap.Skip("namespaces and loop devices need root")
        for program in ("flock", "ip", "tc", "nft", "nsenter", "strace", "mkfs.ext4"):
            rig.need_program(program)
        if not FAKETIME:
            raise tap.Skip("libfaketime is not installed")
        try:
            from harness.etcd_api import rpc  # noqa: F401
        except ImportError:
            raise tap.Skip("python3-grpcio is not installed (%s)" % sys.executable)
        rig.need_fuse()
        t = WitnessTorture(o) if o.witness else Torture(o)
    except tap.Skip as reason:
        print("ok 1 - torture # SKIP %s" % reason)
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # and leaves nothing behind
    try:
        done = t.run()
        report(t, *done)
        print("ok 1 - torture")
        return 0
    except (Wrong, tap.Failure) as wrong:
        print("not ok 1 - torture")
        print("# %s\n# again (as far as processes repeat): %s" % (str(wrong).replace("\n", "\n# "), replay))
        for m in t.members:
            print("# the end of %s's log:\n#   %s" % (m.name, "\n#   ".join(m.output()[-1200:].splitlines())))
        return 1
    finally:
        if o.keep:
            t.save_logs()
        t.close()


if __name__ == "__main__":
    sys.exit(main())
