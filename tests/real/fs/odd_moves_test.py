#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real odd_moves" tier=ci seconds=600
"""Moves that no rename makes: between nested names, of markers alone, of prefixes that are no directories, and with
any `along`. A mount survives them, shows the store's keys, and renames nothing that they did not name."""

import contextlib
import io
import os
import random

from harness import calls, h2, remote, rig, tap
from harness.h2 import bytes_field as field
from harness.inotify import Watcher
from harness.member import standalone
from harness.tap import expect, expect_equal, expect_rate, test

NAMES = (b"a", b"ab", b"b")
PREFIX, KEEP_TARGET, EXCHANGE, WHOLE, ALONG = 3, 4, 5, 6, 7


def move(source, target, numbers):
    """A RequestOp; numbers: the small numeric fields of the move."""
    body = field(1, source) + field(2, target) + b"".join(bytes([n << 3, value]) for n, value in numbers.items())
    return b"\xca\x3e" + field(1, body)[1:]  # field 1001


def put(key, value):
    return field(2, field(1, key) + field(2, value))


def fields(message):
    """(number, value) of each field."""
    data = io.BytesIO(message)

    def varint():
        byte = data.read(1)[0]
        return byte if byte < 128 else byte - 128 + (varint() << 7)
    while data.tell() < len(message):
        tag, value = varint(), varint()
        yield tag >> 3, data.read(value) if tag & 7 == 2 else value


class Views(contextlib.ExitStack):
    """A server, a remote mount of everything and one of /w/a/; and the server's own mount if it is of this release."""

    def __init__(self, base, binary=None):
        super().__init__()
        server = standalone(base, mounts=[] if binary else ["own"], binary=binary)
        self.processes = [server, remote.Remote(base, server.endpoint, "all", rig.PATIENT),
                          remote.Remote(base, server.endpoint, "part", "prefix=/w/a/," + rig.PATIENT)]
        for process in self.processes:
            self.callback(process.close)
            process.start()
        self.views = [(os.fsencode(root) + b"/w/", b"/w/") for root in (*server.mounts, self.processes[1].root)]
        self.views.append((os.fsencode(self.processes[2].root) + b"/", b"/w/a/"))
        self.link = self.enter_context(contextlib.closing(h2.Connection(server.port).greet()))
        self.server = server
        self.transact([put(b"/w/", b"")])

    def transact(self, operations):
        return self.link.unary("/etcdserverpb.KV/Txn", b"".join(field(2, op) for op in operations)) != b""

    def keys(self):
        response = self.link.unary(h2.RANGE, field(1, b"/w/") + field(2, b"/w0"))[5:]
        items = [dict(fields(item)) for number, item in fields(response) if number == 2]
        return {item[1]: item.get(5, b"") for item in items}


def files_of(keys, prefix):
    return {key[len(prefix):]: value for key, value in keys.items()
            if key.startswith(prefix) and (value or not key.endswith(b"/"))}


def as_keys(files):
    """docs/reference/FILESYSTEM.md: `%` is the empty name, and `%value` is the key of its directory's name."""
    return {path.removesuffix(b"/%value").replace(b"%", b""): value for path, value in files.items()}


def fail(error):
    if not isinstance(error, FileNotFoundError):  # an empty directory may go at any time
        raise error


def walk(root):
    return {os.path.join(top, name)[len(root):]: calls.read(os.path.join(top, name))
            for top, _, names in os.walk(root, onerror=fail) for name in names}


def random_key(rng):
    return b"/w/" + b"/".join(rng.choice(NAMES) for _ in range(rng.randint(1, 3))) + rng.choice((b"", b"", b"/"))


def random_move(rng, keys):
    source = rng.choice(keys)
    target = rng.choice((rng.choice(keys), random_key(rng), source.rstrip(b"/") + b"/" + rng.choice(NAMES)))
    numbers = {kind: 1 for kind in rng.sample((PREFIX, KEEP_TARGET, EXCHANGE), rng.randint(0, 1))}
    cuts = [len(source) - i for i in range(2, len(source)) if source[i] == ord("/")]
    if PREFIX in numbers:
        source = source[:rng.randint(4, len(source))]
    elif rng.random() < 0.5:
        numbers[ALONG] = rng.choice(cuts)
        suffix = source[-numbers[ALONG]:]
        target = rng.choice([key for key in keys if key.endswith(suffix)] + [random_key(rng).rstrip(b"/") + suffix])
    return move(source, target, numbers)


def one_round(site, rng, number):
    site.transact([field(3, field(1, b"/w/a") + field(2, b"/w0"))])
    fresh = {random_key(rng) for _ in range(rng.randint(3, 9))}
    expect(site.transact([put(key, b"" if key.endswith(b"/") else b"%d%s" % (number, key)) for key in fresh]), "puts")
    with contextlib.ExitStack() as stack:
        watcher = stack.enter_context(contextlib.closing(Watcher()))
        held = []
        for root, prefix in site.views:
            for top, _, _ in os.walk(root):
                with contextlib.suppress(FileNotFoundError):  # an empty directory of the last round
                    watcher.add(top)
            for path, value in walk(root).items():
                held.append((root, prefix, value, stack.enter_context(open(root + path, "r+b", buffering=0))))
        operations = [random_move(rng, sorted(fresh)) for _ in range(rng.choice((1, 1, 2, 3)))]
        accepted = site.transact(operations)
        what = "round %d, %s among %s" % (number, operations, sorted(fresh))
        after = site.keys()
        for root, prefix in site.views:
            try:
                expect_equal(as_keys(walk(root)), files_of(after, prefix), "%s: the files of %s" % (what, root))
            except OSError as error:
                expect(False, "%s: %s" % (what, error))
        # A write through an open file reaches the key that has the file's value.
        for root, prefix, value, f in rng.sample(held, min(3, len(held))):
            keys = [key for key in after if after[key] == value and key.startswith(prefix) and not key.endswith(b"/")]
            if keys and prefix == b"/w/":
                f.seek(0, os.SEEK_END)
                f.write(b"+")
                os.fsync(f.fileno())
                after[keys[0]] += b"+"
                expect_equal(site.keys(), after, "%s: keys after a write to %s on %s" % (what, value, root))
    return accepted


def explore(site):
    rng = random.Random(tap.SEED)
    rounds = int(os.environ.get("ROUNDS", 2000 if tap.SOAK else 60))
    accepted = sum(one_round(site, rng, number) for number in range(rounds))
    expect(accepted > rounds // 5, "only %d of %d transactions were accepted" % (accepted, rounds))


@test(limit=600)
def mounts_follow_every_move_that_the_store_accepts(base):
    with Views(base) as site:
        explore(site)


@test(limit=120, soak="compares processor times")
def a_large_move_of_files_costs_no_more_than_their_number(base):
    """A mount that looked through the revision for each moved key would stop the member."""
    def seconds():
        with open("/proc/%d/stat" % site.server.pid) as f:
            return sum(map(int, f.read().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")
    with Views(base) as site:
        count = 40000
        began = seconds()
        for first in range(0, count, 100):
            expect(site.transact([put(b"/w/x%d" % n, b"v") for n in range(first, first + 100)]), "puts")
        for_puts = seconds() - began
        expect_equal(calls.read(site.views[0][0] + b"x7"), b"v")
        began = seconds()
        expect(site.transact([move(b"/w/x", b"/w/y", {PREFIX: 1, WHOLE: 1})]), "the move")
        for_move = seconds() - began
        expect_equal([calls.read(root + b"y7") for root, _ in site.views[:2]], [b"v"] * 2)
        tap.note("the member's processor time: %.2f s for the puts, %.2f s for the move" % (for_puts, for_move))
        expect_rate(for_move < 10 * for_puts, "the move took %.2f s" % for_move)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
