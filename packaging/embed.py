#!/usr/bin/env python3
"""Writes the files that `keelfs install` needs as C: embed.py OUTPUT FILE..."""

import sys
from pathlib import Path


def main(output: str, paths: list[str]) -> None:
    """A file named NAME.in is listed as NAME."""
    arrays, rows = "", ""
    for index, path in enumerate(map(Path, paths)):
        arrays += f"static const unsigned char text_{index}[] = {{{','.join(map(str, path.read_bytes()))},0}};\n"
        rows += f'    {{"{path.name.removesuffix(".in")}", (const char *)text_{index}}},\n'
    Path(output).write_text(f'#include "cmd/local/install.h"\n\n{arrays}\n'
                            f"const struct packaged_file packaged_files[] = {{\n{rows}    {{NULL, NULL}}}};\n")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
