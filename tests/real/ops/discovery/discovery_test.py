#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real discovery" tier=ci seconds=900
"""`keelfs register`, `keelfs render` and `keelfs lock --fence`, against keelfs and stock etcd."""

import contextlib
import json
import os
import random
import shutil
import signal
import sys
import threading
import time
import urllib.request

from harness import cluster, rig, tap
from harness.calls import put, read, read_or_none
from harness.discovery import LINE, Commands, is_alive, pid_in, site_of
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test


def on_each_store(base):
    for kind in ("keelfs", "etcd"):
        with site_of(base, kind) as site:
            yield site


# --- register ---

@test(limit=120, needs=("etcd",))
def the_key_follows_the_health_check(base):
    for site in on_each_store(base):
        state = site.base + "/state"
        put(state, b"exit 1")
        process = site.start("register", "/web/a", "1:80", "--ttl=9s", "--health", ". " + state)
        process.says("the health check failed")
        site.holds("/web/a", "")
        put(state, b"exit 0")
        site.holds("/web/a", "1:80")
        site.run("del", "/web/a")
        site.holds("/web/a", "1:80")
        lease = json.loads(site.run("get", "/web/a", "-w=json").stdout)["kvs"][0]["lease"]
        site.run("lease", "revoke", "%x" % lease)
        site.holds("/web/a", "1:80")
        put(state, b"sleep 100")
        site.holds("/web/a", "")
        process.terminate()
        expect_equal(process.wait(), 0)


@test(limit=60)
def the_key_goes_before_the_service_gets_sigterm(base):
    with site_of(base) as site:
        script = 'trap \'"$0" --endpoints "$1" get /web/a >"$2"; exit 7\' TERM; : >"$2.up"; while sleep 0.1; do :; done'
        seen = site.base + "/seen"
        process = site.start("register", "/web/a", "1:80", "--ttl=1h", "--drain=0s", "--health=true", "--",
                             "sh", "-c", script, rig.keelfs(), site.endpoints, seen)
        site.holds("/web/a", "1:80")
        tap.wait_until(lambda: os.path.exists(seen + ".up"), 40, "the service")
        process.terminate()
        expect_equal([process.wait(), read(seen)], [7, b""])
        site.run("register", "/web/a", "1:80", "--ttl=1h", "--", "sh", "-c", "sleep 0.3; exit 3", status=3)
        expect_equal(site.run("get", "/web/a").stdout, "")


@test(limit=60)
def the_later_registration_of_a_key_wins(base):
    with site_of(base) as site:
        first = site.start("register", "/web/a", "first", "--ttl=1h")
        site.holds("/web/a", "first")
        second = site.start("register", "/web/a", "second", "--ttl=1h")
        first.says("another process has registered")
        site.holds("/web/a", "second")
        second.terminate()
        site.holds("/web/a", "first")


@test(limit=120, needs=("etcd",))
def both_commands_continue_on_a_cluster_that_has_lost_its_history(base):
    for site in on_each_store(base):
        for i in range(5):
            site.run("put", "/web/old", str(i))
        site.start("register", "/web/a", "1:80", "--ttl=6s")
        site.render("--each", LINE)
        site.lists("server a 1:80", "server old 4")
        site.server.kill()
        site.lists("server a 1:80", "server old 4")
        shutil.rmtree(site.server.data)
        site.server.start()
        site.lists("server a 1:80")
        site.run("put", "/web/b", "2:80")
        site.lists("server a 1:80", "server b 2:80")


# --- render ---

@test(limit=60)
def a_key_cannot_add_a_line_or_a_directive(base):
    bad = {"line": "1:80\nlisten x", "word": "1:80 backup", "nginx": "1;deny", "comment": "#", "empty": "",
           "a b": "1:80", "a\nb": "1:80", "field": "{name}", "cr": "1\r2"}
    with site_of(base) as site:
        for name, value in {**bad, "ok": "[::1]:80\n", "crlf": "b\r\n", ".ok.swp": "x", "ok~": "x", "d/": ""}.items():
            site.run("put", "/web/" + name, value)
        site.run("put", "/web2/other", "1:80")
        said = site.run("render", "/web", "--to", site.file, "--each", LINE + " {}", "--once").stderr
        site.lists("server crlf b {}", "server ok [::1]:80 {}")
        expect_equal([said.count("Warning: skipped"), said.count("\n")], [len(bad), len(bad) + 1], said)
        site.run("render", "/web/", "--to", site.file, "--command=cat", "--once")
        got = json.loads(read(site.file))
        expect_equal({e["name"]: e["value"] for e in got}, {**bad, "ok": "[::1]:80", "crlf": "b"})
        expect_equal([e["key"] for e in got], sorted("/web/" + e["name"] for e in got))


@test(limit=120)
def the_last_good_file_stays(base):
    rig.need_root("to drop the right to mount")
    for wrap in ((), ("setpriv", "--bounding-set=-sys_admin")):
        with site_of(base) as site:
            folder = rig.directory(site.base)
            site.file = folder + "/list"

            def render(*words, status):
                site.run("render", "/web/", "--to", site.file, "--once", "--check", "! grep bad " + site.file,
                         "--reload", "echo >>" + site.reloads, *(words or ("--each", LINE)), wrap=wrap, status=status)
            site.run("put", "/web/a", "bad")
            render(status=1)
            expect_equal(os.listdir(folder), [])
            site.run("put", "/web/a", "good")
            render(status=0)
            os.chown(site.file, 12, 34)
            os.chmod(site.file, 0o640)
            render(status=0)
            render("--each", LINE, "--min=2", status=1)
            render("--command", "echo half; exit 1", status=1)
            render("--command", "sleep 100", "--timeout=100ms", status=1)
            site.run("put", "/web/a", "bad")
            render(status=1)
            site.run("del", "/web/a")
            render(status=1)
            expect_equal([read(site.file), read(site.reloads), os.listdir(folder)], [b"server a good\n", b"\n", ["list"]])
            site.run("put", "/web/b", "new")
            render(status=0)
            s = os.stat(site.file)
            expect_equal([read(site.file), s.st_uid, s.st_gid, s.st_mode & 0o777], [b"server b new\n", 12, 34, 0o640])


@test(limit=60)
def the_next_run_finishes_an_interrupted_update(base):
    rig.need_root("to drop the right to mount")
    with site_of(base) as site:
        words = ["render", "/web/", "--to", site.file, "--each", LINE, "--once"]
        site.run("put", "/web/a", "good")
        site.run(*words, "--reload=false", status=1)
        for _ in range(2):
            site.run(*words, "--reload", "echo >>" + site.reloads)
        expect_equal(read(site.reloads), b"\n", "the reloads")
        site.run("put", "/web/a", "bad")
        site.run(*words, "--check", "kill -9 $(cut -d' ' -f4 /proc/$PPID/stat)", status=-signal.SIGKILL,
                 wrap=("setpriv", "--bounding-set=-sys_admin"))
        site.run(*words, "--min=2", status=1)
        site.lists("server a good")


@test(limit=60, needs=("etcd",))
def changes_during_a_reload_cause_one_more(base):
    for site in on_each_store(base):
        site.run("put", "/web/a", "0")
        script = "echo >>{0}; until [ -e {0}.go ]; do sleep 0.05; done".format(site.reloads)
        process = site.start("render", "/web/", "--to", site.file, "--each", LINE, "--reload", script)
        site.lists("server a 0")
        for i in range(1, 6):
            site.run("put", "/web/a", str(i))
        put(site.reloads + ".go", b"")
        site.lists("server a 5")
        process.terminate()
        expect_equal([process.wait(), read(site.reloads)], [0, b"\n\n"])


# --- lock --fence ---

def start_leader(site, *words):
    """Returns the lock command, and the IDs of its command and of a daemon that ignores SIGTERM."""
    script = 'setsid -f sh -c \'trap "" TERM; echo $$ >"$0"; exec sleep 99\' "$0.daemon"; echo $$ >"$0"; exec sleep 99'
    path = "%s/%d.pid" % (site.base, len(site.started))
    process = site.start("lock", "--fence", *words, "/leader", "--", "sh", "-c", script, path)
    return process, [pid_in(path), pid_in(path + ".daemon")]


@test(limit=120, needs=("etcd",))
def a_fenced_command_ends_before_its_lease(base):
    for site in on_each_store(base):
        process, pids = start_leader(site, "--ttl=8")
        process.send_signal(signal.SIGSTOP)
        alive = " || ".join("kill -0 %d" % pid for pid in pids)
        site.run("lock", "/leader", "--", "sh", "-c", alive, status=1)
        process.send_signal(signal.SIGCONT)
        expect_equal(process.wait(), 1)


@test(limit=60)
def descendants_end_with_a_killed_lock(base):
    with site_of(base) as site:
        site.run("lock", "--fence", "/leader", "--", "sh", "-c", "exit 3", status=3)
        process, pids = start_leader(site, "--ttl=1h")
        process.terminate()
        expect_equal([process.wait(), *map(is_alive, pids)], [128 + signal.SIGTERM, False, False])
        process, pids = start_leader(site, "--ttl=1h")
        process.kill()
        tap.wait_until(lambda: not any(map(is_alive, pids)), 40, "the end of the descendants")


@test(limit=60)
def a_revoked_lock_ends_its_command_and_the_next_candidate_runs(base):
    with site_of(base) as site:
        process, pids = start_leader(site, "--ttl=20")
        heir = site.start("lock", "--fence", "/leader", "--", "sh", "-c", "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV; exit 4")

        def queue():
            return json.loads(site.run("get", "--prefix", "/leader/", "--sort-by=CREATE", "-w=json").stdout)["kvs"]
        tap.wait_until(lambda: len(queue()) == 2, 40, "the second candidate")
        first, second = queue()
        site.run("lease", "revoke", "%x" % first["lease"])
        heir.says("/leader/%x %d\n" % (second["lease"], second["create_revision"]))
        expect_equal([heir.wait(), process.wait(), *map(is_alive, pids)], [4, 1, False, False])


# --- the soak ---

@contextlib.contextmanager
def three(base):
    members = cluster.members_of(base, 3)
    with cluster.running(members), contextlib.closing(Commands(base, ",".join(m.url for m in members))) as site:
        site.members = members
        yield site


@contextlib.contextmanager
def stopped(*pids):
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@test(limit=120, soak="waits for a TTL")
def a_hung_member_does_not_end_the_leader(base):
    with three(base) as site:
        process, _ = start_leader(site)
        for member in site.members:
            with stopped(member.pid):
                time.sleep(12)
                site.run("lock", "--fence", "/other", "true")
            expect_equal(process.poll(), None)
            time.sleep(3)


@test(limit=1200, soak="takes minutes")
def faults_never_overlap_two_fenced_commands(base):
    chance = random.Random(int(os.environ.get("SEED", "1")))
    # A local lock that the descendants inherit is the judge.
    script = 'exec 9>"$0"; flock -n 9 || echo >>"$0.overlaps"; echo $PPID >>"$0.runs"; trap "" TERM; sleep 999 & wait'
    with three(base) as site:
        candidates = [None] * 3
        for _ in range(100):
            for i, process in enumerate(candidates):
                if process is None or process.poll() is not None:
                    candidates[i] = site.start("lock", "--fence", "--ttl=2", "/l", "--", "sh", "-c", script, base + "/l",
                                               endpoints=site.members[i].url)
            time.sleep(chance.uniform(0.2, 0.8))
            victim, members = chance.choice(candidates), [m.pid for m in site.members]
            fault = chance.choice(["kill", [victim.pid], chance.sample(members, 1), chance.sample(members, 2)])
            if fault == "kill":
                victim.kill()
            else:
                with stopped(*fault):
                    time.sleep(chance.uniform(0.5, 4))
        runs = read(base + "/l.runs").count(b"\n")
        tap.note("%d leaders" % runs)
        expect(runs > 10 and not os.path.exists(base + "/l.overlaps"), "two commands overlapped, or too few ran")


@test(limit=300, needs=("haproxy",), soak="takes a minute")
def haproxy_follows_its_backends(base):
    port, *ports = free_ports(6)
    put(base + "/main.cfg", b"defaults\n mode http\n timeout connect 1s\n timeout client 9s\n timeout server 2s\n"
        b" retries 0\nlisten web\n bind 127.0.0.1:%d\n" % port)
    with three(base) as site:
        backends = [site.start("register", "/web/%d" % p, "127.0.0.1:%d" % p, "--ttl=6s", "--health",
                               "curl -fs http://127.0.0.1:%d/main.cfg" % p, "--", sys.executable, "-m", "http.server",
                               "-b", "127.0.0.1", "-d", base, str(p)) for p in ports]
        lines = {p: " server %d 127.0.0.1:%d" % (p, p) for p in sorted(ports, key=str)}
        reload = "cat main.cfg list >all.cfg; haproxy -D -f all.cfg -p pid -sf $(cat pid 2>/dev/null); "
        reload += "echo >>reloads; cp all.cfg loaded"
        site.start("render", "/web/", "--to", site.file, "--each", " " + LINE, "--reload", "cd %s; %s" % (base, reload))

        def await_backends(without=None):
            site.lists(*(line for p, line in lines.items() if p != without))
            wanted = read(base + "/main.cfg") + read(site.file)
            tap.wait_until(lambda: read_or_none(base + "/loaded") == wanted, 40, "the reload of haproxy")
        await_backends()
        results, done = [], threading.Event()

        def load():
            while not done.wait(0.01):
                try:
                    results.append(urllib.request.urlopen("http://127.0.0.1:%d/main.cfg" % port).status)
                except OSError as error:
                    results.append(error)
        try:
            thread = threading.Thread(target=load)
            thread.start()
            backends[0].terminate()
            backends[0].wait()
            time.sleep(1)
            done.set()
            thread.join()
            tap.note("%d requests during a clean stop" % len(results))
            expect_equal(set(results), {200})
            del lines[ports[0]]
            supervisor = int(read("/proc/{0}/task/{0}/children".format(backends[1].pid)).split()[0])
            with stopped(*map(int, read("/proc/{0}/task/{0}/children".format(supervisor)).split())):
                await_backends(without=ports[1])
            await_backends()
            before = read(site.reloads)
            with stopped(*(m.pid for m in site.members[1:])):
                time.sleep(30)
            time.sleep(15)
            site.lists(*lines.values())
            expect_equal(read(site.reloads), before, "the reloads during the outage")
        finally:
            done.set()
            os.kill(pid_in(base + "/pid"), signal.SIGTERM)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
