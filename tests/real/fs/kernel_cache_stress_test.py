#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real kernel_cache_stress" tier=ci seconds=1300
"""One process changes names that the kernel has cached, through any mount or the API, while others look at them.

The state of each subject is a function of its version. What a process sees must be the state of a version between the
last one acknowledged before its call and the last one begun before the call's end."""

import contextlib
import errno
import mmap
import os
import random
import re
import stat
import time

from harness import cached, calls, remote, rig, tap
from harness.tap import expect, expect_equal, test

NOBODY = 65534
CHECKERS = 2
NOOPEN = "noopen,consistency=linearizable"


def outcome(call, *arguments):
    try:
        return call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]


def size_of(path):
    return os.lstat(path).st_size


def type_of(path):
    return stat.S_IFMT(os.lstat(path).st_mode)


def reach(path):
    """Needs no attributes, so only the name's lease matters."""
    os.close(os.open(path, os.O_PATH | os.O_NOFOLLOW))
    return "found"


def value(version):
    return (b"%d " % version * 300)[:20 + version % 251]


def found_if(condition):
    return "found" if condition else "ENOENT"


class Subject:
    """Lives in the directory `at`. change() makes a version, and 0 creates it; looks() lists (call, name, expected)."""

    def __init__(self):
        self.at = "top/" + type(self).__name__


class Rewritten(Subject):
    def change(self, version, root, api, rng):
        if rng.random() < 0.5:
            api.put(self.at + "/f", value(version))
        else:
            calls.put(f"{root}/{self.at}/f", value(version))

    def looks(self, version):
        return [(size_of, "f", len(value(version))), (calls.read, "f", value(version))]


class Replaced(Rewritten):
    def change(self, version, root, api, rng):
        calls.put(f"{root}/{self.at}/new", value(version))
        os.rename(f"{root}/{self.at}/new", f"{root}/{self.at}/f")


class Relinked(Subject):
    def change(self, version, root, api, rng):
        os.symlink(value(version), f"{root}/{self.at}/new")
        os.rename(f"{root}/{self.at}/new", f"{root}/{self.at}/f")

    def looks(self, version):
        return [(size_of, "f", len(value(version))), (os.readlink, "f", value(version).decode())]


class Removed(Subject):
    def change(self, version, root, api, rng):
        key = self.at + "/f"
        if version % 2 == 0:
            self.lease = api.call("lease/grant", TTL=3600)["ID"]
            api.put(key, b"", lease=self.lease)
            return
        rng.choice([lambda: os.unlink(f"{root}/{key}"), lambda: api.delete(key), lambda: api.delete(self.at + "/e", key + "g"),
                    lambda: api.call("lease/revoke", ID=self.lease)])()

    def looks(self, version):
        return [(reach, "f", found_if(version % 2 == 0))]


class Chmodded(Subject):
    def change(self, version, root, api, rng):
        if version == 0:
            calls.put(f"{root}/{self.at}/f", b"")
        os.chmod(f"{root}/{self.at}/f", version % 0o777)

    def looks(self, version):
        return [(lambda path: stat.S_IMODE(os.stat(path).st_mode), "f", version % 0o777)]


class Renamed(Subject):
    inside = ""

    def change(self, version, root, api, rng):
        new = f"{root}/{self.at}/{version % 3}"
        if version > 0:
            os.rename(f"{root}/{self.at}/{(version - 1) % 3}", new)
            return
        if self.inside:
            os.mkdir(new)
        calls.put(new + self.inside, b"")

    def looks(self, version):
        return [(reach, f"{n}{self.inside}", found_if(version % 3 == n)) for n in range(3)]


class RenamedDirectory(Renamed):
    inside = "/f"


class Exchanged(Subject):
    def change(self, version, root, api, rng):
        if version > 0:
            calls.rename2(f"{root}/{self.at}/0", f"{root}/{self.at}/1", 2)
            return
        for n in range(2):
            calls.put(f"{root}/{self.at}/{n}", b"x" * n)

    def looks(self, version):
        return [(size_of, str(n), (n + version) % 2) for n in range(2)]


class Implicit(Subject):
    """Two keys come and go one by one, and the directories with the first and the last."""

    def change(self, version, root, api, rng):
        key = f"{self.at}/d/e/{version % 2}"
        api.put(key, b"") if version % 4 < 2 else api.delete(key)

    def looks(self, version):
        return [(type_of, name, stat.S_IFDIR if version % 4 < 3 else "ENOENT") for name in ("d", "d/e")] + [
            (type_of, "d/e/1", stat.S_IFREG if version % 4 in (1, 2) else "ENOENT")]


class Shadowed(Subject):
    """A key below a file's name turns the name into a directory."""

    def change(self, version, root, api, rng):
        if version == 0:
            api.put(self.at + "/f", b"")
        else:
            api.put(self.at + "/f/key", b"") if version % 2 else api.delete(self.at + "/f/key")

    def looks(self, version):
        return [(type_of, "f", stat.S_IFDIR if version % 2 else stat.S_IFREG)]


class Closed(Subject):
    def change(self, version, root, api, rng):
        if version == 0:
            calls.put(f"{root}/{self.at}/f", b"")
        os.chmod(f"{root}/{self.at}", 0o700 if version % 2 else 0o755)

    def looks(self, version):
        return [(reach, "f", "EACCES" if version % 2 else "found")]


class Unreadable(Subject):
    def change(self, version, root, api, rng):
        if version == 0:
            calls.put(f"{root}/{self.at}/f", b"secret")
        os.chmod(f"{root}/{self.at}/f", 0o600 if version % 2 else 0o644)

    def looks(self, version):
        return [(calls.read, "f", "EACCES" if version % 2 else b"secret")]


class Listed(Subject):
    """A file or a directory comes and goes, and each change gives its parent a new time."""

    def __init__(self):
        super().__init__()
        self.began_ns = memoryview(mmap.mmap(-1, 8 << 20)).cast("q")

    def change(self, version, root, api, rng):
        self.began_ns[version] = time.time_ns()
        key = self.at + ("/f", "/f/", "/f/implicit/key")[version // 2 % 3]
        api.delete(key) if version % 2 else api.put(key, b"")

    def version_of_time(self, path):
        mtime_ns, version = os.stat(path).st_mtime_ns, -1
        while 0 < self.began_ns[version + 1] <= mtime_ns:
            version += 1
        return version

    def looks(self, version):
        return [(os.listdir, "", [] if version % 2 else ["f"]), (self.version_of_time, "", version)]


@contextlib.contextmanager
def as_nobody():
    os.seteuid(NOBODY)
    try:
        yield
    finally:
        os.seteuid(0)


class Stress:
    def __init__(self, writers, apis, noopen=(), remote_noopen=()):
        """With noopen mounts, only those are checked."""
        self.writers, self.apis = writers, apis
        self.leasing = list(noopen or writers)
        self.roots = self.leasing + list(remote_noopen)
        self.subjects = [kind() for kind in (Rewritten, Replaced, Relinked, Removed, Chmodded, Renamed, Exchanged,
                                             Implicit, Shadowed, Closed)]
        if noopen:
            self.subjects += [Unreadable(), Listed()]
        if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 14):  # see guarantee R3
            self.subjects.append(RenamedDirectory())
        # Shared between the processes: the versions begun, those acknowledged, and the subject in focus (-1: stop).
        shared = memoryview(mmap.mmap(-1, 8 * (2 * len(self.subjects) + 1))).cast("q")
        self.begun, self.done, self.focus = shared[:len(self.subjects)], shared[len(self.subjects):-1], shared[-1:]

    def check(self, number, root):
        subject = self.subjects[number]
        for index, (call, name, _) in enumerate(subject.looks(0)):
            first = self.done[number]
            seen = outcome(call, f"{root}/{subject.at}/{name}")
            allowed = [subject.looks(v)[index][2] for v in range(first, self.begun[number] + 1)]
            expect(seen in allowed, f"stale or wrong: {root}/{subject.at}/{name} gave {tap.short(seen, 60)}; "
                   f"from version {first} on it is {tap.short(allowed, 200)}")

    def checker(self, seed):
        rng = random.Random(seed)
        try:
            with as_nobody():
                while (number := self.focus[0]) >= 0:
                    self.check(number if rng.random() < 0.8 else rng.randrange(len(self.subjects)), rng.choice(self.roots))
        finally:
            self.focus[0] = -1

    def step(self, rng):
        number = rng.randrange(len(self.subjects))
        if self.focus[0] >= 0:
            self.focus[0] = number
        with as_nobody():
            for root in self.roots * 3:
                self.check(number, root)
        self.begun[number] += 1
        self.subjects[number].change(self.begun[number], rng.choice(self.writers), rng.choice(self.apis), rng)
        self.done[number] += 1
        with as_nobody():
            for root in rng.sample(self.roots, len(self.roots)):
                self.check(number, root)

    def changer(self, changes):
        """Continues until every mount has really revoked leases."""
        rng = random.Random(tap.SEED)
        try:
            while self.focus[0] >= 0 and (sum(self.done) < changes or min(self.figure("cache_revocations_total")) < changes / 4):
                expect(sum(self.done) < 20 * changes, "leases are not in use: %s" % self.figure("cache_revocations_total"))
                for _ in range(50):
                    self.step(rng)
        finally:
            self.focus[0] = -1

    def figure(self, name):
        return [cached.figures(root)[name] for root in self.leasing]

    def run(self, changes):
        for subject in self.subjects:
            os.makedirs(f"{self.writers[0]}/{subject.at}")
            subject.change(0, self.writers[0], self.apis[0], random.Random(0))
        # They are siblings, because a writer's descendants see its unpublished writes.
        failed = calls.join(calls.in_child(self.changer, changes),
                            *[calls.in_child(self.checker, tap.SEED + n) for n in range(CHECKERS)])
        tap.note("%d changes; for each mount %s grants, %s revocations, %s waits for an expiry" % (
            sum(self.done), *(self.figure(f"cache_{name}_total") for name in ("grants", "revocations", "timeouts"))))
        expect_equal(failed, 0, "processes that failed (see stderr)")


def changes(short, long):
    return int(os.environ.get("CHANGES", long if tap.SOAK else short))


@test(limit=600)
def a_single_member_is_never_stale(base):
    os.chmod(base, 0o755)
    with cached.single(base) as node:
        Stress(node.mounts, [node.api]).run(changes(200, 10000))


@test(limit=600)
def three_members_are_never_stale(base):
    os.chmod(base, 0o755)
    with cached.three(base) as group:
        Stress(group.roots(), [m.api for m in group.members]).run(changes(100, 5000))


@test(limit=600)
def noopen_mounts_of_three_members_are_never_stale(base):
    """A member's only mount, a member's second mount, and a remote mount."""
    os.chmod(base, 0o755)
    group = cached.three(base)
    only, both, plain = group.members
    second = both.base + "/second"
    os.mkdir(second)
    both.mounts.append(second)
    for member, options in ((only, NOOPEN), (both, "noopen=linearizable:" + second)):
        member.set_flag("--mount-options", member.flag("--mount-options") + "," + options)
    far = remote.Remote(base, "127.0.0.1:%d" % plain.api.port, "far", NOOPEN + "," + rig.PATIENT)
    with group, contextlib.closing(far):
        far.start()
        Stress([both.root, plain.root], [m.api for m in group.members], [only.root, second],
               [far.root]).run(changes(100, 5000))


if __name__ == "__main__":
    os.umask(0o022)
    tap.main(__doc__, lambda options: rig.NoNode())
