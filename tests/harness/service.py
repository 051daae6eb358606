"""A stand-in for systemd's file descriptor store, written from sd_notify(3) and sd_listen_fds(3).

The manager is a process of its own, because one that forks while it has files open on a waiting mount would hang.
As with NotifyAccess=main, it listens only to the main process."""

import contextlib
import fcntl
import multiprocessing
import os
import select
import signal
import socket
import struct

from harness import rig, tap
from harness.handover import PR_SET_CHILD_SUBREAPER


class Manager:
    """The methods without an underscore are called through Service.ask()."""

    def __init__(self, path, capacity):
        self.path, self.capacity = path, capacity
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(path)
        self.stored, self.main, self.statuses = [], None, {}

    def _receive(self):
        while select.select([self.socket], [], [], 0)[0]:
            text, extras, _, _ = self.socket.recvmsg(4096, 1024, socket.MSG_CMSG_CLOEXEC)
            extras = {kind: data for _, kind, data in extras}
            fds = [fd for fd, in struct.iter_unpack("i", extras.get(socket.SCM_RIGHTS, b""))]
            is_main = struct.unpack("iII", extras[socket.SCM_CREDENTIALS])[0] == self.main
            fields = dict(line.split("=", 1) for line in text.decode().splitlines() if is_main)
            self.main = int(fields.get("MAINPID", self.main))
            if "FDSTOREREMOVE" in fields:
                self.drop(fields["FDNAME"])
            for fd in fds:
                if "FDSTORE" in fields and len(self.stored) < self.capacity:
                    self.stored.append((fields["FDNAME"], fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 500)))
                os.close(fd)

    def _serve(self, pipe):
        rig.die_with_parent()
        rig.libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        while True:
            readable = select.select([self.socket, pipe], [], [])[0]
            self._receive()
            if pipe in readable:
                name, arguments = pipe.recv()
                pipe.send(getattr(self, name)(*arguments))

    def spawn(self, command, log, environment):
        self.main = os.fork()
        if self.main != 0:
            return self.main
        try:
            rig.die_with_parent()
            output = os.open(log, os.O_WRONLY | os.O_APPEND)
            os.dup2(output, 1)
            os.dup2(output, 2)
            for number, (_, fd) in enumerate(self.stored, 3):
                os.dup2(fd, number)
            if self.stored:
                environment.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS=str(len(self.stored)),
                                   LISTEN_FDNAMES=":".join(self.names()))
            os.chdir("/")
            os.execve(command[0], command, dict(os.environ, NOTIFY_SOCKET=self.path, **environment))
        finally:
            os._exit(127)

    def status(self):
        """The main process and its exit status, which is None while it runs."""
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0] != 0:
                self.statuses[ended[0]] = os.waitstatus_to_exitcode(ended[1])
        self._receive()
        return self.main, self.statuses.get(self.main)

    def names(self):
        return [name for name, _ in self.stored]

    def drop(self, suffix=""):
        for item in [item for item in self.stored if item[0].endswith(suffix)]:
            os.close(item[1])
            self.stored.remove(item)

    def memory(self, suffix):
        return sum(os.fstat(fd).st_blocks * 512 for name, fd in self.stored if name.endswith(suffix))

    def overwrite(self, suffix, offset, data):
        for name, fd in self.stored:
            if name.endswith(suffix):
                os.pwrite(fd, data, offset)


class Service:
    """Makes a member or a remote mount start through a manager. Create it before opening any file on a mount."""

    def __init__(self, node, capacity=16, announces=True):
        self.node = node
        self.environment = {"FDSTORE": str(capacity)} if announces else {}
        self.pipe, theirs = multiprocessing.Pipe()
        self.manager = os.fork()
        if self.manager == 0:
            try:
                Manager(node.log + ".notify", capacity)._serve(theirs)
            finally:
                os._exit(1)
        node.spawn = self.spawn

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            tap.note(self.node.output()[-3000:])
        self.ask("drop")
        self.node.close()
        os.kill(self.manager, signal.SIGKILL)
        os.waitpid(self.manager, 0)

    def ask(self, name, *arguments):
        self.pipe.send((name, arguments))
        return self.pipe.recv()

    def spawn(self):
        node = self.node
        with open(node.log, "ab") as log:
            node.log_from = log.tell()
        node.pid = self.ask("spawn", node.command(), node.log, self.environment)
        node.process = self

    # What rig.Daemon needs of a subprocess.Popen.
    @property
    def pid(self):
        return self.ask("status")[0]

    def poll(self):
        return self.ask("status")[1]

    def end(self, number):
        """Sends the signal and waits for the exit."""
        os.kill(self.node.pid, number)
        tap.expect_equal(self.node.reap(30), -number if number == signal.SIGKILL else 0, "the exit status")

    def restart(self, number):
        self.end(number)
        self.node.start()

    def reload(self):
        old = self.node.pid
        os.kill(old, signal.SIGUSR2)
        tap.wait_until(lambda: self.pid != old, 60, "the reload")
        self.node.pid = self.pid
        tap.wait_until(lambda: not os.path.exists("/proc/%d" % old) or self.poll(), 20, "the old process's exit")

    def wait_until_stored(self):
        tap.wait_until(lambda: sum(name.endswith("-device") for name in self.ask("names")) == len(self.node.mounts),
                       20, "the storing of the mounts")
