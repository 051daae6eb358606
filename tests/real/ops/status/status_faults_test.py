#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real status_faults" tier=ci seconds=1800 release=timing
"""`keelfs status` is OK only on a healthy cluster: each fault, on each kind of cluster (docs/operations/MONITORING.md)."""

import concurrent.futures
import contextlib
import functools
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time

from harness import certs, joined, release, rig, tap
from harness.tap import expect, expect_equal
from torture import wires
from torture.wires import Wires

QUOTA = 16 << 20


class Server(joined.Installation):
    """It has a network namespace of its own, with the default ports and timeouts. Any command can start it, even etcd."""

    def __init__(self, cluster, number):
        super().__init__(cluster.base, "n%d" % number)
        self.number, self.host, self.wrap = number, cluster.net.address(number), cluster.net.wrap(number)
        scheme = "https" if cluster.kind in ("init", "tls") else "http"
        self.url, self.peer_url = ("%s://%s:%d" % (scheme, self.host, port) for port in (2379, 2380))
        self.environment = dict(os.environ, KEELFS_ROOT=self.root, KEELFS_LOOP_SPIN="0", ETCD_QUOTA_BACKEND_BYTES=str(QUOTA))
        self.pair = None

    def start(self, *flags):
        with open(self.root + "/log", "ab") as log:
            self.process = rig.Process([*self.wrap, *self.command, *flags], env=self.environment, stdout=log, stderr=log,
                                       start_new_session=True, preexec_fn=rig.die_with_parent)

    def stop(self, how=signal.SIGKILL):
        if self.process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, how)  # includes the successor of a reload
            self.process.wait()
            self.process = None


class FaultRig:
    """Three members. Commands run on n1, which leads at first, and faults hit n3."""

    def __init__(self, base, kind, program=None):
        rig.need_root("network namespaces")
        self.base, self.kind, self.program, self.flags = base, kind, program or rig.keelfs(), []
        self.net = Wires(3)
        self.members = self.n1, self.n2, self.n3 = [Server(self, n) for n in (1, 2, 3)]
        tap.AT_END.insert(0, self.close)
        self.endpoints = [] if kind == "init" else [m.url for m in self.members]
        if kind == "init":
            self.enroll()
        else:
            self.configure()
        self.expect_ok()
        self.lead(self.n1)

    def enroll(self):
        for m in self.members:
            words = ["init"] if m is self.n1 else ["join", self.n1.host, self.must("token", "create").strip()]
            m.binary = self.program
            done = m.attempt(*words, "--name", m.name, "--address", m.host, "--mount", "")
            m.binary = rig.keelfs()
            expect(done.returncode == 0 and "Warning" not in done.stderr, done.stderr)
            expect(m is self.n1 or "Joined as the learner" in done.stdout, done.stdout)
            m.command = ["sh", "-c", re.search(r"^  \((set -a.*)\)$", done.stdout, re.M)[1]]
            m.start()
            tap.wait_until(lambda m=m: not os.path.exists(m.root + "/etc/keelfs/pki/joining"), 60, "the join", pause=0.1)
        tap.expect_unless_busy(not re.search("connection from .*closed by", self.n1.log()), "a port check was logged")

    def configure(self):
        if self.kind == "tls":
            self.ca = certs.Authority(self.base + "/pki")
            client = self.ca.pair("client")
            self.flags = ["--cacert", self.ca.file, "--cert", client.cert_file, "--key", client.key_file]
        for m in self.members:
            m.command = ["etcd"] if self.kind == "etcd" else [self.program, "server"]
            m.command += ["--name", m.name, "--data-dir", m.root + "/data", "--listen-client-urls", m.url,
                          "--advertise-client-urls", m.url, "--listen-peer-urls", m.peer_url,
                          "--initial-advertise-peer-urls", m.peer_url,
                          "--initial-cluster", ",".join("%s=%s" % (o.name, o.peer_url) for o in self.members)]
            if self.kind == "tls":
                m.pair = self.ca.pair(m.name, hosts=(m.host,))
                for side in ("--", "--peer-"):
                    m.command += [side + "cert-file", m.pair.cert_file, side + "key-file", m.pair.key_file,
                                  side + "trusted-ca-file", self.ca.file, side + "client-cert-auth"]
            m.start()

    def run(self, *words, at=None, **more):
        at = at or self.endpoints
        return self.n1.attempt(*words, *self.flags, *(["--endpoints", ",".join(at)] if at else []), **more)

    def must(self, *words, **more):
        return tap.wait_until(lambda: (done := self.run(*words, **more)).returncode == 0 and done, 60, str(words),
                              pause=0.3).stdout

    def id_of(self, m):
        return re.search(r"^(\w+), started, %s," % m.name, self.must("member", "list", at=[self.n1.url]), re.M)[1]

    def lead(self, m):
        self.must("move-leader", self.id_of(m), at=[o.url for o in self.members])

    def status(self, *flags, **more):
        """Returns the exit status, and a line for each problem."""
        done = self.run("status", "-w", "json", *flags, **more)
        problems = json.loads(done.stdout)["problems"] if done.stdout else []
        return done.returncode, done.stderr + "".join("{severity} {code}: {text} Fix: {fix}\n".format(**p) for p in problems)

    def expect(self, exit_status, pattern, **more):
        seen = [None]

        def matches():
            seen[0] = self.status(**more)
            return seen[0][0] == exit_status and re.search(pattern, seen[0][1])
        try:
            tap.wait_until(matches, 30, "status %d with %r" % (exit_status, pattern), pause=0.3)
        finally:
            tap.note("status %s\n%s" % seen[0])

    def expect_ok(self):
        self.expect(0, "")

    def expect_no_alarm(self, **more):
        """Asks only once. On an overloaded machine, an alarm may be true."""
        exit_status, text = self.status(**more)
        tap.expect_unless_busy(exit_status == 0, text)
        self.expect(0, "", **more)

    def write(self, count, size):
        for i in range(count):
            self.must("put", "/k%d" % i, at=[self.n1.url], input=os.urandom(size // 2).hex())

    def close(self):
        for m in self.members:
            m.stop()
        self.net.close()


# --- Each fault checks the diagnosis, and then does what its fix says.

def down(c):
    c.n3.stop()
    c.expect(1, "n3 is down.* Fix: on n3: .*start")
    c.n3.start()


def frozen(c):
    c.n3.process.send_signal(signal.SIGSTOP)
    expect(c.status(at=c.endpoints[:1])[0] != 0, "the status is OK while the connections of n3 are still open")
    c.expect(1, "n3 is down.* Fix: on n3: .*restart it")
    c.n3.stop()
    c.n3.start()


def limit_rate(device, port, rate):
    wires.run("tc", "qdisc", "add", "dev", device, "root", "handle", "1:", "htb")
    wires.run("tc", "class", "add", "dev", device, "parent", "1:", "classid", "1:1", "htb", "rate", rate)
    for side in ("sport", "dport"):
        wires.run(*("tc filter add dev %s parent 1: u32 match ip %s %d 0xffff flowid 1:1" % (device, side, port)).split())


def behind(c):
    c.n3.stop()
    c.write(60, 50000)
    limit_rate("to3", 2380, "400kbit")
    c.n3.start()
    end = time.monotonic() + 25  # the first batch arrives by then, and the last after a minute
    while time.monotonic() < end:
        expect(c.status()[0] != 0, "the status is OK while n3 lacks most writes")
    # etcd serves no client until it has caught up. keelfs hears no heartbeat while a batch crosses this link.
    c.expect(1, "cannot use n3.* Fix: wait" if c.kind == "etcd" else "n3 is (behind|cut off).* Fix: .*wait")
    wires.run("tc", "qdisc", "del", "dev", "to3", "root")


def drop_large_packets(c, m):
    c.net.filter(m.number, ["tcp %s 2380 meta length gt 1200 drop" % side for side in ("sport", "dport")])


def large_packets_dropped(c):
    drop_large_packets(c, c.n3)
    c.write(1, 20000)
    expect(c.status()[0] != 0, "the status is OK while n3 lacks a write")
    c.expect(1, "n3.* Fix: .*MTU")
    c.net.heal()


def no_write_commits(c):
    for m in c.members:
        drop_large_packets(c, m)
    expect(c.run("put", "k", "x" * 20000, "--command-timeout=2s").returncode != 0, "the write has succeeded")
    if c.kind == "etcd":
        c.expect(2, "Fix: .*MTU")
    for _ in range(3):  # keelfs elects another leader, which discards the large write
        exit_status, text = c.status()
        tap.note("status %d\n%s" % (exit_status, text))
        expect(exit_status != 0 or c.run("put", "k", "v").returncode == 0, "the status is OK, but a small write fails")
    c.net.heal()


def one_way_cut(c):
    c.net.filter(3, [c.net.from_node(2)])
    c.expect(1, "n2 cannot connect to n3 at .* Fix: allow TCP connections from n2 to .*10.77.0.3:2380")
    if c.kind != "etcd":
        line = r"cannot connect to member \w+ \(n3\).*10.77.0.3:2380"
        tap.wait_until(lambda: re.search(line, c.n2.log()), 30, "the line in the log of n2", pause=0.2)
        c.expect(1, "link_blocked")
        tap.expect_unless_busy(len(re.findall(line, c.n2.log())) == 1, c.n2.log())
    c.net.heal()


def new_peer_connections_refused(c):
    """The open connections live on, as behind a new stateful firewall."""
    for closed, source, text in ((c.n3, c.n1, "this machine cannot connect to"), (c.n1, c.n3, "n3 cannot open a new")):
        wires.run(*closed.wrap, "nft", "table ip new { chain in { type filter hook input priority 0; "
                  "ip saddr %s tcp dport 2380 tcp flags == syn reject with tcp reset; }; }" % source.host)
        # On an overloaded machine, the old connection may break too.
        c.expect(1, "link_blocked: (%s|%s cannot connect).* %s:2380" % (text, source.name, closed.host))
        wires.run(*closed.wrap, "nft", "delete table ip new")
        c.expect_ok()


def a_peer_port_that_refuses_once(c):
    """As during a reload. The limit lets the rule match only one packet."""
    wires.run(*c.n1.wrap, "nft", "table ip new { chain in { type filter hook input priority 0; "
              "tcp dport 2380 tcp flags == syn limit rate 1/hour burst 1 packets reject with tcp reset; }; }")
    c.expect_no_alarm()


def a_cut_since_the_start(c):
    for m, other in ((c.n2, c.n3), (c.n3, c.n2)):
        m.stop()
        c.net.filter(m.number, [c.net.from_node(other.number)])
    for m in (c.n2, c.n3):
        m.start()
    c.expect(1, "n2 cannot connect to n3 at .* Fix: allow")
    c.net.heal()


def expired_certificate(c):
    if c.kind == "init":  # its members renew their own
        c.must("user", "add", "alice", "--no-password")
        c.must("cert", "issue", "alice", c.base + "/alice", "--lifetime", "10s")
        time.sleep(10)
        c.expect(1, "expired.*alice Fix: keelfs cert issue")
        c.must("cert", "issue", "alice", c.base + "/alice")
        return
    c.ca.renew(c.n3.pair, hosts=(c.n3.host,), valid=certs.DAY / 24)
    c.expect(1, "n3: the certificate .* expires on .* Fix: renew it")
    c.ca.renew(c.n3.pair, hosts=(c.n3.host,), valid=certs.DAY / 86400 * 4 * tap.SLOW)
    for at in (c.endpoints, [c.n1.url]):
        c.expect(1, "to n3: .*expired.* Fix: renew", at=at)
    c.ca.renew(c.n3.pair, hosts=(c.n3.host,))


def second_cluster(c):
    c.n3.stop()
    own, c.n3.command = c.n3.command, [rig.keelfs(), "server"] if c.kind == "init" else c.n3.command
    if c.kind == "init":
        url = "http://%s:2379" % c.n3.host
        c.n3.start("--data-dir", c.base + "/other", "--listen-client-urls", url, "--advertise-client-urls", url)
        c.must("get", "k", at=[url])
        c.expect(3, "cluster", at=[url])
    else:
        c.n3.start("--data-dir", c.base + "/other", "--initial-cluster", "n3=" + c.n3.peer_url)
        c.expect(2, "second_cluster: .*10.77.0.3:2379.* Fix: .*stop the servers")
    c.n3.stop()
    c.n3.command = own
    c.n3.start()


def second_leader(c):
    c.n3.stop()
    c.net.filter(3, ["tcp sport 2380 drop", "tcp dport 2380 drop"])
    c.n3.start("--force-new-cluster")
    c.expect(2, "second_leader: .*10.77.0.3:2379.* Fix: .*member remove")
    c.n3.stop()
    c.net.heal()
    shutil.rmtree(c.n3.root + "/data")
    c.must("member", "remove", c.id_of(c.n3))
    c.must("member", "add", "n3", "--peer-urls", c.n3.peer_url)
    c.n3.start("--initial-cluster-state", "existing")


def servers_with_equal_ids(c):
    for m in c.members:
        m.stop()
        m.command = m.command[:m.command.index("--name")]
        m.start("--data-dir", m.root + "/other", "--listen-client-urls", m.url, "--advertise-client-urls", m.url)
        c.must("get", "k", at=[m.url])
    c.expect(2, "second_cluster: .* Fix: correct --endpoints")
    c.endpoints = [c.n1.url]


def no_quorum(c):
    for m in (c.n2, c.n3):
        m.stop()
    c.expect(2, "(?s)no_quorum: .* Fix: start the others.*n2 is down.*n3 is down")
    for m in (c.n2, c.n3):
        m.start()


def no_space(c):
    expect(any("space" in c.run("put", "/k%d" % i, input="x" * 1000000).stderr for i in range(60)), "there is no limit")
    c.expect(2, "store_full: .* Fix: .*raise ETCD_QUOTA_BACKEND_BYTES.*alarm disarm")
    for m in c.members:
        m.stop(signal.SIGTERM)
        m.environment["ETCD_QUOTA_BACKEND_BYTES"] = str(8 * QUOTA)
        m.start()
        c.must("get", "k", at=[m.url])
    c.must("alarm", "disarm")


def closed_client_port(c):
    c.net.filter(3, ["tcp dport 2379 reject with tcp reset"])
    c.expect_no_alarm(at=c.endpoints[:1])
    c.expect(0, "note .*this machine cannot .*10.77.0.3:2379 Fix: \n", at=c.endpoints[:1])
    if c.kind == "init":
        c.expect(1, "cannot connect to 10.77.0.3:2379.* Fix: allow", at=[m.url for m in c.members])
    else:
        c.expect(1, "endpoint_failed: .*n3 at .*10.77.0.3:2379.* Fix: .*allow")
    c.net.heal()


def all_ports_closed(c):
    c.net.filter(3, ["tcp dport 2379-2381 reject with tcp reset"])
    c.expect(1, "(n1, n2|n2, n1) cannot connect to n3 at .*10.77.0.3:2380 Fix: allow")
    c.net.heal()


def all_status_ports_closed(c):
    for m in c.members:
        c.net.filter(m.number, ["tcp dport 2381 reject with tcp reset"])
    c.n1.stop()
    c.expect(2, r"(?s)^(?!.*\.[23]:2381 is down).*\.1:2381 is down.*cannot connect to 10.77.0.3:2381")
    c.net.heal()
    c.n1.start()


# --- Healthy clusters

def elections(c):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        moves = pool.submit(lambda: [c.lead(m) or c.write(3, 100) for m in 3 * c.members])
        while not moves.done():
            c.expect_no_alarm()
        moves.result()


def a_reload(c):
    for m in (c.n3, c.n1):
        m.process.send_signal(signal.SIGUSR2)
        while m.process.poll() is None:
            c.expect_no_alarm()
        c.expect_no_alarm()


def a_monitor_behind_a_slow_link(c):
    """The members' metrics take longer than the command's timeout, and writes make it look twice."""
    def write():
        connection = http.client.HTTPConnection(c.n2.host, 2379)
        while not checks.done():
            connection.request("POST", "/v3/kv/put", '{"key": "aw=="}')
            connection.getresponse().read()
            time.sleep(0.01)
    limit_rate("to1", 2379, "256kbit")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        checks = pool.submit(c.expect_no_alarm)
        write()
        checks.result()
    wires.run("tc", "qdisc", "del", "dev", "to1", "root")


def rare_heartbeats(c):
    """Idle members send no Raft message for longer than the command runs, and it can ask only n1."""
    for m in (c.n2, c.n3, c.n1):
        if m is c.n1:
            c.lead(c.n2)
        m.stop()
        m.start("--heartbeat-interval", "3000", "--election-timeout", "15000")
        c.expect_ok()
    c.lead(c.n1)
    for m in (c.n2, c.n3):
        c.net.filter(m.number, ["tcp dport 2379 reject with tcp reset"])
    if c.kind != "etcd":
        time.sleep(35)  # until the read behind /health needs no other member
    for _ in range(10):
        exit_status, text = c.status(at=[c.n1.url])
        tap.expect_unless_busy(exit_status == 0, text)
    c.expect(0, "n3 is up", at=[c.n1.url])
    c.net.heal()


def a_proxy(c):
    """At first it passes on only gRPC. Later it is the only way to the members."""
    passes_pages = threading.Event()

    def copy(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def serve(listener):
        while True:
            client = listener.accept()[0]
            if client.recv(3, socket.MSG_PEEK) == b"GET" and not passes_pages.is_set():
                client.close()
                continue
            server = socket.create_connection((c.n2.host, 2379))
            for ends in ((client, server), (server, client)):
                threading.Thread(target=copy, args=ends, daemon=True).start()
    address = (c.net.address(100), 2379)
    threading.Thread(target=serve, args=(socket.create_server(address),), daemon=True).start()
    at = ["http://%s:%d" % address]
    c.expect_no_alarm(at=at + c.endpoints)
    for m in c.members:
        c.net.filter(m.number, [c.net.from_node(1, "tcp dport 2379 reject with tcp reset")])
    c.expect(1, "n3 may be down.* Fix: .*--endpoints", at=at)  # nothing shows that it runs
    passes_pages.set()
    c.expect_no_alarm(at=at)
    c.net.heal()


def grpc_proxy_and_a_login(c):
    address = c.net.address(100) + ":2379"
    proxy = rig.Process(["etcd", "grpc-proxy", "start", "--endpoints", ",".join(c.endpoints), "--listen-addr", address,
                         "--advertise-client-url", "", "--data-dir", c.base + "/proxy"],
                        stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
    try:
        c.must("get", "k", at=[address])
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            c.must(*command.split())
        c.flags = ["--user", "root:secret"]
        c.expect_no_alarm(at=[address])
    finally:
        proxy.kill()
        proxy.wait()


def members_of_the_last_release(c):
    c.write(3, 100)
    c.expect_no_alarm()
    large_packets_dropped(c)


def rolling_restarts(c):
    """Goes on whenever the status is OK, while a client writes."""
    stops, results = threading.Event(), []
    # etcd 3.4 drops the requests that are in flight when it stops, whatever the status was.
    between_writes = threading.Lock() if c.kind == "etcd" else contextlib.nullcontext()

    def write():
        while not stops.wait(0.2):
            with between_writes:
                results.append(c.run("put", "k", "v", at=[m.url for m in c.members]))
    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    for i in range(20):
        m = c.members[i % 3]
        with between_writes:
            m.stop(signal.SIGTERM)
        m.start()
        tap.wait_until(lambda: c.status()[0] == 0, 60, "the return of " + m.name, pause=1)
    stops.set()
    writer.join()
    tap.note("%d writes" % len(results))
    expect(results, "nothing was written")
    expect_equal([done.stderr for done in results if done.returncode != 0], [], "the failed writes")


ALL, BY_HAND, KEELFS = "init plain tls etcd", "plain tls etcd", "init plain tls"
# The case, the kinds of cluster that can have it, and those that also run outside the soak.
TABLE = [
    (down, ALL, ""),
    (frozen, ALL, ""),
    (behind, ALL, ""),
    (large_packets_dropped, ALL, "plain"),
    (no_write_commits, ALL, ""),
    (one_way_cut, ALL, "init"),
    (new_peer_connections_refused, "init", "init"),
    (a_peer_port_that_refuses_once, "init", ""),
    (a_cut_since_the_start, ALL, ""),
    (expired_certificate, "init tls", ""),
    (second_cluster, ALL, "tls"),
    (second_leader, BY_HAND, ""),
    (servers_with_equal_ids, "plain etcd", ""),
    (no_quorum, ALL, ""),
    (no_space, ALL, ""),
    (closed_client_port, ALL, "etcd"),
    (all_ports_closed, KEELFS, ""),
    (all_status_ports_closed, "init", ""),
    (elections, ALL, ""),
    (a_reload, KEELFS, ""),
    (a_monitor_behind_a_slow_link, "plain etcd", ""),
    (rare_heartbeats, "plain etcd", ""),
    (a_proxy, "plain etcd", "plain"),
    (grpc_proxy_and_a_login, "etcd", ""),
    (members_of_the_last_release, KEELFS, ""),
    (rolling_restarts, ALL, ""),
]


def run_cell(case, kind, base):
    c = FaultRig(base, kind, release.build() if case is members_of_the_last_release else None)
    version = r"3\.\d" if kind == "etcd" else re.escape(c.n1.attempt("--version").stdout.split()[2])
    if c.program == rig.keelfs():
        expect(re.search(r"n3 .* up +" + version, c.must("status")), "the version is missing")
    case(c)
    c.expect_ok()


def register():
    for case, kinds, quick in TABLE:
        for kind in kinds.split():
            cell = functools.partial(run_cell, case, kind)
            cell.__name__ = "%s on %s" % (case.__name__, kind)
            tap.test(limit=240, needs=("ip", "nft", "tc", "nsenter") + ("etcd",) * (kind == "etcd"),
                     soak=None if kind in quick.split() else "each cell starts a cluster and waits for timeouts")(cell)


register()

if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
