#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement greedy clients" tier=ci seconds=1200 disk
"""A client or a local user that takes all the memory or connections that it can get harms only itself."""

import collections
import contextlib
import errno
import os
import resource
import signal
import socket
import subprocess

from harness import calls, rig, tap
from harness.handover import hand_over
from harness.member import standalone
from harness.tap import expect, expect_equal, test
from memory_limit import MIB, expect_peak_below, get, member, responds
from messages import Message
from rpc import Client, Request

REFUSED = "exceeds this client's share"


@test(limit=300)
def a_transaction_cannot_multiply_the_stored_data(base):
    with member(base) as server, contextlib.closing(Client(server.endpoint)) as client:
        calls.put(server.root + "/f", os.urandom(4 * MIB))
        for n in range(8):
            client.ask("KV/Put", "PutRequest", key=b"/d/%d" % n, value=bytes(MIB // 2))
        put = Message("RequestOp", request_put=Message("PutRequest", key=b"/written", value=b"yes"))
        nested = Message("RequestOp", request_txn=Message("TxnRequest", success=[get(b"/f")] * 100))
        directory = get(b"/d/", range_end=b"/d0")
        for operations in ([get(b"/f")] * 128, [directory] * 128, [nested], [*[directory] * 127, put]):
            reply = client.send(Request("KV/Txn", Message("TxnRequest", success=operations)))
            expect(REFUSED in reply.error, "the response: %s" % (reply.error or "accepted"))
        expect_equal(calls.read(server.root + "/written"), b"yes")
        expect_equal(len(client.ask("KV/Txn", "TxnRequest", success=[get(b"/f")] * 4)["responses"]), 4)
        expect_peak_below(server, 300 * MIB)


@test(limit=300)
def only_a_refused_write_is_called_committed(base):
    def error_of(*words, text=""):
        done = subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "--command-timeout=60s", *words],
                              input=text, capture_output=True, text=True)
        expect(REFUSED in done.stderr, "the error: " + done.stderr)
        return done.stderr

    with member(base, 16 * MIB) as server, contextlib.closing(Client(server.endpoint)) as client:
        for n in range(70):
            client.ask("KV/Put", "PutRequest", key=b"/d/%d" % n, value=bytes(MIB))
        errors = [error_of("get", "/d/", "--prefix"), error_of("txn", text="\nget /d/ --prefix\n\n\n"),
                  error_of("txn", text="\nput /written yes\nget /d/ --prefix\n\n\n")]
        expect_equal(["committed" in error for error in errors], [False, False, True])


@test(limit=300)
def get_streams_more_than_one_response_may_hold(base):
    def output(*words):
        return subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "--command-timeout=60s", "get", *words],
                              check=True, stdout=subprocess.PIPE).stdout

    with member(base, 16 * MIB) as server, contextlib.closing(Client(server.endpoint)) as client:
        values = {b"/d/%02d" % n: b"%d" % n * 600000 for n in range(70)}
        for key, value in values.items():
            client.ask("KV/Put", "PutRequest", key=key, value=value)
        expect(output("/d/", "--prefix", "--stream") == b"".join(b"%s\n%s\n" % item for item in values.items()), "the output")
        for words in (["/none"], ["/d/0", "--prefix", "--limit=9"], ["/d/0", "--prefix", "--order=DESCEND"],
                      ["/d/", "--prefix", "--count-only"]):
            expect(output(*words, "-w", "fields", "--stream") == output(*words, "-w", "fields"), "the output for %s" % words)


@test(limit=300)
def concurrent_large_reads_wait_for_each_other(base):
    with member(base, 512 * MIB) as server, contextlib.closing(Client(server.endpoint)) as client:
        calls.put(server.root + "/f", os.urandom(4 * MIB))
        for n in range(16):
            client.ask("KV/Put", "PutRequest", key=b"/d/%d" % n, value=bytes(MIB // 2))
        call = client.channel.unary_unary("/etcdserverpb.KV/Range", response_deserializer=len)
        for fields, size in (({"key": b"/f"}, 4 * MIB), ({"key": b"/d/", "range_end": b"/d0"}, 8 * MIB)):
            os.kill(server.pid, signal.SIGSTOP)  # so that the requests arrive together
            futures = [call.future(Message("RangeRequest", **fields).encode()) for _ in range(60)]
            os.kill(server.pid, signal.SIGCONT)
            expect(all(future.result() > size for future in futures), "a response is incomplete")
        expect_peak_below(server, 200 * MIB)


def as_user(uid, action):
    os.seteuid(uid)
    try:
        return action()
    finally:
        os.seteuid(0)


def until_refused(uid, stack, action):
    """Repeats action(n), which returns a descriptor. Returns the number of successes, and the errno."""
    for n in range(40):
        try:
            stack.callback(os.close, as_user(uid, lambda: action(n)))
        except OSError as error:
            return n, error.errno
    return 40, 0


@test(limit=300)
def a_local_user_has_a_share_of_the_memory_for_files(base):
    """A quarter of the memory is for open files, and another for unnamed ones."""
    with member(base) as server:
        root, size = server.root, 8 * MIB
        os.mkdir(root + "/tmp")
        os.chmod(root + "/tmp", 0o1777)
        calls.put(root + "/conf", bytes(size))
        versions = []
        with open(root + "/f", "wb", buffering=0) as file:
            file.write(bytes(size))
            for n in range(20):
                os.pwrite(file.fileno(), b"%d" % n, 0)
                os.fsync(file.fileno())
                versions.append("%s/.keelfs/at/%d/f" % (root, calls.revision(root)))

        def write_unnamed(_):
            with open(os.open(root + "/tmp", os.O_TMPFILE | os.O_WRONLY), "wb", buffering=0) as unnamed:
                os.ftruncate(unnamed.fileno(), size)
                os.fsync(unnamed.fileno())
                return os.open("/proc/self/fd/%d" % unnamed.fileno(), os.O_PATH)

        for action, error in ((lambda n: os.open(versions[n], os.O_RDONLY), errno.ENOMEM), (write_unnamed, errno.ENOSPC)):
            with contextlib.ExitStack() as stack:
                count, found = until_refused(65534, stack, action)
                expect(found == error and 64 * MIB <= count * size <= 128 * MIB, "%d files, then errno %d" % (count, found))
                stack.callback(os.close, as_user(1, lambda: action(19)))
                expect_equal(len(calls.read(root + "/conf")), size)
        with contextlib.ExitStack() as stack:
            for path in (versions[0], root + "/conf"):
                expect_equal(until_refused(65534, stack, lambda _: os.open(path, os.O_RDONLY)), (40, 0), "one version")
            held = stack.enter_context(open(versions[0], "rb"))
            expect_peak_below(server, 400 * MIB)
            hand_over(server)
            expect_equal(held.read(2), b"0\0", "an old version after a reload")


@test(limit=120, needs=("prlimit",))
def an_address_that_takes_every_connection_gives_way(base):
    with member(base, wrap=["prlimit", "--nofile=320:320"]) as server, contextlib.ExitStack() as stack:
        def connect(address, uid=65534):
            return stack.enter_context(as_user(uid, lambda: socket.create_connection(
                ("127.0.0.1", server.port), 60, source_address=(address, 0))))

        earlier = connect("127.0.0.2")
        expect(responds(earlier), "the first client")
        served = collections.Counter(responds(connect("127.0.0.1")) for _ in range(200))
        expect(served[True] >= 50 and served[False] >= 50, "one address got %s" % served)
        expect(responds(connect("127.0.0.3")), "another address is refused")
        for n in range(4, 150):
            responds(connect("127.0.0.%d" % n))
        expect(responds(connect("127.0.0.1", 0)), "root is refused")
        expect(responds(earlier), "a client with one connection was disconnected")
        calls.put(server.root + "/f", b"x")
        expect("limit of 100 connections" in server.output(), "the log")


@test(limit=120)
def a_member_writes_no_core_dump(base):
    rig.skip_with_asan("a core dump")
    if not calls.read("/proc/sys/kernel/core_pattern").startswith(b"core") or resource.getrlimit(resource.RLIMIT_CORE)[1] == 0:
        raise tap.Skip("core dumps are not written to the working directory")
    for wanted in "01":
        os.mkdir(base + "/" + wanted)
        with contextlib.closing(standalone(base=base + "/" + wanted)) as server:
            server.wrap = ["env", "-C", server.base, "KEELFS_CORE_DUMPS=" + wanted, "prlimit", "--core=65536:"]
            server.start()
            rig.crash(server.pid, signal.SIGABRT)
            server.process.wait()
            expect_equal(any(name.startswith("core") for name in os.listdir(server.base)), wanted == "1", "a core dump")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
