#!/usr/bin/env python3
# test: "release parts" tier=ci seconds=30 kind=tree args="{build}"
"""parts_test.py BUILD: the parts and the known failures agree with the tests and the manual."""

import os
import pathlib
import re
import sys

sys.path[1:1] = [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("runner", "tidy")]

import known  # noqa: E402
import mentions  # noqa: E402
import parts  # noqa: E402
import tidy  # noqa: E402


def unchecked_bounds(planned):
    """A test program counts only if it runs itself, and another module if such a program imports it."""
    commands = [word for job in planned if job.env.get("KEELFS_SOAK") == "timing" for word in job.command]
    timed = {pathlib.Path(word).resolve() for word in commands}
    timed |= {path for path in mentions.sources(commands) if not path.stem.endswith("_test")}
    return ["%s: declare its program with release=timing, or use expect_rate if the manual has no such bound" % path
            for path in mentions.FILES
            if path.resolve() not in timed and path.parent.name not in ("release", "runner")
            and re.search(r"expect_(timely|unless_busy)\(", path.read_text())]


def wrong_entries(names):
    try:
        return ["[%s] names no program" % entry.name for entry in known.read() if not any(map(entry.concerns, names))]
    except ValueError as error:
        return [str(error)]


def main():
    build = os.path.abspath(sys.argv[1])
    os.chdir(parts.TOP)
    plan = parts.checks(lambda _: build)
    planned = [job for part in plan.values() for job in part]
    names = {step.name for job in [*planned, parts.files("")] for step in (job, job.after) if step}
    tap = tidy.Tap()
    tap.rule("some part applies each check of a time bound", unchecked_bounds(planned))
    tap.rule("each known failure names a program, and its quotes exist", wrong_entries(names))
    tap.rule("the parts that decide have programs", [name for name in parts.DECIDING if not plan[name]])
    tap.end()


if __name__ == "__main__":
    main()
