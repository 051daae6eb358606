"""A relay that cuts its connections before a chosen request."""

import contextlib
import socket
import threading

from harness import tap

HEADERS = 1  # the HTTP/2 frame that begins a request


class CuttingRelay:
    """Passes HTTP/2 connections on, until it has passed `allowed` more requests."""

    def __init__(self, target):
        self.target = target
        self.allowed = None
        self.is_cut = False
        self.sockets = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            while self.is_cut:
                tap.settle(0.005)
            far = socket.create_connection(("127.0.0.1", self.target))
            self.sockets += [near, far]
            for s in near, far:
                s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.pass_requests, args=(near, far), daemon=True).start()
            threading.Thread(target=self.pass_responses, args=(far, near), daemon=True).start()

    def pass_requests(self, near, far):
        with contextlib.suppress(OSError), near.makefile("rb") as frames:
            far.sendall(frames.read(24))  # the preface
            while len(head := frames.read(9)) == 9:
                if head[3] == HEADERS and self.allowed is not None:
                    if self.allowed == 0:
                        return self.cut()
                    self.allowed -= 1
                far.sendall(head + frames.read(int.from_bytes(head[:3], "big")))

    @staticmethod
    def pass_responses(far, near):
        with contextlib.suppress(OSError):
            while data := far.recv(65536):
                near.sendall(data)

    def cut(self):
        self.allowed, self.is_cut = None, True
        sockets, self.sockets = self.sockets, []
        for s in sockets:
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)
