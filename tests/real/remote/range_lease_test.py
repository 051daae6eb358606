#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real range_lease" tier=ci seconds=900
"""Remote mounts with range leases: they send few requests, and show every acknowledged change."""

import base64
import contextlib
import errno
import itertools
import json
import os
import random
import subprocess
import sys
import threading
import time

from harness import ROOT, calls, cluster, metrics, release, remote, rig, served, tap
from harness.ports import free_ports
from harness.relay import ShapedRelay
from harness.tap import expect, expect_equal, test

PROXY = os.path.join(ROOT, "tests/differential/proxy.py")
LEASES, DELAYED = "keelfs_range_leases_total", "keelfs_range_lease_delayed_writes_total"


def total(members, *words):
    """Adds up the members' metrics whose lines contain all the words."""
    lines = [line for member in members for line in metrics.page(member.url).splitlines()]
    return sum(float(line.split()[-1]) for line in lines if line[0] != "#" and all(w in line for w in words))


def requests_for_stats(members, path):
    """Returns how many reads the members serve for 50 calls of stat."""
    words = ("grpc_server_started_total", '"Range"')
    before = total(members, *words)
    for _ in range(50):
        os.stat(path)
    return total(members, *words) - before


@contextlib.contextmanager
def mounted(base, member, name, options="", delay_ms=0, binary=None, arguments=()):
    with contextlib.ExitStack() as stack:
        port = int(member.url.rsplit(":", 1)[1])
        if delay_ms:
            target, port = port, free_ports(1)[0]
            proxy = stack.enter_context(subprocess.Popen(
                [sys.executable, PROXY, str(delay_ms), "%d:%d" % (port, target)], stdout=subprocess.PIPE))
            stack.callback(proxy.kill)
            proxy.stdout.readline()
        mount = remote.Remote(base, "127.0.0.1:%d" % port, name, (rig.PATIENT + "," + options).rstrip(","), arguments)
        mount.binary = binary or mount.binary
        stack.callback(mount.close)
        mount.start()
        yield mount.root


def put(member, key, value="v"):
    done = remote.run("--endpoints", member.url, "--command-timeout", "60s", "put", key, value)
    expect(done.returncode == 0, done.stderr)


def lease(members, read):
    """Repeats a read until it has obtained a new lease."""
    before = total(members, LEASES)
    tap.wait_until(lambda: [read()] and total(members, LEASES) > before, 60, "a range lease")
    read()


@test(limit=180)
def a_mount_of_any_member_rarely_asks(base):
    with cluster.running(cluster.members_of(base, 3)) as members:
        put(members[0], "/etc/app/file")
        for member, options, path in zip(members, ("", "consistency=available", "prefix=/etc/app/"),
                                         ("/etc/app/file", "/etc/app/file", "/file")):
            with mounted(base, member, "m" + member.name, options) as root:
                tap.wait_until(lambda: requests_for_stats(members, root + path) < 25, 60, "reads under a lease")


@test(limit=180)
def an_old_listing_serves_the_look_ups_of_its_files(base):
    def listing(top):
        return subprocess.check_output(["ls", "-lR", "--full-time", top], text=True).replace(top, "")

    def reads():
        return sum(total(members, "grpc_server_started_total", method) for method in ('"Range"', '"Txn"'))
    with cluster.running(cluster.members_of(base, 1)) as members, mounted(base, members[0], "far") as root:
        subprocess.run("mkdir -p d/e; touch d/e/f$(seq -s ' d/e/f' 100); chmod 600 d/e/f7", shell=True, cwd=root, check=True)
        put(members[0], "/d/e/bare/key")
        wanted, then = listing(root + "/d/e"), calls.revision(root)
        at, before = "%s/.keelfs/at/%d/d/e" % (root, then), reads()
        os.chmod(root + "/d/e/f7", 0o644)
        expect_equal(listing(at), wanted)
        expect(reads() - before < 100, "%d requests" % (reads() - before))
        expect_equal(calls.errno_of(os.stat, at + "/f0"), "ENOENT")
        remote.run("--endpoints", members[0].url, "compaction", str(then + 1), check=True)
        expect_equal(calls.errno_of(calls.read, at + "/f7"), "ESTALE", "a compacted value")
        expect_equal(calls.errno_of(os.stat, at + "/f8"), "ESTALE", "a look-up after that")


@test(limit=180)
def old_files_share_the_requests_for_their_values(base):
    def reads():
        return sum(total(members, "grpc_server_started_total", method) for method in ('"Range"', '"Txn"'))

    def is_cheap():
        names, before = os.listdir(at), reads()
        random.Random(1).shuffle(names)  # as cp, which goes by inode numbers
        expect_equal({name: calls.read(at + "/" + name) for name in names}, old)
        return reads() - before < 30

    old = {"f%d" % n: b"%d\n" % n * n for n in range(100)}
    with cluster.running(cluster.members_of(base, 1)) as members, mounted(base, members[0], "far") as root:
        os.mkdir(root + "/d")
        for name, value in old.items():
            calls.put(root + "/d/" + name, value)
        then = calls.revision(root)
        at = "%s/.keelfs/at/%d/d" % (root, then)
        subprocess.run("echo new >d/f1; rm d/f2*", shell=True, cwd=root, check=True)
        tap.wait_until(is_cheap, 20, "100 old files with few requests")
        remote.run("--endpoints", members[0].url, "compaction", str(then + 1), check=True)
        expect_equal(calls.errno_of(calls.read, at + "/f7"), "ESTALE", "a compacted value that was read before")


@contextlib.contextmanager
def another_user():
    os.seteuid(65534)
    try:
        yield
    finally:
        os.seteuid(0)


@test(limit=180)
def another_users_old_files_need_few_requests_and_close_at_once(base):
    """The reader learns of each change only while it opens the file."""
    def outcome(call, *arguments, **keywords):
        with another_user():
            return calls.errno_of(lambda: call(*arguments, **keywords))

    def is_cheap():
        before = total(members, "grpc_server_started_total", '"Range"')
        expect_equal({outcome(os.stat, at + "/a/d/f") for _ in range(50)}, {"ok"})
        return total(members, "grpc_server_started_total", '"Range"') - before < 25

    rig.need_root("another user")
    os.chmod(base, 0o755)
    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w", "kernel_cache=off") as w, mounted(base, members[0], "r", "allow_other", 10) as r:
        subprocess.run("for d in a b c e g; do mkdir -p $d/d; touch $d/d/f; done; touch top; mkdir x; ln c/d/f x/link",
                       shell=True, cwd=w, check=True, umask=0o022)
        at = "%s/.keelfs/at/%d" % (r, calls.revision(w))
        os.rename(w + "/e/d/f", w + "/x/moved")
        tap.wait_until(is_cheap, 20, "look-ups under a lease")
        for path, closed in (("/a/d/f", "/a/d/f"), ("/b/d/f", "/b"), ("/c/d/f", "/x/link"), ("/e/d/f", "/x/moved"),
                             ("/top", "/top"), ("/g/d/f", "/")):
            # Without a path to walk, the file's own check is the only one.
            with open(os.open(at + path, os.O_RDONLY), "rb") as file:
                link = "/proc/self/fd/%d" % file.fileno()
                lease(members, lambda: outcome(os.access, link, os.R_OK, effective_ids=True))
                os.chmod(w + closed, 0o700)
                expect_equal(outcome(calls.read, link), "EACCES", "%s after a chmod of %s" % (path, closed))


@test(limit=180, soak="on a busy machine, the lease ends during the read")
def reading_a_changed_file_takes_two_requests_at_any_depth(base):
    def is_cheap():
        time.sleep(2.2)  # until the leader has forgotten the last read
        before, began = total(members, *words), time.monotonic()
        value = b"%f" % began
        put(members[0], path, value.decode())
        time.sleep(0.02)  # until the reader has the event
        expect_equal(calls.read(r + path), value)
        is_recent = time.monotonic() - began < 0.25
        return is_recent and total(members, *words) - before <= 1 + 2  # the put, and the read

    path, words = "/a/b/c/d/e/f/g/file", ("grpc_server_started_total", '"etcdserverpb.KV"')
    with cluster.running(cluster.members_of(base, 1)) as members, mounted(base, members[0], "r", "", 5) as r:
        put(members[0], path)
        calls.read(r + path)
        tap.wait_until(is_cheap, 60, "a read with at most two requests")


@test(limit=180)
def a_small_value_comes_with_the_revision_of_its_open(base):
    """Without leases, the number of requests does not depend on time."""
    def requests_for(call):
        words = ("grpc_server_started_total", '"Range"')
        before = total(members, *words)
        call(r + "/file")
        return total(members, *words) - before

    def logged_reads():
        put(members[0], "/last")
        tap.wait_until(lambda: b'"/last"' in calls.read(log), 60, "the end of the access log")
        return sum(record.get("key") == "/file" and record.get("op") == "read" and record["values"]
                   for record in map(json.loads, calls.read(log).splitlines()))

    members, log = cluster.members_of(base, 2, ("--read-leases=false",)), base + "/access.log"
    members[0].arguments = [*members[0].arguments, "--access-log", log]
    with cluster.running(members), mounted(base, members[0], "r") as r:
        for size, further in ((1, 0), (65535, 0), (65536, 1)):
            put(members[0], "/file", "x" * size)
            os.stat(r + "/file")
            changed = requests_for(lambda path: expect_equal(calls.read(path), b"x" * size))
            expect_equal(changed, requests_for(calls.read) + further, "requests for %d new bytes" % size)
        put(members[0], "/file", "never opened")
        os.stat(r + "/file")
        expect_equal(logged_reads(), 3, "reads of the value in the access log")
        expect_equal(requests_for(lambda _: os.getxattr(r, "user.keelfs.size_max")), 0, "requests for the size limit")


@test(limit=180)
def a_changed_file_that_is_denied_stays_unread(base):
    """The file is opened through a descriptor, so that no look-up meets the refusal first."""
    def ctl(words):
        remote.run("--endpoints", members[0].url, "--command-timeout", "60s", "--user", "root:pw", *words.split(), check=True)

    with cluster.running(cluster.members_of(base, 1, ("--bcrypt-cost", "4"))) as members:
        for words in ("user add root:pw", "user grant-role root root", "user add web:pw", "role add web",
                      "user grant-role web web", "role grant-permission web read /app/ --prefix", "put /app/file old",
                      "auth enable"):
            ctl(words)
        with mounted(base, members[0], "r", "prefix=/app/", arguments=("--user", "web:pw")) as r, \
                contextlib.ExitStack() as stack:
            descriptor = os.open(r + "/file", os.O_PATH)
            stack.callback(os.close, descriptor)
            ctl("put /app/file secret")
            expect_equal(os.stat(r + "/file").st_size, len("secret"))
            ctl("role revoke-permission web /app/ --prefix")
            ctl("role grant-permission web read /app/")  # the key with which the mount asks for the revision
            expect_equal(calls.errno_of(calls.read, "/proc/self/fd/%d" % descriptor), "EACCES")
            ctl("role grant-permission web read /app/ --prefix")
            tap.wait_until(lambda: calls.errno_of(calls.read, r + "/file") == "ok", 60, "a read after the new grant")
            expect_equal(calls.read(r + "/file"), b"secret")


def logged_value(root, revision):
    """Returns the value of the first change of `file` from this revision on. It must not be text."""
    with open("%s/.keelfs/log@%d/file" % (root, revision), "rb", 1 << 20) as log:
        return base64.b64decode(json.loads(log.readline())["value_base64"])


@test(limit=180)
def a_distant_change_log_reads_a_large_value_in_larger_parts(base):
    def is_cheap():
        value, first = os.urandom(4 << 20), calls.revision(w) + 1
        calls.put(w + "/file", value)
        words = ("grpc_server_started_total", '"Range"')
        before = total(members, *words)
        expect(logged_value(r, first) == value, "the value differs")
        return total(members, *words) - before < len(value) / (256 << 10)

    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w") as w, mounted(base, members[0], "r", "", 10) as r:
        calls.put(w + "/file", b"")
        tap.wait_until(is_cheap, 60, "fewer requests than parts of 256 KiB")


@contextlib.contextmanager
def shaped_mount(base, value, rate, burst):
    """Yields a mount behind a shaped link whose `file` has this value, and the revision that wrote it."""
    with cluster.running(cluster.members_of(base, 1)) as members, mounted(base, members[0], "w") as w, \
            contextlib.closing(ShapedRelay(int(members[0].url.rsplit(":", 1)[1]), 0.02, rate, burst)) as relay, \
            contextlib.closing(remote.Remote(base, relay.endpoint, "r", "timeout=5s")) as far:
        calls.put(w + "/file", b"")
        calls.put(w + "/file", value)
        far.start()
        yield far.root, calls.revision(w)


@test(limit=180, soak="depends on the speed of a link")
def a_burst_of_a_shaped_link_does_not_make_the_next_part_time_out(base):
    value = os.urandom(4 << 20)
    with shaped_mount(base, value, rate=250_000, burst=2 << 20) as (root, _):
        expect(calls.read(root + "/file") == value, "the value differs")


@test(limit=60, soak="depends on the speed of a link")
def a_change_log_gets_past_a_large_value_on_a_thin_link(base):
    """One part of 256 KiB takes longer than the mount's timeout."""
    value = os.urandom(1 << 20)
    with shaped_mount(base, value, rate=40_000, burst=16_000) as (root, revision):
        expect(logged_value(root, revision) == value, "the value differs")


@test(limit=180)
def a_directory_without_a_lookup_is_closed_at_once(base):
    """Such are the root and a working directory. The reader learns of the chmod while it opens the directory."""
    rig.need_root("another user")
    os.chmod(base, 0o755)
    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w") as w, mounted(base, members[0], "r", "", 20) as r:
        put(members[0], "/file")
        expect_equal(os.listdir(r), ["file"])
        os.chmod(w, 0o711)
        os.seteuid(65534)
        try:
            outcome = calls.errno_of(os.listdir, r)
        finally:
            os.seteuid(0)
        expect_equal(outcome, "EACCES")


@test(limit=180)
def no_change_is_missed(base):
    """The reader is farther away than the writer, so its events arrive after a write has returned."""
    def describe(root, path):
        try:
            s = os.stat(root + path)
            return s.st_mode, s.st_mtime_ns, (os.listdir if os.path.isdir(root + path) else calls.read)(root + path)
        except FileNotFoundError:
            return errno.ENOENT

    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w", "kernel_cache=off") as w, mounted(base, members[0], "r", "", 5) as r:
        for name in "abcdefgh":
            os.makedirs("%s/%s/d" % (w, name))
            calls.put("%s/%s/d/f" % (w, name), b"old")
        os.link(w + "/h/d/f", w + "/g/link")
        for path, change, *arguments in (("/a/d/f", calls.put, w + "/a/d/f", b"new"),
                                         ("/b/d/f", os.chmod, w + "/b/d/f", 0o600),
                                         ("/c/d", os.unlink, w + "/c/d/f"),
                                         ("/d/d/f", os.rename, w + "/d", w + "/moved"),
                                         ("/e/new", os.rename, w + "/moved/d", w + "/e/new"),
                                         ("/f", os.mkdir, w + "/f/new"),
                                         ("/h/d/f", calls.put, w + "/g/link", b"new"),
                                         ("/top", calls.put, w + "/top", b"new"),
                                         ("/new", os.mkdir, w + "/new"),
                                         ("/", os.rmdir, w + "/new")):
            lease(members, lambda: os.path.exists(r + path))
            change(*arguments)
            expect_equal(describe(r, path), describe(w, path), path)
        lease(members, lambda: os.stat(r))
        calls.put(w + "/g/d/f", b"newer")
        expect_equal(calls.revision(r), calls.revision(w), "the store's revision")


@test(limit=180)
def only_writes_to_the_directory_that_is_read_wait(base):
    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w", "kernel_cache=off") as w, mounted(base, members[0], "r", "", 5) as r:
        def delays(change, *arguments):
            lease(members, lambda: calls.read(r + "/read/file"))
            change(*arguments)
            return total(members, DELAYED)
        put(members[0], "/read/file")
        put(members[0], "/other/file")
        tap.settle(0.2)  # mounting has read the root
        before = total(members, DELAYED)
        for change in ((calls.put, w + "/other/file", b""), (calls.put, w + "/top", b""), (os.mkdir, w + "/new"),
                       (os.rename, w + "/top", w + "/moved"), (os.unlink, w + "/moved"), (os.rmdir, w + "/new")):
            expect_equal(delays(*change), before, "delayed writes after %r" % (change,))
        tap.wait_until(lambda: delays(calls.put, w + "/read/file", b"") > before, 60, "a delayed write")


@test(limit=180)
def a_mount_does_not_wait_for_its_own_leases(base):
    with cluster.running(cluster.members_of(base, 3)) as members:
        put(members[0], "/etc/file")  # activates the newest format
        for member in members:
            with mounted(base, member, "m" + member.name, "prefix=/%s/" % member.name) as root:
                os.makedirs(root + "/app/conf")
                before = total(members, DELAYED)
                for number in range(5):
                    lease(members, lambda: os.stat(root + "/app/conf"))
                    calls.put(root + "/app/conf/new", b"%d" % number)
                    os.rename(root + "/app/conf/new", root + "/app/conf/file")
                    expect_equal(calls.read(root + "/app/conf/file"), b"%d" % number)
                expect_equal(total(members, DELAYED), before, "delayed writes")


@test(limit=180)
def a_mount_waits_after_it_has_attached_an_etcd_lease(base):
    """The revocation of that lease may not yet know the key, so the write must count as another client's."""
    def delays():
        name = "%s/app/%d" % (root, next(numbers))
        calls.put(name, b"")
        lease(members, lambda: os.stat(name))
        before = total(members, DELAYED)
        os.setxattr(name, "user.keelfs.ttl", b"600")
        calls.put(root + "/app/next", b"")
        return total(members, DELAYED) > before

    numbers = itertools.count()
    with cluster.running(cluster.members_of(base, 1)) as members, mounted(base, members[0], "m", "", 2) as root:
        os.mkdir(root + "/app")
        tap.wait_until(delays, 60, "a delayed write")


@test(limit=600)
def mounts_and_members_of_the_previous_release_miss_no_change(base):
    """Each mount in turn writes while all hold leases, under an old leader, a new one, and without old members."""
    def check(members):
        with contextlib.ExitStack() as stack:
            roots = [stack.enter_context(mounted(base, member, "m%d" % next(numbers), "", 1, binary))
                     for member in members for binary in (None, old)]
            for leader in members:
                own = "%x" % served.status(leader)["header"]["member_id"]
                remote.run("--endpoints", ",".join(m.url for m in members), "move-leader", own)
                tap.wait_until(lambda: "%x" % served.status(leader)["leader"] == own, 60, "the new leader")
                for writer in roots:
                    value = b"%d" % next(numbers)
                    for root in roots:
                        lease(members, lambda: calls.read(root + "/app/file"))
                    calls.put(writer + "/app/file", value)
                    expect_equal([calls.read(root + "/app/file") for root in roots], [value] * len(roots))

    old = release.build()
    numbers = itertools.count()
    members = cluster.members_of(base, 2)
    for members[1].binary in (old, members[0].binary):
        with cluster.running(members):
            put(members[0], "/app/file")
            check(members)


@test(limit=180)
def a_busy_file_slows_only_its_own_directory(base):
    """The busy directory is first a sibling, and then the parent."""
    def requests_beside(busy):
        words = ("grpc_server_started_total", '"Range"')
        before = total(members, *words)
        for number in range(5):
            calls.put(w + busy, b"%d" % number)
            for _ in range(10):
                os.stat(r + "/app/conf/file")
        return total(members, *words) - before

    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w", "kernel_cache=off") as w, mounted(base, members[0], "r", "", 2) as r:
        for name in ("conf", "state"):
            os.makedirs(w + "/app/" + name)
        calls.put(w + "/app/conf/file", b"old")
        for busy in ("/app/state/alive", "/app/alive"):
            tap.wait_until(lambda: requests_beside(busy) < 50, 60, "reads under leases beside " + busy)
        for path, change, *arguments in (("/app/conf/file", os.chmod, w + "/app/conf/file", 0o600),
                                         ("/app", os.chmod, w + "/app", 0o700),
                                         ("/app/conf", os.rename, w + "/app/state", w + "/app/conf/state")):
            requests_beside("/app/alive")
            change(*arguments)
            ours, theirs = os.stat(r + path), os.stat(w + path)
            expect_equal((ours.st_mode, ours.st_ctime_ns), (theirs.st_mode, theirs.st_ctime_ns), path)
        requests_beside("/app/alive")
        os.rename(w + "/app", w + "/moved")
        expect(not os.path.exists(r + "/app"), "the old name of a renamed directory")


@test(limit=180)
def a_long_path_beside_a_busy_file_stays_leased(base):
    """Each of the 20 names needs a lease of its own, and obtaining them all takes longer than a lease may be idle."""
    def beat():
        while not stop.wait(0.05):
            calls.put(w + path + "/alive", b"%f" % time.time())

    def is_quick():
        calls.put(w + path + "/now", b"%f" % time.time())  # keeps the path busy, even if the thread is late
        began = time.monotonic()
        for _ in range(3):
            os.stat(r + path + "/conf/file")
        return time.monotonic() - began < 20 * 0.01

    path, stop = "/d" * 20, threading.Event()
    with cluster.running(cluster.members_of(base, 1)) as members, \
            mounted(base, members[0], "w", "kernel_cache=off") as w, mounted(base, members[0], "r", "", 5) as r:
        os.makedirs(w + path + "/conf")
        calls.put(w + path + "/conf/file", b"")
        writer = threading.Thread(target=beat)
        writer.start()
        try:
            tap.wait_until(is_quick, 60, "three stats in fewer round trips than the path has names")
        finally:
            stop.set()
            writer.join()


@test(limit=180)
def a_denied_write_stays_out_of_the_log(base):
    """A write that reaches the leader stops the leases of its range, and a change of roles stops all."""
    def ctl(member, user, words):
        return remote.run("--endpoints", member.url, "--command-timeout", "60s", *user.split(), *words.split())

    with cluster.running(cluster.members_of(base, 3, ("--bcrypt-cost", "4"))) as members:
        for words in ("user add root:pw", "user grant-role root root", "user add guest:pw", "auth enable"):
            expect_equal(ctl(members[0], "", words).returncode, 0, words)
        for member in members:
            for words in ("put /denied-name v", "role add denied-name"):
                expect("permission denied" in ctl(member, "--user guest:pw", words).stderr, words)
        expect_equal(ctl(members[0], "--user root:pw", "put /allowed-name v").returncode, 0)
    for name, status in (("allowed-name", 0), ("denied-name", 1)):
        expect_equal(subprocess.call(["grep", "-rqF", name, *(m.data for m in members)]), status, name)


def expect_no_leases(base, members, options=""):
    with cluster.running(members):
        put(members[0], "/etc/file")
        for member in members:
            with mounted(base, member, "m" + member.name, options) as root:
                expect(requests_for_stats(members, root + "/etc/file") >= 100, "a look-up was not confirmed")
        expect_equal(total(members, LEASES), 0, "range leases")


@test(limit=120)
def every_name_is_confirmed_without_the_kernel_cache(base):
    expect_no_leases(base, cluster.members_of(base, 1), "kernel_cache=off")


@test(limit=120)
def every_name_is_confirmed_if_a_member_has_no_read_leases(base):
    members = cluster.members_of(base, 2)
    members[1].arguments = [*members[1].arguments, "--read-leases=false"]
    expect_no_leases(base, members)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    rig.need_fuse()
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
