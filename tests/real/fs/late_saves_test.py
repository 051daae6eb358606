#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real late_saves" tier=ci seconds=600
"""A save that meets a cut, a slow link or a slow disk never damages a file: it arrives whole, or it is logged and counted."""

import concurrent.futures
import contextlib
import itertools
import os
import re
import subprocess
import tempfile
import time

from harness import calls, remote, rig, tap, waits
from harness.calls import errno_of, put, read, read_or_none
from harness.cluster import retry
from harness.delays import slow_disks
from harness.hidden import append
from harness.member import Member
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

OLD, THEIRS = b"port=80\n", b"listen=443 ssl\n"
# Each script saves the file $0, and pauses for the cut. With standard input it continues as the cut begins, and with
# descriptor $1 once other programs' reads have failed.
EARLY, LATE = "echo >&2; read x || :", "echo >&2; read x <&$1 || :"
REWRITE = "import os; os.ftruncate(1, os.write(1, b'port=8080')); os.write(2, b'\\n'); os.read(0, 1)"
THREAD = ("import os, threading; os.write(1, b'new'); os.write(2, b'\\n'); os.read($1, 1); "
          "threading.Thread(target=os.path.exists, args=['$0.in']).start()")
WAYS = {  # the script, and the value that it saves; None if the cut fails its input
    "replace": ("{ echo new; %s; } >$0" % EARLY, b"new\n"),
    "slow": ("{ echo new; %s; } >$0" % LATE, b"new\n"),
    "append": ("{ echo new; %s; } >>$0" % EARLY, OLD + b"new\n"),
    "edit": ("{ printf PO; %s; } 1<>$0" % EARLY, b"POrt=80\n"),
    "truncate": ('exec /usr/bin/python3 -ISc "%s" 1<>$0' % REWRITE, b"port=8080"),
    "thread": ('exec /usr/bin/python3 -ISc "%s" >$0' % THREAD, b"new"),
    "rename": ("{ echo new; %s; } >$0.new && mv -T $0.new $0" % EARLY, b"new\n"),
    "generate": ("{ echo head; %s; cat $0.in; } >$0" % LATE, None),
    "pipe": ("{ read x <&$1; cat $0.in; } | cat | { echo head; echo >&2; cat; } >$0", None),
}


def rotate(path):
    os.rename(path, path + ".1")
    put(path, THEIRS)


OTHERS = {  # what another machine does during the cut, and the value that it leaves
    "nothing": (lambda path: None, OLD),
    "chmod": (lambda path: os.chmod(path, 0o600), OLD),
    "overwrite": (lambda path: put(path, THEIRS), THEIRS),
    "append": (lambda path: append(path, THEIRS), OLD + THEIRS),
    "sed": (lambda path: subprocess.run(["sed", "-i", "s/80/90/", path], check=True), b"port=90\n"),
    "rotate": (rotate, THEIRS),
    "remove": (os.unlink, None),
}


def expected(way, other):
    """Returns the file's value, that of its rotated copy, and whether the log names it."""
    saved, left, rotated = WAYS[way][1], OTHERS[other][1], OLD if other == "rotate" else None
    if way == "rename":  # mv has reported the failure
        return left, rotated, False
    if way == "append" and other not in ("sed", "remove"):
        return (left, saved, False) if rotated else (left + b"new\n", None, False)
    return (saved, None, False) if saved and left == OLD else (left, rotated, True)


@contextlib.contextmanager
def machines(base):
    """Yields the network, the members, and the third machine's member and remote mount."""
    rig.need_root("for network namespaces")
    options = "publish_idle=0,publish_max=1h"  # a `timeout` would turn the retries off
    with contextlib.ExitStack() as stack:
        net = stack.enter_context(contextlib.closing(Wires(3)))
        peers = ",".join("n%d=http://%s:2380" % (n, net.address(n)) for n in (1, 2, 3))
        members = []
        for n in 1, 2, 3:
            client, peer = ("http://%s:%d" % (net.address(n), port) for port in (2379, 2380))
            member = Member("%s/n%d" % (base, n), mounts=("m",), wrap=net.wrap(n), arguments=[
                "--name=n%d" % n, "--initial-cluster", peers, "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
                mount_options=options if n == 3 else "timeout=30s")  # it outlasts the slow disks
            members.append(stack.enter_context(contextlib.closing(member)))
            member.spawn()
        for member in members:
            member.wait_ready(60)
        mount = remote.Remote(base, net.address(1) + ":2379", "remote", options)
        command = [*net.wrap(3), *mount.command()]
        mount.command = lambda: command
        yield net, members, {"member": members[2], "remote": stack.enter_context(mount)}


def cut(net):
    for n in 1, 2, 3:
        net.filter(n, [net.from_node(m) for m in ((1, 2) if n == 3 else (3,))])


def count(mount, name):
    return int(re.search(name + r": (\d+)", read(mount.mounts[0] + "/.keelfs/status").decode())[1])


@test(limit=200, needs=("ip", "nft", "nsenter"))
def a_late_save_arrives_whole_or_is_logged(base):
    with machines(base) as (net, members, mounts):
        near = members[0].mounts[0]
        cells = {"/" + "-".join(cell): cell for cell in itertools.product(mounts, WAYS, OTHERS)}
        early, late, writers = os.pipe(), os.pipe(), {}
        for name, (kind, way, _) in cells.items():
            put(near + name, OLD)
            put(near + name + ".in", b"input\n")
            writers[name] = subprocess.Popen(["bash", "-c", WAYS[way][0], mounts[kind].mounts[0] + name, str(late[0])],
                                             stdin=early[0], stderr=subprocess.PIPE, pass_fds=[late[0]])
            expect_equal(writers[name].stderr.readline(), b"\n", name)
        cut(net)
        os.close(early[1])

        def fail_to_read(mount):
            tap.wait_until(lambda: errno_of(read, mount.mounts[0] + "/unrelated") == "ETIMEDOUT", 30, "a failed read")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(fail_to_read, mounts.values()))
        os.close(late[1])
        for name, (_, way, other) in cells.items():
            # If the readers took turns, 14 of them would need 70 s, and the retries would end.
            expect_equal(writers[name].wait() != 0, way in ("rename", "generate"), "the failure of " + name)
            OTHERS[other][0](near + name)
        net.heal()
        for mount in mounts.values():
            tap.wait_until(lambda: count(mount, "waiting_saves") == 0, 70, "the end of the retries")
            retry(calls.revision, mount.mounts[0])

        def check():
            logs = {kind: re.findall("failed to save '([a-z-]*)", mount.output()) for kind, mount in mounts.items()}
            wrong = ["%s: %r" % (name, result) for name, (kind, way, other) in cells.items()
                     if (result := (read_or_none(near + name), read_or_none(near + name + ".1"), name[1:] in logs[kind]))
                     != expected(way, other)]
            expect(not wrong, "\n".join(wrong))
            for kind, mount in mounts.items():
                expect_equal(count(mount, "failed_saves"), len(logs[kind]), "the count of " + kind)
                expect("may or may not" not in mount.output(), mount.output())
        waits.eventually(check)
        expect_equal({os.stat(near + name).st_mode & 0o777 for name in cells if name.endswith("chmod")}, {0o600})


def paused(script, *arguments):
    """Runs a script up to EARLY. It continues when its standard input is closed."""
    writer = subprocess.Popen(["bash", "-c", script, *arguments], stdin=subprocess.PIPE, stderr=subprocess.PIPE)
    expect_equal(writer.stderr.readline(), b"\n", script)
    return writer


def await_saves(mounts):
    for mount in mounts:
        waits.eventually(lambda: put(mount.mounts[0] + "/probe", b"x"))
        tap.wait_until(lambda: count(mount, "waiting_saves") == 0, 70, "the end of the retries")


@test(limit=200, needs=("ip", "nft", "nsenter"))
def a_job_that_goes_on_after_a_cut_is_saved(base):
    with machines(base) as (net, members, mounts):
        near, jobs = members[0].mounts[0], {}
        for kind, mount in mounts.items():
            put(near + "/" + kind, OLD)
            put(near + "/%s.in" % kind, b"input\n")
            script = "{ echo head; %s; while cat $0.in &>/dev/null; do :; done; %s; echo tail; } >$0" % (EARLY, EARLY)
            jobs[kind] = paused(script, mount.mounts[0] + "/" + kind)
        cut(net)
        for job in jobs.values():
            os.write(job.stdin.fileno(), b"\n")
        for job in jobs.values():
            expect_equal(job.stderr.readline(), b"\n", "the pause after the failed read")
        net.heal()
        for kind, job in jobs.items():
            tap.wait_until(lambda: os.path.exists(mounts[kind].mounts[0] + "/%s.in" % kind), 60, "the end of the cut")
            job.communicate()
            expect_equal(retry(read, near + "/" + kind), b"head\ntail\n", "the output on the " + kind + " mount")


@test(limit=200, needs=("ip", "nft", "nsenter"))
def a_failed_stat_does_not_discard_a_complete_value_on_a_silent_connection(base):
    """Bash calls stat(".") whenever it searches the PATH, and ignores the failure."""
    with machines(base) as (net, members, mounts):
        near = members[0].mounts[0]
        os.mkdir(near + "/d")
        put(near + "/d/f", OLD)
        job = paused("cd $0; { echo head; %s; [ -d . ] || echo tail; } >f" % EARLY, mounts["remote"].mounts[0] + "/d")
        cut(net)
        job.communicate()
        net.heal()
        await_saves([mounts["remote"]])
        expect_equal(retry(read, near + "/d/f"), b"head\ntail\n")


@test(limit=200, needs=("ip", "nft", "nsenter"), soak="the close must come before the mount detects the outage")
def a_failed_stat_does_not_discard_a_value_that_is_closed_later(base):
    with machines(base) as (net, members, mounts):
        near = members[0].mounts[0]
        steps = {"directory": "while [ -d . ]; do :; done", "file": "while [ -e f.in ]; do :; done",
                 "search": "/bin/sleep 1; /usr/bin/env PATH=$0/bin:$PATH true"}
        jobs = []
        for name, step in steps.items():
            os.mkdir(near + "/" + name)
            for file in "f", "f.in":
                put("%s/%s/%s" % (near, name, file), OLD)
            script = "cd $0; { echo head; %s; %s; /bin/sleep 1.5; } >f" % (EARLY, step)
            jobs.append(paused(script, mounts["remote"].mounts[0] + "/" + name))
        cut(net)
        for job in jobs:
            os.write(job.stdin.fileno(), b"\n")
        for job in jobs:
            job.communicate()
        net.heal()
        await_saves([mounts["remote"]])
        expect_equal({name: retry(read, "%s/%s/f" % (near, name)) for name in steps}, dict.fromkeys(steps, b"head\n"))


@test(limit=200, needs=("ip", "nft", "nsenter"))
def a_writer_that_lingers_after_its_failed_read_is_discarded_on_a_silent_connection(base):
    with machines(base) as (net, members, mounts):
        near, mount = members[0].mounts[0], mounts["remote"]
        put(near + "/f", OLD)
        put(near + "/f.in", b"input\n")
        script = "{ echo head; %s; while cat $0.in &>/dev/null; do :; done; sleep 1.5; } >$0" % EARLY
        job = paused(script, mount.mounts[0] + "/f")
        cut(net)
        job.communicate()
        net.heal()
        await_saves([mount])
        expect_equal(retry(read, near + "/f"), OLD)
        tap.wait_until(lambda: "failed to save 'f'" in mount.output(), 20, "the line in the log")


@test(limit=200, needs=("ip", "nft", "nsenter", "strace"), soak="a commit must take less than half a second")
def the_next_command_waits_for_a_save_that_a_cut_has_delayed(base):
    """The remote mount has one endpoint, so it keeps its connection through these cuts."""
    with machines(base) as (net, members, mounts):
        copied = set()
        for seconds in 5.5, 6, 8:
            names = {kind: "/%s-%s" % (kind, seconds) for kind in mounts}
            for name in names.values():
                put(members[0].mounts[0] + name, OLD)
            scripts = {kind: paused(WAYS["replace"][0] + " && cp $0 $1", mounts[kind].mounts[0] + name, base + name)
                       for kind, name in names.items()}
            with slow_disks(members, "50ms"):  # so that a read is faster than the commit
                cut(net)
                for script in scripts.values():
                    script.stdin.close()
                time.sleep(seconds)
                net.heal()
                for kind, script in scripts.items():
                    if script.wait() == 0:
                        expect_equal(read(base + names[kind]), b"new\n", "the copy of " + names[kind])
                        copied.add(kind)
            await_saves(mounts.values())
        expect_equal(copied, set(mounts), "the mounts on which cp succeeded")


@test(limit=120, needs=("strace",))
def readers_get_the_old_value_beside_a_stalled_disk(base):
    with Member(base) as node:
        path = node.mounts[0] + "/f"
        retry(put, path, OLD)
        with slow_disks([node], "100s"):
            subprocess.run(["bash", "-c", "echo new >$0", path], check=True)
            expect_equal(retry(read, path), OLD)
            expect_equal(retry(os.stat, path).st_size, len(OLD))
            expect_equal(count(node, "waiting_saves"), 1)
        tap.wait_until(lambda: count(node, "waiting_saves") == 0, 70, "the end of the save")
        expect_equal(retry(read, path), b"new\n", "the saved value")


def values_at(path):
    return read_or_none(path), read_or_none(path + ".1")


def on_a_local_disk(base, *steps):
    path = tempfile.mkdtemp(dir=base) + "/f"
    put(path, OLD)
    for step in steps:
        step(path)
    return values_at(path)


def allowed(base, way, other, has_failed):
    """Without a cut, the two machines may come in either order."""
    def save(path):
        paused(WAYS[way][0], path).communicate()
    change = OTHERS[other][0]
    orders = [(save, change), (change, save)]
    may_fail = way == "rename" or other not in ("nothing", "chmod")
    may_come_between = other == "sed" or (way, other) == ("rename", "rotate")  # these changes take two steps
    if (has_failed and may_fail) or may_come_between:
        orders.append((change,))
    return [on_a_local_disk(base, *order) for order in orders]


def check_slow_saves(base, slowly, kinds=("member", "remote")):
    """Runs the table within slowly(net, members), beside a large save on each mount, while other programs read."""
    with machines(base) as (net, members, mounts), concurrent.futures.ThreadPoolExecutor(100) as pool:
        mounts = {kind: mounts[kind] for kind in kinds}
        near, large = members[0].mounts[0], os.urandom(8000000)
        ways = "replace", "append", "edit", "truncate", "rename"
        # The kernel locks a directory during a rename, so each cell has its own.
        cells = {"/%s/f" % "-".join(cell): cell for cell in itertools.product(mounts, ways, OTHERS)}
        for name in cells:
            os.mkdir(os.path.dirname(near + name))
            put(near + name, OLD)
        writers = {name: paused(WAYS[way][0], mounts[kind].mounts[0] + name) for name, (kind, way, _) in cells.items()}
        watched = {mounts[kind].mounts[0] + name: WAYS[way][1] for name, (kind, way, other) in cells.items()
                   if other == "nothing" and way != "rename"}
        put(base + "/large", large)
        for kind, mount in mounts.items():
            put(near + "/" + kind, OLD)
            writers[kind] = paused("{ cat $1; %s; } >$0" % EARLY, mount.mounts[0] + "/" + kind, base + "/large")
            watched[mount.mounts[0] + "/" + kind] = large

        def keep_reading(path):
            """Returns the time of the last read of the old value."""
            old_at = 0
            while (elapsed := time.monotonic() - began) < 12 and (value := read(path)) != watched[path]:
                expect(value == OLD, "%s has neither value" % path)
                old_at = elapsed
                time.sleep(0.3)
            return old_at
        with slowly(net, members):
            began = time.monotonic()
            for writer in writers.values():
                writer.stdin.close()
            changes = [pool.submit(OTHERS[other][0], near + name) for name, (_, _, other) in cells.items()]
            expect(max(pool.map(keep_reading, watched)) > 6, "no save was slow")
        for change in changes:
            change.result()
        for writer in writers.values():
            writer.wait()
        await_saves(mounts.values())
        for name, (kind, way, other) in cells.items():
            has_failed = writers[name].returncode != 0 or "failed to save '" + name[1:] in mounts[kind].output()
            values = values_at(near + name)
            expect(values in allowed(base, way, other, has_failed), "%s: %r" % (name, values))
        for kind, mount in mounts.items():
            expect(read(near + "/" + kind) == large, "the large save was lost:\n" + mount.output())


@test(limit=200, needs=("ip", "tc", "nsenter"), soak="reads must not time out")
def saves_over_a_slow_link_arrive_whole_and_fail_no_reader(base):
    """The mounts take turns, so that each has the link to itself."""
    for kind in "member", "remote":
        check_slow_saves(tempfile.mkdtemp(dir=base), lambda net, _: net.throttled(3, "5mbit"), [kind])


@test(limit=200, needs=("ip", "nsenter", "strace"), soak="reads must not time out")
def saves_to_slow_disks_arrive_whole_and_fail_no_reader(base):
    check_slow_saves(base, lambda _, members: slow_disks(members, "14s"))


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
