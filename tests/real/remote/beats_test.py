#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real beats" tier=ci seconds=180
"""A member sends its status to idle remote mounts, which then need not poll."""

import contextlib
import re
import resource

from harness import calls, cluster, h2, metrics, rig, tap
from harness.member import standalone
from harness.ports import free_ports
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

BEATS, EACH_SECOND = "/keelfspb.Mount/Beats", b"\x08\x01"


def messages(url, direction, *methods):
    """Counts the gRPC messages of these methods that the member has "sent" or "received"."""
    pattern = r'grpc_server_msg_%s_total\{.*grpc_method="(%s)"' % (direction, "|".join(methods))
    return sum(number for series, number in metrics.samples(url).items() if re.match(pattern, series))


def open_stream(connection, request):
    stream, connection.next = connection.next, connection.next + 2
    connection.send(h2.call(stream, BEATS, request))
    return stream


def next_beat(connection, stream):
    """Returns None if the stream ends instead."""
    while True:
        kind, flags, where, payload = connection.read()
        if where == stream and kind == h2.DATA:
            return payload[5:]
        if where == stream and (kind == h2.RST_STREAM or flags & h2.END_STREAM):
            return None


@test(limit=60)
def a_connection_gets_one_stream_and_only_changes_have_content(base):
    with standalone(base) as server:
        with contextlib.closing(h2.Connection(server.port)) as c:
            for request in b"", b"\x08\x3d", b"\x08", b"\x0a\x01x", b"\x08" + b"\xff" * 9 + b"\x01":
                expect_equal(next_beat(c, open_stream(c, request)), None, request)
            first = open_stream(c, EACH_SECOND)
            expect(next_beat(c, first), "the first beat is a whole status")
            expect_equal(next_beat(c, open_stream(c, EACH_SECOND)), None, "a second stream")
            tap.wait_until(lambda: next_beat(c, first) == b"", 30, "an empty beat")
            c.send(h2.frame(h2.RST_STREAM, 0, first, bytes(4)))
            expect(next_beat(c, open_stream(c, EACH_SECOND)), "a stream after the first has ended")
            expect_equal(server.stop(), 0, "the stop beside an open stream")


@test(limit=120)
def a_member_asks_for_slack_only_beyond_a_thousand_mounts(base):
    slack_100_ms = b"\xa8\x47\x64"  # field 1141
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    if resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 4096:
        raise tap.Skip("needs 4,096 open files")
    with contextlib.closing(standalone(base)) as server, contextlib.ExitStack() as stack:
        def status_beside(count):
            others = [stack.enter_context(contextlib.closing(h2.Connection(server.port))) for _ in range(count)]
            return [next_beat(*pair) for pair in [(c, open_stream(c, EACH_SECOND)) for c in others]][-1]

        server.start()
        expect(slack_100_ms not in status_beside(1000), "1,000 mounts have slack")
        expect(slack_100_ms in status_beside(200), "1,200 mounts have none")


@test(limit=60)
def beats_take_no_stream_that_a_request_needs(base):
    with standalone(base, arguments=["--max-concurrent-streams=2"]) as server:
        with Remote(base, server.endpoint + ",127.0.0.1:%d" % free_ports(1)[0]) as mount:
            with open(mount.root + "/file", "w") as f:
                f.write("x")


@test(limit=120)
def an_idle_mount_sends_no_request_and_still_learns_of_a_new_member(base):
    with cluster.Cluster(base, 0) as g:
        url = g.first().url
        with contextlib.closing(Remote(base, url + ",127.0.0.1:%d" % free_ports(1)[0])) as mount:
            mount.start()

            def is_quiet_for_two_beats():
                polls, beats = messages(url, "received", "Status", "MemberList"), messages(url, "sent", "Beats")
                tap.wait_until(lambda: messages(url, "sent", "Beats") >= beats + 2, 30, "beats", pause=0.2)
                return messages(url, "received", "Status", "MemberList") == polls

            tap.wait_until(is_quiet_for_two_beats, 60, "a time without polls")
            g.grow("n2", learner=True)
            tap.wait_until(lambda: re.search(rb"\bn2\b", calls.read(mount.root + "/.keelfs/members")), 30, "n2")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
