"""Runs the program of keelfs-share@web without systemd, on a machine whose own files are in a directory."""

import contextlib
import os
import signal
import socket
import subprocess
import tempfile

from harness import calls, rig, tap

# Every unit is active, and has no job. A reload records the first line of `conf`, and waits while the file `gate`
# exists. A line that begins with "typo" makes it fail, and the file `deaf` does so once. The file `started` has the
# time of the units' start, in monotonic microseconds, and `system` has the machine's state.
SYSTEMCTL = r"""#!/bin/sh
case "$*" in
show*--*)
    [ -z "$SHOW_DELAY" ] || sleep "$SHOW_DELAY"
    while [ "$1" != -- ]; do shift; done
    shift
    [ ! -f "$KEELFS_ROOT/started" ] || read -r time <"$KEELFS_ROOT/started"
    printf "Id=%s\nLoadState=loaded\nActiveState=active\nResult=success\nActiveEnterTimestampMonotonic=$time\n\n" "$@" ;;
is-system-running)
    cat "$KEELFS_ROOT/system" ;;
start*keelfs-reload@web.service)
    value=-
    ! rm "$KEELFS_ROOT/deaf" 2>/dev/null || exit 1
    [ ! -f "$DIRECTORY/conf" ] || read -r value <"$DIRECTORY/conf"
    echo "$value" >>"$KEELFS_ROOT/loads"
    while [ -e "$KEELFS_ROOT/gate" ]; do sleep 0.05; done
    [ "${value#typo}" = "$value" ] ;;
esac
"""
FOLDERS = "run/keelfs-share/web", "var/lib/dpkg", "etc/dpkg/dpkg.cfg.d", "etc/keelfs"


class Share(contextlib.AbstractContextManager):
    """`wrap` is put before the command. The variables are those of the unit, which has no trials by default."""

    def __init__(self, base, mount, source, directory, wrap=(), **variables):
        rig.need_root("a share")
        self.place, self.source, self.directory, self.wrap = tempfile.mkdtemp(dir=base), source, directory, wrap
        self.run_dir, self.records = self.place + "/run/keelfs-share/web", self.place + "/var/lib/keelfs-share/web"
        for folder in FOLDERS:
            os.makedirs(self.place + "/" + folder)
        self.name = os.path.basename(self.place)
        calls.put(self.place + "/etc/keelfs/mount.env", b"KEELFS_MACHINE=%s\n" % self.name.encode())
        for name, text in ("systemctl", SYSTEMCTL), ("systemd-run", "#!/bin/sh\n"), ("loads", ""):
            calls.put(self.place + "/" + name, text.encode())
            os.chmod(self.place + "/" + name, 0o755)
        self.environment = {"PATH": self.place + ":" + os.environ["PATH"], "KEELFS_ROOT": self.place, "TRIAL": "no",
                            "DIRECTORY": directory, "KEELFS_MOUNT": mount, "SOURCE": source, **rig.SANITIZERS, **variables}
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.manager.bind(self.place + "/notify")
        self.manager.setblocking(False)
        self.orders = self.reloads = 0
        self.spawn()

    def __exit__(self, kind, *_):
        self.kill()
        self.manager.close()
        if kind is not None:
            tap.note("the share of %s has loaded %s:\n%s" % (self.directory, self.loads(), self.output()))

    def spawn(self, program=None):
        with open(self.place + "/log", "a") as log:
            self.process = subprocess.Popen([*self.wrap, program or rig.keelfs(), "sharing", "start", "web"],
                                            env={**self.environment, "NOTIFY_SOCKET": self.place + "/notify"},
                                            preexec_fn=os.setpgrp, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def run(self, *words):
        """Runs another command of the machine."""
        done = subprocess.run(words, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        tap.expect_equal((done.returncode, done.stderr), (0, ""), "the result of %s" % (words,))

    def output(self):
        return calls.read(self.place + "/log").decode()

    def loads(self):
        return calls.read(self.place + "/loads").decode().splitlines()

    def field(self, name, file="details"):
        """Reads a field of cmd/share/state.h."""
        text = (calls.read_or_none(self.run_dir + "/" + file) or b"").decode()
        return dict(field.split("=", 1) for field in text.split("\0") if field).get(name, "")

    def problems(self):
        return self.field("problems", "state").split()

    def starts(self):
        """Waits until the share is ready or has exited, and returns whether it is ready."""
        def is_ready():
            with contextlib.suppress(BlockingIOError):
                return self.manager.recv(4096).startswith(b"READY=1\n")
        tap.wait_until(lambda: is_ready() or self.process.poll() is not None, 30, "the start of the share")
        return self.process.poll() is None

    def order(self, word):
        """Gives an order, as `keelfs share` does, and waits for its end. Returns the codes of the problems."""
        self.orders += 1
        calls.put(self.place + "/order", b"%s %d" % (word.encode(), self.orders))
        os.rename(self.place + "/order", self.run_dir + "/order")
        tap.wait_until(lambda: self.field("served") == str(self.orders) or self.process.poll() is not None, 60,
                       "the end of the order '%s'" % word)
        tap.expect(self.process.poll() is None, "the share has exited")
        return [line.split("\t")[0] for line in self.field("findings").splitlines()]

    def settle(self, *problems):
        """Waits until the share has dealt with all earlier changes, and expects exactly these problems."""
        tap.expect_equal(self.order("wait"), list(problems), "the problems")
        self.reloads = len(self.loads())

    def reload(self, what):
        """Waits until the share has noticed a change by itself, and has dealt with it."""
        tap.wait_until(lambda: len(self.loads()) > self.reloads, 30, "the reload after " + what)
        self.settle()

    def read(self, name):
        return calls.read_or_none(self.directory + "/" + name)
