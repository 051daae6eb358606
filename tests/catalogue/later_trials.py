"""What happens to a shared service in the months after its setup."""

from harness import probes, tap
from harness.cells import SILENT, Cell, Trials

CELLS = {
    "upgrade": "all machines install the service's packages at once, and keep their files and their setting",
    "stopped": "the daemon restarts with the last setting while keelfs is stopped",
    "typo-reload": "after another machine's typo, a reload leaves the daemon with the last good setting",
    "typo-restart": "so does a restart",
    "typo-crash": "and a crash, with systemd's automatic restart or else a start",
    "typo-reboot": "and a reboot",
    "reload-alone": "the daemon survives a reload after the other machines have lost power",
    "boot-alone": "and starts when only its own machine returns from a power cut",
    "power-cut": "all daemons run when all machines have returned",
    "unshare": "after `keelfs share --stop` and a restart, the daemon has the last setting",
    "purge": "after a purge on one machine, another still has the files, and its daemon survives a restart",
}
RESTART = "systemctl reset-failed; systemctl restart $unit $daemon"
RELOAD = "systemctl reload-or-restart $daemon"
CRASH = """systemctl kill --signal KILL $daemon; sleep 1
[[ $(systemctl show -P Restart $daemon) != no ]] || systemctl restart $unit $daemon"""
# Those that a user names, and those with files in the directory.
PACKAGES = """{ printf '%s\\n' $packages; dpkg -S "$directory" 2>/dev/null | cut -d/ -f1 | tr -s ',: ' '\\n'; } | sort -u"""
FILES = """find -H "$directory" ! -type d ! -name '*.dpkg-*' ! -name '*.ucf-*'"""
PUBLISH = "keelfs share $name --publish"


def files(m):
    return set(m.must(FILES).splitlines())


class LaterDays(Trials):
    cells = CELLS
    least_machines = 3

    def run(self):
        fleet = self.fleet
        self.second = fleet.machines[1]
        fleet.share()
        self.edit(self.first)
        tap.expect(self.arrives(2), "the first edit does not arrive")
        self.packages = self.first.must(PACKAGES).split()
        for trial in self.upgrade, self.stop_keelfs, self.typo, self.power_cut:
            self.finish_trials()
            trial()
            self.repair()
        self.finish_trials()
        self.unshare_and_purge()

    def finish_trials(self):
        """A power cut takes back the files of a trial in progress."""
        self.fleet.each(lambda m: m.attempt(PUBLISH))

    def survives(self, name, m, command=":", share_of_patience=1):
        """The cell is right if the machine's daemon has the last good setting after the command."""
        self.fleet.log("%s on %s: %s" % (command, m.name, m.attempt(command)))
        has = self.fleet.within(lambda: probes.number(m) == self.wanted, share_of_patience)
        self.set(name, Cell() if has else Cell("%s is %s" % (m.name, "stale" if probes.number(m) else "down"),
                                               "" if m.warnings() else SILENT))

    def upgrade(self):
        fleet, before = self.fleet, self.fleet.each(files)
        fleet.put_debs(*self.packages)
        results = fleet.each(lambda m: m.attempt("dpkg --force-confold -i /debs/*.deb"))
        fleet.log("dpkg: %s" % results)
        faults = ["dpkg fails on " + m.name for m, (status, _) in zip(fleet.machines, results) if status != 0]
        self.finish_trials()
        faults += [m.name + " has lost files" for m, old in zip(fleet.machines, before) if old - files(m)]
        self.judge("upgrade", not faults and self.arrives(2), ", ".join(faults))

    def stop_keelfs(self):
        self.second.must("systemctl stop keelfs")
        self.survives("stopped", self.second, RESTART)
        self.second.must("systemctl start keelfs")
        self.fleet.within(lambda: not any(self.fleet.warnings()))

    def typo(self):
        """A typo that keelfs cannot notice is shared, so these cells are excused then."""
        fleet = self.fleet
        if fleet.service.hides_typo:
            for name in CELLS:
                if name.startswith("typo-"):
                    self.set(name, Cell(is_excused=True))
            return
        fleet.each(lambda m: m.must("systemctl reset-failed"))
        self.first.must("spoil")
        tap.expect(fleet.within(lambda: "share_held_back" in self.second.warnings(), 2), "the typo is not held back")
        self.survives("typo-reload", self.second, RELOAD)
        self.survives("typo-restart", self.second, RESTART)
        self.survives("typo-crash", self.last, CRASH)
        self.last.shut_down()
        self.last.boot()
        self.survives("typo-reboot", self.last, share_of_patience=2)
        self.edit(self.first, "mend; ")
        tap.expect(self.arrives(3), "the correction does not arrive")

    def power_cut(self):
        others = self.fleet.machines[1:]
        for m in others:
            m.close()
        self.fleet.within(lambda: self.first.attempt("ls /cluster/etc")[0] != 0)  # no lease allows a read
        self.first.attempt(RELOAD)
        self.set_alone("reload-alone")
        self.first.close()
        self.first.boot()
        self.set_alone("boot-alone")
        for m in others:
            m.boot()
        has_arrived = self.arrives(4)
        self.fleet.within(lambda: not any(self.fleet.warnings()), 2)  # the members rejoin
        self.judge("power-cut", has_arrived)

    def set_alone(self, name):
        """set() would ask the machines that are off."""
        has = self.fleet.within(lambda: probes.number(self.first) == self.wanted, 2)
        self.row.cells[name] = Cell("" if has else "the daemon is down or stale")

    def unshare_and_purge(self):
        self.survives("unshare", self.second, "keelfs share --stop $name && { %s; }" % RESTART)
        before = files(self.first)
        self.last.must("apt-get -qq -y purge " + " ".join(self.packages))
        self.fleet.within(lambda: before - files(self.first), 1 / 2)
        if lost := before - files(self.first):
            self.set("purge", Cell("%d of %d files are lost" % (len(lost), len(before))))
        self.survives("purge", self.first, RESTART)
