#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real late_workers" tier=ci seconds=400
"""Programs get the right results although strace delays the mount's worker threads, as an overloaded machine does."""

import os
import subprocess

from harness import inotify, rig, tap, waits
from harness.calls import put, read
from harness.delays import delayed
from harness.member import Member
from harness.tap import expect, expect_equal, test


def member(base):
    rig.need_root("for tracing a running process")
    return Member(base, mount_options="publish_idle=0," + rig.PATIENT)


@test(limit=60, needs=("strace",))
def a_seek_to_the_end_waits_for_its_own_size(base):
    script = "import os; os.write(1, b'y' * 10); os.write(2, b'\\n'); os.read(0, 1); os._exit(os.lseek(1, 0, os.SEEK_END))"
    with member(base) as node:
        path = node.mounts[0] + "/f"
        put(path, b"x" * 100)
        with delayed(node, "statx", "1500ms:when=2"):
            with subprocess.Popen(["sh", "-c", 'exec /usr/bin/python3 -ISc "$1" >$0', path, script],
                                  stdin=subprocess.PIPE, stderr=subprocess.PIPE) as writer:
                writer.stderr.readline()
                expect_equal(os.stat(path).st_size, 100)
            expect_equal(writer.returncode, 10)


@test(limit=60, needs=("strace",), soak="the path walk must resume within 0.1 s")
def a_swapped_directory_keeps_its_name_and_its_watch(base):
    with member(base) as node:
        there, here = node.mounts
        watcher = inotify.Watcher()
        watcher.add(here)
        for name in "live", "stage":
            os.mkdir(there + "/" + name)
            expect(watcher.until(lambda event: event.name == name, 20), "no event for " + name)
            os.listdir(here + "/" + name)
        with delayed(node, "/^rename", "1s"):
            os.rename(there + "/live", there + "/previous")
            os.rename(there + "/stage", there + "/live")
            os.chdir(here + "/live")
            watcher.add(".")
            put(there + "/live/new", b"")
            expect(watcher.until(lambda event: event.name == "new", 20), "the watch is deaf")
        waits.for_value(lambda: os.readlink("/proc/self/cwd"), here + "/live", "the working directory")
        os.chdir("/")


def is_renaming(node):
    return b"rename" in read(node.base + "/trace")


@test(limit=60, needs=("strace",))
def a_new_directory_survives_the_late_replay_of_a_rename(base):
    """Linux 7.3 keeps a name whose lookup has failed, so run this with tests/kernel/run 6.12, too."""
    with member(base) as node:
        there, here = node.mounts
        watcher = inotify.Watcher()
        watcher.add(here)
        os.mkdir(there + "/work")
        expect(watcher.until(lambda event: event.name == "work", 20), "no event for the directory")
        os.listdir(here + "/work")
        with delayed(node, "/^rename", "600s"):
            os.rename(there + "/work", there + "/old")
            tap.wait_until(lambda: is_renaming(node), 20, "the replay")
            os.mkdir(here + "/work")
            os.chdir(here + "/work")
        expect(watcher.until(lambda event: event.name == "old", 20), "no event for the rename")
        name = os.readlink("/proc/self/cwd")
        os.chdir("/")
        expect_equal(name, here + "/work", "the working directory")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
