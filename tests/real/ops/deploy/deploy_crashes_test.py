#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "deploy_crashes" tier=systemd seconds=600
"""The manual's recipes for a systemd unit and for haproxy, under a real systemd. The output is a transcript.

RELEASES sets the number of crashing releases. The other variable is that of harness/packages.py."""

import os
import pathlib
import re
import textwrap
import time

from harness import ROOT, packages, rig, tap
from harness.agent_recipes import add_agents
from harness.fleet import Fleet
from harness.tap import expect_equal, test

NEEDS = ("ip", "nsenter", "unshare")
UNIT = "[Service]\nRestart=always\nExecStart=sh /etc/systemd/system/app.sh\n"
APP = "listen app\n mode http\n bind :8080\n http-request return status 200 content-type text/plain string good\n"


def machine_with_app(base):
    rig.need_root("to boot a machine")
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    m.say("keelfs init --tokens 0 >/dev/null")
    m.put("/etc/app.cfg", APP)
    m.put("/root/good/app.sh", "exec haproxy -q -f /etc/app.cfg\n")
    for release in ("good", "bad"):
        m.put("/root/%s/app.service" % release, UNIT)
    return m


@test(limit=1800, needs=NEEDS, soak="boots a machine")
def the_service_answers_after_each_crashing_release(base):
    m = machine_with_app(base)
    add_agents([m], "app", "a systemd unit")
    m.say("keelfs deploy app /root/good --wait 1s")
    count = int(os.environ.get("RELEASES", 20))
    for n in range(count):
        if n == count // 2:
            tap.note("From here on, the reload meets systemd's start limit.")
            m.say("sed -i -e 's/^reload:.*/reload: systemctl restart app/' -e '$a grace: 3s' "
                  "/etc/keelfs/agent/app.yaml && systemctl restart keelfs-agent@app")
        m.put("/root/bad/app.sh", "sleep %s; exit %d\n" % ((3, 1, 0, 0.3)[n % 4], n + 1))
        m.say("! keelfs deploy app /root/bad", "stopped; all machines")
        began = time.monotonic()
        m.eventually("curl -fs localhost:8080 | grep -x good")
        tap.note("release %d: the service answered after %.1f s" % (n + 1, time.monotonic() - began))
    m.say("systemctl reset-failed app; systemctl stop app && keelfs deploy app /root/good --wait 1s", "deployed")
    m.eventually("curl -fs localhost:8080 | grep -x good")


@test(limit=600, needs=NEEDS, soak="boots a machine")
def the_recipe_for_haproxy_works_as_written(base):
    m = machine_with_app(base)
    page = pathlib.Path(ROOT, "docs/guides/DISCOVERY.md").read_text().split("### haproxy")[1]
    steps = textwrap.dedent(re.search(r"(?:^    .*\n)+", page, re.M)[0])
    script = pathlib.Path(ROOT, "examples/haproxy/web.sh").read_text()
    m.say("systemctl -q enable --now haproxy")  # as its package does
    m.say("systemd-run -q sh /root/good/app.sh; echo '%s' >>/etc/default/haproxy" %
          re.search(r"`(EXTRAOPTS.*?)`", page)[1])
    m.put("/etc/haproxy/web.sh", script)
    m.say("set -e; PATH=/usr/local/bin:$PATH; chmod +x /etc/haproxy/web.sh\n" + steps)
    m.eventually("systemctl status keelfs-render@web | grep 'Status.*0 usable keys'")
    pid = m.main_pid("keelfs-render@web")
    m.say("kill -HUP %s && keelfs put /services/web/typo 127.0.0.1:80800 && keelfs put /services/web/a 127.0.0.1:8080" % pid)
    m.eventually("curl -fs localhost | grep -x good")
    m.eventually("systemctl status keelfs-render@web | grep 'Status.*Working'")
    expect_equal(m.main_pid("keelfs-render@web"), pid)


if __name__ == "__main__":
    packages.main(__doc__)
