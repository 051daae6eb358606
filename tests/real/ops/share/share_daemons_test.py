#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue of daemons" tier=soak seconds=3600 online release=catalogue
"""Shared daemons with habits of their own: units from generators, files that are read for each client, and settings
that suit only one machine."""

from harness import probes, scene
from harness.scene import AWAIT, RESTART, scenario
from harness.tap import expect_equal

SMTP = "(sleep 1; echo QUIT) | nc -w 3 127.0.0.1 25 | grep ^220"
HOST_KEY = "ssh-keyscan -T 3 -t ed25519 127.0.0.1 2>/dev/null | grep -o 'ssh-ed25519 .*'"


def reboot(m):
    m.shut_down()
    m.boot()


def expect_service_without_keelfs(s, client):
    n1, n2, n3 = s.all
    n2.must("systemctl stop keelfs")
    s.eventually(n2, client)
    n2.close()
    n3.close()
    s.eventually(n1, "! ls /cluster/etc")
    n1.must(client)
    n1.close()
    n1.boot()
    s.eventually(n1, client)


@scenario("postgresql")
def postgresql_creates_and_drops_clusters_on_one_machine(s, n1, n2, n3):
    s.share()
    n2.must("systemctl stop keelfs; systemctl daemon-reload; systemctl stop postgresql; systemctl start postgresql")
    s.eventually(n2, "cd /; runuser -u postgres -- psql -XAtc 'select 1'")
    n2.must("systemctl start keelfs; pg_createcluster 15 new --start")
    s.eventually(n2, "test -e /cluster/etc/postgresql/15/new/postgresql.conf")
    reboot(n2)
    s.eventually(n2, "systemctl is-active postgresql@15-new")
    s.expect_number()

    n2.must("pg_dropcluster --stop 15 main")
    s.holds("the others have the cluster", lambda: all(probes.number(m) == s.wanted for m in (n1, n3)))
    n3.attempt(RESTART)
    s.expect_number(n1, n3)


@scenario("openvpn", machines=2)
def shared_tunnels_start_at_a_boot(s, n1, n2):
    n2.must("systemctl stop openvpn; rm /etc/openvpn/server.*; systemctl daemon-reload; systemctl start openvpn")
    s.fleet.share()
    n1.must(r"printf '%s\n' 'dev tun9' 'port 1199' 'ifconfig 10.8.9.1 10.8.9.2' >/etc/openvpn/second.conf; " + AWAIT)
    s.eventually(n2, "test -e /etc/openvpn/second.conf && " + AWAIT)
    for m in s.all:
        reboot(m)
        s.eventually(m, "systemctl is-active openvpn@second")
    s.expect_number()


@scenario("postfix")
def postfix_keeps_its_name_and_serves_after_a_typo_elsewhere(s, n1, n2, n3):
    # A worker would otherwise stay for 100 seconds after its last client. The other lines are those of SERVICES.md.
    n1.must("""postconf max_idle=1s
        postconf -X myhostname
        postconf mydomain=example.com 'mydestination=$myhostname, localhost'""")
    s.share()
    n1.must(RESTART)
    for m in s.all:
        s.eventually(m, SMTP + " | grep -w %s.example.com" % m.name)
    n1.must("echo 'message_size_limit = 20M' >>/etc/postfix/main.cf")
    s.expect_warning("share_held_back", n1)
    s.holds("the others serve", lambda: all(m.attempt(SMTP)[0] == 0 for m in (n2, n3)))
    n1.must("sed -i '$d' /etc/postfix/main.cf")
    s.settle()
    n1.must(RESTART)  # Postfix pauses for a minute after a failed worker
    expect_service_without_keelfs(s, SMTP)


@scenario("openssh")
def sshd_keeps_its_keys_and_serves_alone(s, n1, n2, n3):
    keys = s.each(lambda m: m.must(HOST_KEY))
    s.share()
    s.spread(n1)
    expect_equal(s.each(lambda m: m.must(HOST_KEY)), keys, "the host keys")
    expect_service_without_keelfs(s, HOST_KEY)


def expect_the_others_to_go_back(s, change):
    n1, *others = s.all
    s.share()
    n1.must(change)
    s.expect_warning("share_held_back", *others)
    s.expect_number()


@scenario("redis")
def redis_survives_another_machines_address(s, *_):
    expect_the_others_to_go_back(s, "echo 'bind 127.0.0.1 %s' >>$file" % s.first.address)


@scenario("unbound")
def unbound_survives_another_machines_include(s, *_):
    expect_the_others_to_go_back(s, "touch /etc/ssl/blocked.conf; echo 'include: /etc/ssl/blocked.conf' >>$file")


if __name__ == "__main__":
    scene.main(__doc__)
