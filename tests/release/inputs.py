"""Finds the tracked files on which a program's result depends."""

import fnmatch
import hashlib
import os
import pathlib
import re

import mentions

PAGES = ("*.md",)
TEST_PROGRAMS = ("tests/*_test.py", "tests/*_test.c", "tests/differential/differential.py", "tests/torture/torture.py")
# These count only for the programs that read them. Every other file counts for all programs.
SEPARABLE = (*PAGES, *TEST_PROGRAMS, "tests/release/known-failures.ini")
# These only install the pages that they name, or refer to them.
INSTALLERS = ("packaging/dist.py", "packaging/man.py")
FILE_NAME = re.compile(r"[\w%*{}-]*\.(?:md|py|ini)\b")
PLACEHOLDER = re.compile(r"%\w|\{\w*\}|^(?=[._])")


def matches(path, patterns):
    return any(fnmatch.fnmatchcase(path, pattern) for pattern in patterns)


def digest(*values):
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def fingerprint(path):
    content = os.readlink(path).encode() if path.is_symlink() else path.read_bytes()
    return path.lstat().st_mode, hashlib.sha256(content).hexdigest()


def named_in(path):
    """Returns patterns for the base names of the files that a Python file imports or has in a string.
    A name that is put together from parts stands for all that fit."""
    modules, strings = mentions.parse(pathlib.Path(path).resolve())
    return {module + ".py" for module in modules}, {PLACEHOLDER.sub("*", name) for name in FILE_NAME.findall(strings)}


class Tree:
    """The tracked files as they are now, whether committed or not. Paths are relative to the current directory."""

    def __init__(self, paths):
        self.files = {path: fingerprint(pathlib.Path(path)) for path in sorted(paths) if os.path.lexists(path)}
        self.separable = [path for path in self.files if matches(path, SEPARABLE)]
        self.common = digest([item for item in self.files.items() if item[0] not in self.separable])
        self.by_name = {}
        for path in self.files:
            self.by_name.setdefault(os.path.basename(path), []).append(path)

    def named(self, patterns):
        names = [name for pattern in patterns
                 for name in (fnmatch.filter(self.by_name, pattern) if "*" in pattern else [pattern])]
        return {path for name in names for path in self.by_name.get(name, [])}

    def named_by(self, job):
        """Returns the files in a job's command, and all that they name in turn."""
        arguments = {os.path.relpath(os.path.join(job.directory, word)) for word in job.command}
        waiting, seen, found = arguments & self.files.keys(), set(), set()
        while waiting:
            path = waiting.pop()
            seen.add(path)
            if path.endswith(".py"):
                imported, quoted = named_in(path)
                quoted = {name for name in quoted if not (path in INSTALLERS and matches(name, PAGES))}
                found |= self.named(quoted)
                started = self.named(quoted - {"*.py"})  # a walk over all Python files only reads them
                waiting |= (self.named(imported) | started) - seen
        return found | seen

    def read_by(self, job):
        named = self.named_by(job)
        return [path for path in self.separable if path in named or matches(path, job.reads)]

    def keys(self, job):
        """Returns a key for all inputs of a job, and one for its code. For a check of all pages, the pages are its code."""
        read = [(path, self.files[path]) for path in self.read_by(job)]
        code = digest(self.common, job.command,
                      [(path, state) for path, state in read if matches(path, job.reads) or not matches(path, PAGES)])
        return {"inputs": digest(code, read), "code": code}
