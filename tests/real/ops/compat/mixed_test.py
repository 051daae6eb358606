#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mixed" tier=ci seconds=1200 release=upgrade
"""Members of the previous release and of this one form one cluster, so that it
can be upgraded member by member while it serves. Older members are refused.

harness/release.py builds the releases from the history, once for each machine."""

import contextlib
import json
import mmap
import os
import random
import re
import struct
import subprocess
import time

from harness import calls, cluster, etcdctl, h2, joined, release, rig, tap
from harness.handover import hand_over
from harness.member import Member
from harness.tap import expect, expect_equal, test

NEEDS = ("etcdctl", "flock")
IN_PLACE = re.compile(r"(the state of entry|the Raft snapshot at index) \d+ is in place")  # released, current
NEW = None  # as a member's binary: rig.keelfs()
WRITES = 10  # of each writer, before and after an event
ADVICE = "upgrade that member; if most members are that old, stop and upgrade all machines"


class Writer:
    """A process that writes numbered files until it is told to stop."""

    def __init__(self, root: str, folder: str) -> None:
        self.folder = folder
        self.shared = mmap.mmap(-1, 9)  # acknowledged writes; whether to stop
        os.mkdir(os.path.join(root, folder))
        self.pid = calls.in_child(self.run, root)

    def count(self) -> int:
        return struct.unpack_from("Q", self.shared)[0]

    def run(self, root: str) -> None:
        while not self.shared[8]:
            number = self.count()
            try:
                calls.put("%s/%s/%d" % (root, self.folder, number), cluster.value_of(self.folder, number))
                struct.pack_into("Q", self.shared, 0, number + 1)
            except OSError as error:
                if error.errno not in cluster.PASSING - cluster.GONE:
                    raise
            time.sleep(0.02)  # every file is read again on each member

    def wait_for_more(self) -> None:
        goal = self.count() + WRITES

        def reached() -> bool:
            expect(os.waitpid(self.pid, os.WNOHANG)[0] == 0, "a write to %s failed (see stderr)" % self.folder)
            return self.count() >= goal
        tap.wait_until(reached, 120, "%d more writes to %s" % (WRITES, self.folder), pause=0.02)

    def stop(self) -> cluster.Log:
        self.shared[8] = 1
        expect_equal(os.waitpid(self.pid, 0)[1], 0, "status of the writer of " + self.folder)
        log = cluster.Log(self.folder)
        log.acknowledged, log.tried = list(range(self.count())), self.count() + 1
        return log


class Mixed(cluster.Cluster):
    def __init__(self, base: str, *binaries: str, arguments: tuple = (), options: dict = cluster.PATIENT) -> None:
        super().__init__(base, options=options, arguments=arguments)
        for m, binary in zip(self.members, binaries):
            m.binary = binary
        self.serve_clients()
        self.logs = []  # of all writers

    def etcdctl(self, *words: str, at: list = ()) -> str:
        return etcdctl.run(",".join(m.endpoint for m in at or self.members if m.runs()), *words)

    def led_by(self, m: Member) -> None:
        if self.leader(60) is not m:
            self.etcdctl("move-leader", calls.attribute(m.root, "member_id"))
            tap.wait_until(lambda: self.leader_now() is m, 60, "%s to lead" % m.name)

    def state_hashes(self) -> list:
        """Maintenance.Hash, which unlike HashKV covers times, inodes, attributes and directories."""
        hashes = []
        for m in filter(Member.runs, self.members):
            link = h2.Connection(m.port).greet()
            with contextlib.closing(link.socket):
                answer = link.unary("/etcdserverpb.Maintenance/Hash", b"")[5:]
            expect(answer[:1] == b"\x0a" and len(answer) > 2 + answer[1], "%s gave no hash: %r" % (m.name, answer))
            hashes.append(answer[2 + answer[1]:])  # the field after the header
        return hashes

    def expect_same(self) -> None:
        """Every member has the same keys, values, history and metadata."""
        self.agree(60)
        revision = calls.attribute(self.members[0].root, "revision")  # locks' leases may end meanwhile
        hashes = {end["Endpoint"]: end["HashKV"]["hash"]
                  for end in json.loads(self.etcdctl("endpoint", "hashkv", "--rev", revision, "-w", "json"))}
        expect(len(hashes) == len(self.members) and len(set(hashes.values())) == 1,
               "the members' states differ: %r" % hashes)
        tap.wait_until(lambda: len(set(self.state_hashes())) == 1, 30, "one state hash on all members", pause=0.1)

    def write(self, members: list, meanwhile=lambda: None) -> None:
        """Writes through the mounts of these members before, during and after an event."""
        writers = [Writer(m.root, "step%d-%s" % (len(self.logs), m.name)) for m in members]
        for event in (meanwhile, lambda: None):
            for writer in writers:
                writer.wait_for_more()
            event()
        self.logs.extend(writer.stop() for writer in writers)

    def expect_kept(self) -> None:
        """Every acknowledged write is on every member."""
        for m in self.members:
            cluster.expect_kept(m.root, self.logs)

    def restart(self, m: Member, binary: str) -> None:
        expect_equal(m.stop(60), 0, "exit status of " + m.name)
        m.binary = binary
        m.start(60)


def touch_everything(root: str, folder: str) -> None:
    """Makes each kind of request that a current mount can send, even those that old members do not know."""
    top = os.path.join(root, folder)
    os.mkdir(top)
    for number, call in enumerate((
            lambda path: os.chmod(path, 0o600), lambda path: os.chown(path, 1, 2), lambda path: os.utime(path, (1, 2)),
            lambda path: os.setxattr(path, "user.note", b"x"), lambda path: os.symlink("there", path + "-link"),
            lambda path: os.rename(path, path + "-moved"), os.unlink,
            lambda path: os.setxattr(path, "user.keelfs.ttl", b"300"))):
        path = os.path.join(top, str(number))
        calls.put(path, b"1\n")
        outcome = calls.errno_of(call, path)
        expect(outcome in ("ok", "EPERM", "EOPNOTSUPP"), "call %d ended with %s" % (number, outcome))
    subprocess.run(["flock", "-n", top + "/0", "true"], check=True)
    os.rename(top, top + "-moved")


def upgrade(base: str, old: str) -> None:
    with Mixed(base, old, old, old) as c:
        leader, (first, second) = c.followers()
        calls.put(leader.root + "/large", bytes(70000))
        c.write([leader, second], lambda: c.restart(first, NEW))
        c.led_by(leader)
        c.write(c.members)                     # the old release leads a new member
        touch_everything(first.root, "one")
        c.expect_same()
        link = second.root + "/one-moved/4-link"
        expect_equal(os.readlink(link), "there", "a link, on an old member")
        os.unlink(link)
        calls.put(link, b"elsewhere")
        c.led_by(first)
        c.write(c.members)                     # and is led by it
        touch_everything(first.root, "two")
        c.expect_same()
        c.write([leader, first], lambda: c.restart(second, NEW))
        c.led_by(leader)
        c.write(c.members)                     # the last old member leads the others
        touch_everything(second.root, "three")
        c.expect_same()
        c.write([first, second], lambda: c.restart(leader, NEW))
        touch_everything(leader.root, "four")
        calls.put(first.root + "/signed", b"1")
        expect(calls.attribute(leader.root + "/signed", "author").startswith("member=" + first.name), "no author")
        expect_equal(calls.errno_of(calls.attribute, link, "author"), "ok", "the author of an older revision")
        c.expect_same()
        expect(not os.path.islink(leader.root + "/one-moved/4-link"), "written to, it is a file")
        expect_equal(calls.read(leader.root + "/one-moved/4-link"), b"elsewhere", "after the upgrade")
        c.expect_kept()
        c.stop()


def go_back(base: str, old: str) -> None:
    """Downgrades members with data that the new binary wrote and compacted, while one member was never upgraded."""
    with Mixed(base, NEW, NEW, old) as c:
        first, second, never = c.members
        c.led_by(first)
        touch_everything(first.root, "before")
        expect_equal(never.stop(60), 0, "exit status")
        touch_everything(second.root, "missed")
        never.start(60)  # fails if the stopped member was taken to support a newer format
        for m in (first, second):
            c.write(c.members)
            c.etcdctl("compaction", calls.attribute(m.root, "revision"))
            c.write(c.others(m), lambda m=m: c.restart(m, old))
            c.expect_same()
        c.expect_kept()
        c.stop()


def exchange_snapshots(base: str, old_release: str) -> None:
    values = random.Random(tap.SEED)
    with Mixed(base, old_release, old_release, NEW, arguments=("--snapshot-catchup-entries", "5")) as c:
        old, _, new = c.members
        for leader, late in ((old, new), (new, old)):
            c.led_by(leader)
            late.kill()
            touch_everything(leader.root, "missed-by-" + late.name)
            for number in range(20):
                calls.put("%s/big%d" % (leader.root, number), values.randbytes(120000 + number))
            link = h2.Connection(leader.port).greet()
            for number in range(100):  # more entries than a leader keeps for a lagging member
                expect(link.unary(h2.PUT, h2.bytes_field(1, b"/small%d" % number) + h2.bytes_field(2, b"1")), "a put")
            link.socket.close()
            c.state_hashes()  # flushes the stores, so that the logs are trimmed
            calls.put(leader.root + "/last", b"1\n")
            late.start(120)
            tap.wait_until(lambda: IN_PLACE.search(late.output()), 60, "the snapshot's installation")
            calls.put(late.root + "/after", b"1\n")
            c.expect_same()
        c.stop()


@test(limit=600, needs=NEEDS)
def a_cluster_is_upgraded_member_by_member_under_writes(base):
    upgrade(base, release.build())


@test(limit=600, needs=NEEDS)
def a_cluster_goes_back_to_the_release_member_by_member(base):
    go_back(base, release.build())


@test(limit=600, needs=NEEDS)
def a_whole_state_is_taken_from_a_leader_of_the_other_release(base):
    exchange_snapshots(base, release.build())


@test(limit=300, needs=NEEDS)
def the_previous_release_opens_the_data_of_a_fully_upgraded_cluster_until_it_is_converted(base):
    old = release.build()
    with Mixed(base, old, old, old) as c:
        first, second, last = c.members
        for m in (first, second):
            c.restart(m, NEW)
        c.write(c.members, lambda: c.etcdctl("defrag", at=[first]))  # which converts nothing yet
        c.restart(last, NEW)
        touch_everything(first.root, "new")
        for m in c.members:
            c.restart(m, old)
        c.write(c.members)
        c.expect_same()

        for m in c.members:
            c.restart(m, NEW)
        c.write(c.members, lambda: tap.wait_until(lambda: is_converted(c, first), 60, "the conversion", pause=0.2))
        c.expect_same()  # in both layouts
        c.expect_kept()
        c.restart(last, old)  # an unconverted member can still go back
        c.expect_same()
        expect_equal(first.stop(60), 0, "exit status")
        first.binary = old
        first.spawn()
        expect(first.process.wait(60) != 0 and "the store has format 10" in first.output(), first.output()[-1000:])
        first.binary = NEW
        first.start(60)
        c.expect_same()
        c.stop()


def is_converted(c: Mixed, m: Member) -> bool:
    c.etcdctl("defrag", at=[m])
    return "converting the store's file to data format 10" in m.output()


def reload_and_go_back(base: str, old: str) -> None:
    program = os.path.join(base, "keelfs")
    os.symlink(old, program)
    with Mixed(base, old, old, program) as c:
        m = c.members[2]
        touch_everything(m.root, "before")
        with open(m.root + "/log", "ab", buffering=0) as log:
            for binary in (rig.keelfs(), old):
                log.write(b"line\n")
                os.unlink(program)
                os.symlink(binary, program)
                hand_over(m)
                expect(os.path.samefile("/proc/%d/exe" % m.pid, binary), "the mount is not served by " + binary)
                touch_everything(m.root, "by-old" if binary == old else "by-new")
            log.write(b"end\n")
        expect_equal(calls.read(c.members[0].root + "/log"), b"line\nline\nend\n", "the file that stayed open")
        c.expect_same()
        c.stop()


@test(limit=300, needs=NEEDS)
def mounts_are_handed_over_from_the_previous_release_and_back(base):
    reload_and_go_back(base, release.build())


@test(limit=300, needs=NEEDS)
def local_names_are_handed_over_from_the_previous_release_and_back(base):
    old, program, disk = release.build(), os.path.join(base, "keelfs"), os.path.join(base, "disk")
    os.symlink(old, program)
    os.mkdir(disk)
    with Mixed(base, old, old, program, options={**cluster.PATIENT, 3: cluster.PATIENT[3] + ",keys=plain"}) as c, \
            contextlib.ExitStack() as files:
        m = c.members[2]

        def on_both(command: str) -> None:
            show = "; find . -mindepth 1 -printf '%p %y %m %l\\n' | sort; find . -type f -exec grep -H '' {} + | sort"
            got, wanted = (subprocess.run(["bash", "-ec", command + show], cwd=root, check=True, stdout=subprocess.PIPE).stdout
                           for root in (m.root, disk))
            expect_equal(got, wanted, "the tree after " + command)
        on_both("mkdir -m 700 d e d/sub; echo 1 >d/sub/f.tmp; echo 2 >e/k; echo 3 >e/k.tmp; ln -s k e/.#k; echo 4 >g")
        logs = [files.enter_context(open(root + "/d/sub/f.tmp", "ab", buffering=0)) for root in (m.root, disk)]
        for binary, saved, command in (
                (rig.keelfs(), "g", "mv d d2; mv e/k.tmp e/k; mkdir -p n/m; echo 5 >n/m/f.tmp; echo 6 >h"),
                (old, "h", "mv n n2; mv n2/m/f.tmp n2/m/f; mv d2 d3; rm e/k e/.#k")):
            os.unlink(program)
            os.symlink(binary, program)
            on_both(f"mv {saved} {saved}~")  # a delayed rename
            hand_over(m)
            expect(os.path.samefile("/proc/%d/exe" % m.pid, binary), "the mount is not served by " + binary)
            for log in logs:
                log.write(b"more\n")
                os.fsync(log.fileno())
            on_both(command)
        tap.wait_until(lambda: c.etcdctl("get", "--prefix", "--keys-only", "/").split() == ["/g~", "/h~", "/n2/m/f"], 60,
                       "the keys of the backups", pause=0.3)


def hold_control_files(root: str, folder: str, stack: contextlib.ExitStack):
    """Opens one of each kind below .keelfs.  Returns a function that checks them all."""
    def opened(path: str, flags: int = os.O_RDONLY) -> int:
        fd = os.open("%s/.keelfs/%s" % (root, path), flags)
        stack.callback(os.close, fd)
        return fd

    def read_in(directory: int, name: str) -> bytes:
        with open(os.open(name, os.O_RDONLY, dir_fd=directory), "rb") as file:
            return file.read()
    os.mkdir("%s/%s" % (root, folder))
    calls.put("%s/%s/f" % (root, folder), b"first")
    revision = opened("revision")
    number = os.read(revision, 100)
    grant, txn = opened("leases/grant", os.O_RDWR), opened("txn", os.O_RDWR)
    os.write(grant, b"600")
    lease = os.read(grant, 100).strip().decode()
    os.write(txn, b"\nget /%s/f\n\n\n" % folder.encode())
    answer = os.read(txn, 3)
    ttl = opened("leases/%s/granted_ttl" % lease)
    expect_equal(os.read(ttl, 1), b"6")
    past = "at/%d/%s" % (int(number), folder)
    leases, one, then, value = (opened(p) for p in ("leases", "leases/" + lease, past, past + "/f"))
    logs, log, everything = (opened("log/" + folder + p) for p in ("", "/f", "/%all"))
    held = [opened(p, os.O_PATH) for p in ("", "at", "leases/%s/keys" % lease)]
    held += [revision, grant, txn, ttl, leases, one, then, value, logs, log, everything]
    identities = [os.fstat(fd)[:2] for fd in held]

    def check() -> None:
        calls.put("%s/%s/f" % (root, folder), b"second")
        expect_equal([os.fstat(fd)[:2] for fd in held], identities, "modes and inode numbers")
        expect_equal(os.pread(revision, 100, 0), number, "a text")
        expect_equal(answer + os.read(txn, 100), b"SUCCESS\n\n/%s/f\nfirst\n" % folder.encode(), "txn's answer")
        expect_equal(os.read(ttl, 100), b"00\n", "the rest of a lease's file")
        expect_equal(read_in(one, "granted_ttl"), b"600\n", "a file in a lease's directory")
        os.write(grant, b"600")
        later = os.read(grant, 100).strip().decode()
        names = os.listdir(leases)
        expect(later != "" and lease in names and later not in names, "the leases at the open: %r" % names)
        expect_equal((os.read(value, 100), os.listdir(then), read_in(then, "f")), (b"first", ["f"], b"first"), "at/")
        expect_equal(os.stat("f", dir_fd=logs).st_ino, os.fstat(log).st_ino, "a name in log/")
        for fd in (log, everything):
            expect_equal(json.loads(os.read(fd, 4096).splitlines()[-1])["value"], "second", "a change")
    return check


@test(limit=300, needs=NEEDS)
def what_is_open_in_the_control_directory_is_handed_over_between_releases(base):
    old, program = release.build(), os.path.join(base, "keelfs")
    os.symlink(old, program)
    with Mixed(base, old, old, program) as c:
        m = c.members[2]
        for folder, binary in (("up", rig.keelfs()), ("down", old)):
            with contextlib.ExitStack() as stack:
                check = hold_control_files(m.root, folder, stack)
                os.unlink(program)
                os.symlink(binary, program)
                hand_over(m)
                expect(os.path.samefile("/proc/%d/exe" % m.pid, binary), "the mount is not served by " + binary)
                check()
        c.stop()


@test(limit=300, needs=NEEDS)
def the_previous_release_restores_a_snapshot_file_of_a_mixed_cluster(base):
    old, file = release.build(), os.path.join(base, "snapshot.db")
    with Mixed(base, old, old, NEW) as c:
        new = c.members[2]
        touch_everything(new.root, "saved")
        names = sorted(os.listdir(new.root + "/saved-moved"))
        c.etcdctl("snapshot", "save", file, at=[new])
        c.stop()
    node = cluster.member(os.path.join(base, "restored"), "n1", binary=old).serve_clients()
    url = node.peer_url
    done = subprocess.run([old, "snapshot", "restore", file, "--data-dir", node.data, "--name", "n1",
                           "--initial-cluster", "n1=" + url, "--initial-advertise-peer-urls", url],
                          capture_output=True, text=True)
    expect_equal(done.returncode, 0, "exit status of snapshot restore (%s)" % done.stderr)
    with contextlib.closing(node):
        node.start(60)
        expect_equal(sorted(os.listdir(node.root + "/saved-moved")), names, "restored names")
        expect_equal(node.stop(60), 0, "exit status")


def warnings(m: Member, words: str) -> list:
    return [line for line in m.output().splitlines() if words in line and "warn" in line.lower()]


@test(limit=300, needs=NEEDS, soak=release.IN_SOAK)
def a_member_of_an_older_release_is_refused_with_advice(base):
    old = release.build("0.11.0")
    with Mixed(base, old, old, old) as c:
        early, second, last = c.members
        c.write(c.members)
        expect_equal(early.stop(60), 0, "exit status")
        early.binary = NEW
        early.arguments += ["--log-level", "debug"]
        early.spawn()
        tap.wait_until(lambda: early.output().count(ADVICE) >= 20, 60, "twenty refusals")
        expect_equal(len(warnings(early, ADVICE)), 1, "warnings with the advice")
        expect(len(warnings(early, "refused by")) <= 2, "more than one warning for each member:\n" + early.output())
        expect(not early.is_ready(), "the new member serves")
        tap.wait_until(lambda: second.said(ADVICE), 60, "the advice in the log of an old member")
        c.write([second, last])

        for m in c.members:
            m.kill()
            m.binary = NEW
        c.start()
        c.expect_same()
        c.expect_kept()
        c.stop()


def expect_outdated(asked: joined.Installation, old: list, version: str, fix: str) -> None:
    def problems() -> list:
        found = json.loads(asked.attempt("status", "-w", "json").stdout)["problems"]
        tap.note(str(found := [p for p in found if p["severity"] != "note"]))
        return [(p["code"], p["text"].partition(",")[0], p["fix"].partition(",")[0]) for p in found]
    wanted = [("member_outdated", m.name + " runs keelfs " + version, fix) for m in old]
    tap.wait_until(lambda: problems() == wanted, 40, str(wanted), pause=1)


def upgrade_machine(m: joined.Installation) -> None:
    m.stop()
    m.command, m.binary = m.command.replace(m.binary, rig.keelfs()), rig.keelfs()
    m.launch()


@test(limit=180, soak=release.IN_SOAK)
def status_names_the_older_majority(_):
    n1, n2, n3 = machines = joined.machines("n1", "n2", "n3")
    for m in machines:
        m.binary = release.build("0.11.0")
    n1.init()
    for m in (n2, n3):
        m.join(n1, n1.token())
    upgrade_machine(n3)
    expect_outdated(n3, [n1, n2], "0.11.0", "stop keelfs on all machines")


@test(limit=180, soak=release.IN_SOAK)
def status_names_an_older_learner_and_its_upgrade_suffices(_):
    """Its request to join is the same as that of 0.12.0, so it is admitted."""
    n1, n2 = joined.machines("n1", "n2")
    n2.binary = release.build("0.11.0")
    n1.init()
    n2.set_up("join", n1.address, n1.token())
    n2.launch()
    expect_outdated(n1, [n2], "before 0.12.0", "stop keelfs on that machine")
    upgrade_machine(n2)
    n2.wait_until_ready()
    expect_outdated(n1, [], "", "")


def stop_all_and_upgrade(base: str, old: str) -> None:
    with Mixed(base, old, old, old) as c:
        first, second, late = c.members
        c.write(c.members)
        for m in c.members:
            m.kill()  # so that the new program replays the old log
            m.binary = NEW
        c.start([first, second])
        calls.put(second.root + "/large", bytes(3000000))
        late.start(60)
        c.write(c.members)
        c.expect_same()
        c.expect_kept()
        c.stop()


@test(limit=1200, needs=NEEDS, soak=release.IN_SOAK)
def a_stopped_cluster_of_each_older_release_starts_with_this_one(base):
    for version in list(release.COMMITS)[:-1]:
        tap.note("release " + version)
        os.mkdir(place := os.path.join(base, version))
        stop_all_and_upgrade(place, release.build(version))


def surroundings(_: object) -> rig.NoNode:
    nothing = rig.NoNode()
    try:
        for version in release.COMMITS if tap.LONG else [release.PREVIOUS]:
            release.build(version)  # outside every test's time limit
    except tap.Skip as reason:
        tap.skip_all(reason)
    return nothing


if __name__ == "__main__":
    tap.main(__doc__, surroundings)
