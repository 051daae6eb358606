#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real disk_faults" tier=quick seconds=900 disk
"""Administration on a disk that fails at any step: nothing is lost, and a second attempt succeeds.

--points 1000 visits every step in every mode. crashpoint_test.py covers writes, snapshots and member changes."""

import contextlib
import glob
import os
import re
import shutil
import signal

from harness import calls, cluster, disk_faults, rig, served, tap
from harness.joined import machines
from harness.stock_etcd import Etcd, successor_of, sums, versions
from harness.tap import expect, expect_equal, test

KEY = re.compile(r"keelfs-recovery-\w+")
VALUE = "precious-value"
RESTARTS = "it restarts a member for each fault"
FAST = ["--heartbeat-interval=20", "--election-timeout=200"]


# --- setting up a machine ---

@contextlib.contextmanager
def running(machine):
    try:
        machine.start()
        yield
    finally:
        machine.stop(signal.SIGKILL)


def empty(machine):
    shutil.rmtree(machine.root)
    os.mkdir(machine.root)


def set_up_despite(faults, machine, *words):
    """Repeats a command that fails, and follows its advice. Returns all that it has printed."""
    words = (*words, "--name", machine.name, "--port", str(machine.port))
    machine.environment.update(faults.environment)
    with faults.below(machine.root):
        done = machine.attempt(*words)
    expect(done.returncode in (0, 1, -signal.SIGKILL), "status %d: %s" % (done.returncode, done.stderr))
    output = done.stdout
    if done.returncode != 0:
        done = machine.attempt(*words)
        if "just start the service" in done.stderr:
            return output
        if in_the_way := re.search(r"'([^']+)'.* move (the|that) directory away", done.stderr):
            shutil.rmtree(in_the_way[1])
            done = machine.attempt(*words)
        expect_equal(done.returncode, 0, "the status of the next attempt (%s)" % done.stderr)
        output += done.stdout
    machine.note_command(output)
    return output


def expect_recovery_key(machine, output):
    expect(KEY.search(output), "no recovery key was shown")
    machine.run("recovery-key", "check", "-", input=KEY.findall(output)[-1])


@test(limit=900)
def init_shows_a_valid_recovery_key(_):
    faults, (n1,) = disk_faults.Faults(), machines("n1")

    def body():
        empty(n1)
        output = set_up_despite(faults, n1, "init", "--address=127.0.0.1", "--tokens=0")
        with running(n1):
            expect_recovery_key(n1, output)
    faults.explore(body, OPTIONS, always=[("EIO", 2)])


def explore_restore(base, clear, always=()):
    faults, (n1,) = disk_faults.Faults(), machines("n1")
    first = n1.set_up("init", "--address=127.0.0.1")
    with running(n1):
        n1.write("cluster/a", VALUE)
        n1.run("snapshot", "save", base + "/saved")

    def body():
        clear(n1)
        output = set_up_despite(faults, n1, "restore", base + "/saved", "--address=127.0.0.1", "--tokens=0")
        with running(n1):
            expect_equal(n1.read("cluster/a"), VALUE)
            expect_recovery_key(n1, first + output)
    faults.explore(body, OPTIONS, always)


@test(limit=900)
def restore_on_a_new_machine(base):
    explore_restore(base, empty, always=[("ENOSPC", 20)])


@test(limit=900, soak=RESTARTS)
def restore_into_the_emptied_directory_of_a_member(base):
    def clear(machine):
        shutil.rmtree(machine.root + "/var/lib/keelfs")
        os.mkdir(machine.root + "/var/lib/keelfs", 0o700)
    explore_restore(base, clear)


@test(limit=900, soak=RESTARTS)
def join_does_not_waste_its_token(_):
    faults, (n1, web) = disk_faults.Faults(), machines("n1", "web")
    n1.set_up("init", "--address=127.0.0.1")

    def body():
        empty(web)
        set_up_despite(faults, web, "join", n1.address, n1.token("--mount-only"), "--mount-only")
        with running(web):
            expect_equal(web.read("cluster/a"), VALUE)
        n1.run("machine", "remove", "web")
    with running(n1):
        n1.write("cluster/a", VALUE)
        faults.explore(body, OPTIONS)


@test(limit=1800, soak=RESTARTS)
def ca_rotation_locks_nobody_out(_):
    faults, (n1,) = disk_faults.Faults(), machines("n1")
    output = n1.set_up("init", "--address=127.0.0.1")
    n1.environment.update(faults.environment)

    def body():
        with running(n1):
            old, logged = n1.read(n1.pki + "/ca.crt"), len(n1.log())
            with faults.below(n1.pki):
                done = n1.attempt("ca", "rotate", "--timeout=2s")
            if done.returncode == 0:
                tap.wait_until(lambda: "closing the existing TLS" in n1.log()[logged:], 5, "the end of old connections")
        with running(n1):
            if done.returncode != 0:
                n1.run("ca", "rotate")
            expect(old not in n1.read(n1.pki + "/ca.crt"), "the old CA is still trusted")
            n1.run("put", "a", VALUE)
            expect_recovery_key(n1, output)
    faults.explore(body, OPTIONS)


# --- a member's data directory ---

def attempt(member, *words):
    return served.keelfs("--endpoints", member.url, "--command-timeout=%ds" % (10 * tap.SLOW), *words)


def run(member, *words):
    status, output, errors = attempt(member, *words)
    expect(status == 0, "%s: %s%s" % (" ".join(words), errors, member.output()[-1000:]))
    return output.strip()


def value(member, key="a"):
    return run(member, "get", key, "--print-value-only")


def restart(member):
    status = member.process.poll()
    member.kill()
    expect(status in (None, 1, -signal.SIGKILL), "status %s:\n%s" % (status, member.output()[-1000:]))
    member.start()


def start_despite(faults, member, is_done):
    """Lets a start run into the fault, and then starts the member again."""
    member.wrap = faults.wrap
    with faults.below(member.data):
        member.spawn()
        tap.wait_until(lambda: not member.alive() or is_done() or (faults.mode == "ENOSPC" and faults.has_failed()),
                       40, "the end of the start")
    restart(member)


@test(limit=900, soak=RESTARTS)
def erasure_and_defragmentation_keep_the_current_values(base):
    faults, (m,) = disk_faults.Faults(), cluster.members_of(base, 1)
    m.wrap = faults.wrap

    def body():
        new = os.urandom(8).hex()
        run(m, "put", "a", "SECRET")
        run(m, "put", "a", new)
        with faults.below(m.data):
            is_erased = attempt(m, "erase-history", "--yes", "--dial-timeout=%gs" % tap.SLOW)[0] == 0
        is_written = m.alive() and attempt(m, "put", "b", new)[0] == 0
        restart(m)
        expect_equal(value(m), new)
        expect(not is_written or value(m, "b") == new, "the write after the fault is lost")
        run(m, "alarm", "disarm")
        if not is_erased:
            run(m, "erase-history", "--yes")
        for path in filter(os.path.isfile, glob.glob(m.data + "/**", recursive=True)):
            with contextlib.suppress(FileNotFoundError):
                expect(b"SECRET" not in calls.read(path), path + " has the erased value")
    with cluster.running([m]):
        faults.explore(body, OPTIONS)


@test(limit=900, soak=RESTARTS)
def a_failed_backup_displaces_no_good_one(base):
    folder = base + "/backups"
    faults, (m,) = disk_faults.Faults(), cluster.members_of(base, 1, [
        "--backup-dir", folder, "--backup-interval=1s", "--backup-keep=1"])
    m.wrap = faults.wrap

    def body():
        with faults.below(folder), cluster.running([m]):
            run(m, "put", "a", VALUE)
            tap.wait_until(lambda: re.search("saved backup|--backup-dir failed", m.output()), 20, "a backup")
            expect_equal(m.stop(), 0, "the exit status")
        files = glob.glob(folder + "/*.snapshot")
        expect(files, "no backup is left")
        for file in files:
            run(m, "snapshot", "status", file)
    body()
    faults.explore(body, OPTIONS)


@test(limit=1800, needs=("etcd", "etcdctl"), soak=RESTARTS)
def migration_keeps_the_files_of_etcd(base):
    faults = disk_faults.Faults()
    with Etcd(next(versions())[0], base + "/data") as etcd:
        served.ctl(etcd.ready(), "put", "a", VALUE)
    before = sums(etcd.data + "/member")

    def body():
        for path in set(glob.glob(etcd.data + "/*")) - {etcd.data + "/member"}:
            (shutil.rmtree if os.path.isdir(path) else os.remove)(path)
        with contextlib.closing(successor_of(etcd)) as m:
            start_despite(faults, m, m.is_ready)
            expect_equal(value(m), VALUE)
    faults.explore(body, OPTIONS)
    expect_equal(sums(etcd.data + "/member"), before, "etcd's files")


def explore_repair(base, damage):
    faults, members = disk_faults.Faults(), cluster.members_of(base, 3, FAST)
    m = members[2]
    path = m.data + "/store/data.mdb"

    def is_repaired():
        return m.is_ready() and VALUE in attempt(m, "get", "a", "--command-timeout=1s")[1]

    def body():
        m.stop()
        calls.put(path, damage(calls.read(path)))
        start_despite(faults, m, is_repaired)
        tap.wait_until(is_repaired, 40, "the repair", pause=0.2)
    with cluster.running(members):
        run(m, "put", "a", VALUE)
        faults.explore(body, OPTIONS)


@test(limit=1800, soak=RESTARTS)
def repair_of_a_value(base):
    explore_repair(base, lambda data: data.replace(VALUE.encode(), VALUE.upper().encode()))


@test(limit=1800, soak=RESTARTS)
def repair_of_a_store_that_cannot_be_opened(base):
    explore_repair(base, lambda data: b"x" * len(data))


@test(limit=1800, soak=RESTARTS)
def repair_of_the_log(base):
    faults, members = disk_faults.Faults(), cluster.members_of(base, 3, FAST)
    m = members[2]

    def body():
        new = os.urandom(8).hex()
        for key, text in (("a", new), ("b", "1"), ("b", "2")):
            run(m, "put", key, text)
        m.kill()
        for path in glob.glob(m.data + "/wal/*.wal"):
            with open(path, "r+b") as file:
                if (at := file.read(1 << 20).find(new.encode())) >= 0:
                    os.pwrite(file.fileno(), b"x", at)
        start_despite(faults, m, m.is_ready)
        expect_equal(value(m), new)
    with cluster.running(members):
        faults.explore(body, OPTIONS)
        expect(b"recovered all the Raft log entries" in calls.read(m.log), "the log needed no repair")


@test(limit=1800, soak=RESTARTS)
def a_forced_new_cluster_keeps_its_data(base):
    faults = disk_faults.Faults()
    with cluster.running(cluster.members_of(base, 2, FAST)) as (m, _):
        run(m, "put", "a", VALUE)
    shutil.copytree(m.data, base + "/before")
    m.arguments.append("--force-new-cluster")

    def body():
        shutil.rmtree(m.data)
        shutil.copytree(base + "/before", m.data)
        with contextlib.closing(m):
            start_despite(faults, m, m.is_ready)
            expect_equal(value(m), VALUE)
    faults.explore(body, OPTIONS)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__, disk_faults.add_options)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
