#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy" tier=ci seconds=1200 alone release=timing
"""`keelfs deploy` and `keelfs agent`: releases, stages, and each failure in docs/guides/DEPLOY.md."""

import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import time

from harness import rig, tap, waits
from harness.deployed import Deployment, Wire
from harness.tap import expect, expect_equal, test

ALL = ("check", "reload", "health")
WAITS = "waits for a timeout of 15 or 20 s"


def has_ended(pid):
    try:
        with open("/proc/%d/stat" % pid) as f:
            return f.read().rsplit(")", 1)[1].split()[0] == "Z"
    except OSError:
        return True


# --- deployments that succeed ---

@test(limit=90)
def a_release_is_checked_everywhere_and_then_goes_live_in_stages(base):
    rig.need_root("the check's mount namespace")
    with Deployment(base) as s:
        agents = s.start("a", "b", "c", "d", "e", "f")
        source = s.source("one", "2", "3", "4", "5")
        agents[5].hold("check")
        agents[0].hold("reload")
        deployer = s.launch(source, "--first", "c", "--wait", "10ms")
        agents[5].held()
        for agent in agents[:5]:
            s.reports(agent, "state: checked")
        expect_equal(s.versions(), ["original"] * 6, "while one machine still checks")
        agents[5].release("check")
        agents[0].held()
        for agent in agents[:4]:
            agent.runs("one")
        expect_equal(s.versions()[4:], ["original"] * 2, "while the second stage reloads")
        agents[0].release("reload")
        output = deployer.ends(0)
        release = s.get("stable")
        expect_equal(output.splitlines(), [
            "release %s: 5 files changed" % release[:8], "checked on 6 machines", "c a b d e f: replaces version",
            "running on c", "running on a b d", "running on e f", "deployed %s to 6 machines" % release[:8]])
        for agent in agents:
            expect_equal((agent.events("check"), agent.events("reload")), (["one"], ["one"]), agent.name)
        expect_equal((s.get("trial"), s.keelfs("lease", "list")), ("", "found 0 leases\n"), "what the deployer left")
        expect_equal(os.stat(s.mount / "deploy/app/releases" / release).st_mode & 0o777, 0o600, "the archive's mode")
        for agent in agents:
            agent.stop()


@test(limit=90)
def the_status_lists_releases_and_an_earlier_one_can_be_deployed_again(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        one, two = s.deploy("one"), s.deploy("two")
        status = s.launch("--status").ends(0)
        by = r"at \S+Z by member=n1 address=127.0.0.1 reported: host=\S+ uid=\d+ login=\S+ program=keelfs"
        expect(re.fullmatch(f"stable: {two[:8]} {by}\nreleases:\n  {two[:8]} .* deployed {by}\n  {one[:8]} .* deployed "
                            f"{by}\nmachines:\n  a  {two[:8]}  idle\n  b  {two[:8]}  idle\n", status), status)
        s.launch("--release", one[:8], "--all-at-once").ends(0, "1 file changed", "running on a b")
        s.launch(s.source("one")).ends(0, "release %s: 0 files changed" % one[:8])
        expect_equal(a.events("reload"), ["one", "two", "one"], "an unchanged release needs no reload")
        s.launch("--release", "xyz").ends(1, "no stored release")
        later = [s.deploy("v%d" % n, "--all-at-once") for n in range(9)]
        expect_equal(sorted(s.releases()), sorted(later + [one]), "the ten that were deployed last")
        expect_equal(sorted(os.listdir(b.home / "state/releases")), sorted(later[-2:]), "the releases on a machine")


@test(limit=60)
def a_dry_run_shows_the_difference_and_only_checks(base):
    with Deployment(base) as s:
        a, = s.start("a")
        one = s.deploy("one")
        s.launch(s.source("two", "new"), "--dry-run").ends(
            0, "--- /dev/null\n+++ new\t", "-one\n+two\n", "2 files changed", "checked on 1 machine\n")
        expect_equal((len(a.events("check")), a.events("reload")), (2, ["one"]), "checks and reloads")
        expect_equal((s.get("stable"), s.releases()), (one, [one]), "the store")


@test(limit=90)
def a_draft_on_the_mount_is_followed(base):
    with Deployment(base) as s:
        a, = s.start("a")
        draft = s.mount / "draft"
        shutil.copytree(s.source("one"), draft)
        deployer = s.launch(draft, "--follow")
        deployer.says("waiting for changes")
        s.keelfs("put", "/draft/sub/fail", "")
        (draft / "fail-reload").touch()
        deployer.says("a: reload failed")
        (draft / "fail-reload").unlink()
        (draft / ".version.swp").touch()
        s.keelfs("put", "/draft/version", "two")
        a.runs("two")
        expect_equal((a.version(), sorted(os.listdir(a.directory))), ("two", ["sub", "version"]))
        deployer.process.terminate()
        deployer.ends(0)


@test(limit=90)
def a_draft_on_the_mount_is_read_at_one_revision(base):
    names = ["f%d" % n for n in range(40)]
    with Deployment(base) as s:
        a, = s.start("a", commands=())

        def write(number):
            puts = "".join("put /draft/%s %d\n" % (name, number) for name in names)
            s.keelfs("txn", input=("\n" + puts + "\n\n").encode())
        write(0)
        for _ in waits.beside(write, 4, 2):
            s.launch(s.mount / "draft").ends(0)
            expect_equal(len({(a.directory / name).read_text() for name in names}), 1, "different values in a release")


@test(limit=90)
def deploying_the_same_release_again_replaces_local_changes(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        one = s.deploy("one")
        (b.directory / "version").write_text("edited\n")
        s.launch(s.source("one"), "--dry-run").ends(0)
        s.reports(b, "state: failed", "were changed on this machine")
        expect_equal(s.versions(), ["one", "edited"], "the files after a dry run")
        deployer = s.paused(s.source("one"), "--first", "b")
        expect_equal(s.versions(), ["one", "one"], "the files during the trial")
        deployer.answer("n")
        deployer.ends(1)
        expect_equal(s.versions(), ["one", "edited"], "the files after the rollback")
        s.deploy("one")
        expect_equal((a.events("reload"), b.events("reload")), (["one"], ["one", "one", "edited", "one"]))
        for change in (lambda: (b.directory / "extra").touch(), (b.directory / "version").unlink,
                       lambda: (b.directory / "version").chmod(0o600), b.directory.unlink):
            change()
            s.launch("--release", one, "--open-private").ends(0)
            expect_equal([(f.name, f.stat().st_mode) for f in b.directory.iterdir()],
                         [("version", (s.source("one") / "version").stat().st_mode)])


@test(limit=90)
def a_machine_whose_link_was_replaced_fails_the_check(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        s.deploy("one")
        for damage in (lambda: (b.directory.unlink(), b.directory.mkdir()),
                       lambda: subprocess.run(["rm", "-r", b.home / "state"], check=True)):
            damage()
            for version in ("one", "two"):
                s.launch(s.source(version)).ends(1, "b: ", "restart the agent", "no machine was changed")
            b.stop()
            b.start()
            s.reports(b, "state: idle")
            s.deploy("one")
            expect_equal(s.versions(), ["one", "one"])


@test(limit=60)
def a_process_that_reload_leaves_running_can_still_print(base):
    with Deployment(base) as s:
        os.mkfifo(base + "/go")
        a = s.agent("a", commands=(), report=False,
                    reload="cd %s; (timeout %d cat go && head -c 1000000 /dev/zero; echo $? >status) &" % (base, 60 * tap.SLOW))
        s.deploy("one", "--skip-offline")
        expect_equal(a.once().returncode, 0, "the agent's exit status")
        (s.base / "go").write_text("")
        status = s.base / "status"
        expect_equal(tap.wait_until(lambda: status.exists() and status.read_text(), 30, "the process ending"), "0\n")


@test(limit=60)
def an_agent_without_reports_only_follows_stable(base):
    with Deployment(base) as s:
        sidecar = s.agent("sidecar", report=False, commands=())
        expect_equal(sidecar.once().returncode, 1, "--once without a release")
        s.launch(s.source("one")).ends(1, "no machine has an agent")
        s.deploy("one", "--skip-offline")
        expect_equal((sidecar.once().returncode, sidecar.version()), (0, "one"))
        sidecar.start()
        s.start("a", "b")
        deployer = s.paused(s.source("two"))
        expect_equal(s.versions(), ["one", "two", "one"])
        deployer.answer("y")
        deployer.ends(0, "to 2 machines")
        sidecar.runs("two")
        expect_equal(s.get("machines/sidecar"), "", "its report")


# --- the table of failures ---

@test(limit=60)
def a_failed_check_changes_nothing(base):
    rig.need_root("the check's mount namespace")
    with Deployment(base) as s:
        agents = s.start("a", "b", "c")
        s.launch(s.source("bad", "fail-check-c")).ends(1, "c: check failed: the check says no\n", "no machine was changed")
        expect_equal((s.versions(), [a.events("reload") for a in agents]), (["original"] * 3, [[]] * 3))
        expect_equal((s.get("stable"), s.get("trial"), s.releases()), ("", "", []), "the store")
        s.reports(agents[2], "state: idle", "the check says no")


@test(limit=90)
def a_failed_reload_or_health_takes_every_machine_back(base):
    with Deployment(base) as s:
        a, = s.start("a")
        b, = s.start("b", commands=ALL)
        one = s.deploy("one", "--all-at-once")
        for command in ("reload", "health"):
            s.launch(s.source(command, "fail-%s-b" % command)).ends(
                1, "b: %s failed: the %s says no\n" % (command, command), "stopped; all machines run " + one[:8])
            expect_equal(s.versions(), ["one", "one"])
        for agent in (a, b):
            expect_equal(agent.events("reload"), ["one", "reload", "one", "health", "one"], agent.name)


@test(limit=60)
def health_is_repeated_until_the_trial_ends(base):
    with Deployment(base) as s:
        a, = s.start("a", commands=ALL)
        b, = s.start("b")
        deployer = s.paused(s.source("one"))
        (a.directory / "fail-health").touch()
        deployer.ends(1, "a: health failed", "all machines run their original files")
        expect_equal(b.events("reload"), [], "reloads on the second machine")


@test(limit=120)
def a_command_that_hangs_is_killed(base):
    with Deployment(base) as s:
        a = s.agent("a", commands=(), timeout="300ms", grace="0s")
        for command in ALL:
            pid = a.home / "pid"
            a.configure(**dict.fromkeys(ALL, ""))
            a.configure(**{command: "[ $KEELFS_RELEASE = original ] || { setsid sleep 1000 & echo $! >%s; yes; }" % pid})
            a.start()
            s.reports(a, "state: idle")
            s.launch(s.source("one")).ends(1, "a: %s timed out" % command)
            expect_equal(a.version(), "original")
            if pid.exists() and pid.read_text():  # on a busy machine, it may not get that far
                tap.wait_until(lambda: has_ended(int(pid.read_text())), 10, "the end of the command's child")
            a.stop()


@test(limit=60)
def an_interrupted_deployer_takes_every_machine_back(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        b.hold("check")
        deployer = s.launch(s.source("one"))
        check = b.held()
        deployer.process.send_signal(signal.SIGINT)
        deployer.ends(1, "interrupted", "no machine was changed")
        tap.wait_until(lambda: has_ended(check), 10, "the end of the check")
        b.release("check")
        for stop in (lambda d: d.process.terminate(), lambda d: d.answer("n"), lambda d: d.process.stdin.close()):
            deployer = s.paused(s.source("one"))
            stop(deployer)
            deployer.ends(1, "all machines run their original files")
            expect_equal((s.versions(), s.releases()), (["original"] * 2, []))


@test(limit=60)
def a_signal_during_a_request_is_reported_as_an_interruption(base):
    with Deployment(base) as s:
        s.start("a")
        wire, source = Wire(s.members[0], limit=100_000), s.source("one")
        (source / "large").write_bytes(os.urandom(500_000))
        deployer = s.launch(source, endpoints=wire.endpoint)
        tap.wait_until(lambda: wire.left <= 0, 30, "the stall of the upload")
        deployer.process.send_signal(signal.SIGINT)
        deployer.says("Error: ")
        wire.left = float("inf")
        deployer.ends(1, "interrupted")


@test(limit=60)
def the_end_of_the_lease_takes_every_machine_back(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        deployer = s.paused(s.source("one"))
        s.keelfs("lease", "revoke", s.keelfs("lease", "list").split()[-1])
        a.runs("original")
        deployer.answer("y")
        deployer.ends(1, "the trial has ended")
        expect_equal((s.get("stable"), b.events("reload")), ("", []))


@test(limit=120, soak=WAITS)
def a_deployer_that_dies_or_is_suspended_takes_every_machine_back(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        for how in (signal.SIGKILL, signal.SIGSTOP):
            deployer = s.paused(s.source("one"))
            deployer.process.send_signal(how)
            began = time.monotonic()
            a.runs("original")
            tap.expect_timely(time.monotonic() - began < 18, "going back took too long")
        deployer.answer("y")
        deployer.process.send_signal(signal.SIGCONT)
        deployer.ends(1, "the trial has ended")
        expect_equal((s.get("stable"), b.events("reload")), ("", []))


@test(limit=90)
def an_interrupted_upload_leaves_nothing(base):
    with Deployment(base) as s:
        s.start("a")
        source = s.source("large")
        (source / "data").write_bytes(os.urandom(6 << 20))
        wire = Wire(s.members[0], limit=3 << 20)
        deployer = s.launch(source, endpoints=wire.endpoint)
        tap.wait_until(lambda: wire.left <= 0, 30, "half of the upload")
        deployer.process.kill()
        wire.connect(False)
        s.keelfs("lease", "revoke", s.keelfs("lease", "list").split()[-1])
        expect_equal((s.releases(), s.get("trial")), ([], ""))
        s.launch(source).ends(0)
        expect((s.agents[0].directory / "data").read_bytes() == (source / "data").read_bytes(), "the large file differs")


@test(limit=60)
def a_second_deployer_is_refused(base):
    with Deployment(base) as s:
        s.start("a", "b")
        first = s.paused(s.source("one"))
        s.launch(s.source("two")).ends(1, "another deployment of 'app' is in progress", "host=", "program=keelfs")
        s.launch("--status").ends(0, "\ntrial: ", "uploaded at", "running\n", "checked\n")
        first.answer("y")
        first.ends(0)
        expect_equal(s.versions(), ["one", "one"])


@test(limit=120, soak=WAITS)
def a_release_that_blocks_new_connections_is_abandoned(base):
    with Deployment(base) as s:
        wire = Wire(s.members[0])
        a, = s.start("a", endpoints=wire.endpoint)
        b, = s.start("b")
        a.hold("reload")
        deployer = s.launch(s.source("one"))
        a.held()
        wire.accepts = False  # like a firewall that keeps established connections
        a.release("reload")
        deployer.ends(1, "a: no new connection to the cluster succeeded for 20 s", "their original files")
        expect_equal(b.events("reload"), [], "reloads on the second machine")


@test(limit=90)
def a_machine_that_is_cut_off_during_the_pause_stops_the_rollout(base):
    with Deployment(base) as s:
        wire = Wire(s.members[0])
        a, = s.start("a", endpoints=wire.endpoint)
        b, = s.start("b")
        deployer = s.paused(s.source("one"))
        wire.accepts = False
        deployer.answer("y")
        tap.wait_until(lambda: "step: 3" in s.get("trial"), 30, "the next step")
        tap.settle(0.5)
        expect_equal(b.version(), "original")
        wire.accepts = True
        deployer.process.terminate()
        deployer.ends(1, "their original files")


@test(limit=180, soak=WAITS)
def without_a_quorum_a_machine_abandons_the_trial(base):
    with Deployment(base, members=3) as s:
        a, b = s.start("a", "b")
        deployer = s.paused(s.source("one"))
        for m in s.members[1:]:
            m.kill()
        began = time.monotonic()
        a.runs("original", 40)
        tap.expect_timely(time.monotonic() - began < 22, "going back took too long")
        deployer.ends(1, "go back by themselves")
        for m in s.members[1:]:
            m.spawn()
        s.reports(a, "state: idle", "no new connection", limit=60)
        s.deploy("two")
        expect_equal(b.events("reload"), ["two"])


@test(limit=120)
def a_trial_continues_when_the_leader_dies(base):
    with Deployment(base, members=3) as s:
        a, b = s.start("a", "b")
        deployer = s.paused(s.source("one"))
        leader, = [m for m in s.members if m.name == (s.mount / ".keelfs/leader").read_text().strip()]
        leader.kill()
        deployer.answer("y")
        deployer.ends(0, "to 2 machines")
        expect_equal([a.events("reload"), b.events("reload")], [["one"], ["one"]])


@test(limit=60)
def a_machine_that_restarts_during_a_trial_goes_back_without_the_cluster(base):
    with Deployment(base) as s:
        wire = Wire(s.members[0])
        a, = s.start("a", endpoints=wire.endpoint)
        s.start("b")
        s.deploy("one")
        deployer = s.paused(s.source("two"))
        a.kill()
        wire.connect(False)
        a.start()
        tap.wait_until(lambda: a.events("reload") == ["one", "two", "one"], 30, "the reload")
        wire.connect(True)
        deployer.ends(1, "a: the agent restarted during the trial")
        deployer = s.paused(s.source("two"))
        a.stop()
        expect_equal(a.version(), "one")
        deployer.ends(1, "a: the agent was stopped during the trial")


def miss_the_commit(s, wire):
    """The first machine is cut off after its last acknowledgement. Returns it."""
    a, = s.start("a", endpoints=wire.endpoint)
    b, = s.start("b")
    b.hold("reload")
    deployer = s.launch(s.source("one"), "--all-at-once", "--offline-after", "%ds" % (2 * tap.SLOW))
    s.reports(a, "state: running", "step: 2")
    wire.connect(False)
    b.release("reload")
    deployer.ends(1, "a: has not confirmed", "is stable, but only")
    return a


@test(limit=180, soak=WAITS)
def a_machine_that_misses_the_commit_goes_back_until_it_is_connected(base):
    with Deployment(base) as s:
        wire = Wire(s.members[0])
        a = miss_the_commit(s, wire)
        a.runs("original")
        wire.connect(True)
        s.reports(a, "state: idle", "confirmed: " + s.get("stable"))
        expect_equal(a.events("reload"), ["one", "original", "one"])


@test(limit=120)
def an_offline_machine_catches_up_with_its_own_checks(base):
    with Deployment(base) as s:
        a, = s.start("a")
        a.stop()
        source = s.source("one", "fail-reload-a")
        s.launch(source, "--offline-after", "100ms").ends(1, "a: has not answered", "no machine was changed")
        s.launch(source, "--offline-after", "100ms", "--skip-offline").ends(1, "no machine answers")
        s.start("b")
        for seconds in ("1s", "4s", "16s", "64s"):  # on a busy machine, b may be late too
            deployer = s.launch(source, "--offline-after", seconds, "--skip-offline")
            if tap.ended(deployer.process, 90) == 0:
                break
        deployer.ends(0, "skipped: a\n")
        a.start()
        s.reports(a, "state: failed", "reload failed")
        expect_equal(a.events("reload")[:2], ["one", "original"])
        s.deploy("two")
        expect_equal(s.versions(), ["two", "two"])


@test(limit=60)
def the_files_stay_when_the_cluster_is_down_at_boot(base):
    with Deployment(base) as s:
        a, = s.start("a")
        s.deploy("one")
        a.kill()
        s.members[0].kill()
        a.configure(timeout="100ms")
        expect_equal(a.once().returncode, 0, "the exit status of --once")
        a.configure(timeout="1m")
        a.start()
        tap.wait_until(lambda: "no connection" in a.log(), 30, "the agent's first attempt")
        expect_equal((a.version(), a.events("reload")), ("one", ["one"]))
        s.members[0].start()
        s.deploy("two")


@test(limit=60)
def compaction_changes_nothing(base):
    with Deployment(base) as s:
        wire = Wire(s.members[0])
        a, b = s.start("a", endpoints=wire.endpoint) + s.start("b")
        one = s.deploy("one")
        wire.connect(False)
        s.keelfs("del", "/deploy/app/machines/a")
        s.deploy("two")
        s.keelfs("compaction", "--physical", (s.mount / ".keelfs/revision").read_text().strip())
        wire.connect(True)
        s.reports(a, "confirmed: " + s.get("stable"))
        s.launch("--release", one).ends(0, "to 2 machines")
        expect_equal(a.events("reload"), ["one", "two", "one"])


@test(limit=60)
def machines_keep_what_they_run_when_keys_are_missing_or_damaged(base):
    with Deployment(base) as s:
        a, = s.start("a")
        one, two = s.deploy("one"), s.deploy("two")
        s.put("releases/" + one, "damaged")
        for stable, error in (("0" * 64, "is not in the store"), (one, "its hash does not match")):
            s.put("stable", stable)
            s.reports(a, "state: failed", error)
        s.launch("--release", one).ends(1, "its hash does not match")
        for stable in ("../../conf", "$(id)", two.upper()):
            s.put("stable", stable)
            s.reports(a, "state: idle")
        s.put("trial", "attempt: %s\nrelease: %s\nstep: 2\nmachines: a\n" % ("1" * 16, one))
        s.launch(s.source("one")).ends(1, "has no lease")
        s.launch("--status").ends(0, "stable: damaged")
        s.keelfs("del", "--prefix", "/deploy/app/t")
        expect_equal(a.events("reload"), ["one", "two"])
        s.deploy("one")  # this repairs the archive
        s.keelfs("del", "--prefix", "/deploy/")
        a.stop()
        a.start()
        s.reports(a, "state: idle", one)
        expect_equal(a.events("reload"), ["one", "two", "one"])


@test(limit=90)
def machines_follow_a_direct_write_and_a_restore(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b")
        one = s.deploy("one")
        s.keelfs("snapshot", "save", base + "/snapshot")
        two = s.deploy("two")
        for release in (one, two):
            s.put("stable", release + "\n")
            for agent in (a, b):
                s.reports(agent, "confirmed: " + release)
        member = s.members[0]
        member.stop()
        shutil.rmtree(member.data)
        s.keelfs("snapshot", "restore", base + "/snapshot", "--data-dir", member.data, "--name", member.name,
                 "--initial-cluster", "n1=" + member.peer_url, "--initial-advertise-peer-urls", member.peer_url)
        member.start()
        for agent in (a, b):
            tap.wait_until(lambda: len(agent.events("reload")) == 5, 30, "the restored release")
        s.deploy("three")
        expect_equal((len(a.events("check")), a.events("reload")), (6, ["one", "two", "one", "two", "one", "three"]))


# --- crashes and full disks ---

@test(limit=240, needs=("strace",))
def a_crash_at_any_step_leaves_one_whole_release(base):
    with Deployment(base) as s:
        source = s.source("one")
        (source / "sub").mkdir()
        (source / "sub/last").write_text("one\n")
        s.launch(source, "--skip-offline").ends(0)
        crashes = 0
        for call in ("symlink,symlinkat", "rename,renameat", "renameat2", "mkdir,mkdirat", "fsync"):
            for number in itertools.count(1):
                a = s.agent("%s-%d" % (call.split(",")[0], number), report=False, commands=("reload",))
                calls = ",".join("?" + name for name in call.split(","))
                done = a.once(wrap=["strace", "-o", "/dev/null", "-e", "trace=" + calls,
                                    "-e", "inject=%s:signal=KILL:when=%d" % (calls, number)])
                if "confirmed release" in done.stdout:
                    break
                crashes += 1
                whole = {"original": ["version"], "one": ["sub", "version"]}[a.version()]
                expect_equal(sorted(os.listdir(a.directory)), whole, a.name)
                record = a.home / "state/record"
                is_confirmed = record.exists() and "confirmed: " + s.get("stable") in record.read_text()
                a.endpoints = "127.0.0.1:%d" % s.members[0].peer_port  # no client is served there
                a.configure(timeout="1ms", reload="")
                a.once()
                expect_equal(a.version(), "one" if is_confirmed else "original", a.name + " after its restart")
                a.endpoints = s.endpoints
                a.configure(timeout="1m")
                expect_equal((a.once().returncode, (a.directory / "sub/last").read_text()), (0, "one\n"), a.name)
                expect_equal((a.home / ".conf.keelfs-original/version").read_text(), "original\n", a.name)
        expect(crashes >= 20, "only %d crashes were injected" % crashes)


@test(limit=90)
def a_full_disk_refuses_a_release_and_still_lets_a_machine_go_back(base):
    rig.need_root("mounting a tmpfs")
    os.mkdir(base + "/a")
    tap.AT_END.append(lambda: rig.unmount(base + "/a"))
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m,nr_inodes=64", "small", base + "/a"], check=True)
    with Deployment(base) as s:
        a, b = s.start("a", "b", commands=())
        s.deploy("one")
        large = s.source("large")
        (large / "data").write_bytes(bytes(2 << 20))
        s.launch(large).ends(1, "No space left on device", "no machine was changed")
        expect_equal(os.listdir(a.home / "state/releases"), [s.get("stable")], "what is unpacked")
        deployer = s.paused(s.source("two"))
        subprocess.run("cat /dev/zero >fill; for n in $(seq 64); do touch fill$n; done", shell=True, cwd=a.home,
                       stderr=subprocess.DEVNULL)
        deployer.answer("n")
        deployer.ends(1, "stopped; all machines run " + s.get("stable")[:8])
        expect_equal(a.version(), "one")
        for path in a.home.glob("fill*"):
            path.unlink()
        s.deploy("two")


@test(limit=120, needs=("strace",), soak="watches an idle agent for 25 s")
def an_idle_agent_sends_only_pings(base):
    with Deployment(base, members=3) as s:
        a, = s.start("a")
        s.deploy("one")
        time.sleep(1)
        trace = subprocess.run(["timeout", "25", "strace", "-f", "-tt", "-p", str(a.process.pid)], capture_output=True,
                               text=True).stderr
        tap.note(trace)
        sent = re.findall(r" (?:write|writev|sendto|sendmsg)\(.* = (\d+)$", trace, re.M)
        expect(set(sent) <= {"17"} and len(sent) <= 3, "an HTTP/2 PING has 17 bytes, but it sent %s" % sent)
        expect("epoll" in trace and len(trace.splitlines()) < 50, "too few or too many system calls")


def cpu_seconds(pids):
    """Of the processes, and of their children that have ended."""
    total = 0
    for place in (pathlib.Path("/proc/%d" % pid) for pid in pids):
        total += sum(int(path.read_text().split()[0]) for path in place.glob("task/*/schedstat")) / 1e9
        total += sum(map(int, (place / "stat").read_text().rsplit(")", 1)[1].split()[13:15])) / os.sysconf("SC_CLK_TCK")
    return total


def sent_bytes(members, port):
    pages = [pathlib.Path(m.root, ".keelfs/metrics").read_text() for m in members]
    return sum(int(n) for page in pages for n in re.findall(r"^etcd_network_%s_sent_bytes_total\S* (\d+)" % port, page, re.M))


@test(limit=600, soak="runs 200 agents")
def a_megabyte_reaches_200_agents_in_30_seconds(base):
    with Deployment(base, members=3) as s:
        agents = s.start(*("m%03d" % n for n in range(200)), commands=(), check="true", reload="true", health="true")
        source = s.source("one")
        for n in range(20):
            (source / str(n)).write_bytes(os.urandom(50000))

        def measure():
            return (time.monotonic(), cpu_seconds(m.pid for m in s.members), cpu_seconds(a.process.pid for a in agents),
                    sum(os.times()[2:4]), sent_bytes(s.members, "client_grpc") / 1e6, sent_bytes(s.members, "peer") / 1e6)
        before = measure()
        s.launch(source).ends(0, "to 200 machines")
        used = tuple(now - then for now, then in zip(measure(), before))
        tap.note("%.1f s elapsed; CPU: members %.2f s, agents %.2f s, deployer %.2f s; members sent %.0f MB to clients and "
                 "%.1f MB to each other" % used)
        expect_equal(s.versions(), ["one"] * 200)
        tap.expect_rate(used[0] < 30, "the deployment took %.1f s" % used[0])


@test(limit=180)
def a_failed_deployment_stays_in_the_status_until_one_succeeds(base):
    def failure():
        return json.loads(s.keelfs("deploy", "app", "--status", "-w", "json"))["failed"]

    with Deployment(base) as s:
        s.start("a", "b")
        s.launch(s.source("bad", "fail-reload")).ends(1)
        s.launch("--status").ends(0, "\nfailed: %.8s at " % failure()["id"], "program=keelfs\n  a: ", "the reload says no")
        s.launch(s.source("good"), "--dry-run").ends(0)
        expect("the reload says no" in failure()["error"], "after a dry run")
        deployer = s.paused(s.source("good"))
        expect_equal(failure(), None, "during a deployment")
        deployer.process.kill()
        deployer.process.wait()
        s.keelfs("del", "/deploy/app/trial")  # as the end of its lease does
        expect("was killed" in failure()["error"], failure())
        s.deploy("good")
        expect_equal(failure(), None, "after a success")


if __name__ == "__main__":
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
