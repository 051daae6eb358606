#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real fence" tier=quick seconds=360
"""A lost lock stops the changes of `flock FILE COMMAND`, on every kind of mount."""

import os
import re
import subprocess
import sys

from harness import calls, rig, tap
from harness.member import standalone
from harness.remote import Remote
from harness.tap import expect, expect_equal, test

USER = 4001

# Each line changes something that no other line needs. N is replaced by the round.
CHANGES = """\
echo new >data
echo more >>data
echo new | cat >piped
truncate -s 1 long
: >createdN
mv fileN movedN
mv fullN moved_directoryN
rm doomedN
mkdir madeN && echo x >madeN/f
rmdir emptyN
chmod 60N data
touch -d @N000 data
setfattr -n user.round -v N data
setfattr -n user.keelfs.ttl -v 600 leasedN
printf '\\nput /app/txn N\\n\\n\\n' | dd of=../.keelfs/txn conv=fsync status=none""".splitlines()
KEELFS_ONLY = ["ln -s data symlinkN"]
RUNS_ON = rig.PATIENT + ",lost_locks=error"  # by default, these holders would be killed


def snapshot(directory):
    """Returns everything that a change could affect."""
    seen = {}
    for parent, directories, files in os.walk(directory):
        for path in (os.path.join(parent, name) for name in directories + files):
            seen[path] = os.path.isfile(path) and (calls.read(path), os.stat(path).st_mode, os.stat(path).st_mtime)
    return seen


class Shell:
    """A shell under a lock. Each command runs in a child of it."""

    def __init__(self, directory, command):
        self.process = subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, env={**os.environ, "LC_ALL": "C"})

    def run(self, command):
        self.process.stdin.write("(%s); echo status $?\n" % command)
        self.process.stdin.flush()
        said = ""
        while not re.search(r"status \d+\n$", said):
            line = self.process.stdout.readline()
            expect(line, "the shell has ended: " + said)
            said += line
        return said

    def close(self):
        self.process.communicate()


def end_leases(keelfs):
    """As if the mount had been silent for too long. The leases of files end too."""
    for lease in keelfs("lease", "list").splitlines()[1:]:
        keelfs("lease", "revoke", lease)


def lose_a_lock(root, keelfs, changes, command=("flock", "lock", "bash"), then=None):
    app = root + "/app"
    for n in "12":
        os.makedirs("%s/empty%s" % (app, n))
        os.makedirs("%s/full%s" % (app, n))
        for name in ("file%s", "doomed%s", "leased%s", "full%s/f"):
            calls.put("%s/%s" % (app, name % n), b"x")
    for name in ("lock", "data", "piped", "long"):
        calls.put("%s/%s" % (app, name), b"old")
    if command[0] == "setpriv":
        for path in (app, *snapshot(app)):
            os.chown(path, USER, USER)
    shell = Shell(app, command)
    try:
        if then:
            then(shell)
        for change in changes:
            expect_equal(shell.run(change.replace("N", "1")), "status 0\n", "with the lock: " + change)
        for name in ("data", "piped", "long"):
            calls.put("%s/%s" % (app, name), b"theirs")
        end_leases(keelfs)
        before = snapshot(app)
        for change in changes:
            said = shell.run(change.replace("N", "2"))
            expect("Input/output error" in said and not said.endswith("status 0\n"), "%s: %s" % (change, said))
        expect_equal(snapshot(app), before, "the files")
        expect_equal(shell.run("cat data"), "theirsstatus 0\n", "a read")
        calls.put(app + "/data", b"by a process without the lock")
    finally:
        shell.close()
    expect_equal(subprocess.run(["flock", "lock", "mv", "file2", "moved2"], cwd=app, check=False).returncode, 0,
                 "the next holder's status")


def client_of(server, *login):
    def keelfs(*words):
        return subprocess.run([rig.keelfs(), *words, "--endpoints", server.endpoint, *login,
                               "--command-timeout=%ds" % (10 * tap.SLOW)],
                              check=True, stdout=subprocess.PIPE, text=True).stdout
    return keelfs


def member(base, options=""):
    os.chmod(base, 0o755)
    server = standalone(base=base, arguments=["--bcrypt-cost", "4", "--mount-options", RUNS_ON + options])
    server.mounts = [os.path.join(base, "m")]
    os.mkdir(server.mounts[0])
    return server


def on_member(base, options, changes, **more):
    server = member(base, options)
    try:
        server.start()
        lose_a_lock(server.mounts[0], client_of(server), changes, **more)
    finally:
        server.close()


def on_remote_mount(base, kind, changes):
    server = standalone(base=base, kind=kind)
    mount = Remote(base, server.endpoint, mount_options=RUNS_ON)
    try:
        server.start()
        mount.start()
        lose_a_lock(mount.root, client_of(server), changes)
    finally:
        mount.close()
        server.close()


NEEDS = ("flock", "bash", "setfattr")


@test(limit=60, needs=NEEDS)
def a_lost_lock_stops_the_command_on_a_member(base):
    on_member(base, ",links=copy", CHANGES + KEELFS_ONLY + ["ln long linkN"])


@test(limit=60, needs=NEEDS)
def a_lost_lock_stops_an_orphan_that_inherited_it(base):
    """The process that took the lock has exited."""
    on_member(base, "", CHANGES, command=("flock", "lock", "bash", "-c", "bash <&0 &"),
              then=lambda shell: shell.process.wait())


OFD_ORPHAN = """
import fcntl, os, struct
lock = os.open("lock", os.O_RDWR)
os.set_inheritable(lock, True)
fcntl.fcntl(lock, fcntl.F_OFD_SETLKW, struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
if os.fork() == 0:
    os.execvp("bash", ["bash"])
"""


@test(limit=60, needs=NEEDS)
def a_lost_ofd_lock_stops_an_orphan_that_inherited_it(base):
    on_member(base, "", CHANGES, command=(sys.executable, "-c", OFD_ORPHAN), then=lambda shell: shell.process.wait())


@test(limit=60, needs=NEEDS)
def a_lost_lock_stops_the_command_with_plain_keys(base):
    on_member(base, ",keys=plain", CHANGES + ["echo x >data.tmp && mv data.tmp data"])


@test(limit=60, needs=NEEDS)
def a_lost_lock_stops_the_command_on_a_remote_mount(base):
    on_remote_mount(base, "keelfs", CHANGES + KEELFS_ONLY)


@test(limit=60, needs=(*NEEDS, "etcd"))
def a_lost_lock_stops_the_command_on_etcd(base):
    on_remote_mount(base, "etcd", [change for change in CHANGES if "user.round" not in change])


@test(limit=60, needs=(*NEEDS, "setpriv"))
def a_lost_lock_stops_a_mapped_user_and_a_held_one_gives_no_rights(base):
    """The lock file is renamed, so the store does not let the user compare the lock record."""
    rig.need_root("to run as another user")
    calls.put(base + "/users", b"0 root\n%d app\n" % USER)
    server = member(base, ",allow_other,fmode=666,dmode=777,usermap=%s/users" % base)

    def without_rights(shell):
        expect_equal(shell.run("mv lock lock.old"), "status 0\n")
        said = shell.run("setfattr -n user.keelfs.attach -v %s data" % lease)  # only the store knows its keys
        expect("Permission denied" in said, "attaching the lease of another user's key: " + said)

    try:
        server.start()
        lease = client_of(server)("lease", "grant", "600").split()[1]
        for words in ("put /secret x --lease " + lease, "user add root:pw", "role add root", "user grant-role root root",
                      "user add app --no-password", "role add app", "user grant-role app app",
                      "role grant-permission app readwrite /app/ --prefix", "auth enable"):
            client_of(server)(*words.split())
        lose_a_lock(server.mounts[0], client_of(server, "--user", "root:pw"),
                    [change for change in CHANGES + KEELFS_ONLY if ".keelfs/txn" not in change],
                    command=("setpriv", "--reuid", str(USER), "--regid", str(USER), "--clear-groups",
                             "flock", "lock", "bash"), then=without_rights)
    finally:
        server.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
