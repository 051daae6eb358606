#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "real reboot" tier=soak seconds=3000 online
"""examples/reboot, on machines with systemd. The first run installs a minimal Debian in the build directory."""

import os
import pathlib
import platform
import re
import subprocess
import threading

from harness import ROOT, rig, tap
from harness.fleet import Fleet
from harness.reboot_example import BOOT_ID, REQUEST, SETTLE, turn_is_released
from harness.systems import Debian, minimal_debian
from harness.tap import expect, expect_equal, test
from torture import wires
from torture.wires import Wires

EXAMPLE = pathlib.Path(ROOT, "examples/reboot")
with_machines = test(limit=600, needs=("ip", "nft", "nsenter", "tc"), soak="boots machines")


def debian():
    rig.need_root("making machines")
    return minimal_debian(os.path.realpath(pathlib.Path(rig.keelfs()).parents[1] / "plain-reboot"),
                          platform.freedesktop_os_release()["VERSION_CODENAME"],
                          "systemd-sysv,dbus,jq,unattended-upgrades")


def wait_for_setting(m, name):
    """eventually() would look twice, but a unit that was starting during the change restarts once more."""
    environment = "cat /proc/$(systemctl show -P MainPID keelfs-reboot)/environ"
    tap.wait_until(lambda: name + "=" in m.run(environment, any_status=True), 60, "the new " + name, pause=0.5)


class RollingReboot:
    """A cluster whose machines run the example. A machine that reboots stays off until the test boots it."""

    def __init__(self, base, members, others=0):
        self.fleet = Fleet(Debian(base, debian()), *("n%d" % n for n in range(1, members + others + 1)))
        for m in self.fleet:
            add_example(m)
        self.fleet.form_cluster(members)

    def off(self):
        return [m for m in self.fleet if not m.is_on()]

    def expect_off(self, *wanted):
        """Waits for these machines to shut down, and then long enough for any other to follow."""
        tap.wait_until(lambda: set(wanted) <= set(self.off()), 90, "the shutdown", pause=0.2)
        tap.settle(2 * SETTLE)
        expect_equal([m.name for m in self.off()], [m.name for m in wanted], "the machines that are off")


def add_example(m):
    for library in re.findall(r"=> (/\S+)", subprocess.check_output(["ldd", rig.keelfs()], text=True)):
        if not os.path.lexists(m.path(library)):
            m.put(library, pathlib.Path(library).read_bytes())
    m.put("/usr/local/bin/keelfs", pathlib.Path(rig.keelfs()).read_bytes())
    m.put("/usr/local/sbin/keelfs-reboot", (EXAMPLE / "keelfs-reboot").read_text())
    m.put("/etc/systemd/system/keelfs-reboot.service", (EXAMPLE / "keelfs-reboot.service").read_text())
    m.put("/etc/systemd/system/keelfs-reboot.service.d/test.conf", BOOT_ID + "Environment=INTERVAL=1 SETTLE=%d\n" % SETTLE)
    m.run("chmod +x /usr/local/*bin/keelfs* && systemctl -q mask --now apt-daily.timer apt-daily-upgrade.timer && "
          "systemctl -q enable --now keelfs-reboot")


def configure(m, *lines):
    m.put("/etc/keelfs/reboot.env", "\n".join(lines) + "\n")


def reports(m, text):
    try:
        m.eventually("systemctl show -P StatusText keelfs-reboot | grep -E '%s'" % text)
    except Exception:
        tap.note(m.run("journalctl -o cat -n 20 -u keelfs-reboot", any_status=True))
        raise


class Writer(threading.Thread):
    """Writes through the API of all three members, from outside the machines."""

    def __init__(self, base, member):
        super().__init__(daemon=True)
        member.run("keelfs cert issue root /root/certs")
        self.command = [rig.keelfs(), "put", "/written", "1", "--dial-timeout=%gs" % (2 * tap.SLOW),
                        "--endpoints=" + ",".join("https://%s:2379" % Wires.address(n) for n in (1, 2, 3))]
        for flag, name in ("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key"):
            pathlib.Path(base, name).write_text(member.run("cat /root/certs/" + name))
            self.command.append("--%s=%s/%s" % (flag, base, name))
        self.results, self.stop = [], threading.Event()
        self.start()

    def run(self):
        while not self.stop.wait(0.1):
            self.results.append(subprocess.run(self.command, capture_output=True, text=True))

    def expect_no_failure(self):
        self.stop.set()
        self.join()
        tap.note("%d writes" % len(self.results))
        expect(self.results, "nothing was written")
        expect_equal([result.stderr for result in self.results if result.returncode != 0], [], "failed writes")


@with_machines
def two_members_reboot_in_turn_while_their_witness_is_ready(base):
    reboots = RollingReboot(base, 2, 1)
    n1, n2, witness = reboots.fleet
    n1.say(re.search(r"keelfs witness add .*", witness.say("keelfs witness init"))[0])
    n1.eventually("keelfs status")
    witness.run("systemctl stop keelfs-witness")
    n1.run(REQUEST)
    reports(n1, "the witness is not ready")
    witness.run("systemctl start keelfs-witness")
    reboots.expect_off(n1)
    n2.run(REQUEST)
    n2.say("echo alone >/cluster/note")
    n1.power_cycle()
    reboots.expect_off(n2)
    n1.say("cat /cluster/note && echo again >/cluster/note", "alone")
    n2.power_cycle()
    turn_is_released(n1)


@with_machines
def four_machines_ask_at_once_and_no_write_fails(base):
    reboots = RollingReboot(base, 3, 1)
    n1, n2, n3, web = reboots.fleet
    n1.run("mkdir /cluster/app")
    web.run(n1.invitation(" --mount-only --prefix /app/"))
    reports(web, "add the prefix /reboot/")
    n1.say("keelfs machine set n4 --prefix /app/ --prefix /reboot/ && mkdir -p /cluster/reboot && touch /cluster/reboot/pause")
    configure(web, "NOT_A_STANDBY=yes")
    n1.say("/etc/kernel/postinst.d/unattended-upgrades")
    for m in n2, n3, web:
        m.run(REQUEST)
    for m in reboots.fleet:
        reports(m, "paused")
    writer, rebooted = Writer(base, n1), []
    n1.say("rm /cluster/reboot/pause")
    for _ in reboots.fleet:
        m = tap.wait_until(reboots.off, 120, "the next reboot", pause=0.2)[0]
        reboots.expect_off(m)
        (n2 if m is n1 else n1).say("cat /cluster/reboot/turn", m.name + " since")
        rebooted.append(m.name)
        m.power_cycle()
    turn_is_released(n1)
    reboots.expect_off()
    writer.expect_no_failure()
    expect_equal(sorted(rebooted), ["n1", "n2", "n3", "n4"])


@with_machines
def a_machine_that_is_unhealthy_or_never_returns_keeps_the_turn(base):
    reboots = RollingReboot(base, 3)
    n1, n2, n3 = reboots.fleet
    before = n1.run("mkdir /cluster/reboot && cat /cluster/.keelfs/revision").strip()
    configure(n3, "HEALTH=test -e /run/healthy")
    wait_for_setting(n3, "HEALTH")
    n3.run(REQUEST)
    reports(n3, "HEALTH fails")
    n3.run("touch /run/healthy")
    reboots.expect_off(n3)
    n2.run(REQUEST)
    n3.power_cycle()
    n1.eventually("grep 'n3 since .*: back, but HEALTH fails' /cluster/reboot/turn")

    tap.note("=== undo, revert and a power cut leave the turn alone")
    for command in "undo /cluster $(cat /cluster/.keelfs/revision) --yes", "revert /cluster --to " + before:
        n1.say("touch /cluster/mistake && keelfs %s && test ! -e /cluster/mistake" % command)
        n1.say("cat /cluster/reboot/turn", "n3 since")
    n3.power_cycle()
    reports(n3, "back, but HEALTH fails")
    reports(n2, "the turn is taken: n3")
    reboots.expect_off()

    tap.note("=== n3 recovers, and n2 never returns")
    n3.run("touch /run/healthy")
    reboots.expect_off(n2)
    n1.run(REQUEST)
    reports(n1, "the turn is taken: n2")
    n1.say("rm /cluster/reboot/turn")
    reports(n1, "not all members are up .n2")
    n1.say("keelfs machine remove n2")
    reports(n1, "ALLOW_OUTAGE=yes")
    reboots.expect_off(n2)

    tap.note("=== two members that accept the outage")
    configure(n1, "ALLOW_OUTAGE=yes")
    reboots.expect_off(n1, n2)
    n1.power_cycle()
    turn_is_released(n3)


@with_machines
def a_member_waits_for_a_quorum_and_for_a_member_on_a_slow_link(base):
    reboots = RollingReboot(base, 3)
    n1, n2, n3 = reboots.fleet
    n3.shut_down()
    n1.run("head -c 20M /dev/urandom | split -b 500K - /cluster/data")
    n2.shut_down()
    n1.run(REQUEST)
    reports(n1, "cannot read /reboot/turn")
    n2.power_cycle()
    reports(n1, "not all members are up .n3")
    wires.run("tc", "qdisc", "add", "dev", "to3", "root", "tbf", "rate", "1mbit", "burst", "16k", "latency", "100ms")
    n3.power_cycle()
    reports(n1, "n3: behind")
    reboots.expect_off()
    wires.run("tc", "qdisc", "del", "dev", "to3", "root")
    reboots.expect_off(n1)
    n3.say("echo 1 >/cluster/after")


@with_machines
def the_leader_waits_while_the_other_two_cannot_reach_each_other(base):
    reboots = RollingReboot(base, 3)
    n1 = reboots.fleet[0]
    for one, other in (2, 3), (3, 2):
        reboots.fleet.net.filter(one, [reboots.fleet.net.from_node(other)])
    n1.eventually("keelfs status -w json | grep -q link_blocked")
    n1.run(REQUEST)
    reports(n1, "cannot connect to n[23]")
    reboots.expect_off()
    reports(n1, "cannot connect to n[23]")
    reboots.fleet.net.heal()
    reboots.expect_off(n1)


@with_machines
def a_machine_of_the_same_name_leaves_the_turn_alone(base):
    reboots = RollingReboot(base, 1, 2)
    n1, first, second = reboots.fleet
    for m in first, second:
        m.run(n1.invitation(" --mount-only").replace("keelfs join", "keelfs join --name web"))
    configure(first, "TZ=GMT0", "WINDOW=*:*")  # in this zone, systemd prints no time in UTC
    wait_for_setting(first, "WINDOW")
    first.run(REQUEST)
    reboots.expect_off(first)
    second.run(REQUEST)
    reports(second, "the turn is taken: web")
    reboots.expect_off(first)

    tap.note("=== the recipe's alert counts from the start of the turn, not from its last write")
    alert = re.search(r"keelfs get /reboot/turn .*", pathlib.Path(ROOT, "docs/guides/RECIPES.md").read_text())[0]
    expect_equal(n1.run(alert), "")
    n1.run("""sed -i "s/since .* UTC/since $(date -ud '-31 min' '+%F %T') UTC/" /cluster/reboot/turn""")
    n1.say(alert, "web since")
    first.power_cycle()
    reboots.expect_off(second)


@with_machines
def a_standby_is_not_promoted(base):
    reboots = RollingReboot(base, 1, 2)
    standby, web, source = reboots.fleet
    source.run("systemd-run -q keelfs server --data-dir /var/source --listen-client-urls {0} --advertise-client-urls {0}".format(
        "http://%s:2379" % Wires.address(3)))
    endpoints = "--endpoints http://%s:2379" % Wires.address(3)
    source.eventually("keelfs put /a 1 " + endpoints)
    web.run(standby.invitation(" --mount-only"))
    standby.run("keelfs cert issue root /root/certs")
    for name in "ca.crt", "client.crt", "client.key":
        source.put("/" + name, standby.run("cat /root/certs/" + name))
    source.run("systemd-run -q keelfs make-mirror --standby --prefix / %s --dest-cacert /ca.crt --dest-cert /client.crt "
               "--dest-key /client.key https://%s:2379" % (endpoints, Wires.address(1)))
    standby.eventually("cat /cluster/a")
    configure(standby, "ALLOW_OUTAGE=yes")
    for m in standby, web:
        m.run(REQUEST)
        reports(m, "this cluster is a standby, which")
    standby.run("keelfs machine set n2 --prefix /reboot/")
    web.eventually("grep prefix=/reboot/ /etc/keelfs/mount.env")
    reports(web, "set NOT_A_STANDBY=yes")
    web.run("echo KEELFS_MOUNT_OPTIONS=prefix=/reboot/,ro >>/etc/keelfs/mount.env")
    configure(web, "NOT_A_STANDBY=yes")
    reports(web, "has the option ro")
    reboots.expect_off()
    source.run("keelfs put /b 1 " + endpoints)
    standby.eventually("cat /cluster/b && keelfs standby status --prefix / | grep ^standby:")
    standby.say("keelfs standby promote --prefix /")
    reboots.expect_off(standby)


@with_machines
def settings_that_are_written_during_the_start_apply(base):
    reboots = RollingReboot(base, 1)
    n1, = reboots.fleet
    configure(n1, "ALLOW_OUTAGE=yes")
    n1.put("/root/new.env", "ALLOW_OUTAGE=yes\nWINDOW=never\n")
    n1.put("/etc/systemd/system/keelfs-reboot.service.d/edit.conf",
           "[Service]\nExecStart=\nExecStart=sh -c 'cp /root/new.env /etc/keelfs/reboot.env; exec keelfs-reboot'\n")
    n1.run("systemctl daemon-reload && systemctl restart keelfs-reboot && " + REQUEST)
    reports(n1, "outside the window")
    reboots.expect_off()


@with_machines
def a_window_that_has_passed_or_was_skipped_stays_closed(base):
    reboots = RollingReboot(base, 1)
    n1, = reboots.fleet
    for line, reason in (("export WINDOW=never", "skipped WINDOW"), ("WINDOW=2020-01-01 02:*", "has passed"),
                         ("WINDOW=never\nexport WINDOW", "outside the window"),
                         ("export TZ=UTC\nexport HEALTH=false", "skipped HEALTH"), ("\ufeffWINDOW=never", "skipped WINDOW")):
        configure(n1, line, "ALLOW_OUTAGE=yes")
        n1.run("systemctl restart keelfs-reboot && " + REQUEST)
        reports(n1, reason)
    n1.run("touch /run/keelfs-reboot-now")
    reboots.expect_off(n1)


@with_machines
def a_failed_shared_service_stops_the_reboot_and_keeps_the_turn(base):
    reboots = RollingReboot(base, 1)
    n1, = reboots.fleet
    configure(n1, "ALLOW_OUTAGE=yes")
    n1.put("/etc/app/conf", "good\n")
    n1.put("/etc/systemd/system/app.service", "[Install]\nWantedBy=multi-user.target\n[Service]\n"
           "ExecStartPre=grep good /etc/app/conf\nExecStart=sleep infinity\nExecReload=grep -v typo /etc/app/conf\n")
    n1.run("systemctl -q enable --now keelfs-share@app app && echo typo >/etc/app/conf")
    n1.eventually("systemctl is-failed keelfs-reload@app")
    n1.run(REQUEST)
    reports(n1, "waiting: a shared service does not work")
    n1.run("echo only a start fails >/etc/app/conf")
    reboots.expect_off(n1)
    n1.power_cycle()
    n1.eventually("systemctl is-failed app && grep 'back, but a shared service' /cluster/reboot/turn")
    n1.run("echo good >/etc/app/conf && systemctl restart app")
    turn_is_released(n1)


@with_machines
def a_paused_share_stops_the_reboot(base):
    reboots = RollingReboot(base, 1)
    n1, = reboots.fleet
    configure(n1, "ALLOW_OUTAGE=yes")
    n1.put("/etc/app/conf", "good\n")
    n1.run("keelfs share /etc/app && keelfs share /etc/app --pause && echo half >/etc/app/conf")
    n1.run(REQUEST)
    reports(n1, "waiting: a share is paused")
    n1.run("keelfs share /etc/app --reset --yes")
    reboots.expect_off(n1)


@with_machines
def only_a_local_request_causes_a_reboot_and_only_in_the_window(base):
    reboots = RollingReboot(base, 1)
    n1, = reboots.fleet
    n1.run("ln -sf /usr/share/zoneinfo/Asia/Kolkata /etc/localtime")
    configure(n1, "ALLOW_OUTAGE=yes", n1.run("date -d '6 hours ago' '+WINDOW=%H:*'"))
    n1.say(r'printf "n1 since 2027-01-01 00:00:00 UTC: rebooting\nboot $(cat /run/id)\n" | keelfs put /reboot/turn')
    turn_is_released(n1)
    n1.run(REQUEST)
    reports(n1, "outside the window")
    n1.run("systemd-run -q -u dpkg flock /var/lib/dpkg/lock-frontend sleep infinity")
    configure(n1, "ALLOW_OUTAGE=yes", n1.run("echo WINDOW=$(date +%H),$(date -d '1 hour' +%H):'*'"))
    reports(n1, "packages are being installed")
    configure(n1, "ALLOW_OUTAGE=yes", "WINDOW=never", "HEALTH=test ! -e /unhealthy -o -e /run/reboot-required")
    reports(n1, "outside the window")
    n1.run("systemctl stop dpkg && touch /unhealthy /run/keelfs-reboot-now")
    reboots.expect_off(n1)
    n1.power_cycle()
    n1.eventually("grep 'HEALTH fails' /cluster/reboot/turn")

    tap.note("=== a backup brings the turn back")
    n1.put("/root/key", reboots.fleet.recovery_key)
    n1.say("keelfs snapshot save /root/backup && rm /unhealthy")
    turn_is_released(n1)
    n1.say("touch /unhealthy && keelfs leave --force && keelfs restore /root/backup --recovery-key-file /root/key")
    n1.say("cat /cluster/reboot/turn && rm /unhealthy", "n1 since")
    turn_is_released(n1)
    reboots.expect_off()


if __name__ == "__main__":
    tap.main(__doc__, lambda options: rig.NoNode())
