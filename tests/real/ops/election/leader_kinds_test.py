#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "leader_kinds" tier=systemd seconds=900 alone
"""keelfs-leader@.service under a real systemd: kinds of unit, failures, health checks and deployments. The output is
a transcript.

It takes the variable of harness/packages.py."""

import contextlib
import pathlib
import re
import threading
import time

from harness import ROOT, packages, release, tap
from harness.elections import (TIMER, Election, await_leader, await_no_problem, await_problem, lone_machine, problem,
                               put_unit, runs)
from harness.fleet import Fleet
from harness.packages import NEEDS, released
from harness.tap import expect, expect_equal, test

# Each shows in a way that runs() knows that it runs.
KINDS = {
    "simple": "ExecStart=sleep 1d\nSuccessExitStatus=0 1 143",
    "forking": "Type=forking\nExecStart=sh -c 'sleep 1d &'\nKillMode=process",
    "notify": "Type=notify\nNotifyAccess=all\nExecStart=sh -c 'systemd-notify --ready; exec sleep 1d'\nRestart=always",
    "oneshot": "Type=oneshot\nRemainAfterExit=yes\nExecStart=touch /run/oneshot.up\n"
               "ExecStop=sh -c 'sleep 2; rm /run/oneshot.up'",
    "timer": "Type=oneshot\nExecStart=sh -c 'test ! -e /run/broken && exec sleep 1d'",
    "office": "ExecStart=sleep 1d",  # a daemon with a timer
    "batch": "ExecStart=sh -c 'test ! -e /run/broken-batch && exec sleep 1d'",  # a timer's job with Type=simple
    "socket": "ExecStart=/lib/systemd/systemd-socket-proxyd 127.0.0.1:7001",
    "chroot": "RootDirectory=/jail\nBindReadOnlyPaths=/usr /lib -/lib64\nExecStart=/usr/bin/sleep 1d",
    "registered": "ExecStart=sh -c 'trap \": >/run/sigterm; exit\" TERM; sleep 1d & wait'",
}


def await_candidates(m, name, count):
    keys = "keelfs get --prefix /leaders/%s/ --keys-only" % name
    tap.wait_until(lambda: m.run(keys, any_status=True).count("/leaders/") == count, 90,
                   "%d candidates for %s" % (count, name), pause=0.5)


def lines(m, path):
    return int(m.run("cat %s 2>/dev/null | wc -l" % path))


@test(limit=900, needs=NEEDS, soak="takes minutes")
def each_kind_of_unit_runs_on_one_machine(base):
    overlaps, done = set(), threading.Event()
    units = " ".join("keelfs-leader@" + name for name in KINDS)

    def judge():
        while not done.wait(0.1):
            for name in KINDS:
                active = [m for m in election.ms if runs(m, name)]
                if len(active) > 1 and runs(active[0], name):
                    overlaps.add(name)

    def settle():
        for name in KINDS:
            await_candidates(election.ms[0], name, 3)
        leaders = {name: await_leader(election.ms, name) for name in KINDS}
        expect_equal(overlaps, set(), "the services that ran on two machines")
        return leaders

    def start_on_standbys(leaders):
        for m in election.ms:
            idle = " ".join(name for name in KINDS if leaders[name] is not m)
            if idle:
                m.say("systemctl -q revert {0} && systemctl start {0} && systemctl restart {0}".format(idle))
            if leaders["registered"] is not m:
                m.say("systemctl -q enable --now keelfs-register@registered")
            if leaders["socket"] is not m:
                m.run("socat -T 1 /dev/null TCP:127.0.0.1:7000", any_status=True)
        expect_equal(settle(), leaders, "the leaders")

    def upgrade(leaders):
        for m in election.ms:
            m.install_program()
            m.say("systemctl restart keelfs")
        expect_equal(settle(), leaders, "the leaders")
        for m in reversed(election.ms):
            m.say("systemctl restart keelfs-leader@yearly %s && rm -f /run/sigterm" % units)
            settle()

    def cut(leaders):
        old = leaders["simple"]
        old.eventually("keelfs get /registered | grep .")
        election.cut(old)
        for name in KINDS:
            await_leader([m for m in election.ms if m is not old], name)
        old.say("journalctl -o short-precise -n 20 -u registered -u 'keelfs-*@registered'")
        old.say("rm /run/sigterm && ! journalctl | grep outlasted")
        election.net.heal()

    def crash(leaders):
        leaders["timer"].say("touch /run/broken")  # the timer is overdue, so it starts the job again at once
        leaders["batch"].say("touch /run/broken-batch")
        for name, m in leaders.items():
            m.say("systemctl stop oneshot" if name == "oneshot" else "kill -KILL " + m.main_pid(name))
        for name, old in leaders.items():
            await_leader([m for m in election.ms if m is not old], name)

    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "simple", released(release.PREVIOUS))
        for m in election.ms:
            for name, settings in KINDS.items():
                put_unit(m, name, settings)
            put_unit(m, "yearly", "ExecStart=touch /run/yearly.up")
            for name in "timer", "batch", "office", "yearly":
                times = "*:*:0/5" if name in ("timer", "batch") else "2199-01-01"
                m.put("/etc/systemd/system/%s.timer" % name, TIMER % times)
            m.put("/etc/keelfs/leader/office.env", "KIND=daemon\n")
            m.say("systemctl -q enable --now keelfs-leader@{batch,yearly} {batch,office,yearly}.timer")
            m.put("/etc/systemd/system/socket.socket", "[Socket]\nListenStream=7000\n[Install]\nWantedBy=sockets.target\n")
            # These have only a small part of the TTL for their stops, so systemd must not be stopping all others then.
            m.put("/etc/keelfs/leader/oneshot.env", "TTL=30\n")
            m.put("/etc/keelfs/leader/registered.env", "TTL=60\n")
            # The drain outlasts the tenth of the TTL that is left when the leader is cut off.
            m.put("/etc/keelfs/register/registered.env", "KEY=/registered\nVALUE=%s\nDRAIN=7s\n" % m.name)
            m.say("mkdir /jail && systemd-run -q socat TCP-LISTEN:7001,fork EXEC:hostname && "
                  "systemctl -q enable keelfs-register@registered && systemctl -q enable --now %s && "
                  "systemctl -q enable --now socket.socket timer.timer && systemctl restart %s" % (units, units))
            for name in KINDS:
                await_candidates(m, name, election.ms.index(m) + 1)
        stack.callback(done.set)
        threading.Thread(target=judge).start()
        election.ms[0].say("systemctl start office")  # as its timer would
        leaders = settle()
        for fault in (upgrade, start_on_standbys, cut, start_on_standbys, crash):
            tap.note("=== " + fault.__name__)
            fault(leaders)
            leaders = settle()
            leaders["socket"].say("socat -u TCP:127.0.0.1:7000 -", leaders["socket"].name)
            expect(not any(runs(m, "yearly") for m in election.ms), "a takeover has started a timer's job")


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_service_that_fails_everywhere_is_a_problem_and_is_retried_less_often(base):
    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "app")
        n1 = election.ms[0]
        for m in election.ms:
            put_unit(m, "app", "ExecStart=sh -c 'echo >>/run/runs; test -e /run/good || exit 7; exec sleep 1d'")
            m.say("systemctl -q enable --now " + election.unit)
        await_problem(n1, "app", *("%s (exit status 7)" % m.name for m in election.ms))
        n1.eventually("test $(wc -l </run/runs) -ge 5", 120)
        before = lines(n1, "/run/runs")
        for _ in range(15):
            expect(problem(n1), "the problem has ended")
            time.sleep(1)
        expect_equal(lines(n1, "/run/runs"), before, "the number of runs")
        n1.say("keelfs lock --timeout 20s /leaders/app true")
        election.ms[1].say("touch /run/good")
        await_leader(election.ms, "app")
        await_no_problem(n1)
        await_candidates(n1, "app", 3)

        election.ms[1].say("rm /run/good && systemctl restart app")
        await_problem(n1, "n2")
        for m in election.ms:
            m.say("systemctl -q disable --now " + election.unit)
        await_no_problem(n1)


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_health_check_hands_over_after_failures_in_a_row(base):
    m = lone_machine(base, {"app": "[Service]\nExecStart=sh -c 'echo >>/run/runs; exec sleep 1d'\n"})
    m.put("/etc/keelfs/leader/app.env", "HEALTH='echo >>/run/checks; sh /run/check'\n")
    m.put("/run/check", "exit 1")
    m.say("systemctl -q enable --now keelfs-leader@app")
    m.eventually("test $(wc -l </run/checks) -ge 5")  # the service is still starting
    m.put("/run/check", "test $(($(wc -l </run/checks) % 3)) = 0")
    m.eventually("test $(wc -l </run/checks) -ge 13")
    expect_equal((lines(m, "/run/runs"), problem(m)), (1, ""), "the number of starts, and the problem")
    m.put("/run/check", "sleep 1h")
    await_problem(m, "the health check timed out")
    m.eventually("test $(wc -l </run/runs) = 2")


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_job_runs_once_or_at_the_times_of_its_timer(base):
    job = "[Service]\nType=oneshot\nExecStart=sh -c 'echo >>/run/%N.runs; test ! -e /run/%N.bad'\n"
    m = lone_machine(base, {"once": job, "yearly": job, "often": job})
    m.put("/etc/systemd/system/yearly.timer", TIMER % "2199-01-01")
    m.put("/etc/systemd/system/often.timer", TIMER % "*:*:0/5")
    m.say("systemctl -q enable --now yearly.timer keelfs-leader@{once,yearly,often}")
    m.eventually("test $(wc -l </run/often.runs) -ge 3")
    expect_equal((lines(m, "/run/once.runs"), lines(m, "/run/yearly.runs")), (1, 0), "the runs")
    m.say("touch /run/yearly.bad; ! systemctl start yearly")
    await_problem(m, "yearly", "exit status 1")
    time.sleep(35)  # longer than the record's lease
    expect("yearly" in problem(m), "the failure was forgotten")
    m.say("rm /run/yearly.bad; systemctl start yearly")
    await_no_problem(m)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_failure_counts_even_if_an_overdue_timer_starts_the_job_again(base):
    m = lone_machine(base, {"slow": "[Service]\nType=oneshot\nExecStart=sh -c 'sleep 4; test -e /run/good'\n"})
    m.put("/etc/systemd/system/slow.timer", TIMER % "*:*:*")
    m.say("systemctl -q enable --now slow.timer keelfs-leader@slow")
    m.eventually("test $(journalctl -u slow | grep -c 'Failed with result') -ge 3")
    expect("slow" in problem(m), "the failures went unnoticed")
    m.say("touch /run/good")
    await_no_problem(m)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_job_that_fails_and_retries_before_any_success_is_a_problem(base):
    """With systemd 257, an overdue timer ends the pause before a retry."""
    job = "[Service]\nType=oneshot\nExecStart=sh -c 'sleep 6; exit %d'\nRestart=on-failure\nRestartSec=%s\n"
    m = lone_machine(base, {"pausing": job % (7, "1h"), "overdue": job % (1, "1h"), "hasty": job % (1, "0")})
    for name, times in ("pausing", "2199-01-01"), ("overdue", "*:*:0/5"), ("hasty", "*:*:0/5"):
        m.put("/etc/systemd/system/%s.timer" % name, TIMER % times)
        m.say("systemctl -q enable --now {0}.timer keelfs-leader@{0}".format(name))
    m.eventually("journalctl -u keelfs-leader@pausing | grep 'This machine leads'")
    m.say("systemctl start --no-block pausing")
    await_problem(m, "pausing has failed on n1 (exit status 7)", "overdue", "hasty")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_refusal_is_a_problem(base):
    m = lone_machine(base, {name: "[Service]\nExecStart=sleep 1d\n" for name in ("inetd", "inetd@", "short")})
    m.put("/etc/systemd/system/inetd.socket", "[Socket]\nListenStream=7000\nAccept=yes\n")
    m.put("/etc/keelfs/leader/short.env", "TTL=5\n")
    m.say("systemctl start inetd.socket && ! systemctl enable --now keelfs-leader@{inetd,short}")
    await_problem(m, "inetd.socket has Accept=yes", "TTL is '5'")
    m.say("systemctl stop inetd.socket")
    await_leader([m], "inetd")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def the_guard_survives_a_lost_alias_and_reset_conditions_but_not_a_purge(base):
    unit = "[Service]\nExecStart=sleep 1d\n[Install]\nAlias=%N-alias.service\n"
    m = lone_machine(base, {"app": unit, "reset": unit})
    m.put("/etc/systemd/system/reset.service.d/override.conf", "[Unit]\nConditionVirtualization=\n")
    m.say("systemd-run -q keelfs lock /leaders/reset && systemctl -q enable app")
    await_candidates(m, "reset", 1)
    m.say("systemctl start keelfs-leader@reset && systemctl -q enable --now keelfs-leader@app-alias")
    await_leader([m], "app")
    m.say("systemctl -q disable app && systemctl stop keelfs-leader@app-alias; systemctl start app reset; true")
    expect_equal([name for name in ("app", "reset") if runs(m, name)], [], "the services that run without the lock")

    m.put("/root/postrm", pathlib.Path(ROOT, "packaging/debian/keelfs.postrm").read_text())
    m.say("sh /root/postrm purge && systemctl daemon-reload && systemctl start app reset")
    expect_equal(m.say("find /etc/systemd -name keelfs-leader.conf"), "", "the guards")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_slow_stop_command_finishes_while_the_processes_are_killed(base):
    m = lone_machine(base, {"app": "[Service]\nExecStart=sh -c 'cp /bin/sleep \"/root/a\\nb\"; \"/root/a\\nb\" 1d & "
                                   "exec sleep 1d'\nExecStop=setsid -w sh -c 'sleep 15; touch /run/cleaned'\n"})
    m.put("/etc/systemd/system/keelfs.service.d/frozen.conf", "[Service]\nWatchdogSec=0\n")
    m.say("systemctl daemon-reload && systemctl restart keelfs && systemctl -q enable --now keelfs-leader@app")
    m.eventually("pgrep -f 'b 1[d]'")
    m.say("systemctl kill -s STOP keelfs")
    m.eventually("journalctl -u keelfs-leader@app | grep 'outlasted the lock'")
    m.say("! pgrep -f ' 1[d]' && test ! -e /run/cleaned")
    m.eventually("test -e /run/cleaned")
    m.say("systemctl kill -s CONT keelfs")


@test(limit=600, needs=NEEDS, soak="boots a machine")
def an_upgrade_keeps_the_elections_of_the_previous_release(base):
    m, = Fleet(packages.system(base), "n1")
    m.put("/root/old", pathlib.Path(released(release.PREVIOUS)).read_bytes())
    for name in ("held", "waiting"):
        put_unit(m, name, "ExecStart=sleep 1d")
    for name in ("old", "new"):
        put_unit(m, name, "ExecStart=sleep 1d\n[Unit]\nRefuseManualStop=yes")
    m.say("chmod +x /root/old && /root/old install && keelfs init --tokens 0 >/dev/null && "
          "systemd-run -q -u other keelfs lock /leaders/waiting")
    await_candidates(m, "waiting", 1)
    m.say("systemctl -q enable --now keelfs-leader@{held,waiting}")
    await_leader([m], "held")
    await_candidates(m, "waiting", 2)
    m.install_program()
    m.say("systemctl stop other && systemctl restart keelfs")
    await_leader([m], "waiting")
    m.put("/etc/systemd/system/old.service.d/keelfs-leader.conf", "[Unit]\n")  # where 0.6.0 kept the guard
    m.say("systemctl kill -s KILL keelfs-leader@{held,waiting} && systemctl -q enable --now keelfs-leader@old")
    m.eventually("journalctl -u keelfs-leader@old | grep 'Warning: moved' && test ! -e /etc/systemd/system/old.service.d")
    m.eventually("journalctl -u keelfs-leader@old | grep 'Warning: .*RefuseManualStop'")
    for name in ("held", "waiting", "old"):
        await_leader([m], name)
    m.say("! systemctl enable --now keelfs-leader@new")
    await_problem(m, "RefuseManualStop")

    m.say("systemctl stop keelfs-leader@held && systemctl start held && ! systemctl is-active held")
    m.say("/root/old install && systemctl start keelfs-leader@held && systemctl restart keelfs-leader@waiting")
    await_leader([m], "held")
    await_leader([m], "waiting")


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_deployment_stops_at_the_first_machine_on_which_it_kills_the_service(base):
    manual = pathlib.Path(ROOT, "docs/guides/LOCKS.md").read_text()
    flags = " ".join(re.search(r"--%s '[^']*redis-server[^']*'" % flag, manual)[0] for flag in ("reload", "health"))
    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "redis-server")
        n1 = election.ms[0]
        election.enable()
        expect(election.settle() is n1, "another machine leads")
        for m in election.ms:
            m.say("keelfs agent add redis --directory /etc/redis/redis.conf --install files %s" % flags)
            # With Type=notify, the reload itself would fail.
            m.put("/etc/systemd/system/redis-server.service.d/type.conf", "[Service]\nType=simple\n")
            m.say("systemctl daemon-reload")
        n1.say("cp /etc/redis/redis.conf . && keelfs deploy redis redis.conf --wait 1s")
        output = n1.say("echo nonsense >>redis.conf; ! keelfs deploy redis redis.conf --wait 3s", "has ended")
        expect("running on n2" not in output and "unhealthy" not in output, output)
        expect(election.settle() is not n1, "the service has not moved")


@test(limit=300, needs=NEEDS, soak="boots machines")
def a_machine_without_the_right_names_the_key(base):
    n1, web = Fleet(packages.system(base), "n1", "web")
    for m in (n1, web):
        m.install_program()
    n1.say("keelfs init --tokens 0 >/dev/null")
    web.say("/usr/local/bin/" + n1.invitation(" --mount-only --prefix /web/"))
    put_unit(web, "app", "ExecStart=sleep 1d")
    web.say("systemctl -q enable --now keelfs-leader@app")
    web.eventually("journalctl -u keelfs-leader@app | grep '/leaders/app/.*permission denied'")


if __name__ == "__main__":
    packages.main(__doc__)
