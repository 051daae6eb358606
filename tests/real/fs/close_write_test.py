#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real close_write" tier=quick seconds=300
"""CLOSE_WRITE means that the writer closed the file (guarantee E3).

Each scenario runs in a local directory and on a mount. It pauses at every `yield`. There, the watchers on all kinds of
mount must have got the same events as the local one, and must have read the same bytes at each CLOSE_WRITE."""

import contextlib
import os
import signal
import subprocess

from harness import calls, handover, inotify, rig, tap
from harness.mount_rig import ARRIVES, MountRig, rig_of_its_own
from harness.tap import expect, expect_equal, test

MASK = inotify.CHANGES & ~inotify.MASKS["OPEN"] | 0x4000000  # IN_EXCL_UNLINK
NEW = os.O_WRONLY | os.O_CREAT
MODES = {"remote": "", "cache": "consistency=available,cache_dir={base}/cache", "serializable": "consistency=serializable",
         "pages": "data=pages", "plain": "keys=plain", "noopen": "ro,consistency=serializable,noopen"}
WATCHED = ["own", "member", "remote", "cache", "serializable", "pages", "plain"]


class Observer:
    def __init__(self, directory):
        self.directory = directory
        self.watcher = inotify.Watcher()
        self.watcher.add(directory, mask=MASK)

    def take(self, fence, awaited=()):
        """The events before the creation of `fence`, and what was read after each CLOSE_WRITE."""
        for text in (*awaited, "CREATE|ISDIR " + fence):
            expect(self.watcher.until(lambda e: repr(e) == text, ARRIVES), f"no {text} in {self.directory}: {self.watcher.seen}")
        events, self.watcher.seen = [e for e in self.watcher.seen if not e.name.startswith("fence")], []
        closed = [e.name for e in events if e.kind == "CLOSE_WRITE"]
        return {repr(e) for e in events}, [(name, calls.read_or_none(f"{self.directory}/{name}")) for name in closed]


def compare(site, scenario, writer="own", watched=WATCHED):
    name, local = site.fresh(), rig.directory()
    with contextlib.ExitStack() as stack:
        reference = Observer(local)
        observers = [Observer(site.roots[mount] + name) for mount in watched]
        for observer in reference, *observers:
            stack.callback(observer.watcher.close)
        # A mount raises the events of remote changes in order, so the fence is made through the API.
        for step, _ in enumerate(zip(scenario(local), scenario(site.roots[writer] + name))):
            fence = f"fence{step}"
            os.mkdir(f"{local}/{fence}")
            events, reads = reference.take(fence)
            for observer in observers:
                for text in events:
                    observer.watcher.until(lambda e: repr(e) == text, ARRIVES)
            site.ctl("put", f"{name}/{fence}/", "")
            for observer in observers:
                got, got_reads = observer.take(fence, events)
                where = f"{scenario.__name__}, step {step}, written on {writer}, watched in {observer.directory}"
                expect_equal(got, events, "events of " + where)
                if observer.directory.startswith(site.roots[writer] + "/"):  # a commit after the close repeats the event
                    expect(set(got_reads) == set(reads), "the values at CLOSE_WRITE of " + where)
                else:
                    expect(got_reads == reads, f"{len(got_reads)} values at CLOSE_WRITE instead of {len(reads)} of {where}")


def exclusive_creation(d):
    fd = os.open(d + "/f", NEW | os.O_EXCL)
    yield
    os.write(fd, b"value")
    os.close(fd)
    yield


def creation_without_a_write(d):
    for number, how in enumerate((NEW, NEW | os.O_TRUNC, NEW | os.O_EXCL, os.O_CREAT, os.O_CREAT | os.O_EXCL)):
        os.close(os.open(f"{d}/f{number}", how))
    yield


def commits_while_open(d):
    fd = os.open(d + "/f", NEW | os.O_APPEND)
    os.write(fd, b"synced")
    os.fsync(fd)
    yield
    os.write(fd, b" idle")
    yield
    os.close(fd)
    yield
    fd = os.open(d + "/f", os.O_WRONLY | os.O_SYNC | os.O_TRUNC)
    os.write(fd, b"O_SYNC")
    yield
    os.close(fd)
    yield


def large_value(d):
    fd = os.open(d + "/f", NEW | os.O_EXCL)
    os.write(fd, bytes(range(256)) * 8192)
    os.fsync(fd)
    yield
    os.close(fd)
    yield


def truncation(d):
    calls.put(d + "/f", b"value")
    yield
    os.truncate(d + "/f", 4)
    yield
    fd = os.open(d + "/f", os.O_WRONLY)
    os.ftruncate(fd, 2)
    os.fsync(fd)
    yield
    os.close(fd)
    yield


def attributes_through_a_descriptor(d):
    calls.put(d + "/f", b"value")
    yield
    fd = os.open(d + "/f", os.O_WRONLY)
    os.utime(fd)
    yield
    os.close(fd)
    yield


def copied_and_inherited_descriptors(d):
    fd = os.open(d + "/f", NEW | os.O_EXCL)
    os.write(fd, b"1")
    os.fsync(fd)
    os.close(os.dup(fd))
    subprocess.run(["true"], stdout=fd, check=True)
    yield
    child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=fd)
    os.close(fd)
    yield
    child.communicate(b"2")
    yield


def killed_writer(d):
    fd = os.open(d + "/f", NEW)
    child = subprocess.Popen(["sleep", "600"], stdout=fd, preexec_fn=rig.die_with_parent)
    os.write(fd, b"value")
    os.fsync(fd)
    os.close(fd)
    yield
    child.kill()
    child.wait()
    yield


def renamed_and_removed_while_open(d):
    fds = [os.open(f"{d}/{name}", NEW | os.O_EXCL) for name in ("f", "gone")]
    for fd in fds:
        os.write(fd, b"value")
        os.fsync(fd)
    yield
    os.rename(d + "/f", d + "/g")
    os.unlink(d + "/gone")
    yield
    for fd in fds:
        os.close(fd)
    yield


SCENARIOS = [exclusive_creation, creation_without_a_write, commits_while_open, large_value, truncation,
             attributes_through_a_descriptor, copied_and_inherited_descriptors, killed_writer, renamed_and_removed_while_open]


@test(limit=120)
def every_mount_reports_the_closes_of_a_members_mount(site):
    for scenario in SCENARIOS:
        compare(site, scenario)


@test(limit=120)
def the_closes_of_a_remote_mount_are_reported(site):
    for scenario in SCENARIOS:
        compare(site, scenario, "cache", ["cache", "member"])


@test(limit=120, needs=["tar", "install", "dd"])
def programs_raise_close_write_once_for_the_complete_file(site):
    source = rig.directory()
    calls.put(source + "/s", b"line\n" * 1000)
    subprocess.run(["tar", "cf", "t", "s"], cwd=source, check=True)

    def programs(d):
        for command in ("cp $0/s a", "cp -p $0/s b", "install $0/s c", "tar xf $0/t", "dd status=none conv=fsync if=$0/s of=d",
                        "dd status=none oflag=sync bs=2k if=$0/s of=d", "touch e", "touch a", ": > a", ": > f",
                        "set -C; { echo 1; /bin/echo 2; echo 3; } > g"):
            subprocess.run(["sh", "-c", command, source], cwd=d, check=True)
            yield
    compare(site, programs, watched=["own", "member", "remote"])


@test(limit=120)
def a_close_is_reported_after_a_reload(_):
    def reloaded(d):
        fd = os.open(d + "/f", NEW)
        os.write(fd, b"value")
        os.fsync(fd)
        yield
        if d.startswith(site.base):
            handover.hand_over(site.server)
        yield
        os.close(fd)
        yield
    with rig_of_its_own({"remote": ""}) as site:
        compare(site, reloaded, watched=["member", "remote"])


@test()
def a_close_without_a_change_makes_no_revision(site):
    path = site.roots["own"] + site.fresh() + "/f"
    calls.put(path, b"value")
    before = calls.revision(site.roots["own"])
    for how in os.O_WRONLY, os.O_RDWR | os.O_CREAT, os.O_WRONLY | os.O_APPEND:
        fd = os.open(path, how)
        os.fsync(fd)
        os.close(fd)
    os.stat(path)
    expect_equal(calls.revision(site.roots["own"]), before)


@test()
def a_close_keeps_another_writers_later_value_and_times(site):
    name = site.fresh() + "/f"
    other = site.roots["remote"] + name
    for overwrite in lambda: calls.put(other, b"theirs"), lambda: site.ctl("put", name, "theirs"):
        fd = os.open(site.roots["own"] + name, NEW | os.O_TRUNC)
        os.write(fd, b"mine")
        os.fsync(fd)
        overwrite()
        before = os.stat(other)
        os.close(fd)
        after = os.stat(other)
        expect_equal(calls.read(other), b"theirs")
        for field in "st_mtime_ns", "st_ctime_ns", "st_ino":
            expect_equal(getattr(after, field), getattr(before, field), field)


@test()
def a_cached_reader_sees_a_commit_of_the_same_size(site):
    name = site.fresh()
    fd = os.open(site.roots["own"] + name + "/f", NEW | os.O_SYNC)
    os.write(fd, b"old")
    with open(site.roots["pages"] + name + "/f", "rb", buffering=0) as reader:
        observer = Observer(site.roots["pages"] + name)
        site.ctl("put", name + "/fence0/", "")
        observer.take("fence0")
        expect_equal(reader.read(), b"old")
        os.pwrite(fd, b"new", 0)
        site.ctl("put", name + "/fence1/", "")
        expect_equal(observer.take("fence1", ["MODIFY f"]), ({"MODIFY f"}, []))
        expect_equal(os.pread(reader.fileno(), 9, 0), b"new")
    os.close(fd)


@test(limit=120)
def a_noopen_mount_reports_the_close(site):
    name = site.fresh()
    root = site.roots["noopen"]
    observer = Observer(root + name)
    fd = os.open(site.roots["own"] + name + "/f", NEW | os.O_EXCL | os.O_SYNC, 0o644)
    for step in range(2):
        os.write(fd, b"x")
        site.ctl("put", f"{name}/fence{step}/", "")
        expect_equal(observer.take(f"fence{step}", ["MODIFY f"])[1], [])
        expect_equal(calls.read(root + name + "/f"), b"x" * (step + 1))
    os.close(fd)
    site.ctl("put", name + "/fence/", "")
    expect_equal(observer.take("fence", ["CLOSE_WRITE f"])[1], [("f", b"xx")])


@test(limit=120)
def with_plain_keys_only_an_editors_save_is_reported_at_its_fsync(site):
    for scenario in exclusive_creation, creation_without_a_write, truncation:
        compare(site, scenario, "plain", ["member"])
    name = site.fresh()
    observer = Observer(site.roots["member"] + name)
    before = calls.revision(site.roots["plain"])
    with open(site.roots["plain"] + name + "/f", "wb", buffering=0) as f:
        f.write(b"saved")
        os.fsync(f.fileno())
    expect_equal(calls.revision(site.roots["plain"]), before + 1)
    site.ctl("put", name + "/fence/", "")
    expect_equal(observer.take("fence", ["CLOSE_WRITE f"])[1], [("f", b"saved")])


def catch_up(site):
    """The history of the changes is compacted before the mount can read it."""
    name, mount = site.fresh(), site.mounts["cache"]
    here = site.roots["own"] + name
    for file in "synced", "open":
        calls.put(f"{here}/{file}", b"old")
    observer = Observer(mount.root + name)
    site.ctl("put", name + "/fence0/", "")
    observer.take("fence0")
    os.kill(mount.pid, signal.SIGSTOP)
    try:
        handover.hand_over(site.server)  # ends the mount's connection
        fds = {file: os.open(f"{here}/{file}", NEW | os.O_SYNC) for file in ("synced", "open", "new")}
        for fd in fds.values():
            os.write(fd, b"new")
        os.fchmod(fds["new"], 0o600)
        os.close(fds.pop("synced"))
        site.ctl("put", name + "/fence1/", "")
        site.ctl("compaction", str(calls.revision(site.roots["own"])))
    finally:
        os.kill(mount.pid, signal.SIGCONT)
    wanted = {"MODIFY synced", "CLOSE_WRITE synced", "MODIFY open", "CREATE new", "MODIFY new", "ATTRIB new"}
    expect_equal(observer.take("fence1", wanted), (wanted, [("synced", b"new")]))
    for fd in fds.values():
        os.close(fd)
    site.ctl("put", name + "/fence2/", "")
    wanted = {"CLOSE_WRITE open", "CLOSE_WRITE new"}
    expect_equal(observer.take("fence2", wanted), (wanted, [("open", b"new"), ("new", b"new")]))


@test(limit=120)
def a_mount_that_catches_up_reports_only_closed_files_as_closed(_):
    with rig_of_its_own({"cache": MODES["cache"]}) as site:
        catch_up(site)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: MountRig(MODES))
