"""Makes a member hand its mounts over to a new process (SIGUSR2)."""

import ctypes
import os
import re
import signal
import time

from harness.tap import ended, expect, expect_equal

PR_SET_CHILD_SUBREAPER = 36


class Adopted:
    """An orphaned process that this one has adopted, with the interface of subprocess.Popen."""

    def __init__(self, pid):
        self.pid = pid
        self.code = None

    def poll(self):
        if self.code is None:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            self.code = os.waitstatus_to_exitcode(status) if pid != 0 else None
        return self.code

    def wait(self):
        while self.poll() is None:
            time.sleep(0.005)
        return self.code


def hand_over(node):
    """Returns the time until the old process exited."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    began = time.monotonic()
    os.kill(node.pid, signal.SIGUSR2)
    adopt(node)
    return time.monotonic() - began


def adopt(node):
    """Waits until the old process of a reload has exited, and points `node` at the new one."""
    code = ended(node.process, 60)
    text = node.output()
    expect_equal(code, 0, "the old process's status; it said:\n%s\nand that" % text[-2000:])
    node.pid = int(re.findall(r"process (\d+) serves the mounts", text)[-1])
    node.process = Adopted(node.pid)
    expect(node.alive(), "the new process has ended:\n%s" % text[-2000:])
