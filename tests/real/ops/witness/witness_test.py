#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real witness" tier=ci seconds=200 sanitize
"""Two members and their witness: failovers, `keelfs witness add` and `witness remove`, and what the witness sees."""

import pathlib
import re
import signal
import socket
import ssl
import threading

from harness import joined, rig, tap
from harness import witness_protocol as wire
from harness.tap import expect, expect_equal, test
from harness.witness import Pair, Witness, await_both, freeze, key_of, kill, put, try_put

NEEDS = ["openssl"]


def get(member, key):
    """Waits for a linearizable read through that member."""
    def read():
        done = member.attempt("get", key, "--print-value-only", "--endpoints", member.url, "--command-timeout", "2s")
        return done.returncode == 0 and [done.stdout.strip()]
    return tap.wait_until(read, 40, "a read on " + member.name, pause=0.1)[0]


def expect_said(said, words):
    expect(words in said, "%r is missing in: %s" % (words, said))


@test(limit=180, needs=NEEDS)
def either_member_continues_alone(_):
    pair = Pair()
    leader = pair.leader()
    follower = pair.other(leader)
    put(follower, "/a", "both")
    kill(leader, follower, pair.witness)
    put(follower, "/b", "without the leader")
    expect_equal(get(follower, "/a"), "both")
    expect_said(follower.run("witness", "remove", status=1), "works alone")
    leader.start()
    await_both(leader, pair.witness)

    pair.witness.stop(signal.SIGKILL)
    put(leader, "/c", "without the witness")
    pair.witness.start()
    freeze(follower, leader, pair.witness)
    put(leader, "/d", "without the other")
    expect_equal([get(leader, key) for key in ("/b", "/c")], ["without the leader", "without the witness"])

    leader.stop(signal.SIGKILL)
    follower.process.send_signal(signal.SIGCONT)
    expect(try_put(follower, "/e", seconds=4).returncode != 0, "a member that lacks a write has accepted another")
    leader.start()
    expect_equal(get(follower, "/d"), "without the other")


@test(limit=180, needs=NEEDS)
def a_lost_witness_is_replaced_while_the_leader_is_alone(_):
    pair = Pair()
    n1, n2, witness = pair.n1, pair.n2, pair.witness
    kill(n2, n1, witness)
    put(n1, "/a", "alone")
    witness.stop(signal.SIGKILL)
    pathlib.Path(witness.directory, "state").unlink()
    witness.init()
    put(n1, "/b", "without a witness")
    pair.add(witness, address="localhost:%d" % (witness.port + 2))
    put(n1, "/c", "with the new witness")
    tap.wait_until(lambda: wire.inspect(witness, key_of(n2)).leader != 0, 30, "the lone leader's probe", pause=0.2)
    n1.stop()
    expect_equal(wire.inspect(witness, key_of(n2)).leader, 0, "the leader that the witness hears after its stop")
    n1.start()
    expect_equal([get(n1, key) for key in ("/a", "/b", "/c")], ["alone", "without a witness", "with the new witness"])

    n2.start()
    await_both(n2, witness)
    third = Witness(pair.base, "third")
    third.init()
    pair.add(third, member=n2)
    expect_equal(wire.inspect(witness, key_of(n1)).verdict, wire.RETIRED, "the replaced witness")
    tap.wait_until(lambda: n1.attempt("witness", "remove").returncode == 0, 60, "the removal", pause=0.5)
    expect_equal(wire.inspect(third, key_of(n1)).verdict, wire.RETIRED, "the removed witness")
    expect_said(n1.run("witness", "remove"), "Nothing to do")
    expect_said(pair.add(third, status=1), "retired")


@test(limit=180, needs=NEEDS)
def the_witness_learns_of_members_that_join_while_there_are_three(_):
    pair = Pair()
    n1, n2, witness = pair.n1, pair.n2, pair.witness
    n3 = joined.Installation(pair.base, "n3")
    n3.join(n1, n1.token())
    new, old = key_of(n3), key_of(n1)
    tap.wait_until(lambda: wire.inspect(witness, new).verdict != wire.UNKNOWN, 40, "the new member's key", pause=0.2)
    another = Witness(pair.base, "another")
    another.init()
    expect_said(pair.add(another, status=1), "this one has 3")
    n1.stop()
    tap.wait_until(lambda: n2.attempt("machine", "remove", "n1").returncode == 0, 60, "the removal", pause=0.5)
    tap.wait_until(lambda: wire.inspect(witness, old).verdict == wire.UNKNOWN, 40, "the end of the old key", pause=0.2)
    # Only an active witness is probed.
    committed = wire.inspect(witness, new).committed_index
    tap.wait_until(lambda: try_put(n3, "/a").returncode == 0 and wire.inspect(witness, new).committed_index > committed + 1,
                   60, "a probe of the new pair", pause=0.3)
    kill(n2, n3, witness)
    put(n3, "/b")


@test(limit=120, needs=NEEDS)
def a_running_member_makes_the_witness_refuse_its_copy(_):
    """The copy is played by the test, with the member's key."""
    pair = Pair()
    key = key_of(pair.n1)

    def verdict():
        with wire.Client(pair.witness, key) as copy:
            copy.send_request(wire.PRE_VOTE, 1000, (999, 1))
            while (body := wire.receive(copy.socket)) == bytes([wire.PING]):
                copy.send(wire.PONG)
            return body and wire.Response(*wire.numbers(body)[1:]).verdict
    tap.wait_until(lambda: verdict() == wire.COPIED, 40, "the refusal", pause=0.2)
    pair.n1.process.send_signal(signal.SIGSTOP)
    tap.wait_until(lambda: verdict() == wire.GRANTED, 40, "the grant beside a member that is silent", pause=0.2)


@test(limit=120, needs=NEEDS)
def add_explains_each_refusal(_):
    n1, n2 = joined.machines("n1", "n2")
    witness = Witness(n1.root + "-witness")
    witness.init()
    token, = n1.init("--tokens", "1")

    def add(address=witness.address, secret=witness.secret_token, status=1):
        return n1.run("witness", "add", address, secret, status=status)
    expect_said(n1.run("witness", "init", status=1), "third machine")
    expect_said(add(), "let the second member join first")
    n2.join(n1, token)
    expect_said(add(secret=token, status=128), "not a witness's complete token")
    expect_said(add(secret=witness.secret_token[:-1], status=128), "not a witness's complete token")
    expect_said(add("a b", status=128), "HOST:PORT")
    expect_said(add(n2.address), "another key")
    expect_said(add("127.0.0.1:%d" % witness.port), "its port is open")
    expect_said(add(secret=re.sub("-[0-9a-f]{32}-", "-%s-" % ("0" * 32), witness.secret_token)), "the token is wrong")
    expect_said(n1.run("witness", "remove"), "Nothing to do")
    for _ in range(2):
        expect_said(add(status=0), "One server can now continue without the other")


def writable_memory(pid):
    with open("/proc/%d/mem" % pid, "rb", buffering=0) as memory:
        for line in pathlib.Path("/proc/%d/maps" % pid).read_text().splitlines():
            start, end = (int(address, 16) for address in line.split()[0].split("-"))
            if line.split()[1].startswith("rw") and end - start < 1 << 26:  # a sanitizer has larger ones
                memory.seek(start)
                yield memory.read(end - start)


class Listener:
    """Takes a stopped witness's place and key, and records what arrives. It answers only if `responds` is set."""

    def __init__(self, witness):
        self.context = wire.Key(witness.directory + "/key").context(ssl.PROTOCOL_TLS_SERVER)
        self.socket = socket.create_server(("127.0.0.1", witness.port + 2))
        self.bodies, self.responds = [], True
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.socket.accept()[0],), daemon=True).start()

    def serve(self, plain):
        try:
            with self.context.wrap_socket(plain, server_side=True) as connection:
                while body := wire.receive(connection):
                    self.bodies.append(body)
                    kind, *fields = wire.numbers(body)
                    starting = [wire.RESPONSE, *fields[:2], wire.STARTING, *[0] * 7]
                    reply = starting if kind == wire.REQUEST else [wire.DONE, fields[0]]
                    if self.responds:
                        connection.sendall(wire.frame(wire.encode(*reply)))
        except OSError:
            pass  # the member has given the connection up


@test(limit=180, needs=NEEDS)
def the_witness_gets_only_numbers_and_public_keys(_):
    pair = Pair()
    n1, n2, witness = pair.n1, pair.n2, pair.witness
    put(n1, "/classified-name", "classified-value")
    kill(n2, n1, witness)
    put(n1, "/classified-name", "classified-value")
    private_key = n1.read(n1.pki + "/machine.key").splitlines()[2]
    memory = list(writable_memory(witness.process.pid))
    kept = [*memory, *(p.read_bytes() for p in pathlib.Path(witness.root).rglob("*") if p.is_file())]
    pins = [key_of(member).pin for member in pair.members]
    expect(any(pins[0].encode() in part for part in memory), "the search does not see the witness's memory")
    for secret in "classified", n1.id(), n2.id(), private_key:
        expect(not any(secret.encode() in part for part in kept), "the witness has %r" % secret)

    witness.stop()
    listener = Listener(witness)

    def has_heard_of_writes():
        put(n1, "/classified-name", "classified-value")
        return len({body for body in listener.bodies if body[0] == wire.REQUEST}) >= 3
    tap.wait_until(has_heard_of_writes, 60, "three different probes", pause=0.3)
    for body in list(listener.bodies):
        for pin in pins:
            body = body.replace(wire.encode(pin), b"")
        expect((body[0], len(wire.numbers(body))) in ((wire.REQUEST, 9), (wire.MEMBERS, 5)), "it has received %r" % body)

    lost = n1.log().count("it does not respond")
    listener.responds = False
    tap.wait_until(lambda: n1.log().count("it does not respond") > lost, 60, "the end of a silent connection", pause=0.3)
    listener.responds = True
    tap.wait_until(lambda: "connected to the witness" in n1.log().split("it does not respond")[-1], 60, "the return", pause=0.3)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
