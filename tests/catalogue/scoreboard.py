"""Tries several services, and puts their rows into a table."""

import multiprocessing
import os
import signal
import sys

from harness import cells

from deploy_trials import Deploying
from election_trials import Electing
from later_trials import LaterDays
from share_trials import Sharing

TRIALS = {"share": Sharing, "later": LaterDays, "deploy": Deploying, "elect": Electing}
LEGEND = """`!`: status was silent on a machine whose daemon was down or stale, or about a leak. `?`: it warned without a reason.
`(no)`: the daemon swallows the typo, and has no check. `-`: not reached.
`edit s`: the seconds until an edit had reached all daemons, at most. `s`: the seconds of the whole row."""


def log_path(folder, kind, service):
    return os.path.join(folder, "%s-%s.log" % (kind, service.title))


def work(kind, service, settings, folder):
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the pool passes it on as SIGTERM
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # which takes the machines down
    return cells.try_service(TRIALS[kind], service, settings, log_path(folder, kind, service))


def try_all(kind, services, settings, folder, jobs):
    """Returns the rows, and leaves a log for each service in the folder."""
    with multiprocessing.get_context("fork").Pool(min(jobs, len(services)), maxtasksperchild=1) as pool:
        return pool.starmap(work, [(kind, service, settings, folder) for service in services], chunksize=1)


def mark(cell):
    if cell is None:
        return "-"
    verdict = "(no)" if cell.is_excused else "NO" if cell.fault else "ok"
    return verdict + {"": "", cells.SILENT: "!", cells.FALSE_ALARM: "?"}[cell.status_fault]


def faults(row):
    found = ["%s: %s" % (name, ", and ".join(filter(None, (cell.fault, cell.status_fault))))
             for name, cell in row.cells.items() if not cell.is_right]
    return "; ".join(found + ["ended early: " + row.error] * bool(row.error))


def table(rows):
    """Returns Markdown."""
    head = ["service", *rows[0].columns, "edit s", "s"]
    body = [[row.title, *(mark(row.cells.get(name)) for name in row.columns),
             "%.1f" % max(row.edit_seconds) if row.edit_seconds else "-", "%.0f" % row.seconds] for row in rows]
    lines = ["| %s |" % " | ".join(words) for words in (head, ["---"] * len(head), *body)]
    return "\n".join([*lines, "", *("- **%s**: %s" % (row.title, faults(row)) for row in rows if not row.is_right)])
