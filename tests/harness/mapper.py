"""A process that maps a file on a test's orders. A refused page fault kills it, and not the test."""

import ctypes
import errno
import fcntl  # noqa: F401 (for the orders)
import mmap
import multiprocessing
import os
import re
import resource
import signal
import sqlite3

from harness import calls, tap

PAGE = mmap.PAGESIZE


def has_shared_mappings():
    return [int(number) for number in re.findall(r"\d+", os.uname().release)[:2]] >= [6, 6]


def need_shared_mappings():
    if not has_shared_mappings():
        raise tap.Skip("shared mappings need Linux 6.6")


def wait_until_unmapped(root):
    tap.wait_until(lambda: b"mmap" not in calls.read(root + "/.keelfs/locks"), 40, "the end of the mapping locks")


class Program:
    """Runs Python code in a child process, with the names of this module."""

    def __init__(self, file):
        self.pipe, theirs = multiprocessing.Pipe()
        self.pid = calls.in_child(_serve, theirs, file)
        theirs.close()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if self.pid is not None:
            self.send("os._exit(0)") if kind is None else os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)

    def send(self, code):
        self.pipe.send(code)

    def receive(self):
        """Returns the code's value, or the name of its errno, exception or fatal signal."""
        try:
            return self.pipe.recv()
        except EOFError:
            pid, self.pid = self.pid, None
            return signal.Signals(os.WTERMSIG(os.waitpid(pid, 0)[1])).name

    def attempt(self, code):
        self.send(code)
        return self.receive()

    def __call__(self, code):
        result = self.attempt(code)
        tap.expect(not isinstance(result, str), "%s: %s" % (code, result))
        return result


# --- in the child ---

path = fd = database = None


def _serve(pipe, file):
    global path
    path = file
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    while True:
        text = pipe.recv()
        try:
            code = compile(text, "order", "eval")
        except SyntaxError:
            code = compile(text, "order", "exec")
        try:
            pipe.send(eval(code, globals()))
        except OSError as error:
            pipe.send(errno.errorcode[error.errno])
        except sqlite3.Error as error:
            print("# SQLite:", error, getattr(error, "sqlite_errorname", ""), flush=True)
            pipe.send(type(error).__name__)


def shared(flags=os.O_RDWR):
    global fd
    fd = os.open(path, flags)
    return mmap.mmap(fd, 0, access=mmap.ACCESS_WRITE if flags == os.O_RDWR else mmap.ACCESS_READ)


def sent(size, offset=0):
    with open(os.memfd_create("sent"), "rb") as out:
        return os.pread(out.fileno(), os.sendfile(out.fileno(), fd, offset, size), 0)


def store_after_close(offset, data):
    """Python's own mappings keep a descriptor, whose close would publish the data before munmap does."""
    libc, size = ctypes.CDLL(None), ctypes.c_size_t(offset + len(data))
    libc.mmap.restype = ctypes.c_void_p
    with open(path, "r+b") as f:
        address = libc.mmap(None, size, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_SHARED, f.fileno(), ctypes.c_long(0))
    ctypes.memmove(address + offset, data, len(data))
    libc.munmap(ctypes.c_void_p(address), size)


def sql(statement):
    global database
    database = database or sqlite3.connect(path, isolation_level=None, timeout=60)
    return database.execute(statement).fetchall()
