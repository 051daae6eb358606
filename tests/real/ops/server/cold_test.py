#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real cold" tier=ci seconds=240 disk sanitize
"""The event loop does not wait for values that are not in the page cache."""

import base64
import http.client
import json
import os
import random
import threading
import time
import urllib.request

from harness import calls, rig, tap
from harness.member import Member
from harness.tap import expect, test

KEYS = 12000
VALUE = random.Random(tap.SEED).randbytes(500).hex()  # three in a page


def text(key):
    return base64.b64encode(key.encode()).decode()


def value(number):
    return "%d %s" % (number, VALUE)


def name(number):
    return "/d%d/f%05d" % (number % 7, number)


class Cold:
    """A member whose store file is not in the page cache."""

    def __init__(self, base, pairs=None):
        rig.need_fuse()
        self.pairs = pairs or [(name(n), value(n)) for n in range(KEYS)]
        self.node = Member(base=base, mounts=("a",)).serve_clients()
        self.root = self.node.mounts[0]

    def __enter__(self):
        tap.note("seed %d" % tap.SEED)
        self.node.start()
        for first in range(0, len(self.pairs), 100):
            self.ask("kv/txn", {"success": [{"requestPut": {"key": text(key), "value": text(data)}}
                                         for key, data in self.pairs[first:first + 100]]})
        self.restart_cold()
        return self

    def restart_cold(self):
        self.node.stop()
        with open(os.path.join(self.node.data, "store", "data.mdb"), "rb") as f:
            os.fsync(f.fileno())
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.node.start()
        self.faults = self.faults_now()

    def __exit__(self, *why):
        self.node.close()

    def ask(self, method, message):
        request = urllib.request.Request("%s/v3/%s" % (self.node.url, method), json.dumps(message).encode())
        with urllib.request.urlopen(request, timeout=60 * tap.SLOW) as answer:
            return json.loads(answer.read())

    def faults_now(self):
        """How often the loop has waited for the disk."""
        with open("/proc/%d/task/%d/stat" % (self.node.pid, self.node.pid)) as f:
            return int(f.read().rsplit(")", 1)[1].split()[9])

    def fetched(self):
        """Returns the bytes that the prefetch threads have read from the disk."""
        total = 0
        for thread in os.listdir("/proc/%d/task" % self.node.pid):
            where = "/proc/%d/task/%s/" % (self.node.pid, thread)
            with open(where + "comm") as comm, open(where + "io") as io:
                if comm.read().strip() == "keelfs-fetch":
                    total += int(dict(line.split(": ") for line in io.read().splitlines())["read_bytes"])
        return total

    def expect_free(self, what, pages):
        waited, fetched = self.faults_now() - self.faults, self.fetched()
        tap.note("%s: %d KiB fetched; the loop waited for the disk %d times" % (what, fetched >> 10, waited))
        if fetched == 0 and waited == 0:
            raise tap.Skip("this filesystem keeps its files in memory")
        expect(fetched >= pages * 4096, "%s: %d bytes were fetched" % (what, fetched))
        # The program's own pages may have to be read from the disk too.
        expect(waited < pages / 4, "%s: the loop waited for the disk %d times" % (what, waited))


@test(limit=120)
def gets_and_ranges_of_what_is_not_in_memory_leave_the_loop_free(base):
    """Danger: with a store larger than memory, all clients wait for each other's reads."""
    with Cold(base) as c:
        for n in random.Random(tap.SEED).sample(range(KEYS), 400):
            got = c.ask("kv/range", {"key": text(name(n))})
            expect(got["kvs"][0]["value"] == text(value(n)), "the value of %s" % name(n))
        c.expect_free("400 gets", 200)
        got = c.ask("kv/range", {"key": text("/d3/"), "range_end": text("/d30")})
        wanted = [value(n) for n in range(KEYS) if n % 7 == 3]
        expect([kv["value"] for kv in got["kvs"]] == [text(v) for v in wanted], "all values of a directory")
        c.expect_free("and a range", 600)


@test(limit=120)
def files_that_are_not_in_memory_leave_the_loop_free(base):
    with Cold(base) as c:
        for n in random.Random(tap.SEED + 1).sample(range(KEYS), 300):
            expect(calls.read(c.root + name(n)) == value(n).encode(), "the content of %s" % name(n))
        expect(len(os.listdir(c.root + "/d5")) == len(range(5, KEYS, 7)), "the names in a directory")
        c.expect_free("300 files", 150)


@test(limit=120)
def the_first_scan_after_a_reboot_leaves_the_loop_free(base):
    """No earlier read has shown that the store is cold."""
    count = {"key": text("/"), "range_end": text("0"), "count_only": True}
    # A scan reads only the rows, so they must fill the pages: long keys, and values too small for a bin.
    pairs = [(name(n) + "x" * 240, VALUE[:120]) for n in range(2 * KEYS)]
    with Cold(base, pairs) as c:
        def in_txn():
            return c.ask("kv/txn", {"success": [{"requestRange": count}]})["responses"][0]["response_range"]["count"]

        for what, scan in (("a count", lambda: c.ask("kv/range", count)["count"]), ("a transaction", in_txn),
                           ("listings", lambda: sum(len(os.listdir("%s/d%d" % (c.root, n))) for n in range(7)))):
            c.restart_cold()
            time.sleep(1.2)  # the faults of the start turn the checks on for a second
            tap.expect_equal(int(scan()), len(pairs), what)
            c.expect_free(what, 2000)


class Reader(threading.Thread):
    """Gets random keys until the member stops."""

    def __init__(self, cold, seed):
        super().__init__()
        self.cold, self.chance, self.right, self.wrong = cold, random.Random(seed), 0, []
        self.start()

    def run(self):
        while not self.wrong:
            n = self.chance.randrange(KEYS)
            try:
                got = self.cold.ask("kv/range", {"key": text(name(n))})
            except (OSError, ValueError, http.client.HTTPException):
                return
            if [kv["value"] for kv in got.get("kvs", [])] == [text(value(n))]:
                self.right += 1
            else:
                self.wrong.append((name(n), got))


@test(limit=120, soak="takes seconds of CPU")
def the_file_may_be_replaced_and_the_node_stop_while_pages_come(base):
    with Cold(base) as c:
        readers = [Reader(c, tap.SEED + n) for n in range(8)]
        tap.wait_until(lambda: sum(r.right for r in readers) > 20, 60, "gets from the old file")
        c.ask("maintenance/defragment", {})
        before = sum(r.right for r in readers)
        tap.wait_until(lambda: sum(r.right for r in readers) > before + 100, 60, "gets from the new file")
        status = c.node.stop()
        for r in readers:
            r.join(60 * tap.SLOW)
        expect(status == 0, "a clean stop: %r" % status)
        expect(not any(r.wrong for r in readers), "wrong answers: %r" % [r.wrong for r in readers])
        tap.note("%d gets" % sum(r.right for r in readers))


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
