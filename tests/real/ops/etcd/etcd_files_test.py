#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real etcd_files" tier=ci seconds=400
"""Moving data between stock etcd and keelfs: snapshots in both directions, migrated data directories and mirrors. It
also runs the commands of docs/guides/ETCD.md and compares their output; GUIDE=write updates the page.

The test uses the etcd on the PATH. ETCD_BINS may name more folders, separated by ':', with etcd, etcdctl and etcdutl
of other versions."""

import hashlib
import json
import os
import re
import subprocess
import urllib.request

from harness import ROOT, cluster, rig, tap
from harness.ports import free_ports
from harness.served import ctl, hash_of, keelfs, status
from harness.stock_etcd import Etcd, successor_of, sums, versions
from harness.tap import expect, expect_equal, test


def fill(member):
    """History, a compaction, a deletion, leases, empty and large values."""
    for n in range(3):
        ctl(member, "put", "/a/b", "%d" % n)
    ctl(member, "put", "gone", "x")
    ctl(member, "put", "/a/empty", "")
    ctl(member, "compaction", "5")
    ctl(member, "del", "gone")
    lease = ctl(member, "lease", "grant", "5000").split()[1]
    ctl(member, "put", "/a/leased", "l", "--lease=" + lease)
    ctl(member, "put", "/large", "v" * 100000)
    return lease


def content(member):
    """Keys with their revisions, versions and leases; HashKV; leases."""
    return (json.loads(ctl(member, "get", "", "--prefix", "-w", "json"))["kvs"], hash_of(member),
            ctl(member, "lease", "list").split()[-1], status(member)["header"]["revision"])


def restore(path, member, *words):
    return keelfs("snapshot", "restore", path, "--data-dir", member.data, "--name", "n1", "--initial-cluster",
                  member.initial_cluster, "--initial-cluster-token", "test", "--initial-advertise-peer-urls",
                  member.peer_url, *words)


@test(limit=240)
def a_snapshot_of_etcd_is_restored_and_one_of_ours_in_etcd(base):
    """After a round trip, both stores have the same keys at the same revisions."""
    rig.need_program("etcd", "etcdctl")
    for folder, version in versions():
        place = os.path.join(base, version)
        os.makedirs(place)
        theirs, ours = os.path.join(place, "etcd.db"), os.path.join(place, "keelfs.db")
        with Etcd(folder, os.path.join(place, "first")) as one:
            one.ready()
            fill(one)
            before = content(one)
            ctl(one, "snapshot", "save", theirs)
        two = cluster.members_of(os.path.join(place, "two"), 1)[0]
        code, _, err = restore(theirs, two)
        expect_equal(code, 0, "restore of a snapshot of %s: %s" % (version, err))
        with cluster.running([two]):
            expect_equal(content(two), before, "what keelfs has of %s" % version)
            ctl(two, "put", "/a/new", "of keelfs")
            after = content(two)
            ctl(two, "snapshot", "save", ours)
        expect(b"storageVersion3.6.0" in open(ours, "rb").read(), "the row of the bucket meta that etcd 3.6 has")
        three = Etcd(folder, os.path.join(place, "second"))
        state = json.loads(three.tool("snapshot", "status", ours, "-w", "json"))
        expect_equal(state["revision"], after[3], "revision that %s reads" % version)
        expect_equal("%08x" % state["hash"], keelfs("snapshot", "status", ours)[1].split(",")[0], "both hashes")
        three.tool("snapshot", "restore", ours, "--data-dir", three.data, "--name", "n1", "--initial-cluster",
                   three.initial_cluster, "--initial-cluster-token", "test", "--initial-advertise-peer-urls", three.peer_url)
        with three:
            three.ready()
            expect_equal(content(three), after, "what %s has of keelfs" % version)
            ctl(three, "put", "/a/new", "of etcd")
            expect_equal(status(three)["header"]["revision"], after[3] + 1, "the next revision")
        tap.note("etcd %s" % version)


@test(limit=240)
def a_value_that_grew_in_etcd_is_restored_once_and_etcd_makes_no_compact_snapshot(base):
    rig.need_program("etcd", "etcdctl")
    saved = os.path.join(base, "etcd.db")
    with Etcd(next(versions())[0], os.path.join(base, "first")) as one:
        one.ready()
        for n in range(15):
            ctl(one, "put", "/log", "v" * (50000 + 10 * n))
        before = hash_of(one)
        code, _, err = keelfs("--endpoints", one.url, "snapshot", "save", "--compact", saved)
        expect(code != 0 and "does not support --compact" in err, "--compact: %s" % err)
        expect_equal([name for name in os.listdir(base) if name.startswith("etcd.db")], [], "files left")
        ctl(one, "snapshot", "save", saved)
    two = cluster.members_of(os.path.join(base, "two"), 1)[0]
    expect_equal(restore(saved, two)[0], 0, "exit status of the restore")
    with cluster.running([two]):
        expect_equal(hash_of(two), before, "HashKV")
        expect(status(two)["dbSizeInUse"] < 200000, "the store has %d bytes" % status(two)["dbSizeInUse"])


def secured(member):
    """Checks the users' permissions on that member."""
    root = ("--user", "root:secret")
    refused = ctl(member, "get", "k", check=False)
    expect("user name is empty" in refused or "permission denied" in refused, "without a name: %s" % refused)
    expect_equal(ctl(member, *root, "get", "k"), "k\nv\n", "as root")
    expect_equal(ctl(member, "--user", "reader:pw", "get", "k"), "k\nv\n", "as one who may read")
    refused = ctl(member, "--user", "reader:pw", "put", "k", "w", check=False)
    expect("permission denied" in refused, "writing as one who may read: %s" % refused)
    return ctl(member, *root, "role", "get", "readers"), ctl(member, *root, "user", "get", "reader")


@test(limit=240)
def users_and_roles_come_along(base):
    """Permissions survive snapshots in both directions, and a migration."""
    rig.need_program("etcd", "etcdctl")
    for folder, version in versions():
        place = os.path.join(base, version)
        os.makedirs(place)
        saved, back = os.path.join(place, "saved.db"), os.path.join(place, "back.db")
        one = Etcd(folder, os.path.join(place, "first"))
        with one:
            one.ready()
            ctl(one, "put", "k", "v")
            for words in (["user", "add", "root:secret"], ["role", "add", "root"], ["user", "grant-role", "root", "root"],
                          ["role", "add", "readers"], ["role", "grant-permission", "readers", "read", "a", "m"],
                          ["user", "add", "reader:pw"], ["user", "grant-role", "reader", "readers"], ["auth", "enable"]):
                ctl(one, *words, check=False)
            before = secured(one)
            ctl(one, "--user", "root:secret", "snapshot", "save", saved)
            ctl(one, "--user", "root:secret", "put", "last", "so that its db has all that was before")
        two = cluster.members_of(os.path.join(place, "two"), 1)[0]
        code, _, err = restore(saved, two)
        expect_equal(code, 0, "restore: %s" % err)
        with cluster.running([two]):
            expect_equal(secured(two), before, "what keelfs restored of %s" % version)
            ctl(two, "--user", "root:secret", "snapshot", "save", back)
            code, _, err = keelfs("--endpoints", two.url, "--user", "root:secret", "--command-timeout=60s",
                                  "snapshot", "save", "--compact", saved + ".compact")
            expect_equal(code, 0, "save --compact: %s" % err)
        compact = cluster.members_of(os.path.join(place, "compact"), 1)[0]
        expect_equal(restore(saved + ".compact", compact)[0], 0, "exit status of the restore")
        with cluster.running([compact]):
            expect_equal(secured(compact), before, "what a compact snapshot restored")
        three = Etcd(folder, os.path.join(place, "second"))
        three.tool("snapshot", "restore", back, "--data-dir", three.data, "--name", "n1", "--initial-cluster",
                   three.initial_cluster, "--initial-cluster-token", "test", "--initial-advertise-peer-urls", three.peer_url)
        with three:
            tap.wait_until(lambda: "root" in ctl(three, "--user", "root:secret", "user", "list", check=False), 30, "etcd")
            expect_equal(secured(three), before, "what %s has of keelfs" % version)
        with cluster.running([successor_of(one)]) as (four,):
            expect_equal(secured(four), before, "what was taken over of %s" % version)
        tap.note("etcd %s" % version)


@test(limit=120)
def an_etcd_member_whose_peer_was_removed_is_healthy_with_its_old_flags(base):
    rig.need_program("etcd", "etcdctl")
    one = Etcd(next(versions())[0], os.path.join(base, "etcd"))
    gone = "http://127.0.0.1:%d" % free_ports(1)[0]
    with one:
        one.ready()
        added = json.loads(ctl(one, "member", "add", "n2", "--learner", "--peer-urls", gone, "-w", "json"))
        ctl(one, "member", "remove", "%x" % added["member"]["ID"])
    with cluster.running([successor_of(one, "--initial-cluster", "%s,n2=%s" % (one.initial_cluster, gone))]) as (taken,):
        expect_equal(status(taken).get("errors"), None, "errors")


@test(limit=240)
def a_stopped_etcd_member_is_taken_over_with_all_it_acknowledged(base):
    """etcd was killed while its database lagged behind its log. Its files are only read."""
    rig.need_program("etcd", "etcdctl")
    for folder, version in versions():
        one = Etcd(folder, os.path.join(base, version))
        one.flags.append("--backend-batch-interval=1h")
        with one:
            one.ready()
            fill(one)
            ctl(one, "put", "last", "in the log alone")
            before = content(one)
            members = ctl(one, "member", "list")
            code, _, err = keelfs("server", *one.flags[:-1])
            expect(code == 1 and "etcd is running" in err, "beside a running etcd: %s" % err)
            one.stop("kill")
        files = sums(os.path.join(one.data, "member"))
        db = open(os.path.join(one.data, "member", "snap", "db"), "rb").read()
        expect(b"in the log alone" not in db, "the db has the last write already: nothing is shown")
        one.flags.pop()
        with cluster.running([successor_of(one)]) as (two,):
            expect_equal(content(two), before, "what was taken over of %s" % version)
            expect_equal(ctl(two, "member", "list"), members, "the members")
            ctl(two, "put", "last", "of keelfs")
        with cluster.running([successor_of(one)]) as (two,):
            expect("of keelfs" in ctl(two, "get", "last"), "after another start")
        expect_equal(sums(os.path.join(one.data, "member")), files, "etcd's files")
        tap.note("etcd %s" % version)


@test(limit=120, soak="takes seconds of CPU")
def a_log_on_a_disk_of_its_own_is_taken_over_too(base):
    """With the same flags, --wal-dir among them: etcd's log stays where it is."""
    rig.need_program("etcd", "etcdctl")
    folder, _ = next(versions())
    log = os.path.join(base, "log")
    one = Etcd(folder, os.path.join(base, "one"))
    one.flags += ["--wal-dir", log]
    with one:
        one.ready()
        fill(one)
        ctl(one, "put", "last", "before the end")
        before = content(one)
        one.stop("kill")
    files = sums(log)
    expect(files, "etcd's log is elsewhere")
    for _ in range(2):  # and once more with the same flags
        with cluster.running([successor_of(one)]) as (two,):
            expect_equal(content(two), before, "what was taken over")
            expect("that directory still holds etcd's write-ahead log" in two.output(), two.output())
    expect_equal(sums(log), files, "etcd's log")


@test(limit=240, soak="six servers, and elections of stock etcd")
def three_etcd_members_are_taken_over_together(base):
    """One member lacks the last write, and gets it from a member that has it."""
    rig.need_program("etcd", "etcdctl")
    folder, _ = next(versions())
    ports = free_ports(3)
    trio = [Etcd(folder, os.path.join(base, "n%d" % (n + 1)), "n%d" % (n + 1), ports, n) for n in range(3)]
    for m in trio:
        m.__enter__()
    trio[0].ready()
    fill(trio[0])
    trio[1].stop("kill")
    tap.wait_until(lambda: "OK" in ctl(trio[0], "put", "last", "without n2", check=False), 30, "a leader")
    members, before = ctl(trio[0], "member", "list"), content(trio[0])
    for m in trio:
        m.__exit__()
    with cluster.running([successor_of(m) for m in trio]) as nodes:
        tap.wait_until(lambda: ctl(nodes[0], "member", "list", check=False).count(", false") == 3, 30,
                       "all of them to vote", pause=0.2)
        for node in nodes:
            expect_equal(content(node), before, "what each of them has")
        expect_equal(ctl(nodes[0], "member", "list"), members, "the members")
        nodes[0].kill()
        tap.wait_until(lambda: "OK" in ctl(nodes[1], "put", "last", "without n1", check=False), 30, "another leader")


@test(limit=120)
def a_cluster_that_grew_is_taken_over_and_serves_when_it_is_ready(base):
    """etcd's log has the members in the order of their addition, and also the changes that etcd refused."""
    rig.need_program("etcd", "etcdctl")
    folder, _ = next(versions())
    ports = free_ports(2)
    pair = [Etcd(folder, os.path.join(base, "n%d" % (n + 1)), "n%d" % (n + 1), ports, n) for n in range(2)]
    # An initial member's ID is the SHA-1 of its URL and the token. Choose a token that puts both IDs in the upper
    # half.
    token = next(t for t in map(str, range(1000))
                 if all(hashlib.sha1((m.peer_url + t).encode()).digest()[0] >= 0x80 for m in pair))
    for m in pair:
        m.flags += ["--initial-cluster-token", token, "--strict-reconfig-check=false"]
    with pair[0], pair[1]:
        one = pair[0].ready()
        for n in range(100):  # a learner with a smaller id, which never starts
            added = int(ctl(one, "member", "add", "n3", "--learner", "--peer-urls",
                            "http://127.0.0.%d:%d" % (n + 2, ports[0])).split()[1], 16)
            if added < 1 << 63:
                break
            ctl(one, "member", "remove", "%x" % added)
        for refused, why in ((["add", "again", "--peer-urls", one.peer_url], "already exists"),
                             (["update", "abc", "--peer-urls", "http://127.0.0.1:1"], "not found")):
            said = ctl(one, "member", *refused, check=False)
            expect(why in said, said)
        ctl(one, "put", "last", "of etcd")
        members = ctl(one, "member", "list")
    with cluster.running([successor_of(m) for m in pair]) as nodes:
        for node in nodes:  # at once, and not by a client that retries
            request = urllib.request.Request(node.url + "/v3/kv/put", b'{"key": "YQ=="}')
            urllib.request.urlopen(request).close()
        for node in nodes:
            expect_equal(ctl(node, "get", "last"), "last\nof etcd\n", "what was taken over")
            expect_equal(ctl(node, "member", "list"), members, "the members")


@test(limit=120)
def mirrors_work_both_ways(base):
    rig.need_program("etcd", "etcdctl")
    folder, _ = next(versions())
    with Etcd(folder, os.path.join(base, "etcd")) as one, cluster.running(cluster.members_of(base, 1)) as (two,):
        one.ready()
        for source, to, prefix in ((one, two, "/a/"), (two, one, "/b/")):
            ctl(source, "put", prefix + "before", "x")
            mirror = subprocess.Popen(["etcdctl", "--endpoints", source.url, "make-mirror", "--prefix", prefix, to.url],
                                      env=dict(os.environ, ETCDCTL_API="3"), stdout=subprocess.DEVNULL,
                                      stderr=subprocess.DEVNULL)
            tap.wait_until(lambda: ctl(to, "get", prefix + "before") != "", 20, "what was there", pause=0.1)
            ctl(source, "put", prefix + "after", "y")
            tap.wait_until(lambda: ctl(to, "get", prefix + "after") != "", 20, "what came later", pause=0.1)
            mirror.kill()
            mirror.wait()


GUIDE = os.path.join(ROOT, "docs/guides/ETCD.md")


def steps_of(text):
    """(command, output) of the indented lines."""
    found = []
    for line in text.split("\n"):
        if line.startswith("    $ "):
            found.append((line[6:], []))
        elif line.startswith("    ") and found:
            found[-1][1].append(line[4:])
    return found


def masked(lines):
    """Masks IDs and hashes, and ignores the order of IDs."""
    return sorted(re.sub(r"\b[0-9a-f]{7,16}\b|(?<=, )\d+$", "#", line) for line in lines)


@test(limit=240, soak="nine servers, and commands with etcdctl's default timeout")
def the_guide_is_what_happens(base):
    """docs/guides/ETCD.md, command by command, on other ports."""
    rig.need_program("etcd", "etcdctl", "bash")
    rig.need_fuse()
    text = open(GUIDE).read()
    steps = steps_of(text.split("\n## The etcd API")[0])
    written = [2379, 2380, 2389, 2390, 2399, 2400]
    ports = dict(zip(map(str, written), map(str, free_ports(6))))
    back = {real: port for port, real in ports.items()}

    def moved(line, to):
        return re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda m: to.get(m.group(), m.group()), line)

    for n in (1, 2, 3):
        client, peer = written[2 * n - 2:2 * n]
        os.makedirs(os.path.join(base, "mnt%d" % n))
        with open(os.path.join(base, "n%d.yml" % n), "w") as f:
            f.write(moved(
                "name: n%d\ndata-dir: n%d.etcd\n" % (n, n) +
                "listen-client-urls: http://127.0.0.1:%d\nadvertise-client-urls: http://127.0.0.1:%d\n" % (client, client) +
                "listen-peer-urls: http://127.0.0.1:%d\ninitial-advertise-peer-urls: http://127.0.0.1:%d\n" % (peer, peer) +
                "initial-cluster: %s\n" % ",".join("n%d=http://127.0.0.1:%d" % (i, written[2 * i - 1]) for i in (1, 2, 3)),
                ports))
    os.symlink(rig.keelfs(), os.path.join(base, "keelfs"))
    script = "".join("echo ---; %s\n" % moved(command, ports) for command, _ in steps)
    done = subprocess.run(["bash", "-c", script + "\nkill $(jobs -p); wait"], cwd=base, capture_output=True, text=True,
                          env=dict(os.environ, PATH=base + ":" + os.environ["PATH"]))
    got = [moved(part, back).rstrip("\n").split("\n") if part else [] for part in done.stdout.split("---\n")[1:]]
    expect_equal(len(got), len(steps), "commands that were run (%s)" % done.stderr)
    if os.environ.get("GUIDE") == "write":
        lines = [line for line in text.split("\n") if not line.startswith("    ") or line.startswith("    $ ")]
        with open(GUIDE, "w") as f:
            outputs = iter(got)
            f.write("\n".join("\n    ".join([line] + next(outputs)) if line.startswith("    $ ") else line for line in lines))
        return
    for (command, wanted), lines in zip(steps, got):
        expect_equal(masked(lines), masked(wanted), "what '%s' prints (%s)" % (command, done.stderr))


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
