#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real stability" tier=ci seconds=300
"""Checks the promise of docs/reference/STABILITY.md against the names that the last release had."""

from pathlib import Path

import interfaces
from harness import ROOT, release, rig, tap
from harness.tap import expect, expect_equal, test

HEADER, *RELEASED = Path(ROOT, "tests/compat/interfaces.txt").read_text().splitlines()
# The changelog names each of these, with its upgrade step.
REMOVED = set()


@test()
def the_list_comes_from_the_last_release(_):
    expect_equal(HEADER.split()[-1], release.PREVIOUS, "the release of tests/compat/interfaces.txt")
    expect(REMOVED <= set(RELEASED), "REMOVED has names that %s lacks" % release.PREVIOUS)


@test(limit=240, needs=("ip", "unshare", "curl"))
def no_name_of_the_last_release_is_gone(_):
    rig.need_root("a network namespace")
    rig.need_fuse()
    gone = sorted(set(RELEASED) - REMOVED - interfaces.names())
    expect(not gone, "scripts may rely on these names of %s:\n%s" % (release.PREVIOUS, "\n".join(gone)))


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
