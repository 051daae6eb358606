#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real contenders" tier=quick seconds=300
"""A long queue for an etcd lock or election keeps its order and its permission checks."""

import base64
import http.client
import json
import select

from harness import cluster, rig, tap
from harness.tap import expect, expect_equal, test


def encoded(text):
    return base64.b64encode(text.encode()).decode()


NAME = encoded("q")
KEYS = {"key": encoded("q/"), "range_end": encoded("q0")}


def key_of(lease):
    return encoded("q/%x" % lease)


def serving(base, size):
    return cluster.Cluster(base, size, cluster.patient(), ["--bcrypt-cost", "4"]).serve_clients()


def send(member, method, token="", **request):
    connection = http.client.HTTPConnection("127.0.0.1", member.port)
    connection.request("POST", "/v3/" + method, json.dumps(request), {"Authorization": token} if token else {})
    return connection


def call(member, method, token="", **request):
    response = send(member, method, token, **request).getresponse()
    body = json.load(response)
    expect_equal(response.status, 200, "the status of %s: %s" % (method, body))
    return body


def enter(member, method, lease, token=""):
    """Returns the waiting call. With kv/put, it adds a key as etcd's client-side mutex does, and returns None."""
    call(member, "lease/grant", token, ID=lease, TTL=3600)
    if method == "kv/put":
        call(member, method, token, key=key_of(lease), lease=lease)
        return None
    waiting = send(member, method, token, name=NAME, lease=lease)
    tap.wait_until(lambda: "kvs" in call(member, "kv/range", token, key=key_of(lease)), 30, "the waiter's key")
    return waiting


@test(limit=120)
def mixed_contenders_on_three_members_win_in_order(base):
    with serving(base, 3) as c:
        c.leader()
        first, methods = c.members[0], ("kv/put", "lock/lock", "election/campaign", "lock/lock")
        leases = [1 + i * 17 % 41 for i in range(36)]  # not in the order of their keys
        queue = {lease: enter(c.members[i % 3], methods[i % 4], lease) for i, lease in enumerate(leases)}
        observer = send(first, "election/observe", name=NAME).getresponse()

        call(first, "kv/put", key=key_of(leases[16]), value=NAME)  # keeps its place
        call(first, "lease/revoke", ID=leases[20])
        del queue[leases[20]]
        queue[leases[20]] = enter(first, "lock/lock", leases[20])  # the same key, now last
        queue.pop(leases[25]).close()
        tap.wait_until(lambda: "kvs" not in call(first, "kv/range", key=key_of(leases[25])), 30, "the withdrawal")
        call(first, "lease/revoke", ID=leases[29])
        expired = queue.pop(leases[29])

        for lease in list(queue):
            waiting = queue.pop(lease)
            if waiting:
                won = json.load(waiting.getresponse())
                expect_equal(won.get("leader", won).get("key"), key_of(lease), "the key in %s" % won)
            expect_equal(json.loads(observer.readline())["result"]["kv"]["key"], key_of(lease), "the observed leader")
            for member in c.members:
                expect_equal(call(member, "election/leader", name=NAME)["kv"]["key"], key_of(lease), "the leader")
            expect(not select.select([w.sock for w in queue.values() if w], [], [], 0)[0], "a later waiter has won")
            call(c.members[lease % 3], "lock/unlock", key=key_of(lease))
        expect_equal(json.load(expired.getresponse()).get("message"), "mutex: session is expired")


@test(limit=120)
def a_waiter_whose_key_is_gone_does_not_win(base):
    with serving(base, 1) as c:
        member = c.leader()
        for method in ("lock/lock", "election/campaign"):
            for count in (3, 12):  # the member keeps a queue only for many contenders
                waiters = {lease: enter(member, method, lease) for lease in range(1, count + 1)}
                call(member, "lease/revoke", ID=2)
                call(member, "kv/deleterange", key=key_of(1))
                expect_equal(json.load(waiters[2].getresponse()).get("message"), "mutex: session is expired", method)
                won = json.load(waiters[3].getresponse())
                expect_equal(won.get("leader", won).get("key"), key_of(3), "the key in %s" % won)
                for lease in set(waiters) - {2}:
                    call(member, "lease/revoke", ID=lease)


@test(limit=120)
def a_contender_must_be_allowed_to_read_all_keys_of_the_name(base):
    def expect_denied(waiting):
        expect_equal(json.load(waiting.getresponse()).get("message"), "etcdserver: permission denied")

    with serving(base, 1) as c:
        member = c.leader()
        for name in ("root", "app"):
            call(member, "auth/role/add", name=name)
            call(member, "auth/user/add", name=name, password="secret")
            call(member, "auth/user/grant", user=name, role=name)
        for keys in (KEYS, {"key": encoded("q/1"), "range_end": encoded("q/g")}):  # both cover every existing key
            call(member, "auth/role/grant", name="app", perm=dict(keys, permType="READWRITE"))
        call(member, "auth/enable")
        root, app = (call(member, "auth/authenticate", name=name, password="secret")["token"] for name in ("root", "app"))
        for lease in range(1, 10):
            enter(member, "kv/put", lease, root)
        waiters = [enter(member, method, 10 + i, token) for i, (method, token) in enumerate((
            ("lock/lock", root), ("lock/lock", app), ("election/campaign", app), ("lock/lock", root)))]

        call(member, "auth/role/revoke", root, role="app", **KEYS)
        for method in ("lock/lock", "election/campaign", "election/leader"):
            expect_denied(send(member, method, app, name=NAME))
        call(member, "kv/deleterange", root, key=key_of(1), range_end=key_of(10))
        call(member, "lock/unlock", root, key=json.load(waiters[0].getresponse())["key"])
        expect_denied(waiters[1])
        expect_denied(waiters[2])
        expect_equal(json.load(waiters[3].getresponse())["key"], key_of(13))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
