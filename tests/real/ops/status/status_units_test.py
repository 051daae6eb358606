#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real status_units" tier=ci seconds=300
"""How `keelfs status` judges what systemd says, with a stand-in for systemctl. status_services_test.py uses a real
systemd."""

import json
import os
import pathlib
import socket
import subprocess

from harness import rig, tap
from harness.joined import machines
from harness.tap import expect, expect_equal, test

SYSTEMCTL = """#!/bin/sh
cd "$KEELFS_ROOT/units" || exit
while [ "$1" != -- ]; do shift; done
for unit in $*; do
    if [ -e "$unit" ]; then cat "$unit"; fi
done
"""

# Prints the journal's last message about the unit, if the caller asks for that kind.
JOURNALCTL = """#!/bin/sh
for word; do
    case $word in
    UNIT=*) unit=${word#UNIT=} ;;
    MESSAGE_ID=*) grep -sx "$word" "$KEELFS_ROOT/units/$unit" ;;
    esac
done
true
"""
# From systemd's catalog of messages.
STARTED, STOPPING = {"MESSAGE_ID": "39f53479d3a045ac8e11786248231fbf"}, {"MESSAGE_ID": "de5b426a63be47a7b6ac3eaac82e2f6f"}

ACTIVE = {"ActiveState": "active", "Result": "success", "ReloadResult": "success", "RemainAfterExit": "no"}
INACTIVE = {"ActiveState": "inactive"}
CRASHED = {"ActiveState": "failed", "Result": "exit-code", "ExecMainStatus": 1, "InactiveExitTimestampMonotonic": 10,
           "ActiveEnterTimestampMonotonic": 20, "ExecMainExitTimestampMonotonic": 30, "ActiveExitTimestampMonotonic": 40}
RETRYING = {**CRASHED, "ActiveState": "activating", "SubState": "auto-restart"}
FAILED_IN_STOP = {**CRASHED, "ExecMainExitTimestampMonotonic": 50}
NO_MAIN_PROCESS = {**CRASHED, "Type": "forking", "ExecMainStatus": 0, "ExecMainExitTimestampMonotonic": 0}
SHARING = {"StatusText": "Sharing /cluster/my app as /etc/app"}
GROUP = {"Type": "oneshot", "RemainAfterExit": "yes", "ExecStart": "{ path=/bin/true ; argv[]=/bin/true ; ignore_errors=no }"}
ENDED = {**INACTIVE, "InactiveExitTimestampMonotonic": 10}
OWNERS = "share_owner_differs\tthe key of %s has another owner\tconvert it\n"

# Units that no share is named after.
DAEMONS = {"db@up.service": {}, "db@down.service": CRASHED, "db@off.service": INACTIVE}
# The files "state" and "details" of cmd/share/state.h.
PUBLISHED = {
    "pair": ({"units": "db@up.service db@down.service"}, {}),
    "rejected": ({"problems": "share_held_back"}, {"findings": "share_held_back\trejected has failed on n7\tcorrect it\n"}),
    "private": ({"problems": "share_conflict"}, {}),  # only root can read the details
    "pending": ({"change": "waiting"}, {}),
    "editing": ({"change": "paused"}, {}),
    "overdue": ({"change": "paused", "problems": "share_paused"}, {}),
    "busy": ({"problems": "busy_file"}, {"findings": "busy_file\tthe leases of busy keep changing\tignore them\n"}),
    "quitter": ({"quitter.service": 10}, {}),
    "shelved": ({"shelved.service": 5}, {}),
    "named": ({"owners": "names"}, {"findings": OWNERS % "named"}),
    "upgraded": ({}, {"findings": "owner_unknown\tthe key of upgraded may have another owner\tconvert it\n"}),
    "numbered": ({"owners": "numbers"}, {"findings": OWNERS % "numbered"}),
}

# The unit, its properties, those of its service, its expected state, and the code of its warning.
TABLE = [
    ("agent@silent", {}, None, "running", None),
    ("agent@retrying", RETRYING, None, "failing", "unit_failed"),
    ("agent@looping", {"ActiveState": "activating", "NRestarts": 5}, None, "failing", "unit_failed"),
    ("agent@invalid", {**INACTIVE, "LoadState": "bad-setting"}, None, "failing", "unit_failed"),
    ("agent@erased", {"StatusText": "Failing: /a is missing; deploy it again"}, None, "failing", "unit_failed"),
    ("agent@recovered", {"NRestarts": 5}, None, "running", None),
    ("agent@foreign", {**RETRYING, "Environment": "ETCDCTL_ENDPOINTS=other"}, None, "failing", None),
    ("leader@queued", {"StatusText": "Waiting for the lock"}, None, "standby", None),
    ("leader@handover", {**RETRYING, "Result": "success"}, None, "starting", None),
    ("render@partial", {"StatusText": "Working, but leaves out 1 key, /web/d"}, None, "running", "render_skips_keys"),
    ("register@unused", INACTIVE, INACTIVE, "stopped", None),
    ("register@forgotten", INACTIVE, {}, "stopped", None),
    ("register@misspelled", INACTIVE, {**INACTIVE, "LoadState": "not-found"}, "stopped", None),
    ("register@isolated", {"StatusText": "Failing: the cluster cannot be reached: refused"}, None, "failing", "unit_failed"),
    ("register@denied", {"StatusText": "Failing: permission denied"}, None, "failing", "unit_failed"),
    ("render@unheard", {"StatusText": "Failing: --reload failed with status 1"}, None, "failing", "unit_failed"),
    ("share@well", SHARING, {}, "running", None),
    ("share@halted", INACTIVE, CRASHED, "stopped", None),
    ("share@broken", RETRYING, {}, "failing", "share_not_started"),
    ("share@outdated", {"StatusText": "Waiting for /cluster/etc/app"}, {}, "failing", "share_waiting"),
    ("share@typo", SHARING, {"ReloadResult": "exit-code"}, "failing", "reload_failed"),
    ("share@script", SHARING, {"ExecStart": "{ path=sh ; argv[]=sh -c a\n\nType=oneshot\n ; ignore_errors=no }", **CRASHED},
     "failing", "shared_service_failed"),
    ("share@elected", SHARING, {**CRASHED, "ReloadResult": "exit-code"}, "standby", None),
    ("share@alias", SHARING, {**CRASHED, "Id": "real.service", "Names": "real.service alias.service"}, "standby", None),
    ("share@crashed", SHARING, CRASHED, "failing", "shared_service_failed"),
    ("share@java", SHARING, {**CRASHED, "ExecMainStatus": 143}, "idle", None),
    ("share@resigned", SHARING, {**FAILED_IN_STOP, "Type": "notify", **STARTED}, "failing", "shared_service_failed"),
    ("share@aborted", SHARING, {**FAILED_IN_STOP, "Result": "signal", **STARTED}, "failing", "shared_service_failed"),
    ("share@unlogged", SHARING, {**FAILED_IN_STOP, "Type": "notify"}, "failing", "shared_service_failed"),
    ("share@dismissed", SHARING, {**FAILED_IN_STOP, "Type": "notify", **STOPPING}, "idle", None),
    ("share@plain", SHARING, FAILED_IN_STOP, "idle", None),
    ("share@sysv", SHARING, {**NO_MAIN_PROCESS, "RemainAfterExit": "yes"}, "idle", None),
    ("share@forked", SHARING, {**NO_MAIN_PROCESS, **STOPPING}, "idle", None),
    ("share@vanished", SHARING, {**NO_MAIN_PROCESS, **STARTED}, "failing", "shared_service_failed"),
    ("share@restarted", SHARING, {**CRASHED, "ExecMainStatus": 143, "InactiveExitTimestampMonotonic": 50}, "failing",
     "shared_service_failed"),
    ("share@nightly", SHARING, {**CRASHED, "TriggeredBy": "nightly.timer"}, "idle", None),
    ("share@delayed", SHARING, {**CRASHED, "TriggeredBy": "delayed.timer"}, "failing", "reload_failed"),
    ("share@cron", SHARING, {**CRASHED, "Type": "oneshot", "ActiveEnterTimestampMonotonic": 0}, "idle", None),
    ("share@grouped", SHARING, {**GROUP, "ConsistsOf": "db@off.service db@up.service"}, "running", None),
    ("share@hollow", SHARING, {**GROUP, "ConsistsOf": "db@off.service"}, "idle", None),
    ("share@masking", SHARING, {**GROUP, "ConsistsOf": "db@up.service db@down.service"}, "failing", "shared_service_failed"),
    ("share@pair", SHARING, {**INACTIVE, "LoadState": "not-found"}, "failing", "shared_service_failed"),
    ("share@misnamed", SHARING, {**INACTIVE, "LoadState": "not-found"}, "idle", None),
    ("share@rejected", SHARING, {}, "failing", "share_held_back"),
    ("share@private", SHARING, {}, "running", "share_conflict"),
    ("share@pending", SHARING, {}, "running", None),
    ("share@editing", SHARING, {}, "stopped", None),
    ("share@overdue", SHARING, {}, "failing", "share_paused"),
    ("share@busy", SHARING, {}, "running", "busy_file"),
    ("share@quitter", SHARING, ENDED, "failing", "shared_service_failed"),
    ("share@shelved", SHARING, ENDED, "idle", None),
    ("share@named", SHARING, {}, "running", "share_owner_differs"),
    ("share@upgraded", SHARING, {}, "running", None),
    ("share@numbered", SHARING, {}, "running", None),
]


def started_machine():
    m, = machines("n1")
    m.init()
    return m, pathlib.Path(m.root)


@test(limit=60)
def each_unit_is_listed_and_only_faults_are_warnings(_):
    m, root = started_machine()
    wants = root / "etc/systemd/system/multi-user.target.wants"
    for folder in wants, "units", "run/systemd/system", "run/keelfs-leader/elected/standby", "run/keelfs-standby/alias":
        (root / folder).mkdir(parents=True)
    for program, text in ("systemctl", SYSTEMCTL), ("journalctl", JOURNALCTL):
        (root / program).write_text(text)
        (root / program).chmod(0o755)
    m.environment["PATH"] = m.root + ":" + os.environ["PATH"]

    def describe(unit, properties):
        (root / "units" / unit).write_text("".join("%s=%s\n" % p for p in {"Id": unit, **ACTIVE, **properties}.items()) + "\n")
    describe("keelfs-render@disabled.service", CRASHED)
    for unit, properties, service, _, _ in TABLE:
        name = unit.split("@")[1]
        describe("keelfs-%s.service" % unit, properties)
        if properties:  # the first runs without being enabled
            (wants / ("keelfs-%s.service" % unit)).touch()
        if service is not None:
            describe(name + ".service", service)
            describe("keelfs-reload@%s.service" % name, INACTIVE)
    for unit, properties in DAEMONS.items():
        describe(unit, properties)
    for name, (state, details) in PUBLISHED.items():
        (root / "run/keelfs-share" / name).mkdir(parents=True)
        for file, fields in ("state", {"units": name + ".service", **state}), ("details", details):
            (root / "run/keelfs-share" / name / file).write_text("".join("%s=%s\0" % field for field in fields.items()))
    describe("keelfs-reload@delayed.service", {**CRASHED, "StateChangeTimestampMonotonic": 50})
    status = json.loads(m.run("status", "-w", "json", status=1))
    warnings = [p for p in status["problems"] if p["severity"] != "note"]
    for unit, _, _, _, code in TABLE:
        name = unit.split("@")[1]
        if name not in ("masking", "pair"):
            found = [p["code"] for p in warnings if name in p["text"]]
            expect_equal(found, [code] if code else [], "the warnings for " + unit)
    expect_equal([p["code"] for p in warnings if "db@down" in p["text"]], ["shared_service_failed"] * 2, "masking and pair")
    for code, text, fix in (
            ("share_held_back", "rejected has failed on n7", "correct it"), ("busy_file", "the leases", "ignore them"),
            ("share_conflict", "private has a file in conflict", "sudo keelfs status")):
        expect(any(p["code"] == code and text in p["text"] and fix in p["fix"] for p in warnings), "%s: %s" % (code, warnings))
    expect_equal([(s["unit"], s["state"]) for s in status["services"]], sorted(("keelfs-" + row[0], row[3]) for row in TABLE))
    expect("keelfs share crashed --reset;" in m.run("status", status=1), "the fix lacks its share")
    expect("keelfs deploy erased DIR" in json.dumps(status), "the fix of an agent without its directory")
    expect_equal(["unheard" in p["text"] for p in status["problems"] if "try-reload-or-restart" in p["fix"]], [True])
    notes = " ".join(p["text"] for p in status["problems"] if p["severity"] == "note")
    expect_equal([name in notes for name in ("unused", "forgotten", "misspelled")], [False, True, True], notes)
    for note in "has no misnamed.service", "keelfs-share@pending is waiting", "the key of numbered", "the key of upgraded":
        expect(note in notes, "%s: %s" % (note, notes))

    (root / "units").rename(root / "gone")
    expect("cannot ask systemd" in m.run("status"), "a failure of systemctl is not noted")

    (root / "gone").rename(root / "units")
    m.stop()
    outage = m.run("status", "-w", "json", status=2)
    advice = "check its credentials"
    expect(advice in json.dumps(status) and advice not in outage, "%s: %s" % (advice, outage))
    # This machine cannot tell an outage from its own firewall.
    fixes = [p["fix"] for p in json.loads(outage)["problems"] if "isolated" in p["text"]]
    expect_equal(fixes, ["solve the critical problem first"])


@test(limit=90)
def a_registration_tells_systemd_its_state_but_not_the_output_of_its_check(_):
    m, root = started_machine()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(m.root + "/notify")
        manager.settimeout(30 * tap.SLOW)
        process = subprocess.Popen([rig.keelfs(), "register", "/a", "1", "--health", "echo secret; test -e %s/well" % root],
                                   env=dict(m.environment, NOTIFY_SOCKET=m.root + "/notify"), stderr=subprocess.DEVNULL)
        tap.AT_END.insert(0, lambda: (process.kill(), process.wait()))
        tap.wait_until(lambda: manager.recv(999) == b"STATUS=Waiting: its health check has not passed", 30, "the wait")
        (root / "well").touch()
        tap.wait_until(lambda: manager.recv(999) == b"STATUS=Working", 30, "the end of the wait")


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
