#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real witness service" tier=ci seconds=90 sanitize
"""The witness's service by itself (cmd/witness/README.md). The tests play its members."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess

from harness import rig, tap
from harness import witness_protocol as wire
from harness.tap import expect, expect_equal, test
from harness.witness import Witness
from harness.witness_protocol import Client, Key, inspect, listed

NEEDS = ["openssl"]


def new_witness(base):
    """Returns a running witness, and three members' keys."""
    witness = Witness(base)
    witness.init()
    return witness, *(Key("%s/key%d" % (base, n), n) for n in (1, 2, 3))


def tell(witness, key, *fields):
    with Client(witness, key) as client:
        return client.tell(*fields)


def ask(witness, key, *arguments, **more):
    with Client(witness, key) as client:
        return client.ask(*arguments, **more)


def enroll(witness, *keys):
    return tell(witness, keys[0], wire.ENROLL, witness.secret_token.split("-")[2], *listed(10, keys))


def await_start(witness, key):
    tap.wait_until(lambda: inspect(witness, key).verdict != wire.STARTING, 30, "the end of the first seconds", pause=0.3)


def state(witness):
    return pathlib.Path(witness.directory, "state").read_bytes()


def expect_refusal(said, words):
    expect(words in (said or ""), "%r is not a refusal with %r" % (said, words))


def expect_no_start(witness, status, words):
    done = subprocess.run(witness.command, capture_output=True, text=True)
    expect(done.returncode == status and words in done.stderr, "it ended with %d: %s" % (done.returncode, done.stderr))


@test(limit=60, needs=NEEDS)
def a_grant_is_saved_before_it_is_sent(base):
    witness, a, b, _ = new_witness(base)
    enroll(witness, a, b)
    await_start(witness, a)
    expect_equal(ask(witness, a, wire.VOTE, 5, (4, 9)).verdict, wire.GRANTED)
    witness.stop(signal.SIGKILL)
    witness.start()
    await_start(witness, a)
    refused = ask(witness, b, wire.VOTE, 6, (4, 9))
    expect_equal((refused.verdict, refused.term, refused.holder), (wire.OTHER_WAS_ALONE, 5, a.id))

    os.mkdir(witness.directory + "/state.new")  # makes every save fail
    with Client(witness, b) as client:
        client.send_request(wire.VOTE, 7, (6, 12))
        expect_equal(wire.receive(client.socket), None, "the response after a failed save")
    expect_equal(tap.ended(witness.process), 6, "the exit status")
    expect_no_start(witness, 6, "cannot run until it can save")
    os.rmdir(witness.directory + "/state.new")
    witness.start()
    expect_equal(inspect(witness, a).holder, a.id)

    ask(witness, a, committed=(5, 77))
    expect_equal(witness.stop(), 0, "the exit status")
    witness.start()
    expect_equal(inspect(witness, a).committed_index, 77, "the report that the stop has saved")


@test(needs=NEEDS)
def a_token_admits_one_cluster(base):
    witness, a, b, c = new_witness(base)
    token = witness.secret_token
    expect_refusal(tell(witness, a, wire.ENROLL, "0" * 32, *listed(10, [a, b])), "the token is wrong")
    expect_refusal(tell(witness, a, wire.MEMBERS, *listed(10, [a, b])), "does not know")
    expect(token in witness.run("witness", "init"), "a repeated init prints the same token")
    expect_equal(enroll(witness, a, b), None)
    expect_refusal(enroll(witness, c), "has been used")
    expect_equal(enroll(witness, b, a), None, "the repetition of an interrupted command")
    ask(witness, a, committed=(1, 1))
    expect_refusal(enroll(witness, a, b), "has been used")
    expect("serves a cluster of 2" in witness.run("witness", "init"), "a repeated init says what it serves")
    expect_equal(json.loads(witness.run("witness", "init", "-w", "json")),
                 {"changed": False, "address": witness.address, "token": token, "members": 2})

    expect_refusal(witness.run("witness", "init", "--replace", status=1), "stop it first")
    expect_equal(tell(witness, b, wire.RETIRE), None)
    witness.stop(signal.SIGKILL)
    witness.start()
    expect_equal(ask(witness, a, wire.VOTE, 5, (4, 9)).verdict, wire.RETIRED)
    expect_refusal(enroll(witness, a, b), "retired")
    witness.stop()
    witness.init()
    expect(not set(token.split("-")[2:]) & set(witness.secret_token.split("-")), "the new witness has the old secret or key")
    expect_equal(inspect(witness, a).verdict, wire.UNKNOWN)


@test(needs=["unshare"])
def status_on_the_witness_points_to_a_member(base):
    rig.need_root("a network namespace")
    witness = Witness(base)
    witness.init()
    witness.wrap = ["unshare", "--net"]  # it tries the default port, which the host may use
    expect_refusal(witness.run("status", status=3), "Run 'keelfs status' on a member")


@test(needs=NEEDS)
def a_removed_member_cannot_bring_back_an_old_list(base):
    witness, a, b, c = new_witness(base)
    enroll(witness, a, b)
    with Client(witness, b) as removed:
        ask(witness, a, committed=(3, 8))
        expect_equal(tell(witness, a, wire.MEMBERS, *listed(20, [a, c])), None)
        expect_equal(removed.ask(), wire.Response(wire.PROBE, 1, wire.UNKNOWN, *[0] * 7))
        expect_refusal(removed.tell(wire.MEMBERS, *listed(30, [a, b])), "does not know")
        expect_refusal(removed.tell(wire.RETIRE), "does not know")
    tell(witness, a, wire.MEMBERS, *listed(15, [a, b]))  # from a member that lags
    witness.stop(signal.SIGKILL)
    witness.start()
    expect_equal([inspect(witness, key).verdict == wire.UNKNOWN for key in (a, b, c)], [False, True, False])


@test(limit=90, needs=NEEDS)
def a_member_is_refused_while_its_copy_responds(base):
    witness, a, b, _ = new_witness(base)
    enroll(witness, a, b)
    await_start(witness, a)

    def both_are_refused():
        """False if this machine was too busy to answer a ping in time."""
        with Client(witness, a) as original, Client(witness, a) as copy, contextlib.suppress(OSError):
            original.ask()
            expect_equal(inspect(witness, a).verdict, wire.GRANTED, "a command beside the running member")
            for asking, other in (copy, original), (original, copy):
                asking.send_request(wire.PRE_VOTE, 5, (4, 9))
                expect_equal(wire.receive(other.socket), bytes([wire.PING]))
                other.send(wire.PONG)
                if asking.response().verdict != wire.COPIED:
                    return False
            expect_equal(ask(witness, b, wire.PRE_VOTE, 5, (4, 9)).verdict, wire.GRANTED, "the other member")
            return True
        return False
    tap.wait_until(both_are_refused, 40, "the refusal of both copies")
    expect("runs both at" in witness.log(), witness.log())

    with Client(witness, a) as before_reboot:
        before_reboot.ask()
        expect_equal(ask(witness, a, wire.VOTE, 5, (4, 9)).verdict, wire.GRANTED, "beside a silent connection")
        expect_equal([wire.receive(before_reboot.socket) for _ in range(2)], [bytes([wire.PING]), None])


@test(limit=60, needs=NEEDS)
def bad_input_is_refused_and_changes_nothing(base):
    witness, a, b, c = new_witness(base)
    enroll(witness, a, b)
    before = state(witness)
    vote = [wire.VOTE, 5, 0, 4, 9, 4, 9, 9]
    twin = Key(c.path, a.id)
    bodies = [[], [0], [99], [wire.REQUEST, *vote[:-1]], [wire.REQUEST, *vote, 0], [wire.REQUEST, 3, *vote[1:]],
              [wire.REQUEST, wire.VOTE, (1 << 64) - 1, *vote[2:]], [wire.INSPECT, *vote], [wire.RETIRE, 0], [wire.PING],
              [wire.PONG],
              [wire.DONE, 1], [wire.MEMBERS, 99, 1000], [wire.MEMBERS, 99, 1, 1, "short"], [wire.MEMBERS, 99, 1, 0, a.pin],
              [wire.MEMBERS, *listed(99, [a, a])], [wire.MEMBERS, *listed(99, [a, twin])], [wire.ENROLL, "\x1b", 0, 0]]
    for data in [wire.frame(wire.encode(*body)) for body in bodies] + [b"\xff\xff", b"GET / HTTP/1.1\r\n\r\n"]:
        with Client(witness, a) as client:
            client.socket.sendall(data)
            expect(b"malformed" in wire.receive(client.socket), "the response to %r" % data)
            expect_equal(wire.receive(client.socket), None, "what follows the refusal of %r" % data)
    expect_refusal(tell(witness, a, wire.MEMBERS, 99, 0), "empty")
    expect_equal(ask(witness, c, wire.VOTE, 5, (4, 9), (4, 9)).verdict, wire.UNKNOWN)
    with wire.dial(witness) as plain:
        plain.sendall(b"GET / HTTP/1.1\r\n\r\n")
        expect_equal(wire.receive(plain), None, "the response without TLS")
    expect_equal(witness.stop(), 0, "the exit status")
    expect_equal(state(witness), before)


@test(limit=90, needs=NEEDS)
def strangers_cannot_crowd_members_out(base):
    witness, a, b, stranger = new_witness(base)
    enroll(witness, a, b)

    def members_get_through():
        """False if this machine was too busy to finish a handshake in time."""
        with Client(witness, a) as connected, contextlib.ExitStack() as crowd:
            connected.ask()
            slow_member = crowd.enter_context(wire.dial(witness))
            strangers = [crowd.enter_context(wire.dial(witness, "127.0.1.%d" % n)) for n in range(1, 201)]
            expect_equal(wire.receive(strangers[150]), None)
            expect(len(os.listdir("/proc/%d/fd" % witness.process.pid)) < 60, "the witness has kept too many")
            with contextlib.suppress(OSError), Client(witness, b, slow_member) as client:
                expect(client.ask().verdict != wire.UNKNOWN and connected.ask().verdict != wire.UNKNOWN, "a member is unknown")
                expect_equal(wire.receive(strangers[-1]), None, "the end of a connection without a handshake")
                return True
        return False
    tap.wait_until(members_get_through, 40, "a member's handshake among strangers")

    with Client(witness, stranger) as flooding:
        flooding.socket.sendall(wire.frame(wire.encode(wire.RETIRE)) * 100)
        expect(any(b"too many" in wire.receive(flooding.socket) for _ in range(100)), "it has served a flood of messages")


@test(needs=NEEDS)
def a_witness_without_its_files_does_not_start(base):
    witness, a, b, _ = new_witness(base)
    enroll(witness, a, b)
    expect_no_start(witness, 1, "a running witness uses")
    witness.stop()
    for name in "key", "state":
        path = pathlib.Path(witness.directory, name)
        intact = path.read_bytes()
        another = pathlib.Path(a.path).read_bytes() if name == "key" else intact[:70] + bytes([intact[70] ^ 1]) + intact[71:]
        for damaged in b"", intact[:100], another:
            path.write_bytes(damaged)
            expect_no_start(witness, 3, "damaged")
        path.unlink()
        expect_no_start(witness, 3, "missing")
        path.write_bytes(intact)
    os.unlink(witness.directory + "/state")
    pin = witness.secret_token.split("-")[3]
    expect("Created a new witness" in witness.init() and pin not in witness.secret_token, "it has kept its key")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
