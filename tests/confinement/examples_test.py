#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "real confinement examples" tier=ci seconds=600 disk
"""What the generator does not reach: an honest mount that meets the limits."""

import contextlib
import fcntl
import os

import layout
from deployment import Deployment
from harness import calls, remote, rig, tap
from harness.tap import expect_equal, test
from messages import Message
from rpc import Client, Request

OWN, FOREIGN = layout.PREFIX + b"f", b"/teams/b/conf"


@contextlib.contextmanager
def deployed(base, binaries):
    with contextlib.closing(Deployment(base, len(binaries))) as site:
        for member, binary in zip(site.members, binaries):
            member.binary = binary
        site.start()
        yield site


def log_in(site, member, name):
    client = Client(site.endpoints[member])
    tap.wait_until(lambda: calls.revision(site.members[member].root) >= calls.revision(site.members[0].root), 20, "the member")
    return contextlib.closing(client.log_in(name))


def put(client, key, value=b"", **more):
    return client.send(Request("KV/Put", Message("PutRequest", key=key, value=value, **more))).accepted


def lock(client, number, lease, text=b"all\nmember 1\n"):
    return put(client, layout.lock_key(number, lease), text + b"name " + OWN, lease=lease)


# At least one of the two new members is a follower, which would otherwise leave its refusals to the log.
@test(limit=300)
def a_read_only_mount_locks_more_files_than_its_burst_allows(base):
    """Each non-blocking lock succeeds, and excludes another mount."""
    names = [b"many/%d" % n for n in range(800)]
    with deployed(base, [None]) as site, contextlib.ExitStack() as stack:
        for first in range(0, len(names), 100):
            site.transact([Message("RequestOp", request_put=Message("PutRequest", key=layout.PREFIX + name))
                           for name in names[first:first + 100]])
        mount = remote.Remote(base, site.endpoints[0], "reader", "prefix=/teams/a/," + rig.PATIENT, ["--user", "reader:reader"])
        stack.callback(mount.close)
        mount.start()
        for name in names:
            fcntl.flock(stack.enter_context(open(os.fsencode(mount.root) + b"/" + name)), fcntl.LOCK_EX | fcntl.LOCK_NB)
        for name in (names[0], names[-1]):
            with open(site.mounts[0] + layout.PREFIX + name) as f:
                expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN", "a second lock")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
