"""What is tried with a shared service."""

import shlex
import time

from harness import probes, tap
from harness.cells import SILENT, Cell, Trials, new_readers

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
    "typo": "a typo stays on its machine, and stops no other",
    "tells": "`keelfs status` warns of that typo on at least one machine",
    "row": "its check in the table of services passes, and rejects that typo; its own files are not in the cluster",
    "heals": "its correction there reaches all daemons without another command",
}
QUIET_SECONDS = 4  # in which nothing may happen
TYPO_SECONDS = 10  # in which a typo would spread: longer than the trial of a change
IS_SHARED = 'cmp "$file" "/cluster$file" && [[ $(findmnt -no FSTYPE --target "$file") != *keelfs* ]]'
FINGERPRINT = 'cksum <"$file"'
UNDO = """path=/cluster$file
keelfs undo "$path" "$(keelfs changes "$path" | awk '$1 ~ /^[0-9]+$/ { print $1; exit }')" --yes"""


class Sharing(Trials):
    cells = CELLS

    def run(self):
        for trial in self.share, self.edit_and_undo, self.edit_elsewhere, self.view, self.burst, self.reboot:
            trial()
            self.repair()
        self.typo()

    # --- steps of the trials ---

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

    def harm_of_typo(self, before):
        """Describes what the first machine's typo has done to the others. One that nothing notices is shared."""
        others = self.fleet.machines[1:]
        if not self.fleet.within(lambda: all(probes.number(m) for m in others), 1 / 5):
            return "another machine's daemon is down"
        has_spread = any(m.must(FINGERPRINT) != before for m in others)
        return "another machine has the typo" * (has_spread and not self.fleet.service.hides_typo)

    def fault_of_row(self):
        row = self.fleet.service.row
        log = self.first.must("journalctl -q -o cat -u 'keelfs-share@*'")
        leaks = [self.first.must("find /cluster/etc -name %s" % shlex.quote(own)) for own in row.get("IGNORE", "").split()]
        has_rejected = "the check of" in log
        if "CHECK" in row and "COMPILE" in row and "cannot build the files" in log:
            has_rejected = self.first.attempt(row["CHECK"])[0] != 0  # the failed build has ended the trial before its check
        if "CHECK" in row and ("never passed" in log or not has_rejected):
            return "the check has not rejected the typo, or has never passed"
        return "the cluster has " + " ".join(leaks) if any(leaks) else ""

    # --- the trials ---

    def share(self):
        fleet = self.fleet
        before = fleet.each(probes.readers)
        for m in fleet.machines:
            status, output = m.attempt(fleet.settings.share)
            fleet.log("%s shares, with status %d:\n%s" % (m.name, status, output))
            if status != 0 or m.attempt(IS_SHARED)[0] != 0:
                self.set("name", Cell("the command fails on %s, or shares nothing" % m.name))
                raise tap.Failure("the service is not shared: " + output[-300:])
        self.judge("join", self.arrives())
        leaks = new_readers(fleet, before)
        self.set("private", Cell("; ".join(leaks[:2]), SILENT if leaks and not any(fleet.warnings()) else ""))

    def edit_and_undo(self):
        fleet, original = self.fleet, self.wanted
        activity, reloads = self.calm(), fleet.each(probes.reloads)
        has_arrived = self.timed_edit(self.first)
        self.set("name", Cell("" if has_arrived or activity != fleet.activity() else "an edit does not touch the daemon"))
        self.judge("edit", has_arrived)

        is_calm = self.stays_calm(self.calm())
        count = max(probes.reloads(m) - before for m, before in zip(fleet.machines, reloads))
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

    def typo(self):
        fleet = self.fleet
        fleet.each(lambda m: m.must("systemctl reset-failed"))  # earlier starts must not count toward systemd's limit
        self.calm()
        before = self.last.must(FINGERPRINT)
        self.first.must("spoil")
        if not fleet.service.hides_typo:
            fleet.within(lambda: any(fleet.warnings()))
        time.sleep(TYPO_SECONDS)
        self.set("typo", Cell(self.harm_of_typo(before)))
        if fleet.within(lambda: any(fleet.warnings()), 0 if fleet.service.hides_typo else 1 / 5):
            self.set("tells", Cell())
        else:
            is_swallowed = fleet.service.hides_typo and all(fleet.numbers())
            self.set("tells", Cell("no machine warns", is_excused=is_swallowed))
        self.set("row", Cell(self.fault_of_row()))
        self.edit(self.first, "mend; ")
        self.judge("heals", self.arrives(1.5))
