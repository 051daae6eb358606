#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real once" tier=quick seconds=1500
"""A remote mount's write is applied exactly once, whatever happens to its member and whoever else writes the file."""

import collections
import contextlib
import errno
import os
import random
import socket
import subprocess
import threading
import time

from harness import calls, cluster, rig, tap
from harness.member import standalone
from harness.relay import Relay
from harness.remote import Remote
from harness.tap import expect, expect_equal, test


class Interceptor:
    """A relay that shows each chunk to `on_request` or `on_response`. If that returns True, the chunk is kept back, and
    the client loses its connection. The server's side stays open."""

    def __init__(self, port):
        self.on_request = self.on_response = lambda data: False
        self.kept = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, args=(port,), daemon=True).start()

    def accept(self, port):
        while True:
            client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for source, target in ((client, server), (server, client)):
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.forward, args=(source, target, client), daemon=True).start()

    def forward(self, source, target, client):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                if (self.on_request if source is client else self.on_response)(data):
                    self.kept.append((target, data))
                    client.shutdown(socket.SHUT_RDWR)
                    return
                target.sendall(data)

    def lose_responses(self, root):
        """From now on, the connection breaks between each commit and its response."""
        seen = {calls.revision(root)}

        def is_new(_):
            count = len(seen)
            seen.add(calls.revision(root))
            return len(seen) > count
        self.on_response = is_new


@contextlib.contextmanager
def intercepted(base, kind="keelfs"):
    """Yields a direct mount, a mount behind the relay, and the relay."""
    with contextlib.ExitStack() as stack:
        def started(process):
            stack.callback(process.close)
            process.start()
            return process
        if kind == "keelfs":
            member = started(cluster.newcomer(base, "n1"))
            port, near = member.port, member.root
        else:
            server = started(standalone(base=base, kind=kind))
            port, near = server.port, started(Remote(base, server.endpoint, "near", rig.PATIENT)).root
        relay = Interceptor(port)
        yield near, started(Remote(base, relay.endpoint, "far", rig.PATIENT)).root, relay


def write(path, data, flags=0, offset=0):
    fd = os.open(path, os.O_WRONLY | flags, 0o644)
    try:
        os.pwrite(fd, data, offset)
    finally:
        os.close(fd)


def append(path, data):
    write(path, data, os.O_APPEND)


@test(limit=90)
def a_write_whose_response_is_lost_is_applied_once(base):
    with intercepted(base) as (near, far, relay):
        large = os.urandom(2 << 20)
        calls.put(near + "/log", b"")
        relay.lose_responses(near)
        for step in (lambda: append(far + "/log", b"line\n"),
                     lambda: append(far + "/log", large),
                     lambda: write(far + "/lock", b"", os.O_CREAT | os.O_EXCL),
                     lambda: os.mkdir(far + "/d"),
                     lambda: os.rename(far + "/log", far + "/d/log"),
                     lambda: os.unlink(far + "/lock")):
            lost = len(relay.kept)
            step()
            expect(len(relay.kept) > lost, "no response was lost")
        for root in (near, far):
            expect_equal(os.listdir(root), ["d"])
            expect_equal(calls.read(root + "/d/log"), b"line\n" + large)


@test(limit=90, needs=("etcd",))
def stock_etcd_gets_no_write_twice(base):
    with intercepted(base, "etcd") as (near, far, relay):
        calls.put(near + "/log", b"")
        relay.lose_responses(near)
        try:
            append(far + "/log", b"line\n")
            raise tap.Failure("the append succeeded without a response")
        except OSError as e:
            expect_equal(e.errno, errno.ETIMEDOUT)
        expect_equal(calls.read(far + "/log"), b"line\n")


@test(limit=90)
def a_late_first_attempt_changes_nothing(base):
    with intercepted(base) as (near, far, relay):
        def applied():
            return [line for line in calls.read(near + "/.keelfs/status").splitlines() if b"applied" in line]
        calls.put(near + "/f", b"-----")
        relay.on_request = lambda data: b"first" in data and not relay.kept
        write(far + "/f", b"first")
        expect_equal(calls.read(near + "/f"), b"first")
        write(far + "/f", b"later")
        before = applied()
        (server, request), = relay.kept
        server.sendall(request)
        tap.wait_until(lambda: applied() != before, 20, "the first attempt to reach the log")
        expect_equal(calls.read(near + "/f"), b"later")


@test(limit=90)
def a_mount_takes_a_new_writer_id_once_it_has_reconnected(base):
    """A machine that is cloned or reverted to a snapshot has another's ID until then."""
    def note_id(data):
        if b"value" in data:
            start = data.index(b"\x8a\x46", data.index(b"value")) + 3  # after the tag and the size of TxnRequest's field 1121
            ids.append(data[start:start + 8])
        return len(ids) == 2 and not relay.kept
    ids = []
    with intercepted(base) as (near, far, relay):
        relay.on_request = note_id
        for name in "abc":
            calls.put(far + "/" + name, b"value")
        expect_equal([ids.index(each) for each in ids], [0, 0, 0, 3], "a write, one with its retry, and a later one")


@test(limit=90)
def a_writer_that_loses_every_race_still_writes(base):
    """Another writer changes the file's first byte while each request is on its way."""
    def replace(path):
        write(path, b"-new", os.O_TRUNC)
    steps = (lambda path: append(path, b"line\n"),
             lambda path: write(path, b"edit", offset=5),
             lambda path: os.chmod(path, 0o600),
             lambda path: os.utime(path, (1, 2)),
             lambda path: os.setxattr(path, "user.a", b"1") if path != local else None,
             lambda path: write(path, b"after a hole", offset=os.path.getsize(path) + 100),
             lambda path: os.truncate(path, os.path.getsize(path) - 3),
             lambda path: append(path, b"large" * 100000),
             replace)
    local = base + "/local"
    with intercepted(base) as (near, far, relay):
        for size in (20, 100000):
            name, value = "/busy%d" % size, b"-" + os.urandom(size)
            for path in (near + name, local):
                write(path, value, os.O_CREAT | os.O_TRUNC)
            relay.on_request = lambda data, name=name: name.encode() in data and write(near + name, b"-")
            for step in steps:
                step(local)
                step(far + name)
                expect_equal(calls.read(near + name), calls.read(local))
            relay.on_request = lambda data: False
            expect_equal(calls.read(far + name), calls.read(local))
            expect_equal((os.stat(near + name).st_mode & 0o777, os.getxattr(near + name, "user.a")), (0o600, b"1"))


@test(limit=90)
def an_open_file_shows_what_others_wrote_before_its_save(base):
    with intercepted(base) as (near, far, _):
        calls.put(near + "/f", b"......")
        with open(far + "/f", "r+b", buffering=0) as file:
            file.write(b"far")
            write(near + "/f", b"NEAR", offset=4)
            os.fsync(file.fileno())
            expect_equal(os.pread(file.fileno(), 100, 0), b"far.NEAR")


@test(limit=90)
def appending_to_a_shared_log_does_not_fetch_it(base):
    with intercepted(base) as (near, far, relay):
        calls.put(far + "/log", b"one\n")
        append(near + "/log", b"theirs\n")
        responses = []
        relay.on_response = responses.append
        with open(far + "/log", "ab", buffering=0) as log:
            log.write(b"two\n")
            os.fsync(log.fileno())
            log.write(b"three\n")
            expect(b"theirs" not in b"".join(responses), "the value was fetched")
            expect_equal(calls.read(far + "/log"), b"one\ntheirs\ntwo\nthree\n")
        expect_equal(calls.read(near + "/log"), b"one\ntheirs\ntwo\nthree\n")


APPENDER = 'i=0; until [ -e "$3" ]; do i=$((i + 1)); echo "$1 $i" >>"$2" && echo "$1 $i"; sleep .02; done'


@test(limit=1200, soak="it kills 50 members, or KILLS")
def four_remote_mounts_append_through_kills(base):
    kills, seed = int(os.environ.get("KILLS", 50)), int(os.environ.get("SEED", time.time()))
    chance = random.Random(seed)
    tap.note("SEED=%d" % seed)
    with cluster.Cluster(base, 0) as g, contextlib.ExitStack() as stack:
        g.together(["n1", "n2", "n3"])
        calls.put(g.all[0].root + "/log", b"")
        shells = {}
        for ms in (0, 10, 40, 100):
            name = "r%d" % ms
            mount = Remote(base, ",".join(Relay(m.port, ms / 1000).endpoint for m in g.all), name,
                           "timeout=%ds" % (5 * tap.SLOW))
            stack.callback(mount.close)
            mount.start()
            with open("%s/%s.saved" % (base, name), "wb") as saved:
                shells[saved.name] = subprocess.Popen(["sh", "-c", APPENDER, "sh", name, mount.root + "/log", base + "/stop"],
                                                      stdout=saved)

        def await_progress():
            sizes = {path: os.path.getsize(path) for path in shells}
            tap.wait_until(lambda: all(os.path.getsize(path) > size for path, size in sizes.items()), 60, "new lines")
        for _ in range(kills):
            member = chance.choice(g.all)
            time.sleep(chance.random() / 4)
            if chance.random() < .3:
                member.freeze()
                time.sleep(chance.random())
            member.kill()
            await_progress()
            member.start(30)
            await_progress()
        calls.put(base + "/stop", b"")
        for shell in shells.values():
            shell.wait()
        log = calls.read(g.all[0].root + "/log").splitlines()
        expect_equal([line for line, count in collections.Counter(log).items() if count > 1], [], "repeated lines")
        for path in shells:
            saved = calls.read(path).splitlines()
            wanted = set(saved)
            tap.note("%s: %d of %d appends had status 0" % (os.path.basename(path), len(saved), int(saved[-1].split()[1])))
            expect_equal(sorted(wanted - set(log)), [], "lost lines")
            expect_equal([line for line in log if line in wanted], saved, "the order of lines")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
