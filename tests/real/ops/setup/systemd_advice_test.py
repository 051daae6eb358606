#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_advice" tier=systemd seconds=600
"""Runs the commands that messages advise, as they are printed, under a real systemd. The output is a transcript.
It takes the variable of harness/packages.py."""

import re

from harness import packages, release
from harness.fleet import Fleet
from harness.packages import NEEDS, released
from harness.start_recorder import APP, SHARE
from harness.tap import expect, test


def member_and_newcomer(base, program=None):
    n1, n2 = Fleet(packages.system(base), "n1", "n2")
    for m, binary in (n1, None), (n2, program):
        m.install_program(binary)
    n1.say("keelfs init --tokens 0 && echo real >/cluster/data")
    return n1, n2


def advised(text):
    found = re.search(r"'(systemctl .*?)'", text)
    expect(found, "no command is advised: " + text)
    return found[1]


def refusal(m, command="systemctl start keelfs"):
    """Returns the reason in the service's log."""
    m.say("! %s && systemctl is-failed keelfs && test ! -e /var/lib/keelfs/store" % command)
    return m.eventually("journalctl -o cat | grep 'not starting an empty cluster'").splitlines()[-1]


def add_share_and_agent(m):
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/app/conf", "local\n")
    m.say("systemctl -q enable --now %s app && keelfs agent add site --directory /etc/site --install files" % SHARE)


@test(limit=400, needs=NEEDS, soak="boots machines")
def a_failed_join_and_a_departure_lead_to_no_empty_cluster(base):
    n1, n2 = member_and_newcomer(base)
    n1.say(advised(n1.say("! keelfs start", "already running")) + " && cat /cluster/data", "real")
    join = n1.invitation()
    n2.say("mkdir /etc/keelfs && mount -t tmpfs -o size=24k none /etc/keelfs && ! " + join, "No space")
    n2.say("mount -o remount,size=1m /etc/keelfs")
    refusal(n2, n1.eventually("keelfs status -w json | grep -oP 'on n2: \\Ksystemctl [a-z ]*'").strip())
    n2.say(join + " && cat /cluster/data", "real")

    add_share_and_agent(n2)
    n2.say("keelfs leave --force")
    single_node = advised(refusal(n2))
    n2.say("touch /cluster/local && rm /cluster/local")
    n2.say(single_node + " && echo own >/cluster/data && keelfs get /data", "own")


@test(limit=400, needs=NEEDS, soak="boots machines")
def a_machine_that_only_mounts_gets_no_empty_cluster(base):
    n1, n2 = member_and_newcomer(base, released(release.PREVIOUS))
    n2.say(n1.invitation(" --mount-only"))
    add_share_and_agent(n2)
    n2.say("keelfs leave && rm -r /etc/keelfs/left")  # 0.9.0 kept no record
    n2.install_program()
    refusal(n2)

    n2.say(n1.invitation(" --mount-only"))
    refusal(n2, "systemctl restart keelfs")
    for text in n2.say("! keelfs restart"), n2.eventually("journalctl -o cat | grep 'only mounts'"):
        n2.say(advised(text) + " && cat /cluster/data", "real")


if __name__ == "__main__":
    packages.main(__doc__)
