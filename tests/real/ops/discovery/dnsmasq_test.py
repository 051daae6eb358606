#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "dnsmasq" tier=systemd seconds=600
"""The manual's recipe for DNS and DHCP, with the real dnsmasq under systemd. The output is a transcript.

It takes the variable of harness/packages.py."""

import pathlib
import re
import textwrap
import time

from harness import ROOT, packages, rig, tap
from harness.fleet import Fleet
from harness.tap import expect, expect_equal, test
from torture import wires


def recipe():
    """Returns its code blocks, for the test network."""
    page = pathlib.Path(ROOT, "docs/guides/RECIPES.md").read_text()
    text = page.split("## DNS and DHCP")[1].split("\n## ")[0].replace("10.0.0.", "10.77.0.").replace("eth0", "eth")
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", text, re.M)]


def lease(client, name, flags=""):
    """Returns the address that a DHCP client with this name and ID gets."""
    said = client.eventually(f"busybox udhcpc -fnq -i eth -s /bin/true -x hostname:{name} -x 61:{name.encode().hex()} {flags}")
    return re.search(r"lease of (\S+) obtained", said)[1]


def resolves(client, name, address):
    client.eventually(f"busybox nslookup -type=a -timeout=1 {name}. 10.77.0.53 | grep -wF {address}")


@test(limit=400, needs=("ip", "nsenter", "unshare"), soak="boots machines")
def leases_and_names_survive_a_power_cut(base):
    rig.need_root("to boot a machine")
    n1, n2, client = ms = Fleet(packages.system(base), "n1", "n2", "n3")
    for m in (n1, n2, client):
        m.install_program()
        m.put("/etc/resolv.conf", "")
    ms.form_cluster()
    service, commands, configuration = recipe()
    for m in (n1, n2):
        m.say("systemctl -q enable --now dnsmasq")  # as its package does
        m.put("/etc/systemd/system/dnsmasq.service.d/override.conf", service)
        m.say("set -e; PATH=/usr/local/bin:$PATH; systemctl daemon-reload\n" + commands)
        n1.eventually("ip address | grep -F 10.77.0.53")
    n2.say("cat >/etc/dnsmasq.d/lan.conf <<END\n%sEND" % configuration)
    address = lease(client, "laptop")
    resolves(client, "laptop", address)
    n2.say("! systemctl is-active dnsmasq")

    n1.close()
    wires.run(*n1.wrap, "ip", "address", "del", "10.77.0.53/32", "dev", "eth")  # the namespace outlives it
    began = time.monotonic()
    resolves(client, "laptop", address)
    tap.note("the name resolved again %.0f s after the power cut" % (time.monotonic() - began))
    expect(lease(client, "phone", "-r " + address) != address, "a second client got the leased address")
    expect_equal(lease(client, "laptop"), address, "the first client's address")

    n2.run("echo host-record=printer,10.77.0.9 >>/etc/dnsmasq.d/lan.conf")
    resolves(client, "printer", "10.77.0.9")
    n1.boot()
    n2.eventually("keelfs status | grep 'standby.*n1'")
    n1.say("! systemctl is-active dnsmasq && ! journalctl -b | grep 'ordering cycle'")
    n1.eventually("grep printer /etc/dnsmasq.d/lan.conf")  # after its trial
    n2.shut_down()
    resolves(client, "printer", "10.77.0.9")
    resolves(client, "laptop", address)


if __name__ == "__main__":
    packages.main(__doc__)
