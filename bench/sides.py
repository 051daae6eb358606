"""Servers, test files and Markdown output that the benchmarks share."""

import argparse
import glob
import json
import os
import platform
import random
import shutil
import statistics
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(HERE)
sys.path.insert(0, os.path.join(ROOT, "tests"))
sys.dont_write_bytecode = True

from harness import cluster, rig  # noqa: E402, F401
from harness.ports import free_ports  # noqa: E402


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def tool(options, name):
    return os.path.join(options.build, "bench", "bench-" + name)


def measured(*command, limit=120, cwd=None):
    """A measuring program's line of JSON."""
    done = subprocess.run([str(c) for c in command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=limit,
                          cwd=cwd)
    if done.returncode != 0:
        raise RuntimeError("%s: %s" % (" ".join(map(str, command)), done.stderr.decode()))
    return json.loads(done.stdout.decode().splitlines()[0])


def requests_of(mount):
    """The number of FUSE requests that a mount has received."""
    name = 'keelfs_mount_requests_total{mount="%s"} ' % mount
    with open(mount + "/.keelfs/metrics") as f:
        for line in f.read().splitlines():
            if line.startswith(name):
                return int(line[len(name):])
    raise RuntimeError("%s has no metric keelfs_mount_requests_total" % mount)


def make_tree(path, files):
    """A hundred files in a directory, 200 to 4,000 bytes each."""
    chance = random.Random(files)
    for number in range(files):
        if number % 100 == 0:
            os.makedirs("%s/d%03d" % (path, number // 100))
        with open("%s/d%03d/file-%05d.txt" % (path, number // 100, number), "wb") as f:
            f.write(chance.randbytes(chance.randint(100, 2000)).hex().encode())


def make_nginx(path: str, scratch: str) -> None:
    """Creates an nginx.conf with 200 includes. nginx writes to `scratch`."""
    os.makedirs(path + "/conf.d")
    for number in range(200):
        with open("%s/conf.d/%d.conf" % (path, number), "w") as f:
            f.write("upstream app%d { server unix:%s/app; }\n" % (number, scratch))
    paths = "".join("%s_temp_path %s; " % (name, scratch) for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    with open(path + "/nginx.conf", "w") as f:
        f.write("pid %s/pid; error_log stderr; events {} http { access_log off; %s include conf.d/*.conf; }\n" % (scratch, paths))


def cpu_of(pids):
    """Seconds of user and system time of processes."""
    total = 0
    for pid in pids:
        with open("/proc/%d/stat" % pid) as f:
            fields = f.read().rsplit(")", 1)[1].split()
        total += int(fields[11]) + int(fields[12])
    return total / os.sysconf("SC_CLK_TCK")


def exact_cpu_of(pids):
    """Like cpu_of(), but not rounded to clock ticks, and without the threads that have ended."""
    total = 0
    for path in (path for pid in pids for path in glob.glob("/proc/%d/task/*/schedstat" % pid)):
        with open(path) as f:
            total += int(f.read().split()[0])
    return total / 1e9


def memory_of(pids):
    """(resident MiB, of it anonymous MiB) of processes together."""
    values = {"Rss:": 0, "Anonymous:": 0}
    for pid in pids:
        with open("/proc/%d/smaps_rollup" % pid) as f:
            for line in f:
                fields = line.split()
                if fields[0] in values:
                    values[fields[0]] += int(fields[1]) / 1024
    return values["Rss:"], values["Anonymous:"]


class Api:
    """A cluster of `size` members that speak etcd's API on loopback: stock etcd,
    or keelfs, with a mount on each member where options.mounts says so."""

    def __init__(self, kind, options, base, size, wrap=None, arguments=(), binary=None):
        self.name, self.options, self.binary = kind, options, binary
        self.clients, self.peers = free_ports(size), free_ports(size)
        self.processes, self.logs, self.mounts = [], [], []
        self.login, self.remote_pids = [], []
        self.tls, flags, scheme = [], list(arguments), "http"
        if getattr(options, "tls", False):  # the same certificates for both
            from harness import certs
            authority = certs.Authority(os.path.join(base, "certs-%s-%d" % (kind, size)))
            pair, scheme = authority.pair("bench", with_rsa=True), "https"
            self.tls = ["--cacert", authority.file, "--cert", pair.cert_file, "--key", pair.key_file]
            for prefix in ("", "peer-"):
                flags += ["--%scert-file=%s" % (prefix, pair.cert_file), "--%skey-file=%s" % (prefix, pair.key_file),
                          "--%strusted-ca-file=%s" % (prefix, authority.file), "--%sclient-cert-auth" % prefix]
        names = ",".join("m%d=%s://127.0.0.1:%d" % (n, scheme, port) for n, port in enumerate(self.peers, 1))
        for n in range(1, size + 1):
            client, peer = ["%s://127.0.0.1:%d" % (scheme, ports[n - 1]) for ports in (self.clients, self.peers)]
            where = os.path.join(base, "%s-%d-%d" % (kind, size, n))
            command = ["etcd"] if kind == "etcd" else [binary or os.environ["KEELFS"], "server"]
            if kind != "etcd" and getattr(options, "mounts", False):
                os.mkdir(where + ".mount")
                self.mounts.append(where + ".mount")
                command += ["--mount", where + ".mount"]
            self.logs.append(where + ".log")
            with open(where + ".log", "wb") as log:
                self.processes.append(subprocess.Popen(
                    [*(wrap or {}).get(n, ()), *command, "--name", "m%d" % n, "--data-dir", where,
                     "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
                     "--initial-advertise-peer-urls", peer, "--initial-cluster", names, *flags],
                    stdout=log, stderr=log, stdin=subprocess.DEVNULL, preexec_fn=rig.die_with_parent))
        self.wait_ready()

    def restart(self, member: int) -> None:
        """Starts a member whose process has been told to end."""
        old = self.processes[member]
        old.wait(30)
        with open(self.logs[member], "ab") as log:
            self.processes[member] = subprocess.Popen(old.args, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                                      preexec_fn=rig.die_with_parent)

    def wait_ready(self):
        """Until every member takes a write."""
        end = time.monotonic() + 30
        for member in range(len(self.clients)):
            while True:
                try:
                    if self.load("put", "--count", 1, "--warm", 0, "--keys", 1, member=member)["errors"] == 0:
                        break
                except (RuntimeError, subprocess.SubprocessError):
                    pass
                if time.monotonic() > end:
                    self.give_up()
                time.sleep(0.1)

    def enable_auth(self) -> None:
        """From now on, load() logs in as a user who may only read and write its keys."""
        for words in ("user add root:root", "role add root", "user grant-role root root", "user add bench:bench",
                      "role add bench", "role grant-permission --prefix bench readwrite key-", "user grant-role bench bench",
                      "auth enable"):
            subprocess.run(["etcdctl", "--endpoints", self.endpoints(0), *self.tls, *words.split()], check=True,
                           stdout=subprocess.DEVNULL, timeout=30, env=dict(os.environ, ETCDCTL_API="3"))
        self.login = ["--user", "bench:bench"]

    def find_leader(self):
        """Index of the member that leads."""
        end = time.monotonic() + 30
        while time.monotonic() < end:
            done = subprocess.run(["etcdctl", "--endpoints", self.endpoints(), "endpoint", "status", "-w", "json"],
                                  stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=30,
                                  env=dict(os.environ, ETCDCTL_API="3"))
            try:
                for one in json.loads(done.stdout):
                    status = one["Status"]
                    if status.get("leader", 0) and status["leader"] == status["header"]["member_id"]:
                        return self.clients.index(int(one["Endpoint"].rsplit(":", 1)[1]))
            except (ValueError, KeyError):
                pass
            time.sleep(0.2)
        return self.give_up()

    def give_up(self):
        said = b""
        for log in self.logs:
            with open(log, "rb") as f:
                said += f.read()[-600:]
        self.close()
        raise RuntimeError("%s did not start: %s" % (self.name, said.decode(errors="replace")))

    def endpoints(self, member=None):
        ports = self.clients if member is None else [self.clients[member]]
        return ",".join("127.0.0.1:%d" % p for p in ports)

    def pids(self):
        return [p.pid for p in self.processes]

    def cpu_us(self) -> float:
        """The CPU time so far of the members and of `remote_pids`, including threads that have ended."""
        clocks = [~pid << 3 | 2 for pid in self.pids() + self.remote_pids]  # as clock_getcpuclockid() computes them
        return sum(map(time.clock_gettime, clocks)) * 1e6

    def load(self, work, *arguments, member=None, limit=120):
        """One run of the load generator; its CPU figures are of all members."""
        return measured(tool(self.options, "load"), work, "--endpoints", self.endpoints(member),
                        "--pids", ",".join(map(str, self.pids())), *self.tls, *self.login, *arguments, limit=limit)

    def close(self):
        for p in self.processes:
            p.terminate()
        for p in self.processes:
            try:
                p.wait(20)
            except subprocess.TimeoutExpired:
                p.kill()
                p.wait()


class Bare:
    """The FUSE server that answers from an array."""

    def __init__(self, options, base, entries, size, spin_us):
        self.path = os.path.join(base, "bare-%d" % entries)
        os.makedirs(self.path, exist_ok=True)
        self.process = subprocess.Popen([tool(options, "bare-fuse"), self.path, str(entries), str(size), str(spin_us)],
                                        preexec_fn=rig.die_with_parent)
        end = time.monotonic() + 10
        while not rig.mounts_at(self.path):
            if time.monotonic() > end or self.process.poll() is not None:
                raise RuntimeError("the bare FUSE server did not start")
            time.sleep(0.01)

    def close(self):
        self.process.terminate()
        try:
            self.process.wait(5)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        rig.unmount(self.path)


# --- words ---

def spread(values, shape):
    return (shape + " (" + shape + " to " + shape + ")") % (statistics.median(values), min(values), max(values))


def table(head, rows):
    return ["| " + " | ".join(head) + " |", "|" + "---|" * len(head)] + ["| " + " | ".join(r) + " |" for r in rows]


def first_line(*command):
    try:
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=20)
        return done.stdout.decode().splitlines()[0].strip()
    except (OSError, IndexError, subprocess.TimeoutExpired):
        return "not found"


def machine(base):
    with open("/proc/cpuinfo") as f:
        model = [line.split(":")[1].strip() for line in f if line.startswith("model name")][:1] or ["?"]
    return ["- %d cores %s, Linux %s, data on %s; load average %.1f when it began" % (
                os.cpu_count(), model[0], platform.release(), first_line("findmnt", "-n", "-o", "FSTYPE", "-T", base),
                os.getloadavg()[0]),
            "- keelfs %s; %s" % (first_line("git", "-C", ROOT, "describe", "--always"), first_line("etcd", "--version"))]


def need_etcd():
    for name in ("etcd", "etcdctl"):
        if shutil.which(name) is None:
            sys.exit("bench: %s is not installed" % name)
