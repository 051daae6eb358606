#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real callers" tier=ci seconds=200
"""What the member learns about its callers from the kernel, and what it does when it cannot see them. Permissions
are compared with a local disk."""

import os
import signal
import subprocess
import threading

from harness import calls, remote, rig, tap
from harness.hidden import HIDEPID, NO_PTRACE, PID_NAMESPACE, published, run, served
from harness.member import Member
from harness.tap import expect, expect_equal, test

USER = ["setpriv", "--reuid=1000", "--regid=1000"]
PLAIN_USER = [*USER, "--clear-groups"]
BARE_ROOT = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
MANY_GROUPS = [*USER, "--groups=" + ",".join(map(str, range(100000, 103000)))]
LAST_GROUP = 102999


def user_with(capabilities):
    return [*PLAIN_USER, "--inh-caps=" + capabilities, "--ambient-caps=" + capabilities]


def make(path, mode, uid, gid):
    if path.endswith("/"):
        os.mkdir(path)
    else:
        calls.put(path, b"value\n")
    os.chown(path, uid, gid)
    os.chmod(path, mode)


FILES = [("private", 0o600, 1, 1), ("group", 0o060, 1, LAST_GROUP), ("others", 0o006, 1, LAST_GROUP),
         ("own", 0o000, 1000, 1000), ("half", 0o000, 1000, 1), ("roots", 0o000, 0, 0), ("setuid", 0o4777, 1, 1),
         ("closed/", 0o700, 1, 1), ("closed/f", 0o666, 1, 1), ("sticky/", 0o1777, 1, 1), ("sticky/f", 0o666, 2, 2)]

# Enters a user namespace that maps the IDs in argv[2], if any, and then tries each call on each file.
ATTEMPTS = """
import ctypes, os, sys
os.chdir(sys.argv[1])
if sys.argv[2]:
    entered, mapped = os.pipe(), os.pipe()
    child = os.fork()
    if child:
        os.read(entered[0], 1)
        for name in ("uid_map", "gid_map"):
            with open("/proc/%d/%s" % (child, name), "w") as f:
                f.write(sys.argv[2])
        os.write(mapped[1], b"x")
        sys.exit(os.wait()[1])
    assert ctypes.CDLL(None).unshare(0x10000000) == 0
    os.write(entered[1], b"x")
    os.read(mapped[0], 1)
    os.setgid(0)
    os.setuid(0)
def write(p):
    with open(p + "new" if p.endswith("/") else p, "a") as f:
        f.write("x")
for path in sys.argv[3:]:
    for name, call in [
            ("read", lambda p: os.close(os.open(p, os.O_RDONLY))), ("write", write),
            ("xattr", lambda p: os.setxattr(p, "user.a", b"1")),
            ("touch", os.utime), ("utime", lambda p: os.utime(p, (1, 1))),
            ("chgrp", lambda p: os.chown(p, -1, os.stat(p).st_gid)),
            ("chmod", lambda p: os.chmod(p, os.stat(p).st_mode & 0o7777 | 0o2010)),
            ("chown", lambda p: os.chown(p, 2, -1)), ("join", lambda p: os.chown(p, -1, 102999)),
            ("unlink", lambda p: "/f" in p and os.unlink(p))]:
        try:
            call(path)
            print(path, name, oct(os.stat(path).st_mode))
        except OSError as e:
            print(path, name, e.strerror)
"""


def attempts(root, wrap, ids=""):
    os.mkdir(root)
    for name, *rest in FILES:
        make(root + "/" + name, *rest)
    names = [name for name, *_ in reversed(FILES)]
    lines = run(wrap, "/usr/bin/python3", "-ISc", ATTEMPTS, root, ids, *names).splitlines()
    expect_equal(len(lines), 10 * len(FILES), "the number of results in %r" % lines[-3:])
    return lines


def expect_as_on_disk(base, mount, callers):
    for name, caller in callers.items():
        wanted = attempts("%s/disk-%s" % (base, name), *caller)
        got = attempts("%s/%s" % (mount, name), *caller)
        expect_equal([pair for pair in zip(wanted, got) if pair[0] != pair[1]], [], name + ": (disk, mount)")


CALLERS = {
    "root": [[]], "bare-root": [BARE_ROOT], "user": [PLAIN_USER], "groups": [MANY_GROUPS],
    "own-namespace": [[*PLAIN_USER, "unshare", "--map-root-user"]],
    "container": [[], "0 1000 1\n1 1 2\n"],
    **{name: [user_with("+" + name)] for name in ("dac_override", "dac_read_search", "fowner", "chown")},
    "fowner-fsetid": [user_with("+fowner,+fsetid")]}


def on_disk_and_mount(base, attempt):
    with served(base) as (_, mount):
        os.mkdir(base + "/disk")
        expect_equal(attempt(mount), attempt(base + "/disk"), attempt.__name__)


@test(limit=120, needs=("setpriv", "fallocate"))
def a_writer_clears_the_setid_bits_of_a_file_that_it_does_not_own(base):
    copy = "import os; os.copy_file_range(os.open('%s', os.O_RDONLY), os.open('%s', os.O_WRONLY), 1, 0, 3)"

    def attempt(root):
        path, results = root + "/f", []
        for command in (["fallocate", "-l", "100", path], ["/usr/bin/python3", "-ISc", copy % (path, path)],
                        ["chmod", "g-s", path]):
            make(path, 0o6770, 1, 1000)
            results.append((run(PLAIN_USER, *command).replace(root, ""), oct(os.stat(path).st_mode), calls.read(path)))
        return results
    on_disk_and_mount(base, attempt)


@test(limit=120, needs=("setpriv",))
def a_private_directory_cannot_be_watched(base):
    watch = ("import ctypes, sys; c = ctypes.CDLL(None, use_errno=True); "
             "print(c.inotify_add_watch(c.inotify_init(), sys.argv[1].encode(), 0x100) > 0 or ctypes.get_errno())")

    def attempt(root):
        results = []
        for mode in (0o700, 0o744, 0o755):
            path = "%s/%o/" % (root, mode)
            make(path, mode, 1, 1)
            for _ in range(200):  # the kernel may cache a name that is in use
                os.stat(path)
            results.append(run(PLAIN_USER, "/usr/bin/python3", "-ISc", watch, path))
        return results
    on_disk_and_mount(base, attempt)


@test(limit=120, needs=("setpriv",))
def a_refused_lookup_leaves_other_processes_their_paths(base):
    with served(base) as (_, mount):
        make(mount + "/closed/", 0o700, 1, 1)
        os.mkdir(mount + "/closed/work")
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=mount + "/closed/work") as worker:
            expect("Permission denied" in run(PLAIN_USER, "stat", mount + "/closed/work"), "the lookup was granted")
            tap.wait_until(lambda: os.readlink("/proc/%d/cwd" % worker.pid) == mount + "/closed/work", 10, "the path")


@test(limit=120, needs=("setpriv", "unshare"))
def capabilities_groups_and_user_namespaces_count_as_on_a_local_disk(base):
    with served(base) as (_, mount):
        expect_as_on_disk(base, mount, CALLERS)


@test(limit=120, needs=("setpriv", "unshare"))
def permissions_need_no_ptrace(base):
    with served(base, NO_PTRACE) as (_, mount):
        expect_as_on_disk(base, mount, {name: CALLERS[name] for name in ("root", "container", "dac_read_search")})


@test(limit=60, needs=("setpriv",))
def the_history_goes_by_capabilities_and_groups(base):
    with served(base) as (_, mount):
        make(mount + "/f", 0o640, 1, LAST_GROUP)
        revision = calls.revision(mount)
        for wrap, may in ((BARE_ROOT, False), (user_with("+dac_read_search"), True), (MANY_GROUPS, True)):
            for path in ("at/%d/f" % revision, "log@%d/f" % revision):
                text = run(wrap, "head", "-n1", mount + "/.keelfs/" + path)
                expect_equal("value\n" in text or "value\\n" in text, may, "%s, %s: %r" % (wrap[-1][:30], path, text))


@test(limit=60, needs=("setpriv", "unshare"))
def a_caller_that_cannot_be_seen_is_granted_nothing(base):
    def reads(wrap, name):
        return run(wrap, "cat", mount + "/" + name) == "value\n"

    with served(base, PID_NAMESPACE, "trust_root") as (_, mount):
        make(mount + "/private", 0o600, 1, 1)
        make(mount + "/others", 0o604, 1, LAST_GROUP)
        make(mount + "/public", 0o644, 1, LAST_GROUP)
        expect(reads([], "private"), "root is refused in spite of trust_root")
    with served(base, PID_NAMESPACE) as (_, mount):
        expect(not reads(BARE_ROOT, "private"), "root without capabilities reads a private file")
        expect(not reads(MANY_GROUPS, "others"), "a member of the excluded group reads")
        expect(reads(MANY_GROUPS, "public"), "a public file is refused")
    with served(base, HIDEPID) as (node, mount):
        inside = ["nsenter", "--mount", "--target=%d" % node.pid]
        expect(reads(inside, "private"), "root is refused")
        for wrap in (BARE_ROOT, [*PLAIN_USER, "unshare", "--map-root-user"]):
            expect(not reads([*inside, *wrap], "private"), "%s reads a private file" % wrap)
        expect(not reads([*inside, *MANY_GROUPS], "others"), "a member of the excluded group reads")


THREADED = """
import os, signal, sys, threading
def work():
    os.write(os.open(sys.argv[1], os.O_WRONLY), b"new")
    %s
os.open(sys.argv[1], os.O_WRONLY | os.O_TRUNC)
threading.Thread(target=work).start()
signal.pause()
"""
WHOLE = [(["bash", "-c", 'printf new >"$0"'], ["new"]),
         (["bash", "-c", 'exec 3>"$0"; printf n >&3; /bin/echo -n e >&3; printf w >&3'], ["new"]),
         (["bash", "-c", ': >"$0"'], [""]),
         (["/usr/bin/python3", "-ISc", THREADED % "os._exit(0)"], ["new"])]
KILLED = [(["bash", "-c", 'exec 3>"$0"; printf ne >&3; kill -KILL $$'], []),
          (["bash", "-c", 'exec 3>"$0"; kill -KILL $$'], []),
          (["/usr/bin/python3", "-ISc", THREADED % "os.kill(os.getpid(), signal.SIGTERM); signal.pause()"], [])]
CRASHED = [(["bash", "-c", 'ulimit -c 0; exec 3>"$0"; printf ne >&3; kill -SEGV $$'], [])]


@test(limit=120, needs=("setpriv", "unshare", "nsenter"))
def a_writer_that_cannot_be_seen_publishes_no_part(base):
    """Outside the pid namespace two opens count as two writers, and a kill as an exit."""
    for name, wrap, cases in (("seen", (), KILLED), ("no ptrace", NO_PTRACE, WHOLE + KILLED + CRASHED),
                              ("hidepid", HIDEPID, WHOLE + KILLED), ("pid namespace", PID_NAMESPACE, WHOLE[:-1])):
        with served(base, wrap, "publish_idle=0") as (node, _):
            for command, wanted in cases:
                expect_equal(published(node, PLAIN_USER, *command), wanted, "%s, %s" % (name, command[-1]))


@test(limit=120, needs=("setpriv", "unshare", "nsenter"))
def a_hidden_writer_that_opens_its_output_again_loses_nothing(base):
    with served(base, PID_NAMESPACE, "publish_idle=0") as (node, _):
        for script, wanted in (('{ echo a; echo b >>/dev/stderr; echo c >>/dev/stderr; } >"$0" 2>&1', "a\nb\nc\n"),
                               ('{ echo a; echo b; } >"$0" 2>"$0"', "a\nb\n"),
                               ('exec 3>"$0" 4>"$0"; echo a >&3; exec 4>&-; echo b >&3', "a\nb\n"),
                               ('exec 3>"$0" 4>"$0"; echo a >&3; exec 3>&-; cat "$0"', "a\n"),
                               ('exec 3>"$0" 4>"$0"', "")):
            expect_equal(published(node, PLAIN_USER, "bash", "-c", script), [wanted], script)


# A grandchild keeps the descriptor and writes last. argv[1] says whether the opener lives on.
ORPHAN = """
import os, sys
go, done = os.pipe(), os.pipe()
def open_and_fork():
    fd = os.open(sys.argv[2], os.O_WRONLY | os.O_TRUNC)
    for _ in range(100 if sys.argv[1] == "busy" else 0):
        os.waitpid(os.fork() or os._exit(0), 0)
    if os.fork() == 0:
        if os.fork() == 0:
            os.read(go[0], 1)
            if os.fork():
                os.wait()
                os.write(fd, b"new")
                os.close(fd)
                os.write(done[1], b"x")
        os._exit(0)
    os.wait()
    os.close(fd)
if sys.argv[1] != "exits":
    open_and_fork()
elif os.fork() == 0:
    os._exit(open_and_fork() or 0)
else:
    os.wait()
os.write(go[1], b"x")
os.read(done[0], 1)
"""


@test(limit=120)
def a_writer_whose_parent_has_exited_publishes_no_part(base):
    with served(base, options="publish_idle=0") as (node, _):
        for opener in ("lives", "exits", "busy"):
            expect_equal(published(node, [], "/usr/bin/python3", "-ISc", ORPHAN, opener), ["new"], opener)


# Creates a file, and writes it after another user has created the name through the other mount.
RACING_CREATION = """
import os, sys
mine, theirs, (my_uid, my_mode, their_uid, their_mode) = *sys.argv[1:3], (int(a, 0) for a in sys.argv[3:])
os.umask(0)
def create(path, uid, mode, text):
    os.seteuid(uid)
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, mode)
    os.write(fd, text)
    os.seteuid(0)
    return fd
fd = create(mine, my_uid, my_mode, b"mine")
os.close(create(theirs, their_uid, their_mode, b"theirs"))
os.seteuid(my_uid)
os.stat(mine)
try:
    os.close(fd)
except OSError as error:
    print(error.strerror)
os.seteuid(0)
print(open(theirs).read())
"""


@test(limit=120)
def a_new_file_joins_another_only_where_the_modes_allow(base):
    rig.need_root("becoming another user")
    os.chmod(base, 0o755)
    refused, joined = "Input/output error\ntheirs\n", "theirsmine\n"
    with Member(base, mount_options="dmode=0777,publish_idle=0") as node:
        for i, (users_and_modes, wanted) in enumerate((
                ("1000 0o644 0 0o600", refused), ("1000 0o644 0 0o644", refused), ("0 0o600 1000 0o644", refused),
                ("1000 0o666 1001 0o666", joined), ("1000 0o660 1001 0o660", joined), ("1000 0o600 1000 0o644", joined))):
            paths = ["%s/%d" % (mount, i) for mount in node.mounts]
            expect_equal(run([], "/usr/bin/python3", "-ISc", RACING_CREATION, *paths, *users_and_modes.split()), wanted,
                         users_and_modes)


# Watches a directory that has no marker key, while the other mount empties it and fills it again.
WATCHER = """
import ctypes, os, sys, time
watched, other = (path + "/d" for path in sys.argv[1:])
libc = ctypes.CDLL(None)
fd = libc.inotify_init()
libc.inotify_add_watch(fd, watched.encode(), 0x500)  # CREATE and DELETE_SELF
os.unlink(other + "/old")
print(os.listdir(watched))  # waits until the mount has searched for processes that hold it
open(other + "/new", "w").close()
print(os.read(fd, 100)[16:].rstrip(b"\\0"))
os.close(fd)
os.unlink(other + "/new")
while os.path.exists(watched):
    time.sleep(0.1)
"""


@test(limit=120, needs=("setpriv", "unshare"))
def an_emptied_directory_stays_while_a_hidden_process_watches_it(base):
    rig.need_root("becoming another user")
    for name, wrap in (("ptrace", NO_PTRACE), ("namespace", PID_NAMESPACE)):
        os.mkdir(base + "/" + name)
        for path in (base, base + "/" + name):
            os.chmod(path, 0o755)
        with Member(base + "/" + name, wrap=wrap, mount_options="dmode=0777").serve_clients() as node:
            remote.run("--endpoints", node.url, "--command-timeout=60s", "put", "/d/old", "value")
            expect_equal(run(PLAIN_USER, "/usr/bin/python3", "-ISc", WATCHER, *node.mounts), "[]\nb'new'\n", name)


# The first child keeps the descriptor and writes last.  argv[1] says what else the parent has.
CROWD = """
import os, sys, threading
go, stay = os.pipe(), os.pipe()
fd = os.open(sys.argv[2], os.O_WRONLY | os.O_TRUNC)
os.write(fd, b"ne")
def fork(body):
    if os.fork() == 0:
        os.close(stay[1])
        body()
        os._exit(0)
fork(lambda: os.read(go[0], 1) and os.write(fd, b"w"))
closed = os.pipe()
threading.stack_size(65536)
for _ in range(100 if sys.argv[1] == "children" else 400):
    if sys.argv[1] == "children":
        fork(lambda: (os.close(fd), os.write(closed[1], b"x"), os.read(stay[0], 1)))
        os.read(closed[0], 1)
    else:
        threading.Thread(target=os.read, args=(stay[0], 1)).start()
os.close(fd)
os.write(go[1], b"x")
os.wait()
os.close(stay[1])
"""


@test(limit=120)
def a_writer_in_a_crowd_publishes_no_part(base):
    with served(base, options="publish_idle=0") as (node, _):
        for crowd in ("children", "threads"):
            expect_equal(published(node, [], "/usr/bin/python3", "-ISc", CROWD, crowd), ["new"], crowd)


@test(limit=60, needs=("setpriv", "flock"))
def a_holder_that_cannot_be_seen_is_killed_with_its_lock(base):
    with served(base, NO_PTRACE, "lost_locks=kill") as (node, mount):
        make(mount + "/lock", 0o666, 0, 0)
        holder = subprocess.Popen([*PLAIN_USER, "flock", "--no-fork", mount + "/lock", "sh", "-c", "echo; exec cat"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        stranger = subprocess.Popen([*PLAIN_USER, "cat"], stdin=subprocess.PIPE)
        with holder, stranger:
            holder.stdout.readline()
            lease, = filter(os.DirEntry.is_dir, os.scandir(mount + "/.keelfs/leases"))
            os.rmdir(lease)
            expect_equal(holder.wait(20 * tap.SLOW), -signal.SIGKILL, "the holder's end")
        expect_equal(stranger.returncode, 0, "the end of another process")


def reads_of(pid):
    with open("/proc/%d/task/%d/io" % (pid, pid)) as f:
        return int(dict(line.split(": ") for line in f)["syscr"])


@test(limit=60)
def a_close_costs_no_read_for_each_thread(base):
    with served(base) as (node, mount):
        done = threading.Event()
        threads = [threading.Thread(target=done.wait) for _ in range(1000)]
        for thread in threads:
            thread.start()
        try:
            fd = os.open(mount + "/f", os.O_WRONLY | os.O_CREAT)
            os.write(fd, b"x")
            subprocess.run(["true"])
            before = reads_of(node.pid)
            os.close(fd)
            reads = reads_of(node.pid) - before
        finally:
            done.set()
        expect(reads < 500, "the loop's thread read %d times" % reads)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
