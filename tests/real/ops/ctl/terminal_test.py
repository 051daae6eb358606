#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real terminal" tier=ci seconds=300
"""A terminal gets colors and headings, and pipes get neither."""

import functools
import re

from harness import rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test
from harness.terminal import Session


@functools.cache
def member():
    n1, = machines("n1")
    n1.environment.pop("NO_COLOR", None)
    n1.environment.update(TERM="xterm", HOME=n1.root)
    n1.init()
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
def no_command_starts_a_pager(_):
    before = revision()
    member().run("put", "/tall", "x\n" * 200)
    for words in ("log", "-p", "/tall"), ("changes", "-p", "/tall"), ("diff", before, "/tall"):
        shown = start(*words, PAGER="sed s/^/paged:/", NO_COLOR="1").end()
        expect_equal(len(re.findall("^[ +]+x$", shown, re.M)), 200, words[0])
        expect_equal(start(*words, "--no-pager", NO_COLOR="1").end(), shown)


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
def counts_change_only_on_a_terminal_and_the_verdict_has_no_color(_):
    before = revision()
    member().run("put", "/byte", "1")
    for words, count in (["log", "/byte"], "1 byte"), (["revert", "/byte", "--to", before, "--dry-run"], "1 key"):
        expect(re.search(count + r"\b", start(*words).end()), "%s does not say '%s'" % (words[0], count))
        expect(count + "s" in member().run(*words), "the piped output of %s has changed" % words[0])
    shown = Session(["sh", "-c", '"$0" status; true', member().binary], member().environment).end()
    expect(re.match(r"(OK|WARNING|CRITICAL): [^\x1b\n]* 1 of 1 member running\n", shown), shown)
    piped = member().attempt("status").stdout
    expect("1 of 1 members running" in piped and "\x1b" not in piped, piped)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
