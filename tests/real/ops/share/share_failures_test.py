#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "share_failures" tier=systemd seconds=600
"""keelfs-share@.service under a real systemd, when it cannot share its directory. The output is a
transcript. It takes the variable of harness/packages.py."""

from harness import packages, rig, tap
from harness.fleet import Fleet
from harness.start_recorder import APP, SHARE, expect_start
from harness.tap import test


def expect_local_start(m, cause):
    """The service does not wait for its share. Status warns, and the share's log has the cause."""
    expect_start(m, "local")
    m.eventually("{ keelfs status -w json; true; } | grep -oE 'share_(not_started|stalled|lost_track)'")
    m.eventually("journalctl -o cat -u 'keelfs-share@*' | grep -m 1 '%s'" % cause)


def set_source(m, source):
    m.put("/etc/systemd/system/%s.service.d/override.conf" % SHARE, "[Service]\nEnvironment=SOURCE=%s\n" % source)
    m.say("systemctl daemon-reload")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def a_service_starts_on_its_local_files_while_its_share_fails(base):
    rig.need_root("to boot a machine")
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    m.put("/etc/systemd/system/app.service", APP)
    m.put("/etc/real/conf", "local\n")
    m.say("ln -s real /etc/app && chown -h nobody /etc/app")
    m.say("keelfs init --tokens 0 >/dev/null && mkdir -p /cluster/etc/app && echo shared >/cluster/etc/app/conf")

    tap.note("=== DIRECTORY is another user's link")
    m.say("systemctl -q enable app && ! systemctl -q enable --now %s && systemctl start app" % SHARE)
    expect_local_start(m, "is not followed")
    m.say("systemctl restart app")
    expect_local_start(m, "is not followed")
    m.reboot()
    expect_local_start(m, "is not followed")
    m.say("chown -h root /etc/app")
    expect_start(m, "shared")
    m.say("echo local >/cluster/etc/app/conf")
    m.eventually("grep local /run/reloaded")
    m.say("keelfs share app --publish")

    tap.note("=== SOURCE is mistyped")
    set_source(m, "/clustr/etc/app")
    m.reboot()
    expect_local_start(m, "/clustr/etc/app is not on a keelfs mount")
    m.say("test ! -e /clustr")

    tap.note("=== SOURCE is a file")
    m.say("touch /cluster/other")
    set_source(m, "/cluster/other")
    m.reboot()
    expect_local_start(m, "/cluster/other\\|is missing or empty in the cluster")
    m.say("grep -x local /etc/app/conf && echo changed >/cluster/etc/app/conf")
    set_source(m, "/cluster/etc/app")
    m.say("systemctl restart " + SHARE)
    m.eventually("grep -qs changed /run/starts /run/reloaded")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def so_does_a_service_that_is_shared_under_an_alias(base):
    rig.need_root("to boot a machine")
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    share = "keelfs-share@alias"
    m.put("/etc/systemd/system/app.service", APP + "Alias=alias.service\n")
    m.put("/etc/app/conf", "local\n")
    no_inotify = "\nSystemCallFilter=~inotify_init1:EMFILE"
    m.say("keelfs init --tokens 0 >/dev/null && systemctl -q enable app " + share)
    for settings, cause in (("DIRECTORY=", "DIRECTORY is empty"), ("DIRECTORY=/etc/typo", "/etc/typo is no directory"),
                            ("DIRECTORY=/etc/app" + no_inotify, "cannot watch /etc/app.*max_user_instances")):
        m.put("/etc/systemd/system/%s.service.d/override.conf" % share, "[Service]\nEnvironment=%s\n" % settings)
        m.say("systemctl stop app %s && test ! -e /cluster/etc && systemctl daemon-reload" % share)
        m.say("systemctl start app")
        expect_local_start(m, cause)
    m.say("mkdir -p /cluster/etc/app && echo shared >/cluster/etc/app/conf")
    m.say("sed -i /SystemCall/d /etc/systemd/system/{0}.service.d/* && "
          "systemctl daemon-reload && systemctl restart {0}".format(share))
    expect_start(m, "shared")


@test(limit=900, needs=("ip", "nsenter", "unshare"), soak="boots a machine")
def status_warns_while_the_last_reload_has_failed(base):
    rig.need_root("to boot a machine")
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    m.say("keelfs init --tokens 0 >/dev/null")
    m.put("/etc/app/conf", "local\n")
    service = "[Service]\nExecStartPre=test ! -e /run/broken\nExecStart=sleep infinity\n"
    reloads = service + "ExecReload=test ! -e /run/broken\n"
    for unit, repair in ((reloads, "echo good >/etc/app/conf"), (reloads, "systemctl reload app"),
                         (reloads, "systemctl restart app"), (service, "systemctl start app"),
                         (reloads, "systemctl stop " + SHARE)):
        m.put("/etc/systemd/system/app.service", unit)
        m.say("systemctl daemon-reload && systemctl reset-failed && systemctl start %s app" % SHARE)
        m.say("touch /run/broken && echo typo >>/etc/app/conf")
        # The trial repeats the reload of a service that has just started, and a reload that runs has not failed yet.
        m.eventually("keelfs status -w json | grep -o share_held_back")
        m.say("systemctl is-failed keelfs-reload@app")
        m.say("keelfs status; [ $? = 1 ]", "reload of the shared service app has failed")
        if unit == service:  # the reload alone does not start it
            m.say("systemctl start keelfs-reload@app")
            m.say("keelfs status; [ $? = 1 ]", "shared service app")
        m.say("rm /run/broken && " + repair)
        m.eventually("keelfs status")
        # The trial may repeat its reload. During the next round, that would stop the service before the edit does.
        m.eventually("! keelfs status | grep 'tries a change'")


if __name__ == "__main__":
    packages.main(__doc__)
