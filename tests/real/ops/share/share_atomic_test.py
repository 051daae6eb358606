#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real share_atomic" tier=ci seconds=600
"""An edit is one change in the cluster, or else is covered by the mark. The simulation in tests/cmd/share has the
power cuts."""

import contextlib
import os
import shutil
import stat

from harness import delays, rig, tap
from harness.calls import put, read
from harness.member import standalone
from harness.relay import Relay, ShapedRelay
from harness.remote import Remote
from harness.shares import Share
from harness.tap import expect, expect_equal, test

MARK = ".#keelfs-incomplete"
MBIT = 125_000  # bytes


def fill(top, files):
    for path, contents in files.items():
        os.makedirs(os.path.dirname(top + "/" + path), exist_ok=True)
        put(top + "/" + path, contents)


def sites(directory, count):
    return {"%s/site%d" % (directory, i): b"%d\n" % i for i in range(count)}


def tree(top):
    """Returns the mode, owner and contents of each path, without a stage."""
    found = {}
    for at, folders, files in os.walk(top):
        folders[:] = [name for name in folders if not name.startswith(".#keelfs-stage-")]
        for path in (os.path.join(at, name) for name in folders + files if name != ".keelfs"):
            s = os.lstat(path)
            contents = os.readlink(path) if stat.S_ISLNK(s.st_mode) else None if stat.S_ISDIR(s.st_mode) else read(path)
            found[os.path.relpath(path, top)] = s.st_mode, s.st_uid, s.st_gid, contents
    return found


def contents(top):
    return {path: one[-1] for path, one in tree(top).items()}


def revision(mount):
    return int(read(mount + "/.keelfs/revision"))


@contextlib.contextmanager
def mounted(base, kind, count=1, options=None):
    """Yields the mount points: the member's own, or that many remote ones."""
    rig.need_root("a share")
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(standalone(base, "etcd" if kind == "etcd" else "keelfs", mounts=["own"] * (kind != "etcd")))
        yield [server.root] * count if kind == "own" else [
            stack.enter_context(Remote(base, server.endpoint, "m%d" % i, options)).root for i in range(count)]


@contextlib.contextmanager
def editing(share):
    """The share finds all changes at once, and has published them afterwards."""
    share.kill()
    yield
    share.spawn()
    share.settle()


def edit_everything(top):
    os.rename(top + "/old", top + "/new")
    shutil.rmtree(top + "/becomes-file")
    os.unlink(top + "/becomes-directory")
    os.unlink(top + "/becomes-link")
    os.symlink("conf", top + "/becomes-link")
    fill(top, {"becomes-file": b"file", "becomes-directory/key": bytes(range(256)), "conf": b'say "1"\n', 'a "b"\n': b""})
    os.chmod(top + "/becomes-directory", 0o700)
    os.chmod(top + "/becomes-directory/key", 0o640)
    shutil.chown(top + "/becomes-directory/key", "daemon", "bin")
    os.chmod(top + "/other-rights", 0o750)
    os.chmod(top, 0o751)


def expect_one_revision(base, kind, options=None):
    top, single = base + "/etc/app", base + "/etc/app.conf"
    fill(top, {**sites("old/deep", 150), "becomes-file/a/b": b"", "becomes-directory": b"", "becomes-link": b"",
               "other-rights/x": b"", "conf": b"0"})
    os.chmod(top + "/other-rights", 0o705)
    put(single, b"0")
    with mounted(base, kind, options=options) as (mount,):
        source = mount if options else mount + "/app"
        second = {} if options else {"DIRECTORY2": single, "SOURCE2": mount + "/app.conf"}
        with Share(base, mount, source, top, **second) as share:
            share.settle()
            expect_equal(tree(source), tree(top), "the first copy")
            before, attributes = revision(mount), set(os.listxattr(source))
            with editing(share):
                edit_everything(top)
                put(single, b"1")
            expect_equal(revision(mount) - before, 1, "the revisions of the edit")
            expect_equal(tree(source), tree(top), "the shared files")
            expect_equal(stat.S_IMODE(os.stat(source).st_mode), 0o751, "the root's mode")
            expect_equal(attributes - set(os.listxattr(source)), set(), "the attributes that the root has lost")
            expect_equal(os.getxattr(source + "/new/deep", "user.keelfs.owners"), b"names")
            expect(os.getxattr(source + "/becomes-directory/key", "user.keelfs.stored_owner") != b"1:2", "owners are numbers")
            if second:
                expect_equal(read(mount + "/app.conf"), b"1")


@test(limit=90)
def an_edit_of_every_kind_is_one_revision(base):
    expect_one_revision(base, "own")


@test(limit=90)
def so_it_is_on_a_remote_mount_of_only_the_source(base):
    expect_one_revision(base, "remote", "prefix=/app/")


@test(limit=90)
def a_removed_directory_keeps_its_mode_for_a_file_that_is_not_shared(base):
    top = base + "/etc/app"
    fill(top, {"conf": b"0", "private/key": b"0"})
    os.chmod(top + "/private", 0o700)
    with mounted(base, "own") as (mount,), Share(base, mount, mount + "/app", top) as share:
        share.settle()
        with editing(share):
            put(mount + "/app/private/key~", b"secret")
            shutil.rmtree(top + "/private")
        expect_equal(contents(mount + "/app"), {"conf": b"0", "private": None, "private/key~": b"secret"})
        expect_equal(stat.S_IMODE(os.stat(mount + "/app/private").st_mode), 0o700)


@test(limit=90)
def every_revision_within_a_large_edit_has_the_mark(base):
    top = base + "/etc/app"
    fill(top, {"a": b"0", "z": b"0"})
    with mounted(base, "own") as (mount,), Share(base, mount, mount + "/app", top) as share:
        share.settle()
        first, old = revision(mount), contents(top)
        with editing(share):
            fill(top, {"a": b"1", "large": b"x" * (2 << 20), "m": b"m" * 900000, "n": b"n" * 900000, "z": b"1"})
        states = [contents("%s/.keelfs/at/%d/app" % (mount, n)) for n in range(first, revision(mount) + 1)]
        halves = [state for state in states if state not in (old, contents(top))]
        expect(halves and all(state.get(MARK) == share.name.encode() for state in halves), "a part lacks the mark")
        expect(states[-1] == contents(top), "the edit is incomplete")


@test(limit=120, soak="waits for a silent machine")
def the_mark_of_a_silent_machine_is_reported_and_ends_by_a_command(base):
    top, old = base + "/etc/app", {"a": b"0", "b": b"0"}
    fill(top, old)
    with mounted(base, "own") as (mount,), Share(base, mount, mount + "/app", top) as share:
        share.settle()
        fill(mount + "/app", {MARK: b"n9", "a": b"1"})
        share.settle("share_stalled")
        expect("n9 has published only a part" in share.field("findings"), share.field("findings"))
        expect_equal((share.order("reset"), contents(top)), (["share_stalled"], old), "after --reset")
        os.rename(top, top + ".old")
        old["b"] = b"1"
        fill(top, old)
        expect_equal(share.order("reset"), ["share_stalled", "share_lost_track"], "why --reset does nothing")
        expect_equal((share.order("publish"), contents(mount + "/app")), ([], old), "after --publish")


@test(limit=180, soak="has thousands of files")
def a_first_copy_and_a_join_take_few_revisions_and_requests(base):
    def requests(mount):
        return sum(float(line.split()[-1]) for line in read(mount + "/.keelfs/metrics").decode().splitlines()
                   if line.startswith("keelfs_mount_requests_total"))
    fill(base + "/one", {"d%d/f%d" % (i % 30, i): b"%999d\n" % i for i in range(3000)})
    os.mkdir(base + "/two")
    with mounted(base, "own") as (mount,), Share(base, mount, mount + "/app", base + "/one") as first:
        first.settle()
        tap.note("%d revisions" % revision(mount))
        expect(revision(mount) <= 20, "the first copy has too many revisions")
        first.kill()  # an idle share examines each file's owner
        before = requests(mount)
        with Share(base, mount, mount + "/app", base + "/two") as second:
            put(second.place + "/gate", b"")
            tap.wait_until(second.loads, 120, "the reload")
            tap.note("%d requests" % (requests(mount) - before))
            expect(0 < requests(mount) - before < 1000, "the join has too many requests")
            os.unlink(second.place + "/gate")
            second.settle()
        expect(tree(base + "/two") == tree(base + "/one"), "the machines differ")


@test(limit=300, soak="waits for a slow link")
def a_first_copy_and_an_edit_pass_a_link_that_is_too_slow_for_one_transaction(base):
    def files(letter):
        return {"f%d" % i: letter * 20000 for i in range(50)}  # they take 8 s, and a call times out after 5 s
    top, source = base + "/etc/app", base + "/own/app"
    fill(top, files(b"a"))
    with (standalone(base, mounts=["own"]) as server, contextlib.closing(ShapedRelay(server.port, 0, MBIT)) as relay,
          Remote(base, relay.endpoint) as far, Share(base, far.root, far.root + "/app", top) as share):
        tap.wait_until(lambda: contents(source) == files(b"a"), 60, "the first copy")
        share.settle()
        share.kill()
        fill(top, files(b"b"))
        share.spawn()
        tap.wait_until(lambda: "published" in share.output() and contents(source) == files(b"b"), 120, "the edit")
        share.settle()


@test(limit=300, soak="waits for a slow link")
def so_does_a_join(base):
    top, files = base + "/etc/app", {"f%d" % i: b"%19999d\n" % i for i in range(100)}  # they take 16 s
    fill(base + "/first", files)
    os.makedirs(top)
    with standalone(base, mounts=["own"]) as server, contextlib.closing(ShapedRelay(server.port, 0, MBIT)) as relay:
        with Share(base, server.root, server.root + "/app", base + "/first") as first:
            first.settle()
        with Remote(base, relay.endpoint) as far, Share(base, far.root, far.root + "/app", top) as share:
            tap.wait_until(lambda: contents(top) == files, 120, "the join")
            expect("timed out" not in share.output(), "a round has failed, and so would `keelfs share`")


@test(limit=300, soak="waits for a slow link")
def a_first_copy_continues_when_the_burst_of_a_shaped_link_has_ended(base):
    top, files = base + "/etc/app", {"f%d" % i: b"%19999d\n" % i for i in range(200)}
    fill(top, files)
    with (standalone(base, mounts=["own"]) as server,
          contextlib.closing(ShapedRelay(server.port, 0, MBIT, burst=2 << 20)) as relay,
          Remote(base, relay.endpoint) as far, Share(base, far.root, far.root + "/app", top) as share):
        tap.wait_until(lambda: contents(base + "/own/app") == files or "timed out" in share.output(), 120, "the first copy")
        expect("timed out" not in share.output(), "the copy has failed: " + share.output())


class StallingRelay(Relay):
    """Makes the server's next sync take that long, just before it passes on the first request that has all `texts`."""

    def __init__(self, server, seconds, *texts):
        self.server, self.seconds, self.texts, self.tracer = server, seconds, texts, contextlib.ExitStack()
        super().__init__(server.port, 0)

    def deliver(self, chunks, target):
        with contextlib.suppress(OSError):
            for _, data in iter(chunks.get, (0, b"")):
                if self.texts and all(text in data for text in self.texts):
                    self.texts = ()
                    self.tracer.enter_context(delays.delayed(self.server, "fdatasync", "%ds:when=1" % self.seconds))
                target.sendall(data)

    def close(self):
        super().close()
        self.tracer.close()


COPIED = {"f%03d" % i: b"file %03d\n" % i * 1000 for i in range(150)}


@contextlib.contextmanager
def copy_with_stall(base, source, *stall):
    """Yields a share of COPIED when its first attempt to copy has ended. `source` is a path on the mount."""
    fill(base + "/app", COPIED)
    with (standalone(base, mounts=[]) as server, contextlib.closing(StallingRelay(server, *stall)) as relay,
          Remote(base, relay.endpoint) as far, Share(base, far.root, far.root + source, base + "/app") as share):
        tap.wait_until(share.output, 60, "the end of the copy")
        expect(not relay.texts, "the disk has not stalled")
        yield share


def expect_whole_copy(share):
    expect(contents(share.directory) == COPIED, "the machine has lost files")
    expect(contents(share.source) == COPIED, "the cluster lacks files")


def expect_publish_to_complete(share):
    share.settle("share_stalled")
    expect_equal(share.order("publish"), [], "the problems after --publish")
    expect_whole_copy(share)


@test(limit=120, needs=["strace"], soak="waits for a stalled disk")
def a_first_copy_continues_if_a_large_batch_is_stored_after_its_timeout(base):
    with copy_with_stall(base, "", 7, b"file 050") as share:
        share.settle()
        expect_whole_copy(share)


@test(limit=120, needs=["strace"], soak="waits for a stalled disk")
def a_first_copy_stays_whole_if_its_rename_is_stored_after_its_timeout(base):
    with copy_with_stall(base, "/app", 12, b".#keelfs-stage-", b"/app/") as share:
        tap.wait_until(lambda: os.path.exists(share.source) and not share.order("wait"), 60, "the late rename")
        expect_whole_copy(share)


@test(limit=120, needs=["strace"], soak="waits for a stalled disk")
def the_part_of_a_failed_first_copy_does_not_replace_the_local_files(base):
    with copy_with_stall(base, "", 7, b"file 000") as share:
        tap.wait_until(lambda: "only a part" in share.output() or share.loads(), 60, "a round after the late batch")
        expect_publish_to_complete(share)


@test(limit=120, needs=["etcd"])
def the_first_copy_of_a_root_does_not_end_the_mark_of_another(base):
    fill(base + "/app", COPIED)
    fill(base + "/second", {"f": b"1"})
    with (mounted(base, "etcd") as (root,),
          Share(base, root, root + "/app", base + "/app", wrap=["true"],
                DIRECTORY2=base + "/second", SOURCE2=root + "/second") as share):
        fill(root + "/app", {MARK: share.name.encode(), "f000": COPIED["f000"]})  # as after a crash during the copy
        share.wrap = ()
        share.spawn()
        expect_publish_to_complete(share)
        expect_equal(contents(root + "/second"), {"f": b"1"})


@test(limit=120, needs=["etcd"])
def stock_etcd_gets_many_files_in_parts_and_private_ones_stay_private(base):
    one, two = base + "/one", base + "/two"
    for top in one, two:
        fill(top, {**sites("old", 70), "private/key": top.encode(), "key": b"0"})
        for path, mode in ("private", 0o700), ("private/key", 0o600), ("key", 0o600):
            os.chmod(top + "/" + path, mode)
    with mounted(base, "etcd", 2) as mounts, Share(base, mounts[0], mounts[0] + "/app", one) as first:
        first.settle()
        with Share(base, mounts[1], mounts[1] + "/app", two) as second:
            second.settle()
            expect_equal(tree(two), tree(one), "the files after the join")
            with editing(first):
                os.rename(one + "/old", one + "/new")
                put(one + "/key", b"1")
            expect_equal(tree(mounts[0] + "/app"), tree(one), "the publisher's mount")
            second.settle()
            expect_equal(tree(two), tree(one), "the files after the edit")
            expect_equal(len(second.loads()), 2, "the reloads for the join and the edit")
            expect_equal(stat.S_IMODE(os.stat(one + "/key").st_mode), 0o600)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
