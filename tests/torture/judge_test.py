#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "torture judge" tier=ci seconds=30 kind=slow
"""The judge, on histories whose verdict is known: one that says yes to all
proves nothing."""

import random

import workers
from harness import tap
from harness.tap import expect, test
from judge import Append, Call, Hold, Wrong, judge, judge_appends, judge_jobs, judge_locks

CHANGES = [(2, "a", "1"), (3, "b", "2"), (4, "a", "3"), (5, "a", None)]


def verdict(*calls, changes=CHANGES):
    try:
        judge(calls, changes)
    except Wrong as wrong:
        return str(wrong)
    return None


def call(kind, key, value, begin, end, revision=0, **more):
    return Call(kind, key, value, begin, end, more.pop("state", "ok"), revision, **more)


@test(plain=True)
def a_right_history_passes(*_):
    expect(verdict(call("put", "a", "1", 0, 1, 2), call("get", "a", "1", 2, 3, 3), call("put", "b", "2", 2, 3, 3),
                   call("write", "a", "3", 4, 9), call("read", "a", "3", 5, 6), call("delete", "a", None, 10, 11, 5),
                   call("read", "a", None, 12, 13), call("unlink", "a", None, 9, 11),
                   call("unlink", "a", None, 12, 13, took_place=False)) is None, "it was refused")


@test(plain=True)
def each_kind_of_lie_is_found(*_):
    lies = {
        "a lost write": [call("put", "b", "9", 0, 1, 4)],
        "a lost file": [call("put", "b", "2", 0, 1, 3), call("write", "b", "9", 2, 3)],
        "a wrong value": [call("get", "a", "1", 0, 1, 4)],
        "an old revision": [call("put", "a", "3", 0, 1, 4), call("get", "b", "2", 2, 3, 3)],
        "a stale file": [call("put", "a", "3", 0, 1, 4), call("read", "a", "1", 2, 3)],
        "a file from the future": [call("read", "a", "3", 0, 1), call("get", "a", "1", 2, 3, 3)],
        "a file that is gone and was there": [call("put", "a", "1", 0, 1, 2), call("read", "a", None, 2, 3),
                                              call("get", "a", "3", 4, 5, 4)],
        "a refused write that happened": [call("put", "a", "3", 0, 1, state="never")],
        "a swap over the wrong revision": [call("swap", "a", "3", 0, 1, 4, expected=1)],
        "a swap that should have won": [call("swap", "a", "9", 0, 1, 4, expected=4, took_place=False)],
        "an unlink of nothing": [call("put", "a", "3", 0, 1, 4), call("unlink", "b", None, 2, 3)],
        "a replacement that was lost": [call("put", "b", "2", 0, 1, 3), call("replace", "a", "9", 2, 3)],
        "a write before its time": [call("put", "b", "2", 0, 1, 3), call("write", "a", "1", 2, 3)],
    }
    for name, calls in lies.items():
        expect(verdict(*calls) is not None, "%s was not found" % name)


@test(plain=True)
def a_read_is_empty_only_while_its_mount_creates_the_file(*_):
    def reading(key, where):
        return verdict(call("put", "a", "3", 0, 1, 4), call("write", key, "9", 2, 6, where="m1", state="unknown"),
                       call("read", key, "", 3, 4, where=where))
    expect(reading("new", "m1") is None, "a new file may be empty")
    expect(reading("new", "m2") is not None, "another mount saw an empty file")
    expect(reading("b", "m1") is not None, "a file was empty while it was overwritten")


@test(plain=True)
def a_new_file_may_be_stored_empty_if_its_first_write_is_late(*_):
    def reading(key, value, revision):
        return verdict(call("get", key, value, 0, 1, revision), call("read", key, "", 2, 3, where="m2"),
                       call("write", "a", "4", 0, 4), call("write", "new", "5", 0, 4, state="unknown"),
                       changes=CHANGES + [(6, "a", ""), (7, "new", ""), (8, "b", ""), (9, "a", "4")])
    expect(reading("a", "", 8) is None, "a stored empty file may be read")
    expect(reading("a", "4", 9) is not None, "it was still empty after a write")
    expect(reading("b", "", 8) is not None, "an empty value has replaced another")
    expect(verdict(call("write", "a", "1", 0, 1), changes=[(2, "a", "")]) is not None, "a saved file stayed empty")
    expect(verdict(changes=[(2, "a", "")]) is not None, "no call made the empty file")


@test(plain=True)
def a_write_to_a_removed_file_is_seen_only_on_its_mount_and_in_its_time(*_):
    def reading(key, where, begin):
        return verdict(call("put", "a", "3", 0, 1, 4), call("write", key, "9", 2, 6, where="m1", state="unknown"),
                       call("read", key, "9", begin, 8, where=where))
    expect(reading("a", "m1", 3) is None, "it was refused")
    for wrong in ("a", "m2", 3), ("a", "m1", 7), ("b", "m1", 3):
        expect(reading(*wrong), "%s was accepted" % (wrong,))


@test(plain=True)
def a_write_that_is_never_stored_is_seen_only_if_its_file_was_removed(*_):
    def reading(key, *others, changes=CHANGES):
        return verdict(call("write", key, "9", 2, 9, where="m1", state="unknown"),
                       call("read", key, "9", 3, 4, where="m1", last_read=6), *others, changes=changes)

    def unlink(begin, where="m1", **more):
        return call("unlink", "new", None, begin, begin + 1, where=where, **more)
    before = call("put", "a", "3", 0, 1, 4)
    for name, wrong in {"a key that never existed": reading("new"),
                        "a key that was removed earlier": reading("a", call("delete", "a", None, 0, 1, 5)),
                        "a key that was removed later": reading("a", before, call("get", "a", "3", 7, 8, 4)),
                        "an unlink after the read": reading("new", unlink(7)),
                        "an unlink that found nothing": reading("new", unlink(4, took_place=False)),
                        "an unlink on another mount": reading("new", unlink(4, "m2", state="unknown"))}.items():
        expect(wrong and "read and never written" in wrong, "%s: %s" % (name, wrong))
    for name, wrong in {"a removal after the open": reading("a", before, call("get", "a", "3", 5, 6, 4)),
                        "a rename over it": reading("a", call("replace", "a", "3", 4, 5), changes=CHANGES[:3]),
                        "the unlink of a new file": reading("new", unlink(4))}.items():
        expect(wrong is None, "%s: %s" % (name, wrong))


@test(plain=True)
def a_watch_that_goes_back_or_repeats_is_found(*_):
    expect(verdict(changes=[(3, "a", "1"), (2, "b", "2")]), "order")
    expect(verdict(changes=[(3, "a", "1"), (4, "b", "1")]), "twice")


LOCKED = [(2, "lock/a", ""), (3, "lock/b", ""), (4, "g", "2/1.1"), (5, "lock/a", None), (6, "g", "3/2.1"),
          (7, "lock/b", None)]


def lock_verdict(*holds, changes=LOCKED):
    try:
        judge_locks(holds, changes, "lock", "g")
    except Wrong as wrong:
        return str(wrong)
    return None


def hold(key, revision, token, *writes):
    return Hold(1, 0, 1, "ok", key, revision, token, list(writes))


@test(plain=True)
def a_lock_that_one_has_at_a_time_passes(*_):
    expect(lock_verdict(hold("lock/a", 2, 2, ("2/1.1", "ok", 4), ("2/1.2", "never", 6)),
                        hold("lock/b", 5, 3, ("3/2.1", "ok", 6))) is None, "it was refused")
    expect(lock_verdict(hold("lock/a", 3, 2)) is None, "told a little later")


@test(plain=True)
def a_lock_held_twice_is_found(*_):
    expect(lock_verdict(hold("lock/b", 4, 3)), "given while another had it")
    expect(lock_verdict(changes=LOCKED + [(8, "g", "2/1.2")]), "an old token wrote after a newer one")
    expect(lock_verdict(hold("lock/a", 2, 2, ("2/1.9", "ok", 4))), "a write under it that is lost")
    expect(lock_verdict(hold("lock/a", 2, 2, ("2/1.1", "never", 4))), "a refused write that happened")


def jobs_verdict(text):
    try:
        judge_jobs("lock", [(*event.split(), 0) for event in ("start n1.1, start n2.1, " + text).split(", ")])
    except Wrong as wrong:
        return str(wrong)
    return None


@test(plain=True)
def a_job_that_runs_beside_its_successor_is_found(*_):
    expect(not jobs_verdict("step n1.1, step n1.1, step n2.1, failure n1.1, step n2.1"), "one after the other")
    expect(not jobs_verdict("step n1.1, crash n1, step n2.1, step n1.1, step n2.1"), "the holder's mount has crashed")
    expect(jobs_verdict("step n1.1, step n2.1, step n1.1"), "an overlap")
    expect(jobs_verdict("step n1.1, step n2.1, crash n2, step n1.1"), "the successor's mount has crashed")
    expect(jobs_verdict("crash n1, start n1.2, step n1.2, step n2.1, step n1.2"), "a crash before the job")
    expect(jobs_verdict("failure n1.1"), "no job ran")


@test(plain=True)
def a_torn_value_is_no_value(*_):
    chance = random.Random(1)
    for size in range(20):
        value = workers.value_of("7.%d" % size, chance)
        expect(workers.name_of(value) == "7.%d" % size, "a whole value")
        for cut in (1, len(value) // 2, len(value) - 1):
            expect(workers.name_of(value[:cut]).startswith("torn"), "a value of %d bytes cut at %d" % (len(value), cut))
        expect(workers.name_of(value + b"\0" * 9).startswith("torn"), "a value with zeros behind it")


@test(plain=True)
def each_lie_about_appended_lines_is_found(*_):
    def verdict_of(lines, *appends):
        try:
            judge_appends(appends, {"log": lines})
        except Wrong as wrong:
            return str(wrong)
        return None
    one, two, lost = (Append("log", "1.%d" % n, 1, "ok") for n in (1, 2, 3))
    maybe, never = Append("log", "2.1", 2), Append("log", "2.2", 2, "never")
    expect(verdict_of(["1.1", "1.2"], one, two, maybe, never) is None, "it was refused")
    expect(verdict_of(["2.1", "1.1", "1.2"], one, two, maybe) is None, "it was refused")
    for where, may_pass in (("", False), ("another mount", True)):
        later = Append("log", "2.3", 2, "ok", where)
        expect((verdict_of(["2.3", "2.1"], maybe, later) is None) == may_pass, "a line before a retried one")
    for name, lines in {"lost": ["1.1", "1.2"], "twice": ["1.1", "1.2", "1.1", "1.3"], "order": ["1.2", "1.1", "1.3"],
                        "refused": ["1.1", "1.2", "1.3", "2.2"], "torn": ["1.1", "1.2", "1.31.4"]}.items():
        expect(verdict_of(lines, one, two, lost, never) is not None, "%s was not found" % name)


class Nothing:
    plain = None

    def ensure(self):
        pass

    def arguments(self):
        return ()

    def unhang(self):
        pass

    def after(self):
        return ""

    def close(self):
        pass


tap.main("The judge of histories.", lambda _: Nothing())
