#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "leader" tier=systemd seconds=600
"""keelfs-leader@.service under a real systemd: Redis with the floating address of
docs/guides/LOCKS.md. The output is a transcript.

FAULTS sets the number of faults. The other variable is that of harness/packages.py."""

import contextlib
import os
import pathlib
import re
import signal
import socket
import textwrap
import threading
import time

from harness import ROOT, packages, tap
from harness.elections import ADDRESS, Election, lone_machine
from harness.packages import NEEDS
from harness.tap import expect, expect_equal, test

# It forks, never stops by itself, and asks systemd to leave a process behind.
STUBBORN = """[Service]
Type=forking
PIDFile=/run/stubborn.pid
ExecStart=sh -c 'trap "" TERM; sleep 1d & sleep 1d & echo $! >/run/stubborn.pid'
ExecStop=sleep 1d
ExecStopPost=touch /run/cleaned
KillMode=process
TimeoutStopSec=infinity
Restart=always
"""


def answers():
    with contextlib.suppress(OSError), socket.create_connection((ADDRESS, 6379), 0.2) as s:
        s.sendall(b"PING\r\n")
        return s.recv(64) == b"+PONG\r\n"
    return False


def probe(times, done):
    while not done.wait(0.05):
        if answers():
            times.append(time.monotonic())


@test(limit=3000, needs=NEEDS, soak="takes minutes")
def redis_and_its_address_are_on_one_machine_at_a_time(base):
    recipe = re.search(r"    \[Service\]\n(    .*\n)+", pathlib.Path(ROOT, "docs/guides/LOCKS.md").read_text())[0]
    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "redis-server")
        for m in election.ms:
            m.say("systemctl -q enable --now redis-server")  # as its package does
            m.put("/etc/systemd/system/redis-server.service.d/override.conf",
                  textwrap.dedent(recipe).replace("10.0.0.50", ADDRESS).replace("eth0", "eth"))
            m.say(r"printf 'bind *\nprotected-mode no\n' >>/etc/redis/redis.conf")
        election.enable()
        leader = election.settle()
        for m in election.ms:
            m.say("systemctl restart redis && systemctl reload-or-restart redis-server && systemctl daemon-reexec && "
                  "DPKG_ROOT= DPKG_MAINTSCRIPT_NAME=postinst DPKG_MAINTSCRIPT_PACKAGE=redis-server "
                  "/var/lib/dpkg/info/redis-server.postinst configure 1")
            m.say("keelfs status; true", "redis-server on " + leader.name)
        expect(election.settle() is leader, "a restart of the service ended the leadership")
        lock, = leader.status()["leaders"]
        expect_equal((lock["name"], lock["machine"], sorted(lock["standbys"])),
                     ("redis-server", leader.name, [m.name for m in election.ms if m is not leader]))

        times, done, gaps = [], threading.Event(), {}
        stack.callback(done.set)
        threading.Thread(target=probe, args=(times, done)).start()

        def await_answer():
            count = len(times)
            tap.wait_until(lambda: len(times) > count + 1, 60, "an answer at the floating address", pause=0.1)
            return count
        faults = (election.cut, election.kill, election.hang, election.crash, election.reboot, election.power_cut,
                  election.restart)
        for n in range(int(os.environ.get("FAULTS", "14"))):
            fault, first = faults[n % len(faults)], await_answer()
            tap.note("=== %s: %s" % (leader.name, fault.__name__))
            fault(leader)
            election.leader(other_than=leader)
            await_answer()
            gaps.setdefault(fault.__name__, []).append(max(b - a for a, b in zip(times[first:], times[first + 1:])))
            leader = election.settle()
        for name, seconds in gaps.items():
            tap.note("%s: %.1f to %.1f s without a leader" % (name, min(seconds), max(seconds)))
        for m in election.ms:
            m.say("systemctl -q disable --now {0} && ! systemctl is-failed {0} && ! systemctl is-active redis"
                  .format(election.unit))
        leader.say("systemctl start redis-server && systemctl is-active redis-server")


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_service_that_does_not_stop_is_killed_in_time(base):
    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "stubborn")
        for m in election.ms:
            m.put("/etc/systemd/system/stubborn.service", STUBBORN)
        election.enable()
        for fault in (election.cut, election.hang, election.kill_the_script, election.hang_in_a_stop):
            leader = election.settle()
            tap.note("=== %s: %s" % (leader.name, fault.__name__))
            fault(leader)
            election.leader(other_than=leader)
            leader.say("rm /run/cleaned")
            expect(not election.is_active(leader) and not election.overlaps, "two machines ran the service")


@contextlib.contextmanager
def stuck_systemd(m):
    os.kill(int(m.first), signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(int(m.first), signal.SIGCONT)


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_service_is_killed_in_time_while_systemd_is_stuck(base):
    with contextlib.ExitStack() as stack:
        election = Election(base, stack, "app")
        for m in election.ms:
            m.put("/etc/systemd/system/app.service",
                  "[Service]\nExecStart=sleep 1d\nExecStopPost=touch /run/cleaned\nRestart=always\nRestartSec=0\n")
        election.enable()
        for fault in None, "kill -KILL {fence}", "kill -STOP {fence} {term}", "kill -KILL {term}":
            leader = election.settle()
            pids = {"fence": leader.main_pid(election.unit), "term": leader.run("pgrep -nf 'keelfs leader ru[n]'").strip()}
            leader.run("rm -f /run/cleaned")
            with stuck_systemd(leader):
                if fault:
                    leader.say(fault.format(**pids))
                else:
                    election.cut(leader)
                election.leader(other_than=leader)
                expect(not election.is_active(leader), "two machines run the service")
                # Otherwise systemd can restart the service before its watchdog has ended the election.
                leader.say("ps -o stat= -p %s | grep ^Z" % pids["fence"])
            leader.eventually("test -e /run/cleaned")
        election.settle()


@test(limit=300, needs=NEEDS, soak="boots a machine")
def stop_commands_finish_while_systemd_is_stuck(base):
    """The last service is an instance, whose cgroup is in a slice of its own."""
    unit = "[Service]\nExecStart=sh -c 'sleep 1d & exec sleep 1d'\nKillMode=process\n%s=sh /root/clean %%p\n"
    m = lone_machine(base, {"before": unit % "ExecStop", "after@": unit % "ExecStopPost"})
    m.put("/root/clean", "touch /run/$1.began\n"
                         "env -i setsid -w sh -c 'until test -e /run/go; do sleep 0.1 || exit; done' && touch /run/$1.ended\n")
    m.say("systemctl -q enable --now keelfs-leader@{before,after@1}")
    m.eventually("test $(pgrep -cfx 'sleep 1d') = 4")
    m.say("systemctl stop --no-block before after@1")
    m.eventually("ls /run/{before,after}.began")
    server = m.main_pid("keelfs")
    with stuck_systemd(m):
        m.say("kill -STOP " + server)
        m.eventually("! pgrep -fx 'sleep 1d'")
        m.say("touch /run/go")
        m.eventually("ls /run/{before,after}.ended", 20)
        m.say("kill -CONT " + server)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def exec_stop_runs_while_the_election_hangs(base):
    """systemd skips ExecStop= if the service is killed before its stop was requested."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\nExecStop=touch /run/stopped\n"})
    m.say("systemctl -q enable --now keelfs-leader@app")
    m.eventually("pgrep -fx 'sleep 1d'")
    m.say("kill -STOP %s $(pgrep -nf 'keelfs leader ru[n]')" % m.main_pid("keelfs-leader@app"))
    m.eventually("test -e /run/stopped")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def exec_stop_runs_late_after_systemd_was_stuck(base):
    """The service must not run again, although systemd sends it SIGTERM and SIGCONT."""
    unit = "[Service]\nExecStart=bash /root/daemon %%p\nExecStop=sh -c '%s; touch /run/%%p.stopped'\n"
    m = lone_machine(base, {"quick": unit % "true", "waiting": unit % "while test -e /proc/$MAINPID; do sleep 0.1; done"})
    m.put("/root/daemon", "trap 'echo >>/run/$1.beats' TERM CONT\nwhile :; do echo >>/run/$1.beats; sleep 0.1; done\n")
    m.say("systemctl -q enable --now keelfs-leader@{quick,waiting}")
    m.eventually("ls /run/{quick,waiting}.beats")
    server = m.main_pid("keelfs")
    with stuck_systemd(m):
        m.say("kill -STOP " + server)
        m.eventually("rm -f /run/*.beats; sleep 2; ! ls /run/*.beats")
        m.say("kill -CONT $(pgrep -f '^bash /root/daemon'); true")
    m.eventually("ls /run/{quick,waiting}.stopped && ! pgrep -f '^bash /root/daemon'", 20)
    m.say("! ls /run/*.beats && kill -CONT " + server)
    m.eventually("ls /run/{quick,waiting}.beats")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_stop_command_without_an_environment_finishes_while_systemd_is_stuck(base):
    """The service's SIGTERM leaves an orphan that also leads a new session, but must be killed."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=bash /root/daemon\nKillMode=process\n"
                                   "ExecStopPost=env -i /bin/sh /root/clean\n"})
    m.put("/root/daemon", "trap 'setsid -f sleep 2d; exit' TERM\nsleep 1d & wait\n")
    m.put("/root/clean", "touch /run/began\nuntil test -e /run/go; do sleep 0.1 || exit; done\ntouch /run/ended\n")
    m.put("/etc/keelfs/leader/app.env", "TTL=20\n")
    m.say("systemctl -q enable --now keelfs-leader@app")
    m.eventually("pgrep -fx 'sleep 1d'")
    m.say("kill -STOP " + m.main_pid("keelfs"))
    tap.wait_until(m.path("/run/began").exists, 60, "the stop command", pause=0.01)
    with stuck_systemd(m):
        m.eventually("! pgrep -fx 'sleep [12]d'")
        m.say("touch /run/go")
        m.eventually("ls /run/ended", 20)
    m.say("kill -CONT " + m.main_pid("keelfs"))


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_stop_command_that_was_frozen_with_its_service_finishes(base):
    """keelfs cannot recognize it, because it has no environment and began before keelfs requested the stop."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\nExecStop=env -i /bin/sh /root/clean\n"})
    m.put("/root/clean", "touch /run/began\nuntil test -e /run/go; do sleep 0.1 || exit; done\ntouch /run/ended\n")
    m.say("systemctl -q enable --now keelfs-leader@app")
    m.eventually("pgrep -fx 'sleep 1d'")
    m.say("systemctl stop --no-block app")
    m.eventually("ls /run/began")
    server = m.main_pid("keelfs")
    with stuck_systemd(m):
        m.say("kill -STOP " + server)
        m.eventually("journalctl -o cat | grep -E '(Froze|Killed) app.service'")
    m.say("touch /run/go && kill -CONT " + server)
    m.eventually("ls /run/ended", 20)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_refused_election_stops_nothing(base):
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\n"})
    for _ in range(2):  # the second time, the service has the guard of an earlier election
        m.put("/etc/keelfs/leader/app.env", "TTL=5\n")
        pid = m.say("systemctl start app && systemctl show -P MainPID app")
        m.say("! systemctl enable --now keelfs-leader@app")
        m.eventually("test $(systemctl show -P NRestarts keelfs-leader@app) -ge 2")
        m.say("systemctl -q disable --now keelfs-leader@app && systemctl is-active app")
        expect_equal(m.run("systemctl show -P MainPID app"), pid, "the service's process")

        m.say("rm /etc/keelfs/leader/app.env && systemctl -q enable --now keelfs-leader@app")
        m.eventually("systemctl is-active app")
        m.say("systemctl show -P PropagatesStopTo keelfs-leader@app", "app.service")
        m.say("systemctl -q disable --now keelfs-leader@app && ! systemctl is-active app")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_unit_that_only_groups_others_is_refused(base):
    """The units have the structure of Debian's PostgreSQL."""
    m = lone_machine(base, {
        "db": "[Unit]\nWants=db@17-main.service\n[Service]\nType=oneshot\nRemainAfterExit=on\nExecStart=/bin/true\n",
        "db@": "[Unit]\nPartOf=db.service\nBefore=db.service\n[Service]\nExecStart=sleep 1d\n"})
    m.say("systemctl start db && ! systemctl enable --now keelfs-leader@db")
    m.eventually("journalctl | grep 'only groups other units'")
    advice = re.search(r"only groups other units .*?: (.*)", m.run("journalctl -o cat"))[1]
    m.say("systemctl is-active db@17-main")
    m.say("PATH=/usr/local/bin:$PATH; " + advice)
    m.say("! systemctl is-enabled keelfs-leader@db")
    m.say("systemctl show -P ActiveState keelfs-leader@db | grep -Ex 'inactive|failed'")
    m.say("systemctl is-enabled keelfs-leader@db@17-main && systemctl is-active keelfs-leader@db@17-main")
    m.eventually("systemctl is-active db@17-main")
    m.say("systemctl stop keelfs-leader@db@17-main && systemctl restart db && ! systemctl is-active db@17-main")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def the_dead_daemon_of_an_init_script_hands_over(base):
    """The units are like those of systemd-sysv-generator. The second has no daemon, and the daemon of the third
    ends between two looks at its unit."""
    unit = "[Service]\nType=forking\nGuessMainPID=no\nRemainAfterExit=yes\nExecStart=sh -c 'echo >>/run/%%N; %s'\n"
    m = lone_machine(base, {"daemon": unit % "sleep 6 &", "setting": unit % "",
                            "brief": unit % "sleep 0.3 &"})
    m.say("systemctl -q enable --now keelfs-leader@setting keelfs-leader@daemon keelfs-leader@brief")
    m.eventually("keelfs get /leaders/brief.failed --prefix | grep -E 'has exited|has no process'")
    m.eventually("test $(wc -l </run/daemon) -ge 2", 25)
    m.say("systemctl is-active setting && test $(wc -l </run/setting) = 1")
    m.eventually("keelfs get /leaders/setting.failed --prefix | grep 'has no process'")


if __name__ == "__main__":
    packages.main(__doc__)
