#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_conversion" tier=ci seconds=2400 online uninstrumented
"""A share of 0.11.0 is a bind mount, which the upgrade replaces by local files. It uses the stand-in service of
harness/stand_in.py, and the machines need what tests/catalogue/README.md says."""

from harness import machine_disk, release, rig, tap
from harness.stand_in import all_run, edit, expect_held_back, loads, reports, runs, unjoined
from harness.tap import expect_equal, test

BOUND = "0.11.0"
DAEMON = "systemctl show -P InvocationID app"


def share_bound(base, ms):
    """The first machine is the only member. Each gets the present program as /root/keelfs."""
    layer = machine_disk.pack_program(rig.keelfs(), base + "/program")
    ms.form_cluster(1)
    for m in ms[1:]:
        m.join(ms[0].invitation(" --mount-only --prefix /"))
    for m in ms:
        machine_disk.put_program(m, layer, "/root/keelfs")
        m.must("mkdir /etc/app/.git && touch /etc/app/.git/HEAD /etc/app/conf~")
        m.say("keelfs share app --yes && findmnt /etc/app")
    edit(ms[0], "shared")
    all_run(ms, "shared")
    for m in ms:
        m.eventually("! grep -aq change=. <(tr '\\0' '\\n' </run/keelfs-share/app/state)")


def upgrade_and_boot(m):
    """The power fails before any unit has restarted."""
    m.say("mkdir /run/idle && ln -s /bin/true /run/idle/systemctl && PATH=/run/idle:$PATH /root/keelfs install")
    m.must("findmnt /etc/app")
    m.close()
    m.boot()


def expect_converted(m):
    m.eventually("! findmnt /etc/app && systemctl is-active keelfs-share@app")
    expect_equal(m.must("cat /etc/app/conf /var/lib/keelfs-share/app/replaced/*/etc/app/conf").split(), ["shared", "local"],
                 "the file of %s, and the saved one from before sharing" % m.name)
    expect_equal(m.must("ls -A /etc/app").split(), ["conf"], "the files, without backups from before sharing")
    m.must("ls /var/lib/keelfs-share/app/replaced/*/etc/app/.git/HEAD")
    expect_equal(m.must("find /etc/systemd -name 'keelfs-seeded' -o -name 'keelfs-share@*.conf' -o -name 'keelfs-reload@.path'"),
                 "", "what remains of the bind mount")


@test(limit=900)
def a_bound_share_converts_itself_under_its_daemon_and_at_a_boot(base):
    with unjoined(2, release.build(BOUND)) as ms:
        running, booting = ms
        share_bound(base, ms)
        before = running.must(DAEMON), loads(running)
        running.say("/root/keelfs install")
        expect_converted(running)
        running.say("keelfs share app --publish")
        expect_equal((running.must(DAEMON), loads(running)), before, "the daemon and its loads")

        upgrade_and_boot(booting)
        runs(booting, "shared")
        expect_converted(booting)
        expect_equal(set(loads(booting)), {"shared"}, "the loads after the boot")
        edit(booting, "after")
        all_run(ms, "after")
        booting.say("systemctl stop keelfs-mount && systemctl restart app")
        for m in ms:
            m.must("! journalctl -b | grep -i 'ordering cycle'")


@test(limit=900, soak="waits for many trials")
def converted_and_bound_machines_exchange_edits_and_hold_back_typos(base):
    with unjoined(2, release.build(BOUND)) as ms:
        converted, bound = ms
        share_bound(base, ms)
        converted.say("/root/keelfs install")
        expect_converted(converted)
        for m in ms:
            edit(m, "from-" + m.name)
            all_run(ms, "from-" + m.name)
        edit(converted, "typo")
        reports(converted, "share_held_back")
        bound.must("systemctl is-active app && grep -x from-n2 /etc/app/conf")
        bound.say("/root/keelfs install")
        expect_held_back(ms, "typo")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
