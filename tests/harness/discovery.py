"""Runs `keelfs register`, `keelfs render` and the commands that they start."""

import contextlib
import subprocess

from harness import rig, tap
from harness.calls import read, read_or_none
from harness.member import standalone
from harness.tap import expect_equal

LINE = "server {name} {value}"


class Commands:
    """A cluster's endpoints, and the commands that were started against it."""

    def __init__(self, base, endpoints):
        self.base, self.endpoints, self.started = base, endpoints, []
        self.file, self.reloads = base + "/list", base + "/reloads"

    def run(self, *words, wrap=(), status=0):
        done = subprocess.run([*wrap, rig.keelfs(), "--endpoints", self.endpoints, "--command-timeout=60s", *words],
                              capture_output=True, text=True)
        expect_equal(done.returncode, status, "the status of %s: %s" % (words, done.stderr))
        return done

    def start(self, *words, endpoints=None):
        log = "%s/%d.log" % (self.base, len(self.started))
        with open(log, "w") as output:
            process = subprocess.Popen([rig.keelfs(), "--endpoints", endpoints or self.endpoints, *words],
                                       stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        process.says = lambda text: tap.wait_until(lambda: text.encode() in read(log), 40, "%r in %s" % (text, log))
        self.started.append(process)
        return process

    def render(self, *words):
        return self.start("render", "/web", "--to", self.file, "--reload", "echo >>" + self.reloads, *words)

    def holds(self, key, value):
        tap.wait_until(lambda: self.run("get", key, "--print-value-only").stdout.strip() == value, 40, "%s = %r" % (key, value))

    def lists(self, *lines):
        tap.wait_until(lambda: read_or_none(self.file) == "".join(line + "\n" for line in lines).encode(), 40, str(lines))

    def close(self):
        for process in self.started:
            process.kill()
            process.wait()


@contextlib.contextmanager
def site_of(base, kind="keelfs"):
    server = standalone(rig.directory(base), kind)
    with contextlib.closing(server), contextlib.closing(Commands(server.base, server.endpoint)) as site:
        server.start()
        site.server = server
        yield site


def is_alive(pid):
    stat = read_or_none("/proc/%d/stat" % pid)
    return stat is not None and stat.rsplit(b")", 1)[1].split()[0] != b"Z"


def pid_in(path):
    return int(tap.wait_until(lambda: (read_or_none(path) or b"").strip(), 40, path))
