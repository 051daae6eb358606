"""Elected services on machines under systemd: their units, their faults, and where they run."""

import contextlib
import pathlib
import re
import threading

from harness import packages, tap
from harness.fleet import Fleet
from harness.tap import expect_equal
from torture import wires
from torture.wires import Wires

ADDRESS = Wires.address(50)
TIMER = "[Timer]\nOnCalendar=%s\nAccuracySec=1ms\n[Install]\nWantedBy=timers.target\n"


class Election:
    """Three members, and a judge that looks from outside at which machines have the service or its address."""

    def __init__(self, base, stack, service, program=None):
        self.stack, self.service, self.unit, self.overlaps = stack, service, "keelfs-leader@" + service, set()
        self.ms = stack.enter_context(Fleet(packages.system(base), "n1", "n2", "n3",
                                            report="journalctl -o short-precise -n 30 -u %s -u %s" % (self.unit, service)))
        self.net = self.ms.net
        for m in self.ms:
            m.install_program(program)
        self.ms.form_cluster()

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
            m.say("systemctl daemon-reload && systemctl -q enable --now " + self.unit)
        done = threading.Event()
        self.stack.callback(done.set)
        threading.Thread(target=judge).start()

    def leader(self, other_than=None):
        return tap.wait_until(lambda: next((m for m in self.ms if m is not other_than and self.is_active(m)), None),
                              40, "a leader", pause=0.05)

    def settle(self):
        self.net.heal()
        for m in self.ms:
            m.eventually("test $(keelfs get --prefix /leaders/%s/ --print-value-only | sort -u | wc -l) = 3" % self.service)
        expect_equal(self.overlaps, set(), "the machines that ran the service together")
        return self.leader()

    def cut(self, m):
        own = self.ms.index(m) + 1
        for n in (1, 2, 3):
            self.net.filter(n, [self.net.from_node(k) for k in (1, 2, 3) if (k == own) != (n == own)])

    def kill(self, m):
        m.say("systemctl kill -s KILL " + self.unit)

    def hang(self, m):
        m.say("systemctl kill -s STOP " + self.unit)

    def crash(self, m):
        m.say("kill -KILL " + m.main_pid(self.service))

    def restart(self, m):
        m.say("systemctl restart " + self.unit)

    def reboot(self, m):
        m.reboot()

    def power_cut(self, m):
        m.close()
        wires.run(*m.wrap, "ip", "address", "del", ADDRESS + "/32", "dev", "eth")  # the namespace outlives the machine
        m.boot()

    def hang_in_a_stop(self, m):
        m.say("systemctl stop --no-block " + self.unit)
        m.eventually("systemctl is-active %s | grep deactivating" % self.service)
        self.hang(m)

    def kill_the_script(self, m):
        m.say("kill -KILL $(systemctl status %s | grep -oP '\\d+(?= \\S*keelfs leader run)')" % self.unit)


def lone_machine(base, units):
    m, = Fleet(packages.system(base), "n1")
    m.install_program()
    for name, text in units.items():
        m.put("/etc/systemd/system/%s.service" % name, text)
    m.say("keelfs init --tokens 0 >/dev/null")
    return m


def put_unit(m, name, settings):
    m.put("/etc/systemd/system/%s.service" % name, "[Service]\n%s\n" % settings)


def runs(m, name):
    """A service runs if its cgroup has a `sleep 1d` or a socket proxy, or if /run/NAME.up exists."""
    with contextlib.suppress(OSError):
        if m.path("/run/%s.up" % name).exists():
            return True
        pids = pathlib.Path(m.group, "system.slice", name + ".service", "cgroup.procs").read_text().split()
        return any(re.search("sleep\0001d|proxyd", pathlib.Path("/proc", pid, "cmdline").read_text()) for pid in pids)
    return False


def await_leader(ms, name):
    return tap.wait_until(lambda: next((m for m in ms if runs(m, name)), None), 90, "a leader of " + name, pause=0.1)


def problem(m):
    found = m.status()["problems"]
    return "\n".join(p["text"] for p in found if p["code"] == "elected_service_failed")


def await_problem(m, *parts):
    tap.wait_until(lambda: all(part in problem(m) for part in parts), 90, "a problem with %s" % (parts,), pause=0.5)
    m.say("! keelfs status")


def await_no_problem(m):
    tap.wait_until(lambda: not problem(m), 120, "the end of the problem", pause=1)
