#!/usr/bin/env python3
"""Generates the manual's reference of commands and flags from the program's help.

packaging/reference.py build/cmd/keelfs >docs/reference/COMMANDS.md
"""

import re
import sys

from man import Program, blocks, items

FirstUse = dict[tuple[str, str], str]  # the first command that has a flag with a meaning

HEADING = "\n| flag | meaning |\n|---|---|\n"
DIFFERENCES = "../guides/ETCD.md#differences-from-etcdctl"
INTRODUCTION = f"""\
<!-- Do not edit: ./dev docs generates it with packaging/reference.py -->
# Commands and server flags

This page lists every command and flag. `keelfs help COMMAND` and `man keelfs` show them too. \
`keelfs` has the commands of etcdctl, with [a few differences]({DIFFERENCES}). \
[Mount options](MOUNT-OPTIONS.md) have their own page.

- **Values.** A TIME is a duration such as `500ms`, `1h30m` or `7d`. A SIZE is a number of bytes, or has a unit: \
`8GiB` and `8G` are powers of 1024, and `8GB` is a power of 1000.
- **Order.** Flags may also precede the command. Flags without a command start a server.
- **Flags and arguments that do not apply** cause a warning on standard error. Environment variables cause none.
- **Clusters.** `status`, `move`, `leave`, `token`, `machine`, `cert`, `ca` and `recovery-key` act on the cluster of \
the machine that runs them, with that machine's certificate. If `--endpoints` or `ETCDCTL_ENDPOINTS` names another \
cluster, or one that cannot be identified, they do nothing and exit with status 3.
- **JSON.** With `-w json`, a command that etcdctl does not have prints one object, and other text goes to standard \
error. `log`, `top` and `deploy --follow` print one object on each line. Keys and values are in base64. A command \
that fails after a part of its work prints that part, with `"failed":true`.
- **Names and contents.** The commands that etcdctl does not have quote a name with control characters, as git does. \
On a terminal they also escape control characters in the contents of files.
- **Colors and headings.** On a terminal, diffs have colors, and lists such as \
`token list` have headings. `NO_COLOR=1` or `TERM=dumb` turns colors off. Pipes and files get neither.
"""


def markdown(text: str) -> str:
    """Escapes the text for a table's cell, and marks flags and quoted commands as code."""
    parts = re.split(r"('(?:keelfs|systemctl) [^']*'|(?<![\w-])--[a-z][\w-]*(?:=[\w-]+)?)", text)
    return "".join("`" + part.strip("'") + "`" if i % 2 else re.sub(r"([\\*<\[])", r"\\\1", part)
                   for i, part in enumerate(parts)).replace("|", "\\|")


def row(flag: str, meaning: str) -> str:
    """Converts one flag."""
    return "| `" + flag.replace("|", "\\|") + f"` | {markdown(meaning)} |\n"


def table(lines: list[str]) -> str:
    """Converts a list of flags."""
    return HEADING + "".join(row(*item) for item in items(lines))


def command_table(name: str, lines: list[str], first_use: FirstUse) -> str:
    """Converts a command's flags. If it shares several with an earlier command, one row refers to that."""
    flags = [(flag, meaning, first_use.setdefault((flag, meaning), name)) for flag, meaning in items(lines)]
    shared: dict[str, list[str]] = {}
    for flag, _, first in flags:
        shared.setdefault(first, []).append(f"`{flag.split()[0]}`")
    shared = {first: names for first, names in shared.items() if first != name and len(names) > 1}
    rows = [row(flag, meaning) for flag, meaning, first in flags if first not in shared]
    rows += [f"| {', '.join(names)} | As for [`{first}`](#{first.replace(' ', '-')}) |\n"
             for first, names in shared.items()]
    return HEADING + "".join(rows)


def reasons(lines: list[str]) -> str:
    """Converts a list of ignored or refused flags to one row for each reason."""
    flags: dict[str, list[str]] = {}
    for name, text in items(lines):
        reason = re.findall(r"\[(?:this flag has no effect: )?(.*)\]$", text)[0]
        flags.setdefault(reason, []).append(f"`{name.split()[0]}`")
    rows = "".join(f"| {', '.join(names)} | {markdown(reason)} |\n" for reason, names in flags.items())
    return "\n| flags | reason |\n|---|---|\n" + rows


def command(program: Program, name: str, about: str, first_use: FirstUse) -> str:
    """Returns the section of one command."""
    example, usage, *groups = blocks(program.output("help", *name.split()))
    text = f"\n### {name}\n\n{markdown(about)}.\n\n    {usage[0]}\n"
    if example[0] != f"Example: keelfs {name}":
        text += f"    {example[0]}\n"
    if name == "server":
        return text + "\nIts flags are [at the end of this page](#server-flags).\n"
    for title, *lines in groups:
        formats = re.match(r"Global flags: .*-w ([a-z|]+)", title)
        if title == "Flags:":
            text += command_table(name, lines, first_use)
        elif formats:
            text += f"\nOutput formats: simple, {formats[1].replace('|', ', ')}.\n"
    return text


def server(program: Program) -> str:
    """Returns the section of the server's flags."""
    text = "\n## Server flags\n"
    for title, *lines in blocks(program.output("help", "server"))[2:]:
        if not lines[0].startswith("  "):
            text += "\n" + markdown(" ".join([title, *lines])) + "\n"
        elif title.startswith("Flags of etcd"):
            text += f"\n### {title.rstrip(':')}\n{reasons(lines)}"
        elif title != "Mount options:":
            text += f"\n### {title.rstrip(':')}\n{table(lines)}"
    return text


def page(program: Program) -> str:
    """Returns the whole page."""
    text = INTRODUCTION + "\n## Global flags\n\nEach has a variable, such as `ETCDCTL_ENDPOINTS`. The flag overrides it.\n"
    text += table(program.output("options").splitlines())
    first_use: FirstUse = {}
    for title, *lines in blocks(program.output("--help"))[2:-1]:
        text += f"\n## {title.rstrip(':')}\n"
        text += "".join(command(program, name, about, first_use) for name, about in items(lines))
    return text + server(program)


if __name__ == "__main__":
    sys.stdout.write(page(Program(sys.argv[1])))
