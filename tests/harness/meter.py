"""Runs a job at two sizes, and compares the CPU time of its steps."""

import base64
import contextlib
import http.client
import json
import os
import resource
import subprocess
import time

from harness import remote, rig, tap
from harness.member import Member

FACTOR = 10
# The most by which a step's CPU time may grow at FACTOR times the size. A quadratic step grows 100 times.
CONSTANT, LINEAR = 3, 25
NOISE_MS = 15  # a smaller cost counts as this much
BATCH = 2000


def cpu_ms(pid):
    """The CPU time of a running process, including its threads that have ended."""
    return time.clock_gettime(~pid << 3 | 2) * 1000


def commands_ms():
    """The CPU time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (usage.ru_utime + usage.ru_stime) * 1000


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def prefix_range(prefix):
    return {"key": encoded(prefix), "range_end": encoded(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


class MeteredMember(Member):
    """A single member with a mount at `root`."""

    def __init__(self, base):
        super().__init__(base, ["mount"], arguments=["--max-txn-ops", str(BATCH), "--bcrypt-cost", "4"],
                         mount_options="timeout=10m", name="s1")
        self.serve_clients()
        self.connection = None
        self.headers = {}

    def connect(self):
        return http.client.HTTPConnection("127.0.0.1", self.port)

    def call(self, method, **request):
        self.connection = self.connection or self.connect()
        self.connection.request("POST", "/v3/" + method, json.dumps(request), self.headers)
        response = self.connection.getresponse()
        body = response.read()
        tap.expect_equal(response.status, 200, "the status of %s: %s" % (method, body[:300]))
        return json.loads(body)

    def stream(self, method, **request):
        """Sends a request on a connection of its own, and returns that."""
        connection = self.connect()
        connection.request("POST", "/v3/" + method, json.dumps(request))
        return connection

    def fill(self, form, count, value="x\n", batch=BATCH):
        """Puts the keys form % 0, form % 1 and so on. Returns the last revision."""
        value = encoded(value)
        for at in range(0, count, batch):
            done = self.call("kv/txn", success=[{"request_put": {"key": encoded(form % i), "value": value}}
                                                for i in range(at, min(at + batch, count))])
        return int(done["header"]["revision"])

    def count(self, prefix):
        return int(self.call("kv/range", count_only=True, **prefix_range(prefix)).get("count", 0))

    def command_line(self, *words):
        return [rig.keelfs(), "--endpoints", self.endpoint, "--command-timeout", "10m", *map(str, words)]

    def run(self, *words):
        return run(*self.command_line(*words))


def run(*words):
    done = subprocess.run(words, capture_output=True, text=True)
    tap.expect_equal(done.returncode, 0, "the exit status of %s: %s" % (" ".join(words), done.stderr[-1000:]))
    return done.stdout


class Meter(contextlib.ExitStack):
    """The processes and measurements of one job at one size. Leaving it ends the processes."""

    def __init__(self, base):
        super().__init__()
        self.base = base
        self.daemons = []  # members and agents, as functions that return a process ID
        self.remotes = []  # the same for remote mounts
        self.costs = {}

    def start(self, node, group):
        self.callback(node.close)
        node.start(300)
        group.append(lambda: node.pid)
        return node

    def member(self):
        return self.start(MeteredMember(rig.directory(self.base)), self.daemons)

    def remote(self, member):
        return self.start(remote.Remote(rig.directory(self.base), member.endpoint, mount_options="timeout=10m",
                                        arguments=["--startup-timeout", "10m"]), self.remotes)

    def spawn(self, words):
        process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                                   preexec_fn=rig.die_with_parent)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def totals(self):
        return {"": sum(cpu_ms(pid()) for pid in self.daemons),
                " (remote mount)": sum(cpu_ms(pid()) for pid in self.remotes),
                " (command)": commands_ms()}

    def settle(self):
        """Waits for background work, such as a flush, that an earlier step has caused."""
        for _ in range(30):
            before = sum(self.totals().values())
            time.sleep(0.1)
            if sum(self.totals().values()) - before < 2:
                return

    @contextlib.contextmanager
    def step(self, name, growth=LINEAR):
        """Measures separately the members, the remote mounts, and the commands that end within the block."""
        self.settle()
        before = self.totals()
        yield
        for kind, ms in self.totals().items():
            self.costs[name + kind] = growth, ms - before[kind]


def job(size):
    """Registers body(meter, size) as a test."""
    def register(body):
        def compare(base):
            _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
            usual = int(size * float(os.environ.get("SCALE", "1")))
            costs, faults = [], []
            for count in (usual, FACTOR * usual):
                with Meter(rig.directory(base)) as meter:
                    body(meter, count)
                costs.append(meter.costs)
            for name, (growth, small) in costs[0].items():
                large = costs[1][name][1]
                line = "%s: %.0f ms at %d, %.0f ms at %d" % (name, small, usual, large, FACTOR * usual)
                if large > growth * max(small, NOISE_MS):
                    faults.append("%s, which is more than %d times as much" % (line, growth))
                elif large > 0:
                    tap.note(line)
            tap.expect(not faults, "\n".join(faults))
        compare.__name__ = body.__name__
        return tap.test(limit=600, soak="it compares CPU times")(compare)
    return register
