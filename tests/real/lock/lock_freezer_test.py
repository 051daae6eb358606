#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real lock_freezer" tier=ci seconds=400
"""Which processes a pause reaches, who can notice it, and how it ends. A lock lasts 14 s, so each test has several jobs."""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import time

from harness import calls, cluster, handover, rig, tap
from harness.lock_holders import CabledMounts, Holder, ctl, is_free, take
from harness.locks import Job, all_well, child, freezer_parent, is_frozen, wait_for_waiter
from harness.remote import Remote
from harness.service import Service
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

NEEDS = ("flock", "setsid", "su", "timeout")
SU = ("su", "root", "-c", 'exec "$0" "$@"', "--")

# Runs its command as a worker whose parent has exited, and waits for the worker's end.
STARTS_WORKER = ("sh", "-c", 'setsid -f "$@"; until [ -e "$4.done" ]; do sleep 0.2; done', "starter")

# Takes the lock, and works like a Job after its main thread has ended. Arguments: LOCK JOB.
WITHOUT_MAIN_THREAD = """
import ctypes, fcntl, os, sys, threading, time
lock = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
fcntl.flock(lock, fcntl.LOCK_EX)
def work():
    with open(sys.argv[2] + ".pid", "w") as pid:
        print(threading.get_native_id(), file=pid)
    while not os.path.exists(sys.argv[2] + ".end"):
        with open(sys.argv[2], "a") as steps:
            print(file=steps)
        time.sleep(0.05)
    os._exit(0)
threading.Thread(target=work).start()
ctypes.CDLL(None).pthread_exit(None)
"""


@contextlib.contextmanager
def own_cgroup(name, can_freeze):
    """Yields the words that run a command in a new cgroup, and a function that lists the cgroups in that one."""
    rig.need_root("for su")
    if freezer_parent() is None:
        raise tap.Skip("no cgroup v2 tree can be written")
    path = "%s/test-%s-%s" % (freezer_parent(), name, os.urandom(4).hex())
    os.mkdir(path)
    calls.put(path + "/cgroup.max.descendants", b"max" if can_freeze else b"0")
    try:
        yield (("sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', path),
               lambda: [entry.path for entry in os.scandir(path) if entry.is_dir()])
    finally:
        for group, _, _ in os.walk(path, topdown=False):
            for thread in (calls.read_or_none(group + "/cgroup.threads") or b"").split():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(thread), signal.SIGKILL)
            with contextlib.suppress(FileNotFoundError):
                tap.wait_until(lambda group=group: not calls.read(group + "/cgroup.threads"), 20, "the end of the jobs")
                os.rmdir(group)


def has_keeper(mount):
    pid = calls.read(mount.log).split(b" keeps the locks")[0].split()[-1]
    return bool(calls.read_or_none("/proc/%d/cmdline" % int(pid)))


def has_seen_a_stop(process):
    return os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOHANG) is not None


@test(limit=180, needs=NEEDS)
def every_kind_of_job_is_paused_unnoticed_and_continues_with_or_without_a_freezer(base):
    with contextlib.ExitStack() as stack:
        freezing, groups = stack.enter_context(own_cgroup("freezing", True))
        signaling, _ = stack.enter_context(own_cgroup("signaling", False))
        site = CabledMounts(stack, base)
        far = site.far("far")
        holders, threaded = [], []
        for way, outer in (("frozen", freezing), ("stopped", signaling)):
            holders += [site.hold(far, way + "-worker", outer=outer, inner=STARTS_WORKER),
                        site.hold(far, way + "-su", outer=outer, inner=SU),
                        site.hold(far, way + "-below-su", outer=outer + SU)]
            job = Job("%s/%s-threads" % (site.base, way))
            words = [*outer, sys.executable, "-c", WITHOUT_MAIN_THREAD, "%s/%s-threads" % (far.app, way), job.path]
            threaded.append((job, subprocess.Popen(words)))
            job.works()
        impatient = site.hold(far, "impatient", outer=freezing)
        suspended = site.hold(far, "stopped-by-its-user", outer=signaling)
        os.kill(suspended.pid(), signal.SIGSTOP)  # as by Ctrl-Z
        suspended.becomes("paused")
        site.cable.cut()
        site.await_expiry()
        jobs = holders + [job for job, _ in threaded]
        for job in jobs:
            job.is_paused_by_now()
            expect_equal(is_frozen(job.pid()), "frozen" in job.path, "whether %s is frozen" % job.path)
        for process in [holder.process for holder in holders] + [threaded[0][1]]:
            expect(not has_seen_a_stop(process), "a shell would have gone on after %s" % process.args)
        ctl(site.server, "lease", "grant", "2")  # by its end, the mount has stopped searching for holders
        site.await_expiry()
        os.kill(suspended.pid(), signal.SIGCONT)
        suspended.becomes("paused")
        impatient.process.terminate()  # as `timeout` does
        expect_equal(impatient.process.wait(), -signal.SIGTERM)
        impatient.end()
        site.cable.mend()
        for holder in (*holders, suspended):
            holder.finishes()
        for job, process in threaded:
            job.works()
            job.end()
            expect_equal(process.wait(), 0)
        tap.wait_until(lambda: not groups(), 20, "the removal of the frozen cgroup")
        expect_equal(far.output().count("paused with SIGSTOP"), 1, "the warnings of the fallback")


@test(limit=180, needs=NEEDS)
def a_pause_outlasts_a_restart_and_the_next_mount_ends_what_a_dead_one_has_paused(base):
    with contextlib.ExitStack() as stack:
        outer, groups = stack.enter_context(own_cgroup("restart", True))
        signaling, _ = stack.enter_context(own_cgroup("signaling", False))
        site = CabledMounts(stack, base)
        restarted = Remote(site.base, site.cable.endpoint, "restarted", rig.PATIENT)
        service = stack.enter_context(Service(restarted))
        restarted.app = site.start(restarted).root + "/app"
        service.wait_until_stored()
        crashed = site.far("crashed")
        frozen = site.hold(restarted, "frozen", outer=outer)
        stopped = site.hold(restarted, "stopped", outer=signaling)
        left = [site.hold(crashed, "left", outer=outer), site.hold(crashed, "left-stopped", outer=signaling)]
        site.cable.cut()
        for holder in (frozen, stopped, *left):
            holder.becomes("paused")
        service.end(signal.SIGTERM)
        take(site.near + "/frozen")  # the next process cannot know this
        steps = frozen.steps()
        crashed.kill()
        for group in groups():  # any user can do this, so it must not show that keelfs is alive
            directory = os.open(group, os.O_RDONLY)
            stack.callback(os.close, directory)
            fcntl.flock(directory, fcntl.LOCK_EX)
        site.start(Remote(site.base, site.server.endpoint, "next"))
        for holder in left:
            holder.becomes("ended")
            holder.process.wait()
        for holder in (frozen, stopped):
            expect_equal([holder.state(), has_seen_a_stop(holder.process)], ["paused", False], holder.lock)
        service.spawn()
        tap.wait_until(lambda: not has_keeper(restarted), 60, "the end of the lock keeper")
        site.cable.mend()
        frozen.is_killed(steps)
        stopped.becomes("ended")
        tap.wait_until(lambda: not groups(), 20, "the removal of the frozen cgroups")


@contextlib.contextmanager
def wired_cluster(base):
    """Yields a network, and three members in it that are not started yet."""
    rig.need_root("for network namespaces")
    with contextlib.closing(Wires(3)) as net:
        group = cluster.Cluster(base, options=cluster.PATIENT, wrap={n: net.wrap(n) for n in (1, 2, 3)})
        peers = ",".join("n%d=http://%s:2380" % (n, net.address(n)) for n in (1, 2, 3))
        for n, m in enumerate(group.members, 1):
            m.serve_clients("http://%s:2379" % net.address(n))
            m.arguments += ["--initial-cluster", peers, "--listen-peer-urls=http://%s:2380" % net.address(n),
                            "--initial-advertise-peer-urls=http://%s:2380" % net.address(n)]
        yield net, group


def cut_off(net, number):
    for n in (1, 2, 3):
        net.filter(n, [net.from_node(other) for other in (1, 2, 3) if (n == number) != (other == number)])


def await_expiry(member):
    tap.wait_until(lambda: not ctl(member, "lease", "list").splitlines()[1:], 60, "the end of the leases", pause=0.5)


@test(limit=180, needs=(*NEEDS, "ip", "nft"))
def a_reload_in_a_pause_costs_a_job_its_lock_only_if_another_has_had_it(base):
    with wired_cluster(base) as (net, group), group:
        leader, (cut, _) = group.followers()
        unwanted, wanted = (Holder(base, cut.root + name) for name in ("/unwanted", "/wanted"))
        cut_off(net, group.members.index(cut) + 1)
        take(leader.root + "/wanted")
        await_expiry(leader)
        wanted.is_paused_by_now()
        steps = wanted.steps()
        for _ in range(2):
            handover.hand_over(cut)
        net.heal()
        wanted.is_killed(steps)
        unwanted.works()
        expect(not is_free(leader.root + "/unwanted"), "the lock was not taken again")
        unwanted.finishes()


@test(limit=180, needs=(*NEEDS, "ip", "nft"))
def a_job_continues_if_its_outage_ends_in_the_middle_of_a_restart(base):
    with wired_cluster(base) as (net, group):
        other, _, cut = group.members
        cut.wrap = (shutil.which(cut.wrap[0]), *cut.wrap[1:])  # a Service searches no PATH
        with contextlib.closing(group), Service(cut) as service:
            group.start()
            service.wait_until_stored()
            holder = Holder(base, cut.root + "/lock")
            cut_off(net, 3)
            take(other.root + "/elected")  # the others have a leader
            await_expiry(other)
            holder.is_paused_by_now()
            steps = holder.steps()
            service.reload()
            service.end(signal.SIGTERM)
            net.heal()
            time.sleep(5)  # the lock keeper learns of the expiry, and shows no sign of it
            expect("killed process" not in cut.output(), "the lock keeper has ended the job")
            expect_equal(holder.steps(), steps)
            cut.start()
            holder.works()
            expect(not is_free(other.root + "/lock"), "the lock was not taken again")
            holder.finishes()


@test(limit=120, needs=("flock", "unshare"))
def process_1_is_refused_a_lock_and_its_child_is_not(base):
    rig.need_root("for a pid namespace")
    script = """"$0" mount --foreground "$1" "$2" 2>"$2.log" &
        until [ -e "$2/app" ]; do sleep 0.05; done
        exec 9>>"$2/app/a"
        flock 9; echo $?; flock --shared 9; echo $?; flock "$2/app/b" true; echo $?
        until grep -q 'run the job as a child' "$2.log"; do sleep 0.05; done
        exec 9>&-; kill $!; wait"""
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        done = subprocess.run(["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", script, rig.keelfs(),
                               site.server.endpoint, rig.directory(site.base)], capture_output=True, text=True)
        expect("No locks available" in done.stderr, done.stderr)
        expect_equal([status == "0" for status in done.stdout.split()], [False, True, True])


@test(limit=120)
def waiters_of_a_mount_that_was_alone_precede_a_later_one_elsewhere(base):
    def waits(path, name):
        with open(path) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            return os.write(says, name) == 1

    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        first, second = site.far("first"), site.far("second")
        holder = site.hold(first, "a")
        order, says = os.pipe()
        pids = []
        for mount, name in ((first, b"1"), (first, b"2"), (second, b"3")):
            pids.append(child(lambda mount=mount, name=name: waits(mount.app + "/a", name)))
            wait_for_waiter(mount.root, pids[-1])
        tap.wait_until(lambda: calls.read(second.root + "/.keelfs/locks").count(b"waits") == 3, 20, "the whole queue")
        holder.finishes()
        all_well(pids)
        expect_equal(os.read(order, 3), b"123")


@test(limit=120)
def a_fenced_leaders_append_does_not_follow_its_successors(base):
    with contextlib.ExitStack() as stack:
        site = CabledMounts(stack, base)
        far = site.start(Remote(site.base, site.cable.endpoint, "far"))
        calls.put(site.near + "/log", b"")

        def lead(endpoint, script, path):
            return subprocess.Popen([rig.keelfs(), "--endpoints", endpoint, "lock", "--fence", "--ttl=%d" % (2 * tap.SLOW),
                                     "/leader", "--", "sh", "-c", script, path],
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)

        old = lead(site.cable.endpoint, 'exec 3>>"$0"; echo old >&3; echo; read _; exec 3>&-', far.root + "/app/log")
        old.stdout.readline()
        site.cable.cut()
        old.communicate(b"\n")
        expect_equal(lead(site.server.endpoint, 'echo new >>"$0"', site.near + "/log").wait(), 0)
        site.cable.mend()
        tap.wait_until(lambda: subprocess.run(["sh", "-c", 'echo last >>"$0"', far.root + "/app/log"]).returncode == 0, 60,
                       "the reconnection")
        tap.wait_until(lambda: b"last" in calls.read(site.near + "/log"), 60, "the last append")
        expect(b"old" not in calls.read(site.near + "/log").split(b"new")[1], "the old leader's append came late")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
