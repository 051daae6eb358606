"""Jobs under `flock`, on mounts that a test can cut off from their server."""

import contextlib
import fcntl
import json
import os
import signal
import subprocess

from harness import calls, rig, tap
from harness.cable import Cable
from harness.locks import Job, refused
from harness.member import standalone
from harness.remote import Remote, run
from harness.tap import expect, expect_equal


class Holder(Job):
    """A job under `flock`, which has begun."""

    def __init__(self, base: str, lock: str, *flags: str, inner=(), outer=()) -> None:
        super().__init__("%s/job-%s" % (base, lock.replace("/", "-")[len(base):]))
        self.lock = lock
        self.process = subprocess.Popen([*outer, "flock", *flags, lock, *inner, *self.words], stdin=subprocess.DEVNULL)
        self.works()

    def finishes(self):
        self.works()
        self.end()
        expect_equal([self.process.wait(), self.is_done()], [0, True], "the end of " + self.lock)

    def is_killed(self, steps=None):
        expect_equal(self.process.wait(), -signal.SIGKILL, "the status of " + self.lock)
        self.becomes("ended")
        expect(not self.is_done() and steps in (None, self.steps()), "the holder of %s has run on" % self.lock)


def is_free(path):
    with open(path, "a") as file:
        return not refused(fcntl.flock, file, fcntl.LOCK_EX | fcntl.LOCK_NB)


def take(path):
    with open(path, "a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)


def ctl(server, *words):
    done = run("--endpoints", server.endpoint, "--command-timeout=60s", *words)
    expect_equal(done.returncode, 0, done.stderr)
    return done.stdout


class CabledMounts:
    """A server with a mount that stays connected, and mounts of /app behind a cable."""

    def __init__(self, stack, base, kind="keelfs"):
        self.stack, self.base = stack, rig.directory(base)
        self.server = self.start(standalone(self.base, kind))
        self.cable = Cable(self.server.port)
        self.near = self.start(Remote(self.base, self.server.endpoint, "near", rig.PATIENT)).root + "/app"
        os.mkdir(self.near)

    def start(self, node):
        self.stack.enter_context(contextlib.closing(node)).start()
        return node

    def far(self, name, has_prefix=False):
        """Returns the mount, with the attribute `app`."""
        mount = self.start(Remote(self.base, self.cable.endpoint, name, rig.PATIENT + ",prefix=/app/" * has_prefix))
        mount.app = mount.root + "/app" * (not has_prefix)
        return mount

    def hold(self, mount, name, *flags, **more):
        calls.put("%s/%s" % (self.near, name), b"")
        return Holder(self.base, "%s/%s" % (mount.app, name), *flags, **more)

    def await_expiry(self):
        tap.wait_until(lambda: not ctl(self.server, "lease", "list").splitlines()[1:], 60, "the end of the leases", pause=0.5)

    def compact(self):
        revision = json.loads(ctl(self.server, "put", "/other", "1", "-w", "json"))["header"]["revision"]
        ctl(self.server, "compaction", str(revision))
