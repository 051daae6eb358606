#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lease_rights" tier=quick seconds=200
"""A lease gives a local user no way to remove, keep or learn a name that the file modes protect."""

import contextlib
import fcntl
import os

from harness import calls, rig, tap
from harness.bash import OTHER, shell
from harness.remote import served
from harness.tap import expect, expect_equal, test

NEEDS = ("setfattr", "getfattr")
DENIED = "Permission denied"


def leased(root, *names):
    """Creates the files with one lease, and returns its ID."""
    for name in names:
        calls.put(root + "/" + name, b"")
    os.setxattr(root + "/" + names[0], "user.keelfs.ttl", b"3600")
    lease = calls.attribute(root + "/" + names[0], "lease")
    for name in names[1:]:
        os.setxattr(root + "/" + name, "user.keelfs.attach", lease.encode())
    return lease


def attempts(lease):
    return (": >tmp/own; setfattr -n user.keelfs.attach -v %s tmp/own" % lease,
            "touch -c .keelfs/leases/" + lease, "rmdir .keelfs/leases/" + lease)


@test(limit=60, needs=NEEDS)
def a_lease_of_files_out_of_reach_is_refused(base):
    with served(base) as (_, roots):
        expect_equal(shell("mkdir -m 1777 tmp; mkdir -m 700 private; mkdir public", roots[0]), "")
        for root, mode in ((root, mode) for root in roots for mode in (0o755, 0o1777)):
            os.chmod(root, mode)
            for name in ("private/f", "public/f", "tmp/root's", "top"):
                lease = leased(root, name)
                os.chmod(root + "/" + name, 0o666 if name == "private/f" else 0o644)
                for script in attempts(lease):
                    expect(DENIED in shell(script, root, **OTHER), "%s, for %s in a root of mode %o" % (script, name, mode))
                expect_equal(calls.read("%s/.keelfs/leases/%s/keys" % (root, lease)), b"/%s\n" % name.encode())


@test(limit=60, needs=NEEDS)
def a_user_manages_the_leases_of_its_own_files(base):
    with served(base) as (_, roots):
        expect_equal(shell("mkdir -m 1777 tmp", roots[0]), "")
        for root in roots:
            os.chmod(root, 0o755)
            expect_equal(shell("""
                : >tmp/a; : >tmp/b; setfattr -n user.keelfs.ttl -v 3600 tmp/a
                id=$(getfattr --only-values -n user.keelfs.lease tmp/a)
                setfattr -n user.keelfs.attach -v $id tmp/b; touch -c tmp/a tmp/b
                cat .keelfs/leases/$id/keys; rm tmp/a tmp/b""", root, **OTHER), "/tmp/a\n/tmp/b\n")
            leased(root, "private", "tmp/shared")
            os.chmod(root + "/tmp/shared", 0o666)
            expect_equal(shell("touch -c tmp/shared", root, **OTHER), "", "a renewal through one of the lease's files")
            os.unlink(root + "/tmp/shared")
            empty = shell("exec 3<>.keelfs/leases/grant; echo 3600 >&3; read id <&3; echo $id", root).strip()
            for script in attempts(empty):
                expect(DENIED in shell(script, root, **OTHER), script)
            os.chmod(root, 0o777)
            expect_equal(shell("; ".join(attempts(empty)) + "; ls tmp", root, **OTHER), "")
            expect_equal(shell("rmdir .keelfs/leases/%s; test ! -e top" % leased(root, "top"), root, **OTHER), "")


@test(limit=60, needs=NEEDS)
def no_user_attaches_a_file_to_a_lock_session(base):
    with served(base) as (_, roots), contextlib.ExitStack() as files:
        expect_equal(shell("chmod 777 .; mkdir -m 1777 tmp; : >0; : >1; : >tmp/root", roots[0]), "")
        for number, root in enumerate(roots):
            fcntl.flock(files.enter_context(open("%s/%d" % (root, number))), fcntl.LOCK_EX)
        sessions = set(os.listdir(roots[0] + "/.keelfs/leases")) - {"grant"}
        expect_equal(len(sessions), len(roots), "lock sessions")
        for root, lease in ((root, lease) for root in roots for lease in sessions):
            for script in attempts(lease):
                expect(DENIED in shell(script, root, **OTHER), script)
            expect_equal(calls.errno_of(os.setxattr, root + "/tmp/root", "user.keelfs.attach", lease.encode()), "EACCES")
        for number, root in enumerate(reversed(roots)):
            with open("%s/%d" % (root, number)) as f:
                expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")


def as_other(action):
    """Runs the function in a process of the other user, and returns the repr() of its result."""
    reading, writing = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.setgroups([])
            os.setgid(OTHER["group"])
            os.setuid(OTHER["user"])
            os.write(writing, repr(action()).encode())
        finally:
            os._exit(0)
    os.close(writing)
    os.waitpid(pid, 0)
    with open(reading) as result:
        return result.read()


def set_ttl(file, seconds=b"3600"):
    return calls.errno_of(os.setxattr, file, "user.keelfs.ttl", seconds)


@test(limit=60)
def a_lease_needs_the_right_to_remove_the_name(base):
    with served(base) as (_, roots):
        expect_equal(shell("chmod 777 .; mkdir -m 1777 sticky; mkdir -m 755 closed; mkdir -m 777 open", roots[0]), "")
        for root in roots:
            for directory, expected in (("sticky", "EPERM"), ("closed", "EACCES"), ("open", "ok")):
                path = "%s/%s/f" % (root, directory)
                lease = leased(root, directory + "/f")
                os.chmod(path, 0o666)
                results = as_other(lambda: [
                    calls.errno_of(os.utime, root + "/.keelfs/leases/" + lease), set_ttl(path),
                    calls.errno_of(os.setxattr, path, "user.keelfs.attach", lease.encode()),
                    calls.errno_of(os.rmdir, root + "/.keelfs/leases/" + lease)])
                expect_equal(results, repr(["ok", expected, expected, "ok" if expected == "ok" else "EACCES"]), directory)
                expect_equal(as_other(lambda: calls.errno_of(os.unlink, path)),
                             repr("ENOENT" if expected == "ok" else expected), "unlink agrees")


@test(limit=60)
def a_hard_link_neither_shows_nor_leases_a_name_out_of_reach(base):
    def through_own_link(root, fd):
        def probe():
            path = "/proc/self/fd/%d" % fd
            listed = "user.keelfs.key" in os.listxattr(path)
            key = os.getxattr(path, "user.keelfs.key") if listed else calls.errno_of(os.getxattr, path, "user.keelfs.key")
            return key, set_ttl(path), set_ttl(path, b"0")
        calls.read(root + "/private/open/hidden")  # the name that the mount has used last
        return as_other(probe)

    with served(base) as (_, roots):
        expect_equal(shell("mkdir -m 777 public; mkdir -m 700 private; mkdir -m 777 private/open", roots[0]), "")
        for root in roots:
            lease = leased(root, "private/open/hidden")
            expect_equal(shell("chmod 666 private/open/hidden; ln private/open/hidden public/f", root), "")
            fd = os.open(root + "/public/f", os.O_PATH)
            try:
                expect_equal(through_own_link(root, fd), repr((b"/public/f", "ok", "ok")))
                os.unlink(root + "/public/f")
                expect_equal(through_own_link(root, fd), repr(("ESTALE",) * 3), "after the user's name is removed")
            finally:
                os.close(fd)
            expect_equal(calls.attribute(root + "/private/open/hidden", "lease"), lease)


@test(limit=60)
def a_user_leases_files_in_a_working_directory_below_a_private_one(base):
    def register(directory):
        fd = os.open("new", os.O_CREAT | os.O_WRONLY, dir_fd=directory)
        by_descriptor = set_ttl(fd)
        os.close(fd)
        os.fchdir(directory)
        for _ in range(20):  # lets the kernel cache the name
            os.stat("old")
        return by_descriptor, set_ttl("old"), os.getxattr("old", "user.keelfs.key"), os.unlink("new")

    with served(base) as (_, roots):
        expect_equal(shell("mkdir -m 700 private; mkdir -m 777 private/app; umask 0; : >private/app/old", roots[0]), "")
        for root in roots:
            directory = os.open(root + "/private/app", os.O_RDONLY)
            try:
                expect_equal(as_other(lambda: register(directory)), repr(("ok", "ok", b"/private/app/old", None)))
            finally:
                os.close(directory)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
