#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_restarts" tier=soak seconds=1200 online
"""How a share treats its daemons under a real systemd: restarts, and their own writes.
It needs what share_trial_test.py needs."""

from harness import rig, tap
from harness.stand_in import (ENABLED, SERVICE, all_run, cluster, edit, expect_held_back, first_to_load, is_well, loads,
                              reports, runs)
from harness.tap import expect, expect_equal, test

in_the_soak = test(limit=600, soak="boots machines, and waits for trials")

UNIT = "/etc/systemd/system/app.service"
WITHOUT_RELOAD = SERVICE.replace("ExecReload=/usr/local/bin/app reload\n", "")
# The machines have one clock.
SLOW = WITHOUT_RELOAD + """ExecStop=sh -c 'date +%%s.%%N >/run/interrupted; sleep 2'
ExecStartPost=sh -c 'date +%%s.%%N >>/run/interrupted'
"""


def share(ms, unit, settings="TRIAL=yes", start="app"):
    for m in ms:
        m.put(UNIT, unit)
        m.put("/etc/systemd/system/keelfs-share@app.service.d/test.conf", "[Service]\nEnvironment=%s\n" % settings)
        m.say("systemctl daemon-reload && systemctl restart %s && systemctl -q enable --now keelfs-share@app" % start)
        m.say("keelfs share app --publish --yes")


def publish(m, value):
    edit(m, value)
    m.eventually("grep -x %s /cluster/etc/app/conf" % value)


def interruptions(ms, value):
    """Makes an edit, and returns when each daemon was down for it, in order."""
    edit(ms[0], value)
    all_run(ms, value)
    return sorted([float(time) for time in m.must("cat /run/interrupted").split()] for m in ms)


@in_the_soak
def machines_restart_one_at_a_time(_):
    with cluster(4, share="") as ms:
        share(ms, SLOW + ENABLED)
        times = interruptions(ms, "one")
        expect(all(a[1] < b[0] for a, b in zip(times, times[1:])), "two daemons were down at once: %s" % times)

        tap.note("=== a large fleet has more lanes")
        ms[0].say("python3 -c \"import os; [os.setxattr('/cluster/etc/app', 'user.keelfs-trial.on.x%d' % i, b'') "
                  "for i in range(90)]\"")
        interruptions(ms, "two")
        ms[0].say("python3 -c \"import os; print(os.listxattr('/cluster/etc/app'))\" | grep -c 'trial.lane'")
        for m in ms:
            is_well(m)


@in_the_soak
def a_socket_survives_quick_edits_and_a_typo(_):
    with cluster(1, share="") as (m,):
        m.put("/etc/systemd/system/app.socket",
              "[Unit]\nPartOf=app.service\nStartLimitIntervalSec=1h\n[Socket]\nListenStream=/run/app.sock\n")
        # Without a limit of its own, the service always reaches the socket's first.
        share([m], "[Unit]\nRequires=app.socket\nStartLimitIntervalSec=0\n" + WITHOUT_RELOAD + "Restart=on-failure\n" + ENABLED)
        for i in range(7):
            edit(m, "edit%d" % i)
            runs(m, "edit%d" % i)
        edit(m, "typo")
        expect_held_back([m], "typo")
        m.eventually("systemctl is-failed app.socket")
        edit(m, "good")
        runs(m, "good")
        m.say("systemctl is-active app.socket")


@in_the_soak
def a_disabled_service_returns_only_if_a_change_has_ended_it(_):
    with cluster(1) as (m,):
        m.say("systemctl kill -s KILL app")
        m.eventually("systemctl is-failed app")
        m.say("systemctl -q disable --now app")
        publish(m, "one")
        expect_equal(loads(m), ["local"], "the loads of a disabled service")
        m.say("systemctl start app")
        edit(m, "typo")
        expect_held_back([m], "typo")
        edit(m, "two")
        runs(m, "two")


@in_the_soak
def a_daemon_that_its_reload_kills_is_restarted(_):
    with cluster(2, share="") as ms:
        share(ms, "[Service]\nExecStartPre=sh -c 'cat /etc/app/conf >>/run/loads'\nExecStart=sleep infinity\n"
              "ExecReload=kill -HUP $MAINPID\nRestart=on-failure\n" + ENABLED)
        for value in "one", "two":
            edit(ms[0], value)
            all_run(ms, value)
        for m in ms:
            is_well(m)
            expect_equal(m.must("journalctl -u app | grep -c Reloading"), "1", "the reloads on " + m.name)


@in_the_soak
def a_daemon_that_exits_at_a_reload_because_of_its_socket_is_restarted(_):
    """Debian 12's sshd does so."""
    with cluster(2, share="") as ms:
        for m in ms:
            m.put("/etc/systemd/system/app.socket", "[Socket]\nListenStream=/run/app.sock\n")
        share(ms, "[Unit]\nWants=app.socket\n" + WITHOUT_RELOAD + "ExecReload=kill -USR1 $MAINPID\n" + ENABLED)
        edit(ms[0], "typo")
        expect_held_back(ms, "typo")
        for value in "one", "two", "three":
            edit(ms[0], value)
            all_run(ms, value)
        for m in ms:
            is_well(m)
        expect_equal(ms[1].must("journalctl -u app | grep -c Reloading"), "1", "the reloads on n2")


@in_the_soak
def a_change_in_etc_default_restarts_a_service_that_reloads(_):
    with cluster(2, share="") as ms:
        for m in ms:
            m.put("/etc/default/app", "VALUE=old\n")
        share(ms, SERVICE + "EnvironmentFile=/etc/default/app\n" + ENABLED, "DIRECTORY2=/etc/default/app")
        ms[0].say("echo VALUE=new >/etc/default/app")
        for m in ms:
            m.eventually("grep -z VALUE=new /proc/$(systemctl show -P MainPID app)/environ")
        before = [m.must("systemctl show -P MainPID app") for m in ms]
        for m in ms:
            m.say("keelfs share app --publish --yes")
        edit(ms[0], "one")
        all_run(ms, "one")
        expect_equal([m.must("systemctl show -P MainPID app") for m in ms], before, "the processes after a reload")


@in_the_soak
def a_pattern_finds_the_instances_that_run_at_each_change(_):
    with cluster(1, share="") as (m,):
        m.put("/etc/systemd/system/part@.service", "[Service]\nExecStartPre=sh -c 'cat /etc/app/conf >>/run/part-%i'\n"
              "ExecStart=sleep infinity\n" + ENABLED)
        share([m], SERVICE, '"UNITS=part@*.service part@a.service"', start="part@a")
        m.say("sed -i 's/ part@a.service//' /etc/systemd/system/keelfs-share@app.service.d/test.conf")
        publish(m, "one")
        m.say("systemctl stop part@a && systemctl daemon-reload && systemctl restart keelfs-share@app")
        publish(m, "two")  # without any instance
        m.say("systemctl start part@b part@c")
        publish(m, "three")
        expect_equal(m.must("cat /run/part-[abc]").split(), "local one two three two three".split(), "the starts")


@in_the_soak
def a_handover_during_a_trial_is_no_failure_but_a_typo_is(_):
    with cluster(2, share="systemctl -q disable --now app && rm /run/loads && keelfs share app && "
                          "systemctl -q enable --now keelfs-leader@app") as ms:
        leader, (standby,) = first_to_load(ms, "local")
        runs(leader, "local")
        leader.say("echo one >/etc/app/conf; until grep -q one /run/loads; do sleep 0.1; done; sleep 1; "
                   "systemctl restart keelfs-leader@app")
        runs(standby, "one")
        standby.say("keelfs share app --publish --yes")
        is_well(leader)
        edit(standby, "typo")
        reports(leader, "share_held_back")
        leader.must("! grep typo /etc/app/conf /cluster/etc/app/conf")


@in_the_soak
def what_the_daemon_writes_stays_on_its_machine(_):
    """It appends what it gets through a pipe."""
    writer = ("[Service]\nExecStartPre=sh -c 'head -n 1 /etc/app/conf >>/run/loads; test -p /run/say || mkfifo /run/say'\n"
              "ExecStart=sh -c 'while read -r line; do echo \"$line\" >>/etc/app/conf; done <>/run/say'\n")
    with cluster(2, share="") as ms:
        share(ms, writer + ENABLED, "OWN_WRITES=local")
        primary, replica = ms
        replica.say("echo replica >/run/say")
        replica.eventually("grep replica /etc/app/conf")
        for editor, value in (primary, "one"), (replica, "two"), (primary, "three"):
            editor.say("keelfs share app --publish --yes && sed -i '1c %s' /etc/app/conf" % value)
            all_run(ms, value)
            expect_equal([m.must("cat /etc/app/conf") for m in ms], [value, value + "\nreplica"], "the files")
            if value == "two":
                replica.reboot()
                runs(replica, value)
                replica.eventually("keelfs share app --publish --yes")
        expect_equal(loads(primary)[-4:], "local one two three".split(), "the primary's starts")

        tap.note("=== nobody has seen who wrote this")
        replica.say("keelfs share app --publish --yes && systemctl stop keelfs-share@app && echo unseen >/run/say")
        replica.eventually("grep unseen /etc/app/conf")
        replica.say("systemctl start keelfs-share@app")
        replica.follow(reports(replica, "share_conflict")["fix"], "keelfs share app --reset")
        expect_equal([m.must("cat /etc/app/conf") for m in ms], ["three", "three\nreplica"], "the files")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
