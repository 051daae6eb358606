#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real commands" tier=ci seconds=300
"""What all commands have in common: flags, output formats, help, and users' text on a terminal."""

import base64
import json
import os
import re
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT, joined, rig, tap, terminal
from harness.joined import machines
from harness.tap import expect, expect_equal, test

FORMATS = ["json", "fields", "protobuf", "table"]


def on_terminal(machine, *words):
    return terminal.shown([machine.binary, *words], env=dict(machine.environment, NO_COLOR="1"))


def revision(machine):
    return machine.read("cluster/.keelfs/revision").strip()


@test(limit=60)
def users_text_stays_text_on_a_terminal(_):
    n1, = machines("n1")
    n1.init()
    name, value = "/a/x\x1b[2K\n9 deleted y\u009b\u202e", "\x1b]0;title\x07\r\u009b\n9 deleted z\n"
    empty = revision(n1)
    n1.run("put", "--lease", n1.run("lease", "grant", "600").split()[1], name, value)
    full = revision(n1)
    n1.run("del", name)
    for words in (["log", "--prefix", "/a/", "-p"], ["log", "--prefix", "/a/", "--authors"], ["log", name + "!"],
                  ["diff", empty, full, "/a/"], ["diff", "--name-only", empty, full, "/a/"],
                  ["revert", name + "!", "--to", full], ["revert", name, "--to", full]):
        shown = on_terminal(n1, *words).decode()
        expect("9 deleted y" in shown, "%s does not show the name: %r" % (words, shown))
        expect(not re.search("[\x1b\x07\r\u009b\u202e]|^9 deleted", shown, re.M), "%s shows %r" % (words, shown))
    expect(value.replace("\r", "\n") in n1.run("log", "-p", name), "a pipe gets the value unchanged")
    expect_equal(len(n1.run("log", name).splitlines()), 3, "lines of three changes in a pipe")
    expect(name.encode() in on_terminal(n1, "get", name), "get prints the key as etcdctl does")


@test(limit=60)
def a_key_that_looks_like_a_path_causes_a_warning(_):
    n1, = machines("n1")
    n1.init()
    for words in (["etcdctl", "put", n1.mount + "/f", "1"], ["get", n1.mount + "/f"], ["etcdctl", "del", n1.mount + "/f"]):
        expect(b"looks like a path on the mount" in on_terminal(n1, *words), "no warning from %s" % words)
        expect("key is '/f'" in n1.attempt(*words).stderr, "no warning in a pipe")
    for key, warns in (("./f", True), ("f", False), ("/f", False), (n1.mount + "2/f", False)):
        expect_equal(b"Warning" in terminal.shown([n1.binary, "get", key], env=n1.environment, cwd=n1.mount), warns, key)


@test(limit=60)
def a_waiting_lock_names_the_holder_on_a_terminal(_):
    n1, = machines("n1")
    n1.init()
    with subprocess.Popen([n1.binary, "lock", "--ttl=600", "job"], env=n1.environment, stdout=subprocess.PIPE) as holder:
        try:
            key = holder.stdout.readline().strip()
            for flags in ([], ["--fence"]):
                wanted = re.compile(rb"waiting for %s, held by .* program=keelfs\n" % key)
                tap.wait_until(lambda: wanted.match(on_terminal(n1, "lock", "--timeout=500ms", *flags, "job", "true")), 30,
                               "the holder's name with %s" % flags)
            expect("waiting for job/" not in n1.attempt("lock", "--timeout=100ms", "job").stderr, "in a pipe")
        finally:
            holder.terminate()


@test(limit=120)
def the_log_calls_a_member_by_its_name(_):
    n1, n2 = machines("n1", "n2")
    n2.join(n1, n1.init()[0])
    member = tap.wait_until(lambda: re.search(r"^(\w+), started, n2,", n1.run("member", "list"), re.M), 30, "n2's name")[1]
    tap.wait_until(lambda: n1.attempt("member", "remove", "n2") and "(n2) was removed" in n1.log(), 30, "the removal", pause=0.3)
    for event in "published its name", "was removed":
        expect("member %s (n2) %s" % (member, event) in n1.log(), n1.log())
    expect(re.search(r"from member \w+ \(n1\)", n2.log()), n2.log())


@test(limit=60)
def usual_first_attempts_get_an_answer(_):
    def attempt(*words):
        return subprocess.run([rig.keelfs(), *words], capture_output=True, text=True, cwd="/proc", timeout=20 * tap.SLOW)
    expect_equal(attempt("-v").stdout, attempt("--version").stdout)
    expect("keelfs log /f" in attempt("history", "/f").stderr, "history FILE")
    expect("option 'colour'" in attempt("mount", "-o", "defaults,noatime,exec,x-a=b,colour", "127.0.0.1:1", "/none").stderr,
           "the first unknown mount option")


def help_of(*words):
    return subprocess.check_output([rig.keelfs(), "help", *words], text=True)


def all_commands():
    return re.findall(r"^  ([a-z-]+(?: [a-z-]+)?) {2}", help_of(), re.M)


def formats_of(name):
    found = re.search(r"^Global flags: .*-w ([a-z|]+)", help_of(*name.split()), re.M)
    return found[1].split("|") if found else []


@test()
def the_first_help_fits_on_a_screen(_):
    done = subprocess.run([rig.keelfs()], capture_output=True, text=True)
    expect_equal((done.returncode, done.stdout), (2, ""))
    lines = done.stderr.splitlines()
    expect(len(lines) < 23 and max(map(len, lines)) <= 80 and "Example: keelfs init" in lines, done.stderr)
    with open(ROOT + "/README.md") as f:
        expect_equal(lines[0], re.search(r"^\w.*?\.", f.read(), re.M)[0], "the first sentence")
    expect(help_of().startswith(done.stderr.rpartition("\n\n")[0]), "the full help begins differently")


@test()
def the_values_of_flags_have_names(_):
    texts = [subprocess.check_output([rig.keelfs(), "options"], text=True), *(help_of(*c.split()) for c in all_commands())]
    expect_equal(re.findall(r"--\S+ (?:TEXT|WORDS)\b|<[A-Z]+>", "".join(texts)), [], "see help_split()")
    expect("--address ADDRESS " in help_of("init") and "--cert-file FILE\n" in help_of("server"), "a name is wrong")


@test()
def the_reference_is_current(_):
    made = subprocess.check_output([sys.executable, ROOT + "/packaging/reference.py", rig.keelfs()], text=True)
    with open(ROOT + "/docs/reference/COMMANDS.md") as f:
        expect(f.read() == made, "run: ./dev docs")


@test(needs=("ip", "unshare", "curl"))
def the_page_of_metrics_and_alerts_is_current(_):
    rig.need_root("a network namespace")
    rig.need_fuse()
    made = subprocess.check_output([sys.executable, ROOT + "/packaging/metrics.py", rig.keelfs()], text=True)
    with open(ROOT + "/docs/reference/METRICS.md") as f:
        expect(f.read() == made, "run: ./dev docs")


@test()
def each_help_begins_with_an_example_that_parses(_):
    expect(len(all_commands()) > 70, "the list of commands")
    for name in all_commands():
        lines = help_of(*name.split()).splitlines()
        expect(lines[0].startswith("Example: keelfs " + name), "the help of %s begins with %r" % (name, lines[0]))
        expect_equal([line for line in lines if len(line) > 80], [], "long lines in the help of " + name)
        expect(not any("--dial-timeout" in line for line in lines), "the help of %s lists the global flags" % name)
        done = subprocess.run([rig.keelfs(), *shlex.split(lines[0])[2:], "--help"], capture_output=True, text=True)
        expect_equal((done.returncode, done.stderr, done.stdout.splitlines()), (0, "", lines), lines[0])


@test(limit=120)
def no_command_ignores_its_endpoints(_):
    """Walks the table. Each command is given a port at which nothing listens, while this machine's own cluster
    runs. So it must fail and name that port, or warn of the flag."""
    n1, = machines("n1")
    n1.init()
    nowhere = "127.0.0.1:%d" % joined.three_ports()
    words = {"lock": ["l"], "txn": [], "user add": ["u:p"], "user passwd": ["u", "--interactive=false"],
             "auth disable": [], "snapshot restore": ["none"], "guard": [], "csi": [], "keep": [], "mount": [], "join": [],
             "init": ["x"], "share": [], "sharing": [], "disable": [],  # their examples would change the host
             "restore": [], "make-mirror": [nowhere], "deploy": ["app", "--status", "--command-timeout=1s"],
             "render": ["/a/", "--to=f", "--each={name}", "--once", "--command-timeout=1s"]}
    # The server refuses the flag. The tests of the agents, enable and register give it. Only systemd runs `leader`,
    # and only a mount `lock-keeper`.
    names = [name for name in all_commands()
             if name not in ("server", "register", "leader", "lock-keeper", "enable") and not name.startswith("agent ")]

    def attempt(name):
        example = shlex.split(help_of(*name.split()).splitlines()[0])[2 + len(name.split()):]
        return n1.attempt(*name.split(), *words.get(name, example), "--endpoints", nowhere, "--dial-timeout=50ms",
                          input="\n\n\n" if name == "txn" else "p\n", cwd=n1.root)
    with ThreadPoolExecutor(4) as pool:
        for name, done in zip(names, pool.map(attempt, names)):
            expect("Warning: --endpoints is ignored" in done.stderr or
                   (done.returncode != 0 and nowhere in done.stdout + done.stderr),
                   "%s ended with %d: %s%s" % (name, done.returncode, done.stdout, done.stderr))


@test(limit=120)
def each_output_format_is_used_or_refused_or_causes_a_warning(_):
    n1, = machines("n1")
    n1.init()
    n1.run("put", "/k", "1")
    old = revision(n1)
    n1.run("put", "/k", "2")
    n1.run("snapshot", "save", n1.root + "/saved")
    lease = n1.run("lease", "grant", "1h").split()[1]
    calls = {"put": "/k 3", "get": "/k", "del": "/none", "log": "/k", "diff": old + " /k", "revert": "/k --to " + old,
             "lease grant": "60", "lease timetolive": lease, "lease keep-alive": "--once " + lease, "top": "--once",
             "cert issue": "u %s/u" % n1.root, "recovery-key create": "--replace", "deploy": "app --status",
             "snapshot status": n1.root + "/saved", "snapshot save": "--force %s/saved" % n1.root, "init": "",
             "role get": "root", "user get": "keelfs.machine." + n1.id(), "user passwd": "u --interactive=false",
             "move-leader": "n1", "completion": "bash",
             **dict.fromkeys(["status", "token create", "defrag", "history-budget", "version", "options", "help",
                              "alarm disarm", "endpoint health", "endpoint hashkv"], "")}
    calls.update({name: "" for name in all_commands() if name.endswith((" list", " status")) and name not in calls})
    del calls["standby status"]  # needs a second cluster, which mirror_test.py has
    n1.run("user", "add", "u:p")
    for name, arguments in calls.items():
        declared = ["json", "fields", "table"] if name == "snapshot status" else formats_of(name)
        for form in FORMATS:
            done = n1.attempt(*name.split(), *arguments.split(), "-w", form, input="p\n", errors="replace")
            what = "%s -w %s ended with %d: %s%s" % (name, form, done.returncode, done.stdout, done.stderr)
            has_warned = "Warning: --write-out is ignored" in done.stderr
            if form not in declared:
                expect(has_warned != (done.returncode in (2, 4)), what)
                continue
            expect(not has_warned and done.returncode in ((0, 1) if name == "status" else (0,)), what)
            if form == "json":
                expect(done.stdout and all(json.loads(line) for line in done.stdout.splitlines()), what)
    reports = [name for name in all_commands() if re.search("( list| status| get|^log|^diff)$", name)]
    expect_equal([name for name in reports if "json" not in formats_of(name)], ["snapshot status"], "without JSON")


@test(limit=60, needs=["openssl"])
def json_has_what_the_text_has(_):
    n1, web = machines("n1", "web")
    made = json.loads(n1.run("init", "--name=n1", "--address=127.0.0.1", "--port=%d" % n1.port, "--tokens=1", "-wjson"))
    expect_equal((made["changed"], made["address"], len(made["tokens"])), (True, n1.address, 1))
    n1.set_up("init")
    n1.start()
    n1.run("recovery-key", "check", "-", input=made["recovery_key"])

    def ask(*words):
        return json.loads(n1.run(*words, "-w", "json"))
    done = n1.attempt("token", "create", "--mount-only", "--prefix", "/a of b/", "--agent", "x", "--agent", "y",
                      "--ttl", "7d", "-w", "json")
    token = json.loads(done.stdout)
    expect(token["token"] not in done.stderr and abs(token["expires"] - time.time() - 7 * 86400) < 600, done.stderr)
    expect_equal([one for one in ask("token", "list")["tokens"] if one["id"] == token["id"]],
                 [{"id": token["id"], "kind": "mount", "prefix": "/a of b/", "agents": ["x", "y"],
                   "expires": token["expires"]}])
    web.set_up("join", "--mount-only", n1.address, token["token"])
    expect_equal({m["name"]: (m["id"], m.get("peer_url"), m.get("prefix"), m["ca"]) for m in ask("machine", "list")["machines"]},
                 {"n1": (n1.id(), "https://127.0.0.1:%d" % (n1.port + 1), None, 1), "web": (web.id(), None, "/a of b/", 1)})
    n1.run("put", "/d/k", "1")
    old = revision(n1)
    n1.run("put", "/d/k", "2")
    change, = ask("diff", old, "/d/")["changes"]
    expect_equal([base64.b64decode(text) for text in (change["key"], change["old"]["value"], change["new"]["value"])],
                 [b"/d/k", b"1", b"2"])
    expect_equal(ask("revert", "/d/k", "--to", old)["revision"], int(revision(n1)), "the revert's revision")
    expect_equal(ask("deploy", "app", "--status"), {"stable": None, "trial": None, "failed": None, "failed_message": None,
                                                    "releases": [], "machines": []})


@test(limit=60)
def administration_refuses_another_clusters_endpoints(_):
    here, there = machines("here", "there")
    here.init()
    there.init()
    tokens = here.run("token", "list")
    for words in (["token", "create"], ["token", "revoke", tokens[:12]], ["ca", "rotate"], ["leave", "--force"]):
        said = here.run(*words, "--endpoints", there.url, *there.credentials(), status=3)
        expect("belongs to cluster" in said, said)
    here.environment["ETCDCTL_ENDPOINTS"] = there.url
    expect("cannot tell" in here.run("token", "create", "--dial-timeout=50ms", status=3), "without its certificates")
    # An address that is in no file of this machine makes the command compare the clusters' IDs.
    for own in (here.url, "%s,https://127.0.0.1:%d" % (here.url, joined.three_ports()), "localhost:%d" % here.port):
        here.environment["ETCDCTL_ENDPOINTS"] = own
        done = here.attempt("token", "list")
        expect_equal((done.returncode, done.stdout, done.stderr), (0, tokens, ""), "with " + own)
    del here.environment["ETCDCTL_ENDPOINTS"]
    expect("--user is ignored" in here.attempt("token", "list", "--user", "u:p").stderr, "a login")
    expect("with --dest-cacert" in here.attempt("make-mirror", "127.0.0.1:%d" % there.port).stderr, "the destination's flag")


@test(limit=60)
def a_flag_that_another_makes_pointless_causes_a_warning(_):
    n1, = machines("n1")
    nowhere = "127.0.0.1:%d" % n1.port
    for flag, words in (("--new-user-password", ["user", "add", "u", "--no-password", "--new-user-password=p"]),
                        ("--text", ["diff", "1", "/", "--name-only", "--text"]),
                        ("--dest-password", ["make-mirror", nowhere, "--dest-password=p"])):
        said = n1.attempt(*words, "--endpoints", nowhere, "--dial-timeout=10ms", "--command-timeout=10ms").stderr
        expect("Warning: %s is ignored" % flag in said, "%s: %s" % (words, said))


@test(limit=60)
def a_repeated_init_or_join_changes_nothing_and_names_other_flags(_):
    n1, web = machines("n1", "web")
    n1.init("--cert-lifetime", "30d")
    join = ["join", "--mount-only", n1.address, n1.token("--mount-only"), "--name=web", "--prefix=/a/",
            "--mount-options=consistency=available"]
    web.run(*join)

    def unapplied(machine, *words):
        done = machine.attempt(*words)
        expect_equal(done.returncode, 0, done.stderr)
        expect("keelfs1-" not in done.stdout, done.stdout)
        return sorted(re.findall(r"^Warning: --(\S+) is not applied", done.stderr, re.M))

    def state():
        return (n1.run("token", "list"), sorted(os.listdir(n1.pki)), n1.read("etc/keelfs/member.env"),
                web.read("etc/keelfs/mount.env"))
    before = state()
    expect_equal(unapplied(n1, "init", "--name=n1", "--address=127.0.0.1", "--port=%d" % n1.port, "--mount=/cluster",
                           "--cert-lifetime=720h", "--tokens=0"), [])
    flags = ["address=127.0.0.2", "backup-dir=/b", "cert-lifetime=1h", "mount=/m", "mount-options=ro", "name=x",
             "port=7", "tokens=1", "ttl=1h"]
    expect_equal(unapplied(n1, "init", *["--" + flag for flag in flags]), [flag.split("=")[0] for flag in flags])
    expect_equal(unapplied(web, *join), [])
    expect_equal(unapplied(web, *join, "--mount-options=", "--name=x", "--prefix=/b/", "--read-only"),
                 ["mount-options", "name", "prefix", "read-only"])
    expect_equal(state(), before)


@test(limit=60)
def members_have_names_and_values_have_units(_):
    n1, = machines("n1")
    n1.environment.update(ETCD_QUOTA_BACKEND_BYTES="8GiB", ETCD_ELECTION_TIMEOUT="1s", ETCD_AUTH_TOKEN_TTL="1d")
    n1.init("--mount-options", "timeout=1d")
    status, = json.loads(n1.run("endpoint", "status", "-w", "json"))
    expect_equal(status["Status"]["dbSizeQuota"], 8 << 30)
    expect("TTL(604800s)" in n1.run("lease", "grant", "7d"), "a lease of a week")
    expect("larger than max (1507 vs. 1024)" in n1.run("put", "kk", "v" * 1500, "--max-request-bytes=1KiB", status=1), "1KiB")
    member, _, _, url = n1.run("member", "list").split(", ")[:4]
    expect("Member %16s updated" % member in n1.run("member", "update", "n1", "--peer-urls", url), "by its name")
    expect("bad member ID" in n1.run("member", "remove", "n2", status=128), "an unknown name")


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
