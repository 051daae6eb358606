#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement mount memory" tier=ci seconds=1800 disk sanitize
"""A mount's memory follows its work and its machine, and a user's leases follow its quota."""

import concurrent.futures
import contextlib
import errno
import os
import re

from harness import calls, inotify, remote, rig, tap
from harness.csi import node
from harness.handover import hand_over
from harness.member import standalone
from harness.tap import expect, expect_equal, test
from memory_limit import MIB, expect_peak_below, member
from messages import Message
from rpc import Client, Request


def metrics(root):
    lines = re.findall(r"^(\w+)\S* (\d+)$", calls.read(root + "/.keelfs/metrics").decode(), re.M)
    return {name.removeprefix("keelfs_mount_"): int(value) for name, value in lines}


def put_all(client, names, value):
    puts = [Message("RequestOp", request_put=Message("PutRequest", key=b"/" + name.encode(), value=value)) for name in names]
    call = client.channel.unary_unary("/etcdserverpb.KV/Txn")
    for future in [call.future(Message("TxnRequest", success=puts[at:at + 128]).encode()) for at in range(0, len(puts), 128)]:
        future.result()


def burst(server, client, count, actions):
    """Changes keys in a watched directory. Yields each action, and then expects an event for each key."""
    names = ["k%06d" % n for n in range(count)]
    put_all(client, ["d/" + name for name in ["", *names]], b"")
    watcher = inotify.Watcher()
    watcher.add(server.root + "/d", mask=sum(inotify.MASKS[action] for action in actions))
    for action in actions:
        if action == "DELETE":
            client.ask("KV/DeleteRange", "DeleteRangeRequest", key=b"/d/k", range_end=b"/d/l")
        else:
            put_all(client, ["d/" + name for name in names], action.encode())
        yield action
        left = set(names)
        expect(watcher.until(lambda e: e.kind == action and (left.remove(e.name) or not left), 120), "events are missing")


@test(limit=300)
def a_burst_of_changes_takes_little_memory_and_loses_no_event(base):
    with member(base) as server, contextlib.closing(Client(server.endpoint)) as client:
        for _ in burst(server, client, 5000, ["DELETE"]):
            now = metrics(server.root)
            expect(now["replays_bytes"] <= 500 * 1024 + 200 * now["replays"], "the queue: %s" % now)


@test(limit=600, soak="thousands of events")
def a_reload_keeps_a_long_queue_of_events(base):
    with member(base) as server, contextlib.closing(Client(server.endpoint)) as client:
        for action in burst(server, client, 4000, ["MODIFY", "DELETE", "CREATE"]):
            expect(metrics(server.root)["replays_bytes"] < 3 * MIB, "the queue is not packed")
            if action != "MODIFY":
                hand_over(server)
                read = Request("KV/Range", Message("RangeRequest", key=b"/"))
                tap.wait_until(lambda: client.send(read).accepted, 30, "the client's new connection")


@test(limit=300, soak="thousands of events")
def a_queue_beyond_its_memory_reports_lost_events(base):
    with member(base, 8 * MIB) as server, contextlib.closing(Client(server.endpoint)) as client:
        put_all(client, ["d/", *("d/k%d" % n for n in range(8000))], b"")
        watcher = inotify.Watcher()
        watcher.add(server.root + "/d", mask=inotify.MASKS["CREATE"])
        client.ask("KV/DeleteRange", "DeleteRangeRequest", key=b"/d/k", range_end=b"/d/l")
        expect(watcher.until(lambda event: event.name == "%=events-lost", 60), "no notice")
        expect(metrics(server.root)["replays_dropped_total"] > 0 and "queue overflowed" in server.output(), "no report")


@test(limit=300)
def opens_of_one_version_share_one_fetch(base):
    sent = "etcd_network_client_grpc_sent_bytes_total"
    with member(base) as server, contextlib.closing(remote.Remote(base, server.endpoint, "r", rig.PATIENT)) as mount:
        mount.start()
        with concurrent.futures.ThreadPoolExecutor(16) as pool, contextlib.ExitStack() as stack:
            for value in (os.urandom(4 * MIB), os.urandom(4 * MIB)):
                calls.put(server.root + "/f", value)
                before = metrics(server.root)[sent]
                for file in pool.map(lambda _: open(mount.root + "/f", "rb"), range(16)):
                    expect_equal(stack.enter_context(file).read(100), value[:100])
                expect(metrics(server.root)[sent] - before < 8 * MIB, "the value was fetched several times")
        expect_peak_below(mount, 80 * MIB)


def fill_volume(stack, volume):
    """Returns how many MiB of unnamed files fit."""
    for n in range(100):
        try:
            stack.enter_context(open(os.open(volume, os.O_TMPFILE | os.O_RDWR), "wb", buffering=0)).truncate(MIB)
        except OSError as error:
            expect_equal(error.errno, errno.ENOSPC)
            break
    return n


@test(limit=300)
def the_volumes_of_a_driver_share_one_budget(base):
    os.mkdir(base + "/node")
    with member(base, 64 * MIB), node(base + "/node") as n:
        secret = n.secret("shop/app", "--prefix", "/app/")
        n.put("/app/f", "one")
        volumes = [n.mount(name, secret, prefix="/app/") for name in "abc"]
        with contextlib.ExitStack() as stack:
            sizes = [fill_volume(stack, volume) for volume in volumes[:2]]
            expect(sizes[0] > sizes[1] > 0 and sum(sizes) <= 32, "the volumes hold %s MiB" % sizes)
            expect_equal(calls.read(volumes[2] + "/f"), b"one")
            n.driver.logs("exceed its share of the memory")

        def is_free():
            with contextlib.ExitStack() as stack:
                return fill_volume(stack, volumes[2]) > sizes[1]

        tap.wait_until(is_free, 30, "the release of the memory")


@test(limit=300)
def a_user_with_a_quota_cannot_fill_the_store_with_leases(base):
    def grant(client, **more):
        return client.send(Request("Lease/LeaseGrant", Message("LeaseGrantRequest", **{"TTL": 100000, **more})))

    with standalone(base=base, arguments=["--quota-backend-bytes=%d" % MIB, "--bcrypt-cost=4"]) as server:
        for command in ("quota set /a/ 10KiB", "user add root:root", "user grant-role root root", "user add a:a", "role add a",
                        "role grant-permission --prefix a readwrite /a/", "user grant-role a a", "auth enable"):
            remote.run("--endpoints", server.endpoint, *command.split(), check=True)
        with contextlib.closing(Client(server.endpoint).log_in(b"a")) as client:
            expect_equal(sum(grant(client, ID=n).accepted for n in range(1, 300)), MIB // 4096)
        remote.end(server)
        server.start()
        with contextlib.closing(Client(server.endpoint).log_in(b"a")) as client:
            expect("quota exceeded" in grant(client).error, "a restart has lifted the limit")
            expect(grant(client, TTL=10, for_locks=True).accepted, "a lock session is refused")
            client.ask("Lease/LeaseRevoke", "LeaseRevokeRequest", ID=1)
            tap.wait_until(lambda: grant(client).accepted, 10, "a grant after a revocation")
            expect(grant(client.log_in(b"root")).accepted, "root is refused")
        expect("leases; the client is a at 127.0.0.1" in server.output(), "the log")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
