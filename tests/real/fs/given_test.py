#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real given" tier=ci seconds=180 sanitize
"""Files keep the mode, owner, group and times that programs set, and links keep their targets. The same script runs
on a local disk and on a mount, and must print the same. The other mount must then show what the first one does."""

import os
import stat
import subprocess
import time

from harness import calls, etcdctl, rig, tap
from harness.inotify import Watcher
from harness.member import Member
from harness.tap import expect, expect_equal, test

USER = "setpriv --reuid 4001 --regid 4002 --groups 4003,4004"
STRANGER = "setpriv --reuid 4101 --regid 4102 --clear-groups"


class Trees(rig.TwoMounts):
    """Two mounts that other users may enter, and a local directory."""

    def __init__(self):
        super().__init__(mount_options="allow_other")
        self.local = rig.directory()
        os.chmod(self.local, 0o755)
        if self.node is not None:
            os.chmod(self.node.base, 0o755)

    def arguments(self):
        return super().arguments() + (self.local,)


def listing(top):
    """Name, mode, owner, group, time and target of every file below the directory."""
    found = []
    for directory, directories, names in os.walk(top):
        for path in (os.path.join(directory, name) for name in directories + names):
            s = os.lstat(path)
            found.append((os.path.relpath(path, top), oct(s.st_mode), s.st_uid, s.st_gid, s.st_mtime_ns,
                          os.readlink(path) if stat.S_ISLNK(s.st_mode) else ""))
    return sorted(found)


def run(script, where):
    text = "umask 022\nuser() { %s \"$@\"; }\nstranger() { %s \"$@\"; }\n" % (USER, STRANGER) + script
    done = subprocess.run(["bash", "-c", text], cwd=where, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT,
                          env={"PATH": os.environ["PATH"], "LC_ALL": "C", "LIMIT": "%d" % (9 * tap.SLOW)})
    return done.stdout.decode().replace(where, "HERE")


def expect_lines(got, wanted):
    """Names the first line that differs."""
    for line, other in zip(got.splitlines() + ["(end)"], wanted.splitlines() + ["(end)"]):
        expect_equal(line, other, "on the tree, and on a local disk")


def same(tree, local, script):
    """Runs the script on the local disk and on the mount; returns its directory on both mounts."""
    name = "t%d" % time.monotonic_ns()
    a, b = tree.fresh(name)
    here = os.path.join(local, name)
    os.mkdir(here)
    for path in (here, a):
        os.chmod(path, 0o777)
    expect_lines(run(script, a), run(script, here))
    expect_equal(listing(b), listing(a), "the other mount, and the first")
    return a, b


@test()
def chmod_chown_and_touch_are_kept(tree, local):
    same(tree, local, """
        echo v >f; chmod 640 f; stat -c '%a %u %g' f; chmod u+s,g+s,o+x f; stat -c %a f
        chown 12:34 f; stat -c '%a %u %g' f; chgrp 35 f; stat -c '%a %u %g' f
        touch -d '2001-02-03 04:05:06.789 UTC' f; stat -c '%Y %y' f; TZ=UTC stat -c '%x' f
        touch -m -d '2002-02-03 UTC' f; stat -c '%Y %X' f; touch -a -d '2003-02-03 UTC' f; stat -c '%Y %X' f
        chmod 600 f; chown 1:1 f; stat -c '%a %u %g %Y %X' f; cat f
        touch -d '1969-12-31 23:59:58.5 UTC' f; stat -c '%Y' f; TZ=UTC stat -c '%y' f
        before=$(date +%s); touch f; test $(stat -c %Y f) -ge $((before - 2)) && echo now
        """)


@test()
def a_new_file_has_the_requested_mode_and_its_creators_ids(tree, local):
    same(tree, local, """
        user bash -c 'umask 027; echo v >f; touch t; umask 077; mktemp -p . tmp.XXXX >name; mkdir d 2>/dev/null
                      umask 0; : >zero; set -C; echo v >exclusive; umask 777; echo v >none'
        stat -c '%n %a %u:%g %s' f t zero exclusive none name; stat -c '%a %u:%g' tmp.*
        user cat none; user bash -c 'cat <none'; user chmod 400 none; user cat none
        """)


@test()
def other_users_are_held_to_a_files_mode(tree, local):
    same(tree, local, """
        echo secret >s; chown 4001:4003 s; chmod 640 s
        user cat s; stranger cat s; setpriv --reuid 4101 --regid 4101 --groups 9,4003 cat s
        setpriv --reuid 4101 --regid 4101 --groups 9,4003 bash -c 'echo more >>s; test -w s || echo no'
        stranger chmod 666 s; stranger chown 4101 s; stranger touch s; stranger touch -d 2001-01-01 s
        stranger truncate -s 1 s
        user chown 4101 s; user chgrp 4004 s; user chgrp 5 s; stat -c '%a %u %g' s
        user chmod 604 s; stranger cat s; user chmod 000 s; user cat s; cat s; user bash -c 'echo x >s'
        user chmod 222 s; user bash -c 'echo y >s; cat s'; cat s; stat -c '%a %u %g %s' s
        stranger touch s && echo touched; stranger touch -d 2001-01-01 s
        """)


@test()
def scripts_run_only_with_execute_permission(tree, local):
    same(tree, local, """
        printf '#!/bin/sh\necho ran\n' >run; ./run; chmod +x run; ./run; stranger sh -c ./run
        chmod 700 run; ./run; stranger sh -c ./run; chmod 711 run; stranger sh -c ./run; chmod -x run; ./run
        cp /bin/true t; ./t; echo $?; chmod 644 t; ./t; echo $?
        """)


@test()
def changing_a_program_clears_its_setid_bits(tree, local):
    same(tree, local, """
        echo v >f; chown 4001:4002 f; chmod 6777 f; stat -c %a f
        stranger bash -c 'echo more >>f'; stat -c %a f
        chmod 6755 f; echo root >>f; stat -c %a f; user bash -c 'echo owner >f'; stat -c %a f
        chmod 6755 f; chown 4001 f; stat -c %a f; chmod 6745 f; chgrp 4002 f; stat -c %a f
        chmod 6777 f; stranger bash -c 'exec 3>>f; echo x >&3; stat -c %a f'
        chmod 6777 f; user truncate -s 1 f; stat -c %a f; chown 4001:9 f; user chmod 2755 f; stat -c %a f
        """)


@test()
def set_times_last_until_the_next_change(tree, local):
    a, b = same(tree, local, """
        echo v >f; touch -d '2001-01-01 UTC' f; cat f; stat -c %Y f; mv f g; stat -c %Y g
        cp -p g h; stat -c %Y h; echo v >h; test $(stat -c %Y h) -gt 1700000000 && echo now
        echo w >>g; test $(stat -c %Y g) -gt 1700000000 && echo now
        echo old >old; echo new >new; touch -d '2001-01-01 UTC' new; mv new old; stat -c %Y old; cat old
        exec 3>>old; echo more >&3; touch -d '2002-01-01 UTC' old; exec 3>&-; stat -c %Y old; cat old
        """)
    calls.put(a + "/api", b"1")
    os.utime(a + "/api", (5, 6))
    expect_equal((os.stat(b + "/api").st_atime, os.stat(b + "/api").st_mtime), (5, 6), "on the other mount")
    calls.put(b + "/api", b"1")
    expect(os.stat(a + "/api").st_mtime > 1e9, "the same bytes, written again")


@test()
def copies_are_whole(tree, local):
    """cp -a, rsync -a, tar and install, each compared with its source; a second rsync has nothing to do."""
    source = os.path.join(local, "source")
    os.mkdir(source)
    run("""
        echo a >a; chmod 640 a; echo run >run; chmod 755 run; : >empty; chmod 400 empty; seq 9999 >many
        mkdir -p d/e; echo f >d/e/f; chmod 750 d; chown 4001:4003 d/e; chmod 3775 d/e
        chown 4001:4002 a; chown 4101 many; chmod 6755 many; touch -d '2001-02-03 04:05:06.789' * d/e/f d/e d
        """, source)
    for how in ("cp -a {0}/. {1}", "rsync -a {0}/ {1}", "tar c --format=pax -C {0} . | tar xp -C {1}",
                "cp -a {0}/d x; rsync -a {0}/ .; rm -r x"):
        a, b = tree.fresh("copy%d" % time.monotonic_ns())
        for _ in range(2):
            expect_equal(run(how.format(source, a), a), "", how)
            expect_equal(listing(b), listing(source), how)
    a, b = tree.fresh("again")
    run("rsync -a %s/ ." % source, a)
    before = calls.revision(tree.a)
    expect_equal(run("rsync -ai %s/ . | grep -v '/$'" % source, a), "", "what a second rsync does")
    expect_equal(calls.revision(tree.a), before, "the revision after a second rsync")
    os.chmod(source + "/a", 0o600)
    calls.put(source + "/many", b"other")
    run("rsync -a %s/ ." % source, a)
    expect_equal(listing(b), listing(source), "rsync of what has changed")
    same(tree, local, """
        echo v >f; install -m 751 f g; install -p -m 600 f h; install -m 640 -o 5 -g 6 f g; stat -c '%n %a %u %g' *
        """)


@test()
def make_rebuilds_what_was_touched(tree, local):
    same(tree, local, r"""
        printf 'out: in\n\tcat in >out; echo built\n' >Makefile; echo 1 >in
        make -s; make -s; sleep 0.02  # times of a local disk move by ticks
        touch in; make -s; make -s; touch -d 2001-01-01 in; make -s; touch -d 2000-01-01 out; make -s
        """)


@test(limit=90, needs=["vim"])
def saved_files_keep_their_attributes(tree, local):
    same(tree, local, """
        export HOME=/nowhere TERM=dumb
        new() { rm -f f f~; echo text >f; chown 4001:4003 f; chmod 750 f; }
        for copy in auto no yes; do for who in "" user; do
            new; $who vim -es -u NONE -N --cmd "set backupskip= backup backupcopy=$copy" -c '%s/^/x/' -c wq f
            stat -c '%n %a %u:%g' f*; cat f
        done; done
        new; sed -i s/t/x/ f; sed -i.bak s/x/y/ f; stat -c '%n %a %u:%g' f*
        cp -b f g; cp -b f g; install -b -m 600 f g; stat -c '%n %a %u:%g' g*; new; mv f g; stat -c '%n %a %u:%g' g*
        new; tar cf t.tar f; chmod 600 f; tar xf t.tar; stat -c '%n %a %u:%g' f
        """)


@test(limit=60, needs=["git"])
def git_sees_the_executable_bit(tree, local):
    same(tree, local, """
        export HOME=/nowhere GIT_CONFIG_NOSYSTEM=1 GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a GIT_COMMITTER_NAME=a \\
               GIT_COMMITTER_EMAIL=a GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0='*'
        git init -q -b main .; echo v >run; chmod 755 run; echo v >data; git add .; git commit -qm1; chmod 644 run
        git status --short; git commit -qam2; git checkout -q HEAD~1; stat -c '%n %a' run data; git checkout -q main
        stat -c '%n %a' run data; git status --short; git fsck; git config core.filemode
        """)


@test()
def attributes_can_be_set_through_descriptors(tree, local):
    same(tree, local, """
        cat >steps.py <<'END'
import os, tempfile
def show(fd, name):
    for s in (os.fstat(fd), os.stat(name)):
        print(oct(s.st_mode), s.st_uid, s.st_gid, s.st_size)
fd, name = tempfile.mkstemp(dir=".")
os.write(fd, b"x"); os.fchmod(fd, 0o640); os.fchown(fd, 4001, 4002); show(fd, name); os.close(fd)
fd = os.open("read-only", os.O_CREAT | os.O_WRONLY, 0o400)
os.write(fd, b"x"); show(fd, "read-only"); os.fchmod(fd, 0o444); show(fd, "read-only"); os.close(fd)
fd = os.open("timed", os.O_CREAT | os.O_RDWR, 0o600)
os.utime(fd, (1, 2)); os.close(fd); print(os.stat("timed").st_atime, os.stat("timed").st_mtime)
fd = os.open("timed", os.O_RDWR)
os.write(fd, b"more"); os.unlink("timed"); os.fchmod(fd, 0o640); os.utime(fd, (3, 4)); s = os.fstat(fd)
print(oct(s.st_mode), s.st_size, s.st_atime, s.st_mtime)
END
        python3 steps.py </dev/null 2>&1 | sed 's/line .*//'
        """)


@test()
def ssh_keys_are_private(tree, local):
    rig.need_program("ssh-keygen")
    same(tree, local, """
        ssh-keygen -q -t ed25519 -N '' -f key; stat -c '%n %a' key key.pub
        ssh-keygen -y -f key | cut -d' ' -f1; chmod 644 key; ssh-keygen -y -f key 2>&1 | grep -c 'too open'
        """)


@test()
def directories_keep_their_attributes(tree, local):
    same(tree, local, """
        user bash -c 'umask 027; mkdir d; echo v >d/f; mkdir -m 700 own; mkdir -p a/b'; stat -c '%n %a %u:%g' * a/b
        stranger ls d; stranger cat d/f; stranger bash -c 'cd d'; user cat d/f
        chmod 711 d; chmod 644 d/f; stranger ls d; stranger cat d/f
        stranger bash -c 'echo v >d/new; rm -f d/f; mkdir d/s'
        chmod 757 d; stranger bash -c 'echo v >d/new; cat d/new; rm d/new; mv d/f d/g'; ls d
        chmod 700 own; stranger stat own/x; stranger bash -c 'mv own d'; chown 4101 own
        stranger bash -c 'echo v >own/x'
        chmod 000 own; stranger ls own; stranger chmod 500 own; stranger ls own; stranger rm -f own/x; stat -c %a own
        touch -d '2001-01-01 UTC' d; stat -c %Y d; chmod 755 d; stat -c %Y d; echo v >d/h
        test $(stat -c %Y d) -gt 1700000000 && echo now; touch -d '2001-01-01 UTC' d; touch d
        test $(stat -c %Y d) -gt 1700000000 && echo now
        """)


@test()
def a_write_takes_off_setuid_that_is_not_published_yet(tree, local):
    same(tree, local, """
        user bash -c 'exec 3>f; echo v >&3; chmod 4755 f; stat -c %a f; echo w >&3; stat -c %a f'; stat -c %a f
        exec 3>g; echo v >&3; chmod 4755 g; echo w >&3; exec 3>&-; stat -c %a g
        """)


@test()
def setgid_and_sticky_directories_work(tree, local):
    same(tree, local, """
        mkdir g; chgrp 4003 g; chmod 2777 g; stranger bash -c 'umask 022; echo v >g/f; set -C; echo v >g/x; mkdir g/d'
        stat -c '%n %a %u:%g' g g/*; mkdir t; chmod 1777 t; user bash -c 'echo v >t/f; mkdir t/d; echo w >t/w'
        stranger rm -f t/f; stranger mv t/f t/g; stranger rmdir t/d; stranger bash -c 'echo v >t/mine; mv -f t/mine t/w'
        stranger rm t/mine; user mv t/f t/g; user rmdir t/d; ls t; stat -c %a t; user chmod 777 t; rm t/g; ls t
        mkdir -m 755 closed; stranger mv t/w closed/w
        """)


@test()
def a_moved_directory_keeps_its_attributes(tree, local):
    """Renamed, exchanged, emptied, and seen on the other mount at once."""
    a, b = tree.fresh("way")
    os.makedirs(a + "/d/e")
    os.chmod(a + "/d/e", 0o2711)
    os.chown(a + "/d/e", 3, 4)
    for old, new in (("/d", "/f"), ("/f/e", "/g"), ("/g", "/f/h")):
        os.rename(a + old, a + new)
    expect_equal(run("stat -c '%n %a %u %g' f/h", b), "f/h 2711 3 4\n")
    for mode in (0o700, 0o755) * 20:
        os.chmod(a + "/f", mode)
        expect_equal(stat.S_IMODE(os.stat(b + "/f").st_mode), mode, "at once on the other mount")


@test(limit=60)
def new_modes_apply_to_cached_names(tree, local):
    """On serializable mounts a path walk sends the member no request."""
    node = Member(base=tree.node.base + "/kept", mount_options="consistency=serializable,allow_other")
    try:
        os.makedirs(node.base, exist_ok=True)
        os.chmod(node.base, 0o755)
        node.start()
        a, b = node.mounts
        os.makedirs(a + "/d/e")
        calls.put(a + "/d/e/f", b"v")
        for mode, there in ((0o755, "v"), (0o700, ""), (0o711, "v"), (0o700, "")):
            os.chmod(a + "/d", mode)
            for mount in (a, b):
                tap.wait_until(lambda: run("stranger cat d/e/f 2>/dev/null", mount) == there, 5,
                               "mode %o on %s" % (mode, mount))
                expect_equal(run("cat d/e/f; stranger stat -c %s d/e/f 2>/dev/null", mount),
                             "v" + ("1\n" if there else ""), "root and a stranger, mode %o" % mode)
        node.stop()
    finally:
        node.close()


@test()
def symbolic_links_are_as_on_a_local_disk(tree, local):
    a, _ = same(tree, local, """
        mkdir d; echo v >f; echo w >d/g; ln -s f to-f; ln -s d to-d; ln -s nowhere dangling; ln -s "$PWD/f" absolute
        for i in to-f to-d dangling; do readlink $i; stat -c '%F %s %a %u %g' $i; stat -L -c %F $i; done
        ls -l | grep -o 'to-.*'; cat to-f to-d/g absolute dangling; ls -F; find . -type l | sort; find -L . -type f | sort
        ln -s other to-f; ln -s f d; ls d; ln -sfn d/g to-d; readlink to-d; cat to-d; ln -sf d/g to-f; cat to-f
        echo made >dangling; cat nowhere; echo more >>to-f; cat d/g; truncate -s 1 to-f; stat -c %s d/g
        mv dangling d/; readlink d/dangling; cat d/dangling; mv d/dangling f; readlink f; mv d/g f; stat -c %F f
        rm to-f; ls d; rm to-d; ln -s loop loop; cat loop; ln -s '' empty; ln -s a/b/../c odd; readlink odd
        long=$(head -c 4095 /dev/zero | tr '\\0' /); ln -s "$long" long; readlink long | wc -c; stat -c %s long
        ln -s "$long/" longer; chown -h 12:34 odd; stat -c '%u %g %a' odd; touch -h -d '2001-02-03 UTC' odd
        stat -c %Y odd; readlink odd; user ln -s x theirs; stat -c '%u %g' theirs; stranger readlink theirs
        mkdir x; mv odd x; rm -r x; python3 -c '
import errno, os
def tell(f, *a):
    try:
        print(f(*a))
    except OSError as e:
        print(errno.errorcode[e.errno])
tell(os.open, "loop", os.O_RDONLY | os.O_NOFOLLOW); tell(os.open, "long", os.O_CREAT | os.O_EXCL | os.O_WRONLY)
tell(os.readlink, "f"); tell(os.rmdir, "loop"); tell(os.truncate, "loop", 0)
print(sorted((e.name, e.is_symlink()) for e in os.scandir(".")), os.listxattr("loop", follow_symlinks=False))
fd = os.open("loop", os.O_PATH | os.O_NOFOLLOW); os.rename("loop", "other"); print(os.readlink("", dir_fd=fd))
os.unlink("other"); print(os.readlink("", dir_fd=fd))'""")
    expect_equal(os.readlink(a + "/theirs"), "x")


@test(limit=60, needs=("rsync", "tar"))
def fifos_sockets_and_devices_are_as_on_a_local_disk(tree, local):
    same(tree, local, """
        mkfifo p; (echo hi >p) & timeout $LIMIT cat p; wait; stat -c '%F %s %a %u %g' p; mkfifo p; ls -F; find . -type p
        mknod null c 1 3; mknod disk b 7 300; stat -c '%F %t %T %a' null disk; chmod 640 p; touch -d @5 p; mv p r
        (echo again >r) & timeout $LIMIT cat r; wait; stat -c %a r
        python3 -c '
import os, socket
s = socket.socket(socket.AF_UNIX); s.bind("s"); s.listen(); c = socket.socket(socket.AF_UNIX); c.connect("s")
s.accept()[0].send(b"hello"); print(c.recv(9)); s.close()
print(sorted((e.name, e.is_file(), e.is_symlink()) for e in os.scandir(".")), os.listxattr("r"))
for f in (lambda: os.truncate("r", 0), lambda: os.open("s", os.O_RDONLY),
          lambda: os.open("r", os.O_WRONLY | os.O_NONBLOCK), lambda: os.open("r", os.O_CREAT | os.O_EXCL)):
    try:
        print(f())
    except OSError as e:
        print(e.errno)'
        touch -d @5 s; mkdir from; mv r s null disk from; touch -d @5 from/*; cp -a from copy; rsync -a from/ synced
        rsync -ai from/ synced; tar c --exclude s from | (mkdir t; tar x -C t)
        stat -c '%n %F %a %t %T %Y' copy/* synced/* t/from/*; rm copy/r; ls copy; rm -r copy synced t; touch -d @5 .
        cd from; chmod 600 r s; stranger timeout $LIMIT cat r; stranger timeout $LIMIT bash -c 'echo x >r'; mkfifo -m 666 all
        (stranger bash -c 'echo from a stranger >all') & timeout $LIMIT cat all; wait""")


@test(limit=60)
def fifos_and_devices_are_closed_to_others(tree, local):
    """The mount enforces that, or the kernel does if it knows the modes."""
    node = Member(base=tree.node.base + "/fifos", mounts=("m",), mount_options="allow_other,consistency=serializable")
    try:
        node.start()
        os.chmod(node.base, 0o755)
        for mount in (tree.a, node.mounts[0]):
            script = "mkfifo -m 644 p; mknod -m 666 null c 1 3; "
            expect_equal(run(script + "stranger stat -c %F p; stranger ls p; stranger test -w p; echo $?; stranger rm -f p",
                             mount).replace("rm: cannot remove 'p': Permission denied\n", ""),
                         "fifo\np\n1\n", "what a stranger sees")
            for call in ("stranger timeout $LIMIT bash -c 'echo >p'", "cat null", "stranger timeout $LIMIT bash -c 'exec 3<>p'",
                         "stranger python3 -c 'import os; f = os.open(\"p\", os.O_PATH); "
                         "os.open(\"/proc/self/fd/%d\" % f, os.O_WRONLY | os.O_NONBLOCK)'",
                         "chown 4001 p; chmod 400 p; user timeout $LIMIT bash -c 'echo >p'"):
                expect("Permission denied" in run(call, mount), "%s on %s" % (call, mount))
            run("rm p null", mount)
        node.stop()
    finally:
        node.close()


@test(limit=120, needs=("rsync", "tar", "git"))
def programs_copy_links(tree, local):
    same(tree, local, """
        mkdir from; cd from; mkdir d; echo v >d/f; ln -s d/f l; ln -s d dir; ln -s none dangling; touch -h -d @5 l; cd ..
        cp -a from copy; rsync -a from/ synced; rsync -ai from/ synced; tar c from | (mkdir t; tar x -C t)
        for i in copy synced t/from; do readlink $i/l $i/dir $i/dangling; stat -c %Y $i/l; diff -r --no-dereference from $i; done
        rm -r from copy synced t; export GIT_CONFIG_GLOBAL=/dev/null; git init -q -b main r; cd r
        echo 1 >f; ln -s f l; git add .; git -c user.name=n -c user.email=e commit -qm 1; git ls-files -s | cut -c1-6
        rm l; git status --short; git checkout -q l; readlink l; ln -sf g l; git diff | tail -n 4; git reset -q --hard
        git status --short; git fsck; cd ..; rm -rf r; touch -h -d @5 .""")


@test(limit=120)
def a_python_environment_can_be_made(tree, local):
    a, b = tree.fresh("venv")
    subprocess.run(["python3", "-m", "venv", "--without-pip", "--symlinks", a + "/v"], check=True)
    expect_equal(subprocess.run([b + "/v/bin/python3", "-c", "import sys; print(sys.prefix)"], check=True,
                                stdout=subprocess.PIPE).stdout.decode(), b + "/v\n")


@test(limit=60)
def keys_made_over_the_api_have_the_mounts_defaults(tree, local):
    """That holds until attributes are set. Later puts keep those, except the times."""
    rig.need_program("etcdctl")
    node = Member(base=tree.node.base + "/defaults", mounts=("m",),
                  mount_options="fmode=0640,dmode=0711,uid=12,gid=34").serve_clients()
    try:
        node.start()

        def put(value):
            etcdctl.run(node.url, "put", "/d/f", value)

        def shown(name):
            s = os.stat(node.mounts[0] + name)
            return stat.S_IMODE(s.st_mode), s.st_uid, s.st_gid
        put("1")
        expect_equal((shown("/d/f"), shown("/d")), ((0o640, 12, 34), (0o711, 12, 34)), "at first")
        os.chmod(node.mounts[0] + "/d/f", 0o600)
        os.chown(node.mounts[0] + "/d/f", 56, -1)
        os.utime(node.mounts[0] + "/d/f", (5, 6))
        expect_equal(os.stat(node.mounts[0] + "/d/f").st_mtime, 6, "the time that was set")
        put("2")
        expect_equal(shown("/d/f"), (0o600, 56, 34), "after a put")
        expect(os.stat(node.mounts[0] + "/d/f").st_mtime > 1e9, "the time after a put")
        os.chmod(node.mounts[0] + "/d", 0o700)
        os.unlink(node.mounts[0] + "/d/f")
        expect_equal((shown("/d"), os.listdir(node.mounts[0] + "/d")), ((0o700, 12, 34), []), "it was given something")
        link = node.mounts[0] + "/d/l"
        os.symlink("1", link)
        expect_equal(etcdctl.run(node.url, "get", "--print-value-only", "/d/l", text=False), b"1\n", "the value of a link")

        def put_link(value):
            etcdctl.run(node.url, "put", "/d/l", "--", value)
        watcher = Watcher()
        watcher.add(node.mounts[0] + "/d")
        put_link("2")
        expect_equal((os.path.islink(link), os.path.getsize(link)), (False, 1), "a put makes a file")
        expect(watcher.until(lambda e: e.name == "l", 5).kind == "OPEN", "seen: %r" % watcher.seen)
        node.stop()
    finally:
        node.close()


MOVES = """
    times() { (cd "$1" && find . -printf '%p %T@\\n' | sort); }
    mkdir -p d/sub/empty d/set empty; echo old >d/out; sleep 0.02; echo new >d/in; echo x >d/sub/f
    printf 'out: in\\n\\tcp in out\\n' >d/Makefile; touch -d 2001-02-03 d/set
    was=$(times d); changed=$(stat -c %z d); sleep 0.02
    mv d e; diff <(echo "$was") <(times e); test "$(stat -c %z e)" != "$changed" && echo changed
    mv -T e empty; diff <(echo "$was") <(times empty); cd empty; make
    was=$(stat -c %y in); changed=$(stat -c %z in); sleep 0.02
    mv in out; test "$(stat -c %z out)" != "$changed" && echo changed
    test "$(stat -c %y out)" = "$was" && echo kept; chmod 600 out; test "$(stat -c %y out)" = "$was" && echo kept
    for change in 'sub/f echo x >sub/f' 'sub touch sub/g' 'set mkdir set/h' 'out touch out' \\
            'Makefile touch Makefile' 'sub/empty touch sub/empty'; do
        was=$(stat -c %y ${change%% *}); eval "${change#* }"; test "$(stat -c %y ${change%% *})" = "$was" || echo moved
    done
    """


@test(needs=("make",), limit=60)
def a_renamed_file_keeps_its_time(tree, local):
    node = Member()
    try:
        node.start()
        a, b = node.mounts
        expect_lines(run(MOVES, a), run(MOVES, local))
        with open(a + "/.keelfs/txn", "r+b", buffering=0) as txn:
            txn.write(b"\nput /x 1\nput /y 2\nput /z 3\n\n\n")
            txn.read(4096)
        made = os.stat(a + "/y").st_mtime_ns
        os.rename(a + "/x", a + "/y")
        expect(os.stat(a + "/y").st_mtime_ns != made, "another value shows the same time")
        os.rename(a + "/z", a + "/w")
        expect_equal(os.stat(a + "/w").st_mtime_ns, made, "a key that no mount made")
        was = listing(a)
        expect_equal(listing(b), was, "the other mount, and the first")
        node.stop()
        node.start()
        expect_equal(listing(a), was, "after a restart")
    finally:
        node.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: Trees())
