"""The fleets of bench/joined: three members with real mounts or with simulated machines, and etcd with watchers."""

import contextlib
import http.client
import json
import os
import select
import shutil
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Callable, Iterable

from harness import crowd, tap  # type: ignore[import]

HOSTS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
CORES = sorted(os.sched_getaffinity(0))
LIMIT = 300  # seconds, for any one wait
MACHINES_PER_PROCESS = 50  # they share an event loop, whose every iteration visits all of them
EPHEMERAL_PROCESS = "web-ephemeral"
Process = subprocess.Popen[bytes]


def each(function: Callable[[Any], Any], items: Iterable[Any], threads: int) -> list[Any]:
    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(function, items))


def retry(action: Callable[[], Any], what: str) -> None:
    def succeeds() -> bool:
        with contextlib.suppress(OSError, subprocess.CalledProcessError):
            action()
            return True
        return False
    tap.wait_until(succeeds, LIMIT, what, pause=0.1)


def kill(processes: list[Process]) -> None:
    for process in processes:
        process.kill()
    for process in processes:
        process.communicate()


def await_output(process: Process, text: bytes) -> None:
    assert process.stdout is not None
    poll, seen = select.poll(), b""
    poll.register(process.stdout, select.POLLIN)
    while text not in seen:
        if not poll.poll(LIMIT * 1000) or not (more := process.stdout.read(65536)):
            raise RuntimeError("a watcher or simulated machine has missed %r" % text)
        seen += more


class Keelfs:
    """Three members and mount-only machines. Each has a directory and a mount namespace."""

    def __init__(self, base: Path, binary: str) -> None:
        self.base, self.binary = base, binary
        self.members: list[Process] = []
        self.clients: list[Process] = []

    def environment(self, name: str) -> dict[str, str]:
        (self.base / name).mkdir(exist_ok=True)
        return dict(os.environ, KEELFS_ROOT=str(self.base / name), ETCDCTL_API="3")

    def command(self, name: str, *words: str) -> str:
        with open(self.base / (name + "-commands.log"), "ab") as log:
            return subprocess.check_output([self.binary, *words], env=self.environment(name), text=True, stderr=log,
                                           start_new_session=True).strip()

    def spawn(self, name: str, *words: str, output: int = subprocess.DEVNULL) -> Process:
        """Members and ephemeral machines get their own sessions, so that the scheduler lets no busy fleet starve them."""
        is_member = not name.startswith("web")
        cores = CORES[:1] if is_member else CORES[1:]
        with open(self.base / (name + ".log"), "ab") as log:
            return subprocess.Popen(["taskset", "-c", ",".join(map(str, cores)), "unshare", "--mount", *words],
                                    env=self.environment(name), stdout=output, stderr=log, bufsize=0,
                                    start_new_session=is_member or name == EPHEMERAL_PROCESS)

    def mount(self, process: Process, name: str) -> Path:
        return Path("/proc/%d/root%s/%s/cluster" % (process.pid, self.base, name))

    def pki(self, name: str) -> list[Path]:
        return [self.base / name / "etc/keelfs/pki" / file for file in ("ca.crt", "machine.crt", "machine.key")]

    def tls(self, name: str, *flags: str) -> list[str]:
        return ["--%s=%s" % pair for pair in zip(flags, self.pki(name))]

    def set_up(self) -> None:
        for n, host in enumerate(HOSTS):
            name = "n%d" % n
            words = ["join", HOSTS[0], self.command("n0", "token", "create")] if n > 0 else ["init", "--tokens", "0"]
            self.command(name, *words, "--name", name, "--address", host)
            self.members.append(self.start_member(n))
            retry((self.mount(self.members[n], name) / ".keelfs").stat, "the mount of " + name)
            tap.wait_until(lambda: not (self.base / name / "etc/keelfs/pki/joining").exists(), LIMIT, "the promotion")

    def token(self, count: int, *flags: str) -> str:
        return self.command("n0", "token", "create", "--mount-only", "--count", str(count), *flags)

    def join(self, count: int, *flags: str) -> None:
        token = self.token(count, *flags)
        each(lambda name: self.command(name, "join", "--mount-only", ",".join(HOSTS), token, "--name", name),
             ["web%d" % n for n in range(count)], 2)

    def start_member(self, n: int) -> Process:
        return self.spawn("n%d" % n, self.binary, "start")

    def start_client(self, n: int) -> Process:
        process = self.spawn("web%d" % n, self.binary, "start")
        retry((self.mount(process, "web%d" % n) / "file").stat, "a machine's mount")
        return process

    def write(self, value: bytes) -> None:
        root = self.mount(self.members[0], "n0")
        (root / ".keelfs").stat()  # fails until it is mounted
        (root / "file").write_bytes(value)

    def read(self, n: int, value: bytes) -> None:
        if (self.mount(self.clients[n], "web%d" % n) / "file").read_bytes() != value:
            raise RuntimeError("machine %d read an old value" % n)

    def write_and_read(self) -> None:
        """Returns when every machine has read a new value, so also after an outage."""
        value = os.urandom(8).hex().encode()
        retry(lambda: self.write(value), "a write")
        each(lambda n: retry(lambda: self.read(n, value), "a read"), range(len(self.clients)), 100)

    def start_members(self) -> None:
        """Starts those that do not run."""
        running = {n: process for n, process in enumerate(self.members) if process.poll() is None}
        self.members = [running.get(n) or self.start_member(n) for n in range(3)]

    def restart(self) -> None:
        kill(self.members)
        self.start_members()
        self.write_and_read()

    def statuses(self) -> list[dict[str, Any]]:
        """Returns each member's response to Status."""
        endpoints = "--endpoints=" + ",".join("https://%s:2379" % host for host in HOSTS)
        rows = self.command("n0", endpoints, *self.tls("n0", "cacert", "cert", "key"), "--command-timeout=60s",
                            "endpoint", "status", "-w", "json")
        return [row["Status"] for row in json.loads(rows)]

    def machine_count(self) -> int:
        return len(self.clients)

    def close(self) -> None:
        kill(self.clients + self.members)


class Etcd(Keelfs):
    """etcd and `etcdctl watch`, with the same certificates, but without users or TLS between the members."""

    def start_member(self, n: int) -> Process:
        return self.spawn(
            "n%d" % n, "etcd", "--name=n%d" % n, "--data-dir=%s/etcd%d" % (self.base, n),
            "--initial-cluster=" + ",".join("n%d=http://%s:2380" % pair for pair in enumerate(HOSTS)),
            *("--%s-client-urls=https://%s:2379" % (kind, HOSTS[n]) for kind in ("listen", "advertise")),
            *("--%s-peer-urls=http://%s:2380" % (kind, HOSTS[n]) for kind in ("listen", "initial-advertise")),
            *self.tls("n%d" % n, "trusted-ca-file", "cert-file", "key-file"))

    def start_client(self, n: int) -> Process:
        process = self.spawn("web%d" % n, "etcdctl", "--endpoints=https://%s:2379" % HOSTS[n % 3], "--dial-timeout=60s",
                             *self.tls("web%d" % n, "cacert", "cert", "key"), "watch", "--prefix", "/", "--rev=1",
                             output=subprocess.PIPE)
        await_output(process, b"PUT")
        return process

    def write(self, value: bytes) -> None:
        self.command("n0", "--endpoints=https://%s:2379" % HOSTS[0], *self.tls("n0", "cacert", "cert", "key"),
                     "put", "/file", value.decode())

    def read(self, n: int, value: bytes) -> None:
        await_output(self.clients[n], value)


class EnrollmentPort:
    """What crowd.join() needs of a member."""

    def __init__(self, side: Keelfs, n: int) -> None:
        self.root, self.host, self.ca = str(side.base / ("n%d" % n)), HOSTS[n], side.pki("n%d" % n)[0]

    def ask(self, operation: str, machine: Any, **fields: str) -> tuple[int, dict[str, str]]:
        context = ssl.create_default_context(cafile=self.ca)
        context.load_cert_chain(machine.pki + "/machine.crt", machine.pki + "/machine.key")
        with contextlib.closing(http.client.HTTPSConnection(self.host, 2381, context=context)) as connection:
            connection.request("POST", "/" + operation, "".join("%s=%s\0" % pair for pair in fields.items()))
            response = connection.getresponse()
            return response.status, dict(field.split("=", 1) for field in response.read().decode().split("\0")[:-1])


class Simulated(Keelfs):
    """Machines that have really joined, but run many to a process and without FUSE (fleet_joined.c)."""

    def __init__(self, base: Path, binary: str, simulator: list[str]) -> None:
        super().__init__(base, binary)
        self.simulator = simulator
        self.started: list[Path] = []

    def joined(self) -> list[Path]:
        return sorted(self.base.glob("n?.crowd/sim*"), key=lambda directory: directory.name)

    def join_more(self, token: str, count: int) -> None:
        """Each member admits a third of the machines."""
        def join(n: int) -> None:
            port = EnrollmentPort(self, n)
            for machine in crowd.join(port, token, ["sim%05d" % number for number in range(first + n, first + count, 3)]):
                for file in ("ca.crt", "members", "endpoints"):
                    shutil.copy(port.ca.parent / file, machine.pki)

        first = len(self.joined())
        each(join, range(3), 3)

    def start(self, directories: list[Path], name: str = "websim") -> None:
        def start_process(at: int) -> Process:
            some = directories[at:at + MACHINES_PER_PROCESS]
            process = self.spawn(name, *self.simulator, *map(str, some), output=subprocess.PIPE)
            await_output(process, value)
            return process

        value = (self.mount(self.members[0], "n0") / "file").read_bytes()
        self.clients += each(start_process, range(0, len(directories), MACHINES_PER_PROCESS), 2)
        self.started += directories

    def read(self, n: int, value: bytes) -> None:
        await_output(self.clients[n], value)

    def machine_count(self) -> int:
        return len(self.started)
