"""One member: a `keelfs server` process, or stock etcd with the same flags."""

import os

from harness import calls, rig, tap
from harness.ports import free_ports


def free_url(scheme="http"):
    return "%s://127.0.0.1:%d" % (scheme, free_ports(1)[0])


def port_of(url):
    return int(url.rpartition(":")[2])


class Member(rig.Daemon):
    """Without a name, it is a cluster of its own. Without serve_clients(), only its mounts reach it.

    name: it then listens for peers at `peer_url`, by default at a free port. kind: "keelfs" or "etcd".
    The flags are in the list `arguments`, which a test may change between starts. Of two values for a flag, the
    last one counts."""

    def __init__(self, base=None, mounts=("a", "b"), data=None, arguments=(), wrap=(), mount_options=None, *,
                 name=None, peer_url=None, kind="keelfs", binary=None):
        super().__init__(base, mounts, wrap=wrap, binary=binary)
        self.data = data or os.path.join(self.base, "data")
        self.name, self.kind = name, kind
        if name:
            self.peer_url = peer_url or free_url()
            self.initial_cluster = "%s=%s" % (name, self.peer_url)
            self.arguments += ["--name", name, "--listen-peer-urls", self.peer_url,
                               "--initial-advertise-peer-urls", self.peer_url, "--initial-cluster", self.initial_cluster]
        self.arguments += arguments
        if mount_options:
            self.arguments += ["--mount-options", mount_options]

    @property
    def peer_port(self):
        return port_of(self.peer_url)

    def serve_clients(self, url=None):
        """Serves clients from the next start on, by default at a free port. Sets `url`, `endpoint` (HOST:PORT) and
        `port`, and returns the member. Flags that it has already keep their precedence."""
        self.url = url or free_url()
        self.endpoint = self.url.partition("://")[2]
        self.port = port_of(self.url)
        self.arguments[:0] = rig.client_flags(self.url)
        return self

    def flag(self, name):
        """The value after the flag's first occurrence."""
        return self.arguments[self.arguments.index(name) + 1]

    def set_flag(self, name, value):
        self.arguments[self.arguments.index(name) + 1] = value

    def knows(self, initial_cluster):
        """Sets --initial-cluster."""
        self.initial_cluster = initial_cluster
        self.set_flag("--initial-cluster", initial_cluster)

    def command(self):
        if self.kind == "etcd":
            return [*self.wrap, "etcd", "--data-dir", self.data, *self.arguments]
        mounts = [word for path in self.mounts for word in ("--mount", path)]
        return [*self.wrap, self.binary or rig.keelfs(), "server", "--data-dir", self.data, *mounts, *self.arguments]

    def outlast_read_lease(self):
        """After the others were stopped it still answers reads, until this returns."""
        tap.wait_until(lambda: b"\nkeelfs_read_lease_held 0\n" in calls.read(self.root + "/.keelfs/metrics"), 20,
                       "the end of the read lease")


def standalone(base=None, kind="keelfs", arguments=(), scheme="http", mounts=(), **options):
    """A cluster of one member that serves clients. It has no mount unless it is given one."""
    return Member(base, mounts, arguments=arguments, name="s1", kind=kind, **options).serve_clients(free_url(scheme))
