#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real members" tier=ci seconds=700 sanitize release=timing
"""Members come and go while the cluster runs, driven by stock etcdctl."""

import os
import shutil
import subprocess
import time

from harness import ROOT, calls, cluster, rig, tap, waits
from harness.membership import TIMEOUT, etcdctl, id_of, listed
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test

HEALTHY = 5.5  # seconds: voters must have been connected so long (etcd's HealthInterval)


def places(members, prefix):
    found = [(m.root, "%s-%s" % (prefix, m.name)) for m in members]
    for root, folder in found:
        os.mkdir(os.path.join(root, folder))
    return found


@test(limit=240, soak="40 s of load on five members")
def a_cluster_grows_from_one_to_three_to_five_and_loses_its_first_node_under_load(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        handles = cluster.write_for(6, places([first], "alone"))
        g.grow("n2")
        time.sleep(HEALTHY)
        g.grow("n3")
        logs = cluster.logs_of(handles, 60)
        time.sleep(HEALTHY)
        handles = cluster.write_for(14, places(g.members, "three"))
        g.grow("n4")
        time.sleep(HEALTHY)
        g.grow("n5")
        logs += cluster.logs_of(handles, 60)
        time.sleep(HEALTHY)
        handles = cluster.write_for(6, places(g.members[1:], "five"))
        time.sleep(1)
        g.remove(first)
        logs += cluster.logs_of(handles, 60)
        g.agree()
        for m in g.members:
            cluster.expect_kept(m.root, logs)
            names = {line.split()[1] for line in calls.read(m.root + "/.keelfs/members").decode().splitlines()}
            expect_equal(names, {"n2", "n3", "n4", "n5"}, "members on " + m.name)
        tap.note("%d writes acknowledged, all there" % sum(len(log.acknowledged) for log in logs))
        # Again with everything restarted: the flags say less than the data.
        for m in g.members:
            m.kill()
        for m in g.members:
            m.spawn()
        for m in g.members:
            m.wait_ready(30)
            cluster.expect_kept(m.root, logs)
        # The data of one that was removed is of no more use.
        first.spawn()
        tap.wait_until(lambda: not first.alive(), 20, "the removed member to end")
        expect("removed from the cluster" in first.output(), first.output()[-1500:])


@test(limit=60)
def members_may_have_long_names(base):
    """etcd lists them in full. These differ only after the 128 bytes that 0.2.0 stores."""
    with cluster.Cluster(base, 0) as g:
        g.all = g.members = [cluster.newcomer(base, "n%d" % n) for n in (1, 2)]
        names = ["x" + "\u00e9" * 126, "x" + "\u00e9" * 126 + "y" * 700]
        for m, name in zip(g.members, names):
            m.arguments += ["--name", name]
            m.knows(",".join("%s=%s" % (one, other.peer_url) for one, other in zip(names, g.members)))
        for _ in range(2):
            cluster.start_together(g.members)
            for m in g.members:
                tap.wait_until(lambda: set(listed([m])) == set(names), 20, "their names")
                shown = calls.read(m.root + "/.keelfs/members").decode()
                expect_equal({line.split()[1] for line in shown.splitlines()}, set(names), ".keelfs/members")
                expect_equal(calls.revision(m.root), 1, "the revision")
            for m in g.members:
                m.kill()


@test(limit=200)
def a_leader_that_is_stopped_transfers_its_leadership_first(base):
    """No election timeout passes once there is a leader. A split vote at the start can take two."""
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3"], ["--election-timeout", "50000"], 130)
        first, second, third = g.members
        g.led_by(first)
        expect_equal(first.stop(), 0, "the exit status")
        expect("transferring the leadership" in first.output(), first.output())
        calls.put(second.root + "/written", b"1")
        g.members = [second, third]
        g.led_by(second)
        third.freeze()  # connected, but it cannot take over
        expect_equal(second.stop(), 0, "the exit status without an heir")
        third.thaw()


@test(limit=60)
def a_member_that_is_there_does_not_look_at_the_flags_of_a_first_start(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        calls.put(first.root + "/kept", b"1")
        number = calls.attribute(first.root, "member_id")
        known = first.arguments
        for others in (["--initial-cluster", "another=http://127.0.0.1:9"], ["--initial-cluster-token", "other"],
                       ["--initial-cluster-state", "existing"], ["--initial-advertise-peer-urls", "http://127.0.0.1:9"],
                       ["--name", "renamed"]):
            expect_equal(first.stop(), 0, "the exit status")
            first.arguments = known + others
            first.start(30)
            expect_equal(calls.read(first.root + "/kept"), b"1", "with " + " ".join(others))
            expect_equal(calls.attribute(first.root, "member_id"), number, "its id with " + " ".join(others))
        expect_equal(list(listed([first])), ["renamed"], "the names")
        expect_equal(listed([first])["renamed"]["peerURLs"], [first.peer_url], "its peer URLs")


@test(limit=120)
def a_member_that_is_removed_while_it_sleeps_is_told_when_it_wakes(base):
    """Its connections have outlived the change, and no leader speaks to it."""
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        g.grow("n2")
        time.sleep(HEALTHY)
        late = g.grow("n3")
        time.sleep(HEALTHY)
        number = id_of(g.members, "n3")
        late.freeze()
        expect("removed from cluster" in waits.eventually(lambda: etcdctl(g.members[:2], "member", "remove", number)),
               "the removal")
        calls.put(first.root + "/k", b"1")
        late.thaw()
        woke = time.monotonic()
        tap.wait_until(lambda: not late.alive(), 20, "the removed member to end")
        tap.note("it ended %.2f s after it woke" % (time.monotonic() - woke))
        expect("removed from the cluster" in late.output(), late.output()[-1500:])
        late.reap()
        g.members.remove(late)
        g.agree()


@test(limit=120)
def a_learner_reads_and_is_promoted_when_it_is_in_sync(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        calls.put(first.root + "/before", b"1")
        late = cluster.newcomer(g.base, "n2", "existing", g.members)
        g.all.append(late)
        etcdctl(g.members, "member", "add", "n2", "--learner", "--peer-urls=" + late.peer_url)
        number = "%x" % listed(g.members)[late.peer_url]["ID"]
        said = etcdctl(g.members, "member", "promote", number, ok=False)
        expect("can only promote a learner member which is in sync with leader" in said, said)
        third = free_ports(1)[0]
        said = etcdctl(g.members, "member", "add", "n3", "--learner", "--peer-urls=http://127.0.0.1:%d" % third, ok=False)
        expect("too many learner members in cluster" in said, said)
        time.sleep(1.1)  # ids are made of URLs and the second
        said = etcdctl(g.members, "member", "add", "n3", "--peer-urls=" + late.peer_url, ok=False)
        expect("Peer URLs already exists" in said, said)
        late.start(30)
        g.members.append(late)
        tap.wait_until(lambda: "n2" in listed([first]), 20, "the learner to say its name")
        # Writes of the one member do not wait for the learner, which sees them all.
        calls.put(first.root + "/after", b"2")
        expect_equal(calls.read(late.root + "/before"), b"1", "a linearizable read on a learner")
        expect_equal(calls.read(late.root + "/after"), b"2", "a linearizable read on a learner")
        late.freeze()
        calls.put(first.root + "/alone", b"3")
        late.thaw()
        waits.eventually(lambda: etcdctl([first], "member", "promote", number))  # once it has caught up
        expect(not listed([first])["n2"].get("isLearner"), "it is a learner still")
        said = etcdctl([first], "member", "promote", number, ok=False)
        expect("can only promote a learner member" in said, said)
        expect_equal(calls.read(late.root + "/alone"), b"3", "after the promotion")


@test(limit=120)
def a_wiped_node_cannot_come_back_as_itself_but_as_a_new_member(base):
    with cluster.Cluster(base, options=cluster.patient()) as c:
        calls.put(c.members[0].root + "/kept", b"1")
        c.agree()
        _, (victim, _) = c.followers()
        expect_equal(calls.read(victim.root + "/kept"), b"1", "the value")
        tap.wait_until(lambda: all(m.output().count("published its name") >= 3 for m in c.members), 20, "all names")
        victim.kill()
        shutil.rmtree(victim.data)
        victim.spawn()
        tap.wait_until(lambda: not victim.alive(), 20, "the refusal")
        text = victim.output()
        expect("was in this cluster before" in text and "member remove" in text and "member add" in text, text[-1500:])
        expect_equal(calls.read(c.others(victim)[0].root + "/kept"), b"1", "the others go on")


@test(limit=120)
def a_member_moves_to_another_address(base):
    """The others must find it where `member update` says, without a restart of
    theirs."""
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        second = g.grow("n2")
        time.sleep(HEALTHY)
        third = g.grow("n3")
        calls.put(first.root + "/before", b"1")
        g.agree()
        for mover in (second, first):
            number = id_of(g.members, mover.name)
            old, port = mover.peer_url, free_ports(1)[0]
            new = "http://127.0.0.1:%d" % port
            rest = [m for m in g.members if m is not mover]
            tap.wait_until(lambda: "updated in cluster" in etcdctl(
                g.members, "member", "update", number, "--peer-urls=" + new, ok=False), 20, "the update")
            mover.stop()
            calls.put(rest[0].root + "/meanwhile", b"2")
            mover.peer_url = new
            mover.arguments = [a.replace(old, new) for a in mover.arguments]
            mover.start(30)
            expect_equal(listed(rest)[mover.name]["peerURLs"], [new], "where it is")
            calls.put(mover.root + "/after", mover.name.encode())
            expect_equal(calls.read(third.root + "/after"), mover.name.encode(), "a write through the one that moved")
            g.agree()
        g.remove(second)


@test(limit=120)
def the_last_one_left_goes_on_alone_when_it_is_forced_to(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        g.grow("n2")
        time.sleep(HEALTHY)
        g.grow("n3")
        calls.put(first.root + "/kept", b"1")
        g.agree()
        for m in g.members:
            m.kill()
        first.arguments.append("--force-new-cluster")
        first.start(30)
        expect_equal(calls.read(first.root + "/kept"), b"1", "what it had")
        expect_equal(set(listed([first])), {"n1"}, "members")
        calls.put(first.root + "/alone", b"2")
        first.kill()
        first.arguments.remove("--force-new-cluster")
        first.start(30)
        expect_equal(calls.read(first.root + "/alone"), b"2", "after a restart without the flag")
        expect_equal(set(listed([first])), {"n1"}, "members")
        given_up, g.members = g.members[1:], [first]
        g.grow("n4")
        expect_equal(calls.read(g.members[1].root + "/kept"), b"1", "on the new member")
        # Those who were given up are told when they come back, and stop.
        given_up[0].spawn()
        tap.wait_until(lambda: not given_up[0].alive(), 20, "one that was given up to stop")
        expect("removed from the cluster" in given_up[0].output(), given_up[0].output()[-1500:])


def change_byte(folder, text):
    """Of the one place in the folder's files that holds the text."""
    for name in os.listdir(folder):
        with open(os.path.join(folder, name), "r+b") as f:
            at = f.read().find(text)
            if at >= 0:
                f.seek(at)
                f.write(b"X")
                return
    raise tap.Failure("%r is in no file of %s" % (text, folder))


@test(limit=120)
def the_last_one_left_goes_on_alone_with_a_damaged_log(base):
    """What it lost nobody else can give back: it must not wait for that."""
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        g.grow("n2")
        for name, value in (("kept", b"1"), ("more", b"2"), ("damaged", b"needle"), ("behind", b"3")):
            calls.put("%s/%s" % (first.root, name), value)
        g.agree()
        for m in g.members:
            m.kill()
        change_byte(first.data + "/wal", b"needle")
        first.arguments.append("--force-new-cluster")
        first.start(30)
        for name, value in (("kept", b"1"), ("more", b"2")):
            expect_equal(calls.read("%s/%s" % (first.root, name)), value, "%s, written before the damage" % name)
        calls.put(first.root + "/alone", b"2")
        first.kill()
        first.arguments.remove("--force-new-cluster")
        first.start(30)
        expect_equal(calls.read(first.root + "/alone"), b"2", "after a restart without the flag")


def change(member, *flags, ok=True):
    """`keelfs member change`: several at once."""
    def attempt():
        done = subprocess.run([rig.keelfs(), "member", "change", "--endpoints", member.url, TIMEOUT, *flags],
                              capture_output=True, text=True)
        expect(not ok or "unhealthy cluster" not in done.stderr, done.stderr)
        return done
    done = waits.eventually(attempt)
    if ok:
        expect(done.returncode == 0, "keelfs member change %s: %s" % (" ".join(flags), done.stderr))
    return done.stdout if ok else "%d: %s" % (done.returncode, done.stderr)


def expect_refused(member, flags, words):
    def attempt():  # until the members have been connected long enough, the reason may be another
        said = change(member, *flags, ok=False)
        expect(said.startswith("1: ") and words in said, said)
    waits.eventually(attempt)


@test(limit=240)
def several_members_are_replaced_at_once_or_none_is(base):
    """One after the other the cluster would be at times of four, with a quorum of
    three; at once it goes from five old ones to three old and two new ones."""
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3", "n4", "n5"])
        time.sleep(HEALTHY)
        first, second, third = g.members[:3]
        g.led_by(first)
        old = listed(g.members)
        # What cannot be made whole is not made at all, whoever is asked.
        for flags, words in ((["--remove", "%x" % old["n2"]["ID"], "--remove", "77"], "member not found"),
                             (["--add", "n6=" + third.peer_url, "--remove", "%x" % old["n2"]["ID"]], "already exists")):
            expect_refused(third, flags, words)
        everybody = ["--remove=%x" % old["n%d" % n]["ID"] for n in range(1, 5)]
        expect_refused(third, [*everybody, "--add=n6=http://127.0.0.1:%d" % free_ports(1)[0]],
                       "not enough started members")
        expect_equal(change(third, "--remove", "nobody", ok=False)[:2], "2:", "an id that is none")
        expect_equal(listed(g.members), old, "the members after refusals")
        writers = cluster.Writers(places(g.members[2:], "meanwhile")).wait()
        comers = [cluster.newcomer(base, name, "existing", [], ()) for name in ("n6", "n7")]
        g.all = g.all + comers
        said = change(third, *["--add=%s=%s" % (m.name, m.peer_url) for m in comers],
                      "--remove=%x" % old["n1"]["ID"], "--remove=%x" % old["n2"]["ID"])
        told = said.split('ETCD_INITIAL_CLUSTER="')[1].split('"')[0]
        expect_equal({pair.split("=")[0] for pair in told.split(",")}, {"n3", "n4", "n5", "n6", "n7"}, "whom it names")
        for gone in (first, second):
            tap.wait_until(lambda: not gone.alive(), 20, "%s to stop" % gone.name)
            expect("removed from the cluster" in gone.output(), gone.output()[-1500:])
            gone.reap()
        for m in comers:
            m.knows(told)
            m.start(30)
        g.members = g.members[2:] + comers
        logs = writers.wait(soak_seconds=12).stop()
        g.agree()
        for m in g.members:
            cluster.expect_kept(m.root, logs)
        slowest = max(log.slowest for log in logs)
        tap.note("%d writes acknowledged, all there; the slowest took %.2f s" % (
            sum(len(log.acknowledged) for log in logs), slowest))
        # The leader was among those removed: it handed the leadership on.
        tap.expect_timely(slowest < cluster.ELECTION * tap.SLOW, "a write waited %.2f s, as for an election" % slowest)
        tap.wait_until(lambda: set(listed(g.members)) == {"n3", "n4", "n5", "n6", "n7"}, 20, "their names")
        # A learner takes a voter's place in one step.
        time.sleep(HEALTHY)
        g.grow("n8", learner=True)
        now = listed(g.members[:-1])
        leaver = g.members[0]
        tap.wait_until(lambda: change(g.members[1], "--promote=%x" % now["n8"]["ID"], "--remove=%x" % now["n3"]["ID"],
                                      ok=False).startswith("0:"), 30, "the promotion", pause=0.2)
        tap.wait_until(lambda: not leaver.alive(), 20, "n3 to stop")
        leaver.reap()
        g.members = g.members[1:]
        found = listed(g.members[:-1])  # the learner may not have heard yet that it is none
        expect_equal((set(found), any(m.get("isLearner") for m in found.values())),
                     ({"n4", "n5", "n6", "n7", "n8"}, False), "members in the end")
        g.agree()


@test(limit=120)
def leadership_moves_where_etcdctl_says(base):
    with cluster.Cluster(base, 0) as g:
        first = g.first()
        g.grow("n2")
        number = id_of(g.members, "n2")
        g.led_by(first)
        said = etcdctl([g.members[1]], "move-leader", number, ok=False)
        expect("no leader endpoint" in said or "not leader" in said, said)
        etcdctl([first], "move-leader", number)
        tap.wait_until(lambda: calls.attribute(first.root, "leader") == calls.attribute(
            g.members[1].root, "member_id"), 10, "the new leader")


@test(limit=300, soak="a long demonstration under load")
def the_transcript_of_the_documentation_happens(base):
    """examples/members.sh, which anybody can watch: ./dev demo --members."""
    script = os.path.join(ROOT, "examples", "members.sh")
    port = 20000 + 40 * (os.getpid() % 250)
    folder = os.path.join(base, "transcript")
    with open(os.path.join(base, "out"), "w+") as out:
        done = subprocess.run([script, folder], stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                              env={**os.environ, "KEELFS": rig.keelfs(), "PORT": str(port)},
                              preexec_fn=rig.die_with_parent)
        out.seek(0)
        text = out.read()
    for mount in rig.mounts_below(folder):
        rig.unmount(mount)
    expect(done.returncode == 0, "it ended with %d:\n%s" % (done.returncode, text[-3000:]))
    expect_equal(text.count(" writes acknowledged, 0 lost"), 5, "members that have everything")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
