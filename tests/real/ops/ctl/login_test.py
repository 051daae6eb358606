#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real login" tier=quick seconds=300
"""Long-running commands log in again when users change or their token ends.

They print what etcdctl prints on a cluster whose users stay as they are."""

import base64
import contextlib
import itertools
import json
import os
import signal
import urllib.request
from concurrent import futures

from harness import calls, remote, rig, tap
from harness.background import Running
from harness.member import Member
from harness.metrics import wait_for_watchers
from harness.tap import expect, expect_equal, test

TTL = 3
HASHES = itertools.cycle([b"$2b$04$AAAAAAAAAAAAAAAAAAAAA.VLWNPTyOEGOXzcZDl2uxdJvWZAsrd1W",  # of the password "a"
                          b"$2b$04$BBBBBBBBBBBBBBBBBBBBB.7CDWcrllAJwo1ctbJyiKBaU7Hd7uo.m"])


class Store(Member):
    def __init__(self, base, token):
        super().__init__(base, (), arguments=["--bcrypt-cost", "4", "--auth-token", token], name="s1")
        self.serve_clients()
        self.commands = []

    def ask(self, *words):
        done = remote.run("--endpoints", self.endpoint, "--user", "root:r", *words)
        expect_equal(done.returncode, 0, "%s: %s" % (words, done.stderr))
        return done.stdout

    def run(self, *words):
        self.commands.append(Running([rig.keelfs(), "--endpoints", self.endpoint, "--user", "app:a"], *words))
        return self.commands[-1]

    def keys(self, prefix):
        return self.ask("get", "--prefix", "--keys-only", prefix).split()

    def outlive_a_lease(self):
        """Returns when a lease that is granted now, and never renewed, has expired."""
        lease = self.ask("lease", "grant", str(TTL + 1)).split()[1]
        self.ask("put", "--lease", lease, "clock", "")
        tap.wait_until(lambda: not self.keys("clock"), 30, "the end of a lease", 0.3)


@contextlib.contextmanager
def store(base, token="simple", enabled=True):
    if token.startswith("jwt"):
        calls.put(os.path.join(base, "secret"), b"0123456789abcdef" * 2)
        token += ",sign-method=HS256,priv-key=" + os.path.join(base, "secret")
    server = Store(base, token)
    server.start()
    try:
        for user in ("root", "app"):
            server.ask("user", "add", "%s:%s" % (user, user[0]))
            server.ask("user", "grant-role", user, "root")
        if enabled:
            server.ask("auth", "enable")
        yield server
    finally:
        for command in server.commands:
            command.end(signal.SIGKILL)
        server.close()


def set_password(server, password):
    done = remote.run("--endpoints", server.endpoint, "--user", "root:r", "user", "passwd", "app",
                      "--interactive=false", input=password + "\n")
    expect_equal(done.returncode, 0, done.stderr)


def end_tokens(server):
    """Ends the tokens of the user app, by storing another hash of its password."""
    def post(path, body, **headers):
        request = urllib.request.Request("http://%s/v3/auth/%s" % (server.endpoint, path), json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=60 * tap.SLOW) as response:
            return json.load(response)
    post("user/changepw", {"name": "app", "hashedPassword": base64.b64encode(next(HASHES)).decode()},
         Authorization=post("authenticate", {"name": "root", "password": "r"})["token"])


def holders_keep_their_leases(server, disturb):
    holder = server.run("lock", "--ttl=%d" % TTL, "l")
    key = holder.first_line()
    waiter = server.run("lock", "--ttl=%d" % TTL, "l")
    leader = server.run("elect", "e", "one")
    leader.wait_for("one\n")
    observer = server.run("elect", "--listen", "e")
    observer.wait_for("one\n")
    lease = server.ask("lease", "grant", str(TTL)).split()[1]
    server.ask("put", "--lease", lease, "kept", "")
    server.run("lease", "keep-alive", lease).wait_for("keepalived")
    tap.wait_until(lambda: len(server.keys("l/")) == 2, 20, "the waiter's key")
    queue = server.keys("l/")
    disturb()
    server.outlive_a_lease()
    expect_equal((server.keys("l/"), server.keys("kept")), (queue, ["kept"]), "keys with leases")
    expect_equal((holder.end(), holder.process.returncode), (key + "\n\n", 0), "the holder")
    expect_equal([waiter.first_line()], server.keys("l/"), "the next holder")
    server.run("elect", "e", "two")
    leader.end()
    observer.wait_for("two\n")
    expect_equal([line for line in observer.end().splitlines() if not line.startswith("e/")], ["one", "two"])


@test(limit=90)
def leases_stay_when_a_user_is_added(base):
    with store(base, "jwt") as server:
        holders_keep_their_leases(server, lambda: server.ask("user", "add", "other:x"))


@test(limit=90)
def leases_stay_when_tokens_are_revoked(base):
    with store(base) as server:
        holders_keep_their_leases(server, lambda: end_tokens(server))


@test(limit=90, soak="tokens of two seconds must outlast a request")
def leases_stay_when_tokens_expire(base):
    with store(base, "jwt,ttl=2s") as server:
        holders_keep_their_leases(server, lambda: None)


def watchers_miss_nothing(server, disturb):
    watch = server.run("watch", "--prefix", "/k")
    mirror = server.run("make-mirror", "--prefix=/k", "--dest-prefix=/m", "--dest-user=app:a", server.endpoint)
    top = server.run("top", "-w", "json", "--interval=200ms", "--count=100000")
    mount = remote.Remote(server.base, server.endpoint, arguments=["--user", "app:a"])
    mount.start()
    try:
        wait_for_watchers(server, 4)
        for n in range(4):
            disturb(n)
            server.ask("put", "/k%d" % n, "v")
        watch.wait_for("/k3\nv\n")
        expect_equal(watch.end(), "".join("PUT\n/k%d\nv\n" % n for n in range(4)))
        tap.wait_until(lambda: len(server.keys("/m")) == 4 or mirror.process.poll(), 20, "the mirror's keys")
        expect_equal(mirror.process.poll(), None, mirror.text())
        tap.wait_until(lambda: os.path.exists(mount.root + "/k3"), 20, "the key in the mount")
    finally:
        mount.close()

    def top_counts():
        server.ask("put", "/top/a", "")
        return "L3RvcC8=" in top.text()  # /top/
    tap.wait_until(top_counts, 20, "a change in top", 0.1)
    expect(json.loads(top.first_line())["members"], top.text())


@test(limit=90)
def no_event_is_lost_when_users_are_added(base):
    with store(base, "jwt") as server:
        watchers_miss_nothing(server, lambda n: server.ask("user", "add", "other%d:x" % n))


@test(limit=90)
def no_event_is_lost_when_tokens_are_revoked(base):
    with store(base) as server:
        watchers_miss_nothing(server, lambda _: end_tokens(server))


@test(limit=90)
def no_event_is_lost_when_authentication_is_enabled(base):
    with store(base, enabled=False) as server:
        watchers_miss_nothing(server, lambda n: n == 0 and server.ask("auth", "enable"))


@test(limit=60)
def a_login_succeeds_while_users_change(base):
    with store(base) as server, futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: server.ask("user", "add", "other%d:x" % n), range(40)))


@test(limit=60)
def a_holder_whose_password_changed_reports_the_loss(base):
    with store(base) as server:
        holder = server.run("lock", "--ttl=%d" % TTL, "l")
        holder.first_line()
        set_password(server, "another")
        holder.wait_for("Error: session expired\n")
        expect("cannot renew the lease: etcdserver: authentication failed" in holder.text(), holder.text())
        expect_equal(holder.process.wait(), 1, "exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
