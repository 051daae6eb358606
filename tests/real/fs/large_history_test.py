#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real large history" tier=ci seconds=300 sanitize
"""Large values and large revisions travel in parts, and arrive whole: in the change log, in .keelfs/at and in the API.

tests/fs/control/large_test.c checks the size of the steps, and bench/pauses measures them."""

import base64
import json
import os
import urllib.request

from harness import calls, member, remote, rig, tap
from harness.tap import expect, expect_equal, test

KEYS = 9000  # a rename of them has several parts, and makes a log pause its watch between two


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def post(server, method, *requests):
    body = "\n".join(map(json.dumps, requests)).encode()
    return urllib.request.urlopen("%s/v3/%s" % (server.url, method), body, 60 * tap.SLOW)


def call(server, method, **request):
    with post(server, method, request) as response:
        return json.load(response)


class Mounts:
    """A member's own mount, and a remote one."""

    def __init__(self, base):
        options = "timeout=%ds" % (60 * tap.SLOW)
        self.server = member.standalone(base, mounts=("own",), mount_options=options)
        self.remote = remote.Remote(base, self.server.endpoint, mount_options=options)
        self.roots = [self.server.mounts[0], self.remote.root]

    def __enter__(self):
        self.server.start()
        self.remote.start()
        return self

    def __exit__(self, *_):
        self.remote.close()
        self.server.close()


def changes(log, count):
    return [json.loads(log.readline()) for _ in range(count)]


def value_of(change):
    return change["value"].encode() if "value" in change else base64.b64decode(change["value_base64"], validate=True)


@test(limit=120)
def large_values_arrive_whole(base):
    text = "\0\"\n\u20ac\U0001f600.".encode() * 100000
    values = [text, b"small", text + b"\xff", os.urandom(700001), text[:65536 - 9], b""]
    with Mounts(base) as m:
        first = calls.revision(m.roots[0]) + 1
        revisions = []
        for value in values:
            calls.put(m.roots[0] + "/.new", value)
            os.rename(m.roots[0] + "/.new", m.roots[0] + "/file")
            revisions.append(calls.revision(m.roots[0]))
        for root in m.roots:
            with open("%s/.keelfs/log@%d/file" % (root, first), "rb") as log:
                lines = changes(log, len(values))
            expect([value_of(line) for line in lines] == values, "the values in the log of " + root)
            expect_equal(["value" in line for line in lines[:4]], [True, True, False, False], "which values are text")
            for revision, value in zip(revisions, values):
                expect(calls.read("%s/.keelfs/at/%d/file" % (root, revision)) == value, "revision %d in %s" % (revision, root))
        part = call(m.server, "kv/range", key=encoded("/file"), revision=revisions[3], value_offset=300000, value_max=1000)
        expect_equal(base64.b64decode(part["kvs"][0]["value"]), values[3][300000:301000])


@test(limit=120)
def a_log_of_changes_has_no_values(base):
    with Mounts(base) as m:
        for root in m.roots:
            with open(root + "/.keelfs/changes/%all", "rb") as log:
                for key, size in (("/small", 10), ("/large", 200000)):
                    call(m.server, "kv/put", key=encoded(key), value=encoded("x" * size))
                for line, key in zip(changes(log, 2), ("/small", "/large")):
                    expect_equal((line["type"], line["key"], "value" in line), ("PUT", key, False))


@test(limit=120)
def a_log_has_medium_values_without_fetching_them(base):
    """Each fetch costs a distant mount a round trip, and fails after a compaction."""
    with Mounts(base) as m:
        for root in m.roots:
            with open(root + "/.keelfs/log/medium", "rb") as log, open(root + "/.keelfs/log/last", "rb") as last:
                for key, value in (("/medium", "x" * 200000), ("/medium", "y"), ("/last", "z")):
                    revision = call(m.server, "kv/put", key=encoded(key), value=encoded(value))["header"]["revision"]
                changes(last, 1)
                call(m.server, "kv/compaction", revision=revision, physical=True)
                expect_equal([len(line["value"]) for line in changes(log, 2)], [200000, 1])


@test(limit=120)
def a_large_revision_arrives_whole(base):
    names = ["%s-%05d" % ("n" * 200, n) for n in range(KEYS)]
    expected = sorted([("DELETE", "/old/" + name) for name in names] + [("PUT", "/new/" + name) for name in names])

    def check(log):
        lines = changes(log, 2 * KEYS + 1)
        expect(sorted((line["type"], line["key"]) for line in lines[:-1]) == expected, "the changes in " + log.name)
        expect(all(line["value"] == line["key"][-5:] for line in lines[:-1] if line["type"] == "PUT"), "the values")
        expect_equal(lines[-1]["key"], "/last")

    with Mounts(base) as m:
        for at in range(0, KEYS, 100):
            call(m.server, "kv/txn", success=[{"request_put": {"key": encoded("/old/" + name), "value": encoded(name[-5:])}}
                                              for name in names[at:at + 100]])
        revision = calls.revision(m.roots[0]) + 1
        with open(m.roots[0] + "/.keelfs/log/%all", "rb") as own, open(m.roots[1] + "/.keelfs/log/%all", "rb") as other:
            os.rename(m.roots[0] + "/old", m.roots[0] + "/new")
            call(m.server, "kv/put", key=encoded("/last"))
            check(own)
            check(other)
        for root in m.roots:
            with open("%s/.keelfs/log@%d/%%all" % (root, revision), "rb") as log:
                check(log)
            listed = calls.read(root + "/.keelfs/log/new/%keys").decode().splitlines()
            expect([line.split("/")[-1] for line in listed] == names, "the list of keys in " + root)
        create = {"key": encoded("/"), "range_end": encoded("0"), "start_revision": 1, "last": 100, "splits": True}
        with post(m.server, "watch", {"create_request": create}) as stream:
            stream.readline()
            keys = []
            while encoded("/last") not in keys:
                response = json.loads(stream.readline())["result"]
                keys += [event["kv"]["key"] for event in response["events"]]
                expect(len(response["events"]) < KEYS, "the revision is not split")
                expect_equal(int(response["header"]["revision"]) < revision, len(keys) < 2 * KEYS, "whether more follows")
            expect_equal((len(keys), len(set(keys))), (2 * KEYS + 1, 2 * KEYS + 1))


@test(limit=60)
def the_keys_of_a_lease_can_be_limited(base):
    with Mounts(base) as m:
        call(m.server, "lease/grant", ID=7, TTL=3600)
        for key in ("/a", "/b", "/c"):
            call(m.server, "kv/put", key=encoded(key), lease=7)
        for limit, count, omitted in ((0, 3, None), (2, 2, "1"), (3, 3, None)):
            found = call(m.server, "lease/timetolive", ID=7, keys=True, keys_max=limit)
            expect_equal((len(found["keys"]), found.get("keys_omitted")), (count, omitted))


if __name__ == "__main__":
    rig.keelfs()
    rig.need_fuse()
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
