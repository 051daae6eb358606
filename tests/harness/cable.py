"""A TCP relay to a port on loopback, which a test can cut and mend."""

import contextlib
import socket
import threading


class Cable:
    """While it is cut, it accepts connections but passes nothing. Mending it ends the connections that it has held up."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.is_cut = False
        self.sockets: list[socket.socket] = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self) -> None:
        self.is_cut = True

    def mend(self) -> None:
        held, self.sockets = self.sockets, []
        _shut_down(*held)
        self.is_cut = False

    def _accept(self) -> None:
        while True:
            near, _ = self.listener.accept()
            try:
                far = socket.create_connection(("127.0.0.1", self.port))
            except OSError:
                near.close()
                continue
            self.sockets += [near, far]
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self._pump, args=ends, daemon=True).start()

    def _pump(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(1 << 16)) and not self.is_cut:
                target.sendall(data)
            while data:
                data = source.recv(1 << 16)
        _shut_down(source, target)


def _shut_down(*sockets: socket.socket) -> None:
    for one in sockets:
        with contextlib.suppress(OSError):
            one.shutdown(socket.SHUT_RDWR)
