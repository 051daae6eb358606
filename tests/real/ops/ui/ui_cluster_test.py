#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real ui_cluster" tier=ci seconds=400
"""The page's views of the cluster blame the right machine, use the words of `keelfs status`, and offer commands that
work. With SCREENSHOT=PREFIX, the tests take pictures."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator

from harness import calls, deployed, remote, rig, tap, witness
from harness.browser import Browser
from harness.change_examples import shell
from harness.joined import machines
from harness.page import SLOW_BROWSER, PageHost, coded, mounted, put_many, rows
from harness.shares import Share
from harness.status import await_status, mount_only, states, status
from harness.tap import expect, expect_equal, test
from harness.ui_command import Command

# Every unit is active, and every share has started.
SYSTEMCTL = r"""#!/bin/sh
while [ "$1" != -- ]; do shift; done
shift
for unit; do
    [ "${unit#*@\*}" != "$unit" ] ||
        printf "Id=%s\nLoadState=loaded\nActiveState=active\nResult=success\nStatusText=Sharing /a as /b\n\n" "$unit"
done
"""
# The reporter writes to the real /run, so it gets its own.
REPORTER = """mount -t tmpfs none /run && mkdir /run/keelfs-report &&
    mount --bind "$KEELFS_ROOT/run/keelfs-report" /run/keelfs-report && exec "$0" reporter"""


@contextlib.contextmanager
def page(url: str, view: str = "") -> Iterator[Browser]:
    with contextlib.closing(Browser(rig.directory())) as b:
        b.open(url + ("/ui/#/" + view if view else ""))
        yield b


def picture(b: Browser, name: str) -> None:
    if "SCREENSHOT" in os.environ:
        b.shot("%s-%s.png" % (os.environ["SCREENSHOT"], name))


def banner(b: Browser) -> str:
    return " ".join(b.js("return document.getElementById('banner').innerText").split())


def members(*others: str) -> list:
    ms = machines("n1", "n2", "n3", *others)
    for member, token in zip(ms[1:3], ms[0].init()):
        member.join(ms[0], token)
    await_status(ms[0], [], n2="up", n3="up")
    return ms


# --- shares ---

class NamedShare(Share):
    """The share of /etc/web, with the files `conf` and `other`, on a machine with the name of its directory."""

    def __init__(self, base: str, name: str, mount: str) -> None:
        os.chmod(base, 0o755)  # a report names only files that all users can list
        shell("mkdir %s; echo 0 | tee %s/conf %s/other" % (name, name, name), base)
        super().__init__(base, mount, mount + "/etc/web", base + "/" + name, TRIAL="yes")
        self.settle()

    def spawn(self, program=None):
        self.name = os.path.basename(self.directory)
        calls.put(self.place + "/etc/keelfs/mount.env", b"KEELFS_MACHINE=%s\n" % self.name.encode())
        super().spawn(program)

    def fix(self) -> str:
        """Waits until a change is held back, and returns the advice that `keelfs status` takes from the share."""
        line = tap.wait_until(lambda: re.search("^share_held_back\t.*", self.field("findings"), re.M), 60, "the warning")
        return line[0].split("\t")[2]


@contextlib.contextmanager
def two_shares() -> Iterator[tuple[PageHost, NamedShare, NamedShare]]:
    base = rig.directory()
    with mounted() as own, NamedShare(base, "n1", own.mounts[0]) as n1, NamedShare(base, "n2", own.mounts[0]) as n2:
        yield own, n1, n2


def run_undo(own: PageHost, command: str) -> None:
    """Runs the command as it was offered, and confirms it."""
    words = shlex.split(command)[1:]
    if not re.fullmatch(r"[\d.]+", words[-1]):  # only a terminal can confirm an undo without a number
        plan = remote.run("--endpoints", own.url, *words, "--dry-run", check=True).stdout
        words += re.findall(r"would undo ([\d.]+)", plan)
    remote.run("--endpoints", own.url, *words, "--yes", check=True)


def offered_undo(share: NamedShare) -> str:
    return re.findall("keelfs undo [^;]*", share.fix())[0]


def make_typo_and_good_edit(own: PageHost, n1: NamedShare, n2: NamedShare) -> str:
    """Returns the typo's revision, once the machines have failed with the edit too."""
    shell("echo typo >etc/web/conf", own.mounts[0])
    n1.fix(), n2.fix()
    typo = own.ask("kv/range", key=coded("/etc/web/conf"))["kvs"][0]["mod_revision"]
    tried = (n1.loads() + n2.loads()).count("typo")
    shell("echo good >other", n2.directory)
    tap.wait_until(lambda: own.get("/etc/web/other") == "good\n", 60, "the good edit")
    tap.wait_until(lambda: (n1.loads() + n2.loads()).count("typo") > tried, 60, "the trial of both changes")
    for share in n1, n2:
        share.settle("share_held_back")
    return typo


def expect_only_the_good_edit(*shares: NamedShare) -> None:
    for share in shares:
        tap.wait_until(lambda: (share.read("conf"), share.read("other")) == (b"0\n", b"good\n"), 60, "the files of " + share.name)
        share.settle()


@test(limit=300)
def the_undo_of_a_warning_names_the_typo_and_not_a_later_edit(_) -> None:
    with two_shares() as (own, n1, n2):
        typo = make_typo_and_good_edit(own, n1, n2)
        expect_equal([offered_undo(n1), offered_undo(n2)], ["keelfs undo /etc/web/conf " + typo] * 2)
        run_undo(own, offered_undo(n1))
        expect_only_the_good_edit(n1, n2)


@test(limit=400, soak="it waits for many trials")
def an_offered_undo_covers_failed_repairs_and_removals_and_is_never_a_guess(_) -> None:
    def on_mount(script: str, loaded: str) -> None:
        count = n1.loads().count(loaded)
        shell(script, root + "/etc/web")
        tap.wait_until(lambda: n1.loads().count(loaded) > count, 60, "the trial after " + script)
        n1.settle("share_held_back")

    def is_repaired() -> None:
        tap.wait_until(lambda: not n1.problems(), 60, "the repair")
        n1.settle()
        expect_equal(shell("cat conf other", root + "/etc/web"), "0\n0\n")

    with mounted() as own, NamedShare(rig.directory(), "n1", root := own.mounts[0]) as n1:
        on_mount("echo typo1 >conf", "typo1")
        on_mount("sleep 1.1; sed -i s/1/2/ conf", "typo2")
        run_undo(own, offered_undo(n1))
        is_repaired()

        calls.put(n1.place + "/deaf", b"")  # the next reload fails
        shell("rm other", root + "/etc/web")
        expect_equal(offered_undo(n1), "keelfs undo /etc/web/other")
        run_undo(own, offered_undo(n1))
        is_repaired()

        n1.kill()
        shell("echo typo3 >conf", root + "/etc/web")
        n1.spawn()
        n1.settle("share_held_back")
        expect("keelfs changes /etc/web;" in n1.fix() and "keelfs undo" not in n1.fix(), n1.fix())


@test(limit=200, soak="it waits for many trials")
def a_failed_reset_offers_no_undo_of_a_good_change(_) -> None:
    with mounted() as own, NamedShare(rig.directory(), "n1", own.mounts[0]) as n1:
        shell("echo good >other", n1.directory)
        n1.reload("the good edit")
        n1.kill()
        shell("chmod -R 777 .; echo typo >conf", n1.directory)
        n1.spawn()
        n1.settle("share_held_back")
        calls.put(n1.place + "/systemctl", calls.read(n1.place + "/systemctl").replace(b"value=-", b"exit 1"))
        expect("share_held_back" in n1.order("reset"), "the reset has not failed")
        expect(not re.search("keelfs (undo|changes)", n1.field("findings")), n1.field("findings"))


@test(limit=200, soak="it waits for many trials")
def the_undo_for_a_missing_source_restores_all_parts_of_its_removal(_) -> None:
    with mounted() as own, NamedShare(rig.directory(), "n1", root := own.mounts[0]) as n1:
        shell("mkdir sub; echo 0 | tee sub/{1..9}", n1.directory)
        n1.reload("the new files")
        n1.process.send_signal(signal.SIGSTOP)
        shell("rm -r etc/web/sub; sleep 2; rm -r etc/web", root)
        n1.process.send_signal(signal.SIGCONT)
        n1.settle("share_lost_track")
        run_undo(own, re.findall("keelfs undo [^;]*", n1.field("findings"))[0])
        n1.settle()
        expect_equal([shell("cat conf other sub/*", place) for place in (root + "/etc/web", n1.directory)], ["0\n" * 11] * 2)


@test(limit=400, soak=SLOW_BROWSER)
def the_undo_that_shares_offers_removes_the_typo(_) -> None:
    with two_shares() as (own, n1, n2), page(own.url, "shares") as b:
        make_typo_and_good_edit(own, n1, n2)
        b.sees("keelfs undo", limit=20)
        picture(b, "typo-on-the-mount")
        commands, text = {command for command in rows(b, ".command") if command.startswith("keelfs undo")}, b.text()
        expect_equal(len(commands), 1, commands)
        run_undo(own, commands.pop())
        expect_equal(shell("cat conf other", own.mounts[0] + "/etc/web"), "0\ngood\n", "the shared files")
        expect("the change to /etc/web/conf is only in the cluster" in text and n1.fix() in text, text)
        expect_only_the_good_edit(n1, n2)


@test(limit=400, soak=SLOW_BROWSER)
def a_failure_goes_after_its_repair(_) -> None:
    with two_shares() as (own, n1, n2), page(own.url, "shares") as b:
        shell("echo typo >etc/web/conf", own.mounts[0])
        n1.fix(), n2.fix()
        b.sees("failed", limit=20)
        (n2 if "typo" in n1.loads() else n1).kill()  # its record stays
        shell("echo 0 >etc/web/conf", own.mounts[0])
        tap.wait_until(lambda: "failed" not in b.text() and not rows(b, "main .ill, main .wrong"), 30, "no failure", 0.3)


@test(limit=400, soak=SLOW_BROWSER)
def a_new_file_that_is_held_back_says_where_it_is(_) -> None:
    with two_shares() as (own, _n1, n2), page(own.url, "shares") as b:
        shell("echo new >new; echo typo >conf", n2.directory)
        b.sees("/etc/web/new", limit=40)
        picture(b, "new-file")
        expect_equal(rows(b, "main section a.key"), ["/etc/web/", "/etc/web/conf"], "the links")
        b.sees("/etc/web/new is not in the cluster, but only on n2")


def start_reporter(machine, share: Share, stack: contextlib.ExitStack) -> None:
    """Makes the share the machine's own, for `keelfs status` and for the real reporter."""
    for folder in "run/systemd/system", "run/keelfs-report", "etc/systemd/system/multi-user.target.wants":
        os.makedirs(machine.root + "/" + folder)
    os.symlink(share.place + "/run/keelfs-share", machine.root + "/run/keelfs-share")
    machine.write("etc/systemd/system/multi-user.target.wants/keelfs-share@web.service", "")
    machine.write("systemctl", SYSTEMCTL)
    os.chmod(machine.root + "/systemctl", 0o755)
    machine.environment["PATH"] = machine.root + ":" + os.environ["PATH"]
    reporter = stack.enter_context(subprocess.Popen(["unshare", "--mount", "sh", "-c", REPORTER, rig.keelfs()],
                                                    env=machine.environment))
    stack.callback(reporter.kill)


@test(limit=600, soak=SLOW_BROWSER)
def a_typo_on_one_machine_is_blamed_on_that_machine(base: str) -> None:
    n1, _, _ = ms = members()
    with contextlib.ExitStack() as stack:
        shares = [stack.enter_context(NamedShare(rig.directory(), m.name, m.mount)) for m in ms]
        for m, share in zip(ms, shares):
            start_reporter(m, share, stack)
        b = stack.enter_context(page(stack.enter_context(contextlib.closing(Command(environment=n1.environment))).link))
        b.sees("Sign out", limit=30)
        shell("echo typo >conf", shares[1].directory)
        tap.wait_until(lambda: "held back" in banner(b), 90, "the banner", 0.3)
        shares[0].settle("share_held_back")
        problem, = [p for p in status(n1)["problems"] if "web" in p["text"]]
        fix = problem["fix"].split("; if n2 is gone for good")[0]
        expect_equal(banner(b), "Note: %s. Fix: %s Details" % (problem["text"], fix), "the banner")
        for part in "only on n2", "/etc/web/conf", "keelfs share web --reset":
            expect(part in banner(b), banner(b))
        b.click("Details")
        tap.wait_until(lambda: rows(b, "[aria-label='Machines of web'] tbody tr") ==
                       ["n2 holding back a change", "n1, n3 running"], 30, "the machines", 0.3)
        b.sees(problem["text"][1:])
        expect_equal((len(rows(b, ".conflict")), len(rows(b, ".ill"))), (1, 1), "the problems and the red machines")
        picture(b, "typo-on-n2")
        b.click("Members")
        b.sees("holding back a change", limit=20)
        picture(b, "members")
        shares[1].order("reset")
        tap.wait_until(lambda: not banner(b), 60, "no banner", 0.3)


# --- locks ---

@contextlib.contextmanager
def one_holder_and_two_waiters(own: PageHost) -> Iterator[list[subprocess.Popen]]:
    with contextlib.ExitStack() as stack:
        jobs = []
        for _ in range(3):
            command = ["flock", "--no-fork", own.mounts[0] + "/job", "sleep", "infinity"]
            jobs.append(stack.enter_context(subprocess.Popen(command)))
            stack.callback(jobs[-1].kill)
            tap.wait_until(lambda: calls.read(own.mounts[0] + "/.keelfs/locks").count(b"flock") == len(jobs), 30, "the request")
        yield jobs


@test(limit=120)
def the_waiters_on_the_holders_mount_are_listed_in_order(_) -> None:
    def lists(*jobs: subprocess.Popen) -> None:
        def claims() -> list[tuple[str, int]]:
            found = json.loads(remote.run("--endpoints", own.url, "locks", "-w", "json", check=True).stdout)
            return [(claim["state"], claim["pid"]) for claim in found["locks"]]
        wanted = [("holds" if job is jobs[0] else "waits", job.pid) for job in jobs]
        tap.wait_until(lambda: claims() == wanted, 20, str(wanted), 0.3)

    with mounted() as own, one_holder_and_two_waiters(own) as (holder, first, second):
        lists(holder, first, second)
        first.kill()
        lists(holder, second)
        holder.kill()
        lists(second)


@test(limit=180, soak=SLOW_BROWSER)
def the_page_lists_the_waiters_on_the_holders_mount(_) -> None:
    with mounted() as own, one_holder_and_two_waiters(own) as jobs, page(own.url, "leases") as b:
        claims = ["process %d on default (exclusive flock)" % job.pid for job in jobs]
        tap.wait_until(lambda: rows(b, "[aria-label='Locks and elections'] td") == [claims[0], " ".join(claims[1:])],
                       20, "the waiters", 0.3)
        picture(b, "locks")


@test(limit=180)
def one_users_long_lock_names_do_not_hide_anothers_lock(base: str) -> None:
    with contextlib.closing(PageHost(base)) as own:
        own.ask("lease/grant", TTL=600, ID=1)
        for key in ["/a/%d%s/1" % (n, "x" * (1 << 19)) for n in range(66)] + ["/b/job/1"]:
            own.ask("kv/put", key=coded(key), lease=1)
        for words in ("user add root:r", "user grant-role root root", "user add b:pw", "role add b",
                      "role grant-permission b readwrite /b/ --prefix", "user grant-role b b", "auth enable"):
            remote.run("--endpoints", own.url, *words.split(), check=True)
        found = json.loads(remote.run("--endpoints", own.url, "--user=b:pw", "locks", "-w", "json", check=True).stdout)
        expect_equal([(claim["name"], claim["state"]) for claim in found["locks"]], [("/b/job", "holds")])


# --- deployments ---

@test(limit=300, soak=SLOW_BROWSER)
def the_report_of_a_killed_agent_is_not_taken_for_the_present(base: str) -> None:
    with deployed.Deployment(base) as site, page(site.endpoints, "deploys/app") as b:
        first, _ = site.start("web1", "web2")
        site.deploy("good")
        deployer = site.paused(site.source("next"))
        deployer.process.kill()
        first.kill()
        b.sees("was not made stable", limit=60)
        picture(b, "killed-agent")
        expect_equal(rows(b, "[aria-label=Machines] .health")[0], "running, as last reported")
        b.sees("As last reported, it still runs on web1.")
        first.start()
        tap.wait_until(lambda: "it still runs" not in b.text(), 60, "the rollback", 0.3)


@test(limit=180, soak=SLOW_BROWSER)
def all_services_can_be_listed(base: str) -> None:
    def lists(count: int) -> None:
        tap.wait_until(lambda: len(rows(b, "[aria-label=Services] tbody tr")) == count, 20, "%d services" % count, 0.3)

    with contextlib.closing(PageHost(base)) as own, page(own.url, "deploys") as b:
        put_many(own, ["/deploy/s%03d/stable" % n for n in range(56)])
        lists(56)
        picture(b, "services")
        put_many(own, ["/deploy/s%03d/stable" % n for n in range(56, 103)])
        lists(100)
        b.click("Show more services")
        lists(103)


@test(limit=300, soak=SLOW_BROWSER)
def a_failed_deployment_keeps_its_message_after_the_next_one(base: str) -> None:
    def fail(number: int) -> None:
        site.launch(site.source("bad%d" % number, "fail-check"), "-m", "attempt número %d" % number).ends(1)

    def earlier() -> list[str]:
        return rows(b, "[aria-label='Earlier failures'] td:nth-child(2)")

    with deployed.Deployment(base) as site, page(site.endpoints, "deploys/app") as b:
        site.start("web")
        fail(0)
        b.sees("(attempt número 0) failed", limit=20)
        expect("attempt número 0" in site.keelfs("deploy", "app", "--status"), "the command lacks the message")
        site.deploy("good")
        tap.wait_until(lambda: earlier() == ["attempt número 0"] and not rows(b, ".conflict"), 20, "the earlier failure", 0.3)
        for number in range(1, 8):
            fail(number)
        tap.wait_until(lambda: earlier() == ["attempt número %d" % n for n in range(6, 1, -1)], 20, "five failures", 0.3)
        picture(b, "failures")
        expect_equal(site.keelfs("get", "/deploy/app/messages/attempt-", "--prefix", "--keys-only").count("attempt-"), 6)


# --- machines ---

@test(limit=400, soak=SLOW_BROWSER)
def a_stopped_agent_and_a_lost_quorum_have_the_words_of_status(_) -> None:
    n1, n2, n3 = members()
    os.makedirs(n2.root + "/run/keelfs-report")
    n2.write("run/keelfs-report/services", "app,agent,stopped")
    n1.run("put", "/deploy/app/machines/n2", "state: idle\nrelease: original\nconfirmed: original\nstep: 0\n")
    expect("keelfs-agent@app: stopped on n2" in n1.run("status"), n1.run("status"))
    with contextlib.closing(Command(environment=n1.environment)) as ui, page(ui.link) as b:
        b.click("Deploys")
        b.click("app")
        tap.wait_until(lambda: rows(b, "[aria-label=Machines] .health") == ["stopped"], 20, "the stopped agent", 0.3)
        b.click("Members")
        n2.stop()
        n3.stop()
        await_status(n1, ["no_quorum", "member_down", "member_down"], n1="no leader")
        b.sees("No quorum: 1 of 3 members running, and writes need 2.", "no leader", limit=40)
        picture(b, "no-quorum")
        expect("etcdserver" not in b.text(), b.text())


@test(limit=400, soak=SLOW_BROWSER)
def a_machine_stays_down_when_members_restart(_) -> None:
    def is_down() -> bool:
        return any(re.match(r"web \w+ mount down ", row) for row in rows(b, "[aria-label=Machines] tbody tr"))

    n1, n2, n3, web = members("web")
    mount_only(web, n1)
    await_status(n1, [], web="up")
    web.stop(signal.SIGKILL)
    await_status(n1, ["mount_down"], limit=120, web="down")
    leader = next(m for m in (n1, n2, n3) for row in status(n1)["machines"] if (row["name"], row["role"]) == (m.name, "leader"))
    other = n2 if leader is n1 else n1
    with contextlib.closing(Command(environment=other.environment)) as ui, page(ui.link) as b:
        b.click("Members")
        tap.wait_until(is_down, 30, "the machine's row", 0.3)
        leader.stop(signal.SIGKILL)
        b.sees(leader.name + " is down", limit=30)
        expect(is_down() and "no recent contact with mount-only machines: web" in b.text(), b.text())
        leader.start()
        expect_equal(states(status(other))["web"], "down")


@test(limit=300, soak=SLOW_BROWSER)
def the_witness_and_a_server_that_works_alone_have_the_words_of_status(_) -> None:
    pair = witness.Pair()
    n1, n2 = pair.members
    with contextlib.closing(Command(environment=n1.environment)) as ui, page(ui.link) as b:
        b.click("Members")
        b.sees("Witness: %s, ready" % pair.witness.address, limit=30)
        witness.kill(n2, n1, pair.witness)
        alone = await_status(n1, ["works_alone", "member_down"])["problems"][0]
        b.sees("Witness: %s, in use" % pair.witness.address, alone["fix"], limit=30)
        expect(banner(b).startswith("Warning: " + alone["text"]), banner(b))
        picture(b, "works-alone")
        n2.start()
        tap.wait_until(lambda: not banner(b), 90, "no banner", 0.3)
        witness.await_both(n1, pair.witness)
        pair.witness.stop()
        n2.stop(signal.SIGKILL)
        b.sees("No quorum: n2 may be working alone, and the witness cannot tell.", limit=40)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
