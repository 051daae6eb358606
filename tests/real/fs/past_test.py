#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real past" tier=ci seconds=300 sanitize
"""Ordinary programs read past revisions of the tree, and its changes as lines of text. A past revision is compared
with a copy that was made on a local disk at the time."""

import datetime
import json
import os
import subprocess

from harness import calls, etcdctl, rig, tap, waits
from harness.member import Member
from harness.tap import expect, expect_equal, test

TREE = """
mkdir -p sub/deep empty 'with space'; echo 30s >timeout; printf 'no line end' >sub/raw; ln -s timeout link
printf '\\377\\000bytes' >sub/deep/binary; echo x >50%; echo secret >key; chmod 600 key; chmod 750 sub
touch -d 2020-02-02 timeout; printf '#!/bin/sh\\necho ran\\n' >run; chmod +x run
for i in $(seq 300); do echo $i >"with space/n$i"; done
"""
CHANGES = """
echo 60s >timeout; rm key sub/raw; mv sub/deep deeper; echo later >new; rm link; mkdir link; rmdir empty
chmod 644 run; rm 'with space/n7'
"""


def shell(script, where):
    done = subprocess.run(["bash", "-ec", script], cwd=where, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, env={"PATH": os.environ["PATH"], "LC_ALL": "C"})
    return done.stdout.decode("utf-8", "replace")


def attributes(top):
    """Mode, owner, size, time and target of every file below; directories have no time."""
    return shell("find . -mindepth 1 -type d -printf '%P %M %U:%G\\n' -o -mindepth 1 -printf "
                 "'%P %M %U:%G %s %T@ %l\\n' | sort", top)


@test(limit=120, needs=("diff", "cp", "find"))
def a_revision_is_a_directory(tree):
    a, b = tree.fresh("at")
    local = rig.directory()
    shell(TREE, a)
    revision = calls.revision(tree.a)
    moment = datetime.datetime.now(datetime.timezone.utc).isoformat()
    shell("cp -a '%s/.' ." % a, local)
    emptied = os.stat(a + "/empty").st_mtime_ns
    shell(CHANGES, a)
    removed = os.stat(a).st_mtime_ns
    expect(shell("diff -r '%s' . || true" % a, local) != "", "nothing has changed")
    for root in (tree.a, tree.b):
        for name in (str(revision), moment):
            old = "%s/.keelfs/at/%s/at" % (root, name)
            expect_equal(shell("diff -r --no-dereference '%s' . || true" % old, local), "", "differences at " + name)
            expect_equal(attributes(old), attributes(local), "attributes at " + name)
            shown = os.stat(old + "/empty").st_mtime_ns
            expect(emptied <= shown < removed, "the time of a directory that was removed: %d" % shown)
            expect_equal(len(os.listdir(old + "/with space")), 300, "names in a directory")
            expect_equal(shell("./run", old), "ran\n", "a program that is not executable any more")
            expect_equal(calls.errno_of(calls.put, old + "/timeout", b"x"), "EROFS", "writing")
            expect_equal(calls.errno_of(os.unlink, old + "/timeout"), "EROFS", "removing")
            expect(os.stat(old + "/timeout").st_ino != os.stat(b + "/timeout").st_ino,
                   "one number for two files: diff would not compare them")
    # A bad change is undone with cp.
    shell("rm -r ./* && cp -a '%s/.keelfs/at/%d/at/.' ." % (tree.a, revision), a)
    expect_equal(shell("diff -r --no-dereference '%s' . || true" % b, local), "", "differences after cp -a")
    expect_equal(attributes(b), attributes(local), "attributes after cp -a")


@test(limit=60, needs=("etcdctl",))
def compacted_and_future_revisions_are_refused(_tree):
    node = Member(mounts=("m",)).serve_clients()
    root = node.mounts[0]
    at = root + "/.keelfs/at/"
    try:
        node.start()
        for value in range(5):
            calls.put(root + "/f", b"%d" % value)
        last = calls.revision(root)
        with open(at + "%d/f" % (last - 3), "rb") as early:
            etcdctl.run(node.url, "compaction", str(last - 1))
            expect_equal(early.read(), b"1", "a file that was open before the compaction")
        expect_equal(calls.read(at + "%d/f" % (last - 1)), b"3", "the compacted revision")
        expect_equal(calls.errno_of(os.stat, at + str(last - 2)), "ESTALE", "before it")
        for name in ("2020-01-01T00:00Z", "0001-01-01T00:00Z"):
            expect_equal(calls.errno_of(os.stat, at + name), "ESTALE", "a time before it")
        expect_equal(calls.errno_of(os.stat, at + str(last + 1)), "EINVAL", "a revision to come")
        for name in ("2200-01-01T00:00:00Z", "2600-01-01T00:00Z"):
            expect_equal(calls.errno_of(os.stat, at + name), "EINVAL", "a time to come")
        for name in ("0", "-1", "someday", "@-5x", "12x", "2026-13-01"):
            expect_equal(calls.errno_of(os.stat, at + name), "ENOENT", name)
        expect_equal(calls.errno_of(calls.read, root + "/.keelfs/log@%d/f" % (last - 2)), "ESTALE",
                     "changes that are compacted")
        node.stop()
    finally:
        node.close()


def lines_of(process, count):
    """Reads that many lines, and parses them as JSON."""
    return [json.loads(process.stdout.readline()) for _ in range(count)]


@test(limit=60)
def keys_are_listed_with_their_revisions(tree):
    a, _ = tree.fresh("keys")
    os.mkdir(a + "/sub")
    for name in ("gone", "sub/f", "two\nlines"):
        calls.put(f"{a}/{name}", b"x")
    os.unlink(a + "/gone")
    wanted = [b"%s /keys/%s" % (os.getxattr(f"{a}/{name}", "user.keelfs.mod_revision"), key)
              for name, key in (("sub/f", b"sub/f"), ("two\nlines", b"two%0Alines"))]
    lines = calls.read(tree.b + "/.keelfs/log/keys/%keys").splitlines()
    expect_equal([line for line in lines if not line.endswith(b"/")], wanted, "the files, on another mount")


@test(limit=60)
def changes_are_lines(tree):
    a, b = tree.fresh("log")
    calls.put(a + "/f", b"0")
    begin = calls.revision(tree.a)
    readers = [subprocess.Popen(["cat", tree.b + path], stdout=subprocess.PIPE)
               for path in ("/.keelfs/log/log/f", "/.keelfs/log/log/%all", "/.keelfs/log@%d/log/f" % begin)]
    for reader in readers:
        waits.for_open(reader.pid, reader.args[1])
    for number in range(300):
        calls.put((a, b)[number % 2] + "/f", b"%d" % number)
    calls.put(a + "/binary", b"\xff\x00")
    os.rename(a + "/binary", a + "/moved")
    os.unlink(a + "/moved")
    one, below, since = readers
    wanted = ["%d" % number for number in range(300)]
    expect_equal([line["value"] for line in lines_of(one, 300)], wanted, "changes of the file")
    expect_equal([line["value"] for line in lines_of(since, 301)], ["0"] + wanted, "changes since a revision")
    found = lines_of(below, 304)
    expect_equal([line["value"] for line in found[:300]], wanted, "changes below the directory")
    expect(all(x["revision"] <= y["revision"] for x, y in zip(found, found[1:])), "revisions do not rise")
    expect_equal([(line["type"], line["key"]) for line in found[300:]],
                 [("PUT", "/log/binary"), ("PUT", "/log/moved"), ("DELETE", "/log/binary"), ("DELETE", "/log/moved")])
    expect_equal(found[300]["value_base64"], "/wA=", "bytes that are no text")
    expect_equal(found[301]["moved_from"], "/log/binary", "where it came from")
    moment = found[150]["time"]
    expect_equal(calls.read(tree.a + "/.keelfs/at/%s/log/f" % moment), b"150", "the file at the time of a line")
    for reader in readers:
        reader.terminate()
        reader.wait()


@test(limit=60, needs=("tail", "bash"))
def tail_and_a_shell_follow_changes(tree):
    a, _ = tree.fresh("follow")
    calls.put(a + "/f", b"0")
    path = tree.a + "/.keelfs/log/follow/f"
    loop = 'while read -r line; do echo "got ${#line}"; done <"$1"'
    polling = ["--use-polling"] * (b"uutils" in subprocess.check_output(["tail", "--version"]))  # as the manual says
    readers = [subprocess.Popen(["tail", "-F", *polling, path], stdout=subprocess.PIPE),
               subprocess.Popen(["bash", "-c", loop, "bash", path], stdout=subprocess.PIPE)]
    for reader in readers:
        waits.for_open(reader.pid, path)
    waits.for_sleep(readers[0].pid)  # tail has skipped to the end
    for number in range(3):
        calls.put(a + "/f", b"%d" % number)
    lines = [readers[0].stdout.readline().rstrip(b"\n") for _ in range(3)]
    expect_equal([json.loads(line)["value"] for line in lines], ["0", "1", "2"], "tail -F")
    for line in lines:
        expect_equal(readers[1].stdout.readline(), b"got %d\n" % len(line), "a line of the shell's loop")
    for reader in readers:
        reader.terminate()
        reader.wait()
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as f:
        expect_equal(f.read(10), None, "reading without waiting")


def stranger(check, *args):
    def run():
        os.setgroups([])
        os.setresgid(65534, 65534, 65534)
        os.setresuid(65534, 65534, 65534)
        check(*args)
    expect_equal(calls.join(calls.in_child(run)), 0, "a stranger's failures (see stderr)")


# A file that other users cannot read must not be readable through its changes.
@test(limit=60)
def the_history_and_the_log_enforce_a_files_mode(tree):
    rig.need_root("becoming another user")
    os.chmod(tree.node.base, 0o755)
    for consistency in ("serializable", "linearizable"):
        node = Member(base=tree.node.base + "/" + consistency, mounts=("m",),
                      mount_options="allow_other,consistency=" + consistency)
        try:
            os.makedirs(node.base, exist_ok=True)
            os.chmod(node.base, 0o755)
            node.start()
            check_closed(node.mounts[0])
            node.stop()
        finally:
            node.close()


def check_closed(root):
    control = root + "/.keelfs/"
    os.mkdir(root + "/closed")
    calls.put(root + "/closed/f", b"hidden")
    os.chmod(root + "/closed", 0o700)
    calls.put(root + "/secret", b"hidden")
    os.chmod(root + "/secret", 0o600)
    begin = calls.revision(root)
    calls.put(root + "/secret", b"hidden, too")
    calls.put(root + "/open", b"a")
    os.chmod(root + "/open", 0o600)
    calls.put(root + "/open", b"hidden")
    calls.put(root + "/open", b"b")
    os.chmod(root + "/open", 0o644)
    calls.put(root + "/closed/name", b"c")
    os.rename(root + "/closed/name", root + "/open")
    at = control + "at/%d/" % calls.revision(root)
    expect_equal(calls.read(at + "closed/f"), b"hidden")  # the kernel knows the names now

    def look():
        for path in ("log/secret", "log/%all", "log@1/%all", "log@%d/secret" % begin, "log/closed/f",
                     "log/closed/%all", "log/%keys", "log/closed/%keys"):
            expect_equal(calls.errno_of(os.open, control + path, os.O_RDONLY | os.O_NONBLOCK), "EACCES", path)
        for path in ("secret", "closed/f"):
            expect_equal(calls.errno_of(calls.read, at + path), "EACCES", path)
        with open(control + "log@%d/open" % begin, "rb", buffering=0) as f:
            lines = b""
            while b'"c"' not in lines or not lines.endswith(b"\n"):
                lines += f.read(65536)
        values = [json.loads(line).get("value") for line in lines.splitlines()]
        expect(b"closed" not in lines, "a name in a closed directory: " + repr(lines))
        expect_equal([value for value in values if value not in ("a", "b", "c", "", None)], [], "values in " + repr(lines))
        expect("a" in values and "b" in values, "those that were open are missing: " + repr(lines))
    stranger(look)
    with open(control + "log@%d/%%all" % begin, "rb", buffering=0) as f:
        expect(b"hidden, too" in f.read(65536), "root's changes of everything")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.TwoMounts())
