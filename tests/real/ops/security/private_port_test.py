#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real private_port" tier=ci seconds=60
"""A new server with a mount and no authentication admits only root and its own user at the default client port."""

import os
import signal
import socket
import subprocess

from harness import rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

URL = "http://localhost:2379"


def is_answered(user):
    return subprocess.run(["curl", "-sf", URL + "/version"], user=user, capture_output=True).returncode == 0


def ask_and_half_close(member):
    """Returns the response to a client that has ended its output before the server accepts it, as `nc -N` does."""
    member.process.send_signal(signal.SIGSTOP)
    try:
        client = socket.create_connection(("127.0.0.1", 2379), 30)
        client.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
        client.shutdown(socket.SHUT_WR)
    finally:
        member.process.send_signal(signal.SIGCONT)
    with client:
        return client.recv(4096)


def error_for_nobody(*words):
    """Runs the program through a descriptor, because that user may be unable to reach its directory."""
    with open(rig.keelfs(), "rb") as program:
        return subprocess.run(["keelfs", *words], executable="/proc/self/fd/%d" % program.fileno(), user=65534,
                              pass_fds=[program.fileno()], capture_output=True, text=True, timeout=30).stderr


@test(needs=("curl",))
def other_users_need_a_flag_or_authentication(base):
    rig.need_root("acting as another user")
    if is_answered(0):
        raise tap.Skip("another server has the default port")
    member = Member(base, mounts=("a",))

    def restart_and_expect(is_open, why):
        member.stop()
        member.start()
        expect_equal((is_answered(0), is_answered(65534)), (True, is_open), why)

    def run(*words):
        subprocess.run([rig.keelfs(), *words], check=True, capture_output=True)

    try:
        member.start()
        expect_equal((is_answered(0), is_answered(65534)), (True, False), "a new server")
        tap.wait_until(lambda: "--listen-client-urls " + URL in member.output(), 10, "the refusal in the log")
        expect(ask_and_half_close(member).startswith(b"HTTP/1.1 200"), "root was refused after a half-close")
        for words in (["get", "/key"], ["lock", "job", "--", "true"]):
            said = error_for_nobody(*words)
            expect("use sudo" in said and "cert issue" not in said, "the advice of %s: %s" % (words[0], said))
        restart_and_expect(False, "after a restart")
        member.arguments += ["--listen-client-urls", URL]
        restart_and_expect(True, "with the flag")
        del member.arguments[-2:]
        restart_and_expect(False, "without the flag again")
        run("user", "add", "root:secret")
        run("user", "grant-role", "root", "root")
        run("auth", "enable")
        expect(is_answered(65534), "refused although authentication is on")
        run("--user", "root:secret", "auth", "disable")
        expect(not is_answered(65534), "admitted after authentication was disabled")
        os.unlink(member.data + "/private-port")
        restart_and_expect(True, "with the data of an earlier release")
    finally:
        member.stop()


@test(needs=("curl",))
def a_separate_wal_changes_nothing(base):
    rig.need_root("acting as another user")
    if is_answered(0):
        raise tap.Skip("another server has the default port")
    member = Member(base, mounts=("a",))
    member.arguments += ["--wal-dir", base + "/separate-wal"]
    try:
        member.start()
        expect_equal((is_answered(0), is_answered(65534)), (True, False), "a new server")
        member.stop()
        os.unlink(member.data + "/private-port")
        member.start()
        expect(is_answered(65534), "refused with the data of an earlier release")
    finally:
        member.stop()


@test(needs=("curl",))
def a_failed_first_start_changes_nothing(base):
    """It has created the store already when it finds its peer port taken."""
    rig.need_root("acting as another user")
    if is_answered(0):
        raise tap.Skip("another server has the default port")
    member = Member(base, mounts=("a",))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        url = "http://127.0.0.1:%d" % taken.getsockname()[1]
        words = ["server", "--data-dir", member.data, "--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
                 "--initial-cluster", "default=%s,other=http://127.0.0.1:1" % url]
        failed = subprocess.run([rig.keelfs(), *words], capture_output=True, text=True, timeout=30)
    expect("already in use" in failed.stderr and os.path.isdir(member.data + "/store"), failed.stderr)
    expect("disk" not in failed.stderr, failed.stderr)
    try:
        member.start()
        expect_equal((is_answered(0), is_answered(65534)), (True, False))
    finally:
        member.stop()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
