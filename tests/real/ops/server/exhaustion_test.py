#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real exhaustion" tier=ci seconds=500
"""What runs out is announced, and what is obsolete is removed (docs/operations/MONITORING.md and CLUSTER.md)."""

import glob
import json
import os
import re
import subprocess

from harness import joined, metrics, rig, tap
from harness.status import await_status, contains
from harness.tap import expect, expect_equal, test


def go_to(machine, day):
    """Sets the machine's calendar. The first call must precede its start."""
    library = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    if not library:
        raise tap.Skip("libfaketime is missing")
    rig.skip_with_asan("libfaketime")
    machine.write("clock.new", "+%d\n" % (day * 86400))
    os.rename(machine.root + "/clock.new", machine.root + "/clock")
    machine.environment.update(LD_PRELOAD=library[0], FAKETIME_TIMESTAMP_FILE=machine.root + "/clock", FAKETIME_NO_CACHE="1",
                               FAKETIME_DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1")


def errors_of(machine, *words):
    done = machine.attempt(*words)
    expect_equal(done.returncode, 0, done.stderr)
    return done.stderr


def shown(machine, *codes):
    return json.dumps(await_status(machine, sorted(codes))["problems"])


def await_metric(machine, *codes):
    def exported():
        page = metrics.page(machine.url, joined.context(machine, machine))
        return re.findall(r'keelfs_status_problems{code="(\w+)",severity="warning"} 1', page)
    tap.wait_until(lambda: sorted(exported()) == sorted(codes), 30, "the metric with %s" % (codes,), pause=0.5)


@test(limit=180)
def each_thing_that_runs_out_is_in_status_and_the_metric_until_it_is_fixed(_):
    n1, *fleet = joined.machines("n1", "a", "b")
    go_to(n1, 0)
    n1.init("--backup-dir=")
    n1.token("--mount-only", "--ttl=30d")
    token = n1.token("--agent=web", "--count=100", "--ttl=30d")
    for lifetime in ("365d", "28d"):  # the second replaces the first
        n1.run("cert", "issue", "ci", n1.root + "/ci", "--deploy=web", "--lifetime", lifetime)
    n1.run("quota", "set", "/team/", "1000")
    n1.run("put", "/team/f", "x" * 800)
    mirror = subprocess.Popen([n1.binary, "make-mirror", "--standby", "--prefix=/team/", "--dest-prefix=/copy/", n1.url,
                               *(re.sub("^--", "--dest-", word) for word in n1.credentials())],
                              env=n1.environment, stdout=subprocess.PIPE, text=True)
    expect(any(line.startswith("standby:") for line in mirror.stdout), "the mirror has ended")
    shown(n1)
    mirror.kill()
    mirror.wait()

    small = n1.token("--agent=web", "--count=2", "--ephemeral", "--ttl=30d")
    for machine in fleet:
        machine.set_up("join", n1.address, small, "--mount-only")
        n1.run("machine", "remove", machine.name)
    n1.run("put", "/team/f", "x" * 950)
    go_to(n1, 25)
    codes = ("client_certificate_expires", "token_expires", "token_nearly_used_up", "prefix_quota_nearly_full", "standby_stopped")
    contains(shown(n1, *codes), "--lifetime 28d;", "(in 4 days)", "used 2 of 2", "/team/ (96 %)", "'/copy/' is 25 days behind")
    await_metric(n1, *codes)

    expect_equal(errors_of(n1, "cert", "issue", "ci", n1.root + "/ci", "--lifetime=28d"), "")
    n1.run("token", "revoke", token)
    n1.run("token", "revoke", small)
    n1.run("quota", "set", "/team/", "2000")
    n1.run("standby", "promote", "--prefix=/copy/")
    shown(n1)
    await_metric(n1)


@test(limit=180)
def a_deleted_user_is_forgotten_when_no_trusted_certificate_is_left(_):
    def issue(user, lifetime, status=0):
        return n1.run("cert", "issue", user, n1.root + "/" + user, "--prefix=/app/", "--lifetime", lifetime, status=status)

    def await_left(records, roles):
        tap.wait_until(lambda: [re.findall(r"keelfs\.client\.(\w+)", n1.attempt(kind, "list").stdout)
                                for kind in ("user", "role")] == [records, roles], 30, "%s and %s" % (records, roles), pause=0.3)

    n1, = joined.machines("n1")
    go_to(n1, 0)
    n1.init("--backup-dir=")
    for user, lifetime in (("both", "20d"), ("kept", "300d"), ("lent", "1d"), ("short", "1d"), ("long", "300d")):
        issue(user, lifetime)
    n1.run("user", "grant-role", "kept", "keelfs.client.lent")
    n1.attempt("ca", "rotate")
    shown(n1, "ca_rotation_unfinished")
    issue("both", "1d")
    for user in ("both", "lent", "short", "long"):
        n1.run("user", "delete", user)
    go_to(n1, 2)
    await_left(["both", "kept", "long"], ["both", "kept", "lent", "long"])
    contains(issue("both", "1d", status=1), "would work again")
    go_to(n1, 21)
    await_left(["kept", "long"], ["kept", "lent", "long"])
    n1.run("ca", "rotate", "--force")
    await_left([], ["kept", "lent"])
    shown(n1)


@test(limit=120)
def tokens_and_renewals_say_what_they_grant(_):
    n1, = joined.machines("n1")
    n1.init()
    for flags, access in (("", "all keys"), ("--mount-only --read-only", "nothing"),
                          ("--agent=web", "only its own reports for web"),
                          ("--agent=web --mount-only --prefix=/a/ --prefix=/", "all keys"),
                          ("--agent=web --mount-only --prefix=/deploy/",
                           "the keys below /deploy/, and its own reports for web"),
                          ("--mount-only --prefix=/a/ --prefix=/b/", "the keys below /a/,/b/")):
        said = errors_of(n1, "token", "create", *flags.split())
        contains(said, "may write %s.\n" % access)
        expect_equal("warning" in said.lower(), "--agent=web --mount-only" in flags, said)
    contains(n1.run("token", "create", "--agent=web", "--mount-only", status=128), "add --prefix or --read-only")
    for form in ("simple", "json"):
        with open(n1.root + "/recovery.key", "w") as output:
            os.fchmod(output.fileno(), 0o644)
            subprocess.run([n1.binary, "recovery-key", "create", "--replace", "-w", form], env=n1.environment,
                           stdout=output, stderr=subprocess.DEVNULL, check=True)
            expect_equal(os.fstat(output.fileno()).st_mode & 0o777, 0o600, "the mode of a redirected key")
    issue = ("cert", "issue", "ci", n1.root + "/ci")
    expect_equal(errors_of(n1, *issue, "--deploy=web", "--lifetime=90m"), "")
    n1.write("ci/endpoints", "https://proxy.invalid:2379\n")
    contains(errors_of(n1, *issue), "from 90m to 365d", "--lifetime 90m")
    expect_equal(errors_of(n1, *issue), "")
    expect_equal(n1.read("ci/endpoints"), "https://proxy.invalid:2379," + n1.url)


@test(limit=240)
def members_and_the_ca_can_be_replaced_when_users_and_roles_are_full(base):
    n1, n2, web = joined.machines("n1", "n2", "web")
    n1.init("--tokens=0")
    tokens = [n1.token("--mount-only"), n1.token("--mount-only", "--count=2")]
    n1.run("role", "add", "large")
    n1.run("user", "add", "alice:secret")
    count = 0
    for size in (100000, 20000, 4000, 800, 160, 30):
        while n1.attempt("role", "grant-permission", "large", "read", "/%0*d" % (size, count)).returncode == 0:
            count += 1
    shown(n1, "users_nearly_full")
    for token in tokens:
        contains(web.set_up("join", n1.address, token, "--mount-only", status=1), "limit of 8 MiB")
    expect_equal(len(json.loads(n1.run("machine", "list", "-w", "json"))["machines"]), 1, "machines after refused joins")
    n2.join(n1, n1.token())
    n2.run("ca", "rotate")
    contains(n2.run("token", "create", "--mount-only", status=1), "limit of 8 MiB")
    n2.run("user", "add", "bob", "--no-password", status=1)
    n2.run("user", "passwd", "alice", "--interactive=false", input="other\n")
    n2.run("user", "delete", "alice")
    n1.run("machine", "remove", "n2")
    for name, flags in (("etcd", []), ("compact", ["--compact"])):
        n1.run("snapshot", "save", *flags, name, cwd=base)
        subprocess.run([rig.keelfs(), "snapshot", "restore", name, "--data-dir", name + ".data"], cwd=base, check=True,
                       stdout=subprocess.DEVNULL)
    n1.stop()
    n1.start()
    n1.run("role", "delete", "large")
    web.join(n1, n1.token("--mount-only"), "--mount-only")
    shown(n1)


if __name__ == "__main__":
    tap.main(__doc__, lambda _: rig.NoNode())
