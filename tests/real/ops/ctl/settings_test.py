#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real settings" tier=ci seconds=500
"""Commands see a machine's settings as its service does, and use or mention all that they are given."""

import glob
import json
import os
import re
import shlex
import subprocess

from harness import rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test


def override(machine, text):
    os.makedirs(machine.root + "/etc/default", exist_ok=True)
    machine.write("etc/default/keelfs", text)


@test(limit=90)
def a_meaningless_read_leases_variable_stops_only_a_new_member(_):
    n1, = machines("n1")
    n1.set_up("init", "--address", "127.0.0.1", "--tokens", "0")
    override(n1, "KEELFS_READ_LEASES=disabled\n")
    n1.launch()
    expect_equal(tap.ended(n1.process, 30), 2, "the exit status of a new member")
    expect("KEELFS_READ_LEASES must be" in n1.log(), n1.log())
    override(n1, "")
    n1.start()
    n1.stop()
    override(n1, "KEELFS_READ_LEASES=disabled\n")
    n1.start()
    expect("KEELFS_READ_LEASES: ignored" in n1.log(), n1.log())


@test(limit=120)
def restore_leave_and_join_use_moved_directories(_):
    n1, n2 = machines("n1", "n2")
    for m in (n1, n2):
        override(m, 'ETCD_DATA_DIR="{0}/big disk/" # moved\nETCD_WAL_DIR={0}/fa\\\nst\n'.format(m.root))
    n1.init()
    n1.write("cluster/f", "good")
    n1.run("snapshot", "save", n1.root + "/backup")
    n1.write("cluster/f", "bad")
    n1.stop()
    for directory in ("/big disk", "/fast"):
        expect(directory in n1.run("restore", n1.root + "/backup", status=1), "the refusal names " + directory)
        os.rename(n1.root + directory, n1.root + directory + ".old")
    n1.run("restore", n1.root + "/backup")
    n1.start()
    expect_equal((n1.read("cluster/f"), os.readlink(n1.root + "/big disk/wal")), ("good", n1.root + "/fast"))
    n2.join(n1, n1.token())
    said = n2.run("leave")
    n2.stop()
    data, wal = glob.glob(n2.root + "/*.left-*") + glob.glob(n2.root + "/fast/left-*")
    expect(data in said and wal in said and os.readlink(data + "/wal") == wal, said)
    token = n1.token()
    n2.write("fast/00000001.wal", "old")
    expect("/fast" in n2.set_up("join", n1.address, token, status=1), "a join over an old WAL")
    os.remove(n2.root + "/fast/00000001.wal")
    n2.join(n1, token)
    expect_equal(n2.read("cluster/f"), "good")


@test()
def leave_finds_the_data_in_systemds_syntax_and_in_a_configuration_file(_):
    for m, line in zip(machines("a", "b"), ("ETCD_DATA_DIR = %s/big disk \r\n", "ETCD_CONFIG_FILE=%s/yaml")):
        m.set_up("init", "--address=127.0.0.1")
        os.makedirs(m.root + "/big disk/store")
        m.write("yaml", "data-dir: %s/big disk\n" % m.root)
        override(m, line % m.root)
        expect("big disk.left-" in m.run("leave", "--force"), line)


def edit_unit(machine, text, name="etc/systemd/system/keelfs.service.d/override.conf"):
    os.makedirs(os.path.dirname(os.path.join(machine.root, name)), exist_ok=True)
    machine.write(name, "[Service]\n" + text.format(machine.root))


@test(limit=60)
def drop_ins_count_in_systemds_order(_):
    m, = machines("m")
    m.write("more.env", "ETCD_DATA_DIR=%s/b\n" % m.root)
    edit_unit(m, "Environment=ETCD_WAL_DIR=%S/hidden", "usr/lib/systemd/system/keelfs.service.d/override.conf")
    for text, file, moved in (
            ('Environment=A=1 \\\n# note\n "ETCD_WAL_DIR={}/a a"\n', "a a/00000001.wal", "/a a/left-"),
            ("EnvironmentFile = -/mor*.env \n", "b/store", "/b.left-"),
            ("ExecStart=\nExecStart=/bin/keelfs server --data-dir '{}/c'", "c/store", "/c.left-"),
            ("Environment=ETCD_DATA_DIR={}/overridden", "var/lib/keelfs/store", "/keelfs.left-")):
        edit_unit(m, "")
        m.set_up("init", "--address=127.0.0.1")
        os.makedirs(os.path.dirname(m.root + "/" + file), exist_ok=True)
        m.write(file, "")
        edit_unit(m, text)
        expect(moved in m.run("leave", "--force"), text)
    m.write("yaml", "name: other\n")
    for text, reason in (("ETCD_WAL_DIR=%S/wal", "%S/wal"), ("ETCD_CONFIG_FILE={}/yaml", "cluster settings")):
        edit_unit(m, "Environment=" + text)
        expect(reason in m.set_up("init", "--address=127.0.0.1", status=1), text)


@test()
def a_configuration_file_replaces_the_variables(_):
    m, = machines("m")
    m.set_up("init", "--address=127.0.0.1")
    override(m, "ETCD_CONFIG_FILE={0}/yaml\nETCD_WAL_DIR={0}\n".format(m.root))
    expect("/yaml" in m.run("leave", "--force", status=1), "a missing file")
    m.write("yaml", "name: other\n")
    m.write("00000001.wal", "not this member's")
    os.makedirs(m.root + "/other.etcd/store")
    expect("cannot edit" in m.run("move", "--address=127.0.0.2", status=1), "a move")
    said = m.run("leave", "--force")
    expect("other.etcd.left-" in said and "WAL" not in said, said)


@test(limit=120)
def the_directories_may_be_mount_points(_):
    m, = machines("m")
    disks = [m.root + "/data", m.root + "/wal"]
    override(m, "ETCD_DATA_DIR=%s\nETCD_WAL_DIR=%s\n" % tuple(disks))
    try:
        for disk in disks:
            os.makedirs(disk + "/lost+found")
            if subprocess.run(["mount", "--bind", disk, disk]).returncode != 0:
                raise tap.Skip("cannot mount")
        m.init()
        m.write("cluster/f", "good")
        m.run("snapshot", "save", m.root + "/backup")
        m.stop()
        m.write("data/foreign", "")
        expect("/data/left-" in m.run("leave", "--force"), "the data was not moved")
        expect(glob.glob(m.root + "/data/left-*/wal/*.wal"), "the old data has lost its WAL")
        os.remove(m.root + "/data/foreign")
        m.set_up("restore", m.root + "/backup", "--address=127.0.0.1")
        m.start()
        expect_equal(m.read("cluster/f"), "good")
        m.stop()
    finally:
        subprocess.run(["umount", "--lazy", *disks])


@test()
def durations_of_earlier_releases_are_accepted(_):
    """Each line has a second mistake, which is reported only if the duration is valid."""
    m, = machines("m")
    for values, culprit in (("1e3 1e3ms 2.5E-1s 0x10 0x1p1m 1. 1d 007 1m30s", "'ro=1'"),
                            ("1e9 nan inf -1 s 1e3x 1e1m5s 1..s 1m30", "timeout takes")):
        for value in values.split():
            expect(culprit in m.run("mount", m.url, m.root, "-o", "timeout=%s,ro=1" % value, status=2), value)
    said = m.attempt("server", "--listen-client-urls=http://127.0.0.1:%d" % m.port, "--data-dir", m.root + "/data",
                     "--auth-token=jwt,sign-method=HS256,ttl=9999999h,priv-key=%s/none" % m.root).stderr
    expect("cannot read" in said, said)


@test(limit=60)
def flags_may_precede_the_command_and_a_snapshot_replaces_no_descriptor(_):
    n1, = machines("n1")
    n1.init()
    n1.run("put", "/k", "1")
    expect_equal(n1.run("--prefix", "--limit", "1", "-wsimple", "get", "/k"), "/k\n1\n")
    script = """mount -t tmpfs none /dev && touch /dev/null && cd /dev || exit
        ln -s /proc/self/fd/1 stdout && ln -s /proc/self/fd/2 stderr && "$0" snapshot save --force /dev/stdout >"$1" &&
        ! "$0" snapshot save --force /dev/stderr 2>null && test -L stdout -a -L stderr"""
    if os.geteuid() == 0:
        subprocess.run(["unshare", "--mount", "sh", "-c", script, n1.binary, n1.root + "/backup"], env=n1.environment,
                       check=True)
        n1.run("etcdutl", "--data-dir", n1.root + "/new", "snapshot", "restore", n1.root + "/backup")
        expect(os.path.isdir(n1.root + "/new/store"), "the restored store")
    for words in (["--name", "watch"], ["-data-dir", "get"], ["--force-new-cluster", "--name", "init"]):
        expect("--listen-client-urls" in n1.run(*words, "--help"), "%s is not for the server" % words)


@test(limit=120)
def no_command_ignores_an_argument_silently(_):
    """Walks the table. With too many arguments, a command must warn, or fail before it connects."""
    m, = machines("m")
    for name in re.findall(r"^  ([a-z-]+(?: [a-z-]+)?) {2}", m.run("--help"), re.M):
        example, _, usage = m.run("help", *name.split()).splitlines()[:3]
        if "COMMAND" in usage or name == "member change":  # which looks up the names before it refuses
            continue
        done = m.attempt(*shlex.split(example)[1:], "x", "y", "z", "--endpoints", m.url, "--dial-timeout=1ms",
                         input="", cwd=m.root)
        expect(re.search("Warning: the argument.* ignored", done.stderr) or
               (done.returncode != 0 and m.url not in done.stdout + done.stderr), "%s: %s" % (name, done.stderr))
    expect("all but the last are ignored" in m.run("join", "--prefix=/a/", "--prefix=/b/", status=128), "a repeated flag")


@test()
def a_newcomer_is_shown_the_way(_):
    m, = machines("m")
    groups = m.run("--help").split("\n\n")[2:-1]
    expect("\n  init " in groups[0] and "\n  guard " in groups[-1], "the order of the help")
    for word, hint in (("backup", "snapshot save"), ("rollback", "revert"), ("ls", "get"), ("set", "put"),
                       ("umount", "umount DIR")):
        expect("'" + hint in m.run(word, "x", status=2), word)
    for option, reason in (("prefix=/app", "slash"), ("uid=www-data", "numeric"), ("timeout=1m30s,ro=1", "no value"),
                           ('context="a:b:c:s0:c1,ro', "quotes")):
        expect(reason in m.run("mount", m.url, m.root, "-o", option, status=2), option)


@test(limit=60)
def a_token_has_several_prefixes_and_join_names_the_right_port(_):
    n1, web = machines("n1", "web")
    n1.init("--tokens=0")
    token = n1.token("--mount-only", "--prefix=/a/", "--prefix=/b/")
    listed, = json.loads(n1.run("token", "list", "-wjson"))["tokens"]
    expect_equal((listed["prefix"], listed["other_prefixes"]), ("/a/", ["/b/"]))
    expect("client or peer port" in web.run("join", "--mount-only", n1.url, token, status=1), "at the client port")
    web.run("join", "--mount-only", n1.address, token, "--prefix=/c/", status=1)
    web.run("join", "--mount-only", n1.address, token, "--prefix=/b/x/")
    for key, status in (("/a/k", 0), ("/b/x/k", 0), ("/b/k", 1), ("/c/k", 1)):
        web.run("put", key, "1", status=status)


@test(limit=90, needs=["strace"])
def selinux_contexts_reach_the_kernel(_):
    """No policy knows this context, so every kernel refuses the mount."""
    rig.need_root("mounting under strace")
    n1, n2, web, cached = machines("n1", "n2", "web", "cached")
    label = "u:r:keelfs_none_t:s0:c1,c2"
    options = '--mount-options=context="%s",noexec,rootcontext=u:r:t:s0' % label
    n1.init()
    n2.set_up("init", "--address=127.0.0.1", options)
    for m, more in ((web, ""), (cached, ",noopen")):
        m.set_up("join", "--mount-only", n1.address, n1.token("--mount-only"), options + more)
    both = 'context="%s",rootcontext="u:r:t:s0"' % label
    for m, wanted in ((n2, both), (web, both), (cached, '"context", "%s"' % label)):
        said = subprocess.run(["strace", "-fs999", "-etrace=mount,fsconfig", "sh", "-c", m.command], env=m.environment,
                              capture_output=True, text=True).stderr
        expect(wanted in said.replace("\\", "") and "need SELinux" in said, said)


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
