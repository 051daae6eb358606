#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real open_together" tier=quick seconds=400
"""Unrelated processes that have one file open on one mount. The expected results are those of a local disk, except that
a replacement is private and readers get committed values."""

import concurrent.futures
import contextlib
import multiprocessing
import os
import resource
import subprocess
import time
from os import O_APPEND, O_CREAT, O_RDONLY, O_RDWR, O_TRUNC, O_WRONLY, SEEK_END

from harness import calls, rig, tap
from harness.calls import put, read
from harness.tap import expect, expect_equal, test


class Process:
    """A child that makes one call at a time. Two of them are siblings, so neither inherits the other's descriptors."""

    def __init__(self):
        self.pool = concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
        self(os.getpid)

    def __call__(self, function, *arguments):
        return self.start(function, *arguments).result()

    def start(self, function, *arguments):
        return self.pool.submit(function, *arguments)


@contextlib.contextmanager
def siblings(tree, name, value, count=2):
    """Yields a file's path on both mounts, and the processes."""
    here, there = (directory + "/f" for directory in tree.fresh(name))
    processes = [Process() for _ in range(count)]
    if value is not None:
        put(here, value)
    try:
        yield (here, there, *processes)
    finally:
        for process in processes:
            process.pool.shutdown()


@test(plain=True)
def writers_see_each_others_writes_and_the_later_one_stays(tree):
    with siblings(tree, "later", b"0123456789") as (path, other, a, b):
        first, second = a(os.open, path, O_RDWR), b(os.open, path, O_RDWR)
        a(os.pwrite, first, b"aaaa", 8)
        expect_equal([b(os.pread, second, 20, 0), b(os.lseek, second, 0, SEEK_END), b(os.fstat, second).st_size],
                     [b"01234567aaaa", 12, 12])
        b(os.pwrite, second, b"bb", 9)
        b(os.close, second)
        expect_equal(read(other), b"01234567abba", "after the later writer's close")
        a(os.close, first)
        expect_equal(read(other), b"01234567abba", "after the earlier writer's close")


@test(plain=True)
def writers_that_take_turns_lose_no_update(tree):
    with siblings(tree, "turns", b"000 and the rest") as (path, other, *both):
        fds = [process(os.open, path, O_RDWR) for process in both]
        for turn in range(12):
            process, fd = both[turn % 2], fds[turn % 2]
            process(os.pwrite, fd, b"%03d" % (int(process(os.pread, fd, 3, 0)) + 1), 0)
            if turn % 3 != 0:
                process(os.fsync, fd)
        expect_equal(read(other), b"012 and the rest")


@test()
def fstat_keeps_a_remote_change_of_the_size_after_a_local_save(tree):
    for size in (50, 10000):
        with siblings(tree, "resized-%d" % size, b"." * 9000) as (path, other, a, b):
            editor = a(os.open, path, O_RDWR)
            a(os.write, editor, b"edit")
            os.truncate(other, size)
            fds = [b(os.open, path, mode) for mode in (O_WRONLY, O_RDONLY)]
            a(os.close, editor)
            expect_equal([b(os.fstat, fd).st_size for fd in fds], [size, size])


@test(plain=True)
def emptying_through_a_read_write_descriptor_is_shared(tree):
    with siblings(tree, "emptied", b"old pages") as (path, other, a, b):
        first = a(os.open, path, O_RDWR)
        a(os.ftruncate, first, 0)
        second = b(os.open, path, O_RDWR)
        b(os.pwrite, second, b"new", b(os.lseek, second, 0, SEEK_END))
        b(os.fsync, second)
        expect_equal([a(os.pread, first, 20, 0), read(other)], [b"new", b"new"])


@test(plain=True)
def an_fsync_saves_the_writes_of_other_processes(tree):
    with siblings(tree, "fsync", b"old") as (path, other, a, b):
        a(os.write, a(os.open, path, O_WRONLY), b"new")
        b(os.fsync, b(os.open, path, O_RDONLY))
        expect_equal(read(other), b"new")


@test()
def a_reader_gets_the_committed_value_during_edits_and_a_replacement(tree):
    with siblings(tree, "reader", b"old value") as (path, _, a, b):
        before, fd = calls.revision(tree.a), a(os.open, path, O_WRONLY | O_TRUNC)
        a(os.write, fd, b"new")
        b(os.open, path, O_RDWR)
        expect_equal(b(read, path), b"old value")
        a(os.close, fd)
        expect_equal([b(read, path), calls.revision(tree.a)], [b"new", before + 1])
        a(os.pwrite, a(os.open, path, O_RDWR), b"N", 0)
        seen = read(path)
        expect(seen == b"new" or read(tree.b + "/reader/f") == seen, "a reader saw an unpublished edit")


@test()
def a_replacement_keeps_later_appends_behind_its_contents(tree):
    with siblings(tree, "append", b"yesterday\n") as (path, other, a, b):
        log = a(os.open, path, O_WRONLY | O_TRUNC)
        a(os.write, log, b"one\n")
        notes = b(os.open, path, O_WRONLY | O_APPEND)
        b(os.write, notes, b"synced\n")
        b(os.fsync, notes)
        expect_equal(read(other), b"yesterday\nsynced\n", "the synced line")
        b(os.write, notes, b"not synced\n")
        a(os.write, log, b"two\n")
        a(os.close, log)
        b(os.close, notes)
        expect_equal(read(other), b"one\ntwo\nsynced\nnot synced\n")


@test(plain=True)
def an_earlier_write_does_not_undo_a_later_replacement(tree):
    for name, flags in (("edit", O_WRONLY), ("line", O_WRONLY | O_APPEND)):
        with siblings(tree, "undo-" + name, b"initial\n") as (path, other, a, b):
            fd = a(os.open, path, flags)
            a(os.write, fd, b"running, and longer\n")
            b(put, path, b"stopped\n")
            a(os.close, fd)
            expect_equal(read(other), b"stopped\n", name)


@test(plain=True)
def a_write_after_a_seek_to_the_end_follows_a_replacement(tree):
    with siblings(tree, "mailbox", b"old\n") as (path, other, a, b):
        first, second = a(os.open, path, O_WRONLY | O_TRUNC), b(os.open, path, O_RDWR)
        a(os.write, first, b"a long new line\n")
        b(os.lseek, second, 0, SEEK_END)
        for part in (b"From b", b"\n"):
            b(os.write, second, part)
        b(os.close, second)
        a(os.close, first)
        expect_equal(read(other), b"a long new line\nFrom b\n")


@test(plain=True)
def a_close_does_not_undo_a_later_synced_replacement(tree):
    with siblings(tree, "synced", b"old") as (path, other, a, b):
        first = a(os.open, path, O_WRONLY | O_TRUNC)
        a(os.write, first, b"first")
        second = b(os.open, path, O_WRONLY | O_TRUNC)
        b(os.write, second, b"second")
        b(os.fsync, second)
        b(os.close, second)
        a(os.close, first)
        expect_equal(read(other), b"second")


@test(plain=True)
def emptying_an_empty_file_undoes_an_open_replacement(tree):
    with siblings(tree, "undone", b"old") as (path, other, a, b):
        first = a(os.open, path, O_WRONLY | O_TRUNC)
        b(put, path, b"")
        a(os.write, first, b"first")
        second = b(os.open, path, O_WRONLY | O_TRUNC)
        a(os.close, first)
        b(os.close, second)
        expect_equal(read(other), b"")


@test()
def a_readers_seek_to_the_end_keeps_its_version_among_three(tree):
    with siblings(tree, "three", b"0123456789") as (path, _, a, b):
        reader = a(os.open, path, O_RDONLY)
        expect_equal(a(os.read, reader, 2), b"01")
        b(put, path, b"committed later")
        b(os.write, b(os.open, path, O_RDWR | O_APPEND), b", and unpublished")
        for _ in range(3):
            expect_equal([a(os.lseek, reader, 0, SEEK_END), a(os.pread, reader, 2, 5)], [10, b"56"])


@test()
def overlapping_rewrites_do_not_mix(tree):
    for name, value in (("full", b"old"), ("empty", b""), ("new", None)):
        with siblings(tree, "mix-" + name, value) as (path, other, a, b):
            first = a(os.open, path, O_WRONLY | O_CREAT | O_TRUNC)
            a(os.write, first, b"aa")
            second = b(os.open, path, O_WRONLY | O_CREAT | O_TRUNC)
            b(os.write, second, b"bbbbbb")
            a(os.write, first, b"aa")
            b(os.close, second)
            expect_equal(read(other), b"bbbbbb", name)
            a(os.close, first)
            expect_equal(read(other), b"aaaa", name)


@test(plain=True)
def a_new_file_is_not_read_as_empty_once_it_is_written(tree):
    with siblings(tree, "new", None) as (path, _, a, b):
        a(os.write, a(os.open, path, O_WRONLY | O_CREAT | O_TRUNC), b"222\n")
        expect_equal(b(read, path), b"222\n")


@test()
def a_writer_finishes_reading_a_value_that_was_replaced(tree):
    with siblings(tree, "pass", b"old value") as (path, _, a, b):
        fd = a(os.open, path, O_RDWR)
        expect_equal(a(os.read, fd, 4), b"old ")
        b(put, path, b"NEW CONTENTS")
        expect_equal([a(os.read, fd, 20), a(os.pread, fd, 20, 0)], [b"value", b"NEW CONTENTS"])


def become(uid):
    os.setresgid(uid, uid, uid)
    os.setresuid(uid, uid, uid)


@test()
def each_users_writes_get_a_revision_of_their_own(tree):
    rig.need_root("to change the user")
    with siblings(tree, "users", b"") as (path, other, a, b):
        fds = [process(os.open, path, O_WRONLY | O_APPEND) for process in (a, b)]
        b(become, 1000)
        a(os.write, fds[0], b"root\n")
        b(os.write, fds[1], b"user\n")
        expect(read(other).startswith(b"root\n"), "the first user's line was not published first")
        b(os.close, fds[1])
        expect_equal(read(other), b"root\nuser\n")


def repeat_until_removed(marker, step, path):
    results = set()
    while os.path.exists(marker):
        results.add(step(path))
    return results


def read_by_size(path):
    fd = os.open(path, O_RDONLY)
    try:
        return os.pread(fd, os.lseek(fd, 0, SEEK_END), 0)
    finally:
        os.close(fd)


def look_at_sizes(path):
    os.stat(path)
    read_by_size(path)


def ends_after_truncation(path, flags, turns):
    ends = set()
    for _ in range(turns):
        put(path, b"x" * 100)
        fd = os.open(path, flags)
        os.write(fd, b"y" * 10)
        if not flags & O_TRUNC:
            os.ftruncate(fd, 10)
        ends.update(os.lseek(fd, 0, SEEK_END) for _ in range(3))
        os.close(fd)
    return ends


@contextlib.contextmanager
def meanwhile(process, step, path):
    """Repeats the step in the process. The yielded set gets its results at the end."""
    marker, results = rig.directory() + "/running", set()
    put(marker, b"")
    future = process.start(repeat_until_removed, marker, step, path)
    try:
        yield results
    finally:
        os.unlink(marker)
        results |= future.result()


TURNS = 2000 if tap.SOAK else 40


@test(limit=120, plain=True)
def a_writers_seek_to_the_end_is_exact_whoever_reads(tree):
    with siblings(tree, "seek", b"x") as (path, _, a, b), meanwhile(b, look_at_sizes, path):
        for flags in (O_RDWR, O_WRONLY, O_WRONLY | O_TRUNC):
            expect_equal(a(ends_after_truncation, path, flags, TURNS), {10}, "flags %o" % flags)


def rewrite_in_parts(path, values, turns):
    for turn in range(turns):
        fd = os.open(path, O_WRONLY | O_TRUNC)
        for at in range(0, 100, 25):
            os.write(fd, values[turn % 2][at:at + 25])
        os.close(fd)


@test(limit=120)
def a_readers_seek_to_the_end_never_gets_a_replacements_size(tree):
    values = (b"a" * 100, b"b" * 100)
    with siblings(tree, "size", values[0], 3) as (path, _, a, b, c):
        with meanwhile(b, read_by_size, path) as seen, meanwhile(c, look_at_sizes, path):
            a(rewrite_in_parts, path, values, 2 * TURNS)
        expect_equal(seen - set(values), set(), "partial values")


def read_by_size_slowly(path):
    with open(path, "rb", buffering=0) as file:
        time.sleep(0.001)
        size = file.seek(0, SEEK_END)
        return size, os.pread(file.fileno(), size, 0)


@test(limit=120, soak="depends on a race")
def a_seek_to_the_end_is_exact_while_another_mount_changes_the_size(tree):
    """GNU tail reads only as much as its seek has reported."""
    values = (b"old", b"a longer value")
    with siblings(tree, "resize", values[0]) as (path, other, a, b):
        with meanwhile(a, read_by_size_slowly, path) as first, meanwhile(b, read_by_size_slowly, path) as second:
            for turn in range(TURNS):
                put(other, values[turn % 2])
        expect_equal(first | second, {(len(value), value) for value in values})


def put_with_many_descriptors(path, value):
    resource.setrlimit(resource.RLIMIT_NOFILE, (2100, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    for _ in range(2000):
        os.dup(2)
    put(path, value)


@test()
def a_process_with_2000_descriptors_commits_one_revision_at_its_close(tree):
    with siblings(tree, "busy", b"old") as (path, other, a, b):
        before = calls.revision(tree.a)
        a(put_with_many_descriptors, path, b"new")
        b(put_with_many_descriptors, path + "2", b"new")
        expect_equal([read(other), read(other + "2"), read(path + "2"), calls.revision(tree.a)], [b"new"] * 3 + [before + 2])


@test()
def process_1_reads_its_own_replacement(_):
    rig.need_root("for a pid namespace")
    base = rig.directory()
    script = """
        ip link set lo up; "$1" server --data-dir data --mount m >log 2>&1 &
        until grep -q 'ready to serve' log; do kill -0 $! || exit; sleep .05; done
        echo old >m/f; exec 3>m/f; echo new >&3; read -r own <m/f; echo $own; cat m/f; exec 3>&-; kill $!; wait"""
    os.mkdir(base + "/m")
    done = subprocess.run(["unshare", "--pid", "--net", "--fork", "--mount-proc", "--kill-child", "bash", "-c",
                           script, "bash", os.path.abspath(rig.keelfs())], cwd=base, stdout=subprocess.PIPE)
    expect_equal(done.stdout, b"new\nnew\n", read(base + "/log").decode())


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.TwoMounts("allow_other" if os.geteuid() == 0 else None))
