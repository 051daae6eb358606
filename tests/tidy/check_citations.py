#!/usr/bin/env python3
"""check_citations.py ROOT: labels of invariants are unique, and what newer files cite exists."""

import os
import re
import sys

import lint
import tidy

LABEL = r"\b(?:admin|api|client|cmd|fs|lib|node|raft|store|wal)-[A-Z]\d+[a-z]?\b"
DEFINITION = re.compile(rf"^[-| ]*\*\*({LABEL})", re.M)
PAGE = re.compile(r"(?<![\w./$}\\-])[\w./-]*\w\.md\b|\betcd-surface\b")


def comments(path: str, text: str) -> list[re.Match]:
    pattern = r'(?<!\S)# .*|"""[\s\S]*?"""' if path.endswith(".py") else r"/\*[\s\S]*?\*/"
    return list(re.finditer(pattern, text))


def main() -> None:
    root = sys.argv[1]
    lint.need_history(root, lint.FIRST_RELEASE)
    files = lint.all_files(root)
    pages = [path for path in files if path.endswith(".md")]
    defined: dict[str, str] = {}
    repeated = []
    for page in pages:
        for label in DEFINITION.findall(tidy.text_of(root, page)):
            if label in defined:
                repeated.append(f"{page}: {label} is also defined in {defined[label]}")
            defined[label] = page
    missing = []
    exempt = lint.exempt_files(root, lint.FIRST_RELEASE)
    for path in files:
        if path in exempt or not path.endswith((".c", ".h", ".py")):
            continue
        text = tidy.text_of(root, path)
        for comment in comments(path, text):
            names = [label for label in re.findall(LABEL, comment[0]) if label not in defined]
            names += [name for name in PAGE.findall(comment[0])
                      if os.path.normpath(os.path.join(os.path.dirname(path), name)) not in pages
                      and not any(("/" + page).endswith("/" + name) for page in pages)]
            line = text.count("\n", 0, comment.start()) + 1 if names else 0
            missing += [f"{path}:{line}: {name} does not exist" for name in names]
    tap = tidy.Tap()
    tap.rule("labels of invariants are unique", repeated if defined else ["no label was found"])
    tap.rule("comments cite pages and labels that exist", missing)
    tap.end()


if __name__ == "__main__":
    main()
