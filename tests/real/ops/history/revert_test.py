#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real revert" tier=ci seconds=540
"""`keelfs log`, `diff` and `revert` with paths, large files and large directories."""

import json
import os
import random
import shutil
import subprocess

from harness import calls, remote, rig, tap
from harness.bash import LIST, OTHER, shell
from harness.commands import run
from harness.member import standalone
from harness.remote import served
from harness.tap import expect, expect_equal, test


@test(limit=60)
def a_path_names_the_key_that_the_mount_shows_there(base):
    with served(base) as (server, roots):
        part = remote.Remote(base, server.endpoint, name="with space", mount_options="prefix=/app/")
        shell("mkdir -p app/sub; echo good >app/conf; echo other >app/conf.bak; ln -s conf app/link", roots[0])
        os.symlink(roots[0] + "/app/conf", base + "/outside")
        os.symlink(roots[0] + "/app", base + "/directory")
        good = calls.revision(roots[0])
        shell("echo changed >app/conf.bak", roots[0])
        part.start()
        try:
            for cwd, path in ((None, roots[0] + "/app/conf"), (None, roots[1] + "//app/./conf"),
                              (None, part.root + "/conf"), (roots[0] + "/app", "conf"), (part.root + "/sub", "../conf"),
                              (base, "outside"), (base, "directory/conf")):
                shell("echo bad >app/conf", roots[0])
                expect_equal(run(server, "log", path, cwd=cwd).stdout, run(server, "log", "/app/conf").stdout, path)
                expect_equal(run(server, "diff", good, path, "--name-only", cwd=cwd).stdout, "M /app/conf\n", path)
                run(server, "revert", path, "--to", good, cwd=cwd)
                expect_equal(shell("cat app/conf app/conf.bak", roots[0]), "good\nchanged\n", path)
        finally:
            part.close()
        shell("ln -sfn conf.bak app/link", roots[0])
        run(server, "revert", roots[0] + "/app/link", "--to", good)
        expect_equal(shell("readlink app/link; cat app/conf.bak", roots[0]), "conf\nchanged\n", "a link on the mount")

        run(server, "put", "/odd/..", "good")
        name, good = roots[0] + "/odd/" + os.listdir(roots[0] + "/odd")[0], calls.revision(roots[0])
        run(server, "del", "/odd/..")
        run(server, "revert", name, "--to", good)
        expect_equal(calls.read(name), b"good", "a file with an escaped name")


@test(limit=60)
def the_path_of_a_directory_selects_everything_in_it(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -p d/sub d2; echo 1 >d/sub/f; echo 1 >d2/f; echo 1 >d.txt", root)
        listed, good = shell(LIST, root + "/d"), calls.revision(root)
        shell("echo 2 >d2/f; echo 2 >d.txt", root)
        for change, path, flags in (("echo 2 >d/sub/f; touch d/new", "d", []), ("rm -r d", "d", []),
                                    ("rm -r d", "d", ["--prefix"]), ("rm -r d", "d/", []),
                                    ("rm -r d; echo x >d", "d", ["--yes"]), ("rm -r d/sub", "d/.", []),
                                    ("rm -r d", "d/sub/f", [])):
            shell(change, root)
            expect("/d/sub/f" in run(server, "diff", good, path, "--name-only", cwd=root).stdout, change)
            run(server, "revert", path, "--to", good, *flags, cwd=root)
            expect_equal(shell(LIST, root + "/d"), listed, change)
            expect_equal(shell("cat d2/f d.txt", root), "2\n2\n", "its neighbours")
        both = run(server, "log", "--prefix", "/d/").stdout + run(server, "log", "/d").stdout
        expect_equal(sorted(run(server, "log", root + "/d").stdout.splitlines()), sorted(both.splitlines()))


@test(limit=60)
def a_path_may_lead_through_a_link_to_a_deleted_directory(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -p d/sub; echo good >d/sub/f; ln -s d current; ln -s loop ../loop; ln -s $PWD/current ../etc", root)
        good = calls.revision(root)
        for path in (root + "/current/sub/f", "etc/sub/f", "etc/"):
            shell("rm -r d", root)
            run(server, "revert", path, "--to", good, cwd=base)
            expect_equal(calls.read(root + "/d/sub/f"), b"good\n", path)
        expect("no history" in run(server, "revert", "loop/f", "--to", good, status=1, cwd=base).stderr, "a loop of links")


@test(limit=60)
def a_key_that_is_restored_without_its_lease_is_named(base):
    with served(base) as (server, (root, _)):
        lease = run(server, "lease", "grant", 600).stdout.split()[1]
        run(server, "put", "/leader", "n1", "--lease", lease)
        held = calls.revision(root)
        run(server, "lease", "revoke", lease)
        expect("1 registration is left alone" in run(server, "revert", root, "--to", held).stderr, "no warning")
        expect_equal(calls.read_or_none(root + "/leader"), None, "the dead leader")
        said = run(server, "revert", root + "/leader", "--to", held).stderr
        expect("/leader was restored without its lease" in said, said)


@test(limit=60)
def the_key_of_a_directory_does_not_pass_for_its_files(base):
    with served(base) as (server, (root, _)):
        shell("mkdir d; echo good >d/f", root)
        words = ["revert", "/d/", "--to", calls.revision(root)]
        for change, status in (("echo bad >d/f", 1), ("rm -r d", 0)):
            shell(change, root)
            expect("add --prefix" in run(server, *words, status=status).stderr, change)
        expect("add --prefix" in run(server, "log", "/d/").stderr, "the log")
        run(server, *words, "--prefix")
        expect("nothing differs" in run(server, *words).stdout, "a directory that is already reverted")


@test(limit=60)
def log_and_diff_show_a_file_that_became_a_directory(base):
    with served(base) as (server, (root, _)):
        revisions = []
        for change in ("echo 1 >d", "rm d; mkdir d; echo 2 >d/f", "rm -r d; echo 3 >d"):
            shell(change, root)
            revisions.append(calls.revision(root))
            if len(revisions) > 1:
                expect_equal(run(server, "diff", *revisions[:2], "d", "--name-only", cwd=root).stdout,
                             "D /d\nA /d/\nA /d/f\n", change)
        expect_equal(run(server, "diff", revisions[1], "d", "--name-only", cwd=root).stdout, "A /d\nD /d/\nD /d/f\n")
        shell("rm d; mkdir d", root)
        expect_equal(run(server, "log", "d", cwd=root).stdout, run(server, "log", "--prefix", "/d").stdout)


def hunks(text):
    return text[text.index("\n@@ "):] if text else ""


def listing(root):
    """Maps each path of a file or link to its type, mode and contents."""
    found = {}
    for folder, _, names in os.walk(root):
        for path in (os.path.join(folder, name) for name in names):
            found[path[len(root):]] = (os.lstat(path).st_mode,
                                       os.readlink(path) if os.path.islink(path) else calls.read_or_none(path))
    return found


@test(limit=60, needs=("diff",))
def diff_prints_the_hunks_of_diffutils(base):
    long = b"".join(b"setting %d\n" % n for n in range(200))
    with served(base) as (server, (root, _)):
        for old, new in ((b"a\nc\n", b"a\nb\nc\n"), (b"a\nb\n", b"b\n"), (b"a", b"a"), (b"b\n", b"ab\n"), (b"", b"a\n"),
                         (b"a\nb", b""), (b"a", b"a\n"), (long, long.replace(b" 3\n", b"\n").replace(b"190", b"-"))):
            calls.put(root + "/f", old)
            calls.put(base + "/old", old)
            before = calls.revision(root)
            calls.put(root + "/f", new)
            wanted = subprocess.run(["diff", "-u", base + "/old", root + "/f"], capture_output=True, text=True).stdout
            expect_equal(hunks(run(server, "diff", before, root + "/f").stdout), hunks(wanted), repr((old, new)))


@test(limit=60, needs=("diff", "patch"))
def patch_applies_the_output_of_diff(base):
    with served(base) as (server, (root, _)):
        shell("mkdir t; cd t; seq 200 >long; seq 5 >'a b'; echo 1 >mode; echo 1 >'mode 2'; : >gone; echo 1 >removed; "
              "echo 1 >becomes-link; ln -s long becomes-file; ln -s long link; seq 3 >$(printf 'c\\001d'); "
              "echo 1 >'space '", root)
        before = calls.revision(root)
        shutil.copytree(root + "/t", base + "/copy/t", symlinks=True)
        shell("cd t; sed -i '3d; 190s/$/ on/' long; printf 6 >>'a b'; chmod 600 mode 'mode 2'; rm gone removed; : >empty; "
              "ln -sf long becomes-link; rm becomes-file; echo 2 >becomes-file; ln -sf mode link; echo 4 >>c?d; "
              "mkdir -p new/sub; echo 3 >new/sub/run; chmod 755 new/sub/run; echo 2 >'space '", root)
        done = subprocess.run([rig.keelfs(), "--endpoints", server.endpoint, "diff", str(before), "/t/"],
                              capture_output=True, check=True, env={"PATH": base, **rig.SANITIZERS})
        expect_equal(done.stderr, b"", "the messages without diffutils")
        patched = subprocess.run(["patch", "-p1", "--force", "-d", base + "/copy"], input=done.stdout,
                                 capture_output=True)
        expect_equal(patched.returncode, 0, "the status of patch: %s" % (patched.stdout + patched.stderr))
        expect_equal(listing(base + "/copy/t"), listing(root + "/t"), "the files")


@test(limit=60)
def diff_names_changes_that_a_patch_cannot_express(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -m 755 d; echo 1 >f; echo 1 >p; printf 'a\\0' >binary; echo 1 >touched", root)
        before = calls.revision(root)
        shell("chmod 700 d; chown 4007:4008 f; mkfifo -m 644 q; mv q p; printf 'b\\0' >binary; touch touched", root)
        os.setxattr(root + "/f", "user.a", b"1")
        text = run(server, "diff", before, "/").stdout
        for line in ("# /d/: mode changed from 0755 to 0700", "# /f: owner changed from 0:0 to 4007:4008", "Binary files differ",
                     "# /f: extended attributes changed", "# /p: type changed from file to fifo"):
            expect(line in text.splitlines(), "'%s' is not in:\n%s" % (line, text))
        expect("touched" not in text and "\0" not in text, text)
        expect("\n+b\0\n" in run(server, "diff", before, "/binary", "--text").stdout, "the lines with --text")


@test(limit=60)
def diff_reads_only_the_values_that_it_prints(base):
    with served(base) as (server, (root, _)):
        shell("echo 1 >a; echo 2 >b; head -c 1000000 /dev/zero >large", root)
        before = calls.revision(root)
        shell("echo 3 >a; rm b; for n in $(seq 100 170); do echo $n >n$n; done", root)
        lines = run(server, "diff", before, root, "--max-recv-bytes=100000").stdout.splitlines()
        expect_equal([line for line in lines if " " not in line], ["-1", "+3", "-2"] + ["+%d" % n for n in range(100, 171)])


@test(limit=60)
def a_name_with_history_is_a_key_and_one_without_is_reported(base):
    with served(base) as (server, (root, _)):
        shell("echo good >f; mkdir d; touch d/f", root)
        run(server, "etcdctl", "put", root + "/f", "key")
        good = calls.revision(root)
        run(server, "etcdctl", "del", root + "/f")
        shell("echo bad >f", root)
        expect(" deleted %s/f\n" % root in run(server, "log", root + "/f").stdout, "the history of the key")
        run(server, "revert", root + "/f", "--to", good)
        expect_equal((run(server, "get", root + "/f", "--print-value-only").stdout, calls.read(root + "/f")),
                     ("key\n", b"bad\n"))

        shutil.copytree(root + "/d", base + "/copy")  # with the attribute user.keelfs.key
        for name in ("/typo", root + "/typo", root + "/.keelfs/status", base + "/copy/f", "typo"):
            expect("has no history" in run(server, "revert", name, "--to", good, status=1).stderr, name)
            for words in (("log", name), ("diff", good, name)):
                done = run(server, *words)
                expect(done.stdout == "" and "has no history" in done.stderr, "%s: %s" % (words, done.stderr))
        expect("--prefix /d/" in run(server, "revert", "/d", "--to", good, status=1).stderr, "a directory's name")

        shell("touch brief; rm brief", root)
        expect("nothing differs" in run(server, "revert", root + "/brief", "--to", good).stdout, "a brief file")
        run(server, "compaction", calls.revision(root))
        expect_equal(run(server, "diff", calls.revision(root), root + "/d/f").stderr, "", "an unchanged file")
        expect("no history" not in run(server, "log", root + "/d/f").stderr, "a file with compacted history")

        os.mkdir(base + "/second")
        other = standalone(base=base + "/second")
        other.start()
        try:
            run(other, "put", "/d/f", "theirs")
            expect("belongs to cluster" in run(other, "revert", root + "/d/f", "--to", 1, status=1).stderr, "two clusters")
        finally:
            other.close()


@test(limit=120)
def large_files_are_reverted(base):
    with served(base) as (server, (root, _)):
        chance = random.Random(tap.SEED)
        large = {"d/a": chance.randbytes(300000), "d/b": chance.randbytes((64 << 20) - 5 if tap.SOAK else 5 << 20),
                 "e/c": chance.randbytes(1700000)}
        shell("mkdir d e; touch d/b; chmod 640 d/b; chown 5:5 d/b", root)
        for name, data in large.items():
            calls.put(root + "/" + name, data)
        listed, good = shell("find . -printf '%p %m %U %s\\n' | sort", root), calls.revision(root)
        for change, words in (("rm d/b", ["d/b"]), ("echo more >>d/b", ["d/b"]), ("rm -r d", ["d"]),
                              ("rm -r d e", [".", "--non-atomic"])):
            shell(change, root)
            before = calls.revision(root)
            if "--non-atomic" in words:
                expect("--non-atomic" in run(server, "revert", ".", "--to", good, status=1, cwd=root).stderr, "advice")
                expect_equal(calls.revision(root), before, "a refused revert changed something")
            run(server, "revert", *words, "--to", good, cwd=root)
            expect("--non-atomic" in words or calls.revision(root) == before + 1, "several revisions after " + change)
            expect(all(calls.read(root + "/" + name) == data for name, data in large.items()), "data after " + change)
            expect_equal(shell("find . -printf '%p %m %U %s\\n' | sort", root), listed, change)


@test(limit=120, needs=("etcd",))
def a_large_directory_is_reverted_in_several_transactions(base):
    for kind in ("keelfs", "etcd"):
        os.mkdir(base + "/" + kind)
        server = standalone(base=base + "/" + kind, kind=kind, arguments=["--max-txn-ops=50"])
        server.start()

        def fill(numbers, value):
            for at in range(0, len(numbers), 50):
                puts = "".join("put /d/%05d %s\n" % (n, value) for n in numbers[at:at + 50])
                expect_equal(remote.run("--endpoints", server.endpoint, "txn", input="\n%s\n\n" % puts).returncode, 0)

        try:
            count = 10100 if tap.SOAK else 200  # more than a page of keys
            fill(range(count), "good")
            wanted, good = run(server, "get", "--prefix", "/d/").stdout, 1 + count // 50
            run(server, "del", "/d/00010", "/d/00090")
            fill(range(count - 75, count + 75), "bad")
            words = ["revert", "--prefix", "/d/", "--to", good]
            expect("--non-atomic" in run(server, *words, status=128).stderr, "the advice")
            expect("reverted 230 keys" in run(server, *words, "--non-atomic").stdout, "the count")
            expect_equal(run(server, "get", "--prefix", "/d/").stdout, wanted, kind)
            expect("nothing differs" in run(server, *words).stdout, "a second revert")
        finally:
            server.close()


@test(limit=60)
def a_range_of_thousands_of_deleted_keys_has_one_response(base):
    """The member reads such a range in slices, and finds no key in any of them."""
    server = standalone(base=base, arguments=["--max-txn-ops=5000"])
    server.start()
    try:
        puts = "".join("put /d/%d x\n" % n for n in range(5000))
        expect_equal(remote.run("--endpoints", server.endpoint, "txn", input="\n%s\n\n" % puts).returncode, 0)
        run(server, "del", "--prefix", "/d/")
        expect("--non-atomic" in run(server, "revert", "--prefix", "/d/", "--to", 2, status=128).stderr, "the advice")
    finally:
        server.close()


@test(limit=120)
def no_revision_of_a_non_atomic_revert_exposes_a_private_file(base):
    """The other user may read either the old or the new contents of each directory, and never both."""
    states = {"opens": ("chmod 700", "chmod 755"), "closes": ("chmod 755", "chmod 700"),
              "given": ("chown 5", "chown 65534"), "taken": ("chown 65534", "chown 5")}
    with served(base) as (server, (root, _)):
        shell("mkdir t; cd t; mkdir -m 700 " + " ".join(states), root)
        for index, word in enumerate(("old", "new")):
            for name, commands in states.items():
                shell("%s .; for n in $(seq 70); do echo %s-%s >$n; done" % (commands[index], name, word),
                      "%s/t/%s" % (root, name))
            if word == "old":
                listed, good = shell(LIST, root + "/t"), calls.revision(root)
        before = calls.revision(root)
        run(server, "revert", root + "/t", "--to", good, "--non-atomic")
        expect_equal(shell(LIST, root + "/t"), listed)
        seen = set()
        for revision in range(before, calls.revision(root) + 1):
            for name in states:
                path = "%s/.keelfs/at/%d/t/%s" % (root, revision, name)
                directory = os.stat(path)
                if directory.st_mode & 1 or directory.st_uid == OTHER["user"]:
                    seen.update(shell("cat 1 9", path).split())  # the first and the last key
        expect_equal(seen, {"opens-new", "closes-old", "given-new", "taken-old"})


@test(limit=60)
def a_revert_spares_reports_and_warns_of_a_release(base):
    with served(base) as (server, (root, _)):
        service = root + "/deploy/web"
        shell("mkdir -p deploy/web/machines; cd deploy/web; echo old | tee stable machines/{a,b}", root)
        to = calls.revision(root)
        shell("echo new | tee stable machines/{a,c}; rm machines/b", service)
        for flags in (["--dry-run"], []):
            said = run(server, "revert", root, "--to", to, *flags).stderr
            expect("2 reports of agents are left alone" in said and "stable release of web," in said, said)
        expect_equal(shell("cat stable machines/*", service), "old\nnew\nold\nnew\n")
        expect("nothing else differs" in run(server, "revert", service, "--to", to).stdout, "only reports differ")
        expect_equal(run(server, "revert", "/deploy/web/machines/a", "--to", to).stderr, "")
        run(server, "revert", service + "/machines", "--to", to)
        expect_equal(shell("cat machines/*", service), "old\nold\n", "reports that were named")
        files = "inventory/machines web/machines/n1/conf"
        shell("mkdir inventory web/machines/n1; echo old | tee " + files, root + "/deploy")
        to = calls.revision(root)
        shell("echo new | tee " + files, root + "/deploy")
        run(server, "revert", root, "--to", to)
        expect_equal(shell("cat " + files, root + "/deploy"), "old\nold\n", "files that cannot be reports")


@test(limit=60)
def a_revert_turns_no_live_file_into_a_directory_or_the_reverse(base):
    with served(base) as (server, roots):
        shell("mkdir -p d/e; echo old | tee d/e/x d/f d/g", roots[0])
        good = calls.revision(roots[0])
        old = shell(LIST, roots[0])
        shell("cd d; rm -r e f g; echo live >e; mkdir f", roots[0])
        lease = run(server, "lease", "grant", "600").stdout.split()[1]
        run(server, "put", "--lease", lease, "/d/g/registration", "")
        live = shell(LIST, roots[0])
        for words, why in ((["/d/e/x"], "/d/e is now a file"), (["--prefix", "/d/e/"], "/d/e is now a file"),
                           (["/d/f"], "/d/f is now a directory"), (["--prefix", "/d/"], "/d/g is now a directory")):
            done = remote.run("--endpoints", server.endpoint, "revert", "--to", str(good), *words)
            expect(done.returncode == 1 and why in done.stderr, "%s: %s" % (words, done.stdout + done.stderr))
            expect_equal(shell(LIST, roots[0]), live, words)
        run(server, "lease", "revoke", lease)
        live = shell(LIST, roots[0])
        for prefix, why in ("/d/", "/d/e is now a file"), ("/d/f", "/d/f is now a directory"):
            done = remote.run("--endpoints", server.endpoint, "revert", "--to", str(good), "--prefix", prefix)
            expect(done.returncode != 0 and why in done.stderr and "--yes" in done.stderr, done.stdout + done.stderr)
            expect_equal(shell(LIST, roots[0]), live, prefix)
        run(server, "revert", "--prefix", "/d/", "--to", good, "--yes")  # this deletes what is in the way
        expect_equal(shell(LIST, roots[0]), old, "the whole directory")


@test(limit=60)
def a_key_that_also_has_keys_below_it_stops_no_revert(base):
    """Clients of etcd make such keys. The name is a directory before and after the revert."""
    has_value, has_none = ["put /d/web v", "put /d/web/a 1"], ["put /d/web/a 1", "put /d/web/b 2"]
    gains_value = ["del /d/web/a", "put /d/web v"]
    with standalone(base=base) as server:
        for old, changes, selection, wanted in (
                (has_value, ["del /d/web", "put /d/web/b 2"], "--prefix /d/", "/d/web /d/web/a"),
                (has_none, gains_value, "--prefix /d/", "/d/web/a /d/web/b"),
                (has_none, gains_value, "/d/web/a", "/d/web /d/web/a /d/web/b")):
            for words in "del --prefix /d/", *old:
                run(server, *words.split())
            good = json.loads(run(server, "get", "/d/", "-w", "json").stdout)["header"]["revision"]
            for words in changes:
                run(server, *words.split())
            done = run(server, "revert", "--to", good, *selection.split())
            expect("--yes" not in done.stderr, done.stderr)
            expect_equal(run(server, "get", "--prefix", "/d/", "--keys-only").stdout.split(), wanted.split(), selection)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
