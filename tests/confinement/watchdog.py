"""Kills a deployment that has stopped answering, so that the calls that wait for it return."""

import contextlib
import threading

from harness import tap

LIMIT = 10  # seconds for one request and its checks
MEMORY_MAX = 2 << 30  # a process that loops may also allocate


def _resident_bytes(process):
    with contextlib.suppress(OSError), open("/proc/%d/statm" % process.pid) as f:
        return int(f.read().split()[1]) * 4096
    return 0


class Watchdog:
    def __init__(self, deployment):
        self.deployment = deployment
        self.reason = None
        self.stopped = threading.Event()
        self.reset()
        self.thread = threading.Thread(target=self._watch, daemon=True)
        self.thread.start()

    def reset(self):
        self.deadline = tap.clock() + LIMIT * tap.SLOW

    def _watch(self):
        while not self.reason and not self.stopped.wait(0.2):
            if tap.clock() > self.deadline:
                self.reason = "a member or a mount did not answer within %g s" % (LIMIT * tap.SLOW)
            elif any(_resident_bytes(process) > MEMORY_MAX for process in self.deployment.processes):
                self.reason = "a member or a mount uses more than %d MiB" % (MEMORY_MAX >> 20)
        if self.reason:
            self.deployment.kill()

    def close(self):
        self.stopped.set()
        self.thread.join()
