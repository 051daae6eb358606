#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real views on two nodes" tier=ci seconds=400 args="--nodes"
# test: "real views" tier=quick seconds=240
"""Ordinary programs, which know nothing of revisions,
behave on a mount as they do on a local disk."""

import os
import subprocess
import sys
import time

from harness import calls, cluster, inotify, rig, scripts, tap, waits
from harness.tap import expect, expect_equal, test


@test(limit=200)
def programs_do_what_they_do_on_a_local_disk(tree):
    a, b = tree.fresh("scripts")
    local = rig.directory()
    for name, script in scripts.SCRIPTS.items():
        wanted = scripts.run(script, os.path.join(local, name))
        expect_equal(scripts.run(script, os.path.join(a, name)), wanted, name)
        there = os.path.join(b, name)
        expect_equal({f: calls.read(os.path.join(there, f)) for f in sorted(os.listdir(there))}, wanted[2],
                     name + ", on the other mount")


@test()
def a_descriptor_that_is_reread_shows_the_newest_value(tree):
    a, b = tree.fresh("anew")
    calls.put(a + "/f", b"old")
    fd = os.open(b + "/f", os.O_RDONLY)
    expect_equal(os.read(fd, 100), b"old")
    for value in (b"new", b"", b"newest"):
        calls.put(a + "/f", value)
        os.lseek(fd, 0, 0)
        expect_equal(os.read(fd, 100), value, "after a seek to the beginning")
    calls.put(a + "/g", b"another")
    os.rename(a + "/g", a + "/f")
    expect_equal(os.pread(fd, 100, 0), b"newest", "after another was renamed over it")
    os.close(fd)


@test(limit=60)
def a_reader_at_the_end_sees_earlier_appends(tree):
    a, b = tree.fresh("on")
    calls.put(a + "/f", b"")
    out = os.open(a + "/f", os.O_WRONLY | os.O_APPEND)
    with open(b + "/f", "rb", buffering=0) as reader:
        expect_equal(reader.read(100), b"", "of an empty file")
        for number in range(100):
            line = b"line %d\n" % number
            os.write(out, line)
            os.fsync(out)
            expect_equal(reader.read(100), line, "what was synced before")
            expect_equal(reader.read(100), b"", "at the end")
    os.close(out)


@test(limit=60, soak="paced by the clock")
def followers_see_a_log_grow_and_emptied(tree):
    """Three lines a second, which never pause; copytruncate; rotation by rename."""
    a, b = tree.fresh("log")
    out = rig.directory() + "/out"
    writer = subprocess.Popen(["bash", "-c", """
        exec >> log; for i in $(seq 12); do echo line $i; sleep .3; done; sleep 2
        cp log log.1; : > log; sleep 1.5; echo emptied; sleep 1.5
        mv log log.2; exec >> log; echo rotated; sleep 2.5"""], cwd=a)
    tap.wait_until(lambda: os.path.exists(b + "/log"), 5, "the log on the other mount")
    with open(out, "wb") as to:
        tail = subprocess.Popen(["tail", "-n", "+1", "-F", b + "/log"], stdout=to, stderr=subprocess.DEVNULL)
    try:
        time.sleep(2.5)
        expect(b"line 3\n" in calls.read(out), "a log that is written without a pause appears")
        writer.wait(40 * tap.SLOW)
        wanted = b"".join(b"line %d\n" % n for n in range(1, 13)) + b"emptied\nrotated\n"
        # tail looks at the name again after five seconds without a change.
        tap.wait_until(lambda: calls.read(out) == wanted, 15, "all lines, once")
    finally:
        tail.kill()
        tail.wait()


@test()
def a_writer_and_its_descendants_see_unpublished_writes(tree):
    a, b = tree.fresh("family")
    calls.put(a + "/f", b"old")
    before = os.open(a + "/f", os.O_RDONLY)
    fd = os.open(a + "/f", os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"draft")
    expect_equal(os.pread(before, 100, 0), b"draft", "through a descriptor that was there before")
    expect_equal(os.stat(a + "/f").st_size, 5, "stat")
    expect_equal(subprocess.run(["cat", a + "/f"], stdout=subprocess.PIPE).stdout, b"draft", "a child")
    expect_equal(calls.read(b + "/f"), b"old", "everybody else")
    os.close(fd)
    expect_equal(calls.read(b + "/f"), b"draft", "after the close")
    os.close(before)


@test()
def a_child_uses_what_it_inherited(tree):
    a, _ = tree.fresh("inherits")
    calls.put(a + "/f", b"0123456789")
    fd = os.open(a + "/f", os.O_RDWR)
    os.unlink(a + "/f")
    os.write(fd, b"ab")
    size = subprocess.run(["stat", "-L", "-c", "%s", "/dev/fd/%d" % fd], pass_fds=[fd], stdout=subprocess.PIPE).stdout
    expect_equal(size, b"10\n", "stat by a child")
    os.lseek(fd, 0, 0)
    expect_equal(subprocess.run(["cat"], stdin=fd, stdout=subprocess.PIPE).stdout, b"ab23456789", "cat by a child")
    os.close(fd)


@test()
def exec_closes_a_close_on_exec_descriptor(tree):
    """The kernel closes it in execve(), under a lock. Reading many of that process's files in /proc blocks until
    the close is answered."""
    a, b = tree.fresh("starts")
    fd = os.open(a + "/f", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
    for number in range(20):
        os.write(fd, b"%d " % number)
        os.waitpid(os.posix_spawn("/bin/true", ["true"], {}), 0)
    os.close(fd)
    expect_equal(calls.read(b + "/f"), b"".join(b"%d " % n for n in range(20)), "after the close")


@test()
def a_partial_write_never_replaces_a_good_value(tree):
    a, b = tree.fresh("parts")
    big = rig.directory() + "/big"
    with open(big, "wb") as f:
        f.write(b"x" * 70000000)
    calls.put(a + "/f", b"good")
    expect(subprocess.run(["cp", big, a + "/f"], stderr=subprocess.DEVNULL).returncode != 0, "more than --max-value-bytes fit")
    expect_equal(calls.read(b + "/f"), b"good", "after a copy that did not fit")
    child = subprocess.Popen(["bash", "-c", "exec > f; printf part; exec sleep 600"], cwd=a)
    waits.for_sleep(child.pid, "nanosleep")
    child.kill()
    child.wait()
    expect_equal(calls.read(b + "/f"), b"good", "after a writer was killed")
    child = subprocess.Popen(["bash", "-c", "exec > f; echo line; exec sleep 600"], cwd=a)
    waits.for_sleep(child.pid, "nanosleep")
    child.terminate()
    child.wait()
    tap.wait_until(lambda: calls.read(b + "/f") == b"line\n", 2, "lines are whole")


@test()
def a_file_is_created_in_every_access_mode(tree):
    a, b = tree.fresh("made")
    fd = os.open(a + "/f", os.O_RDONLY | os.O_CREAT, 0o644)
    number = os.fstat(fd).st_ino
    os.close(fd)
    expect_equal(os.stat(b + "/f").st_ino, number, "its number on the other mount")
    os.utime(a + "/f", (5, 5))
    calls.put(a + "/f", b"")
    tap.wait_until(lambda: os.stat(b + "/f").st_mtime != 5, 10, "a new mtime after O_TRUNC, as on a local disk")


@test()
def stat_shows_no_size_of_another_process_that_rewrites_the_file(tree):
    """While a truncation extends the kernel's size, Linux 7.3 reports that size. So no replay may truncate."""
    a, _ = tree.fresh("sizes")
    calls.put(a + "/f", b"old value")
    watcher = inotify.Watcher()
    watcher.add(a)
    fd = os.open(a + "/f", os.O_RDONLY)
    os.pread(fd, 1, 0)
    writer = subprocess.Popen([sys.executable, "-c", "for _ in range(600):\n with open('f', 'w') as f: f.write('new')"], cwd=a)
    by_name, by_descriptor = set(), set()
    while writer.poll() is None:
        by_name.add(os.stat(a + "/f").st_size)
        by_descriptor.add(os.fstat(fd).st_size)
    os.close(fd)
    watcher.close()
    expect_equal(writer.returncode, 0, "the writer's status")
    expect_equal(by_name - {9, 3}, set(), "sizes of no committed value")
    expect_equal(by_descriptor, {9}, "the size of the value that is being read")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
