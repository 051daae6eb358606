"""Waits and workloads whose outcome does not depend on the machine's load."""

import contextlib
import ctypes
import itertools
import mmap
import os
import re
import time

from harness import calls, metrics, tap


def eventually(check, limit=10):
    """Repeats check() until it raises no Failure. The soak allows one attempt only."""
    end = tap.clock() + limit * tap.SLOW
    while True:
        try:
            return check()
        except tap.Failure:
            if tap.SOAK or tap.clock() > end:
                raise
        time.sleep(0.1)


def for_value(ask, wanted, what):
    """For answers that an election changes for a moment. The soak takes the first answer."""
    end = tap.clock() + 10 * tap.SLOW
    while (got := ask()) != wanted and not tap.SOAK and tap.clock() < end:
        tap.settle(0.02)
    tap.expect_equal(got, wanted, what)


def despite_errors(condition, limit, what):
    """Like tap.wait_until(), but an OSError counts as false."""
    def attempt():
        with contextlib.suppress(OSError):
            return condition()
    return tap.wait_until(attempt, limit, what, pause=0.1)


def for_log(member, words, limit=30):
    """Waits until the member has logged the words."""
    tap.wait_until(lambda: words in member.output(), limit, "%s to log '%s'" % (member.name, words))


def beside(step, count, seconds, until=lambda: True):
    """Yields 0, 1, ... while a child process calls step(1), step(2), ... It ends when both
    have done `count` rounds and until() holds; in the soak not before `seconds` have passed."""
    shared = (ctypes.c_long * 2).from_buffer(mmap.mmap(-1, 16))  # steps done, whether to stop

    def repeat():
        while not shared[1]:
            step(shared[0] + 1)
            shared[0] += 1
    end = time.monotonic() + (seconds if tap.SOAK else 0)
    child = calls.in_child(repeat)
    for number in itertools.count():
        if os.waitid(os.P_PID, child, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            break
        if min(number, shared[0]) >= count and until() and time.monotonic() >= end:
            break
        yield number
    shared[1] = 1
    tap.expect_equal(calls.join(child), 0, "child processes that failed")


def _descriptors(pid, read):
    """Applies read(number) to each descriptor of the process, skipping those that close meanwhile."""
    for fd in os.listdir("/proc/%d/fd" % pid):
        with contextlib.suppress(FileNotFoundError):
            yield read(fd)


def _proc(pid, name):
    with open("/proc/%d/%s" % (pid, name)) as f:
        return f.read()


def for_open(pid, path):
    """Waits until the process has the file open."""
    def name_of(fd):
        return os.readlink("/proc/%d/fd/%s" % (pid, fd)).removesuffix(" (deleted)")  # as for a change log
    tap.wait_until(lambda: path in _descriptors(pid, name_of), 10, "the open of " + path)


def for_inotify(pid):
    """Waits until the process has an inotify watch."""
    tap.wait_until(lambda: "inotify wd" in "".join(_descriptors(pid, lambda fd: _proc(pid, "fdinfo/" + fd))), 10,
                   "an inotify watch")


def for_sleep(pid, where="nanosleep|poll|select|futex"):
    """Waits until the process is blocked in a kernel function whose name matches."""
    tap.wait_until(lambda: re.search(where, _proc(pid, "wchan")), 10, "process %d blocking in %s" % (pid, where))


def for_watcher(url):
    """Waits until the member whose metrics are at the URL serves a watch."""
    tap.wait_until(lambda: metrics.value(url, "etcd_debugging_mvcc_watcher_total") > 0, 10, "a watch", pause=0.05)
