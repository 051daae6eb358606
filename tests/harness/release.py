"""Builds earlier releases from the repository's history, and keeps their binaries outside the checkout."""

import fcntl
import os
import platform
import shutil
import subprocess

from harness import ROOT, tap

COMMITS = {"0.1.0": "c4a2cd9", "0.2.0": "6c465ec", "0.3.0": "023310f", "0.4.0": "33dcc94a", "0.5.0": "aec143e7",
           "0.6.0": "21f40c7e", "0.7.0": "ca1733ee", "0.8.0": "02a989f7", "0.9.0": "ab97d9bc", "0.10.0": "dd5e4fee",
           "0.11.0": "15b2fbf5", "0.12.0": "9f42145f"}
PREVIOUS = "0.12.0"
IN_SOAK = "needs a build of a release before the previous one"
GIT = ["git", "-c", "safe.directory=*", "-C", ROOT]


class Unavailable(tap.Skip):
    """The release cannot be built here, so a test that needs it is skipped. The text says why."""


def default_cache() -> str:
    """A binary needs the libraries of the system that built it. Root's tests also run it as other users."""
    system = platform.freedesktop_os_release()
    name = "-".join([system["ID"], system.get("VERSION_CODENAME", system.get("VERSION_ID", "")), platform.machine()])
    top = "/var/cache" if os.geteuid() == 0 else os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(top, "keelfs-releases", name)


def compile_commit(commit: str, place: str, binary: str, optimization: int, lto: bool) -> None:
    for program in ("git", "tar", "meson", "ninja", "cc"):
        if shutil.which(program) is None:
            raise Unavailable("%s is not installed" % program)
    if subprocess.run([*GIT, "cat-file", "-e", commit + "^{commit}"], stderr=subprocess.DEVNULL).returncode != 0:
        raise Unavailable("commit %s is not in the history here (a source archive or a shallow clone?)" % commit)
    source, out, archive = (os.path.join(place, name) for name in ("source", "build", "source.tar"))
    shutil.rmtree(place, ignore_errors=True)
    os.makedirs(source)
    subprocess.run([*GIT, "archive", "-o", archive, commit], check=True)
    subprocess.run(["tar", "-xf", archive, "-C", source], check=True)
    for folder in ("tests", "bench"):  # only the program is needed
        with open(os.path.join(source, folder, "meson.build"), "w"):
            pass
    # These releases rely on {0} clearing a whole union, which later compilers do only on request.
    flag = "-fzero-init-padding-bits=all"
    has_flag = subprocess.run(["cc", flag, "-E", "-xc", os.devnull], capture_output=True).returncode == 0
    for command in (["meson", "setup", "--buildtype=plain", "-Dc_args=" + flag * has_flag, "-Doptimization=%d" % optimization,
                     "-Dwerror=false", "-Db_lto=%s" % str(lto).lower(), out, source],
                    ["ninja", "-C", out, "-j%d" % len(os.sched_getaffinity(0)), "cmd/keelfs"]):
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        if done.returncode != 0:
            raise RuntimeError("%s failed:\n%s" % (" ".join(command), done.stdout[-4000:]))
    os.rename(os.path.join(out, "cmd", "keelfs"), binary)
    shutil.rmtree(source)
    shutil.rmtree(out)
    os.remove(archive)


def build(version: str = PREVIOUS, optimization: int = 0, lto: bool = False, cache: str | None = None) -> str:
    """Returns the path of that release's binary, and builds it if it is missing."""
    commit = COMMITS[version]
    place = os.path.join(os.path.abspath(cache or default_cache()), commit + ("-O%d" % optimization if optimization else ""))
    place += "-lto" if lto else ""
    binary = os.path.join(place, "keelfs")
    os.makedirs(os.path.dirname(place), exist_ok=True)
    with open(place + ".lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # several tests may ask at once
        if not os.path.exists(binary):
            compile_commit(commit, place, binary, optimization, lto)
    return binary
