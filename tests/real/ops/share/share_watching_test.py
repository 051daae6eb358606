#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "cmd share_watching" tier=ci seconds=300
"""What a running share notices, and what that costs, without systemd."""

import contextlib
import os
import re
import signal
import time

from harness import cached, handover, release, remote, rig, tap
from harness.calls import put, read, read_or_none, revision
from harness.member import Member, standalone
from harness.shares import Share
from harness.tap import expect, expect_equal, test

TRACE = "/traces/share"  # beside the shared directory, each line would be an event


@contextlib.contextmanager
def mounted(base):
    rig.need_root("a share")
    with contextlib.closing(Member(base=base, mounts=("a",))) as node:
        node.start()
        yield node.mounts[0]


def fill(top, *paths):
    for path in paths:
        os.makedirs(os.path.dirname(top + "/" + path), exist_ok=True)
        put(top + "/" + path, b"0")


def traced(base, calls="%file,%process"):
    """With -y, each line has the whole path."""
    os.mkdir(os.path.dirname(base + TRACE))
    return ["strace", "-f", "-y", "-o", base + TRACE, "-e", "trace=" + calls]


def calls_since(base, start, pattern):
    return [line for line in read(base + TRACE)[start:].decode().splitlines() if re.search(pattern, line)]


@test(limit=90, needs=["strace"])
def an_edit_makes_the_share_look_at_no_other_shared_file(base):
    """Each look costs a distant mount several round trips."""
    with mounted(base) as root:
        fill(root, "app/conf", "app/neighbor", "app/sub/conf", "app/other/neighbor")
        with Share(base, root, root + "/app", base + "/etc", traced(base)) as share:
            share.settle()
            share.settle()  # the first check of the owners is over
            start, looks = len(read(base + TRACE)), re.escape(root) + "/app.*neighbor"
            expect(calls_since(base, 0, looks), "the trace shows no look")
            for n, (top, path) in enumerate(((t, p) for t in (share.source, share.directory) for p in ("conf", "sub/conf")), 1):
                put(top + "/" + path, b"%d" % n)
                share.reload("an edit of %s/%s" % (top, path))
                expect_equal((share.read(path), read(share.source + "/" + path)), (b"%d" % n,) * 2)
            expect_equal(calls_since(base, start, looks), [], "the looks at other files")
            # The files of a directory that replaces another have no events of their own.
            fill(root, "next/new")
            os.rename(root + "/app/sub", root + "/previous")
            os.rename(root + "/next", root + "/app/sub")
            share.reload("the replacement of a directory")
            expect_equal(os.listdir(share.directory + "/sub"), ["new"])


@test(limit=90, needs=["strace"])
def a_join_looks_at_no_directory_of_root_singly(base):
    """The check of the owners must still find a key without an account."""
    with mounted(base) as root:
        fill(root, "app/sites/one/conf", "app/sites/two/conf", "app/tls/old/key")
        os.chmod(root + "/app/sites/two", 0o2775)
        os.chown(root + "/app/tls/old/key", 54321, 0)
        os.chmod(root + "/app/tls/old/key", 0o600)
        with Share(base, root, root + "/app", base + "/etc", traced(base)) as share:
            share.order("wait")
            tap.wait_until(lambda: "tls/old/key is private" in share.field("findings"), 30, "the check of the owners")
            expect_equal(os.stat(share.directory + "/sites/two").st_mode, 0o42775)
            expect_equal(calls_since(base, 0, re.escape(root) + r'/app/sites/\w+>, ""'), [], "the looks at directories")


@test(limit=90, needs=["strace"])
def an_idle_share_does_nothing_and_its_restart_reads_no_shared_file(base):
    with mounted(base) as root:
        fill(base + "/etc", "conf", "sub/conf")
        with Share(base, root, root + "/app", base + "/etc", traced(base)) as share:
            for _ in range(2):
                share.settle()
            at = revision(root)
            share.kill()
            share.spawn()
            share.settle()
            expect_equal(calls_since(base, 0, re.escape(root) + r"/app.*conf\b"), [], "the looks at shared files")

            def is_idle():
                """Reading the counter causes requests too."""
                start = len(read(base + TRACE))
                counts = [cached.figures(root)["requests_total"] for _ in range(3)]
                tap.settle(2.5)  # longer than any of its polls
                more = cached.figures(root)["requests_total"] - counts[2]
                return not calls_since(base, start, "") and more <= counts[2] - counts[1]
            tap.wait_until(is_idle, 20, "a time without a request, a process or a look at a file")
            expect_equal((revision(root), share.loads()), (at, []), "the revision and the loads")


@test(limit=120)
def a_share_on_a_remote_mount_sees_its_own_first_copy(base):
    """That mount's log can lag behind its revision, as it does in every fourth run here."""
    with standalone(base=base) as server:
        with remote.Remote(base, server.endpoint, "remote", rig.PATIENT) as mount:
            for n in range(12):
                fill(base, "etc%d/conf" % n)
                with Share(base, mount.root, "%s/app%d" % (mount.root, n), "%s/etc%d" % (base, n)) as share:
                    expect(share.starts(), share.output())
                    share.settle()


@test(limit=120)
def a_share_follows_a_mount_of_the_previous_release_and_its_upgrade(base):
    """An installation restarts the shares before the member."""
    rig.need_root("a share")
    program = base + "/keelfs"
    os.symlink(release.build(), program)
    with Member(base=base, mounts=("a",), binary=program) as member:
        root = member.mounts[0]
        fill(root, "app/conf")
        with Share(base, root, root + "/app", base + "/etc") as share:
            def expect_arrival(text):
                share.settle()
                tap.settle(2.5)  # so that only the change can start the next round
                put(root + "/app/conf", text)
                share.reload("an edit on the mount")
                expect_equal(share.read("conf"), text)

            expect_arrival(b"before the upgrade")
            os.unlink(program)
            os.symlink(rig.keelfs(), program)
            handover.hand_over(member)
            expect_arrival(b"after the upgrade")


@test(limit=60)
def a_source_that_vanishes_right_after_its_first_copy_is_reported(base):
    """Its log cannot be opened before the copy, nor after the removal."""
    with mounted(base) as root:
        fill(base + "/etc", "conf")
        with Share(base, root, root + "/app", base + "/etc") as share:
            expect(share.starts(), share.output())
            share.settle()
            os.rename(root + "/app", root + "/gone")
            tap.wait_until(share.problems, 15, "a problem")
            expect("missing or empty in the cluster" in share.field("findings"), share.field("findings"))
            os.rename(root + "/gone", root + "/app")
            tap.wait_until(lambda: not share.problems(), 15, "the end of the problem")
            expect_equal(share.read("conf"), b"0")


@test(limit=60)
def a_directory_that_links_to_its_source_is_refused(base):
    """Its service would depend on the mount."""
    with mounted(base) as root:
        fill(root, "app/conf")
        os.symlink(root + "/app", base + "/etc")
        with Share(base, root, root + "/app", base + "/etc") as share:
            expect(not share.starts() and "replace a link to the mount by a copy" in share.output(), share.output())
        expect_equal((os.listdir(root + "/app"), read(root + "/app/conf")), (["conf"], b"0"))


def edit_through_a_hard_link(base, side):
    """The first name gets no event. With its old hash, the last edit would look like no change."""
    with mounted(base) as root:
        fill(root, "app/conf")
        with Share(base, root, root + "/app", base + "/etc") as share:
            share.settle()
            conf, link = (getattr(share, side) + name for name in ("/conf", "/link"))
            steps = (os.link, conf, link), (put, link, b"1"), (os.unlink, link), (put, conf, b"0")
            for step, *arguments in steps:
                step(*arguments)
                share.reload("%s%s" % (step.__name__, arguments))
                for name in "conf", "link":
                    expect_equal(share.read(name), read_or_none(share.source + "/" + name), name)
            expect_equal(share.loads()[-4:], ["0", "1", "1", "0"], "the loads")


@test(limit=90)
def an_edit_through_a_new_hard_link_changes_both_names(base):
    edit_through_a_hard_link(base, "directory")


@test(limit=90)
def an_edit_through_a_new_hard_link_on_the_mount_changes_both_names(base):
    edit_through_a_hard_link(base, "source")


@test(limit=90)
def an_edit_without_an_event_voids_the_trial_of_another_one(base):
    """inotify reports nothing about a write through a link that is made and removed outside the share."""
    top = base + "/etc/app"
    fill(top, "conf", "sub/hidden")
    with mounted(base) as root, Share(base, root, root + "/app", top) as share:
        share.settle()
        put(share.place + "/gate", b"")
        put(top + "/conf", b"new")
        tap.wait_until(lambda: share.loads() == ["new"], 30, "the reload")
        os.link(top + "/sub/hidden", base + "/link")
        put(base + "/link", b"unseen")
        os.unlink(base + "/link")
        os.unlink(share.place + "/gate")
        tap.wait_until(lambda: read(share.source + "/conf") == b"new", 30, "the publication")
        expect_equal((read(share.source + "/sub/hidden"), share.loads()), (b"unseen", ["new", "new"]))


@test(limit=120)
def an_overflow_of_inotifys_queue_hides_no_edit(base):
    top = base + "/etc/app"
    fill(top, "conf", "sub/old", "sub/gone")
    with mounted(base) as root, Share(base, root, root + "/app", top) as share:
        share.settle()
        for name in "a.dpkg-new", "b.dpkg-new":
            put(top + "/" + name, b"")
        time.sleep(2)  # a round follows the order, and would find the edits without any event
        os.kill(share.process.pid, signal.SIGSTOP)
        for i in range(int(read("/proc/sys/fs/inotify/max_queued_events")) + 1):
            os.utime(top + "/%s.dpkg-new" % "ab"[i % 2])  # the share ignores these names
        for name in "old", "new":
            put(top + "/sub/" + name, b"late")
        os.unlink(top + "/sub/gone")
        os.kill(share.process.pid, signal.SIGCONT)
        share.reload("the lost events")
        expect_equal({name: read(share.source + "/sub/" + name) for name in os.listdir(share.source + "/sub")},
                     {"old": b"late", "new": b"late"})


def replace_the_parent(base, side, quiet_s):
    """The watches stay with the old directories, as they do with a detached mount, and get no event."""
    with mounted(base) as root:
        fill(root, "top/app/sub/conf")
        os.mkdir(base + "/top")
        with Share(base, root, root + "/top/app", base + "/top/app") as share:
            share.settle()
            top = os.path.dirname(getattr(share, side))
            fill(top + ".next", "app/sub/conf", "app/new")
            tap.settle(quiet_s)
            os.rename(top, top + ".old")
            os.rename(top + ".next", top)
            if side == "directory":
                tap.wait_until(share.problems, 15, "the loss of track")
                expect_equal(share.order("publish"), [], "the problems after publishing")
            share.reload("the replacement of " + top)
            put(top + "/app/sub/conf", b"edit")
            share.reload("an edit")
            expect_equal((share.read("sub/conf"), read(share.source + "/sub/conf")), (b"edit",) * 2)


@test(limit=90)
def the_source_is_watched_again_after_the_replacement_of_its_parent(base):
    replace_the_parent(base, "source", 0)


@test(limit=90, soak="waits until the share is idle")
def the_directory_is_watched_again_after_the_replacement_of_its_parent(base):
    replace_the_parent(base, "directory", 13)


@test(limit=90, soak="waits for a trial")
def another_machines_verdict_is_not_overwritten(base):
    """After an undo, another machine can claim the same number. The two would overwrite each other for ever."""
    with mounted(base) as root:
        app, other = root + "/app", b"stopped other 0 0 0 1 1"
        fill(base + "/etc", "conf")
        with Share(base, root, app, base + "/etc", TRIAL="yes") as share:
            share.settle()
            put(base + "/etc/conf", b"1")
            share.reload("an edit")
            name, = (name for name in os.listxattr(app) if re.fullmatch(r"user\.keelfs-trial\.\d+", name))
            expect(os.getxattr(app, name).startswith(b"good "), os.getxattr(app, name))
            os.setxattr(app, name, os.getxattr(app, name).replace(b"good", b"trying", 1))
            tap.wait_until(lambda: not os.getxattr(app, name).startswith(b"trying "), 30, "the end of its own stale claim")
            os.setxattr(app, name, other)
            share.settle()
            expect_equal(os.getxattr(app, name), other)


@test(limit=120, needs=["strace"])
def a_changed_file_and_its_directory_are_synced_before_it_is_published(base):
    """Otherwise a power cut could empty a file that is a base, and the damage would count as an edit."""
    top = base + "/etc/app"
    fill(top, *("sub/%d" % i for i in range(150)))

    def syncs_since(start):
        """Returns the call and the path of each sync of the local files, up to the first rename on the mount."""
        text = re.split(r"renameat2\(\d+<%s/" % re.escape(root), read(base + TRACE)[start:].decode())[0]
        return set(re.findall(r"(fsync|syncfs)\(\d+<(%s[^>]*)>" % re.escape(top), text))

    with mounted(base) as root, Share(base, root, root + "/app", top, traced(base, "fsync,syncfs,renameat2")) as share:
        share.settle()
        expect_equal(syncs_since(0), {("syncfs", top)}, "the syncs of the first scan")
        for _ in range(2):  # a rewrite with the same contents can be lost too
            start = len(read(base + TRACE))
            put(top + "/sub/7", b"new")
            share.settle()
            expect_equal(syncs_since(start), {("fsync", top + "/sub"), ("fsync", top + "/sub/7")}, "the syncs")
            expect_equal(read(share.source + "/sub/7"), b"new", "the shared file")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
