#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real growth" tier=soak seconds=1800 alone release=none
"""No cost grows faster than its job: each job runs at its usual size and at ten times that (README.md)."""

import base64
import fcntl
import json
import multiprocessing
import os
import pathlib
import select
import threading
import time

from harness import deployed, inotify, joined, rig, tap
from harness.tap import expect_equal
from harness.meter import CONSTANT, encoded, job, prefix_range, run


def lines(text):
    return len(text.splitlines())


# --- many keys ---

@job(20000)
def reading_many_keys(m, n):
    member = m.member()
    member.fill("/files/%07d", n)
    with m.step("get --prefix"):
        expect_equal(lines(member.run("get", "--prefix", "/files/", "--print-value-only")), 2 * n)
    with m.step("get --limit", CONSTANT):
        for _ in range(10):
            member.run("get", "--prefix", "/files/", "--limit", 5)
    with m.step("pages with counts, as etcd's clients read them"):
        request, left = dict(prefix_range("/files/"), limit=500, keys_only=True), n
        while left > 0:
            page = member.call("kv/range", **request)
            expect_equal(int(page["count"]), left)
            left -= len(page["kvs"])
            request.update(key=encoded(base64.b64decode(page["kvs"][-1]["key"]).decode() + "\0"),
                           revision=request.get("revision", page["header"]["revision"]))
    with m.step("the web page's listing"):
        request, seen = dict(prefix_range("/files/"), limit=500, scan=True), 0
        while request["key"]:
            page = member.call("kv/range", **request)
            seen += len(page.get("kvs", ()))
            request["key"] = page.get("next_key")
        expect_equal(seen, n)
    with m.step("snapshot save"):
        member.run("snapshot", "save", m.base + "/snapshot")
    with m.step("the start of a remote mount"):
        m.remote(member)


@job(2000)
def history_of_many_keys(m, n):
    member = m.member()
    first = member.fill("/files/%07d", n, batch=500)
    member.fill("/files/%07d", n, "y\n", batch=500)
    with m.step("log -n 5", CONSTANT):
        expect_equal(lines(member.run("log", "--prefix", "/files/", "-n", 5)), 5)
    member.fill("/other/%07d", 3000, batch=10)
    with m.step("log -n 5, after other changes", CONSTANT):
        expect_equal(lines(member.run("log", "--prefix", "/files/", "-n", 5)), 5)
    with m.step("log"):
        expect_equal(lines(member.run("log", "--prefix", "/files/")), 2 * n)
    with m.step("diff"):
        expect_equal(member.run("diff", first, "/files/").count("\n+y\n"), n)
    with m.step("ls of an old revision"):
        expect_equal(len(os.listdir("%s/.keelfs/at/%d/files" % (member.root, first))), n)
    with m.step("revert"):
        member.run("revert", "--prefix", "/files/", "--to", first, "--non-atomic")
    with m.step("del --prefix"):
        last = member.call("kv/deleterange", **prefix_range("/files/"))["header"]["revision"]
    with m.step("compaction"):
        member.run("compaction", last, "--physical")


@job(2000)
def mirroring_many_keys(m, n):
    source, destination = m.member(), m.member()
    source.fill("/files/%07d", n)
    with m.step("make-mirror"):
        mirror = m.spawn(source.command_line("make-mirror", "--prefix", "/files/", destination.endpoint))
        tap.wait_until(lambda: destination.call("kv/range", key=encoded("/files/%07d" % (n - 1))).get("kvs"),
                       300, "the copy of the last key")
        mirror.kill()
        mirror.wait()


# --- large directories ---

def use_directories(m, member, root, n):
    member.fill("/flat/%06d", n)
    member.fill("/tree/%06d/file", n // 2)
    for name, count in (("flat", n), ("tree", n // 2)):
        path = root + "/" + name
        with m.step("ls -l of " + name):
            expect_equal(lines(run("ls", "-l", path)), count + 1)
        with m.step("du of " + name):
            run("du", "-s", path)
        with m.step("grep -r of " + name):
            expect_equal(lines(run("grep", "-r", "x", path)), count)
        with m.step("mv of " + name):
            run("mv", path, path + "-moved")
        with m.step("rm -r of " + name):
            run("rm", "-r", path + "-moved")
    os.mkdir(root + "/new")
    with m.step("creating files"):
        for i in range(n):
            pathlib.Path(root, "new", str(i)).write_text("x\n")


@job(400)
def large_directories(m, n):
    member = m.member()
    use_directories(m, member, member.root, n)


@job(400)
def large_directories_on_a_remote_mount(m, n):
    member = m.member()
    use_directories(m, member, m.remote(member).root, n)


@job(10000)
def one_name_in_a_large_directory(m, n):
    member = m.member()
    member.fill("/flat/%06d", n)
    for name, root in (("member", member.root), ("remote mount", m.remote(member).root)):
        with m.step("listing on a " + name):
            expect_equal(len(os.listdir(root + "/flat")), n)
        with m.step("100 files on a " + name, CONSTANT):
            for i in range(100):
                path = pathlib.Path(root, "flat", "new")
                path.write_text("x\n")
                path.parent.stat()
                path.rename(path.with_name("renamed")).unlink()


# --- one file ---

@job(300)
def many_appends(m, n):
    member = m.member()
    for name, root in (("member", member.root), ("remote mount", m.remote(member).root)):
        with m.step("appending on a " + name):
            for _ in range(n):
                with open(root + "/" + name, "a") as file:
                    file.write("x" * 199 + "\n")
    with m.step("log"):
        tap.expect(lines(member.run("log", "/member")) >= n, "the log lacks changes")


# --- watches ---

@job(500)
def watched_directories(m, n):
    member = m.member()
    member.fill("/services/%d/address", n)
    watcher = inotify.Watcher()
    m.callback(os.close, watcher.fd)
    with m.step("watching"):
        for i in range(n):
            watcher.add("%s/services/%d" % (member.root, i), mask=inotify.MASKS["DELETE"])
    with m.step("emptying them, and the next 8 seconds"):
        for i in range(n):
            member.call("kv/deleterange", key=encoded("/services/%d/address" % i))
        time.sleep(8)
    with m.step("listing them"):
        expect_equal(len(os.listdir(member.root + "/services")), n)


@job(300)
def many_watches(m, n):
    member = m.member()
    with m.step("creating watches"):
        streams = [member.stream("watch", create_request=prefix_range("/w/%d/" % i)) for i in range(n)]
        responses = [m.enter_context(stream.getresponse()) for stream in streams]
        for response in responses:
            response.readline()
    with m.step("one event for each"):
        for i, response in enumerate(responses):
            member.call("kv/put", key=encoded("/w/%d/key" % i))
            expect_equal(len(json.loads(response.readline())["result"]["events"]), 1)
    with m.step("ending them"):
        for stream, response in zip(streams, responses):
            response.close()
            stream.close()
        m.settle()


# --- open files and locks ---

def open_files(m, member, root, n):
    """The files are closed by an exit. A close(2) after a write reads all descriptors of its process (LIMITS.md)."""
    def use_all(suffix, flags):
        for fd in [os.open("%s/files/%d%s" % (root, i, suffix), flags) for i in range(n)]:
            expect_equal(os.write(fd, b"y\n") if flags & os.O_WRONLY else len(os.read(fd, 2)), 2)

    member.fill("/files/%d", n)
    for name, suffix, flags in (("reading", "", os.O_RDONLY), ("appending", "", os.O_WRONLY | os.O_APPEND),
                                ("creating", ".new", os.O_WRONLY | os.O_CREAT)):
        with m.step(name):
            process = multiprocessing.get_context("fork").Process(target=use_all, args=(suffix, flags))
            process.start()
            process.join()
            expect_equal(process.exitcode, 0)
            m.settle()


def lock_files(m, member, root, n):
    member.fill("/files/%d", n)
    fds = []
    with m.step("locking"):
        for i in range(n):
            fds.append(os.open("%s/files/%d" % (root, i), os.O_RDWR))
            fcntl.flock(fds[-1], fcntl.LOCK_EX)
    with m.step("holding them for 4 seconds"):
        time.sleep(4)
    with m.step("100 writes under them", CONSTANT):
        run("sh", "-c", 'for i in $(seq 100); do echo $i >"$0"; done', root + "/other")
    with m.step("unlocking"):
        for fd in fds:
            os.close(fd)
        m.settle()


@job(400)
def many_open_files(m, n):
    member = m.member()
    open_files(m, member, member.root, n)


@job(400)
def many_open_files_on_a_remote_mount(m, n):
    member = m.member()
    open_files(m, member, m.remote(member).root, n)


@job(200)
def many_file_locks(m, n):
    member = m.member()
    lock_files(m, member, member.root, n)


@job(200)
def many_file_locks_on_a_remote_mount(m, n):
    member = m.member()
    lock_files(m, member, m.remote(member).root, n)


@job(400)
def writes_beside_unrelated_locks(m, n):
    def hold():
        for i in range(n):
            fcntl.flock(os.open("%s/files/%d" % (member.root, i), os.O_RDWR), fcntl.LOCK_EX)
        locked.set()
        time.sleep(600)

    member, context = m.member(), multiprocessing.get_context("fork")
    member.fill("/files/%d", n)
    locked, holder = context.Event(), context.Process(target=hold)
    holder.start()
    m.callback(holder.join)
    m.callback(holder.kill)
    tap.expect(locked.wait(300), "the files were not locked")
    for name, root in (("the same mount", member.root), ("another mount", m.remote(member).root)):
        with m.step("100 writes, renames and deletes on " + name, CONSTANT):
            for _ in range(100):
                path = pathlib.Path(root, "new")
                path.write_text("x\n")
                path.rename(path.with_name("renamed")).unlink()
        with m.step("an old and 30 new processes writing in turn on " + name, CONSTANT):
            for _ in range(30):
                run("sh", "-c", 'echo x >"$0"', root + "/other")
                pathlib.Path(root, "other").write_text("y\n")
    with m.step("300 puts", CONSTANT):
        member.fill("/key%d", 300, batch=1)


@job(40)
def many_waiters_for_a_file_lock(m, n):
    def wait(fd):
        fcntl.flock(fd, fcntl.LOCK_EX)
        os.close(fd)

    member = m.member()
    path = member.root + "/lock"
    holder = os.open(path, os.O_RDWR | os.O_CREAT)
    fcntl.flock(holder, fcntl.LOCK_EX)
    threads = [threading.Thread(target=wait, args=(os.open(path, os.O_RDWR),)) for _ in range(n)]
    with m.step("queueing"):
        for thread in threads:
            thread.start()
        m.settle()
    with m.step("passing the lock on"):
        os.close(holder)
        for thread in threads:
            thread.join()


@job(50)
def many_waiters_for_a_lock(m, n):
    member = m.member()
    with m.step("queueing"):
        streams = [member.stream("lock/lock", name=encoded("/lock"), lease=member.call("lease/grant", TTL=3600)["ID"])
                   for _ in range(n)]
        tap.wait_until(lambda: member.count("/lock/") == n, 300, "all waiters' keys", pause=0.5)
    waiting, poll = {stream.sock.fileno(): stream for stream in streams}, select.epoll()
    m.callback(poll.close)
    for fd in waiting:
        poll.register(fd, select.EPOLLIN)
    with m.step("passing the lock on"):
        while waiting:
            (fd, _), = poll.poll()
            stream = waiting.pop(fd)
            member.call("lock/unlock", key=json.load(stream.getresponse())["key"])
            stream.close()


@job(2000)
def handovers_in_a_long_queue(m, n):
    """The first 100 contenders use the service. The others are keys, as those of client-side mutexes are."""
    member = m.member()
    for method in ("lock/lock", "election/campaign"):
        name, streams = encoded(method), []
        for _ in range(100):
            streams.append(member.stream(method, name=name, lease=member.call("lease/grant", TTL=3600)["ID"]))
            tap.wait_until(lambda: member.count(method + "/") == len(streams), 300, "the waiter's key")
        member.fill(method + "/waiter%d", n)
        observer = m.enter_context(member.stream("election/observe", name=name).getresponse())
        with m.step("100 observed handovers of " + method, CONSTANT):
            for stream in streams:
                won = json.load(stream.getresponse())
                key = won.get("leader", won)["key"]
                expect_equal(json.loads(observer.readline())["result"]["kv"]["key"], key)
                expect_equal(member.call("election/leader", name=name)["kv"]["key"], key)
                member.call("lock/unlock", key=key)
                stream.close()


# --- leases and registrations ---

@job(2000)
def many_keys_on_a_lease(m, n):
    member = m.member()
    lease = member.call("lease/grant", TTL=3600)["ID"]
    puts = [{"request_put": {"key": encoded("/app/%d" % i), "lease": lease}} for i in range(n)]
    for at in range(0, n, 1000):
        member.call("kv/txn", success=puts[at:at + 1000])
    for name in ("root", "app"):
        member.call("auth/role/add", name=name)
        member.call("auth/user/add", name=name, password="secret")
        member.call("auth/user/grant", user=name, role=name)
    member.call("auth/role/grant", name="app", perm=dict(prefix_range("/app/"), permType="READWRITE"))
    member.call("auth/enable")
    member.headers["Authorization"] = member.call("auth/authenticate", name="app", password="secret")["token"]
    for method, request in (("kv/put", puts[0]["request_put"]), ("kv/txn", {"success": puts[:5]}),
                            ("lease/keepalive", {"ID": lease}), ("lease/leases", {})):
        with m.step("100 calls of %s by a user" % method, CONSTANT):
            for _ in range(100):
                member.call(method, **request)


@job(1000)
def many_leases(m, n):
    member = m.member()
    with m.step("granting"):
        leases = [member.call("lease/grant", TTL=3600)["ID"] for _ in range(n)]
    with m.step("attaching keys"):
        for lease in leases:
            member.call("kv/put", key=encoded("/leased/" + lease), lease=lease)
    with m.step("listing"):
        expect_equal(len(member.call("lease/leases")["leases"]), n)
    with m.step("revoking"):
        for lease in leases:
            member.call("lease/revoke", ID=lease)


@job(300)
def many_expiring_leases(m, n):
    member = m.member()
    with m.step("granting and expiring"):
        for i in range(n):
            member.call("kv/put", key=encoded("/leased/%d" % i), lease=member.call("lease/grant", TTL=5)["ID"])
        tap.wait_until(lambda: member.count("/leased/") == 0, 300, "the expiry", pause=0.5)


@job(30)
def many_registrations(m, n):
    member = m.member()
    rendered = pathlib.Path(m.base, "rendered")
    m.spawn(member.command_line("render", "/web/", "--to", rendered, "--each", "server {name} {value}"))
    with m.step("registering"):
        for i in range(n):
            m.spawn(member.command_line("register", "/web/%d" % i, "address"))
        tap.wait_until(lambda: rendered.exists() and lines(rendered.read_text()) == n, 300, "all registrations")
    with m.step("staying registered for 10 seconds"):
        time.sleep(10)


# --- users, machines and deployments ---

@job(100)
def many_users_and_roles(m, n):
    def add(name):
        member.call("auth/role/add", name=name)
        member.call("auth/role/grant", name=name, perm=dict(prefix_range("/%s/" % name), permType="READWRITE"))
        member.call("auth/user/add", name=name, password="secret")
        member.call("auth/user/grant", user=name, role=name)

    member = m.member()
    with m.step("adding users with roles"):
        for i in range(n):
            add("user%d" % i)
    with m.step("100 puts", CONSTANT):
        member.fill("/key%d", 100, batch=1)


@job(40)
def many_machines(m, n):
    def join(name):
        machine = joined.Installation(m.base, name)
        machine.set_up("join", member.address, member.token("--mount-only"), "--mount-only", "--no-start")

    member = joined.Installation(m.base, "n1")
    member.init()
    m.callback(member.stop)
    m.daemons.append(lambda: member.process.pid)
    for i in range(n):
        join("machine%d" % i)
    with m.step("20 more joins", CONSTANT):
        for i in range(20):
            join("last%d" % i)
    with m.step("status"):
        member.attempt("status")
    with m.step("machine list"):
        expect_equal(member.run("machine", "list").count(" mount, "), n + 20)
    with m.step("10 removals", CONSTANT):
        for i in range(10):
            member.run("machine", "remove", "last%d" % i)


@job(300)
def deploying_many_files(m, n):
    site = m.enter_context(deployed.Deployment(m.base))
    agent, = site.start("web")
    m.daemons += [lambda: site.members[0].pid, lambda: agent.process.pid]
    for version in ("first", "second"):
        source = site.source(version, *map(str, range(n)))
        with m.step("the %s release" % version):
            site.launch(source).ends(0)


@job(6)
def deploying_to_many_machines(m, n):
    site = m.enter_context(deployed.Deployment(m.base))
    agents = site.start(*("web%d" % i for i in range(n)), commands=())
    m.daemons += [lambda: site.members[0].pid, *(lambda agent=agent: agent.process.pid for agent in agents)]
    with m.step("deploy"):
        site.deploy("first")
    with m.step("deploy --status"):
        site.launch("--status").ends(0)


if __name__ == "__main__":
    os.environ["KEELFS_LOOP_SPIN"] = "0"  # spinning would count as work
    tap.main(__doc__, lambda _: rig.NoNode())
