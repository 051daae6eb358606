#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "guarantees" tier=ci seconds=30 kind=tree args="{build}"
"""Every promise of docs/internals/GUARANTEES.md has a test that `./dev test --all` runs, and tests/guarantees.txt,
which names them, has no other promises."""

import glob
import importlib
import json
import os
import re
import subprocess
import sys

from harness import tap

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.join(HERE, os.pardir, os.pardir)
PAGE = os.path.join(ROOT, "docs", "internals", "GUARANTEES.md")
TABLE = os.path.join(ROOT, "tests", "guarantees.txt")


def tests_here():
    """name of the file -> name of the test -> the test"""
    found, wanted = {}, {test.partition(": ")[0] for _, test in named()}
    for path in sorted(glob.glob(os.path.join(HERE, "*", "**", "*_test.py"), recursive=True)):
        folder, file = os.path.split(path)
        if file[:-len("_test.py")] not in wanted:
            continue  # it may need gRPC
        tap.TESTS.clear()
        sys.path.insert(0, folder)
        importlib.import_module(file[:-3])
        found[file[:-len("_test.py")]] = {t.name: t for t in tap.TESTS}
    tap.TESTS.clear()
    return found


def promises():
    """The numbers on the page, in order."""
    with open(PAGE) as f:
        return re.findall(r"^- \*\*(\w+)\*\* ", f.read(), re.M)


def named():
    """(promise, test) of each line."""
    with open(TABLE) as f:
        return [tuple(line.rstrip("\n").split(" ", 1)) for line in f if line.strip() and line[0] != "#"]


def exists(test, found):
    file, colon, name = test.partition(": ")
    return name in found.get(file, ()) if colon else os.path.isfile(os.path.join(ROOT, file))


def scripts_of_the_test_command(build):
    """Paths of the scripts that run outside the soak, on members' own mounts."""
    tests = json.loads(subprocess.run(["meson", "introspect", "--tests", build], check=True, stdout=subprocess.PIPE).stdout)
    return {os.path.realpath(word) for t in tests for word in t["cmd"]
            if "keelfs:soak" not in t["suite"] and "--store" not in t["cmd"]}


def runs_by_default(test, found, scripts):
    file, colon, name = test.partition(": ")
    if colon:
        path, = glob.glob(os.path.join(HERE, "*", "**", file + "_test.py"), recursive=True)
        return not found[file][name].soak and os.path.realpath(path) in scripts
    return file.endswith(".c") or os.path.realpath(os.path.join(ROOT, file)) in scripts


def main():
    found, page, table = tests_here(), promises(), named()
    held = {promise for promise, _ in table}
    scripts = scripts_of_the_test_command(sys.argv[1] if len(sys.argv) > 1 else os.path.join(ROOT, "build"))
    tested = {promise for promise, test in table if exists(test, found) and runs_by_default(test, found, scripts)}
    checks = (
        ("every test named in guarantees.txt exists",
         ["%s %s" % line for line in table if not exists(line[1], found)]),
        ("every promise has a test outside the soak",
         ["%s is promised, and guarantees.txt has no such test for it" % p for p in page if p not in tested]),
        ("every promise of guarantees.txt is on the page, once",
         sorted("%s is %d times on the page" % (p, page.count(p)) for p in held | set(page) if page.count(p) != 1)),
    )
    print("TAP version 13\n1..%d" % len(checks))
    failed = not table
    for number, (name, lines) in enumerate(checks, 1):
        print("%s %d - %s" % ("not ok" if lines else "ok", number, name))
        for line in lines:
            print("# " + line)
        failed = failed or bool(lines)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
