#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real networks" tier=ci seconds=1200
"""`init`, `join` and `move` behind NAT, with IPv6, with several addresses, and with host names."""

import contextlib
import os
import re
import shutil
import subprocess

from harness import calls, rig, tap
from harness.networks import Host, NatNetwork, Switch
from harness.shares import Share
from harness.tap import expect, expect_equal, test

NEEDS = ("ip", "nsenter", "unshare", "ss")
NAT_NEEDS = (*NEEDS, "nft")


def says(output, *texts):
    for text in texts:
        expect(text in output, "%r is not in:\n%s" % (text, output))


def invitation(member, *flags):
    """Returns the words of the command that `token create` prints."""
    done = member.attempt("token", "create", *flags)
    words = re.search(r"keelfs (join (--mount-only )?\S+)", done.stderr)[1].split()
    return [*words, done.stdout.strip()]


def start(m, *words):
    output = m.set_up(*words)
    m.start()
    return output


def await_status(m, text):
    last = [""]

    def has_text():
        last[0] = m.attempt("status").stdout
        return re.search(text, last[0], re.M)
    try:
        tap.wait_until(has_text, 60, "%r in the status of %s" % (text, m.name), pause=0.3)
    except tap.Failure:
        tap.note(last[0] + m.log()[-3000:])
        raise
    return last[0]


def all_see_a_write(writer, machines, text):
    tap.wait_until(lambda: writer.attempt("put", "/word", text).returncode == 0, 60, "a write on " + writer.name)
    for m in machines:
        tap.wait_until(lambda: text in m.attempt("get", "/word").stdout, 60, "the write on " + m.name)


def listens_only_on(m, host):
    expect_equal(m.listeners(), ["%s:%d" % (host, port) for port in (2379, 2380, 2381)], "the ports of " + m.name)


# --- choosing an address ---

def chosen(m, *flags):
    """Returns the hosts that `init` advertises and listens on, and its output."""
    output = m.set_up("init", "--tokens", "0", "--mount=", *flags)
    hosts = [m.setting("ETCD_%s_CLIENT_URLS" % kind)[8:-5] for kind in ("ADVERTISE", "LISTEN")]
    shutil.rmtree(m.root + "/etc")
    return (*hosts, output)


@test(needs=NEEDS)
def init_takes_a_permanent_address_or_the_named_one(base):
    switch = Switch()
    m = Host(base, "n1", switch, "10.9.0.50/32", "10.9.0.1/24", "10.9.0.60/24")
    m.plug(switch, "eth1", "192.168.56.11/24")
    says(m.set_up("init", status=128), "10.9.0.1 (eth0)", "192.168.56.11 (eth1)", "--address")
    m.sh("ip route add default via 10.9.0.254")
    host, listen, output = chosen(m)
    expect_equal((host, listen), ("10.9.0.1", "10.9.0.1"), "the default")
    says(output, "Using the address 10.9.0.1 (eth0)", "192.168.56.11 (eth1)", "--address")
    for flags, wanted in ((["--address", "eth1"], ("192.168.56.11", "192.168.56.11")),
                          (["--address", "192.168.0.0/17"], ("192.168.56.11", "192.168.56.11")),
                          (["--address", "10.9.0.60/24"], ("10.9.0.60", "10.9.0.60")),
                          (["--address", "10.9.0.50"], ("10.9.0.50", "10.9.0.50")),
                          (["--address", "203.0.113.1"], ("203.0.113.1", "10.9.0.1")),
                          (["--address", "203.0.113.1", "--listen", "eth1"], ("203.0.113.1", "192.168.56.11"))):
        expect_equal(chosen(m, *flags)[:2], wanted, " ".join(flags))
    for value, text in (("192.168.128.0/17", "matches no"), ("10.0.0.0/33", "is not valid"),
                        ("10.9.0.1:2379", "is not valid"), ("10.9.1", "is not valid"), ("10.9.0.010", "is not valid"),
                        ("10.9.0.255", "is not valid"), ("255.255.255.255", "is not valid"),
                        ("224.0.0.1", "is not valid"), ("ff02::1", "is not valid")):
        says(m.set_up("init", "--address", value, status=128), text)


@test(needs=NEEDS)
def init_takes_the_source_that_the_kernel_uses(base):
    """`ip route get` gives the expected address."""
    switch = Switch()
    m = Host(base, "n1", switch, "10.9.0.1/24")
    m.plug(switch, "eth1", "10.8.0.1/24")
    for change in ("ip route add default via 10.9.0.254 metric 700; ip route add default via 10.8.0.254 metric 100",
                   "ip address add 10.7.0.1/24 dev eth1; ip route add default via 10.7.0.254 metric 50",
                   "ip address add 10.6.0.1/32 dev lo; ip route add default via 10.9.0.254 src 10.6.0.1 metric 10"):
        m.sh(change)
        expect_equal(chosen(m)[0], re.search(r"src (\S+)", m.sh("ip route get 203.0.113.9"))[1], change)


@test(limit=90, needs=NEEDS)
def a_mistyped_address_is_not_taken_for_nat(base):
    m, rented = Host(base, "n1", Switch(), "10.9.0.1/24"), Host(base, "rented", Switch(), "203.0.113.5/32")
    for machine, typo in ((m, "10.9.1.1"), (m, "10.9.0.77"), (rented, "203.0.113.50")):
        says(machine.set_up("init", "--address", typo, status=1), "does not have the address " + typo, "--listen")
    start(m, "init", "--address", "192.168.1.5", "--listen", "eth0", "--tokens", "0")
    m.stop()
    settings = m.read("etc/keelfs/member.env")
    says(m.run("move", "--address", "10.9.1.1", status=1), "does not have the address 10.9.1.1")
    expect_equal(m.read("etc/keelfs/member.env"), settings, "the settings after a refused move")
    m.sh("ip address flush dev eth0; ip address add 10.9.0.11/24 dev eth0")
    says(m.run("move"), "address is 192.168.1.5,", "listens on 10.9.0.11")


@test(needs=NEEDS)
def init_takes_no_temporary_or_floating_ipv6_address(base):
    if not os.path.exists("/proc/net/if_inet6"):
        raise tap.Skip("there is no IPv6 here")
    m = Host(base, "n1", Switch())
    m.sh("""echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
         ip address add 2001:db8::dead/64 dev eth0 preferred_lft 0; ip address add 2001:db8::50/128 dev eth0
         ip address add 2001:db8::1/64 dev eth0 mngtmpaddr; ip address add 2001:db8::60/64 dev eth0
         ip route add default via 2001:db8::fe""")
    says(m.sh("ip address"), " temporary")
    expect_equal(chosen(m)[:2], ("[2001:db8::1]", "[2001:db8::1]"), "the default")
    expect_equal(chosen(m, "--address", "[2001:db8::60]")[0], "[2001:db8::60]", "an address in brackets")


@test(needs=NEEDS)
def join_recognizes_its_own_address(base):
    first, second = (Host(base, name, Switch(), "10.0.2.15/24") for name in ("n1", "n2"))
    command = re.search(r"keelfs (join .*)", first.set_up("init", "--tokens", "1"))[1]
    says(second.set_up(*command.split(), "--timeout", "1ms", status=1), "own address", "keelfs move --address")


@test(limit=90, needs=NEEDS, soak="starts a member")
def status_and_join_name_a_member_that_listens_on_the_wrong_address(base):
    switch = Switch()
    m, web = Host(base, "n1", switch, "10.9.0.1/24", "10.8.0.1/24"), Host(base, "web", switch, "10.9.0.9/24")
    m.set_up("init", "--address", "10.9.0.1", "--listen", "10.8.0.1", "--tokens", "0")
    m.start()
    await_status(m, "advertises 10.9.0.1, but listens on 10.8.0.1")
    join = ["join", "--mount-only", "10.9.0.1", m.token("--mount-only")]
    says(web.set_up(*join, "--timeout", "1ms", status=1), "keelfs move --address")
    m.run("move", "--address", "10.9.0.1")
    expect_equal(m.setting("ETCD_LISTEN_PEER_URLS"), "https://10.9.0.1:2380", "the setting after the fix")


# --- host names ---

@test(limit=120, needs=NEEDS)
def a_member_follows_its_name(base):
    switch = Switch()
    member, web = Host(base, "n1", switch, "10.9.0.1/24"), Host(base, "web", switch, "10.9.0.9/24")
    member.use_hosts("127.0.1.1 n1.test\n")
    web.use_hosts("10.9.0.1 n1.test\n")
    says(member.set_up("init", "--address", "n1.test", "--mount=", "--tokens", "0"), "127.0.1.1")
    member.launch()
    all_see_a_write(member, [member], "first")
    web.set_up(*invitation(member, "--mount-only"))
    all_see_a_write(member, [web], "second")
    member.sh("ip address flush dev eth0; ip address add 10.9.0.11/24 dev eth0")
    for m in (member, web):
        m.use_hosts("10.9.0.11 n1.test\n")
    tap.wait_until(lambda: member.listeners() == ["10.9.0.11:%d" % port for port in (2379, 2380, 2381)], 60,
                   "listening on the new address", pause=0.2)
    all_see_a_write(member, [web], "third")
    member.use_hosts("10.9.0.12 n1.test\n")
    expect("firewall" not in await_status(member, "n1.test resolves to 10.9.0.12"), "the firewall is blamed")


@test(limit=240, needs=NEEDS, soak="restarts a member")
def status_explains_a_name_that_is_stale_on_one_member(base):
    switch = Switch()
    n1, n2, n3 = members = [Host(base, "n%d" % n, switch, "10.9.0.%d/24" % n) for n in (1, 2, 3)]
    hosts = "10.9.0.1 n1.test\n10.9.0.2 n2.test\n10.9.0.%d n3.test\n"
    for m in members:
        m.use_hosts(hosts % 3)
        m.set_up(*(["init", "--tokens", "0"] if m is n1 else invitation(n1)), "--address", m.name + ".test", "--mount=")
        m.launch()
        tap.wait_until(lambda: not os.path.exists(m.pki + "/joining"), 60, m.name + " being ready", pause=0.2)
    await_status(n3, "^OK")
    n2.use_hosts(hosts % 33)
    advice = "on n2, check that n3.test resolves"
    says(await_status(n3, "n2 cannot connect to n3"), "before you restart a member, " + advice)
    n2.stop()
    n2.launch()
    status = await_status(n1, "n2 cannot connect to n3")
    says(status, advice, "MTU")
    expect("firewall" not in status, "the firewall is blamed:\n" + status)
    n2.use_hosts(hosts % 3)
    await_status(n1, "^OK")


def named_member(base, hosts, settings):
    """Starts a member that was set up while its name had the address 10.9.0.1."""
    m = Host(base, "n1", Switch(), "10.9.0.1/24", "10.8.0.1/24")
    m.use_hosts("10.9.0.1 n1.test\n")
    m.set_up("init", "--address", "n1.test", "--mount=", "--tokens", "0")
    m.use_hosts(hosts)
    m.write("etc/keelfs/member.env", m.read("etc/keelfs/member.env") + settings)
    m.launch()
    return m


def await_listener(m, address):
    def listens():
        expect(m.process.poll() is None, "the member has ended:\n" + m.log()[-1500:])
        return address in m.listeners()
    tap.wait_until(listens, 60, "listening on " + address, pause=0.2)


@test(limit=120, needs=NEEDS)
def a_name_at_127_0_1_1_exposes_no_plain_port(base):
    m = named_member(base, "127.0.1.1 n1.test\n", "ETCD_LISTEN_METRICS_URLS=http://n1.test:9379\n")
    tap.wait_until(lambda: len(m.listeners()) == 4, 60, "four ports", pause=0.2)
    expect_equal([at for at in m.listeners() if at.startswith("127.")], ["127.0.1.1:9379"], "the local ports")


@test(limit=120, needs=NEEDS)
def a_name_at_127_0_1_1_shares_its_port(base):
    for n, urls in enumerate(("https://10.9.0.1:2379,https://own.test:2379",
                              "https://own.test:2379,https://10.9.0.1:2379")):
        m = named_member("%s/%d" % (base, n), "10.9.0.1 n1.test\n127.0.1.1 own.test\n",
                         "ETCD_LISTEN_CLIENT_URLS=%s\n" % urls)
        for address in ("127.0.1.1:2379", "10.9.0.1:2379"):
            await_listener(m, address)


@test(limit=180, needs=NEEDS, soak="waits for lookups")
def a_member_keeps_an_address_that_still_serves(base):
    m = named_member(base, "10.9.0.1 n1.test clock.test\n", "ETCD_LISTEN_METRICS_URLS=http://clock.test:9379\n")
    await_listener(m, "10.9.0.1:9379")
    for hosts in ("10.8.0.1 n1.test\n10.9.0.1 n1.test\n", "127.0.1.1 n1.test\n", "127.0.0.2 n1.test\n"):
        for clock in ("10.8.0.1", "10.9.0.1"):  # two moves of another port show that each name was looked up
            m.use_hosts("%s%s clock.test\n" % (hosts, clock))
            await_listener(m, clock + ":9379")
        expect_equal(m.listeners(), ["10.9.0.1:%d" % port for port in (2379, 2380, 2381, 9379)], hosts)


@test(limit=60, needs=(*NEEDS, "openssl"), soak="starts a member")
def a_further_client_url_gets_into_the_certificate(base):
    m = Host(base, "n1", Switch(), "10.9.0.1/24")
    m.set_up("init", "--tokens", "0")
    m.write("etc/keelfs/member.env", m.read("etc/keelfs/member.env") +
            "ETCD_ADVERTISE_CLIENT_URLS=https://10.9.0.1:2379,https://keelfs.test:2379\n")
    m.start()
    says(subprocess.check_output(["openssl", "x509", "-text", "-in", m.pki + "/machine.crt"], text=True),
         "DNS:keelfs.test")


# --- NAT ---

@test(limit=120, needs=NAT_NEEDS)
def a_member_behind_nat_serves_both_sides(base):
    internet = Switch()
    site = NatNetwork(internet, "203.0.113.101", {"10.0.0.1": "203.0.113.1"})
    member, inside = Host(base, "n1", site, "10.0.0.1/24"), Host(base, "inside", site, "10.0.0.9/24")
    outside = Host(base, "outside", internet, "203.0.113.9/24")
    site.sh("nft 'flush chain ip f in'")  # the router refuses connections, which saves the test the timeouts
    start(member, "init", "--address", "203.0.113.1", "--tokens", "0")
    listens_only_on(member, "10.0.0.1")
    calls.put(member.mount + "/file", b"one")
    for m in (inside, outside):
        start(m, *invitation(member, "--mount-only"))
        expect_equal(calls.read(m.mount + "/file"), b"one", "the file on " + m.name)


@test(limit=120, needs=NAT_NEEDS)
def move_has_a_public_address_tried_first(base):
    internet = Switch()
    site = NatNetwork(internet, "203.0.113.101", {"10.0.0.2": "203.0.113.2"})
    n1, n2 = Host(base, "n1", internet, "203.0.113.9/24"), Host(base, "n2", site, "10.0.0.2/24")
    start(n1, "init", "--tokens", "0")
    start(n2, *invitation(n1), "--address", "203.0.113.2")
    settings = n2.read("etc/keelfs/member.env")
    for typo in "203.0.113.22", "203.0.113.9":  # nothing is there; another member is there
        says(n2.run("move", "--address", typo, status=1), "no other member reaches this machine", "--listen 10.0.0.2")
    expect_equal(n2.read("etc/keelfs/member.env"), settings, "the settings after a refused move")
    for is_running in True, False:
        says(n2.run("move", "--address", "203.0.113.22", "--listen", "10.0.0.2"), "address is 203.0.113.22,")
        if not is_running:
            n2.stop()
        says(n2.run("move", "--address", "203.0.113.2"), "address is 203.0.113.2,")


@test(limit=120, needs=NAT_NEEDS, soak="waits for timeouts")
def join_fails_only_if_the_machine_cannot_mount(base):
    internet = Switch()
    site = NatNetwork(internet, "203.0.113.101", {"10.0.0.1": "203.0.113.1"})
    member, web = Host(base, "n1", site, "10.0.0.1/24"), Host(base, "web", internet, "203.0.113.9/24")
    start(member, "init", "--tokens", "0")
    calls.put(member.mount + "/file", b"one")
    join = ["join", "--mount-only", "203.0.113.1", member.token("--mount-only")]
    member.sh("nft 'table ip f { chain in { type filter hook input priority 0; iif eth0 tcp dport 2379 reject; }; }'")
    says(web.set_up(*join, status=1), "Error: this machine cannot connect to 203.0.113.1:2379")
    member.sh("nft flush ruleset")
    start(web, *join)
    expect_equal(calls.read(web.mount + "/file"), b"one", "the file")


@test(limit=300, needs=NAT_NEEDS, soak="waits for timeouts")
def a_member_behind_nat_gets_another_private_address(base):
    site = NatNetwork(Switch(), "203.0.113.101", {"10.0.0.%d" % n: "203.0.113.%d" % n for n in (1, 2)})
    n1, n2 = (Host(base, "n%d" % n, site, "10.0.0.%d/24" % n) for n in (1, 2))
    start(n1, "init", "--address", "203.0.113.1", "--tokens", "0")
    start(n2, *invitation(n1), "--address", "203.0.113.2")
    n1.stop()
    n1.sh("ip address flush dev eth0; ip address add 10.0.0.11/24 dev eth0; ip route add default via 10.0.0.254")
    says(n1.run("move"), "address is 203.0.113.1,", "listens on 10.0.0.11")
    n1.launch()
    all_see_a_write(n1, [n1, n2], "moved")


def live(base, members, mounts):
    """Shares a service, restarts each member, and rotates the CA."""
    machines = members + mounts

    def edit(shares, editor, text):
        calls.put(editor.directory + "/conf", text.encode() + b"\n")
        for share in shares:
            tap.wait_until(lambda: share.loads()[-1:] == [text], 90, "loading %r from %s" % (text, share.directory))

    def all_are_well():
        for m in machines:
            await_status(m, "^OK")

    with contextlib.ExitStack() as stack:
        shares = []
        for m in machines:
            os.mkdir(m.root + "/web")
            calls.put(m.root + "/web/conf", b"first\n")
            shares.append(stack.enter_context(Share(base, m.mount, m.mount + "/etc/web", m.root + "/web", m.wrap)))
            expect(shares[-1].starts(), "the share of %s has not started" % m.name)
        edit(shares, shares[-1], "shared")
        all_are_well()
        for m, share in zip(members, shares):
            m.stop()
            m.start()
            all_are_well()
            edit(shares, share, "restarted " + m.name)
        says(members[1].run("ca", "rotate"), "The old CA is no longer trusted.")
        edit(shares, shares[-1], "rotated")
        all_are_well()


def separate_sites(base, internet):
    """All machines have the same private address."""
    sites = [NatNetwork(internet, "203.0.113.10%d" % n, {"10.0.0.1": "203.0.113.%d" % n} if n < 4 else {})
             for n in range(1, 5)]
    return [Host(base, name, site, "10.0.0.1/24") for name, site in zip(("n1", "n2", "n3", "web"), sites)]


@test(limit=600, needs=NAT_NEEDS, soak="restarts a cluster")
def machines_behind_separate_nats(base):
    internet = Switch()
    n1, n2, n3, web = separate_sites(base, internet)
    start(n1, "init", "--address", "203.0.113.1", "--tokens", "0")
    start(n2, *invitation(n1), "--address", "203.0.113.2")
    join = invitation(n2)
    says(web.set_up(*join, status=1), "behind NAT", "203.0.113.104", "--address")  # nothing is forwarded to it
    says(start(n3, *join), "public address 203.0.113.3")
    start(web, *invitation(n3, "--mount-only"))
    for m in (n1, n2, n3):
        listens_only_on(m, "10.0.0.1")
    live(base, [n1, n2, n3], [web])
    n3.run("leave")
    expect_equal(os.listdir(n3.pki) if os.path.exists(n3.pki) else [], [], "the files that are left")


@test(limit=600, needs=NEEDS, soak="restarts a cluster")
def machines_with_only_ipv6(base):
    switch = Switch()
    *members, web = (Host(base, name, switch, "2001:db8::%d/64" % n)
                     for n, name in enumerate(("n1", "n2", "n3", "web"), 1))
    start(members[0], "init", "--tokens", "0")
    for m in members[1:]:
        start(m, *invitation(members[0]))
    start(web, *invitation(members[0], "--mount-only"))
    listens_only_on(members[2], "[2001:db8::3]")
    live(base, members, [web])


@test(limit=600, needs=NAT_NEEDS, soak="restarts a cluster")
def a_private_cluster_gets_public_addresses(base):
    internet = Switch()
    site = NatNetwork(internet, "203.0.113.101", {"10.0.0.%d" % n: "203.0.113.%d" % n for n in (1, 2, 3)})
    n1, n2, n3, inside = (Host(base, name, site, "10.0.0.%d/24" % n)
                          for n, name in enumerate(("n1", "n2", "n3", "inside"), 1))
    outside, n4 = Host(base, "outside", internet, "203.0.113.9/24"), Host(base, "n4", internet, "203.0.113.4/24")
    start(n1, "init", "--tokens", "0")
    start(n2, *invitation(n1))
    start(inside, *invitation(n1, "--mount-only"))
    done = outside.attempt("join", "--mount-only", "203.0.113.1", n1.token("--mount-only"), "--name", "outside")
    says(done.stderr, "advertises 10.0.0.2:2381", "keelfs move --address")
    outside.note_command(done.stdout)
    outside.start()
    status = await_status(outside, "n2 advertises 10.0.0.2:2381")
    expect("firewall" not in done.stderr + status, "the firewall is blamed")
    for n, m in enumerate((n1, n2), 1):
        # The router does not forward the other member's connections to a public address.
        says(m.run("move", "--address", "203.0.113.%d" % n, "--listen", "eth0"), "listens on 10.0.0.%d" % n)
        m.stop()
        m.start()
        tap.wait_until(lambda: "203.0.113.%d:2380" % n in m.attempt("member", "list").stdout, 60, "the new URL")
        all_see_a_write(m, [n1, n2, inside], "moved " + m.name)
    start(n3, *invitation(n1), "--address", "203.0.113.3")
    start(n4, *invitation(n2))
    live(base, [n1, n2, n3, n4], [inside, outside])


if __name__ == "__main__":
    raise SystemExit(1 if tap.run(tap.parse(__doc__), rig.NoNode()) else 0)
