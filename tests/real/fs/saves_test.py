#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real saves on keelfs" tier=ci seconds=400 args="--store keelfs"
# test: "real saves on etcd" tier=soak seconds=400 args="--store etcd"
# test: "real saves" tier=ci seconds=300
"""Programs save a file in various ways: by a copy, by a backup and a new file, or by a temporary file. In each case
the name keeps its lease, and no backup has one."""

import os
import subprocess
import tempfile

from harness import calls, cluster, tap
from harness.tap import expect, expect_equal, test

LEASE = "user.keelfs.lease"


def leases_below(directory):
    """path -> lease, of all files that have one"""
    found = {}
    for folder, _, names in os.walk(directory):
        for name in names:
            path = os.path.join(folder, name)
            if LEASE in os.listxattr(path):
                found[os.path.relpath(path, directory)] = os.getxattr(path, LEASE)
    return found


def run(command, cwd):
    with tempfile.TemporaryDirectory() as other:
        done = subprocess.run(["bash", "-c", "set -e; " + command], cwd=cwd, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              env={**os.environ, "LC_ALL": "C", "HOME": other, "TMPDIR": other, "TERM": "dumb"})
    expect(done.returncode == 0, "%s: exit status %d\n%s" % (
        command, done.returncode, done.stdout.decode("utf-8", "replace")[-1500:]))


def saves(tree, name, commands, backups):
    """Each command puts an x before the text of f. It runs twice, so that a backup already exists the second time.
    `backups` lists the files expected besides f."""
    for number, command in enumerate(commands):
        a, b = tree.fresh("%s %d" % (name, number))
        calls.put(a + "/f", b"text\n")
        os.setxattr(a + "/f", "user.keelfs.ttl", b"600")
        lease = os.getxattr(a + "/f", LEASE)
        for text in (b"xtext\n", b"xxtext\n"):
            run(command, a)
            expect_equal(calls.read(b + "/f"), text, "f after " + command)
            expect_equal(leases_below(b), {"f": lease}, "leases after " + command)
        expect_equal(sorted(os.listdir(b)), sorted(["f"] + backups[number]), "files after " + command)


@test(limit=90, needs=["vim"])
def vim_in_all_its_ways(tree):
    options = ["backupcopy=%s %s" % (copy, backup) for copy in ("auto", "no", "yes")
               for backup in ("writebackup", "backup", "nowritebackup")]
    saves(tree, "vim", ["vim -es -u NONE -N --cmd 'set backupskip= %s' -c '%%s/^/x/' -c wq f" % o for o in options],
          [["f~"] if " backup" in o else [] for o in options])


@test(limit=90, needs=["emacs"])
def emacs_in_all_its_ways(tree):
    # Without the predicate there are no backups below /tmp.
    save = ("emacs -Q --batch --eval '(setq backup-enable-predicate (lambda (name) t) %s)' f "
            "--eval '(progn (insert \"x\") (save-buffer))'")
    options = ("make-backup-files t", "backup-by-copying t", "version-control t", "make-backup-files nil",
               "file-precious-flag t")
    saves(tree, "emacs", [save % o for o in options], [["f~"], ["f~"], ["f.~1~", "f.~2~"], [], ["f~"]])


@test(limit=60, needs=["sed", "perl"])
def sed_and_perl_in_place(tree):
    saves(tree, "sed", ["sed -i s/^/x/ f", "sed -i.bak s/^/x/ f", "perl -i -pe s/^/x/ f", "perl -i.bak -pe s/^/x/ f"],
          [[], ["f.bak"], [], ["f.bak"]])


@test(limit=60, needs=["cp", "mv", "install"])
def cp_mv_and_install_with_backups(tree):
    new = "new=$(mktemp); sed s/^/x/ f >$new; "
    commands = ("cp $new f", "cp -b $new f", "cp --remove-destination $new f", "mv $new f", "mv -b $new f",
                "install -b $new f", "cp $new t; mv t f", "cp $new t; mv -b t f",
                "cp $new t; mv --backup=numbered t f")
    saves(tree, "cp", [new + c for c in commands],
          [[], ["f~"], [], [], ["f~"], ["f~"], [], ["f~"], ["f.~1~", "f.~2~"]])


@test(limit=60, needs=["rsync"])
def rsync_in_all_its_ways(tree):
    new = "new=$(mktemp -d); sed s/^/x/ f >$new/f; rsync --checksum %s $new/f f"
    options = ("-a", "-a --backup", "--inplace", "--inplace --backup", "-a --backup --backup-dir=old",
               "-a --delay-updates")
    saves(tree, "rsync", [new % o for o in options], [[], ["f~"], [], ["f~"], ["old"], []])


@test(limit=60, needs=["patch"])
def patch_with_and_without_backup(tree):
    new = "new=$(mktemp); sed s/^/x/ f >$new; diff -u f $new | patch -s %s f"
    saves(tree, "patch", [new % o for o in ("", "-b")], [[], ["f.orig"]])


@test(limit=60, needs=["git"])
def git_checkout(tree):
    a, b = tree.fresh("git")
    git = ("export GIT_CONFIG_NOSYSTEM=1 GIT_AUTHOR_NAME=n GIT_AUTHOR_EMAIL=e GIT_COMMITTER_NAME=n "
           "GIT_COMMITTER_EMAIL=e GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0='*'; ")
    run(git + "git init -q .; echo one >f; git add f; git commit -qm one; git checkout -qb other; "
              "echo other >f; git commit -qam other", a)
    os.setxattr(a + "/f", "user.keelfs.ttl", b"600")
    lease = os.getxattr(a + "/f", LEASE)
    for command, text in (("git checkout -q -", b"one\n"), ("git merge -q other", b"other\n"),
                          ("git reset -q --hard HEAD~1", b"one\n"), ("git checkout -q other -- f", b"other\n")):
        run(git + command, a)
        expect_equal(calls.read(b + "/f"), text, "f after " + command)
        expect_equal(leases_below(b), {"f": lease}, "leases after " + command)


@test(limit=60, needs=["python3"])
def python_by_a_temporary_file(tree):
    save = ("python3 -c \"import os, tempfile; t = tempfile.NamedTemporaryFile('w', dir='.', delete=False); "
            "t.write('x' + open('f').read()); t.close(); os.replace(t.name, 'f')\"")
    saves(tree, "python", [save], [[]])


@test(limit=60)
def a_file_moved_to_another_name_keeps_its_lease(tree):
    """Services register through one temporary name."""
    a, b = tree.fresh("register")
    for name in ("one", "two", "three"):
        calls.put(a + "/new", name.encode())
        os.setxattr(a + "/new", "user.keelfs.ttl", b"600")
        os.rename(a + "/new", a + "/" + name)
    expect_equal(sorted(leases_below(b)), ["one", "three", "two"], "files with a lease")
    expect_equal(len(set(leases_below(b).values())), 3, "leases")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
