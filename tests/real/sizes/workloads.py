"""What is done at each size.  A workload takes the world and its thresholds."""

import base64
import itertools
import json
import mmap
import os
import random
import shutil
import subprocess
import sys

import table
from harness import calls, inotify, remote, tap
from harness.tap import expect, expect_equal
from references import API, contents, digest, end_of, expect_same, pb

REQUEST_MAX = 1536 << 10
FILE_MAX = 64 << 20
OVERHEAD_MAX = 200  # of a message around a value
RANDOM = random.Random(tap.SEED)


def sizes_and_places(w, thresholds, everywhere_below):
    """Large sizes take turns among the places; the others go to all of them in the soak."""
    turns = itertools.cycle(w.places)
    for size in table.around(thresholds):
        for place in w.places if tap.SOAK and size < everywhere_below else [next(turns)]:
            yield size, place


def write(path, flags, data, offset=None):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    try:
        return os.write(fd, data) if offset is None else os.pwrite(fd, data, offset)
    finally:
        os.close(fd)


def put_all(w, what, keys, **fields):
    for at in range(0, len(keys), 128):
        w.both(what, "Txn", success=[{"request_put": dict(key=key, value=key[-9:], **fields)} for key in keys[at:at + 128]])


# --- bytes ---

def values(w, thresholds):
    for size, place in sizes_and_places(w, thresholds, 1 << 19):
        name, data, other = "/value-%s%d" % (place, size), RANDOM.randbytes(size), RANDOM.randbytes(size)
        steps = {
            "create": lambda f: write(f, 0, data),
            "append a byte": lambda f: write(f, os.O_APPEND, b"+"),
            "truncate": lambda f: os.truncate(f, size),
            "change the last byte": lambda f: write(f, 0, b"?", size - 1),
            "append as much": lambda f: write(f, os.O_APPEND, other),
            "change the byte after it": lambda f: write(f, 0, b"!", size),
            "keep the end": lambda f: write(f, os.O_TRUNC, b"-" + other),
            "shrink": lambda f: write(f, os.O_TRUNC, data[:-1]),
            "append up to it": lambda f: write(f, os.O_APPEND, b"="),
            "rename": lambda f: (os.rename(f, f + ".new"), write(f + ".new", os.O_APPEND, b"\n"), os.rename(f + ".new", f)),
        }
        first = w.api.revision() + 1
        for what, step in list(steps.items())[:None if size < 1 << 20 else 4]:
            w.do(place, "%s, %d bytes" % (what, size), lambda files: step(files + name))
            w.compare("%s, %d bytes" % (what, size), name)
            if size < 1 << 19 or what == "append a byte":
                w.note_version(name)
        with open("%s/.keelfs/log@%d/files%s" % (w.places[place], first, name), "rb") as log:
            change = json.loads(log.readline())
        logged = change["value"].encode() if "value" in change else base64.b64decode(change["value_base64"])
        expect_equal(digest(logged), digest(data), "the change log of " + name)


def requests(w, thresholds):
    """Values through the API. A threshold may count a message's other bytes too, so smaller values follow."""
    sizes = set(table.around(thresholds))
    for threshold in thresholds if tap.SOAK else ():
        sizes.update(range(max(threshold - OVERHEAD_MAX, 0), threshold, 1 if threshold <= 1 << 16 else 16))
    with w.watched("values", API + b"value/", prev_kv=True):
        for size in sorted(sizes):
            key, what = API + b"value/%d" % (size % 7), "%d bytes" % size
            if REQUEST_MAX - OVERHEAD_MAX < size < REQUEST_MAX - 1:
                continue  # each store counts its own encoding of the request
            value = RANDOM.randbytes(size)
            if size > REQUEST_MAX + (512 << 10):  # gRPC's own refusal, whose text has the sizes
                expect_equal(*(a.call("Put", key=key, value=value).code for a in (w.api, w.etcd)), what)
                continue
            w.both(what, "Put", key=key, value=value, prev_kv=True)
            w.both(what, "Range", key=key)


def syncs(w, thresholds):
    """A synced write is on another machine when it returns, however the kernel splits it."""
    for size, place in sizes_and_places(w, thresholds, 1 << 19):
        memory = mmap.mmap(-1, size + 1)  # begins at a page
        memory.write(RANDOM.randbytes(size + 1))
        aligned, unaligned = memoryview(memory)[:size], memoryview(memory)[1:]
        for how, (flags, call) in {
            "aligned": (os.O_DSYNC, lambda fd: os.write(fd, aligned)),
            "unaligned": (os.O_SYNC, lambda fd: os.write(fd, unaligned)),
            "appended": (os.O_DSYNC | os.O_APPEND, lambda fd: os.write(fd, aligned)),
            "replacing": (os.O_DSYNC | os.O_TRUNC, lambda fd: os.write(fd, aligned)),
            "gathered": (os.O_DSYNC, lambda fd: os.writev(fd, [unaligned[:4095], unaligned[4095:]])),
            "per call": (0, lambda fd: os.pwritev(fd, [aligned], 0, os.RWF_DSYNC)),
        }.items():
            name = "/sync-%s%d" % (place, size)
            fds = [os.open(root + "/files" + name, os.O_WRONLY | os.O_CREAT | flags, 0o644)
                   for root in (w.local, w.places[place])]
            wanted = call(fds[0]), digest(calls.read(w.local + "/files" + name))
            written = call(fds[1])
            stored = w.api.must("Range", key=b"/files" + name.encode()).kvs
            expect_equal((written, digest(stored[0].value) if stored else None), wanted, "%s write of %s" % (how, name))
            for fd in fds:
                os.close(fd)


def largest(w, thresholds):
    """Beyond the largest file, writes fail with EFBIG and the file keeps its value."""
    for size, place in sizes_and_places(w, [max(thresholds)], 0):  # such files pass through the lower ones
        path = w.places[place] + "/largest"
        calls.put(path, b"old")
        data = RANDOM.randbytes(1 << 20) * (size >> 20) + bytes(size % (1 << 20))
        expect_equal(calls.errno_of(calls.put, path, data), "ok" if size <= FILE_MAX else "EFBIG", "%d bytes" % size)
        for root in w.places.values():
            expect_equal(digest(calls.read(root + "/largest")), digest(data if size <= FILE_MAX else b"old"), root)
        if size == FILE_MAX:
            expect_equal(calls.errno_of(write, path, os.O_APPEND, b"+"), "EFBIG", "an append")
            os.rename(path, path + ".kept")
            w.stored.append(("/largest.kept", (size, digest(data), {})))


def xattrs(w, thresholds):
    """ext4 holds only a block of them, so the reference is the manual: names, their NULs and values may total 64 KiB."""
    name = "user.a"
    sizes = [total for t in thresholds for total in table.around([t, t + len(name) + 1])]
    for total, place in zip(sorted(set(sizes)), itertools.cycle(w.places)):
        path, value = "/xattr%d" % total, RANDOM.randbytes(total - len(name) - 1)
        calls.put(w.places[place] + path, b"1")
        wanted = "E2BIG" if len(value) > 65536 else "ENOSPC" if total > 65536 else "ok"
        expect_equal(calls.errno_of(os.setxattr, w.places[place] + path, name, value), wanted, "%d bytes" % total)
        write(w.places[place] + path, os.O_APPEND, b"2")
        os.rename(w.places[place] + path, w.places[place] + path + ".new")
        w.stored.append((path + ".new", (2, b"12", {name: digest(value)} if wanted == "ok" else {})))


# --- keys and names ---

def names(w, thresholds):
    for size, place in sizes_and_places(w, thresholds, 1 << 13):
        for letter in "n", "%", "é":
            name = (letter * size).encode()[:size].decode(errors="ignore")
            if letter != "%":  # such a name is an escape
                w.do(place, "a name of %d" % size, lambda files: (
                    os.makedirs(files + "/" + place, exist_ok=True), write("%s/%s/%s" % (files, place, name), 0, b"1")))
            w.do(place, "a link of %d" % size, lambda files: os.symlink(name, "%s/%s%d%x" % (files, place, size, ord(letter))))
    w.compare("names", "")


def descend(path, names, make=False):
    """Opens a directory that may lie beyond PATH_MAX."""
    fd = os.open(path, os.O_RDONLY)
    for name in names:
        if make:
            os.mkdir(name, dir_fd=fd)
        fd, above = os.open(name, os.O_RDONLY, dir_fd=fd), fd
        os.close(above)
    return fd


def deep_directory(w, place, top, names):
    """Files are made, renamed and removed in it, and its top is renamed."""
    def make(files):
        fd = descend(files, [top] + names, make=True)
        for name in "abc":
            with open(os.open(name, os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=fd), "w") as f:
                f.write(name)
        os.mkdir("e", dir_fd=fd)
        os.rename("a", "e/a", src_dir_fd=fd, dst_dir_fd=fd)
        os.unlink("b", dir_fd=fd)
        refused = calls.errno_of(os.rmdir, "e", dir_fd=fd)
        os.rename("e", "f", src_dir_fd=fd, dst_dir_fd=fd)
        os.close(fd)
        return refused
    w.do(place, "making " + top, make)
    w.compare(top, "/" + top)
    w.do(place, "renaming " + top, lambda files: os.rename(files + "/" + top, files + "/" + top + "+"))
    w.compare(top + " after a rename", "/" + top + "+")


def keys(w, thresholds):
    for size in table.around(thresholds):
        what = "a key of %d" % size
        key = (API + b"%d/" % size).ljust(size, b"k")
        with w.watched(what, key, prev_kv=True):
            put_all(w, what, [key[:-1], key, key + b"\0", key + b"a", key + b"/a", key[:-1] + b"z"])
            w.both(what, "Put", key=key, value=b"2", prev_kv=True)
            w.both(what, "Range", key=key, range_end=end_of(key))
            w.both(what, "Range", key=key[:-1], range_end=key + b"a", sort_order="DESCEND", limit=2)
            w.both(what, "DeleteRange", key=key + b"\0", range_end=key + b"a", prev_kv=True)
    for size, place in sizes_and_places(w, [t for t in thresholds if 100 < t < 10000], 1 << 13):
        top = "key-%s%d" % (place, size)
        left = size - len("/files/%s/" % top)  # the directory's marker gets that size
        parts = [200] * (left // 200 - 1)
        left -= sum(parts)
        deep_directory(w, place, top, ["d" * (part - 1) for part in parts + [left // 2, left - left // 2]])


def depth(w, thresholds):
    for levels, place in sizes_and_places(w, thresholds, 0):
        deep_directory(w, place, "deep-%s%d" % (place, levels), ["d"] * (levels - 3))  # below "/files/TOP/"


# --- counts ---

def entries(w, thresholds):
    """Keys in one directory, in one range, in one revision and on one lease."""
    plain_mount = w.mount("stock", w.stock.endpoint, ",prefix=api/").root
    for count, place in sizes_and_places(w, thresholds, 200):
        what, top = "%d keys" % count, "%s%d" % (place, count)
        listed = ["%06d" % n for n in range(count)]
        directory(w, place, what, "/" + top, listed)
        if count > 40000:
            continue  # only listings have such a threshold
        prefix = API + top.encode() + b"/"
        span = dict(key=prefix, range_end=end_of(prefix))
        lease = RANDOM.randrange(1, 1 << 62)
        with w.watched(what, prefix, prev_kv=count < 10000):  # more would take etcd minutes
            w.both(what, "LeaseGrant", ID=lease, TTL=3600)
            put_all(w, what, [prefix + name.encode() for name in listed], lease=lease)
            for options in ({}, {"count_only": True}, {"limit": count - 1}, {"limit": count, "keys_only": True},
                            {"sort_order": "DESCEND", "sort_target": "VALUE", "limit": count - 1}):
                w.both("%s, %s" % (what, options), "Range", **span, **options)
            expect_equal(len(w.api.must("LeaseTimeToLive", ID=lease, keys=True).keys), count, what + " of a lease")
            expect_same(sorted(os.listdir(plain_mount + "/" + top)), listed, what + " on a mount of stock etcd")
            if count % 2:
                w.both(what, "DeleteRange", **span, prev_kv=True)
            w.both(what, "LeaseRevoke", ID=lease)


def directory(w, place, what, path, listed):
    root, key = w.places[place], b"/files" + path.encode() + b"/"
    # The last name is a directory too, which sorts after its neighbour: both may be on the next page.
    stored = listed + [listed[-1] + "-", listed[-1] + "/x"]
    for at in range(0, len(stored), 128):
        w.api.must("Txn", success=[{"request_put": {"key": key + name.encode()}} for name in stored[at:at + 128]])
    before = w.api.revision()
    for where in [*w.places.values(), "%s/.keelfs/at/%d" % (root, before)]:
        found = sorted((e.name, e.is_dir()) for e in os.scandir(where + "/files" + path))
        expect_same(found, [(name, name == listed[-1]) for name in stored[:-1]], "%s in %s" % (what, where))
    for name in stored[-2:]:
        w.api.must("DeleteRange", key=key + name.encode())
    watchers = {name: inotify.Watcher() for name in w.places}
    for name, watcher in watchers.items():
        os.stat(w.places[name] + "/files" + path)
        watcher.add(w.places[name] + "/files")
    fd = os.open(root + "/files" + path + "/" + listed[-1], os.O_WRONLY)
    before = w.api.revision()
    os.rename(root + "/files" + path, root + path)
    os.rename(root + path, root + "/files" + path + "+")
    expect_equal(w.api.revision() - before, 2, what + ": revisions of two renames")
    os.write(fd, b"moved")
    os.close(fd)
    for name, watcher in watchers.items():
        expect(watcher.until(lambda e: e.name == path[1:] + "+" and e.kind == "MOVED_TO|ISDIR", 60),
               "%s: the rename's event at the %s: %s" % (what, name, tap.short(watcher.seen)))
        watcher.close()
        moved = w.places[name] + "/files" + path + "+"
        expect_same(sorted(os.listdir(moved)), listed, "%s after a rename, at the %s" % (what, name))
        expect_equal(calls.read(moved + "/" + listed[-1]), b"moved", what + ": an open file")
    os.rename(root + "/files" + path + "+", root + path)  # too many to read each one again
    w.listings.append((path, listed))


def versions(w, thresholds):
    """Appends to one file, each of which is a revision."""
    for count, place in sizes_and_places(w, thresholds, 100):
        name = "/versions-%s%d" % (place, count)
        w.do(place, name, lambda files: write(files + name, 0, bytes(3000)))
        first = w.api.revision() + 1
        for n in range(2, count + 1):
            w.do(place, name, lambda files: write(files + name, os.O_APPEND, b"line %d\n" % n))
            if n % 29 == 0 or n >= count - 1:
                w.note_version(name)
        w.compare("%d versions" % count, name)
        with open("%s/.keelfs/log@%d/files%s" % (w.places[place], first, name), "rb") as log:
            for n in range(2, count + 1):
                expect(json.loads(log.readline())["value"].endswith("line %d\n" % n), "change %d of %s" % (n, name))
        start = [api.revision() + 1 for api in (w.api, w.etcd)]
        key = API + name.encode()
        for n in range(count - 1):
            w.both(name, "Put", key=key, value=b"%d" % n)
        w.both(name, "Put", key=key + b"~end")
        with w.api.watch(key, start_revision=start[0]) as ours, w.etcd.watch(key, start_revision=start[1]) as theirs:
            expect_same(ours(key + b"~end"), theirs(key + b"~end"), "a watch that is %d changes behind" % count)


def operations(w, thresholds):
    for count in table.around(thresholds):
        what, puts = "%d operations" % count, [API + b"op/%d/%d" % (count, n) for n in range(count)]
        w.both(what, "Txn", success=[{"request_put": {"key": key}} for key in puts])
        w.both(what, "Txn", failure=[{"request_range": {"key": key}} for key in puts],
               compare=[{"key": key, "target": "VERSION", "version": 0} for key in puts])


def exchanges(w, thresholds):
    """Two directories are exchanged as on a local disk, or with EXDEV not at all."""
    for count, place in sizes_and_places(w, thresholds, 1000):
        top = "/exchange-%s%d" % (place, count)

        def make(files):
            for n in range(count - 1):  # and the markers
                os.makedirs(files + top + "/" + "ab"[n % 2], exist_ok=True)
                calls.put("%s%s/%s/%d" % (files, top, "ab"[n % 2], n), b"%d" % n)
        w.do(place, top, make)
        error = calls.errno_of(calls.rename2, *(w.places[place] + "/files" + top + d for d in ("/a", "/b")),
                               calls.RENAME_EXCHANGE)
        expect(error == "ok" or (error == "EXDEV" and count > 96), "an exchange of %d keys: %s" % (count, error))
        if error == "ok":
            calls.rename2(w.local + "/files" + top + "/a", w.local + "/files" + top + "/b", calls.RENAME_EXCHANGE)
        w.compare("an exchange of %d keys" % count, top)


def renames(w, thresholds):
    """On stock etcd a directory is renamed as on a local disk, or with EXDEV not at all."""
    one, other = (w.mount(name, w.stock.endpoint, ",prefix=plain/").root for name in ("one", "other"))
    for count in table.around(thresholds):
        old, new = "/old%d" % count, "/new%d" % count
        for n in range(count):
            w.etcd.must("Put", key=b"plain%s/%d" % (old.encode(), n), value=b"%d" % n)
        before = contents(other + old)
        error = calls.errno_of(os.rename, one + old, one + new)
        expect_equal(error, "ok" if count <= 60 else "EXDEV", "a rename of %d keys" % count)
        there, gone = (new, old) if error == "ok" else (old, new)
        expect_same((contents(other + there), os.path.exists(other + gone)), (before, False), "%d keys" % count)


def reverts(w, thresholds):
    """A revert restores all files in one revision, or refuses and changes nothing."""
    for count in table.around(thresholds):
        top = "/revert%d" % count
        names = [b"%s/%d" % (top.encode(), n) for n in range(count)]
        revisions = [w.api.must("Txn", success=[{"request_put": {"key": name, "value": value}} for name in names])
                     .header.revision for value in (b"good", b"bad")]
        done = remote.run("--endpoints", w.follower.url, "--command-timeout=10m",
                          "revert", "--prefix", top + "/", "--to", str(revisions[0]))
        expect_equal(done.returncode == 0, count <= 64, "a revert of %d files: %s" % (count, done.stderr))
        found = w.api.must("Range", key=top.encode() + b"/", range_end=top.encode() + b"0")
        expect_same(([kv.value for kv in found.kvs], found.header.revision - revisions[1]),
                    ([b"good"] * count, 1) if count <= 64 else ([b"bad"] * count, 0), "%d files" % count)


def descriptors(w, thresholds):
    """Open files of one process: copies of one descriptor, opens of one file, and files that are then removed."""
    for count, place in sizes_and_places(w, thresholds, 100):
        name = "/open-%s%d" % (place, count)

        def append_through(files, copy):
            fds = [os.open(files + name, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)]
            fds += [copy(files, fds[0]) for _ in range(count - 1)]
            for n, fd in enumerate(fds):
                os.write(fd, b"%d\n" % n)
                os.close(fd)
        for what, copy in (("copies", lambda _, fd: os.dup(fd)),
                           ("opens", lambda files, _: os.open(files + name, os.O_WRONLY | os.O_APPEND))):
            w.do(place, name, lambda files: append_through(files, copy))
            os.stat(w.places[place] + "/files" + name)  # waits for a close that could not be seen to be the last
            w.compare("%d %s" % (count, what), name)

        def read_removed(files):
            os.mkdir(files + name + ".d")
            for n in range(count):
                calls.put("%s%s.d/%d" % (files, name, n), b"%d" % n)
            fds = [os.open("%s%s.d/%d" % (files, name, n), os.O_RDONLY) for n in range(count)]
            shutil.rmtree(files + name + ".d")
            return [(os.read(fd, 9), os.close(fd)) for fd in fds]
        w.do(place, "%d removed files" % count, read_removed)


# A separate program, because a child that is forked beside gRPC's threads can inherit a held lock.
FORKING_WRITER = """
import os, sys
count, nested = map(int, sys.argv[2:])
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
for n in range(count):
    if os.fork() == 0:
        os.write(fd, b"%d " % n)
        if not nested:
            os._exit(0)
    elif os.wait()[1] != 0:
        os._exit(1)
    elif nested:
        break
os.close(fd)
"""


def processes(w, thresholds):
    """Processes write through one descriptor, as siblings or each as the child of the last."""
    def rewrite(path, count, nested):
        done = subprocess.run([sys.executable, "-c", FORKING_WRITER, path, str(count), str(int(nested))])
        expect_equal(done.returncode, 0, "the writer's exit status")
        return calls.read(path)
    for count, place in sizes_and_places(w, thresholds, 100):
        name = "/shared-%s%d" % (place, count)
        for nested in False, True:
            w.do(place, name, lambda files: rewrite(files + name, count, nested))
            w.compare("%d processes" % count, name)


def leases(w, thresholds):
    granted = 0
    for count in table.around(thresholds):
        numbers = range(granted + 1, count + 1)
        for api in w.api, w.etcd:
            for at in range(0, len(numbers), 64):
                for pending in [api.client.start("etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(ID=n, TTL=3600))
                                for n in numbers[at:at + 64]]:
                    expect_equal(pending.result().TTL, 3600, "a grant")
        granted = count
        w.both("%d leases" % count, "Put", key=API + b"leased/%d" % count, lease=count)
        for place, root in w.places.items():
            found = sorted(int(name, 16) for name in os.listdir(root + "/.keelfs/leases") if name != "grant")
            expect_same(found, list(range(1, count + 1)), "%d leases at the %s" % (count, place))


def watches(w, thresholds):
    """Watches of one stream, which all begin in the past."""
    for count in table.around(thresholds):
        key = API + b"watched/%d" % count
        revision = w.api.revision() + 1
        w.both("watches", "Put", key=key, value=b"1")
        stream = w.api.client.stream("etcdserverpb.Watch/Watch")
        for _ in range(count):
            stream.send(pb.WatchRequest(create_request={"key": key, "start_revision": revision}))
        w.both("watches", "Put", key=key, value=b"2")
        expect(stream.wait(lambda got: sum(len(r.events) for r in got) >= 2 * count), "events of %d watches" % count)
        stream.cancel()
        seen = {}
        for response in stream.received:
            seen.setdefault(response.watch_id, []).extend(e.kv.value for e in response.events)
        expect_same(list(seen.values()), [[b"1", b"2"]] * count, "%d watches" % count)
