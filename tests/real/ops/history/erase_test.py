#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real erase" tier=ci seconds=400 disk
"""`keelfs erase-history` removes deleted values from every member's data directory."""

import contextlib
import os
import random
import subprocess

from harness import calls, cluster, remote, rig, tap
from harness.tap import expect, expect_equal, test


def holders(member, text):
    return subprocess.run(["grep", "-rlaF", text, member.data], capture_output=True, text=True).stdout.split()


def write_secrets(root):
    """Each secret stops being current in another way. Returns the files that remain."""
    filler = random.Random(tap.SEED).randbytes(600000)
    calls.put(root + "/overwritten", b"SECRET-overwritten")
    calls.put(root + "/overwritten", b"KEPT")
    for name in ("edited", "truncated", "large"):
        calls.put(root + "/" + name, filler + b"SECRET-" + name.encode() + filler)
    with open(root + "/edited", "r+b") as file:
        os.pwrite(file.fileno(), b"x" * 13, len(filler))
    os.truncate(root + "/truncated", len(filler))
    os.unlink(root + "/large")
    calls.put(root + "/linked", b"SECRET-linked")
    os.link(root + "/linked", root + "/name")
    calls.put(root + "/name", b"KEPT")
    os.setxattr(root + "/name", "user.note", b"SECRET-attribute")
    os.removexattr(root + "/name", "user.note")
    calls.put(root + "/deleted", b"SECRET-deleted")
    os.rename(root + "/deleted", root + "/renamed")
    os.unlink(root + "/renamed")
    return {"overwritten": b"KEPT", "linked": b"KEPT", "truncated": filler, "edited": filler + b"x" * 13 + filler}


@test(limit=400)
def no_member_has_a_deleted_value_afterwards(base):
    members = cluster.members_of(base, 4, mounts=["m"], mount_options="timeout=600s")
    newcomer = members.pop()
    cluster.introduce(members)

    def run(*words, status=0):
        done = remote.run("--endpoints", members[0].url, "--dial-timeout=60s", *words)
        expect_equal(done.returncode, status, "the exit status of %s: %s%s" % (words, done.stdout, done.stderr))
        return done.stdout + done.stderr

    with contextlib.ExitStack() as stack:
        for member in (*members, newcomer):
            stack.callback(member.close)
        cluster.start_together(members, 60)
        root = members[0].root
        kept = write_secrets(root)
        members[2].stop()  # which also moves the secrets into its store's file
        expect(all(holders(member, "SECRET-") for member in members), "the search finds nothing")
        expect("discards the history of ALL keys" in run("erase-history", status=128), "the warning")
        expect("(n3) cannot erase" in run("erase-history", "--yes", "--dial-timeout=2s", status=1), "an absent member")
        run("get", "--rev=2", "/overwritten")

        members[2].start(60)
        expect("backups" in run("erase-history", "--yes"), "the other copies are not named")
        for member in members:
            expect_equal(holders(member, "SECRET-"), [], member.name)

        # As in etcd, a cluster counts as unhealthy for five seconds after a member's restart.
        tap.wait_until(lambda: remote.run("--endpoints", members[0].url, "member", "add", "n4", "--learner", "--peer-urls",
                                          newcomer.peer_url).returncode == 0, 30, "the new member's addition", pause=0.5)
        newcomer.arguments += ["--initial-cluster-state", "existing"]
        newcomer.start(60)
        tap.wait_until(lambda: holders(newcomer, "KEPT"), 60, "the new member's data")
        expect_equal(holders(newcomer, "SECRET-"), [], "a member that joins later")

        os.mkdir(members[1].data + "/member")
        expect("delete that copy" in run("erase-history", "--yes", status=1), "etcd's files")
        calls.put(root + "/later", b"later")
        members[1].kill()
        members[1].start(60)
        for name, value in {**kept, "later": b"later"}.items():
            expect(calls.read(members[1].root + "/" + name) == value, name + " after a restart")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
