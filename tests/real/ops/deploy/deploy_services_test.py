#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "deploy_services" tier=systemd seconds=600
"""Good and bad releases for Debian's own services, on four machines under a real systemd. The agents get the flags in
the table of docs/guides/RECIPES.md, and every result is read from the service. The output is a transcript.

It takes the variable of harness/packages.py."""

import pathlib
import re

from harness import packages, tap
from harness.agent_recipes import add_agents
from harness.fleet import Fleet
from harness.packages import NEEDS, current_packages, released
from harness.tap import expect, expect_equal, test
from torture.wires import Wires

SERVICES = ("sshd", "nftables", "bind", "sudo", "haproxy", "postfix", "units", "nginx")

FIREWALL = """flush ruleset
table inet filter {
    chain input {
        type filter hook input priority filter; policy drop;
        iif lo accept
        ct state established,related accept
        udp dport 53 accept
        tcp dport { %s } accept
    }
}
"""

ZONE = """$TTL 60
@ SOA ns root %d 60 60 60 60
@ NS ns
ns A 127.0.0.1
%s
"""

PROXY = """global
    user haproxy
defaults
    mode http
    timeout client 5s
frontend web
    bind %s
    http-request return status %d content-type text/plain string %s
"""

UNIT = """[Service]
ExecStart=sh -c '%s'
RuntimeDirectory=app
Restart=always
"""


def deploy(m, name, flags="", wanted=""):
    expect("to 4 machines" in m.say("keelfs deploy {0} /root/{0} --wait 1s {1}".format(name, flags), wanted), name)


def refuse(m, name, reason, flags="", end="stopped; all machines run"):
    """The release reaches at most one machine."""
    output = m.say("! keelfs deploy {0} /root/{0} --wait 1s {1}".format(name, flags), reason)
    expect(end in output and output.count("running on") <= 1, "the deployment went too far")
    return output


def fails_check(m, name, reason):
    refuse(m, name, reason, end="stopped; no machine was changed")


def all_say(ms, script, wanted=""):
    return [m.say(script, wanted) for m in ms]


def from_outside(ms, script, wanted=""):
    """Runs the script against each machine's address, on another machine."""
    return [ms[n % len(ms)].say(script.replace("ADDRESS", Wires.address(n)), wanted)
            for n in range(1, len(ms) + 1)]


def set_up(ms):
    n1, n2, n3, web = ms
    for m in ms:
        m.install_packages(current_packages())
        m.say("echo 127.0.1.1 $HOSTNAME >>/etc/hosts && echo nameserver 127.0.0.1 >/etc/resolv.conf")
    ms.form_cluster(3)
    web.say(n1.invitation("".join(" --agent " + name for name in SERVICES)), "enabled and running")


def sshd(ms):
    n1, n2, n3, web = ms
    all_say(ms, "ssh-keygen -q -N '' -t ed25519 -f /etc/ssh/ssh_host_ed25519_key && systemctl -q enable --now ssh")
    keys = from_outside(ms, "ssh-keyscan -t ed25519 ADDRESS 2>&1 | grep -v ^#", "ssh-ed25519")
    add_agents(ms, "sshd", "sshd")

    def serves(version):
        from_outside(ms, "head -n 1 </dev/tcp/ADDRESS/22", version)
        expect_equal(from_outside(ms, "ssh-keyscan -t ed25519 ADDRESS 2>&1 | grep -v ^#"), keys, "the host keys")

    def write(line):
        n1.put("/root/sshd/sshd_config.d/site.conf", line + "\n")
    n1.say("cp -a /etc/ssh/ /root/sshd")
    write("VersionAddendum good")
    deploy(n1, "sshd", wanted="does not install ssh_host_ed25519_key")
    serves("good")
    write("VersionAdendum typo")
    fails_check(n1, "sshd", "Bad configuration option")
    write("ListenAddress 127.0.0.1")
    refuse(n1, "sshd", ":22 no longer accepts connections", "--first web")
    write("ListenAddress 10.77.0.99")  # sshd exits, during the reload or after it
    expect(re.search("(reload|health) failed", refuse(n1, "sshd", "failed")), "the reason")
    serves("good")
    n2.say("systemctl stop ssh")
    write("VersionAddendum fixed")
    deploy(n1, "sshd", wanted="n2: is already unhealthy")
    serves("fixed")


def nftables(ms):
    n1, n2, n3, web = ms
    all_say(ms, "systemctl -q enable --now nftables")
    add_agents(ms, "nftables", "nftables")
    n1.put("/root/nftables", FIREWALL % "22, 53, 2379-2381, 8080")
    deploy(n1, "nftables")
    rules = all_say(ms, "nft list ruleset", "2379-2381")
    n1.put("/root/nftables", FIREWALL % "22, nonsense")
    fails_check(n1, "nftables", "nonsense")
    n1.put("/root/nftables", FIREWALL % "22")
    refuse(n1, "nftables", ":2380 no longer accepts connections")
    n1.put("/root/nftables", FIREWALL % "2379-2381")
    refuse(n1, "nftables", ":22 no longer accepts connections", "--first web")
    expect_equal(all_say(ms, "nft list ruleset"), rules, "the rules")

    tap.note("(a release cuts n2 off entirely)")
    n1.put("/root/nftables", "flush ruleset\ntable inet f { chain i { type filter hook input priority 0; policy drop; }; }\n")
    refuse(n1, "nftables", "n2: ", "--first n2")
    expect_equal(all_say(ms, "nft list ruleset"), rules, "the rules")

    tap.note("(web loses power during a trial; nftables starts before the agent)")
    n1.put("/root/nftables", FIREWALL % "22, 4242")
    n1.say("systemd-run -q -u trial keelfs deploy nftables /root/nftables --first web --wait 10m")
    web.eventually("nft list ruleset | grep 4242")
    web.close()
    web.boot()
    web.await_boot()
    n1.eventually("journalctl -o cat -u trial | grep 'stopped; all machines run'")
    expect_equal(all_say(ms, "nft list ruleset"), rules, "the rules")


def bind(ms):
    n1 = ms[0]
    for m in ms:
        m.put("/etc/bind/named.conf.options", 'options { directory "/var/cache/bind"; recursion no; notify no; '
                                              "dnssec-validation no; };\n")
    all_say(ms, "rndc-confgen -a -u bind && systemctl -q enable --now named")
    add_agents(ms, "bind", "BIND")
    n1.say("cp -a /etc/bind/ /root/bind")
    n1.put("/root/bind/named.conf.local", 'zone "example.com" { type primary; file "/etc/bind/zones/example"; };\n')
    n1.put("/root/bind/zones/example", ZONE % (1, "www A 10.77.0.11"))
    deploy(n1, "bind", wanted="is already unhealthy")
    from_outside(ms, "host -t A www.example.com ADDRESS", "has address 10.77.0.11")
    n1.put("/root/bind/zones/example", ZONE % (2, "www A nonsense"))
    fails_check(n1, "bind", "bad dotted quad")
    n1.put("/root/bind/zones/example", ZONE % (2, "ww A 10.77.0.11"))
    refuse(n1, "bind", "NXDOMAIN")
    from_outside(ms, "host -t A www.example.com ADDRESS", "has address 10.77.0.11")
    n1.put("/root/bind/zones/example", ZONE % (2, "www A 10.77.0.12"))
    deploy(n1, "bind")
    from_outside(ms, "host -t A www.example.com ADDRESS", "has address 10.77.0.12")


def sudo(ms):
    n1, n2 = ms[:2]
    all_say(ms, "useradd admin && useradd ops && useradd local")
    n2.say("echo 'local ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/local && chmod 440 /etc/sudoers.d/local")
    add_agents(ms, "sudo", "sudo")

    def write(text):
        n1.put("/root/sudo/site", text + "\n")
        n1.say("chmod 440 /root/sudo/site && chown -R ops: /root/sudo")  # as in someone's checkout
    write("admin ALL=(ALL) NOPASSWD: ALL")
    deploy(n1, "sudo")
    write("admin ALL=(ALL NOPASSWD: ALL")
    fails_check(n1, "sudo", "syntax error")
    write("ops ALL=(ALL) NOPASSWD: ALL")
    refuse(n1, "sudo", "health failed")
    all_say(ms, "runuser -u admin -- sudo -n id -u && ! runuser -u ops -- sudo -n true", "0\n")
    n2.say("runuser -u local -- sudo -n id -u", "0\n")


def haproxy(ms):
    n1 = ms[0]
    all_say(ms, "systemctl -q enable --now haproxy")
    add_agents(ms, "haproxy", "haproxy")
    n1.put("/root/haproxy/haproxy.cfg", PROXY % (":8080", 200, "good"))
    deploy(n1, "haproxy")
    n1.put("/root/haproxy/haproxy.cfg", PROXY % (":8080 nonsense", 200, "bad"))
    fails_check(n1, "haproxy", "check failed")
    n1.put("/root/haproxy/haproxy.cfg", PROXY % (":8080", 503, "bad"))
    refuse(n1, "haproxy", "error: 503")
    from_outside(ms, "curl -sS ADDRESS:8080", "good")
    n1.put("/root/haproxy/haproxy.cfg", PROXY % (":8080,:22", 200, "bad"))  # the old worker keeps serving
    refuse(n1, "haproxy", "health failed")
    from_outside(ms, "curl -sS ADDRESS:8080", "good")


def postfix(ms):
    n1 = ms[0]
    all_say(ms, "postconf -e myhostname=localhost && systemctl -q enable --now postfix")
    add_agents(ms, "postfix", "Postfix")
    n1.say("cp -a /etc/postfix/ /root/postfix && postconf -c /root/postfix -e 'smtpd_banner=localhost good'")
    deploy(n1, "postfix")
    all_say(ms, "head -n 1 </dev/tcp/127.0.0.1/25", "good")
    n1.say("cp /root/postfix/main.cf /root && echo nonsense >>/root/postfix/main.cf")
    fails_check(n1, "postfix", "missing '='")
    n1.say("cp /root/main.cf /root/postfix && postconf -c /root/postfix -e smtpd_timeout=nonsense")
    refuse(n1, "postfix", "health")
    all_say(ms, "head -n 1 </dev/tcp/127.0.0.1/25", "good")


def units(ms):
    n1 = ms[0]
    add_agents(ms, "units", "a systemd unit")
    n1.put("/root/units/app.service", UNIT % "echo good >/run/app/version; exec sleep infinity")
    deploy(n1, "units")
    n1.put("/root/units/app.service", "[Service]\nExecStart=/no/such/program\n")
    fails_check(n1, "units", "not executable")
    n1.put("/root/units/app.service", UNIT % "exit 1")
    refuse(n1, "units", "failed")
    all_say(ms, "cat /run/app/version && systemctl is-enabled keelfs-agent@units", "good")


def agents_of_two_versions_and_both_modes(ms):
    n1, n2, n3, web = ms
    old = released()
    flags = ("nginx --directory /etc/nginx --check 'nginx -t' --reload 'systemctl reload-or-restart nginx' "
             "--health 'curl -fsS -o /dev/null localhost:81'")
    for m in (n3, web):
        m.put("/root/keelfs-previous", pathlib.Path(old).read_bytes())
        m.put("/run/systemd/system/keelfs-agent@nginx.service.d/old.conf",
              "[Service]\nExecStart=\nExecStart=/root/keelfs-previous agent run %i\n")
        m.say("chmod +x /root/keelfs-previous && systemctl daemon-reload && /root/keelfs-previous agent add " + flags)
    n1.say("keelfs agent add %s --install files" % flags)
    n2.say("keelfs agent add " + flags, "is recommended")
    n1.say("cp -a /etc/nginx/ /root/nginx")

    def write(m, status, text):
        m.put("/root/nginx/conf.d/page.conf", 'server { listen 81; return %d "%s"; }\n' % (status, text))
    write(n1, 200, "one")
    deploy(n1, "nginx")
    write(n1, 503, "bad")
    for m in (n1, n2, web):
        refuse(n1, "nginx", m.name + ": health failed", "--first " + m.name)
        m.eventually("curl -s localhost:81 | grep -x one")
    all_say(ms, "curl -sS localhost:81", "one")

    tap.note("(the deployer of the previous release, and then a conversion)")
    n3.say("cp -a /etc/nginx/. /root/nginx")
    write(n3, 200, "two")
    n3.say("/root/keelfs-previous deploy nginx /root/nginx --wait 1s", "to 4 machines")
    all_say(ms, "curl -sS localhost:81", "two")
    web.say("rm -r /run/systemd/system/keelfs-agent@nginx.service.d && systemctl daemon-reload && "
            "keelfs agent add %s --install files && test ! -L /etc/nginx" % flags)
    write(n1, 200, "three")
    deploy(n1, "nginx", wanted="n1 n2 n3 web: replaces conf.d/page.conf")
    all_say(ms, "curl -sS localhost:81", "three")


def the_fleet_has_converged(ms):
    ms[0].eventually("! keelfs status | grep 'keelfs deploy'")


STEPS = (sshd, nftables, bind, sudo, haproxy, postfix, units, agents_of_two_versions_and_both_modes,
         the_fleet_has_converged)


@test(limit=2400, needs=NEEDS, soak="takes minutes")
def each_service_runs_the_good_release_after_a_bad_one(base):
    ms = Fleet(packages.system(base), "n1", "n2", "n3", "web")
    set_up(ms)
    for step in STEPS:
        tap.note("=== " + step.__name__.replace("_", " "))
        step(ms)


if __name__ == "__main__":
    packages.main(__doc__)
