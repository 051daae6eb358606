#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy_return" tier=ci seconds=900
"""Going back, permissions and warnings of an agent with `install: files` (docs/guides/DEPLOY.md)."""

import os
import pathlib
import shutil
import signal
import subprocess

from harness import release, rig, tap
from harness.deployed import Deployment, saved, tree, write
from harness.tap import expect, expect_equal, test


def shell(script, directory):
    return subprocess.check_output(["sh", "-ec", script], cwd=directory, text=True)


@test(limit=120)
def going_back_restores_the_originals(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=("reload",))
        late = s.agent("late", install="files", commands=())
        for agent in (a, late):
            write(agent.directory, {"d/hba": "package", "same": "package"})
            shell("mkdir empty; ln -s same link; chmod 6700 d/hba", agent.directory)
        one = s.deploy("one")
        before = tree(a.directory)
        two = write(s.source("two", "new", "link"), {"d/hba": "2", "same": "package", "empty/f": ""})
        s.launch(two, "--open-private").ends(0)
        late.start()
        s.reports(late, "confirmed: " + s.get("stable"))
        expect_equal(shell("find . -perm /6000", a.directory), "", "a release's file with the original's bits")
        s.launch(write(two, {"d/hba": "3"})).ends(0)
        s.launch("--release", one).ends(0, "restores the original d/hba, link, same")
        for agent in (a, late):
            expect_equal(tree(agent.directory), before, agent.name)
            expect_equal(shell("readlink link; stat -c %a d/hba", agent.directory), "same\n6700\n")

        before = tree(write(a.directory, {"d/hba": "upgraded"}))
        s.launch(two, "--open-private").ends(0)
        s.launch(s.source("failing", "fail-reload")).ends(1)
        dropped = s.deploy("dropped")
        expect(("hba", "3") in saved(a), "there is no copy of the dropped file")
        s.launch(two).ends(0)
        s.launch("--release", dropped).ends(0)
        expect_equal(os.listdir(a.directory), ["version"])
        s.launch("--release", one).ends(0)
        expect_equal(tree(a.directory), before)


@test(limit=900, soak=release.IN_SOAK)
def the_originals_of_0_5_0_come_from_its_copies(base):
    with Deployment(base) as s:
        a = s.agent("a", install="files", commands=())
        a.binary = release.build("0.5.0")
        write(a.directory, {"hba": "package"})
        a.start()
        s.reports(a, "state: idle")
        s.launch(s.source("one") / "version").ends(0)
        one = s.get("stable")
        s.launch(s.source("two", "hba", "new")).ends(0)
        write(a.directory, {"hba": "edited"})
        s.launch(s.source("three", "hba", "new")).ends(0)
        a.stop()
        a.binary = None
        a.start()
        s.launch("--release", one).ends(0, "removes new and keeps a copy in ", "restores the original hba")
        expect_equal(tree(a.directory), {"version": "one\n", "hba": "package"})


@test(limit=90)
def a_failed_reload_stays_due(base):
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=(), grace="0s", health="test -e %s/up" % base,
                     reload="cd %s; rm -f up; test ! -e refused && touch up" % base)
        s.deploy("one")
        (s.base / "refused").touch()
        s.launch(s.source("two")).ends(1, "is unhealthy after going back: reload failed")
        a.process.send_signal(signal.SIGHUP)
        (s.base / "refused").unlink()
        tap.wait_until(lambda: "unhealthy" not in s.get("machines/a"), 60, "a healthy service", pause=0.3)
        (s.base / "up").unlink()
        s.launch(s.source("one")).ends(0, "is already unhealthy")
        expect((s.base / "up").exists(), "the same release has not revived the service")


@test(limit=90, needs=("setfacl",))
def files_keep_or_inherit_their_acls(base):
    rig.need_root("the check's mount namespace")
    show = "getfacl -n . own named sub sub/plain sub/new sub/d sub/d/new"
    with Deployment(base) as s:
        a, = s.start("a", install="files", commands=(), check="%s >%s/seen" % (show, base))
        write(a.directory, {"own": "", "named": "", "sub/plain": ""})
        shell("chmod 600 own named; chown 4005 own; setfacl -m u:4001:r own named; setfacl -m d:u:4002:rx . -m d:u:4003:rx sub;"
              "cp -a . ../model", a.directory)
        source = write(s.source("one"), {"named": "1", "sub/plain": "1", "sub/new": "1", "sub/d/new": "1"})
        (source / "named").chmod(0o600)
        wanted = shell("cp -r %s/. .; %s" % (source, show), a.home / "model")
        s.launch(source).ends(0)
        expect_equal(shell(show, a.directory), wanted, "the permissions, compared with cp")
        expect_equal((s.base / "seen").read_text(), wanted, "the permissions in the check")
        expect("a:" not in s.launch(source, "--dry-run").ends(0), "the same release would change a file")
        (source / "named").chmod(0o640)
        s.launch(source).ends(0)
        expect_equal(shell(show, a.directory), wanted)
        (source / "named").chmod(0o600)
        s.launch(source).ends(0, "narrows the mode of named from 640 to 600")
        expect("mask::---" in shell("getfacl named", a.directory), "the file is still shared")


@test(limit=90)
def a_new_path_gets_the_type_of_the_source(base):
    rig.need_root("the check's mount namespace")
    for is_file in (True, False):
        with Deployment(rig.directory(base)) as s:
            a = s.agent("a", install="files", commands=())
            a.configure(check="grep -r good %s" % a.directory)
            shutil.rmtree(a.directory)
            a.start()
            s.reports(a, "state: idle")
            s.launch(s.source("bad") / "version").ends(1, "check failed")
            expect(not a.directory.exists(), "the check has left a file")
            s.launch(s.source("good") / ("version" if is_file else "")).ends(0)
            expect_equal((a.directory / ("" if is_file else "version")).read_text(), "good\n")


@test(limit=60)
def agent_add_names_dropped_settings_and_useless_patterns(base):
    with Deployment(base) as s:
        def add(*flags):
            return subprocess.run([rig.keelfs(), "agent", "add", "app", "--endpoints", s.endpoints, "--install", "files",
                                   "--directory", base + "/app", "--health=", *flags], env={**os.environ, "KEELFS_ROOT": base},
                                  check=True, capture_output=True, text=True).stderr
        said = add("--check=true", "--reload=true", "--keep=a", "--keep=/b/*.key", "--keep=c/")
        expect("Warning" not in said, said)
        said = add("--reload=false", "--keep=/b/*.key", "--keep=c/", "--keep=./x", "--keep", base + "/app/y")
        expect(said.endswith(": --check 'true' --keep 'a'\n") and said.count("cannot match") == 2, said)
        add("--interval=1m")
        expect(add().endswith(": --interval '1m'\n"), "a dropped interval is not named")
        expect("'grace' is negative" in add("--grace=-5"), "a negative grace is not named")


@test(limit=120)
def a_list_of_patterns_keeps_the_same_files_in_every_form(base):
    names = ["local.conf", "a.key", "my file", "file", "app.conf"]
    forms = {"local.conf, *.key": names[:2], "local.conf *.key": names[:2], "[local.conf, '*.key']": names[:2],
             "['local.conf,*.key']": names[:2], "'[k,l]ocal.conf'": names[:1], "[my file]": ["my file"], "'*,v'": [],
             "local.conf,\u00a0*.key": names[:2], r"my\ file": ["my file"]}
    with Deployment(base) as s:
        for name in names:
            (s.source("one") / name).write_text("theirs")
        s.launch(s.source("one"), "--skip-offline").ends(0)
        for n, (form, kept) in enumerate(forms.items()):
            home = pathlib.Path(base, "home%d" % n)
            (home / "etc").mkdir(parents=True)
            for name in names:
                (home / "etc" / name).write_text("mine")
            (home / "app.yaml").write_text(f"directory: {home}/etc\nstate: {home}/state\ninstall: files\nreport: false\n"
                                           f"timeout: 30\nports: 22 443\nkeep: {form}\n")
            s.keelfs("agent", "run", "app", "--once", "--config", str(home / "app.yaml"))
            expect_equal([name for name in names if (home / "etc" / name).read_text() == "mine"], kept, form)


@test(limit=60)
def agent_add_sets_an_interval(base):
    with Deployment(base) as s:
        def add(*flags):
            subprocess.run([rig.keelfs(), "agent", "add", "app", "--endpoints", s.endpoints, "--directory", base + "/app",
                            "--health=true", *flags], env={**os.environ, "KEELFS_ROOT": base}, check=True, capture_output=True)
            return settings.read_text()
        settings, interval = pathlib.Path(base, "etc/keelfs/agent/app.yaml"), 'interval: "5s"\n'
        new = add()
        old = new.replace(interval, "")
        expect(new != old and add() == new, new)
        settings.write_text(old)
        expect_equal(add(), new, "the settings of an agent that had no interval")


if __name__ == "__main__":
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
