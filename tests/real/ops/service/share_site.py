"""Machines under systemd with a stand-in service, on the catalogue's Debian."""

import contextlib
import json
import os
import pathlib
import re
import shlex
import sys
import types

from harness import ROOT, rig, tap
from harness.tap import expect_equal

sys.path.append(os.path.join(ROOT, "tests/catalogue"))
import fleet  # noqa: E402
import machine_disk  # noqa: E402
from service_machine import ServiceMachine  # noqa: E402
from system_image import Image  # noqa: E402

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


class Machine(ServiceMachine):
    def say(self, script):
        tap.note("%s$ %s" % (self.name, script))
        return self.must(script)

    def refuses(self, script, pattern):
        status, output = self.attempt(script)
        tap.expect(status != 0 and re.search(pattern, output, re.S), "'%s' ended with %d: %s" % (script, status, output))

    def eventually(self, script, limit=LIMIT):
        tap.wait_until(lambda: self.attempt(script)[0] == 0, limit, "'%s' on %s" % (script, self.name), pause=0.5)

    def edit(self, value):
        self.say("echo %s >/etc/app/conf" % value)

    def edit_shared(self, value):
        self.say("echo %s >/cluster/etc/app/conf" % value)

    def loads(self):
        """Returns the values that the daemon has loaded since the boot."""
        with contextlib.suppress(FileNotFoundError):
            return pathlib.Path("/proc/%s/root/run/loads" % self.first).read_text().split()
        return []

    def runs(self, value, unit="app"):
        tap.wait_until(lambda: self.loads()[-1:] == [value], LIMIT, "the load of '%s' on %s" % (value, self.name), pause=0.2)
        self.eventually("[ $(systemctl is-active %s) = active ]" % unit)

    def problems(self):
        found = json.loads(self.attempt("keelfs status -w json 2>/dev/null")[1])["problems"]
        return {p["code"]: p for p in found if p["code"].startswith(("share", "reload", "busy")) and
                p["severity"] != "note"}

    def reports(self, code, limit=LIMIT):
        return tap.wait_until(lambda: self.problems().get(code), limit, "%s on %s" % (code, self.name), pause=1)

    def is_well(self):
        tap.wait_until(lambda: not self.problems(), LIMIT, "the end of the warnings on " + self.name, pause=1)

    def follow(self, fix, beginning):
        """Runs the command of a remedy that begins with these words, on a terminal, and confirms it."""
        self.say("echo y | script -qec %s /dev/null" % shlex.quote(re.search(re.escape(beginning) + "[^;]*", fix)[0]))

    def put_program(self, layer, path):
        """Copies the program of machine_disk.pack_program(), and the libraries that this machine lacks."""
        self.put(path, pathlib.Path(layer, "keelfs").read_bytes())
        self.must("chmod +x " + path)
        for library in pathlib.Path(layer + machine_disk.LIBRARIES).iterdir():
            if not pathlib.Path("/proc/%s/root%s" % (self.first, machine_disk.LIBRARIES), library.name).exists():
                self.put(machine_disk.LIBRARIES + "/" + library.name, library.read_bytes())

    def reboot(self):
        self.shut_down()
        self.boot()


class Site(contextlib.ExitStack):
    """Each program gets a machine, on which the service runs on its local files."""

    def __init__(self, *programs):
        super().__init__()
        self.programs, self.machines = programs, []

    def __enter__(self):
        image = Image()
        image.provide([])
        tap.AT_END.insert(0, self.close)
        place = fleet.private_directory(self)
        net = self.enter_context(contextlib.closing(fleet.wires.Wires(len(self.programs))))
        layer = pathlib.Path(place, "layer")
        for path, text in FILES.items():
            (layer / path).parent.mkdir(parents=True, exist_ok=True)
            (layer / path).write_text(text)
        (layer / "usr/local/bin/app").chmod(0o755)
        packed = {p: machine_disk.pack_program(p, "%s/program%d" % (place, n)) for n, p in enumerate(set(self.programs))}
        for n, program in enumerate(self.programs, 1):
            disk = machine_disk.make("%s/disk%d" % (place, n), ENTRY, layer, image.base, 0, 0)
            m = Machine(place, "%s:%s:%s" % (packed[program], layer, image.base), "n%d" % n,
                        (*net.wrap(n), *fleet.CONFINE), disk)
            m.address = net.address(n)
            self.callback(m.close)
            self.machines.append(m)
        for m in self.machines:
            m.runs("local")
        return self.machines

    def __exit__(self, kind, *more):
        for m in self.machines:
            if kind is not None and m.process.poll() is None:
                m.run("cat /run/loads; journalctl -q -n 40 -o short-precise -u 'app*' -u 'keelfs-*'", any_status=True, say=True)
        return super().__exit__(kind, *more)


def init(m, flags=""):
    m.say("/keelfs init --tokens 0 --address %s %s" % (m.address, flags))


def join(m, member, access=""):
    token = re.search(r"keelfs1-\S+", member.must("keelfs token create " + access))[0]
    m.must("/keelfs join %s:2381 %s %s" % (member.address, token, "--mount-only" if access else "--address " + m.address))


@contextlib.contextmanager
def cluster(count=3, share=SHARE, init_flags=""):
    """Yields members that have run the command."""
    with Site(*[rig.keelfs()] * count) as ms:
        init(ms[0], init_flags)
        for m in ms[1:]:
            join(m, ms[0])
        for m in ms if share else ():
            m.say(share)
        yield ms


def all_run(ms, value):
    for m in ms:
        m.runs(value)


def first_to_load(ms, value):
    """Returns that machine, and the others."""
    first = tap.wait_until(lambda: [m for m in ms if value in m.loads()], LIMIT, "the trial of " + value, pause=0.2)[0]
    return first, [m for m in ms if m is not first]


def expect_held_back(ms, value):
    """Returns the machine that has tried the value, and the others. Its own edit leaves it stopped. A change on the
    mount is taken back."""
    first, others = first_to_load(ms, value)
    is_own = "only on this machine" in first.reports("share_held_back")["text"]
    for m in others:
        problem = m.reports("share_held_back")
        tap.expect("on %s " % first.name in problem["text"], problem["text"])
    first.eventually("! systemctl is-active app" if is_own else "systemctl is-active app && ! grep -x %s /etc/app/conf" % value)
    expect_unharmed(others)
    return first, others


def expect_unharmed(ms):
    for m in ms:
        expect_equal([value for value in m.loads() if value.startswith(("typo", "quit"))], [], "the typos on " + m.name)
        m.must("systemctl is-active app && ! grep -E '^(typo|quit)' /etc/app/conf")
