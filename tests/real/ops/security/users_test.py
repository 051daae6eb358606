#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real users" tier=quick seconds=300
"""A cluster's users and roles take effect on every member at once, survive restarts, and are checked without delaying
other requests. The tests use the JSON API, which needs no library."""

from __future__ import annotations

import base64
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import signal
import subprocess
import threading
import time
import urllib.error
import urllib.request
from typing import Any

from harness import calls, cluster, remote, rig, tap, tls
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

KEY = base64.b64encode(b"/app/k").decode()
CHEAP = ("--bcrypt-cost", "4")


def serving(base: str, size: int = 3, arguments: tuple[str, ...] = CHEAP) -> cluster.Cluster:
    return cluster.Cluster(base, size, cluster.patient(), arguments).serve_clients()


def ask(node: Any, path: str, body: dict[str, Any], token: str = "") -> dict[str, Any]:
    """Returns the response, or an error's code and message."""
    request = urllib.request.Request("%s/v3/%s" % (node.url, path), json.dumps(body).encode(),
                                     {"Authorization": token} if token else {})
    try:
        with urllib.request.urlopen(request) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        return json.load(error)


def must(node: Any, path: str, body: dict[str, Any], token: str = "") -> dict[str, Any]:
    answer = ask(node, path, body, token)
    expect("error" not in answer, "%s %s: %s" % (path, body, answer))
    return answer


def login(node: Any, name: str, password: str = "secret") -> str:
    return must(node, "auth/authenticate", {"name": name, "password": password})["token"]


def enable(node: Any) -> str:
    """Creates root, and web with full access below /app/. Returns root's token."""
    for name in ("root", "web"):
        must(node, "auth/role/add", {"name": name})
        must(node, "auth/user/add", {"name": name, "password": "secret"})
        must(node, "auth/user/grant", {"user": name, "role": name})
    must(node, "auth/role/grant", {"name": "web", "perm": {
        "permType": "READWRITE", "key": base64.b64encode(b"/app/").decode(),
        "range_end": base64.b64encode(b"/app0").decode()}})
    must(node, "auth/enable", {})
    return login(node, "root")


@test(limit=90)
def a_login_and_a_role_count_on_every_node(base: str) -> None:
    """Danger: a client with several endpoints is refused by members that did not log it in, or accepted by members
    that have not applied a change."""
    with serving(base) as c:
        root = enable(c.members[0])
        for turn in range(20):
            token = login(c.members[turn % 3], "web")
            for other in c.members:
                must(other, "kv/put", {"key": KEY, "value": ""}, token)
        for turn in range(10):
            here, there = c.members[turn % 3], c.members[(turn + 1) % 3]
            must(here, "auth/user/revoke", {"name": "web", "role": "web"}, root)
            answer = ask(there, "kv/put", {"key": KEY, "value": ""}, token)
            expect(answer.get("code") in (3, 7), "after the role was taken away: %s" % answer)
            must(here, "auth/user/grant", {"user": "web", "role": "web"}, root)
        c.stop()


@test(limit=90)
def users_outlive_crashes(base: str) -> None:
    """Danger: a restart opens the store to everybody."""
    with serving(base) as c:
        enable(c.members[0])
        for member in c.members:
            member.kill()
        c.start()
        for member in c.members:
            answer = ask(member, "kv/range", {"key": KEY})
            expect_equal(answer.get("message"), "etcdserver: user name is empty", "without a token")
            must(member, "kv/range", {"key": KEY}, login(member, "web"))
        c.stop()


@test(limit=90)
def mounts_go_on_while_authentication_begins_and_ends(base: str) -> None:
    """Danger: a write that is in flight when authentication changes is lost or applied twice."""
    with serving(base) as c:
        root = enable(c.members[0])
        over, errors, counts = threading.Event(), [], [0, 0, 0]

        def write(number: int) -> None:
            path = "%s/f%d" % (c.members[number].root, number)
            while not over.is_set() or counts[number] == 0:
                try:
                    calls.put(path, b"%d" % counts[number])
                    counts[number] += 1
                except OSError as error:
                    errors.append("write %d on n%d: %s" % (counts[number], number + 1, error))
                    return

        writers = [threading.Thread(target=write, args=(n,)) for n in range(3)]
        for writer in writers:
            writer.start()
        for turn in range(30 if tap.SOAK else 9):
            must(c.members[turn % 3], "auth/disable", {}, root)
            must(c.members[(turn + 1) % 3], "auth/enable", {})
            root = login(c.members[0], "root")
        over.set()
        for writer in writers:
            writer.join()
        expect(not errors, "\n".join(errors))
        for number in range(3):
            expect_equal(calls.read("%s/f%d" % (c.members[(number + 1) % 3].root, number)),
                         b"%d" % (counts[number] - 1), "the last write of n%d" % (number + 1))
        tap.note("%s writes" % counts)
        c.stop()


@test(limit=120, soak="compares latencies")
def passwords_are_checked_beside_everything_else(base: str) -> None:
    """Danger: a client that guesses passwords blocks the service."""
    with serving(base, 1, ("--bcrypt-cost", "13")) as c:
        node = c.members[0]
        enable(node)
        token, took, over = login(node, "web"), [], threading.Event()

        def guess() -> None:
            while not over.is_set():
                began = time.monotonic()
                expect_equal(ask(node, "auth/authenticate", {"name": "web", "password": "guess"}).get("code"), 3, "a guess")
                took.append(time.monotonic() - began)

        guessers = [threading.Thread(target=guess) for _ in range(4)]
        for guesser in guessers:
            guesser.start()
        gets = []
        while len(took) < 8:
            began = time.monotonic()
            must(node, "kv/range", {"key": KEY}, token)
            gets.append(time.monotonic() - began)
        over.set()
        for guesser in guessers:
            guesser.join()
        gets.sort()
        tap.note("a guess took %.0f ms or more; of %d reads meanwhile the median %.1f ms, the 99th of 100 %.1f ms" % (
            min(took) * 1000, len(gets), gets[len(gets) // 2] * 1000, gets[len(gets) * 99 // 100] * 1000))
        tap.expect_rate(gets[len(gets) * 99 // 100] < min(took) / 2, "reads waited for passwords")
        c.stop()


@test(limit=90)
def signed_tokens_are_good_on_every_node(base: str) -> None:
    """Danger: the cluster refuses its own token, or a token outlives the permissions under which it was issued."""
    os.makedirs(base, exist_ok=True)
    key = os.path.join(base, "key")
    subprocess.run(["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key], check=True)
    tokens = "jwt,sign-method=ES256,priv-key=%s,ttl=%ds" % (key, 60 * tap.SLOW)
    with serving(base, 3, (*CHEAP, "--auth-token", tokens)) as c:
        root = enable(c.members[0])
        token = login(c.members[0], "web")
        head, claims, _ = (base64.urlsafe_b64decode(part + "=" * (-len(part) % 4)) for part in token.split("."))
        expect_equal(json.loads(head), {"alg": "ES256", "typ": "JWT"}, "its head")
        expect_equal(sorted(json.loads(claims)), ["exp", "revision", "username"], "its claims")
        for member in c.members:
            must(member, "kv/put", {"key": KEY, "value": ""}, "Bearer " + token)
            expect_equal(ask(member, "kv/put", {"key": KEY, "value": ""}, token[:-4] + "AAAA").get("message"),
                         "etcdserver: invalid auth token", "a token that somebody changed")
        must(c.members[0], "auth/role/add", {"name": "other"}, root)
        expect_equal(ask(c.members[0], "kv/put", {"key": KEY, "value": ""}, token).get("message"),
                     "etcdserver: revision of auth store is old", "a token from before a change")
        must(c.members[0], "kv/put", {"key": KEY, "value": ""}, login(c.members[0], "web"))
        c.stop()


@test(limit=60, needs=("etcdctl",))
def a_certificate_s_name_is_its_user(base: str) -> None:
    """Danger: any certificate grants root, or a user with the right certificate still needs a password."""
    ca = tls.authority(base)
    web, eve = (ca.pair(name, hosts=(), usage=tls.certs.CLIENT) for name in ("web", "eve"))
    with tls.TlsMember(base, "--client-cert-auth", "--trusted-ca-file", ca.file, *CHEAP,
                         pair=ca.pair("server", usage=tls.certs.SERVER)) as s:
        def typed(pair: Any, *words: str, status: int = 0) -> str:
            return tls.etcdctl(s.url, ca, pair, *words, status=status).strip().splitlines()[-1]
        for words in ("user add root:pw", "role add root", "user grant-role root root", "user add web --no-password",
                      "role add app", "role grant-permission app readwrite /app/ --prefix", "user grant-role web app",
                      "auth enable"):
            typed(web, *words.split())
        expect_equal(typed(web, "put", "/app/a", "1"), "OK", "the user of the certificate")
        expect("permission denied" in typed(web, "put", "/b", "1", status=1), "another's key")
        expect("permission denied" in typed(eve, "put", "/app/a", "1", status=1), "a name that is no user")
        quota = subprocess.run([rig.keelfs(), "quota", "set", "/app/", "1M", "--endpoints", s.url, "--cacert", ca.file,
                                "--cert", eve.cert_file, "--key", eve.key_file], capture_output=True, text=True)
        expect("user name not found" in quota.stderr, quota.stderr)
        expect_equal(typed(web, "--user", "root:pw", "put", "/b", "1"), "OK", "a token counts before the certificate")


def watch(node: Any, token: str) -> Any:
    """The stream of a watch that has been created."""
    port = re.findall(r"listening at http://127\.0\.0\.1:(\d+)", node.output())[-1]
    stream = urllib.request.urlopen(urllib.request.Request(
        "http://127.0.0.1:%s/v3/watch" % port, json.dumps({"create_request": {"key": KEY}}).encode(),
        {"Authorization": token}))
    expect_equal(json.loads(stream.readline())["result"].get("canceled"), None, "a new watch")
    return stream


ROOTS_METHODS = {"kv/range": {"key": KEY}, "kv/compaction": {"revision": 1}, "lease/grant": {"TTL": 60},
                 "maintenance/status": {}, "maintenance/hash": {}, "maintenance/defragment": {},
                 "maintenance/snapshot": {}, "maintenance/alarm": {}, "cluster/member/remove": {"ID": 1},
                 "cluster/member/list": {}, "lease/timetolive": {"ID": 1},
                 "auth/user/list": {}, "auth/user/get": {"name": "web"}, "auth/role/add": {"name": "more"},
                 "auth/user/changepw": {"name": "root", "password": "mine"}, "auth/disable": {}}


@test(limit=90)
def a_new_password_or_a_deleted_user_ends_tokens_for_every_method(base: str) -> None:
    """Danger: a stolen token of root still manages users, saves snapshots, or keeps watching."""
    calls.put(base + "/secret", b"s" * 32)
    for kind in ("simple", "jwt,sign-method=HS256,priv-key=%s/secret" % base):
        os.mkdir("%s/%s" % (base, kind[:3]))
        with serving("%s/%s" % (base, kind[:3]), 1, (*CHEAP, "--auth-token", kind)) as c:
            node = c.members[0]
            old = enable(node)
            must(node, "auth/user/grant", {"user": "web", "role": "root"}, old)
            old, web = login(node, "root"), login(node, "web")
            roots_watch, webs_watch = watch(node, old), watch(node, web)
            must(node, "auth/user/changepw", {"name": "root", "password": "new"}, old)
            root = login(node, "root", "new")
            must(node, "kv/put", {"key": KEY}, root)
            expect(json.loads(roots_watch.readline())["result"].get("canceled"), "root's watch continues")
            expect("events" in json.loads(webs_watch.readline())["result"], "another user's watch has ended")
            must(node, "auth/user/delete", {"name": "web"}, root)
            must(node, "auth/user/add", {"name": "web", "password": "secret"}, root)
            must(node, "auth/user/grant", {"user": "web", "role": "root"}, root)
            expect(json.loads(webs_watch.readline())["result"].get("canceled"), "a deleted user's watch continues")
            for token in (old, web):
                for path, body in ROOTS_METHODS.items():
                    answer = json.dumps(ask(node, path, body, token))
                    expect("invalid auth token" in answer, "%s with %s: %s" % (path, kind, answer[:200]))
            c.stop()


@test(limit=90)
def a_member_that_lags_changes_no_user_for_a_revoked_token(base: str) -> None:
    with serving(base) as c:
        old = enable(c.members[0])
        leader = c.leader()
        late = next(member for member in c.members if member is not leader)
        must(late, "auth/user/list", {}, old)
        port = int(re.findall(r"listening at http://127\.0\.0\.1:(\d+)", late.output())[-1])
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("GET", "/version")
        connection.getresponse().read()
        os.kill(late.pid, signal.SIGSTOP)
        try:
            must(leader, "auth/user/changepw", {"name": "root", "password": "new"}, old)
            connection.request("POST", "/v3/auth/disable", "{}", {"Authorization": old})
        finally:
            os.kill(late.pid, signal.SIGCONT)
        expect_equal(json.load(connection.getresponse()).get("message"), "etcdserver: invalid auth token")
        login(leader, "root", "new")
        c.stop()


@test(limit=90)
def a_member_without_a_quorum_trusts_no_token_for_administration(base: str) -> None:
    """It was down when the password changed, so by its own state the JWT is valid."""
    calls.put(base + "/secret", b"0123456789abcdef" * 4)
    with serving(base, 3, (*CHEAP, "--auth-token", "jwt,sign-method=HS256,priv-key=%s/secret" % base)) as c:
        leader, (late, other) = c.followers()
        old = enable(leader)
        must(late, "auth/user/list", {}, old)
        late.stop()
        must(leader, "auth/user/changepw", {"name": "root", "password": "new"}, old)
        leader.kill()
        other.kill()
        late.spawn()
        tap.wait_until(lambda: "waiting for a leader" in late.output(), 30, "the client port")
        local = {"maintenance/status": {}, "cluster/member/list": {}, "kv/range": {"key": KEY, "serializable": True}}
        for path, body in local.items():
            must(late, path, body, old)
        paths = ("maintenance/snapshot", "maintenance/hash", "maintenance/hashkv", "maintenance/defragment",
                 "maintenance/downgrade", "cluster/member/update")
        with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
            answers = pool.map(lambda path: ask(late, path, {}, old), paths)
        for path, answer in zip(paths, answers):
            expect(re.search("cannot reach a quorum to check the token|timed out", str(answer.get("error"))),
                   "%s: %s" % (path, tap.short(answer)))
        c.start([leader])
        expect("invalid auth token" in str(ask(late, "maintenance/snapshot", {}, old)), "with a quorum")


@test(limit=90)
def a_member_that_catches_up_sends_no_events_from_after_a_revocation(base: str) -> None:
    with serving(base) as c:
        leader, (late, _) = c.followers()
        root = enable(leader)
        stream = watch(late, login(late, "web"))
        late.freeze()
        must(leader, "auth/user/changepw", {"name": "web", "password": "new"}, root)
        must(leader, "kv/put", {"key": KEY, "value": "YQ=="}, root)
        must(leader, "kv/put", {"key": KEY, "value": "Yg=="}, root)
        late.thaw()
        result = json.loads(stream.readline())["result"]
        expect("invalid auth token" in result.get("cancel_reason", ""), result)


@test(limit=60, needs=("etcdctl",))
def a_root_certificate_saves_a_snapshot_without_a_quorum(base: str) -> None:
    ca = tls.authority(base)
    root, web = (ca.pair(name, hosts=(), usage=tls.certs.CLIENT) for name in ("root", "web"))
    with tls.TlsMember(base, "--client-cert-auth", "--trusted-ca-file", ca.file, *CHEAP,
                         pair=ca.pair("server", usage=tls.certs.SERVER)) as s:
        for words in ("user add root:pw", "role add root", "user grant-role root root", "user add web:pw", "auth enable",
                      "member add absent --peer-urls=http://127.0.0.1:%d -w json" % free_ports(1)[0]):
            tls.etcdctl(s.url, ca, root, *words.split())
        tls.etcdctl(s.url, ca, root, "snapshot", "save", base + "/saved.db")
        expect("permission denied" in tls.etcdctl(s.url, ca, web, "snapshot", "save", base + "/no.db", status=5),
               "another user's certificate")


@test(limit=60)
def the_member_list_needs_a_user_and_members_and_tools_still_get_it(base: str) -> None:
    """As in etcd 3.6, any user will do."""
    with cluster.Cluster(base, 0) as g:
        first = g.first(arguments=CHEAP)
        root = enable(first)
        expect_equal(ask(first, "cluster/member/list", {}).get("message"), "etcdserver: user name is empty")
        second = cluster.newcomer(base, "n2", "existing", g.members)
        g.all.append(second)
        must(first, "cluster/member/add", {"peerURLs": [second.peer_url], "isLearner": True}, root)
        second.start(30)
        for linearizable in (False, True):
            listed = must(first, "cluster/member/list", {"linearizable": linearizable}, login(first, "web"))
            expect_equal({member["name"] for member in listed["members"]}, {"n1", "n2"})
        top = subprocess.run([rig.keelfs(), "top", "--prefixes=0", "--user", "web:secret", "--endpoints",
                              first.url], capture_output=True, text=True)
        expect("n2" in top.stdout, top.stdout + top.stderr)
        mount = remote.Remote(base, "127.0.0.1:%d" % first.port, "remote", "", ["--user", "root:secret"])
        with contextlib.closing(mount):
            mount.start()
            for place in (first.root, mount.mounts[0]):
                expect(b"n2" in calls.read(place + "/.keelfs/members"), "the members at " + place)


def opens(node: Any, name: str, password: str) -> bool:
    return "token" in ask(node, "auth/authenticate", {"name": name, "password": password})


@test(limit=60)
def a_password_is_not_cut_at_a_nul_byte(base: str) -> None:
    with serving(base, 1) as c:
        node = c.members[0]
        root = enable(node)
        passwords = ("secret", "secret\0", "secret\0one", "secret\0two", "secret\0secret", "\0x")
        for password in passwords:
            must(node, "auth/user/changepw", {"name": "web", "password": password}, root)
            expect_equal([one for one in ("", *passwords) if opens(node, "web", one)], [password])
        expect(not opens(node, "root\0x", "secret"), "a name is cut")
        expect("error" in ask(node, "auth/user/delete", {"name": "web\0x"}, root), "a name is cut")
        calls.put(base + "/password", b"secret\0one\n")
        done = subprocess.run([rig.keelfs(), "mount", "--user", "web", "--password-file", base + "/password",
                               "127.0.0.1:1", base], capture_output=True, text=True)
        expect("NUL byte" in done.stderr, "a password file: " + done.stderr)
        c.stop()


@test(limit=60)
def a_password_can_be_set_by_its_hash(base: str) -> None:
    """The hash is that of "U*U" by crypt(3); etcd takes it in base64."""
    known = b"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"
    with serving(base, 1) as c:
        node = c.members[0]
        root = enable(node)
        web = login(node, "web")

        def change(hashed: bytes, **more: str) -> dict[str, Any]:
            return ask(node, "auth/user/changepw", {"name": "web", "hashedPassword": hashed.decode(), **more}, root)

        for bad in (known, *map(base64.b64encode, (b"plain", known[:-1], known.replace(b"$05$", b"$99$")))):
            expect_equal(change(bad).get("code"), 3, "the hash %r" % bad)
        must(node, "kv/range", {"key": KEY}, web)
        for version in (b"$2a$", b"$2b$"):  # etcd's, and that of keelfs 0.2.0
            expect("error" not in change(base64.b64encode(version + known[4:])), "a good hash")
            expect_equal([one for one in ("U*U", "secret", "") if opens(node, "web", one)], ["U*U"])
        expect_equal(ask(node, "kv/range", {"key": KEY}, web).get("code"), 16, "the old token")
        change(base64.b64encode(known), password="plain")
        expect(opens(node, "web", "plain"), "a password counts before a hash")
        must(node, "auth/user/add", {"name": "new", "hashedPassword": base64.b64encode(known).decode()}, root)
        expect(opens(node, "new", "U*U"), "a new user's hash")
        c.stop()


@test(limit=60)
def setting_the_same_password_ends_no_token(base: str) -> None:
    with serving(base, 1) as c:
        node = c.members[0]
        root = enable(node)
        known = base64.b64encode(b"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW").decode()
        must(node, "auth/user/changepw", {"name": "web", "hashedPassword": known}, root)
        web = must(node, "auth/authenticate", {"name": "web", "password": "U*U"})["token"]
        for same in ({"password": "U*U"}, {"hashedPassword": known}):
            expect("header" in must(node, "auth/user/changepw", {"name": "web", **same}, root), "the response's header")
            must(node, "kv/range", {"key": KEY}, web)
            expect_equal(ask(node, "auth/user/changepw", {"name": "web", **same}, web).get("code"), 7, "without root")
        must(node, "auth/user/changepw", {"name": "web", "password": "U*U*"}, root)
        expect_equal(ask(node, "kv/range", {"key": KEY}, web).get("code"), 16, "the token after a change")
        c.stop()


@test(limit=60)
def a_remote_mount_logs_in_again_when_its_watch_is_revoked(base: str) -> None:
    with serving(base, 1) as c:
        node = c.members[0]
        root = enable(node)
        endpoint = re.findall(r"listening at http://(127\.0\.0\.1:\d+)", node.output())[-1]
        mount = remote.Remote(base, endpoint, "remote", "consistency=serializable", ["--user", "root:secret"])
        try:
            mount.start()
            other_hash = base64.b64encode(b"$2b$04$AAAAAAAAAAAAAAAAAAAAA.2mZksZxWtTuqwEG/ws.mpoohz2Gro6G").decode()  # of "secret"
            must(node, "auth/user/changepw", {"name": "root", "hashedPassword": other_hash}, root)
            calls.put(node.root + "/f", b"later")
            tap.wait_until(lambda: calls.read_or_none(mount.root + "/f") == b"later", 20, "the change")
        finally:
            mount.close()
        c.stop()


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
