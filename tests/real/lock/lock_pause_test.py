#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_pause" tier=ci seconds=900
"""With default options, a job under `flock` never runs beside its successor, and survives if it has none. A lock lasts 14 s,
so each test covers several kinds of mount at once."""

import contextlib
import fcntl
import json
import os
import re
import signal
import subprocess
import sys

from harness import cluster, rig, tap
from harness.joined import machines
from harness.lock_holders import CabledMounts, Holder, ctl, is_free, take
from harness.locks import Job, freezer_parent, ip_link, own_interface, wait_for_waiter
from harness.member import Member, standalone
from harness.relay import Relay
from harness.remote import Remote, run
from harness.service import Service
from harness.tap import expect, expect_equal, test

NEEDS = ("flock",)
WAITS = "import fcntl, sys; f = open(sys.argv[1]); fcntl.flock(f, fcntl.LOCK_EX); print(flush=True); input()"


def cut_off_holders(stack, base):
    """Returns (site, holder) for a whole mount, one of a prefix, and one of stock etcd."""
    ours, etcd = CabledMounts(stack, base), CabledMounts(stack, base, "etcd")
    all_ = [(ours, ours.hold(ours.far("whole"), "a")), (ours, ours.hold(ours.far("prefix", True), "b")),
            (etcd, etcd.hold(etcd.far("plain"), "c"))]
    return (ours, etcd), all_


@test(limit=120, needs=(*NEEDS, "etcd"))
def a_holder_is_paused_before_its_successor_runs_and_then_killed(base):
    with contextlib.ExitStack() as stack:
        sites, holders = cut_off_holders(stack, base)
        hidden = CabledMounts(stack, base)
        holders.append((hidden, hidden.hold(hidden.far("compacted"), "d")))
        reader = hidden.hold(hidden.far("shared"), "e", "--shared")
        for site in (*sites, hidden):
            site.cable.cut()
        steps = []
        for site, holder in holders:
            take(site.near + holder.lock[-2:])
            holder.is_paused_by_now()
            steps.append(holder.steps())
        hidden.await_expiry()
        hidden.compact()  # no trace of the successor is left
        for site in (*sites, hidden):
            site.cable.mend()
        for (_, holder), before in zip(holders, steps):
            holder.is_killed(before)
        reader.finishes()


@test(limit=120, needs=(*NEEDS, "etcd"))
def a_holder_continues_if_nobody_has_asked_for_its_lock(base):
    with contextlib.ExitStack() as stack:
        sites, holders = cut_off_holders(stack, base)
        for site in sites:
            site.cable.cut()
        for site in sites:
            site.await_expiry()
        expect_equal([holder.state() for _, holder in holders], ["paused"] * 3)
        for site in sites:
            site.cable.mend()
        for site, holder in holders:
            holder.works()
            expect(not is_free(site.near + holder.lock[-2:]), "the lock of %s was not taken again" % holder.lock)
            holder.finishes()


@test(limit=120, needs=NEEDS)
def a_holder_outlasts_a_lost_quorum_and_a_reload_and_its_parent_sees_no_stop(base):
    with cluster.Cluster(base, options={n: rig.PATIENT for n in (1, 2, 3)}) as c:
        leader, (kept, reloaded) = c.followers()
        holders = [Holder(base, m.root + "/" + m.name) for m in (kept, reloaded)]
        leader.freeze()
        reloaded.freeze()
        holders[0].becomes("paused")
        old = kept.pid
        os.kill(old, signal.SIGUSR2)
        tap.wait_until(lambda: kept.output().count("started with its data") == 2, 60, "the reload")
        expect_equal(holders[0].state(), "paused")
        expect_equal(os.waitid(os.P_PID, holders[0].process.pid, os.WSTOPPED | os.WNOHANG), None, "what a shell would see")
        leader.thaw()
        reloaded.thaw()
        for holder in holders:
            holder.finishes()


@test(limit=120, needs=(*NEEDS, "strace"))
def a_holder_that_is_traced_or_stopped_by_others_continues_unless_they_keep_it_stopped(base):
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        far, second = site.far("far"), site.far("second")
        traced = site.hold(far, "traced", inner=("strace", "-f", "-o", "/dev/null"))
        twice = site.hold(far, "twice", inner=("flock", second.app + "/other"))
        continued, stopped = site.hold(far, "continued"), site.hold(far, "stopped")
        for holder in (continued, stopped):
            os.kill(holder.pid(), signal.SIGSTOP)
            holder.becomes("paused")
        site.cable.cut()
        site.await_expiry()
        tap.wait_until(lambda: far.output().count("paused process") == 4 and "paused process" in second.output(), 60, "the pause")
        os.kill(continued.pid(), signal.SIGCONT)  # as `keelfs lock` does for a command that it has paused
        ctl(site.server, "lease", "grant", "2")
        site.await_expiry()
        continued.becomes("paused")  # without a freezer, it is stopped again
        site.cable.mend()
        for holder in (traced, twice, continued):
            holder.finishes()
        expect_equal(stopped.state(), "paused")
        os.kill(stopped.pid(), signal.SIGCONT)
        stopped.finishes()


@test(limit=180, needs=NEEDS, soak="cuts a link at an exact moment")
def a_holder_that_gets_its_lock_during_a_pause_is_paused_too(base):
    """The link is back for long enough to grant a waiter its lock, but not to take the expired lock again."""
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        relay = stack.enter_context(contextlib.closing(Relay(site.cable.listener.getsockname()[1], 0)))
        far = site.start(Remote(site.base, relay.endpoint, "far", "timeout=60s"))
        first, predecessor = Holder(site.base, far.root + "/app/first"), Holder(site.base, site.near + "/second")
        words = [sys.executable, "-c", WAITS, far.root + "/app/second"]
        second = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        stack.callback(second.kill)
        wait_for_waiter(far.root, second.pid)
        site.cable.cut()
        predecessor.finishes()
        site.await_expiry()
        first.becomes("paused")
        relay.round_trip_s = 0.4
        site.cable.mend()
        second.stdout.readline()
        site.cable.cut()
        take(site.near + "/second")
        expect("paused process %d" % second.pid in far.output(), "the waiter runs beside its successor")
        relay.round_trip_s = 0
        site.cable.mend()
        expect_equal(second.wait(), -signal.SIGKILL)
        first.finishes()


@test(limit=120, needs=(*NEEDS, "ip"))
def a_holder_runs_on_while_the_network_is_down_on_purpose(base):
    own_interface()
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        holder = site.hold(site.far("far"), "a")
        ip_link("set", "near", "down")
        site.cable.cut()
        take(site.near + "/a")
        holder.works()
        site.cable.mend()
        holder.is_killed()


# Takes the lock, and leaves it to a daemon when a line arrives.
BEQUEATHS = 'exec 9>"$0"; flock 9; echo; read _; setsid "$@" &'
RANGE = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX, 1); print(flush=True); input()"


def started(*words):
    process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    process.stdout.readline()
    return process


@test(limit=180, needs=NEEDS)
def the_locks_of_a_stopped_member_last_as_long_as_their_holders(base):
    with cluster.Cluster(base, options={n: rig.PATIENT for n in (1, 2, 3)}).serve_clients() as c:
        other, (member, _) = c.followers()
        short, long = Holder(base, member.root + "/short"), Holder(base, member.root + "/long")
        heir = Job(base + "/heir")
        parent = started("sh", "-c", BEQUEATHS, member.root + "/inherited", *heir.words)
        ranged = started(sys.executable, "-c", RANGE, member.root + "/range")
        with started("sh", "-c", 'exec 9<"$0"; echo; read _', member.root + "/long"):  # it holds nothing
            expect_equal(member.stop(), 0)
            parent.stdin.write(b"\n")
            parent.stdin.flush()
            expect_equal(parent.wait(), 0)
            with open(other.root + "/range", "w") as file:
                fcntl.lockf(file, fcntl.LOCK_EX, 1)
            short.finishes()
            take(other.root + "/short")
            # A lease of the same length shows that theirs would have expired.
            ctl(other, "put", "/timer", "1", "--lease", ctl(other, "lease", "grant", "15").split()[1])
            tap.wait_until(lambda: not os.path.exists(other.root + "/timer"), 60, "the timer", pause=0.5)
            member.start()
            for name in ("/long", "/inherited"):
                expect(not is_free(other.root + name) and not is_free(member.root + name), name + " is free")
            long.finishes()
            take(member.root + "/long")
        heir.works()
        heir.end()
        take(other.root + "/inherited")
        ranged.kill()


@test(limit=120, needs=NEEDS)
def the_holders_of_a_stopped_mount_are_paused_if_it_is_cut_off(base):
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        early, late = site.far("early"), site.far("late", True)
        holders = [site.hold(early, "a"), site.hold(late, "b")]
        expect_equal(early.stop(), 0)
        site.cable.cut()
        holders[1].becomes("paused")
        expect_equal(late.stop(), 0)
        for holder in holders:
            take(site.near + holder.lock[-2:])
            holder.is_paused_by_now()
        steps = [holder.steps() for holder in holders]
        site.cable.mend()
        for holder, before in zip(holders, steps):
            holder.is_killed(before)


@test(limit=120, needs=NEEDS)
def locks_outlast_a_long_restart_and_a_stop_of_the_only_member(base):
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        mount = Remote(site.base, site.server.endpoint, "kept", rig.PATIENT)
        service = stack.enter_context(Service(mount))
        mount.app = site.start(mount).root + "/app"
        service.wait_until_stored()
        single = site.start(Member(rig.directory(base), mounts=("m",), mount_options=rig.PATIENT).serve_clients())
        holders = [site.hold(mount, "a"), Holder(single.base, single.mounts[0] + "/b")]
        service.end(signal.SIGTERM)
        single.stop()
        ctl(site.server, "put", "/app/timer", "1", "--lease", ctl(site.server, "lease", "grant", "15").split()[1])
        tap.wait_until(lambda: not os.path.exists(site.near + "/timer"), 60, "the timer", pause=0.5)
        expect_equal(holders[0].state(), "running")  # its calls on the mount wait
        holders[1].works()
        mount.start()
        single.start()
        expect(not is_free(site.near + "/a") and not is_free(holders[1].lock), "a lock is free")
        for holder in holders:
            holder.finishes()
            take(holder.lock)


@test(limit=120, needs=NEEDS)
def with_passwords_a_keeper_needs_no_login_until_roots_password_changes(base):
    with contextlib.ExitStack() as stack:
        members, holders = [], []
        for _ in range(2):
            member = standalone(rig.directory(base), arguments=("--bcrypt-cost", "4"))
            member.mounts = [rig.directory(member.base)]
            stack.enter_context(contextlib.closing(member)).start()
            for words in ("user add root:pw", "user grant-role root root", "auth enable"):
                ctl(member, *words.split())
            members.append(member)
            holders.append(Holder(member.base, member.mounts[0] + "/a"))
        short = Holder(members[0].base, members[0].mounts[0] + "/short")
        for member in members:
            expect_equal(member.stop(), 0)
            member.start()
        done = run("--endpoints", members[1].endpoint, "--user=root:pw", "user", "passwd", "root", "--interactive=false",
                   input="new\n")
        expect_equal(done.returncode, 0, done.stderr)
        short.finishes()
        take(short.lock)
        kept, lost = holders
        lost.becomes("ended")
        lost.is_killed()
        expect(not is_free(kept.lock), "the lock is free")
        kept.finishes()
        take(kept.lock)


@test(limit=180, needs=NEEDS)
def status_and_locks_name_a_paused_and_an_ended_holder(base):
    def problems():
        return {p["code"]: p["text"] for p in json.loads(web.attempt("status", "-w", "json").stdout)["problems"]}

    n1, n2, n3, web = machines("n1", "n2", "n3", "web")
    for m, token in zip((n2, n3), n1.init()):
        m.join(n1, token)
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    stopped = Holder(os.path.dirname(n3.root), n3.mount + "/stopped")
    holder = Holder(os.path.dirname(web.root), web.mount + "/job")
    n3.stop()
    web.stop()
    for name in ("/stopped", "/job"):  # this would time out unless a keeper has listed the holders
        expect(not is_free(n1.mount + name), name + " is free")
    stopped.finishes()
    take(n1.mount + "/stopped")
    n1.stop()
    holder.becomes("paused")
    tap.wait_until(lambda: "/job" in problems().get("lock_holder_paused", ""), 60, "the warning")
    expect("was paused" in web.attempt("locks").stderr, "keelfs locks names no paused holder")
    n1.start()
    holder.works()
    expect("lock_holder_paused" not in problems(), "the warning has stayed")
    n1.run("lease", "revoke", json.loads(n1.run("locks", "-w", "json"))["locks"][0]["lease"])
    holder.is_killed()
    tap.wait_until(lambda: "/job" in problems().get("lock_holder_ended", ""), 60, "the note")
    expect("was ended" in web.attempt("locks").stderr, "keelfs locks names no ended holder")
    if freezer_parent() is not None:
        left = Holder(os.path.dirname(n1.root), n1.mount + "/left")
        users = subprocess.Popen(["flock", "--no-fork", n1.mount + "/users", "setpriv", "--reuid=65534", "sleep", "infinity"])
        tap.wait_until(lambda: os.stat("/proc/%d" % users.pid).st_uid == 65534, 30, "the user's job")
        n2.stop()
        left.becomes("paused")
        expect("lock_holder_abandoned" not in problems(), "a holder counts as abandoned beside its mount")
        n1.stop(signal.SIGKILL)
        expect("process %d" % left.pid() in problems()["lock_holder_abandoned"], "status names no abandoned holder")
        with open(rig.keelfs(), "rb") as program:  # the user may not be able to reach its directory
            command = ["/proc/self/fd/%d" % program.fileno(), "status", "--endpoints", n1.url, "--command-timeout=1s"]
            said = subprocess.run(command, pass_fds=[program.fileno()], user=65534, capture_output=True, text=True).stdout
        named = re.findall(r"process\s+(\d+)", said)
        expect_equal(named, [str(users.pid)], "the holders that an ordinary user is told to kill, in: " + said)
        users.kill()
        users.wait()
        left.process.kill()
        os.kill(left.pid(), signal.SIGKILL)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
