#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real backup_use" tier=ci seconds=500 disk
"""Old backups, their copies, and `keelfs mount BACKUP DIR` (docs/operations/BACKUP.md)."""

import contextlib
import fcntl
import glob
import json
import lzma
import os
import pathlib
import shutil
import signal
import subprocess
import time

from harness import ROOT, calls, joined, remote, rig, served, tap
from harness.member import Member, standalone
from harness.tap import expect, expect_equal, test

TOP = pathlib.Path(ROOT)
DAY = 86400


def scratch(base):
    """Makes the directory for the backup's temporary copy."""
    os.environ["TMPDIR"] = base + "/tmp"
    os.makedirs(base + "/tmp", exist_ok=True)
    return base + "/tmp"


@contextlib.contextmanager
def mounted(base, file, options=None):
    rig.need_fuse()
    temporary = scratch(base)
    with contextlib.closing(remote.Remote(base, file, "old", options)) as mount:
        mount.start(60)
        expect_equal(os.listdir(temporary), [], "temporary files")
        yield mount
        expect_equal(mount.stop(), 0, "the exit status")
        expect(" warn " not in mount.output() and " error " not in mount.output(), mount.output())


def unpacked(base, packed):
    calls.put(base + "/backup", lzma.decompress(packed.read_bytes()))
    return base + "/backup"


def output_for_nobody(*command):
    return subprocess.run(command, user=65534, group=65534, extra_groups=[], capture_output=True).stdout


@test(limit=120, needs=("ss",))
def a_mounted_backup_keeps_its_history_and_leases_and_is_private(base):
    rig.need_root("another user")
    os.chmod(base, 0o755)
    n1, = joined.machines("n1")
    n1.init()
    n1.write("cluster/f", "first")
    first = calls.revision(n1.mount)
    n1.write("cluster/f", "second")
    lease = n1.run("lease", "grant", "3").split()[1]
    keeper = subprocess.Popen([rig.keelfs(), "lease", "keep-alive", lease], env=n1.environment, stdout=subprocess.DEVNULL)
    n1.run("put", "/leased", "1", "--lease", lease)
    with open(n1.mount + "/f", "r+") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        n1.run("snapshot", "save", "--compact", base + "/backup")
    keeper.kill()
    n1.stop()
    before = calls.read(base + "/backup")
    with mounted(base, base + "/backup", "rw") as mount:
        revision = calls.revision(mount.root)
        expect_equal([calls.read(mount.root + name) for name in ("/f", "/.keelfs/at/%d/f" % first)], [b"second", b"first"])
        expect_equal(calls.errno_of(calls.put, mount.root + "/f", b""), "EROFS")
        with open(mount.root + "/f") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        expect_equal(output_for_nobody("cat", mount.root + "/f"), b"", "what another user reads")
        expect("pid=%d," % mount.pid not in subprocess.check_output(["ss", "-lpntu"], text=True), "it listens on a port")
        time.sleep(6)  # twice the lease's TTL
        expect_equal((calls.read(mount.root + "/leased"), calls.revision(mount.root)), (b"1", revision))
    with mounted(base, base + "/backup", "allow_other") as mount:
        expect_equal(output_for_nobody("cat", mount.root + "/f"), b"second", "what another user reads")
    expect(calls.read(base + "/backup") == before, "the backup has changed")


@test(limit=120, needs=("etcd", "etcdctl"))
def the_snapshots_of_all_releases_and_of_etcd_are_mounted(base):
    for release in sorted((TOP / "tests/compat").glob("[0-9]*")):
        recorded = [line.split() for line in (release / "killed.tree").read_text().splitlines()]
        with mounted(base, unpacked(base, release / "snapshot.db.xz")) as mount:
            sizes = [len(path.read_bytes()) for path in pathlib.Path(mount.root).rglob("*") if path.is_file()]
        expect_equal(sorted(sizes), sorted(int(row[3]) for row in recorded if row[1] == "f"), "sizes in " + release.name)
    with standalone(base, "etcd") as etcd:
        etcd.url = etcd.endpoint
        for words in (("put", "/d/f", "1"), ("put", "/d/f", "2"), ("snapshot", "save", base + "/etcd.db")):
            served.ctl(etcd, *words)
    with mounted(base, base + "/etcd.db") as mount:
        expect_equal([calls.read(mount.root + name) for name in ("/d/f", "/.keelfs/at/2/d/f")], [b"2", b"1"])


@test(limit=120)
def a_backup_that_cannot_be_mounted_gets_its_reason_and_leaves_nothing(base):
    def refused(file, reason):
        done = remote.run("mount", file, "old", cwd=base)
        expect(done.returncode == 1 and reason in done.stderr, "%s: %d, %s" % (file, done.returncode, done.stderr))
        expect_equal((os.listdir(temporary), rig.mounts_at(base + "/old")), ([], []), "what is left")

    rig.need_root("a small filesystem")
    os.mkdir(base + "/old")
    temporary, data = scratch(base), bytearray(calls.read(unpacked(base, TOP / "tests/compat/5/snapshot.db.xz")))
    data[len(data) // 2] ^= 1
    calls.put(base + "/flipped", data)
    refused("flipped", "damaged")
    refused("./missing", "No such file")
    refused("missing.snapshot", "No such file")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", temporary], check=True)
    refused("backup", "set TMPDIR")
    rig.unmount(temporary)


@test(limit=120)
def killing_the_command_while_it_unpacks_leaves_nothing(base):
    def children(pid):
        return calls.read("/proc/{0}/task/{0}/children".format(pid)).decode().split()

    rig.need_fuse()
    os.mkdir(base + "/old")
    temporary, file = scratch(base), unpacked(base, TOP / "tests/compat/5/snapshot.db.xz")
    os.truncate(file, (1 << 40) + 32)  # a hole and a checksum, whose verification outlasts the test
    command = subprocess.Popen([rig.keelfs(), "mount", file, base + "/old"], stderr=subprocess.PIPE)
    tap.wait_until(lambda: any(map(children, children(command.pid))), 30, "the daemon to start the directory's remover")
    expect(os.listdir(temporary), "there is no temporary directory")
    command.kill()
    expect_equal(command.communicate(timeout=5 * tap.SLOW)[1], b"", "the errors")
    expect_equal((command.returncode, os.listdir(temporary), rig.mounts_at(base + "/old")), (-signal.SIGKILL, [], []))


@test(limit=120)
def a_mounted_backup_is_not_taken_for_a_single_node(base):
    with Member(base, ("m",)) as node:
        with mounted(base, unpacked(base, TOP / "tests/compat/5/snapshot.db.xz")) as mount:
            ids = {os.getxattr(root, "user.keelfs.cluster_id") for root in (node.mounts[0], mount.root)}
    expect_equal(len(ids), 2, "the number of cluster IDs")


@test(limit=120)
def status_notices_a_copy_that_never_worked_or_is_overdue(base):
    def copy(command, *shell):
        return subprocess.run([*shell, TOP / "packaging/helm/keelfs/files/backup-copy"], capture_output=True,
                              env=dict(os.environ, KEELFS_BACKUP_DIR=folder, COMMAND=command)).returncode

    def shows(*wanted):
        def matches():
            problems = json.loads(n1.attempt("status", "-w", "json").stdout)["problems"]
            return tuple(p["code"] for p in problems if p["code"].startswith("backup")) == wanted
        tap.wait_until(matches, 30, "the problems %s" % (wanted,), pause=0.3)

    n1, = joined.machines("n1")
    n1.environment["KEELFS_BACKUP_INTERVAL"] = "1s"
    n1.init()
    folder = n1.root + "/var/backups/keelfs"
    shows("backups_share_disk")
    own = tap.wait_until(lambda: glob.glob(folder + "/*.snapshot"), 30, "a backup")[0]
    for name in ("20200101T000000Z.snapshot", "29990101T000000Z.snapshot"):
        calls.put(folder + "/keelfs-ffffffffffffffff-" + name, b"neither is the newest")
    expect_equal(copy("false | cat"), 1, "the status of a failed pipeline")
    expect_equal(copy("false | cat", "sh"), 1, "the same in a sidecar")
    shows("backup_copy_overdue")
    expect_equal(copy('cp "$BACKUP" %s/copy' % base), 0)
    n1.run("snapshot", "status", base + "/copy")
    shows()
    os.utime(folder + "/copied", (0, time.time() - DAY))
    shows("backup_copy_overdue")
    ending = time.strftime("-%Y%m%dT%H%M%SZ.snapshot", time.gmtime(time.time() - 20 * DAY))
    shutil.copy(base + "/copy", own.rsplit("-", 1)[0] + ending)
    tap.wait_until(lambda: "reach back 20 days" in n1.attempt("status").stdout, 30, "the oldest backup's age", pause=0.3)


@test(limit=600, soak="it waits for 80 backups")
def a_file_that_was_deleted_on_day_10_comes_back_on_day_40(base):
    library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not library:
        raise tap.Skip("libfaketime is missing")
    rig.skip_with_asan("libfaketime")
    start, folder = 1798761600, base + "/backups"  # Friday, 1 January 2027

    def go_to(moment):
        calls.put(base + "/clock.new", b"%+d\n" % (moment + 60 - time.time()))
        os.rename(base + "/clock.new", base + "/clock")

    go_to(start)
    wrap = ["env", "LD_PRELOAD=" + library[0], "FAKETIME_TIMESTAMP_FILE=" + base + "/clock", "FAKETIME_NO_CACHE=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1", "NO_FAKE_STAT=1"]
    flags = ["--backup-dir", folder, "--backup-interval=1s", "--backup-keep=1", "--backup-keep-daily=7", "--backup-keep-weekly=6"]
    with Member(base, ("m",), arguments=flags, wrap=wrap) as node:
        calls.put(node.mounts[0] + "/f", b"wanted")
        for moment in range(start, start + 40 * DAY, DAY // 2):
            go_to(moment)
            if moment == start + 9 * DAY:
                os.unlink(node.mounts[0] + "/f")
            pattern = folder + time.strftime("/*-%Y%m%dT%H*.snapshot", time.gmtime(moment))
            tap.wait_until(lambda: glob.glob(pattern), 30, pattern)
        expect_equal(sorted({name.split("-")[2][4:11] for name in os.listdir(folder)}),
                     ["01%02dT00" % day for day in (4, 11, 18, 25)]
                     + ["02%02dT00" % day for day in (1, *range(3, 10))] + ["0209T12"])
        os.mkdir(base + "/old")
        subprocess.run(["sh", "-ec", '"$0" mount backups/*-20270104T* old; cp -a old/f m/', rig.keelfs()], cwd=base, check=True)
        rig.unmount(base + "/old")
        expect_equal(calls.read(node.mounts[0] + "/f"), b"wanted")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
