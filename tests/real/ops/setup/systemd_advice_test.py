#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_advice" tier=systemd seconds=600
"""Runs the commands that messages advise, as they are printed, under a real systemd. The output is a transcript. It takes
the same variables as package_test.py."""

import re

from harness import release, tap
from harness.tap import expect, test
import package_test
from leader_kinds_test import released
from leader_test import NEEDS, install
from share_failures_test import APP, SHARE
from systemd_test import eventually, invitation, say
from units_test import make_machines

tap.TESTS.clear()  # those of the imported files


def member_and_newcomer(base, program=None):
    n1, n2 = make_machines(base, "n1", "n2")
    for m, binary in (n1, None), (n2, program):
        install(m, binary)
        say(m, "ln -s /usr/local/bin/keelfs /usr/bin/")
    say(n1, "keelfs init --tokens 0 && echo real >/cluster/data")
    return n1, n2


def advised(text):
    found = re.search(r"'(systemctl .*?)'", text)
    expect(found, "no command is advised: " + text)
    return found[1]


def refusal(m, command="systemctl start keelfs"):
    """Returns the reason in the service's log."""
    say(m, "! %s && systemctl is-failed keelfs && test ! -e /var/lib/keelfs/store" % command)
    return eventually(m, "journalctl -o cat | grep 'not starting an empty cluster'").splitlines()[-1]


def add_share_and_agent(m):
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/app/conf", "local\n")
    say(m, "systemctl -q enable --now %s app && keelfs agent add site --directory /etc/site --install files" % SHARE)


@test(limit=400, needs=NEEDS, soak="boots machines")
def a_failed_join_and_a_departure_lead_to_no_empty_cluster(base):
    n1, n2 = member_and_newcomer(base)
    say(n1, advised(say(n1, "! keelfs start", "already running")) + " && cat /cluster/data", "real")
    join = invitation(n1)
    say(n2, "mkdir /etc/keelfs && mount -t tmpfs -o size=24k none /etc/keelfs && ! " + join, "No space")
    say(n2, "mount -o remount,size=1m /etc/keelfs")
    refusal(n2, eventually(n1, "keelfs status -w json | grep -oP 'on n2: \\Ksystemctl [a-z ]*'").strip())
    say(n2, join + " && cat /cluster/data", "real")

    add_share_and_agent(n2)
    say(n2, "keelfs leave --force")
    single_node = advised(refusal(n2))
    say(n2, "touch /cluster/local && rm /cluster/local")
    say(n2, single_node + " && echo own >/cluster/data && keelfs get /data", "own")


@test(limit=400, needs=NEEDS, soak="boots machines")
def a_machine_that_only_mounts_gets_no_empty_cluster(base):
    n1, n2 = member_and_newcomer(base, released(release.PREVIOUS))
    say(n2, invitation(n1, " --mount-only"))
    add_share_and_agent(n2)
    say(n2, "keelfs leave && rm -r /etc/keelfs/left")  # 0.9.0 kept no record
    install(n2)
    refusal(n2)

    say(n2, invitation(n1, " --mount-only"))
    refusal(n2, "systemctl restart keelfs")
    for text in say(n2, "! keelfs restart"), eventually(n2, "journalctl -o cat | grep 'only mounts'"):
        say(n2, advised(text) + " && cat /cluster/data", "real")


if __name__ == "__main__":
    package_test.main(__doc__)
