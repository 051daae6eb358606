"""The rows of bench/breadth that compare a share with `rsync -a`, which copies the same tree to its daemon.

"client CPU" is that of the share or of rsync, with their child processes. "server CPU" is that of the three members and
the mount, or of rsync's daemon. The share has no trials, and a script stands in for systemd.
"""

import contextlib
import os
import pathlib
import resource
import shutil
import socket
import subprocess
import time
from typing import Iterator

from breadth_places import Cluster, Place, cpu_ms, new_directory, options, remote_mount, spawn, wait_for, way_to
from harness.shares import Share  # type: ignore[import]

RSYNC_PORT = 19000
REPEATS = 10  # of the edit of one file, which is too cheap to measure once
ONE_FILE, MANY_FILES = f"{REPEATS} edits of one file each", "an edit of every sixth file"


def list_edits(tree: str) -> dict[str, list[list[pathlib.Path]]]:
    """Returns the edits of each job, each with its files."""
    files = sorted(path for path in pathlib.Path(tree).rglob("*") if path.is_file() and not path.is_symlink())
    return {ONE_FILE: [[path] for path in files[:REPEATS]], MANY_FILES: [files[1::6]]}


def edit(files: list[pathlib.Path]) -> None:
    for path in files:
        with path.open("a") as file:
            file.write("# edited\n")


def with_rsync(tree: str, count: int, is_far: bool) -> None:
    there = new_directory()
    pathlib.Path(there + ".conf").write_text(
        f"[m]\npath={there}\nread only=no\nuid=0\ngid=0\nuse chroot=no\nreverse lookup=no\nlog file={there}.log\n")
    daemon = spawn("rsync", "--daemon", "--no-detach", "--address=127.0.0.1", f"--port={RSYNC_PORT}", f"--config={there}.conf")
    wait_for(lambda: socket.create_connection(("127.0.0.1", RSYNC_PORT)).close() is None)  # type: ignore[func-returns-value]
    endpoint, relay = way_to(RSYNC_PORT, is_far, is_grpc=False)
    place = Place("far rsync" if is_far else "rsync", relay=relay)

    def children_ms() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (usage.ru_utime + usage.ru_stime) * 1000

    jobs: dict[str, list[list[pathlib.Path]]] = {"the first copy": [[]]}
    for job, edits in (jobs | list_edits(tree)).items():
        with place.measured("share: " + job, count) as row:
            client, server = children_ms(), cpu_ms(daemon)
            for files in edits:
                edit(files)
                subprocess.run(["rsync", "-a", tree + "/", f"rsync://{endpoint}/m/"], check=True)
            wait_for(lambda: not pathlib.Path(f"/proc/{daemon.pid}/task/{daemon.pid}/children").read_text())
            row.update({"client CPU ms": children_ms() - client, "server CPU ms": cpu_ms(daemon) - server})


@contextlib.contextmanager
def started(place: Place, job: str, count: int, directory: str) -> Iterator[Share]:
    """The check of the owners is the last thing that a new share does."""
    with contextlib.ExitStack() as stack:
        with place.measured("share: " + job, count) as row:
            share = stack.enter_context(Share(options.top, place.path, place.path + "/app", directory))
            wait_for(lambda: os.path.exists(share.records + "/owners-check"))
            row["client CPU ms"] = cpu_ms(share.process)
        time.sleep(1.5)
        yield share


def measure_edits(place: Place, job: str, count: int, share: Share, edits: list[list[pathlib.Path]]) -> None:
    with place.measured("share: " + job, count) as row:
        before = cpu_ms(share.process)
        for files in edits:
            loads = len(share.loads())
            edit(files)
            wait_for(lambda: len(share.loads()) > loads and not share.field("change", "state"))
        time.sleep(0.5)  # it tidies up
        row["client CPU ms"] = cpu_ms(share.process) - before
    share.settle()
    time.sleep(1.5)  # the next job meets an idle share


def with_shares(tree: str, count: int, is_far: bool) -> None:
    """Only one share runs at a time, so that the servers' figures are its own."""
    os.chmod(os.path.dirname(tree), 0o755)  # a share would not publish files that this directory hides
    cluster = Cluster()
    one, two = (remote_mount(cluster, True) if is_far else Place("follower", mount, cluster) for mount in cluster.mounts[1:])
    with started(one, "the first copy", count, tree) as share:
        for job, edits in list_edits(tree).items():
            measure_edits(one, job, count, share, edits)
    with started(two, "a join", count, new_directory() + "/etc") as share:
        elsewhere = [[pathlib.Path(cluster.mounts[0], "app", path.relative_to(tree))] for path, in list_edits(tree)[ONE_FILE]]
        measure_edits(two, ONE_FILE + ", received", count, share, elsewhere)
        with two.measured("share: idle for 3 s", count) as row:
            before = cpu_ms(share.process)
            time.sleep(3)
            row["client CPU ms"] = cpu_ms(share.process) - before


def compare(tree: str, count: int, is_far: bool) -> None:
    if shutil.which("rsync"):
        with_rsync(tree, count, is_far)
    with_shares(tree, count, is_far)
