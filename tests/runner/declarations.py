#!/usr/bin/env python3
"""Finds the `# test:` lines with which the Python programs below tests/ declare themselves, and prints them for
tests/meson.build. README.md describes such a line."""

import dataclasses
import pathlib
import re
import shlex
import sys

TESTS = pathlib.Path(__file__).resolve().parents[1]
LINE = re.compile(r"^# test: (.*(?:\n#   .*)*)", re.M)  # an indented comment continues it
TIERS = {"quick", "ci", "soak", "systemd", "threads", "manual"}
KINDS = {"real", "slow", "tree"}
PARTS = {"upgrade", "archives", "catalogue", "kubernetes", "timing", "every-debian", "none"}
TRAITS = {"disk", "online", "alone", "greedy", "uninstrumented", "sanitize", "load"}


@dataclasses.dataclass
class Declaration:
    path: pathlib.Path
    name: str
    traits: list
    tier: str
    seconds: str = "30"
    kind: str = "real"
    release: str = ""
    needs: str = ""
    args: str = ""

    def __post_init__(self):
        for what, given, known in (("tier", {self.tier}, TIERS), ("kind", {self.kind}, KINDS),
                                   ("release", {self.release} - {""}, PARTS), ("trait", set(self.traits), TRAITS)):
            if given - known:
                raise ValueError("%s %s is not one of %s" % (what, min(given - known), ", ".join(sorted(known))))
        if not self.seconds.isdigit():
            raise ValueError("seconds=%s is no whole number" % self.seconds)

    def suites(self):
        """The runner and ./dev release select programs by their suites in meson."""
        kind = [] if self.tier == "systemd" else [self.kind]
        return [*kind, self.tier, *self.traits, *(["release-" + self.release] if self.release else [])]

    def row(self):
        """Tabs separate the fields, and "|" the arguments, because meson cannot split quoted words."""
        arguments = [word.replace("{here}", str(self.path.parent)) for word in shlex.split(self.args)]
        return "\t".join([self.name, self.seconds, " ".join(self.suites()), self.needs, "|".join([str(self.path), *arguments])])


def declared_in(path):
    for line in LINE.findall(path.read_text(encoding="utf-8")):
        try:
            if not line.startswith('"'):
                raise ValueError("begin with the program's name in double quotes")
            name, *words = shlex.split(line.replace("\n#", ""))
            yield Declaration(path, name, [word for word in words if "=" not in word],
                              **dict(word.split("=", 1) for word in words if "=" in word))
        except (TypeError, ValueError) as error:
            sys.exit("%s: '# test: %s': %s" % (path, line, str(error).removeprefix("Declaration.__init__() ")))


def everything():
    return [declaration for path in sorted(TESTS.rglob("*.py")) for declaration in declared_in(path)]


if __name__ == "__main__":
    print("\n".join(declaration.row() for declaration in everything() if declaration.tier != "manual"))
