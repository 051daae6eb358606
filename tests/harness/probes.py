"""What can be observed of a service of the catalogue on a machine."""

import os
import re

from harness import machine_disk

PROBE_SECONDS = 5


def number(m):
    """Returns the number that the running daemon has, or None if it does not answer."""
    found = re.search(r"\b1\d\d\b", m.attempt("probe 2>/dev/null", PROBE_SECONDS)[1])
    return int(found[0]) if found else None


def activity(m):
    """The result changes whenever systemd reloads, starts or stops the daemon. It is None while a job is pending."""
    facts = m.must("systemctl show -p StateChangeTimestampMonotonic,InvocationID,Job $daemon")
    return facts if "Job=" in facts.splitlines() else None


def reloads(m):
    """Counts the daemon's reloads and starts."""
    log = m.must("journalctl --sync; journalctl -q -o cat _PID=1 UNIT=$daemon.service")
    return len(re.findall(r"^(?:Started|Reloading) ", log, re.M))


def readers(m, directory="$directory"):
    """Returns, for each file in the directory, the accounts other than root that can read it."""
    root = m.path("/")
    groups = machine_disk.accounts(root, "group")
    users = {name: (uid, {gid} | {row[2] for row in groups if name in row[3].split(",")})
             for name, _, uid, gid, *_ in machine_disk.accounts(root, "passwd") if uid != "0"}
    folders, files = {}, {}
    listing = m.must('find -H "' + directory + r'" -ignore_readdir_race -type d,f -printf "%y %m %U %G /%P\n"')
    for line in listing.splitlines():
        kind, mode, owner, group, path = line.split(" ", 4)
        found, needed = (folders, os.X_OK) if kind == "d" else (files, os.R_OK)
        found[path] = set()
        for name in users if path == "/" else folders[os.path.dirname(path)]:
            uid, gids = users[name]
            if int(mode, 8) >> (6 if uid == owner else 3 if group in gids else 0) & needed:
                found[path].add(name)
    return files
