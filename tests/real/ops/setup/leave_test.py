#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real leave" tier=ci seconds=180
"""What `keelfs leave` records, and which machines may start a new cluster. systemd_advice_test.py uses a real systemd."""

import os
import pathlib
import re
import shlex
import shutil

from harness import ROOT, rig, tap
from harness.fake_systemctl import machine_with_systemd
from harness.joined import machines
from harness.tap import expect, expect_equal, test

INIT = ("init", "--address", "127.0.0.1", "--no-start")
WANTS = "etc/systemd/system/multi-user.target.wants/"


def notes(m, *words):
    """Returns a command's standard error."""
    done = m.attempt(*words)
    expect_equal(done.returncode, 0, done.stderr)
    return done.stderr


def flags_in(text):
    found = re.search(r"^  (--.*)", text, re.M)
    expect(found, "no flags are named: " + text)
    return shlex.split(found[1])


def touch(m, name):
    path = pathlib.Path(m.root, name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    return path


@test(limit=120)
def the_printed_flags_give_the_same_settings(_):
    n1, web = machines("n1", "web")

    def settings():
        return re.sub(r".*_TOKEN=.*", "", n1.read("etc/keelfs/member.env"))

    n1.set_up("init", "--address=localhost", "--mount=/my $dir", "--backup-dir=", "--mount-options=consistency=available")
    before = settings()
    expect_equal(notes(n1, "init", *flags_in(notes(n1, "leave", "--force"))), "", "the notes of the same setup")
    expect_equal(settings(), before)
    n1.run("leave", "--force")

    n1.init()
    web.run("join", n1.address, n1.token("--mount-only"), "--mount-only", "--name=web", "--prefix=/a b/", "--read-only",
            "--mount-options=consistency=available")
    before = web.read("etc/keelfs/mount.env")
    flags = flags_in(notes(web, "leave"))
    web.run("join", n1.address, n1.token("--mount-only"), "--mount-only", *flags)
    expect_equal(web.read("etc/keelfs/mount.env"), before)

    web.run("leave")
    web.run("join", web.address, n1.token("--mount-only"), "--mount-only", "--timeout=1ms", status=1)
    web.run("leave")  # the record outlasts a failed join
    said = notes(web, "join", n1.address, n1.token("--mount-only"), "--mount-only", "--name=other")
    expect_equal(re.findall(r"had (--[a-z-]+)", said), ["--prefix", "--read-only", "--mount-options"], said)

    n1.run("snapshot", "save", n1.root + "/backup")
    n1.stop()
    n1.write("etc/keelfs/member.env", n1.read("etc/keelfs/member.env") + "KEELFS_BACKUP_KEEP_DAILY=30\nSECRET=1\n")
    for words in ["leave", "--force"], ["restore", n1.root + "/backup", *INIT[1:], "--port", str(n1.port)]:
        expect_equal(re.findall(r"[A-Z_]+=\w*", notes(n1, *words)), ["KEELFS_BACKUP_KEEP_DAILY=30"], words[0])
    expect(not os.path.exists(n1.root + "/etc/keelfs/left"), "the record remains")


@test()
def a_disabled_share_is_named_until_it_is_enabled(_):
    m, _ = machine_with_systemd()
    init = (*INIT, "--port", str(m.port))
    advice = "  systemctl enable --now keelfs-share@app\n"
    m.run(*init)
    links = [touch(m, folder + "keelfs-share@app.service") for folder in (WANTS, "etc/systemd/system/app.service.wants/")]
    expect_equal(notes(m, "leave", "--force").count(advice), 1, "the advice of leave")
    for link in links:
        link.unlink()  # as systemctl would have done
    for _ in range(2):
        expect(advice in notes(m, *init), "the advice is not repeated")
        m.run("leave", "--force")
    expect("enable" not in m.read("calls").split(), "a unit was enabled")
    links[0].touch()
    expect(advice not in notes(m, *init), "an enabled share is named")


@test()
def leave_works_if_its_record_cannot_be_written(_):
    m, = machines("n1")
    m.set_up(*INIT)
    touch(m, "etc/keelfs/left")
    said = notes(m, "leave", "--force")
    expect("keep this output" in said and "--name=n1" in flags_in(said), said)


def may_start(m, **variables):
    """Runs the server as its unit does. If it gets as far as its flags, it ends there."""
    name = re.search(r"Environment=(\w+)=%n", pathlib.Path(ROOT, "packaging/keelfs.service.in").read_text())[1]
    before = m.environment
    m.environment = {**before, name: "keelfs.service", **variables}
    m.environment["KEELFS_MOUNT"] = m.mount
    m.run("guard", "prepare", "keelfs.service")
    try:
        said = m.run("server", "--no-such-flag", status=2)
    finally:
        m.run("guard", "remove", "keelfs.service")
    m.environment = before
    expect(("no-such-flag" in said) != ("not starting an empty cluster" in said), said)
    return "no-such-flag" in said


@test()
def the_unit_starts_no_empty_cluster_by_mistake(_):
    m, = machines("n1")
    agent, certificate = "etc/keelfs/agent/site.env", "etc/keelfs/member.crt"
    m.set_up(*INIT)
    m.run("leave", "--force")
    touch(m, certificate)
    expect(not may_start(m), "a start after leave")
    expect(may_start(m, ETCD_INITIAL_CLUSTER="n1=http://127.0.0.1:1"), "a cluster that is set up by hand")
    touch(m, "elsewhere/store")
    touch(m, "etc/default/keelfs").write_text("ETCD_DATA_DIR=%s/elsewhere\n" % m.root)
    expect(may_start(m), "a start with data")
    for what, files, is_allowed in (
            ("a new machine", [], True),
            ("a new machine with an agent", [agent], True),
            ("a new machine with certificates", [certificate, "cluster"], True),
            ("a machine that was purged", ["var/lib/keelfs.left-1/store"], True),
            ("a failed join", [agent, "etc/keelfs/pki/unfinished"], False),
            ("a mount-only machine", ["etc/keelfs/mount.env"], False),
            ("a mount-only machine that left under 0.9.0", [agent, "cluster"], False),
            ("a member that left under 0.9.0", [certificate, "var/lib/keelfs.left-1/store"], False)):
        shutil.rmtree(m.root)
        os.makedirs(m.root + "/var/lib")
        for name in files:
            touch(m, name)
        expect_equal(may_start(m), is_allowed, what)
        expect_equal(os.path.isdir(m.root + "/etc/keelfs/left"), "0.9.0" in what, "the record of " + what)
        touch(m, WANTS + "keelfs.service")
        expect(may_start(m), what + ", with the unit enabled")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
