#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catch_up" tier=quick seconds=400 load
"""Members that need a snapshot: what they answer until then, and connections
that fail while it is sent."""

import base64
import contextlib
import json
import random
import socket
import threading
import urllib.error
import urllib.request

from harness import cluster, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

STREAM_AT = 48  # in a connection's first frame (lib/net/peer/peer_frame.c); 1 is the bulk stream
KEY = base64.b64encode(b"key").decode()
LIMIT = 60


class Relay:
    """A proxy for a peer port. While it is shut, bulk connections get no handshake; those that are waiting fail when
    it opens."""

    def __init__(self, port, target):
        self.target = target
        self.is_open = threading.Event()
        self.is_open.set()
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, near):
        with near, contextlib.suppress(OSError):
            hello = near.recv(STREAM_AT + 1, socket.MSG_WAITALL)
            if hello[STREAM_AT:] == b"\1" and not self.is_open.is_set():
                self.is_open.wait()
                return
            with socket.create_connection(("127.0.0.1", self.target)) as far:
                far.sendall(hello)
                threading.Thread(target=self.copy, args=(far, near), daemon=True).start()
                self.copy(near, far)

    @staticmethod
    def copy(source, sink):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def http(member, path, body=None, timeout=LIMIT):
    """The status and the text; status 0 if there was no answer."""
    data = None if body is None else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(member.url + path, data, timeout) as answer:
            return answer.status, answer.readline().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, ""


@contextlib.contextmanager
def two_of_three(base):
    """Three members behind relays, of which the third is not started."""
    members = cluster.members_of(base, 3, ["--snapshot-catchup-entries=10"])
    for m, port in zip(members, free_ports(3)):
        m.set_flag("--listen-peer-urls", "http://127.0.0.1:%d" % port)
        m.relay = Relay(int(m.peer_url.rsplit(":", 1)[1]), port)
    with cluster.running(members[:2]) as running:
        running.append(members[2])
        yield members


def outgrow_log(members):
    """Writes more entries than the log retains, and more bytes than a transfer's window."""
    source = random.Random(tap.SEED)  # equal values would share their chunks

    def put(size):
        value = base64.b64encode(source.randbytes(size)).decode()
        tap.wait_until(lambda: http(members[0], "/v3/kv/put", {"key": KEY, "value": value})[0] == 200, LIMIT, "a put")

    for size in [1000000] * 6 + [1] * 90:
        put(size)
    for m in members:
        expect_equal(http(m, "/v3/maintenance/defragment", {})[0], 200, "a defragmentation, which flushes")
    put(1)


def expect_recovery(members):
    for m in members:
        m.relay.is_open.set()
    tap.wait_until(lambda: http(members[2], "/readyz")[0] == 200, LIMIT, "the late member to be ready")
    expect('"kvs"' in http(members[2], "/v3/kv/range", {"key": KEY, "serializable": True})[1], "the key")
    for m in members:
        expect("for 30 seconds" not in m.output(), "%s waited for a transfer's timeout" % m.name)


@test(limit=120)
def a_new_member_answers_no_read_and_its_snapshot_survives_a_failed_connect(base):
    with two_of_three(base) as members:
        late = members[2]
        outgrow_log(members[:2])
        late.relay.is_open.clear()
        late.spawn()
        tap.wait_until(lambda: http(late, "/livez")[0] == 200, LIMIT, "the new member to be live")
        for path, body in (("/readyz", None), ("/health?serializable=true", None), ("/v3/maintenance/hash", {}),
                           ("/v3/maintenance/snapshot", {}), ("/v3/maintenance/status", {}),
                           ("/v3/watch", {"create_request": {"key": KEY}})):
            expect("has not received the cluster's data" in http(late, path, body)[1], "a refusal of " + path)
        status, text = http(late, "/v3/kv/range", {"key": KEY, "serializable": True}, timeout=0.5)
        expect(status != 200, "a read was answered: " + text)
        tap.wait_until(lambda: any("sending " in m.output() for m in members[:2]), LIMIT, "a transfer")
        expect_recovery(members)


@test(limit=120)
def a_member_far_behind_is_not_ready_and_its_lost_acknowledgements_are_repeated(base):
    with two_of_three(base) as members:
        late = members[2]
        late.start(LIMIT)
        late.kill()
        outgrow_log(members[:2])
        for m in members[:2]:
            m.relay.is_open.clear()
        late.spawn()
        tap.wait_until(lambda: "taking " in late.output(), LIMIT, "a transfer")
        for path in ("/readyz", "/health"):
            tap.wait_until(lambda: "far behind" in http(late, path)[1], LIMIT, "the lag in " + path)
            expect_equal(http(late, path)[0], 503, path)
        expect_equal(http(late, "/livez")[0], 200, "/livez")
        expect_recovery(members)


@test(limit=120)
def a_start_with_other_read_leases_waits_for_the_earlier_ones(base):
    with cluster.running(cluster.members_of(base, 1)) as (member,):
        for flags, waits in ([], False), (["--read-leases=false"], True), ([], False):
            member.kill()
            member.arguments += flags
            member.start(LIMIT)
            expect_equal("startup is delayed by 660 ms" in member.output(), waits, "a wait with %r" % flags)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
