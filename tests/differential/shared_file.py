"""Judges the calls of several processes on one file of one mount.

Every edit is also made on a local disk, which gives the expected contents. The promises are:

- Writable descriptors show one working copy. So do the read-only descriptors of a process that has uncommitted edits.
- Emptying a non-empty file by O_TRUNC or a write-only descriptor begins a replacement. Only its process sees it, until an
  fsync or its last close publishes it.
- Others' edits during a replacement keep their place, but their appends are never overwritten. A write after a seek to
  the end is an append too. Of two replacements, the one that is published last stays, unless it removed and wrote nothing.
- A writable descriptor that is reading the file from its start may finish that value when another process replaces it.
- Other descriptors show committed values, never go back, and keep one value until they reach its end, or read its
  start again after their process has called stat on the changed file. After that stat they can also read appended bytes.
- The store holds only contents that the working copy had, and is up to date after an fsync or a last close."""

import os
import sys

from actors import HIDDEN, ON_DESCRIPTOR, ON_PATH
from harness.tap import short
from operations import Failed, data, flags
from sequence import call, line

EDITS = ("write", "pwrite", "ftruncate", "fallocate", "truncate")
START = call("leader", "start", 10)


class Differs(Exception):
    """Its arguments are the kind of difference and the details."""


class Descriptor:
    def __init__(self, process, mode, oldest):
        self.process = process
        self.reads = mode & os.O_ACCMODE != os.O_WRONLY
        self.writes = mode & os.O_ACCMODE != os.O_RDONLY
        self.appends, self.syncs = bool(mode & os.O_APPEND), bool(mode & os.O_DSYNC)
        self.edited = False
        self.rewrites = False  # it has emptied a file that was empty
        self.unread = not self.writes
        self.sought_end = 0  # where a seek to the end has left it during a replacement
        self.read_to = 0  # the end of its reads from the start of the file; None after a read elsewhere
        self.finishes = None  # the replaced value that a writable descriptor may go on reading
        # For a read-only descriptor: indexes into Episode.history.
        self.oldest = oldest
        self.pinned = None  # the versions that fit the reads so far, while it has not reached the end
        self.has_read_start = False
        self.stat_version = 0  # the newest version that a stat may have shown to its process


class Replacement:
    """The edits of a process since it emptied the file, and those that others have made meanwhile."""

    def __init__(self):
        self.changes_bytes = False
        self.editors = set()
        self.edits = []  # (whether it is the replacing process's, operation, arguments)

    def order(self):
        """Returns the edits in a disk's order, and apart from them the others' appends that an own write could overwrite."""
        edits, appends = [], []
        for edit in self.edits:
            own, operation, arguments = edit
            if operation == "write" and not own:
                appends.append(edit)
                continue
            if operation == "write" or operation == "ftruncate" and (not own or arguments == ("0",)):
                edits, appends = edits + appends, []
            edits.append(edit)
        return edits, appends


class Episode:
    """One sequence on a new file. `differences` maps a kind to its details and the number of calls up to it."""

    def __init__(self, judge, name):
        self.judge, self.name = judge, name
        self.calls, self.failed, self.differences, self.diverged = [], set(), {}, False
        self.descriptors, self.replacements = {}, {}
        self.key, self.path = f"{name}/f", None
        self.history = []  # the contents of the working copy, oldest first
        self.committed = set()  # the values that the store was seen to hold
        self.stored = 0  # the index of the oldest version that the store may hold
        self.published = 0  # the same before the current call
        self.last_edit = {}  # process -> the index of its last edit
        self.private_sizes = set()  # the sizes of replacements, which leak if a hidden process is involved

    # --- what the generator asks ---

    def held(self, process):
        return {slot: d for slot, d in self.descriptors.items() if d.process == process}

    def size(self, process):
        return len(self.views(process)[0])

    def takes_edits_back(self, process):
        """Whether a new replacement would make unpublished contents private: its process's own, or another rewrite's.
        Edits of a process that has since emptied the file itself do not prevent that."""
        pending = {p for p, i in self.last_edit.items() if i > self.stored and self.history[i] != self.history[i - 1]}
        return self.last_edit.get(process, 0) > self.stored and pending <= {process, *self.replacements} or \
            any(d.rewrites and d.process != process for d in self.descriptors.values())

    def is_possible(self, c):
        process, _, part = c.mount.partition(".")
        d = self.descriptors.get(c.arguments[0]) if c.operation not in ON_PATH else None
        empties = c.operation == "ftruncate" and c.arguments[1] == "0" or c.operation == "open" and "O_TRUNC" in c.arguments[1]
        if process not in self.judge.actors.names:
            return False
        if part == "child" and (empties or c.operation in ("open", "close", "truncate")):
            return False
        # keelfs cannot tell a hidden process's descriptors from those of other hidden processes.
        if process == HIDDEN and (empties or process in self.replacements) and \
                (c.operation in ON_PATH or any(other is not d for other in self.held(process).values())):
            return False
        if process == HIDDEN and c.operation == "fstat" and any(o is not d and o.unread for o in self.held(process).values()):
            return False
        if empties and (d is None or not d.reads) and process not in self.replacements and self.takes_edits_back(process):
            return False
        # Whether emptying a file that is already empty is private depends on what was published, which nothing promises.
        if empties and (d is None or not d.reads) and process not in self.replacements and \
                self.stored < len(self.history) - 1 and not self.history[-1]:
            return False
        if c.operation in ON_PATH:  # a writer's truncate(2) is just another of its edits
            return c.operation != "truncate" or not any(other.edited for other in self.held(process).values())
        if c.operation == "open":
            return d is None
        return d is not None and d.process == process and \
            {"write": d.writes and d.appends, "pwrite": d.writes and not d.appends, "ftruncate": d.writes,
             "fallocate": d.writes, "pread": d.reads}.get(c.operation, True)

    # --- the expected contents ---

    def views(self, process):
        """What the writable descriptors of a process may show."""
        replacement = self.replacements.get(process)
        if replacement is None:
            return self.history[-1:]
        return [self.judge.on_disk(b"", replacement.order()[0])]

    def advance(self, process, contents):
        self.history.append(contents)
        self.last_edit[process] = len(self.history) - 1

    def edit(self, process, d, operation, arguments, opens=False):
        if d is not None and (operation, *arguments) == ("ftruncate", "0") and (opens or not d.reads):
            pending = [p for p, i in self.last_edit.items() if i > self.stored and p != process]
            d.rewrites = not (self.history[-1] or self.history[self.stored] or self.replacements or pending)
            if not d.rewrites:
                contents = [*self.history[self.stored:], *(self.views(p)[0] for p in self.replacements)]
                self.replacements.setdefault(process, Replacement()).changes_bytes |= any(contents)
        repeated = (False, operation, arguments)
        if operation in ("write", "pwrite"):
            size = self.size(process)
            at_end = 0 < d.sought_end == size and (operation == "write" or int(arguments[2]) == size)
            d.sought_end = size + int(arguments[0]) if at_end else 0
            repeated = (False, "write", arguments[:2]) if at_end else repeated
        if process in self.replacements:
            self.replacements[process].edits.append((True, operation, arguments))
            self.replacements[process].editors.add(d)
            self.replacements[process].changes_bytes |= (operation, *arguments) != ("ftruncate", "0")
            self.private_sizes.update(map(len, self.views(process)))
        else:
            self.advance(process, self.judge.on_disk(self.history[-1], [(True, operation, arguments)]))
            for replacement in self.replacements.values():
                replacement.edits.append(repeated)
        if d is not None:
            d.edited = True
        for other in self.held(process).values() if process != HIDDEN else ():
            other.oldest, other.pinned = max(other.oldest, self.last_edit.get(process, 0)), None

    def publish_replacement(self, process, at_release=False):
        replacement = self.replacements.pop(process)
        choices = [self.judge.on_disk(b"", sum(replacement.order(), []))]
        if not replacement.changes_bytes:
            choices.append(self.history[-1])  # as on a disk
        self.committed.add(self.history[-1])  # the working copy is published first
        if at_release:  # the close did not wait, but the next open does
            self.judge.actors.run("a", self.path, "cat", ())
        value = self.judge.subject.get(self.key)
        if value not in choices:
            raise Differs("results: a replacement is not published whole", f"{short(value, 200)}, not {short(choices[0], 200)}")
        for d in self.descriptors.values():
            if d.writes and d.process != process and d.read_to and d.finishes is None:
                d.finishes = self.history[-1]
        self.advance(process, value)
        self.must_be_stored(len(self.history) - 1)
        for other in self.held(process).values():
            other.oldest, other.pinned = self.stored, None

    def must_be_stored(self, index):
        self.stored = max(self.stored, index)

    def synced(self, process):
        if process in self.replacements:
            self.publish_replacement(process)
        self.must_be_stored(len(self.history) - 1)

    def closed(self, d):
        for other in self.held(d.process).values():  # the rewrite goes on through the descriptors that have edited it
            other.rewrites |= d.rewrites and other.edited
        replacement = self.replacements.get(d.process)
        if replacement is not None:
            replacement.editors.discard(d)
            if not replacement.editors:
                self.publish_replacement(d.process, at_release=d.process == HIDDEN)
        elif d.edited and not any(other.edited for other in self.held(d.process).values()):
            if d.process == HIDDEN:  # if it has emptied the file, its close did not wait, but the next open does
                self.judge.actors.run("a", self.path, "cat", ())
            self.must_be_stored(self.last_edit[d.process])

    def check_store(self, operation):
        value = self.judge.subject.get(self.key)
        if value not in self.history[self.stored:]:
            what = "an older value" if value in self.history else "a replacement" if \
                any(value in self.views(process) for process in self.replacements) else "contents that the file never had"
            raise Differs(f"results: the store has {what} after {operation}",
                          f"{short(value, 200)}, not {short(self.history[-1], 200)}")
        self.stored = self.history.index(value, self.stored)
        self.committed.add(value)

    # --- judging reads ---

    def shows_own_edits(self, process):
        """Whether all descriptors of the process must show its view."""
        return process != HIDDEN and \
            (process in self.replacements or not self.committed.intersection(self.history[self.last_edit.get(process, 0):]))

    def may_share(self, process):
        """Whether read-only descriptors of the process may show the working copy."""
        return process in self.last_edit or any(d.writes for d in self.held(process).values())

    def continues_pass(self, d, operation, arguments):
        """The kernel does not say which descriptor an fstat is for, so it may be taken for another's."""
        return operation == "pread" and int(arguments[1]) == d.read_to or operation == "fsync" or \
            operation == "fstat" and any(not other.writes for other in self.held(d.process).values())

    def check_read(self, process, d, operation, result, size, offset):
        if d.writes or self.shows_own_edits(process):
            choices = [view[offset:offset + size] for view in self.views(process)]
            if d.finishes is not None:
                choices.append(d.finishes[offset:offset + size])
            if result not in choices:
                raise Differs(f"results: {operation} by a writer: wrong answer",
                              f"{short(result, 200)}, not {short(choices[0], 200)}")
            return
        if offset == 0 and d.has_read_start and d.stat_version > d.oldest:
            d.pinned = None
        elif d.pinned is not None and d.stat_version > d.oldest:
            passed = tuple(self.history[i] for i in d.pinned if offset >= len(self.history[i]))
            d.pinned = [i for i in range(d.oldest, len(self.history)) if i in d.pinned or self.history[i].startswith(passed)]
        d.has_read_start |= offset == 0
        shares = self.may_share(process)
        versions = range(d.oldest, len(self.history)) if d.pinned is None or shares else d.pinned
        fits = [i for i in versions if self.history[i][offset:offset + size] == result and
                (self.history[i] in self.committed or shares and i == len(self.history) - 1)]
        if not fits:
            raise Differs(f"results: {operation} by a reader: not one committed value",
                          f"{short(result, 200)} is in none of {short([self.history[i] for i in versions], 400)}")
        d.oldest = fits[0]
        d.pinned = fits if all(offset + size < len(self.history[i]) for i in fits) else None

    def check_size(self, process, d, operation, result):
        if d is not None and d.writes or self.shows_own_edits(process):
            who, sizes = "a writer", set(map(len, self.views(process)))
            if d is not None and d.finishes is not None:
                sizes.add(len(d.finishes))
        else:
            # A reader may get the size of any version that is open, but not that of a replacement.
            oldest = min([self.published, *(other.oldest for other in self.descriptors.values() if not other.writes)])
            who, sizes = "a reader", set(map(len, self.history[self.published if d is None else oldest:]))
            if process == HIDDEN or HIDDEN in self.replacements:
                sizes |= self.private_sizes
        if result not in sizes:
            raise Differs(f"results: {operation} by {who}: wrong size", f"{result}, not one of {sorted(sizes)}")

    # --- running ---

    def start(self, c):
        self.calls.append(c)
        self.judge.subject.begin(self.name)
        self.path = self.judge.subject.side(c.mount, self.name).root + "/f"
        self.history.append(bytes(data(c.arguments[0], 0)))
        with open(self.path, "wb") as file:
            file.write(self.history[0])
        os.chmod(self.path, 0o666)
        self.check_store("start")

    def would_wait(self, c):
        """An fsync without writes of its own waits for other processes' replacements, which cannot end meanwhile."""
        if c.operation != "fsync":
            return False
        d, last = self.descriptors[c.arguments[0]], self.calls[-1]
        has_written = last.operation in ("write", "pwrite") and last.arguments[0] == c.arguments[0] and \
            int(last.arguments[1]) > 0 and not d.syncs and last.mount == d.process
        return not has_written and any(d not in replacement.editors for replacement in self.replacements.values())

    def step(self, c):
        if self.path is None:
            self.start(c if c.operation == "start" else START)
        if c.operation == "start" or not self.is_possible(c) or self.would_wait(c):
            return
        self.calls.append(c)
        process, operation = c.mount.partition(".")[0], c.operation
        arguments = c.arguments if operation in ON_PATH else c.arguments[1:]
        d = None if operation in ON_PATH else self.descriptors.get(c.arguments[0])
        self.published = self.stored
        result = self.judge.actors.run(c.mount, self.path, operation, c.arguments)
        if operation == "close":
            del self.descriptors[c.arguments[0]]
        elif d is not None and not self.continues_pass(d, operation, arguments):
            d.finishes = None
        if isinstance(result, Failed) or operation in ("write", "pwrite") and result != int(arguments[0]):
            raise Differs(f"results: {operation} fails", str(result))
        if operation == "open":
            d = self.descriptors[c.arguments[0]] = Descriptor(process, flags(arguments[0]), self.published)
            if "O_TRUNC" in arguments[0]:
                self.edit(process, d, "ftruncate", ("0",), opens=True)
        elif operation == "truncate":
            self.edit(process, None, "ftruncate", arguments)
            self.synced(process)
        elif operation in EDITS:
            self.edit(process, d, operation, arguments)
        if operation == "fsync" or operation in ("write", "pwrite", "fallocate") and d.syncs:
            self.synced(process)
        elif operation == "close":
            self.closed(d)
        self.check_store(operation)
        if (operation == "truncate" or operation in EDITS and d.syncs) and len(self.history) > 1:
            self.committed.add(self.history[-2])  # another user's writes get a revision of their own first
        if operation == "pread":
            d.unread = False
            size, offset = map(int, arguments)
            self.check_read(process, d, operation, result, size, offset)
            d.read_to = offset + len(result) if offset in (0, d.read_to) else None
        elif operation == "cat":
            self.check_read(process, Descriptor(process, os.O_RDONLY, self.published), operation, result, sys.maxsize, 0)
        elif operation in ("stat", "fstat", "seek_end"):
            self.check_size(process, d, operation, result)
        if operation == "stat":  # a hidden caller may be any process
            for other in (self.descriptors if process == HIDDEN else self.held(process)).values():
                other.stat_version = self.stored
        if operation == "seek_end":
            d.sought_end = result if self.replacements else 0

    def finish(self):
        """Once everything is closed, the store and a new descriptor must have the working copy."""
        for slot, d in list(self.descriptors.items()):
            self.step(call(d.process, "close", slot))
        self.must_be_stored(len(self.history) - 1)
        self.step(call("b", "cat"))

    def run(self, calls):
        try:
            for c in calls:
                self.step(c)
            self.finish()
        except Differs as difference:
            self.differences[difference.args[0]] = (difference.args[1], len(self.calls))
            self.diverged = True
        for slot, d in self.descriptors.items():
            self.judge.actors.run(d.process, self.path, "close", (slot,))
        self.judge.subject.end(self.name)


class Judge:
    """Has the interface of episode.Judge."""

    def __init__(self, reference, subject, actors):
        self.subject, self.actors = subject, actors
        self.scratch = f"{reference.root}/f"
        self.known, self.episodes = set(), 0

    def on_disk(self, contents, edits):
        """Returns what a local file with these contents holds after the edits."""
        with open(self.scratch, "w+b", buffering=0) as file, open(self.scratch, "ab", buffering=0) as appender:
            file.write(contents)
            for _, operation, arguments in edits:
                ON_DESCRIPTOR[operation]((appender if operation == "write" else file).fileno(), *arguments)
            file.seek(0)
            contents = file.readall()
        os.unlink(self.scratch)  # ext4 would sync a file that is truncated and rewritten
        return contents

    def run(self, calls_of):
        """calls_of(episode) yields the calls. Returns the finished episode."""
        self.episodes += 1
        episode = Episode(self, f"e{self.episodes}")
        try:
            episode.run(calls_of(episode))
        except BaseException:
            print("# interrupted in this sequence:", *map(line, episode.calls), sep="\n", file=sys.stderr)
            raise
        return episode
