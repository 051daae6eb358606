#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real manual" tier=quick seconds=180
"""The manual's pages about the filesystem match the product.

An example is an indented line `$ COMMAND` followed by its output, in which `…` matches any text.
Each page's examples run in one shell, in the root of a new member's mount."""

import os
import re
import shutil
import subprocess
import sys

from harness import ROOT, calls, cluster, rig, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test

PAGES = ("reference/FILESYSTEM", "reference/MOUNT-OPTIONS", "reference/INOTIFY", "reference/CONTROL", "guides/LOCKS",
         "guides/DISCOVERY")
END = "<end of output>"


def text_of(path):
    with open(os.path.join(ROOT, path)) as f:
        return f.read()


def run_examples(base, steps):
    member = cluster.members_of(base, 1)[0]
    member.mounts = [os.path.join(base, "m")]
    os.mkdir(member.mounts[0])
    env = {"PATH": os.path.dirname(rig.keelfs()) + ":" + os.environ["PATH"],
           "ETCDCTL_ENDPOINTS": member.url, "ETCDCTL_COMMAND_TIMEOUT": "60s", **rig.SANITIZERS}
    script = "".join("%s\necho '%s'\n" % (command, END) for command, _ in steps)
    with cluster.running([member]):
        tap.wait_until(lambda: has_authors(member.mounts[0]), 30, "the newest format")
        done = subprocess.run(["bash", "-ec", script], cwd=member.mounts[0], env=env, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    for (command, shown), printed in zip(steps, done.stdout.split(END + "\n")):
        pattern = ".*".join(map(re.escape, re.sub(r"(?m)^    ", "", shown).rstrip("\n").split("…")))
        expect(re.fullmatch(pattern, printed.rstrip("\n")), "%s\nprints\n%s\ninstead of\n%s" % (command, printed, shown))
    expect_equal(done.returncode, 0, "the status after\n" + done.stdout)


def has_authors(root):
    with open(root + "/probe", "w") as f:
        f.write("x")
    try:
        return os.getxattr(root + "/probe", "user.keelfs.author")
    except OSError:
        return False
    finally:
        os.unlink(root + "/probe")


@test(limit=120, needs=("getfattr", "flock", "inotifywait", "sqlite3"))
def the_examples_print_what_the_pages_show(base):
    count = 0
    for page in PAGES:
        steps = re.findall(r"^    \$ (.*)\n((?:    [^$].*\n)*)", text_of("docs/%s.md" % page), re.M)
        if steps:
            run_examples(os.path.join(base, os.path.basename(page)), steps)
        count += len(steps)
    expect(count > 0, "the pages have no examples")


@test()
def the_table_of_mount_options_is_current(base):
    page = "docs/reference/MOUNT-OPTIONS.md"
    copy = shutil.copy(os.path.join(ROOT, page), base)
    subprocess.run([sys.executable, ROOT + "/packaging/mount_options.py", rig.keelfs(), copy], check=True)
    expect("| `prefix=" in text_of(copy), "the table lacks an option")
    expect(text_of(copy) == text_of(page), "run: ./dev docs")


@test()
def the_noopen_example_makes_only_the_named_mount_read_only(base):
    rig.need_root("noopen")
    shown = re.search(r"^    keelfs server (.*noopen.*)", text_of("docs/reference/MOUNT-OPTIONS.md"), re.M).group(1)
    writable, read_only = base + "/cluster", base + "/cluster-ro"
    os.mkdir(writable)
    os.mkdir(read_only)
    member = Member(base, mounts=(), arguments=shown.replace("/cluster", writable).split())
    try:
        member.start()
        calls.put(writable + "/f", b"v")
        tap.wait_until(lambda: calls.read_or_none(read_only + "/f") == b"v", 20, "the file on the noopen mount")
        expect_equal(calls.errno_of(calls.put, read_only + "/f", b"w"), "EROFS")
        expect_equal(member.stop(), 0, "exit status after SIGTERM")
    finally:
        member.close()


@test()
def the_page_has_the_default_temporary_names(_base):
    section = text_of("docs/reference/MOUNT-OPTIONS.md").split("## Plain keys")[1]
    shown = " ".join(re.findall(r"^    (\S.*)", section, re.M)).split()
    source = re.search(r'defaults\[\] =.*?";', text_of("fs/core/temp_names.c"), re.S).group()
    expect_equal(sorted(shown), sorted("".join(re.findall(r'"(.*?)"', source)).split(":")))


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
