"""What is tried with each service. Each trial fills one or more cells of the service's row."""

import contextlib
import dataclasses
import time

from harness import tap

from fleet import FIRST_NUMBER, OTHERS_NUMBER, Fleet
from service_machine import ServiceMachine

CELLS = {
    "name": "the command shares the service under the name that a user would type",
    "join": "the later machines' daemons then have the first machine's setting",
    "private": "no file has become readable by another account",
    "edit": "an edit on the first or the last machine reaches all daemons",
    "idle": "one edit causes at most two reloads, and then there are none",
    "undo": "`keelfs undo` reaches all daemons",
    "vim": "viewing a file in vim reloads nothing",
    "burst": "after eight edits, one a second, all daemons have the last",
    "reboot": "after a reboot, the daemon answers only with the shared setting",
    "typo": "a typo stops at most one machine",
    "tells": "`keelfs status` warns of that typo on at least one machine",
    "heals": "its correction reaches all daemons without another command",
}
SILENT, FALSE_ALARM = "status is silent", "status warns without a reason"
QUIET_SECONDS = 4  # in which nothing may happen
TYPO_SECONDS = 10  # in which a typo would spread: longer than the trial of a change
UNDO = """path=/cluster$file
keelfs undo "$path" "$(keelfs changes "$path" | awk '$1 ~ /^[0-9]+$/ { print $1; exit }')" --yes"""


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
    cells: dict = dataclasses.field(default_factory=dict)
    edit_seconds: list = dataclasses.field(default_factory=list)  # until an edit had reached all daemons
    error: str = ""  # why the trials ended early
    skip: str = ""
    seconds: float = 0

    @property
    def is_right(self):
        return not self.error and all(name in self.cells and self.cells[name].is_right for name in CELLS)


class Trials:
    def __init__(self, fleet, row):
        self.fleet, self.row = fleet, row
        self.first, self.last = fleet.machines[0], fleet.machines[-1]
        self.wanted, self.highest = FIRST_NUMBER, OTHERS_NUMBER

    def run(self):
        for trial in self.share, self.edit_and_undo, self.edit_elsewhere, self.view, self.burst, self.reboot:
            trial()
            self.repair()
        self.typo()

    # --- steps of the trials ---

    def edit(self, m, before=""):
        self.wanted = self.highest = self.highest + 1
        m.must("%sedit %d" % (before, self.wanted))

    def has_arrived(self):
        return set(self.fleet.numbers()) == {self.wanted}

    def arrives(self, share_of_patience=1):
        return self.fleet.within(self.has_arrived, share_of_patience)

    def timed_edit(self, m):
        began = time.monotonic()
        self.edit(m)
        has_arrived = self.arrives()
        if has_arrived:
            self.row.edit_seconds.append(time.monotonic() - began)
        return has_arrived

    def calm(self):
        """Waits until systemd has left all daemons alone for a second, and returns their activity."""
        def is_calm():
            before = self.fleet.activity()
            time.sleep(1)
            return all(before) and before == self.fleet.activity() and before
        return self.fleet.within(is_calm)

    def stays_calm(self, activity):
        time.sleep(QUIET_SECONDS)
        return activity == self.fleet.activity()

    def repair(self):
        """Restarts daemons by hand, so that one fault does not spoil the later cells."""
        if not all(cell.is_right for cell in self.row.cells.values()) and not self.has_arrived():
            self.fleet.each(lambda m: m.number() == self.wanted or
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
        is_told = fleet.within(lambda: all(m.warnings() or m.number() == self.wanted for m in wrong), 1 / 5)
        states = ", ".join("%s is %s" % (m.name, "stale" if number else "down") for m, number in wrong.items())
        self.set(name, Cell(fault or states or "it came late", "" if is_told else SILENT))

    # --- the trials ---

    def share(self):
        fleet = self.fleet
        before = fleet.each(ServiceMachine.readers)
        for m in fleet.machines:
            status, output = m.attempt(fleet.settings.share)
            fleet.log("%s shares, with status %d:\n%s" % (m.name, status, output))
            if status != 0 or "keelfs" not in m.must('findmnt -no FSTYPE --target "$file"'):
                self.set("name", Cell("the command fails on %s, or shares nothing" % m.name))
                raise tap.Failure("the service is not shared: " + output[-300:])
        self.judge("join", self.arrives())
        leaks = ["%s: %s by %s" % (m.name, path, ", ".join(sorted(names - old[path])[:3]))
                 for m, old in zip(fleet.machines, before) for path, names in m.readers().items() if names - old.get(path, names)]
        self.set("private", Cell("; ".join(leaks[:2]), SILENT if leaks and not any(fleet.warnings()) else ""))

    def edit_and_undo(self):
        fleet, original = self.fleet, self.wanted
        activity, reloads = self.calm(), fleet.each(ServiceMachine.reloads)
        has_arrived = self.timed_edit(self.first)
        self.set("name", Cell("" if has_arrived or activity != fleet.activity() else "an edit does not touch the daemon"))
        self.judge("edit", has_arrived)

        is_calm = self.stays_calm(self.calm())
        count = max(m.reloads() - before for m, before in zip(fleet.machines, reloads))
        self.set("idle", Cell("" if is_calm and count <= 2 else "one edit causes %d reloads or restarts" % count))
        self.repair()

        fleet.log("undo: " + self.last.must(UNDO))
        self.wanted = original
        self.judge("undo", self.arrives())

    def edit_elsewhere(self):
        self.judge("edit", self.timed_edit(self.last))

    def view(self):
        activity = self.calm()
        self.last.must('vim --not-a-term -c "sleep 1" -c q "$file" >/dev/null')
        is_calm = self.stays_calm(activity)
        self.arrives()
        self.judge("vim", is_calm, "the daemon is reloaded or restarted")

    def burst(self):
        for _ in range(8):
            began = time.monotonic()
            self.edit(self.first)
            time.sleep(max(0, began + 1 - time.monotonic()))
        self.judge("burst", self.arrives(1.5))

    def reboot(self):
        m, seen = self.last, set()

        def is_current():
            seen.add(m.number())
            return self.wanted in seen
        m.shut_down()
        m.boot()
        is_up = self.fleet.within(is_current, 2)
        self.fleet.within(lambda: not any(self.fleet.warnings()))  # the member rejoins
        used_local = OTHERS_NUMBER in seen
        self.judge("reboot", is_up and not used_local and self.arrives(), "the daemon runs on its local files" * used_local)

    def typo(self):
        fleet = self.fleet
        fleet.each(lambda m: m.must("systemctl reset-failed"))  # earlier starts must not count toward systemd's limit
        self.calm()
        self.first.must("spoil")
        if not fleet.service.hides_typo:
            fleet.within(lambda: any(fleet.warnings()))
        time.sleep(TYPO_SECONDS)
        survives = fleet.within(lambda: fleet.numbers().count(None) <= 1, 1 / 5)
        self.set("typo", Cell("" if survives else "%d daemons are down" % fleet.numbers().count(None)))
        if fleet.within(lambda: any(fleet.warnings()), 0 if fleet.service.hides_typo else 1 / 5):
            self.set("tells", Cell())
        else:
            is_swallowed = fleet.service.hides_typo and all(fleet.numbers())
            self.set("tells", Cell("no machine warns", is_excused=is_swallowed))
        self.edit(self.last, "mend; ")
        self.judge("heals", self.arrives(1.5))


def try_service(service, settings, log_path):
    """Returns the service's row. Call this in a new process."""
    row, began = Row(service.title), time.monotonic()
    with open(log_path, "w") as file:
        def log(text):
            print("%s +%.0f s: %s" % (time.strftime("%T"), time.monotonic() - began, text), file=file, flush=True)
        try:
            with contextlib.ExitStack() as stack:
                fleet = Fleet(stack, service, settings, log)
                fleet.form_cluster()
                Trials(fleet, row).run()
        except tap.Failure as failure:
            row.error = " ".join(str(failure).split())
        except tap.Skip as reason:
            row.skip = row.error = str(reason)
    row.seconds = time.monotonic() - began
    return row
