"""What is tried with a deployed service. The commands and the expected results are those of docs/guides/DEPLOY.md,
without --health."""

import shlex

from harness import probes
from harness.cells import SILENT, Cell, Trials, new_readers

CELLS = {
    "units": "`agent add` finds the service's units under the name that a user would type",
    "draft": "no account can read more in the draft than in its machine's own directory",
    "first": "the first release reaches all daemons",
    "edit": "so does an edit of the draft",
    "private": "no file has become readable by another account",
    "new": "a new private file is named if it gets another owner",
    "typo": "a release with a typo is refused, and all daemons run the previous one",
    "heals": "its correction reaches all daemons",
    "watch": "after the deployment, `keelfs status` on another machine warns while a daemon is stopped",
    "reboot": "after a reboot, the daemon answers only with the deployed setting",
}
DRAFT = "/cluster/$name"
ADD = """set -f; [[ -n $restart$reload_ignores_typo ]] && verb=restart || verb=reload-or-restart
keelfs agent add $name --directory $directory --install files ${check:+--check "$check"} \
    --reload "systemctl $verb $daemon" ${keep:+$(printf -- '--keep %s ' $keep)}"""
# The machines have no setfattr.
MAKE_DRAFT = """mkdir /cluster/$name &&
python3 -c 'import os, sys; os.setxattr(sys.argv[1], "user.keelfs.owners", b"names")' /cluster/$name &&
cp -a $directory/. /cluster/$name"""
# These new files are comments to a daemon that reads them.
SECRETS = "for user in root nobody; do echo '# secret' | install -m 600 -o $user /dev/stdin $directory/secret-of-$user; done; "


class Deploying(Trials):
    cells = CELLS

    def run(self):
        before = self.fleet.each(probes.readers)
        self.add_agents()
        self.first.must(MAKE_DRAFT)
        self.set("draft", Cell("; ".join(new_readers(self.fleet, before, DRAFT)[:2])))
        self.deploy_well("first")
        self.add_secrets()
        self.set("private", Cell("; ".join(new_readers(self.fleet, before)[:2])))
        for trial in self.typo, self.watch, self.reboot:
            self.repair()
            trial()

    def in_draft(self, script):
        """The entry's functions name the real directory, so they see the draft there."""
        self.first.must("unshare -m bash -ec " + shlex.quote(". /entry; mount --bind %s $directory; %s" % (DRAFT, script)))

    def edit_draft(self, before):
        self.wanted = self.highest = self.highest + 1
        self.in_draft("%sedit %d" % (before, self.wanted))

    def deploy(self, flags=""):
        status, output = self.first.attempt("keelfs deploy $name %s --wait 2s %s" % (DRAFT, flags))
        self.fleet.log("deploy ends with status %d:\n%s" % (status, output))
        return status, output

    def deploy_well(self, name, flags=""):
        status, output = self.deploy(flags)
        self.judge(name, status == 0 and self.arrives(), "the release is refused" * (status != 0))
        return output

    def add_agents(self):
        for m in self.fleet.machines:
            output = m.must(ADD)
            self.fleet.log("%s adds its agent:\n%s" % (m.name, output))
            units = m.must("sed -n 's/^units://p' /etc/keelfs/agent/$name.yaml").strip(' "').split()
            is_found = set(units) & set(m.must("echo $unit.service $daemon.service").split())
            self.set("units", Cell("" if is_found else "%s checks %s" % (m.name, units or "nothing")))

    def add_secrets(self):
        self.edit_draft(SECRETS)
        lines = self.deploy_well("edit", "--open-private").partition("running on")[0].splitlines()
        for m in self.fleet.machines:
            named = "".join(line for line in lines if m.name in line.partition(":")[0].split() and "--owner source" in line)
            for user in "root", "nobody":
                name = "secret-of-" + user
                is_right = m.attempt("stat -c %U $directory/" + name)[1] == user or name + " as " in named
                self.set("new", Cell("" if is_right else "%s silently gets another owner on %s" % (name, m.name)))

    def typo(self):
        service = self.fleet.service
        self.fleet.each(lambda m: m.must("systemctl reset-failed"))  # earlier starts must not count toward systemd's limit
        self.in_draft("spoil")
        if self.deploy()[0] != 0:
            self.judge("typo", self.arrives(2))
        else:
            is_unnoticed = service.swallows_typo and not (service.check or service.reload_ignores_typo)
            is_swallowed = is_unnoticed and all(self.fleet.numbers())
            self.set("typo", Cell("the release is deployed", is_excused=is_swallowed))
        self.edit_draft("mend; ")
        self.deploy_well("heals")

    def watch(self):
        sockets = self.last.must("systemctl show -P TriggeredBy $daemon")  # they would start it again
        self.last.must("systemctl stop %s $daemon" % sockets)
        is_told = self.fleet.within(lambda: " on " + self.last.name in self.first.warnings().get("deploy_unhealthy", ""), 1.5)
        self.set("watch", Cell("", "" if is_told else SILENT))
        self.last.must("systemctl reset-failed; systemctl start $daemon")
        is_back = self.arrives()
        self.fleet.within(lambda: not any(self.fleet.warnings()))
        self.judge("watch", is_back)
