#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real serializable" tier=quick seconds=240
"""With consistency=serializable, changes that no replay reports also leave the kernel's cache (guarantee R8)."""

import contextlib
import fcntl
import os
import select
import stat
import subprocess

from harness import calls, inotify, remote, rig, tap
from harness.member import standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

SERIALIZABLE = "consistency=serializable," + rig.PATIENT


@contextlib.contextmanager
def two_mounts(base, options=SERIALIZABLE):
    """Yields the member, its ordinary mount, and a serializable remote mount."""
    server = standalone(base=base, arguments=["--mount-options", rig.PATIENT])
    server.add_mount(base + "/w")
    mount = Remote(base, server.endpoint, "r", options)
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        mount.start()
        yield server, server.mounts[0], mount


def look(path):
    """Neither lists nor opens, because those reach the mount anyway."""
    try:
        s = os.lstat(path)
    except OSError as error:
        return error.strerror
    return oct(s.st_mode), None if stat.S_ISDIR(s.st_mode) else s.st_size


def converge(w, r, names):
    for name in names:
        wanted = look(w + name)
        tap.wait_until(lambda: look(r + name) == wanted, 10, "'%s' to be %s" % (name, wanted))


@test(limit=120)
def modes_of_the_root_and_of_a_deleted_marker_follow(base):
    with two_mounts(base) as (server, w, mount):
        os.mkdir(w + "/d", 0o700)
        calls.put(w + "/d/f", b"")
        for mode in (0o755, 0o700, 0o711):
            os.chmod(w, mode)
            converge(w, mount.root, ["/d", ""] * 2)
        expect_equal(remote.run("--endpoints", server.endpoint, "--command-timeout=60s", "del", "/d/").stdout, "1\n")
        converge(w, mount.root, ["/d"])


@test(limit=120)
def a_failed_replay_leaves_no_old_file(base):
    rig.need_root("a bind mount")
    with two_mounts(base) as (server, w, mount):
        r, names = mount.root, ["/removed", "/renamed"]
        for name in names:
            calls.put(w + name, b"old")
        converge(w, r, names)
        for name in names:
            subprocess.run(["mount", "--bind", server.log, r + name], check=True)  # its replay gets EBUSY
        calls.put(w + "/last", b"")
        converge(w, r, ["/last"])
        os.unlink(w + "/removed")
        os.rename(w + "/renamed", w + "/new")
        os.unlink(w + "/last")
        converge(w, r, ["/last"])  # a directory's replays run in order
        for name in names:
            rig.unmount(r + name)
        converge(w, r, names + ["/new"])


@test(limit=120)
def a_failed_replay_leaves_no_old_directory(base):
    rig.need_root("a bind mount")
    with two_mounts(base) as (_, w, mount):
        r = mount.root
        os.mkdir(w + "/old")
        converge(w, r, ["/old"] * 2)
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", r + "/old"], check=True)  # its replay gets EBUSY
        os.rename(w + "/old", w + "/new")
        try:
            converge(w, r, ["/old"])
        finally:
            rig.unmount(r + ("/old" if os.path.ismount(r + "/old") else "/new"))
        converge(w, r, ["/new"])


@test(limit=120)
def a_descriptor_that_sendfile_has_read_moves_on_after_a_stat(base):
    with two_mounts(base) as (_, w, mount), open(base + "/out", "w+b") as out:
        def send():
            out.seek(0)
            return os.pread(out.fileno(), os.sendfile(out.fileno(), f.fileno(), 0, os.stat(f.name).st_size), 0)
        calls.put(w + "/f", b"aaaa")
        converge(w, mount.root, ["/f"])
        with open(mount.root + "/f", "rb") as f:
            expect_equal(send(), b"aaaa")
            for number, value in enumerate((b"bbbb", b"cccccccc", b"dd") * 2):
                with contextlib.closing(inotify.Watcher()) as watcher:
                    watcher.add(mount.root, mask=inotify.MASKS["CREATE"])
                    path = f.name if number < 3 else w + "/f"
                    subprocess.run(["tee", path], input=value, stdout=subprocess.DEVNULL, check=True)
                    os.mkdir("%s/%d" % (w, number))  # a directory's replays run in order
                    expect(select.select([watcher.fd], [], [], 60)[0], "no event")
                size = subprocess.run(["stat", "-c%s", f.name], capture_output=True, check=True).stdout
                expect_equal(int(size), len(value), "the size that another process sees")
                expect_equal(send(), value)


@test(limit=120)
def a_bind_mounted_file_stays_readable_after_a_rename_over_it(base):
    rig.need_root("a bind mount")
    with two_mounts(base) as (_, w, mount):
        inside = base + "/inside"
        calls.put(inside, b"")
        for root in (w, mount.root):
            calls.put(w + "/f", b"old")
            converge(w, mount.root, ["/f"])
            subprocess.run(["mount", "--bind", mount.root + "/f", inside], check=True)
            try:
                calls.put(root + "/new", b"newer")
                os.rename(root + "/new", root + "/f")
                converge(w, mount.root, ["/f"])
                expect_equal((calls.read(inside), os.stat(inside).st_size, calls.read(mount.root + "/f")), (b"old", 3, b"newer"))
                expect_equal(calls.errno_of(os.open, inside, os.O_WRONLY), "ESTALE", "a write would be lost")
            finally:
                rig.unmount(inside)


@test(limit=120)
def a_put_turns_a_cached_fifo_into_a_file(base):
    with two_mounts(base) as (server, w, mount):
        os.mkfifo(w + "/f")
        converge(w, mount.root, ["/f"] * 2)
        remote.run("--endpoints", server.endpoint, "--command-timeout=60s", "put", "/f", "value")
        expect(os.path.isfile(w + "/f"), "the put failed")
        converge(w, mount.root, ["/f"])


@test(limit=120)
def the_next_holder_of_a_lock_sees_past_a_backlog_of_events(base):
    """The backlog is in the same directory, ahead of the changes that matter."""
    names = ["replaced", "removed", "probed", "changed", "chmodded", "grown"]
    # A grant waits for the replays only until the timeout (guarantee LK2), and a busy machine needs long for them.
    with two_mounts(base, "consistency=serializable,timeout=%ds" % (50 * tap.SLOW)) as (server, w, mount):
        r = mount.root
        for name in names + ["lock", "moved"]:
            calls.put("%s/%s" % (w, name), b"1")
        converge(w, r, ["/" + name for name in ["lock", "moved"] + names] * 2)
        for batch in range(20):
            puts = "".join("put /%d-%d x\n" % (batch, i) for i in range(120))
            calls.put(w + "/.keelfs/txn", b"\n%s\n\n" % puts.encode())
        for name in ("replaced", "changed"):
            calls.put(w + "/new", b"22")
            os.rename(w + "/new", "%s/%s" % (w, name))
        os.unlink(w + "/removed")
        os.unlink(w + "/probed")
        os.chmod(w + "/chmodded", 0o600)
        calls.put(w + "/grown", b"333")
        with open(r + "/lock", "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            expect(not os.access(r + "/probed", os.R_OK), "a removed file is accessible")
            os.chmod(r + "/changed", 0o640)
            expect_equal(look(w + "/changed"), (oct(0o100640), 2), "the file that replaced another")
            for name in names:
                expect_equal(look("%s/%s" % (r, name)), look("%s/%s" % (w, name)), name)
        with open(w + "/lock", "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            os.rename(w + "/moved", w + "/there")
        with open(r + "/lock", "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            expect_equal(look(r + "/moved"), look(w + "/moved"), "the old name of a file")


@test(limit=120)
def the_next_holder_of_a_lock_finds_no_file_whose_removal_is_being_replayed(base):
    with two_mounts(base, "consistency=serializable,timeout=%ds" % (50 * tap.SLOW)) as (server, w, mount):
        r = mount.root
        calls.put(w + "/lock", b"")
        for number in range(5):
            names = ["/%d-%d" % (number, i) for i in range(40)]
            calls.put(w + "/.keelfs/txn", b"\n%s\n\n" % "".join("put %s x\n" % name for name in names).encode())
            converge(w, r, ["/lock"] + names * 2)
            with open(w + "/lock", "rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                calls.put(w + "/.keelfs/txn", b"\n%s\n\n" % "".join("del %s\n" % name for name in names).encode())
            with open(r + "/lock", "rb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                expect_equal([name for name in names * 3 if os.path.lexists(r + name)], [], "the removed files")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
