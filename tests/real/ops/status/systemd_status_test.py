#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_status" tier=systemd seconds=600
"""`keelfs status` when all is well, with a dead member and without a quorum, from the packages under a real systemd.
The output is a transcript.

It takes the same variables as package_test.py."""

import re

from harness import machines, tap
from harness.tap import expect, test
import package_test
from package_test import install, wires
from systemd_test import boot, eventually, invitation, say

tap.TESTS.clear()  # those of the imported programs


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
    net = wires.Wires(4)
    tap.AT_END.insert(0, net.close)
    ms = []
    tap.AT_END.insert(0, lambda: [m.close() for m in ms])

    tap.note("=== set up")
    for number, name in enumerate(("n1", "n2", "n3", "web"), 1):
        ms.append(machines.Machine(base, package_test.LOWER, name, net.wrap(number)))
        install(ms[-1], "keelfs_*", *([] if name == "web" else ["keelfs-server_*"]))
    n1, n2, n3, web = ms
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", say(n1, "keelfs init", "enabled and running"))):
        say(m, command, "enabled and running")
    say(web, invitation(n1, " --mount-only"), "enabled and running")

    tap.note("=== healthy: one command")
    for m in (n1, web):
        status(m, 0, r"3 of 3", r"web +mount +up", r"Last backup: +\d")
    say(n1, "setpriv --reuid=65534 keelfs status; [ $? = 3 ]", "as root")

    tap.note("=== n3 loses power: one command")
    n3.close()
    for m in (n1, web):
        status(m, 1, r"has a quorum, 2 of 3", r"n3 +member +down +\S+ +\d+ s ago", "on n3: systemctl start keelfs")
    expect(re.search(r", n3, .*, down\n", say(n1, "keelfs machine list")), "n3 is not listed as down")

    tap.note("=== n2 stops too, so the quorum is lost: one command")
    say(n2, "systemctl stop keelfs")
    for m in (n1, n2, web):
        status(m, 2, r"no quorum, 1 of 3", r"n1 +member +no leader", r"n2 +member +down")
    say(n1, "keelfs status -w json; [ $? = 2 ]", '"quorum":false')
    eventually(web, "grep 'no leader is known' /cluster/.keelfs/health")

    tap.note("=== the printed fixes help")
    say(n2, "systemctl start keelfs")
    boot(n3)
    status(n1, 0, r"3 of 3", r"web +mount +up")


if __name__ == "__main__":
    package_test.main(__doc__)
