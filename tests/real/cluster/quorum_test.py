#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real quorum" tier=quick seconds=240 release=timing
"""Mounts without a quorum, and at boot (docs/operations/OUTAGES.md)."""

import fcntl
import os
import socket
import subprocess
import time

from harness import calls, cluster, handover, inotify, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

QUICK = ["--heartbeat-interval=50", "--election-timeout=500"]
AVAILABLE = "consistency=available"


def health(member):
    return calls.read(member.root + "/.keelfs/health").decode()


def stale_since(member):
    return int(calls.attribute(member.root, "stale_since"))


def wait_stale(member):
    tap.wait_until(lambda: rig.mounts_at(member.root) and "stale since " in health(member), 30, "a stale mount")


def wait_value(path, value):
    def there():
        return calls.errno_of(os.stat, path) == "ok" and calls.read(path) == value
    tap.wait_until(there, 30, "%r in %s" % (value, path))


def three(base, options):
    return cluster.Cluster(base, options=dict(enumerate(options, 1)), arguments=QUICK)


def manager(base):
    """A socket that stands in for systemd, for members started from now on."""
    heard = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    heard.bind(base + "/notify")
    os.environ["NOTIFY_SOCKET"] = base + "/notify"
    return heard


@test(limit=120)
def an_available_mount_is_read_only_without_a_quorum_and_then_catches_up(base):
    with three(base, [AVAILABLE] * 3) as c:
        m, others = c.followers()  # the leader is the one that is cut off
        path = m.root + "/etc/timeout"
        cluster.retry(os.makedirs, m.root + "/etc", 0o755, True)
        cluster.retry(calls.put, path, b"30s")
        watcher = inotify.Watcher()
        watcher.add(m.root + "/etc")
        held, writer = os.open(path, os.O_RDONLY), os.open(path, os.O_WRONLY)
        cluster.retry(fcntl.lockf, held, fcntl.LOCK_SH, 1, 0)
        began = time.time()
        for other in others:
            other.kill()
        expect_equal(calls.read(path), b"30s", "a read that began before the loss was noticed")
        wait_stale(m)
        since = stale_since(m)
        expect(began - 60 < since <= time.time(), "stale since %d, cut off at %d" % (since, began))
        expect(time.strftime("stale since %Y-%m-%dT%H:%M:%SZ", time.gmtime(since)) in health(m), health(m))
        expect('keelfs_mount_stale_since_seconds{mount="%s"} %d\n' % (m.root, since)
               in calls.read(m.root + "/.keelfs/metrics").decode(), "the metric")
        expect_equal(os.listdir(m.root + "/etc"), ["timeout"])
        expect_equal(calls.errno_of(os.stat, m.root + "/etc/none"), "ENOENT")
        for change in ((calls.put, path, b"1s"), (calls.put, m.root + "/new", b""), (os.unlink, path),
                       (os.mkdir, m.root + "/d"), (os.chmod, path, 0o600), (os.write, writer, b"x")):
            expect_equal(calls.errno_of(*change), "EROFS", change[0].__name__)
        expect_equal(calls.errno_of(fcntl.lockf, held, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 5), "ETIMEDOUT",
                     "one more lock of a file that only this mount has locked")

        handover.hand_over(m)
        expect_equal(os.pread(held, 10, 0), b"30s", "an open file after a reload")
        expect_equal(calls.read(path), b"30s", "after a reload")
        expect_equal(stale_since(m), since, "stale_since after a reload")

        os.close(held)  # or the children that start the others would flush them on a frozen mount
        calls.errno_of(os.close, writer)
        m.freeze()
        c.start(others)
        cluster.retry(calls.put, others[0].root + "/etc/retries", b"3")
        m.thaw()
        expect(watcher.until(lambda event: event.name == "retries", 30), "no inotify event after the return")
        tap.wait_until(lambda: stale_since(m) == 0, 30, "the end of the stale state")
        expect_equal(calls.read(m.root + "/etc/retries"), b"3")
        cluster.retry(calls.put, path, b"60s")


@test(limit=120)
def members_that_start_alone_show_their_last_state_or_errors(base):
    """After kill -9 the last write is only in the WAL."""
    with three(base, [AVAILABLE, "consistency=serializable", "timeout=500ms"]) as c:
        available, serializable, linearizable = c.members
        cluster.retry(calls.put, available.root + "/timeout", b"30s")
        cluster.retry(calls.put, available.root + "/timeout", b"60s")
        wait_value(serializable.root + "/timeout", b"60s")
        for m in c.members:
            m.kill()
            rig.unmount(m.root)

        linearizable.spawn()
        tap.wait_until(lambda: rig.mounts_at(linearizable.root), 20, "the mount")
        expect_equal(calls.errno_of(os.listdir, linearizable.root), "ETIMEDOUT", "a listing")
        expect_equal(calls.errno_of(calls.read, linearizable.root + "/timeout"), "ETIMEDOUT", "a read")
        expect_equal(linearizable.stop(), 0, "exit status")

        heard = manager(base)
        for m in serializable, available:
            m.spawn()
            expect(heard.recv(200).startswith(b"READY=1\nSTATUS=Waiting for a quorum"), "systemd's notification")
            expect_equal(calls.read(m.root + "/timeout"), b"60s", m.name)
            expect(not m.is_ready(), "a member without a quorum says that it serves clients")
            if m is serializable:
                expect_equal(m.stop(), 0, "exit status")
                expect_equal(heard.recv(200), b"STOPPING=1")
        del os.environ["NOTIFY_SOCKET"]
        c.start([linearizable])
        expect_equal(heard.recv(200), b"READY=1\nSTATUS=", "after it has rejoined")


@test(limit=120)
def a_member_that_starts_or_reloads_alone_does_not_wait_for_an_election(base):
    """Three election timeouts exceed the limit of the test."""
    with three(base, [AVAILABLE] * 3) as c:
        m = c.members[0]
        cluster.retry(calls.put, m.root + "/timeout", b"30s")
        for member in c.members:
            member.kill()
        rig.unmount(m.root)
        m.arguments += ["--election-timeout=50000"]
        began = time.time()
        m.spawn()
        wait_stale(m)
        expect(stale_since(m) > began - 60, "stale since %d" % stale_since(m))
        handover.hand_over(m)
        expect_equal(calls.read(m.root + "/timeout"), b"30s")


@test(limit=60)
def a_serializable_mount_without_a_quorum_neither_waits_for_a_lock_nor_in_a_reload(base):
    """The mount's timeout, and three election timeouts, exceed the limit of the test."""
    with three(base, ["consistency=serializable,timeout=600s"] * 3) as c:
        m = c.members[0]
        cluster.retry(calls.put, m.root + "/timeout", b"30s")
        for member in c.members:
            member.kill()
        rig.unmount(m.root)
        m.arguments += ["--election-timeout=50000"]
        m.spawn()
        wait_stale(m)
        for _ in range(2):
            with open(m.root + "/timeout") as f:
                expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB), "ETIMEDOUT")
            handover.hand_over(m)
            expect_equal(calls.read(m.root + "/timeout"), b"30s")
            expect("stale since " in health(m), health(m))


@test(limit=120)
def the_last_known_permissions_apply(base):
    c = three(base, ["timeout=60s", AVAILABLE + ",user=web", "timeout=60s"])
    admin, m = c.members[:2]
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    admin.arguments += ["--listen-client-urls", url]
    with c:
        os.makedirs(admin.root + "/etc/web")
        calls.put(admin.root + "/etc/web/port", b"80")
        calls.put(admin.root + "/etc/secret", b"s")
        for words in ("user add root:a", "user grant-role root root", "user add web:b", "role add web",
                      "role grant-permission web read /etc/web/ --prefix", "user grant-role web web", "auth enable"):
            subprocess.run([rig.keelfs(), "--endpoints", url, "--command-timeout=60s", *words.split()], check=True,
                           stdout=subprocess.DEVNULL)
        cluster.retry(os.getxattr, m.root + "/etc/web/port", "user.keelfs.key")
        for member in c.members:
            member.kill()
        rig.unmount(m.root)
        m.spawn()
        wait_stale(m)
        expect_equal(calls.read(m.root + "/etc/web/port"), b"80")
        expect_equal(calls.errno_of(calls.read, m.root + "/etc/secret"), "EACCES")


@test(limit=60)
def a_member_without_state_gives_errors(base):
    c = three(base, [AVAILABLE] * 3)
    m = c.members[0]
    try:
        m.spawn()
        tap.wait_until(lambda: rig.mounts_at(m.root), 20, "the mount")
        expect_equal(calls.errno_of(os.listdir, m.root), "ETIMEDOUT")
        expect("stale" not in health(m), health(m))
        os.stat(m.root)
        c.start(c.others(m))
        m.wait_ready()
        cluster.retry(calls.put, c.members[1].root + "/timeout", b"30s")
        wait_value(m.root + "/timeout", b"30s")
    finally:
        c.close()


@test(limit=120)
def df_and_stat_of_the_mount_point_work_without_a_quorum(base):
    rig.need_root("mounting")
    with three(base, ["timeout=1s"] * 3) as c:
        m = c.members[0]
        inner = m.root + "/a/b"
        cluster.retry(os.makedirs, inner, 0o755, True)
        for other in c.others(m):
            other.kill()
        tap.wait_until(lambda: "ok" not in health(m).split(), 30, "the loss of the leader")
        tap.wait_until(lambda: calls.errno_of(os.stat, inner) != "ok", 30, "the end of the read lease")
        began = tap.clock()
        subprocess.run(["df", m.root], check=True, stdout=subprocess.DEVNULL)
        os.stat(m.root)
        tap.expect_timely(tap.clock() - began < 1, "df and stat waited")
        for call in os.stat, os.listdir, os.chdir:
            expect_equal(calls.errno_of(call, inner), "ETIMEDOUT", call.__name__)
        expect_equal(calls.errno_of(calls.put, inner + "/new", b""), "EROFS")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
