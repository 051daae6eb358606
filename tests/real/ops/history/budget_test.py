#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real budget" tier=ci seconds=1800 disk
"""The history budget (docs/operations/HISTORY.md): history never fills the store.

The demonstration at its full size:
    KEELFS_SOAK=1 WRITES=1000000 KEELFS=build/cmd/keelfs tests/real/ops/history/budget_test.py "logs and files"
"""

import base64
import errno
import json
import os
import random
import re
import urllib.error
import urllib.request

from harness import calls, release, remote, rig, tap
from harness.handover import hand_over
from harness.quotas import DATA, MB, with_quotas, facts, keelfs, restore, stored
from harness.tap import expect, expect_equal, test


def health(m):
    return calls.read(m.root + "/.keelfs/health").decode()


def value(number, size=MB):
    """Versions share no bytes."""
    return random.Random("%d %d" % (tap.SEED, number)).randbytes(size)


def rewrite(m, count, size=MB):
    for n in range(count):
        calls.put(m.root + "/file", value(n, size))


def is_refused(m, name, data):
    try:
        calls.put(m.root + name, data)
    except OSError as e:
        expect_equal(e.errno, errno.ENOSPC, "the error")
        return True
    return False


def fill(m, name_of):
    """Writes until the store refuses; returns the number of files written."""
    for n in range(40):
        if is_refused(m, name_of(n), value(n, MB // 2)):
            return n
    raise tap.Failure("20 MB were accepted")


def wait_for(m, field, wanted):
    tap.wait_until(lambda: facts(m)[field] == wanted, 20, "%s: %s on %s" % (field, wanted, m.name), pause=0.05)


@test(limit=120)
def renames_keep_to_the_quota(base):
    """A rename writes a new version of each key that it moves. Only large values are shared."""
    def rename_often(names):
        for _ in range(30):
            os.rename(m.root + names[0], m.root + names[1])
            names.reverse()
            used = int(facts(m)["store_used_bytes"])
            expect(used < 16 * MB, "%d bytes are in use" % used)

    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        os.mkdir(m.root + "/a")
        for n in range(400):
            calls.put("%s/a/%d" % (m.root, n), value(n, 1500))
        names = ["/a", "/b"]
        rename_often(names)  # the budget makes room
        keelfs(m, "history-budget", "off")
        expect_equal(calls.errno_of(rename_often, names), "ENOSPC", "renames without the budget")
        for n in range(400):
            expect_equal(calls.read("%s%s/%d" % (m.root, names[0], n)), value(n, 1500), "a file")
            os.unlink("%s%s/%d" % (m.root, names[0], n))
        os.rmdir(m.root + names[0])


@test(limit=120)
def a_burst_of_large_files_is_never_refused_but_live_data_is(base):
    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        calls.put(m.root + "/first", b"1")
        expect_equal(facts(m)["history_budget"], "on", "the budget of a new cluster")
        expect(re.fullmatch(r"20\d\d-.*T.*Z", facts(m)["history_since"]), facts(m)["history_since"])
        rewrite(m, 12, 3 * MB)
        expect_equal(calls.read(m.root + "/file"), value(11, 3 * MB), "the file")
        expect(not m.said("NOSPACE"), "an alarm was raised")

        os.unlink(m.root + "/file")
        count = fill(m, "/live{}".format)
        expect(count >= 12, "only %d files of 0.5 MB fit into 8 MB" % count)
        tap.wait_until(lambda: "NOSPACE" in health(m), 20, "the alarm")
        for n in range(4):
            os.unlink("%s/live%d" % (m.root, n))
        expect(not is_refused(m, "/after", value(0)), "deleting made no space")
        compacted = facts(m)["compact_revision"]
        keelfs(m, "compaction", compacted)  # etcd's recipe works although the budget was first
        expect("has been compacted" in keelfs(m, "compaction", compacted, fails=True), "a repeated compaction")


def copy(path, data):
    """Writes as cp does; returns the error."""
    def write():
        with open(path, "wb", buffering=0) as f:
            for at in range(0, len(data), 1 << 17):
                f.write(data[at:at + (1 << 17)])
    return calls.errno_of(write)


@test(limit=120)
def a_file_that_can_never_fit_displaces_no_history(base):
    with with_quotas(base, [8 * MB], mount_options="publish_idle=1h,publish_max=1h") as c:
        m = c.members[0]
        rewrite(m, 4)
        expect_equal(copy(m.root + "/huge", DATA * 3), "ENOSPC", "a copy")
        with open(m.root + "/allocated", "wb") as f:
            expect_equal(calls.errno_of(os.posix_fallocate, f.fileno(), 0, 9 * MB), "ENOSPC", "fallocate")
        c.stop()
        m.arguments += ["--max-value-bytes", str(7 * MB)]
        c.start()
        expect_equal(copy(m.root + "/long", DATA * 3), "EFBIG", "a copy beyond the size limit")
        calls.put(m.root + "/after", b"1")
        expect_equal((facts(m)["compact_revision"], health(m)), ("0", "ok\n"), "the compact revision and the health")


@test(limit=120)
def idle_readers_resume_after_compactions_and_a_reload(base):
    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        calls.put(m.root + "/idle", b"1")
        far = remote.Remote(base, m.url, "far", rig.PATIENT)
        try:
            far.start()
            start = "/.keelfs/log@%d/idle" % calls.revision(m.root)
            watch = {"create_request": {"key": "L2lkbGU=", "progress_notify": True}}
            with open(m.root + start, "rb") as own, open(far.root + start, "rb") as other:
                expect_equal([json.loads(log.readline())["value"] for log in (own, other)], ["1", "1"], "first lines")
                with urllib.request.urlopen(m.url + "/v3/watch", json.dumps(watch).encode(), 20 * tap.SLOW) as stream:
                    stream.readline()
                    rewrite(m, 12)
                    keelfs(m, "history-budget", "--min-age", "1h")  # no more compactions
                    compacted = int(facts(m)["compact_revision"])
                    expect(compacted > 3, "the compact revision is %d" % compacted)
                    while int(json.loads(stream.readline())["result"]["header"]["revision"]) < compacted:
                        pass
                hand_over(m)
                calls.put(m.root + "/idle", b"2")
                expect_equal([json.loads(log.readline())["value"] for log in (own, other)], ["2", "2"], "next lines")
            far.stop()
        finally:
            far.close()


@test(limit=180)
def the_smallest_quota_decides_under_any_leader(base):
    with with_quotas(base, [8 * MB, 1000 * MB, 1000 * MB]) as c:
        small, large, other = c.members
        for m in c.members:
            wait_for(m, "history_budget", "on")
        for leader in (small, large):
            if c.leader() is not leader:
                keelfs(c.leader(), "move-leader", facts(leader)["member_id"])
            rewrite(small, 10)
        rewrite(large, 10)
        tap.wait_until(lambda: int(facts(small)["store_used_bytes"]) < 8 * MB, 20, "the small member's compaction")
        expect(not small.said("NOSPACE"), "an alarm was raised")
        keelfs(other, "history-budget", "off")
        wait_for(small, "history_budget", "off")


@test(limit=120)
def without_the_budget_everything_warns_and_the_flag_ends_the_alarm(base):
    with with_quotas(base, [8 * MB], ["--auto-compaction-retention", "72h"]) as c:
        m = c.members[0]
        rewrite(m, 4)
        expect_equal((facts(m)["history_budget"], health(m)), ("off", "ok\n"), "at half of the quota")
        while stored(m) < 6.5 * MB:
            calls.put(m.root + "/file", os.urandom(MB // 2))
        with urllib.request.urlopen(m.url + "/health") as answer:
            web = json.load(answer)
        with urllib.request.urlopen(m.url + "/v3/maintenance/status", b"{}") as answer:
            status = json.load(answer)
        expect_equal(web["health"], "true", "/health")
        for text in (health(m), web["warning"], status["quotaWarning"], keelfs(m, "endpoint", "health")):
            expect("--history-budget=on" in text, "no warning in %r" % text)
        tap.wait_until(lambda: m.said("--history-budget=on"), 20, "the warning in the log")
        fill(m, lambda _: "/file")
        tap.wait_until(lambda: "NOSPACE" in health(m), 20, "the alarm")
        expect("--history-budget=on" in health(m), "the alarm comes without the remedy")
        expect_equal(facts(m)["compact_revision"], "0", "the compact revision")
        c.stop()
        m.arguments += ["--history-budget=on"]
        c.start()
        tap.wait_until(lambda: health(m) == "ok\n", 20, "the end of alarm and warning")
        rewrite(m, 3)


@test(limit=120)
def the_minimum_age_holds_and_survives_both_snapshot_formats(base):
    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        for words in (["maybe"], ["on", "off"], ["--min-age=-1h"]):
            keelfs(m, "history-budget", *words, fails=True)
        setting = "history budget: on, minimum age 86400s\n"
        expect_equal(keelfs(m, "history-budget", "--min-age", "24h"), setting, "the setting")
        calls.put(m.root + "/file", b"1")
        for name, flags in (("/default.db", []), ("/compact.db", ["--compact"])):
            keelfs(m, "snapshot", "save", base + name, *flags)
            restore(c, base + name)
            expect_equal(keelfs(m, "history-budget"), setting, "the setting from " + name)
        fill(m, lambda _: "/file")
        tap.wait_until(lambda: "NOSPACE" in health(m), 20, "the alarm")
        expect_equal(facts(m)["compact_revision"], "0", "the compact revision")
        keelfs(m, "history-budget", "--min-age", "1s")
        tap.wait_until(lambda: health(m) == "ok\n", 20, "history to age")


@test(limit=900, soak="builds 0.2.0")
def data_of_the_second_release_keeps_its_history_until_the_budget_is_turned_on(base):
    c = with_quotas(base, [8 * MB] * 3)
    previous = release.build("0.2.0")
    for m in c.members:
        m.binary = previous
    with c:
        rewrite(c.members[0], 3)
        c.stop()
        for m in c.members:
            m.binary = None
        c.start()
        m = c.members[0]
        fill(m, lambda _: "/file")
        expect_equal((facts(m)["history_budget"], facts(m)["compact_revision"]), ("off", "0"), "after the upgrade")
        keelfs(m, "history-budget", "on")
        tap.wait_until(lambda: all(health(m) == "ok\n" for m in c.members), 30, "the end of the alarm")
        rewrite(m, 20)


def call(m, path, **body):
    with urllib.request.urlopen(m.url + "/v3/" + path, json.dumps(body).encode(), 60 * tap.SLOW) as answer:
        return json.load(answer)


def coded(data):
    return base64.b64encode(data).decode()


def warning(m):
    return call(m, "maintenance/status").get("quotaWarning", "")


def put_key(m, size):
    call(m, "kv/put", key=coded(b"key"), value=coded(os.urandom(size)))


@test(limit=120)
def writes_resume_after_one_revision_has_deleted_a_full_store(base):
    """Its tombstones are as large as the keys were, and only the compaction of a later revision removes them."""
    def flood_and_delete():
        try:
            for batch in range(200):
                call(m, "kv/txn", success=[{"request_put": {"key": coded(b"a%0200d" % (100 * batch + n))}}
                                           for n in range(100)])
        except urllib.error.HTTPError as error:
            expect(b"database space exceeded" in error.read(), error)
        else:
            raise tap.Failure("the store did not fill up")
        keelfs(m, "del", "--prefix", "a")

    def compact():
        keelfs(m, "compaction", "--physical", str(calls.revision(m.root)))
        tap.wait_until(lambda: health(m) == "ok\n", 20, "the end of the alarm")

    with with_quotas(base, [2 * MB]) as c:
        m = c.members[0]
        flood_and_delete()
        stored(m)  # flushes the tombstones
        rewrite(m, 3, MB // 10)

        keelfs(m, "history-budget", "off")
        flood_and_delete()
        compact()
        call(m, "lease/grant", TTL=600)
        put_key(m, 1)
        compact()
        rewrite(m, 3, MB // 10)


@test(limit=240)
def history_is_freed_however_many_small_revisions_precede_it(base):
    def has_shrunk():
        expect_equal(warning(m), "", "the warning")
        return stored(m) <= 5.6 * MB

    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        for name, write in (("rows", lambda: put_key(m, 50000)),
                            ("chunks", lambda: calls.put(m.root + "/file", os.urandom(100000)))):
            keelfs(m, "history-budget", "off")
            keelfs(m, "compaction", "--physical", facts(m)["revision"])
            for _ in range(400):
                put_key(m, 10)
            while stored(m) < 6.6 * MB:
                for _ in range(8):
                    write()
            keelfs(m, "history-budget", "on")
            tap.wait_until(has_shrunk, 60, "the compaction of old " + name, pause=0.05)
            expect(int(facts(m)["compact_revision"]) < calls.revision(m.root), "all history is gone")
            put_key(m, 10)
        expect(not m.said("delete data"), "the log advises deleting data")


@test(limit=120)
def the_warning_names_what_fills_the_store(base):
    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        keelfs(m, "history-budget", "--min-age", "1h")
        while stored(m) < 6.6 * MB:
            calls.put(m.root + "/file", os.urandom(MB // 2))
        text = tap.wait_until(lambda: warning(m), 20, "the warning", pause=0.05)
        expect("lower --history-min-age" in text and "delete" not in text, text)
        compacted = facts(m)["revision"]
        keelfs(m, "compaction", "--physical", compacted)
        keelfs(m, "history-budget", "--min-age", "0s")
        for n in range(12):
            calls.put("%s/live%d" % (m.root, n), os.urandom(MB // 2))
            stored(m)
        tap.wait_until(lambda: "delete data" in warning(m), 20, "the warning about live data", pause=0.05)
        expect_equal(facts(m)["compact_revision"], compacted, "the compact revision, with little history")


def resumes(m, key, revision):
    """Whether a watch of the key or prefix gets an event instead of being cancelled."""
    end = key[:-1] + "0" if key.endswith("/") else ""
    request = {"create_request": {"key": coded(key.encode()), "range_end": coded(end.encode()), "start_revision": revision}}
    with urllib.request.urlopen(m.url + "/v3/watch", json.dumps(request).encode(), 60 * tap.SLOW) as stream:
        stream.readline()
        return "events" in json.loads(stream.readline())["result"]


def write_idle_history(m):
    """Returns a compacted revision.  From there to the compact revision, /gone/ changed and /idle/ did not."""
    for key in ("/idle/a", "/gone/a"):
        keelfs(m, "put", key, "1")
    start = calls.revision(m.root) + 1
    keelfs(m, "del", "/gone/a")
    rewrite(m, 12)
    keelfs(m, "history-budget", "--min-age", "1h")  # no more compactions
    for key in ("/idle/a", "/gone/a"):
        keelfs(m, "put", key, "2")
    stored(m)
    return start


@test(limit=120)
def idle_watches_resume_after_a_restore_unless_it_marks_history_compacted(base):
    with with_quotas(base, [8 * MB]) as c:
        m = c.members[0]
        start = write_idle_history(m)
        keelfs(m, "snapshot", "save", base + "/default.db")
        keelfs(m, "snapshot", "save", "--compact", base + "/compact.db")
        restore(c, base + "/compact.db")
        expect_equal([resumes(m, key, start) for key in ("/idle/a", "/idle/", "/gone/")], [True, True, False], "compact")
        restore(c, base + "/default.db")
        expect_equal([resumes(m, key, start) for key in ("/idle/a", "/gone/")], [True, False], "default")
        os.rename(base + "/compact.db", base + "/marked.db")
        restore(c, base + "/marked.db", "--bump-revision", "10", "--mark-compacted")
        expect(not resumes(m, "/idle/a", start), "a watch resumed from before the restore")


WRITES = int(os.environ.get("WRITES", 50000))


def write_log_and_files(root, number, count, rotate_at):
    """One of ten writers: a log and ten files, in turns."""
    log, size = "%s/log/service-%d.log" % (root, number), 0
    for n in range(count // 2):
        with open(log, "ab") as f:
            size += f.write(b"%099d\n" % n)
        if size >= rotate_at:
            os.replace(log, log + ".1")
            size = 0
        calls.put("%s/etc/file-%d-%d.conf" % (root, number, n % 10), value(n % 30000, 300))
    expect_equal(calls.read("%s/etc/file-%d-%d.conf" % (root, number, n % 10)), value(n % 30000, 300), "a file")
    if size:
        expect_equal(calls.read(log), b"".join(b"%099d\n" % i for i in range(n + 1 - size // 100, n + 1)), log)


@test(limit=600 + WRITES // 100, soak="50,000 writes")
def logs_and_files_are_written_without_end(base):
    """64 bytes of quota for each write; the logs and their predecessors take a sixth of it."""
    quota = 64 * WRITES
    with with_quotas(base, [quota]) as c:
        m = c.members[0]
        os.mkdir(m.root + "/log")
        os.mkdir(m.root + "/etc")
        writers = [calls.in_child(lambda n=n: write_log_and_files(m.root, n, WRITES // 10, quota // 128))
                   for n in range(10)]
        expect_equal([calls.join(w) for w in writers], [0] * 10, "the writers' results")
        expect(not m.said("NOSPACE"), "an alarm was raised")
        keelfs(m, "history-budget", "off")  # so that all sizes are of one state
        original, now = stored(m), facts(m)
        tap.note("%d writes, none refused; quota %d; %d compactions; revisions %s to %s are kept" % (
            WRITES, quota, m.output().count("within --history-budget"), now["compact_revision"], now["revision"]))
        tap.note("store: %d bytes in use, file of %s" % (original, now["store_bytes"]))
        keelfs(m, "snapshot", "save", base + "/default.db")
        keelfs(m, "snapshot", "save", "--compact", base + "/compact.db")
        for name in ("/default.db", "/compact.db"):
            restore(c, base + name)
            tap.note("%s: %d bytes; restored store: %d" % (name[1:], os.path.getsize(base + name), stored(m)))
            expect(stored(m) < original * 1.2, "the restored store is larger")
            expect_equal(facts(m)["revision"], now["revision"], "the revision")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
