#!/usr/bin/env -S PYTHONPATH=tests python3
# test: "leader" tier=systemd seconds=600
"""keelfs-leader@.service under a real systemd: Redis with the floating address of
docs/guides/LOCKS.md. The output is a transcript.

FAULTS sets the number of faults. The other variables are those of package_test.py."""

import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import textwrap
import threading
import time

from harness import machines, rig, tap
from harness.tap import expect, expect_equal, test
import package_test
from package_test import TOP, wires
from systemd_test import boot, eventually, main_pid, reboot, say
from units_test import make_machines

tap.TESTS.clear()  # those of the imported files

NEEDS = ("ip", "nft", "nsenter", "unshare")
ADDRESS = wires.Wires.address(50)
KEELFS = "/usr/local/bin/keelfs"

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


def install(m, program=None):
    """Installs the program without its package. The first installation stops the image's nginx; an upgrade stops nothing."""
    m.run("test -e /root/keelfs || systemctl -q disable --now nginx")
    m.put("/root/keelfs", pathlib.Path(program or rig.keelfs()).read_bytes())
    return say(m, "chmod +x /root/keelfs && /root/keelfs install")


class Site:
    """Three members, and a judge that looks from outside at which machines have the service or its address."""

    def __init__(self, base, stack, service, program=None):
        self.net = stack.enter_context(contextlib.closing(wires.Wires(3)))
        self.stack, self.service, self.unit = stack, service, "keelfs-leader@" + service
        self.ms, self.overlaps = [], set()
        for n in (1, 2, 3):
            self.ms.append(machines.Machine(base, package_test.LOWER, "n%d" % n, self.net.wrap(n)))
            stack.callback(self.close, self.ms[-1])
            install(self.ms[-1], program)
        for m, words in zip(self.ms[1:], re.findall(r"keelfs( join .*)", say(self.ms[0], KEELFS + " init"))):
            say(m, KEELFS + words)

    def close(self, m):
        m.run("journalctl -o short-precise -n 30 -u %s -u %s" % (self.unit, self.service), any_status=True, say=True)
        m.close()

    def is_active(self, m):
        try:
            events = pathlib.Path(m.group, "system.slice", self.service + ".service", "cgroup.events")
            return (ADDRESS in pathlib.Path("/proc", m.first, "net/fib_trie").read_text() or
                    "populated 1" in events.read_text() and self.has_daemon(events.with_name("cgroup.procs")))
        except OSError:
            return False

    @staticmethod
    def has_daemon(procs):
        return any(pathlib.Path("/proc", pid, "comm").read_text() in ("redis-server\n", "sleep\n")
                   for pid in procs.read_text().split())

    def enable(self):
        def judge():
            while not done.wait(0.02):
                active = [m for m in self.ms if self.is_active(m)]
                if len(active) > 1 and self.is_active(active[0]):
                    self.overlaps.add(" and ".join(m.name for m in active))
        for m in self.ms:
            say(m, "systemctl daemon-reload && systemctl -q enable --now " + self.unit)
        done = threading.Event()
        self.stack.callback(done.set)
        threading.Thread(target=judge).start()

    def leader(self, other_than=None):
        return tap.wait_until(lambda: next((m for m in self.ms if m is not other_than and self.is_active(m)), None),
                              40, "a leader", pause=0.05)

    def settle(self):
        self.net.heal()
        for m in self.ms:
            eventually(m, "test $(%s get --prefix /leaders/%s/ --print-value-only | sort -u | wc -l) = 3"
                       % (KEELFS, self.service))
        expect_equal(self.overlaps, set(), "the machines that ran the service together")
        return self.leader()

    def cut(self, m):
        own = self.ms.index(m) + 1
        for n in (1, 2, 3):
            self.net.filter(n, [self.net.from_node(k) for k in (1, 2, 3) if (k == own) != (n == own)])

    def kill(self, m):
        say(m, "systemctl kill -s KILL " + self.unit)

    def hang(self, m):
        say(m, "systemctl kill -s STOP " + self.unit)

    def crash(self, m):
        say(m, "kill -KILL " + main_pid(m, self.service))

    def restart(self, m):
        say(m, "systemctl restart " + self.unit)

    def reboot(self, m):
        reboot(m)

    def power_cut(self, m):
        m.close()
        wires.run(*m.wrap, "ip", "address", "del", ADDRESS + "/32", "dev", "eth")  # the namespace outlives the machine
        boot(m)

    def hang_in_a_stop(self, m):
        say(m, "systemctl stop --no-block " + self.unit)
        eventually(m, "systemctl is-active %s | grep deactivating" % self.service)
        self.hang(m)

    def kill_the_script(self, m):
        say(m, "kill -KILL $(systemctl status %s | grep -oP '\\d+(?= \\S*keelfs leader run)')" % self.unit)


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
    recipe = re.search(r"    \[Service\]\n(    .*\n)+", pathlib.Path(TOP, "docs/guides/LOCKS.md").read_text())[0]
    with contextlib.ExitStack() as stack:
        site = Site(base, stack, "redis-server")
        for m in site.ms:
            say(m, "systemctl -q enable --now redis-server")  # as its package does
            m.put("/etc/systemd/system/redis-server.service.d/override.conf",
                  textwrap.dedent(recipe).replace("10.0.0.50", ADDRESS).replace("eth0", "eth"))
            say(m, r"printf 'bind *\nprotected-mode no\n' >>/etc/redis/redis.conf")
        site.enable()
        leader = site.settle()
        for m in site.ms:
            say(m, "systemctl restart redis && systemctl reload-or-restart redis-server && systemctl daemon-reexec && "
                   "DPKG_ROOT= DPKG_MAINTSCRIPT_NAME=postinst DPKG_MAINTSCRIPT_PACKAGE=redis-server "
                   "/var/lib/dpkg/info/redis-server.postinst configure 1")
            say(m, KEELFS + " status; true", "redis-server on " + leader.name)
        expect(site.settle() is leader, "a restart of the service ended the leadership")
        lock, = json.loads(leader.run(KEELFS + " status -w json; true"))["leaders"]
        expect_equal((lock["name"], lock["machine"], sorted(lock["standbys"])),
                     ("redis-server", leader.name, [m.name for m in site.ms if m is not leader]))

        times, done, gaps = [], threading.Event(), {}
        stack.callback(done.set)
        threading.Thread(target=probe, args=(times, done)).start()

        def await_answer():
            count = len(times)
            tap.wait_until(lambda: len(times) > count + 1, 60, "an answer at the floating address", pause=0.1)
            return count
        faults = (site.cut, site.kill, site.hang, site.crash, site.reboot, site.power_cut, site.restart)
        for n in range(int(os.environ.get("FAULTS", "14"))):
            fault, first = faults[n % len(faults)], await_answer()
            tap.note("=== %s: %s" % (leader.name, fault.__name__))
            fault(leader)
            site.leader(other_than=leader)
            await_answer()
            gaps.setdefault(fault.__name__, []).append(max(b - a for a, b in zip(times[first:], times[first + 1:])))
            leader = site.settle()
        for name, seconds in gaps.items():
            tap.note("%s: %.1f to %.1f s without a leader" % (name, min(seconds), max(seconds)))
        for m in site.ms:
            say(m, "systemctl -q disable --now {0} && ! systemctl is-failed {0} && ! systemctl is-active redis".format(site.unit))
        say(leader, "systemctl start redis-server && systemctl is-active redis-server")


@test(limit=600, needs=NEEDS, soak="takes minutes")
def a_service_that_does_not_stop_is_killed_in_time(base):
    with contextlib.ExitStack() as stack:
        site = Site(base, stack, "stubborn")
        for m in site.ms:
            m.put("/etc/systemd/system/stubborn.service", STUBBORN)
        site.enable()
        for fault in (site.cut, site.hang, site.kill_the_script, site.hang_in_a_stop):
            leader = site.settle()
            tap.note("=== %s: %s" % (leader.name, fault.__name__))
            fault(leader)
            site.leader(other_than=leader)
            say(leader, "rm /run/cleaned")
            expect(not site.is_active(leader) and not site.overlaps, "two machines ran the service")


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
        site = Site(base, stack, "app")
        for m in site.ms:
            m.put("/etc/systemd/system/app.service",
                  "[Service]\nExecStart=sleep 1d\nExecStopPost=touch /run/cleaned\nRestart=always\nRestartSec=0\n")
        site.enable()
        for fault in None, "kill -KILL {fence}", "kill -STOP {fence} {term}", "kill -KILL {term}":
            leader = site.settle()
            pids = {"fence": main_pid(leader, site.unit), "term": leader.run("pgrep -nf 'keelfs leader ru[n]'").strip()}
            leader.run("rm -f /run/cleaned")
            with stuck_systemd(leader):
                if fault:
                    say(leader, fault.format(**pids))
                else:
                    site.cut(leader)
                site.leader(other_than=leader)
                expect(not site.is_active(leader), "two machines run the service")
                # Otherwise systemd can restart the service before its watchdog has ended the election.
                say(leader, "ps -o stat= -p %s | grep ^Z" % pids["fence"])
            eventually(leader, "test -e /run/cleaned")
        site.settle()


def lone_machine(base, units):
    m, = make_machines(base, "n1")
    install(m)
    for name, text in units.items():
        m.put("/etc/systemd/system/%s.service" % name, text)
    say(m, KEELFS + " init --tokens 0 >/dev/null")
    return m


@test(limit=300, needs=NEEDS, soak="boots a machine")
def stop_commands_finish_while_systemd_is_stuck(base):
    """The last service is an instance, whose cgroup is in a slice of its own."""
    unit = "[Service]\nExecStart=sh -c 'sleep 1d & exec sleep 1d'\nKillMode=process\n%s=sh /root/clean %%p\n"
    m = lone_machine(base, {"before": unit % "ExecStop", "after@": unit % "ExecStopPost"})
    m.put("/root/clean", "touch /run/$1.began\n"
                         "env -i setsid -w sh -c 'until test -e /run/go; do sleep 0.1 || exit; done' && touch /run/$1.ended\n")
    say(m, "systemctl -q enable --now keelfs-leader@{before,after@1}")
    eventually(m, "test $(pgrep -cfx 'sleep 1d') = 4")
    say(m, "systemctl stop --no-block before after@1")
    eventually(m, "ls /run/{before,after}.began")
    server = main_pid(m, "keelfs")
    with stuck_systemd(m):
        say(m, "kill -STOP " + server)
        eventually(m, "! pgrep -fx 'sleep 1d'")
        say(m, "touch /run/go")
        eventually(m, "ls /run/{before,after}.ended", 20)
        say(m, "kill -CONT " + server)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def exec_stop_runs_while_the_election_hangs(base):
    """systemd skips ExecStop= if the service is killed before its stop was requested."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\nExecStop=touch /run/stopped\n"})
    say(m, "systemctl -q enable --now keelfs-leader@app")
    eventually(m, "pgrep -fx 'sleep 1d'")
    say(m, "kill -STOP %s $(pgrep -nf 'keelfs leader ru[n]')" % main_pid(m, "keelfs-leader@app"))
    eventually(m, "test -e /run/stopped")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def exec_stop_runs_late_after_systemd_was_stuck(base):
    """The service must not run again, although systemd sends it SIGTERM and SIGCONT."""
    unit = "[Service]\nExecStart=bash /root/daemon %%p\nExecStop=sh -c '%s; touch /run/%%p.stopped'\n"
    m = lone_machine(base, {"quick": unit % "true", "waiting": unit % "while test -e /proc/$MAINPID; do sleep 0.1; done"})
    m.put("/root/daemon", "trap 'echo >>/run/$1.beats' TERM CONT\nwhile :; do echo >>/run/$1.beats; sleep 0.1; done\n")
    say(m, "systemctl -q enable --now keelfs-leader@{quick,waiting}")
    eventually(m, "ls /run/{quick,waiting}.beats")
    server = main_pid(m, "keelfs")
    with stuck_systemd(m):
        say(m, "kill -STOP " + server)
        eventually(m, "rm -f /run/*.beats; sleep 2; ! ls /run/*.beats")
        say(m, "kill -CONT $(pgrep -f '^bash /root/daemon'); true")
    eventually(m, "ls /run/{quick,waiting}.stopped && ! pgrep -f '^bash /root/daemon'", 20)
    say(m, "! ls /run/*.beats && kill -CONT " + server)
    eventually(m, "ls /run/{quick,waiting}.beats")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_stop_command_without_an_environment_finishes_while_systemd_is_stuck(base):
    """The service's SIGTERM leaves an orphan that also leads a new session, but must be killed."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=bash /root/daemon\nKillMode=process\n"
                                   "ExecStopPost=env -i /bin/sh /root/clean\n"})
    m.put("/root/daemon", "trap 'setsid -f sleep 2d; exit' TERM\nsleep 1d & wait\n")
    m.put("/root/clean", "touch /run/began\nuntil test -e /run/go; do sleep 0.1 || exit; done\ntouch /run/ended\n")
    m.put("/etc/keelfs/leader/app.env", "TTL=20\n")
    say(m, "systemctl -q enable --now keelfs-leader@app")
    eventually(m, "pgrep -fx 'sleep 1d'")
    say(m, "kill -STOP " + main_pid(m, "keelfs"))
    tap.wait_until(pathlib.Path("/proc/%s/root/run/began" % m.first).exists, 60, "the stop command", pause=0.01)
    with stuck_systemd(m):
        eventually(m, "! pgrep -fx 'sleep [12]d'")
        say(m, "touch /run/go")
        eventually(m, "ls /run/ended", 20)
    say(m, "kill -CONT " + main_pid(m, "keelfs"))


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_stop_command_that_was_frozen_with_its_service_finishes(base):
    """keelfs cannot recognize it, because it has no environment and began before keelfs requested the stop."""
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\nExecStop=env -i /bin/sh /root/clean\n"})
    m.put("/root/clean", "touch /run/began\nuntil test -e /run/go; do sleep 0.1 || exit; done\ntouch /run/ended\n")
    say(m, "systemctl -q enable --now keelfs-leader@app")
    eventually(m, "pgrep -fx 'sleep 1d'")
    say(m, "systemctl stop --no-block app")
    eventually(m, "ls /run/began")
    server = main_pid(m, "keelfs")
    with stuck_systemd(m):
        say(m, "kill -STOP " + server)
        eventually(m, "journalctl -o cat | grep -E '(Froze|Killed) app.service'")
    say(m, "touch /run/go && kill -CONT " + server)
    eventually(m, "ls /run/ended", 20)


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_refused_election_stops_nothing(base):
    m = lone_machine(base, {"app": "[Service]\nExecStart=sleep 1d\n"})
    for _ in range(2):  # the second time, the service has the guard of an earlier election
        m.put("/etc/keelfs/leader/app.env", "TTL=5\n")
        pid = say(m, "systemctl start app && systemctl show -P MainPID app")
        say(m, "! systemctl enable --now keelfs-leader@app")
        eventually(m, "test $(systemctl show -P NRestarts keelfs-leader@app) -ge 2")
        say(m, "systemctl -q disable --now keelfs-leader@app && systemctl is-active app")
        expect_equal(m.run("systemctl show -P MainPID app"), pid, "the service's process")

        say(m, "rm /etc/keelfs/leader/app.env && systemctl -q enable --now keelfs-leader@app")
        eventually(m, "systemctl is-active app")
        say(m, "systemctl show -P PropagatesStopTo keelfs-leader@app", "app.service")
        say(m, "systemctl -q disable --now keelfs-leader@app && ! systemctl is-active app")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def a_unit_that_only_groups_others_is_refused(base):
    """The units have the structure of Debian's PostgreSQL."""
    m = lone_machine(base, {
        "db": "[Unit]\nWants=db@17-main.service\n[Service]\nType=oneshot\nRemainAfterExit=on\nExecStart=/bin/true\n",
        "db@": "[Unit]\nPartOf=db.service\nBefore=db.service\n[Service]\nExecStart=sleep 1d\n"})
    say(m, "systemctl start db && ! systemctl enable --now keelfs-leader@db")
    eventually(m, "journalctl | grep 'only groups other units'")
    advice = re.search(r"only groups other units .*?: (.*)", m.run("journalctl -o cat"))[1]
    say(m, "systemctl is-active db@17-main")
    say(m, "PATH=/usr/local/bin:$PATH; " + advice)
    say(m, "! systemctl is-enabled keelfs-leader@db")
    say(m, "systemctl show -P ActiveState keelfs-leader@db | grep -Ex 'inactive|failed'")
    say(m, "systemctl is-enabled keelfs-leader@db@17-main && systemctl is-active keelfs-leader@db@17-main")
    eventually(m, "systemctl is-active db@17-main")
    say(m, "systemctl stop keelfs-leader@db@17-main && systemctl restart db && ! systemctl is-active db@17-main")


@test(limit=300, needs=NEEDS, soak="boots a machine")
def the_dead_daemon_of_an_init_script_hands_over(base):
    """The units are like those of systemd-sysv-generator. The second has no daemon, and the daemon of the third
    ends between two looks at its unit."""
    unit = "[Service]\nType=forking\nGuessMainPID=no\nRemainAfterExit=yes\nExecStart=sh -c 'echo >>/run/%%N; %s'\n"
    m = lone_machine(base, {"daemon": unit % "sleep 6 &", "setting": unit % "",
                            "brief": unit % "sleep 0.3 &"})
    say(m, "systemctl -q enable --now keelfs-leader@setting keelfs-leader@daemon keelfs-leader@brief")
    eventually(m, "%s get /leaders/brief.failed --prefix | grep -E 'has exited|has no process'" % KEELFS)
    eventually(m, "test $(wc -l </run/daemon) -ge 2", 25)
    say(m, "systemctl is-active setting && test $(wc -l </run/setting) = 1")
    eventually(m, "%s get /leaders/setting.failed --prefix | grep 'has no process'" % KEELFS)


if __name__ == "__main__":
    package_test.main(__doc__)
