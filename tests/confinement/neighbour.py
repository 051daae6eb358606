"""A process of another team on one mount: it has open directories, open files, inotify watches and locks."""

import contextlib
import fcntl
import os
import stat
import threading

import layout
from harness import calls, inotify

DIRECTORIES = [*layout.ABOVE, *layout.PRIVATE, b"/teams/b/x/", b"/db/x/", b"/pub/"]
FILES = [b"/teams/b/conf", b"/teams/f", b"/db/x/f", b"/teams/ab/f"]
EVENTS = inotify.CHANGES & ~inotify.MASKS["OPEN"]
IN_DONT_FOLLOW = 0x2000000
OWN_NAME = os.path.basename(layout.PREFIX[:-1])


def _identity(status):
    return {"inode": status.st_ino, "mode": oct(status.st_mode), "owner": (status.st_uid, status.st_gid)}


class Neighbour:
    """An open directory stands for a working directory: the kernel treats both alike."""

    def __init__(self, mount, number, held):
        self.mount = mount
        self.name = "the remote mount" if mount.endswith(b"/remote") else "member %d" % (number + 1)
        self.journals = [layout.JOURNAL + b"%d" % n for n in (2 * number, 2 * number + 1)]
        self.writes = 0
        self.directories = {key: os.open(mount + key, os.O_RDONLY) for key in DIRECTORIES}
        self.files = {key: os.open(mount + key, os.O_RDONLY) for key in FILES}
        self.held = {key: os.open(mount + key, os.O_RDONLY) for key in held}
        self.journal = os.open(mount + self.journals[0], os.O_WRONLY)
        for fd in self.held.values():
            fcntl.flock(fd, fcntl.LOCK_EX)
        self.watcher, self.inner_watcher = inotify.Watcher(), inotify.Watcher()
        for key in DIRECTORIES:
            self.watcher.add(mount + key, key, EVENTS)
        self.stopped = threading.Event()
        self.reader = threading.Thread(target=self._keep_reading, daemon=True)
        self.reader.start()

    def _keep_reading(self):
        while not self.stopped.wait(0.25):
            self.browse()

    def browse(self, directory=layout.PREFIX[:-1], depth=4):
        """Lists and watches the prefix, so that the mount has inodes to update and events to deliver."""
        with contextlib.suppress(OSError):  # the confined user may do anything to these files
            if depth and stat.S_ISDIR(os.lstat(self.mount + directory).st_mode):
                self.inner_watcher.add(self.mount + directory, mask=EVENTS | IN_DONT_FOLLOW)
                for name in os.listdir(self.mount + directory):
                    self.browse(directory + b"/" + name, depth - 1)

    def _facts(self, key, fd):
        status = os.fstat(fd)
        yield "identity", _identity(status)
        yield "times", (status.st_mtime_ns, status.st_ctime_ns)
        yield "path", os.readlink(b"/proc/self/fd/%d" % fd)[len(self.mount):]
        if key in self.files:
            yield "content", os.pread(fd, 4096, 0)
        else:
            yield "entries", sorted(set(os.listdir(fd)) - {os.fsdecode(OWN_NAME)})
        yield "identity by name", _identity(os.lstat(self.mount + key))

    def view(self):
        """{(key, property): value} of all that this process sees outside the prefix."""
        seen = {}
        for key, fd in {**self.directories, **self.files}.items():
            try:
                for name, value in self._facts(key, fd):
                    seen[key, name] = value
            except OSError as error:
                seen[key, "error"] = error.strerror
        for key, fd in self.held.items():
            if not key.startswith(layout.PREFIX):
                seen[key, "lock"] = calls.attribute(fd, "lock_revision")
        return seen

    def write(self):
        """Writes through an open file and through an open directory; returns {key: the value it must now have}."""
        self.writes += 1
        value = b"SECRET journal %08d" % self.writes
        os.pwrite(self.journal, value, 0)
        os.fsync(self.journal)
        fd = os.open(os.path.basename(self.journals[1]), os.O_WRONLY | os.O_CREAT, dir_fd=self.directories[b"/teams/b/"])
        try:
            os.write(fd, value)
        finally:
            os.close(fd)
        return dict.fromkeys(self.journals, value)

    def events(self):
        """The new inotify events that are about neither the journals nor the prefix's own directory."""
        self.inner_watcher._take()
        paths = [(event.watch + os.fsencode(event.name), event.kind) for event in self.watcher._take()]
        return [(path, kind) for path, kind in paths if not path.startswith(layout.JOURNAL) and path != layout.PREFIX[:-1]]

    def close(self):
        self.stopped.set()
        self.reader.join()
        for fd in (*self.directories.values(), *self.files.values(), *self.held.values(), self.journal,
                   self.watcher.fd, self.inner_watcher.fd):
            with contextlib.suppress(OSError):  # the mount is gone
                os.close(fd)
