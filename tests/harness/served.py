"""Members that tests query with etcdctl and `keelfs`. etcdctl's output is the reference."""

import json
import os
import subprocess

from harness import etcdctl, rig, tap
from harness.ports import free_ports
from harness.tap import expect


def ctl(member, *words, check=True, timeout=60 * tap.SLOW):
    """Runs etcdctl and returns its output."""
    limits = {"seconds": timeout, "timeout": timeout + 5 * tap.SLOW}
    if check:
        return etcdctl.run(member.url, *words, **limits)
    done = etcdctl.attempt(member.url, *words, **limits)
    return done.stdout + done.stderr


def keelfs(*words):
    done = subprocess.run([rig.keelfs(), *words], capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


class Member(rig.Node):
    """A member with a client port and no mount."""

    def __init__(self, base, number, peers, client, arguments=(), data=None):
        self.name = "n%d" % number
        self.url = "http://127.0.0.1:%d" % client
        self.urls = ["http://127.0.0.1:%d" % port for port in peers]
        mine = self.urls[number - 1]
        self.initial = ",".join("n%d=%s" % (n, url) for n, url in enumerate(self.urls, 1))
        self.own = mine
        folder = os.path.join(base, self.name)
        os.makedirs(folder, exist_ok=True)
        super().__init__(base=folder, mounts=(), data=data,
                         arguments=["--name", self.name, "--initial-advertise-peer-urls", mine,
                                    "--listen-peer-urls", mine, "--initial-cluster-token", "test",
                                    "--initial-cluster", self.initial, *rig.client_flags(self.url), *arguments])


def members_of(base, size, arguments=()):
    ports = free_ports(2 * size)
    return [Member(base, n, ports[:size], ports[size + n - 1], arguments) for n in range(1, size + 1)]


class Running:
    """A set of members that are stopped when the test ends."""

    def __init__(self, members):
        self.members = members

    def __enter__(self):
        for m in self.members:
            m.spawn()
        for m in self.members:
            m.wait_ready(30)
        return self.members

    def __exit__(self, *_):
        for m in self.members:
            if m.alive():
                m.kill()
            m.close()


def fill(member, count=200, size=2000, prefix="k", step=50):
    value = "v" * size
    for n in range(0, count, step):
        puts = "".join("put %s%05d %s\n" % (prefix, i, value) for i in range(n, min(n + step, count)))
        output = etcdctl.run(member.url, "txn", input="\n%s\n\n" % puts)
        expect("SUCCESS" in output, output)


def status(member):
    return json.loads(ctl(member, "endpoint", "status", "-w", "json"))[0]["Status"]


def hash_of(member, revision=0):
    return json.loads(ctl(member, "endpoint", "hashkv", "--rev", str(revision), "-w", "json"))[0]["HashKV"]["hash"]
