#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real sizes" tier=ci seconds=3600 disk
"""No behaviour changes at an internal size: see README.md."""

import os
import resource

import table
from harness import rig, tap
from harness.tap import expect, test

WORKLOADS = ("values requests syncs largest xattrs names keys depth entries versions operations exchanges descriptors "
             "renames reverts processes leases watches").split()


def run(base, thresholds):
    """`thresholds` has the values for each workload. The imports are local because they need gRPC, which listing the
    tests does not."""
    import references
    import workloads
    with references.world(base) as w:
        for name, values in thresholds.items():
            getattr(workloads, name)(w, values)


@test()
def the_table_has_the_values_of_the_sources(_):
    wrong = ["%s in %s is %s, not %d" % (row.name, row.file, value, row.value) for row in table.rows()
             if (value := table.value_in_source(row.file, row.name)) != row.value]
    expect(not wrong, "update tests/real/sizes/README.md:\n" + "\n".join(wrong))


@test(limit=240)
def the_main_thresholds_change_nothing(base):
    run(base, {name: values for name in WORKLOADS if (values := table.thresholds(name, main=True))})


def register(name):
    def body(base):
        values = [int(os.environ["SIZE"])] if "SIZE" in os.environ else table.thresholds(name)
        expect(values, "the table has no threshold for it")
        run(base, {name: values})
    body.__name__ = "all thresholds of " + name
    test(limit=900, soak="takes up to minutes")(body)


if __name__ == "__main__":
    for each in WORKLOADS:
        register(each)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    tap.main(__doc__, lambda options: rig.NoNode())
