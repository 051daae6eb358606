#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real differential" tier=ci seconds=900 disk sanitize release=none args="--tap --calls 3000"
# test: "real differential cached" tier=quick seconds=600 disk release=none args="--tap --calls 800 --kernel-cache"
# test: "real differential processes" tier=ci seconds=600 disk release=none args="--tap --calls 2000 --processes"
# test: "real differential plain keys" tier=quick seconds=600 disk release=none
#   args="--tap --calls 1500 --plain-keys --aspects results,attributes,events"
# test: "real differential long" tier=soak seconds=1800 disk args="--tap --calls 30000"
# test: "real differential with several processes" tier=soak seconds=1800 disk args="--tap --calls 30000 --processes"
# test: "real differential delayed" tier=soak seconds=1800 disk args="--tap --calls 3000 --delay-ms 5"
# test: "real differential with the kernel cache" tier=soak seconds=1800 disk args="--tap --calls 20000 --kernel-cache"
# test: "real differential with plain keys" tier=soak seconds=1800 disk
#   args="--tap --calls 20000 --plain-keys --aspects results,attributes,events"
# test: "real differential with read leases" tier=soak seconds=1800 disk args="--tap --calls 5000 --delay-ms 5 --read-leases"
# test: "real differential regressions" tier=quick seconds=300 disk args="--tap --delay-ms 2 --replay {here}/regressions.txt"
# test: "real differential regressions of processes" tier=quick seconds=120 disk
#   args="--tap --processes --replay {here}/shared_regressions.txt"
"""Makes the same random calls on the mounts of a cluster and in a local directory, and reports the differences."""

import argparse
import collections
import functools
import random
import signal
import sys
import time

import sequence
import shared_calls
import shared_file
import shrinker
import subjects
from actors import Actors
from episode import Judge
from generator import Generator
from harness import tap

EPISODE_LENGTH = 40
PROGRESS_CALLS = 50_000


def random_episodes(judge, seed, calls, generator=Generator):
    number = 0
    while calls > 0:
        number += 1
        episode = judge.run(lambda model: generator(random.Random(f"{seed}/{number}"), model, EPISODE_LENGTH))
        calls -= len(episode.calls)
        yield episode


def explain(judge, episode, kind, options, say):
    say(f"\n# {kind}")
    if options.replay or not options.shrink_seconds:
        calls, detail = episode.calls[:episode.differences[kind][1]], episode.differences[kind][0]
        say(f"# {detail}")
    else:
        calls, detail, failures = shrinker.shrink(judge, episode, kind, options.shrink_seconds,
                                                  shared_calls.simpler if options.processes else shrinker.simpler)
        say(f"# {detail}\n# fails in {failures} of {shrinker.TRIALS} replays")
    say("\n".join(map(sequence.line, calls)))


def search(judge, episodes, options, say):
    """Prints the first example of each kind at once. Returns kind -> number of episodes that showed it."""
    counts = collections.Counter()
    start, calls, total, diverged = time.monotonic(), 0, 0, 0
    for episode in episodes:
        if (calls + len(episode.calls)) // PROGRESS_CALLS > calls // PROGRESS_CALLS:
            say(f"# {calls + len(episode.calls)} calls")
        calls, total, diverged = calls + len(episode.calls), total + 1, diverged + episode.diverged
        judge.known.update(episode.differences)
        for kind in [kind for kind in episode.differences if options.only in kind]:
            if kind not in counts and (options.keep_going or options.replay or not counts):
                explain(judge, episode, kind, options, say)
            counts[kind] += 1
        if counts and not options.keep_going:
            break
    seconds = time.monotonic() - start
    say(f"\n# seed {options.seed}: {calls} calls in {seconds:.1f} s, {calls / seconds:.0f} calls/s; "
        f"{total} episodes, {diverged} ended early")
    for kind in sorted(counts):
        say(f"# {counts[kind]:6}  {kind}")
    return counts


def aspects(text):
    if not set(text.split(",")) <= set(sequence.ASPECTS):
        raise argparse.ArgumentTypeError("choose from " + ",".join(sequence.ASPECTS))
    return text.split(",")


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--seed", type=int, default=tap.SEED, help="seed the calls (default: $SEED, or 1)")
    add("--calls", type=int, default=10_000, help="stop after this many calls")
    add("--delay-ms", type=float, default=0, help="delay the traffic of the follower and of `keelfs mount`")
    add("--read-leases", action="store_true", help="start the members with read leases")
    add("--kernel-cache", action="store_true", help="have the members lease every name to the kernel before each call")
    add("--plain-keys", action="store_true", help="mount with keys=plain, and use one mount and temporary names")
    add("--processes", action="store_true", help="make the calls in several processes, on one file of one mount")
    add("--mount-options", help="add these options to every mount")
    add("--aspects", type=aspects, default=sequence.ASPECTS, help="compare only these: " + ",".join(sequence.ASPECTS))
    add("--only", default="", metavar="TEXT", help="report only the kinds of difference that contain TEXT")
    add("--keep-going", action="store_true", help="count the differences by kind, and shrink one example of each")
    add("--shrink-seconds", type=float, default=20, help="limit the time for shrinking one example; 0 prints it whole")
    add("--replay", type=argparse.FileType(), metavar="FILE", help="run the sequences in FILE (- is standard input)")
    add("--repeat", type=int, default=1, help="run the replayed sequences up to this many times")
    add("--local", metavar="DIRECTORY", help="put the local directory here (default: $TMPDIR, or /tmp)")
    add("--self-check", action="store_true", help="compare with a second local directory instead of a cluster")
    add("--tap", action="store_true", help="print TAP")
    options = parser.parse_args()
    try:
        is_valid = shared_calls.is_valid if options.processes else sequence.is_valid
        options.sequences = sequence.parse_all(options.replay.read(), is_valid) if options.replay else None
    except ValueError as error:
        parser.error(str(error))
    return options


def main():
    options = parse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    actors = Actors() if options.processes else None
    if actors:  # otherwise a slow machine would publish replacements
        options.mount_options = ",".join(filter(None, ("publish_idle=0", options.mount_options)))
    tap.start_clock()
    subject = subjects.Directory(options.local) if options.self_check else \
        subjects.KeelfsMounts(options.delay_ms, options.read_leases, options.mount_options, options.kernel_cache,
                              options.plain_keys)

    def say(text):
        print("\n".join(row if not options.tap or row[:1] == "#" else "# " + row for row in text.split("\n")), flush=True)
    try:
        if options.tap:
            print("TAP version 13\n1..1")
        reference = subjects.Directory(options.local)
        judge = shared_file.Judge(reference, subject, actors) if actors else Judge(reference, subject, options.aspects)
        generator = shared_calls.generate if actors else functools.partial(Generator, plain_keys=options.plain_keys)
        episodes = (judge.run(lambda _: calls) for calls in options.sequences * options.repeat) if options.replay else \
            random_episodes(judge, options.seed, options.calls, generator)
        found = search(judge, episodes, options, say)
        if options.kernel_cache and not options.self_check:
            say(f"# leases revoked: {subject.revocations()}")
            tap.expect(found or options.replay or min(subject.revocations().values()) >= options.calls // 100,
                       "the kernel's cache was hardly used")
    finally:
        subject.close()
    if options.tap:
        print(f"{'not ok' if found else 'ok'} 1 - the mounts behave like a local directory")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
