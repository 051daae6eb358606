"""The processes of `--processes`, and the system calls that they make on one file.

An actor is `PROCESS`, `PROCESS.thread` (its second thread) or `PROCESS.child` (a child that makes one call and exits)."""

import concurrent.futures
import ctypes
import errno
import multiprocessing
import os
import signal
import sys

from harness import rig, tap
from operations import Failed, checked, data, flags

HIDDEN = "hidden"  # outside the pid namespace of keelfs, as in a neighbouring container
PROCESSES = ("a", "b", "user", "init", HIDDEN)  # `user` is user 1000, and `init` is process 1 of a nested pid namespace
CLONE_NEWNS, CLONE_NEWPID, MS_PRIVATE_TREE = 0x20000, 0x20000000, 0x44000
CALL_LIMIT = 120
libc = ctypes.CDLL(None, use_errno=True)


def cat(path):
    with open(path, "rb", buffering=0) as file:
        return b"".join(iter(lambda: file.read(65536), b""))


# Each takes a descriptor and the arguments that follow it in a sequence. `write` needs O_APPEND.
ON_DESCRIPTOR = {
    "write": lambda fd, size, fill: os.write(fd, data(size, fill)),
    "pwrite": lambda fd, size, fill, offset: os.pwrite(fd, data(size, fill), int(offset)),
    "ftruncate": lambda fd, size: os.ftruncate(fd, int(size)),
    "fallocate": lambda fd, offset, size: os.posix_fallocate(fd, int(offset), int(size)),
    "pread": lambda fd, size, offset: os.pread(fd, int(size), int(offset)),
    "fstat": lambda fd: os.fstat(fd).st_size,
    "seek_end": lambda fd: os.lseek(fd, 0, os.SEEK_END),
    "fsync": lambda fd: os.fsync(fd),
}
ON_PATH = {
    "cat": cat,
    "stat": lambda path: os.stat(path).st_size,
    "truncate": lambda path, size: os.truncate(path, int(size)),
}


def make_call(fds, path, operation, arguments):
    try:
        if operation == "open":
            fds[arguments[0]] = os.open(path, flags(arguments[1]))
            return None
        if operation == "close":
            return os.close(fds.pop(arguments[0]))
        if operation in ON_PATH:
            return ON_PATH[operation](path, *arguments)
        return ON_DESCRIPTOR[operation](fds[arguments[0]], *arguments[1:])
    except OSError as error:
        return Failed(errno.errorcode[error.errno])


def in_child(function, *arguments):
    """Returns the function's result after the child has exited, and so has closed the descriptors that it inherited."""
    receiver, sender = multiprocessing.Pipe(False)
    pid = os.fork()
    if pid == 0:
        try:
            sender.send(function(*arguments))
        finally:
            os._exit(0)
    sender.close()
    with receiver:
        result = receiver.recv()
    os.waitpid(pid, 0)
    return result


def continue_as_process_1():
    """Returns in the first process of a new pid namespace. The caller waits for it, and exits with its status."""
    checked(libc.unshare(CLONE_NEWPID))
    pid = os.fork()
    if pid != 0:
        signal.signal(signal.SIGTERM, lambda *_: os.kill(pid, signal.SIGTERM))
        os._exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) & 255)
    rig.die_with_parent()


def serve(name, pipe):
    if name == "init":
        continue_as_process_1()
    if name == "user":
        os.setgroups([])
        os.setgid(1000)
        os.setuid(1000)
    rig.die_with_parent()  # a change of user clears this
    fds, thread = {}, concurrent.futures.ThreadPoolExecutor(1)
    runners = {"": lambda function, *arguments: function(*arguments), "child": in_child,
               "thread": lambda *task: thread.submit(*task).result()}
    while True:
        part, *call = pipe.recv()
        pipe.send(runners[part](make_call, fds, *call))


class Actors:
    """Unrelated processes that make one call at a time. Without root there are only `a` and `b`.

    As root, the constructor returns in new pid and mount namespaces. Start keelfs afterwards, so that it cannot see `hidden`."""

    def __init__(self, namespaces=True):
        self.pipes = {}
        sys.stdout.flush()
        if namespaces and os.geteuid() == 0 and libc.unshare(CLONE_NEWNS) == 0:
            checked(libc.mount(None, b"/", None, MS_PRIVATE_TREE, None))
            self._start(HIDDEN)
            continue_as_process_1()
            checked(libc.mount(b"proc", b"/proc", b"proc", 0, None))
            self._start("user")
            self._start("init")
        self._start("a")
        self._start("b")
        self.names = [name for name in PROCESSES if name in self.pipes]

    def _start(self, name):
        self.pipes[name], pipe = multiprocessing.Pipe()
        if os.fork() == 0:
            try:
                rig.die_with_parent()
                serve(name, pipe)
            finally:
                os._exit(1)
        pipe.close()

    def run(self, actor, path, operation, arguments):
        name, _, part = actor.partition(".")
        self.pipes[name].send((part, path, operation, arguments))
        tap.expect(self.pipes[name].poll(CALL_LIMIT * tap.SLOW), f"`{actor} {operation}` does not return")
        return self.pipes[name].recv()
