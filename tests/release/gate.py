#!/usr/bin/env python3
"""Runs the checks for a release, and then builds its files. A result stays valid while its inputs are unchanged."""

import argparse
import dataclasses
import fcntl
import hashlib
import os
import signal
import subprocess
import sys
import time

sys.path.insert(1, os.path.join(os.path.dirname(os.path.abspath(__file__)), os.pardir, "runner"))

import inputs  # noqa: E402
import jobs  # noqa: E402
import known  # noqa: E402
import parts  # noqa: E402
import report  # noqa: E402
from results import DUE, FOLDER, PASSED, Results, state_of  # noqa: E402

FIRST, LAST = "run", "files"


def git(*words):
    return subprocess.check_output(["git", "--no-optional-locks", "-c", "safe.directory=*", *words])


def revision():
    """The commit, followed by a hash of any uncommitted changes."""
    changes = git("diff", "--binary", "HEAD")
    return git("rev-parse", "HEAD").decode()[:12] + ("+" + hashlib.sha256(changes).hexdigest()[:8] if changes else "")


def builds_of(chosen):
    return list({job.after.name: job.after for job in chosen if job.after}.values())


def program_of(job):
    return job.name.partition("/")[2]


def with_full_names(plan):
    """Puts the part before each job's name. A build can fail because of any page or test program."""
    builds = {build.name: dataclasses.replace(build, name="builds/" + build.name, reads=inputs.PAGES + inputs.TEST_PROGRAMS)
              for part in plan.values() for build in builds_of(part)}
    return {name: [dataclasses.replace(job, name="%s/%s" % (name, job.name), after=job.after and builds[job.after.name])
                   for job in part] for name, part in plan.items()}


def carry_out(results, due):
    """Runs the jobs, each after its build has passed. Those that have failed most often in this checkout start first."""
    began, has_room, unbuilt = time.monotonic(), jobs.SpareCpu(), set()

    def ended(job, entry):
        if revision() != results.revision:
            sys.exit("release: the sources have changed during the run; start it again")
        state = state_of(entry)
        print("%5.0f s  %-7s %s (%.0f s)" % (time.monotonic() - began, state, job.name, entry["seconds"]), flush=True)
        results.add(job, entry)
        if state != PASSED:
            unbuilt.update(other.name for other in due if other.after is job)

    def may_start(job, running):
        return job.name not in unbuilt and has_room(job, running)

    due = sorted(due, key=lambda job: (job.alone, -len(results.failed_runs(job))))
    jobs.run(builds_of(due) + due, ended, may_start)


def show_failures(results, planned):
    for entry in results.entries:
        if entry.checker and any(entry.concerns(program_of(job)) and results.runs(job) for job in planned):
            print("allowance [%s]: %s" % (entry.name, entry.cause))
    for job in builds_of(planned) + planned:
        for run in results.failed_runs(job):
            for failure, entry in known.explain(results.entries, run):
                if not entry and not results.has_current_code(job, run):
                    print("note: %s failed on %s; make sure that it was fixed" % (failure.title, run["revision"]))
        for failure, entry in results.failures(job):
            if entry:
                print("known failure [%s] in %s: %s" % (entry.name, failure.title, entry.cause))
            else:
                print("UNEXPLAINED %s; see %s" % (failure.title, results.path(job)), *failure.why, sep="\n    ")
    if any(map(results.is_unexplained, planned)):
        print("A repeat does not clear an unexplained failure. Fix it or, unless it is a crash, add it to %s." % known.PATH)


def show(results, plan, chosen):
    unbuilt = [build for build in builds_of(chosen) if results.state(build) != PASSED]
    runs = [run for job in unbuilt + chosen for run in results.runs(job)[-1:]]
    if runs:
        report.summarize(runs)
    print("\nrelease checks of %s:" % results.revision)
    for name, part in plan.items():
        print("  %-11s %s" % (name, results.summary(part)))
    show_failures(results, sum(plan.values(), []))


def read_results(current, planned):
    try:
        entries = known.read()
    except ValueError as error:
        sys.exit("release: %s: %s" % (known.PATH, error))
    tree = inputs.Tree(os.fsdecode(git("ls-files", "-z")).split("\0"))
    return Results(current, tree, entries, builds_of(planned) + planned)


def main(checks=parts.checks, files=parts.files):
    current = revision()
    output = FOLDER / current / LAST  # in that job's command, so each commit builds its own files
    plan = with_full_names({**checks(), LAST: [files(str(output))]})
    parser = argparse.ArgumentParser(prog="./dev release", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help="run all programs of these parts only: " + ", ".join(plan))
    parser.add_argument("--only", action="append", metavar="NAME", help="run only the programs whose name contains NAME")
    parser.add_argument("--status", action="store_true", help="run nothing, and show the results of this commit")
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(plan):
        parser.error("the parts are " + ", ".join(plan))
    results = read_results(current, sum(plan.values(), []))
    plan = {name: [job for job in part if name in options.parts or options.only or not job.optional or results.state(job) != DUE]
            for name, part in plan.items()}
    chosen = [job for name in dict.fromkeys(options.parts or plan) for job in plan[name]
              if any(word in job.name for word in options.only or [""]) and (options.parts or options.only or not job.optional)]
    if not chosen:
        parser.error("no program has such a name")

    def missing():
        return [name for name, part in plan.items()
                if any(results.is_unexplained(job) if job.optional else results.state(job) != PASSED for job in part)]

    if not options.status:
        FOLDER.mkdir(exist_ok=True)
        lock = open(FOLDER / "lock", "w")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("release: another run is in progress in this checkout")
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.default_int_handler)
        due = [job for job in chosen if results.state(job) != PASSED and (options.only or not results.is_unexplained(job))]
        try:
            carry_out(results, [job for job in due if job in plan[FIRST]])
            carry_out(results, [job for job in due if job not in plan[FIRST] + plan[LAST]])
            if LAST in options.parts or missing() == [LAST]:
                carry_out(results, [job for job in due if job in plan[LAST]])
        except KeyboardInterrupt:
            print("interrupted; the same command resumes")
    show(results, plan, chosen)
    untracked = git("ls-files", "--others", "--exclude-standard", "--directory", "--no-empty-directory")
    for name in untracked.decode(errors="replace").splitlines():
        print("warning: %s is untracked; tests can use it, but the release will lack it" % name)
    obstacles = missing() + ["uncommitted changes"] * ("+" in current)
    print("not ready for a release: " + ", ".join(obstacles) if obstacles else "ready for a release: %s" % output)
    if options.parts or options.only:
        return int(set(map(results.state, chosen)) != {PASSED})
    return int(bool(obstacles))


if __name__ == "__main__":
    sys.exit(main())
