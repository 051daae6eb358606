#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy_units" tier=soak seconds=1200 online
"""An agent's check of its service's units under a real systemd, with the stand-in service of harness/stand_in.py. The
machines need what tests/catalogue/README.md says."""

import time

from harness import rig, tap
from harness.stand_in import cluster, loads, runs
from harness.tap import expect, expect_equal, test

in_the_soak = test(limit=600, soak="boots machines, and waits for rollbacks")

ADD = "keelfs agent add app --directory /etc/app --install files --grace 2s --interval 200ms "
RELOAD = "--reload 'systemctl reset-failed app; systemctl --no-block reload-or-restart app'"
DEPLOY = "mkdir -p /root/app; echo %s >/root/app/conf; keelfs deploy app /root/app --wait 3s"
# The page faults of a process's ended children
CHILDREN = "cut -d' ' -f11 /proc/$(systemctl show -P MainPID keelfs-agent@app)/stat"
ENTRIES = "keelfs endpoint status -w json | grep -o '\"raftIndex\":[0-9]*'"
# Like the unit of an init script, it stays active without a process.
SCRIPT = "[Service]\nType=forking\nGuessMainPID=no\nRemainAfterExit=yes\nExecStart=sh -c 'sleep infinity &'\n"


def reports(m, text):
    m.eventually("keelfs deploy app --status | grep 'unhealthy: %s'" % text)
    tap.wait_until(lambda: "deploy_unhealthy" in m.warnings(), 60, "the warning", pause=0.5)


def recovers(m):
    tap.wait_until(lambda: "deploy_unhealthy" not in m.warnings(), 60, "the end of the warning", pause=0.5)


@in_the_soak
def a_release_that_ends_the_service_reaches_one_machine(base):
    with cluster(2, share=None) as (n1, n2):
        for m in n1, n2:
            expect("these units run: app.service" in m.say(ADD + RELOAD), "the units are not named")
        expect("dropped" not in n1.say(ADD + RELOAD), "a repetition drops a setting")
        n1.say(DEPLOY % "one")
        for value, cause in ("typo", "has failed"), ("quit", "is not running"):
            n1.refuses(DEPLOY % value, "n1: app.service %s.*stopped; all machines run" % cause)
            runs(n1, "one")
            expect(value not in loads(n2), "the release has reached n2")
        n2.say("systemctl kill --signal KILL app")
        reports(n1, "app.service has failed")
        n2.say("systemctl start app")
        recovers(n1)


@in_the_soak
def watching_starts_no_process_and_notices_an_empty_unit(base):
    with cluster(1, share=None) as (m,):
        m.put("/etc/systemd/system/script.service", SCRIPT)
        m.say("systemctl daemon-reload; systemctl start script; " + ADD + "--units app,script")
        m.say(DEPLOY % "one")

        def is_idle():
            before = m.must(CHILDREN), m.must(ENTRIES)
            time.sleep(3)
            return before == (m.must(CHILDREN), m.must(ENTRIES))
        tap.wait_until(is_idle, 30, "15 intervals without a process or a Raft entry")
        m.say("systemctl kill script")
        reports(m, "script.service is not running")


@in_the_soak
def an_idle_service_is_healthy_while_its_socket_listens(base):
    with cluster(1, share=None) as (m,):
        m.put("/etc/systemd/system/app.socket", "[Socket]\nListenStream=/run/app.sock\n[Install]\nWantedBy=sockets.target\n")
        m.say("systemctl stop app; systemctl -q enable --now app.socket; " + ADD)
        m.say(DEPLOY % "one")
        m.say("systemctl start app; systemctl stop app.socket app")
        m.refuses(DEPLOY % "two", "app.service is not running")


@in_the_soak
def a_stopped_service_or_a_health_command_gets_no_check_of_units(base):
    with cluster(1, share=None) as (m,):
        expect("nothing will notice" not in m.say(ADD + "--health true"), "a warning despite --health")
        expect_equal(m.attempt("grep units /etc/keelfs/agent/app.yaml")[1], "", "the units beside --health")
        expect("no service called app is running" in m.say("systemctl stop app; " + ADD), "no warning")
        m.say(DEPLOY % "one")


@in_the_soak
def a_standby_is_healthy_and_a_release_that_ends_the_leader_is_refused(base):
    with cluster(2, share=None) as (n1, n2):
        for m in n1, n2:
            m.say("systemctl -q disable app; systemctl -q enable --now keelfs-leader@app")
            n1.eventually("test -e /run/keelfs-leader/app/held && systemctl is-active app")
        for m in n1, n2:
            m.say("keelfs agent add other --directory /etc/app --install files --units app "
                  "--reload 'systemctl try-reload-or-restart app || true'")
        deploy = DEPLOY.replace("deploy app", "deploy other")
        n1.say(deploy % "one")
        n1.refuses(deploy % "typo", "n1: the elected service app has ended")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
