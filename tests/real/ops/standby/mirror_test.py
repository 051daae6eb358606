#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mirror" tier=ci seconds=1200
"""`keelfs make-mirror` between two keelfs clusters (docs/operations/STANDBY.md). rsync compares the two mounts."""

import base64
import contextlib
import fcntl
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time

from harness import calls, cluster, gateway, remote, rig, served, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

NEEDS = ("rsync",)
TREE = """umask 022; mkdir -m 700 private; (umask 077; echo secret >private/key); ln -s private/key link; mkfifo fifo
install -m 4755 -o 7 -g 8 /dev/null run; mkdir -p a/b empty; echo 1 >a/one; ln a/one a/b/two; ln a/one three
head -c 3000000 /dev/urandom >large; head -c 2000000 /dev/urandom >a/large; touch -d 2001-02-03 old"""


class Mirrored:
    """A source mounted at `here`, a destination mounted at `there`, and the mirror between them."""

    def __init__(self, base):
        self.base, self.mirror, self.log = base, None, os.path.join(base, "mirror.log")
        self.source, self.standby = (self.member(name) for name in ("source", "standby"))
        self.here, self.there = self.source.mounts[0], self.standby.mounts[0]

    def member(self, name):
        home = os.path.join(self.base, name)
        return cluster.members_of(home, 1, mounts=[home + "/mount"])[0]

    def run(self, member, *words):
        status, out, error = served.keelfs("--endpoints", member.url, "--command-timeout=60s", *map(str, words))
        expect_equal(status, 0, "the status of %s (%s)" % (words, error))
        return out

    def shell(self, script, root=None):
        subprocess.run(["sh", "-ec", script], cwd=root or self.here, check=True)

    def start(self, *flags, to=None):
        with open(self.log, "w") as log:
            self.mirror = subprocess.Popen([rig.keelfs(), "--endpoints", self.source.url, "make-mirror",
                                            to or self.standby.url, *flags], stdout=log, stderr=log,
                                           preexec_fn=rig.die_with_parent)

    def output(self):
        return calls.read(self.log).decode()

    def kill(self):
        if self.mirror:
            self.mirror.kill()
            self.mirror.wait()

    def stops(self, text):
        tap.wait_until(lambda: self.mirror.poll() is not None, 30, "the end of the mirror")
        expect(self.mirror.returncode == 4 and text in self.output(), "%d: %s" % (self.mirror.returncode, self.output()))

    def difference(self, here="", there="", *flags):
        return subprocess.run(["rsync", "-nacHiOX", "--filter=-x user.keelfs.*", "--delete", *flags,
                               self.here + here + "/", self.there + there + "/"],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout

    def status(self, *flags):
        _, out, _ = served.keelfs("--endpoints", self.standby.url, "standby", "status", "-w", "json", *flags)
        return json.loads(out or "{}")

    def becomes_equal(self, *arguments):
        def is_equal():
            expect(self.mirror.poll() is None, "the mirror has ended: " + self.output())
            return not self.difference(*arguments)
        try:
            tap.wait_until(is_equal, 30, "equal trees", pause=0.2)
        except tap.Failure as failure:
            raise tap.Failure("%s\n%s" % (failure, self.difference(*arguments))) from None

    def catches_up(self):
        """Waits for the checkpoint, which must imply equal trees."""
        calls.put(self.here + "/last", os.urandom(4))
        wanted = calls.revision(self.here)

        def is_current():
            expect(self.mirror.poll() is None, "the mirror has ended: " + self.output())
            status = self.status()
            return status.get("consistent") and status["revision"] >= wanted
        tap.wait_until(is_current, 60, "the checkpoint", pause=0.1)
        expect_equal(self.difference(), "", "rsync's list of differences")

    def compact(self, member):
        self.run(member, "compaction", calls.revision(member.mounts[0]))


@contextlib.contextmanager
def sites(base):
    rig.need_root("chown")
    s = Mirrored(base)
    with cluster.running([s.source, s.standby]):
        try:
            yield s
        finally:
            s.kill()


@test(limit=120, needs=NEEDS)
def a_mirror_copies_files_as_files_and_leaves_other_keys(base):
    with sites(base) as s:
        s.shell("mkdir before; cd before; " + TREE)
        os.setxattr(s.here + "/before/old", "user.a", b"1")
        s.run(s.source, "put", "/before/api", "no record")
        s.run(s.standby, "put", "/own", "1")
        trees = ("", "", "--exclude=/own")
        with open(s.here + "/locked", "w") as locked:
            fcntl.flock(locked, fcntl.LOCK_EX)
            s.start()
            s.becomes_equal(*trees)
            s.shell("mkdir after; cd after; " + TREE + "; flock run true")
            s.becomes_equal(*trees)
            expect("keelfs/" in s.run(s.source, "get", "--prefix", "--keys-only", ""), "the source has no lock record")
            expect("keelfs/" not in s.run(s.standby, "get", "--prefix", "--keys-only", ""), "lock records were copied")
        for change in ("echo 2 >>three", "chmod 600 a/one", "mv a c", "mv three four", "rm c/one", "ln -f large four",
                       "ln four five; echo 3 >new; mv new four", "chown 1:2 private; mv private c/"):
            s.shell("cd before; " + change)
            s.becomes_equal(*trees)
        expect_equal(s.run(s.standby, "get", "/own"), "/own\n1\n", "the destination's own key")


def write_randomly(root, chance, is_done):
    def name():
        return "%s/%s/%d" % (root, chance.choice("abc"), chance.randrange(6))

    def folder():
        return "%s/%s" % (root, chance.choice("abcd"))

    def append():
        with open(name(), "ab") as f:
            f.write(b"more\n")
    changes = (lambda: calls.put(name(), chance.randbytes(chance.choice((0, 10, 10, 10, 3000, 70000)))), append,
               lambda: calls.put(name(), b"small"), lambda: os.link(name(), name()), lambda: os.link(name(), name()),
               lambda: os.unlink(name()), lambda: os.rename(name(), name()), lambda: os.rename(folder(), folder()),
               lambda: os.mkdir(folder(), chance.choice((0o700, 0o755))), lambda: os.mkdir(folder()),
               lambda: os.chmod(chance.choice((name, folder))(), chance.choice((0o700, 0o750, 0o755))),
               lambda: os.lchown(name(), chance.randrange(3), 0), lambda: os.symlink("/nothing/%d" % chance.randrange(9), name()),
               lambda: os.setxattr(name(), "user.a", chance.randbytes(3)), lambda: calls.rename2(name(), name(), 2),
               lambda: chance.randrange(8) or shutil.rmtree(folder()))
    while not is_done():
        with contextlib.suppress(OSError):
            chance.choice(changes)()


def choose_seed():
    seed = int(os.environ.get("SEED") or (random.randrange(1 << 30) if tap.SOAK else 1))
    tap.note("seed %d" % seed)
    return seed


@test(limit=600, needs=NEEDS)
def a_standby_follows_random_changes(base):
    """Nothing is compacted, so no comparison repairs a wrong change."""
    chance = random.Random(choose_seed())
    with sites(base) as s:
        s.start("--standby")
        for number in range(60 if tap.SOAK else 6):
            s.catches_up()
            if number % 3 == 2:
                s.kill()
            left = iter(range(80))
            write_randomly(s.here, chance, lambda: next(left, None) is None)
            if number % 3 == 2:
                s.start("--standby")
        s.catches_up()


@test(limit=300, needs=NEEDS)
def a_standby_that_is_killed_20_times_under_writes_ends_equal(base):
    seed = choose_seed()
    chance, stop = random.Random(seed), threading.Event()
    with sites(base) as s:
        s.shell("mkdir fixed; cd fixed; " + TREE)
        writer = threading.Thread(target=write_randomly, args=(s.here, random.Random(seed + 1), lambda: stop.wait(0.002)))
        writer.start()
        try:
            for kills in range(20):
                s.start("--standby", "--max-txn-ops", str(chance.choice((3, 128))))
                time.sleep(chance.uniform(0.01, 0.6))
                expect(s.mirror.poll() is None, "the mirror has ended: " + s.output())
                s.kill()
                if kills % 5 == 3:
                    s.compact(s.source)
            s.start("--standby")
        finally:
            stop.set()
            writer.join()
        s.catches_up()
        tap.note("%d revisions" % calls.revision(s.here))


@test(limit=180, needs=NEEDS)
def a_standby_survives_compactions_and_outages_of_both_sites(base):
    with sites(base) as s:
        s.shell(TREE + "; mkdir many; cd many; touch $(seq 150)")
        s.start("--standby")
        s.catches_up()
        tap.wait_until(lambda: re.search(r"standby: .* revision \d+ .*; lag \d+ s", s.output()), 30, "a report")
        s.kill()
        unchanged = calls.attribute(s.there + "/large", "mod_revision")
        s.shell("rm private/key three; chmod 755 private; mv a c; mv many more; ln -f old run")
        s.compact(s.source)
        before = calls.revision(s.there)
        s.start("--standby")
        s.catches_up()
        expect_equal(calls.attribute(s.there + "/large", "mod_revision"), unchanged, "the revision of an unchanged file")
        for revision in range(before, calls.revision(s.there) + 1):
            private = "%s/.keelfs/at/%d/private" % (s.there, revision)
            expect(not os.path.exists(private + "/key") or os.stat(private).st_mode & 0o077 == 0,
                   "the deleted secret is exposed at revision %d" % revision)

        s.standby.kill()
        s.shell("mv more many")
        s.standby.start()
        s.catches_up()
        s.source.kill()
        tap.wait_until(lambda: s.status()["lag_seconds"] >= 2, 30, "the lag to grow", pause=0.3)
        s.source.start()
        s.shell("rm -r many")
        s.catches_up()


@test(limit=180, needs=NEEDS)
def a_promoted_standby_is_never_changed(base):
    def by_command():
        expect("promoted" in s.run(s.standby, "standby", "promote", "--prefix=/copy/"), "the output of promote")

    def unchecked(**operation):
        """Writes as through a member that does not know of the standby yet."""
        touch = {"request_put": {"key": b"\0keelfs/standby//copy/", "ignore_value": True}}
        for operations in ([operation, touch], [touch]):
            gateway.post(s.standby, "kv/txn", success=operations)

    def put(key):
        unchecked(request_put={"key": key, "value": b"own"})

    def while_stopped(change):
        s.kill()
        change()
        s.run(s.standby, "put", "/other", "2")
        s.compact(s.standby)
        s.start(*flags)
    flags = ("--standby", "--prefix=/app/", "--dest-prefix=/copy/")
    with sites(base) as s:
        s.shell("mkdir app; mkdir %s/copy; echo own >%s/copy/f" % (s.there, s.there))
        s.start(*flags)
        s.stops("already has keys")
        for promote, wanted in ((by_command, b"1\n"), (lambda: put(b"/copy/f"), b"own"),
                                (lambda: unchecked(request_delete_range={"key": b"/copy/g"}), b"1\n"),
                                (lambda: while_stopped(lambda: put(b"/copy/new")), b"1\n")):
            s.run(s.standby, "del", "--prefix", "/copy/")
            s.shell("echo 1 >app/g; echo 0 >app/f")
            s.start(*flags)
            s.becomes_equal("/app", "/copy")
            s.run(s.standby, "put", "/other", "1")  # outside the standby
            s.shell("echo 1 >app/f")
            s.becomes_equal("/app", "/copy")
            promote()
            if wanted != b"own":
                s.stops("promoted")
            s.shell("echo 2 >app/f")
            s.stops("promoted")
            s.start(*flags)
            s.stops("promoted")
            expect_equal((calls.read(s.there + "/copy/f"), s.status("--prefix=/copy/")["state"]), (wanted, "promoted"))


@test(limit=120, needs=NEEDS)
def a_standby_refuses_other_writes_until_it_is_promoted(base):
    with sites(base) as s, contextlib.closing(remote.Remote(base, s.standby.url, mount_options=rig.PATIENT)) as far:
        s.shell("mkdir -p app/d; echo 1 >app/f")
        s.start("--standby", "--prefix=/app/", "--dest-prefix=/site/copy/")
        s.becomes_equal("/app", "/site/copy")
        s.standby.stop()
        s.standby.start()
        far.start()
        for root in (s.there, far.root):
            for change in ("echo x >.f.swp", "echo x >>f", "rm f", "mv f g", "mv f ../../out", "mkdir e", "rmdir d",
                           "chmod 600 f", "ln f ../../link", "mv ../../site ../../moved", "ln -s f l"):
                done = subprocess.run(["sh", "-c", change], cwd=root + "/site/copy", stderr=subprocess.PIPE, text=True,
                                      env={**os.environ, "LC_ALL": "C"})
                expect(done.returncode != 0 and "Read-only" in done.stderr, "%s: %s" % (change, done.stderr))
            s.shell("exec 9<site/copy/f; flock 9; echo 1 >own; rm own", root)
        for words in (["put", "/site/copy/f", "x"], ["del", "--prefix", "/site/copy/f"]):
            status, _, error = served.keelfs("--endpoints", s.standby.url, *words)
            expect(status == 1 and "standby promote" in error, error)
        s.shell("echo 2 >app/f")
        s.becomes_equal("/app", "/site/copy")
        s.run(s.standby, "standby", "promote", "--prefix=/site/copy/")
        for root in (s.there, far.root):
            calls.put(root + "/site/copy/f", b"own")


@test(limit=120, needs=NEEDS)
def a_standby_of_an_older_mirror_can_be_in_use_without_a_promotion(base):
    key, is_guarded = b"\0keelfs/standby//", b"\x80\x01\x01"  # the last field

    def read(name):
        item = gateway.post(s.standby, "kv/range", key=name)["kvs"][0]
        return int(item["mod_revision"]), base64.b64decode(item["value"])

    with sites(base) as s:
        calls.put(s.here + "/f", b"1")
        for _ in ("a new standby", "one that is resumed"):
            s.start("--standby", "--prefix=/")
            s.becomes_equal()
            tap.wait_until(lambda: read(key)[0] > read(b"/f")[0] and read(key)[1].endswith(is_guarded), 30,
                           "a checkpoint that has audited the file", pause=0.1)
            s.kill()
            status, _, error = served.keelfs("--endpoints", s.standby.url, "put", "/f", "x")
            expect(status == 1 and "standby promote" in error, error)
            gateway.post(s.standby, "kv/put", key=key, value=read(key)[1][:-len(is_guarded)])  # as 0.11.0 writes it
        calls.put(s.there + "/f", b"own")
        s.start("--standby", "--prefix=/")
        s.stops("counts as promoted")
        calls.put(s.there + "/f", b"own again")


@test(limit=120, needs=NEEDS)
def a_second_mirror_takes_over_from_the_first(base):
    with sites(base) as s:
        s.start("--standby")
        s.catches_up()
        first, s.log = s.mirror, s.log + "2"
        try:
            s.start("--standby")
            expect_equal(first.wait(30 * tap.SLOW), 1, "the status of the first mirror")
        finally:
            first.kill()
        s.catches_up()


@test(limit=180, needs=NEEDS)
def a_standby_keeps_its_data_if_the_source_is_restored(base):
    with sites(base) as s:
        s.shell("echo 1 >old")
        s.run(s.source, "snapshot", "save", "--compact", base + "/backup")
        s.shell("echo 2 >new")
        s.start("--standby")
        s.catches_up()
        identity = calls.attribute(s.here, "cluster_id")
        bump = ("--bump-revision=1000", "--mark-compacted")
        for flags, writes, compacts in (((), 0, False), ((), 30, False), (bump, 1, False), ((), 30, True)):
            s.source.stop()
            shutil.rmtree(s.source.data)
            s.run(s.source, "snapshot", "restore", base + "/backup", "--data-dir", s.source.data, "--name", s.source.name,
                  "--initial-cluster", s.source.initial_cluster, "--initial-advertise-peer-urls", s.source.peer_url,
                  "--initial-cluster-token=test", *flags)
            s.source.start()
            expect_equal(calls.attribute(s.here, "cluster_id"), identity, "the ID of the restored cluster")
            for number in range(writes):
                calls.put(s.here + "/other", b"%d" % number)
            if compacts:
                s.compact(s.source)
            if writes:  # the first mirror has run through the restore
                s.start("--standby")
            s.stops("the source was restored")
            expect_equal(sorted(os.listdir(s.there)), ["last", "new", "old"], "the standby's files")


@test(limit=180, needs=NEEDS)
def a_mirror_outlasts_a_recovery_of_the_source_unless_copied_changes_are_lost(base):
    def recover():
        status, _, error = served.keelfs("recover", "--yes", "--snapshot=", "--", "--data-dir", s.source.data,
                                         *s.source.arguments)
        expect_equal(status, 0, error)
        s.source.start()

    with sites(base) as s:
        s.shell("echo 1 >old; echo 1 >removed")
        s.start("--standby")
        s.catches_up()
        s.source.stop()
        recover()
        s.catches_up()
        s.kill()
        s.shell("echo 2 >unseen")
        s.source.stop()
        recover()
        s.start("--standby")
        s.catches_up()

        s.source.stop()
        shutil.copytree(s.source.data, base + "/lagging")
        s.source.start()
        s.shell("rm removed")  # the newest put stays, so it is no witness
        deleted = calls.revision(s.here)
        tap.wait_until(lambda: s.status()["revision"] >= deleted, 60, "the checkpoint", pause=0.1)
        s.source.stop()
        shutil.rmtree(s.source.data)
        os.rename(base + "/lagging", s.source.data)
        recover()
        s.stops("the source was restored")
        expect_equal(sorted(os.listdir(s.there)), ["last", "old", "unseen"], "the standby's files")


@test(limit=120, needs=NEEDS)
def a_mirror_refuses_to_copy_its_own_writes(base):
    with sites(base) as s:
        for flags in (["--standby"], [], ["--prefix=/a/", "--dest-prefix=/a/copy/"], ["--standby", "--dest-prefix=/copy"]):
            s.start(*flags, to=s.source.url.replace("127.0.0.1", "localhost"))
            tap.wait_until(lambda: s.mirror.poll() is not None, 10, "the end of the mirror with %s" % flags)
            expect(s.mirror.returncode == 128 and "same cluster" in s.output(), s.output())
        expect_equal(s.run(s.source, "get", "--prefix", "") + s.run(s.source, "lease", "list"), "found 0 leases\n")
        # A restored copy has the source's cluster ID and member ID, but is another cluster.
        s.shell("echo 1 >f")
        s.run(s.source, "snapshot", "save", base + "/snapshot")
        s.standby.stop()
        shutil.rmtree(s.standby.data)
        s.run(s.source, "snapshot", "restore", base + "/snapshot", "--data-dir", s.standby.data, "--name", s.source.name,
              "--initial-cluster", s.source.initial_cluster, "--initial-advertise-peer-urls", s.source.peer_url,
              "--initial-cluster-token=test")
        s.standby.start()
        expect_equal(calls.attribute(s.there, "cluster_id"), calls.attribute(s.here, "cluster_id"), "the copy's ID")
        s.shell("echo 2 >f")
        s.start()
        s.becomes_equal()


@test(limit=120, needs=("etcd",))
def a_mirror_to_etcd_warns_and_is_no_standby(base):
    client, peer = ("http://127.0.0.1:%d" % port for port in free_ports(2))
    etcd = subprocess.Popen(["etcd", "--data-dir", base + "/etcd", "--listen-client-urls", client, "--advertise-client-urls",
                             client, "--listen-peer-urls", peer], stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
    try:
        with sites(base) as s:
            tap.wait_until(lambda: served.keelfs("--endpoints", client, "put", "own", "1")[0] == 0, 30, "etcd")
            s.shell("echo 1 >f; ln f g")
            s.start("--standby", to=client)
            s.stops("needs keelfs")
            s.start(to=client)
            tap.wait_until(lambda: served.keelfs("--endpoints", client, "get", "/g")[1] == "/g\n1\n\n", 30, "the copy")
            expect("modes, owners" in s.output(), s.output())
            s.mirror.send_signal(signal.SIGTERM)
            expect_equal(s.mirror.wait(), 0, "the status after SIGTERM")
    finally:
        etcd.kill()
        etcd.wait()


@test(limit=120, needs=NEEDS)
def leases_start_at_the_promotion(base):
    with sites(base) as s:
        def leased(ttl, *keys):
            lease = s.run(s.source, "lease", "grant", ttl).split()[1]
            for key in keys:
                s.run(s.source, "put", key, "1", "--lease", lease)
            return lease
        before, ended = leased(600, "/a", "/b"), leased(600, "/ended")
        own = s.run(s.standby, "lease", "grant", 600).split()[1]
        s.start("--standby")
        s.catches_up()
        after = leased(36000000, "/c", "/permanent")
        s.run(s.source, "put", "/permanent", "2")
        s.run(s.source, "lease", "revoke", ended)
        s.catches_up()
        tap.wait_until(lambda: "found 3 " in s.run(s.standby, "lease", "list"), 30, "the end of an unused lease", pause=0.3)
        expect(int(os.getxattr(s.there + "/a", "user.keelfs.ttl")) > 10**9, "a lease runs before the promotion")
        s.kill()
        for _ in range(2):
            s.run(s.standby, "standby", "promote")
        expect_equal(s.difference(), "")
        expect_equal(sorted(s.run(s.standby, "lease", "list").split()[3:]), sorted([own, before, after]))
        for lease, ttl in ((before, 600), (after, 36000000)):
            expect("TTL(%ds)" % ttl in s.run(s.standby, "lease", "timetolive", lease), "another TTL")
            s.run(s.standby, "lease", "revoke", lease)
        expect_equal(sorted(n for n in os.listdir(s.there) if n != ".keelfs"), ["last", "permanent"])


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
