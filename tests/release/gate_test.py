#!/usr/bin/env python3
# test: "release gate" tier=ci seconds=30 kind=tree
"""gate.py with parts that are shell scripts: what runs, what is kept, and when a commit is ready."""

import contextlib
import io
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import gate
import jobs
import known
import mentions

SKIP = "echo '1..0 # SKIP no root'"
RACE = "echo '1..2\nnot ok 1 - swap\n# a placeholder stayed\nok 2 - move'"
KNOWN = "[race]\ntest = y: swap\ntext = placeholder\ncause = A stale list.\nmanual = none\n"
EVERYTHING = "build files run x y z"
# Each job has the program with its name as an argument.
SOURCES = {
    "tests/x_test.py": '"See docs/UNREAD.md."\nimport rig\n@test()\ndef own(): open("docs/OWN.md")\n',
    "tests/y_test.py": "import rig\n",
    "tests/rig.py": 'open("docs/X.md")\n',
    "tests/z_test.py": 'run("child_test.py")\nrun("dist.py")\n',
    "packaging/dist.py": 'copy("docs/UNREAD.md")\n',
    "tests/child_test.py": '@test()\ndef own(): open("docs/PART-%s.md" % name)\n',
    **dict.fromkeys(["docs/X.md", "docs/OWN.md", "docs/UNREAD.md", "docs/PART-1.md", "tests/z_test.c"], ""),
}


def release(*arguments, **scripts):
    """Returns the exit status, the jobs that ran, and the output. A job succeeds unless it is given a script."""
    def job(name, *words, **more):
        return jobs.Job(name, ["sh", "-c", 'echo %s >>ran; eval "$SCRIPT"' % name, "tests/%s_test.py" % name, *words], ".", 60,
                        {"SCRIPT": scripts.get(name, "")}, **more)
    ran = pathlib.Path("ran")
    ran.write_text("")
    sys.argv[1:] = arguments
    mentions.imports_and_strings.cache_clear()
    with contextlib.redirect_stdout(io.StringIO()) as output:
        try:
            status = gate.main(lambda: {"run": [job("run")], "one": [job("x"), job("y")],
                                        "two": [job("z", after=job("build"), reads=("tests/z_test.c",))],
                                        "moving": [job("m", optional=True)]},
                               lambda directory: job("files", directory))
        except SystemExit as reason:
            status = str(reason)
    return status, " ".join(sorted(ran.read_text().split())), output.getvalue()


def commit(path="source", text=None, command="true"):
    """Replaces a file's text, or appends a line."""
    file = pathlib.Path(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    file.write_text(file.read_text() + "\n" if text is None else text)
    subprocess.run("git init -q && git add %s && %s && git -c user.name=t -c user.email=t commit -qam t" % (path, command),
                   shell=True, check=True)


def checks_of_parts():
    """Yields a name, the result, and the wanted status, jobs and text."""
    commit()
    yield "the first part ends before the others begin", release(run="sleep 0.3; touch left", x="rm left", z=SKIP), \
        1, "build run x y z", "one         passed     2 of   2"
    yield "a skipped part is named and does not pass", release(z=SKIP), 1, "build z", "two         skipped"
    yield "a skipped test does not pass", release(z="echo '1..2\nok 1\nok 2 # SKIP no git'"), 1, "build z", "two         skipped"
    yield "nor does one that load has prevented", release(z="echo '1..2\nok 1\nok 2 # SKIP the machine is too busy'"), \
        1, "build z", "two         skipped"
    yield "the files follow the last part", release(), 0, "build files z", "\nready for a release"
    yield "an untracked file is named", release("--status"), 0, "", "warning: ran is untracked"
    yield "nothing is repeated", release(), 0, "", "\nready for a release"
    yield "a missed time limit is reported", release("moving", m="echo '1..1\n# LATE: it took 9 s\nok 1'"), \
        0, "m", "LATE moving/m: it took 9 s"
    yield "it does not block", release(), 0, "", "missed time limits: 1\n  files       passed"
    shutil.rmtree("build-release/runs/moving")
    yield "an optional part runs by name", release("moving", m="false"), 1, "m", "moving      FAILED"
    yield "its failure needs an explanation too", release(), 1, "", "not ready for a release: moving"
    commit()
    yield "one program does not pass its part", release("--only", "x"), 0, "x", "release: run, one, two, files"
    yield "an edit ends the run", release("one", y="echo >>source"), \
        "release: the sources have changed during the run; start it again", "y", ""
    yield "uncommitted changes are tested, and never ready", release(), 1, EVERYTHING, "release: uncommitted"


def checks_of_failures():
    commit()
    yield "a failure prevents the files", release(y=RACE), 1, "build run x y z", "release: one, files"
    yield "an unexplained failure is not repeated", release(), 1, "", "UNEXPLAINED one/y: swap"
    yield "a pass does not clear it", release("--only", "y"), 1, "y", "one         FAILED"
    commit("docs/UNREAD.md")
    yield "nor does a changed page", release(), 1, "", "UNEXPLAINED"
    for what, text in (("another test", KNOWN.replace("swap", "move")), ("another text", KNOWN.replace("placeholder", "EIO")),
                       ("an allowance", KNOWN + "checker = " + known.PATH)):
        commit(known.PATH, text)
        yield "nor an entry for " + what, release(), 1, "", "UNEXPLAINED"
    yield "an allowance is printed", release(), 1, "", "allowance [race]"
    commit(known.PATH, KNOWN.replace("none", "source: a limit"))
    yield "the manual must have its line", release(), \
        "release: %s: [race]: source does not contain 'a limit'" % known.PATH, "", ""
    commit(known.PATH, KNOWN)
    yield "its entry clears it, and is printed", release(), 0, "files", "known failure [race] in one/y: swap: A stale list."
    commit()
    yield "a known failure is no pass", release(y=RACE), 1, "build run x y z", "one         FAILED"
    yield "a repeat clears it", release(), 0, "files y", "known failure [race]"
    for what, script in (("a second failure", RACE.replace("\nok", "\nnot ok")), ("a crash", RACE + "; kill -SEGV $$"),
                         ("its text in another test", "echo '1..2\nnot ok 1 - swap\nok 2 - move\n# placeholder'")):
        commit()
        release(y="ulimit -c 0; " + script)
        yield "an entry does not cover " + what, release(), 1, "", "release: one, files"
    commit()
    yield "a failed build fails its tests", release(build="echo no network; false"), 1, "build run x y", "two         FAILED"
    yield "that failure stands too", release(), 1, "", "UNEXPLAINED builds/build"
    commit(known.PATH, KNOWN.replace("y: swap", "build").replace("placeholder", "no space\n  no network"))
    yield "a failure of the environment is repeated", release(), 0, "build files z", "known failure [race] in builds/build"
    yield "failures with other inputs are named", release(), 0, "", "note: one/y: swap failed on"


def checks_of_inputs():
    for path, text in SOURCES.items():
        commit(path, text)
    release()
    for path, repeated in (("docs/UNREAD.md", "files"), (known.PATH, "files"), ("docs/X.md", "files x y"),
                           ("docs/OWN.md", "files x"), ("docs/PART-1.md", "build files z"), ("docs/PART-2.md", "build files z"),
                           ("tests/y_test.py", "files y"), ("tests/x_test.py", "files x"),
                           ("tests/child_test.py", "build files z"), ("tests/z_test.c", "build files z"),
                           ("tests/rig.py", EVERYTHING), ("docs/picture.png", EVERYTHING), ("source", EVERYTHING)):
        commit(path)
        yield "a change of %s repeats: %s" % (path, repeated), release(), 0, repeated, "\nready for a release"
    for command, repeated in (("git rm -q docs/X.md", "files x y"), ("chmod +x source", EVERYTHING),
                              ("git mv source moved", EVERYTHING)):
        commit("docs/UNREAD.md", command=command)
        yield "%s repeats: %s" % (command, repeated), release(), 0, repeated, "\nready for a release"
    commit("docs/OWN.md")
    release(x="false")
    commit("docs/OWN.md")
    yield "a failure outlasts a change of its program's page", release(), 1, "", "UNEXPLAINED one/x"


def main():
    results = []
    for checks in checks_of_parts, checks_of_failures, checks_of_inputs:
        with tempfile.TemporaryDirectory() as checkout:
            os.chdir(checkout)
            results += [(name, result[:2] == (status, ran) and text in result[2], result)
                        for name, result, status, ran, text in checks()]
    print("1..%d" % len(results))
    for number, (name, is_right, result) in enumerate(results, 1):
        print("ok %d - %s" % (number, name) if is_right else "not ok %d - %s\n# %r" % (number, name, result))
    return int(not all(is_right for _, is_right, _ in results))


if __name__ == "__main__":
    sys.exit(main())
