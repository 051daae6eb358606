#!/usr/bin/env python3
"""Builds earlier releases from the repository's history, for tests and benchmarks.

usage: release.py BUILD_DIR [VERSION]

Prints the path of the binary, below BUILD_DIR/released. VERSION defaults to the
previous release. A binary that is already built is not built again."""

import fcntl
import os
import shutil
import subprocess
import sys

COMMITS = {"0.1.0": "c4a2cd9", "0.2.0": "6c465ec", "0.3.0": "023310f", "0.4.0": "33dcc94a", "0.5.0": "aec143e7"}
PREVIOUS = "0.5.0"
THIRD_IN_SOAK = "needs a build of 0.3.0"  # the test command builds only the previous release and 0.2.0
FOURTH_IN_SOAK = "needs a build of 0.4.0"
TOP = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
GIT = ["git", "-c", "safe.directory=*", "-C", TOP]


class Unavailable(Exception):
    """The release cannot be built here; the text says why."""


def compile_commit(commit: str, place: str, binary: str, optimization: int, lto: bool) -> None:
    for program in ("git", "tar", "meson", "ninja"):
        if shutil.which(program) is None:
            raise Unavailable("%s is not installed" % program)
    if subprocess.run([*GIT, "cat-file", "-e", commit + "^{commit}"], stderr=subprocess.DEVNULL).returncode != 0:
        raise Unavailable("commit %s is not in the history here (a shallow clone?)" % commit)
    source, out, archive = (os.path.join(place, name) for name in ("source", "build", "source.tar"))
    shutil.rmtree(place, ignore_errors=True)
    os.makedirs(source)
    subprocess.run([*GIT, "archive", "-o", archive, commit], check=True)
    subprocess.run(["tar", "-xf", archive, "-C", source], check=True)
    for folder in ("tests", "bench"):  # only the program is needed
        with open(os.path.join(source, folder, "meson.build"), "w"):
            pass
    for command in (["meson", "setup", "--buildtype=plain", "-Doptimization=%d" % optimization, "-Dwerror=false",
                     "-Db_lto=%s" % str(lto).lower(), out, source],
                    ["ninja", "-C", out, "-j%d" % len(os.sched_getaffinity(0)), "cmd/keelfs"]):
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if done.returncode != 0:
            raise RuntimeError("%s failed:\n%s" % (" ".join(command), done.stdout[-4000:]))
    os.rename(os.path.join(out, "cmd", "keelfs"), binary)


def build(build_dir: str, version: str = PREVIOUS, optimization: int = 0, lto: bool = False) -> str:
    """Returns the path of that release's binary, and builds it if it is missing."""
    commit = COMMITS[version]
    place = os.path.join(os.path.abspath(build_dir), "released", commit + ("-O%d" % optimization if optimization else ""))
    place += "-lto" if lto else ""
    binary = os.path.join(place, "keelfs")
    os.makedirs(os.path.dirname(place), exist_ok=True)
    with open(place + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # a test may ask while the test command is building
        if not os.path.exists(binary):
            compile_commit(commit, place, binary, optimization, lto)
    return binary


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-") or not set(sys.argv[2:]) <= set(COMMITS):
        sys.exit("%s\nVersions: %s" % (__doc__, ", ".join(COMMITS)))
    try:
        print(build(*sys.argv[1:]))
    except (Unavailable, RuntimeError) as reason:
        sys.exit("cannot build the release: %s" % reason)
