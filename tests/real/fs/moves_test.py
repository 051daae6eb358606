#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real moves" tier=quick seconds=240
"""Directories that another mount moves while this one uses them. Each test runs in both directions between a member's
mount and a remote one. Keys that are put over the API make directories without marker keys."""

import contextlib
import os
import time

from harness import calls, remote, rig, tap
from harness.member import standalone
from harness.tap import expect_equal, test


def directions(base):
    """Yields the mount that uses a fresh directory, the mount that moves things in it, and a function that puts a key."""
    server = standalone(base=base, arguments=["--mount", base + "/own", "--mount-options", rig.PATIENT])
    os.mkdir(base + "/own")
    other = remote.Remote(base, server.endpoint, "other", rig.PATIENT)
    for process in server, other:
        process.start()
    for name, here, there in ("/1/", base + "/own", other.root), ("/2/", other.root, base + "/own"):
        os.mkdir(here + name)
        yield here + name, there + name, lambda key, value: remote.run("--endpoints", server.endpoint, "put", name + key, value)
        os.chdir("/")
    expect_equal([remote.end(process) for process in (other, server)], [0, 0], "exit statuses")


def files(root):
    return {os.path.join(folder, name)[len(root):]: calls.read(os.path.join(folder, name))
            for folder, _, names in os.walk(root) for name in names}


def wait_for_cwd(path):
    def is_there():
        with contextlib.suppress(FileNotFoundError):
            return os.getcwd() == path
    tap.wait_until(is_there, 10, "getcwd() to return " + path)


@test(limit=60)
def moving_the_only_subdirectory_does_not_move_its_parent(base):
    """The old parent has no key afterwards, and the new one had none before."""
    for here, there, put in directions(base):
        put("p/d/k", "1")
        put("q/z", "1")
        os.unlink(there + "q/z")
        with open(here + "p/new", "wb", buffering=0) as new:
            new.write(b"2")
            os.rename(there + "p/d", there + "q/d")
            os.stat(here + "q/d")
        expect_equal(files(there), {"q/d/k": b"1", "p/new": b"2"})


@test(limit=120)
def a_directory_that_moves_away_while_it_is_replaced_still_shows_its_files(base):
    """Either rename may come first. The open descriptor keeps the directory's inode in the kernel."""
    def move_away(top, moment):
        calls.sleep_until(moment)
        os.rename(top + "t", top + "u")

    for here, there, _ in directions(base):
        for number in range(40):
            top, moment = "%d/" % number, time.monotonic() + 0.03
            for name in "", "s", "t":
                os.mkdir(here + top + name)
            held = os.open(here + top + "t", os.O_RDONLY)
            other = calls.in_child(move_away, there + top, moment)
            calls.sleep_until(moment + (number - 10) / 10000)
            os.rename(here + top + "s", here + top + "t")
            expect_equal(calls.join(other), 0, "failures of the other rename")
            calls.put(there + top + "u/f", b"1")
            expect_equal(os.listdir(here + top + "u"), ["f"], "the files in " + top + "u")
            os.close(held)


@test(limit=60)
def an_exchange_without_marker_keys_takes_new_files_and_processes_along(base):
    for here, there, put in directions(base):
        put("d/s/k", "d")
        put("e/s/k", "e")
        put("e/f", "other")
        os.chdir(here + "d/s")
        with open(here + "d/f", "wb", buffering=0) as new:
            new.write(b"new")
            calls.rename2(there + "d", there + "e", calls.RENAME_EXCHANGE)
            expect_equal(calls.read("k"), b"d", "the file in the working directory")
        expect_equal(files(there), {"e/s/k": b"d", "e/f": b"new", "d/s/k": b"e", "d/f": b"other"})
        wait_for_cwd(here + "e/s")


@test(limit=60)
def an_exchange_keeps_directories_that_have_no_key_for_a_moment(base):
    """The two share no key's name, so all keys of one leave before those of the other arrive."""
    for here, there, put in directions(base):
        for name, swapper in ("own/", here), ("other/", there):
            put(name + "d/s/k", "d")
            put(name + "e/s/f", "e")
            held = [os.open(here + name + path, os.O_RDONLY) for path in ("d", "d/s", "e", "e/s")]
            os.chdir(here + name + "d/s")
            calls.rename2(swapper + name + "d", swapper + name + "e", calls.RENAME_EXCHANGE)
            expect_equal([os.listdir(fd) for fd in held], [["s"], ["k"], ["s"], ["f"]], "the open directories")
            calls.put("new", b"new")
            expect_equal(files(there + name), {"e/s/k": b"d", "e/s/new": b"new", "d/s/f": b"e"})
            wait_for_cwd(here + name + "e/s")
            for fd in held:
                os.close(fd)


@test(limit=60)
def a_new_file_follows_its_directory_in_an_exchange_with_a_parents_only_file(base):
    for here, there, put in directions(base):
        put("t/p/d/f", "1")
        put("t/q/e", "2")
        here, there = here + "t/", there + "t/"  # no replay has shown q to the kernel
        with open(here + "p/d/new", "wb", buffering=0) as new:
            new.write(b"new")
            calls.rename2(there + "p/d", there + "q/e", calls.RENAME_EXCHANGE)
        expect_equal(files(there), {"p/d": b"2", "q/e/f": b"1", "q/e/new": b"new"})


@test(limit=120)
def getcwd_works_although_the_old_name_was_looked_up_during_the_move(base):
    """That lookup makes the kernel drop the directory's name, which may be the new one by then."""
    for here, there, _ in directions(base):
        for n in range(300 if tap.SOAK else 20):
            old, new = f"old{n}", f"new{n}"
            for name in old, new:
                os.mkdir(here + name)
            os.chdir(here + old)
            calls.rename2(there + old, there + new, calls.RENAME_EXCHANGE if n % 2 else 0)
            os.path.exists(here + old)
            wait_for_cwd(here + new)


@test(limit=60)
def changes_that_were_compacted_end_the_old_directory_and_fail_writes(base):
    """The mount receives only the result of `mv spool done; mkdir spool; mv log log.1`."""
    server = standalone(base=base)
    mount = remote.Remote(base, server.endpoint, "m", rig.PATIENT)
    for process in server, mount:
        process.start()
    os.mkdir(mount.root + "/spool")
    calls.put(mount.root + "/log", b"old")
    spool, log = os.open(mount.root + "/spool", os.O_RDONLY), os.open(mount.root + "/log", os.O_WRONLY | os.O_APPEND)
    server.stop()
    elsewhere = standalone(base=base)
    other = remote.Remote(base, elsewhere.endpoint, "other", rig.PATIENT)
    for process in elsewhere, other:
        process.start()
    os.rename(other.root + "/spool", other.root + "/done")
    os.mkdir(other.root + "/spool")
    os.rename(other.root + "/log", other.root + "/log.1")
    calls.put(other.root + "/last", b"")
    remote.run("--endpoints", elsewhere.endpoint, "compaction", str(calls.revision(other.root)))
    expect_equal([remote.end(process) for process in (other, elsewhere)], [0, 0], "exit statuses")
    server.start()
    expect_equal(sorted(os.listdir(mount.root)), ["done", "last", "log.1", "spool"])
    expect_equal(calls.errno_of(os.mkdir, "job", dir_fd=spool), "ENOENT", "mkdir in the old directory")
    calls.errno_of(os.write, log, b"new")
    expect_equal(calls.errno_of(os.close, log), "EIO", "close of the renamed file")
    os.close(spool)
    expect_equal([remote.end(process) for process in (mount, server)], [0, 0], "exit statuses")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
