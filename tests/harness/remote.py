"""Remote mounts: `keelfs mount` against a keelfs or stock etcd server that has no mount of its own."""

import contextlib
import os
import shutil
import signal
import subprocess

from harness import rig, tap
from harness.member import standalone

STORES = ("own", "keelfs", "etcd")


class Remote(rig.Daemon):
    """One `keelfs mount` process, in the foreground."""

    def __init__(self, base, endpoints, name="m", mount_options=None, arguments=()):
        super().__init__(base, [name], arguments)
        self.endpoints = endpoints
        self.log = os.path.join(base, name + ".log")
        self.options = ["-o", mount_options] if mount_options else []

    def command(self):
        return [*self.wrap, self.binary or rig.keelfs(), "mount", "--foreground", *self.options, *self.arguments,
                self.endpoints, self.root]

    def is_ready(self):
        return "mounted at " in self.output()


class TwoRemotes:
    """Two mounts of one server, started once for all tests of a file."""

    plain = None

    def __init__(self, kind):
        rig.keelfs()
        rig.need_fuse()
        if kind == "etcd" and shutil.which("etcd") is None:
            tap.skip_all("etcd is not installed")
        self.kind = kind
        self.processes = []

    def ensure(self):
        if self.processes:
            return
        server = standalone(kind=self.kind)
        self.processes = [server, *(Remote(server.base, server.endpoint, name, rig.PATIENT) for name in ("a", "b"))]
        for process in self.processes:
            process.start()

    def arguments(self):
        server, a, b = self.processes
        return (rig.Tree(a.root, b.root, server, is_remote=True),)

    def unhang(self):
        for process in self.processes:
            process.unhang()

    def after(self):
        dead = [p for p in self.processes if not p.alive()]
        text = "".join("%s died:\n%s\n" % (p.log, p.output()[-3000:]) for p in dead)
        if dead:
            self.close()
        return text

    def close(self):
        for process in reversed(self.processes):
            process.close()
        self.processes = []


def add_option(parser):
    parser.add_argument("--store", choices=STORES, default="own",
                        help="mount the node's own store, or another server's")


def end(process):
    """Ends the mount as umount or a service manager would."""
    os.kill(process.pid, signal.SIGTERM)
    return process.reap()


def run(*words, **more):
    """Runs a keelfs command."""
    return subprocess.run([rig.keelfs(), *words], capture_output=True, text=True, **more)


@contextlib.contextmanager
def served(base, kind="keelfs", options=None):
    """The server, and the roots of its own mount (if it is keelfs) and of a remote one."""
    rig.need_root("becoming another user")
    os.chmod(base, 0o755)
    server = standalone(base, kind, mounts=["own"] if kind == "keelfs" else [])
    if options is not None:
        server.arguments += ["--mount-options", options]
    mount = Remote(base, server.endpoint, mount_options="allow_other")
    try:
        server.start()
        mount.start()
        yield server, [*server.mounts, mount.root]
    finally:
        mount.close()
        server.close()
