#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_live" tier=ci seconds=600
"""Each view of the web page follows the cluster or says that it is old, and agrees with the commands."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import select
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator

from harness import cluster, deployed, h2, remote, rig, tap, trial_examples
from harness.browser import Browser
from harness.change_examples import shell
from harness.joined import machines
from harness.page import (SLOW_BROWSER, PageHost, Rig, add_users, coded, key_page, log_in, mounted, put_many, rows, sign_in,
                          three_members)
from harness.ports import free_ports
from harness.shares import Share
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

HIDE = """Object.defineProperty(document, 'hidden', { value: arguments[0], configurable: true });
    document.dispatchEvent(new Event('visibilitychange', { bubbles: true }))"""


def start_all(members: list[PageHost]) -> None:
    cluster.start_together(members)


@contextlib.contextmanager
def proxy(port: int) -> Iterator[str]:
    """Serves the port below /keelfs/, and yields the page's address."""
    def copy(near: socket.socket) -> None:
        with near, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                (far if ready is near else near).sendall(data.replace(b"T /keelfs/", b"T /", 1))

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=copy, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield "http://127.0.0.1:%d/keelfs/ui/" % listener.getsockname()[1]


def as_root(s: PageHost, *words: str) -> None:
    remote.run("--endpoints", s.url, "--user=root:pw", *words, check=True)


def read_status(s: PageHost, token: str) -> int:
    return s.http("POST", "/v3/kv/range", json.dumps({"key": coded("/a")}), Authorization=token)[0]


def is_old(b: Browser) -> bool:
    return bool(rows(b, ".old"))


def recovers(b: Browser, *texts: str) -> None:
    b.sees(*texts, limit=40)
    tap.wait_until(lambda: not is_old(b), 30, "the end of the mark")


@test(limit=120)
def signing_out_revokes_one_token_on_all_members(b: Browser, s: PageHost) -> None:
    with three_members() as members:
        add_users(members[0])
        token, other = log_in(members[0], "app"), log_in(members[0], "app")
        with socket.create_connection(("127.0.0.1", members[2].port)) as watch:
            body = json.dumps({"create_request": {"key": coded("/a")}})
            watch.sendall(("POST /v3/watch HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: %s\r\nContent-Length: %d\r\n\r\n%s" % (
                token, len(body), body)).encode())
            lines = watch.makefile()
            expect(any("created" in line for line in lines), "the watch")
            expect_equal(members[1].http("POST", "/v3/page/sign-out", "{}", Authorization=token)[0], 200)
            expect(any("canceled" in line for line in lines), "the end of the watch")
        for member in members:
            expect_equal(read_status(member, other), 200, "the user's other token")
            expect_equal(read_status(member, token), 401, "the revoked token")


def listed_locks(s: PageHost, *flags: str) -> list[tuple[str, bool]]:
    listed = json.loads(remote.run("--endpoints", s.url, *flags, "locks", "-w", "json", check=True).stdout)["locks"]
    return [(claim["lease"], claim["state"] == "holds") for claim in listed]


@test(limit=60)
def nested_locks_are_listed_as_they_are_granted(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        for number, name in enumerate(("/j/db/vacuum", "/j/db", "/j/db-x", "/app", "/app/migrate", "/app"), 1):
            own.ask("lease/grant", TTL=600, ID=number)
            own.ask("kv/put", key=coded("%s/%d" % (name, number)), lease=number)
        wanted = [("4", True), ("6", False), ("5", True), ("2", False), ("3", True), ("1", True)]
        expect_equal(listed_locks(own), wanted, "the command")
        add_users(own, "/j/")
        for user, claims in (("root", wanted), ("app", wanted[3:])):
            view = json.loads(own.http("POST", "/v3/page/view", "{}", Authorization=log_in(own, user))[2])
            expect_equal([(claim["lease"], "holds" in claim) for claim in view["claims"]], claims, user)
            expect_equal(listed_locks(own, "--user=%s:pw" % user), claims, "the command of " + user)
        for body, token, status in (("{}", "", 400), ('{"service": "web"}', log_in(own, "app"), 403),
                                    ('{"service": "../x"}', log_in(own, "root"), 400)):
            expect_equal(own.http("POST", "/v3/page/view", body, Authorization=token)[0], status, body)


@test(limit=60)
def the_locks_name_nothing_that_the_user_may_not_read(b: Browser, s: PageHost) -> None:
    def names(**permission: str) -> list[tuple[str, bool]]:
        body = json.dumps({"name": "app", "perm": {"permType": "READ", **permission}})
        expect_equal(own.http("POST", "/v3/auth/role/grant", body, Authorization=log_in(own, "root"))[0], 200)
        listed = remote.run("--endpoints", own.url, "--user=app:pw", "locks", "-w", "json", check=True).stdout
        return [(claim["name"], "former_name" in claim) for claim in json.loads(listed)["locks"]]

    with mounted() as own:
        own.put("/first", "")
        with open(own.mounts[0] + "/first") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            tap.wait_until(lambda: listed_locks(own), 20, "the lock's record")
            os.rename(file.name, own.mounts[0] + "/second")
            add_users(own, "/app/")
            records = coded("\0keelfs/locks/")
            expect_equal(names(key=records), [], "with a single key")
            expect_equal(names(key=records, range_end=coded("\0keelfs/locks0")), [("/first", True)], "with the records")
            expect_equal(names(key=coded("/second")), [("/second", False)], "with the present name")


@test(limit=120)
def a_view_of_the_locks_does_not_ask_the_leader_for_each_lease(b: Browser, s: PageHost) -> None:
    def is_leader(member: PageHost) -> bool:
        status = member.ask("maintenance/status")
        return bool(status["leader"] == status["header"]["member_id"])

    def sent_bytes() -> float:
        lines = follower.http("GET", "/metrics")[2].decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("etcd_network_peer_sent_bytes_total"))

    with three_members() as members:
        numbers = range(1, 301)
        for number in numbers:
            members[0].ask("lease/grant", TTL=600, ID=number)
        members[0].ask("kv/put", key=coded("/job/7"), lease=7)
        follower = min(members, key=is_leader)
        start = sent_bytes()
        for number in numbers:
            follower.ask("lease/timetolive", ID=number)
        between = sent_bytes()
        expect_equal([claim["lease"] for claim in follower.ask("page/view")["claims"]], ["7"])
        view, leases = sent_bytes() - between, between - start
        expect(view < leases / 2, "%d bytes for the view, and %d for asking about each lease" % (view, leases))


@test(limit=60)
def at_most_eight_views_of_the_locks_run_at_once(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own, contextlib.closing(h2.Connection(own.port).greet()) as connection:
        own.ask("lease/grant", TTL=600, ID=7)
        own.ask("kv/put", key=coded("/job/7"), lease=7)
        for streams in range(1, 41, 2), range(41, 81, 2):  # the second round finds the room that the first has freed
            connection.send(b"".join(h2.call(stream, "/keelfspb.Page/View", b"") for stream in streams))
            ended, answered = set(), set()
            while len(ended) < len(streams):
                kind, flags, stream, payload = connection.read()
                if kind == h2.DATA and b"/job/7" in payload:
                    answered.add(stream)
                if kind in (h2.DATA, h2.HEADERS) and flags & h2.END_STREAM:
                    ended.add(stream)
            expect_equal(sorted(answered), list(streams[:8]), "the views that were answered")


@test(limit=60)
def a_view_omits_lock_records_that_would_fill_the_memory(b: Browser, s: PageHost) -> None:
    name = "/" + "n" * 30000
    record = "member 1\n" + "".join("has flock read 1 0 0 %x 0\n" % pid for pid in range(1, 1201)) + "name " + name
    with contextlib.closing(PageHost(rig.directory())) as own:
        own.ask("lease/grant", TTL=600, ID=7)
        own.ask("kv/put", key=coded("\0keelfs/locks/%016x/%016x" % (1, 7)), value=coded(record), lease=7)
        own.ask("lease/grant", TTL=600, ID=8)
        own.ask("kv/put", key=coded("/app/job/8"), lease=8)
        view = own.ask("page/view", limit=5)
        expect_equal(([claim["lease"] for claim in view["claims"]], view["partial"]), (["8"], True), "the view")
        expect_equal(len(listed_locks(own)), 1201, "the command's own list")
        add_users(own, "/app/")
        expect_equal(listed_locks(own, "--user=app:pw"), [("8", True)], "the list of another user")
        expect("too many file locks" in remote.run("--endpoints", own.url, "--user=app:pw", "locks").stderr, "no note")


@test(limit=60)
def the_access_log_has_the_range_of_a_view(b: Browser, s: PageHost) -> None:
    log = rig.directory() + "/access"
    with contextlib.closing(PageHost(rig.directory(), "--access-log", log)) as own:
        own.ask("page/view")
        own.ask("page/view", service="web")
        own.process.terminate()
        own.process.wait()
    with open(log) as lines:
        ranges = [(one["key"], one["end"]) for one in map(json.loads, lines) if one.get("call") == "Page/View"]
    expect_equal(ranges, [("\0keelfs/locks/", "\0keelfs/locks0"), ("/deploy/web/", "/deploy/web0")])


@test(limit=60)
def a_later_stable_release_supersedes_a_failed_deployment(b: Browser, s: PageHost) -> None:
    def is_shown() -> list[bool]:
        status = remote.run("--endpoints", own.url, "deploy", "web", "--status")
        return ["the reload says no" in text for text in (own.ask("page/view", service="web")["json"], status.stdout)]

    with contextlib.closing(PageHost(rig.directory())) as own:
        own.put("/deploy/web/stable", "ab" * 32 + "\n")
        own.put("/deploy/web/attempt", "attempt: %s\nrelease: %s\nerror: the reload says no\n" % ("0" * 16, "cd" * 32))
        expect_equal(is_shown(), [True, True], "the failure")
        own.put("/deploy/web/stable", "ef" * 32 + "\n")  # by a deployer that leaves the key `attempt`
        expect_equal(is_shown(), [False, False], "the failure after a success")


@test(limit=120)
def an_undone_deployment_is_no_failed_one(b: Browser, s: PageHost) -> None:
    with deployed.Deployment(rig.directory()) as site:
        def run(*words: str) -> str:
            return str(remote.run("--endpoints", site.endpoints, *words, check=True).stdout)

        site.start("web")
        site.deploy("good")
        first = run("get", "/deploy/app/stable")
        site.deploy("better")
        commit = json.loads(run("get", "/deploy/app/stable", "-w", "json"))["kvs"][0]["mod_revision"]
        run("undo", "/deploy/app", str(commit), "--yes")
        expect_equal(run("get", "/deploy/app/stable"), first)
        expect_equal(json.loads(run("deploy", "app", "--status", "-w", "json"))["failed"], None)


@test(limit=180, soak=SLOW_BROWSER)
def signing_out_ends_every_tab(b: Browser, s: PageHost) -> None:
    secret = rig.directory() + "/secret"
    with open(secret, "w") as file:
        file.write("s" * 32)
    for flags, status in (((), 401), (("--auth-token=jwt,sign-method=HS256,priv-key=" + secret,), 200)):
        with contextlib.closing(PageHost(rig.directory(), *flags)) as own:
            own.put("/a", "private")
            add_users(own)
            key_page(b, own, "/a")
            sign_in(b)
            b.sees("private")
            token = b.js("window.open(location.href, 'other'); return JSON.parse(sessionStorage.user)[1]")
            other = "return window.open('', 'other').document.body?.innerText ?? ''"
            tap.wait_until(lambda: "private" in b.js(other), 20, "the second tab")
            b.click("Sign out")
            b.sees("requires a user name")
            tap.wait_until(lambda: "requires a user name" in b.js(other), 20, "the second tab's question")
            expect_equal(b.js("const w = window.open('', 'other'); const n = w.sessionStorage.length; w.close(); return n"), 0)
            expect_equal(read_status(own, token), status, "the token afterwards")


@test(limit=180, soak=SLOW_BROWSER)
def a_key_follows_after_a_new_sign_in_and_during_a_comparison(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory(), "--auth-token-ttl=5")) as own:
        first = own.put("/a", "first")
        own.put("/a", "second")
        add_users(own)
        key_page(b, own, "/a")
        sign_in(b)
        b.click("Compare Revision %d with the newest" % first)
        as_root(own, "put", "/a", "third")
        b.sees("Revision %d (current)" % (first + 2), "-first", "+second")
        b.js(HIDE, True)
        as_root(own, "put", "/a", "hidden")
        time.sleep(8)  # the token expires
        expect(is_old(b), "a hidden tab looks current")
        b.js(HIDE, False)
        sign_in(b)
        recovers(b, "hidden")
        remote.run("--endpoints", own.url, "--user=root:pw", "user", "passwd", "app", "--interactive=false",
                   input="new\n", check=True)
        b.sees("requires a user name", limit=20)
        b.click("Cancel")
        b.sees("You are signed out")
        expect(is_old(b), "a page that is signed out looks current")
        b.click("Sign in again")
        sign_in(b, "new")
        recovers(b)
        as_root(own, "put", "/a", "last")
        as_root(own, "put", "/new-key", "")
        b.sees("last", "new-key")


@test(limit=400, soak=SLOW_BROWSER)
def every_view_is_marked_and_recovers_behind_a_proxy(b: Browser, s: PageHost) -> None:
    with three_members() as members, proxy(members[0].port) as page:
        n1 = members[0]
        n1.put("/first", "")
        b.open(page)
        for n, (place, key) in enumerate((("keys", "/%d"), ("folder//", "/%d"), ("changes", "/%d"),
                                          ("deploys", "/deploy/%d/stable"), ("leases", "/%d/7")), 987650):
            b.js("location.hash = '#/%s'" % place)
            lost = members if n % 2 else members[1:]
            for member in lost:
                member.kill()
            b.sees("does not respond" if n % 2 else "No quorum.", limit=30)
            expect(is_old(b), place + " looks current")
            expect(n % 2 or rows(b, "#banner a") == ["Details"], "the banner's link")
            start_all(lost)
            lease = n1.ask("lease/grant", TTL=600, ID=7)["ID"] if place == "leases" else 0
            n1.ask("kv/put", key=coded(key % n), lease=lease)
            recovers(b, str(n))


@test(limit=300, soak=SLOW_BROWSER)
def the_link_names_its_member_outlives_a_hidden_tab_and_ends_visibly(b: Browser, s: PageHost) -> None:
    with three_members() as members:
        flags = "--endpoints", ",".join(m.url for m in members), "--port=%d" % free_ports(1)[0]
        with contextlib.closing(Command(*flags, "--ttl=%ds" % (15 * tap.SLOW))) as ui:
            b.open(ui.link)
            b.click("Members")
            b.sees("this member")
            b.js(HIDE, True)
            time.sleep(17 * tap.SLOW)
            b.js(HIDE, False)
            expect_equal(ui.process.poll(), None, "the command, while the tab was hidden")
            name = rows(b, "#node")[0]
            frozen = members[int(name[-1]) - 1].process
            frozen.send_signal(signal.SIGSTOP)
            try:
                tap.wait_until(lambda: is_old(b) or rows(b, "#node") != [name], 12, "the mark")
                tap.wait_until(lambda: rows(b, "#node") != [name], 90, "the other member's name")
            finally:
                frozen.send_signal(signal.SIGCONT)
            recovers(b)
        with contextlib.closing(Command(*flags)):
            b.sees("This tab is signed out", limit=20)
            expect(is_old(b), "the old tab looks current")
            b.js("sessionStorage.clear(); location.reload()")
            b.sees("Run 'keelfs ui' for a new link")
            expect("assword" not in b.text() and "Retry" not in b.text(), b.text())


@test(limit=180, soak=SLOW_BROWSER)
def hidden_tabs_of_a_link_leave_connections_to_the_visible_one(b: Browser, s: PageHost) -> None:
    s.put("/tabs/first", "")
    with contextlib.closing(Command("--endpoints", s.url)) as ui:
        b.open(ui.link)
        b.click("Changes")
        b.sees("/tabs/first")
        try:
            for tab in "abc":  # each has two watches, and a browser allows six connections
                b.js("window.open(location.href, arguments[0])", tab)
                within = "with (window.open('', '%s')) { %%s }" % tab
                tap.wait_until(lambda: "/tabs/first" in b.js(within % "return document.body?.innerText ?? ''"), 20, "tab " + tab)
                b.js(within % HIDE, True)
            b.js(HIDE, False)
            s.put("/tabs/second", "")
            b.sees("/tabs/second")
        finally:
            b.js("for (const tab of 'abc') window.open('', tab).close()")


@test(limit=180, soak=SLOW_BROWSER)
def a_busy_folder_is_counted_once_a_second(b: Browser, s: PageHost) -> None:
    s.put("/busy/0", "")
    b.open(s.url + "/ui/#/folder//busy/")
    b.sees("1 key,")
    b.js("""const fetched = window.fetch;
        window.counts = [];
        window.fetch = (path, options) =>
          (options.body?.includes('count_only') && counts.push(performance.now()), fetched(path, options))""")
    tap.wait_until(lambda: s.put("/busy/0", "") and b.js("return counts.length") > 3, 40, "four counts", 0.05)
    times = b.js("return counts")
    expect(all(later - earlier >= 1000 for earlier, later in zip(times, times[1:])), times)


@test(limit=180, soak=SLOW_BROWSER)
def locks_follow_their_holders_beside_many_leases(b: Browser, s: PageHost) -> None:
    with contextlib.closing(PageHost(rig.directory())) as own:
        for number in range(1, 124):
            own.ask("lease/grant", TTL=600 + number, ID=number)
            own.ask("kv/put", key=coded("/job/%x" % number if number > 120 else "/ttl/f%d" % number), value=coded("m%d" % number),
                    lease=number)
        add_users(own)
        b.open(own.url + "/ui/#/leases")
        sign_in(b)
        cells = "[aria-label='Locks and elections'] td"
        claims = ["127.0.0.1, m%d, lease %x" % (number, number) for number in (121, 122, 123)]
        tap.wait_until(lambda: rows(b, cells) == [claims[0], " ".join(claims[1:])], 10, "the queue")
        as_root(own, "lease", "revoke", "79")
        tap.wait_until(lambda: rows(b, cells) == claims[1:], 10, "the next holder")


@test(limit=180, soak=SLOW_BROWSER)
def file_locks_follow_a_killed_holder_and_a_rename_and_nested_locks_wait(b: Browser, s: PageHost) -> None:
    def shows(*wanted: str) -> None:
        tap.wait_until(lambda: rows(b, "[aria-label='Locks and elections'] tbody tr") == list(wanted), 15, str(wanted), 0.2)

    def lock(mount: str) -> tuple[subprocess.Popen, str]:
        process = stack.enter_context(subprocess.Popen(["flock", "--no-fork", mount + "/job", "sleep", "infinity"]))
        stack.callback(process.kill)
        return process, "process %d on default (exclusive flock)" % process.pid

    rig.need_fuse()
    with contextlib.closing(PageHost(rig.directory(), mounts=("a", "b"))) as own, contextlib.ExitStack() as stack:
        b.open(own.url + "/ui/#/leases")
        b.sees("No locks are held")
        holder, first = lock(own.mounts[0])
        shows("/job %s none" % first)
        waiter, second = lock(own.mounts[1])
        shows("/job %s %s" % (first, second))
        holder.kill()
        shows("/job %s none" % second)
        os.rename(own.mounts[0] + "/job", own.mounts[0] + "/renamed")
        shows("/renamed %s none" % second)
        os.unlink(own.mounts[0] + "/renamed")
        shows("/job (former name) %s none" % second)
        waiter.kill()
        for number, name in enumerate(("/j/db/vacuum", "/j/db", "/app", "/app/migrate"), 1):
            own.ask("lease/grant", TTL=600, ID=number)
            own.ask("kv/put", key=coded("%s/%d" % (name, number)), lease=number)
        shows("/app 127.0.0.1, lease 3 none", "/app/migrate 127.0.0.1, lease 4 none",
              "/j/db an older lock below this name 127.0.0.1, lease 2", "/j/db/vacuum 127.0.0.1, lease 1 none")


def report(machine, text: str) -> None:
    """Stands in for keelfs-report.service."""
    os.makedirs(machine.root + "/run/keelfs-report", exist_ok=True)
    machine.write("run/keelfs-report/new", text)
    os.rename(machine.root + "/run/keelfs-report/new", machine.root + "/run/keelfs-report/services")


@test(limit=300, soak=SLOW_BROWSER)
def a_failed_deployment_stays_visible(b: Browser, s: PageHost) -> None:
    with deployed.Deployment(rig.directory()) as site:
        site.start("web")
        site.deploy("good")
        b.open(site.endpoints + "/ui/#/deploys")
        site.launch(site.source("bad", "fail-reload")).ends(1)
        b.sees("the last deployment failed")
        b.click("app")
        b.sees("was not made stable", "web: ", "the reload says no")
        expect("keelfs" in rows(b, ".conflict .author")[0], "the deployer")
        site.deploy("better")
        tap.wait_until(lambda: not rows(b, ".conflict"), 10, "the end of the failure")
        b.js("location.hash = '#/deploys/nosuch'")
        b.sees("This service does not exist")


@test(limit=400, soak=SLOW_BROWSER)
def agents_and_shares_have_the_state_that_their_machines_report(b: Browser, s: PageHost) -> None:
    n1, n2, n3 = ms = machines("n1", "n2", "n3")
    for m in ms:
        report(m, "app,agent,running nginx,share,running")
    for member, token in zip(ms[1:], n1.init()):
        member.join(n1, token)
    for m in ms:
        n1.run("put", "/deploy/app/machines/" + m.name, "state: idle\nrelease: original\nconfirmed: original\nstep: 0\n")
    os.makedirs(n1.mount + "/etc/nginx")
    trial_examples.report(n1.mount + "/etc/nginx", {"3": b"good n1 1 2 3 44 0 -", "on.n2": b"",
                                                    "on.n1@0123": b"failed nginx 01 held:/etc/nginx/a"})

    def agree(*wanted: str) -> None:
        tap.wait_until(lambda: rows(b, "[aria-label=Machines] .health") == list(wanted), 90, str(wanted), 0.3)
        status = json.loads(n1.run("deploy", "app", "--status", "-w", "json"))
        expect_equal([m["condition"] for m in status["machines"]], list(wanted), "the command")

    with contextlib.closing(Command(environment=n1.environment)) as ui:
        b.open(ui.link)
        b.click("Deploys")
        b.click("app")
        agree("ok", "ok", "ok")
        report(n2, "app,agent,failing,unit_failed,keelfs-agent@app nginx,share,failing,share_conflict,nginx")
        agree("ok", "failing", "ok")
        b.sees("Note: the agent of app does not work on n2")
        n3.stop()
        agree("ok", "failing", "not reported")
        b.click("Shares")
        b.sees("Shared in /etc/nginx/", "last passed a trial on n1", "the edit of /etc/nginx/a is only on n1",
               "has a file in conflict on n2", "keelfs share nginx --publish", "not reported", limit=20)
    for m in n1, n2:
        m.stop()


@test(limit=400, soak=SLOW_BROWSER)
def a_share_has_its_paths_and_names_the_files_that_differ(b: Browser, s: PageHost) -> None:
    def machine(name: str) -> Share:
        shell("mkdir -p {0}/web/keys {0}/more; chmod 700 {0}/web/keys; cd {0};"
              "echo 0 | tee web/conf 'web/a b' web/keys/secret more/other".format(name), base)
        share = stack.enter_context(Share(base, root, root + "/etc/web", "%s/%s/web" % (base, name), TRIAL="yes",
                                          DIRECTORY2="%s/%s/more" % (base, name), SOURCE2=root + "/etc/more"))
        share.settle()
        return share

    def has(share: Share, *files: str) -> None:
        wanted = "%s %s, as last recorded" % (share.name, "other files than the shared ones" if files else "the shared files")
        tap.wait_until(lambda: wanted in rows(b, "tbody tr"), 40, wanted, 0.3)
        if files:
            expect_equal(rows(b, ".conflict a"), list(files), "the files")

    with mounted() as own, contextlib.ExitStack() as stack:
        base, root = rig.directory(), own.mounts[0]
        one, two = machine("one"), machine("two")
        b.open(own.url + "/ui/#/shares")
        b.sees("Shared in /etc/web/, /etc/more/", one.name, two.name)
        shell("echo typo >conf", one.directory)
        has(one, "/etc/web/conf")
        has(two)
        b.sees("the edit of /etc/web/conf is only on " + one.name, "keelfs share web --reset")
        one.order("reset")
        shell("echo typo2 >etc/web/conf", root)
        b.sees("the change to /etc/web/conf is only in the cluster", "keelfs undo /etc/web/conf", limit=40)
        shell("echo 0 >etc/web/conf", root)
        tap.wait_until(lambda: not rows(b, ".conflict"), 40, "the end of the failure", 0.3)
        two.kill()
        edit = "echo %s | tee 'web/a b' web/keys/secret more/other"
        shell(edit % "here", base + "/two")
        shell(edit % "there", root + "/etc")
        two.spawn()
        has(two, "/etc/web/a b", "/etc/web/keys/", "/etc/more/")
        board = b"".join(trial_examples.attributes(root + "/etc/web").values())
        expect(b"secret" not in board and b"other" not in board, board)
        add_users(own, "/etc/web/")
        b.js("location.reload()")
        sign_in(b)
        b.sees("/etc/web/a b", "Further files are not shown", "paths that you may not read")
        expect("/etc/more" not in b.text(), b.text())


@test(limit=180, soak=SLOW_BROWSER)
def a_redraw_keeps_the_focus_and_folders_are_what_they_seem(b: Browser, s: PageHost) -> None:
    with mounted() as own:
        put_many(own, ["/d/%03d" % n for n in range(120)])
        b.open(own.url + "/ui/#/folder//d/")
        b.sees("120 keys")
        for name, first in (("Next entries", "050"), ("Next entries", "100"), ("Previous entries", "050")):
            b.click(name)
            tap.wait_until(lambda: rows(b, ".entries tbody th")[0] == first, 8, name)
        b.click("d/")
        b.find("005", ".row .name")
        b.js("document.querySelector('[title=\"/d/005\"]').focus()")
        own.put("/d/000a", "")
        b.sees("121 keys", "000a")
        expect_equal(b.js("return document.activeElement.title"), "/d/005", "the focus in the tree")
        own.ask("kv/deleterange", key=coded("/d/"), range_end=coded("/d0"))
        b.sees("This folder does not exist")
        b.click("Members")
        b.sees("this member")
        b.js("getSelection().selectAllChildren(document.querySelector('tbody th code')); document.querySelector('.skip').click()")
        selected, revision = b.js("return String(getSelection())"), own.put("/e", "")
        b.sees("revision %d," % revision)
        expect_equal(b.js("return [String(getSelection()), location.hash]"), [selected, "#/members"])
        expect(selected, "nothing was selected")
        b.size(360, 740)
        try:
            b.js("return import('./dom.js').then(dom => dom.notice('x'.repeat(200)))")
            expect(b.js("return notice.querySelector('button').getBoundingClientRect().right <= 360"), "the notice's width")
        finally:
            b.size(1280, 800)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: Rig())
