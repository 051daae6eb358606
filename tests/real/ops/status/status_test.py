#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real status" tier=ci seconds=600 disk release=timing
"""`keelfs status`, and the causes in .keelfs/health (docs/operations/MONITORING.md)."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import time

from harness import calls, disks, joined, rig, tap
from harness.browser import Browser
from harness.joined import machines
from harness.status import PATIENCE, await_status, contains, mount_only, problems, screen, states, status
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

PERMISSION_DENIED = 7


def row(found, name):
    return next(m for m in found["machines"] if m["name"] == name)


def await_health(machine, cause):
    tap.wait_until(lambda: machine.read("cluster/.keelfs/health").startswith(cause), 40, cause, pause=0.1)
    return machine.read("cluster/.keelfs/status")


def overview(ui, token):
    """The web page's request. Returns the gRPC status code and the overview."""
    response = json.loads(ui.post("/v3/maintenance/overview", token)[1])
    return response.get("code", 0), json.loads(response.get("json", "null"))


@test(limit=180)
def status_follows_a_cluster_from_health_to_the_loss_of_all_members(_):
    n1, n2, n3, web = machines("n1", "n2", "n3", "web")
    for member, token in zip((n2, n3), n1.init()):
        member.join(n1, token)
    mount_only(web, n1)
    version = n1.run("--version").split()[2]
    for machine in (n1, web):
        found = await_status(machine, [], n1="up", n2="up", n3="up", web="up")
        expect_equal(sorted(m["role"] for m in found["machines"]), ["leader", "member", "member", "mount"])
        expect_equal({m["version"] for m in found["machines"]}, {version})
        expect_equal([m["id"] for m in found["machines"] if m["self"]], [machine.id()])
        expect(0 < found["used_bytes"] < found["quota_bytes"], found)
    tap.wait_until(lambda: status(n1)["backup_age_seconds"] is not None, 60, "the first backup", pause=0.3)
    end = subprocess.check_output("date +%s -d \"$(openssl x509 -noout -enddate | cut -d= -f2)\"", shell=True, text=True,
                                  input=n1.certificate())
    expect_equal(status(n2)["certificate_expiry"], int(end), "the nearest expiry")
    contains(screen(n1, 0), "OK: ", "Space:", "Last backup:", "Certificates:", "same disk")
    listed = n1.run("machine", "list", PATIENCE).splitlines()
    expect(all(line.endswith(", CA 1") for line in listed), listed)

    n3.stop(signal.SIGKILL)
    for machine in (n1, web, n3):
        found = await_status(machine, ["member_down"], n1="up", n2="up", n3="down")
        expect(found["quorum"] and row(found, "n3")["last_contact_seconds"] is not None, found)
        expect_equal(row(found, "n3")["version"], version)
    contains(screen(n1, 1), "on n3: systemctl start keelfs", "keelfs machine remove " + n3.id())
    expect_equal(n1.run("machine", "list", PATIENCE).splitlines(),
                 [line + ", down" * (", n3," in line) for line in listed])

    n2.stop(signal.SIGKILL)
    for machine in (n1, web):
        found = await_status(machine, ["no_quorum", "member_down", "member_down"], n1="no leader", n2="down", n3="down")
        expect(found["quorum"] is False and "web" in states(found), found)
    expect("remove" not in screen(n1, 2), "a removal is advised, which needs a quorum")
    for machine in (n2, web):
        expect(len(screen(machine, 2).splitlines()) <= 24, "the output exceeds a screen")
    contains(await_health(web, "no leader is known"), "quorum: no")
    with contextlib.closing(Command(environment=n1.environment)) as ui:
        token = ui.sign_in()
        tap.wait_until(lambda: (page := overview(ui, token)[1]) and states(page) == states(status(n1)), 20,
                       "the same machines for the web page", pause=0.3)

    n1.stop(signal.SIGKILL)
    for machine in (n1, web):
        expect(await_status(machine, ["unreachable"] + 3 * ["member_down"])["quorum"] is None, "the quorum is known")
    contains(await_health(web, "no member is reachable"), "quorum: no", "leader: none", "writable: no, no member is")
    screen(web, 2)


@test(limit=120)
def a_mount_learns_nothing_about_others_and_its_text_is_not_trusted(_):
    n1, web, other, stranger = machines("n1", "web", "other", "stranger")
    contains(stranger.run("status", status=3), "was not set up")
    n1.init()
    mount_only(web, n1, "--read-only", "--prefix", "/web/")
    mount_only(other, n1)
    n1.run("user", "add", "alice", "--no-password")
    n1.run("cert", "issue", "alice", n1.root + "/alice", "--lifetime", "10s")
    await_status(n1, ["client_certificate_expires"], web="up", other="up")
    expect_equal(states(await_status(web, [])), {"n1": "up", "web": "up"})
    with contextlib.closing(Command(environment=web.environment)) as ui:
        expect_equal(overview(ui, ui.sign_in()), (PERMISSION_DENIED, None), "the web page's request of a mount")
    expect_equal([n1.ask("report", caller, id=n1.id())[0] for caller in (None, web)], [403, 403], "another's report")
    connection = http.client.HTTPSConnection("127.0.0.1", n1.port + 2, context=joined.context(n1, web))
    connection.request("POST", "/report", "id=%s\0" % web.id())
    report = connection.getresponse().read().decode()
    expect(web.id() in report and not any(word in report for word in ("other", other.id(), "alice", n1.root)), report)
    n1.run("user", "delete", "alice")

    other.stop()
    await_status(other, ["mount_not_running"], other="down")
    applied = json.loads(n1.run("endpoint", "status", "-w", "json"))[0]["Status"]["raftIndex"]
    for version in ("9.9", "9\x1b[2J\nOK", "9" * 5000):
        expect_equal(n1.ask("renew", other, id=other.id(), version=version)[0], 200)
        expect_equal(row(status(n1), "other")["version"], version if version == "9.9" else "invalid")
    expect_equal(json.loads(n1.run("endpoint", "status", "-w", "json"))[0]["Status"]["raftIndex"], applied, "the log's end")

    n1.run("machine", "remove", "web")
    await_status(web, ["removed"])
    contains(await_health(web, "this machine was removed"), "quorum: no")


@test(limit=120)
def a_full_store_is_named_on_members_and_mounts(_):
    n1, web = machines("n1", "web")
    n1.environment["ETCD_QUOTA_BACKEND_BYTES"] = "4000000"
    n1.init()
    mount_only(web, n1)
    tap.wait_until(lambda: calls.errno_of(calls.put, "%s/%d" % (n1.mount, time.time_ns()), os.urandom(500000)) == "ENOSPC",
                   60, "a full store")
    for machine in (n1, web):
        contains(await_status(machine, ["store_full"])["problems"][0]["fix"], "one at a time")
        await_health(machine, "alarm NOSPACE")


@test(limit=180)
def machines_that_failed_to_save_are_named_in_a_note(_):
    def notes():
        return "".join(p["text"] for p in status(n1)["problems"] if (p["code"], p["severity"]) == ("failed_saves", "note"))
    n1, web = machines("n1", "web")
    n1.init("--cert-lifetime", "20s")  # so that the mount calls every two seconds
    mount_only(web, n1)
    expect_equal(notes(), "")
    for machine, other in ((web, n1), (n1, web)):
        os.mkdir(machine.mount + "/d")
        fd = os.open(machine.mount + "/d/f", os.O_WRONLY | os.O_CREAT)
        os.rmdir(other.mount + "/d")
        os.write(fd, b"lost")
        expect_equal(calls.errno_of(os.close, fd), "ENOENT")
        tap.wait_until(lambda: machine.name + " (" in notes(), 60, "a note about " + machine.name, pause=0.3)


@test(limit=60)
def leave_names_a_setup_that_never_ran(_):
    n1, = machines("n1")
    n1.set_up("init", "--address", "127.0.0.1")
    contains(n1.run("leave", "--force"), "This machine has left the cluster.")  # scripts may rely on it
    n1.set_up("init", "--address", "127.0.0.1")
    screen, terminal = os.openpty()
    subprocess.run([n1.binary, "leave", "--force"], env=dict(n1.environment, TERM="xterm"), stdout=terminal, check=True)
    contains(os.read(screen, 4096).decode(), "unfinished setup")
    os.close(terminal)
    os.close(screen)


def copy_settings(original, copy):
    shutil.copytree(original.root + "/etc", copy.root + "/etc")
    for name in os.listdir(copy.root + "/etc/keelfs"):
        if name.endswith(".env"):
            copy.write("etc/keelfs/" + name, original.read("etc/keelfs/" + name).replace(original.root, copy.root))


@test(limit=120)
def a_copy_is_named_and_its_original_is_not(_):
    n1, web, n1_copy, web_copy = machines("n1", "web", "n1-copy", "web-copy")
    n1.init()
    mount_only(web, n1)
    for original, copy in ((n1, n1_copy), (web, web_copy)):
        copy_settings(original, copy)
        found = await_status(copy, ["copy"], 15)
        contains(found["problems"][0]["fix"], "keelfs leave --force")
        expect(not any(m["self"] for m in found["machines"]), "the copy takes the original's row for its own")
        copy.run("leave", "--force")
        await_status(original, [])


@test(limit=120)
def a_member_reports_its_missing_mount(_):
    n1, = machines("n1")
    n1.init()
    rig.unmount(n1.mount)
    found = await_status(n1, ["mount_not_running"], 5, n1="up")
    expect_equal(found["problems"][0]["fix"], "systemctl restart keelfs")
    n1.stop()
    n1.start()
    await_status(n1, [])
    os.makedirs(n1.root + "/etc/default", exist_ok=True)
    n1.write("etc/default/keelfs", "KEELFS_MOUNT=\n")
    rig.unmount(n1.mount)
    expect_equal(problems(status(n1)), [], "the problems of a member that is set to have no mount")


@test(limit=120)
def a_failed_backup_is_named_until_one_succeeds(_):
    n1, = machines("n1")
    n1.environment["KEELFS_BACKUP_INTERVAL"] = "1s"
    n1.set_up("init", "--address", "127.0.0.1")
    shutil.rmtree(n1.root + "/var/backups")
    n1.start()
    contains(await_status(n1, ["backup_failed"])["problems"][0]["text"], n1.root + "/var/backups/keelfs")
    os.mkdir(n1.root + "/var/backups")
    tap.wait_until(lambda: status(n1)["backup_age_seconds"] is not None, 40, "a backup", pause=0.3)
    await_status(n1, [])


@test(limit=120, soak="it waits for elections and for a failure to be forgotten")
def a_refused_certificate_is_named_as_the_cause(_):
    n1, n2, stranger = machines("n1", "n2", "stranger")
    n2.join(n1, n1.init()[0])
    n2.stop()
    stranger.set_up("init", "--address", "127.0.0.1")
    shutil.copytree(n2.pki, n2.root + "/own")
    shutil.copytree(stranger.pki, n2.pki, dirs_exist_ok=True)
    n2.launch()
    tap.wait_until(lambda: rig.mounts_at(n2.mount), 40, "the mount", pause=0.1)
    for member in (n1, n2):
        await_health(member, "no leader, because TLS")
    fixes = {p["code"]: p["fix"] for p in status(n1)["problems"]}
    contains(fixes["certificate_refused"], "ca.crt")
    await_status(n2, ["foreign_certificate"], 5)
    expect("was removed" not in screen(n2, 2), "a member of the cluster is told that it was removed")
    n2.stop()
    await_health(n1, "no leader is known")
    shutil.rmtree(n2.pki)
    os.rename(n2.root + "/own", n2.pki)
    n2.start()
    await_status(n2, [], n1="up", n2="up")


@test(limit=240, soak="each browser test takes seconds of CPU")
def the_web_page_shows_the_same_machines(base):
    n1, n2, n3, web = machines("n1", "n2", "n3", "web")
    for member, token in zip((n2, n3), n1.init()):
        member.join(n1, token)
    mount_only(web, n1)
    n3.stop(signal.SIGKILL)
    with contextlib.closing(Browser(base)) as b, contextlib.closing(Command(environment=n1.environment)) as ui:
        b.open(ui.link)
        b.sees("Sign out", limit=30)
        b.size(1280, 900)
        for view in ("Keys", "Changes", "Locks", "Deploys", "Members"):
            b.click(view)
            tap.wait_until(lambda: "n3 is down" in b.js("return document.getElementById('banner').innerText"), 30,
                           "the problem in the view " + view, pause=0.2)
            if "SCREENSHOT" in os.environ:
                b.shot("%s-%s.png" % (os.environ["SCREENSHOT"], view))
        b.sees("keelfs machine remove " + n3.id(), web.id(), limit=30)
        names = b.js("return [...document.querySelectorAll('tbody th')].map(cell => cell.firstChild.data)")
        expect_equal(names, ["n1", "n2", "n3", "web", "all others"], "the rows of all tables")
        rows = b.js("return [...document.querySelectorAll('[aria-label=Machines] tbody tr')]"
                    ".map(row => [row.cells[0].firstChild.data, row.cells[2].textContent])")
        expect_equal(rows[:3], [["n1", "up"], ["n2", "up"], ["n3", "down"]])
        expect_equal([name for name, _ in rows], list(states(status(n1))))
        if "SCREENSHOT" in os.environ:
            b.shot(os.environ["SCREENSHOT"] + "-Members.png")


@test(limit=300, needs=("fsfreeze",), soak="it waits for timeouts")
def a_stalled_disk_and_frozen_members_are_named_quickly(base):
    n1, n2, n3, web = machines("n1", "n2", "n3", "web")
    with contextlib.closing(disks.Disk(base)) as disk:
        tokens = [word for word in n1.set_up("init", "--address", "127.0.0.1").split() if word.startswith("keelfs1-")]
        n1.write("etc/keelfs/member.env", n1.read("etc/keelfs/member.env") + "ETCD_DATA_DIR=%s/data\n" % disk.path)
        n1.start()
        try:
            mount_only(web, n1)
            with disk.frozen():
                n1.attempt("put", "a", "b")
                await_status(n1, ["disk_stalled"], n1="disk stalled")
                await_health(web, "the disk of the member that this mount uses has stalled")
            for member, token in zip((n2, n3), tokens):
                member.join(n1, token)
            await_status(n1, [], n2="up", n3="up")
            for member in (n2, n3):
                member.process.send_signal(signal.SIGSTOP)
            await_status(n1, ["no_quorum", "member_down", "member_down"])
            began = time.monotonic()
            n1.attempt("status")
            tap.expect_timely(time.monotonic() - began < 3, "two silent members cost more than one timeout")
            n1.process.send_signal(signal.SIGSTOP)
            await_health(web, "no member is reachable")
        finally:
            for machine in (n1, n2, n3):
                if machine.process is not None:
                    machine.stop(signal.SIGKILL)


@test(limit=900, soak="it joins 200 machines, and waits until they count as down")
def two_hundred_machines_fit_on_one_screen(_):
    n1, web = machines("n1", "web")
    n1.init()
    mount_only(web, n1)
    for number in range(198):
        spare = joined.Installation(os.path.dirname(n1.root), "spare%d" % number)
        spare.set_up("join", n1.address, n1.token("--mount-only"), "--mount-only")
    await_status(n1, ["mount_down"], 120, web="up", **{"spare%d" % number: "down" for number in range(198)})
    lines = screen(n1, 1).splitlines()
    expect(len(lines) <= 25 and max(map(len, lines)) <= 80, "the output exceeds a screen")
    expect_equal(n1.run("status", "--all", status=1).count(" down "), 198)
    expect_equal(n1.run("machine", "list").count(", down\n"), 198)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
