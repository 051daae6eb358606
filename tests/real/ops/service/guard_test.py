#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real guard" tier=quick seconds=160 disk
"""`keelfs guard` without systemd. units_test.py tests it with the packaged units."""

import contextlib
import os
import signal
import subprocess

from harness import calls, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

UNIT = "keelfs.service"


def command(base, action, *settings):
    return ["env", "KEELFS_ROOT=" + base, *settings, rig.keelfs(), "guard", action, UNIT]


def guard(base, action, *settings):
    return subprocess.run(command(base, action, *settings), capture_output=True, text=True, check=True).stderr


@contextlib.contextmanager
def machine(base):
    rig.need_root("making a directory immutable")
    os.makedirs(base + "/var/lib")
    if subprocess.run(["chattr", "+i", base + "/var/lib"], stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("directories cannot be immutable here")
    subprocess.run(["chattr", "-i", base + "/var/lib"], check=True)
    try:
        yield
    finally:
        guard(base, "remove")


def is_writable(directory):
    try:
        os.mkdir(directory + "/new")
    except PermissionError:
        return False
    os.rmdir(directory + "/new")
    return True


@test(needs=["chattr"])
def only_the_empty_mount_points_of_the_current_settings_refuse_writes(base):
    new, linked, full = (os.path.join(base, name) for name in ("a b/new", "linked", "full"))
    with machine(base):
        os.mkdir(linked)
        os.symlink(linked, base + "/link")
        os.makedirs(full + "/kept")
        said = guard(base, "prepare", "KEELFS_MOUNT=%s/:%s/link:%s" % (new, base, full))
        expect_equal([is_writable(d) for d in (new, linked, full)], [False, False, True])
        expect("'%s' immutable: Directory not empty" % full in said, said)
        calls.put(base + "/member.yaml", b"mount: %s\n" % linked.encode())
        guard(base, "prepare", "ETCD_CONFIG_FILE=%s/member.yaml" % base)
        expect_equal([is_writable(d) for d in (new, linked)], [True, False])
        guard(base, "prepare", "ETCD_CONFIG_FILE=%s/missing.yaml" % base)
        expect(not is_writable(linked), "invalid settings removed the protection")
    expect(is_writable(linked), "the protection was not removed")
    expect_equal(os.listdir(base + "/var/lib"), [])


@test(limit=90, needs=["chattr"])
def dead_and_unresponsive_mounts_are_unmounted(base):
    node = Member(base, ("m",))
    mount = node.mounts[0]
    with machine(base), contextlib.closing(node):
        node.start()
        os.kill(node.pid, signal.SIGSTOP)  # an access to the mount would now hang
        expect_equal(guard(base, "prepare", "KEELFS_MOUNT=%s/" % mount), "")
        os.kill(node.pid, signal.SIGCONT)
        running = subprocess.Popen(command(base, "run"), preexec_fn=rig.die_with_parent)
        node.kill()
        tap.wait_until(lambda: not rig.mounts_at(mount), 30, "the unmount of the dead mount")
        expect(not is_writable(mount), "the directory below the mount was not protected")

        node.start()
        os.kill(node.pid, signal.SIGSTOP)
        call = subprocess.Popen(["cat", mount + "/file"], stderr=subprocess.DEVNULL)
        running.send_signal(signal.SIGUSR1)
        expect_equal(tap.ended(call, 30), 1, "the status of the waiting call")
        tap.wait_until(lambda: not rig.mounts_at(mount), 30, "the unmount of the unresponsive mount")
        node.kill()
        running.terminate()
        expect_equal(tap.ended(running), 0)


@test()
def wrong_arguments_are_refused(base):
    for words in ([], ["run"], ["start", UNIT], ["remove", "../passwd"], ["remove", ".."]):
        done = subprocess.run(["env", "KEELFS_ROOT=" + base, rig.keelfs(), "guard", *words], capture_output=True, text=True)
        expect(done.returncode != 0 and "prepare, run or remove" in done.stderr, "%s: %s" % (words, done.stderr))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
