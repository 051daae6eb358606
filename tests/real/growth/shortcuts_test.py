#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real shortcuts" tier=quick seconds=150
"""The shortcuts that keep costs linear change no result."""

import base64
import json
import random

from harness import rig, tap
from harness.tap import expect, expect_equal, test
from harness.meter import Meter, encoded, prefix_range


@test(limit=60)
def each_page_counts_the_rest_of_its_own_range_and_revision(base):
    with Meter(base) as m:
        member = m.member()
        old = member.fill("/k/%04d", 5000)
        new = int(member.call("kv/deleterange", key=encoded("/k/4000"), range_end=encoded("/k/4500"))
                  ["header"]["revision"])

        def page(first, end, revision, limit, **more):
            """Reads from the key that follows the number first - 1."""
            key = "/k/%04d\0" % (first - 1) if first > 0 else "/k/"
            got = member.call("kv/range", key=encoded(key), range_end=encoded("/k/%04d" % end), revision=revision,
                              limit=limit, keys_only=True, **more)
            rest = [i for i in range(first, end) if revision == old or not 4000 <= i < 4500]
            expect_equal([int(base64.b64decode(kv["key"])[3:]) for kv in got["kvs"]], rest[:limit], "the keys")
            expect_equal(got.get("more", False), len(rest) > limit, "more")
            if "count_bounded" in more:
                expect(int(got["count"]) <= limit + 1, "it counted %s keys" % got["count"])
            else:
                expect_equal(int(got["count"]), len(rest), "the count from %d to %d at %d" % (first, end, revision))

        first = 0
        for limit in (1, 100, 2500, 7, 1000, 1382):  # 2500 is more than one slice
            page(first, 4980, old, limit, count_bounded=True)
            for end, revision in ((5000, old), (5000, new), (4990, old), (5000, 0)):
                page(first, end, revision, limit)
            first += limit


@test(limit=60)
def the_last_changes_are_found_without_sending_the_older_ones(base):
    choose = random.Random(tap.SEED).choice
    with Meter(base) as m:
        member, revisions = m.member(), []
        for step in range(60):
            prefix, count = choose(("/a/", "/b/", "/b/")), choose((1, 1, 1, 3, 40, 700))
            revision = member.fill(prefix + "%d", count)
            revisions += [revision] * count if prefix == "/a/" else []
            if step == 30:  # the older half is then read from the disk
                member.stop()
                member.connection = None
                member.start()
        for last in (1, 2, 5, 100, 1000, len(revisions), len(revisions) + 1):
            wanted = [r for r in revisions if r >= revisions[-last:][0]]
            stream = member.stream("watch", create_request=dict(prefix_range("/a/"), start_revision=1, last=last))
            response, got = stream.getresponse(), []
            while got[-1:] != wanted[-1:]:
                got += [int(e["kv"]["mod_revision"]) for e in json.loads(response.readline())["result"].get("events", ())]
            stream.close()
            expect_equal(got, wanted, "the revisions of the last %d changes" % last)
        for compacted in (0, revisions[len(revisions) // 2]):
            if compacted:
                member.run("compaction", compacted)
            whole = member.run("log", "--prefix", "/a/").splitlines()
            for last in (5, len(whole) + 1):
                expect_equal(member.run("log", "--prefix", "/a/", "-n", last).splitlines(), whole[:last], "log -n")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
