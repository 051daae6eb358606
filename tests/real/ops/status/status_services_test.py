#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "status_services" tier=systemd seconds=1200
"""`keelfs status` accounts for this machine's units, under a real systemd. Each fault is followed by the remedy as it
is printed. The output is a transcript. It takes the variable of harness/packages.py."""

import collections
import json
import re
import time

from harness import packages, tap
from harness.fleet import Fleet
from harness.tap import expect, expect_equal, test
from torture import wires

with_machines = test(limit=600, needs=("ip", "nft", "nsenter", "unshare"), soak="boots machines")

APP = "ExecStartPre=grep -qx good /etc/app/conf\nExecStart=sleep infinity\nExecReload=grep -qx good /etc/app/conf"
CLIENTS = AGENT, LEADER, REGISTER, RENDER = ("keelfs-agent@site", "keelfs-leader@one", "keelfs-register@app",
                                             "keelfs-render@pool")
DEPLOY = "keelfs deploy site /root/site --wait 1s"
# systemctl returns before the new process has taken over.
RELOADS = """for i in {1..20}; do
    old=$(systemctl show -P MainPID keelfs) && systemctl reload keelfs || exit
    while sleep 1 && test -e /proc/$old; do :; done
done"""


def add_service(m, name, lines):
    m.put("/etc/systemd/system/%s.service" % name, "[Install]\nWantedBy=multi-user.target\n[Service]\n%s\n" % lines)
    m.run("systemctl daemon-reload")


def add_share(m):
    m.put("/etc/app/conf", "good\n")
    add_service(m, "app", APP)
    m.run("systemctl -q enable --now keelfs-share@app app")


def add_units(m):
    add_share(m)
    add_service(m, "one", "ExecStartPre=test ! -e /broken\nExecStart=sleep infinity")
    m.put("/etc/keelfs/register/app.env", "KEY=/app/%s\nVALUE=80\nDRAIN=0s\nHEALTH=test ! -e /sick\n" % m.name)
    m.put("/etc/keelfs/render/pool.env", "PREFIX=/app/\nTO=/etc/pool/list\nEACH={name}\nCHECK=test ! -e /refused\n")
    m.run("mkdir /etc/pool && keelfs agent add site --directory /etc/site && systemctl -q enable --now " + " ".join(CLIENTS))


def start(base, *names):
    """Returns the machines. The first one is a cluster."""
    ms = Fleet(packages.system(base), *names)
    for m in ms:
        m.install_program()
    ms[0].run("keelfs init --tokens 0 && mkdir /root/site && echo 1 >/root/site/page")
    return ms


def start_with_mount(base):
    n1, web = start(base, "n1", "web")
    web.run(n1.invitation(" --mount-only --prefix /"))
    add_units(web)
    n1.run(DEPLOY)
    is_ok(web, share="running", agent="running", leader="leading", register="running", render="running")
    return n1, web


def await_status(m, what, find):
    try:
        return tap.wait_until(lambda: find(m.status()), 45, what, pause=0.5)
    except Exception:
        tap.note(m.run("keelfs status; journalctl -n 30", any_status=True))
        raise


def is_ok(m, **states):
    await_status(m, "OK with %s" % states, lambda s: s["status"] == "ok" and
                 set(states.items()) <= {(row["kind"], row["state"]) for row in s["services"]})
    tap.note("OK %s" % (states or ""))


def reports(m, code, pattern, severity="warning"):
    """Waits for a problem, and returns its fix."""
    problem = await_status(m, "%s: %s" % (code, pattern), lambda s: [
        p for p in s["problems"] if (p["severity"], p["code"]) == (severity, code) and re.search(pattern, p["text"])])[0]
    tap.note("{severity} {code}: {text}\n  Fix: {fix}".format(**problem))
    return problem["fix"]


def break_and_repair(m, unit, fault, pattern, repair):
    m.say(fault)
    fix = reports(m, "unit_failed", unit + ".*" + pattern)
    m.say(repair)
    m.follow(fix, "systemctl restart")
    is_ok(m)


@with_machines
def a_broken_share_is_a_warning_until_its_remedy_is_run(base):
    m, = start(base, "n1")
    add_share(m)
    is_ok(m, share="running")
    m.say("keelfs status", "Services:     keelfs-share@app: running")

    m.say("echo typo >/etc/app/conf")
    m.follow(reports(m, "reload_failed", "app"), "keelfs share", "systemctl reload-or-restart")
    is_ok(m, share="running")

    m.say("echo typo >/etc/app/conf")
    m.reboot()
    m.eventually("systemctl is-failed app")
    fix = reports(m, "shared_service_failed", "app has failed")
    reports(m, "share_held_back", "only on this machine")
    m.follow(fix, "systemctl reset-failed", "keelfs share")
    is_ok(m, share="idle")
    m.follow(fix, "systemctl restart")
    is_ok(m, share="running")

    for fault in "rm -r /cluster/etc/app", "mv /cluster/etc/app /cluster/etc/old", "rm -r /cluster/etc":
        for way_out in "keelfs undo", "keelfs share":
            m.say("rm -rf /cluster/etc/old; " + fault)
            m.follow(reports(m, "share_lost_track", "/etc/app .*missing or empty in the cluster"), way_out)
            m.eventually("grep -x good /etc/app/conf && grep -x good /cluster/etc/app/conf")
            is_ok(m, share="running")

    m.say("echo SOURCE=/clustr >>/etc/default/keelfs && systemctl restart keelfs-share@app")
    reports(m, "share_stalled", "/clustr")
    m.say("sed -i '$s/SOURCE=./DIRECTORY=/' /etc/default/keelfs && ! systemctl restart keelfs-share@app")
    fix = reports(m, "share_not_started", "keelfs-share@app")
    m.say("sed -i '$d' /etc/default/keelfs")
    m.follow(fix, "systemctl restart")
    is_ok(m, share="running")

    add_service(m, "app", "ExecStart=sh -c 'sleep 3; exit 1'\nRestart=always")
    m.say("systemctl restart app")
    m.follow(reports(m, "shared_service_failed", "keeps restarting"), "systemctl stop")
    is_ok(m, share="idle")


@with_machines
def deliberate_stops_and_jobs_are_no_warning(base):
    m, = start(base, "n1")
    add_share(m)
    # systemd refuses the sixth start within ten seconds, and then keeps the previous result.
    m.put("/etc/systemd/system/app.service.d/starts.conf", "[Unit]\nStartLimitIntervalSec=0\n")
    for action in "exit 143", "exit 1", "":
        add_service(m, "app", "ExecStart=sh -c 'trap \"%s\" TERM; touch /run/up; sleep 1d & wait'\nTimeoutStopSec=1" % action)
        m.say("rm -f /run/up; systemctl restart app; until [ -e /run/up ]; do sleep 0.1; done; systemctl stop app")
        m.say("systemctl is-failed app && systemctl start keelfs-reload@app && keelfs status >/dev/null")
    m.say("systemctl start app && systemctl kill -s KILL app")
    reports(m, "shared_service_failed", "has failed")
    add_service(m, "app", "Type=oneshot\nExecStart=false")
    m.say("! systemctl start app && systemctl start keelfs-reload@app && keelfs status", "app has failed")
    add_service(m, "app", "ExecStart=sleep 3\nRestart=always")
    m.say("systemctl reset-failed app; systemctl start app")
    m.eventually("[ $(systemctl show -P NRestarts app) -ge 2 ]")
    m.say("keelfs status >/dev/null && systemctl stop keelfs-share@app && keelfs status >/dev/null")
    m.follow(reports(m, "unit_stopped", "share@app", "note"), "systemctl start")
    is_ok(m, share="running")


@with_machines
def a_stop_counts_as_deliberate_only_if_it_was_requested(base):
    m, = start(base, "n1")
    add_share(m)
    m.put("/etc/systemd/system/app.service.d/starts.conf", "[Unit]\nStartLimitIntervalSec=0\n")
    m.put("/root/daemon", "trap 'exit 1' TERM; trap 'systemd-notify STOPPING=1; exit 1' USR1\n"
                          "systemd-notify --ready; sleep 1d & wait\n")
    for unit, failure in (
            ("Type=notify\nNotifyAccess=all\nExecStart=bash /root/daemon", "kill -USR1 $(systemctl show -P MainPID app)"),
            ("Type=forking\nGuessMainPID=no\nExecStart=sh -c 'sleep 1d &'\nExecStop=false", "systemctl kill app")):
        add_service(m, "app", unit)
        m.say("systemctl restart app && systemctl stop app && systemctl is-failed app")
        reports(m, "shared_service_failed", "did not stop cleanly", "note")
        m.say("systemctl start app && " + failure)
        reports(m, "shared_service_failed", "has failed")


@with_machines
def a_broken_unit_is_a_warning_until_its_remedy_is_run(base):
    n1, m = start_with_mount(base)
    m.run("mkdir -p /etc/keelfs/leader")
    for unit, file, line in ((AGENT, "agent/site.yaml", "typo: 1"), (LEADER, "leader/one.env", "TTL=1"),
                             (REGISTER, "register/app.env", "FALL=0"), (RENDER, "render/pool.env", "EACH=")):
        path = "/etc/keelfs/" + file
        break_and_repair(m, unit, "echo %s >>%s; systemctl restart --no-block %s" % (line, path, unit),
                         "has failed", "sed -i '$d' " + path)
    break_and_repair(m, RENDER, "rm -r /etc/pool", "/etc/pool", "mkdir /etc/pool")
    break_and_repair(m, RENDER, "touch /refused; echo 1 >/cluster/app/new", "check", "rm /refused; keelfs del /app/new")

    m.say("rm -r /etc/site")
    reports(m, "unit_failed", "/etc/site is missing; deploy it again")
    n1.say(DEPLOY)
    is_ok(m)

    m.say("touch /broken; systemctl kill -s KILL one")
    reports(m, "elected_service_failed", "one")
    m.say("rm /broken")
    is_ok(m, leader="leading")

    tap.note("=== the client port is closed")
    wires.run(*n1.wrap, "nft", "table ip f { chain in { type filter hook input priority 0; iif eth tcp dport 2379 drop; }; }")
    for unit in CLIENTS:
        reports(m, "unit_failed", unit + ".*cannot be reached")
    wires.run(*n1.wrap, "nft", "flush ruleset")
    is_ok(m, leader="leading")

    tap.note("=== the machine loses its rights")
    n1.say("keelfs machine set web --prefix /etc/")
    m.say("systemctl restart " + " ".join(CLIENTS))
    for unit in CLIENTS:
        reports(m, "unit_failed", unit)
    n1.say("keelfs machine set web --prefix /")
    is_ok(m, leader="leading")


@with_machines
def units_that_wait_or_use_another_cluster_are_no_warning(base):
    _, m = start_with_mount(base)
    m.say("touch /sick")
    is_ok(m, register="waiting", render="waiting")
    m.say("systemctl stop " + REGISTER)
    m.follow(reports(m, "unit_stopped", REGISTER, "note"), "systemctl start")
    m.say("! keelfs status -w json | grep unit_stopped")
    m.say("systemctl stop keelfs-mount")
    expect("undo" not in reports(m, "share_stalled", "app"), "an intact directory is to be undone")
    m.say("systemctl start keelfs-mount")
    m.say("systemctl stop app " + LEADER)
    is_ok(m, register="stopped", leader="stopped")
    m.say("echo ETCDCTL_ENDPOINTS=http://127.0.0.1:9 >>/etc/keelfs/render/pool.env && systemctl restart " + RENDER)
    reports(m, "unit_failed", RENDER, "note")
    m.say("keelfs status")


@with_machines
def units_pick_up_a_new_setup(base):
    n1, m = start_with_mount(base)
    m.say("keelfs leave")
    m.reboot()
    m.eventually("systemctl is-active " + REGISTER)
    m.run(n1.invitation(" --mount-only --prefix /") + " --name again")
    is_ok(m, agent="running", leader="leading", register="running", render="running")
    n1.eventually("ls /cluster/app/web /cluster/deploy/site/machines/again")
    m.follow(reports(m, "share_off", "app", "note"), "systemctl enable")
    is_ok(m, share="running")
    m.say("! keelfs status -w json | grep share_off")


def collect_warnings(ms, phase):
    """Returns the codes of the warnings that the machines' monitors have seen since the last call."""
    runs = [json.loads(line) for m in ms for line in m.run("cat /root/seen; : >/root/seen").splitlines()]
    expect(runs, "no monitor has run")
    found = collections.Counter((p["code"], p["text"]) for s in runs for p in s["problems"] if p["severity"] != "note")
    tap.note("%s: %d runs\n%s" % (phase, len(runs), "".join("%d x %s: %s\n" % (n, *p) for p, n in sorted(found.items()))))
    return {code for code, _ in found}


@with_machines
def routine_work_raises_no_false_alarm(base):
    ms = n1, *others = start(base, "n1", "n2", "n3")
    for m in others:
        m.run(n1.invitation())
    for m in ms:
        add_units(m)
        add_service(m, "monitor", "ExecStart=sh -c 'while sleep 1; do keelfs status --everywhere -w json >>/root/seen; done'")
    n1.run(DEPLOY)
    for m in ms:
        is_ok(m)
        m.run("touch /root/seen && systemctl -q enable --now monitor")
    for phase, command in (("a deployment", "echo 2 >/root/site/page && " + DEPLOY + " && sleep 3"),
                           ("20 changes of a share", "for i in {1..20}; do echo $i >/etc/app/other; sleep 1; done"),
                           ("20 reloads", RELOADS)):
        n1.run(command)
        tap.expect_rate(not collect_warnings(ms, phase), "a warning during " + phase)
    for m in ms:
        m.reboot()
        is_ok(m, share="running", register="running")
    codes = collect_warnings(ms, "a rolling reboot")
    expect_equal(codes & {"reload_failed", "shared_service_failed", "elected_service_failed", "service_failed",
                          "election_missing"}, set())


@with_machines
def a_member_shows_each_kind_of_failure_on_another_machine(base):
    n1, m = start_with_mount(base)
    await_status(n1, "web's services", lambda s: {"share", "agent", "leader", "register", "render", "mount"} == {
        row["kind"] for row in s["all_services"]
        if "web" in row["machines"] and row["state"] in ("running", "leading", "mounted")})
    for fault, text, repair in (
            ("systemctl kill -s KILL app", "app has failed", "true"),
            ("echo typo >/etc/app/conf", "app has failed to reload", "echo good >/etc/app/conf"),
            ("rm -r /etc/pool", "the rendered file pool does not work", "mkdir /etc/pool"),
            ("echo FALL=0 >>/etc/keelfs/register/app.env; systemctl restart " + REGISTER,
             "the registration of app does not work", "sed -i '$d' /etc/keelfs/register/app.env"),
            ("echo TTL=1 >/etc/keelfs/leader/one.env; systemctl restart --no-block " + LEADER,
             "the elected service one does not work", "rm /etc/keelfs/leader/one.env")):
        m.run("mkdir -p /etc/keelfs/leader")
        m.say(fault)
        began = time.monotonic()
        fix = reports(n1, "service_failed", "^%s on web$" % text, "note")
        tap.note("after %.0f s" % (time.monotonic() - began))
        n1.say("keelfs status | grep -E '^(OK here|Warn)' && ! keelfs status --everywhere >/dev/null")
        m.say(repair)
        m.follow(fix, "systemctl")
        n1.eventually("keelfs status --everywhere >/dev/null")
    m.say("rm -r /etc/site")
    reports(n1, "service_failed", "the agent of site does not work on web", "note")
    n1.say(DEPLOY)
    n1.eventually("keelfs status --everywhere >/dev/null")

    tap.note("=== while nothing changes, the reporter starts no process")
    is_ok(m, leader="leading", register="running", render="running")
    faults = "cut -d ' ' -f 11 /proc/$(systemctl show -P MainPID keelfs-report)/stat"  # of its children
    m.eventually("a=$(%s); systemd-run -q true; mount -t tmpfs x /mnt; umount /mnt; sleep 9; [ $a = $(%s) ]" % (faults, faults))

    tap.note("=== a service that takes its own lock lacks no election")
    n1.say("systemd-run -q -u scheduler keelfs lock --fence /leaders/scheduler -- sleep infinity")
    n1.eventually("keelfs status | grep 'scheduler on n1'")
    n1.say("keelfs status && systemctl stop scheduler")

    tap.note("=== a service that runs without its election, and a stopped reporter")
    add_service(n1, "one", "ExecStart=sleep infinity")
    n1.say("keelfs status >/dev/null && systemctl start one")
    fix = reports(n1, "election_missing", "^one runs")
    n1.say("systemctl mask keelfs-leader@one && keelfs status >/dev/null && systemctl unmask keelfs-leader@one")
    n1.say(fix.split(",")[0] + " && keelfs status >/dev/null")
    m.say("systemctl stop keelfs-report")
    n1.eventually("keelfs status | grep 'keelfs-share@app: not reported by web'")


if __name__ == "__main__":
    packages.main(__doc__)
