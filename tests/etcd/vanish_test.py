#!/usr/bin/python3
"""Clients that vanish without a word: nobody closes their connections, no packet
of theirs comes any more.

    KEELFS=build/cmd/keelfs tests/etcd/vanish_test.py"""

import ctypes
import os
import socket
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

import servers  # noqa: E402
import tap  # noqa: E402
from tap import expect  # noqa: E402

NEW_NETWORK = 0x40000000  # CLONE_NEWNET
KEEPALIVE = "02"  # the timer that runs, in /proc/net/tcp
TICKS = 100.0     # of its time, in a second


def own_network() -> None:
    """Where packets may be dropped without harm to anybody."""
    servers.rig.need_root("a network of one's own")
    servers.rig.need_program("ip", "nft")
    if ctypes.CDLL(None, use_errno=True).unshare(NEW_NETWORK) != 0:
        raise tap.Skip("no network of one's own: " + os.strerror(ctypes.get_errno()))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def timer_of(server: int, client: int) -> tuple[str, float] | None:
    """Of the server's side of a connection: which runs, and for how many seconds;
    None when there is no connection."""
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
    """A stream that watches everything, over HTTP/2 by hand."""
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
    while len(answer) <= 40:  # settings, and that the watch is there
        piece = client.recv(65536)
        expect(piece, "the watch was not created")
        answer += piece
    client.sendall(frame(4, 1, 0, b""))
    return client


@tap.test(limit=120)
def they_are_asked_and_given_up() -> None:
    """The kernel asks after half a minute of silence, as for etcd.  What is sent and
    not taken is given up after --grpc-keepalive-timeout, as by etcd 3.6."""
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
        tap.expect_timely(kind == KEEPALIVE and left > 20, text)
        if make is servers.Keelfs:
            vanish(own)
            put = pb.PutRequest(key=b"a", value=b"b")
            rpc.Client(server.address).call("etcdserverpb.KV/Put", put)
            tap.wait_until(lambda: timer_of(port, own) is None, 20, "to be noticed")
        server.close()


if __name__ == "__main__":
    servers.need_modules()
    tap.main(__doc__, lambda options: servers.Nothing())
