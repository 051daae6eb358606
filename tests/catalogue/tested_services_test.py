#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "tested services" tier=quick seconds=30 kind=tree
"""The manual lists the table of services, and the catalogue has an entry for each of its rows."""

import difflib
import sys

from harness import catalogue

import tested_services


def main():
    page = tested_services.PAGE.read_text()
    changes = list(difflib.unified_diff(page.splitlines(), tested_services.regenerated(page).splitlines(), lineterm="", n=0))
    print("1..2\n%s 1 - the list of known services is current" % ("not ok" if changes else "ok"))
    if changes:
        print(*("# " + line for line in [*changes[2:], "./dev docs regenerates it"]), sep="\n")
    untested = sorted(set(catalogue.KNOWN) - set(catalogue.NAMES))
    print("%s 2 - each row has an entry" % ("not ok" if untested else "ok"), *untested)
    return 1 if changes or untested else 0


if __name__ == "__main__":
    sys.exit(main())
