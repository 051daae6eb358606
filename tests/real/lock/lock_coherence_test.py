#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_coherence" tier=ci seconds=600
"""Processes on two mounts take turns under a lock, and keep their descriptors open in between. Every random call must
give the result that it gives on a local disk. SEEDS=FIRST-LAST selects other seeds."""

import contextlib
import os
import random

from harness import rig, tap
from harness.calls import put
from harness.mapper import Program, has_shared_mappings
from harness.member import Member
from harness.tap import expect_equal, test

# After an unpublished truncation, SEEK_END races with inotify replays (docs/reference/LIMITS.md).
SEEK = "os.fsync(f), os.lseek(f, 0, os.SEEK_END)"
READS = ("os.pread(f, {size}, 0)", "os.fstat(f).st_size", SEEK, "os.stat(name).st_size",
         "open(name, 'rb').read()", "os.pread(f, 1, 0), os.pread(f, {size}, {at})")
WRITES = ("os.pwrite(f, {data}, {at})", "os.pwrite(f, {data}, 0)", "os.ftruncate(f, {at})", "os.ftruncate(f, 0)",
          "os.fsync(f)", "os.posix_fallocate(f, {at}, {size})", "calls.put(name, {data})")
CALLS = {os.O_RDONLY: READS, os.O_WRONLY: WRITES, os.O_WRONLY | os.O_APPEND: WRITES,
         os.O_RDWR: READS + WRITES + ("os.pread(f, {size}, {at})",) * 3, os.O_RDWR | os.O_APPEND: READS + WRITES}
PROCESSES = 4
REGRESSIONS = (227, 307, 318, 480)  # edits after an append to an outdated value


def script(seed):
    """Yields pairs of a process and its next statement."""
    chance, opened = random.Random(seed), [[] for _ in range(PROCESSES)]
    lock = chance.choice(["fcntl.flock", "fcntl.lockf"])

    def open_one(who):
        opened[who].append(chance.choice([os.O_RDWR] * 3 + list(CALLS)))
        return who, "fds.append(os.open(name, %d))" % (opened[who][-1] | os.O_CREAT)

    for who in range(PROCESSES):
        yield who, "name, fds = 'f%d', []" % seed
        if chance.random() < 0.5 and has_shared_mappings():
            yield who, "m = shared(); m[0]"  # makes the processes of a mount share their write buffers
    for _ in range(16):
        while chance.random() < 0.4:
            yield open_one(chance.randrange(PROCESSES))
        who = chance.randrange(PROCESSES)
        yield who, lock + "(lock, fcntl.LOCK_EX)"
        for _ in range(chance.randint(1, 4)):
            if not opened[who] or chance.random() < 0.1:
                yield open_one(who)
            index, size = chance.randrange(len(opened[who])), chance.randint(1, 12)
            call = chance.choice(CALLS[opened[who][index]])
            yield who, "f = fds[%d]" % index
            yield who, call.format(size=size, at=chance.randrange(12), data=bytes([chance.randint(97, 122)]) * size)
            if chance.random() < 0.1:
                opened[who].pop(index)
                yield who, "os.close(fds.pop(%d))" % index
        yield who, lock + "(lock, fcntl.LOCK_UN)"


def results(steps, directories):
    with contextlib.ExitStack() as stack:
        programs = [stack.enter_context(Program("memory%d" % (who % 2))) for who in range(PROCESSES)]
        for who, p in enumerate(programs):
            p("os.chdir(%r); lock = os.open('lock', os.O_RDWR)" % directories[who % 2])
        return [programs[who].attempt(statement) for who, statement in steps]


@test(limit=900)
def each_holder_sees_what_a_local_disk_shows(base):
    first, last = map(int, os.environ.get("SEEDS", "1-50").split("-"))
    with Member(base=base, mount_options=rig.PATIENT + ",publish_idle=0") as node:
        for directory in (base, node.mounts[0]):
            for name in ("lock", "memory0", "memory1"):
                put(directory + "/" + name, b".")
        for seed in [*range(first, last + 1), *REGRESSIONS]:
            steps = list(script(seed))
            for at, (got, expected) in enumerate(zip(results(steps, node.mounts), results(steps, [base] * 2))):
                if got != expected:
                    print("".join("# %d: %s\n" % step for step in steps[:at + 1]), end="")
                expect_equal(got, expected, "seed %d" % seed)


@test(limit=60)
def a_second_creator_keeps_the_attributes_that_it_has_set(base):
    with Member(base=base, mount_options=rig.PATIENT + ",publish_idle=0") as node:
        a, b = (root + "/f" for root in node.mounts)
        with open(a, "a") as second, open(b, "a") as first:
            os.setxattr(first.fileno(), "user.first", b"1")
            os.setxattr(second.fileno(), "user.second", b"2")
            os.fchmod(second.fileno(), 0o600)
        expect_equal([os.getxattr(b, name) for name in ("user.first", "user.second")], [b"1", b"2"])
        expect_equal(os.stat(b).st_mode & 0o777, 0o600)


@test(limit=60)
def a_creator_that_may_not_use_the_winners_file_gets_no_lock(base):
    """With a lock on its own empty file, SQLite would remove the winner's WAL."""
    rig.need_root("another user")
    os.chmod(base, 0o755)
    with Member(base=base, mount_options=rig.PATIENT + ",publish_idle=0,allow_other") as node:
        a, b = (root + "/d" for root in node.mounts)
        os.mkdir(a)
        os.chmod(a, 0o777)
        with Program(a) as loser:
            loser("os.chdir(path); os.setgid(1234); os.setuid(1234); fd = os.open('f', os.O_RDWR | os.O_CREAT, 0o644)")
            os.close(os.open(b + "/f", os.O_RDWR | os.O_CREAT, 0o644))
            expect_equal([loser.attempt("fcntl.%s(fd, fcntl.LOCK_SH)" % call) for call in ("lockf", "flock")], ["EIO"] * 2)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
