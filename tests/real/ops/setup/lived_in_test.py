#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "lived_in" tier=systemd seconds=900
"""The manual's procedures on the cluster of lived_in.py. After each, and after following the printed advice, every feature
works or `keelfs status` says that it does not. The output is a transcript. It takes the variable of harness/packages.py."""

import re

from harness import lived_in, packages, tap
from harness.packages import NEEDS
from harness.tap import expect, test

ENABLE = r"systemctl enable --now keelfs-share@\w+"


def problem(m, code):
    """Waits until status reports the problem, and returns its remedy."""
    return m.eventually("keelfs status -w json | jq -r '.problems[] | select(.code == \"%s\") | .fix' | grep ." % code, 120)


def expect_all_well(c, without=()):
    for path in "/run/app.loaded", "/etc/site.loaded", "/etc/pool.loaded", "/run/watcher.seen":
        for m in c.all:  # before the probe's own writes could repair anything
            m.eventually("grep -w %s %s" % (c.word, path))
    c.probe(without)
    for m in c.all:
        m.eventually("keelfs status && ! keelfs status -w json | grep share_off", 120)


def reset_share(m):
    """The machine's files are newer than the backup's."""
    m.say(re.search(r"keelfs share \w+ --reset", problem(m, "share_lost_track"))[0] + " --yes")


def rejoin(c, output, without=(), is_restored=False):
    """n2 follows what `leave` prints. n3 overlooks that, and follows `join` and `status` later."""
    joins = re.findall(r"keelfs join \d.*", output)
    left = c.n2.say("keelfs leave --force")
    c.n2.say(joins[0] + re.search(r"^  --.*", left, re.M)[0])
    c.n2.say(re.search(ENABLE, left)[0])
    if is_restored:
        reset_share(c.n2)
    c.n3.say("keelfs leave --force")
    joined = c.n3.say(joins[1])
    for m in c.n1, c.n2, c.web:
        m.eventually("grep -x %s /run/app.loaded" % c.word)
    c.probe((lived_in.share, *without))
    c.write("/cluster/etc/app/conf")

    command = re.search(ENABLE, problem(c.n3, "share_off"))[0]
    expect(command in joined, "join has not named the share")
    c.n3.say(command)
    if is_restored:
        reset_share(c.n3)
    options, name, path = re.search(r"--mount-options=(\S+)\. .* to (\w+) in (\S+), and restart", joined).groups()
    c.n3.say("echo %s=%s >>%s && systemctl restart keelfs" % (name, options, path))
    expect_all_well(c, without)


def expect_reads_without_a_quorum(c):
    for survivor in c.n2, c.n3:
        others = [m for m in c.members if m is not survivor]
        for m in others:
            m.say("systemctl stop keelfs")
        survivor.eventually("! grep -x ok /cluster/.keelfs/health")
        for m in survivor, c.web:
            m.eventually("grep -x %s /cluster/conf/value" % c.word)
        for m in others:
            m.say("systemctl start keelfs")
        for m in c.members:
            m.eventually("grep -x ok /cluster/.keelfs/health")


def remove_boot_and_undo(c):
    c.n1.say("rm -rf /cluster/*; test ! -e /cluster/etc")
    c.n3.close()
    c.n3.boot()
    c.n3.eventually("journalctl -u keelfs-share@app | grep 'is missing'")
    for m in c.all:
        m.eventually("keelfs status | grep undo")  # only offered once the machine is up
        undo = re.search(r"keelfs undo [\w/]+", problem(m, "share_lost_track"))[0]
        m.say("test ! -e /cluster/etc/app && ! grep -s packaged /run/app.loaded")
    change = re.search(r"^ *(\d+) .*, rm ", c.n1.say("keelfs changes /cluster --limit 50"), re.M)[1]
    c.n1.confirm(undo)
    c.n3.eventually("grep -x %s /run/app.loaded" % c.word)
    c.n1.say("keelfs undo /cluster %s --all-parts --skip-changed --yes" % change)
    expect_all_well(c)


def recover(c):
    for m in c.n2, c.n3:
        m.close()
    c.n1.eventually("keelfs status | grep 'keelfs recover'")
    output = c.n1.say("keelfs recover --yes")
    for m in c.n2, c.n3:
        m.boot()
    rejoin(c, output)


def restore_in_place(c):
    c.n1.say("keelfs snapshot save --compact /root/backup")
    saved = c.word
    c.probe()
    c.word = saved
    for m in c.members:
        m.say("systemctl stop keelfs")
    output = c.n1.say("mv /var/lib/keelfs /var/lib/keelfs.old && keelfs restore /root/backup")
    for m in c.n1, c.web:
        reset_share(m)
    # The mirror stops, because the standby has newer data than the backup.
    rejoin(c, output, without=(lived_in.mirror,), is_restored=True)
    problem(c.standby, "standby_stopped")


@test(limit=900, needs=NEEDS, soak="boots machines")
def no_procedure_loses_a_feature_in_silence(base):
    c = lived_in.FeaturesInUse(base)
    c.probe()
    for step in remove_boot_and_undo, recover, restore_in_place, expect_reads_without_a_quorum:
        tap.note("=== " + step.__name__)
        step(c)


if __name__ == "__main__":
    packages.main(__doc__)
