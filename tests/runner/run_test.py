#!/usr/bin/env python3
# test: "runner run" tier=ci seconds=30 kind=tree
"""run.py on a small project of shell scripts: what runs where, with which seed, and how often."""

import os
import shutil
import subprocess
import sys
import tempfile

import jobs

RUN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "run.py")

PROJECT = """project('sample')
script = find_program('fails_once')
test('server', script, args: 'server', suite: 'real')
test('unit', script, args: 'unit', suite: 'slow')
test('long', script, args: 'long', suite: ['real', 'soak'])
test('hidden', find_program('sh'), suite: 'real',
  args: ['-c', 'echo "SUMMARY: AddressSanitizer: overflow" >"${ASAN_OPTIONS##*log_path=}.1"'])
foreach how : ['ignored', 'intended', 'indirect']
  test(how, find_program('crash.py'), args: how, suite: 'real')
endforeach
foreach where : ['body', 'main']
  test('thread in ' + where, find_program('thread.py'), args: where, suite: 'slow')
endforeach
test('hang', find_program('sleep'), args: '1000', suite: 'slow', timeout: 1)
test('unbuilt', script, args: 'unbuilt', suite: 'fast',
  depends: custom_target(output: 'nothing', command: find_program('false')))
"""

TIERS = """project('tiers')
test('real session', find_program('fails_once'), args: 'listed', suite: ['real', 'quick'])
foreach name, suite : {'unit': 'fast', 'unit server': 'real', 'replay': ['fast', 'fuzz']}
  test(name, find_program('sh'), args: ['-c', 'echo >>"$0.runs"', name, meson.project_build_root()], suite: suite)
endforeach
"""

# It passes, although a shell with the name keelfs crashes.
CRASH = """#!%s
import os, resource, signal, sys
sys.path.insert(0, %r)
from harness import rig
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
if sys.argv[1] == "indirect":
    os.system("../keelfs -c 'kill -ABRT $$'; true")
else:
    process = rig.Process(["../keelfs", "-c", "read line"], stdin=os.pipe()[0])
    (rig.crash if sys.argv[1] == "intended" else os.kill)(process.pid, signal.SIGSEGV)
    process.wait()
""" % (sys.executable, os.path.dirname(os.path.dirname(RUN)))

THREAD = """#!%s
import sys, threading
sys.path.insert(0, %r)
from harness import tap
def body():
    reader = threading.Thread(target=tap.expect, args=(False, "a wrong value"))
    reader.start()
    reader.join()
tap.run_limited(body) if sys.argv[1] == "body" else body()
""" % (sys.executable, os.path.dirname(os.path.dirname(RUN)))

# Its second test fails in the first run only. It records each run in a file.
SCRIPT = """#!/bin/sh
echo "$SEED $KEELFS_SOAK" >>"$1.runs"
if [ "$(wc -l <"$1.runs")" = 1 ]; then
    printf '1..2\\nok 1 - a\\nnot ok 2 - b\\n# the first output\\n'
    exit 1
fi
printf '1..2\\nok 1 - a\\nok 2 - b\\n'
"""


def run(build, *arguments, sanitized=None):
    """(exit status, output, the runs of each program)"""
    done = subprocess.run([sys.executable, RUN, build, sanitized or build, *arguments], env={**os.environ, "SEED": "99"},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    runs = {}
    for name in os.listdir(build):
        if name.endswith(".runs"):
            with open(os.path.join(build, name)) as file:
                runs[name.removesuffix(".runs")] = [line.split() for line in file]
            os.remove(os.path.join(build, name))
    return done.returncode, done.stdout, runs


def checks(build):
    status, output, runs = run(build, "server", "long")
    yield "the seed is fixed, soak tests are left out, and a failed program runs again", \
        runs == {"server": [["1", "0"], ["1", "0"]]}, output
    yield "a flaky test is listed with its first output and does not fail the command", \
        status == 0 and output.endswith("FLAKY server: b\n    the first output\n2 passed, 0 failed, 1 flaky\n"), output
    status, output, runs = run(build, "unit", "hang")
    yield "a unit test gets no second run", status == 1 and len(runs["unit"]) == 1, output
    yield "a program that hangs is ended", output.endswith("1 passed, 2 failed\n") and "not finish in time" in output, output
    status, output, runs = run(build, "--soak", "--seed", "7", "server", "long")
    yield "the soak runs soak tests too, and a flaky test fails it", \
        status == 1 and runs == {"server": [["7", "1"]], "long": [["7", "1"]]}, output
    status, output, runs = run(build, "--sanitize", "hidden", "unit")
    yield "a sanitizer's report fails a test that passes, without a second run", \
        status == 1 and output.endswith("overflow\n1 passed, 1 failed\n") and "second run" not in output, output
    for arguments, wanted in ((["--unit"], set()), (["unit"], set()), (["server"], {"etcd"}), ([], set()), (["--all"], {"*"})):
        status, output, runs = run(build, "--words", *arguments)
        yield "the programs that are installed for %s" % arguments, \
            status == 0 and not runs and set(output.split()) & {"etcd", "*"} == wanted, output
    for how in ["ignored"] + ["indirect"] * bool(jobs.isolation(False) and os.path.exists("/proc/sys/kernel/acct")):
        status, output, runs = run(build, how)
        yield "an %s crash fails a test that passes, without a second run" % how, \
            status == 1 and "keelfs crashed" in output and "second run" not in output, output
    status, output, runs = run(build, "thread in")
    yield "a failure in a thread fails its test", output.endswith("0 passed, 2 failed\n") and "a wrong value" in output, output
    status, output, runs = run(build, "intended")
    yield "an intended crash is no failure", status == 0, output
    status, output, runs = run(build, "server", "sevrer")
    yield "a wrong name is refused, even beside a right one", status == 2 and not runs and "'sevrer'" in output, output
    status, output, runs = run(build, "unbuilt")
    yield "a failed build fails the command", status == 1 and not runs and output.endswith("0 passed, 1 failed\n"), output


def tier_checks(build, sanitized):
    status, output, runs = run(build)
    yield "the quick tier runs the unit tests and the listed programs, and says what it left out", \
        status == 0 and set(runs) == {"unit", "listed"} and "and 2 test programs" in output, output
    status, output, runs = run(build, "--rest", sanitized=sanitized)
    yield "the rest repeats nothing, and has the unit tests with sanitizers", \
        set(runs) == {"unit server"} and all(os.path.exists("%s/%s.runs" % (sanitized, name)) for name in ("unit", "replay")), \
        output
    yield "its last line counts each test of both runs once", output.endswith("\n5 passed, 0 failed, 1 flaky\n"), output
    yield "it says how many results are old", "of 1 programs are from the last run" in output, output
    status, output, runs = run(build, "--all")
    yield "--all runs a program that is in no list", set(runs) == {"unit", "replay", "listed", "unit server"}, output
    status, output, runs = run(build, "unit")
    yield "a whole name selects one program", set(runs) == {"unit"}, output


def configure(source, project, build):
    os.makedirs(source, exist_ok=True)
    for name, text in (("meson.build", project), ("fails_once", SCRIPT), ("crash.py", CRASH), ("thread.py", THREAD)):
        with open(os.path.join(source, name), "w") as file:
            file.write(text)
        os.chmod(file.name, 0o755)
    shutil.copy("/bin/sh", source + "/keelfs")
    subprocess.run(["meson", "setup", build], cwd=source, check=True, stdout=subprocess.DEVNULL)
    return os.path.join(source, build)


def main():
    with tempfile.TemporaryDirectory() as top:
        results = list(checks(configure(top + "/sample", PROJECT, "build")))
        results += tier_checks(*(configure(top + "/tiers", TIERS, build) for build in ("build", "sanitized")))
    print("1..%d" % len(results))
    for number, (name, right, output) in enumerate(results, 1):
        print("%s %d - %s" % ("ok" if right else "not ok", number, name))
        if not right:
            print("".join("# %s\n" % line for line in output.splitlines()), end="")
    return 0 if all(right for _, right, _ in results) else 1


if __name__ == "__main__":
    sys.exit(main())
