"""What all trials of the catalogue have in common. Each trial fills one or more cells of a service's row."""

import contextlib
import dataclasses
import time

from harness import probes, tap
from harness.service_fleet import FIRST_NUMBER, OTHERS_NUMBER, ServiceFleet

SILENT, FALSE_ALARM = "status is silent", "status warns without a reason"


@dataclasses.dataclass
class Cell:
    fault: str = ""
    status_fault: str = ""  # SILENT or FALSE_ALARM
    is_excused: bool = False

    @property
    def is_right(self):
        return self.is_excused or not (self.fault or self.status_fault)


@dataclasses.dataclass
class Row:
    title: str
    columns: list
    cells: dict = dataclasses.field(default_factory=dict)
    edit_seconds: list = dataclasses.field(default_factory=list)  # until an edit had reached all daemons
    error: str = ""  # why the trials ended early
    skip: str = ""
    seconds: float = 0

    @property
    def is_right(self):
        return not self.error and all(name in self.cells and self.cells[name].is_right for name in self.columns)


def new_readers(fleet, before, directory="$directory"):
    """Names the files that more accounts can read than `before`, which has a result of readers() for each machine."""
    return ["%s: %s by %s" % (m.name, path, ", ".join(sorted(names - old[path])[:3]))
            for m, old in zip(fleet.machines, before) for path, names in probes.readers(m, directory).items()
            if names - old.get(path, names)]


class Trials:
    """A subclass has run(), and `cells`, which describes each of its columns."""

    least_machines = 2

    def __init__(self, fleet, row):
        self.fleet, self.row = fleet, row
        self.first, self.last = fleet.machines[0], fleet.machines[-1]
        self.wanted, self.highest = FIRST_NUMBER, OTHERS_NUMBER

    def edit(self, m, before=""):
        self.wanted = self.highest = self.highest + 1
        m.must("%sedit %d" % (before, self.wanted))

    def has_arrived(self):
        return set(self.fleet.numbers()) == {self.wanted}

    def arrives(self, share_of_patience=1):
        return self.fleet.within(self.has_arrived, share_of_patience)

    def repair(self):
        """Restarts daemons by hand, so that one fault does not spoil the later cells."""
        if not all(cell.is_right for cell in self.row.cells.values()) and not self.has_arrived():
            self.fleet.each(lambda m: probes.number(m) == self.wanted or
                            m.attempt("systemctl reset-failed; systemctl restart --no-block $unit $daemon"))
            tap.expect(self.arrives(2), "even a restart by hand does not repair the service")

    def set(self, name, cell):
        self.fleet.log("%s: %s; wanted %d, found %s; %s" % (name, cell, self.wanted, self.fleet.numbers(), self.fleet.warnings()))
        if self.row.cells.get(name, Cell()).is_right:
            self.row.cells[name] = cell

    def judge(self, name, is_right, fault=""):
        """Status must warn on each machine whose daemon is down or stale, and on none if all are right."""
        fleet = self.fleet
        if is_right:
            return self.set(name, Cell("", "" if fleet.within(lambda: not any(fleet.warnings()), 1 / 3) else FALSE_ALARM))
        wrong = {m: number for m, number in zip(fleet.machines, fleet.numbers()) if number != self.wanted}
        is_told = fleet.within(lambda: all(m.warnings() or probes.number(m) == self.wanted for m in wrong), 1 / 5)
        states = ", ".join("%s is %s" % (m.name, "stale" if number else "down") for m, number in wrong.items())
        self.set(name, Cell(fault or states or "it came late", "" if is_told else SILENT))

    def reboot(self):
        m, seen = self.last, set()

        def is_current():
            seen.add(probes.number(m))
            return self.wanted in seen
        m.reboot()
        is_up = self.fleet.within(is_current, 2)
        self.fleet.within(lambda: not any(self.fleet.warnings()))  # the member rejoins
        used_local = OTHERS_NUMBER in seen
        self.judge("reboot", is_up and not used_local and self.arrives(), "the daemon runs on its first files" * used_local)


def try_service(trials, service, settings, log_path):
    """Returns the service's row. Call this in a new process."""
    row, began = Row(service.title, list(trials.cells)), time.monotonic()
    with open(log_path, "w") as file, contextlib.redirect_stdout(file):  # the transcript too
        def log(text):
            print("%s +%.0f s: %s" % (time.strftime("%T"), time.monotonic() - began, text), file=file, flush=True)
        try:
            with contextlib.ExitStack() as stack:
                machines = max(settings.machines, trials.least_machines)
                fleet = ServiceFleet(stack, service, dataclasses.replace(settings, machines=machines), log)
                fleet.set_up()
                trials(fleet, row).run()
        except tap.Failure as failure:
            row.error = " ".join(str(failure).split())
        except tap.Skip as reason:
            row.skip = row.error = str(reason)
    row.seconds = time.monotonic() - began
    return row
