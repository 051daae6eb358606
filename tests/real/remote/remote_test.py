#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real remote" tier=quick seconds=500 release=timing
"""`keelfs mount`: mounting a cluster that runs on other machines. The filesystem's behaviour on such a mount is
covered by the other test files, run with --store."""

import json
import os
import shutil
import signal
import socket
import subprocess
import time

from harness import calls, cluster, etcdctl, remote, rig, tap
from harness.inotify import Watcher
from harness.member import standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

try:
    from harness import certs
except ImportError:
    certs = None

KINDS = ("keelfs", "etcd")
TIMEOUT = "--command-timeout=%ds" % (10 * tap.SLOW)


def mounted(base, kind, mount_options=rig.PATIENT, **more):
    os.mkdir(os.path.join(base, kind))
    server = standalone(base=os.path.join(base, kind), kind=kind)
    server.start()
    mount = Remote(server.base, server.endpoint, mount_options=mount_options, **more)
    mount.start()
    return server, mount


def expect_event(watcher, kind, name):
    expect(watcher.until(lambda e: (e.kind, e.name) == (kind, name), 20),
           "no %s of %s among %r" % (kind, name, watcher.seen))


def names_seen(watcher, kind):
    return [e.name for e in watcher.seen if e.kind == kind]


@test(limit=60)
def it_goes_to_the_background_once_mounted(base):
    server = standalone(base=base)
    server.start()
    point, log = os.path.join(base, "tree"), os.path.join(base, "log")
    os.mkdir(point)
    done = remote.run("mount", "--log-file", log, server.endpoint, point)
    expect_equal((done.returncode, done.stdout, done.stderr), (0, "", ""), "status and output")
    calls.put(point + "/f", b"v")
    expect_equal(etcdctl.run(server.endpoint, "get", "/f", "--print-value-only"), "v\n")
    subprocess.run(["umount", point], check=True)

    def ended():
        with open(log) as f:
            return "no mount is left" in f.read()
    tap.wait_until(ended, 10, "the end of its process")
    server.close()


@test(limit=60)
def without_a_log_file_it_logs_to_the_journal_or_syslog(base):
    rig.need_root("for a mount namespace")
    server = standalone(base=base)
    server.start()
    os.mkdir(base + "/tree")
    script = """mount -t tmpfs none /run && mkdir -p /run/systemd/journal /run/dev && cp -a /dev/null /dev/fuse /run/dev &&
        mount --bind /run/dev /dev && ln -s "$1/socket" "$2" && "$3" mount "$4" "$1/tree" && umount "$1/tree" """
    for address, line in (("/run/systemd/journal/socket", b"\nMESSAGE=mounted at"), ("/dev/log", b"]: mounted at")):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
            log.bind(base + "/socket")
            log.settimeout(10 * tap.SLOW)
            subprocess.run(["unshare", "--mount", "sh", "-c", script, "sh", base, address, server.command()[0],
                            server.endpoint], check=True)
            while line not in log.recv(4096):
                pass
        os.unlink(base + "/socket")
    server.close()


@test(limit=60)
def a_failed_mount_reports_why(base):
    point = os.path.join(base, "tree")
    os.mkdir(point)
    started = tap.clock()
    done = remote.run("mount", "--startup-timeout", "1s", "127.0.0.1:1", point)
    expect_equal(done.returncode, 1, "status without a cluster")
    expect("the cluster does not answer" in done.stderr, done.stderr)
    tap.expect_timely(tap.clock() - started < 8 * tap.SLOW, "it took %g s" % (tap.clock() - started))
    done = remote.run("mount", "--patience", "3s", "-o", "timeout=1s", "127.0.0.1:1", point)
    for line in done.stderr.splitlines():
        expect("127.0.0.1:1: cannot connect" in line, "it does not say why: " + line)
    for words, status, says in ((("127.0.0.1:1",), 2, "give two arguments"),
                                (("127.0.0.1:1", base + "/none"), 1, "none"),
                                (("127.0.0.1:1", point, "-o", "colour=red"), 2, "colour=red"),
                                (("127.0.0.1", point), 1, "127.0.0.1"),
                                (("127.0.0.1:1", point, "--colour"), 1, "unknown flag: --colour")):
        done = remote.run("mount", *words)
        expect_equal(done.returncode, status, "status of %r: %s" % (words, done.stderr))
        expect(says in done.stderr, done.stderr)


@test(limit=60)
def signals_unmount(base):
    server = standalone(base=base)
    server.start()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        mount = Remote(base, server.endpoint)
        mount.start()
        os.kill(mount.pid, signal.SIGUSR2)  # reloads a member, and may be sent to every keelfs process
        tap.wait_until(lambda: "SIGUSR2 was ignored" in mount.output(), 20, "the log line")
        expect_equal(os.listdir(mount.root), [], "the mount after SIGUSR2")
        os.kill(mount.pid, number)
        expect_equal(mount.reap(), 0, "exit status after signal %d" % number)
        expect_equal(rig.mounts_at(mount.root), [], "mounts after signal %d" % number)
    server.close()


@test(limit=120)
def calls_time_out_without_the_server_and_work_again_afterwards(base):
    for kind in KINDS:
        server, mount = mounted(base, kind, mount_options="timeout=2s")
        cluster.retry(calls.put, mount.root + "/f", b"before")
        server.kill()
        tap.settle(0.1)  # the write has renewed a range lease, which serves reads for up to 42 ms
        for call in (lambda: calls.read(mount.root + "/f"), lambda: os.listdir(mount.root),
                     lambda: calls.put(mount.root + "/g", b"v")):
            started = tap.clock()
            for _ in range(2 if tap.SOAK else 1):
                error = calls.errno_of(call)
                expect(error in ("ETIMEDOUT", "EROFS"), "%s: %s" % (kind, error))
            tap.expect_timely(tap.clock() - started < 12 * tap.SLOW, "a call took %g s" % (tap.clock() - started))
        server.start()
        tap.wait_until(lambda: calls.errno_of(calls.read, mount.root + "/f") == "ok", 15, "an answer of " + kind)
        expect_equal(cluster.retry(calls.read, mount.root + "/f"), b"before")
        cluster.retry(calls.put, mount.root + "/g", b"after")
        expect_equal(etcdctl.run(server.endpoint, "get", "/g", "--print-value-only"), "after\n", kind)
        expect_equal(remote.end(mount), 0, "exit status")
        server.close()


@test(limit=120)
def a_watcher_misses_nothing_when_endpoints_die(base):
    trio = cluster.Cluster(base, arguments=["--listen-client-urls", "http://127.0.0.1:0",
                                            "--advertise-client-urls", "http://127.0.0.1:1"], options=cluster.patient())
    with trio:
        endpoints = ["127.0.0.1:" + m.output().split("listening at http://127.0.0.1:")[1].split()[0]
                     for m in trio.members]
        mount = Remote(base, ",".join(endpoints))
        mount.start()
        writer = trio.leader()
        os.mkdir(writer.root + "/d")
        watcher = Watcher()
        tap.wait_until(lambda: os.path.isdir(mount.root + "/d"), 5, "the directory")
        watcher.add(mount.root + "/d")
        for number in range(60):
            calls.put("%s/d/%d" % (writer.root, number), b"v")
            if number in (10, 30):
                # The member that the mount is connected to, unless it is the writer.
                spoken_to = mount.output().rsplit("connected to ", 1)[1].split()[0]
                member = trio.members[endpoints.index(spoken_to)]
                if member is not writer:
                    member.kill()
                    time.sleep(0.3)
                    trio.start([member])
            time.sleep(0.01)
        wanted = [str(number) for number in range(60)]
        expect_event(watcher, "CREATE", "59")
        expect_equal(names_seen(watcher, "CREATE"), wanted, "files that were created")
        expect_equal(remote.end(mount), 0, "exit status")


@test(limit=120)
def compacted_changes_are_reported_as_a_difference(base):
    """The server is unreachable for the mount but not for others, and compacts past the last revision that the
    mount has seen."""
    for kind in KINDS:
        server, mount = mounted(base, kind)
        os.mkdir(mount.root + "/d")
        for name in ("gone", "changed", "kept"):
            calls.put(mount.root + "/d/" + name, b"old")
        watcher = Watcher()
        watcher.add(mount.root + "/d")
        etcdctl.run(server.endpoint, "put", "/d/mark", "")  # its events follow those of the files above
        expect_event(watcher, "CLOSE_WRITE", "mark")
        etcdctl.run(server.endpoint, "del", "/d/mark")
        expect_event(watcher, "DELETE", "mark")
        watcher.seen.clear()
        server.stop()
        elsewhere = standalone(base=server.base, kind=kind)
        urls = [word.replace(":%d" % server.port, ":%d" % elsewhere.port) for word in server.arguments]
        elsewhere.arguments = urls
        elsewhere.start()
        etcdctl.run(elsewhere.endpoint, "del", "/d/gone")
        etcdctl.run(elsewhere.endpoint, "put", "/d/changed", "new")
        etcdctl.run(elsewhere.endpoint, "put", "/d/made", "new")
        for _ in range(3):
            etcdctl.run(elsewhere.endpoint, "put", "/other", "x")
        fields = etcdctl.run(elsewhere.endpoint, "get", "/other", "-w", "fields")
        revision = int(fields.split('"Revision" : ')[1].split()[0])
        etcdctl.run(elsewhere.endpoint, "compaction", str(revision))
        elsewhere.stop()
        server.start()
        for event in (("CLOSE_WRITE", "made"), ("CLOSE_WRITE", "changed"), ("DELETE", "gone")):
            expect_event(watcher, *event)
        watcher.quiet(0.5)
        expect_equal((names_seen(watcher, "CREATE"), names_seen(watcher, "DELETE"),
                      sorted(set(names_seen(watcher, "MODIFY")))), (["made"], ["gone"], ["changed", "made"]), kind)
        expect_equal(sorted(os.listdir(mount.root + "/d")), ["changed", "kept", "made"])
        expect_equal(calls.read(mount.root + "/d/changed"), b"new")
        expect_equal(remote.end(mount), 0, "exit status")
        server.close()


@test(limit=120)
def a_cluster_whose_history_restarts_is_followed(base):
    """The cluster is restored from a backup or recreated, so its revisions start over."""
    server, mount = mounted(base, "etcd")
    for number in range(10):
        calls.put(mount.root + "/f", b"%d" % number)
    server.stop()
    subprocess.run(["rm", "-r", server.data], check=True)
    server.start()
    etcdctl.run(server.endpoint, "put", "/new", "v")
    tap.wait_until(lambda: calls.errno_of(os.listdir, mount.root) == "ok" and os.listdir(mount.root) == ["new"], 20,
                   "the new cluster's tree")
    expect_equal(calls.read(mount.root + "/new"), b"v")
    calls.put(mount.root + "/g", b"v")
    expect_equal(etcdctl.run(server.endpoint, "get", "/g", "--print-value-only"), "v\n")
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


def open_log(root, path):
    return os.open(root + "/.keelfs/" + path, os.O_RDONLY | os.O_NONBLOCK)


def read_log(log, count=None):
    """The next `count` lines, or those before an error; and that error."""
    text, errors = bytearray(), []

    def is_done():
        error = "ok"
        while error == "ok":
            error = calls.errno_of(lambda: text.extend(os.read(log, 1 << 20)))
        errors.append(error)
        return error != "EAGAIN" or text.count(b"\n") == count

    tap.wait_until(is_done, 20, "lines of the log, or its end")
    return [json.loads(line) for line in text.splitlines()], errors[-1]


def restore_behind_a_paused_mount(base, kind):
    server, mount = mounted(base, kind)
    backup, root = os.path.join(server.base, "backup.db"), mount.root
    etcdctl.run(server.endpoint, "put", "/kept", "kept")
    etcdctl.run(server.endpoint, "snapshot", "save", backup)
    for key, value in (("/same", "lost"), ("/lost", "1"), ("/last", "1")):
        etcdctl.run(server.endpoint, "put", key, value)
    past = root + "/.keelfs/at/4"
    for directory in (root, past):
        expect_equal(calls.read(directory + "/same"), b"lost")
    expect_equal(sorted(os.listdir(past)), ["kept", "lost", "same"])
    # In another process: our children would block closing a file of the paused mount.
    reader = subprocess.Popen(["cat", root + "/.keelfs/log@1/same"], env=dict(os.environ, LC_ALL="C"),
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    expect_equal(json.loads(reader.stdout.readline())["value"], "lost")
    if kind == "etcd":
        os.chmod(root + "/same", 0o600)  # the mount alone knows this
    mount.process.send_signal(signal.SIGSTOP)
    try:
        server.stop()
        subprocess.run(["rm", "-r", server.data], check=True)
        peer = "http://127.0.0.1:%d" % server.peer_port
        subprocess.run(["etcdctl" if kind == "etcd" else rig.keelfs(), "snapshot", "restore", backup,
                        "--data-dir", server.data, "--name", "s1", "--initial-cluster", "s1=" + peer,
                        "--initial-advertise-peer-urls", peer],
                       env=dict(os.environ, ETCDCTL_API="3"), capture_output=True, check=True)
        server.start()
        # The same revisions again, and the last of them with the same change.
        for key, value in (("/same", "true"), ("/new", "1"), ("/last", "1"), ("/more", "1")):
            etcdctl.run(server.endpoint, "put", key, value)
    finally:
        mount.process.send_signal(signal.SIGCONT)
    tap.wait_until(lambda: calls.errno_of(os.listdir, root) == "ok", 30, "a listing")
    expect_equal(sorted(os.listdir(root)), ["kept", "last", "more", "new", "same"], kind)
    expect_equal(sorted(os.listdir(past)), ["kept", "new", "same"], kind)
    for directory in (root, past):
        expect_equal(calls.read(directory + "/same"), b"true", directory)
    tap.wait_until(lambda: reader.poll() is not None, 20, "the end of the log's reader")
    expect("Stale file handle" in reader.communicate()[0], "the log's reader got no ESTALE")
    expect(not os.path.exists(past + "/lost"), "a name of the lost history is still there")
    if kind == "etcd":
        expect_equal(os.stat(root + "/same").st_mode & 0o777, 0o600, "the mode")
    calls.put(root + "/same", b"written")
    expect_equal(etcdctl.run(server.endpoint, "get", "/same", "--print-value-only"), "written\n")
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=120)
def a_restored_cluster_that_has_passed_the_mount_is_followed(base):
    for kind in KINDS:
        restore_behind_a_paused_mount(base, kind)


@test(limit=120)
def log_readers_survive_a_restart_but_not_a_new_history(base):
    server, mount = mounted(base, "keelfs")
    current, slow = open_log(mount.root, "log/small"), open_log(mount.root, "log/large")
    for _ in range(6):  # more than the mount buffers for a reader
        calls.put(mount.root + "/large", b"x" * 1000000)
    for value in "12":
        etcdctl.run(server.endpoint, "put", "/small", value)
        expect_equal([line["value"] for line in read_log(current, 1)[0]], [value])
        server.stop()
        if value == "2":
            subprocess.run(["rm", "-r", server.data], check=True)
        server.start()
    for log in (current, slow):
        expect_equal(read_log(log)[1], "ESTALE")
        os.close(log)
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=120)
def a_nonblocking_log_reader_is_not_held_up_by_an_outage(base):
    server, mount = mounted(base, "keelfs")
    large, small = open_log(mount.root, "log/large"), open_log(mount.root, "log/small")
    calls.put(mount.root + "/large", b"x" * (2 << 20))  # the log fetches it only when it is read
    calls.put(mount.root + "/small", b"x")
    read_log(small, 1)
    server.stop()
    expect_equal(calls.errno_of(os.read, large, 100), "EAGAIN", "a read in the outage")
    server.start()
    expect_equal([len(line["value"]) for line in read_log(large, 1)[0]], [2 << 20])
    for log in (large, small):
        os.close(log)
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=60)
def a_prefix_is_all_that_is_shown(base):
    server = standalone(base=base, kind="etcd")
    server.start()
    etcdctl.run(server.endpoint, "put", "/config/a", "1")
    etcdctl.run(server.endpoint, "put", "/other", "2")
    mount = Remote(base, "http://" + server.endpoint, mount_options="prefix=/config/")
    mount.start()
    expect_equal(os.listdir(mount.root), ["a"])
    etcdctl.run(server.endpoint, "put", "/config/b", "1")
    etcdctl.run(server.endpoint, "put", "/other", "3")
    expect_equal(sorted(os.listdir(mount.root)), ["a", "b"])
    expect_equal(subprocess.run(["flock", "-n", mount.root + "/a", "true"]).returncode, 0, "a lock")
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=60)
def a_lock_has_one_holder_on_all_mounts(base):
    for kind in KINDS:
        server, one = mounted(base, kind, name="one")
        other = Remote(server.base, server.endpoint, name="other")
        other.start()
        holder = subprocess.Popen(["flock", one.root + "/lock", "sh", "-c", "echo held; read line"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        expect_equal(holder.stdout.readline(), "held\n")
        busy = subprocess.run(["flock", "-n", other.root + "/lock", "true"])
        expect_equal(busy.returncode, 1, "%s: a lock that another mount holds" % kind)
        holder.communicate("go on\n")
        free = subprocess.run(["flock", "-w", "%d" % (10 * tap.SLOW), other.root + "/lock", "true"])
        expect_equal(free.returncode, 0, "%s: after it was given up" % kind)
        for process in (one, other):
            expect_equal(remote.end(process), 0, "exit status")
        server.close()


@test(limit=90, needs=["etcd"])
def it_authenticates_with_a_certificate_and_as_a_user(base):
    """Tokens of stock etcd end after five minutes; a restart ends them at once."""
    if certs is None:
        raise tap.Skip("python3-cryptography is missing")
    ca = certs.Authority(os.path.join(base, "certs"))
    server_pair, alice = ca.pair("server"), ca.pair("alice", hosts=())
    server = standalone(base=base, kind="etcd", scheme="https", arguments=[
        "--cert-file", server_pair.cert_file, "--key-file", server_pair.key_file, "--trusted-ca-file", ca.file])
    server.start()
    shown = ["--cacert", ca.file, "--cert", alice.cert_file, "--key", alice.key_file]

    def run(*words):
        done = remote.run("--endpoints", server.endpoint, TIMEOUT, *shown, *words)
        expect_equal(done.returncode, 0, "%s: %s" % (words, done.stderr))
        return done.stdout
    run("user", "add", "root:secret")
    run("auth", "enable")
    done = remote.run("mount", "--patience", "9s", *shown, "--user", "root:wrong", server.endpoint, base + "/certs")
    expect("invalid user ID or password" in done.stderr, done.stderr)
    with open(base + "/password", "w") as f:
        f.write("secret\n")
    mount = Remote(base, server.endpoint, arguments=[*shown, "--user", "root", "--password-file", f.name])
    mount.start()
    expect_equal(remote.end(mount), 0, "exit status with a password from a file")
    mount = Remote(base, server.endpoint, arguments=[*shown, "--user", "root:secret"])
    mount.start()
    with open("/proc/%d/cmdline" % mount.process.pid, "rb") as f:
        expect(b"secret" not in f.read(), "everybody can read the password")
    calls.put(mount.root + "/f", b"v")
    server.stop()
    server.start()
    tap.wait_until(lambda: calls.errno_of(calls.put, mount.root + "/f", b"after") == "ok", 20, "a write by then")
    expect_equal(run("--user", "root:secret", "get", "/f"), "/f\nafter\n")
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=60)
def a_directory_moves_as_a_whole_or_is_left_to_mv(base):
    server, mount = mounted(base, "etcd")
    os.mkdir(mount.root + "/d")
    for number in range(100):
        calls.put("%s/d/%d" % (mount.root, number), b"v")
    expect_equal(calls.errno_of(os.rename, mount.root + "/d", mount.root + "/e"), "EXDEV", "a hundred files")
    subprocess.run(["mv", mount.root + "/d", mount.root + "/e"], check=True)
    expect_equal((os.path.exists(mount.root + "/d"), len(os.listdir(mount.root + "/e"))), (False, 100))
    for number in range(60):
        os.unlink("%s/e/%d" % (mount.root, number))
    revision = calls.revision(mount.root)
    os.rename(mount.root + "/e", mount.root + "/f")
    expect_equal((calls.revision(mount.root), len(os.listdir(mount.root + "/f"))), (revision + 1, 40))
    expect_equal(remote.end(mount), 0, "exit status")
    server.close()


@test(limit=60)
def a_directory_without_a_marker_keeps_its_inode_number_when_renamed(base):
    """A mount that has never looked at the directory is in the same state as one whose kernel has forgotten it."""
    server, mount = mounted(base, "keelfs")
    other = Remote(server.base, server.endpoint, "other", rig.PATIENT)
    other.start()
    for key in "/d/a", "/d/s/b", "/d/s/c", "/d/t/u/v":
        expect_equal(remote.run("--endpoints", server.endpoint, "put", key, "v").returncode, 0)
    paths = "", "/s", "/t", "/t/u"
    numbers = [os.stat(mount.root + "/d" + path).st_ino for path in paths]
    os.rename(mount.root + "/d", mount.root + "/e")
    expect_equal([os.stat(other.root + "/e" + path).st_ino for path in paths], numbers)
    for process in other, mount, server:
        process.close()


def prefix_mounts(base, prefix):
    """A mount of everything, then mounts of the prefix on a member and over the API."""
    server = standalone(base, arguments=["--mount", base + "/own", "--mount-options", "prefix=%s,%s" % (prefix, rig.PATIENT)])
    os.mkdir(base + "/own")
    whole = Remote(base, server.endpoint, "whole", rig.PATIENT)
    part = Remote(base, server.endpoint, "part", "prefix=%s,%s" % (prefix, rig.PATIENT))
    for process in server, whole, part:
        process.start()
    return (part, whole, server), whole.root, (base + "/own", part.root)


@test(limit=60)
def a_prefix_mount_follows_renames_of_its_root_and_above(base):
    processes, whole, parts = prefix_mounts(base, "/top/app/")
    watchers = [Watcher() for _ in parts]
    for watcher, part in zip(watchers, parts):
        watcher.add(part)
    os.mkdir(whole + "/top")
    for number, (new, old) in enumerate((("/next", "/top/app"), ("/next/app", "/top"))):
        name = "f%d" % number
        os.makedirs(whole + new + "/d")
        calls.put(whole + new + "/" + name, b"v")
        os.rename(whole + "/next", whole + old)
        for watcher, part in zip(watchers, parts):
            expect_equal(sorted(os.listdir(part)), ["d", name])
            expect_event(watcher, "MOVED_TO", name)
        os.rename(whole + old, whole + "/old%d" % number)
        for watcher, part in zip(watchers, parts):
            expect_equal(os.listdir(part), [])
            expect_event(watcher, "DELETE", name)
    for watcher in watchers:
        watcher.close()
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")


@test(limit=60)
def a_prefix_mount_outlives_the_last_key_of_the_store(base):
    processes, whole, parts = prefix_mounts(base, "/top/app/")
    for part in parts:
        calls.put(part + "/f", b"v")
        os.unlink(part + "/f")
        expect_equal([os.listdir(path) for path in parts], [[], []])
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")


@test(limit=60)
def writes_to_a_file_that_has_left_the_prefix_fail(base):
    processes, whole, parts = prefix_mounts(base, "/app/")
    for part in parts:
        calls.put(part + "/f", b"old")
        fd = os.open(part + "/f", os.O_RDWR)
        os.rename(whole + "/app/f", whole + "/f")
        expect_equal((os.listdir(part), os.read(fd, 9), os.fstat(fd).st_size), ([], b"old", 3))
        os.write(fd, b"new")
        expect_equal(calls.errno_of(os.close, fd), "EIO", "close")
        expect_equal(calls.read(whole + "/f"), b"old")
        for make in lambda: os.mkdir(part + "/d"), lambda: etcdctl.run(processes[-1].endpoint, "put", "/app/d/k", "1"):
            make()
            fd = os.open(part + "/d/new", os.O_WRONLY | os.O_CREAT)
            os.rename(whole + "/app/d", whole + "/d")
            expect_equal(os.listdir(part), [])
            expect_equal(calls.errno_of(os.close, fd), "EIO", "close of a new file whose directory has left")
            shutil.rmtree(whole + "/d")
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")


@test(limit=60)
def a_new_mount_enforces_the_stored_mode_of_its_root(base):
    """The kernel never looks the root up, and need not ask for its attributes."""
    if os.geteuid() != 0:
        raise tap.Skip("it needs root to change the user")
    processes, whole, _ = prefix_mounts(base, "/app/")
    os.mkdir(whole + "/app", 0o700)
    calls.put(whole + "/app/f", b"secret")
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")
    options = "prefix=/app/,allow_other," + rig.PATIENT
    server = standalone(base=base, arguments=["--mount", base + "/own", "--mount-options", options])
    part = Remote(base, server.endpoint, "part", options)
    for process in server, part:
        process.start()

    def read_as_stranger(root, wanted):
        at = os.open(root, os.O_PATH)
        os.setuid(1000)
        expect_equal(calls.errno_of(os.open, "f", os.O_RDONLY, dir_fd=at), wanted, root)

    def expect_reads(wanted):
        children = [calls.in_child(read_as_stranger, root, wanted) for root in (base + "/own", part.root)]
        expect_equal(calls.join(*children), 0, "reads that did not give " + wanted)
    expect_reads("EACCES")
    etcdctl.run(server.endpoint, "del", "--prefix", "/app/")
    etcdctl.run(server.endpoint, "put", "/app/f", "public")
    expect_reads("ok")  # the default mode holds again
    expect_equal([remote.end(process) for process in (part, server)], [0, 0], "exit statuses")


@test(limit=60)
def writes_to_a_file_that_was_exchanged_out_of_the_prefix_fail(base):
    processes, whole, parts = prefix_mounts(base, "/app/")
    for directory in "/app/d/sub", "/d/sub":
        os.makedirs(whole + directory)
    for part in parts:
        for exchanged in "/d/sub/f", "/d":
            calls.put(whole + "/app/d/sub/f", b"inside")
            calls.put(whole + "/d/sub/f", b"outside")
            sub = os.open(part + "/d/sub", os.O_RDONLY)
            fd = os.open(part + "/d/sub/f", os.O_RDWR)
            calls.rename2(whole + "/app" + exchanged, whole + exchanged, calls.RENAME_EXCHANGE)
            expect_equal((calls.read(part + "/d/sub/f"), os.read(fd, 9)), (b"outside", b"inside"), exchanged)
            expect_equal(calls.errno_of(os.stat, "f", dir_fd=sub) == "ok", exchanged != "/d", "f in the open directory")
            os.write(fd, b"new")
            expect_equal(calls.errno_of(os.close, fd), "EIO", "close after the exchange of " + exchanged)
            os.close(sub)
            expect_equal((calls.read(whole + "/app/d/sub/f"), calls.read(whole + "/d/sub/f")), (b"outside", b"inside"))
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")


@test(limit=60)
def the_last_key_moves_between_the_root_and_a_directory_without_a_slash(base):
    server, mount = mounted(base, "keelfs")
    other = Remote(server.base, server.endpoint, "other", rig.PATIENT)
    other.start()
    expect_equal(remote.run("--endpoints", server.endpoint, "put", "a/f", "v").returncode, 0)
    os.rename(mount.root + "/%root/a/f", mount.root + "/f")
    expect_equal(calls.read(other.root + "/f"), b"v")
    os.rename(mount.root + "/f", mount.root + "/%root/a/f")
    expect_equal((os.listdir(other.root), calls.read(other.root + "/%root/a/f")), (["%root"], b"v"))
    for process in other, mount, server:
        process.close()


@test(limit=60)
def a_file_moves_to_a_key_without_a_slash(base):
    processes, whole, others = prefix_mounts(base, "/")
    calls.put(whole + "/f", b"v")
    for other in others:
        os.stat(other + "/f")
    os.rename(whole + "/f", whole + "/%root/f")
    expect_equal([calls.read(other + "/%root/f") for other in others], [b"v", b"v"])
    expect_equal([remote.end(process) for process in processes], [0, 0, 0], "exit statuses")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
