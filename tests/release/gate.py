#!/usr/bin/env python3
"""Runs the checks for a release, and then builds its files. Programs that have passed on this commit are not repeated."""

import argparse
import dataclasses
import fcntl
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import time

sys.path.insert(1, os.path.join(os.path.dirname(os.path.abspath(__file__)), os.pardir, "runner"))

import jobs  # noqa: E402
import parts  # noqa: E402
import report  # noqa: E402

RESULTS = pathlib.Path("build-release")
FIRST, LAST = "run", "files"
# A part has the first of these states that one of its programs has.
STATES = FAILED, SKIPPED, DUE, PASSED = "FAILED", "skipped", "not run", "passed"


def git(*words):
    return subprocess.check_output(["git", "--no-optional-locks", "-c", "safe.directory=*", *words])


def revision():
    """The commit, followed by a hash of any uncommitted changes."""
    changes = git("diff", "--binary", "HEAD")
    return git("rev-parse", "HEAD").decode()[:12] + ("+" + hashlib.sha256(changes).hexdigest()[:8] if changes else "")


def state_of(entry):
    count = report.read_entry(entry)
    is_whole = count.passed and all(report.EXPECTED_SKIP.search(reason) for _, reason in count.skipped)
    return FAILED if count.failed else PASSED if is_whole else SKIPPED


class Results:
    """Every run of every program on one revision."""

    def __init__(self, name):
        self.name = name

    def path(self, job):
        return RESULTS / self.name / "runs" / (job.name + ".json")

    def runs(self, job):
        return json.loads(self.path(job).read_text()) if self.path(job).exists() else []

    def add(self, job, entry):
        draft = self.path(job).with_suffix(".new")
        draft.parent.mkdir(parents=True, exist_ok=True)
        draft.write_text(json.dumps([*self.runs(job), entry]))
        draft.rename(self.path(job))

    def state(self, job):
        runs = self.runs(job)
        return state_of(runs[-1]) if runs else DUE

    def has_crashed(self, job):
        """Such a program is not run again, so only another commit can pass."""
        return any(map(report.has_crashed, self.runs(job)))

    def summary(self, part):
        if not part:
            return "runs only if it is named"
        states = [self.state(job) for job in part]
        entries = [entry for job in part for entry in self.runs(job)]
        return "%-8s %3d of %3d programs passed; together %5.1f min, %5.1f min of CPU" % (
            min(states, key=STATES.index), states.count(PASSED), len(part),
            sum(entry["seconds"] for entry in entries) / 60, sum(entry["cpu"] for entry in entries) / 60)


def carry_out(results, due):
    """Runs the jobs, each after its build. If a build fails or is skipped, so are its jobs."""
    began, has_room, unbuilt = time.monotonic(), jobs.SpareCpu(), set()
    builds = {job.after.name: job.after for job in due if job.after}

    def ended(job, entry):
        if revision() != results.name:
            sys.exit("release: the sources have changed during the run; start it again")
        state = state_of(entry)
        print("%5.0f s  %-7s %s (%.0f s)" % (time.monotonic() - began, state, job.name, entry["seconds"]), flush=True)
        if job.name not in builds:
            results.add(job, {**entry, "seed": job.env.get("SEED", "none")})
        elif state != PASSED:
            dependents = [other for other in due if other.after is job]
            for other in dependents:
                unbuilt.add(other.name)
                results.add(other, entry)

    def may_start(job, running):
        return job.name not in unbuilt and has_room(job, running)

    jobs.run([*builds.values(), *sorted(due, key=lambda job: job.alone)], ended, may_start)


def show(results, plan, chosen):
    entries = {entry["name"]: entry for job in chosen for entry in results.runs(job)[-1:]}
    if entries:
        report.summarize(list(entries.values()))
    earlier = [Results(commit[:12]) for commit in git("rev-list", "-100", "HEAD").decode().split()
               if commit[:12] != results.name and (RESULTS / commit[:12]).exists()]
    print("\nrelease checks of %s:" % results.name)
    for name, part in plan.items():
        print("  %-11s %s" % (name, results.summary(part)))
        for job in part:
            if results.state(job) == PASSED and FAILED in map(state_of, results.runs(job)):
                print("    FLAKY %s: it failed before; see %s" % (job.name, results.path(job)))
        if DUE in map(results.state, part):
            for other in [other for other in earlier if all(map(other.runs, part))][:1]:
                print("    on %s, which does not count: %s" % (other.name, " ".join(other.summary(part).split())))


def main(checks=parts.checks, files=parts.files):
    results = Results(revision())
    output = RESULTS / results.name / LAST
    plan = {**checks(), LAST: [files(str(output))]}
    plan = {name: [dataclasses.replace(job, name="%s/%s" % (name, job.name)) for job in part] for name, part in plan.items()}
    parser = argparse.ArgumentParser(prog="./dev release", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help="run all programs of these parts only: " + ", ".join(plan))
    parser.add_argument("--only", action="append", metavar="NAME", help="run only the programs whose name contains NAME")
    parser.add_argument("--status", action="store_true", help="run nothing, and show the results of this commit")
    options = parser.parse_intermixed_args()
    if not set(options.parts) <= set(plan):
        parser.error("the parts are " + ", ".join(plan))
    plan = {name: [job for job in part if name in options.parts or options.only or not job.optional or results.runs(job)]
            for name, part in plan.items()}
    chosen = [job for name in dict.fromkeys(options.parts or plan) for job in plan[name]
              if any(word in job.name for word in options.only or [""]) and (options.parts or options.only or not job.optional)]
    if not chosen:
        parser.error("no program has such a name")

    def missing():
        return [name for name, part in plan.items()
                if any(results.has_crashed(job) if job.optional else results.state(job) != PASSED for job in part)]

    if not options.status:
        RESULTS.mkdir(exist_ok=True)
        lock = open(RESULTS / "lock", "w")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit("release: another run is in progress in this checkout")
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.default_int_handler)
        due = [job for job in chosen if results.state(job) != PASSED and not results.has_crashed(job)]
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
    obstacles = missing() + ["uncommitted changes"] * ("+" in results.name)
    print("not ready for a release: " + ", ".join(obstacles) if obstacles else "ready for a release: %s" % output)
    if options.parts or options.only:
        return int(set(map(results.state, chosen)) != {PASSED})
    return int(bool(obstacles))


if __name__ == "__main__":
    sys.exit(main())
