"""Test runner: TAP output, and a time limit on everything.

Each test body runs in a forked child, in a session of its own.  A system call
that hangs on a mount therefore costs one failed test and never the suite: when
the limit is over, the child and what it started are killed, and where even
that does not help (a request that nobody will ever answer) the caller's
`unhang` is asked to cut the mount's connection.
"""

import argparse
import atexit
import collections
import ctypes
import json
import mmap
import os
import select
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback

# Under sanitizers and emulators everything takes longer: limits are scaled.
SLOW = float(os.environ.get("KEELFS_SLOW", "1"))

# Each level adds to the one before. `./dev test` uses the first, `./dev release` the next two, and `./dev soak` the last.
LEVEL = {"long": 1, "timing": 2, "1": 3}.get(os.environ.get("KEELFS_SOAK", ""), 0)
LONG = LEVEL >= 1   # the tests marked soak= run too
SOAK = LEVEL >= 2   # workloads have their full size, and elapsed times are checked
RATES = LEVEL >= 3  # speed and cost are checked
# The factor for the limits after which a test is taken to hang. A release checks the manual's bounds unscaled,
# but only something that never happens may fail its tests.
PATIENCE = SLOW if RATES or not SOAK else max(SLOW, 4)

# The source of all randomness. `./dev soak` passes a fresh one.
SEED = int(os.environ.get("SEED", "1"))

# --- a clock for limits ---

TICK = 0.02    # seconds
LEAST = 0.1    # of its speed is left to it
_ticked = ctypes.c_double.from_buffer(mmap.mmap(-1, 8))  # shared with all who are forked


def _tick(parent):
    """Stands at the end of every queue of this machine, and counts no more than it
    has asked for."""
    try:
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    except OSError:
        os.nice(19)
    with tempfile.TemporaryFile() as file:
        ticks, before = 0, time.monotonic()
        while os.getppid() == parent:
            time.sleep(TICK)
            ticks += 1
            if ticks % 10 == 0:
                os.pwrite(file.fileno(), b"x", 0)
                os.fdatasync(file.fileno())
            now = time.monotonic()
            _ticked.value += min(now - before, 2 * TICK)
            before = now


def start_clock():
    """Once, before anything is forked that looks at it."""
    parent = os.getpid()
    if os.fork() == 0:
        try:
            os.closerange(0, 3)  # who reads what we print waits for its end
            _tick(parent)
        finally:
            os._exit(0)


def clock():
    """Seconds that this machine had time in: it goes slower while others have the
    processors or the disk, and while the machine stands still.  What must happen
    within a time is judged by it; what must last for a time, by time.monotonic()."""
    return _ticked.value * (1 - LEAST) + time.monotonic() * LEAST


def late():
    """Seconds, from some moment on, that clock() has left out."""
    return time.monotonic() - clock()


def settle(seconds):
    """A pause in which something can happen that cannot be seen. On a busy machine it
    is longer: up to twice as long, in the soak ten times."""
    end, latest = clock() + seconds, time.monotonic() + seconds * (1 / LEAST if SOAK else 2)
    while clock() < end and time.monotonic() < latest:
        time.sleep(TICK)


class Skip(Exception):
    """Raised by a test that cannot run here; its text is the reason."""


class Failure(AssertionError):
    """Raised by the expect functions."""


Test = collections.namedtuple("Test", "name body limit needs plain soak")
TESTS = []


def test(limit=30, needs=(), plain=False, soak=None):
    """Registers a test.  limit: seconds.  needs: programs it calls.  plain: it
    must hold on an ordinary directory as well, so that the test itself can be
    tested (KEELFS_PLAIN=DIR).  soak: why it runs only in the soak, for a release, or by name."""
    def register(body):
        TESTS.append(Test(body.__name__.replace("_", " "), body, limit, tuple(needs), plain, soak))
        return body
    return register


def expect(condition, text):
    if not condition:
        raise Failure(text)


def expect_timely(condition, text):
    """A check of a time bound in the manual. A busy machine can miss it, so it fails a test only in the soak.
    A release reports the miss, and lets the test continue to its checks of results."""
    expect(condition or not RATES, text)
    if SOAK and not condition:
        note("LATE: " + text)


def expect_unless_busy(condition, text):
    """A check of a result that a busy machine may rightly change, such as "no member is reported as slow".
    Only the soak and a release apply it, and it fails both."""
    expect(condition or not SOAK, text)


def expect_rate(condition, text):
    """Any other check that depends on the machine's speed. Only the soak applies it."""
    expect(condition or not RATES, text)


def expect_equal(actual, wanted, what="value"):
    if actual != wanted:
        raise Failure("%s: wanted %s\n%s but is %s" % (
            what, short(wanted), " " * len(what), short(actual)))


def short(value, most=600):
    text = repr(value)
    if len(text) <= most:
        return text
    return "%s ... (%d characters)" % (text[:most], len(text))


def note(text):
    """A line of diagnostics in the output."""
    for line in str(text).splitlines():
        sys.stdout.write("# %s\n" % line)
    sys.stdout.flush()


def back_off(began):
    """Sleeps between two polls, for a tenth of the wait so far: 5 ms at first, and at most 50."""
    time.sleep(min(max((time.monotonic() - began) / 10, 0.005), 0.05))


def wait_until(condition, limit, what, pause=None):
    """Polls until condition() is true and returns its value. To catch a brief state, give a fixed pause."""
    began, end = time.monotonic(), clock() + limit * PATIENCE
    while True:
        value = condition()
        if value:
            return value
        if clock() > end:
            raise Failure("%s did not happen within %g s" % (what, limit * PATIENCE))
        if pause is None:
            back_off(began)
        else:
            time.sleep(pause)


def ended(process, limit=20):
    """A process's exit status, or None when it still runs after the limit."""
    began, end = time.monotonic(), clock() + limit * PATIENCE
    while process.poll() is None and clock() < end:
        back_off(began)
    return process.poll()


def readable(file, end):
    """Waits until there is something to read, or clock() shows the moment."""
    while not select.select([file], [], [], max(TICK, min(end - clock(), 1)))[0]:
        if clock() >= end:
            return False
    return True


# --- running one body under a limit ---

PR_SET_PDEATHSIG = 1
AT_END = []  # called in a body's process: atexit is not heard there
_thread_failures = []


def _record_thread_failure(hook):
    """It is printed too, because the test may hang without its thread."""
    if hook.exc_type is not SystemExit:
        text = "".join(traceback.format_exception(hook.exc_type, hook.exc_value, hook.exc_traceback))
        _thread_failures.append("in a thread: " + text[-5000:])
        threading.__excepthook__(hook)


@atexit.register
def _fail_for_threads():
    """For the threads of a program's main process."""
    if _thread_failures:
        note(_thread_failures[0])
        os._exit(1)


threading.excepthook = _record_thread_failure


def _child(write_fd, body, arguments):
    os.setsid()
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    for ignored in (signal.SIGINT, signal.SIGHUP):  # who was started in the background hands that on
        signal.signal(ignored, signal.SIG_DFL)
    result = {"outcome": "ok", "text": ""}
    _thread_failures.clear()
    try:
        body(*arguments)
    except Skip as reason:
        result = {"outcome": "skip", "text": str(reason)}
    except Failure as failure:
        frames = [f for f in traceback.extract_tb(sys.exc_info()[2])
                  if not f.filename.endswith("tap.py")]
        where = " < ".join("%s:%d" % (os.path.basename(f.filename), f.lineno)
                           for f in reversed(frames))
        result = {"outcome": "fail", "text": "%s\nat %s" % (failure, where)}
    except BaseException:
        result = {"outcome": "fail", "text": traceback.format_exc()}
    if _thread_failures:
        result = {"outcome": "fail", "text": "\n".join([result["text"], *_thread_failures[:3]]).strip()}
    for call in AT_END:
        call()
    sys.stdout.flush()
    os.write(write_fd, json.dumps(result).encode("utf-8", "backslashreplace")[:60000])
    os._exit(0)


def _read_result(read_fd, seconds):
    data = b""
    end = clock() + seconds
    while True:
        if not readable(read_fd, end):
            return None
        piece = os.read(read_fd, 65536)
        if not piece:
            return {"outcome": "fail", "text": "the test's process died"}
        data += piece
        try:
            return json.loads(data.decode())
        except ValueError:
            continue


def session_processes(session):
    """Process ids that belong to the session of a child of ours."""
    found = []
    for name in os.listdir("/proc"):
        if not name.isdigit():
            continue
        try:
            with open("/proc/%s/stat" % name) as f:
                fields = f.read().rsplit(")", 1)[1].split()
        except (OSError, IndexError):
            continue
        if int(fields[3]) == session and fields[0] != "Z":
            found.append(int(name))
    return found


def _stuck_where(pids):
    lines = []
    for pid in pids:
        try:
            with open("/proc/%d/cmdline" % pid, "rb") as f:
                command = f.read().replace(b"\0", b" ").decode("utf-8", "replace")[:100]
            with open("/proc/%d/wchan" % pid) as f:
                wait = f.read()
            try:
                with open("/proc/%d/stack" % pid) as f:
                    wait += " " + " ".join(s.split()[-1].split("+")[0] for s in f.read().splitlines()[:6])
            except OSError:
                pass
            lines.append("process %d waits in %s (%s)" % (pid, wait, command.strip()))
        except OSError:
            continue
    return "\n".join(lines)


def end_session(session, unhang=None):
    """Ends every process of a session that we started; returns those that
    could not be ended."""
    for attempt in range(3):
        end = clock() + 3
        while clock() < end:
            left = session_processes(session)
            if not left:
                return []
            for pid in left:
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
            time.sleep(0.02)
            try:
                os.waitpid(session, os.WNOHANG)
            except ChildProcessError:
                pass
        if unhang is not None and attempt == 0:
            unhang()
    return session_processes(session)


def limited(body, arguments=(), limit=30, unhang=None):
    """Runs body in a child with a time limit.  Returns (outcome, text)."""
    sys.stdout.flush()
    read_fd, write_fd = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.close(read_fd)
        _child(write_fd, body, arguments)
    os.close(write_fd)
    try:
        result = _read_result(read_fd, limit * PATIENCE)
    except KeyboardInterrupt:
        end_session(pid, unhang)
        raise
    os.close(read_fd)
    stuck = ""
    if result is None:
        stuck = _stuck_where(session_processes(pid) or [pid])
        result = {"outcome": "fail", "text": "not finished within %g s\n%s" % (limit * PATIENCE, stuck)}
    left = end_session(pid, unhang)
    try:
        os.waitpid(pid, os.WNOHANG if left else 0)
    except ChildProcessError:
        pass
    if left:
        result = {"outcome": "fail", "text": result["text"] +
                  "\nprocesses that not even SIGKILL ended: %s\n%s" % (left, _stuck_where(left))}
    return result["outcome"], result["text"]


def run_limited(body, *arguments, limit=30, unhang=None):
    """As limited(), but a failure is raised here."""
    outcome, text = limited(body, arguments, limit, unhang)
    if outcome == "skip":
        raise Skip(text)
    if outcome != "ok":
        raise Failure(text)


# --- a test file's main ---

def skip_all(reason):
    print("1..0 # SKIP %s" % reason)
    sys.exit(0)


def parse(description, more=None):
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("names", nargs="*", help="run only tests whose name contains one of these")
    parser.add_argument("--list", action="store_true", help="print the names and end")
    if more is not None:
        more(parser)
    options = parser.parse_args()
    if options.list:
        for name, *_ in TESTS:
            print(name)
        sys.exit(0)
    start_clock()
    leave_login_session()
    return options


def leave_login_session():
    """Under sudo, every author would otherwise name the developer."""
    try:
        with open("/proc/self/loginuid", "w") as f:
            f.write("4294967295")
    except OSError:
        pass  # without root, the login is the process's own user


def _missing(needs):
    return [n for n in needs if shutil.which(n) is None]


def _is_chosen(t, names):
    if names:
        return any(n in t.name for n in names)
    return LONG or not t.soak


def run(options, rig, before_each=None):
    """Runs the chosen tests.  rig.arguments() gives what bodies are called
    with; rig.unhang() cuts a connection; rig.after() returns text when the
    surroundings are broken (the node died)."""
    chosen = [t for t in TESTS if _is_chosen(t, options.names)]
    if options.names and not chosen:
        sys.exit("no test has such a name; --list prints the names")
    print("TAP version 13")
    print("1..%d" % len(chosen), flush=True)
    failed = 0
    for number, (name, body, limit, needs, plain, _) in enumerate(chosen, 1):
        started = time.monotonic()
        if _missing(needs):
            outcome, text = "skip", "%s is not installed" % ", ".join(_missing(needs))
        elif rig.plain and not plain:
            outcome, text = "skip", "not a promise of an ordinary directory"
        else:
            try:
                rig.ensure()
                outcome, text = limited(body, rig.arguments(), limit, rig.unhang)
                broken = rig.after()
                if broken:
                    outcome, text = "fail", (text + "\n" + broken).strip()
            except Skip as reason:
                outcome, text = "skip", str(reason)
            except Exception:
                outcome, text = "fail", traceback.format_exc()
        took = time.monotonic() - started
        if outcome == "ok":
            print("ok %d - %s" % (number, name))
        elif outcome == "skip":
            print("ok %d - %s # SKIP %s" % (number, name, text))
        else:
            failed += 1
            print("not ok %d - %s" % (number, name))
            note(text)
        if took > 1:
            note("took %.1f s" % took)
        sys.stdout.flush()
    return failed


def main(description, rig_of, more=None):
    """main() of a test file: rig_of(options) makes the surroundings."""
    options = parse(description, more)
    rig = rig_of(options)
    failed = 1
    try:
        failed = run(options, rig)
    finally:
        rig.close()
    sys.exit(1 if failed else 0)
