"""Compares the inotify events on one mount with those of the local directory. Only check_reads() looks names up."""

import collections
import ctypes
import os
import stat
import struct

from harness import inotify
from sequence import Difference

MARKER = ".barrier"
SOFT = {"MODIFY", "ATTRIB", "CLOSE_WRITE"}
WRITE = {"MODIFY", "CLOSE_WRITE"}
# allowed: merged. OPEN, ACCESS and CLOSE_NOWRITE are not asked for.
NAMES = {inotify.MASKS[name]: name for name in (
    *SOFT, "CREATE", "DELETE", "MOVED_FROM", "MOVED_TO", "DELETE_SELF", "MOVE_SELF", "Q_OVERFLOW")}
IN_EXCL_UNLINK = 0x4000000
MASK = sum(NAMES) - inotify.MASKS["Q_OVERFLOW"] | IN_EXCL_UNLINK

Watch = collections.namedtuple("Watch", "inode label names")


class Period:
    """The interval from one creation, removal or move of a name (`start`) to the next. The order and number of its
    soft events do not matter."""

    def __init__(self, start):
        self.start = start
        self.soft = set()       # on the mount: received; locally: required
        self.permitted = set()


class Log:
    """The events of one inotify instance, by watch and name."""

    def __init__(self, fd):
        self.fd = fd
        self.watches = {}
        self.streams = collections.defaultdict(lambda: [Period("")])
        self.moves = collections.defaultdict(list)  # cookie -> (watch, name) of both ends
        self.merged = False
        self.markers = set()
        self.closes = []        # (watch, name) of each CLOSE_WRITE since check_reads()

    def add(self, path, watch):
        number = inotify.libc.inotify_add_watch(self.fd, path.encode(), MASK)
        if number < 0:
            raise OSError(ctypes.get_errno(), "inotify_add_watch")
        self.watches[number] = watch

    def read(self):
        """Records creations, removals and moves. Returns (period, event) of all new events."""
        found = []
        while True:
            try:
                data, at = os.read(self.fd, 1 << 16), 0
            except BlockingIOError:
                return found
            while at < len(data):
                number, mask, cookie, size = struct.unpack_from("iIII", data, at)
                name = data[at + 16:at + 16 + size].rstrip(b"\0").decode(errors="replace")
                at += 16 + size
                watch = self.watches.get(number)
                # Truncating a setuid file raises MODIFY and ATTRIB as one event.
                for event in (event for bit, event in NAMES.items() if watch and mask & bit):
                    if name.startswith(MARKER):
                        self.markers.add((watch.inode, name, event))
                    elif not name.startswith(("#", "/")):  # the kernel reports an unnamed file as #NUMBER, or as / on FUSE
                        found.append(self._record(watch, name, event, mask, cookie))

    def _record(self, watch, name, event, mask, cookie):
        stream = self.streams[watch, name]
        if event == "CLOSE_WRITE":
            self.closes.append((watch, name))
        if event not in SOFT:
            event += "|ISDIR" if mask & inotify.IS_DIRECTORY and name else ""
            if stream[-1].start == event:  # the kernel merges these if they are not read in between
                self.merged = True
            else:
                stream.append(Period(event))
            if cookie:
                self.moves[cookie].append((watch, name))
        return stream[-1], event

    def close(self):
        for number in self.watches:
            inotify.libc.inotify_rm_watch(self.fd, number)
        self.watches = {}
        self.read()


def text(stream):
    return " ".join(word for period in stream for word in (period.start, *sorted(period.soft)) if word) or "nothing"


def exists(watch, name, stream):
    """Returns whether a copy of the tree that follows these events would have the name."""
    return stream[-1].start.startswith(("CREATE", "MOVED_TO")) if len(stream) > 1 else name in watch.names


def contents(path):
    """None if the file cannot be read."""
    try:
        with open(path, "rb", opener=lambda name, how: os.open(name, how | os.O_NOATIME | os.O_NOFOLLOW)) as f:
            return f.read()
    except OSError:
        return None


class Watcher:
    """The watches of one mount, and the same watches in the local directory."""

    def __init__(self, mount, local_fd, mount_fd):
        self.mount = mount
        self.local, self.actual = Log(local_fd), Log(mount_fd)
        self.watches = {}       # Inode -> Watch
        self.behind = False     # changes were made elsewhere since the last barrier
        self.overtaken = False  # this mount made a change while it was behind
        self.closed_with = {}   # Inode -> its local contents at its last close
        self.awaited = set()    # (watch, Inode) of local closes that the mount has yet to report

    def add(self, inode, names, local_path, mount_path):
        watch = Watch(inode, inode.path, frozenset(names))
        self.actual.add(mount_path, watch)
        self.local.add(local_path, watch)
        self.watches[inode] = watch

    def restart(self, inode):
        """Forgets what the watch has received."""
        for log in self.local, self.actual:
            for key in [key for key in log.streams if key[0].inode is inode]:
                del log.streams[key]
            for ends in log.moves.values():
                ends[:] = [end for end in ends if end[0].inode is not inode]
            log.closes = [close for close in log.closes if close[0].inode is not inode]

    def record(self, mount, published, writes):
        """Records the local events of a call through `mount`. `published` means that the call left nothing to
        publish."""
        found = self.local.read()
        changed = any(event != "CLOSE_WRITE" for _, event in found)
        for period, event in found:
            period.permitted |= ({"MODIFY"} if writes else set()) | {event}  # allowed: merged
            if event in SOFT and (mount == self.mount or published and changed):  # allowed: publish
                period.soft.add(event)

    def expect(self, inode, permitted, required=frozenset(), entry=None):
        """Adds events that a publication of the file may or must cause now, by default under all its names."""
        for watched, name in (inode, ""), *([entry] if entry else inode.entries()):
            if watched in self.watches:
                period = self.local.streams[self.watches[watched], name][-1]
                period.permitted |= permitted
                period.soft |= required

    def awaits_removal(self, parent, name):
        """Whether the local events of the name, which end with its removal, have yet to arrive."""
        key = self.watches.get(parent), name
        if not key[0]:
            return False
        wanted, got = self.local.streams[key], self.actual.streams[key]
        return exists(*key, got) if self.overtaken else len(got) < len(wanted)

    def receive(self):
        for period, event in self.actual.read():
            if event in SOFT:
                period.soft.add(event)

    def check_reads(self, model, local, side, may_open):
        """Reads the file at each new CLOSE_WRITE. All earlier calls must have been published and reported."""
        def files(log):
            closes, log.closes = log.closes, []
            for watch, name in closes:
                inode = watch.inode.path and model.paths.get(os.path.normpath(f"{watch.inode.path}/{name}"))
                if inode and inode.type == stat.S_IFREG and may_open(inode):
                    yield watch, inode, contents(local.path(inode.path))
        for watch, inode, value in files(self.local):
            self.closed_with[inode] = value
            self.awaited.add((watch, inode))
        found = []
        for watch, inode, value in files(self.actual):
            where = f"{inode.path} on {self.mount}"
            if value is not None and contents(side.path(inode.path)) != value:
                found.append(Difference("events: a watcher reads wrong contents at CLOSE_WRITE", where))
            elif (watch, inode) not in self.awaited and value != self.closed_with.get(inode):  # allowed: merged
                found.append(Difference("events: a watcher reads contents at CLOSE_WRITE that no writer has closed", where))
            self.awaited.discard((watch, inode))
        return found

    def differences(self, model):
        found = []
        for key in [*self.local.streams, *(key for key in self.actual.streams if key not in self.local.streams)]:
            wanted, got = self.local.streams[key], self.actual.streams[key]
            problem = (None if self.overtaken else self._mismatch(wanted, got)) or self._divergence(model, *key, wanted, got)
            if problem:
                found.append(Difference(f"events: {problem}", f"the watch of {key[0].label} on {self.mount} got, for "
                                        f"{key[1] or 'itself'}: {text(got)}; locally: {text(wanted)}"))
        if not found and not self.overtaken and not self.local.merged:  # allowed: overtaken
            pairs = list(self.actual.moves.values())
            found += [Difference("events: the two events of a move have different cookies", f"{ends[0][1]} on {self.mount}")
                      for ends in self.local.moves.values() if ends not in pairs]
        return found

    @staticmethod
    def _mismatch(wanted, got):
        starts, got_starts = [p.start for p in wanted], [p.start for p in got]
        for a, b in zip(starts + [None], got_starts + [None]):
            if a != b:
                return f"{b} instead of {a}" if a and b else f"no {a}" if a else f"extra {b}"
        for a, b in zip(wanted, got):
            if a.soft - b.soft:
                return "no " + min(a.soft - b.soft)
            if b.soft - a.soft - a.permitted:
                return "extra " + min(b.soft - a.soft - a.permitted)
        return None

    def _divergence(self, model, watch, name, wanted, got):
        if not name or self.actual.streams.get((watch, ""), [Period("")])[-1].start == "DELETE_SELF":
            return None  # a copy drops a removed directory as a whole
        present = name in model.children(watch.inode)
        # The local events of RENAME_EXCHANGE mislead a copy, too.
        if exists(watch, name, got) not in (present, exists(watch, name, wanted)):
            return "a copy kept by events " + ("lacks a name" if present else "keeps a removed name")
        if present and text(wanted) != "nothing" and text(got) == "nothing":
            return "a copy kept by events misses a change"
        return None

    def close(self):
        self.local.close()
        self.actual.close()
