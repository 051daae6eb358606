"""Counts what the test programs printed: every TAP line is one test.

summarize() prints the output of what failed or was flaky, the reasons for skips, the
failures once more in short, and as its last line "N passed, N failed", with ", N skipped"
and ", N flaky" when there are any."""

import collections
import re

import crashes

LINE = re.compile(r"(not )?ok\b *(\d+)? *(?:- *)?(.*?)(?: *# *(skip|todo)\b[: ]*(.*))?$", re.I)
PLAN = re.compile(r"1\.\.(\d+)(?: *# *skip\S*[: ]*(.*))?$", re.I)
LATE = re.compile(r"^# LATE: (.*)", re.M)  # from tap.expect_timely()
REASON = re.compile(r"# *skip: *(.*)$", re.I)

# CI and a release accept these reasons. sshd and Postfix are installed only on the Debian machines.
EXPECTED_SKIP = re.compile(r"with AddressSanitizer$|^this service is only shared"
                           r"|^ETCD3_SOURCES |^(sshd|postmap, postconf) is not installed"
                           r"|^etcd does not keep it"
                           r"|^the published raft scripts are not here")
# CI also accepts these. For a release, the program must run again.
SKIP_UNDER_LOAD = re.compile(r"^the holder did not come to renew in time|^the machine is too busy")
NO_FUSE = "/dev/fuse cannot be opened"

# This much of a failed test's output is repeated at the end.
WHY_LINES, WHY_CHARACTERS = 6, 200

# The field "test" is the name on its TAP line, or None if the program failed as a whole.
Failure = collections.namedtuple("Failure", "title why test", defaults=[None])


class Count:
    def __init__(self):
        self.passed = 0
        self.failed = []   # of Failure
        self.flaky = []    # of Failure: they passed in the second run, and are counted as passed
        self.skipped = []  # (name, why)


def read_tap(name, text):
    """Parses one TAP stream. Returns a Count and the plan, or None for a missing plan."""
    count = Count()
    plan = None
    reason = ""
    failed_numbers = set()  # cmocka repeats the line of a test that aborts
    blamed = None           # the failure that the following comments belong to
    for line in text.splitlines():
        found = REASON.match(line)
        if found:
            reason = found.group(1)
            continue
        if line.startswith("#") and blamed is not None and len(blamed) < WHY_LINES:
            blamed.append(line[1:].strip()[:WHY_CHARACTERS])
            continue
        found = PLAN.match(line)
        if found:
            plan = int(found.group(1))
            if plan == 0:
                count.skipped.append((name, found.group(2) or reason or "no reason given"))
            continue
        if line.startswith("Bail out!"):
            count.failed.append(Failure(name, [line]))
            continue
        found = LINE.match(line)
        if not found:
            continue
        blamed = None
        bad, number, test, directive, why = found.groups()
        title = "%s: %s" % (name, test or number or "?")
        if directive and directive.lower() == "skip":
            # cmocka writes "not ok 3 # SKIP name", with the reason before it.
            if title.endswith(": " + (number or "?")) and why:
                title, why = "%s: %s" % (name, why), reason
            count.skipped.append((title, why or reason or "no reason given"))
        elif bad and not directive:
            if number is None or number not in failed_numbers:
                blamed = []
                count.failed.append(Failure(title, blamed, test or None))
            failed_numbers.add(number)
        else:
            count.passed += 1
        reason = ""
    return count, plan


def ran(count):
    return count.passed + len(count.failed) + len(count.skipped)


def read_entry(entry):
    """Counts the results of one run of one program."""
    name, text = entry["name"], entry["stdout"]
    count, plan = read_tap(name, text)
    problem = None
    if entry["result"] == "TIMEOUT":
        problem = "it did not finish in time"
    elif not re.search(r"^(1\.\.\d|(not )?ok\b)", text, re.M):  # no TAP: the exit status is all there is
        count = Count()
        count.passed = int(entry["returncode"] == 0)
    elif plan is None:
        problem = "it printed no plan"
    elif plan > 0 and plan != ran(count):
        problem = "it planned %d tests and ran %d" % (plan, ran(count))
    if problem is None and entry["returncode"] != 0 and not count.failed:
        problem = "its exit status is %d" % entry["returncode"]
    if problem is not None:
        count.failed.append(Failure(name, [problem]))
    if entry.get("reports"):
        why = sorted(set(re.findall(r"^(?:SUMMARY: |.*runtime error: ).*", entry["reports"], re.M)))
        count.failed.append(Failure(name + ": a sanitizer's report", why[:WHY_LINES]))
    if entry.get("crashes"):
        count.failed.append(Failure(name + ": keelfs crashed", entry["crashes"][:WHY_LINES]))
    return count


def has_crashed(entry):
    """No load excuses this, so no second run can. Tests in C contain the product's code, and cmocka catches signals."""
    return bool(entry.get("crashes") or entry.get("reports") or "Test failed with exception" in entry["stdout"]
                or {-entry["returncode"], entry["returncode"] - 128} & crashes.SIGNALS)


def read_both_runs(entry):
    """A failure is flaky only if the second run has no failure and shows that very test to pass."""
    first = read_entry(entry)
    if "again" not in entry:
        return first
    second = read_entry({**entry["again"], "name": entry["name"]})
    passes = {m.group(3) for m in map(LINE.match, entry["again"]["stdout"].splitlines())
              if m and not m.group(1) and not m.group(4)}
    if has_crashed(entry["again"]):
        return second
    if second.failed or second.passed == 0 or any(f.test not in passes for f in first.failed if f.test is not None):
        return first
    second.flaky = first.failed
    return second


def show_output(entry):
    print("\n==== %s%s ====" % (entry["name"], " (SEED=%s)" % entry["seed"] if "seed" in entry else ""))
    for stream in ("stdout", "stderr", "reports"):
        lines = entry.get(stream, "").rstrip().splitlines()
        if len(lines) > 400:
            lines = lines[:200] + ["... %d lines ..." % (len(lines) - 400)] + lines[-200:]
        if lines:
            print("\n".join(lines))


def show_skips(skipped):
    others = ["  %s (%s)" % (title, why) for title, why in skipped if not why.startswith(NO_FUSE)]
    if others:
        print("\nskipped:", *others, sep="\n")
    if len(others) < len(skipped):
        print("\nno mount was tested: %s, so %d programs or tests were skipped" % (NO_FUSE, len(skipped) - len(others)))


def summarize(entries, strict=False, remark=None):
    """Returns the exit status: 1 if something failed or nothing ran. With strict, an unexpected skip is a failure."""
    total = Count()
    for entry in entries:
        count = read_both_runs(entry)
        total.passed += count.passed
        total.failed += count.failed
        total.flaky += count.flaky
        for title, why in count.skipped:
            if strict and not (EXPECTED_SKIP.search(why) or SKIP_UNDER_LOAD.search(why)):
                total.failed.append(Failure(title, ["unexpected skip: " + why]))
            else:
                total.skipped.append((title, why))
        if count.failed or count.flaky:
            show_output(entry)
        if count.failed and "again" in entry:
            show_output(entry["again"])
    show_skips(total.skipped)
    if remark:
        print("\n" + remark)
    for entry in entries:
        for text in LATE.findall(entry["stdout"]):
            print("LATE %s: %s" % (entry["name"], text[:WHY_CHARACTERS]))
    for label, failures in (("FLAKY", total.flaky), ("FAILED", total.failed)):
        if failures:
            print()
        for failure in failures:
            print("%s %s%s" % (label, failure.title, "".join("\n    " + line for line in failure.why)))
    nothing = total.passed == 0 and not total.failed
    if nothing:
        print("nothing ran")
    line = "%d passed, %d failed" % (total.passed, len(total.failed))
    if total.skipped:
        line += ", %d skipped" % len(total.skipped)
    if total.flaky:
        line += ", %d flaky" % len(total.flaky)
    print(line)
    return 1 if total.failed or nothing else 0
