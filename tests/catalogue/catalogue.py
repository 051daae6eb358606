#!/usr/bin/env -S PYTHONPATH=tests python3
"""Shares, deploys or elects real services of Debian 12 on machines under systemd, and prints a table of what happens.
The exit status is 0 if every cell is right, 1 if one is not, and 2 if the machines cannot run here."""

import argparse
import os
import sys

from harness import ROOT, catalogue, tap
from harness.service_fleet import Settings
from harness.system_image import DEFAULT, Image

import scoreboard


def parse():
    columns = "".join("columns of %s:\n%s\n" % (kind, "".join("  %-12s %s\n" % cell for cell in trials.cells.items()))
                      for kind, trials in scoreboard.TRIALS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=columns + scoreboard.LEGEND,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("services", nargs="*", metavar="ENTRY", help="default: all of " + " ".join(catalogue.NAMES))
    parser.add_argument("--trials", choices=scoreboard.TRIALS, default="share", help="default: %(default)s")
    parser.add_argument("--keelfs", default=os.environ.get("KEELFS", os.path.join(ROOT, "build/cmd/keelfs")), help="the program")
    parser.add_argument("--image", default=DEFAULT, help="keeps the machines' files (default: %(default)s)")
    parser.add_argument("--logs", default=os.path.join(ROOT, "build/catalogue"), help="gets a log for each service")
    parser.add_argument("--share", default=Settings.share, help="shell text that shares the service (default: %(default)s)")
    parser.add_argument("--machines", type=int, choices=(2, 3, 5), default=Settings.machines)
    parser.add_argument("--equal-ids", action="store_true", help="give the services' accounts the same numbers everywhere")
    parser.add_argument("--patience", type=float, default=Settings.patience,
                        help="seconds in which a change must reach the daemons (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=3, help="services at once (default: %(default)s)")
    options = parser.parse_intermixed_args()
    for name in set(options.services) - set(catalogue.NAMES):
        parser.error("%s is no entry; choose from: %s" % (name, " ".join(catalogue.NAMES)))
    if not os.access(options.keelfs, os.X_OK):
        parser.error("%s is no program: build it, or give --keelfs" % options.keelfs)
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    return options


def main():
    options = parse()
    services = [catalogue.read(name) for name in dict.fromkeys(options.services or catalogue.NAMES)]
    if options.trials in ("deploy", "elect") and not options.services:
        services = [service for service in services if not service.is_only_shared]
    settings = Settings(options.keelfs, Image(options.image), options.share, options.machines, options.equal_ids,
                        options.patience)
    try:
        settings.image.provide(services)
    except (tap.Skip, tap.Failure) as reason:
        print("The catalogue cannot run: %s" % reason, file=sys.stderr)
        return 2
    os.makedirs(options.logs, exist_ok=True)
    tap.start_clock()
    rows = scoreboard.try_all(options.trials, services, settings, options.logs, options.jobs)
    print("%s\n\nThe logs are in %s. --help explains the table." % (scoreboard.table(rows).rstrip(), options.logs))
    return 2 if any(row.skip for row in rows) else 0 if all(row.is_right for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
