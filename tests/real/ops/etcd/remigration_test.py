#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real remigration" tier=ci seconds=600
"""Stock etcd and keelfs in turn on the same data directories. ETCD_BINS is as in etcd_files_test.py."""

import contextlib
import os
import shutil

from harness import cluster, release, rig, tap
from harness.ports import free_ports
from harness.served import ctl, status
from harness.stock_etcd import Etcd, successor_of, sums, versions
from harness.tap import expect, expect_equal, test


def members(base, size, folder=None):
    rig.need_program("etcd", "etcdctl")
    os.makedirs(base, exist_ok=True)
    ports = free_ports(size)
    return [Etcd(folder or next(versions())[0], "%s/n%d" % (base, n + 1), "n%d" % (n + 1), ports, n) for n in range(size)]


def in_etcd(group, *words):
    with contextlib.ExitStack() as stack:
        for m in group:
            stack.enter_context(m)
        for m in group:
            m.ready()
        output = ctl(group[0], *words)
        for m in group:
            value(m)
        for m in group:
            m.stop("kill")
        return output


def value(m):
    return ctl(m, "get", "k", "--print-value-only").strip()


def marker(m):
    return os.path.join(m.data, "proxy")


def in_keelfs(group, expected, new=None):
    with cluster.running([successor_of(m) for m in group]) as nodes:
        expect_equal([value(n) for n in nodes], [expected] * len(group), "the values")
        if new:
            ctl(nodes[0], "put", "k", new)
            expect_equal([value(n) for n in nodes], [new] * len(group), "the new values")
        return nodes[0].output()


def expect_refusal(group, words):
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(contextlib.closing(successor_of(m))) for m in group]
        for n in nodes:
            n.spawn()
        for n in nodes:
            expect_equal(n.reap(30), 1, "the exit status")
            expect(words in n.output(), n.output())


def expect_etcd_to_exit(m):
    before = sums(m.data + "/member")
    with m:
        expect(tap.ended(m.process, 30) not in (None, 0), "etcd did not fail")
    expect_equal(sums(m.data + "/member"), before, "etcd's files")


@test(limit=240)
def neither_program_hides_the_writes_of_the_other(base):
    for folder, version in versions():
        one, = group = members(os.path.join(base, version), 1, folder)
        in_etcd(group, "put", "k", "first")
        in_keelfs(group, "first")
        in_etcd(group, "put", "k", "second")
        in_keelfs(group, "second", "of keelfs")
        expect_etcd_to_exit(one)
        os.remove(marker(one))
        in_etcd(group, "get", "k")
        in_keelfs(group, "of keelfs")
        os.rename(one.data + "/store", base + "/store")
        expect_refusal(group, "the store is missing")
        os.rename(base + "/store", one.data + "/store")
        os.remove(marker(one))
        in_etcd(group, "put", "k", "third")
        expect_refusal(group, "both etcd and keelfs have accepted writes")
        os.rename(one.data + "/member", base + "/member")
        in_keelfs(group, "of keelfs")
        os.rename(base + "/member", one.data + "/member")
        for name in ("store", "wal"):
            shutil.rmtree(os.path.join(one.data, name))
        in_keelfs(group, "third", "fourth")
        shutil.rmtree(one.data + "/member")
        expect_etcd_to_exit(one)
        tap.note("etcd " + version)


@test(limit=600, soak=release.IN_SOAK)
def writes_under_an_earlier_release_are_not_discarded(base):
    """After a kill they are only in the WAL, and after a restart only in the store."""
    for ends in (["kill"], ["stop", "stop"]):
        one, = group = members(os.path.join(base, ends[0]), 1)
        in_etcd(group, "put", "k", "first")
        with contextlib.closing(successor_of(one)) as old:
            old.binary = release.build("0.12.0")  # a store that later releases create is closed to 0.5.0
            old.start(30)
            old.stop()
            old.binary = release.build("0.5.0")
            for end, words in zip(ends, (["put", "k", "of 0.5.0"], ["defrag"])):
                old.start(30)
                ctl(old, *words)
                getattr(old, end)()
        in_etcd(group, "put", "k", "second")
        expect_refusal(group, "both etcd and keelfs have accepted writes")
        shutil.rmtree(one.data + "/member")
        in_keelfs(group, "of 0.5.0")


@test(limit=120)
def an_empty_etcd_does_not_replace_the_only_copy(base):
    one, = group = members(base, 1)
    in_etcd(group, "put", "k", "first")
    with cluster.running([successor_of(one)]) as (node,):
        ctl(node, "defrag")  # trims the WAL, which must not look like a write
    in_etcd(group, "put", "k", "second")
    in_keelfs(group, "second")
    shutil.rmtree(one.data + "/member")
    in_etcd(group, "get", "k")
    expect_refusal(group, "has started empty")
    shutil.rmtree(one.data + "/member")
    in_keelfs(group, "second")
    expect(os.path.exists(one.data + "/store.old/data.mdb"), "the first store was deleted")


@test(limit=120, soak="needs a lease of 3 s to outlast etcd")
def a_mount_and_an_expiry_are_not_writes(base):
    rig.need_fuse()
    one, = members(base, 1)
    with one:
        ctl(one.ready(), "put", "/kept", "1")
        ctl(one, "lease", "grant", "3")
    os.mkdir(base + "/m")
    node = successor_of(one)
    node.mounts = [base + "/m"]
    with cluster.running([node]):
        expect_equal(open(base + "/m/kept").read(), "1", "the file")
        tap.wait_until(lambda: "found 0" in ctl(node, "lease", "list"), 30, "the expiry", pause=0.5)
    expect(not os.path.exists(marker(one)), "etcd is locked out")


@test(limit=120)
def three_members_start_on_a_restore_that_etcd_has_not_served(base):
    group = members(base, 3)
    with cluster.running([successor_of(members(base + "/old", 1)[0])]) as (node,):
        ctl(node, "put", "k", "saved")
        ctl(node, "snapshot", "save", base + "/db")
    for number, m in enumerate(group, 1):
        m.tool("snapshot", "restore", base + "/db", "--data-dir", m.data, "--name", "n%d" % number,
               "--initial-cluster", m.initial_cluster, "--initial-advertise-peer-urls", m.peer_url)
    in_keelfs(group, "saved", "new")


def expect_refused_change(m, why, *words):
    said = ctl(m, "member", *words, check=False)
    expect(why in said, said)


@test(limit=120)
def membership_changes_that_etcd_refused_are_ignored(base):
    """etcd 3.4 records the index of its database only with a write, so the changes are tried with and without one."""
    for has_write in (False, True):
        (m,) = members("%s/%s" % (base, has_write), 1)
        m.flags += ["--strict-reconfig-check=false"]
        other = "http://127.0.0.1:%d" % free_ports(1)[0]
        with m:
            m.ready()
            learner = ctl(m, "member", "add", "n2", "--learner", "--peer-urls", other).split()[1]
            expect_refused_change(m, "already exists", "add", "voter", "--peer-urls", other + "," + m.peer_url)
            expect_refused_change(m, "already exists", "update", "%x" % status(m)["header"]["member_id"],
                                  "--peer-urls", other)
            ctl(m, "member", "remove", learner)
            expect_refused_change(m, "not found", "promote", "abc")
            if has_write:
                ctl(m, "put", "k", "kept")
            listed = ctl(m, "member", "list")
        with cluster.running([successor_of(m)]) as (node,):
            expect_equal(ctl(node, "member", "list"), listed, "the members")
            expect_equal(value(node), "kept" if has_write else "", "the value")


@test(limit=120)
def a_member_at_the_url_of_another_does_not_count_twice(base):
    group = members(base, 3)
    in_etcd(group, "put", "k", "kept")
    first, absent, both = group
    with contextlib.closing(successor_of(first)) as one, \
            contextlib.closing(successor_of(both, "--listen-peer-urls", both.peer_url + "," + absent.peer_url)) as two:
        one.spawn()
        two.spawn()
        tap.wait_until(lambda: "responds at " + absent.peer_url in one.output(), 40, "the warning")
        expect("migrated from etcd" not in one.output() + two.output(), "a member converted without the third log")
    in_keelfs(group, "kept")


@test(limit=120)
def a_directory_without_a_record_of_its_migration_keeps_starting(base):
    one, = group = members(base, 1)
    in_etcd(group, "put", "k", "first")
    in_keelfs(group, "first")
    os.remove(one.data + "/store/etcd-origin")  # as 0.5.0 left it
    in_etcd(group, "put", "k", "second")
    output = in_keelfs(group, "first", "of keelfs")
    expect("are newer than the data" in output, output)
    expect(os.path.exists(marker(one)), "no marker")


@test(limit=400, soak="many starts of three members")
def a_member_that_missed_etcds_writes_decides_like_the_others(base):
    trio = members(base, 3)
    in_etcd(trio, "put", "k", "zero")
    in_etcd(trio[:2], "put", "k", "first")
    in_keelfs(trio, "first")
    in_etcd(trio, "get", "k")  # n3 only catches up
    expect("migrating again" not in in_keelfs(trio[::-1], "first"), "n3 migrated again")
    in_etcd(trio[:2], "put", "k", "second")
    in_keelfs(trio, "second", "of keelfs")
    for m in trio:
        os.remove(marker(m))
    in_etcd(trio[:2], "put", "k", "third")
    expect_refusal(trio, "both etcd and keelfs have accepted writes")


@test(limit=400, soak="many starts of three members")
def a_member_that_missed_the_write_to_keelfs_refuses_too(base):
    trio = members(base, 3)
    in_etcd(trio, "put", "k", "first")
    in_keelfs(trio, "first")
    in_keelfs(trio[:2], "first", "of keelfs")
    for m in trio[:2]:
        os.remove(marker(m))
    in_etcd(trio, "put", "k", "second")
    expect_refusal(trio, "both etcd and keelfs have accepted writes")
    for m in trio:
        shutil.rmtree(m.data + "/member")
    in_keelfs(trio, "of keelfs")


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
