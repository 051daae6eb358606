#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real backup" tier=ci seconds=500 disk sanitize
"""Scheduled backups, and the members of a restored cluster (docs/operations/BACKUP.md)."""

import contextlib
import glob
import json
import os
import shutil
import subprocess
import time

from harness import calls, cluster, joined, membership, metrics, remote, rig, served, tap
from harness.tap import expect, expect_equal, test


def keelfs(*words):
    code, out, err = served.keelfs(*words)
    expect(code == 0, "keelfs %s: %s" % (" ".join(words), err))
    return out


def metric(m, name):
    return next(value for series, value in metrics.samples(m.url).items() if series.startswith("keelfs_backup_" + name))


def backups(folder):
    return sorted(glob.glob(folder + "/keelfs-*.snapshot"))


def sizes(folder):
    try:
        return [os.path.getsize(path) for path in backups(folder)]
    except FileNotFoundError:  # the member has just removed it
        return sizes(folder)


@test(limit=120)
def the_newest_backups_are_kept_and_a_restart_keeps_the_schedule(base):
    folder = base + "/disk/backups"
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--backup-dir", folder, "--backup-keep", "2", "--backup-interval", "1s"])
        calls.put(m.root + "/file", b"saved")
        tap.wait_until(lambda: metric(m, "failures") > 0, 20, "a failure for the missing directory", pause=0.05)
        expect(m.said("cannot create '%s'" % folder), m.output())
        expect_equal(metric(m, "age"), float("inf"), "the age without a backup")

        own = "%s/keelfs-%016x-" % (folder, int(calls.attribute(m.root, "member_id"), 16))
        old = [own + "20200101T000000Z.snapshot", own + "20200102T000000Z.snapshot.part"]
        foreign = [folder + "/keelfs-0000000000000001-20200101T000000Z.snapshot", old[0] + ".copy"]
        os.makedirs(folder)
        for path in old + foreign:
            calls.put(path, b"")
        tap.wait_until(lambda: m.output().count("saved backup") >= 3, 30, "three backups", pause=0.05)
        m.stop()
        m.set_flag("--backup-interval", "1h")
        m.start()
        tap.wait_until(lambda: metric(m, "age") < 3600, 20, "the age of the newest backup", pause=0.05)
        expect("saved backup" not in m.output(), "the restart saved a backup early")
        kept = glob.glob(own + "*.snapshot")
        expect_equal(len(kept), 2, "the number of backups")
        expect_equal([os.path.exists(path) for path in old + foreign], [False, False, True, True], "other files")

        m.stop()
        os.rename(m.data, m.data + ".old")
        keelfs("snapshot", "restore", max(kept), "--data-dir", m.data)
        m.start()
        expect_equal(calls.read(m.root + "/file"), b"saved", "the restored file")
        expect_equal(membership.listed([m])["n1"]["peerURLs"], [m.peer_url], "the peer URL")


@test(limit=120)
def a_full_backup_directory_loses_no_backup_and_stops_no_write(base):
    rig.need_root("mounting")
    folder = base + "/small"
    os.mkdir(folder)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "small", folder], check=True)
    try:
        with cluster.Cluster(base, 0) as g:
            m = g.first(arguments=["--backup-dir", folder, "--backup-keep", "1", "--backup-interval", "1s"])
            tap.wait_until(lambda: backups(folder), 20, "a backup")
            calls.put(m.root + "/file", os.urandom(2000000))
            tap.wait_until(lambda: metric(m, "failures") > 0, 20, "a failure", pause=0.05)
            expect(m.said("No space left"), m.output())
            calls.put(m.root + "/other", b"written")
            (last,) = backups(folder)
            keelfs("snapshot", "status", last)
            subprocess.run(["mount", "-o", "remount,size=16m", folder], check=True)
            tap.wait_until(lambda: not os.path.exists(last), 20, "a new backup in its place")
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


@test(limit=120)
def backups_stay_within_their_size_limit_and_leave_space_on_the_disk(base):
    rig.need_root("mounting")
    folder, mib = base + "/small", 1 << 20
    os.mkdir(folder)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "small", folder], check=True)
    try:
        with cluster.Cluster(base, 0) as g:
            m = g.first(arguments=["--backup-dir", folder, "--backup-max-bytes", str(5 * mib), "--backup-interval", "1s"])
            tap.wait_until(lambda: backups(folder), 20, "a backup")
            expect_equal((metric(m, "shares_data_disk"), metric(m, "interval")), (0, 1))
            old = [backups(folder)[0][:-len("20200101T000000Z.snapshot")] + "2020010%dT000000Z.snapshot" % day
                   for day in (1, 2, 3)]
            for path in reversed(old):
                calls.put(path, bytes(2 * mib))
            tap.wait_until(lambda: not os.path.exists(old[0]), 20, "the removal of the oldest backup", pause=0.05)
            expect(os.path.exists(old[2]), "a backup that fits was removed")

            # A tenth of the disk stays free, and a failure removes nothing.
            m.stop()
            calls.put(folder + "/other", bytes(shutil.disk_usage(folder).free - mib))
            m.start()
            tap.wait_until(lambda: metric(m, "failing") == 1, 20, "a failure", pause=0.05)
            expect(m.said("less than 2 MiB free"), m.output())
            kept, failures = backups(folder), metric(m, "failures")
            tap.wait_until(lambda: metric(m, "failures") > failures, 20, "another failure", pause=0.05)
            expect_equal(backups(folder), kept)

            # A backup that exceeds the limit by itself is the only one that stays.
            calls.put(m.root + "/file", os.urandom(6 * mib))
            os.remove(folder + "/other")
            tap.wait_until(lambda: [size > 6 * mib for size in sizes(folder)] == [True], 20, "one large backup", pause=0.05)
            tap.wait_until(lambda: metric(m, "failing") == 0, 20, "the end of the failure", pause=0.05)
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


@test(limit=120)
def the_space_check_counts_the_names_of_deleted_keys(base):
    rig.need_root("mounting")
    folder = base + "/small"
    os.mkdir(folder)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "small", folder], check=True)
    try:
        with cluster.Cluster(base, 0) as g:
            m = g.first(arguments=["--max-txn-ops", "3000"])
            puts = "".join("put /d/%0300d v\n" % i for i in range(3000))
            subprocess.run([rig.keelfs(), "--endpoints", m.url, membership.TIMEOUT, "txn"], input="\n%s\n\n" % puts,
                           text=True, check=True, stdout=subprocess.DEVNULL)
            membership.etcdctl([m], "del", "--prefix", "/d/")
            membership.etcdctl([m], "compaction", "--physical", str(calls.revision(m.root)))
            m.stop()
            calls.put(folder + "/other", bytes(35 << 19))  # half a MiB above the last tenth
            m.arguments += ["--backup-dir", folder, "--backup-max-bytes", "1000000000", "--backup-interval", "1s"]
            m.start()
            tap.wait_until(lambda: backups(folder) or m.said("less than 2 MiB free"), 30, "an attempt", pause=0.05)
            expect_equal(backups(folder), [])
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


@test(limit=200, soak="waits until a backup is due")
def a_backup_that_found_no_leader_follows_the_election(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2"])
        m, other = g.members
        folder, member_id = base + "/backups", int(calls.attribute(m.root, "member_id"), 16)
        m.stop()
        os.mkdir(folder)
        almost_an_hour_ago = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() - 3600 + 10 * tap.SLOW))
        calls.put("%s/keelfs-%016x-%s.snapshot" % (folder, member_id, almost_an_hour_ago), b"")
        m.arguments += ["--backup-dir", folder, "--backup-interval", "1h"]
        m.start()
        other.stop()
        tap.wait_until(lambda: m.said("not up to date with the cluster"), 30, "the failure", pause=0.1)
        failed = time.monotonic()
        other.start()
        tap.wait_until(lambda: m.said("saved backup"), 70, "the backup", pause=0.1)
        expect(time.monotonic() - failed < 55, "the backup has waited for the retry after a minute")


def await_saves(machine, count):
    wanted = machine.log().count("saved backup") + count
    try:
        tap.wait_until(lambda: machine.log().count("saved backup") >= wanted, 60, "%d more backups" % count, pause=0.1)
    except tap.Failure:
        tap.note(machine.log()[-3000:])
        raise


@test(limit=240, needs=("strace",), soak="it waits for a time limit of a minute")
def backups_go_on_after_a_backup_process_hangs(_):
    n1, = joined.machines("n1")
    n1.environment.update(KEELFS_BACKUP_INTERVAL="1s")
    n1.init()
    n1.write("trace", "")
    # The process calls fadvise64 after it has received the whole backup.
    with subprocess.Popen(["strace", "-qf", "-o", n1.root + "/trace", "-p", str(n1.process.pid), "-e", "trace=fadvise64",
                           "-e", "inject=fadvise64:signal=STOP"]) as tracer:
        try:
            tap.wait_until(lambda: "stopped by SIGSTOP" in n1.read("trace"), 30, "a stopped process", pause=0.1)
        finally:
            tracer.terminate()
    partial, = glob.glob(n1.root + "/var/backups/keelfs/*.part")
    tap.wait_until(lambda: "has not responded" in n1.log(), 90, "a failure in the log", pause=0.5)
    await_saves(n1, 2)
    expect(not os.path.exists(partial), "the partial file stayed")


@test(limit=180)
def backups_of_a_removed_member_age_out_and_those_of_a_lost_cluster_stay(_):
    n1, n2 = joined.machines("n1", "n2")
    folder = n1.root + "/var/backups/keelfs"
    n1.environment.update(KEELFS_BACKUP_INTERVAL="1s", KEELFS_BACKUP_KEEP="2")
    token = n1.init()[0]
    await_saves(n1, 2)  # the day's first backup stays, so it must not be n2's
    n2.join(n1, token)
    saved = tap.wait_until(lambda: backups(n2.root + "/var/backups/keelfs"), 60, "a backup of n2", pause=0.1)[0]
    shared = shutil.copy(saved, folder)
    partial = shutil.copy(saved, shared + ".part")
    await_saves(n1, 4)
    expect(os.path.exists(shared) and os.path.exists(partial), "a current member's file was removed")
    n2.run("leave")
    tap.wait_until(lambda: not glob.glob(shared + "*"), 20, "the end of the removed member's files", pause=0.1)

    n1.stop()
    lost = backups(folder)
    shutil.rmtree(n1.root + "/var/lib/keelfs")
    n1.set_up("restore", lost[-1])
    n1.write("etc/keelfs/member.env", n1.read("etc/keelfs/member.env") + "KEELFS_BACKUP_MAX_BYTES=1\n")
    n1.start()
    await_saves(n1, 2)
    found = json.loads(n1.attempt("status", "-w", "json", "--command-timeout=30s").stdout)
    fix, = (p["fix"] for p in found["problems"] if p["code"] == "backups_of_other_cluster")
    expect_equal(sorted(glob.glob(fix.split()[-1] + ".snapshot")), lost, "the lost cluster's backups, as status names them")


@test(limit=60)
def wrong_backup_flags_are_refused(base):
    for flags, words in ((["--backup-keep=0"], "--backup-keep"), (["--backup-interval=0s"], "--backup-interval"),
                         (["--history-min-age=-1s"], "history-min-age"), (["--mount", base + "/"], "inside the mount")):
        code, _, err = served.keelfs("server", "--data-dir", base + "/data", "--backup-dir", base + "/b", *flags)
        expect(code == 2 and words in err, "%s: %d, %s" % (flags, code, err))


@test(limit=180, needs=("etcdctl",))
def a_restore_takes_the_voting_members_from_either_format(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2"], ["--strict-reconfig-check=false"])
        n1, n2 = g.members
        membership.etcdctl([n1], "member", "add", "n3", "--learner", "--peer-urls=http://127.0.0.1:1")
        for number, flags in enumerate(([], ["--compact"])):
            path = "%s/%d.db" % (base, number)
            keelfs("--endpoints", n1.url, "--command-timeout=60s", "snapshot", "save", path, *flags)
            restore = ["snapshot", "restore", path, "--data-dir"]
            code, _, err = served.keelfs(*restore, path + ".none", "--name", "n3")
            expect(code == 1 and "n2=" + n2.peer_url in err, "an unknown name: " + err)
            expect_equal(glob.glob(path + ".*"), [], "what the refused restore left")
            for n, (choice, name) in enumerate(((["--name", "n1"], "n1"),
                                                (["--initial-advertise-peer-urls", n2.peer_url], "n2"))):
                words = keelfs(*restore, "%s.%d" % (path, n), *choice).splitlines()[0].split()
                expect_equal((words[3], sorted(words[5].split(","))),
                             ("'%s'" % name, ["n1=" + n1.peer_url, "n2=" + n2.peer_url]), "name and members")
        expect("default=http://localhost:2380" in keelfs(*restore, path + ".alone"), "a restore without a name")


SMALL_LIMITS = ["--quota-backend-bytes", "32MiB", "--backup-max-bytes", "64MiB", "--backup-keep-daily", "7"]


def replace(path, times, size):
    for _ in range(times):
        calls.put(path + ".new", os.urandom(size))
        os.rename(path + ".new", path)


def value_in(base, file, path):
    with contextlib.closing(remote.Remote(base, file, "old")) as mount:
        mount.start(60)
        return calls.read_or_none(mount.root + path)


@test(limit=120)
def the_history_of_a_busy_file_does_not_enlarge_the_backups(base):
    folder = base + "/backups"
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--backup-dir", folder, "--backup-interval", "1s", *SMALL_LIMITS])
        replace(m.root + "/list", 60, 160000)
        calls.put(m.root + "/last", b"saved")
        saves = m.output().count("saved backup")
        tap.wait_until(lambda: m.output().count("saved backup") > saves + 1 and sizes(folder)[-1] < 1 << 20, 30, "a small backup")
        m.stop()
        expect_equal(value_in(base, backups(folder)[-1], "/last"), b"saved")


@test(limit=120)
def a_history_that_is_not_measured_yet_displaces_no_backup(base):
    folder = base + "/backups"
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--backup-dir", folder, "--backup-max-bytes", "16MiB", "--quota-backend-bytes", "32MiB"])
        (first,) = tap.wait_until(lambda: backups(folder), 20, "a backup")
        replace(m.root + "/image", 19, 1000000)
        tap.wait_until(lambda: m.said("the history is not saved"), 20, "the warning")
        m.stop()
        old = os.path.join(folder, os.path.basename(first).rsplit("-", 1)[0] + "-20200101T000000Z.snapshot")
        os.rename(first, old)
        m.arguments[m.arguments.index("32MiB")] = "1GiB"  # or else the history budget would measure the store
        m.start()
        tap.wait_until(lambda: set(backups(folder)) - {old}, 30, "the next backup")
        m.stop()
        expect(backups(folder)[0] == old and sizes(folder)[-1] < 4 << 20, "the backups: %s" % sizes(folder))


@test(limit=120)
def the_history_is_saved_before_a_busy_file_displaces_it(base):
    folder = base + "/backups"
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--backup-dir", folder, *SMALL_LIMITS])
        tap.wait_until(lambda: backups(folder), 20, "a backup")
        calls.put(m.root + "/conf", b"good")
        good = "/.keelfs/at/%d/conf" % calls.revision(m.root)
        calls.put(m.root + "/conf", b"bad")
        replace(m.root + "/image", 19, 1000000)
        (history,) = tap.wait_until(lambda: glob.glob(folder + "/history-*.snapshot"), 30, "the saved history")
        replace(m.root + "/image", 40, 1000000)
        expect(calls.errno_of(calls.read, m.root + good), "the history was not compacted")
        expect_equal(value_in(base, history, good), b"good")

        m.stop()
        expired = [history, history + ".part", folder + "/history-00000000000000ab.snapshot"]
        renamed, recent = history + ".keep", folder + "/history-00000000000000cd.snapshot"
        for path in (*expired, renamed, recent):
            calls.put(path, b"history")
            os.utime(path, (0, os.stat(path).st_mtime - (6 if path == recent else 8) * 86400))
        m.start()
        tap.wait_until(lambda: not any(map(os.path.exists, expired)), 30, "the removal of the old histories")
        expect(os.path.exists(renamed) and os.path.exists(recent), "too much was removed")


@test(limit=120)
def a_snapshot_is_compact_only_if_it_would_fill_the_disk(base):
    rig.need_root("mounting")
    folder = base + "/small"
    os.mkdir(folder)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "small", folder], check=True)
    try:
        with cluster.Cluster(base, 0) as g:
            m = g.first()
            calls.put(m.root + "/log", os.urandom(200000))
            for appends, is_compact in ((15, False), (60, True)):
                for _ in range(appends):
                    with open(m.root + "/log", "ab") as log:
                        log.write(b"line\n")
                code, _, said = served.keelfs("--endpoints", m.url, "snapshot", "save", folder + "/saved")
                expect_equal((code, "--compact" in said), (0, is_compact), said)
                expect_equal(calls.read(folder + "/saved").startswith(b"keelfs snapshot"), is_compact, "the format")
                keelfs("snapshot", "status", folder + "/saved")
                os.remove(folder + "/saved")
    finally:
        subprocess.run(["umount", "-l", folder], check=True)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
