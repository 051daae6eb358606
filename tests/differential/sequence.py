"""Calls and their text form: `MOUNT[:UID] OPERATION ARGUMENT...`, one a line."""

import collections
import inspect

from operations import OPERATIONS

MOUNTS = ("leader", "follower", "remote")
API = "api"
TEMPORARY_NAMES = ("a~", "b.tmp")  # with keys=plain
ASPECTS = ("results", "attributes", "times", "events")
# Operations that are not system calls on one mount, with their numbers of arguments.
SPECIAL = {"put": 3, "delete": 1, "barrier": 0, "reads": 0, "watch": 1, "tree": 0}

Call = collections.namedtuple("Call", "mount user operation arguments")
# kind: starts with the aspect, and stays the same while a sequence is shrunk.
Difference = collections.namedtuple("Difference", "kind detail")


def call(mount, operation, *arguments, user=0):
    return Call(mount, user, operation, tuple(map(str, arguments)))


def line(c):
    return " ".join([f"{c.mount}:{c.user}" if c.user else c.mount, c.operation, *c.arguments])


def is_valid(c):
    name = c.operation
    count = len(inspect.signature(OPERATIONS[name].run).parameters) - 1 if name in OPERATIONS else SPECIAL.get(name)
    return count == len(c.arguments) and c.mount in ((API,) if name in ("put", "delete", "barrier", "reads") else MOUNTS)


def parse(text, first=1, is_valid=is_valid):
    calls = []
    for number, row in enumerate(text.splitlines(), first):
        words = row.split("#")[0].split()
        if not words:
            continue
        mount, _, user = words[0].partition(":")
        if len(words) < 2 or not (user or "0").isdigit():
            raise ValueError(f"line {number} is not `MOUNT[:UID] OPERATION ARGUMENT...`: {row}")
        calls.append(call(mount, *words[1:], user=int(user or 0)))
        if not is_valid(calls[-1]):
            raise ValueError(f"line {number} has an unknown operation, the wrong mount or the wrong number of arguments: {row}")
    return calls


def parse_all(text, is_valid=is_valid):
    """Sequences that are separated by empty lines."""
    sequences, first = [], 1
    for block in text.split("\n\n"):
        sequences.append(parse(block, first, is_valid))
        first += block.count("\n") + 2
    return [calls for calls in sequences if calls]
