"""An sshfs mount with default options, over loopback to an SFTP server of its own.

The two programs share one TCP connection without ssh in between. That needs no
sshd, keys or rights, and spares sshfs the encryption."""

import os
import shutil
import socket
import subprocess
import time

from sides import rig

from harness.relay import Relay  # type: ignore[import]

SERVER = "/usr/lib/openssh/sftp-server"
MISSING = "sshfs was not measured: install the packages sshfs and openssh-sftp-server."


def is_installed() -> bool:
    return shutil.which("sshfs") is not None and os.access(SERVER, os.X_OK)


def connection(round_trip_s: float) -> tuple[socket.socket, socket.socket, Relay | None]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        relay = Relay(listener.getsockname()[1], round_trip_s, is_grpc=False) if round_trip_s else None
        client = socket.create_connection((relay.listener if relay else listener).getsockname())
        server, address = listener.accept()
    if (relay.clients.get(timeout=20) if relay else (address, address)) != (client.getsockname(), address):
        raise RuntimeError("another program connected to the SFTP server's port; retry")
    for end in (client, server):
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return client, server, relay


class Mount:
    """`path` shows the directory `source`. With a round-trip time, the connection passes through `relay`."""

    def __init__(self, base: str, round_trip_s: float = 0) -> None:
        self.path, self.source = base + "/mount", base + "/source"
        os.makedirs(self.path)
        os.makedirs(self.source)
        self.processes = []
        client, server, self.relay = connection(round_trip_s)
        for end, command in zip((client, server), (["sshfs", "-o", "passive", ":" + self.source, self.path], [SERVER])):
            with end:
                self.processes.append(subprocess.Popen(command, stdin=end.fileno(), stdout=end.fileno(),
                                                       preexec_fn=rig.die_with_parent))
        deadline = time.monotonic() + 20
        while not rig.mounts_at(self.path):
            if time.monotonic() > deadline or self.processes[0].poll() is not None:
                self.close()
                raise RuntimeError("sshfs did not mount " + self.path)
            time.sleep(0.01)

    def close(self) -> None:
        rig.unmount(self.path)
        for process in self.processes:
            process.kill()
            process.wait()
        if self.relay:
            self.relay.close()
