"""A busy server: many processes, sockets and mounts, in namespaces that end with the program."""

import contextlib
import os
import socket
import subprocess
import sys
import time

from harness import rig

UNSHARE = ["unshare", "--pid", "--mount", "--net", "--fork", "--kill-child", "--mount-proc"]
INITIAL_PID_NAMESPACE = "pid:[4026531836]"
SOCKETS_PER_PROCESS = 1000  # below the usual limit of descriptors
SLEEP = ["sleep", "3600"]


def enter():
    """Starts this program again in its own namespaces. Returns False if that is not allowed."""
    if not os.environ.get("KEELFS_BUSY_HOST"):
        if subprocess.run([*UNSHARE, "true"], stderr=subprocess.DEVNULL).returncode != 0:
            return False
        # The shell stays as process 1, and reaps the orphans.
        command = [*UNSHARE, "sh", "-c", 'ip link set lo up && "$@"; exit $?', "sh", sys.executable, *sys.argv]
        os.execvpe(command[0], command, {**os.environ, "KEELFS_BUSY_HOST": "1"})
    # This private copy of the mount table must not keep the mounts of other tests alive.
    with open("/proc/self/mountinfo") as table:
        for point in [line.split()[4] for line in table if " - fuse.keelfs " in line]:
            rig.libc.umount2(point.encode(), rig.MNT_DETACH)
    return True


def as_whole_machine(base):
    """Returns a wrapper under which keelfs takes this pid namespace for the machine's, and so searches it for watchers."""
    links = base + "/ns"
    os.mkdir(links)
    os.symlink(INITIAL_PID_NAMESPACE, links + "/pid")
    os.symlink(os.readlink("/proc/self/ns/user"), links + "/user")
    return ["sh", "-ec", 'mount --bind "$0" /proc/$$/ns; exec "$@"', links]


def cpu_of(pid):
    """Seconds of CPU time of a process, including its ended threads (clock_getcpuclockid(3))."""
    return time.clock_gettime(~pid << 3 | 2)


class Host(contextlib.ExitStack):
    """The other programs of the server, all asleep. They end with the `with` block."""

    def __init__(self, base, processes=0, sockets=0, mounts=0):
        super().__init__()
        self.add_processes(processes)
        for _ in range(sockets // SOCKETS_PER_PROCESS):
            with contextlib.ExitStack() as own:
                self._sleep([own.enter_context(socket.socket()).fileno() for _ in range(SOCKETS_PER_PROCESS)])
        top = base + "/pods"
        self.callback(rig.unmount, top)
        for path in ("%s/%036d-projected-volume" % (top, i) if i else top for i in range(mounts)):
            os.makedirs(path, exist_ok=True)
            if rig.libc.mount(b"tmpfs", path.encode(), b"tmpfs", 0, None) != 0:
                raise RuntimeError("cannot mount a tmpfs at " + path)

    def add_processes(self, count):
        """Each has ten descriptors."""
        with contextlib.ExitStack() as own:
            files = [own.enter_context(open(os.devnull)).fileno() for _ in range(7)]
            for _ in range(count):
                self._sleep(files)

    def _sleep(self, descriptors):
        null = subprocess.DEVNULL
        process = subprocess.Popen(SLEEP, stdin=null, stdout=null, stderr=null, pass_fds=descriptors, cwd="/")
        self.callback(process.wait)
        self.callback(process.kill)
