#!/usr/bin/python3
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

from harness import gateway, h2, handover, rig, tap
from harness.stopping import GRACE, Member
from harness.tap import expect, test

WINDOW = 1 << 30
ANY_STREAM = 2**31 - 1
CLIENTS = 4


class Client:
    """Sends puts beside some downloads, and reads nothing for a random time."""

    def __init__(self, member, number, chance):
        self.link, self.number = member.connect(), number
        self.link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        self.streams = itertools.count(self.link.next, 2)
        self.sent, self.answered, self.limits = set(), set(), [ANY_STREAM]
        self.is_full = number == 0 or chance.random() < 0.6
        self.reads_at = GRACE * chance.uniform(1.3 if number == 0 else 0, 2.5)
        self.link.send(h2.frame(h2.SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW))
                       + h2.frame(h2.WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW)))
        for _ in range(8 if self.is_full else chance.randrange(2)):
            self.link.send(h2.call(next(self.streams), h2.RANGE, h2.bytes_field(1, b"large")))
        self.unsent, self.is_open = b"", True

    def put(self, chance):
        """The end of a request may be left for the next call, so that GOAWAY can come at any byte."""
        stream = next(self.streams)
        request = h2.call(stream, h2.PUT, h2.bytes_field(1, b"put/%d/%d/" % (self.number, stream)))
        cut = chance.choice((len(request), chance.randrange(len(request))))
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
    clients = [Client(member, number, chance) for number in range(CLIENTS)]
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
        where = "SEED=%d, %s, client %d, GOAWAY %s: " % (tap.SEED, os.path.basename(member.base), client.number, client.limits[1:])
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
        with contextlib.closing(Member(base + "/" + name, has_tls, how)) as member:
            refused.append(run(member, random.Random("%d-%s" % (tap.SEED, name))))
    tap.note("puts that were refused behind full sockets: %s" % refused)
    tap.expect_timely(any(refused), "no put came after a last GOAWAY")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
