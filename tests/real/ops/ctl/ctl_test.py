#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ctl" tier=ci seconds=900
"""Compares the commands with stock etcdctl. Both programs run each line, on two servers with the same history, and
must give the same output and exit status.

docs/reference/COMMANDS.md lists the commands and flags that only one of them has."""

import json
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import time

from harness import ROOT, calls, remote, rig, tap
from harness.background import ENVIRONMENT, Running
from harness.member import standalone
from harness.metrics import wait_for_watchers
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

PAGE = os.path.join(ROOT, "docs/reference/COMMANDS.md")
KINDS = ("keelfs", "etcd") if tap.SOAK else ("keelfs",)  # servers on which both programs are compared

# The text after `<<<` is standard input.
KEYS = r"""
put a 1
put a 2 --prev-kv
put
put x
put b <<< v\n
put c d --lease=zz
put c d --lease=abc
put nokey --ignore-value
put nokey v --ignore-value
put nokey v --ignore-lease
put '' 1
put q 'x y" \ é' --prev-kv=false
put bin $'\x01\x7f\n\t<&>'
get
get a
get nothing
get a --print-value-only
get a --keys-only
get --prefix ''
get a q --limit 1
get --from-key b
get --prefix '' --order=DESCEND --sort-by=VALUE
get --prefix '' --order=foo
get --prefix '' --sort-by=foo
get a --consistency=s
get a --consistency=x
get a --prefix --from-key
get a b --prefix
get a --rev 2
get a --rev 100
get a --hex
get bin --hex
get bin -w json
get bin -w fields
get --prefix '' -w json
get --prefix '' -w fields
get --prefix '' -w protobuf
get nothing -w protobuf
get a -w table
get a -w bogus
get a --nope
put a 3 --prev-kv -w json
put a 3 --prev-kv -w fields
del
del a --prev-kv
del a
del b c --prev-kv -w json
del b --prefix --from-key
del b c --prefix
put b 1
del b --prev-kv -w fields
compaction
compaction x
compaction 4
compaction 4
compaction 1000
get a --rev 2
bogus
"""

TXNS = [
    'value("a") = "1"\n\nput a 2\nget a\n\nput a 1\ndel b --prev-kv\n\n',
    'value("a") = "1"\nmod("a") > "0"\n\nput a 2\nget a\n\nput a 1\ndel b --prev-kv\n\n',
    'ver("a") < "9"\ncreate("none") = "0"\n\nget --prefix a\nput "q r" "s \\" t"\n\n\n',
    'bogus\n\n\n\n',
    'foo("a") > "0"\n\n\n\n',
    'mod("a") > "x"\n\n\n\n',
    '\nfrob a\n\n\n',
    '\nput a\n\n\n',
    '\nput z 1',
    'ver("none") = "0"\r\n\r\nput z crlf\r\nget z\n\r\n\r\n',
    '\nput z "a\\nb"\nput y $x\n\n\n',
]

LEASES = r"""
lease grant
lease grant x
lease grant 10000
lease grant 10000 -w json
lease grant 10000 -w fields
lease grant 10000 -w table
lease revoke
lease revoke zz
lease revoke 123
lease timetolive
lease timetolive 123
lease timetolive 123 -w json
lease timetolive 123 -w fields
lease keep-alive
lease keep-alive --once 123
lease list
lease list -w json
lease list -w fields
"""

CLUSTER = r"""
member list
member list -w json
member list -w fields
member list -w table
member list -w protobuf
endpoint health
endpoint health -w json
endpoint health -w fields
endpoint health -w table
endpoint health -w protobuf
endpoint health --cluster
endpoint status -w json
endpoint hashkv -w json
alarm list
alarm list -w json
alarm list x
alarm disarm
move-leader
move-leader 123
member add
member add x
member remove
member remove zz
member remove 123
member update 123
member add x --peer-urls=http://127.0.0.1:1
"""

USERS = r"""
role add
role add r
role add r
role list
role list -w json
role list -w fields
role grant-permission r readwrite a
role grant-permission r read b c
role grant-permission r write /p --prefix
role grant-permission r write /q --from-key
role grant-permission r foo /q
role grant-permission r read b c --prefix
role grant-permission r
role get r
role get r -w json
role get r -w fields
role get nope
role revoke-permission r b c
role revoke-permission r b c
role revoke-permission r /q --from-key
role revoke-permission r
user add
user add u:pw
user add u:pw
user add n --no-password
user add v --new-user-password=x
user add :x
user add w --interactive=false <<< secret\n
user list
user list -w json
user grant-role u r
user grant-role u
user get u
user get u --detail
user get u -w json
user get nope
user revoke-role u r
user revoke-role u r
user passwd u --interactive=false <<< p1\n
user delete v
role delete r
auth enable
auth enable x
user add root:r
auth enable
get a
--user root:r get a
--user root:bad get a
--user root --password r user list
--user root:r user list -w json
--user root:r auth disable
get a
"""


def lines_of(text):
    for line in text.strip().splitlines():
        words, _, stdin = line.partition(" <<< ")
        words = re.sub(r"\$'([^']*)'", lambda m: shlex.quote(m.group(1).encode().decode("unicode_escape")), words)
        yield line, shlex.split(words), stdin.encode().decode("unicode_escape")


class Pair:
    """Two servers, one for each program."""

    def __init__(self, base, kind):
        self.servers = []
        for name in ("theirs", "ours"):
            os.mkdir(os.path.join(base, kind + name))
            server = standalone(base=os.path.join(base, kind + name), kind=kind, arguments=["--bcrypt-cost", "4"])
            server.start()
            self.servers.append(server)

    def commands(self):
        theirs, ours = self.servers
        return (["etcdctl", "--endpoints", theirs.endpoint], [rig.keelfs(), "--endpoints", ours.endpoint])

    def close(self):
        for server in self.servers:
            server.close()


def same(text):
    """Removes the values that differ between any two servers, and etcdctl's log lines."""
    text = "\n".join(line for line in text.split("\n") if not line.startswith('{"level":'))
    text = re.sub(r"127\.0\.0\.1:\d\d+", "HOST", text)
    text = re.sub(r"\b(Member|cluster) (?=[ 0-9a-f]{16}\b) *[0-9a-f]+\b", r"\1 HEX", text)  # padded with spaces
    text = re.sub(r'(?i)(id" ?: ?)\d{12,16}\b', r"\1ID", text)  # a small decimal ID would pass for hexadecimal
    text = re.sub(r"\b[0-9a-f]{15,16}\b", "HEX", text)
    text = re.sub(r"\b\d{17,20}\b", "ID", text)
    text = re.sub(r"[\d.]+(ms|s|µs)\b", "TIME", text)
    text = re.sub(r",\"(storageVersion|dbSizeQuota|hash_revision|downgradeInfo)\":(\"[^\"]*\"|\d+|{[^}]*})", "", text)
    text = re.sub(r"(dbSize\w*|raft\w+|hash)\":\d+", r'\1":N', text)
    text = re.sub(r'(?<=INITIAL_CLUSTER=")[^"]*', lambda m: ",".join(sorted(m.group(0).split(","))), text)
    return re.sub(r"[-+]{20,}|  +", "", text)


def wrong(text):
    """Returns the error message, without the list of flags that follows it."""
    found = [line for line in text.split("\n") if line.startswith("Error: ")]
    return found[-1:] or text.strip().split("\n")[:1]


def both(pair, words, stdin=""):
    answers = []
    theirs, ours = pair.commands()
    if "protobuf" in words:  # the output of reads contains IDs of varying length
        ours = [*ours[:-1], theirs[-1]]
    for command in (theirs, ours):
        done = subprocess.run([*command, *words], input=stdin, capture_output=True, encoding="utf-8",
                              errors="backslashreplace", env=ENVIRONMENT)
        answers.append((done.returncode, same(done.stdout), [same(line) for line in wrong(done.stderr)]))
    return answers


def compare(pair, what, words, stdin=""):
    (status, out, err), ours = both(pair, words, stdin)
    if status == 2 and "panic" in err[0]:
        return ""  # some of etcdctl's own answers
    if "health" in words and "-w" not in words:  # older versions print it on standard error
        out, err, ours = "", ["".join([out, *err])], (ours[0], "", ["".join([ours[1].strip(), *ours[2]])])
    if "NAME:" in out or "unknown command" in err[0]:
        ours = (ours[0], out, ours[2]) if ours[0] != 0 else ours
        status, err = ours[0], ours[2]  # our usage text differs
    if err and err[0].startswith("Error: context deadline exceeded") and ours[2]:
        ours = (ours[0], ours[1], [ours[2][0][:len(err[0])]])  # ours also gives the reason
    if (status, out, err) == ours:
        return ""
    return "%s\n  etcdctl: %r\n  keelfs:  %r\n" % (what, (status, out, err), ours)


def run_all(base, kind, text):
    pair = Pair(base, kind)
    try:
        found = "".join(compare(pair, line, words, stdin) for line, words, stdin in lines_of(text))
    finally:
        pair.close()
    expect(found == "", found)


@test(limit=300, needs=["etcdctl", "etcd"])
def keys_are_said_as_etcdctl_says_them(base):
    for kind in KINDS:
        run_all(base, kind, KEYS)


@test(limit=200, needs=["etcdctl", "etcd"])
def transactions_are_read_as_etcdctl_reads_them(base):
    pair = Pair(base, "etcd")
    try:
        found = "".join(compare(pair, "%r %s" % (text, form), ["txn", *form], text)
                        for text in TXNS for form in ([], ["-w", "json"], ["-w", "fields"], ["-i"]))
    finally:
        pair.close()
    expect(found == "", found)


@test(limit=200, needs=["etcdctl", "etcd"])
def leases_are_said_as_etcdctl_says_them(base):
    for kind in KINDS:
        run_all(base, kind, LEASES)


@test(limit=300, needs=["etcdctl", "etcd"])
def members_are_said_as_etcdctl_says_them(base):
    for kind in KINDS:
        run_all(base, kind, CLUSTER)


@test(limit=300, needs=["etcdctl", "etcd"])
def users_are_said_as_etcdctl_says_them(base):
    run_all(base, "etcd", USERS)


@test(limit=60)
def a_transaction_is_read_to_its_end(base):
    """Danger: a line is silently dropped or assigned to the wrong branch."""
    server = standalone(base=base, arguments=("--max-txn-ops", "10000"))
    server.start()
    lines = "\n" + "".join("put k%d v\n" % i for i in range(4200)) + "\n\n"
    done = remote.run("--endpoints", server.endpoint, "txn", input=lines)
    expect_equal(done.stdout[:7], "SUCCESS", done.stderr)
    expect_equal(remote.run("--endpoints", server.endpoint, "get", "--prefix", "k", "--count-only").stdout, "4200\n")
    server.close()


# --- what goes on ---


def without_outages(text):
    """Removes the lines with which a command reports an outage on standard error."""
    return "".join(line for line in text.splitlines(True)
                   if not line.startswith(("Warning: lost contact", "Reconnected to ")))


def wait_for_keys(server, prefix, count):
    words = ("--endpoints", server.endpoint, "get", "--prefix", prefix, "--count-only")
    tap.wait_until(lambda: int(remote.run(*words).stdout or 0) >= count, 20, "%d keys" % count, 0.02)


@test(limit=120, needs=["etcdctl", "etcd"])
def watches_tell_what_etcdctls_tell(base):
    pair = Pair(base, "etcd")
    variants = (["w", "--prefix"], ["w", "--prev-kv"], ["w", "--prev-kv", "-w", "json"],
                ["w", "--prev-kv", "-w", "fields"], ["w", "--rev", "1"], ["w", "--", "sh", "-c", "env | grep ^ETCD_WATCH | sort"])
    watches = [[Running(command, "watch", *words) for command in pair.commands()] for words in variants]
    for server in pair.servers:
        wait_for_watchers(server, len(variants))
    for command in pair.commands():
        for words in (["put", "w", "1"], ["put", "w", "a b\n"], ["put", "w2", "x"], ["del", "w"]):
            subprocess.run([*command, *words], check=True, capture_output=True, env=ENVIRONMENT)
    tap.settle(1.5 if tap.SOAK else 0)  # for output that should not come
    for words, (theirs, ours) in zip(variants, watches):
        theirs.wait_for('"type":1' if "json" in words else "DELETE")
        try:
            tap.wait_until(lambda: same(ours.text()) == same(theirs.text()), 10, "the same output")
        except tap.Failure:
            expect_equal(same(ours.text()), same(theirs.text()), "watch " + " ".join(words))
        wanted, got = same(theirs.end()), same(ours.end())
        tap.expect_rate(got == wanted, "watch %s: %r, not %r" % (" ".join(words), got, wanted))
    pair.close()


@test(limit=90)
def commands_that_wait_outlast_the_dial_timeout(base):
    server = standalone(base=base)
    server.start()
    ours = [rig.keelfs(), "--endpoints", server.endpoint]
    holder = Running(ours, "lock", "--ttl=600", "l")
    leader = Running(ours, "elect", "e", "one")
    holder.first_line()
    leader.first_line()
    waiter = Running(ours, "lock", "--ttl=600", "l", "echo", "got it")
    watch = Running(ours, "watch", "--prefix", "w")
    mirror = Running(ours, "make-mirror", "--prefix=w", "--dest-prefix=copy/w", server.endpoint)
    wait_for_watchers(server, 3)
    observer = Running(ours, "elect", "-l", "e")
    observer.wait_for("one\n")
    remote.run("--endpoints", server.endpoint, "put", "w1", "before")
    watch.wait_for("before\n")
    wait_for_keys(server, "copy/", 1)
    server.stop()
    expect_equal(remote.run("--endpoints", server.endpoint, "--dial-timeout=5s", "watch", "w").returncode, 1,
                 "the status of a watch that has never connected")
    expect_equal([(c.process.poll(), c.text().count("Error")) for c in (watch, mirror, observer, waiter)], [(None, 0)] * 4)
    server.start()
    remote.run("--endpoints", server.endpoint, "put", "w2", "after")
    watch.wait_for("after\n")
    expect_equal((watch.text().count("lost contact"), watch.text().count("Reconnected")), (1, 1), "reports of the outage")
    expect_equal(without_outages(watch.end()), "PUT\nw1\nbefore\nPUT\nw2\nafter\n")
    wait_for_keys(server, "copy/", 2)
    successor = Running(ours, "elect", "e", "two")
    leader.end()
    observer.wait_for("two\n")
    expect_equal(without_outages(waiter.text()), "", "the waiter's output while the lock is held")
    holder.end()
    expect_equal((waiter.process.wait(), without_outages(waiter.text())), (0, "got it\n"))
    successor.end()
    server.stop()
    for command in (mirror, observer):
        expect("Error" not in command.end(), "a signal during an outage: " + command.text())
    server.close()


@test(limit=60, needs=["strace"])
def a_command_that_cannot_be_started_or_awaited_is_handled(base):
    def failing(call, error, *name):
        return ["strace", "-qq", "-o", os.devnull, "-e", "trace=" + call, "-e", "inject=%s:error=%s" % (call, error),
                "env", "LSAN_OPTIONS=detect_leaks=0", rig.keelfs(), *name, "--endpoints", server.endpoint]

    server = standalone(base=base)
    server.start()
    lock = Running(failing("pidfd_open", "ENOSYS", "etcdctl"), "lock", "l", "--", "sh", "-c", "echo ran; exit 3")
    expect_equal((lock.process.wait(30 * tap.SLOW), lock.text()), (3, "ran\n"), "without pidfd_open")
    lock = Running(failing("clone", "EAGAIN"), "lock", "l", "true")
    expect_equal((lock.process.wait(30 * tap.SLOW), lock.text()), (1, "Error: true: Resource temporarily unavailable\n"))
    expect_equal(remote.run("--endpoints", server.endpoint, "get", "--prefix", "l").stdout, "", "the lock's keys")
    remote.run("--endpoints", server.endpoint, "put", "w", "1")
    watch = Running(failing("clone", "EAGAIN"), "watch", "-i", stdin=subprocess.PIPE)
    watch.process.stdin.write(b"watch --rev=1 w -- true\n")
    watch.process.stdin.flush()
    watch.wait_for('command "true" error (Resource temporarily unavailable)')
    watch.process.communicate()
    server.close()


@test(limit=60)
def member_change_prints_every_peer_url_under_its_own_name(base):
    server = standalone(base=base, arguments=["--strict-reconfig-check=false", "--max-learners=2"])
    server.start()
    one, two = ("http://127.0.0.1:%d" % port for port in free_ports(2))
    short = one[:-1]  # a prefix of another member's URL
    done = remote.run("--endpoints", server.endpoint, "member", "change",
                      "--add-learner=a=%s,%s" % (one, two), "--add-learner=b=" + short)
    expect_equal(done.returncode, 0, done.stderr)
    expect_equal(sorted(done.stdout.split('ETCD_INITIAL_CLUSTER="')[1].split('"')[0].split(",")),
                 sorted(["s1=http://127.0.0.1:%d" % server.peer_port, "a=" + one, "a=" + two, "b=" + short]))
    expect(any(", a, %s,%s, learner" % urls in done.stdout for urls in ((one, two), (two, one))), done.stdout)
    server.close()


@test(limit=90)
def a_mirror_splits_what_the_destination_finds_too_large(base):
    def put(*keys):
        for key in keys:
            subprocess.run([*ours, "put", key], input=b"x" * 900000, check=True, stdout=subprocess.DEVNULL)

    def put_together(prefix, count, size):
        puts = "".join("put %s%d %s\n" % (prefix, n, "x" * size) for n in range(count))
        subprocess.run([*ours, "txn"], input="\n%s\n\n" % puts, text=True, check=True, stdout=subprocess.DEVNULL)

    for name in ("here", "there"):
        os.mkdir(os.path.join(base, name))
    here = standalone(base=base + "/here", arguments=["--max-request-bytes=8000000"])
    there = standalone(base=base + "/there")
    here.start()
    there.start()
    ours = [rig.keelfs(), "--endpoints", here.endpoint, "--command-timeout=%ds" % (20 * tap.SLOW)]
    put("a1", "a2", "a3")
    mirror = Running(ours, "make-mirror", there.endpoint)
    wait_for_keys(there, "a", 3)
    put_together("b", 9, 400000)
    put_together("c", 3, 400000)
    wait_for_keys(there, "", 15)
    copies = json.loads(remote.run("--endpoints", there.endpoint, "get", "--prefix", "c", "--keys-only", "-w", "json").stdout)
    expect_equal(len({kv["mod_revision"] for kv in copies["kvs"]}), 1, "the revisions of a transaction that fits")
    expect_equal(mirror.end(), "")
    here.close()
    there.close()


@test(limit=60)
def a_watch_goes_on_when_its_server_comes_back(base):
    server = standalone(base=base)
    server.start()
    watch = Running([rig.keelfs(), "--endpoints", server.endpoint], "watch", "w")
    wait_for_watchers(server)
    for value in ("1", "2"):
        done = remote.run("--endpoints", server.endpoint, "put", "w", value)
        expect_equal(done.stdout, "OK\n", done.stderr)
        server.stop()
        server.start()
    watch.wait_for("2\n")
    tap.settle(1 if tap.SOAK else 0)  # for an event that comes twice
    expect_equal(without_outages(watch.end()), "PUT\nw\n1\nPUT\nw\n2\n")
    server.close()


@test(limit=60)
def a_watch_forgets_what_it_has_told(base):
    """A watch may run for months, so its memory must not grow."""
    rig.need_root("reading its I/O counters")
    server = standalone(base=base)
    server.start()
    with subprocess.Popen([rig.keelfs(), "--endpoints", server.endpoint, "watch", "w"], stdout=subprocess.DEVNULL,
                          env=ENVIRONMENT, preexec_fn=rig.die_with_parent) as watch:
        wait_for_watchers(server)
        size = 0
        for i in range(40):
            subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "put", "w"], input=b"%d" % i * 500000,
                           check=True, capture_output=True, env=ENVIRONMENT)
            size += len(b"%d" % i) * 500000
            if i == 39 or not tap.SOAK:  # so that load builds no backlog
                tap.wait_until(lambda: int(re.search(rb"wchar: (\d+)", calls.read("/proc/%d/io" % watch.pid))[1]) >= size,
                               20, "the output of event %d" % i)
        with open("/proc/%d/status" % watch.pid, encoding="ascii") as status:
            used_mb = int(re.search(r"RssAnon:\s+(\d+)", status.read()).group(1)) / 1024
        watch.kill()
    if not rig.has_asan():  # sanitizers keep freed memory
        expect(used_mb < 15, "%.0f MB for 40 events of 1 MB" % used_mb)
    server.close()


@test(limit=90)
def a_check_ends_with_its_user_or_its_server(base):
    """It also cleans up where it can, although writes are always in flight."""
    server = standalone(base=base)
    server.start()

    def begin():
        check = subprocess.Popen([rig.keelfs(), "--endpoints", server.endpoint, "check", "perf", "--load=l",
                                  "--prefix", "long" * 200],
                                 stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                 env={**ENVIRONMENT, "MALLOC_PERTURB_": "85"}, preexec_fn=rig.die_with_parent)
        wait_for_keys(server, "long", 100)
        tap.settle(1 if tap.SOAK else 0)
        return check

    with begin() as check:
        check.send_signal(signal.SIGINT)
        out, _ = check.communicate()
        expect(check.returncode in (0, 1) and out.splitlines()[-1:] in (["PASS"], ["FAIL"]), out)
    expect_equal(remote.run("--endpoints", server.endpoint, "get", "--prefix", "", "--count-only").stdout, "0\n")
    with begin() as check:
        server.stop()
        out, _ = check.communicate()  # it does not wait for a server that is gone
        expect("Error: the connection to %s was lost" % server.endpoint in out, out)
    server.close()


@test(limit=90, needs=["etcdctl"])
def a_lock_is_one_for_both_programs(base):
    """Both programs use the same keys, so a holder excludes the users of either."""
    server = standalone(base=base)
    server.start()
    commands = (["etcdctl", "--endpoints", server.endpoint], [rig.keelfs(), "--endpoints", server.endpoint])
    for holder, other in (commands, commands[::-1]):
        first = Running(holder, "lock", "l")
        expect(first.first_line().startswith("l/"), "the key's name")
        second = subprocess.Popen([*other, "lock", "l", "echo", "got it"], stdout=subprocess.PIPE, text=True,
                                  env=ENVIRONMENT)
        wait_for_keys(server, "l/", 2)
        tap.settle(1 if tap.SOAK else 0.1)
        expect_equal(second.poll(), None, "the second, while the first holds it")
        first.end()
        out, _ = second.communicate()
        expect_equal((second.returncode, out), (0, "got it\n"))
    done = remote.run("--endpoints", server.endpoint, "lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exit 3")
    expect_equal(done.returncode, 3, "the command's status")
    expect(done.stdout.startswith("l/"), done.stdout)
    expect_equal(remote.run("--endpoints", server.endpoint, "get", "--prefix", "l").stdout, "", "what is left")
    server.close()


@test(limit=60, soak="a restart must fit into a lease of five seconds")
def a_lock_outlives_its_connection_and_not_its_time(base):
    server = standalone(base=base)
    server.start()
    ours = [rig.keelfs(), "--endpoints", server.endpoint]
    holder = Running(ours, "lock", "--ttl=5", "l")
    key = holder.first_line()
    server.stop()
    server.start()
    time.sleep(7)  # longer than a lease lasts without renewal
    expect_equal(remote.run("--endpoints", server.endpoint, "get", "--keys-only", key).stdout, key + "\n\n", "the lock")
    server.stop()
    expect_equal(holder.process.wait(), 1, "the exit status")
    error, _, advice = without_outages(holder.text()).partition("Cause: ")
    expect_equal(error, key + "\n\nError: session expired\n")
    expect("could not be renewed" in advice, advice)
    server.close()


@test(limit=60, needs=["etcdctl"])
def an_election_is_one_for_both_programs(base):
    server = standalone(base=base)
    server.start()
    ours = [rig.keelfs(), "--endpoints", server.endpoint]
    leader = Running(["etcdctl", "--endpoints", server.endpoint], "elect", "e", "one")
    expect(leader.first_line().startswith("e/"), "the key's name")
    next_one = Running(ours, "elect", "e", "two")
    observer = Running(ours, "elect", "-l", "e")
    wait_for_keys(server, "e/", 2)
    observer.wait_for("one\n")
    leader.end()
    expect(next_one.first_line().startswith("e/"), "the next one's key")
    observer.wait_for("two\n")
    expect_equal([line for line in observer.end().split("\n") if not line.startswith("e/")], ["one", "two", ""])
    next_one.end()
    server.close()


@test(limit=60)
def users_may_save_snapshots_and_wait_longer_than_their_tokens(base):
    server = standalone(base=base)
    server.start()

    def run(*words, status=0):
        done = remote.run("--endpoints", server.endpoint, *words)
        expect_equal(done.returncode, status, "%s: %s" % (words, done.stderr))
        return done.stdout + done.stderr

    run("user", "add", "joe:j")
    run("user", "add", "root:r")
    run("user", "grant-role", "root", "root")
    run("auth", "enable")
    saved = os.path.join(base, "saved.db")
    expect("permission denied" in run("--user", "joe:j", "snapshot", "save", saved, status=1), "who may not")
    expect_equal([name for name in os.listdir(base) if "saved" in name], [], "what is left of that")
    expect_equal(run("--user", "root:r", "snapshot", "save", saved), "Snapshot saved at %s\n" % saved)
    expect(run("-w", "json", "snapshot", "status", saved).startswith('{"hash":'), "flags before the command")
    watch = Running([rig.keelfs(), "--endpoints", server.endpoint], "--user=root:r", "watch", "w")
    wait_for_watchers(server)
    server.stop()  # and forgets its tokens
    server.start()
    run("--user", "root", "--password", "r", "put", "w", "1")
    watch.wait_for("1\n")
    expect_equal(without_outages(watch.end()), "PUT\nw\n1\n")
    server.close()


@test(limit=30)
def a_member_is_reached_through_its_socket(base):
    at = "unix://%s/s" % base
    server = standalone(base=base, arguments=["--listen-client-urls", at, "--advertise-client-urls", at])
    server.start()
    expect_equal(remote.run("--endpoints", at, "put", "a", "b").stdout, "OK\n")
    expect_equal(remote.run("get", "a", env=dict(os.environ, ETCDCTL_ENDPOINTS=at)).stdout, "a\nb\n")
    expect("is healthy" in remote.run("--endpoints", at, "endpoint", "health", "--cluster").stdout, "health")
    server.close()


@test(limit=30)
def who_wants_tls_is_given_nothing_else(base):
    server = standalone(base=base)
    server.start()
    words = ("--insecure-transport=false", "--endpoints")
    expect_equal(remote.run(*words, server.endpoint, "put", "a", "secret").returncode, 1, "to a port without TLS")
    done = remote.run(*words, "http://" + server.endpoint, "get", "a")
    expect_equal((done.returncode, done.stdout), (0, ""), "an address that says that it has none")
    server.close()


@test(limit=90, needs=["etcd"])
def a_mirror_has_what_there_is_and_what_comes(base):
    pair = Pair(base, "etcd")
    here, there = (server.endpoint for server in pair.servers)

    def run(endpoint, *words):
        done = remote.run("--endpoints", endpoint, *words)
        expect_equal(done.returncode, 0, " ".join(words) + done.stderr)
        return done.stdout

    for number in range(30):
        run(here, "put", "/a/%d" % number, "v%d" % number)
    run(here, "put", "/other", "x")
    mirror = Running([rig.keelfs(), "--endpoints", here], "make-mirror", "--prefix=/a/", "--dest-prefix=/b/", there)
    tap.wait_until(lambda: len(run(there, "get", "--prefix", "/b/", "--keys-only").split()) == 30, 20, "what there was")
    run(here, "del", "/a/3")
    run(here, "put", "/a/new", "v")
    tap.wait_until(lambda: run(there, "get", "/b/new") == "/b/new\nv\n", 20, "what came")
    expect_equal(run(there, "get", "/b/3") + run(there, "get", "/other"), "", "what went, and what is elsewhere")
    expect_equal(mirror.end(), "")
    pair.close()


@test(limit=60)
def history_is_shown_compared_and_put_back(base):
    for kind in ("keelfs", "etcd"):
        os.mkdir(os.path.join(base, kind))
        server = standalone(base=os.path.join(base, kind), kind=kind)
        server.start()

        def run(*words, status=0):
            done = remote.run("--endpoints", server.endpoint, *words)
            expect_equal(done.returncode, status, "%s: %s" % (words, done.stderr))
            return done.stdout

        run("put", "/c/a", "one\ntwo\nthree\n")      # 2
        run("put", "/c/b", "x")                      # 3
        run("put", "/c/a", "one\n2\nthree\n")        # 4
        run("del", "/c/b")                           # 5
        run("put", "/c/c", "new")                    # 6
        expect_equal(run("log", "/c/a"), "4 changed /c/a version 2, 12 bytes\n2 created /c/a version 1, 14 bytes\n")
        expect_equal(run("log", "--prefix", "/c/", "-n", "2"), "6 created /c/c version 1, 3 bytes\n5 deleted /c/b\n")
        expect_equal(run("diff", "3", "/c/", "--name-only"), "M /c/a\nD /c/b\nA /c/c\n")
        expect_equal(run("diff", "3", "4", "/c/"),
                     "diff --git /c/a /c/a\n--- /c/a\trevision 2\n+++ /c/a\trevision 4\n"
                     "@@ -1,3 +1,3 @@\n one\n-two\n+2\n three\n")
        run("revert", "/c/a", "--to", "2")
        expect_equal(run("get", "/c/a", "--print-value-only"), "one\ntwo\nthree\n\n")
        expect("nothing differs" in run("revert", "/c/a", "--to", "2"), "a revert of nothing")
        run("revert", "--prefix", "/c/", "--to", "3")
        expect_equal(run("diff", "3", "/c/", "--name-only"), "M /c/a\nM /c/b\n", "the same values, in newer revisions")
        expect_equal(run("get", "--prefix", "/c/", "--keys-only"), "/c/a\n\n/c/b\n\n")
        run("compaction", "5")
        expect(run("log", "/c/b").startswith("8 created /c/b"), "what is left of the history")
        server.close()


@test(limit=90, needs=["etcd"])
def top_tells_of_keelfs_and_of_etcd(base):
    for kind in ("keelfs", "etcd"):
        os.mkdir(os.path.join(base, kind))
        server = standalone(base=os.path.join(base, kind), kind=kind)
        server.start()
        ours = [rig.keelfs(), "--endpoints", server.endpoint]

        def report():
            """None if the load kept all requests out of its interval."""
            with subprocess.Popen([*ours, "top", "-w", "json", "--interval=2s"], stdout=subprocess.PIPE, text=True,
                                  env=ENVIRONMENT, preexec_fn=rig.die_with_parent) as top:
                while top.poll() is None:
                    for words in (["put", "/app/config/a", "x"], ["get", "/app/config/a"]):
                        subprocess.run([*ours, *words], check=True, capture_output=True, env=ENVIRONMENT)
                    time.sleep(0 if tap.SOAK else 0.1)
                told = json.loads(top.stdout.read())
            return told if tap.SOAK or (told["puts"] and told["gets"] and told["prefixes"]) else None
        told = tap.wait_until(report, 10, "a report with puts, gets and prefixes")
        member, = told["members"]
        expect(told["puts"] > 0 and told["gets"] > 0 and told["revision"] > 1, told)
        expect(member["state"] == "leader" and member["name"] == "s1" and member["lag"] < 100, member)
        for name in ("db_size", "db_size_in_use", "db_size_quota", "answer_seconds", "fsync_seconds"):
            expect(member[name] > 0, "%s of %s: %s" % (name, kind, member))
        expect_equal([entry["prefix"] for entry in told["prefixes"]], ["L2FwcC9jb25maWcv"], "/app/config/")
        server.close()


@test(limit=30)
def a_shell_completes_commands_and_flags(base):
    script = """
        source <("$KEELFS" completion bash)
        complete_line() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _keelfs 2>/dev/null
                          printf '%s\\n' "${COMPREPLY[@]}" | sort -u | xargs; }
        complete_line keelfs end
        complete_line keelfs endpoint he
        complete_line keelfs get --pre
        complete_line keelfs lease timetolive --k
        complete_line keelfs put --endp
        complete_line keelfs server --data-dir d --mou
        complete_line keelfs server --enable-
        complete_line keelfs snapshot restore --skip
        complete_line keelfs --endpoints a --debug -w json end
        complete_line keelfs --endpoints = https : //a : 1,b : 2 endpoint --user u : p he
        complete_line keelfs --user get get --limit 5 k --pre
        complete_line keelfs --user ""
        complete_line keelfs --endp
        complete_line keelfs token list --
    """
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True,
                          env=dict(os.environ, KEELFS=rig.keelfs()))
    expect_equal(done.stdout.split("\n"), ["endpoint", "health", "--prefix", "--keepalive-time= --keepalive-timeout= "
                                           "--key= --keys", "--endpoints=", "--mount-options= --mount=",
                                           "--enable-grpc-gateway --enable-log-rotation --enable-ui",
                                           "--skip-hash-check", "endpoint", "health", "--prefix", "", "--endpoints=",
                                           "--endpoints= --write-out=", ""], done.stderr)


class Shell:
    """An interactive bash with keelfs's completion. Ctrl-T prints the words of the line, and clears it."""

    def __init__(self, base, endpoint):
        os.mkdir(base + "/bin")
        os.symlink(os.path.abspath(rig.keelfs()), base + "/bin/keelfs")
        with open(base + "/bashrc", "w") as f:
            f.write("""source <(keelfs completion bash)
                show() { eval "set -- $READLINE_LINE"; printf '<%s>' "$@"; printf '%s\\n' ' shown'; READLINE_LINE=; }
                bind -x '"\\C-t": show'""")
        self.terminal, theirs = pty.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", "bash", "--rcfile", base + "/bashrc", "-i"], stdin=theirs, stdout=theirs, stderr=theirs,
            cwd=base, env=dict(ENVIRONMENT, PATH=base + "/bin:" + os.environ["PATH"], ETCDCTL_ENDPOINTS=endpoint,
                               TERM="dumb", HOME=base))
        os.close(theirs)

    def last_word(self, keys):
        os.write(self.terminal, keys.encode() + b"\x14")
        output = b""
        while b"> shown" not in output:
            expect(select.select([self.terminal], [], [], 60)[0], "the shell hangs after %r" % output)
            output += os.read(self.terminal, 4096)
        expect(b"Password" not in output, output)
        return re.findall(r"<([^<]*)> shown", output.decode())[-1]

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.terminal)


@test(limit=300, needs=("bash", "setsid"))
def bash_completes_keys_and_never_expands_them(base):
    server = standalone(base=base)
    server.start()
    odd = ["/a/$(touch ran)", "/b/`touch ran` *", "/c/it's \"a\" !b\\", "/d/host:80=x@y"]
    for key in [*odd, "/e/\x1b[2J\n", "/many/z"]:
        expect_equal(remote.run("--endpoints", server.endpoint, "put", key, "").returncode, 0, key)
    for start in range(0, 500, 125):
        puts = "".join("put /many/big/%d x\n" % n for n in range(start, start + 125))
        subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "txn"], input="\n" + puts + "\n\n", text=True,
                       check=True, stdout=subprocess.DEVNULL)
    shell = Shell(base, server.endpoint)
    try:
        for typed, wanted in (
                *(("get %s\t\t" % key[:2], key) for key in odd), ("put /d/host:8\t", odd[3]), ("del /d/host:\t", odd[3]),
                ("get /a/\\$\\(t\t", odd[0]), ("get '/a/\t", odd[0]), ('get "/a/\t"', "/a/"), ("get /e/\t", "/e/"),
                ("get /many/\t", "/many/"), ("get /many/b\t", "/many/big/"), ("get --limit 5 /m\t", "/many/"),
                ("diff 5 /man\t", "/many/"), ("quota set /man\t", "/many/"), ("put k /man\t", "/man"), ("log bashr\t", "bashrc"),
                ("get bashr\t", "bashr"), ("get --user nobody /man\t", "/man"), ("--endpoints=127.0.0.1:1 get /man\t", "/man")):
            # Completion gives up after two seconds, which an overloaded machine may need.
            tap.wait_until(lambda: shell.last_word("keelfs " + typed) == wanted, 30, "%r becoming %r" % (typed, wanted))
        expect(not os.path.exists(base + "/ran"), "a key was run")
        server.process.send_signal(signal.SIGSTOP)
        expect_equal(shell.last_word("keelfs get --dial-timeout 1h --command-timeout 1h /man\t"), "/man", "with a hung server")
        server.process.send_signal(signal.SIGCONT)
    finally:
        shell.close()
        server.close()


# --- docs/reference/COMMANDS.md ---

def flags_in(text):
    return re.findall(r"^ {2,6}(?:-\w, )?--([\w-]+)", text, re.M)


def commands_of(program):
    """Maps each command to its own flags, from the program's help."""
    found = {}
    help_of = {"etcdctl": lambda *words: ["etcdctl", *words, "--help"],
               "keelfs": lambda *words: [rig.keelfs(), "help", *words]}[program]

    def ask(*words):
        return subprocess.run(help_of(*words), capture_output=True, text=True, env=ENVIRONMENT).stdout
    own = set(flags_in(ask("get").split("GLOBAL OPTIONS")[-1] if program == "etcdctl" else
                       subprocess.check_output([rig.keelfs(), "options"], text=True)))
    for line in ask().split("\n"):
        match = re.match(r"^(?:\t|  )([a-z][a-z-]+(?: [a-z-]+)?)(?:\t| {2,})", line)
        if match and match.group(1) not in ("help",):
            name = match.group(1)
            found[name] = [flag for flag in flags_in(ask(*name.split())) if flag not in own and flag != "help"]
    return found, sorted(own - {"help"})


@test(limit=60, needs=["etcdctl"])
def the_page_of_commands_is_what_both_programs_say(base):
    """The page names what only etcdctl has, and every command that only keelfs has."""
    (theirs, their_own), (ours, our_own) = commands_of("etcdctl"), commands_of("keelfs")
    with open(PAGE) as f, open(os.path.join(os.path.dirname(PAGE), "../guides/ETCD.md")) as differences:
        text = f.read() + differences.read()
    missing = {"--" + flag for flag in their_own if flag not in our_own}
    for name, flags in theirs.items():
        name = "completion" if name.startswith("completion ") else name  # ours takes the shell as an argument
        missing |= {"%s --%s" % (name, flag) for flag in flags if flag not in ours[name]} if name in ours else {name}
    listed = re.search(r"^These parts of etcdctl 3.4 are missing: (.*)", text, re.M).group(1)
    expect_equal(re.findall(r"`(.*?)`", listed), sorted(missing), "what only etcdctl has")
    newer = {"auth status", "downgrade cancel", "downgrade enable", "downgrade validate"}  # etcdctl 3.6 has these
    for name in sorted(set(ours) - set(theirs) - newer - {"server", "completion", "options"}):
        expect("\n### %s\n" % name in text, "docs/reference/COMMANDS.md lacks '%s'" % name)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
