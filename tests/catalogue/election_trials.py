"""What is tried with an elected service. The expected results are those of docs/guides/LOCKS.md."""

import re
import time

from harness import probes, tap
from harness.cells import FALSE_ALARM, SILENT, Cell, Trials

CELLS = {
    "enable": "the command elects the service's name or else its daemon's unit, and a refusal stops no daemon",
    "reload": "the leader stays when its service is reloaded",
    "restart": "and when it is restarted",
    "standby": "a start on a standby is skipped",
    "stop": "another machine takes over when the leader's election is stopped",
    "reboot": "one daemon runs after a reboot of a standby, and of the leader",
    "cut": "and after the leader has lost power",
    "kill": "and after its processes were killed",
}
STEADY_SECONDS = 1.5
KILL = "systemctl kill --signal KILL $daemon"


class Electing(Trials):
    cells = CELLS

    def __init__(self, fleet, row):
        super().__init__(fleet, row)
        self.name, self.leader, self.ran_twice = None, None, False

    def run(self):
        self.enable()
        for name, verb in ("reload", "reload-or-restart"), ("restart", "restart"):
            self.leader.attempt("systemctl %s $daemon" % verb)
            self.settle(name, [self.leader])
        self.standbys()[0].attempt("systemctl restart $unit $daemon")
        self.settle("standby", [self.leader])
        self.hand_over()
        for m in self.standbys()[0], self.leader:
            m.shut_down()
            self.boot(m, "reboot")
        self.leader.close()
        self.boot(self.leader, "cut")
        self.leader.attempt(KILL)
        self.settle("kill", self.fleet.machines, may_warn=True)

    def standbys(self):
        return [m for m in self.fleet.machines if m is not self.leader]

    def running(self):
        found = [m for m, number in zip(self.fleet.machines, self.fleet.numbers()) if number]
        self.ran_twice |= len(found) > 1
        return found

    def steady_leader(self):
        found = self.running()
        if len(found) != 1:
            return None
        time.sleep(STEADY_SECONDS)
        return found[0] if self.running() == found else None

    def is_named(self):
        return re.findall(r"^Leaders: +\S+ on (\S+)", self.first.attempt("keelfs status")[1], re.M) == [self.leader.name]

    def settle(self, name, allowed, may_warn=False):
        """Exactly one daemon must answer, on an allowed machine, and `keelfs status` must name that machine."""
        fleet = self.fleet
        self.leader = fleet.within(self.steady_leader, 4)
        if not self.leader:
            self.set(name, Cell("%d daemons answer" % len(self.running()), "" if any(fleet.warnings()) else SILENT))
            raise tap.Failure("no single daemon runs")
        strays = [m.name for m in self.standbys() if int(m.must("systemctl show -P MainPID $daemon")) != 0]
        fault = ("two daemons answered at once" if self.ran_twice else
                 "the daemon also has a process on " + strays[0] if strays else
                 "%s leads" % self.leader.name if self.leader not in allowed else "")
        is_named = fleet.within(self.is_named)
        is_quiet = may_warn or fleet.within(lambda: not any(fleet.warnings()))
        self.set(name, Cell(fault, SILENT if not is_named else "" if is_quiet else FALSE_ALARM))
        self.ran_twice = False

    def enable_on(self, m):
        status, output = m.attempt("keelfs enable election " + self.name)
        self.fleet.log("%s elects %s, with status %d:\n%s" % (m.name, self.name, status, output))
        return status == 0

    def enable(self):
        for self.name in dict.fromkeys(self.first.must("echo $name $daemon").split()):
            if self.enable_on(self.first):
                break
            self.set("enable", Cell("" if probes.number(self.first) else "the refusal of %s has stopped the daemon" % self.name))
        else:
            raise tap.Failure("the election is refused")
        for m in self.fleet.machines[1:]:
            tap.expect(self.enable_on(m), "the election is refused on " + m.name)
        self.settle("enable", self.fleet.machines)

    def hand_over(self):
        m, others = self.leader, self.standbys()
        unit = m.must("systemctl list-units --plain --no-legend 'keelfs-leader@*'").split()[0]
        m.must("systemctl stop '%s'" % unit)
        self.settle("stop", others, may_warn=True)
        m.must("systemctl start '%s'" % unit)

    def boot(self, m, name):
        def is_up():
            self.running()
            return m.attempt("systemctl is-active multi-user.target && grep -x ok /cluster/.keelfs/health")[0] == 0
        m.boot()
        self.fleet.within(is_up, 4)
        self.settle(name, self.fleet.machines)
