#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real tmpfile" tier=quick seconds=300
"""O_TMPFILE creates a file without a key, and linkat publishes all of it in one revision."""

import contextlib
import fcntl
import os
import signal

from harness import calls, handover, remote, rig, tap
from harness.calls import errno_of, read, revision
from harness.service import Service
from harness.mount_rig import MountRig, rig_of_its_own
from harness.tap import expect, expect_equal, test

MODES = {"remote": "", "serializable": "consistency=serializable", "plain": "keys=plain"}
WRITERS = ("own", *MODES)


def unnamed(directory, value=b""):
    fd = os.open(directory, os.O_TMPFILE | os.O_RDWR, 0o600)
    expect_equal(os.write(fd, value), len(value))
    return fd


def link(fd, path):
    os.link(f"/proc/self/fd/{fd}", path, src_dir_fd=fd)  # with a descriptor, Python uses AT_SYMLINK_FOLLOW


def each_writer(site):
    """Yields a new directory on each kind of mount, and the same directory on another mount."""
    for writer in WRITERS:
        name = site.fresh()
        yield site.roots[writer] + name, site.roots["member"] + name


@test()
def the_link_publishes_the_value_and_the_attributes_in_one_revision(site):
    for here, there in each_writer(site):
        before = revision(site.roots["member"])
        fd = unnamed(here, b"first ")
        os.fsync(fd)
        os.write(fd, b"second")
        os.chmod(fd, 0o640)
        os.setxattr(fd, "user.colour", b"red")
        os.utime(fd, ns=(5, 7))
        number = os.fstat(fd).st_ino
        expect_equal((os.fstat(fd).st_nlink, os.listdir(here), read(f"/proc/self/fd/{fd}")), (0, [], b"first second"))
        link(fd, here + "/f")
        for found in os.fstat(fd), os.stat(here + "/f"), os.stat(there + "/f"):
            expect_equal((found.st_ino, found.st_nlink, found.st_mode, found.st_mtime_ns), (number, 1, 0o100640, 7), here)
        expect_equal((read(there + "/f"), os.getxattr(there + "/f", "user.colour")), (b"first second", b"red"))
        os.close(fd)
        os.close(unnamed(here, b"never linked"))
        expect_equal(revision(site.roots["member"]), before + 1, "the revision")


@test()
def the_descriptor_and_its_lock_outlast_the_link(site):
    for here, there in each_writer(site):
        fd = unnamed(here)
        for _ in range(revision(site.roots["member"]) + 9):  # more publications than the store has revisions
            os.pwrite(fd, b"a", 0)
            os.fsync(fd)
        fcntl.flock(fd, fcntl.LOCK_EX)
        link(fd, here + "/f.tmp")
        os.rename(here + "/f.tmp", here + "/f")
        with open(there + "/f", "ab") as other:
            expect_equal(errno_of(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
            other.write(b"b")
        tap.wait_until(lambda: os.pread(fd, 9, 0) == b"ab", 10, "the other mount's append")
        os.pwrite(fd, b"c", 2)
        os.close(fd)
        expect_equal(read(there + "/f"), b"abc")


@test(limit=90)
def a_large_file_is_linked_whole(site):
    value = os.urandom(5 << 20)
    for here, there in each_writer(site):
        fd = unnamed(here, value)
        link(fd, here + "/f")
        os.close(fd)
        expect(read(there + "/f") == value, "the value differs")
        expect_equal(os.getxattr(there + "/f", "user.keelfs.version"), b"1")


@test(limit=60)
def of_two_links_to_one_name_the_loser_keeps_its_file(site):
    name = site.fresh()

    def compete(mount):
        for i in range(30):
            fd, path = unnamed(site.roots[mount], mount.encode()), f"{site.roots[mount]}{name}/{i}"
            try:
                link(fd, path)
            except FileExistsError:
                link(fd, path + "-loser")
            os.close(fd)
    calls.join(*(calls.in_child(compete, mount) for mount in ("own", "remote")))
    for i in range(30):
        expect_equal({read(f"{site.roots['member']}{name}/{i}{end}") for end in ("", "-loser")}, {b"own", b"remote"})


@test(limit=60, needs=["etcd"])
def the_link_is_one_put_on_stock_etcd(_):
    with contextlib.closing(remote.TwoRemotes("etcd")) as pair:
        pair.ensure()
        tree, = pair.arguments()
        fd = unnamed(tree.a, b"one")
        link(fd, tree.a + "/f")
        expect_equal((read(tree.b + "/f"), os.getxattr(tree.b + "/f", "user.keelfs.version")), (b"one", b"1"))
        os.write(fd, b" two")
        os.close(fd)
        expect_equal(read(tree.b + "/f"), b"one two")


@test()
def the_control_directory_has_no_unnamed_files(site):
    fd = unnamed(site.roots["own"])
    for directory in "/.keelfs", "/.keelfs/leases":
        expect(errno_of(unnamed, site.roots["own"] + directory) in ("EROFS", "EACCES", "EINVAL", "EPERM"), directory)
        expect(errno_of(link, fd, site.roots["own"] + directory + "/f"), directory)


@test(limit=60)
def an_unnamed_file_survives_a_reload(_):
    with rig_of_its_own({}) as site:
        fd = unnamed(site.roots["own"], b"synced ")
        os.fsync(fd)
        os.write(fd, b"buffered")
        handover.hand_over(site.server)
        link(fd, site.roots["own"] + "/f")
        os.close(fd)
        expect_equal(read(site.roots["member"] + "/f"), b"synced buffered")


@test(limit=60)
def an_unnamed_file_survives_a_restart_and_cannot_be_linked_after_a_crash(site):
    name = site.fresh()
    with Service(remote.Remote(rig.directory(), site.server.endpoint, mount_options=rig.PATIENT)) as service:
        service.node.start()
        here = service.node.mounts[0] + name
        kept, lost = unnamed(here, b"kept"), unnamed(here, b"lost")
        os.fsync(lost)
        service.end(signal.SIGTERM)
        service.node.start()
        link(kept, here + "/kept")
        service.end(signal.SIGKILL)
        service.node.start()
        expect(errno_of(link, lost, here + "/lost"), "a file without its contents was linked")
        expect_equal(errno_of(os.pread, lost, 9, 0), "EIO")
        expect_equal((os.listdir(here), os.pread(kept, 9, 0)), (["kept"], b"kept"))
        os.close(kept)
        errno_of(os.close, lost)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: MountRig(MODES))
