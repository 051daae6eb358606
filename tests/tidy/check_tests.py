#!/usr/bin/env python3
# test: "tidy tests" tier=quick kind=tree
"""Every Python test program is declared once, imports no other program, and fits its tier."""

import collections
import pathlib
import sys

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1] / "runner"))

import declarations  # noqa: E402
import mentions  # noqa: E402
import tidy  # noqa: E402


def main():
    declared = declarations.everything()
    programs = {path for path in mentions.FILES if path.stem.endswith("_test")}
    tap = tidy.Tap()
    tap.rule("each test program has a '# test:' line", sorted(map(str, programs - {each.path for each in declared})))
    tap.rule("no two programs have one name",
             [name for name, count in collections.Counter(each.name for each in declared).items() if count > 1])
    tap.rule("no file imports a test program",
             ["%s: move what it needs from %s to tests/harness" % (path, module)
              for path in mentions.FILES for module in sorted(mentions.parse(path)[0]) if module.endswith("_test")])
    tap.rule("the quick tier needs no earlier release",
             [each.name + " imports harness.release" for each in declared
              if each.tier == "quick" and mentions.TESTS / "harness/release.py" in mentions.sources([str(each.path)])])
    tap.end()


if __name__ == "__main__":
    main()
