"""The places where bench/breadth runs its jobs, and the measurement of one job."""

import argparse
import base64
import contextlib
import http.client
import json
import os
import pathlib
import pty
import re
import select
import signal
import subprocess
import tempfile
import time
from typing import Any, Callable, Iterator, Sequence

from sides import rig

from harness.relay import Relay  # type: ignore[import]

COLUMNS = ("job", "place", "size", "s", "silent s", "client CPU ms", "client MB", "server CPU ms", "server MB", "FUSE",
           "entries", "syncs", "trips", "note")
Process = subprocess.Popen[bytes]
Row = dict[str, Any]
# The command line's options, and `top`, the directory of the current section.
options = argparse.Namespace()
children: list[Process] = []


def new_directory() -> str:
    return tempfile.mkdtemp(dir=str(options.top))


def spawn(*command: str) -> Process:
    with open(f"{options.top}/log{len(children)}", "w") as log:
        children.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                         preexec_fn=rig.die_with_parent))
    return children[-1]


def stop(*processes: Process) -> None:
    for process in processes:
        process.kill()
        process.wait()


def sh(text: str) -> str:
    return subprocess.run(["bash", "-ec", text], check=True, capture_output=True, text=True, timeout=600).stdout.strip()


def cpu_ms(process: Process) -> float:
    """Includes the children that the process has waited for, which count in ticks of 10 ms."""
    ticks = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()[13:15]
    return time.clock_gettime((~process.pid << 3) | 2) * 1000 + 10 * sum(map(int, ticks))


def wait_for(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + options.limit
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, KeyError):
            if condition():
                return
        time.sleep(0.05)
    raise TimeoutError("no result within --limit")


def b64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def fetch(port: int, path: str, body: str | None = None) -> str:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST" if body else "GET", path, body)
        return connection.getresponse().read().decode()


def metrics_in(text: str) -> dict[str, float]:
    sums: dict[str, float] = {}
    for name, value in re.findall(r"^(\w+)(?:\{.*\})? (\S+)$", text, re.M):
        sums[name] = sums.get(name, 0) + float(value)
    return sums


def metrics(port: int) -> dict[str, float]:
    return metrics_in(fetch(port, "/metrics"))


def way_to(port: int, is_far: bool, is_grpc: bool = True) -> tuple[str, Relay | None]:
    """Returns the endpoint to use for a port, and the relay on the way."""
    relay = Relay(port, options.round_trip / 1000, is_grpc) if is_far else None
    return relay.endpoint if relay else f"127.0.0.1:{port}", relay


class Cluster:
    """The first member leads, and jobs use the last."""
    next_port = 20000

    def __init__(self, count: int = 3, is_far: bool = False, is_etcd: bool = False) -> None:
        self.ports = [Cluster.next_port + 2 * i for i in range(count)]
        Cluster.next_port += 2 * count
        self.port, self.mounts = self.ports[-1], [new_directory() for _ in self.ports]
        peers = ["http://" + way_to(port + 1, is_far, False)[0] for port in self.ports]
        self.processes = [spawn(
            *(["etcd"] if is_etcd else [options.program, "server", "--mount", self.mounts[i], "--loop-spin", "0"]),
            f"--name=m{i}", f"--data-dir={new_directory()}/data", f"--initial-advertise-peer-urls={peers[i]}",
            "--initial-cluster=" + ",".join(f"m{k}={url}" for k, url in enumerate(peers)),
            f"--listen-peer-urls=http://127.0.0.1:{port + 1}",
            *(f"--{kind}-client-urls=http://127.0.0.1:{port}" for kind in ("listen", "advertise")))
            for i, port in enumerate(self.ports)]
        wait_for(lambda: all(metrics(port)["etcd_server_has_leader"] for port in self.ports))
        wait_for(lambda: is_etcd or all(os.path.exists(mount + "/.keelfs/revision") for mount in self.mounts))
        endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)

        def first_leads() -> float:
            sh(f"{options.program} --endpoints {endpoints} move-leader m0 || :")
            return metrics(self.ports[0])["etcd_server_is_leader"]
        wait_for(first_leads)

    def revision(self) -> int:
        return int(json.loads(fetch(self.port, "/v3/kv/range", '{"key": "AA=="}'))["header"]["revision"])

    def put(self, pairs: list[tuple[str, str]], batch: int = 128) -> None:
        for at in range(0, len(pairs), batch):
            puts = [{"requestPut": {"key": b64(key), "value": b64(value)}} for key, value in pairs[at:at + batch]]
            if "header" not in json.loads(fetch(self.ports[0], "/v3/kv/txn", json.dumps({"success": puts}))):
                raise RuntimeError("the keys could not be written")


class Place:
    """A directory or a command's server, the processes that serve it, and the relay on the way."""

    def __init__(self, name: str, path: str = "", cluster: Cluster | None = None, processes: Sequence[Process] = (),
                 relay: Relay | None = None) -> None:
        self.name, self.path, self.cluster, self.relay = name, path, cluster, relay
        self.processes = [*processes, *(cluster.processes if cluster else ())]

    def counts(self) -> dict[str, float]:
        counts: dict[str, float] = {"trips": self.relay.round_trips} if self.relay else {}
        if self.processes:  # the CPU clock of a whole process, with its ended threads
            counts["server CPU ms"] = sum(time.clock_gettime((~p.pid << 3) | 2) for p in self.processes) * 1000
        if self.cluster:
            leader = metrics(self.cluster.ports[0])
            counts["entries"] = leader["etcd_server_proposals_committed_total"]
            counts["syncs"] = leader["etcd_disk_wal_fsync_duration_seconds_count"]
        if self.cluster and self.path:
            counts["FUSE"] = metrics_in(pathlib.Path(self.path, ".keelfs/metrics").read_text())["keelfs_mount_requests_total"]
        return counts

    @contextlib.contextmanager
    def measured(self, job: str, size: int) -> Iterator[Row]:
        """Prints a row for what happens in the block, which may add cells."""
        row: Row = {"job": job, "place": self.name, "size": size}
        before, began = self.counts(), time.monotonic()
        yield row
        row["s"] = time.monotonic() - began
        row.update({name: count - before[name] for name, count in self.counts().items()})
        if self.processes:
            states = " ".join(pathlib.Path(f"/proc/{p.pid}/status").read_text() for p in self.processes)
            row["server MB"] = max(map(int, re.findall(r"RssAnon:\s*(\d+)", states))) / 1024
        cells = ((name, row.get(name, "")) for name in COLUMNS)
        print("|", " | ".join(c if isinstance(c, str) else f"{c:.2f}" if name in ("s", "silent s") else f"{c:,.0f}"
                              for name, c in cells), "|", flush=True)

    def run(self, job: str, size: int, text: str) -> None:
        """Measures shell text, which runs on a terminal."""
        with self.measured(job, size) as row:
            row.update(run_on_terminal(text))


def run_on_terminal(text: str) -> Row:
    terminal, other_end = pty.openpty()
    began = spoke = time.monotonic()
    peak = pathlib.Path(options.top, "peak")
    process = subprocess.Popen(["time", "-qo", peak, "-f", "%M", "bash", "-eo", "pipefail", "-c", text], cwd=options.top,
                               stdin=subprocess.DEVNULL, stdout=other_end, stderr=other_end, start_new_session=True)
    os.close(other_end)
    said, silence = b"", 0.0
    with contextlib.suppress(OSError):  # the job has closed the terminal
        while select.select([terminal], [], [], max(began + options.limit - time.monotonic(), 0))[0]:
            said = said[-200:] + os.read(terminal, 1 << 16)
            silence, spoke = max(silence, time.monotonic() - spoke), time.monotonic()
        os.killpg(process.pid, signal.SIGKILL)
    _, status, usage = os.wait4(process.pid, 0)
    os.close(terminal)
    last_words = " ".join(said.decode(errors="replace").split())[-160:]
    return {"silent s": max(silence, time.monotonic() - spoke), "client CPU ms": (usage.ru_utime + usage.ru_stime) * 1000,
            "client MB": int(peak.read_text().strip() or 0) / 1024,
            "note": "stopped at the time limit" if os.WIFSIGNALED(status) else "FAILED: " + last_words if status else ""}


def remote_mount(cluster: Cluster, is_far: bool) -> Place:
    (endpoint, relay), path = way_to(cluster.port, is_far), new_directory()
    process = spawn(options.program, "mount", endpoint, path, "--foreground")
    wait_for(lambda: os.path.exists(path + "/.keelfs/revision"))
    return Place("far remote mount" if is_far else "remote mount", path, cluster, [process], relay)
