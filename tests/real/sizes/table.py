"""The table of thresholds in README.md, and the values that the sources have."""

import collections
import os
import re

from harness import tap

HERE = os.path.dirname(os.path.abspath(__file__))
SOURCES = os.path.join(HERE, "..", "..", "..")
UNITS = {"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30}

Row = collections.namedtuple("Row", "file name value tests")


def rows():
    with open(os.path.join(HERE, "README.md")) as f:
        found = re.findall(r"^\| `(\S+)` \| `(\w+)` \| (\d[\d,]*) ?(\w*) \| (.*) \|$", f.read(), re.M)
    return [Row(file, name, int(number.replace(",", "")) * UNITS[unit], tests)
            for file, name, number, unit, tests in found]


def thresholds(workload, main=False):
    """Those that the workload crosses; the main ones are in bold."""
    mark = r"\*\*%s\*\*" if main else r"\b%s\b"
    return sorted({row.value for row in rows() if re.search(mark % workload, re.sub("`.*?`", "", row.tests))})


def around(values):
    return sorted({n for value in values for n in (value - 1, value, value + 1, 2 * value)})


def value_in_source(file, name):
    """Of a macro or of a field's initializer; None if the file has neither."""
    try:
        with open(os.path.join(SOURCES, file)) as f:
            found = re.search(r"^#define %s +(.*)|\.%s = ([^,a-z]*(?:\(size_t\))?\d[^,]*)," % (name, name), f.read(), re.M)
    except FileNotFoundError:
        return None
    if not found:
        return None
    text = re.sub(r"/\*.*|\((size_t|off_t|u?int\d+_t)\)|U?INT64_C|(?<=\d)[uUL]+\b", "", found[1] or found[2])
    text = re.sub(r"\b[A-Z_]+\b", lambda word: str(
        {"KIB": 1 << 10, "MIB": 1 << 20}.get(word[0]) or next(r.value for r in rows() if r.name == word[0])), text)
    tap.expect(re.fullmatch(r"[\d\s()*+<-]+", text), "%s is not arithmetic: %s" % (name, text))
    return eval(text)
