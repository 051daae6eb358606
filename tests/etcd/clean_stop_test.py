#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd clean stop" tier=ci seconds=600 release=timing
"""A clean stop or reload fails no request in flight, with or without TLS."""

import contextlib
import itertools
import os
import signal
import socket
import struct
import time

from harness import gateway, h2, rig, tap
from harness.stopping import GRACE, PATIENCE, StoppingMember
from harness.tap import expect, test

JSON_PUT = b'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}'


def in_each_stop(base, succeeds, signals=(signal.SIGTERM, signal.SIGUSR2), tls=(False, True)):
    """An attempt is repeated only if this machine was too slow for the member's time limits."""
    for has_tls, how in itertools.product(tls, signals):
        for attempt in range(5):
            with contextlib.closing(StoppingMember("%s/%d-%d-%d" % (base, has_tls, how, attempt), has_tls, how)) as member:
                member.start()
                with contextlib.suppress(h2.Closed, OSError):
                    if succeeds(member):
                        break
                expect(member.was_late(), "the request failed after %s (TLS: %s)" % (how.name, has_tls))
        else:
            raise tap.Skip("the machine is too busy")


@test(limit=120)
def a_put_may_cross_the_goaway(base):
    def succeeds(member):
        link = member.connect()
        member.signal()
        member.send(link, h2.call(3, h2.PUT, h2.bytes_field(1, b"k")))
        return link.answer(3)

    in_each_stop(base, succeeds)


@test(limit=120)
def a_json_request_may_arrive_on_an_idle_connection_and_take_its_time(base):
    def succeeds(member):
        link = member.connect(is_http2=False)
        member.signal()
        member.send(link, JSON_PUT[:-5])
        time.sleep(GRACE)
        link.send(JSON_PUT[-5:])
        response = link.socket.makefile("rb").read()
        return b"revision" in response and b"connection: close" in response.lower()

    in_each_stop(base, succeeds)


@test(limit=120)
def connections_that_were_not_accepted_yet_are_served(base):
    def succeeds(member):
        os.kill(member.pid, signal.SIGSTOP)
        os.kill(member.pid, signal.SIGTERM)
        with contextlib.ExitStack() as stack:
            links = [stack.enter_context(socket.create_connection(("127.0.0.1", member.port))) for _ in range(200)]
            for link in links:
                link.sendall(JSON_PUT)
            member.began = time.monotonic()
            os.kill(member.pid, signal.SIGCONT)
            return all(b"revision" in link.recv(4096) for link in links)

    in_each_stop(base, succeeds, [signal.SIGTERM], [False])


@test(limit=120)
def responses_that_are_being_read_are_completed(base):
    def succeeds(member):
        for n in range(3):
            gateway.put(member, "v%d" % n, bytes(300000))
        link = member.connect()
        link.send(h2.call(3, method, h2.bytes_field(1, b"v") + h2.bytes_field(2, b"w")))
        member.signal()
        for size in [4096] * 6 + [1 << 20]:
            time.sleep(GRACE / 6)
            member.send(link, b"".join(h2.frame(h2.WINDOW_UPDATE, 0, stream, struct.pack(">I", size)) for stream in (0, 3)))
        return len(link.socket.makefile("rb").read()) > 900000

    for method in (h2.RANGE, h2.RANGE + "Stream"):
        os.mkdir(directory := base + "/" + os.path.basename(method))
        in_each_stop(directory, succeeds, [signal.SIGTERM])


@test(limit=120)
def the_reader_of_a_large_list_may_pause(base):
    def succeeds(member):
        for n in range(4):
            gateway.put(member, "v%d" % n, bytes(1000000))
        link = member.connect()
        link.send(h2.call(3, h2.RANGE, h2.bytes_field(1, b"v") + h2.bytes_field(2, b"w")))
        while link.read()[0] != h2.DATA:
            pass
        member.signal()
        time.sleep(1.5 * GRACE)
        link.send(b"".join(h2.frame(h2.WINDOW_UPDATE, 0, stream, struct.pack(">I", 1 << 20)) for stream in (0, 3)))
        return len(link.socket.makefile("rb").read(200000)) == 200000

    in_each_stop(base, succeeds, [signal.SIGTERM], [False])


@test(limit=120)
def responses_that_are_not_read_delay_a_stop_only_briefly(base):
    def stop_time(directory):
        with contextlib.closing(StoppingMember(directory, False, signal.SIGTERM)) as member:
            member.start()
            for n in range(3):
                gateway.put(member, "v%d" % n, bytes(300000))
            link, keys = member.connect(), h2.bytes_field(1, b"v") + h2.bytes_field(2, b"w")
            link.send(h2.call(3, h2.RANGE, h2.bytes_field(1, b"v0")) + h2.call(5, h2.RANGE + "Stream", keys)
                      + h2.call(7, "/etcdserverpb.Maintenance/Snapshot", b""))
            member.signal()
            link.socket.makefile("rb").read()  # without extending any window
            return time.monotonic() - member.began

    expect(any(stop_time("%s/%d" % (base, n)) < PATIENCE for n in range(10)), "the member waited as long as it may")


def after_a_json_put(member):
    link = member.connect(is_http2=False)
    link.send(JSON_PUT)
    expect(b"revision" in link.socket.recv(4096), "the first put failed")
    return link


@test(limit=120)
def a_busy_http1_client_may_send_another_request(base):
    def succeeds(member):
        began = time.monotonic()
        link = after_a_json_put(member)
        member.signal()
        member.began = began
        member.send(link, JSON_PUT)
        return b"revision" in link.socket.recv(4096)

    in_each_stop(base, succeeds, [signal.SIGTERM])


@test(limit=120)
def an_unused_http1_connection_does_not_keep_the_port_closed(base):
    """Prometheus, browsers and proxies always have one."""
    def stop_time(directory):
        with contextlib.closing(StoppingMember(directory, False, signal.SIGTERM)) as member:
            member.start()
            link = after_a_json_put(member)
            time.sleep(2 * GRACE)
            began = time.monotonic()
            os.kill(member.pid, member.how)
            link.socket.makefile("rb").read()
            return time.monotonic() - began

    expect(any(stop_time("%s/%d" % (base, n)) < GRACE for n in range(20)), "the member waited for a request")


@test(limit=120)
def an_idle_client_learns_which_requests_it_may_repeat(base):
    with contextlib.closing(StoppingMember(base + "/m", False, signal.SIGTERM)) as member:
        member.start()
        link = member.connect()
        member.signal()
        frames = link.socket.makefile("rb").read()
        tap.expect_timely(time.monotonic() - member.began < 0.3, "the client delayed the stop")
        first, last = (h2.frame(h2.GOAWAY, 0, 0, struct.pack(">II", stream, 0)) for stream in (2**31 - 1, 1))
        expect(frames.startswith(first) and frames.endswith(last), "the frames: %r" % frames)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
