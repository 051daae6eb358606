#!/usr/bin/env python3
"""lint.py ROOT BUILD: clang-tidy, flake8 and mypy on every file added since release 0.1.0,
and no merge-conflict markers in any file.

The files of that release are exempt, wherever they have been moved since. clang-tidy takes minutes, so it leaves
out the files that are as they were in the last release, unless KEELFS_LINT is "all". With "deep", its analyzer also
runs at its default depth, which takes more than a quarter of an hour. With "markers", no linter runs."""

import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import tidy

FIRST_RELEASE = "c4a2cd9"
LAST_RELEASE = "9f42145f"
SCOPE = os.environ.get("KEELFS_LINT", "changed")
DEPTH = [] if SCOPE == "deep" else [
    "--extra-arg=" + argument for argument in ("-Xclang", "-analyzer-config", "-Xclang", "max-nodes=5000")]
# Huge pages and a larger cache of freed blocks save clang-tidy page faults and time in malloc().
FAST_MALLOC = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1:glibc.malloc.top_pad=16777216:glibc.malloc.tcache_count=1000"}
CONFLICT_MARKER = re.compile(rb"^(?:(?:<{7}|>{7}|\|{7})(?: .*)?|={7})\r?$", re.M)


def git(root: str, *arguments: str) -> list[str]:
    """The fields of a command's output; the command must have -z."""
    done = subprocess.run(["git", "-c", "safe.directory=*", "-C", root, *arguments],
                          stdout=subprocess.PIPE, text=True, check=True)
    return [field for field in done.stdout.split("\0") if field]


def need_history(root: str, release: str) -> None:
    """Skips the whole program unless the history says which files are new."""
    probe = ["git", "-c", "safe.directory=*", "-C", root, "merge-base", "--is-ancestor", release, "HEAD"]
    if not (shutil.which("git") and os.path.exists(root + "/.git")) or subprocess.call(probe, stderr=subprocess.DEVNULL):
        print("1..0 # SKIP commit %s is not in the history here (a source archive or a shallow clone?)" % release)
        sys.exit(0)


def all_files(root: str) -> list[str]:
    listed = git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return sorted(path for path in set(listed) if os.path.isfile(os.path.join(root, path)))


def exempt_files(root: str, release: str) -> set[str]:
    """Moves are followed commit by commit: across many commits a file changes too much for git to recognize it."""
    exempt = set(git(root, "ls-tree", "-z", "-r", "--name-only", release))
    renames = ["-z", "--name-status", "--find-renames", "-l0", "--diff-filter=R"]
    moves = git(root, "log", "--reverse", "--topo-order", "--format=", *renames, release + "..HEAD")
    moves += git(root, "diff", *renames, "HEAD")
    for source, target in zip(moves[1::3], moves[2::3]):
        if source in exempt:
            exempt.remove(source)
            exempt.add(target)
    return exempt


def unchanged_c_files(root: str, release: str) -> set[str]:
    changed = set(git(root, "diff", "-z", "--name-only", release))
    if SCOPE != "changed" or any(path.endswith(".clang-tidy") for path in changed):
        return set()
    return {path for path in git(root, "ls-tree", "-z", "-r", "--name-only", release) if path.endswith((".c", ".h"))} - changed


def content(root: str, path: str) -> bytes:
    with open(os.path.join(root, path), "rb") as file:
        return file.read()


def is_python(root: str, path: str) -> bool:
    return path.endswith(".py") or re.match(rb"#!.*python", content(root, path)) is not None


def conflict_markers(root: str, files: list[str]) -> list[str]:
    found = []
    for path in files:
        text = content(root, path)
        if b"\0" not in text:
            found += ["%s:%d" % (path, text.count(b"\n", 0, m.start()) + 1) for m in CONFLICT_MARKER.finditer(text)]
    return found


def problems(root: str, *command: str) -> list[str]:
    """The lines of a tool's output that name a place in a file."""
    done = subprocess.run(command, cwd=root, env={**FAST_MALLOC, **os.environ},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    found = [line.replace(root + "/", "") for line in done.stdout.splitlines()
             if re.match(r"\S+:\d+:(\d+:)? (?!note)", line)]
    return found or ((done.stdout.splitlines() or ["%s failed" % command[0]]) if done.returncode != 0 else [])


def tool_calls(root: str, build: str, files: list[str]) -> dict[str, list[list[str]]]:
    python = [f for f in files if is_python(root, f)]
    sources = [f for f in files if f.endswith(".c")]
    included = {os.path.basename(name.decode()) for f in sources for name in re.findall(rb'#include "(.*)"', content(root, f))}
    sources += [f for f in files if f.endswith(".h") and os.path.basename(f) not in included]
    headers = "(^|/)(%s)$" % "|".join(re.escape(f) for f in files if f.endswith(".h"))
    return {
        "clang-tidy-22": [["-p", build, "--quiet", *DEPTH, "--header-filter=" + headers, f] for f in sources],
        "flake8": [[*python]] if python else [],
        # One by one, since scripts in different folders may have one name.
        "mypy": [["--cache-dir", build + "/mypy-cache", f] for f in python if not f.startswith("tests/")],
    }


def main() -> None:
    root, build = map(os.path.abspath, sys.argv[1:3])
    first, last = sys.argv[3:] or (FIRST_RELEASE, LAST_RELEASE)
    need_history(root, first)
    tap = tidy.Tap()
    files = all_files(root)
    tap.rule("no file has a merge-conflict marker", conflict_markers(root, files))
    if SCOPE == "markers":
        tap.end()
    new = sorted(set(files) - exempt_files(root, first) - unchanged_c_files(root, last))
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        for tool, calls in tool_calls(root, build, new).items():
            name = "%s finds nothing in new files" % tool
            if shutil.which(tool) is None:
                tap.skip(name, "%s is not installed" % tool)
            else:
                outputs = pool.map(lambda call: problems(root, tool, *call), calls)
                tap.rule(name, sorted({line for lines in outputs for line in lines}))
    tap.end()


if __name__ == "__main__":
    main()
