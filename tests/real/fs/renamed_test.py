#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real renamed on two nodes" tier=soak seconds=1800 args="--nodes"
"""A directory that was renamed on another mount has only its new name, while other processes walk through both.
Older kernels differ here: run it with tests/kernel/run, too."""

import collections
import multiprocessing
import os
import re

from harness import calls, cluster, tap
from harness.tap import expect_equal, test

ROUNDS = 1000 if tap.SOAK else 100
KERNEL = tuple(int(part) for part in re.findall(r"\d+", os.uname().release)[:2])


def walk(paths):
    while True:
        for path in paths:
            os.path.exists(path)


def check(a, b, names):
    for name in names:
        os.makedirs(os.path.dirname(a + name), exist_ok=True)
    os.mkdir(a + names[0])
    calls.put(a + names[0] + "/f", b"1")
    paths = [b + name + "/f" for name in names]
    walkers = [multiprocessing.Process(target=walk, args=(some,)) for some in (paths, paths[:1], paths[1:])]
    wrong = collections.Counter()
    for walker in walkers:
        walker.start()
    try:
        for n in range(ROUNDS):
            old, new = names[n % 2], names[1 - n % 2]
            os.rename(a + old, a + new)
            for what, name, wanted in (("old", old, "ENOENT"), ("new", new, "ok"))[::1 if n % 4 < 2 else -1]:
                got = calls.errno_of(os.stat, b + name + "/f")
                if got != wanted:
                    wrong["%s name: %s" % (what, got)] += 1
    finally:
        for walker in walkers:
            walker.kill()
            walker.join()
    if KERNEL < (6, 14):  # docs/internals/GUARANTEES.md, R3
        tap.note("the old name was found %d times in %d renames" % (wrong.pop("old name: ok", 0), ROUNDS))
    expect_equal(dict(wrong), {}, "wrong answers in %d renames" % ROUNDS)


@test(limit=900)
def within_one_directory(tree):
    check(*tree.fresh("within"), ["/one", "/two"])


@test(limit=900)
def between_directories(tree):
    check(*tree.fresh("between"), ["/p/one", "/q/two"])


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
