#!/usr/bin/env python3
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


def expect_waiting(m, cause, share=SHARE):
    eventually(m, "systemctl show -P StatusText %s | grep '%s'" % (share, cause))
    say(m, "test ! -e /run/starts && systemctl list-jobs app.service | grep 'start *waiting'")


def expect_start(m, configuration):
    eventually(m, "systemctl is-active app")
    expect_equal(say(m, "cat /run/starts && rm /run/starts"), configuration + "\n", "the files at each start")


def set_source(m, source):
    m.put("/etc/systemd/system/%s.service.d/override.conf" % SHARE, "[Service]\nEnvironment=SOURCE=%s\n" % source)
    say(m, "systemctl daemon-reload")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def a_service_waits_until_its_directory_is_shared(base):
    rig.need_root("to boot a machine")
    m, = make_machines(base, "n1")
    install(m)
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/real/conf", "local\n")
    say(m, "ln -s real /etc/app && chown -h nobody /etc/app")
    say(m, KEELFS + " init --tokens 0 >/dev/null && mkdir -p /cluster/etc/app && echo shared >/cluster/etc/app/conf")

    tap.note("=== DIRECTORY is another user's link")
    say(m, "systemctl -q enable app && ! systemctl -q enable --now %s && systemctl start --no-block app" % SHARE)
    expect_waiting(m, "is not followed")
    say(m, "systemctl stop " + SHARE)
    expect_start(m, "local")
    say(m, "systemctl restart --no-block app")
    expect_waiting(m, "is not followed")
    reboot(m)
    expect_waiting(m, "is not followed")
    say(m, "chown -h root /etc/app")
    expect_start(m, "shared")
    say(m, "echo changed >/cluster/etc/app/conf")
    eventually(m, "grep changed /run/reloaded")

    tap.note("=== SOURCE is a file")
    say(m, "touch /cluster/other && cp -a /cluster/etc/app /cluster/next")
    set_source(m, "/cluster/other")
    reboot(m)
    expect_waiting(m, "waits: .*/cluster/other")
    say(m, "systemctl kill -s STOP {0} && rm /cluster/other && mv /cluster/next /cluster/other && "
           "systemctl kill -s CONT {0}".format(SHARE))
    expect_start(m, "changed")

    tap.note("=== SOURCE is mistyped")
    set_source(m, "/clustr/etc/app")
    say(m, "systemctl stop app %s && systemctl start --no-block app" % SHARE)
    expect_waiting(m, "/clustr/etc/app is not on a keelfs mount")
    say(m, "test ! -e /clustr")
    set_source(m, "/cluster/etc/app")
    say(m, "systemctl restart " + SHARE)
    expect_start(m, "changed")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def a_service_that_is_shared_under_an_alias_waits_too(base):
    rig.need_root("to boot a machine")
    m, = make_machines(base, "n1")
    install(m)
    share = "keelfs-share@alias"
    m.put("/etc/systemd/system/app.service", APP + "Alias=alias.service\n")
    m.put("/etc/app/conf", "local\n")
    no_inotify = "\nSystemCallFilter=~inotify_init1:EMFILE"
    say(m, KEELFS + " init --tokens 0 >/dev/null && systemctl -q enable app " + share)
    for settings, cause in (("DIRECTORY=", "DIRECTORY is empty"), ("DIRECTORY=/etc/app/conf", "correct DIRECTORY"),
                            ("DIRECTORY=/etc/typo", "/etc/typo does not exist"),
                            ("DIRECTORY=/etc/app" + no_inotify, "cannot watch /etc/app.*max_user_instances")):
        m.put("/etc/systemd/system/%s.service.d/override.conf" % share, "[Service]\nEnvironment=%s\n" % settings)
        say(m, "systemctl stop app %s && test ! -e /cluster/etc && systemctl daemon-reload" % share)
        say(m, "systemctl start --no-block app")
        expect_waiting(m, cause, share)
    say(m, "echo shared >/cluster/etc/app/conf && sed -i /SystemCall/d /etc/systemd/system/{0}.service.d/* && "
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
