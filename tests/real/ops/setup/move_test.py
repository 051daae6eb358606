#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real move" tier=ci seconds=600
"""Machines that change: new addresses, copies, abandoned joins and wrong clocks (docs/operations/CLUSTER.md)."""

import os
import shutil
import signal
import subprocess

from harness import joined, release, rig, tap
from harness.clones import COPY, copy_of, edit_settings, expect_no_start
from harness.joined import form, machines
from harness.ports import own_network
from harness.tap import expect, expect_equal, test

SLOW = "it waits for several members to join"


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def place(m, host, port=None):
    """Tells the test where the machine is."""
    m.port = port or m.port
    m.address, m.url = "%s:%d" % (host, m.port + 2), "https://%s:%d" % (host, m.port)


def move(m, host, *flags, port=None):
    place(m, host, port)
    return m.run("move", "--address", host, "--port", str(m.port), *flags)


def expect_recorded(*members):
    """Every member lists these addresses, and has them in its files."""
    wanted = sorted((m.name, "%s:%d" % (m.url.rsplit(":", 1)[0], m.port + 1), m.url) for m in members)
    for m in members:
        tap.wait_until(lambda: sorted(tuple(line.split(", ")[2:5]) for line in m.attempt("member", "list").stdout.splitlines())
                       == wanted, 60, "the new URLs on " + m.name, pause=0.1)
        tap.wait_until(lambda: sorted(m.read(m.pki + "/members").split(",")) == sorted(o.address for o in members), 60,
                       "the list of members on " + m.name, pause=0.1)


def reads(m, name, text):
    try:
        return m.read("cluster/" + name) == text
    except OSError:
        return False


@test(limit=120)
def all_members_move_at_once_and_the_mount_follows(_):
    n1, n2, web, early, n3 = machines("n1", "n2", "web", "early", "n3")
    form(n1, n2)
    for m in (web, early):
        m.join(n1, n1.token("--mount-only"), "--mount-only")
    contains(web.run("move", status=128), "--member")
    contains(n1.run("move", "--address", "0.0.0.0", status=128), "is not valid")
    contains(n1.run("move", "--port", str(n2.port), status=1), "Address already in use")
    n1.stop()
    n2.stop()
    contains(move(n1, "127.0.0.2"), "keelfs move --member " + n1.address)
    n1.launch()
    tap.wait_until(lambda: "waiting for a leader" in n1.log().split("stopped")[-1], 60, "n1's start", pause=0.1)
    contains(early.run("move", "--member", n1.address), "once there is a quorum")
    contains(n2.run("move", "--member", n3.address, status=1), "no member of this cluster responds")
    move(n2, "127.0.0.3", "--member", n1.address, port=joined.three_ports())
    n2.start()
    expect_recorded(n1, n2)
    n2.write("cluster/a", "1")
    web.run("move", "--member", n2.address)
    for m in (web, early):
        tap.wait_until(lambda: reads(m, "a", "1"), 60, m.name + " reaching the cluster", pause=0.1)
    contains(n2.attempt("token", "create").stderr, "keelfs join " + n2.address)


@test(limit=240, soak=SLOW)
def five_members_find_each_other_through_one_and_can_swap_addresses(_):
    members = machines("n1", "n2", "n3", "n4", "n5")
    form(*members)
    for m in members:
        m.stop()
    n1, n2, n3 = members[:3]
    move(n1, "127.0.0.2")
    n1.launch()
    tap.wait_until(lambda: "keelfs move --member" in n1.log(), 60, "advice in the log", pause=0.1)
    for m in members[1:]:
        move(m, "127.0.0.2", "--member", n1.address)
        m.launch()
    expect_recorded(*members)
    for m in (n1, n2, n3):
        m.stop()
    for m, port in ((n1, n2.port), (n2, n3.port), (n3, n1.port)):
        move(m, "127.0.0.2", port=port)
    for m in (n1, n2, n3):
        m.launch()
    expect_recorded(*members)
    expect_equal(len(n1.run("machine", "list").splitlines()), 5, "machines")


@test(limit=120)
def a_running_member_replaces_its_placeholder(_):
    """When members swap addresses, one with an outdated list can write the placeholder late."""
    n1, = machines("n1")
    form(n1)
    member = n1.run("member", "list").split(",")[0]
    for _ in range(2):  # the check at startup can account for one
        n1.run("member", "update", member, "--peer-urls", "https://moved-%s.invalid:2380" % member)
        expect_recorded(n1)


@test(limit=240, soak=SLOW)
def a_member_that_missed_a_move_makes_a_quorum_with_the_moved_one(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    form(n1, n2, n3)
    n3.stop()
    n1.stop()
    move(n1, "127.0.0.2")
    n1.launch()
    tap.wait_until(lambda: "127.0.0.2:%d" % (n1.port + 1) in n1.attempt("member", "list").stdout, 60, "the new URL", pause=0.1)
    n2.stop()
    n3.launch()
    tap.wait_until(lambda: n3.attempt("put", "/a", "1").returncode == 0, 60, "a write on n3", pause=0.1)


@test(limit=120, needs=["nft"])
def a_copy_cannot_remove_an_original_that_only_raft_reaches(_):
    if os.readlink("/proc/self/ns/net") == FIRST_NETWORK:
        raise tap.Skip("no network namespace can be made here")
    n1, n2 = machines("n1", "n2")
    form(n1, n2)
    subprocess.run(["nft", "add table inet t; add chain inet t c { type filter hook input priority 0; }; "
                    "add rule inet t c tcp dport %d drop" % (n2.port + 2)], check=True)
    try:
        status, fields = n1.ask("leave", n2, id=n2.id(), site="of a copy")
    finally:
        subprocess.run(["nft", "delete table inet t"], check=True)
    contains("%d %r" % (status, fields), "may still be running")
    expect_recorded(n1, n2)


@test(limit=120)
def a_copy_of_a_member_does_not_act_as_the_original(_):
    n1, n2 = machines("n1", "n2")
    form(n1, n2)
    copy = copy_of(n2, "copy")
    token = n1.token()
    for words in (["leave"], ["move", "--address", "127.0.0.2"], ["init"], ["join", n1.address, token]):
        contains(copy.run(*words, status=1), COPY)
    expect_no_start(copy)
    edit_settings(copy, "127.0.0.1", "127.0.0.2")
    expect_no_start(copy)
    expect_recorded(n1, n2)
    copy.run("leave", "--force")
    copy.set_up("join", n1.address, token)
    expect_equal(len(n1.run("member", "list").splitlines()), 3, "members")
    n2.write("cluster/a", "1")


@test(limit=240, soak=SLOW)
def a_copy_replaces_an_original_that_is_off_and_then_is_the_original(_):
    n1, n2, n3 = machines("n1", "n2", "n3")
    form(n1, n2, n3)
    n3.stop()
    copy = copy_of(n3, "copy")
    copy.name = "n3"
    move(copy, "127.0.0.2")
    copy.start()
    expect_recorded(n1, n2, copy)
    contains(n3.run("leave", status=1), COPY)
    expect_no_start(n3)
    copy.write("cluster/a", "1")
    expect_recorded(n1, n2, copy)


@test(limit=120)
def a_copy_of_a_mount_only_machine_is_refused_only_while_the_original_runs(_):
    n1, web = machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    copy = copy_of(web, "copy")
    contains(copy.run("leave", status=1), COPY)
    expect_no_start(copy)
    web.write("cluster/a", "1")
    if tap.LONG:  # it waits until the original counts as stopped
        web.stop(signal.SIGKILL)
        copy.start()  # to the cluster, this looks like a reboot
        expect_equal(copy.read("cluster/a"), "1")
        copy.run("leave")


@test(limit=120)
def an_abandoned_join_blocks_no_later_one(_):
    n1, gone, n2 = machines("n1", "gone", "n2")
    tokens = n1.init("--tokens", "3")
    gone.set_up("join", n1.address, tokens[0])
    n2.set_up("join", n1.address, tokens[1], "--timeout", "%ds" % (10 * tap.SLOW))
    shutil.rmtree(n2.root + "/etc")  # the machine is installed again
    n2.join(n1, tokens[2])
    expect_equal(sorted(line.split(", ")[1] for line in n1.run("machine", "list").splitlines()), ["gone", "n1", "n2"])
    if tap.LONG:  # it waits for the first machine to start
        again, twin = machines("gone", "n2")
        again.join(n1, n1.token())
        contains(twin.set_up("join", n1.address, n1.token(), status=1), "another member has the name")
        expect_recorded(n1, n2, again)


@test(limit=120)
def a_new_member_waits_for_the_others_at_its_first_start(_):
    n1, n2 = machines("n1", "n2")
    token = n1.init()[0]
    n2.set_up("join", n1.address, token)
    n1.stop()
    n2.launch()
    tap.wait_until(lambda: "no member of the cluster responds" in n2.log(), 60, "the first attempt failing", pause=0.1)
    n1.start()
    n2.wait_until_ready()


@test(limit=600, needs=["faketime", "openssl"], soak=release.IN_SOAK)
def a_cluster_from_a_wrong_clock_can_be_administered(_):
    for when in ("tomorrow", "1970-01-02"):
        n1, n2 = machines("n1", "n2")
        # The CAs of that release have the clock's dates.
        subprocess.run(["faketime", when, release.build("0.3.0"), "init", "--name", "n1", "--address", "127.0.0.1", "--port",
                        str(n1.port)], env=n1.environment, check=True, capture_output=True)
        n1.set_up("init")
        n1.start()
        n2.join(n1, n1.token())
        n1.run("ca", "rotate")
        start, end = subprocess.check_output(["openssl", "x509", "-noout", "-dates", "-in", n1.pki + "/ca.crt"],
                                             text=True).splitlines()
        expect(" 1970 " in start and int(end.split()[-2]) >= 2100, "the new CA depends on the clock: " + start + end)


if __name__ == "__main__":
    FIRST_NETWORK = os.readlink("/proc/self/ns/net")
    own_network()
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
