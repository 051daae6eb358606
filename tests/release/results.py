"""Keeps every run of every program with the key of its inputs, and judges them."""

import json
import pathlib

import known
import report

FOLDER = pathlib.Path("build-release")
# A part has the first of these states that one of its programs has.
STATES = FAILED, SKIPPED, DUE, PASSED = "FAILED", "skipped", "not run", "passed"


def state_of(run):
    count = report.read_entry(run)
    is_whole = count.passed and all(report.EXPECTED_SKIP.search(reason) for _, reason in count.skipped)
    return FAILED if count.failed else PASSED if is_whole else SKIPPED


class Results:
    def __init__(self, revision, tree, entries, all_jobs):
        self.revision, self.entries = revision, entries
        self.keys = {job.name: tree.keys(job) for job in all_jobs}
        self.history = {job.name: json.loads(self.path(job).read_text()) if self.path(job).exists() else []
                        for job in all_jobs}

    @staticmethod
    def path(job):
        return FOLDER / "runs" / (job.name + ".json")

    def add(self, job, run):
        self.history[job.name].append(
            {**run, "seed": job.env.get("SEED", "none"), "revision": self.revision, **self.keys[job.name]})
        draft = self.path(job).with_suffix(".new")
        draft.parent.mkdir(parents=True, exist_ok=True)
        draft.write_text(json.dumps(self.history[job.name]))
        draft.rename(self.path(job))

    def runs(self, job):
        """Returns the runs with the current inputs."""
        return [run for run in self.history[job.name] if run["inputs"] == self.keys[job.name]["inputs"]]

    def has_current_code(self, job, run):
        return run["code"] == self.keys[job.name]["code"]

    def failed_runs(self, job):
        """Returns the failed runs with any inputs."""
        return [run for run in self.history[job.name] if state_of(run) == FAILED]

    def failures(self, job):
        """Returns each failure with the current code, and the known failure that it is, or None.
        A changed page clears none, because describing a bug does not fix it."""
        runs = [run for run in self.history[job.name] if self.has_current_code(job, run)]
        return [pair for run in runs for pair in known.explain(self.entries, run)]

    def is_unexplained(self, job):
        """Whether it or its build has a failure that no repeat can clear."""
        return any(entry is None for step in filter(None, (job, job.after)) for _, entry in self.failures(step))

    def state(self, job):
        if self.is_unexplained(job):
            return FAILED
        if job.after and self.state(job.after) in (FAILED, SKIPPED):
            return self.state(job.after)
        return state_of(self.runs(job)[-1]) if self.runs(job) else DUE

    def summary(self, part):
        if not part:
            return "runs only if it is named"
        states = [self.state(job) for job in part]
        runs = [run for job in part for run in self.runs(job)]
        late = sum(len(report.LATE.findall(run["stdout"])) for job in part for run in self.runs(job)[-1:])
        return "%-8s %3d of %3d programs passed; together %5.1f min, %5.1f min of CPU%s" % (
            min(states, key=STATES.index), states.count(PASSED), len(part),
            sum(run["seconds"] for run in runs) / 60, sum(run["cpu"] for run in runs) / 60,
            "; missed time limits: %d" % late if late else "")
