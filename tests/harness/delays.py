"""Slows down system calls of running processes, with strace."""

import contextlib
import subprocess

from harness import rig
from harness.tap import expect


@contextlib.contextmanager
def delayed(node, call, how):
    """`how` is a time, and optionally strace's condition. Calls that are still delayed continue when the block ends."""
    rig.need_root("for tracing a running process")
    command = ["strace", "-f", "-o", node.base + "/trace", "-p", str(node.pid), "-e", "trace=" + call,
               "-e", "inject=%s:delay_enter=%s" % (call, how)]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as tracer:
        try:
            expect(b"attached" in tracer.stderr.readline(), "strace did not attach")
            yield
        finally:
            tracer.terminate()
            tracer.communicate()


@contextlib.contextmanager
def slow_disks(nodes, time):
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(delayed(node, "fdatasync,fsync", time))
        yield
