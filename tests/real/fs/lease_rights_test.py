#!/usr/bin/env python3
"""A local user uses a lease by its ID only if it could write or remove all of the lease's files."""

import contextlib
import fcntl
import os

import harness  # noqa: F401
import calls
import rig
import tap
from private_test import OTHER, served, shell
from tap import expect, expect_equal, test

tap.TESTS.clear()  # private_test's own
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


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
