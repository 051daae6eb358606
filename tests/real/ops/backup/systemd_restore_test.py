#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_restore" tier=systemd seconds=600
"""A cluster is destroyed and restored from an automatic backup, from the packages under a real systemd. The output is
a transcript.

It takes the variable of harness/packages.py."""

import re

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, expect_equal, test


@test(limit=900, needs=("ip", "nsenter", "unshare"))
def a_destroyed_cluster_is_restored_and_its_mount_carries_on(base):
    def replace(old):
        new = ms.replace(old)
        new.install_packages(current_packages())
        return new

    tap.note("=== set up")
    n1, n2, n3, web = ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    for m in ms:
        m.install_packages(current_packages())
    output = n1.say("keelfs init", "enabled and running")
    key = re.search(r"keelfs-recovery-\w+", output)[0]
    n1.say("mkdir /cluster/app && echo saved >/cluster/app/conf")
    web.say(n1.invitation(" --mount-only --prefix /app/") + " --mount-options cache_dir=/var/cache/keelfs",
            "enabled and running")
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", output)):
        m.say(command, "enabled and running")
    path = n3.eventually("ls /var/backups/keelfs/*.snapshot").strip()
    tap.note("(that backup is copied off the machine)")
    backup = n3.path(path).read_bytes()

    tap.note("=== the mount gets ahead of the backup")
    n2.say("for n in $(seq 20); do echo lost $n >/cluster/app/conf; done; echo lost >/cluster/app/later")
    web.say("cat /cluster/conf /cluster/later && systemd-run -q -u events inotifywait -m /cluster", "lost 20")
    web.eventually("journalctl -o cat -u events | grep established")
    mount = web.main_pid("keelfs-mount")

    tap.note("=== n1 is destroyed, and replaced by an empty machine with the backup and the recovery key")
    n1 = replace(n1)
    n1.put("/root/backup.snapshot", backup)
    n1.put("/root/recovery.key", key + "\n")
    restore = "keelfs restore /root/backup.snapshot --recovery-key-file /root/recovery.key"
    n1.say("! " + restore, "an old member still answers")

    tap.note("=== n2 and n3 are destroyed too, and replaced by empty machines")
    n2.close()
    n3.close()
    n2, n3 = replace(n2), replace(n3)

    tap.note("=== the restore: one command on each member, and none on the mount-only machine")
    output = n1.say(restore, "enabled and running")
    for m, command in zip((n2, n3), re.findall(r"keelfs join .*", output), strict=True):
        m.say(command, "enabled and running")

    tap.note("=== checks")
    web.eventually("grep saved /cluster/conf")
    expect_equal(web.say("ls /cluster"), "conf\n")
    web.eventually("journalctl -o cat -u events | grep 'DELETE later'")
    web.say("echo new >/cluster/conf")
    n3.say("cat /cluster/app/conf && echo event >/cluster/app/after", "new")
    web.eventually("journalctl -o cat -u events | grep 'CREATE after'")
    expect_equal(web.main_pid("keelfs-mount"), mount, "the mount's process")
    expect(len(n2.say("keelfs machine list", "web").splitlines()) == 4, "an old member is listed")
    n1.eventually("ls /var/backups/keelfs/*.snapshot")
    n1.reboot()
    n1.await_boot()
    n1.say("cat /cluster/app/conf && keelfs recovery-key check /root/recovery.key", "new")


if __name__ == "__main__":
    packages.main(__doc__)
