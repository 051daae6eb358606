#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real private" tier=ci seconds=200 disk
"""Private files stay private: in .keelfs, and after `keelfs revert`.

What another user may read is compared with what the tree itself gave that user at the time."""

import contextlib
import fcntl
import http.client
import json
import os
import subprocess
import sys

from harness import calls, remote, rig, tap
from harness.bash import LIST, OTHER, shell
from harness.handover import hand_over
from harness.remote import served
from harness.tap import expect, expect_equal, test


def log_of(root, path):
    """(type, value) of the lines that the other user gets, up to the value "end"."""
    text = shell("""sed '/"value":"end"/q' '.keelfs/log@1/%s'""" % path, root, **OTHER)
    expect(text.startswith("{"), "%s: %s" % (path, text))
    return [(line["type"], line.get("value")) for line in map(json.loads, text.splitlines())
            if line.get("value") != "" and not line.get("attributes")]


@test(limit=60)
def the_creators_close_keeps_another_machines_later_chmod(base):
    with served(base) as (_, roots):
        fd = os.open(roots[0] + "/f", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        os.fchmod(fd, 0o644)
        os.chmod(roots[1] + "/f", 0o600)
        os.close(fd)
        expect_equal([os.stat(root + "/f").st_mode & 0o777 for root in roots], [0o600] * len(roots))


@test(limit=60)
def a_creators_fchmod_admits_another_machines_user_before_the_close(base):
    with served(base) as (_, roots), open(os.open(roots[0] + "/f", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        os.fchmod(file.fileno(), 0o666)
        expect_equal(shell("echo line >>f; stat -c %a f", roots[1], **OTHER), "666\n")


# A user must not read a private directory's history by creating a directory with its old name.
@test(limit=60)
def the_log_goes_by_the_directories_of_each_revision(base):
    with served(base) as (_, roots):
        expect_equal(shell("""
            mkdir -m 1777 t; cd t
            mkdir -m 700 removed renamed opened above; mkdir above/sub closed group; chown :1500 group; chmod 710 group
            for d in removed renamed opened above/sub closed group; do printf one >$d/f; done
            chmod 700 closed; printf two >closed/f; rm closed/f; chmod 755 closed opened; rm group/f
            rm -r removed above; mv renamed elsewhere
            mkdir -p removed renamed above/sub
            for d in removed renamed opened above/sub closed group; do printf end >$d/f; done
            """, roots[0]), "")
        end = ("PUT", "end")
        for root in roots:
            for name in ("removed", "renamed", "opened", "above/sub"):
                expect_equal(log_of(root, "t/%s/f" % name), [end], name + " on " + root)
            expect_equal(log_of(root, "t/closed/f"), [("PUT", "one"), end], "a directory that was closed for a time")
            expect_equal(log_of(root, "t/group/f"), [("PUT", "one"), ("DELETE", None), end], "the user's group")
            expect('"one"' in shell("sed /end/q .keelfs/log@1/t/removed/f", root), "root's lines")


# Lines that wait for their directories must not be lost or doubled, or keep the member from stopping.
@test(limit=60)
def another_user_follows_every_change_across_a_reload(base):
    with served(base) as (server, roots):
        shell("mkdir -p a/b/c; printf 0 >a/b/c/f", roots[0])
        path = "/.keelfs/log@%d/a/b/c/f" % calls.revision(roots[0])
        readers = [subprocess.Popen(["cat", root + path], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, **OTHER)
                   for root in roots]
        try:
            for reader in readers:
                expect_equal(json.loads(reader.stdout.readline())["value"], "0")
            for number in range(1, 101):
                calls.put(roots[0] + "/a/b/c/f", b"%d" % number)
                if number == 50:
                    hand_over(server)
            for reader in readers:
                expect_equal([json.loads(reader.stdout.readline())["value"] for _ in range(100)],
                             [str(number) for number in range(1, 101)])
            server.stop()
        finally:
            for reader in readers:
                reader.kill()
                reader.communicate()


TREE = """
mkdir -m 700 private; mkdir -m 711 unlisted; mkdir -p open/sub; chmod 750 open/sub; chown 1007:1500 open/sub
for d in private unlisted open open/sub; do echo $d >$d/f; done
(umask 077; echo secret >open/key); echo : >open/run; chmod 755 open/run; chown 1007:1007 open/run; ln -s run open/link
mkfifo -m 640 open/fifo
"""
READ = "for f in {private,unlisted,open,open/sub}/f open/{key,link}; do cat $f || true; done; ls unlisted private || true"


@test(limit=60)
def a_revision_has_its_modes_on_every_mount(base):
    with served(base) as (_, roots):
        # So many keys before the others that a remote mount lists the directory in several requests.
        shell("mkdir -p t/many; cd t; mkdir many/{1..140}\n" + TREE, roots[0])
        seen, listed = shell(READ, roots[0] + "/t", **OTHER), shell(LIST, roots[0] + "/t")
        revision = calls.revision(roots[0])
        shell("chmod -R a+rX t; mv t/private t/renamed; rm -r t/open", roots[0])
        for root in roots:
            then = "%s/.keelfs/at/%d/t" % (root, revision)
            expect_equal(shell(READ, then, **OTHER), seen, "what the other user reads on " + root)
            expect_equal(shell(LIST, then), listed, "modes on " + root)
            expect_equal(shell(READ, then, **OTHER), seen, "the same after a listing, on " + root)


OPEN_TREE = "mkdir -p d/sub other; mkdir -m 700 closed; printf secret >d/sub/f; printf x >other/x; ln -s f d/sub/link\n"
CLOSE = ["chmod 700 d", "chmod 700 d/sub", "chmod 600 d/sub/f", "chmod 750 .", "chmod 750 d; chown :1500 d; chown :0 d",
         "mv d e; chmod 700 e", "chmod 700 d; mv d e; mkdir -p d/sub", "mv d closed/", "mv d/sub closed/",
         "mv d/sub/f closed/", "mv d/sub/f g; mv g h; chmod 600 h; touch d/sub/f", "mv d/sub/f g; chmod 700 d",
         "mv d other/; mv other o; chmod 700 o", "rm d/sub/f; mv d e; chmod 700 e", "swap d other; chmod 700 other",
         "touch closed/f; swap d/sub/f closed/f", "mv d/sub/f g; (umask 077; echo new >d/sub/f); rm g",
         "echo new >g; chmod 600 g; mv g d/sub/f",
         "chmod 600 d/sub/f; rm d/sub/f", "chmod 700 d; rm -r d", "rm d/sub/f; chmod 700 d/sub; rm -r d",
         "chmod 600 d/sub/f; rm d/sub/f; echo new >d/sub/f", "chmod 600 d/sub/f; echo new >g; mv g d/sub/f",
         "mv d/sub/f closed/; rm -r closed", "chmod 600 d/sub/f; rm d/sub/f; mv d e",
         "chmod 600 d/sub/f; rm d/sub/f; touch d/sub/f; mv d/sub/f g",
         "mv d/sub/f g; echo new >d/sub/f; rm g; chmod 600 d/sub/f; rm d/sub/f; mv d e"]
STAY_OPEN = [":", "chmod 700 d; chmod 711 d", "mv d e", "rm -r d", "mv d e; mkdir -m 700 d", "swap d closed",
             "mv d closed/; mv closed/d e", "chmod 700 d; chown 65534 d", "chmod 640 d/sub/f; chown :1500 d/sub/f",
             "chmod 600 d/sub/f; chown 65534 d/sub/f; rm -r d", "touch g; chmod 600 g; mv d/sub/f g",
             "mv d/sub/f g; touch d/sub/f; chmod 600 d/sub/f; rm d/sub/f",
             "touch g; chmod 600 d/sub/f; swap d/sub/f g; chmod 644 g"]
SWAP = """swap() { %s -c 'import ctypes, os, sys
sys.exit(ctypes.CDLL(None).renameat2(-100, os.fsencode(sys.argv[1]), -100, os.fsencode(sys.argv[2]), 2))' "$@"; }
""" % sys.executable


@test(limit=120)
def making_a_directory_or_a_file_private_closes_its_past(base):
    with served(base) as (_, roots):
        for number, change in enumerate(CLOSE + STAY_OPEN):
            top = "t%d" % number
            shell("mkdir %s; cd %s\n%s" % (top, top, OPEN_TREE), roots[0])
            read = "cat .keelfs/at/%d/%s/d/sub/f" % (calls.revision(roots[0]), top)
            for root in roots:
                expect_equal(shell(read, root, **OTHER), "secret", "before " + change)
            expect_equal(shell(SWAP + change, "%s/%s" % (roots[number % 2], top)), "", change)
            for root in roots:
                got = shell(read, root, **OTHER)
                expect(got.endswith("Permission denied\n") if change in CLOSE else got == "secret",
                       "after %s, on %s: %s" % (change, root, got))
                expect_equal(shell(read, root), "secret", "root's")


@test(limit=60)
def the_log_withholds_the_values_of_a_removed_private_file(base):
    with served(base) as (_, roots):
        shell("printf secret >f; chmod 600 f; rm f; printf end >f", roots[0])
        for root in roots:
            expect_equal([value for _, value in log_of(root, "f") if value], ["end"], root)


@test(limit=60)
def a_new_mount_of_a_prefix_follows_earlier_renames(base):
    with served(base) as (server, (root, _)):
        for key in ("app/api/f", "app/left/f", "app/open/f"):  # directories without a marker
            expect_equal(remote.run("--endpoints", server.endpoint, "put", "/" + key, "secret").returncode, 0)
        revision = calls.revision(root)
        expect_equal(shell("""mkdir -m 700 closed; cd app; mv open o; mv api a; chmod 700 a; mv left ../closed/
                              touch ../elsewhere""", root), "")
        with contextlib.closing(remote.Remote(base + "/late", server.endpoint,
                                              mount_options="allow_other,prefix=/app/")) as late:
            late.start()
            for name, wanted in (("left", "denied"), ("api", "denied"), ("open", "secret")):
                got = shell("cat .keelfs/at/%d/%s/f" % (revision, name), late.root, **OTHER)
                expect(wanted in got, name + ": " + got)


HOLD = """
import os, sys
def outcome(call, *words, **more):
    try:
        call(*words, **more)
        return "ok"
    except OSError as e:
        return os.strerror(e.errno)
def names(fd):
    with os.scandir(fd) as entries:
        return list(entries)
past, log = sys.argv[1:]
held, path, logs = os.open(past, os.O_RDONLY), os.open(past + "/f", os.O_PATH), os.open(log, os.O_RDONLY)
link, whole = os.open(past + "/link", os.O_PATH | os.O_NOFOLLOW), os.path.abspath(past + "/f")
os.chdir(past)
for _ in sys.stdin:
    print(*{outcome(open, "f"), outcome(os.stat, "f"), outcome(os.stat, whole), outcome(os.listdir, "."),
            outcome(names, held), outcome(open, "/proc/self/fd/%d" % path), outcome(os.readlink, "", dir_fd=link),
            outcome(os.getxattr, ".", "user.note"), outcome(os.stat, "f", dir_fd=logs)}, flush=True)
"""


@test(limit=60)
def open_directories_and_cached_names_of_the_past_close_too(base):
    for name, options in (("default", None), ("cached", "allow_other,consistency=serializable")):
        os.chmod(base, 0o755)
        os.mkdir(os.path.join(base, name))
        with served(os.path.join(base, name), options=options) as (_, roots):
            shell(OPEN_TREE, roots[0])
            os.setxattr(roots[0] + "/d/sub", "user.note", b"x")
            past = ".keelfs/at/%d/d/sub" % calls.revision(roots[0])
            for root in roots:
                with subprocess.Popen(["/usr/bin/python3", "-c", HOLD, past, ".keelfs/log/d/sub"], cwd=root, text=True,
                                      stdin=subprocess.PIPE, stdout=subprocess.PIPE, **OTHER) as holder:
                    for mode, wanted in ((0o755, "ok"), (0o700, "Permission denied"), (0o755, "ok")):
                        os.chmod(roots[0] + "/d", mode)
                        shell("ls -l " + past, root)  # root fills the kernel's caches
                        print(file=holder.stdin, flush=True)
                        expect_equal(holder.stdout.readline(), wanted + "\n", "mode %o on %s" % (mode, root))


FOLLOW = """
import json, os, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
for _ in sys.stdin:
    line = b""
    while not line.endswith(b"\\n"):
        line += os.read(fd, 1)
    print(json.loads(line).get("value"), flush=True)
"""


@test(limit=60)
def a_log_reader_gets_only_what_is_still_permitted(base):
    steps = (("printf 2 >d/f; printf 3 >d/f; printf 4 >d/f", "1"), ("chmod 600 d/f", "None"), ("chmod 644 d/f", "3"),
             ("mv d e; chmod 700 e; mkdir d; printf new >f; mv f d/f", "new"))
    with served(base) as (_, roots):
        for number, root in enumerate(roots):
            top = "%s/t%d" % (roots[0], number)
            shell("mkdir -p %s/d; cd %s; printf 1 >f; mv f d/f" % (top, top), base)
            with subprocess.Popen(["/usr/bin/python3", "-c", FOLLOW, ".keelfs/log@1/t%d/d/f" % number], cwd=root,
                                  text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **OTHER) as reader:
                try:
                    for change, wanted in steps:
                        expect_equal(shell(change, top), "")
                        print(file=reader.stdin, flush=True)
                        expect_equal(reader.stdout.readline(), wanted + "\n", "after %s, on %s" % (change, root))
                finally:
                    reader.kill()


@test(limit=60, needs=("etcd",))
def the_history_of_stock_etcd_closes_once_a_file_is_private(base):
    with served(base, "etcd") as (server, (root,)):
        shell("echo open >f; echo later >f; echo last >g", root)
        revision = calls.revision(root)
        expect_equal(shell("cat .keelfs/at/%d/f" % (revision - 1), root, **OTHER), "later\n")
        shell("umask 077; echo secret >key", root)
        revision = calls.revision(root)
        shell("rm key", root)
        for path in ("at/%d/key" % revision, "log@1/key"):
            expect("Permission denied" in shell("head -n 1 .keelfs/" + path, root, **OTHER), path)
        expect_equal(shell("cat .keelfs/at/%d/key" % revision, root), "secret\n", "root's")
        done = remote.run("--endpoints", server.endpoint, "revert", "/key", "--to", str(revision))
        expect(done.returncode == 0 and "does not store file permissions" in done.stderr, "revert: " + done.stderr)
        expect_equal(calls.read(root + "/key"), b"secret\n")


@test(limit=60)
def leases_and_locks_name_only_what_the_user_can_list(base):
    names = ["open/f", "open/sub/f", "private/f", "unlisted/f"]
    with served(base) as (_, roots), contextlib.ExitStack() as held:
        shell(TREE, roots[0])
        lease = shell("exec 3<>.keelfs/leases/grant; echo 600 >&3; cat <&3", roots[0]).strip()
        for name in names:
            os.setxattr("%s/%s" % (roots[0], name), "user.keelfs.attach", lease.encode())
        for root in roots:
            for name in names:
                fcntl.flock(held.enter_context(open("%s/%s" % (root, name))), fcntl.LOCK_SH)
            for who, wanted in (({}, names), (OTHER, names[:2])):
                expect_equal(shell("cat .keelfs/leases/%s/keys" % lease, root, **who).split(),
                             ["/" + name for name in wanted], "keys on " + root)
                locks = shell("cat .keelfs/locks", root, **who)
                expect_equal(sorted({line.split()[-1] for line in locks.splitlines()}), wanted, "locks on " + root)


def answer_to(server, method, **fields):
    """The status of a request for a key, and the origins that may read the response."""
    with contextlib.closing(http.client.HTTPConnection(server.endpoint.split("//")[-1], timeout=30)) as connection:
        connection.request(method, "/v3/kv/range", '{"key":"Lw=="}', {"Content-Type": "application/json", **fields})
        response = connection.getresponse()
        return response.status, response.getheader("access-control-allow-origin")


@test(limit=60)
def a_member_with_a_mount_answers_no_foreign_page(base):
    site = "http://site.example"
    with served(base) as (server, _):
        expect_equal(answer_to(server, "OPTIONS", Origin=site), (200, None), "a preflight request")
        expect_equal(answer_to(server, "POST", Host="site.example", Origin=site), (421, None), "DNS rebinding")
        for host in ("localhost:1", "127.0.0.1", "[::1]:1", "10.0.0.1:1", os.uname().nodename):
            expect_equal(answer_to(server, "POST", Host=host, Origin="http://" + host), (200, None), host)
        server.stop()
        server.arguments += ["--cors", site, "--host-whitelist", "site.example"]
        server.start()
        expect_equal(answer_to(server, "POST", Host="site.example", Origin=site), (200, site), "with the flags")


def revert(server, revision, *words):
    return remote.run("--endpoints", server.endpoint, "revert", *words, "--to", str(revision))


@test(limit=60)
def revert_restores_modes_owners_and_kinds_in_one_revision(base):
    with served(base) as (server, roots):
        top = roots[0] + "/t"
        shell("mkdir t; cd t\n" + TREE, roots[0])
        listed, revision = shell(LIST, top), calls.revision(roots[0])
        for change in ("rm -r ./*", "chmod -R a+rwX .; chown -hR 5:5 ./*", "mv open/key moved; mv private other",
                       "cd open; rm link key fifo; printf run >link; ln -s run key; mkdir fifo",
                       "mv open/key ../outside"):
            expect_equal(shell(change, top), "")
            shell(LIST, roots[1] + "/t")  # that mount knows the files, too
            before = calls.revision(roots[0])
            said = revert(server, revision, "/t/", "--prefix", "--yes").stderr.splitlines()
            expect_equal([line for line in said if not line.startswith("deleted /t/")], [], change)
            expect_equal(calls.revision(roots[0]), before + 1, "revisions")
            for root in roots:
                expect_equal(shell(LIST, root + "/t"), listed, "after %s, on %s" % (change, root))
            expect("nothing differs" in revert(server, revision, "/t/", "--prefix").stdout, "a second time")
        expect(os.stat(top + "/open/key").st_ino != os.stat(roots[0] + "/outside").st_ino, "one inode for two files")


# A file of mode 644 must not come back without the directory that protected it.
@test(limit=60)
def revert_of_one_file_keeps_it_behind_its_directories(base):
    with served(base) as (server, (root, _)):
        shell("mkdir -m 1777 t; mkdir -m 700 t/job; mkdir t/job/sub; echo secret >t/job/sub/f", root)
        listed, revision = shell(LIST, root), calls.revision(root)
        shell("rm -r t/job", root)
        expect_equal(revert(server, revision, "/t/job/sub/f").stderr, "")
        expect_equal(shell(LIST, root), listed, "the directories")
        for mode, who in (("700", OTHER), ("755", {})):
            shell("rm -r t/job", root)
            shell("mkdir -m %s t/job" % mode, root, **who)
            before = calls.revision(root)
            done = revert(server, revision, "/t/job/sub/f")
            expect(done.returncode == 1 and "more users can access the directory /t/job/ now" in done.stderr, done.stderr)
            expect_equal(calls.revision(root), before, "a refused revert changed something")
        expect_equal(revert(server, revision, "/t/job/", "--prefix").stderr, "")
        expect_equal(shell(LIST, root), listed, "with the directory")


@test(limit=60, needs=("setfattr",))
def an_ignored_attribute_change_needs_the_same_permission_as_on_a_local_disk(base):
    """The kernel raises IN_ATTRIB for every change that succeeds."""
    def attempts(root):
        shell("mkdir -m 1777 sticky; mkdir closed; : >f; : >open; chmod 666 open; "
              "setfattr -n user.keelfs.version -v 1 sticky closed f open", root)
        return [shell("setfattr %s %s" % (change, path), root, **OTHER) for path in ("sticky", "closed", "f", "open")
                for change in ("-n user.keelfs.version -v 2", "-x user.keelfs.version")]

    with served(base) as (_, roots):
        os.mkdir(base + "/disk")
        expected = attempts(base + "/disk")
        if any("not supported" in text for text in expected):
            raise tap.Skip("the local disk has no user attributes")
        for number, root in enumerate(roots):
            os.mkdir("%s/%d" % (root, number))
            expect_equal(attempts("%s/%d" % (root, number)), expected)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
