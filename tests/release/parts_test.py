#!/usr/bin/env python3
"""parts_test.py BUILD: the lists of parts.py and the known failures agree with the tests and the manual."""

import os
import pathlib
import sys

sys.path[1:1] = [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("runner", "tidy")]

import known  # noqa: E402
import mentions  # noqa: E402
import parts  # noqa: E402
import tidy  # noqa: E402


def unchecked_bounds(required):
    """A test program counts only if it runs itself, and another module if such a program imports it."""
    commands = [word for job in required if job.env.get("KEELFS_SOAK") == "timing" for word in job.command]
    timed = {pathlib.Path(word).resolve() for word in commands}
    timed |= {path for path in mentions.sources(commands) if not path.stem.endswith("_test")}
    return ["%s: add its program to TIMING, or use expect_rate if the manual has no such bound" % path
            for path in mentions.FILES
            if path.resolve() not in timed and path.parent.name != "release" and "expect_timely(" in path.read_text()]


def wrong_entries(names):
    try:
        return ["[%s] names no program" % entry.name for entry in known.read() if not any(map(entry.concerns, names))]
    except ValueError as error:
        return [str(error)]


def main():
    build = os.path.abspath(sys.argv[1])
    os.chdir(parts.TOP)
    planned = [job for part in parts.checks(lambda _: build).values() for job in part]
    names = {step.name for job in [*planned, parts.files("")] for step in (job, job.after) if step}
    tap = tidy.Tap()
    tap.rule("a release applies every check of a time bound", unchecked_bounds(job for job in planned if not job.optional))
    tap.rule("each known failure names a program, and its quotes exist", wrong_entries(names))
    tap.rule("the listed programs exist", sorted({*parts.OFTEN_FAILING, *parts.ALONE, *parts.CONTAINED.values()} - names))
    tap.end()


if __name__ == "__main__":
    main()
