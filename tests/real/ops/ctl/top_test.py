#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "ctl top" tier=quick seconds=200
"""`keelfs top` against members that respond, are down, or hang."""

import fcntl
import functools
import json
import os
import pty
import re
import signal
import socket
import struct
import subprocess
import termios
import time

import grpc
from harness import rig, tap, waits
from harness.tap import expect, expect_equal, test
from harness.mock import AS_CHILD, Mock, header, message

ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith(("ETCDCTL_", "NO_COLOR", "TERM"))}
COUNTERS = """# HELP etcd_mvcc_put_total Puts.
etcd_mvcc_put_total %(a)d
etcd_mvcc_range_total %(b)e
etcd_mvcc_txn_total 7
etcd_debugging_mvcc_events_total %(a)d
etcd_server_quota_backend_bytes 2.147483648e+09
grpc_server_handling_seconds_sum{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} %(c)f
grpc_server_handling_seconds_sum{grpc_method="Status",grpc_service="etcdserverpb.Maintenance",grpc_type="unary"} 9e9
grpc_server_handling_seconds_count{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} %(a)d
etcd_disk_wal_fsync_duration_seconds_sum %(c)f
etcd_disk_wal_fsync_duration_seconds_count %(a)d
"""


def changes(requests, context):
    """Yields ten changes a second, in two folders."""
    next(requests)
    yield message((1, header(10)), (3, True))
    while context.is_active():
        yield message((1, header(11)), *[(11, message((2, message((1, key), (5, "value")))))
                                         for key in ("/a/b", "/a/c", "/a/b", "/x/y\x1b[2J/z", "plain")])
        time.sleep(0.1)


class Mocks:
    """m1 leads and responds; each test decides what the others do."""

    def __init__(self, *others, watch=changes):
        began = time.monotonic()

        def page():
            passed = time.monotonic() - began + 1
            return COUNTERS % {"a": passed * 1000, "b": passed * 20000, "c": passed * 2}
        status = message((1, header(12)), (2, "3.6.0"), (3, 12000000), (4, 1), (5, 1000), (6, 2), (7, 1000),
                         (8, "memberID:1 alarm:NOSPACE "), (9, 7000000))
        self.one = Mock({"Status": status, "Watch": watch}, page)
        self.endpoint = self.one.endpoint
        members = [(2, message((1, 1), (2, "m1"), (4, "http://" + self.endpoint)))]
        members += [(2, message((1, 2 + i), (2, "m%d" % (2 + i)), (4, "http://" + at))) for i, at in enumerate(others)]
        self.one.answers["MemberList"] = message((1, header(1)), *members)

    def top(self, *words):
        return subprocess.run([rig.keelfs(), "--endpoints", self.endpoint, "top", *words], capture_output=True,
                              text=True, env=ENVIRONMENT, stdin=subprocess.DEVNULL)


def repeated(body):
    """`top` counts a member that is late as down, which a busy machine can cause."""
    return functools.wraps(body)(lambda base: waits.eventually(lambda: body(base), 20))


def port_of(listener):
    return "127.0.0.1:%d" % listener.getsockname()[1]


@test()
@repeated
def rates_are_between_two_looks(base):
    cluster = Mocks()
    told = json.loads(cluster.top("-w", "json", "--interval=%ds" % (3 if tap.SOAK else 1)).stdout)
    one, = told["members"]
    expect(one["state"] == "leader" and told["prefixes"], told)
    for name, value, wanted in (("puts", told["puts"], 1000), ("gets", told["gets"], 20000), ("txns", told["txns"], 0),
                                ("watch events", one["watch_events"], 1000), ("a call", one["call_seconds"], 0.002),
                                ("fsync", one["fsync_seconds"], 0.002)):
        text = "%s: %s, not %s" % (name, value, wanted)
        expect(value is not None and (value > 0) == (wanted > 0), text)
        check = expect if wanted < 1 else tap.expect_rate  # means do not depend on the clock
        check(wanted * 0.8 <= value <= wanted * 1.2, text)
    expect_equal((one["name"], one["state"], one["lag"], one["db_size"], one["db_size_in_use"], one["db_size_quota"]),
                 ("m1", "leader", 0, 12000000, 7000000, 2147483648))
    folders = {entry["prefix"]: entry["changes"] for entry in told["prefixes"]}
    expect_equal(list(folders)[0], "L2Ev", "the busiest, /a/")
    tap.expect_rate(3 <= folders["L2Ev"] <= 40, "%s changes a second, not 30" % folders["L2Ev"])


@test()
@repeated
def who_is_down_holds_up_nobody(base):
    with socket.socket() as dead, socket.create_server(("127.0.0.1", 0)) as silent:
        dead.bind(("127.0.0.1", 0))
        others = port_of(dead), port_of(silent)
        cluster = Mocks(*others)
        began = tap.clock()
        done = cluster.top("--interval=1s")
        took = tap.clock() - began
    tap.expect_rate(took < 5 * tap.SLOW, "%.1f s" % took)
    lines = [line.split() for line in done.stdout.splitlines()]
    expect_equal([line[:2] for line in lines if line and re.match(r"m\d$", line[0]) and line[1] != "is"],
                 [["m1", "leader"], ["m2", "down"], ["m3", "down"],
                  ["m1", cluster.endpoint], ["m2", "http://" + others[0]], ["m3", "http://" + others[1]]], done.stdout)
    for part in ("m2 is down: cannot connect: connection refused", "m3 is down: no response", "alarm NOSPACE on m1"):
        expect(part + "\n" in done.stdout, "%r is missing:\n%s" % (part, done.stdout))
    expect("\x1b" not in done.stdout, "what keys hold is for no terminal")


@test()
@repeated
def a_report_fits_80_columns(base):
    cluster = Mocks()
    for name, shown in (("m1", "m1  "), ("control-plane-" + "é" * 12 + "-07", "control")):
        cluster.one.answers["MemberList"] = message(
            (1, header(1)), (2, message((1, 1), (2, name), (4, "http://" + cluster.endpoint))))
        lines = cluster.top("--interval=300ms").stdout.splitlines()
        expect(all(len(line) <= 80 for line in lines), "\n".join(lines))
        activity, storage = (line for line in lines if line.startswith(shown))
        expect(name[-2:] + " " in activity and "leader" in activity and activity.endswith("s"), activity)
        expect(cluster.endpoint in storage and storage.endswith("2.1 GB"), storage)


@test()
@repeated
def who_may_not_read_all_keys_is_told_so(base):
    def refuse(requests, _context):
        next(requests)
        why = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
        yield message((3, True), (4, True), (6, why))
    out = Mocks(watch=refuse).top("--interval=300ms").stdout
    expect("unavailable: etcdserver: permission denied\n" in out, out)
    quiet = Mocks(watch=refuse)
    out = quiet.top("--interval=300ms", "--prefixes=0").stdout
    expect("CHANGES" not in out and not quiet.one.requests("Watch"), "a watch that nobody wants")


@test()
@repeated
def a_token_that_went_with_a_member_is_replaced(base):
    cluster = Mocks()
    status, tokens = cluster.one.answers["Status"], []

    def authenticate(requests, _context):
        next(requests)
        tokens.append("t%d" % len(tokens))
        yield message((1, header(1)), (2, tokens[-1]))

    def answer(requests, context):
        next(requests)
        if dict(context.invocation_metadata()).get("token") == "t0":
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "etcdserver: invalid auth token")
        yield status
    cluster.one.answers.update(Authenticate=authenticate, Status=answer)
    done = cluster.top("--interval=300ms", "--user=joe:j")
    expect("m1      leader" in done.stdout and "down" not in done.stdout, done.stdout + done.stderr)
    expect_equal(tokens, ["t0", "t1"])


class Terminal:
    """A terminal of 80 columns with the command on it."""

    def __init__(self, cluster, size=(24, 80), **more):
        self.screen, inside = pty.openpty()
        self.resize(*size)
        self.before = termios.tcgetattr(inside)
        self.inside = inside
        self.process = subprocess.Popen([*AS_CHILD, "setsid", "--ctty", rig.keelfs(),
                                         "--endpoints", cluster.endpoint, "top", "--interval=300ms"],
                                        stdin=inside, stdout=inside, stderr=inside,
                                        env={**ENVIRONMENT, "TERM": "xterm", **more})
        self.text = ""

    def resize(self, rows, columns):
        fcntl.ioctl(self.screen, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def read_until(self, part):
        def there():
            self.text += os.read(self.screen, 65536).decode()
            return part in self.text
        tap.wait_until(there, 10, repr(part))
        text, self.text = self.text, ""
        return text

    def end(self, how):
        how(self)
        os.set_blocking(self.screen, False)
        is_over, text = False, self.text
        while not is_over:
            is_over = self.process.poll() is not None
            try:
                text += os.read(self.screen, 65536).decode()
            except BlockingIOError:
                time.sleep(0.02)
        expect_equal(termios.tcgetattr(self.inside), self.before, "the terminal's settings")
        return text


@test(limit=60)
def a_terminal_is_left_as_it_was(base):
    cluster = Mocks()
    for name, how in (("q", lambda t: os.write(t.screen, b"q")), ("Ctrl-C", lambda t: os.write(t.screen, b"\x03")),
                      ("SIGTERM", lambda t: t.process.send_signal(signal.SIGTERM)),
                      ("SIGINT", lambda t: t.process.send_signal(signal.SIGINT))):
        terminal = Terminal(cluster)
        first = terminal.read_until("PREFIX")
        expect("\x1b[?1049h" in first and "\x1b[1m" in first, "no screen of its own: %r" % first)
        text = terminal.end(how)
        expect(text.endswith("\x1b[0m\x1b[?7h\x1b[?25h\x1b[?1049l"), "after %s: %r" % (name, text[-80:]))
        expect_equal(terminal.process.returncode, 0, name)


@test()
def a_screen_has_its_size_and_no_more(base):
    terminal = Terminal(Mocks())
    terminal.read_until("/a/")
    terminal.resize(5, 30)

    def check():  # screens of the old size may still arrive
        drawn = terminal.read_until("\x1b[J") and terminal.read_until("\x1b[J")
        lines = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", drawn).split("\r\n")
        expect(len(lines) == 5 and max(map(len, lines)) == 30, repr(lines))
    waits.eventually(check)
    terminal.end(lambda t: os.write(t.screen, b"q"))


@test()
def a_terminal_without_a_size_shows_it_all_the_same(base):
    terminal = Terminal(Mocks(), size=(0, 0))
    terminal.read_until("PREFIX")
    terminal.end(lambda t: os.write(t.screen, b"q"))


@test()
def it_ends_when_nobody_reads_it(base):
    cluster = Mocks()
    with subprocess.Popen([*AS_CHILD, rig.keelfs(), "--endpoints", cluster.endpoint, "top", "-i", "100ms", "-n", "100000"],
                          stdout=subprocess.PIPE, env=ENVIRONMENT) as process:
        process.stdout.readline()
        process.stdout.close()
        try:
            tap.wait_until(lambda: process.poll() is not None, 5, "its end")
        finally:
            process.kill()


@test()
def no_colour_where_none_is_wanted(base):
    terminal = Terminal(Mocks(), NO_COLOR="1")
    text = terminal.read_until("PREFIX")
    expect(not re.search(r"\x1b\[[\d;]*m", text), repr(text))
    terminal.end(lambda t: os.write(t.screen, b"q"))
    terminal = Terminal(Mocks(), TERM="dumb")
    text = terminal.read_until("PREFIX") + terminal.read_until("PREFIX")
    expect("\x1b" not in text, repr(text))
    terminal.end(lambda t: os.write(t.screen, b"\x03"))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
