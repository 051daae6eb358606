#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd goaway" tier=ci seconds=600
"""No request that a GOAWAY calls unprocessed has any effect, however long that frame waits to be sent (RFC 9113, 6.8)."""

import contextlib
import ctypes
import itertools
import os
import random
import re
import signal
import socket
import struct
import time

from harness import cluster, gateway, h2, handover, rig, tap
from harness.member import Member
from harness.stopping import GRACE, PATIENCE, StoppingMember
from harness.tap import expect, test

WINDOW = 1 << 30
ANY_STREAM = 2**31 - 1
FULL = 8  # so many downloads fill a socket


class Client:
    """Sends puts beside some downloads, and reads nothing until `reads_at` seconds after the signal."""

    def __init__(self, member, number, downloads=0, reads_at=0):
        self.link, self.number = member.connect(), number
        self.link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        self.streams = itertools.count(self.link.next, 2)
        self.sent, self.answered, self.limits = set(), set(), [ANY_STREAM]
        self.is_full, self.reads_at = downloads == FULL, reads_at
        self.link.send(h2.frame(h2.SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW))
                       + h2.frame(h2.WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW)))
        for _ in range(downloads):
            self.link.send(h2.call(next(self.streams), h2.RANGE, h2.bytes_field(1, b"large")))
        self.unsent, self.is_open = b"", True

    def put(self, chance=None):
        """The end of a request may be left for the next call, so that GOAWAY can come at any byte."""
        stream = next(self.streams)
        request = h2.call(stream, h2.PUT, h2.bytes_field(1, b"put/%d/%d/" % (self.number, stream)))
        cut = chance.choice((len(request), chance.randrange(len(request)))) if chance else len(request)
        self.link.send(self.unsent + request[:cut])
        self.unsent = request[cut:]
        self.sent.add(stream)

    def read(self):
        """Reads what has arrived."""
        self.link.send(self.unsent)
        self.unsent = b""
        self.link.socket.settimeout(0.002)
        with contextlib.suppress(TimeoutError):
            while self.is_open:
                data = self.link.socket.recv(1 << 16)
                self.link.buffer += data
                self.is_open = bool(data)
                self.take_frames()

    def take_frames(self):
        while len(self.link.buffer) >= 9 + int.from_bytes(self.link.buffer[:3], "big"):
            kind, _, stream, payload = self.link.read()
            if kind == h2.GOAWAY:
                self.limits.append(int.from_bytes(payload[:4], "big"))
            elif kind == h2.DATA and stream in self.sent:
                self.answered.add(stream)

    def step(self, elapsed, chance):
        try:
            if len(self.limits) == 1:
                self.put(chance)
            if elapsed > self.reads_at:
                self.read()
        except (h2.Closed, OSError):
            self.is_open = False


def stored_puts(member):
    with contextlib.suppress(h2.Closed, OSError), contextlib.closing(member.connect()) as link:
        return link.unary(h2.RANGE, h2.bytes_field(1, b"put/") + h2.bytes_field(2, b"put0"))


def run(member, chance):
    """Checks one stop or reload. Returns the number of puts that were refused behind a full socket."""
    member.start()
    gateway.put(member, "large", bytes(1000000))
    clients = [Client(member, 0, FULL, GRACE * chance.uniform(1.3, 2.5))]
    clients += [Client(member, n, chance.choice((0, 1, FULL, FULL)), GRACE * chance.uniform(0, 2.5)) for n in (1, 2, 3)]
    unfinished = member.connect()  # makes the member wait as long as it may
    unfinished.send(h2.call(3, h2.PUT, h2.bytes_field(1, b"k"))[:-1])
    member.signal()
    while any(client.is_open for client in clients):
        for client in clients:
            if client.is_open:
                client.step(time.monotonic() - member.began, chance)
        time.sleep(chance.uniform(0, 0.02))
    if member.how == signal.SIGTERM:
        member.reap()
        member.start()
    else:
        handover.adopt(member)
    listing, refused = tap.wait_until(lambda: stored_puts(member), 30, "a list of the puts"), 0
    for client in clients:
        stored = {int(stream) for stream in re.findall(rb"put/%d/(\d+)/" % client.number, listing)}
        unprocessed = {stream for stream in client.sent if stream > client.limits[-1]}
        where = "SEED=%d, %s, client %d, GOAWAY %s: " % (tap.SEED, member.base, client.number, client.limits[1:])
        expect(not stored & unprocessed, where + "streams %s were committed" % sorted(stored & unprocessed))
        expect(client.answered <= stored, where + "streams %s were lost" % sorted(client.answered - stored))
        expect(client.limits == sorted(client.limits, reverse=True), where + "the last stream has increased")
        refused += len(unprocessed) if client.is_full else 0
        client.link.close()
    unfinished.close()
    return refused


@test(limit=300)
def a_put_that_a_goaway_refuses_has_no_effect(base):
    ctypes.CDLL(None).prctl(handover.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    rounds = itertools.product(range(8 if tap.SOAK else 1), (False, True), (signal.SIGTERM, signal.SIGUSR2))
    refused = []
    for number, has_tls, how in rounds:
        name = "%d-%s-%s" % (number, "tls" if has_tls else "plain", how.name)
        with contextlib.closing(StoppingMember(base + "/" + name, has_tls, how)) as member:
            refused.append(run(member, random.Random("%d-%s" % (tap.SEED, name))))
    tap.note("puts that were refused behind full sockets: %s" % refused)
    tap.expect_rate(any(refused), "no put came after a last GOAWAY")


@contextlib.contextmanager
def one_of_two_members(base, has_tls):
    os.mkdir(base)
    with contextlib.closing(StoppingMember(base + "/first", has_tls, signal.SIGTERM)) as first, \
            contextlib.closing(Member(base, (), name="s2").serve_clients()) as second:
        for member in cluster.introduce([first, second]):
            member.spawn()
        first.wait_ready()
        yield first


@test(limit=120, soak="the client must read without a pause")
def every_put_behind_a_slow_download_is_answered_or_refused(base):
    keys = h2.bytes_field(1, b"v") + h2.bytes_field(2, b"w")
    from_revision_1 = b"\x18\x01"
    downloads = {"list": h2.call(3, h2.RANGE, keys), "watch": h2.call(3, h2.WATCH, h2.bytes_field(1, keys + from_revision_1))}
    for (name, download), has_tls in zip(downloads.items(), (False, True)):
        with one_of_two_members(base + "/" + name, has_tls) as member:
            for n in range(12):
                gateway.put(member, "v%d" % n, bytes(1000000))
            client, received = Client(member, 0), 0
            next(client.streams)
            client.link.send(download)
            while client.link.read()[0] != h2.DATA:
                pass
            member.signal()
            with contextlib.suppress(h2.Closed, OSError):
                while data := client.link.socket.recv(1 << 14):
                    if len(client.limits) == 1:
                        client.put()
                    client.link.buffer += data
                    client.take_frames()
                    received += len(data)
                    time.sleep(max(0, member.began + received / 2e6 - time.monotonic()))  # 16 Mbit/s
            unknown = {stream for stream in client.sent - client.answered if stream <= client.limits[-1]}
            expect(client.sent and not unknown, "%d of %d puts behind a %s failed" % (len(unknown), len(client.sent), name))


def expect_no_wait_for_download(member, is_done):
    member.start()
    gateway.put(member, "large", bytes(1000000))
    client = Client(member, 0)
    client.link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 15)
    for _ in range(FULL):
        client.link.send(h2.call(next(client.streams), h2.RANGE, h2.bytes_field(1, b"large")))
    member.signal()
    client.put()
    received = 0
    while not is_done():
        with contextlib.suppress(OSError):
            received += len(client.link.socket.recv(1 << 15))
        time.sleep(max(0.005, member.began + received / 1e6 - time.monotonic()))  # 8 Mbit/s
    closed = time.monotonic() - member.began
    if member.how == signal.SIGUSR2:
        handover.adopt(member)
    tap.note("the port was closed for %.1f s" % closed)
    expect(closed < PATIENCE + 3, "the member waited for the download")


@test(limit=120, soak="it measures how long the port is closed")
def a_slow_download_does_not_prolong_a_reload(base):
    ctypes.CDLL(None).prctl(handover.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    with contextlib.closing(StoppingMember(base + "/member", False, signal.SIGUSR2)) as member:
        expect_no_wait_for_download(member, lambda: stored_puts(member))


@test(limit=120, soak="it measures how long the port is closed")
def a_slow_download_does_not_prolong_the_stop_of_a_single_member(base):
    with contextlib.closing(StoppingMember(base + "/member", False, signal.SIGTERM)) as member:
        expect_no_wait_for_download(member, lambda: not member.alive())


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
