#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "closed_ports" tier=systemd seconds=600
"""`keelfs join` and `keelfs status` name a closed port, under a real systemd. The output is a transcript.

It takes the variable of harness/packages.py."""

import functools
import time

from harness import packages, rig, tap
from harness.fleet import Fleet
from harness.tap import expect
from torture import wires
from torture.wires import Wires

WATCHDOG_S = 30


def firewall(m, rule):
    wires.run(*m.wrap, "nft", "flush ruleset; table ip f { chain in { type filter hook input priority 0; %s; }; }" % rule)


def await_line(m, command, pattern):
    began = time.monotonic()
    line = tap.wait_until(lambda: m.run("%s | grep -E '%s'" % (command, pattern), any_status=True), 30,
                          "%r from %r" % (pattern, command), pause=1)
    tap.note("after %.0f s, %s$ %s\n%s" % (time.monotonic() - began, m.name, command, line))
    tap.expect_timely(time.monotonic() - began < 15, "the port was named late")
    return line


def join_through(member, new, closed, port, action):
    other = new if closed is member else member
    address = "%s:%d" % (Wires.address(1 if closed is member else 2), port)
    rule = "iif eth tcp dport %d %s" % (port, action)
    status = "keelfs status -w json | tr { '\\n'"
    tap.note("=== %s: %s" % (closed.name, rule))
    token = member.run("keelfs token create 2>/dev/null").strip()
    firewall(closed, rule)
    since = "--since @%d" % time.time()
    new.run("(keelfs join %s %s; echo exit $?) >/root/said 2>&1 &" % (Wires.address(1), token))
    await_line(new, "cat /root/said", "connect to this machine at " + address if closed is new else
               "this machine cannot connect to {0}|{0}.*may this machine connect".format(address))
    if port == 2380:
        await_line(other, status, "(n1|this machine) cannot connect to .*" + address)
        if closed is member and action == "drop":
            time.sleep(WATCHDOG_S + 2)
        lines = await_line(other, "journalctl -u keelfs " + since, "cannot (join|connect).*" + address)
        expect(len(lines.splitlines()) == 1, "the log repeats itself")
    if port == 2380 or (port, closed) == (2381, member):
        new.say("! grep ^exit /root/said")
        firewall(closed, "accept")
    tap.wait_until(lambda: "exit 0" in new.run("cat /root/said"), 60, "the end of the join", pause=1)
    if port != 2380:
        firewall(closed, rule)
        await_line(other, status, "this machine cannot connect to .*" + address)
        firewall(closed, "accept")
    await_line(member, "keelfs status", "^OK")
    new.say("cat /root/said; ! journalctl -u keelfs | grep -i watchdog && keelfs leave")


def run_cells(port, action, base):
    rig.need_root("to boot a machine")
    member, new = Fleet(packages.system(base), "n1", "n2")
    for m in (member, new):
        m.install_program()
    member.say("keelfs init --tokens 0", "open TCP ports 2379 to 2381")
    for closed in (member, new):
        join_through(member, new, closed, port, action)
    # `leave --force` asks no server. It reads this file, which the member updates in the background.
    tap.wait_until(lambda: "," not in member.run("cat /etc/keelfs/pki/members"), 10, "a list with one member")
    member.say("script -qec 'keelfs leave --force' /dev/null", "the last member")  # only a terminal shows that


def register():
    for port in (2379, 2380, 2381):
        for action in ("drop", "reject"):
            cells = functools.partial(run_cells, port, action)
            cells.__name__ = "firewalls that %s port %d are named" % (action, port)
            tap.test(limit=300, needs=("ip", "nft", "nsenter", "unshare"), soak="boots machines")(cells)


if __name__ == "__main__":
    register()
    packages.main(__doc__)
