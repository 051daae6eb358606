#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real read_lease" tier=ci seconds=900
"""Members that serve linearizable reads locally under read leases, and the effect on writers and readers when a
holder vanishes, pauses or stops."""

import contextlib
import os
import re
import signal
import threading
import time

from harness import cluster, h2, metrics, release, rig, served, tap
from harness.tap import expect, expect_equal, test

READS = 200
PAUSE = 5.0  # the most seconds that writes may wait after a lease holder has vanished


class Client:
    """One connection to a member, one call after the other."""

    def __init__(self, member):
        self.link = h2.Connection(int(member.url.rsplit(":", 1)[1])).greet()

    def put(self, number):
        answer = self.link.unary(h2.PUT, h2.bytes_field(1, b"k") + h2.bytes_field(2, b"v%d." % number))
        expect(answer, "a put was refused")

    def ask(self):
        """Sends a get without waiting for its response."""
        stream, self.link.next = self.link.next, self.link.next + 2
        self.link.send(h2.call(stream, h2.RANGE, h2.bytes_field(1, b"k")))
        return stream

    def get(self, stream=None):
        answer = self.link.answer(self.ask() if stream is None else stream)
        return int(re.search(rb"v(\d+)\.", answer).group(1))


def members_with(base, *flags):
    """One member for each list of flags."""
    members = cluster.members_of(base, len(flags))
    for member, own in zip(members, flags):
        member.arguments = [*member.arguments, *own]
    return members


def three_members(base):
    return cluster.running(cluster.members_of(base, 3))


def roles(members):
    """The leader and the others."""
    def leader():
        return next((m for m in members if m.alive() and metrics.samples(m.url)["etcd_server_is_leader"]), None)
    first = tap.wait_until(leader, 20, "a leader")
    return first, [m for m in members if m is not first]


def warm(clients, member):
    """Reads until the member has a lease."""
    def has():
        for client in clients:
            client.get()
        return metrics.samples(member.url)["keelfs_read_lease_held"]
    tap.wait_until(has, 60, "a read lease", pause=0.01)


class Writer(threading.Thread):
    """Puts consecutive numbers, and records the longest time between two puts."""

    def __init__(self, member):
        super().__init__(daemon=True)
        self.client, self.number, self.longest, self.ends = Client(member), 0, 0.0, False
        self.client.put(0)
        self.start()

    def run(self):
        last = time.monotonic()
        while not self.ends:
            self.client.put(self.number + 1)
            self.number += 1
            now = time.monotonic()
            self.longest, last = max(self.longest, now - last), now

    def end(self):
        self.ends = True
        self.join(60 * tap.SLOW)
        expect(not self.is_alive(), "a put hangs")


@test(limit=120)
def every_member_answers_reads_itself(base):
    """Each member also shows at once what was written through any other."""
    with three_members(base) as members:
        clients = [Client(m) for m in members]
        clients[0].put(0)
        for m in members:
            def all_alone(m=m):
                warm(clients, m)
                before = metrics.samples(m.url)["keelfs_read_lease_reads_total"]
                for _ in range(READS):
                    clients[members.index(m)].get()
                return metrics.samples(m.url)["keelfs_read_lease_reads_total"] == before + READS
            tap.wait_until(all_alone, 60, "%d reads in a row that nobody was asked about" % READS)
        for number in range(1, READS):
            clients[number % 3].put(number)
            for client in clients:
                expect_equal(client.get(), number, "a member's answer after the write")


@test(limit=120)
def nobody_answers_by_a_lease_beside_one_who_counts_otherwise(base):
    """One member has leases off, or would read for longer than the leader waits for it."""
    for name, flags in (("off", ["--read-leases=false"]),
                        ("slow", ["--heartbeat-interval=200", "--election-timeout=2000"])):
        os.mkdir(os.path.join(base, name))
        members = members_with(os.path.join(base, name), [], [], flags)
        with cluster.running(members):
            clients = [Client(m) for m in members]
            clients[0].put(7)
            end = time.monotonic() + 2
            while time.monotonic() < end:
                expect_equal([client.get() for client in clients], [7, 7, 7], "what was written")
            expect_equal([metrics.samples(m.url)["keelfs_read_lease_reads_total"] for m in members[:2]], [0, 0], name)


@test(limit=120, needs=("etcdctl",))
def members_that_join_or_are_restored_have_them_too(base):
    saved = os.path.join(base, "saved")
    first, second = cluster.members_of(base, 2)
    first.arguments += ["--initial-cluster", "n1=" + first.peer_url]
    second.arguments += ["--initial-cluster-state", "existing"]
    with cluster.running([first]), contextlib.closing(second):
        Client(first).put(1)
        served.ctl(first, "member", "add", "n2", "--peer-urls", second.peer_url)
        second.start(30)
        warm([Client(second)], second)
        served.ctl(second, "snapshot", "save", saved)
    restored, = cluster.members_of(os.path.join(base, "restored"), 1)
    code, _, errors = served.keelfs("snapshot", "restore", saved, "--data-dir", restored.data, "--name", "n1",
                                    "--initial-cluster", restored.initial_cluster,
                                    "--initial-advertise-peer-urls", restored.peer_url)
    expect_equal(code, 0, "snapshot restore: " + errors)
    with cluster.running([restored]):
        warm([Client(restored)], restored)


@test(limit=600, soak=release.IN_SOAK)
def a_cluster_of_the_second_release_has_them_only_with_the_flag(base):
    """Each member has another spelling of the flag."""
    old = release.build("0.2.0")
    members = cluster.members_of(base, 3)
    for m in members:
        m.binary = old

    def restart(*flags):
        for m, own in zip(members, flags):
            m.kill()
            m.binary, m.arguments = None, [*m.arguments, *own]
        cluster.start_together(members)
    with cluster.running(members):
        restart([], [], [])
        Client(members[0]).put(1)
        expect(not any("keelfs_read_lease_held" in metrics.samples(m.url) for m in members), "the upgrade turned them on")
        restart(["--read-leases"], ["--experimental-read-leases"], ["--feature-gates=ReadLeases=true"])
        for m in members:
            warm([Client(m)], m)


@test(limit=120)
def writes_wait_shortly_for_a_member_that_was_killed(base):
    with three_members(base) as members:
        leader, (victim, _) = roles(members)
        writer = Writer(leader)
        reader = Client(victim)
        warm([reader], victim)
        writer.longest = 0.0
        victim.kill()
        at = writer.number
        tap.wait_until(lambda: writer.number > at + 20, PAUSE, "a write after a member was killed")
        writer.end()
        tap.note("the longest time without a write: %.3f s" % writer.longest)


@test(limit=180)
def who_slept_shows_nothing_old(base):
    """The steps: SIGSTOP, a write that waits until the lease expires, a read on a connection opened earlier, and
    SIGCONT."""
    with three_members(base) as members:
        leader, (sleeper, _) = roles(members)
        writer, reader = Client(leader), Client(sleeper)
        for number in range(3 if tap.SOAK else 1):  # a member that delayed writes gets no lease for some seconds
            writer.put(2 * number)
            warm([reader], sleeper)
            os.kill(sleeper.pid, signal.SIGSTOP)
            try:
                early = reader.ask()
                writer.put(2 * number + 1)
                late = reader.ask()
            finally:
                os.kill(sleeper.pid, signal.SIGCONT)
            expect(reader.get(early) >= 2 * number, "an answer older than the question")
            expect_equal(reader.get(late), 2 * number + 1, "what was read after the write")


@test(limit=180, soak="measures pauses between writes")
def writes_do_not_wait_for_a_member_that_stops(base):
    """A stopping member returns its lease. A busy machine may delay a write, so only one of several stops must cost
    less than the shortest remainder of a lease."""
    with three_members(base) as members:
        leader, (goes, _) = roles(members)
        pauses = []
        while not pauses or pauses[-1] > 0.15:
            expect(len(pauses) < 8, "each stop held writes up: %s" % pauses)
            writer = Writer(leader)
            warm([Client(goes)], goes)
            writer.longest = 0.0
            goes.stop()
            at = writer.number
            tap.wait_until(lambda at=at, writer=writer: writer.number > at + 20, 30, "writes after a member stopped")
            writer.end()
            pauses.append(writer.longest)
            goes.start()
        tap.note("the longest time without a write, for each stop: %s" % ["%.3f" % p for p in pauses])


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
