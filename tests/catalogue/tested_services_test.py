#!/usr/bin/env python3
"""The manual's table of tested services has a row for each entry, with the command that the catalogue runs."""

import difflib
import sys

import tested_services


def main():
    page = tested_services.PAGE.read_text()
    changes = list(difflib.unified_diff(page.splitlines(), tested_services.regenerated(page).splitlines(), lineterm="", n=0))
    print("1..1\n%s 1 - the table of tested services is current" % ("not ok" if changes else "ok"))
    if changes:
        print(*("# " + line for line in [*changes[2:], "./dev docs regenerates it"]), sep="\n")
    return 1 if changes else 0


if __name__ == "__main__":
    sys.exit(main())
