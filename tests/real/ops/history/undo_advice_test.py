#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real undo_advice" tier=ci seconds=540
"""`keelfs undo` takes back a whole mistake in the right cluster, or says what is left and how to go on."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import subprocess
import sys
import threading
from pathlib import Path

from harness import calls, change_examples, joined, remote, rig, tap
from harness.change_examples import LISTING, changes, printed_command, shell
from harness.commands import run
from harness.gateway import flood
from harness.member import Member, free_url
from harness.remote import served
from harness.tap import expect, expect_equal, test
from harness.undos import refused_after_its_question, span, undo


def follow(text: str, purpose: str) -> str:
    done = remote.run(*printed_command(text, purpose), input="y\n")
    expect_equal(done.returncode, 0, text + done.stderr)
    return str(done.stderr + done.stdout)


@test(limit=120)
def the_parts_of_a_split_removal_are_undone_and_nothing_else(base: str) -> None:
    with served(base) as (server, (root, _)):
        for name, between, others in (("neighbor", "mktemp -p .", 2), ("stall", "sleep 1.1", 0)):
            folder = root + "/" + name
            os.mkdir(folder)
            shell("touch unwanted; rm unwanted; sleep 1.1", folder)
            change_examples.split_removal(folder, between)
            listed = run(server, "changes", folder)
            expect("(may continue " in listed.stdout.splitlines()[0], listed.stdout)
            last = changes(server.endpoint, folder)[0]
            said = undo(server, folder, last["number"], "--yes")
            expect(len(os.listdir(folder + "/sites")) <= 2, "more than the one change was undone")
            for text in (said, undo(server, folder, last["may_continue"], "--dry-run")):
                expect_equal(printed_command(text, "all parts"), printed_command(listed.stderr, "may continue"))
            for rows in (2, 20):
                advice = run(server, "changes", folder, "-n", rows).stderr
                expect(" undo %d " % last["number"] in advice, "advice for the parts that are left, in %d rows" % rows)
            expect("only a part" not in follow(said, "all parts"), "a warning about a whole undo")
            expect(" undo %d " % last["number"] not in run(server, "changes", folder).stderr, "advice for undone parts")
            expect_equal(shell("cat sites/*", folder), "good\n" * 6)
            expect_equal(len(os.listdir(folder)), 1 + others, "the neighbor's files, and sites")
        shell("echo 1 >f; echo 2 >f", root)
        expect_equal(changes(server.endpoint, root)[0]["may_continue"], 0, "for a second save")


@test(limit=120)
def a_second_removal_of_restored_files_does_not_continue_the_first(base: str) -> None:
    with served(base) as (server, (root, _)):
        for content in "first", "second":
            shell("mkdir d; echo %s | tee d/{1..4}; sleep 1.1; rm -r d" % content, root)
        undo(server, root, changes(server.endpoint, root)[0]["number"], "--all-parts", "--yes")
        expect_equal(shell("cat d/*", root), "second\n" * 4)


@test(limit=120)
def an_earlier_part_is_found_behind_many_other_writes(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir d; echo good | tee d/{1..4}; rm d/[12]", root)
        flood(server, 3000)
        shell("sleep 1.1; rm -r d", root)
        follow(undo(server, root, "--dry-run"), "all parts")
        expect_equal(shell("cat d/*", root), "good\n" * 4)
        writer = threading.Thread(target=flood, args=(server, 10000))
        writer.start()
        try:
            expect("created d/" in run(server, "changes", root).stdout.splitlines()[-1], "the oldest change, beside a writer")
        finally:
            writer.join()


def write_in_one_burst(root: str, script: str) -> str:
    """Runs the script in a new folder that has the files 0 to 5, and returns the folder.
    On an overloaded machine, it tries again until there was no pause."""
    for _ in range(10):
        folder = shell("d=$(mktemp -dp $PWD); echo old | tee $d/{0..5} >/dev/null; echo $d", root).strip()
        times = shell("save() { for f; do echo $((++n)) >$f; echo $EPOCHREALTIME; done; }; echo $EPOCHREALTIME;" + script,
                      folder).split()
        if all(float(later) - float(earlier) < 1 for earlier, later in zip(times, times[2:])):
            return folder
    raise tap.Skip("the machine is too busy to write without a pause")


@test(limit=120)
def a_command_that_rewrites_its_files_does_not_look_whole(base: str) -> None:
    with served(base) as (server, (root, _)):
        for is_bounded in (True, False):
            folder = write_in_one_burst(root, "save 0 1 2 0 1")
            last = changes(server.endpoint, folder)[0]["number"]
            said = undo(server, folder, last)
            expect("only a part" in said and "changed 0, 1, 2\n" in said, said)
            if is_bounded:
                follow(said, "all parts")
            else:
                undo(server, folder, last, "--all-parts")
            expect_equal(shell("cat *", folder), "old\n" * 6)


@test(limit=120)
def no_command_takes_back_all_saves_of_a_daemon(base: str) -> None:
    with served(base) as (server, (root, _)):
        folder = write_in_one_burst(root, "for i in {1..12}; do save 0 1 0 2; done")
        expect("run: keelfs undo" not in run(server, "changes", folder).stderr, "a command for 24 parts")
        said = undo(server, folder, "--all-parts")
        expect_equal(shell("cat 0 1 2", folder), "45\n46\n44\n")
        expect("only a part" in said and "run: keelfs undo" not in said, said)
        expect_equal(follow(said, "too many parts").count(", bash "), 24)


@test(limit=60)
def the_warning_shows_what_its_command_takes_back(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir old sites; touch {old,sites}/{1,2}; rm -r old; sleep 1.1", root)
        first = calls.revision(root)
        numbers = span(root, "rm sites/1; touch stamp; rm -r sites")
        said = undo(server, root, "--dry-run")
        expect(bool(re.search(r"pause of \d+ s follows %d,.*\n  %d  [-\d]+ [:\d]+  deleted old/" % (first, first), said)), said)
        shown = re.findall(r"^  (\d+)  ", said, re.M)
        expect_equal(printed_command(said, "all parts")[-1], shown[-1] + ".." + shown[0])
        expect("but a pause of " in run(server, "changes", root).stderr, "the list's command hides the pause")
        if said.count("A pause") == 1:  # an overloaded machine adds more
            burst = shown[shown.index(str(first)) - 1] + ".." + shown[0]
            expect_equal(printed_command(said, "nearest pause")[-1], burst)
        expect("run: keelfs undo" not in run(server, "changes", root, "-n", 3).stderr, "a command for unlisted parts")
        expect("must end with" in undo(server, root, "--all-parts", numbers + "0", status=1), "a range without an author")
        expect("/sites/1" not in undo(server, root, "--all-parts", "--dry-run", shown[0] + ".." + shown[0]), "a range of one")
        undo(server, root, "--all-parts", numbers)
        expect_equal(shell("echo * */*", root), "sites stamp sites/1 sites/2\n")


@test(limit=60)
def only_the_undo_of_a_later_part_is_overwritten(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("echo good | tee f g", root)
        numbers = span(root, "rm f; echo 1 >f")
        undo(server, root)
        undo(server, root, numbers)
        expect_equal(calls.read(root + "/f"), b"good\n", "a file that the first undo had deleted")
        numbers = span(root, "echo 1 >f; echo theirs | tee f; cp g f; echo 1 >g")
        undo(server, "/f")
        expect("/f has changed since" in undo(server, root, numbers, "--all-parts", status=1), "another author's undone change")
        numbers = span(root, "echo 2 >g; echo 3 >g")
        undo(server, root)
        shell("echo theirs | tee g", root)
        expect("/g has changed since" in undo(server, root, numbers, status=1), "a write after the first undo")
        first = calls.revision(root) + 1
        for value in (b"1", b"2"):
            Path(root, "zz").write_bytes(value)
        for value in ("b25l", "dHdv"):
            with contextlib.closing(http.client.HTTPConnection(server.endpoint)) as connection:
                connection.request("POST", "/v3/kv/put", json.dumps({"key": "L3p6", "value": value}))
                expect_equal(connection.getresponse().status, 200)
        Path(root, "last").write_bytes(b"1")
        numbers = "%d..%d" % (first, calls.revision(root))
        undo(server, "/zz")
        expect("/zz has changed since" in undo(server, root, numbers, "--all-parts", status=1), "a write during the last part")


@test(limit=120)
def a_revert_in_batches_is_one_change(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir a b; echo old | tee {a,b}/{1..70}; mkdir a/d; touch a/d/f", root)
        to = calls.revision(root)
        wanted = shell("echo new | tee {a,b}/{1..70} b/added >/dev/null; rm a/1; mv b/2 b/moved; mv a/2 a/d b;" + LISTING, root)
        run(server, "revert", root, "--to", to, "--non-atomic")
        number = calls.revision(root)
        expect(changes(server.endpoint, root)[0]["short_author"].endswith(", revert"), "the author")
        said = undo(server, root + "/a", "--dry-run")
        expect_equal(re.findall(r"Warning: (/\S*)", said), ["/b/added"], "what a/1 may have been moved to and saved as")
        expect("Warning" not in undo(server, "/a/3", "--dry-run"), "a warning for a file that was only edited")
        expect_equal(re.findall(r"^would \w+ (/b/.*)", said, re.M), ["/b/2", "/b/d/", "/b/d/f", "/b/moved"], "the renamed files")
        expect_equal(re.findall(r"^would \w+ (/.*)", undo(server, "/b/added", "--dry-run"), re.M), ["/b/added"])
        shell("echo theirs >b/moved", root)
        said = undo(server, root, number, "--skip-changed", "--dry-run")
        expect_equal(re.findall(r"(\S+) is skipped", said), ["/a/2", "/b/2", "/b/moved"])
        os.remove(root + "/b/moved")
        run(server, "compaction", to + 1)
        expect("now compacted" in undo(server, root + "/a", "--dry-run"), "no warning that renames are unknown")
        expect("compacted" not in undo(server, root, number), "a warning of renames that leave the root")
        expect_equal(shell(LISTING, root), wanted)


@test(limit=60)
def a_change_does_not_continue_one_that_was_undone(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("touch a b c", root)
        undo(server, root, span(root, "rm a b c"), "--yes")
        shell("rm a", root)
        expect_equal(changes(server.endpoint, root)[0]["may_continue"], 0)


@test(limit=120)
def a_listed_number_is_found_if_its_command_also_removed_an_old_leased_key(base: str) -> None:
    with served(base) as (server, (root, _)):
        run(server, "put", "/a", "good")
        run(server, "put", "/leased", "1", "--lease", run(server, "lease", "grant", 3600).stdout.split()[1])
        shell("for n in {1..300}; do echo $n >busy; done; sleep 1.1; rm a leased", root)
        undo(server, root, changes(server.endpoint, root)[0]["number"], "--yes")
        expect_equal(calls.read(root + "/a"), b"good")


@test(limit=60)
def a_printed_command_escapes_control_characters(base: str) -> None:
    with served(base) as (server, (root, _)):
        key = "/it's \\n\x1b[31m\n1"
        for value in "abcd":
            run(server, "put", key, value)
        said = undo(server, "/", changes(server.endpoint, "/")[2]["number"], status=1)
        expect("\x1b" not in said, repr(said))
        words = said.split("that first, run: keelfs ")[1].splitlines()[0]
        shell("'%s' %s --yes" % (os.path.abspath(rig.keelfs()), words), base)
        expect_equal(run(server, "get", key, "--print-value-only").stdout, "b\n")


@test(limit=120)
def the_commands_of_a_refusal_work_as_printed(base: str) -> None:
    with served(base) as (server, (root, other)):
        ways = (("undo that first", 1), ("undo that first", 3), ("other 2 files", 1), ("revert", 1))
        for n, (purpose, saves) in enumerate(ways):
            key, folder = "/it's %d" % n, root + "/it's %d" % n
            os.makedirs(folder + "/app", 0o755)
            shell("echo good | tee app/{a,b,state}", folder)
            numbers = span(root, "rm -r *%d/app" % n)
            shell("mkdir app;" + "echo $RANDOM$RANDOM | tee app/state;" * saves, other + key)
            state, later = shell("cat app/state", folder), changes(server.endpoint, key)[0]
            said = undo(server, key, numbers, status=1)
            expect("in %d (%s)" % (later["number"], later["short_author"]) in said, said)
            result = follow(said, purpose)
            if purpose == "undo that first":
                undo(server, key, numbers)
            elif purpose == "revert":
                follow(said.replace(" --dry-run", ""), purpose)
            else:
                expect("app/state is skipped" in result, result)
            expect_equal(shell("cat app/*", folder), "good\ngood\n" + (state if "other" in purpose else "good\n"), purpose)


@test(limit=60)
def a_refusal_says_if_its_revert_discards_earlier_parts(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir d; touch d/{1..4}; rm d/[12]; sleep 1.1; rm -r d", root)
        last = changes(server.endpoint, root)[0]["number"]
        run(server, "put", "/d/4", "new")
        said = undo(server, root, last, status=1)
        expect("also discards all earlier parts and later changes" in said, said)
        follow(said.replace(" --dry-run", ""), "revert")
        expect_equal(sorted(os.listdir(root + "/d")), ["1", "2", "3", "4"])


@test(limit=60)
def skipping_one_name_of_a_renamed_file_keeps_the_other(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir d; echo good | tee a b", root)
        numbers = span(root, "mv a b d")
        created = span(root, "echo new >a")
        expect("  rename d/b back to b\n" in undo(server, root, numbers, "--skip-changed"), "the question")
        expect_equal(shell("grep -r . * | sort", root), "a:new\nb:good\nd/a:good\n")
        shell("mv a c", root)
        expect("/a was renamed to /c" in undo(server, root, created), "where the file is")


@test(limit=60)
def what_has_replaced_a_directory_stays(base: str) -> None:
    with served(base) as (server, (root, _)):
        for key, number in change_examples.each_obstacle(server.endpoint, root):
            expect("has changed since" in undo(server, key, number, status=1), key)
            expect("is skipped" in undo(server, key, number, "--skip-changed"), key)
        run(server, "put", "/late/f", "1")
        run(server, "del", "/late/f")
        with refused_after_its_question(server, "/late/f"):
            os.symlink("elsewhere", root + "/late")
        for key in ("/two/a/f", "/two/b/f"):
            run(server, "put", key, "1")
        run(server, "del", "--prefix", "/two/")
        number = calls.revision(root)
        with refused_after_its_question(server, "/two"):
            run(server, "put", "/two/b", "1")
        expect("/two/b has changed since" in undo(server, "/two", number, status=1), "a file among the restored directories")


@test(limit=60)
def the_question_has_each_author_and_lists_deletions_first(base: str) -> None:
    with served(base) as (server, (root, other)):
        shell("echo 1 >a", root)
        numbers = span(root, "echo 2 >a; echo 1 | tee %s/z" % other)
        said = undo(server, root, numbers)
        expect(" via 127.0.0.1, tee: created z\n" in said and ", bash: changed a\n" in said, said)
        expect("  delete z\n  restore a\nUndo these 2 changes by 2 users?" in said, said)
        listed = run(server, "changes", root).stdout
        expect(bool(re.search(r", undo +undid \d+\.\.\d+: changed a; deleted z\n", listed)), listed)
        expect_equal(listed.count("(undone by "), 2, listed)
        said = undo(server, root, answer="n\n", status=1)
        expect("so this redoes" in said and "Redo it?" in said, said)
        follow(said, "further back")
        expect_equal(os.listdir(root), [])
        expect("give the path first" in undo(server, "4", status=1), "a number without a path")
        expect("has no history" in run(server, "changes", root + "/typo").stderr, "a mistyped path")
        said = shell("mkdir gone; cd gone; rmdir ../gone; ! '%s' --endpoints %s undo . 2>&1"
                     % (os.path.abspath(rig.keelfs()), server.endpoint), root)
        expect("working directory was removed" in said, said)


@test(limit=60)
def reports_and_the_keys_of_deployments_need_to_be_named(base: str) -> None:
    with served(base) as (server, (root, _)):
        for key in ("/f", "/deploy/web/stable", "/deploy/web/machines/a1"):
            run(server, "put", key, "1")
        listed = run(server, "changes", root)
        expect("machines" not in listed.stdout and "stable" in listed.stdout and "left out" in listed.stderr, str(listed))
        expect("created a1" in run(server, "changes", "/deploy/web/machines").stdout, "named reports")
        said = undo(server, root, "--dry-run")
        expect("Skipped 2 changes" in said and "would delete /f\n" in said, said)
        report = changes(server.endpoint, root)[0]["number"]
        expect("would delete /deploy/web/machines/a1" in undo(server, root, report, "--dry-run"), "a report by its number")


@test(limit=120)
def a_path_on_another_server_with_the_same_id_is_refused(base: str) -> None:
    rig.need_fuse()
    with contextlib.ExitStack() as stack:
        servers = []
        for name in ("here", "there"):
            flags = ["--name", "s1", "--listen-peer-urls", free_url()]
            server = stack.enter_context(Member(base + "/" + name, ["m"], arguments=flags).serve_clients())
            shell("echo old | tee f gone; echo new >f; rm gone", server.mounts[0])
            servers.append(server)
        here, foreign = servers[0], servers[1].mounts[0]
        for words in (("undo", foreign + "/gone", "--dry-run"), ("revert", foreign + "/f", "--to", "2", "--dry-run"),
                      ("changes", foreign), ("log", foreign + "/f"), ("diff", "2", foreign)):
            def is_refused() -> bool:
                done = remote.run("--endpoints", here.endpoint, *words)
                return done.returncode == 1 and "with the same ID" in done.stderr

            tap.wait_until(is_refused, 20, "the refusal of " + words[0])  # a mount that is slow to answer proves nothing
        run(here, "log", here.mounts[0] + "/f")


@test(limit=120)
def machines_have_names_and_a_key_does_not_excuse_a_foreign_path(base: str) -> None:
    here, web, there = joined.machines("here", "web", "there")
    here.init()
    there.init()
    web.join(here, here.token("--mount-only"), "--mount-only")
    path = there.mount + "/f"
    here.run("etcdctl", "put", path, "1")
    web.run("put", "/g", "1")
    tap.wait_until(lambda: re.search(" via web, .*\n.* via here, ", here.run("changes")), 20, "the machines' names")
    rig.need_program("etcdctl")
    subprocess.check_output(["etcdctl", "--endpoints", here.url, *here.credentials(), "put", "/h", "1"])
    expect("  unknown via here  " in here.run("changes", "/h"), "a machine that reports no user looks like one")
    tap.wait_until(lambda: "Error: '%s' is on the mount" % path in here.attempt("log", path).stderr, 20, "the refusal")
    tap.wait_until(lambda: "is taken as a key" in here.attempt("log", path, "--endpoints", here.url).stderr, 20, "the warning")


@test(limit=600, soak="it makes 900,000 writes")
def memory_does_not_grow_with_unrelated_history(base: str) -> None:
    with served(base) as (server, (root, _)):
        def check(*words: object) -> None:
            script = ("import resource, subprocess, sys; subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True);"
                      "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10)")
            peak = subprocess.check_output([sys.executable, "-c", script, rig.keelfs(), "--endpoints", server.endpoint,
                                            *map(str, words)],
                                           env={**os.environ, "ASAN_OPTIONS": "quarantine_size_mb=1:detect_leaks=0"})
            expect(int(peak) <= 100, "%s took %d MB" % (words, int(peak)))

        shell("echo good >f; echo bad >f", root)
        number = calls.revision(root)
        flood(server, 450000, int(run(server, "lease", "grant", 3600).stdout.split()[1], 16))
        check("changes", "--since", "1h")
        flood(server, 450000)
        check("undo", root, number, "--yes")
        expect_equal(calls.read(root + "/f"), b"good\n")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
