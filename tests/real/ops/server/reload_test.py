#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real reload" tier=ci seconds=400
"""A reload (SIGUSR2) never costs the service, and flags of one start act once."""

import ctypes
import json
import os
import signal
import socket
import ssl
import subprocess
import urllib.error
import urllib.request

from harness import calls, cluster, rig, tap
from harness.handover import PR_SET_CHILD_SUBREAPER, adopt, hand_over
from harness.member import Member
from harness.membership import etcdctl, id_of
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

FORCE = "--force-new-cluster"
RSA, EC = ("RSA",), ("EC", "-pkeyopt", "ec_paramgen_curve:P-256")
# A new process that accepts the mounts and then exits without serving them.
FAILS_LATE = b"#!/bin/sh\nprintf r >&3\nhead -c 1 <&3 >/dev/null\nexit 3\n"


def finish(node):
    expect_equal(node.stop(), 0, "exit status")
    expect_equal(rig.mounts_at(node.mounts[0]), [], "mounts after the stop")


def control(member, name):
    return calls.read("%s/.keelfs/%s" % (member.root, name)).decode()


def members_count(member):
    return len(control(member, "members").splitlines())


def install(node, program):
    """Replaces the program that the next reload starts; None is keelfs itself."""
    node.binary = os.path.join(node.base, "keelfs")
    new = node.binary + ".new"
    if program is None:
        os.symlink(rig.keelfs(), new)
    else:
        calls.put(new, program)
        os.chmod(new, 0o755)
    os.rename(new, node.binary)


def failed_reload(node):
    """Returns what was logged. The old process serves the mount afterwards."""
    before = len(node.output())
    os.kill(node.pid, signal.SIGUSR2)
    tap.wait_until(lambda: "the old server process keeps running" in node.output()[before:] or not node.alive(), 50,
                   "the failure")
    expect(node.alive(), "the old process has exited:\n" + node.output()[before:])
    try:
        calls.put(node.mounts[0] + "/after", b"written")
    except OSError as error:
        raise tap.Failure("%s:\n%s" % (error, node.output()[before:]))
    return node.output()[before:]


def refused_reload(node, reason):
    """The old process must not even have stopped its member."""
    log = failed_reload(node)
    expect(reason in log and "goes on with the mounts" not in log, "wanted an early %r:\n%s" % (reason, log))


def openssl(*arguments):
    subprocess.run(["openssl", *arguments], check=True, capture_output=True)


def new_key(path, algorithm):
    openssl("genpkey", "-out", path, "-algorithm", *algorithm)


def sign(base, name, authority="ca", days=9, host="127.0.0.1", usage="serverAuth,clientAuth"):
    """Writes NAME.crt for the one key of all members; negative days make an expired one."""
    key = base + "/key"
    if not os.path.exists(key):
        new_key(key, EC)
        openssl("req", "-new", "-key", key, "-subj", "/CN=m", "-out", key + ".csr")
    ca = os.path.join(base, authority)
    if not os.path.exists(ca):
        new_key(ca, EC)
        openssl("req", "-x509", "-key", ca, "-subj", "/CN=" + authority, "-out", ca + ".crt")
    calls.put(key + ".ext", ("subjectAltName=IP:%s\nextendedKeyUsage=%s\n" % (host, usage)).encode())
    openssl("x509", "-req", "-in", key + ".csr", "-extfile", key + ".ext", "-CA", ca + ".crt", "-CAkey", ca,
            "-days", str(days), "-out", "%s/%s.crt" % (base, name))


def revoke(base, *names):
    """Writes the list `crl` of the authority `ca`."""
    calls.put(base + "/db", b"")
    calls.put(base + "/cnf", b"[ca]\ndefault_ca=d\n[d]\ndatabase=%s/db\ndefault_md=sha256\n" % base.encode())
    ca = ("ca", "-config", base + "/cnf", "-cert", base + "/ca.crt", "-keyfile", base + "/ca")
    for name in names:
        openssl(*ca, "-revoke", "%s/%s.crt" % (base, name))
    openssl(*ca, "-gencrl", "-crldays", "9", "-out", base + "/crl")


def with_peer_tls(g, *plan, flags=()):
    """Starts a member for each (authority that signs, authority that it trusts). The TLS flags come last.
    In `flags`, {} is the member's name."""
    g.all = g.members = [cluster.newcomer(g.base, "n%d" % (i + 1)) for i in range(len(plan))]
    for m, (signer, trusted) in zip(g.all, plan):
        sign(g.base, m.name, signer)
        plain, m.peer_url = m.peer_url, m.peer_url.replace("http:", "https:")
        m.arguments = [word.replace(plain, m.peer_url) for word in m.arguments] + [
            *(flag.format(m.name) for flag in flags), "--peer-cert-file=%s/%s.crt" % (g.base, m.name),
            "--peer-key-file=%s/key" % g.base, "--peer-trusted-ca-file=%s/%s.crt" % (g.base, trusted)]
    cluster.start_together(cluster.introduce(g.all))
    return g.all


def http(member, path):
    try:
        with urllib.request.urlopen(member.url + path) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def forced_and_grown(g):
    """The first member still has the flag, and a second member has joined it."""
    first = cluster.newcomer(g.base, "n1", arguments=[FORCE])
    g.all, g.members = [first], [first]
    install(first, None)
    first.start(30)
    g.grow("n2")
    return first


@test(limit=90, needs=("etcdctl",))
def a_reload_does_not_force_a_new_cluster_again(base):
    with cluster.Cluster(base, 0) as g:
        first = forced_and_grown(g)
        install(first, FAILS_LATE)
        failed_reload(first)
        expect_equal(members_count(first), 2, "members after the old process resumed")
        install(first, None)
        hand_over(first)
        expect_equal(members_count(first), 2, "members after a reload")


@test(limit=90, needs=("etcdctl",))
def forcing_a_new_cluster_is_refused_while_the_others_answer(base):
    with cluster.Cluster(base, 0) as g:
        first = forced_and_grown(g)
        expect_equal(first.stop(), 0, "exit status")
        first.spawn()
        tap.wait_until(lambda: first.is_ready() or not first.alive(), 30, "the refusal")
        expect("--force-new-cluster is refused" in first.output(), first.output())
        expect_equal(first.reap(), 2, "exit status, which systemd must not retry")
        first.arguments.remove(FORCE)
        first.start(30)
        expect_equal(members_count(first), 2, "members")


@test(limit=60)
def a_member_that_ran_alone_and_is_told_to_join_is_not_healthy(base):
    m = cluster.newcomer(base, "n1")
    m.start()
    calls.put(m.root + "/kept", b"1")
    alone = list(m.arguments)
    for state in ("new", "existing"):
        expect_equal(m.stop(), 0, "exit status")
        m.knows("n1=%s,n2=http://127.0.0.1:%d" % (m.peer_url, free_ports(1)[0]))
        m.set_flag("--initial-cluster-state", state)
        m.start()
        command = subprocess.run([rig.keelfs(), "--endpoints", m.url, "endpoint", "health"],
                                 capture_output=True, text=True)
        for text in (m.output(), control(m, "health"), http(m, "/readyz")[1], command.stderr,
                     json.loads(http(m, "/health")[1])["reason"]):
            expect("only ever run alone" in text and "data directory" in text, text)
        expect_equal([http(m, path)[0] for path in ("/health", "/readyz", "/livez")], [503, 503, 200], "statuses")
        expect_equal(calls.read(m.root + "/kept"), b"1", "its data")
    expect_equal(m.stop(), 0, "exit status")
    m.arguments = alone
    m.start()
    expect_equal(control(m, "health"), "ok\n", "health with the original flags")
    finish(m)


def health_among(m, *others):
    """After a kill, and a start whose --initial-cluster names these too."""
    m.kill()
    m.knows(cluster.initial_cluster([m, *others]))
    m.start(30)
    return control(m, "health")


@test(limit=90, needs=("etcdctl",))
def a_member_add_that_came_to_nothing_does_not_count_as_a_cluster(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        absent, stranger = cluster.newcomer(base, "absent"), cluster.newcomer(base, "stranger")
        etcdctl(g.members, "member", "add", "absent", "--learner", "--peer-urls", absent.peer_url)
        etcdctl(g.members, "endpoint", "hashkv")  # waits for the flush
        expect_equal(health_among(first, absent), "ok\n", "while it waits for its learner")
        expect("only ever run alone" in health_among(first, stranger), "with a learner that never ran")
        etcdctl(g.members, "member", "remove", id_of(g.members, absent.peer_url))
        for _ in range(2):
            expect("only ever run alone" in health_among(first, stranger), "after member remove")
        expect("added to cluster" in etcdctl(g.members, "member", "add", "voter", "--peer-urls", stranger.peer_url,
                                             "--command-timeout=2s", ok=False), "a voter is added")
        first.stop()
        first.arguments.append(FORCE)
        expect("only ever run alone" in health_among(first, stranger), "after a voter was undone by force")
        first.arguments.remove(FORCE)
        second = g.grow("n2")
        g.remove(second)
        expect_equal(health_among(first, second, stranger), "ok\n", "after a real member has left")


@test(limit=90, needs=("etcdctl",))
def a_member_that_was_left_alone_is_healthy(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2"])
        first = g.members[0]
        for m in g.members:
            m.stop()
        for flags in ([FORCE], []):
            first.arguments = [word for word in first.arguments if word != FORCE] + flags
            first.start(30)
            expect_equal(control(first, "health"), "ok\n", "health")
            first.stop()


@test(limit=90, needs=("openssl",))
def a_reload_with_a_bad_key_keeps_the_previous_keys(base):
    path = {name: os.path.join(base, name) for name in ("client", "peer", "jwt", "rsa")}
    for name in ("client", "peer"):
        new_key(path[name], EC)
        openssl("req", "-x509", "-key", path[name], "-subj", "/CN=n1", "-out", path[name] + ".crt")
    new_key(path["jwt"], EC)
    openssl("pkey", "-in", path["jwt"], "-pubout", "-out", path["jwt"] + ".pub")
    new_key(path["rsa"], RSA)
    m = cluster.newcomer(base, "n1", arguments=[
        "--cert-file", path["client"] + ".crt", "--key-file", path["client"],
        "--peer-cert-file", path["peer"] + ".crt", "--peer-key-file", path["peer"],
        "--auth-token", "jwt,sign-method=ES256,priv-key=%s,pub-key=%s.pub" % (path["jwt"], path["jwt"])])
    install(m, None)
    m.start()
    for name in ("jwt", "peer", "client"):  # in the reverse order of the checks, so that all stay bad
        calls.put(path[name], calls.read(path["rsa"]))
        refused_reload(m, path[name])
    install(m, FAILS_LATE)
    expect("exited, or did not take over the mounts" in failed_reload(m), m.output())
    finish(m)


@test(limit=90)
def a_reload_checks_the_configuration_file_first(base):
    file = os.path.join(base, "member.yaml")
    ports = free_ports(2)

    def configure(data="data", host="127.0.0.1", port=ports[0], more=""):
        calls.put(file, ("data-dir: %s/%s\nlisten-client-urls: http://%s:%d\n%s"
                         % (base, data, host, port, more)).encode())

    configure()
    node = Member(base=base, mounts=("m",), arguments=["--config-file", file])
    node.start()
    for change, reason in (({"data": "other"}, "cannot change the data directory"),
                           ({"host": "192.0.2.1"}, "cannot listen on"),  # reserved for documentation: never local
                           ({"more": "listen-metrics-urls: http://127.0.0.1:%d\n" % ports[0]}, "on both"),
                           ({"more": "listen-client-http-urls: http://0.0.0.0:%d\n" % ports[0]}, "on both"),
                           ({"more": "heartbeat-interval: 900\n"}, "at least 5 times"),
                           ({"more": "auth-token: jwt\n"}, "--auth-token")):
        configure(**change)
        refused_reload(node, reason)
    expect(not os.path.exists(base + "/other"), "a refused reload created a data directory")
    configure(port=ports[1], more="force-new-cluster: true\n")
    hand_over(node)
    socket.create_connection(("127.0.0.1", ports[1])).close()
    expect("is now a single-node cluster" not in node.output(), node.output())
    finish(node)


@test(limit=90, needs=("openssl",))
def forcing_a_new_cluster_is_refused_while_the_others_fail_in_tls(base):
    with cluster.Cluster(base, 0) as g:
        first, second = with_peer_tls(g, ("ca", "ca"), ("ca", "ca"))
        first.stop()
        sign(base, "n1", days=-1)
        secure = first.arguments
        plain = [word.replace("https:", "http:") for word in secure[:-3]]
        for arguments, cause in ((secure, "127.0.0.1:%d" % second.peer_port), (plain, "has no peer certificates")):
            first.arguments = arguments + [FORCE]
            first.spawn()
            tap.wait_until(lambda: first.is_ready() or not first.alive(), 30, "the refusal")
            expect("TLS connections to 1 " in first.output() and cause in first.output(), first.output())
            expect_equal(first.reap(), 2, "exit status")
        os.kill(second.pid, signal.SIGSTOP)
        try:
            first.start(30)
        finally:
            os.kill(second.pid, signal.SIGCONT)
        expect_equal(members_count(first), 1, "members after forcing beside one that hangs")


@test(limit=90, needs=("openssl",))
def a_reload_refuses_a_peer_certificate_that_the_others_would_refuse(base):
    with cluster.Cluster(base, 0) as g:
        sign(base, "n1")
        revoke(base)
        first, _ = with_peer_tls(g, ("ca", "ca"), ("ca", "ca"), flags=["--peer-crl-file=%s/crl" % base])
        revoke(base, "n1")
        refused_reload(first, "it was revoked")
        for how, reason in (({"days": -1}, "it expired on"), ({"authority": "other"}, "not signed by a CA"),
                            ({"host": "127.0.0.9"}, "the certificate is valid for 127.0.0.9, not for 127.0.0.1"),
                            ({"usage": "clientAuth"}, "does not permit use by a server"),
                            ({"usage": "serverAuth"}, "extended key usage")):
            sign(base, "n1", **how)
            refused_reload(first, reason)
        sign(base, "n1")
        hand_over(first)


@test(limit=90, needs=("openssl",))
def a_reload_asks_the_others_about_separate_peer_certificates(base):
    with cluster.Cluster(base, 0) as g:
        sign(base, "n1-client", "ca", usage="clientAuth")
        sign(base, "n2-client", "ca", usage="clientAuth")
        sign(base, "n1", "other")
        calls.put(base + "/both.crt", calls.read(base + "/ca.crt") + calls.read(base + "/other.crt"))
        first, second = with_peer_tls(g, ("other", "ca"), ("ca", "both"), flags=[
            "--peer-client-cert-file=%s/{}-client.crt" % base, "--peer-client-key-file=%s/key" % base])
        sign(base, "n1", "unknown", usage="serverAuth")
        refused_reload(first, "do not trust")
        sign(base, "n1", "other", usage="serverAuth")
        sign(base, "n1-client", "other", host="127.0.0.9")
        refused_reload(first, "TLS with the other members fails")
        sign(base, "n1-client", "ca", usage="clientAuth")
        hand_over(first)
        calls.put(first.root + "/after", b"written")
        sign(base, "n1-client", "other", usage="clientAuth")
        second.stop()
        first.log_from = os.path.getsize(first.log)
        os.kill(first.pid, signal.SIGUSR2)
        tap.wait_until(lambda: "goes on with the mounts" in first.output() or "reload failed" in first.output(), 30,
                       "the decision")
        expect("goes on with the mounts" in first.output(), "refused while the peer is down:\n" + first.output())
        second.start(30)
        adopt(first)


@test(limit=60)
def a_reload_refuses_an_address_that_a_third_process_holds(base):
    file, path = base + "/member.yaml", base + "/socket"
    own, listening, bound = free_ports(3)

    def configure(*urls):
        calls.put(file, ("data-dir: %s/data\nlisten-client-urls: %s\n" % (base, ",".join(urls))).encode())

    kept = ("http://127.0.0.1:%d" % own, "unix://%s/own" % base)
    configure(*kept)
    node = Member(base=base, mounts=("m",), arguments=["--config-file", file])
    node.start()
    with socket.create_server(("127.0.0.1", listening)), socket.create_server(("127.0.0.2", own)), \
            socket.create_server(path, family=socket.AF_UNIX), socket.socket() as idle:
        idle.bind(("127.0.0.1", bound))
        for url in ("http://127.0.0.1:%d" % listening, "http://127.0.0.1:%d" % bound, "http://0.0.0.0:%d" % own,
                    "unix://" + path):
            configure(url)
            refused_reload(node, "in use by another process")
        for name, reason in (("missing/socket", "No such file"), ("member.yaml", "File exists")):
            configure("unix://%s/%s" % (base, name))
            refused_reload(node, reason)
        configure(*kept)
        hand_over(node)
    finish(node)


@test(limit=90)
def a_reload_keeps_listening_at_the_peer_url(base):
    ports = free_ports(5)
    urls = ["http://127.0.0.1:%d" % port for port in ports]

    def configure(n, listeners):
        calls.put("%s/%d.yaml" % (base, n), (
            "name: n%d\ndata-dir: %s/data%d\nlisten-client-urls: %s\ninitial-advertise-peer-urls: %s\n"
            "initial-cluster: n0=%s,n1=%s\npeer-auto-tls: true\nlisten-peer-urls: %s\n"
            % (n, base, n, urls[2 + n], urls[n], urls[0], urls[1], listeners)).encode())

    nodes = [Member(base="%s/n%d" % (base, n), mounts=("m",), arguments=["--config-file", "%s/%d.yaml" % (base, n)])
             for n in range(2)]
    for n, node in enumerate(nodes):
        configure(n, urls[n])
        node.spawn()
    tap.wait_until(lambda: all(node.is_ready() for node in nodes), 60, "both members")
    for wrong in urls[4], urls[0].replace("http", "https"), urls[0].replace("127.0.0.1", "127.0.0.2"):
        configure(0, wrong)
        refused_reload(nodes[0], "--listen-peer-urls no longer includes")
    configure(0, "%s,http://0.0.0.0:%d" % (urls[4], ports[0]))
    hand_over(nodes[0])
    for node in nodes:
        finish(node)


@test(limit=90, needs=("openssl",))
def a_reload_accepts_a_ca_that_only_the_others_trust(base):
    with cluster.Cluster(base, 0) as g:
        first, _ = with_peer_tls(g, ("ca", "other"), ("other", "ca"))
        hand_over(first)
        calls.put(first.root + "/after", b"written")


@test(limit=90, needs=("openssl",))
def a_single_member_only_warns_about_an_expired_peer_certificate(base):
    with cluster.Cluster(base, 0) as g:
        first, = with_peer_tls(g, ("ca", "ca"))
        first.stop()
        sign(base, "n1", days=-1)
        first.start(30)
        expect("it expired on" in first.output(), first.output())
        hand_over(first)


@test(limit=60, needs=("openssl",))
def a_fifo_in_place_of_a_tls_file_is_refused(base):
    with cluster.Cluster(base, 0) as g:
        first, _ = with_peer_tls(g, ("ca", "ca"), ("ca", "ca"))
        context = ssl.create_default_context(cafile=base + "/ca.crt")
        context.load_cert_chain(base + "/n2.crt", base + "/key")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        for name in ("ca.crt", "key", "n1.crt"):  # in the reverse order of the checks
            path = os.path.join(base, name)
            os.remove(path)
            os.mkfifo(path)
            with socket.create_connection(("127.0.0.1", first.peer_port), 10 * tap.SLOW) as plain:
                context.wrap_socket(plain, server_hostname="127.0.0.1").close()
            tap.wait_until(lambda: "'%s' is not a regular file" % path in first.output(), 10, "the warning")


@test(limit=60)
def reloads_leak_no_descriptor(base):
    def files():
        directory = "/proc/%d/fd/" % m.pid
        return sorted(name for name in (os.path.realpath(directory + fd) for fd in os.listdir(directory))
                      if name.endswith("data.mdb"))

    m = cluster.newcomer(base, "n1")
    install(m, None)
    m.start()
    before = files()
    for _ in range(2):
        hand_over(m)
        expect_equal(files(), before, "open files")
    finish(m)


@test(limit=60)
def the_new_main_process_is_a_child_of_the_service_manager(base):
    """Otherwise systemd does not wait for it, and follows SIGTERM with SIGKILL at once."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    m = cluster.newcomer(base, "n1")
    install(m, None)
    m.start()
    # The script reports its parent while the old process is certain to be alive.
    install(m, ('#!/bin/sh\nprintf r >&3\nhead -c 1 <&3 >/dev/null\ncut -d" " -f4 /proc/$$/stat >"%s/parent"\n'
                % base).encode())
    failed_reload(m)
    expect_equal(int(calls.read(base + "/parent")), os.getpid(), "the parent of the new process")
    finish(m)


@test(limit=60)
def the_watchdog_is_reset_when_the_main_process_changes(base):
    """The new process's first notification is ignored: it is not the main process yet."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(base + "/notify")
        manager.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        m = cluster.newcomer(base, "n1")
        m.wrap = ["env", "NOTIFY_SOCKET=%s/notify" % base, "WATCHDOG_USEC=3600000000"]
        m.start()
        old, from_old = m.pid, []
        hand_over(m)
        while not from_old or not from_old[-1].startswith(b"MAINPID="):
            text, credentials, _, _ = manager.recvmsg(100, 100)
            if ctypes.c_int.from_buffer_copy(credentials[0][2]).value == old:
                from_old.append(text)
        expect_equal(from_old[-2], b"WATCHDOG=1", "the notification before MAINPID")
        finish(m)


@test(limit=90, needs=("etcdctl",))
def a_reload_without_a_quorum_keeps_the_mount_responding(base):
    with cluster.Cluster(base, 0) as g:
        first = cluster.newcomer(base, "n1")
        first.arguments += ["--mount-options", "consistency=serializable"]
        g.all, g.members = [first], [first]
        first.start(30)
        second = g.grow("n2")
        calls.put(first.root + "/kept", b"1")
        second.stop()
        hand_over(first)
        expect_equal(control(first, "leader"), "none\n", "the leader")
        expect_equal(calls.read(first.root + "/kept"), b"1", "a file")
        expect_equal(first.output().count(rig.READY), 1, "ready lines without a leader")
        second.start(30)
        tap.wait_until(lambda: first.output().count(rig.READY) == 2, 30, "the ready line")
        calls.put(first.root + "/kept", b"2")


@test(limit=150, soak="waits twice for the 30 s timeout")
def a_new_process_that_hangs_is_killed(base):
    m = cluster.newcomer(base, "n1")
    install(m, None)
    m.start()
    for script in (b"#!/bin/sh\nexec sleep 1000\n", b"#!/bin/sh\nprintf r >&3\nexec sleep 1000\n"):
        install(m, script)
        failed_reload(m)
    install(m, None)
    hand_over(m)
    finish(m)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
