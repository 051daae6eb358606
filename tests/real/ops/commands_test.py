#!/usr/bin/env python3
"""What all commands have in common: flags, output formats, help, and users' text on a terminal."""

import re

import harness  # noqa: F401
import rig
import tap
import terminal
from joined import machines
from tap import expect, expect_equal, test


def on_terminal(machine, *words):
    return terminal.shown([machine.binary, *words], env=machine.environment)


def revision(machine):
    return machine.read("cluster/.keelfs/revision").strip()


@test(limit=60)
def users_text_stays_text_on_a_terminal(_):
    n1, = machines("n1")
    n1.init()
    name, value = "/a/x\x1b[2K\n9 deleted y\u009b\u202e", "\x1b]0;title\x07\r\u009b\n9 deleted z\n"
    empty = revision(n1)
    n1.run("put", "--lease", n1.run("lease", "grant", "600").split()[1], name, value)
    full = revision(n1)
    n1.run("del", name)
    for words in (["log", "--prefix", "/a/", "-p"], ["log", "--prefix", "/a/", "--authors"], ["log", name + "!"],
                  ["diff", empty, full, "/a/"], ["diff", "--name-only", empty, full, "/a/"],
                  ["revert", name + "!", "--to", full], ["revert", "--prefix", "/a/", "--to", full]):
        shown = on_terminal(n1, *words).decode()
        expect("9 deleted y" in shown, "%s does not show the name: %r" % (words, shown))
        expect(not re.search("[\x1b\x07\r\u009b\u202e]|^9 deleted", shown, re.M), "%s shows %r" % (words, shown))
    expect(value.replace("\r", "\n") in n1.run("log", "-p", name), "a pipe gets the value unchanged")
    expect_equal(len(n1.run("log", name).splitlines()), 3, "lines of three changes in a pipe")
    expect(name.encode() in on_terminal(n1, "get", name), "get prints the key as etcdctl does")


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
