#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real pulse" tier=ci seconds=400 release=timing
"""The pulses that replace a mount-only machine's periodic renewals (admin/status/pulse.h)."""

import contextlib
import ctypes
import http.client
import json
import os
import subprocess
import time

from harness import h2, joined, metrics, rig, tap
from harness.clones import copy_of, expect_no_start
from harness.joined import form, machines
from harness.tap import expect, expect_equal, test

FIELDS = dict(clock=1, files=2, record=3, site=4, uptime=5, time=6, expires=7, failed_save=8, version=9, services=10)
INTERVALS = "it waits for several intervals"
CLONE_NEWNET = 0x40000000


def varint(n):
    return bytes([n]) if n < 128 else bytes([n % 128 + 128]) + varint(n // 128)


def encode(**fields):
    return b"".join(h2.bytes_field(FIELDS[name], value) if isinstance(value, bytes) else
                    varint(FIELDS[name] << 3) + varint(value) for name, value in fields.items())


def decode(message):
    """Returns the clock, interval and must_renew of a response."""
    numbers, value, shift = [], 0, 0
    for byte in message:
        value, shift = value | (byte & 127) << shift, shift + 7
        if byte < 128:
            numbers, value, shift = numbers + [value], 0, 0
    fields = dict(zip(numbers[::2], numbers[1::2]))
    return [fields.get(number << 3, 0) for number in (1, 2, 3)]


class Caller:
    """Makes a machine's calls by hand."""

    def __init__(self, member, machine):
        self.member, self.machine, self.fields = member, machine, dict(site=1, uptime=1000, version=b"0.12.0")
        context = joined.context(member, machine)
        context.set_alpn_protocols(["h2"])
        self.connection = h2.Connection(member.port, preface=False)
        self.connection.socket = context.wrap_socket(self.connection.socket, server_hostname="127.0.0.1")
        self.connection.send(h2.PREFACE + h2.frame(h2.SETTINGS, 0, 0))

    def renew(self):
        code, r = self.member.ask("renew", self.machine, id=self.machine.id(), version="0.12.0",
                                  **{"machine.crt": self.machine.certificate()})
        expect_equal(code, 200, str(r))
        self.fields.update({name: int(r[name]) for name in ("files", "record", "expires")})

    def send(self, message):
        """Returns None if the call fails."""
        body = self.connection.unary("/keelfspb.Mount/Pulse", message)
        return decode(body[5:]) if body else None

    def pulse(self, **changes):
        """Returns must_renew of a pulse that has counted."""
        def attempt():
            clock = self.send(encode(site=1))[0]
            response = self.send(encode(**{**self.fields, **changes}, clock=clock))
            return response[1] and response
        return tap.wait_until(attempt, 30, "a pulse that counts")[2]


def reported(member, machine):
    """Returns the machine's row in the member's own report."""
    connection = http.client.HTTPSConnection(member.address, context=joined.context(member, member))
    connection.request("POST", "/report", "id=%s\0" % member.id())
    groups = connection.getresponse().read().decode().split("\0\0")
    connection.close()
    rows = [dict(field.split("=", 1) for field in group.split("\0") if field) for group in groups]
    return next(row for row in rows if row.get("name") == machine.name)


def total(member, prefix, part=""):
    page = metrics.page(member.url, joined.context(member, member))
    return sum(float(line.split()[-1]) for line in page.splitlines() if line.startswith(prefix) and part in line)


def pulses(*members):
    return sum(total(m, "grpc_server_started_total", '"Pulse"') for m in members)


def await_pulses(count, *members):
    wanted = pulses(*members) + count
    tap.wait_until(lambda: pulses(*members) >= wanted, 60, "%d pulses" % count, pause=0.3)


def problems(member):
    status = json.loads(member.attempt("status", "-w", "json", "--command-timeout=60s").stdout)
    return [p["code"] for p in status["problems"]]


def enroll(member, *fleet):
    token = member.token("--mount-only", "--read-only", "--count=9")
    for machine in fleet:
        machine.set_up("join", "--mount-only", member.address, token)


@contextlib.contextmanager
def own_network():
    """Yields a function that replaces the firewall's rules, in a new network namespace."""
    def firewall(*rules):
        subprocess.run(["nft", "flush ruleset; table ip f { chain out { type filter hook output priority 0; %s }; }" %
                        "".join(rule + "; " for rule in rules)], check=True)
    rig.need_root("a network namespace")
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as before:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise tap.Skip("cannot create a network namespace")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            yield firewall
        finally:
            libc.setns(before.fileno(), CLONE_NEWNET)


def start_in_group(machine, group):
    """The firewall tells the machines apart by their groups."""
    before = os.getgid()
    os.setgid(group)
    try:
        machine.start()
    finally:
        os.setgid(before)


@test(limit=120, needs=["openssl"])
def a_pulse_describes_only_its_sender_and_only_if_it_is_valid_and_punctual(_):
    n1, web, other = machines("n1", "web", "other")
    n1.init()
    enroll(n1, web, other)
    caller = Caller(n1, web)
    clock = caller.send(encode(site=1))[0]
    good = encode(**caller.fields, clock=clock)
    for bad in (b"", good[:-1], b"id=%s\0" % other.id().encode(), good + encode(services=b"x" * 1025),
                *(good + encode(**{name: 2 ** 63}) for name in ("clock", "uptime", "time", "expires", "failed_save"))):
        expect_equal(caller.send(bad), None, "the response to %r" % bad[-30:])
    expect_equal(Caller(n1, n1).send(good), None, "the response to a member's pulse")
    late = encode(**caller.fields, clock=clock - 35000, time=int(time.time()) - 35)
    expect_equal(caller.send(late)[1:], [0, 0], "the response to a late pulse")
    expect("contact" not in reported(n1, web), "an invalid or late pulse has counted")

    caller.pulse(version=b"\x1b[2J", services=b"x" * 1024, time=int(time.time()) + 7200, failed_save=101)
    row = reported(n1, web)
    expect_equal((row["version"], row["services"]), ("invalid", "x" * 1024))
    expect(int(row["clock_ahead"]) > 7000 and int(row["failed_save"]) >= 100, str(row))
    expect("contact" not in reported(n1, other), "a machine has reported for another")


@test(limit=120, needs=["openssl"])
def a_pulse_is_enough_until_a_renewal_would_change_something(_):
    n1, web = machines("n1", "web")
    n1.init()
    enroll(n1, web)
    caller = Caller(n1, web)
    caller.renew()
    expect_equal(caller.pulse(), 0, "must_renew without a change")
    expect_equal(caller.pulse(expires=int(time.time()) + 60), 1, "must_renew for a certificate that is due")
    n1.run("machine", "set", "web", "--prefix", "/web/")
    expect_equal(caller.pulse(), 1, "must_renew after 'machine set'")
    caller.renew()
    expect_equal(caller.pulse(), 0, "must_renew after the renewal")
    n1.run("ca", "rotate", "--timeout=0s", status=1)
    tap.wait_until(caller.pulse, 30, "must_renew for a new CA")


@test(limit=120, needs=["openssl"])
def a_machine_that_sends_pulses_repairs_its_files_or_logs_that_it_cannot(_):
    n1, web = machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    await_pulses(1, n1)
    endpoints = web.read(web.pki + "/endpoints")
    web.write(web.pki + "/endpoints", "https://127.0.0.1:1")
    tap.wait_until(lambda: web.read(web.pki + "/endpoints") == endpoints, 60, "the repair")
    await_pulses(1, n1)
    os.unlink(web.pki + "/machine.key")
    tap.wait_until(lambda: "cannot renew" in web.log(), 30, "the warning about the key")


@test(limit=120, needs=["openssl"], soak="it checks an elapsed time")
def a_removed_machine_learns_of_it_within_one_interval(_):
    n1, web = machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    await_pulses(3, n1)
    n1.run("machine", "remove", "web")
    began = time.monotonic()
    tap.wait_until(lambda: "this machine was removed" in web.read("cluster/.keelfs/health"), 30, "the cause")
    expect(time.monotonic() - began < 4, "it took longer than the interval of 3 s")


@test(limit=200, needs=["openssl"], soak="it restarts one of three members")
def a_new_client_url_of_another_member_makes_a_machine_renew(_):
    *members, web = machines("n1", "n2", "n3", "web")
    form(*members)
    enroll(members[0], web)
    moved, *_, leader = sorted(members, key=lambda m: total(m, "etcd_server_is_leader"))
    caller = Caller(leader, web)
    moved.stop()
    tap.wait_until(lambda: caller.renew() or not caller.pulse(), 30, "a pulse that needs no renewal")
    url = "https://localhost:%d" % moved.port
    moved.write("etc/keelfs/member.env", moved.read("etc/keelfs/member.env") + "ETCD_ADVERTISE_CLIENT_URLS=%s\n" % url)
    moved.start()
    tap.wait_until(caller.pulse, 20, "must_renew for the new URL", pause=0.3)


@test(limit=200, needs=["openssl"], soak="it makes 3,000 calls")
def a_flood_of_pulses_stays_off_the_links_between_members(_):
    n1, n2, web = machines("n1", "n2", "web")
    form(n1, n2)
    enroll(n1, web)
    caller = Caller(n1, web)
    before, began = total(n1, "etcd_network_peer_sent_bytes_total"), time.monotonic()
    for site in range(1, 1501):
        caller.pulse(site=site, services=b"x" * 1024)
    tap.wait_until(lambda: reported(n2, web).get("version") == "0.12.0", 30, "the sighting on n2")
    sent = total(n1, "etcd_network_peer_sent_bytes_total") - before
    expect(sent < 10000 + 3000 * (time.monotonic() - began), "n1 has sent %d bytes" % sent)


@test(limit=200, needs=["openssl", "nft", "ip"], soak=INTERVALS)
def a_closed_enrollment_port_shows_in_the_log_and_the_status(_):
    with own_network() as firewall:
        n1, web = machines("n1", "web")
        n1.init()
        enroll(n1, web)
        start_in_group(web, 4001)
        await_pulses(1, n1)
        firewall("meta skgid 4001 tcp dport %d drop" % (n1.port + 2))
        began = time.monotonic()
        tap.wait_until(lambda: "mount_blocked" in problems(n1), 60, "the warning", pause=1)
        tap.expect_timely(time.monotonic() - began < 35, "the warning came late")
        expect_equal(web.log().count("cannot renew"), 1, web.log())
        firewall()
        tap.wait_until(lambda: "mount_blocked" not in problems(n1), 60, "the end of the warning", pause=1)


@test(limit=300, needs=["openssl", "nft", "ip"], soak=INTERVALS)
def a_cut_between_two_followers_hides_no_copy(_):
    with own_network() as firewall:
        *members, web = machines("n1", "n2", "n3", "web")
        form(*members)
        enroll(members[0], web)
        order = web.read(web.pki + "/members").strip().split(",")
        first, second, leader = sorted(members, key=lambda m: order.index(m.address))
        firewall("meta skgid 4001 tcp dport %d drop" % (second.port + 1),
                 "meta skgid 4002 tcp dport %d drop" % (first.port + 1),
                 "meta skgid 4003 tcp dport { %d, %d } reject with tcp reset" % (first.port, leader.port))
        for group, member in (4001, first), (4002, second):
            member.stop()
            start_in_group(member, group)
        while not total(leader, "etcd_server_is_leader"):
            leader.attempt("move-leader", leader.name)
        start_in_group(web, 4003)
        await_pulses(5, second)  # the first member has forgotten the renewal
        expect_no_start(copy_of(web, "copy"))
        expect_equal(web.process.poll(), None, "the original's exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
