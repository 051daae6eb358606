#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real remote_cache" tier=ci seconds=900 release=timing
"""`keelfs mount` with consistency=available and cache_dir= (docs/operations/OUTAGES.md, docs/guides/REMOTE.md)."""

import contextlib
import fcntl
import functools
import os
import random
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

from harness import calls, cluster, commands, disks, remote, rig, tap
from harness.inotify import Watcher
from harness.member import standalone
from harness.ports import free_ports
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

LONG = "/".join(["x" * 200] * 3)  # longer than a key of LMDB
NGINX_CONF = """daemon off; pid {0}/nginx.pid; error_log {0}/nginx.log; events {{}}
http {{ client_body_temp_path {0}/temp; proxy_temp_path {0}/temp; fastcgi_temp_path {0}/temp; uwsgi_temp_path {0}/temp;
scgi_temp_path {0}/temp; access_log off; server {{ listen 127.0.0.1:{1}; return 200 "{2}"; }} }}
"""


def health(mount):
    return calls.read(mount.root + "/.keelfs/health").decode()


def wait_stale(mount, is_stale=True):
    tap.wait_until(lambda: ("stale since " in health(mount)) == is_stale, 30, "stale: %s" % is_stale)


def tree(root):
    return {os.path.relpath(os.path.join(where, name), root): calls.read(os.path.join(where, name))
            for where, _, names in os.walk(root) for name in names}


class CachedMount(contextlib.ExitStack):
    """One server, and a mount of /app/ with a cache."""

    def __init__(self, base, kind="keelfs", binary=None, options="", cache=None):
        super().__init__()
        self.base, self.login = base, []
        self.cache = cache or base + "/var/cache"
        self.file = self.cache + "/cache.mdb"
        self.server = standalone(base=base, kind=kind, arguments=["--bcrypt-cost", "4"], binary=binary)
        self.callback(self.server.close)
        self.server.start()
        self.options = "prefix=/app/,cache_dir=%s,%s,%s" % (self.cache, rig.PATIENT, options)
        self.mount = Remote(base, self.server.endpoint, mount_options=self.options)
        self.root = self.mount.root
        self.callback(self.mount.close)

    def __exit__(self, kind, *more):
        if kind is not None and os.path.exists(self.mount.log):
            tap.note(self.mount.output()[-2000:])
        return super().__exit__(kind, *more)

    def run(self, *lines):
        for line in lines:
            commands.output(self.server, *self.login, *line.split())

    def reboot_offline(self):
        self.mount.kill()
        self.server.kill()
        self.mount.start()

    def expect_no_start(self, message, *words):
        """The mount exits, and does not leave an empty tree."""
        done = remote.run("mount", "--patience=100ms", "-o", self.options, *self.mount.arguments,
                          *(words or [self.server.endpoint]), self.root)
        expect(done.returncode != 0 and message in done.stderr, "%d: %s" % (done.returncode, done.stderr))
        expect_equal(rig.mounts_at(self.root), [])


def three_members(base):
    group = cluster.Cluster(base, options=cluster.PATIENT).serve_clients()
    return group, [member.endpoint for member in group.members]


def starts_from_the_cache_and_catches_up(site):
    site.run("put /app/d/changed 1", "put /app/gone 1", "put /app/early 1", "put /other 1")
    site.mount.start()
    expect_equal(os.stat(site.cache).st_mode & 0o777, 0o700)
    site.run("put /app/unread value", "del /app/early", "put /app/" + LONG + " v")
    large = random.Random(1).randbytes(600_000)
    calls.put(site.root + "/large", large)
    with open(site.root + "/large", "ab") as f:
        f.write(b"tail")
    site.reboot_offline()
    state = {"d/changed": b"1", "gone": b"1", "unread": b"value", "large": large + b"tail", LONG: b"v"}
    expect(tree(site.root) == state, "the cached tree")
    present = "%s/.keelfs/at/%d" % (site.root, calls.revision(site.root))
    expect(calls.read(present + "/large") == state["large"], "the large file at the cached revision")
    wait_stale(site.mount)
    expect(int(calls.attribute(site.root, "stale_since")) > 0, "the attribute")
    expect_equal(calls.errno_of(calls.put, site.root + "/new", b""), "EROFS")

    watcher = Watcher()
    watcher.add(site.root)
    watcher.add(site.root + "/d")
    os.kill(site.mount.pid, signal.SIGSTOP)
    site.server.start()
    site.run("put /app/d/changed 2", "del /app/gone", "put /app/new 3", "put /other 2", "put /other 3", "compaction 13")
    os.kill(site.mount.pid, signal.SIGCONT)
    for name in ("changed", "gone", "new"):
        expect(watcher.until(lambda e, name=name: e.name == name, 30), "an event for %s: %s" % (name, watcher.seen))
    expect_equal({e.name for e in watcher.seen} - {"", "changed", "gone", "new"}, set(), "other events")
    wait_stale(site.mount, False)
    calls.put(site.root + "/own", b"4")
    site.reboot_offline()
    del state["gone"]
    expect(tree(site.root) == {**state, "d/changed": b"2", "new": b"3", "own": b"4"}, "the tree after the gap")
    expect_equal(remote.end(site.mount), 0)


@test(limit=120)
def a_mount_starts_from_its_cache_and_catches_up_after_a_compaction(base):
    with CachedMount(base) as site:
        starts_from_the_cache_and_catches_up(site)


@test(limit=120, soak="the same in another mode")
def a_serializable_mount_starts_from_its_cache(base):
    with CachedMount(base, options="consistency=serializable") as site:
        site.run("put /app/f 1")
        site.mount.start()
        site.reboot_offline()
        expect_equal(tree(site.root), {"f": b"1"})
        wait_stale(site.mount)


@test(limit=120, soak="the same with another server")
def the_cache_works_with_stock_etcd(base):
    rig.need_program("etcd")
    with CachedMount(base, kind="etcd") as site:
        starts_from_the_cache_and_catches_up(site)


@test(limit=120, soak="waits until a lost quorum is noticed")
def an_available_mount_is_stale_while_its_member_has_no_quorum(base):
    group, endpoints = three_members(base)
    with group, contextlib.closing(Remote(base, endpoints[0], mount_options="consistency=available")) as mount:
        mount.start()
        cluster.retry(calls.put, mount.root + "/lock", b"")
        calls.put(group.members[1].root + "/unread", b"value")
        os.stat(mount.root + "/unread")
        held = os.open(mount.root + "/lock", os.O_RDONLY)
        for member in group.members[1:]:
            member.kill()
        expect_equal(calls.read(mount.root + "/unread"), b"value", "a read that began before the loss was noticed")
        wait_stale(mount)
        began = tap.clock()
        expect_equal(tree(mount.root), {"lock": b"", "unread": b"value"})
        expect_equal(calls.errno_of(os.mkdir, mount.root + "/d"), "EROFS")
        os.statvfs(mount.root)
        tap.expect_timely(tap.clock() - began < 1, "stale calls waited")
        expect_equal(calls.errno_of(fcntl.flock, held, fcntl.LOCK_EX | fcntl.LOCK_NB), "ETIMEDOUT")
        group.start(group.members[1:])
        wait_stale(mount, False)
        calls.put(mount.root + "/writable", b"")
        cluster.retry(fcntl.flock, held, fcntl.LOCK_EX | fcntl.LOCK_NB)
        os.close(held)


@test(limit=120, soak="waits for timeouts")
def endpoints_that_hang_do_not_delay_the_start(base):
    with CachedMount(base) as site, contextlib.ExitStack() as stack:
        site.run("put /app/f 1")
        site.mount.start()
        site.mount.kill()
        os.kill(site.server.pid, signal.SIGSTOP)
        for _ in range(4):
            site.mount.endpoints += ",127.0.0.1:%d" % stack.enter_context(
                socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        began = tap.clock()
        took = site.mount.start()
        expect_equal(calls.read(site.root + "/f"), b"1")
        tap.note("mounted after %.1f s, read after %.1f s" % (took, tap.clock() - began))
        tap.expect_timely(took < 2.5 and tap.clock() - began < 7, "the start waited for the endpoints")


@test(limit=120)
def a_refused_user_loses_the_cache(base):
    with CachedMount(base) as site:
        site.run("put /app/f 1", "user add root:r", "role add root", "user grant-role root root", "user add app:a",
                 "role add app", "user grant-role app app", "role grant-permission app read /app/ --prefix",
                 "auth enable")
        site.login, site.mount.arguments = ["--user", "root:r"], ["--user", "app:a"]
        site.mount.start()
        site.run("role revoke-permission app /app/ --prefix")
        expect_equal(calls.errno_of(calls.read, site.root + "/f"), "EACCES")
        tap.wait_until(lambda: not os.path.exists(site.file), 30, "the erasure of the cache")
        health = site.root + "/.keelfs/health"
        tap.wait_until(lambda: b"denies this mount access" in calls.read(health), 30, "the denial in the health file")
        site.run("role grant-permission app read /app/ --prefix")
        tap.wait_until(lambda: os.path.exists(site.file), 30, "a new cache")
        tap.wait_until(lambda: calls.read(health) == b"ok\n", 30, "a healthy mount")
        expect_equal(remote.end(site.mount), 0)

        site.run("user delete app", "user add app:changed")
        site.mount.spawn()
        tap.wait_until(lambda: not os.path.exists(site.file), 30, "the erasure after a changed password")


@test(limit=120)
def a_cache_that_is_damaged_or_foreign_is_discarded(base):
    rig.allow_crashes("keelfs-cache")
    with CachedMount(base) as site:
        site.mount.start()
        state = {"f%d" % n: bytes([n]) * 300 * n for n in range(20)}
        for name, value in state.items():
            calls.put(site.root + "/" + name, value)
        remote.end(site.mount)
        site.server.kill()
        good = calls.read(site.file)
        for damaged in (b"", good[:100], good[:8192], good.replace(b"\7" * 50, b"\6" * 50)):
            calls.put(site.file, damaged)
            site.expect_no_start("discarded the cache")
            expect_equal(os.listdir(site.cache), [])
        site.expect_no_start("the cluster does not answer")
        for message, words in (("a different user", ["--user=u:p", site.server.endpoint]),
                               ("different endpoints", ["127.0.0.1:%d" % free_ports(1)[0]])):
            calls.put(site.file, good)
            site.expect_no_start(message, *words)

        chance = random.Random(tap.SEED)
        site.mount.arguments = ["--patience=100ms"]
        for _ in range(150 if tap.SOAK else 0):
            damaged = bytearray(good)
            for page in chance.sample(range(len(good) // 4096), 2):
                damaged[page * 4096 + chance.randrange(chance.choice((24, 160, 4096)))] ^= 1 << chance.randrange(8)
            calls.put(site.file, damaged)
            site.mount.spawn()
            tap.wait_until(lambda: site.mount.is_ready() or not site.mount.alive(), 30, "a start or an exit")
            if site.mount.is_ready():
                expect(tree(site.root) == state, "a damaged cache was believed")
                expect_equal(remote.end(site.mount), 0)
            else:
                expect_equal((site.mount.reap(), "discarded" in site.mount.output()), (1, True))


@test(limit=120)
def a_cache_that_cannot_follow_is_erased_and_rebuilt(base):
    rig.allow_crashes("keelfs-cache")
    with CachedMount(base, options="cache_max=100K") as site:
        site.mount.start()
        calls.put(site.root + "/f", b"1")
        calls.put(site.root + "/large", b"x" * 200_000)
        expect(not os.path.exists(site.file) and "cache_max" in health(site.mount), health(site.mount))
        site.run("put /app/unread 2")
        os.unlink(site.root + "/large")
        os.truncate(site.file, 8192)
        calls.put(site.root + "/f", b"3")
        expect("cannot write to cache_dir" in site.mount.output(), "a warning")
        tap.wait_until(lambda: "writing to cache_dir works again" in site.mount.output(), 30, "a new cache")
        site.reboot_offline()
        expect_equal(tree(site.root), {"f": b"3", "unread": b"2"})


@test(limit=180, soak="needs a loop device")
def a_full_disk_or_a_power_cut_never_shows_an_older_state(base):
    rig.need_root("loop devices")
    with contextlib.closing(disks.Disk(base, megabytes=32)) as disk, CachedMount(base, cache=disk.path + "/cache") as site:
        site.mount.start()
        calls.put(site.root + "/f", b"1")
        disk.fill(0)
        calls.put(site.root + "/f", b"2" * 1_000_000)
        expect("cannot write to cache_dir" in health(site.mount), health(site.mount))
        disk.make_room()
        tap.wait_until(lambda: "cache_dir" not in health(site.mount), 60, "a new cache")
        calls.put(site.root + "/f", b"3")
        disk.power_cut()
        site.mount.kill()
        tap.wait_until(lambda: subprocess.run(["flock", "-n", site.cache, "true"]).returncode != 1, 30, "the writer")
        disk.power_back()
        site.reboot_offline()
        expect_equal(tree(site.root), {"f": b"3"})


@test(limit=120)
def a_restore_replaces_the_cache(base):
    with CachedMount(base) as site:
        site.run("put /app/f old")
        site.server.stop()
        shutil.copytree(site.server.data, base + "/backup")
        site.server.start()
        site.run("put /app/f lost", "put /app/lost 1")
        site.mount.start()
        site.reboot_offline()
        shutil.rmtree(site.server.data)
        os.rename(base + "/backup", site.server.data)
        os.kill(site.mount.pid, signal.SIGSTOP)
        site.server.start()
        site.run("put /app/f anew", "put /app/made 1")  # the same revisions
        os.kill(site.mount.pid, signal.SIGCONT)
        tap.wait_until(lambda: "cannot fetch the changes" in site.mount.output(), 30, "the restore to be noticed")
        site.reboot_offline()
        expect_equal(tree(site.root), {"f": b"anew", "made": b"1"})


@test(limit=120)
def a_restore_is_noticed_although_revision_size_and_checksum_are_equal(base):
    lost, anew = "vrsvxkqp", "edknxurb"  # with the same CRC-32C
    with CachedMount(base) as site:
        site.run("put /app/f old")
        site.server.stop()
        shutil.copytree(site.server.data, base + "/backup")
        site.server.start()
        site.run("put /app/f " + lost)
        site.mount.start()
        site.reboot_offline()
        shutil.rmtree(site.server.data)
        os.rename(base + "/backup", site.server.data)
        os.kill(site.mount.pid, signal.SIGSTOP)
        site.server.start()
        site.run("put /app/f " + anew)
        os.kill(site.mount.pid, signal.SIGCONT)
        wait_stale(site.mount, False)
        tap.wait_until(lambda: tree(site.root) == {"f": anew.encode()}, 10, "the value after the restore")


@test(limit=180, soak="many restarts")
def a_crash_leaves_one_revision_that_is_not_older_than_any_shown(base):
    group, endpoints = three_members(base)
    closed = "127.0.0.1:%d" % free_ports(1)[0]
    mount = Remote(base, "", mount_options="cache_dir=%s/cache,%s" % (base, rig.PATIENT))
    with group, contextlib.closing(mount):
        own, chance = group.members[0].root, random.Random(tap.SEED)
        calls.put(own + "/0", b"0")
        writer = subprocess.Popen(["perl", "-e", "for ($n = 0; rename $n, $n + 1; $n++) {}"], cwd=own,
                                  preexec_fn=rig.die_with_parent)
        try:
            for _ in range(20):
                mount.endpoints = endpoints[1] + "," + closed
                mount.start()
                for _ in range(chance.randrange(1, 20)):
                    shown = max(map(int, os.listdir(mount.root)), default=0)
                mount.kill()
                mount.endpoints = closed
                mount.start()
                (name, value), = tree(mount.root).items()
                expect(int(name) >= shown and value == b"0", "%s after %d was shown" % (name, shown))
                mount.kill()
            expect(shown > 0, "the writer made no progress")
        finally:
            writer.kill()
            writer.wait()


def make_certificate(base, name, subject, *more):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=" + subject, "-keyout", name + ".key", "-out", name + ".crt", "-addext",
                    "subjectAltName=IP:127.0.0.1", *more], cwd=base, check=True, capture_output=True)


@test(limit=120, needs=("openssl",))
def an_untrusted_server_does_not_erase_the_cache(base):
    make_certificate(base, "server", "server")
    shutil.copy(base + "/server.crt", base + "/ca.crt")
    server = standalone(base=base, scheme="https",
                        arguments=["--cert-file", base + "/server.crt", "--key-file", base + "/server.key"])
    mount = Remote(base, server.endpoint, mount_options="cache_dir=%s/cache,%s" % (base, rig.PATIENT),
                   arguments=["--cacert", base + "/ca.crt"])
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        mount.start()
        calls.put(mount.root + "/f", b"1")
        server.kill()
        make_certificate(base, "server", "impostor")
        server.start()
        tap.wait_until(lambda: calls.errno_of(calls.read, mount.root + "/f") == "EACCES", 30, "the refusal")
        expect("stale" not in health(mount), health(mount))
        server.kill()
        wait_stale(mount)
        expect_equal(tree(mount.root), {"f": b"1"}, "when that server is gone")
        mount.kill()
        server.start()
        mount.spawn()
        tap.wait_until(lambda: "refused the server's certificate" in mount.output(), 30, "the cause")
        mount.kill()
        server.kill()
        mount.start()
        expect_equal(tree(mount.root), {"f": b"1"}, "after a restart")


@test(limit=120)
def a_stale_mount_does_not_wait_for_locks(base):
    """With this timeout, a call that waits exceeds the limit of the test."""
    with CachedMount(base, options="timeout=600s") as site:
        site.run("put /app/f 1")
        site.mount.start()
        site.server.kill()
        wait_stale(site.mount)
        expect_equal(calls.errno_of(calls.read, site.root + "/.keelfs/locks"), "ETIMEDOUT")
        with open(site.root + "/f", "rb") as f:
            expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB), "ETIMEDOUT")


@test(limit=120, soak="waits for timeouts")
def endpoints_that_hang_do_not_make_a_mount_stale(base):
    group, endpoints = three_members(base)
    with group, contextlib.ExitStack() as stack:
        def hung():
            return "127.0.0.1:%d" % stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        listed = ",".join(",".join((endpoint, hung(), hung())) for endpoint in endpoints)
        mount = stack.enter_context(contextlib.closing(Remote(base, listed, mount_options="consistency=available")))
        mount.start()
        cluster.retry(calls.put, mount.root + "/f", b"1")
        used = group.members[endpoints.index(mount.output().split("connected to ")[-1].split()[0])]
        used.freeze()
        stack.callback(used.thaw)
        cluster.retry(calls.put, group.others(used)[0].root + "/f", b"2")
        expect_equal(calls.read(mount.root + "/f"), b"2")
        expect("unreachable" not in mount.output(), mount.output())


@test(limit=120, soak="waits for many attempts to connect")
def an_outage_is_logged_once(base):
    group, endpoints = three_members(base)
    with group, contextlib.closing(Remote(base, ",".join(endpoints), mount_options="consistency=available")) as mount:
        mount.start()
        cluster.retry(calls.put, mount.root + "/f", b"1")
        for member in group.members[1:]:
            member.kill()
        wait_stale(mount)
        time.sleep(5)
        before = mount.output()
        time.sleep(15)
        lines = mount.output()[len(before):].splitlines()
        expect(len(lines) <= 3, "%d more lines: %s" % (len(lines), lines))
        before = mount.output()
        group.members[1].spawn()
        wait_stale(mount, False)
        tap.wait_until(lambda: "connected to " in mount.output()[len(before):], 30, "the recovery in the log")


@test(limit=120, soak="makes certificates")
def the_cache_belongs_to_the_subject_of_the_certificate(base):
    make = functools.partial(make_certificate, base)
    signed = ("-CA", "ca.crt", "-CAkey", "ca.key")
    make("ca", "ca")
    make("server", "server", *signed)
    make("client", "web", *signed)
    server = standalone(base=base, scheme="https", arguments=[
        "--cert-file", base + "/server.crt", "--key-file", base + "/server.key", "--trusted-ca-file", base + "/ca.crt",
        "--client-cert-auth"])
    mount = Remote(base, server.endpoint, mount_options="cache_dir=%s/cache,%s" % (base, rig.PATIENT), arguments=[
        "--cacert", base + "/ca.crt", "--cert", base + "/client.crt", "--key", base + "/client.key"])
    file = base + "/cache/cache.mdb"
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        mount.start()
        calls.put(mount.root + "/f", b"1")
        mount.kill()
        server.kill()
        make("client", "web", *signed)
        mount.start()
        expect_equal(tree(mount.root), {"f": b"1"}, "with a renewed certificate")
        saved = calls.read(file)
        make("client", "web")
        server.start()
        tap.wait_until(lambda: not os.path.exists(file), 30, "the erasure after a refused certificate")
        expect("stale" not in health(mount), health(mount))
        mount.kill()
        server.kill()
        calls.put(file, saved)
        make("client", "other", *signed)
        mount.spawn()
        tap.wait_until(lambda: "a different user" in mount.output(), 30, "a discarded cache")


@test(limit=60, soak="waits for the lock")
def unusable_cache_options_are_refused(base):
    with CachedMount(base) as site:
        site.mount.start()
        os.mkdir(base + "/second")
        os.makedirs(base + "/shared/other")
        for options, message in ((site.options, "in use by another mount"), ("cache_dir=", "takes the path of a directory"),
                                 ("cache_dir=shared", "mode 0700"), ("cache_dir=c,cache_max=1X", "takes a size"),
                                 ("cache_dir=c,consistency=linearizable", "use consistency=available")):
            done = remote.run("mount", "-o", options, site.server.endpoint, "second", cwd=base)
            expect(done.returncode != 0 and message in done.stderr, done.stderr)


@test(limit=180, soak="needs nginx")
def nginx_starts_from_the_cache_while_all_members_are_down(base):
    rig.need_program("nginx", "inotifywait")
    group, endpoints = three_members(base)
    port, root, began = free_ports(1)[0], base + "/etc-nginx", time.monotonic()
    os.mkdir(root)
    os.symlink(rig.keelfs(), base + "/mount.fuse.keelfs")
    options = "_netdev,prefix=/nginx/,consistency=available,cache_dir=%s/cache" % base

    def say(text):
        tap.note("[%5.1f s] %s" % (time.monotonic() - began, text.replace(base, "").strip()))

    def boot():
        say("web$ mount.fuse.keelfs %s %s -o %s" % (",".join(endpoints), root, options))
        subprocess.run([base + "/mount.fuse.keelfs", ",".join(endpoints), root, "-o", options], check=True)

    def configure(text):
        calls.put(group.members[0].root + "/nginx/nginx.conf", NGINX_CONF.format(base, port, text).encode())
        say("n1: nginx/nginx.conf now returns '%s'" % text)

    def expect_page(text):
        def is_served():
            with contextlib.suppress(OSError), urllib.request.urlopen("http://127.0.0.1:%d/" % port) as page:
                return page.read().decode() == text
        tap.wait_until(is_served, 30, text)
        say("web: GET / -> " + text)

    def start(*words, **more):
        say("web$ " + " ".join(words))
        process = subprocess.Popen(words, text=True, preexec_fn=rig.die_with_parent, **more)
        stack.callback(process.wait)
        stack.callback(process.terminate)
        return process

    with group, contextlib.ExitStack() as stack:
        stack.callback(rig.unmount, root)
        os.mkdir(group.members[0].root + "/nginx")
        configure("version 1")
        boot()
        for member in group.members:
            member.kill()
        say("all three members are killed")
        rig.unmount(root)
        say("web reboots: the mount ends, and the directory has %s" % os.listdir(root))
        boot()
        nginx = start("nginx", "-e", base + "/nginx.log", "-c", root + "/nginx.conf")
        expect_page("version 1")
        say("web: .keelfs/health: " + calls.read(root + "/.keelfs/health").decode())
        expect_equal(calls.errno_of(calls.put, root + "/nginx.conf", b""), "EROFS")
        say("web: a write fails with EROFS")
        watcher = start("inotifywait", "-e", "close_write", root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        while "established" not in watcher.stdout.readline():
            expect_equal(watcher.poll(), None, "inotifywait ended")
        group.start()
        say("the cluster is back")
        configure("version 2")
        event = watcher.stdout.readline()
        expect("nginx.conf" in event, event)
        say("web: the watcher prints '%s' and reloads nginx" % event.strip())
        nginx.send_signal(signal.SIGHUP)
        expect_page("version 2")
        tap.wait_until(lambda: int(calls.attribute(root, "stale_since")) == 0, 30, "the end of the staleness")
        say("web: .keelfs/health: " + calls.read(root + "/.keelfs/health").decode())


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
