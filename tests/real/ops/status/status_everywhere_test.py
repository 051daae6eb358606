#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real status_everywhere" tier=ci seconds=300
"""A member shows all machines' services. These machines have no systemd, so the tests write the reporter's file;
status_services_test.py runs the reporter itself."""

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import subprocess

from harness import h2, joined, metrics, rig, tap
from harness.browser import Browser
from harness.joined import machines
from harness.status import PATIENCE, await_status, contains, mount_only, screen, states, status
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

WELL = "/cluster,mount,mounted nginx,share,running"
FAILED = "/cluster,mount,mounted nginx,share,failing,shared_service_failed,nginx-main"


def report(machine, text):
    os.makedirs(machine.root + "/run/keelfs-report", exist_ok=True)
    machine.write("run/keelfs-report/new", text)
    os.rename(machine.root + "/run/keelfs-report/new", machine.root + "/run/keelfs-report/services")


def stop_reporting(machine):
    os.unlink(machine.root + "/run/keelfs-report/services")


def rows(machine):
    return [(s["name"], s["state"], " ".join(s["machines"])) for s in status(machine)["all_services"]]


def shows(machine, *wanted):
    tap.wait_until(lambda: set(wanted) <= set(rows(machine)), 60, "the rows %s" % (wanted,), pause=0.3)


def members(*others):
    ms = machines("n1", "n2", "n3", *others)
    for m in ms:
        report(m, WELL)
    for member, token in zip(ms[1:3], ms[0].init()):
        member.join(ms[0], token)
    await_status(ms[0], [], n2="up", n3="up")
    return ms


def metric_lines(member, name):
    return re.findall("^%s.*" % name, metrics.page(member.url, joined.context(member, member)), re.M)


def take_locks(member, **programs):
    """Writes a candidate's key for each lock, with that program as its author (lib/kv/author.h)."""
    context = joined.context(member, member)
    context.set_alpn_protocols(["h2"])
    link = h2.Connection(member.port, preface=False)
    link.socket = context.wrap_socket(link.socket, server_hostname="127.0.0.1")
    link.send(h2.PREFACE + h2.frame(h2.SETTINGS, 0, 0))
    link.unary("/etcdserverpb.Lease/LeaseGrant", b"\x08\xd8\x04\x10\x01")  # 600 s, with the ID 1
    for n, (name, program) in enumerate(programs.items()):
        stream, author = 3 + 2 * n, bytes([8, len(program)]) + program
        put = h2.bytes_field(1, b"/leaders/%s/1" % name.encode()) + b"\x18\x01"  # with that lease
        link.send(h2.frame(h2.HEADERS, h2.END_HEADERS, stream, h2.fields(h2.PUT, more=[("keelfs-author", author.hex())])) +
                  h2.frame(h2.DATA, h2.END_STREAM, stream, h2.message(put)))
        link.answer(stream)
    link.close()


def raw_report(member, machine=None):
    """Returns what the member reports to that machine."""
    machine = machine or member
    connection = http.client.HTTPSConnection("127.0.0.1", member.port + 2, context=joined.context(member, machine))
    with contextlib.closing(connection):
        connection.request("POST", "/report", "id=%s\0" % machine.id())
        return connection.getresponse().read().decode()


def raft_index(member):
    return json.loads(member.run("endpoint", "status", "-w", "json"))[0]["Status"]["raftIndex"]


@test(limit=120)
def a_change_that_is_held_back_here_is_not_repeated_for_other_machines(_):
    """That does not depend on the words of the share's warning."""
    n1, n2, n3 = members()
    for folder in "run/systemd/system", "run/keelfs-share/nginx", "etc/systemd/system/multi-user.target.wants":
        os.makedirs(n1.root + "/" + folder)
    n1.write("etc/systemd/system/multi-user.target.wants/keelfs-share@nginx.service", "")
    n1.write("run/keelfs-share/nginx/details", "findings=share_held_back\ta typo in nginx\tcorrect it\n\0")
    n1.write("systemctl", '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done; shift\n'
             'printf "Id=%s\\nActiveState=active\\nResult=success\\nStatusText=Sharing /a as /b\\n\\n" "$@"\n')
    os.chmod(n1.root + "/systemctl", 0o755)
    n1.environment["PATH"] = n1.root + ":" + os.environ["PATH"]
    report(n2, "nginx,share,holding,share_held_back,nginx")
    report(n3, "redis,share,holding,share_held_back,redis")
    shows(n1, ("nginx", "holding", "n1 n2"), ("redis", "holding", "n3"))
    texts = [p["text"] for p in status(n1)["problems"] if re.search("nginx|redis", p["text"])]
    expect_equal(texts, ["a typo in nginx", "redis has a change held back on n3"])


@test(limit=180)
def a_failure_on_another_member_is_a_note(_):
    n1, n2, n3 = members()
    expect_equal(rows(n1), [("nginx", "running", "n1 n2 n3"), ("/cluster", "mounted", "n1 n2 n3")])
    contains(screen(n1, 0, "--everywhere"), "OK: ", "Services:     keelfs-share@nginx: running on n1, n2, n3\n")

    tap.wait_until(lambda: raw_report(n1).count("units=/") == 3, 30, "the lists in the records", pause=0.3)
    index = raft_index(n1)
    report(n3, FAILED)
    text = screen(n1, 0)
    expect_equal(text.splitlines()[0], "OK here; nginx has failed on n3")
    contains(text, "keelfs-share@nginx: failing on n3; running on n1, n2\n", "Note:     nginx has failed on n3",
             "on n3, for the cause: keelfs status", "systemctl restart nginx-main")
    contains(screen(n1, 1, "--everywhere"), "WARNING: ", "Warning:  nginx has failed on n3")
    failing = 'keelfs_service_machines{kind="share",name="nginx",state="failing"} 1'
    tap.wait_until(lambda: failing in metric_lines(n2, "keelfs_service"), 30, "the metric", pause=0.3)
    expect("service" not in "".join(metric_lines(n2, "keelfs_status_problems")), "the failure counts as a problem")
    expect_equal(raft_index(n1), index, "the Raft index after a change of state")

    report(n2, "/cluster,mount,mounted nginx,share,holding,share_held_back,nginx")
    contains(screen(n1, 0), "OK here; nginx has failed on n3; more",
             "failing on n3; holding back a change on n2; running on n1")
    report(n2, WELL)

    tap.note("only known kinds, states and codes, and plain names, are shown")
    report(n3, "a,share,failing,x\"y,a b,share,failing,unit_failed,b;reboot -c,share,running $d,share,running "
               "e,cron,running f,share,fine g\\x2dh,render,failing,unit_failed,g\\x2dh a,share,failing,busy_file,a")
    found = [s for s in status(n1)["all_services"] if s["machines"] == ["n3"]]
    expect_equal([(s["name"], s["code"]) for s in found], [("a", "busy_file"), ("a", "other"), ("g\\x2dh", "unit_failed")])
    contains(found[2]["fix"], "systemctl restart 'g\\x2dh'")
    escaped = 'keelfs_service_machines{kind="render",name="g\\\\x2dh",state="failing"} 1'
    tap.wait_until(lambda: escaped in metric_lines(n2, "keelfs_service"), 30, "the escaped name", pause=0.3)
    expect_equal(len(metric_lines(n2, 'keelfs_service_machines{kind="share",name="a"')), 1, "the samples of one series")

    tap.note("a member that reports nothing, or is down, keeps its list of services")
    report(n3, FAILED + " redis,leader,standby site,agent,running api,register,running pool,render,running")
    stop_reporting(n2)
    shows(n1, ("nginx", "unreported", "n2"))
    tap.wait_until(lambda: "redis" in raw_report(n1), 30, "the list in n3's record", pause=0.3)
    n3.stop(signal.SIGKILL)
    shows(n1, ("nginx", "running", "n1"), ("nginx", "unreported", "n2 n3"), ("redis", "unreported", "n3"))
    await_status(n1, ["member_down"])
    contains(n1.run("machine", "remove", "n3", PATIENCE),
             "  keelfs enable election redis\n  keelfs share nginx\n  keelfs agent add site ",
             "  keelfs enable registration api KEY VALUE\n  keelfs enable rendering pool PREFIX --to FILE --each LINE\n")


@test(limit=180)
def mount_only_machines_report_but_see_only_themselves(_):
    n1, web1, web2, db = ms = machines("n1", "web1", "web2", "db")
    for m in ms:
        report(m, WELL)
    report(db, "postgresql,share,running")
    n1.init()
    mount_only(web1, n1)
    mount_only(web2, n1)
    mount_only(db, n1, "--prefix", "/db/")
    shows(n1, ("nginx", "running", "n1 web1 web2"), ("postgresql", "running", "db"))
    expect_equal(raw_report(n1).count(WELL), 2, "the copies of one text: the member's, and the mounts'")
    expect("nginx" not in raw_report(n1, db), "a mount-only machine gets other machines' services")
    expect_equal(status(db)["all_services"], [])
    contains(screen(db, 1, "--everywhere"), "cannot see other machines' services")

    take_locks(n1, job=b"keelfs", redis=b"keelfs-leader")  # the first is no election
    tap.wait_until(lambda: "elections=redis," in raw_report(n1, web1), 30, "the election", pause=0.3)
    expect("redis" not in raw_report(n1, db), "a confined machine sees an election that it may not read")

    report(web2, FAILED)
    stop_reporting(db)
    shows(n1, ("nginx", "failing", "web2"), ("nginx", "running", "n1 web1"), ("postgresql", "unreported", "db"))
    contains(n1.run("machine", "remove", db.id(), PATIENCE), "  keelfs share postgresql\n")


@test(limit=180, soak="it waits until a machine counts as down")
def a_machine_that_is_down_is_not_shown_as_running(_):
    n1, web = machines("n1", "web")
    report(web, WELL)
    n1.init()
    mount_only(web, n1)
    shows(n1, ("nginx", "running", "web"), (None, "unreported", "n1"))
    web.stop(signal.SIGKILL)
    shows(n1, ("nginx", "unreported", "web"))
    tap.expect_rate(states(status(n1))["web"] == "up", "the report got old only when the machine counted as down")
    await_status(n1, ["mount_down"], 90)
    expect_equal({state for _, state, _ in rows(n1)}, {"unreported"})
    contains(n1.run("machine", "remove", "web", PATIENCE), "  keelfs share nginx\n")


@test(limit=180, soak="it sets up a cluster twice")
def a_restore_in_place_prints_each_members_commands(_):
    n1, n2, n3 = ms = members()
    report(n3, WELL + " redis,leader,standby bind9,share,idle")
    tap.wait_until(lambda: "bind9" in raw_report(n1), 30, "the list in n3's record", pause=0.3)
    n1.run("snapshot", "save", "--compact", n1.root + "/backup")
    for m in ms:
        m.stop()
    shutil.rmtree(n1.root + "/var/lib/keelfs")
    output = n1.set_up("restore", n1.root + "/backup")
    n1.start()
    pieces = re.findall(r"^On (\w+):\n  keelfs leave --force\n  keelfs (join .*)\n((?:  .*\n)*)", output, re.M)
    expect_equal([name for name, _, _ in pieces], ["n2", "n3"], output)
    for (_, join, rest), names in zip(pieces, (["nginx"], ["nginx", "bind9"])):
        for code, wanted in (1, ""), (0, "enable --now %s\n" % " ".join("keelfs-share@" + n for n in names)):
            block = 'keelfs() { return %d; }; systemctl() { echo "$*"; }\nkeelfs %s\n%s' % (code, join, rest)
            done = subprocess.run(["sh", "-c", block], capture_output=True, text=True)
            expect_equal((done.returncode, done.stdout), (code, wanted), block)
    for m, (_, join, _) in zip((n2, n3), pieces):
        m.run("leave", "--force")
        m.note_command(m.run(*join.split()))
        m.start()
    found = await_status(n1, [], n2="up", n3="up")
    expect_equal([m["address"] for m in found["machines"]], [m.address for m in ms])


@test(limit=240, soak="each browser test takes seconds of CPU")
def the_web_page_shows_a_failed_service(base):
    n1, n2, n3 = members()
    report(n1, WELL + " redis,leader,leading")
    report(n3, FAILED + " redis,leader,standby")
    stop_reporting(n2)
    with contextlib.closing(Browser(base)) as b, contextlib.closing(Command(environment=n1.environment)) as ui:
        b.open(ui.link)
        b.sees("nginx has failed on n3", limit=30)
        b.size(1280, 900)
        b.click("Members")
        b.sees("systemctl restart nginx-main", "not reported", limit=30)
        first = b.js("return [...document.querySelector('[aria-label=Services] tbody tr').cells].map(c => c.textContent)")
        expect_equal(first[:4], ["nginx", "share", "failing", "n3"])
        if "SCREENSHOT" in os.environ:
            b.shot(os.environ["SCREENSHOT"] + "-Services.png")
        report(n3, WELL)
        tap.wait_until(lambda: not b.js("return document.getElementById('banner').innerText"), 30, "no banner", pause=0.3)


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
