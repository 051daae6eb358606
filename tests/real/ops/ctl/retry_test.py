#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real retry" tier=ci seconds=300
"""A command repeats a request that a stopping server has not processed (RFC 9113, 8.7), and no other write."""

import contextlib
import json
import socket
import struct
import threading

from harness import h2, remote, rig, tap
from harness.member import standalone
from harness.tap import expect, expect_equal, test

# haproxy sends this when its backend dies, although it has forwarded the request.
REFUSED_STREAM = h2.frame(h2.RST_STREAM, 0, 1, struct.pack(">I", 7))
LOGIN = ["--user", "root:wanted"]


def goaway(last_stream):
    return h2.frame(h2.GOAWAY, 0, 0, struct.pack(">II", last_stream, 0))


UNPROCESSED, ACCEPTED = goaway(0), goaway(2**31 - 1)


@contextlib.contextmanager
def stopping_server(last_frames, closes_port=True):
    """Responds with these frames to a request. Yields its endpoint and the requests."""
    requests = []

    def serve():
        with contextlib.suppress(OSError), contextlib.ExitStack() as links:
            while True:
                link, received = links.enter_context(listener.accept()[0]), b""
                while b"wanted" not in received and (more := link.recv(4096)):
                    received += more
                requests.append(received)
                if closes_port:
                    listener.shutdown(socket.SHUT_RDWR)
                link.sendall(h2.frame(h2.SETTINGS, 0, 0) + last_frames)
                link.shutdown(socket.SHUT_WR)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        yield "127.0.0.1:%d" % listener.getsockname()[1], requests
        with contextlib.suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)
        thread.join()


@contextlib.contextmanager
def member(base):
    with standalone(base, arguments=["--bcrypt-cost", "4"]) as server:
        yield server.endpoint


def run(endpoints, *words):
    return remote.run("--endpoints", ",".join(endpoints), "--command-timeout", "%ds" % (5 * tap.SLOW), *words)


def must(endpoints, *words):
    done = run(endpoints, *words)
    expect_equal(done.returncode, 0, "%s: %s" % (words, done.stderr))
    return done.stdout


def count_writes(endpoint, *flags):
    return sum(kv["version"] for kv in json.loads(must([endpoint], "get", "wanted", "-w", "json", *flags)).get("kvs", []))


@test(limit=120)
def an_unprocessed_write_goes_to_the_next_endpoint(base):
    with member(base) as healthy, stopping_server(UNPROCESSED) as (stopping, requests):
        must([stopping, healthy], "put", "wanted", "v")
        expect_equal((len(requests), count_writes(healthy)), (1, 1), "the refused and the applied writes")


@test(limit=120)
def a_write_that_may_have_been_applied_is_not_repeated(base):
    with member(base) as healthy:
        for frames in ACCEPTED, REFUSED_STREAM + ACCEPTED, b"":
            with stopping_server(frames) as (stopping, requests):
                done = run([stopping, healthy], "put", "wanted", "v")
            expect(done.returncode == 1 and "a write may have been applied" in done.stderr, done.stderr)
            expect_equal((len(requests), count_writes(healthy)), (1, 0), "the lost and the applied writes")


@test(limit=120)
def an_interrupted_login_goes_to_the_next_endpoint(base):
    with member(base) as healthy:
        must([healthy], "user", "add", LOGIN[1])
        must([healthy], "user", "grant-role", "root", "root")
        must([healthy], "auth", "enable")
        for writes, frames in enumerate((UNPROCESSED, ACCEPTED), 1):
            with stopping_server(frames) as (stopping, requests):
                must([stopping, healthy], "put", "wanted", "v", *LOGIN)
            expect_equal((len(requests), count_writes(healthy, *LOGIN)), (1, writes), "the lost logins and the writes")


@test(limit=120)
def a_server_that_refuses_everything_gets_few_retries(base):
    with member(base) as healthy, stopping_server(UNPROCESSED, closes_port=False) as (stopping, _):
        must([stopping, healthy], "put", "wanted", "v")
        expect_equal(count_writes(healthy), 1, "the writes")
    for flags in [], LOGIN:
        with stopping_server(UNPROCESSED, closes_port=False) as (stopping, requests):
            done = run([stopping], "put", "wanted", "v", *flags)
        expect(done.returncode != 0 and "is closing the connection" in done.stderr, done.stderr)
        expect("had no effect" in done.stderr, done.stderr)
        expect(1 < len(requests) < 10, "%d requests" % len(requests))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
