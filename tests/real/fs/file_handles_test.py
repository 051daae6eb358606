#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real file_handles" tier=quick seconds=120
"""A handle of name_to_handle_at(2) stays valid for as long as its file exists."""

import ctypes
import os
import sys

from harness import handover, tap
from harness.calls import errno_of, put
from harness.mount_rig import MountRig, rig_of_its_own
from harness.tap import expect_equal, test

MODES = {"remote": "", "serializable": "consistency=serializable", "noopen": "ro,consistency=serializable,noopen"}
AT_FDCWD, MS_REMOUNT = -100, 32
libc = ctypes.CDLL(None, use_errno=True)


def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def handle_of(path):
    if os.geteuid() != 0:
        raise tap.Skip("only root may open file handles")
    handle = ctypes.create_string_buffer((128).to_bytes(4, sys.byteorder), 136)
    checked(libc.name_to_handle_at(AT_FDCWD, path.encode(), handle, ctypes.byref(ctypes.c_int()), 0))
    return handle


def evict(root):
    """A remount empties the kernel's cache of this one filesystem."""
    checked(libc.mount(None, root.encode(), None, MS_REMOUNT | os.ST_NOSUID | os.ST_NODEV, None))


def reopen(root, handle, how=os.O_RDONLY):
    evict(root)
    top = os.open(root, os.O_RDONLY)
    try:
        return checked(libc.open_by_handle_at(top, handle, how))
    finally:
        os.close(top)


def contents(root, handle):
    with open(reopen(root, handle), "rb") as f:
        return f.read()


def path_of(root, handle):
    fd = reopen(root, handle)
    try:
        return os.readlink(f"/proc/self/fd/{fd}")
    finally:
        os.close(fd)


@test(limit=90)
def handles_follow_renames_and_end_with_the_file(site):
    for mount in "own", *MODES:
        root, name = site.roots[mount], site.fresh()
        there = site.roots["member"] + name
        site.ctl("put", name + "/a/b/key", "by the API")
        put(there + "/a/b/file", b"by a mount")
        site.fresh()  # waits for all mounts
        key, file, directory = (handle_of(f"{root}{name}/a/b/{leaf}") for leaf in ("key", "file", ""))
        expect_equal((contents(root, key), contents(root, file)), (b"by the API", b"by a mount"), mount)
        expect_equal(path_of(root, directory), f"{root}{name}/a/b")
        evict(root)
        os.rename(there + "/a/b/file", there + "/a/b/key")
        os.rename(there + "/a", there + "/z")
        site.fresh()
        expect_equal(contents(root, file), b"by a mount", mount)
        tap.wait_until(lambda: path_of(root, directory) == f"{root}{name}/z/b", 10, "the directory's new path")
        tap.wait_until(lambda: errno_of(contents, root, key) == "ESTALE", 10, "the end of the replaced file")


@test()
def an_open_by_handle_gets_the_newest_value_beside_an_older_descriptor(site):
    for root in site.roots["own"], site.roots["remote"]:
        name = site.fresh() + "/f"
        site.ctl("put", name, "old")
        handle = handle_of(root + name)
        with open(root + name):
            site.ctl("put", name, "newer")
            expect_equal(contents(root, handle), b"newer", root)


@test()
def a_handle_that_was_taken_beside_an_older_inode_finds_its_own_file(site):
    root, name = site.roots["noopen"], site.fresh()
    for leaf in "ab":
        site.ctl("put", f"{name}/{leaf}", leaf)
    site.fresh()
    with open(f"{root}{name}/a") as old:
        site.ctl("put", name + "/a", "new")
        tap.wait_until(lambda: os.stat(old.name).st_size == 3, 10, "the new value")
        handle = handle_of(old.name)
    expect_equal(contents(root, handle), b"new")


@test(limit=120)
def a_handle_is_valid_on_other_mounts_and_after_a_reload(_):
    with rig_of_its_own({"remote": ""}) as site:
        root = site.roots["own"]
        for i in range(6):  # more keys than one page of the scan
            put(root + "/.keelfs/txn", b"\n" + b"".join(b"put /k%d-%d v\n" % (i, k) for k in range(100)) + b"\n\n")
        expect_equal(sum(name[0] == "k" for name in os.listdir(root)), 600, "keys")
        put(root + "/last", b"one")
        handle = handle_of(root + "/last")
        with open(reopen(site.roots["remote"], handle, os.O_WRONLY | os.O_APPEND), "wb") as f:
            f.write(b" two")
        evict(root)
        handover.hand_over(site.server)
        expect_equal(contents(root, handle), b"one two")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: MountRig(MODES))
