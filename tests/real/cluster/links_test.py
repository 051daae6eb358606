#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real links" tier=quick seconds=240 release=timing
"""Connections between members that are slow, late or lose data. Each member is reached through a proxy that the test
controls."""

import socket
import threading
import time

from harness import calls, cluster, rig, tap
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, test

ELECTION = cluster.ELECTION


class Proxy:
    """Accepts connections at once, and delivers their data when the member listens, as container runtimes and tunnels
    do. `spoil` may alter the data sent to the member."""

    def __init__(self, port: int, to: int) -> None:
        self.to = to
        self.passes = 1 << 30  # connections still allowed through; later ones wait
        self.spoil = None
        self.listener = socket.create_server(("127.0.0.1", port), backlog=64)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            here, _ = self.listener.accept()
            threading.Thread(target=self.carry, args=(here,), daemon=True).start()

    def carry(self, here: socket.socket) -> None:
        self.passes -= 1
        while self.passes < 0:
            time.sleep(0.01)
        while True:
            try:
                there = socket.create_connection(("127.0.0.1", self.to))
                break
            except OSError:
                time.sleep(0.02)
        threading.Thread(target=self.pump, args=(there, here, False), daemon=True).start()
        self.pump(here, there, True)

    def pump(self, source: socket.socket, target: socket.socket, is_to_member: bool) -> None:
        try:
            while data := source.recv(1 << 16):
                spoil = self.spoil
                if is_to_member and spoil is not None:
                    data = spoil(data)
                target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass


class Proxied(cluster.Cluster):
    """Each member is behind a proxy. The test starts them."""

    def __init__(self, base: str) -> None:
        super().__init__(base, options=cluster.patient(), arguments=["--listen-client-urls", ""])
        self.proxies = []
        for m, hidden in zip(self.members, free_ports(3)):
            m.set_flag("--listen-peer-urls", "http://127.0.0.1:%d" % hidden)
            self.proxies.append(Proxy(m.peer_port, hidden))

    def __enter__(self) -> "Proxied":
        return self

    def proxy_of(self, member: Member) -> Proxy:
        return self.proxies[self.members.index(member)]


def took(call, *arguments) -> float:
    began = tap.clock()
    call(*arguments)
    return tap.clock() - began


@test(limit=90)
def members_that_start_together_do_not_wait_for_each_other(base):
    """Each member asks the others whether it has run before. Behind such a proxy, none got a response until it
    listened itself."""
    with Proxied(base) as g:
        for what in "first", "later":
            seconds = g.start()
            tap.note("%s start: all ready after %.2f s" % (what, seconds))
            tap.expect_timely(seconds < 4 * ELECTION * tap.SLOW, "the %s start took %.2f s" % (what, seconds))
            for m in g.members:
                m.kill()


@test(limit=90)
def a_write_waits_for_the_way_to_the_leader(base):
    """A member receives from the leader, but its own connections are delayed."""
    with Proxied(base) as g:
        late = g.members[2]
        g.start(g.members[:2])
        for p in g.proxies[:2]:
            p.passes = 1  # for its query whether it has run before
        late.spawn()
        time.sleep(2.5)
        expect(not late.is_ready(), "it was ready before the others could hear its name")
        for p in g.proxies[:2]:
            p.passes = 1 << 30
        late.wait_ready(10)
        seconds = took(calls.put, late.root + "/first", b"1")
        tap.expect_timely(seconds < 2 * ELECTION * tap.SLOW, "its first write took %.2f s" % seconds)


@test(limit=120)
def a_connection_that_lost_bytes_heals_with_what_was_on_it(base):
    """The rest of a frame never arrives, but heartbeats do."""
    with Proxied(base) as g:
        g.start()
        for to_leader, value in ((True, b"a" * 50000), (False, b"b" * 50000)):
            leader, (follower, _) = g.followers()
            victim = leader if to_leader else follower
            lost = []

            def spoil(data, lost=lost):
                if len(data) > 8000 and not lost:
                    lost.append(len(data) - 4000)
                    return data[:4000]
                return data
            g.proxy_of(victim).spoil = spoil
            seconds = took(calls.put, follower.root + "/large", value)
            expect(lost, "nothing was lost")
            tap.note("%d bytes to the %s were lost: %.2f s" % (
                lost[0], "leader" if victim is leader else "follower", seconds))
            tap.expect_timely(seconds < 3 * ELECTION * tap.SLOW, "the write took %.2f s" % seconds)
            expect(calls.read(follower.root + "/large") == value, "the value is another")
            g.agree()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
