#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real trial_history" tier=ci seconds=780
"""What a share needs of the history commands and of a directory's extended attributes."""

import contextlib
import errno
import hashlib
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import calls, cluster, remote, rig, tap, trial_examples
from harness.change_examples import LISTING, PUBLISH, changes, shell
from harness.remote import served
from harness.tap import expect, expect_equal, test
from harness.trial_examples import FAILED, PREFIX, SETTLED, TRYING, attributes, make_directory, report, trial


def run(server, *words, status=0):
    done = remote.run("--endpoints", server.endpoint, *map(str, words))
    expect_equal(done.returncode, status, "the exit status of %s: %s%s" % (words, done.stdout, done.stderr))
    return done.stdout + done.stderr


def undo_last(server, key, meanwhile):
    """Calls `meanwhile` between the question and the answer. Returns the exit status and the messages."""
    with subprocess.Popen([rig.keelfs(), "--endpoints", server.endpoint, "undo", key], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env={**os.environ, **rig.SANITIZERS}) as undo:
        said = b""
        while not said.endswith(b"[y/N] "):
            more = os.read(undo.stdout.fileno(), 4096)
            expect(more, "no question: %r" % said)
            said += more
        meanwhile()
        said += undo.communicate(b"y\n")[0]
    return undo.returncode, said.decode()


@test(limit=120)
def undo_takes_back_the_change_before_a_trial_and_keeps_the_trial(base):
    with served(base) as (server, (root, _)):
        for key, number, description in trial_examples.each_directory(server.endpoint, root):
            status, said = undo_last(server, key, lambda: trial(root + key))
            expect(status == 0 and "undid %d;" % number in said and ": " + description in said, said)
        make_directory(server.endpoint, root, "first", "put")
        os.chmod(root + "/first/d", 0o700)
        status, said = undo_last(server, "/first/d", lambda: trial(root + "/first/d"))
        expect_equal((status, os.stat(root + "/first/d").st_mode & 0o777, attributes(root + "/first/d")),
                     (0, 0o755, {PREFIX + "1": b"good"}), "if the first trial comes after the plan: " + said)


@test(limit=60)
def a_trial_hides_no_other_change_of_its_directory(base):
    with served(base) as (server, (root, _)):
        shell("mkdir d; echo 1 >d/f; chmod 750 d", root)
        trial(root + "/d")
        os.setxattr(root + "/d", "user.note", b"1")
        expect_equal(changes(server.endpoint, "/d")[0]["number"], calls.revision(root))
        status, said = undo_last(server, "/d", lambda: (os.chmod(root + "/d", 0o700), trial(root + "/d")))
        expect(status == 1 and "has changed since, last in %d" % changes(server.endpoint, "/d")[0]["number"] in said, said)


@test(limit=60)
def a_trial_does_not_split_a_change(base):
    with served(base) as (server, (root, _)):
        for n in range(20):  # on an overloaded machine, a pause of a second may rightly split a change
            folder, start = root + "/d%d" % n, time.monotonic()
            os.mkdir(folder)
            calls.put(folder + "/a", b"1")
            trial(folder)
            calls.put(folder + "/b", b"1")
            os.chmod(folder, 0o750)
            if time.monotonic() - start < 1:
                break
        else:
            raise tap.Skip("the machine is too busy")
        trial(folder)
        listed = changes(server.endpoint, folder)
        expect_equal([len(one["files"]) for one in listed], [3], listed)
        run(server, "undo", folder, listed[0]["number"], "--yes")
        expect(not os.path.exists(folder), "the directory is left")


@test(limit=60)
def diff_and_revert_ignore_a_trial_and_log_names_it(base):
    with served(base) as (server, (root, _)):
        for name, how in (("marked", "mkdir d; echo good >d/f"), ("unmarked", "put")):
            make_directory(server.endpoint, root, name, how)
            key, revisions = "/%s/d/" % name, []
            folder = root + key
            for _ in range(2):
                revisions.append(calls.revision(root))
                kept = trial(folder)
            for to in revisions:
                expect_equal(run(server, "diff", to, folder) + run(server, "diff", to, folder, "--name-only"), "", name)
                expect("nothing differs" in run(server, "revert", folder, "--to", to), name)
            count = calls.revision(root) - revisions[0]
            for flags, text in (([], "trial of a share"), (["-p"], "trial of a share"), (["-wjson"], '"trial":true')):
                expect_equal(run(server, "log", folder, *flags).count(text), count, flags)
            for to in revisions:
                os.chmod(folder, 0o700)
                said = run(server, "diff", to, folder)
                expect("0700" in said and "extended" not in said, said)
                run(server, "revert", folder, "--to", to)
                expect_equal((os.stat(folder).st_mode & 0o777, attributes(folder)), (0o755, kept), name)
            shell("rm -r d", root + "/" + name)
            run(server, "revert", folder, "--to", revisions[1])
            expect_equal((os.listdir(folder), attributes(folder)), (["f"], {}), name)
        trial(folder)
        run(server, "compaction", calls.revision(root))
        expect_equal(changes(server.endpoint, folder), [], "after a compaction")


@test(limit=60)
def a_trial_at_the_root_of_a_mount_does_not_block_the_undo_of_its_removal(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -m 750 d; echo good >d/f", root)
        with remote.Remote(base, server.endpoint, name="part", mount_options="prefix=/d/") as part:
            shell("rm -r d", root)
            kept = trial(part.root)
            run(server, "undo", "/d", changes(server.endpoint, "/d")[0]["number"], "--yes")
            expect_equal((os.stat(root + "/d").st_mode & 0o777, os.listdir(part.root), attributes(part.root)),
                         (0o750, ["f"], kept))


@test(limit=120)
def undo_gives_other_contents_the_current_time(base):
    rig.need_program("vim")
    with served(base) as (server, (root, _)):
        for key, _, numbers in trial_examples.each_time(server.endpoint, root):
            for number in numbers:
                run(server, "undo", key, number, "--yes")


@test(limit=120)
def revert_gives_other_contents_the_current_time_and_can_be_repeated(base):
    rig.need_program("vim")
    with served(base) as (server, (root, _)):
        for key, to, _ in trial_examples.each_time(server.endpoint, root):
            run(server, "revert", root + key, "--to", to)
            expect("nothing differs" in run(server, "revert", root + key, "--to", to), key)
        to = calls.revision(root)
        os.utime(root + key + "f", (5, 5))
        run(server, "revert", root + key, "--to", to)
        expect_equal(os.stat(root + key + "f").st_mtime, trial_examples.OLD, "after a change of times only")


def refusal(server, path):
    done = remote.run("--endpoints", server.endpoint, "undo", path, input="y\n")
    expect(done.returncode == 1 and "[y/N]" not in done.stderr, "the undo of %s: %s" % (path, done.stdout + done.stderr))
    return done.stderr


@test(limit=60)
def undo_needs_a_number_while_an_edit_is_unpublished(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -p etc/web/sites etc/other; echo good | tee etc/other/f etc/hosts etc/web/sites/f", root)
        folder, before = root + "/etc/web", shell(LISTING, root)
        for records, texts in ((FAILED, ["has failed on n2,", "'keelfs share web --reset' there"]),
                               (TRYING, ["being tried on n3,"])):
            report(folder, records)
            for path in (root, root + "/etc", folder, "/etc/web/", folder + "/sites", folder + "/sites/f"):
                said = refusal(server, path)
                expect(all(text in said for text in texts + ["A number still undoes"]), said)
            expect("share" not in run(server, "undo", root + "/etc/other", "--dry-run"), "another directory")
        report(folder, {"on.\x1b[2J@0": b"failed $(reboot)\n"})
        said = refusal(server, folder)
        expect("\x1b" not in said and "share NAME --reset" in said, said)
        report(folder, SETTLED)
        expect("share" not in run(server, "undo", folder, "--dry-run"), "without an edit")

        scope = "f%s." % hashlib.sha256(b"hosts").hexdigest()[:8]
        for records in (FAILED, TRYING):
            report(root + "/etc", {"11": b"good n1", **{scope + name: value for name, value in records.items()}})
            for path in (root, root + "/etc", root + "/etc/hosts"):
                expect("--reset" in refusal(server, path), path)
            expect("share" not in run(server, "undo", folder, "--dry-run"), "beside a shared file")
        expect_equal(shell(LISTING, root), before)

        report(folder, FAILED)
        shell("rm sites/f", folder)
        said = run(server, "undo", folder, calls.revision(root), "--yes")
        expect("Warning: an edit of the share in /etc/web/ has failed on n2" in said, said)
        expect_equal(shell(LISTING, root), before)
        run(server, "compaction", calls.revision(root))
        expect("failed on n2" in refusal(server, root), "after a compaction")


@test(limit=60)
def undo_finds_an_unpublished_edit_in_a_large_path(base):
    with served(base) as (server, (root, _)):
        for first in range(0, 2100, 100):
            puts = "".join("put /a/%d 1\n" % n for n in range(first, first + 100))
            remote.run("--endpoints", server.endpoint, "txn", input="\n" + puts + "\n\n", check=True)
        shell("mkdir web; echo 1 >web/f; touch other", root)
        report(root + "/web", FAILED)
        expect("failed on n2" in refusal(server, root), "an edit after the last change")
        run(server, "compaction", int(shell("touch later; cat .keelfs/revision", root)))
        run(server, "put", "/web/f", "2")
        expect("failed on n2" in refusal(server, root), "an edit before the last change")


@test(limit=60)
def a_publication_is_one_change_at_every_path(base):
    with served(base) as (server, (root, _)):
        folder = root + "/d"
        shell("mkdir -p d/sub; cd d; echo 1 | tee sub/gone sub/conf; %s ed conf=1 other=1" % PUBLISH, root)

        def state():
            return shell(LISTING, folder), attributes(folder + "/conf"), attributes(folder + "/sub/conf")

        before = state()
        for program, is_compacted in (("vim%d", False), ("keelfs", False), ("vim%d", True)):
            for path, summary in (("", "changed conf, sub/conf; deleted sub/gone; created sub/new"),
                                  ("/sub", "changed conf; deleted gone; created new"), ("/conf", "changed /d/conf"),
                                  ("/sub/gone", "deleted /d/sub/gone"), ("/sub/new", "created /d/sub/new")):
                since = int(shell("echo >>stamp; cat .keelfs/revision", root))
                if is_compacted:
                    run(server, "compaction", since)
                shell(PUBLISH + program.replace("%d", str(since)) + " conf=2 sub/conf=2 sub/gone= sub/new=2", folder)
                trial(folder)
                listed = changes(server.endpoint, folder + path, "--since", str(since))
                expect_equal([(one["description"], one["may_continue"]) for one in listed], [(summary, 0)], path)
                number = listed[0]["number"]
                said = (run(server, "changes", folder + path, "--diff", "--since", since) +
                        run(server, "diff", since, number, folder) + run(server, "revert", folder, "--to", number, "--dry-run"))
                if not is_compacted:  # else the beginning of the change may be missing
                    said += run(server, "undo", folder + path, number, "--yes")
                expect(not any(text in said for text in ("stage", "extended", "Warning")), said)
                if path or is_compacted:
                    run(server, "revert", folder, "--to", since)
                expect_equal(state(), before, path)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return error.errno
    return 0


def race_for_attributes(folders):
    """The folders are one directory on different mounts. It has no marker key at first."""
    others = len(folders) - 1
    with ThreadPoolExecutor(len(folders)) as pool:
        def race(call):
            return list(pool.map(lambda n: error_of(call, n, folders[n]), range(len(folders))))

        def change_own(n, folder):
            if n == serial % len(folders):
                os.chmod(folder, 0o700 + serial)
            os.setxattr(folder, "user.own%d" % n, b"%d" % serial)

        def remove_or_replace(n, folder):
            if n == serial % len(folders):
                os.removexattr(folder, name)
            else:
                os.setxattr(folder, name, b"late", os.XATTR_REPLACE)

        for serial in range(20):
            name = PREFIX + str(serial)
            errors = race(lambda n, folder: os.setxattr(folder, name, b"%d" % n, os.XATTR_CREATE))
            expect_equal(sorted(errors), [0] + [errno.EEXIST] * others, "the results of XATTR_CREATE")
            expect_equal(race(change_own), [0] * len(folders))
            expect_equal(os.getxattr(folders[0], name), b"%d" % errors.index(0), "the winner's value")
            expect_equal([os.getxattr(folders[0], "user.own%d" % n) for n in range(len(folders))],
                         [b"%d" % serial] * len(folders))
            expect_equal(os.stat(folders[0]).st_mode & 0o777, 0o700 + serial, "the mode")
            errors = race(remove_or_replace)
            expect(errors[serial % len(folders)] == 0 and set(errors) <= {0, errno.ENODATA}, errors)
            expect_equal(attributes(folders[0]), {}, "the attributes after a removal")


@test(limit=180)
def the_attributes_of_a_directory_change_atomically_between_machines(base):
    rig.need_fuse()
    rig.need_program("etcdctl")
    with cluster.Cluster(base, 0) as group, contextlib.ExitStack() as stack:
        group.together(["n1", "n2", "n3"])
        endpoints = [member.url for member in group.all]
        remote.run("--endpoints", endpoints[0], "put", "/d/f", "1", check=True)
        folders = [member.root + "/d" for member in group.all]
        for n, options in enumerate(("", ",consistency=serializable", ",prefix=/d/", ",prefix=/d/,consistency=serializable")):
            mount = remote.Remote(base, endpoints[n % 3], "r%d" % n, rig.PATIENT + options)
            stack.callback(mount.close)
            mount.start()
            folders.append(mount.root + ("" if "prefix" in options else "/d"))
        tap.wait_until(lambda: all(os.path.exists(folder + "/f") for folder in folders), 30, "the directory on all mounts")
        race_for_attributes(folders)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
