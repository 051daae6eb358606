#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "lived_in" tier=systemd seconds=900
"""The manual's procedures on the cluster of lived_in.py. After each, and after following the printed advice, every feature
works or `keelfs status` says that it does not. The output is a transcript. It takes the same variables as package_test.py."""

import re

from harness import tap
from harness.tap import expect, test
import lived_in
import package_test
from leader_test import NEEDS
from share_seeding_test import confirm
from systemd_test import boot, eventually, say

tap.TESTS.clear()  # those of the imported files

ENABLE = r"systemctl enable --now keelfs-share@\w+"


def problem(m, code):
    """Waits until status reports the problem, and returns its remedy."""
    return eventually(m, "keelfs status -w json | jq -r '.problems[] | select(.code == \"%s\") | .fix' | grep ." % code, 120)


def expect_all_well(c, without=()):
    for path in "/run/app.loaded", "/etc/site.loaded", "/etc/pool.loaded", "/run/watcher.seen":
        for m in c.all:  # before the probe's own writes could repair anything
            eventually(m, "grep -w %s %s" % (c.word, path))
    c.probe(without)
    for m in c.all:
        eventually(m, "keelfs status && ! keelfs status -w json | grep share_off", 120)


def rejoin(c, output, without=()):
    """n2 follows what `leave` prints. n3 overlooks that, and follows `join` and `status` later."""
    joins = re.findall(r"keelfs join \d.*", output)
    left = say(c.n2, "keelfs leave --force")
    say(c.n2, joins[0] + re.search(r"^  --.*", left, re.M)[0])
    say(c.n2, re.search(ENABLE, left)[0])
    say(c.n3, "keelfs leave --force")
    joined = say(c.n3, joins[1])
    for m in c.n1, c.n2, c.web:
        eventually(m, "grep -x %s /run/app.loaded" % c.word)
    c.probe((lived_in.share, *without))
    c.write("/cluster/etc/app/conf")

    command = re.search(ENABLE, problem(c.n3, "share_off"))[0]
    expect(command in joined, "join has not named the share")
    say(c.n3, command)
    options, name, path = re.search(r"--mount-options=(\S+)\. .* to (\w+) in (\S+), and restart", joined).groups()
    say(c.n3, "echo %s=%s >>%s && systemctl restart keelfs" % (name, options, path))
    expect_all_well(c, without)


def expect_reads_without_a_quorum(c):
    for survivor in c.n2, c.n3:
        others = [m for m in c.members if m is not survivor]
        for m in others:
            say(m, "systemctl stop keelfs")
        eventually(survivor, "! grep -x ok /cluster/.keelfs/health")
        for m in survivor, c.web:
            eventually(m, "grep -x %s /cluster/conf/value" % c.word)
        for m in others:
            say(m, "systemctl start keelfs")
        for m in c.members:
            eventually(m, "grep -x ok /cluster/.keelfs/health")


def remove_boot_and_undo(c):
    say(c.n1, "rm -rf /cluster/*; test ! -e /cluster/etc")
    c.n3.close()
    boot(c.n3)
    eventually(c.n3, "journalctl -u keelfs-share@app | grep 'is missing'")
    for m in c.all:
        eventually(m, "keelfs status | grep undo")  # only offered once the machine is up
        undo = re.search(r"keelfs undo [\w/]+", problem(m, "share_lost_track"))[0]
        say(m, "test ! -e /cluster/etc/app && ! grep -s packaged /run/app.loaded")
    change = re.search(r"^ *(\d+) .*, rm ", say(c.n1, "keelfs changes /cluster --limit 50"), re.M)[1]
    confirm(c.n1, undo)
    eventually(c.n3, "grep -x %s /run/app.loaded" % c.word)
    say(c.n1, "keelfs undo /cluster %s --all-parts --skip-changed --yes" % change)
    expect_all_well(c)


def recover(c):
    for m in c.n2, c.n3:
        m.close()
    eventually(c.n1, "keelfs status | grep 'keelfs recover'")
    output = say(c.n1, "keelfs recover --yes")
    for m in c.n2, c.n3:
        boot(m)
    rejoin(c, output)


def restore_in_place(c):
    say(c.n1, "keelfs snapshot save --compact /root/backup")
    saved = c.word
    c.probe()
    c.word = saved
    for m in c.members:
        say(m, "systemctl stop keelfs")
    output = say(c.n1, "mv /var/lib/keelfs /var/lib/keelfs.old && keelfs restore /root/backup")
    for m in c.n1, c.web:  # their files are newer than the backup's
        say(m, re.search(r"keelfs share \w+ --reset", problem(m, "share_lost_track"))[0] + " --yes")
    # The mirror stops, because the standby has newer data than the backup.
    rejoin(c, output, without=(lived_in.mirror,))
    problem(c.standby, "standby_stopped")


@test(limit=900, needs=NEEDS, soak="boots machines")
def no_procedure_loses_a_feature_in_silence(base):
    c = lived_in.Cluster(base)
    c.probe()
    for step in remove_boot_and_undo, recover, restore_in_place, expect_reads_without_a_quorum:
        tap.note("=== " + step.__name__)
        step(c)


if __name__ == "__main__":
    package_test.main(__doc__)
