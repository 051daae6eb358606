#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real interfaces" tier=quick seconds=400
"""File leases, fanotify, ACLs that equal a mode, and `rsync -X`. With KEELFS_PLAIN=DIRECTORY, the tests that a local
disk passes run there."""

import ctypes
import fcntl
import os
import signal
import stat
import struct
import subprocess

from harness import calls, rig, tap
from harness.calls import errno_of, put
from harness.inotify import MASKS, Watcher
from harness.tap import expect, expect_equal, test

ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
OWNER, USER, GROUP, MASK, OTHER = 1, 2, 4, 16, 32
FAN_CLOSE_WRITE, FAN_EVENT_ON_CHILD, FAN_MARK_ADD, AT_FDCWD = 8, 0x8000000, 1, -100


def watch(path):
    watcher = Watcher()
    watcher.add(path, "", MASKS["MODIFY"] | MASKS["CLOSE_WRITE"] | MASKS["CREATE"] | MASKS["ATTRIB"])
    return watcher


def expect_event(watcher, text):
    expect(watcher.until(lambda e: repr(e) == text, 20), "no event '%s' among %s" % (text, watcher.seen))


def run(*command, **more):
    done = subprocess.run(command, capture_output=True, text=True, **more)
    expect_equal((done.returncode, done.stderr), (0, ""), "the status and errors of %s" % (command,))
    return done.stdout


# --- F_SETLEASE ---

@test(limit=60)
def a_file_lease_delays_only_close_write(tree):
    a, b = tree.fresh("leases")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    for name, mode, lease in (("read", os.O_RDONLY, fcntl.F_RDLCK), ("write", os.O_RDONLY, fcntl.F_WRLCK)):
        watcher = watch(b)
        put(a + "/" + name, b"1")
        expect_event(watcher, "CLOSE_WRITE " + name)
        fd = os.open(b + "/" + name, mode)
        tap.wait_until(lambda: errno_of(fcntl.fcntl, fd, fcntl.F_SETLEASE, lease) == "ok", 20, "the lease")
        watcher = watch(b)
        put(a + "/" + name, b"22")
        expect(signal.sigtimedwait([signal.SIGIO], 20 * tap.SLOW), "the holder was not asked to give up its lease")
        expect_event(watcher, "MODIFY " + name)
        put(a + "/other-" + name, b"")
        expect_event(watcher, "CREATE other-" + name)
        os.rename(a + "/" + name, a + "/moved-" + name)
        put(a + "/last-" + name, b"")
        expect_event(watcher, "CREATE last-" + name)
        fcntl.fcntl(fd, fcntl.F_SETLEASE, fcntl.F_UNLCK)
        expect_event(watcher, "CLOSE_WRITE moved-" + name)
        os.close(fd)


@test(limit=60)
def a_file_lease_does_not_swallow_the_close_after_an_fsync(tree):
    a, b = tree.fresh("synced")
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    watcher = watch(b)
    with open(a + "/f", "wb", buffering=0) as writer:
        writer.write(b"1")
        os.fsync(writer.fileno())
        expect_event(watcher, "MODIFY f")
        fd = os.open(b + "/f", os.O_RDONLY)
        tap.wait_until(lambda: errno_of(fcntl.fcntl, fd, fcntl.F_SETLEASE, fcntl.F_RDLCK) == "ok", 20, "the lease")
    expect(signal.sigtimedwait([signal.SIGIO], 20 * tap.SLOW), "the holder was not asked to give up its lease")
    os.close(fd)
    expect_event(watcher, "CLOSE_WRITE f")
    expect("ATTRIB f" not in map(repr, watcher.seen), "the close became a change of attributes")


# --- fanotify ---

@test(limit=60, plain=True)
def fanotify_gives_the_path_of_a_file_that_changed_elsewhere(tree):
    rig.need_root("fanotify")
    a, b = tree.fresh("scanned here")
    group = rig.libc.fanotify_init(0, os.O_RDONLY)
    if group < 0:
        raise tap.Skip("fanotify is not available")
    expect_equal(rig.libc.fanotify_mark(group, FAN_MARK_ADD, ctypes.c_uint64(FAN_CLOSE_WRITE | FAN_EVENT_ON_CHILD),
                                        AT_FDCWD, b.encode()), 0, "the result of fanotify_mark")
    put(a + "/hosts", b"x")
    expect(tap.readable(group, tap.clock() + 20 * tap.SLOW), "no event")
    fd, = struct.unpack("16xi4x", os.read(group, 24))
    expect_equal((os.readlink("/proc/self/fd/%d" % fd), os.read(fd, 9)), (os.path.realpath(b) + "/hosts", b"x"))


# --- ACLs ---

def acl(*entries):
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", tag, rights, 1 if tag == USER else -1) for tag, rights in entries)


def mode_of(path):
    return oct(stat.S_IMODE(os.stat(path).st_mode))


@test(plain=True)
def an_acl_that_equals_a_mode_sets_the_mode(tree):
    a, b = tree.fresh("acl")
    put(a + "/f", b"x")
    os.mkdir(a + "/d")
    for name, before, after in (("f", 0o4755, 0o4641), ("d", 0o1777, 0o1641)):
        os.chmod(a + "/" + name, before)
        with open(a + "/f") as held:
            for _ in range(50):  # so that the kernel caches the attributes
                os.stat(a + "/" + name), os.fstat(held.fileno())
            os.setxattr(a + "/" + name, ACCESS, acl((OWNER, 6), (GROUP, 4), (OTHER, 1)))
            expect_equal(oct(stat.S_IMODE(os.fstat(held.fileno()).st_mode)), oct(0o4641), "the open file's mode")
        expect_equal([mode_of(root + "/" + name) for root in (a, b)], [oct(after)] * 2, "the mode of " + name)
        os.removexattr(a + "/" + name, ACCESS)
        os.removexattr(a + "/" + name, DEFAULT)
        expect_equal(mode_of(b + "/" + name), oct(after), "the mode after removing the ACLs")


@test()
def an_acl_is_committed_with_the_writes_and_one_that_is_no_mode_is_refused(tree):
    a, b = tree.fresh("acl-writes")
    before, plain = calls.revision(tree.a), acl((OWNER, 6), (GROUP, 0), (OTHER, 0))
    with open(a + "/f", "wb", buffering=0) as f:
        f.write(b"x")
        os.setxattr(f.fileno(), ACCESS, plain)
    expect_equal((mode_of(b + "/f"), calls.revision(tree.a)), (oct(0o600), before + 1))
    for path, name, value in ((a + "/f", ACCESS, acl((OWNER, 7), (USER, 7), (GROUP, 7), (MASK, 7), (OTHER, 7))),
                              (a + "/f", ACCESS, acl((OWNER, 7), (GROUP, 0), (MASK, 7), (OTHER, 7))), (a, DEFAULT, plain)):
        expect_equal(errno_of(os.setxattr, path, name, value), "EOPNOTSUPP")
    expect_equal(calls.revision(tree.a), before + 1, "the revision after the refusals")


@test(needs=["tar"], plain=True)
def tar_extracts_plain_acls_silently(tree):
    a, b = tree.fresh("tar")
    source = rig.directory()
    run("bash", "-ec", "mkdir -m 750 d; echo x >d/f; chmod 604 d/f; tar --acls -c d | tar --acls -C \"$0\" -xp", a, cwd=source)
    expect_equal([mode_of(b + "/d"), mode_of(b + "/d/f")], [oct(0o750), oct(0o604)])


# --- rsync ---

@test(limit=60, needs=["rsync"])
def a_second_rsync_with_attributes_makes_no_revision(tree):
    a, b = tree.fresh("rsync")
    source = rig.directory()
    run("bash", "-ec", "mkdir d; echo 1 >f; echo 2 >d/g; ln -s f link; touch -h -d 2020-01-01 . * d/g", cwd=source)
    for name in ("f", "d"):
        os.setxattr(source + "/" + name, "user.origin", b"0")
    for origin, copy in ((source, a + "/first"), (a + "/first", a + "/second")):
        run("rsync", "-aAX", origin + "/", copy)
        before = calls.revision(tree.a)
        run("rsync", "-aAX", origin + "/", copy)
        expect_equal(calls.revision(tree.a), before, "the revision after copying %s again" % origin)
    expect("user.keelfs.mod_revision" in os.listxattr(b + "/second/f"), "the revision is not listed")

    # Values that differ always make a revision, and so do the same values unless the caller has listed the attributes.
    path = a + "/first/f"
    times = os.stat(path)
    for lists, step, revisions in ((False, 0, 2), (True, 0, 0), (True, 1, 2)):
        before = calls.revision(tree.a)
        if lists:
            os.listxattr(path)
        os.setxattr(path, "user.origin", b"%d" % step)
        os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns + step))
        expect_equal(calls.revision(tree.a) - before, revisions, "revisions with lists=%s, step=%d" % (lists, step))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.TwoMounts())
