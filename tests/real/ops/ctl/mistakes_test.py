#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mistakes" tier=ci seconds=600 release=timing
"""Crosses every command with the common mistakes. Each message must name the cause and the remedy.

The commands and their arguments come from the help, so a new command joins by itself. If a mistake cannot
affect it, add it to that mistake's exceptions."""

import collections
import functools
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import types
from concurrent.futures import ThreadPoolExecutor

from harness import joined, rig, tap, terminal
from harness.calls import put, read
from harness.delays import delayed
from harness.ports import own_network
from harness.tap import expect, expect_equal, test

NOBODY = 65534
Command = collections.namedtuple("Command", "name example synopsis flags help")

# Arguments for the commands whose example needs more than a cluster.
ARGUMENTS = {
    "txn": "", "user add": "alice:secret", "user passwd": "alice --interactive=false", "auth disable": "",
    "make-mirror": "{url} --dest-prefix /b/ --dest-cacert ca.crt --dest-cert machine.crt --dest-key machine.key",
    "cert issue": "alice certs", "agent add": "app --directory {work}/conf", "restore": "conf/a",
    "move": "--address 127.0.0.2", "init": "--address 127.0.0.1", "join": "127.0.0.1:1 {token}",
    "lock": "job true", "mount": "{url} {work}/mnt --startup-timeout=1s", "top": "-w json", "leave": "--timeout=1s",
    "witness add": "127.0.0.1:1 keelfs1-witness-%s-%s" % ("0" * 32, "0" * 64),
    "member add": "n4 --learner --peer-urls https://127.0.0.1:1", "member update": "n3 --peer-urls https://127.0.0.1:1"}
# These need neither root nor a cluster.
STANDALONE = {"server", "snapshot status", "snapshot restore", "version", "completion", "options", "help"}
# Only systemd units and containers run these.
INTERNAL = {"start", "agent run", "guard", "leader", "csi", "keep", "cluster create", "cluster restore", "machine replace",
            "sharing", "reporter", "lock-keeper", "page-task", "witness run"}
# These act on the host's own systemd, so share_trial_test.py, enable_test.py and witness_unit_test.py make their mistakes
# on a machine that boots.
ON_THE_HOST = {"share", "enable", "disable", "uninstall", "witness init"}
# These need root, but no running cluster.
SETUP = {"init", "join", "restore", "recover", "install", "move", "agent remove"}


def help_of(*words):
    return subprocess.check_output([rig.keelfs(), "help", *words], text=True)


@functools.cache
def commands():
    found = []
    for name in dict.fromkeys(re.findall(r"^  ([a-z-]+(?: [a-z-]+)?) {2}", help_of(), re.M)):
        text = help_of(*name.split())
        found.append(Command(name, re.search(r"^Example: keelfs %s(.*)" % name, text, re.M)[1],
                             re.search(r"^Usage: keelfs %s(.*)" % name, text, re.M)[1].split(),
                             re.findall(r"^ {2,6}(?:-\w, )?(--[a-z-]+)", text, re.M), text))
    expect(len(found) > 80, "the list of commands")
    return found


def machines(*names):
    """Commands without settings use port 2379, so the test needs a network of its own."""
    rig.need_root("a network namespace")
    before = os.readlink("/proc/self/ns/net")
    own_network()
    if os.readlink("/proc/self/ns/net") == before:
        raise tap.Skip("no network namespace can be made here")
    made = joined.machines(*names)
    for m in made:
        m.environment.update(ETCDCTL_DIAL_TIMEOUT="5m", ETCDCTL_COMMAND_TIMEOUT="5m")
        m.work, m.join_token = m.root + "/work", ""
        for path in (m.work, m.work + "/conf", m.work + "/mnt"):
            os.mkdir(path)
            os.chown(path, NOBODY, NOBODY)
        m.write("work/conf/a", "1\n")
    return made


def init(m):
    output = m.set_up("init", "--address", "127.0.0.1")
    m.start()
    for name in ("/ca.crt", "/machine.crt", "/machine.key"):  # for make-mirror's destination
        os.chown(shutil.copy(m.pki + name, m.work), NOBODY, NOBODY)
    m.join_token = re.search(r"keelfs1-\S+", output)[0]
    m.write("work/key.txt", re.search(r"keelfs-recovery-\S+", m.run("recovery-key", "create", "--replace"))[0])


def arguments_of(m, c):
    given = ARGUMENTS.get(c.name)
    return shlex.split(c.example if given is None else given.format(work=m.work, url=m.url, token=m.join_token))


def output_of(m, words, pattern, **more):
    """Runs a command until it ends or its output matches, because some commands retry forever."""
    with tempfile.NamedTemporaryFile("ab") as log, tempfile.TemporaryFile() as typed:
        os.pwrite(typed.fileno(), b"\nput /a 1\n\n\n" if words[0] == "txn" else b"secret\n", 0)
        process = subprocess.Popen([m.binary, *words], env=m.environment, cwd=m.work, stdin=typed, stdout=log, stderr=log,
                                   start_new_session=True, **more)
        try:
            tap.wait_until(lambda: process.poll() is not None or re.search(pattern, read(log.name).decode(), re.S),
                           25, "a message", pause=0.25)
        except tap.Failure:
            log.write(b"(still running)")
            log.flush()
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        return read(log.name).decode()


def check_cells(m, cells, **more):
    """A cell is a command line and a pattern for its output."""
    expect(cells, "no cells")
    end = tap.clock() + 60 * tap.SLOW

    def attempt(cell):
        """On an overloaded machine, a short time limit may end before the command learns the cause."""
        while True:
            output = output_of(m, *cell, **more)
            if re.search(cell[1], output, re.S) or not re.search("in time|timed out", output) or tap.clock() > end:
                return output

    with ThreadPoolExecutor(16) as pool:
        outputs = list(pool.map(attempt, cells))
    wrong = ["keelfs %s\n  expected: %s\n  got: %s" % (" ".join(words), pattern, output[:600])
             for (words, pattern), output in zip(cells, outputs) if not re.search(pattern, output, re.S)]
    expect(not wrong, "%d of %d cells:\n%s" % (len(wrong), len(cells), "\n".join(wrong)))


def check_commands(m, pattern, exceptions, special=(), **more):
    check_cells(m, [([*c.name.split(), *arguments_of(m, c)], dict(special).get(c.name, pattern))
                    for c in commands() if c.name not in STANDALONE | INTERNAL | ON_THE_HOST | exceptions], **more)


def hurry(m):
    m.environment.update(ETCDCTL_DIAL_TIMEOUT="300ms", ETCDCTL_COMMAND_TIMEOUT="1s")


@test(limit=120)
def every_command_says_that_it_needs_root(_):
    n1, fresh = machines("n1", "fresh")
    n1.port = 2379  # The default endpoint then reaches a server that expects TLS.
    n1.url = "https://127.0.0.1:2379"
    init(n1)
    n1.run("agent", "add", "nginx", "--directory", n1.root + "/nginx")
    n1.binary = fresh.binary = shutil.copy(n1.binary, n1.root + "/keelfs")
    hurry(n1)
    nobody = {"user": NOBODY, "group": NOBODY}
    check_commands(n1, "sudo|as root", {"init", "join"}, **nobody)
    check_cells(fresh, [(["init", "--address=127.0.0.1", "--port=4000"], "as root"),
                        (["join", "127.0.0.1:2381", n1.join_token, "--port=4003"], "as root")], **nobody)
    n1.stop()
    check_cells(n1, [(["changes"], "^Error: only root .*sudo"),
                     (["get", "/a"], r"^Error: context deadline exceeded \(.*\nCause: only root .*\nFix: use sudo")], **nobody)


@test(limit=120)
def every_command_says_that_the_service_is_stopped_or_that_there_is_no_cluster(_):
    n1, fresh = machines("n1", "fresh")
    init(n1)
    n1.stop()
    hurry(n1)
    hurry(fresh)
    shutil.copytree(n1.work, fresh.work, dirs_exist_ok=True)
    refused = {"mount": "connection refused; start the server"}
    with ThreadPoolExecutor() as pool:
        stopped = pool.submit(check_commands, n1, r"keelfs is not running at \S*127.0.0.1.*'keelfs status'", SETUP,
                              {**refused, "status": "is down.*systemctl start keelfs", "leave": "the only member"})
        check_commands(fresh, "(in no cluster|not set up).*'keelfs init'", SETUP - {"move"}, refused)
        stopped.result()
    # A member that was configured by hand has no settings either, so no message may claim that there is no cluster.
    check_cells(fresh, [(["get", "/a"], "Cause: keelfs is not running.*Fix: start your server"),
                        (["token", "create"], "^Error: this machine was not set up with")])

    with subprocess.Popen([n1.binary, "put", "/a", "1", "--dial-timeout=10m", "--command-timeout=10m"], env=n1.environment,
                          stdout=subprocess.PIPE) as early:
        n1.start()
        expect_equal(early.communicate()[0], b"OK\n", "a command that waits for a starting server")


@test(limit=120)
def every_command_says_that_there_is_no_quorum(_):
    n1, n2 = machines("n1", "n2")
    init(n1)
    n2.join(n1, n1.join_token)
    n2.stop(signal.SIGKILL)
    tap.wait_until(lambda: "no leader" in n1.read("cluster/.keelfs/health"), 30, "the loss of the quorum")
    n1.environment.update(ETCDCTL_COMMAND_TIMEOUT="1s")
    # Each cell waits for a timeout. Outside the soak, one command stands for each way to reach the cluster.
    sample = {"status", "get", "put", "changes", "watch", "lock", "render", "deploy", "mount", "token create", "endpoint health"}
    omitted = set() if tap.LONG else {c.name for c in commands()} - sample
    check_commands(n1, "no quorum.*'keelfs status'", SETUP | omitted | {"snapshot save", "ui"},
                   {"status": "no quorum.*Fix:", "top": "no leader", "leave": "start the members that are down"})


def mistyped(word):
    """Doubles the first letter, which cannot make an abbreviation."""
    return re.sub("[a-z]", r"\g<0>\g<0>", word, count=1)


@test(limit=120)
def every_mistyped_command_and_flag_gets_a_suggestion(_):
    n1, = machines("n1")
    cells = []
    for c in commands():
        words = c.name.split()
        for at, word in enumerate(words):
            typed = [*words[:at], mistyped(word), *words[at + 1:]]
            cells.append((typed, "^keelfs: unknown command '%s': did you mean '%s'" % (" ".join(typed), c.name)))
        flag = (c.flags or ["--endpoints" if "flags: --endpoints" in c.help else "--help"])[0]
        cells.append(([*words, mistyped(flag)], "unknown flag.*id you mean '%s'" % flag))
    check_cells(n1, cells + cells_of(n1, GUESSES))


def cells_of(m, table):
    return [(shlex.split(line.replace("MOUNT", m.mount).replace("PORT", str(m.port))), pattern)
            for line, pattern in table.items()]


GUESSES = {
    "purge": "run 'keelfs leave'.*'keelfs uninstall'", "upgrade": "'install'", "restart": "systemctl restart",
    "members": "'member list'", "tokens": "'token list'", "list members": "'member list'",
    "member ls": "^keelfs: unknown command 'member ls': did you mean 'member list'",
    "token --password secret xyz": "^keelfs: unknown command 'token xyz'\n",
    "help stauts": "unknown command 'stauts': did you mean 'status'",
    "del -r /a": "'--prefix'", "status --json": "'--write-out json'", "--endpoint a:1 get /a": "'--endpoints'",
    "leave --yes": "--yes\nSee ", "ca rotate -y": "-y\nSee ",  # --force would do more than confirm
    "lock job ls -l": "put -- before", "put /a -5": "put -- before", "watch": "Example: keelfs watch"}

# For each group of commands, the answer to a name that does not exist.
UNKNOWN_NAMES = {
    "user": "no user has this name.*'keelfs user list'", "role": "no role has this name.*'keelfs role list'",
    "member": "no member is named 'n.'; the members are n1", "move-leader": "no member is named 'n2'; the members are n1",
    "machine": "no machine has the name.*'keelfs machine list'", "token": "'keelfs token list'",
    "lease": "expired", "agent": "no agent for 'nginx'; it has agents for: app",
    "deploy": "the services with agents are: app"}
OTHER_MISTAKES = {
    "get /a --rev 999": "has not reached that revision", "get /a --user bob:x": "the password is wrong",
    "get /a --endpoints 127.0.0.1": "with its port", "get /a --endpoints 127.0.0.1:PORT": "Fix: .*https://HOST:PORT",
    "watch /a --endpoints 127.0.0.1:PORT": "Fix: .*https://HOST:PORT", "lease grant ten": "number of seconds",
    "put /a 1 --lease 60": "no lease has this ID", "member change --remove n9": "the members are n1",
    "make-mirror --prefix /deploy/ 127.0.0.1:PORT": "Fix: .*--dest-cert",
    "snapshot status text": "not a snapshot.*compressed", "lock job 'echo hi'": "omit the quotes"}


@test(limit=120)
def every_command_says_that_a_name_is_unknown(_):
    n1, = machines("n1")
    init(n1)
    n1.run("agent", "add", "app", "--directory", n1.root + "/app")
    n1.write("work/text", "text\n" * 9999)
    creating = {"user add", "role add", "member add", "agent add", "lock", "elect"}
    check_cells(n1, [([*c.name.split(), *arguments_of(n1, c)], UNKNOWN_NAMES[c.name.split()[0]]) for c in commands()
                     if re.match(r"(ID|NAME)\b", c.synopsis[0]) and c.name not in INTERNAL | creating] +
                cells_of(n1, OTHER_MISTAKES))
    expect("Error: EOF\nCause: the transaction is incomplete" in n1.run("txn", input="\nput /a 1\n", status=3), "txn")
    expect("Fix: write a large value as a file" in n1.run("put", "/a", input="x" * 3000000, status=1), "a large value")


@test(limit=120)
def every_command_warns_of_a_path_in_place_of_a_key(_):
    n1, = machines("n1")
    init(n1)
    path, warning = n1.mount + "/app/", "Warning: '%s/app/' looks like a path on the mount" % n1.mount
    cells = cells_of(n1, {"lock MOUNT/app/ true": "Error: .* is a path on the mount.*flock", "elect MOUNT/app/ me": warning})
    for c in commands():
        words = [*c.name.split(), *arguments_of(n1, c)]
        if re.search(r"^ +--prefix [A-Z]+ ", c.help, re.M):
            cells.append(([*words, "--prefix", path], warning))
        elif c.name in ("put", "del"):  # the other commands store keys below `path`
            cells.append(([n1.mount + "/new/f" if word.startswith("/") else word for word in words],
                          "Error: .* looks like a path on the mount.*'/new/f'"))
        elif {"KEY", "[KEY", "PREFIX"} & set(c.synopsis):
            cells.append(([path if word.startswith("/") else word for word in words], warning))
    expect(len(cells) > 20, "too few commands take a key")
    check_cells(n1, cells)
    expect_equal(n1.attempt("lock", "/app/job", "true").stderr, "", "a lock with an ordinary name")


@test(limit=120)
def only_a_terminal_gets_hints_and_short_forms(_):
    n1, = machines("n1")
    init(n1)
    n1.run("put", "/app/a", "1")
    n1.run("deploy", "app", n1.work + "/conf", "--skip-offline")
    n1.run("quota", "set", "/app/", "1MB")
    for words, pattern in cells_of(n1, {
            "get /app": "'/app/'.*--prefix", "del /app/*": "'/app/'.*--prefix", "get app/a": "did you mean '/app/a'",
            "put a 1": "%root", "defrag": r"Defragmented n1 in [\d.]+ s", "quota list": "PREFIX +USED +LIMIT",
            "deploy app --status": r"stable: \w{8}, deployed [\d-]+ \d\d:\d\d by \S+ via n1\n"}):
        shown = terminal.shown([n1.binary, *words], env=n1.environment).decode()
        expect(re.search(pattern, shown), "%s shows %r" % (words, shown))
        piped = n1.attempt(*words)
        expect_equal((piped.returncode, piped.stderr, re.search(pattern, piped.stdout)), (0, "", None), " ".join(words))


@test(limit=120)
def a_script_on_a_terminal_gets_no_hint_in_values_or_json(_):
    n1, = machines("n1")
    init(n1)
    n1.run("put", "/app/a", "1")

    def shown(line):
        return terminal.shown([n1.binary, *line.split()], env=n1.environment).decode()

    for flag, wanted in ("--print-value-only", ""), ("--keys-only", ""), ("--count-only", "0\n"):
        expect_equal(shown("get /app " + flag), wanted, flag)
    for line in "get /app", "del /app", "put a 1":
        expect("header" in json.loads(shown(line + " -w json")), line)
    expect_equal(json.loads(shown("deploy app --status -w json"))["machines"], [])


@test(limit=120)
def advice_does_not_split_the_json_of_endpoint_health(_):
    n1, = machines("n1")
    hurry(n1)
    shown = terminal.shown([n1.binary, "endpoint", "health", "-w", "json", "--endpoints", n1.url], env=n1.environment)
    expect_equal([row["health"] for row in json.loads(shown.splitlines()[0])], [False])


@test(limit=120, needs=("strace",))
def a_lock_refuses_a_path_on_a_mount_that_hangs(_):
    n1, other = machines("n1", "other")
    n1.init()
    other.init()
    # Once a mount has read a request, not even SIGKILL ends the wait for its reply.
    with delayed(types.SimpleNamespace(base=other.root, pid=other.process.pid), "writev", "1000s"):
        for flags in ["--fence"], []:
            done = n1.attempt("lock", *flags, other.mount + "/job", "true", timeout=20 * tap.SLOW)
            expect(done.returncode != 0 and "is a path on the mount" in done.stderr, done.stderr)


@test(limit=120)
def a_slow_handshake_is_not_only_blamed_on_a_firewall(_):
    n1, = machines("n1")
    hurry(n1)
    with socket.create_server(("127.0.0.1", n1.port)):
        said = n1.run("get", "/a", "--endpoints", n1.url, "--insecure-skip-tls-verify", status=1)
    expect("raise --dial-timeout" in said, said)


@test(limit=120)
def a_server_that_stops_during_a_request_is_not_taken_for_a_missing_cluster(_):
    n1, = machines("n1")
    settings, goaway = bytes.fromhex("000000 04 00 00000000"), bytes.fromhex("000008 07 00 00000000 7fffffff 00000000")
    after_a_dead_one = ["--endpoints", "127.0.0.1:2378,127.0.0.1:2379"]
    ended = "Cause: the connection ended"
    for port, flags, last_frames, advice in ((2379, [], settings + goaway, ended), (2379, [], settings, ended),
                                             (2379, after_a_dead_one, settings + goaway, ended),
                                             (2380, ["--endpoints", "127.0.0.1:2380"], settings, "give the client port")):
        with socket.create_server(("127.0.0.1", port)) as server, ThreadPoolExecutor() as pool:
            get = pool.submit(n1.run, "get", "/wanted", *flags, status=1)
            with server.accept()[0] as link:
                received = b""
                while b"/wanted" not in received and (more := link.recv(4096)):
                    received += more
                link.sendall(last_frames)
                link.shutdown(socket.SHUT_WR)
                said = get.result()
        expect(advice in said and "keelfs init" not in said, said)


@test(limit=120, soak="measures a time")
def a_diagnosis_adds_little_to_the_timeout(_):
    n1, = machines("n1")
    with socket.create_server(("127.0.0.1", n1.port)):  # like a frozen member, it never answers
        began = time.monotonic()
        said = n1.run("get", "/a", "--endpoints=127.0.0.1:%d" % n1.port, "--command-timeout=1s", status=1)
        took = time.monotonic() - began
    expect("did not answer in time" in said, said)
    tap.expect_timely(took < 1.8, "a timeout of 1 s took %.1f s" % took)


@test(limit=120)
def render_refuses_to_expose_private_keys(_):
    n1, = machines("n1")
    init(n1)
    os.umask(0o022)
    os.makedirs(n1.mount + "/a/b/c")
    put(n1.mount + "/a/b/c/key", b"secret")

    def refuses():
        done = n1.attempt("render", "/a/b/", "--to", n1.work + "/out", "--each={value}", "--once")
        is_refused = "all users can read" in done.stderr
        expect_equal((done.returncode, n1.read("work/out")), (1, "") if is_refused else (0, "secret\n"), done.stderr)
        put(n1.work + "/out", b"")
        return is_refused

    for name in ("/a", "/a/b", "/a/b/c", "/a/b/c/key"):
        expect(not refuses(), "a refusal for public keys")
        os.chmod(n1.mount + name, 0o750)
        expect(refuses(), "no refusal if %s is private" % name)
        for local in (n1.work, n1.work + "/out"):
            os.chmod(local, 0o750)
            expect(not refuses(), "a refusal although %s is private" % local)
            os.chmod(local, 0o755)
        os.chmod(n1.mount + name, 0o755)

    n1.environment["KEELFS_RENDER_SETTINGS"] = "web.env"
    expect("web.env must set PREFIX, TO" in n1.run("render", "--to=", "/a/", status=128), "the unit's missing setting")


@test(limit=120)
def an_incomplete_transaction_is_logged(_):
    n1, = machines("n1")
    init(n1)
    subprocess.run(["sh", "-ec", r"""exec 3>txn; echo >&3; echo put /whole 1 >&3; printf '\n\n' >&3; exec 3>&-
                                     echo >txn; printf '\nput /half 1\n' >txn; echo { >txn"""],
                   cwd=n1.mount + "/.keelfs", check=True)
    tap.wait_until(lambda: "the JSON value is incomplete" in n1.log(), 30, "the line in the log")
    expect_equal(n1.log().count("'.keelfs/txn': the transaction is incomplete"), 1, n1.log())
    expect_equal(n1.run("get", "--prefix", "--keys-only", "/").split(), ["/whole"])


if __name__ == "__main__":
    options = tap.parse(__doc__)
    commands()  # once for all tests, which are forked
    raise SystemExit(1 if tap.run(options, rig.NoNode()) else 0)
