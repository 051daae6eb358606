#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mmap on two nodes" tier=ci seconds=900 args="--nodes"
"""Shared mappings and the page cache, on two mounts. mmap_faults_test.py adds crashes and reloads."""

import contextlib
import fcntl
import os
import shutil
import signal
import subprocess

from harness import calls, cluster, inotify, rig, tap
from harness.calls import put, read
from harness.mapper import PAGE, Program, need_shared_mappings, wait_until_unmapped
from harness.member import Member
from harness.tap import expect, expect_equal, test


def files(tree, name, value=b"." * 2 * PAGE):
    """Returns the paths of a new file on both mounts."""
    need_shared_mappings()
    a, b = tree.fresh(name)
    put(a + "/f", value)
    return a + "/f", b + "/f"


@contextlib.contextmanager
def mounted_with(options):
    node = Member(mount_options=",".join(filter(None, (rig.PATIENT, options))))
    try:
        node.start()
        yield rig.Tree(*node.mounts, node)
        expect_equal(node.stop(), 0, "the exit status")
    finally:
        node.close()


# --- databases ---

@test(limit=120)
def sqlite_in_wal_mode_keeps_every_acknowledged_row(tree):
    a, b = files(tree, "wal", b"")
    with Program(a) as first, Program(a) as neighbour, Program(b) as second:
        expect_equal(first("sql('pragma journal_mode=wal')"), [("wal",)])
        first("sql('create table t (x)')")
        results = [program.attempt("sql('insert into t values (%d)')" % row)
                   for row, program in enumerate((first, second, neighbour) * 3)]
    wait_until_unmapped(tree.b)
    with Program(b) as later:
        expect_equal(later("sql('select x from t')"), [(row,) for row, r in enumerate(results) if r == []], "the rows")
        expect_equal(later("sql('pragma integrity_check')"), [("ok",)])
    expect_equal(results, [[], "OperationalError", []] * 3, "only the second machine is refused")


@test(limit=300)
def sqlite_writers_that_race_lose_no_row(tree):
    a, b = files(tree, "race", b"")
    with Program(a) as first:
        first("sql('pragma journal_mode=wal'), sql('create table t (x)')")
    acknowledged = set()
    for start in range(0, 240 if tap.SOAK else 8, 4):
        programs = dict(enumerate(map(Program, (a, b, a, b)), start))
        for row, program in programs.items():
            program.send("sql('insert into t values (%d)'); database.close()" % row)
        for row, program in programs.items():
            with program:
                acknowledged |= {(row,)} if program.receive() is None else set()
    wait_until_unmapped(tree.b)
    with Program(b) as later:
        expect_equal(acknowledged - set(later("sql('select x from t')")), set(), "the lost rows")
        expect_equal(later("sql('pragma integrity_check')"), [("ok",)])
    tap.note("%d rows were acknowledged" % len(acknowledged))


@test(limit=600)
def sqlite_processes_of_one_machine_work_concurrently(tree):
    a, _ = files(tree, "local", b"")
    rows = 300 if tap.SOAK else 15
    with contextlib.ExitStack() as stack:
        programs = [stack.enter_context(Program(a)) for _ in range(4)]
        programs[0]("sql('pragma journal_mode=wal'), sql('create table t (x)')")
        for number, p in enumerate(programs):
            p("sql('pragma synchronous=%d'), sql('pragma mmap_size=%d')" % (number % 3, number // 2 << 20))
            p.send("sql('pragma wal_autocheckpoint=10')\nfor _ in range(%d): "
                   "sql('insert into t values (randomblob(900))'), sql('select sum(length(x)) from t')" % rows)
        expect_equal([p.receive() for p in programs], [None] * 4)
        expect_equal(p("sql('select count(*) from t'), sql('pragma integrity_check')"), ([(4 * rows,)], [("ok",)]))


@test(limit=120)
def sqlite_with_a_rollback_journal_maps_on_both_machines(tree):
    a, b = files(tree, "journal", b"")
    with Program(a) as first, Program(b) as second:
        first("sql('create table t (x)')")
        for count, program in enumerate((first, second) * 3, 1):
            program("sql('pragma mmap_size=1000000'), sql('insert into t values (randomblob(3000))')")
            expect_equal(program("sql('select count(*) from t')"), [(count,)])


@test(limit=60, needs=("ldconfig",))
def ldconfig_builds_its_cache(tree):
    need_shared_mappings()
    a, b = tree.fresh("ldconfig")
    os.mkdir(a + "/lib")
    shutil.copy(next(word for word in read("/proc/self/maps").decode().split() if "/libm.so" in word), a + "/lib")
    subprocess.run(["ldconfig", "-r", a, "-C", "/cache", "/lib"], check=True, capture_output=True)
    expect(b"libm.so" in subprocess.check_output(["ldconfig", "-C", b + "/cache", "-p"]), "the library is not listed")


# --- writing ---

@test(plain=True)
def msync_and_munmap_publish(tree):
    a, b = files(tree, "publish")
    with Program(a) as p:
        p("m = shared(); m[:2] = b'ab'; m.flush()")
        expect_equal(read(b)[:3], b"ab.", "after msync")
        p("m[2:3] = b'c'")
        expect_equal(p("os.pread(fd, 4, 0)"), b"abc.", "the process's own read")
        p("os.pwrite(fd, b'd', 3)")
        expect_equal(p("m[:5]"), b"abcd.", "the process's own write")
        p("m.close(); os.close(fd); store_after_close(PAGE, b'e')")
        tap.wait_until(lambda: read(b)[PAGE:PAGE + 2] == b"e.", 10, "the publication by munmap")


@test(plain=True)
def a_new_file_is_written_through_a_mapping(tree):
    a, b = files(tree, "new")
    with Program(a + "2") as p:
        p("fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC); os.ftruncate(fd, 1000001)")
        p("m = mmap.mmap(fd, 0); m[::2] = b'x' * 500001; m.close(); os.close(fd)")
    expect_equal(read(b + "2"), b"x\0" * 500000 + b"x")


@test(plain=True)
def processes_of_one_machine_share_writes(tree):
    a, b = files(tree, "share")
    with Program(a) as p, Program(a) as q:
        p("m = shared(); m[:1] = b'p'")
        q("m = shared(); m[1:2] = b'q'")
        p("os.pwrite(fd, b'P', 2)")
        q("os.pwrite(fd, b'Q', 3)")
        expect_equal((p("m[:5]"), q("m[:5]")), (b"pqPQ.",) * 2)
        p("m[3:4] = b'!'; m.flush()")
        expect_equal(read(b)[:5], b"pqP!.")
        os.unlink(a)
        q("m[4:5] = b'r'; m.flush()")
        expect_equal(p("m[:6], os.pread(fd, 6, 0)"), (b"pqP!r.",) * 2, "a removed file")


@test(plain=True)
def writes_to_a_mapped_file_keep_their_order(tree):
    """LMDB without syncs reads through a mapping, and orders its writers with a mutex."""
    a, b = files(tree, "order", b"\0")
    with Program(a) as p, Program(a) as q:
        p("m = shared()")
        q("m = shared()")
        for program in (p, q) * 4:
            program("os.pwrite(fd, bytes([m[0] + 1]), 0)")
        q("os.fsync(fd)")
    expect_equal(read(b), bytes([8]))


@test(plain=True)
def processes_that_share_a_mapping_share_their_other_writes(tree):
    """In WAL mode, SQLite announces a write to its log only through the mapping."""
    a, _ = files(tree, "peers")
    put(a + "-log", b"0000")
    with Program(a) as p, Program(a) as early, Program(a) as late:
        for program in (p, early, late):
            program("log = os.open(path + '-log', os.O_RDWR); os.pread(log, 1, 1)")
        early("m = shared(); m[0]")
        p("m = shared(); m[0]; os.pwrite(log, b'1', 1)")
        late("m = shared(); m[0]")
        expect_equal(late("os.pread(log, 1, 1)"), b"1", "an unpublished write")
        late("os.pwrite(log, b'2', 1); os.fsync(log)")
        expect_equal((early("os.pread(log, 1, 1)"), p("os.pread(log, 1, 1)")), (b"2", b"2"), "a published write")


@test()
def a_lock_on_a_mapped_file_shows_changes_to_a_partly_read_one(tree):
    """SQLite reads the database's header before it maps and locks the index of its WAL."""
    a, _ = files(tree, "header")
    put(a + "db", b"old old")
    with Program(a) as p:
        p("m = shared(); m[0]; db = os.open(path + 'db', os.O_RDWR); os.pread(db, 3, 0)")
        put(a + "db", b"new new")
        expect_equal(p("fcntl.lockf(fd, fcntl.LOCK_SH), os.pread(db, 7, 0)")[1], b"new new")


@test(plain=True)
def a_mapping_keeps_writes_from_elsewhere(tree):
    a, b = files(tree, "merge")
    with Program(a) as p, Program(b) as q:
        p("m = shared()")
        for at in range(0, 20, 2):
            p("m[%d] = ord('a')" % at)
            q("fd = os.open(path, os.O_RDWR); os.pwrite(fd, b'b', %d); os.close(fd)" % (at + 1))
        p("m.flush()")
        expect_equal(read(b)[:21], b"ab" * 10 + b".")
        tap.wait_until(lambda: p("m[:21]") == b"ab" * 10 + b".", 10, "the update of the mapping")


@test(limit=120, plain=True)
def a_busy_mapping_keeps_appends_from_elsewhere(tree):
    for number in range(20 if tap.SOAK else 2):
        a, b = files(tree, "append%d" % number, b"." * 200)[::1 if number % 2 else -1]
        with Program(a) as p:
            p("m = shared()")
            p.send("while m[1] != ord('!'): m[0] ^= 1; m.flush()")
            for _ in range(30):
                with open(b, "ab") as f:
                    f.write(b"a")
            with open(b, "r+b", 0) as f:
                os.pwrite(f.fileno(), b"!", 1)
            expect_equal(p.receive(), None)
            expect_equal(read(b)[200:], b"a" * 30)
            p("fcntl.flock(fd, fcntl.LOCK_EX); m = shared(); m[200:] = bytes(30); m.flush()")
            expect_equal(read(b)[200:], bytes(30), "zeros that the program has stored")


@test(limit=60, plain=True)
def a_write_back_does_not_undo_a_truncation(tree):
    for number in range(6):
        a, b = files(tree, "cut%d" % number)[::1 if number % 2 else -1]
        with Program(a) as p:
            p("m = shared()")
            p.send("while True: m[PAGE] ^= 1; m.flush()")
            tap.wait_until(lambda: read(b)[PAGE] != ord("."), 20, "the first write")
            os.truncate(b, 10)
            tap.wait_until(lambda: p.pipe.poll() or len(read(b)) != 10, 20, "the end of the program")
            expect_equal(len(read(b)), 10, "the size")
            expect_equal(p.receive(), "SIGBUS")


@test(plain=True)
def an_older_size_does_not_cut_off_dirty_pages(tree):
    a, b = files(tree, "size", b"old")
    with Program(a) as p, open(a, "rb", 0) as old:
        old.read(1)
        p("fd = os.open(path, os.O_RDWR)")
        for pages, disturb in enumerate((lambda: os.fstat(old.fileno()), lambda: old.seek(0, os.SEEK_END),
                                         lambda: os.stat(a), lambda: os.chmod(a, 0o600)), 2):
            p("os.ftruncate(fd, %d * PAGE); m = mmap.mmap(fd, 0); m[-1:] = b'x'" % pages)
            disturb()
            p("m.flush()")
            expect_equal((p("m[-1:]"), read(b)[pages * PAGE - 1:]), (b"x", b"x"), "page %d" % pages)


@test()
def a_reader_does_not_cut_off_a_mapping_that_is_not_used_yet(tree):
    for number, call in enumerate(("os.fstat(fd)", "os.fchmod(fd, 0o600)", "os.lseek(fd, 0, os.SEEK_END)")):
        a, b = files(tree, "unused%d" % number, b".")
        with Program(a) as writer, Program(a) as reader:
            reader("fd = os.open(path, os.O_RDONLY)")
            writer("fd = os.open(path, os.O_RDWR); os.ftruncate(fd, 2 * PAGE); m = mmap.mmap(fd, 0)")
            reader(call)
            if "lseek" in call:  # it needs the kernel's size for a moment
                tap.wait_until(lambda: writer("sent(1, PAGE)") == b"\0", 10, "the return of the size")
            writer("m[PAGE] = 1; m.flush()")
            expect_equal(read(b)[PAGE], 1, call)


@test()
def a_reader_that_fills_the_pages_first_does_not_spoil_a_mapped_rewrite(tree):
    def rewrite(name, size, extend):
        a, b = files(tree, name, b"old value")
        with Program(a) as writer, Program(a) as reader:
            writer("fd = os.open(path, os.O_RDWR | os.O_TRUNC); %s; m = mmap.mmap(fd, 0)" % extend)
            reader("shared(os.O_RDONLY)[0]")
            return writer.attempt("m[:] = b'new value'.ljust(%d); m.flush()" % size) or read(b).rstrip()

    expect_equal(rewrite("same", 9, "os.ftruncate(fd, 9)"), b"new value")
    expect_equal(rewrite("longer", 2 * PAGE, "os.posix_fallocate(fd, 0, 2 * PAGE)"), b"new value")
    expect_equal(rewrite("sought", PAGE + 1, "os.pwrite(fd, b'.', PAGE)"), b"new value")
    result = rewrite("filled", 9, "os.write(fd, bytes(9))")
    expect(result in (b"new value", "EIO"), "msync acknowledged %r" % result)


@test(plain=True)
def a_punched_hole_can_be_filled_with_the_old_bytes(tree):
    a, b = files(tree, "hole")
    with Program(a) as p:
        p("m = shared(); m[0]; calls.fallocate(fd, 3, 1, 2); m[1:2] = b'.'; m.flush()")
    expect_equal(read(b)[:4], b"..\0.")


@test(limit=60)
def dropped_dirty_pages_are_not_published_one_by_one(tree):
    a, b = files(tree, "run", bytes(300 * PAGE))
    with Program(a) as p:
        p("m = shared(); m[:] = b'x' * len(m)")
        before = calls.revision(tree.a)
        p("os.close(os.open(path, os.O_RDONLY)); m.flush()")
        expect_equal(read(b), b"x" * 300 * PAGE)
        expect(calls.revision(tree.a) - before < 200, "%d revisions" % (calls.revision(tree.a) - before))


@test()
def a_publication_does_not_cause_the_next_one(_tree):
    with mounted_with("events=rename") as tree, Program(a := files(tree, "busy")[0]) as p:
        p("m = shared(); m[0] = 0")
        before = int(calls.attribute(a, "version"))
        p("m.flush()\nfor i in range(5000000): m[0] = i % 251")
        versions = int(calls.attribute(a, "version")) - before
        expect(versions < 10, "%d versions" % versions)


# --- a second machine ---

@test(limit=60)
def a_second_machine_is_refused_until_the_first_closes(tree):
    a, b = files(tree, "second")
    with Program(a) as p, Program(b) as q, Program(b) as reader:
        p("m = shared(); m[:1] = b'a'")
        q("m = shared()")
        expect_equal(q.attempt("fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)"), "EAGAIN")
        expect(b"has mmap write" in read(tree.b + "/.keelfs/locks"), "the lock is not listed")
        expect_equal(q.attempt("m[1:2] = b'b'"), "SIGBUS")
        p("m.flush()")
        expect_equal(reader("shared(os.O_RDONLY)[:2]"), b"a.", "a read-only mapping")
        reader.send("fcntl.flock(fd, fcntl.LOCK_EX); m = shared(); m[2:3] = b'c'; m.flush()")
        p("m[1:2] = b'a'; m.close(); os.close(fd)")
        expect_equal(reader.receive(), None, "the next writer")
    expect_equal(read(a)[:4], b"aac.")


@test(limit=60)
def a_second_machine_cannot_wait_to_join_shared_memory(tree):
    """LMDB opens its lock file like this. If the first machine died, it would go on from an old transaction."""
    a, b = files(tree, "join")
    first, other = "fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)", "fcntl.lockf(fd, fcntl.LOCK_SH)"
    with Program(a) as p, Program(a) as local, Program(b) as q:
        p("m = shared(); %s; m[:1] = b'a'; %s" % (first, other))
        for program, result in ((local, None), (q, "EBUSY")):
            program("m = shared(); signal.signal(signal.SIGALRM, signal.SIG_DFL); signal.alarm(20)")
            expect_equal((program.attempt(first), program.attempt(other)), ("EAGAIN", result))


@test(limit=60, plain=True)
def machines_that_only_read_pages_are_not_refused(tree):
    a, b = files(tree, "readers")
    with Program(a) as p, Program(b) as q:
        for code in ("shared()[:2]", "sent(2)", "mmap.mmap(fd, 0, mmap.MAP_PRIVATE)[:2]"):
            expect_equal((p(code), q(code)), (b"..", b".."), code)
        p("m = shared(); m[:1] = b'a'; m.flush()")
    expect_equal(read(b)[:2], b"a.")


@test(limit=60)
def two_names_of_a_file_share_its_pages_and_its_lock(tree):
    tree.need_records()
    a, b = files(tree, "links")
    os.link(a, a + "2")
    with Program(a) as p, Program(a + "2") as q, Program(b + "2") as other:
        other("m = shared(os.O_RDONLY); m[0]")
        p("m = shared(); m[:1] = b'p'")
        q("m = shared(); m[1:2] = b'q'")
        expect_equal((p("m[:3]"), q("m[:3]")), (b"pq.", b"pq."))
        expect_equal(other.attempt("fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)"), "EAGAIN")
        expect_equal((p("m.flush()"), read(b)[:3], read(b + "2")[:3]), (None, b"pq.", b"pq."))
        os.unlink(b)
        p("m[2:3] = b'r'; m.flush()")
        tap.wait_until(lambda: other("m[:4]") == b"pqr.", 10, "the write through the removed name")


@test(plain=True)
def a_removed_file_reports_its_end_when_it_is_unmapped(tree):
    a, _ = files(tree, "removed")
    watcher = inotify.Watcher()
    watcher.add(a)
    with Program(a) as p:
        p("m = shared(); m[0]; os.unlink(path); os.write(fd, b'a'); os.fsync(fd); fcntl.flock(fd, fcntl.LOCK_SH)")
        expect(not watcher.until(lambda e: e.kind == "DELETE_SELF", 0.1), "DELETE_SELF came early")
    expect(watcher.until(lambda e: e.kind == "DELETE_SELF", 10), "no DELETE_SELF")


# --- reading ---

@test(plain=True)
def an_old_descriptor_does_not_spoil_a_new_ones_pages(tree):
    a, b = tree.fresh("old")
    for mount, value in ((a, b"new"), (b, b"new"), (b, b"n" * 9000), (b, b"n")):
        put(a + "/f", b"old")
        with Program(mount + "/f") as early, Program(mount + "/f") as late:
            early("fd = os.open(path, os.O_RDONLY); os.read(fd, 1)")
            put(a + "/f", value)
            late("fd = os.open(path, os.O_RDONLY)")
            early("os.fstat(fd); sent(3)")
            expect_equal(late("sent(20000)"), value)


@test(plain=True)
def a_rewrite_does_not_change_what_sendfile_has_queued(tree):
    """A pipe or socket refers to the cached page until its reader has taken the bytes."""
    a, b = tree.fresh("queued")
    for then in ("pass", "os.close(fd)"):
        put(a + "/f", b"the old value")
        with Program(b + "/f") as p:
            p("fd = os.open(path, os.O_RDONLY); r, w = os.pipe(); os.sendfile(w, fd, 0, 100); " + then)
            put(a + "/f", b"new")
            expect_equal(os.stat(b + "/f").st_size, 3, "the new size")
            expect_equal(p("os.read(r, 100)"), b"the old value", then)


@test()
def a_short_page_read_that_is_overtaken_sends_no_zeros(_tree):
    """The kernel ignores the end of a short READ if it gets attributes while that READ is in flight."""
    def is_waiting(program):
        return any(word in read("/proc/%d/wchan" % program.pid) for word in (b"request", b"fuse", b"folio", b"page"))

    with mounted_with("publish_max=10m") as tree:
        put(path := tree.a + "/f", b"old")
        with Program(path) as writer, Program(path) as reader:
            reader("fd = os.open(path, os.O_RDONLY)")
            writer("fd = os.open(path, os.O_WRONLY | os.O_TRUNC); os.write(fd, b'a longer value')")
            with Program(path) as other:
                other("fd = os.open(path, os.O_RDONLY); os.read(fd, 1); sent(1); os.close(os.open(path, os.O_RDONLY))")
                writer("os.write(fd, b'!')")
                tree.node.process.send_signal(signal.SIGSTOP)
                try:
                    for program, code in ((other, "os.fstat(fd).st_size"), (reader, "sent(100)")):
                        program.send(code)
                        tap.wait_until(lambda: is_waiting(program) or program.pipe.poll(), 20, code)
                finally:
                    tree.node.process.send_signal(signal.SIGCONT)
                expect_equal((other.receive(), reader.receive()), (3, b"old"))


@test(plain=True)
def a_seek_to_the_end_gives_the_size_of_what_is_read_next(tree):
    a, b = files(tree, "seek")
    for value in (b"new", b"a much longer value"):
        put(a, b"the old value")
        with Program(b) as mapper, Program(b) as p, Program(b) as q:
            mapper("m = shared(os.O_RDONLY); m[0]")
            for program in (p, q):
                program("fd = os.open(path, os.O_RDONLY); os.read(fd, 2)")
            put(a, value)
            os.stat(b)
            expect_equal(p("os.pread(fd, os.lseek(fd, 0, os.SEEK_END), 0)"), value)
            expect_equal(q("os.lseek(fd, 0, os.SEEK_END), os.pread(fd, 99, 2)")[1], b"e old value", "a continued read")


@test(plain=True)
def a_mapped_descriptor_sees_the_file_grow(tree):
    a, b = files(tree, "grown", b"." * 200 * PAGE + b"end")
    with Program(b) as p:
        p("m = shared(os.O_RDONLY); m.madvise(mmap.MADV_RANDOM); m[-1]")
        with open(a, "ab") as f:
            f.write(b"more")
        size = os.stat(b).st_size
        expect_equal(p("os.lseek(fd, 0, os.SEEK_END), os.fstat(fd).st_size"), (size, size))
        expect_equal(p("mmap.mmap(fd, 0, access=mmap.ACCESS_READ)[-7:]"), b"endmore")


@test(limit=60)
def a_lock_holders_mapping_is_current(tree):
    def check(a, b):
        with Program(b) as reader:
            reader("m = shared(os.O_RDONLY); m[0]")
            for number in range(10):
                with open(a, "r+b", 0) as writer:
                    fcntl.lockf(writer, fcntl.LOCK_EX)
                    writer.write(b"%d" % number)
                expect_equal(reader("fcntl.lockf(fd, fcntl.LOCK_SH), m[:1], fcntl.lockf(fd, fcntl.LOCK_UN)")[1],
                             b"%d" % number)
            put(a, b"x" * PAGE)
            tap.wait_until(lambda: reader("m[:1]") == b"x", 10, "the update without a lock")
    check(*files(tree, "locked"))
    for options in ("events=off", "consistency=serializable"):
        with mounted_with(options) as other:
            check(*files(other, "locked"))


@test(limit=120)
def a_followed_log_has_no_zeros(tree):
    def follow(tree, take):
        for mode in ("ab", "wb"):
            path = tree.fresh("log" + mode)[0] + "/f"
            put(path, b"")
            with Program(path) as reader, open(path, mode, 0) as log:
                reader("fd = os.open(path, os.O_RDONLY)")
                written = seen = b""
                for number in range(60):
                    line = b"line %d %s\n" % (number, b"x" * 300)
                    log.write(line)
                    written += line
                    if number % 25 == 0:
                        os.fsync(log.fileno())
                    seen += reader(take % len(seen))
                    expect_equal(seen, written[:len(seen)], "%s, mode %s" % (take, mode))
                os.fsync(log.fileno())
                os.stat(path)
                expect_equal(seen + reader(take % len(seen)), written, "at the end")
    follow(tree, "sent(30000, %d)")
    with mounted_with("data=pages") as cached:
        follow(cached, "os.pread(fd, 30000, %d)")


@test(limit=60)
def a_running_program_survives_a_rewrite_on_another_machine(tree):
    tree.need_records()
    a, b = tree.fresh("program")
    shutil.copy("/bin/sh", a + "/run")
    for name in ("/before", "/then"):
        os.link(a + "/run", a + name)
        os.stat(b + name)
    with subprocess.Popen([b + "/run", "-c", "echo; read x; printf '%x' $((x * 6))"], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as old:
        old.stdout.readline()
        put(a + "/run", read("/bin/echo"))
        for name in ("/before", "/run", "/then"):
            expect_equal(subprocess.check_output([b + name, "new"]), b"new\n")
        expect_equal(old.communicate(b"7\n")[0], b"2a")


@test(limit=60)
def data_direct_refuses_shared_mappings(_tree):
    with mounted_with("data=direct") as tree, Program(tree.a + "/f") as p:
        put(tree.b + "/f", b"value")
        expect_equal((p.attempt("shared(os.O_RDONLY)"), p.attempt("shared()")), ("ENODEV", "ENODEV"))
        expect_equal(p("mmap.mmap(fd, 0, mmap.MAP_PRIVATE)[:], sent(9)"), (b"value", b"value"))
        expect_equal(read(tree.a + "/.keelfs/locks"), b"", "the locks")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
