#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "share_seeding" tier=systemd seconds=600
"""A share copies its local files into the cluster only once, unless it is told to. The output is a transcript.
It takes the variable of harness/packages.py."""

import re

from harness import packages
from harness.fleet import Fleet
from harness.packages import NEEDS, current_packages, previous_packages, released
from harness.start_recorder import APP, SHARE, expect_start
from harness.tap import test


def share(m):
    """The machine is a single node, without `keelfs init`."""
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/app/conf", "local\n")
    m.say("systemctl -q enable --now keelfs")
    m.say("systemctl -q enable --now %s app && echo tuned >/cluster/etc/app/conf" % SHARE)
    m.eventually("grep -x tuned /etc/app/conf")


def remove_and_boot(m):
    """Returns the two commands that the share's log offers."""
    m.say("PATH=/usr/local/bin:$PATH keelfs share app --publish && mv /cluster/etc/app /cluster/etc/renamed")
    m.close()
    m.boot()
    expect_start(m, "tuned")
    advice = m.eventually("journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID %s) | "
                          "grep 'is missing'" % SHARE)
    m.say("test ! -e /cluster/etc/app && grep -x tuned /etc/app/conf")
    return re.findall(r"keelfs (?:undo|share) [^;\n]*", advice)


def expect_shared(m):
    m.eventually("grep -x tuned /cluster/etc/app/conf && ! keelfs status -w json | grep share_")


@test(limit=400, needs=NEEDS, soak="boots a machine")
def a_missing_directory_returns_only_by_a_command(base):
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    share(m)
    m.say("systemctl -q enable --now " + SHARE)  # as a provisioning script repeats it
    undo, _ = remove_and_boot(m)
    m.confirm(undo)
    expect_shared(m)
    for _ in range(2):
        _, copy = remove_and_boot(m)
        m.confirm(copy + " && rm -r /cluster/etc/renamed")
        expect_shared(m)
    m.say("keelfs share --stop app && ! find /etc/systemd /var/lib/keelfs-share | grep -E 'ledger|share@app'")
    m.say("rm -r /cluster/etc/app && systemctl start {0} && systemctl -q enable {0}".format(SHARE))  # tried, and then kept
    expect_shared(m)
    remove_and_boot(m)


@test(limit=400, needs=NEEDS, soak="boots machines")
def so_does_that_of_a_share_that_an_earlier_release_has_enabled(base):
    static, packaged = ms = Fleet(packages.system(base), "static", "packaged")
    static.install_program(released("0.9.0"))
    packaged.install_packages(previous_packages(base, "0.9.0"))
    for m in ms:
        share(m)
        m.say("systemctl stop %s keelfs" % SHARE)  # as UPGRADE.md says
    static.install_program()
    packaged.install_packages(current_packages())
    for m in ms:
        m.say("systemctl start keelfs " + SHARE)
        remove_and_boot(m)
    packaged.say("dpkg --purge keelfs-server keelfs && ! find /etc/systemd | grep keelfs")


if __name__ == "__main__":
    packages.main(__doc__)
