"""A machine that runs a service of the catalogue, and what can be observed on it."""

import json
import os
import re
import shlex

from harness import machines, tap

import machine_disk

PROBE_SECONDS = 5
COMMAND_SECONDS = 90


class ServiceMachine(machines.Machine):
    usual_warnings = frozenset()  # those from before the trials

    def attempt(self, script, seconds=COMMAND_SECONDS):
        """Runs shell text with the entry's variables and functions. Returns the exit status and the output."""
        text = self.run("PATH=/usr/local/bin:$PATH timeout -k 1 %d bash -c %s; printf '\\n%%d' $?" %
                        (seconds * tap.SLOW, shlex.quote(". /entry\n" + script)))
        output, _, status = text.rpartition("\n")
        return int(status), output.strip()

    def must(self, script):
        status, output = self.attempt(script)
        tap.expect(status == 0, "%s: '%s' ended with %d: %s" % (self.name, script, status, output[-500:]))
        return output

    def number(self):
        """Returns the number that the running daemon has, or None if it does not answer."""
        found = re.search(r"\b1\d\d\b", self.attempt("probe 2>/dev/null", PROBE_SECONDS)[1])
        return int(found[0]) if found else None

    def activity(self):
        """The result changes whenever systemd reloads, starts or stops the daemon. It is None while a job is pending."""
        facts = self.must("systemctl show -p StateChangeTimestampMonotonic,InvocationID,Job $daemon")
        return facts if "Job=" in facts.splitlines() else None

    def reloads(self):
        """Counts the daemon's reloads and starts."""
        log = self.must("journalctl --sync; journalctl -q -o cat _PID=1 UNIT=$daemon.service")
        return len(re.findall(r"^(?:Started|Reloading) ", log, re.M))

    def warnings(self):
        """Returns the text for each code of a problem in `keelfs status` that is more than a note."""
        status, output = self.attempt("keelfs status -w json 2>/dev/null")
        if not output.startswith("{"):
            return {"no_status": "keelfs status ended with %d" % status}
        return {p["code"]: p["text"] for p in json.loads(output)["problems"]
                if p["severity"] != "note" and p["code"] not in self.usual_warnings}

    def readers(self, directory="$directory"):
        """Returns, for each file in the directory, the accounts other than root that can read it."""
        root = "/proc/%s/root" % self.first
        groups = machine_disk.accounts(root, "group")
        users = {name: (uid, {gid} | {row[2] for row in groups if name in row[3].split(",")})
                 for name, _, uid, gid, *_ in machine_disk.accounts(root, "passwd") if uid != "0"}
        folders, files = {}, {}
        listing = self.must('find -H "' + directory + r'" -ignore_readdir_race -type d,f -printf "%y %m %U %G /%P\n"')
        for line in listing.splitlines():
            kind, mode, owner, group, path = line.split(" ", 4)
            found, needed = (folders, os.X_OK) if kind == "d" else (files, os.R_OK)
            found[path] = set()
            for name in users if path == "/" else folders[os.path.dirname(path)]:
                uid, gids = users[name]
                if int(mode, 8) >> (6 if uid == owner else 3 if group in gids else 0) & needed:
                    found[path].add(name)
        return files
