#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd http" tier=quick seconds=200
"""Plain HTTP side by side with stock etcd: methods, paths and fields, as probes,
load balancers, browsers and scanners send them.

    KEELFS=build/cmd/keelfs tests/etcd/http_test.py [NAME...]"""

import http.client

import servers
from harness import etcdctl, metrics, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal

METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "BREW")
# Not /livez and /readyz, which 3.4 does not have, nor what D24 and D25 name.
PATHS = ("/", "/health", "/version", "/metrics", "/nothing", "/health/", "/version/", "/Health",
         "/healthz", "//health", "/a/../health", "/./version", "/a/b/../../nothing", "/..", "//",
         "/%68ealth", "/%2fhealth", "/a%20b/../c%20d?x=y", "/health?serializable=true",
         "/health?exclude=NOSPACE", "/version?x", "/v2/keys", "/members", "/%zz",
         "http://example.com/health", "https://example.com/health", "/é")
FIELDS = ("content-type", "allow", "location", "x-content-type-options",
          "access-control-allow-origin", "access-control-allow-methods",
          "access-control-allow-headers")


def ask(port: int, method: str, path: str, **fields: str) -> dict[str, object]:
    """Sends one request on a new connection, and returns the parts of the response that must be equal."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    # Send raw bytes, because the module refuses some requests that other clients send.
    connection._encode_request = lambda line: line.encode()
    connection._validate_path = lambda url: None
    connection.putrequest(method, path, skip_host="host" in fields, skip_accept_encoding=True)
    for name, value in fields.items():
        connection.putheader(name, value)
    connection.endheaders()
    answer = connection.getresponse()
    try:
        body = answer.read()
    except ConnectionResetError:  # Go closes the connection while a refused request is still being sent
        body = b"cut"
    connection.close()
    got: dict[str, object] = {name: answer.getheader(name) for name in FIELDS}
    got["content-type"] = (answer.getheader("content-type") or "").replace("; escaping=underscores", "")  # D28
    got["status"] = answer.status
    got["has a body"] = len(body) > 0
    if answer.status == 301:
        got.pop("content-type")  # a page for people, in etcd with a link
        got.pop("has a body")
    return got


def compare(ports: list[int], method: str, path: str, **fields: str) -> None:
    theirs, ours = (ask(port, method, path, **fields) for port in ports)
    expect_equal(ours, theirs, "%s %s %s" % (method, path, fields or ""))


class Both:
    """etcd and keelfs with the same flags: two ports each."""

    plain = None

    def __init__(self, *arguments: str) -> None:
        self.more = arguments
        self.servers: list[servers.Etcd | servers.Keelfs] = []
        self.metrics: list[int] = []

    def __enter__(self) -> "Both":
        self.metrics = free_ports(2)
        for make, port in zip((servers.Etcd, servers.Keelfs), self.metrics):
            server = make(["--listen-metrics-urls", "http://127.0.0.1:%d" % port, *self.more])
            self.servers.append(server)
            server.start()
        for server in self.servers:
            server.wait()
        return self

    def __exit__(self, *_: object) -> None:
        for server in self.servers:
            server.close()

    def ports(self) -> list[int]:
        return [int(s.address.rsplit(":", 1)[1]) for s in self.servers]


@tap.test(limit=120)
def every_method_at_every_path() -> None:
    with Both() as both:
        for method in METHODS:
            for path in PATHS:
                compare(both.ports(), method, path)
        for method in ("OPTIONS", "GET"):
            compare(both.ports(), method, "*")


@tap.test(limit=120)
def the_port_for_metrics() -> None:
    """etcd has no /version on that port, but keelfs keeps serving it."""
    with Both() as both:
        for method in METHODS:
            for path in PATHS:
                if "version" not in path:
                    compare(both.metrics, method, path)


@tap.test(limit=60)
def extensive_metrics() -> None:
    """Checks the histogram that etcd's alert for slow requests needs."""
    name = "grpc_server_handling_seconds"
    want = '%s_bucket{grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary",le="%s"}'
    with Both("--metrics=extensive") as both:
        for server in both.servers:
            etcdctl.run(server.address, "get", "a")
        kinds = []
        for port in both.ports():
            lines = metrics.page("127.0.0.1:%d" % port).splitlines()
            bounds = [line.split('le="')[1].split('"')[0] for line in lines
                      if line.startswith(name + '_bucket{grpc_method="Range"')]
            kinds.append((bounds, "# TYPE %s histogram" % name in lines))
            expect(want % (name, "+Inf") + " 1" in lines, [n for n in lines if name in n][:20])
        expect_equal(kinds[1], kinds[0])


@tap.test(limit=60)
def origins_and_host_names() -> None:
    with Both("--cors=http://a.example:80,http://b.example:8080",
              "--host-whitelist=localhost,a.example,127.0.0.1") as both:
        for origin in ("http://a.example:80", "http://b.example:8080", "http://c.example:80", ""):
            for method in ("GET", "OPTIONS"):
                compare(both.ports(), method, "/version", host="localhost", origin=origin)
        for host in ("localhost", "localhost:1", "a.example:2379", "b.example", "127.0.0.1:1", "",
                     "a.example:1:2"):
            compare(both.ports(), "GET", "/version", host=host)
        for port in both.metrics:
            answer = ask(port, "GET", "/health", host="b.example")
            expect_equal(answer["status"], 200, "for metrics anybody may ask")


@tap.test(limit=60)
def probes_of_3_6() -> None:
    """The probes that kubelets send to a static pod work on both ports."""
    with Both() as both:
        for port in (both.ports()[1], both.metrics[1]):
            for path in ("/livez", "/readyz", "/livez/serializable_read", "/readyz?verbose",
                         "/readyz?exclude=non_learner",
                         "/health?exclude=NOSPACE&serializable=true", "/health?serializable=false"):
                expect_equal(ask(port, "GET", path)["status"], 200, path)
            refused = ask(port, "POST", "/readyz")
            expect((refused["status"], refused["allow"]) == (405, "GET"), refused)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: servers.Nothing())
