#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real splice" tier=quick seconds=240
"""Readers that use sendfile or splice, on both of the kernel's paths.

Linux 6.5 to 7.3 reads for these calls through the page cache. Other kernels send each read to the mount, as all kernels
do for a descriptor with O_DIRECT."""

import errno
import itertools
import os
import random
import socket
import subprocess

from harness import calls, cluster, tap
from harness.tap import expect, expect_equal, test

PATHS = {"default": 0, "direct": os.O_DIRECT}
ALL = 1 << 30


def opened(path, flags):
    return open(os.open(path, flags), "rb", 0)


def splice(fd, offset, size):
    """One call. An offset of None is the descriptor's position."""
    source, sink = os.pipe()
    with open(source, "rb", 0) as pipe, open(sink, "wb"):
        return pipe.read(os.splice(fd, sink, size, offset))


def sendfile(fd, offset, size):
    """One call. The socket takes less than the kernel has read, so the next call reads some bytes again."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
        ours.setblocking(False)
        count = os.sendfile(ours.fileno(), fd, offset, size)
        return theirs.recv(count, socket.MSG_WAITALL) if count else b""


def transfer(call, file, offset=0, size=ALL):
    data = b""
    while len(data) < size and (piece := call(file.fileno(), offset + len(data), size - len(data))):
        data += piece
    return data


def ways():
    """Yields a file name, a call, and the flags for open."""
    for call, path in itertools.product((sendfile, splice), PATHS):
        yield "/%s-%s" % (call.__name__, path), call, PATHS[path]


def expect_value(got, wanted, what):
    expect(got == wanted, "%s: %d bytes that are not the wanted %d" % (what, len(got), len(wanted)))


def values(*sizes):
    return map(random.Random(tap.SEED).randbytes, sizes)


@test(limit=60, plain=True)
def a_server_that_keeps_its_file_open_sends_what_stat_describes(tree):
    """As nginx with open_file_cache. Between the changes, some clients take only a part."""
    a, b = tree.fresh("server")
    for name, call, flags in ways():
        calls.put(a + name, b"first")
        with opened(b + name, flags) as file:
            expect_value(transfer(call, file, 0, 5), b"first", name)
            for number, value in enumerate(values(200_000, 300_000, 300_000, 70_000, 9, 0, 100_000, 5000, 200_000)):
                calls.put((a, b)[number % 2] + name, value)
                size = os.stat(b + name).st_size
                expect_value(transfer(call, file, 0, size), value, "%s, value %d" % (name, number))
                if number % 3 > 0:
                    start = size // 2 * (number % 3 - 1)
                    expect_value(transfer(call, file, start, size // 4), value[start:start + size // 4], name + ", a part")


@test(limit=60, plain=True)
def a_reader_that_begins_at_the_end_keeps_its_value(tree):
    a, b = tree.fresh("archive")
    old, new = values(9000, 7000)
    calls.put(a + "/f", old)
    with opened(b + "/f", os.O_DIRECT) as file:
        end = transfer(splice, file, 8000, 1000)
        calls.put(a + "/f", new)
        os.stat(b + "/f")
        expect_value(transfer(splice, file, 0, 8000) + end, old, "both parts")


@test(limit=60, plain=True)
def a_reader_follows_the_end_of_a_log(tree):
    a, b = tree.fresh("log")
    for (name, call, flags), by_name in itertools.product(ways(), (False, True)):
        log = b"." * 5000
        calls.put(a + name, log)
        with opened(b + name, flags) as file:
            expect_value(transfer(call, file, 4000, 1000), log[4000:], name)
            for line in values(10, 5000, 1, 70_000):
                with open(a + name, "ab") as writer:
                    writer.write(line)
                size = os.stat(b + name if by_name else file.fileno()).st_size
                expect_value(transfer(call, file, len(log), size - len(log)), line, "%s, by name: %s" % (name, by_name))
                log += line


@test(limit=60)
def a_transfer_gets_a_whole_value_during_a_rename_or_a_direct_rewrite(tree):
    a, b = tree.fresh("whole")
    old, new = values(200_000, 150_000)
    for (name, call, flags), mount, renames in itertools.product(ways(), (a, b), (True, False)):
        if not renames and not flags:
            continue
        calls.put(a + name, old)
        with opened(b + name, flags) as file:
            begun = call(file.fileno(), 0, 1000)
            subprocess.run(["sh", "-c", 'cat >"$0"', mount + name + ".new" * renames], input=new, check=True)
            if renames:
                os.rename(mount + name + ".new", mount + name)
            os.stat(b + name)
            expect_value(begun + transfer(call, file, len(begun)), old, "%s, renamed: %s" % (name, renames))


@test(limit=60)
def a_direct_transfer_gets_the_old_value_while_a_redirection_is_open(tree):
    a, _ = tree.fresh("redirection")
    calls.put(a + "/f", b"the old value")
    with subprocess.Popen(["sh", "-c", 'exec 3>"$0"; echo new >&3; echo; read x', a + "/f"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        writer.stdout.readline()
        for call in sendfile, splice:
            with opened(a + "/f", os.O_DIRECT) as file:
                expect_equal(transfer(call, file), b"the old value", call.__name__)


@test(plain=True)
def both_calls_write_a_file(tree):
    a, b = tree.fresh("write")
    value, = values(200_000)
    calls.put(a + "/source", value)
    for name, call, flags in ways():
        with opened(a + name, os.O_WRONLY | os.O_CREAT | flags) as file:
            if call is sendfile:
                with opened(b + "/source", flags) as source:
                    os.sendfile(file.fileno(), source.fileno(), 0, ALL)
            else:
                with subprocess.Popen(["cat", b + "/source"], stdout=subprocess.PIPE) as cat:
                    while os.splice(cat.stdout.fileno(), file.fileno(), ALL):
                        pass
        expect_value(calls.read(b + name), value, name)


def like_cat(fd, meanwhile=lambda: None):
    """The next bytes. The cat of uutils falls back to read after these errors, and ends if it gets no bytes."""
    os.fstat(fd)
    meanwhile()
    try:
        return splice(fd, None, 65536)
    except OSError as error:
        expect(error.errno in (errno.EINVAL, errno.EIO), error)  # Debian's Linux 7.3 replaces the mount's EINVAL
        return os.read(fd, 65536)


@test(limit=60)
def the_change_log_does_not_look_empty(tree):
    def follow():
        with opened(path, 0) as follower:
            expect_equal((os.stat(path).st_size, follower.seek(0, os.SEEK_END)), (0, 0), "the sizes")
    a, _ = tree.fresh("changes")
    for name, flags in itertools.product(("f", "%all"), PATHS.values()):
        path = tree.a + "/.keelfs/log/changes/" + name
        calls.put(a + "/f", b"")
        with opened(path, flags) as log:
            for value in b"one", b"x" * 9000, b"three":
                calls.put(a + "/f", value)
                line = b""
                while not line.endswith(b"\n"):
                    piece = like_cat(log.fileno(), lambda: expect_equal(calls.join(calls.in_child(follow)), 0))
                    expect(piece, "the log ended")
                    line += piece
                expect(b'"value":"%s"' % value in line, line)


@test(limit=20)
def a_transfer_does_not_wait_for_the_change_log(tree):
    """The kernel locks the pipe during the call, so its reader would not get the lines that are already in it."""
    a, _ = tree.fresh("waiting")
    calls.put(a + "/f", b"")
    for _, call, flags in ways():
        with opened(tree.a + "/.keelfs/log/waiting/f", flags) as log:
            source, sink = os.pipe()
            arguments = (log.fileno(), sink, 65536) if call is splice else (sink, log.fileno(), None, 65536)
            error = calls.errno_of(getattr(os, call.__name__), *arguments)
            expect(error in ("EINVAL", "EIO"), error)
            os.close(source)
            os.close(sink)


@test(limit=60, needs=("cat", "busybox"))
def cat_shows_the_change_log(tree):
    a, _ = tree.fresh("cat")
    for command in ["cat"], ["busybox", "cat"]:
        calls.put(a + "/f", b"one")
        path = "%s/.keelfs/log@%d/cat/f" % (tree.a, calls.revision(tree.a))
        with subprocess.Popen([*command, path], stdout=subprocess.PIPE) as cat:
            try:
                expect(b'"one"' in cat.stdout.readline(), "%s lacks the first change" % command)
                calls.put(a + "/f", b"two")
                expect(b'"two"' in cat.stdout.readline(), "%s lacks the second change" % command)
            finally:
                cat.terminate()


@test(limit=60)
def responses_and_status_files_do_not_look_empty(tree):
    control = tree.a + "/.keelfs/"
    for flags in PATHS.values():
        for name, request, start in ("txn", b"\nput /spliced 1\n\n\n", b"SUCCESS"), ("leases/grant", b"60\n", b""):
            with opened(control + name, os.O_RDWR | flags) as file:
                os.write(file.fileno(), request)
                os.close(os.open(control + name, os.O_WRONLY | os.O_TRUNC))
                response = like_cat(file.fileno())
                expect(response.startswith(start) and response.endswith(b"\n"), "%s: %r" % (name, response))
        with opened(control + "health", flags) as file:
            expect_equal(like_cat(file.fileno()), calls.read(control + "health"))


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
