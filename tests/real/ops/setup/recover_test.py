#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real recover" tier=ci seconds=600
"""`keelfs recover`, and the members that it removes (docs/operations/TROUBLESHOOTING.md)."""

import json
import os
import re
import signal
import subprocess

from harness import calls, cluster, release, rig, tap
from harness.joined import machines
from harness.membership import listed
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def problems(machine):
    done = machine.attempt("status", "-w", "json", "--command-timeout", "20s")
    return done.returncode, {p["code"]: p["fix"] for p in json.loads(done.stdout)["problems"]}


def three(binary=None):
    n1, n2, n3, web = machines("n1", "n2", "n3", "web")
    for m in (n1, n2, n3):
        m.binary = binary or m.binary
    for m, token in zip((n2, n3), n1.init()):
        m.join(n1, token)
    n1.write("cluster/k", "old")
    expect_equal(n3.read("cluster/k"), "old")
    return n1, n2, n3, web


def await_revocations(survivor, machines_count):
    tap.wait_until(lambda: len(survivor.run("machine", "list").splitlines()) == machines_count, 30, "the revocations")


def expect_removed(*members):
    offsets = [len(m.log()) for m in members]
    for m in members:
        m.launch()
    for m, offset in zip(members, offsets):
        expect_equal(tap.ended(m.process, 30), 0, "the exit status of " + m.name)
        contains(m.log()[offset:], "was removed from the cluster")


@test(limit=180)
def a_survivor_continues_alone_and_the_others_stop_for_good(_):
    n1, n2, n3, web = three()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    web.stop()
    old = calls.revision(n3.mount)
    n1.stop(signal.SIGKILL)
    contains(n3.run("recover", "--yes", status=1), "enough members for a quorum")
    n2.stop(signal.SIGKILL)
    tap.wait_until(lambda: "keelfs recover" in problems(n3)[1].get("no_quorum", ""), 30, "the advice of status")
    asked = n3.run("recover", status=1, stdin=subprocess.DEVNULL)
    for part in ("n1 at https://", "n2 at https://", "are lost", "fencing token", "nothing was changed"):
        contains(asked, part)
    contains(n3.run("recover", "--yes", "--snapshot", n3.root + "/log", status=1), "it exists")
    expect(n3.process.poll() is None, "a refused recovery stopped the server")

    settings = n3.read("etc/keelfs/member.env")
    said = n3.run("recover", "--yes")
    expect_equal(tap.ended(n3.process), 0, "the server's exit status, after this log:\n" + n3.log()[-2000:])
    expect_equal(n3.read("etc/keelfs/member.env"), settings)
    n3.run("snapshot", "status", re.search(r"saved in (\S+)\.\n", said)[1])
    n3.note_command(said)
    n3.start()
    expect_equal(n3.read("cluster/k"), "old")
    n3.write("cluster/k", "new")
    expect(calls.revision(n3.mount) > old + 1000, "the revision was not raised above those of the lost members")
    expect_equal(n3.read("cluster/.keelfs/at/%d/k" % old), "old")
    contains(n3.run("watch", "/k", "--rev", str(old + 20), status=5), "compacted")
    await_revocations(n3, 2)
    contains(n1.run("recover", "--yes", status=1), "n3 is running, and refuses this member")
    contains(n3.run("erase-history", "--yes"), "recovery-*.snapshot")
    expect_removed(n1, n2)
    web.start()
    expect_equal(web.read("cluster/k"), "new")

    n3.stop()
    expect_removed(n1, n2)  # although they are a quorum, and nobody can tell them now
    n3.start()
    n1.run("leave", "--force")
    n1.join(n3, re.search(r"keelfs1-\S+", said)[0])
    expect_equal(n1.read("cluster/k"), "new")
    expect_equal(calls.revision(n1.mount), calls.revision(n3.mount), "the revision of a new member")
    tap.wait_until(lambda: "two_members" in problems(n1)[1] and problems(n1)[0] == 0, 30, "the note on two members")


def recover(m, *flags):
    return subprocess.Popen([rig.keelfs(), "recover", "--yes", *flags, "--", "--data-dir", m.data, *m.arguments],
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def expect_end(command, status, text):
    said = command.communicate()[0]
    expect_equal(command.returncode, status, said)
    contains(said, text)


def start_without_quorum(m):
    m.spawn()
    tap.wait_until(lambda: os.path.exists(m.root + "/.keelfs/status"), 30, "the start of " + m.name)


@test(limit=180)
def only_the_newest_running_survivor_is_recovered(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3", "n4"])
        n1, n2, newest, lagging = g.members
        lagging.stop()
        calls.put(newest.root + "/k", b"new")
        n1.kill()
        n2.kill()
        expect_end(recover(lagging), 1, "n3 is running and has newer data")
        # As long as it leads, n3 would send its write to n4.
        tap.wait_until(lambda: calls.read(newest.root + "/.keelfs/leader") == b"none\n", 30, "n3 to have no leader")
        start_without_quorum(lagging)
        expect_end(recover(lagging), 1, "n3 is running and has newer data")
        expect(lagging.alive(), "a refused recovery stopped the server")
        newest.kill()  # its last write is only in the WAL
        expect_end(recover(newest), 0, lagging.peer_url + " (running)")
        expect_end(recover(lagging), 1, "has also been started on n3")
        lagging.stop()
        newest.start(30)
        expect_end(recover(lagging), 1, "n3 is running, and refuses this member")
        expect_equal(calls.read(newest.root + "/k"), b"new")


@test(limit=120)
def one_of_two_concurrent_recoveries_succeeds(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3", "n4"])
        for m in g.members[:2]:
            m.kill()
        commands = [recover(m) for m in g.members[2:]]
        said = [c.communicate()[0] for c in commands]
        expect_equal(sorted(c.returncode for c in commands), [0, 1], "".join(said))
        for m in g.members[2:]:
            m.stop() if m.alive() else m.reap()


@test(limit=120)
def a_recovery_that_fails_removes_nobody_and_blocks_no_other(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3", "n4"])
        n1, n2, n3, n4 = g.members
        g.led_by(n3)
        calls.put(n3.root + "/k", b"1")
        g.agree()
        n1.kill()
        n2.kill()
        obstacle = n3.data + "/store/directories.new"  # as on a full disk, the file cannot be replaced
        tap.wait_until(lambda: subprocess.call(["mkdir", obstacle]) == 0, 10, "the obstacle")
        expect_end(recover(n3), 1, "No member was removed")
        n3.reap()
        os.rmdir(obstacle)
        expect_end(recover(n4, "--yes=false"), 1, "to confirm, give --yes")
        n1.spawn()
        n3.start(30)
        expect_equal(len(listed([n3])), 4)

        for m in (n1, n3, n4):
            m.kill()
        obstacle = n3.data + "/store/contradicted"  # fails a step after the removal
        os.mkdir(obstacle)
        expect_end(recover(n3), 1, "The other members have been removed")
        os.rmdir(obstacle)
        expect_end(recover(n3), 0, "now a single-node cluster")


@test(limit=900, soak="builds the previous release")
def members_of_the_previous_release_stop_too(_):
    n1, n2, n3, _ = three(release.build(release.PREVIOUS))
    for m in (n1, n2, n3):
        m.stop(signal.SIGKILL)
    n1.binary = rig.keelfs()
    n1.note_command(n1.run("recover", "--yes"))
    n1.start()
    await_revocations(n1, 1)
    expect_removed(n2, n3)


@test(limit=120)
def a_crashed_member_with_flags_recovers_at_a_new_address(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2"])
        first, second = g.members
        calls.put(first.root + "/k", b"only in the WAL")
        done = subprocess.run([rig.keelfs(), "recover", "--yes", "--", "--data-dir", first.data], check=False,
                              capture_output=True, text=True)
        contains(done.stderr, "give all of its flags")
        expect_equal(calls.read(first.root + "/k"), b"only in the WAL", "the value after a refused recovery")
        first.kill()
        second.kill()
        url = "http://127.0.0.1:%d" % free_ports(1)[0]
        first.arguments = [word.replace(first.peer_url, url) for word in first.arguments]
        first.peer_url = url
        subprocess.run([rig.keelfs(), "recover", "--yes", "--snapshot", base + "/saved", "--", "--data-dir", first.data,
                        *first.arguments], check=True, stdout=subprocess.DEVNULL)
        contains(calls.read(base + "/saved").decode("latin-1"), "only in the WAL")
        first.start(30)
        expect_equal([m["peerURLs"] for m in listed([first]).values()], [[url]])
        g.members = [first]
        expect_equal(calls.read(g.grow("n3").root + "/k"), b"only in the WAL")


@test(limit=60)
def the_data_directory_of_an_installed_unit_is_found(base):
    """`keelfs install` puts its unit into /etc, and a cluster that was set up by hand has no other such setting."""
    with cluster.Cluster(base, 0) as g:
        g.together(["n1"])
        g.members[0].kill()
        for folder in ("/etc/systemd/system", "/var/lib"):
            os.makedirs(base + folder)
        os.rename(g.members[0].data, base + "/var/lib/keelfs")
        calls.put(base + "/etc/systemd/system/keelfs.service", b"[Service]\nEnvironment=ETCD_DATA_DIR=/var/lib/keelfs\n")
        done = subprocess.run([rig.keelfs(), "recover", "--yes"], env=dict(os.environ, KEELFS_ROOT=base), check=False,
                              capture_output=True, text=True)
        contains(done.stdout + done.stderr, "is now a single-node cluster")
        g.members = []


@test(limit=90)
def commands_that_bypass_join_warn_and_recover_undoes_a_member_add(base):
    n1, = machines("n1")
    n1.set_up("init", "--address", "127.0.0.1")
    os.makedirs(n1.root + "/etc/default", exist_ok=True)
    n1.write("etc/default/keelfs", "ETCD_QUOTA_BACKEND_BYTES=123456789\n")
    n1.start()
    contains(n1.read("cluster/.keelfs/status"), "store_quota_bytes: 123456789")
    contains(n1.run("recover", "--yes", status=1), "enough members for a quorum")
    other = cluster.newcomer(base, "other")
    with open(base + "/plain", "w") as log, subprocess.Popen(
            [n1.binary, "server", "--data-dir", other.data, *other.arguments], env=n1.environment, stdout=log,
            stderr=log) as plain:
        try:
            tap.wait_until(lambda: b"starts another cluster" in calls.read(base + "/plain"), 20, "the warning")
        finally:
            plain.kill()
    expect("another cluster" not in n1.log(), n1.log())
    contains(n1.attempt("member", "add", "n2", "--peer-urls", "https://127.0.0.1:%d" % other.peer_port).stderr, "keelfs join")
    n1.run("recover", "--yes")
    n1.start()
    n1.write("cluster/k", "1")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
