#!/usr/bin/env python3
"""gate.py with parts that are shell scripts: what runs, what is kept, and when a commit is ready."""

import contextlib
import io
import os
import pathlib
import subprocess
import sys
import tempfile

import gate
import jobs

SKIP = "echo '1..0 # SKIP no root'"


def release(*arguments, **scripts):
    """Returns the exit status, the jobs that ran, and the output. A job succeeds unless it is given a script."""
    def job(name, **more):
        return jobs.Job(name, ["sh", "-c", "echo %s >>ran; %s" % (name, scripts.get(name, ""))], ".", 60, **more)
    ran = pathlib.Path("ran")
    ran.write_text("")
    sys.argv[1:] = arguments
    with contextlib.redirect_stdout(io.StringIO()) as output:
        try:
            status = gate.main(lambda: {"run": [job("run")], "one": [job("x"), job("y")], "two": [job("z", after=job("build"))],
                                        "moving": [job("m", optional=True)]},
                               lambda directory: job("files"))
        except SystemExit as reason:
            status = str(reason)
    return status, " ".join(sorted(ran.read_text().split())), output.getvalue()


def commit():
    subprocess.run("git init -q && echo >>source && git add source && git -c user.name=t -c user.email=t commit -qm t",
                   shell=True, check=True)


def checks():
    """Yields a name, the result, and the wanted status, jobs and text."""
    commit()
    yield "the first part ends before the others begin", release(run="sleep 0.3; touch left", x="rm left", y="false", z=SKIP), \
        1, "build run x y z", "one         FAILED     1 of   2"
    yield "a failure prevents the files", release(y="false", z=SKIP), 1, "build y z", "release: one, two, files"
    yield "a skipped part is named and does not pass", release(z=SKIP), 1, "build y z", "two         skipped"
    yield "a skipped test does not pass", release(z="echo '1..2\nok 1\nok 2 # SKIP no git'"), 1, "build z", "two         skipped"
    yield "nor does one that load has prevented", release(z="echo '1..2\nok 1\nok 2 # SKIP the machine is too busy'"), \
        1, "build z", "two         skipped"
    yield "a pass after a failure is reported", release("--status"), 1, "", "FLAKY one/y"
    yield "a failed build fails its tests", release(build="false"), 1, "build", "two         FAILED"
    yield "the files follow the last part", release(), 0, "build files z", "\nready for a release"
    yield "an untracked file is named", release("--status"), 0, "", "warning: ran is untracked"
    yield "nothing is repeated", release(), 0, "", "\nready for a release"
    yield "an optional part runs by name, and is no obstacle", release("moving", m="false"), 1, "m", "\nready for a release"
    yield "its failure is still shown", release(), 0, "", "moving      FAILED"
    commit()
    release(x="ulimit -c 0; kill -SEGV $$")
    yield "a crash is never run again", release(), 1, "", "release: one, files"
    commit()
    yield "an earlier commit's results do not count", release("one"), 0, "x y", "release: run, two, files"
    commit()
    yield "one program does not pass its part", release("--only", "x"), 0, "x", "release: run, one, two, files"
    yield "an edit ends the run", release("one", y="echo >>source"), \
        "release: the sources have changed during the run; start it again", "y", ""
    yield "uncommitted changes are tested, and never ready", release(), 1, "build files run x y z", "release: uncommitted"


def main():
    with tempfile.TemporaryDirectory() as checkout:
        os.chdir(checkout)
        results = [(name, result[:2] == (status, ran) and text in result[2], result)
                   for name, result, status, ran, text in checks()]
    print("1..%d" % len(results))
    for number, (name, is_right, result) in enumerate(results, 1):
        print("ok %d - %s" % (number, name) if is_right else "not ok %d - %s\n# %r" % (number, name, result))
    return int(not all(is_right for _, is_right, _ in results))


if __name__ == "__main__":
    sys.exit(main())
