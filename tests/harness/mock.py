"""A mock member that responds to any method with the bytes that a test chooses."""

import socket
import threading
from concurrent import futures

import grpc

# This replaces preexec_fn, which needs fork(). Debian 13's gRPC blocks that call while a server runs.
AS_CHILD = ["setpriv", "--pdeathsig", "KILL"]


def number(value):
    out = b""
    while value >= 128:
        out += bytes([value % 128 + 128])
        value //= 128
    return out + bytes([value])


def message(*fields):
    """Encodes a protobuf message from (number, value) pairs. A value is a string, a number or a message."""
    out = b""
    for at, value in fields:
        if isinstance(value, (int, bool)):
            out += number(at << 3) + number(value)
        else:
            data = value.encode() if isinstance(value, str) else value
            out += number(at << 3 | 2) + number(len(data)) + data
    return out


def header(revision, member=1):
    return message((1, 7), (2, member), (3, revision), (4, 2))


def carry(one, other):
    try:
        while True:
            data = one.recv(65536)
            if not data:
                break
            other.sendall(data)
    except OSError:
        pass
    try:
        other.shutdown(socket.SHUT_WR)
    except OSError:
        pass


class Mock(grpc.GenericRpcHandler):
    """`answers` maps a method such as "Range" to bytes, or to a function of the requests and the context that yields
    messages. Other methods get an empty response. `page` provides the text of /metrics, on the same port."""

    def __init__(self, answers=None, page=None):
        self.answers = answers or {}
        self.asked = []  # (method, request)
        self.server = grpc.server(futures.ThreadPoolExecutor(16), handlers=(self,))
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.endpoint = "127.0.0.1:%d" % port
        self.server.start()
        if page is not None:
            self.door = socket.create_server(("127.0.0.1", 0))
            self.endpoint = "127.0.0.1:%d" % self.door.getsockname()[1]
            threading.Thread(target=self.let_in, args=(port, page), daemon=True).start()

    def let_in(self, port, page):
        """Serves HTTP pages here, and passes gRPC calls on to the server."""
        while True:
            client, _ = self.door.accept()
            if client.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL) == b"GET ":
                client.recv(4096)
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n" + page().encode())
                client.close()
                continue
            server = socket.create_connection(("127.0.0.1", port))
            for one, other in ((client, server), (server, client)):
                threading.Thread(target=carry, args=(one, other), daemon=True).start()

    def service(self, handler_call_details):
        name = handler_call_details.method.rsplit("/", 1)[1]

        def listen(requests):
            for request in requests:
                self.asked.append((name, request))
                yield request

        def run(requests, context):
            answer = self.answers.get(name, b"")
            if callable(answer):
                yield from answer(listen(requests), context)
            else:
                for _ in listen(requests):
                    yield answer
        return grpc.stream_stream_rpc_method_handler(run)

    def requests(self, name):
        return [request for method, request in self.asked if method == name]

    def close(self):
        self.server.stop(0)
