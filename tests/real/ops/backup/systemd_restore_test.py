#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_restore" tier=systemd seconds=600
"""A cluster is destroyed and restored from an automatic backup, from the packages under a real systemd. The output is
a transcript.

It takes the same variables as package_test.py."""

import os
import re

from harness import machines, tap
from harness.tap import expect, expect_equal, test
import package_test
from package_test import install, wires
from systemd_test import booted, eventually, invitation, main_pid, reboot, say

tap.TESTS.clear()  # those of the imported programs


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def a_destroyed_cluster_is_restored_and_its_mount_carries_on(base):
    net = wires.Wires(4)
    tap.AT_END.insert(0, net.close)
    ms = []
    tap.AT_END.insert(0, lambda: [m.close() for m in ms])

    def new_machine(name, number, disk):
        ms.append(machines.Machine(os.path.join(base, disk), package_test.LOWER, name, net.wrap(number)))
        install(ms[-1], "keelfs_*", *([] if name == "web" else ["keelfs-server_*"]))
        return ms[-1]

    tap.note("=== set up")
    n1, n2, n3, web = (new_machine(name, n, "first") for n, name in enumerate(("n1", "n2", "n3", "web"), 1))
    output = say(n1, "keelfs init", "enabled and running")
    key = re.search(r"keelfs-recovery-\w+", output)[0]
    say(n1, "mkdir /cluster/app && echo saved >/cluster/app/conf")
    say(web, invitation(n1, " --mount-only --prefix /app/") + " --mount-options cache_dir=/var/cache/keelfs",
        "enabled and running")
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", output)):
        say(m, command, "enabled and running")
    path = eventually(n3, "ls /var/backups/keelfs/*.snapshot").strip()
    tap.note("(that backup is copied off the machine)")
    with open("/proc/%s/root%s" % (n3.first, path), "rb") as f:
        backup = f.read()

    tap.note("=== the mount gets ahead of the backup")
    say(n2, "for n in $(seq 20); do echo lost $n >/cluster/app/conf; done; echo lost >/cluster/app/later")
    say(web, "cat /cluster/conf /cluster/later && systemd-run -q -u events inotifywait -m /cluster", "lost 20")
    eventually(web, "journalctl -o cat -u events | grep established")
    mount = main_pid(web, "keelfs-mount")

    tap.note("=== n1 is destroyed, and replaced by an empty machine with the backup and the recovery key")
    n1.close()
    n1 = new_machine("n1", 1, "second")
    n1.put("/root/backup.snapshot", backup)
    n1.put("/root/recovery.key", key + "\n")
    restore = "keelfs restore /root/backup.snapshot --recovery-key-file /root/recovery.key"
    say(n1, "! " + restore, "an old member still answers")

    tap.note("=== n2 and n3 are destroyed too, and replaced by empty machines")
    n2.close()
    n3.close()
    n2, n3 = new_machine("n2", 2, "second"), new_machine("n3", 3, "second")

    tap.note("=== the restore: one command on each member, and none on the mount-only machine")
    output = say(n1, restore, "enabled and running")
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", output), strict=True):
        say(m, command, "enabled and running")

    tap.note("=== checks")
    eventually(web, "grep saved /cluster/conf")
    expect_equal(say(web, "ls /cluster"), "conf\n")
    eventually(web, "journalctl -o cat -u events | grep 'DELETE later'")
    say(web, "echo new >/cluster/conf")
    say(n3, "cat /cluster/app/conf && echo event >/cluster/app/after", "new")
    eventually(web, "journalctl -o cat -u events | grep 'CREATE after'")
    expect_equal(main_pid(web, "keelfs-mount"), mount, "the mount's process")
    expect(len(say(n2, "keelfs machine list", "web").splitlines()) == 4, "an old member is listed")
    eventually(n1, "ls /var/backups/keelfs/*.snapshot")
    reboot(n1)
    booted(n1)
    say(n1, "cat /cluster/app/conf && keelfs recovery-key check /root/recovery.key", "new")


if __name__ == "__main__":
    package_test.main(__doc__)
