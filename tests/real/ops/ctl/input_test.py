#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real input" tier=quick seconds=360
"""Files in the forms that editors save either work or are refused with the cause. Oversized input is refused in
bounded memory. Limits that refuse clients are logged."""

import contextlib
import os
import resource
import socket
import ssl
import subprocess

from harness import calls, h2, rig, tap
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

BOM = b"\xef\xbb\xbf"


def utf16(text):
    return text.decode().encode("utf-16")


def crlf(text):
    return text.replace(b"\n", b"\r\n")


def restrict():
    rig.die_with_parent()
    resource.setrlimit(resource.RLIMIT_CPU, (int(5 * tap.SLOW),) * 2)


def run(*words, **how):
    done = subprocess.run([rig.keelfs(), *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          preexec_fn=restrict, **how)
    return done.returncode, done.stdout.decode(errors="replace")


def refused(cause, *words, **how):
    status, text = run(*words, **how)
    expect(status > 0 and cause in text, "%s: wanted %r, got %d: %s" % (" ".join(words), cause, status, text[-500:]))


@contextlib.contextmanager
def server(base, *flags, scheme="http", mounts=(), wrap=()):
    port, = free_ports(1)
    url = "%s://127.0.0.1:%d" % (scheme, port)
    node = Member(rig.directory(base), mounts=mounts, wrap=wrap,
                  arguments=["--listen-client-urls", url, "--advertise-client-urls", url, *flags])
    node.port, node.endpoint = port, "--endpoints=" + url
    try:
        node.start()
        yield node
    finally:
        node.close()


def openssl(*arguments, **how):
    return subprocess.run(["openssl", *arguments], check=True, capture_output=True, **how).stdout


def tls_files(base):
    """The PEM of a self-signed certificate, its key, and a revocation list."""
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=m",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "x509", cwd=base)
    calls.put(base + "/db", b"")
    calls.put(base + "/cnf", b"[ca]\ndefault_ca=d\n[d]\ndatabase=db\ndefault_md=sha256\n")
    crl = openssl("ca", "-config", "cnf", "-cert", "x509", "-keyfile", "key", "-gencrl", "-crldays", "2", cwd=base)
    return {"x509": calls.read(base + "/x509"), "pkey": calls.read(base + "/key"), "crl": crl}


def tls_flags(base, files):
    for kind, data in files.items():
        calls.put("%s/saved.%s" % (base, kind), data)
    return [flag.replace("@", base + "/saved.") for flag in (
        "--cert-file=@x509", "--key-file=@pkey", "--trusted-ca-file=@x509", "--client-crl-file=@crl",
        "--auth-token=jwt,sign-method=ES256,priv-key=@pkey,pub-key=@x509")]


@test(limit=90, needs=("openssl",))
def certificates_keys_and_lists_work_however_they_were_saved(base):
    files = tls_files(base)
    forms = (lambda kind, pem: openssl(kind, "-outform", "der", input=pem),
             lambda kind, pem: BOM + crlf(pem),
             lambda kind, pem: pem.replace(b"\n", b"\r"),
             lambda kind, pem: b"0 title: |\n\t" + pem.replace(b"\n", b" \n\n\xc2\xa0 "),
             lambda kind, pem: pem.replace(b"\n", b" "),
             lambda kind, pem: b"".join(BOM + one.rstrip() for one in files.values()))
    context = ssl.create_default_context(cafile=base + "/x509")
    context.load_cert_chain(base + "/x509", base + "/key")
    for form in forms:
        with server(base, *tls_flags(base, {kind: form(kind, pem) for kind, pem in files.items()}),
                    scheme="https") as node:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", node.port)),
                                     server_hostname="127.0.0.1") as secure:
                secure.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                expect(b" 200 " in secure.recv(100), node.output())


@test(limit=60, needs=("openssl",))
def unusable_certificates_keys_and_lists_are_refused_with_the_cause(base):
    files = tls_files(base)
    pkcs12 = openssl("pkcs12", "-export", "-in", "x509", "-inkey", "key", "-passout", "pass:", cwd=base)
    rows = [("pkey", openssl(tool, "-aes128", "-passout", "pass:secret", input=files["pkey"]), "with a password")
            for tool in ("pkey", "ec")]
    for kind, pem in files.items():
        lines = pem.splitlines(keepends=True)
        rows += [(kind, data, cause) for data, cause in (
            (utf16(pem), "UTF-16"), (b" \r\n", "is empty"), (pem[:100], "truncated"), (pkcs12, "PKCS#12"),
            (pem[:60] + pem[61:], "not base64"), (b"".join(lines[:2] + lines[-1:]), "damaged"),
            (pem.replace(b"\n", b"\\n"), "instead of line breaks"), (b"".join(lines[1:-1]), "neither PEM"),
            (b"".join(b"# " + line for line in lines), "no line starts with"),
            (files["pkey" if kind == "crl" else "crl"], "is of the wrong type"))]
    rows += [(kind, files[kind] + files[kind][:100], "PEM block 2") for kind in ("x509", "crl")]
    for kind, data, cause in rows:
        refused(cause, "server", "--data-dir", base + "/data", "--listen-client-urls=",
                *tls_flags(base, {**files, kind: data}))


@test(limit=60)
def transactions_and_passwords_work_or_are_refused_with_the_cause(base):
    text = b'ver("/none") = "0"\n\nput /a %d\n\n\n'
    with server(base, mounts=("m",)) as node:
        def through_mount(data):
            with open(node.mounts[0] + "/.keelfs/txn", "r+b", buffering=0) as f:
                for step in (lambda: f.write(data), lambda: f.read()):
                    with contextlib.suppress(OSError):
                        answer = step()
                        if isinstance(answer, bytes):
                            return answer.decode()
                return f.read().decode()  # the reason follows the error

        for ask in (through_mount, lambda data: run(node.endpoint, "txn", input=data)[1]):
            for number, form in enumerate((crlf, lambda data: BOM + data, lambda data: crlf(crlf(data)))):
                expect_equal(ask(form(text % number)), "SUCCESS\n\nOK\n")
                expect_equal(calls.read(node.mounts[0] + "/a"), b"%d" % number)
            for data, cause in ((utf16(text), "UTF-16"), (text.replace(b"\n", b"\r"), "CR line endings"),
                                (text[:-2] % 1, "with an empty line"), (utf16(b"{}"), "UTF-16")):
                expect(cause in ask(data), "%r: %s" % (data, ask(data)))
        expect('"succeeded":true' in through_mount(BOM + b"\r\n {\r\n}\r\n"), "JSON after a byte order mark")
        add = (node.endpoint, "user", "add", "root", "--interactive=false")
        refused("UTF-16", *add, input=utf16(b"secret\r\n"))
        for words, data in ((add, BOM + b"secret\r\n"), ((node.endpoint, "auth", "enable"), b""),
                            ((node.endpoint, "--user=root:secret", "get", "a"), b"")):
            status, said = run(*words, input=data)
            expect_equal(status, 0, said)


@test(limit=90, needs=("yes",))
def endless_input_is_refused(base):
    with server(base) as node:
        for words, line in ((("put", "a"), "x"), (("txn",), 'ver("a") = "0"'), (("txn",), None),
                            (("watch", "-i"), None), (("user", "add", "a", "--interactive=false"), None)):
            with subprocess.Popen(["yes", line] if line else ["cat", "/dev/zero"], stdout=subprocess.PIPE) as source:
                refused(" too l", node.endpoint, *words, stdin=source.stdout)
                source.kill()
        refused("too large", node.endpoint, "--cacert=/dev/zero", "get", "a")
    for flags in (["--config-file=/dev/zero"], ["--auth-token=jwt,sign-method=ES256,pub-key=/dev/zero"]):
        refused("too large", "server", "--data-dir", base + "/data", "--listen-client-urls=", *flags)
    largest_kib = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
    expect(largest_kib < 512 << 10, "a process took %d KiB" % largest_kib)


@test(limit=60, needs=("prlimit",))
def limits_that_refuse_clients_are_logged(base):
    with server(base, "--max-request-bytes=1000", "--max-txn-ops=1", "--max-concurrent-streams=2",
                wrap=("prlimit", "--nofile=128")) as node, contextlib.ExitStack() as sockets:
        def send(data):
            sockets.enter_context(socket.create_connection(("127.0.0.1", node.port))).sendall(data)

        def logged(text):
            tap.wait_until(lambda: text in node.output(), 10, "a line with %r" % text)

        for size, text in ((2000, "request is too large"), (1 << 20, "larger than max")):
            refused(text, node.endpoint, "put", "a", input=b"x" * size)
            logged(text)
        refused("too many operations", node.endpoint, "txn", input=b"\nget a\nget b\n\n\n")
        logged("too many operations")
        hello = h2.PREFACE + h2.frame(h2.SETTINGS, 0, 0)
        watch = h2.fields("/etcdserverpb.Watch/Watch")
        for data, text in (
                (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999\r\n\r\n", "body is too large"),
                (hello + h2.frame(h2.PING, 0, 0, bytes(8)) * 9, "too_many_pings"),
                (hello + b"".join(h2.frame(h2.HEADERS, h2.END_HEADERS, i, watch) for i in (1, 3)),
                 "--max-concurrent-streams")):
            began = tap.clock()
            for _ in range(20):
                send(data)
            logged(text)
            expect(node.output().count(text) <= 2 + tap.clock() - began, "a line for each client:\n" + node.output())
        for _ in range(128):
            send(b"")
        logged("has reached its limit of")  # of connections, which leaves descriptors for the member itself
        resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (3, 3))
        send(b"")
        logged(os.strerror(24))


@test(limit=60)
def commands_take_files_that_are_there(base):
    """As in etcdctl, the end of the input ends `watch -i` with status 3."""
    calls.put(base + "/commands", b"watch /k\n")
    client, peer = ("http://127.0.0.1:%d" % port for port in free_ports(2))
    server = subprocess.Popen([rig.keelfs(), "server", "--data-dir", base + "/data", "--listen-client-urls", client,
                               "--advertise-client-urls", client, "--listen-peer-urls", peer],
                              stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
    try:
        tap.wait_until(lambda: run("--endpoints", client, "get", "/k")[0] == 0, 30, "the server")
        for path in base + "/commands", os.devnull:
            with open(path) as commands:
                expect_equal(run("--endpoints", client, "watch", "-i", stdin=commands),
                             (3, "Error: Error reading watch request line: EOF\n"), path)
        calls.put(base + "/s.db.part", b"a leftover")
        os.chmod(base + "/s.db.part", 0o644)
        expect_equal(run("--endpoints", client, "snapshot", "save", base + "/s.db")[0], 0, "the status of a save")
        expect_equal(oct(os.stat(base + "/s.db").st_mode & 0o777), "0o600", "the snapshot's mode")
    finally:
        server.kill()
        server.wait()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
