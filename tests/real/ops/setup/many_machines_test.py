#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real many_machines" tier=ci seconds=2000
"""Data format 8, which admits more than 1 MiB of users, roles and machines."""

import contextlib
import json
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import crowd, rig, tap
from harness.browser import Browser
from harness.joined import machines
from harness.ports import free_ports
from harness.tap import expect, expect_equal, test


def contains(text, part):
    expect(part in text, "%r is not in:\n%s" % (part, text))


def grant(member, size, number):
    return member.attempt("role", "grant-permission", "large", "read", "/%0*d" % (size, number)).returncode == 0


def names(member):
    return sorted(m["name"] for m in json.loads(member.run("machine", "list", "-w", "json"))["machines"])


@test(limit=180)
def machines_join_beyond_1_MiB_of_roles(_):
    n1, n2, web = machines("n1", "n2", "web")
    n2.join(n1, n1.init()[0])
    n1.run("role", "add", "large")
    for number in range(14):
        expect(grant((n1, n2)[number % 2], 100000, number), "permission %d was refused" % number)
    web.join(n2, n2.token("--mount-only"), "--mount-only")
    expect_equal(names(n1), ["n1", "n2", "web"])


def cpu_ms(member):
    return 1000 * time.clock_gettime(~member.process.pid << 3 | 2)  # the clock of clock_getcpuclockid(3)


def join_cost(members, token, prefix):
    """Returns the CPU time of all members for one join, in the cheapest of five rounds."""
    costs = []
    for number in range(5):
        before = sum(map(cpu_ms, members))
        crowd.join(members[0], token, ["%s-%d-%d" % (prefix, number, i) for i in range(20)])
        costs.append((sum(map(cpu_ms, members)) - before) / 20)
    return min(costs)


def timed(member, *words):
    began = time.monotonic()
    done = member.attempt(*words)
    tap.note("%s: %.1f s" % (" ".join(words[:2]), time.monotonic() - began))
    return done.stdout


def check_web_page(member, total):
    ui = rig.Process([member.binary, "ui"], env=member.environment, text=True, stdout=subprocess.PIPE,
                     stderr=subprocess.DEVNULL, preexec_fn=rig.die_with_parent)
    with contextlib.closing(Browser(rig.directory())) as b:
        b.open(ui.stdout.readline().strip())
        b.sees("Sign out", limit=30)
        b.click("Members")
        b.sees("leader", "More machines: %d." % (total - 500), limit=60)
    ui.terminate()
    ui.wait()


def etcd_users(member):
    """Returns how many machines stock etcd finds in the member's snapshot."""
    base = rig.directory()
    url, peer = ("http://127.0.0.1:%d" % port for port in free_ports(2))
    member.run("snapshot", "save", "--command-timeout=60s", base + "/db")
    subprocess.run(["etcdctl", "snapshot", "restore", base + "/db", "--data-dir", base + "/data"], check=True,
                   capture_output=True)
    pki = member.pki
    url = url.replace("http:", "https:")
    with open(base + "/log", "wb") as log:
        etcd = rig.Process(["etcd", "--data-dir", base + "/data", "--listen-client-urls", url, "--advertise-client-urls", url,
                            "--listen-peer-urls", peer, "--client-cert-auth", "--trusted-ca-file", pki + "/ca.crt",
                            "--cert-file", pki + "/machine.crt", "--key-file", pki + "/machine.key"],
                           stdout=log, stderr=log, preexec_fn=rig.die_with_parent)
    try:
        ask = ["etcdctl", "--endpoints", url, *member.credentials(), "user", "list"]
        listed = tap.wait_until(lambda: subprocess.run(ask, capture_output=True, text=True).stdout, 60, "etcd's users")
        return listed.count("keelfs.machine.")
    finally:
        etcd.kill()
        etcd.wait()


@test(limit=1800, needs=["etcd", "etcdctl"], soak="it joins 10,000 machines")
def a_cluster_with_ten_thousand_machines_is_joined_listed_saved_and_recovered(_):
    n1, n2, n3, late, web, *fresh = machines("n1", "n2", "n3", "late", "web", "etcd", "compact")
    members = [n1, n2, n3]
    for member, token in zip((n2, n3), n1.init()):
        member.join(n1, token)
    token = n1.token("--mount-only", "--count=20000", "--ttl=24h")
    beside_few = join_cost(members, token, "early")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda m: crowd.join(m, token, ["%s-%d.example.com" % (m.name, i) for i in range(3300)]), members))
    beside_many = join_cost(members, token, "last")
    tap.note("a join costs the members %.1f ms beside few machines, and %.1f ms beside 10,000" % (beside_few, beside_many))
    web.join(n2, token, "--mount-only")
    total = 10100 + 4
    expect_equal(len(timed(n1, "machine", "list").splitlines()), total)
    expect_equal(len(json.loads(timed(n1, "status", "-w", "json"))["machines"]), total)
    expect_equal(len(json.loads(timed(web, "status", "-w", "json"))["machines"]), 4)
    check_web_page(n1, total)
    n1.run("machine", "remove", "n2-7.example.com")
    late.join(n1, n1.token())
    expect_equal(len(names(late)), total)
    expect_equal(etcd_users(n1), total)

    for name, flags in (("etcd", []), ("compact", ["--compact"])):
        n1.run("snapshot", "save", "--command-timeout=60s", *flags, n1.root + "/" + name)
    for member in (n1, n2, late):
        member.stop(signal.SIGKILL)
    tap.wait_until(lambda: n3.attempt("recover", "--yes").returncode == 0, 60, "the recovery")
    tap.ended(n3.process)
    n3.start()
    tap.wait_until(lambda: len(n3.attempt("machine", "list").stdout.splitlines()) == total - 3, 60, "the revocations")
    n3.stop()
    for restored in fresh:
        restored.set_up("restore", n1.root + "/" + restored.name, "--address", "127.0.0.1", stdin=subprocess.DEVNULL)
        restored.start()
        expect_equal(len([name for name in names(restored) if "-" in name]), 10100 - 1)
        restored.stop()
    expect(beside_many <= 1.5 * beside_few, "a join is too expensive beside 10,000 machines")


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
