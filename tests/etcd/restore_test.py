#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd restored snapshots" tier=ci seconds=600
"""Stock etcd keeps using a restored snapshot.  bbolt reads a tree that breaks its
invariants, and panics only when it deletes from one.  Each snapshot is therefore
emptied step by step, beside an etcd that got the same data through its API.

    KEELFS=build/cmd/keelfs tests/etcd/restore_test.py"""

import collections
import os
import random
import subprocess

import servers
from harness import release, tap
from harness.tap import expect, expect_equal

servers.need_modules()

import rpc  # noqa: E402
from schema import pb  # noqa: E402

# sizes: of the values; keys: how many keys they are written to; users: each has a role
Shape = collections.namedtuple("Shape", "sizes keys leases users", defaults=(0, 0))
ALL = {"key": b"\0", "range_end": b"\0"}
FLAGS = ["--heartbeat-interval=10", "--election-timeout=100"]
# The default is 100 ms.  Deletions in different transactions rebalance different pages.
ETCD_FLAGS = FLAGS + ["--backend-batch-limit=3"]
FEW_LEASES = Shape([20000] * 20, 20, leases=3)


class Store:
    """A running server with a client."""

    def __init__(self, server):
        self.server = server
        server.start()
        server.wait()
        self.client = rpc.Client(server.address)

    def call(self, name, request):
        answer = self.client.call("etcdserverpb." + name, request)
        if isinstance(answer, rpc.Error):
            raise tap.Failure("%s: %s: %s\n%s" % (self.server.name, name, answer, self.server.output()[-3000:]))
        return answer

    def close(self):
        self.client.close()
        self.server.close()

    def restart(self):
        self.close()
        self.__init__(self.server)

    def compact(self):
        revision = self.call("KV/Put", pb.PutRequest(key=b"last")).header.revision
        self.call("KV/Compact", pb.CompactionRequest(revision=revision, physical=True))

    def content(self):
        keys = self.call("KV/Range", pb.RangeRequest(**ALL))
        return {"revision": keys.header.revision,
                "keys": [(kv.key, kv.create_revision, kv.mod_revision, kv.version, kv.lease, hash(kv.value))
                         for kv in keys.kvs],
                "hash": self.call("Maintenance/HashKV", pb.HashKVRequest()).hash,
                "leases": sorted(lease.ID for lease in self.call("Lease/LeaseLeases", pb.LeaseLeasesRequest()).leases),
                "users": list(self.call("Auth/UserList", pb.AuthUserListRequest()).users),
                "roles": list(self.call("Auth/RoleList", pb.AuthRoleListRequest()).roles)}


def key_of(number):
    return b"/d%d/k%d" % (number % 7, number)


def name_of(number):
    return "name-%d-%s" % (number, "x" * (number * 37 % 300))


def fill(store, shape):
    for n in range(shape.leases):
        store.call("Lease/LeaseGrant", pb.LeaseGrantRequest(ID=n + 1, TTL=10000))
    for n in range(shape.users):
        store.call("Auth/RoleAdd", pb.AuthRoleAddRequest(name=name_of(n)))
        store.call("Auth/UserAdd", pb.AuthUserAddRequest(name=name_of(n), options={"no_password": True}))
        store.call("Auth/UserGrantRole", pb.AuthUserGrantRoleRequest(user=name_of(n), role=name_of(n)))
    puts, size = [], 0
    for n, length in enumerate(shape.sizes):
        number = n % shape.keys
        lease = number + 1 if number < shape.leases else 0
        puts.append({"request_put": {"key": key_of(number), "value": bytes([n % 256]) * length, "lease": lease}})
        size += length
        if len(puts) == min(100, shape.keys) or size > 200000 or n + 1 == len(shape.sizes):
            store.call("KV/Txn", pb.TxnRequest(success=puts))
            puts, size = [], 0


def delete(store, shape, is_chosen):
    """Deletes leases, users, roles and keys by their numbers, the last ones first."""
    for n in filter(is_chosen, reversed(range(shape.leases))):
        store.call("Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=n + 1))
    for n in filter(is_chosen, reversed(range(shape.users))):
        store.call("Auth/UserDelete", pb.AuthUserDeleteRequest(name=name_of(n)))
        store.call("Auth/RoleDelete", pb.AuthRoleDeleteRequest(role=name_of(n)))
    deletes = [{"request_delete_range": {"key": key_of(n)}} for n in range(shape.keys) if is_chosen(n)]
    for at in range(0, len(deletes), 100):
        store.call("KV/Txn", pb.TxnRequest(success=deletes[at:at + 100]))
    store.compact()


def etcdctl(*words):
    servers.rig.need_program("etcdctl")
    done = subprocess.run(["etcdctl", *words], env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, text=True)
    expect(done.returncode == 0, "etcdctl %s: %s" % (" ".join(words), done.stdout + done.stderr))


def flag(server, name):
    return server.command[server.command.index(name) + 1]


def restored(shape, binary=None):
    """An etcd, not yet started, with keelfs's snapshot of that shape."""
    etcd, keelfs = servers.Etcd(ETCD_FLAGS), servers.Keelfs(FLAGS)
    keelfs.node.binary = binary
    source = Store(keelfs)
    fill(source, shape)
    path = os.path.join(etcd.base, "saved.db")
    etcdctl("--endpoints", keelfs.address, "snapshot", "save", path)
    source.close()
    etcdctl("snapshot", "status", path)  # runs bbolt's own check
    etcdctl("snapshot", "restore", path, *(name + "=" + flag(etcd, name) for name in (
        "--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls")))
    os.unlink(path)
    return etcd


def expect_usable(etcd, shape):
    both = ours, theirs = Store(etcd), Store(servers.Etcd(ETCD_FLAGS))
    fill(theirs, shape)
    steps = {"the restore": lambda store: None,
             "deleting a third": lambda store: delete(store, shape, lambda n: n % 3 == 2),
             "a restart": lambda store: store.restart(),
             "deleting the rest": lambda store: delete(store, shape, lambda n: n % 3 != 2),
             "filling it again": lambda store: fill(store, shape._replace(sizes=shape.sizes[:200])),
             "a defragmentation": lambda store: store.call("Maintenance/Defragment", pb.DefragmentRequest())}
    for name, step in steps.items():
        for store in both:
            step(store)
        expect_equal(ours.content(), theirs.content(), "%s after %s" % (tap.short(shape, 200), name))
    for store in both:
        store.close()
    etcdctl("snapshot", "status", os.path.join(flag(etcd, "--data-dir"), "member", "snap", "db"))
    for store in both:
        subprocess.run(["rm", "-rf", flag(store.server, "--data-dir")], check=True)


@tap.test(limit=400)
def etcd_keeps_using_snapshots_of_each_shape() -> None:
    for shape in (FEW_LEASES,
                  Shape([], 0),
                  Shape([1000000], 1, leases=1, users=1),
                  Shape([10, 10, 300000], 2, users=40),
                  Shape([0] * 3000, 2000, leases=150)):
        expect_usable(restored(shape), shape)


@tap.test(limit=1200, soak="starts more than a hundred servers")
def etcd_keeps_using_snapshots_of_random_shapes() -> None:
    source = random.Random(tap.SEED)
    for _ in range(25):
        count = int(2 ** source.uniform(0, 13))
        limit = min(1000000, 20000000 // count)
        shape = Shape([int(limit ** source.random()) for _ in range(count)], source.randint(1, count),
                      *(int(2 ** source.uniform(0, bits)) - 1 for bits in (10, 7)))
        tap.note("%d values of %d bytes in all, %d keys, %d leases, %d users" % (count, sum(shape.sizes), *shape[1:]))
        expect_usable(restored(shape), shape)


@tap.test(limit=600, soak="writes 500 MB")
def etcd_keeps_using_a_snapshot_with_two_levels_of_branch_pages() -> None:
    """Each value fills a leaf, and a branch page is full with 1,490 children."""
    for count in (1490, 1491, 1492):
        shape = Shape([50000] * count, count)
        expect_usable(restored(shape), shape)


@tap.test(limit=60)
def a_name_that_is_too_long_for_bbolt_is_refused() -> None:
    """etcd could not defragment a file with a key of more than 32,768 bytes."""
    store = Store(servers.Keelfs(FLAGS))
    for size, is_saved in ((32768, True), (32769, False)):
        store.call("Auth/RoleAdd", pb.AuthRoleAddRequest(name="r" * size))
        _, error = store.client.messages("etcdserverpb.Maintenance/Snapshot", pb.SnapshotRequest())
        expect_equal(error is None, is_saved, "a snapshot with a name of %d bytes" % size)
    expect("32768 bytes" in str(error) and "snapshot save --compact" in str(error), "no cause or remedy: %s" % (error,))
    tap.wait_until(lambda: "use 'snapshot save --compact'" in store.server.output(), 20, "the remedy in the log")
    store.close()


@tap.test(limit=1200, soak="builds two earlier releases")
def a_defragmentation_repairs_the_snapshots_of_earlier_releases() -> None:
    """As CHANGELOG.md says: before etcd's first start, or after its panic."""
    for version in ("0.2.0", "0.3.0"):
        binary = release.build(version)
        etcd = restored(FEW_LEASES, binary)
        etcdctl("defrag", "--data-dir", flag(etcd, "--data-dir"))
        expect_usable(etcd, FEW_LEASES)

        store = Store(restored(FEW_LEASES, binary))
        store.client.call("etcdserverpb.Lease/LeaseRevoke", pb.LeaseRevokeRequest(ID=3))
        tap.ended(store.server.process)
        expect("parent must have at least 2 children" in store.server.output(), "no panic with " + version)
        etcdctl("defrag", "--data-dir", flag(store.server, "--data-dir"))
        store.restart()
        content = store.content()
        expect_equal((content["leases"], len(content["keys"])), ([1, 2], 19), "leases and keys after the repair")
        delete(store, FEW_LEASES, lambda n: n != 2)
        store.restart()
        expect_equal(len(store.content()["keys"]), 1, "keys at the end")
        store.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: servers.Nothing())
