"""TCP relays that delay or throttle a client's connection, and count the client's round trips."""

import contextlib
import queue
import socket
import threading
import time

PREFACE_SIZE, FRAME_HEADER_SIZE = 24, 9  # of HTTP/2
DATA = 0  # the type of the frames that carry gRPC messages
PACKET_SIZE = 16384  # of a shaped link


class Relay:
    """Forwards the connections to `endpoint` to a port on loopback.

    A message from the client begins a round trip, unless the previous round trip cannot have ended yet. So requests
    that overlap count once, and the client's background requests count too. Unless `is_grpc`, all bytes are messages."""

    def __init__(self, port: int, round_trip_s: float, is_grpc: bool = True) -> None:
        self.port, self.round_trip_s, self.is_grpc = port, round_trip_s, is_grpc
        # For each connection, the client's address and the one that the server sees.
        self.clients: queue.SimpleQueue[tuple[object, object]] = queue.SimpleQueue()
        self.round_trips, self.began = 0, 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = "127.0.0.1:%d" % self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                try:
                    server = socket.create_connection(("127.0.0.1", self.port))
                except OSError:
                    client.close()  # the server is down
                    continue
                self.clients.put((client.getpeername(), server.getsockname()))
                for source, target in ((client, server), (server, client)):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    chunks: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
                    threading.Thread(target=self.receive, args=(source, chunks, source is client), daemon=True).start()
                    threading.Thread(target=self.deliver, args=(chunks, target), daemon=True).start()

    def receive(self, source: socket.socket, chunks: queue.SimpleQueue[tuple[float, bytes]], counts: bool) -> None:
        unparsed, frame_at = b"", PREFACE_SIZE
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 18):
                now = time.monotonic()
                has_message = counts and not self.is_grpc
                unparsed += data if counts and self.is_grpc else b""
                while len(unparsed) >= frame_at + FRAME_HEADER_SIZE:
                    unparsed = unparsed[frame_at:]
                    frame_at = FRAME_HEADER_SIZE + int.from_bytes(unparsed[:3], "big")
                    has_message |= unparsed[3] == DATA
                if has_message and now >= self.began + self.round_trip_s:
                    self.round_trips, self.began = self.round_trips + 1, now
                chunks.put((now + self.round_trip_s / 2, data))
        chunks.put((0, b""))

    def deliver(self, chunks: queue.SimpleQueue[tuple[float, bytes]], target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for due, data in iter(chunks.get, (0, b"")):
                time.sleep(max(due - time.monotonic(), 0))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


class ShapedRelay(Relay):
    """In each direction, a token bucket lets `burst` bytes pass at once, and then `rate` bytes a second."""

    def __init__(self, port: int, round_trip_s: float, rate: int, burst: int = 0) -> None:
        self.rate, self.burst = rate, burst
        super().__init__(port, round_trip_s)

    def deliver(self, chunks: queue.SimpleQueue[tuple[float, bytes]], target: socket.socket) -> None:
        paid_until = 0.0
        with contextlib.suppress(OSError):
            for due, data in iter(chunks.get, (0, b"")):
                for at in range(0, len(data), PACKET_SIZE):
                    packet = data[at:at + PACKET_SIZE]
                    paid_until = max(paid_until, due - self.burst / self.rate) + len(packet) / self.rate
                    time.sleep(max(max(due, paid_until) - time.monotonic(), 0))
                    target.sendall(packet)
            target.shutdown(socket.SHUT_WR)
