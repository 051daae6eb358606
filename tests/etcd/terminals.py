"""Stock etcdctl as a user runs it, with the endpoints in its environment."""

import os
import signal
import subprocess

from harness import rig
from harness.tap import expect


def environment(endpoints):
    return {**os.environ, "ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": ",".join(endpoints)}


def run(endpoints, *words, stdin=""):
    """(status, stdout, stderr) of one command."""
    done = subprocess.run(["etcdctl", *words], input=stdin, capture_output=True, text=True,
                          env=environment(endpoints))
    return done.returncode, done.stdout, done.stderr


def ctl(endpoints, *words, stdin=""):
    """stdout of a command that must succeed."""
    status, out, err = run(endpoints, *words, stdin=stdin)
    expect(status == 0, "etcdctl %s: status %d\n%s%s" % (" ".join(words), status, out, err))
    return out


class Terminal:
    """A command that goes on: its output line by line."""

    def __init__(self, endpoints, *words, stdin=subprocess.DEVNULL):
        self.process = subprocess.Popen(["etcdctl", *words], stdin=stdin, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, env=environment(endpoints),
                                        preexec_fn=rig.die_with_parent)

    def type(self, text):
        self.process.stdin.write(text)
        self.process.stdin.flush()

    def line(self):
        return self.process.stdout.readline().rstrip("\n")

    def lines(self, count):
        return [self.line() for _ in range(count)]

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)
        return self.process.wait()
