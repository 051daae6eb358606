#!/usr/bin/env python3
"""A share copies its local files into the cluster only once after it is enabled. The output is a transcript. It takes
the same variables as package_test.py."""

import re

from harness import tap
from harness.tap import test
import package_test
from leader_kinds_test import released
from leader_test import NEEDS, install
from share_failures_test import APP, SHARE, expect_start, expect_waiting
from systemd_test import eventually, say
from units_test import current_packages, make_machines

tap.TESTS.clear()  # those of the imported files

LINK = "ln -s /usr/local/bin/keelfs /usr/bin/"


def confirm(m, command):
    """Runs a command on a terminal, and answers its questions with yes."""
    say(m, "while sleep 1; do echo y; done | script -qec '%s' /dev/null" % command)


def share(m):
    """A single node needs no /etc/keelfs."""
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/app/conf", "local\n")
    say(m, "systemctl -q enable --now keelfs %s app && echo tuned >/cluster/etc/app/conf" % SHARE)


def remove_and_boot(m):
    """Returns the two commands that the share's log offers."""
    say(m, "mv /cluster/etc/app /cluster/etc/renamed")
    m.close()
    m.boot()
    advice = eventually(m, "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID %s) | "
                        "grep 'is missing'" % SHARE)
    expect_waiting(m, "Waiting for /cluster/etc/app")
    say(m, "test ! -e /cluster/etc/app && test ! -e /etc/keelfs")
    return re.findall(r"with '(.*?)'", advice)


@test(limit=400, needs=NEEDS, soak="boots a machine")
def a_share_waits_for_its_missing_directory(base):
    m, = make_machines(base, "n1")
    install(m)
    say(m, LINK)
    share(m)
    say(m, "systemctl -q enable --now " + SHARE)  # as a provisioning script repeats it
    undo, _ = remove_and_boot(m)
    confirm(m, undo)
    expect_start(m, "tuned")
    for _ in range(2):
        _, copy = remove_and_boot(m)
        say(m, copy + " && rm -r /cluster/etc/renamed")
        expect_start(m, "local")
    say(m, "systemctl -q disable --now %s && ! find /etc/systemd | grep -E 'seeded|share@app'" % SHARE)
    say(m, "systemctl start {0} && systemctl -q enable {0}".format(SHARE))  # tried first, and then kept
    eventually(m, "ls /etc/systemd/system/keelfs-seeded/*")
    say(m, "systemctl -q reenable " + SHARE)
    eventually(m, "ls /etc/systemd/system/keelfs-seeded/*")
    _, copy = remove_and_boot(m)
    say(m, copy)
    expect_start(m, "local")
    say(m, "rm -r /cluster/etc/app && " + copy.replace("&&", "&& sleep 3 &&"))  # the share is running this time
    say(m, "grep -x local /cluster/etc/app/conf")


@test(limit=400, needs=NEEDS, soak="boots machines")
def so_does_a_share_that_an_earlier_release_has_enabled(base):
    static, packaged = ms = make_machines(base, "static", "packaged")
    install(static, released("0.9.0"))
    package_test.install(packaged, *package_test.previous_packages(base, current_packages(), "0.9.0"))
    for m in ms:
        share(m)
    install(static)
    package_test.install(packaged, *current_packages())
    for m in ms:
        remove_and_boot(m)
    say(packaged, "dpkg --purge keelfs-server keelfs && ! find /etc/systemd | grep keelfs")


if __name__ == "__main__":
    package_test.main(__doc__)
