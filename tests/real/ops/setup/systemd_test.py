#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd" tier=systemd seconds=600 release=every-debian
"""docs/operations/CLUSTER.md, followed from the packages under a real systemd. The output is a transcript.

It takes the same variables as package_test.py."""

import os
import re
import time

from harness import machines, tap
from harness.tap import expect, expect_equal, test
import package_test
from package_test import install, wires

tap.TESTS.clear()  # package_test's own

NAMES = ("n1", "n2", "n3", "web", "n4")

# A service that cannot start without its configuration.
APP = """[Unit]
Requires=%(unit)s
After=%(unit)s
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/cp %(file)s /run/app.conf
[Install]
WantedBy=multi-user.target
"""

# Appends numbers until it is told to stop, and logs each error.
LOAD = """n=0
until [ -e /run/stop ]; do
    { echo $((n + 1)) >>"$1" && n=$((n + 1)); } 2>>/run/errors
    sleep 0.2
done
echo $n >/run/written
"""


def say(m, script, wanted=""):
    output = m.run(script, say=True)
    expect(wanted in output, "%s: '%s' did not print '%s'" % (m.name, script, wanted))
    return output


def eventually(m, script, limit=60):
    tap.wait_until(lambda: m.run("{ %s; } >/dev/null 2>&1; echo $?" % script) == "0\n", limit,
                   "%s: %s" % (m.name, script), pause=0.5)
    return say(m, script)


def shut_down(m):
    tap.note("(%s shuts down)" % m.name)
    m.shut_down()


def boot(m):
    tap.note("(%s boots)" % m.name)
    m.boot()


def reboot(m):
    shut_down(m)
    boot(m)


def booted(m):
    expect_equal(eventually(m, "systemctl is-system-running | grep -E 'running|degraded'"), "running\n", m.name)


def invitation(m, flags=""):
    """The join command for a new token."""
    output = say(m, "keelfs token create" + flags)
    return re.search(r"keelfs join .*", output)[0].replace("TOKEN", re.search(r"keelfs1-\S+", output)[0])


def main_pid(m, unit="keelfs"):
    return m.run("systemctl show -P MainPID " + unit).strip()


def add_app(m, unit, file):
    m.put("/etc/systemd/system/app.service", APP % {"unit": unit, "file": file})
    say(m, "systemctl enable app")


def start_load(m, directory):
    m.put("/root/load", LOAD)
    say(m, "rm -f /run/stop /run/written /run/errors; systemd-run -q bash /root/load %s/%s-%d" %
        (directory, m.name, time.time()))


def stop_load(m, directory):
    m.run("touch /run/stop")
    written = int(eventually(m, "grep . /run/written"))
    expect(written > 0, "%s wrote nothing" % m.name)
    expect_equal(say(m, "cat /run/errors"), "", "errors on " + m.name)
    say(m, "seq %d | cmp - %s/%s-* && rm %s/%s-*" % (written, directory, m.name, directory, m.name))


def installation(n1, n2, n3, web, n4):
    for m in (n1, n2, n3, n4):
        install(m, "keelfs_*", "keelfs-server_*")
    install(web, "keelfs_*")


def mistakes(n1, n2, n3, web, n4):
    """Each is reported by its cause, and the command can be run again."""
    say(web, "! keelfs init", "install the package keelfs-server")
    say(n4, "! keelfs init --mount-options consistency=sometimes", "bad mount option")
    say(n4, "mkdir /cluster && mount -t tmpfs tmpfs /cluster && ! keelfs init && umount /cluster", "something is mounted")
    say(n4, "umask 077; ! keelfs init --listen 10.77.0.200", "cannot listen on 10.77.0.200")
    say(n4, "stat -c %a /etc/keelfs /etc/keelfs/pki", "755\n755\n")
    say(n4, "echo KEELFS_MOUNT_OPTIONS=wrong >>/etc/default/keelfs; ! keelfs init", "cannot start the service keelfs.service")
    say(n4, "sed -i '$d' /etc/default/keelfs && keelfs init --tokens 0", "enabled and running")
    say(n4, "keelfs leave --force && rm -r /var/lib/keelfs.left-*", "has left")


def set_up(n1, n2, n3, web, n4):
    second, third = re.findall(r"keelfs join .*", say(n1, "keelfs init --cert-lifetime 1m", "enabled and running"))
    say(n2, second, "enabled and running")
    say(n3, third + " --mount-options consistency=available", "enabled and running")
    say(n1, "mkdir /cluster/app && echo one >/cluster/app/conf")
    say(n3, "runuser -u nobody cat /cluster/app/conf", "one")
    say(n2, "keelfs endpoint status --cluster -w table", "10.77.0.3")
    say(web, invitation(n1, " --mount-only --prefix /app/"), "enabled and running")
    say(web, "runuser -u nobody cat /cluster/conf", "one")
    say(n1, "keelfs machine list", "web")
    for m in (n2, n3):
        add_app(m, "keelfs.service", "/cluster/app/conf")
    add_app(web, "keelfs-mount.service", "/cluster/conf")


def noopen_follows(m, writer, unit, file):
    eventually(m, "systemctl is-active " + unit)
    say(m, "systemd-run -q -u events inotifywait -m %s && cat %s" % (os.path.dirname(file), file), "one")
    eventually(m, "journalctl -o cat -u events | grep established")
    say(writer, "echo new >/cluster/app/conf")
    eventually(m, "journalctl -o cat -u events | grep 'CLOSE_WRITE,CLOSE conf' && grep new " + file)
    say(writer, "echo one >/cluster/app/conf")
    say(m, "systemctl stop events && ! journalctl -o cat -u %s | grep 'noopen is ignored'" % unit)


def sandbox(n1, n2, n3, web, n4):
    """The units allow the private mount, on which the kernel's cache and noopen depend."""
    say(n2, "cp /etc/default/keelfs /root/default && printf 'KEELFS_MOUNT=/cluster:/ro\\nKEELFS_MOUNT_OPTIONS=noopen=/ro\\n' "
            ">>/etc/default/keelfs && systemctl restart keelfs")
    eventually(n2, "for n in $(seq 100); do test -e /cluster/app/conf; done; "
                   "grep '^keelfs_mount_cache_grants_total.*/cluster.* [1-9]' /cluster/.keelfs/metrics")
    noopen_follows(n2, n1, "keelfs", "/ro/app/conf")
    say(n2, "cp /root/default /etc/default/keelfs && systemctl restart keelfs && ! findmnt /ro")
    say(web, "cp /etc/keelfs/mount.env /root/ && sed -i \"/^KEELFS_MOUNT_OPTIONS/s|'$|,noopen'|\" /etc/keelfs/mount.env && "
             "systemctl restart keelfs-mount && findmnt -no OPTIONS /cluster", "ro,")
    noopen_follows(web, n1, "keelfs-mount", "/cluster/conf")
    say(web, "cp /root/mount.env /etc/keelfs/ && systemctl restart keelfs-mount")


def reboots(n1, n2, n3, web, n4):
    for m in (n2, web):
        reboot(m)
        booted(m)
        say(m, "cat /run/app.conf", "one")


def renewal_and_reload_under_load(n1, n2, n3, web, n4):
    """Runs until every certificate from the start has expired."""
    everyone = (n1, n2, n3, web)
    loads = ((n2, "/cluster/app"), (web, "/cluster"))
    for load in loads:
        start_load(*load)
    for m in everyone:
        say(m, "cp /etc/keelfs/pki/machine.crt /root/old.crt && openssl x509 -noout -enddate -in /root/old.crt")
    for m in everyone[:3]:
        old = main_pid(m)
        say(m, "systemctl reload keelfs")
        eventually(m, "test $(systemctl show -P MainPID keelfs) != %s -a ! -e /proc/%s" % (old, old))
    for m in everyone:
        eventually(m, "! openssl x509 -noout -checkend 0 -in /root/old.crt", 90)
        say(m, "openssl x509 -noout -enddate -checkend 0 -in /etc/keelfs/pki/machine.crt")
        expect_equal(say(m, "systemctl show -P NRestarts " + ("keelfs-mount" if m is web else "keelfs")), "0\n")
    for load in loads:
        stop_load(*load)
    say(n1, "keelfs endpoint health --cluster")


def first_machine_replaced(n1, n2, n3, web, n4):
    tap.note("(n1 loses power, and never returns)")
    n1.close()
    eventually(n2, "echo two >/cluster/app/conf")
    say(n2, "keelfs machine remove n1")
    say(n4, invitation(n2), "enabled and running")
    say(n4, "cat /cluster/app/conf", "two")
    say(web, "cat /cluster/conf", "two")
    say(n3, "keelfs ca rotate", "no longer trusted")
    say(n4, "keelfs machine list")
    eventually(web, "echo three >/cluster/conf")
    eventually(n4, "keelfs endpoint health --cluster")


def upgrades(n1, n2, n3, web, n4):
    old = main_pid(n3)
    install(n3, "keelfs_*", "keelfs-server_*")
    expect(main_pid(n3) != old, "the upgrade did not restart the member")
    say(n3, "echo three >/cluster/app/conf")
    old = main_pid(web, "keelfs-mount")
    install(web, "keelfs_*")
    expect(main_pid(web, "keelfs-mount") != old, "the upgrade did not restart the mount")
    say(web, "cat /cluster/conf", "three")


def upgrade_waits_for_the_quorum(n1, n2, n3, web, n4):
    for m in (n2, n4):
        shut_down(m)
    old = main_pid(n3)
    package_test.copy_packages(n3, "keelfs_*", "keelfs-server_*")
    say(n3, "systemd-run -q -u upgrade sh -c 'dpkg -i /tmp/new/*.deb'")
    eventually(n3, "systemctl status -n0 keelfs | grep 'Waiting for a quorum'")
    expect(main_pid(n3) != old, "the upgrade did not restart the member")
    time.sleep(3)
    say(n3, "systemctl is-active upgrade")
    boot(n2)
    eventually(n3, "! systemctl is-active upgrade")
    expect("not ready" not in say(n3, "journalctl -o cat -u upgrade", "Setting up keelfs-server"), "the upgrade timed out")
    say(n3, "echo three >/cluster/app/conf")
    boot(n4)
    booted(n4)


def mount_waits_for_the_cluster(n1, n2, n3, web, n4):
    """For longer than `keelfs mount` does by default, so that the application still starts."""
    for m in (n2, n4, web):
        shut_down(m)
    boot(web)
    time.sleep(45)
    say(web, "! systemctl is-active keelfs-mount app", "activating\ninactive")
    for m in (n2, n4):
        boot(m)
    for m in (n2, n4, web):
        booted(m)
    say(web, "cat /run/app.conf", "three")


def boot_without_a_quorum(n1, n2, n3, web, n4):
    say(web, "sed -i \"/^KEELFS_MOUNT_OPTIONS/s|'$|,cache_dir=/var/cache/keelfs'|\" /etc/keelfs/mount.env && "
             "systemctl restart keelfs-mount && cat /cluster/conf", "three")
    for m in (n2, n3, n4, web):
        shut_down(m)
    boot(web)
    booted(web)
    say(web, "cat /run/app.conf", "three")
    eventually(web, "grep 'stale since' /cluster/.keelfs/health")

    boot(n2)  # linearizable
    eventually(n2, "findmnt -t fuse.keelfs /cluster")
    say(n2, "! cat /cluster/app/conf", "timed out")
    say(n2, "! systemctl is-active keelfs app", "activating\ninactive")
    shut_down(n2)

    boot(n3)  # available
    booted(n3)
    say(n3, "cat /run/app.conf", "three")
    say(n3, "systemctl status -n0 keelfs", "Waiting for a quorum")
    say(n3, "! echo four >/cluster/app/conf", "Read-only file system")
    expect("systemctl restart keelfs" in install(n3, "keelfs_*", "keelfs-server_*"), "the upgrade did not mention the member")

    shut_down(n3)  # even alone, it would renew the mount's certificate
    eventually(web, "! openssl x509 -noout -checkend 0 -in /etc/keelfs/pki/machine.crt", 90)
    say(web, "systemd-run -q -u watcher inotifywait -m /cluster")
    eventually(web, "journalctl -o cat -u watcher | grep established")
    for m in (n2, n3, n4):
        boot(m)
    booted(n2)
    say(n2, "cat /run/app.conf && echo four >/cluster/app/conf", "three")
    eventually(web, "journalctl -o cat -u watcher | grep 'MODIFY conf'")
    say(web, "cat /cluster/conf && systemctl stop watcher", "four")
    booted(n3)
    booted(n4)
    eventually(n3, "! systemctl status -n0 keelfs | grep 'Waiting for a quorum'")


def leaving(n1, n2, n3, web, n4):
    for m, unit in ((web, "keelfs-mount"), (n4, "keelfs")):
        say(m, "keelfs leave", "has left")
        expect_equal(say(m, "systemctl is-enabled %s; systemctl is-active %s; findmnt /cluster; "
                         "find /etc/keelfs -type f ! -path '*/left/*'" % (unit, unit)),
                     "disabled\ninactive\n", "what remains on " + m.name)
    expect_equal(say(web, "find /var/cache -name cache.mdb"), "", "the cache")
    expect(not re.search("web|n4", say(n2, "keelfs machine list")), "a machine that left is listed")
    say(n4, invitation(n2), "enabled and running")
    say(web, invitation(n2, " --mount-only --prefix /app/") +
        " --mount-options consistency=available,cache_dir=/var/cache/keelfs", "enabled and running")
    say(web, "cat /cluster/conf && ls /var/cache/keelfs", "four\ncache.mdb")


def removal(n1, n2, n3, web, n4):
    """A removed machine's service ends, and a purge keeps a member's data but nothing that starts at boot."""
    for m in (web, n4):
        say(n2, "keelfs machine remove " + m.name)
    eventually(n4, "test $(systemctl show -P ActiveState keelfs) = inactive")
    eventually(web, "! cat /cluster/conf")
    say(n4, "dpkg -P keelfs-server 2>&1", "kept the member's data")
    say(n4, "test -e /var/lib/keelfs/store -a -e /etc/keelfs/pki/ca.key && rm -r /etc/keelfs /etc/default/keelfs")
    web.put("/var/lib/keelfs-mount/unsaved/report", "secret")
    for m in (web, n4):
        say(m, "dpkg -P keelfs-server keelfs", "unsaved/report" if m is web else "")
        say(m, "test ! -e /var/lib/keelfs-mount")
        expect_equal(say(m, "findmnt /cluster; find /etc -name 'keelfs*'; find /var/cache -name cache.mdb"), "",
                     "what remains on " + m.name)


STEPS = (installation, mistakes, set_up, sandbox, reboots, renewal_and_reload_under_load, first_machine_replaced,
         upgrades, upgrade_waits_for_the_quorum, mount_waits_for_the_cluster, boot_without_a_quorum, leaving, removal)


@test(limit=1500, needs=("ip", "nsenter", "unshare"))
def init_and_join_make_a_cluster_that_lasts(base):
    net = wires.Wires(len(NAMES))
    tap.AT_END.insert(0, net.close)
    ms = []
    tap.AT_END.insert(0, lambda: [m.close() for m in ms])
    for n, name in enumerate(NAMES, 1):
        ms.append(machines.Machine(base, package_test.LOWER, name, net.wrap(n)))
    for step in STEPS:
        tap.note("=== " + step.__name__.replace("_", " "))
        step(*ms)


if __name__ == "__main__":
    package_test.main(__doc__)
