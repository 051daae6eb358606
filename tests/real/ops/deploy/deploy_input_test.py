#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real deploy_input" tier=ci seconds=600
"""What `keelfs deploy` and `keelfs agent` accept: sources, archives, reports, settings and tokens."""

import hashlib
import io
import os
import shutil
import subprocess
import tarfile

from harness import joined, rig, tap
from harness.deployed import PATIENT, Deployment
from harness.tap import expect, expect_equal, test


def listing(path):
    return sorted(subprocess.check_output(["find", ".", "-printf", r"%P %y %m %u:%g %l\0"], cwd=path).split(b"\0"))


def archive(*members):
    """Each member is a name, or a name and attributes of tarfile.TarInfo."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for member in ((".", {"type": tarfile.DIRTYPE, "mode": 0o755}), *members):
            name, attributes = (member, {}) if isinstance(member, str) else member
            info = tarfile.TarInfo(name)
            for key, value in attributes.items():
                setattr(info, key, value)
            tar.addfile(info, io.BytesIO(bytes(info.size)))
    return out.getvalue()


@test(limit=60, needs=("tar",))
def a_release_keeps_names_modes_owners_and_links(base):
    rig.need_root("chown")
    with Deployment(base) as s:
        a, = s.start("a")
        source = s.source("one", "secret", "setuid", "é\n", "x" * 255, os.fsdecode(b"\xff"), "backup~")
        for name in (".git", "sub", "sub/empty"):
            (source / name).mkdir()
        (source / "sub/link").symlink_to("/nowhere/" + "y" * 200)
        shutil.chown(source / "secret", "nobody", "nogroup")
        for name, mode in (("secret", 0o640), ("setuid", 0o6755), ("sub", 0o550)):
            (source / name).chmod(mode)
        one = s.deploy("one")
        (source / ".git").rmdir()
        (source / "backup~").unlink()
        (source / "setuid").chmod(0o755)
        expect_equal(listing(a.directory), listing(source))
        stored = s.mount / "deploy/app/releases" / one
        expect_equal(hashlib.sha256(stored.read_bytes()).hexdigest(), one, "the archive's hash")
        os.mkdir(base + "/tar")
        subprocess.run(["tar", "-xf", stored, "-C", base + "/tar", "--warning=no-timestamp"], check=True)
        expect_equal(listing(base + "/tar"), listing(source), "what GNU tar unpacks")
        os.utime(source / "version", (1, 1))
        expect_equal(s.deploy("one"), one, "the ID of the same files at another time")


@test(limit=60)
def a_bad_source_or_flag_is_refused(base):
    with Deployment(base, arguments=("--max-value-bytes", str(2 << 20))) as s:
        s.start("a")
        os.mkdir(base + "/empty")
        os.makedirs(base + "/hollow/conf.d/empty")
        s.launch(s.base / "hollow").ends(1, "has no files")
        os.mkfifo(s.source("fifo") / "pipe")
        (s.source("large") / "data").write_bytes(bytes(2 << 20))
        with open(s.source("huge") / "data", "wb") as f:
            f.truncate(1 << 40)
        os.makedirs(s.source("deep") / "/".join("d" * 65))
        for name, error in (("empty", "has no files"), ("missing", "No such file"), ("source-fifo", "not a regular file"),
                            ("source-large", "--max-value-bytes"), ("source-huge", "256 MiB"), ("source-deep", "64 names")):
            s.launch(s.base / name).ends(1, error)
        for name in ("", "deploy", "deploy/app"):
            s.launch(s.mount / name).ends(1, "contains the deployments")
        s.launch(s.source("one"), "--first", "z").ends(1, "the machine 'z' has no agent")
        for words in ((), (base, "--status"), (base, "--follow", "--confirm"), (base, base), (base, "--wait", "-1s")):
            s.launch(*words).ends(128)
        expect_equal((s.releases(), s.versions()), ([], ["original"]))
        os.rmdir(s.source("deep") / "/".join("d" * 65))
        s.deploy("deep")


@test(limit=120)
def a_bad_archive_is_refused_and_writes_nothing(base):
    outside = base + "/outside"
    os.mkdir(outside)
    link = ("link", {"type": tarfile.SYMTYPE, "linkname": outside})
    cases = (
        (archive(outside + "/file"), "absolute path"), (archive("../../../../outside/file"), "'..'"),
        (archive(link, "link/file"), "not in a directory"), (archive(link, "link"), "occurs twice"),
        (archive(("./", link[1]), "file"), "error: '' "),
        (archive("a", ("b", {"type": tarfile.LNKTYPE, "linkname": "a"})), "not a regular file"),
        (archive(("fifo", {"type": tarfile.FIFOTYPE})), "not a regular file"),
        (archive("x" * 1025), "1024 bytes"), (archive("x" * 256), "File name too long"), (archive(), "no files"),
        (archive(("a", {"size": 20000}))[:10000], "larger than its archive"), (b"no archive", "invalid tar archive"),
        (archive(*("f%d" % n for n in range(20001))), "more than 20000 files"))
    with Deployment(base) as s:
        a, = s.start("a")
        for data, error in cases:
            release = hashlib.sha256(data).hexdigest()
            (s.mount / "deploy/app/releases").mkdir(exist_ok=True)
            (s.mount / "deploy/app/releases" / release).write_bytes(data)
            s.put("stable", release)
            s.reports(a, "state: failed", error)
            s.keelfs("del", "/deploy/app/stable")
            s.reports(a, "state: idle")
        expect_equal((os.listdir(outside), os.listdir(a.home / "state/releases"), a.events("check")), ([], [], []))


@test(limit=400, soak="writes 20,000 files twice")
def the_largest_release_is_deployed(base):
    with Deployment(base) as s:
        a, = s.start("a")
        source = s.source("one")
        for n in range(19999):
            (source / str(n)).write_bytes(b"%2048d" % n)
        s.deploy("one")
        subprocess.run(["diff", "-r", source, a.directory], check=True)
        s.launch(s.source("one", "more")).ends(1, "more than 20000 files")


@test(limit=60)
def a_report_is_only_text(base):
    good = "state: %s\nrelease: original\nconfirmed: original\nattempt: %s\nstep: %d\nerror: %s\n"
    with Deployment(base) as s:
        s.start("a", "z")
        (s.mount / "deploy/app/machines/huge").write_bytes(bytes(8 << 20))
        for name, value in (("junk", b"\xff\0"), ("stale", good % ("checked", "0" * 16, 1, "")), ("x/y", "x"),
                            ("two words", "x"), ("loud", good % ("failed", "0" * 16, 0, "\x1b[2J" + "e" * 3000))):
            s.put("machines/" + name, value)
        status = s.launch("--status").ends(0, "huge             malformed", "junk             malformed", "failed: ?[2Jeee")
        expect("\x1b" not in status and len(status) < 1000, status)
        s.launch(s.source("one"), "--offline-after", "100ms").ends(
            1, *("%s: has not answered" % name for name in ("huge", "junk", "loud", "stale")))
        for name in ("huge", "junk", "loud"):
            s.keelfs("del", "/deploy/app/machines/" + name)
        deployer = s.launch(s.source("one"))
        attempt = tap.wait_until(lambda: s.get("trial"), 30, "the trial").split()[1]
        s.put("machines/stale", good % ("failed", attempt, 0, "\x1b]0;title\a"))
        deployer.ends(1, "stale: ?]0;title?\n", "no machine was changed")


@test(limit=60)
def settings_that_others_could_change_are_refused(base):
    with Deployment(base) as s:
        a = s.agent("a")
        own = a.config

        def refused(text):
            done = a.once()
            expect(done.returncode == 1 and text in done.stdout, "wanted '%s', but: %s" % (text, done.stdout))
            a.config = own
        for path in (own, a.home):
            mode = path.stat().st_mode
            path.chmod(mode | 0o020)
            refused("can be changed by other users")
            path.chmod(mode)
        for place, text in ((s.mount, "is on a keelfs mount"), (a.directory, "holds what is deployed")):
            a.config = shutil.copy(own, place / "copy.yaml")
            refused(text)
            a.config = place / "link.yaml"
            a.config.symlink_to(own)
            refused(text)
        for key, value, text in (("directory", "conf", "absolute path"), ("state", "%s/s" % a.directory, "inside the other"),
                                 ("state", "%s/s" % s.mount, "on a keelfs mount"), ("machine", "a/b", "not a valid name"),
                                 ("chek", "true", "unknown setting"), ("timeout", "5 minutes", "not a duration")):
            before = dict(a.settings)
            a.configure(**{key: value})
            refused(text)
            a.settings = before
        expect(not a.directory.is_symlink(), "the directory was taken over")


@test(limit=60, needs=("setpriv",))
def an_unprivileged_agent_checks_inside_the_candidate(base):
    rig.need_root("setpriv")
    os.chmod(base, 0o755)
    with Deployment(base) as s:
        a = s.agent("a", commands=(), report=False, check="grep one version")
        subprocess.run(["chown", "-R", "nobody", a.home], check=True)
        program = shutil.copy(rig.keelfs(), base)
        for version, status in (("one", 0), ("two", 1)):
            s.deploy(version, "--skip-offline")
            done = subprocess.run(["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", program,
                                   *a.command("--once")[1:]], capture_output=True, text=True)
            expect(done.returncode == status and "may not create a mount namespace" in done.stderr, done.stderr)
            expect_equal(a.version(), "one")


@test(limit=120)
def an_agents_token_grants_its_releases_and_its_own_report(base):
    member, web, twin = joined.machines("n1", "web", "twin")
    member.init("--tokens", "0")
    token = member.token("--agent", "app")
    expect("agent for app" in member.run("token", "list"), "the list of tokens does not name the service")
    web.join(member, token, "--mount-only")
    for twin.name in ("web", "n1"):
        expect("unique names" in twin.set_up("join", member.address, member.token("--agent", "app"), "--mount-only",
                                             status=1), "a second machine got the name " + twin.name)
    conf = web.root + "/srv/conf"
    add = ("agent", "add", "app", "--directory", conf, "--check", "! env | grep ETCDCTL_ # \"it's\": é", *PATIENT[-2:])
    expect("token create --agent" in web.run(*add, "--machine", "n1", status=1), "it may report for another machine")
    expect_equal(os.listdir(web.root + "/etc/keelfs/agent"), [], "the settings after a refusal")
    for _ in range(2):
        expect("keelfs agent run app" in web.run(*add), "it does not say how to start the agent")
    expect("agent remove" in web.run(*add, "--directory", conf + "2", status=1), "the directory was changed")
    agent = subprocess.Popen([rig.keelfs(), "agent", "run", "app"], env=dict(web.environment, ETCDCTL_DEBUG="false"),
                             stderr=subprocess.DEVNULL)
    os.mkdir(base + "/source")
    member.write(base + "/source/file", "one")
    expect("running on web" in member.run("deploy", "app", base + "/source", "--wait", "0", *PATIENT), "no deployment")
    member.run("put", "/deploy/other/stable", "x")
    for words in (("put", "/deploy/app/stable", "x"), ("put", "/deploy/app/trial", "x"), ("del", "/deploy/app/stable"),
                  ("put", "/deploy/app/releases/x", "x"), ("put", "/deploy/app/machines/n1", "x"),
                  ("put", "/deploy/app/machines/web2", "x"), ("get", "/deploy/other/stable"), ("get", "/secret"),
                  ("deploy", "app", base + "/source")):
        expect("permission denied" in web.run(*words, status=1), "it may %s" % (words,))
    expect("already running" in web.run("agent", "remove", "app", status=1), "it was removed while it ran")
    agent.terminate()
    agent.wait()
    web.run("agent", "remove", "app")
    expect_equal((os.listdir(web.root + "/srv"), os.path.islink(conf), web.read(conf + "/file")), (["conf"], False, "one"))
    expect_equal(os.listdir(web.root + "/etc/keelfs/agent") + os.listdir(web.root + "/var/lib/keelfs-agent"), [])
    expect("machines: none" in member.run("deploy", "app", "--status"), "the machine is still listed")
    web.stop()
    member.stop()


if __name__ == "__main__":
    rig.need_fuse()
    tap.main(__doc__, lambda options: rig.NoNode())
