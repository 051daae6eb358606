#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real swap" tier=quick seconds=600
"""A path that always exists is found while its directory is swapped.

A relay cuts a remote mount off at each of a system call's requests in turn, so
the swap falls between any two steps of the path walk."""

import concurrent.futures
import contextlib
import itertools
import os
import shutil

from harness import calls, remote, rig, tap
from harness.cutting_relay import CuttingRelay
from harness.member import standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test


# name: the call, and the results that a local disk may give
CALLS = {
    "stat": (lambda live: os.stat(live + "/x").st_size, (3, 4)),
    "read": (lambda live: calls.read(live + "/sub/x"), (b"old", b"next")),
    "opendir": (lambda live: os.close(os.open(live + "/sub", os.O_DIRECTORY)), (None,)),
    "create": (lambda live: os.close(os.open(live + "/new", os.O_CREAT | os.O_EXCL | os.O_WRONLY)), (None,)),
    "mkdir": (lambda live: os.mkdir(live + "/new"), (None,)),
    "chmod": (lambda live: os.chmod(live + "/x", 0o600), (None,)),
    "unlink": (lambda live: os.unlink(live + "/x"), (None,)),
    "rename": (lambda live: os.rename(live + "/x", live + "/y"), (None,)),
}
CHANGES = ("create", "mkdir", "chmod", "unlink", "rename")


@contextlib.contextmanager
def mounts(base, kind="keelfs", options=""):
    """The server, a mount of it, the relay, and a mount behind the relay."""
    with contextlib.ExitStack() as stack:
        def started(process):
            stack.callback(process.close)
            process.start()
            return process
        server = started(standalone(base=base, kind=kind))
        relay = CuttingRelay(server.port)
        direct = started(Remote(base, server.endpoint, "direct", "timeout=60s"))
        yield server, direct.root, relay, started(Remote(base, relay.endpoint, "relayed", "timeout=60s" + options)).root


def compact(server, root, _):
    for _ in range(2):
        calls.put(root + "/other", b"x")
    done = remote.run("--endpoints", server.endpoint, "compaction", str(calls.revision(root)))
    expect_equal(done.returncode, 0, done.stderr)


def remove_old(server, root, old):
    shutil.rmtree(old)


def swap_during(base, names, then, **how):
    wrong = []
    with mounts(base, **how) as (server, direct, relay, relayed), concurrent.futures.ThreadPoolExecutor(1) as pool:
        for name in names:
            call, right = CALLS[name]
            for allowed in itertools.count():
                top = "/%s%d" % (name, allowed)
                for directory, value in ("/live", b"old"), ("/next", b"next"):
                    os.makedirs(direct + top + directory + "/sub")
                    for file in "/x", "/sub/x":
                        calls.put(direct + top + directory + file, value)
                for file in "/live/x", "/live/sub/x":
                    tap.wait_until(lambda: os.path.exists(relayed + top + file), 20, "the file's arrival")
                fd = os.open(relayed + top, os.O_PATH)  # the walk begins at a directory that stays
                relay.allowed = allowed
                result = pool.submit(call, "/proc/self/fd/%d/live" % fd)
                tap.wait_until(lambda: result.done() or relay.is_cut, 20, "the request")
                relay.allowed = None
                if was_cut := relay.is_cut:
                    calls.rename2(direct + top + "/next", direct + top + "/live", calls.RENAME_EXCHANGE)
                    then(server, direct, direct + top + "/next")
                    relay.is_cut = False
                answer = result.exception() or result.result()
                # A change whose own request was cut off has an unknown outcome.
                if answer not in right and not (name in CHANGES and isinstance(answer, TimeoutError)):
                    wrong.append("%s, after %d requests: %r" % (name, allowed, answer))
                os.close(fd)
                if not was_cut:
                    break
    expect(not wrong, "\n".join(wrong))


@test(limit=120)
def a_path_is_found_when_the_swap_was_compacted(base):
    swap_during(base, CALLS if tap.SOAK else ["stat"], compact)


@test(limit=120)
def a_path_is_found_when_the_old_directory_is_removed_after_the_swap(base):
    swap_during(base, ["stat", "read"] if tap.SOAK else ["stat"], remove_old)


@test(limit=120, needs=["etcd"], soak="repeats the first test")
def a_path_is_found_when_the_swap_was_compacted_on_stock_etcd(base):
    swap_during(base, CALLS, compact, kind="etcd")


@test(limit=120, soak="repeats the first test")
def a_path_is_found_on_a_serializable_mount(base):
    swap_during(base, CALLS, compact, options=",consistency=serializable")


@test(limit=60)
def a_removed_directory_stays_empty_when_another_has_its_name(base):
    with mounts(base) as (_, direct, _, relayed):
        os.mkdir(direct + "/d")
        fd = os.open(relayed + "/d", os.O_RDONLY)
        os.rmdir(direct + "/d")
        os.mkdir(direct + "/d")
        calls.put(direct + "/d/x", b"1")
        for _ in range(2):
            expect_equal(calls.errno_of(os.stat, "x", dir_fd=fd), "ENOENT", "stat")
            expect_equal(calls.errno_of(os.open, "y", os.O_CREAT | os.O_WRONLY, dir_fd=fd), "ENOENT", "create")
            expect_equal(calls.errno_of(os.mkdir, "x", dir_fd=fd), "ENOENT", "mkdir")
        os.close(fd)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
