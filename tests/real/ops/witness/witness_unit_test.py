#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real witness_unit" tier=soak seconds=600 online uninstrumented
"""A witness under a real systemd, from `keelfs witness init` to `keelfs uninstall`."""

import re

from harness import rig, stand_in, tap
from harness.tap import expect, expect_equal, test


def init(machine, flags=""):
    """Returns the printed command for a member."""
    return re.search(r"keelfs witness add .*", machine.say(machine.program + " witness init" + flags, "enabled and running"))[0]


@test(limit=400)
def the_witness_runs_without_privileges_until_it_is_uninstalled(_):
    n1, n2, pi = fleet = stand_in.unjoined(3)
    fleet.form_cluster(members=2)
    pi.refuses("setpriv --reuid=65534 --regid=65534 --clear-groups %s witness init" % pi.program, "as root")
    add = init(pi)
    expect(pi.address + ":2381" in add, add)
    pid = pi.main_pid("keelfs-witness")
    pi.say("grep -P '^(Uid:\\t[1-9]|CapBnd:\\t0+$|Seccomp:\\t2)' /proc/%s/status | wc -l" % pid, "3")
    n1.say(add, "One server can now continue")
    expect_equal((init(pi), pi.main_pid("keelfs-witness")), (add, pid), "a repeated init")
    pi.refuses("keelfs uninstall", "keelfs witness remove")
    pi.refuses("keelfs init", "this machine has a witness")

    n1.say(init(pi, " --replace"))
    n1.say(init(pi, " --listen 0.0.0.0:2400"))
    pi.power_cycle()
    pi.eventually("systemctl is-active keelfs-witness")
    n2.close()
    n1.eventually("keelfs put /a alone")
    n2.boot()

    pi.say("systemctl stop keelfs-witness; rm /var/lib/keelfs-witness/state; ! systemctl start keelfs-witness")
    pi.eventually("journalctl -u keelfs-witness | grep 'is missing'")
    n1.eventually(init(pi))
    n1.eventually("keelfs witness remove")
    pi.say("keelfs uninstall", "keelfs-witness")
    pi.say("! systemctl is-active keelfs-witness && ! find /etc/systemd | grep keelfs")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
