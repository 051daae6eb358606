#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real remote_faults" tier=quick seconds=400
"""`keelfs mount` when a member hangs, credentials are refused or renewed, or a proxy is in between."""

import contextlib
import fcntl
import os
import re
import signal
import socket
import subprocess
import time

from harness import calls, cluster, remote, rig, tap
from harness.member import standalone
from harness.ports import free_ports
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

TIMEOUT = "--command-timeout=%ds" % (10 * tap.SLOW)


def command(server, *words):
    done = remote.run("--endpoints", server.endpoint, TIMEOUT, *words)
    expect_equal(done.returncode, 0, "%s: %s" % (words, done.stderr))
    return done.stdout


def make_certificates(base, ca_name):
    """A CA, and the pairs `server` and `client` that it signs."""
    def make(name, subject, *more):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                        "-subj", "/CN=" + subject, "-keyout", name + ".key", "-out", name + ".crt", *more],
                       cwd=base, check=True, capture_output=True)
    make("ca", ca_name)
    for name in ("server", "client"):
        make(name, name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1")


def tls_server(base, *arguments, kind="keelfs"):
    return standalone(base=base, kind=kind, scheme="https", arguments=[
        "--cert-file", base + "/server.crt", "--key-file", base + "/server.key", "--trusted-ca-file", base + "/ca.crt",
        *arguments])


def expect_refused(base, endpoints, cause, *flags):
    """A mount that waited for --patience would exceed the limit of the test."""
    os.makedirs(base + "/m", exist_ok=True)
    done = remote.run("mount", "--patience", "1h", *flags, endpoints, "m", cwd=base)
    expect_equal(done.returncode, 1, "exit status")
    expect(re.search("was refused: .*" + cause, done.stderr) and "does not answer" not in done.stderr, done.stderr)


@test(limit=90)
def a_read_moves_on_from_a_member_that_hangs(base):
    group = cluster.Cluster(base).serve_clients()
    endpoints = {member.endpoint: member for member in group.members}
    with group:
        followers = [e for e, member in endpoints.items() if member is not group.leader()]
        with Remote(base, ",".join(followers), mount_options="timeout=10s") as mount:
            calls.put(mount.root + "/f", b"1")
            used = re.findall(r"connected to (\S+)", mount.output())[-1]
            endpoints[used].freeze()
            try:
                expect_equal(calls.read(mount.root + "/f"), b"1")
            finally:
                endpoints[used].thaw()


@test(limit=60, soak="the length of the pause needs an idle machine")
def locks_survive_a_silence_of_ten_seconds(base):
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(contextlib.closing(standalone(base)))
        server.start()
        mounts = [stack.enter_context(contextlib.closing(Remote(base, server.endpoint, name, "lost_locks=error")))
                  for name in "abcd"]
        files = []
        for mount in mounts:
            mount.start()
            files.append(stack.enter_context(open(mount.root + "/" + os.path.basename(mount.root), "wb", 0)))
            fcntl.flock(files[-1], fcntl.LOCK_EX)
            time.sleep(0.7)  # the mounts renew at different moments
        for mount in mounts:
            os.kill(mount.pid, signal.SIGSTOP)
        time.sleep(9.9)
        for mount in mounts:
            os.kill(mount.pid, signal.SIGCONT)
        time.sleep(5)
        for file in files:
            file.write(b"still locked")
            os.fsync(file.fileno())


@test(limit=60)
def a_refused_mount_exits_with_the_cause(base):
    with standalone(base=base, arguments=["--bcrypt-cost", "4"]) as server:
        command(server, "user", "add", "root:secret")
        command(server, "user", "add", "app:secret")
        command(server, "auth", "enable")
        expect_refused(base, server.endpoint, "user name is empty")
        expect_refused(base, server.endpoint, "permission denied", "--user", "app:secret")
        dead = "127.0.0.1:%d" % free_ports(1)[0]
        expect_refused(base, "%s,%s" % (server.endpoint, dead), "invalid user ID or password", "--user", "app:wrong")


@test(limit=60, needs=("openssl", "etcd"))
def a_refused_certificate_is_named(base):
    make_certificates(base, "first")
    os.mkdir(base + "/other")
    make_certificates(base + "/other", "other")
    for kind, flags in (("keelfs", ()), ("keelfs", ("--tls-max-version", "TLS1.2")), ("etcd", ())):
        with contextlib.closing(tls_server(base, *flags, kind=kind)) as server:
            server.data += kind
            server.start()
            expect_refused(base, server.endpoint, "requires a client certificate", "--cacert", "ca.crt")
            expect_refused(base, server.endpoint, "refuses the certificate", "--cacert", "ca.crt",
                           "--cert", "other/client.crt", "--key", "other/client.key")
            expect_refused(base, server.endpoint, "refused the server's certificate", "--cacert", "other/ca.crt")


@test(limit=60, needs=("openssl",))
def certificates_with_relative_names_are_renewed(base):
    make_certificates(base, "first")
    os.mkdir(base + "/m")
    with contextlib.closing(tls_server(base)) as server:
        server.start()
        done = remote.run("mount", "--cacert", "ca.crt", "--cert", "client.crt", "--key", "client.key",
                          server.endpoint, "m", cwd=base)
        expect_equal(done.returncode, 0, done.stderr)
        try:
            calls.put(base + "/m/f", b"1")
            server.stop()
            make_certificates(base, "second")
            server.start()
            tap.wait_until(lambda: calls.errno_of(calls.read, base + "/m/f") == "ok", 20, "a read after the renewal")
        finally:
            rig.unmount(base + "/m")


@test(limit=60, needs=("etcd",))
def ordinary_work_passes_through_the_grpc_proxy(base):
    """The proxy of etcd 3.6 forwards unknown fields of a status, and that of 3.4 does not: KEELFS_PROXY names one."""
    with standalone(base=base) as server:
        port = free_ports(1)[0]
        address = "127.0.0.1:%d" % port
        proxy = subprocess.Popen([os.environ.get("KEELFS_PROXY", "etcd"), "grpc-proxy", "start", "--endpoints",
                                  server.endpoint, "--listen-addr", address, "--advertise-client-url", address,
                                  "--data-dir", base + "/proxy"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                 preexec_fn=rig.die_with_parent)
        try:
            tap.wait_until(lambda: calls.errno_of(lambda: socket.create_connection(("127.0.0.1", port)).close()) == "ok",
                           20, "the proxy's port")
            with Remote(base, address, mount_options=rig.PATIENT) as mount:
                subprocess.run(["sh", "-ec", "echo 1 >f; chmod 600 f; mv f g; mkdir d; mv g d; mv d e"],
                               cwd=mount.root, check=True)
                expect_equal(command(server, "get", "/e/g"), "/e/g\n1\n\n")
            expect(proxy.poll() is None, "the proxy has ended")
        finally:
            proxy.kill()
            proxy.wait()


@test(needs=("curl",))
def a_proxy_is_not_offered_extensions(base):
    """A mount of 0.2.0 cannot recognize the proxy by itself."""
    extension = b"\xc8\x3e\x01"  # field 1001 = 1
    with standalone(base=base) as server:
        for agent, is_offered in (("keelfs", True), ("grpc-go/1.71.1", False)):
            status = subprocess.run(["curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", "-A", agent,
                                     "-H", "content-type: application/grpc", "--data-binary", "@-",
                                     "http://%s/etcdserverpb.Maintenance/Status" % server.endpoint],
                                    input=bytes(5), capture_output=True, check=True).stdout
            expect_equal((len(status) > 5, status.endswith(extension)), (True, is_offered), agent)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
