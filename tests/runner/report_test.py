#!/usr/bin/env python3
# test: "runner report" tier=ci seconds=30 kind=tree
"""report.py: a failure that is not counted is worse than none found.
Each row is one run of a program, and the last line wanted."""

import contextlib
import io
import sys

import report

ROWS = [
    ("all pass", "OK", 0, "1..2\nok 1 - a\nok 2 - b\n", "2 passed, 0 failed"),
    ("one fails", "FAIL", 1, "1..2\nok 1 - a\nnot ok 2 - b\n", "1 passed, 1 failed"),
    ("a program that fails is not counted beside its failures", "ERROR", 1,
     "1..2\nok 1 - a\nnot ok 2 - b\n", "1 passed, 1 failed"),
    ("a crash after some tests", "ERROR", -11, "1..3\nok 1 - a\n", "1 passed, 1 failed"),
    ("a crash before any", "ERROR", -6, "", "0 passed, 1 failed"),
    ("a crash at the end", "ERROR", -6, "1..1\nok 1 - a\n", "1 passed, 1 failed"),
    ("sanitizers find a leak at exit", "ERROR", 23, "1..1\nok 1 - a\n", "1 passed, 1 failed"),
    ("a time-out", "TIMEOUT", -15, "1..2\nok 1 - a\n", "1 passed, 1 failed"),
    ("a time-out after the last", "TIMEOUT", -15, "1..1\nok 1 - a\n", "1 passed, 1 failed"),
    ("no plan", "OK", 0, "ok 1 - a\n", "1 passed, 1 failed"),
    ("the plan at the end", "OK", 0, "ok 1 - a\nok 2 - b\n1..2\n", "2 passed, 0 failed"),
    ("fewer than planned", "OK", 0, "1..3\nok 1\nok 2\n", "2 passed, 1 failed"),
    ("more than planned", "OK", 0, "1..1\nok 1\nok 2\n", "2 passed, 1 failed"),
    ("an abort repeats its line", "ERROR", -6, "1..2\nok 1 - a\nnot ok 2 - b\nnot ok 2 - b\n",
     "1 passed, 1 failed"),
    ("bail out", "ERROR", 1, "1..2\nok 1\nBail out! no disk\n", "1 passed, 1 failed"),
    ("skipped with a reason", "OK", 0, "1..2\nok 1 - a # SKIP no fuse\nok 2 - b\n",
     "1 passed, 0 failed, 1 skipped"),
    ("skipped as cmocka writes it", "FAIL", 0,
     "1..2\n# skip: no fuse\nnot ok 1 # SKIP a.b\nok 2 - a.c\n", "1 passed, 0 failed, 1 skipped"),
    ("skipped as a whole", "SKIP", 0, "1..0 # SKIP no fuse\n", "0 passed, 0 failed, 1 skipped"),
    ("no TAP, good", "OK", 0, "hello\n", "1 passed, 0 failed"),
    ("no TAP, bad", "FAIL", 1, "hello\n", "0 passed, 1 failed"),
    ("words that look like results", "OK", 0, "1..1\nokay then\n# not ok\nok 1 - a\n",
     "1 passed, 0 failed"),
]


# The first run, the second, the last line, and whether a test is listed as flaky.
ONE_FAILS = ("FAIL", 1, "1..2\nok 1 - a\nnot ok 2 - b\n")
SECOND_RUNS = [
    ("passes alone", ONE_FAILS, ("OK", 0, "1..2\nok 1 - a\nok 2 - b\n"), "2 passed, 0 failed, 1 flaky", True),
    ("fails again", ONE_FAILS, ("FAIL", 1, "1..1\nnot ok 1 - b\n"), "1 passed, 1 failed", False),
    ("is skipped the second time", ONE_FAILS, ("OK", 0, "1..1\nok 1 - b # SKIP no fuse\n"), "1 passed, 1 failed", False),
    ("does not run the second time", ONE_FAILS, ("OK", 0, "1..0\n"), "1 passed, 1 failed", False),
    ("passes, but then its program crashes", ONE_FAILS, ("FAIL", -6, "1..1\nok 1 - b\n"), "1 passed, 1 failed", False),
    ("one of two passes alone", ("FAIL", 1, "1..2\nnot ok 1 - a\nnot ok 2 - b\n"),
     ("FAIL", 1, "1..2\nok 1 - a\nnot ok 2 - b\n"), "0 passed, 2 failed", False),
    ("another test fails instead", ONE_FAILS, ("FAIL", 1, "1..2\nnot ok 1 - a\nok 2 - b\n"), "1 passed, 1 failed", False),
    ("fails before a crash, and is skipped the second time", ("FAIL", -6, "1..3\nok 1 - a\nnot ok 2 - b\n"),
     ("OK", 0, "1..3\nok 1 - a\nok 2 - b # SKIP no fuse\nok 3 - c\n"), "1 passed, 2 failed", False),
    ("a program that timed out passes", ("TIMEOUT", -2, "1..2\nok 1 - a\n"),
     ("OK", 0, "1..2\nok 1 - a\nok 2 - b\n"), "2 passed, 0 failed, 1 flaky", True),
    ("a program that timed out is skipped", ("TIMEOUT", -2, "1..2\nok 1 - a\n"),
     ("OK", 0, "1..0 # SKIP no fuse\n"), "1 passed, 1 failed", False),
]


def summarize(entries, **more):
    with contextlib.redirect_stdout(io.StringIO()) as output:
        status = report.summarize(entries, **more)
    return status, output.getvalue()


def entry(result, code, text):
    return {"name": "x", "result": result, "returncode": code, "stdout": text, "stderr": ""}


def main():
    checks = []
    for name, result, code, text, wanted in ROWS:
        status, output = summarize([entry(result, code, text)])
        # Nothing but skips is nothing: that is a failure too.
        bad = ", 0 failed" not in wanted or wanted.startswith("0 passed")
        right = output.splitlines()[-1] == wanted and status == (1 if bad else 0)
        checks.append((name, right, output))
    status, output = summarize([])
    checks.append(("nothing at all fails", status == 1 and output.endswith("0 passed, 0 failed\n"), output))
    for name, first, second, wanted, flaky in SECOND_RUNS:
        status, output = summarize([{**entry(*first), "again": entry(*second)}])
        right = output.splitlines()[-1] == wanted and status == (0 if ", 0 failed" in wanted else 1)
        checks.append(("second run: " + name, right and ("FLAKY x" in output) == flaky and first[2] in output, output))
    status, output = summarize([entry("OK", 0, "1..1\n# skip: the reason\nnot ok 1 # SKIP a.b\n")])
    checks.append(("the reason is printed", "x: a.b (the reason)" in output, output))
    status, output = summarize([entry("FAIL", 1, "1..2\nnot ok 1 - a\n# no disk\nok 2 - b\n# took 9 s\n")])
    checks.append(("the end says why", output.endswith("FAILED x: a\n    no disk\n1 passed, 1 failed\n"), output))
    status, output = summarize([entry("OK", 0, "1..0 # SKIP /dev/fuse cannot be opened: No such device\n")] * 3)
    checks.append(("one line says that no mount was tested", output.count("/dev/fuse") == output.count("no mount") == 1, output))
    status, output = summarize([entry("OK", 0, "1..3\nok 1\nok 2 - a # SKIP no git\nok 3 - b # SKIP etcd does not keep it\n")],
                               strict=True)
    checks.append(("unexpected skips fail", status == 1 and output.endswith("no git\n1 passed, 1 failed, 1 skipped\n"), output))
    print("1..%d" % len(checks))
    for number, (name, right, output) in enumerate(checks, 1):
        print("%s %d - %s" % ("ok" if right else "not ok", number, name))
        if not right:
            print("".join("# %s\n" % line for line in output.splitlines()), end="")
    return 0 if all(right for _, right, _ in checks) else 1


if __name__ == "__main__":
    sys.exit(main())
