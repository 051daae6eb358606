#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real quota" tier=ci seconds=600 disk
"""Prefix quotas (docs/operations/HISTORY.md), through the commands, the API and both kinds of mount."""

import contextlib
import errno
import json
import os

from harness import calls, remote, rig, tap
from harness.quotas import DATA, with_quotas, facts, keelfs, restore, stored
from harness.tap import expect, expect_equal, test

KIB = 1024
MIB = 1024 * KIB
STORE = 16 * MIB
MARK = 3  # the bytes with which mkdir closes the keys of roles


def quotas(m):
    listed = json.loads(keelfs(m, "quota", "list", "-w", "json"))["quotas"]
    return {q["prefix"]: (q["used_bytes"], q["limit_bytes"]) for q in listed}


def measured(m, prefix):
    """The size of the keys and values that a client gets."""
    kvs = json.loads(keelfs(m, "get", "--prefix", prefix, "-w", "json")).get("kvs", [])
    return sum(len(text.rstrip("=")) * 3 // 4 for kv in kvs for text in (kv["key"], kv.get("value", "")))


def write_errno(path, data, flags=os.O_TRUNC):
    """The error of write(2) itself, because a shell ignores that of close(2)."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags)
    try:
        while data:
            data = data[os.write(fd, data):]
        return "ok"
    except OSError as error:
        return errno.errorcode[error.errno]
    finally:
        with contextlib.suppress(OSError):
            os.close(fd)


@contextlib.contextmanager
def mounted(base, m, options, binary=None):
    mount = remote.Remote(base, m.url, name="remote", mount_options=options)
    mount.binary = binary
    try:
        mount.start()
        yield mount.root
    finally:
        mount.close()


@test(limit=60)
def the_commands_set_list_and_remove_quotas(base):
    with with_quotas(base, [STORE]) as c:
        m, = c.members
        keelfs(m, "put", "/teams/a/k", "0123456789")
        expect_equal(keelfs(m, "quota", "set", "/teams/a/", "40"), "/teams/a/: 20 of 40 bytes used (50 %)\n")
        expect_equal(json.loads(keelfs(m, "quota", "set", "b:", "100MiB", "-w", "json")),
                     {"prefix": "b:", "limit_bytes": 100 * MIB, "used_bytes": 0})
        expect("prefix quota exceeded" in keelfs(m, "put", "/teams/a/l", "01234567890", fails=True), "one byte too many")
        keelfs(m, "put", "/teams/a/l", "0123456789")
        for words, said in ((["set", "/teams/", "1G"], "do not nest"), (["set", "/teams/a/x/", "1G"], "do not nest"),
                            (["set", "/c/", "0"], "not a size"), (["set", "/c/", "much"], "not a size"),
                            (["set", "/c/"], "needs"), (["set", "", "1G"], "1 to 1024"), (["remove", "/teams/"], "has no quota")):
            expect(said in keelfs(m, "quota", *words, fails=True), "quota %s does not say %r" % (words, said))
        expect_equal(quotas(m), {"/teams/a/": (40, 40), "b:": (0, 100 * MIB)})
        keelfs(m, "quota", "remove", "/teams/a/")
        keelfs(m, "put", "/teams/a/m", "0123456789")
        expect_equal(list(quotas(m)), ["b:"])
        expect("prefix is '/teams/'" in keelfs(m, "quota", "set", m.root + "/teams", "1G"), "no warning for a path")


def exceed_and_shrink(m, inside, outside):
    calls.put(inside + "/f", DATA[:600 * KIB])
    calls.put(outside + "/large", DATA[:600 * KIB])
    figures = os.statvfs(inside)
    expect_equal((figures.f_blocks * figures.f_frsize, figures.f_bavail * figures.f_frsize), (MIB, 420 * KIB), "df")
    expect_equal(os.statvfs(outside).f_blocks * figures.f_frsize, STORE, "df outside the prefix")
    calls.put(inside + "/small", b"old")
    expect_equal(write_errno(inside + "/small", DATA[:500 * KIB]), "EDQUOT")
    expect_equal(calls.read(inside + "/small"), b"old", "the file after a refused replacement")
    expect_equal(write_errno(inside + "/f", DATA[:500 * KIB], os.O_APPEND), "EDQUOT")
    for call in (os.rename, os.link):
        expect_equal(calls.errno_of(call, outside + "/large", inside + "/g"), "EDQUOT", call.__name__)
    expect_equal(calls.errno_of(os.rename, outside, inside + "/d"), "EDQUOT", "a directory")
    os.link(inside + "/small", outside + "/link")
    expect_equal(calls.errno_of(calls.put, outside + "/link", DATA[:500 * KIB]), "EDQUOT", "growth through another name")
    expect_equal(calls.errno_of(os.truncate, inside + "/small", 2 * STORE), "EDQUOT", "more than the whole store")
    expect_equal(keelfs(m, "alarm", "list"), "", "alarms")

    keelfs(m, "quota", "set", "/a/", "1")
    expect_equal(write_errno(inside + "/f", DATA[1:500 * KIB]), "ok", "a shorter value")
    os.truncate(inside + "/f", 400 * KIB)
    os.chmod(inside + "/f", 0o600)
    os.rename(inside + "/f", inside + "/g")
    expect_equal(calls.errno_of(os.setxattr, inside + "/g", "user.x", b"1"), "EDQUOT", "an extended attribute")
    expect_equal(quotas(m), {"/a/": (measured(m, "/a/") + MARK, 1)})
    expect_equal(os.statvfs(inside).f_bavail, 0, "df")
    for path in (inside + "/g", inside + "/small", outside + "/link"):
        os.unlink(path)
    keelfs(m, "quota", "set", "/a/", "1MiB")


@test(limit=180)
def mounts_refuse_growth_beyond_a_quota_and_show_it(base):
    with with_quotas(base, [STORE] * 3) as c:
        _, (m, other) = c.followers()
        for name in "ab":
            os.mkdir(m.root + "/" + name)
        with mounted(base, other, "prefix=/a/") as root:
            keelfs(m, "quota", "set", "/a/", "1MiB")
            quotas(other)
            expect_equal(os.statvfs(root).f_blocks * 4096, MIB, "df of the prefix's mount")
        exceed_and_shrink(m, m.root + "/a", m.root + "/b")
        with mounted(base, m, None) as root:
            exceed_and_shrink(m, root + "/a", root + "/b")
        expect_equal([quotas(one) for one in c.members], [{"/a/": (len("/a/") + MARK, MIB)}] * 3)


@test(limit=60, needs=("unshare",))
def a_hidden_process_gets_the_error_from_close(base):
    """In another container's pid namespace, keelfs commits a new file only after its close has returned."""
    rig.need_root("a pid namespace")
    c = with_quotas(base, [STORE])
    m, = c.members
    m.wrap = ["unshare", "--pid", "--fork", "--kill-child"]
    with c:
        keelfs(m, "quota", "set", "/", "100")
        opened = [os.open(m.root + name, os.O_WRONLY | os.O_CREAT) for name in ("/a", "/b", "/c")]
        expect_equal([calls.errno_of(os.ftruncate, opened[0], size) for size in (99, 98)], ["EDQUOT", "ok"])
        os.ftruncate(opened[1], 1)
        expect_equal([calls.errno_of(os.close, fd) for fd in opened], ["ok", "EDQUOT", "EDQUOT"])
        expect_equal(calls.errno_of(os.open, m.root + "/d", os.O_WRONLY | os.O_CREAT), "EDQUOT")
        expect_equal(quotas(m), {"/": (100, 100)})


@test(limit=120)
def quotas_and_shared_values_survive_a_restart_and_a_restore(base):
    with with_quotas(base, [STORE]) as c:
        m, = c.members
        os.mkdir(m.root + "/a")
        calls.put(m.root + "/a/f", DATA[:1500])
        for number in range(100):
            os.link(m.root + "/a/f", "%s/a/%d" % (m.root, number))
        keelfs(m, "quota", "set", "/a/", "149KiB")
        for number in range(8):  # more than fits a page of the snapshot
            keelfs(m, "quota", "set", str(number) * KIB, "1")
        before = quotas(m)
        expect_equal(before["/a/"], (measured(m, "/a/") + MARK, 149 * KIB))
        keelfs(m, "snapshot", "save", base + "/etcd")
        keelfs(m, "snapshot", "save", "--compact", base + "/compact")
        for snapshot in (None, "/etcd", "/compact"):
            if snapshot:
                restore(c, base + snapshot)
            else:
                m.kill()
                c.start()
            expect_equal(quotas(m), before, "the quotas from %s" % snapshot)
            expect_equal(calls.errno_of(os.link, m.root + "/a/f", m.root + "/a/more"), "EDQUOT")
            expect(stored(m) < 2 * MIB, "5,000 versions of one value take %s bytes" % facts(m)["store_used_bytes"])


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
