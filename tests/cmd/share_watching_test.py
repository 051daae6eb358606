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


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
