#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real addresses" tier=ci seconds=1200
"""Wildcard addresses, endpoints without a host, unix sockets for peers, and listed URLs with TLS.

Where stock etcd has the behaviour, the same steps run against it first."""

import contextlib
import json
import os
import socket
import subprocess

from harness import calls, certs, cluster, remote, rig, tap
from harness.handover import hand_over
from harness.member import standalone
from harness.ports import free_ports, own_network
from harness.tap import expect, expect_equal, test

KINDS = ("etcd", "keelfs")
FLAGS = "--cacert, --cert and --key"


def member_of(base, name, kind="keelfs", arguments=()):
    """It runs in base/kind, where relative socket paths are."""
    member = standalone(os.path.join(base, kind, name), kind, ["--name", name, *arguments],
                        wrap=["env", "-C", os.path.join(base, kind)])
    os.makedirs(member.base)
    return member


def cluster_of(base, kind, peers, arguments=lambda _: (), listen=None):
    initial = ",".join("n%d=%s" % pair for pair in enumerate(peers))
    return [member_of(base, "n%d" % n, kind, ["--listen-peer-urls", (listen or peers)[n], "--initial-cluster", initial,
                                              "--initial-advertise-peer-urls", url, *arguments(n)])
            for n, url in enumerate(peers)]


def ask(member, *words):
    done = remote.run("--endpoints", member.endpoint, "--command-timeout=30s", *words)
    return done.stdout + done.stderr


def families(port):
    def accepts(host):
        with contextlib.suppress(OSError), socket.create_connection((host, port), 20):
            return True
        return False
    return [host for host in ("127.0.0.1", "::1") if accepts(host)]


def need_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        raise tap.Skip("no IPv6")


@test(limit=90, needs=["etcd"])
def a_wildcard_listens_on_both_families(base):
    need_ipv6()
    for kind in KINDS:
        ports = free_ports(6)
        hosts = ("0.0.0.0", "[::]")
        members = cluster_of(base, kind, ["http://[::1]:%d" % ports[0], "http://127.0.0.1:%d" % ports[1]],
                             lambda n: ["--listen-client-urls", "http://%s:%d" % (hosts[n], ports[2 + n]),
                                        "--listen-metrics-urls", "http://%s:%d" % (hosts[n], ports[4 + n])],
                             ["http://%s:%d" % pair for pair in zip(hosts, ports)])
        with cluster.running(members):
            expect_equal([families(port) for port in ports], [["127.0.0.1", "::1"]] * 6, kind)


@test(limit=60, needs=["etcdctl"])
def an_endpoint_without_a_host_is_this_machine(base):
    member = member_of(base, "s1")
    endpoint = ":%d" % member.port
    with cluster.running([member]):
        stock = subprocess.run(["etcdctl", "--endpoints", endpoint, "put", "/a", "1"], capture_output=True, text=True)
        expect_equal(stock.stdout, "OK\n", "etcdctl")
        for form in (endpoint, "http://" + endpoint):
            expect_equal(remote.run("--endpoints", form, "put", "/a", "2").stdout, stock.stdout, form)
        mount = remote.Remote(base, endpoint)
        with cluster.running([mount]):
            expect_equal(calls.read(mount.root + "/a"), b"2")


@test(limit=90, needs=["etcd"])
def peers_use_unix_sockets(base):
    for kind in KINDS:
        peers = ["unix://localhost:1", "unix://localhost:2"]
        first, second = cluster_of(base, kind, peers)
        with cluster.running([first, second]):
            expect_equal(ask(first, "put", "a", "b") + ask(second, "get", "a"), "OK\na\nb\n", kind)
            expect_equal(sorted(name for name in os.listdir(os.path.dirname(first.base)) if ":" in name),
                         ["localhost:1", "localhost:2"], "the sockets of " + kind)
            listed = json.loads(ask(first, "member", "list", "-w", "json"))["members"]
            expect_equal(sorted(member["peerURLs"][0] for member in listed), peers, kind)
            second.kill()  # and leaves its socket behind
            second.start(30)
            expect_equal(ask(second, "get", "a"), "a\nb\n", kind + " after a crash")


@test(limit=90)
def a_member_joins_and_reloads_over_unix_sockets_with_tls(base):
    authority = certs.Authority(os.path.join(base, "certs"))
    pair = authority.pair("peer", hosts=("one", "two"))
    tls = ["--peer-cert-file", pair.cert_file, "--peer-key-file", pair.key_file,
           "--peer-trusted-ca-file", authority.file, "--peer-client-cert-auth"]
    one, two = "unixs://%s/one:1" % base, "unixs://%s/two" % base
    first, = cluster_of(base, "keelfs", [one], lambda _: tls)
    second = member_of(base, "n1", arguments=[
        "--listen-peer-urls", two, "--initial-advertise-peer-urls", two, "--initial-cluster-state", "existing",
        "--initial-cluster", "n0=%s,n1=%s" % (one, two), *tls])
    second.mounts = [os.path.join(base, "mount")]
    os.mkdir(second.mounts[0])
    with cluster.running([first]):
        expect("added" in ask(first, "member", "add", "n1", "--peer-urls", two), "member add")
        with cluster.running([second]):
            hand_over(second)
            expect_equal(ask(second, "put", "a", "b") + ask(first, "get", "a"), "OK\na\nb\n")


@test(limit=120)
def missing_tls_flags_are_named_and_no_member_is_called_down(base):
    authority = certs.Authority(os.path.join(base, "certs"))
    pair = authority.pair("member")
    ports = free_ports(5)
    plain = "127.0.0.1:%d" % ports[4]

    def arguments(n):
        url = "https://127.0.0.1:%d" % ports[2 + n]
        return ["--listen-client-urls", url + ("" if n else ",http://" + plain), "--advertise-client-urls", url,
                "--cert-file", pair.cert_file, "--key-file", pair.key_file, "--trusted-ca-file", authority.file]

    def run(*words, endpoint="http://" + plain):
        done = remote.run("--endpoints", endpoint, *words)
        return done.returncode, done.stdout + done.stderr

    def wait_for_top(flags, *parts):
        """A member that is late counts as down, which a busy machine can cause."""
        def shows():
            said = run(*flags, "top", "--once", "--interval=300ms")[1]
            return all(part in said for part in parts) and ("down" in said) == ("is down" in parts[0])
        tap.wait_until(shows, 30, "%r in top" % (parts,))

    members = cluster_of(base, "keelfs", ["http://127.0.0.1:%d" % port for port in ports[:2]], arguments)
    trusting = ["--cacert", authority.file]
    with cluster.running(members):
        for flags in ([], trusting):
            wait_for_top(flags, "n1 cannot be checked", FLAGS, " unknown ")
            for command in (["endpoint", "health"], ["endpoint", "status"]):
                status, said = run(*flags, *command, "--cluster")
                expect(status == 1 and FLAGS in said and "unhealthy" not in said, said)
        status, said = run(*trusting, "--cert", pair.cert_file, "--key", pair.key_file,
                           "endpoint", "health", "--cluster")
        expect(status == 0 and said.count("is healthy") == 2, said)
        said = run("top", endpoint="127.0.0.1:%d" % ports[2])[1]
        expect("https://" in said and "--cacert" in said, said)
        members[1].kill()
        wait_for_top([], "n1 is down: cannot connect")


if __name__ == "__main__":
    own_network()
    tap.main(__doc__, lambda _: rig.NoNode())
