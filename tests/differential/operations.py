"""The system calls of each operation. The same code runs in the local directory and on the mounts.

A target is a path (`a/b`), a descriptor (`@1`), or a path below a directory descriptor (`@1/b`)."""

import collections
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import random
import stat
import struct

libc = ctypes.CDLL(None, use_errno=True)
libc.mmap64.restype = ctypes.c_ssize_t
libc.mmap64.argtypes = (ctypes.c_void_p, ctypes.c_size_t, *[ctypes.c_int] * 3, ctypes.c_int64)
MAPPED, MS_SYNC = 64 << 20, 4  # every mapping has this size, so that it covers a file that grows
POOL = memoryview(random.Random(0).randbytes(8 << 20))
SCRATCH = os.memfd_create("scratch")
AT_SYMLINK_NOFOLLOW, AT_EACCESS, AT_SYMLINK_FOLLOW = 0x100, 0x200, 0x400
UTIME_NOW, UTIME_OMIT = (1 << 30) - 1, (1 << 30) - 2
SET_ATIME, SET_MTIME = 10 ** 9, 11 * 10 ** 8  # seconds; `utimens` adds its argument
FLAGS = {"0": 0, "NOREPLACE": 1, "EXCHANGE": 2, "KEEP_SIZE": 1, "PUNCH_HOLE": 2, "ZERO_RANGE": 16, "FOLLOW": AT_SYMLINK_FOLLOW,
         "FIFO": stat.S_IFIFO, "SOCK": stat.S_IFSOCK, "CHR": stat.S_IFCHR, "REG": stat.S_IFREG}
FLAGS.update((n, getattr(m, n)) for m in (os, fcntl) for n in dir(m) if n.startswith(("O_", "XATTR_", "SEEK_", "LOCK_", "F_")))
FLOCK = "hhqqi4x"

# effect: what a success changes: "names", "data", "attributes" or None. targets: positions of the arguments that are targets.
Operation = collections.namedtuple("Operation", "run effect targets")
Failed = collections.namedtuple("Failed", "name")
OPERATIONS = {}


def operation(effect=None, targets=(0,)):
    def register(run):
        OPERATIONS[run.__name__.rstrip("_")] = Operation(run, effect, targets)
        return run
    return register


def flags(text):
    return sum(FLAGS[name] for name in set(text.split("|")))


def data(size, fill):
    return POOL[int(fill):int(fill) + int(size)]


def slot_of(target):
    return target.partition("/")[0] if target[0] == "@" else None


def checked(status):
    if status < 0:
        raise OSError(ctypes.get_errno(), "")


class Side:
    """One directory in which calls are made, with the descriptors that were opened there."""

    def __init__(self, root):
        self.root = root
        self.fds = {"": os.open(root, os.O_PATH)}  # paths start here, which saves a look-up in every call
        self.open_flags = 0
        self.mappings = {}  # slot -> a shared mapping that lasts until the close

    def at(self, target):
        """(directory descriptor, path), or (None, descriptor)."""
        if target[0] != "@":
            return self.fds[""], target
        slot, _, path = target.partition("/")
        return (self.fds[slot], path) if path else (None, self.fds[slot])

    def path(self, target):
        """For system calls that have no *at form."""
        fd, path = self.at(target)
        return path if fd is None else f"/proc/self/fd/{fd}/{path}"

    def open(self, target, how, mode=0o666):
        fd, path = self.at(target)
        return os.open(path, how | self.open_flags, mode, dir_fd=fd)

    def run(self, call):
        """The result of the call, or Failed."""
        if call.user:
            libc.setfsgid(call.user)
            libc.setfsuid(call.user)
        try:
            return OPERATIONS[call.operation].run(self, *call.arguments)
        except OSError as error:
            return Failed(errno.errorcode[error.errno])
        finally:
            if call.user:
                libc.setfsuid(0)
                libc.setfsgid(0)

    @contextlib.contextmanager
    def mapping(self, slot, how):
        """Yields the mapped bytes of the file. Only the kernel may touch them, so that a fault is EFAULT and not SIGBUS."""
        fd = self.fds[slot]
        pages = self.mappings.get(slot) if how == "KEPT" else None
        if pages is None:
            writes = how != "MAP_PRIVATE" and fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDWR
            address = libc.mmap64(None, MAPPED, mmap.PROT_READ | mmap.PROT_WRITE * writes,
                                  mmap.MAP_PRIVATE if how == "MAP_PRIVATE" else mmap.MAP_SHARED, fd, 0)
            checked(address)
            pages = (ctypes.c_char * MAPPED).from_address(address)
        try:
            yield memoryview(pages)[:os.fstat(fd).st_size]
        finally:
            if how == "KEPT":
                self.mappings[slot] = pages
            else:
                libc.munmap(pages, MAPPED)

    def unmap(self, slot):
        if slot in self.mappings:
            libc.munmap(self.mappings.pop(slot), MAPPED)

    def close(self):
        for slot in list(self.mappings):
            self.unmap(slot)
        while self.fds:
            libc.close(self.fds.popitem()[1])


@operation(targets=(1,))
def open_(side, slot, target, how, mode):
    side.fds[slot] = side.open(target, flags(how), int(mode, 8))


@operation()
def close(side, slot):
    side.unmap(slot)
    os.close(side.fds.pop(slot))


@operation()
def close_copy(side, slot):
    """Duplicates the descriptor and closes the copy, as a shell does when it redirects."""
    os.close(os.dup(side.fds[slot]))


@operation("data")
def save(side, target, how, size, fill):
    with open(side.open(target, os.O_WRONLY | flags(how)), "wb", buffering=0) as f:
        return f.write(data(size, fill)) if int(size) else 0


@operation("attributes")
def touch(side, target):
    fd = side.open(target, os.O_WRONLY | os.O_CREAT | os.O_NONBLOCK)
    try:
        os.utime(fd)
    finally:
        os.close(fd)


@operation()
def cat(side, target):
    fd = side.open(target, os.O_RDONLY)
    try:
        return b"".join(iter(lambda: os.read(fd, 1 << 17), b""))
    finally:
        os.close(fd)


@operation()
def read(side, slot, size):
    return os.read(side.fds[slot], int(size))


@operation()
def pread(side, slot, size, offset):
    return os.pread(side.fds[slot], int(size), int(offset))


@operation("data")
def write(side, slot, size, fill):
    return os.write(side.fds[slot], data(size, fill))


@operation("data")
def pwrite(side, slot, size, fill, offset):
    return os.pwrite(side.fds[slot], data(size, fill), int(offset))


@operation()
def lseek(side, slot, offset, whence):
    return os.lseek(side.fds[slot], int(offset), flags(whence))


@operation("data")
def truncate(side, target, size):
    os.truncate(side.path(target), int(size))


@operation("data")
def fallocate(side, slot, size, offset, how):
    checked(libc.fallocate64(side.fds[slot], flags(how), ctypes.c_int64(int(offset)), ctypes.c_int64(int(size))))


@operation()
def fsync(side, slot):
    os.fsync(side.fds[slot])


@operation()
def fdatasync(side, slot):
    os.fdatasync(side.fds[slot])


def repeated(transfer, size):
    done = 0
    while done < size and (more := transfer(done)):
        done += more
    return done


@operation("data", targets=(0, 3))
def copy_file_range(side, to, size, to_offset, source, offset):
    return repeated(lambda done: os.copy_file_range(side.fds[source], side.fds[to], int(size) - done,
                                                    int(offset) + done, int(to_offset) + done), int(size))


@operation()
def sendfile(side, slot, size, offset):
    os.lseek(SCRATCH, 0, os.SEEK_SET)
    sent = repeated(lambda done: os.sendfile(SCRATCH, side.fds[slot], int(offset) + done, int(size) - done), int(size))
    return os.pread(SCRATCH, sent, 0)


@operation()
def mmap_(side, slot, how):
    """Reads the file through a mapping. `how` is MAP_PRIVATE, MAP_SHARED, or KEPT for the descriptor's lasting one."""
    with side.mapping(slot, how) as pages:
        return os.pread(SCRATCH, os.pwrite(SCRATCH, pages, 0), 0)


@operation("data")
def mwrite(side, slot, size, fill, offset, how):
    """Writes through a mapping, and publishes with munmap or, if it is KEPT, with msync. The range is cut to the file."""
    with side.mapping(slot, how) as pages:
        if not pages:
            raise OSError(errno.ENXIO, "")
        os.pwrite(SCRATCH, data(size, fill), 0)
        count = os.preadv(SCRATCH, [pages[int(offset) % len(pages):][:int(size)]], 0)
        if how == "KEPT":
            checked(libc.msync(pages.obj, MAPPED, MS_SYNC))
        return count


@operation("names", targets=(0, 1))
def link(side, old, new, how):
    (old_fd, old), (new_fd, new) = side.at(old), side.at(new)
    if old_fd is None:
        old_fd, old, how = old, f"/proc/self/fd/{old}", "FOLLOW"
    checked(libc.linkat(old_fd, old.encode(), new_fd, new.encode(), flags(how)))


@operation("names", targets=(0, 1))
def rename(side, old, new, how):
    (old_fd, old), (new_fd, new) = side.at(old), side.at(new)
    checked(libc.renameat2(old_fd, old.encode(), new_fd, new.encode(), flags(how)))


@operation("names")
def mkdir(side, target, mode):
    fd, path = side.at(target)
    os.mkdir(path, int(mode, 8), dir_fd=fd)


@operation("names")
def rmdir(side, target):
    fd, path = side.at(target)
    os.rmdir(path, dir_fd=fd)


@operation("names")
def unlink(side, target):
    fd, path = side.at(target)
    os.unlink(path, dir_fd=fd)


@operation("names")
def symlink(side, target, text):
    fd, path = side.at(target)
    os.symlink(text, path, dir_fd=fd)


@operation("names")
def mknod(side, target, kind):
    fd, path = side.at(target)
    os.mknod(path, flags(kind) | 0o666, os.makedev(1, 3), dir_fd=fd)


@operation()
def readlink(side, target):
    fd, path = side.at(target)
    return os.readlink(path, dir_fd=fd)


@operation()
def stat_(side, target):
    fd, path = side.at(target)
    return os.stat(path, dir_fd=fd)


@operation()
def lstat(side, target):
    fd, path = side.at(target)
    return os.lstat(path, dir_fd=fd)


@operation()
def access(side, target, mode):
    fd, path = side.at(target)
    checked(libc.faccessat(fd, path.encode(), int(mode), AT_EACCESS))


@operation()
def readdir(side, target):
    with os.scandir(side.path(target)) as entries:
        return sorted(e.name + ("@" if e.is_symlink() else "/" if e.is_dir() else "" if e.is_file() else "|") for e in entries)


@operation("attributes")
def chmod(side, target, mode):
    fd, path = side.at(target)
    os.chmod(path, int(mode, 8), dir_fd=fd)


@operation("attributes")
def chown(side, target, user, group):
    fd, path = side.at(target)
    os.chown(path, int(user), int(group), dir_fd=fd, follow_symlinks=isinstance(path, int))


@operation("attributes")
def utimens(side, target, atime, mtime):
    def timespec(text, base):
        return {"now": (0, UTIME_NOW), "omit": (0, UTIME_OMIT)}.get(text) or (base + int(text), int(text))
    times = struct.pack("4l", *timespec(atime, SET_ATIME), *timespec(mtime, SET_MTIME))
    fd, path = side.at(target)
    checked(libc.futimens(path, times) if isinstance(path, int) else
            libc.utimensat(fd, path.encode(), times, AT_SYMLINK_NOFOLLOW))


@operation("attributes")
def setxattr(side, target, name, size, fill, how):
    os.setxattr(side.path(target), name, data(size, fill), flags(how))


@operation("attributes")
def removexattr(side, target, name):
    os.removexattr(side.path(target), name)


@operation()
def getxattr(side, target, name):
    return os.getxattr(side.path(target), name)


@operation()
def listxattr(side, target):
    return sorted(name for name in os.listxattr(side.path(target)) if name.startswith("user."))


@operation()
def flock(side, slot, how):
    fcntl.flock(side.fds[slot], flags(how) | fcntl.LOCK_NB)


def range_lock(fd, command, kind, start, length):
    return struct.unpack(FLOCK, fcntl.fcntl(fd, command, struct.pack(FLOCK, kind, 0, int(start), int(length), 0)))[0]


@operation()
def ofd_lock(side, slot, kind, start, length):
    range_lock(side.fds[slot], fcntl.F_OFD_SETLK, flags(kind), start, length)


@operation()
def ofd_test(side, slot, kind, start, length):
    return range_lock(side.fds[slot], fcntl.F_OFD_GETLK, flags(kind), start, length) != fcntl.F_UNLCK


@operation()
def posix_lock(side, slot, kind, start, length):
    """Locks, tests and unlocks, so that the lock never meets this process on another mount."""
    range_lock(side.fds[slot], fcntl.F_SETLK, flags(kind), start, length)  # allowed: per-mount
    try:
        return ofd_test(side, slot, "F_WRLCK", start, length)
    finally:
        range_lock(side.fds[slot], fcntl.F_SETLK, fcntl.F_UNLCK, 0, 0)
