#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_files" tier=ci seconds=600
"""What a running share does to the files on both sides, without systemd. A change on the mount stands for another
machine's. The simulation in tests/cmd/share covers the orders in which changes can meet."""

import contextlib
import functools
import glob
import operator
import os
import re
import shutil
import stat
import struct
import subprocess
import time

from harness import release, rig, tap
from harness.calls import put, read, read_or_none
from harness.change_examples import changes
from harness.disks import Disk
from harness.member import Member
from harness.shares import Share
from harness.tap import expect, expect_equal, test

LINES = b"1\n2\n3\n4\n5\n"
ACL = "system.posix_acl_access"


def fill(top, files):
    for path, contents in files.items():
        os.makedirs(os.path.dirname(top + "/" + path), exist_ok=True)
        put(top + "/" + path, contents)


def tree(top):
    """Returns the contents of each file, and the target of each link as text."""
    paths = [os.path.join(at, name) for at, folders, files in os.walk(top) for name in folders + files]
    return {os.path.relpath(path, top): os.readlink(path) if os.path.islink(path) else read(path)
            for path in paths if not stat.S_ISDIR(os.lstat(path).st_mode)}


@contextlib.contextmanager
def sharing(base, files, directory=None, **variables):
    """Yields the first machine's share of a directory with these files."""
    rig.need_root("a share")
    directory = directory or base + "/etc/app"
    fill(directory, files)
    with Member(base=base, mounts=("a",)).serve_clients() as node:
        with Share(base, base + "/a", base + "/a/app", directory, **variables) as share:
            share.node = node
            share.settle()
            yield share


@contextlib.contextmanager
def stopped(share):
    """The share then finds all changes at once."""
    share.kill()
    yield
    share.spawn()


def expect_sides(share, local, shared=None):
    expect_equal(tree(share.directory), local, "the local files")
    expect_equal(tree(share.source), local if shared is None else shared, "the shared files")


def saved(share, name):
    return [read(path) for path in glob.glob("%s/replaced/**/%s" % (share.records, name), recursive=True)]


@test(limit=90)
def an_edit_right_after_the_first_start_is_not_taken_for_a_joining_machines_file(base):
    fill(base + "/etc/app", {"conf": b"0"})
    with Member(base=base, mounts=("a",)):
        for n in b"1", b"2":  # the machine that makes the first copy, and one that joins with the same files
            with Share(base, base + "/a", base + "/a/app", base + "/etc/app", SHOW_DELAY="0.3") as share:
                expect(share.starts(), share.output())
                put(share.directory + "/conf", n)
                share.settle()
                expect_sides(share, {"conf": n})


@test(limit=90)
def a_missing_directory_above_a_root_belongs_to_the_owner_of_its_parent(base):
    rig.need_root("another owner")
    os.mkdir(base + "/home")
    os.chown(base + "/home", 4242, 4243)
    with Member(base=base, mounts=("a",)):
        fill(base + "/a/app", {"conf": b"0"})
        with Share(base, base + "/a", base + "/a/app", base + "/home/.config/app") as share:
            share.settle()
            expect_sides(share, {"conf": b"0"})
    made = os.stat(base + "/home/.config")
    expect_equal((made.st_uid, made.st_gid), (4242, 4243))


# --- two editors ---

@test(limit=90)
def edits_of_different_lines_merge(base):
    with sharing(base, {"conf": LINES}) as share:
        with stopped(share):
            put(share.directory + "/conf", LINES.replace(b"1", b"here"))
            put(share.source + "/conf", LINES.replace(b"5", b"there"))
        share.settle()
        expect_sides(share, {"conf": b"here\n2\n3\n4\nthere\n"})
        expect("a merge of two edits of" in share.output(), "the merge is not logged")


@test(limit=90)
def a_conflict_keeps_both_versions_until_an_order_saves_one(base):
    with sharing(base, {"conf": b"0\n", "other": b"0\n"}) as share:
        for order, here, there in ("reset", b"1\n", b"2\n"), ("publish", b"3\n", b"4\n"):
            with stopped(share):
                put(share.directory + "/conf", here)
                fill(share.source, {"conf": there, "other": there})
            share.settle("share_conflict")
            expect_sides(share, {"conf": here, "other": there}, {"conf": there, "other": there})
            expect_equal(share.order(order), [], "the problems after " + order)
            winner, loser = (there, here) if order == "reset" else (here, there)
            expect_sides(share, {"conf": winner, "other": there})
            expect(loser in saved(share, "conf"), "%s has not saved what it replaced" % order)


@test(limit=90)
def a_file_that_is_open_for_writing_is_neither_published_nor_replaced(base):
    with sharing(base, {"conf": LINES}) as share:
        with open(share.directory + "/conf", "r+b", buffering=0) as writer:
            with stopped(share):
                writer.write(b"a")
                put(share.source + "/conf", LINES.replace(b"5", b"there"))
            tap.wait_until(lambda: share.field("change", "state") == "waiting", 30, "the wait for the writer")
            expect_sides(share, {"conf": b"a\n2\n3\n4\n5\n"}, {"conf": b"1\n2\n3\n4\nthere\n"})
            os.pwrite(writer.fileno(), b"b", 0)
        share.reload("the end of the writer")
        expect_sides(share, {"conf": b"b\n2\n3\n4\nthere\n"})


# --- paths that cannot be carried ---

def not_carried(share):
    """Returns the paths that the findings name."""
    return sorted(path for line in share.field("findings", "details").splitlines() for path in line.split("\t")[3:])


@test(limit=120)
def a_path_that_cannot_be_carried_stops_only_itself_and_is_named(base):
    rig.need_root("a share")
    local, deep = base + "/etc/app", "d/" * 99 + "deep"
    fill(local, {"conf": b"0", "first-dump": bytes(3 << 20)})
    with Member(base=base, mounts=("a",), arguments=["--max-value-bytes", str(2 << 20)]).serve_clients() as node:
        with Share(base, base + "/a", base + "/a/app", local) as share:
            share.settle("share_not_carried")
            with stopped(share):
                fill(local, {"conf": b"1", "dump": bytes(3 << 20), "%value": b"", deep: b"", "helper": b"", "x~": b""})
                os.chmod(local + "/helper", 0o4750)
                put(share.source + "/tool", b"")
                os.chmod(share.source + "/tool", 0o2755)
                share.run(rig.keelfs(), "--endpoints", node.endpoint, "put", "/app/%new", "")
            named = [local + "/" + name for name in ("%value", deep, "dump", "first-dump", "helper")]
            named = sorted(named + [share.source + "/%new", share.source + "/tool"])
            for _ in "first", "after a restart":
                share.settle(*["share_not_carried"] * 4)
                expect_equal(not_carried(share), named)
                with stopped(share):
                    pass
            share.settle(*["share_not_carried"] * 4)
            expect("at most 2 MiB" in share.field("findings", "details"), "the limit is not given")
            expect_equal([read_or_none(share.source + name) for name in ("/conf", "/helper", "/dump")], [b"1", b"", None])
            share.order("reset")
            put(local + "/dump", b"small")
            share.settle(*["share_not_carried"] * 4)
            expect_equal([read(share.source + "/dump"), len(read(local + "/first-dump"))], [b"small", 3 << 20])


@test(limit=90, needs=["chattr"])
def an_immutable_path_gets_its_change_later_and_holds_no_other_back(base):
    with sharing(base, {"conf": b"0", "locked": b"0", "closed/old": b"0"}) as share:
        paths = [share.directory + "/locked", share.directory + "/closed"]
        if subprocess.run(["chattr", "+i", *paths], capture_output=True).returncode != 0:
            raise tap.Skip("this filesystem or container has no immutable files")
        new = {"conf": b"1", "locked": b"1", "closed/old": b"0", "closed/sub/new": b"1"}
        try:
            with stopped(share):
                fill(share.source, new)
            share.settle("share_not_carried")
            expect_sides(share, {"conf": b"1", "locked": b"0", "closed/old": b"0"}, new)
            expect_equal(not_carried(share), [paths[1] + "/sub", paths[1] + "/sub/new", paths[0]])
        finally:
            subprocess.check_call(["chattr", "-i", *paths])
        tap.wait_until(lambda: tree(share.directory) == new, 30, "the installation")
        share.settle()


# --- failures ---

OLD, NEW = {"conf": b"good\n", "gone/old": b"0"}, {"conf": b"typo\n", "sub/new": b"1"}


def replace_shared_files(share):
    shutil.rmtree(share.source + "/gone")
    fill(share.source, NEW)


@test(limit=90)
def a_failed_edit_stays_here_and_failed_shared_files_are_taken_back(base):
    with sharing(base, OLD) as share:
        put(share.directory + "/conf", b"typo here\n")
        share.settle("share_held_back")
        expect_sides(share, {**OLD, "conf": b"typo here\n"}, OLD)
        expect_equal(share.order("reset"), [], "the problems after a reset")
        with stopped(share):
            replace_shared_files(share)
        share.settle("share_held_back")
        expect_sides(share, OLD, NEW)
        expect_equal(share.loads(), ["typo here", "good", "typo", "good"], "the loads")
        put(share.source + "/conf", b"corrected\n")
        share.reload("the correction")
        expect_sides(share, {**NEW, "conf": b"corrected\n"})


@test(limit=90)
def a_reload_that_fails_just_after_the_services_start_or_in_a_shutdown_is_repeated(base):
    with sharing(base, OLD) as share:
        for value, age_s, system, kept, problems in ((b"1\n", 0, b"running\n", b"1\n", []),
                                                     (b"2\n", 60, b"stopping\n", b"2\n", []),
                                                     (b"3\n", 60, b"running\n", b"2\n", ["share_held_back"])):
            with stopped(share):
                put(share.source + "/conf", value)
                fill(share.place, {"deaf": b"", "system": system, "started": b"%d\n" % ((time.monotonic() - age_s) * 1e6)})
            share.settle(*problems)
            expect_equal(share.read("conf"), kept, "the file")


def crash_and_recover(base, crashing, recovering):
    with sharing(base, OLD) as share:
        share.kill()
        replace_shared_files(share)
        put(share.place + "/gate", b"")
        share.spawn(crashing)
        tap.wait_until(share.loads, 30, "the reload")
        share.kill()
        share.node.kill()
        expect_equal(tree(share.directory), NEW, "the files after the crash")
        for _ in range(2):
            share.run(recovering, "sharing", "recover", "all")
            expect_equal(tree(base + "/etc"), {"app/" + path: OLD[path] for path in OLD}, "the files after the recovery")


@test(limit=90)
def files_that_a_crash_has_left_untried_are_taken_back_without_the_mount(base):
    crash_and_recover(base, rig.keelfs(), rig.keelfs())


@test(limit=900, soak="needs a build of the previous release")
def this_release_and_the_previous_one_take_back_each_others_files(base):
    programs = release.build(), rig.keelfs()
    crash_and_recover(base + "/upgrade", *programs)
    crash_and_recover(base + "/back", *reversed(programs))


def expect_changes_and_take_back(share):
    with stopped(share):
        replace_shared_files(share)
    share.settle("share_held_back")
    expect_sides(share, OLD, NEW)
    expect_equal(share.loads(), ["typo", "good"], "the loads")
    put(share.source + "/conf", b"corrected\n")
    share.reload("the correction")
    expect_sides(share, {**NEW, "conf": b"corrected\n"})


@test(limit=90, needs=["btrfs"])
def a_subvolume_and_a_mount_point_get_changes(base):
    """No file can be renamed into either."""
    disk = Disk(base, "btrfs", 128)
    try:
        subprocess.run(["btrfs", "-q", "subvolume", "create", disk.path + "/app"], check=True)
        for name, directory in ("subvolume", disk.path + "/app"), ("mount", disk.path):
            os.mkdir(base + "/" + name)
            with sharing(base + "/" + name, OLD, directory) as share:
                expect_changes_and_take_back(share)
            shutil.rmtree(disk.path + "/app", ignore_errors=True)
    finally:
        disk.unmount()


@test(limit=90)
def a_missing_directory_is_not_an_edit(base):
    files = {"conf": b"0\n", "other": b"1\n"}
    with sharing(base, files) as share:
        for lost, kept, order in (share.directory, share.source, "reset"), (share.source, share.directory, "publish"):
            os.rename(lost, lost + ".gone")
            share.settle("share_lost_track")
            expect_equal((os.path.exists(lost), tree(kept)), (False, files), "the sides without " + lost)
            expect_equal(share.order(order), [], "the problems after " + order)
            expect_sides(share, files)


def copies(share):
    return {os.path.basename(path): text for path, text in tree(share.records + "/replaced").items()}


@test(limit=120, soak="waits for trials")
def a_typo_in_a_source_that_is_published_again_fails_both_commands(base):
    files = {"conf": b"0\n", "other": b"1\n"}
    with sharing(base, {**files, "secret": b"2\n"}, TRIAL="yes") as share:
        shutil.rmtree(share.source)
        share.settle("share_lost_track")
        os.unlink(share.directory + "/secret")
        put(share.directory + "/conf", b"typo\n")
        for order in "publish", "reset":
            loads = len(share.loads())
            expect_equal((share.order(order), share.field("differs")), (["share_held_back"], "yes"), "the result of " + order)
            expect(len(share.loads()) > loads, order + " has tried nothing")
        expect_equal(tree(share.source), {**files, "conf": b"typo\n"}, "the shared files")


@test(limit=120, soak="waits for trials")
def a_source_that_returns_with_older_files_reverts_no_machine(base):
    old, new = {"conf": b"0\n", "key": b"1\n"}, {"conf": b"1\n", "new": b"2\n"}
    fill(base + "/second", old)
    with sharing(base, old, TRIAL="yes") as share, \
            Share(base, base + "/a", share.source, base + "/second", TRIAL="yes") as second:
        second.settle()
        with stopped(second):
            fill(share.directory, new)
            os.unlink(share.directory + "/key")
            expect_equal(share.order("publish"), [], "the problems")
            shutil.rmtree(share.source)
            share.settle("share_lost_track")
        second.settle("share_lost_track")
        expect_equal(second.order("publish"), [], "the problems")
        share.settle("share_lost_track")
        expect_sides(share, new, old)
        expect_equal(share.order("reset"), [], "the problems after a reset")
        expect_equal((tree(share.directory), copies(share)), (old, new), "the files and the copies")


@test(limit=90)
def a_second_path_that_returns_with_other_contents_leaves_a_copy(base):
    fill(base + "/etc", {"default": b"new\n"})
    with sharing(base, {"conf": b"0\n"}, DIRECTORY2=base + "/etc/default", SOURCE2=base + "/a/default") as share:
        os.unlink(base + "/a/default")
        share.settle("share_lost_track")
        with stopped(share):
            put(base + "/a/default", b"old\n")
        share.settle()
        expect_equal((read(base + "/etc/default"), copies(share)), (b"old\n", {"default": b"new\n"}), "the file and the copies")


@test(limit=90)
def the_warning_names_the_path_that_is_missing(base):
    fill(base + "/etc", {"default": b"0\n"})
    with sharing(base, {"conf": b"0\n"}, DIRECTORY2=base + "/etc/default", SOURCE2=base + "/a/default") as share:
        os.unlink(base + "/a/default")
        share.settle("share_lost_track")
        for text in base + "/etc/default is missing or empty in the cluster", "keelfs undo /default --all-parts;":
            expect(text in share.field("findings"), share.field("findings"))


@test(limit=90)
def a_release_that_has_replaced_the_directory_is_not_overwritten(base):
    with sharing(base, OLD) as share:
        release = share.place + "/var/lib/keelfs-agent/web/releases/1"
        with stopped(share):
            fill(release, {"conf": b"deployed\n"})
            shutil.rmtree(share.directory)
            os.symlink(release, share.directory)
        tap.wait_until(lambda: share.process.poll() is not None or share.loads(), 30, "the refusal")
        expect_equal((tree(release), tree(share.source)), ({"conf": b"deployed\n"}, OLD), "the files")
        expect("because an agent deploys it" in share.output(), share.output())


@test(limit=90)
def the_installed_files_of_keelfs_stay_on_their_machine(base):
    prefix = base + "/etc/app"
    fill(prefix, {"lib/systemd/system/keelfs.service": b"unit\n", "bin/script": b"0\n"})
    shutil.copy(rig.keelfs(), prefix + "/bin/keelfs")
    as_installed = "sh", "-c", 'shift; exec "$0" "$@"', prefix + "/bin/keelfs"
    with sharing(base, {}, wrap=as_installed) as share:
        put(share.source + "/bin/keelfs", b"another release\n")
        share.settle()
        expect_equal(sorted(tree(share.source)), ["bin/keelfs", "bin/script"], "the shared files")
        expect(share.read("bin/keelfs") == read(rig.keelfs()), "the program was replaced")


@test(limit=90)
def the_directory_of_an_agent_is_refused_unless_it_is_left_out(base):
    rows = [("/etc/app", "", "", False), ("/etc/app/sites/a", "", "", False), ("/etc", "", "", False),
            ("/etc/app/sites/a", "sites", "", True), ("/etc", "", "app", True), ("/etc/apps", "", "", True)]
    with sharing(base, OLD) as share:
        expect(share.starts(), "the first start has failed")
        for directory, ignore, keep, is_allowed in rows:
            share.kill()
            fill(share.place, {"etc/keelfs/agent/site.yaml": (
                "directory: %s\ninstall: files\nkeep: [%s]\n" % (base + directory, keep or "none")).encode()})
            share.environment["IGNORE"] = ignore
            share.spawn()
            expect_equal(share.starts(), is_allowed, "the start beside an agent for " + directory)
        expect("keelfs agent remove site" in share.output(), share.output())


@test(limit=90)
def a_missing_source_returns_only_with_files_that_pass_the_check(base):
    with sharing(base, {"conf": b"0\n"}, CHECK='! grep typo "$DIRECTORY/conf"') as share:
        with stopped(share):
            shutil.rmtree(share.source)
            put(share.directory + "/conf", b"typo\n")
        expect("share_stalled" in share.order("publish"), share.field("findings"))
        expect(not os.path.exists(share.source), "the typo is in the cluster")
        expect_equal(read(share.run_dir + "/check-output"), b"typo\n", "the output of the check")
        put(share.directory + "/conf", b"1\n")
        expect_equal((share.order("publish"), tree(share.source)), ([], {"conf": b"1\n"}), "the problems and the source")


@test(limit=90)
def a_failed_reset_shows_why_the_shared_files_fail(base):
    with sharing(base, {"conf": b"0\n", "key": b"0\n", "other": b"0\n"}, IGNORE="key",
                 CHECK='cd "$DIRECTORY" && cat conf >/dev/null && cat key') as share:
        with stopped(share):
            os.unlink(share.directory + "/conf")
            os.unlink(share.directory + "/key")
        share.settle("share_held_back")
        expect_equal(share.order("reset"), ["share_held_back"], "the problems without the machine's own key")
        expect_equal(read(share.run_dir + "/check-output"), b"cat: key: No such file or directory\n", "the check's output")


@test(limit=90)
def a_machine_that_has_left_keeps_its_files_if_the_cluster_was_replaced(base):
    def leave():
        share.kill()
        fill(share.place, {"etc/keelfs/left/keelfs-share@web": b""})
        share.run(rig.keelfs(), "sharing", "stop", "web")

    with sharing(base, {"conf": b"newer\n"}) as share:
        leave()
        put(share.directory + "/conf", b"made outside\n")
        share.spawn()
        share.settle()
        expect_equal((share.read("conf"), copies(share)), (b"newer\n", {"conf": b"made outside\n"}), "in the same cluster")
        leave()
    for number, files, problems in (2, {"conf": b"older\n"}, ["share_lost_track"]), (3, {}, []):
        with Member(base=base, mounts=("a",), data="%s/data%d" % (base, number),
                    arguments=("--initial-cluster-token", "cluster%d" % number)).serve_clients():
            fill(share.source, files)
            share.spawn()
            try:
                share.settle(*problems)
                expect_sides(share, {"conf": b"newer\n"}, files or None)
                leave()
            finally:
                share.kill()


@test(limit=90)
def a_joining_replica_keeps_its_primary(base):
    role = b"replicaof 10.0.0.1 6379\n"
    fill(base + "/etc/replica", {"conf": b"port 1\n# Generated by CONFIG REWRITE\n" + role + b"user default on\n"})
    with sharing(base, {"conf": b"port 2\nsave 60 1\n"}) as primary:
        with Share(base, base + "/a", primary.source, base + "/etc/replica", UNITS="redis-server.service") as replica:
            replica.settle()
            expect_equal(replica.read("conf"), b"port 2\nsave 60 1\n" + role, "the replica's file")
            with stopped(replica):
                put(primary.source + "/conf", b"port 3\nsave 60 1\n")
            replica.settle()
            expect_equal((replica.read("conf"), read(primary.source + "/conf")),
                         (b"port 3\nsave 60 1\n" + role, b"port 3\nsave 60 1\n"), "the files after an edit")


@test(limit=90)
def the_remedy_for_a_single_file_drops_that_path(base):
    fill(base + "/etc", {"default": b"0\n"})
    with sharing(base, {"conf": b"0\n"}, DIRECTORY2=base + "/etc/default", SOURCE2=base + "/a/default") as share:
        with stopped(share):
            put(base + "/etc/default", b"1\n")
            put(base + "/a/default", b"2\n")
        share.settle("share_conflict")
        expect("keelfs share web --stop --directory %s/etc/default" % base in share.field("findings"), share.field("findings"))


@test(limit=90)
def an_old_or_lost_ledger_publishes_nothing(base):
    with sharing(base, {"conf": b"0\n"}) as share:
        with stopped(share):
            shutil.copytree(share.records, base + "/backup")
            put(share.source + "/conf", b"1\n")
        share.settle()
        with stopped(share):  # the file now looks like an edit, and the mount as if it had not changed
            shutil.rmtree(share.records)
            shutil.copytree(base + "/backup", share.records)
            put(share.source + "/conf", b"0\n")
        share.settle("share_lost_track")
        expect_sides(share, {"conf": b"1\n"}, {"conf": b"0\n"})
        with stopped(share):
            put(share.records + "/ledger", b"damaged")
        share.settle()
        expect_sides(share, {"conf": b"0\n"})
        expect_equal(saved(share, "conf"), [b"1\n"], "the copies of the new join")


# --- links, mounts and rights ---

@test(limit=90)
def no_planted_link_is_followed_or_written_through(base):
    secrets = {"key": b"secret", "linked": b"0"}
    fill(base + "/private", secrets)
    with sharing(base, {"conf": b"0", "hard": b"0", "sub/key": b"0"}) as share:
        with stopped(share):
            shutil.rmtree(share.directory + "/sub")
            os.symlink(base + "/private", share.directory + "/sub")
            os.symlink(base + "/private/key", share.directory + "/soft")
            os.unlink(share.directory + "/hard")
            os.link(base + "/private/linked", share.directory + "/hard")
            fill(share.source, {"hard": b"1", "sub/key": b"1", "sub/new": b"1"})
        share.settle("share_conflict")
        common = {"conf": b"0", "hard": b"1", "soft": base + "/private/key"}
        expect_sides(share, {**common, "sub": base + "/private"}, {**common, "sub/key": b"1", "sub/new": b"1"})
        expect_equal(share.order("reset"), [], "the problems after a reset")
        expect_sides(share, {**common, "sub/key": b"1", "sub/new": b"1"})
        expect_equal(tree(base + "/private"), secrets, "the files behind the links")


@test(limit=90, needs=["mount"])
def a_mount_inside_the_directory_is_left_alone(base):
    fill(base + "/volume", {"own": b"secret"})
    with sharing(base, {"conf": b"0", "sub/old": b"0"}) as share, contextlib.ExitStack() as stack:
        with stopped(share):
            subprocess.run(["mount", "--bind", base + "/volume", share.directory + "/sub"], check=True)
            stack.callback(rig.unmount, share.directory + "/sub")
            fill(share.source, {"conf": b"1", "sub/new": b"1"})
        share.settle("share_lost_track")
        expect_equal(share.order("reset"), [], "the problems after a reset")
        expect_sides(share, {"conf": b"1", "sub/own": b"secret"}, {"conf": b"1", "sub/old": b"0", "sub/new": b"1"})


@test(limit=90)
def an_acl_stays_local_and_opens_the_file_nowhere_else(base):
    anyone = 0xffffffff  # the entries are those of `setfacl -m u:4242:r` on a file of mode 600
    acl = struct.pack("<I" + "HHI" * 5, 2, 1, 6, anyone, 2, 4, 4242, 4, 0, anyone, 16, 4, anyone, 32, 0, anyone)
    with sharing(base, {"conf": b"0"}) as share:
        local, shared = share.directory + "/conf", share.source + "/conf"
        try:
            os.setxattr(local, ACL, acl)
        except OSError as error:
            raise tap.Skip("cannot set an ACL: %s" % error)
        share.settle()
        expect_equal([os.stat(path).st_mode & 0o7777 for path in (local, shared)], [0o640, 0o600], "the modes")
        put(shared, b"1")
        os.chmod(shared, 0o4600)
        share.settle("share_not_carried")
        expect_equal((read(local), os.getxattr(local, ACL), os.stat(local).st_mode & 0o7777), (b"1", acl, 0o640))


@test(limit=90)
def a_new_file_gets_the_acl_that_it_would_inherit_here(base):
    def with_default_acl(top, group):
        """As after `setfacl -dm u:4242:rwx,g::GROUP,o::-`."""
        anyone = 0xffffffff
        acl = struct.pack("<I" + "HHI" * 5, 2, 1, 7, anyone, 2, 7, 4242, 4, group, anyone, 16, 7, anyone, 32, 0, anyone)
        try:
            os.setxattr(top, "system.posix_acl_default", acl)
        except OSError as error:
            raise tap.Skip("cannot set an ACL: %s" % error)

    def access(path):
        """The group's entry stands for the shared mode, so it has only what the mask allows."""
        entries = {tag: rights for tag, rights, _ in struct.iter_unpack("<HHI", os.getxattr(path, ACL)[4:])}
        return oct(os.stat(path).st_mode), entries[2], entries[4] & entries[16]

    with sharing(base, {"conf": b"0", "closed/old": b"0", "open/old": b"0"}) as share:
        for name, group in ("closed", 0), ("open", 5):
            os.mkdir(base + "/" + name)
            for top in base, share.directory:
                with_default_acl(top + "/" + name, group)
        directories = "open/a", "open/a/b"
        files = {"closed/private": 0o600, "open/new": 0o644, "open/a/b/new": 0o640, "open/a/private": 0o600}
        with stopped(share):
            for path, mode in files.items():
                for top in base, share.source:
                    for directory in "closed", "open", *directories:
                        os.makedirs(top + "/" + directory, 0o755, exist_ok=True)
                    os.close(os.open(top + "/" + path, os.O_CREAT, mode))
            paths = [*files, *directories]
            for path in paths:
                mode = os.stat(base + "/" + path).st_mode
                os.chmod(share.source + "/" + path, mode & 0o707 | access(base + "/" + path)[2] << 3)
        share.settle()
        for path in paths:
            expect_equal(access(share.directory + "/" + path), access(base + "/" + path), path)

        # Without rights for the group, the shared modes do not tell plain paths from private ones.
        made, received = share.directory + "/closed/made", share.directory + "/closed/received"
        modes = {"/": 0o755, "/new": 0o644, "/private": 0o600, "/hidden/": 0o700}
        with stopped(share):
            for path, mode in modes.items():
                if path.endswith("/"):
                    os.mkdir(made + path, mode)
                else:
                    os.close(os.open(made + path, os.O_CREAT, mode))
        share.settle()
        expected = {path: access(made + path) for path in modes}
        with stopped(share):
            os.rename(share.source + "/closed/made", share.source + "/closed/received")
        share.settle()
        expect_equal({path: access(received + path) for path in modes}, expected, "the received paths")


@test(limit=120)
def a_chmod_that_narrows_only_an_acls_mask_closes_every_copy(base):
    """`setfacl -dm u:4242:rx,g::-,o::-` has run on two machines. A third has no ACLs."""
    anyone = 0xffffffff
    acl = struct.pack("<I" + "HHI" * 5, 2, 1, 7, anyone, 2, 5, 4242, 4, 0, anyone, 16, 5, anyone, 32, 0, anyone)
    for name in "etc/app", "two", "plain":
        fill(base + "/" + name, {"conf": b"0"})
    try:
        for name in "etc/app", "two":
            os.setxattr(base + "/" + name, "system.posix_acl_default", acl)
    except OSError as error:
        raise tap.Skip("cannot set an ACL: %s" % error)

    def masks(share):
        return {name: os.stat(share.directory + "/" + name).st_mode >> 3 & 7 for name in names}

    def change(share, name, mode, *others):
        os.chmod(share.directory + "/" + name, mode)
        for each in share, *others:
            each.settle()

    names = "key", "edited", "kept", "refused", "site"
    readable = dict.fromkeys(names, 4)
    with sharing(base, {}) as one, Share(base, base + "/a", one.source, base + "/two") as two, \
            Share(base, base + "/a", one.source, base + "/plain") as plain:
        with stopped(one):
            fill(one.directory, {"key": b"0", "edited": b"0", "kept": b"0", "refused": b"0", "site/key": b"0"})
        for share in one, two, plain:
            share.settle()
        expect_equal(masks(two), {**readable, "site": 5}, "the masks of the new paths")

        change(one, "key", 0o600, two)
        change(two, "site", 0o700, one)
        expect_equal([masks(one), masks(two)], [{**readable, "key": 0, "site": 0}] * 2, "the narrowed masks")

        with stopped(two):  # it misses a change of the mask, which a machine without ACLs then overwrites
            change(one, "edited", 0o600, plain)
            put(plain.directory + "/edited", b"1")
            plain.settle()
        two.settle()
        expect_equal((two.read("edited"), masks(two)["edited"]), (b"1", 0), "the file that was closed and edited")

        change(two, "key", 0o640, one)
        put(one.directory + "/key", b"1")
        for share in one, two:
            share.settle()
        expect_equal([masks(one)["key"], masks(two)["key"]], [0, 4], "a wider mask stays on its machine")
        change(one, "key", 0o640)
        change(one, "key", 0o600, two)
        expect_equal(masks(two)["key"], 0, "the mask that was narrowed again")

        with stopped(two):  # its reload fails, so it takes the change back
            change(one, "refused", 0o600)
            put(two.place + "/deaf", b"")
        expect(two.order("wait") != [], "the failure is not reported")
        expect_equal(masks(two)["refused"], 4, "the mask after a failed reload")
        expect_equal((two.order("reset"), masks(two)["refused"]), ([], 0), "the second attempt")

        put(one.records + "/paused", b"")
        change(one, "kept", 0o600, two)
        expect_equal(one.order("reset"), [])
        two.settle()
        expect_equal([masks(one)["kept"], masks(two)["kept"]], [4, 4], "the masks after --reset")


@test(limit=90)
def the_removal_of_an_acls_entry_closes_no_other_copy(base):
    """`setfacl -x` narrows the mask to the rights of the remaining entries."""
    def set_acl(top, users):
        anyone, mask = 0xffffffff, functools.reduce(operator.or_, users.values(), 0)
        entries = (1, 6, anyone), *((2, rights, uid) for uid, rights in users.items()), (4, 0, anyone), \
            (16, mask, anyone), (32, 0, anyone)
        os.setxattr(top + "/key", ACL, struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *e) for e in entries))

    for name in "etc/app", "two":
        fill(base + "/" + name, {"key": b"0"})
        try:
            set_acl(base + "/" + name, {4242: 6} if name == "two" else {4243: 4, 4244: 6})
        except OSError as error:
            raise tap.Skip("cannot set an ACL: %s" % error)
    with sharing(base, {}) as one, Share(base, base + "/a", one.source, base + "/two") as two:
        two.settle()
        loads = one.loads(), two.loads()
        for users in {4243: 4}, {}:
            set_acl(one.directory, users)
            for share in one, two:
                share.settle()
            expect_equal(os.stat(two.directory + "/key").st_mode & 0o777, 0o660, "the other copy's mode")
        expect_equal((one.loads(), two.loads()), loads, "the reloads")


@test(limit=90)
def no_revision_shows_a_file_that_was_private_before_and_after_a_publication(base):
    with sharing(base, {"opened/key": b"0", "closed/key": b"0"}) as share:
        def publish(modes):
            with stopped(share):
                for path, mode in modes.items():
                    os.chmod(share.directory + "/" + path, mode)
            share.settle()
            expect_equal({path: stat.S_IMODE(os.stat(share.source + "/" + path).st_mode) for path in modes}, modes)
            return int(read(base + "/a/.keelfs/revision"))
        first = publish({"opened": 0o700, "opened/key": 0o644, "closed": 0o705, "closed/key": 0o600})
        last = publish({"opened": 0o755, "opened/key": 0o600, "closed": 0o750, "closed/key": 0o644})
        for revision in range(first, last + 1):
            for name in "opened", "closed":
                at = "%s/a/.keelfs/at/%d/app/%s" % (base, revision, name)
                expect(not (os.stat(at).st_mode & stat.S_IXOTH and os.stat(at + "/key").st_mode & stat.S_IROTH),
                       "everybody can read %s/key" % at)


@test(limit=90)
def a_private_file_that_another_account_gets_is_reported(base):
    rig.need_root("a share")
    with Member(base=base, mounts=("a",)):
        for top, group in (base + "/etc/app", "daemon"), (base + "/a/app", "bin"):
            fill(top, {"key": b"secret"})
            os.chmod(top + "/key", 0o640)
            shutil.chown(top + "/key", group=group)
        with Share(base, base + "/a", base + "/a/app", base + "/etc/app") as share:
            tap.wait_until(lambda: share.problems() == ["share_owner_differs"], 30, "the warning")
            shutil.chown(share.directory + "/key", group="daemon")
            tap.wait_until(lambda: not share.problems(), 30, "the end of the warning")


# --- what a share holds ---

@test(limit=90)
def a_share_holds_a_single_file_beside_a_directory(base):
    single, copy = base + "/etc/app.conf", base + "/a/etc/app.conf"
    fill(base + "/etc", {"app.conf": b"0", "neighbor": b"own"})
    with sharing(base, {"conf": b"0"}, DIRECTORY2=single, SOURCE2=copy) as share:
        for n, path in enumerate((single, copy), 1):  # as `sed -i` does
            put(path + ".new", b"%d" % n)
            os.rename(path + ".new", path)
            share.reload("the replacement of " + path)
            expect_equal((read(single), read(copy)), (b"%d" % n,) * 2)
        expect_equal(tree(base + "/etc"), {"app/conf": b"0", "app.conf": b"2", "neighbor": b"own"})
        expect_equal(tree(base + "/a/etc"), {"app.conf": b"2"})


@test(limit=90)
def a_second_machine_follows_a_single_file(base):
    fill(base, {"one/hosts": b"first", "two/hosts": b"second"})
    with contextlib.closing(Member(base=base, mounts=("a",))) as node, contextlib.ExitStack() as stack:
        node.start()
        shares = []
        for machine in "/one", "/two":
            shares.append(stack.enter_context(Share(base, base + "/a", base + "/a/etc/hosts", base + machine + "/hosts")))
            shares[-1].settle()
        expect_equal((read(base + "/two/hosts"), saved(shares[1], "hosts")), (b"first", [b"second"]), "the join")
        put(base + "/two/hosts", b"edit")
        shares[0].reload("the other machine's edit")
        expect_equal(tree(base + "/one"), {"hosts": b"edit"})


@test(limit=90)
def ignored_files_and_those_of_tools_stay_on_their_side(base):
    own = {"host.key": b"here", "state/leases": b"here", ".git/HEAD": b"here", ".conf.swp": b"here"}
    with sharing(base, {"conf": b"0", **own}, IGNORE="*.key state") as share:
        expect_equal(tree(share.source), {"conf": b"0"}, "the first copy")
        theirs = {"host.key": b"there", "state/other": b"there"}
        fill(share.source, theirs)
        fill(share.directory, {"new.key": b"here"})
        share.settle()
        expect_sides(share, {"conf": b"0", "new.key": b"here", **own}, {"conf": b"0", **theirs})
        expect_equal(share.loads(), [], "the loads")


# --- packages and the history ---

def run_dpkg(share, script):
    """A shell with dpkg's name runs the installed hooks around the script, in the share's directory."""
    hooks = dict(re.findall(r"(?m)^(\w+)-invoke=(.*)", read(share.place + "/etc/dpkg/dpkg.cfg.d/keelfs-share").decode()))
    share.run(shutil.copy("/bin/sh", share.place + "/dpkg"), "-ec", 'cd "$DIRECTORY"; sh -c "$1"; %s; sh -c "$2"; :' % script,
              "dpkg", hooks["pre"], hooks["post"])


@test(limit=90, needs=["md5sum"])
def a_packages_change_stays_on_its_machine_and_an_edit_before_it_does_not(base):
    with sharing(base, {"conf": b"0\n", "edited": b"0\n"}) as share:
        share.settle()  # it has added its hooks
        put(share.directory + "/conf", b"edit\n")
        run_dpkg(share, 'echo 1 >module; echo " $PWD/module $(md5sum <module)" >"$KEELFS_ROOT/var/lib/dpkg/status"')
        share.settle()
        shared = {"conf": b"edit\n", "edited": b"0\n"}
        expect_sides(share, {**shared, "module": b"1\n"}, shared)
        run_dpkg(share, 'echo 1 >edited; ln -s edited to-edited; ln -s module to-module; '
                 'sed -i "1i Version: 2" "$KEELFS_ROOT/var/lib/dpkg/status"')
        share.settle("share_local_change")
        expect_equal(tree(share.source), shared, "the shared files after a package has replaced an edited one")
        expect_equal(share.order("publish"), [], "the problems after publishing")
        expect_equal([read_or_none(share.source + name) for name in ("/edited", "/module")], [b"1\n", None])
        expect_equal([os.path.islink(share.source + name) for name in ("/to-edited", "/to-module")], [True, False])


@test(limit=90, needs=["md5sum"])
def what_happens_to_conffiles_and_their_links_while_dpkg_is_busy_with_other_packages_is_an_edit(base):
    with sharing(base, {"conf": b"0\n", "site": b"1\n"}) as share:
        os.symlink("site", share.directory + "/old")
        share.settle()  # it has added its hooks
        sums = subprocess.check_output(["md5sum", share.directory + "/conf", share.directory + "/site"])
        put(share.place + "/var/lib/dpkg/status", b"Package: other\nVersion: 1\n\nPackage: web\nVersion: 1\nConffiles:\n" +
            re.sub(rb"(\w+)  (.*)", rb" \2 \1", sums))
        run_dpkg(share, 'rm old site; ln -s conf new; chmod 750 .; ln -s /usr/share/module module; '
                 'sed -i 2s/1/2/ "$KEELFS_ROOT/var/lib/dpkg/status"')
        share.settle()
        shared = {"conf": b"0\n", "new": "conf"}
        expect_sides(share, {**shared, "module": "/usr/share/module"}, shared)
        expect_equal(stat.S_IMODE(os.stat(share.source).st_mode), 0o750, "the shared directory's mode")


@test(limit=120)
def only_a_package_with_files_there_is_blamed_and_waited_for(base):
    with sharing(base, {"revoked": b"0", "keys": b"a b", "conf": b"0"}) as share:
        def await_removal(name):
            return "until ! test -e %s/%s; do sleep 0.1; done" % (share.source, name)
        database = share.place + "/var/lib/dpkg"
        fill(database, {"status": b"Package: web\nVersion: 1\n\nPackage: other\nVersion: 1\n", "updates/tmp.i": b"",
                        "info/web:all.list": share.directory.encode() + b"\n", "info/other.list": b"/etc\n"})
        share.settle()  # it has added its hooks
        run_dpkg(share, 'echo "Package: other" >%s/updates/0000; rm revoked; printf a >keys; %s; rm %s/updates/0000'
                 % (database, await_removal("revoked"), database))
        share.settle()
        shared = {"keys": b"a", "conf": b"0"}
        expect_sides(share, shared)
        # A package that depends on the owner answers only for its own directory.
        run_dpkg(share, 'printf "\\nPackage: web-2\\nDepends: libc, web (>= 1)\\n" >>%s/status; '
                 'mkdir 2; printf 2 >2/conf; rm keys' % database)
        share.settle("share_local_change")
        expect_sides(share, {"conf": b"0", "2/conf": b"2"}, {"conf": b"0"})
        run_dpkg(share, 'echo "Package: web" >%s/updates/0000; printf 1 >conf; sleep 1; rm %s/updates/0000; '
                 'touch -d tomorrow %s/info/web*' % (database, database, database))
        share.settle("share_local_change")
        expect_sides(share, {"conf": b"1", "2/conf": b"2"}, {"conf": b"0"})


@test(limit=90)
def a_received_edit_replaces_a_packages_rewrite_that_it_cannot_be_merged_with(base):
    """iptables-persistent saves the rules at each upgrade, under a line with the time."""
    with sharing(base, {"rules": b"# Monday\nold\n", "conf": LINES}) as share:
        share.settle()  # it has added its hooks
        run_dpkg(share, "sed -i s/Monday/Tuesday/ rules; sed -i s/1/packaged/ conf; echo here >key")
        share.settle("share_local_change")
        theirs = {"rules": b"# Friday\nnew\n", "conf": LINES.replace(b"5", b"there"), "key": b"there\n"}
        with stopped(share):
            fill(share.source, theirs)
        share.settle("share_conflict")
        merged = {**theirs, "conf": b"packaged\n2\n3\n4\nthere\n"}
        expect_sides(share, {**merged, "key": b"here\n"}, merged)
        expect_equal(saved(share, "rules"), [b"# Tuesday\nold\n"], "the copies")
        run_dpkg(share, "sed -i s/Friday/Saturday/ rules")
        share.settle("share_conflict", "share_local_change")
        put(share.source + "/next", b"# Sunday\nnewer\n")
        os.rename(share.source + "/next", share.source + "/rules")
        share.settle("share_conflict")
        expect_equal(sorted(saved(share, "rules")), [b"# Saturday\nnew\n", b"# Tuesday\nold\n"], "the copies")


@test(limit=90)
def a_publication_is_one_change_that_can_be_undone(base):
    with sharing(base, OLD) as share:
        since = int(read(base + "/a/.keelfs/revision"))
        with stopped(share):
            os.unlink(share.directory + "/gone/old")
            fill(share.directory, {"conf": b"edit\n", "new": b"1"})
        share.settle()
        listed = changes(share.node.endpoint, "/app", "--since", str(since))
        expect_equal([one["description"] for one in listed], ["changed conf; deleted gone/old; created new"], "the changes")
        share.run(rig.keelfs(), "--endpoints", share.node.endpoint, "undo", "/app", str(listed[0]["number"]), "--yes")
        share.settle()
        expect_sides(share, OLD)


@test(limit=90)
def the_list_of_paths_returns_after_an_undone_removal_of_the_source(base):
    fill(base + "/etc", {"default": b"0\n"})
    with sharing(base, OLD, DIRECTORY2=base + "/etc/default", SOURCE2=base + "/a/default") as share:
        subprocess.check_call(["rm", "-r", share.source])
        share.settle("share_lost_track")
        share.run(rig.keelfs(), "--endpoints", share.node.endpoint, "undo", "/app/",
                  str(changes(share.node.endpoint, "/app/")[0]["number"]), "--all-parts", "--yes")
        share.settle()
        expect_equal(os.getxattr(share.source, "user.keelfs-trial.paths"), b"web /app/ /default")


@test(limit=90)
def an_edit_does_not_continue_the_one_before_it(base):
    with sharing(base, OLD) as share:
        since = int(read(base + "/a/.keelfs/revision"))
        for files in {"a": b"1", "b": b"1"}, {"c": b"1"}:
            with stopped(share):
                fill(share.directory, files)
            share.settle()
            time.sleep(1.1)  # the pause that ends a change
        listed = changes(share.node.endpoint, "/app", "--since", str(since))
        expect_equal([(one["summary"], one["may_continue"]) for one in listed], [("created c", 0), ("created a, b", 0)])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
