#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real late_network" tier=quick seconds=400
"""A member that starts before the machine has its address or a name server, and the watchdog of `keelfs mount`."""

import contextlib
import os
import shutil
import socket
import subprocess

from harness import calls, cluster, remote, rig, tap
from harness.member import Member, standalone
from harness.ports import free_ports, own_network
from harness.tap import expect, expect_equal, test

V4, V6 = "192.0.2.1", "2001:db8::1"  # reserved for documentation


def ip(*words):
    subprocess.run(["ip", "address", *words, "dev", "lo"], check=True)


def need_own_network():
    """Each test gets a new one, because another test's closed connections may still occupy its ports."""
    rig.need_root("changing addresses")
    before = os.readlink("/proc/self/ns/net")
    own_network()
    if os.readlink("/proc/self/ns/net") == before:
        raise tap.Skip("no network namespace can be made here")


def accepts(host, port):
    with contextlib.suppress(OSError), socket.create_connection((host, port), 20):
        return True
    return False


def with_etc(base, files):
    """Returns a wrapper that gives a command its own versions of files in /etc."""
    script = ""
    for name, text in files.items():
        calls.put(os.path.join(base, name), text.encode())
        script += "mount --bind %s/%s /etc/%s && " % (base, name, name)
    return ["unshare", "--mount", "--propagation", "private", "sh", "-c", script + 'exec "$@"', "sh"]


def inside(node, name):
    return "/proc/%d/root%s/%s" % (node.pid, node.mounts[0], name)


def health(node):
    return calls.read(inside(node, ".keelfs/health")).decode()


def members(base, hosts):
    """Returns a member for each host, and its peer, client and metrics ports."""
    ports = [free_ports(3) for _ in hosts]
    urls = [["http://%s:%d" % ("[%s]" % host if ":" in host else host, port) for port in own]
            for host, own in zip(hosts, ports)]
    initial = ",".join("n%d=%s" % (n, own[0]) for n, own in enumerate(urls))
    nodes = [Member(os.path.join(base, "n%d" % n), ("m",), mount_options="consistency=available," + rig.PATIENT, arguments=[
        "--name", "n%d" % n, "--initial-cluster", initial, "--listen-peer-urls", peer,
        "--initial-advertise-peer-urls", peer, *rig.client_flags(client),
        "--listen-metrics-urls", metrics]) for n, (peer, client, metrics) in enumerate(urls)]
    tap.AT_END.insert(0, lambda: [node.close() for node in nodes])
    return nodes, ports


@test(limit=90, needs=["ip"])
def members_mount_without_their_addresses_and_listen_when_they_come(base):
    need_own_network()
    addresses = [V4, V6] if os.path.exists("/proc/net/if_inet6") else [V4, "192.0.2.2"]
    for address in addresses:
        ip("add", address)
    nodes, ports = members(base, addresses)
    cluster.start_together(nodes)
    calls.put(nodes[0].mounts[0] + "/conf", b"one")
    expect_equal(calls.read(nodes[1].mounts[0] + "/conf"), b"one")
    for node in nodes:
        node.stop()
    for address in addresses:
        ip("del", address + ("/128" if ":" in address else "/32"))

    for node, address, own in zip(nodes, addresses, ports):
        node.spawn()
        tap.wait_until(lambda: "last known data" in node.output() or not node.alive(), 30, "the mount")
        expect(node.alive(), node.output())
        expect_equal(calls.read(node.mounts[0] + "/conf"), b"one")
        for text in (node.output(), health(node)):
            lines = [line for line in text.splitlines() if "does not have that address" in line and address in line]
            expect_equal([sum(":%d:" % port in line for line in lines) for port in own], [1, 1, 1], text)
    for address in addresses:
        ip("add", address)
    for node, address, own in zip(nodes, addresses, ports):
        node.wait_ready(30)
        tap.wait_until(lambda: health(node) == "ok\n", 30, "the end of the warnings")
        expect_equal([accepts(address, port) for port in own], [True] * 3, address)
    calls.put(nodes[1].mounts[0] + "/conf", b"two")
    expect_equal(calls.read(nodes[0].mounts[0] + "/conf"), b"two")


@test(limit=90, needs=["ip"])
def health_names_an_address_that_a_running_member_has_lost(base):
    need_own_network()
    address = "192.0.2.7"
    ip("add", address)
    (node,), _ = members(base, [address])
    node.start()
    ip("del", address + "/32")
    tap.wait_until(lambda: "no longer has the address " + address in health(node), 15, "the warning")
    expect_equal(health(node).count(address), 1, "warnings for an address with several ports")
    ip("add", address)
    tap.wait_until(lambda: health(node) == "ok\n", 30, "the end of the warning")


@test(limit=90)
def a_failed_connection_names_the_credentials_that_the_user_cannot_read(base):
    need_own_network()  # The command connects to the default endpoint.
    os.chmod(base, 0o755)
    os.makedirs(base + "/etc/keelfs")
    program = shutil.copy(rig.keelfs(), base + "/keelfs")

    def expect_advice(is_expected, *flags):
        error = subprocess.run([program, "get", "/a", "--dial-timeout=100ms", *flags], user=65534, cwd="/",
                               env=dict(os.environ, KEELFS_ROOT=base), capture_output=True, text=True).stderr
        expect("127.0.0.1:2379" in error, error)
        expect_equal("cannot read this machine's credentials" in error and "as root" in error, is_expected, error)

    expect_advice(False)
    os.close(os.open(base + "/etc/keelfs/client.env", os.O_CREAT, 0o600))
    expect_advice(True)
    expect_advice(False, "--endpoints=127.0.0.1:2379")


@test(limit=90, needs=["unshare"])
def a_member_listens_once_its_name_resolves(base):
    need_own_network()
    port, = free_ports(1)
    url = "http://late.example:%d" % port
    node = Member(base, ("m",), arguments=rig.client_flags(url),
                  wrap=with_etc(base, {"hosts": "", "nsswitch.conf": "hosts: files\n"}))
    with contextlib.closing(node):
        node.start()
        expect("listening at" not in node.output(), node.output())
        tap.wait_until(lambda: "cannot resolve 'late.example'" in health(node), 30, "the warning")
        with socket.create_server(("127.0.0.1", port)):
            with open(os.path.join(base, "hosts"), "a") as f:
                f.write("127.0.0.1 late.example\n")
            tap.wait_until(lambda: "already in use" in health(node), 30, "the new reason")
        tap.wait_until(lambda: health(node) == "ok\n", 30, "the end of the warning")
        expect_equal(remote.run("--endpoints", "127.0.0.1:%d" % port, "put", "a", "b").stdout, "OK\n")


@test(limit=90, needs=["unshare"])
def a_silent_name_server_delays_neither_the_start_nor_the_stop(base):
    need_own_network()
    url = "http://late.example:%d" % free_ports(1)[0]
    files = {"nsswitch.conf": "hosts: dns\n", "resolv.conf": "nameserver 127.0.0.9\noptions timeout:30 attempts:5\n"}
    node = Member(base, ("m",), arguments=rig.client_flags(url),
                  wrap=with_etc(base, files))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as name_server, contextlib.closing(node):
        name_server.bind(("127.0.0.9", 53))
        node.start()
        expect("the name server has not responded" in health(node), health(node))
        expect_equal(node.stop(), 0)


@test(limit=60)
def a_member_without_mounts_refuses_an_address_that_the_machine_lacks(base):
    need_own_network()
    url = "http://192.0.2.99:2379"
    done = remote.run("server", "--data-dir", base + "/data", *rig.client_flags(url))
    expect_equal(done.returncode, 1, done.stderr)
    expect("cannot listen on 192.0.2.99:2379" in done.stderr, done.stderr)


@test(limit=60)
def a_remote_mount_feeds_the_watchdog(base):
    server = standalone(base)
    mount = remote.Remote(base, server.endpoint)
    command = mount.command()
    mount.command = lambda: ["env", "NOTIFY_SOCKET=%s/notify" % base, "WATCHDOG_USEC=100000", *command]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, contextlib.closing(server), \
            contextlib.closing(mount):
        manager.bind(base + "/notify")
        manager.settimeout(20 * tap.SLOW)
        server.start()
        mount.spawn()
        while manager.recv(200) != b"READY=1":
            pass
        expect_equal([manager.recv(200) for _ in range(5)], [b"WATCHDOG=1"] * 5)


@test(limit=90)
def a_client_that_connects_to_itself_does_not_block_the_members_port(base):
    need_own_network()
    server = standalone(base)
    port = server.endpoint.rsplit(":", 1)[1].encode()
    setting = "/proc/sys/net/ipv4/ip_local_port_range"
    usual = calls.read(setting)
    calls.put(setting, port + b" " + port)
    try:
        done = subprocess.run([os.environ["KEELFS"], "get", "key", "--endpoints", server.endpoint,
                               "--dial-timeout", "%gs" % (tap.SLOW / 2)], capture_output=True, timeout=60)
    finally:
        calls.put(setting, usual)
    expect(b"connection refused" in done.stderr.lower(), "unexpected error: %r" % done.stderr)
    with contextlib.closing(server):
        server.start()


if __name__ == "__main__":
    own_network()
    tap.main(__doc__, lambda _: rig.NoNode())
