#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_recover" tier=systemd seconds=600
"""A lost quorum under a real systemd, as in docs/operations/TROUBLESHOOTING.md. The output is a transcript.

It takes the variable of harness/packages.py."""

import re
import subprocess

from harness import packages
from harness.fleet import Fleet
from harness.tap import expect_equal, test
from torture.wires import Wires


def cluster(base):
    """Returns three members and a mount-only machine."""
    ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    for m in ms:
        m.install_program()
    ms.form_cluster(3)
    ms[3].say(ms[0].invitation(" --mount-only"), "enabled and running")
    ms[0].say("echo old >/cluster/conf")
    ms[2].say("cat /cluster/conf", "old")
    return ms


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def two_of_three_are_lost_return_and_join_again(base):
    n1, n2, n3, web = cluster(base)
    web.shut_down()
    n3.say("! keelfs recover --yes 2>&1", "enough members for a quorum")
    n1.close()
    n2.close()
    n3.eventually("keelfs status | grep 'keelfs recover'")
    joins = re.findall(r"keelfs join .*", n3.say("keelfs recover --yes", "enabled and running"))
    n3.say("cat /cluster/conf && echo new >/cluster/conf", "old")

    for m in (n1, n2, web):
        m.boot()
    for m in (n1, n2):
        m.say("! timeout 20 sh -c 'echo lost >/cluster/conf'")
        m.eventually("systemctl show -P ActiveState keelfs | grep -xE 'failed|inactive'")
        m.say("journalctl -b -o cat -u keelfs | grep error", "was removed from the cluster")
    web.eventually("grep new /cluster/conf")

    for m, command in zip((n1, n2), joins, strict=True):
        m.say("keelfs leave --force", "has left")
        m.say(command, "enabled and running")
    web.say("echo again >>/cluster/conf")
    expect_equal(n1.say("cat /cluster/conf"), "new\nagain\n")
    n2.eventually("keelfs status")


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def the_survivor_boots_at_another_address(base):
    n1, n2, n3, web = cluster(base)
    for m in (n1, n2, n3):
        m.close()
    for words in (["flush"], ["add", Wires.address(13) + "/24"]):
        subprocess.run([*n3.wrap, "ip", "address", *words, "dev", "eth"], check=True)
    n3.boot()
    said = n3.say("keelfs recover --yes", "enabled and running")
    web.say(re.search(r"keelfs move --member \S+", said)[0])
    n3.eventually("keelfs member list | grep %s:2380" % Wires.address(13))
    n3.say("echo new >>/cluster/conf")
    web.eventually("grep new /cluster/conf")


if __name__ == "__main__":
    packages.main(__doc__)
