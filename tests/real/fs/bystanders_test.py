#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real bystanders" tier=quick seconds=400
"""Processes beside a writer: children that inherit its descriptor, and programs that sync or copy its open file."""

import ctypes
import os
import subprocess
import time
import zipfile

from harness import rig, tap
from harness.calls import put, read
from harness.hidden import HIDEPID, NO_PTRACE, Sidecar, published, run, served
from harness.member import Member, standalone
from harness.tap import expect, expect_equal, test

# Closes a file beside a child of the kind in argv[1], and prints how many closes have returned early.
PARENT = """
import os, subprocess, sys
os.chdir(sys.argv[2])
with open("f", "w") as f:
    f.write("old")
with open("f", "w") as f:
    go = os.pipe()
    if sys.argv[1] == "stranger":  # an orphan, whose output is on a mount that no table shows
        subprocess.run("exec 3<&0 >/dev/stdout; cat <&3 &", shell=True, stdin=go[0])
    if sys.argv[1] != "fork":
        subprocess.Popen("cat", stdin=go[0], stdout=f if sys.argv[1] == "heir" else subprocess.PIPE, user=1000)
    elif os.fork() == 0:
        os.close(go[1])
        os._exit(len(os.read(go[0], 1)))
    f.write("new")
    revision = open(".keelfs/revision").read()
print(open(".keelfs/revision").read() != revision, end=" ")
os.close(go[1])
os.wait()
print(open("f").read(), *(line for line in open(".keelfs/status") if "early" in line), end="")
"""
# Hides the line "ino:" of fdinfo, which Linux 5.10 lacks.
OLD_FDINFO = r"""
#define _GNU_SOURCE
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t read(int fd, void *to, size_t size)
{
    ssize_t got = syscall(SYS_read, fd, to, size);
    char *line = got > 4 && memcmp(to, "pos:", 4) == 0 ? memmem(to, got, "\nino:", 5) : NULL;
    if (line != NULL) line[1] = 'x';
    return got;
}
"""


@test(limit=120, needs=("cc", "setpriv", "unshare", "nsenter"))
def close_saves_beside_children_that_never_wrote(base):
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", base + "/old.so", "-"], input=OLD_FDINFO, text=True, check=True)
    old = ["env", "LD_PRELOAD=" + base + "/old.so"]
    for wrap, children in (((), ("fork", "exec", "heir")), (old, ("fork", "exec", "heir", "stranger")),
                           (HIDEPID, ("fork", "exec"))):
        with served(base, wrap, "publish_idle=0," + rig.PATIENT) as (node, mount):
            inside = ["nsenter", "--mount", "--target=%d" % node.pid, *NO_PTRACE]
            for child in children:
                expect_equal(run(inside, "/usr/bin/python3", "-ISc", PARENT, child, mount),
                             "%s new early_closes: 0\n" % (child != "heir"), "%s under %s" % (child, wrap))


@test(limit=60, needs=("dash", "nsenter"))
def a_subshells_saved_descriptor_keeps_a_redirection_whole(base):
    script = "cd %s; { echo a; ({ echo >ready; read x <go; } >/dev/null; echo b) & read x <ready; } >$0; echo >go; wait" % base
    os.mkfifo(base + "/ready")
    os.mkfifo(base + "/go")
    with served(base, options="publish_idle=0," + rig.PATIENT) as (node, _):
        for shell in ("dash", "bash"):
            expect_equal(published(node, [], shell, "-c", script), ["a\nb\n"], shell)


@test(limit=60, needs=("dash", "nsenter", "setpriv"))
def a_redirection_of_descriptor_3_waits_for_a_hidden_child(base):
    """The shell opens the file as descriptor 3, so its first close is the one that ends the redirection."""
    child = "setpriv --reuid=1000 sh -c 'echo >ready; read x <go; echo b >&3'"
    script = "cd %s; { sh -c 'echo a >&3'; %s & read x <ready; } 3>$0; echo >go; wait" % (base, child)
    run([], "mkfifo", "-m666", base + "/ready", base + "/go")
    with served(base, NO_PTRACE, "publish_idle=0," + rig.PATIENT) as (node, _):
        for shell in ("dash", "bash"):
            expect_equal(published(node, NO_PTRACE, shell, "-c", script), ["a\nb\n"], shell)


def writer(script, path):
    """Starts a shell, and waits until it prints a line."""
    shell = subprocess.Popen(["bash", "-c", script, path], stdin=subprocess.PIPE, stderr=subprocess.PIPE)
    shell.stderr.readline()
    return shell


FSYNC = ["/usr/bin/python3", "-ISc", "import os, sys; os.fsync(os.open(sys.argv[1], os.O_RDONLY))"]


@test(limit=120)
def an_fsync_waits_for_the_replacement_of_another_process(base):
    with served(base, options="publish_max=600s," + rig.PATIENT) as (_, mount):
        for command in (["sync"], FSYNC):
            put(mount + "/f", b"old")
            with writer('{ echo a; echo >&2; read x; /bin/echo b; echo c; } >"$0"', mount + "/f") as shell:
                sync = subprocess.Popen([*command, mount + "/f"])
                try:
                    expect(False, "%s ended early with %d" % (command[0], sync.wait(1)))
                except subprocess.TimeoutExpired:
                    expect_equal(read(mount + "/f"), b"old")
                shell.stdin.close()
                expect_equal((sync.wait(), read(mount + "/f")), (0, b"a\nb\nc\n"))
    with served(base, options="publish_max=1s," + rig.PATIENT) as (_, mount):
        with writer('{ echo idle; echo >&2; read x; } >"$0"', mount + "/f"):
            expect_equal((run(FSYNC, mount + "/f"), read(mount + "/f")), ("", b"idle\n"))


@test(limit=120, soak="it depends on the machine's speed")
def a_retried_fsync_does_not_hold_up_a_replacement(base):
    script = '{ echo >&2; sleep .3; for ((i = 0; i < 10000; i++)); do echo; done; } >"$0"'
    with served(base, options=rig.PATIENT) as (_, mount):
        put(mount + "/f", b"old")
        with writer(script, mount + "/f"):
            expect_equal((run(FSYNC, mount + "/f"), len(read(mount + "/f"))), ("", 10000))


@test(limit=60, needs=("unshare",))
def a_retried_fsync_does_not_spin_beside_an_idle_hidden_writer(base):
    rig.need_root("for a pid namespace")
    with standalone(base) as server, Sidecar(server, options="publish_max=600s," + rig.PATIENT) as mount:
        path = mount.root + "/f"
        put(path, b"old")
        with writer('{ echo a; echo >&2; read x; } >"$0"', path), open(path) as file:
            time.sleep(1)
            began = time.monotonic()
            expect_equal({ctypes.CDLL(None).fsync(file.fileno()) for _ in range(10)}, {-1})
            expect(time.monotonic() - began > .2, "the calls did not wait")


@test(limit=60)
def a_copy_of_an_open_log_has_all_its_lines(base):
    with served(base, options=rig.PATIENT) as (_, mount):
        put(mount + "/log", b"a\n")
        with writer('exec >>"$0"; echo b; echo >&2; read x; echo c', mount + "/log"):
            run([], "sh", "-c", "cd $0; cp log log.1; : >log", mount)
        expect_equal([read(mount + "/log.1"), read(mount + "/log")], [b"a\nb\n", b"c\n"])


@test(limit=60)
def an_open_archive_keeps_its_version(base):
    def save(value):
        with zipfile.ZipFile(node.mounts[0] + "/z", "w") as archive:
            archive.writestr("a", value)
            archive.writestr("b", value)
    with Member(base, mount_options=rig.PATIENT) as node:
        save(b"o" * 300000)
        with zipfile.ZipFile(node.mounts[1] + "/z") as archive:
            old = archive.read("a")
            save(b"n" * 200000)
            os.stat(archive.filename)
            expect_equal([archive.read("a"), archive.read("b")], [old, old])


@test(limit=60)
def a_buffered_reader_that_starts_over_after_a_stat_gets_the_new_value(base):
    with Member(base, mount_options=rig.PATIENT) as node:
        put(node.mounts[0] + "/f", b"o" * 100000)
        with open(node.mounts[1] + "/f", "rb", 4096) as file:
            file.read()
            file.seek(30000)
            file.read(10)
            put(node.mounts[0] + "/f", b"n" * 100000)
            os.stat(file.name)
            file.seek(0)
            expect_equal(file.read(3), b"nnn")


@test(limit=60, needs=("busybox",))
def busybox_cat_shows_the_status_files(base):
    for options in ("", ",consistency=serializable"):
        with served(base, options=rig.PATIENT + options) as (_, mount):
            for name in ("health", "revision", "members", "revision"):
                put(mount + "/f", name.encode())
                path = mount + "/.keelfs/" + name
                expect_equal(run([], "busybox", "cat", path), read(path).decode(), name)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
