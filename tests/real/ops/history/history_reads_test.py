#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real history_reads" tier=ci seconds=540
"""The history commands read all the history that they need, with few requests."""

import base64
import contextlib
import http.client
import json
import os
import subprocess
import sys
import time

from harness import calls, remote, rig, tap, terminal
from harness.change_examples import changes, shell
from harness.commands import run
from harness.cutting_relay import HEADERS, CuttingRelay
from harness.gateway import flood
from harness.remote import served
from harness.tap import expect, expect_equal, test
from harness.undos import undo

PLENTY = 1000000


def put_each(server, keys):
    """Makes one revision for each key."""
    with contextlib.closing(http.client.HTTPConnection(server.endpoint)) as connection:
        for key in keys:
            connection.request("POST", "/v3/kv/put", json.dumps({"key": base64.b64encode(key.encode()).decode()}))
            expect("header" in json.load(connection.getresponse()), "a put failed")


def new_lease(server):
    return run(server, "lease", "grant", 3600).stdout.split()[1]


def requests_of(server, *words):
    relay = CuttingRelay(server.port)
    relay.allowed = PLENTY
    run(relay, *words)
    return PLENTY - relay.allowed


class RoundTrips(CuttingRelay):
    """Counts the client's writes that carry requests. A busy machine can only merge them."""
    count = 0

    def pass_requests(self, near, far):
        stream, at = b"", 24  # after the preface
        with contextlib.suppress(OSError):
            while data := near.recv(1 << 20):
                stream += data
                kinds = set()
                while at + 9 <= len(stream):
                    kinds.add(stream[at + 3])
                    at += 9 + int.from_bytes(stream[at:at + 3], "big")
                self.count += HEADERS in kinds
                far.sendall(data)


@test(limit=120)
def many_files_share_their_round_trips(base):
    with served(base) as (server, (root, _)):
        def expect_few(*words):
            relay = RoundTrips(server.port)
            output = run(relay, *words).stdout
            expect(relay.count <= 30, "%s takes %d round trips" % (words, relay.count))
            return output

        shell("mkdir d; cd d; umask 077; for n in {100..199}; do echo old >$n.conf; echo same >$n.txt; done", root)
        good = calls.revision(root)
        remote.run("--endpoints", server.endpoint, "txn", check=True,
                   input="\n" + "".join("put /d/%d.conf new\n" % n for n in range(100, 200)) + "\n\n")
        expect_equal(expect_few("changes", "/d", "--diff", "-n", 1).count("\n-old\n"), 100)
        expect_equal(expect_few("diff", good, "/d/").count("\n-old\n"), 100)
        expect_few("undo", "/d", good + 1, "--yes")
        run(server, "del", "--prefix", "/d/")
        expect_few("undo", "/d", calls.revision(root), "--yes")
        run(server, "del", "--prefix", "/d/")
        expect_few("revert", "/d/", "--prefix", "--to", good, "--non-atomic")
        expect_equal(calls.read(root + "/d/199.conf"), b"old\n")


def fill(server, count):
    """Puts the keys /d/0000 and so on, and returns what `get` prints for them."""
    for at in range(0, count, 128):
        puts = "".join("put /d/%04d v%d\n" % (n, n) for n in range(at, min(at + 128, count)))
        remote.run("--endpoints", server.endpoint, "txn", input="\n%s\n\n" % puts, check=True)
    return run(server, "get", "--prefix", "/d/").stdout


@test(limit=120)
def the_transactions_of_a_large_undo_share_their_round_trips(base):
    with served(base) as (server, (root, _)):
        wanted, relay = fill(server, 4000), RoundTrips(server.port)
        run(server, "del", "--prefix", "/d/")
        run(relay, "undo", "/d", calls.revision(root), "--yes")
        expect_equal(run(server, "get", "--prefix", "/d/").stdout, wanted)
        expect(relay.count < 4000 // 64, "%d round trips, which is one for each transaction" % relay.count)


@test(limit=120)
def a_conflict_among_concurrent_transactions_loses_nothing(base):
    with served(base) as (server, (root, _)):
        wanted, good = fill(server, 1000), calls.revision(root)
        run(server, "del", "--prefix", "/d/")

        class InterferingRelay(CuttingRelay):
            @staticmethod
            def pass_responses(far, near):
                with contextlib.suppress(OSError):
                    while data := far.recv(65536):
                        if calls.revision(root) == good + 2:  # the first transaction is alone
                            run(server, "put", "/d/0300", "other")
                        near.sendall(data)

        words = ["revert", "--prefix", "/d/", "--to", good, "--non-atomic"]
        said = run(InterferingRelay(server.port), *words, status=1).stderr
        restored = len(os.listdir(root + "/d")) - 1
        expect("another client changed" in said and "stopped after %d keys" % restored in said, said)
        expect_equal(calls.read(root + "/d/0300"), b"other")
        expect("reverted %d keys" % (1000 - restored) in run(server, *words).stdout, "the rest")
        expect_equal(run(server, "get", "--prefix", "/d/").stdout, wanted)


@test(limit=300)
def a_long_list_has_every_change_and_needs_no_more_memory(base):
    with served(base) as (server, (root, _)):
        shell("echo 1 >f; sleep 1.1; echo 2 >f", root)
        first, peaks = calls.revision(root), []
        flood(server, 40000)
        undo(server, "/f", first, "--yes")
        for writes in (20000, 60000):
            flood(server, writes)
            command = [rig.keelfs(), "--endpoints", server.endpoint, "changes", "-n", "0"]
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
                rows = process.stdout.read().splitlines()
                peaks.append(os.wait4(process.pid, 0)[2].ru_maxrss)
            expect_equal([int(row.split()[0]) for row in rows[:-1]], list(range(calls.revision(root), first - 1, -1)))
            expect("undone by" in rows[-2], rows[-2])
        tap.expect_rate(peaks[1] < 1.2 * peaks[0], "twice the history takes %s kB" % peaks)


@test(limit=120)
def a_directory_without_a_key_costs_no_request(base):
    with served(base) as (server, (root, _)):
        counts = []
        for form in ("/flat/%d-conf", "/deep/%d/conf"):
            put_each(server, [form % n for n in range(30)])
            run(server, "del", "--prefix", form[:6])
            counts.append(requests_of(server, "undo", form[:6], calls.revision(root), "--yes"))
        expect_equal(counts[1], counts[0])


@test(limit=120)
def the_warning_about_parts_does_not_read_each_one(base):
    with served(base) as (server, (root, _)):
        put_each(server, ["/%d%s" % (n, letter) for n in range(50) for letter in "ab"])
        flood(server, 3000)
        shell("sleep 1.1; for n in {0..49}; do mktemp -p .; rm $n[ab]; done", root)
        count = requests_of(server, "undo", "/", calls.revision(root), "--dry-run")
        expect(count < 40, "%d requests" % count)


@test(limit=120)
def the_warning_about_parts_survives_a_first_part_without_effect(base):
    """The first window of 2,048 events has the removal of some scratch directories, but not their creation."""
    script = """if True:
        import os, time
        for call in os.mkdir, os.rmdir:
            for n in range(50):
                call("scratch%d" % n)
        for n in "01":
            time.sleep(1.1)
            os.remove(n + "a")
            os.remove(n + "b")"""
    with served(base) as (server, (root, _)):
        put_each(server, ["/0a", "/0b", "/1a", "/1b"])
        subprocess.check_call([sys.executable, "-c", script], cwd=root)
        number = calls.revision(root)
        flood(server, 2000)
        said = undo(server, "/", number, "--dry-run")
        expect("only a part" in said, said)


@test(limit=120)
def a_revert_stays_one_change_across_a_stall_and_many_other_writes(base):
    with served(base) as (server, (root, _)):
        put_each(server, ["/d/%d" % n for n in range(70)])
        first_batch = calls.revision(root) + 1

        class StallingRelay(CuttingRelay):
            @staticmethod
            def pass_responses(far, near):
                with contextlib.suppress(OSError):
                    while data := far.recv(65536):
                        if calls.revision(root) == first_batch:
                            flood(server, 3000)
                            run(server, "put", "/stamp", "1")
                            time.sleep(1.1)
                        near.sendall(data)

        run(StallingRelay(server.port), "revert", "--prefix", "/d/", "--to", 1, "--non-atomic")
        revert, stamp = changes(server.endpoint, "/", "-n", "2")
        expect_equal((len(revert["files"]), revert["first_revision"], stamp["summary"]), (70, first_batch, "created stamp"))
        expect("and restore d/0, d/1, d/10 and 67 more" in undo(server, "/", revert["number"], "--dry-run"), "a part of it")
        run(server, "compaction", first_batch + 1)
        expect("may have been compacted" in undo(server, "/", status=1), "a revert without its first batch")


@test(limit=120)
def a_row_is_printed_before_older_history_is_read(base):
    with served(base) as (server, _):
        flood(server, 3000, int(new_lease(server), 16))
        run(server, "put", "/newest", "1")
        relay = CuttingRelay(server.port)
        relay.allowed = requests_of(server, "changes", "-n", 1)
        expect("created /newest" in run(relay, "changes", status=1).stdout, "the row, before the connection was cut")


@test(limit=300, soak="it makes 2,200 revisions")
def an_old_leased_key_does_not_prevent_an_undo(base):
    with served(base) as (server, (root, _)):
        run(server, "put", "/a", "good")
        for key in ("/leased", "/lock"):
            run(server, "put", key, "1", "--lease", new_lease(server))
        put_each(server, ["/busy"] * 2200)
        remote.run("--endpoints", server.endpoint, "txn", input="\nput /app/new 1\ndel /lock\n\n\n", check=True)
        undo(server, "/app", calls.revision(root), "--yes")
        shell("sleep 1.1; rm a leased", root)
        flood(server, 3000)
        undo(server, "/", next(one["number"] for one in changes(server.endpoint, "/") if one["summary"] == "deleted a"), "--yes")
        expect_equal(calls.read(root + "/a"), b"good")


@test(limit=300, soak="an overloaded etcd 3.4 can send its events too late")
def all_batches_of_etcds_history_are_read(base):
    rig.need_program("etcd")
    with served(base, "etcd") as (server, _):
        put_each(server, ["/d/f"] * 4100)
        for words in (("log", "/d/f"), ("changes", "/d")):
            expect_equal(len(run(server, *words).stdout.splitlines()), 4100, words[0])


class DistantRelay(CuttingRelay):
    """Each request is too short for a progress line of its own."""

    def pass_requests(self, near, far):
        with contextlib.suppress(OSError):
            while data := near.recv(1 << 20):
                time.sleep(0.25)
                far.sendall(data)


@test(limit=60)
def resolving_a_path_from_another_site_shows_progress(base):
    with served(base) as (server, roots):
        shell("mkdir d; echo 1 >d/f", roots[0])
        shown = terminal.shown([rig.keelfs(), "--endpoints", DistantRelay(server.port).endpoint, "log", roots[0] + "/d/f"])
        expect(shown.startswith(b"\rfinding the keys: "), shown)


@test(limit=60)
def planning_an_undo_from_another_site_shows_progress(base):
    with served(base) as (server, roots):
        shell("mkdir d; echo 1 >d/f", roots[0])
        shown = terminal.shown([rig.keelfs(), "--endpoints", DistantRelay(server.port).endpoint, "undo", "/d", "--dry-run"])
        expect(b"\rplanning: " in shown, shown)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
