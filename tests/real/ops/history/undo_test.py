#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real undo" tier=quick seconds=240
"""`keelfs log`, `diff` and `revert` with times, and names that are both a key and a path."""

import datetime
import json
import os
import signal
import subprocess
import time

from harness import calls, remote, rig, tap
from harness.bash import shell
from harness.remote import served
from harness.tap import expect, expect_equal, test

ZONE = datetime.timezone(datetime.timedelta(hours=5, minutes=30))


def run(server, *words, status=0, cwd=None):
    name = words[:1] if words[0] == "etcdctl" else ()
    done = subprocess.run([rig.keelfs(), *name, "--endpoints", server.endpoint, "--command-timeout=60s",
                           *map(str, words[len(name):])],
                          capture_output=True, text=True, cwd=cwd, env={**os.environ, **rig.SANITIZERS, "TZ": "IST-5:30"})
    expect_equal(done.returncode, status, "the exit status of %s: %s%s" % (words, done.stdout, done.stderr))
    return done


def now():
    """The local time without a zone, apart from the changes before and after it."""
    time.sleep(0.01)
    text = datetime.datetime.now(ZONE).strftime("%Y-%m-%d %H:%M:%S.%f")
    time.sleep(0.01)
    return text


@test(limit=60)
def a_time_works_in_place_of_a_revision(base):
    with served(base) as (server, (root, _)):
        shell("mkdir d; echo 1 >d/a; echo 1 >d/b; echo 1 >d/c", root)
        good, first = calls.revision(root), now()
        shell("echo 2 >d/a; rm d/b; chmod 600 d/c; touch d/new", root)
        bad, second = calls.revision(root), now()
        shell("echo 3 >d/a", root)
        done = run(server, "diff", first, second, root + "/d")
        expect_equal(done.stdout, run(server, "diff", good, bad, root + "/d").stdout)
        expect("revision %d, which was current at %s +0530" % (good, first[:19]) in done.stderr, done.stderr)
        for since in (second, bad):
            expect_equal(run(server, "log", "--since", since, root + "/d").stdout, run(server, "log", "-n1", "/d/a").stdout)
        expect_equal(run(server, "diff", "0s", root + "/d").stdout, "", "since now")
        expect_equal(run(server, "log", "--since", bad + 1, root + "/d").stdout, "", "since the newest revision")

        expect_equal(run(server, "revert", root + "/d", "--to", first, "--dry-run").stdout.splitlines(), [
            "would restore /d/a", "would recreate /d/b", "would restore the attributes of /d/c", "would delete /d/new",
            "would revert 4 keys to revision %d; nothing was changed" % good])
        plan = json.loads(run(server, "revert", root + "/d", "--to", first, "--dry-run", "-wjson").stdout)
        expect_equal([c["action"] for c in plan["changes"]], ["restore", "recreate", "attributes", "delete"])
        expect_equal(calls.revision(root), bad + 1, "the revision after a dry run")
        shell("rm -r d", root)
        run(server, "revert", root + "/d", "--to", first)
        expect_equal(shell("cat d/*", root), "1\n1\n1\n")
        for text, says in (("2200-01-01", "in the future"), ("2026-02-30", "bad revision or time")):
            expect(says in run(server, "revert", "/d/a", "--to", text, status=128).stderr, text)


@test(limit=60)
def a_time_before_the_history_points_to_the_backups(base):
    with served(base) as (server, (root, _)):
        shell("echo 1 >f", root)
        early = now()
        shell("echo 2 >f; echo 3 >f", root)
        for when in ("yesterday", early):  # before the first write, and before a compaction
            for words, status in ((("revert", "/f", "--to", when), 1), (("diff", when, "/f"), 1),
                                  (("log", "/f", "--since", when), 0)):
                said = run(server, *words, status=status).stderr
                expect("reaches back only to 2" in said and "backup" in said, said)
            if when != early:
                run(server, "compaction", calls.revision(root))
        expect_equal(calls.read(root + "/f"), b"3\n")


@test(limit=60)
def a_path_that_is_taken_as_a_key_causes_a_warning_with_the_right_key(base):
    with served(base) as (server, (root, _)):
        shell("mkdir app; echo 1 >app/f", root)
        os.symlink(root + "/app/f", base + "/link")
        part = remote.Remote(base, server.endpoint, name="part", mount_options="prefix=/app/")
        part.start()
        try:
            for words in (("etcdctl", "put", root + "/app/f", "2"), ("get", part.root + "/f"),
                          ("get", base + "/link"), ("get", "f")):
                # A slow mount is not waited for.
                tap.wait_until(lambda: run(server, *words, cwd=part.root).stderr.endswith("the file's key is '/app/f'\n"),
                               30, "the warning of %s" % (words,))
            before = calls.revision(root)
            for words in (("put", root + "/app/f", "2"), ("del", root + "/app/f"), ("del", root + "/app/", "--prefix"),
                          ("put", root + "/new/f", "2"), ("put", part.root + "/f", "2")):
                expect("but this command takes a key; the " in run(server, *words, status=128).stderr, words)
            expect_equal((calls.revision(root), calls.read(root + "/app/f")), (before, b"1\n"))
            expect("is taken as a key" in run(server, "put", root + "/app/g", "2").stderr, "beside a key of that kind")
            expect_equal(run(server, "get", "/app/f", cwd=root).stderr, "", "for a key")
            os.mkdir(part.root + "/sub")
            os.mkdir(base + "/bound")
            subprocess.run(["mount", "--bind", part.root + "/sub", base + "/bound"], check=True)
            part.process.send_signal(signal.SIGSTOP)
            try:
                expect("'/f' unless the mount has a prefix" in run(server, "put", part.root + "/f", "3").stderr,
                       "a mount that hangs may have its own path as its prefix")
                expect("key is '/sub/f' unless" in run(server, "get", base + "/bound/f").stderr, "through a bind mount")
                both = subprocess.run([rig.keelfs(), "etcdctl", "--endpoints", server.endpoint, "put", part.root + "/f", "4"],
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={**os.environ, **rig.SANITIZERS})
                expect(both.stdout.startswith(b"OK\nWarning: "), "the request waited for the mount: %r" % both.stdout)
                expect("created" in run(server, "log", part.root + "/f").stdout, "the key's history")
            finally:
                part.process.send_signal(signal.SIGCONT)
                subprocess.run(["umount", base + "/bound"], check=True)
        finally:
            part.close()


@test(limit=60)
def a_revert_of_a_stray_key_does_not_pass_for_one_of_the_file(base):
    with served(base) as (server, (root, _)):
        path = root + "/f"
        run(server, "etcdctl", "put", path, "stray")
        for change in ("get", "del"):
            run(server, "etcdctl", change, path)
            shell("echo good >f", root)
            good = calls.revision(root)
            expect("nothing differs" in run(server, "revert", path, "--to", good).stdout, "while neither differs")
            shell("echo bad >f", root)
            for words in (("log", path), ("diff", good, path)):
                expect("is taken as the key; for the path, give '/f'" in run(server, *words).stderr, words)
            expect("keelfs revert '/f' --to %d" % good in run(server, "revert", path, "--to", good, status=1).stderr, change)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
