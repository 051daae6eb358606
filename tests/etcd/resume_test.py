#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd resumed watches" tier=quick seconds=400
# test: "etcd resumed watches self" tier=soak seconds=400 args="--self"
"""Watches that resume after the history budget has compacted.  They must get
what stock etcd, which compacts nothing by itself, gives them (--self).

    KEELFS=build/cmd/keelfs tests/etcd/resume_test.py [--self] [NAME...]"""

import base64
import contextlib
import json
import os
import sys
import urllib.request

import servers
from harness import etcdctl, metrics, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal
from terminals import Terminal, ctl

STOCK = "--self" in sys.argv


@contextlib.contextmanager
def cluster(size):
    ports = free_ports(2 * size)
    make, flags = (servers.Etcd, []) if STOCK else (
        servers.Keelfs, ["--quota-backend-bytes", str(4 << 20), "--snapshot-catchup-entries", "5"])
    members = [make(flags, number=n + 1, ports=(ports[:size], ports[size:])) for n in range(size)]
    try:
        for m in members:
            m.start()
        for m in members:
            m.wait()
        yield members
    finally:
        for m in members:
            m.close()


def coded(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def post(m, path, body, token=None):
    request = urllib.request.Request("http://%s/v3/%s" % (m.address, path), json.dumps(body).encode(),
                                     {"Authorization": token} if token else {})
    return urllib.request.urlopen(request, timeout=60 * tap.SLOW)


def call(m, path, **body):
    with post(m, path, body) as answer:
        return json.load(answer)


def put(m, key, value, **more):
    return int(call(m, "kv/put", key=coded(key), value=coded(value), **more)["header"]["revision"])


def churn(m):
    """Writes one and a half times the quota, so that all earlier revisions are compacted."""
    first, *_ = [put(m, "/status", os.urandom(250000)) for _ in range(25)]
    expect(STOCK or metrics.value(m.address, "etcd_debugging_mvcc_compact_revision") > first, "the budget has not compacted")


def watch(m, key, revision, token=None, **more):
    """The first event as (type, key, value, previous value), or "compacted"."""
    if key.endswith("/"):
        more["range_end"] = coded(key[:-1] + "0")
    with post(m, "watch", {"create_request": {"key": coded(key), "start_revision": revision, **more}}, token) as stream:
        expect(json.loads(stream.readline())["result"]["created"], "the watch was not created")
        result = json.loads(stream.readline())["result"]
    if "compact_revision" in result:
        return "compacted"
    event = result["events"][0]
    fields = (event["kv"]["key"], event["kv"].get("value", ""), event.get("prev_kv", {}).get("value", ""))
    return (event.get("type", "PUT"), *(base64.b64decode(field).decode() for field in fields))


@tap.test(limit=180)
def etcdctl_watches_locks_and_elections_survive_a_restart():
    with cluster(1) as (m,):
        at = [m.address]
        holder = Terminal(at, "lock", "--ttl", "600", "/lock")
        leader = Terminal(at, "elect", "/election", "one")
        held, (led, _) = holder.line(), leader.lines(2)
        waiter = Terminal(at, "lock", "--ttl", "600", "/lock")
        successor = Terminal(at, "elect", "/election", "two")
        tap.wait_until(lambda: metrics.value(m.address, "etcd_debugging_mvcc_watcher_total") == 2, 30, "the waiters' watches")
        start = str(put(m, "/config/a", "first"))
        watchers = [Terminal(at, "watch", "--rev", start, *words) for words in (["/config/a"], ["--prefix", "/config/"])]
        for w in watchers:
            expect_equal(w.lines(3), ["PUT", "/config/a", "first"], "the first event")
        silent = Terminal(at, "watch", "/config/a")  # resumes at the revision of that put
        tap.wait_until(lambda: metrics.value(m.address, "etcd_debugging_mvcc_watcher_total") == 5, 30, "the last watch")
        put(m, "/jobs/1", "")
        call(m, "kv/deleterange", key=coded("/jobs/1"))
        churn(m)
        m.close()
        m.start()
        m.wait()
        put(m, "/config/a", "second")
        for w in watchers:
            expect_equal(w.lines(3), ["PUT", "/config/a", "second"], "the event after the restart")
        expect_equal(silent.lines(6), ["PUT", "/config/a", "first", "PUT", "/config/a", "second"], "the silent watch")
        for key in (held, led):
            call(m, "kv/deleterange", key=coded(key))
        expect(waiter.line().startswith("/lock/"), "the waiter did not get the lock")
        expect_equal(successor.lines(2)[1], "two", "the next leader")
        for terminal in (holder, leader, waiter, successor, silent, *watchers):
            terminal.process.kill()
            terminal.process.wait()


@tap.test(limit=180)
def idle_watches_resume_on_every_member_and_others_skip_nothing():
    with cluster(3) as members:
        m, _, lagging = members
        lease = call(m, "lease/grant", TTL=600)["ID"]
        put(m, "/leased/a", "1", lease=lease)
        start = [put(m, key, "1") for key in ("/deleted/a", "/busy/a", "/idle/a")][-1] + 1
        ctl([m.address], "endpoint", "health", "--cluster")
        lagging.close()
        tap.wait_until(lambda: etcdctl.attempt(m.address, "get", "none", seconds=5).returncode == 0, 60, "a leader")
        put(m, "/busy/a", "2")
        call(m, "kv/deleterange", key=coded("/deleted/a"))
        call(m, "lease/revoke", ID=lease)
        put(m, "/busy/a", "3")
        churn(m)
        lagging.start()
        lagging.wait()
        for key in ("/idle/a", "/empty/a", "/deleted/a", "/leased/a"):
            put(m, key, "new")
        call(m, "kv/deleterange", key=coded("/busy/a"))
        for member in members:
            call(member, "kv/range", key=coded("none"))  # it has caught up
            expect_equal(watch(member, "/idle/a", start), ("PUT", "/idle/a", "new", ""), "a key")
            expect_equal(watch(member, "/idle/", start, prev_kv=True), ("PUT", "/idle/a", "new", "1"), "a prefix")
            expect_equal(watch(member, "/empty/", start), ("PUT", "/empty/a", "new", ""), "an empty prefix")
            expect_equal(watch(member, "/busy/", start, filters=["NOPUT"]), ("DELETE", "/busy/a", "", ""), "deletions")
            for key, missed in (("/busy/a", ("PUT", "/busy/a", "2", "")), ("/deleted/", ("DELETE", "/deleted/a", "", "")),
                                ("/leased/", ("DELETE", "/leased/a", "", ""))):
                expect(watch(member, key, start) in (missed, "compacted"), "a watch of %s skipped an event" % key)

        for words in ("user add root:secret", "user grant-role root root", "user add app:secret", "role add app",
                      "role grant-permission app --prefix read /idle/", "user grant-role app app", "auth enable"):
            ctl([m.address], *words.split())
        token = call(m, "auth/authenticate", name="app", password="secret")["token"]
        expect_equal(watch(m, "/idle/", start, token), ("PUT", "/idle/a", "new", ""), "a confined user's prefix")
        ctl([m.address], "--user", "root:secret", "compaction", str(start + 1))
        expect_equal(watch(m, "/idle/", start, token), "compacted", "after a client's compaction")
        expect_equal(watch(m, "/idle/", start + 1, token), ("PUT", "/idle/a", "new", ""), "from that compaction")


def more(parser):
    parser.add_argument("--self", action="store_true", help="run against stock etcd")


def rig_of(_):
    if not rig.shutil.which("etcdctl"):
        tap.skip_all("etcdctl is not installed")
    return servers.Nothing()


if __name__ == "__main__":
    tap.main(__doc__, rig_of, more)
