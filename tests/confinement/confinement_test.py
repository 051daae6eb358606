#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement" tier=ci seconds=900 disk
"""A user who is confined to one prefix sends valid requests, and can neither change nor learn anything outside it."""

import os
import random
import sys
import time

import checks
import floods
from api_user import Coverage
from episode import Episode, Finding
from harness import rig, tap
from harness.tap import expect, test

STEPS = {"writer": 200, "reader": 100, "local": 120}
SOAK_FACTOR = 4


def explore(user, options, more=()):
    """Returns the coverage of a whole run, or None if only some steps were run."""
    steps = list(range(*options.steps or [STEPS[user] * (SOAK_FACTOR if tap.SOAK else 1)]))
    left, findings, coverage = steps + list(more), 0, Coverage()
    while left and (options.keep_going or not findings):
        with Episode(user, tap.SEED, options, coverage) as episode:
            episode.start()
            first = left[0]
            try:
                while left:
                    step = left.pop(0)
                    (episode.run_flood if step in more else episode.run_step)(step)
            except Finding as finding:
                findings += 1
                tap.note("SEED=%d, %d members, user %s, step %s (of a deployment that began at step %s)\n%s\n%s\n " % (
                    tap.SEED, options.members, user, step, first, "\n".join("  " + line for line in episode.sent[-6:]), finding))
    expect(not findings, "%d findings with SEED=%d" % (findings, tap.SEED))
    tap.note("accepted requests: " + ", ".join("%s %d" % pair for pair in sorted(coverage.accepted.items()) if pair[1]))
    return None if options.steps else coverage


def expect_accepted(coverage, methods):
    """A generator whose requests are all refused would find nothing."""
    missing = [method for method in methods.split() if coverage and not coverage.accepted[method]]
    expect(not missing, "no request was accepted for %s" % missing)


@test(limit=900)
def a_user_who_may_write_one_prefix_is_confined(options):
    coverage = explore("writer", options)
    expect_accepted(coverage, "KV/Range KV/Put KV/DeleteRange KV/Txn Mount/Range Mount/Txn Lease/LeaseGrant Lease/LeaseRevoke")
    if coverage and tap.SEED == 1:
        tap.expect_equal(coverage.unsent_fields(), [], "fields that no request had")


@test(limit=900)
def a_user_who_may_read_one_prefix_is_confined_and_bounded(options):
    coverage = explore("reader", options, floods.FLOODS)
    expect_accepted(coverage, "KV/Range KV/Put KV/DeleteRange Mount/Range Lease/LeaseGrant")


@test(limit=900)
def an_unprivileged_local_user_is_confined(options):
    rig.need_root("acting as another user")
    expect_accepted(explore("local", options), "read write list follow setxattr")


class Surroundings(rig.NoNode):
    def __init__(self, options):
        super().__init__()
        self.options = options

    def ensure(self):
        super().ensure()
        os.chmod(self.base, 0o755)
        self.options.base = self.base

    def arguments(self):
        return (self.options,)


def add_options(parser):
    parser.add_argument("--minutes", type=float, help="run fresh seeds for this long")
    parser.add_argument("--members", type=int, default=3 if tap.SOAK else 1, help="start this many members")
    parser.add_argument("--steps", type=int, nargs=2, metavar=("FIRST", "END"), help="run only these steps")
    parser.add_argument("--check", action="append", choices=checks.NAMES, help="apply only this check; may be repeated")
    parser.add_argument("--keep-going", action="store_true", help="continue after a finding, on a new deployment")


def main():
    options = tap.parse(__doc__, add_options)
    os.umask(0o022)
    surroundings = Surroundings(options)
    if not options.minutes:
        return tap.run(options, surroundings)
    end, failed = time.monotonic() + 60 * options.minutes, 0
    while time.monotonic() < end and (options.keep_going or not failed):
        tap.SEED = random.SystemRandom().randrange(2, 1 << 31)
        tap.note("SEED=%d" % tap.SEED)
        failed += tap.run(options, surroundings)
    return failed


if __name__ == "__main__":
    sys.exit(1 if main() else 0)
