#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue" tier=ci seconds=3600 online uninstrumented release=none
"""Every cell of the catalogue is right for three unlike services: nginx reloads, PostgreSQL has a unit that only groups
others and needs a check, and Redis restarts. --entry chooses other services. Only the soak tries their later days,
and deploys and elects them."""

import pathlib

from harness import catalogue, rig, tap
from harness.service_fleet import Settings
from harness.system_image import Image

import scoreboard

CHOSEN = ["nginx", "postgresql", "redis"]
PATIENCE = 30


def expect_right_cells(kind, base):
    services = [catalogue.read(name) for name in CHOSEN]
    services = [service for service in services if kind in ("share", "later") or not service.is_only_shared]
    if not services:
        raise tap.Skip("this service is only shared")
    settings = Settings(rig.keelfs(), Image(), patience=PATIENCE * tap.SLOW, clock=tap.clock)
    settings.image.provide(services)
    rows = scoreboard.try_all(kind, services, settings, base, len(services))
    for service, row in zip(services, rows):
        if row.skip:
            raise tap.Skip(row.skip)
        if not row.is_right:
            tap.note(pathlib.Path(scoreboard.log_path(base, kind, service)).read_text())
    tap.note(scoreboard.table(rows))
    tap.expect_equal({row.title: scoreboard.faults(row) for row in rows if not row.is_right}, {}, "the wrong cells")


@tap.test(limit=900)
def real_services_can_be_shared(base):
    expect_right_cells("share", base)


@tap.test(limit=900, soak="boots machines, and cuts their power")
def shared_services_survive_their_later_days(base):
    expect_right_cells("later", base)


@tap.test(limit=900, soak="boots machines, and waits for rollbacks")
def real_services_can_be_deployed(base):
    expect_right_cells("deploy", base)


@tap.test(limit=900, soak="boots machines, and waits for leases to expire")
def real_services_can_be_elected(base):
    expect_right_cells("elect", base)


def surroundings(options):
    CHOSEN[:] = options.entry or CHOSEN
    return rig.NoNode()


if __name__ == "__main__":
    tap.main(__doc__, surroundings, lambda parser: parser.add_argument("--entry", action="append", choices=catalogue.NAMES))
