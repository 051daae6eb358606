#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd initial check" tier=quick seconds=200
"""The feature gate InitialCorruptCheck: a member whose data is corrupt or differs from the others' serves no client.

KEELFS=build/cmd/keelfs tests/etcd/check_test.py"""

import glob
import os
import socket
from concurrent import futures

import servers
from harness import calls, etcdctl, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal

GATE = "--feature-gates=InitialCorruptCheck=true"
MAINTENANCE = "etcdserverpb.Maintenance"


def ends(server: servers.Keelfs) -> str:
    """Waits until the server exits with status 1, and returns its log."""
    expect_equal(server.node.process.wait(), 1, "exit status: " + server.output())
    server.node.process = None
    return server.output()


def ctl(server: servers.Keelfs, *words: str) -> str:
    """Uses etcdctl, because a process that has used the grpc module may die when it forks."""
    return etcdctl.run(server.address, *words)


@tap.test(limit=60, needs=["etcdctl"])
def damage_is_found_before_it_is_served() -> None:
    server = servers.Keelfs([GATE])
    server.start()
    server.wait()
    ctl(server, "put", "a", "precious" * 200)
    server.node.stop()
    store = max(glob.glob(server.node.data + "/store/*"), key=os.path.getsize)
    with open(store, "rb") as f:
        content = f.read()
    expect(b"precious" in content, "the value is not in " + store)
    with open(store, "wb") as f:
        f.write(content.replace(b"precious", b"damaged!"))
    server.start()
    text = ends(server)
    expect("the initial corruption check failed" in text, text)
    expect("ready to serve" not in text.split("stopped")[-1], text)
    server.close()


def liar(compacted: int, port: int) -> None:
    """Stands in for another member's hash service, in a separate process."""
    rig.die_with_parent()
    import grpc
    from schema import pb
    server = grpc.server(futures.ThreadPoolExecutor(2))
    handler = grpc.unary_unary_rpc_method_handler(
        lambda request, context: pb.HashKVResponse(hash=4711, compact_revision=compacted),
        request_deserializer=pb.HashKVRequest.FromString,
        response_serializer=pb.HashKVResponse.SerializeToString)
    server.add_generic_rpc_handlers(
        (grpc.method_handlers_generic_handler(MAINTENANCE, {"HashKV": handler}),))
    server.add_insecure_port("127.0.0.1:%d" % port)
    server.start()
    server.wait_for_termination()


@tap.test(limit=120, needs=["etcdctl"])
def members_compare_themselves_with_the_others() -> None:
    ports = free_ports(8)
    liars = ((5, ports[6], "at different revisions"), (0, ports[7], "the hashes of their keys and values at revision"))
    for compacted, port, _ in liars:
        calls.in_child(liar, compacted, port)
        tap.wait_until(lambda: calls.errno_of(lambda: socket.create_connection(("127.0.0.1", port)).close()) == "ok",
                       20, "the mock's start", pause=0.05)
    members = [servers.Keelfs([GATE], number=n, ports=(ports[:3], ports[3:6])) for n in (1, 2, 3)]
    for member in members:
        member.start()
    for member in members:
        member.wait()
    ctl(members[0], "put", "a", "b")
    members[0].node.stop()
    members[0].start()
    members[0].wait()
    text = members[0].output().split("stopped")[-1]
    expect("the initial corruption check passed" in text and "skips member" not in text, text)
    for compacted, port, wanted in liars:
        members[1].node.stop()
        members[1].node.arguments.append("--advertise-client-urls=http://127.0.0.1:%d" % port)
        members[1].start()
        members[1].wait()
        for other in members[0], members[2]:  # the check uses the member list that the store had at the stop
            tap.wait_until(lambda: ":%d," % port in ctl(other, "member", "list"), 20, "the others to hear where it is")
        members[0].node.stop()
        members[0].start()
        if compacted == 0:
            expect(wanted in ends(members[0]), members[0].output())
        else:
            members[0].wait()
            expect(wanted in members[0].output(), members[0].output())
    for member in members:
        member.close()


if __name__ == "__main__":
    servers.need_modules()
    tap.main(__doc__, lambda options: servers.Nothing())
