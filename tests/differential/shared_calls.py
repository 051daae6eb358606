"""The sequences of `--processes`: random ones, the check of written ones, and simpler ones for the shrinker."""

import inspect

from actors import ON_DESCRIPTOR, ON_PATH, PROCESSES
from sequence import MOUNTS, call
from shared_file import EDITS

MODES = ("O_RDONLY",) * 3 + ("O_RDWR",) * 3 + ("O_WRONLY", "O_WRONLY|O_APPEND", "O_WRONLY|O_APPEND", "O_RDWR|O_APPEND")
WEIGHTS = {"open": 12, "close": 8, "write": 14, "pwrite": 18, "ftruncate": 6, "fallocate": 1, "pread": 20, "fstat": 6,
           "seek_end": 7, "fsync": 4, "cat": 3, "stat": 3, "truncate": 0.5}
ARGUMENTS = {"open": 2, "close": 1, "start": 1,
             **{name: len(inspect.signature(run).parameters) for name, run in ON_DESCRIPTOR.items()},
             **{name: len(inspect.signature(run).parameters) - 1 for name, run in ON_PATH.items()}}
SLOTS = 6


def is_valid(c):
    process, _, part = c.mount.partition(".")
    return ARGUMENTS.get(c.operation) == len(c.arguments) and \
        (c.mount in MOUNTS if c.operation == "start" else process in PROCESSES and part in ("", "thread", "child"))


def generate(chance, episode, length, replacements=True):
    """Yields the calls of one episode. Half of the episodes never empty the file, and half have a process that only reads."""
    processes = chance.sample(episode.judge.actors.names, min(chance.choice((2, 3, 3, 4)), len(episode.judge.actors.names)))
    empties = replacements and chance.random() < 0.5
    reader = processes[0] if chance.random() < 0.5 else None
    scale = chance.choices((10, 5000, 60_000), (85, 12, 3))[0]
    yield call(chance.choice(MOUNTS), "start", chance.choice((0, scale, 4 * scale, 4 * scale)))
    while len(episode.calls) < length:
        operation = chance.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        slot = f"@{chance.randint(1, SLOTS)}"
        owned = operation not in ON_PATH and slot in episode.descriptors
        process = episode.descriptors[slot].process if owned else chance.choice(processes)
        actor = process + chance.choices(("", ".thread", ".child"), (76, 20, 4))[0]
        size, fill = chance.randint(1, scale), chance.randrange(1000)
        offset = chance.choice((0, episode.size(process), *(chance.randint(0, episode.size(process) + scale // 2),) * 3))
        new_size = 0 if empties and chance.random() < 0.4 else max(1, offset)
        mode = "O_RDONLY" if process == reader else chance.choice(MODES)
        if process == reader and operation in EDITS:
            operation = "pread"
        if mode != "O_RDONLY":
            mode += "|O_TRUNC" * (empties and chance.random() < 0.3) + "|O_SYNC" * (chance.random() < 0.05)
        arguments = {"open": (slot, mode), "write": (slot, size, fill), "pwrite": (slot, size, fill, offset),
                     "ftruncate": (slot, new_size), "fallocate": (slot, offset, size), "cat": (), "stat": (),
                     "pread": (slot, chance.choice((size, size, 10 * scale)), offset), "truncate": (new_size,)}
        yield call(actor, operation, *arguments.get(operation, (slot,)))


def simpler(calls):
    """Yields sequences of the same length that are easier to read."""
    used = {c.mount.partition(".")[0] for c in calls}
    for old in PROCESSES[2:]:
        for new in [name for name in PROCESSES[:2] if name not in used][:1]:
            yield [c._replace(mount=new + c.mount[len(old):]) if c.mount.partition(".")[0] == old else c for c in calls]
    for i, c in enumerate(calls):
        variants = [c._replace(mount="leader" if c.operation == "start" else c.mount.partition(".")[0])]
        if c.operation == "open":
            words = c.arguments[1].split("|")
            variants += [c._replace(arguments=(c.arguments[0], "|".join(w for w in words if w != gone))) for gone in words[1:]]
        for variant in variants:
            yield [*calls[:i], variant, *calls[i + 1:]]
