"""Processes and mounts for the tests: start, stop, kill, and leave nothing behind."""

import atexit
import contextlib
import ctypes
import functools
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time

from harness import tap

READY = "ready to serve client requests"
PATIENT = "timeout=%ds" % (5 * tap.SLOW)  # the default, scaled: for mounts whose calls must succeed
MNT_DETACH = 2
# A test that replaces the environment keeps these, and one that changes the root binds the directory of the reports.
SANITIZERS = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
REPORTS = os.environ.get("KEELFS_REPORTS", "")

libc = ctypes.CDLL(None, use_errno=True)


def keelfs():
    """The binary's path, or the end of the file with a reason."""
    path = os.environ.get("KEELFS")
    if not path:
        tap.skip_all("KEELFS does not name the binary")
    if not os.access(path, os.X_OK):
        tap.skip_all("%s is not an executable file" % path)
    return os.path.abspath(path)


def has_asan():
    with open(keelfs(), "rb") as program:
        return b"__asan_init" in program.read()


def skip_with_asan(what):
    if has_asan():
        raise tap.Skip(what + " does not work with AddressSanitizer")


def need_fuse():
    """Skips the whole program where nothing can be mounted."""
    try:
        need_mounts()
    except tap.Skip as reason:
        tap.skip_all(reason)


def need_mounts():
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        raise tap.Skip("/dev/fuse cannot be opened: %s" % error.strerror)
    if os.geteuid() != 0 and shutil.which("fusermount3") is None:
        raise tap.Skip("fusermount3 is not installed")


def need_root(what):
    if os.geteuid() != 0:
        raise tap.Skip("%s needs root" % what)


def need_program(*names):
    for name in names:
        if shutil.which(name) is None:
            raise tap.Skip("%s is not installed" % name)


# --- mounts, seen from /proc: looking there never hangs ---

def _unescape(text):
    return re.sub(r"\\([0-7]{3})", lambda m: chr(int(m.group(1), 8)), text)


def mounts_at(path):
    """(device minor, type) of what is mounted at path, last on top."""
    found = []
    with open("/proc/self/mountinfo") as f:
        for line in f:
            left, right = line.split(" - ", 1)
            fields = left.split()
            if _unescape(fields[4]) == path:
                found.append((int(fields[2].split(":")[1]), right.split()[0]))
    return found


def abort_connection(path):
    """Makes every request that waits on the FUSE mount at path fail."""
    for minor, kind in mounts_at(path):
        if not kind.startswith("fuse"):
            continue
        control = "/sys/fs/fuse/connections/%d/abort" % minor
        if not os.path.exists(control):
            subprocess.run(["mount", "-t", "fusectl", "none", "/sys/fs/fuse/connections"],
                           stderr=subprocess.DEVNULL, timeout=60 * tap.SLOW)
        try:
            with open(control, "w") as f:
                f.write("1")
        except OSError:
            pass


def unmount(path):
    """Detaches whatever is mounted at path; never waits for it."""
    for _ in range(20):
        if not mounts_at(path):
            return
        if libc.umount2(path.encode(), MNT_DETACH) != 0:
            subprocess.run(["fusermount3", "-uz", path], stderr=subprocess.DEVNULL, timeout=60 * tap.SLOW)


# --- temporary directories ---

_directories = []


def directory(under=None):
    """A new empty directory, gone when the process that made it ends."""
    path = tempfile.mkdtemp(prefix="keelfs-real-", dir=under or os.environ.get("TMPDIR") or "/tmp")
    _directories.append((os.getpid(), path))
    return path


def memory():
    """A directory for data whose durability is not what is tested, so that a
    busy disk fails no election; None where there is no room."""
    try:
        free = shutil.disk_usage("/dev/shm").free
    except OSError:
        return None
    return directory("/dev/shm") if free > 4 << 30 else None


def mounts_below(path):
    found = []
    with open("/proc/self/mountinfo") as f:
        for line in f:
            point = _unescape(line.split()[4])
            if point == path or point.startswith(path + "/"):
                found.append(point)
    return found


def clear(path):
    """Removes a directory and whatever is mounted below it."""
    for point in reversed(mounts_below(path)):
        abort_connection(point)
        unmount(point)
    shutil.rmtree(path, ignore_errors=True)
    if os.path.isdir(path) and shutil.which("chattr"):  # a container leaves its mount point immutable
        subprocess.run(["chattr", "-R", "-f", "-i", path], stderr=subprocess.DEVNULL)
        shutil.rmtree(path, ignore_errors=True)


def _clean():
    for owner, path in _directories:
        if owner == os.getpid():
            clear(path)


atexit.register(_clean)
tap.AT_END.append(_clean)


# --- processes ---

PR_SET_PDEATHSIG = 1
WRITING_LOG = re.compile(rb"\(keelfs-log\) [RD]")


def die_with_parent():
    """Runs in a child before exec: a killed test leaves no node behind."""
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


class Process(subprocess.Popen):
    """A keelfs process. It reports its crash to the runner, even if the test ignores its status."""

    CRASHES = {-signal.SIGSEGV, -signal.SIGABRT, -signal.SIGBUS, -signal.SIGFPE, -signal.SIGILL}

    def __setattr__(self, name, value):
        if name == "returncode" and value in self.CRASHES:
            tap.note("process %d crashed with signal %d" % (self.pid, -value))
        super().__setattr__(name, value)


def crash(pid, number):
    """Sends a signal such as SIGSEGV. A crash that no test announces fails the run."""
    tap.note("crashing process %d on purpose" % pid)
    os.kill(pid, number)


def allow_crashes(name):
    """For a program that damages the input of a child with this name, which keelfs forks to contain such a crash."""
    tap.note("the child %s may crash" % name)


def await_log(pid):
    """Waits until the process has written the lines that it has logged: its log threads sleep, or it has ended."""
    def is_writing(thread):
        fd = os.open("/proc/%s/task/%s/stat" % (pid, thread), os.O_RDONLY)  # much cheaper than open()
        try:
            return WRITING_LOG.search(os.read(fd, 64))
        finally:
            os.close(fd)
    end = tap.clock() + tap.SLOW
    with contextlib.suppress(OSError):
        while any(map(is_writing, os.listdir("/proc/%s/task" % pid))) and tap.clock() < end:
            time.sleep(0.003)


def await_growth(path, size):
    """Waits until the file's size differs, but at most 0.1 s. That costs far less than reading a node's output."""
    for _ in range(10):
        time.sleep(0.01)
        if os.path.getsize(path) != size:
            return


def client_flags(url):
    """The flags with which keelfs or etcd serves clients at the URL."""
    return ["--listen-client-urls", url, "--advertise-client-urls", url]


class Daemon:
    """A process that logs to the file `log`, and may have mounts. `with` starts it, and closes it.

    mounts: their paths, relative to `base`. wrap: a command to put before it, such as strace."""

    def __init__(self, base=None, mounts=(), arguments=(), wrap=(), binary=None):
        self.base = base or directory()
        self.mounts = []
        for path in mounts:
            self.add_mount(path)
        self.arguments = list(arguments)
        self.wrap = list(wrap)
        self.binary = binary  # another than keelfs()
        self.log = os.path.join(self.base, "node.log")
        self.process = None
        self.pid = None
        self.log_from = 0
        self.is_frozen = False

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            self.note_last_lines()
        self.close()

    def add_mount(self, path):
        """Creates a mount point for the next start, and returns its full path."""
        path = os.path.join(self.base, path)
        if not mounts_at(path):
            os.makedirs(path, exist_ok=True)
        self.mounts.append(path)
        return path

    @functools.cached_property
    def root(self):
        """The first mount."""
        return self.mounts[0]

    def command(self):
        raise NotImplementedError

    def spawn(self):
        """Starts the process; does not wait until it is ready."""
        if self.mounts and "strace" in self.wrap:
            need_root("mounting under strace")  # a traced fusermount3 loses its privileges
        if self.mounts and any("allow_other" in str(word) for word in self.command()):
            need_root("allow_other")
        os.makedirs(self.base, exist_ok=True)
        self.log_from = os.path.getsize(self.log) if os.path.exists(self.log) else 0
        with open(self.log, "ab") as out, open(os.devnull, "rb") as nothing:
            self.process = Process(self.command(), stdin=nothing, stdout=out, stderr=out, cwd="/", preexec_fn=die_with_parent,
                                   env={**os.environ, "XDG_STATE_HOME": os.path.join(self.base, "state")})
        self.pid = None if self.wrap else self.process.pid

    def output(self):
        """What the last process has printed."""
        await_log(self.pid)
        with open(self.log, "rb") as f:
            f.seek(self.log_from)
            return f.read().decode("utf-8", "replace")

    def said(self, words):
        """Whether it has printed the words since its first start."""
        await_log(self.pid)
        with open(self.log, "rb") as f:
            return words.encode() in f.read()

    def note_last_lines(self):
        if os.path.exists(self.log):
            tap.note("the last lines of %s:" % self.log)
            tap.note("\n".join(self.output().splitlines()[-15:]))

    def is_ready(self):
        return READY in self.output()

    def wait_ready(self, limit=20):
        started = tap.clock()
        end = started + limit * tap.SLOW
        while True:
            size = os.path.getsize(self.log)
            if self.is_ready():
                break
            code = self.process.poll()
            if code is not None:
                raise tap.Failure("the node ended with %d before it was ready:\n%s"
                                  % (code, self.output()[-2000:]))
            if tap.clock() > end:
                text = self.output()[-2000:]
                self.kill()
                raise tap.Failure("the node was not ready within %g s:\n%s" % (limit * tap.SLOW, text))
            await_growth(self.log, size)
        if self.wrap:
            self.pid = self._server_under_wrapper()
        return tap.clock() - started

    def start(self, limit=20):
        self.spawn()
        return self.wait_ready(limit)

    def _server_under_wrapper(self):
        """The server's own process id when it runs under strace."""
        waiting = [self.process.pid]
        while waiting:
            pid = waiting.pop()
            try:
                if os.path.samefile("/proc/%d/exe" % pid, keelfs()):
                    return pid
                with open("/proc/%d/task/%d/children" % (pid, pid)) as f:
                    waiting += [int(child) for child in f.read().split()]
            except OSError:
                continue
        return None

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def runs(self):
        return self.alive() and not self.is_frozen

    def freeze(self):
        """SIGSTOP. Returns when the process has stopped."""
        def has_stopped():
            with open("/proc/%d/stat" % self.pid, "rb") as f:
                return f.read().rsplit(b")", 1)[1].split()[0] in b"TtZ"
        os.kill(self.pid, signal.SIGSTOP)
        self.is_frozen = True
        tap.wait_until(has_stopped, 20, "the stop of the process", pause=0.0005)

    def thaw(self):
        if self.is_frozen:
            os.kill(self.pid, signal.SIGCONT)
            self.is_frozen = False

    def stop(self, limit=20):
        """A clean stop; returns the exit status."""
        if self.process is None:
            return None
        pid = self.pid or self._server_under_wrapper() or self.process.pid
        try:
            os.kill(pid, signal.SIGTERM)
        except ProcessLookupError:
            pass
        code = tap.ended(self.process, limit)
        if code is None:
            self.kill()
            raise tap.Failure("the node did not stop within %g s of SIGTERM:\n%s"
                              % (limit * tap.SLOW, self.output()[-2000:]))
        self.process = None
        return code

    def kill(self):
        """kill -9.  The dead mounts stay, as after a crash."""
        self.is_frozen = False
        if self.process is None:
            return
        pid = self.pid or self._server_under_wrapper()
        for victim in (pid, self.process.pid):
            if victim is None:
                continue
            try:
                os.kill(victim, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.reap()

    def reap(self, limit=20):
        """Waits for a process that is known to be dying."""
        if self.process is None:
            return None
        code = tap.ended(self.process, limit)
        if code is None:
            self.unhang()
            raise tap.Failure("the node's process did not die")
        self.process = None
        return code

    def unhang(self):
        for m in self.mounts:
            abort_connection(m)

    def close(self):
        """Whatever state it is in: afterwards nothing runs or is mounted."""
        try:
            if self.process is not None:
                self.kill()
        except tap.Failure as failure:
            tap.note(failure)
        finally:
            for m in self.mounts:
                if mounts_at(m):
                    abort_connection(m)
                    unmount(m)


# --- the surroundings of most test files ---

class Tree:
    """What a test body gets: one node's two mounts, or (plain) one ordinary
    directory under two names."""

    def __init__(self, a, b, node, is_remote=False):
        self.a = a
        self.b = b
        self.node = node
        self.is_remote = is_remote

    def need_records(self):
        """What is kept beside keys, which etcd cannot."""
        if getattr(self.node, "kind", "keelfs") == "etcd":
            raise tap.Skip("etcd does not keep it")

    def over_the_api(self):
        """Its mounts are `keelfs mount`."""
        return self.is_remote

    def largest(self):
        """MiB that fit into a file: on etcd a file is one request."""
        return 1 if getattr(self.node, "kind", "keelfs") == "etcd" else 64

    def fresh(self, name):
        """A new directory for one test: its paths under both mounts."""
        a = os.path.join(self.a, name)
        os.mkdir(a)
        return a, os.path.join(self.b, name)


class TwoMounts:
    """One node with two mounts, started once for all tests of a file and again
    when a test broke it."""

    def __init__(self, mount_options=None, arguments=()):
        self.plain = os.environ.get("KEELFS_PLAIN")
        self.node = None
        if self.plain:
            self.base = directory(self.plain)
            return
        keelfs()
        need_fuse()
        from harness.member import Member  # which imports this module
        self.node = Member(mount_options=",".join(filter(None, (PATIENT, mount_options))), arguments=arguments)

    def ensure(self):
        if self.node is not None and not self.node.alive():
            self.node.start()

    def arguments(self):
        if self.plain:
            return (Tree(self.base, self.base, None),)
        return (Tree(self.node.mounts[0], self.node.mounts[1], self.node),)

    def unhang(self):
        if self.node is not None:
            self.node.unhang()

    def after(self):
        if self.node is None or self.node.alive():
            return ""
        code = self.node.process.poll()
        text = "the node died (%s):\n%s" % (code, self.node.output()[-6000:])
        self.node.close()
        return text

    def close(self):
        if self.node is None:
            return
        try:
            if self.node.alive():
                code = self.node.stop()
                left = [m for m in self.node.mounts if mounts_at(m)]
                if code != 0 or left:
                    print("Bail out! stop: status %s, still mounted: %s\n%s"
                          % (code, left, self.node.output()[-2000:]))
                    raise SystemExit(1)
        finally:
            self.node.close()


class NoNode:
    """Surroundings of files whose tests start nodes of their own.  Each body
    gets a fresh directory; what it left mounted there is taken away."""

    plain = None

    def __init__(self):
        keelfs()
        need_fuse()
        self.base = None

    def ensure(self):
        self.base = directory()

    def arguments(self):
        return (self.base,)

    def unhang(self):
        for point in mounts_below(self.base):
            abort_connection(point)

    def after(self):
        left = mounts_below(self.base)
        clear(self.base)
        return "".join("left mounted: %s\n" % point for point in left)

    def close(self):
        pass
