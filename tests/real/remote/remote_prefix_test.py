#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real remote_prefix" tier=ci seconds=600
"""`keelfs mount`: the permissions and the bytes that a mount needs, large files, and other versions."""

import contextlib
import fcntl
import json
import os
import random
import re
import socket
import struct
import subprocess
import threading
import time

from harness import calls, commands, metrics, remote, rig, tap
from harness.inotify import Watcher
from harness.member import standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

APP = ["--user", "app:a"]
PREFIX = "prefix=/app/," + rig.PATIENT


class PrefixMounts(contextlib.ExitStack):
    """A server and its remote mounts.  A keelfs server has a mount of its own, at `own`."""

    def __init__(self, base, kind="keelfs", binary=None, arguments=()):
        super().__init__()
        self.own = os.path.join(base, "own")
        os.makedirs(self.own)
        mounts = ["--mount", self.own, "--mount-options", rig.PATIENT] if kind == "keelfs" else []
        self.server = standalone(base=base, kind=kind, arguments=["--bcrypt-cost", "4", *mounts, *arguments], binary=binary)
        self.server.start()
        self.callback(self.server.close)
        self.callback(self.server.stop)
        self.login = []
        self.metrics_bytes = 0

    def run(self, *words):
        return commands.output(self.server, *self.login, *words)

    def add_users(self):
        """app may read and write /app/."""
        for line in ("user add root:r", "role add root", "user grant-role root root", "user add app:a", "role add app",
                     "user grant-role app app", "role grant-permission app readwrite /app/ --prefix", "auth enable"):
            self.run(*line.split())
        self.login = ["--user", "root:r"]

    def mount(self, name="m", options=PREFIX, arguments=(), binary=None):
        mount = Remote(self.server.base, self.server.endpoint, name, options, arguments)
        mount.binary = binary
        mount.start()
        self.callback(lambda: expect_equal(remote.end(mount), 0, "exit status of " + name))
        return mount.root

    def metrics(self):
        text = metrics.page(self.server.endpoint)
        self.metrics_bytes += len(text)
        return text

    def fetches(self):
        """The number of requests for a single value or a listing."""
        return sum(int(line.split()[-1]) for line in self.metrics().splitlines()
                   if line.startswith("grpc_server_started_total") and '"keelfspb.Mount"' in line and '"Range"' in line)

    def traffic(self):
        """The bytes that the server has received from clients and sent to them."""
        text = self.metrics()
        total = sum(int(n) for n in re.findall(r"^etcd_network_client_grpc_\w+_bytes_total (\d+)", text, re.M))
        return total - (self.metrics_bytes - len(text))  # earlier pages count too

    @contextlib.contextmanager
    def costs_at_most(self, size, what):
        before = self.traffic()
        yield
        cost = self.traffic() - before
        expect(0 < cost <= size, "%s cost %d bytes" % (what, cost))


@contextlib.contextmanager
def locked(path):
    with open(path, "rb") as f:
        fcntl.flock(f, fcntl.LOCK_EX)
        yield f


def try_lock(path):
    with open(path, "rb") as f:
        return calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB)


def expect_exclusion(one, other):
    for holder, waiter in ((one, other), (other, one)):
        with locked(holder):
            expect_equal(try_lock(waiter), "EAGAIN", "a lock on %s while %s is locked" % (waiter, holder))


def append(path, more):
    with open(path, "ab") as f:
        f.write(more)


@test(limit=120)
def a_mount_is_sent_only_the_values_that_it_reads(base):
    value = random.Random(1).randbytes(1_000_000)
    with PrefixMounts(base) as site:
        for name in ("app", "other"):
            os.mkdir(site.own + "/" + name)
        root = site.mount()
        with site.costs_at_most(5000, "writes and locks elsewhere"):
            for number in range(100):
                calls.put("%s/other/%d" % (site.own, number), b"v")
                with locked("%s/other/%d" % (site.own, number)):
                    pass
            expect_equal(os.listdir(root), [])
        with site.costs_at_most(20_000, "a file that is not read"):
            calls.put(site.own + "/app/f", value)
            expect_equal(os.stat(root + "/f").st_size, len(value))
            past = "%s/.keelfs/at/%d" % (root, calls.revision(site.own))
            calls.put(site.own + "/other/0", b"later")
            expect_equal((os.listdir(past), os.stat(past + "/f").st_size), (["f"], len(value)), "the past")
            expect("1000000 bytes" in site.run("log", "/app/f"), "the size in the log")
        expect(calls.read(root + "/f") == value, "the value")
        with site.costs_at_most(50_000, "appends from both sides"):
            for writer, reader in ((site.own + "/app/f", root + "/f"), (root + "/f", site.own + "/app/f")) * 2:
                append(writer, b"line\n")
                value += b"line\n"
                expect(calls.read(reader) == value, "the value after an append")
            expect(calls.read(root + "/f") == value, "the writer's value")


def make_files(site, sizes):
    """Creates a file of each size in /app/, and returns their contents by name, in the order of the names."""
    values = {"/%03d" % number: random.Random(number).randbytes(size) for number, size in enumerate(sizes)}
    os.mkdir(site.own + "/app")
    for name, value in values.items():
        calls.put(site.own + "/app" + name, value)
    return values


def expect_files(root, values):
    for name, value in values.items():
        expect(calls.read(root + name) == value, "the value of " + name)


@test(limit=120)
def small_files_that_are_read_in_order_are_fetched_ahead(base):
    with PrefixMounts(base) as site:
        values = make_files(site, [1 + number * 997 % 4000 for number in range(200)])
        calls.put(site.own + "/secret", b"follows the prefix, and app may not read it")
        site.add_users()
        root = site.mount(arguments=APP)
        expect_files(root, {name: values[name] for name in list(values)[:100]})
        for name in ("/100", "/101"):  # at least one of them was fetched ahead
            site.run("put", "/app" + name, "new")
            values[name] = b"new"
        expect_files(root, values)
        expect(0 < site.fetches() <= 30, "%d values were fetched on demand" % site.fetches())


@test(limit=120)
def reading_ahead_skips_large_files_and_costs_little_when_it_fails(base):
    with PrefixMounts(base) as site:
        values = make_files(site, [16_000, 16_000, 16_000, 17_000] * 25)
        small = [name for name, value in values.items() if len(value) == 16_000]
        for what, names, factor in (("one", small[:1], 1.2), ("scattered", small[::5], 1.4), ("first", small[:20], 2),
                                    ("all", small, 1.15)):
            root = site.mount(what)
            with site.costs_at_most(factor * 16_000 * len(names) + 5000, what):
                expect_files(root, {name: values[name] for name in names})


@test(limit=120)
def a_listing_fetches_the_exact_times_of_its_directories_at_once(base):
    with PrefixMounts(base) as site:
        names = ["/%d" % number for number in range(8)]
        for name in names:  # the remaining keys do not show the time of the removal
            os.makedirs(site.own + "/app" + name + "/removed")
            os.rmdir(site.own + "/app" + name + "/removed")
        site.add_users()
        root = site.mount(arguments=APP)
        for _ in range(2):
            os.listdir(root)
            expect_equal(site.fetches(), 1, "listings that were requested")
        site.run("put", "/app/0/later", "v")
        for name in names:
            ours, theirs = os.stat(root + name), os.stat(site.own + "/app" + name)
            expect_equal((ours.st_mtime_ns, ours.st_ctime_ns), (theirs.st_mtime_ns, theirs.st_ctime_ns), name)


@test(limit=120)
def files_are_read_although_the_member_refuses_to_read_ahead(base):
    with PrefixMounts(base, arguments=["--max-txn-ops", "4"]) as site:
        values = make_files(site, [100] * 40)
        expect_files(site.mount(), values)


@test(limit=180)
def files_are_as_large_as_on_a_member(base):
    value = random.Random(2).randbytes(9_000_000)
    with PrefixMounts(base) as site:
        one, other = site.mount("one"), site.mount("other")
        calls.put(one + "/f", value)
        revision = calls.revision(site.own)
        for path in (other + "/f", site.own + "/app/f"):
            expect(calls.read(path) == value, "the value at " + path)
        edited = value[:5_000_000] + b"edit" + value[5_000_004:-7]
        calls.put(site.own + "/app/f", edited)
        expect(calls.read(other + "/f") == edited, "an edited value")
        expect(calls.read("%s/.keelfs/at/%d/f" % (other, revision)) == value, "the old value")
        expect_equal(calls.errno_of(os.truncate, one + "/f", (64 << 20) + 1), "EFBIG")


@test(limit=120, soak="the link takes 8 s")
def a_large_file_on_a_slow_link_outlasts_the_timeout(base):
    value = bytes(16_000_000)
    with PrefixMounts(base) as site, socket.create_server(("127.0.0.1", 0)) as listener:
        def pump(source, target):
            with contextlib.suppress(OSError):
                while data := source.recv(1 << 16):
                    target.sendall(data)
                    time.sleep(len(data) / 2e6)

        def relay():
            ends = listener.accept()[0], socket.create_connection(("127.0.0.1", site.server.port))
            threading.Thread(target=pump, args=ends, daemon=True).start()
            pump(*reversed(ends))
        threading.Thread(target=relay, daemon=True).start()
        calls.put(site.own + "/f", value)
        mount = Remote(base, "127.0.0.1:%d" % listener.getsockname()[1], mount_options="timeout=3s")
        mount.start()
        site.callback(remote.end, mount)
        expect(calls.read(mount.root + "/f") == value, "the value")


@test(limit=120)
def a_large_file_that_keeps_changing_can_be_read(base):
    size, is_over = 1_000_000, threading.Event()
    with PrefixMounts(base) as site:
        root = site.mount()
        calls.put(root + "/f", bytes(size))

        def rewrite():
            while not is_over.is_set():
                calls.put(site.own + "/app/f", random.randbytes(1) * size)
        writer = threading.Thread(target=rewrite)
        writer.start()
        try:
            for _ in range(20):
                value = calls.read(root + "/f")
                expect(value == value[:1] * size, "a value that was never written")
        finally:
            is_over.set()
            writer.join()


@test(limit=120)
def a_user_of_one_prefix_shares_locks_with_a_member(base):
    with PrefixMounts(base) as site:
        site.run("put", "/app/f", "1")
        site.run("put", "/secret/name", "1")
        site.add_users()
        root = site.mount(arguments=APP)
        with locked(site.own + "/app/f"):
            expect(calls.read(root + "/.keelfs/locks").endswith(b"f\n"), "the list of locks")
        expect_exclusion(root + "/f", site.own + "/app/f")
        with locked(root + "/f"):
            calls.put(root + "/f", b"fenced")
        expect_equal(calls.read(site.own + "/app/f"), b"fenced")
        with locked(site.own + "/secret/name"):  # its record keeps this name
            os.rename(site.own + "/secret/name", site.own + "/app/moved")
            expect_equal(try_lock(root + "/moved"), "EAGAIN", "a lock on a file that was moved in")


@test()
def each_holder_of_a_lock_is_listed_under_its_own_machine(base):
    host, pid = socket.gethostname(), os.getpid()
    with PrefixMounts(base) as site:
        for name in "far", "near":
            site.run("put", "/app/" + name, "1")
        root, other = site.mount(), site.mount("other")

        def listed(mount):
            lines = calls.read(mount + "/.keelfs/locks").decode().splitlines()
            return {os.path.basename(line.split()[-1]): line.split()[4] for line in lines}

        def claims():
            return [(c["name"], c["kind"], c["state"], c["machine"], c.get("pid"))
                    for c in json.loads(site.run("locks", "-w", "json"))["locks"]]

        expect_equal(claims(), [])
        for count in 1, 2:
            locker = subprocess.Popen([rig.keelfs(), "--endpoints", site.server.endpoint, "lock", "--ttl=60", "queue"],
                                      stdout=subprocess.DEVNULL)
            site.callback(locker.wait)
            site.callback(locker.kill)
            tap.wait_until(lambda: len(claims()) == count, 20, "the request for the lock")
        with locked(root + "/far"), locked(site.own + "/app/near"):
            for mount, far in (site.own, host), (root, host), (other, "-"):
                tap.wait_until(lambda: listed(mount) == {"far": far, "near": "s1"}, 20, "the list of " + mount)
            expect_equal(claims(), [("/app/far", "flock", "holds", host, pid), ("/app/near", "flock", "holds", "s1", pid),
                                    ("queue", "lock", "holds", host, None), ("queue", "lock", "waits", host, None)])
            site.add_users()
            confined = remote.run("--endpoints", site.server.endpoint, *APP, "locks", "-w", "json", check=True)
            expect_equal([c["name"] for c in json.loads(confined.stdout)["locks"]], ["/app/far", "/app/near"], "a user's locks")
            expect("are left out" in confined.stderr, confined)
            site.run("auth", "disable")

            def names():
                return [(c["name"], "former_name" in c) for c in json.loads(site.run("locks", "-w", "json"))["locks"]][:2]

            os.rename(site.own + "/app/far", site.own + "/app/far.1")
            site.run("put", "/app/far", "another file")
            os.rename(site.own + "/app/near", site.own + "/moved")
            expect_equal(names(), [("/app/far.1", False), ("/moved", False)], "after the renames")
            os.unlink(site.own + "/moved")
            expect_equal(names(), [("/app/far.1", False), ("/app/near", True)], "after the removal")


@test(limit=120)
def a_read_only_user_s_locks_are_slowed_and_limited_but_kept(base):
    with PrefixMounts(base) as site:
        site.run("put", "/app/f", "1")
        site.add_users()
        site.run("role", "grant-permission", "app", "read", "/app/", "--prefix")
        with open(site.mount(arguments=APP) + "/f", "rb") as mine, open(site.own + "/app/f", "r+b") as theirs:
            count = 0
            while count < 3000 and calls.errno_of(fcntl.lockf, mine, fcntl.LOCK_SH, 1, 2 * count) == "ok":
                count += 1
            expect(1000 < count < 2000, "%d ranges were locked" % count)  # 64 KiB
            expect_equal(calls.errno_of(fcntl.lockf, mine, fcntl.LOCK_SH, 1, 2 * count), "ENOLCK")
            expect_equal(calls.errno_of(fcntl.lockf, theirs, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 2 * count - 2), "EAGAIN")
            fcntl.lockf(theirs, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 1)
            fcntl.lockf(mine, fcntl.LOCK_UN)
            for _ in range(300):  # each costs a commit, and the large records have used up the burst
                fcntl.lockf(mine, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 0)
                fcntl.lockf(mine, fcntl.LOCK_UN)


def is_locked(path):
    """Whether F_GETLK finds a lock."""
    with open(path, "rb") as f:
        found = fcntl.fcntl(f, fcntl.F_OFD_GETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
    return struct.unpack_from("h", found)[0] != fcntl.F_UNLCK


@test(limit=120)
def a_mount_is_sent_only_the_locks_of_its_files(base):
    with PrefixMounts(base) as site, contextlib.ExitStack() as held:
        site.run("put", "/app/f", "1")
        os.mkdir(site.own + "/other")
        for number in range(100):
            calls.put("%s/other/%d" % (site.own, number), b"v")
        for number in range(50):
            held.enter_context(locked("%s/other/%d" % (site.own, number)))
        root = site.mount()
        with site.costs_at_most(5000, "a lock, and 100 locks elsewhere"), locked(root + "/f"):
            for number in range(50, 100):
                held.enter_context(locked("%s/other/%d" % (site.own, number)))
            expect_equal(os.listdir(root), ["f"])


@test(limit=120)
def locks_follow_a_file_across_the_prefix(base):
    with PrefixMounts(base) as site:
        for key in ("/app/out", "/app/removed", "/secret/tested", "/secret/waited"):
            site.run("put", key, "1")
        site.add_users()
        site.run("role", "grant-permission", "app", "read", "/app/", "--prefix")  # replaces readwrite
        root = site.mount(arguments=APP)
        with open(site.own + "/secret/tested", "r+b") as f:
            fcntl.lockf(f, fcntl.LOCK_EX)
            os.rename(site.own + "/secret/tested", site.own + "/app/tested")
            expect(is_locked(root + "/tested"), "a lock that was taken under another name")
        expect(not is_locked(root + "/tested"), "a lock that was released")
        with locked(site.own + "/secret/waited"):
            os.rename(site.own + "/secret/waited", site.own + "/app/waited")
            waiter = subprocess.Popen(["flock", root + "/waited", "true"])
            tap.wait_until(lambda: b"waits" in calls.read(site.own + "/.keelfs/locks"), 20, "the waiter")
        expect_equal(waiter.wait(60), 0, "the waiter's exit status")
        with locked(root + "/out") as f:
            os.rename(site.own + "/app/out", site.own + "/secret/in")
            expect_equal(try_lock(site.own + "/secret/in"), "EAGAIN", "a lock on a file that was moved out")
            fcntl.flock(f, fcntl.LOCK_UN)
            expect_equal(try_lock(site.own + "/secret/in"), "ok", "the same after the unlock")
        with open(root + "/removed", "rb") as f, open(site.own + "/app/removed", "rb") as other:
            os.unlink(site.own + "/app/removed")
            expect("removed" not in os.listdir(root), "the removal")
            fcntl.flock(f, fcntl.LOCK_EX)
            expect_equal(calls.errno_of(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN", "a removed file")


@test(limit=120)
def a_user_of_one_prefix_locks_an_unnamed_file(base):
    with PrefixMounts(base) as site:
        site.run("put", "/app/other", "1")
        site.add_users()
        root, second = site.mount(arguments=APP), site.mount("second", arguments=APP)
        for lock in (fcntl.flock, fcntl.lockf):
            name = "/" + lock.__name__
            fd = os.open(root, os.O_TMPFILE | os.O_RDWR, 0o600)
            with open(fd, "r+b", buffering=0) as f:
                lock(f, fcntl.LOCK_EX)
                f.write(b"value")
                os.link(f"/proc/self/fd/{fd}", root + name, src_dir_fd=fd)
                for there in (second, site.own + "/app"):
                    with open(there + name, "r+b") as other:
                        expect_equal(calls.errno_of(lock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN", there + name)
                lock(f, fcntl.LOCK_UN)
                with open(second + name, "r+b") as other:
                    lock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    expect_equal(other.read(), b"value")


@test(limit=120)
def a_user_of_one_prefix_locks_files_however_they_were_made(base):
    with PrefixMounts(base) as site:
        site.add_users()
        for name, options in (("m", PREFIX), ("plain", PREFIX + ",keys=plain")):
            root = site.mount(name, options, APP)
            site.run("put", "/app/%s-put" % name, "1")
            for made in ("-made", "-target", "-source"):
                calls.put("%s/%s%s" % (root, name, made), b"1")
            os.rename("%s/%s-source" % (root, name), "%s/%s-target" % (root, name))
            for made in ("-put", "-made", "-target"):
                expect_equal(try_lock("%s/%s%s" % (root, name, made)), "ok", name + made)


@test(limit=120)
def a_remote_mount_locks_in_a_full_store(base):
    with PrefixMounts(base, arguments=["--quota-backend-bytes", "1000000"]) as site:
        site.run("put", "/app/f", "1")
        root = site.mount()
        for size in (100_000, 1000, 1):
            number = 0
            while calls.errno_of(calls.put, "%s/%d-%d" % (site.own, size, number), bytes(size)) == "ok":
                number += 1
        expect_equal(calls.errno_of(calls.put, root + "/g", b"1"), "ENOSPC", "a write")
        expect_exclusion(root + "/f", site.own + "/app/f")


@test(limit=120)
def a_reconnection_reads_no_keys(base):
    with PrefixMounts(base) as site:
        os.mkdir(site.own + "/app")
        for number in range(200):
            calls.put("%s/app/%d" % (site.own, number), b"v")
        root = site.mount()
        for change in (("put", "/other", "x"), ("del", "/app/0")):
            site.run(*change)
            names = sorted(os.listdir(root))
            site.server.stop()
            site.server.start()
            site.metrics_bytes = 0
            calls.put(site.own + "/app/" + change[0], b"v")
            expect_equal(sorted(os.listdir(root)), sorted(names + [change[0]]))
            cost = site.traffic()
            expect(cost < 5000, "a reconnection after %s cost %d bytes" % (change[0], cost))


@test(limit=120)
def a_serializable_mount_has_exact_times_and_the_changed_values(base):
    with PrefixMounts(base) as site:
        for key in ("/app/d/a", "/app/d/b", "/app/listed/a", "/app/listed/b", "/app/read"):
            site.run("put", key, "old")
        for key in ("/app/d/b", "/app/listed/b"):
            site.run("del", key)
        root = site.mount(options=PREFIX + ",consistency=serializable")
        for name in ("/d", "/listed"):
            expect_equal(os.stat(root + name).st_mtime_ns, os.stat(site.own + "/app" + name).st_mtime_ns, name)
            os.listdir(root)
        expect_equal(calls.read(root + "/read"), b"old")
        site.run("put", "/app/e/changed", "new")
        tap.wait_until(lambda: "e" in os.listdir(root), 20, "the change")
        site.server.stop()
        expect_equal((calls.read(root + "/read"), calls.read(root + "/e/changed")), (b"old", b"new"))
        expect_equal(os.stat(root + "/e").st_mtime_ns, os.stat(root + "/e/changed").st_mtime_ns, "the estimate")


@test(limit=120)
def the_past_has_the_times_of_a_member(base):
    with PrefixMounts(base) as site:
        for value in "12":
            site.run("put", "/app/d/f", value)
            if value == "1":
                seconds, ns = divmod(os.stat(site.own + "/app/d/f").st_mtime_ns, 10 ** 9)
        site.add_users()
        root = site.mount(arguments=APP)
        at = "/.keelfs/at/%s.%09dZ" % (time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)), ns)
        expect_equal(calls.read(root + at + "/d/f"), b"1")
        expect_equal(calls.read(root + "/.keelfs/at/@-0s/d/f"), b"2")
        for path in ("/d", "/d/f"):
            expect_equal(os.stat(root + at + path).st_mtime_ns, os.stat(site.own + at + "/app" + path).st_mtime_ns, path)


def expect_prefix_is_enough(site):
    site.run("put", "/app/a", "1")
    site.add_users()
    root = site.mount(arguments=APP)
    watcher = Watcher()
    watcher.add(root)
    for words, names in ((("put", "/app/b", "2"), ["a", "b"]), (("del", "/app/a"), ["b"])):
        site.run(*words)
        site.run("put", "/other", "x")
        expect_equal(sorted(os.listdir(root)), names)
    expect(watcher.until(lambda e: (e.kind, e.name) == ("DELETE", "a"), 20), "no event among %r" % watcher.seen)
    calls.put(root + "/b", b"3")
    expect_equal(site.run("get", "/app/b", "--print-value-only"), "3\n")
    with open(root + "/b") as f:
        expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX), "EACCES", "a lock")


@test(limit=120, needs=["etcd"])
def a_user_of_one_prefix_mounts_stock_etcd(base):
    with PrefixMounts(base, kind="etcd") as site:
        expect_prefix_is_enough(site)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
