#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real compat" tier=ci seconds=900 release=upgrade
"""What the programs of earlier releases set up and saved works with this one."""

import contextlib
import functools
import json
import os
import re
import shutil
import signal
import stat
import subprocess

from harness import calls, cluster, deployed, etcdctl, joined, release as releases, remote, rig, served, tap
from harness.member import standalone
from harness.ports import own_network
from harness.stored_data import NEEDS, RELEASES, expect_rich, restored_from, stored_member, unpack
from harness.tap import expect, expect_equal, test


def data_format(version):
    minor = int(version.split(".")[1])
    return {11: 8, 12: 9}.get(minor, min(minor, 7))


def since_the_third_release(**options):
    """Makes tests of body(base, version): one for the previous release, and in the soak one for each other since 0.3.0."""
    def register(body):
        for version in list(releases.COMMITS)[2:]:
            is_previous = version == releases.PREVIOUS
            name = "the_previous_release" if is_previous else "release_" + version.replace(".", "_")
            bound = functools.partial(body, version=version)
            bound.__name__ = body.__name__.replace("an_earlier_release", name)
            test(limit=600, soak=None if is_previous else releases.IN_SOAK, **options)(bound)
    return register


@since_the_third_release(needs=NEEDS)
def a_compact_snapshot_of_an_earlier_release_is_restored(base, version):
    old = releases.build(version)
    release = RELEASES[data_format(version) - 1]
    file = os.path.join(base, "compact.db")
    own_network()
    unpack(os.path.join(release, "rich.tar.xz"), base)
    with contextlib.closing(stored_member(base, "rich", 1, 1)) as node:
        node.binary = old
        node.start(60)
        subprocess.run([old, "--endpoints", node.endpoint, "--user", "root:example", "--dial-timeout=60s",
                        "--command-timeout=60s", "snapshot", "save", "--compact", file], check=True, capture_output=True)
    with contextlib.closing(restored_from(base, file)) as node:
        node.start(60)
        expect_rich(node, release)
        expect_equal(node.stop(60), 0, "exit status")


@since_the_third_release()
def a_mount_starts_from_a_cache_of_an_earlier_release(base, version):
    old, large = releases.build(version), bytes(range(256)) * 2000
    with contextlib.closing(standalone(base=base, kind="keelfs")) as server:
        server.binary = old
        server.start()
        options = "cache_dir=%s/cache,%s" % (base, rig.PATIENT)
        with contextlib.closing(remote.Remote(base, server.endpoint, mount_options=options)) as mount:
            mount.binary = old
            mount.start()
            os.mkdir(mount.root + "/d")
            calls.put(mount.root + "/d/large", large)
            os.chmod(mount.root + "/d/large", 0o640)
            expect(os.path.samefile("/proc/%d/exe" % mount.pid, old), "the mount is not served by " + version)
            mount.kill()
            server.kill()
            mount.binary = server.binary = None
            mount.start()
            expect(calls.read(mount.root + "/d/large") == large, "the cached value, without a server")
            expect_equal(stat.S_IMODE(os.stat(mount.root + "/d/large").st_mode), 0o640, "the cached mode")
            server.start()
            tap.wait_until(lambda: calls.errno_of(calls.put, mount.root + "/new", b"1") == "ok", 60, "a write", pause=0.1)
            expect_equal(sorted(os.listdir(mount.root)), ["d", "new"])


@since_the_third_release()
def machines_that_an_earlier_release_set_up_work_after_an_upgrade(base, version):
    old, program = releases.build(version), os.path.join(base, "keelfs")

    def install(binary: str) -> None:
        shutil.copy(binary, program + ".new")
        os.rename(program + ".new", program)
    install(old)
    member, web, late = joined.machines("n1", "web", "late")
    member.binary = web.binary = program
    member.init()
    web.join(member, member.token("--mount-only"), "--mount-only")
    token = member.token("--mount-only")
    member.write("cluster/a", "1")
    install(rig.keelfs())
    for machine in (web, member):
        machine.stop(signal.SIGKILL)
    for machine in (member, web):
        machine.start()
        expect(os.path.samefile("/proc/%d/exe" % machine.process.pid, program), machine.name + " was not upgraded")
    late.join(member, token, "--mount-only")
    expect_equal([web.read("cluster/a"), late.read("cluster/a")], ["1", "1"])
    member.run("machine", "remove", "web")
    expect("web" not in member.run("machine", "list"), "the machine is still listed")


@test(limit=600)
def status_shows_machines_of_the_previous_release(_):
    version = releases.PREVIOUS
    n1, n2, n3, web = joined.machines("n1", "n2", "n3", "web")
    n1.binary = web.binary = releases.build(version)
    tokens = n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")

    def shows(machine, *rows):
        def matches():
            done = subprocess.run([rig.keelfs(), "status"], env=machine.environment, capture_output=True, text=True)
            return done.returncode == 0 and all(re.search(row, done.stdout) for row in rows)
        tap.wait_until(matches, 60, "%s on %s" % (rows, machine.name), pause=0.3)
    shows(web, "n1 +leader +up +" + version)
    for member, token in zip((n2, n3), tokens):
        member.join(n1, token)
    shows(n2, "3 of 3", "n1 +(member|leader|follower) +up +" + version, "web +mount +(unknown|up +%s)" % version)


@test(limit=600)
def a_backup_of_the_previous_release_is_restored_with_its_recovery_key(base):
    member, web = joined.machines("n1", "web")
    member.binary = web.binary = releases.build()
    key, = re.findall(r"keelfs-recovery-\w+", member.set_up("init", "--address", "127.0.0.1"))
    calls.put(base + "/key", key.encode())
    member.start()
    web.join(member, member.token("--mount-only"), "--mount-only")
    member.write("cluster/a", "saved")
    member.run("snapshot", "save", base + "/backup")
    ca = member.read(member.pki + "/ca.crt")
    member.stop(signal.SIGKILL)
    shutil.rmtree(member.root)
    os.mkdir(member.root)

    member.binary = rig.keelfs()
    member.set_up("restore", base + "/backup", "--address", "127.0.0.1", "--recovery-key-file", base + "/key")
    member.start()
    expect_equal((member.read("cluster/a"), member.read(member.pki + "/ca.crt")), ("saved", ca))
    tap.wait_until(lambda: calls.errno_of(web.write, "cluster/b", "1") == "ok", 90, "a write with the old certificate", pause=0.1)
    expect_equal(member.read("cluster/b"), "1")


@test(limit=600)
def an_agent_continues_from_the_state_of_the_previous_release(base):
    """One agent is upgraded after a deployment, one is killed during a trial and upgraded, and one stays old."""
    with deployed.Deployment(base) as site:
        idle, killed, old = agents = [site.agent(name) for name in ("idle", "killed", "old")]
        site.binary = idle.binary = killed.binary = old.binary = releases.build()
        for agent in agents:
            agent.start()
            site.reports(agent, "state: idle")
        first = site.deploy("one")
        for agent in agents:
            site.reports(agent, "confirmed: " + first)
        deployer = site.paused(site.source("two"), "--first", "killed")
        killed.kill()
        deployer.answer("n")
        tap.wait_until(lambda: site.get("trial") == "", 60, "the end of the trial", pause=0.05)
        expect_equal(site.versions(), ["one", "two", "one"])

        idle.stop()
        for agent in (idle, killed):
            agent.binary = None
            agent.start()
        killed.runs("one")
        deployer.ends(1)
        for site.binary, version in ((None, "three"), (releases.build(), "four")):  # each release's deployer
            site.deploy(version)
            expect_equal(site.versions(), [version] * 3)
        expect_equal(idle.events("reload"), ["one", "three", "four"], "the reloads of the idle agent")
        expect_equal((idle.home / ".conf.keelfs-original/version").read_text(), "original\n")


@test(limit=600)
def a_standby_of_the_previous_release_continues_and_is_promoted(base):
    source, standby = sites = [cluster.members_of(os.path.join(base, name), 1)[0] for name in ("source", "standby")]

    def run(member, *words):
        status, out, error = served.keelfs("--endpoints", member.url, "--command-timeout=60s", *words)
        expect_equal(status, 0, "the status of %s (%s)" % (words, error))
        return out

    def copy(binary, key):
        def is_current():
            shown = json.loads(served.keelfs("--endpoints", standby.url, "standby", "status", "-w", "json")[1] or "{}")
            return shown.get("consistent") and shown["revision"] >= revision
        revision = json.loads(run(source, "put", key, "1", "-w", "json"))["header"]["revision"]
        mirror = subprocess.Popen([binary, "--endpoints", source.url, "make-mirror", standby.url, "--standby"],
                                  stdout=subprocess.DEVNULL)
        tap.wait_until(is_current, 60, "the copy of " + key, pause=0.1)
        mirror.kill()
        mirror.wait()

    source.binary = standby.binary = releases.build()
    with cluster.running(sites):
        run(source, "put", "/removed", "1")
        copy(releases.build(), "/old")
        for member in sites:
            member.stop()
            member.binary = None
            member.start()
        run(source, "del", "/removed")
        copy(rig.keelfs(), "/new")
        run(standby, "standby", "promote")
        expect_equal(run(standby, "get", "/", "--prefix").split(), ["/new", "1", "/old", "1"])


@test(limit=600, needs=NEEDS)
def the_previous_release_restores_a_snapshot_from_after_the_upgrade(base):
    own_network()
    with contextlib.closing(stored_member(base, "data", 1, 1)) as node:
        node.start(60)
        subprocess.run(["sh", "-ec", "echo 1 >f; echo 2 >>f; chmod 640 f; ln f g"], cwd=node.mounts[0], check=True)
        etcdctl.run(node.endpoint, "snapshot", "save", base + "/snapshot")
    with contextlib.closing(restored_from(base, base + "/snapshot", releases.build())) as node:
        node.start(60)
        found = os.stat(node.mounts[0] + "/g")
        expect_equal((calls.read(node.mounts[0] + "/g"), stat.S_IMODE(found.st_mode), found.st_nlink), (b"1\n2\n", 0o640, 2))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
