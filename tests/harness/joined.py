"""Machines that `keelfs init` and `keelfs join` set up: each is a directory (KEELFS_ROOT) with three ports."""

import http.client
import os
import re
import signal
import ssl
import subprocess

from harness import rig, tap
from harness.ports import free_ports
from harness.tap import expect_equal

FAST = {"ETCD_HEARTBEAT_INTERVAL": "50", "ETCD_ELECTION_TIMEOUT": "1000", "KEELFS_LOOP_SPIN": "0",
        "ETCD_BCRYPT_COST": "4"}


def three_ports():
    while True:
        ports = free_ports(3)
        if ports[2] == ports[0] + 2:
            return ports[0]


class Installation:
    """What keelfs keeps on one machine, and its service. There is no systemd: the test starts the service."""

    def __init__(self, base, name):
        self.name, self.root, self.port = name, os.path.join(base, name), three_ports()
        os.makedirs(self.root)
        self.pki, self.mount = self.root + "/etc/keelfs/pki", self.root + "/cluster"
        self.address = "127.0.0.1:%d" % (self.port + 2)
        self.url = "https://127.0.0.1:%d" % self.port
        self.environment = dict(os.environ, KEELFS_ROOT=self.root, **FAST)
        self.command = self.process = None
        self.binary = rig.keelfs()
        self.wrap = []  # put before each command

    def attempt(self, *words, **more):
        return subprocess.run([*self.wrap, self.binary, *words], env=self.environment, capture_output=True, text=True, **more)

    def run(self, *words, status=0, **more):
        """Returns the command's output, including its errors after a failure."""
        done = self.attempt(*words, **more)
        expect_equal(done.returncode, status, "exit status of %s on %s\n%s%s%s" % (
            " ".join(words), self.name, done.stdout, done.stderr, self.log()[-1500:]))
        return done.stdout + (done.stderr if status != 0 else "")

    def set_up(self, *words, status=0, **more):
        output = self.run(*words, "--name", self.name, "--port", str(self.port), status=status, **more)
        self.note_command(output)
        return output

    def note_command(self, output):
        """Keeps the command with which `init` or `join` says to start the service."""
        found = re.search(r"^  (\(set -a.*)$", output, re.M)
        self.command = found[1] if found else self.command

    def init(self, *flags):
        """Returns the tokens."""
        tokens = re.findall(r"keelfs1-\S+", self.set_up("init", "--address", "127.0.0.1", *flags))
        self.start()
        return tokens

    def join(self, member, token, *flags):
        self.set_up("join", member.address, token, *flags)
        self.start()

    def token(self, *flags):
        return self.run("token", "create", *flags).strip()

    def launch(self):
        """Runs the printed command without its subshell, so that its process ID is known."""
        with open(self.root + "/log", "ab") as log:
            self.process = rig.Process([*self.wrap, "sh", "-c", self.command[1:-1]], env=self.environment, stdout=log,
                                       stderr=log, preexec_fn=rig.die_with_parent)

    def start(self):
        self.launch()
        self.wait_until_ready()

    def wait_until_ready(self):
        def is_ready():
            tap.expect(self.process.poll() is None, "%s ended:\n%s" % (self.name, self.log()))
            return rig.mounts_at(self.mount) and not os.path.exists(self.pki + "/joining")
        tap.wait_until(is_ready, 40, self.name + " being ready", pause=0.05)

    def stop(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait()
        rig.unmount(self.mount)

    def log(self):
        return self.read("log") if os.path.exists(self.root + "/log") else ""

    def read(self, path):
        with open(os.path.join(self.root, path), errors="replace") as f:
            return f.read()

    def write(self, path, text):
        with open(os.path.join(self.root, path), "w") as f:
            f.write(text)

    def certificate(self):
        return self.read(self.pki + "/machine.crt")

    def id(self):
        subject = subprocess.check_output(["openssl", "x509", "-noout", "-subject", "-in", self.pki + "/machine.crt"])
        return subject.decode().strip().rsplit(".", 1)[1]

    def credentials(self):
        return credentials(self.pki, "machine")

    def ask(self, operation, machine=None, **fields):
        """A request to the enrollment port, with that machine's key. Returns the status and the fields."""
        connection = http.client.HTTPSConnection("127.0.0.1", self.port + 2, context=context(self, machine))
        body = "".join("%s=%s\0" % (name.replace("_", "-"), value) for name, value in fields.items())
        connection.request("POST", "/" + operation, body)
        response = connection.getresponse()
        text = response.read().decode()
        connection.close()
        return response.status, dict(field.split("=", 1) for field in text.split("\0")[:-1])


def credentials(directory, name):
    return ["--cacert", directory + "/ca.crt", "--cert", "%s/%s.crt" % (directory, name),
            "--key", "%s/%s.key" % (directory, name)]


def context(member, machine):
    """Returns a TLS context that trusts the member's CA and presents the machine's certificate, if any."""
    made = ssl.create_default_context(cafile=member.pki + "/ca.crt")
    if machine is not None:
        made.load_cert_chain(machine.pki + "/machine.crt", machine.pki + "/machine.key")
    return made


def machines(*names):
    rig.need_fuse()
    base = rig.directory()
    os.chmod(base, 0o755)
    return [Installation(base, name) for name in names]


def form(first, *others):
    for member, token in zip(others, first.init("--tokens", str(len(others)))):
        member.join(first, token)
