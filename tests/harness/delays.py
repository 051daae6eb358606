"""Slows down or fails system calls of running processes, with strace."""

import contextlib
import subprocess

from harness import rig
from harness.tap import expect


@contextlib.contextmanager
def injected(pid, trace, call, effect, *options):
    """`effect` and `options` are strace's, which writes the calls to the file `trace`."""
    rig.need_root("for tracing a running process")
    command = ["strace", "-o", trace, "-p", str(pid), "-e", "trace=" + call, "-e", "inject=%s:%s" % (call, effect), *options]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as tracer:
        try:
            expect(b"attached" in tracer.stderr.readline(), "strace did not attach")
            yield
        finally:
            tracer.terminate()
            tracer.communicate()


def delayed(node, call, how):
    """`how` is a time, and optionally strace's condition. Calls that are still delayed continue when the block ends."""
    return injected(node.pid, node.base + "/trace", call, "delay_enter=" + how, "-f")


@contextlib.contextmanager
def slow_disks(nodes, time):
    with contextlib.ExitStack() as stack:
        for node in nodes:
            stack.enter_context(delayed(node, "fdatasync,fsync", time))
        yield
