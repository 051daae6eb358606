#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real concurrent" tier=soak seconds=240
"""Several processes make random calls on a few names at once, through two mounts.

The differential test makes one call at a time. Here the order is unknown, so only what must hold in any order is checked."""

import contextlib
import errno
import os
import random
import shutil
import time

from harness import calls, inotify, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

WATCHED = ("p", "q")  # these two stay where they are
PROCESSES = 4
CALLS = 60  # of each process in one round
# The errors that a call may get when another process changes its names meanwhile. See guarantee R3 and
# FILESYSTEM.md for the last two.
RACES = {errno.ENOENT, errno.EEXIST, errno.ENOTEMPTY, errno.EINVAL, errno.ELOOP, errno.EISDIR, errno.ENOTDIR,
         errno.ESTALE, errno.EIO}
NAME_EVENTS = sum(inotify.MASKS[name] for name in ("CREATE", "DELETE", "MOVED_FROM", "MOVED_TO", "DELETE_SELF"))


def more(parser):
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--mount-options", default="")


def check_value(value):
    """Each value is one byte, repeated that many times. Only files named `v` are checked: they are never renamed, which
    would publish a truncation before its write, so that two writers mix as on a local disk."""
    expect(not value or value == value[:1] * value[0], "a mix of values: %r" % value)


def make_calls(root, seed):
    rng = random.Random(seed)

    def directory():
        return os.path.join(root, rng.choice(WATCHED), *rng.choices("ab", k=rng.choice((1, 1, 2))))

    def file(names="ffgavv"):
        return os.path.join(rng.choice((os.path.dirname(directory()), directory())), rng.choice(names))

    def save():
        size = rng.randrange(1, 100)
        with open(file(), "wb") as f:
            time.sleep(rng.choice((0, 0, 0.005)))
            f.write(bytes([size]) * size)

    actions = [save] * 4 + [lambda: os.mkdir(directory())] * 3 + [lambda: os.rename(directory(), directory())] * 2 + [
        lambda: os.rename(file("fga"), file("fga")), lambda: os.unlink(file()), lambda: shutil.rmtree(directory()),
        lambda: os.chmod(file(), 0o700), lambda: check_value(calls.read(file("v"))), lambda: os.listdir(directory())]
    for _ in range(CALLS):
        try:
            rng.choice(actions)()
        except OSError as error:
            if error.errno not in (*RACES, None):  # None: rmtree has noticed that its directory was replaced
                raise


def tree_of(root):
    return {os.path.join(folder, name)[len(root):]: name in files and calls.read(os.path.join(folder, name))
            for folder, folders, files in os.walk(root) for name in folders + files}


def copy_of(events):
    """The names that a watcher knows of; None if it got the notice of lost events."""
    names = set()
    for event in events:
        expect(event.name, "%s of %s, which was never removed" % (event, event.watch))
        if event.name == "%=events-lost":
            return None
        (names.add if event.kind.startswith(("CREATE", "MOVED_TO")) else names.discard)((event.watch, event.name))
    return names


def one_round(roots, seed):
    for path in "", *WATCHED:
        os.mkdir(os.path.join(roots[0], path))
    with contextlib.ExitStack() as stack:
        watchers = [stack.enter_context(contextlib.closing(inotify.Watcher())) for _ in roots]
        for root, watcher in zip(roots, watchers):
            for name in WATCHED:
                watcher.add(os.path.join(root, name), name, NAME_EVENTS)
        processes = [calls.in_child(make_calls, roots[i % 2], "%s/%d" % (seed, i)) for i in range(PROCESSES)]
        expect_equal(calls.join(*processes), 0, "processes that failed (see stderr)")

        def listed(root):
            return {(name, entry) for name in WATCHED for entry in os.listdir(os.path.join(root, name))}
        for root, watcher in zip(roots, watchers):
            def converged():
                watcher.quiet(0.01)
                return copy_of(watcher.seen) in (None, listed(root))
            try:
                tap.wait_until(converged, 5, "a right copy")
            except tap.Failure:
                wrong = copy_of(watcher.seen) ^ listed(root)
                expect(False, "round %s: the events on %s mislead about %s: %s"
                       % (seed, root, wrong, [e for e in watcher.seen if (e.watch, e.name) in wrong]))
    trees = [tree_of(root) for root in roots]
    expect_equal(trees[0], trees[1], "the two mounts after round %s" % seed)
    for path, value in trees[0].items():
        if path.endswith("/v"):
            check_value(value)
    shutil.rmtree(roots[0])


@test(limit=1 << 20, soak="the order of the calls differs in each run")
def mounts_agree_after_concurrent_calls(base):
    with Member(base, mount_options=("publish_idle=0," + OPTIONS.mount_options).rstrip(",")) as node:
        end, rounds = time.monotonic() + OPTIONS.seconds, 0
        try:
            while time.monotonic() < end:
                rounds += 1
                one_round([os.path.join(mount, str(rounds)) for mount in node.mounts], "%d/%d" % (tap.SEED, rounds))
        finally:
            tap.note("%d rounds" % rounds)
            expect(node.alive(), "the node has ended:\n%s" % node.output()[-9000:])
        expect_equal(node.stop(), 0, "exit status; the node said:\n%s\nand that" % node.output()[-9000:])


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__, more)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
