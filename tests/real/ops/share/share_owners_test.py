#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "cmd share_owners" tier=ci seconds=1500 needs=owners_driver
"""Converts and checks the owners of a share, through share/owners_driver.c."""

import contextlib
import os
import subprocess

from harness import accounts, rig, tap
from harness.accounts import MARK, make, owner, stored
from harness.calls import revision
from harness.tap import expect, expect_equal, test


def driver():
    return os.path.join(os.path.dirname(rig.keelfs()), "../tests/cmd/owners_driver")


def call(machine, *words, status=0):
    done = machine.etc.run(driver(), *words)
    expect_equal(done.returncode, status, "exit status of %s\n%s%s" % (words[0], done.stdout, done.stderr))
    return done.stdout


def check(machine, expected):
    """Returns the problem and the remedy of each code."""
    lines = [line.split("\t") for line in call(machine, "check", machine.app, expected, machine.local).splitlines()]
    expect(all(len(line) == 3 and "".join(line).isprintable() for line in lines), "malformed findings: %r" % lines)
    return {code: problem + " / " + remedy for code, problem, remedy in lines}


@contextlib.contextmanager
def numeric_share(base):
    """Both machines have a local directory with a key of svc. The share is a copy of the first one's."""
    with accounts.two_machines(base, owners="numbers") as (one, two):
        for machine in (one, two):
            machine.app, local = machine.root + "/app", machine.root + ".local"
            os.makedirs(local + "/sub")
            make(local + "/sub/key", machine.etc.ids["svc"])
            make(local + "/conf", 0, mode=0o644)
            machine.local = local
        subprocess.run(["cp", "-a", one.root + ".local", one.app], check=True)
        yield one, two


def survey(top):
    paths = [top] + [os.path.join(at, name) for at, folders, files in os.walk(top) for name in folders + files]
    return {path: (*owner(path), os.lstat(path).st_mode, os.lstat(path).st_mtime_ns) for path in paths}


@test(limit=90)
def a_conversion_changes_nothing_on_its_own_machine(base):
    with numeric_share(base) as (one, two):
        make(one.app + "/program", 961, mode=0o6755)
        make(one.app + "/nameless", 4242)
        os.link(one.app + "/sub/key", one.app + "/second name")
        os.symlink("sub", one.app + "/link")
        os.mkfifo(one.app + "/fifo")
        os.mkdir(one.app + "/empty")
        for name in ("link", "fifo", "sub"):
            os.lchown(one.app + "/" + name, 961, 961)
        os.chmod(one.app + "/sub", 0o2750)
        os.utime(one.app + "/sub", (1000, 1000))
        before, at = survey(one.app), revision(one.root)
        preview = call(one, "preview", one.app, "names")
        expect("user 961 becomes svc: 6 files" in preview and preview.endswith("\n8\n"), preview)
        expect_equal(revision(one.root), at, "the revision after the preview")
        for form, id_there in (("names", 962), ("numbers", 961)):
            call(one, "convert", one.app, form)
            expect_equal(survey(one.app), before, "the files after the conversion to " + form)
            expect_equal({found[:2] for found in survey(two.app).values()},
                         {(0, 0), (4242, 4242), (id_there, id_there)}, "the other machine's owners")
            expect_equal([call(two, "of", two.app + path) for path in ("", "/empty")], [form] * 2)
            expect_equal(os.getxattr(one.app, MARK), form.encode(), "the mark, which outlasts a change of the default")
            expect_equal(call(one, "preview", one.app, form), "0\n", "what is left")


@test(limit=60)
def a_share_keeps_numbers_in_a_cluster_of_names(base):
    with accounts.two_machines(base) as (one, two):
        os.makedirs(one.root + "/app/sub")
        make(one.root + "/app/sub/old", 961)
        expect_equal(call(one, "of", one.root + "/app"), "names")
        call(one, "convert", one.root + "/app", "numbers")
        make(one.root + "/app/sub/new", 961)
        expect_equal([owner(two.root + "/app/sub/" + name) for name in ("old", "new")], [(961, 961)] * 2)
        expect_equal(call(two, "of", two.root + "/app/sub"), "numbers")


@test(limit=60)
def an_interrupted_conversion_is_reported_and_can_be_repeated(base):
    with numeric_share(base) as (one, two):
        os.setxattr(one.app, MARK, b"names")
        expect_equal(call(one, "of", one.app + "/sub"), "names", "the inherited form")
        expect("--owners names" in check(one, "names")["share_owner_number"], "no remedy")
        call(one, "convert", one.app, "names")
        expect_equal((check(one, "names"), check(two, "names")), ({}, {}))
        os.removexattr(one.app, MARK)
        for expected in ("names", "numbers"):
            expect_equal(list(check(two, expected)), ["share_mark_lost"])
        call(one, "convert", one.app, "numbers")
        expect_equal((check(one, "numbers"), stored(one.app + "/sub/key")), ({}, (961, 961)))
        expect_equal(list(check(one, "names")), ["share_mark_lost"])


@test(limit=60)
def no_symbolic_link_is_followed(base):
    with numeric_share(base) as (one, _):
        os.mkdir(one.root + "/outside")
        make(one.root + "/outside/key", 962, mode=0o4700)
        os.symlink("../outside", one.app + "/directory")
        os.symlink("../outside/key", one.app + "/file")
        call(one, "convert", one.app, "names")
        expect_equal(check(one, "names"), {})
        call(one, "convert", one.app + "/directory", "names", status=1)
        expect_equal((stored(one.root + "/outside/key"), call(one, "of", one.root + "/outside")),
                     ((962, 962), "numbers"))


@test(limit=60)
def a_conversion_that_cannot_succeed_changes_nothing(base):
    with numeric_share(base) as (one, two):
        call(one, "convert", one.app, "names")
        one.etc.add(late=963, ojlcqt=964, qnsocc=965)  # the last two have the same name ID
        make(one.app + "/late", 963)
        os.mkdir(one.root + "/twins")
        make(one.root + "/twins/key", 964)
        at = revision(one.root)
        for machine, path, form, words in ((two, two.app, "numbers", "that this machine lacks"),
                                           (one, one.app + "/sub", "numbers", "a directory above"),
                                           (one, one.root + "/twins", "names", "the same name ID"),
                                           (one, one.root + "/none", "names", "No such file"),
                                           (one, one.root + ".local", "names", "not on a mount")):
            for text in (call(machine, "preview", path, form), call(machine, "convert", path, form, status=1)):
                expect(words in text, text)
        expect_equal(revision(one.root), at, "the revision")


@test(limit=60)
def a_private_file_of_another_account_is_reported(base):
    with numeric_share(base) as (one, two):
        make(one.app + "/public", 962, mode=0o644)
        make(one.app + "/closed to its group", 0, 962)
        expect_equal(check(one, "numbers"), {})
        found = check(two, "numbers")["share_owner_differs"]
        expect("/app/sub/key is private, and belongs to the user other here, but the local file belonged to svc" in found
               and "keelfs share app --owners names" in found, found)
        make(one.app + "/new\tkey\n\x1b", 0, 962, 0o640)
        expect_equal(list(check(one, "numbers")), ["owner_unknown"], "the findings about a new key")
        make(one.app + "/container", 4242)
        expect("--owners numbers" in check(one, "numbers")["share_owner_missing"], "no remedy for a fixed ID")
        os.unlink(one.app + "/container")
        call(two, "convert", two.app, "names")  # on the wrong machine
        expect("chown -h svc " in check(one, "names")["share_owner_differs"], "no remedy")
        os.chown(one.app + "/sub/key", 0, 961)
        expect_equal(check(two, "names"), {}, "findings after a change among the service's accounts")


@test(limit=60)
def a_missing_account_is_reported_until_it_exists(base):
    with numeric_share(base) as (one, two):
        call(one, "convert", one.app, "names")
        one.etc.add(late=963)
        make(one.app + "/late", 0, 963, 0o640)
        expect("groupadd -r NAME" in check(two, "names")["share_owner_missing"], "no remedy")
        two.etc.add(late=964)
        tap.wait_until(lambda: check(two, "names") == {}, 10, "the end of the finding")


@test(limit=60)
def an_unreadable_share_has_not_lost_its_mark(base):
    with numeric_share(base) as (_, two):
        two.kill()
        expect_equal(call(two, "check", two.app, "names", two.local, status=1), "")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
