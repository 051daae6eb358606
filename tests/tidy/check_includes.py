#!/usr/bin/env python3
"""check_includes.py ROOT TABLE: every #include line against the table."""

import fnmatch
import os
import re
import sys

import tidy

INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*([<"])([^>"]+)[>"]', re.M)


def includes_of(text):
    """(line, kind, header) of each; those in comments do not count."""
    plain = re.sub(
        r"/\*.*?\*/", lambda m: "\n" * m.group().count("\n"), text, flags=re.S
    )
    return [
        (plain.count("\n", 0, m.start()) + 1, m.group(1), m.group(2))
        for m in INCLUDE.finditer(plain)
    ]


def is_generated(header):
    return header.endswith(".pb-c.h")


def matches(path, patterns):
    return any(fnmatch.fnmatch(path, p) for p in patterns)


class Checker:
    def __init__(self, root, table):
        self.root = root
        self.table = table
        files = list(table.folders) + ["tests", "bench", "examples"]
        self.files = tidy.sources(root, files)
        self.includes = {f: self._includes(f) for f in self.files}

    def _includes(self, path):
        """Written from the root; a test may call what is beside it by its bare
        name."""
        beside = os.path.dirname(path)
        found = []
        for line, kind, header in includes_of(tidy.text_of(self.root, path)):
            near = os.path.join(beside, header)
            if kind == '"' and path.startswith("tests/") and "/" not in header:
                if os.path.exists(os.path.join(self.root, near)):
                    header = near
            found.append((line, kind, header))
        return found

    def _folder_of(self, path):
        """The folder whose rules apply to a source or to its test.  The tests of
        the mirror combine several folders, as the simulator does, and the
        filesystem's fake keystore runs on the store."""
        if path.startswith("tests/client/mirror/") or path == "tests/fs/fake_kv.c":
            return None
        return self.table.folder_of(path.removeprefix("tests/"))

    def _allowed(self, path):
        """What a file may include, or None where all is allowed."""
        if path.startswith("tests/support/"):
            return ["tests/support", "lib/base"]
        folder = self._folder_of(path)
        if folder is None:
            return None
        own = [folder] + self.table.folders[folder]
        return own + ["tests/support"] + ["tests/" + f for f in own] if path.startswith("tests/") else own

    def folders(self):
        problems = []
        for path in self.files:
            allowed = self._allowed(path)
            for line, kind, header in self.includes[path]:
                if kind == '"' and not self._may(allowed, header):
                    problems.append(
                        f"{path}:{line}: may not include {header}: "
                        f"only {' '.join(allowed)}"
                    )
        return problems

    def _may(self, allowed, header):
        if allowed is None or header in allowed:
            return True
        if header.startswith("tests/"):
            return any(header.startswith(a + "/") for a in allowed)
        return self.table.folder_of(header) in allowed

    def walls(self):
        """Parts of one folder that the table keeps apart."""
        return [
            f"{path}:{line}: {header} is another room's"
            for names, headers in self.table.apart
            for path in self.files
            if matches(path, names)
            for line, kind, header in self.includes[path]
            if kind == '"' and matches(header, headers)
        ]

    def spelling(self):
        """Quoted names start at the root and are there."""
        problems = []
        for path in self.files:
            for line, kind, header in self.includes[path]:
                if kind != '"' or is_generated(header):
                    continue
                if "/" not in header or header.startswith("."):
                    what = "is not written from the root (folder/file.h)"
                elif not os.path.exists(os.path.join(self.root, header)):
                    what = "does not exist"
                else:
                    continue
                problems.append(f"{path}:{line}: {header} {what}")
        return problems

    def private(self):
        """A header called internal is its folder's own business (and its
        tests', and the simulator's and the fuzz targets', which drive folders
        from inside)."""
        problems = []
        for path in self.files:
            for line, kind, header in self.includes[path]:
                folder = self.table.folder_of(header) or header.split("/")[0]
                if kind == '"' and re.search(r"internal\.h$", header):
                    if not path.startswith((folder + "/", f"tests/{folder}/",
                                            "tests/sim/", "tests/fuzz/")):
                        problems.append(
                            f"{path}:{line}: {header} is private to {folder}/"
                        )
                home = os.path.dirname(header)
                if kind == '"' and header.endswith("_private.h") and os.path.dirname(path) not in (home, "tests/" + home):
                    problems.append(f"{path}:{line}: {header} is private to {home}/")
        return problems

    def libraries(self):
        problems = []
        for path in self.files:
            homes_here = self._homes_of(path)
            for line, kind, header in self.includes[path]:
                homes = self.table.home_of(header)
                if homes is None and (kind == '"' or self.table.is_system(header)):
                    continue
                if homes is None:
                    problems.append(
                        f"{path}:{line}: <{header}> is in no line of layers.txt"
                    )
                elif homes_here is not None and not homes_here & set(homes):
                    problems.append(
                        f"{path}:{line}: <{header}> has its home in "
                        f"{' '.join(homes)}"
                    )
        return problems

    def _homes_of(self, path):
        """The homes whose libraries a file may include; None: all, for the
        rings of tests that drive the whole."""
        folder = self._folder_of(path)
        if folder is None:
            return None
        return {folder, "tests"} if path.startswith("tests/") else {folder}

    def cycles(self):
        """Files that include each other in a ring."""
        graph = {
            f: [h for _, kind, h in self.includes[f] if kind == '"']
            for f in self.files
        }
        return [" -> ".join(c) for c in find_cycles(graph)]

    def table_cycles(self):
        graph = {
            f: [self.table.folder_of(a) if a.endswith(".h") else a for a in allowed]
            for f, allowed in self.table.folders.items()
        }
        problems = [" -> ".join(c) for c in find_cycles(graph)]
        for folder, allowed in graph.items():
            problems += [
                f"folder {folder}: no line for {a}"
                for a in allowed
                if a not in graph
            ]
        return problems


def find_cycles(graph):
    """One ring for each edge that closes one, in a depth-first walk."""
    state, found = {}, []

    def walk(node, trail):
        state[node] = "open"
        for following in graph.get(node, []):
            if state.get(following) == "open":
                found.append(trail[trail.index(following) :] + [following])
            elif following not in state and following in graph:
                walk(following, trail + [following])
        state[node] = "done"

    for node in sorted(graph):
        if node not in state:
            walk(node, [node])
    return found


def main():
    root, table = sys.argv[1], tidy.Table(sys.argv[2])
    c = Checker(root, table)
    tap = tidy.Tap()
    tap.rule("the table itself has no ring", c.table_cycles())
    tap.rule("folders include only what the table names", c.folders())
    tap.rule("rooms of a folder are apart", c.walls())
    tap.rule("names start at the root and exist", c.spelling())
    tap.rule("internal headers stay in their folder", c.private())
    tap.rule("every library has one home", c.libraries())
    tap.rule("no files include each other in a ring", c.cycles())
    tap.end()


if __name__ == "__main__":
    main()
