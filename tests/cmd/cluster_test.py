#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "cmd cluster" tier=quick seconds=300 alone
"""Three servers on loopback, as an operator starts them: the flags of a cluster,
and that each one's mount shows what was written through another's."""

from harness import rig, tap
from harness.cluster import Cluster
from harness.tap import expect, expect_equal, test


def three(base):
    return Cluster(base, options=dict.fromkeys((1, 2, 3), rig.PATIENT))


def stop(cluster):
    for node in cluster.members:
        if node.alive():
            expect_equal(node.stop(), 0, "exit status of " + node.base)
            expect_equal(rig.mounts_at(node.mounts[0]), [], "mounts left by " + node.base)


def put(path, text):
    with open(path, "w") as f:
        f.write(text)


def get(path):
    try:
        with open(path) as f:
            return f.read()
    except FileNotFoundError:
        return None


@test(limit=90)
def three_members_show_one_tree(base):
    cluster = three(base)
    cluster.start()
    roots = [node.mounts[0] for node in cluster.members]
    for i, root in enumerate(roots):
        put("%s/from-%d" % (root, i), "text %d" % i)
        for other in roots:
            # A linearizable read: what was acknowledged is there at once.
            expect_equal(get("%s/from-%d" % (other, i)), "text %d" % i, "from %d at %s" % (i, other))
    stop(cluster)


@test(limit=120)
def two_of_three_go_on_and_the_third_catches_up(base):
    cluster = three(base)
    cluster.start()
    first, second, third = cluster.members
    put(first.mounts[0] + "/before", "a")
    third.kill()

    def write_works():
        try:
            put(first.mounts[0] + "/during", "b")
            return True
        except OSError:
            return False
    tap.wait_until(write_works, 30, "a write with two members")
    expect_equal(get(second.mounts[0] + "/during"), "b")
    third.start(limit=40)
    expect_equal(get(third.mounts[0] + "/before"), "a")
    expect_equal(get(third.mounts[0] + "/during"), "b")
    stop(cluster)


@test(limit=90)
def one_of_three_is_not_ready_and_can_be_stopped(base):
    """Without a quorum there is nothing to serve: it waits, and ends when told."""
    cluster = three(base)
    alone = cluster.members[0]
    alone.spawn()
    tap.wait_until(lambda: "waiting for a leader" in alone.output(), 10, "the start")
    tap.settle(3)
    expect(not alone.is_ready(), "one of three says it is ready:\n" + alone.output())
    tap.wait_until(lambda: rig.mounts_at(alone.mounts[0]), 10, "the mount of a member that is not ready")
    expect_equal(alone.stop(), 0, "exit status")
    expect_equal(rig.mounts_at(alone.mounts[0]), [], "mounts after the stop")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
