#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real maint" tier=ci seconds=600 disk release=timing
"""Upkeep as an operator does it: etcdctl and `keelfs snapshot` against running
members.  What etcdctl prints is the interface: its words are compared."""

import contextlib
import fcntl
import hashlib
import json
import os
import re
import selectors
import signal
import socket
import subprocess
import threading
import time

from harness import calls, cluster, etcdctl, rig, tap, waits
from harness.ports import free_ports
from harness.served import ctl, fill, hash_of, keelfs, status
from harness.tap import expect, expect_equal, test

COUNT = 200


@test(limit=90)
def etcdctl_saves_a_snapshot_and_keelfs_restores_it(base):
    """The frame is what etcdctl checks; the contents are everything."""
    with cluster.running(cluster.members_of(base, 1)) as (one,):
        fill(one)
        ctl(one, "del", "k00007")
        saved, ours = os.path.join(base, "etcdctl.db"), os.path.join(base, "ours.db")
        expect("Snapshot saved at" in ctl(one, "snapshot", "save", saved), "etcdctl's words")
        code, out, err = keelfs("snapshot", "save", ours, "--endpoints", one.url)
        expect_equal((code, out), (0, "Snapshot saved at %s\n" % ours), "keelfs snapshot save: %s" % err)
        expect_equal(keelfs("snapshot", "save", ours, "--endpoints", one.url)[0], 1, "saving over a file")
        for path in (saved, ours):
            expect_equal(os.path.getsize(path) % 512, 32, "bytes beyond whole sectors")
            data = open(path, "rb").read()
            expect_equal(hashlib.sha256(data[:-32]).digest(), data[-32:], "the digest at the end")
        code, out, _ = keelfs("snapshot", "status", ours, "-w", "json")
        expect_equal(code, 0, "status")
        expect_equal(json.loads(out)["totalKey"], COUNT - 1, "keys in it")
        revision, before = status(one)["header"]["revision"], hash_of(one)
        expect_equal(json.loads(out)["revision"], revision, "its revision")
    two = cluster.members_of(os.path.join(base, "again"), 1)[0]
    command = ["snapshot", "restore", saved, "--data-dir", two.data, "--name", "n1", "--initial-cluster",
               two.initial_cluster, "--initial-cluster-token", "test", "--initial-advertise-peer-urls", two.peer_url]
    code, out, err = keelfs(*command)
    expect_equal(code, 0, "restore: %s" % err)
    code, _, err = keelfs(*command)
    expect(code == 1 and "will not be overwritten" in err, "restoring twice: %s" % err)
    with cluster.running([two]):
        expect_equal(hash_of(two, revision), before, "HashKV before and after")
        expect_equal(ctl(two, "get", "k00007"), "", "the deleted key")
        ctl(two, "put", "k00007", "again")
        expect_equal(status(two)["header"]["revision"], revision + 1, "the next revision")


@test(limit=90)
def a_damaged_snapshot_is_refused_and_nothing_is_made(base):
    with cluster.running(cluster.members_of(base, 1)) as (one,):
        fill(one)
        path, data = os.path.join(base, "s"), os.path.join(base, "data")
        expect_equal(keelfs("snapshot", "save", path, "--endpoints", one.url)[0], 0, "save")
    content = bytearray(open(path, "rb").read())
    content[len(content) // 2] ^= 1
    open(path, "wb").write(content)
    code, _, err = keelfs("snapshot", "status", path)
    expect(code == 1 and "SHA-256" in err, "status of a damaged file: %s" % err)
    code, _, err = keelfs("snapshot", "restore", path, "--data-dir", data)
    expect(code == 1 and "SHA-256" in err, "restoring a damaged file: %s" % err)
    code, _, err = keelfs("snapshot", "restore", path, "--data-dir", data, "--skip-hash-check")
    expect(code == 1, "the stream's own checksums hold")
    expect_equal([n for n in os.listdir(base) if n.startswith("data")], [], "what was made")


@test(limit=90)
def a_full_store_raises_nospace_and_clears_it_when_there_is_room(base):
    """etcd's runbook ends in `alarm disarm`; here the room is enough."""
    with cluster.running(cluster.members_of(base, 1, ["--quota-backend-bytes", "14000000"])) as (one,):
        fill(one, 550, 20000)
        hash_of(one)  # all of it into the file
        refused = ""
        for n in range(60):
            refused = ctl(one, "put", "k%d" % n, "v" * 100000, check=False)
            if "OK" not in refused:
                break
        expect("mvcc: database space exceeded" in refused, "the refusal: %s" % refused)
        tap.wait_until(lambda: "alarm:NOSPACE" in ctl(one, "alarm", "list"), 10, "the alarm")
        expect("alarm:NOSPACE" in " ".join(status(one).get("errors", [])), "the alarm in the status")
        expect("database space exceeded" in ctl(one, "put", "small", "x", check=False), "a small put is refused too")
        ctl(one, "del", "k", "--prefix")
        ctl(one, "compaction", str(status(one)["header"]["revision"]), "--physical")
        tap.wait_until(lambda: ctl(one, "alarm", "list") == "", 20, "the alarm's end")
        expect_equal(ctl(one, "put", "small", "x"), "OK\n", "a put when there is room")
        before = status(one)["dbSize"]
        expect("Finished defragmenting" in ctl(one, "defrag"), "etcdctl's words")
        after = status(one)
        expect(after["dbSize"] < before / 2, "the file shrank: %d, %d" % (before, after["dbSize"]))
        expect_equal(ctl(one, "get", "small"), "small\nx\n", "a get after it")


@contextlib.contextmanager
def small_disk(path):
    """Mounts a file system in memory; the function that it yields fills it to the last block."""
    rig.need_root("mounting a tmpfs")
    os.makedirs(path)
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m,mode=700", "disk", path]).returncode != 0:
        raise tap.Skip("a tmpfs cannot be mounted")

    def fill_up():
        with open(os.path.join(path, "filler"), "ab") as f:
            disk = os.statvfs(path)
            os.posix_fallocate(f.fileno(), f.tell(), disk.f_bavail * disk.f_frsize)
    try:
        yield fill_up
    finally:
        rig.unmount(path)


@test(limit=90)
def maintenance_on_a_full_disk_works_or_says_why(base):
    """What only reads works, with all that was acknowledged; what needs room fails."""
    one = cluster.members_of(base, 1)[0]
    disk, saved = os.path.join(one.data, "store"), os.path.join(base, "saved.db")

    def expect_refused(*words):
        said = ctl(one, *words, check=False, timeout=20)
        expect("no space left on device" in said, "%s on a full disk: %s" % (" ".join(words), said))

    with small_disk(disk) as fill_up, cluster.running([one]):
        fill(one, 50)
        hash_of(one)  # all of it into the file
        fill_up()
        expect_refused("defrag")  # with nothing to flush
        fill(one, 50, prefix="unflushed/")
        expect_refused("defrag")
        ctl(one, "del", "k00007")
        revision = status(one)["header"]["revision"]
        expect_refused("compaction", "--physical", str(revision - 1))
        ctl(one, "put", "last", "acknowledged")
        ctl(one, "snapshot", "save", saved)
        keys, hashed = ctl(one, "get", "", "--prefix"), hash_of(one)
        os.unlink(os.path.join(disk, "filler"))
        expect("Finished defragmenting" in ctl(one, "defrag"), "defrag when there is room")
        expect_equal(hash_of(one), hashed, "HashKV once all is flushed")
    two = cluster.members_of(os.path.join(base, "again"), 1)[0]
    code, _, err = keelfs("snapshot", "restore", saved, "--data-dir", two.data, "--name", "n1", "--initial-cluster",
                          two.initial_cluster, "--initial-advertise-peer-urls", two.peer_url)
    expect_equal(code, 0, "restore: %s" % err)
    with cluster.running([two]):
        expect_equal(ctl(two, "get", "", "--prefix"), keys, "the restored keys")
        expect_equal(hash_of(two), hashed, "HashKV of what was restored")


@test(limit=90)
def a_join_that_the_leader_s_full_disk_blocks_is_logged_on_both_sides(base):
    one, two = cluster.members_of(base, 2)
    one.arguments += ["--initial-cluster", "n1=" + one.peer_url]
    two.arguments += ["--initial-cluster-state", "existing"]
    disk = os.path.join(one.data, "store")
    with small_disk(disk) as fill_up, cluster.running([one]), contextlib.closing(two):
        fill_up()
        fill(one, 50)
        ctl(one, "member", "add", "n2", "--learner", "--peer-urls", two.peer_url)
        two.spawn()
        for m in (one, two):
            tap.wait_until(lambda: re.search("cannot join.* is full", m.output()), 20, "the cause in " + m.log)
        os.unlink(os.path.join(disk, "filler"))
        two.wait_ready(30)


@test(limit=60)
def snapshot_save_replaces_a_file_as_etcdctl_or_with_force(base):
    saved, link = os.path.join(base, "saved.db"), os.path.join(base, "etcdctl")
    os.symlink(rig.keelfs(), link)

    def save(*command):
        return subprocess.run([*command, "--endpoints", one.url, saved], capture_output=True).returncode

    forced = (rig.keelfs(), "snapshot", "save", "--force")
    with cluster.running(cluster.members_of(base, 1)) as (one,):
        for command in (("etcdctl", "snapshot", "save"), (link, "snapshot", "save"), forced):
            calls.put(saved, b"earlier")
            with open(saved, "rb") as earlier:
                expect_equal(save(*command), 0, "status of %s" % (command,))
                expect_equal(earlier.read(), b"earlier", "what a reader of the earlier file gets")
            expect_equal(keelfs("snapshot", "status", saved)[0], 0, "status of the new file")
        before = calls.read(saved)
        with open(saved + ".part", "wb") as overlapping:
            fcntl.flock(overlapping, fcntl.LOCK_EX)
            expect_equal(save(*forced), 1, "status while another save runs")
        os.unlink(saved + ".part")
    expect(save(*forced, "--dial-timeout=100ms") != 0, "a save without a server succeeds")
    expect(calls.read(saved) == before, "a failed save has changed the file")


@test(limit=60)
def a_snapshot_is_restored_into_a_mount_point_and_below_missing_directories(base):
    saved, volume = os.path.join(base, "saved.db"), os.path.join(base, "volume")
    with cluster.running(cluster.members_of(base, 1)) as (one,):
        ctl(one, "put", "k", "v")
        ctl(one, "snapshot", "save", saved)

    def restore(data):
        return keelfs("snapshot", "restore", saved, "--data-dir", data, "--name", "n1", "--initial-cluster",
                      one.initial_cluster, "--initial-advertise-peer-urls", one.peer_url)

    rig.need_root("mounting a tmpfs")
    os.mkdir(volume)
    if subprocess.run(["mount", "-t", "tmpfs", "volume", volume]).returncode != 0:
        raise tap.Skip("a tmpfs cannot be mounted")
    os.mkdir(volume + "/lost+found")
    os.makedirs(volume + "/restoring/store")  # of an interrupted restore
    one.data = volume
    one.spawn()
    expect_equal(one.reap(), 1, "status of a start on an unfinished restore")
    expect("a snapshot restore into" in one.output(), one.output())
    for one.data in (volume, os.path.join(base, "a", "b", "data") + "/"):
        expect_equal(restore(one.data)[::2], (0, ""), "restore into " + one.data)
        expect_equal(restore(one.data)[0], 1, "a second restore")
        with cluster.running([one]):
            expect_equal(ctl(one, "get", "k"), "k\nv\n")
    rig.unmount(volume)


@test(limit=30)
def a_first_start_on_a_full_disk_says_why_it_fails(base):
    """LMDB writes its lock file through a mapping, where no room is SIGBUS."""
    one = cluster.members_of(base, 1)[0]
    with small_disk(os.path.join(one.data, "store")) as fill_up:
        fill_up()
        one.spawn()
        expect_equal(one.reap(), 1, "exit status")
        expect("No space left on device" in one.output(), one.output())


@test(limit=120)
def defragmentation_and_snapshots_let_writes_through(base):
    """Writers must not notice: the longest of their pauses is bounded."""
    with cluster.running(cluster.members_of(base, 1)) as (one,):
        fill(one, 2000, 5000)
        ctl(one, "del", "k00", "--prefix")
        ctl(one, "compaction", str(status(one)["header"]["revision"]), "--physical")
        at_work = [etcdctl.start(one.url, *words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                   for words in (["defrag"], ["snapshot", "save", os.path.join(base, "s")])]
        longest, count = 0.0, 0
        while any(p.poll() is None for p in at_work) or count < 5:
            began = tap.clock()
            ctl(one, "put", "meanwhile", str(count))
            longest, count = max(longest, tap.clock() - began), count + 1
        expect_equal([p.returncode for p in at_work], [0, 0], "exit codes")
        tap.note("%d puts meanwhile, the longest %.0f ms" % (count, 1000 * longest))
        tap.expect_timely(longest < 5 * tap.SLOW, "a put took %.1f s" % longest)
        expect_equal(ctl(one, "get", "meanwhile", "--print-value-only"), "%d\n" % (count - 1), "the last one")


@test(limit=90)
def history_is_compacted_by_itself(base):
    flags = ["--auto-compaction-mode", "periodic", "--auto-compaction-retention", "1s"]
    with cluster.running(cluster.members_of(base, 1, flags)) as (one,):
        for n in range(5):
            ctl(one, "put", "a", str(n))
        tap.wait_until(lambda: "compacted" in ctl(one, "get", "a", "--rev=3", check=False), 20, "compaction")
        expect_equal(ctl(one, "get", "a", "--print-value-only"), "4\n", "the newest value")


def one_that_differs(base, arguments=()):
    """Two members begin with one state, the third with another: nothing but a
    comparison can tell."""
    files = {}
    for name, value in (("right", "1"), ("wrong", "2")):
        with cluster.running(cluster.members_of(os.path.join(base, name), 1)) as (m,):
            ctl(m, "put", "a", value)
            files[name] = os.path.join(base, name + ".db")
            expect_equal(keelfs("snapshot", "save", files[name], "--endpoints", m.url)[0], 0, "save")
    infos = [keelfs("snapshot", "status", files[name], "-w", "fields")[1] for name in ("right", "wrong")]
    positions = [re.search(r'"Index" : (\d+)\n"Term" : (\d+)', text).groups() for text in infos]
    expect_equal(positions[0], positions[1], "both are of one entry")
    three = cluster.members_of(os.path.join(base, "three"), 3, arguments)
    for m, name in zip(three, ("right", "right", "wrong")):
        code, _, err = keelfs("snapshot", "restore", files[name], "--data-dir", m.data, "--name", m.name,
                              "--initial-cluster", m.initial_cluster, "--initial-cluster-token", "test",
                              "--initial-advertise-peer-urls", m.peer_url)
        expect_equal(code, 0, "restore: %s" % err)
    return three


@test(limit=180, soak="comparisons are a minute apart")
def members_are_compared_as_often_as_the_flag_says(base):
    with cluster.running(cluster.members_of(base, 3, ["--corrupt-check-time", "1m", "--log-level", "debug"])) as three:
        time.sleep(10)
        before = sum(m.output().count("KV hashes match") for m in three)
        tap.wait_until(lambda: sum(m.output().count("KV hashes match") for m in three) > before, 70, "a comparison",
                       pause=1)


@test(limit=120, soak="stops a member for 8 s")
def a_member_that_differs_is_found_though_a_question_was_lost(base):
    """It went to one who had no connection then."""
    three = one_that_differs(base)
    with cluster.running(three):
        bad_id = status(three[2])["header"]["member_id"]
        leader = status(three[0])["leader"]
        asked = next(m for m in three[:2] if status(m)["header"]["member_id"] != leader)
        os.kill(asked.pid, signal.SIGSTOP)
        time.sleep(8)
        os.kill(asked.pid, signal.SIGCONT)
        tap.wait_until(lambda: "memberID:%d alarm:CORRUPT" % bad_id in ctl(asked, "alarm", "list"), 30, "the alarm")


@test(limit=240, soak="comparisons are a minute apart")
def a_member_whose_history_differs_is_found_at_the_next_compaction(base):
    """No majority can judge it until the difference is overwritten."""
    three = one_that_differs(base, ["--log-level", "debug"])
    with cluster.running(three[1:]):
        ctl(three[1], "put", "a", "3")
        with cluster.running(three[:1]):
            tap.wait_until(lambda: any("KV hashes match" in m.output() for m in three), 30, "the first comparison")
            ctl(three[0], "compaction", "2")
            line = "memberID:%d alarm:CORRUPT" % status(three[2])["header"]["member_id"]
            tap.wait_until(lambda: line in ctl(three[0], "alarm", "list"), 90, "the alarm", pause=1)


@test(limit=180)
def a_member_that_differs_is_found_once_there_is_a_majority_and_stops_serving(base):
    three = one_that_differs(base)
    with contextlib.ExitStack() as running:
        good, bad = running.enter_context(cluster.running(three[1:]))
        expect_equal(ctl(bad, "get", "a", "--print-value-only", "--consistency=s"), "2\n", "the wrong value")
        watch = etcdctl.start(bad.url, "watch", "b", stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
        waits.for_watcher(bad.url)
        ctl(good, "put", "b", "1")
        running.enter_context(cluster.running(three[:1]))
        bad_id = status(bad)["header"]["member_id"]
        tap.wait_until(lambda: "memberID:%d alarm:CORRUPT" % bad_id in ctl(good, "alarm", "list"), 30, "the alarm")
        expect_equal(ctl(good, "alarm", "list").count("CORRUPT"), 1, "members under alarm")
        tap.wait_until(lambda: "corrupt" in ctl(bad, "get", "a", "--consistency=s", check=False), 10,
                       "the end of serving")
        expect("corrupt" in ctl(bad, "put", "c", "1", check=False), "a write through it")
        tap.wait_until(lambda: "remove it from the cluster" in bad.output(), 10, "the advice in the log")
        _, err = watch.communicate()
        expect("corrupt" in err, "the end of a watch on it: %s" % err)
        expect_equal(ctl(good, "get", "a", "--print-value-only"), "1\n", "the others serve")
        ctl(good, "put", "c", "1")


class Proxy(threading.Thread):
    """Before a member's peer port; cuts its connections when so many bytes have
    gone through."""

    def __init__(self, port, target, cuts):
        super().__init__(daemon=True)
        self.target, self.cuts, self.passed, self.pairs = target, list(cuts), 0, []
        self.listener = socket.create_server(("127.0.0.1", port))

    def run(self):
        selector = selectors.DefaultSelector()
        selector.register(self.listener, selectors.EVENT_READ)
        other = {}

        def drop(s):
            for one in (s, other.pop(s, None)):
                if one is not None:
                    other.pop(one, None)
                    selector.unregister(one)
                    one.close()

        while True:
            for key, _ in selector.select():
                s = key.fileobj
                if s is self.listener:
                    here = s.accept()[0]
                    try:
                        there = socket.create_connection(("127.0.0.1", self.target), tap.SLOW)
                    except OSError:
                        here.close()
                        continue
                    other[here], other[there] = there, here
                    selector.register(here, selectors.EVENT_READ)
                    selector.register(there, selectors.EVENT_READ)
                    continue
                if s not in other:
                    continue
                try:
                    data = s.recv(65536)
                    if data:
                        other[s].sendall(data)
                except OSError:
                    data = b""
                if not data:
                    drop(s)
                    continue
                self.passed += len(data)
                if self.cuts and self.passed >= self.cuts[0]:
                    self.cuts.pop(0)
                    for one in list(other):
                        if one in other:
                            drop(one)


@test(limit=180)
def a_states_transfer_goes_on_after_a_broken_connection(base):
    """Large states over bad networks would never get there otherwise."""
    three = cluster.members_of(base, 3, ["--snapshot-catchup-entries", "10"])
    late = three[2]
    hidden = free_ports(1)[0]
    port = int(late.peer_url.rsplit(":", 1)[1])
    late.set_flag("--listen-peer-urls", "http://127.0.0.1:%d" % hidden)
    proxy = Proxy(port, hidden, [6000000, 16000000])
    proxy.start()
    with cluster.running(three[:2]) as early:
        fill(early[0], 1500, 20000, step=10)  # more entries than are kept
        for m in early:
            hash_of(m)  # flushes
        ctl(early[0], "put", "last", "one")
        term = status(early[0])["raftTerm"]
        late.spawn()
        try:
            late.wait_ready(60)
            tap.wait_until(lambda: "is in place" in late.output(), 30, "the state")
            tap.wait_until(lambda: ctl(late, "get", "last", "--print-value-only", check=False) == "one\n", 30,
                           "the last write")
            expect_equal(proxy.cuts, [], "cuts that were not made")
            said = "".join(m.output() for m in early)
            if tap.SOAK or status(early[0])["raftTerm"] == term:  # a new leader rightly starts over
                expect(said.count("resuming snapshot transfer") >= 1, "nothing went on:\n" + said[-2000:])
                expect_equal(said.count("sending the state of the store"), 1, "how often it began")
            expect_equal(hash_of(late), hash_of(early[0]), "the hash there")
        finally:
            late.kill()
            late.close()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
