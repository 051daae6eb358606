#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_pause" tier=ci seconds=200
"""A paused share neither publishes nor installs anything, until a command ends the pause."""

import contextlib
import os
import shutil
import time

from harness import rig, tap
from harness.calls import put, read
from harness.member import Member
from harness.shares import Share
from harness.tap import expect, expect_equal, test


@contextlib.contextmanager
def paused(base):
    """Both sides have changed since the pause began."""
    rig.need_root("a share")
    os.mkdir(base + "/app")
    for name in "conf", "site", "cert":
        put(base + "/app/" + name, b"old\n")
    with Member(base=base, mounts=("a",)).serve_clients():
        with Share(base, base + "/a", base + "/a/app", base + "/app") as share:
            share.settle()
            put(share.records + "/paused", b"")
            share.settle()
            for path in share.directory + "/conf", share.directory + "/site", share.source + "/cert":
                put(path, b"new\n")
            share.settle()
            yield share


def words(top):
    return b" ".join(read(top + "/" + name).strip() for name in ("conf", "site", "cert")).decode()


def expect_files(share, local, shared):
    expect_equal((words(share.directory), words(share.source)), (local, shared), "the local and the shared files")


def is_paused(share):
    return share.field("change", "state") == "paused"


@test(limit=90)
def a_pause_outlasts_a_reboot_warns_and_ends_with_publish(base):
    with paused(base) as share:
        loads = share.loads()
        share.kill()
        shutil.rmtree(share.run_dir)
        os.mkdir(share.run_dir)
        share.spawn()
        for minutes, problems in (59, []), (61, ["share_paused"]):
            os.utime(share.records + "/paused", (0, time.time() - 60 * minutes))
            share.settle(*problems)
        expect(is_paused(share), "the share does not report its pause")
        expect_files(share, "new new old", "old old new")
        expect_equal(share.loads(), loads, "the reloads")
        expect_equal(share.order("publish"), [], "the problems")
        expect_files(share, "new new new", "new new new")
        put(share.directory + "/conf", b"later\n")
        share.settle()
        expect_files(share, "later new new", "later new new")


@test(limit=90)
def only_a_reset_that_drops_the_edits_ends_a_pause(base):
    with paused(base) as share:
        os.rename(share.source, share.source + ".away")
        share.order("reset")
        os.rename(share.source + ".away", share.source)
        share.settle()
        expect_files(share, "new new old", "old old new")
        expect_equal(share.order("reset"), [], "the problems")
        expect_files(share, "old old new", "old old new")
        put(share.directory + "/conf", b"later\n")
        share.settle()
        expect_files(share, "later old new", "later old new")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
