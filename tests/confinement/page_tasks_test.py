#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement page tasks" tier=ci seconds=300 disk
"""The processes that a member starts for the web page are limited in number, time and memory."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import select
import signal
from collections.abc import Iterator
from typing import Any

import memory_limit
from harness import rig, tap
from harness.page import PageHost, add_users, coded, log_in, three_members
from harness.tap import expect, expect_equal, test
from memory_limit import MIB

FOLDER = {"key": coded("/app/"), "range_end": coded("/app0")}


def send(port: int, path: str, token: str = "", **request: Any) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request("POST", "/v3/" + path, json.dumps(request), {"Authorization": token})
    return connection


def last_response(connection: http.client.HTTPConnection) -> Any:
    with contextlib.closing(connection):
        return json.loads(connection.getresponse().read().splitlines()[-1])


def outcome(task: http.client.HTTPConnection) -> tuple[Any, str]:
    """Returns the result, which is None after a failure, and the messages."""
    last = last_response(task)["result"]
    result, messages = (base64.b64decode(last.get(name, "")) for name in ("json", "messages"))
    return json.loads(result or "null"), messages.decode()


def processes(member: PageHost) -> list[int]:
    """Returns the member's children that have begun a task."""
    found = []
    for children in pathlib.Path("/proc/%d/task" % member.pid).glob("*/children"):
        with contextlib.suppress(OSError):
            found += [int(pid) for pid in children.read_text().split()
                      if pathlib.Path("/proc", pid, "comm").read_text() == "keelfs-page\n"]
    return found


def reads_wait(member: PageHost, token: str) -> bool:
    """A member that has lost its leader still serves reads until its read lease ends."""
    with contextlib.closing(send(member.port, "kv/range", token, **FOLDER)) as read:
        return not select.select([read.sock], [], [], 1)[0]


@contextlib.contextmanager
def without_quorum() -> Iterator[tuple[PageHost, list[str]]]:
    """Yields a member whose tasks wait in their first read, and the tokens of three users."""
    with three_members() as (own, *others):
        own.ask("auth/user/add", name="third", password="pw")
        add_users(own)
        tokens = [log_in(own, name) for name in ("root", "app", "third")]
        for other in others:
            other.kill()
        tap.wait_until(lambda: "leader" not in last_response(send(own.port, "maintenance/status", tokens[0])), 30,
                       "the loss of the leader")
        tap.wait_until(lambda: reads_wait(own, tokens[0]), 30, "the end of the read lease")
        yield own, tokens


@test(limit=120, soak="waits ten seconds for the member's sign of life")
def a_fifth_task_waits_until_one_of_four_ends(_: str) -> None:
    with without_quorum() as (own, (root, app, third)), contextlib.ExitStack() as stack:
        running = [stack.enter_context(contextlib.closing(send(own.port, "page/history", token, **FOLDER)))
                   for token in (root, root, app, app)]
        tap.wait_until(lambda: len(processes(own)) == 4, 10, "four processes")
        first = processes(own)
        for pid in first:  # or they would give up after a while
            os.kill(pid, signal.SIGSTOP)
        fifth = send(own.port, "page/history", third, serializable=True, **FOLDER)
        response = fifth.getresponse()
        expect("ended" not in json.loads(response.readline())["result"], "a fifth task has run")
        expect_equal(processes(own), first)
        running[0].close()
        expect(json.loads(response.read().splitlines()[-1])["result"]["ended"], "the fifth task's end")
        fifth.close()


@test(limit=240, soak="waits for two minutes")
def a_task_that_hangs_is_stopped(_: str) -> None:
    with without_quorum() as (own, (root, *_others)):
        task = send(own.port, "page/history", root, **FOLDER)
        tap.wait_until(lambda: processes(own), 10, "the process")
        os.kill(processes(own)[0], signal.SIGSTOP)
        result, messages = outcome(task)
        expect(result is None and "stopped after 2 minutes" in messages, messages)
        expect_equal(processes(own), [])


@test(limit=120)
def the_kernel_kills_a_task_before_the_member(_: str) -> None:
    with without_quorum() as (own, (root, *_others)), contextlib.closing(send(own.port, "page/history", root, **FOLDER)):
        tap.wait_until(lambda: [pathlib.Path("/proc/%d/oom_score_adj" % pid).read_text() for pid in processes(own)] == ["1000\n"],
                       10, "the highest score")


@test(limit=120)
def a_task_gets_only_a_part_of_a_small_memory(base: str) -> None:
    """Danger: an undo in the page takes all of a container's memory, and the kernel kills the member."""
    rig.skip_with_asan("a limit of the data segment")
    rig.allow_crashes("keelfs-page")  # a failed allocation ends the task's process
    with memory_limit.member(base, 128 * MIB) as member:
        def remove(count: int) -> int:
            for n in range(count):
                last_response(send(member.port, "kv/put", key=coded("/app/%d" % n), value=coded(bytes(MIB))))
            return int(last_response(send(member.port, "kv/deleterange", **FOLDER))["header"]["revision"])

        result, messages = outcome(send(member.port, "page/history", action="UNDO", last=remove(2), **FOLDER))
        expect(result, messages)
        removed = remove(40)
        result, messages = outcome(send(member.port, "page/history", action="UNDO", last=removed, **FOLDER))
        expect(result is None and "too much memory" in messages, "%s: %s" % (result, messages))
        result, messages = outcome(send(member.port, "page/history", limit=1, **FOLDER))
        expect_equal(result["changes"][0]["number"], removed, "the last change")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
