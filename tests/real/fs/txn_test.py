#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real txn" tier=quick seconds=240
# test: "real txn on keelfs" tier=ci seconds=240 args="--store keelfs"
# test: "real txn on etcd" tier=ci seconds=240 args="--store etcd"
""".keelfs/txn: transactions by the shell, Python and plain programs, on a member's own mount and, with --store, on
remote mounts."""

import base64
import json
import os
import subprocess
import threading

from harness import calls, cluster, rig, tap
from harness.inotify import Watcher
from harness.tap import expect, expect_equal, test

# From etcdctl's own manual.
EXAMPLE = '''mod("/shell/key1") > "0"

put /shell/key1 "overwrote-key1"

put /shell/key1 "created-key1"
put /shell/key2 "some extra key"

'''


def shell(tree, script, name="sh"):
    done = subprocess.run([name, "-c", script], cwd=tree.a, capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


def ask(root, text):
    """Runs one transaction, as a plain program does."""
    fd = os.open(root + "/.keelfs/txn", os.O_RDWR)
    try:
        os.write(fd, text.encode())
        answer = b""
        while more := os.read(fd, 65536):
            answer += more
        return answer.decode()
    finally:
        os.close(fd)


@test()
def a_shell_writes_a_transaction_and_reads_its_response(tree):
    tree.fresh("shell")
    for name in ("sh", "bash"):
        ask(tree.a, "\ndel /shell/key1\ndel /shell/key2\n\n\n")
        status, out, err = shell(tree, "exec 3<>.keelfs/txn; printf '%s' '" + EXAMPLE + "' >&3; cat <&3;"
                                 "cat >&3 <<'E'\n" + EXAMPLE + "E\ncat <&3", name)
        expect_equal((status, out, err), (0, "FAILURE\n\nOK\n\nOK\nSUCCESS\n\nOK\n", ""), name)
        expect_equal(calls.read(tree.b + "/shell/key1"), b"overwrote-key1")
        expect_equal(calls.read(tree.b + "/shell/key2"), b"some extra key")


@test()
def a_mistake_in_a_transaction_is_explained_and_changes_nothing(tree):
    tree.fresh("mistake")
    status, out, err = shell(tree, r"exec 3<>.keelfs/txn; printf 'mod(/mistake/a) > 0\n\nput /mistake/a 1\n\n\n' >&3;"
                             "cat <&3 || cat <&3")
    expect_equal((status, out), (0, "malformed comparison: mod(/mistake/a) > 0\n"), err)
    expect("Invalid argument" in err or "I/O error" in err, err)
    status, out, err = shell(tree, r"/usr/bin/printf '\nput /mistake/a\n\n\n' >.keelfs/txn")
    expect(status != 0 and "Invalid argument" in err, "printf said %r, %r" % (status, err))
    status, out, err = shell(tree, r"printf '\nput /mistake/a 1\n' >.keelfs/txn")
    expect_equal(status, 0, err)
    expect_equal(os.listdir(tree.a + "/mistake"), [], "what half a transaction left")


@test()
def python_seeks_and_reads(tree):
    tree.fresh("seek")
    with open(tree.a + "/.keelfs/txn", "r+", encoding="utf-8") as f:
        f.write("\nput /seek/a 1\nget /seek/a\n\n\n")
        f.seek(0)
        expect_equal(f.read(), "SUCCESS\n\nOK\n\n/seek/a\n1\n")
        f.seek(0)
        expect_equal(f.read(), "SUCCESS\n\nOK\n\n/seek/a\n1\n", "read again")


@test()
def json_is_accepted_as_by_etcds_gateway(tree):
    tree.fresh("json")

    def b64(text):
        return base64.b64encode(text.encode()).decode()
    said = json.loads(ask(tree.a, json.dumps({
        "compare": [{"target": "VERSION", "key": b64("/json/j"), "version": "0"}],
        "success": [{"request_put": {"key": b64("/json/j"), "value": b64("a\nb")}},
                    {"request_range": {"key": b64("/json/j")}}]}, indent=1)))
    expect_equal(said["succeeded"], True)
    expect_equal(said["responses"][1]["response_range"]["kvs"][0]["value"], b64("a\nb"))
    expect_equal(calls.read(tree.b + "/json/j"), b"a\nb")
    expect_equal(calls.errno_of(ask, tree.a, '{"compare": 7}'), "EINVAL")


@test()
def a_transaction_does_what_etcd_does(tree):
    """That holds even on a remote mount, whose mirror serves other requests locally."""
    tree.fresh("etcd")
    expect_equal(ask(tree.a, "\nput /etcd/a 1\nput /etcd/b 2\n\n\n"), "SUCCESS\n\nOK\n\nOK\n")
    expect_equal(ask(tree.a, "\nget /etcd/a\nput /etcd/a 3 --prev-kv\nget /etcd/a /etcd/c --order DESCEND\n\n\n"),
                 "SUCCESS\n\n/etcd/a\n1\n\nOK\n/etcd/a\n1\n\n/etcd/b\n2\n/etcd/a\n3\n")
    expect_equal(ask(tree.a, "\ndel /etcd/a /etcd/c --prev-kv\n\n\n"), "SUCCESS\n\n2\n/etcd/a\n3\n/etcd/b\n2\n")
    expect_equal(calls.errno_of(ask, tree.a, "\nput /etcd/a 1\nput /etcd/a 2\n\n\n"), "EINVAL")
    expect_equal(calls.read_or_none(tree.a + "/etcd/a"), None)


@test()
def a_transaction_raises_inotify_events(tree):
    a, b = tree.fresh("watch")
    watchers = [Watcher(), Watcher()]
    for watcher, path in zip(watchers, (a, b)):
        watcher.add(path)
    for text, kind in (("put /watch/new 1", "CREATE"), ("del /watch/new", "DELETE")):
        ask(tree.a, "\n%s\n\n\n" % text)
        for watcher in watchers:
            expect(watcher.until(lambda e, kind=kind: (e.kind, e.name) == (kind, "new"), 5),
                   "no %s among %r" % (kind, watcher.seen))
    for watcher in watchers:
        watcher.close()


@test(limit=60)
def concurrent_transactions_count_correctly(tree):
    tree.fresh("count")
    ask(tree.a, "\nput /count/n 0\n\n\n")

    def count(root):
        done = 0
        while done < 50:
            was = int(calls.read(root + "/count/n"))
            said = ask(root, 'value("/count/n") = "%d"\n\nput /count/n %d\n\n\n' % (was, was + 1))
            done += said.startswith("SUCCESS")
    threads = [threading.Thread(target=count, args=(root,)) for root in (tree.a, tree.b, tree.a)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    expect_equal(calls.read(tree.b + "/count/n"), b"150")


@test()
def a_transaction_creates_private_files_and_reads_their_modes(tree):
    rig.need_root("another owner")
    tree.need_records()
    expect_equal(ask(tree.a, 'mod("/modes/") = "0"\nmod("/modes/", "/modes0") < "1"\n\n'
                     'put --mode=750 --xattr=user.a=61,user.b= /modes/ ""\n'
                     'put --mode=640 --uid=54321 --gid=54322 --xattr=user.note=6869 /modes/key "a\\n\\xff"\n'
                     'put --mode=777 --symlink /modes/link key\n\n\n'), "SUCCESS\n" + "\nOK\n" * 3)
    key = os.stat(tree.b + "/modes/key")
    expect_equal((os.stat(tree.b + "/modes").st_mode, key.st_mode, key.st_uid, key.st_gid), (0o40750, 0o100640, 54321, 54322))
    expect_equal((os.readlink(tree.b + "/modes/link"), os.getxattr(tree.b + "/modes/key", "user.note")), ("key", b"hi"))
    expect_equal(os.getxattr(tree.b + "/modes", "user.keelfs.role_keys"), b"closed", "the mark that mkdir sets too")
    expect_equal([os.getxattr(tree.b + "/modes", name) for name in ("user.a", "user.b")], [b"a", b""])
    made = int(os.getxattr(tree.b + "/modes/key", "user.keelfs.mod_revision"))
    expect_equal(ask(tree.b, "\nget --stat /modes/key\nget --stat /modes/none\n\n\n"),
                 'SUCCESS\n\n%d 100640 54321 54322 "a\\n\\xff" "user.note" "hi"\n\n0\n' % made)
    expect_equal(ask(tree.b, "\nget --stat /modes/\n\n\n"), 'SUCCESS\n\n%d 40750 0 0 "" "user.a" "a" "user.b" ""\n' % made)
    expect_equal(ask(tree.a, 'mod("/modes/", "/modes0") < "%d"\n\n\n\n' % made), "FAILURE\n")
    for line in ('put --mode=700 /modes/ ""', "put --mode=9 /modes/x 1", "put --uid=1 /modes/x 1", "get --stat --prefix /",
                 "put --mode=600 --xattr=trusted.a=00 /modes/x 1", "put --mode=600 --xattr=user.keelfs.lease=00 /modes/x 1",
                 "put --mode=600 --xattr=user.a=00, /modes/x 1", "put --mode=600 --xattr=user.a=0,user.b= /modes/x 1",
                 "put --mode=600 --xattr=user.a=0 /modes/x 1", 'put --mode=777 --symlink /modes/x ""',
                 "put --mode=600 --ignore-value /modes/key", "get --stat /modes/key\nget /modes/key"):
        expect_equal(calls.errno_of(ask, tree.a, "\n%s\n\n\n" % line), "EINVAL", line)


@test()
def other_users_cannot_bypass_the_modes_of_files(tree):
    rig.need_root("another user")
    os.stat(tree.a + "/.keelfs/txn")

    def as_nobody():
        os.setgid(65534)
        os.setuid(65534)
        error = calls.errno_of(os.open, tree.a + "/.keelfs/txn", os.O_RDWR)
        expect_equal(error, "EACCES")
    expect_equal(calls.join(calls.in_child(as_nobody)), 0, "failures")


if __name__ == "__main__":
    tap.main(__doc__, cluster.two_mounts, cluster.on_two_nodes)
