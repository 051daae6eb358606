"""Members of stock etcd, and keelfs on their data directories."""

import hashlib
import os
import shutil
import subprocess

from harness import tap
from harness.member import Member
from harness.ports import free_ports
from harness.served import ctl
from harness.tap import expect


def versions():
    """(folder, name) of each stock etcd."""
    found = [os.path.dirname(shutil.which("etcd") or "")] + os.environ.get("ETCD_BINS", "").split(":")
    for folder in filter(None, found):
        out = subprocess.run([os.path.join(folder, "etcd"), "--version"], capture_output=True, text=True)
        yield folder, out.stdout.split("\n")[0].split()[-1]


class Etcd:
    """A member of stock etcd; `with` runs it."""

    def __init__(self, folder, data, name="n1", peers=None, number=0):
        self.folder, self.data, self.name = folder, data, name
        self.peers = peers or free_ports(1)
        self.peer_url = "http://127.0.0.1:%d" % self.peers[number]
        self.url = "http://127.0.0.1:%d" % free_ports(1)[0]
        self.initial_cluster = ",".join("n%d=http://127.0.0.1:%d" % (i, port) for i, port in enumerate(self.peers, 1))
        self.flags = ["--name", name, "--data-dir", data, "--listen-client-urls", self.url,
                      "--advertise-client-urls", self.url, "--listen-peer-urls", self.peer_url,
                      "--initial-advertise-peer-urls", self.peer_url, "--initial-cluster", self.initial_cluster,
                      "--initial-cluster-token", "test"]
        self.process = None

    def __enter__(self):
        self.log = open(self.data + ".log", "a")
        self.process = subprocess.Popen([os.path.join(self.folder, "etcd"), *self.flags],
                                        stdout=self.log, stderr=self.log)
        return self

    def ready(self):
        tap.wait_until(lambda: "health" in ctl(self, "endpoint", "health", check=False, timeout=2 * tap.SLOW) and
                       "is healthy" in ctl(self, "endpoint", "health", check=False, timeout=2 * tap.SLOW),
                       30, "etcd to be ready", pause=0.2)
        return self

    def stop(self, how="terminate"):
        if self.process is not None:
            getattr(self.process, how)()
            self.process.wait()
            self.process = None

    def __exit__(self, *_):
        self.stop()
        self.log.close()

    def tool(self, *words):
        """etcdutl where there is one, else etcdctl."""
        for name in ("etcdutl", "etcdctl"):
            path = os.path.join(self.folder, name)
            if os.access(path, os.X_OK):
                done = subprocess.run([path, *words], env=dict(os.environ, ETCDCTL_API="3"),
                                      capture_output=True, text=True)
                expect(done.returncode == 0, "%s %s: %s" % (name, " ".join(words), done.stdout + done.stderr))
                return done.stdout
        raise tap.Skip("no etcdctl")


def sums(folder):
    """Returns the checksums of all files below the folder."""
    found = {}
    for place, _, names in os.walk(folder):
        for name in names:
            path = os.path.join(place, name)
            found[path] = hashlib.sha256(open(path, "rb").read()).hexdigest()
    return found


def successor_of(etcd, *more):
    """keelfs with the flags and the data of an etcd member."""
    member = Member(etcd.data + ".run", (), etcd.data, [*etcd.flags, *more])
    os.makedirs(member.base, exist_ok=True)
    member.url = etcd.url
    return member
