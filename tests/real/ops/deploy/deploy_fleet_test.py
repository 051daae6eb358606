#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy_fleet" tier=ci seconds=900
"""Health, ports and convergence of deployments (docs/guides/DEPLOY.md)."""

import json
import os
import pathlib
import shutil
import socket
import subprocess
import time

from harness import joined, rig, tap
from harness.deployed import PATIENT, Deployment
from harness.tap import expect, expect_equal, test


@test(limit=90)
def health_is_tested_before_a_trial_and_after_a_rollback(base):
    with Deployment(base) as s:
        dead = s.base / "dead"
        a, = s.start("a", install="files", commands=(), grace="0s", health="! test -e %s" % dead,
                     reload="cd %s; ! test -e a/conf/kill || touch dead; ! test -e a/conf/revive || rm dead" % base)
        s.launch(s.source("bad", "kill")).ends(1, "a: is unhealthy after going back", "not all are healthy")
        s.launch("--status").ends(0, "; unhealthy: health failed")
        dead.unlink()
        tap.wait_until(lambda: "unhealthy" not in s.get("machines/a"), 60, "the report of the recovery", pause=0.2)
        dead.touch()
        s.launch(s.source("fix", "revive")).ends(0, "a: is already unhealthy")
        expect("unhealthy" not in s.get("machines/a"), "the fixed service is reported as unhealthy")


@test(limit=120)
def health_is_tested_after_a_deployment_and_only_a_change_is_written(base):
    def revision():
        return json.loads(s.keelfs("get", "none", "-w", "json"))["header"]["revision"]

    def expect_no_write():
        before, count = revision(), len(a.events("health"))
        tap.wait_until(lambda: len(a.events("health")) >= count + 3, 60, "more tests")
        expect_equal(revision(), before, "the revision")
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=("health",), interval="100ms")
        s.deploy("one")
        expect_no_write()
        a.stop()
        a.start()
        (a.directory / "fail-health").touch()
        s.reports(a, "unhealthy: health failed")
        expect_no_write()
        (a.directory / "fail-health").unlink()
        tap.wait_until(lambda: "unhealthy" not in s.get("machines/a"), 60, "the report of the recovery", pause=0.1)


@test(limit=120, soak="waits for tests that must not come")
def without_an_interval_the_tests_end_with_the_deployment(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=("health",))
        s.deploy("one")
        a.stop()
        count = len(a.events("health"))
        a.start()
        time.sleep(7)
        expect_equal(len(a.events("health")), count, "the tests after a start")
        s.deploy("two")
        time.sleep(2)
        count = len(a.events("health"))
        time.sleep(7)
        expect_equal(len(a.events("health")), count, "the tests after a deployment")


@test(limit=60)
def a_service_gets_time_to_start(base):
    with Deployment(base) as s:
        s.start("a", commands=(), grace="1h", reload=": >%s/probes" % base,
                health="echo >>%s/probes; test $(wc -l <%s/probes) -gt 2" % (base, base))
        s.deploy("one")


@test(limit=90)
def a_machine_retries_the_stable_release(base):
    with Deployment(base) as s:
        s.deploy("one", "--skip-offline")
        a = s.agent("a", commands=(), install="files", reload="test -e %s/up" % base)
        a.start()
        s.reports(a, "state: failed", "unhealthy: reload failed")
        (s.base / "up").touch()
        tap.wait_until(lambda: "confirmed release" in a.log(), 60, "the retry", pause=0.2)


@test(limit=120)
def a_release_that_closes_a_port_reaches_one_machine(base):
    with Deployment(base) as s, socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        port = listener.getsockname()[1]
        a, = s.start("a", ports="%d,%d" % (unused.getsockname()[1], port))
        b, = s.start("b")
        s.deploy("one")  # a port that never answered is no obstacle
        deployer = s.paused(s.source("two"))
        listener.close()
        deployer.answer("y")
        output = deployer.ends(1, "a: 127.0.0.1:%d no longer accepts connections" % port)
        expect_equal((output.count("no longer"), s.versions(), b.events("reload")), (1, ["one", "one"], ["one"]))


@test(limit=120)
def a_stage_has_at_most_one_member(base):
    with Deployment(base, members=3) as s:
        s.start("n1", "n2", "n3", "w1", "w2", commands=())
        s.launch(s.source("one")).ends(0, "running on n1\nrunning on n2 w1 w2\nrunning on n3\n")


def start_agent(machine):
    agent = subprocess.Popen([rig.keelfs(), "agent", "run", "app"], env=machine.environment, stderr=subprocess.DEVNULL,
                             preexec_fn=rig.die_with_parent)
    tap.AT_END.append(agent.kill)
    return agent


def await_problems(member, *wanted):
    def has_them():
        found = json.loads(member.attempt("status", "-w", "json").stdout)["problems"]
        return [p["code"] + p["text"].split(":")[1] for p in found if p["code"].startswith("deploy")] == list(wanted)
    tap.wait_until(has_them, 60, "the problems %s" % (wanted,), pause=0.2)


@test(limit=240)
def status_names_the_machines_that_need_attention(base):
    member, web = joined.machines("n1", "web")
    member.init("--tokens", "0")
    web.join(member, member.token("--agent", "app"), "--mount-only")
    source, conf = pathlib.Path(base, "source"), pathlib.Path(member.root, "conf")
    source.mkdir()
    (source / "file").write_text("one")
    deploy = ("deploy", "app", str(source), "--wait", "0", *PATIENT)
    for m in (member, web):
        done = m.attempt("agent", "add", "app", "--directory", m.root + "/conf", "--install", "files", "--keep", "a,b",
                         "--keep", "c", "--health", "! test -e %s/dead" % m.root)
        expect(done.returncode == 0 and "is now a directory" in done.stderr, done.stderr)
    add = ("agent", "add", "unchecked", "--directory", member.root + "/other")
    expect("nothing will notice" in member.attempt(*add).stderr, "no warning of an agent without a check")
    expect("nothing will notice" not in member.attempt(*add, "--health", "").stderr, "a warning despite --health ''")
    member.run("agent", "remove", "unchecked")
    expect("overlaps" in member.run("agent", "add", "site", "--directory", str(conf / "d"), status=1), "a nested link")
    expect("--install files" in member.run("agent", "add", "app", "--directory", str(conf), status=1), "a conversion")
    agent = start_agent(member)
    member.run("put", "/deploy/app/stable", "0" * 64)
    await_problems(member, "deploy_behind app on n1, app on web")
    expect('keelfs_deploy_problems{problem="behind"} 2\n' in member.read("cluster/.keelfs/metrics"), "the metric")
    member.run("machine", "remove", "web")
    expect("to 1 machine" in member.run(*deploy), "the deployment after a removal")
    await_problems(member)
    (conf / "file").write_text("edited")
    member.write("dead", "")
    member.run(*deploy[:3], "--dry-run", *PATIENT)
    await_problems(member, "deploy_drifted app on n1", "deploy_unhealthy app on n1")
    os.unlink(member.root + "/dead")

    member.stop()
    member.port = joined.three_ports()
    member.run("move", "--address", "127.0.0.1", "--port", str(member.port))
    member.start()
    expect("to 1 machine" in member.run(*deploy), "the deployment after a move")
    await_problems(member)

    release = member.run("get", "/deploy/app/stable", "--print-value-only")[:8]
    member.run("snapshot", "save", base + "/backup")
    agent.kill()
    web.stop()
    member.stop()
    shutil.rmtree(member.root + "/var/lib/keelfs")
    expect("  - app: release %s\n" % release in member.run("restore", base + "/backup"), "restore does not name it")


@test(limit=120)
def a_machine_that_goes_away_before_its_stage_is_skipped(base):
    with Deployment(base) as s:
        a, b, c = s.start("a", "b", "c", commands=())
        flags = ("--skip-offline", "--offline-after", "%ds" % (10 * tap.SLOW))
        deployer = s.paused(s.source("one"), *flags)
        b.kill()
        deployer.answer("y")
        deployer.ends(0, "running on c\n", "to 2 machines; skipped: b\n")
        expect_equal(s.versions(), ["one", "original", "one"])


@test(limit=120)
def an_agent_reports_again_when_its_access_returns(base):
    member, web = joined.machines("n1", "web")
    member.init("--tokens", "0")
    web.join(member, member.token("--agent", "app"), "--mount-only")
    web.attempt("agent", "add", "app", "--directory", web.root + "/conf", "--install", "files")
    start_agent(web)

    def is_listed():
        return "install: files" in member.run("get", "/deploy/app/machines/web")
    tap.wait_until(is_listed, 60, "the first report", pause=0.2)
    member.run("machine", "set", "web", "--agent", "other")
    tap.wait_until(lambda: not is_listed(), 30, "the removal of the report", pause=0.2)
    member.run("machine", "set", "web", "--agent", "app")
    tap.wait_until(is_listed, 15, "the second report", pause=0.2)


if __name__ == "__main__":
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
