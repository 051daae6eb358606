#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real tls" tier=ci seconds=600
"""TLS as etcd's operators use it, with stock etcdctl and generated certificates, including the errors on both sides
when a certificate is refused."""

import contextlib
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import threading
import time
import urllib.request

from harness import calls, cluster, rig, tap, waits
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test
from harness.tls import ENVIRONMENT, TlsMember, authority, certs, etcdctl


@test(needs=("etcdctl",))
def etcdctl_speaks_to_a_port_with_mutual_tls(base):
    ca = authority(base)
    alice = ca.pair("alice", hosts=(), usage=certs.CLIENT)
    with TlsMember(base, "--client-cert-auth", "--trusted-ca-file", ca.file,
                   pair=ca.pair("server", usage=certs.SERVER)) as s:
        expect_equal(etcdctl(s.url, ca, alice, "put", "a", "b"), "OK\n")
        expect_equal(etcdctl(s.url, ca, alice, "get", "a"), "a\nb\n")
        for path in ("health", "metrics"):
            with urllib.request.urlopen("http://127.0.0.1:%d/%s" % (s.metrics, path)) as answer:
                expect_equal(answer.status, 200, path)
        expect_equal(s.stop(), 0, "exit status")


@test(limit=60, needs=("etcdctl",))
def clients_that_are_refused_are_named_with_the_reason(base):
    ca = authority(base)
    revoked = ca.pair("revoked", hosts=())
    stranger = certs.Authority(os.path.join(ca.base, "other"), "other").pair("stranger", hosts=())
    list_file = ca.revoke(revoked)
    with TlsMember(base, "--trusted-ca-file", ca.file, "--client-crl-file", list_file,
                   "--client-cert-allowed-hostname", "a.example,b.example", pair=ca.pair("server")) as s:
        expect_equal(etcdctl(s.url, ca, ca.pair("good", hosts=("b.example",)), "put", "a", "b"), "OK\n")
        for pair, why in (
                (ca.pair("old", hosts=(), valid=-certs.DAY), r"it expired on \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC"),
                (ca.pair("early", hosts=(), since=certs.DAY), r"the certificate is not valid before \d{4}-"),
                (revoked, r"it was revoked \(%s\)" % re.escape(list_file)),
                (stranger, r"the certificate is not signed by a CA listed in %s" % re.escape(ca.file)),
                (ca.pair("c", hosts=("c.example",)), r"only certificates for a\.example,b\.example are allowed"),
                (ca.pair("serves", usage=certs.SERVER), r"the certificate's extended key usage does not permit use by a client")):
            time.sleep(1)  # the log has at most one line of a kind per second
            s.refuses(ca, pair, r"client 127\.0\.0\.1:\d+: refused the client's certificate '%s' \(serial %s\): %s" % (
                pair.certificate.subject.rfc4514_string(), pair.serial, why))
        time.sleep(1)
        s.refuses(ca, None, "refused a client that presented no certificate")


@test(limit=60, needs=("etcdctl",))
def clients_can_be_allowed_by_name(base):
    ca = authority(base)
    with TlsMember(base, "--trusted-ca-file", ca.file, "--client-cert-allowed-cn", "alice,bob", pair=ca.pair("server")) as s:
        expect_equal(etcdctl(s.url, ca, ca.pair("bob", hosts=()), "put", "a", "b"), "OK\n")
        s.refuses(ca, ca.pair("carol", hosts=()),
                  r"refused the client's certificate 'CN=carol'.*only certificates for alice,bob are allowed")


@test(limit=60, needs=("etcdctl",))
def a_client_that_refuses_the_server_is_heard(base):
    ca = authority(base)
    with TlsMember(base, pair=ca.pair("far", hosts=("far.example",))) as s:
        s.refuses(ca, None, "the remote side of the TLS connection refuses the certificate 'CN=far'")


class Busy:
    """A client that keeps a connection, writes on it and watches."""

    def __init__(self, url, ca, pair):
        self.watch = subprocess.Popen(
            ["etcdctl", "--endpoints", url, "--cacert", ca.file, "--cert", pair.cert_file, "--key", pair.key_file,
             "watch", "--prefix", "w/"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=ENVIRONMENT)
        self.seen = []
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        for line in self.watch.stdout:
            self.seen.append(line.rstrip("\n"))

    def close(self):
        self.watch.kill()
        self.watch.wait()


def connections(port):
    """Clients' established connections, by their own ports."""
    with open("/proc/net/tcp", encoding="ascii") as f:
        rows = [line.split() for line in f.readlines()[1:]]
    return {int(row[2].split(":")[1], 16) for row in rows
            if row[3] == "01" and int(row[1].split(":")[1], 16) == port}


@test(limit=60, needs=("etcdctl",))
def replaced_certificates_count_at_once_and_cut_nobody_off(base):
    ca = authority(base)
    server, alice = ca.pair("server"), ca.pair("alice", hosts=())
    with TlsMember(base, "--trusted-ca-file", ca.file, pair=server) as s:
        busy = Busy(s.url, ca, alice)
        try:
            waits.for_watcher("http://127.0.0.1:%d" % s.metrics)
            before = connections(s.port)
            expect(before, "the watcher is connected")
            for n in range(6):
                ca.renew(server)
                etcdctl(s.url, ca, alice, "put", "w/%d" % n, "v")
                s.says(r"reloaded the certificates for clients: 'CN=server' \(serial %s\)" % server.serial)
            tap.wait_until(lambda: busy.seen.count("PUT") == 6, 10, "all events")
            expect(before <= connections(s.port), "the watcher's connection stays")
            # The CA file is reloaded too.
            other = certs.Authority(os.path.join(ca.base, "other"), "other")
            certs.write(ca.file, open(ca.file, "rb").read() + open(other.file, "rb").read())
            expect_equal(etcdctl(s.url, ca, other.pair("bob", hosts=()), "put", "w/7", "v"), "OK\n")
            certs.write(server.key_file, b"no key")
            expect_equal(etcdctl(s.url, ca, alice, "put", "w/8", "v"), "OK\n")
            s.says("cannot use the changed certificates for clients, so the previous ones stay in use: "
                   ".* is not a valid private key")
        finally:
            busy.close()


@test(limit=90)
def a_member_that_is_behind_greets_only_clients_that_still_wait(base):
    """The clients that leave close only their sending side, so that a greeting would still arrive."""
    def descriptors():
        return len(os.listdir("/proc/%d/fd" % s.pid))

    def is_greeted(link):
        with link, contextlib.suppress(ConnectionResetError):
            return link.recv(1) == hello[:1]
        return False

    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), out, server_hostname="n").do_handshake()
    hello = out.read()
    with TlsMember(base, pair=authority(base).pair("server")) as s:
        links = [socket.create_connection(("127.0.0.1", s.port)) for _ in range(200)]
        tap.wait_until(lambda: descriptors() >= len(links), 20, "the connections")
        os.kill(s.pid, signal.SIGSTOP)
        for link in links:
            link.send(hello)
        for link in links[::2]:
            link.shutdown(socket.SHUT_WR)
        os.kill(s.pid, signal.SIGCONT)
        expect_equal(sum(map(is_greeted, links[1::2])), 100, "greetings for the clients that wait")
        wasted = sum(map(is_greeted, links[::2]))
        expect(wasted < 50, "%d of the 100 clients that had left were greeted" % wasted)


@test(limit=90)
def certificates_on_a_stalled_filesystem_stop_no_connection(base):
    rig.need_fuse()
    os.mkdir(base + "/holder")
    with Member(base + "/holder", mounts=("m",)) as holder:
        ca, local = authority(holder.mounts[0]), authority(base)
        server = ca.pair("server")
        certs.write(local.file, calls.read(ca.file))
        with TlsMember(base, pair=server) as s:
            os.kill(holder.pid, signal.SIGSTOP)
            try:
                for n in range(3):
                    expect_equal(etcdctl(s.url, local, None, "put", "k", str(n)), "OK\n")
            finally:
                os.kill(holder.pid, signal.SIGCONT)
            ca.renew(server)

            def has_reloaded():
                etcdctl(s.url, local, None, "get", "k")
                return server.serial in s.output()
            tap.wait_until(has_reloaded, 20, "the new certificate")


@test(limit=60)
def a_certificate_is_made_for_auto_tls(base):
    with TlsMember(base, "--auto-tls", "--self-signed-cert-validity", "3") as s:
        made = os.path.join(s.data, "fixtures/client/cert.pem")
        expect_equal(os.stat(made.replace("cert", "key")).st_mode & 0o777, 0o600, "mode of the key")

        def version():
            done = subprocess.run(["curl", "-sS", "--cacert", made, s.url + "/version"], capture_output=True, text=True)
            expect_equal((done.returncode, done.stderr), (0, ""), "curl")
            return json.loads(done.stdout)["etcdserver"]
        expect(version().startswith("3."), "a version")
        s.stop()
        s.start()
        version()  # with the same one


@test(limit=60, needs=("etcdctl",))
def the_static_pod_of_kubeadm_starts_as_it_is(base):
    """Uses kubeadm's manifests for Kubernetes 1.29 to 1.33 and for 1.34. Only the host's address, the certificate
    folder and the ports differ."""
    ca = authority(base)
    server, peer = (ca.pair(name, with_rsa=True) for name in ("server", "peer"))
    health = ca.pair("healthcheck-client", hosts=(), usage=certs.CLIENT, with_rsa=True)
    for own in (["--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval=5s"],
                ["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"]):
        clients, peers, metrics = free_ports(3)
        node = Member(os.path.join(base, own[0][2:14]), mounts=(), arguments=[
            "--advertise-client-urls=https://127.0.0.1:%d" % clients,
            "--cert-file=" + server.cert_file,
            "--client-cert-auth=true",
            "--initial-advertise-peer-urls=https://127.0.0.1:%d" % peers,
            "--initial-cluster=host=https://127.0.0.1:%d" % peers,
            "--key-file=" + server.key_file,
            "--listen-client-urls=https://127.0.0.1:%d,https://127.0.0.2:%d" % (clients, clients),
            "--listen-metrics-urls=http://127.0.0.1:%d" % metrics,
            "--listen-peer-urls=https://127.0.0.1:%d" % peers,
            "--name=host",
            "--peer-cert-file=" + peer.cert_file,
            "--peer-client-cert-auth=true",
            "--peer-key-file=" + peer.key_file,
            "--peer-trusted-ca-file=" + ca.file,
            "--snapshot-count=10000",
            "--trusted-ca-file=" + ca.file, *own])
        os.makedirs(node.base)
        try:
            node.start()
            expect(" warn " not in node.output(), node.output())
            for probe in ("livez", "readyz", "health?exclude=NOSPACE&serializable=true"):
                with urllib.request.urlopen("http://127.0.0.1:%d/%s" % (metrics, probe)) as answer:
                    expect_equal(answer.status, 200, probe)
            expect_equal(etcdctl("https://127.0.0.1:%d" % clients, ca, health, "put", "a", "b"), "OK\n")
            expect_equal(node.stop(), 0, "exit status")
        finally:
            node.close()


@test(limit=60)
def our_own_commands_show_certificates(base):
    ca = authority(base)
    alice, old = ca.pair("alice", hosts=()), ca.pair("old", hosts=(), valid=-certs.DAY)

    def run(pair, *words, **more):
        return subprocess.run([rig.keelfs(), *words, "--endpoints", "127.0.0.1:%d" % s.port, "--cacert", ca.file,
                               "--cert", pair.cert_file, "--key", pair.key_file], capture_output=True, text=True,
                              **more)
    with TlsMember(base, "--client-cert-auth", "--trusted-ca-file", ca.file, pair=ca.pair("server")) as s:
        done = run(alice, "snapshot", "save", os.path.join(base, "saved"))
        expect_equal((done.returncode, done.stderr), (0, ""), "snapshot save")

        def top():
            member, = json.loads(run(alice, "top", "-w", "json", "--interval=500ms").stdout)["members"]
            expect(member["state"] == "leader" and member["gets"] is not None, "no page over TLS: %s" % member)
        waits.eventually(top)
        done = run(alice, "member", "change", "--remove", "1234")
        expect("member not found" in done.stderr, done.stderr)
        done = run(old, "member", "change", "--remove", "1234")
        expect("refuses the certificate 'CN=old' (serial %s)" % old.serial in done.stderr, done.stderr)
        expect("the certificate has expired" in done.stderr, done.stderr)


class Etcd:
    """Stock etcd with the flags of a TlsMember."""

    def __init__(self, base, server):
        self.log = os.path.join(base, "etcd.log")
        peer = "http://127.0.0.1:%d" % free_ports(1)[0]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                ["etcd", "--data-dir", os.path.join(base, "etcd"), "--listen-peer-urls", peer,
                 "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer, *server.arguments],
                stdout=log, stderr=log, preexec_fn=rig.die_with_parent)

    def __enter__(self):
        tap.wait_until(lambda: b"ready to serve client requests" in open(self.log, "rb").read(), 20, "etcd's readiness")

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


@test(limit=200, needs=("curl", "etcd"), soak="takes seconds of CPU")
def who_is_let_in_is_whom_etcd_lets_in(base):
    """Compares with stock etcd, using the same certificates, flags and clients."""
    ca = authority(base)
    middle = certs.Authority(os.path.join(base, "middle"), "middle", above=ca)
    clients = {"good": ca.pair("good", hosts=()), "for another host": ca.pair("b", hosts=("b.example",)),
               "expired": ca.pair("old", hosts=(), valid=-certs.DAY), "revoked": ca.pair("revoked", hosts=()),
               "a stranger's": certs.Authority(os.path.join(base, "other"), "other").pair("stranger", hosts=()),
               "a server's": ca.pair("serves", usage=certs.SERVER), "with one between": middle.pair("below", hosts=()),
               "RSA": ca.pair("rsa", hosts=(), with_rsa=True), "none": None}
    server, revoked = ca.pair("server"), ca.revoke(clients["revoked"])

    def let_in(url):
        found = {}
        for name, pair in clients.items():
            shown = ["--cert", pair.cert_file, "--key", pair.key_file] if pair else []
            found[name] = subprocess.run(["curl", "-sS", "--max-time", "%d" % (10 * tap.SLOW), "--cacert", ca.file,
                                          *shown, url + "/version"], capture_output=True).returncode == 0
        return found
    for flags in ([], ["--trusted-ca-file", ca.file], ["--trusted-ca-file", middle.file],
                  ["--trusted-ca-file", ca.file, "--client-cert-auth", "--client-crl-file", revoked],
                  ["--trusted-ca-file", ca.file, "--cipher-suites",
                   "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]):
        s = TlsMember(rig.directory(base), *flags, pair=server)
        with s:
            ours = let_in(s.url)
        with Etcd(s.base, s):
            expect_equal(ours, let_in(s.url), "who is let in with %s" % flags)


# --- members ---

class Trio(cluster.Cluster):
    """Three members, each with its own peer certificate."""

    def __init__(self, base, ca, *arguments, secure=True, pairs=None):
        super().__init__(base, options=cluster.patient())
        self.ca = ca
        self.pairs = pairs or [ca.pair("m%d" % n) for n in (1, 2, 3)]
        self.more = arguments
        for m, pair in zip(self.members, self.pairs):
            m.arguments = [word.replace("http://", "https://") if secure else word for word in m.arguments]
            m.serve_clients()
            if secure:
                m.arguments += self.flags(pair)

    def flags(self, pair):
        return ["--peer-cert-file", pair.cert_file, "--peer-key-file", pair.key_file,
                "--peer-trusted-ca-file", self.ca.file, "--peer-client-cert-auth", *self.more]

    def endpoints(self):
        return ",".join(m.endpoint for m in self.members)


def says(member, pattern, limit=10):
    return tap.wait_until(lambda: re.search(pattern, member.output()), limit,
                          "a line of %s with %s" % (member.name, pattern))


def plain(endpoints, *words):
    done = subprocess.run(["etcdctl", "--endpoints", endpoints, "--command-timeout=%ds" % (10 * tap.SLOW), *words],
                          capture_output=True, text=True, env=ENVIRONMENT)
    expect_equal(done.returncode, 0, "etcdctl %s: %s" % (" ".join(words), done.stderr))
    return done.stdout


@test(limit=90, needs=("etcdctl",))
def members_know_each_other_by_certificate(base):
    ca = authority(base)
    shown = ca.pair("m", hosts=("localhost",))  # by name: 127.0.0.1 is its address
    with Trio(base, ca, "--peer-cert-allowed-cn", "m,m1,m2,m3", "--peer-client-cert-file", shown.cert_file,
              "--peer-client-key-file", shown.key_file) as trio:
        calls.put(trio.members[0].root + "/a", b"b")
        trio.agree()
        expect_equal([calls.read(m.root + "/a") for m in trio.members], [b"b"] * 3, "the value on all members")
        for pair in trio.pairs:  # replace the certificates while the cluster runs
            ca.renew(pair)
        victim = trio.members[2]
        victim.kill()
        victim.start()
        calls.put(victim.root + "/c", b"d")
        trio.agree()
        says(trio.members[0], "reloaded the certificates for members")
        trio.stop()


@test(limit=90, soak="takes seconds of CPU")
def members_compare_themselves_behind_tls(base):
    """All ports have TLS, as with kubeadm."""
    ca = authority(base)
    with Trio(base, ca, "--feature-gates", "InitialCorruptCheck=true") as trio:
        for m, pair in zip(trio.members, trio.pairs):
            url = "https://" + m.endpoint
            m.arguments += ["--listen-client-urls", url, "--advertise-client-urls", url, "--cert-file", pair.cert_file,
                            "--key-file", pair.key_file, "--trusted-ca-file", ca.file, "--client-cert-auth"]
            m.stop()
            m.start()
        calls.put(trio.members[0].root + "/a", b"b")
        trio.agree()
        first = trio.members[0]
        first.stop()
        first.start()
        said = first.output().split("stopped")[-1]
        expect("the initial corruption check passed" in said and "skips member" not in said, said)
        trio.stop()


def refused_member(base, ca, pair, there, here):
    """The others refuse the third member's certificate. They stay available, and both sides log the reason."""
    pairs = [ca.pair("m1"), ca.pair("m2"), pair]
    trio = Trio(base, ca, "--peer-crl-file", ca.revoke(*([pair] if "revoked" in there else [])), pairs=pairs)
    third = trio.members[2]
    try:
        third.spawn()
        trio.start(trio.members[:2])
        says(trio.members[0], there)
        says(third, here)
        expect(not third.is_ready(), "who is refused is ready")
        calls.put(trio.members[0].root + "/a", b"b")
        lines = trio.members[0].output().count("(serial %s)" % pair.serial)
        tap.expect_rate(lines < 8, "%d lines for one reason" % lines)
    except tap.Failure:
        for m in (trio.members[0], third):
            tap.note("%s:\n%s" % (m.name, m.output()[-2000:]))
        raise
    finally:
        trio.close()


@test(limit=120)
def a_revoked_member_stops_only_once_it_is_removed(base):
    ca = authority(base)
    with Trio(base, ca, "--peer-crl-file", ca.revoke()) as trio:
        first, second, third = trio.members
        second.kill()
        third.kill()
        ca.revoke(trio.pairs[2])
        third.spawn()
        says(third, "it was revoked", 30)
        expect(third.alive(), third.output())
        third.kill()
        first.stop()
        first.arguments.append("--force-new-cluster")
        first.start(30)
        third.spawn()
        expect_equal(third.reap(30), 0, "the exit status")
        says(third, "was removed from the cluster")


@test(limit=200)
def a_member_with_a_wrong_certificate_is_refused_on_both_sides(base):
    ca = authority(base)
    stranger = certs.Authority(os.path.join(base, "other"), "other").pair("stranger")
    for pair, why, heard in (
            (ca.pair("old", valid=-certs.DAY), "it expired on ", "the certificate has expired"),
            (ca.pair("revoked"), "it was revoked", "it was revoked"),
            (stranger, "the certificate is not signed by a CA listed in ",
             "the certificate is not signed by a CA that the remote side of the TLS connection trusts"),
            (ca.pair("far", hosts=("10.9.9.9",)), "the certificate is valid for 10.9.9.9, not for 127.0.0.1", "")):
        name = re.escape("'%s' (serial %s)" % (pair.certificate.subject.rfc4514_string(), pair.serial))
        refused_member(rig.directory(base), ca, pair, "refused the (client|server)'s certificate %s: %s" % (name, why),
                       "the remote side of the TLS connection refuses the certificate %s.*: %s" % (name, heard))


class Writer(threading.Thread):
    """Puts keys one after another. Each put must succeed within seconds, whichever member is down."""

    def __init__(self, endpoints):
        super().__init__(daemon=True)
        self.endpoints, self.over, self.count, self.slowest, self.error = endpoints, False, 0, 0, None

    def run(self):
        while not self.over or self.count <= 5:
            began = tap.clock()
            try:
                plain(self.endpoints, "put", "count", str(self.count + 1))
            except tap.Failure as failure:
                self.error = failure
                return
            self.slowest = max(self.slowest, tap.clock() - began)
            self.count += 1


@test(limit=200, needs=("etcdctl",))
def a_cluster_goes_to_https_member_by_member(base):
    """As with etcd, all members first get certificates, and then one after another gets an https URL."""
    ca = authority(base)
    with Trio(base, ca, secure=False) as trio:
        writer = Writer(trio.endpoints())
        writer.start()
        for m, pair in zip(trio.members, trio.pairs):
            m.arguments += trio.flags(pair)
            m.stop()
            m.start()
            expect("despite --peer-cert-file" in m.output(), "a warning: %s" % m.output())
        for m in trio.members:
            url = m.flag("--listen-peer-urls")
            number = calls.attribute(m.root, "member_id")
            plain(trio.endpoints(), "member", "update", number, "--peer-urls", url.replace("http:", "https:"))
            m.set_flag("--listen-peer-urls", url.replace("http:", "https:"))
            m.stop()
            m.start()
            tap.wait_until(lambda: calls.attribute(m.root, "leader") != "0", 10, "a leader")
        writer.over = True
        writer.join()
        expect(writer.error is None, "a put failed: %s" % writer.error)
        tap.note("%d puts, the slowest took %.2f s" % (writer.count, writer.slowest))
        trio.agree()
        expect_equal([calls.read(m.root + "/%root/count") for m in trio.members], [b"%d" % writer.count] * 3)
        urls = [line.split(", ")[3] for line in plain(trio.endpoints(), "member", "list").splitlines()]
        expect(all(url.startswith("https://") for url in urls), urls)
        calls.put(trio.members[0].root + "/a", b"b")
        trio.stop()


@test(limit=60)
def peer_auto_tls_encrypts_without_certificates(base):
    trio = cluster.Cluster(base, options=cluster.patient(), arguments=["--peer-auto-tls"])
    for m in trio.members:
        m.arguments = [word.replace("http://", "https://") for word in m.arguments]
    with trio:
        calls.put(trio.members[0].root + "/a", b"b")
        trio.agree()
        expect(os.path.exists(trio.members[0].data + "/fixtures/peer/cert.pem"), "a certificate of its own")
        trio.stop()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
