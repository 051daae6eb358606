"""Runs test programs in parallel. Tests that start real processes get their own namespaces."""

import collections
import concurrent.futures
import dataclasses
import functools
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import threading
import time

import crashes

CORES = len(os.sched_getaffinity(0))
# Tests of real processes mostly wait; the others compute.
LANES = {"real": 3 * CORES, "compute": CORES}
# Those of the quick tier wait even more. Without root they share the ports, which are enough for about 20.
QUICK_LANES = {**LANES, "real": max(LANES["real"], min(5 * CORES, 16))}
# A server looks at all processes in /proc, so tests must not see each other's. The shell stays as process 1.
OWN_PROCESSES = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit $?', "sh"]
OWN_NETWORK = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
# A new member fills its WAL segments with zeros. Below 1,280 MiB, they are small.
IN_MEMORY = ["sh", "-c", 'mount -t tmpfs -o size=1200m tmpfs "$0" && export TMPDIR="$0"; exec "$@"']
GRACE_SECONDS = 10  # between SIGINT and SIGKILL
# Commands exit without freeing their memory, so only the unit tests are checked for leaks.
SANITIZERS = {"ASAN_OPTIONS": "detect_leaks=0:quarantine_size_mb=16:verify_asan_link_order=0",
              "UBSAN_OPTIONS": "print_stacktrace=1",
              "TSAN_OPTIONS": "atexit_sleep_ms=0:report_thread_leaks=0"}
FINDING = re.compile(r"Sanitizer|runtime error")


@dataclasses.dataclass
class Job:
    name: str
    command: list
    directory: str
    timeout: float
    env: dict = dataclasses.field(default_factory=dict)
    real: bool = False   # it starts servers or mounts
    alone: bool = False  # nothing else may run meanwhile
    after: "Job" = None  # a build that it needs
    online: bool = False  # it downloads packages, and makes the networks of its servers itself
    sanitized: bool = False  # a report of a sanitizer in any of its processes fails it
    in_memory: bool = False  # its temporary files need no disk
    optional: bool = False  # ./dev release runs it only if its part is named
    reads: tuple = ()  # patterns of the pages and test programs that it reads, besides those that its sources name


@functools.lru_cache(maxsize=None)
def isolation(online):
    """Returns the command prefix that isolates a test. Without permission for that, tests share the machine's ports
    and /proc."""
    prefix = OWN_PROCESSES if online else OWN_NETWORK + OWN_PROCESSES
    try:
        return prefix if subprocess.run([*prefix, "true"], stderr=subprocess.DEVNULL).returncode == 0 else []
    except FileNotFoundError:
        return []


def command_of(job, accounts, scratch):
    prefix = isolation(job.online) if job.real else []
    if not prefix:
        return job.command
    return prefix + crashes.recording(accounts) + [*IN_MEMORY, scratch] * job.in_memory + job.command


def signal_group(pid, number):
    try:
        os.killpg(pid, number)
    except ProcessLookupError:
        pass


def reap(pid, seconds, stop):
    """(wait status, resource usage), or None if the process outlasts the time or stop is set."""
    end = time.monotonic() + seconds
    while True:
        found, status, usage = os.wait4(pid, os.WNOHANG)
        if found:
            return status, usage
        if time.monotonic() > end or stop.wait(0.02):
            return None


def execute(job, stop):
    """Runs one job and returns its log entry. Output goes to files: a pipe would be held
    open by any process that the test leaves behind."""
    began = time.monotonic()
    entry = {"name": job.name, "result": "ERROR", "returncode": -1, "stdout": "", "stderr": "", "seconds": 0, "cpu": 0}
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err, \
            tempfile.NamedTemporaryFile() as accounts, tempfile.TemporaryDirectory(prefix="k") as scratch:
        try:
            process = subprocess.Popen(command_of(job, accounts.name, scratch), cwd=job.directory,
                                       env={**os.environ, **job.env}, stdin=subprocess.DEVNULL, stdout=out, stderr=err,
                                       start_new_session=True)
        except OSError as error:
            return {**entry, "stderr": str(error)}
        ended = reap(process.pid, job.timeout, stop)
        timed_out = ended is None
        for number in (signal.SIGINT, signal.SIGKILL):  # SIGINT lets a test unmount
            if ended is None:
                signal_group(process.pid, number)
                ended = reap(process.pid, GRACE_SECONDS, threading.Event())
        signal_group(process.pid, signal.SIGKILL)
        if ended is not None:
            process.returncode = entry["returncode"] = os.waitstatus_to_exitcode(ended[0])
            entry["cpu"] = round(ended[1].ru_utime + ended[1].ru_stime, 1)
        for name, file in (("stdout", out), ("stderr", err)):
            file.seek(0)
            entry[name] = file.read().decode("utf-8", "replace")
        entry["crashes"] = crashes.unintended(accounts.read(), entry["stdout"])
    entry["result"] = "TIMEOUT" if timed_out else "OK" if entry["returncode"] == 0 else "FAIL"
    entry["seconds"] = round(time.monotonic() - began, 1)
    return entry


def execute_sanitized(job, stop):
    """Reports go to files, because a test may discard a process's output or expect it to die."""
    with tempfile.TemporaryDirectory(prefix="keelfs-reports-") as folder:
        os.chmod(folder, 0o1777)  # tests also run the program as other users
        env = {name: "%s:log_path=%s/report" % (value, folder) for name, value in SANITIZERS.items()}
        entry = execute(dataclasses.replace(job, env={**job.env, **env, "KEELFS_REPORTS": folder}), stop)
        texts = [path.read_text(errors="replace") for path in sorted(pathlib.Path(folder).iterdir())]
    return {**entry, "reports": "".join(filter(FINDING.search, texts))}


class SpareCpu:
    """A may_start() for tests that check elapsed times, and that range from waiting to using every core. Beyond one
    job for each core, it starts another only if the machine was partly idle since the last."""

    SECONDS, IDLE_CORES = 3, 0.3

    def __init__(self):
        self.since, self.idle = time.monotonic(), self.idle_seconds()

    @staticmethod
    def idle_seconds():
        names = {"cpu%d" % number for number in os.sched_getaffinity(0)}
        rows = map(str.split, pathlib.Path("/proc/stat").read_text().splitlines())
        return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")

    def __call__(self, _job, running):
        elapsed, has_core = time.monotonic() - self.since, running < CORES
        if not has_core and elapsed < self.SECONDS:
            return False
        before, self.since, self.idle = self.idle, time.monotonic(), self.idle_seconds()
        return has_core or self.idle - before > self.IDLE_CORES * elapsed


def run(jobs, finished, may_start=lambda job, running: True, lanes=LANES):
    """Runs the jobs in their order, as far as lanes and builds allow, and calls
    finished(job, entry) for each. Returns those that may_start() held back."""
    waiting, running, done = list(jobs), {}, set()
    stop = threading.Event()

    def lane(job):
        return "real" if job.real else "compute"

    def can_start(job):
        busy = collections.Counter(map(lane, running.values()))
        if any(other.alone for other in running.values()) or (job.after is not None and id(job.after) not in done):
            return False
        return not running if job.alone else busy[lane(job)] < lanes[lane(job)]

    with concurrent.futures.ThreadPoolExecutor(sum(lanes.values())) as pool:
        try:
            while True:
                for job in list(waiting):
                    if can_start(job) and may_start(job, len(running)):
                        waiting.remove(job)
                        running[pool.submit(execute_sanitized if job.sanitized else execute, job, stop)] = job
                    elif job.alone:
                        break  # otherwise it would wait until all the others end
                if not running:
                    return waiting
                for future in concurrent.futures.wait(running, 1, return_when=concurrent.futures.FIRST_COMPLETED).done:
                    job = running.pop(future)
                    done.add(id(job))
                    finished(job, future.result())
        finally:
            stop.set()
