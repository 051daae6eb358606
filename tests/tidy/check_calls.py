#!/usr/bin/env python3
"""check_calls.py TABLE NM ROOT FOLDER=ARCHIVE...: references between the subfolders of a library go
one way, as its object files' symbols show.  Also prints the largest cycle of files."""

import os
import sys

import tidy
from check_purity import symbols


def references(nm: str, root: str, folder: str, archive: str) -> list[tuple[str, str, str]]:
    """(source, symbol, source that defines it) within one library."""
    source_of = {os.path.relpath(p, folder).replace("/", "_"): p for p in tidy.sources(root, [folder], [".c"])}
    defined = {symbol: source_of[o] for o, symbol in symbols(nm, archive, "--defined-only", "--extern-only")}
    return sorted((source_of[o], symbol, defined[symbol])
                  for o, symbol in symbols(nm, archive, "--undefined-only") if symbol in defined)


def upward(order: list[str], found: list[tuple[str, str, str]]) -> list[str]:
    def rank(path: str) -> int:
        return order.index(max((f for f in order if path.startswith(f + "/")), key=len))

    return [f"{source}: uses {symbol} of {home}, which is above it"
            for source, symbol, home in found if rank(home) > rank(source)]


def largest_cycle(found: list[tuple[str, str, str]]) -> list[str]:
    reach: dict[str, set[str]] = {path: set() for source, _, home in found for path in (source, home)}
    for source, _, home in found:
        reach[source].add(home)
    for via in reach:
        for reached in reach.values():
            if via in reached:
                reached |= reach[via]
    return max((sorted(b for b in reach[a] if a in reach[b]) for a in reach), key=len, default=[])


def main() -> None:
    table, nm, root = tidy.Table(sys.argv[1]), sys.argv[2], sys.argv[3]
    archives = dict(argument.split("=", 1) for argument in sys.argv[4:])
    tap = tidy.Tap()
    for folder, subfolders in table.calls.items():
        found = references(nm, root, folder, archives[folder])
        order = [os.path.normpath(f"{folder}/{s}") for s in subfolders] + [folder]
        tap.rule(f"calls in {folder}/ go one way", upward(order, found))
        cycle = largest_cycle(found)
        print(f"# the largest cycle has {len(cycle)} files: {' '.join(cycle)}")
    tap.end()


if __name__ == "__main__":
    main()
