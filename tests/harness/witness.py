"""A witness, and two members that use it. There is no systemd: the test starts the services."""

import os
import re
import shlex
import signal
import subprocess

from harness import joined, rig, tap
from harness import witness_protocol as wire


class Witness(joined.Installation):
    """A machine that `keelfs witness init` sets up. It listens on `address`, and keeps its files in `directory`."""

    def __init__(self, base, name="pi"):
        super().__init__(base, name)
        self.directory = self.root + "/var/lib/keelfs-witness"
        self.secret_token = None

    def init(self, *flags):
        """Sets the witness up, and starts it."""
        output = self.run("witness", "init", "--listen", self.address, *flags)
        self.command = shlex.split(re.search(r"^  (.* witness run .*)$", output, re.M)[1])
        self.secret_token = re.search(r"keelfs1-witness-\S+", output)[0]
        self.start()
        return output

    def launch(self):
        with open(self.root + "/log", "ab") as log:
            self.process = rig.Process([*self.wrap, *self.command], stdout=log, stderr=log, preexec_fn=rig.die_with_parent)

    def start(self):
        """Returns once it listens. It grants nothing for five more seconds."""
        starts = self.log().count("the witness listens")
        self.launch()

        def listens():
            tap.expect(self.process.poll() is None, "%s ended:\n%s" % (self.name, self.log()))
            return self.log().count("the witness listens") > starts
        tap.wait_until(listens, 20, self.name + " listening", pause=0.05)

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        return self.process.wait()


class Pair:
    """Two running members, `n1` and `n2`, and the running `witness`. Unless `adds` is false, the cluster uses it."""

    def __init__(self, adds=True):
        self.n1, self.n2 = self.members = joined.machines("n1", "n2")
        self.base = os.path.dirname(self.n1.root)
        self.witness = Witness(self.base)
        self.witness.init()
        joined.form(self.n1, self.n2)
        if adds:
            self.add(self.witness)

    def add(self, witness, address=None, member=None, status=0):
        """`address` is where the members dial, such as a relay in front of the witness."""
        return (member or self.n1).run("witness", "add", address or witness.address, witness.secret_token, status=status)

    def other(self, member):
        return self.n2 if member is self.n1 else self.n1

    def leader(self):
        """Waits until a running member leads, and returns it."""
        return tap.wait_until(lambda: next(filter(leads, self.members), None), 30, "a leader", pause=0.1)


def key_of(member):
    return wire.Key(member.pki + "/machine.key")


def status_of(member):
    """Returns the numbers in `endpoint status`, or nothing if the member does not respond."""
    done = member.attempt("endpoint", "status", "-w", "fields", "--endpoints", member.url, "--command-timeout", "2s")
    return {name: int(value) for name, value in re.findall(r'^"(\w+)" : (\d+)$', done.stdout, re.M)}


def leads(member):
    status = member.process.poll() is None and status_of(member)
    return bool(status) and status["Leader"] == status["MemberID"]


def await_both(member, witness):
    """Waits until `member` has an entry of a term that the witness has not granted, so that it lacks nothing that the
    other has written alone. Returns its status, and the witness's term."""
    key = key_of(member)

    def has_later_term():
        status = status_of(member)
        if not status or try_put(member, "/both").returncode != 0:
            return None
        granted = wire.inspect(witness, key).term
        return status["RaftTerm"] > granted and (status, granted)
    return tap.wait_until(has_later_term, 90, "the return of " + member.name, pause=0.3)


def freeze(victim, survivor, witness):
    """Stops `victim` with SIGSTOP at a moment when it does not lead alone, as it may on a busy machine."""
    key = key_of(survivor)
    while True:
        status, granted = await_both(survivor, witness)
        victim.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, victim.process.pid, os.WSTOPPED)
        record = wire.inspect(witness, key)
        if record.term == granted or record.holder == status["MemberID"]:
            return
        victim.process.send_signal(signal.SIGCONT)


def kill(victim, survivor, witness):
    """Like freeze(), but the process ends."""
    freeze(victim, survivor, witness)
    victim.stop(signal.SIGKILL)


def try_put(member, key, value="1", seconds=2) -> subprocess.CompletedProcess[str]:
    """Writes through that member alone."""
    return member.attempt("put", key, value, "--endpoints", member.url, "--command-timeout", "%ds" % seconds)


def put(member, key, value="1"):
    """Repeats the write until it is acknowledged."""
    tap.wait_until(lambda: try_put(member, key, value).returncode == 0, 40, "a write on " + member.name, pause=0.1)
