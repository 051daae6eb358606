#!/usr/bin/env python3
"""What earlier releases stored opens, with everything that was in it.

tests/compat/N holds the data that release N left, and what it showed then:
keys, an old revision, the mounted tree (tests/compat/make says how). From release 2
on there is also rich data; see tests/compat/README.md."""

import contextlib
import glob
import hashlib
import json
import lzma
import os
import stat
import subprocess
import tarfile

from harness import calls, etcdctl, rig, tap
from harness.ports import own_network
from harness.tap import expect, expect_equal, test

HERE = os.path.dirname(os.path.abspath(__file__))
RELEASES = sorted(glob.glob(os.path.join(HERE, "../../../compat", "[0-9]*")))
NEEDS = ("etcdctl",)


class Stored(rig.Node):
    """A member of the cluster that tests/compat/make started, with its ports."""

    def __init__(self, base: str, data: str, number: int, size: int) -> None:
        def url(n: int, port: int) -> str:
            return "http://127.0.0.1:%d" % (port + n)
        self.client = "127.0.0.1:%d" % (36000 + number)
        super().__init__(base=os.path.join(base, "of-" + data), data=os.path.join(base, data), mounts=("m",),
                         mount_options="timeout=60s",
                         arguments=["--name", "n%d" % number,
                                    *rig.client_flags(url(number, 36000)),
                                    "--listen-peer-urls", url(number, 36100),
                                    "--initial-advertise-peer-urls", url(number, 36100),
                                    "--initial-cluster", ",".join(
                                        "n%d=%s" % (n, url(n, 36100)) for n in range(1, size + 1))])


def unpack(archive: str, to: str) -> None:
    with tarfile.open(archive) as t:
        t.extractall(to)


def lines_of(path: str) -> list:
    with lzma.open(path, "rt") as f:
        return [json.loads(line) for line in f]


def keys(node: Stored, *flags: str) -> list:
    found = json.loads(etcdctl.run(node.client, "get", "", "--from-key", "-w", "json", *flags))["kvs"]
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


def expect_state(node: Stored, release: str, state: str) -> None:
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


def restored(base: str, packed_file: str) -> Stored:
    file = os.path.join(base, "snapshot.db")
    with lzma.open(packed_file) as packed, open(file, "wb") as to:
        to.write(packed.read())
    return restored_from(base, file)


def restored_from(base: str, file: str, binary: str | None = None) -> Stored:
    node = Stored(base, "restored", 1, 1)
    node.binary = binary or rig.keelfs()
    done = subprocess.run([node.binary, "snapshot", "restore", file, "--data-dir", node.data, "--name", "n1",
                           "--initial-cluster", "n1=http://127.0.0.1:36101",
                           "--initial-advertise-peer-urls", "http://127.0.0.1:36101"],
                          capture_output=True, text=True)
    expect_equal(done.returncode, 0, "exit status of snapshot restore (%s)" % done.stderr)
    return node


def rich_record(node: Stored) -> list:
    """The lines of rich.shown, as this node shows them."""
    root = node.mounts[0]
    others, directories, files = [], [], []
    for folder, folders, names in os.walk(root):
        for name in folders + names:
            path = os.path.join(folder, name)
            s, shown = os.lstat(path), "./" + os.path.relpath(path, root)
            owner = "%o %d %d" % (stat.S_IMODE(s.st_mode), s.st_uid, s.st_gid)
            kind = stat.filemode(s.st_mode)[0].replace("-", "f")
            if kind == "d":
                directories.append("%s %s" % (shown, owner))
                continue
            others.append("%s %s %d %d %s %s %s" % (
                shown, kind, s.st_ino, s.st_size, "%d.%09d0" % divmod(s.st_mtime_ns, 10**9), owner,
                os.readlink(path) if kind == "l" else ""))
            if kind == "f":
                files.append(shown)

    def digest(name: str) -> str:
        return "%s  %s" % (hashlib.sha256(calls.read(os.path.join(root, name))).hexdigest(), name)
    lines = sorted(others) + sorted(directories) + [digest(name) for name in sorted(files)]
    for name, attribute in (("etc", "user.owner"), ("etc/secret", "user.note")):
        value = os.getxattr(os.path.join(root, name), attribute).decode()
        lines += ["# file: " + name, '%s="%s"' % (attribute, value), ""]
    if os.path.isdir(root + "/team"):
        ttl, quota = os.getxattr(root + "/services", "user.keelfs.default_ttl").decode(), os.statvfs(root + "/team")
        lines += ["# file: services", 'user.keelfs.default_ttl="%s"' % ttl, "", "%d %d" % (quota.f_blocks, quota.f_frsize)]
    lines.append(digest(".keelfs/at/%d/var/log" % int(calls.read(root + "/first-log-revision"))))
    for command in ("user list", "user get web", "role list", "role get app"):
        lines += etcdctl.run(node.client, "--user", "root:example", *command.split()).splitlines()
    return lines + etcdctl.run(node.client, "--user", "web:example", "get", "/etc/secret").splitlines()


def expect_rich(node: Stored, release: str) -> None:
    with lzma.open(os.path.join(release, "rich.shown.xz"), "rt") as f:
        recorded = f.read().splitlines()
    found = rich_record(node)
    for number, (got, wanted) in enumerate(zip(found, recorded), 1):
        expect_equal(got, wanted, "line %d of rich.shown" % number)
    expect_equal(len(found), len(recorded), "number of lines")


@test(limit=300, needs=NEEDS)
def what_one_node_stored_opens(top):
    for release, base in each_release(top, "one-node.tar.xz"):
        unpack(os.path.join(release, "one-node.tar.xz"), base)
        for state in ("clean", "killed"):
            with contextlib.closing(Stored(base, state, 1, 1)) as node:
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
        members = [Stored(base, "n%d" % n, n, 3) for n in (1, 2, 3)]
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
        with contextlib.closing(Stored(base, "rich", 1, 1)) as node:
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
            users = 4 << 20 if os.path.basename(release) == "8" else 0  # its roles take 1.2 MB, in up to three copies
            expect(size < (8 << 20) + users, "the versions of a log of 3 MB share nothing: the store has %d bytes" % size)
            node.start(60)
            expect_rich(node, release)
            expect_equal(node.stop(60), 0, "exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
