#!/usr/bin/env -S PYTHONPATH=tests /usr/bin/python3
# test: "etcd patroni" tier=ci seconds=120
"""Patroni, which keeps PostgreSQL's leader in etcd and speaks JSON, against a
cluster of three; without PostgreSQL.

    KEELFS=build/cmd/keelfs tests/etcd/patroni_test.py [NAME...]"""

import subprocess
import sys
import time

import servers
from harness import rig, tap
from harness.tap import expect, expect_equal

try:
    from patroni.dcs.etcd3 import Etcd3
except ImportError:
    tap.skip_all("patroni is not installed (%s)" % sys.executable)

TTL_S = 6


def patroni(addresses: list[str], name: str, **more: object) -> "Etcd3":
    """Returns the client of one Patroni process, with its lease, its watch and its view of the cluster."""
    return Etcd3({"hosts": addresses, "name": name, "scope": "demo", "ttl": TTL_S, "loop_wait": 1,
                  "retry_timeout": 10 * tap.SLOW, "patronictl": False, **more})


def members_of(p: "Etcd3") -> list[str]:
    return sorted(m.name for m in p.get_cluster().members)


@tap.test(limit=90)
def one_leads_and_the_other_follows_when_it_goes(addresses: list[str]) -> None:
    a, b = patroni(addresses, "a"), patroni(addresses[::-1], "b")
    expect(a.initialize(True, "17"), "the first one initializes")
    expect(not b.initialize(True, "18"), "the second one does not")
    for p in (a, b):
        expect(p.touch_member({"role": "replica", "state": "running"}), "a member is there")
    for p in (a, b):
        tap.wait_until(lambda: members_of(p) == ["a", "b"], 10, "both see both")
    expect(a.attempt_to_acquire_leader(), "the lock is free")
    expect(not b.attempt_to_acquire_leader(), "the lock is taken")
    tap.wait_until(lambda: b.get_cluster().leader and b.get_cluster().leader.name == "a", 10, "b sees the leader")
    expect_equal(b.get_cluster().initialize, "17")
    a.set_config_value('{"ttl": %d}' % TTL_S)
    tap.wait_until(lambda: b.get_cluster().config and b.get_cluster().config.data == {"ttl": TTL_S}, 10, "the configuration")
    # a falls silent: its lease expires, and b's watch reports that.
    end = tap.clock() + 10 * TTL_S * tap.SLOW
    while b.get_cluster().leader is not None and tap.clock() < end:
        b.touch_member({"role": "replica", "state": "running"})
        b.watch(None, 1)
    expect(b.attempt_to_acquire_leader(), "the lock is free again")
    expect_equal(members_of(b), ["b"])


@tap.test(limit=120, soak="it waits for a token to expire")
def a_leader_with_a_password_survives_a_migration_and_an_expired_token(_: list[str]) -> None:
    server = servers.Etcd(["--auth-token-ttl=2", "--bcrypt-cost=4"])

    def ctl(*words: str) -> int:
        return subprocess.run([rig.keelfs(), "--endpoints", server.address, *words], capture_output=True).returncode

    def replace_server(*flags: str) -> None:
        server.process.terminate()
        server.process.wait()
        server.command = [rig.keelfs(), *server.command[1:], "--log-level=warn", *flags]
        server.start()
        server.wait()
    try:
        server.start()
        server.wait()
        expect_equal([ctl("user", "add", "root:r"), ctl("auth", "enable")], [0, 0])
        a = patroni([server.address], "a", username="root", password="r", ttl=60)
        expect(a.touch_member({"role": "master"}) and a.attempt_to_acquire_leader(), "the lock is free")
        replace_server()
        expect(ctl("member", "list") != 0, "the list is public by default")
        tap.wait_until(lambda: "--legacy-auth" in server.output(), 10, "the advice")
        replace_server("--legacy-auth")
        for _attempt in range(2):
            time.sleep(4)
            expect_equal(a.get_cluster().leader.name, "a")
            expect(a.update_leader(None) and a.touch_member({"time": time.time()}), "a cannot write")
        b = patroni([server.address], "b", username="root", password="r")
        expect_equal((bool(b.attempt_to_acquire_leader()), b.get_cluster().leader.name), (False, "a"))
    finally:
        server.close()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: servers.Group(servers.Keelfs, 3))
