#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd json" tier=ci seconds=200 sanitize
"""JSON under /v3/ side by side with stock etcd: the same curl-like requests to
both, as etcd's documentation and its clients send them (but for D29, D30, D31 and
D32); no client shows a certificate here (D40), and only `../real/ops/ui/ui_test.py` a foreign origin (D41).

    KEELFS=build/cmd/keelfs tests/etcd/json_test.py [NAME...]"""

import base64
import http.client
import json
import shutil
import socket
import subprocess

import servers
from harness import h2, metrics, tap
from harness.tap import expect, expect_equal

# Fields that differ between any two servers, or that only etcd 3.6 reports.
OWN = {"cluster_id", "member_id", "raft_term", "leader", "dbSize", "raftIndex", "raftTerm",
       "raftAppliedIndex", "dbSizeInUse", "storageVersion", "dbSizeQuota", "downgradeInfo", "peerURLs", "clientURLs",
       "hash", "extensions", "historyBudget", "historySince", "owners"}


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def connect(address: str) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(address)


def common(value: object) -> object:
    if isinstance(value, dict):
        return {name: common(item) for name, item in value.items()
                if name not in OWN and not (name == "version" and "dbSize" in value)
                and not (name == "ID" and "peerURLs" in value)}
    return [common(item) for item in value] if isinstance(value, list) else value


def ask(address: str, path: str, body: str, **fields: str) -> tuple[int, str, object]:
    connection = connect(address)
    connection.request("POST", path, body.encode(), fields)
    answer = connection.getresponse()
    text = answer.read().decode()
    connection.close()
    kind = answer.getheader("content-type") or ""
    if kind == "application/json":
        return answer.status, kind, [common(json.loads(line)) for line in text.splitlines()]
    return answer.status, kind, text


def compare(both: tuple[str, str], path: str, body: object, **fields: str) -> object:
    """Sends the request to both servers, checks that the responses match, and returns the response."""
    text = body if isinstance(body, str) else json.dumps(body)
    theirs, ours = (ask(address, path, text, **fields) for address in both)
    if theirs[0] == 412:
        theirs = (400, *theirs[1:])  # as etcd 3.5 and 3.6 respond
    if theirs == (200, "", ""):  # grpc-gateway 2 gives an empty stream no type
        theirs = (200, "application/json", [])
    if theirs[0] != 200 and isinstance(theirs[2], list):  # grpc-gateway 2, as in Debian 13's etcd, omits this copy
        if theirs[2][0]["message"].startswith("proto:"):  # the texts of its decoder need not match
            theirs[2][0]["message"] = ours[2][0].get("message")
        theirs[2][0].setdefault("error", theirs[2][0]["message"])
    expect_equal(ours, theirs, "%s %s" % (path, text[:200]))
    return ours[2]


def lines(address: str, path: str, body: str, count: int) -> list[object]:
    """Returns the first lines of a streaming response."""
    connection = connect(address)
    connection.request("POST", path, body.encode())
    answer = connection.getresponse()
    got = [(answer.status, answer.getheader("content-type"))]
    got += [common(json.loads(answer.readline())) for _ in range(count)]
    answer.close()
    connection.close()
    return got


@tap.test(limit=60)
def the_examples_of_the_documentation(theirs: str, ours: str) -> None:
    both = (theirs, ours)
    compare(both, "/v3/kv/put", '{"key": "Zm9v", "value": "YmFy"}')
    got = compare(both, "/v3/kv/range", '{"key": "Zm9v"}')
    expect_equal(got[0]["kvs"][0]["value"], "YmFy")
    compare(both, "/v3/kv/range", '{"key": "Zm9v", "range_end": "Zm9w"}')
    compare(both, "/v3/kv/txn", '{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"2"}],'
                                '"success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}}]}')
    compare(both, "/v3/kv/txn", '{"compare":[{"version":"4","result":"EQUAL","key":"Zm9v","target":"VERSION"}],'
                                '"success":[{"requestRange":{"key":"Zm9v"}}]}')
    compare(both, "/v3/auth/user/add", '{"name": "", "password": "pass"}')


@tap.test(limit=60)
def every_kind_of_request(theirs: str, ours: str) -> None:
    both = (theirs, ours)
    key, end = b64("json/a"), b64("json/b")
    for path, body in (
            ("/v3/kv/put", {"key": key, "value": b64("x" * 5000), "prev_kv": True}),
            ("/v3/kv/put", {"key": key, "value": b64("<&>\u00e9"), "prevKv": True}),
            ("/v3beta/kv/range", {"key": key, "rangeEnd": end, "limit": 5, "sort_order": "DESCEND", "sortTarget": 2}),
            ("/v3/kv/range", {"key": key, "rangeEnd": end, "limit": "5", "sort_order": 2, "sort_target": "MOD"}),
            ("/v3/kv/range", {"key": key, "unknown": {"a": [1]}, "limit": None, "keys_only": True}),
            ("/v3/kv/range", {"key": key, "revision": 1000}),
            ("/v3/kv/deleterange", {"key": key, "prev_kv": True}),
            ("/v3/kv/deleterange", {"key": key}),
            ("/v3/kv/compaction", {"revision": 1000}),
            ("/v3/kv/txn", {}),
            ("/v3/kv/txn", {"success": [{"request_txn": {"failure": [{"request_range": {"key": key}}]}}]}),
            ("/v3/kv/txn", {"success": [{"request_put": {"key": key}}, {"request_put": {"key": key}}]}),
            ("/v3/lease/grant", {"TTL": 100, "ID": "77"}),
            ("/v3/lease/grant", {"TTL": 100, "ID": "77"}),
            ("/v3/lease/timetolive", {"ID": 78}),
            ("/v3/kv/lease/leases", {}),
            ("/v3/lease/keepalive", '{"ID":77}'),
            ("/v3/lease/keepalive", '{"ID":77}{"ID":"78"} {"ID":'),
            ("/v3/lease/keepalive", ""),
            ("/v3/kv/lease/revoke", {"ID": 77}),
            ("/v3/lease/revoke", {"ID": 77}),
            ("/v3/cluster/member/list", {}),
            ("/v3/cluster/member/remove", {"ID": 5}),
            ("/v3/maintenance/status", ""),
            ("/v3/maintenance/transfer-leadership", {"targetID": 5}),
            ("/v3/auth/user/list", {}),
            ("/v3/auth/role/get", {"role": "nobody"}),
            ("/v3/election/leader", {"name": b64("nobody")}),
            ("/v3/election/proclaim", {}),
            ("/v3/kv/range", ""), ("/v3/kv/range", "null"), ("/v3/kv/range", '{"key":"%s"} and more' % key)):
        compare(both, path, body)


@tap.test(limit=60)
def what_is_wrong_is_refused_alike(theirs: str, ours: str) -> None:
    """Status, code and shape match etcd's. The error texts of Go's decoder need not."""
    if "error" not in ask(theirs, "/v3/kv/range", "5")[2][0]:
        raise tap.Skip("etcd does not keep it: with grpc-gateway 2, its errors have another shape")
    for path, body in (
            ("/v3/kv/range", '{"key": "Zm9'), ("/v3/kv/range", '{"key": "*"}'), ("/v3/kv/range", '{"key": 5}'),
            ("/v3/kv/range", '{"key": "Zm9v", "limit": "x"}'), ("/v3/kv/range", '{"key": "Zm9v", "limit": 1.5}'),
            ("/v3/kv/range", '{"key": "Zm9v", "sort_order": "UP"}'), ("/v3/kv/range", "[]"), ("/v3/kv/range", "5"),
            ("/v3/kv/range", '{"key": "Zm9v", "limit": "9223372036854775808"}'), ("/v3/kv/range", "{key:1}"),
            ("/v3/kv/put", '{"prev_kv": "true"}'), ("/v3/kv/txn", '{"success": {}}'),
            ("/v3/watch", '{"create_request'), ("/v3/watch", '{"create_request": 5}'),
            ("/v3/lease/keepalive", '{"ID": []}'), ("/v3/kv/nothing", "{}"), ("/v3/", "{}"), ("/v3alpha/kv/range", "{}"),
            ("/v3/kv/range/", "{}")):
        answers = []
        for address in (theirs, ours):
            status, kind, got = ask(address, path, body)
            if isinstance(got, list):
                expect(got[0]["error"] == got[0]["message"] != "", got)
                got = (sorted(got[0]), got[0]["code"])
            answers.append((status, kind, got))
        expect_equal(answers[1], answers[0], "%s %s" % (path, body))


@tap.test(limit=60)
def watches_are_lines_that_come_as_they_happen(theirs: str, ours: str) -> None:
    key = b64("watched")
    for address in (theirs, ours):
        ask(address, "/v3/kv/put", json.dumps({"key": key, "value": "YQ=="}))
        ask(address, "/v3/kv/deleterange", json.dumps({"key": key}))
    create = '{"create_request": {"key": "%s", "start_revision": 1, "prev_kv": true}}' % key
    for body, count in ((create, 2), ('{"create_request":{"key":"YQ=="}} {"cancel_request":{"watch_id":"0"}}', 2),
                        ('{"create_request":{"key":"YQ=="}}{"create_request":{"key":"Yg==","range_end":"YQ=="}}'
                         '{"progress_request":{}}', 3)):
        status, *results = lines(theirs, "/v3/watch", body, count)
        results.sort(key=lambda line: "created" not in line["result"])  # etcd's progress response can overtake the others
        expect_equal(lines(ours, "/v3/watch", body, count), [status, *results], body)
    connection = connect(ours)
    connection.request("POST", "/v3/watch", '{"create_request": {"key": "%s"}}' % key)
    answer = connection.getresponse()
    expect(json.loads(answer.readline())["result"]["created"], "created")
    for value in ("YQ==", "Yg=="):
        ask(ours, "/v3/kv/put", json.dumps({"key": key, "value": value}))
        expect_equal(json.loads(answer.readline())["result"]["events"][0]["kv"]["value"], value)
    answer.close()
    connection.close()
    # A client that disconnects leaves no watcher behind.
    tap.wait_until(lambda: watchers(ours) == 0, 10, "no watcher is left")


def watchers(address: str) -> int:
    return int(metrics.value(address, "etcd_debugging_mvcc_watcher_total"))


@tap.test(limit=60)
def a_large_value_and_one_too_large(theirs: str, ours: str) -> None:
    for size in (1_000_000, 1_570_000, 1_580_000):
        compare((theirs, ours), "/v3/kv/put", {"key": "YQ==", "value": b64("x" * size)})
    got = compare((theirs, ours), "/v3/kv/range", {"key": "YQ=="})
    expect_equal(len(got[0]["kvs"][0]["value"]), len(b64("x" * 1_570_000)))
    status, _, got = ask(ours, "/v3/kv/put", json.dumps({"key": "YQ==", "value": b64("x" * 2_200_000)}))
    expect_equal((status, got[0]["code"]), (429, 8), "beyond a message of gRPC")


@tap.test(limit=60)
def a_snapshot_is_lines_of_base64(theirs: str, ours: str) -> None:
    _, _, got = ask(ours, "/v3/maintenance/snapshot", "{}")
    expect(len(b"".join(base64.b64decode(line["result"]["blob"]) for line in got)) % 512 == 32, got[-1])


@tap.test(limit=60)
def bodies_in_chunks_and_over_http_2(theirs: str, ours: str) -> None:
    if shutil.which("curl") is None:
        raise tap.Skip("curl is not installed")
    for more in ([], ["-H", "Transfer-Encoding: chunked"], ["--http2-prior-knowledge"], ["--http1.0"]):
        for path, body, want in (("put", '{"key":"aA==","value":"YQ=="}', "header"),
                                 ("range", '{"key":"aA=="}', "kvs")):
            got = subprocess.run(["curl", "-s", "-m", "%d" % (10 * tap.SLOW), *more,
                                  "http://%s/v3/kv/%s" % (ours, path), "-d", body],
                                 capture_output=True, check=True, text=True).stdout
            expect(want in json.loads(got), "%s: %s" % (more, got))


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


def open_body(address: str, path: str) -> socket.socket:
    host, port = address.rsplit(":", 1)
    s = socket.create_connection((host, int(port)), timeout=20 * tap.SLOW)
    s.sendall(b"POST %s HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" % path.encode())
    return s


def response_of(s: socket.socket) -> http.client.HTTPResponse:
    answer = http.client.HTTPResponse(s)
    answer.begin()
    return answer


@tap.test(limit=60)
def requests_of_a_stream_are_read_as_they_arrive(theirs: str, ours: str) -> None:
    """Responses arrive while the request body is still open, and match etcd's responses to the whole body."""
    compare((theirs, ours), "/v3/lease/grant", {"ID": 7, "TTL": 600})
    request = b' {"ID": "7", "unknown": "}\\"{"}\n'
    want = ask(theirs, "/v3/lease/keepalive", request.decode())[2][0]
    with open_body(ours, "/v3/lease/keepalive") as s:
        for byte in b"".join(chunk(bytes([byte])) for byte in request):
            s.sendall(bytes([byte]))
        answer = response_of(s)
        expect_equal(common(json.loads(answer.readline())), want)
        for count in (1, 1000):
            s.sendall(chunk(request) * count)
            expect_equal([common(json.loads(answer.readline())) for _ in range(count)], [want] * count)
        s.sendall(chunk(b"") + b"GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        expect(b"etcdserver" in answer.fp.read(), "the next request of the connection")
    link = h2.Connection(int(ours.rsplit(":", 1)[1]), timeout=20 * tap.SLOW).greet()
    link.send(h2.frame(h2.HEADERS, h2.END_HEADERS, 1, h2.fields("/v3/lease/keepalive", "application/json")))
    for _ in range(2):
        link.send(h2.frame(h2.DATA, 0, 1, request[:9]) + h2.frame(h2.DATA, 0, 1, request[9:]))
        line = next(payload for kind, _, _, payload in iter(link.read, None) if kind == h2.DATA)
        expect_equal(common(json.loads(line)), want, "over HTTP/2")
    link.send(h2.frame(h2.DATA, h2.END_STREAM, 1))
    expect_equal(link.answer(1), b"", "the end")
    link.close()


@tap.test(limit=60)
def a_stream_of_requests_that_goes_wrong_ends(theirs: str, ours: str) -> None:
    endless = b'{"a":"' + b"x" * 5_000_000
    for data, status in ((chunk(b"junk"), 500), (b"no size\r\n", 400), (chunk(endless), 413)):
        with open_body(ours, "/v3/watch") as s:
            s.sendall(data)
            expect_equal(response_of(s).status, status, tap.short(data))
    create = b'{"create_request":{"key":"YQ=="}}'
    for data in (b"", b"no size\r\n", chunk(endless)):
        with open_body(ours, "/v3/watch") as s:
            s.sendall(chunk(create))
            with response_of(s) as answer:
                expect(json.loads(answer.readline())["result"]["created"], "created")
                s.sendall(data)
                if data:
                    answer.fp.read()  # until the server closes
        tap.wait_until(lambda: watchers(ours) == 0, 10, "no watcher is left")
    for first in (b"", create):
        link = h2.Connection(int(ours.rsplit(":", 1)[1]), timeout=20 * tap.SLOW).greet()
        link.send(h2.frame(h2.HEADERS, h2.END_HEADERS, 1, h2.fields("/v3/watch", "application/json"))
                  + h2.frame(h2.DATA, 0, 1, first + endless[:100]))
        window, kind, flags = 900_000, 0, 0
        while kind != h2.RST_STREAM and not (kind == h2.HEADERS and flags & h2.END_STREAM):
            link.send(h2.frame(h2.DATA, 0, 1, b"x" * 16384) * (window // 16384))
            kind, flags, stream, payload = link.read()
            window = window % 16384 + (int.from_bytes(payload, "big") if (kind, stream) == (h2.WINDOW_UPDATE, 1) else 0)
        tap.wait_until(lambda: watchers(ours) == 0, 10, "no watcher is left")
        link.close()


@tap.test(limit=60)
def hostile_json_costs_little(theirs: str, ours: str) -> None:
    """Sends endless nesting, endless names and incomplete requests."""
    for body in ("[" * 2_000_000, '{"a":' * 500_000, '{"a":[' + "{}," * 700_000 + "{}]}",
                 "{'\"':[" + "[]," * 700_000 + "[]],'\"':1}", '{"%s":1}' % ("a" * 3_000_000)):
        status, _, got = ask(ours, "/v3/kv/range", body)
        expect_equal(status, 400, body[:20])
    host, port = ours.rsplit(":", 1)
    with socket.create_connection((host, int(port))) as s:
        s.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{")
    compare((theirs, ours), "/v3/kv/range", {"key": "bm8="})


@tap.test(limit=60)
def users_and_their_tokens(theirs: str, ours: str) -> None:
    both = (theirs, ours)
    for path, body in (("user/add", {"name": "root", "password": "pass"}), ("role/add", {"name": "root"}),
                       ("user/grant", {"user": "root", "role": "root"}), ("user/list", {}), ("enable", {}),
                       ("authenticate", {"name": "root", "password": "wrong"})):
        compare(both, "/v3/auth/" + path, body)
    tokens = [ask(address, "/v3/auth/authenticate", '{"name": "root", "password": "pass"}')[2][0]["token"]
              for address in both]
    for fields in ({}, {"Authorization": "wrong"}):
        compare(both, "/v3/kv/range", {"key": "YQ=="}, **fields)
    for name in ("Authorization", "Grpc-Metadata-Token"):
        for path, body in (("/v3/kv/put", '{"key": "YQ==", "value": "YQ=="}'), ("/v3/auth/user/get", '{"name": "root"}')):
            answers = [ask(address, path, body, **{name: token}) for address, token in zip(both, tokens)]
            expect_equal(answers[1], answers[0], "%s with %s" % (path, name))
            expect_equal(answers[1][0], 200)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: servers.Pair(servers.Etcd, servers.Keelfs, fresh=True))
