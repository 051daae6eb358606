#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "differential self-check" tier=soak seconds=600 kind=slow
# test: "differential manual" tier=ci seconds=30 kind=tree args="allowed"
"""The differential test finds no difference between two local directories, and finds and shrinks planted ones."""

import errno
import functools
import os
import re
import shutil

import actors
import allowed
import differential
import operations
import sequence
import shared_calls
import shared_file
import shrinker
import subjects
from episode import Judge
from harness import tap
from harness.tap import expect, expect_equal, test
from operations import Failed, Side

HERE = os.path.dirname(os.path.abspath(__file__))
PLANTED_SEED = 1  # fixed even in the soak: the shrunk length depends on the first example


class Planted(subjects.Directory):
    """A local directory whose follower makes one operation through fault(side, call)."""

    def __init__(self, operation, fault):
        super().__init__()
        self.operation, self.fault = operation, fault

    def side(self, mount, name):
        side = super().side(mount, name)
        side.run = lambda c: (self.fault if (mount, c.operation) == ("follower", self.operation) else Side.run)(side, c)
        return side


def then(action):
    """Returns a fault that runs action(side, arguments) after each successful call."""
    def fault(side, c):
        result = Side.run(side, c)
        if not isinstance(result, Failed):
            action(side, c.arguments)
        return result
    return fault


def expect_found(operation, fault, kind, longest):
    judge = Judge(subjects.Directory(), Planted(operation, fault), [kind.split(":")[0]])
    judge.patience = 0  # local events are queued before the call returns
    for episode in differential.random_episodes(judge, PLANTED_SEED, 100_000):
        for found in episode.differences:
            if re.match(kind, found):
                calls, _, failures = shrinker.shrink(judge, episode, found, 3600)
                text = "\n".join(map(sequence.line, calls))
                expect(len(calls) <= longest and failures == shrinker.TRIALS, f"badly shrunk:\n{text}")
                expect(found in judge.run(lambda _: sequence.parse(text)).differences, f"the replay passes:\n{text}")
                return
    raise tap.Failure(f"no difference like {kind!r} was found")


@test(limit=120)
def two_local_directories_agree_and_every_operation_succeeds():
    judge, succeeded = Judge(subjects.Directory(), subjects.Directory(), sequence.ASPECTS), set()
    wanted, calls = {*operations.OPERATIONS, *sequence.SPECIAL}, 0
    for episode in differential.random_episodes(judge, tap.SEED, 80_000):
        expect_equal(episode.differences, {}, "differences")
        expect(not episode.diverged, "an episode ended early")
        succeeded |= {c.operation for i, c in enumerate(episode.calls) if i not in episode.failed}
        calls += len(episode.calls)
        if calls >= 8000 and wanted <= succeeded:  # some seeds need longer for the rarest operation
            break
    expect_equal(wanted - succeeded, set(), "operations left out")


@test(limit=60)
def a_seed_gives_the_same_calls():
    judge = Judge(subjects.Directory(), subjects.Directory(), sequence.ASPECTS)
    first, second = ([e.calls for e in differential.random_episodes(judge, tap.SEED, 500)] for _ in range(2))
    expect_equal(second, first, "calls")


@test(limit=120)
def a_wrong_error_is_found():
    def fault(side, c):
        result = Side.run(side, c)
        return Failed(errno.errorcode[errno.EEXIST]) if result == Failed("ENOTEMPTY") else result
    expect_found("rmdir", fault, "results: rmdir: EEXIST instead of ENOTEMPTY", 6)


@test(limit=120)
def wrong_bytes_are_found():
    expect_found("save", lambda side, c: Side.run(side, c._replace(arguments=(*c.arguments[:3], "1000"))),
                 "results: cat: wrong answer", 6)


@test(limit=120)
def a_wrong_mode_is_found():
    expect_found("mkdir", then(lambda side, a: os.chmod(side.path(a[0]), 0o750)), "attributes: st_mode of a directory", 6)


@test(limit=120)
def a_file_that_changes_its_identity_is_found():
    def replace(side, arguments):
        path = side.path(arguments[0])
        if os.path.isfile(path) and not os.path.islink(path):
            with open(path, "rb") as old, open(path + "~", "wb") as new:
                new.write(old.read())
            os.rename(path + "~", path)
    expect_found("save", then(replace), "attributes: st_ino of a file changed", 7)


@test(limit=120)
def a_rename_that_moves_mtime_is_found():
    expect_found("rename", then(lambda side, a: os.utime(side.path(a[1].split("/..")[0]), follow_symlinks=False)
                                if os.path.lexists(side.path(a[1].split("/..")[0])) else None),
                 "times: mtime of a file moved after rename", 7)


@test(limit=120)
def a_write_that_keeps_mtime_is_found():
    def fault(side, c):
        before = os.fstat(side.fds[c.arguments[0]])
        return then(lambda _, a: os.utime(side.fds[a[0]], ns=(before.st_atime_ns, before.st_mtime_ns)))(side, c)
    expect_found("write", fault, "times: mtime of a file did not move", 7)


@test(limit=120)
def a_missing_close_write_is_found():
    def fault(side, c):
        path = side.path(c.arguments[0])
        return os.utime(path) if os.path.isfile(path) and not c.user else Side.run(side, c)
    expect_found("touch", fault, "events: no CLOSE_WRITE", 7)


@test(limit=120)
def a_close_write_before_the_close_is_found():
    """The fault raises it at each commit, so the sets of events are the same on both sides."""
    subject = Planted("fsync", then(lambda side, _: os.close(os.open(side.path("a"), os.O_WRONLY))))
    judge = Judge(subjects.Directory(), subject, ["events"])
    judge.patience = 0
    episode = judge.run(lambda _: sequence.parse("""
        leader watch .
        api reads
        follower save a O_CREAT 5 1
        follower open @1 a O_WRONLY 666
        follower write @1 9 2"""))
    expect_equal(list(episode.differences), ["events: a watcher reads contents at CLOSE_WRITE that no writer has closed"])


@test(limit=120)
def a_link_that_copies_and_a_lost_mapped_write_are_found():
    def copy(side, c):
        shutil.copy2(f"/proc/self/fd/{side.fds[c.arguments[0]]}", side.path(c.arguments[1]))
    for subject in Planted("link", copy), Planted("mwrite", lambda _, c: int(c.arguments[1])):
        episode = Judge(subjects.Directory(), subject, ["results"]).run(lambda _: sequence.parse("""
            follower open @1 . O_RDWR|O_TMPFILE 666
            follower write @1 9 1
            follower link @1 a 0
            follower mwrite @1 3 20 0 KEPT
            leader cat a"""))
        expect_equal(list(episode.differences), ["results: cat: wrong answer"])


@test(limit=120)
def a_move_that_arrives_as_a_creation_is_found():
    def fault(side, c):
        old, new = map(side.path, c.arguments[:2])
        if c.user or os.path.islink(old) or not os.path.isfile(old) or os.path.lexists(new) or c.arguments[2] != "0" or \
                new.endswith("/") or not os.path.isdir(os.path.dirname(new)):
            return Side.run(side, c)
        os.link(old, new)
        return os.unlink(old)
    expect_found("rename", fault, "events: (CREATE instead of MOVED_TO|DELETE instead of MOVED_FROM)", 7)


def shared_file_episodes(subject, calls, **more):
    judge = shared_file.Judge(subjects.Directory(), subject, actors.Actors(namespaces=False))
    return judge, differential.random_episodes(judge, PLANTED_SEED, calls, functools.partial(shared_calls.generate, **more))


@test(limit=120)
def a_local_disk_is_one_working_copy_but_its_readers_see_mixed_values():
    _, episodes = shared_file_episodes(subjects.Directory(), 4000, replacements=False)
    expect_equal({kind for e in episodes for kind in e.differences}, {"results: pread by a reader: not one committed value"})


@test(limit=120)
def a_replacement_that_is_not_private_is_found():
    judge, episodes = shared_file_episodes(subjects.Directory(), 3000)
    kind = "results: the store has a replacement after open"
    calls, _, _ = shrinker.shrink(judge, next(e for e in episodes if kind in e.differences), kind, 3600, shared_calls.simpler)
    expect_equal([c.operation for c in calls], ["start", "open"])


@test()
def the_manual_shows_the_allowed_differences():
    with open(os.path.join(HERE, "../../docs/reference/FILESYSTEM.md")) as f:
        expect(f"\n\n{allowed.markdown()}\n" in f.read(), "FILESYSTEM.md lacks this table:\n" + allowed.markdown())
    expect(len(allowed.markdown().encode()) <= 2000, "the table is no longer short")


@test()
def the_code_names_every_allowed_difference_and_no_other():
    named = set()
    for name in set(os.listdir(HERE)) - {"allowed.py"}:
        if name.endswith(".py"):
            with open(os.path.join(HERE, name)) as f:
                named.update(*(ids.split(", ") for ids in re.findall(r"# allowed: ([a-z-]+(?:, [a-z-]+)*)", f.read())))
    expect_equal(named, set(allowed.TABLE), "ids in comments")


class NoServers:
    plain = None
    ensure = unhang = after = close = staticmethod(str)
    arguments = staticmethod(tuple)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: NoServers())
