#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_move" tier=systemd seconds=600
"""docs/operations/CLUSTER.md, followed from the packages under a real systemd. The output is a transcript.

It takes the same variables as package_test.py."""

import os
import re
import subprocess

from harness import machines, tap
from harness.tap import expect, expect_equal, test
import package_test
from package_test import install, wires
from systemd_test import boot, booted, eventually, invitation, main_pid, reboot, say, shut_down

tap.TESTS.clear()  # those of the imported programs

COPY = "this machine is a copy of another machine"


def readdress(m, number):
    address = wires.Wires.address(number)
    tap.note("(the network gives %s the address %s)" % (m.name, address))
    for words in (["flush"], ["add", address + "/24"]):
        subprocess.run([*m.wrap, "ip", "address", *words, "dev", "eth"], check=True)


def all_addresses_change(n1, n2, n3, web):
    tap.note("=== all three addresses change: one command on each member, and one on the mount-only machine")
    mount = main_pid(web, "keelfs-mount")
    for number, m in enumerate((n1, n2, n3), 11):
        readdress(m, number)
    say(n1, "! keelfs status", "no longer has the member's address")
    reboot(n3)
    command = re.search(r"keelfs move --member \S+", say(n1, "keelfs move", "waits for a quorum"))[0]
    for m in (n2, n3):
        say(m, command, "has recorded the new address")
    say(web, command)

    tap.note("=== checks")
    eventually(n1, "keelfs member list | grep -c '10.77.0.1.:2380, https://10.77.0.1.:2379' | grep -x 3")
    say(n1, "keelfs member list && keelfs endpoint health --cluster")
    say(n3, "echo two >>/cluster/conf")
    expect_equal(eventually(web, "grep two /cluster/conf >/dev/null && cat /cluster/conf"), "one\ntwo\n")
    expect_equal(main_pid(web, "keelfs-mount"), mount, "the mount's process")


def clone(original, copy, unit, member, flags):
    tap.note("=== %s is cloned: two commands on the clone, and one for its token" % original.name)
    made = copy(original)
    eventually(made, "systemctl is-failed " + unit)
    say(made, "journalctl -b -o cat -u %s | grep error" % unit, COPY)
    join = invitation(member, flags)
    say(made, "! " + join, COPY)
    say(made, "! keelfs leave", COPY)
    say(made, "keelfs leave --force", "has left")
    say(made, join, "enabled and running")

    tap.note("=== checks")
    say(made, "echo %s >/cluster/conf" % made.name)
    say(original, "cat /cluster/conf", made.name)
    expect_equal(say(original, "systemctl show -P NRestarts " + unit), "0\n", "restarts of the original")


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def all_members_move_and_clones_join_as_new_machines(base):
    net = wires.Wires(6)
    tap.AT_END.insert(0, net.close)
    ms = []
    tap.AT_END.insert(0, lambda: [m.close() for m in ms])

    def new_machine(name, disk=None):
        ms.append(machines.Machine(base, package_test.LOWER, name, net.wrap(len(ms) + 1), disk))
        return ms[-1]

    def copy(original):
        shut_down(original)
        tap.note("(its disk is copied)")
        disk = machines.copy_disk(original, os.path.join(base, original.name + "-disk"))
        boot(original)
        booted(original)
        tap.note("(the clone boots)")
        return new_machine(original.name + "-clone", disk)

    tap.note("=== set up")
    n1, n2, n3, web = (new_machine(name) for name in ("n1", "n2", "n3", "web"))
    for m in ms:
        install(m, "keelfs_*", *([] if m is web else ["keelfs-server_*"]))
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", say(n1, "keelfs init")), strict=True):
        say(m, command, "enabled and running")
    say(web, invitation(n1, " --mount-only"), "enabled and running")
    say(n1, "echo one >/cluster/conf")

    all_addresses_change(n1, n2, n3, web)
    clone(n3, copy, "keelfs", n1, "")
    clone(web, copy, "keelfs-mount", n1, " --mount-only")
    listed = say(n1, "keelfs machine list")
    expect(all(re.search(r"\b%s[, ]" % m.name, listed) for m in ms), "a machine is not listed")


if __name__ == "__main__":
    package_test.main(__doc__)
