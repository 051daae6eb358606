#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_disks" tier=ci seconds=600
"""An accident of a machine's disk is not an edit, and neither is what the kernel does not let a share see."""

import contextlib
import os
import shutil
import subprocess
import time

from harness import rig, tap
from harness.calls import put, read
from harness.member import Member
from harness.shares import Share
from harness.tap import expect, expect_equal, test

LOST = "share_lost_track"


def fill(top, **files):
    os.makedirs(top, exist_ok=True)
    for name, contents in files.items():
        put(top + "/" + name, contents)


def contents(top):
    return {name: read(top + "/" + name) for name in os.listdir(top) if os.path.isfile(top + "/" + name)}


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def mounted(*arguments):
    run("mount", *arguments)
    try:
        yield
    finally:
        rig.unmount(arguments[-1])


@contextlib.contextmanager
def sharing(base, directory, wrap=(), **variables):
    rig.need_root("a share")
    with Member(base=base, mounts=("a",)).serve_clients():
        with Share(base, base + "/a", base + "/a/app", directory, wrap, **variables) as share:
            share.settle()
            yield share


def restart(share):
    share.kill()
    share.spawn()


def notices(share, *problems):
    """Unlike settle(), this does not wake the share."""
    tap.wait_until(lambda: share.problems() == list(problems), 30, "the problems %s" % (problems,))


# --- which directory it follows ---

@test(limit=90, needs=["mount"])
def a_covered_or_unmounted_root_is_not_an_edit(base):
    app = base + "/etc/app"
    fill(app, conf=b"package\n")
    fill(base + "/disk", conf=b"mine\n", site=b"shop\n")
    with contextlib.ExitStack() as disk:
        disk.enter_context(mounted("--bind", base + "/disk", app))
        with sharing(base, app) as share:
            disk.close()
            notices(share, LOST)
            restart(share)
            put(share.source + "/site", b"blog\n")
            share.settle(LOST)
            expect_equal(contents(app), {"conf": b"package\n"}, "the files below the disk")
            disk.enter_context(mounted("--bind", base + "/disk", app))
            notices(share)
            share.settle()
            for side in app, share.source:
                expect_equal(contents(side), {"conf": b"mine\n", "site": b"blog\n"}, side)


@test(limit=90)
def a_changed_link_or_a_swapped_directory_needs_a_command(base):
    app = base + "/app"
    for name in "one", "two", "three", "four":
        fill(base + "/" + name, conf=name.encode())

    def point_to(name):
        os.symlink(name, app + ".new")
        os.rename(app + ".new", app)

    point_to("one")
    with sharing(base, app) as share:
        point_to("two")
        notices(share, LOST)
        expect_equal((share.order("publish"), contents(share.source)), ([], {"conf": b"two"}), "the result of publishing")
        share.kill()
        point_to("three")
        share.spawn()
        share.settle(LOST)
        expect_equal((share.read("conf"), contents(share.source)), (b"three", {"conf": b"two"}), "both sides")
        expect_equal((share.order("reset"), share.read("conf")), ([], b"two"), "the result of a reset")
        share.kill()
        shutil.rmtree(base + "/three")
        os.rename(base + "/four", base + "/three")
        share.spawn()
        share.settle(LOST)
        expect_equal(contents(share.source), {"conf": b"two"}, "the shared files")


@test(limit=90, needs=["mount"])
def a_disk_below_a_root_is_not_an_edit(base):
    app = base + "/etc/app"
    fill(app, conf=b"0")
    fill(app + "/keys", old=b"hidden")
    fill(app + "/sites", shop=b"0")
    with contextlib.ExitStack() as disk:
        disk.enter_context(mounted("-t", "tmpfs", "none", app + "/keys"))
        with sharing(base, app) as share:
            with mounted("-t", "tmpfs", "none", app + "/sites"):
                notices(share, LOST)
                os.unlink(share.source + "/sites/shop")
            notices(share)
            share.settle()
            expect_equal(contents(app + "/sites"), {}, "the files that the mount has covered")
            share.kill()
            disk.close()
            share.spawn()
            share.settle(LOST)
            expect(app + "/keys is not mounted" in share.field("findings"), share.field("findings"))
            expect_equal(sorted(os.listdir(share.source)), ["conf", "sites"], "the shared names")


@test(limit=90)
def a_root_that_is_a_file_may_be_replaced(base):
    fill(base + "/etc", conf=b"0\n")
    with sharing(base, base + "/etc/conf") as share:
        run("sed", "-i", "s/0/1/", share.directory)
        share.settle()
        share.kill()
        run("sed", "-i", "s/1/2/", share.directory)
        share.spawn()
        share.settle()
        expect_equal(read(share.source), b"2\n", "the shared file")


@test(limit=180, needs=["mount", "mkfs.btrfs", "mkfs.xfs"], soak="makes filesystems")
def another_device_number_is_no_other_directory(base):
    """As after a boot. The edit precedes the share's start, so that the directory cannot pass for an exact copy."""
    point, number = base + "/point", 0
    fill(point + "/app", conf=b"0")
    with sharing(base, point + "/app") as share, contextlib.ExitStack() as stack:
        for kind in "ext4", "xfs", "btrfs":
            image = base + "/" + kind
            run("truncate", "-s", "320M", image)
            run("mkfs." + kind, "-q", image)
            share.kill()
            for is_first in True, False:
                device = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
                with mounted(device, point):
                    number += 1
                    fill(point + "/app", conf=b"%d" % number)
                    share.spawn()
                    expect_equal(share.order("publish" if is_first else "wait"), [], "the problems on " + kind)
                    expect_equal(contents(share.source), {"conf": b"%d" % number}, "the shared files")
                    share.kill()
                stack.callback(run, "losetup", "--detach", device)


@test(limit=90, needs=["mount"])
def the_first_edit_on_overlayfs_is_in_no_other_directory(base):
    fill(base + "/lower/app", conf=b"0")
    fill(base + "/top")
    fill(base + "/etc")
    overlay = "-t", "overlay", "-o", "lowerdir={0}/lower,upperdir={0}/top/upper,workdir={0}/top/work".format(base), "none"
    with mounted("-t", "tmpfs", "none", base + "/top"):
        fill(base + "/top/upper")
        fill(base + "/top/work")
        with mounted(*overlay, base + "/etc"), sharing(base, base + "/etc/app") as share:
            put(share.directory + "/conf", b"1")
            share.settle()
            expect_equal(contents(share.source), {"conf": b"1"}, "the shared files")


# --- a full disk or a power cut ---

@test(limit=90, needs=["mount"])
def a_file_that_a_full_disk_has_cut_short_is_not_an_edit(base):
    os.mkdir(base + "/etc")
    app, whole = base + "/etc/app", b"line\n" * 3000
    with mounted("-t", "tmpfs", "-o", "size=256k", "none", base + "/etc"):
        fill(app, conf=b"0\n")
        with sharing(base, app) as share:
            for path, text in (base + "/etc/log", bytes(1 << 20)), (app + "/conf", whole), (app + "/new", whole):
                with contextlib.suppress(OSError), open(path, "wb") as file:
                    file.write(text)
            expect_equal(contents(app), {"conf": whole[:os.statvfs(app).f_bsize], "new": b""}, "what has fitted")
            share.settle("busy_file")
            os.unlink(base + "/etc/log")
            restart(share)
            expect_equal(share.order("publish"), ["busy_file"], "the problems once there is space")
            expect_equal((contents(share.source), share.loads()), ({"conf": b"0\n"}, []), "the shared files and the loads")
            put(app + "/conf", whole)
            os.utime(app + "/new")
            share.settle()
            expect_equal(contents(share.source), {"conf": whole, "new": b""}, "the shared files")


@test(limit=90)
def a_file_that_a_power_cut_has_emptied_before_its_sync_is_not_an_edit(base):
    app, before = base + "/etc/app", {"conf": b"0\n", "other": b"0\n", "flag": b""}
    fill(app, **before)
    with sharing(base, app) as share:
        share.kill()
        fill(app, conf=b"", new=b"", other=b"1\n")  # as ext4 leaves files whose data was not yet written
        time.sleep(1.1)  # the offset below has whole seconds
        share.wrap = "unshare", "--time", "--fork", "--boottime=-%d" % time.clock_gettime(time.CLOCK_BOOTTIME)
        share.spawn()
        share.settle("busy_file")
        expect_equal(contents(share.source), {**before, "other": b"1\n"}, "the shared files after the boot")
        fill(app, conf=b"1\n", later=b"")
        os.utime(app + "/new")
        share.settle()
        expect_equal(contents(share.source), contents(app), "the shared files")


@test(limit=90)
def a_command_succeeds_although_a_power_cut_has_lost_the_blobs(base):
    app = base + "/etc/app"
    fill(app, conf=b"0\n")
    with sharing(base, app) as share:
        share.kill()
        fill(app, conf=b"mine\n")
        fill(share.source, conf=b"theirs\n")
        share.spawn()
        share.settle("share_conflict")
        shutil.rmtree(share.records + "/blobs")
        fill(share.records + "/blobs")
        expect_equal((share.order("publish"), contents(share.source)), ([], {"conf": b"mine\n"}), "the result")


# --- writers that the kernel does not show ---

@contextlib.contextmanager
def in_a_container(share):
    """Restarts the share as the root of an unprivileged container, where IDs map to themselves."""
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as first:
        if not first.stdout.readline():
            raise tap.Skip("cannot create a user namespace")
        for name in "uid_map", "gid_map":
            with open("/proc/%d/%s" % (first.pid, name), "w") as file:
                file.write("0 0 65536")
        share.wrap = "nsenter", "--user", "--target", str(first.pid)
        restart(share)
        share.settle()
        yield


def expect_wait_for_writer(share):
    with open(share.directory + "/conf", "wb", buffering=0) as file:
        file.write(b"half")
        tap.wait_until(lambda: share.field("change", "state"), 30, "the share's reaction")
        tap.settle(1)
        expect_equal(contents(share.source), {"conf": b"0"}, "the shared files while a program writes")
        file.write(b" and half")
    share.settle()
    expect_equal(contents(share.source), {"conf": b"half and half"}, "the shared files")


@test(limit=90, needs=["nsenter"])
def a_container_waits_for_the_writer_of_another_users_file(base):
    rig.need_root("a share")
    fill(base + "/app", conf=b"0")
    os.chown(base + "/app/conf", 1, 1)
    with sharing(base, base + "/app") as share, in_a_container(share):
        expect_wait_for_writer(share)


@test(limit=90, needs=["strace"])
def a_share_without_leases_waits_for_a_writer(base):
    """strace lets every fcntl() on that file fail."""
    fill(base + "/app", conf=b"0")
    wrap = "strace", "-o", "/dev/null", "-P", base + "/app/conf", "-e", "trace=fcntl", "-e", "inject=fcntl:error=EINVAL"
    with sharing(base, base + "/app", wrap, ASAN_OPTIONS="detect_leaks=0") as share:
        expect_wait_for_writer(share)


@test(limit=90, needs=["nsenter"])
def a_container_holds_what_may_be_the_daemons_own_write(base):
    fill(base + "/app", conf=b"0\n", other=b"0\n")
    with sharing(base, base + "/app", OWN_WRITES="local") as share, in_a_container(share):
        expect("cannot see who writes" in share.output(), share.output())
        put(share.directory + "/conf", b"0\nreplicaof n1\n")
        put(share.source + "/other", b"1\n")
        share.settle("share_conflict")
        expect_equal((contents(share.source), share.read("other")), ({"conf": b"0\n", "other": b"1\n"}, b"1\n"), "both sides")
        expect_equal(share.order("publish"), [], "the problems after publishing")
        expect_equal(read(share.source + "/conf"), b"0\nreplicaof n1\n", "the shared file")


@test(limit=120)
def the_writer_of_many_files_is_seen(base):
    """Their names' hashes collide."""
    fill(base + "/app", conf=b"0\n")
    with sharing(base, base + "/app", OWN_WRITES="local") as share:
        if "cannot see who writes" in share.output():
            raise tap.Skip("fanotify names no writers here")
        fill(share.directory, **{"site%d" % i: b"0\n" for i in range(100)})
        fill(share.directory + "/new", conf=b"1\n")
        share.settle()
        expect_equal((len(contents(share.source)), read(share.source + "/new/conf")), (101, b"1\n"), "the shared files")


@test(limit=120, needs=["mount", "mkfs.btrfs"], soak="makes a filesystem")
def writers_are_seen_in_two_btrfs_subvolumes(base):
    """A write that nobody has seen would be a conflict."""
    if tuple(map(int, os.uname().release.split(".")[:2])) < (6, 8):
        raise tap.Skip("fanotify cannot watch a subvolume before Linux 6.8")
    etc = base + "/etc"
    fill(etc)
    run("truncate", "-s", "320M", base + "/image")
    run("mkfs.btrfs", "-q", base + "/image")
    with mounted("-o", "loop", base + "/image", etc):
        for name in "app", "default":
            run("btrfs", "subvolume", "create", etc + "/" + name)
            fill(etc + "/" + name, conf=b"0\n")
        with sharing(base, etc + "/app", OWN_WRITES="local", DIRECTORY2=etc + "/default/conf",
                     SOURCE2=base + "/a/default") as share:
            for name in "app", "default":
                fill(etc + "/" + name, conf=b"1\n")
            share.settle()
            expect_equal((read(share.source + "/conf"), read(base + "/a/default")), (b"1\n", b"1\n"), "the shared files")


@test(limit=120, needs=["mount", "mkfs.btrfs"], soak="makes a filesystem")
def a_subvolume_below_a_root_stops_only_itself(base):
    app = base + "/etc/app"
    fill(base + "/etc")
    run("truncate", "-s", "320M", base + "/image")
    run("mkfs.btrfs", "-q", base + "/image")
    with mounted("-o", "loop", base + "/image", base + "/etc"):
        fill(app, conf=b"0")
        run("btrfs", "subvolume", "create", app + "/sites")
        fill(app + "/sites", received=b"0", edited=b"0")
        with sharing(base, app) as share:
            share.kill()
            fill(share.source, conf=b"1")
            fill(share.source + "/sites", received=b"1")
            fill(share.source + "/sites/new", site=b"1")
            fill(app + "/sites", edited=b"1")
            share.spawn()
            share.settle("share_not_carried")
            expect_equal(contents(app), {"conf": b"1"}, "the files beside the subvolume")
            expect_equal(read(share.source + "/sites/edited"), b"1", "the subvolume's own edit")
            expect_equal(read(app + "/sites/received"), b"0", "the file in the subvolume")

            share.kill()
            shutil.copytree(app + "/sites", base + "/copy")
            run("btrfs", "subvolume", "delete", app + "/sites")
            shutil.copytree(base + "/copy", app + "/sites")
            share.spawn()
            share.settle()
            expect_equal((read(app + "/sites/received"), read(app + "/sites/new/site")), (b"1", b"1"), "after the remedy")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
