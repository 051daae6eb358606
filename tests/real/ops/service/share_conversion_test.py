#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_conversion" tier=ci seconds=2400 online uninstrumented
"""A share of 0.11.0 is a bind mount, which the upgrade replaces by local files. It uses the stand-in service of
share_site.py, and the machines need what tests/catalogue/README.md says."""

from harness import release, rig, tap
from harness.tap import expect_equal, test
from share_site import Site, all_run, expect_held_back, init, join, machine_disk

BOUND = "0.11.0"
DAEMON = "systemctl show -P InvocationID app"


def share_bound(base, ms):
    """The first machine is the only member. Each gets the present program as /root/keelfs."""
    layer = machine_disk.pack_program(rig.keelfs(), base + "/program")
    init(ms[0])
    for m in ms[1:]:
        join(m, ms[0], "--mount-only --prefix /")
    for m in ms:
        m.put_program(layer, "/root/keelfs")
        m.must("mkdir /etc/app/.git && touch /etc/app/.git/HEAD /etc/app/conf~")
        m.say("keelfs share app --yes && findmnt /etc/app")
    ms[0].edit("shared")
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
    with Site(*[release.build(BOUND)] * 2) as ms:
        running, booting = ms
        share_bound(base, ms)
        before = running.must(DAEMON), running.loads()
        running.say("/root/keelfs install")
        expect_converted(running)
        running.say("keelfs share app --publish")
        expect_equal((running.must(DAEMON), running.loads()), before, "the daemon and its loads")

        upgrade_and_boot(booting)
        booting.runs("shared")
        expect_converted(booting)
        expect_equal(set(booting.loads()), {"shared"}, "the loads after the boot")
        booting.edit("after")
        all_run(ms, "after")
        booting.say("systemctl stop keelfs-mount && systemctl restart app")
        for m in ms:
            m.must("! journalctl -b | grep -i 'ordering cycle'")


@test(limit=900, soak="waits for many trials")
def converted_and_bound_machines_exchange_edits_and_hold_back_typos(base):
    with Site(*[release.build(BOUND)] * 2) as ms:
        converted, bound = ms
        share_bound(base, ms)
        converted.say("/root/keelfs install")
        expect_converted(converted)
        for m in ms:
            m.edit("from-" + m.name)
            all_run(ms, "from-" + m.name)
        converted.edit("typo")
        converted.reports("share_held_back")
        bound.must("systemctl is-active app && grep -x from-n2 /etc/app/conf")
        bound.say("/root/keelfs install")
        expect_held_back(ms, "typo")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
