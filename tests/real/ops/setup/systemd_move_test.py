#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_move" tier=systemd seconds=600
"""docs/operations/CLUSTER.md, followed from the packages under a real systemd. The output is a transcript.

It takes the variable of harness/packages.py."""

import re
import subprocess

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

COPY = "this machine is a copy of another machine"


def readdress(m, number):
    address = Wires.address(number)
    tap.note("(the network gives %s the address %s)" % (m.name, address))
    for words in (["flush"], ["add", address + "/24"]):
        subprocess.run([*m.wrap, "ip", "address", *words, "dev", "eth"], check=True)


def all_addresses_change(n1, n2, n3, web):
    tap.note("=== all three addresses change: one command on each member, and one on the mount-only machine")
    mount = web.main_pid("keelfs-mount")
    for number, m in enumerate((n1, n2, n3), 11):
        readdress(m, number)
    n1.say("! keelfs status", "no longer has the member's address")
    n3.reboot()
    command = re.search(r"keelfs move --member \S+", n1.say("keelfs move", "waits for a quorum"))[0]
    for m in (n2, n3):
        m.say(command, "has recorded the new address")
    web.say(command)

    tap.note("=== checks")
    n1.eventually("keelfs member list | grep -c '10.77.0.1.:2380, https://10.77.0.1.:2379' | grep -x 3")
    n1.say("keelfs member list && keelfs endpoint health --cluster")
    n3.say("echo two >>/cluster/conf")
    expect_equal(web.eventually("grep two /cluster/conf >/dev/null && cat /cluster/conf"), "one\ntwo\n")
    expect_equal(web.main_pid("keelfs-mount"), mount, "the mount's process")


def clone(original, copy, unit, member, flags):
    tap.note("=== %s is cloned: two commands on the clone, and one for its token" % original.name)
    made = copy(original)
    made.eventually("systemctl is-failed " + unit)
    made.say("journalctl -b -o cat -u %s | grep error" % unit, COPY)
    join = member.invitation(flags)
    made.say("! " + join, COPY)
    made.say("! keelfs leave", COPY)
    made.say("keelfs leave --force", "has left")
    made.say(join, "enabled and running")

    tap.note("=== checks")
    made.say("echo %s >/cluster/conf" % made.name)
    original.say("cat /cluster/conf", made.name)
    expect_equal(original.say("systemctl show -P NRestarts " + unit), "0\n", "restarts of the original")


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def all_members_move_and_clones_join_as_new_machines(base):
    def copy(original):
        original.shut_down()
        tap.note("(its disk is copied)")
        disk = original.copy_disk()
        original.boot()
        original.await_boot()
        return ms.add(original.name + "-clone", disk)

    tap.note("=== set up")
    n1, n2, n3, web = ms = Fleet(packages.system(base), "n1", "n2", "n3", "web", spare=2)
    for m in ms:
        m.install_packages(current_packages())
    ms.form_cluster(3)
    web.say(n1.invitation(" --mount-only"), "enabled and running")
    n1.say("echo one >/cluster/conf")

    all_addresses_change(n1, n2, n3, web)
    clone(n3, copy, "keelfs", n1, "")
    clone(web, copy, "keelfs-mount", n1, " --mount-only")
    listed = n1.say("keelfs machine list")
    expect(all(re.search(r"\b%s[, ]" % m.name, listed) for m in ms), "a machine is not listed")


if __name__ == "__main__":
    packages.main(__doc__)
