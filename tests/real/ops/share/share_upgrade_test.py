#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_upgrade" tier=ci seconds=2400 online uninstrumented
"""A cluster with a share is upgraded as docs/operations/UPGRADE.md says, and a machine that skips a step does not start
its service on the files from before sharing. It uses the stand-in service of harness/stand_in.py, and the machines need
what tests/catalogue/README.md says."""

import pathlib
import re
import types

from harness import ROOT, machine_disk, machine_writers, release, rig, tap
from harness.stand_in import SHARE, all_run, edit, edit_shared, loads, reports, runs, unjoined
from harness.tap import expect, expect_equal, test

DAEMON = "systemctl show -P InvocationID app"
IS_SHARING = "systemctl is-active keelfs-share@app && ! findmnt /etc/app"
LEFTOVERS = "find /etc/systemd -name keelfs-seeded -o -name 'keelfs-share@*.conf' -o -name keelfs-reload@.path"
RUNS_OLD_PROGRAM = "readlink /proc/[0-9]*/exe | grep 'keelfs (deleted)'"


def form_cluster(base, ms, members, share):
    """That many machines are members. All share the value "shared", and have this release's program as /root/keelfs."""
    layer = machine_disk.pack_program(rig.keelfs(), base + "/program")
    ms.form_cluster(members)
    for m in ms[members:]:
        m.join(ms[0].invitation(" --mount-only"))
    for m in ms:
        machine_disk.put_program(m, layer, "/root/keelfs")
        m.say(share)
    edit(ms[0], "shared")
    all_run(ms, "shared")
    for m in ms:
        m.eventually("! keelfs status | grep 'tries a change'")


def expect_upgraded(ms):
    version = ms[0].must("/root/keelfs version").split()[2]
    for m in ms:
        m.eventually("keelfs status && " + IS_SHARING)
        m.must("! " + RUNS_OLD_PROGRAM)
        expect_equal(m.must(LEFTOVERS), "", "what remains of a bind mount on " + m.name)
        m.must("! journalctl -b | grep -i 'ordering cycle'")
    ms[0].eventually("[[ $(keelfs status --all | grep -cE ' up +%s ') == %d ]]" % (version, len(ms)))
    edit(ms[-1], "upgraded")
    all_run(ms, "upgraded")


@test(limit=900)
def a_cluster_with_a_share_is_upgraded_from_the_previous_release_under_writes(base):
    with unjoined(3, release.build()) as ms:
        form_cluster(base, ms, 3, SHARE)
        cluster, daemons = types.SimpleNamespace(all=ms, members=ms), [m.must(DAEMON) for m in ms]
        for m in ms:
            m.must("ln -s /usr/local/bin/keelfs /usr/bin/")  # for the writers
            machine_writers.start_writers(m)
        for m in ms:
            machine_writers.await_writes(cluster)
            for restart in re.findall(r"systemctl restart \S+", m.say("/root/keelfs install", "restart keelfs.service")):
                m.say(restart)
            m.eventually("keelfs status")
            if m is ms[0]:
                for editor in ms[:2]:  # one of each release
                    edit(editor, "from-" + editor.name)
                    all_run(ms, "from-" + editor.name)
        machine_writers.await_writes(cluster)
        expect_upgraded(ms)
        machine_writers.expect_all_writes(cluster)
        expect_equal([m.must(DAEMON) for m in ms], daemons, "the runs of the daemons")


# --- from a release whose shares are bind mounts ---

def manual_steps():
    """Returns the commands of the steps 2 to 5, which pass $units on in a file."""
    section = pathlib.Path(ROOT, "docs/operations/UPGRADE.md").read_text().split("\n## From older releases\n")[1]
    section = section.split("\n## ")[0]
    note, *others = re.findall(r"^```\n(.*?)\n```$", section.replace("nginx", "app"), re.M | re.S)
    return [note + "; declare -p units >/root/units"] + [". /root/units; " + step for step in others]


@test(limit=900, soak=release.IN_SOAK)
def a_cluster_with_a_share_is_upgraded_from_0_11_0_by_the_manual(base):
    note, copy, stop, start = manual_steps()
    with unjoined(4, release.build("0.11.0")) as ms:
        form_cluster(base, ms, 3, "keelfs share app --ignore leases --yes && findmnt /etc/app")
        ms[0].say("echo ignored >/etc/app/leases && echo kept >/cluster/data")
        daemons = [m.must(DAEMON) for m in ms]
        for step in note, copy, stop, "/root/keelfs install && " + start:
            for m in reversed(ms):
                m.say(step)
        expect_upgraded(ms)
        for m in ms:
            expect_equal(m.must("cat /etc/app/leases /cluster/data /var/backups/app.before-sharing/conf").split(),
                         ["ignored", "kept", "local"], "the files of " + m.name)
            expect("local" not in loads(m)[loads(m).index("shared"):], "%s has loaded %s" % (m.name, loads(m)))
        expect_equal([m.must(DAEMON) for m in ms], daemons, "the runs of the daemons")


def await_log(m, text):
    """The service must still be waiting then."""
    m.eventually("journalctl -b -u keelfs-share@app | grep -F '%s'" % text)
    m.must("systemctl list-jobs | grep -E ' app.service +start +waiting' && grep -x local /etc/app/conf")
    expect_equal(loads(m), [], "the loads on %s after '%s'" % (m.name, text))


def expect_old_files_stay_unused(base, version, share):
    """No machine copies its share. The member is upgraded under its running service, and the other one boots."""
    with unjoined(2, release.build(version)) as ms:
        running, booting = ms
        form_cluster(base, ms, 1, share + " && findmnt /etc/app")
        before = len(loads(running))
        booting.say("systemctl stop keelfs-share@app keelfs-mount && /root/keelfs install")
        running.say("systemctl stop keelfs-share@app && mv /cluster/etc/{app,renamed} && systemctl stop keelfs")
        booting.power_cycle()
        await_log(booting, "does not work")

        running.say("/root/keelfs install && systemctl start keelfs && systemctl start --no-block keelfs-share@app")
        await_log(booting, "is missing")
        reports(booting, "share_waiting")
        reports(running, "share_waiting")
        running.say("echo later >/cluster/etc/renamed/conf && test ! -e /cluster/etc/app && mv /cluster/etc/{renamed,app}")

        all_run(ms, "later")
        expect_equal((set(loads(running)[before:]), loads(booting)), ({"later"}, ["later"]), "the loads")
        for m in ms:
            m.must("grep -x local /var/lib/keelfs-share/app/replaced/*/etc/app/conf")
        expect_upgraded(ms)


@test(limit=900, soak=release.IN_SOAK)
def a_service_of_0_11_0_does_not_start_on_its_files_from_before_sharing(base):
    expect_old_files_stay_unused(base, "0.11.0", "keelfs share app --yes")


@test(limit=900, soak=release.IN_SOAK)
def nor_does_one_of_0_9_0_which_has_not_recorded_its_bind_mount(base):
    expect_old_files_stay_unused(base, "0.9.0", "systemctl enable --now keelfs-share@app")


@test(limit=900, soak=release.IN_SOAK)
def a_bind_mount_stays_beside_an_old_mount_and_a_typo_brings_no_old_files_back(base):
    with unjoined(1, release.build("0.11.0")) as ms:
        m, = ms
        form_cluster(base, ms, 1, "keelfs share app --yes")
        edit(m, "typo")
        reports(m, "share_held_back")
        m.say("/root/keelfs install")  # it waits a minute for the share
        m.eventually("journalctl -u keelfs-share@app | grep 'runs a release before'")
        m.must("findmnt /etc/app && grep -x typo /etc/app/conf")
        m.power_cycle()
        await_log(m, "is held back")
        edit_shared(m, "corrected")
        runs(m, "corrected")
        expect_equal(loads(m), ["corrected"], "the loads after the boot")
        expect_upgraded(ms)


@test(limit=900, soak=release.IN_SOAK)
def a_service_that_keelfs_waits_for_starts_at_once_and_is_reloaded_later(base):
    with unjoined(1, release.build("0.11.0")) as ms:
        m, = ms
        m.put("/etc/systemd/system/app.service.d/early.conf", "[Unit]\nDefaultDependencies=no\nBefore=keelfs.service\n")
        form_cluster(base, ms, 1, "systemctl daemon-reload && keelfs share app --yes")
        m.say("systemctl stop keelfs-share@app keelfs && /root/keelfs install")
        m.power_cycle()
        runs(m, "shared")
        expect_equal(loads(m), ["local", "shared"], "the loads after the boot")
        expect_upgraded(ms)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
