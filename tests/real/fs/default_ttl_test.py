#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real default_ttl" tier=quick seconds=400
"""A file and its lease are stored in one revision, as by a put with a lease in etcd."""

import contextlib
import itertools
import json
import os
import subprocess
import time

from harness import remote, rig, tap
from harness.calls import errno_of, in_child, join, put, read, read_or_none, revision
from harness.member import standalone
from harness.tap import expect, expect_equal, test

DEFAULT = "user.keelfs.default_ttl"


@contextlib.contextmanager
def registry(base, ttl=b"600", options=""):
    """Yields a member, and the directory /web on its mount and on a remote mount."""
    server = standalone(base, arguments=("--mount-options", rig.PATIENT + ",allow_other" + options))
    server.mounts.append(base + "/member")
    os.mkdir(server.mounts[0])
    other = remote.Remote(base, server.endpoint, "remote", rig.PATIENT)
    try:
        server.start()
        other.start()
        os.mkdir(server.mounts[0] + "/web")
        if ttl:
            os.setxattr(server.mounts[0] + "/web", DEFAULT, ttl)
        yield server, server.mounts[0] + "/web", other.root + "/web"
    finally:
        other.close()
        server.close()


def run(server, *words):
    return remote.run(*words, "--endpoints", server.endpoint, "--command-timeout=60s", check=True)


def first_lease(server, key):
    """Returns the lease that the key had in the revision that created it."""
    def get(*words):
        return json.loads(run(server, "get", key, "-w", "json", *words).stdout)["kvs"][0]
    return get("--rev", str(get()["create_revision"])).get("lease", 0)


def lease_of(path):
    return os.getxattr(path, "user.keelfs.lease").decode()


def link_unnamed(path, prepare=lambda fd: None):
    fd = os.open(os.path.dirname(path), os.O_TMPFILE | os.O_WRONLY)
    os.write(fd, b"a")
    prepare(fd)
    try:
        os.link("/proc/self/fd/%d" % fd, path, src_dir_fd=fd, follow_symlinks=True)
    finally:
        os.close(fd)


def rename_temporary(path):
    put(path + ".tmp", b"a")
    os.rename(path + ".tmp", path)


@test(limit=60)
def every_way_to_create_a_file_gives_it_a_lease_in_its_first_revision(base):
    ways = [lambda path: put(path, b"a"), lambda path: open(path, "x").close(), lambda path: open(path, "a").close(),
            lambda path: os.symlink("a", path), link_unnamed, rename_temporary]
    with registry(base) as (server, *directories):
        leases = []
        for directory in directories:
            for create in ways:
                create("%s/%d" % (directory, len(leases)))
                leases.append(first_lease(server, "/web/%d" % len(leases)))
        expect(0 not in leases and len(set(leases)) == len(leases), "the leases are %s" % leases)


@test(limit=60)
def a_saved_file_gets_a_lease_with_plain_keys(base):
    with registry(base, options=",keys=plain") as (server, here, _):
        rename_temporary(here + "/a")
        expect(first_lease(server, "/web/a") != 0, "no lease")


@test(limit=60)
def a_rewrite_renews_the_lease_without_a_revision(base):
    with registry(base) as (server, *directories):
        paths = [directory + "/%d" % i for i, directory in enumerate(directories)]
        for path in paths:
            put(path, b"a\n")
        tap.wait_until(lambda: int(os.getxattr(paths[1], "user.keelfs.ttl")) <= 597, 30, "the lease to age")
        before, leases, began = revision(server.mounts[0]), list(map(lease_of, paths)), time.monotonic()
        for path in paths:
            subprocess.run(["bash", "-c", 'echo a >"$0"', path], check=True)
            left = int(os.getxattr(path, "user.keelfs.ttl"))
            expect(left >= 599 - (time.monotonic() - began), "%d seconds are left" % left)
        expect_equal(revision(server.mounts[0]), before, "the revision")
        for path in paths:
            put(path, b"b\n")
        expect_equal(revision(server.mounts[0]), before + 2, "the revision after other contents")
        expect_equal([read(directories[0] + "/1"), list(map(lease_of, paths))], [b"b\n", leases])


@test(limit=60)
def a_file_that_expires_while_it_is_open_is_created_again(base):
    with registry(base) as (server, here, there):
        for directory in (here, there):
            put(directory + "/a", b"old")
            os.chmod(directory + "/a", 0o640)
            with open(directory + "/a", "wb") as file:
                run(server, "lease", "revoke", lease_of(here + "/a"))
                expect_equal(read_or_none(directory + "/a"), None)
                file.write(b"new")
            for seen in (here, there):
                expect_equal([read(seen + "/a"), os.stat(seen + "/a").st_mode & 0o777], [b"new", 0o640])
            expect(first_lease(server, "/web/a") != 0, "no lease")
            with open(directory + "/a", "wb") as file:
                run(server, "del", "/web/a")
                file.write(b"late")
            expect_equal(read_or_none(directory + "/a"), None, "a file that was removed")


@test(limit=60)
def a_file_without_a_lease_stays_permanent(base):
    with registry(base) as (server, here, _):
        put(here + "/a", b"1")
        os.setxattr(here + "/a", "user.keelfs.ttl", b"0")
        put(here + "/a", b"2")
        os.removexattr(here, DEFAULT)
        put(here + "/b", b"1")
        expect_equal([errno_of(lease_of, here + name) for name in ("/a", "/b")], ["ENODATA"] * 2)


@test(limit=120)
def a_save_changes_neither_a_permanent_file_nor_a_registration(base):
    def recreate(create):
        return lambda path: (os.unlink(path), create(path))
    ways = [rename_temporary, recreate(rename_temporary), recreate(link_unnamed), recreate(lambda path: open(path, "x").close()),
            lambda path: (os.rename(path, path + "~"), put(path, b"a")),
            lambda path: subprocess.run(["sed", "-i", "s/1/2/", path], check=True),
            lambda path: subprocess.run(["sed", "-i.bak", "s/1/2/", path], check=True)]
    for options in ("", ",keys=plain"):
        with registry(rig.directory(base), options=options) as (server, *directories):
            directories = directories[:1] if options else directories  # plain keys share no attributes
            for i, (directory, save) in enumerate(itertools.product(directories, ways)):
                static, dynamic = "%s/static%d" % (directory, i), "%s/dynamic%d" % (directory, i)
                put(static, b"1")
                os.removexattr(static, "user.keelfs.ttl")
                put(dynamic, b"1")
                began = time.monotonic()
                save(static)
                if time.monotonic() - began < 2:  # a removed name is remembered for so long
                    expect_equal(errno_of(lease_of, static), "ENODATA", static + options)
                save(dynamic)
                expect(lease_of(dynamic), dynamic + options)


@test(limit=60, needs=("rsync",))
def rsync_restores_which_files_are_permanent(base):
    with registry(base) as (server, here, _):
        run(server, "put", "/web/static", "1")
        put(here + "/dynamic", b"1")
        os.chmod(here + "/static", 0o444)
        subprocess.run(["rsync", "-aX", here + "/", here + "2"], check=True)
        expect_equal(errno_of(lease_of, here + "2/static"), "ENODATA")
        expect(lease_of(here + "2/dynamic"), "no lease")


@test(limit=60)
def only_the_owner_of_a_directory_sets_a_valid_default(base):
    rig.need_root("to act as another user")
    with registry(base) as (server, here, there):
        os.chmod(here, 0o777)
        put(here + "/a", b"")
        expect_equal(errno_of(os.setxattr, here, DEFAULT, b"ten"), "EINVAL")
        expect_equal(errno_of(os.setxattr, here + "/a", DEFAULT, b"10"), "ENOTDIR")

        def as_nobody():
            os.chdir(here)
            os.setuid(65534)
            expect_equal([errno_of(os.setxattr, ".", DEFAULT, b"2"), errno_of(os.removexattr, ".", DEFAULT)],
                         ["EPERM"] * 2)
            put("b", b"1")
            put("b", b"1")
        join(in_child(as_nobody))
        expect_equal(os.getxattr(there, DEFAULT), b"600")


@test(limit=60)
def a_ttl_before_the_first_close_or_link_joins_the_first_revision(base):
    def set_ttl(fd):
        os.setxattr(fd, "user.keelfs.ttl", b"600")
    with registry(base, ttl=None) as (server, *directories):
        for i, directory in enumerate(directories):
            before = revision(server.mounts[0])
            with open(directory + "/%d" % i, "wb") as file:
                set_ttl(file.fileno())
                file.write(b"a")
            link_unnamed(directory + "/linked%d" % i, set_ttl)
            expect_equal(revision(server.mounts[0]), before + 2, "the revision")
            expect(first_lease(server, "/web/%d" % i) and first_lease(server, "/web/linked%d" % i), "no lease")
        fd = os.open(directories[0] + "/late", os.O_WRONLY | os.O_CREAT)
        lease = run(server, "lease", "grant", "600").stdout.split()[1]
        os.setxattr(fd, "user.keelfs.attach", lease.encode())
        run(server, "lease", "revoke", lease)
        os.write(fd, b"a")
        expect_equal([errno_of(os.close, fd), read_or_none(directories[1] + "/late")], ["ENOENT", None])


@test(limit=60)
def a_revert_leaves_registrations_alone(base):
    with registry(base) as (server, here, _):
        root = server.mounts[0]
        for path in (root + "/config", here + "/dead", here + "/changed"):
            put(path, b"old")
        good = revision(root)
        run(server, "lease", "revoke", lease_of(here + "/dead"))
        os.mkdir(root + "/db")
        os.setxattr(root + "/db", DEFAULT, b"600")
        for path in (root + "/config", here + "/new", here + "/changed", root + "/db/new"):
            put(path, b"new")
        said = run(server, "revert", root, "--to", str(good)).stderr
        expect("4 registrations are left alone" in said, said)
        expect_equal([read_or_none(root + name) for name in ("/config", "/web/dead", "/web/changed", "/web/new")],
                     [b"old", None, b"new", b"new"])
        expect_equal(os.getxattr(root + "/db", DEFAULT), b"600")
        run(server, "revert", here + "/changed", "--to", str(good))
        expect_equal(read(here + "/changed"), b"old", "a key that the command names")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
