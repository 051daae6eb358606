#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement tools" tier=quick seconds=900 disk
"""Root runs its commands on files that a confined user can change, and they act on nothing else."""

import contextlib
import os
import stat
import subprocess

from harness import calls, remote, rig, tap
from harness.member import standalone
from harness.shares import Share
from harness.tap import expect, expect_equal, test

NOBODY = {"user": 65534, "group": 65534, "extra_groups": []}
REFUSED = "is not followed"


def shell(script, where, **who):
    done = subprocess.run(["bash", "-ec", script], cwd=where, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          env={"PATH": "/usr/bin:/bin", "LC_ALL": "C", **rig.SANITIZERS}, umask=0o022, **who)
    return done.stdout + done.stderr


class ConfinedMachine:
    """A member with its mount, and the mount of a machine that is confined to /a/. `pki` is a local directory of root."""

    def __init__(self, base, stack):
        self.base, self.stack, self.root, self.pki = base, stack, base + "/own", base + "/pki"
        self.server = standalone(base=base, arguments=["--bcrypt-cost", "4"], mounts=[self.root])
        self.environment = {**os.environ, "KEELFS_ROOT": base + "/machine", "ETCDCTL_ENDPOINTS": self.server.endpoint}
        self.environment.pop("SUDO_UID", None)
        shell("mkdir machine; mkdir -m 700 pki; echo SECRET key >pki/ca.key", base)
        stack.callback(self.server.close)
        self.server.start()
        shell("mkdir a b; echo SECRET >b/conf", self.root)
        for words in ("user add root:root", "user add a:a", "role add a", "role grant-permission a --prefix readwrite /a/",
                      "user grant-role a a", "auth enable"):
            self.run(*words.split())
        self.environment["ETCDCTL_USER"] = "root:root"
        mount = remote.Remote(base, self.server.endpoint, "confined", "prefix=/a/,timeout=600s", ["--user", "a:a"])
        stack.callback(mount.close)
        mount.start()
        self.confined = mount.root

    def run(self, *words, fails=False, **variables):
        done = remote.run(*map(str, words), env={**self.environment, **variables})
        expect_equal(done.returncode != 0, fails, "whether %s fails: %s%s" % (words, done.stdout, done.stderr))
        return done.stdout + done.stderr

    def start(self, *command, **variables):
        """Runs a command until the test ends. Returns a function that gives its output so far."""
        log = "%s/%d.out" % (self.base, len(os.listdir(self.base)))
        with open(log, "w") as output:
            process = subprocess.Popen(command, env={**self.environment, **variables}, stdout=output, stderr=output)
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)
        return lambda: calls.read(log).decode()

    def agent(self, directory):
        self.run("agent", "add", "web", "--directory", directory, "--machine", "m", "--no-start")
        self.start(rig.keelfs(), "agent", "run", "web")

    def deploy(self, source, **more):
        return self.run("deploy", "web", source, "--wait", "0s", "--offline-after", "60s", **more)


@contextlib.contextmanager
def site_at(base):
    rig.need_root("acting as another user")
    os.chmod(base, 0o755)
    with contextlib.ExitStack() as stack:
        yield ConfinedMachine(base, stack)


@test(limit=180)
def deploy_follows_no_link_that_another_user_could_have_placed(base):
    with site_at(base) as site:
        site.agent(base + "/etc/web")
        shell("mkdir -m 1777 sticky; mkdir -m 777 shared; mkdir home checkout; chown 65534 home; echo 1 >checkout/conf;"
              "ln -s checkout current; ln -s ../current sticky/roots; ln -s ../pki shared/roots", base)
        shell("ln -s ../pki sticky/draft; mv shared/roots shared/draft; ln -s .. home/up; ln -s ../pki home/draft;"
              "mkdir home/v1; echo 2 >home/v1/conf; ln -s v1 home/current", base, **NOBODY)
        shell("ln -s %s draft; ln -s %s up; ln -s ../b other; chown -h 0:0 *" % (site.pki, base), site.confined)
        os.symlink(site.root + "/a/draft", base + "/indirect")
        for path in ("own/a/draft", "own/a/draft/", "own/a/up/pki", "own/a/other", "indirect", "sticky/draft", "shared/draft",
                     "home/up/pki", "home/current", "own/.keelfs/at/%d/a/draft" % calls.revision(site.root)):
            expect(REFUSED in site.deploy(base + "/" + path, fails=True), path)
        expect(REFUSED in site.deploy(base + "/home/draft", fails=True, SUDO_UID="65534"), "sudo")
        expect("SECRET" not in site.run("get", "--prefix", "/deploy/"), "a release holds the key")
        for path in ("current", "sticky/roots"):
            site.run("deploy", "web", base + "/" + path, "--dry-run", "--offline-after", "60s")
        site.deploy(base + "/home/current", SUDO_UID="65534")
        expect_equal(calls.read(base + "/etc/web/conf"), b"2\n")


@test(limit=180)
def a_followed_draft_cannot_be_exchanged_for_private_files(base):
    with site_at(base) as site:
        site.agent(base + "/etc/web")
        shell("mkdir draft; echo 1 >draft/conf", site.confined)
        shell("chmod 777 a; mkdir -m 700 a/private; echo SECRET >a/private/conf", site.root)
        output = site.start(rig.keelfs(), "deploy", "web", site.root + "/a/draft", "--follow", "--wait", "0s")
        tap.wait_until(lambda: "waiting for changes" in output(), 60, "the first deployment")
        for change, where, who, error in (("mv draft old; ln -s %s draft" % site.pki, site.confined, {}, REFUSED),
                                          ("rm draft; mv private draft", site.root + "/a", NOBODY, "fewer users may read")):
            expect_equal(shell(change, where, **who), "")
            tap.wait_until(lambda: error in output() or output().count("release ") > 1, 60, "a reaction to " + change)
            expect_equal(output().count("release "), 1, "the releases after " + change)


@test(limit=180)
def an_agents_copies_are_as_private_as_the_directory(base):
    with site_at(base) as site:
        daemon = {"user": 1, "group": 1, "extra_groups": []}
        shell("mkdir -p home/conf checkout; echo password >checkout/db; chown 1 home; chmod 700 home", base)
        site.agent(base + "/home/conf")
        site.deploy(base + "/checkout")
        copy = os.readlink(base + "/home/conf") + "/db"
        expect("denied" in shell("cat " + copy, "/", **NOBODY), "another user reads the copy")
        expect_equal(shell("cat home/conf/db", base, **daemon), "password\n", "the service")

        shell("chmod 755 home; chown 0:65534 home/.conf.keelfs-original; chmod 750 home/.conf.keelfs-original;"
              "echo new >checkout/db", base)
        site.deploy(base + "/checkout")
        expect("denied" in shell("cat home/conf/db", base, **daemon), "a user outside the group reads the copy")
        expect_equal(shell("cat home/conf/db", base, **NOBODY), "new\n", "the group")


@test(limit=120)
def commands_that_write_local_files_follow_no_link_of_another_user(base):
    with site_at(base) as site:
        shell("mkdir home spare; chown 65534 home", base)
        shell("ln -s ../pki out; ln -s ../pki/ca.key a.db.part; ln -s ../pki/ca.key log; touch b.db.part",
              base + "/home", **NOBODY)
        mount = ("mount", site.server.endpoint, base + "/spare")
        for words in (("snapshot", "save", "--force", base + "/home/out/ca.key"),
                      ("cert", "issue", "app", base + "/home/out/new"),
                      ("agent", "add", "web", "--no-start", "--directory", base + "/home/out/conf"),
                      (*mount, "--log-file", base + "/home/log"), (*mount, "-o", "cache_dir=%s/home/out" % base)):
            expect(REFUSED in site.run(*words, fails=True), words)
        with open(base + "/home/b.db.part", "rb") as held:
            for name in ("a.db", "b.db"):
                site.run("snapshot", "save", base + "/home/" + name)
                status = os.lstat(base + "/home/" + name)
                expect_equal((status.st_uid, status.st_mode), (0, stat.S_IFREG | 0o600), name)
            expect_equal(held.read(), b"", "the user's own file")
        expect_equal(shell("ls -A; cat *", site.pki), "ca.key\nSECRET key\n")


@test(limit=120)
def a_share_follows_no_link_to_its_source(base):
    with site_at(base) as site:
        shell("mkdir etc etc/web; echo 1 >etc/web/conf; ln -s etc roots", base)
        shell("ln -s %s link; ln -s %s up" % (site.pki, base), site.confined)

        def sharing(source):
            return Share(base, site.root, site.root + source, base + "/roots/web")

        for source in ("/a/link", "/a/up/pki", "/a/link/new"):
            with sharing(source) as share:
                share.settle("share_stalled")
                expect(REFUSED in share.output(), source + ": " + share.output())
        expect_equal((os.listdir(site.pki), os.listdir(base + "/etc/web")), (["ca.key"], ["conf"]))
        with sharing("/a/etc/web") as share:
            expect(share.starts() and "copied" in share.output(), "the first machine's copy: " + share.output())
        shell("echo shared >etc/web/conf", site.confined)
        with sharing("/a/etc/web") as share:
            share.settle()
            expect_equal(share.read("conf"), b"shared\n", "a later machine's file")


@test(limit=120)
def log_diff_and_revert_stay_inside_the_path(base):
    with site_at(base) as site:
        old = calls.revision(site.root)
        shell("echo new >b/conf", site.root)
        shell("ln -s ../b relative; ln -s %s/b absolute; chown -h 0:0 *" % site.root, site.confined)
        for path in ("relative/", "absolute/conf"):
            for words in (("log",), ("diff", old), ("revert", "--to", old)):
                said = site.run(*words, site.root + "/a/" + path, fails=True)
                expect(REFUSED in said and "SECRET" not in said, said)
        expect_equal(calls.read(site.root + "/b/conf"), b"new\n")


# How d/f is protected at first; what happens next, where OPEN stands for the other user's open; the name that is opened.
EXPOSURES = [
    ("chmod 600 d/f", "rm d/f; echo x >d/f; chown 65534 d/f; OPEN", "d/f"),
    ("chmod 600 d/f", "rm d/f; echo x >d/f; OPEN; chmod 600 d/f", "d/f"),
    ("chmod 600 d/f", "echo x >g; mv g d/f; OPEN", "d/f"),
    ("chmod 600 d/f", "chmod 644 d/f; OPEN; chmod 600 d/f", "d/f"),
    ("chmod 640 d/f", "chgrp 65534 d/f; OPEN; chgrp 0 d/f", "d/f"),
    ("chmod 700 d", "chmod 755 d; OPEN", "d/f"),
    ("chmod 700 d", "chmod 755 d; OPEN; chmod 700 d", "d/f"),
    ("chmod 700 d", "mv d/f g; OPEN; mv g d/f", "g"),
    ("chmod 700 d", "ln d/f g; OPEN; rm g", "g"),
    ("chmod 700 d; ln d/f d/g", "ln d/f g; OPEN", "g"),
    ("chmod 700 d; ln d/f d/g", "mv d/g g; OPEN", "g"),
    ("mkdir e; chmod 700 d e; ln d/f e/g", "chmod 755 e; OPEN", "e/g"),
]
# The same, for changes after which the file keeps its inode.
HARMLESS = [("true", "chmod 666 d/f"), ("chmod 600 d/f; ln d/f g", "ln d/f h; chmod 400 d/f"),
            ("chmod 700 d; ln d/f d/g", "touch d/h"), ("chmod 700 d; ln d/f d/g; ln d/f d/h", "rm d/h")]


@test(limit=300)
def revert_makes_a_new_inode_only_if_more_users_could_read_the_old_data(base):
    with site_at(base) as site:
        for number, (protect, change, *name) in enumerate(EXPOSURES + HARMLESS):
            top = "%s/a/%d" % (site.root, number)
            os.makedirs(top + "/d")
            expect_equal(shell("chmod 755 . d; echo SECRET >d/f; " + protect, top), "")
            old, (before, _, after) = calls.revision(site.root), change.partition("OPEN")
            expect_equal(shell("echo x >d/f; " + before, top), "")
            with contextlib.ExitStack() as stack:
                if name:
                    holder = stack.enter_context(subprocess.Popen(
                        ["bash", "-c", 'exec 3<"$0" && echo open && read -r && flock -s 3; cat - /dev/fd/3 <&3', name[0]],
                        cwd=top, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **NOBODY))
                    expect_equal(holder.stdout.readline(), "open\n", change)
                expect_equal(shell("true" + after, top), "")
                inode = os.stat(top + "/d/f").st_ino
                site.run("revert", top + "/d", "--to", old)
                expect_equal(calls.read(top + "/d/f"), b"SECRET\n", change)
                for path in (top, "%s/%d" % (site.confined, number)):
                    expect_equal(os.stat(path + "/d/f").st_ino != inode, bool(name), "whether the inode is new after " + change)
                expect(not name or "SECRET" not in holder.communicate("\n")[0], "the user reads the old data after " + change)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
