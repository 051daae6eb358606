"""The process of the local user: it reads calls from its standard input, and writes their results to its output."""

import fcntl
import os
import pickle
import signal
import sys

from harness import calls, rig

NOBODY = 65534


class Waited(Exception):
    pass


def _stop_waiting(*_):
    raise Waited()


def _opened(path, flags, use):
    fd = os.open(path, flags | os.O_NOFOLLOW, 0o644)
    try:
        return use(fd)
    finally:
        os.close(fd)


def follow(path):
    """Reads a change log for a moment."""
    def read(fd):
        data = b""
        try:
            signal.setitimer(signal.ITIMER_REAL, 0.05)
            try:
                while chunk := os.read(fd, 65536):
                    data += chunk
            finally:
                signal.setitimer(signal.ITIMER_REAL, 0)
        except Waited:
            pass
        return data
    return _opened(path, os.O_RDONLY, read)


def exchange(path, text):
    """Writes to a control file, and reads its response."""
    return _opened(path, os.O_RDWR, lambda fd: (os.write(fd, text), os.read(fd, 65536)))


CALLS = {
    "read": calls.read, "write": calls.put, "follow": follow, "exchange": exchange, "list": os.listdir,
    "stat": lambda path: tuple(os.lstat(path)), "touch": os.utime, "rmdir": os.rmdir, "mkdir": os.mkdir, "unlink": os.unlink,
    "chmod": os.chmod, "rename": calls.rename2, "getxattr": os.getxattr, "setxattr": os.setxattr, "removexattr": os.removexattr,
    "link": os.link,
    "xattrs": lambda path: [os.getxattr(path, name) for name in os.listxattr(path)],
    "lock": lambda path: _opened(path, os.O_RDONLY, lambda fd: fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)),
}


def main():
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)
    rig.die_with_parent()  # a change of user has cleared it
    signal.signal(signal.SIGALRM, _stop_waiting)
    while sys.stdin.buffer.peek(1):
        mount, name, arguments = pickle.load(sys.stdin.buffer)
        try:
            os.chdir(mount)
            result = True, [repr(CALLS[name](*arguments)).encode()], ""
        except OSError as error:
            result = False, [], error.strerror
        pickle.dump(result, sys.stdout.buffer)
        sys.stdout.flush()


if __name__ == "__main__":
    main()
