#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real plain_keys" tier=ci seconds=600
"""With keys=plain, an application that watches its keys sees one put for each
save, and neither directories nor temporary files."""

import contextlib
import fcntl
import os
import random
import subprocess
import tempfile

from harness import calls, inotify, remote, rig, tap
from harness.handover import hand_over
from harness.member import standalone
from harness.tap import expect, expect_equal, test

EMACS = ("emacs -Q --batch --eval '(setq backup-enable-predicate (lambda (name) t) %s)' f "
         "--eval '(progn (insert \"x\") (auto-save-mode 1) (do-auto-save) (save-buffer))'")
VIM = "vim -es -u NONE -N --cmd 'set backupskip= updatecount=1 directory=. backupcopy=%s' -c '%%s/^/x/' -c wq f"
NEW = "new=$(mktemp); sed s/^/x/ f >$new; "


def run(command, cwd):
    with tempfile.TemporaryDirectory() as other:
        done = subprocess.run(["bash", "-ec", command], cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True,
                              env={**os.environ, "LC_ALL": "C", "HOME": other, "TMPDIR": other, "TERM": "dumb"})
    expect(done.returncode == 0, "%s: exit status %d\n%r" % (command, done.returncode, done.stderr[-1500:]))


class Application:
    """A server, a mount of it with keys=plain, and a watch on all keys."""

    def __init__(self, base, kind, options):
        options = ",".join(filter(None, (rig.PATIENT, "keys=plain", options)))
        self.server = standalone(base, "etcd" if kind == "etcd" else "keelfs")
        self.processes = [self.server]
        self.root = os.path.join(base, "m")
        self.watch = None
        if kind == "member":
            os.mkdir(self.root)
            self.server.mounts = [self.root]
            self.server.arguments += ["--mount-options", options]
        else:
            self.processes.append(remote.Remote(base, self.server.endpoint, "m", options))

    def __enter__(self):
        for process in self.processes:
            process.start()
        self.watch = subprocess.Popen(
            [rig.keelfs(), "--endpoints", self.server.endpoint, "watch", "--prefix", "--rev", "1", "/"],
            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, preexec_fn=rig.die_with_parent)
        return self

    def __exit__(self, *_):
        self.watch.kill()
        self.watch.communicate()
        for process in reversed(self.processes):
            process.close()

    def ctl(self, *words):
        done = remote.run("--endpoints", self.server.endpoint, "--command-timeout=60s", *words)
        expect_equal(done.returncode, 0, done.stderr)
        return done.stdout

    def value(self, key):
        return self.ctl("get", "--print-value-only", key).strip()

    def events(self):
        """The events since the last call."""
        calls.put(self.root + "/end", b"end")
        found = []
        for line in self.watch.stdout:
            if line in ("PUT\n", "DELETE\n"):
                found.append(line.strip() + " " + self.watch.stdout.readline().strip())
                if found[-1] == "PUT /end":
                    return found[:-1]
        raise tap.Failure("the watch ended")


def applications(base, options=None):
    for kind in ("member", "keelfs", "etcd"):
        os.mkdir(os.path.join(base, kind))
        yield Application(os.path.join(base, kind), kind, options)


def each_is_one_put(base, commands):
    """Each command puts an x before the text of f, which the API made."""
    for application in applications(base):
        with application as app:
            lease = app.ctl("lease", "grant", "600").split()[1]
            for number, command in enumerate(commands):
                key, path = "/%d/f" % number, "%s/%d/f" % (app.root, number)
                app.ctl("put", "--lease", lease, key, "text\n")
                app.events()
                for text in (b"xtext\n", b"xxtext\n"):  # the second time there may be a backup
                    run(command, os.path.dirname(path))
                    expect_equal(app.events(), ["PUT " + key], "%s: events of %s" % (app.root, command))
                    expect_equal(calls.read(path), text, "f after " + command)
                expect_equal(app.value(key), "xxtext", "the key after " + command)
                expect_equal(int(calls.attribute(path, "lease"), 16), int(lease, 16), "the lease after " + command)


@test(limit=180, needs=["etcd", "sed", "perl", "rsync", "python3"])
def a_save_by_a_temporary_file_is_one_put(base):
    each_is_one_put(base, [
        "sed -i s/^/x/ f", "perl -i -pe s/^/x/ f", NEW + "rsync -a --checksum $new f",
        "python3 -c \"import os, tempfile; t = tempfile.NamedTemporaryFile('w', dir='.', delete=False); "
        "t.write('x' + open('f').read()); t.close(); os.replace(t.name, 'f')\"",
        # The calls of Ansible, JetBrains, gedit and nano.
        NEW + "cp -p $new .ansible_tmpa1b2c3d4f; chmod 644 .ansible_tmp*; mv .ansible_tmp* f",
        "sed s/^/x/ f >f___jb_tmp___; mv f f___jb_old___; mv f___jb_tmp___ f; rm f___jb_old___",
        "sed s/^/x/ f >.goutputstream-A1B2C3; mv f f~; mv .goutputstream-A1B2C3 f",
        NEW + "echo lock >.f.swp; cp f f~; cat $new >f; rm .f.swp",
        NEW + "cp -b $new f"])


@test(limit=180, needs=["etcd", "vim"])
def a_save_by_vim_is_one_put(base):
    each_is_one_put(base, [VIM % o for o in ("auto", "no backup", "yes")])


@test(limit=300, needs=["etcd", "emacs"], soak="emacs starts 18 times")
def a_save_by_emacs_is_one_put(base):
    each_is_one_put(base, [EMACS % o for o in ("make-backup-files t", "backup-by-copying t", "version-control t")])


@test(limit=120, needs=["etcd"])
def directories_create_no_keys(base):
    rig.need_root("chown")
    for application in applications(base):
        with application as app:
            run("mkdir -p a/b/c a/empty; chmod 700 a/b; chown 7 a/b; touch a/b; mv a/b a/d; rmdir a/empty", app.root)
            os.setxattr(app.root + "/a/d", "user.x", b"1")
            expect_equal(calls.errno_of(os.rmdir, app.root + "/a/d"), "ENOTEMPTY")
            expect_equal(calls.errno_of(os.mkdir, app.root + "/a/d"), "EEXIST")
            expect_equal(app.events(), [])
            run("echo 1 >a/d/c/f; echo 2 >a/d/c/f~; mv a/d a/e", app.root)
            expect_equal(sorted(app.events()), ["DELETE /a/d/c/f", "PUT /a/d/c/f", "PUT /a/e/c/f"])
            now = os.stat(app.root + "/a/e")
            expect_equal((now.st_mode & 0o777, now.st_uid, os.getxattr(app.root + "/a/e", "user.x")), (0o700, 7, b"1"))
            expect_equal((os.listdir(app.root + "/a"), calls.read(app.root + "/a/e/c/f~")), (["e"], b"2\n"))
            app.ctl("put", "/a/marked/", "")
            run("rm -r a", app.root)
            expect_equal(sorted(app.events()), ["DELETE /a/e/c/f", "DELETE /a/marked/", "PUT /a/marked/"])
            run("mkdir -p x/y; echo 1 >x/y/f", app.root)
            app.ctl("del", "/x/y/f")
            tap.wait_until(lambda: os.listdir(app.root) == ["end"], 60, "the end of the emptied directories")


@test(limit=120, needs=["etcd"])
def a_key_replaces_an_empty_local_directory(base):
    for application in applications(base):
        with application as app:
            run("mkdir -p empty/sub used; echo 1 >used/f~", app.root)
            for name in "empty", "used":
                app.ctl("put", "/" + name, "v")
            expect_equal(calls.read(app.root + "/used/%value"), b"v", "the key beside a temporary file")
            expect_equal((calls.read(app.root + "/empty"), calls.read(app.root + "/used/f~")), (b"v", b"1\n"))
            run("rm empty; mkdir -p empty/sub", app.root)


@test(limit=120, needs=["etcd"])
def temporary_files_are_files_within_their_limit(base):
    for application in applications(base, "temp_max=64K,temp_names=+*.mine"):
        with application as app:
            path = app.root + "/f.mine"
            run("echo one >f.mine; echo two >>f.mine; chmod 600 f.mine; ln -s me@host .#f", app.root)
            expect_equal((calls.read(path), os.stat(path).st_mode & 0o777), (b"one\ntwo\n", 0o600))
            expect_equal(sorted(os.listdir(app.root)), [".#f", "f.mine"])
            expect_equal(os.readlink(app.root + "/.#f"), "me@host")
            expect_equal(calls.errno_of(calls.put, path, b"x" * 65536), "ENOSPC")
            expect_equal(calls.errno_of(os.rename, path, app.root + "/f"), "ENOSPC", "a rename after the failed close")
            expect_equal(calls.read(path), b"one\ntwo\n")
            calls.put(path, b"one\ntwo\n")
            expect_equal(app.events(), [])
            with open(path, "rb", 0) as first, open(path) as second:
                fcntl.flock(first, fcntl.LOCK_EX)
                expect_equal(calls.errno_of(fcntl.flock, second, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
                os.rename(path, app.root + "/f")
                expect_equal(first.read(), b"one\ntwo\n")
                app.ctl("put", "/f", "later")
                tap.wait_until(lambda: first.seek(0) == 0 and first.read() == b"later", 30, "the reader following")
            app.ctl("put", "/old~", "1")
            run("echo 2 >>old~", app.root)
            expect_equal(app.value("/old~"), "12", "a key that has a temporary name")
            app.events()
            run("mv f old~; echo 3 >f", app.root)
            expect_equal(app.events(), ["DELETE /old~", "PUT /f"])


@test(limit=120, needs=["etcd"])
def a_backup_that_no_save_follows_becomes_a_key(base):
    for application in applications(base):
        with application as app:
            run("mkdir d; echo 1 >f; echo 2 >d/g; mv f f~; test ! -e f; mv d/g g~; rmdir d; rm g~", app.root)
            tap.wait_until(lambda: app.value("/f~") == "1", 60, "the backup's key", pause=0.3)
            expect_equal(app.ctl("get", "--prefix", "--keys-only", "/").split(), ["/f~"])
            expect_equal((os.listdir(app.root), calls.read(app.root + "/f~")), (["f~"], b"1\n"))


@test(limit=120)
def a_name_that_was_just_renamed_to_a_backup_can_be_linked(base):
    with Application(base, "member", None) as app:
        run("echo new >a; echo old >b; mv b b~; ln a b; test a -ef b", app.root)
        expect_equal([app.value("/b"), calls.read(app.root + "/b~")], ["new", b"old\n"])


def tree_of(root):
    return {os.path.join(folder, name)[len(root):]: (os.stat(os.path.join(folder, name)).st_mode,
                                                     name in files and calls.read(os.path.join(folder, name)))
            for folder, folders, files in os.walk(root) for name in folders + files}


@test(limit=240, needs=["etcd"])
def random_calls_do_what_they_do_on_a_local_disk(base):
    def append(path, _):
        with open(path, "ab") as f:
            f.write(b"more")

    def exclusive(path, _):
        open(path, "x").close()

    actions = [os.rename] * 4 + [
        append, exclusive, lambda p, _: calls.put(p, b"new"), lambda p, _: os.unlink(p), lambda p, _: os.mkdir(p),
        lambda p, _: os.mkdir(p), lambda p, _: os.chmod(p, 0o750)]
    for application in applications(base):
        with application as app:
            rng = random.Random(tap.SEED)
            disk = tempfile.mkdtemp(dir=base)
            for step in range(1000 if tap.SOAK else 200):
                action = rng.choice(actions)
                paths = ["".join("/" + rng.choice(("a", "b", "a~", "b.tmp")) for _ in range(rng.choice((1, 1, 2, 3))))
                         for _ in range(2)]
                on_mount, on_disk = (calls.errno_of(action, root + paths[0], root + paths[1])
                                     for root in (app.root, disk))
                what = "%s, step %d: action %d on %s" % (app.root, step, actions.index(action), paths)
                expect_equal(on_mount, on_disk, what)
                if on_disk == "ok":
                    expect_equal(tree_of(app.root), tree_of(disk), what)
            files = {path for path, (_, value) in tree_of(disk).items() if value is not False}

            def stored():
                keys = set(app.ctl("get", "--prefix", "--keys-only", "/").split())
                return {path for path in files if path[-1] in "ab"} <= keys <= files
            tap.wait_until(stored, 30, "a key for each ordinary file, and none without a file", pause=0.3)


@test(limit=120)
def changes_made_elsewhere_lose_no_temporary_file(base):
    with Application(base, "member", "consistency=serializable") as app:
        other = remote.Remote(app.server.base, app.server.endpoint, "other", rig.PATIENT)
        app.processes.append(other)
        other.start()
        run("mkdir d; echo 1 >d/f; echo 2 >g", other.root)
        run("echo local >d/f.tmp; echo local >g.tmp", app.root)
        run("mv d e; echo stored >g.tmp", other.root)
        wanted = {"/e": False, "/e/f.tmp": b"local\n", "/e/f": b"1\n", "/g": b"2\n", "/g.tmp": b"local\n"}
        tap.wait_until(lambda: sorted(os.listdir(app.root)) == ["e", "g", "g.tmp"] and
                       calls.read_or_none(app.root + "/d/f") is None, 30, "the rename")
        expect_equal({path: value for path, (_, value) in tree_of(app.root).items()}, wanted)
        os.rename(app.root + "/g", app.root + "/g~")
        calls.put(other.root + "/g", b"3")
        tap.wait_until(lambda: calls.read_or_none(app.root + "/g") == b"3", 30, "the other mount's write")
        expect_equal(calls.read(app.root + "/g~"), b"2\n")


@test(limit=120)
def local_entries_follow_a_directory_that_is_moved_remotely(base):
    with Application(base, "member", None) as app:
        other = remote.Remote(app.server.base, app.server.endpoint, "other", rig.PATIENT + ",keys=plain")
        app.processes.append(other)
        other.start()
        run("mkdir -m 700 d; cd d; mkdir sub; echo 1 >f; echo 2 >g; echo swap >.f.swp; mv g g~; mv %s/{d,e}; echo 3 >new"
            % other.root, app.root)
        expect_equal({path: value for path, (_, value) in tree_of(app.root).items()},
                     {"/e": False, "/e/sub": False, "/e/f": b"1\n", "/e/g~": b"2\n", "/e/.f.swp": b"swap\n", "/e/new": b"3\n"})
        expect_equal(os.stat(app.root + "/e").st_mode & 0o777, 0o700)
        tap.wait_until(lambda: app.ctl("get", "--prefix", "--keys-only", "/").split() == ["/e/f", "/e/g~", "/e/new"], 60,
                       "the rename of the backup", pause=0.3)


@test(limit=120)
def local_entries_follow_a_directory_that_replaces_another_or_is_exchanged(base):
    with Application(base, "member", None) as app:
        other = remote.Remote(app.server.base, app.server.endpoint, "other", rig.PATIENT + ",keys=plain")
        app.processes.append(other)
        other.start()

        def expect_tree(wanted, private):
            expect_equal({path: value for path, (_, value) in tree_of(app.root).items() if value is not False}, wanted)
            expect_equal(os.stat(app.root + private).st_mode & 0o777, 0o700, "the mode of " + private)
        run("mkdir -m 700 a; mkdir b c d; echo 1 >a/f; echo 2 >a/g.tmp; echo 3 >c/h.tmp; echo 4 >d/f; echo 5 >d/g.tmp", app.root)
        in_c, in_d = {"/c/h.tmp": b"3\n"}, {"/d/f": b"4\n", "/d/g.tmp": b"5\n"}
        os.rename(other.root + "/a", other.root + "/b")
        expect_tree({"/b/f": b"1\n", "/b/g.tmp": b"2\n", **in_c, **in_d}, "/b")
        os.rename(other.root + "/b", other.root + "/c")
        expect_tree({"/c/f": b"1\n", "/c/g.tmp": b"2\n", **in_c, **in_d}, "/c")
        calls.rename2(other.root + "/c", other.root + "/d", calls.RENAME_EXCHANGE)
        expect_tree({"/d/f": b"1\n", "/d/g.tmp": b"2\n", "/d/h.tmp": b"3\n", "/c/f": b"4\n", "/c/g.tmp": b"5\n"}, "/d")


@test(limit=120)
def a_name_can_be_exchanged_just_after_its_backup(base):
    with Application(base, "member", None) as app:
        run("echo a >a; echo b >b; mv b b.tmp", app.root)
        with open(app.root + "/b", "xb") as file:
            calls.rename2(app.root + "/a", app.root + "/b", calls.RENAME_EXCHANGE)
            file.write(b"new")
        expect_equal([calls.read(app.root + name) for name in ("/a", "/b", "/b.tmp")], [b"new", b"a\n", b"b\n"])
        expect_equal(len(app.value("/a")), 3)


@test(limit=120)
def a_large_file_can_be_created_in_a_local_directory(base):
    for kind in "member", "remote":
        os.mkdir(f"{base}/{kind}")
        with Application(f"{base}/{kind}", kind, None) as app:
            os.mkdir(app.root + "/d")
            calls.put(app.root + "/d/f", b"x" * 3_000_000)
            expect_equal(len(app.value("/d/f")), 3_000_000)


@test(limit=120)
def moving_the_only_file_does_not_move_its_directory(base):
    """Its old directory has no key afterwards, and its new one had none before."""
    with Application(base, "member", None) as app:
        other = remote.Remote(app.server.base, app.server.endpoint, "other", rig.PATIENT + ",keys=plain")
        app.processes.append(other)
        other.start()
        for n, (here, there) in enumerate(((app.root, other.root), (other.root, app.root))):
            run("mkdir -p %d/{in,done}; echo 1 >%d/in/job" % (n, n), there)
            run("echo 2 >next.tmp; mv %s/%d/{in,done}/job; mv next.tmp next" % (there, n), "%s/%d/in" % (here, n))
            expect_equal(app.ctl("get", "--prefix", "--keys-only", "/%d/" % n).split(), ["/%d/done/job" % n, "/%d/in/next" % n])


@test(limit=120)
def a_reload_keeps_local_entries(base):
    with Application(base, "member", None) as app, contextlib.ExitStack() as files:
        run("mkdir -m 700 d; echo 1 >d/f.tmp; echo 2 >g", app.root)
        swap = files.enter_context(open(app.root + "/d/f.tmp", "ab"))
        os.rename(app.root + "/g", app.root + "/g~")
        hand_over(app.server)
        swap.write(b"more")
        files.close()
        expect_equal(calls.read(app.root + "/d/f.tmp"), b"1\nmore")
        expect_equal(os.stat(app.root + "/d").st_mode & 0o777, 0o700)
        tap.wait_until(lambda: app.value("/g~") == "2", 60, "the backup's key", pause=0.3)
        expect("/d/" not in app.ctl("get", "--prefix", "--keys-only", "/"), "a key below d")
        revision = calls.revision(app.root)
        expect_equal(os.listdir("%s/.keelfs/at/%d" % (app.root, revision)), ["g~"], "the history")


@test(limit=60)
def watchers_see_a_file_return_if_its_delayed_rename_is_refused(base):
    with Application(base, "member", None) as app:
        watcher = inotify.Watcher()
        while app.value("/f") != "old":  # repeat if the rename was committed before the put
            app.ctl("del", "/f~")
            calls.put(app.root + "/f", b"old")
            os.rename(app.root + "/f", app.root + "/f~")
            watcher.add(app.root, "m", inotify.MASKS["CREATE"])
            app.ctl("put", "/f~", "theirs")
        expect(watcher.until(lambda e: e.name == "f", 10), "no event for the file")
        expect_equal(calls.read(app.root + "/f"), b"old")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
