#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real one_history" tier=ci seconds=600
"""A single member meets members that have its cluster's ID and another history."""

import os
import shutil
import socket
import subprocess

from harness import calls, cluster, release, rig, tap, waits
from harness.membership import etcdctl, id_of
from harness.served import keelfs
from harness.tap import expect, expect_equal, test

FORCE = "--force-new-cluster"


def value(m):
    return etcdctl([m], "get", "k", "--print-value-only").strip()


def grow(g, learner=False):
    """Adds n2, and waits until it has recorded the first member's directory."""
    m = g.grow("n2", learner)
    tap.wait_until(lambda: os.path.getsize(m.data + "/store/directories") > 28, 30, "the record")
    return m


def copy_of(g, source, *arguments):
    """Returns a member at other addresses, with a copy of a stopped member's data."""
    m = cluster.newcomer(g.base, "copy", arguments=arguments)
    g.all.append(m)
    shutil.copytree(source.data, m.data)
    return m


def replace_data(m, other=None):
    m.kill()
    shutil.rmtree(m.data)
    if other:
        os.rename(other, m.data)


def expect_contradicted(m):
    expect_equal(m.reap(30), 1, "the exit status")
    expect("emptied or reset" in m.output(), m.output()[-1500:])


@test(limit=120)
def an_emptied_first_member_stops_for_good_and_keeps_its_writes(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        second = grow(g)
        second.kill()
        replace_data(first)
        first.start(30)
        etcdctl([first], "put", "k", "own")
        second.spawn()
        expect_contradicted(first)
        second.kill()
        first.spawn()
        expect_contradicted(first)
        copy = copy_of(g, first, FORCE)
        copy.start(30)
        expect_equal(value(copy), "own", "its own write")


@test(limit=120)
def a_first_member_that_is_reset_to_when_it_was_alone_stops(base):
    """Even if the cluster began with --force-new-cluster."""
    for name, arguments in (("plain", []), ("forced", [FORCE])):
        with cluster.Cluster(os.path.join(base, name), 0) as g:
            first = g.first(arguments=arguments)
            first.stop()
            first.arguments = [a for a in first.arguments if a != FORCE]
            old = copy_of(g, first)
            first.start(30)
            second = grow(g)
            replace_data(first, old.data)
            first.spawn()
            expect_contradicted(first)
            expect(second.alive(), second.output()[-1500:])


@test(limit=120, soak="waits for an election timeout")
def a_member_that_is_reset_to_before_a_promotion_stops(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        second = grow(g, learner=True)
        first.stop()
        old = copy_of(g, first)
        first.start(30)
        number = id_of([first], "n2")
        tap.wait_until(lambda: "promoted in" in etcdctl([first], "member", "promote", number, ok=False), 30, "the promotion")
        waits.for_log(second, "was promoted")
        g.led_by(second)
        replace_data(first, old.data)
        first.spawn()
        expect_contradicted(first)


@test(limit=120)
def former_members_do_not_stop_a_restored_member(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        etcdctl([first], "put", "k", "saved")
        etcdctl([first], "snapshot", "save", base + "/saved.db")
        second = grow(g)
        etcdctl([first], "put", "k", "later")
        replace_data(first)
        code, _, err = keelfs("snapshot", "restore", base + "/saved.db", "--data-dir", first.data, "--name", "n1",
                              "--initial-cluster-token", "test")
        expect_equal(code, 0, err)
        first.start(30)
        waits.for_log(first, "different histories")
        waits.for_log(second, "different histories")
        expect_equal(value(first), "saved", "the restored value")
        expect(second.alive(), second.output()[-1500:])


@test(limit=600, soak=release.IN_SOAK)
def an_upgrade_tells_a_restored_member_from_an_emptied_one(base):
    old = release.build("0.5.0")
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        etcdctl([first], "snapshot", "save", base + "/saved.db")
        grow(g)

        def run_and_upgrade():
            first.binary = old
            first.start(30)
            etcdctl([first], "put", "k", "own")
            first.stop()
            first.binary = None
            first.spawn()
        replace_data(first)
        subprocess.run([old, "snapshot", "restore", base + "/saved.db", "--data-dir", first.data, "--name", "n1",
                        "--initial-cluster-token", "test"], check=True, capture_output=True)
        run_and_upgrade()
        tap.wait_until(lambda: "different histories" in first.output() or not first.alive(), 30, "the former member")
        expect(first.alive(), first.output()[-1500:])
        expect_equal(value(first), "own", "the value")
        replace_data(first)
        run_and_upgrade()
        expect_contradicted(first)


@test(limit=120)
def a_member_that_was_removed_by_force_exits(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        second = grow(g)
        second.kill()
        first.stop()
        first.arguments.append(FORCE)
        first.start(30)
        second.spawn()
        expect_equal(second.reap(30), 0, "the exit status")
        expect("removed from the cluster" in second.output(), second.output()[-1500:])
        calls.put(first.root + "/alone", b"1")


@test(limit=120)
def a_member_that_joins_a_test_copy_does_not_stop_the_source(base):
    """The copy's member list has the source's peer URL, as after a forced start without peer URLs."""
    with cluster.Cluster(base, 0) as g:
        source = g.first()
        source.stop()
        copy = copy_of(g, source, FORCE)
        copy.start(30)
        etcdctl([copy], "member", "update", id_of([copy], "copy"), "--peer-urls", source.peer_url)
        added = cluster.newcomer(base, "n2", "existing", [copy])
        g.all.append(added)
        etcdctl([copy], "member", "add", "n2", "--learner", "--peer-urls", added.peer_url)
        added.spawn()
        waits.for_log(copy, "connected to member")
        source.start(30)
        waits.for_log(source, "different histories")
        calls.put(source.root + "/still", b"1")


@test(limit=60)
def a_single_member_starts_although_its_peer_port_is_taken(base):
    with cluster.Cluster(base, 0) as g:
        m = cluster.newcomer(base, "n1")
        g.all.append(m)
        with socket.create_server(("127.0.0.1", m.peer_port)):
            m.start(30)
            expect("cannot open the peer port" in m.output(), m.output())
            expect_equal(calls.read(m.root + "/.keelfs/health"), b"ok\n", "its health")
        g.members = [m]
        g.grow("n2")


@test(limit=120, soak="waits for the second warning, 10 s after the first")
def a_clone_does_not_flood_the_log(base):
    with cluster.Cluster(base, 0) as g:
        g.first()
        second = grow(g, learner=True)
        second.stop()
        clone = copy_of(g, second)
        second.start(30)
        clone.spawn()
        tap.wait_until(lambda: second.output().count("no clone of this member") > 1, 60, "two warnings")
        for m in g.all:
            expect(m.output().count("\n") < 50, m.output()[-3000:])


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
