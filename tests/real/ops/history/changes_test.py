#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real changes" tier=ci seconds=540
"""`keelfs changes` and `keelfs undo`."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import shlex
import threading
import time
from typing import Any

from harness import calls, change_examples, remote, rig, tap
from harness.change_examples import LISTING, VIM, changes, shell
from harness.commands import run
from harness.remote import served
from harness.tap import expect, expect_equal, test
from harness.undos import refused_after_its_question, span, undo


def summaries(server: Any, *words: str) -> list[str]:
    return [one["summary"] for one in changes(server.endpoint, *words)]


@test(limit=240)
def everyday_commands_are_undone_beside_another_writer(base: str) -> None:
    with served(base) as (server, (root, other)):
        os.mkdir(root + "/d")
        stop, lines = threading.Event(), []

        def write() -> None:
            while not stop.wait(0.02):
                with open(other + "/d/busy", "a") as file:
                    lines.append(file.write("x"))

        writer = threading.Thread(target=write)
        writer.start()
        try:
            for found in change_examples.each(server.endpoint, root + "/d"):
                for change in found:
                    undo(server, root + "/d", change["number"], "--yes")
        finally:
            stop.set()
            writer.join()
        expect_equal(calls.read(root + "/d/busy"), b"x" * len(lines), "the other machine's file")


@test(limit=60)
def the_list_has_local_times_short_authors_and_diffs(base: str) -> None:
    with served(base) as (server, (root, other)):
        shell("echo good >f; echo x >.f.swp", root)
        shell("echo bad >f", other)
        lease = run(server, "lease", "grant", 600).stdout.split()[1]
        run(server, "put", "/leader", "n1", "--lease", lease)
        run(server, "put", "/servers/n1", "up", "--lease", lease)
        run(server, "lease", "revoke", lease)
        expect("keys with a lease" in run(server, "changes", "/servers").stderr, "the list does not say what it omits")
        run(server, "put", "/a\x1b\n", "1")
        run(server, "put", "/f2", "1")
        expect_equal(summaries(server), ["created /f2", r'created "/a\033\n"', "changed /f", "created /f"])
        expect_equal(summaries(server, "/leader"), ["deleted /leader", "created /leader"])
        expect_equal(summaries(server, "/.f.swp"), ["created /.f.swp"])
        new, old = changes(server.endpoint, "/f")
        expect(new["short_author"].endswith(" via 127.0.0.1, bash") and " via " not in old["short_author"], str(new))
        text = remote.run("--endpoints", server.endpoint, "changes", "/f", "-p", "-n", "1",
                          env={**os.environ, "TZ": "CET-1"}).stdout
        local = shell("TZ=CET-1 date -d %s '+%%F %%T'" % new["time"], base).strip()
        expect(text.startswith("%d  %s  " % (new["number"], local)) and text.endswith("-good\n+bad\n"), text)


@test(limit=60)
def an_undo_asks_and_can_be_undone(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("echo good >f; echo bad >f", root)
        revision = calls.revision(root)
        expect("  restore /f\nUndo it? [y/N]" in undo(server, "/f", answer="\n", status=1), "no question")
        undo(server, "/f", answer="", status=1)
        expect("would restore /f" in undo(server, "/f", "--dry-run"), "no plan")
        for words in (["--yes"], ["x"], ["1.."], ["1.2"]):
            undo(server, "/f", *words, status=128)
        expect("has no change 99" in undo(server, "/f", 99, status=1), "a wrong number")
        expect_equal(calls.revision(root), revision)
        for value in (b"good\n", b"bad\n", b"good\n"):
            undo(server, root + "/f")
            expect_equal(calls.read(root + "/f"), value)
        expect("left to undo" in undo(server, "/f", revision), "a change that is already undone")


@test(limit=90)
def an_undo_destroys_nothing_else(base: str) -> None:
    with served(base) as (server, (root, other)):
        shell("echo 1 >f", root)
        for change, later in (("echo 2 >f", "echo 3 >f"), ("echo 4 >f", "chmod 600 f"), ("rm f", "mkdir f")):
            numbers = span(root, change)
            shell(later, other)
            expect("has changed since" in undo(server, root, numbers, status=1), later)
        numbers = span(root, "mkdir -p d/e; echo 1 >d/mine")
        with refused_after_its_question(server, root, numbers):
            shell("echo 1 >d/theirs", other)
        expect("/d/ stays" in undo(server, root, numbers), "no warning")
        expect_equal(os.listdir(root + "/d"), ["theirs"])
        numbers = span(root, "touch d/{100..170}")
        with refused_after_its_question(server, root, numbers):
            shell("echo 1 >d/170", other)
        expect_equal(len(os.listdir(root + "/d")), 72, "the files after a refusal")
        shell("ln d/theirs link; echo 2 >link", root)
        expect("hard links, which change with it" in undo(server, "/link"), "no warning")
        shell("rm -r d", root)
        run(server, "compaction", calls.revision(root) - 1)
        expect("compacted" in undo(server, "/d", status=1), "a change without its beginning")


@test(limit=120)
def a_rename_is_undone_whole_from_either_side(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir -p a/sub b; echo good | tee f a/x a/sub/y a/sub/z; echo other >b/x", root)
        before = shell(LISTING, root)
        for command, path in (("mv a/x b/new", "a"), ("mv a/x b/new", "b"), ("mv a/x b/x", "a"), ("mv a/x b/x", "b/x"),
                              ("mv a/sub b", "b/sub/y"), ("sed -i s/good/bad/ f", "f"), (VIM + "-c wq f", "f")):
            undo(server, root + "/" + path, span(root, command))
            expect_equal(shell(LISTING, root), before, "%s, undone at %s" % (command, path))
        for command, path in (("mv a/x b/x", "/a/x"), ("mv a/sub b", "/a")):
            moved = shell(command + ";" + LISTING, root)
            undo(server, path)
            undo(server, path)
            expect_equal(shell(LISTING, root), moved, "the undo of the undo of " + command)
        shell("mv f b; echo edited >b/f", root)
        expect("/b/f has changed since" in undo(server, "/f", status=1), "an edit outside the path")


@test(limit=120)
def the_undo_of_a_move_hides_and_loses_no_file(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir conf x y; echo 1 | tee a k conf/g x/same y/same x/only x/out f; echo 2 >'#f#'", root)
        for change, later, path in (("mv conf old", "ln -s x conf", "/old"), ("mv a b", "mkdir a", "/b"),
                                    ("mv k l", "mv l m", "/"), ("mv x/out n", "mv n o", "/x")):
            numbers = span(root, change)
            shell(later, root)
            expect("has changed since" in undo(server, path, numbers, status=1), later)
        before = shell(LISTING, root)
        for change, path in (("mv x/same y", "/y"), ("mv '#f#' f", "/")):
            shell("mkdir gap; rmdir gap;" + change, root)  # other programs separate it from the last mv
            undo(server, path)
            expect_equal(shell(LISTING, root), before, change)
        for name in ("only", "same"):
            shell("mkdir y/gap-" + name, root)
            start = time.monotonic()
            with open(root + "/y/" + name, "w") as file:
                file.write("copy")
            os.unlink(root + "/x/" + name)
            if time.monotonic() - start < 1:  # an overloaded machine may have paused between the two
                expect("/x/%s was removed" % name in undo(server, "/y", "--dry-run"), "no warning")


@test(limit=60)
def a_save_without_effect_is_skipped_but_a_move_is_not(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("echo good | tee f g; mv g h; echo bad >f; sed -i s/absent/x/ f", root)
        undo(server, "/f")
        expect_equal(calls.read(root + "/f"), b"good\n")
        shell("mv h f", root)
        undo(server, "/f")
        expect_equal(shell("grep . *", root), "f:good\nh:good\n")


@test(limit=120)
def an_undo_that_fails_keeps_the_moved_files(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir app staging; touch app/{1..70}; echo moved | tee staging/{1..140}", root)
        numbers = span(root, "mv staging/* app")
        before = shell(LISTING, root)
        run(server, "quota", "set", "/staging/", "100")
        undo(server, "/app", numbers, status=1)
        expect_equal(shell(LISTING, root), before)


@test(limit=60)
def a_permanent_file_is_not_restored_with_a_lease(base: str) -> None:
    with served(base) as (server, (root, _)):
        lease = run(server, "lease", "grant", 600).stdout.split()[1]
        run(server, "put", "/leased", "1", "--lease", lease)
        shell("echo 2 >f; mv leased f", root)
        for path in ("/", "/f"):
            expect("now has a lease" in undo(server, path, status=1), path)


@test(limit=180, soak="it makes 131,840 writes")
def a_short_list_stops_its_search_behind_leased_keys(base: str) -> None:
    with served(base) as (server, _):
        lease = run(server, "lease", "grant", 600).stdout.split()[1]
        run(server, "put", "/f", "1")
        puts = [{"request_put": {"key": "AAAA%04d" % n, "lease": str(int(lease, 16))}} for n in range(128)]
        with contextlib.closing(http.client.HTTPConnection(server.endpoint.split("//")[-1])) as connection:
            for _ in range(1030):
                connection.request("POST", "/v3/kv/txn", json.dumps({"success": puts}))
                expect(json.load(connection.getresponse())["succeeded"], "a transaction failed")
        expect("only the last 131072 writes" in run(server, "changes", "-n", 1).stderr, "an unbounded search")
        expect("created /f" in run(server, "changes", "-n", 1, "--since", 1).stdout, "the suggested search")


@test(limit=120)
def an_interrupted_undo_is_finished(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir -m 700 d; for n in {1..150}; do printf %1000d $n >d/$n; done", root)
        before, numbers = shell(LISTING, root), span(root, "rm -r d")
        run(server, "quota", "set", "/d/", "130KiB")
        said = undo(server, "/d", numbers, status=1)
        expect("several transactions" in said and 0 < len(os.listdir(root + "/d")) < 150, said)
        run(server, "quota", "remove", "/d/")
        remote.run(*shlex.split(said.rsplit("run: keelfs ", 1)[1]), "--yes")
        expect_equal(shell(LISTING, root), before)


@test(limit=60)
def a_confined_user_is_told_of_renames_across_its_boundary(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir app secret; echo good | tee app/f app/out secret/name; echo bad >app/f;"
              "mv secret/name app/in; mv app/out secret", root)
        for line in ("user add root:pw", "user grant-role root root", "user add al:pw", "role add al", "user grant-role al al",
                     "role grant-permission al readwrite /app/ --prefix", "auth enable"):
            run(server, *line.split())
        user = "--user=al:pw"
        expect("secret" not in run(server, "changes", "/app", user).stdout, "a name that the user may not read")
        expect("permission denied" in run(server, "changes", "/secret", user, status=1).stderr, "another directory")
        expect("may have been moved in" in undo(server, "/app/in", user, "--dry-run"), "no warning")
        expect("was moved out" in undo(server, "/app/out", user, status=1), "half a rename")
        undo(server, "/app/f", user)
        expect_equal(run(server, "get", "/app/f", user).stdout, "/app/f\ngood\n\n")


@test(limit=60)
def a_confined_user_is_told_of_each_file_that_a_revert_may_have_moved_in(base: str) -> None:
    with served(base) as (server, (root, _)):
        shell("mkdir app secret; echo good | tee app/deleted app/moved", root)
        before = json.loads(run(server, "get", "/app/", "-w", "json").stdout)["header"]["revision"]
        shell("rm app/deleted; mv app/moved secret; mkdir secret/{1..70}", root)
        run(server, "revert", "--prefix", "/", "--to", str(before), "--non-atomic")
        for line in ("user add root:pw", "user grant-role root root", "user add al:pw", "role add al", "user grant-role al al",
                     "role grant-permission al readwrite /app/ --prefix", "auth enable"):
            run(server, *line.split())
        said = undo(server, "/app", "--user=al:pw", "--dry-run")
        expect("/app/moved may have been moved in" in said, said)


@test(limit=60)
def revisions_without_an_author_never_merge(base: str) -> None:
    with served(base, "etcd") as (server, (root,)):
        shell("echo 1 >a; echo 2 >b; mv b c", root)
        expect_equal(summaries(server, "/"), ["deleted b; created c", "created b", "created a"])
        undo(server, "/c")
        expect_equal(shell("grep . *", root), "a:1\nb:2\n")


@test(limit=60)
def revert_says_what_it_deletes_and_how_to_get_it_back(base: str) -> None:
    with served(base) as (server, (root, _)):
        before = shell("""mkdir "it's"; touch "it's"/{1..70} f;""" + LISTING, root)
        for words, deleted in (([root + "/f"], "deleted /f,"), ([root + "/it's", "--non-atomic"], "deleted /it's/ (70 files)")):
            said = run(server, "revert", *words, "--to", 1).stderr
            expect(deleted in said, said)
            remote.run(*shlex.split(said.split("run: keelfs ")[1]))
            expect_equal(shell(LISTING, root), before)
        revision = calls.revision(root)
        before = shell("rm f; mkdir f g; touch f/x;" + LISTING, root)
        for path, where in (("./f", root), (".", root + "/g")):
            said = remote.run("--endpoints", server.endpoint, "revert", path, "--to", str(revision), "--yes", cwd=where).stderr
            remote.run(*shlex.split(said.split("run: keelfs ")[1]), cwd=root)
            expect_equal(shell(LISTING, root), before, path)


@test(limit=60)
def the_hint_of_revert_names_the_cluster_from_the_environment(base: str) -> None:
    with served(base) as (server, (root, _)):
        variable = "ETCDCTL_ENDPOINTS=%s " % server.endpoint
        program = shlex.quote(os.path.abspath(rig.keelfs()))
        for setting in ("", variable):
            said = shell("echo 1 >f; %s%s revert /f --to 1 2>&1 >/dev/null" % (variable, program), root)
            expect(server.endpoint in said, said)
            hint = said.split("run: keelfs")[1].strip()
            expect_equal(shell("%s%s %s 2>&1 >/dev/null; cat f" % (setting, program, hint), root), "1\n")


@test(limit=60)
def the_hint_for_an_unknown_change_lists_the_same_cluster_and_path(base: str) -> None:
    with served(base) as (server, (root, _)):
        program = shlex.quote(os.path.abspath(rig.keelfs()))
        said = shell("echo 1 >'a b'; ! %s undo --endpoints %s '/a b' 99 2>&1" % (program, server.endpoint), root)
        expect(server.endpoint in said, said)
        listed = shell(program + said.split("run: keelfs")[1], root)
        expect("a b" in listed, listed)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
