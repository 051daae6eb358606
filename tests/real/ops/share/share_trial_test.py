#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_trial" tier=ci seconds=2400 online uninstrumented
"""`keelfs share` and its trials under a real systemd, with the stand-in service of harness/stand_in.py. The machines need
what tests/catalogue/README.md says."""

import re

from harness import probes, rig, tap
from harness.stand_in import (ENABLED, SERVICE, SHARE, all_run, cluster, edit, edit_shared, expect_held_back,
                              expect_unharmed, first_to_load, is_well, loads, problems, reports, runs, unjoined)
from harness.tap import expect, expect_equal, test

in_the_soak = test(limit=600, soak="boots machines, and waits for trials")

# After this many seconds, any machine would have claimed a trial that was left to it.
TAKEOVER = 15
# A reload would have followed a change within this many seconds.
QUIET = 5
GROUP = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecReload=/bin/true\n" + ENABLED
PART = "[Unit]\nPartOf=app.service\nBefore=app.service\n" + SERVICE + "[Install]\nWantedBy=app.service\n"
# What `keelfs share` can change.
STATE = """find /etc/systemd /etc/dpkg /etc/app /cluster/etc/app -type f,l -printf '%p %l %s\\n' 2>/dev/null | sort
cat /etc/systemd/system/keelfs-share@*/* 2>/dev/null; findmnt -no SOURCE /etc/app
systemctl is-active app keelfs-share@app; true"""


def counts(ms):
    return [len(loads(m)) for m in ms]


def expect_loads(ms, before, more, what):
    wanted = [count + more for count in before]
    tap.wait_until(lambda: all(now >= count for now, count in zip(counts(ms), wanted)), 60, "the reloads after " + what)
    tap.settle(QUIET)
    expect_equal(counts(ms), wanted, "the loads after " + what)


# --- typos ---

@test(limit=900)  # the first run downloads the machines' files
def a_typo_stops_one_machine_and_a_reset_starts_it(_):
    with cluster() as ms:
        edit(ms[1], "typo")
        first, others = expect_held_back(ms, "typo")
        expect(first is ms[1], "another machine has tried the edit")
        others[0].refuses("keelfs undo /cluster/etc/app </dev/null", "failed on n2.*keelfs share app --reset")
        first.follow(reports(others[0], "share_held_back")["fix"], "keelfs share app --reset")
        for m in ms:
            runs(m, "local")
            is_well(m)
        expect_unharmed(others)
        expect_equal(first.must("cat /var/lib/keelfs-share/app/replaced/*/etc/app/conf"), "typo", "the saved file")
        expect_equal(first.must("ls -A /etc/app"), "conf", "the service's directory")


@in_the_soak
def a_typo_on_the_mount_is_taken_back_and_an_undo_removes_it(_):
    with cluster() as ms:
        edit_shared(ms[1], "typo")
        _, others = expect_held_back(ms, "typo")
        others[0].follow(reports(others[0], "share_held_back")["fix"], "keelfs undo")
        for m in ms:
            runs(m, "local")
            is_well(m)
        expect_unharmed(others)


@in_the_soak
def the_same_typo_on_all_machines_stops_one(_):
    with cluster() as ms:
        for m in ms:
            edit(m, "typo")
        for m in ms:
            reports(m, "share_held_back")
        tap.settle(TAKEOVER)
        expect_equal(sum("typo" in loads(m) for m in ms), 1, "the machines that have loaded the typo")
        for m in ms:
            edit(m, "good")
        all_run(ms, "good")
        for m in ms:
            is_well(m)


@in_the_soak
def failed_corrections_and_equal_rewrites_stop_no_second_machine(_):
    with cluster() as ms:
        edit_shared(ms[0], "typo1")
        first, others = expect_held_back(ms, "typo1")
        for m, value in zip((*others, first), ("typo2", "typo3", "typo4")):
            edit_shared(m, value)
            expect_equal(expect_held_back(ms, value)[0].name, first.name, "the machine that tries " + value)
        for rewrite in "echo typo4 >", "sed -i s/x/x/ ", "touch ":
            others[0].say(rewrite + "/cluster/etc/app/conf")
            tap.settle(TAKEOVER)
            expect_held_back(ms, "typo4")
        edit_shared(others[1], "good")
        all_run(ms, "good")
        expect_unharmed(others)


@in_the_soak
def a_typo_during_an_earlier_trial_stops_one_machine(_):
    with cluster() as ms:
        for typo, gate in ("typo1", "touch /run/gate"), ("typo2", "true"):  # during the reload, and just after it
            for m in ms:
                m.must(gate)
            edit(ms[0], "before-" + typo)
            first_to_load(ms, "before-" + typo)
            edit(ms[0], typo)
            for m in ms:
                m.must("rm -f /run/gate")
            expect_held_back(ms, typo)
            edit(ms[0], "after-" + typo)
            all_run(ms, "after-" + typo)
            for m in ms:
                m.must("echo after-%s >/run/loads" % typo)


@in_the_soak
def a_daemon_that_exits_with_0_fails_its_trial(_):
    with cluster() as ms:
        edit(ms[0], "quit")
        first, others = expect_held_back(ms, "quit")
        expect_equal(first.attempt("systemctl is-active app")[1], "inactive", "the state of a daemon that has not failed")
        edit(first, "good")
        all_run(ms, "good")
        expect_unharmed(others)


@in_the_soak
def a_new_setting_keeps_the_record_of_a_daemon_that_has_exited(_):
    with cluster(2) as ms:
        edit(ms[0], "quit")
        first, _ = expect_held_back(ms, "quit")
        first.say("keelfs share app --ignore '*.log'")
        reports(first, "shared_service_failed")
        edit(ms[0], "good")
        all_run(ms, "good")


@in_the_soak
def reset_failed_keeps_a_service_off_and_frees_the_trial(_):
    with cluster(2) as ms:
        edit(ms[0], "typo")
        first, others = expect_held_back(ms, "typo")
        first.say("systemctl stop app && systemctl reset-failed app")
        edit(first, "good")
        all_run(others, "good")
        expect_equal(first.attempt("systemctl is-active app")[1], "inactive", "the service that was turned off")


@in_the_soak
def an_edit_that_is_held_as_an_echo_gets_no_verdict(_):
    """Each edit follows the first machine's restart at once, until one is held there. That one becomes a typo."""
    with cluster(share="keelfs share app --restart") as ms:
        edit(ms[0], "0")
        first, _ = first_to_load(ms, "0")
        first.attempt("for n in {1..30}; do echo $n >/etc/app/conf; timeout 40 sh -c \"until grep -qx $n /run/loads; "
                      "do sleep 0.2; done\" || break; done; echo typo >/etc/app/conf", 300)
        tap.wait_until(lambda: any("typo" in loads(m) for m in ms), 200, "a trial", pause=1)
        tap.settle(TAKEOVER)
        expect_equal(sum("typo" in loads(m) for m in ms), 1, "the machines that have loaded the typo")


@in_the_soak
def the_check_runs_outside_the_share_in_a_fixed_environment(_):
    with cluster(1, share="OWN=1 keelfs share app --check 'echo $PWD $HOME $DIRECTORY ${OWN-unset} >>/run/checks'") as ms:
        edit(ms[0], "good")
        all_run(ms, "good")
        expect_equal(ms[0].must("cat /run/checks").splitlines(), ["/ /root /etc/app unset"] * 2)


@test(limit=900)
def a_drop_in_of_the_reload_unit_runs_everywhere_and_can_fail_the_trial(_):
    with cluster(init_flags="--mount-options consistency=available") as ms:
        for m in ms:
            m.put("/etc/systemd/system/keelfs-reload@app.service.d/own.conf", "[Service]\n"
                  "ExecStartPre=grep -v refused /etc/app/conf\nExecStartPost=cp /etc/app/conf /run/copy\n")
            m.must("systemctl daemon-reload")
        edit(ms[0], "refused")
        tap.wait_until(lambda: sum("share_held_back" in problems(m) for m in ms) >= 2, 60, "the warnings", pause=1)
        expect_equal(sum(m.attempt("systemctl is-failed keelfs-reload@app")[0] == 0 for m in ms), 1, "the failed reloads")
        edit(ms[0], "good")
        for m in ms:
            m.eventually("grep -x good /run/copy")
            is_well(m)
            expect_equal(loads(m), ["local", "good"], "the loads on " + m.name)


# --- machines that cannot try a change ---

@in_the_soak
def another_machine_takes_over_from_a_dead_first_one(_):
    with cluster() as ms:
        for m in ms:
            m.must("touch /run/gate")
        edit_shared(ms[0], "good")
        first, others = first_to_load(ms, "good")
        tap.settle(TAKEOVER)
        expect_equal([loads(m) for m in others], [["local"]] * 2, "the loads while the first machine lives")
        first.close()
        for m in others:
            m.must("rm /run/gate")
        all_run(others, "good")
        first.boot()
        runs(first, "good")


@in_the_soak
def a_confined_machine_tries_changes_and_a_read_only_one_follows(_):
    with unjoined(3) as ms:
        member, confined, reader = ms
        ms.form_cluster(1)
        member.say(SHARE)
        for m, access in (confined, "--prefix /etc/app/"), (reader, "--prefix /etc/app/ --read-only"):
            m.join(member.invitation(" --mount-only " + access))
            m.say(SHARE)
        edit(member, "one")
        all_run(ms, "one")
        member.say("systemctl stop app")
        edit(confined, "typo")
        expect(expect_held_back([confined, reader], "typo")[0] is confined, "the read-only machine has gone first")
        tap.settle(25)  # without a verdict, it would act alone after 20 s
        expect_unharmed([reader])
        edit(confined, "two")
        all_run([confined, reader], "two")
        confined.say("systemctl stop app")
        edit(member, "three")
        runs(reader, "three")


@in_the_soak
def a_standby_follows_without_a_write(_):
    with unjoined(2) as ms:
        primary, standby = ms
        for m in ms:
            m.say("/keelfs init --tokens 0")
        primary.say(SHARE + " && keelfs cert issue from /root/from --prefix / --read-only")
        standby.say("keelfs cert issue to /root/to --prefix /")
        for path in standby.must("ls /root/to/*").split():
            primary.put(path, standby.run("cat " + path))
        primary.say("systemd-run -q -u mirror keelfs make-mirror --standby --prefix / --endpoints https://%s:2379 "
                    "--cacert /root/from/ca.crt --cert /root/from/client.crt --key /root/from/client.key "
                    "--dest-cacert /root/to/ca.crt --dest-cert /root/to/client.crt --dest-key /root/to/client.key https://%s:2379"
                    % (primary.address, standby.address))
        standby.eventually("test -e /cluster/etc/app/conf")
        standby.say(SHARE)
        for value in "one", "two":  # the second finds a copy of the primary's verdict
            edit(primary, value)
            all_run(ms, value)
        primary.say("echo later >/cluster/marker")
        standby.eventually("grep later /cluster/marker")
        primary.say("systemctl is-active mirror")
        verdict = ("cd /cluster/etc/app && "
                   "python3 -c \"import os; print([os.getxattr('.', a) for a in os.listxattr('.') if 'trial' in a])\"")
        expect("good n1 " in primary.must(verdict), "the primary has no verdict")
        expect_equal(standby.must(verdict), primary.must(verdict), "the standby's verdict")


@in_the_soak
def a_service_that_was_stopped_on_purpose_stays_stopped(_):
    with cluster() as ms:
        edit(ms[0], "one")
        stopped, others = first_to_load(ms, "one")  # it would also try the next change
        all_run(ms, "one")
        stopped.say("systemctl stop app")
        edit(stopped, "typo")  # it cannot try its edit, so another machine does
        expect_held_back(others, "typo")
        edit(stopped, "two")
        all_run(others, "two")
        expect_equal((loads(stopped), stopped.attempt("systemctl is-active app")[1]), (["local", "one"], "inactive"))
        is_well(stopped)
        stopped.say("systemctl start app")
        runs(stopped, "two")


@in_the_soak
def only_the_leader_of_an_elected_service_loads_a_change(_):
    with cluster(share="rm /etc/systemd/system/*.wants/app.service && systemctl stop app && rm /run/loads && "
                       "keelfs share app --check '! grep typo /etc/app/conf' && "
                       "systemctl -q enable --now keelfs-leader@app") as ms:
        leader, others = first_to_load(ms, "local")
        edit(others[0], "one")
        runs(leader, "one")
        edit(others[0], "typo")
        reports(leader, "share_held_back")
        expect_unharmed([leader])
        edit(others[1], "two")
        runs(leader, "two")
        expect_equal([loads(m) for m in others], [[], []], "the loads of the standbys")
        leader.say("systemctl stop keelfs-leader@app")
        first_to_load(others, "two")


# --- what counts as a change ---

@in_the_soak
def chmod_reloads_and_viewing_and_touch_do_not(_):
    with cluster() as ms:
        for command, more in (("vim -u NONE -i NONE -N -es -c 'set swapfile updatecount=1' -c 'e /etc/app/conf' -c preserve "
                               "-c '!ls -A /etc/app >/run/seen' -c q; grep swp /run/seen", 0),
                              ("vim -u NONE -i NONE -N -es -c 'set backup' -c wq /etc/app/conf", 0),
                              ("echo local >/etc/app/conf", 0), ("touch /etc/app/conf", 0), ("chmod 600 /etc/app/conf", 1),
                              ("chown daemon /etc/app/conf", 1),
                              ("vim -u NONE -i NONE -N -es -c s/local/edited/ -c wq /etc/app/conf", 1)):
            before = counts(ms)
            ms[1].say(command)
            expect_loads(ms, before, more, command)
        all_run(ms, "edited")


@in_the_soak
def a_service_that_rewrites_its_file_is_reloaded_until_the_printed_ignore(_):
    with cluster() as ms:
        edit(ms[0], "rewrite1")
        all_run(ms, "rewrite1")
        found = tap.wait_until(lambda: [p for m in ms if (p := problems(m).get("busy_file"))], 180, "a warning", pause=2)
        expect("the file /etc/app/leases " in found[0]["text"], found[0]["text"])

        def is_quiet():
            before = counts(ms)
            tap.settle(TAKEOVER)
            return counts(ms) == before
        tap.wait_until(is_quiet, 180, "the end of the reloads")
        for m in ms:
            m.follow(found[0]["fix"], "keelfs share")
        tap.wait_until(is_quiet, 60, "the end of the reloads")
        before = counts(ms)
        edit(ms[2], "rewrite2")
        expect_loads(ms, before, 1, "an edit")
        for m in ms:
            is_well(m)


@in_the_soak
def without_a_trial_a_script_may_edit_every_few_seconds(_):
    with cluster(1, share=SHARE + " --no-trial") as (m,):
        for n in range(16):
            edit(m, "edit%d" % n)
            tap.settle(3)
            expect_equal(problems(m), {}, "the warnings")
        expect("edit14" in loads(m), loads(m))


@in_the_soak
def a_group_with_a_reload_of_its_own_is_reloaded_itself(_):
    with cluster(1, share=None) as (m,):
        m.must("systemctl stop app")
        m.put("/etc/systemd/system/app.service", GROUP + "[Service]\nExecReload=cp /etc/app/conf /run/copy\n")
        m.put("/etc/systemd/system/app@.service", PART + "[Unit]\nReloadPropagatedFrom=app.service\n")
        m.say("systemctl -q enable app@main && systemctl start app && systemctl -q enable --now keelfs-share@app")
        tap.settle(QUIET)
        before = counts([m])
        edit(m, "one")
        m.eventually("grep -x one /run/copy", 20)
        expect_loads([m], before, 1, "an edit")
        # Such a command usually fails while the daemon is down.
        m.put("/etc/systemd/system/app.service.d/signal.conf", "[Service]\nExecReload=systemctl is-active app@main\n")
        m.must("systemctl daemon-reload")
        edit(m, "typo")
        m.eventually("systemctl is-failed app@main", 20)
        edit(m, "two")
        m.eventually("systemctl is-active app@main && grep -x two /run/copy", 30)


@in_the_soak
def a_group_that_refuses_a_typo_protects_its_parts_although_one_has_failed(_):
    with cluster(1, share=None) as (m,):
        m.must("systemctl stop app")
        m.put("/etc/systemd/system/app.service", GROUP + "[Service]\nExecReload=grep -qv typo /etc/app/conf\n")
        m.put("/etc/systemd/system/app@.service", PART)
        m.put("/etc/systemd/system/app@old.service.d/broken.conf", "[Service]\nExecStart=\nExecStart=/bin/false\n")
        m.say("systemctl -q enable app@main app@old && systemctl start app && systemctl -q enable --now keelfs-share@app")
        m.eventually("systemctl is-failed app@old")
        m.put("/etc/systemd/system/app@main.service.d/old.conf", "[Unit]\nRequires=app@old.service\n")
        m.must("systemctl daemon-reload")
        edit(m, "typo")
        tap.settle(QUIET)
        expect("typo" not in loads(m), "the part has loaded the typo")
        m.eventually("systemctl is-failed keelfs-reload@app && systemctl is-active app@main", 20)


@in_the_soak
def a_group_restarts_a_dead_part_that_systemd_shows_as_active(_):
    with cluster(1, share=None) as (m,):
        m.must("systemctl stop app")
        m.put("/etc/systemd/system/app.service", GROUP + "[Service]\nExecReload=/usr/local/bin/reload-main\n")
        m.put("/usr/local/bin/reload-main", "#!/bin/sh\nset -e\nsystemctl show -P SubState app@main | grep -x running\n"
              "systemctl reload app@main\ncp /etc/app/conf /run/copy\n")
        m.put("/etc/systemd/system/app@.service", PART + "[Service]\nRemainAfterExit=yes\n")
        m.say("chmod +x /usr/local/bin/reload-main && systemctl -q enable app@main && systemctl start app && "
              "systemctl -q enable --now keelfs-share@app")
        tap.settle(QUIET)
        edit(m, "quit")
        m.eventually("systemctl show -P SubState app@main | grep -x exited", 20)
        tap.settle(QUIET)
        edit(m, "good")
        m.eventually("grep -x good /run/copy && systemctl show -P SubState app@main | grep -x running", 30)


# --- boots ---

@in_the_soak
def a_daemon_behind_a_group_starts_on_the_current_files(_):
    with cluster(2, share=None) as ms:
        for m, share in zip(ms, (SHARE, "systemctl -q enable --now keelfs-share@app")):
            m.must("systemctl stop app")
            m.put("/etc/systemd/system/app.service", GROUP)
            m.put("/etc/systemd/system/app@.service", PART)
            # The daemon starts before its share.
            m.put("/etc/systemd/system/keelfs-share@.service.d/slow.conf", "[Service]\nExecStartPre=sleep 3\n")
            m.say("systemctl -q enable app@main && systemctl start app && " + share)
        for value in "one", "two":
            edit(ms[0], value)
            for m in ms:
                runs(m, value, "app@main")
        for m in ms:
            m.say("keelfs share app --publish")  # an installation that is still being watched would be taken back
            m.reboot()
            runs(m, "two", "app@main")
            expect_equal(set(loads(m)), {"two"}, "the loads after the boot of " + m.name)
            m.say("! journalctl -b | grep -i 'ordering cycle'")


@in_the_soak
def a_reload_that_a_shutdown_refuses_condemns_no_change(_):
    with cluster(1) as (m,):
        m.put("/etc/systemd/system/late.service", "[Unit]\nAfter=app.service keelfs.service\n[Service]\nType=oneshot\n"
              "RemainAfterExit=yes\nExecStart=true\nExecStop=sh -c 'echo one >/cluster/etc/app/conf; sleep 6'\n"
              "ExecStop=sh -c 'journalctl -u keelfs-share@app >/root/log'\n")
        m.say("systemctl start late")
        m.reboot()
        m.say("grep 'is destructive' /root/log && ! grep 'held back' /root/log")
        runs(m, "one")
        is_well(m)


# --- the command ---

@test(limit=900)
def the_command_can_fail_be_repeated_and_be_taken_back(_):
    with unjoined(1) as (m,):
        def expect_refusal(command, pattern):
            before = m.must(STATE)
            m.refuses(command, pattern)
            expect_equal(m.must(STATE), before, "the machine after " + command)

        expect_refusal("/keelfs share app", "'keelfs init'")
        m.say("/keelfs init --tokens 0")
        local = m.must(STATE)
        expect_refusal("setpriv --reuid 65534 keelfs share app", "sudo")
        expect_refusal("keelfs share ap", "no service or package called ap: name one of app")
        m.put("/root/systemctl", '#!/bin/sh\n[ "$1" != list-unit-files ] && exec /bin/systemctl "$@"\n')
        expect_refusal("chmod +x /root/systemctl; PATH=/root:$PATH keelfs share ap", "cannot ask systemd")
        expect_refusal("keelfs share app --check false", "the check fails")
        expect_refusal("keelfs share app --source /tmp/app", "not on a keelfs mount")
        m.must("mkdir /root/failing")
        m.put("/root/failing/systemctl", '#!/bin/sh\ncase "$*" in *restart*) exit 1 ;; esac\nexec /bin/systemctl "$@"\n')
        expect_refusal("chmod +x /root/failing/systemctl; PATH=/root/failing:$PATH keelfs share app", "has not started")
        expect_equal(m.must("ls -A /cluster/etc"), "", "what is left of a first copy that was taken back")
        m.say("mkdir -p /cluster/etc/app && echo typo >/cluster/etc/app/conf")
        expect_refusal("keelfs share app", "conf.*--yes")
        expect_refusal("keelfs share app --yes --check '! grep typo /etc/app/conf'", "typo.*fail the check on this machine")
        expect_equal(loads(m), ["local"], "the loads")
        expect_refusal("keelfs share app --yes", "held back.*the service has stopped.*Nothing was changed")
        runs(m, "local")

        m.say("echo shared >/cluster/etc/app/conf && keelfs share app --yes --ignore '*.log'")
        runs(m, "shared")
        before = m.must(STATE), loads(m), probes.activity(m)
        m.say("keelfs share app && keelfs share app.service --ignore '*.log'")
        expect_equal((m.must(STATE), loads(m), probes.activity(m)), before, "the machine after the second run")
        expect_refusal("keelfs share app --check false", "the check fails")
        m.say(r"""keelfs share app --check 'printf "%s\n" "\"$DIRECTORY\"" >/run/checked' && rm /run/checked""")
        listed = m.say("keelfs share 2>/dev/null")
        expect(re.search(r"app +/etc/app +/cluster/etc/app +app.service +--check .*--ignore '\*.log'", listed), listed)
        listed = m.say("keelfs share app --ignore own >/dev/null && keelfs share 2>/dev/null")
        expect("--ignore '*.log' --ignore own" in listed, "a pattern is dropped: " + listed)
        listed = m.say("keelfs share app --ignore '' --ignore own >/dev/null && keelfs share 2>/dev/null")
        expect("*.log" not in listed and "--ignore own" in listed, listed)
        printed = m.say("(umask 077; echo s3cret >/etc/app/key) && keelfs share app --publish --yes | cat")
        expect("s3cret" not in printed, "a private file goes to a log: " + printed)
        m.say("mkdir -m 700 /etc/app/private && echo s3cret >/etc/app/private/key && keelfs share app --publish")
        printed = m.say("rm -r /etc/app/private && keelfs share app --publish --yes | cat")
        expect("s3cret" not in printed, "a file of a removed private directory goes to a log: " + printed)
        m.must("rm /etc/app/key")
        edit(m, "edited")
        runs(m, "edited")
        m.say("keelfs share app --publish")
        expect_equal(m.must("cat /run/checked"), '"/etc/app"', "the check's output")

        for _ in range(2):
            m.say("keelfs share --stop app")
        expect_equal(m.must("cat /etc/app/conf /cluster/etc/app/conf && rm -r /cluster/etc/app"), "edited\nedited")
        edit(m, "local")
        expect_equal(m.must(STATE), local, "the machine after --stop")
        m.say("keelfs share app && systemctl stop app && rm /etc/systemd/system/app.service && systemctl daemon-reload")
        m.say("PATH=/root:$PATH keelfs share --stop app && ! systemctl is-active keelfs-share@app")


@in_the_soak
def the_command_needs_a_working_mount(_):
    with cluster(2, share=None) as (n1, n2):
        before = n1.must("find /etc/systemd /etc/app | sort")
        for m in n2, n1:  # no quorum, and then no mount
            m.say("systemctl stop keelfs")
            n1.eventually("! grep -x ok /cluster/.keelfs/health")
            n1.refuses("keelfs share app", "does not work.*'keelfs status'")
        expect_equal(n1.must("find /etc/systemd /etc/app | sort"), before)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
