#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real restore" tier=ci seconds=600 sanitize
"""Automatic backups, the recovery key and `keelfs restore` (docs/operations/BACKUP.md)."""

import glob
import os
import pty
import re
import shutil
import signal
import subprocess
import termios

from harness import calls, cluster, joined, locks, metrics, rig, tap, waits
from harness.inotify import Watcher
from harness.joined import machines
from harness.tap import expect, expect_equal, test

KEY = re.compile(r"keelfs-recovery-\w+")
SLOW = "it starts several clusters"


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def metric(member, name):
    return metrics.value(member.root + "/cluster", "keelfs_" + name)


def beside(machine, name):
    return os.path.join(os.path.dirname(machine.root), name)


def keep_key(machine, output, name="key"):
    (key,) = KEY.findall(output)
    machine.write(beside(machine, name), key + "\n")
    return beside(machine, name)


def init(member):
    """Returns the file with the recovery key."""
    key = keep_key(member, member.set_up("init", "--address", "127.0.0.1"))
    member.start()
    return key


def backups(member):
    return sorted(glob.glob(member.root + "/var/backups/keelfs/*.snapshot"))


def copy_backup(member, number=1):
    waits.despite_errors(lambda: len(backups(member)) >= number, 90, "backup %d of %s" % (number, member.name))
    return shutil.copy(backups(member)[-1], beside(member, "%s-%d.snapshot" % (member.name, number)))


def save(member, name="saved", *flags):
    member.run("snapshot", "save", beside(member, name), *flags)
    return beside(member, name)


def destroy(*members):
    for member in members:
        member.stop(signal.SIGKILL)
        shutil.rmtree(member.root)
        os.mkdir(member.root)


def restore(machine, file, *flags, status=0):
    output = machine.set_up("restore", file, "--address", "127.0.0.1", *flags, status=status)
    if status == 0:
        machine.start()
    else:
        expect_equal(glob.glob(machine.root + "/var/lib/keelfs*"), [], "what the refused restore left")
    return output


def trusted(machine):
    return machine.read(machine.pki + "/ca.crt")


def names(member):
    return sorted(line.split(", ")[1] for line in member.run("machine", "list").splitlines())


def writes(web, member, value):
    def write():
        web.write("cluster/from-web", value)
        return True
    waits.despite_errors(write, 90, "a write on the mount-only machine")
    expect_equal(member.read("cluster/from-web"), value)


@test(limit=180, needs=["openssl"])
def a_destroyed_cluster_is_restored_from_an_automatic_backup(_):
    n1, n2, n3, web, asleep, late = machines("n1", "n2", "n3", "web", "asleep", "late")
    key = init(n1)
    n1.write("cluster/a", "saved")
    n1.write("cluster/deleted", "saved")
    for mount in (web, asleep):
        mount.join(n1, n1.token("--mount-only"), "--mount-only", "--mount-options", "cache_dir=%s/cache" % mount.root)
    n1.run("user", "add", "app", "--no-password")
    n1.run("user", "grant-role", "app", "root")
    n1.run("cert", "issue", "app", beside(n1, "app"))
    used = n1.token()
    n2.join(n1, n1.token())
    backup, ca = copy_backup(n2), trusted(n1)  # a member saves its first backup when it has joined
    expect_equal([metric(n2, "backup_" + name) for name in ("shares_data_disk", "has_ca")], [1, 1])
    late.set_up("join", n1.address, used)

    # The mounts' caches and watches get ahead of the backup.
    os.remove(n1.mount + "/deleted")
    for number in range(20):
        n1.write("cluster/a", "lost %d" % number)
    n1.write("cluster/created", "lost")
    for mount in (web, asleep):
        expect_equal((mount.read("cluster/a"), sorted(os.listdir(mount.mount))), ("lost 19", ["a", "created"]))
    asleep.stop()
    watcher = Watcher()
    watcher.add(web.mount)
    certificate = web.certificate()

    destroy(n1)
    contains(restore(n1, backup, "--recovery-key-file", key, status=1), "an old member still answers")
    destroy(n2)
    output = restore(n1, backup, "--recovery-key-file", key)
    contains(output, "is undone, including:\n  - CA rotations")
    contains(output, "removals of machines")
    expect(not KEY.search(output), "the restore made a new recovery key:\n" + output)
    expect_equal((trusted(n1), n1.read("cluster/a")), (ca, "saved"))
    for name, kind in (("a", "MODIFY"), ("created", "DELETE"), ("deleted", "CREATE")):
        expect(watcher.until(lambda e: e.name == name and kind in e.kind, 30), "no %s of %s: %s" % (kind, name, watcher.seen))
    asleep.start()
    for mount in (web, asleep):
        waits.despite_errors(lambda: mount.read("cluster/a") == "saved", 90, "the restored value on " + mount.name)
        expect_equal(sorted(os.listdir(mount.mount)), ["a", "deleted"])
    writes(web, n1, "1")
    expect_equal((web.process.poll(), web.certificate()), (None, certificate), "the mount and its certificate")
    expect_equal(n1.run("get", "/a", "--print-value-only", *joined.credentials(beside(n1, "app"), "client")), "saved\n")

    contains(n3.set_up("join", n1.address, used, status=1), "token is unknown")
    contains(restore(n2, backup, status=1), "an old member still answers")  # the restored one
    for member, token in zip((n2, n3), re.findall(r"keelfs1-\S+", output), strict=True):
        member.join(n1, token)
    n3.write("cluster/new", "1")
    expect(watcher.until(lambda e: e.name == "new", 30), "no event after the restore")
    watcher.close()
    expect_equal((n2.read("cluster/a"), names(n3)), ("saved", ["asleep", "n1", "n2", "n3", "web"]))
    n3.run("recovery-key", "check", key)
    copy_backup(n1)


@test(limit=120, needs=["openssl"])
def a_restore_without_the_key_makes_a_new_ca(_):
    n1, web = machines("n1", "web")
    old_key = init(n1)
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    n1.write("cluster/a", "saved")
    backup, ca = save(n1), trusted(n1)
    destroy(n1)
    with open(backup, "rb") as f, open(backup + ".cut", "wb") as cut:
        cut.write(f.read()[:-512])
    text = n1.read(old_key)
    n1.write(beside(n1, "typo"), text[:40] + ("1" if text[40] == "0" else "0") + text[41:])
    n1.write(beside(n1, "short"), text[:60])
    for file, key, status, error in ((backup + ".cut", old_key, 1, "truncated"),
                                     (backup, beside(n1, "typo"), 1, "does not belong"),
                                     (backup, beside(n1, "short"), 128, "no valid recovery key"),
                                     (backup, text.strip(), 128, "instead of the key itself")):
        contains(restore(n1, file, "--recovery-key-file", key, status=status), error)

    output = restore(n1, backup, "--bump-revision", "1000")
    contains(output, "has the new CA 2")
    expect(ca not in trusted(n1), "the old CA is still trusted")
    expect_equal(n1.read("cluster/a"), "saved")
    expect(int(n1.read("cluster/.keelfs/revision")) > 1000, "the revision was not raised")
    contains(n1.run("recovery-key", "check", old_key, status=1), "not the cluster's current")
    n1.run("recovery-key", "check", keep_key(n1, output, "new-key"))
    contains(n1.set_up("restore", backup, status=1), "is not empty")
    contains(n1.set_up("restore", backup + ".typo", status=1), "does not exist")
    contains(web.set_up("restore", backup, status=1), "mount-only machine")
    shutil.copy(n1.pki + "/ca.crt", web.pki)  # as the restore advises
    writes(web, n1, "1")


@test(limit=120, needs=["openssl"])
def a_member_that_joined_goes_back_to_a_backup_with_its_own_files(_):
    n1, n2 = machines("n1", "n2")
    key = init(n1)
    n1.write("cluster/a", "saved")
    n2.join(n1, n1.token())
    backup, ca, old_id = copy_backup(n2), trusted(n2), n2.id()
    n1.write("cluster/a", "wrong")
    for member in (n2, n1):
        member.stop(signal.SIGKILL)
    shutil.rmtree(n2.root + "/var/lib")
    n2.write("etc/keelfs/member.env", n2.read("etc/keelfs/member.env") + "KEELFS_BACKUP_KEEP=7")
    contains(restore(n2, backup, "--mount", "/other", status=128), "keeps the settings")
    restore(n2, backup)
    expect_equal((n2.read("cluster/a"), trusted(n2), n2.read("cluster/.keelfs/health")), ("saved", ca, "ok\n"))
    contains(n2.read("etc/keelfs/member.env"), "\nKEELFS_BACKUP_KEEP=7\n")
    expect(n2.id() != old_id, "the machine kept its ID")
    n2.run("recovery-key", "check", key)
    copy_backup(n2, 2)
    n1.launch()  # an old member that returns is told that it was removed
    expect(tap.ended(n1.process, 60) is not None, "the old member still runs")
    contains(n1.log(), "removed")


@test(limit=120, soak=SLOW)
def a_cluster_without_certificates_is_restored_once_it_has_stopped(base):
    new, = machines("new")
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2"], [])
        calls.put(g.members[0].root + "/a", b"saved")
        new.run("--endpoints", g.members[0].url, "snapshot", "save", base + "/saved")
        contains(restore(new, base + "/saved", status=1), "an old member still answers")
    restore(new, base + "/saved")
    expect_equal(new.read("cluster/a"), "saved")
    contains(new.run("auth", "status"), "true")


def decrypt(member, backup, key):
    """Opens the newest CA in the backup with the openssl command. Returns None if that fails."""
    with open(backup, "rb") as f:
        sealed = re.findall(rb"-----BEGIN CMS-----.*?-----END CMS-----\n", f.read(), re.S)[-1]
    with open(key + ".der", "wb") as f:
        f.write(bytes.fromhex(member.read(key).strip().split("-")[2]))
    done = subprocess.run(["openssl", "cms", "-decrypt", "-inform", "PEM", "-keyform", "DER", "-inkey", key + ".der"],
                          input=sealed, capture_output=True)
    return done.stdout.decode() if done.returncode == 0 else None


@test(limit=120, needs=["openssl"])
def backups_follow_a_new_recovery_key_and_a_new_ca(_):
    n1, web = machines("n1", "web")
    old_key = init(n1)
    first = copy_backup(n1)
    expect_equal(decrypt(n1, first, old_key), n1.read(n1.pki + "/ca.key"), "the CA in the first backup")
    n1.run("snapshot", "restore", first, "--data-dir", beside(n1, "plain"))
    for secret in (n1.read(old_key).strip()[30:90], n1.read(n1.pki + "/ca.key").splitlines()[2]):
        found = subprocess.run(["grep", "-rlF", "-e", secret, n1.root + "/var", n1.root + "/log"], capture_output=True)
        expect_equal(found.stdout, b"", "files with a secret")
    expect(not KEY.search(n1.set_up("init")), "a second init printed a recovery key")

    web.set_up("join", n1.address, n1.token("--mount-only"), "--mount-only")
    expect_equal(n1.ask("recovery-key", web, id=web.id(), replace="true")[0], 403, "a mount-only machine's request")
    n1.run("machine", "remove", "web")
    contains(n1.run("user", "passwd", "keelfs.ca.1", "--interactive=false", input="x\n", status=1), "reserved")
    contains(n1.run("recovery-key", "create", status=1), "--replace")
    n1.run("recovery-key", "check", "-", input=n1.read(old_key))
    key = keep_key(n1, n1.run("recovery-key", "create", "--replace"), "new-key")
    second = copy_backup(n1, 2)
    expect_equal((decrypt(n1, second, old_key), decrypt(n1, second, key)), (None, n1.read(n1.pki + "/ca.key")))

    shutil.copytree(n1.root + "/etc", beside(n1, "etc"))
    n1.run("ca", "rotate")
    ca = trusted(n1)

    def is_after_rotation():
        with open(backups(n1)[-1], "rb") as f:
            return b"keelfs.ca.1" not in f.read()
    waits.despite_errors(is_after_rotation, 90, "a backup after the rotation")
    third = copy_backup(n1, 3)
    destroy(n1)
    shutil.copytree(beside(n1, "etc"), n1.root + "/etc")
    contains(restore(n1, third, status=1), "has retired")
    contains(restore(n1, third, "--recovery-key-file", old_key, status=1), "does not belong")
    restore(n1, third, "--recovery-key-file", key)
    expect_equal(trusted(n1), ca)

    # Going back to before the rotation, on a machine that has the newer CA, keeps that CA.
    n1.stop()
    shutil.rmtree(n1.root + "/var/lib")
    output = restore(n1, first, "--recovery-key-file", old_key)
    expect_equal(trusted(n1), ca)
    n1.run("recovery-key", "check", keep_key(n1, output, "last-key"))


@test(limit=120, needs=["openssl"])
def a_member_on_a_retired_ca_says_so(_):
    n1, = machines("n1")
    key = init(n1)
    shutil.copytree(n1.root + "/etc", beside(n1, "etc"))
    n1.run("ca", "rotate")
    backup = save(n1)
    destroy(n1)
    shutil.copytree(beside(n1, "etc"), n1.root + "/etc")
    os.mkdir(n1.mount)
    url = "https://127.0.0.1:%d" % (n1.port + 1)
    n1.run("snapshot", "restore", backup, "--data-dir", n1.root + "/var/lib/keelfs", "--name", "n1",
           "--initial-cluster", "n1=" + url, "--initial-advertise-peer-urls", url)
    n1.start()
    waits.despite_errors(lambda: "runs on CA 1, which the cluster has retired" in n1.log(), 90, "the warning")
    contains(n1.run("machine", "list"), "CA 1")
    expect_equal(metric(n1, "ca_retired"), 1)
    contains(n1.read("cluster/.keelfs/health"), "has retired")
    waits.despite_errors(lambda: "keelfs ca rotate" in n1.attempt("status").stdout, 90, "the problem in the status")
    contains(n1.run("ca", "rotate"), "CA 3 issues")
    waits.despite_errors(lambda: metric(n1, "ca_retired") == 0, 90, "the end of the problem")
    n1.run("recovery-key", "check", key)


@test(limit=180, needs=["openssl"], soak=SLOW)
def a_mount_follows_a_restore_to_an_older_ca_and_another_address(_):
    n1, web, new = machines("n1", "web", "new")
    key = init(n1)
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    backup = save(n1, "saved", "--compact")
    n1.run("ca", "rotate")
    destroy(n1)
    contains(restore(new, backup, "--recovery-key-file", key), "keelfs move --member " + new.address)
    shutil.copy(new.pki + "/ca.crt", web.pki)
    web.run("move", "--member", new.address)
    writes(web, new, "1")


@test(limit=120, needs=["openssl"], soak=SLOW)
def the_key_is_read_from_a_terminal_and_a_test_restore_leaves_the_cluster_alone(_):
    n1, copy = machines("n1", "copy")
    key = init(n1)
    backup = copy_backup(n1)
    master, terminal = pty.openpty()
    process = subprocess.Popen([copy.binary, "restore", backup, "--address", "127.0.0.1", "--port", str(copy.port),
                                "--ignore-old-members"], env=copy.environment, stdin=terminal, stdout=terminal)
    contains(os.read(master, 1000).decode(), "Recovery key")
    waits.despite_errors(lambda: not termios.tcgetattr(terminal)[3] & termios.ECHO, 90, "the end of the echo")
    os.write(master, n1.read(key).encode())
    expect_equal((tap.ended(process, 30), trusted(copy), names(n1)), (0, trusted(n1), ["n1"]))
    os.close(master)
    os.close(terminal)


@test(limit=120, needs=["openssl", "etcdctl"], soak=SLOW)
def a_cluster_without_a_recovery_key_gets_one_and_etcd_reads_its_snapshots(_):
    n1, = machines("n1")
    stale = keep_key(n1, n1.set_up("init", "--address", "127.0.0.1", "--backup-dir", ""), "stale")
    os.remove(n1.pki + "/recovery.pub")  # the files are now those of release 0.3.0
    n1.start()
    waits.despite_errors(lambda: "keelfs recovery-key create" in n1.log(), 90, "the warning")
    expect_equal((metric(n1, "backup_has_ca"), os.path.exists(n1.root + "/var/backups")), (0, False))
    before = save(n1, "before")
    key = keep_key(n1, n1.run("recovery-key", "create"))
    waits.despite_errors(lambda: metric(n1, "backup_has_ca") == 1, 90, "the metric")
    after, ca = save(n1, "after"), trusted(n1)
    subprocess.run(["etcdctl", "snapshot", "restore", after, "--data-dir", beside(n1, "etcd")], check=True,
                   env=dict(os.environ, ETCDCTL_API="3"), capture_output=True)
    destroy(n1)
    contains(restore(n1, before, "--recovery-key-file", stale, status=1), "includes no CA")
    restore(n1, after, "--recovery-key-file", key)
    expect_equal(trusted(n1), ca)


@test(limit=60)
def a_restore_lowers_no_fencing_token_and_keeps_the_history(_):
    def token():
        return int(n1.run("lock", "job", "printenv", "ETCD_LOCK_REV"))

    def watch_from(revision):
        return n1.attempt("watch", "/conf", "--rev", str(revision), "--", "sh", "-c", "kill $PPID")

    n1, = machines("n1")
    key = init(n1)
    n1.write("cluster/conf", "good")
    good = calls.revision(n1.mount)
    n1.write("cluster/conf", "bad")
    files = [save(n1, "compact", "--compact"), save(n1, "etcd")]
    last = calls.revision(n1.mount)
    for file in files:  # the second restore must also pass the tokens of the first
        before = token()
        destroy(n1)
        contains(restore(n1, file, "--recovery-key-file", key), "No backup is copied")
        expect(token() > before, "the token went back")
        expect_equal(n1.read("cluster/.keelfs/at/%d/conf" % good), "good")
        contains(watch_from(before + 1).stderr, "compacted")
        contains(watch_from(last).stdout, "bad")
        contains(n1.run("changes"), "conf")
        n1.run("undo", "/conf", str(last), "--yes")
        expect_equal(n1.read("cluster/conf"), "good")
        contains(n1.run("log", "/conf"), str(good))
        n1.run("endpoint", "hashkv")
        n1.run("compaction", str(calls.revision(n1.mount)), "--physical")
    contains(n1.attempt("status").stdout, "copy them to another machine")


@test(limit=120)
def skipped_revisions_end_no_list_of_changes_and_hold_up_no_reader(_):
    rig.need_root("for another user")
    n1, = machines("n1")
    key = init(n1)
    n1.write("cluster/early", "1")
    file = save(n1, "compact", "--compact")
    destroy(n1)
    restore(n1, file, "--recovery-key-file", key)
    skipped = n1.mount + "/.keelfs/at/%d" % (calls.revision(n1.mount) - 500)
    root = os.open(skipped, os.O_PATH)

    def read_as_stranger():
        os.setuid(54321)
        return calls.errno_of(os.open, "early", os.O_RDONLY, dir_fd=root) == "ESTALE"

    locks.all_well([locks.child(read_as_stranger)])
    os.close(root)
    for first in range(0, 1024, 128):
        n1.run("txn", input="\n" + "".join("put /many0/%d 1\n" % n for n in range(first, first + 128)) + "\n\n")
    for turn in range(20):  # more events than `changes` reads at once
        os.rename("%s/many%d" % (n1.mount, turn), "%s/many%d" % (n1.mount, turn + 1))
        n1.run("put", "/between", str(turn))
    contains(n1.run("changes", "-n", "0"), "early")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
