#!/usr/bin/env python3
"""Generates the manual pages, as roff, from the program's help.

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
and the manual in /usr/share/doc/keelfs/docs, or for the static program in /usr/local/share/doc/keelfs/docs:
.I reference/FILESYSTEM.md
(the behavior of files),
.IR reference/MOUNT\-OPTIONS.md ,
.I getting\-started/TUTORIAL.md
and
.IR operations/TROUBLESHOOTING.md .
.I README.md
lists all pages.
"""

DESCRIPTION = r"""
.SH DESCRIPTION
keelfs is a directory that is the same on all your machines.
Use it for configuration, locks and service addresses, with ordinary programs such as
.BR cat (1),
editors and
.BR flock (1).
Programs learn of changes from every machine through
.BR inotify (7).
.PP
The files are the keys of a replicated store.
Each server, called a
.IR member ,
holds all the data, and a saved file is on the disks of a majority of the members.
Every change gets a
.I revision
number, and can be compared and undone until the history is compacted.
The members also serve etcd's v3 API.
If the store is mounted at
.IR /cluster ,
the file
.I /cluster/timeout
is the key
.IR /timeout .
.PP
This one program sets up a cluster, runs its members, mounts it, and has the commands of
.BR etcdctl (1).
After
.B keelfs init
or
.BR "keelfs join" ,
root's commands find the cluster by themselves.
Other users and machines give
.B \-\-endpoints
and their credentials.
"""

EXAMPLES = [
    ("Create a cluster, and join two more machines with the commands that it prints:",
     "n1# keelfs init", "n2# keelfs join 10.0.0.1:2381 TOKEN", "n3# keelfs join 10.0.0.1:2381 TOKEN"),
    ("Write a file on one machine, and read it on another, as a file and as a key:",
     "n1# echo 60s >/cluster/timeout", "n2# cat /cluster/timeout", "n2# keelfs get /timeout"),
    ("See who changed a directory, and put it back as it was two hours ago:",
     "keelfs log --authors /cluster/nginx", "keelfs diff 2h /cluster/nginx", "keelfs revert /cluster/nginx --to 2h"),
    ("Run a program on one machine at a time:", "keelfs lock backup ./backup.sh"),
    ("Check the cluster, and open its web page:", "keelfs status", "keelfs ui"),
]

FILES = [
    ("/cluster", "The mount. Its directory .keelfs has the status, the change log and earlier revisions."),
    ("/etc/default/keelfs", "Your own settings of a member, which override member.env."),
    ("/etc/keelfs/member.env", "A member's settings, as init or join wrote them."),
    ("/etc/keelfs/mount.env", "The settings of a machine that only mounts the cluster."),
    ("/etc/keelfs/client.env", "The endpoint and certificates of root's commands."),
    ("/etc/keelfs/pki", "The machine's key and certificates, and on a member the CA's key."),
    ("/var/lib/keelfs", "A member's store and write-ahead log."),
    ("/var/backups/keelfs", "A member's backups."),
]

EXIT_STATUSES = [
    ("0", "Success."),
    ("1", "The command failed, or the cluster refused the request or cannot be reached."),
    ("2", "The command is unknown, or the arguments of server or mount are wrong. "
          "Some commands also report a failed connection this way."),
    ("3", "The input is invalid, or the command cannot act on the cluster that --endpoints names."),
    ("4", "A flag has a value that is not supported, or the server lacks the feature."),
    ("5", "The server canceled a watch, or a signal ended keelfs lock --fence while it waited."),
    ("124", "keelfs lock gave up waiting after --timeout."),
    ("128", "Arguments are missing, extra or in conflict."),
]

STATUS_EXIT = r""".PP
.B keelfs status
exits with 0 if all is well, 1 for a warning, 2 for a critical problem, and 3 if it could check nothing.
"""

ENVIRONMENT = r"""
.SH ENVIRONMENT
Each global flag has an environment variable, as in etcdctl:
.BR \-\-endpoints " is " ETCDCTL_ENDPOINTS .
A flag overrides its variable.
.TP
.B NO_COLOR
Turns colors off, unless it is empty.
.B TERM=dumb
does so too.
"""


def roff(text: str) -> str:
    """Escapes the text, so that roff interprets none of it."""
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return re.sub(r"^([.'])", r"\\&\1", text, flags=re.M)


def entry(name: str, text: str) -> str:
    """Formats one list item, with its name and description."""
    return f".TP\n.B {roff(name)}\n{roff(text)}\n"


def items(lines: list[str]) -> list[tuple[str, str]]:
    """Reads the names and descriptions of a list in the layout of cmd/flags/help_text.h."""
    split = [re.split(r"\s{2,}", item.strip())
             for item in re.split(r"\n(?! {8})", "\n".join(lines))]
    return [(name, " ".join(about)) for name, *about in split]


def entries(lines: list[str]) -> str:
    """Converts such a list."""
    return "".join(entry(name, about) for name, about in items(lines))


def example(purpose: str, *commands: str) -> str:
    """Formats commands after a sentence on their purpose."""
    return f".PP\n{roff(purpose)}\n.IP\n.EX\n" + "".join(roff(line) + "\n" for line in commands) + ".EE\n"


def section(title: str, rows: list[tuple[str, str]]) -> str:
    """Formats a section that is a list."""
    return f".SH {title}\n" + "".join(entry(*row) for row in rows)


def blocks(text: str) -> list[list[str]]:
    """Splits the text at empty lines into lists of lines."""
    return [block.splitlines() for block in text.strip().split("\n\n")]


def page(name: str, number: int, version: str, about: str) -> str:
    """Returns the header of a page."""
    return (f'.TH {name.upper()} {number} "" "keelfs {version}" "keelfs"\n'
            f".SH NAME\n{roff(name)} \\- {roff(about)}\n.SH SYNOPSIS\n")


class Program:
    """The keelfs program whose help is converted."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.version = self.output("version").split()[2]

    def output(self, *words: str) -> str:
        """Runs the program and returns its output."""
        return subprocess.run([self.path, *words], check=True, text=True,
                              stdout=subprocess.PIPE).stdout

    def commands(self) -> str:
        """keelfs.1"""
        first, _, *groups, _ = blocks(self.output("--help"))
        text = page("keelfs", 1, self.version, first[0].removeprefix("keelfs is ").rstrip("."))
        text += ".B keelfs\n.I COMMAND\n[flags]" + DESCRIPTION
        text += ".SH EXAMPLES\n" + "".join(example(*one) for one in EXAMPLES) + ".SH COMMANDS\n"
        flags = ""
        for title, *lines in groups:
            text += f".SS {roff(title.rstrip(':'))}\n{entries(lines)}"
            for name in re.findall(r"^  (\S+(?: \S+)?)", "\n".join(lines), re.M):
                flags += self.flags_of(name)
        for title, *lines in blocks(self.output("help", "mount")):
            if title == "Mount options:":
                text += ".SH MOUNT OPTIONS\n" + entries(lines)
        text += ".SH GLOBAL FLAGS\n"
        text += entries(self.output("options").splitlines())
        return (text + ".SH COMMAND FLAGS\n" + flags.rstrip("\n") + ENVIRONMENT + section("FILES", FILES) +
                section("EXIT STATUS", EXIT_STATUSES) + STATUS_EXIT.rstrip("\n") + SEE_ALSO % "keelfs\\-server (8)")

    def flags_of(self, command: str) -> str:
        """Formats the command's own flags, and its example."""
        sample, usage, *groups = blocks(self.output("help", *command.split()))
        if command == "server" or not groups or groups[0][0] != "Flags:":
            return ""
        usage_of = usage[0].removeprefix("Usage: ")
        return f".SS {roff(usage_of)}\n{entries(groups[0][1:])}.PP\n{roff(' '.join(' '.join(sample).split()))}\n"

    def server(self) -> str:
        """keelfs-server.8"""
        _, usage, *groups = blocks(self.output("server", "--help"))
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
    """Writes the page to standard output."""
    program = Program(sys.argv[1])
    pages = {"keelfs.1": program.commands, "keelfs-server.8": program.server}
    sys.stdout.write(pages[sys.argv[2]]())


if __name__ == "__main__":
    main()
