#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy_files" tier=ci seconds=900 sanitize
"""What a deployment does to a machine's files, mostly with `install: files` (docs/guides/DEPLOY.md)."""

import grp
import itertools
import os
import pwd
import shutil
import subprocess

from harness import release, rig, tap
from harness.deployed import Deployment, saved, tree, write
from harness.tap import expect, expect_equal, test

KEY = "-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----\n"


def mount_tmpfs(path, options="size=1m"):
    os.mkdir(path)
    tap.AT_END.append(lambda: rig.unmount(path))
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "small", path], check=True)


@test(limit=90)
def only_the_files_of_releases_change(base):
    with Deployment(base) as s:
        a, b = s.start("a", "b", install="files")
        write(a.directory, {"own": "mine", "gone/own": "mine"})
        inode = a.directory.stat().st_ino
        s.launch(write(s.source("one"), {"same": "x", "gone/f": "1", "old/f": "1", "d/f": "1", "f": "1"})).ends(0)
        before, same = tree(a.directory), (a.directory / "same").stat()
        two = write(s.source("two"), {"same": "x", "d": "2", "f/g": "2"})
        deployer = s.paused(two)
        deployer.says("a: removes d/f, gone/f, old/f and keeps a copy in %s/state/saved; replaces d, f, version\n" % a.home)
        after = {**tree(two), "own": "mine", "gone": None, "gone/own": "mine"}
        expect_equal(tree(a.directory), after, "the files on trial")
        tried_ns = (a.directory / "version").stat().st_mtime_ns
        tap.settle(0.05)
        deployer.answer("n")
        deployer.ends(1, "stopped; all machines run")
        expect_equal(tree(a.directory), before, "the files after the rollback")
        expect((a.directory / "version").stat().st_mtime_ns > tried_ns, "a restored file is not newer")
        s.launch(two).ends(0)
        expect_equal((tree(a.directory), tree(b.directory)), (after, tree(two)))
        now = (a.directory / "same").stat()
        expect_equal((now.st_ino, now.st_mtime_ns), (same.st_ino, same.st_mtime_ns), "an unchanged file")
        expect_equal((a.directory.lstat().st_ino, (a.directory / ".keelfs").exists()), (inode, False), "the directory")


@test(limit=90)
def local_changes_are_named_and_saved(base):
    with Deployment(base) as s:
        agents = s.start("a", install="files", keep=["host*"]) + s.start("b", keep=["host*"])
        s.deploy("one", "--all-at-once")
        for agent in agents:
            write(agent.directory, {"version": "edited\n", "sub/host.id": agent.name})
            s.reports(agent, "drift: changed version")
        s.launch("--status").ends(0, "idle; drift: changed version\n")
        source = write(s.source("two"), {"sub/host.id": "other"})
        plan = "a b: saves a copy of the local changes in version; replaces version; does not install sub/host.id\n"
        s.launch(source, "--dry-run").ends(0, plan)
        s.launch(source, "--all-at-once").ends(0, plan)
        for agent in agents:
            expect_equal(tree(agent.directory), {"version": "two\n", "sub": None, "sub/host.id": agent.name})
            expect(("version", "edited\n") in saved(agent), "%s has no copy of the edit" % agent.name)
            expect("drift" not in s.get("machines/" + agent.name), "the drift is still reported")
        (agents[0].directory / "version").unlink()
        s.reports(agents[0], "drift: deleted version")
        s.launch(source).ends(0)
        expect_equal([agent.events("reload") for agent in agents], [["one", "two", "two"], ["one", "two"]])


@test(limit=60)
def a_private_key_is_replaced_only_on_request(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        write(a.directory, {"tls": KEY % "mine"})
        source = write(s.source("one"), {"tls": KEY % "first", "password": "hidden"})
        (source / "password").chmod(0o600)
        output = s.launch(source, "--dry-run").ends(1, "a: 'tls' is a private key", "# password: private file added")
        expect("first" not in output and "hidden" not in output, output)
        s.launch(source, "--dry-run", "--show-private", "--replace-keys").ends(0, "+first\n", "+hidden\n")
        s.launch(source, "--replace-keys").ends(0)
        expect(("tls", KEY % "mine") in saved(a), "there is no copy of the key")
        s.launch(write(source, {"tls": KEY % "second"})).ends(0)
        expect_equal((a.directory / "tls").read_text(), KEY % "second")


@test(limit=120)
def a_private_file_is_opened_only_on_request(base):
    with Deployment(base) as s:
        agents = s.start("a", install="files") + s.start("b")

        def source(name, file_mode, directory_mode):
            top = write(s.source(name), {"db": name, "sub/f": name})
            (top / "db").chmod(file_mode)
            (top / "sub").chmod(directory_mode)
            return top

        def modes():
            return {tuple((a.directory / name).stat().st_mode & 0o777 for name in ("db", "sub")) for a in agents}
        first = source("one", 0o644, 0o755)
        s.launch(first, "--all-at-once").ends(0)
        s.launch(source("two", 0o600, 0o700), "--all-at-once").ends(0)
        checkout = source("three", 0o644, 0o700)
        s.launch(checkout).ends(1, "would let more users read 'db'", "the mode 600", "--open-private")
        s.launch(source("four", 0o600, 0o755)).ends(1, "would let more users read 'sub'")
        expect_equal(modes(), {(0o600, 0o700)})
        s.launch(checkout, "--open-private", "--all-at-once").ends(0)
        expect_equal(modes(), {(0o644, 0o700)})
        s.launch(first, "--all-at-once").ends(0)
        expect_equal(modes(), {(0o644, 0o755)}, "after going back")


@test(limit=60)
def a_new_private_file_goes_to_no_other_account(base):
    rig.need_root("changing owners")
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        os.chown(a.directory, pwd.getpwnam("daemon").pw_uid, 0)
        source = write(s.source("one"), {"db": "hidden"})
        (source / "db").chmod(0o600)
        s.launch(source).ends(1, "'db' would go to daemon:root")
        s.launch(source, "--dry-run", "--open-private").ends(0)
        s.launch(source, "--owner", "source").ends(0)
        expect_equal((a.directory / "db").stat().st_uid, 0)


@test(limit=90)
def a_link_removes_no_private_file_of_the_machines_own(base):
    with Deployment(base) as s:
        a, = s.start("a")
        source = s.source("one")
        for name, mode in (("own", 0o600), ("closed", 0o700)):
            path = write(a.directory, {"own" if name == "own" else "closed/f": "mine"}) / name
            path.chmod(mode)
            s.launch(source).ends(1, "would remove '" + name, "--replace-keys")
            expect(path.exists(), name + " is gone")
        s.launch(source, "--replace-keys").ends(0)
        expect_equal(tree(a.directory), tree(source))


@test(limit=60)
def owners_stay_unless_the_deployer_chooses_them(base):
    rig.need_root("changing owners")
    daemon, nobody = pwd.getpwnam("daemon").pw_uid, pwd.getpwnam("nobody").pw_uid
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        os.chown(a.directory, 0, 4242)
        os.chown(a.directory / "version", daemon, 0)
        source = write(s.source("one"), {"sub/new": ""})
        for path in (source, *source.rglob("*")):
            os.chown(path, nobody, 0)

        def owners():
            return [(p.stat().st_uid, p.stat().st_gid) for p in (a.directory / n for n in (".", "version", "sub", "sub/new"))]
        s.launch(source).ends(0, "nobody:root", "--owner")
        expect_equal(owners(), [(0, 4242), (daemon, 0), (0, 4242), (0, 4242)])
        os.chown(source, 54321, 54321)  # as in a CI job's container
        s.launch(source, "--dry-run").ends(0, "a new owner, a user without a name, ")
        s.launch(source, "--owner", "no-such-user").ends(1, "does not exist on this machine")
        s.launch(source, "--owner", "nobody:daemon").ends(0, "changes the owner of sub to nobody:daemon, ")
        expect_equal(owners(), [(0, 4242)] + [(nobody, grp.getgrnam("daemon").gr_gid)] * 3)


@test(limit=60)
def a_new_private_file_that_gets_another_owner_is_named(base):
    rig.need_root("changing owners")
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        files = {"acl": ("nobody", "root", 0o600), "key": ("root", "daemon", 0o640), "public": ("nobody", "root", 0o644),
                 "roots": ("root", "daemon", 0o600), "version": ("nobody", "root", 0o600)}
        source = write(s.source("one"), dict.fromkeys(files, "one"))
        for name, (user, group, mode) in files.items():
            shutil.chown(source / name, user, group)
            (source / name).chmod(mode)
        s.launch(source, "--dry-run").ends(0, "a: installs the private acl as root:root, key as root:root (", "--owner source)")
        expect("private" not in s.launch(source, "--owner", "source").ends(0), "a file that keeps its owner is named")
        expect_equal(((a.directory / "acl").owner(), (a.directory / "key").group()), ("nobody", "daemon"))


@test(limit=60)
def a_file_that_becomes_public_is_named(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        write(a.directory, {"password": "hidden"})
        (a.directory / "password").chmod(0o640)
        source = write(s.source("one"), {"password": "hidden"})
        (source / "password").chmod(0o644)  # as git checks it out
        s.launch(source, "--dry-run", "--open-private").ends(0, "a: lets all users read password; replaces password, version\n")


@test(limit=60)
def an_agent_without_root_installs_read_only_directories(base):
    rig.need_root("running as another user")
    with Deployment(base) as s:
        a = s.agent("a", report=False, commands=(), install="files")
        a.binary = shutil.copy(rig.keelfs(), base)
        os.chmod(base, 0o755)
        subprocess.run(["chown", "-R", "nobody:", a.home], check=True)
        for version in ("one", "two"):
            source = write(s.source(version), {"d/f": version, version + "/f": ""})
            subprocess.run(["chmod", "-R", "a-w", source], check=True)
            s.launch(source, "--skip-offline").ends(0)
            done = a.once(wrap=["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"])
            expect_equal((done.returncode, tree(a.directory)), (0, tree(source)), done.stdout)


@test(limit=60)
def an_agent_without_root_runs_on_a_machine_with_shares_but_no_dbus(base):
    rig.need_root("running as another user")
    with Deployment(base) as s:
        a = s.agent("a", report=False, commands=(), install="files")
        a.binary = shutil.copy(rig.keelfs(), base)
        os.chmod(base, 0o755)
        subprocess.run(["chown", "-R", "nobody:", a.home], check=True)
        machine = write(a.home / "machine", {"run/systemd/system/.keep": "", "var/lib/keelfs-share/web/ledger": "",
                                             "systemctl": "#!/bin/sh\necho Failed to connect to bus >&2; exit 1\n"})
        subprocess.run(["chmod", "-R", "755", machine], check=True)
        source = s.source("one")
        s.launch(source, "--skip-offline").ends(0)
        done = a.once(wrap=["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups",
                            "env", "KEELFS_ROOT=%s" % machine, "PATH=%s:%s" % (machine, os.environ["PATH"])])
        expect_equal((done.returncode, tree(a.directory)), (0, tree(source)), done.stdout)


@test(limit=60)
def the_check_sees_the_owner_that_the_directory_keeps(base):
    rig.need_root("changing owners")
    with Deployment(base) as s:
        s.start("a", commands=(), install="files", check="test $(stat -c %U . version | xargs | tr ' ' ,) = root,nobody")
        s.deploy("one", "--owner", "nobody")


@test(limit=60)
def the_target_can_be_one_file_and_the_check_sees_the_result(base):
    rig.need_root("the check's mount namespace")
    with Deployment(base) as s:
        a, b = s.agent("a", commands=(), install="files"), s.agent("b", commands=(), install="files")
        a.configure(directory=str(a.directory / "version"), check="grep good %s/version" % a.directory)
        b.configure(check="grep good %s/version && test -e own" % b.directory)
        (b.directory / "own").touch()
        for agent in (a, b):
            agent.start()
            s.reports(agent, "state: idle")
        s.launch(s.source("bad")).ends(1, "check failed")
        s.launch(s.source("good-2", "second")).ends(1, "a: ", "exactly one regular file")
        s.launch(s.source("good") / "version", "-m", "Größe\x1b\nmore").ends(0)
        expect_equal((s.versions(), os.listdir(a.directory)), (["good"] * 2, ["version"]))
        s.launch("--status").ends(0, "  Größe?\n")


@test(limit=60)
def one_file_does_not_replace_a_whole_directory(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        source = s.source("one", "other")
        s.launch(source).ends(0)
        s.launch(source / "version").ends(1, "would remove the other files")
        s.launch(source / "version", "--follow").ends(128, "--follow needs a directory")
        expect_equal(tree(a.directory), tree(source))


@test(limit=60, needs=("git",))
def a_link_is_converted_and_a_commit_becomes_the_message(base):
    with Deployment(base) as s:
        a, = s.start("a")
        source = s.source("one", "dropped")
        subprocess.run("git init -q . && git add . && git -c user.name=a -c user.email=a@b commit -qm 'Add files'",
                       shell=True, cwd=source, check=True)
        s.launch(source).ends(0)
        s.launch("--status").ends(0, " Add files\n")
        a.stop()
        shutil.rmtree(a.home / "state/archives")  # as after 0.4.0
        a.configure(install="files")
        a.start()
        s.reports(a, "install: files", "confirmed: " + s.get("stable"))
        expect_equal((a.directory.is_symlink(), tree(a.directory)), (False, {"version": "one\n", "dropped": ""}))
        s.deploy("two")
        expect_equal((tree(a.directory), a.events("reload")), ({"version": "two\n"}, ["one", "two"]))


def crash_at_each_step(base, crashing, recovering):
    with Deployment(base) as s:
        a = s.agent("a", report=False, commands=(), install="files")
        one = write(s.source("one"), {"d/f": "1", "f": "1"})
        two = write(s.source("two"), {"d": "2", "f/g": "2"})
        releases = []
        for source in (one, two):
            s.launch(source, "--skip-offline").ends(0)
            releases.append(s.get("stable"))
        mixed = 0
        for calls in "?rename,?renameat", "renameat2", "unlinkat":  # strace counts each call by itself
            for number in itertools.count(1):
                s.put("stable", releases[0])
                expect_equal(a.once().returncode, 0, "the exit status")
                s.put("stable", releases[1])
                a.binary = crashing
                done = a.once(wrap=["strace", "-o", "/dev/null", "-e", "trace=" + calls,
                                    "-e", "inject=%s:signal=KILL:when=%d" % (calls, number)])
                a.binary = recovering
                mixed += tree(a.directory) not in (tree(one), tree(two))
                is_confirmed = "confirmed: " + releases[1] in (a.home / "state/record").read_text()
                a.endpoints = "127.0.0.1:%d" % s.members[0].peer_port  # no client is served there
                a.configure(timeout="1ms")
                a.once()
                expect_equal((tree(a.directory), (a.directory / ".keelfs").exists()),
                             (tree(two if is_confirmed else one), False), "after crash %d in %s" % (number, calls))
                a.endpoints = s.endpoints
                a.configure(timeout="1m")
                if is_confirmed or done.returncode == 0:
                    break
        expect(mixed >= 4, "only %d crashes came between two files" % mixed)


@test(limit=300, needs=("strace",))
def a_crash_at_any_step_is_undone_at_the_next_start(base):
    crash_at_each_step(base, rig.keelfs(), rig.keelfs())


@test(limit=900, needs=("strace",), soak="needs a build of the previous release")
def this_release_undoes_a_crash_of_the_previous_one(base):
    crash_at_each_step(base, release.build(), rig.keelfs())


@test(limit=900, needs=("strace",), soak="needs a build of the previous release")
def the_previous_release_undoes_a_crash_of_this_one(base):
    crash_at_each_step(base, rig.keelfs(), release.build())


@test(limit=90)
def going_back_needs_no_free_space(base):
    rig.need_root("mounting a tmpfs")
    mount_tmpfs(base + "/a", "size=1m,nr_inodes=64")
    with Deployment(base) as s:
        a, b = s.start("a", "b", commands=(), install="files")
        one = write(s.source("one"), {"old/f": "1"})
        s.launch(one).ends(0)
        large = write(s.source("large"), {"data": "x" * (600 << 10)})  # it fits only once
        s.launch(large).ends(1, "No space left on device")
        expect_equal((tree(a.directory), (a.directory / ".keelfs").exists()), (tree(one), False))
        deployer = s.paused(s.source("two", "new"))
        subprocess.run("cat /dev/zero >fill; for n in $(seq 64); do touch fill$n; done", shell=True, cwd=a.home,
                       stderr=subprocess.DEVNULL)
        deployer.answer("n")
        deployer.ends(1, "stopped; all machines run " + s.get("stable")[:8])
        expect_equal(tree(a.directory), tree(one))


@test(limit=60)
def a_checkout_with_umask_0_lets_nobody_else_write(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files")
        s.start("b")
        source = write(s.source("one"), {"d/f": "", "shared": ""})
        modes = {"d": (0o777, 0o755), "d/f": (0o777, 0o755), "shared": (0o664, 0o664), "version": (0o666, 0o644)}
        for name, (mode, _) in modes.items():
            (source / name).chmod(mode)
        s.launch(source).ends(0, "a: lets more users write to shared; ",
                              "b: lets more users write to d/f, shared, version; ")
        for name, (_, mode) in modes.items():
            expect_equal(oct((a.directory / name).stat().st_mode & 0o777), oct(mode), name)
        plan = s.launch(source, "--dry-run").ends(0)
        expect("a:" not in plan.split(), "the same release would change a file: " + plan)


@test(limit=60)
def the_service_sees_no_files_of_the_agent(base):
    """Apache's `Include DIRECTORY/` loads even hidden subdirectories."""
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=(), reload="ls -A %s/a/conf >>%s/seen" % (base, base))
        s.start("b", commands=())
        s.paused(s.source("one"))
        a.kill()
        a.start()
        a.runs("original")
        tap.wait_until(lambda: (s.base / "seen").read_text().count("version") == 2, 30, "the second reload")
        expect_equal((s.base / "seen").read_text(), "version\nversion\n")
        expect(not (a.home / "state/journal").exists(), "the journal is left")


@test(limit=60)
def the_state_can_be_on_another_mount(base):
    rig.need_root("mounting a tmpfs")
    mount_tmpfs(base + "/state")
    with Deployment(base) as s:
        a, = s.start("a", install="files", state=base + "/state")
        s.deploy("one")
        s.launch(s.source("two", "fail-reload")).ends(1, "stopped; all machines run")
        expect_equal((a.events("reload"), os.listdir(a.directory)), (["one", "two", "one"], ["version"]))


@test(limit=60)
def a_file_that_cannot_be_replaced_fails_the_check(base):
    rig.need_root("mounting")
    with Deployment(base) as s:
        s.start("a", install="files")
        b, = s.start("b", install="files")
        sub, bound = str(b.directory / "sub"), str(b.directory / "version")
        mount_tmpfs(sub)
        s.launch(write(s.source("one"), {"sub/f": ""})).ends(
            1, "b: cannot change 'sub/f': it is on a mount", "no machine was changed")
        s.deploy("two")
        for path, options, why in ((bound, "bind", "it is on a mount"), (str(b.directory), "bind,ro", "Read-only")):
            subprocess.run(["mount", "-o", options, path, path], check=True)
            try:
                s.launch(s.source("three"), "--dry-run").ends(1, "b: cannot change 'version': " + why)
            finally:
                rig.unmount(path)


if __name__ == "__main__":
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
