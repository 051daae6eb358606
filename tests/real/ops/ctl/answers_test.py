#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "ctl answers" tier=quick seconds=200
"""The commands against mock members that send invalid or unusual responses."""

import os
import signal
import subprocess
import threading

import grpc
from harness import rig, tap
from harness.tap import expect, expect_equal, test
from harness.mock import AS_CHILD, Mock, header, message

ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}


def run(*words, **more):
    return subprocess.run([rig.keelfs(), *words], capture_output=True, text=True,
                          env=ENVIRONMENT, stdin=subprocess.DEVNULL, **more)


def begin(*words):
    return subprocess.Popen([*AS_CHILD, rig.keelfs(), *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                            env=ENVIRONMENT)


def quiet(requests, context):
    """A stream on which nothing happens."""
    next(requests)
    gone = threading.Event()
    if context.add_callback(gone.set):
        gone.wait()
    yield from ()


@test()
def passwords_are_not_in_the_list_of_processes(base):
    held = message((1, header(5)), (2, 9), (3, 60))  # a lease
    here = Mock({"Authenticate": message((1, header(1)), (2, "token")), "Watch": quiet, "Observe": quiet,
                 "Range": message((1, header(5)), (2, message((1, "l/1"), (2, 3), (6, 1)))), "LeaseGrant": held,
                 "LeaseKeepAlive": held, "Put": message((1, header(5)))})
    there = Mock()
    lines = ((["watch", "k", "--user", "joe:hush"], "Watch"),
             (["watch", "k", "--user=joe", "--password=hush"], "Watch"),
             (["lock", "l", "--user", "joe", "--password", "hush"], "Watch"),
             (["elect", "-l", "e", "--user=joe:hush"], "Observe"),
             (["lease", "keep-alive", "9", "--auth-jwt-token", "hush"], "LeaseKeepAlive"),
             (["make-mirror", there.endpoint, "--rev=3", "--dest-user=joe:hush", "--dest-password", "hush"], "Watch"))
    for words, method in lines:
        here.asked.clear()
        process = begin("--endpoints", here.endpoint, *words)
        tap.wait_until(lambda m=method: here.requests(m), 10, " ".join(words))
        with open("/proc/%d/cmdline" % process.pid, encoding="utf-8") as f:
            line = f.read().replace("\0", " ")
        given = [request for name, request in here.asked if name == "Authenticate"]
        process.kill()
        out, _ = process.communicate()
        expect("hush" not in line and words[0] in line, "%s: %s%s" % (words, line, out))
        expect("joe" not in line or b"hush" in b"".join(given) or words[0] == "make-mirror", "the server got another")
    here.close()
    there.close()


@test()
def addresses_of_a_member_are_all_sent(base):
    server = Mock()
    urls = ["http://10.0.0.%d:2380" % i for i in range(100)]
    run("--endpoints", server.endpoint, "member", "add", "m", "--peer-urls", ",".join(urls))
    run("--endpoints", server.endpoint, "member", "update", "1", "--peer-urls", ",".join(urls))
    for name, field in (("MemberAdd", 1), ("MemberUpdate", 2)):
        expect_equal(server.requests(name)[-1][-len(message((field, urls[-1]))):], message((field, urls[-1])), name)
    server.close()


def event_of_no_key(requests, _context):
    for _ in requests:
        yield message((3, True))
        yield message((11, b""))


@test(limit=90)
def an_answer_with_nothing_in_it_is_no_crash(base):
    """This holds for every command and output format."""
    server = Mock()
    streams = Mock({"Watch": event_of_no_key})
    found = []
    lines = ("get a", "get a b", "put a b", "del a", "compaction 3", "lease grant 5", "lease revoke 1", "lease list",
             "lease timetolive 1 --keys", "member list", "member add m --peer-urls=http://h:1", "member remove 1",
             "member update 1 --peer-urls=http://h:1", "member promote 1", "member change --remove 1",
             "endpoint health", "endpoint status", "endpoint hashkv", "endpoint status --cluster", "defrag",
             "move-leader 1", "alarm list", "alarm disarm", "downgrade validate 3.5", "user add u:p", "user get u",
             "user get u --detail", "user list", "user delete u", "user grant-role u r", "role add r", "role get r",
             "role list", "role grant-permission r read k", "role revoke-permission r k", "auth enable",
             "auth status", "auth disable", "log a", "diff 1 a", "revert a --to 1", "elect e v",
             "lock --timeout=100ms l true",
             "make-mirror " + server.endpoint, "snapshot save %s/s" % base)
    for line in lines:
        for form in ("simple", "fields", "json") if line.split()[0] != "elect" else ("simple",):
            done = run("--endpoints", server.endpoint, "-w", form, *line.split())
            if done.returncode < 0:
                found.append("%s -w %s: %s" % (line, form, signal.Signals(-done.returncode).name))
    expect_equal(run("--endpoints", server.endpoint, "alarm", "list", "-w", "json").stdout, "{}\n", "nothing, as json")
    for line in ("watch a", "elect -l e"):
        process = begin("--endpoints", streams.endpoint, *line.split())
        tap.wait_until(lambda: process.stdout.readline(), 10, line)
        process.terminate()
        process.communicate()
        if process.returncode not in (0, 2, -signal.SIGTERM):  # 2: the server ended the stream first
            found.append("%s: %s" % (line, process.returncode))
    expect_equal(found, [])
    server.close()
    streams.close()


@test()
def a_lock_is_nobodys_whose_revision_is_not_known(base):
    """Without the lock's revision, the earlier waiters cannot be found."""
    server = Mock({"LeaseGrant": message((2, 9), (3, 60)), "LeaseKeepAlive": message((2, 9), (3, 60))})
    done = run("etcdctl", "--endpoints", server.endpoint, "lock", "l", "echo", "mine")
    expect_equal((done.returncode, done.stdout, done.stderr), (1, "", "Error: the server's response has no revision\n"))
    done = run("--endpoints", server.endpoint, "lock", "--timeout=300ms", "l", "echo", "mine")
    expect_equal((done.returncode != 0, done.stdout), (True, ""))
    server.close()


def one_change(requests, context):
    yield message((1, header(10)), (3, True))
    yield message((1, header(11)), (11, message((2, message((1, b"k"), (2, 11), (3, 11), (4, 1))))))
    yield from quiet(requests, context)


@test()
def a_typed_watch_is_read_to_its_end(base):
    server = Mock({"Watch": one_change})
    words = " ".join(map(str, range(1000)))
    with subprocess.Popen([*AS_CHILD, rig.keelfs(), "--endpoints", server.endpoint, "watch", "-i"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True, env=ENVIRONMENT) as process:
        process.stdin.write("watch k -- echo %s\n" % words)
        process.stdin.flush()
        expect(words + "\n" in process.stdout, "what the command was given")
        process.terminate()
    server.close()


def told_up_to_50(requests, context):
    """The watch is created at revision 10. No event occurs up to 50, and then the connection closes."""
    for _ in requests:
        yield message((1, header(10)), (3, True))
        yield message((1, header(50)))
        context.abort(grpc.StatusCode.UNAVAILABLE, "going")


def start_of(request):
    """Returns the start_revision of a request that creates a watch of the key "k"."""
    data = request[request.index(b"k") + 1:]
    return data[data.index(b"\x18") + 1] if b"\x18" in data else 0


@test()
def who_watches_and_sees_nothing_keeps_up(base):
    """Revisions before the last progress notification may be compacted meanwhile."""
    server = Mock({"Watch": told_up_to_50})
    for words, end in ((["watch", "k"], ""), (["make-mirror", "--prefix=k", "--rev=11", server.endpoint], "")):
        server.asked.clear()
        process = begin("--endpoints", server.endpoint, *words)
        tap.wait_until(lambda: len(server.requests("Watch")) > 1, 10, "another stream")
        process.terminate()
        out, _ = process.communicate()
        expect_equal([start_of(request) for request in server.requests("Watch")[:2]],
                     [0 if words[0] == "watch" else 11, 51], "from where %s goes on" % words[0])
        expect_equal(out, end, "what it says of it")
    server.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
