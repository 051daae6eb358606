"""Sets up two members and a witness for the torture, with the commands of the manual."""

import os
import re
import shlex
import subprocess

from harness import rig, tap
from wires import Wires

PORT = 2389  # and the next two; the workers use 2379
WITNESS = 3  # its number among the nodes
WITNESS_ROUND_TRIP_MS = 30
LEADS_ALONE = b"continues alone"  # in a member's log


def run(machine, *words):
    """Runs keelfs on a member's or the witness's machine, whose files are in its `base`."""
    done = subprocess.run([*machine.network, rig.keelfs(), *words], env=dict(os.environ, KEELFS_ROOT=machine.base),
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    tap.expect_equal(done.returncode, 0, "the exit status of keelfs %s, which said:\n%s" % (" ".join(words), done.stdout))
    return done.stdout


def server_command(member):
    """The server has the settings of `init` or `join`, but the member's disk, and a further port without TLS."""
    with open(member.base + "/etc/keelfs/member.env") as f:
        settings = dict(word.split("=", 1) for word in shlex.split(f.read(), comments=True))
    settings.update(KEELFS_ROOT=member.base, ETCD_DATA_DIR=member.data)
    settings["ETCD_LISTEN_CLIENT_URLS"] += ",http://" + member.address
    return [*member.wrap, "env", *("%s=%s" % pair for pair in settings.items()), member.binary or rig.keelfs(), "server"]


class FaultyWitness(rig.Daemon):
    name, number = "witness", WITNESS

    def __init__(self, base, wires):
        os.makedirs(base)
        self.network = wires.wrap(self.number)
        self.address = "%s:2381" % Wires.address(self.number)
        super().__init__(base, wrap=self.network)

    def command(self):
        return [*self.wrap, *self.arguments]

    def server(self):
        return self._server_under_wrapper() if self.alive() else None

    def restart(self):
        if not self.alive():
            self.reap()
            self.spawn()


def has_gauge(member, name):
    try:
        with open(member.root + "/.keelfs/metrics") as f:
            return "\n%s 1\n" % name in f.read()
    except OSError:  # it is down
        return False


def is_ready(member):
    """Whether the witness would let this member continue alone."""
    return has_gauge(member, "keelfs_witness_would_grant")


def leads_alone(member):
    return has_gauge(member, "keelfs_leads_alone")


def is_in_step(member):
    return is_ready(member) and not leads_alone(member)


def form(first, second, witness):
    def flags(m):
        return "--name", m.name, "--address", Wires.address(m.number), "--port", str(PORT), "--mount", "/m", "--no-start"

    contact = re.search(r"keelfs join (\S+) (\S+)", run(first, "init", *flags(first))).groups()
    first.start()
    run(second, "join", *contact, *flags(second))
    second.start()
    tap.wait_until(lambda: not os.path.exists(second.base + "/etc/keelfs/pki/joining"), 30, "the end of the join")
    said = run(witness, "witness", "init", "--listen", witness.address)
    witness.arguments = shlex.split(re.search(r"^  (.* witness run .*)$", said, re.M)[1])
    token = re.search(r"keelfs1-witness-\S+", said)[0]
    witness.spawn()
    tap.wait_until(lambda: witness.said("the witness listens"), 20, "the start of the witness")
    run(first, "witness", "add", witness.address, token)
    tap.wait_until(lambda: is_ready(first) and is_ready(second), 30, "the witness's readiness", pause=0.2)
    run(first, "auth", "disable")  # the workers have no certificates
