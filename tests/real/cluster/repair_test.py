#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real repair" tier=ci seconds=1800 disk
"""One machine is quietly wrong: its disk was emptied, a bit has flipped in its store, or its data has diverged."""

import base64
import contextlib
import json
import os
import shutil
import statistics
import struct
import subprocess
import time
import urllib.error
import urllib.request

from harness import ROOT, calls, cluster, rig, served, tap, waits
from harness.membership import etcdctl
from harness.tap import expect, expect_equal, test

VALUE = b"precious-value"
PAGE = 4096


def store_of(m, name="data.mdb"):
    return os.path.join(m.data, "store", name)


def places(m, text):
    """The offsets of the text in the store's file, stale copies included."""
    data, found = calls.read(store_of(m)), []
    while (at := data.find(text, found[-1] + 1 if found else 0)) >= 0:
        found.append(at)
    expect(found, "%r is not in the store of %s" % (text, m.name))
    return found


def flip_at(path, at):
    with open(path, "r+b", buffering=0) as f:
        os.pwrite(f.fileno(), bytes([os.pread(f.fileno(), 1, at)[0] ^ 1]), at)


def flip(m, text, offset=0):
    """Flips a bit at this offset from the text. A row's checksum follows its key."""
    for at in places(m, text):
        flip_at(store_of(m), at + offset)


def flush(m):
    etcdctl([m], "endpoint", "hashkv")


def fetch(m, path):
    try:
        with urllib.request.urlopen(m.url + path, timeout=20 * tap.SLOW) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def leads(m):
    return calls.attribute(m.root, "leader") == calls.attribute(m.root, "member_id")


def await_repair(m, limit=30):
    waits.for_log(m, "the store is repaired", limit)
    tap.wait_until(m.is_ready, limit, "%s to be ready" % m.name)
    expect_equal(calls.read(m.root + "/victim"), VALUE, "the value after the repair")
    tap.wait_until(lambda: fetch(m, "/readyz")[0] == 200, limit, "%s to catch up" % m.name)


def three_with_a_value(g, arguments=()):
    """Returns when the members have recorded each other, and have the value in their files."""
    g.together(["n1", "n2", "n3"], arguments)
    calls.put(g.members[0].root + "/victim", VALUE)
    calls.put(g.members[0].root + "/z-intact", b"intact")
    g.agree()
    for m in g.members:
        flush(m)
        tap.wait_until(lambda: os.path.getsize(store_of(m, "directories")) == 28 + 2 * 16, 20, "the record")
    return g.members


def three_after_the_first_comparison(g):
    """A comparison reads all values, and would find the damage before the test does."""
    members = three_with_a_value(g, ["--log-level", "debug"])
    tap.wait_until(lambda: any("KV hashes match" in m.output() for m in members), 20, "the comparison")
    return members


# --- an emptied disk ---

@test(limit=90)
def an_emptied_member_that_starts_first_helps_to_elect_nobody(base):
    with cluster.Cluster(base, 0) as g:
        complete, emptied, lagging = three_with_a_value(g)
        lagging.kill()
        calls.put(complete.root + "/victim", b"acknowledged")
        complete.kill()
        emptied.kill()
        shutil.rmtree(emptied.data)
        emptied.spawn()
        tap.wait_until(lambda: os.path.exists(store_of(emptied, "directories")), 30, "its start")
        lagging.spawn()
        expect_equal(emptied.reap(30), 1, "the exit status of the emptied member")
        expect("was in this cluster before" in emptied.output(), emptied.output()[-1500:])
        emptied.spawn()  # its directory is no longer empty
        expect_equal(emptied.reap(30), 1, "the exit status at the next start")
        complete.start(30)
        lagging.wait_ready(30)
        expect_equal(calls.read(lagging.root + "/victim"), b"acknowledged", "the value")


@test(limit=90)
def a_moved_directory_and_one_with_a_damaged_id_are_accepted(base):
    with cluster.Cluster(base, 0) as g:
        _, moved, damaged = three_with_a_value(g)
        moved.kill()
        moved.data = shutil.copytree(moved.data, os.path.join(base, "elsewhere"))
        moved.start(30)
        path = store_of(damaged, "directories")
        before = calls.read(path)
        damaged.kill()
        flip_at(path, 20)
        damaged.start(30)
        tap.wait_until(lambda: calls.read(path)[:24] == before[:24], 20, "its ID to be back")


# --- damage ---

@test(limit=90)
def a_leader_that_reads_a_damaged_value_steps_down_and_repairs_itself(base):
    with cluster.Cluster(base, 0) as g:
        m, other, _ = three_after_the_first_comparison(g)
        g.led_by(m)
        flip(m, VALUE)
        said = etcdctl([m], "get", "/victim", ok=False)
        expect("corrupt" in said or "repaired" in m.output(), said)
        await_repair(m)
        expect(not leads(m), "it still leads")
        expect(b"qrecious-value" in calls.read(store_of(m, "damaged.mdb")), "the damaged file was not kept")
        expect("\nkeelfs_store_repairs_total 1\n" in fetch(m, "/metrics")[1], "the metric")
        calls.put(m.root + "/after", b"1")
        m.kill()
        m.start(30)
        expect_equal(calls.read(m.root + "/after"), b"1", "a write after the repair and a crash")
        expect_equal(etcdctl([other], "alarm", "list"), "", "alarms")


@test(limit=90)
def a_member_that_cannot_apply_a_write_goes_on_acknowledging(base):
    """The third member is down, so every write needs the damaged one."""
    with cluster.Cluster(base, 0) as g:
        leader, m, third = three_after_the_first_comparison(g)
        g.led_by(leader)
        third.kill()
        flip(m, b"/victim", len(b"/victim"))
        for n in range(20):
            calls.put(leader.root + "/victim", VALUE)
            calls.put(leader.root + "/%d" % n, b"1")
        await_repair(m)
        expect_equal(calls.read(m.root + "/19"), b"1", "the last write")


@test(limit=90)
def damaged_history_that_nobody_reads_is_found(base):
    with cluster.Cluster(base, 0) as g:
        m = three_with_a_value(g)[1]
        calls.put(m.root + "/old", b"only-in-the-history")
        calls.put(m.root + "/old", b"new")
        m.stop()
        flip(m, b"only-in-the-history")
        m.start(30)
        await_repair(m)


@test(limit=120)
def a_store_that_cannot_be_opened_is_replaced_and_its_member_votes_meanwhile(base):
    with cluster.Cluster(base, 0) as g:
        other, m, third = three_with_a_value(g)
        for one in (third, m, other):
            one.stop()
        flip(m, m.peer_url.encode())  # in the member list
        m.spawn()
        waits.for_log(m, "has a WAL but no store")
        m.kill()
        m.spawn()
        other.start(30)
        await_repair(m)
        expect(os.path.getsize(store_of(m, "damaged.mdb")) > 0 and VALUE in calls.read(store_of(m, "damaged.mdb")),
               "the damaged file was not kept")


@test(limit=120)
def stores_that_all_members_set_aside_stay_and_can_be_put_back(base):
    with cluster.Cluster(base, 0) as g:
        members = three_with_a_value(g)
        for m in members:
            m.stop()
        for m in members:
            calls.put(store_of(m, "damaged"), b"")  # as after a failed check in LMDB
            m.spawn()
            waits.for_log(m, "rename '%s' to data.mdb" % store_of(m, "damaged.mdb"))
            m.kill()
            calls.put(store_of(m, "damaged"), b"")
            m.spawn()
            expect_equal(m.reap(30), 1, "the exit status of the second start")
        for m in members:
            os.rename(store_of(m, "damaged.mdb"), store_of(m))
            m.spawn()
        for m in members:
            m.wait_ready(30)
            expect_equal(calls.read(m.root + "/victim"), VALUE, "the value")


@test(limit=120)
def wals_that_all_members_judge_damaged_stay_and_can_be_put_back(base):
    manual = calls.read(ROOT + "/docs/operations/TROUBLESHOOTING.md")
    put_back, = (line for line in manual.decode().splitlines() if "mv wal/damaged" in line)
    with cluster.Cluster(base, 0) as g:
        members = three_with_a_value(g)
        for m in members:
            m.freeze()
        for m in members:
            shutil.copy(store_of(m), m.data + ".before")
            m.thaw()
        for name in ("only-in-the-wal", "later", "last"):
            calls.put(members[0].root + "/" + name, name.encode())
        g.agree()
        for m in members:
            m.kill()
            os.rename(m.data + ".before", store_of(m))  # a periodic flush may have stored the writes
        for m in members:
            wal = m.data + "/wal"
            name, = (n for n in os.listdir(wal) if b"only-in-the-wal" in calls.read(wal + "/" + n))
            at = calls.read(wal + "/" + name).index(b"only-in-the-wal")
            flip_at(wal + "/" + name, at)
            m.spawn()
            waits.for_log(m, "its previous files are kept")
            m.kill()
            flip_at(wal + "/damaged/" + name, at)
            subprocess.run(put_back, shell=True, cwd=m.data, check=True, stdout=subprocess.DEVNULL)
            # The second time, nothing is set aside, and the WAL must stay.
            subprocess.run(put_back, shell=True, cwd=m.data, check=False, capture_output=True)
        for m in members:
            m.spawn()
        for m in members:
            m.wait_ready(30)
            expect_equal(calls.read(m.root + "/last"), b"last", "the last write")


@test(limit=90, needs=("cc",))
def an_unsupported_lmdb_is_refused_before_any_file_changes(base):
    if "liblmdb" not in subprocess.run(["ldd", rig.keelfs()], capture_output=True, text=True).stdout:
        raise tap.Skip("LMDB is linked statically")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", base + "/lmdb.so", "-x", "c", "-"], check=True,
                   input=b"char *mdb_version(int *a, int *b, int *c) { *a = 1; *b = *c = 0; return 0; }")
    environment = dict(os.environ, LD_PRELOAD=base + "/lmdb.so", ASAN_OPTIONS="verify_asan_link_order=0:detect_leaks=0")
    done = subprocess.run([rig.keelfs(), "server", "--data-dir", base + "/data", *cluster.newcomer(base, "n1").arguments],
                          env=environment, capture_output=True, text=True, timeout=30 * tap.SLOW)
    expect(done.returncode == 1 and "install LMDB 0.9" in done.stderr, done.stderr)
    expect(not os.path.exists(base + "/data"), "the data directory was created")


@test(limit=90)
def damage_that_ends_the_process_is_repaired_at_the_next_start(base):
    with cluster.Cluster(base, 0) as g:
        m = three_with_a_value(g)[1]
        with open(store_of(m), "r+b", buffering=0) as f:
            for at in places(m, VALUE):  # a branch page with one child, which LMDB asserts against
                os.pwrite(f.fileno(), struct.pack("<HH", 1, 18), at // PAGE * PAGE + 10)
        calls.errno_of(calls.read, m.root + "/victim")
        await_repair(m)  # a read survives that
        # A write does not. The first flush gives the new file a list of free pages.
        calls.put(m.root + "/other", b"1")
        flush(m)
        with open(store_of(m), "r+b", buffering=0) as f:
            metas = [os.pread(f.fileno(), PAGE, n * PAGE) for n in (0, 1)]
            root, = struct.unpack_from("<Q", max(metas, key=lambda meta: struct.unpack_from("<Q", meta, 144)), 80)
            row, = struct.unpack("<H", os.pread(f.fileno(), 2, root * PAGE + 16))
            os.pwrite(f.fileno(), b"\4", root * PAGE + row + 4)  # with this flag, LMDB follows a null pointer
        calls.errno_of(calls.put, m.root + "/other", b"2")
        served.keelfs("endpoint", "hashkv", "--endpoints", m.url)
        tap.wait_until(lambda: not m.alive() or m.output().count("the store is repaired") == 2, 30, "the flush")
        if not m.alive():  # otherwise the background check came first
            expect_equal(m.reap(), 1, "the exit status")
            expect(os.path.exists(store_of(m, "damaged")), m.output()[-1500:])
            tap.note("the flush has ended the process")
            m.spawn()
        await_repair(m)


@test(limit=90)
def members_that_are_all_damaged_go_on_writing(base):
    with cluster.Cluster(base, 0) as g:
        members = three_with_a_value(g)
        for m in members:
            m.stop()
        for m in members:
            flip(m, VALUE)
            m.spawn()
        for m in members:
            m.wait_ready(30)
            etcdctl([m], "get", "/victim", ok=False)
        for m in members:
            tap.wait_until(lambda: "damaged" in etcdctl([m], "endpoint", "status", "-w", "json"), 20, "the status")
            calls.put(m.root + "/" + m.name, b"1")
            expect_equal(calls.read(m.root + "/z-intact"), b"intact", "an intact value")
            expect(not os.path.exists(store_of(m, "damaged.mdb")), "a store was replaced")


@test(limit=60)
def a_single_damaged_member_is_unready_and_serves_what_is_intact(base):
    with cluster.Cluster(base, 0) as g:
        m = g.first()
        for name, value in (("a", b"intact"), ("victim", VALUE), ("y", b"1"), ("z", b"1")):
            calls.put(m.root + "/" + name, value)
        m.stop()
        flip(m, VALUE)
        m.start(30)
        expect_equal(calls.errno_of(calls.read, m.root + "/victim"), "EIO", "errno")
        expect(b"store is damaged" in calls.read(m.root + "/.keelfs/health"), ".keelfs/health")
        tap.wait_until(lambda: fetch(m, "/readyz")[0] == 503, 10, "/readyz")
        expect_equal(fetch(m, "/livez")[0], 200, "/livez")
        expect("store is damaged" in json.loads(fetch(m, "/health")[1])["reason"], "/health")
        expect("\nkeelfs_store_damaged 1\n" in fetch(m, "/metrics")[1], "the metric")
        code, out, err = served.keelfs("endpoint", "health", "--endpoints", m.url)
        expect(code != 0 and "store is damaged" in out + err, out + err)
        etcdctl([m], "put", "/b", "1")
        # This write has to read the damaged value. The member then refuses writes, but stays up.
        expect("corrupt" in etcdctl([m], "put", "/victim", "1", "--prev-kv", ok=False), "the write")
        expect("corrupt" in etcdctl([m], "put", "/b", "2", ok=False), "a later write")
        expect_equal(calls.read(m.root + "/a"), b"intact", "an intact value")
        expect_equal(etcdctl([m], "get", "/b", "--print-value-only"), "1\n", "the last acknowledged write")
        expect_equal(m.stop(), 0, "the exit status")


# --- divergence ---

def restored(base, histories, arguments=()):
    """Members that begin at the same log entry, each with the commands of its history applied."""
    members = cluster.members_of(os.path.join(base, "restored"), len(histories), arguments)
    files = {}
    for m, history in zip(members, histories):
        if history not in files:
            files[history] = os.path.join(base, m.name + ".db")
            with cluster.running(cluster.members_of(os.path.join(base, m.name), 1)) as (one,):
                for command in history:
                    served.ctl(one, *command.split())
                expect_equal(served.keelfs("snapshot", "save", files[history], "--endpoints", one.url)[0], 0, "save")
        code, _, err = served.keelfs("snapshot", "restore", files[history], "--data-dir", m.data, "--name", m.name,
                                     "--initial-cluster", m.initial_cluster, "--initial-cluster-token", "test",
                                     "--initial-advertise-peer-urls", m.peer_url)
        expect_equal(code, 0, "restore: %s" % err)
    return members


def await_alarm(good, bad):
    line = "memberID:%d alarm:CORRUPT" % served.status(bad)["header"]["member_id"]
    tap.wait_until(lambda: line in served.ctl(good, "alarm", "list"), 30, "the alarm")
    expect_equal(served.ctl(good, "alarm", "list").count("CORRUPT"), 1, "members with the alarm")


@test(limit=120)
def a_member_that_rejoins_with_a_write_of_its_own_is_found_and_never_repaired(base):
    """At the majority's newest revision, the empty one, all have the same keys."""
    *majority, minority = restored(base, [("del a",), ("del a",), ("put a the-only-copy",)])
    with cluster.running(majority), cluster.running([minority]):
        await_alarm(majority[0], minority)
        flip(minority, b"the-only-copy")
        served.ctl(minority, "endpoint", "hashkv", check=False)
        waits.for_log(minority, "the store is damaged")
        tap.settle(2)  # a repair takes a fraction of that
        expect(b"uhe-only-copy" in calls.read(store_of(minority)), "its store was replaced")


@test(limit=120)
def a_member_that_lacks_a_write_is_found_while_another_is_down(base):
    right, wrong = ("put a 1",), ("del a",)
    members = restored(base, [right, right, right, wrong, right])
    with cluster.running(members[:3]), cluster.running(members[3:4]):
        await_alarm(members[0], members[3])


@test(limit=120)
def a_snapshot_does_not_replace_a_write_that_only_the_lagging_member_has(base):
    *majority, minority = restored(base, [("put a 1",), ("put a 1",), ("put a the-only-copy",)],
                                   ["--snapshot-catchup-entries", "1"])
    with cluster.running(majority), contextlib.closing(minority):
        served.ctl(majority[0], "put", "b", "1")
        for m in majority:
            m.stop()  # which flushes the store, and trims the log
        with cluster.running(majority):
            minority.spawn()
            expect_equal(minority.reap(30), 1, "the exit status")
            expect("has diverged" in minority.output(), minority.output()[-1500:])
            expect(b"the-only-copy" in calls.read(store_of(minority)), "its store was replaced")


# --- costs ---

def fill(m, count, size):
    step, value = min(128, 10**6 // size), base64.b64encode(os.urandom(size)).decode()
    for first in range(0, count, step):
        puts = [{"request_put": {"key": base64.b64encode(b"k%09d" % n).decode(), "value": value}}
                for n in range(first, first + step)]
        urllib.request.urlopen(m.url + "/v3/kv/txn", json.dumps({"success": puts}).encode()).close()


def cpu_seconds(m, thread):
    for task in os.listdir("/proc/%d/task" % m.pid):
        if calls.read("/proc/%d/task/%s/comm" % (m.pid, task)).strip() == thread:
            return int(calls.read("/proc/%d/task/%s/schedstat" % (m.pid, task)).split()[0]) / 1e9
    return 0.0


@test(limit=900, soak="fills three stores with 1 GB each")
def a_store_of_a_gigabyte_is_checked_cheaply_and_repaired_while_the_others_write(base):
    """STORE_MB and VALUE_BYTES set the size of the store and of its values."""
    size, value_size = int(os.environ.get("STORE_MB", 1000)) * 10**6, int(os.environ.get("VALUE_BYTES", 8000))
    with cluster.Cluster(base, 0) as g:
        leader, m, _ = three_with_a_value(g)
        g.led_by(leader)
        fill(leader, size // value_size, value_size)
        g.agree()
        shares = []
        for _ in range(12):
            before = cpu_seconds(m, b"keelfs-upkeep")
            time.sleep(5)
            shares.append((cpu_seconds(m, b"keelfs-upkeep") - before) / 5)
        # The median leaves out a comparison of the members, whose share is limited to 0.25 % by its interval.
        share = statistics.median([one for one in shares if one > 0] or [0])
        tap.note("the background check takes %.3f %% of a core" % (100 * share))
        flip(m, VALUE)
        began, slowest = time.monotonic(), 0.0
        expect("corrupt" in etcdctl([m], "get", "/victim", ok=False), "the read")
        while "the store is repaired" not in m.output():
            start = time.monotonic()
            calls.put(leader.root + "/meanwhile", b"1")
            slowest = max(slowest, time.monotonic() - start)
            time.sleep(0.02)
        await_repair(m)
        tap.note("%d MB: %.1f s from the read to the repaired member; the slowest write meanwhile took %.0f ms"
                 % (os.path.getsize(store_of(m)) / 1e6, time.monotonic() - began, 1000 * slowest))
        tap.expect_rate(0 < share < 0.0075, "the cost of the background check")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
