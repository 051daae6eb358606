#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd vanished clients" tier=ci seconds=200 release=timing
"""Clients that vanish: their connections are not closed, but no more packets arrive. A client that only stops reading
has not vanished.

KEELFS=build/cmd/keelfs tests/etcd/vanish_test.py"""

import ctypes
import http.client
import json
import os
import socket
import subprocess
import time

import servers
from harness import tap
from harness.tap import expect, expect_equal

NEW_NETWORK = 0x40000000  # CLONE_NEWNET
KEEPALIVE, WINDOW_PROBE = "02", "04"  # timer kinds in /proc/net/tcp
TICKS = 100.0     # timer ticks per second


def own_network() -> None:
    """Enters a new network namespace, where packets can be dropped safely."""
    servers.rig.need_root("a network of one's own")
    servers.rig.need_program("ip", "nft")
    if ctypes.CDLL(None, use_errno=True).unshare(NEW_NETWORK) != 0:
        raise tap.Skip("no network of one's own: " + os.strerror(ctypes.get_errno()))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def timer_of(server: int, client: int) -> tuple[str, float] | None:
    """Returns the running timer of a connection's server side and its remaining seconds, or None if there is no
    connection."""
    with open("/proc/net/tcp") as table:
        for line in list(table)[1:]:
            words = line.split()
            ports = [int(words[n].split(":")[1], 16) for n in (1, 2)]
            if ports == [server, client] and words[3] == "01":
                kind, left = words[5].split(":")
                return kind, int(left, 16) / TICKS
    return None


def vanish(port: int) -> None:
    rules = ("add table inet vanished\n"
             "add chain inet vanished c { type filter hook input priority 0; }\n"
             "add rule inet vanished c tcp sport %d drop\n"
             "add rule inet vanished c tcp dport %d drop\n")
    subprocess.run(["nft", "-f", "-"], input=rules % (port, port), text=True, check=True)


def watcher(port: int) -> socket.socket:
    """Opens a watch of all keys, using raw HTTP/2 frames."""
    client = socket.create_connection(("127.0.0.1", port))
    fields = [(":method", "POST"), (":scheme", "http"), (":path", "/etcdserverpb.Watch/Watch"),
              (":authority", "x"), ("content-type", "application/grpc"), ("te", "trailers")]
    head = b"".join(b"\0" + bytes([len(k)]) + k.encode() + bytes([len(v)]) + v.encode()
                    for k, v in fields)
    create = b"\x0a\x06\x0a\x01\0\x12\x01\0"
    message = b"\0" + len(create).to_bytes(4, "big") + create

    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return (len(payload).to_bytes(3, "big") + bytes([kind, flags])
                + stream.to_bytes(4, "big") + payload)
    client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"") + frame(1, 4, 1, head)
                   + frame(0, 0, 1, message))
    answer = b""
    while len(answer) <= 40:  # the settings and the watch's creation response
        piece = client.recv(65536)
        expect(piece, "the watch was not created")
        answer += piece
    client.sendall(frame(4, 1, 0, b""))
    return client


@tap.test(limit=120)
def they_are_asked_and_given_up() -> None:
    """The kernel sends a keepalive probe after 30 s of silence, as for etcd. Unacknowledged data ends the connection
    after --grpc-keepalive-timeout, as in etcd 3.6."""
    import rpc
    from schema import pb
    own_network()
    for make in (servers.Etcd, servers.Keelfs):
        server = make(["--grpc-keepalive-timeout=4s"])
        server.start()
        server.wait()
        port = int(server.address.rsplit(":", 1)[1])
        client = watcher(port)
        own = client.getsockname()[1]
        tap.wait_until(lambda: (timer_of(port, own) or [""])[0] == KEEPALIVE, 10, "the keepalive timer")
        tap.settle(0.5)  # the last acknowledgements
        kind, left = timer_of(port, own) or ("none", 0.0)
        text = "%s: timer %s of %.1f s" % (server.name, kind, left)
        expect(left <= 30, text)
        tap.expect_unless_busy(kind == KEEPALIVE and left > 20, text)
        if make is servers.Keelfs:
            vanish(own)
            put = pb.PutRequest(key=b"a", value=b"b")
            rpc.Client(server.address).call("etcdserverpb.KV/Put", put)
            tap.wait_until(lambda: timer_of(port, own) is None, 20, "to be noticed")
        server.close()


EVENTS = 12


def paused_watcher(server) -> tuple[http.client.HTTPResponse, tuple[int, int]]:
    """A JSON watch whose receive buffer is full, and the two ports of its connection."""
    import rpc
    from schema import pb
    server.wait()
    connection = http.client.HTTPConnection(server.address, timeout=rpc.LIMIT)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "dw==", "start_revision": 1}}))
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 100000)
    ports = connection.port, connection.sock.getsockname()[1]
    response = connection.getresponse()
    client = rpc.Client(server.address)
    for _ in range(EVENTS):
        client.call("etcdserverpb.KV/Put", pb.PutRequest(key=b"w", value=bytes(100000)))
    tap.wait_until(lambda: (timer_of(*ports) or [""])[0] == WINDOW_PROBE, 30, "a closed window")
    return response, ports


@tap.test(limit=120)
def a_watcher_that_pauses_keeps_its_connection() -> None:
    both = [make(["--grpc-keepalive-timeout=1s"]) for make in (servers.Etcd, servers.Keelfs)]
    for server in both:  # gRPC can abort if the process forks while a channel is closing
        server.start()
    watches = [paused_watcher(server) for server in both]
    time.sleep(20 if tap.SOAK else 4)  # several times the timeout
    for server, (response, ports) in zip(both, watches):
        expect(timer_of(*ports) is not None, "%s closed the connection" % server.name)
        revisions: list[int] = []
        while len(revisions) < EVENTS:
            events = json.loads(response.readline())["result"].get("events", [])
            revisions += [int(event["kv"]["mod_revision"]) for event in events]
        expect_equal(revisions, list(range(2, 2 + EVENTS)), "the events of " + server.name)
        server.close()


@tap.test(limit=200, soak="waits for the kernel's window probes")
def a_paused_watcher_that_vanishes_is_disconnected() -> None:
    own_network()
    server = servers.Keelfs(["--grpc-keepalive-timeout=1s"])
    server.start()
    response, ports = paused_watcher(server)
    vanish(ports[1])
    tap.wait_until(lambda: timer_of(*ports) is None, 60, "the disconnection", pause=0.1)
    response.close()
    server.close()


if __name__ == "__main__":
    servers.need_modules()
    tap.main(__doc__, lambda options: servers.Nothing())
