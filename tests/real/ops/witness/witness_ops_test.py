#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real witness operations" tier=ci seconds=600
"""Operating two members and a witness: `status`, `recover`, restored disks and the usual procedures
(docs/operations/WITNESS.md)."""

import contextlib
import ctypes
import glob
import os
import re
import shutil
import signal
import subprocess

from harness import calls, handover, joined, networks, rig, tap
from harness.locks import is_frozen
from harness.status import await_status, contains, screen, status
from harness.tap import expect, expect_equal, test
from harness.witness import Pair, Witness, put, try_put


def await_ready(*members):
    for m in members:
        expect_equal(await_status(m, [], 60)["witness"]["state"], "ready")


def ready_pair():
    pair = Pair()
    await_ready(pair.n1)
    return pair


def await_problem(m, code, text):
    """Returns the problem with this code, once it has that text."""
    last = []

    def find():
        last[:] = status(m)["problems"]
        return next((p for p in last if p["code"] == code and text in p["text"]), None)
    try:
        return tap.wait_until(find, 60, "%r on %s" % (text, m.name), pause=0.3)
    except tap.Failure as failure:
        raise tap.Failure("%s; there is: %s" % (failure, last)) from None


def value(m, key):
    return m.run("get", key, "--print-value-only", "--endpoints", m.url).strip()


def data_of(m):
    return m.root + "/var/lib/keelfs"


def copy_of(directory):
    return shutil.copytree(directory, directory + ".copy")


def put_back(copy):
    directory = copy.removesuffix(".copy")
    shutil.rmtree(directory)
    os.rename(copy, directory)


def work_alone(m, other):
    """Kills the other member, and writes /alone. Returns the revisions before and after that write."""
    put(m, "/both")
    expect_equal(value(other, "/both"), "1")
    shared = calls.revision(other.mount)
    other.stop(signal.SIGKILL)
    put(m, "/alone", "only-on-one-disk")
    put(m, "/alone-too")
    return shared, calls.revision(m.mount)


def expect_no_writes(m):
    expect(try_put(m, "/refused").returncode != 0, m.name + " has acknowledged a write")


def recover(m, *flags):
    said = m.run("recover", "--yes", *flags)
    m.process.wait()
    m.start()
    return said


class Site:
    """Two members and a witness, each with a network of its own."""

    def __init__(self):
        base, switch = rig.directory(), networks.Switch()
        self.n1, self.n2 = self.members = [networks.Host(base, "n%d" % n, switch, "10.0.0.%d/24" % n) for n in (1, 2)]
        self.witness, self.witness_network = Witness(base), networks.Namespace()
        self.witness_network.plug(switch, "eth0", "10.0.0.7/24")
        self.witness.wrap, self.witness.address = self.witness_network.wrap, "10.0.0.7:2381"
        self.witness.init()
        for n, m in enumerate(self.members, 1):
            m.address, m.url = "10.0.0.%d:2381" % n, "https://10.0.0.%d:2379" % n
        token = re.search(r"keelfs1-\S+", self.n1.set_up("init", "--address", "10.0.0.1"))[0]
        self.n1.start()
        contains(self.n2.set_up("join", self.n1.address, token), "Join a third member", "keelfs witness init")
        self.n2.start()
        self.n1.run("witness", "add", self.witness.address, self.witness.secret_token)
        await_ready(self.n1)

    def cut(self):
        """Breaks only the link between the members."""
        self.n1.sh("ip route add unreachable 10.0.0.2")
        self.n2.sh("ip route add unreachable 10.0.0.1")

    def mend(self):
        self.n1.sh("ip route del unreachable 10.0.0.2")
        self.n2.sh("ip route del unreachable 10.0.0.1")

    def await_lone_leader(self):
        """Returns it, and the other member."""
        def leads_alone(m):
            return b"\nkeelfs_leads_alone 1\n" in calls.read(m.mount + "/.keelfs/metrics")
        leader = tap.wait_until(lambda: next(filter(leads_alone, self.members), None), 30, "a lone leader", pause=0.1)
        return leader, self.n2 if leader is self.n1 else self.n1


# --- status ---

@test(limit=240, needs=("ip", "nsenter"))
def status_tells_each_side_what_happened_and_never_advises_a_second_writer(_):
    site = Site()
    contains(screen(site.n2, 0), "Witness:      10.0.0.7:2381, ready")
    site.cut()
    leader, other = site.await_lone_leader()
    put(leader, "/alone")
    revision = calls.revision(leader.mount)
    found = await_status(leader, ["works_alone", "member_down"])
    expect_equal((found["quorum"], found["witness"]["lone_leader"]), (True, leader.name))
    contains(screen(leader, 1), "the cluster has a quorum, 1 of 2", "only on its disk")

    def expect_advice(text, fix):
        contains(await_problem(other, "no_quorum", text)["fix"], fix)
        expect("keelfs recover" not in screen(other, 2), "status advises a recovery")

    expect_advice(leader.name + " works alone", "repair the link")
    contains(other.run("recover", "--yes", "--switched-off", leader.name, status=1), "the witness hears %s lead" % leader.name)
    contains(leader.run("recover", "--yes", "--switched-off", other.name, status=1), "the cluster has a leader")
    contains(leader.run("leave", status=1), "this member works alone")
    contains(leader.run("machine", "remove", leader.name, status=1), "because it works alone")
    leader.stop()
    expect_advice("%s has worked alone, at least to revision %d," % (leader.name, revision), "start " + leader.name)
    site.witness.stop()
    expect_advice(leader.name + " may be working alone", "do not recover")
    site.mend()
    leader.start()
    await_status(other, ["witness_unreachable"])
    expect_equal(value(other, "/alone"), "1")


@test(limit=120, soak="waits for the witness twice")
def status_by_endpoints_knows_a_lone_leader(_):
    pair = ready_pair()
    client = joined.Installation(pair.base, "laptop")
    words = "status", "--endpoints", pair.n1.url, *pair.n1.credentials()
    contains(client.run(*words), "OK: ", ", ready")
    work_alone(pair.n1, pair.n2)
    contains(client.run(*words, status=1), "the cluster has a quorum", "n1 works alone")


# --- recover ---

@test(limit=180)
def recover_names_the_lost_revisions_and_leaves_no_second_writer(_):
    pair = ready_pair()
    n1, n2 = pair.members
    shared, last = work_alone(n1, n2)
    n1.stop()
    contains(n1.run("recover", "--yes", "--switched-off", "n2", status=1), "the witness lets this member continue alone")
    n2.environment["ETCD_FORCE_NEW_CLUSTER"] = "true"
    n2.launch()
    expect_equal(tap.ended(n2.process, 30), 2, "the exit status with --force-new-cluster")
    contains(n2.log(), "this cluster has a witness")
    del n2.environment["ETCD_FORCE_NEW_CLUSTER"]

    n2.launch()
    await_problem(n2, "no_quorum", "n1 has worked alone")
    heard = "the witness has heard of revision %d" % last
    for flags in (), ("--switched-off", "n3"):
        contains(n2.run("recover", "--yes", *flags, status=1), "add --switched-off n1", "may be lost: " + heard)
    expect(n2.process.poll() is None, "a refused recovery stopped the server")
    contains(recover(n2, "--switched-off", "n1"), "after %d are lost: %s" % (shared, heard), "is retired", "keelfs witness init")
    put(n2, "/recovered")
    expect_equal((value(n2, "/both"), value(n2, "/alone"), status(n2)["witness"]), ("1", "", None))

    n2.stop()  # so that n1 cannot learn of its removal
    n1.launch()
    await_problem(n1, "witness_retired", "was retired")
    expect_no_writes(n1)


@test(limit=180, soak="a variant of the previous test")
def recover_warns_if_it_cannot_retire_the_witness(_):
    pair = ready_pair()
    work_alone(pair.n1, pair.n2)
    pair.n1.stop()
    pair.witness.stop()
    contains(pair.n2.run("recover", "--yes", status=1), "add --switched-off n1", "their number is unknown")
    contains(recover(pair.n2, "--switched-off", "n1"), "could not be retired", "keelfs witness init --replace")
    put(pair.n2, "/recovered")


@test(limit=120)
def a_removed_witness_has_no_say_in_a_recovery(_):
    """The WAL still has the entry that added it."""
    pair = Pair()
    n1, n2 = pair.members
    tap.wait_until(lambda: n1.attempt("witness", "remove").returncode == 0, 60, "the removal", pause=0.5)
    put(n1, "/both")
    n2.stop()
    said = recover(n1)
    expect("the witness" not in said, "the recovery speaks of a witness:\n" + said)
    expect_equal(value(n1, "/both"), "1")


def damage_wal(m, text):
    for path in glob.glob(data_of(m) + "/wal/*.wal"):
        with open(path, "r+b") as f:
            if (at := f.read().find(text)) >= 0:
                os.pwrite(f.fileno(), b"?", at)
                return
    raise tap.Failure("the WAL lacks %r" % text)


@test(limit=180)
def a_damaged_wal_of_a_lone_leader_loses_nothing_in_silence(_):
    """First the store has the damaged entry, and then it has not."""
    pair = ready_pair()
    n1, n2 = pair.members
    work_alone(n1, n2)
    n1.stop()
    damage_wal(n1, b"only-on-one-disk")
    n1.start()
    put(n1, "/restarted")
    expect_equal(value(n1, "/alone"), "only-on-one-disk")

    n1.stop()
    store = copy_of(data_of(n1) + "/store")  # as if it had not been flushed again
    n1.start()
    put(n1, "/damaged", "only-in-the-wal")
    put(n1, "/later")
    last = calls.revision(n1.mount)
    n1.stop()
    put_back(store)
    damage_wal(n1, b"only-in-the-wal")
    n1.launch()
    n2.launch()
    contains(await_problem(n2, "no_quorum", "the WAL of n1 was damaged")["fix"], "on n1: keelfs recover")
    contains(recover(n1), "are lost: the witness has heard of revision %d" % last)
    expect_equal((value(n1, "/alone"), value(n1, "/damaged")), ("only-on-one-disk", ""))
    expect_equal(tap.ended(n2.process, 30), 0, "the exit status of the removed member")


# --- restored machines ---

@test(limit=180)
def an_old_copy_of_a_lone_leader_does_not_lead(_):
    pair = ready_pair()
    n1, n2 = pair.members
    work_alone(n1, n2)
    n1.stop()
    copy = copy_of(data_of(n1))
    n1.start()
    put(n1, "/after-the-copy")
    last = calls.revision(n1.mount)
    n1.stop()
    put_back(copy)
    n1.launch()
    await_problem(n1, "no_quorum", "at least revision %d, and n1 lacks" % last)
    n2.launch()
    contains(await_problem(n2, "no_quorum", "neither member has all of it")["fix"], "on n1: keelfs recover")
    expect_no_writes(n2)
    contains(n2.run("recover", "--yes", status=1), "n1 is running and has newer data")
    contains(recover(n1), "are lost: the witness has heard of revision %d" % last)
    expect_equal(value(n1, "/alone"), "only-on-one-disk")


@test(limit=240, needs=("ip", "nsenter"), soak="waits for the witness twice")
def a_restored_witness_learns_of_the_lone_leader_before_it_grants(_):
    site = Site()
    copy = copy_of(site.witness.directory)
    site.cut()
    leader, other = site.await_lone_leader()
    put(leader, "/alone")
    site.witness.stop(signal.SIGKILL)
    put_back(copy)
    site.witness.start()
    await_status(leader, ["works_alone", "member_down"])  # the witness grants again
    expect_no_writes(other)
    leader.stop(signal.SIGKILL)
    await_problem(other, "no_quorum", leader.name + " has worked alone")
    expect_no_writes(other)


@test(limit=180, needs=("ip", "nsenter"), soak="waits for addresses that do not respond")
def a_recovery_of_a_copy_does_not_stop_the_original(_):
    """The copy has the original's address, in a network from which only the witness can be reached."""
    site = Site()
    n1, laboratory = site.n1, networks.Switch()
    copy = networks.Host(os.path.dirname(n1.root), "copy", laboratory, "10.0.1.1/24", "10.0.0.1/32")
    site.witness_network.plug(laboratory, "eth1", "10.0.1.7/24")
    copy.sh("ip route add 10.0.0.7 via 10.0.1.7")
    work_alone(n1, site.n2)
    n1.stop()
    subprocess.run(["cp", "-a", n1.root + "/etc", n1.root + "/var", copy.root], check=True)
    copy.write("etc/keelfs/member.env", n1.read("etc/keelfs/member.env").replace(n1.root, copy.root))
    n1.start()
    put(n1, "/after-the-copy")
    tap.wait_until(lambda: "the witness lets" not in copy.run("recover", status=1), 60, "n1's probe")
    contains(copy.run("recover", "--yes", "--switched-off", "n2", status=1), "this machine may be a copy")
    put(n1, "/after-the-refusal")


# --- the usual procedures ---

@test(limit=240)
def a_dead_server_is_replaced_and_the_cluster_grows_to_three_and_back(_):
    pair = ready_pair()
    n1, n3, n4 = pair.n1, joined.Installation(pair.base, "n3"), joined.Installation(pair.base, "n4")
    work_alone(n1, pair.n2)
    n1.run("machine", "remove", "n2")
    await_problem(n1, "witness_unused", "until a second member joins")
    n3.join(n1, n1.token())
    await_ready(n3)
    n4.join(n1, n1.token())
    expect_equal(await_problem(n4, "witness_unused", "more than two")["severity"], "note")
    n1.run("leave")
    await_ready(n3, n4)
    n3.stop(signal.SIGKILL)
    put(n4, "/last")
    expect_equal(value(n4, "/alone"), "only-on-one-disk")


@test(limit=180, needs=("ip", "nsenter"), soak="waits for the old address to time out")
def a_member_finds_the_lone_leader_that_has_moved_in_its_absence(_):
    """The witness elects n1 before n1 has announced its new address. The test makes sure of that by closing n2's port."""
    site = Site()
    n1, n2 = site.members
    work_alone(n1, n2)
    n1.stop()
    n1.sh("ip address flush dev eth0; ip address add 10.0.0.11/24 dev eth0")
    n1.run("move", "--address", "10.0.0.11")
    n2.launch()
    await_problem(n2, "no_quorum", "n1 has worked alone")
    n1.sh("ip rule add to 10.0.0.2 ipproto tcp dport 2381 unreachable")
    n1.start()
    tap.wait_until(lambda: "changed its peer URLs" in n1.log(), 60, "the new address in the member list")
    n1.sh("ip rule del to 10.0.0.2")
    await_ready(n2)
    expect_equal(value(n2, "/alone"), "only-on-one-disk")


@test(limit=180, soak="depends on the timeouts of the link")
def a_lone_leader_that_is_stopped_hands_over_to_the_member_that_is_back(_):
    """n2's disk is so slow that it is still catching up at the stop."""
    rig.need_program("strace")
    pair = ready_pair()
    n1, n2 = pair.members
    work_alone(n1, n2)
    n2.launch()
    tap.wait_until(lambda: b"etcd_network_active_peers" in (page := calls.read(n1.mount + "/.keelfs/metrics"))
                   and re.search(rb"^etcd_network_active_peers\S* 1$", page, re.M), 30, "n2's connection", pause=0.02)
    delay = subprocess.Popen(["strace", "-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e",
                              "inject=fdatasync:delay_enter=30s", "-p", str(n2.process.pid)], stderr=subprocess.PIPE)
    tap.AT_END.append(delay.kill)
    delay.stderr.readline()  # it has attached
    put(n1, "/last")
    n1.process.send_signal(signal.SIGTERM)
    try:
        n1.process.wait(4)  # any other leader has given up by then
    except subprocess.TimeoutExpired:
        pass
    expect(n1.process.poll() is None, "n1 did not wait for n2")
    delay.terminate()
    delay.communicate()
    expect_equal(tap.ended(n1.process, 40), 0, "n1's exit status")
    put(n2, "/taken-over")
    expect_equal(value(n2, "/last"), "1")


@test(limit=300, soak="waits for six returns to ordinary terms")
def a_rolling_restart_a_reload_and_a_new_ca_keep_the_witness_ready(_):
    pair = ready_pair()
    for m in pair.members:
        m.stop()
        put(pair.other(m), "/without-" + m.name)
        m.start()
        await_ready(m)
    contains(pair.n1.run("ca", "rotate"), "The old CA is no longer trusted")
    await_ready(*pair.members)
    pair.witness.stop()
    pair.witness.start()  # the members connect again, with their new certificates
    await_ready(*pair.members)
    work_alone(pair.n2, pair.n1)

    pair.witness.stop()
    await_problem(pair.n2, "witness_unreachable", "n2 could not restart alone")
    pair.n2.process.send_signal(signal.SIGUSR2)
    tap.wait_until(lambda: "reload refused" in pair.n2.log(), 30, "the refusal")
    put(pair.n2, "/without-the-witness")
    pair.witness.start()
    await_status(pair.n2, ["works_alone", "member_down"])
    reload(pair.n2)
    put(pair.n2, "/reloaded")
    pair.n1.start()
    await_ready(pair.n1)
    for m in pair.members:
        reload(m)
        await_ready(m)
    expect_equal([value(pair.n1, key) for key in ("/without-n1", "/without-n2", "/without-the-witness", "/reloaded")], ["1"] * 4)


def reload(m):
    ctypes.CDLL(None).prctl(handover.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    os.kill(m.process.pid, signal.SIGUSR2)
    expect_equal(tap.ended(m.process, 60), 0, "the old process's exit status")
    pid = int(re.findall(r"the new process (\d+) goes on", m.log())[-1])
    m.process = handover.Adopted(pid)

    def end():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    tap.AT_END.insert(0, end)


@test(limit=240, soak="forms two clusters")
def a_restored_cluster_has_no_witness_until_it_gets_a_new_one(_):
    pair = ready_pair()
    n3, n4 = (joined.Installation(pair.base, name) for name in ("n3", "n4"))
    put(pair.n1, "/saved")
    backup = pair.base + "/backup"
    pair.n1.run("snapshot", "save", backup)  # in etcd's format, which cannot name a witness
    pair.n1.run("snapshot", "save", "--compact", backup + ".compact")
    for m in pair.members:
        m.stop()
    said = n3.run("snapshot", "restore", backup + ".compact", "--name", "n1", "--data-dir", pair.base + "/by-hand")
    contains(said, "has no witness")
    contains(n3.set_up("restore", backup, "--address", "127.0.0.1"), "keelfs witness init --replace")
    n3.start()
    expect_equal((value(n3, "/saved"), status(n3)["witness"]), ("1", None))
    n4.join(n3, n3.token())
    pair.witness.stop()
    pair.witness.init("--replace")
    pair.add(pair.witness, member=n3)
    await_ready(n3)
    work_alone(n4, n3)


@test(limit=180, needs=("ip", "nsenter"), soak="outlasts a lock")
def a_job_is_paused_when_its_member_is_stopped_and_cut_off(_):
    """Without a witness the job runs on, because no lock can expire while one of two members is stopped."""
    site = Site()
    job = subprocess.Popen(["flock", "--no-fork", site.n1.mount + "/lock", "sh", "-c", "echo; exec sleep 300"],
                           stdout=subprocess.PIPE)
    tap.AT_END.insert(0, job.kill)
    job.stdout.readline()
    site.n1.process.send_signal(signal.SIGTERM)
    site.n1.process.wait()
    site.cut()
    put(site.n2, "/alone")
    subprocess.run(["flock", site.n2.mount + "/lock", "true"], check=True)
    is_held = job.poll() is not None or is_frozen(job.pid) or b"State:\tT" in calls.read("/proc/%d/status" % job.pid)
    expect(is_held, "the job ran while another machine had its lock")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
