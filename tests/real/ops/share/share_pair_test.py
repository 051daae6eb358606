#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real catalogue of a pair" tier=soak seconds=900 online release=catalogue
"""A pair of keepalived keeps its failover when it is shared as docs/guides/RECIPES.md says, and through a pause."""

import json
import pathlib
import re
import textwrap

from harness import ROOT, scene
from harness.scene import scenario
from harness.tap import expect, expect_equal

CONF, OWN = "/etc/keepalived/keepalived.conf", "/etc/keepalived-own.conf"
RECIPE = pathlib.Path(ROOT, "docs/guides/RECIPES.md").read_text()
SHARED = textwrap.dedent(re.search(r"^    vrrp_instance .*?^    }\n", RECIPE, re.MULTILINE | re.DOTALL)[0])
SHARED = SHARED.replace("eth0", "eth").replace("10.0.0.100", "10.9.9.100")
SHARE_OWN = re.search(r"keelfs share %s .*\n.*" % OWN, RECIPE)[0]
SHARE = "keelfs share keepalived"


def holders(s, address):
    return [m.name for m in s.all if address + "/" in m.must("ip -o address")]


def expect_holder(s, m, address="10.9.9.100"):
    s.until("%s on %s alone" % (address, m.name), lambda: holders(s, address) == [m.name])


def row(m):
    status = json.loads(m.attempt("keelfs status -w json")[1])
    return ([one["state"] for one in status["services"] if one["name"] == "keepalived"],
            [one["severity"] for one in status["problems"] if one["code"] == "share_paused"])


@scenario("keepalived", machines=2)
def a_pair_keeps_its_addresses_and_priorities(s, n1, n2):
    own = {m: "priority %d\nunicast_src_ip %s\nunicast_peer {\n    %s\n}\n" % (priority, m.address, peer.address)
           for m, peer, priority in ((n1, n2, 150), (n2, n1, 100))}
    for m in s.all:
        m.put(CONF, re.sub(r"include\w* \S+\n", own[m], SHARED))
        m.must("systemctl restart keepalived")
    expect_holder(s, n1)
    n1.must(SHARE + " --yes")
    n2.refuses(SHARE + " --yes", r"(?s)-unicast_src_ip {0}.*address {0} from line 5 of {1}.*--ignore".format(n2.address, CONF))
    expect(own[n2].strip() in s.read(CONF)[1], "n2 has lost its lines")

    for m in s.all:
        m.put(OWN, own[m])
        m.put(CONF, SHARED)
        m.must("systemctl reload keepalived")
        m.must(SHARE + " --yes && " + SHARE + " --publish")
        m.must(SHARE_OWN)
    for priority, holder in (200, n2), (100, n1):
        n2.must("sed -i '1s/.*/priority %d/' %s && keelfs share %s --publish" % (priority, OWN, OWN))
        expect_holder(s, holder)
    n1.must("systemctl stop keepalived")
    expect_holder(s, n2)

    n2.must(SHARE + " --pause && sed -i s/9.100/9.101/ " + CONF)
    n1.must("systemctl start keepalived")
    n2.reboot()
    s.until("the pause in the status", lambda: row(n2) == (["stopped"], ["note"]))
    n2.must("touch -d '-61 min' /var/lib/keelfs-share/keepalived/paused")
    s.until("the warning", lambda: row(n2) == (["failing"], ["warning"]))
    n2.refuses(SHARE + " --directory /etc/hosts", "is paused")
    expect_equal(re.findall(r"^([-+]) +(\S+)$", n2.must(SHARE + " --diff"), re.MULTILINE),
                 [("-", "10.9.9.100/24"), ("+", "10.9.9.101/24")])
    expect_equal(s.read(CONF)[0], SHARED.strip(), "n1's file during the pause")
    n2.must(SHARE + " --publish")
    expect_holder(s, n1, "10.9.9.101")
    expect_equal(row(n2), (["running"], []))


if __name__ == "__main__":
    scene.main(__doc__)
