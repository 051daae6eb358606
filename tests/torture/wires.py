"""Nodes in network namespaces of their own on one bridge, and the wires between
them, which can be cut, cut one way, made lossy (nftables), throttled (tc), or delayed.

The process that builds the wires moves into a namespace on the bridge itself, so
that it reaches every node; mounts stay where they are.
"""

import contextlib
import ctypes
import os
import secrets
import subprocess
import sys

from harness import cluster, rig, tap

CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)


def run(*command, text=None):
    done = subprocess.run(command, input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=30)
    if done.returncode != 0:
        raise OSError("%s: %s" % (" ".join(command), done.stdout.strip()))


class Wires:
    def __init__(self, count, round_trip_ms=0, mbit=0, distant=None):
        """distant: the only node whose packets are delayed; by default all are."""
        self.prefix = "kt" + secrets.token_hex(4)  # tests in different PID namespaces have the same PIDs
        self.count = count
        self.own = open("/proc/self/ns/net")
        self.made = []
        self.delay_line = None
        try:
            self._build()
            if round_trip_ms or mbit:
                self._delay(round_trip_ms, mbit, distant)
        except OSError as error:
            self.close()
            raise tap.Skip("network namespaces are not possible here: %s" % error)

    def name(self, number):
        return "%sn%d" % (self.prefix, number)

    @staticmethod
    def address(number):
        return "10.77.0.%d" % number

    def _build(self):
        hub = self.name(0)
        self._add(hub)
        run("ip", "-n", hub, "link", "add", "hub", "type", "bridge")
        run("ip", "-n", hub, "address", "add", self.address(100) + "/24", "dev", "hub")
        run("ip", "-n", hub, "link", "set", "hub", "up")
        for n in range(1, self.count + 1):
            node = self.name(n)
            self._add(node)
            run("ip", "-n", hub, "link", "add", "to%d" % n, "type", "veth", "peer", "name", "eth", "netns", node)
            run("ip", "-n", hub, "link", "set", "to%d" % n, "master", "hub", "up")
            run("ip", "-n", node, "address", "add", self.address(n) + "/24", "dev", "eth")
            run("ip", "-n", node, "link", "set", "eth", "up")
        self._enter("/run/netns/" + hub)

    def _delay(self, round_trip_ms, mbit, distant):
        """Routes the packets between nodes through a delay line. This process still reaches them over the bridge."""
        devices = {n: "far%d" % n for n in range(1, self.count + 1)}
        self.delay_line = subprocess.Popen(
            [sys.executable, os.path.join(os.path.dirname(__file__), "delay_line.py"), str(round_trip_ms / 2), str(mbit),
             *devices.values()],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not self.delay_line.stdout.readline():
            raise OSError("cannot create TUN devices")
        for n, device in devices.items():
            run("ip", "link", "set", device, "netns", self.name(n))
            run("ip", "-n", self.name(n), "link", "set", device, "mtu", "9000", "txqueuelen", "10000", "up")
            for other in devices.keys() - {n} if distant in (None, n) else [distant]:
                run("ip", "-n", self.name(n), "route", "add", self.address(other), "dev", device, "src", self.address(n))

    def _add(self, name):
        run("ip", "netns", "add", name)
        self.made.append(name)
        run("ip", "-n", name, "link", "set", "lo", "up")

    @staticmethod
    def _enter(path):
        with open(path) as f:
            if libc.setns(f.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "setns")

    def wrap(self, number):
        """The command before a node's, which puts it into its namespace."""
        return ("nsenter", "--net=/run/netns/" + self.name(number))

    def filter(self, number, rules):
        """What comes in at a node: rules as of nftables; none lets all pass."""
        table = "table inet torture {}\ndelete table inet torture\n"
        if rules:
            table += ("table inet torture {\nchain arriving {\ntype filter hook input priority 0; policy accept;\n%s\n}\n}\n"
                      % "\n".join(rules))
        run("nsenter", "--net=/run/netns/" + self.name(number), "nft", "-f", "-", text=table)

    def from_node(self, number, how="drop"):
        return "ip saddr %s %s" % (self.address(number), how)

    @contextlib.contextmanager
    def throttled(self, number, rate):
        """Limits a node's link to a rate such as "5mbit", in each direction. Of delayed packets, only those that it sends."""
        ends = [(self.name(number), "eth"), (self.name(0), "to%d" % number)]
        if self.delay_line:
            ends.append((self.name(number), "far%d" % number))
        with contextlib.ExitStack() as stack:
            for space, device in ends:
                run("tc", "-n", space, "qdisc", "add", "dev", device, "root", "tbf", "rate", rate, "burst", "32k", "latency", "50ms")
                stack.callback(run, "tc", "-n", space, "qdisc", "del", "dev", device, "root")
            yield

    def heal(self):
        for n in range(1, self.count + 1):
            self.filter(n, [])

    def close(self):
        if self.delay_line:
            self.delay_line.kill()
            self.delay_line.communicate()
        libc.setns(self.own.fileno(), CLONE_NEWNET)
        self.own.close()
        for name in reversed(self.made):
            subprocess.run(["ip", "netns", "del", name], stderr=subprocess.DEVNULL, timeout=30)
        self.made = []


@contextlib.contextmanager
def sites(base, round_trip_ms=0, mbit=0):
    """Yields the network, and a cluster on three of its four machines."""
    rig.need_root("for network namespaces")
    with contextlib.closing(Wires(4, round_trip_ms, mbit)) as net:
        group = cluster.Cluster(base, options=cluster.PATIENT, wrap={n: net.wrap(n) for n in (1, 2, 3)})
        peers = ",".join("n%d=http://%s:2380" % (n, net.address(n)) for n in (1, 2, 3))
        for n, m in enumerate(group.members, 1):
            m.serve_clients("http://%s:2379" % net.address(n))
            m.arguments += ["--initial-cluster", peers, "--listen-peer-urls=http://%s:2380" % net.address(n),
                            "--initial-advertise-peer-urls=http://%s:2380" % net.address(n)]
        with group:
            yield net, group
