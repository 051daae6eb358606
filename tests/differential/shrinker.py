"""Shortens a failing sequence while it still shows the same kind of difference."""

import time

from sequence import API

SIZE_AT = {"save": 2, "write": 1, "pwrite": 1, "mwrite": 1, "put": 1, "truncate": 1}
TRIALS = 5
# Most calls of these groups do not matter, so each group is first removed as a whole.
GROUPS = ({"cat", "readdir", "readlink", "access", "getxattr", "listxattr", "read", "pread", "sendfile", "mmap", "lseek",
           "flock", "ofd_lock", "ofd_test", "posix_lock", "tree"}, {"stat", "lstat"}, {"watch", "barrier"},
          {"chmod", "chown", "utimens", "setxattr", "removexattr", "symlink", "mknod"}, {"open"})


def simpler(calls):
    """Yields sequences of the same length that are easier to read."""
    for mount in "remote", "follower":
        yield [c._replace(mount="leader") if c.mount == mount else c for c in calls]
    for i, c in enumerate(calls):
        variants = [c._replace(user=0)] + ([] if c.mount == API else [c._replace(mount="leader")])
        if c.operation in SIZE_AT and int(c.arguments[SIZE_AT[c.operation]]) > 100:
            at = SIZE_AT[c.operation]
            variants.append(c._replace(arguments=(*c.arguments[:at], "1", *c.arguments[at + 1:])))
        if c.operation == "open":
            words = c.arguments[2].split("|")
            variants += [c._replace(arguments=(*c.arguments[:2], "|".join(w for w in words if w != gone), c.arguments[3]))
                         for gone in words[1:]]
        for variant in variants:
            yield [*calls[:i], variant, *calls[i + 1:]]


def shrink(judge, episode, kind, seconds, simpler=simpler):
    """Returns (calls, detail, in how many of TRIALS runs they fail). A race gets several attempts for each step."""
    deadline = time.monotonic() + seconds
    detail, length = episode.differences[kind]
    calls = episode.calls[:length]

    def fails(candidate):
        nonlocal calls, detail
        run = judge.run(lambda _: candidate)
        if kind in run.differences:
            detail, length = run.differences[kind]
            calls = run.calls[:length]
        return kind in run.differences

    def accepts(candidate):
        return any(time.monotonic() < deadline and fails(candidate) for _ in range(attempts))

    attempts = 1
    if not accepts([c for i, c in enumerate(calls[:-1]) if i not in episode.failed] + calls[-1:]) and not accepts(calls):
        attempts = 4
    for group in GROUPS:
        rest = [c for c in calls[:-1] if c.operation not in group] + calls[-1:]
        if rest != calls:
            accepts(rest)
    before = None
    while before != calls and time.monotonic() < deadline:
        before, chunk = calls, max(1, len(calls) // 2)
        while chunk:
            end = len(calls)
            while end > 0:
                if end < len(calls) or kind.startswith("events"):  # otherwise the last call shows the difference
                    accepts(calls[:max(0, end - chunk)] + calls[end:])
                end = min(end - chunk, len(calls))
            chunk //= 2
        while any(candidate != calls and accepts(candidate) for candidate in simpler(calls)):
            pass
    return calls, detail, sum(kind in judge.run(lambda _: calls).differences for _ in range(TRIALS))
