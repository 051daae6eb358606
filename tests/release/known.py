"""Reads known-failures.ini, and finds the entry that explains a failure."""

import configparser
import dataclasses
import fnmatch
import pathlib
import re

import report

PATH = "tests/release/known-failures.ini"


@dataclasses.dataclass(frozen=True)
class Entry:
    """The head of the list describes the fields."""
    name: str
    test: str
    text: str
    cause: str
    manual: str
    checker: str = ""

    def explains(self, title, output):
        is_its_test = any(fnmatch.fnmatchcase(title, pattern) for pattern in lines(self.test))
        return is_its_test and not self.checker and any(text in output for text in lines(self.text))

    def concerns(self, program):
        return any(fnmatch.fnmatchcase(program, pattern.partition(": ")[0]) for pattern in lines(self.test))


def lines(value):
    return [line for line in value.splitlines() if line]


def require_quote(name, path, quote):
    if not (quote and pathlib.Path(path).is_file() and quote in pathlib.Path(path).read_text(encoding="utf-8")):
        raise ValueError("[%s]: %s does not contain %r" % (name, path, quote))


def read():
    """Returns the entries. Raises ValueError if one is incomplete, or quotes a text that is gone."""
    parser = configparser.ConfigParser(interpolation=None)
    try:
        parser.read(PATH, encoding="utf-8")
    except configparser.Error as error:
        raise ValueError(error) from error
    entries = []
    for name in parser.sections():
        fields = parser[name]
        if set(fields) - {"checker"} != {"test", "text", "cause", "manual"} or not all(fields.values()):
            raise ValueError("[%s]: the fields are test, text, cause, manual, and for an allowance checker" % name)
        entry = Entry(name, **fields)
        if entry.manual != "none":
            page, _, quote = entry.manual.partition(": ")
            require_quote(name, page, quote)
        if entry.checker:
            require_quote(name, entry.checker, entry.text)
        entries.append(entry)
    return entries


def output_of(run, failure):
    """Returns a failed test's own diagnostics, or all output if the program failed as a whole."""
    own = run["stdout"]
    if failure.test is not None:
        own = "".join(re.findall(r"^not ok[ \d-]*%s\r?\n((?:#.*\n)*)" % re.escape(failure.test), own, re.M))
    return "\n".join([*failure.why, own, run["stderr"]])


def explain(entries, run):
    """Yields each failure of a run with its entry, or with None. Nothing explains a crash."""
    for failure in report.read_entry(run).failed:
        title, output = failure.title.partition("/")[2], output_of(run, failure)
        found = [entry for entry in entries if entry.explains(title, output) and not report.has_crashed(run)]
        yield failure, found[0] if found else None
