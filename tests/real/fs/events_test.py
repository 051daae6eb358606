#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real events on keelfs" tier=ci seconds=400 args="--store keelfs"
# test: "real events on etcd" tier=soak seconds=400 args="--store etcd"
# test: "real events" tier=quick seconds=300
"""inotify between two mounts of one node (filesystem.md section 5).

Changes are made through one mount while the other is watched; then the other
way round.  The watching side is never read meanwhile, so every event there
comes from the replay."""

import collections
import contextlib
import os
import random
import subprocess
import time

from harness import calls, cluster, rig, tap
from harness.inotify import Watcher
from harness.member import Member
from harness.tap import expect, expect_equal, test

ARRIVES = 5.0  # an event later than this is lost
SETTLES = 0.25 if tap.SOAK else 0.08  # how long nothing may come before it is said that no more will

CREATED = ["CREATE", "OPEN", "MODIFY", "CLOSE_WRITE"]
CHANGED = ["OPEN", "MODIFY", "CLOSE_WRITE"]


def both_ways(tree, name):
    """(where changes are made, where they are watched), twice."""
    a, b = tree.fresh(name)
    for folder in ("1", "2"):
        os.mkdir(os.path.join(a, folder))
    return [(a + "/1", b + "/1"), (b + "/2", a + "/2")]


def collect(watcher, fence_from):
    """All events up to one that marks the end: a directory made last, in a
    place whose events come after those before it."""
    os.mkdir(fence_from + "/fence")
    found = watcher.until(lambda e: e.name == "fence" and "CREATE" in e.kind, ARRIVES)
    expect(found is not None, "the last change was not seen; seen: %r" % watcher.seen)
    watcher.quiet(SETTLES)
    events = [e for e in watcher.seen if e.name != "fence"]
    watcher.seen = []
    os.rmdir(fence_from + "/fence")
    watcher.until(lambda e: e.name == "fence" and "DELETE" in e.kind, ARRIVES)
    watcher.quiet(SETTLES / 2)
    watcher.seen = []
    return events


def shown(events, label):
    return [repr(e) for e in events if e.watch == label and e.kind != "IGNORED"]


def named(kinds, name):
    return ["%s %s" % (kind, name) for kind in kinds]


def seen_by(watcher, change, fence_from, *awaited):
    """(what the directory's watcher, what the file's watcher saw). awaited: events that the fence may overtake."""
    change()
    for text in awaited:
        watcher.until(lambda e: repr(e) == text, ARRIVES)
    events = collect(watcher, fence_from)
    return shown(events, "directory"), shown(events, "file"), events


def is_etcd(tree):
    return getattr(tree.node, "kind", None) == "etcd"


def watched(directory, file=None):
    watcher = Watcher()
    watcher.add(directory, "directory")
    if file:
        watcher.add(file, "file")
    return watcher


@test()
def a_created_key_is_create_open_modify_close_write(tree):
    for here, there in both_ways(tree, "created"):
        watcher = watched(there)
        directory, _, _ = seen_by(watcher, lambda: calls.put(here + "/f", b"v"), here, "CLOSE_WRITE f")
        expect_equal(directory, named(CREATED, "f"), "directory's watcher")
        directory, _, _ = seen_by(watcher, lambda: calls.put(here + "/empty", b""), here, "CLOSE_WRITE empty")
        # Stock etcd cannot record that nothing was written.
        wanted = CREATED if is_etcd(tree) else ["CREATE", "OPEN", "CLOSE_WRITE"]
        expect_equal(directory, named(wanted, "empty"), "directory's watcher, an empty file")


@test()
def an_exclusively_created_key_is_created_then_changed(tree):
    """O_EXCL commits the empty key at once, the close commits the value."""
    created = CREATED if is_etcd(tree) else ["CREATE"]
    for here, there in both_ways(tree, "excl"):
        watcher = watched(there)

        def make():
            fd = os.open(here + "/f", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
            watcher.until(lambda e: e.kind == created[-1], ARRIVES)
            os.write(fd, b"v")
            os.close(fd)
            watcher.until(lambda _: len(watcher.seen) >= len(created + CHANGED), ARRIVES)
        directory, _, _ = seen_by(watcher, make, here)
        expect_equal(directory, named(created + CHANGED, "f"), "directory's watcher")


@test()
def a_changed_value_is_open_modify_close_write(tree):
    for here, there in both_ways(tree, "changed"):
        calls.put(here + "/f", b"old")
        watcher = watched(there, there + "/f")
        collect(watcher, here)
        for change in (lambda: calls.put(here + "/f", b"new"),
                       lambda: calls.put(here + "/f", b""),
                       lambda: calls.put(here + "/f", b"same size"),
                       lambda: calls.put(here + "/f", b"same size")):
            directory, file, _ = seen_by(watcher, change, here, "CLOSE_WRITE f", "CLOSE_WRITE")
            expect_equal(directory, named(CHANGED, "f"), "directory's watcher")
            expect_equal(file, CHANGED, "file's watcher")


@test(plain=True)
def a_deleted_key_is_delete_and_attrib_delete_self(tree):
    for here, there in both_ways(tree, "deleted"):
        calls.put(here + "/f", b"v")
        watcher = watched(there, there + "/f")
        collect(watcher, here)
        directory, file, _ = seen_by(watcher, lambda: os.unlink(here + "/f"), here)
        expect_equal(directory, ["DELETE f"], "directory's watcher")
        expect_equal(file, ["ATTRIB", "DELETE_SELF"], "file's watcher")


@test(plain=True)
def directories_made_and_removed_are_create_and_delete(tree):
    for here, there in both_ways(tree, "directories"):
        watcher = watched(there)
        directory, _, _ = seen_by(watcher, lambda: os.mkdir(here + "/d"), here)
        expect_equal(directory, ["CREATE|ISDIR d"], "directory's watcher")
        watcher.add(there + "/d", "file")
        collect(watcher, here)
        directory, file, _ = seen_by(watcher, lambda: os.rmdir(here + "/d"), here)
        expect_equal(directory, ["DELETE|ISDIR d"], "parent's watcher")
        expect(file in (["DELETE_SELF"], ["ATTRIB|ISDIR", "DELETE_SELF"], ["DELETE_SELF|ISDIR"],
                        ["ATTRIB|ISDIR", "DELETE_SELF|ISDIR"], ["ATTRIB", "DELETE_SELF"]),
               "the directory's own watcher: %r" % file)


@test()
def a_rename_is_a_pair_with_one_cookie(tree):
    for here, there in both_ways(tree, "renamed"):
        calls.put(here + "/x", b"v")
        watcher = watched(there, there + "/x")
        collect(watcher, here)
        directory, file, events = seen_by(watcher, lambda: os.rename(here + "/x", here + "/y"), here)
        expect_equal(directory, ["MOVED_FROM x", "MOVED_TO y"], "directory's watcher")
        expect_equal(file, ["MOVE_SELF"], "file's watcher")
        cookies = {e.cookie for e in events if "MOVED" in e.kind}
        expect(len(cookies) == 1 and 0 not in cookies, "cookies %r" % cookies)
        # The watch sits on the inode: it follows the file to its new name.
        directory, file, _ = seen_by(watcher, lambda: calls.put(here + "/y", b"w"), here, "CLOSE_WRITE y", "CLOSE_WRITE")
        expect_equal((directory, file), (named(CHANGED, "y"), CHANGED), "a change after the rename")


@test(plain=True)
def links_are_told_as_links_and_not_followed(tree):
    tree.need_records()
    for here, there in both_ways(tree, "links"):
        calls.put(here + "/f", b"v")
        watcher = watched(there, there + "/f")
        collect(watcher, here)
        for change, wanted in (
                (lambda: os.symlink("f", here + "/l"), ["CREATE l"]),
                (lambda: os.utime(here + "/l", (1, 1), follow_symlinks=False), ["ATTRIB l"]),
                (lambda: os.rename(here + "/l", here + "/m"), ["MOVED_FROM l", "MOVED_TO m"]),
                (lambda: os.unlink(here + "/m"), ["DELETE m"]),
                (lambda: os.mkfifo(here + "/p"), ["CREATE p"]),
                (lambda: os.unlink(here + "/p"), ["DELETE p"])):
            directory, file, _ = seen_by(watcher, change, here, *wanted)
            expect_equal((directory, file), (wanted, []), "the directory's watcher, the target's")


@test(plain=True)
def a_rename_over_a_file_moves_one_and_deletes_the_other(tree):
    for here, there in both_ways(tree, "replaced"):
        calls.put(here + "/f", b"old")
        calls.put(here + "/new", b"new")
        watcher = watched(there, there + "/f")
        collect(watcher, here)
        directory, file, _ = seen_by(watcher, lambda: os.rename(here + "/new", here + "/f"), here)
        expect_equal(directory, ["MOVED_FROM new", "MOVED_TO f"], "directory's watcher")
        expect_equal(file, ["ATTRIB", "DELETE_SELF"], "the replaced file's watcher")
        expect_equal(calls.read(there + "/f"), b"new")


@test(plain=True)
def a_rename_between_directories_reaches_both(tree):
    for here, there in both_ways(tree, "across"):
        os.mkdir(here + "/from")
        os.mkdir(here + "/to")
        calls.put(here + "/from/x", b"v")
        watcher = watched(there)
        watcher.add(there + "/from", "from")
        watcher.add(there + "/to", "to")
        collect(watcher, here)
        _, _, events = seen_by(watcher, lambda: os.rename(here + "/from/x", here + "/to/y"), here, "MOVED_TO y")
        watcher.quiet(SETTLES)
        expect_equal(shown(events, "from"), ["MOVED_FROM x"], "watcher of the old directory")
        expect_equal(shown(events, "to"), ["MOVED_TO y"], "watcher of the new directory")
        expect_equal(len({e.cookie for e in events if "MOVED" in e.kind}), 1, "cookies")


@test(plain=True)
def a_renamed_directory_is_one_pair_and_its_watchers_stay(tree):
    for here, there in both_ways(tree, "moved directory"):
        os.mkdir(here + "/d")
        calls.put(here + "/d/f", b"v")
        watcher = watched(there, there + "/d")
        collect(watcher, here)
        directory, file, _ = seen_by(watcher, lambda: os.rename(here + "/d", here + "/e"), here)
        expect_equal(directory, ["MOVED_FROM|ISDIR d", "MOVED_TO|ISDIR e"], "parent's watcher")
        expect(file in (["MOVE_SELF"], ["MOVE_SELF|ISDIR"]), "its own watcher: %r" % file)
        _, file, _ = seen_by(watcher, lambda: calls.put(here + "/e/f", b"w"), here, "CLOSE_WRITE f")
        expect_equal(file, named(CHANGED, "f"), "its own watcher after a change below")


@test(plain=True)
def a_program_woken_by_an_event_reads_the_new_value(tree):
    """Caches are invalidated before the replay; also values of one size."""
    for here, there in both_ways(tree, "woken"):
        calls.put(here + "/f", b"%08d" % 0)
        expect_equal(calls.read(there + "/f"), b"%08d" % 0)
        watcher = watched(there)
        for number in range(1, 100 if tap.SOAK else 20):
            calls.put(here + "/f", b"%08d" % number)
            woken = watcher.until(lambda e: e.name == "f" and e.kind == "MODIFY", ARRIVES)
            expect(woken is not None, "no MODIFY for change %d: %r" % (number, watcher.seen))
            expect_equal(calls.read(there + "/f"), b"%08d" % number, "value at the event")
            expect_equal(os.stat(there + "/f").st_size, 8, "size at the event")
            watcher.quiet(0.002)
            watcher.seen = []


@test()
def a_publication_without_close_reaches_the_other_side(tree):
    """fsync, and an idle second: what becomes visible is announced."""
    for here, there in both_ways(tree, "unclosed"):
        calls.put(here + "/f", b"")
        watcher = watched(there)
        collect(watcher, here)
        fd = os.open(here + "/f", os.O_WRONLY)
        os.write(fd, b"1")
        os.fsync(fd)
        expect(watcher.until(lambda e: e.kind == "MODIFY", ARRIVES), "fsync: %r" % watcher.seen)
        watcher.quiet(SETTLES)
        watcher.seen = []
        os.write(fd, b"2")
        expect(watcher.until(lambda e: e.kind == "MODIFY", ARRIVES), "idle: %r" % watcher.seen)
        expect_equal(calls.read(there + "/f"), b"12")
        os.close(fd)


@test()
def the_side_that_changed_sees_its_own_calls_and_one_modify(tree):
    """What the kernel itself reports, and after a publication by close one
    MODIFY; nothing else, in particular no second OPEN or CREATE."""
    for here, there in both_ways(tree, "own"):
        watcher = watched(here)

        def kinds(change):
            # A fence made on the other mount is replayed, like the MODIFY after a commit.
            directory, _, _ = seen_by(watcher, change, there)
            return directory
        got = kinds(lambda: calls.put(here + "/f", b"v"))
        once = [k for k in got if not k.startswith("MODIFY")]
        expect_equal(once, ["CREATE f", "OPEN f", "CLOSE_WRITE f"], "create, without MODIFY (all: %r)" % got)
        expect(2 <= got.count("MODIFY f") + (got[-1] != "MODIFY f") <= 3, "MODIFY of a create: %r" % got)
        got = kinds(lambda: calls.put(here + "/f", b"w"))
        once = [k for k in got if not k.startswith("MODIFY")]
        expect_equal(once, ["OPEN f", "CLOSE_WRITE f"], "change, without MODIFY (all: %r)" % got)
        expect("MODIFY f" in got, "change: %r" % got)
        expect_equal(set(kinds(lambda: os.truncate(here + "/f", 0))), {"MODIFY f"}, "truncate")
        expect_equal(kinds(lambda: os.rename(here + "/f", here + "/g")), ["MOVED_FROM f", "MOVED_TO g"], "rename")
        expect_equal(kinds(lambda: os.unlink(here + "/g")), ["DELETE g"], "unlink")
        expect_equal(kinds(lambda: os.mkdir(here + "/d")), ["CREATE|ISDIR d"], "mkdir")
        expect_equal(kinds(lambda: os.rename(here + "/d", here + "/e")),
                     ["MOVED_FROM|ISDIR d", "MOVED_TO|ISDIR e"], "rename of a directory")
        expect_equal(kinds(lambda: os.rmdir(here + "/e")), ["DELETE|ISDIR e"], "rmdir")


@test()
def own_watchers_are_told_when_the_value_is_committed(tree):
    """A watcher that listens for MODIFY alone would read the old value at the
    write: one MODIFY follows the commit, and then the new value is there."""
    for here, _ in both_ways(tree, "committed"):
        calls.put(here + "/f", b"old")
        watcher = watched(here)
        watcher.quiet(SETTLES)
        watcher.seen = []
        last = []
        fd = os.open(here + "/f", os.O_WRONLY | os.O_TRUNC)
        os.write(fd, b"new")
        os.close(fd)
        end = tap.clock() + 2 * tap.SLOW
        while tap.clock() < end and b"new" not in last:
            if watcher.until(lambda e: e.kind == "MODIFY", 0.5):
                watcher.seen = []
                pid = os.fork()  # another thread group: it sees the committed value
                if pid == 0:
                    os._exit(0 if calls.read(here + "/f") == b"new" else 1)
                last.append(b"new" if os.waitpid(pid, 0)[1] == 0 else b"old")
        expect(b"new" in last, "no MODIFY after the commit: %r" % last)


@test()
def a_late_publication_is_announced_on_its_own_side(tree):
    """What is appended goes out while the file stays open, and no call waits for
    that: watchers here get MODIFY, and CLOSE_WRITE only from the close."""
    for here, _ in both_ways(tree, "late"):
        calls.put(here + "/f", b"old")
        watcher = watched(here)
        watcher.quiet(SETTLES)
        watcher.seen = []
        fd = os.open(here + "/f", os.O_WRONLY | os.O_APPEND)
        os.write(fd, b"er")
        watcher.until(lambda e: e.kind == "MODIFY", ARRIVES)
        watcher.seen = []
        expect(watcher.until(lambda e: e.kind == "MODIFY", ARRIVES), "seen: %r" % watcher.seen)
        os.close(fd)
        watcher.quiet(SETTLES)
        expect_equal(len([e for e in watcher.seen if e.kind == "CLOSE_WRITE"]), 1, "CLOSE_WRITEs")


@test()
def events_rename_replays_every_change_as_a_rename(tree):
    """For programs that trust only moves."""
    node = Member(base=tree.node.base + "/renames", mount_options="events=rename")
    try:
        node.start()
        a, b = node.mounts
        calls.put(a + "/f", b"1")
        expect_equal(calls.read(b + "/f"), b"1")
        watcher, own = watched(b), watched(b + "/f")
        calls.put(a + "/f", b"2")
        expect(own.until(lambda e: e.kind == "DELETE_SELF", ARRIVES) is not None, "seen: %r" % own.seen)
        expect_equal(os.stat(b + "/f").st_nlink, 1, "links")
        moved = watcher.until(lambda e: e.kind == "MOVED_TO" and e.name == "f", ARRIVES)
        expect(moved is not None, "seen: %r" % watcher.seen)
        expect_equal(calls.read(b + "/f"), b"2")
        expect_equal(os.listdir(b), ["f"], "entries")
        node.stop()
    finally:
        node.close()


@test()
def events_off_replays_nothing(tree):
    node = Member(base=tree.node.base + "/off", mount_options="events=off")
    try:
        node.start()
        a, b = node.mounts
        calls.put(a + "/f", b"1")
        calls.read(b + "/f")
        watcher = watched(b, b + "/f")
        calls.put(a + "/f", b"2")
        calls.put(a + "/g", b"2")
        watcher.quiet(SETTLES)
        expect_equal(watcher.seen, [], "events")
        node.stop()
    finally:
        node.close()


@test(limit=60)
def a_running_programs_file_reports_attrib(tree):
    """Opening it for writing answers ETXTBSY, to the replay as well: watchers
    are told in another way."""
    import shutil
    import subprocess
    node = Member(base=tree.node.base + "/program")
    try:
        node.start()
        a, b = node.mounts
        watcher = watched(b)
        with open(shutil.which("sleep"), "rb") as sleep, \
                open(a + "/program", "wb", opener=lambda path, flags: os.open(path, flags, 0o755)) as program:
            program.write(sleep.read())
        expect(watcher.until(lambda e: e.name == "program" and e.kind == "CLOSE_WRITE", ARRIVES),
               "the replay, which has it open for writing, does not end: %r" % watcher.seen)
        running = subprocess.Popen([b + "/program", "3600"])
        try:
            tap.wait_until(lambda: os.path.samefile("/proc/%d/exe" % running.pid, b + "/program"), 5, "its start")
            fd = os.open(a + "/program", os.O_WRONLY | os.O_APPEND)
            os.write(fd, b"more")
            os.close(fd)
            calls.put(a + "/next", b"v")
            expect(watcher.until(lambda e: e.name == "program" and e.kind == "ATTRIB", ARRIVES),
                   "no ATTRIB: %r" % watcher.seen)
            expect(watcher.until(lambda e: e.name == "next" and e.kind == "CLOSE_WRITE", ARRIVES),
                   "later events do not come: %r" % watcher.seen)
        finally:
            running.kill()
            running.wait()
        expect_equal(node.stop(), 0, "exit status")
    finally:
        node.close()


@test(limit=60, needs=["umount"])
def replay_keeps_no_descriptor_on_the_mount(tree):
    """It would make an ordinary umount fail as busy."""
    import subprocess
    node = Member(base=tree.node.base + "/busy")
    try:
        node.start()
        a, b = node.mounts
        os.mkdir(a + "/d")
        watcher = watched(b + "/d")
        for number in range(50):
            calls.put(a + "/d/f%d" % (number % 5), b"%d" % number)
        calls.put(a + "/d/last", b"v")
        watcher.until(lambda e: repr(e) == "CLOSE_WRITE last", ARRIVES)
        watcher.quiet(SETTLES)
        watcher.close()
        rig.need_root("umount")
        done = subprocess.run(["umount", b], stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        expect_equal((done.returncode, done.stdout), (0, b""), "umount")
        calls.put(a + "/d/f", b"v")
        expect_equal(calls.read(a + "/d/f"), b"v", "the other mount")
        expect_equal(node.stop(), 0, "exit status")
    finally:
        node.close()


# --- many operations ---

class Model:
    """Which names exist, and random operations on them."""

    def __init__(self, chance, root, folders):
        self.chance = chance
        self.root = root
        self.folders = folders
        self.files = {}  # (folder, name) -> True
        self.empties = set()  # (folder, name) of directories
        self.operations = []  # (kind, place, place or None)

    def path(self, place, root=None):
        return os.path.join(root or self.root, *place)

    def free(self):
        while True:
            place = (self.chance.choice(self.folders), "n%d" % self.chance.randrange(40))
            if place not in self.files and place not in self.empties:
                return place

    def step(self, root=None):
        kind = self.chance.choice(["create"] * 3 + ["change"] * 4 + ["append", "delete", "delete",
                                                                     "rename", "replace", "mkdir", "rmdir"])
        value = b"%d" % len(self.operations)
        if kind == "create":
            place = self.free()
            calls.put(self.path(place, root), value)
            self.files[place] = True
        elif kind in ("change", "append", "delete", "rename", "replace") and len(self.files) < 3:
            return
        elif kind in ("change", "append"):
            place = self.chance.choice(sorted(self.files))
            flags = os.O_WRONLY | (os.O_TRUNC if kind == "change" else os.O_APPEND)
            fd = os.open(self.path(place, root), flags)
            os.write(fd, value)
            os.close(fd)
        elif kind == "delete":
            place = self.chance.choice(sorted(self.files))
            os.unlink(self.path(place, root))
            del self.files[place]
        elif kind in ("rename", "replace"):
            place = self.chance.choice(sorted(self.files))
            to = self.free() if kind == "rename" else self.chance.choice(sorted(self.files))
            if to == place:
                return
            os.rename(self.path(place, root), self.path(to, root))
            del self.files[place]
            self.files[to] = True
            self.operations.append((kind, place, to))
            return
        elif kind == "mkdir":
            place = self.free()
            os.mkdir(self.path(place, root))
            self.empties.add(place)
        else:
            if not self.empties:
                return
            place = self.chance.choice(sorted(self.empties))
            os.rmdir(self.path(place, root))
            self.empties.discard(place)
        self.operations.append((kind, place, None))


STRUCTURE = {"create": "CREATE", "delete": "DELETE", "mkdir": "CREATE|ISDIR", "rmdir": "DELETE|ISDIR"}


def structure_of(operations, folder):
    """What must be seen of one folder, without the modifications, in order."""
    lines = []
    for kind, place, to in operations:
        if kind in ("rename", "replace"):
            if place[0] == folder:
                lines.append("MOVED_FROM " + place[1])
            if to[0] == folder:
                lines.append("MOVED_TO " + to[1])
        elif kind in STRUCTURE and place[0] == folder:
            lines.append("%s %s" % (STRUCTURE[kind], place[1]))
    return lines


def structure_seen(events, folder):
    return [repr(e) for e in events if e.watch == folder and
            any(k in e.kind for k in ("CREATE", "DELETE", "MOVED")) and "SELF" not in e.kind]


def names_after(lines):
    """The names that a program which follows the events believes to exist."""
    names = set()
    for line in lines:
        kind, name = line.split(" ", 1)
        if kind.startswith("CREATE") or kind == "MOVED_TO":
            names.add(name)
        else:
            names.discard(name)
    return names


def first_difference(seen, wanted):
    for number, (s, w) in enumerate(zip(seen, wanted)):
        if s != w:
            return "at %d: seen %r, wanted %r (before: %r)" % (
                number, seen[number:number + 6], wanted[number:number + 6], wanted[max(0, number - 4):number])
    return "seen %d, wanted %d; rest %r / %r" % (
        len(seen), len(wanted), seen[len(wanted):][:6], wanted[len(seen):][:6])


def modifications_in_order(events, operations, folder):
    """Every stretch of changes of one name between two structural events must
    show at least one OPEN MODIFY CLOSE_WRITE in whole, at most one for each
    change, and none where nothing changed.  A change right behind a creation
    may be part of it."""
    wanted = {}
    for kind, place, to in operations:
        touched = [place] + ([to] if to else [])
        for where in touched:
            if where[0] != folder:
                continue
            stretch = wanted.setdefault(where[1], [0])
            if kind in ("change", "append"):
                stretch[-1] += 1
            else:
                stretch.append(1 if kind == "create" else 0)
    seen, open_groups = {}, {}
    for event in events:
        if event.watch != folder or event.name == "fence":
            continue
        stretch = seen.setdefault(event.name, [0])
        group = open_groups.setdefault(event.name, [])
        if event.kind in CHANGED:
            group.append(event.kind)
            if event.kind == "CLOSE_WRITE":
                expect_equal(group, CHANGED, "one modification of %s" % event.name)
                stretch[-1] += 1
                group.clear()
        elif event.kind != "IGNORED":
            expect_equal(group, [], "an unfinished modification of %s before %s" % (event.name, event.kind))
            stretch.append(0)
    for name, counts in wanted.items():
        got = seen.get(name, [0])
        expect_equal(len(got), len(counts), "lives of " + name)
        for number, (most, have) in enumerate(zip(counts, got)):
            expect((have >= 1) == (most >= 1) and have <= most,
                   "%s, stretch %d: %d modifications seen, %d made" % (name, number, have, most))


def watch_folders(watcher, root, folders):
    for folder in folders:
        watcher.add(os.path.join(root, folder), folder)


@test(limit=150, plain=True)
def a_thousand_operations_are_seen_on_the_other_side_in_order_and_whole(tree):
    seed = tap.SEED
    tap.note("seed %d" % seed)
    a, b = tree.fresh("thousand")
    folders = ["d0", "d1", "d2"]
    for folder in folders:
        os.mkdir(os.path.join(a, folder))
    far, near = Watcher(), Watcher()
    watch_folders(far, b, folders)
    watch_folders(near, a, folders)
    model = Model(random.Random(seed), a, folders)
    while len(model.operations) < (1000 if tap.SOAK else 250):
        model.step()
        if len(model.operations) % 16 == 0:
            far.quiet(0)
            near.quiet(0)
    for folder in folders:
        os.mkdir(os.path.join(a, folder, "fence"))
    for folder in folders:
        far.until(lambda e: e.name == "fence" and e.watch == folder, ARRIVES)
        near.until(lambda e: e.name == "fence" and e.watch == folder, ARRIVES)

    def modifications_arrived():
        """They are paced, so the fence may overtake them."""
        far.quiet(0)
        for folder in folders:
            modifications_in_order(far.seen, model.operations, folder)
    end = tap.clock() + ARRIVES * tap.SLOW
    while tap.clock() < end:
        try:
            modifications_arrived()
            break
        except tap.Failure:
            time.sleep(0.05)
    far.quiet(SETTLES)
    near.quiet(SETTLES)
    for side, watcher in (("the other side", far), ("the own side", near)):
        expect(not any("OVERFLOW" in e.kind for e in watcher.seen), "the queue of %s ran over" % side)
        for folder in folders:
            seen = [l for l in structure_seen(watcher.seen, folder) if not l.endswith(" fence")]
            wanted = structure_of(model.operations, folder)
            expect(seen == wanted, "%s, %s (seed %d): %s" % (side, folder, seed, first_difference(seen, wanted)))
    for folder in folders:
        modifications_in_order(far.seen, model.operations, folder)
    # On its own side nothing is invented: as many opens as this process made.
    opened = {}
    for kind, place, to in model.operations:
        if kind in ("create", "change", "append"):
            opened[place] = opened.get(place, 0) + 1
    for kind in ("OPEN", "CLOSE_WRITE"):
        counts = {}
        for event in near.seen:
            if event.kind == kind and event.name != "fence":
                counts[(event.watch, event.name)] = counts.get((event.watch, event.name), 0) + 1
        expect_equal(counts, opened, "%s events on the own side (seed %d)" % (kind, seed))
    expect_equal([e for e in far.seen + near.seen if "ATTRIB" in e.kind and "SELF" not in e.kind], [], "ATTRIB")


@test(limit=150, plain=True)
def followers_on_both_sides_end_with_the_true_names(tree):
    """Operations come from both sides at once, on the same names: a program
    that keeps a list by following the events must end with the right list."""
    seed = tap.SEED
    tap.note("seed %d" % seed)
    a, b = tree.fresh("followers")
    folders = ["d0", "d1"]
    for folder in folders:
        os.mkdir(os.path.join(a, folder))
    watchers = {a: Watcher(), b: Watcher()}
    for root, watcher in watchers.items():
        watch_folders(watcher, root, folders)
    chance = random.Random(seed)
    model = Model(chance, a, folders)
    sides = []
    while len(model.operations) < (500 if tap.SOAK else 150):
        side, count = chance.choice((a, b)), len(model.operations)
        model.step(side)
        sides += [("A" if side == a else "B", *o[1:], o[0]) for o in model.operations[count:]]
        if len(model.operations) % 16 == 0:
            for watcher in watchers.values():
                watcher.quiet(0)
    def wrong_names():
        for root, watcher in watchers.items():
            watcher.quiet(0.05, limit=1)
            for folder in folders:
                wanted = set(os.listdir(os.path.join(root, folder)))
                believed = names_after(structure_seen(watcher.seen, folder))
                for name in believed ^ wanted:
                    return "%s/%s on %s: %s\ndone: %r\nseen: %r" % (
                        folder, name, "A" if root == a else "B",
                        "listed, but no event said so" if name in wanted else "followed, but it is not there",
                        [o for o in sides if (folder, name) in o[1:4]][-6:],
                        [e.kind for e in watcher.seen if e.watch == folder and e.name == name][-16:])
        return None
    end = tap.clock() + ARRIVES * tap.SLOW
    while wrong_names() and tap.clock() < end:
        time.sleep(0.05)
    expect(wrong_names() is None, "seed %d: %s" % (seed, wrong_names()))
    for root, watcher in watchers.items():
        watcher.quiet(SETTLES)
        expect(not any("OVERFLOW" in e.kind for e in watcher.seen), "the queue ran over")
        for folder in folders:
            # A replay that a change made here has overtaken may be left out:
            # the end of that name has been told.  Of a rename half is told then,
            # as what it is to the other name.  Nothing may be invented.
            seen = collections.Counter(structure_seen(watcher.seen, folder))
            wanted = collections.Counter(structure_of(model.operations, folder))
            extra, unseen = seen - wanted, wanted - seen
            for line in list(extra):
                kind, name = line.split(" ", 1)
                whole = {"DELETE": "MOVED_FROM ", "CREATE": "MOVED_TO "}.get(kind)
                extra[line] -= unseen[whole + name] if whole else 0
            extra = +extra
            expect(not extra, "invented in %s on %s (seed %d): %r" % (
                folder, "A" if root == a else "B", seed, dict(extra)))


@test(limit=90, plain=True)
def a_watcher_that_walks_new_directories_misses_nothing_it_can_see(tree):
    """As inotifywait -r does: a watch on each directory that appears, then a
    listing.  Together they must tell of every file."""
    a, b = tree.fresh("walk")
    watcher = Watcher()
    watcher.add(b, "")
    known = set()

    def take():
        watcher.quiet(0)
        events, watcher.seen = watcher.seen, []
        for event in events:
            if "CREATE|ISDIR" in event.kind:
                path = os.path.join(event.watch, event.name)
                watcher.add(os.path.join(b, path), path)
                known.update(os.path.join(path, n) for n in os.listdir(os.path.join(b, path)))
            elif event.kind == "CREATE":
                known.add(os.path.join(event.watch, event.name))
    made = set()
    for number in range(40):
        os.mkdir("%s/d%d" % (a, number))
        for name in ("x", "y"):
            calls.put("%s/d%d/%s" % (a, number, name), b"v")
            made.add("d%d/%s" % (number, name))
        take()

    def all_known():
        take()
        return made <= known
    tap.wait_until(all_known, ARRIVES, "every file known; missing: %r" % sorted(made - known)[:5])


@test(needs=("touch",))
def touch_raises_close_write_also_for_one_of_the_times(tree):
    a, b = tree.fresh("touch")
    for option in ("-m", "-a"):
        calls.put(a + "/f", b"1")
        with contextlib.closing(watched(b)) as watcher:
            collect(watcher, a)
            subprocess.run(["touch", option, a + "/f"], check=True)
            events = shown(collect(watcher, a), "directory")
            if getattr(tree.node, "kind", "keelfs") == "etcd":  # it stores no times, so nothing changes for other mounts
                expect_equal(events, [], "events for touch " + option)
            else:
                expect("CLOSE_WRITE f" in events, "no CLOSE_WRITE for touch " + option)


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
