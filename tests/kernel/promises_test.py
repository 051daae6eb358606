#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real promises" tier=soak seconds=300
"""The promises that depend on the kernel, each checked once, which an emulated machine does in minutes.

One member has two mounts, and the third is a remote mount. Each test gets the same new directory on all three."""

import errno
import fcntl
import mmap
import os
import pathlib
import re
import signal
import subprocess
import sys
import urllib.request

from harness import inotify, remote, rig, tap
from harness.calls import put, read
from harness.member import Member
from harness.tap import expect, expect_equal, test

KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
AT_FDCWD, RENAME_EXCHANGE = -100, 2


class KeptMember(Member):
    """It runs under `keelfs keep`, so that its mounts outlast a crash."""

    def command(self):
        return [rig.keelfs(), "keep", self.base + "/keep", "m", "--", *super().command()[1:]]


class KeptMounts(rig.NoNode):
    member = None

    def __init__(self):
        super().__init__()
        self.base, self.count = rig.directory(), 0
        KeptMounts.member = KeptMember(self.base, mount_options=rig.PATIENT, name="s1").serve_clients()
        self.keeper = subprocess.Popen([rig.keelfs(), "keep", self.base + "/keep"], stdout=sys.stderr,
                                       preexec_fn=rig.die_with_parent)
        tap.wait_until(lambda: list(pathlib.Path(self.base).glob("keep/*")), 20, "the keeper's start")
        self.member.start()
        self.remote = remote.Remote(self.base, self.member.endpoint, "r", rig.PATIENT)
        self.remote.start()

    def ensure(self):
        self.count += 1
        os.mkdir(self.arguments()[0])

    def arguments(self):
        return ["%s/%s/%d/" % (self.base, name, self.count) for name in "abr"]

    def after(self):
        return "".join(node.output() for node in (self.member, self.remote) if not node.alive())

    def close(self):
        for process in self.remote.process, self.member.process, self.keeper:
            process.send_signal(signal.SIGINT)
            tap.ended(process)


def client(*words):
    return [rig.keelfs(), "--endpoints", KeptMounts.member.endpoint, *words]


def fork(body, *arguments):
    pid = os.fork()
    if pid == 0:
        try:
            body(*arguments)
            os._exit(0)
        finally:
            os._exit(1)
    return pid


def watch(path):
    watcher = inotify.Watcher()
    watcher.add(path, mask=inotify.CHANGES & ~inotify.MASKS["OPEN"] & ~inotify.MASKS["ATTRIB"])
    return watcher


def expect_events(watchers, *wanted):
    """An event may be repeated."""
    for watcher in watchers:
        watcher.until(lambda event: repr(event) == wanted[-1], 5)
        watcher.quiet(0.2)
        expect_equal(tuple(dict.fromkeys(map(repr, watcher.seen))), wanted, "events")
        watcher.seen.clear()


@test()
def a_watched_directory_reports_each_change(a, b, r):
    watchers = watch(b), watch(r)
    put(a + "f", b"1")
    expect_events(watchers, "CREATE f", "MODIFY f", "CLOSE_WRITE f")
    put(a + "f", b"22")
    expect_events(watchers, "MODIFY f", "CLOSE_WRITE f")
    os.rename(a + "f", a + "g")
    expect_events(watchers, "MOVED_FROM f", "MOVED_TO g")
    os.unlink(a + "g")
    expect_events(watchers, "DELETE g")
    os.mkdir(a + "d")
    expect_events(watchers, "CREATE|ISDIR d")
    os.rename(a + "d", a + "e")
    expect_events(watchers, "MOVED_FROM|ISDIR d", "MOVED_TO|ISDIR e")
    os.rmdir(a + "e")
    expect_events(watchers, "DELETE|ISDIR e")


@test()
def a_watched_file_reports_its_replacement(a, b, r):
    directories = watch(b), watch(r)
    put(a + "f", b"1")
    expect_events(directories, "CREATE f", "MODIFY f", "CLOSE_WRITE f")
    watchers = watch(b + "f"), watch(r + "f")
    put(a + "f", b"2")
    expect_events(watchers, "MODIFY", "CLOSE_WRITE")
    os.rename(a + "f", a + "g")
    expect_events(watchers, "MOVE_SELF")
    for _ in range(2):
        put(a + "new", b"3")
        os.rename(a + "new", a + "g")
        expect_events(watchers, "DELETE_SELF", "IGNORED")
        watchers = watch(b + "g"), watch(r + "g")


@test()
def a_redirection_is_atomic(a, b, r):
    script = f"{{ echo 1; /bin/echo 2 | cat; cat {a}f >/dev/null; cat {b}f {r}f >&3; echo 3; }} 3>&1 >{a}f; cat {b}f {r}f"
    for shell in "sh", "bash":
        put(a + "f", b"old\n")
        expect_equal(subprocess.check_output([shell, "-c", script]), b"old\n" * 2 + b"1\n2\n3\n" * 2, shell)


@test()
def close_saves_beside_a_child(_a, b, r):
    for number in range(10):
        with open(r + "f", "wb") as file:
            child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
            child.stdin.write(b"%d" % number)
            file.write(child.stdout.read(1))
        expect_equal(read(b + "f"), b"%d" % number)
        child.communicate()


@test()
def a_killed_writer_leaves_the_old_value(a, b, _r):
    def die(number):
        os.write(os.open(a + "f", os.O_WRONLY | os.O_TRUNC), b"half")
        os.kill(os.getpid(), number)
    for number in signal.SIGKILL, signal.SIGTERM:
        put(a + "f", b"old")
        os.waitpid(fork(die, number), 0)
        tap.settle(0.3)
        expect_equal(read(b + "f"), b"old")


@test()
def an_open_file_keeps_its_version(a, b, r):
    for mount in a, b, r:
        put(a + "f", b"onetwo")
        with open(mount + "f", "rb", 0) as file:
            file.read(3)
            subprocess.run(["sh", "-c", f"echo x >{a}f"], check=True)
            expect_equal((os.fstat(file.fileno()).st_size, file.read(9)), (6, b"two"), mount)


@test()
def files_links_and_swapped_directories_are_never_stale(a, b, r):
    os.mkdir(a + "live")
    for size in range(1, 11):
        value = b"x" * size
        os.mkdir(a + "new")
        put(a + "new/f", value)
        read(b + "new/f")
        os.rename(a + "live", a + "old%d" % size)
        os.rename(a + "new", a + "live")
        for mount in b, r:
            expect_equal((read(mount + "live/f"), os.path.exists(mount + "new")), (value, False), mount)
        put(a + "f", value)
        for mount in b, r:
            expect_equal((os.stat(mount + "f").st_size, read(mount + "f")), (size, value), mount)
        os.symlink(value, a + "next")
        os.rename(a + "next", a + "link")
        for mount in b, r:
            expect_equal(os.readlink(mount + "link"), value.decode(), mount)


@test()
def the_kernels_cache_is_never_stale(a, b, _r):
    def is_cached(name):
        for _ in range(40):
            os.stat(b + name)
        metrics = urllib.request.urlopen("http://%s/metrics" % KeptMounts.member.endpoint).read()
        return re.search(rb"^keelfs_mount_cached\S* [1-9]", metrics, re.M)
    rig.need_root("the kernel's cache")
    os.mkdir(a + "d")
    for name in "1", "2", "3", "4", "d/f":
        put(a + name, b"old")
    for name, size, change, *arguments in (("1", 5, put, a + "1", b"newer"), ("2", None, os.unlink, a + "2"),
                                           ("3", 5, os.rename, a + "1", a + "3"), ("4", 1, os.truncate, a + "4", 1),
                                           ("d/f", None, os.rename, a + "d", a + "e")):
        tap.wait_until(lambda: is_cached(name), 10, "caching")
        change(*arguments)
        expect_equal(os.stat(b + name).st_size if os.path.exists(b + name) else None, size, name)


@test()
def a_reader_follows_appends_from_all_mounts(a, b, r):
    writers = [os.open(mount + "f", os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_SYNC) for mount in (a, b, r)]
    reader = os.open(b + "f", os.O_RDONLY)
    for number in range(12):
        os.write(writers[number % 3], b"%d\n" % number)
        expect_equal(os.read(reader, 99), b"%d\n" % number)


@test()
def locks_protect_a_counter(a, b, r):
    def count(mount, lock):
        for _ in range(5):
            with open(mount + "n", "r+") as file:
                lock(file, fcntl.LOCK_EX)
                value = int(file.read())
                file.seek(0)
                file.write("%d\n" % (value + 1))
    put(a + "n", b"0\n")
    for lock in fcntl.flock, fcntl.lockf:
        for pid in [fork(count, mount, lock) for mount in (a, b, r)]:
            os.waitpid(pid, 0)
    subprocess.run(["sh", "-c", "for m; do for i in 1 2 3; do (flock 9; read n <$m/n; echo $((n + 1)) >$m/n) 9>$m/lock; "
                    "done & done; wait", "sh", a, b, r], check=True)
    expect_equal(read(a + "n"), b"39\n")


@test()
def private_mappings_sendfile_and_cp_get_the_current_value(a, b, r):
    copy = rig.directory() + "/copy"
    for size in 5000, 9000, 10, 70000, 70000:
        value = os.urandom(size)
        put(a + "f", value)
        for mount in b, r:
            with open(mount + "f") as file, open(copy, "wb") as to:
                with mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE) as view:
                    expect_equal(view[:], value, "the mapping")
                while os.sendfile(to.fileno(), file.fileno(), None, 1 << 20):
                    pass
            expect_equal(read(copy), value, "what sendfile wrote")
        subprocess.run(["sh", "-ec", f"cp {b}f {b}g; cp {r}g {copy}"], check=True)
        expect_equal(read(copy), value, "what cp wrote")


@test()
def a_shared_mapping_saves_or_is_refused_by_an_old_kernel(a, b, _r):
    put(a + "f", b"old")
    with open(a + "f", "r+") as file:
        try:
            view = mmap.mmap(file.fileno(), 0)
        except OSError as error:
            expect(error.errno == errno.ENODEV and KERNEL < (6, 6), error)
            return
        view[:] = b"new"
        view.flush()
        expect_equal(read(b + "f"), b"new")


@test()
def an_unnamed_file_works_or_the_log_says_otherwise(a, _b, _r):
    expect_equal("O_TMPFILE" in KeptMounts.member.output(), KERNEL < (6, 1), "whether the log warns")
    if KERNEL >= (6, 1):
        os.close(os.open(a, os.O_TMPFILE | os.O_WRONLY))


@test()
def a_rewritten_program_runs_at_once(a, b, r):
    for status, name in enumerate(("true", "false")):
        put(a + "p", read("/bin/" + name))
        os.chmod(a + "p", 0o755)
        expect_equal([subprocess.call(mount + "p") for mount in (a, b, r)], [status] * 3)


@test()
def hard_links_and_exchanges_reach_other_mounts(a, b, r):
    put(a + "f", b"1")
    os.link(a + "f", a + "g")
    put(b + "g", b"2")
    expect_equal((read(r + "f"), os.stat(r + "f").st_nlink), (b"2", 2))
    put(a + "h", b"3")
    expect_equal(rig.libc.renameat2(AT_FDCWD, os.fsencode(a + "f"), AT_FDCWD, os.fsencode(a + "h"), RENAME_EXCHANGE), 0)
    expect_equal((read(b + "f"), read(b + "h")), (b"3", b"2"))


@test()
def other_kinds_of_mount_follow_changes(a, _b, _r):
    for options in "consistency=serializable", "data=pages", "events=off", "noopen":
        put(a + "../f", b"")
        mount = remote.Remote(rig.directory(), KeptMounts.member.endpoint, mount_options=options)
        mount.start()
        for value in b"one", b"two", b"three":
            put(a + "../f", value)
            tap.wait_until(lambda: read(mount.root + "/f") == value, 5, "a change with " + options)
        mount.stop()


@test()
def a_registration_is_rendered_and_ends_with_its_command(a, _b, _r):
    rendered = rig.directory() + "/list"
    commands = [subprocess.Popen(client(*words), stderr=subprocess.DEVNULL) for words in (
        ["register", "/web/n1", "here", "--", "sleep", "1d"], ["render", "/web/", "--to", rendered, "--each", "{value};"])]
    tap.wait_until(lambda: os.path.exists(rendered) and read(rendered) == b"here;\n", 10, "the rendering")
    for command in commands:
        command.terminate()
        command.wait()
    expect(not os.path.exists(a + "../web/n1"), "the registration stays")


@test()
def the_fence_ends_descendants_before_the_lock_expires(*_):
    holder = subprocess.Popen(client("lock", "--fence", "--ttl", "4", "/l", "--", "sh", "-c", "setsid sleep 99 & echo $!; wait"),
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    pid = int(holder.stdout.readline())
    holder.send_signal(signal.SIGSTOP)
    subprocess.run(client("lock", "/l", "--", "test", "!", "-e", "/proc/%d" % pid), check=True)


@test(limit=60)
def open_files_and_watches_outlast_a_crash_and_a_reload(a, b, _r):
    member, watcher = KeptMounts.member, watch(b)
    server = int(read("/proc/{0}/task/{0}/children".format(member.pid)).split()[0])
    for pid, number in (server, signal.SIGKILL), (member.pid, signal.SIGUSR2):
        put(a + "f", b"onetwo")
        with open(b + "f", "rb", 0) as file:
            file.read(3)
            starts = member.output().count(rig.READY)
            os.kill(pid, number)
            tap.wait_until(lambda: member.output().count(rig.READY) > starts, 20, "the next start", pause=0.2)
            expect_equal(file.read(9), b"two")
        put(a + number.name, b"1")
        expect(watcher.until(lambda event: repr(event) == "CLOSE_WRITE " + number.name, 10), watcher.seen)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: KeptMounts())
