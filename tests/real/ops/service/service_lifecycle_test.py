#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "service_lifecycle" tier=systemd seconds=900
"""Shared and elected services under a real systemd: upgrades, boots, warnings, the change from the static program to
the packages, and removal. The output is a transcript. It takes the variable of harness/packages.py."""

import pathlib
import re

from harness import ROOT, packages
from harness.elections import TIMER, await_leader, await_no_problem, await_problem, lone_machine, problem, put_unit
from harness.fleet import Fleet
from harness.packages import NEEDS, current_packages, previous_packages, released
from harness.tap import expect, expect_equal, test

DAEMON = "[Service]\nExecStart=sleep 1d\n[Install]\nWantedBy=multi-user.target\n"
STATUS = "{ keelfs status; true; }"
OTHER_GROUP = "install -D -m 640 -g daemon /dev/null /etc/app/key && install -D -m 640 -g bin /dev/null /cluster/etc/app/key"
WRONG_GROUP = "/etc/app/key .* group bin .* daemon"


def commands(page: str, heading: str) -> str:
    """Returns a section's first block of commands, as a script."""
    section = pathlib.Path(ROOT, "docs", page).read_text().split("# %s\n" % heading)[1]
    return "set -e\n" + re.findall(r"(?:^    .*\n)+", section, re.M)[0]


def elect(m, name):
    m.say(commands("guides/LOCKS.md", "A systemd service").replace("redis-server", name))


def share_for_a_job(m):
    put_unit(m, "renew", "Type=oneshot\nExecStart=true")
    m.say("mkdir /etc/renew && systemctl -q enable --now keelfs-share@renew && echo new >/etc/renew/cert")


def await_warning(m, text):
    m.eventually("journalctl -p warning -o cat | grep '%s'" % text)


@test(limit=600, needs=NEEDS, soak="boots machines")
def an_upgrade_hides_old_failures_and_starts_old_shares_at_boot(base):
    static, packaged = ms = Fleet(packages.system(base), "n1", "n2")
    static.install_program(released("0.7.0"))
    packaged.install_packages(previous_packages(base, "0.7.0"))
    for m in ms:
        m.say("PATH=/usr/local/bin:$PATH keelfs init --tokens 0 >/dev/null")
        share_for_a_job(m)
    put_unit(static, "app", "ExecStart=sleep 1d")
    static.put("/etc/keelfs/leader/app.env", "HEALTH=echo hunter2; false\nFALL=1\nGRACE=0\n")
    leaks = "runuser -u nobody -- grep -rs hunter2 /cluster/leaders /run/keelfs-leader | grep ."
    static.say("systemctl -q enable --now keelfs-leader@app")
    await_problem(static, "hunter2")
    static.say(leaks)
    notice = "keelfs-share@renew.service now starts at every boot"
    expect(notice in static.install_program() and notice not in static.install_program(), "the upgrade names the share once")
    static.say("systemctl restart keelfs keelfs-leader@app")
    static.eventually("! " + leaks)
    await_problem(static, "hunter2")
    expect(notice in packaged.install_packages(current_packages()), "the package names the share")
    for m in ms:
        m.reboot()
        m.eventually("grep new /etc/renew/cert && systemctl is-active keelfs-share@renew && ! findmnt /etc/renew")
    static.eventually("test -e /run/keelfs-leader/app/ended")
    await_problem(static, "hunter2")
    static.say("! " + leaks)


@test(limit=600, needs=NEEDS, soak="takes minutes")
def status_warns_of_a_hanging_stop_and_of_an_election_without_candidates(base):
    hanging = "[Service]\nExecStart=sleep 1d\nExecStop=sh -c 'until test -e /run/go; do sleep 1; done'\nTimeoutStopSec=1d\n"
    units = {"checked": hanging, "unchecked": hanging,
             **dict.fromkeys(("gone", "late", "renamed", "outside", "edited"), DAEMON)}
    m = lone_machine(base, units)
    for name, setting in ("checked", "HEALTH=true"), ("renamed", "LOCK=/leaders/a/b"), ("outside", "LOCK=/lock"):
        m.put("/etc/keelfs/leader/%s.env" % name, setting + "\n")
    m.put("/etc/systemd/system/keelfs-leader@edited.service.d/override.conf", "[Service]\nEnvironment=LOCK=/other\n")
    for name in units:
        m.say("systemctl -q enable --now keelfs-leader@" + name)
        await_leader([m], name)
    m.say("systemctl stop keelfs-leader@gone && systemctl restart --no-block unchecked checked && keelfs status")
    await_problem(m, "checked has failed on n1 (it has been stopping")
    expect("unchecked" not in problem(m), "a service without a health check may stop slowly")
    m.eventually(STATUS + " | grep 'gone runs nowhere'")
    output = m.say("systemctl stop keelfs-leader@late && sleep 2 && " + STATUS)
    expect_equal(re.findall(r"(\w+) runs nowhere", output), ["gone"], "the elections without a candidate")
    m.say("systemctl is-active checked; touch /run/go && systemctl start keelfs-leader@{gone,late}", "deactivating")
    await_no_problem(m)
    m.say("keelfs status")


@test(limit=300, needs=NEEDS, soak="takes a minute")
def status_accepts_a_masked_election_and_an_edited_template(base):
    m = lone_machine(base, dict.fromkeys(("app", "masked"), DAEMON))
    m.say("systemctl -q enable keelfs-leader@{masked,app} && systemctl -q mask keelfs-leader@masked && sleep 60")
    m.eventually(STATUS + " | grep 'app runs nowhere'")
    m.say("sed -i s,/leaders/,/leaders/site/, /etc/systemd/system/keelfs-leader@.service && "
          "systemctl daemon-reload && systemctl start keelfs-leader@app")
    await_leader([m], "app")
    m.say("keelfs status")
    m.install_program()  # restores the template
    expect_equal(re.findall(r"(\w+) runs nowhere", m.say(STATUS)), ["app"], "the elections without a candidate")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_service_does_not_wait_for_the_comparison_of_owners(base):
    m = lone_machine(base, {"app": DAEMON})
    m.put("/etc/systemd/system/keelfs-share@app.service.d/log.conf", "[Service]\nStandardError=file:/run/pipe\n")
    # The comparison cannot end, because its warning goes to a full pipe.
    m.say("mkfifo /run/pipe && systemd-run -q sh -c 'exec 3<>/run/pipe; yes | head -c 65536 >&3; touch /run/full; sleep 1d'")
    m.eventually("test -e /run/full")
    m.say(OTHER_GROUP + " && systemctl -q enable keelfs-share@app && systemctl start --no-block app")
    m.eventually("systemctl is-active app")
    m.say("timeout 60 grep -m 1 '%s' /run/pipe" % WRONG_GROUP)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def traps_are_warnings_in_the_journal(base):
    m = lone_machine(base, {"app": DAEMON})
    m.put("/etc/systemd/system/app.timer", TIMER % "2199-01-01\nRandomizedDelaySec=1h")
    m.put("/etc/keelfs/leader/app.env", "KIND=Daemon\n")
    m.say(OTHER_GROUP)
    m.say("systemctl -q enable --now app.timer keelfs-share@app && systemctl -q enable --now keelfs-leader@app")
    for text in WRONG_GROUP, "^Warning: app.timer has a random delay", "with --kind daemon", "KIND is .Daemon":
        await_warning(m, text)
    m.say("! keelfs status >/dev/null && chgrp daemon /etc/app/key")  # the wrong group is a warning there too
    m.eventually("set -o pipefail; keelfs status | grep 'waits for its timer.*KIND=daemon'")
    m.say("systemctl start app")
    m.eventually("! %s | grep timer" % STATUS)
    m.say("echo KEELFS_MOUNT=/cluster:/usr/share/doc >/etc/default/keelfs && systemctl restart keelfs")
    await_warning(m, "^20.* warn .*immutable")
    m.say("echo KEELFS_MOUNT_OPTIONS=wrong >/etc/default/keelfs && ! systemctl restart keelfs")
    await_warning(m, "^keelfs server: .*wrong")
    m.say("! journalctl -p warning | grep 'ready to serve' && systemd-run -q --wait sh -c '! keelfs get 2>/run/error' && "
          "grep ^Error /run/error")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def the_manual_keeps_a_linked_unit_and_a_declared_job_does_not_loop(base):
    jobs = "disabled", "elapsed", "once"
    m = lone_machine(base, dict.fromkeys(jobs, "[Service]\nExecStart=sh -c 'echo %N >>/run/runs'\n"))
    m.put("/opt/app.service", DAEMON + "Alias=other.service\nAlso=elapsed.timer\n")
    m.put("/etc/systemd/system/disabled.timer", TIMER % "2199-01-01")
    m.put("/etc/systemd/system/elapsed.timer", TIMER % "2000-01-01")
    m.say("systemctl -q enable /opt/app.service")
    elect(m, "app")
    m.eventually("systemctl is-active app && systemctl cat other && systemctl is-enabled elapsed.timer")
    m.say("systemctl is-active other || systemctl --version | grep '^systemd 252 '")  # 252 makes it a separate unit
    for name in jobs:
        m.put("/etc/keelfs/leader/%s.env" % name, "KIND=job\n")
        elect(m, name)
    m.eventually("test -e /run/runs && test $(%s | grep -c 'waits for its timer') = 2" % STATUS)
    expect_equal((m.say("sleep 5; cat /run/runs").split(), problem(m)), (["once"], ""), "the runs, and the problem")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_planned_stop_is_no_failure(base):
    """As at a shutdown, another unit delays the election's stop after the service has ended."""
    m = lone_machine(base, {
        "app": "[Service]\nExecStart=sleep 1d\nExecStop=false\n",
        "slow": "[Unit]\nAfter=keelfs-leader@app.service\nPartOf=keelfs-leader@app.service\n"
                "[Service]\nExecStart=sleep 1d\nExecStop=sleep 5\n"})
    elect(m, "app")
    await_leader([m], "app")
    m.say("systemctl start slow && systemctl stop keelfs-leader@app")
    expect_equal(problem(m), "", "the problem")


@test(limit=600, needs=NEEDS, soak="boots machines")
def a_boot_has_no_cycle_and_no_unrelated_service_waits(base):
    """The units are ordered like those of FRR, dnsmasq and a web server."""
    n1, n2 = ms = Fleet(packages.system(base), "n1", "n2")
    for m in ms:
        m.install_packages(current_packages())
    n1.say("keelfs init --tokens 0 >/dev/null")
    n2.say(n1.invitation())
    for name, order in ("router", "Before=network"), ("dns", "Before=nss-lookup"), ("web", "After=nss-lookup"):
        n1.put("/etc/systemd/system/%s.service" % name,
               "[Unit]\nWants=nss-lookup.target network.target\n%s.target\n%s" % (order, DAEMON))
        n1.say("systemctl -q enable --now " + name)
    for name in "router", "dns":
        elect(n1, name)
        await_leader([n1], name)
    await_warning(n1, "edit --full router")
    n1.say("sed -i /^Before=/d /etc/systemd/system/router.service && systemctl daemon-reload")
    share_for_a_job(n1)
    for m in ms:
        m.shut_down()
    n1.boot()
    await_leader([n1], "web")
    n2.boot()
    n1.await_boot()
    for name in "router", "dns":
        await_leader([n1], name)
    n1.say("systemctl is-active keelfs-share@renew && ! journalctl | grep -i 'found ordering cycle'")


@test(limit=600, needs=NEEDS, soak="boots machines")
def the_manual_changes_to_the_packages_and_removes_keelfs(base):
    page = "getting-started/INSTALL.md"
    n1, n2, n3 = ms = Fleet(packages.system(base), "n1", "n2", "n3")
    for m in ms:
        m.install_program()
    ms.form_cluster()
    for m in ms:
        m.put("/etc/systemd/system/app.service", DAEMON)
        elect(m, "app")
        share_for_a_job(m)
        m.say("keelfs agent add conf --directory /etc/conf --install files")
    n2.put("/etc/systemd/system/keelfs-reboot.service", DAEMON)  # a unit that no package replaces
    n2.say("systemctl -q enable --now keelfs-reboot")
    n2.put_packages(current_packages())
    n2.say("cd /tmp/new; " + commands(page, "Change from the static program to the packages"))
    for _ in range(2):
        n2.eventually("systemctl is-active keelfs-share@renew && keelfs status | grep '2 standbys'")
        n2.say("systemctl is-enabled keelfs && systemctl is-active keelfs-reboot")
        n2.say("systemctl is-active keelfs-agent@conf && readlink /proc/$(systemctl show -P MainPID keelfs)/exe", "/usr/bin/")
        expect_equal(n2.say("find /etc/systemd -name 'keelfs*' -xtype l"), "", "the dangling links")
        n2.reboot()
    n2.await_boot()
    for m, removal in (n1, commands(page, "Remove the static program")), (n2, "apt-get remove -y keelfs-server keelfs"):
        leave = commands(page, "Leave the cluster").replace("NAME", "conf").replace("SERVICE", "app")
        expect("Warning" not in m.say(leave), "a step has warned")
        m.say(removal)
        m.say("systemctl start app && systemctl is-active app && ! journalctl | grep 'could not be renewed'")
        m.reboot()
        m.say("systemctl start app && systemctl is-active app")
    await_leader([n3], "app")
    expect_equal(n1.say("find /etc/systemd /usr/local /usr/sbin -name '*keelfs*'"), "", "what remains")


if __name__ == "__main__":
    packages.main(__doc__)
