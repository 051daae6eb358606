#!/usr/bin/env python3
"""check_words.py ROOT TABLE: banned calls, and notes of unfinished work."""

import re
import sys

import tidy

NOTES = re.compile(r"\b(TODO|FIXME|XXX)\b")
READS_SETTINGS = re.compile(r"\b(?!settings_read)\w*(read|open)\w*\([^;{&]*"
                            r"((MEMBER|MOUNT|CLIENT)_SETTINGS|OVERRIDES|\.env\"|default/keelfs\")")


def calls(root, table, files):
    names = "|".join(map(re.escape, table.banned))
    # Not a member: ops->time(...) is somebody else's.
    banned = re.compile(r"(?<![\w.>])(" + names + r")\s*\(")
    problems = []
    for path in files:
        code = tidy.without_comments_and_strings(tidy.text_of(root, path))
        for m in banned.finditer(code):
            name = m.group(1)
            if (path, name) not in table.exempt:
                line = code.count("\n", 0, m.start()) + 1
                problems.append(f"{path}:{line}: {name}(): {table.banned[name]}")
    return problems


def callers(root, table):
    call = re.compile(r"(?<![\w.>])(\w+)\s*\(")
    problems = []
    for path in tidy.sources(root, table.folders):
        code = tidy.without_comments_and_strings(tidy.text_of(root, path))
        if READS_SETTINGS.search(tidy.text_of(root, path)):
            code += " env_file_parse()"
        for name in sorted(table.callers.keys() & call.findall(code)):
            if path not in table.callers[name]:
                problems.append(f"{path}: {name}(): use {table.callers[name][0]}")
    return problems


def notes(root, files):
    problems = []
    for path in files:
        for number, line in enumerate(tidy.text_of(root, path).split("\n"), 1):
            if NOTES.search(line):
                problems.append(f"{path}:{number}: {line.strip()}")
    return problems


def main():
    root, table = sys.argv[1], tidy.Table(sys.argv[2])
    folders = list(table.folders) + ["tests", "bench", "examples"]
    files = tidy.sources(root, folders)
    tap = tidy.Tap()
    tap.rule("banned functions are not called", calls(root, table, files))
    tap.rule("reserved functions are called only by their files", callers(root, table))
    tap.rule("no notes of unfinished work", notes(root, files))
    tap.end()


if __name__ == "__main__":
    main()
