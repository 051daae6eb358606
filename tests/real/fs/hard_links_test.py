#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real hard_links" tier=ci seconds=600
"""Hard links: all names are one file on every mount. Where a local disk can run a script, it gives the expected
result."""

import contextlib
import fcntl
import os
import signal
import socket
import subprocess

from harness import remote, rig, tap
from harness.calls import errno_of, in_child, put, read
from harness.inotify import CHANGES, MASKS, Watcher
from harness.member import Member, standalone
from harness.service import Service
from harness.tap import expect, expect_equal, test


def options(more=None):
    return ",".join(filter(None, (rig.PATIENT, more)))


def member(base, mount_options=None, data=None):
    server = standalone(base, arguments=("--bcrypt-cost", "4"))
    node = Member(base=base, mounts=("a",), data=data, mount_options=options(mount_options),
                  arguments=server.arguments)
    node.endpoint = server.endpoint
    return node


@contextlib.contextmanager
def running(node):
    with contextlib.closing(node):
        node.start()
        yield node
        expect(node.stop() == 0 or node.command()[0] == "etcd", node.output())


def run(script, a, b=""):
    """Runs the script in the directory `a`. $B is the same directory on another mount."""
    return subprocess.run(["bash", "-c", script], cwd=a, env={**os.environ, "LC_ALL": "C", "B": b}, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False).stdout


def ctl(node, *words):
    return remote.run(*words, "--endpoints", node.endpoint, "--command-timeout=60s", check=True).stdout


@contextlib.contextmanager
def two_mounts(base, remote_options=None):
    """Yields a member, its own mount, and a remote mount."""
    with running(member(base, "allow_other")) as node:
        with running(remote.Remote(base, node.endpoint, mount_options=options(remote_options))) as client:
            yield node, node.mounts[0], client.root


def expect_one_file(value, *paths):
    seen = {(s.st_ino, s.st_nlink, s.st_mode, s.st_mtime_ns, s.st_ctime_ns) for s in map(os.stat, paths)}
    expect_equal(len(seen), 1, "different attributes: %s" % seen)
    expect_equal({read(path) for path in paths}, {value})


SCRIPT = """
mkdir d; echo one >f; ln f d/g; ln $B/d/g $B/h; ln f h
echo two >>$B/h; chmod 640 d/g; touch -d @5 $B/f; stat -c '%h %a %s %Y' {.,$B}/{f,d/g,h}
same() { stat -c '%i %h %y %z' "$@" | uniq | wc -l; }
ctime() { was=$(stat -c %z f); sleep 0.02; "$@"; [ "$was" = "$(stat -c %z $B/f)" ]; echo "$1 $?"; same f $B/f; }
ctime ln h i; ctime mv i j; ctime rm j; ctime mv d e; same {.,$B}/{f,e/g,h}
exec 3>>f 4<$B/f; rm $B/f; echo three >&3; exec 3>&-; cat $B/e/g; stat -Lc %h /dev/fd/4
echo new >n; mv n h; cat $B/h $B/e/g; stat -c %h h e/g
exec 3>open; ln open too; echo unpublished >&3; cat too; rm open; exec 3>&-; cat $B/too
ln -s nowhere s; ln -P s t; mkfifo p; ln p q; stat -c '%h %F' $B/{s,t,p,q}; echo piped >$B/p & cat $B/q
seq 400000 >e/big; cp -al e copy; echo end >>$B/copy/big; tail -n2 e/big; rm -r e; cksum <copy/big
"""


@test(limit=120)
def names_share_contents_attributes_and_inode_number(base):
    disk = rig.directory()
    wanted = run(SCRIPT, disk, disk)
    with two_mounts(base) as (_, a, b):
        for name, here, there in (("/1", a, b), ("/2", b, a)):
            os.mkdir(here + name)
            expect_equal(run(SCRIPT, here + name, there + name), wanted)


@test(limit=60)
def names_share_locks_and_sockets(base):
    with two_mounts(base) as (node, a, b):
        ctl(node, "put", "/f", "v")
        with open(a + "/f") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            os.link(b + "/f", b + "/g")
            os.unlink(b + "/f")
            for root in (a, b):
                with open(root + "/g") as other:
                    expect_equal(errno_of(fcntl.flock, other, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
        here = os.open(a, os.O_PATH)  # a socket's path must be short
        with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
            server.bind("/dev/fd/%d/new" % here)
            server.listen()
            os.link(a + "/new", a + "/control")
            os.unlink(a + "/new")
            client.connect("/dev/fd/%d/control" % here)
        os.close(here)


@test(limit=120)
def one_of_several_racing_links_succeeds(base):
    with two_mounts(base) as (_, a, b):
        expect_equal(run("""
            for n in $(seq 10); do
                for f in ./1 ./2 $B/3 $B/4; do (: >$f.$n; ln $f.$n ${f%/*}/lock$n 2>/dev/null && echo won) & done
                wait; stat -c %h ?.$n | sort | xargs
            done""", a, b), "won\n1 1 1 2\n" * 10)
        put(a + "/log", b"")
        os.link(a + "/log", a + "/too")
        expect_equal(run("""
            for f in {.,$B}/{log,too}; do for n in $(seq 20); do echo $f $n >>$f; done & done
            wait; sort -u log | wc -l; wc -l <$B/too""", a, b), "80\n80\n", "appends through both names")


def events_of(here, there, wanted=None):
    """Returns the events that each command raises `there`. With `wanted`, waits for as many as that lists."""
    run("mkdir d e; echo v >f; mv f d/f", here)
    tap.wait_until(lambda: os.path.exists(there + "/d/f"), 20, "the file")
    watcher, found = Watcher(), []
    for name in ("d", "e", "d/f"):
        watcher.add(there + "/" + name, name, CHANGES & ~MASKS["OPEN"])
    run("mkdir d/ready", here)
    watcher.until(lambda e: e.name == "ready", 20)
    for command in ("ln d/f e/g", "echo 1 >>e/g", "echo 2 >>d/f", "chmod 600 e/g", "mv e/g e/h", "rm d/f", "rm e/h"):
        watcher.seen.clear()
        run(command, here)
        if wanted:
            watcher.until(lambda _: len(watcher.seen) >= len(wanted[len(found)]), 20)
        watcher.quiet(0.05)
        found.append(sorted("%s: %r" % (e.watch, e) for e in watcher.seen))
    watcher.close()
    return found


@test(limit=240)
def events_name_only_the_link_that_was_used(base):
    disk = rig.directory()
    wanted = events_of(disk, disk)
    with two_mounts(base, "consistency=serializable") as (_, a, b):
        for name, here, there in (("/1", a, b), ("/2", b, a)):
            os.mkdir(here + name)
            expect_equal(events_of(here + name, there + name, wanted), wanted, name)


@test(limit=60)
def a_lease_goes_to_the_name_of_the_descriptor_or_path(base):
    ttl = "user.keelfs.ttl"
    with running(member(base)) as node:
        opened, other = node.mounts[0] + "/opened", node.mounts[0] + "/other"
        put(opened, b"1")
        os.link(opened, other)
        with open(opened, "rb") as file:
            errno_of(os.mkdir, other)  # its only request is a LOOKUP
            os.setxattr(file.fileno(), ttl, b"1000")
            expect_equal(errno_of(os.getxattr, other, ttl), "ENODATA")
            os.setxattr(other, ttl, b"9000")
            errno_of(os.mkdir, other)
            expect(int(os.getxattr(file.fileno(), ttl)) <= 1000 < int(os.getxattr(other, ttl)), "wrong leases")


@test(limit=60)
def a_watcher_costs_no_memory_for_each_name(base):
    def peak_bytes():
        return int(read("/proc/%d/status" % node.pid).split(b"VmHWM:")[1].split()[0]) * 1024

    rig.need_program("etcdctl")
    value, names = os.urandom(1 << 18).hex().encode(), 128
    with running(member(base)) as node:
        path = node.mounts[0] + "/f"
        put(path, value)
        for number in range(1, names):
            os.link(path, path + str(number))
        os.chmod(path, 0o600)
        revision, before = os.getxattr(path, "user.keelfs.mod_revision"), peak_bytes()
        with subprocess.Popen(["etcdctl", "--endpoints", node.endpoint, "--dial-timeout=60s", "watch", "--prefix", "/f",
                               "--rev", revision], stdout=subprocess.PIPE) as watcher:
            lines = [watcher.stdout.readline() for _ in range(3 * names)]
            watcher.kill()
        expect_equal(lines.count(value + b"\n"), names)
        # Sanitizers keep freed memory.
        if not rig.has_asan():
            expect(peak_bytes() - before < len(value) * names / 2, "grew by %d bytes" % (peak_bytes() - before))


@test(limit=60)
def a_put_through_the_api_detaches_its_key(base):
    with two_mounts(base) as (node, a, b):
        ctl(node, "put", "/f", "old")
        run("ln f g; ln f h; chmod 600 f; printf shared >$B/h", a, b)
        expect_equal(ctl(node, "get", "/", "--prefix").split(), ["/f", "shared", "/g", "shared", "/h", "shared"])
        with open(a + "/f", "ab") as opened:
            ctl(node, "put", "/f", "own")
            opened.write(b"!")
        expect_one_file(b"own", a + "/f", b + "/f")
        expect_one_file(b"shared!", a + "/g", b + "/h")
        expect_equal(run("stat -c '%h %a' f g; [ f -ef g ] || echo two", b), "1 600\n2 600\ntwo\n")
        ctl(node, "del", "/g")
        expect_equal(run("stat -c %h h $B/h", a, b), "1\n1\n")


@test(limit=120)
def a_revert_restores_a_file_under_all_its_names(base):
    with running(member(base)) as node:
        root = node.mounts[0]
        old = run("""mkdir a; for n in {1..70}; do echo 1 >a/$n; done; cp -al a b; cat .keelfs/revision
                     for f in a/*; do echo 2 >$f; done; ln a/9 c; : >d; : >e; : >f""", root).strip()
        revert = ("revert", "/", "--prefix", "--non-atomic", "--to", old)
        ctl(node, *revert)
        expect_equal(run("cat */* | uniq; stat -c %h */* | uniq; ls", root), "1\n2\na\nb\n")
        expect("nothing differs" in ctl(node, *revert), "a second revert changes keys")


@test(limit=60)
def a_mount_of_a_prefix_shares_a_file_with_names_outside(base):
    with two_mounts(base, "prefix=/in/") as (_, a, b):
        expect_equal(run("mkdir in; echo 1 >out; ln out in/f; echo 2 >>$B/f; cat out; stat -c %h $B/f", a, b),
                     "1\n2\n2\n")
        watcher = Watcher()
        watcher.add(b, "", MASKS["CLOSE_WRITE"])
        put(a + "/out", b"3")
        expect(watcher.until(lambda e: e.name == "f", 20), "a write through the outside name is reported")
        watcher.close()
        opened = os.open(b + "/f", os.O_WRONLY)
        os.write(opened, b"4")
        os.unlink(b + "/f")
        error = errno_of(os.close, opened)
        expect(error == "EIO" or read(a + "/out") == b"4", "a write was lost without an error")


@test(limit=60)
def a_noopen_mount_updates_every_name(base):
    with two_mounts(base, "noopen") as (_, a, b):
        for command in ("echo 1 >f; ln f g", "echo 22 >g", "chmod 600 f", "ln g h"):
            run(command, a)
            show = "cat f g; stat -c '%i %h %a' f g"
            tap.wait_until(lambda: run(show, b) == run(show, a), 20, command)


@test(limit=90, needs=("setpriv",))
def a_link_needs_roles_on_every_name_and_a_write_on_one(base):
    rig.need_root("acting as other users")
    put(base + "/users", b"0 root\n4001 web\n4002 sql\n")
    with running(member(base, "allow_other,fmode=666,dmode=777,usermap=%s/users" % base)) as node:
        for user in ("root", "web", "sql"):
            for words in ("user add U:pw", "role add U", "user grant-role U U", "put /U/f v",
                          "role grant-permission U readwrite /U/ --prefix", "role grant-permission U read /root/f"):
                ctl(node, *words.replace("U", user).split())
        ctl(node, "auth", "enable")
        expect_equal(run("""
            as() { setpriv --reuid $1 bash -c "$2" 2>&1 | sed "s|.*Permission denied|denied: $2|"; }
            as 4001 'ln root/f web/g'; as 4001 'ln web/f sql/g'; as 4001 'ln web/f web/g'; ln web/f sql/g
            as 4001 'ln web/f web/h'; as 4002 'cat web/f'
            append() { as $1 "for n in {1..20}; do echo >>$2; cat $2 >/dev/null; done"; }
            append 4001 web/f & append 4002 sql/g; wait; wc -l <web/g""", node.mounts[0]).splitlines(),
            ["denied: ln root/f web/g", "denied: ln web/f sql/g", "denied: ln web/f web/h", "denied: cat web/f", "40"])


@test(limit=60, needs=("setpriv",))
def protected_hardlinks_applies_as_on_a_disk(base):
    rig.need_root("acting as another user")
    script = """mkdir -m 777 d; cd d
        for mode in 600 644 622 666 4666; do
            : >$mode; chmod $mode $mode; setpriv --reuid 4101 --regid 4101 --clear-groups ln $mode link$mode
        done; ls"""
    with running(member(base, "allow_other")) as node:
        expect_equal(run(script, node.mounts[0]), run(script, rig.directory()))


def survive_restarts(service):
    service.node.start()
    for n in (signal.SIGTERM, signal.SIGKILL):
        f, g, h = ("%s/%s%d" % (service.node.mounts[0], name, n) for name in "fgh")
        put(f, b"1")
        os.link(f, g)
        os.link(f, h)
        with open(f, "ab") as opened:
            service.restart(n)
            os.unlink(f)
            opened.write(b"2")
            expect(os.path.samestat(os.fstat(opened.fileno()), os.stat(g)), "the inode number")
        expect_one_file(b"12", g, h)


@test(limit=240)
def links_survive_a_restart_and_a_crash_of_the_mount(base):
    with Service(member(base)) as service:
        survive_restarts(service)
    with running(standalone()) as server:
        with Service(remote.Remote(base, server.endpoint, mount_options=options())) as service:
            survive_restarts(service)


@test(limit=120)
def links_survive_compaction_and_snapshots(base):
    value = os.urandom(100000)
    with running(member(base)) as node:
        put(node.mounts[0] + "/f", value)
        ctl(node, "compact", run("ln f g; ln f h; cat .keelfs/revision; mv h i; ln f j; rm j", node.mounts[0]).strip())
        ctl(node, "snapshot", "save", base + "/etcd.db")
        ctl(node, "snapshot", "save", "--compact", base + "/compact.db")
    for name in ("/etcd", "/compact"):
        remote.run("snapshot", "restore", base + name + ".db", "--data-dir", base + name, check=True)
        with running(member(base, data=base + name)) as node:
            root = node.mounts[0]
            expect_equal(run("echo >>f; rm f; stat -c %h g", root), "2\n")
            expect_one_file(value + b"\n", root + "/g", root + "/i")


def expect_refusal_or_copy(base, server):
    with running(server), running(remote.Remote(base, server.endpoint, "a", options())) as a, \
            running(remote.Remote(base, server.endpoint, "b", options("links=copy"))) as b:
        put(a.root + "/f", b"v\n")
        expect_equal(errno_of(os.link, a.root + "/f", a.root + "/g"), "EPERM")
        expect_equal(run("""
            ln f g; stat -c %h f g; [ f -ef g ] && echo one file; ln f g 2>/dev/null || echo taken
            echo more >>f; cat g; stat -c %h f g""", b.root), "2\n2\none file\ntaken\nv\n1\n1\n")


@test(limit=60, needs=("etcd",))
def on_etcd_links_are_refused_or_copies(base):
    expect_refusal_or_copy(base, standalone(base, "etcd"))


@test(limit=300, soak="it depends on scheduling")
def a_file_that_keeps_a_name_can_always_be_linked(base):
    def link_and_unlink(name):
        for _ in range(500):
            os.link(path, path + name)
            os.unlink(path + name)

    def look():
        while os.path.exists(path):
            pass

    with running(member(base)) as node:
        put(path := node.mounts[0] + "/f", b"")
        watcher = in_child(look)
        statuses = [os.waitpid(pid, 0)[1] for pid in [in_child(link_and_unlink, name) for name in "12"]]
        os.unlink(path)
        os.waitpid(watcher, 0)
        expect_equal(statuses, [0, 0], "the exit statuses")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
