#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real hostile" tier=ci seconds=180 greedy
"""Clients that mean harm, on the client port of a real node: each gets a proper
status or a closed connection, memory stays bounded, and somebody else's calls
go on as if nothing happened (the p99 beside each attack is printed)."""

import os
import random
import select
import socket
import struct
import time
import urllib.request

from harness import h2, rig, tap
from harness.member import Member
from harness.tap import expect, note, test

SECONDS = 1.0 if tap.SOAK else 0  # of each attack, at least
P99_MAX_MS = 250  # far above what it is; the machine may be busy
GROWTH_MAX_MIB = 300


def started(base):
    server = Member(base, mounts=()).serve_clients()
    server.start()
    return server


def memory_mib(server, name="VmRSS"):
    with open("/proc/%d/status" % server.pid) as f:
        for line in f:
            if line.startswith(name + ":"):
                return int(line.split()[1]) / 1024


def growth_max_mib(server):
    """Sanitizers keep freed memory."""
    with open("/proc/%d/maps" % server.pid) as f:
        return GROWTH_MAX_MIB * (tap.SLOW if "san.so" in f.read() else 1)


def open_files(server):
    return len(os.listdir("/proc/%d/fd" % server.pid))


def quantile(values, q):
    values = sorted(values)
    return values[min(len(values) - 1, int(q * len(values)))] * 1000


def in_background(attack, port, steps):
    """Runs an attack in a process of its own, for so many steps and SECONDS. Returns its pid,
    and a pipe that becomes readable when it has ended."""
    ended, running = os.pipe()
    pid = os.fork()
    if pid == 0:
        end = time.monotonic() + SECONDS

        def goes_on():
            nonlocal steps
            steps -= 1
            return steps >= 0 or time.monotonic() < end
        try:
            random.seed(tap.SEED)
            while goes_on():
                try:
                    attack(port, goes_on)
                except (h2.Closed, OSError):
                    pass
            os._exit(0)
        finally:
            os._exit(1)
    os.close(running)
    return pid, ended


def normal_client(port, goes_on=lambda: False):
    """Reads and writes a key, ten times at least; the seconds each call took."""
    connection = h2.Connection(port)
    put = h2.bytes_field(1, b"/normal") + h2.bytes_field(2, b"value")
    took = []
    while len(took) < 20 or goes_on():
        for path, data in ((h2.PUT, put), (h2.RANGE, h2.bytes_field(1, b"/normal"))):
            began = time.monotonic()
            answer = connection.unary(path, data)
            took.append(time.monotonic() - began)
            expect(len(answer) > 5, "an answer without a message beside the attack")
        time.sleep(0.001)
    connection.close()
    return took


def attacked(base, attack, steps):
    """One attack beside a normal client; afterwards all must be as before."""
    server = started(base)
    try:
        note("seed %d" % tap.SEED)
        quiet = normal_client(server.port)
        before_mib, before_files = memory_mib(server), open_files(server)
        attacker, ended = in_background(attack, server.port, steps)
        late = tap.late()
        took = normal_client(server.port, lambda: not select.select([ended], [], [], 0)[0])
        late = tap.late() - late
        most_mib = memory_mib(server, "VmHWM")
        _, status = os.waitpid(attacker, 0)
        expect(status == 0, "the attacker itself failed")
        p99 = quantile(took, 0.99)
        note("p99 %.1f ms (p50 %.2f ms) of %d calls beside it; %.1f ms before; memory %.0f -> %.0f MiB"
             % (p99, quantile(took, 0.5), len(took), quantile(quiet, 0.99), before_mib, most_mib))
        tap.expect_rate(p99 < P99_MAX_MS * tap.SLOW + 1000 * late, "a normal client's p99 is %.1f ms" % p99)
        expect(most_mib - before_mib < growth_max_mib(server), "memory grew from %.0f to %.0f MiB" % (before_mib, most_mib))
        tap.wait_until(lambda: open_files(server) <= before_files, 10, "closing the attacker's connections")
        normal_client(server.port)
        expect(server.process.poll() is None, "the server is gone")
        expect(server.stop() == 0, "the server did not end well:\n" + server.output()[-1500:])
    finally:
        server.close()


# --- the attacks: each is called again while goes_on(), which counts the steps ---

def noise(port, goes_on):
    with socket.create_connection(("127.0.0.1", port), timeout=2) as s:
        s.sendall(random.randbytes(random.randint(1, 3000)))


def frames_of_noise(port, goes_on):
    c = h2.Connection(port, timeout=2)
    for _ in range(200):
        c.send(h2.frame(random.randint(0, 12), random.randint(0, 255), random.choice((0, 1, 3, 5, 2)),
                        random.randbytes(random.randint(0, 40))))
    c.until_closed()


def huge_messages(port, goes_on):
    c = h2.Connection(port, timeout=2)
    c.send(h2.frame(h2.HEADERS, h2.END_HEADERS, 1, h2.fields(h2.PUT))
           + h2.frame(h2.DATA, 0, 1, h2.message(b"", size=0xffffffff)))
    for i in range(3, 200, 2):
        c.send(h2.frame(h2.HEADERS, h2.END_HEADERS, i, h2.fields(h2.PUT))
               + h2.frame(h2.DATA, 0, i, h2.message(bytes(10000), size=3 << 20)))
    c.close()


def half_messages(port, goes_on):
    """Many streams of one megabyte each, of which the last byte never comes."""
    c = h2.Connection(port, timeout=2).greet()
    c.socket.settimeout(0.5)
    block = h2.frame(h2.DATA, 0, 1, bytes(16384))[9:]
    for i in range(1, 2000, 2):
        c.send(h2.frame(h2.HEADERS, h2.END_HEADERS, i, h2.fields(h2.PUT))
               + h2.frame(h2.DATA, 0, i, h2.message(bytes(16000), size=1 << 20)))
        for _ in range(60):
            c.send(h2.frame(h2.DATA, 0, i, block))
        if not goes_on():
            break
    c.close()


def wrong_requests(port, goes_on):
    c = h2.Connection(port, timeout=2)
    for i in range(1, 400, 2):
        block = random.choice((
            h2.fields("/no.Service/Method"), h2.fields("/etcdserverpb.KV/None"), h2.fields("nothing"),
            h2.fields(h2.RANGE, content_type="text/html"), h2.fields(h2.RANGE, content_type=None),
            h2.fields(h2.RANGE, method="DELETE"), h2.fields(h2.RANGE, more=[("grpc-timeout", "soon")]),
            h2.fields(h2.RANGE, more=[("grpc-encoding", "lzma")]), h2.fields(h2.RANGE, more=[("Upper", "x")])))
        c.send(h2.frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, i, block))
    c.close()


def header_flood(port, goes_on):
    """Fields without an end."""
    c = h2.Connection(port, timeout=2)
    c.send(h2.frame(h2.HEADERS, 0, 1, h2.fields(h2.RANGE)))
    while goes_on():
        c.send(h2.frame(h2.CONTINUATION, 0, 1, h2.field("x", "y" * 16000)))


def header_bomb(port, goes_on):
    """A field of 4 KiB, and a byte for each time it is meant again."""
    c = h2.Connection(port, timeout=2)
    bomb = b"\x40\x01x" + h2._number(4000, 7, 0) + b"y" * 4000 + b"\xbe" * 10000
    for i in range(1, 100, 2):
        c.send(h2.frame(h2.HEADERS, h2.END_HEADERS | h2.END_STREAM, i, h2.fields(h2.RANGE) + bomb))
    c.close()


def rapid_resets(port, goes_on):
    c = h2.Connection(port, timeout=2)
    data = b""
    for i in range(1, 4001, 2):
        data += h2.call(i, h2.RANGE, h2.bytes_field(1, b"/normal")) + h2.frame(h2.RST_STREAM, 0, i, b"\0\0\0\x08")
    c.send(data)
    c.until_closed()


def settings_flood(port, goes_on):
    c = h2.Connection(port, timeout=2)
    while goes_on():
        c.send(h2.frame(h2.SETTINGS, 0, 0, struct.pack(">HI", 3, 100)) * 200)


def ping_flood(port, goes_on):
    c = h2.Connection(port, timeout=2)
    while goes_on():
        c.send(h2.frame(h2.PING, 0, 0, bytes(8)) * 200)


def many_connections(port, goes_on):
    """Connections that say nothing, or half of a beginning."""
    held = [socket.create_connection(("127.0.0.1", port), timeout=2) for _ in range(300)]
    for i, s in enumerate(held):
        s.sendall(h2.PREFACE[:i % 20])
    time.sleep(0.1)
    for s in held:
        s.close()


def never_reads(port, goes_on):
    """Watches of a key that others change, answers to reads, none of it read."""
    c = h2.Connection(port, settings=struct.pack(">HI", 4, 0x7fffffff), timeout=2).greet()
    c.send(h2.frame(h2.WINDOW_UPDATE, 0, 0, struct.pack(">I", 0x7fff0000 - 65535)))
    watch = h2.bytes_field(1, h2.bytes_field(1, b"/big"))
    value = random.randbytes(100000)
    for i in range(1, 41, 2):
        c.send(h2.frame(h2.HEADERS, h2.END_HEADERS, i, h2.fields(h2.WATCH)) + h2.frame(h2.DATA, 0, i, h2.message(watch)))
    writer = h2.Connection(port, timeout=5).greet()
    put = h2.bytes_field(1, b"/big") + h2.bytes_field(2, value)
    stream = 41
    while goes_on():
        body = h2.message(put)
        number, writer.next = writer.next, writer.next + 2
        writer.send(h2.frame(h2.HEADERS, h2.END_HEADERS, number, h2.fields(h2.PUT)))
        for at in range(0, len(body), 16384):
            last = at + 16384 >= len(body)
            writer.send(h2.frame(h2.DATA, h2.END_STREAM if last else 0, number, body[at:at + 16384]))
        expect(len(writer.answer(number)) > 5, "the attack's own put failed")
        c.socket.settimeout(0.05)
        try:
            for _ in range(20):
                c.send(h2.call(stream, h2.RANGE, h2.bytes_field(1, b"/big")))
                stream += 2
        except OSError:
            pass  # the server does not read on: as it should be
    writer.close()
    c.close()


def http1_nonsense(port, goes_on):
    for data in (b"GET / HTTP/1.1\r\n" + b"x: y\r\n" * 5000, b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999\r\n\r\n",
                 b"GET /" + b"a" * 100000, b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n" * 2000, b"\x16\x03\x01\x02\x00\x01"):
        with socket.create_connection(("127.0.0.1", port), timeout=2) as s:
            s.sendall(data)
            s.recv(4096)


def json_nonsense(port, goes_on):
    """Trees that take far more memory than their text, and streams of requests."""
    for path, body in ((b"kv/range", b'{"a":[' + b"{}," * 700_000 + b"{}]}"), (b"kv/txn", b'{"a":' * 500_000),
                       (b"lease/keepalive", b"{}" * 20_000), (b"watch", b'{"create_request":{}}' * 20_000)):
        with socket.create_connection(("127.0.0.1", port), timeout=5) as s:
            s.sendall(b"POST /v3/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (path, len(body), body))
            s.recv(4096)


def register(attack, steps, title):
    def body(base):
        attacked(base, attack, steps)
    body.__name__ = title.replace(" ", "_")
    test(limit=60)(body)


for _attack, _steps, _title in (
        (noise, 100, "bytes of noise harm nobody"),
        (frames_of_noise, 20, "frames of noise harm nobody"),
        (huge_messages, 3, "messages that promise gigabytes harm nobody"),
        (half_messages, 400, "messages that never end harm nobody"),
        (wrong_requests, 10, "requests that are wrong harm nobody"),
        (header_flood, 100, "header lists without an end harm nobody"),
        (header_bomb, 5, "header lists that unfold harm nobody"),
        (rapid_resets, 2, "rapid resets harm nobody"),
        (settings_flood, 100, "floods of settings harm nobody"),
        (ping_flood, 100, "floods of pings harm nobody"),
        (many_connections, 2, "hundreds of silent connections harm nobody"),
        (never_reads, 30, "watchers that never read harm nobody"),
        (http1_nonsense, 3, "nonsense over http 1 harms nobody"),
        (json_nonsense, 1, "json without an end harms nobody")):
    register(_attack, _steps, _title)


@test()
def each_wrong_connection_is_told_why(base):
    """GOAWAY with a code, not silence."""
    server = started(base)
    try:
        c = h2.Connection(server.port)
        c.send(h2.frame(h2.DATA, 0, 0, b"x"))
        expect(c.until_closed()[0] == 1, "no PROTOCOL_ERROR for DATA on stream 0: %s" % (c.goaway,))
        c = h2.Connection(server.port)
        c.send(h2.frame(h2.PING, 0, 0, bytes(8)) * 10)
        expect(c.until_closed() == (11, b"too_many_pings"), "pings ended with %s" % (c.goaway,))
        c = h2.Connection(server.port)
        c.send(h2.frame(h2.SETTINGS, 0, 0, struct.pack(">HI", 3, 100)) * 3000)
        expect(c.until_closed()[0] == 11, "no ENHANCE_YOUR_CALM for a flood: %s" % (c.goaway,))
    finally:
        server.close()


def expect_created(connection):
    answer = b""
    while b'"created":true' not in answer:
        piece = connection.recv(4096)
        expect(piece, "no watcher: %r" % answer)
        answer += piece


@test()
def who_hangs_up_a_watch_in_json_leaves_nothing(base):
    """It never writes, so nothing is sent that would show that it has gone."""
    server = started(base)
    body = b'{"create_request":{"key":"YQ=="}}'

    def watchers():
        with urllib.request.urlopen("http://127.0.0.1:%d/metrics" % server.port) as answer:
            return int(answer.read().split(b"\netcd_debugging_mvcc_watcher_total ")[1].split()[0])

    try:
        for _ in range(3):
            with socket.create_connection(("127.0.0.1", server.port)) as s:
                s.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
                expect_created(s)
                expect(watchers() == 1, "not one watcher")
            tap.wait_until(lambda: watchers() == 0, 5, "no watcher is left")
    finally:
        server.close()


@test()
def what_came_with_a_watch_in_json_is_not_kept(base):
    """A watch may last for days; its request has been read long before."""
    server = started(base)
    body = b'{"create_request":{"key":"YQ=="}}' + b" " * (3 << 20)
    watches = []
    try:
        before = memory_mib(server)
        for _ in range(60):
            s = socket.create_connection(("127.0.0.1", server.port))
            watches.append(s)
            s.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            expect_created(s)
        growth = memory_mib(server) - before
        note("60 watches with 3 MiB each: %.0f MiB more" % growth)
        expect(growth < 60, "%.0f MiB are kept" % growth)
    finally:
        for s in watches:
            s.close()
        server.close()


@test()
def what_came_with_a_watch_in_grpc_is_not_kept(base):
    """Likewise, with many on one connection."""
    server = started(base)
    # A key, and a field that nobody knows.
    request = h2.message(h2.bytes_field(1, h2.bytes_field(1, b"a")) + h2.bytes_field(15, bytes(900000)))
    try:
        before = memory_mib(server)
        c = h2.Connection(server.port).greet()
        for stream in range(1, 200, 2):
            c.send(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, h2.fields(h2.WATCH)))
            for at in range(0, len(request), 16384):
                c.send(h2.frame(h2.DATA, 0, stream, request[at:at + 16384]))
            while c.read()[:3:2] != (h2.DATA, stream):
                pass  # until it is there
        growth = memory_mib(server) - before
        note("100 watches with 900 kB each: %.0f MiB more" % growth)
        expect(growth < 30, "%.0f MiB are kept" % growth)
        c.close()
    finally:
        server.close()


@test()
def who_half_closes_still_gets_its_answer(base):
    """As `printf 'GET ...' | nc` does."""
    server = started(base)
    try:
        for path in (b"/health", b"/version", b"/readyz", b"/nothing"):
            with socket.create_connection(("127.0.0.1", server.port)) as s:
                s.sendall(b"GET " + path + b" HTTP/1.1\r\nHost: localhost\r\n\r\n")
                s.shutdown(socket.SHUT_WR)
                answer = b"".join(iter(lambda: s.recv(4096), b""))
                expect(answer.startswith(b"HTTP/1.1 404" if path == b"/nothing" else b"HTTP/1.1 200"),
                       "%s: %r" % (path, answer[:80]))
    finally:
        server.close()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
