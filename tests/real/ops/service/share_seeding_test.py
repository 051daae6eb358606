#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "share_seeding" tier=systemd seconds=600
"""A share copies its local files into the cluster only once, unless it is told to. The output is a transcript. It takes
the same variables as package_test.py."""

import re

from harness import tap
from harness.tap import test
import package_test
from leader_kinds_test import released
from leader_test import NEEDS, install
from share_failures_test import APP, SHARE, expect_start
from systemd_test import eventually, say
from units_test import current_packages, make_machines

tap.TESTS.clear()  # those of the imported files

LINK = "ln -s /usr/local/bin/keelfs /usr/bin/"


def confirm(m, command):
    """Runs a command on a terminal, and answers its questions with yes."""
    say(m, "while sleep 1; do echo y; done | script -qec '%s' /dev/null" % command)


def share(m):
    """The machine is a single node, without `keelfs init`."""
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/app/conf", "local\n")
    say(m, "systemctl -q enable --now keelfs")
    say(m, "systemctl -q enable --now %s app && echo tuned >/cluster/etc/app/conf" % SHARE)
    eventually(m, "grep -x tuned /etc/app/conf")


def remove_and_boot(m):
    """Returns the two commands that the share's log offers."""
    say(m, "PATH=/usr/local/bin:$PATH keelfs share app --publish && mv /cluster/etc/app /cluster/etc/renamed")
    m.close()
    m.boot()
    expect_start(m, "tuned")
    advice = eventually(m, "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID %s) | "
                        "grep 'is missing'" % SHARE)
    say(m, "test ! -e /cluster/etc/app && grep -x tuned /etc/app/conf")
    return re.findall(r"keelfs (?:undo|share) [^;\n]*", advice)


def expect_shared(m):
    eventually(m, "grep -x tuned /cluster/etc/app/conf && ! keelfs status -w json | grep share_")


@test(limit=400, needs=NEEDS, soak="boots a machine")
def a_missing_directory_returns_only_by_a_command(base):
    m, = make_machines(base, "n1")
    install(m)
    say(m, LINK)
    share(m)
    say(m, "systemctl -q enable --now " + SHARE)  # as a provisioning script repeats it
    undo, _ = remove_and_boot(m)
    confirm(m, undo)
    expect_shared(m)
    for _ in range(2):
        _, copy = remove_and_boot(m)
        confirm(m, copy + " && rm -r /cluster/etc/renamed")
        expect_shared(m)
    say(m, "keelfs share --stop app && ! find /etc/systemd /var/lib/keelfs-share | grep -E 'ledger|share@app'")
    say(m, "rm -r /cluster/etc/app && systemctl start {0} && systemctl -q enable {0}".format(SHARE))  # tried, and then kept
    expect_shared(m)
    remove_and_boot(m)


@test(limit=400, needs=NEEDS, soak="boots machines")
def so_does_that_of_a_share_that_an_earlier_release_has_enabled(base):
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
