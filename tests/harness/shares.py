"""Runs the program of keelfs-share@web without systemd, in namespaces of its own."""

import contextlib
import os
import socket
import subprocess
import tempfile

from harness import calls, rig, tap

# Every unit is active, and has no job.
SYSTEMCTL = r"""#!/bin/sh
[ "$1" = show ] || exit 0
while [ "$1" != -- ]; do shift; done
shift
printf 'Id=%s\nActiveState=active\nResult=success\n\n' "$@"
"""


class Share(contextlib.AbstractContextManager):
    """`wrap` is put before the command."""

    def __init__(self, base, mount, source, directory, wrap=()):
        self.place, self.directory = tempfile.mkdtemp(dir=base), directory
        for program, text in ("systemctl", SYSTEMCTL), ("systemd-run", "#!/bin/sh\n"):
            calls.put(self.place + "/" + program, text.encode())
            os.chmod(self.place + "/" + program, 0o755)
        calls.put(self.place + "/loaded", b"")  # the start causes no reload
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.manager.bind(self.place + "/notify")
        self.manager.setblocking(False)
        with open(self.place + "/log", "w") as log:
            self.process = subprocess.Popen(
                ["unshare", "--pid", "--mount-proc", "--kill-child", *wrap, rig.keelfs(), "sharing", "start", "web"],
                env={"PATH": self.place + ":" + os.environ["PATH"], "DIRECTORY": directory, "KEELFS_MOUNT": mount,
                     "SOURCE": source, "RUNTIME_DIRECTORY": self.place, "NOTIFY_SOCKET": self.place + "/notify",
                     **rig.SANITIZERS}, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.manager.close()

    def output(self):
        return calls.read(self.place + "/log").decode()

    def starts(self):
        """Waits until the share is ready or has exited, and returns whether it is ready."""
        def is_ready():
            with contextlib.suppress(BlockingIOError):
                return self.manager.recv(4096).startswith(b"READY=1\n")
        tap.wait_until(lambda: is_ready() or self.process.poll() is not None, 30, "the start of the share")
        return self.process.poll() is None

    def read(self, name):
        """Reads a file of the directory as the service would."""
        return calls.read("/proc/%d/root%s/%s" % (self.process.pid, self.directory, name))

    def reload(self, what):
        """Waits until the share asks for a reload, and then acts as keelfs-reload@ does."""
        tap.wait_until(lambda: os.path.exists(self.place + "/changed"), 30, "the reload after " + what)
        os.unlink(self.place + "/changed")
