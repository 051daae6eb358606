"""A cluster whose members are added and removed with stock etcdctl."""

import json
import os
import subprocess

from harness import calls, cluster, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal

TIMEOUT = "--command-timeout=%ds" % (15 * tap.SLOW)


class Member(cluster.Member):
    """A member that may join later. It has its own ports, and is given the member list."""

    def __init__(self, base, name, state="new", others=(), arguments=()):
        self.name = name
        self.peer, self.client = free_ports(2)
        self.peer_url = "http://127.0.0.1:%d" % self.peer
        self.client_url = "http://127.0.0.1:%d" % self.client
        known = ["%s=%s" % (m.name, m.peer_url) for m in others] + ["%s=%s" % (name, self.peer_url)]
        options = "timeout=%ds" % (20 * tap.SLOW)
        rig.Node.__init__(self, base=os.path.join(base, name), mounts=("m",), mount_options=options, arguments=[
            "--name", name, "--initial-advertise-peer-urls", self.peer_url, "--listen-peer-urls", self.peer_url,
            "--listen-client-urls", self.client_url, "--advertise-client-urls", self.client_url,
            "--initial-cluster-token", "test", "--initial-cluster", ",".join(known),
            "--initial-cluster-state", state, *arguments])
        self.root = self.mounts[0]
        self.is_stopped = False

    def knows(self, cluster_text):
        self.arguments[self.arguments.index("--initial-cluster") + 1] = cluster_text


def etcdctl(members, *words, ok=True):
    ends = ",".join(m.client_url for m in members)
    done = subprocess.run(["etcdctl", "--endpoints", ends, TIMEOUT, *words], capture_output=True,
                          text=True, env={**os.environ, "ETCDCTL_API": "3"})
    if ok:
        expect(done.returncode == 0, "etcdctl %s: %s%s" % (" ".join(words), done.stdout, done.stderr))
    return done.stdout if ok else done.stdout + done.stderr


def listed(members):
    """Maps each member's name, or its peer URL if it has not started, to its line of `member list`."""
    found = json.loads(etcdctl(members, "member", "list", "-w", "json"))["members"]
    return {m.get("name") or m["peerURLs"][0]: m for m in found}


def id_of(members, name):
    return "%x" % listed(members)[name]["ID"]


class Group:
    def __init__(self, base):
        self.base = base
        self.all, self.now = [], []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for m in self.all:
            m.close()

    def first(self, name="n1", arguments=()):
        m = Member(self.base, name, arguments=arguments)
        self.all.append(m)
        m.start(30)
        self.now = [m]
        return m

    def together(self, names, arguments=(), seconds=30):
        """Starts these members as a new cluster."""
        self.all = self.now = [Member(self.base, name, arguments=arguments) for name in names]
        everybody = ",".join("%s=%s" % (m.name, m.peer_url) for m in self.all)
        for m in self.all:
            m.knows(everybody)
            m.spawn()
        for m in self.all:
            m.wait_ready(seconds)
        tap.wait_until(lambda: set(listed(self.now)) == set(names), 20, "their names")

    def led_by(self, m):
        number = calls.attribute(m.root, "member_id")
        if calls.attribute(m.root, "leader") != number:
            etcdctl(self.now, "move-leader", number)
            tap.wait_until(lambda: calls.attribute(m.root, "leader") == number, 10, "%s to lead" % m.name)

    def grow(self, name, learner=False, arguments=()):
        m = Member(self.base, name, "existing", self.now, arguments)
        self.all.append(m)
        tap.wait_until(lambda: "added to cluster" in etcdctl(
            self.now, "member", "add", name, "--peer-urls=" + m.peer_url, *(["--learner"] if learner else []), ok=False),
            20, "%s to be added" % name, pause=0.2)
        m.start(30)
        self.now.append(m)
        # Query the existing members, because a learner refuses the request.
        tap.wait_until(lambda: name in listed(self.now[:-1]), 20, "%s to say its name" % name)
        return m

    def remove(self, m):
        number = id_of(self.now, m.name)
        rest = [other for other in self.now if other is not m]
        tap.wait_until(lambda: "removed from cluster" in etcdctl(rest, "member", "remove", number, ok=False), 20,
                       "%s to be removed" % m.name, pause=0.2)
        self.now = rest
        tap.wait_until(lambda: not m.alive(), 20, "%s to stop" % m.name)
        expect("removed from the cluster" in m.output(), "it does not say why it stopped:\n%s" % m.output()[-1500:])
        expect_equal(m.reap(), 0, "the exit status of one that was removed")

    def agree(self):
        def same():
            try:
                revisions = {calls.revision(m.root) for m in self.now if m.runs()}
            except OSError:
                return None
            return revisions.pop() if len(revisions) == 1 else None
        return tap.wait_until(same, 30, "one revision on all members")
