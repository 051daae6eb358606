#!/usr/bin/env python3
"""What a running share does to its mount, without systemd."""

import contextlib
import os
import re

from harness import rig, tap
from harness.calls import put, read
from harness.shares import Share
from harness.tap import expect, expect_equal, test


@contextlib.contextmanager
def mounted(base):
    rig.need_root("a bind mount")
    with contextlib.closing(rig.Node(base=base, mounts=("a",))) as node:
        node.start()
        yield node.mounts[0]


@test(limit=90, needs=["strace", "unshare"])
def an_edit_makes_the_share_look_at_no_other_file(base):
    """Each look costs a distant mount several round trips."""
    with mounted(base) as root:
        for path in "app/conf", "app/neighbor", "app/sub/conf", "app/other/neighbor":
            os.makedirs(os.path.dirname(root + "/" + path), exist_ok=True)
            put(root + "/" + path, b"0")
        traced = ["strace", "-o", base + "/trace", "-e", "trace=%file"]
        with Share(base, root, root + "/app", base + "/etc", traced) as share:
            expect(share.starts(), share.output())
            tap.wait_until(lambda: len(re.findall(rb'"neighbor",.*O_PATH', read(base + "/trace"))) == 2, 30,
                           "the first check of the owners")
            start = len(read(base + "/trace"))
            for n, path in enumerate(("conf", "sub/conf") * 2, 1):
                put(root + "/app/" + path, b"%d" % n)
                share.reload("an edit of " + path)
            expect_equal(read(base + "/trace")[start:].count(b'"neighbor"'), 0, "the looks at other files")
            # The files of a directory that replaces another have no events of their own.
            os.mkdir(root + "/next")
            put(root + "/next/conf", b"new")
            os.rename(root + "/app/sub", root + "/previous")
            os.rename(root + "/next", root + "/app/sub")
            share.reload("the replacement of a directory")


@test(limit=60, needs=["unshare"])
def a_directory_that_links_to_its_source_is_only_watched(base):
    """A bind mount of the source on itself would refuse renames into it."""
    with mounted(base) as root:
        os.mkdir(root + "/app")
        os.symlink(root + "/app", base + "/etc")
        with Share(base, root, root + "/app", base + "/etc") as share:
            expect(share.starts(), share.output())
            seen = "/proc/%d/root%s" % (share.process.pid, root)
            put(seen + "/draft", b"new")
            os.rename(seen + "/draft", seen + "/app/conf")
            share.reload("a rename")


@test(limit=90, needs=["unshare"])
def an_edit_through_a_new_hard_link_changes_both_names(base):
    """The first name gets no event. With its old hash, the last edit would look like no change."""
    with mounted(base) as root:
        os.mkdir(root + "/app")
        conf, link = root + "/app/conf", root + "/app/link"
        put(conf, b"0")
        with Share(base, root, root + "/app", base + "/etc") as share:
            expect(share.starts(), share.output())
            steps = (put, conf, b"1"), (os.link, conf, link), (put, link, b"2"), (os.unlink, link), (put, conf, b"1")
            for step, *arguments in steps:
                step(*arguments)
                share.reload("%s%s" % (step.__name__, arguments))


@test(limit=90, needs=["unshare"], soak="waits for the share's periodic looks")
def a_linked_source_is_watched_again_after_its_replacement(base):
    """Its watches stay with the old directories, as they do with a detached mount, and get no event."""
    with mounted(base) as root:
        for top in "top", "next0", "next1":
            os.makedirs("%s/%s/app/sub" % (root, top))
            put("%s/%s/app/sub/conf" % (root, top), top.encode())
        os.symlink(root + "/top/app", base + "/etc")
        with Share(base, root, root + "/top/app", base + "/etc") as share:
            expect(share.starts(), share.output())
            for n, absence_s in enumerate((5, 0)):
                put(root + "/top/app/sub/conf", b"edit")
                share.reload("an edit")
                os.rename(root + "/top", "%s/old%d" % (root, n))
                tap.settle(absence_s)
                os.rename("%s/next%d" % (root, n), root + "/top")
                share.reload("an absence of %d s" % absence_s)


@test(limit=90, needs=["unshare"], soak="waits for a trial")
def only_its_own_verdict_is_restored(base):
    """After an undo, another machine can claim the same number. The two would overwrite each other for ever."""
    with mounted(base) as root:
        app, name, other = root + "/app", "user.keelfs-trial.1", b"stopped other 0 0 0 1 1"
        os.mkdir(app)
        with Share(base, root, app, base + "/etc", ["env", "TRIAL=yes"]) as share:
            expect(share.starts(), share.output())
            put(app + "/conf", b"0")
            share.reload("an edit")
            tap.wait_until(lambda: os.getxattr(app, name).startswith(b"good "), 30, "the verdict")
            os.setxattr(app, name, os.getxattr(app, name).replace(b"good", b"trying", 1))
            tap.wait_until(lambda: os.getxattr(app, name).startswith(b"good "), 30, "the restored verdict")
            os.setxattr(app, name, other)
            tap.settle(3)
            expect_equal(os.getxattr(app, name), other)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
