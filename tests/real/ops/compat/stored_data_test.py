#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real stored_data" tier=ci seconds=900 sanitize release=upgrade
"""What earlier releases stored opens, with everything that was in it.

tests/compat/N holds the data that release N left, and what it showed then:
keys, an old revision, the mounted tree (tests/compat/make says how). From release 2
on there is also rich data; see tests/compat/README.md."""

import contextlib
import json
import lzma
import os

from harness import calls, etcdctl, rig, tap
from harness.member import Member
from harness.ports import own_network
from harness.stored_data import NEEDS, RELEASES, expect_rich, restored_from, stored_member, unpack
from harness.tap import expect, expect_equal, test


def lines_of(path: str) -> list:
    with lzma.open(path, "rt") as f:
        return [json.loads(line) for line in f]


def keys(node: Member, *flags: str) -> list:
    found = json.loads(etcdctl.run(node.endpoint, "get", "", "--from-key", "-w", "json", *flags))["kvs"]
    fields = ("key", "value", "create_revision", "mod_revision", "version", "lease")
    return [[kv.get(field) for field in fields] for kv in found]


def expect_keys(found: list, recorded: list, what: str) -> None:
    """Compares the metadata first and then the values, to keep a failure's diff short."""
    def rounded(rows: list) -> list:
        return [[float(field) if isinstance(field, int) else field for field in row] for row in rows]
    found, recorded = rounded(found), rounded(recorded)
    expect_equal([row[:1] + row[2:] for row in found], [row[:1] + row[2:] for row in recorded], what)
    for got, wanted in zip(found, recorded):
        expect_equal(got[1], wanted[1], "the value of %s, %s" % (wanted[0], what))


def name_today(name: str) -> str:
    """Release 1 showed the directory that continues a long name as FIRST-PART%+;
    docs/reference/FILESYSTEM.md says %+FIRST-PART.  (Nothing stored has a '%' in its key.)"""
    return "%+" + name[:-2] if name.endswith("%+") else name


def recorded_tree(path: str) -> dict:
    """Maps each path to its recorded attributes, which for files include the size and the time."""
    tree = {}
    with open(path) as f:
        for line in f:
            name, kind, _, size, time = line.split()
            name = "/".join(map(name_today, name.split("/")[1:]))
            tree[name or "."] = (kind, int(size), time) if kind == "f" else (kind,)
    return tree


def tree_of(root: str) -> dict:
    tree = {}
    for folder, folders, files in os.walk(root):
        tree[os.path.relpath(folder, root)] = ("d",)
        for name in files:
            path = os.path.join(folder, name)
            s = os.stat(path)
            tree[os.path.relpath(path, root)] = (
                "f", s.st_size, "%d.%09d0" % divmod(s.st_mtime_ns, 10**9))
    return tree


def expect_tree(root: str, recorded: dict) -> None:
    found = tree_of(root)
    expect_equal(sorted(found), sorted(recorded), "names below " + root)
    for path, wanted in recorded.items():
        expect_equal(found[path], wanted, "kind, size and time of " + path)


def expect_state(node: Member, release: str, state: str) -> None:
    """Checks everything that was recorded of one state."""
    recorded = lines_of(os.path.join(release, state + ".keys.xz"))
    expect_keys(keys(node), recorded, "keys of " + state)
    expect_keys(keys(node, "--rev=150"), lines_of(os.path.join(release, state + ".at150.xz")),
                "keys of %s at revision 150" % state)
    expect_tree(node.mounts[0], recorded_tree(os.path.join(release, state + ".tree")))


def each_release(base: str, holding: str):
    """Yields the releases that have this file, each with an empty directory."""
    found = [release for release in RELEASES if os.path.exists(os.path.join(release, holding))]
    expect(found, "no release has " + holding)
    own_network()
    for release in found:
        tap.note("release " + os.path.basename(release))
        place = os.path.join(base, os.path.basename(release))
        os.mkdir(place)
        yield release, place
        rig.clear(place)


def restored(base: str, packed_file: str) -> Member:
    file = os.path.join(base, "snapshot.db")
    with lzma.open(packed_file) as packed, open(file, "wb") as to:
        to.write(packed.read())
    return restored_from(base, file)


@test(limit=300, needs=NEEDS)
def what_one_node_stored_opens(top):
    for release, base in each_release(top, "one-node.tar.xz"):
        unpack(os.path.join(release, "one-node.tar.xz"), base)
        for state in ("clean", "killed"):
            with contextlib.closing(stored_member(base, state, 1, 1)) as node:
                for written in (False, True):  # the second time as today's binary left it
                    node.start(60)
                    expect_state(node, release, state)
                    if not written:
                        calls.put(node.mounts[0] + "/written", b"today\n")
                        os.unlink(node.mounts[0] + "/written")
                    expect_equal(node.stop(60), 0, "exit status")


@test(limit=300, needs=NEEDS)
def what_three_members_stored_opens(top):
    for release, base in each_release(top, "three-nodes.tar.xz"):
        unpack(os.path.join(release, "three-nodes.tar.xz"), base)
        members = [stored_member(base, "n%d" % n, n, 3) for n in (1, 2, 3)]
        with contextlib.ExitStack() as stack:
            for m in members:
                stack.callback(m.close)
                m.spawn()
            for m in members:
                m.wait_ready(60)
            for m in members:
                expect_state(m, release, "three")
            for m in members:
                expect_equal(m.stop(60), 0, "exit status")


@test(limit=300, needs=NEEDS)
def a_snapshot_of_an_earlier_release_is_restored(top):
    for release, base in each_release(top, "snapshot.db.xz"):
        with contextlib.closing(restored(base, os.path.join(release, "snapshot.db.xz"))) as node:
            node.start(60)
            expect_state(node, release, "killed")
            expect_equal(node.stop(60), 0, "exit status")


@test(limit=300, needs=NEEDS)
def attributes_large_values_and_users_of_an_earlier_release_open(top):
    rig.need_root("reading other users' files")
    for release, base in each_release(top, "rich.tar.xz"):
        unpack(os.path.join(release, "rich.tar.xz"), base)
        with contextlib.closing(stored_member(base, "rich", 1, 1)) as node:
            for _ in range(2):  # the second time in today's format: a login is a write
                node.start(60)
                expect_rich(node, release)
                expect_equal(node.stop(60), 0, "exit status")


@test(limit=300, needs=NEEDS)
def attributes_large_values_and_users_of_an_earlier_release_are_restored(top):
    rig.need_root("reading other users' files")
    for release, base in each_release(top, "rich.db.xz"):
        with contextlib.closing(restored(base, os.path.join(release, "rich.db.xz"))) as node:
            size = os.path.getsize(os.path.join(node.data, "store", "data.mdb"))
            users = 4 << 20 if int(os.path.basename(release)) >= 8 else 0  # its roles take 1.2 MB, in up to three copies
            expect(size < (8 << 20) + users, "the versions of a log of 3 MB share nothing: the store has %d bytes" % size)
            node.start(60)
            expect_rich(node, release)
            expect_equal(node.stop(60), 0, "exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
