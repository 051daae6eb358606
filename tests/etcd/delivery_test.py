#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd delivery" tier=ci seconds=600
"""Every client gets every event, whichever header it resumes from and however it uses HTTP/2's flow control."""

import contextlib
import http.client
import itertools
import json
import random
import struct

from google.protobuf import json_format
from harness import gateway, h2, rig, tap
from harness.member import standalone
from harness.tap import expect, expect_equal, test
from schema import pb

KIB, MIB = 1 << 10, 1 << 20
PUT, DELETE = 0, 1  # as types of events, and as filters
KEYS = {"key": b"w/", "range_end": b"w0"}


@contextlib.contextmanager
def member(base):
    flags = ["--experimental-watch-progress-notify-interval=100ms", "--max-request-bytes=500000"]
    with standalone(base=base, arguments=flags) as server:
        yield server


def over_grpc(server, requests, window, refill_at):
    """Yields the responses. Fills up the stream's and the connection's window once only `refill_at` bytes are left."""
    def extend(stream, size):
        link.send(h2.frame(h2.WINDOW_UPDATE, 0, stream, struct.pack(">I", size)))

    with contextlib.closing(h2.Connection(server.port, struct.pack(">HI", 4, window), 30 * tap.SLOW)) as link, \
            link.socket.makefile("rb") as frames:
        extend(0, window - 65535)
        link.send(h2.frame(h2.HEADERS, h2.END_HEADERS, 1, h2.fields(h2.WATCH))
                  + h2.frame(h2.DATA, 0, 1, b"".join(h2.message(r.SerializeToString()) for r in requests)))
        left, body = window, bytearray()
        while True:
            head = frames.read(9)
            expect(head and head[3] not in (h2.RST_STREAM, h2.GOAWAY), "the watch was ended")
            payload = frames.read(int.from_bytes(head[:3], "big"))
            if head[3] != h2.DATA:
                continue
            body += payload
            left -= len(payload)
            if left <= refill_at:
                extend(0, window - left)
                extend(1, window - left)
                left = window
            while len(body) >= (end := 5 + int.from_bytes(body[1:5], "big")):
                yield pb.WatchResponse.FromString(bytes(body[5:end]))
                del body[:end]


def over_json(server, requests):
    with contextlib.closing(http.client.HTTPConnection(server.endpoint, timeout=30 * tap.SLOW)) as link:
        link.request("POST", "/v3/watch", "".join(json_format.MessageToJson(r) for r in requests))
        for line in link.getresponse():
            yield json_format.ParseDict(json.loads(line)["result"], pb.WatchResponse())


def write(server, rng):
    """Makes random revisions, and yields the events of the watched keys."""
    def txn(operation, requests):
        return int(gateway.post(server, "kv/txn", success=[{operation: r} for r in requests])["header"]["revision"])

    live, shapes = set(), [(1, 10), (1, 10000), (100, 10), (4, 100000)]
    for _ in range(2):
        for count, size in rng.sample(shapes * 4, 16):
            keys = [b"w/%d/%d" % (size, n) for n in rng.sample(range(300), count)]
            revision = txn("request_put", [{"key": key, "value": bytes(size)} for key in keys])
            live.update(keys)
            yield from ((revision, PUT, key) for key in keys)
            if rng.random() < 0.3:
                txn("request_put", [{"key": b"unwatched"}])
        revision = txn("request_delete_range", [KEYS])  # with its previous values, this needs fragments
        yield from ((revision, DELETE, key) for key in sorted(live))
        live.clear()


def check(responses, create, history, what):
    """Reads up to a progress notification that follows the last event. Returns the number of fragments."""
    left = [e for e in history if e[0] >= create.start_revision and e[1] not in create.filters]
    fragments, previous = 0, pb.WatchResponse()
    for response in responses:
        events = [(e.kv.mod_revision, e.type, e.kv.key) for e in response.events]
        expect_equal(events, left[:len(events)], what + ": the events")
        del left[:len(events)]
        revision = response.header.revision
        expect(not previous.fragment or previous.header == response.header, what + ": the fragments' headers differ")
        expect(not left or response.fragment or revision < left[0][0],
               "%s: resuming after %d loses %s" % (what, revision, left[:1]))
        expect(not events or revision >= events[-1][0], what + ": resuming repeats events")
        fragments += response.fragment
        previous = response
        if not left and not events:
            break
    expect_equal(left, [], what + ": the missing events")
    return fragments


@test(limit=240)
def a_client_may_resume_after_any_header(base):
    rng, watches = random.Random(tap.SEED), []
    with member(base) as server:
        history = list(write(server, rng))
        for is_json, fragment, filters in itertools.product((False, True), (False, True), ([], [PUT], [DELETE])):
            start = rng.choice([1, rng.choice(history)[0], history[-1][0] + 1])
            create = pb.WatchCreateRequest(**KEYS, start_revision=start, filters=filters, fragment=fragment,
                                           prev_kv=fragment or rng.random() < 0.5, progress_notify=True)
            requests = [pb.WatchRequest(create_request=create), pb.WatchRequest(progress_request={})]
            window = rng.choice([64 * KIB, MIB, 4 * MIB])
            responses = over_json(server, requests) if is_json else over_grpc(server, requests, window, rng.randrange(window))
            expect(next(responses).created, "the watch was not created")
            watches.append((responses, create))
        history += write(server, rng)
        fragments = [check(*watch, history, "SEED=%d, watch %d" % (tap.SEED, n)) for n, watch in enumerate(watches)]
        expect(any(fragments), "no revision was fragmented")


@test(limit=240)
def a_client_may_extend_its_windows_at_once_at_half_or_when_empty(base):
    """RFC 9113, 5.2.1, leaves that moment to the receiver."""
    with member(base) as server:
        for size in [400000, 10000, 100] * 48:
            gateway.put(server, "w/key", bytes(size))
        request = pb.WatchRequest(create_request=pb.WatchCreateRequest(**KEYS, start_revision=1))
        for window in (64 * KIB, MIB - 1, MIB, 8000000, 16 * MIB):
            count = 144 if window > MIB else 24
            for refill_at in (window - 1, window // 2, 0):
                revisions = (e.kv.mod_revision for r in over_grpc(server, [request], window, refill_at) for e in r.events)
                expect_equal(list(itertools.islice(revisions, count)), list(range(2, 2 + count)),
                             "the events with a window of %d that is extended at %d" % (window, refill_at))


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
