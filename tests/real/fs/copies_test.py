#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real copies" tier=quick seconds=400
"""Copying in and out preserves files and their extended attributes, and modes apply to other users whatever the
kernel caches. The expected results come from the same script on a local disk."""

import errno
import os
import stat
import subprocess

from harness import rig, tap
from harness.inotify import Watcher
from harness.member import Member
from harness.tap import expect, expect_equal, test

STRANGER = "setpriv --reuid 4101 --regid 4102 --clear-groups"
MEMBER = "setpriv --reuid 4101 --regid 4102 --groups 4003,4004"


class Trees(rig.TwoMounts):
    """Two mounts that list only the attributes that programs have set, and a local directory."""

    def __init__(self):
        super().__init__(mount_options="allow_other,xattrs=hidden")
        self.local = rig.directory()
        os.chmod(self.local, 0o755)
        if self.node is not None:
            os.chmod(self.node.base, 0o755)

    def arguments(self):
        return super().arguments() + (self.local,)


def xattrs(path):
    return sorted((name, os.getxattr(path, name, follow_symlinks=False))
                  for name in os.listxattr(path, follow_symlinks=False) if name.startswith("user."))


def listing(top):
    """The metadata of every file below the directory."""
    found = {}
    for directory, directories, names in os.walk(top):
        for path in [directory] + [os.path.join(directory, name) for name in directories + names]:
            s = os.lstat(path)
            link = os.readlink(path) if stat.S_ISLNK(s.st_mode) else ""
            found[os.path.relpath(path, top)] = (oct(s.st_mode), s.st_uid, s.st_gid, s.st_mtime_ns, link, xattrs(path))
    return found


def expect_same(here, there):
    done = subprocess.run(["diff", "-r", "--no-dereference", here, there], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False)
    expect_equal((done.returncode, done.stdout[:2000]), (0, b""), "what differs between %s and %s" % (here, there))
    one, other = listing(here), listing(there)
    expect_equal(sorted(one), sorted(other), "names in %s and %s" % (here, there))
    for name, what in one.items():
        expect_equal(other[name], what, "%s in %s" % (name, there))


def run(script, where):
    done = subprocess.run(["bash", "-c", script], cwd=where, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, check=False,
                          env={"PATH": os.environ["PATH"], "LC_ALL": "C", "HOME": "/nonexistent"})
    return done.stdout.decode("utf-8", "replace")


def etc(local):
    """A copy of /etc on a disk, with some extended attributes."""
    source = os.path.join(local, "etc")
    if not os.path.exists(source):
        expect_equal(run("cp -a /etc etc", local), "", "what cp says")
        os.setxattr(source, "user.top", b"directory")
        os.setxattr(source + "/passwd", "user.bytes", bytes(range(256)))
        os.setxattr(source + "/passwd", "user.empty", b"")
        os.setxattr(source + "/group", "user.large", b"x" * 3000)
    return source


@test(limit=300, soak="takes seconds of CPU")
def etc_is_copied_in_and_out(tree, local):
    source = etc(local)
    a, b = tree.fresh("cp")
    expect_equal(run("cp -a %s %s/etc; cp -a %s/etc %s/back" % (source, a, b, local), "/"), "", "what cp says")
    expect_same(source, b + "/etc")
    expect_same(source, local + "/back")


@test(limit=300, needs=("rsync", "tar"))
def other_programs_copy_attributes_too(tree, local):
    source = etc(local) + "/apt"
    os.setxattr(source, "user.top", b"directory")
    os.setxattr(source + "/trusted.gpg.d", "user.a", b"1")
    with open(source + "/file", "w") as f:
        f.write("v")
        os.setxattr(f.fileno(), "user.b", b"2")
    os.utime(source, (5, 5))  # rsync treats times within one second as equal
    a, b = tree.fresh("others")
    expect_equal(run("rsync -aX %s/ %s/synced; rsync -aXi %s/ %s/synced" % (source, a, source, b), "/"), "",
                 "what is left for a second rsync")
    expect_same(source, b + "/synced")
    expect_equal(run("mkdir %s/t && tar c --xattrs -C %s . | tar x --xattrs -C %s/t" % (a, source, a), "/"), "", "tar")
    expect_same(source, b + "/t")


@test(limit=60, needs=("setfattr", "getfattr", "attr"))
def attributes_are_set_and_read_as_on_a_disk(tree, local):
    script = """
        echo v >f; mkdir d; ln -s f l
        setfattr -n user.a -v 1 f; setfattr -n user.b f; getfattr -d f
        getfattr -n user.a f; getfattr -n user.none f
        setfattr -x user.a f; setfattr -x user.a f; getfattr -d f; attr -s c -V text f; attr -g c f; attr -l f | sort
        attr -r c f
        setfattr -n user.d -v dir d; getfattr -d d; setfattr -h -n user.l -v 1 l; setfattr -n user.l -v 1 l; getfattr -d f
        mv f g; getfattr -d g; echo more >>g; getfattr -d g; cp --preserve=xattr g h; getfattr -d h; cp g i; getfattr -d i
        echo new >t; mv t g; getfattr -d g; chmod 600 h; %s setfattr -n user.x -v 1 h; %s getfattr -d h
        """ % (STRANGER, STRANGER)
    a, _ = tree.fresh("tools")
    here = os.path.join(local, "tools")
    os.mkdir(here)
    expect_equal(run(script, a), run(script, here), "on the tree, and on a disk")


@test(limit=60)
def attributes_have_a_limit_and_rules(tree, _local):
    a, b = tree.fresh("rules")
    with open(a + "/f", "w") as f:
        f.write("v")

    def fails(call):
        try:
            call()
        except OSError as error:
            return errno.errorcode[error.errno]
        return ""

    watcher = Watcher()
    watcher.add(b)
    os.setxattr(a + "/f", "user.a", b"1", os.XATTR_CREATE)
    expect_equal(os.getxattr(b + "/f", "user.a"), b"1", "on the other mount")
    expect(watcher.until(lambda e: e.name == "f" and e.kind == "ATTRIB", 5), "seen: %r" % watcher.seen)
    watcher.close()
    large = b"x" * (65536 - len("user.large") - 1 - len("user.a") - 1 - 1)
    for call, error in ((lambda: os.setxattr(a + "/f", "user.a", b"", os.XATTR_CREATE), "EEXIST"),
                        (lambda: os.setxattr(a + "/f", "user.b", b"", os.XATTR_REPLACE), "ENODATA"),
                        (lambda: os.setxattr(a + "/f", "user.large", large + b"x"), "ENOSPC"),
                        (lambda: os.setxattr(a + "/f", "user.large", large), ""),
                        (lambda: os.setxattr(a + "/f", "user.b", b""), "ENOSPC"),
                        (lambda: os.setxattr(a + "/f", "trusted.a", b"1"), "ENOTSUP"),
                        (lambda: os.getxattr(a + "/f", "system.posix_acl_access"), "ENOTSUP")):
        expect_equal(fails(call), error, "the error")
    expect_equal(os.getxattr(b + "/f", "user.large"), large, "on the other mount")


@test(limit=60, needs=("getfattr",))
def attributes_are_in_the_history(tree, _local):
    a, b = tree.fresh("past")
    run("echo v >f; mkdir d; setfattr -n user.a -v 1 f; setfattr -n user.d -v 2 d", a)
    with open(tree.a + "/.keelfs/revision") as f:
        past = "%s/.keelfs/at/%s/past" % (tree.b, f.read().strip())
    run("setfattr -x user.a f; rm -r d; rm f", a)
    expect_equal((xattrs(past + "/f"), xattrs(past + "/d")), ([("user.a", b"1")], [("user.d", b"2")]), "as it was")
    expect_equal(run("cp -a %s/f %s/d ." % (past, past), b), "", "what cp says")
    expect_equal((xattrs(a + "/f"), xattrs(a + "/d")), ([("user.a", b"1")], [("user.d", b"2")]), "brought back")


@test(limit=120)
def modes_hold_in_every_consistency(tree, _local):
    """That holds even if the kernel has cached the attributes from a look-up by the owner."""
    for consistency in ("linearizable", "serializable"):
        node = Member(base=os.path.join(tree.node.base, consistency), mounts=("m",),
                      mount_options="allow_other,consistency=" + consistency)
        try:
            node.start()
            os.chmod(node.base, 0o755)
            mount = node.mounts[0]
            run("mkdir -m 700 closed; echo v >closed/f; mkdir -m 750 shared; echo v >shared/f; chgrp 4004 shared; "
                "echo v >secret; chmod 600 secret; mkdir -m 1777 tmp; echo v >tmp/f; chmod 666 tmp/f", mount)
            for _ in range(2):
                run("ls -lR . >/dev/null; cat closed/f shared/f secret", mount)
                expect_equal(run("for i in closed/f shared/f secret tmp/f; do %s cat $i 2>&- || echo no; done" % STRANGER,
                                 mount), "no\nno\nno\nv\n", "what a stranger reads, " + consistency)
                expect_equal(run("%s cat shared/f closed/f 2>&-; %s ls closed 2>&-; %s stat closed/f 2>&-; "
                                 "%s rm -f tmp/f 2>&-; cat tmp/f" % (MEMBER, MEMBER, MEMBER, STRANGER), mount),
                             "v\nv\n", "what a member of the group does, " + consistency)
            expect_equal(run("chmod 755 closed; %s cat closed/f; chmod 700 closed; %s cat closed/f 2>&- || echo no"
                             % (STRANGER, STRANGER), mount), "v\nno\n", "after a chmod, " + consistency)
            node.stop()
        finally:
            node.close()


@test(limit=60)
def a_directorys_time_moves_with_a_file_that_is_written_slowly(tree, _local):
    """Even if a process looks before the file is published, the kernel must not keep the old time."""
    node = Member(base=os.path.join(tree.node.base, "slow"), mounts=("m", "n"), mount_options="consistency=serializable")
    try:
        node.start()
        mount, other = node.mounts
        for look in ("stat -c %Y .", "ls -ld ."):
            said = run("touch -d @5 .; mkdir -p d; cd d; sleep 0.01; touch -d @7 ../mark; for i in 1 2 3; do "
                       "{ echo v; %s >&2; } >f$i; done 2>/dev/null; sleep 0.5; stat -c %%y ." % look, mount)
            what = "the same time on both mounts, after " + look
            tap.expect_rate(said == run("stat -c %y d", other), "not yet " + what)
            tap.wait_until(lambda: run("cat d/f1 d/f2 d/f3", other) == "v\n" * 3, 10, "the files on the other mount")
            tap.wait_until(lambda: run("stat -c %y d", mount) == run("stat -c %y d", other), 5, what)
        node.stop()
    finally:
        node.close()


@test(limit=60, needs=("ssh-keygen",))
def ssh_keygen_removes_a_host(tree, _local):
    said = run("""
        ssh-keygen -q -t ed25519 -N '' -f k
        for h in one two; do echo "$h $(cut -d' ' -f1,2 k.pub)"; done >known
        ssh-keygen -R one -f known >&2; cut -d' ' -f1 known; cut -d' ' -f1 known.old""", tree.fresh("hosts")[0])
    expect_equal(said.split("\n")[-4:], ["two", "one", "two", ""], said)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: Trees())
