#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real failed_saves" tier=ci seconds=600 sanitize
"""A write is saved, or its writer is told, although no writer here checks `close`. A failure that begins after the last
write is logged and counted instead, and destroys no other file."""

import contextlib
import itertools
import os
import re
import shlex
import subprocess
import types

from harness import cluster, remote, rig, tap
from harness.calls import attribute, errno_of, put, read, read_or_none
from harness.hidden import Sidecar, append
from harness.member import standalone
from harness.tap import expect, expect_equal, test

OLD, NEW = b"old\n", b"new value\n"
# Each writer saves the file $2 as $1. It prints a line after its last write, and closes the file when its input ends.
COPY = '{ case $2 in *small) echo new value;; *) cat "$2";; esac && { echo >&2; read x || :; }; }'
WAYS = {"replace": COPY + ' >"$1"', "append": COPY + ' >>"$1"',
        "rename": 't=$(mktemp "$1.XXXXXX") && ' + COPY + ' >"$t" && mv -f "$t" "$1"'}
CARELESS = """
import os, sys
way, path, source = sys.argv[1:]
flags = {"replace": os.O_TRUNC, "append": os.O_APPEND, "rename": os.O_CREAT | os.O_EXCL}[way]
fd, rest = os.open(path + ".new" * (way == "rename"), os.O_WRONLY | flags), open(source, "rb").read()
while rest:
    rest = rest[os.write(fd, rest):]
os.write(2, b"\\n")
os.read(0, 1)
os.closerange(fd, fd + 1)
if way == "rename":
    os.rename(path + ".new", path)
"""
WRITERS = {"dash": lambda way: ["dash", "-c", WAYS[way], "sh"], "bash": lambda way: ["bash", "-c", WAYS[way], "sh"],
           "busybox": lambda way: ["busybox", "sh", "-c", WAYS[way], "sh"],
           "careless": lambda way: ["/usr/bin/python3", "-ISc", CARELESS, way]}
OPTIONS = "publish_idle=0," + rig.PATIENT
LOGIN = ("--user", "app:a")
REMOTES = {"remote": lambda s, login: remote.Remote(s.base, s.endpoint, "remote", OPTIONS, login),
           "serializable": lambda s, login: remote.Remote(s.base, s.endpoint, "stale",
                                                          "consistency=serializable," + OPTIONS, login),
           "hidden": lambda s, login: Sidecar(s, "hidden", OPTIONS, login)}
GRANT, REVOKE = "role grant-permission app readwrite /d/ --prefix", "role revoke-permission app /d/ --prefix"


def admin(server, *commands):
    for command in commands:
        done = remote.run("--endpoints", server.endpoint, "--command-timeout=60s", "--user=root:r", *shlex.split(command))
        expect_equal(done.returncode, 0, command + ": " + done.stderr)


def add_users(server):
    admin(server, "user add root:r", "user grant-role root root", "role add app", "user add app:a", "user grant-role app app",
          "role grant-permission app read '' --prefix", GRANT, "auth enable")


@contextlib.contextmanager
def mounts_of_a_user(base, kinds=("remote",), quota=4_000_000):
    """Yields the member, and all mounts' processes by kind. Their user may write below /d/."""
    rig.need_root("for a pid namespace")
    server = standalone(base, arguments=("--mount-options", "user=app," + OPTIONS, "--bcrypt-cost=4",
                                         "--quota-backend-bytes", str(quota)), mounts=["member"])
    with contextlib.ExitStack() as stack:
        stack.enter_context(server)
        os.mkdir(server.root + "/d")
        add_users(server)
        mounts = {kind: stack.enter_context(REMOTES[kind](server, LOGIN)) for kind in kinds}
        yield server, {"member": server, **mounts}


def failed_saves(mount):
    return int(re.search(rb"failed_saves: (\d+)", read(mount.root + "/.keelfs/status"))[1])


def fill(server):
    for i in range(1000):
        errno_of(put, server.root + "/d/fill%d" % i, os.urandom(30_000))
        if b"NOSPACE" in read(server.root + "/.keelfs/health"):
            return
    expect(False, "the store never filled")


def run_cells(server, mounts, cause, source, late=None):
    """Yields each cell with its exit status, its messages and the stored value. `late` runs before the files are closed."""
    cells = list(itertools.product(mounts, WRITERS, WAYS))
    for cell in cells:
        put(mounts[cell[0]].root + "/d/" + "-".join(cell), OLD)
    for mount in mounts.values():
        os.utime(mount.root + "/d")  # waits for a hidden writer's files
    cause()
    running = []
    for kind, writer, way in cells:
        name = "/d/%s-%s-%s" % (kind, writer, way)
        process = subprocess.Popen([*WRITERS[writer](way), mounts[kind].root + name, source], stdin=subprocess.PIPE,
                                   stderr=subprocess.PIPE, bufsize=0, env={"PATH": "/usr/bin:/bin"})
        running.append((kind, way, name, process, process.stderr.readline()))
    if late:
        late()
    for kind, way, name, process, first in running:
        text = (first + process.communicate()[1]).decode()
        read(mounts[kind].root + name)
        yield kind, way, name, process.returncode, text, read(server.root + name)


def cross(base, kinds):
    small, large = base + "/small", base + "/large"
    put(small, NEW)
    put(large, os.urandom(2_800_000))
    with mounts_of_a_user(base, kinds) as (server, mounts):
        def expect_refused(cause, source, error):
            for _, _, name, status, text, value in run_cells(server, mounts, cause, source):
                expect(status != 0 and value == OLD and (error in text or "I/O error" in text),  # the latter is dash's echo
                       "%s, %s: status %d, %r, %r" % (error, name, status, text, value[:20]))

        def revoke():
            admin(server, REVOKE)
            if "serializable" in mounts:  # it learns that from its next request
                tap.wait_until(lambda: errno_of(append, mounts["serializable"].root + "/d/member-dash-append", b"") == "EACCES",
                               30, "the revocation")

        def fill_and_wait():
            fill(server)
            if "serializable" in mounts:
                tap.wait_until(lambda: b"NOSPACE" in read(mounts["serializable"].root + "/.keelfs/health"), 30, "the alarm")

        expect_refused(revoke, small, "Permission denied")
        admin(server, GRANT, "quota set /d/ 1MiB")
        for _, way, name, status, text, value in run_cells(server, mounts, lambda: None, small):
            expect_equal((status, value), (0, OLD * (way == "append") + NEW), name + text)
        expect_equal({failed_saves(mount) for mount in mounts.values()}, {0})

        def limit():
            admin(server, "quota set /d/ 1")
        for kind, way, name, status, text, value in run_cells(server, mounts, lambda: None, small, late=limit):
            # A hidden writer's append or new file is saved by the close of any copy.
            if kind != "hidden" or (status, value) != (0, OLD * (way == "append") + NEW):
                expect(value == OLD and (way != "rename" or "quota exceeded" in text), "%s: %r, %r" % (name, text, value))
        for kind, mount in mounts.items():
            expect(kind == "hidden" or failed_saves(mount) == len(WRITERS) * len(WAYS), "the count of " + kind)
            tap.wait_until(lambda: re.search("failed to save 'd/%s-dash-replace'.*quota exceeded" % kind, mount.output()),
                           10, "the log of " + kind)
            expect_equal(read(mount.root + "/.keelfs/health").split()[0], b"ok")

        def clean():
            for name in os.listdir(server.root + "/d"):
                if "." in name:
                    os.unlink(server.root + "/d/" + name)
        expect_refused(clean, small, "quota exceeded")
        admin(server, "quota remove /d/")
        expect_refused(lambda: put(server.root + "/d/half", os.urandom(2_000_000)), large, "No space left")
        clean()
        expect_refused(fill_and_wait, small, "No space left")


@test(limit=200, needs=("dash", "busybox"))
def each_save_succeeds_or_is_refused_or_is_logged(base):
    cross(base, ("remote",))


@test(limit=400, needs=("dash", "busybox"), soak="the same table for more kinds of mount")
def that_holds_for_serializable_mounts_and_hidden_writers(base):
    cross(base, ("serializable", "hidden"))


def cross_with_failing_member(base, kinds):
    """The mount's member leads, and fails between the last writes and the closes."""
    put(base + "/small", NEW)
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3"])
        os.mkdir(g.all[0].root + "/d")
        servers = types.SimpleNamespace(base=base, endpoint=",".join(m.url for m in g.all))
        for kind, fault in itertools.product(kinds, ("kill", "freeze")):
            with REMOTES[kind](servers, ()) as mount:
                number = attribute(mount.root, "member_id")
                victim, survivor, _ = sorted(g.all, key=lambda m: attribute(m.root, "member_id") != number)
                expect_equal(attribute(victim.root, "member_id"), number)
                g.led_by(victim)
                for _, way, name, status, text, value in run_cells(survivor, {kind: mount}, lambda: None, base + "/small",
                                                                   late=getattr(victim, fault)):
                    expect_equal((status, value), (0, OLD * (way == "append") + NEW), "%s, %s %s" % (fault, name, text))
                expect_equal(failed_saves(mount), 0)
            victim.start(30) if fault == "kill" else victim.thaw()


@test(limit=200, needs=("dash", "busybox", "etcdctl"))
def each_save_succeeds_if_its_member_dies_or_hangs(base):
    cross_with_failing_member(base, ("remote",))


@test(limit=400, needs=("dash", "busybox", "etcdctl"), soak="the same table for more kinds of mount")
def serializable_mounts_and_hidden_writers_outlast_their_member_too(base):
    rig.need_root("for a pid namespace")
    cross_with_failing_member(base, ("serializable", "hidden"))


@test(limit=120)
def only_a_missing_value_blocks_a_rename(base):
    with mounts_of_a_user(base) as (server, mounts):
        mount = mounts["remote"]
        d = mount.root + "/d/"
        names = ["log", "a\nb", *map(str, range(30))]
        for name in ("good", *names):
            put(d + name, OLD)
        opened = [os.open(d + name, os.O_WRONLY | (os.O_APPEND if name == "log" else os.O_TRUNC)) for name in names]
        for fd in opened:
            os.write(fd, NEW)
        admin(server, REVOKE)
        expect_equal({errno_of(os.close, fd) for fd in opened}, {"EACCES"})
        admin(server, GRANT)
        os.chmod(d + "0", 0o600)
        append(d + "0", NEW)
        expect_equal(errno_of(os.rename, d + "0", d + "free"), "EACCES")
        put(d + "1", OLD)
        put(server.root + "/d/2", b"from elsewhere")
        expect_equal([errno_of(os.rename, d + name, d + "good") for name in ("0", "1", "2", "log")],
                     ["EACCES", "ok", "ok", "EACCES"])
        expect(re.search(rb"keelfs_mount_failed_saves_total\S* 32\n", read(mount.root + "/.keelfs/metrics")), "the metric")
        mount.stop()
        log = mount.output()
        expect(re.search(r"failed to save 'd/a\\x0ab' .*program=\S+: Permission denied", log), log)
        expect(re.search(r"refused to rename 'd/log' .*: Permission denied", log), log)
        lines = log.count("failed to save") + log.count("refused to rename")
        expect_equal(lines + sum(map(int, re.findall(r"(\d+) more failure", log))), 32 + 2)
        expect(not tap.SOAK or log.count("failed to save") < 16, "the rate is not limited")


@test(limit=120)
def history_and_unchanged_bytes_need_no_space(base):
    with mounts_of_a_user(base, quota=8_000_000) as (server, mounts):
        for mount in mounts.values():
            path, value = mount.root + "/d/f", os.urandom(5_000_000)
            put(path, value)  # the second time, only after a compaction
            put(path, b"a new start" + value)
            with open(path, "r+b", buffering=0) as file:
                os.pwrite(file.fileno(), b"edit", 4_900_000)
                file.truncate(4_950_000)
            append(path, NEW)
            expect_equal(os.stat(server.root + "/d/f").st_size, 4_950_000 + len(NEW))
            os.unlink(path)


@test(limit=120)
def a_small_write_needs_no_further_request(base):
    def requests():
        text = read(server.root + "/.keelfs/metrics").decode()
        return sum(map(int, re.findall(r'grpc_server_started_total\S*(?:"Txn"|keelfspb.Mount)\S* (\d+)', text)))
    with mounts_of_a_user(base) as (server, mounts):
        admin(server, "quota set /d/ 10000")
        before = requests()
        for i in range(10):
            put(mounts["remote"].root + "/d/%d" % (i % 5), b"%d" % i)
        expect_equal(requests() - before, 10)


@test(limit=120, needs=("etcd",))
def stock_etcd_refuses_the_open_too(base):
    with standalone(base, "etcd", ("--bcrypt-cost=4",)) as server:
        admin(server, "put /d/f old")
        add_users(server)
        admin(server, REVOKE)
        with remote.Remote(base, server.endpoint, "m", "prefix=/d/," + OPTIONS, LOGIN) as mount:
            expect_equal([errno_of(os.open, mount.root + name, os.O_WRONLY | os.O_CREAT) for name in ("/f", "/new")],
                         ["EACCES"] * 2)
            admin(server, GRANT)
            put(mount.root + "/f", NEW)
            expect_equal([read(mount.root + "/f"), read_or_none(mount.root + "/new")], [NEW, None])


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
