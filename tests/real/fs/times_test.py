#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real times" tier=quick seconds=180
"""mtime and ctime move as on a local disk, and a member's mount and `keelfs mount` agree on them."""

import ctypes
import os
import subprocess

from harness import remote, rig, tap
from harness.inotify import Watcher
from harness.member import standalone
from harness.tap import expect, expect_equal, test

AT_FDCWD, RENAME_EXCHANGE = -100, 2


class Mounts(remote.TwoRemotes):
    def ensure(self):
        if not self.processes:
            member = standalone(mounts=["own"], mount_options=rig.PATIENT)
            self.processes = [member, remote.Remote(member.base, member.endpoint, "far", rig.PATIENT)]
            for process in self.processes:
                process.start()
            tap.wait_until(lambda: os.path.ismount(member.base + "/own"), 20, "the member's mount")

    def arguments(self):
        member, far = self.processes
        return member.base + "/own", far.root, member


def times(path):
    found = os.stat(path)
    return found.st_mtime_ns, found.st_ctime_ns


def shell(script, where):
    done = subprocess.run(["sh", "-ec", script], cwd=where, capture_output=True, text=True)
    expect_equal(done.returncode, 0, done.stdout + done.stderr)


@test()
def every_mount_shows_what_the_writer_saw(own, far, member):
    for writer in own, far:
        for mode in "w", "a", "r+":
            with open(writer + "/seen", mode + "b", buffering=0) as file:
                before = times(file.fileno())
                file.write(b"x")
                seen = times(file.fileno())
            expect(seen[0] > before[0] and seen[1] > before[1], "a write moves both times")
            expect_equal([times(own + "/seen"), times(far + "/seen")], [seen, seen], mode)


@test()
def a_change_that_changes_nothing_moves_times(own, far, member):
    shell("touch stamp", own)
    for script, moves_mtime in (": > stamp", True), ("chmod 644 stamp", False), ("truncate -s 0 stamp", True):
        before = times(far + "/stamp")
        shell(script, own)
        after = times(far + "/stamp")
        expect_equal((after[0] > before[0], after[1] > before[1]), (moves_mtime, True), script)


@test()
def moving_a_directory_moves_only_its_own_ctime(own, far, member):
    def state(name):
        both = [[times(f"{top}/{name}{path}") for path in ("", "/d", "/d/f")] for top in (own, far)]
        expect_equal(both[1], both[0], "the two mounts")
        return both[0]

    shell("mkdir -p a/d x/d; echo 1 > a/d/g; mv a/d/g a/d/f; echo 2 > x/d/f", own)
    was, other = state("a"), state("x")
    os.rename(far + "/a", far + "/b")
    moved = state("b")
    expect_equal(ctypes.CDLL(None).renameat2(AT_FDCWD, os.fsencode(far + "/b"), AT_FDCWD, os.fsencode(far + "/x"),
                                             RENAME_EXCHANGE), 0, "the exchange")
    for before, after in (was, moved), (moved, state("x")), (other, state("b")):
        expect_equal((after[0][0], after[1:]), (before[0][0], before[1:]), "all other times")
        expect(after[0][1] > before[0][1], "the directory's ctime moves")


@test()
def a_mount_that_starts_later_knows_the_times_of_directories(own, far, member):
    shell("mkdir late set; touch late/a late/b set/a; rm late/b set/a; touch -d 2001-01-01 set", own)
    later = remote.Remote(member.base, member.endpoint, "later", rig.PATIENT)
    try:
        later.start()
        for name in "/late", "/set":
            expect_equal(times(later.root + name), times(own + name), name)
    finally:
        later.stop()


@test()
def a_put_of_the_same_bytes_is_a_write(own, far, member):
    shell("printf v > put", own)
    before = times(far + "/put")
    subprocess.run([rig.keelfs(), "--endpoints", member.endpoint, "put", "/put", "v"], check=True, capture_output=True)
    after = times(far + "/put")
    expect(after[0] > before[0], "mtime moves")
    os.rename(own + "/put", own + "/put2")
    expect_equal(times(far + "/put2")[0], after[0], "after a rename")


@test()
def other_mounts_get_the_events_of_the_call(own, far, member):
    shell("mkdir events; touch events/f", own)
    cases = [("touch f", {"ATTRIB", "CLOSE_WRITE"}), ("chmod 600 f", {"ATTRIB"}), ("touch -c -h f", {"ATTRIB"}),
             ("touch -m -h f", {"MODIFY"}), ("touch new", {"CREATE", "ATTRIB", "CLOSE_WRITE"}),
             ("python3 -c 'import os; os.mknod(\"bare\")'", {"CREATE"})]
    watcher = Watcher()
    watcher.add(far + "/events")
    for number, (script, wanted) in enumerate([("true", None)] + cases):
        watcher.seen.clear()
        shell(f"{script}; mkdir end{number}", own + "/events")
        expect(watcher.until(lambda event: event.name == f"end{number}", 20), "the last event arrives")
        got = {event.kind for event in watcher.seen if not event.name.startswith("end")} - {"OPEN"}
        if wanted:
            expect_equal(got, wanted, script)
    watcher.close()


@test(limit=120, needs=["git"])
def git_rebases_on_one_mount_and_across_two(own, far, member):
    shell("""git init -q -b main repo; cd repo; git config user.name n; git config user.email n@example.org
             echo 0 > f; git add f; git commit -qm 0; git checkout -qb topic
             for i in 1 2; do echo $i > g; git add g; git commit -qm $i; done""", own)
    for number, where in enumerate((own, far)):
        shell(f"git checkout -q main; echo {number} >> f; git commit -qam more; git checkout -q topic", own + "/repo")
        shell("git diff-files --quiet; git rebase -q main; git diff-files --quiet", where + "/repo")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: Mounts("keelfs"))
