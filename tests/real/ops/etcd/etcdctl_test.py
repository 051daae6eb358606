#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real etcdctl" tier=ci seconds=300
"""Stock etcdctl against three members: whoever uses etcd today points it at
keelfs, and what it writes is on every mount.

The expected output is what etcd's own documentation of etcdctl shows."""

import base64
import json
import os
import random
import re
import subprocess
import threading
import urllib.error
import urllib.request

from harness import calls, cluster, rig, tap, waits
from harness.inotify import Watcher
from harness.member import Member
from harness.tap import expect, expect_equal, test

NEEDS = ("etcdctl",)
ADVERTISED = "http://127.0.0.1:1"  # ports are the system's choice: nobody connects there


def port_of(node):
    return int(re.search(r"listening at http://127\.0\.0\.1:(\d+)", node.output()).group(1))


class Trio(cluster.Cluster):
    def __init__(self, base, arguments=()):
        super().__init__(base, options=cluster.patient(), arguments=[
            "--listen-client-urls", "http://127.0.0.1:0", "--advertise-client-urls", ADVERTISED, *arguments])

    def endpoints(self, *members):
        return ",".join("127.0.0.1:%d" % port_of(m) for m in members or self.members)


def command(endpoints, *words):
    return ["etcdctl", "--endpoints", endpoints, "--command-timeout=%ds" % (20 * tap.SLOW),
            "--dial-timeout=%ds" % (10 * tap.SLOW), *words]


ENVIRONMENT = dict(os.environ, ETCDCTL_API="3")


def run(endpoints, *words, stdin="", status=0):
    done = subprocess.run(command(endpoints, *words), input=stdin, capture_output=True, text=True,
                          env=ENVIRONMENT)
    expect_equal(done.returncode, status, "exit status of etcdctl %s\n%s%s" % (" ".join(words), done.stdout,
                                                                              done.stderr))
    return done.stdout if status == 0 else done.stderr


class Running:
    """An etcdctl that goes on; its lines arrive by and by."""

    def __init__(self, endpoints, *words):
        self.process = subprocess.Popen(command(endpoints, *words), stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                        stdin=subprocess.DEVNULL, text=True, env=ENVIRONMENT,
                                        preexec_fn=rig.die_with_parent)
        self.lines = []
        self.thread = threading.Thread(target=self._read, daemon=True)
        self.thread.start()

    def _read(self):
        for line in self.process.stdout:
            self.lines.append(line.rstrip("\n"))

    def wait_count(self, count, what):
        try:
            tap.wait_until(lambda: len(self.lines) >= count, 20, what)
        except tap.Failure as failure:
            raise tap.Failure("%s; it said %s" % (failure, self.lines)) from None

    def wait_lines(self, wanted, what):
        self.wait_count(len(wanted), what)
        expect_equal(self.lines[:len(wanted)], wanted, what)

    def end(self):
        self.process.terminate()
        self.process.wait()
        self.thread.join()


@test(limit=120, needs=NEEDS)
def keys_are_put_got_and_deleted_through_any_member(base):
    with Trio(base) as c:
        one, two, three = (c.endpoints(m) for m in c.members)
        expect_equal(run(one, "put", "/foo", "bar"), "OK\n")
        expect_equal(run(two, "get", "/foo"), "/foo\nbar\n")
        expect_equal(calls.read_or_none(c.members[2].root + "/foo"), b"bar", "the file of what was put")
        expect_equal(run(three, "put", "/foo", "baz", "--prev-kv"), "OK\n/foo\nbar\n")
        for key in ("/foo1", "/foo2", "/foo3", "/zoo"):
            run(one, "put", key, "at " + key)
        expect_equal(run(two, "get", "--prefix", "/foo", "--keys-only"), "/foo\n\n/foo1\n\n/foo2\n\n/foo3\n\n")
        expect_equal(run(two, "get", "--from-key", "/foo3", "--print-value-only"), "at /foo3\nat /zoo\n")
        expect_equal(run(two, "get", "/foo1", "/foo3"), "/foo1\nat /foo1\n/foo2\nat /foo2\n")
        expect_equal(run(two, "get", "--prefix", "/foo", "--limit=1", "--order=DESCEND", "--sort-by=KEY"),
                     "/foo3\nat /foo3\n")
        answer = json.loads(run(three, "get", "/foo", "-w", "json"))
        expect_equal((answer["count"], answer["kvs"][0]["version"]), (1, 2))
        created = answer["kvs"][0]["create_revision"]
        expect_equal(run(three, "get", "/foo", "--rev=%d" % created), "/foo\nbar\n")
        expect_equal(run(one, "get", "absent"), "")
        expect_equal(run(one, "del", "/foo", "--prev-kv"), "1\n/foo\nbaz\n")
        expect_equal(run(two, "del", "--prefix", "/foo"), "3\n")
        expect_equal(run(two, "del", "/foo"), "0\n")
        left = [name for name in os.listdir(c.members[0].root) if not name.startswith("%")]
        expect_equal(left, ["zoo"], "what is left on the mount")
        calls.put(c.members[0].root + "/by-file", b"written here")
        expect_equal(run(three, "get", "/by-file"), "/by-file\nwritten here\n")
        expect("key is not provided" in run(one, "put", "", "x", status=1), "the refusal of an empty key")
        c.stop()


@test(limit=120, needs=NEEDS)
def transactions_and_compaction(base):
    with Trio(base) as c:
        all_of_them = c.endpoints()
        run(all_of_them, "put", "user", "bad")
        script = 'value("user") = "bad"\n\ndel user\n\nput user good\n\n'
        expect_equal(run(all_of_them, "txn", stdin=script), "SUCCESS\n\n1\n")
        expect_equal(run(all_of_them, "txn", stdin=script), "FAILURE\n\nOK\n")
        expect_equal(run(all_of_them, "get", "user"), "user\ngood\n")
        twice = 'version("user") > "0"\n\nput a 1\nput a 2\n\n\n'
        expect("duplicate key given in txn request" in run(all_of_them, "txn", stdin=twice, status=1), "duplicates")
        now = json.loads(run(all_of_them, "get", "user", "-w", "json"))["header"]["revision"]
        expect_equal(run(all_of_them, "compaction", str(now)), "compacted revision %d\n" % now)
        expect("required revision has been compacted" in run(all_of_them, "get", "user", "--rev=%d" % (now - 1),
                                                             status=1), "reading what was compacted")
        expect("required revision has been compacted" in run(all_of_them, "compaction", str(now), status=1),
               "compacting twice")
        expect("required revision is a future revision" in run(all_of_them, "compaction", str(now + 99), status=1),
               "compacting the future")
        c.stop()


@test(limit=120, needs=NEEDS)
def a_watch_hears_what_others_and_mounts_do(base):
    with Trio(base) as c:
        one, two = c.endpoints(c.members[0]), c.endpoints(c.members[1])
        run(one, "put", "/w/early", "1")
        first = json.loads(run(one, "get", "/w/early", "-w", "json"))["kvs"][0]["mod_revision"]
        watch = Running(two, "watch", "--prefix", "/w/", "--rev=%d" % first)
        plain = Running(one, "watch", "/w/late", "--prev-kv", "--rev=%d" % first)
        watch.wait_lines(["PUT", "/w/early", "1"], "the past")
        run(one, "put", "/w/late", "2")
        calls.put(c.members[2].root + "/w/file", b"by file")
        os.unlink(c.members[2].root + "/w/early")
        watch.wait_lines(["PUT", "/w/early", "1", "PUT", "/w/late", "2", "PUT", "/w/file", "by file", "DELETE", "/w/early",
                          ""], "all of it, in order")
        run(one, "put", "/w/late", "3")
        tap.wait_until(lambda: plain.lines[-6:] == ["PUT", "/w/late", "2", "PUT", "/w/late", "3"]
                       or plain.lines[-5:] == ["PUT", "/w/late", "2", "/w/late", "3"], 15,
                       "the value before: %s" % plain.lines)
        watch.end()
        plain.end()
        c.stop()


def events_in(watch):
    """What `etcdctl watch -w json` has printed: (revision, type, key) of each event."""
    return [(e["kv"]["mod_revision"], "DELETE" if e.get("type") == 1 else "PUT",
             base64.b64decode(e["kv"]["key"]).decode())
            for line in watch.lines if line.startswith("{") for e in json.loads(line)["Events"] or ()]


def write_while_away(c, leader, late, turn, compact=False):
    """Puts and deletes files below w/, and so much beside them that the log no
    longer has it when `late` is back, and that it gets a whole state.  Returns
    how many events w/ has, and the revision compacted."""
    states = late.output().count("is in place")
    late.freeze()
    tap.note("seed %d" % tap.SEED)
    events, chance = 0, random.Random(tap.SEED + turn)
    for number in range(400):
        calls.put("%s/big%d" % (leader.root, number), chance.randbytes(120000))
        if number % 8 == 0:
            calls.put("%s/w/%d-%d" % (leader.root, turn, number % 5), b"%d" % number)
            events += 1
        if number % 32 == 0:
            os.unlink("%s/w/%d-%d" % (leader.root, turn, number % 5))
            events += 1
    compacted = 0
    if compact:
        compacted = calls.revision(leader.root) - 20
        run(c.endpoints(leader), "compaction", "--physical", str(compacted))  # so that the snapshot has it
    tap.wait_until(lambda: leader.output().count("heartbeat timeout") > turn, 20, "the end of the connection")
    late.thaw()
    calls.put(leader.root + "/after", b"%d" % turn)  # moves on what waits for it
    tap.wait_until(lambda: late.output().count("is in place") > states, 40, "the state's installation")
    return events, compacted


@test(limit=300, needs=NEEDS)
def a_watch_on_a_member_that_was_behind_has_each_event_or_hears_that_it_is_compacted(base):
    with Trio(base, ["--snapshot-catchup-entries", "5"]) as c:
        leader, (late, _) = c.followers()
        os.mkdir(leader.root + "/w")
        calls.put(leader.root + "/w/first", b"1")
        first = calls.revision(leader.root)
        there, here = (Running(c.endpoints(m), "watch", "--prefix", "/w/", "--rev=%d" % first, "-w", "json")
                       for m in (late, leader))
        tap.wait_until(lambda: len(events_in(there)) == 1, 15, "the first event")
        count, _ = write_while_away(c, leader, late, 0)
        tap.wait_until(lambda: len(events_in(there)) > count, 30, "all events")
        tap.wait_until(lambda: len(events_in(here)) > count, 30, "all events on the leader")
        expect_equal(events_in(there), events_in(here), "events where a state came")
        expect_equal(len(events_in(there)), 1 + count, "events")

        _, compacted = write_while_away(c, leader, late, 1, compact=True)
        expect(tap.ended(there.process, 30) is not None, "the watch did not end")
        there.thread.join()
        expect("required revision has been compacted" in "".join(there.lines[-3:]), "its last words: %s"
               % [line[:300] for line in there.lines[-3:]])
        seen = events_in(there)
        expect_equal(seen, events_in(here)[:len(seen)], "events before the watch ended")
        expect(seen[-1][0] < compacted, "it had revision %d, and ended" % seen[-1][0])
        again = Running(c.endpoints(late), "watch", "--prefix", "/w/", "--rev=%d" % compacted, "-w", "json")
        calls.put(leader.root + "/w/last", b"1")
        tap.wait_until(lambda: events_in(again)[-1:] == events_in(here)[-1:] and events_in(again)[-1][2] == "/w/last",
                       30, "the last event")
        expect_equal(events_in(again), [e for e in events_in(here) if e[0] >= compacted], "what follows the compaction")
        for watch in (here, again):
            watch.end()
        c.stop()


@test(limit=120, needs=NEEDS)
def leases_keep_and_end_keys(base):
    with Trio(base) as c:
        one, two, three = (c.endpoints(m) for m in c.members)
        watch = Running(three, "watch", "--prefix", "/svc/", "--rev=1")
        granted = re.fullmatch(r"lease ([0-9a-f]{16}) granted with TTL\(600s\)\n", run(one, "lease", "grant", "600"))
        expect(granted, "the answer of lease grant")
        lease = granted.group(1)
        expect_equal(run(two, "put", "/svc/a", "1", "--lease=" + lease), "OK\n")
        expect(os.path.exists(c.members[0].root + "/svc/a"), "the file of a key with a lease")
        told = run(three, "lease", "timetolive", lease, "--keys")
        expect(re.fullmatch(r"lease %s granted with TTL\(600s\), remaining\(\d+s\), attached keys\(\[/svc/a\]\)\n" % lease,
                            told), told)
        expect_equal(run(two, "lease", "keep-alive", "--once", lease), "lease %s keepalived with TTL(600)\n" % lease)
        expect_equal(run(two, "lease", "list"), "found 1 leases\n%s\n" % lease)
        expect_equal(run(three, "lease", "revoke", lease), "lease %s revoked\n" % lease)
        expect_equal(run(one, "get", "/svc/a"), "")
        expect("already expired" in run(one, "lease", "timetolive", lease), "a lease that is gone")
        expect("requested lease not found" in run(one, "lease", "revoke", lease, status=1), "revoking it again")
        expect("requested lease not found" in run(one, "put", "k", "v", "--lease=" + lease, status=1), "using it")
        short = re.search("lease ([0-9a-f]+) granted", run(one, "lease", "grant", "10")).group(1)
        run(two, "put", "/svc/b", "2", "--lease=" + short)
        tap.expect_rate(os.path.exists(c.members[0].root + "/svc/b"), "the file of a key with a lease")
        watch.wait_lines(["PUT", "/svc/a", "1", "DELETE", "/svc/a", "", "PUT", "/svc/b", "2", "DELETE", "/svc/b", ""],
                         "lives and deaths")
        expect(not os.path.exists(c.members[2].root + "/svc/b"), "the file of a key whose lease has ended")
        watch.end()
        c.stop()


@test(limit=120, needs=NEEDS)
def locks_exclude_and_elections_have_one_winner(base):
    with Trio(base) as c:
        one, two = c.endpoints(c.members[0]), c.endpoints(c.members[1])
        first = Running(one, "lock", "l")
        first.wait_count(1, "the first lock")
        expect(re.fullmatch("l/[0-9a-f]+", first.lines[0]), first.lines[0])
        second = Running(two, "lock", "l")
        tap.wait_until(lambda: len(run(one, "get", "--prefix", "l/", "--keys-only").split()) == 2, 20, "the second's key")
        tap.settle(0.5 if tap.SOAK else 0.1)
        expect_equal(second.lines, [], "a second owner")
        first.end()
        second.wait_count(1, "the second lock")
        second.end()
        leader = Running(one, "elect", "e", "me")
        leader.wait_count(2, "the leader")
        expect_equal(leader.lines[1], "me")
        observer = Running(two, "elect", "-l", "e")
        observer.wait_count(2, "the observer")
        expect_equal(observer.lines[:2], leader.lines)
        observer.end()
        leader.end()
        c.stop()


@test(limit=120, needs=NEEDS)
def operators_see_the_cluster(base):
    with Trio(base) as c:
        run(c.endpoints(), "put", "a", "1")
        c.agree()

        def with_one_leader():
            found = json.loads(run(c.endpoints(), "endpoint", "status", "-w", "json"))
            leaders = {s["Status"].get("leader") for s in found}
            return found if tap.SOAK or (len(leaders) == 1 and all(leaders)) else None
        statuses = tap.wait_until(with_one_leader, 20, "a leader that all members know")
        expect_equal(len(statuses), 3)
        ids = {s["Status"]["header"]["member_id"] for s in statuses}
        expect_equal(len(ids), 3, "identities")
        for s in (s["Status"] for s in statuses):
            expect(s["version"].startswith("3.6."), s)
            expect(s["dbSize"] > 0, s)
            expect(s["leader"] in ids, s)
            expect(s["raftAppliedIndex"] > 0 and s["raftTerm"] > 0, s)
        waits.for_value(lambda: run(c.endpoints(), "endpoint", "status", "-w", "table").count(" true "), 1,
                        "leaders in the table")
        health = subprocess.run(command(c.endpoints(), "endpoint", "health"), capture_output=True, text=True,
                                env=ENVIRONMENT)
        expect_equal((health.stdout + health.stderr).count("is healthy"), 3, "healthy members")
        hashes = {h["HashKV"]["hash"] for h in json.loads(run(c.endpoints(), "endpoint", "hashkv", "-w", "json"))}
        expect_equal(len(hashes), 1, "different hashes")
        expect_equal(run(c.endpoints(), "alarm", "list"), "")
        saved = os.path.join(base, "snapshot")
        run(c.endpoints(c.members[0]), "snapshot", "save", saved)
        expect_equal(os.path.getsize(saved) % 512, 32, "the rest of the snapshot's size by 512")
        statuses = tap.wait_until(with_one_leader, 20, "a leader that all members know")
        leader = next(s["Status"]["leader"] for s in statuses)
        target = next(i for i in ids if i != leader)
        at_leader = next(s["Endpoint"] for s in statuses if s["Status"]["header"]["member_id"] == leader)
        expect_equal(run(at_leader, "move-leader", "%x" % target),
                     "Leadership transferred from %x to %x\n" % (leader, target))
        listed = run(c.endpoints(), "member", "list")
        expect_equal(listed.count(", started, "), 3, "members in\n" + listed)
        expect_equal(listed.count(", %s, false" % ADVERTISED), 3, "client URLs in\n" + listed)
        c.stop()


@test(limit=120, needs=NEEDS)
def a_store_without_users_says_so(base):
    with Trio(base) as c:
        e = c.endpoints()
        expect_equal(run(e, "user", "list"), "")
        expect_equal(run(e, "role", "list"), "")
        expect("root user does not exist" in run(e, "auth", "enable", status=1), "auth enable")
        expect_equal(run(e, "auth", "disable"), "Authentication Disabled\n")
        expect("user name not found" in run(e, "user", "get", "x", status=1), "user get")
        expect("role name not found" in run(e, "role", "get", "x", status=1), "role get")
        c.stop()


def http(port, path):
    try:
        with urllib.request.urlopen("http://127.0.0.1:%d%s" % (port, path)) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as answer:
        return answer.code, answer.read().decode()


@test(limit=60)
def the_same_port_answers_http(base):
    with Trio(base) as c:
        port = port_of(c.members[0])
        waits.for_value(lambda: http(port, "/health"), (200, '{"health":"true","reason":""}'), "/health")
        for path in ("/livez", "/readyz", "/readyz/linearizable_read"):
            waits.for_value(lambda: http(port, path), (200, "ok\n"), path)
        expect("[+]serializable_read ok" in http(port, "/readyz?verbose")[1], "the checks by name")
        expect_equal(http(port, "/nothing")[0], 404)
        version = json.loads(http(port, "/version")[1])
        expect(version["etcdserver"].startswith("3.6.") and version["etcdcluster"] == "3.6.0", version)
        metrics = http(port, "/metrics")[1]
        for line in ("etcd_server_has_leader 1", "process_max_fds ",
                     'grpc_server_handled_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",'
                     'grpc_code="OK"} 0'):
            expect(any(got.startswith(line) for got in metrics.splitlines()), line)
        leader = tap.wait_until(lambda: [m for m in c.members if "etcd_server_is_leader 1" in http(port_of(m), "/metrics")[1]],
                                20, "a leader in the metrics")[0]
        others = [m for m in c.members if m is not leader]
        leader.freeze()
        others[0].freeze()
        alone = others[1]
        tap.wait_until(lambda: http(port_of(alone), "/health")[0] == 503, 20, "a minority that is unhealthy")
        expect_equal(http(port_of(alone), "/livez")[0], 200, "it lives all the same")
        leader.thaw()
        others[0].thaw()
        tap.wait_until(lambda: http(port_of(alone), "/health")[0] == 200, 20, "health again")
        c.stop()


@test(limit=60, needs=NEEDS)
def what_a_member_does_is_counted(base):
    """What etcd's alerts and dashboards ask for, on a follower too."""
    with Trio(base) as c:
        follower = c.followers()[1][0]
        e = c.endpoints(follower)

        def counts():
            lines = [line.split() for line in http(port_of(follower), "/metrics")[1].splitlines() if line[0] != "#"]
            return {line[0]: float(line[1]) for line in lines if len(line) == 2}
        before = counts()
        for value in "1", "2", "3":
            run(e, "put", "a", value)
        run(e, "del", "a")
        run(e, "get", "a")
        run(e, "txn", stdin="\nput b 1\nget a\n\n\n")
        run(e, "compaction", "--physical", "6")
        now = counts()
        for name, more in {"put": 4, "delete": 1, "range": 2, "txn": 1}.items():
            name = "etcd_mvcc_%s_total" % name
            expect(more <= now[name] - before[name] <= (more if "range" not in name else 1000),
                   "%s: %g, then %g" % (name, before[name], now[name]))
        for name in ("etcd_debugging_mvcc_db_compaction_keys_total", "etcd_disk_wal_fsync_duration_seconds_count",
                     "etcd_disk_backend_commit_duration_seconds_count"):
            expect(now[name] > before[name], "%s: %g, then %g" % (name, before[name], now[name]))
        for name in "wal_fsync", "backend_commit":
            name = "etcd_disk_%s_duration_seconds" % name
            rows = [now['%s_bucket{le="%s"}' % (name, le)] for le in ("0.001", "0.128", "8.192", "+Inf")]
            expect(rows == sorted(rows) and rows[-1] == now[name + "_count"] and now[name + "_sum"] > 0, "%r" % rows)
        expect_equal(now["etcd_server_proposals_pending"], 0, "writes under way")
        c.stop()


@test(limit=60, needs=NEEDS)
def a_key_put_here_and_renamed_over_another_keeps_its_inode_number(base):
    node = Member(base=base, arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                        "--advertise-client-urls", ADVERTISED])
    try:
        node.start()
        endpoint = "127.0.0.1:%d" % port_of(node)
        here, there = node.mounts
        for key in ("f", "tmp"):
            run(endpoint, "put", "/" + key, "of " + key)
        old, new = os.stat(there + "/f").st_ino, os.stat(here + "/tmp").st_ino
        os.rename(here + "/tmp", here + "/f")
        expect_equal(calls.read(there + "/f"), b"of tmp")
        expect(old != new, "two files have the number %d" % old)
        expect_equal([os.stat(m + "/f").st_ino for m in (here, there)], [new, new], "numbers")
        expect_equal(node.stop(), 0, "exit status")
        node.start()
        expect_equal([os.stat(m + "/f").st_ino for m in (here, there)], [new, new], "numbers after a restart")
    finally:
        node.close()


@test(limit=60, needs=NEEDS)
def a_save_with_a_backup_is_seen_as_its_steps(base):
    """What a watch has of it: no key twice in a revision."""
    node = Member(base=base, arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                        "--advertise-client-urls", ADVERTISED])
    try:
        node.start()
        endpoint = "127.0.0.1:%d" % port_of(node)
        f = node.mounts[0] + "/f"
        calls.put(f, b"old")
        os.setxattr(f, "user.keelfs.ttl", b"600")
        lease = int(os.getxattr(f, "user.keelfs.lease"), 16)
        first = calls.revision(node.mounts[0]) + 1
        os.rename(f, f + "~")
        calls.put(f, b"new")
        os.unlink(f + "~")
        watch = Running(endpoint, "watch", "--prefix", "/f", "--rev", str(first), "-w", "json")
        try:
            watch.wait_count(1, "the events")
            tap.wait_until(lambda: len(events_of(watch.lines)) >= 5, 10, "five events")
        finally:
            watch.process.kill()
            watch.process.wait()
        expect_equal(events_of(watch.lines),
                     [(first, "PUT", "/f~", "old", lease), (first, "DELETE", "/f", "", 0),
                      (first + 1, "PUT", "/f", "new", lease), (first + 1, "PUT", "/f~", "old", 0),
                      (first + 2, "DELETE", "/f~", "", 0)], "events")
    finally:
        node.close()


def events_of(lines):
    """(revision, type, key, value, lease) of what `etcdctl watch -w json` says"""
    return [(e["kv"]["mod_revision"], "DELETE" if e.get("type") == 1 else "PUT",
             base64.b64decode(e["kv"]["key"]).decode(), base64.b64decode(e["kv"].get("value", "")).decode(),
             e["kv"].get("lease", 0)) for line in lines for e in json.loads(line).get("Events", ())]


@test(limit=60, needs=NEEDS)
def an_emptied_directory_stays_for_who_holds_it(base):
    """A service's last instance leaves, and a new one comes: whoever watches,
    or works there, goes on.  Where nobody does the directory has gone."""
    node = Member(base=base, arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                        "--advertise-client-urls", ADVERTISED])
    try:
        node.start()
        endpoint = "127.0.0.1:%d" % port_of(node)
        here, there = node.mounts
        for service in ("web", "db", "mail", "idle"):
            run(endpoint, "put", "/services/%s/1" % service, "v")
        watcher = Watcher()
        watcher.add(here + "/services/web", "web")
        watcher.add(here + "/services", "services")
        working = subprocess.Popen(["sleep", "3600"], cwd=here + "/services/db")
        opened = os.open(here + "/services/mail", os.O_RDONLY)
        os.stat(here + "/services/idle")
        try:
            run(endpoint, "del", "--prefix", "/services/")
            expect_equal(os.path.exists(here + "/services/idle"), False, "what nobody holds")
            for service in ("web", "db", "mail"):
                expect_equal(os.listdir("%s/services/%s" % (here, service)), [], service)
            expect_equal(sorted(os.listdir(here + "/services")), ["db", "mail", "web"], "what is held")
            expect_equal(os.path.exists(there + "/services"), False, "a mount that nobody looks at")
            run(endpoint, "put", "/services/web/2", "v")
            found = watcher.until(lambda e: e.name == "2" and "CREATE" in e.kind, 10)
            expect(found is not None, "the next instance was not heard: %r" % watcher.seen)
            expect(not [e for e in watcher.seen
                        if "SELF" in e.kind or e.name == "web" and "OPEN" not in e.kind],
                   "events of the directory itself: %r" % watcher.seen)
            calls.put(here + "/services/mail/3", b"v")
            expect_equal(os.listdir(opened), ["3"], "what was made in it")
        finally:
            working.kill()
            working.wait()
            os.close(opened)
        tap.wait_until(lambda: sorted(os.listdir(here + "/services")) == ["mail", "web"], 20,
                       "the end of a directory that was let go")
        for key in ("a/1", "a/b/1", "a/b/c/1", "2"):
            run(endpoint, "put", "/tree/" + key, "v")
        subprocess.run(["rm", "-r", here + "/tree"], check=True)
        expect_equal(os.path.exists(here + "/tree"), False, "a tree that was removed")
        expect_equal(node.stop(), 0, "exit status")
    finally:
        node.close()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
