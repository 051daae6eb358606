#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real runbooks" tier=ci seconds=600
"""The steps of etcd's runbooks on a keelfs member, as docs/guides/ETCD.md lists them."""

import contextlib
import os
import re
import shutil
import subprocess
import time
import urllib.error
import urllib.request

from harness import cluster, gateway, rig, tap
from harness.member import Member
from harness.served import keelfs
from harness.stock_etcd import Etcd, successor_of, versions
from harness.tap import expect, expect_equal, test

NEEDS = ("etcd", "etcdctl")


class DataDirectory:
    """One data directory, for etcd and keelfs in turn."""

    def __init__(self, base, *flags):
        self.base, self.data, self.flags = base, base + "/data", flags
        self.etcd = Etcd(next(versions())[0], self.data)

    def run(self, expected, *values):
        """Checks the key, puts each value and saves a snapshot of that name. Kills keelfs, and returns its log."""
        with cluster.running([successor_of(self.etcd, *self.flags)]) as (node,):
            expect_equal(gateway.get(node, "k"), expected.encode(), "the value")
            for value in values:
                expect(gateway.put(node, "k", value.encode()), "the put failed")
                expect_equal(keelfs("--endpoints", node.url, "snapshot", "save", self.base + "/" + value)[0], 0, "the save")
            return node.output()

    def refusal(self, words):
        with contextlib.closing(successor_of(self.etcd, *self.flags)) as node:
            node.spawn()
            expect_equal(node.reap(20), 1, "the exit status")
            expect(words in node.output(), node.output())
            return node.output()

    def restore_words(self, snapshot, to):
        return ["snapshot", "restore", self.base + "/" + snapshot, "--data-dir", to, "--name", "n1", "--initial-cluster",
                self.etcd.initial_cluster, "--initial-cluster-token", "test", "--initial-advertise-peer-urls", self.etcd.peer_url]

    def move_in(self, snapshot):
        self.etcd.tool(*self.restore_words(snapshot, self.base + "/new"))
        self.remove("member")
        os.rename(self.base + "/new/member", self.data + "/member")
        os.rmdir(self.base + "/new")

    def remove(self, *names):
        subprocess.run(["rm", "-rf", *names], cwd=self.data, check=True)


@test(limit=120, needs=NEEDS)
def a_restored_member_directory_is_not_ignored(base):
    m = DataDirectory(base)
    m.run("", "january", "february", "damaged")
    for snapshot in ("january", "february"):  # beside a store that began empty, and beside a migrated one
        m.move_in(snapshot)
        m.refusal("is a restored snapshot")
        m.refusal("to keep keelfs's data, move 'member' away")
        m.remove("store", "wal", "proxy")
        m.run(snapshot, "after-" + snapshot)
    expect("restored" not in m.run("after-february"), "a warning about the files that were migrated")
    m.move_in("february")
    expect("may be a newly restored snapshot" in m.run("after-february"), "no warning")


@test(limit=120, needs=NEEDS)
def a_restore_on_which_etcd_has_run_is_reported_at_each_start(base):
    m = DataDirectory(base)
    m.run("", "good", "damaged")
    m.move_in("good")
    with m.etcd:
        m.etcd.ready()
    for _ in range(2):
        expect("has the data of another cluster" in m.run("damaged"), "no warning")


@test(limit=120, needs=NEEDS)
def a_restored_store_refuses_the_old_wal(base):
    wal = base + "/wal"
    m = DataDirectory(base, "--wal-dir", wal)
    m.run("", "good", "damaged")
    for value in ("second", "third"):  # the second time, the old WAL is that of a restore too
        shutil.rmtree(m.data)
        expect_equal(keelfs(*m.restore_words("good", m.data))[0], 0, "the restore")
        advice = re.search(r"\((mv .*')\)", m.refusal("move the WAL"))[1]
        expect(subprocess.run(advice, shell=True, capture_output=True).returncode != 0, "mv joined the two WALs")
        os.rename(m.data + "/wal", base + "/restored-wal")
        for _ in range(2):
            m.refusal("the WAL is from before the restore")
        shutil.rmtree(wal)
        os.rename(base + "/restored-wal", wal)
        m.run("good", value)
        m.run(value)


@test(limit=120, needs=NEEDS)
def a_restored_member_directory_refuses_the_wal_of_an_earlier_restore(base):
    wal = base + "/wal"
    m, moved = DataDirectory(base), DataDirectory(base, "--wal-dir", wal)
    m.run("", "good")

    def restore(wal_to):
        m.remove("store", "wal", "proxy")
        m.move_in("good")
        with cluster.running([successor_of(m.etcd)]) as (node,):
            expect_equal(gateway.get(node, "k"), b"good", "the value")
            node.stop()
        os.rename(m.data + "/wal", wal_to)

    moved.etcd = m.etcd
    restore(wal)
    moved.run("good", "damaged")
    time.sleep(1)  # the term counts seconds
    restore(base + "/restored-wal")
    moved.refusal("after a restore, use the WAL that came with the store")
    shutil.rmtree(wal)
    os.rename(base + "/restored-wal", wal)
    moved.run("good")


@test(limit=120, needs=NEEDS)
def an_etcd_that_started_empty_is_not_called_newer(base):
    m = DataDirectory(base)
    m.run("", "good")
    shutil.rmtree(m.data)
    expect_equal(keelfs(*m.restore_words("good", m.data))[0], 0, "the restore")
    with m.etcd:
        m.etcd.ready()
    output = m.run("good")
    expect("etcd has started empty here" in output and "migrate again" not in output, output)


@test(limit=120, needs=NEEDS, soak="starts etcd twice")
def the_other_steps_do_what_the_guide_says(base):
    m = DataDirectory(base)
    with m.etcd:
        gateway.put(m.etcd.ready(), "k", b"migrated")
    m.run("migrated", "later")
    shutil.copy(m.data + "/member/snap/db", base + "/copy")
    m.remove("member")
    m.run("later")
    shutil.rmtree(m.data)
    expect_equal(keelfs(*m.restore_words("copy", m.data), "--skip-hash-check")[0], 0, "the restore")
    with cluster.running([successor_of(m.etcd)]) as (node,):
        expect_equal(gateway.get(node, "k"), b"migrated", "the value in member/snap/db")
        try:
            status = urllib.request.urlopen(node.url + "/v2/keys/k").status
        except urllib.error.HTTPError as error:
            status = error.code
        expect_equal(status, 404, "the status of API v2")
    shutil.rmtree(m.data)
    subprocess.run(["etcdctl", *m.restore_words("later", m.data)], executable=rig.keelfs(), check=True, capture_output=True)
    with m.etcd:
        expect_equal(gateway.get(m.etcd.ready(), "k"), b"", "etcd's value after a restore by keelfs")


@test()
def the_version_begins_with_the_name_of_the_program(base):
    for words in (["etcd"], ["keelfs"], ["keelfs", "etcd"]):
        output = subprocess.check_output([*words, "--version"], executable=rig.keelfs(), text=True)
        expect(output.startswith(words[-1] + " Version: "), output)


@test(limit=60)
def a_member_warns_if_an_election_outlasts_its_mounts_timeout(base):
    rig.need_fuse()
    for election_ms, timeout, warns in (("4000", "5s", False), ("4001", "5s", True), ("5000", "7s", False)):
        os.mkdir(base + "/" + election_ms)
        flags = ["--election-timeout", election_ms, "--mount-options", "timeout=" + timeout]
        with cluster.running([Member(base=base + "/" + election_ms, mounts=("m",), arguments=flags)]) as (node,):
            expect_equal("lower --election-timeout" in node.output(), warns, node.output())


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
