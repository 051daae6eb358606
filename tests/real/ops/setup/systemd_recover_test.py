#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_recover" tier=systemd seconds=600
"""A lost quorum under a real systemd, as in docs/operations/TROUBLESHOOTING.md. The output is a transcript.

It takes the same variables as package_test.py."""

import pathlib
import re
import subprocess

from harness import machines, rig, tap
from harness.tap import expect_equal, test
import package_test
from package_test import wires
from systemd_test import boot, eventually, invitation, say, shut_down

tap.TESTS.clear()  # those of the imported programs


def cluster(base):
    """Returns three members and a mount-only machine."""
    net = wires.Wires(4)
    ms = []
    tap.AT_END[:0] = [lambda: [m.close() for m in ms], net.close]
    for number, name in enumerate(("n1", "n2", "n3", "web"), 1):
        ms.append(machines.Machine(base, package_test.LOWER, name, net.wrap(number)))
        ms[-1].put("/root/keelfs", pathlib.Path(rig.keelfs()).read_bytes())
        say(ms[-1], "chmod +x /root/keelfs && /root/keelfs install && ln -s /usr/local/bin/keelfs /usr/bin/")
    for m, command in zip(ms[1:], re.findall(r"keelfs join .*", say(ms[0], "keelfs init"))):
        say(m, command, "enabled and running")
    say(ms[3], invitation(ms[0], " --mount-only"), "enabled and running")
    say(ms[0], "echo old >/cluster/conf")
    say(ms[2], "cat /cluster/conf", "old")
    return ms


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def two_of_three_are_lost_return_and_join_again(base):
    n1, n2, n3, web = cluster(base)
    shut_down(web)
    say(n3, "! keelfs recover --yes 2>&1", "enough members for a quorum")
    n1.close()
    n2.close()
    eventually(n3, "keelfs status | grep 'keelfs recover'")
    joins = re.findall(r"keelfs join .*", say(n3, "keelfs recover --yes", "enabled and running"))
    say(n3, "cat /cluster/conf && echo new >/cluster/conf", "old")

    for m in (n1, n2, web):
        boot(m)
    for m in (n1, n2):
        say(m, "! timeout 20 sh -c 'echo lost >/cluster/conf'")
        eventually(m, "systemctl show -P ActiveState keelfs | grep -xE 'failed|inactive'")
        say(m, "journalctl -b -o cat -u keelfs | grep error", "was removed from the cluster")
    eventually(web, "grep new /cluster/conf")

    for m, command in zip((n1, n2), joins, strict=True):
        say(m, "keelfs leave --force", "has left")
        say(m, command, "enabled and running")
    say(web, "echo again >>/cluster/conf")
    expect_equal(say(n1, "cat /cluster/conf"), "new\nagain\n")
    eventually(n2, "keelfs status")


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def the_survivor_boots_at_another_address(base):
    n1, n2, n3, web = cluster(base)
    for m in (n1, n2, n3):
        m.close()
    for words in (["flush"], ["add", wires.Wires.address(13) + "/24"]):
        subprocess.run([*n3.wrap, "ip", "address", *words, "dev", "eth"], check=True)
    boot(n3)
    said = say(n3, "keelfs recover --yes", "enabled and running")
    say(web, re.search(r"keelfs move --member \S+", said)[0])
    eventually(n3, "keelfs member list | grep %s:2380" % wires.Wires.address(13))
    say(n3, "echo new >>/cluster/conf")
    eventually(web, "grep new /cluster/conf")


if __name__ == "__main__":
    package_test.main(__doc__)
