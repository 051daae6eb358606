"""One sequence of calls in a fresh directory: makes each call on both sides, and collects the differences."""

import os
import select
import signal
import stat
import sys
import time
import zlib

import attributes
import events
from harness import inotify, tap
from model import Descriptor, Model
from operations import OPERATIONS, Failed, data, flags, slot_of
from sequence import API, MOUNTS, SPECIAL, TEMPORARY_NAMES, Difference, call, line

EPISODE_LIMIT = 300  # seconds
OPENS = {"open", "save", "touch", "cat"}
SYNCS = {"fsync", "fdatasync"}
LOCKS = {"flock", "ofd_lock", "ofd_test", "posix_lock"}
PAGES = {"mmap", "mwrite", "sendfile"}  # these use the page cache
FOR_DIRECTORIES = {"close", "stat", "readdir", "chmod", "chown", "utimens", "setxattr", "getxattr", "listxattr", "removexattr",
                   "fsync"}
BY_PATH_ONLY = {"lstat", "chown", "utimens", "rename", "unlink", "rmdir", "readlink", "mkdir", "symlink", "mknod"}  # never follow


class Diverged(Exception):
    """The two sides are in different states, so later calls would prove nothing."""


def hung(*_):
    raise tap.Failure("a call hangs")


class Judge:
    """The state that episodes share. `known` has the kinds of difference already seen, which are not waited for
    again."""

    def __init__(self, reference, subject, aspects):
        os.umask(0o022)
        self.reference, self.subject, self.aspects = reference, subject, aspects
        self.instances = {mount: (inotify.Watcher(), inotify.Watcher()) for mount in MOUNTS}
        self.fine_times = "times" not in aspects or attributes.has_fine_times(reference.root)
        self.known = set()
        self.episodes = 0
        self.patience = 2 * tap.SLOW  # seconds for events that come after the barrier

    def run(self, calls_of):
        """calls_of(model) yields the calls. Returns the finished episode."""
        self.episodes += 1
        signal.signal(signal.SIGALRM, hung)
        signal.alarm(int(EPISODE_LIMIT * tap.SLOW))
        episode = Episode(self, f"e{self.episodes}")
        try:
            for c in calls_of(episode.model):
                episode.step(c)
            episode.finish()
        except Diverged:
            episode.diverged = True
        except BaseException:
            print("# interrupted in this sequence:", *map(line, episode.calls), sep="\n", file=sys.stderr)
            raise
        finally:
            signal.alarm(0)
            episode.close()
        return episode

    def close(self):
        for pair in self.instances.values():
            for instance in pair:
                instance.close()


def follows(c):
    """Whether the call follows a symbolic link at the end of its first target."""
    return "FOLLOW" in c.arguments if c.operation == "link" else c.operation not in BY_PATH_ONLY


def outcome(result):
    return result.name if isinstance(result, Failed) else "success"


def show(result):
    if isinstance(result, bytes) and len(result) > 12:
        return f"{len(result)} bytes with CRC {zlib.crc32(result):08x}"
    return outcome(result) if result is None or isinstance(result, (Failed, os.stat_result)) else repr(result)


class Episode:
    def __init__(self, judge, name):
        self.judge, self.name = judge, name
        self.stores = judge.reference, judge.subject
        for store in self.stores:
            store.begin(name)
        self.local = judge.reference.side(None, name)
        self.sides = {mount: judge.subject.side(mount, name) for mount in MOUNTS}
        self.watchers = {mount: events.Watcher(mount, a.fd, b.fd) for mount, (a, b) in judge.instances.items()}
        self.model = Model(self.local)
        self.descriptors = self.model.descriptors
        self.calls = []         # the calls that were made, without the skipped ones
        self.failed = set()     # the positions in `calls` of those that failed locally
        self.emptied = []       # (parent, name) of the implicit directories that lost their last key
        self.differences = {}   # kind -> (detail, number of calls until then)
        self.diverged = self.watched = self.changed = self.reading = False
        self.barriers = self.observed = 0

    def report(self, difference, c=None):
        if difference.kind.split(":")[0] in self.judge.aspects:
            detail = f"{line(c)}: {difference.detail}" if c else difference.detail
            self.differences.setdefault(difference.kind, (detail, len(self.calls)))

    def step(self, c):
        self.judge.subject.before_call(self.name, list(self.model.paths))
        self.calls.append(c)
        if not getattr(self, c.operation if c.operation in SPECIAL else "system_call")(c):
            self.calls.pop()
        elif self.reading:
            self.check_reads(c)

    def finish(self):
        for d in list(self.descriptors.values()):
            self.perform(call(d.mount, "close", d.slot))
        if not self.watched:
            return
        self.barrier()
        for difference in self.wait(lambda: [d for w in self.watchers.values() for d in w.differences(self.model)],
                                    self.judge.patience, 0.01):
            self.report(difference)

    def close(self):
        for thing in (*self.watchers.values(), self.local, *self.sides.values()):
            thing.close()
        for store in self.stores:
            store.end(self.name)

    # --- system calls ---

    def system_call(self, c):
        targets = [c.arguments[i] for i in OPERATIONS[c.operation].targets]
        if c.operation == "open" and c.arguments[0] in self.descriptors:
            return False
        for target in targets:
            d = self.descriptors.get(slot_of(target))
            if slot_of(target) and (not d or d.mount != c.mount):
                return False
        held = [self.descriptors[t] for t in targets if t in self.descriptors]
        inodes = [self.model.find(t, follows(c)) for t in targets]
        if not self.is_comparable(c, held, inodes[0]):
            return False
        if c.operation == "mknod" and c.arguments[1] == "FIFO":
            for side in self.local, *self.sides.values():
                side.open_flags = os.O_NONBLOCK  # a mount with a stale name would open the fifo and wait forever
        self.publish_for(c, held, inodes)
        if c.operation == "close" and held[0].inode.is_directory and held[0].inode.path:
            self.check_path(held[0], c)
        if c.operation != "close":
            self.refresh(c.mount, [d.inode for d in held])
        if c.operation == "stat" and held and held[0].behind and not held[0].inode.is_directory:  # allowed: fstat
            held[0].behind = False
            os.stat(self.sides[c.mount].root)  # any call by path brings the mount up to date
        if c.operation == "setxattr" and inodes[0] and self.local.run(
                call(c.mount, "getxattr", *c.arguments[:2])) == data(*c.arguments[2:4]):
            inodes[0].may_move_ctime = True  # allowed: stat
        if isinstance(self.perform(c), Failed):
            self.failed.add(len(self.calls) - 1)
            return True
        effect = OPERATIONS[c.operation].effect
        if effect == "data" and held and held[0].stale:
            self.publish(held[:1])  # allowed: revision
        if "EXCHANGE" in c.arguments and any(i and i.implicit for i in inodes):
            for inode in self.model.paths.values():
                if inode.implicit:  # allowed: exchange
                    inode.numbers.clear()
        if effect == "attributes" or c.operation in ("open", "rename"):
            for inode in filter(None, inodes):
                self.make_explicit(c.mount, inode)
        if c.operation == "unlink" and any(d.new for d in self.model.opened(inodes[0])):
            inodes[0].parent.last_stat = None  # allowed: publish
            inodes[0].parent.may_keep_mtime = True
        if effect == "names":
            self.drop_emptied(c.mount)
        return True

    def is_comparable(self, c, held, inode):
        if c.operation == "close":
            return True
        if any(d.inode.is_directory for d in held) and c.operation not in FOR_DIRECTORIES:  # allowed: per-mount
            return False
        other = inode and "EXCHANGE" in c.arguments and self.model.find(c.arguments[1], False)
        if other and self.watched and (inode.implicit or other.implicit or other.is_directory and not inode.is_directory):
            return False  # allowed: exchange
        if other and self.judge.subject.plain_keys and any(
                i.is_directory or os.path.basename(i.path) in TEMPORARY_NAMES for i in (inode, other)):
            return False  # the manual's section on keys=plain excludes it
        if c.operation == "link" and self.judge.subject.plain_keys and inode and inode.path and any(
                os.path.basename(path) in TEMPORARY_NAMES for path in (*inode.names, c.arguments[1])):
            return False  # that section excludes this too
        if c.operation == "chown" and c.user and c.arguments[1:] == ("-1", "-1"):  # allowed: stat
            return False
        if any(d.detached for d in held):  # allowed: revision
            return False
        if c.operation == "copy_file_range" and self.overlaps_beyond_end(c, held):  # allowed: size
            return False
        punches = c.operation == "fallocate" and "PUNCH_HOLE" in c.arguments[3]
        if (punches or c.operation in ("stat", "lseek", "mmap", "mwrite")) and held and any(
                d.stale and not d.readable and d.mount == c.mount for d in self.model.opened(inode)):  # allowed: revision
            return False
        if c.user and any(self.climbs_out(c, c.arguments[i]) for i in OPERATIONS[c.operation].targets):  # allowed: dot-dot
            return False
        if held and inode.mapper not in (None, c.mount) and (
                c.operation in LOCKS or c.operation in PAGES and held[0].writable):  # allowed: per-mount
            return False
        if c.operation in OPENS and inode and inode.type not in (stat.S_IFREG, stat.S_IFDIR):  # allowed: per-mount
            return False
        return True

    def check_path(self, d, c):
        """Checks that the kernel learns an open directory's current name without a lookup, as getcwd() requires."""
        side = self.sides[d.mount]

        def differences():
            path = os.readlink(f"/proc/self/fd/{side.fds[d.slot]}")
            wrong = path != side.root + os.path.normpath("/" + d.inode.path).rstrip("/")
            return [Difference("results: an open directory has a wrong path", f"{path} instead of {d.inode.path}")] * wrong
        deadline = time.monotonic() + self.judge.patience  # allowed: dot-dot
        while (found := differences()) and time.monotonic() < deadline:
            time.sleep(0.002)
        for difference in found:
            self.report(difference, c)

    def overlaps_beyond_end(self, c, held):
        """Whether the ranges of a copy within one file overlap only as requested, and not as cut to the file's size."""
        count, to, start = (int(c.arguments[i]) for i in (1, 2, 4))
        left = os.fstat(self.local.fds[held[1].slot]).st_size - start
        return held[0].inode is held[1].inode and max(left, 0) <= abs(to - start) < count

    def climbs_out(self, c, path):
        """Whether the path has `..` after a directory that the caller may not search."""
        above, found, _ = path.partition("/../")
        return found and self.local.run(call(c.mount, "access", above, os.X_OK, user=c.user)) == Failed("EACCES")

    def publish_for(self, c, held, inodes):
        """Publishes what the call could otherwise miss."""
        effect = OPERATIONS[c.operation].effect
        about_directory = inodes[0] and inodes[0].is_directory
        names_matter = effect == "names" and (self.watched or any(i.implicit for i in self.model.paths.values()))
        directory_times = about_directory and c.operation in ("stat", "lstat", "utimens")

        def is_needed(d):  # allowed: publish
            if d.mount == c.mount:
                return d.new and (names_matter or directory_times)
            if d.new and (about_directory or not held or c.operation == "link"):
                return True
            return d.inode in inodes and effect != "names" and c.operation != "close"
        self.publish([d for d in self.descriptors.values() if d.dirty and is_needed(d)])

    def publish(self, descriptors):
        for d in descriptors:
            if d.dirty:
                self.perform(call(d.mount, "fsync", d.slot))

    def refresh(self, mount, inodes):
        """Reads stale descriptors to their exact end. Their next pass must show the newest value."""
        for d in self.descriptors.values():
            if d.stale and d.readable and d.mount == mount and d.inode in inodes:  # allowed: revision
                d.stale = False
                try:
                    for fd in self.local.fds[d.slot], self.sides[mount].fds[d.slot]:
                        os.pread(fd, 1, 0)
                        os.pread(fd, os.fstat(fd).st_size, 0)
                        os.fstat(fd)
                except OSError as error:
                    self.report(Difference(f"results: reading a changed file to its end: {error.strerror}", d.slot))
                    raise Diverged from None

    def perform(self, c):
        operation = OPERATIONS[c.operation]
        target = c.arguments[operation.targets[0]]
        d, inode = self.descriptors.get(target), self.model.find(target, follows(c))
        how = flags(c.arguments[2]) if c.operation == "open" else 0
        if not self.judge.fine_times and (operation.effect or how):
            attributes.wait_for_tick(self.observed)
        # A real fsync of the local disk would only cost time.
        wanted = None if c.operation in SYNCS and not d.path_only else self.local.run(c)
        if c.operation == "fallocate" and wanted == Failed("ENOTSUP"):
            return wanted  # the local filesystem lacks this mode
        got = self.sides[c.mount].run(c)
        deadline = time.monotonic() + self.judge.patience
        while got != wanted and self.is_false_loop(c, got) and time.monotonic() < deadline:
            time.sleep(0.002)
            got = self.sides[c.mount].run(c)
        if isinstance(wanted, os.stat_result) and isinstance(got, os.stat_result):
            self.observed = max(self.observed, wanted.st_ctime_ns)
            for difference in attributes.compare(self.model, c.mount, wanted, got):
                self.report(difference, c)
        elif wanted != got and not self.has_both_errors(c, wanted, got):
            problem = "wrong answer" if outcome(wanted) == outcome(got) else f"{outcome(got)} instead of {outcome(wanted)}"
            base = self.descriptors.get(slot_of(target))
            where = "" if not base else " (removed, open)" if base.inode.path is None else " (descriptor)"
            self.report(Difference(f"results: {c.operation}{where}{' as a user' if c.user else ''}: {problem}",
                                   f"{show(got)} instead of {show(wanted)}"), c)
            if got in (Failed("ENOTCONN"), Failed("ECONNABORTED")):
                raise tap.Failure(f"the mount is gone: {line(c)}")
            if operation.effect or c.operation in ("open", "close", "read", "lseek", *LOCKS, *SYNCS):
                raise Diverged
        if not isinstance(wanted, Failed):
            self.account(c, d, inode, how)
        elif self.watched:
            self.record(c.mount, False, False, False)
        return wanted

    def is_false_loop(self, c, got):
        """Returns whether the kernel may have refused a rename in an open directory because it still caches that
        directory under its old parent."""
        if c.operation != "rename" or got not in (Failed("EINVAL"), Failed("ENOTEMPTY")):
            return False
        bases = [self.descriptors.get(slot_of(target)) for target in c.arguments[:2]]
        return any(d and d.behind for d in bases)  # allowed: dot-dot

    def has_both_errors(self, c, wanted, got):
        """Returns whether `got` is also a valid error for this failing call. The kernel makes its own checks before
        it sends the request to the mount."""
        if c.operation == "open" and "O_NOATIME" in c.arguments[2] and (wanted, got) == (Failed("EACCES"), Failed("EPERM")):
            found = self.local.run(call(c.mount, "stat", c.arguments[1]))
            return not isinstance(found, Failed) and found.st_uid != c.user  # allowed: errors
        if c.user and c.operation in (*OPENS, "readdir") and (wanted, got) == (Failed("ENOTDIR"), Failed("EACCES")):
            return any(i.type in (stat.S_IFIFO, stat.S_IFSOCK) for i in self.model.paths.values())  # allowed: errors
        if c.operation in OPENS and (wanted, got) == (Failed("EACCES"), Failed("EISDIR")):
            creates = c.operation == "touch" or any("O_CREAT" in a for a in c.arguments)
            return creates and c.arguments[OPERATIONS[c.operation].targets[0]].endswith("/")  # allowed: errors
        if c.operation == "open" and (wanted, got) == (Failed("EACCES"), Failed("ELOOP")):
            link = self.model.find(c.arguments[1], False)
            how = os.O_CREAT | os.O_NOFOLLOW
            return link and link.type == stat.S_IFLNK and flags(c.arguments[2]) & how == how and bool(
                os.lstat(self.local.path(link.parent.path)).st_mode & stat.S_ISVTX)  # allowed: errors
        if c.operation == "link" and (wanted, got) == (Failed("EACCES"), Failed("EPERM")):
            found = self.local.run(call(c.mount, "stat" if "FOLLOW" in c.arguments else "lstat", c.arguments[0]))
            return not isinstance(found, Failed) and stat.S_ISDIR(found.st_mode)  # allowed: errors
        if c.operation == "mknod" and c.user and c.arguments[1] == "CHR":
            if (wanted, got) == (Failed("EACCES"), Failed("EPERM")):
                return True  # allowed: errors
        if (wanted, got) == (Failed("EACCES"), Failed("ENOENT")):
            bases = [self.descriptors.get(slot_of(c.arguments[i])) for i in OPERATIONS[c.operation].targets]
            if any(d and d.inode.is_directory and d.inode.path is None for d in bases):
                return True  # allowed: errors
        forbidden = wanted in (Failed("EACCES"), Failed("EPERM"))
        loops = c.operation == "rename" and wanted in (Failed("EINVAL"), Failed("ENOTEMPTY"))
        if c.operation not in ("unlink", "rmdir", "rename") or not forbidden and not loops:
            return False
        if c.operation == "rename" and forbidden:
            paths = c.arguments[0], os.path.join(os.path.dirname(c.arguments[1].rstrip("/")), ".")
            if any(got == self.local.run(call(c.mount, "lstat", path)) for path in paths):  # as root
                return isinstance(got, Failed)
        inodes = [self.model.find(c.arguments[i].rstrip("/"), False) for i in OPERATIONS[c.operation].targets]
        if None in inodes or "EXCHANGE" in c.arguments:
            return False
        needs_directory = inodes[0].is_directory if c.operation == "rename" else c.operation == "rmdir"
        error = Failed("ENOTDIR" if needs_directory else "EISDIR")
        return inodes[-1].is_directory != needs_directory and got == error  # allowed: errors

    def account(self, c, d, inode, how):
        """Updates the model and the expected events after a call that succeeded."""
        operation = OPERATIONS[c.operation]
        created = inode is None and c.operation in OPENS
        effect = "data" if created or how & os.O_TRUNC and not how & os.O_PATH else operation.effect
        if effect == "names" or created:
            self.rescan(c.mount, c.operation)
            inode = inode or self.model.find(c.arguments[operation.targets[0]], follows(c))
        if how & os.O_TMPFILE == os.O_TMPFILE:
            inode = self.model.add_unnamed(c.arguments[0])
        if c.operation == "link":
            inode.linked = True
        if c.operation == "mwrite":
            inode.mapper = c.mount
        if c.operation == "open":
            d = self.descriptors[c.arguments[0]] = Descriptor(c.arguments[0], c.mount, inode, how)
            d.new = d.changed = created
            d.entry = self.model.entry_of(d)
            if self.watchers[c.mount].behind and not inode.is_directory and inode.path:
                d.early_name = inode.parent, os.path.basename(inode.path)
        if d and effect == "attributes" and d.early_name not in (None, (inode.parent, os.path.basename(inode.path or ""))):
            self.watchers[c.mount].overtaken = True  # allowed: overtaken
        if d and effect == "data" and d.inode is inode:
            d.edited = True
        if inode and (effect or c.operation in LOCKS or d and d.dirty and c.operation in ("close", *SYNCS)):
            inode.last_change = c.operation
        opened = self.model.opened(inode)
        for other in opened:
            other.shared |= effect == "data" and other is not d and other.mount == c.mount
            other.stale |= effect == "data" and other.mount != c.mount
            other.behind |= effect == "attributes" and other.mount != c.mount
            other.dirty |= bool(effect) and other.mount == c.mount and (other.writable or other is d and effect == "data")
        if c.operation == "rename":
            for other in self.descriptors.values():
                other.wrote = False
        if self.watched:
            writers = [o for o in opened if o.writable or o.dirty]
            publishes = c.operation in ("close", "close_copy") or d and d.dirty and c.operation in (*SYNCS, *LOCKS)
            changes = effect or d in writers and publishes
            if d and d.writable and c.operation in ("write", "pwrite") and int(c.arguments[1]):
                d.wrote = d.changed = True
            shared = not writers and not (d and d.inode.path is None)  # allowed: revision
            if inode and inode.linked and effect != "names" and self.is_name_unknown(c, d, opened):
                shared = False
                self.permit_under_any_name(c, d, inode)
            self.record(c.mount, changes, shared, effect == "data" and not created)
            if c.operation == "close" and d.writable and d.changed and inode.path:
                self.expect_publication(d)
        if c.operation in SYNCS:
            d.dirty = d.new = False
            for other in opened:
                other.edited &= other.mount != c.mount
        if c.operation == "close":
            del self.descriptors[d.slot]
            if self.watched and d.writable and inode.path and any(
                    o is not d and o.writable and o.mount == c.mount for o in opened):
                # The close notice may follow the close. The stat waits for it, so that no rename comes first.
                os.path.lexists(self.sides[c.mount].path(inode.path))
            if not any(o.mount == inode.mapper and o.readable and o.writable for o in self.model.opened(inode)):
                inode.mapper = None
            if inode.path is None:
                self.model.scan()

    @staticmethod
    def is_name_unknown(c, d, opened):
        """Whether the call's hard link is removed, or its mount may have the file open through another one."""
        return any(not d or not d.entry or o.entry != d.entry for o in opened if o.mount == c.mount)

    def permit_under_any_name(self, c, d, inode):
        closes = c.operation in ("save", "touch") or c.operation == "close" and d.writable
        if closes or OPERATIONS[c.operation].effect:
            for watcher in self.watchers.values():  # allowed: merged
                watcher.expect(inode, events.SOFT if closes else events.SOFT - {"CLOSE_WRITE"})
                if closes:
                    watcher.awaited.update((watch, inode) for watch in watcher.watches.values())

    def expect_publication(self, closed):
        """Requires the events of a closed descriptor's writes. If another descriptor has also changed the data, they
        are required only at its close."""
        others = [d for d in self.model.opened(closed.inode) if d is not closed and d.mount == closed.mount and d.edited]
        for d in others:  # allowed: publish
            d.wrote |= closed.wrote
            d.changed = True
        required = events.WRITE if closed.wrote else {"CLOSE_WRITE"}
        for watcher in self.watchers.values():
            if not others and closed.entry and not (closed.inode.linked and closed.shared):  # allowed: merged
                watcher.expect(closed.inode, required, required, closed.entry)

    def rescan(self, mount, operation):
        before = {inode: (inode.names, inode.entries()) for inode in self.model.paths.values()}
        self.model.scan()
        for d in self.descriptors.values():
            d.entry = self.model.entry_of(d)
        for inode in {*before, *self.model.paths.values()}:
            names, entries = before.get(inode, ({}, set()))
            if names.keys() == inode.names.keys():
                continue
            if entries == inode.entries():
                inode.last_change = "rename above"
                continue
            inode.last_change = operation
            for d in self.model.opened(inode):
                d.behind |= d.mount != mount
            for directory, _ in entries ^ inode.entries():
                directory.last_change = operation + " inside"

    def tree(self, c):
        """Compares the whole tree through one mount."""
        for path, inode in list(self.model.paths.items()):
            self.system_call(call(c.mount, "lstat", path))
            reader = {stat.S_IFDIR: "readdir", stat.S_IFREG: "cat", stat.S_IFLNK: "readlink"}.get(inode.type)
            if reader:
                self.system_call(call(c.mount, reader, path))
        return True

    # --- the API, and directories that exist only by their keys ---

    def put(self, c):
        path, size, fill = c.arguments
        inode, parent = self.model.paths.get(path), os.path.dirname(path) or "."
        while parent not in self.model.paths:
            parent = os.path.dirname(parent) or "."
        mode = os.lstat(self.local.path(parent)).st_mode
        if inode and inode.type != stat.S_IFREG or not stat.S_ISDIR(mode) or not inode and mode & stat.S_ISGID:  # allowed: keys
            return False
        if inode and len(inode.names) > 1:  # allowed: keys
            return False
        self.publish([d for d in self.descriptors.values() if d.new or d.inode is inode])
        before = set(self.model.paths)
        self.change_keys("put", lambda store: store.put([f"{self.name}/{path}"], data(size, fill)))
        for made in set(self.model.paths) - before:
            self.model.paths[made].implicit = self.model.paths[made].is_directory
        self.model.paths[path].last_change = "put"
        for d in self.model.opened(inode):
            d.stale = True
        return True

    def delete(self, c):
        inode = self.model.paths.get(c.arguments[0])
        if not inode or inode.is_directory:
            return False
        self.publish([d for d in self.descriptors.values() if d.new])
        self.change_keys("delete", lambda store: store.delete([f"{self.name}/{c.arguments[0]}"]))
        self.drop_emptied(API)
        return True

    def change_keys(self, operation, change):
        if not self.judge.fine_times:
            attributes.wait_for_tick(self.observed)
        for store in self.stores:
            change(store)
        self.rescan(API, operation)
        self.record(API, True, True, operation == "put")

    def make_explicit(self, mount, inode):
        """Gives the directory a marker, after which all mounts must agree on it."""
        if inode.implicit and inode.path:  # allowed: keys
            inode.implicit = False
            self.publish([d for d in self.descriptors.values() if d.new])  # allowed: publish
            self.perform(call(mount, "utimens", inode.path, 0, 0))

    def drop_emptied(self, mount):
        """An emptied implicit directory must still be there on the mount that emptied it, which then removes it."""
        for path, inode in reversed(list(self.model.paths.items())):
            if inode.implicit and not self.model.children(inode):  # allowed: keys
                if mount == API:
                    self.change_keys("delete", lambda store: store.drop_implicit(f"{self.name}/{path}"))
                else:
                    self.perform(call(mount, "rmdir", path))
                self.emptied.append((inode.parent, os.path.basename(path)))
                self.wait_for_removal(inode.parent, os.path.basename(path))

    def wait_for_removal(self, parent, name):
        """Other mounts report an emptied directory only after they have searched for processes that hold it."""
        def missing():  # allowed: keys
            return [Difference("events: no DELETE|ISDIR", f"{name} in {parent.path} on {w.mount}")
                    for w in self.watchers.values() if w.awaits_removal(parent, name)]
        self.wait(missing, self.judge.patience, 0.01)

    # --- events ---

    def record(self, mount, changes, published, writes):
        self.changed |= bool(changes)
        for watcher in self.watchers.values():
            if watcher.watches:
                watcher.record(mount, published, writes)
                for d in self.descriptors.values():
                    if d.writable or d.dirty:
                        watcher.expect(d.inode, events.SOFT - {"CLOSE_WRITE"}, entry=d.entry)  # allowed: publish
                if changes and watcher.mount == mount:
                    watcher.overtaken |= watcher.behind
                elif changes:
                    watcher.behind = True

    def watch(self, c):
        inode, watcher = self.model.paths.get(c.arguments[0]), self.watchers[c.mount]
        if "events" not in self.judge.aspects or not inode or inode in watcher.watches or inode.type not in (
                stat.S_IFREG, stat.S_IFDIR):
            return False
        if any(parent and parent not in watcher.watches for parent in inode.names.values()):
            return False  # the barrier needs the queue of the parent
        self.make_explicit(c.mount, inode)
        self.publish(list(self.descriptors.values()))
        for parent, name in self.emptied:
            if parent is inode:  # the lookup waits for the search for holders, so the barrier follows the removal's event
                os.path.lexists(self.sides[c.mount].path(f"{inode.path}/{name}"))
        try:
            watcher.add(inode, self.model.children(inode), self.local.path(inode.path), self.sides[c.mount].path(inode.path))
        except OSError as error:
            self.report(Difference(f"results: watch: {error.strerror}", "instead of success"), c)
            raise Diverged from None
        self.watched = True
        if any(earlier.operation != "watch" for earlier in self.calls):
            # The new watch may get queued events of earlier changes. They do not count.
            self.changed = True
            self.barrier()
            watcher.restart(inode)
        for d in self.descriptors.values():
            d.wrote = False
        self.record(c.mount, False, False, False)
        return True

    def reads(self, _):
        """From now on a barrier follows each call, and the watchers read each file that they get CLOSE_WRITE for."""
        self.reading = "events" in self.judge.aspects and all(earlier.operation in ("watch", "reads") for earlier in self.calls)
        return self.reading

    def check_reads(self, c):
        # Closing any descriptor of a file would release this process's fcntl locks on it.
        locks = any(earlier.operation == "posix_lock" for earlier in self.calls)
        self.barrier()
        for mount, watcher in self.watchers.items():
            for difference in watcher.check_reads(self.model, self.local, self.sides[mount],
                                                  lambda inode: not locks or not self.model.opened(inode)):
                self.report(difference, c)

    def barrier(self, _=None):
        """Puts and deletes a key in every watched directory, since each has its own queue, and waits for the events."""
        if not self.watched:
            return False
        self.publish(list(self.descriptors.values()))
        if self.changed:
            self.pass_markers([(w, inode) for w in self.watchers.values() for inode in w.watches])
        self.changed = False
        for watcher in self.watchers.values():
            watcher.behind = False
        return True

    def pass_markers(self, watched):
        watched = [(watcher, inode) for watcher, inode in watched if inode.is_directory and inode.path]
        if self.judge.subject.plain_keys:  # deleting the last key of a local directory would remove it
            watched = [(watcher, inode) for watcher, inode in watched if inode.path == "."]
        self.barriers += 1
        marker = f"{events.MARKER}{self.barriers}"
        paths = sorted({os.path.normpath(f"{self.name}/{inode.path}/{marker}") for _, inode in watched})
        if not self.judge.fine_times:
            attributes.wait_for_tick(self.observed)
        for store in self.stores:
            store.put(paths, b"")
            store.delete(paths)
        for _, inode in watched:
            inode.last_change = "delete inside"
        for difference in self.wait(lambda: [
                Difference("events: a watched directory gets no more events", f"{inode.path} on {watcher.mount}")
                for watcher, inode in watched if (inode, marker, "DELETE") not in watcher.actual.markers],
                5 * self.judge.patience, 0.3):
            self.report(difference)
            raise Diverged

    def wait(self, differences, limit, known_limit):
        """Receives events until there are no differences. Only a failing episode reaches the limit."""
        start, delay = time.monotonic(), 4 * self.judge.subject.delay
        while True:
            for watcher in self.watchers.values():
                watcher.receive()
            found = differences()
            patience = known_limit if all(d.kind in self.judge.known for d in found) else limit
            left = start + patience + delay - time.monotonic()
            if not found or left <= 0:
                return found
            select.select([watcher.actual.fd for watcher in self.watchers.values()], [], [], left)
