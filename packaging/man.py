#!/usr/bin/env python3
"""Writes the manual pages: what the program says of itself, as roff.

man.py PROGRAM PAGE: keelfs.1 has all commands, keelfs-server.8 the
server's flags.
"""

import re
import subprocess
import sys

SEE_ALSO = r"""
.SH SEE ALSO
.BR %s ,
.BR etcdctl (1),
and the manual in /usr/share/doc/keelfs/docs:
.I guides/FILESYSTEM.md
(the behavior of files),
.IR reference/MOUNT\-OPTIONS.md ,
.I getting\-started/TUTORIAL.md
and
.IR operations/TROUBLESHOOTING.md .
.I README.md
lists all pages.
"""

ENVIRONMENT = r"""
.SH ENVIRONMENT
Each global flag has an environment variable, as in etcdctl:
.BR \-\-endpoints " is " ETCDCTL_ENDPOINTS .
A flag overrides its variable.
.SH EXIT STATUS
0 on success, 2 for an unknown command, and otherwise the same as etcdctl.
"""


def roff(text: str) -> str:
    """Text in which nothing is an instruction."""
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return re.sub(r"^([.'])", r"\\&\1", text, flags=re.M)


def entry(name: str, text: str) -> str:
    """A line of a list: what it is called, and what it does."""
    return f".TP\n.B {roff(name)}\n{roff(text)}\n"


def entries(lines: list[str]) -> str:
    """Converts a list in the layout of cmd/flags/help_text.h."""
    text = ""
    for item in re.split(r"\n(?! {8})", "\n".join(lines)):
        name, *about = re.split(r"\s{2,}", item.strip())
        text += entry(name, " ".join(about))
    return text


def blocks(text: str) -> list[list[str]]:
    """Its lines, in the groups that empty lines make."""
    return [block.splitlines() for block in text.strip().split("\n\n")]


def page(name: str, section: int, version: str, about: str) -> str:
    """What every page begins with."""
    return (f'.TH {name.upper()} {section} "" "keelfs {version}" "keelfs"\n'
            f".SH NAME\n{roff(name)} \\- {roff(about)}\n.SH SYNOPSIS\n")


class Program:
    """What is asked."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.version = self.says("version").split()[2]

    def says(self, *words: str) -> str:
        """What it prints."""
        return subprocess.run([self.path, *words], check=True, text=True,
                              stdout=subprocess.PIPE).stdout

    def commands(self) -> str:
        """keelfs.1"""
        first, _, *groups, _ = blocks(self.says("--help"))
        text = page("keelfs", 1, self.version, first[0].partition(": ")[2])
        text += ".B keelfs\n.I COMMAND\n[flags]\n.SH COMMANDS\n"
        flags = ""
        for title, *lines in groups:
            text += f".SS {roff(title.rstrip(':'))}\n{entries(lines)}"
            for name in re.findall(r"^  (\S+(?: \S+)?)", "\n".join(lines), re.M):
                flags += self.flags_of(name)
        for title, *lines in blocks(self.says("help", "mount")):
            if title == "Mount options:":
                text += ".SH MOUNT OPTIONS\n" + entries(lines)
        text += ".SH GLOBAL FLAGS\n"
        text += entries(self.says("options").splitlines())
        return (text + ".SH COMMAND FLAGS\n" + flags + ENVIRONMENT +
                SEE_ALSO % "keelfs\\-server (8)")

    def flags_of(self, command: str) -> str:
        """Those that only this command has."""
        usage, *groups = blocks(self.says("help", *command.split()))
        if command == "server" or not groups or groups[0][0] != "Flags:":
            return ""
        usage_of = usage[0].removeprefix("Usage: ")
        return f".SS {roff(usage_of)}\n{entries(groups[0][1:])}"

    def server(self) -> str:
        """keelfs-server.8"""
        usage, *groups = blocks(self.says("server", "--help"))
        text = page("keelfs-server", 8, self.version,
                    "run a member of a keelfs cluster and mount its keystore")
        text += roff(usage[0].removeprefix("Usage: ")) + "\n.SH DESCRIPTION\n"
        for title, *lines in groups:
            if not lines or not lines[0].startswith("  "):
                text += ".PP\n" + roff("\n".join([title, *lines])) + "\n"
                continue
            text += f".SH {roff(title.rstrip(':').upper())}\n"
            text += entries(lines)
        return text + SEE_ALSO % "keelfs (1)"


def main() -> None:
    """The page, to standard output."""
    program = Program(sys.argv[1])
    pages = {"keelfs.1": program.commands, "keelfs-server.8": program.server}
    sys.stdout.write(pages[sys.argv[2]]())


if __name__ == "__main__":
    main()
