#!/usr/bin/env -S PYTHONPATH=tests python3
"""Builds earlier releases from the repository's history, for tests and benchmarks.

usage: build_releases.py [--cache DIRECTORY] [VERSION...]

Prints the path of each binary. Without a version, it builds the previous
release, or all with KEELFS_SOAK=1. The binaries are kept outside the checkout,
so a machine builds each once."""

import argparse
import sys

from harness import tap
from harness.release import COMMITS, PREVIOUS, Unavailable, build, default_cache


def main() -> None:
    parser = argparse.ArgumentParser(usage=argparse.SUPPRESS, description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cache", help="where the binaries are kept (default: %s)" % default_cache())
    parser.add_argument("versions", nargs="*", metavar="VERSION", help=", ".join(COMMITS))
    options = parser.parse_args()
    if not set(options.versions) <= set(COMMITS):
        parser.error("the versions are " + ", ".join(COMMITS))
    try:
        for version in options.versions or (COMMITS if tap.LONG else [PREVIOUS]):
            print(build(version, cache=options.cache))
    except Unavailable as reason:
        print("1..0 # SKIP %s" % reason)
    except RuntimeError as reason:
        sys.exit("cannot build the release: %s" % reason)


if __name__ == "__main__":
    main()
