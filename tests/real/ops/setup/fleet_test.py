#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real fleet" tier=ci seconds=600
"""Machines that join and leave without a person, and credentials for jobs (docs/operations/CLUSTER.md)."""

import glob
import http.client
import json
import os
import signal
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import joined, rig, tap
from harness.joined import form, machines
from harness.tap import expect, expect_equal, test

SILENCE = 10 * tap.SLOW
EPHEMERAL = ("--ephemeral", "--remove-after", "%ds" % SILENCE)
WAITS = "it waits for several periods of silence"


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def is_denied(machine, *words):
    done = machine.attempt(*words)
    expect(done.returncode == 0 or "permission denied" in done.stderr, "%s: %s" % (words, done))
    return done.returncode != 0


def listed(member, what):
    return json.loads(member.run(what, "list", "-w", "json"))[what + "s"]


def mount_names(member):
    return sorted(m["name"] for m in listed(member, "machine") if m["kind"] != "member")


def join_at_once(fleet, members, token):
    """Each machine tries the members in another order. Returns the machines that were admitted, and the errors."""
    def join(index):
        addresses = [members[(index + i) % len(members)].address for i in range(len(members))]
        machine = fleet[index]
        done = machine.attempt("join", "--mount-only", ",".join(addresses), token, "--name", machine.name,
                               "--timeout", "%ds" % (120 * tap.SLOW))
        machine.note_command(done.stdout)
        return done
    with ThreadPoolExecutor(len(fleet)) as pool:
        results = list(pool.map(join, range(len(fleet))))
    return ([machine for machine, done in zip(fleet, results) if done.returncode == 0],
            [done.stderr for done in results if done.returncode != 0])


def expect_clean(member):
    """No trace of mount-only machines or tokens is left."""
    tap.wait_until(lambda: not [name for name in member.run("user", "list").split()
                                if name.startswith(("keelfs.use.", "keelfs.token."))], 60,
                   "the end of the token's records", pause=0.5)
    expect_equal((mount_names(member), member.run("role", "list").split()), ([], ["root"]), "machines and roles")
    expect_equal(member.run("get", "/deploy/app/machines/", "--prefix", "--keys-only").split(), [], "reports")


@test(limit=120)
def a_token_admits_its_count_of_racing_machines(_):
    n1, n2, late, *fleet = machines("n1", "n2", "late", *["web%d" % i for i in range(8)])
    form(n1, n2)
    for flags in (["--count", "2"], ["--ephemeral"]):
        contains(n1.run("token", "create", *flags, status=128), "need --mount-only or --agent")
    for flags in (["--count", "0"], ["--remove-after", "1m"], ["--ephemeral", "--remove-after", "9s"]):
        n1.run("token", "create", "--mount-only", *flags, status=128)
    token = n1.token("--mount-only", "--prefix", "/app/", "--count", "5")
    admitted, errors = join_at_once(fleet, [n1, n2], token)
    expect_equal((len(admitted), mount_names(n1)), (5, [m.name for m in admitted]), "machines, with %s" % errors)
    for error in errors:
        contains(error, "has admitted all of its 5 machines")
    expect_equal([(t["count"], t["used"]) for t in listed(n2, "token")], [(5, 5)])
    web = admitted[0]
    expect_equal([is_denied(web, "put", key, "1") for key in ("/app/a", "/a")], [False, True])
    expect_equal(json.loads(web.set_up("join", "--mount-only", n1.address, token, "-w", "json"))["changed"], False)
    os.remove(web.root + "/etc/keelfs/mount.env")  # as if the response had been lost
    web.write(web.pki + "/unfinished", "")
    web.set_up("join", "--mount-only", n2.address, token)
    n1.run("machine", "remove", web.name)
    os.remove(web.root + "/etc/keelfs/mount.env")
    web.write(web.pki + "/unfinished", "")
    contains(web.set_up("join", "--mount-only", n2.address, token, status=1), "has admitted all")

    expired, revoked = (n1.token("--mount-only", "--count", "9", "--ttl", ttl) for ttl in ("1s", "1h"))
    web.set_up("join", "--mount-only", n1.address, revoked)
    contains(late.set_up("join", n1.address, revoked.replace("-mount-", "-member-"), status=1), "admits a mount only")
    parts = revoked.split("-")
    wrong = "-".join(parts[:3] + ["0" * 32, parts[4]])
    contains(late.set_up("join", "--mount-only", n1.address, wrong, status=1), "unknown, expired, revoked")
    contains(n2.run("token", "revoke", revoked), "stay in the cluster")
    tap.wait_until(lambda: len(listed(n1, "token")) == 1, 60, "the token's expiry", pause=0.5)
    for refused in (expired, revoked):
        contains(late.set_up("join", "--mount-only", n1.address, refused, status=1), "unknown, expired, revoked")
    expect(not is_denied(web, "get", "/a"), "a revocation removed a machine")


@test(limit=120)
def a_machines_status_shows_the_current_members_and_no_other_machine(_):
    def rows():
        return [(m["name"], m["id"]) for m in json.loads(web.attempt("status", "-w", "json").stdout)["machines"]]

    n1, n2, web, other = machines("n1", "n2", "web", "other")
    form(n1)
    join_at_once([web, other], [n1], n1.token("--mount-only", "--count=2"))
    expect_equal(rows(), [("n1", n1.id()), ("web", web.id())])
    n2.join(n1, n1.token())
    n2.stop(signal.SIGKILL)  # so that the report comes from n1
    expect_equal(rows(), [("n1", n1.id()), ("n2", n2.id()), ("web", web.id())])


@test(limit=400, soak="it runs 400 joins")
def a_call_costs_no_more_beside_many_machines(_):
    def loop_ns():
        with open("/proc/%d/schedstat" % n1.process.pid) as f:
            return int(f.read().split()[0])

    def cost(machine, operation, machine_id):
        """Returns the event loop's CPU time for a call, without its handshake."""
        connection = http.client.HTTPSConnection(n1.address, context=joined.context(n1, machine))
        connection.connect()
        time.sleep(0.02)
        before = loop_ns()
        connection.request("POST", "/" + operation, "id=%s\0" % machine_id)
        expect_equal(connection.getresponse().status, 200)
        time.sleep(0.002)
        used = loop_ns() - before
        connection.close()
        return used

    def costs_with(size):
        for machine in fleet[len(mount_names(n1)):size]:
            machine.set_up("join", "--mount-only", n1.address, token)
        ids = {m["name"]: m["id"] for m in listed(n1, "machine")}
        n1.stop()
        n1.start()
        first_calls = [cost(m, "heartbeat", ids[m.name]) for m in fleet[:size]]
        return min(first_calls[-20:]), min(cost(m, "report", ids[m.name]) for m in fleet[:20])

    n1, *fleet = machines("n1", *("web%d" % n for n in range(400)))
    form(n1)
    token = n1.token("--mount-only", "--count=400")
    for call, few, many in zip(("first call", "report"), costs_with(20), costs_with(400)):
        print("# a %s: %d ns beside 20 machines, %d beside 400" % (call, few, many))
        tap.expect_rate(many < 2 * few, "a %s costs more in a large fleet" % call)


@test(limit=120)
def join_waits_for_one_of_several_addresses(_):
    n1, absent, web = machines("n1", "absent", "web")
    n1.init()
    token = n1.token("--mount-only")
    n1.stop()
    addresses = absent.address + "," + n1.address
    contains(web.set_up("join", "--mount-only", addresses, token, "--timeout", "1s", status=1), "member is running")
    contains(web.set_up("join", "--mount-only", ",", token, status=128), "address is empty")
    with subprocess.Popen([web.binary, "join", "--mount-only", addresses, token, "--name", "web", "--timeout", "1h"],
                          env=web.environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
                          preexec_fn=rig.die_with_parent) as join:
        contains(join.stderr.readline(), "Waiting for the cluster")
        if tap.LONG:
            time.sleep(20)
        n1.start()
        errors = join.stderr.read()
        expect_equal(join.wait(), 0, "the exit status, with " + errors)
    expect_equal(mount_names(n1), ["web"])


@test(limit=120, soak="it waits for several timeouts")
def a_short_timeout_leaves_a_slow_member_its_five_seconds(_):
    n1, web = machines("n1", "web")
    n1.init()
    token = n1.token("--mount-only")
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as pool:
        addresses = "127.0.0.1:%d,%s" % (silent.getsockname()[1], n1.address)
        n1.process.send_signal(signal.SIGSTOP)
        join = pool.submit(web.set_up, "join", "--mount-only", addresses, token, "--timeout", "5s")
        with silent.accept()[0] as first:
            while first.recv(4096):  # until the command goes on to n1
                pass
        time.sleep(4)
        n1.process.send_signal(signal.SIGCONT)
        join.result()
    expect_equal(mount_names(n1), ["web"])


@test(limit=180)
def a_silent_ephemeral_machine_is_removed_and_frees_its_name(_):
    n1, running, gone, successor, lasting = machines("n1", "running", "gone", "successor", "lasting")
    n1.init("--tokens", "0")
    token = n1.token("--agent", "app", "--count", "9", *EPHEMERAL)
    running.join(n1, token, "--mount-only")
    lasting.set_up("join", "--mount-only", n1.address, n1.token("--agent", "app", "--count", "2"))
    began = time.monotonic()
    gone.set_up("join", "--mount-only", n1.address, token)
    gone.run("put", "/deploy/app/machines/gone", "state: idle\n")
    successor.name = "gone"
    successor.set_up("join", "--mount-only", n1.address, token, "--timeout", "%ds" % (9 * SILENCE))
    expect(time.monotonic() - began >= SILENCE, "the name was free before the silence had ended")
    expect_equal(n1.run("get", "/deploy/app/machines/gone"), "", "the removed machine's report")
    expect_equal({m["id"] for m in listed(n1, "machine")}, {m.id() for m in (n1, running, successor, lasting)})
    n1.run("machine", "remove", "gone")
    expect_equal(json.loads(gone.set_up("join", "--mount-only", n1.address, token, "-w", "json"))["changed"], True)
    gone.run("put", "/deploy/app/machines/gone", "state: idle\n")
    expect_equal(sorted(t["used"] for t in listed(n1, "token")), [1, 4])


@test(limit=400, soak="it runs 60 joins")
def fifty_machines_join_at_once_and_vanish(_):
    n1, n2, n3, running, *fleet = machines("n1", "n2", "n3", "running", *["web%02d" % i for i in range(60)])
    form(n1, n2, n3)
    token = n2.token("--agent", "app", "--count", "51", "--ephemeral", "--remove-after", "%ds" % (3 * SILENCE))
    running.join(n2, token, "--mount-only")
    reports = n2.mount + "/deploy/app/machines/"
    os.makedirs(reports)
    for machine in fleet:
        n2.write(reports + machine.name, "state: idle\n")
    admitted, errors = join_at_once(fleet, [n1, n2, n3], token)
    expect_equal(len(admitted), 50, "machines, with %s" % errors)
    expect(all("has admitted all of its 51" in error for error in errors), str(errors))
    tap.wait_until(lambda: mount_names(n2) == ["running"], 120, "the removals", pause=0.5)
    refused = sorted(machine.name for machine in fleet if machine not in admitted)
    expect_equal(sorted(os.listdir(reports)), refused, "remaining reports")
    n2.run("del", "/deploy/", "--prefix")
    running.stop(signal.SIGKILL)
    tap.wait_until(lambda: not mount_names(n2), 120, "the last removal", pause=0.5)
    n2.run("token", "revoke", token)
    expect_clean(n2)
    status = json.loads(n2.attempt("status", "-w", "json", "--command-timeout=30s").stdout)
    expect_equal([p for p in status["problems"] if p["severity"] != "note"], [])


@test(limit=120, soak="it starts three members")
def racing_machines_of_one_name_admit_one_agent(_):
    n1, n2, n3, *fleet = machines("n1", "n2", "n3", *["web%d" % i for i in range(6)])
    form(n1, n2, n3)
    for machine in fleet:
        machine.name = "clone"
    admitted, errors = join_at_once(fleet, [n1, n2, n3], n1.token("--agent", "app", "--count", "9"))
    expect_equal((len(admitted), mount_names(n1)), (1, ["clone"]), "machines, with %s" % errors)


@test(limit=400, soak=WAITS)
def an_outage_of_the_cluster_removes_no_machine(_):
    n1, n2, n3, web, off = machines("n1", "n2", "n3", "web", "off")
    form(n1, n2, n3)
    token = n1.token("--mount-only", "--count", "9", *EPHEMERAL)
    web.join(n1, token, "--mount-only")
    off.join(n1, token, "--mount-only")

    def pause(processes, how):
        for machine in processes:
            machine.process.send_signal(how)

    # The machine `off` is silent during each outage, and for half a period after it.
    for members, kills in (([n1, n2, n3], False), ([n2, n3], False), ([n1, n2, n3], True), ([n1, n2], True)):
        pause([off], signal.SIGSTOP)
        if kills:
            for member in members:
                member.stop(signal.SIGKILL)
        else:
            pause(members, signal.SIGSTOP)
        time.sleep(1.5 * SILENCE)
        if kills:
            for member in members:
                member.launch()
        else:
            pause(members, signal.SIGCONT)
        time.sleep(0.5 * SILENCE)
        pause([off], signal.SIGCONT)
        time.sleep(0.5 * SILENCE)
        expect_equal(mount_names(n3), ["off", "web"], "machines after an outage of %d members" % len(members))
    n1.stop(signal.SIGKILL)
    off.stop(signal.SIGKILL)
    tap.wait_until(lambda: mount_names(n2) == ["web"], 60, "a removal while one member is down", pause=0.5)


@test(limit=200, soak=WAITS)
def a_wrong_clock_removes_no_machine(_):
    found = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not found:
        raise tap.Skip("libfaketime is missing")
    n1, web = machines("n1", "web")

    def set_clock(machine, error):
        machine.write("clock.new", error + "\n")
        os.rename(machine.root + "/clock.new", machine.root + "/clock")

    for machine in (n1, web):
        set_clock(machine, "+0")
        machine.environment.update(LD_PRELOAD=found[0], FAKETIME_TIMESTAMP_FILE=machine.root + "/clock",
                                   FAKETIME_NO_CACHE="1", FAKETIME_DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1")
    n1.init()
    web.join(n1, n1.token("--mount-only", *EPHEMERAL), "--mount-only")
    for machine, error in ((n1, "+400d"), (web, "-400d")):
        set_clock(machine, error)
        time.sleep(2 * SILENCE)
        set_clock(machine, "+0")
        tap.wait_until(lambda: n1.attempt("machine", "list").returncode == 0, 60, "a valid certificate", pause=0.5)
        expect_equal(mount_names(n1), ["web"], "machines after a clock error of %s on %s" % (error, machine.name))
    contains(web.log(), "cannot renew the certificate")


def change_access(member, web):
    def change(*flags):
        return json.loads(member.run("machine", "set", "web", "-w", "json", *flags))["changed"]

    def remount(options):
        tap.wait_until(lambda: "KEELFS_MOUNT_OPTIONS='%s'" % options in web.read("etc/keelfs/mount.env"), 60, options, pause=0.5)
        web.stop()
        web.start()

    def denials(*keys):
        return [is_denied(web, "get", key) for key in keys]

    web.run("put", "/deploy/a/machines/web", "state: idle\n")
    expect_equal([change("--agent", "b", "--agent", "c") for _ in range(2)], [True, False])
    expect_equal(denials("/deploy/a/stable", "/deploy/b/stable", "/deploy/c/stable"), [True, False, False])
    expect_equal(member.run("get", "/deploy/a/machines/web"), "", "the report for a lost service")
    remount("prefix=/deploy/b/,ro,consistency=available")
    web.run("put", "/deploy/c/machines/web", "state: idle\n")
    contains(member.run("machine", "set", "web", "--no-agents", status=1), "nothing left to mount")
    change("--prefix", "/app/", "--prefix", "/shared/", "--read-only=false", "--agent", "c")
    expect_equal(denials("/deploy/b/stable", "/deploy/c/stable", "/shared/a", "/a"), [True, False, False, True])
    remount("prefix=/app/,consistency=available")
    web.write("cluster/a", "1")
    expect_equal(member.read("cluster/app/a"), "1")
    contains(member.run("get", "/deploy/c/machines/web"), "idle")
    change("--read-only")
    expect(is_denied(web, "put", "/app/a", "2"), "a read-only machine can write")
    contains(member.run("machine", "set", member.name, "--read-only", status=1), "is a member")
    expect_equal([(m["id"], m["prefix"], m["other_prefixes"], m["agents"]) for m in listed(member, "machine")
                  if m["name"] == "web"], [(web.id(), "/app/", ["/shared/"], ["c"])])


@test(limit=120)
def a_machines_prefixes_and_services_change_without_leaving(_):
    n1, web = machines("n1", "web")
    n1.init()
    web.join(n1, n1.token("--agent", "a"), "--mount-only", "--mount-options", "consistency=available")
    change_access(n1, web)


@test(limit=90)
def a_credential_deploys_one_service_and_nothing_else(_):
    n1, job = machines("n1", "job")
    n1.init()

    def issue(user, *flags):
        n1.run("cert", "issue", user, job.root + "/" + user, *flags)
        return ["--endpoints", job.read(user + "/endpoints"), *joined.credentials(job.root + "/" + user, "client")]

    ci = issue("ci", "--deploy", "app")
    os.mkdir(job.root + "/source")
    job.write("source/a", "1")
    contains(job.run("deploy", "app", job.root + "/source", "--skip-offline", *ci), "deployed")
    for words in (["deploy", "app2", job.root + "/source", "--skip-offline"], ["get", "/deploy/", "--prefix"],
                  ["put", "/deploy/app", "1"], ["get", "/a"], ["user", "list"], ["snapshot", "save", job.root + "/s"]):
        expect(is_denied(job, *words, *ci), "the job may run %s" % words)
    issue("ci")
    expect(not is_denied(job, "get", "/deploy/app/stable", *ci), "a renewal removed the access")
    issue("ci", "--prefix", "/a/", "--prefix", "/b/", "--read-only")
    expect_equal([is_denied(job, *words, *ci) for words in (["get", "/deploy/app/stable"], ["get", "/a/1"], ["get", "/b/1"],
                                                            ["put", "/a/1", "1"])], [True, False, False, True])
    for user, flags, status, error in (("root", ["--deploy", "app"], 1, "has the role 'root'"),
                                       ("keelfs.ca.1", ["--deploy", "app"], 1, "reserved"),
                                       ("x", ["--deploy", "a/b"], 128, "name of one service"),
                                       ("x", ["--prefix", "/a"], 128, "end with a slash"),
                                       ("x", ["--deploy", "app", "--lifetime", "1s"], 1, "10 seconds"),
                                       ("x", ["--deploy", "app", "--read-only"], 128, "needs --prefix")):
        contains(n1.run("cert", "issue", user, job.root + "/refused", *flags, status=status), error)
    expect("x" not in n1.run("user", "list").split(), "a refused command created its user")
    n1.run("user", "delete", "ci")
    expect(job.attempt("get", "/a/1", "--dial-timeout", "1s", *ci).returncode != 0, "a revoked credential works")
    contains(n1.run("cert", "issue", "ci", job.root + "/again", "--deploy", "app", status=1), "would work again")
    expect("ci" not in n1.run("user", "list").split(), "a revoked credential's user is back")
    n1.run("user", "add", "ci", "--no-password")
    expect(not is_denied(job, "get", "/deploy/app/stable", *issue("ci", "--deploy", "app")), "the way out fails")


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
