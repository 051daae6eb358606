#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real access_log" tier=quick seconds=240 load
"""The access log (docs/operations/SECURITY.md), gaps in the ordinary log, and the writers in `keelfs top`."""

import base64
import contextlib
import json
import os
import re
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

from harness import ROOT, cluster, h2, joined, metrics, rig, tap
from harness.h2 import bytes_field
from harness.tap import expect, expect_equal, test

MANUAL = Path(ROOT) / "docs/operations/SECURITY.md"
KEY, SECRET = b"/secrets/db", b"correct-horse-battery"


def post(member, path, token="", **fields):
    """Returns the first response, or the error."""
    body = json.dumps(fields, default=lambda data: base64.b64encode(data).decode()).encode()
    request = urllib.request.Request("%s/v3/%s" % (member.url, path), body, {"Authorization": token})
    try:
        with urllib.request.urlopen(request, timeout=60 * tap.SLOW) as response:
            return json.loads(response.readline())
    except urllib.error.HTTPError as error:
        return json.load(error)


def page(member, path):
    with urllib.request.urlopen(member.url + path) as response:
        return response.read().decode()


def connect(member):
    return h2.Connection(int(member.url.rsplit(":", 1)[1]))


def records(path, **wanted):
    text = Path(path).read_bytes().rpartition(b"\n")[0].decode() if os.path.exists(path) else ""
    return [r for r in map(json.loads, text.splitlines()) if all(r.get(k) == v for k, v in wanted.items())]


def await_records(path, **wanted):
    return tap.wait_until(lambda: records(path, **wanted), 10, "a record with %s" % tap.short(wanted))


@contextlib.contextmanager
def logging(base, *flags, log=None):
    log = log or base + "/access"
    with cluster.running(cluster.members_of(base, 1, ["--access-log", log, *flags])) as (member,):
        yield member, log


@contextlib.contextmanager
def small_disk(base):
    rig.need_root("a tmpfs")
    os.mkdir(base + "/disk")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "none", base + "/disk"], check=True)
    try:
        yield base + "/disk"
    finally:
        rig.unmount(base + "/disk")


def fill(disk):
    with contextlib.suppress(OSError):
        Path(disk, "filler").write_bytes(bytes(1 << 20))


@test(needs=("jq",))
def every_way_to_read_a_secret_is_recorded_without_it(base):
    read, put = {"request_range": {"key": KEY}}, {"key": KEY, "value": SECRET, "prev_kv": True}
    by_grpc = [("/etcdserverpb.KV/Range", bytes_field(1, KEY)), ("/etcdserverpb.KV/RangeStream", bytes_field(1, KEY)),
               ("/keelfspb.Mount/Range", bytes_field(1, KEY)), ("/etcdserverpb.Maintenance/Snapshot", b""),
               ("/keelfspb.Mount/Txn", bytes_field(2, bytes_field(1, bytes_field(1, KEY))))]
    by_json = [("KV/Range", "kv/range", {"key": b"\0", "range_end": b"\0"}),
               ("KV/Range", "kv/range", {"key": b"/", "range_end": b"0", "revision": 2}),
               ("KV/Put", "kv/put", put),
               ("KV/Txn", "kv/txn", {"compare": [{"key": KEY, "target": "VALUE", "value": SECRET}]}),
               ("KV/Txn", "kv/txn", {"success": [{"request_txn": {"success": [read]}}]}),
               ("KV/Txn", "kv/txn", {"compare": [{"key": b"x", "version": 7}], "failure": [read]}),
               ("KV/Txn", "kv/txn", {"success": [{"request_range": {"key": b"a", "range_end": b"b"}},
                                                 {"request_put": put}]}),
               ("Watch/Watch", "watch", {"create_request": {"key": KEY, "start_revision": 1}}),
               ("Election/Leader", "election/leader", {"name": b"/secrets"}),
               ("Election/Observe", "election/observe", {"name": b"/secrets"}),
               ("KV/DeleteRange", "kv/deleterange", {"key": KEY, "prev_kv": True})]
    with logging(base, "--access-log-prefix", "/secrets/", "--access-log-prefix", "/a/,/b/") as (m, log):
        post(m, "kv/put", key=KEY, value=SECRET)  # these four fetch nothing
        post(m, "kv/range", key=KEY, keys_only=True)
        post(m, "kv/txn", failure=[read])
        post(m, "kv/range", key=b"/public")
        for path, request in by_grpc:
            expect(SECRET in connect(m).unary(path, request), path)
        for _, path, fields in by_json:
            expect("code" not in post(m, path, **fields), fields)
        expect_equal(m.stop(), 0)
    fetched, busiest = (subprocess.check_output(line.replace("/var/log/keelfs-access.log", log), shell=True, text=True)
                        for line in re.findall(r"^    (jq .*)", MANUAL.read_text(), re.M))
    wanted = [path.rsplit(".", 1)[1] for path, _ in by_grpc] + [call for call, _, _ in by_json]
    expect_equal(sorted(r["call"] for r in map(json.loads, fetched.splitlines()) if r["result"] != "started"),
                 sorted(wanted))
    expect_equal(busiest.split(), [str(len(wanted) + 3), '[null,"127.0.0.1"]'])
    expect_equal(len(records(log, result="started")), 3, "streams")
    expect_equal([r["event"] for r in records(log, call=None)], ["start", "stop"])
    for text in SECRET, base64.b64encode(SECRET), b"/public":
        expect(text not in Path(log).read_bytes(), text)
    expect_equal(os.stat(log).st_mode & 0o777, 0o600)


@test()
def a_denied_request_adds_16_ranges_and_counts_the_rest(base):
    with logging(base, "--access-log-prefix=/secrets/") as (m, log):
        for name in "root", "web":
            post(m, "auth/user/add", name=name, password="hunter2")
        post(m, "auth/user/grant", user="root", role="root")
        post(m, "auth/enable")
        web = post(m, "auth/authenticate", name="web", password="hunter2")["token"]
        keys = [b"/%d" % n for n in range(99)] + [KEY]
        post(m, "kv/txn", web, success=[{"request_range": {"key": key}} for key in keys])
        await_records(log, result="denied", key=KEY.decode())
        expect_equal([(r["key"], r["omitted_ranges"]) for r in records(log, result="denied")],
                     [(key.decode(), 84) for key in keys[:15] + [KEY]])
        post(m, "kv/txn", web, success=[{"request_put": {"key": KEY}}] * 100)  # a duplicate key
        await_records(log, result="failed", omitted_ranges=84)


@test()
def a_link_that_another_user_could_have_placed_sends_a_log_to_standard_error(base):
    os.mkdir(base + "/logs")
    os.chmod(base + "/logs", 0o777)
    log, victim = base + "/logs/log", Path(base, "victim")
    victim.write_text("kept\n")
    os.symlink(victim, log)
    with logging(base, log=log) as (m, _):
        def is_on_standard_error(key):
            post(m, "kv/range", key=key.encode())
            return '"key":"%s"' % key in m.output()

        tap.wait_until(lambda: is_on_standard_error("/at-the-start"), 10, "the record")
        os.remove(log)
        post(m, "kv/range", key=b"/in-the-file")
        await_records(log, key="/in-the-file")
        os.symlink(victim, log + ".new")
        os.rename(log + ".new", log)
        tap.wait_until(lambda: is_on_standard_error("/later"), 10, "the record")
        tap.wait_until(lambda: m.output().count("is not followed") == 2, 10, "two warnings")
    expect_equal(victim.read_text(), "kept\n")


@test(needs=("setpriv", "unshare"))
def dev_stdout_works_where_a_user_namespace_hides_its_owner(_):
    """As in a rootless container. The member stops at its data directory, after it has opened its logs."""
    rig.need_root("changing the user")
    wrap = ["setpriv", "--reuid=5000", "--regid=5000", "--clear-groups", "unshare", "--map-root-user"]
    if subprocess.run([*wrap, "true"], check=False, capture_output=True).returncode != 0:
        raise tap.Skip("users cannot create user namespaces here")
    script = "/proc/self/fd/0 server --log-outputs=/dev/stdout --data-dir=/proc/none | cat"
    with open(rig.keelfs(), "rb") as program:  # the user may be unable to reach its path
        done = subprocess.run([*wrap, "sh", "-c", script], stdin=program, capture_output=True, text=True, cwd="/",
                              check=True)
    expect("/proc/none" in done.stdout and "not followed" not in done.stderr, done.stdout + done.stderr)


@test()
def refusals_logins_and_changes_pass_any_prefix(base):
    with logging(base, "--access-log-prefix=/none/", "--warning-unary-request-duration=1ms") as (m, log):
        for name in "root", "web":
            post(m, "auth/user/add", name=name, password="hunter2")
            post(m, "auth/role/add", name=name)
            post(m, "auth/user/grant", user=name, role=name)
        post(m, "auth/enable")
        root, web = (post(m, "auth/authenticate", name=name, password="hunter2")["token"] for name in ("root", "web"))
        post(m, "auth/authenticate", name="web", password="hunter3")
        post(m, "auth/authenticate", name="hunter2", password="web")
        post(m, "kv/range", web, key=KEY)
        post(m, "watch", web, create_request={"key": KEY})
        post(m, "lock/lock", web, name=b"/secrets")
        post(m, "maintenance/snapshot", web)
        post(m, "kv/put", web, key=KEY, value="hunter2 is not base64!")
        post(m, "maintenance/alarm", root)
        post(m, "auth/role/grant", root, name="web", perm={"key": KEY})
        post(m, "auth/disable", root)
        await_records(log, call="Auth/AuthDisable", user="root", result="ok")
        expect_equal([(r["call"], r.get("user"), r.get("key")) for r in records(log, result="denied")],
                     [("Auth/Authenticate", "web", None), ("Auth/Authenticate", None, None),
                      ("KV/Range", "web", "/secrets/db"), ("Watch/Watch", "web", "/secrets/db"),
                      ("Lock/Lock", "web", "/secrets/"), ("Maintenance/Snapshot", "web", None)])
        await_records(log, call="KV/Put", result="failed", address="127.0.0.1")
        await_records(log, call="Auth/UserGrantRole", target_user="web", role="web")
        await_records(log, op="grant-read", user="root", role="web", key="/secrets/db")
        expect_equal(records(log, call="Maintenance/Alarm"), [], "a list of alarms")
        for text in "hunter", root, web:
            expect(text not in Path(log).read_text() + m.output(), text)
        for line in "authentication failed.*web at 127.0.0.1", "slow request.*127.0.0.1":
            expect(re.search(line, m.output()), m.output())


@test()
def any_key_stays_in_its_line_and_an_abandoned_write_is_unknown(base):
    Path(base, "access").write_text("{}")  # a crash has left no newline
    with logging(base) as (m, log):
        for key, text in ((b'"}\n\0\x1b', '"}\n\0\x1b'), (b"\xff\\xff\xc3", r"\xff\x5cxff\xc3"),
                          ("é\x85\u2028".encode(), "é\x85\u2028"), (b"k" * 5000, "k" * 4096 + r"\...")):
            post(m, "kv/range", key=key)
            await_records(log, key=text)
        client = connect(m)
        client.send(h2.call(1, "/etcdserverpb.KV/Put", bytes_field(1, b"left")) + h2.frame(3, 0, 1, b"\0\0\0\x08"))
        await_records(log, key="left", result="unknown")


@test()
def a_stalled_reader_delays_nothing_and_every_record_is_counted(base):
    os.mkfifo(base + "/access")
    with open(os.open(base + "/access", os.O_RDWR), "rb") as pipe, logging(base) as (m, _):
        for _ in range(5):  # 12 MB of records
            expect(post(m, "kv/txn", success=[{"request_range": {"key": bytes(4000)}}] * 100)["succeeded"], "a read")
        expect("access log has lost" in page(m, "/health"), "no warning")
        lost = written = 0
        while lost + written < 500:
            record = json.loads(pipe.readline())
            lost, written = lost + record.get("lost", 0), written + ("call" in record)
        expect_equal((lost + written, lost), (500, metrics.value(m.url, "keelfs_access_log_records_lost_total")))


@test(limit=60)
def both_logs_survive_a_full_disk_and_a_rename(base):
    with small_disk(base) as disk, logging(base, "--bcrypt-cost=4", "--log-format=json", "--log-outputs",
                                           disk + "/log", log=disk + "/access") as (m, log):
        def fail_login():
            post(m, "auth/authenticate", name="root", password="wrong")
        post(m, "auth/user/add", name="root", password="right")
        post(m, "auth/user/grant", user="root", role="root")
        post(m, "auth/enable")
        await_records(log, call="Auth/AuthEnable", result="ok")
        fill(disk)
        counters, logins = ("keelfs_log_lines_dropped_total", "keelfs_access_log_records_lost_total"), 0
        while not all(metrics.value(m.url, name) for name in counters):
            for _ in range(20):
                fail_login()
            logins += 20
        os.unlink(disk + "/filler")
        tap.wait_until(lambda: sum(r.get("lost", r.get("result") == "denied") for r in records(log)) == logins, 10,
                       "a record or a count for each login")
        tap.wait_until(lambda: metrics.value(m.url, counters[0]) == sum(
            int(r["msg"].split()[0]) for r in records(disk + "/log") if "were dropped" in r["msg"]), 10, "the count")
        for path in log, disk + "/log":
            os.rename(path, path + ".1")
            tap.wait_until(lambda: os.path.exists(path), 10, "a new file")
            fail_login()
            await_records(path)


@test()
def logrotate_gets_time_to_create_the_next_file(base):
    with logging(base) as (m, log):
        for key in "a", "b", "c":
            began = time.monotonic()
            os.rename(log, log + key)
            post(m, "kv/range", key=key.encode())
            await_records(log, key=key)
            expect(time.monotonic() - began >= 0.2, "the member created the file at once")


@test(limit=90)
def the_enrollment_port_is_recorded_and_status_reports_losses(base):
    n1, web = joined.machines("n1", "web")
    with small_disk(base) as disk:
        log = n1.environment["KEELFS_ACCESS_LOG"] = disk + "/access"
        n1.init()
        token = n1.token("--mount-only")
        web.join(n1, token, "--mount-only")
        n1.ask("token-list", web)
        web.write("cluster/old", "text")
        os.rename(web.mount + "/old", web.mount + "/new")
        await_records(log, call="Enroll/token-create", user="keelfs.machine." + n1.id(), result="ok")
        await_records(log, call="Enroll/join", name="web", address="127.0.0.1", result="ok")
        await_records(log, call="Enroll/token-list", user=None, result="denied")
        for key in "/old", "/new":
            expect("program=" in await_records(log, op="move", key=key, to="/new")[0]["reported"], "no program")
        expect(token not in Path(log).read_text() and not records(log, call="Enroll/heartbeat"), "too much")
        n1.run("cert", "issue", "app", base + "/app", "--prefix", "/app/", "--deploy", "shop")
        n1.run("ca", "rotate", "--timeout=1s", status=1)
        n1.run("machine", "list")
        await_records(log, call="Enroll/machine-list")
        expect_equal(([(r.get("prefixes"), r.get("deploys")) for r in records(log, call="Enroll/grant")],
                      records(log, call="Enroll/rotate-finish")), ([("/app/", "shop")], []))
        fill(disk)
        tap.wait_until(lambda: n1.attempt("get", "\1" * 4000) and "access_log_lost" in n1.attempt(
            "status", "-w", "json").stdout, 30, "the warning")
        web.stop()
        n1.stop()


@test()
def top_names_writers_without_fetching_values(base):
    with logging(base) as (m, log), subprocess.Popen([rig.keelfs(), "top", "--endpoints", m.url, "-w", "json", "-i",
                                                      "300ms", "-n", "1000"], stdout=subprocess.PIPE) as top:
        try:
            await_records(log, op="watch", values=False)
            post(m, "kv/txn", success=[{"request_put": {"key": key}} for key in (b"/jobs/a1/x", b"/jobs/a2/x")])
            report = next(r for r in map(json.loads, top.stdout) if r["writers"])
        finally:
            top.kill()
        expect_equal([(w["author"], base64.b64decode(w["prefix"])) for w in report["writers"]],
                     [("member=n1 address=127.0.0.1", b"/jobs/")])
        expect_equal(len(report["prefixes"]), 2)


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
