#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real container" tier=quick seconds=400
"""Namespaces: a mount works normally if the member is in a container, or the programs are. The programs' output and
files are compared with a local disk, seen from the same namespaces."""

import os
import subprocess

from harness import calls, rig, scripts, tap
from harness.member import Member
from harness.tap import expect, expect_equal, test


# A hidden process that overwrites a value sees its own writes by name only once they are published: see "Hidden
# processes" in docs/reference/FILESYSTEM.md.
ANONYMOUS = [name for name in scripts.SCRIPTS if name != "truncation"]


def can(*wrap):
    if subprocess.run([*wrap, "true"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("%s is not allowed here" % " ".join(wrap))


def compare(mount, names, wrap=()):
    local = rig.directory()
    os.mkdir(mount + "/scripts")
    for name in names:
        wanted = scripts.run(scripts.SCRIPTS[name], os.path.join(local, name), wrap)
        expect_equal(scripts.run(scripts.SCRIPTS[name], os.path.join(mount, "scripts", name), wrap), wanted, name)


def node_in(base, *wrap):
    can(*wrap)
    node = Member(base, mounts=("a",), wrap=wrap, mount_options=rig.PATIENT)
    node.start()
    return node


@test(limit=300)
def a_member_in_a_pid_namespace_serves_processes_outside_it(base):
    node = node_in(base, "unshare", "--pid", "--fork", "--kill-child")
    try:
        mount = node.mounts[0]
        compare(mount, ANONYMOUS)
        # Checks the size during a write, and at the end.
        with open(mount + "/f", "w+") as f:
            f.write("header\n")
            f.flush()
            expect_equal((os.fstat(f.fileno()).st_size, f.seek(0, 2)), (7, 7), "the size and the end")
            f.write("rest\n")
        expect_equal(calls.read(mount + "/f"), b"header\nrest\n")
        failed = subprocess.run(["bash", "-c", """
            cd "$1"; for i in $(seq 40); do
                for j in 1 2 3 4 5; do /bin/true & mkdir d$i$j || echo x; done; wait; done""", "bash", mount],
                                stdout=subprocess.PIPE).stdout
        expect_equal(failed, b"", "mkdir while signals come")
    finally:
        node.close()


@test(limit=300, soak="takes seconds of CPU")
def programs_in_namespaces_of_their_own(base):
    node = Member(base, mounts=("a", "b"), mount_options=rig.PATIENT)
    node.start()
    try:
        wraps = (("unshare", "--pid", "--fork", "--mount-proc"),
                 ("unshare", "--user", "--map-root-user"),
                 ("unshare", "--user", "--map-root-user", "--pid", "--fork", "--mount-proc"))
        for number, wrap in enumerate(wraps if tap.SOAK else wraps[-1:]):
            can(*wrap)
            os.mkdir(node.mounts[0] + "/%d" % number)
            compare(node.mounts[0] + "/%d" % number, scripts.SCRIPTS, wrap)
    finally:
        node.close()


@test(limit=120)
def a_bind_mount_is_the_tree(base):
    """As `docker run --volume` makes it: a part of the tree elsewhere, in a mount
    namespace of its own, read and written from both sides."""
    can("unshare", "--mount")
    node = Member(base, mounts=("a", "b"), mount_options=rig.PATIENT)
    node.start()
    try:
        a, b = node.mounts
        os.makedirs(a + "/app/conf")
        calls.put(a + "/app/conf/x", b"1")
        os.mkdir(base + "/volume")
        script = """
            mount --bind "$1/app" "$2" && cd "$2" && cat conf/x && echo 2 > conf/x && mkdir conf/d &&
            mv conf/x conf/d/x && flock conf/d/x cat conf/d/x && pwd -P && ls -R conf && echo ready && read line &&
            cat conf/d/x"""
        inside = subprocess.Popen(["unshare", "--mount", "bash", "-c", script, "bash", a, base + "/volume"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        said = b""
        while not said.endswith(b"ready\n"):
            line = inside.stdout.readline()
            expect(line != b"", "it ended early: %r" % said)
            said += line
        expect_equal(said, b"12\n%s\nconf:\nd\n\nconf/d:\nx\nready\n" % (base + "/volume").encode())
        expect_equal(calls.read(b + "/app/conf/d/x"), b"2\n", "outside")
        calls.put(b + "/app/conf/d/x", b"3\n")
        expect_equal(inside.communicate(b"\n", 20 * tap.SLOW)[0], b"3\n", "inside, what was written outside")
    finally:
        node.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
