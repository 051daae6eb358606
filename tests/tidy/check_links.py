#!/usr/bin/env python3
"""check_links.py ROOT TABLE: every link in a page leads to a file and a heading that exist.

A page that the packages and archives install may link only to what they install too.
"""

import os
import re
import sys

import tidy

LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]*))?\)|`(docs/[\w/-]+\.md)`")
INSTALLED = "packaging/debian/keelfs.docs"


def anchors(text: str) -> set[str]:
    """Returns the page's headings as link anchors."""
    names = re.findall(r"^#+ (.*)", text, re.M)
    return {re.sub(r"[^\w -]", "", name.lower()).replace(" ", "-") for name in names}


def within(path: str, places: list[str]) -> bool:
    return any(path == place or path.startswith(place + "/") for place in places)


def links(root: str, pages: list[str]) -> list[str]:
    installed = tidy.text_of(root, INSTALLED).split()
    problems = []
    for page in pages:
        for number, line in enumerate(tidy.text_of(root, page).split("\n"), 1):
            for path, heading, named in LINK.findall(line):
                to = os.path.normpath(named or os.path.join(os.path.dirname(page), path)) if named or path else page
                if not os.path.exists(os.path.join(root, to)):
                    problems.append(f"{page}:{number}: {to} does not exist")
                elif within(page, installed) and not within(to, installed):
                    problems.append(f"{page}:{number}: {to} is not installed with this page")
                elif heading and heading not in anchors(tidy.text_of(root, to)):
                    problems.append(f"{page}:{number}: {to} has no heading #{heading}")
    return problems


def main() -> None:
    root, table = sys.argv[1], tidy.Table(sys.argv[2])
    folders = list(table.folders) + ["tests", "bench", "examples", "docs"]
    pages = sorted(name for name in os.listdir(root) if name.endswith(".md")) + tidy.sources(root, folders, (".md",))
    tap = tidy.Tap()
    tap.rule("pages lead to what is there", links(root, pages))
    tap.end()


if __name__ == "__main__":
    main()
