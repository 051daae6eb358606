#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real damage" tier=quick seconds=240 disk
"""Damaged files: one flipped bit, a zeroed sector, a cut end, in the log or the
store of a stopped node.  The next start either refuses and says what is wrong,
or serves right values and errors: never a wrong value, never a silent loss.

The stated limit is the last batch of the log: its loss cannot be told from a
write that never finished.  The writer here is one, so that batch is one key."""

import glob
import os
import random
import re
import shutil
import subprocess

from harness import ROOT, calls, cluster, gateway, rig, served, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

KEYS = 60


def more(parser):
    parser.add_argument("--flips", type=int, default=10 if tap.SOAK else 3, help="for each kind of damage and state")


class Original:
    """A data directory, and what it must serve."""

    def __init__(self, base, name, clean):
        self.base = os.path.join(base, name)
        self.values = {}
        chance = random.Random(tap.SEED)
        node = Member(base=self.base, mounts=("m",))
        try:
            node.start()
            root = node.mounts[0]
            for number in range(KEYS):
                self.last = "k%03d" % number
                self.values[self.last] = chance.randbytes(chance.choice((1, 10, 200, 3000, 30000)))
                calls.put("%s/%s" % (root, self.last), self.values[self.last])
            if clean:
                expect_equal(node.stop(), 0, "exit status")
                self.last = None  # all of it is in the store
            else:
                node.kill()
        finally:
            node.close()
        self.data = node.data
        self.files = []
        for folder, _, names in os.walk(self.data):
            for name in names:
                path = os.path.join(folder, name)
                if os.path.getsize(path) and not name.lower().startswith("lock") and "lock" not in name:
                    self.files.append(os.path.relpath(path, self.data))
        self.used = {name: used_sectors(os.path.join(self.data, name)) for name in self.files}
        self.files = [name for name in self.files if self.used[name]]

    def interesting(self, chance):
        """(file, offset): mostly of a byte in a sector that is not all zeros."""
        name = chance.choice(self.files)
        if chance.random() < 0.1:
            return name, chance.randrange(os.path.getsize(os.path.join(self.data, name)))
        sector = chance.choice(self.used[name])
        with open(os.path.join(self.data, name), "rb") as f:
            f.seek(sector * 512)
            data = f.read(512)
        inside = [n for n, byte in enumerate(data) if byte]
        offset = chance.choice(inside) if chance.random() < 0.8 else chance.randrange(len(data))
        return name, sector * 512 + offset


def used_sectors(path):
    """Numbers of the 512-byte sectors that are not all zeros."""
    found = []
    with open(path, "rb") as f:
        number = 0
        while True:
            data = f.read(1 << 20)
            if not data:
                return found
            if data.strip(b"\0"):
                found += [number + n for n in range((len(data) + 511) // 512)
                          if data[n * 512:n * 512 + 512].strip(b"\0")]
            number += len(data) // 512


def flip(path, offset, chance):
    with open(path, "r+b") as f:
        f.seek(offset)
        byte = f.read(1)[0]
        f.seek(offset)
        f.write(bytes([byte ^ (1 << chance.randrange(8))]))


def zero_sector(path, offset, chance):
    with open(path, "r+b") as f:
        f.seek(offset // 512 * 512)
        f.write(b"\0" * min(512, os.path.getsize(path) - offset // 512 * 512))


def cut(path, offset, chance):
    os.truncate(path, offset)


def serve_and_compare(node, original):
    """What a node that started may show."""
    wrong, refused = [], 0
    root = node.mounts[0]

    def look():
        nonlocal refused
        try:
            names = set(os.listdir(root))
        except OSError as error:
            expect_equal(error.errno, 5, "errno of a listing")
            refused += 1
            names = None
        for name, value in original.values.items():
            try:
                got = calls.read_or_none(os.path.join(root, name))
            except OSError as error:
                if error.errno != 5:
                    wrong.append("%s: %s" % (name, error))
                refused += 1
                continue
            if got is None and name == original.last:
                continue  # the last batch: the stated limit
            if got != value:
                wrong.append("%s: %s instead of %s" % (name, tap.short(got, 40), tap.short(value, 40)))
            elif names is not None and name not in names:
                wrong.append("%s is not listed" % name)
        if names is not None and names - set(original.values):
            wrong.append("invented: %r" % sorted(names - set(original.values)))
        expect(not wrong, "; ".join(wrong[:5]))
    tap.run_limited(look, limit=20, unhang=node.unhang)
    return refused


def try_damage(base, original, damage, chance):
    """One damaged copy; returns what came of it."""
    name, offset = original.interesting(chance)
    where = os.path.join(base, "copy")
    os.makedirs(where)
    subprocess.run(["cp", "-a", "--sparse=always", original.data, where + "/data"], check=True)
    damage(os.path.join(where, "data", name), offset, chance)
    node = Member(base=where, mounts=("m",))
    what = "%s of %s at %d" % (damage.__name__, name, offset)
    try:
        node.spawn()
        tap.wait_until(lambda: node.is_ready() or not node.alive(), 20, "an answer to the " + what)
        if node.is_ready() and node.alive():
            try:
                return "errors" if serve_and_compare(node, original) else "right"
            except tap.Failure as failure:
                if tap.ended(node.process, 5) is None:
                    raise
                # It stopped on finding the damage: the message decides.
                expect("instead of" not in str(failure), str(failure))
        code = node.process.wait()
        text = node.output().strip()
        expect(code > 0, "%s: the node died with signal %d:\n%s" % (what, -code, text[-1500:]))
        lower = text.lower()
        expect(any(word in lower for word in ("corrupt", "damage", "checksum", "not a keelfs", "invalid")),
               "%s: refused with status %d, but the message does not say so:\n%s" % (what, code, text[-1500:]))
        return "refused"
    except tap.Failure as failure:
        raise tap.Failure("%s: %s\n%s" % (what, failure, node.output()[-800:]))
    finally:
        node.close()
        shutil.rmtree(where, ignore_errors=True)


def damages(base, name, clean):
    seed = tap.SEED
    chance = random.Random(seed)
    original = Original(base, name, clean)
    tap.note("seed %d; files: %s" % (seed, ", ".join(original.files)))
    for damage in (flip, zero_sector, cut):
        outcomes = {}
        rounds = OPTIONS.flips if damage is flip else (OPTIONS.flips + 2) // 3
        for number in range(rounds):
            try:
                outcome = try_damage(base, original, damage, chance)
            except tap.Failure as failure:
                raise tap.Failure("%s (seed %d, number %d)" % (failure, seed, number))
            outcomes[outcome] = outcomes.get(outcome, 0) + 1
        tap.note("%s: %s" % (damage.__name__, outcomes))


@test(limit=1 << 20)
def damage_after_a_kill_is_detected_or_harmless(base):
    damages(base, "killed", clean=False)


@test(limit=1 << 20)
def damage_after_a_clean_stop_is_detected_or_harmless(base):
    damages(base, "stopped", clean=True)


@test(limit=120)
def a_lost_file_of_the_data_directory_is_not_taken_for_an_empty_store(base):
    """Losing the log or the store must never look like a fresh node."""
    original = Original(base, "lost", clean=False)
    for name in sorted(set(f.split("/")[0] for f in original.files)):
        where = os.path.join(base, "copy")
        os.makedirs(where)
        subprocess.run(["cp", "-a", "--sparse=always", original.data, where + "/data"], check=True)
        lost = os.path.join(where, "data", name)
        if os.path.isdir(lost):
            shutil.rmtree(lost)
        else:
            os.unlink(lost)
        node = Member(base=where, mounts=("m",))
        try:
            node.spawn()
            tap.wait_until(lambda: node.is_ready() or not node.alive(), 20, "an answer to the loss of " + name)
            if node.is_ready() and node.alive():
                serve_and_compare(node, original)
                tap.note("without %s: right" % name)
            else:
                expect(node.process.wait() > 0 and node.output().strip(), "without %s: status %s, message %r" % (
                    name, node.process.poll(), node.output()))
                tap.note("without %s: refused" % name)
        except tap.Failure as failure:
            raise tap.Failure("without %s: %s\n%s" % (name, failure, node.output()[-800:]))
        finally:
            node.close()
            shutil.rmtree(where, ignore_errors=True)


def is_in_store(node, value):
    with open(os.path.join(node.data, "store", "data.mdb"), "rb") as f:
        return value in f.read()


def heal(node, old):
    """Follows "Heal a single node" in TROUBLESHOOTING.md. Returns false if its move is refused."""
    with open(os.path.join(ROOT, "docs/operations/TROUBLESHOOTING.md")) as page:
        move = re.search(r"`(mv [^`]*)/var/lib/keelfs /var/lib/keelfs.old`", page.read())[1].split()
    if subprocess.run([*move, node.data, old], capture_output=True).returncode != 0:
        return False
    code, _, said = served.keelfs("snapshot", "restore", old + "/store/data.mdb", "--data-dir", node.data)
    expect_equal(code, 0, "the restore (%s)" % said)
    return True


@test(limit=120)
def a_quiet_single_node_keeps_its_writes_when_the_wal_loses_its_end(base):
    """The node is healed twice. The long path must not cut off the advice."""
    node = cluster.members_of(os.path.join(base, "long" * 60), 1)[0]
    old = node.data + ".old"
    with cluster.running([node]):
        for key in ("first", "second"):
            value = key.encode() * 20
            expect(gateway.put(node, key, value), "the put failed")
            tap.wait_until(lambda: is_in_store(node, value), 40, "a flush")
            expect_equal(served.keelfs("--endpoints", node.url, "endpoint", "hashkv")[0], 0, "the end of the flush")
            node.kill()
            with open(min(glob.glob(node.data + "/wal/*.wal")), "r+b") as wal:
                wal.seek(wal.read(1 << 20).index(value) // 512 * 512)
                wal.write(bytes(8192))
            node.spawn()
            expect_equal(node.reap(20), 1, "the exit status")
            error = node.output().strip().split("\n")[-1]
            expect(error.endswith("'Heal a single node' in TROUBLESHOOTING.md describes"), error)
            expect("replace this member" not in error, error)
            if key == "second":
                expect(not heal(node, old), "the data directory was moved into the older one")
                old += "2"
            expect(heal(node, old), "the move failed")
            node.start(30)
            expect_equal(gateway.get(node, key), value, "the value")


@test(limit=60)
def a_store_that_cannot_be_read_ends_the_process_with_a_message(base):
    """A page that was truncated away raises SIGBUS, as an unreadable one does. No guard covers LMDB's meta pages."""
    node = cluster.members_of(base, 1)[0]
    node.mounts = [os.path.join(base, "m")]
    os.mkdir(node.mounts[0])
    with cluster.running([node]):
        path = os.path.join(node.data, "store", "data.mdb")
        os.truncate(path, 0)
        expect_equal(node.reap(), 1, "exit status (%s)" % node.output()[-300:])
        expect("I/O error on " + path in node.output(), node.output()[-500:])
        expect(os.path.exists(os.path.join(node.data, "store", "damaged")), "the store is not marked for repair")
        expect_equal(rig.mounts_at(node.mounts[0]), [], "mounts left behind")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__, more)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
