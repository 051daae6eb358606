#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd_locks" tier=systemd seconds=900
"""Jobs under `flock` on members from the packages, under a real systemd, whose unit restricts what keelfs may do to them.
The output is a transcript.

It takes the variable of harness/packages.py."""

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages, previous_packages
from harness.reboot_example import BOOT_ID, REQUEST, SETTLE, turn_is_released
from harness.tap import expect, expect_equal, test
from torture import judge

# job NAME [STEPS] records its steps. The machines share a clock.
JOB = """#!/bin/bash
for ((step = 0; step < ${2:-100000}; step++)); do
    [[ ! -e /tmp/$1.end ]] || break
    echo "step $1 $EPOCHREALTIME" >>/var/tmp/steps
    sleep 0.1
done
"""
# It runs as another user than keelfs, like all jobs here.
LOOP = """[Service]
User=nobody
ExecStart=sh -c 'exec flock /cluster/job.lock job %H.$INVOCATION_ID 30'
Restart=always
[Unit]
StartLimitIntervalSec=0
[Install]
WantedBy=multi-user.target
"""


def start(m, name):
    m.say("systemd-run -q -u %s -p User=nobody -p RemainAfterExit=yes flock /cluster/job.lock job %s" % (name, name))


def steps(m, name):
    return m.run("cat /var/tmp/steps").count(" %s " % name)


def works(m, name):
    before = steps(m, name)
    tap.wait_until(lambda: steps(m, name) > before + 1, 60, "the next steps of " + name, pause=0.2)


def ends(m, name, status):
    m.eventually("test $(systemctl show -P MainPID %s) = 0" % name)
    expect_equal(m.say("systemctl show -P ExecMainStatus " + name), "%d\n" % status, "the status of " + name)


def finish(m, name):
    works(m, name)
    m.run("touch /tmp/%s.end" % name)
    ends(m, name, 0)


def outlast_a_lock(m):
    m.run("keelfs put /timer 1 --lease $(keelfs lease grant 16 | cut -d' ' -f2)")
    m.eventually("! test -e /cluster/timer")


def expect_no_overlap(ms):
    events = [line.split() for m in ms for line in m.run("cat /var/tmp/steps").splitlines()]
    judge.judge_jobs("job.lock", sorted(events, key=lambda event: float(event[2])))
    tap.note("(%d jobs without an overlap)" % len({event[1] for event in events}))


def set_up(base, ms):
    n1, n2, n3 = ms
    previous = previous_packages(base)
    for m in (n1, n2, n3):
        m.install_packages(previous if m is n3 else current_packages())
        m.put("/usr/bin/job", JOB)
        m.run("chmod +x /usr/bin/job && install -m 666 /dev/null /var/tmp/steps")
    ms.form_cluster(3)
    n1.say("install -m 644 /dev/null /cluster/job.lock")


def upgrades_under_the_lock(base, net, n1, n2, n3):
    """From the previous release, and then from this one."""
    for name in ("upgrade", "reinstall"):
        old = n3.main_pid()
        n3.put_packages(current_packages())
        script = "job %s 5 && apt-get install -qy --reinstall /tmp/new/*.deb && job %s" % (name, name)
        n3.say("systemd-run -q -u %s -p RemainAfterExit=yes flock /cluster/job.lock sh -c '%s'" % (name, script))
        n3.eventually("grep -qw %s /var/tmp/steps" % name)
        start(n1, "after-" + name)
        tap.wait_until(lambda: steps(n3, name) > 5, 120, "the end of apt", pause=0.5)
        n3.say("journalctl -o cat -u " + name, "Setting up keelfs-server")
        expect(n3.main_pid() != old, "the upgrade did not restart the member")
        outlast_a_lock(n1)
        finish(n3, name)
        finish(n1, "after-" + name)


def stop(base, net, n1, n2, n3):
    start(n2, "stopped")
    works(n2, "stopped")
    start(n1, "after-stop")
    n2.say("systemctl stop keelfs && ! findmnt /cluster")
    outlast_a_lock(n1)
    works(n2, "stopped")
    n2.say("systemctl start keelfs && ! flock -n /cluster/job.lock true")
    finish(n2, "stopped")
    finish(n1, "after-stop")
    n2.eventually("! grep -x lock-keeper /proc/*/comm")


def cut_off(net, m, name):
    """The cgroup shows that the unit may use the freezer."""
    net.filter(2, [net.from_node(n) for n in (1, 3)])
    m.eventually("grep /keelfs-paused- /proc/$(systemctl show -P MainPID %s)/cgroup" % name)


def cuts(base, net, n1, n2, n3):
    start(n2, "alone")
    works(n2, "alone")
    cut_off(net, n2, "alone")
    n2.say("! keelfs status", "paused")
    outlast_a_lock(n1)
    net.heal()
    finish(n2, "alone")
    for name in ("cut", "stopped-and-cut"):
        start(n2, name)
        works(n2, name)
        start(n1, "after-" + name)
        if name != "cut":
            n2.say("systemctl stop keelfs")
        cut_off(net, n2, name)
        works(n1, "after-" + name)
        net.heal()
        ends(n2, name, 9)
        finish(n1, "after-" + name)
    n2.say("systemctl start keelfs")


def crash(base, net, n1, n2, n3):
    start(n2, "crashed")
    works(n2, "crashed")
    start(n1, "after-crash")
    n2.say("kill -9 " + n2.main_pid())
    ends(n2, "crashed", 9)
    finish(n1, "after-crash")


def rolling_reboot(base, net, *ms):
    for m in ms:
        m.put("/etc/systemd/system/loop.service", LOOP)
        m.put("/etc/systemd/system/keelfs-reboot.service.d/test.conf", BOOT_ID + "Environment=INTERVAL=1 SETTLE=%d\n" % SETTLE)
        m.say("cd /usr/share/doc/keelfs/examples/reboot && install keelfs-reboot /usr/local/sbin/ && "
              "cp keelfs-reboot.service /etc/systemd/system/ && systemctl enable --now keelfs-reboot loop")
    for m in ms:
        m.run(REQUEST)
    for _ in ms:
        off = tap.wait_until(lambda: [m for m in ms if not m.is_on()], 120, "the next reboot", pause=0.2)
        expect_equal(len(off), 1, "the machines that are off")
        off[0].power_cycle()
    turn_is_released(ms[0])
    for m in ms:
        m.say("test ! -e /run/reboot-required")
        m.eventually("test $(wc -l </var/tmp/steps) -gt " + m.run("wc -l </var/tmp/steps").strip())
    for m in ms:
        m.run("systemctl stop loop")


@test(limit=900, needs=("ip", "nft", "nsenter", "unshare"))
def no_job_runs_beside_its_successor(base):
    ms = Fleet(packages.system(base), "n1", "n2", "n3")
    set_up(base, ms)
    for step in (upgrades_under_the_lock, stop, cuts, crash, rolling_reboot):
        tap.note("=== " + step.__name__.replace("_", " "))
        step(base, ms.net, *ms)
        expect_no_overlap(ms)


if __name__ == "__main__":
    packages.main(__doc__)
