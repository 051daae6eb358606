#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd serving" tier=quick seconds=300
"""How a member and the client commands present themselves: schemes, a member's
first responses, and the encoding of JSON.  Each test also runs stock etcd or etcdctl.

    KEELFS=build/cmd/keelfs tests/etcd/serving_test.py"""

import base64
import concurrent.futures
import http.client
import json
import os
import socket
import ssl
import subprocess
import urllib.error
import urllib.request

import servers
from harness import h2, handover, rig, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal

BOTH = (servers.Etcd, servers.Keelfs)
LIMIT = 60 * tap.SLOW
# Some commands of etcdctl 3.4 ignore the variable, and all refuse it beside the flag.
TIMEOUT = "--command-timeout=" + os.environ.pop("ETCDCTL_COMMAND_TIMEOUT")
os.environ["ETCDCTL_API"] = "3"


def started(server):
    server.start()
    server.wait()
    return server


def run(program, *words):
    """The standard output of etcdctl or keelfs."""
    done = subprocess.run([program, *words], capture_output=True)
    expect(done.returncode == 0, "%s %r: %r" % (program, words, done.stderr))
    return done.stdout


def certificate():
    """The files of a self-signed certificate for 127.0.0.1, and of its key."""
    base = rig.directory()
    files = os.path.join(base, "crt"), os.path.join(base, "key")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
        "-addext", "subjectAltName=IP:127.0.0.1", "-out", files[0], "-keyout", files[1])
    return files


def post(url, path, **body):
    """The first JSON object of the response; empty if the request fails."""
    try:
        with urllib.request.urlopen(url + "/v3/" + path, json.dumps(body).encode(), LIMIT) as response:
            answer = json.loads(response.readline().decode())
            return answer.get("result", answer)
    except (OSError, http.client.HTTPException):
        return {}


@tap.test(limit=120, needs=("etcdctl", "openssl"))
def a_port_that_is_listed_with_both_schemes_serves_both() -> None:
    """The TLS side still requires a certificate, and a port with one scheme serves only that."""
    crt, key = certificate()
    anonymous, known = (ssl.create_default_context(cafile=crt) for _ in range(2))
    known.load_cert_chain(crt, key)

    def answers(url, context):
        try:
            with urllib.request.urlopen(url + "/version", timeout=LIMIT, context=context) as response:
                return "etcdserver" in json.load(response)
        except (OSError, http.client.HTTPException):
            return False

    def check(name, both, plain, secure):
        for url, context, wanted in (("http://" + both, None, True), ("https://" + both, known, True),
                                     ("https://" + both, anonymous, False), ("https://" + plain, known, False),
                                     ("http://" + secure, None, False), ("https://" + secure, known, True)):
            expect_equal(answers(url, context), wanted, "%s answers at %s" % (name, url))
        # A race at its start often keeps etcd 3.4 from serving plain gRPC on such a port.
        run("etcdctl", TIMEOUT, "--endpoints", "http://" + (plain if name == "etcd" else both), "put", "key", "value")
        expect_equal(run("etcdctl", TIMEOUT, "--endpoints", "https://" + both, "--cacert", crt, "--cert", crt,
                         "--key", key, "get", "key"), b"key\nvalue\n", "gRPC over TLS at " + name)

    for make, schemes in ((servers.Etcd, ("http", "https")), (servers.Keelfs, ("http", "https")),
                          (servers.Keelfs, ("https", "http", "https"))):
        ports = free_ports(4)
        addresses = both, plain, secure = ["127.0.0.1:%d" % port for port in ports[:3]]
        urls = ["%s://%s" % (scheme, both) for scheme in schemes] + ["http://" + plain, "https://" + secure]
        server = started(make(["--listen-client-urls", ",".join(urls), "--cert-file", crt, "--key-file", key,
                               "--client-cert-auth", "--trusted-ca-file", crt], ports=(ports[1:2], ports[3:])))
        check(server.name, *addresses)
        if make is servers.Keelfs:
            handover.hand_over(server.node)
            tap.wait_until(lambda: answers("https://" + secure, known), 60, "the end of the reload")
            check("keelfs after a reload", *addresses)
        server.close()


@tap.test(limit=120, needs=("etcdctl", "openssl"))
def the_client_names_the_scheme_that_it_uses() -> None:
    crt, key = certificate()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(crt, key)
    context.set_alpn_protocols(["h2"])
    # ":method: POST", then ":scheme", as indexes into HPACK's static table (RFC 7541, appendix A).
    for scheme, flags, wanted in (("http", [], b"\x83\x86"), ("https", ["--cacert", crt], b"\x83\x87")):
        for program in ("etcdctl", rig.keelfs()):
            with socket.create_server(("127.0.0.1", 0)) as listener:
                url = "%s://127.0.0.1:%d" % (scheme, listener.getsockname()[1])
                client = subprocess.Popen([program, TIMEOUT, "--endpoints", url, *flags, "get", "key"],
                                          stderr=subprocess.DEVNULL)
                listener.settimeout(LIMIT)
                connection = listener.accept()[0]
                if scheme == "https":
                    connection = context.wrap_socket(connection, server_side=True)
                with connection, connection.makefile("rb") as stream:
                    expect_equal(stream.read(len(h2.PREFACE)), h2.PREFACE, "the preface")
                    connection.sendall(h2.frame(h2.SETTINGS, 0, 0))
                    kind = None
                    while kind != h2.HEADERS:
                        head = stream.read(9)
                        kind, payload = head[3], stream.read(int.from_bytes(head[:3], "big"))
                    client.kill()
                    client.wait()
            expect_equal(payload[:2], wanted, "the first header fields of %s for %s" % (program, url))


@tap.test(limit=180)
def a_member_that_joins_shows_no_state_from_before_it_was_added() -> None:
    requests = {"maintenance/status": {}, "maintenance/hash": {}, "lease/leases": {},
                "kv/range": {"key": "aw==", "serializable": True, "count_only": True},
                "kv/txn": {"success": [{"request_range": {"key": "aw==", "serializable": True, "count_only": True}}]},
                "watch": {"create_request": {"key": "aw=="}}, "cluster/member/list": {}}
    value = base64.b64encode(bytes(100000)).decode()
    for make in BOTH:
        ports = free_ports(4)
        clients, peers = ports[:2], ports[2:]
        first = started(make(ports=(clients[:1], peers[:1])))
        url = "http://" + first.address
        for _ in range(20):
            last = int(post(url, "kv/put", key="aw==", value=value)["header"]["revision"])
        tap.wait_until(lambda: post(url, "cluster/member/add", peerURLs=["http://127.0.0.1:%d" % peers[1]]), 30, "the add")
        second = make(["--initial-cluster-state=existing"], number=2, ports=(clients, peers))

        def first_response(path):
            return tap.wait_until(lambda: post("http://" + second.address, path, **requests[path]).get("header"), 60, path)

        with concurrent.futures.ThreadPoolExecutor(len(requests)) as pool:
            headers = pool.map(first_response, requests)
            second.start()
            for path, header in zip(requests, headers):
                # In etcd, the member list has no revision.
                expect_equal(int(header.get("revision", last)), last, "the revision in %s of %s" % (path, first.name))
        first.close()
        second.close()


NAMES = [b"j\xfcrgen", b"surrogate \xed\xa0\x80", b"overlong \xe0\x80\xaf", b"beyond \xf4\x90\x80\x80",
         b"caf\xc3\xa9 cut \xe2\x82", b"\xf0\x9f\x99\x82 \"<\t\x7f\\"]


@tap.test(limit=120, needs=("etcdctl",))
def json_is_utf8_whatever_bytes_a_name_has() -> None:
    found = []
    for make, program in zip(BOTH, ("etcdctl", rig.keelfs())):
        server = started(make())
        ask = (program, TIMEOUT, "--endpoints", server.address)
        for name in NAMES:
            run(*ask, "role", "add", name)
            run(*ask, "user", "add", name, "--no-password")
        run(*ask, "user", "grant-role", NAMES[0], NAMES[1])
        found.append([json.loads(run(*ask, *words, "-w", "json").decode())[field] for words, field in (
            (("user", "list"), "users"), (("role", "list"), "roles"), (("user", "get", NAMES[0]), "roles"))])
        response = post("http://" + server.address, "auth/user/list")
        # grpc-gateway 2, as in Debian 13's etcd, refuses such names.
        found[-1].append(response.get("users", found[0][0]) if program == "etcdctl" else response["users"])
        server.close()
    expect_equal(found[1], found[0], "the names")


def messages(server):
    """The messages of its standard output and standard error, which must be JSON lines in UTF-8."""
    with open(server.log if server.name == "etcd" else server.node.log, "rb") as log:
        lines = log.read().splitlines()
    found = []
    for line in lines:
        try:
            found.append(json.loads(line.decode())["msg"])
        except ValueError:
            raise tap.Failure("%s printed a line that is not JSON: %r" % (server.name, line))
    return found


@tap.test(limit=120)
def every_line_of_a_json_log_is_json() -> None:
    name = os.fsdecode(b"n\xfc\xed\xa0\x80")
    for make, flag in zip(BOTH, ("--log-level=info", "--log-format=json")):
        ports = free_ports(2)
        server = started(make([flag, "--name", name, "--initial-cluster", "%s=http://127.0.0.1:%d" % (name, ports[1])],
                              ports=(ports[:1], ports[1:])))
        tap.wait_until(lambda: "n" + "\\ufffd" * 4 in server.output(), 20, "the name in the log of " + server.name)
        if make is servers.Keelfs:
            server.node.stop()
        else:
            server.close()  # a clean stop of etcd 3.4 can print a plain warning of its gRPC library
        messages(server)
    expect(any("ready to serve client requests" in text for text in messages(server)), "no line reports readiness")


@tap.test(limit=120)
def a_start_that_fails_reports_the_reason_in_json() -> None:
    """Even before the log is open."""
    missing = os.path.join(rig.directory(), "missing", "log")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        in_use = "--listen-client-urls=http://127.0.0.1:%d" % taken.getsockname()[1]
        for server, reason in ((servers.Etcd([in_use]), ""),
                               (servers.Keelfs(["--log-format=json", in_use]), "in use"),
                               (servers.Keelfs(["--log-format=json", "--heartbeat-interval=900"]), "5 times"),
                               (servers.Keelfs(["--log-format=json", "--mount-options=unknown"]), "unknown"),
                               (servers.Keelfs(["--log-format=json", "--log-outputs=" + missing]), missing)):
            server.start()
            tap.wait_until(lambda: not server.alive(), 30, "the end of " + server.name)
            expect(any(reason in text for text in messages(server)), "no line has %r: %s" % (reason, server.output()))


@tap.test(limit=120, needs=("setpriv", "fusermount3"))
def the_error_of_fusermount3_is_logged_in_json() -> None:
    if os.geteuid() != 0:
        raise tap.Skip("only root can take the privilege to mount from fusermount3")
    rig.need_mounts()
    server = servers.Keelfs(["--log-format=json"], mounts=("m",))
    server.node.wrap = ["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"]
    server.start()
    tap.wait_until(lambda: not server.alive(), 30, "the end of the server")
    expect(any(text.startswith("fusermount3: ") for text in messages(server)), server.output())


@tap.test(limit=120)
def the_error_of_the_log_compressor_is_logged_in_json() -> None:
    base = rig.directory()
    log = os.path.join(base, "a.log")
    for path, text in ((log, '{"msg":""}\n' * 100000),
                       (os.path.join(base, "gzip"), "#!/bin/sh\nprintf '\\ngzip: disk full\\n' >&2; exit 1\n")):
        with open(path, "w") as file:
            file.write(text)
        os.chmod(path, 0o755)
    server = servers.Keelfs(["--log-format=json", "--log-outputs=stderr," + log, "--enable-log-rotation",
                             '--log-rotation-config-json={"maxsize": 1, "compress": true}'])
    server.node.wrap = ["env", "PATH=%s:%s" % (base, os.environ["PATH"])]
    started(server)
    tap.wait_until(lambda: "gzip: disk full" in server.output(), 20, "the error of gzip")
    server.node.stop()
    expect(any(text.endswith("gzip: disk full") for text in messages(server)), server.output())


@tap.test(limit=120)
def a_member_name_that_etcd_escaped_survives_a_migration() -> None:
    name = os.fsdecode('\u00e9<&>"\\\t\n\x08\u2028\U0001f600'.encode() + b"\xff")
    ports = free_ports(2)
    etcd = started(servers.Etcd(["--name", name, "--initial-cluster", "%s=http://127.0.0.1:%d" % (name, ports[1])],
                                ports=(ports[:1], ports[1:])))
    ask = ("etcdctl", TIMEOUT, "--endpoints", etcd.address, "-w", "json")
    wanted = json.loads(run(*ask, "member", "list"))["members"][0]["name"]
    etcd.process.terminate()
    etcd.process.wait()
    server = servers.Keelfs(["--name", wanted, "--initial-cluster", "%s=http://127.0.0.1:%d" % (wanted, ports[1])],
                            ports=(ports[:1], ports[1:]))
    server.node.data = os.path.join(etcd.base, "data")
    started(server)
    expect_equal(json.loads(run(*ask, "member", "list"))["members"][0]["name"], wanted, "the name")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: servers.Nothing())
