#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real fresh on two nodes" tier=quick seconds=240 args="--nodes"
"""Every read on one member shows what was just acknowledged on another."""

import os
import stat

from harness import calls, cluster, tap
from harness.tap import expect_equal, note, test

ROUNDS = 15 if tap.SOAK else 5


def stale(name, ask):
    """Counts the results that differ from the expected ones."""
    wrong = [(n, got, wanted) for n in range(ROUNDS) for got, wanted in [ask(n)] if got != wanted]
    if wrong:
        note("%s: %d of %d, such as (round, answer, wanted) %r" % (name, len(wrong), ROUNDS, wrong[0]))
    return len(wrong)


def ask_all(questions):
    """Each case is a function of the round. It changes something on one member, and returns the other member's
    actual and expected results."""
    expect_equal(sum(stale(q.__name__, q) for q in questions), 0, "answers that were old")


@test(limit=120)
def files(tree):
    a, b = tree.fresh("files")
    calls.put(a + "/f", b"first")

    def size(n):
        calls.put(a + "/f", b"x" * (n % 7))
        return os.stat(b + "/f").st_size, n % 7

    def size_cut(n):
        calls.put(a + "/f", b"x" * 100)
        os.truncate(a + "/f", n)
        return os.stat(b + "/f").st_size, n

    def content(n):
        calls.put(a + "/f", b"%d" % n)
        return calls.read(b + "/f"), b"%d" % n

    def lines(_):
        calls.put(a + "/lines", b"1")
        for folder, line in ((b, b"2"), (a, b"3")):
            with open(folder + "/lines", "ab") as f:
                f.write(line)
        return calls.read(b + "/lines"), b"123"

    def revision(n):
        calls.put(a + "/f", b"%d" % n)
        return [calls.attribute(folder + "/f", "mod_revision") for folder in (b, a)]

    def link(n):
        os.symlink("to %d" % n, a + "/link %d" % n)
        return os.readlink(b + "/link %d" % n), "to %d" % n
    ask_all([size, size_cut, content, lines, revision, link])


@test(limit=120)
def attributes(tree):
    a, b = tree.fresh("attributes")
    calls.put(a + "/f", b"")
    os.mkdir(a + "/d")
    file, folder = os.open(b + "/f", os.O_RDONLY), os.open(b + "/d", os.O_RDONLY)

    def modes(n):
        os.chmod(a + "/f", 0o600 + n % 8)
        os.chmod(a + "/d", 0o700 + n % 8)
        return ([stat.S_IMODE(os.stat(at).st_mode) for at in (b + "/f", file, b + "/d", folder)],
                [0o600 + n % 8] * 2 + [0o700 + n % 8] * 2)

    def times(n):
        os.utime(a + "/f", (n, n))
        return os.stat(b + "/f").st_mtime, n

    def owners(n):
        os.chown(a + "/f", n, n + 1)
        status = os.stat(b + "/f")
        return (status.st_uid, status.st_gid), (n, n + 1)

    def others(n):
        os.setxattr(a + "/f", "user.n", b"%d" % n)
        return [os.getxattr(at, "user.n") for at in (b + "/f", file)], [b"%d" % n] * 2

    def others_names(n):
        os.setxattr(a + "/f", "user.%d" % n, b"1")
        there = "user.%d" % n in os.listxattr(b + "/f")
        os.removexattr(a + "/f", "user.%d" % n)
        return (there, "user.%d" % n in os.listxattr(b + "/f")), (True, False)
    ask_all([modes, times, owners, others, others_names])
    os.close(file)
    os.close(folder)


@test(limit=120)
def names(tree):
    a, b = tree.fresh("names")
    folder = os.open(b, os.O_RDONLY)

    def seen(name):
        """Checks by path, in a listing, and in a listing through a descriptor."""
        return os.path.exists(b + "/" + name), name in os.listdir(b), name in os.listdir(folder)

    def file(n):
        calls.put(a + "/f", b"%d" % n)
        there = seen("f")
        os.unlink(a + "/f")
        return there + seen("f"), (True,) * 3 + (False,) * 3

    def directory(_):
        os.mkdir(a + "/d")
        there = seen("d") + (calls.errno_of(os.mkdir, b + "/d"),)
        os.rmdir(a + "/d")
        return there + seen("d") + (calls.errno_of(os.rmdir, b + "/d"),), \
            (True,) * 3 + ("EEXIST",) + (False,) * 3 + ("ENOENT",)

    def moved(n):
        calls.put(a + "/old", b"%d" % n)
        os.rename(a + "/old", a + "/new")
        return (calls.read(b + "/new"),) + seen("old"), (b"%d" % n,) + (False,) * 3

    def times(n):
        calls.put(a + "/t%d" % n, b"1")
        return [os.stat(at).st_mtime_ns for at in (b, a)]
    ask_all([file, directory, moved, times])
    os.close(folder)


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
