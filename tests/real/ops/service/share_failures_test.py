#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "share_failures" tier=systemd seconds=600
"""keelfs-share@.service under a real systemd, when it cannot share its directory. The output is a
transcript. It takes the same variables as package_test.py."""

from harness import rig, tap
from harness.tap import expect_equal, test
import package_test
from leader_test import KEELFS, install
from systemd_test import eventually, reboot, say
from units_test import make_machines

tap.TESTS.clear()  # those of the imported files

SHARE = "keelfs-share@app"
# It records the configuration of each start, and that of the last reload.
APP = """[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'cat /etc/app/conf >>/run/starts'
ExecReload=cp /etc/app/conf /run/reloaded
[Install]
WantedBy=multi-user.target
"""


def expect_local_start(m, cause):
    """The service does not wait for its share. Status warns, and the share's log has the cause."""
    expect_start(m, "local")
    eventually(m, "{ %s status -w json; true; } | grep -oE 'share_(not_started|stalled|lost_track)'" % KEELFS)
    eventually(m, "journalctl -o cat -u 'keelfs-share@*' | grep -m 1 '%s'" % cause)


def expect_start(m, configuration):
    eventually(m, "test -e /run/starts && systemctl is-active app")
    expect_equal(say(m, "cat /run/starts && rm /run/starts"), configuration + "\n", "the files at each start")


def set_source(m, source):
    m.put("/etc/systemd/system/%s.service.d/override.conf" % SHARE, "[Service]\nEnvironment=SOURCE=%s\n" % source)
    say(m, "systemctl daemon-reload")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def a_service_starts_on_its_local_files_while_its_share_fails(base):
    rig.need_root("to boot a machine")
    m, = make_machines(base, "n1")
    install(m)
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/real/conf", "local\n")
    say(m, "ln -s real /etc/app && chown -h nobody /etc/app")
    say(m, KEELFS + " init --tokens 0 >/dev/null && mkdir -p /cluster/etc/app && echo shared >/cluster/etc/app/conf")

    tap.note("=== DIRECTORY is another user's link")
    say(m, "systemctl -q enable app && ! systemctl -q enable --now %s && systemctl start app" % SHARE)
    expect_local_start(m, "is not followed")
    say(m, "systemctl restart app")
    expect_local_start(m, "is not followed")
    reboot(m)
    expect_local_start(m, "is not followed")
    say(m, "chown -h root /etc/app")
    expect_start(m, "shared")
    say(m, "echo local >/cluster/etc/app/conf")
    eventually(m, "grep local /run/reloaded")
    say(m, KEELFS + " share app --publish")

    tap.note("=== SOURCE is mistyped")
    set_source(m, "/clustr/etc/app")
    reboot(m)
    expect_local_start(m, "/clustr/etc/app is not on a keelfs mount")
    say(m, "test ! -e /clustr")

    tap.note("=== SOURCE is a file")
    say(m, "touch /cluster/other")
    set_source(m, "/cluster/other")
    reboot(m)
    expect_local_start(m, "/cluster/other\\|is missing or empty in the cluster")
    say(m, "grep -x local /etc/app/conf && echo changed >/cluster/etc/app/conf")
    set_source(m, "/cluster/etc/app")
    say(m, "systemctl restart " + SHARE)
    eventually(m, "grep -qs changed /run/starts /run/reloaded")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def so_does_a_service_that_is_shared_under_an_alias(base):
    rig.need_root("to boot a machine")
    m, = make_machines(base, "n1")
    install(m)
    share = "keelfs-share@alias"
    m.put("/etc/systemd/system/app.service", APP + "Alias=alias.service\n")
    m.put("/etc/app/conf", "local\n")
    no_inotify = "\nSystemCallFilter=~inotify_init1:EMFILE"
    say(m, KEELFS + " init --tokens 0 >/dev/null && systemctl -q enable app " + share)
    for settings, cause in (("DIRECTORY=", "DIRECTORY is empty"), ("DIRECTORY=/etc/typo", "/etc/typo is no directory"),
                            ("DIRECTORY=/etc/app" + no_inotify, "cannot watch /etc/app.*max_user_instances")):
        m.put("/etc/systemd/system/%s.service.d/override.conf" % share, "[Service]\nEnvironment=%s\n" % settings)
        say(m, "systemctl stop app %s && test ! -e /cluster/etc && systemctl daemon-reload" % share)
        say(m, "systemctl start app")
        expect_local_start(m, cause)
    say(m, "mkdir -p /cluster/etc/app && echo shared >/cluster/etc/app/conf")
    say(m, "sed -i /SystemCall/d /etc/systemd/system/{0}.service.d/* && "
           "systemctl daemon-reload && systemctl restart {0}".format(share))
    expect_start(m, "shared")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def status_warns_while_the_last_reload_has_failed(base):
    rig.need_root("to boot a machine")
    m, = make_machines(base, "n1")
    install(m)
    say(m, KEELFS + " init --tokens 0 >/dev/null")
    m.put("/etc/app/conf", "local\n")
    service = "[Service]\nExecStartPre=test ! -e /run/broken\nExecStart=sleep infinity\n"
    reloads = service + "ExecReload=test ! -e /run/broken\n"
    for unit, repair in ((reloads, "echo good >/etc/app/conf"), (reloads, "systemctl reload app"),
                         (reloads, "systemctl restart app"), (service, "systemctl start app"),
                         (reloads, "systemctl stop " + SHARE)):
        m.put("/etc/systemd/system/app.service", unit)
        say(m, "systemctl daemon-reload && systemctl reset-failed && systemctl start %s app" % SHARE)
        say(m, "touch /run/broken && echo typo >>/etc/app/conf")
        eventually(m, "systemctl is-failed keelfs-reload@app")
        say(m, KEELFS + " status; [ $? = 1 ]", "reload of the shared service app has failed")
        if unit == service:  # the reload alone does not start it
            say(m, "systemctl start keelfs-reload@app")
            say(m, KEELFS + " status; [ $? = 1 ]", "shared service app")
        say(m, "rm /run/broken && " + repair)
        eventually(m, KEELFS + " status")


if __name__ == "__main__":
    package_test.main(__doc__)
