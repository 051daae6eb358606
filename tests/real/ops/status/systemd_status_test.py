#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_status" tier=systemd seconds=600
"""`keelfs status` when all is well, with a dead member and without a quorum, from the packages under a real systemd.
The output is a transcript.

It takes the variable of harness/packages.py."""

import re

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, test


def status(m, exit_status, *patterns):
    """Waits until the output has all patterns, and adds it to the transcript."""
    command, shown = "keelfs status; echo exit status $?", [""]

    def matches():
        shown[0] = m.run(command)
        return all(re.search(pattern, shown[0]) for pattern in (*patterns, "exit status %d" % exit_status))
    try:
        tap.wait_until(matches, 90, "%s on %s" % (patterns, m.name), pause=1)
    finally:
        tap.note("%s$ %s\n%s" % (m.name, command, shown[0]))
    expect(len(shown[0].splitlines()) <= 25, "the output exceeds a screen")


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def status_names_a_dead_member_and_a_lost_quorum(base):
    tap.note("=== set up")
    n1, n2, n3, web = ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    for m in ms:
        m.install_packages(current_packages())
    ms.form_cluster(3)
    web.say(n1.invitation(" --mount-only"), "enabled and running")

    tap.note("=== healthy: one command")
    for m in (n1, web):
        status(m, 0, r"3 of 3", r"web +mount +up", r"Last backup: +\d")
    n1.say("setpriv --reuid=65534 keelfs status; [ $? = 3 ]", "as root")

    tap.note("=== n3 loses power: one command")
    n3.close()
    for m in (n1, web):
        status(m, 1, r"has a quorum, 2 of 3", r"n3 +member +down +\S+ +\d+ s ago", "on n3: systemctl start keelfs")
    expect(re.search(r", n3, .*, down\n", n1.say("keelfs machine list")), "n3 is not listed as down")

    tap.note("=== n2 stops too, so the quorum is lost: one command")
    n2.say("systemctl stop keelfs")
    for m in (n1, n2, web):
        status(m, 2, r"no quorum, 1 of 3", r"n1 +member +no leader", r"n2 +member +down")
    n1.say("keelfs status -w json; [ $? = 2 ]", '"quorum":false')
    web.eventually("grep 'no leader is known' /cluster/.keelfs/health")

    tap.note("=== the printed fixes help")
    n2.say("systemctl start keelfs")
    n3.boot()
    status(n1, 0, r"3 of 3", r"web +mount +up")


if __name__ == "__main__":
    packages.main(__doc__)
