#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real sizes" tier=ci seconds=3600 disk
"""No behaviour changes at an internal size: see README.md."""

import os
import resource

import table
from harness import rig, tap
from harness.tap import test


def run(base, thresholds):
    """`thresholds` has the values for each workload. The imports are local because they need gRPC, which listing the
    tests does not."""
    import references
    import workloads
    with references.world(base) as w:
        for name, values in thresholds.items():
            getattr(workloads, name)(w, values)


@test(limit=240)
def the_main_thresholds_change_nothing(base):
    run(base, table.MAIN)


def register(name):
    def body(base):
        values = [int(os.environ["SIZE"])] if "SIZE" in os.environ else table.ALL[name]
        run(base, {name: values})
    body.__name__ = "all thresholds of " + name
    test(limit=900, soak="takes up to minutes")(body)


if __name__ == "__main__":
    for each in table.ALL:
        register(each)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tap.main(__doc__, lambda options: rig.NoNode())
