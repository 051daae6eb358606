#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mounting" tier=quick seconds=400
"""mount(8), /etc/fstab, and every clean way in which a mount ends."""

import os
import pty
import re
import shutil
import signal
import subprocess

from harness import calls, remote, rig, tap, waits
from harness.inotify import Watcher
from harness.member import Member, standalone
from harness.tap import expect, expect_equal, test

NOBODY = 65534
CLONE_NEWNS = 0x20000


def sbin(base):
    """Installs the program for mount(8), as `meson install` does."""
    os.mkdir(base + "/sbin")
    os.symlink(rig.keelfs(), base + "/sbin/mount.fuse.keelfs")


@test(limit=90)
def a_line_of_fstab_is_a_mount(base):
    rig.need_root("mount(8)")
    if subprocess.run(["unshare", "--mount", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("unshare --mount is not allowed here")
    server = standalone(base=base)
    server.start()
    sbin(base)
    tree = base + "/tree"
    os.mkdir(tree)
    with open(base + "/fstab", "w") as f:
        f.write("%s,127.0.0.1:1 %s fuse.keelfs _netdev,nofail,noexec,x-systemd.automount,prefix=/config/ 0 0\n"
                % (server.endpoint, tree))
    script = """
        mount --bind sbin /sbin || exit 99
        set -e; export PATH=/usr/bin:/bin
        mount -T fstab tree; mount -a -T fstab; mount -a -T fstab   # an existing mount is left alone
        echo 1 >tree/a; cat tree/a; findmnt -n -o SOURCE,FSTYPE tree | tr -s ' '
        printf '#!/bin/sh\\n' >tree/run; chmod +x tree/run; tree/run 2>&1 | grep -o 'Permission denied'
        ! mount -o remount,ro tree 2>&1 | head -1
        umount tree; ls tree"""
    done = subprocess.run(["unshare", "--mount", "bash", "-c", script], cwd=base, capture_output=True, text=True)
    if done.returncode == 99:
        raise tap.Skip(done.stderr)
    expect_equal(done.stdout.splitlines()[:3], ["1", server.endpoint + ",127.0.0.1:1 fuse.keelfs", "Permission denied"],
                 done.stderr)
    expect_equal(done.returncode, 0, done.stderr)
    got = remote.run("--endpoints", server.endpoint, "get", "/config/a", "--print-value-only")
    expect_equal(got.stdout, "1\n\n")
    server.close()


@test(limit=60)
def mount_reports_why_it_failed(base):
    sbin(base)
    os.mkdir(base + "/tree")
    for options, says in (("remount,ro", "then mount again"), ("password=secret", "password-file=FILE"),
                          ("colour=red", "colour=red"), ("patience=1s", "the cluster does not answer"),
                          ("startup-timeout=1s", "the cluster does not answer")):
        done = subprocess.run([base + "/sbin/mount.fuse.keelfs", "127.0.0.1:1", base + "/tree", "-o", "rw," + options],
                              capture_output=True, text=True)
        expect(done.returncode != 0 and says in done.stderr, "%s: %d, %s" % (options, done.returncode, done.stderr))


def both_kinds(base):
    """A member with a mount, and a mount of it by another process."""
    node = standalone(base=base)
    node.add_mount(base + "/own")
    node.root = node.mounts[0]
    node.start()
    other = remote.Remote(base, node.endpoint)
    other.start()
    return other, node


@test(limit=90)
def a_busy_mount_stays_whole_and_can_be_taken_away_lazily(base):
    for process in both_kinds(base):
        calls.put(process.root + "/f", b"1")
        with open(process.root + "/f", "rb", buffering=0) as f:
            done = subprocess.run(["umount", process.root], capture_output=True, text=True)
            expect(done.returncode != 0 and "busy" in done.stderr, "umount said %r" % done.stderr)
            calls.put(process.root + "/f", b"2")
            expect_equal(calls.read(process.root + "/f"), b"2", "after the refused umount")
            subprocess.run(["umount", "-l", process.root], check=True)
            expect_equal(rig.mounts_at(process.root), [], "mounts after umount -l")
            expect_equal(os.listdir(process.root), [], "what is below it")
            f.seek(0)
            expect_equal(f.read(), b"2", "who is inside goes on")
        if isinstance(process, remote.Remote):
            expect_equal(process.reap(), 0, "the status of a process that mounts nothing any more")
        else:
            tap.wait_until(lambda: "no mount is left" in process.output(), 10, "the node to notice")
            expect_equal(process.stop(), 0, "exit status")


@test(limit=120)
def every_ordinary_signal_leaves_no_mount(base):
    server = standalone(base=base)
    server.start()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
        node = Member(base=base, mounts=("own",), data=base + "/data%d" % number,
                      arguments=["--listen-client-urls", ""])
        mount = remote.Remote(base, server.endpoint)
        for process in (node, mount):
            process.start()
            held = os.open(process.mounts[0], os.O_RDONLY)  # busy, too
            os.kill(process.pid, number)
            expect_equal(process.reap(), 0, "exit status after signal %d" % number)
            expect_equal(rig.mounts_at(process.mounts[0]), [], "mounts after signal %d" % number)
            os.close(held)
            os.listdir(process.mounts[0])
    server.close()


@test(limit=60)
def a_closed_terminal_leaves_no_mount(base):
    server = standalone(base=base)
    server.start()
    mount = remote.Remote(base, server.endpoint)
    pid, terminal = pty.fork()
    if pid == 0:
        os.execv(rig.keelfs(), mount.command())
    tap.wait_until(lambda: rig.mounts_at(mount.root), 20, "the mount")
    os.close(terminal)
    expect_equal(os.waitpid(pid, 0)[1], 0, "exit status")
    expect_equal(rig.mounts_at(mount.root), [], "mounts")
    server.close()


@test(limit=60)
def a_killed_mount_is_replaced_by_the_next_one(base):
    server = standalone(base=base)
    server.start()
    mount = remote.Remote(base, server.endpoint)
    mount.start()
    calls.put(mount.root + "/f", b"1")
    held = os.open(mount.root, os.O_RDONLY)
    mount.kill()
    expect_equal(calls.errno_of(os.listdir, mount.root), "ENOTCONN")
    done = remote.run("mount", server.endpoint, mount.root)
    expect_equal(done.returncode, 0, done.stderr)
    expect_equal(calls.read(mount.root + "/f"), b"1")
    os.close(held)
    expect_equal(len(rig.mounts_at(mount.root)), 1, "mounts")
    subprocess.run(["umount", mount.root], check=True)
    server.close()


def fuse_for_all(base):
    """In a mount namespace of this process, /dev/fuse has the mode that distributions give it."""
    if rig.libc.unshare(CLONE_NEWNS) != 0:
        raise tap.Skip("a mount namespace is not allowed here")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    done = subprocess.run(["sh", "-ec", "mkdir dev; mount -t tmpfs tmpfs dev; mknod -m 666 dev/fuse c 10 229;"
                           "mount --bind dev/fuse /dev/fuse"], cwd=base, capture_output=True, text=True)
    if done.returncode != 0:
        raise tap.Skip(done.stderr.strip())


def start_many_events(server):
    """Creates 4,000 keys in the directories 0 to 3. A mount takes much longer to raise their events."""
    lines = "".join("put /%d/%d v\n" % (n % 4, n) for n in range(4000))
    done = remote.run("--endpoints", server.endpoint, "txn", input="\n%s\n\n" % lines)
    expect_equal(done.returncode, 0, done.stderr)


def serving(base):
    server = standalone(base=base, arguments=["--max-txn-ops", "4000"])
    server.start()
    return server


@test(limit=60)
def umount_succeeds_while_events_are_delivered(base):
    rig.need_root("umount")
    server = serving(base)
    mount = remote.Remote(base, server.endpoint)
    mount.start()
    watcher = Watcher()
    for name in "0123":
        os.mkdir(mount.root + "/" + name)
        watcher.add(mount.root + "/" + name)
    start_many_events(server)
    expect(watcher.until(lambda e: e.kind == "CREATE", 10), "no event")
    expect_equal(rig.libc.umount2(mount.root.encode(), 0), 0, "umount")
    expect(watcher.until(lambda e: e.kind.startswith("UNMOUNT"), 10), "the filesystem did not end")
    expect_equal(mount.reap(), 0, "exit status")
    watcher.close()
    server.close()


@test(limit=60)
def events_never_reach_the_directory_under_a_detached_mount(base):
    rig.need_root("umount")
    server = serving(base)
    mount = remote.Remote(base, server.endpoint)
    os.makedirs(mount.root, exist_ok=True)
    calls.put(mount.root + "/local", b"precious")
    mount.start()
    calls.put(mount.root + "/local", b"v")
    held = os.open(mount.root, os.O_RDONLY)
    subprocess.run(["umount", "--lazy", mount.root], check=True)
    for words in ("del", "/local"), ("put", "/new", "v"):
        expect_equal(remote.run("--endpoints", server.endpoint, *words).returncode, 0)
    os.stat("new", dir_fd=held)
    metrics = "/proc/self/fd/%d/.keelfs/metrics" % held
    tap.wait_until(lambda: re.search(rb"replays(\{.*\})? 0\n", calls.read(metrics)), 10, "the end of the events")
    os.close(held)
    expect_equal(mount.reap(), 0, "exit status")
    expect_equal(os.listdir(mount.root), ["local"])
    expect_equal(calls.read(mount.root + "/local"), b"precious")
    server.close()


@test(limit=60)
def the_user_who_mounted_can_unmount(base):
    rig.need_root("becoming another user")
    rig.need_program("fusermount3", "setpriv")
    fuse_for_all(base)
    binary = shutil.copy(rig.keelfs(), base)  # the build directory may be closed to others
    server = serving(base)
    os.mkdir(base + "/theirs")
    os.chown(base + "/theirs", NOBODY, NOBODY)
    os.chmod(base, 0o755)
    user = ["setpriv", "--reuid=%d" % NOBODY, "--regid=%d" % NOBODY, "--clear-groups"]
    if subprocess.run([*user, "sh", "-c", "exec 3<>/dev/fuse && test -x '%s'" % binary],
                      stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("others than root may not use /dev/fuse here")

    def run(*words):
        return subprocess.run([*user, *words], capture_output=True, text=True)
    done = run(binary, "mount", server.endpoint, base + "/theirs")
    expect_equal(done.returncode, 0, done.stderr)
    expect_equal(run("sh", "-c", "echo 1 >'%s/theirs/f'" % base).returncode, 0)
    if run("unshare", "--user", "--mount", "true").returncode == 0:
        expect_equal(run("mkdir", *("%s/theirs/%d" % (base, n) for n in range(4))).returncode, 0)
        start_many_events(server)
        done = run("sh", "-c", 'test -e "$1/0/0" && exec fusermount3 -u "$1"', "sh", base + "/theirs")
        expect_equal(done.returncode, 0, done.stderr)
    else:  # the exception in guarantee E7
        tap.wait_until(lambda: run("fusermount3", "-u", base + "/theirs").returncode == 0, 10, "fusermount3", 0.05)
    expect_equal(rig.mounts_at(base + "/theirs"), [], "mounts")
    with open(base + "/theirs.log", "w+") as log:  # without root, noopen falls back to ro
        os.chown(log.name, NOBODY, NOBODY)
        done = run(binary, "mount", "-o", "noopen", "--log-file", log.name, server.endpoint, base + "/theirs")
        expect_equal(done.returncode, 0, done.stderr)
        expect("noopen is ignored" in log.read(), "a warning")
    expect_equal(run("cat", base + "/theirs/f").stdout, "1\n")
    expect("Read-only" in run("env", "LC_ALL=C", "touch", base + "/theirs/g").stderr, "a write is refused")
    tap.wait_until(lambda: run("fusermount3", "-u", base + "/theirs").returncode == 0, 10, "fusermount3", 0.05)
    server.close()


@test(limit=60)
def a_container_gets_events_through_a_bind_mount(base):
    """As `docker run --volume /cluster/app:/config` makes it."""
    rig.need_program("inotifywait")
    if subprocess.run(["unshare", "--mount", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("unshare --mount is not allowed here")
    for process in both_kinds(base):
        os.makedirs(process.root + "/app/conf", exist_ok=True)
        os.makedirs(base + "/volume", exist_ok=True)
        inside = subprocess.Popen(
            ["unshare", "--mount", "sh", "-c", 'mount --bind "$1/app" "$2" && exec inotifywait -m -q -e create,'
             'close_write,delete --format "%e %f" "$2/conf"', "sh", process.root, base + "/volume"],
            stdout=subprocess.PIPE, text=True)
        try:
            name = "n%d" % process.pid
            waits.for_inotify(inside.pid)
            for words, events in ((("put", "/app/conf/" + name, "1"), ["CREATE", "CLOSE_WRITE,CLOSE"]),
                                  (("put", "/app/conf/" + name, "2"), ["CLOSE_WRITE,CLOSE"]),
                                  (("del", "/app/conf/" + name), ["DELETE"])):
                done = remote.run("--endpoints", process.endpoints if hasattr(process, "endpoints")
                                  else process.endpoint, *words)
                expect_equal(done.returncode, 0, done.stderr)
                expect_equal([inside.stdout.readline().split()[0] for _ in events], events, " ".join(words))
        finally:
            inside.kill()
            inside.wait()
        expect_equal(remote.end(process), 0, "exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
