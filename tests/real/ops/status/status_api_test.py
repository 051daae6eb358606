#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real status_api" tier=ci seconds=300
"""`keelfs status` on clusters that `keelfs init` did not create (docs/operations/MONITORING.md)."""

import json
import os
import shutil
import socket
import subprocess

from harness import calls, cluster, rig, tap
from harness.membership import TIMEOUT, etcdctl, id_of
from harness.ports import free_ports
from harness.stock_etcd import Etcd
from harness.tap import expect, expect_equal, test


def run(base, url, *words, **more):
    return subprocess.run([rig.keelfs(), "--endpoints", url, TIMEOUT, *words], env=dict(os.environ, KEELFS_ROOT=base),
                          capture_output=True, text=True, check=False, **more)


def await_status(base, url, exit_status, *codes):
    """Returns the result once it has exactly these problems."""
    def matches():
        done = run(base, url, "status", "-w", "json")
        found = json.loads(done.stdout or '{"problems": []}')
        found["fixes"] = {p["code"]: p["fix"] for p in found["problems"]}
        return found if done.returncode == exit_status and set(found["fixes"]) - {"partly_checked"} == set(codes) else None
    found = tap.wait_until(matches, 30, "the problems %s" % (codes,), pause=0.2)
    for word in ("systemctl", "journalctl", "keelfs machine", "keelfs token", "/etc/"):
        expect(word not in str(found["fixes"]), str(found["fixes"]))
    return found


@test(limit=120)
def dead_members_count_and_an_unreachable_client_url_does_not(base):
    with cluster.Cluster(base, 0) as g:
        g.together(["n1", "n2", "n3"])
        n1, n2, n3 = g.members
        found = await_status(base, n1.url, 0)
        expect_equal([(m["name"], m["state"]) for m in found["machines"]], [(m.name, "up") for m in g.members])
        expect(n1.url in found["problems"][0]["text"], "the endpoint is not named")
        for m, url in ((n2, n1.url), (n3, "http://127.0.0.1:%d" % free_ports(1)[0])):
            m.stop()
            m.set_flag("--advertise-client-urls", url)
            m.start(30)
        expect_equal(await_status(base, n1.url, 0, "member_unchecked")["quorum"], True)
        removal = "keelfs member remove " + id_of([n1], "n3")
        n3.kill()
        found = await_status(base, n1.url, 1, "member_unchecked", "member_down")
        expect(removal in found["fixes"]["member_down"], str(found))
        n2.kill()
        found = await_status(base, n1.url, 2, "no_quorum", "member_down")
        expect_equal((found["quorum"], "keelfs recover -- " in found["fixes"]["no_quorum"]), (False, True))
        n1.kill()
        expect_equal(await_status(base, n1.url, 2, "unreachable")["quorum"], None)


@test(limit=60)
def a_full_store_is_critical_and_the_fix_names_disarm(base):
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--quota-backend-bytes", "4000000"])
        expect(any(run(base, m.url, "put", str(i), input="x" * 200000).returncode for i in range(40)), "no limit")
        found = await_status(base, m.url, 2, "store_full")
        expect_equal(found["quota_bytes"], 4000000)
        tap.wait_until(lambda: b"alarm disarm" in calls.read(m.root + "/.keelfs/health"), 20, "the advice")
        expect("alarm disarm" in found["fixes"]["store_full"], str(found))


@test(limit=60)
def a_refused_login_checks_nothing(base):
    with cluster.Cluster(base, 0) as g:
        m = g.first(arguments=["--bcrypt-cost", "4"])
        for words in ("user add root:pw", "user grant-role root root", "auth enable"):
            etcdctl([m], *words.split())
        done = run(base, m.url, "status", "--user", "root:pw")
        expect_equal((done.returncode, done.stderr), (0, ""))
        for flags in ([], ["--user", "root:wrong"]):
            done = run(base, m.url, "status", *flags)
            expect_equal((done.returncode, "quorum" in done.stderr), (3, False), done.stderr)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        done = run(base, "127.0.0.1:%d" % silent.getsockname()[1], "status", "--user", "root:pw", "--command-timeout=1s")
        expect_equal((done.returncode, "quorum" in done.stderr), (3, True), done.stderr)


@test(limit=60)
def stock_etcd_is_checked_at_given_endpoints(base):
    if shutil.which("etcd") is None:
        raise tap.Skip("etcd is not installed")
    with Etcd(os.path.dirname(shutil.which("etcd")), base + "/etcd") as etcd:
        found = await_status(base, etcd.ready().url, 0)
        expect_equal((found["machines"][0]["role"], found["quota_bytes"]), ("leader", 2 << 30))
        variables = dict(os.environ, KEELFS_ROOT=base, ETCDCTL_ENDPOINTS=etcd.url)
        expect_equal(subprocess.call([rig.keelfs(), "status", TIMEOUT], env=variables, stderr=subprocess.DEVNULL), 3)


@test(limit=90)
def an_endpoint_that_hangs_hides_no_other(base):
    with cluster.Cluster(base, 0) as g, socket.create_server(("127.0.0.1", 0)) as silent:
        urls = "http://127.0.0.1:%d,%s" % (silent.getsockname()[1], g.first().url)
        tap.wait_until(lambda: "WARNING: the cluster has a quorum" in run(base, urls, "status", "--command-timeout=1s").stdout,
                       30, "the other endpoint's status")


@test(limit=90)
def without_endpoints_only_a_local_keelfs_server_counts(base):
    rig.need_root("a network namespace")
    if shutil.which("etcd") is None:
        raise tap.Skip("etcd is not installed")
    script = """ip link set lo up; "$@" >/dev/null 2>&1 & trap 'kill -9 $!; wait' EXIT
                until "$0" put k v; do kill -0 $! || exit; done; "$0" status """ + TIMEOUT
    for server, exit_status in (([rig.keelfs(), "server", "--data-dir", "a"], 0), (["etcd", "--data-dir", "b"], 3)):
        done = subprocess.run(["unshare", "--net", "sh", "-c", script, rig.keelfs(), *server], cwd=base, check=False,
                              env=dict(os.environ, KEELFS_ROOT=base), capture_output=True, text=True)
        expect_equal(done.returncode, exit_status, done.stdout + done.stderr)


@test(limit=90)
def the_variable_counts_only_on_a_machine_that_it_names(base):
    """`keelfs status || keelfs join` relies on this."""
    rig.need_root("a network namespace")
    script = """ip link set lo up; ip addr add 10.0.0.1/32 dev lo
        "$0" server --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.0.0.1:2379 >&2 &
        trap 'kill -9 $!; wait' EXIT
        until "$0" put k v >&2; do kill -0 $! || exit; done
        for list in localhost:2379 http://10.0.0.1:2379 10.0.0.2:2379,10.0.0.1:2379 10.0.0.2:2379; do
            ETCDCTL_ENDPOINTS=$list "$0" status $1 >&2; echo $?
        done"""
    done = subprocess.run(["unshare", "--net", "sh", "-c", script, rig.keelfs(), TIMEOUT], cwd=base, check=False,
                          env=dict(os.environ, KEELFS_ROOT=base), capture_output=True, text=True)
    expect_equal((done.stdout.split(), "was not set up" in done.stderr), (["0", "0", "1", "3"], True), done.stderr)


@test(limit=60)
def a_missing_local_server_is_tried_once(base):
    rig.need_root("a network namespace")
    done = subprocess.run(["unshare", "--net", "sh", "-c", 'ip link set lo up; "$0" status; echo $?; grep ^Tcp: /proc/net/snmp',
                           rig.keelfs()], env=dict(os.environ, KEELFS_ROOT=base), capture_output=True, text=True, check=True)
    exit_status, names, counts = (line.split() for line in done.stdout.splitlines())
    expect_equal((exit_status, counts[names.index("ActiveOpens")]), (["3"], "1"), done.stderr)


if __name__ == "__main__":
    OPTIONS = tap.parse(__doc__)
    raise SystemExit(1 if tap.run(OPTIONS, rig.NoNode()) else 0)
