"""Reads the files in entries/, each of which describes a service."""

import dataclasses
import pathlib
import shlex
import subprocess

FOLDER = pathlib.Path(__file__).resolve().parent
NAMES = sorted(path.stem for path in FOLDER.glob("entries/*.sh"))
DERIVED = ': "${unit:=$name}" "${daemon:=$unit}" "${directory:=/etc/$name}"\n'
VARIABLES = ("packages", "name", "restart", "check", "ignore", "swallows_typo", "reload_ignores_typo")
# Shell text, which gets the entry's variables.
SHARE = 'keelfs share $name --yes ${restart:+--restart} ${check:+--check "$check"} ${ignore:+--ignore "$ignore"}'


@dataclasses.dataclass
class Entry:
    title: str
    script: str  # defines the variables and functions
    packages: str
    name: str
    restart: str
    check: str
    ignore: str
    swallows_typo: str
    reload_ignores_typo: str

    @property
    def hides_typo(self):
        """Whether keelfs has no way to notice the typo."""
        return bool(self.swallows_typo and not self.check)

    def command(self):
        """Returns what SHARE runs, as a user would type it."""
        words = evaluate(self.script, "keelfs() { printf '%s\\0' keelfs \"$@\"; }; " + SHARE)
        return shlex.join(word for word in words if word != "--yes")


def evaluate(script, command):
    return subprocess.check_output(["bash", "-ec", script + command], text=True).split("\0")[:-1]


def read(title):
    script = (FOLDER / "defaults.sh").read_text() + (FOLDER / "entries" / (title + ".sh")).read_text() + DERIVED
    values = evaluate(script, "printf '%s\\0' " + " ".join('"$%s"' % name for name in VARIABLES))
    return Entry(title, script, **dict(zip(VARIABLES, values)))
