"""A gRPC client that is logged in as one user."""

import collections
import os
import queue
import threading

os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"  # child processes only call exec

from harness import tap  # noqa: E402
from messages import Message, decode  # noqa: E402

try:
    import grpc
except ImportError:
    tap.skip_all("python3-grpcio is not installed")

PACKAGES = {"Lock": "v3lockpb", "Election": "v3electionpb", "Mount": "keelfspb"}
STREAMS = ("Watch/Watch", "Election/Observe")  # they stay open during later requests
STREAMS_MAX = 6

# may_wait: it may wait for a lock forever, so the client cancels it.
Request = collections.namedtuple("Request", "method message may_wait", defaults=[False])
Reply = collections.namedtuple("Reply", "accepted data error")  # data: the encoded responses


def _path(method):
    return "/" + method if "." in method else "/%s.%s" % (PACKAGES.get(method.split("/")[0], "etcdserverpb"), method)


class Client:
    def __init__(self, endpoint):
        self.channel = grpc.insecure_channel(endpoint, [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)])
        self.metadata = ()
        self.streams = collections.deque()
        self.received = queue.SimpleQueue()

    def log_in(self, name):
        token = self.ask("Auth/Authenticate", "AuthenticateRequest", name=name, password=name)["token"]
        self.metadata = (("token", token.decode()),)
        return self

    def ask(self, method, kind, **fields):
        """A request that must succeed; returns the decoded response."""
        reply = self.send(Request(method, Message(kind, **fields)))
        tap.expect(reply.accepted, "%s failed: %s" % (method, reply.error))
        return decode(kind.replace("Request", "Response"), reply.data[0])

    def send(self, request):
        method, data = request.method, request.message.encode()
        if method in STREAMS:
            return self._send_on_stream(request, data)
        try:
            timeout = 0.1 if request.may_wait else None
            return Reply(True, list(self.channel.unary_stream(_path(method))(data, timeout, self.metadata)), "")
        except grpc.RpcError as error:
            return Reply(False, [], "%s: %s" % (error.code().name, error.details()))

    def _send_on_stream(self, request, data):
        """Cancellations and progress requests go to the newest watch stream. The responses come from drain()."""
        watches = [outbox for method, outbox, _ in self.streams if method == "Watch/Watch"]
        if request.method == "Watch/Watch" and watches and not request.message.get("create_request"):
            watches[-1].put(data)
            return Reply(True, [], "")
        outbox = queue.SimpleQueue()
        outbox.put(data)
        if request.method != "Watch/Watch":
            outbox.put(None)
        call = self.channel.stream_stream(_path(request.method))(iter(outbox.get, None), None, self.metadata)
        threading.Thread(target=self._receive, args=(request, call), daemon=True).start()
        self.streams.append((request.method, outbox, call))
        if len(self.streams) > STREAMS_MAX:
            self._close_oldest_stream()
        return Reply(True, [], "")

    def _receive(self, request, call):
        try:
            for data in call:
                self.received.put((request, data))
        except grpc.RpcError as error:
            self.received.put((request, (error.details() or "").encode()))

    def drain(self):
        """(request, response) of everything that the streams have received since the last call."""
        return [self.received.get() for _ in range(self.received.qsize())]

    def _close_oldest_stream(self):
        _, outbox, call = self.streams.popleft()
        outbox.put(None)
        call.cancel()

    def close(self):
        while self.streams:
            self._close_oldest_stream()
        self.channel.close()
