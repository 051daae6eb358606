#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real page_race on two nodes" tier=soak seconds=900 args="--nodes"
"""Readers of the page cache race appends and rewrites. On a local disk they only get bytes that were written.

The races depend on scheduling, so this program runs in the soak. RACE_SECONDS is the duration of each race."""

import contextlib
import itertools
import mmap
import multiprocessing
import os
import random
import tempfile
import time

from harness import cluster, tap
from harness.calls import put, read
from harness.mapper import need_shared_mappings
from harness.tap import expect, expect_equal, test

SECONDS = float(os.environ.get("RACE_SECONDS", "5"))
TAIL = 2000  # the number of bytes that a reader takes from the end of the file


def rounds(pause=0):
    end = time.monotonic() + SECONDS
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        yield number
        time.sleep(random.random() * pause)


def line(number):
    return b"%d %d %s\n" % (os.getpid(), number, b"x" * random.randrange(40 if number % 4 else 3000))


# --- writers and bystanders ---

def append_and_close(path):
    for number in rounds(0.004):
        with open(path, "ab", 0) as f:
            f.write(line(number))


def append_and_sync(path):
    with open(path, "ab", 0) as f:
        for number in rounds(0.004):
            f.write(line(number))
            if number % 3 == 0:
                os.fsync(f.fileno())


def write_and_sync(path):
    with open(path, "r+b", 0) as f:
        f.seek(0, os.SEEK_END)
        for number in rounds(0.002):
            f.write(line(number))
            if number % 3 == 0:
                os.fsync(f.fileno())


def append_bytes(path):
    with open(path, "ab", 0) as f:
        for _ in rounds(0.001):
            f.write(b"x" * random.randrange(1, 30))
            os.fsync(f.fileno())


def rewrite(path):
    for _ in rounds(0.004):
        put(path, b"." * random.randrange(2000, 10000))


def rewrite_in_parts(path):
    for _ in rounds(0.004):
        with open(path, "wb", 0) as f:
            for _ in range(random.randrange(1, 6)):
                f.write(b"." * random.randrange(1, random.choice((3000, 90000))))
                time.sleep(random.random() * 0.001)


def look_and_touch(path):
    for number in rounds(0.002):
        os.stat(path)
        os.listdir(os.path.dirname(path))
        if number % 10 == 0:
            os.chmod(path, 0o644)
        with open(path, "rb", 0) as f:
            f.seek(0, os.SEEK_END)


# --- readers of a log, which yield (offset, expected size, bytes) ---

def send(fd, offset, size):
    with open(os.memfd_create("sent"), "rb") as out:
        return os.pread(out.fileno(), os.sendfile(out.fileno(), fd, offset, size), 0)


def follow(path):
    offset = 0
    with open(path, "rb", 0) as f:
        for _ in rounds(0.0001):
            data = send(f.fileno(), offset, 1 << 20)
            yield offset, len(data), data
            offset += max(len(data) - 10, 0)


def serve(path):
    for _ in rounds(0.001):
        with open(path, "rb", 0) as f:
            offset = os.fstat(f.fileno()).st_size - TAIL
            yield offset, TAIL, send(f.fileno(), offset, TAIL)


def send_tail(path):
    with open(path, "rb", 0) as f:
        for _ in rounds(0.001):
            offset = os.fstat(f.fileno()).st_size - TAIL
            yield offset, TAIL, send(f.fileno(), offset, TAIL)


def remap(path):
    with open(path, "rb", 0) as f:
        for _ in rounds(0.001):
            with mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_READ) as m:
                yield len(m) - TAIL, TAIL, m[-TAIL:]


# --- readers up to the end of the file, which yield (size, number of zeros) ---

def send_all(path):
    for _ in rounds(0.001):
        with open(path, "rb", 0) as f:
            data = send(f.fileno(), 0, 1 << 20)
            yield len(data), data.count(0)


def send_again(path):
    with open(path, "rb", 0) as f:
        for _ in rounds(0.001):
            data = send(f.fileno(), 0, 1 << 20)
            yield len(data), data.count(0)


def send_rest(path):
    """The file grows between the open and the first page read."""
    for _ in rounds(0.001):
        with open(path, "rb", 0) as f:
            offset = max(os.fstat(f.fileno()).st_size - TAIL, 0)
            time.sleep(random.random() * 0.002)
            data = send(f.fileno(), offset, 1 << 20)
            yield offset + len(data), data.count(0)


def run(*jobs):
    """Runs each (function, path) in a process. Returns what they yield, each with its function's name."""
    started, results = [], []
    for function, path in jobs:
        ours, theirs = multiprocessing.Pipe()
        process = multiprocessing.Process(target=lambda: theirs.send(set(function(path) or ())))
        process.start()
        theirs.close()
        started.append((function.__name__, process, ours))
    for name, process, pipe in started:
        with contextlib.suppress(EOFError):
            results += [(name, *result) for result in pipe.recv()]
        process.join()
    expect_equal([(name, p.exitcode) for name, p, _ in started if p.exitcode != 0], [], "failed processes")
    return results


def race(here, *writers, readers=(follow, serve, remap, send_tail)):
    need_shared_mappings()
    put(here + "/log", b"." * TAIL)
    jobs = [*writers, *((function, here) for function in (*readers, look_and_touch))]
    results = run(*((function, directory + "/log") for function, directory in jobs))
    final = read(here + "/log")
    wrong = [(name, offset, size, len(data), data.count(0), data[-30:]) for name, offset, size, data in results
             if data != final[offset:offset + size]]
    print("# %d reads, %d lines" % (len(results), final.count(b"\n")))
    expect(len(results) > 10 and 0 not in final, "the readers saw the log grow, and it has no zeros")
    expect(not wrong, "%d wrong (reader, offset, size, received, zeros, end): %r" % (len(wrong), wrong[:5]))


def race_for_zeros(here, *writers, readers=(send_all, send_all, send_again), allowed_share=0):
    put(here + "/page", b".")
    jobs = [*writers, *((function, here) for function in (*readers, look_and_touch))]
    results = run(*((function, directory + "/page") for function, directory in jobs))
    wrong = [result for result in results if result[2] > 0]
    print("# %d different reads, %d with zeros" % (len(results), len(wrong)))
    expect(len(results) > 10, "the readers saw the file change")
    expect(len(wrong) <= allowed_share * len(results), "%d wrong (reader, size, zeros): %r" % (len(wrong), wrong[:5]))


@test(limit=600)
def a_local_disk_passes(_tree):
    with tempfile.TemporaryDirectory() as a:
        race_for_zeros(a, (rewrite, a))
        race(a, (append_and_close, a), (append_and_sync, a))


@test(limit=600)
def appends_from_another_machine(tree):
    a, b = tree.fresh("remote")
    race(a, (append_and_close, b), (append_and_sync, b))


@test(limit=600)
def appends_from_this_machine(tree):
    a, _ = tree.fresh("local")
    race(a, (append_and_close, a), (append_and_sync, a), (append_and_sync, a))


@test(limit=600)
def appends_from_both_machines(tree):
    a, b = tree.fresh("both")
    race(a, (append_and_close, a), (append_and_sync, a), (append_and_sync, b))


@test(limit=600)
def writes_at_the_end(tree):
    a, _ = tree.fresh("writes")
    race(a, (write_and_sync, a))


@test(limit=600)
def readers_that_keep_no_descriptor(tree):
    a, b = tree.fresh("reopened")
    race(a, (append_and_close, a), (append_and_close, b), readers=(serve, serve))


@test(limit=600)
def appends_that_race_the_first_page_read(tree):
    a, b = tree.fresh("first-read")
    race_for_zeros(a, (append_bytes, b), readers=(send_rest,))
    race_for_zeros(a, (append_bytes, b), (append_and_close, a), readers=(send_rest,))


@test(limit=600)
def rewrites_from_another_machine(tree):
    a, b = tree.fresh("remote-rewrites")
    race_for_zeros(a, (rewrite, b))


@test(limit=600)
def rewrites_from_this_machine(tree):
    a, _ = tree.fresh("local-rewrites")
    race_for_zeros(a, (rewrite, a))


@test(limit=600)
def rewrites_in_parts_from_another_machine(tree):
    a, b = tree.fresh("remote-parts")
    race_for_zeros(a, (rewrite_in_parts, b))


@test(limit=600)
def rewrites_in_parts_from_both_machines_rarely_send_zeros(tree):
    """A stated limit (MAPPINGS.md); fs/file/size/short_read.c has the cause. Without its delay, a tenth have zeros."""
    a, b = tree.fresh("both-rewrites")
    race_for_zeros(a, (rewrite_in_parts, a), (rewrite_in_parts, b), allowed_share=0.04)


@test(limit=600)
def rewrites_for_readers_that_keep_no_descriptor(tree):
    a, b = tree.fresh("reopened-rewrites")
    race_for_zeros(a, (rewrite, a), (rewrite, b), readers=(send_all, send_all))


@test(limit=600)
def an_open_after_a_remote_rewrite_gets_the_whole_file(tree):
    a, b = tree.fresh("whole")

    def check(path):
        for _ in rounds():
            put(b + "/f", value := b"." * random.randrange(100000))
            fd = os.open(path, os.O_RDONLY)  # open() would call fstat, which also sets the kernel's size
            yield len(value), len(send(fd, 0, 1 << 20))
            os.close(fd)

    put(b + "/f", b"")
    os.link(b + "/f", b + "/g")
    results = run((check, a + "/f"), (send_all, a + "/f"), (send_all, a + "/g"))
    expect_equal([(size, sent) for name, size, sent in results if name == "check" and sent != size], [], "short files")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
