"""Machines under systemd with a stand-in service, on the catalogue's Debian."""

import contextlib
import pathlib
import types

from harness import rig, tap
from harness.fleet import Fleet
from harness.system_image import Image
from harness.systems import ServiceSystem
from harness.tap import expect_equal

# It records each value that it loads. One that begins with "typo" makes it fail, and "quit" makes it exit with 0
# after the reload. A reload waits while /run/gate exists.
DAEMON = """#!/bin/bash
read -r value </etc/app/conf
echo "$value" >>/run/loads
if [[ $1 == start ]]; then
    [[ $value != typo* && $value != quit* ]] || exit 1
    trap 'exit 1' USR1
    trap 'sleep 1; exit 0' USR2
    systemd-notify --ready
    sleep infinity &
    wait
    exit
fi
while [[ -e /run/gate ]]; do sleep 0.1; done
case $value in
typo*) kill -USR1 "$MAINPID" ;;
quit*) kill -USR2 "$MAINPID"; exit ;;
rewrite*) date +%N >/etc/app/leases; exit ;;
*) exit ;;
esac
while kill -0 "$MAINPID" 2>/dev/null; do sleep 0.05; done
"""
SERVICE = """[Service]
Type=notify
NotifyAccess=all
ExecStart=/usr/local/bin/app start
ExecReload=/usr/local/bin/app reload
"""
ENABLED = "[Install]\nWantedBy=multi-user.target\n"
FILES = {"etc/app/conf": "local\n", "etc/systemd/system/app.service": SERVICE + ENABLED, "usr/local/bin/app": DAEMON}
ENTRY = types.SimpleNamespace(script="daemon=app; prepare() { systemctl -q enable app; }; edit() { :; }\n")
LIMIT = 60
SHARE = "keelfs share app --restart=false"
REPORT = "cat /run/loads; journalctl -q -n 40 -o short-precise -u 'app*' -u 'keelfs-*'"


def edit(m, value):
    m.say("echo %s >/etc/app/conf" % value)


def edit_shared(m, value):
    m.say("echo %s >/cluster/etc/app/conf" % value)


def loads(m):
    """Returns the values that the daemon has loaded since the boot."""
    with contextlib.suppress(FileNotFoundError):
        return m.path("/run/loads").read_text().split()
    return []


def runs(m, value, unit="app"):
    tap.wait_until(lambda: loads(m)[-1:] == [value], LIMIT, "the load of '%s' on %s" % (value, m.name), pause=0.2)
    m.eventually("[ $(systemctl is-active %s) = active ]" % unit)


def problems(m):
    found = m.status()["problems"]
    return {p["code"]: p for p in found if p["code"].startswith(("share", "reload", "busy")) and
            p["severity"] != "note"}


def reports(m, code, limit=LIMIT):
    return tap.wait_until(lambda: problems(m).get(code), limit, "%s on %s" % (code, m.name), pause=1)


def is_well(m):
    tap.wait_until(lambda: not problems(m), LIMIT, "the end of the warnings on " + m.name, pause=1)


class StandInSystem(ServiceSystem):
    def __init__(self, program=None):
        super().__init__(Image(), ENTRY, program or rig.keelfs())
        self.image.provide([])

    def prepare(self, stack):
        super().prepare(stack)
        for path, text in FILES.items():
            (self.layer(1) / path).parent.mkdir(parents=True, exist_ok=True)
            (self.layer(1) / path).write_text(text)
        (self.layer(1) / "usr/local/bin/app").chmod(0o755)

    def layer(self, number):
        return pathlib.Path(self.base, "layer")


def unjoined(count, program=None):
    """Returns a Fleet on whose machines the service runs on its local files."""
    fleet = Fleet(StandInSystem(program), *("n%d" % n for n in range(1, count + 1)), report=REPORT)
    all_run(fleet, "local")
    return fleet


def cluster(count=3, share=SHARE, init_flags=""):
    """Returns a Fleet of members that have run the command."""
    fleet = unjoined(count)
    fleet.form_cluster(command="init " + init_flags)
    for m in fleet if share else ():
        m.say(share)
    return fleet


def all_run(ms, value):
    for m in ms:
        runs(m, value)


def first_to_load(ms, value):
    """Returns that machine, and the others."""
    first = tap.wait_until(lambda: [m for m in ms if value in loads(m)], LIMIT, "the trial of " + value, pause=0.2)[0]
    return first, [m for m in ms if m is not first]


def expect_held_back(ms, value):
    """Returns the machine that has tried the value, and the others. Its own edit leaves it stopped. A change on the
    mount is taken back."""
    first, others = first_to_load(ms, value)
    is_own = "only on this machine" in reports(first, "share_held_back")["text"]
    for m in others:
        problem = reports(m, "share_held_back")
        tap.expect("on %s " % first.name in problem["text"], problem["text"])
    first.eventually("! systemctl is-active app" if is_own else "systemctl is-active app && ! grep -x %s /etc/app/conf" % value)
    expect_unharmed(others)
    return first, others


def expect_unharmed(ms):
    for m in ms:
        expect_equal([value for value in loads(m) if value.startswith(("typo", "quit"))], [], "the typos on " + m.name)
        m.must("systemctl is-active app && ! grep -E '^(typo|quit)' /etc/app/conf")
