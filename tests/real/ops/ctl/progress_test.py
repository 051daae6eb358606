#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "ctl progress" tier=quick seconds=200
"""Long-running commands show their progress on a terminal, and nowhere else."""

import json
import os
import pty
import re
import subprocess
import threading
import time
from concurrent import futures

import grpc
from harness import rig, tap, terminal
from harness.tap import expect, expect_equal, test
from harness.mock import Mock, header, message

ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
ENVIRONMENT["ETCDCTL_COMMAND_TIMEOUT"] = "%ds" % (60 * tap.SLOW)
SHOWN = threading.Event()  # the terminal has shown what said_by() waits for


def said_by(*words, until=""):
    """Captures standard error on a terminal and on a pipe, and checks that the last progress line is terminated."""
    screen, inside = pty.openpty()
    command = [rig.keelfs(), *words]
    SHOWN.clear()
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=inside, env=ENVIRONMENT)
    os.close(inside)
    text = b""
    while True:
        if until.encode() in text:
            SHOWN.set()
        try:
            text += os.read(screen, 65536)
        except OSError:  # end of the output
            break
    os.close(screen)
    expect(b"\r" not in process.communicate()[0], "standard output")
    shown = text.decode()
    lines = [line for line in re.split(r"\r|\x1b\[K|\n", shown) if line]
    expect("\r\x1b[K" in shown or not lines, "the line stays: %r" % shown)
    return lines


def after(seconds):
    """Returns a handler that responds after `seconds`, and not before progress was shown."""
    def answer(_requests, _context):
        time.sleep(seconds)
        SHOWN.wait(0 if tap.SOAK else None)
        yield message((1, header(9)))
    return answer


def expect_line(lines, at, form, exact):
    """With `exact`, also checks the times and rates of an idle machine."""
    expect(re.fullmatch(form, lines[at]), repr(lines))
    tap.expect_rate(re.fullmatch(exact, lines[at]), repr(lines))


def slowly(pieces, pause=0.3):
    def answer(requests, _context):
        next(requests)
        for piece in pieces:
            yield piece
            time.sleep(pause)
    return answer


def refuse(requests, context):
    next(requests)
    context.abort(grpc.StatusCode.PERMISSION_DENIED, "enough")
    yield b""


@test(limit=60)
def a_snapshot_says_how_much_is_left(base):
    blobs = [message((2, 500000 * (7 - i)), (3, b"x" * 500000)) for i in range(8)]
    server = Mock({"Snapshot": slowly(blobs)})
    lines = said_by("--endpoints", server.endpoint, "snapshot", "save", base + "/a")
    expect_line(lines, 0, r"saving: [\d.]+ [kM]B of 4.0 MB, [\d.]+ [kM]?B/s.*",
                r"saving: \d.\d MB of 4.0 MB, [\d.]+ [kM]B/s, \d s left")
    done = subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "snapshot", "save", base + "/a"],
                          capture_output=True, text=True, env=ENVIRONMENT)
    expect_equal(done.stderr, "Error: the received snapshot is incomplete (4000000 bytes); retry\n", "in a pipe")
    server.close()


@test(limit=60)
def a_physical_compaction_counts_versions(base):
    began = time.monotonic()
    server = Mock({"Compact": after(2.5)},
                  lambda: "etcd_debugging_mvcc_db_compaction_keys_total %d\n" % ((time.monotonic() - began) * 1000))
    lines = said_by("--endpoints", server.endpoint, "compaction", "5", "--physical", until=" versions, ")
    expect(re.fullmatch(r"compacting: \d+ versions, \d+/s", lines[-1]), repr(lines))
    expect_equal(said_by("--endpoints", server.endpoint, "compaction", "5"), [], "one that is not waited for")
    server.close()


@test(limit=60)
def a_defragmentation_is_waited_for(base):
    server = Mock({"Defragment": after(2)})
    lines = said_by("--endpoints", server.endpoint, "defrag", until="defragmenting")
    expect_line(lines, -1, r"defragmenting %s: \d+ s" % server.endpoint, r".*: [12] s")
    server.close()
    began = time.monotonic()
    server = Mock({"Defragment": after(2.5)},
                  lambda: "keelfs_defragmented_bytes %d\nkeelfs_defragmented_bytes_of 9000000\n"
                  % min((time.monotonic() - began) * 1e6, 8e6))
    lines = said_by("--endpoints", server.endpoint, "defrag", until=" of 9.0 MB")
    expect_line(lines, -1, r"defragmenting %s: [\d.]+ [kM]B of 9.0 MB, [\d.]+ [kM]B/s.*" % server.endpoint,
                r".*: \d.\d MB of 9.0 MB, \d.\d MB/s, \d s left")
    server.close()


@test(limit=60)
def a_script_on_a_terminal_avoids_the_line_with_a_pipe_or_json(base):
    """Under ssh -t, standard error and standard output arrive as one stream."""
    def slow_range(requests, _context):
        for _ in requests:
            time.sleep(1)
            yield message((1, header(9)))

    def shown(words):
        script = '"$0" --endpoints %s %s' % (server.endpoint, words)
        return terminal.shown(["sh", "-c", script, rig.keelfs()], env=ENVIRONMENT).decode()
    server = Mock({"Range": slow_range, "Watch": refuse})
    scripts = ("get /a -w json", "get /a -w fields", "get /a | cat", "revert /a --to 5 | cat", "undo /a 5 | cat")
    with futures.ThreadPoolExecutor(len(scripts)) as pool:
        texts = dict(zip(scripts, pool.map(shown, scripts)))
    expect_equal({script: text for script, text in texts.items() if "\r" in text}, {})
    expect_equal(json.loads(texts["get /a -w json"])["header"]["revision"], 9)
    tap.wait_until(lambda: "waiting for the cluster" in shown("get /a"), 30, "the line for a person")
    server.close()


@test(limit=60)
def who_promotes_may_wait_for_a_learner(base):
    tries = []

    def promote(requests, context):
        for _ in requests:
            tries.append(1)
            if len(tries) < 4:
                context.abort(grpc.StatusCode.FAILED_PRECONDITION,
                              "etcdserver: can only promote a learner member which is in sync with leader")
            yield message((1, header(9)))

    def status(member, applied):
        return message((1, header(9, member)), (4, 1), (5, 1000), (6, 2), (7, applied))
    learner = Mock({"Status": status(2, 400)})
    leader = Mock({"Status": status(1, 1000), "MemberPromote": promote})
    leader.answers["MemberList"] = message(*[(2, message((1, i + 1), (2, "m"), (4, "http://" + at.endpoint)))
                                             for i, at in enumerate((leader, learner))])
    lines = said_by("--endpoints", leader.endpoint, "member", "promote", "2", "--wait")
    expect_equal(len(tries), 4, "attempts: %s" % lines)
    expect(re.fullmatch(r"catching up: 400 of 1000 entries, \d+/s, \d+ s left", lines[-1]), repr(lines))
    tries.clear()
    done = subprocess.run([rig.keelfs(), "--endpoints", leader.endpoint, "member", "promote", "2"],
                          capture_output=True, text=True, env=ENVIRONMENT)
    expect_equal((done.returncode, len(tries)), (1, 1), "without --wait")
    learner.close()
    leader.close()


@test(limit=60)
def a_mirrors_first_copy_counts_keys(base):
    def page(first):
        return message((1, header(9)), *[(2, message((1, "k%04d" % (first + i)), (2, 2), (3, 2), (4, 1), (5, "v")))
                                         for i in range(5)], (3, first < 20), (4, 25))
    asked = []

    def ranges(requests, _context):
        for _ in requests:
            time.sleep(0.3)
            asked.append(1)
            yield page(5 * len(asked) - 5)
    here, there = Mock({"Range": ranges, "Watch": refuse}), Mock()
    lines = said_by("--endpoints", here.endpoint, "make-mirror", there.endpoint)
    expect_line(lines, 0, r"copying: \d+ of 25 keys, \d+/s.*", r".*/s, \d s left")
    expect_equal(lines[-1], "Error: enough", "the end")
    here.close()
    there.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
