#!/usr/bin/env python3
"""docs/AUTHORS.md: every revision records its author."""

import base64
import json
import os
import urllib.error
import urllib.request

import harness  # noqa: F401
import rig
import served
import tap
from served import ctl
from tap import expect, expect_equal, test


def post(url, path, body, token=None):
    request = urllib.request.Request(url + "/v3/" + path, json.dumps(body).encode(),
                                     {"Authorization": token} if token else {})
    return urllib.request.urlopen(request, timeout=60 * tap.SLOW)


def encoded(key):
    return base64.b64encode(key.encode()).decode()


def author_of(member, key, token=None):
    with post(member.url, "kv/range", {"key": encoded(key), "authors": True}, token) as response:
        return json.load(response)["authors"][0].get("text", "")


def history_of(member, count):
    """The first events of all keys below /, as (key, author)."""
    create = {"key": encoded("/"), "range_end": encoded("0"), "start_revision": 1, "authors": True}
    found = []
    with post(member.url, "watch", {"create_request": create}) as response:
        while len(found) < count:
            result = json.loads(response.readline())["result"]
            found += [(base64.b64decode(event["kv"]["key"]).decode(), author.get("text", ""))
                      for event, author in zip(result.get("events", []), result.get("authors", []))]
    return found


@test(limit=120, needs=("etcdctl",))
def all_members_and_both_kinds_of_snapshot_have_the_same_authors(base):
    with served.Running(served.members_of(base, 3)) as members:
        one, two, three = members
        tap.wait_until(lambda: ctl(one, "put", "ready", "") and author_of(one, "ready"), 60, "format 3")
        ctl(one, "put", "/a", "1")
        post(two.url, "kv/put", {"key": encoded("/b"), "value": encoded("2")}).close()
        ctl(three, "del", "/a")
        lease = ctl(one, "lease", "grant", "600").split()[1]
        ctl(one, "put", "--lease", lease, "/c", "3")
        ctl(two, "lease", "revoke", lease)
        wanted = [(key, "member=n%d address=127.0.0.1" % number)
                  for key, number in (("/a", 1), ("/b", 2), ("/a", 3), ("/c", 1), ("/c", 2))]
        for member in members:
            expect_equal(history_of(member, 5), wanted, "authors at " + member.name)
        with post(one.url, "kv/range", {"key": encoded("/b"), "extended": True}) as response:
            expect("authors" not in json.load(response), "authors in a response that did not ask for them")
        for name, flags in (("etcd", []), ("compact", ["--compact"])):
            code, _, error = served.keelfs("--endpoints", one.url, "--command-timeout", "60s", "snapshot", "save",
                                           *flags, os.path.join(base, name + ".db"))
            expect_equal(code, 0, "snapshot save: " + error)
    for name in ("etcd", "compact"):
        new = served.members_of(os.path.join(base, name), 1)[0]
        code, _, error = served.keelfs("snapshot", "restore", os.path.join(base, name + ".db"), "--data-dir", new.data,
                                       "--name", "n1", "--initial-cluster", new.initial,
                                       "--initial-cluster-token", "test", "--initial-advertise-peer-urls", new.own)
        expect_equal(code, 0, "snapshot restore: " + error)
        with served.Running([new]):
            expect_equal(history_of(new, 5), wanted, "authors restored from the %s form" % name)


@test(limit=120, needs=("etcdctl",))
def the_server_sets_the_user_and_names_an_expiry(base):
    with served.Running(served.members_of(base, 1, ["--bcrypt-cost", "4"])) as (member,):
        def put_with_short_lease():
            lease = ctl(member, "lease", "grant", "2").split()[1]
            return "OK" in ctl(member, "put", "--lease", lease, "/short", "1", check=False)
        tap.wait_until(put_with_short_lease, 60, "a put before its lease expires")
        expect_equal(history_of(member, 2)[1], ("/short", "member=n1 cause=lease-expired"))
        for words in ("user add root:pw", "user grant-role root root", "user add alice:pw", "role add app",
                      "role grant-permission --prefix app readwrite /app/", "user grant-role alice app", "auth enable",
                      "--user alice:pw put /app/k 1", "--user root:pw put /other 1"):
            ctl(member, *words.split())
        with post(member.url, "auth/authenticate", {"name": "alice", "password": "pw"}) as response:
            token = json.load(response)["token"]
        expect_equal(author_of(member, "/app/k", token), "member=n1 user=alice address=127.0.0.1")
        try:
            expect(False, "alice read the author of a closed key: " + author_of(member, "/other", token))
        except urllib.error.HTTPError as error:
            expect_equal(error.code, 403)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
