#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real owners" tier=ci seconds=900
"""In a new cluster, and below a marked directory, a file has the same owner on machines whose IDs differ."""

import contextlib
import json
import os
import re
import subprocess
import time

from harness import ROOT, accounts, handover, rig, tap
from harness.accounts import MARK, make, name_id, owner, shell, stored
from harness.browser import Browser
from harness.calls import errno_of, in_child, join, put, read, revision
from harness.member import standalone
from harness.tap import expect, expect_equal, test

SVC = name_id("svc")
DEFAULT = "user.keelfs.default_owners"


@contextlib.contextmanager
def share(base, options=""):
    """Yields the two machines, with the marked directory /app that all may write to, in a cluster of numbers."""
    with accounts.two_machines(base, options, "numbers") as (one, two):
        os.mkdir(one.root + "/app")
        os.chmod(one.root + "/app", 0o777)
        os.setxattr(one.root + "/app", MARK, b"names")
        one.app, two.app = one.root + "/app", two.root + "/app"
        yield one, two


@contextlib.contextmanager
def third(base, source, name, options="", ids=accounts.TWO):
    with contextlib.closing(accounts.Mount(base, source, name, ids, options)) as mount:
        mount.start()
        yield mount


def keelfs(machine, one, *words, status=0):
    done = machine.etc.run(rig.keelfs(), *words, "--endpoints", one.endpoint, "--command-timeout=60s")
    expect_equal(done.returncode, status, "exit status of %s\n%s" % (words[0], done.stderr))
    return done.stdout + done.stderr


def link_unnamed(directory, path, uid=None):
    fd = os.open(directory, os.O_TMPFILE | os.O_WRONLY)
    try:
        if uid is not None:
            os.fchown(fd, uid, uid)
        os.link("/proc/self/fd/%d" % fd, path, src_dir_fd=fd, follow_symlinks=True)
    finally:
        os.close(fd)


@test(limit=90)
def a_new_cluster_stores_names_except_below_a_mark(base):
    with accounts.two_machines(base) as (one, two):
        expect_equal((keelfs(one, one, "owners"), keelfs(one, one, "get", "", "--prefix")), ("owners: names\n", ""))
        make(two.root + "/key", 962)
        os.mkdir(one.root + "/db")
        os.setxattr(one.root + "/db", MARK, b"numbers")
        os.makedirs(one.root + "/db/sub/named")
        os.setxattr(one.root + "/db/sub/named", MARK, b"names")
        make(one.root + "/db/sub/named/key", 961)
        with third(base, one.endpoint, "confined", ",prefix=/db/sub/") as confined:
            make(confined.root + "/data", 962)
        expect_equal([owner(one.root + name)[0] for name in ("/key", "/db/sub/data", "/db/sub/named/key")], [961, 962, 961])
        expect_equal(errno_of(os.rename, one.root + "/key", one.root + "/db/key"), "EXDEV")


@test(limit=90)
def an_account_that_takes_an_id_over_gets_its_own_name(base):
    """The mount skips reading files that have been unchanged for a while."""
    with accounts.two_machines(base) as (one, _):
        tap.wait_until(lambda: time.time() > os.stat(one.etc.path + "/passwd").st_ctime + 2.1, 30, "old files")
        for name in ("first", "second"):
            make(one.root + "/" + name, 961)
        one.etc.ids.pop("svc")
        one.etc.add(heir=961)
        make(one.root + "/third", 961)
        expect_equal([stored(one.root + "/" + name)[0] for name in ("second", "third")], [SVC, name_id("heir")])


@test(limit=120)
def the_setting_reaches_mounts_snapshots_and_standbys(base):
    with accounts.two_machines(base, owners="numbers") as (one, two):
        make(one.root + "/key", 961)
        os.mkdir(base + "/site")
        with standalone(base + "/site") as site:
            mirror = rig.Process([rig.keelfs(), "make-mirror", "--standby", "--endpoints", one.endpoint, site.endpoint],
                                 stdout=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
            tap.wait_until(lambda: keelfs(one, site, "owners") == "owners: numbers\n", 30, "the standby's setting")
            mirror.kill()
            mirror.wait()
        for form in ("numbers", "names"):
            keelfs(one, one, "owners", form)
            for flags in ((), ("--compact",)):
                keelfs(one, one, "snapshot", "save", "--force", base + "/backup", *flags)
                with third(base, base + "/backup", "saved-%s%d" % (form, len(flags))) as backup:
                    expect_equal(os.getxattr(backup.root, DEFAULT), form.encode(), "the snapshot's setting")
        tap.wait_until(lambda: os.getxattr(two.root, DEFAULT) == b"names", 60, "the remote mount's setting")
        manual = open(ROOT + "/docs/reference/FILESYSTEM.md").read()
        subprocess.run(re.search("^find /cluster .*", manual, re.M)[0].replace("/cluster", one.root), shell=True, check=True)
        expect_equal(owner(two.root + "/key"), (962, 962), "the owner after the manual's conversion")


@test(limit=60)
def every_way_to_get_an_owner_follows_the_name(base):
    def create_unnamed(uid, directory):
        os.setgid(uid)
        os.setuid(uid)
        link_unnamed(directory, directory + "/unnamed")

    with share(base) as (one, two):
        for name, here, there in (("a", one, two), ("b", two, one)):
            uid, directory = here.etc.ids["svc"], here.app + "/" + name
            expect(shell(uid, "mkdir %s; cd %s; echo 1 >plain; set -C; echo 1 >exclusive; ln -s plain link; "
                              "mkfifo fifo; mkdir sub" % (directory, directory)), "svc cannot create files")
            expect_equal(join(in_child(create_unnamed, uid, directory)), 0, "failures of O_TMPFILE")
            make(directory + "/given", uid)
            os.mkdir(directory + "/given directory")
            os.chown(directory + "/given directory", uid, uid)
            os.chmod(directory, 0o2755)
            put(directory + "/inherits", b"")
            seen, wanted = there.app + "/" + name, there.etc.ids["svc"]
            expect_equal({entry: owner(seen + "/" + entry) for entry in os.listdir(seen)},
                         {entry: (0 if entry == "inherits" else wanted, wanted) for entry in os.listdir(directory)})
            expect_equal(len(os.listdir(seen)), 9, "files")
            expect_equal(stored(seen + "/given"), (SVC, SVC), "the stored owner")
            expect(shell(wanted, "cat %s/given" % seen), "svc cannot read its file")
            expect(not shell(uid, "cat %s/given" % seen), "the account with the other machine's ID reads it")


@test(limit=60)
def other_directories_and_ids_keep_their_numbers(base):
    with share(base) as (one, two):
        make(one.root + "/outside", 961)
        make(one.app + "/nameless", 4242)
        make(one.app + "/nobodys", 65534, 0)
        expect_equal([owner(two.root + path) for path in ("/outside", "/app/nameless", "/app/nobodys")],
                     [(961, 961), (4242, 4242), (65534, 0)])


@test(limit=60)
def only_root_sets_the_mark_and_copies_do_not_spread_it(base):
    def try_marking(path):
        os.setuid(961)
        expect_equal(errno_of(os.setxattr, path, MARK, b"names"), "EPERM")

    with share(base) as (one, _):
        os.mkdir(one.root + "/own")
        os.chown(one.root + "/own", 961, 961)
        put(one.root + "/file", b"")
        expect_equal(join(in_child(try_marking, one.root + "/own")), 0, "failed checks of the owner's attempt")
        expect_equal(errno_of(os.setxattr, one.root + "/own", MARK, b"other"), "EINVAL")
        expect_equal(errno_of(os.setxattr, one.root + "/file", MARK, b"names"), "ENOTDIR")
        expect(not {MARK, accounts.STORED} & set(os.listxattr(one.app)), "the attributes are listed")


@test(limit=60)
def a_file_crosses_the_boundary_only_as_a_copy(base):
    with share(base) as (one, two):
        make(one.root + "/in", 961)
        make(one.app + "/out", 961)
        put(one.root + "/roots", b"")
        for call in (os.rename, os.link):
            expect_equal(errno_of(call, one.root + "/in", one.app + "/in"), "EXDEV")
            expect_equal(errno_of(call, one.app + "/out", one.root + "/out"), "EXDEV")
        expect_equal(errno_of(link_unnamed, one.root, one.app + "/unnamed", 961), "EXDEV")
        os.rename(one.root + "/roots", one.app + "/roots")
        subprocess.run("mv in app/; mv app/out .", shell=True, cwd=one.root, check=True)
        expect_equal((owner(two.app + "/in"), owner(two.root + "/out")), ((962, 962), (961, 961)))


@test(limit=90)
def a_missing_account_gets_its_file_once_it_exists(base):
    with share(base) as (one, _), contextlib.ExitStack() as stack:
        one.etc.add(late=963)
        make(one.app + "/key", 963, mode=0o660)
        past = "/.keelfs/at/%d/app/key" % revision(one.root)
        places = [(one, one.root + past)]
        one.etc.ids.pop("late")
        one.etc.add(stranger=963)
        tap.wait_until(lambda: owner(one.app + "/key")[0] != 963, 10, "the removal of the account")
        for name, options in (("strict", ""), ("cached", ",consistency=serializable"), ("noopen", ",noopen"),
                              ("current", ",noopen,consistency=linearizable")):
            mount = stack.enter_context(third(base, one.endpoint, name, options, {"stranger": 963}))
            places.append((mount, mount.root + "/app/key"))
        for machine, path in places:
            expect_equal(owner(path), (name_id("late"),) * 2, "the owner of " + path)
            expect(not shell(963, "cat " + path) and not shell(65534, "cat " + path), "a stranger reads " + path)
        subprocess.run(["sed", "-i", "s/secret/edited/", places[1][1]], check=True)
        for machine, path in places:
            machine.etc.add(late=964)
            tap.wait_until(lambda: owner(path) == (964, 964), 10, "the new owner of " + path)
            expect(shell(964, "cat " + path), "the account cannot read " + path)


@test(limit=60)
def a_mark_applies_to_directories_that_other_machines_hold_open(base):
    """A share is a bind mount, so no path walk passes the directories above it."""
    with accounts.two_machines(base, owners="numbers") as (one, two):
        for number, (marker, writer) in enumerate(((one, two), (two, one))):
            top, uid = "/top%d" % number, writer.etc.ids["svc"]
            os.makedirs(marker.root + top + "/sub")
            held = os.open(writer.root + top + "/sub", os.O_PATH)
            os.setxattr(marker.root + top, MARK, b"names")
            make("/proc/self/fd/%d/named" % held, uid)
            os.removexattr(marker.root + top, MARK)
            make("/proc/self/fd/%d/numeric" % held, uid)
            os.close(held)
            expect_equal([stored(marker.root + top + "/sub/" + name) for name in ("named", "numeric")],
                         [(SVC, SVC), (uid, uid)])


@test(limit=60)
def temporary_files_with_plain_keys_follow_the_name(base):
    with share(base, ",keys=plain") as (one, two):
        expect(shell(962, "cd %s; mkdir sub; echo 1 >sub/f.tmp; mv sub/f.tmp sub/f" % two.app), "svc cannot save")
        expect_equal(owner(two.app + "/sub/f"), (962, 962), "the owner on the writer's machine")
        expect_equal(stored(one.app + "/sub/f"), (SVC, SVC), "the stored owner")


@test(limit=90)
def a_reload_keeps_the_names(base):
    with share(base) as (one, two):
        make(two.app + "/key", 962)
        past = os.open("%s/.keelfs/at/%d/app/key" % (one.root, revision(one.root)), os.O_PATH)
        handover.hand_over(one)
        expect_equal((owner(one.app + "/key"), os.fstat(past).st_uid), ((961, 961), 961))
        os.close(past)
        make(one.app + "/later", 961)
        expect_equal(owner(two.app + "/later"), (962, 962))


@test(limit=60)
def a_mount_with_a_prefix_below_the_mark_stores_names(base):
    with share(base) as (one, _):
        os.mkdir(one.app + "/sub")
        with third(base, one.endpoint, "confined", ",prefix=/app/sub/") as confined:
            make(confined.root + "/key", 962)
        expect_equal(owner(one.app + "/sub/key"), (961, 961))


@test(limit=90)
def history_undo_and_backups_follow_the_name(base):
    with share(base) as (one, two):
        os.mkdir(one.app + "/sub")
        make(one.app + "/sub/key", 961)
        before = revision(one.root)
        keelfs(one, one, "snapshot", "save", base + "/backup")
        subprocess.run(["rm", "-r", one.app + "/sub"], check=True)
        expect_equal(owner("%s/.keelfs/at/%d/app/sub/key" % (two.root, before)), (962, 962), "the past owner")
        keelfs(two, one, "undo", two.app, "%d..%d" % (before + 1, revision(one.root)), "--yes")
        expect_equal(owner(two.app + "/sub/key"), (962, 962), "the owner after the undo")
        expect_equal(os.getxattr(two.app + "/sub", MARK), b"names", "the mark after the undo")
        with third(base, base + "/backup", "restored") as backup:
            expect_equal(owner(backup.root + "/app/sub/key"), (962, 962), "the owner in the backup")


@test(limit=90)
def a_mirror_keeps_the_names_and_the_mark(base):
    with share(base) as (one, _):
        make(one.app + "/key", 961)
        os.mkdir(base + "/site")
        with standalone(base + "/site") as site:
            mirror = rig.Process([rig.keelfs(), "make-mirror", "--endpoints", one.endpoint, site.endpoint],
                                 stdout=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
            with third(base, site.endpoint, "mirrored") as mount:
                tap.wait_until(lambda: os.path.exists(mount.root + "/app/key"), 30, "the copy")
                expect_equal((owner(mount.root + "/app/key"), os.getxattr(mount.root + "/app", MARK)),
                             ((962, 962), b"names"))
            mirror.kill()
            mirror.wait()


@test(limit=60)
def diff_and_log_print_the_names_that_this_machine_knows(base):
    with share(base) as (one, two):
        one.etc.add(late=963)
        before = str(revision(one.root))
        make(one.app + "/key", 961, 963)
        make(one.root + "/outside", 961)
        for machine, wanted in ((one, "svc:late"), (two, "svc:%d" % name_id("late"))):
            for words in (["diff", before, "/app/key"], ["log", "/app/key"], ["log", "-p", "/app/key"]):
                output = keelfs(machine, one, *words)
                expect("owner " + wanted in output, output)
        expect("owner 961:961" in keelfs(one, one, "diff", before, "/outside"), "a number is printed as a name")
        expect("owner" not in keelfs(one, one, "log", "/outside"), "the line of another key has changed")
        json.loads(keelfs(one, one, "diff", before, "/app/key", "-w", "json"))


@test(limit=120, needs=("chromium", "chromedriver"))
def the_web_page_shows_names(base):
    with share(base) as (one, _), contextlib.closing(Browser(base)) as browser:
        make(one.app + "/key", 961, name_id("missing"))
        make(one.app + "/other", 962, 4242)
        for name, wanted in (("key", "svc:%d" % name_id("missing")), ("other", "other:4242")):
            browser.open("http://%s/ui/#/keys//app/%s" % (one.endpoint, name))
            browser.sees("owner " + wanted)


@test(limit=60)
def a_draft_whose_account_is_missing_is_not_deployed(base):
    with share(base) as (one, two):
        one.etc.add(late=963)
        make(one.app + "/key", 0, 963, 0o640)
        output = keelfs(two, one, "deploy", "web", two.app, "--dry-run", "--skip-offline", status=1)
        expect("'key' belongs to a user or group that this machine lacks" in output, output)
        keelfs(two, one, "deploy", "web", two.app, "--dry-run", "--skip-offline", "--owner", "svc")
        keelfs(one, one, "deploy", "web", one.app, "--dry-run", "--skip-offline")


@test(limit=60)
def without_the_accounts_a_call_fails_and_stores_no_number(base):
    with share(base) as (one, _):
        put(one.app + "/key", b"")
        os.rename(one.etc.path + "/group", one.etc.path + "/saved")
        os.symlink("saved", one.etc.path + "/group")
        expect_equal(errno_of(os.chown, one.app + "/key", 961, 961), "EIO")
        expect(not shell(961, "mkdir %s/sub" % one.app) and not shell(961, ": >%s/new" % one.app), "a file was made")
        expect_equal((stored(one.app + "/key"), os.listdir(one.app)), ((0, 0), ["key"]))
        make(one.root + "/outside", 961)


@test(limit=60)
def users_can_write_to_a_new_cluster_if_passwd_is_a_link(base):
    with accounts.two_machines(base) as (one, _):
        os.chmod(one.root, 0o777)
        os.rename(one.etc.path + "/passwd", one.etc.path + "/saved")
        os.symlink("saved", one.etc.path + "/passwd")
        expect(shell(961, "mkdir {0}/d && echo text >{0}/d/file".format(one.root)), "the user cannot write")
        expect_equal((owner(one.root + "/d/file")[0], read(one.root + "/d/file")), (961, b"text\n"))


@test(limit=60)
def a_stalled_passwd_delays_only_the_calls_that_store_a_name(base):
    with share(base) as (one, two):
        make(two.app + "/old", 962)
        put(two.app + "/key", b"")
        passwd = two.etc.path + "/passwd"
        os.remove(passwd)
        os.mkfifo(passwd)  # its open blocks until there is a writer
        waiting = subprocess.Popen(["chown", "963:963", two.app + "/key"])
        tap.wait_until(lambda: b"request_wait_answer" in read("/proc/%d/wchan" % waiting.pid), 20, "the call")
        make(two.root + "/outside", 962)
        expect_equal(owner(two.app + "/old")[1], 962, "the group during the stall")
        expect_equal((waiting.poll(), stored(one.app + "/key")), (None, (0, 0)), "the status and the stored owner")
        os.link(passwd, base + "/fifo")
        two.etc.add(late=963)
        writer = os.open(base + "/fifo", os.O_RDWR)
        tap.ended(waiting)
        os.close(writer)
        expect(stored(one.app + "/key")[0] != 963, "a number was stored")
        os.chown(two.app + "/key", 963, 963)
        expect_equal(stored(one.app + "/key"), (name_id("late"),) * 2, "the stored owner")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
