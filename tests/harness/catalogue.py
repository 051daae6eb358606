"""Reads the files in tests/catalogue/entries, each of which describes a service."""

import dataclasses
import pathlib
import shlex
import subprocess

from harness import ROOT

FOLDER = pathlib.Path(ROOT, "tests/catalogue")
NAMES = sorted(path.stem for path in FOLDER.glob("entries/*.sh"))
DERIVED = ': "${unit:=$name}" "${daemon:=$unit}" "${directory:=/etc/$name}"\n'
VARIABLES = ("packages", "name", "check", "swallows_typo", "reload_ignores_typo", "is_only_shared")
# Shell text, which gets the entry's variables.
SHARE = "keelfs share $name --yes"


def read_table():
    """Returns the rows of the table of services by their names."""
    blocks = pathlib.Path(ROOT, "cmd/share/known_services.conf").read_text().split("\n\n")
    rows = [dict(word.split("=", 1) for word in shlex.split(block, comments=True)) for block in blocks]
    return {row["NAME"]: row for row in rows if "UNITS" in row}


KNOWN = read_table()


@dataclasses.dataclass
class Entry:
    title: str
    script: str  # defines the variables and functions
    packages: str
    name: str
    check: str
    swallows_typo: str
    reload_ignores_typo: str
    is_only_shared: str

    @property
    def row(self):
        return KNOWN.get(self.title, {})

    @property
    def hides_typo(self):
        """Whether a share has no way to notice the typo."""
        return bool(self.swallows_typo and not self.reload_ignores_typo and "CHECK" not in self.row)


def evaluate(script, command):
    return subprocess.check_output(["bash", "-ec", script + command], text=True).split("\0")[:-1]


def read(title):
    script = (FOLDER / "defaults.sh").read_text() + (FOLDER / "entries" / (title + ".sh")).read_text() + DERIVED
    values = evaluate(script, "printf '%s\\0' " + " ".join('"$%s"' % name for name in VARIABLES))
    return Entry(title, script, **dict(zip(VARIABLES, values)))
