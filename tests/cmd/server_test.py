#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "cmd server" tier=quick seconds=240 alone
"""`keelfs server` as a process: warnings, signals, places that are in use, mounts
that are dead or taken away."""

import fcntl
import json
import os
import resource
import signal
import socket
import subprocess
import termios
import time
import urllib.error
import urllib.request

from harness import rig, tap, waits
from harness.member import Member
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test


def started(base, name="one", **how):
    os.makedirs(os.path.join(base, name), exist_ok=True)
    node = Member(base=os.path.join(base, name), **how)
    node.start()
    return node


def put(path, text):
    with open(path, "w") as f:
        f.write(text)


def get(path):
    with open(path) as f:
        return f.read()


def ends(node, limit=10):
    """Waits for a process that ends by itself; its exit status."""
    code = tap.ended(node.process, limit)
    if code is None:
        node.kill()
        raise tap.Failure("it did not end by itself:\n" + node.output())
    node.process = None
    return code


@test()
def it_says_where_it_is_mounted_and_then_that_it_is_ready(base):
    node = started(base)
    lines = [line for line in node.output().splitlines()
             if line.startswith("keelfs: ") and "listening at" not in line]
    expect_equal(lines, ["keelfs: mounted at " + m for m in node.mounts]
                 + ["keelfs: ready to serve client requests"])
    expect_equal(node.stop(), 0, "exit status")


@test()
def a_static_pod_of_kubeadm_starts(base):
    """Its manifest for Kubernetes 1.29 to 1.33, and for 1.34, without TLS; with it: tests/real/ops/security/tls_test.py."""
    for own in (["--experimental-initial-corrupt-check=true", "--experimental-watch-progress-notify-interval=5s"],
                ["--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"]):
        client, peer, metrics = ("127.0.0.1:%d" % port for port in free_ports(3))
        node = started(base, own[0][2:14], mounts=(), arguments=[
            "--advertise-client-urls=http://" + client,
            "--client-cert-auth=false",
            "--initial-advertise-peer-urls=http://" + peer,
            "--initial-cluster=host=http://" + peer,
            "--listen-client-urls=http://%s" % client,
            "--listen-metrics-urls=http://" + metrics,
            "--listen-peer-urls=http://" + peer,
            "--name=host",
            "--peer-client-cert-auth=false",
            "--snapshot-count=10000"] + own)
        expect(" warn " not in node.output(), node.output())
        expect("the initial corruption check passed" in node.output(), node.output())
        for probe in ("livez", "readyz", "health?exclude=NOSPACE&serializable=true"):
            with urllib.request.urlopen("http://%s/%s" % (metrics, probe)) as answer:
                expect_equal(answer.status, 200, probe)
        expect_equal(node.stop(), 0, "exit status")


@test()
def certificates_that_are_missing_are_refused(base):
    """A member that seems to be encrypted, and is not, is worse than none."""
    for flags, word in ((["--cert-file=/crt", "--key-file=/key"], "cannot read the certificate '/crt'"),
                        (["--listen-client-urls=https://127.0.0.1:1"], "give --cert-file and --key-file"),
                        (["--auto-tls", "--cipher-suites=TLS_BEST"], "unknown cipher suite 'TLS_BEST'")):
        done = subprocess.run([rig.keelfs(), "server", "--data-dir", base + "/d"] + flags, cwd=base,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True)
        expect(done.returncode in (1, 2), done.stderr)
        expect(word in done.stderr, done.stderr)


@test()
def an_open_address_without_tls_is_warned_of_once(base):
    port = free_ports(1)[0]
    node = started(base, "open", mounts=(), arguments=["--listen-client-urls=http://0.0.0.0:%d" % port,
                                                       "--advertise-client-urls=http://127.0.0.1:%d" % port])
    expect_equal(node.output().count("is reachable from the network and served without TLS"), 1, node.output())
    expect_equal(node.stop(), 0, "exit status")


@test()
def a_client_port_in_use_is_a_failure_when_asked_for(base):
    """And only a warning when it is the default, with mounts that can be served."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        url = "http://127.0.0.1:%d" % taken.getsockname()[1]
        done = subprocess.run([rig.keelfs(), "server", "--data-dir", base + "/d", "--listen-client-urls", url],
                              cwd=base, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        expect_equal(done.returncode, 1, "exit status")
        expect("cannot serve clients" in done.stderr, done.stderr)
    first = started(base, "first", mounts=("m",))
    second = started(base, "second", mounts=("m",))
    expect("cannot open the client port" in second.output(), second.output())
    expect_equal((first.stop(), second.stop()), (0, 0))


@test()
def variables_configure_it_and_lose_against_flags(base):
    os.makedirs(base + "/m")
    environment = dict(os.environ, ETCD_DATA_DIR=base + "/from-variable", KEELFS_MOUNT=base + "/m",
                       ETCD_NAME="variable", ETCD_NMAE="typo", KEELFS_BACKUPS_DIR="typo", KEELFS_SERVICE_HOST="of Kubernetes")
    with open(base + "/log", "wb") as log:
        process = subprocess.Popen([rig.keelfs(), "server", "--name", "flag"], env=environment, cwd=base,
                                   stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
    tap.wait_until(lambda: rig.READY in get(base + "/log"), 20, "readiness")
    expect(rig.mounts_at(base + "/m"), "the mount of KEELFS_MOUNT")
    expect(os.path.isdir(base + "/from-variable/wal"), "the directory of ETCD_DATA_DIR")
    process.send_signal(signal.SIGINT)
    expect_equal(process.wait(), 0, "exit status")
    expect("ETCD_NAME: overridden by --name" in get(base + "/log"), get(base + "/log"))
    unknown = [line.split(": unknown")[0].split()[-1] for line in get(base + "/log").splitlines() if "unknown environ" in line]
    expect_equal(sorted(unknown), ["ETCD_NMAE", "KEELFS_BACKUPS_DIR"], "the unknown variables")


@test()
def either_signal_unmounts_and_ends_with_0(base):
    for number, name in ((signal.SIGINT, "SIGINT"), (signal.SIGTERM, "SIGTERM")):
        node = started(base, name)
        put(node.mounts[0] + "/f", name)
        node.process.send_signal(number)
        expect_equal(ends(node), 0, "exit status after " + name)
        expect_equal([m for m in node.mounts if rig.mounts_at(m)], [], "mounts left by " + name)
        expect(name in node.output(), node.output())


@test()
def a_stop_does_not_wait_for_open_files(base):
    node = started(base)
    put(node.mounts[0] + "/f", "text")
    held = os.open(node.mounts[0] + "/f", os.O_RDONLY)
    node.process.send_signal(signal.SIGTERM)
    expect_equal(ends(node), 0, "exit status")
    expect_equal(rig.mounts_at(node.mounts[0]), [], "mounts left")
    try:
        expect(not os.read(held, 9), "a read without a node succeeded")
    except OSError:
        pass
    try:
        os.close(held)
    except OSError:
        pass  # it is closed all the same


@test()
def a_second_process_on_the_same_data_is_refused(base):
    first = started(base)
    put(first.mounts[0] + "/f", "first")
    second = Member(base=base + "/two", data=first.data, mounts=("m",))
    second.spawn()
    expect_equal(ends(second), 1, "exit status")
    text = second.output()
    expect("cannot start the member with its data in '%s'" % first.data in text, text)
    expect("in use by process %d" % first.pid in text and "stop that process" in text, text)
    expect_equal(rig.mounts_at(second.mounts[0]), [], "mounts of the refused one")
    put(first.mounts[0] + "/f", "still")
    expect_equal(get(first.mounts[1] + "/f"), "still")
    expect_equal(first.stop(), 0, "exit status of the first")


@test()
def a_mount_point_in_use_is_refused(base):
    first = started(base, mounts=("m",))
    put(first.mounts[0] + "/f", "first")
    second = Member(base=base + "/two", mounts=("n",))
    second.mounts.append(first.mounts[0])
    second.spawn()
    expect_equal(ends(second), 1, "exit status")
    text = second.output()
    expect(first.mounts[0] in text and "mounted" in text, text)
    expect("unmount that filesystem first" in text or "elsewhere" in text, text)
    expect_equal(rig.mounts_at(second.mounts[0]), [], "its other mount is taken down again")
    expect_equal(len(rig.mounts_at(first.mounts[0])), 1, "mounts at the first's place")
    expect_equal(get(first.mounts[0] + "/f"), "first")
    expect_equal(first.stop(), 0, "exit status of the first")


@test()
def a_dead_mount_is_replaced(base):
    node = started(base)
    put(node.mounts[0] + "/f", "kept")
    node.kill()
    expect_equal([len(rig.mounts_at(m)) for m in node.mounts], [1, 1], "dead mounts")
    node.start()
    expect_equal([len(rig.mounts_at(m)) for m in node.mounts], [1, 1], "mounts")
    expect_equal(get(node.mounts[1] + "/f"), "kept")
    expect_equal(node.stop(), 0, "exit status")
    expect_equal([m for m in node.mounts if rig.mounts_at(m)], [], "mounts left")


@test()
def data_below_a_dead_mount_is_refused(base):
    """The place cannot even be looked at: it must not pass for a new one."""
    node = started(base, mounts=("m",))
    node.kill()
    node.data = node.mounts[0] + "/data"
    node.spawn()
    expect_equal(ends(node), 1, "exit status")
    expect("the data directory" in node.output(), node.output())
    rig.unmount(node.mounts[0])


@test()
def a_mount_taken_away_leaves_the_others(base):
    node = started(base)
    put(node.mounts[0] + "/f", "text")
    rig.unmount(node.mounts[0])
    tap.wait_until(lambda: "'%s' was unmounted" % node.mounts[0] in node.output(), 10, "the message")
    expect_equal(get(node.mounts[1] + "/f"), "text")
    put(node.mounts[1] + "/g", "more")
    rig.unmount(node.mounts[1])
    tap.wait_until(lambda: "no mount is left" in node.output(), 10, "the message")
    expect(node.alive(), "the node goes on")
    expect_equal(node.stop(), 0, "exit status")


@test()
def a_mount_over_files_says_that_they_are_hidden(base):
    os.makedirs(base + "/one/m")
    put(base + "/one/m/below", "hidden")
    node = started(base, mounts=("m",))
    expect("is not empty: its files are hidden" in node.output(), node.output())
    expect_equal(os.listdir(node.mounts[0]), [])
    expect_equal(node.stop(), 0, "exit status")
    expect_equal(get(base + "/one/m/below"), "hidden")


@test()
def the_log_goes_where_it_is_told(base):
    log = base + "/own.log"
    node = started(base, mounts=("m",), arguments=["--log-outputs", log, "--enable-pprof"])
    expect("--enable-pprof" in get(log), get(log))
    expect("--enable-pprof" not in node.output(), node.output())
    expect_equal(node.stop(), 0, "exit status")
    before = get(log)
    expect("SIGTERM" in before, before)
    node.start()
    expect_equal(node.stop(), 0, "exit status")
    expect(get(log).startswith(before), "an older log is kept")


@test()
def closed_descriptors_do_not_end_in_the_data(base):
    """Started with 0, 1 and 2 closed, the first files opened would get these
    numbers, and messages would be written into the store."""
    os.makedirs(base + "/m")

    def close_all():
        rig.die_with_parent()
        for fd in (0, 1, 2):
            os.close(fd)
    process = subprocess.Popen([rig.keelfs(), "server", "--data-dir", base + "/d", "--mount", base + "/m",
                                "--enable-pprof"], cwd="/", preexec_fn=close_all)
    tap.wait_until(lambda: rig.mounts_at(base + "/m"), 20, "the mount")
    for fd in (0, 1, 2):
        expect_equal(os.readlink("/proc/%d/fd/%d" % (process.pid, fd)), "/dev/null", "descriptor %d" % fd)
    put(base + "/m/f", "text")
    expect_equal(get(base + "/m/f"), "text")
    process.send_signal(signal.SIGTERM)
    expect_equal(process.wait(), 0, "exit status")


@test()
def a_reader_that_goes_away_does_not_end_it(base):
    """A pipe of standard output and error that nobody reads any more."""
    os.makedirs(base + "/m")
    process = subprocess.Popen([rig.keelfs(), "server", "--data-dir", base + "/d", "--mount", base + "/m"],
                               cwd="/", stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                               preexec_fn=rig.die_with_parent)
    while rig.READY.encode() not in process.stdout.readline():
        expect(process.poll() is None, "it ended")
    process.stdout.close()
    put(base + "/m/f", "text")
    expect_equal(get(base + "/m/f"), "text")
    process.send_signal(signal.SIGTERM)
    expect_equal(process.wait(), 0, "exit status")


@test()
def a_node_that_serves_nothing_says_so(base):
    node = started(base, mounts=(), arguments=["--listen-client-urls="])
    expect("set --mount or --listen-client-urls" in node.output(), node.output())
    expect_equal(node.stop(), 0, "exit status")


@test()
def flags_of_a_first_start_say_nothing_later(base):
    node = started(base, mounts=("m",), arguments=["--name=one"])
    put(node.mounts[0] + "/f", "kept")
    for later in (["--name=two"], ["--name=one", "--initial-cluster-state=existing"]):
        expect_equal(node.stop(), 0, "exit status")
        node.arguments = later
        node.start()
        expect_equal(get(node.mounts[0] + "/f"), "kept")
    expect_equal(node.stop(), 0, "exit status")


@test()
def a_store_with_much_free_space_is_defragmented_at_the_start(base):
    node = started(base, mounts=("m",))
    for n in range(100):
        put(node.mounts[0] + "/f%d" % n, "x" * 60000)
    expect_equal(node.stop(), 0, "exit status")
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    node.arguments = ["--listen-client-urls=" + url]
    node.start()
    for n in range(100):
        os.unlink(node.mounts[0] + "/f%d" % n)
    revision = get(node.mounts[0] + "/.keelfs/revision").strip()
    subprocess.run([rig.keelfs(), "--endpoints", url, "compaction", "--physical", revision], check=True, capture_output=True)
    expect_equal(node.stop(), 0, "exit status")
    for threshold in (1000, 1):
        node.arguments = ["--experimental-bootstrap-defrag-threshold-megabytes=%d" % threshold]
        node.start()
        expect(threshold == 1 or "startup defragmentation finished" not in node.output(), node.output())
        if threshold == 1:
            tap.wait_until(lambda: "startup defragmentation finished" in node.output(), 20, "the defragmentation")
        expect_equal(node.stop(), 0, "exit status")


@test(limit=90)
def tombstones_cause_no_defragmentation_at_the_start(base):
    url = "http://127.0.0.1:%d" % free_ports(1)[0]
    node = started(base, mounts=("m",), arguments=["--listen-client-urls=" + url, "--max-txn-ops=3000"])

    def run(*words, **more):
        subprocess.run([rig.keelfs(), "--endpoints", url, "--command-timeout=30s", *words], check=True, text=True,
                       stdout=subprocess.DEVNULL, **more)
    for folder in "ab":
        run("txn", input="\n%s\n\n" % "".join("put /d/%s/%0300d v\n" % (folder, i) for i in range(3000)))
    run("del", "--prefix", "/d/")
    run("compaction", "--physical", get(node.mounts[0] + "/.keelfs/revision").strip())
    run("defrag")
    expect_equal(node.stop(), 0, "exit status")
    node.arguments = ["--bootstrap-defrag-threshold-megabytes=1"]
    node.start()
    expect_equal(node.stop(), 0, "exit status")
    expect("startup defragmentation" not in node.output(), node.output())


@test()
def it_stays_in_memory_when_asked(base):
    """Where that is not allowed it says so, and serves all the same."""
    try:
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (resource.RLIM_INFINITY,) * 2)
        allowed = True
    except ValueError:
        allowed = False
    node = started(base, mounts=("m",), arguments=["--memory-mlock"])
    expect_equal("may be swapped out: --memory-mlock needs" in node.output(), not allowed, node.output())
    if not allowed:
        expect_equal(node.stop(), 0, "exit status")
        return
    put(node.mounts[0] + "/f", "text")
    locked = int(get("/proc/%d/status" % node.process.pid).split("VmLck:")[1].split()[0])
    expect(1000 < locked < 1 << 20, "%d KiB are locked" % locked)
    expect_equal(node.stop(), 0, "exit status")


@test()
def plain_http_can_have_a_port_of_its_own(base):
    client, page = ("127.0.0.1:%d" % port for port in free_ports(2))
    node = started(base, mounts=(), arguments=["--listen-client-urls=http://" + client,
                                               "--listen-client-http-urls=http://" + page])
    with urllib.request.urlopen("http://%s/version" % page) as answer:
        expect_equal(answer.status, 200)
    try:
        urllib.request.urlopen("http://%s/version" % client)
        expect(False, "plain HTTP is served at both")
    except urllib.error.HTTPError as refused:
        expect_equal(refused.code, 404)
    expect_equal(node.stop(), 0, "exit status")


@test()
def the_write_ahead_log_has_a_disk_of_its_own(base):
    node = started(base, mounts=("m",), arguments=["--wal-dir", base + "/w/log"])
    put(node.mounts[0] + "/f", "text")
    expect_equal(node.stop(), 0, "exit status")
    expect(os.listdir(base + "/w/log"), "the log's directory is empty")
    node.arguments = []  # the data knows where it is
    node.start()
    expect_equal(get(node.mounts[0] + "/f"), "text")
    expect_equal(node.stop(), 0, "exit status")
    for wanted, text in (("/other", "move the WAL before starting"), ("/w/log", "")):
        node.arguments = ["--wal-dir", base + wanted]
        node.spawn()
        if text:
            expect_equal(ends(node), 1, "exit status")
            expect(text in node.output() and base + "/w/log" in node.output(), node.output())
    node.wait_ready()
    expect_equal(node.stop(), 0, "exit status")
    os.rename(base + "/w/log", base + "/gone")
    node.spawn()
    expect_equal(ends(node), 1, "exit status")
    expect("the disk that holds it is mounted" in node.output(), node.output())
    node.arguments = ["--wal-dir", base + "/gone"]
    node.start()
    expect_equal(get(node.mounts[0] + "/f"), "text")
    expect_equal(node.stop(), 0, "exit status")


@test()
def the_log_goes_to_several_places_as_json(base):
    node = started(base, mounts=("m",), arguments=[
        "--log-outputs=stderr,%s/a.log" % base, "--log-format=json", "--name=a\"b", "--log-level=debug"])
    expect_equal(node.stop(), 0, "exit status")
    lines = get(base + "/a.log").splitlines()
    expect_equal([line for line in node.output().splitlines() if '"msg":"keelfs: ' not in line], lines, "the other place")
    entries = [json.loads(line) for line in lines]
    expect(any('"a"b"' in e["msg"] or "a\"b" in e["msg"] for e in entries), lines)
    expect_equal({tuple(e) for e in entries}, {("level", "ts", "msg")})


@test()
def a_request_that_takes_long_is_logged(base):
    """Here because half of the members are missing."""
    rig.need_program("etcdctl")
    client, peer, other = ("http://127.0.0.1:%d" % port for port in free_ports(3))
    node = Member(base=base, mounts=(), arguments=[
        "--name=a", "--initial-cluster=a=%s,b=%s" % (peer, other), "--listen-peer-urls=" + peer,
        "--initial-advertise-peer-urls=" + peer, "--listen-client-urls=" + client])
    node.spawn()
    tap.wait_until(lambda: "waiting for a leader" in node.output(), 20, "the start")
    codes = []

    def attempt():  # on a busy machine etcdctl may give up before it has sent anything
        codes.append(subprocess.run(["etcdctl", "--endpoints", client, "--command-timeout=1s", "put", "a", "b"],
                                    env=dict(os.environ, ETCDCTL_API="3"), capture_output=True).returncode)
        tap.wait_until(lambda: "slow request: etcdserverpb.KV/Put" in node.output(), 20 if tap.SOAK else 1,
                       "the line")
    waits.eventually(attempt, 20)
    expect(0 not in codes, "a put without a quorum succeeded")
    expect_equal(node.stop(), 0, "exit status")


@test()
def a_large_log_is_begun_anew(base):
    log = base + "/a.log"
    for stamp in ("2020-01-01T00-00-00.000", "2021-01-01T00-00-00.000"):
        put(base + "/a-%s.log" % stamp, "old")
    put(base + "/a-b.log", "another's")
    put(log, "x" * (1 << 20))
    node = started(base, mounts=("m",), arguments=[
        "--log-outputs=" + log, "--enable-log-rotation", '--log-rotation-config-json={"maxsize": 1, "maxbackups": 2}'])
    expect_equal(node.stop(), 0, "exit status")
    names = sorted(name for name in os.listdir(base) if name.endswith(".log"))
    expect_equal(len(names), 4, names)
    expect("a-2021-01-01T00-00-00.000.log" in names and "a-b.log" in names, names)
    expect(get(log).rstrip().endswith("stopped") and len(get(log)) < 10000, get(log)[-1000:])


# --- how it ends ---

def ended_by(node, *numbers):
    """Sends the signals, waits for the end, and for no mount to be left."""
    for number in numbers:
        node.process.send_signal(number)
    code = ends(node, 20)
    expect_equal([m for m in node.mounts if rig.mounts_at(m)], [], "mounts left by %s" % (numbers,))
    return code


@test(limit=120)
def every_ordinary_end_unmounts(base):
    for number in (signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGALRM, signal.SIGXCPU):
        node = started(base, number.name)
        expect_equal(ended_by(node, number), 0, "exit status after " + number.name)
        expect(number.name in node.output(), node.output())


@test()
def signals_that_come_together_are_one_end(base):
    """As of a service manager, or of a shell that passes on what the terminal sent."""
    for numbers in ((signal.SIGTERM, signal.SIGHUP), (signal.SIGINT, signal.SIGINT, signal.SIGTERM),
                    (signal.SIGHUP, signal.SIGHUP)):
        node = started(base, "-".join(n.name for n in numbers))
        expect_equal(ended_by(node, *numbers), 0, "exit status")


@test()
def a_terminal_that_goes_away_ends_it_and_nohup_does_not(base):
    for name, ignored in (("gone", False), ("nohup", True)):
        os.makedirs(base + "/" + name)
        primary, terminal = os.openpty()

        def prepare():
            os.setsid()
            fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)
            signal.signal(signal.SIGHUP, signal.SIG_IGN if ignored else signal.SIG_DFL)
        process = subprocess.Popen([rig.keelfs(), "server", "--data-dir", base + "/d-" + name,
                                    "--mount", base + "/" + name], cwd="/", stdin=terminal, stdout=terminal,
                                   stderr=terminal, preexec_fn=prepare)
        os.close(terminal)
        tap.wait_until(lambda: rig.mounts_at(base + "/" + name), 20, "the mount")
        text = b""
        while rig.READY.encode() not in text:
            text += os.read(primary, 4096)
        os.close(primary)
        if ignored:
            time.sleep(1)
            put(base + "/" + name + "/f", "text")
            process.send_signal(signal.SIGTERM)
        expect_equal(process.wait(), 0, "exit status")
        expect_equal(rig.mounts_at(base + "/" + name), [], "mounts left")


@test()
def a_loop_that_is_stuck_can_be_ended_and_leaves_no_mount(base):
    """Its log goes into a pipe that is full: nothing but a second signal helps."""
    os.makedirs(base + "/m")
    process = subprocess.Popen([rig.keelfs(), "server", "--data-dir", base + "/d", "--mount", base + "/m"],
                               cwd="/", stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                               preexec_fn=rig.die_with_parent)
    while rig.READY.encode() not in process.stdout.readline():
        expect(process.poll() is None, "it ended")
    pipe = os.open("/proc/%d/fd/2" % process.pid, os.O_WRONLY | os.O_NONBLOCK)
    try:
        while os.write(pipe, b"x" * 4096):
            pass
    except BlockingIOError:
        os.close(pipe)
    process.send_signal(signal.SIGTERM)
    tap.wait_until(lambda: "ShdPnd:\t0000000000000000" in get("/proc/%d/status" % process.pid), 10, "its delivery")
    time.sleep(1.5)  # signals within a second count as one, and after three it stops waiting for its log
    expect(process.poll() is None, "it was not stuck")
    process.send_signal(signal.SIGTERM)
    expect_equal(process.wait(), -signal.SIGTERM, "exit status")
    expect_equal(rig.mounts_at(base + "/m"), [], "mounts left")


# --- a service manager ---

def manager(base, name):
    """Its socket; "@" for one without a file."""
    heard = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    heard.bind("\0" + name if name.startswith("@") else base + "/" + name)
    return heard, "@" + name if name.startswith("@") else base + "/" + name


@test()
def a_service_manager_hears_of_the_beginning_and_the_end(base):
    for name in ("notify", "@keelfs-test-%d" % os.getpid()):
        heard, address = manager(base, name)
        os.environ["NOTIFY_SOCKET"] = address
        node = started(base, "of-" + name.strip("@"))
        expect_equal(heard.recv(4096), b"READY=1")
        expect_equal(node.stop(), 0, "exit status")
        expect_equal(heard.recv(4096), b"STOPPING=1")


@test()
def a_watchdog_is_fed_by_the_loop(base):
    """The danger: a server that answers nobody, and a manager that is content."""
    heard, os.environ["NOTIFY_SOCKET"] = manager(base, "manager")
    os.environ["WATCHDOG_USEC"] = "400000"
    node = started(base)
    said = []
    while len(said) < 5 or b"READY=1" not in said:
        said.append(heard.recv(4096))
    expect_equal(set(said), {b"READY=1", b"WATCHDOG=1"})
    tap.expect_rate(len(said) == 5, "it was ready after %d messages" % len(said))
    node.process.send_signal(signal.SIGSTOP)
    heard.settimeout(0.2)
    try:
        while heard.recv(4096):
            pass
    except socket.timeout:
        pass
    heard.settimeout(None)
    node.process.send_signal(signal.SIGCONT)
    expect_equal(heard.recv(4096), b"WATCHDOG=1")
    os.environ["WATCHDOG_PID"] = "1"
    expect_equal(node.stop(), 0, "exit status")
    heard.settimeout(0.1)
    try:
        while heard.recv(4096):
            pass
    except socket.timeout:
        pass
    node.start()
    heard.settimeout(tap.SLOW)
    expect_equal(heard.recv(4096), b"READY=1")
    heard.settimeout(1)
    try:
        expect(not heard.recv(4096), "another process's watchdog is fed")
    except socket.timeout:
        pass
    expect_equal(node.stop(), 0, "exit status")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
