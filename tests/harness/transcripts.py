"""Runs the transcripts of the manual, command by command, in the shells of shells.py.

"n1$ COMMAND" on a page runs on the machine n1, and "all$ COMMAND" on n1, n2 and n3 at once. A comment
"<!-- test: NAME -->" runs the commands under that name in hidden_steps.txt. A file in /etc is created with the contents
that its first `cat` shows.

What a command prints must be what is written below it, but for numbers and IDs; "…" stands for anything. With
GUIDE=write the page gets what was printed."""

import os
import re
import sys

from harness import ROOT
from harness.tap import expect

DOCS = os.path.join(ROOT, "docs")
HIDDEN_STEPS = os.path.join(ROOT, "tests/harness/hidden_steps.txt")
TOKEN = re.compile(r"keelfs1-\S+")
ID = re.compile(r"\b[0-9a-f]{13,16}\b|^\d+(?=  \d{4}-)|(?<= )\d+(?= --yes)")  # of a member or lease, or a change's number


class Step:
    def __init__(self, where, command, line, hidden):
        self.where, self.command, self.line, self.last, self.hidden = where, command, line, line, hidden
        self.printed = []


def hidden_steps(name):
    with open(HIDDEN_STEPS) as f:
        block = re.search(r"^\[%s\]\n((?:.+\n)+)" % re.escape(name), f.read(), re.M)
    expect(block, "hidden_steps.txt has no [%s]" % name)
    return [line.split("$ ", 1) for line in block.group(1).splitlines()]


def is_unfinished(command):
    return command.endswith("\\") or ("<<'EOF'" in command and not command.endswith("\nEOF"))


def steps_of(text):
    found, inside = [], False
    for number, line in enumerate(text.split("\n")):
        shown = re.match(r"    (n\d|all)\$ (.*)", line)
        hidden = re.fullmatch(r"<!-- test: (.*) -->", line)
        if shown:
            inside = True
            found.append(Step(shown.group(1), shown.group(2), number, False))
        elif hidden:
            inside = False
            found += [Step(where, command, number, True) for where, command in hidden_steps(hidden.group(1))]
        elif inside and is_unfinished(found[-1].command):
            found[-1].command += "\n" + line[4:]
            found[-1].line = found[-1].last = number
        elif inside and line.startswith("    "):
            found[-1].printed.append(line[4:])
            found[-1].last = number
        elif line.strip():
            inside = False
    return found


def steps_between(text, first=None, stop=None):
    """Returns the steps from the heading `first` up to, but without, the heading `stop`."""
    headings = {line.lstrip("# "): number for number, line in enumerate(text.split("\n")) if line.startswith("#")}
    lines = range(headings[first] if first else 0, headings[stop] if stop else len(text))
    return [step for step in steps_of(text) if step.line in lines]


def masked(line):
    """Without times, numbers, ids and the widths of columns."""
    line = re.sub(r"\b(n|10\.0\.0\.)(\d)\b", lambda m: m.group(1) + "_abcdefghi"[int(m.group(2))], line)
    line = re.sub(r"\b[-\d]+T[:.\d]+Z|\b[0-9a-f]{7,16}\b|\d+(\.\d+)?(µs|ms|s|M)?\b", "#", line)
    return re.sub(r"[-\s]+", " ", line).strip()


def is_so(written, printed):
    """Returns whether the lines match. "…" matches anything, and members are listed in the order of their IDs."""
    printed = [masked(line) for line in printed if line]
    written = [masked(line) for line in written]
    if "…" not in "".join(written):
        return sorted(sorted(re.split('[,"]', line)) for line in written) == \
            sorted(sorted(re.split('[,"]', line)) for line in printed)
    pattern = "".join("(.*\n)*" if line == "…" else ".*".join(map(re.escape, line.split("…"))) + "\n"
                      for line in written)
    return re.fullmatch(pattern, "".join(line + "\n" for line in printed)) is not None


def learn(ids, written, printed):
    """Maps the IDs on the page to the IDs of this run."""
    now = {masked(line): ID.findall(line) for line in printed}
    for line in written:
        found = [ID.findall(other) for other in printed if "…" in line and is_so([line], [other])]
        ids.update(zip(ID.findall(line), found[0] if found else now.get(masked(line), ())))


def changed(ids, line):
    return ID.sub(lambda m: ids.get(m.group(), m.group()), line)


def run_page(machines, page, ids):
    """Runs the page's commands; returns a report for each that printed something else."""
    page, *headings = (page,) if isinstance(page, str) else page
    with open(os.path.join(DOCS, page)) as f:
        text = f.read()
    steps, tokens, wrong = steps_between(text, *headings), [], []
    expect(steps, "%s shows no command" % page)
    for step in steps:
        command = TOKEN.sub(lambda _: tokens.pop(0), changed(ids, step.command))
        chosen = [machines[n] for n in (("n1", "n2", "n3") if step.where == "all" else (step.where,))]
        for machine in chosen:
            machine.put(command, step.printed)
            machine.begin(command)
        printed = [machine.end() for machine in chosen][0]
        if command.startswith("inotifywait") and command.endswith("&"):
            for machine in chosen:
                machine.run("until grep -qs '^inotify wd' /proc/[0-9]*/fdinfo/*; do sleep 0.05; done")
        if os.environ.get("GUIDE"):
            sys.stderr.write("%s$ %s\n%s\n" % (step.where, command, "\n".join(printed)))
        tokens += dict.fromkeys(TOKEN.findall("\n".join(printed)))
        if step.hidden:
            continue
        learn(ids, step.printed, printed)
        if not is_so(step.printed, printed):
            wrong.append("%s: %s$ %s\n  is written to print\n%s\n  and prints\n%s" % (
                page, step.where, command, "\n".join(step.printed), "\n".join(printed)))
            back = {now: written for written, now in ids.items()}
            step.printed = [changed(back, line) for line in printed]
    if os.environ.get("GUIDE") == "write":
        lines = text.split("\n")
        for step in reversed(steps):
            lines[step.line + 1:step.last + 1] = [("    " + line).rstrip() for line in step.printed]
        with open(os.path.join(DOCS, page), "w") as f:
            f.write("\n".join(lines))
    return wrong
