#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real noopen" tier=ci seconds=600
"""The mount option noopen (docs/reference/MOUNT-OPTIONS.md), on a member and on a remote mount."""

import contextlib
import ctypes
import functools
import itertools
import mmap
import os
import random
import shutil
import signal
import stat
import subprocess
import time

from harness import cached, calls, cluster, commands, handover, metrics, remote, rig, tap, waits
from harness.inotify import Watcher
from harness.member import Member, standalone
from harness.relay import Relay
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

NOBODY = 65534


class NoopenMount(contextlib.ExitStack):
    """A member with an ordinary mount `w`, and a noopen mount `r` of the member or of `keelfs mount`."""

    def __init__(self, base, kind, options="", consistency="serializable", round_trip_s=0):
        super().__init__()
        rig.need_root("noopen")
        os.chmod(base, 0o755)
        self.kind, self.consistency = kind, consistency
        is_linearizable = consistency == "linearizable"
        self.server = self.daemon = standalone(base="%s/%s-%s" % (base, kind, consistency))
        self.w, self.r = self.server.base + "/w", self.server.base + "/r"
        os.makedirs(self.w)
        os.makedirs(self.r)
        if kind == "member":
            self.server.mounts = [self.w, self.r]
            self.server.arguments += ["--mount-options", "noopen=%s%s,%s,%s" % (
                "linearizable:" * is_linearizable, self.r, rig.PATIENT, options)]
        else:
            self.server.mounts = [self.w]
            self.server.arguments += ["--mount-options", rig.PATIENT]
        self.callback(self.server.close)
        self.server.start()
        if kind == "remote":
            options += ",consistency=linearizable" * is_linearizable
            way = self.server
            if round_trip_s:
                way = self.relay = self.enter_context(contextlib.closing(Relay(self.server.port, round_trip_s)))
            self.daemon = Remote(self.server.base, way.endpoint, "r",
                                 "rw,noopen,%s,%s" % (rig.PATIENT, options))  # mount(8) passes rw
            self.callback(self.daemon.close)
            self.daemon.start()

    def __exit__(self, kind, *more):
        if kind is not None:
            tap.note("%s, %s: %s" % (self.kind, self.consistency, self.daemon.output()[-1500:]))
        return super().__exit__(kind, *more)

    def run(self, *words):
        commands.output(self.server, *words)

    def compact(self):
        self.run("compaction", "--physical", str(calls.revision(self.w)))

    def metric(self, name):
        """Of the noopen mount. On a member it is read through the other mount."""
        return metrics.of_mount(self.r, self.w if self.kind == "member" else self.r)[name]

    def settle(self):
        """Waits until the mount has received and replayed all changes."""
        revision = calls.revision(self.w)
        tap.wait_until(lambda: self.metric("revision") >= revision and self.metric("replays") == 0, 30, "the replays")

    def put(self, name, value):
        os.makedirs(os.path.dirname(self.w + "/" + name), exist_ok=True)
        calls.put(self.w + "/" + name, value)
        self.settle()


def on_sites(consistencies, body):
    @functools.wraps(body)
    def run(base):
        for consistency in consistencies:
            for kind in ("member", "remote"):
                with NoopenMount(base, kind, consistency=consistency) as site:
                    body(site)
    return run


on_both = functools.partial(on_sites, ("serializable",))
on_linearizable = functools.partial(on_sites, ("linearizable",))
on_all = functools.partial(on_sites, ("serializable", "linearizable"))


def tree(root):
    """What programs see: types, modes, sizes and contents."""
    found = {}
    for where, directories, files in os.walk(root):
        for name in directories + files:
            path = os.path.join(where, name)
            s = os.lstat(path)
            found[os.path.relpath(path, root)] = (
                s.st_mode, s.st_uid, None if stat.S_ISDIR(s.st_mode) else s.st_size,
                os.readlink(path) if stat.S_ISLNK(s.st_mode) else stat.S_ISREG(s.st_mode) and calls.read(path))
    return found


def as_nobody(call, *arguments):
    os.seteuid(NOBODY)
    try:
        return calls.errno_of(call, *arguments)
    finally:
        os.seteuid(0)


def drop_pages(fd):
    os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def wait_for(path, value):
    tap.wait_until(lambda: calls.read_or_none(path) == value, 30, "%s to be %s" % (path, tap.short(value)))


@test(limit=120)
@on_both
def unchanged_files_cost_no_request(site):
    site.put("a/b/f", b"x" * 256)
    site.put("a/empty", b"")
    site.put("a/large", b"y" * 1000000)
    os.symlink("b/f", site.w + "/a/link")
    site.settle()

    def use():
        expect_equal(os.stat(site.r + "/a/b/f").st_size, 256)
        expect_equal(calls.read(site.r + "/a/link"), b"x" * 256)
        expect_equal(calls.read(site.r + "/a/empty"), b"")
        expect_equal(len(calls.read(site.r + "/a/large")), 1000000)
        expect(os.access(site.r + "/a/b/f", os.R_OK), "access")
        expect_equal(sorted(os.listdir(site.r + "/a")), ["b", "empty", "large", "link"])
        expect_equal(os.listdir(site.r), ["a"])

    def requests(call):
        before = site.metric("requests_total")
        for _ in range(200):
            call()
        return site.metric("requests_total") - before

    for value in (b"changed", b"x" * 256):
        site.put("a/b/f", value)
        expect_equal(calls.read(site.r + "/a/b/f"), value)
    for _ in range(3):
        use()
    if site.kind == "member":
        expect_equal(requests(use), 0, "requests")
    else:  # reading the counter is a request there; any request would hang now
        os.kill(site.daemon.pid, signal.SIGSTOP)
        try:
            for _ in range(200):
                use()
        finally:
            os.kill(site.daemon.pid, signal.SIGCONT)
    began = time.monotonic()
    count = requests(lambda: expect(not os.path.exists(site.r + "/a/missing"), "a missing name"))
    expect(count <= 20 + time.monotonic() - began, "%d requests for a missing name" % count)
    site.put("a/missing", b"found")
    expect_equal(calls.read(site.r + "/a/missing"), b"found")


@test(limit=120)
@on_all
def open_files_and_mappings_keep_their_value(site):
    chance = random.Random(tap.SEED)
    for size, new_size in ((100, 5), (5000, 5000), (3000000, 4000001)):
        for read_first in (True, False):
            old, new = chance.randbytes(size), chance.randbytes(new_size)
            site.put("f", old)
            site.put("later", b"1")
            site.compact()  # as for most files, the revision that wrote the value is gone
            with open(site.r + "/f", "rb", buffering=0) as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as shared:
                if read_first:
                    expect(os.pread(f.fileno(), 10, 0) == old[:10], "the first bytes")
                site.put("f", new)
                expect(calls.read(site.r + "/f") == new, "the new value by name")
                tap.wait_until(lambda: site.metric("open_files_bytes") >= size + new_size, 30, "the old value in memory")
                os.rename(site.w + "/f", site.w + "/g")
                os.unlink(site.w + "/g")
                site.compact()
                site.settle()
                drop_pages(f.fileno())
                expect_equal(os.fstat(f.fileno()).st_size, size, "the size")
                expect(f.read() == old and shared[:] == old, "the old value of %d bytes" % size)
            tap.wait_until(lambda: site.metric("open_files_bytes") < 100000, 30, "the memory to be freed")


@test(limit=300, soak="writes 160 MB")
@on_both
def the_daemon_keeps_a_bounded_part_of_the_values(site):
    for n in range(20):
        site.put("f%d" % n, bytes([n]) * 4000000)
    files = [open(site.r + "/f%d" % n, "rb", buffering=0) for n in range(20)]
    for n, f in enumerate(files):
        expect(f.read() == bytes([n]) * 4000000, "file %d" % n)
    expect(site.metric("open_files_bytes") <= 65 << 20, "the values in memory")
    site.put("f0", b"new")
    drop_pages(files[0].fileno())
    expect(os.pread(files[0].fileno(), 5000000, 0) == bytes(4000000), "an evicted value that was replaced")
    for f in files:
        f.close()


@test(limit=120)
@on_all
def modes_hold_and_nothing_can_be_written(site):
    site.put("d/e/f", b"secret")
    path = site.r + "/d/e/f"
    for name, closed, opened in (("/d/e/f", 0o600, 0o644), ("/d/e", 0o700, 0o755), ("/d", 0o744, 0o755),
                                 ("", 0o700, 0o755)):
        for mode, outcome in ((opened, "ok"), (closed, "EACCES"), (opened, "ok")):
            os.chmod(site.w + name, mode)
            site.settle()
            expect_equal(calls.read(path), b"secret")
            expect_equal(as_nobody(calls.read, path), outcome, "a read with mode %o on '%s'" % (mode, name))
    os.chmod(site.w + "/d/e", 0o711)
    site.settle()
    expect_equal(os.listdir(site.r + "/d/e"), ["f"])
    expect_equal(as_nobody(os.listdir, site.r + "/d/e"), "EACCES")
    for call, *arguments in ((os.open, path, os.O_RDWR), (os.open, path, os.O_RDONLY | os.O_TRUNC), (os.unlink, path),
                             (os.truncate, path, 0), (os.chmod, path, 0), (os.mkdir, site.r + "/new"),
                             (os.setxattr, path, "user.a", b"1"), (os.rename, path, site.r + "/g")):
        expect_equal(calls.errno_of(call, *arguments), "EROFS", call.__name__)
    with open(path, "rb") as f:
        expect_equal(calls.errno_of(os.lockf, f.fileno(), os.F_TEST, 0), "ENOLCK")
        expect_equal(f.read(), b"secret")


@test(limit=120)
@on_all
def changes_raise_the_documented_events(site):
    def events(change):
        watcher.seen.clear()
        change()
        site.settle()
        watcher.seen += watcher._take()
        return [[repr(e) for e in watcher.seen if e.watch == label] for label in ("directory", "file")]

    site.put("d/other", b"")
    with contextlib.closing(Watcher()) as watcher:
        watcher.add(site.r + "/d", "directory")
        expect_equal(events(lambda: site.run("put", "/d/f", "1"))[0],
                     ["CREATE f", "OPEN f", "MODIFY f", "CLOSE_WRITE f"])
        expect_equal(events(lambda: site.run("put", "/d/f", "2"))[0], ["OPEN f", "MODIFY f", "CLOSE_WRITE f"])
        watcher.add(site.r + "/d/f", "file")
        expect_equal(events(lambda: os.chmod(site.w + "/d/f", 0o640)), [["ATTRIB f"], ["ATTRIB"]])
        expect_equal(events(lambda: site.run("put", "/d/f", "3")),
                     [["OPEN f", "MOVED_FROM %new", "MOVED_TO f", "MODIFY f", "CLOSE_WRITE f"],
                      ["OPEN", "ATTRIB", "MODIFY", "CLOSE_WRITE", "DELETE_SELF", "IGNORED"]])
        watcher.add(site.r + "/d/f", "file")
        expect_equal(events(lambda: os.rename(site.w + "/d/f", site.w + "/d/g")),
                     [["MOVED_FROM f", "MOVED_TO g"], ["MOVE_SELF"]])
        expect_equal(events(lambda: os.unlink(site.w + "/d/g")), [["DELETE g"], ["ATTRIB", "DELETE_SELF", "IGNORED"]])


@test(limit=120, needs=("inotifywait",))
@on_all
def inotifywait_and_tail_see_new_values(site):
    site.put("f", b"0\n")
    path, log = site.r + "/f", site.server.base + "/tail.out"
    for n, event in enumerate(("modify", "close_write"), 1):
        waiter = subprocess.Popen(["inotifywait", "-qq", "-e", event, path], preexec_fn=rig.die_with_parent)
        waits.for_inotify(waiter.pid)
        site.run("put", "/f", "%d\n" % n)
        expect_equal(tap.ended(waiter), 0, "inotifywait -e " + event)
        expect_equal(calls.read(path), b"%d\n" % n)
    with open(log, "wb") as out:
        tail = subprocess.Popen(["tail", "-F", "-s", "0.1", path], stdout=out, stderr=subprocess.DEVNULL,
                                preexec_fn=rig.die_with_parent)
    wait_for(log, b"2\n")
    site.run("put", "/f", "three\n")
    wait_for(log, b"2\nthree\n")
    site.run("put", "/f", "4\n")
    wait_for(log, b"2\nthree\n4\n")
    tail.kill()
    tail.wait()


@test(limit=120)
@on_all
def attributes_links_programs_and_odd_names_follow(site):
    site.put("f", b"1")
    shutil.copy("/bin/true", site.w + "/program")
    os.symlink("f", site.w + "/link")
    for value, target, program, status in ((b"1", "f", "/bin/true", 0), (b"2", "program", "/bin/false", 1)):
        os.setxattr(site.w + "/f", "user.a", value)
        os.symlink(target, site.w + "/new")
        os.rename(site.w + "/new", site.w + "/link")
        site.put("program", calls.read(program))
        expect_equal(os.getxattr(site.r + "/f", "user.a"), value)
        expect_equal(calls.attribute(site.r + "/f", "mod_revision"), calls.attribute(site.w + "/f", "mod_revision"))
        expect_equal(os.readlink(site.r + "/link"), target)
        expect_equal(subprocess.call([site.r + "/program"]), status)
    long = "/d/" + "x" * 600
    for words in (("put", "/d/a", "1"), ("put", "/d", "both"), ("put", "/f/below", "2"), ("put", long, "3"),
                  ("put", long + "y", "4"), ("put", "plain", "5"), ("put", "/link", "text"), ("put", "/d", "new"),
                  ("del", long), ("del", long + "y"), ("del", "/f/below")):
        site.run(*words)
        site.settle()
        waits.eventually(lambda: expect_equal(tree(site.r), tree(site.w), "the tree after %s" % tap.short(words, 40)))
    expect_equal(calls.read(site.r + "/.keelfs/revision"), b"%d\n" % calls.revision(site.w))
    expect_equal(sorted(os.listdir(site.r + "/.keelfs")),
                 ["health", "leader", "members", "metrics", "revision", "status"])


@test(limit=120)
@on_all
def a_paused_listing_has_each_remaining_name_once(site):
    names = ["%04d-%s" % (n, "x" * 60) for n in range(1200)]
    for first in range(0, len(names), 120):
        lines = "".join("put /d/%s v\n" % name for name in names[first:first + 120])
        done = remote.run("--endpoints", site.server.endpoint, "txn", input="\n" + lines + "\n\n")
        expect_equal(done.returncode, 0, done.stderr)
    site.settle()
    expect_equal(sorted(os.listdir(site.r + "/d")), names)
    with os.scandir(site.r + "/d") as paused:
        found = [next(paused).name for _ in range(10)]
        removed = set(names[::40])
        for name in removed:
            os.unlink(site.w + "/d/" + name)
        site.settle()
        expect_equal(set(os.listdir(site.r + "/d")), set(names) - removed)
        found += [entry.name for entry in paused]
    expect_equal(sorted(name for name in found if name not in removed), sorted(set(names) - removed))


def stress_value(number):
    """A value that names its own size."""
    return b"%07d\n" % number * random.Random(number).choice((1, 30, 700, 20000))


def read_until_stopped(root, seed, stop):
    chance = random.Random(seed)
    while not stop.value:
        path = "%s/%s/%s" % (root, chance.choice("abc"), chance.choice("012"))
        try:
            if chance.random() < 0.2:
                names = os.listdir(os.path.dirname(path))
                expect(len(set(names)) == len(names) and set(names) <= set("012"), "the names %s" % names)
            with open(path, "rb", buffering=0) as f:
                value = f.read(8)
                time.sleep(chance.choice((0, 0.002, 0.01)))
                if chance.random() < 0.5:
                    drop_pages(f.fileno())
                value += f.read()
                expect_equal(os.fstat(f.fileno()).st_size, len(value), "the size")
                expect(value == stress_value(int(value[:7])), "a mixture: " + tap.short(value))
        except FileNotFoundError:
            pass


@test(limit=300)
@on_all
def readers_concurrent_with_a_writer_see_whole_values_and_converge(site):
    chance, stop = random.Random(tap.SEED), ctypes.c_int.from_buffer(mmap.mmap(-1, 4))
    for name in "ab":
        os.mkdir(site.w + "/" + name)
    directories, spare = ["a", "b"], "c"
    site.settle()
    watcher, known = Watcher(), {}  # a program that rereads only the files that events name
    for name in directories:
        watcher.add(site.r + "/" + name, name)
    now = {name: name for name in directories}  # label -> present name
    readers = [calls.in_child(read_until_stopped, site.r, tap.SEED * 10 + n, stop) for n in range(3)]
    for number in range(1, 6001 if tap.SOAK else 241):
        one, other = ("%s/%s/%s" % (site.w, now[chance.choice("ab")], chance.choice("012")) for _ in range(2))
        what = chance.random()
        with contextlib.suppress(FileNotFoundError):
            if what < 0.65:
                calls.put(one, stress_value(number))
            elif what < 0.75:
                os.unlink(one)
            elif what < 0.87:
                os.rename(one, other)
            elif what < 0.91:
                calls.rename2(one, other, 2)  # RENAME_EXCHANGE
            elif what < 0.97:
                os.chmod(one, chance.choice((0o644, 0o600, 0o640)))
            else:
                label = chance.choice("ab")
                os.rename(site.w + "/" + now[label], site.w + "/" + spare)
                now[label], spare = spare, now[label]
        if number % 20 == 0:
            site.settle()
            expect_equal(tree(site.r), tree(site.w), "the tree after %d changes" % number)
            while True:
                events = watcher._take()
                if not events:
                    break
                for label, name in {(e.watch, e.name) for e in events if e.name and e.kind != "OPEN"}:
                    known[label, name] = calls.read_or_none("%s/%s/%s" % (site.w, now[label], name))
            for label, name in ((label, name) for label in "ab" for name in "012"):
                expect(known.get((label, name)) == calls.read_or_none("%s/%s/%s" % (site.w, now[label], name)),
                       "no event for %s/%s after %d changes" % (label, name, number))
    stop.value = 1
    expect_equal(calls.join(*readers), 0, "readers that failed")
    watcher.close()


@test(limit=300, soak="needs thousands of changes")
@on_all
def a_file_that_keeps_changing_is_never_missing_or_older(site):
    stop, last = ctypes.c_int.from_buffer(mmap.mmap(-1, 4)), 4000

    def read():
        seen = 0
        while not stop.value:
            value = calls.read(site.r + "/d/f")
            number = int(value[:7])
            expect(value == stress_value(number) and number >= seen, "%s after %d" % (tap.short(value, 40), seen))
            expect("f" in os.listdir(site.r + "/d"), "the name is listed")
            seen = number
            time.sleep(0.0002)

    site.put("d/f", stress_value(0))
    readers = [calls.in_child(read) for _ in range(3)]
    for number in range(1, last + 1):
        calls.put(site.w + ("/d/f" if number % 3 else "/d/new"), stress_value(number))
        if number % 3 == 0:
            os.rename(site.w + "/d/new", site.w + "/d/f")
    site.settle()
    stop.value = 1
    expect_equal(calls.join(*readers), 0, "readers that failed")
    expect(calls.read(site.r + "/d/f") == stress_value(last), "the last value")


@test(limit=120)
def a_reload_keeps_values_and_watches_and_a_crash_is_survived(base):
    for consistency in ("serializable", "linearizable"):
        reload_and_crash(base, consistency)


def reload_and_crash(base, consistency):
    with NoopenMount(base, "member", consistency=consistency) as site, contextlib.closing(Watcher()) as watcher:
        site.put("d/f", b"old")
        site.put("d/same", b"same")
        with open(site.r + "/d/f", "rb", buffering=0) as old, open(site.r + "/d/same", "rb", buffering=0) as same:
            expect_equal((old.read(), same.read()), (b"old", b"same"))
            site.put("d/f", b"newer")
            expect_equal(calls.read(site.r + "/d/f"), b"newer")
            site.compact()
            watcher.add(site.r + "/d")
            os.stat(site.r)
            with os.scandir(site.r + "/d") as listing:
                handover.hand_over(site.server)
                expect_equal(sorted(entry.name for entry in listing), ["f", "same"])
            site.put("top", b"")
            expect_equal(os.stat(site.r).st_mtime_ns, os.stat(site.w).st_mtime_ns, "the root's time")
            site.put("d/f", b"newest")
            expect(watcher.until(lambda e: repr(e) == "CLOSE_WRITE f", 10), "an event: %s" % watcher.seen)
            expect_equal(calls.read(site.r + "/d/f"), b"newest")
            for f, value in ((old, b"old"), (same, b"same")):
                drop_pages(f.fileno())
                expect_equal(os.pread(f.fileno(), 100, 0), value)
        expect_equal(calls.errno_of(os.open, site.r + "/d/f", os.O_RDWR), "EROFS")
        before = tree(site.r)
        expect_equal(tree(site.r), before)  # all is cached now
        site.server.kill()
        site.server.start()
        expect_equal(tree(site.r), before, "the tree after a crash")
        expect("hide" not in site.server.output(), site.server.output())
        expect_equal(site.server.stop(), 0, "the exit status")
        expect_equal(rig.mounts_at(site.r), [])


@test(limit=120)
def a_prefix_follows_a_restore_and_starts_from_its_cache(base):
    with NoopenMount(base, "remote", "prefix=/app/,cache_dir=%s/cache" % base) as site:
        site.put("app/d/kept", b"kept")
        site.server.stop()
        shutil.copytree(site.server.data, base + "/backup")
        for value in ("lost", "true"):  # the same revisions twice
            site.server.start()
            for name in ("f", "d/f", "d/" + value, value):
                calls.put(site.w + "/app/" + name, value.encode())
            os.symlink(value, site.w + "/app/link")
            wanted = tree(site.w + "/app")
            os.kill(site.daemon.pid, signal.SIGCONT)
            tap.wait_until(lambda: calls.errno_of(tree, site.r) == "ok" and tree(site.r) == wanted, 30, value, 0.1)
            expect_equal(tree(site.r), wanted)
            if value == "lost":
                os.kill(site.daemon.pid, signal.SIGSTOP)
                site.server.stop()
                shutil.rmtree(site.server.data)
                os.rename(base + "/backup", site.server.data)
        expect(not os.path.exists(site.r + "/lost") and not os.path.exists(site.r + "/d/lost"), "lost files are gone")
        site.daemon.kill()
        site.server.stop()
        site.daemon.start()
        expect_equal(tree(site.r), wanted, "the tree without the cluster")
        expect_equal(rig.libc.umount2(site.r.encode(), 0), 0, "umount")
        expect_equal(site.daemon.reap(), 0, "the exit status")


@test(limit=120, needs=("openssl",), soak="makes certificates")
def a_user_follows_its_prefix_over_tls(base):
    rig.need_root("noopen")
    for name in ("ca", "server", "client"):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=" + name, "-keyout", name + ".key", "-out", name + ".crt",
                        *["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1"] * (name != "ca")],
                       cwd=base, check=True, capture_output=True)
    tls = ["--cacert", base + "/ca.crt", "--cert", base + "/client.crt", "--key", base + "/client.key"]
    server = standalone(base=base, scheme="https", arguments=[
        "--cert-file", base + "/server.crt", "--key-file", base + "/server.key", "--trusted-ca-file", base + "/ca.crt",
        "--client-cert-auth", "--bcrypt-cost", "4"])
    mount = Remote(base, server.endpoint, "r", "noopen,prefix=/app/," + rig.PATIENT, tls + ["--user", "web:secret"])
    path, large = mount.root + "/d/f", "x" * 100000

    def run(line, login=("--user", "root:secret")):
        done = remote.run("--endpoints", server.endpoint, "--command-timeout=60s", *tls, *login, *line.split())
        expect_equal(done.returncode, 0, "%s: %s" % (tap.short(line), done.stderr))

    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        for line in ("user add root:secret", "user add web:secret", "role add reader", "user grant-role web reader",
                     "role grant-permission reader read /app/ --prefix", "put /app/d/f " + large, "put /other x",
                     "auth enable"):
            run(line, login=())
        mount.start()
        expect_equal((os.listdir(mount.root), calls.read(path)), (["d"], large.encode()))
        with open(path, "rb", buffering=0) as old:
            for n, disturb in enumerate((lambda: None, lambda: run("user add other:secret"),  # ends all tokens
                                         lambda: (server.stop(), server.start()))):
                disturb()
                run("put /app/d/f %d" % n)
                wait_for(path, b"%d" % n)
            drop_pages(old.fileno())
            expect(old.read() == large.encode(), "the old value")
        run("role revoke-permission reader /app/ --prefix")
        run("put /app/d/f withheld")
        tap.wait_until(lambda: "denied" in mount.output(), 30, "the refusal of the watch")
        expect(calls.read_or_none(path) != b"withheld", "a value was read without permission")
        run("role grant-permission reader read /app/ --prefix")
        tap.wait_until(lambda: calls.errno_of(calls.read, path) == "ok" and calls.read(path) == b"withheld", 30, "the value")
        expect("noopen is ignored" not in mount.output(), mount.output())


@test(limit=120, needs=("etcd",), soak="starts stock etcd")
def stock_etcd_is_followed(base):
    rig.need_root("noopen")
    server = standalone(base=base, kind="etcd")
    mount = Remote(base, server.endpoint, mount_options="noopen")
    with contextlib.closing(server), contextlib.closing(mount):
        server.start()
        mount.start()
        for value in ("one", "two", "longer"):
            expect_equal(remote.run("--endpoints", server.endpoint, "put", "/d/f", value).returncode, 0)
            wait_for(mount.root + "/d/f", value.encode())


@test(limit=120)
def without_a_quorum_the_last_state_is_read(base):
    rig.need_root("noopen")
    with cluster.Cluster(base, options={**cluster.PATIENT, 1: "noopen"}) as group:
        reader, writer, third = group.members
        for name in ("cached", "unread"):
            calls.put(writer.root + "/" + name, name.encode())
        calls.put(writer.root + "/cached", b"last")
        wait_for(reader.root + "/cached", b"last")
        writer.freeze()
        third.freeze()
        expect_equal(tree(reader.root), {name: (0o100644, 0, len(value), value)
                                         for name, value in (("cached", b"last"), ("unread", b"unread"))})
        writer.thaw()
        third.thaw()
        cluster.retry(calls.put, writer.root + "/cached", b"again")
        wait_for(reader.root + "/cached", b"again")


@test(limit=120, soak="waits for a snapshot")
def a_snapshot_updates_what_is_cached(base):
    rig.need_root("noopen")
    members = cluster.members_of(base, 3, ["--snapshot-catchup-entries=10"])
    reader, writer, third = members
    reader.arguments += ["--mount-options", "noopen"]
    r, w = base + "/r", base + "/w"
    reader.mounts, writer.mounts = [r], [w]
    os.mkdir(r)
    os.mkdir(w)

    def run(member, *words):
        tap.wait_until(lambda: remote.run("--endpoints", member.url, *words).returncode == 0, 60, words[0])

    with cluster.running(members):
        for key in ("/d/changed", "/d/removed", "/d/kept", "/e/kept"):
            run(writer, "put", key, "old")
        wait_for(r + "/e/kept", b"old")
        for _ in range(2):
            expect_equal(tree(r), tree(w))
        os.kill(reader.pid, signal.SIGSTOP)
        run(writer, "put", "/d/changed", "new")
        for n in range(400):  # more than the connection buffers
            cluster.retry(calls.put, w + "/filler", random.Random(n).randbytes(100000))
        for words in (("del", "/d/removed"), ("put", "/d/changed", "newer"), ("put", "/e/new", "1"),
                      ("put", "/e/new", "2"), *[("put", "/filler", "")] * 20):
            run(writer, *words)
        run(writer, "compaction", "--physical", str(calls.revision(w)))
        for member in (writer, third):
            run(member, "defrag")
        run(writer, "put", "/last", "1")
        os.kill(reader.pid, signal.SIGCONT)
        wait_for(r + "/last", b"1")
        tap.wait_until(lambda: tree(r) == tree(w), 30, "the new state", 0.1)
        expect("snapshot" in reader.output(), reader.output())


@test(limit=120)
@on_both
def a_failed_replay_leaves_no_old_value(site):
    site.put("d/f", b"old")
    expect_equal(calls.read(site.r + "/d/f"), b"old")
    subprocess.run(["mount", "--bind", site.server.log, site.r + "/d/f"], check=True)  # a rename gets EBUSY
    site.put("d/f", b"new")
    rig.unmount(site.r + "/d/f")
    expect_equal(calls.read(site.r + "/d/f"), b"new")


@test(limit=120)
@on_linearizable
def a_current_file_costs_one_request_for_each_name(site):
    def requests(names):
        before = site.metric("requests_total")
        for name in names:
            expect_equal(calls.read(site.r + "/" + name), b"v")
        return (site.metric("requests_total") - before) / len(names)

    def first_reads():
        names = ["%d" % next(numbers) for _ in range(100)]
        lines = "".join("put /%s v\n" % name for name in names)
        expect_equal(remote.run("--endpoints", site.server.endpoint, "txn", input="\n" + lines + "\n\n").returncode, 0)
        site.settle()
        return requests(names)

    numbers = itertools.count()
    tap.wait_until(lambda: first_reads() < 2.2, 60, "only LOOKUP and READ for a new file")
    site.put("a/b/f", b"v")
    least = 0 if site.kind == "member" else 3  # only a member leases names
    tap.wait_until(lambda: round(requests(["a/b/f"] * 200)) == least, 60, "%d requests for a repeated read" % least)


def describe(path):
    """What a user without privileges sees."""
    def look():
        s = os.stat(path)
        seen.extend((s.st_mode, s.st_uid, s.st_nlink, s.st_mtime_ns, s.st_ctime_ns))
        seen.append(sorted(os.listdir(path)) if stat.S_ISDIR(s.st_mode) else calls.read(path))
    seen = []
    return as_nobody(look), seen


@test(limit=120)
@on_linearizable
def a_linearizable_mount_shows_each_change_at_once(site):
    w, r = site.w, site.r
    for name in "abcdefgh":
        site.put(name + "/d/f", b"old")
    os.link(w + "/h/d/f", w + "/g/link")
    for paths, change, *arguments in (("/a/d/f", calls.put, w + "/a/d/f", b"new"),
                                      ("/a/d/f", os.utime, w + "/a/d/f", (1, 2)),
                                      ("/a/d /a/d/g", calls.put, w + "/a/d/g", b"new"),
                                      ("/a/d /a/d/f /a/d/g", os.rename, w + "/a/d/f", w + "/a/d/g"),
                                      ("/a/d", os.utime, w + "/a/d", (1, 2)),
                                      ("/b/d/f", os.chmod, w + "/b/d/f", 0o600),
                                      ("/b/d/f", os.chown, w + "/b/d/f", NOBODY, 0),
                                      ("/b/d /b/d/f", os.chmod, w + "/b/d", 0o711),
                                      ("/b/d/f", os.chmod, w + "/b", 0o700),
                                      ("/b/d/f", os.chmod, w + "/b", 0o755),
                                      ("/c/d/f", os.chmod, w, 0o700),
                                      ("/c/d/f", os.chmod, w, 0o755),
                                      ("/c/d /c/d/f", os.unlink, w + "/c/d/f"),
                                      ("/c /c/d", os.rmdir, w + "/c/d"),
                                      ("/d /e /e/new /e/new/f /d/d/f", os.rename, w + "/d/d", w + "/e/new"),
                                      ("/f /f/new", os.mkdir, w + "/f/new"),
                                      ("/f /f/x/y", site.run, "put", "/f/x/y/key", "v"),
                                      ("/h/d/f", calls.put, w + "/g/link", b"new"),
                                      ("/h/d/f /g", os.unlink, w + "/g/link")):
        for path in paths.split() * 20:  # until the kernel caches what it may
            describe(r + path)
        change(*arguments)
        for path in paths.split():
            expect_equal(describe(r + path), describe(w + path), "%s after %s%s" % (path, change.__name__, arguments))
        site.settle()  # R3: before Linux 6.14, a replay can bring back a directory's old name


@test(limit=120)
def a_lease_on_a_name_hides_no_change_of_the_times(base):
    """In a busy tree, a remote mount leases only a directory's name. A write in that directory does not wait."""
    with NoopenMount(base, "remote", consistency="linearizable", round_trip_s=0.006) as site:
        site.put("d/busy/f", b"")
        for n in range(8):
            calls.put(site.w + "/d/busy/f", b"%d" % n)
            until = time.monotonic() + 0.2
            while time.monotonic() < until:
                os.stat(site.r + "/d")
            os.mkdir("%s/d/%d" % (site.w, n))
            expect_equal(os.stat(site.r + "/d").st_mtime_ns, os.stat(site.w + "/d").st_mtime_ns, "the mtime")


@test(limit=120)
def a_directory_that_gets_no_lookup_has_its_current_permissions(base):
    """Such are the root and a working directory. The relay makes each event arrive during the next call."""
    def read(directory):
        os.close(os.open("f", os.O_RDONLY, dir_fd=directory))

    def open_listing(directory):
        os.close(os.open(".", os.O_RDONLY | os.O_DIRECTORY, dir_fd=directory))

    with NoopenMount(base, "remote", consistency="linearizable", round_trip_s=0.01) as site:
        for name in ("", "d/"):
            site.put(name + "f", b"v")
            inside = os.open(site.r + "/" + name, os.O_PATH)
            site.callback(os.close, inside)
            for call, closed in ((read, 0o700), (open_listing, 0o700), (open_listing, 0o711)):
                for mode, outcome in ((closed, "EACCES"), (0o755, "ok")):
                    site.settle()
                    os.fstat(inside)  # the kernel caches what it may
                    os.chmod(site.w + "/" + name, mode)
                    expect_equal(as_nobody(call, inside), outcome, "%s in /%s with mode %o" % (call.__name__, name, mode))


@test(limit=300, soak="needs thousands of changes")
def a_file_whose_attributes_keep_changing_is_closed_at_once(base):
    """Each event and each replay can make the kernel discard a reply, and check the mode that it had before."""
    def touch():
        while not stop.value:
            os.utime(site.w + "/f")

    stop = ctypes.c_int.from_buffer(mmap.mmap(-1, 4))
    with NoopenMount(base, "remote", consistency="linearizable") as site:
        site.put("f", b"secret")
        touchers, reads = [calls.in_child(touch) for _ in range(3)], 0
        for _ in range(1000):
            os.chmod(site.w + "/f", 0o644)
            calls.read(site.r + "/f")
            os.chmod(site.w + "/f", 0o600)
            reads += as_nobody(calls.read, site.r + "/f") != "EACCES"
        stop.value = 1
        expect_equal((calls.join(*touchers), reads), (0, 0), "failed writers, and reads after the chmod")


@test(limit=120, soak="needs a race")
def a_program_whose_attributes_keep_changing_runs_without_read_permission(base):
    def touch():
        while not stop.value:
            os.utime(site.w + "/true")

    def use(path):
        os.statvfs(path)
        subprocess.run([path], check=True)

    stop = ctypes.c_int.from_buffer(mmap.mmap(-1, 4))
    with NoopenMount(base, "member", consistency="linearizable") as site:
        site.put("true", calls.read("/bin/true"))
        os.stat(site.r + "/true")
        os.chmod(site.w + "/true", 0o711)
        site.settle()
        touchers = [calls.in_child(touch) for _ in range(2)]
        refusals = sum(as_nobody(use, site.r + "/true") == "EACCES" for _ in range(200))
        stop.value = 1
        expect_equal((calls.join(*touchers), refusals), (0, 0), "failed writers, and refusals")


@test(limit=120)
def without_range_leases_a_name_takes_one_round_trip(base):
    def round_trips():
        before = site.relay.round_trips
        os.stat(site.r + "/a/b/f")
        return site.relay.round_trips - before

    with NoopenMount(base, "remote", "kernel_cache=off", "linearizable", round_trip_s=0.002) as site:
        site.put("a/b/f", b"v")
        tap.wait_until(lambda: round_trips() == 3, 20, "three round trips")


@test(limit=120)
def a_new_remote_mount_shows_the_times_of_directories(base):
    """No key tells when another one was deleted."""
    with NoopenMount(base, "remote", consistency="linearizable") as site:
        site.daemon.stop()
        for name in ("kept", "removed"):
            site.run("put", "/d/" + name, "v")
        site.run("del", "/d/removed")
        site.daemon.start()
        for _ in range(3):
            expect_equal(describe(site.r + "/d"), describe(site.w + "/d"))


@test(limit=120)
@on_linearizable
def a_watcher_and_a_working_directory_follow_a_renamed_directory(site):
    site.put("a/d/f", b"old")
    inside = os.open(site.r + "/a/d", os.O_RDONLY)
    with contextlib.closing(Watcher()) as watcher:
        watcher.add(site.r + "/a", "parent")
        watcher.add(site.r + "/a/d", "directory")
        for name, new_name in (("d", "e"), ("e", "d")) * 3:
            os.rename(site.w + "/a/" + name, site.w + "/a/" + new_name)
            calls.put("%s/a/%s/f" % (site.w, new_name), new_name.encode())
            expect_equal(calls.read("%s/a/%s/f" % (site.r, new_name)), new_name.encode())  # beside the replays
            expect_equal(calls.read("/proc/self/fd/%d/f" % inside), new_name.encode())
            for text in ("MOVED_TO|ISDIR " + new_name, "MOVE_SELF", "CLOSE_WRITE f"):
                expect(watcher.until(lambda e: repr(e) == text, 20), "no %s among %s" % (text, watcher.seen))
            site.settle()
            watcher.quiet(0)
            watcher.seen.clear()
            expect_equal(os.listdir(inside), ["f"])
    os.close(inside)


@test(limit=240)
def a_linearizable_mount_that_is_cut_off_shows_nothing_old(base):
    rig.need_root("noopen")
    options = "noopen,consistency=linearizable,timeout=300ms," + cached.EAGER
    with cluster.Cluster(base, options={**cluster.PATIENT, 1: options}).serve_clients() as group:
        reader, writer, third = group.members
        with Remote(base, reader.endpoint, "r", options) as far:
            roots = (reader.root, far.root)
            os.mkdir(writer.root + "/d")
            calls.put(writer.root + "/d/f", b"old")
            for root in roots:
                wait_until_read(root + "/d/f", b"old")
            cluster.retry(cached.warm, reader.root, reader.root + "/d/f")
            with cluster.retry(open, reader.root + "/d/f", "rb", 0) as held:
                writer.freeze()
                third.freeze()
                reader.outlast_read_lease()
                for root in roots:
                    for call, path in ((calls.read, "/d/f"), (os.stat, "/d"), (os.listdir, "")):
                        tap.wait_until(lambda: calls.errno_of(call, root + path) == "ETIMEDOUT", 20, "a failed " + path)
                expect_equal(held.read(), b"old", "an open file")
            writer.thaw()
            third.thaw()
            for root in roots:
                wait_until_read(root + "/d/f", b"old")
            cluster.retry(cached.warm, reader.root, reader.root + "/d/f")
            reader.freeze()
            cluster.retry(calls.put, writer.root + "/d/f", b"new")
            readers = [calls.in_child(wait_until_read, root + "/d/f", b"new") for root in roots]
            tap.settle(0.1)  # a stale read would have returned
            reader.thaw()
            expect_equal(calls.join(*readers), 0, "readers that failed")


@test(limit=120)
def a_reload_refuses_to_make_a_mount_linearizable(base):
    """The kernel would keep its names and listings."""
    def configure(consistency):
        calls.put(base + "/member.yaml", ("data-dir: %s/data\nmount: %s/m\nmount-options: noopen,consistency=%s\n" % (
            base, base, consistency)).encode())

    rig.need_root("noopen")
    configure("serializable")
    with Member(base=base, mounts=("m",), arguments=["--config-file", base + "/member.yaml"]) as node:
        configure("linearizable")
        os.kill(node.pid, signal.SIGUSR2)
        tap.wait_until(lambda: "the old server process keeps running" in node.output(), 20, "the refusal")
        expect("mount options" in node.output(), node.output())


def wait_until_read(path, value):
    """Expects the value from the first read that does not time out."""
    def attempt():
        with contextlib.suppress(TimeoutError):
            return [calls.read(path)]
    expect_equal(tap.wait_until(attempt, 60, "a read of " + path), [value], path)


@test()
def contradictory_options_are_refused(base):
    for options, text in (("noopen,noopen=linearizable:" + base, "all mounts"), ("noopen=linearizable:", "mount points"),
                          ("noopen=linearizable:/elsewhere", "names no mount"),
                          ("consistency=available,noopen", "serializable"), ("noopen,events=off", "events=off"),
                          ("noopen=%s,user=web" % base, "roles"), ("noopen=/elsewhere", "names no mount")):
        done = remote.run("server", "--data-dir", base + ".data", "--mount", base, "--mount-options", options)
        expect(done.returncode == 2 and text in done.stderr, "%s: %d, %s" % (options, done.returncode, done.stderr))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
