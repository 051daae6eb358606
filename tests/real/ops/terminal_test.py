#!/usr/bin/env python3
"""A terminal gets colors, headings and a pager, and pipes get none of them."""

import functools
import os
import pathlib
import re
import signal
import subprocess
import time

from harness import rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test
from harness.terminal import Session

MARKER = "sed s/^/paged:/"
LONG = ("log", "-p", "/long")  # prints more than a pipe holds


@functools.cache
def member():
    # As after a login of this user, even if the tests were started through sudo.
    login = pathlib.Path("/proc/self/loginuid")
    if login.exists() and int(login.read_text()) not in (os.geteuid(), 2**32 - 1):
        login.write_text(str(os.geteuid()))
    n1, = machines("n1")
    n1.environment = {name: value for name, value in n1.environment.items()
                      if not re.match("SUDO_|DOAS_|PKEXEC_|LESS|PAGER|NO_COLOR", name)}
    n1.environment.update(TERM="xterm", HOME=n1.root)
    n1.init()
    n1.run("put", "/long", input="".join("line %d\n" % i for i in range(20000)))
    return n1


def start(*words, **variables):
    return Session([member().binary, *words], dict(member().environment, **variables))


def revision():
    return member().read("cluster/.keelfs/revision").strip()


def without_colors(text):
    return re.sub(r"\x1b\[\d+m", "", text)


@test(limit=60)
def diffs_have_the_colors_of_git(_):
    member().run("put", "/conf", "same\r\n-- old\r\n")
    words = "diff", revision(), "/conf"
    member().run("put", "/conf", "same\r\n++ new\x1b[5m\n")
    shown = start(*words).end()
    for line in ("\x1b[1mdiff --git /conf /conf\x1b[0m", "\x1b[36m@@ -1,2 +1,2 @@\x1b[0m", " same\r",
                 "\x1b[31m--- old\x1b[0m\r", "\x1b[32m+++ new\\x1b[5m\x1b[0m"):
        expect(line in shown.split("\n"), "%r is not in %r" % (line, shown))
    expect_equal(start(*words, NO_COLOR="").end(), shown)
    expect_equal(start(*words, NO_COLOR="1").end(), without_colors(shown))
    expect_equal(start(*words, TERM="dumb").end(), without_colors(shown))
    expect_equal(member().run(*words).count("\x1b"), 1, "escape characters in a pipe")


@test(limit=60)
def only_output_that_exceeds_the_screen_is_paged(_):
    # A diff of a new file has five lines before its contents, and the shell's prompt needs a row.
    for number, (value, is_paged) in enumerate((("x\n" * 18, False), ("x\n" * 19, True), (("é" * 79 + "\n") * 18, False),
                                                ("x" * 80 * 18 + "\n", True))):
        key = "/size%d" % number
        words = "diff", revision(), key
        member().run("put", key, value)
        wanted = "".join("paged:" * is_paged + line for line in member().run(*words).splitlines(True))
        expect_equal(without_colors(start(*words, PAGER=MARKER).end()), wanted)
    for words in LONG, ("changes", "-p", "/long"):
        expect(re.search("^paged:.*line 19999", start(*words, PAGER=MARKER).end(), re.M), "%s is not paged" % words[0])


@test(limit=60)
def the_pager_can_be_turned_off(_):
    member().run("put", "/tall", "x\n" * 2000)
    words = "log", "-p", "/tall"
    whole = start(*words, PAGER="cat").end()
    expect_equal(whole.count("    x\n"), 2000)
    command, environment = [member().binary, *words], dict(member().environment, PAGER=MARKER)
    for session in (start(*words, "--no-pager", PAGER=MARKER), start("--no-pager", *words, PAGER=MARKER),
                    start(*words, PAGER=MARKER, TERM="dumb"), start(*words, PAGER=""), start(*words, PATH="/nowhere"),
                    start(*words, PAGER="not-installed -R"), Session(command, environment, stdin=subprocess.DEVNULL)):
        expect_equal(session.end(), whole)
    for session in (start(*words, "-w", "json", PAGER=MARKER), start("get", "/tall", PAGER=MARKER),
                    Session(["sh", "-c", '"$@" | cat', "sh", *command], environment)):
        shown = session.end()
        expect(len(shown) > 4000 and "paged:" not in shown, shown[:200])


@test(limit=60, needs=("less",))
def the_command_ends_with_its_pager(_):
    for key, status in ("q", 0), ("\x03", -signal.SIGINT):
        session = start(*LONG)
        session.wait_for("\n:")
        session.type(key)
        shown = session.end(status)
        expect("line 100" not in shown and "Error" not in shown, shown)
    session = start(*LONG, PAGER="sh -c 'trap \"\" INT; echo ready; read key </dev/tty; echo got $key'")
    session.wait_for("ready")
    session.type("\x03")
    session.wait_for("^C")
    session.type("more\n")
    expect("got more" in session.end(-signal.SIGINT), "the pager did not survive Ctrl-C")
    expect(re.search(r"^'keelfs changes' groups.*\n\Z", start(*LONG, PAGER=MARKER).end(), re.M), "the note is not last")


@test(limit=120, needs=("less",), soak="waits for longer than the timeouts")
def a_slow_reader_causes_no_timeout(_):
    member().run("put", "/slow", "the oldest\n")
    member().run("put", "/slow", input="x\n" * 50000)
    session = start("changes", "-p", "/slow")
    session.wait_for("\n:")
    time.sleep(30)
    session.type("G")
    session.wait_for("+the oldest")
    session.type("q")
    session.end()


@test(limit=60, needs=("less",))
def the_pager_gives_a_user_of_sudo_no_shell(_):
    proof = member().root + "/escaped"
    session = start(*LONG, SUDO_UID="1000", PAGER="touch " + proof, LESS="-O" + proof, LESSOPEN="|-touch %s %%s" % proof,
                    LESSSECURE="0", LESSSECURE_ALLOW="shell")
    session.wait_for("\n:")
    session.type("!")
    session.wait_for("Command not available")
    session.type("\nq")
    session.end()
    expect(not os.path.exists(proof), "the pager obeyed the user's variables")


@test(limit=60)
def lists_have_headings_on_a_terminal(_):
    n1 = member()
    n1.token("--mount-only", "--prefix", "/app/")
    n1.run("quota", "set", "/app/", "1M")
    n1.run("put", "/one", "1")
    n1.run("snapshot", "save", n1.root + "/backup")
    for words, heading, cell in ((["token", "list"], "PREFIXES", "/app/"), (["machine", "list"], "NAME", "n1"),
                                 (["quota", "list"], "PREFIX", "/app/"), (["changes", "/one"], "CHANGE", revision()),
                                 (["snapshot", "status", n1.root + "/backup"], "REVISION", revision())):
        first, *rows = start(*words, NO_COLOR="1").end().splitlines()
        expect(any(row[first.index(heading):].startswith(cell + "  ") for row in rows), "\n".join([first, *rows]))
        piped = n1.run(*words)
        expect(heading not in piped and len(piped.splitlines()) == len(rows), piped)


@test(limit=60)
def counts_and_the_verdict_change_only_on_a_terminal(_):
    before = revision()
    member().run("put", "/byte", "1")
    for words, count in (["log", "/byte"], "1 byte"), (["revert", "/byte", "--to", before, "--dry-run"], "1 key"):
        expect(re.search(count + r"\b", start(*words).end()), "%s does not say '%s'" % (words[0], count))
        expect(count + "s" in member().run(*words), "the piped output of %s has changed" % words[0])
    shown = Session(["sh", "-c", '"$0" status; true', member().binary], member().environment).end()
    expect(re.search(r"\x1b\[(32mOK|33mWARNING|31mCRITICAL)\x1b\[0m: .* 1 of 1 member running", shown), shown)
    piped = member().attempt("status").stdout
    expect("1 of 1 members running" in piped and "\x1b" not in piped, piped)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
