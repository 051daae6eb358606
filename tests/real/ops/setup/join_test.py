#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real join" tier=ci seconds=500 sanitize
"""Clusters made by `keelfs init` and `keelfs join` (docs/operations/CLUSTER.md)."""

import errno
import fcntl
import glob
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import joined, rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test

NOBODY = 65534
REFUSED_TOKEN = "the join token is unknown, expired, revoked or already used"
SLOW = "it waits for several members to join, or for certificates to age"
UNPROMISED = "it starts a cluster of its own, and no guarantee depends on it"


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def three(*flags):
    n1, n2, n3, other = machines("n1", "n2", "n3", "other")
    tokens = n1.init(*flags)
    n2.join(n1, tokens[0])
    n3.join(n2, tokens[1])
    return n1, n2, n3, other


def member_names(member):
    return sorted(line.split(", ")[2] for line in member.run("member", "list").splitlines())


def refusal_at(port, member, machine, context=None, session=None):
    """The TLS alert with which that port refuses the machine's certificate; None if it does not."""
    with socket.create_connection(("127.0.0.1", port), 10 * tap.SLOW) as plain:
        try:
            context = context or joined.context(member, machine)
            with context.wrap_socket(plain, server_hostname="127.0.0.1", session=session) as s:
                s.settimeout(2)
                s.recv(1)
        except ssl.SSLError as e:
            return e.reason
        except TimeoutError:
            pass
    return None


def first_reply_to_a_peer(member, machine):
    """Starts a new server with the machine's certificate, which asks the peer port for the members."""
    url = "https://127.0.0.1:%d" % joined.three_ports()
    return member.run(
        "server", "--name", "new", "--data-dir", machine.root + "/data", "--listen-client-urls", "",
        "--initial-cluster-state", "existing", "--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
        "--initial-cluster", "new=%s,old=https://127.0.0.1:%d" % (url, member.port + 1),
        "--peer-cert-file", machine.pki + "/machine.crt", "--peer-key-file", machine.pki + "/machine.key",
        "--peer-trusted-ca-file", machine.pki + "/ca.crt", status=1)


def open_peer_port(member):
    """A single-node cluster does not listen for peers."""
    member.run("member", "add", "absent", "--learner", "--peer-urls", "https://127.0.0.1:%d" % joined.three_ports())


def copy_of(machine):
    """Keeps the machine's certificates as they are now."""
    kept = joined.Installation(machine.root, "kept")
    shutil.copytree(machine.pki, kept.pki)
    return kept


def fails_with(code, action):
    try:
        action()
    except OSError as e:
        expect_equal(errno.errorcode[e.errno], errno.errorcode[code], "error")
    else:
        raise tap.Failure("it did not fail with " + errno.errorcode[code])


class Load:
    """Writes and reads through mounts until the block ends. Any error fails the test."""

    def __init__(self, *users):
        self.users, self.errors, self.count, self.ends = users, [], 0, threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)

    def work(self):
        while not self.ends.wait(0.02):
            self.count += 1
            for i, machine in enumerate(self.users):
                try:
                    machine.write("cluster/load", str(self.count))
                    expect_equal(self.users[i - 1].read("cluster/load"), str(self.count))
                except (OSError, tap.Failure) as e:
                    self.errors.append("%s: %s" % (machine.name, e))

    def __enter__(self):
        self.thread.start()

    def __exit__(self, kind, *_):
        self.ends.set()
        self.thread.join()
        expect(kind is not None or (self.count > 0 and not self.errors), "errors under load: %s" % self.errors)


@test(limit=90, needs=["openssl"])
def a_token_admits_one_member_and_leave_undoes_the_join(_):
    n1, n2, late = machines("n1", "n2", "late")
    token = n1.init()[0]
    n1.write("cluster/a", "1")
    n2.set_up("join", n1.address, "-", input=token + "\r\n")
    contains(n1.run("member", "list"), ", true\n")  # a learner
    contains(late.set_up("join", n1.address, token, status=1), REFUSED_TOKEN)
    os.remove(n2.root + "/etc/keelfs/member.env")  # as if the command had been killed before its last step
    n2.write(n2.pki + "/unfinished", "")
    n2.join(n1, token)
    contains(n2.set_up("join", n1.address, token), "already joined")
    contains(n2.set_up("join", n1.address, n1.token(), status=1), "already belongs to a cluster")
    expect_equal(n2.read("cluster/a"), "1")
    expect_equal(re.findall(r"\w+$", n2.run("member", "list"), re.M), ["false", "false"], "learners")
    expect_equal(len(n2.run("endpoint", "status", "--cluster").splitlines()), 2, "members that respond")
    contains(n2.run("auth", "status"), "true")
    expect_equal([oct(os.stat(n2.pki + name).st_mode & 0o777) for name in ("/ca.key", "/machine.key")], ["0o600"] * 2)

    kept = copy_of(n2)
    if tap.LONG:  # it waits for a timeout
        expect_equal(refusal_at(n1.port + 1, n1, kept), None, "the peer port's response to a member")
    contains(n2.run("leave"), "keelfs ca rotate")
    expect_equal(tap.ended(n2.process), 0, "the server's exit status")
    expect_equal((os.listdir(n2.root + "/etc/keelfs"), len(glob.glob(n2.root + "/var/lib/keelfs.left-*/wal"))), (["left"], 1))
    expect_equal(member_names(n1), ["n1"])
    contains(refusal_at(n1.port, n1, kept) or "", "CERTIFICATE_REVOKED")
    contains(first_reply_to_a_peer(n1, kept), "it was revoked")
    expect_equal(n1.ask("ca-key", kept, id=kept.id())[0], 410, "a removed member's request for the CA's key")
    contains(n1.run("leave", status=1), "the only member")


@test(limit=60, needs=["openssl"])
def an_expired_revoked_or_wrong_token_admits_nobody(_):
    n1, new = machines("n1", "new")
    good = n1.init("--tokens", "1")[0]
    expired, revoked = n1.token("--ttl", "1s"), n1.token()
    n1.run("token", "revoke", revoked)
    tap.wait_until(lambda: expired.split("-")[2] not in n1.run("token", "list"), 30, "the token's expiry", pause=0.1)
    parts = good.split("-")
    for token in (expired, revoked, "-".join(parts[:3] + ["0" * 32, parts[4]])):
        contains(new.set_up("join", n1.address, token, status=1), REFUSED_TOKEN)
    contains(new.set_up("join", n1.address, good[:-1], status=128), "malformed")
    contains(new.set_up("join", n1.address, good, "--mount-only", status=128), "is for a new member")
    mount = n1.token("--mount-only")
    contains(new.set_up("join", n1.address, mount.replace("-mount-", "-member-"), status=1), "admits a mount only")
    expect_equal(member_names(n1), ["n1"])

    n1.run("snapshot", "save", n1.root + "/snapshot")
    ca_key = n1.read(n1.pki + "/ca.key").splitlines()[2]
    for path in [n1.root + "/snapshot", *glob.glob(n1.root + "/var/lib/keelfs/**", recursive=True)]:
        if os.path.isfile(path):
            found = subprocess.run(["grep", "-qF", "-e", ca_key, "-e", parts[3], path]).returncode
            expect_equal(found, 1, "grep for the CA's key and a token's secret in " + path)
    new.write("token", good + "\n")
    new.set_up("join", n1.address, "--token-file", new.root + "/token")


@test(limit=60, needs=["openssl"], soak=UNPROMISED)
def another_cluster_gets_no_secret_and_no_operation(_):
    n1, stranger, new = machines("n1", "stranger", "new")
    good = n1.init()[0]
    stranger.init()
    contains(new.set_up("join", stranger.address, good, status=1), "secret was not sent")
    expect_equal(list(n1.ask("ca")[1]), ["ca.crt", "caller"], "what the enrollment port gives to anyone")
    for operation in ("join", "status", "renew", "ca-key", "leave", "token-create", "issue", "rotate-begin"):
        expect_equal(n1.ask(operation, id=n1.id())[0], 403, operation + " without a key")
        expect_equal(n1.ask(operation, stranger, id=n1.id())[0], 403, operation + " with an unknown key")


@test(limit=60, needs=["openssl"])
def a_local_user_gets_only_what_the_modes_allow(_):
    rig.need_root("another user")
    n1, = machines("n1")
    n1.init()
    n1.write("cluster/open", "public")
    n1.write("cluster/closed", "hunter2")
    os.chmod(n1.mount + "/closed", 0o600)
    program = shutil.copy(rig.keelfs(), n1.root + "/keelfs")

    def as_nobody(*words):
        done = subprocess.run(words, env=n1.environment, user=NOBODY, group=NOBODY, extra_groups=[], cwd="/",
                              capture_output=True, text=True)
        return done.returncode != 0, done.stdout + done.stderr

    expect_equal(as_nobody("cat", n1.mount + "/open"), (False, "public"))
    get = [program, "get", "/closed", "--dial-timeout=1s", "--endpoints"]
    for words, error in (
            (["cat", n1.mount + "/closed"], "Permission denied"),
            (["cat", n1.pki + "/ca.key"], "Permission denied"),
            (["ls", n1.root + "/var/lib/keelfs"], "Permission denied"),
            (get + [n1.url, "--cacert", n1.pki + "/ca.crt"], "requires a client certificate"),
            (get + [n1.url, *n1.credentials()], "Permission denied"),
            (get + [n1.url.replace("https", "http")], "TLS"),
            ([program, "token", "create"], "Permission denied"),
            ([program, "leave", "--force"], "run as root")):
        failed, output = as_nobody(*words)
        expect(failed and "hunter2" not in output, "%s: %s" % (words, output))
        contains(output, error)
    open_peer_port(n1)
    for port in (n1.port, n1.port + 1):
        contains(refusal_at(port, n1, None) or "", "CERTIFICATE_REQUIRED")
    expect_equal(n1.run("get", "/closed", "--print-value-only"), "hunter2\n")


@test(limit=90, needs=["openssl"])
def a_mount_only_machine_gets_its_prefix_until_it_is_removed(_):
    n1, web, reader = machines("n1", "web", "reader")
    n1.init()
    os.makedirs(n1.mount + "/app/web")
    n1.write("cluster/secret", "hunter2")
    token = n1.token("--mount-only", "--prefix", "/app/")
    contains(web.set_up("join", n1.address, token, "--mount-only", "--prefix", "/", status=1), "keys under the prefix '/app/'")
    web.join(n1, token, "--mount-only", "--prefix", "/app/web/")
    reader.join(n1, n1.token("--mount-only", "--read-only"), "--mount-only")
    web.write("cluster/a", "1")
    with open(web.mount + "/a") as f:
        fcntl.flock(f, fcntl.LOCK_EX)
    expect_equal((n1.read("cluster/app/web/a"), reader.read("cluster/app/web/a")), ("1", "1"))
    good = web.read("cluster/.keelfs/revision").strip()
    for name in (web.mount + "/a", "/app/web/a", web.mount):
        web.write("cluster/a", "bad")
        done = web.attempt("revert", name, "--to", good)
        expect_equal((done.stderr, n1.read("cluster/app/web/a")), ("", "1"), "the revert of " + name)
    fails_with(errno.EROFS, lambda: reader.write("cluster/b", "2"))
    contains(reader.run("put", "/b", "2", status=1), "permission denied")
    for words in (["get", "/secret"], ["put", "/app/b", "2"], ["user", "list"], ["auth", "disable"],
                  ["member", "add", "x", "--peer-urls", reader.url], ["snapshot", "save", web.root + "/s"]):
        done = web.attempt(*words)
        expect(done.returncode != 0 and "permission denied" in done.stderr, "%s: %s" % (words, done))
    expect(not os.path.exists(web.pki + "/ca.key"), "a mount-only machine has the CA's key")
    open_peer_port(n1)
    contains(refusal_at(n1.port + 1, n1, web) or "", "BAD_CERTIFICATE")
    for operation in ("ca-key", "token-create", "issue", "machine-remove", "rotate-begin"):
        expect_equal(n1.ask(operation, web, id=web.id())[0], 403, operation)
    expect_equal(n1.ask("renew", web, id=n1.id())[0], 403, "renewal in another machine's name")
    _, fields = n1.ask("renew", web, id=web.id(), version="0.12.0", kind="member", name="root", user="root", host="127.0.0.1")
    text = subprocess.check_output(["openssl", "x509", "-noout", "-text"], input=fields["machine.crt"], text=True)
    expect("ca.key" not in fields and "Server" not in text and "Alternative" not in text, text)
    contains(text, "keelfs.machine." + web.id())

    with socket.create_connection(("127.0.0.1", n1.port)) as plain:
        connection = http.client.HTTPConnection("127.0.0.1")
        connection.sock = joined.context(n1, web).wrap_socket(plain, server_hostname="127.0.0.1")
        connection.request("GET", "/metrics")
        contains(connection.getresponse().read().decode(), "etcd_server_has_leader")
        context, session = connection.sock.context, connection.sock.session
        n1.run("machine", "remove", "web")
        connection.sock.settimeout(10 * tap.SLOW)
        expect_equal(connection.sock.recv(1), b"", "an open connection after the removal")
    contains(refusal_at(n1.port, n1, web, context, session) or "", "CERTIFICATE_REVOKED")
    contains(refusal_at(n1.port, n1, web) or "", "CERTIFICATE_REVOKED")
    expect_equal(n1.ask("renew", web, id=web.id())[0], 403, "renewal after the removal")
    n1.run("auth", "disable")
    contains(refusal_at(n1.port, n1, web) or "", "CERTIFICATE_REVOKED")
    n1.run("auth", "enable")
    for machine in (web, reader):
        machine.run("leave")
        expect_equal((tap.ended(machine.process), rig.mounts_at(machine.mount)), (0, []))
    expect_equal(len(n1.run("machine", "list").splitlines()), 1, "machines")


@test(limit=90, needs=["openssl"])
def a_machine_is_removed_by_its_id_whatever_names_were_chosen(_):
    n1, *mounts = machines("n1", "a", "b", "c", "d")
    n1.init()
    tokens = [n1.token("--mount-only") for _ in mounts]
    ids = [token.split("-")[2] for token in tokens]
    for mount, token, name in zip(mounts, tokens, (ids[1], ids[0], n1.id(), "n1")):
        mount.name = name
        mount.set_up("join", "--mount-only", n1.address, token)
    contains(n1.run("machine", "remove", "n1", status=1), "more than one machine")
    contains(n1.run("machine", "remove", n1.id(), status=1), "is this machine")
    contains(n1.run("machine", "remove", ids[2][:8], status=1), "no machine has")
    for at, removed in enumerate(ids):
        n1.run("machine", "remove", removed)
        contains(n1.run("machine", "remove", removed, status=1), "no machine has")
        expect_equal({line.split(",")[0] for line in n1.run("machine", "list").splitlines()}, {n1.id(), *ids[at + 1:]})


@test(limit=120, needs=["openssl"], soak=SLOW)
def members_of_one_name_are_told_apart(_):
    n1, n2, n3, _ = three()
    n3.stop()
    n3.write("etc/keelfs/member.env", re.sub(r"ETCD_NAME=.*", "ETCD_NAME=n2", n3.read("etc/keelfs/member.env")))
    n3.start()
    tap.wait_until(lambda: member_names(n1) == ["n1", "n2", "n2"] and " n3," not in n1.run("machine", "list"), 30,
                   "the name", pause=0.1)
    # A match by name would not find this member.
    first = next(line for line in n1.run("member", "list").splitlines() if ", n2," in line)
    removed, kept = (n2, n3) if n2.url in first else (n3, n2)
    n1.run("machine", "remove", removed.id())
    listed = n1.run("member", "list")
    expect(kept.url in listed and removed.url not in listed, listed)


def with_a_cache(*flags):
    n1, web = machines("n1", "web")
    n1.init(*flags)
    n1.write("cluster/a", "1")
    web.set_up("join", n1.address, n1.token("--mount-only"), "--mount-only")
    web.command = web.command.replace('"$KEELFS_MOUNT_OPTIONS"', "cache_dir=%s/cache" % web.root)
    web.start()
    expect_equal(web.read("cluster/a"), "1")
    return n1, web


@test(limit=90, needs=["openssl"])
def routine_mistakes_are_harmless(_):
    rig.need_root("chown")
    n1, web = with_a_cache("--tokens", "0")
    certs = n1.root + "/certs"
    n1.run("cert", "issue", "root", certs, "--lifetime", "1h")
    os.chown(certs + "/client.key", NOBODY, NOBODY)
    n1.write("certs/ca.crt", "an earlier CA")
    renewed = [certs + "/client.crt", certs + "/ca.crt"]
    for path in renewed:
        os.chown(path, NOBODY, 5)
        os.chmod(path, 0o440)
    contains(n1.run("cert", "issue", "root", certs), "Renewed")
    expect_equal([(s.st_uid, s.st_gid, s.st_mode & 0o777) for s in map(os.stat, renewed)], 2 * [(NOBODY, 5, 0o440)])
    subprocess.run(["openssl", "x509", "-noout", "-checkend", "86400", "-in", certs + "/client.crt"], check=True,
                   stdout=subprocess.DEVNULL)
    expect_equal(os.stat(certs + "/client.key").st_uid, NOBODY, "the key's owner")
    contains(n1.run("get", "/a", *joined.credentials(certs, "client")), "1")
    contains(n1.run("cert", "issue", "other", certs, status=1), "another user")
    contains(n1.run("cert", "issue", "root", n1.pki, status=1), "no certificate to renew")

    places = ["var/lib/keelfs" + below for below in ("", "/store", "/wal")]
    for place in places:
        n1.write(place + "/backup.db", "mine")
    web.stop()
    n1.stop()
    os.mkdir(web.root + "/moved")
    web.command = web.command.replace('"$KEELFS_MOUNT"', web.root + "/moved")
    web.mount = web.root + "/moved"
    web.start()
    expect("discarded" not in web.log(), web.log())
    n1.start()
    expect_equal([n1.read(place + "/backup.db") for place in places], ["mine"] * 3)
    contains(n1.log(), "contains 'backup.db'")
    expect_equal(n1.read("cluster/a"), "1")


@test(limit=60, soak=UNPROMISED)
def silent_members_do_not_delay_a_start_from_the_cache(_):
    n1, web = with_a_cache()
    web.stop()
    n1.stop()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        # To wait for each of them would exceed the limit of the test.
        web.write(web.pki + "/members", ",".join(["127.0.0.1:%d" % silent.getsockname()[1]] * 200))
        web.start()
        expect_equal(web.read("cluster/a"), "1")
    web.write(web.pki + "/members", "127.0.0.1:%d" % joined.three_ports())
    n1.start()
    n1.run("machine", "remove", "web")
    tap.wait_until(lambda: "discarded" in web.log(), 30,
                   "the revocation erasing the cache, without the enrollment port", pause=0.1)


@test(limit=120, soak=SLOW)
def a_certificate_that_expires_in_an_outage_erases_the_cache_only_if_it_is_not_renewed(_):
    n1, web = with_a_cache("--cert-lifetime", "10s")

    def outage():
        web.write(web.pki + "/members", "127.0.0.1:%d" % joined.three_ports())  # the refusal comes first
        time.sleep(11)
        seen = len(web.log())
        if web.process.poll() is not None:
            web.start()
        n1.start()
        tap.wait_until(lambda: "the certificate has expired" in web.log()[seen:], 30, "the refusal", pause=0.1)
        time.sleep(2)
        expect("discarded" not in web.log(), web.log())
        web.write(web.pki + "/members", n1.address)

    n1.stop()
    outage()
    tap.wait_until(lambda: os.path.exists(web.mount + "/a"), 30, "access after the renewal", pause=0.1)
    expect("discarded" not in web.log(), web.log())
    web.stop()
    n1.run("machine", "remove", "web")
    n1.stop()
    outage()
    tap.wait_until(lambda: "discarded" in web.log(), 30, "the removal erasing the cache", pause=0.1)


@test(limit=120, soak=SLOW)
def calls_wait_for_the_renewal_of_a_refused_certificate(_):
    n1, web = with_a_cache("--cert-lifetime", "10s")
    n1.stop()
    web.write(web.pki + "/members", "127.0.0.1:%d" % joined.three_ports())  # the refusal comes first
    time.sleep(11)
    n1.start()
    tap.wait_until(lambda: "the certificate has expired" in web.log(), 30, "the refusal", pause=0.1)
    time.sleep(1)  # until the mount no longer serves its cache
    with ThreadPoolExecutor(1) as pool:
        reading = pool.submit(web.read, "cluster/a")
        time.sleep(1)
        web.write(web.pki + "/members", n1.address)
        expect_equal(reading.result(), "1")


@test(limit=30)
def init_overwrites_nothing(_):
    n1, = machines("n1")
    init = ["init", "--address", "127.0.0.1"]
    for path, text, error in (("var/lib/keelfs/wal", "x", "the data directory"),
                              ("etc/keelfs/pki/ca.key", "x", "the certificate directory"),
                              ("etc/default/keelfs", "ETCD_NAME=old\n", "already has cluster settings"),
                              ("cluster/f", "x", "would hide")):
        os.makedirs(os.path.dirname(os.path.join(n1.root, path)))
        n1.write(path, text)
        contains(n1.set_up(*init, status=1), error)
        expect_equal(n1.read(path), text)
        os.remove(os.path.join(n1.root, path))
    with socket.create_server(("127.0.0.1", n1.port + 2)):
        contains(n1.set_up(*init, status=1), "Address already in use")
    n1.set_up(*init)
    before = [n1.read("etc/keelfs/" + name) for name in ("member.env", "pki/ca.key", "pki/machine.key")]
    contains(n1.set_up(*init), "Nothing to do")
    expect_equal([n1.read("etc/keelfs/" + name) for name in ("member.env", "pki/ca.key", "pki/machine.key")], before)


def refuses_until_its_disk_returns(m, *empty_folders):
    data = m.root + "/var/lib/keelfs"
    os.rename(data, data + ".away")
    for folder in ("", *empty_folders):
        os.mkdir(data + folder)
    m.launch()
    expect_equal(tap.ended(m.process), 1, "the server's exit status")
    for advice in ("has no data", "mount its disk", "keelfs restore", "keelfs leave --force"):
        contains(m.log().splitlines()[-1], advice)
    for folder in empty_folders:
        shutil.rmtree(data + folder)
    os.rename(data + ".away", data)  # fails unless the mount point is still empty
    m.start()
    expect_equal(m.read("cluster/a"), "1")


@test(limit=120)
def a_single_a_restored_and_a_joined_member_wait_for_their_disks(_):
    n1, n2 = machines("n1", "n2")
    n1.init()
    n1.write("cluster/a", "1")
    n1.run("snapshot", "save", n1.root + "/saved")
    n1.stop()
    refuses_until_its_disk_returns(n1)
    n1.stop()
    os.rename(n1.root + "/var/lib/keelfs", n1.root + "/lost")
    n1.run("restore", n1.root + "/saved")
    refuses_until_its_disk_returns(n1, "/store", "/wal")
    n2.join(n1, n1.token())
    n2.stop()
    refuses_until_its_disk_returns(n2)


@test(limit=60)
def a_data_directory_that_only_the_shell_finds_is_not_reported_as_lost(_):
    n1, = machines("n1")
    n1.init()
    n1.stop()
    os.rename(n1.root + "/var/lib/keelfs", n1.root + "/moved")
    os.makedirs(n1.root + "/etc/default", exist_ok=True)
    n1.write("etc/default/keelfs", "export ETCD_DATA_DIR=%s/moved\n" % n1.root)
    said = n1.run("status", "-w", "json", status=2)
    n1.start()
    said += n1.run("init")
    expect("has no data" not in said, said)


@test(limit=60)
def passwd_fails_for_a_user_who_can_have_no_password(_):
    n1, = machines("n1")
    n1.init()
    contains(n1.run("user", "passwd", "root", "--interactive=false", input="new\n", status=1), "cannot get one")
    n1.run("user", "add", "alice:old")
    contains(n1.run("user", "passwd", "alice", "--interactive=false", input="new\n"), "Password updated")


@test(limit=180, soak="checks an elapsed time")
def a_member_that_missed_a_ca_rotation_serves_its_first_read(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    for m, token in zip((n2, n3), n1.init()):
        m.join(n1, token, "--mount-options", "timeout=2")
    n1.write("cluster/a", "1")

    def first_read():
        n3.stop()
        n1.run("ca", "rotate", "--force", "--timeout", "5s")
        n3.start()
        try:
            return n3.read("cluster/a")
        except TimeoutError:
            tap.wait_until(lambda: os.path.exists(n3.mount + "/a"), 30, "a later read")
            return None
    # Load can delay one start. A member that waits 3 s for an election before it asks for the CA fails at every start.
    expect(any(first_read() == "1" for _ in range(5)), "each first read timed out:\n" + n3.log())


@test(limit=60)
def the_first_member_starts_no_second_cluster_after_losing_its_data(_):
    n1, n2 = machines("n1", "n2")
    n2.set_up("join", n1.address, n1.init()[0])
    tap.wait_until(lambda: n2.address in n1.read(n1.pki + "/members"), 30, "n1 recording the new member", pause=0.1)
    n1.write("cluster/a", "1")
    n1.stop()
    refuses_until_its_disk_returns(n1)


@test(limit=60, needs=["openssl"], soak=UNPROMISED)
def user_commands_cannot_damage_the_records(_):
    n1, = machines("n1")
    n1.init()
    before = n1.run("user", "list")
    for words in (["add", "keelfs.ca.2", "--no-password"], ["delete", "keelfs.ca.1"],
                  ["passwd", "keelfs.machine." + n1.id(), "--interactive=false"]):
        contains(n1.run("user", *words, input="secret\n", status=1), "reserved")
    expect_equal(n1.run("user", "list"), before)
    n1.run("user", "add", "keelfs", "--no-password")


@test(limit=120, needs=["openssl"], soak=SLOW)
def a_removed_member_is_recorded_until_its_ca_is_dropped(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    n1.environment["ETCD_MAX_LEARNERS"] = "1"
    tokens = n1.init()
    n2.set_up("join", n1.address, tokens[0])  # it never starts
    contains(n3.set_up("join", n1.address, tokens[1], "--timeout", "0s", status=1), "keelfs machine remove")
    contains(n3.set_up("join", n1.url, tokens[1], "--timeout", "0s", status=1), "accepts 'keelfs join'")
    n1.run("machine", "remove", "n2")
    for name, lifetime in (("long", "1h"), ("short", "10s")):
        n1.run("cert", "issue", "root", n1.root + "/" + name, "--lifetime", lifetime)
    time.sleep(11)
    contains(n1.run("ca", "rotate", status=1), "(keelfs cert issue): root")
    contains(n1.run("user", "list"), "keelfs.removed." + n2.id())
    n1.run("ca", "rotate", "--force", "--timeout", "0s")
    tap.wait_until(lambda: "keelfs.removed." not in n1.run("user", "list"), 30, "the end of the record", pause=0.1)
    open_peer_port(n1)
    contains(refusal_at(n1.port + 1, n1, n2) or "", "UNKNOWN_CA")
    expect_equal(n1.ask("ca-key", n2, id=n2.id())[0], 403, "its request for the CA's key")
    n2.run("leave")


@test(limit=60, soak=UNPROMISED)
def with_systemd_the_command_enables_the_service_and_waits_for_it(_):
    n1, = machines("n1")
    n1.set_up("init", "--address", "127.0.0.1")
    os.makedirs(n1.root + "/run/systemd/system")
    n1.write("systemctl", '#!/bin/sh\necho "$@" >>"$KEELFS_ROOT/calls"\n')
    n1.write("calls", "")
    os.chmod(n1.root + "/systemctl", 0o755)
    n1.environment["PATH"] = n1.root + ":" + os.environ["PATH"]
    init = subprocess.Popen([rig.keelfs(), "init"], env=n1.environment, stdout=subprocess.PIPE, text=True)
    tap.wait_until(lambda: "start" in n1.read("calls"), 30, "the start", pause=0.1)
    expect_equal(init.poll(), None, "init before the server runs")
    n1.start()
    contains(init.communicate()[0], "enabled and running")
    n1.stop()
    n1.run("leave", "--force")
    expect_equal(n1.read("calls").replace("--quiet ", "").replace(" -- keelfs.service", "").splitlines(),
                 ["enable", "start", "disable --now"])


@test()
def a_wrong_mount_option_or_a_failing_service_is_reported_by_its_cause(_):
    n1, = machines("n1")
    init = ("init", "--address", "127.0.0.1", "--mount-options")
    contains(n1.run(*init, "cache_dir=/cache", status=128), "bad mount option")
    expect(not os.path.exists(n1.root + "/etc/keelfs"), "a refused command wrote files")
    n1.set_up(*init, "consistency=available")
    contains(n1.read("etc/keelfs/member.env"), "KEELFS_MOUNT_OPTIONS='consistency=available'")
    os.makedirs(n1.root + "/run/systemd/system")
    n1.write("systemctl", '#!/bin/sh\n[ "$2" != start ]\n')
    os.chmod(n1.root + "/systemctl", 0o755)
    n1.environment["PATH"] = n1.root + ":" + os.environ["PATH"]
    contains(n1.run("init", status=1), "cannot start the service keelfs.service")


@test(limit=90, needs=["etcdctl", "openssl"])
def clients_and_the_web_page_use_issued_certificates_across_a_new_ca(_):
    n1, = machines("n1")
    unused = n1.init()[0]
    contains(n1.run("cert", "issue", "app", n1.root + "/old", status=1), "there is no user")
    for words in ("user add app:secret", "role add app", "role grant-permission app readwrite /app/ --prefix",
                  "user grant-role app app"):
        n1.run(*words.split())
    n1.run("cert", "issue", "app", n1.root + "/old")

    def put(name, key="/app/a"):
        return subprocess.run(["etcdctl", "--endpoints", n1.url, *joined.credentials(n1.root + name, "client"), "put",
                               key, "1"], env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, text=True)

    expect_equal(put("/old").stdout, "OK\n")
    contains(put("/old", "/other").stderr, "permission denied")
    browser = joined.context(n1, None)
    browser.load_cert_chain(n1.root + "/old/client.crt", n1.root + "/old/client.key")
    page = http.client.HTTPSConnection("127.0.0.1", n1.port, context=browser)
    page.request("GET", "/ui/")
    contains(page.getresponse().read().decode(), "<title>")
    page.request("POST", "/v3/auth/authenticate", json.dumps({"name": "app", "password": "secret"}))
    contains(page.getresponse().read().decode(), '"token"')

    kept = copy_of(n1)
    contains(n1.run("ca", "rotate", status=1), "(keelfs cert issue): app")
    expect_equal(put("/old").stdout, "OK\n", "with only the old CA, while both are trusted")
    n1.run("cert", "issue", "app", n1.root + "/new")
    contains(n1.run("ca", "rotate"), "CA 2 issues")
    expect_equal(put("/new").stdout, "OK\n")
    contains(refusal_at(n1.port, n1, kept) or "", "UNKNOWN_CA")
    page.sock.settimeout(20 * tap.SLOW)
    expect_equal(page.sock.recv(1), b"", "a connection from before the new CA")
    expect(unused.split("-")[2] not in n1.run("token", "list"), "a token of the old CA is left")
    n1.run("user", "delete", "app")
    contains(n1.run("get", "/app/a", *joined.credentials(n1.root + "/new", "client"), status=1), "revoked")


@test(limit=240, soak=SLOW)
def certificates_renew_under_load_without_the_first_machine_and_after_expiry(_):
    n1, n4, web, n2, n3 = machines("n1", "n4", "web", "n2", "n3")
    tokens = n1.init("--cert-lifetime", "16s")
    web.join(n1, n1.token("--mount-only"), "--mount-only")  # it knows only n1
    n2.join(n1, tokens[0])
    n3.join(n1, tokens[1])
    tap.wait_until(lambda: n3.url in web.read(web.pki + "/endpoints"), 30, "the mount learning of n3", pause=0.1)
    n1.stop(signal.SIGKILL)
    n2.run("machine", "remove", "n1")
    n4.join(n3, n3.token())
    expect_equal(member_names(n4), ["n2", "n3", "n4"])
    tap.wait_until(lambda: web.attempt("get", "/", "--endpoints", n4.url).returncode == 0, 30, "n4 serving", pause=0.1)
    with Load(web, n2, n3, n4):
        for _ in range(2):
            old = [(m, m.certificate()) for m in (web, n2, n3, n4)]
            tap.wait_until(lambda: all(m.certificate() != before for m, before in old), 30, "renewal", pause=0.1)
    for machine in (web, n2, n3, n4):
        machine.stop()
    time.sleep(17)
    for machine in (n2, n3, n4):
        machine.launch()
    for machine in (n2, n3, n4):
        machine.wait_until_ready()
    web.start()
    web.write("cluster/a", "1")
    expect_equal(n4.read("cluster/a"), "1")


@test(limit=240, needs=["openssl"], soak=SLOW)
def the_ca_is_replaced_under_load_and_absent_machines_catch_up(_):
    n1, n2, n3, web = three("--cert-lifetime", "60s")
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    kept = copy_of(n3)
    with Load(web, n1, n2, n3):
        contains(n2.run("ca", "rotate"), "no longer trusted")
        tap.settle(8)  # until the old connections are closed
    for member in (n1, n2, n3):
        contains(refusal_at(member.port + 1, member, kept) or "", "UNKNOWN_CA")
    n3.stop()
    web.stop()
    contains(n1.run("ca", "rotate", "--timeout", "0s", status=1), "still use the old CA")
    for _ in range(2):
        n1.run("ca", "rotate", "--timeout", "3s", "--force")
    n3.start()
    web.start()
    web.write("cluster/a", "1")
    expect_equal(n3.read("cluster/a"), "1")
    tap.wait_until(lambda: re.findall(r"CA \d+", n1.run("machine", "list")) == ["CA 4"] * 4, 30, "all using CA 4", pause=0.1)
    expect_equal(len({m.read(m.pki + "/ca.crt") for m in (n1, n2, n3, web)}), 1, "different lists of CAs")


@test(limit=240, needs=["openssl"], soak=SLOW)
def a_member_that_is_removed_while_it_is_off_stops_and_can_join_again(_):
    n1, n2, n3, twin = three()
    twin.name = "n2"
    contains(twin.set_up("join", n1.address, n1.token(), status=1), "another member has the name")
    n3.stop()
    member = re.search(r"^(\w+), started, n3,", n1.run("member", "list"), re.M)[1]
    tap.wait_until(lambda: n1.attempt("member", "remove", member).returncode == 0, 30, "the removal", pause=0.1)
    tap.wait_until(lambda: ", n3," not in n2.run("machine", "list"), 30, "the end of n3's record", pause=0.1)
    n3.launch()
    expect_equal(tap.ended(n3.process, 40), 0, "the exit status of the removed member")
    n3.run("leave")
    n3.join(n2, n2.token())
    expect_equal(member_names(n3), ["n1", "n2", "n3"])
    contains(n3.run("top", "--count", "1"), "n2")
    for left in ([n2, n3], [n3]):  # the leader leaves each time
        first = (n1, n2)[2 - len(left)]
        own = re.search(r"^(\w+), started, %s," % first.name, n3.run("member", "list"), re.M)[1]
        tap.wait_until(lambda: any(m.attempt("move-leader", own).returncode == 0 for m in (first, *left)), 30,
                       "the move", pause=0.1)
        first.run("leave")
        expect_equal(member_names(n3), [m.name for m in left])


@test(limit=240, soak=SLOW)
def of_machines_that_race_with_one_token_one_joins(_):
    n1, n2, n3, _ = three()
    for attempt in range(5):
        token, racers = n1.token("--mount-only"), machines(*"abcdef")
        with ThreadPoolExecutor(6) as pool:
            done = list(pool.map(lambda m, at: m.attempt("join", "--mount-only", at.address, token), racers,
                                 [n1, n2, n3] * 2))
        expect_equal(sorted(d.returncode for d in done), [0] + [1] * 5, "exit statuses")
        for loser, at in zip(done, [n1, n2, n3] * 2):
            expect(loser.returncode == 0 or REFUSED_TOKEN in loser.stderr, "%s did not refuse the token:\n%s%s" % (
                at.name, loser.stderr, at.log()[-3000:]))
        expect_equal(len(n1.run("machine", "list").splitlines()), 4 + attempt, "machines")


@test(limit=240, soak=SLOW)
def a_join_that_has_waited_long_outlasts_a_lost_connection(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    n1.environment["ETCD_MAX_LEARNERS"] = "1"
    tokens = n1.init()
    n2.set_up("join", n1.address, tokens[0])  # it never starts, so the next member has to wait
    with ThreadPoolExecutor(1) as pool:
        joining = pool.submit(n3.set_up, "join", n1.address, tokens[1])
        time.sleep(16)  # longer than a join retries while no member responds
        n1.stop()
        time.sleep(2)  # longer than the pause between two retries
        n1.start()
        n1.run("machine", "remove", "n2")
        joining.result()


@test(limit=240, soak=SLOW)
def new_tokens_fail_no_request_of_a_certificate_user(_):
    n1, n2, n3, _ = three()
    with ThreadPoolExecutor(8) as pool:
        done = list(pool.map(lambda i: n1.attempt("token", "create") if i % 2 else
                             (n2, n3)[i // 2 % 2].attempt("put", "/a", "1"), range(300)))
    expect_equal([d.stderr for d in done if d.returncode != 0], [], "errors")


@test(limit=240, soak=SLOW)
def reloads_and_restores_keep_the_cluster_closed_and_usable(_):
    n1, n2, n3, new = three()
    n1.write("cluster/a", "1")
    n1.run("snapshot", "save", n1.root + "/snapshot")
    n1.run("ca", "rotate")

    def restore(machine):
        subprocess.run(["sh", "-ec", """. $KEELFS_ROOT/etc/keelfs/member.env; rm -rf $ETCD_DATA_DIR
            $0 snapshot restore $1 --data-dir $ETCD_DATA_DIR --name $ETCD_NAME \\
                --initial-cluster $ETCD_NAME=$ETCD_INITIAL_ADVERTISE_PEER_URLS \\
                --initial-advertise-peer-urls $ETCD_INITIAL_ADVERTISE_PEER_URLS""", rig.keelfs(),
                        n1.root + "/snapshot"], env=machine.environment, check=True, capture_output=True)
        machine.start()
        tap.wait_until(lambda: len(machine.run("machine", "list").splitlines()) == 1, 30, "the end of the old members", pause=0.1)
        expect_equal(machine.run("get", "/a", "--print-value-only"), "1\n")

    for machine in (n1, n2, n3):
        machine.stop()
    n1.environment["ETCD_FORCE_NEW_CLUSTER"] = "true"
    n1.start()
    del n1.environment["ETCD_FORCE_NEW_CLUSTER"]
    tap.wait_until(lambda: len(n1.run("machine", "list").splitlines()) == 1, 30, "the end of the lost members", pause=0.1)
    n1.stop()
    restore(n2)  # with its own certificates
    contains(n2.run("ca", "rotate"), "CA 3 issues")
    n3.run("leave", "--force")
    earlier = len(n3.log())
    n3.join(n2, n2.token())
    expect_equal(n3.read("cluster/a"), "1")

    # The mount appears first, and a server ignores a reload until its start is complete.
    tap.wait_until(lambda: "ready to serve" in n3.log()[earlier:], 40, "the end of n3's start")
    n3.process.send_signal(signal.SIGUSR2)
    expect_equal(tap.ended(n3.process, 40), 0, "the exit status after a reload, with the log\n" + n3.log()[-3000:])
    contains(n3.log(), "serves the mounts")
    n3.write("cluster/b", "2")
    contains(n3.token(), "keelfs1-member-")

    new.name = "n1"  # every machine is lost: a new CA
    new.set_up("init", "--address", "127.0.0.1", "--no-start", "--tokens", "0")
    restore(new)
    n1.run("leave", "--force")
    n1.name = "again"
    n1.join(new, new.token())
    expect_equal(n1.read("cluster/a"), "1")


@test()
def a_lifetime_that_may_mean_days_needs_a_unit(_):
    n1, = machines("n1")
    for words in (["init", "--cert-lifetime", "90"], ["restore", "file", "--cert-lifetime", "2160"],
                  ["cert", "issue", "alice", n1.root + "/alice", "--lifetime", "365"],
                  ["secret", "shop/app", "--prefix", "/app/", "--lifetime", "87600"],
                  ["server", "--data-dir", n1.root + "/data", "--pki-dir", n1.pki, "--cert-lifetime", "90"]):
        done = n1.attempt(*words)
        expect(done.returncode != 0 and "write %sd for days" % words[-1] in done.stderr, "%s: %s" % (words, done))
    expect_equal(os.listdir(n1.root), [], "the files that were written")
    n1.set_up("init", "--address", "127.0.0.1", "--cert-lifetime", "2592000")
    expect("KEELFS_CERT_LIFETIME='2592000s'" in n1.read("etc/keelfs/member.env"), "a large number is not seconds")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
