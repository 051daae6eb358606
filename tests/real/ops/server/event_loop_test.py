#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real event_loop" tier=ci seconds=240 disk
"""The event loop never waits for a disk, a pipe or a name service.

strace follows the loops of a leader, a follower and a remote mount under a workload. Every system call that is not
known to be harmless fails the test. A trace does not show page faults on the store's mapping, which may wait for
the disk; node/README.md lists these and the other exceptions."""

import collections
import contextlib
import fcntl
import os
import re
import signal
import ssl
import subprocess
import urllib.error
import urllib.request

from harness import calls, cluster, remote, rig, served, tap
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

try:
    from harness import certs
except ImportError:
    certs = None

# These calls never sleep, except for the loop's own wait and futex. futex is used only for mutexes that are held
# briefly, and for the bounded waits of lib/base/offload.h and node/save.c.
HARMLESS = set("""epoll_wait epoll_pwait epoll_pwait2 epoll_ctl restart_syscall futex sched_yield timerfd_settime
    brk mmap munmap mremap mprotect madvise mincore clone clone3 rt_sigprocmask rt_sigaction rt_sigreturn sigaltstack
    clock_gettime gettimeofday time getrusage getrandom getpid gettid getuid geteuid getgid getegid prlimit64 prctl
    getsid capget sched_getaffinity sysinfo uname kill tgkill pidfd_open kcmp fcntl dup pipe2 eventfd2 socketpair
    socket bind listen shutdown setsockopt getsockopt getsockname getpeername""".split())
# The kernel answers for these from memory. The FUSE device is read without blocking, and a reply never waits.
IN_MEMORY = re.compile(r"/proc(/|$)|/sys/|/dev/fuse|anon_inode:|/memfd:")
CALL = re.compile(r'(\w+)\((?:AT_FDCWD(?:<[^>]*>)?, )?(?:(\d+)<([^>]*)>|"([^"]*)")?')
CREATED = re.compile(r"<((?:socket|pipe):\[\d+\])>")


def nonblocking_now(pid):
    found = set()
    for fd in os.listdir("/proc/%d/fd" % pid):
        with contextlib.suppress(OSError):
            flags = re.search(rb"flags:\s*(\d+)", calls.read("/proc/%d/fdinfo/%s" % (pid, fd))).group(1)
            if int(flags, 8) & os.O_NONBLOCK:
                found.add(os.readlink("/proc/%d/fd/%s" % (pid, fd)))
    return found


def may_block(line, nonblocking):
    name, fd, opened, named = CALL.match(line).groups()
    target = opened or named or ""
    if re.search(r"\b(SOCK|O)_NONBLOCK|FIONBIO, \[1\]", line):
        nonblocking.update(CREATED.findall(line))
    if name in HARMLESS or IN_MEMORY.match(target):
        return False
    if rig.REPORTS and target.startswith(rig.REPORTS):
        return False  # a sanitizer's own output
    if name == "write" and target.startswith("pipe:") and int(fd) > 2:
        return False  # a worker thread's pipe, which holds one job at most
    if target.startswith(("socket:", "pipe:")):
        return not (name in ("close", "ioctl") or target in nonblocking or "MSG_DONTWAIT" in line)
    return not (name in ("poll", "ppoll") and re.search(r", (0|\{tv_sec=0, tv_nsec=0\}.*)\) += ", line))


@contextlib.contextmanager
def traced(process, found):
    """Adds the calls of the process's main thread that may block to `found`."""
    path = process.log + ".trace"
    nonblocking = nonblocking_now(process.pid)
    with subprocess.Popen(["strace", "-qq", "-y", "-s0", "-o", path, "-p", str(process.pid)]) as strace:
        def is_attached():
            if strace.poll() is not None:
                raise tap.Skip("strace cannot attach")
            return os.path.exists(path) and os.path.getsize(path) > 0
        try:
            tap.wait_until(is_attached, 20, "strace")
            yield
        finally:
            strace.send_signal(signal.SIGINT)
    nonblocking |= nonblocking_now(process.pid)
    with open(path, errors="replace") as f:
        lines = [line.strip() for line in f if CALL.match(line) and "<detached" not in line]
    expect(len(lines) > 200, "%s has only %d calls" % (path, len(lines)))
    for line in lines:
        if may_block(line, nonblocking):
            found[re.sub(r"\b\d+\b|0x\w+", "N", line)[:160]] += 1


def use_files(root, name):
    home = "%s/%s" % (root, name)
    os.mkdir(home)
    for n in range(6):
        calls.put("%s/%d" % (home, n), b"value")
        expect_equal(calls.read("%s/%d" % (home, n)), b"value")
    calls.put(home + "/large", os.urandom(3 << 20))  # together they fill a memtable
    os.rename(home + "/0", home + "/renamed")
    os.chmod(home + "/1", 0o600)
    os.symlink("1", home + "/link")
    os.setxattr(home + "/2", "user.keelfs.ttl", b"60")
    os.utime(home + "/2")
    os.unlink(home + "/3")
    with open(home + "/4", "r+") as f:
        fcntl.flock(f, fcntl.LOCK_EX)
        f.write("locked")
    os.listdir(home)
    os.statvfs(home)
    for control in ("health", "metrics", "members", "leader", "locks"):
        calls.read(root + "/.keelfs/" + control)
    expect(b"\nkeelfs_log_lines_dropped_total 0\n" in calls.read(root + "/.keelfs/metrics"), "no count of dropped lines")


def use_api(m, base):
    for words in ("put key value", "get key", "del key", "lease grant 60", "lease list", "member list", "alarm list",
                  "endpoint status", "endpoint hashkv", "user add %s:secret" % m.name,
                  "snapshot save %s/%s.db" % (base, m.name)):
        code, _, err = served.keelfs("--endpoints", m.url, "--command-timeout=60s", *words.split())
        expect_equal(code, 0, words + ": " + err)
    for page in ("metrics", "health", "readyz", "version"):
        with contextlib.suppress(urllib.error.HTTPError), urllib.request.urlopen(m.url + "/" + page) as answer:
            answer.read()


def use_tls(url, ca, pair):
    for _ in range(2):
        with urllib.request.urlopen(url + "/version", context=ssl.create_default_context(cafile=ca.file)) as answer:
            answer.read()
        ca.renew(pair)


def change_usermap(m, path):
    def was_read():
        os.listdir(m.mounts[0])
        return "no-such-user" in m.output()
    certs.write(path, b"root root\nno-such-user guest\n")
    tap.wait_until(was_read, 20, "the new user map", pause=0.1)
    certs.write(path, b"root root\n")


def kill_cache_helper(mount):
    (helper,) = calls.read("/proc/%d/task/%d/children" % (mount.pid, mount.pid)).split()
    os.kill(int(helper), signal.SIGKILL)
    calls.put(mount.root + "/unsaved", b"")
    tap.wait_until(lambda: "cache_dir died" in mount.output(), 20, "a report of the crash", pause=0.05)


@test(limit=180, needs=("strace", "inotifywait"))
def no_event_loop_makes_a_call_that_can_block(base):
    if certs is None:
        raise tap.Skip("python3-cryptography is missing")
    ca = certs.Authority(base + "/certs")
    pair, usermap = ca.pair("server"), base + "/usermap"
    certs.write(usermap, b"root root\n")
    members = cluster.members_of(base, 3, ["--log-level=debug", "--backup-interval=3s",
                                           "--mount-options=timeout=60s,usermap=" + usermap])
    secure = "https://127.0.0.1:%d" % free_ports(1)[0]
    members[0].set_flag("--listen-client-urls", members[0].flag("--listen-client-urls") + "," + secure)
    members[0].arguments += ["--cert-file", pair.cert_file, "--key-file", pair.key_file]
    third = members[2].peer_url
    for m in members:
        m.add_mount("m")
        m.arguments = [word.replace(third, third.replace("127.0.0.1", "localhost")) for word in m.arguments]
        m.arguments += ["--backup-dir", m.base + "/backups"]
    mount = remote.Remote(base, secure.replace("127.0.0.1", "localhost"), arguments=["--cacert", ca.file],
                          mount_options="timeout=60s,cache_dir=%s/cache" % base)
    found = collections.Counter()
    with cluster.running(members), contextlib.closing(mount), contextlib.ExitStack() as traces:
        mount.start()
        for process in (members[0], members[1], mount):
            traces.enter_context(traced(process, found))
        for process in (members[0], mount):
            watcher = traces.enter_context(subprocess.Popen(["inotifywait", "-qmr", process.mounts[0]],
                                                            stdout=subprocess.DEVNULL))
            traces.callback(watcher.terminate)
        use_files(mount.mounts[0], "remote")
        for m in members[:2]:
            use_files(m.mounts[0], m.name)
            use_api(m, base)
        use_tls(secure, ca, pair)
        change_usermap(members[0], usermap)
        kill_cache_helper(mount)
        members[2].stop()  # the others connect again, by its name, and one of them leads
        members[2].start()
        calls.put(members[2].mounts[0] + "/last", b"")
        tap.wait_until(lambda: "saved backup" in members[0].output(), 20, "a backup", pause=0.05)
    expect(not found, "calls that can block:\n" + "\n".join("%5d %s" % (n, call) for call, n in found.items()))


@test(limit=120, needs=("strace",))
def the_loop_opens_no_file_to_replace_the_store(base):
    """An on-access scanner may hold up an open while it waits for the mount, which the loop serves."""
    members = cluster.members_of(base, 3, ["--snapshot-catchup-entries=1"])
    found = collections.Counter()

    def ctl(m, *words):
        code, _, err = served.keelfs("--endpoints", m.url, "--command-timeout=60s", *words)
        return code == 0 or print("#", err.strip())
    with cluster.running(members):
        lagging = members[2]
        lagging.stop()
        for n in range(3):
            tap.wait_until(lambda: ctl(members[0], "put", "key", str(n)), 60, "a write")
        for m in members[:2]:
            m.stop()  # a start drops the entries that the store has
        lagging.spawn()
        tap.wait_until(lambda: served.keelfs("--endpoints", lagging.url, "endpoint", "status")[0] == 0, 30, "a start")
        with traced(lagging, found):
            for m in members[:2]:
                m.spawn()
            tap.wait_until(lambda: "installation is complete" in lagging.output(), 60, "the snapshot", pause=0.05)
            expect(ctl(lagging, "defrag"), "defrag failed")
            expect(ctl(lagging, "put", "key", "last"), "the write failed")
        lagging.stop()
        lagging.start(60)
        expect_equal(served.keelfs("--endpoints", lagging.url, "get", "key")[1], "key\nlast\n")
    opens = [call for call in found if re.match("open|creat|p?read", call) and "/dev/null" not in call]
    expect(not opens, "the loop opened or read files:\n" + "\n".join(opens))


if __name__ == "__main__":
    rig.keelfs()
    rig.need_fuse()
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
