#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "lived_in_upgrade" tier=systemd seconds=1200
"""Upgrades the cluster of lived_in.py from the previous release and takes it back, as UPGRADE.md says, while every machine
writes, runs a job under `flock`, and asks its shared nginx and HAProxy. The output is a transcript. It takes the variable
of harness/packages.py."""

import functools

from harness import lived_in, packages, release, tap
from harness.machine_writers import WRITERS, await_writes, expect_all_writes, start_writers
from harness.packages import NEEDS, current_packages, previous_packages, released
from harness.tap import expect_equal, test

# For each shared service: its check, its port, and the command that makes it answer with a word.
DAEMONS = {
    "nginx": ("nginx -t", 8080, """echo 'server { listen 8080; return 200 "%s"; }' >/etc/nginx/conf.d/word.conf"""),
    "haproxy": ("haproxy -c -f /etc/haproxy/haproxy.cfg", 8081,
                r"sed -i '/^frontend word/,$d' /etc/haproxy/haproxy.cfg && printf 'frontend word\n bind :8081\n"
                r" http-request return status 200 content-type text/plain string %s\n' >>/etc/haproxy/haproxy.cfg")}
ASKER = """while sleep 0.3; do
    for port in %s; do curl -fsS -o /dev/null localhost:$port 2>&1 | sed "s/^/$(date +%%T) /" >>/root/outages; done
done
""" % " ".join(str(port) for _, port, _ in DAEMONS.values())
DAEMON_PIDS = "systemctl show -P MainPID " + " ".join(DAEMONS)
JOB = "while sleep 1; do touch /run/job.step; done"


def edit_daemons(c, m):
    for _, port, edit in DAEMONS.values():
        m.say(edit % c.word)
    for each in c.all:
        for _, port, _ in DAEMONS.values():
            each.eventually("curl -s localhost:%d | grep -x %s" % (port, c.word), 120)


def share_daemons(c):
    """Returns the pids of each machine's daemons."""
    for m in c.all:
        m.say("systemctl -q enable --now " + " ".join(DAEMONS))
        for name, (check, _, _) in DAEMONS.items():
            m.say("keelfs share %s --check '%s' --yes" % (name, check))
    edit_daemons(c, c.n1)
    for m in c.all:
        m.put("/root/asker", ASKER)
        m.run("touch /root/outages && systemd-run -q -u asker bash /root/asker")
    return {m: m.run(DAEMON_PIDS) for m in c.all}


def expect_no_outage(pids):
    for m, before in pids.items():
        m.run("systemctl is-active asker")
        expect_equal(m.run("cat /root/outages"), "", "failed requests on " + m.name)
        expect_equal(m.run(DAEMON_PIDS), before, "the daemons' pids on " + m.name)


def start_jobs(c):
    """Each machine's job has its own lock, for the whole test."""
    for m in c.all:
        m.say("systemd-run -q -u job flock /cluster/job-%s.lock sh -c '%s'" % (m.name, JOB))
        m.eventually("test -e /run/job.step")


def expect_jobs_keep_their_locks(c):
    for m in c.all:
        m.say("systemctl is-active job && rm /run/job.step")
        m.eventually("test -e /run/job.step")
        other = c.n2 if m is c.n1 else c.n1
        other.say("flock -n -E 7 /cluster/job-%s.lock true; [ $? = 7 ]" % m.name)


def install_packages(paths, m):
    m.put_packages(paths)
    m.say("apt-get install -qy --allow-downgrades /tmp/new/*.deb 2>&1 && rm -r /tmp/new")


def install_program(path, m):
    m.install_program(path)
    m.say("systemctl try-restart keelfs keelfs-mount && systemctl try-restart 'keelfs-agent@*'")


def problems(m):
    return {problem["code"] for problem in m.status()["problems"]}


def version(m):
    return m.run("keelfs version").split()[2]


def expect_all_well(c, known):
    c.probe()
    edit_daemons(c, c.n2)
    for m, codes in known.items():
        m.run("keelfs status", any_status=True, say=True)
        tap.wait_until(lambda: problems(m) <= codes, 60, "a status without new problems on " + m.name, pause=3)
        m.say("! systemctl --failed | grep keelfs")
    expect_all_writes(c)


def hand_over(c):
    """No step restarts the elections, so a candidate of one release starts its service with the other."""
    leader, = [m for m in c.all if m.run("systemctl is-active scheduler", any_status=True) == "active\n"]
    leader.say("systemctl stop keelfs-leader@scheduler && systemctl start keelfs-leader@scheduler")
    c.wait_for(lived_in.election)
    leader.say("! systemctl is-active scheduler")


def roll(c, install):
    """Also undoes a deletion that the other release has recorded."""
    before = version(c.n1)
    c.n1.say("keelfs snapshot save /var/backups/%s.db" % before)
    c.n1.say("mkdir -p /cluster/notes && keelfs put /notes/file %s && rm /cluster/notes/file" % before)
    for m in *c.all, c.standby:
        await_writes(c)
        install(m)
        m.eventually("keelfs status", 120)
        if m is c.n2:
            c.probe()  # with members of both releases
            edit_daemons(c, c.n3)
    for m in c.all:
        m.say("systemctl try-restart keelfs-{agent,register,render}@'*'")
    for m in c.n1, c.standby:
        m.eventually("keelfs status | grep -wF %s && ! keelfs status | grep -wF %s" % (version(m), before))
    await_writes(c)
    c.n1.confirm("keelfs undo /cluster/notes")
    c.n1.say("grep -x %s /cluster/notes/file" % before)


def upgrade_and_go_back(base, install, previous, current):
    c = lived_in.FeaturesInUse(base, functools.partial(install, previous))
    expect_equal(version(c.n1), release.PREVIOUS)
    for m in c.all:
        start_writers(m)
    c.probe()
    pids = share_daemons(c)
    start_jobs(c)
    for m in *c.all, c.standby:
        m.eventually("keelfs status", 120)
    known = {m: problems(m) for m in (*c.all, c.standby)}
    for step, files in ("upgrade", current), ("go back", previous):
        tap.note("=== " + step)
        roll(c, functools.partial(install, files))
        expect_all_well(c, known)
        expect_no_outage(pids)
        expect_jobs_keep_their_locks(c)
        hand_over(c)
    tap.note("=== boot with what the newer release has left")
    for m in c.n3, c.web:
        m.run("systemctl stop " + WRITERS)
        m.close()
        m.boot()
    expect_all_well(c, known)


@test(limit=600, needs=NEEDS, soak="boots machines")
def packages_upgrade_and_go_back_without_a_loss(base):
    upgrade_and_go_back(base, install_packages, previous_packages(base), current_packages())


@test(limit=600, needs=NEEDS, soak="boots machines")
def the_program_upgrades_and_goes_back_without_a_loss(base):
    upgrade_and_go_back(base, install_program, released(release.PREVIOUS), None)


if __name__ == "__main__":
    packages.main(__doc__)
