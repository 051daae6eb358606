#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real control" tier=quick seconds=120
"""Compares `.keelfs` with what the client port reports."""

import os

from harness import calls, metrics, remote, rig, tap
from harness.member import standalone
from harness.tap import expect, expect_equal, test


@test(limit=60)
def metrics_are_a_file_too(base):
    server = standalone(base=base)
    server.mounts = [base + "/a", base + "/b"]
    for mount in server.mounts:
        os.mkdir(mount)
    server.start()
    there = metrics.samples(server.endpoint)
    here = metrics.samples(server.mounts[0])
    expect_equal(sorted(there.keys() ^ here.keys()), [], "what only one of them has")
    calls.put(server.mounts[0] + "/f", b"x" * 100000)
    tap.wait_until(lambda: metrics.of_mount(server.mounts[0])["open_files_bytes"] == 0, 10, "the release of the file")
    before = metrics.of_mount(server.mounts[0])
    expect_equal((before["has_leader"], before["open_files_bytes"]), (1, 0))
    files = [os.open(server.mounts[0] + "/f", os.O_RDONLY) for _ in range(50)]
    after = metrics.of_mount(server.mounts[0])
    expect_equal(after["open_files"] - before["open_files"], 50)
    expect(after["requests_total"] - before["requests_total"] >= 50, "each open is a request")
    expect_equal(after["open_files_bytes"], 100000, "bytes that 50 descriptors of one file keep")
    expect_equal(metrics.of_mount(server.mounts[1])["open_files_bytes"], 0)
    for fd in files:
        os.close(fd)
    mount = remote.Remote(base, server.endpoint)
    mount.start()
    figures = metrics.of_mount(mount.root)
    expect_equal(figures["revision"], after["revision"])
    expect("process_resident_memory_bytes" in metrics.page(mount.root), "the process")
    expect_equal(remote.end(mount), 0)
    server.stop()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
