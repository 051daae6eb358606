#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real mapping" tier=quick seconds=180
"""filesystem.md section 1: which path names which key.  The key is read back
from user.keelfs.key, so the test needs no other interface."""

import os
import random
import subprocess

from harness import calls, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    expect_equal((done.returncode, done.stdout[:2000]), (0, b""), " ".join(command))


def key_of(path):
    return os.getxattr(path, b"user.keelfs.key" if isinstance(path, bytes) else "user.keelfs.key")


@test()
def ordinary_names_are_the_key_itself(tree):
    a, b = tree.fresh("ordinary")
    for name in ("plain", "with space", "tab\tand\nnewline", "-dash", "ünïcödé", "a.b.c", ".hidden", "$(x)"):
        calls.put(os.path.join(a, name), b"v")
        expect_equal(key_of(os.path.join(b, name)), b"/ordinary/" + name.encode(), "key")
    expect_equal(len(os.listdir(b)), 8, "entries")


@test()
def a_name_may_hold_any_byte_but_slash_and_nul(tree):
    """Names are bytes: nothing may be lost where they are not UTF-8."""
    a, b = tree.fresh("bytes")
    for byte in range(1, 256):
        if byte == ord("/"):
            continue
        name = b"x" + bytes([byte])
        path = os.fsencode(a) + b"/" + name
        calls.put(path, b"v")
        expect_equal(key_of(os.fsencode(b) + b"/" + name), b"/bytes/" + name, "key")
    expect_equal(sorted(os.listdir(os.fsencode(b))),
                 sorted(b"x" + bytes([n]) for n in range(1, 256) if n != 47), "names")


@test()
def names_with_a_percent_sign_are_ordinary(tree):
    """Package files, URL-encoded caches and templates have them."""
    a, b = tree.fresh("percent")
    names = ("50%", "a%20b", "x_1%3a2.deb", "%s.txt", "100%%", "100%25", "%%", "%25", "%00", "%2F", "%2e", "%41",
             "%2E.", "a%2Eb", "%values", "half%4", "a%+", "a%=", "%-", "%2E%2E%2E")
    for name in names:
        calls.put(os.path.join(a, name), b"v")
        expect_equal(key_of(os.path.join(b, name)), b"/percent/" + name.encode(), "key of %r" % name)
    expect_equal(sorted(os.listdir(b)), sorted(names), "names")


@test()
def components_that_are_no_names_are_escaped(tree):
    a, b = tree.fresh("escapes")
    for name, key in (("%=nul%00%25byte", b"nul\0%byte"), ("%=%00", b"\0"), ("%2E", b"."), ("%2E%2E", b".."),
                      ("%=%25", b"%"), ("%=%25value", b"%value"), ("%=%25root", b"%root"),
                      ("%=%252E", b"%2E"), ("%=%25=", b"%="), ("%=%25+x", b"%+x")):
        calls.put(os.path.join(a, name), b"v")
        expect_equal(key_of(os.path.join(b, name)), b"/escapes/" + key, "key of %r" % name)
        expect(name in os.listdir(b), "%r is listed: %r" % (name, os.listdir(b)))


@test()
def a_special_name_that_is_never_produced_is_no_name(tree):
    """Otherwise one key would have two paths."""
    a, b = tree.fresh("wrong")
    calls.put(os.path.join(a, "A"), b"v")
    for name in ("%=", "%=A", "%=%41", "%=%00%41", "%=%2e", "%=%25A", "%=.keelfs", "%root", "%+", "%+A",
                 "%+" + "n" * 100):
        path = os.path.join(a, name)
        expect_equal(calls.errno_of(os.stat, path), "ENOENT", "stat %r" % name)
        expect_equal(calls.errno_of(os.open, path, os.O_RDONLY), "ENOENT", "open %r" % name)
        expect_equal(calls.errno_of(calls.put, path, b"v"), "EINVAL", "create %r" % name)
        expect_equal(calls.errno_of(os.mkdir, path), "EINVAL", "mkdir %r" % name)
        expect_equal(calls.errno_of(os.rename, os.path.join(a, "A"), path), "EINVAL", "rename to %r" % name)
    expect_equal(os.listdir(b), ["A"], "entries")


@test()
def a_key_that_is_also_a_directory_is_percent_value_inside_it(tree):
    a, b = tree.fresh("both")
    os.mkdir(os.path.join(a, "d"))
    calls.put(os.path.join(a, "d", "below"), b"below")
    calls.put(os.path.join(a, "d", "%value"), b"the value")
    expect_equal(key_of(os.path.join(b, "d", "%value")), b"/both/d", "key")
    expect_equal(calls.read(os.path.join(b, "d", "%value")), b"the value")
    expect_equal(sorted(os.listdir(os.path.join(b, "d"))), ["%value", "below"], "entries")
    expect_equal(os.listdir(b), ["d"], "entries above")
    os.unlink(os.path.join(a, "d", "%value"))
    expect_equal(os.listdir(os.path.join(b, "d")), ["below"], "entries afterwards")


@test()
def a_directory_that_holds_its_own_value_is_not_empty(tree):
    """rmdir would lose the value; moved away, it is an ordinary file."""
    a, b = tree.fresh("back")
    os.mkdir(os.path.join(a, "x"))
    calls.put(os.path.join(a, "x", "%value"), b"v")
    expect_equal(calls.errno_of(os.rmdir, os.path.join(a, "x")), "ENOTEMPTY", "rmdir with a value inside")
    os.rename(os.path.join(a, "x", "%value"), os.path.join(a, "y"))
    os.rmdir(os.path.join(a, "x"))
    expect_equal(os.listdir(b), ["y"], "entries")
    expect_equal(key_of(os.path.join(b, "y")), b"/back/y", "key")


@test()
def percent_alone_is_the_empty_component(tree):
    a, b = tree.fresh("empty")
    os.mkdir(os.path.join(a, "d"))
    calls.put(os.path.join(a, "d", "%"), b"marker's value")
    expect_equal(key_of(os.path.join(b, "d", "%")), b"/empty/d/", "key")
    expect_equal(calls.read(os.path.join(b, "d", "%")), b"marker's value")
    expect_equal(os.listdir(os.path.join(b, "d")), ["%"], "entries")
    # The file goes, the directory stays, and may have it again.
    for there, other in ((a, b), (b, a)):
        with open(os.path.join(there, "d", "%"), "rb") as held:
            os.unlink(os.path.join(there, "d", "%"))
            expect_equal(os.listdir(os.path.join(other, "d")), [], "entries after rm")
            expect_equal(calls.errno_of(os.stat, os.path.join(there, "d", "%")), "ENOENT", "a removed %")
            expect_equal(calls.errno_of(os.unlink, os.path.join(other, "d", "%")), "ENOENT", "rm again")
            calls.put(os.path.join(there, "d", "%"), b"again")
            expect_equal(held.read()[:5], b"marke" if there == a else b"again", "the removed file, still open")
        expect_equal(calls.read(os.path.join(other, "d", "%")), b"again", "made again")
    os.unlink(os.path.join(b, "d", "%"))
    os.rmdir(os.path.join(b, "d"))
    expect(not os.path.exists(os.path.join(a, "d")), "rmdir after rm")
    os.mkdir(os.path.join(a, "e"))
    os.mkdir(os.path.join(a, "e", "%"))
    calls.put(os.path.join(a, "e", "%", "b"), b"v")
    expect_equal(key_of(os.path.join(b, "e", "%", "b")), b"/empty/e//b", "key")


@test()
def a_component_longer_than_a_name_is_continued_in_a_directory(tree):
    """A name holds 255 bytes; the first part carries all that fits behind %+."""
    a, b = tree.fresh("long")
    first = "%+" + "n" * 253
    expect_equal(calls.errno_of(os.stat, os.path.join(a, first)), "ENOENT", "before anything is in it")
    os.mkdir(os.path.join(a, first))
    path = os.path.join(a, first, "rest")
    calls.put(path, b"v")
    expect_equal(key_of(os.path.join(b, first, "rest")), b"/long/" + b"n" * 253 + b"rest", "key")
    expect_equal(os.listdir(b), [first], "entries")
    expect_equal(os.listdir(os.path.join(b, first)), ["rest"], "entries of the first part")
    expect_equal(calls.errno_of(calls.put, os.path.join(a, "m" * 255), b"v"), "ok", "a name of 255 bytes")
    expect_equal(key_of(os.path.join(b, "m" * 255)), b"/long/" + b"m" * 255, "key")
    expect_equal(calls.errno_of(calls.put, os.path.join(a, "m" * 256), b"v"), "ENAMETOOLONG")


@test()
def keys_outside_the_prefix_live_under_percent_root(tree):
    root = os.path.join(tree.a, "%root")
    if calls.errno_of(os.stat, root) == "ENOENT":
        expect_equal(calls.errno_of(os.mkdir, root), "ok", "mkdir %root")
    calls.put(os.path.join(root, "foo"), b"v")
    expect_equal(key_of(os.path.join(tree.b, "%root", "foo")), b"foo", "key")
    expect("%root" in os.listdir(tree.b), "%%root is listed: %r" % os.listdir(tree.b))
    os.unlink(os.path.join(root, "foo"))
    expect_equal(calls.errno_of(os.stat, os.path.join(tree.b, "%root", "foo")), "ENOENT")


@test()
def the_control_directorys_name_is_kept_free(tree):
    """A key /.keelfs is %=.keelfs: a file must not hide the control directory.
    Everywhere else the name is an ordinary one."""
    path = os.path.join(tree.a, "%=.keelfs")
    calls.put(path, b"v")
    expect_equal(key_of(os.path.join(tree.b, "%=.keelfs")), b"/.keelfs", "key")
    expect("%=.keelfs" in os.listdir(tree.b), "listed: %r" % os.listdir(tree.b))
    expect(calls.errno_of(calls.put, os.path.join(tree.a, ".keelfs"), b"v") != "ok",
           ".keelfs was taken as an ordinary name")
    os.unlink(path)
    a, b = tree.fresh("control")
    calls.put(os.path.join(a, ".keelfs"), b"v")
    expect_equal(key_of(os.path.join(b, ".keelfs")), b"/control/.keelfs", "key")


@test(limit=60)
def random_names_come_back_as_they_were_made(tree):
    """The escaping is reversible: every name listed opens the key it was made
    for, whatever bytes it has."""
    seed = tap.SEED
    chance = random.Random(seed)
    a, b = tree.fresh("random")
    taken = (b"%", b"%value", b"%2E", b"%2E%2E", b"%root")
    made = {}
    for number in range(300):
        raw = bytes(chance.choice(b"%%./\0a2E=+\xff ") for _ in range(chance.randint(1, 12)))
        raw = raw.replace(b"/", b"")
        if raw == b"":
            continue
        name = raw
        if raw in (b".", b".."):
            name = raw.replace(b".", b"%2E")
        elif b"\0" in raw or raw in taken or raw[:2] in (b"%=", b"%+"):
            name = b"%=" + raw.replace(b"%", b"%25").replace(b"\0", b"%00")
        calls.put(os.fsencode(a) + b"/" + name, b"%d" % number)
        made[name] = (raw, b"%d" % number)
    expect_equal(sorted(os.listdir(os.fsencode(b))), sorted(made), "names (seed %d)" % seed)
    for name, (raw, value) in made.items():
        path = os.fsencode(b) + b"/" + name
        expect_equal(key_of(path), b"/random/" + raw, "key (seed %d)" % seed)
        expect_equal(calls.read(path), value, "value of %r (seed %d)" % (name, seed))


@test(limit=60)
def trees_with_any_names_are_copied_in_and_out(tree):
    """What a local disk holds has a place here, under the same names."""
    a, b = tree.fresh("copies")
    there = os.path.join(tree.node.base, "there")
    back = os.path.join(tree.node.base, "back")
    for directory in (b"", b"d%20ir", b"50%/%s", b"new\nline", b"%%", b"n" * 255):
        inside = os.path.join(os.fsencode(there), directory)
        os.makedirs(inside, exist_ok=True)
        for name in (b"50%.txt", b"a%20b", b"100%25", b"%s.txt", b"a\nb", b"\xff\xfe", b"m" * 255, b"%" * 255,
                     b".keelfs" if directory else b".keelfs2", b"%2F", b"-", b" "):
            calls.put(os.path.join(inside, name), name)
    long_key = os.path.join(there, "%+" + "q" * 253)
    os.mkdir(long_key)
    calls.put(os.path.join(long_key, "rest"), b"of a name of 257 bytes")
    run("cp", "-a", os.path.join(there, "."), a)
    run("diff", "-r", there, b)
    run("cp", "-a", os.path.join(b, "."), back)
    run("diff", "-r", there, back)
    os.rename(os.path.join(a, "50%"), os.path.join(a, "60%"))
    run("diff", "-r", os.path.join(there, "50%"), os.path.join(b, "60%"))
    run("rm", "-r", os.path.join(b, "60%"), os.path.join(b, "%%"), os.path.join(b, "n" * 255))
    expect_equal(sorted(os.listdir(a)), sorted(set(os.listdir(there)) - {"50%", "%%", "n" * 255}), "after rm -r")


@test()
def a_mount_may_show_a_prefix_only(tree):
    """-o prefix=/p/: keys under it, and nothing else."""
    node = Member(base=os.path.join(tree.node.base, "prefixed"), mounts=("m",), mount_options="prefix=/p/")
    try:
        node.start()
        calls.put(os.path.join(node.mounts[0], "x"), b"v")
        expect_equal(key_of(os.path.join(node.mounts[0], "x")), b"/p/x", "key")
        node.stop()
        node.arguments = []
        node.start()
        expect_equal(os.listdir(node.mounts[0]), ["p"], "the whole keyspace")
        expect_equal(calls.read(os.path.join(node.mounts[0], "p", "x")), b"v")
        calls.put(os.path.join(node.mounts[0], "outside"), b"v")
        node.stop()
        node.arguments = ["--mount-options", "prefix=/p/"]
        node.start()
        expect_equal(os.listdir(node.mounts[0]), ["x"], "the prefix alone")
        expect_equal(node.stop(), 0, "exit status")
    finally:
        node.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.TwoMounts())
