#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "systemd" tier=systemd seconds=600 release=every-debian
"""docs/operations/CLUSTER.md, followed from the packages under a real systemd. The output is a transcript.

It takes the variable of harness/packages.py."""

import os
import re
import time

from harness import packages, tap
from harness.fleet import Fleet
from harness.packages import current_packages
from harness.tap import expect, expect_equal, test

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


def add_app(m, unit, file):
    m.put("/etc/systemd/system/app.service", APP % {"unit": unit, "file": file})
    m.say("systemctl enable app")


def start_load(m, directory):
    m.put("/root/load", LOAD)
    m.say("rm -f /run/stop /run/written /run/errors; systemd-run -q bash /root/load %s/%s-%d" %
          (directory, m.name, time.time()))


def stop_load(m, directory):
    m.run("touch /run/stop")
    written = int(m.eventually("grep . /run/written"))
    expect(written > 0, "%s wrote nothing" % m.name)
    expect_equal(m.say("cat /run/errors"), "", "errors on " + m.name)
    m.say("seq %d | cmp - %s/%s-* && rm %s/%s-*" % (written, directory, m.name, directory, m.name))


def installation(n1, n2, n3, web, n4):
    for m in (n1, n2, n3, web, n4):
        m.install_packages(current_packages())


def mistakes(n1, n2, n3, web, n4):
    """Each is reported by its cause, and the command can be run again."""
    web.say("! keelfs init", "install the package keelfs-server")
    n4.say("! keelfs init --mount-options consistency=sometimes", "bad mount option")
    n4.say("mkdir /cluster && mount -t tmpfs tmpfs /cluster && ! keelfs init && umount /cluster", "something is mounted")
    n4.say("umask 077; ! keelfs init --listen 10.77.0.200", "cannot listen on 10.77.0.200")
    n4.say("stat -c %a /etc/keelfs /etc/keelfs/pki", "755\n755\n")
    n4.say("echo KEELFS_MOUNT_OPTIONS=wrong >>/etc/default/keelfs; ! keelfs init", "cannot start the service keelfs.service")
    n4.say("sed -i '$d' /etc/default/keelfs && keelfs init --tokens 0", "enabled and running")
    n4.say("keelfs leave --force && rm -r /var/lib/keelfs.left-*", "has left")


def set_up(n1, n2, n3, web, n4):
    second, third = re.findall(r"keelfs join .*", n1.say("keelfs init --cert-lifetime 1m", "enabled and running"))
    n2.say(second, "enabled and running")
    n3.say(third + " --mount-options consistency=available", "enabled and running")
    n1.say("mkdir /cluster/app && echo one >/cluster/app/conf")
    n3.say("runuser -u nobody cat /cluster/app/conf", "one")
    n2.say("keelfs endpoint status --cluster -w table", "10.77.0.3")
    web.say(n1.invitation(" --mount-only --prefix /app/"), "enabled and running")
    web.say("runuser -u nobody cat /cluster/conf", "one")
    n1.say("keelfs machine list", "web")
    for m in (n2, n3):
        add_app(m, "keelfs.service", "/cluster/app/conf")
    add_app(web, "keelfs-mount.service", "/cluster/conf")


def noopen_follows(m, writer, unit, file):
    m.eventually("systemctl is-active " + unit)
    m.say("systemd-run -q -u events inotifywait -m %s && cat %s" % (os.path.dirname(file), file), "one")
    m.eventually("journalctl -o cat -u events | grep established")
    writer.say("echo new >/cluster/app/conf")
    m.eventually("journalctl -o cat -u events | grep 'CLOSE_WRITE,CLOSE conf' && grep new " + file)
    writer.say("echo one >/cluster/app/conf")
    m.say("systemctl stop events && ! journalctl -o cat -u %s | grep 'noopen is ignored'" % unit)


def sandbox(n1, n2, n3, web, n4):
    """The units allow the private mount, on which the kernel's cache and noopen depend."""
    n2.say("cp /etc/default/keelfs /root/default && printf 'KEELFS_MOUNT=/cluster:/ro\\nKEELFS_MOUNT_OPTIONS=noopen=/ro\\n' "
           ">>/etc/default/keelfs && systemctl restart keelfs")
    n2.eventually("for n in $(seq 100); do test -e /cluster/app/conf; done; "
                  "grep '^keelfs_mount_cache_grants_total.*/cluster.* [1-9]' /cluster/.keelfs/metrics")
    noopen_follows(n2, n1, "keelfs", "/ro/app/conf")
    n2.say("cp /root/default /etc/default/keelfs && systemctl restart keelfs && ! findmnt /ro")
    web.say("cp /etc/keelfs/mount.env /root/ && sed -i \"/^KEELFS_MOUNT_OPTIONS/s|'$|,noopen'|\" /etc/keelfs/mount.env && "
            "systemctl restart keelfs-mount && findmnt -no OPTIONS /cluster", "ro,")
    noopen_follows(web, n1, "keelfs-mount", "/cluster/conf")
    web.say("cp /root/mount.env /etc/keelfs/ && systemctl restart keelfs-mount")


def reboots(n1, n2, n3, web, n4):
    for m in (n2, web):
        m.reboot()
        m.await_boot()
        m.say("cat /run/app.conf", "one")


def renewal_and_reload_under_load(n1, n2, n3, web, n4):
    """Runs until every certificate from the start has expired."""
    everyone = (n1, n2, n3, web)
    loads = ((n2, "/cluster/app"), (web, "/cluster"))
    for load in loads:
        start_load(*load)
    for m in everyone:
        m.say("cp /etc/keelfs/pki/machine.crt /root/old.crt && openssl x509 -noout -enddate -in /root/old.crt")
    for m in everyone[:3]:
        old = m.main_pid()
        m.say("systemctl reload keelfs")
        m.eventually("test $(systemctl show -P MainPID keelfs) != %s -a ! -e /proc/%s" % (old, old))
    for m in everyone:
        m.eventually("! openssl x509 -noout -checkend 0 -in /root/old.crt", 90)
        m.say("openssl x509 -noout -enddate -checkend 0 -in /etc/keelfs/pki/machine.crt")
        expect_equal(m.say("systemctl show -P NRestarts " + ("keelfs-mount" if m is web else "keelfs")), "0\n")
    for load in loads:
        stop_load(*load)
    n1.say("keelfs endpoint health --cluster")


def first_machine_replaced(n1, n2, n3, web, n4):
    tap.note("(n1 loses power, and never returns)")
    n1.close()
    n2.eventually("echo two >/cluster/app/conf")
    n2.say("keelfs machine remove n1")
    n4.say(n2.invitation(), "enabled and running")
    n4.say("cat /cluster/app/conf", "two")
    web.say("cat /cluster/conf", "two")
    n3.say("keelfs ca rotate", "no longer trusted")
    n4.say("keelfs machine list")
    web.eventually("echo three >/cluster/conf")
    n4.eventually("keelfs endpoint health --cluster")


def upgrades(n1, n2, n3, web, n4):
    old = n3.main_pid()
    n3.install_packages(current_packages())
    expect(n3.main_pid() != old, "the upgrade did not restart the member")
    n3.say("echo three >/cluster/app/conf")
    old = web.main_pid("keelfs-mount")
    web.install_packages(current_packages())
    expect(web.main_pid("keelfs-mount") != old, "the upgrade did not restart the mount")
    web.say("cat /cluster/conf", "three")


def upgrade_waits_for_the_quorum(n1, n2, n3, web, n4):
    for m in (n2, n4):
        m.shut_down()
    old = n3.main_pid()
    n3.put_packages(current_packages())
    n3.say("systemd-run -q -u upgrade sh -c 'dpkg -i /tmp/new/*.deb'")
    n3.eventually("systemctl status -n0 keelfs | grep 'Waiting for a quorum'")
    expect(n3.main_pid() != old, "the upgrade did not restart the member")
    time.sleep(3)
    n3.say("systemctl is-active upgrade")
    n2.boot()
    n3.eventually("! systemctl is-active upgrade")
    expect("not ready" not in n3.say("journalctl -o cat -u upgrade", "Setting up keelfs-server"), "the upgrade timed out")
    n3.say("echo three >/cluster/app/conf")
    n4.boot()
    n4.await_boot()


def mount_waits_for_the_cluster(n1, n2, n3, web, n4):
    """For longer than `keelfs mount` does by default, so that the application still starts."""
    for m in (n2, n4, web):
        m.shut_down()
    web.boot()
    time.sleep(45)
    web.say("! systemctl is-active keelfs-mount app", "activating\ninactive")
    for m in (n2, n4):
        m.boot()
    for m in (n2, n4, web):
        m.await_boot()
    web.say("cat /run/app.conf", "three")


def boot_without_a_quorum(n1, n2, n3, web, n4):
    web.say("sed -i \"/^KEELFS_MOUNT_OPTIONS/s|'$|,cache_dir=/var/cache/keelfs'|\" /etc/keelfs/mount.env && "
            "systemctl restart keelfs-mount && cat /cluster/conf", "three")
    for m in (n2, n3, n4, web):
        m.shut_down()
    web.boot()
    web.await_boot()
    web.say("cat /run/app.conf", "three")
    web.eventually("grep 'stale since' /cluster/.keelfs/health")

    n2.boot()  # linearizable
    n2.eventually("findmnt -t fuse.keelfs /cluster")
    n2.say("! cat /cluster/app/conf", "timed out")
    n2.say("! systemctl is-active keelfs app", "activating\ninactive")
    n2.shut_down()

    n3.boot()  # available
    n3.await_boot()
    n3.say("cat /run/app.conf", "three")
    n3.say("systemctl status -n0 keelfs", "Waiting for a quorum")
    n3.say("! echo four >/cluster/app/conf", "Read-only file system")
    expect("systemctl restart keelfs" in n3.install_packages(current_packages()), "the upgrade did not mention the member")

    n3.shut_down()  # even alone, it would renew the mount's certificate
    web.eventually("! openssl x509 -noout -checkend 0 -in /etc/keelfs/pki/machine.crt", 90)
    web.say("systemd-run -q -u watcher inotifywait -m /cluster")
    web.eventually("journalctl -o cat -u watcher | grep established")
    for m in (n2, n3, n4):
        m.boot()
    n2.await_boot()
    n2.say("cat /run/app.conf && echo four >/cluster/app/conf", "three")
    web.eventually("journalctl -o cat -u watcher | grep 'MODIFY conf'")
    web.say("cat /cluster/conf && systemctl stop watcher", "four")
    n3.await_boot()
    n4.await_boot()
    n3.eventually("! systemctl status -n0 keelfs | grep 'Waiting for a quorum'")


def leaving(n1, n2, n3, web, n4):
    for m, unit in ((web, "keelfs-mount"), (n4, "keelfs")):
        m.say("keelfs leave", "has left")
        expect_equal(m.say("systemctl is-enabled %s; systemctl is-active %s; findmnt /cluster; "
                           "find /etc/keelfs -type f ! -path '*/left/*'" % (unit, unit)),
                     "disabled\ninactive\n", "what remains on " + m.name)
    expect_equal(web.say("find /var/cache -name cache.mdb"), "", "the cache")
    expect(not re.search("web|n4", n2.say("keelfs machine list")), "a machine that left is listed")
    n4.say(n2.invitation(), "enabled and running")
    web.say(n2.invitation(" --mount-only --prefix /app/") +
            " --mount-options consistency=available,cache_dir=/var/cache/keelfs", "enabled and running")
    web.say("cat /cluster/conf && ls /var/cache/keelfs", "four\ncache.mdb")


def removal(n1, n2, n3, web, n4):
    """A removed machine's service ends, and a purge keeps a member's data but nothing that starts at boot."""
    for m in (web, n4):
        n2.say("keelfs machine remove " + m.name)
    n4.eventually("test $(systemctl show -P ActiveState keelfs) = inactive")
    web.eventually("! cat /cluster/conf")
    n4.say("dpkg -P keelfs-server 2>&1", "kept the member's data")
    n4.say("test -e /var/lib/keelfs/store -a -e /etc/keelfs/pki/ca.key && rm -r /etc/keelfs /etc/default/keelfs")
    web.put("/var/lib/keelfs-mount/unsaved/report", "secret")
    for m in (web, n4):
        m.say("dpkg -P keelfs-server keelfs", "unsaved/report" if m is web else "")
        m.say("test ! -e /var/lib/keelfs-mount")
        expect_equal(m.say("findmnt /cluster; find /etc -name 'keelfs*'; find /var/cache -name cache.mdb"), "",
                     "what remains on " + m.name)


STEPS = (installation, mistakes, set_up, sandbox, reboots, renewal_and_reload_under_load, first_machine_replaced,
         upgrades, upgrade_waits_for_the_quorum, mount_waits_for_the_cluster, boot_without_a_quorum, leaving, removal)


@test(limit=1500, needs=("ip", "nsenter", "unshare"))
def init_and_join_make_a_cluster_that_lasts(base):
    ms = Fleet(packages.system(base), *NAMES)
    for step in STEPS:
        tap.note("=== " + step.__name__.replace("_", " "))
        step(*ms)


if __name__ == "__main__":
    packages.main(__doc__)
