#!/usr/bin/env python3
"""line_coverage.py BUILD: prints the share of each folder's lines that have run, and lists the others in a file."""

import collections
import json
import pathlib
import subprocess
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]


def counts(build):
    """Maps each of the product's files to how often each of its lines has run."""
    found = collections.defaultdict(collections.Counter)
    output = subprocess.run(["gcov", "--json-format", "--stdout", *build.rglob("*.gcno")], cwd=build, check=True,
                            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True).stdout
    for unit in output.splitlines():
        for file in json.loads(unit)["files"]:
            path = (build / file["file"]).resolve()
            if path.is_relative_to(TOP) and not any(map(path.is_relative_to, (build, TOP / "tests", TOP / "bench"))):
                found[path.relative_to(TOP)].update({line["line_number"]: line["count"] for line in file["lines"]})
    return found


def main():
    build = pathlib.Path(sys.argv[1]).resolve()
    total, reached = collections.Counter(), collections.Counter()
    with open(build / "unreached.txt", "w", encoding="utf-8") as listing:
        for path, lines in sorted(counts(build).items()):
            unreached = sorted(number for number, count in lines.items() if count == 0)
            listing.writelines("%s:%d\n" % (path, number) for number in unreached)
            for folder in path.parents:
                total[folder] += len(lines)
                reached[folder] += len(lines) - len(unreached)
    for folder, lines in sorted((+total).items()):
        print("%-28s %3.0f %% of %6d lines" % (folder, 100 * reached[folder] / lines, lines))
    print("The lines that have not run are listed in", listing.name)


if __name__ == "__main__":
    main()
