#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real authors" tier=ci seconds=400
"""docs/guides/AUTHORS.md: every revision records its author."""

import base64
import fcntl
import json
import os
import pwd
import re
import shutil
import subprocess
import threading
import urllib.error
import urllib.request

from harness import ROOT, calls, cluster, h2, remote, rig, served, tap
from harness.handover import hand_over
from harness.served import ctl
from harness.tap import expect, expect_equal, test

MANUAL = os.path.join(ROOT, "docs/guides/AUTHORS.md")
NOBODY = 65534
REPORTED = "member=n1 address=127.0.0.1 reported: "


def post(url, path, body, token=None):
    request = urllib.request.Request(url + "/v3/" + path, json.dumps(body).encode(),
                                     {"Authorization": token} if token else {})
    return urllib.request.urlopen(request, timeout=60 * tap.SLOW)


def encoded(key):
    return base64.b64encode(key.encode()).decode()


def author_of(member, key, token=None):
    with post(member.url, "kv/range", {"key": encoded(key), "authors": True}, token) as response:
        return json.load(response)["authors"][0].get("text", "")


def history_of(member, count):
    """The first events of all keys below /, as (key, author)."""
    create = {"key": encoded("/"), "range_end": encoded("0"), "start_revision": 1, "authors": True}
    found = []
    with post(member.url, "watch", {"create_request": create}) as response:
        while len(found) < count:
            result = json.loads(response.readline())["result"]
            found += [(base64.b64decode(event["kv"]["key"]).decode(), author.get("text", ""))
                      for event, author in zip(result.get("events", []), result.get("authors", []))]
    return found


@test(limit=120, needs=("etcdctl",))
def all_members_and_both_kinds_of_snapshot_have_the_same_authors(base):
    with cluster.running(cluster.members_of(base, 3)) as members:
        one, two, three = members
        tap.wait_until(lambda: ctl(one, "put", "ready", "") and author_of(one, "ready"), 60, "format 3")
        ctl(one, "put", "/a", "1")
        post(two.url, "kv/put", {"key": encoded("/b"), "value": encoded("2")}).close()
        ctl(three, "del", "/a")
        lease = ctl(one, "lease", "grant", "600").split()[1]
        ctl(one, "put", "--lease", lease, "/c", "3")
        ctl(two, "lease", "revoke", lease)
        wanted = [(key, "member=n%d address=127.0.0.1" % number)
                  for key, number in (("/a", 1), ("/b", 2), ("/a", 3), ("/c", 1), ("/c", 2))]
        for member in members:
            expect_equal(history_of(member, 5), wanted, "authors at " + member.name)
        with post(one.url, "kv/range", {"key": encoded("/b"), "extended": True}) as response:
            expect("authors" not in json.load(response), "authors in a response that did not ask for them")
        for name, flags in (("etcd", []), ("compact", ["--compact"])):
            code, _, error = served.keelfs("--endpoints", one.url, "--command-timeout", "60s", "snapshot", "save",
                                           *flags, os.path.join(base, name + ".db"))
            expect_equal(code, 0, "snapshot save: " + error)
    for name in ("etcd", "compact"):
        new = cluster.members_of(os.path.join(base, name), 1)[0]
        code, _, error = served.keelfs("snapshot", "restore", os.path.join(base, name + ".db"), "--data-dir", new.data,
                                       "--name", "n1", "--initial-cluster", new.initial_cluster,
                                       "--initial-cluster-token", "test", "--initial-advertise-peer-urls", new.peer_url)
        expect_equal(code, 0, "snapshot restore: " + error)
        with cluster.running([new]):
            expect_equal(history_of(new, 5), wanted, "authors restored from the %s form" % name)


@test(limit=120, needs=("etcdctl",))
def the_server_sets_the_user_and_names_an_expiry(base):
    with cluster.running(cluster.members_of(base, 1, ["--bcrypt-cost", "4"])) as (member,):
        def put_with_short_lease():
            lease = ctl(member, "lease", "grant", "2").split()[1]
            return "OK" in ctl(member, "put", "--lease", lease, "/short", "1", check=False)
        tap.wait_until(put_with_short_lease, 60, "a put before its lease expires")
        expect_equal(history_of(member, 2)[1], ("/short", "member=n1 cause=lease-expired"))
        for words in ("user add root:pw", "user grant-role root root", "user add alice:pw", "role add app",
                      "role grant-permission --prefix app readwrite /app/", "user grant-role alice app", "auth enable",
                      "--user alice:pw put /app/k 1", "--user root:pw put /other 1"):
            ctl(member, *words.split())
        with post(member.url, "auth/authenticate", {"name": "alice", "password": "pw"}) as response:
            token = json.load(response)["token"]
        expect_equal(author_of(member, "/app/k", token), "member=n1 user=alice address=127.0.0.1")
        try:
            expect(False, "alice read the author of a closed key: " + author_of(member, "/other", token))
        except urllib.error.HTTPError as error:
            expect_equal(error.code, 403)


def with_mount(base, options=None):
    """A single member, and the root of its mount."""
    member = cluster.members_of(base, 1)[0]
    root = os.path.join(base, "m")
    os.mkdir(root)
    member.mounts = [root]
    member.arguments += ["--mount-options", options] if options else []
    return member, root


def shell(script, where, member=None):
    path = os.path.dirname(rig.keelfs()) + ":" + os.environ["PATH"]
    more = {"ETCDCTL_ENDPOINTS": member.url, "ETCDCTL_COMMAND_TIMEOUT": "60s"} if member else {}
    done = subprocess.run(["bash", "-ec", script], cwd=where, capture_output=True, text=True,
                          env={"PATH": path, **rig.SANITIZERS, **more}, timeout=15 * tap.SLOW)
    expect_equal(done.returncode, 0, "the status of %s (%s)" % (script, done.stderr))
    return done.stdout


def local(program, uid=None):
    """Returns the author that a mount or a command records for a caller."""
    uid = os.getuid() if uid is None else uid
    login = "".join(" login=" + user.pw_name for user in pwd.getpwall() if user.pw_uid == uid)
    return "host=%s uid=%d%s%s" % (os.uname().nodename, uid, login, " program=" + program if program else "")


def log_of(root, revision, count):
    with open("%s/.keelfs/log@%d/%%all" % (root, revision), "rb") as log:
        return [json.loads(log.readline()) for _ in range(count)]


@test(limit=120, needs=("bash", "getfattr", "tee"))
def the_transcript_of_the_manual_is_what_happens(base):
    def masked(text):
        return re.sub(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", "TIME", text)
    with open(MANUAL) as f:
        steps = re.findall(r"^    \$ (.*)\n((?:    [^$].*\n)*)", f.read(), re.M)
    expect(len(steps) > 5, "the manual has no transcript")
    member, root = with_mount(base)
    with cluster.running([member]):
        for command, output in steps:
            wanted = re.sub(r"(?m)^    ", "", output).replace("bob on", pwd.getpwuid(os.getuid()).pw_name + " on")
            expect_equal(masked(shell(command.replace("/cluster", root), base, member)), masked(wanted), command)


def check_changes(root, prefix):
    """Each kind of change names the program that made it."""
    begin = calls.revision(root) + 1
    shell("mkdir d; cat /etc/passwd >d/f; chmod 600 d/f; mv d/f d/g; ln -s g d/l; rm d/g", root)
    expect_equal([(line["type"], line["key"], line.get("author")) for line in log_of(root, begin, 7)],
                 [(kind, key, prefix + local(program)) for kind, key, program in (
                     ("PUT", "/d/", "mkdir"), ("PUT", "/d/f", "cat"), ("PUT", "/d/f", "chmod"), ("PUT", "/d/g", "mv"),
                     ("DELETE", "/d/f", "mv"), ("PUT", "/d/l", "ln"), ("DELETE", "/d/g", "rm"))])
    expect_equal(calls.attribute("%s/.keelfs/at/%d/d/f" % (root, begin + 1), "author"), prefix + local("cat"))

    odd = os.path.join(os.path.dirname(root), "\x1b[2J\n uid=0")
    shutil.copy(shutil.which("cp"), odd)
    subprocess.run([odd, "/etc/passwd", root + "/odd"], check=True)
    expect_equal(calls.attribute(root + "/odd", "author"), prefix + local(r"\x1b[2J\x0a\x20uid\x3d0"))
    expect("user.keelfs.author" not in os.listxattr(root + "/odd"), "the attribute is listed")

    def as_worker():
        with open("/proc/thread-self/comm", "w") as comm:
            comm.write("worker")
        calls.put(root + "/threaded", b"1")
    thread = threading.Thread(target=as_worker)
    thread.start()
    thread.join()
    with open("/proc/self/comm") as comm:
        expect_equal(calls.attribute(root + "/threaded", "author"), prefix + local(comm.read().strip()))

    with open(root + "/shared", "wb") as f:  # the last close is ours, after the writer has ended
        subprocess.run(["head", "-1", "/etc/passwd"], stdout=f, check=True)
    expect_equal(calls.attribute(root + "/shared", "author"), prefix + local("head"))


@test(limit=120, needs=("bash",))
def a_mount_names_the_program_of_each_change(base):
    member, root = with_mount(base, "publish_idle=600s,publish_max=600s")
    with cluster.running([member]):
        check_changes(root, "member=n1 ")
        with open(root + "/open", "wb", buffering=0) as f:
            f.write(b"buffered")
            hand_over(member)
        expect(calls.attribute(root + "/open", "author").startswith("member=n1 " + local(None)), "lost in a reload")


@test(limit=120, needs=("etcdctl",))
def a_write_under_a_lock_keeps_its_store_user(base):
    member, root = with_mount(base, "user=root")
    member.arguments += ["--bcrypt-cost", "4"]
    with cluster.running([member]):
        for words in ("user add root:pw", "user grant-role root root", "auth enable"):
            ctl(member, *words.split())
        calls.put(root + "/f", b"1")
        unlocked = calls.attribute(root + "/f", "author")
        expect(unlocked.startswith("member=n1 user=root host="), unlocked)
        with open(root + "/f", "ab") as f:
            fcntl.flock(f, fcntl.LOCK_EX)
            f.write(b"2")
        ctl(member, "--user", "root:pw", "defrag")
        expect_equal(calls.attribute(root + "/f", "author"), unlocked)


@test(limit=120, needs=("etcdctl",))
def locks_and_moves_reveal_nothing_of_files_that_a_user_may_not_read(base):
    member, root = with_mount(base, "user=root")
    member.arguments += ["--bcrypt-cost", "4"]
    far = remote.Remote(base, member.url, "far", "prefix=/app/," + rig.PATIENT, ["--user", "alice:pw"])

    def events(token, count):
        create = {"key": encoded("/app/"), "range_end": encoded("/app0"), "start_revision": 1,
                  "authors": True, "extended": True, "with_locks": True}
        found = []
        with post(member.url, "watch", {"create_request": create}, token) as response:
            while sum(event["lock"] for event in found) < count:
                result = json.loads(response.readline())["result"]
                found += [{"lock": base64.b64decode(event["kv"]["key"]).startswith(b"\0keelfs/locks/"),
                           "value": base64.b64decode(event["kv"].get("value", "")), "author": author.get("text", "")}
                          for event, author in zip(result.get("events", []), result.get("authors", []))]
        return [event for event in found if event["lock"]]

    with cluster.running([member]):
        for words in ("user add root:pw", "user grant-role root root", "user add alice:pw", "role add app",
                      "role grant-permission --prefix app readwrite /app/", "user grant-role alice app", "auth enable"):
            ctl(member, *words.split())
        for directory in ("/app", "/secret", "/secret/d"):
            os.mkdir(root + directory)
        for name in ("/app/open", "/secret/closed", "/secret/moved", "/secret/d/f"):
            calls.put(root + name, b"1")
        with post(member.url, "auth/authenticate", {"name": "alice", "password": "pw"}) as response:
            token = json.load(response)["token"]
        try:
            far.start()
            with open(root + "/app/open") as shown, open(root + "/secret/closed") as hidden, \
                    open(root + "/secret/moved") as moved:
                for f in (hidden, moved, shown):
                    fcntl.flock(f, fcntl.LOCK_EX)
                os.rename(root + "/secret/moved", root + "/app/moved")
                with open(far.root + "/moved") as f:  # this reveals the record with the old name
                    expect_equal(calls.errno_of(fcntl.flock, f, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN")
                found = events(token, 3)
            first, rest = found[0], [event for event in found if b"name /app/" not in event["value"]]
            expect(first["value"].endswith(b"/app/open") and first["author"].startswith("member=n1"), first)
            expect(any(b"has flock" in event["value"] for event in rest), found)
            expect(all(b"secret" not in event["value"] and event["author"] == "" for event in rest), rest)

            begin = calls.revision(root) + 1
            for old, new in (("/secret/closed", "/app/a"), ("/app/a", "/app/b"), ("/app/b", "/secret/b"),
                             ("/secret/d", "/app/d")):
                os.rename(root + old, root + new)
            expect_equal(calls.read(far.root + "/d/f"), b"1", "a file of the moved directory")
            expect_equal([(line["key"], line.get("moved_from") or line.get("moved_to"))
                          for line in log_of(far.root, begin, 6)],
                         [("/app/a", None), ("/app/b", "/app/a"), ("/app/a", "/app/b"), ("/app/b", None),
                          ("/app/d/", None), ("/app/d/f", None)])
            far.stop()
        finally:
            far.close()


@test(limit=120, needs=("bash",))
def a_delayed_rename_of_plain_keys_names_its_program(base):
    member, root = with_mount(base, "keys=plain")
    with cluster.running([member]):
        calls.put(root + "/f", b"1")
        begin = calls.revision(root) + 1
        shell("mv f f~", root)
        expect_equal([(line["key"], line["author"]) for line in log_of(root, begin, 2)],
                     [(key, "member=n1 " + local("mv")) for key in ("/f~", "/f")])


@test(limit=120, needs=("bash",))
def a_remote_mount_reports_its_callers(base):
    with cluster.running(cluster.members_of(base, 1)) as (member,):
        mount = remote.Remote(base, member.url)
        try:
            mount.start()
            check_changes(mount.root, "member=n1 address=127.0.0.1 reported: ")
            mount.stop()
        finally:
            mount.close()


@test(limit=60)
def a_client_reports_nothing_that_the_server_sets(base):
    with cluster.running(cluster.members_of(base, 1)) as (member,):
        link = h2.Connection(int(member.url.rsplit(":", 1)[1])).greet()
        for number, (report, shown) in enumerate((
                (b"\5\3web".hex(), " reported: host=web"), (b"\2\4root\5\3web".hex(), ""), (b"\4\1a".hex(), ""),
                ((b"\5\x41" + b"h" * 65).hex(), ""), ("05", ""), ("0501zz", ""), ("050161" * 500, ""))):
            stream, key = 1 + 2 * number, "/k%d" % number
            fields = h2.fields("/etcdserverpb.KV/Put", more=[("keelfs-author", report)])
            link.send(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, fields) +
                      h2.frame(h2.DATA, h2.END_STREAM, stream, h2.message(h2.bytes_field(1, key.encode()))))
            link.answer(stream)
            expect_equal(author_of(member, key), "member=n1 address=127.0.0.1" + shown, "after " + report[:40])
        link.close()


@test(limit=120, needs=("bash",))
def only_those_who_may_read_a_file_see_its_authors(base):
    rig.need_root("becoming another user")
    os.chmod(base, 0o755)
    member, root = with_mount(base, "allow_other")

    def as_nobody():
        os.setgroups([])
        os.setresgid(NOBODY, NOBODY, NOBODY)
        os.setresuid(NOBODY, NOBODY, NOBODY)
        calls.put(root + "/tmp/own", b"1")
        expect(calls.attribute(root + "/tmp/own", "author").startswith("member=n1 " + local(None, NOBODY)), "own")
        for path in ("/closed", "/.keelfs/at/%d/closed" % calls.revision(root)):
            expect_equal(calls.errno_of(calls.attribute, root + path, "author"), "EACCES", path)
        for name, shown in (("public", True), ("private", False)):
            with open("%s/.keelfs/log@1/%s" % (root, name), "rb") as log:
                lines = [json.loads(log.readline()) for _ in range(2)]
            expect_equal([(line["type"], "author" in line) for line in lines], [("PUT", shown), ("DELETE", shown)])
    with cluster.running([member]):
        shell("mkdir -m 777 tmp; umask 022; echo 1 >public; umask 077; echo 1 >private; echo 1 >closed\n"
              "rm public private; echo 2 >private; chmod 644 private", root)
        expect_equal(calls.join(calls.in_child(as_nobody)), 0, "another user's failures (see stderr)")


@test(limit=60, needs=("bash",))
def the_log_starts_at_a_time_and_quotes_odd_keys(base):
    with cluster.running(cluster.members_of(base, 1)) as (member,):
        shell("keelfs put /old 1; keelfs put $'/new\\n9 deleted /x' 2", base, member)
        everything = {"key": encoded("/"), "range_end": encoded("0")}
        with post(member.url, "kv/range", {**everything, "extended": True}) as response:
            new_ns = json.load(response)["extras"][0]["mtime_ns"]
        create = {**everything, "start_revision": 1, "since_ns": new_ns}
        with post(member.url, "watch", {"create_request": create}) as response:
            response.readline()
            expect_equal(json.loads(response.readline())["result"]["events"][0]["kv"]["mod_revision"], "3")
        expect_equal(shell("sleep 0.01; keelfs log --prefix / --since 1ms", base, member), "")
        lines = shell("keelfs log --authors --prefix / --since 1h", base, member).splitlines()
        expect_equal([line.split(" version")[0] for line in lines],
                     ['3 created "/new\\n9 deleted /x"', "2 created /old"])
        expect_equal(json.loads(shell("keelfs log --authors /old -w json", base, member))["author"],
                     REPORTED + local("keelfs"))


def logged_in(uid, script):
    """Returns a script that runs as after `sudo` in that user's login session."""
    if subprocess.run(["sh", "-c", "echo 1 >/proc/self/loginuid"], stderr=subprocess.DEVNULL).returncode != 0:
        raise tap.Skip("cannot set /proc/self/loginuid")
    return "(echo %d >/proc/self/loginuid; %s)" % (uid, script)


def authors_by_log(binary, member, key):
    done = subprocess.run([binary, "--endpoints", member.url, "--command-timeout=60s", "log", "--authors", key],
                          capture_output=True, text=True, check=True)
    return [line.partition(" by ")[2] for line in reversed(done.stdout.splitlines())]


@test(limit=120, needs=("bash",))
def the_person_who_logged_in_is_named(base):
    rig.need_root("acting for another login")
    unnamed = next(uid for uid in range(40000, 50000) if uid not in {user.pw_uid for user in pwd.getpwall()})
    member, root = with_mount(base)
    with cluster.running([member]):
        far = remote.Remote(base, member.url, name="far")
        try:
            far.start()
            wanted = []
            for uid, person in ((NOBODY, " person=nobody"), (unnamed, " person=%d" % unnamed), (os.getuid(), "")):
                shell(logged_in(uid, "echo 1 >m/f; echo 2 >far/f; keelfs put /f 3; keelfs revert /f --to 2"), base, member)
                wanted += [author + person for author in (
                    "member=n1 " + local("bash"), REPORTED + local("bash"), *[REPORTED + local("keelfs")] * 2)]
            expect_equal(authors_by_log(rig.keelfs(), member, "/f"), wanted)
            expect_equal([line["author"] for line in log_of(far.root, 2, len(wanted))], wanted, "at the remote mount")
            far.stop()
        finally:
            far.close()


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
